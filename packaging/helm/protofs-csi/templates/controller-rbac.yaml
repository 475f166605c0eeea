{{- if .Values.controller.enabled -}}
{{ include "protofs.account" (list . "controller") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: protofs-csi-controller
  labels: {{- include "protofs.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, patch, delete]}
  # The provisioner puts a finalizer on a claim while it is being copied.
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, update, patch]}
  - {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [patch]}
  - {apiGroups: [""], resources: [events], verbs: [create, patch]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get, list, watch]}
{{- $secrets := .Values.controller.secrets }}
{{- range .Values.storageClasses }}
{{- $secrets = append $secrets .secret | compact }}
{{- end }}
{{- /* An empty list of names would grant every Secret. */}}
{{- if $secrets }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: protofs-csi-controller
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: {{ uniq $secrets | toJson }}, verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: protofs-csi-controller
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: protofs-csi-controller}
subjects:
  - {kind: ServiceAccount, name: protofs-csi-controller, namespace: {{ quote .Release.Namespace }}}
{{- end }}
{{- end }}
