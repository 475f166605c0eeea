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
  # To refuse `helm uninstall` while a shared volume is in use.
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [list]}
  # Its UID tells this cluster from others that use the bucket.
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
  # To replace a pod whose mount has died, and say why.
  - {apiGroups: [""], resources: [pods], verbs: [delete]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
# To run the volumes' pods. node-policy.yaml limits which pods.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: protofs-csi-node
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [create, patch]}
  - {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: protofs-csi-node
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: protofs-csi-node}
subjects:
  - {kind: ServiceAccount, name: protofs-csi-node, namespace: {{ quote .Release.Namespace }}}
