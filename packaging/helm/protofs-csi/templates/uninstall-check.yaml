# Without the driver, a mounted volume is never released, and its pods cannot be deleted.
apiVersion: batch/v1
kind: Job
metadata:
  name: protofs-csi-check-unused
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "protofs.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  ttlSecondsAfterFinished: 3600
  template:
    spec:
      serviceAccountName: protofs-csi-node
      restartPolicy: Never
      {{- include "protofs.pod" . | nindent 6 }}
      {{- include "protofs.scheduling" .Values.controller | nindent 6 }}
      containers:
        - name: check
          {{- include "protofs.image" . | nindent 10 }}
          command: [protofs-csi, check-unused, {{ quote .Release.Namespace }}]
          {{- include "protofs.unprivileged" . | nindent 10 }}
