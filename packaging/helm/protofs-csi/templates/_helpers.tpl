{{/* A cluster has one driver, so the objects' names do not depend on the release. */}}

{{- define "protofs.labels" -}}
app.kubernetes.io/part-of: protofs-csi
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "protofs.podLabels" -}}
{{ include "protofs.labels" . }}
{{- if hasKey ((.Values.podIdentity).serviceAccountAnnotations | default dict) "azure.workload.identity/client-id" }}
azure.workload.identity/use: "true"
{{- end }}
{{- end }}

{{- define "protofs.image" -}}
{{- $repository := required "Set image.repository to where you pushed the image of docker/Dockerfile" .Values.image.repository }}
{{- if contains ":" (base $repository) }}{{ fail "Move the tag from image.repository to image.tag" }}{{ end -}}
image: {{ print $repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* What both pods have in common. Arguments: the context, and "node" or "controller". */}}
{{- define "protofs.pod" -}}
{{- $values := (first .).Values }}
{{- $own := get $values (last .) -}}
serviceAccountName: protofs-csi-{{ last . }}
enableServiceLinks: false
priorityClassName: {{ $own.priorityClassName | quote }}
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") $own.nodeSelector | toJson }}
tolerations: {{ toJson $own.tolerations }}
{{- with $values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "protofs.unprivileged" -}}
resources: {{ toJson .Values.controller.resources }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* A service account, bound to the ClusterRole of the same name. Arguments as for protofs.pod. */}}
{{- define "protofs.account" -}}
{{- $top := first . -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: protofs-csi-{{ last . }}
  namespace: {{ quote $top.Release.Namespace }}
  labels: {{- include "protofs.labels" $top | nindent 4 }}
  {{- with ($top.Values.podIdentity).serviceAccountAnnotations }}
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
