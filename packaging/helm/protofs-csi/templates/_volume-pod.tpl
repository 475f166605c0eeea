{{/* Empty if metrics are disabled. */}}
{{- define "protofs.metricsPort" -}}
{{ if .Values.metrics.enabled }}9100{{ end }}
{{- end }}

{{/* The driver and the volumes' pods see the stores and the mounts at the same paths. */}}
{{- define "protofs.nodeMounts" -}}
- {name: state, mountPath: {{ quote .Values.node.stateDir }}}
- {name: run, mountPath: /run}
- {name: mounts, mountPath: /run/protofs-csi, mountPropagation: Bidirectional}
- {name: tmp, mountPath: /tmp}
{{- end }}

{{- define "protofs.nodeVolumes" -}}
- {name: state, hostPath: {path: {{ quote .Values.node.stateDir }}, type: DirectoryOrCreate}}
- {name: run, emptyDir: {medium: Memory}}
- {name: mounts, hostPath: {path: /run/protofs-csi, type: DirectoryOrCreate}}
- {name: tmp, emptyDir: {}}
{{- end }}

{{/* The pod of a volume's daemon. The driver adds its name, node, owner and claim, and the volume's service account. */}}
{{- define "protofs.volumePod" -}}
metadata:
  namespace: {{ quote .Release.Namespace }}
  labels:
    app.kubernetes.io/name: protofs-csi-volume
    app.kubernetes.io/part-of: protofs-csi
    app.kubernetes.io/version: {{ quote .Chart.AppVersion }}
    # A service mesh's proxy would stop at the start of a drain, before the upload.
    sidecar.istio.io/inject: "false"
  annotations:
    linkerd.io/inject: disabled
spec:
  serviceAccountName: protofs-csi-volume
  automountServiceAccountToken: false
  {{- include "protofs.pod" . | nindent 2 }}
  priorityClassName: {{ quote .Values.node.priorityClassName }}
  # The pod ignores SIGTERM, and exits with 0 after the release. That makes a drain wait for the upload.
  restartPolicy: OnFailure
  terminationGracePeriodSeconds: 315360000
  # Not NoSchedule: the pod bypasses the scheduler, and Karpenter does not wait for pods that tolerate its taint.
  tolerations: [{operator: Exists, effect: NoExecute}]
  containers:
    - name: volume
      {{- include "protofs.image" . | nindent 6 }}
      command: [protofs-csi, volume]
      args:
        - {{ print "--state-dir=" .Values.node.stateDir | quote }}
        - --run-dir=/run/protofs-csi
        - --key=$(KEY)
      env:
        - {name: KEY, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['csi.protofs/key']"}}}
        {{- range .Values.env }}
        - {{ toJson . }}
        {{- end }}
      {{- with include "protofs.metricsPort" . }}
      ports: [{name: metrics, containerPort: {{ . }}}]
      {{- end }}
      resources: {{ .Values.volumePods.resources | default dict | toJson }}
      terminationMessagePolicy: FallbackToLogsOnError
      securityContext:
        privileged: true
        readOnlyRootFilesystem: true
      volumeMounts: {{- include "protofs.nodeMounts" . | nindent 8 }}
  volumes: {{- include "protofs.nodeVolumes" . | nindent 4 }}
{{- end }}
