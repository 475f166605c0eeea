{{- $registry := print .Values.node.kubeletDir "/plugins_registry" }}
{{- $pods := print .Values.node.kubeletDir "/pods" -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: protofs-csi-node
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
spec:
  # The volumes' daemons end with this pod, so replace it on a drained node.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: protofs-csi-node}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: protofs-csi-node
        {{- include "protofs.podLabels" . | nindent 8 }}
      annotations:
        # Otherwise a scale-down stops the driver while it still releases volumes.
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"
    spec:
      {{- include "protofs.pod" (list . "node") | nindent 6 }}
      terminationGracePeriodSeconds: {{ int .Values.node.terminationGracePeriodSeconds }}
      containers:
        # No liveness probe: one slow answer on a busy node would end every mount.
        - name: driver
          {{- include "protofs.image" . | nindent 10 }}
          command: [protofs-csi, node]
          args:
            - {{ print "--socket=" $registry "/csi.protofs.sock" | quote }}
            - --node=$(NODE)
            - {{ print "--state-dir=" .Values.node.stateDir | quote }}
            - --run-dir=/run/protofs-csi
            {{- if (.Values.podIdentity).enabled }}
            - --pod-identity
            {{- end }}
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
            - {name: state, mountPath: {{ quote .Values.node.stateDir }}}
            - {name: run, mountPath: /run}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: registry, hostPath: {path: {{ quote $registry }}, type: Directory}}
        - {name: pods, hostPath: {path: {{ quote $pods }}, type: Directory}}
        - {name: state, hostPath: {path: {{ quote .Values.node.stateDir }}, type: DirectoryOrCreate}}
        - {name: run, emptyDir: {medium: Memory}}
        - {name: tmp, emptyDir: {}}
