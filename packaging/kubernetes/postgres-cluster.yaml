# A cluster of three members, with PostgreSQL on its leader: see docs/guide/kubernetes.md. Clients connect to db:5432.
# It needs no CSI driver. The image is the target "postgres" of docker/Dockerfile. First:
#
#   kubectl create secret generic db --from-file secret=<(openssl rand -hex 32) --from-file password=<(openssl rand -hex 16)
apiVersion: v1
kind: Service
metadata: {name: db-members}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # members become ready by finding each other
  selector: {app: db}
  ports: [{name: peers, port: 7420}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: db}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: db}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db-members
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: db}
  volumeClaimTemplates:
    - metadata: {name: store}
      spec:
        storageClassName: local # your class of local disks: the members replicate
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
  template:
    metadata:
      labels: {app: db}
      annotations: {kubectl.kubernetes.io/default-container: postgres}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 300
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: db}
      initContainers:
        # A sidecar starts before the application, and stops after it.
        - name: protofs
          restartPolicy: Always
          image: protofs-postgres
          securityContext: {privileged: true} # required for Bidirectional
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          args:
            - cluster
            - start
            - /var/lib/protofs/store
            - /srv/$(NAMESPACE)
            - --peers=db-0.db-members:7420,db-1.db-members:7420,db-2.db-members:7420
            - --address=$(POD).db-members:7420
            - --listen=*:7420
            - --secret-file=/etc/protofs/secret
            - -o
            - allow_other,http=*:9100,http_public
          ports: [{name: metrics, containerPort: 9100}]
          readinessProbe:
            httpGet: {path: /readyz, port: 9100}
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          volumeMounts:
            - {name: store, mountPath: /var/lib/protofs}
            - {name: mounts, mountPath: /srv, mountPropagation: Bidirectional}
            - {name: secret, mountPath: /etc/protofs}
      containers:
        - name: postgres
          image: protofs-postgres
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          args: [run, --stop-signal=INT, --stop-timeout=30s, /srv/$(NAMESPACE), --, postgres.sh, /srv/$(NAMESPACE)/postgres]
          volumeMounts:
            - {name: mounts, mountPath: /srv, mountPropagation: HostToContainer}
            - {name: password, mountPath: /run/secrets}
      volumes:
        # In an emptyDir, a killed daemon's mount would block the pod's deletion.
        # Give each cluster a path of its own: pods that share one see each other's mounts.
        - {name: mounts, hostPath: {path: /run/protofs-kubernetes/db, type: DirectoryOrCreate}}
        - {name: secret, secret: {secretName: db, defaultMode: 0400, items: [{key: secret, path: secret}]}}
        - {name: password, secret: {secretName: db, items: [{key: password, path: password}]}}
---
# All healthy members are ready, as updates and drains require. So a proxy finds the leader.
apiVersion: v1
kind: ConfigMap
metadata: {name: db-proxy}
data:
  haproxy.cfg: |
    global
        maxconn 1000
    resolvers cluster
        parse-resolv-conf
        hold valid 1s
    listen postgres
        bind :5432
        timeout connect 2s
        timeout check 2s
        timeout client 1h
        timeout server 1h
        option httpchk GET /leader
        default-server check port 9100 inter 500ms fall 2 rise 1 on-marked-down shutdown-sessions resolvers cluster init-addr none
        server db-0 "db-0.db-members.${NAMESPACE}.svc.cluster.local:5432"
        server db-1 "db-1.db-members.${NAMESPACE}.svc.cluster.local:5432"
        server db-2 "db-2.db-members.${NAMESPACE}.svc.cluster.local:5432"
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: db-proxy}
spec:
  selector:
    matchLabels: {app: db-proxy}
  template:
    metadata:
      labels: {app: db-proxy}
    spec:
      automountServiceAccountToken: false
      containers:
        - name: haproxy
          image: haproxy:2.6
          command: [haproxy, -W, -f, /config/haproxy.cfg]
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          securityContext:
            runAsUser: 65534
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /config}
      volumes:
        - {name: config, configMap: {name: db-proxy}}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec:
  selector: {app: db-proxy}
  trafficDistribution: PreferSameNode # a dead node's proxy stays an endpoint for about a minute
  ports: [{name: postgres, port: 5432}]
