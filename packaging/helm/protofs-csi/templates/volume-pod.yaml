apiVersion: v1
kind: ConfigMap
metadata:
  name: protofs-csi-volume
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
data:
  volume-pod.json: {{ include "protofs.volumePod" . | fromYaml | toJson | quote }}
---
# For volumes that name no service account. It has no permissions.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: protofs-csi-volume
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
