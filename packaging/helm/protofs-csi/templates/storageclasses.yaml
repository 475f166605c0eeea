{{- range $name, $class := .Values.storageClasses }}
{{- $parameters := pick $class "url" "durability" "serviceAccount" }}
{{- /* It has no effect, but the parameters of an existing class cannot change. */}}
{{- if $class.recommended }}
{{- $_ := set $parameters "recommended" "true" }}
{{- end }}
{{- if $class.secret }}
{{- range list "provisioner" "node-publish" }}
{{- $_ := set $parameters (printf "csi.storage.k8s.io/%s-secret-name" .) $class.secret }}
{{- $_ := set $parameters (printf "csi.storage.k8s.io/%s-secret-namespace" .) $.Release.Namespace }}
{{- end }}
{{- end }}
{{- $policy := $class.reclaimPolicy | default "Delete" }}
{{- $old := lookup "storage.k8s.io/v1" "StorageClass" "" $name }}
{{- if and (eq (get $old "provisioner") "csi.protofs") (not (deepEqual (list $old.parameters $old.reclaimPolicy) (list $parameters $policy))) }}
{{- fail (printf "Kubernetes cannot change the parameters or reclaimPolicy of a class. Run `kubectl delete storageclass %s`, and try again. Existing volumes keep their data and settings" $name) }}
{{- end }}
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
reclaimPolicy: {{ $policy }}
{{- with $class.mountOptions }}
mountOptions: {{ toJson . }}
{{- end }}
parameters: {{ toJson $parameters }}
{{- end }}
