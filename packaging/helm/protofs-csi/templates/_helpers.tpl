{{/* A cluster has one driver, so the objects' names do not depend on the release. */}}

{{- define "protofs.labels" -}}
app.kubernetes.io/part-of: protofs-csi
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "protofs.image" -}}
{{- $repository := required "Set image.repository to where you pushed the image of docker/Dockerfile" .Values.image.repository }}
{{- if contains ":" (base $repository) }}{{ fail "Move the tag from image.repository to image.tag" }}{{ end -}}
image: {{ print $repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- define "protofs.sidecars" -}}
{{ required "Set controller.sidecarRepository to the registry and path of the images csi-provisioner and csi-resizer" .Values.controller.sidecarRepository | trimSuffix "/" }}
{{- end }}

{{- define "protofs.provisioner" -}}
image: {{ print (include "protofs.sidecars" .) "/csi-provisioner:" .Values.controller.provisionerTag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
args: [--csi-address=/csi/csi.sock, --timeout=5m, --worker-threads=4, --snapshot-orphan-sweep-interval=0, --extra-create-metadata]
{{- end }}

{{/* What all pods have in common. */}}
{{- define "protofs.pod" -}}
enableServiceLinks: false
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The argument is .Values.node or .Values.controller. */}}
{{- define "protofs.scheduling" -}}
priorityClassName: {{ quote .priorityClassName }}
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") .nodeSelector | toJson }}
tolerations: {{ toJson .tolerations }}
{{- end }}

{{/* The service accounts that volumes may name, separated by spaces. */}}
{{- define "protofs.volumeAccounts" -}}
{{- $names := .Values.volumePods.serviceAccounts | default list }}
{{- range .Values.storageClasses }}
{{- $names = append $names .serviceAccount }}
{{- end }}
{{- if or (has "protofs-csi-node" $names) (has "protofs-csi-controller" $names) (has "protofs-csi-shared" $names) }}
{{- fail "A volume cannot use a serviceAccount of the driver itself. Create one for the volumes" }}
{{- end }}
{{- compact $names | uniq | join " " }}
{{- end }}

{{- define "protofs.unprivileged" -}}
resources: {{ toJson .Values.controller.resources }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  runAsNonRoot: true
  runAsUser: 65534
  runAsGroup: 65534
  seccompProfile: {type: RuntimeDefault}
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* A service account, bound to the ClusterRole of the same name. Arguments: the context, and "node", "controller" or "shared". */}}
{{- define "protofs.account" -}}
{{- $top := first . -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: protofs-csi-{{ last . }}
  namespace: {{ quote $top.Release.Namespace }}
  labels: {{- include "protofs.labels" $top | nindent 4 }}
  {{- with (get $top.Values (last .)).serviceAccountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: protofs-csi-{{ last . }}
  labels: {{- include "protofs.labels" $top | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: protofs-csi-{{ last . }}}
subjects:
  - {kind: ServiceAccount, name: protofs-csi-{{ last . }}, namespace: {{ quote $top.Release.Namespace }}}
{{- end }}
