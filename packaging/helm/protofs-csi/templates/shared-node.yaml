{{- /* Shared volumes have a driver of their own, since only they are bound to some nodes. */}}
{{- $shared := .Values.shared }}
{{- if $shared.nodes }}
{{- $registry := print .Values.node.kubeletDir "/plugins_registry" }}
{{- $pods := print .Values.node.kubeletDir "/pods" -}}
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: shared.csi.protofs
  labels: {{- include "protofs.labels" . | nindent 4 }}
spec:
  attachRequired: false
  podInfoOnMount: true
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent]
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: protofs-csi-shared-node
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: protofs-csi-shared-node}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: protofs-csi-shared-node
        {{- include "protofs.labels" . | nindent 8 }}
      annotations:
        cluster-autoscaler.kubernetes.io/enable-ds-eviction: "false"
    spec:
      serviceAccountName: protofs-csi-node
      {{- include "protofs.pod" . | nindent 6 }}
      {{- include "protofs.onNodes" $shared.nodes | nindent 6 }}
      priorityClassName: {{ quote .Values.node.priorityClassName }}
      tolerations: [{operator: Exists}]
      containers:
        - name: driver
          {{- include "protofs.image" . | nindent 10 }}
          command: [protofs-csi, node]
          args:
            - {{ print "--socket=" $registry "/shared.csi.protofs.sock" | quote }}
            - --node=$(NODE)
            - --shared=/run/protofs-shared/mount
            - --run-dir=/run/protofs-shared/driver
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
            - {name: mounts, mountPath: /run/protofs-shared, mountPropagation: HostToContainer}
      volumes:
        - {name: registry, hostPath: {path: {{ quote $registry }}, type: Directory}}
        - {name: pods, hostPath: {path: {{ quote $pods }}, type: Directory}}
        - {{ include "protofs.sharedMounts" . }}
{{- end }}
