{{- $registry := print .Values.node.kubeletDir "/plugins_registry" }}
{{- $pods := print .Values.node.kubeletDir "/pods" -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: protofs-csi-node
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
spec:
  updateStrategy: {type: {{ .Values.node.updateStrategy | default "RollingUpdate" }}}
  selector:
    matchLabels: {app.kubernetes.io/name: protofs-csi-node}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: protofs-csi-node
        {{- include "protofs.labels" . | nindent 8 }}
      annotations:
        checksum/volume-pod: {{ include "protofs.volumePod" . | sha256sum | quote }}
        # Otherwise a scale-down stops the driver while it still releases volumes.
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"
    spec:
      serviceAccountName: protofs-csi-node
      {{- include "protofs.pod" . | nindent 6 }}
      {{- include "protofs.scheduling" .Values.node | nindent 6 }}
      terminationGracePeriodSeconds: {{ int .Values.node.terminationGracePeriodSeconds }}
      containers:
        - name: driver
          {{- include "protofs.image" . | nindent 10 }}
          command: [protofs-csi, node]
          args:
            - {{ print "--socket=" $registry "/csi.protofs.sock" | quote }}
            - --node=$(NODE)
            - {{ print "--state-dir=" .Values.node.stateDir | quote }}
            - --run-dir=/run/protofs-csi
            - --volume-pod=/etc/protofs-csi/volume-pod.json
            {{- with include "protofs.metricsPort" . }}
            - --metrics-port={{ . }}
            {{- end }}
            - --keep-released={{ int .Values.node.keepReleasedSeconds }}
          env:
            - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          resources: {{ toJson .Values.node.resources }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            privileged: true # required for Bidirectional
            readOnlyRootFilesystem: true
          volumeMounts:
            - {name: registry, mountPath: {{ quote $registry }}}
            - {name: pods, mountPath: {{ quote $pods }}, mountPropagation: Bidirectional}
            - {name: config, mountPath: /etc/protofs-csi}
            {{- include "protofs.nodeMounts" . | nindent 12 }}
      volumes:
        - {name: registry, hostPath: {path: {{ quote $registry }}, type: Directory}}
        - {name: pods, hostPath: {path: {{ quote $pods }}, type: Directory}}
        - {name: config, configMap: {name: protofs-csi-volume}}
        {{- include "protofs.nodeVolumes" . | nindent 8 }}
