apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: redis
  namespace: aikernel
  labels:
    app: redis
spec:
  serviceName: redis-headless
  replicas: 3
  # All at once. One after the other, a pod waits until those before it are ready; but a replica is ready once it is linked to
  # its master, which after a failover may be the last pod. Updates still go pod by pod.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: redis
  template:
    metadata:
      labels:
        app: redis
    spec:
      automountServiceAccountToken: false
      # No REDIS_PORT=tcp://… from the Service called "redis".
      enableServiceLinks: false
      # The master steps down, waits for its replicas, and saves.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        # User and group "redis" of the alpine image.
        runAsUser: 999
        runAsGroup: 1000
        # A new volume belongs to root. The group makes it writable for Redis.
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          # Two on one node would be lost together, and with them the majority.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app: redis
      # A Sentinel does nothing else while it looks up a name. A name server that is gone must not hold it for five seconds.
      dnsConfig:
        options:
          - name: timeout
            value: "1"
          - name: attempts
            value: "2"
      containers:
        - name: redis
          image: redis:8.8-alpine
          command:
            - /scripts/start-redis
          # Options of Redis; they win over redis.conf.
          args:
            # A master that reaches fewer replicas takes no writes. Together with it they are the majority of the nodes.
            - --min-replicas-to-write
            - "1"
          envFrom:
            - configMapRef:
                name: redis-cluster
          ports:
            - name: redis
              containerPort: 6379
              protocol: TCP
          # The first probe comes before Redis listens: a start waits for the Sentinels, up to half a minute. Waiting inside the
          # probe saves a whole period. Then the Sentinels must notice it, before an update or a drain takes the next pod.
          startupProbe:
            exec:
              command:
                - sh
                - -c
                - until /scripts/cli ping | grep -qx PONG; do sleep 0.5; done; /scripts/noticed || true
            periodSeconds: 1
            timeoutSeconds: 30
            # Ten minutes to load a large append-only file, without being restarted half-way.
            failureThreshold: 20
          # Longer than a failover takes, in which no replica is linked: those who only read go on.
          readinessProbe:
            exec:
              command:
                - /scripts/ready
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 6
          # Any answer means that the process lives, an error as well. No answer in time, or no connection, makes it fail.
          livenessProbe:
            exec:
              command:
                - /scripts/cli
                - ping
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          lifecycle:
            # A master that is asked to go is replaced within two seconds and loses nothing. Sentinels alone would take seven.
            preStop:
              exec:
                command:
                  - /scripts/step-down
          resources:
            requests:
              cpu: 250m
              memory: 1280Mi
            limits:
              # Three times maxmemory, see redis.conf.
              memory: 3Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /config
            - name: scripts
              mountPath: /scripts
            - name: password
              mountPath: /run/secrets/redis
        - name: sentinel
          image: redis:8.8-alpine
          command:
            - /scripts/start-sentinel
          envFrom:
            - configMapRef:
                name: redis-cluster
          ports:
            - name: sentinel
              containerPort: 26379
              protocol: TCP
          # Started once it knows enough others to replace a master, which takes it two seconds at the very first start. One
          # redis-cli asks again and again, until what it says has no reader any more. It ends by itself as well: a probe that takes
          # too long loses its shell only.
          startupProbe:
            exec:
              command:
                - sh
                - -c
                - until /scripts/sentinel-cli -r 90 -i 0.1 sentinel ckquorum mymaster | grep -q ^OK; do sleep 0.2; done
            periodSeconds: 1
            timeoutSeconds: 10
            failureThreshold: 60
          readinessProbe:
            tcpSocket:
              port: sentinel
            periodSeconds: 2
            failureThreshold: 3
          livenessProbe:
            exec:
              command:
                - /scripts/sentinel-cli
                - ping
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            requests:
              cpu: 50m
              memory: 32Mi
            limits:
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: data
              mountPath: /data
            - name: config
              mountPath: /config
            - name: scripts
              mountPath: /scripts
            - name: password
              mountPath: /run/secrets/redis
        # Without probes: Redis must not leave its Service because nobody can measure it. Prometheus sees when this one is gone.
        - name: redis-exporter
          image: oliver006/redis_exporter:v1.81.0
          env:
            - name: REDIS_ADDR
              value: redis://localhost:6379
            # A variable, because its password file is a JSON map of addresses, which the Secret is not.
            - name: REDIS_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: redis-password
                  key: password
          ports:
            - name: metrics
              containerPort: 9121
              protocol: TCP
          resources:
            requests:
              cpu: 20m
              memory: 32Mi
            limits:
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
      volumes:
        - name: config
          configMap:
            name: redis-config
        - name: scripts
          configMap:
            name: redis-scripts
            defaultMode: 0555
        - name: password
          secret:
            secretName: redis-password
            # For the owner, who is root. Kubernetes adds the group of the pod, which is Redis' own: 0440 in the container.
            defaultMode: 0400
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes:
          - ReadWriteOnce
        storageClassName: fast-ssd
        resources:
          requests:
            storage: 10Gi
