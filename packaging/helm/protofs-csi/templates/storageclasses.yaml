{{- range $name, $class := .Values.storageClasses }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote $name }}
  labels: {{- include "protofs.labels" $ | nindent 4 }}
  {{- if $class.default }}
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
  {{- end }}
provisioner: csi.protofs
allowVolumeExpansion: true
reclaimPolicy: {{ $class.reclaimPolicy | default "Delete" }}
{{- with $class.mountOptions }}
mountOptions: {{ toJson . }}
{{- end }}
parameters:
  url: {{ quote $class.url }}
  durability: {{ $class.durability }}
  {{- range list "provisioner" "node-publish" }}
  csi.storage.k8s.io/{{ . }}-secret-name: {{ quote $class.secret }}
  csi.storage.k8s.io/{{ . }}-secret-namespace: {{ quote $.Release.Namespace }}
  {{- end }}
{{- end }}
