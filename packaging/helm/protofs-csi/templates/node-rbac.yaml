{{ include "protofs.account" (list . "node") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: protofs-csi-node
  labels: {{- include "protofs.labels" . | nindent 4 }}
rules:
  # To decide on a take-over: the holder's taints and pod, and the volume's annotation.
  - {apiGroups: [""], resources: [nodes, pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods, persistentvolumes], verbs: [get]}
  # Its UID tells this cluster from others that use the bucket.
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
  # To replace a pod whose mount has died, and say why.
  - {apiGroups: [""], resources: [pods], verbs: [delete]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
# RBAC cannot limit a driver to the pods of its own node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: protofs-csi-node
  labels: {{- include "protofs.labels" . | nindent 4 }}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
  matchConditions:
    - name: driver
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:protofs-csi-node"
  validations:
    - expression: oldObject.spec.nodeName in request.userInfo.extra["authentication.kubernetes.io/node-name"]
      message: the driver may delete only the pods of its own node
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: protofs-csi-node
  labels: {{- include "protofs.labels" . | nindent 4 }}
spec: {policyName: protofs-csi-node, validationActions: [Deny]}
