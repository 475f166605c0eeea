{{- /* Root, with only the capabilities in the argument. */}}
{{- define "protofs.confinedRoot" -}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  runAsUser: 0
  seccompProfile: {type: RuntimeDefault}
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL], add: {{ toJson . }}}
{{- end }}

{{- $shared := .Values.shared }}
{{- if and $shared.nodes .Values.controller.enabled }}
{{- if hasKey (.Values.storageClasses | default dict) $shared.storageClass }}
{{- fail "shared.storageClass is also a name in storageClasses. Choose another" }}
{{- end -}}
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote $shared.storageClass }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
provisioner: shared.csi.protofs
reclaimPolicy: {{ $shared.reclaimPolicy }}
---
{{ include "protofs.account" (list . "shared") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: protofs-csi-shared
  labels: {{- include "protofs.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, update]}
  - {apiGroups: [""], resources: [events], verbs: [create, patch]}
  # The provisioner reads the topology from the nodes.
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses, csinodes], verbs: [get, list, watch]}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: protofs-csi-shared-controller
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: protofs-csi-shared-controller}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: protofs-csi-shared-controller
        {{- include "protofs.labels" . | nindent 8 }}
    spec:
      serviceAccountName: protofs-csi-shared
      {{- include "protofs.pod" . | nindent 6 }}
      {{- include "protofs.onNodes" $shared.nodes | nindent 6 }}
      priorityClassName: {{ quote .Values.controller.priorityClassName }}
      tolerations: {{ toJson .Values.controller.tolerations }}
      containers:
        - name: driver
          {{- include "protofs.image" . | nindent 10 }}
          command: [protofs-csi, controller]
          args: [--socket=/csi/csi.sock, --shared=/run/protofs-shared/mount]
          resources: {{ toJson .Values.controller.resources }}
          # It deletes the files of any user.
          {{- include "protofs.confinedRoot" (list "DAC_OVERRIDE" "FOWNER") | nindent 10 }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: mounts, mountPath: /run/protofs-shared, mountPropagation: HostToContainer}
        - name: provisioner
          {{- include "protofs.provisioner" . | nindent 10 }}
          resources: {{ toJson .Values.controller.resources }}
          # Only its owner may use the socket.
          {{- include "protofs.confinedRoot" list | nindent 10 }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
      volumes:
        - {name: socket, emptyDir: {medium: Memory}}
        - {{ include "protofs.sharedMounts" . }}
{{- end }}
