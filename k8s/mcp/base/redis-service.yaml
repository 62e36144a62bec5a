apiVersion: apps/v1
kind: Deployment
metadata:
  name: redis
  namespace: mcp
  labels:
    app: redis
spec:
  replicas: 1
  # ReadWriteOnce lets two pods of one node mount the claim. A rolling update would run two Redis on the same
  # append-only file, and one of them would serve what the other does not know.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app: redis
  template:
    metadata:
      labels:
        app: redis
    spec:
      # Redis needs neither the API nor the variables that Kubernetes would add for each Service.
      automountServiceAccountToken: false
      enableServiceLinks: false
      # On SIGTERM Redis saves and leaves within a second. The rest is for slow disks.
      terminationGracePeriodSeconds: 30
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
      containers:
        - name: redis
          image: redis:7-alpine
          # A deleted pod is replaced before it has ended, and on one node both mount the claim. Whoever comes second waits here until the first
          # is gone: it would never learn what that one went on acknowledging.
          command:
            - sh
            - -c
            - exec 9>.lock && flock 9 && exec "$@"
            - sh
          args:
            - redis-server
            - --appendonly
            - "yes"
            # Written and synced before the answer. By default Redis syncs once a second, and while a sync is under way it keeps
            # what it acknowledges in memory: a killed process then loses it. Tenants are few, and each matters.
            - --appendfsync
            - always
            # A store must not forget. When it is full it refuses writes, which the servers report;
            # any other policy would drop tenants in silence.
            - --maxmemory
            - 512mb
            - --maxmemory-policy
            - noeviction
          ports:
            - name: redis
              containerPort: 6379
              protocol: TCP
          # `redis-cli ping` exits 0 whatever Redis answers, LOADING and NOAUTH included. Only PONG means ready.
          startupProbe:
            exec:
              # The first probe comes before Redis listens. Waiting inside the probe saves a whole period.
              command:
                - sh
                - -c
                - until redis-cli ping | grep -qx PONG; do sleep 0.02; done
            periodSeconds: 1
            timeoutSeconds: 10
            # Ten minutes and more to load a large append-only file, without being restarted half-way.
            failureThreshold: 60
          readinessProbe:
            exec:
              command:
                - sh
                - -c
                - redis-cli ping | grep -qx PONG
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 3
          # Any answer means that the process lives, an error as well: a restart mends neither a full disk nor a wrong
          # password. No answer in time, or no connection, makes redis-cli fail.
          livenessProbe:
            exec:
              command:
                - redis-cli
                - ping
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 3
          resources:
            requests:
              cpu: 100m
              memory: 512Mi
            limits:
              # Twice maxmemory: while the append-only file is rewritten, a child process copies the pages that change.
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            # Backups are written to /tmp before they are copied.
            readOnlyRootFilesystem: false
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: redis-data
              # The image's working directory, and so Redis' `dir`.
              mountPath: /data
      volumes:
        - name: redis-data
          persistentVolumeClaim:
            claimName: redis-data-pvc
---
apiVersion: v1
kind: Service
metadata:
  name: redis
  namespace: mcp
  labels:
    app: redis
spec:
  type: ClusterIP
  selector:
    app: redis
  ports:
    - name: redis
      port: 6379
      targetPort: redis
      protocol: TCP
