{{- /*
RBAC cannot limit a driver to its own node, or to one kind of pod. A driver is root on its node already, so these policies
keep it from other nodes, and from Secrets and service accounts that are not the volumes'.
*/}}

{{- /* A binding, and its policy up to the validations. Arguments: the context, the name, and the operation on pods. */}}
{{- define "protofs.policy" -}}
{{- $top := first . -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ index . 1 }}
  labels: {{- include "protofs.labels" $top | nindent 4 }}
spec: {policyName: {{ index . 1 }}, validationActions: [Deny]}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ index . 1 }}
  labels: {{- include "protofs.labels" $top | nindent 4 }}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [{{ last . }}]}
  matchConditions:
    - name: driver
      expression: request.userInfo.username == "system:serviceaccount:{{ $top.Release.Namespace }}:protofs-csi-node"
{{- end }}

{{- $onOwnNode := `spec.nodeName in request.userInfo.extra["authentication.kubernetes.io/node-name"]` }}
{{- $isVolumePod := `metadata.?labels[?"app.kubernetes.io/name"].orValue("") == "protofs-csi-volume"` }}
{{- $pod := (include "protofs.volumePod" . | fromYaml).spec }}
{{- $container := first $pod.containers }}
{{- $accounts := append (include "protofs.volumeAccounts" . | splitList " ") $pod.serviceAccountName | compact }}
{{- $secrets := list }}
{{- $maps := list }}
{{- range .Values.env }}
{{- $maps = append $maps ((.valueFrom).configMapKeyRef).name | compact }}
{{- $secrets = append $secrets ((.valueFrom).secretKeyRef).name | compact }}
{{- end }}
{{- $paths := list }}
{{- range $pod.volumes }}
{{- $paths = append $paths (.hostPath).path | compact }}
{{- end -}}

{{ include "protofs.policy" (list . "protofs-csi-node" "DELETE") }}
  validations:
    - expression: oldObject.{{ $onOwnNode }}
      message: the driver may delete only the pods of its own node
---
{{ include "protofs.policy" (list . "protofs-csi-node-update" "UPDATE") }}
  validations:
    - expression: oldObject.{{ $onOwnNode }} && oldObject.{{ $isVolumePod }}
      message: the driver may change only the volumes' pods of its own node
    - expression: object.spec == oldObject.spec && object.metadata.labels == oldObject.metadata.labels
      message: the driver may not change a pod's spec or labels
---
{{ include "protofs.policy" (list . "protofs-csi-node-create" "CREATE") }}
  variables:
    - {name: container, expression: "object.spec.containers[0]"}
  validations:
    - expression: has(object.spec.nodeName) && object.{{ $onOwnNode }} && object.{{ $isVolumePod }}
      message: the driver may create only the volumes' pods of its own node
    - expression: size(object.spec.containers) == 1 && !has(object.spec.initContainers)
      message: a volume's pod has one container. Disable the injection of sidecars in this namespace
    # Any tag: until a rollout reaches a node, its driver starts pods of the previous version.
    - expression: >-
        variables.container.image.matches({{ printf "^%s[:@][^/]+$" (regexQuoteMeta .Values.image.repository) | toJson }})
      message: a volume's pod must have an image of the chart's image.repository
    - expression: >-
        variables.container.?command.orValue([]) == {{ toJson $container.command }} &&
        variables.container.?args.orValue([]) == {{ toJson $container.args }} &&
        !has(variables.container.lifecycle) && !has(variables.container.startupProbe) &&
        !has(variables.container.livenessProbe) && !has(variables.container.readinessProbe)
      message: a volume's pod may run only the chart's command
    - expression: >-
        !object.spec.?hostNetwork.orValue(false) && !object.spec.?hostPID.orValue(false) && !object.spec.?hostIPC.orValue(false)
      message: a volume's pod may not use the host's namespaces
    - expression: object.spec.serviceAccountName in {{ toJson $accounts }}
      message: a volume's service account must be in the chart's storageClasses or volumePods.serviceAccounts
    # The webhooks for cloud identities add variables and a token.
    - expression: >-
        object.spec.volumes.all(v, has(v.emptyDir) || (has(v.hostPath) && v.hostPath.path in {{ toJson $paths }}) ||
        (has(v.projected) && v.projected.sources.all(s, has(s.serviceAccountToken))))
      message: a volume's pod may mount only the driver's directories and its own token
    # OpenShift gives each service account a pull secret for its own registry.
    - expression: >-
        !has(variables.container.envFrom) &&
        variables.container.env.all(e, !e.?valueFrom.?secretKeyRef.hasValue() || e.valueFrom.secretKeyRef.name in {{ toJson $secrets }}) &&
        variables.container.env.all(e, !e.?valueFrom.?configMapKeyRef.hasValue() || e.valueFrom.configMapKeyRef.name in {{ toJson $maps }}) &&
        object.spec.?imagePullSecrets.orValue([]).all(s, s.name in {{ .Values.image.pullSecrets | default list | toJson }} ||
        s.name.startsWith(object.spec.serviceAccountName + "-dockercfg-"))
      message: a volume's pod may use only the Secrets and ConfigMaps in the chart's env and image.pullSecrets
