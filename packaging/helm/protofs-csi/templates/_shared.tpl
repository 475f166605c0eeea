{{/* The host name of the member on a node. A node's name may have dots, and more than 63 characters. */}}
{{- define "protofs.member" -}}
{{ if regexMatch "^[a-z0-9-]{1,63}$" . }}{{ . }}{{ else }}{{ replace "." "-" . | trunc 54 }}-{{ sha256sum . | trunc 8 }}{{ end }}
{{- end }}

{{/* Keeps a pod on the nodes in the argument. */}}
{{- define "protofs.onNodes" -}}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        {{- range . }}
        - matchFields: [{key: metadata.name, operator: In, values: [{{ quote . }}]}]
        {{- end }}
{{- end }}

{{/* Has the member's mountpoint, and the driver's run directory. */}}
{{- define "protofs.sharedMounts" -}}
{name: mounts, hostPath: {path: /run/protofs-shared, type: DirectoryOrCreate}}
{{- end }}
