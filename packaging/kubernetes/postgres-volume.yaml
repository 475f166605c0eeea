# Unchanged, unprivileged PostgreSQL on a volume of the CSI driver: see docs/guide/kubernetes.md. First:
#
#   openssl rand -hex 16 | kubectl create secret generic postgres --from-file password=/dev/stdin
apiVersion: v1
kind: Service
metadata: {name: postgres}
spec:
  selector: {app: postgres}
  ports: [{name: postgres, port: 5432}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres}
spec:
  serviceName: postgres
  selector:
    matchLabels: {app: postgres}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        storageClassName: protofs
        accessModes: [ReadWriteOncePod]
        resources:
          requests: {storage: 10Gi}
  template:
    metadata:
      labels: {app: postgres}
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: postgres
          image: postgres:15
          env:
            - {name: PGDATA, value: /data/postgres}
            - {name: POSTGRES_PASSWORD_FILE, value: /etc/password/password}
          readinessProbe:
            exec:
              command: [pg_isready, --host=127.0.0.1]
            periodSeconds: 2
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: password, mountPath: /etc/password}
      volumes:
        - {name: password, secret: {secretName: postgres}}
