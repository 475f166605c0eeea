{{- if .Values.controller.enabled -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: protofs-csi-controller
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
spec:
  # Volumes mount and move without the controller, and its calls are idempotent, so it needs no standby or election.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: protofs-csi-controller}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: protofs-csi-controller
        {{- include "protofs.labels" . | nindent 8 }}
        {{- if hasKey (.Values.controller.serviceAccountAnnotations | default dict) "azure.workload.identity/client-id" }}
        azure.workload.identity/use: "true"
        {{- end }}
      annotations:
        # A pod gets its cloud identity when it is created.
        checksum/account: {{ toJson .Values.controller.serviceAccountAnnotations | sha256sum | quote }}
    spec:
      serviceAccountName: protofs-csi-controller
      {{- include "protofs.pod" . | nindent 6 }}
      {{- include "protofs.scheduling" .Values.controller | nindent 6 }}
      containers:
        - name: driver
          {{- include "protofs.image" . | nindent 10 }}
          command: [protofs-csi, controller]
          args: [--socket=/csi/csi.sock, --state-dir=/tmp/state{{ if include "protofs.volumeAccounts" . }}, --pod-identity{{ end }}]
          env: {{ toJson .Values.env }}
          {{- include "protofs.unprivileged" . | nindent 10 }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: tmp, mountPath: /tmp}
        - name: provisioner
          {{- include "protofs.provisioner" . | nindent 10 }}
          {{- include "protofs.unprivileged" . | nindent 10 }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        - name: resizer
          image: {{ print (include "protofs.sidecars" .) "/csi-resizer:" .Values.controller.resizerTag | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # Volumes grow while in use, so the resizer need not watch pods.
          args: [--csi-address=/csi/csi.sock, --handle-volume-inuse-error=false]
          {{- include "protofs.unprivileged" . | nindent 10 }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
      volumes:
        - {name: socket, emptyDir: {medium: Memory}}
        - {name: tmp, emptyDir: {medium: Memory}}
{{- end }}
