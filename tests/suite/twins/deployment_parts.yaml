# The parts from which deployments.txt builds its manifests. `$1` to `$4` are arguments, and empty if they are left out.
--- # redis: arguments; fields of the pod; sidecars; fields of the StatefulSet
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis, namespace: shop}
spec:
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  $4
  template:
    metadata: {labels: {app: redis}}
    spec:
      $2
      containers: [{name: redis, image: "redis:7.0", args: [$1], volumeMounts: [{name: data, mountPath: /data}]}, $3]
---
{apiVersion: v1, kind: Service, metadata: {name: redis, namespace: shop}, spec: {selector: {app: redis}, ports: [{port: 6379}]}}
--- # pair: fields of the pod; options of the replica; commands before the master; its options
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis, namespace: shop}
spec:
  serviceName: redis
  replicas: 2
  selector: {matchLabels: {app: redis}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  template:
    metadata: {labels: {app: redis}}
    spec:
      $1
      containers:
        - name: redis
          image: redis:7.0
          command:
            - sh
            - -c
            - |
              if [ "$HOSTNAME" = redis-0 ]; then $3 exec redis-server --appendonly yes --repl-diskless-sync-delay 0 $4; fi
              exec redis-server --replicaof redis-0.redis 6379 $2
          volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: v1
kind: Service
metadata: {name: redis, namespace: shop}
spec: {clusterIP: None, selector: {app: redis}, ports: [{port: 6379}]}
--- # slow-master: a pair whose master needs 12 s to end, and does not start again
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis, namespace: shop}
spec:
  serviceName: redis
  replicas: 2
  selector: {matchLabels: {app: redis}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
        - name: redis
          image: redis:7.0
          command:
            - sh
            - -c
            - |
              if [ -e /data/started ]; then sleep 600; fi
              touch /data/started
              if [ "$HOSTNAME" = redis-0 ]; then exec redis-server --appendonly yes --repl-diskless-sync-delay 0; fi
              exec redis-server --replicaof redis-0.redis 6379
          lifecycle: {preStop: {exec: {command: [sleep, "12"]}}}
          volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: v1
kind: Service
metadata: {name: redis, namespace: shop}
spec: {clusterIP: None, selector: {app: redis}, ports: [{port: 6379}]}
--- # sentinels: quorum; two more lines
apiVersion: apps/v1
kind: Deployment
metadata: {name: sentinel, namespace: shop}
spec:
  replicas: 3
  selector: {matchLabels: {app: sentinel}}
  template:
    metadata: {labels: {app: sentinel}}
    spec:
      containers:
        - name: sentinel
          image: redis:7.0
          command:
            - sh
            - -c
            - |
              until redis-cli -h redis-0.redis INFO replication | grep -q state=online; do sleep 0.2; done
              echo sentinel resolve-hostnames yes > /tmp/s.conf
              echo sentinel monitor main redis-0.redis 6379 $1 >> /tmp/s.conf
              echo $2 >> /tmp/s.conf
              echo $3 >> /tmp/s.conf
              exec redis-sentinel /tmp/s.conf
--- # pod: name; image; fields of the container; the file /conf/main.conf
apiVersion: v1
kind: Pod
metadata: {name: $1, namespace: shop, labels: {app: $1}}
spec:
  containers: [{name: $1, image: "$2", volumeMounts: [{name: conf, mountPath: /conf}], $3}]
  volumes: [{name: conf, configMap: {name: $1}}]
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: $1, namespace: shop}, data: {main.conf: "$4"}}
--- # app: name; more labels; fields of the container
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: $1, namespace: shop}
spec:
  serviceName: $1
  selector: {matchLabels: {app: $1}}
  template:
    metadata: {labels: {app: $1, $2}}
    spec: {containers: [{name: main, image: example.invalid/app, $3}]}
--- # client: name
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: $1, namespace: shop}
spec:
  serviceName: $1
  selector: {matchLabels: {app: $1}}
  template:
    metadata: {labels: {app: $1, tier: back}}
    spec: {containers: [{name: main, image: example.invalid/app, env: [{name: REDIS_URL, value: "redis://redis:6379"}]}]}
--- # job: script
apiVersion: batch/v1
kind: CronJob
metadata: {name: backup, namespace: shop}
spec:
  schedule: "@yearly"
  jobTemplate:
    spec:
      template:
        metadata: {labels: {tier: back}}
        spec: {restartPolicy: Never, containers: [{name: main, image: "redis:7.0", command: [sh, -c, "$1"]}]}
--- # scheduled_client: no arguments
apiVersion: batch/v1
kind: CronJob
metadata: {name: cleanup, namespace: shop}
spec:
  schedule: "@yearly"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: main, image: example.invalid/app, env: [{name: REDIS_URL, value: "redis://redis:6379"}]}]
--- # service: name; fields
{apiVersion: v1, kind: Service, metadata: {name: $1, namespace: shop}, spec: {$2}}
--- # public: selector; port
{apiVersion: v1, kind: Service, metadata: {name: public, namespace: shop}, spec: {type: LoadBalancer, selector: {$1}, ports: [{port: $2}]}}
--- # route: Service; port
apiVersion: gateway.networking.k8s.io/v1alpha2
kind: TCPRoute
metadata: {name: to-$2, namespace: shop}
spec: {rules: [{backendRefs: [{name: $1, port: $2}]}]}
--- # admit: labels; more peers
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: in, namespace: shop}
spec: {podSelector: {matchLabels: {app: redis}}, ingress: [{from: [{podSelector: {matchLabels: {$1}}}, $2]}]}
--- # egress: peers
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: out, namespace: shop}
spec: {podSelector: {matchLabels: {app: redis}}, policyTypes: [Egress], egress: [{to: [$1]}]}
--- # budget: fields
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: redis, namespace: shop}, spec: {selector: {matchLabels: {app: redis}}, $1}}
--- # wide_budget: fields
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: all, namespace: shop}, spec: {selector: {matchExpressions: [{key: app, operator: Exists}]}, $1}}
--- # password: value; fields of its volume
{apiVersion: v1, kind: Secret, metadata: {name: login, namespace: shop}, stringData: {password: "$1"}}
---
apiVersion: v1
kind: Pod
metadata: {name: redis, namespace: shop}
spec:
  containers:
    - name: redis
      image: redis:7.0
      args: [--requirepass, $(PASSWORD)]
      env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}]
      volumeMounts: [{name: login, mountPath: /login}]
  volumes: [{name: login, secret: {secretName: login, $2}}]
--- # alert: interval
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: jobs}
spec: {groups: [{name: jobs, interval: $1, rules: [{alert: Full, expr: jobs > 5, for: 1m}]}]}
--- # exported: the queries of two alerts
apiVersion: v1
kind: Pod
metadata: {name: redis, labels: {app: redis}}
spec: {containers: [{name: redis, image: "redis:7.0"}, {name: exporter, image: oliver006/redis_exporter, ports: [{name: metrics, containerPort: 9121}]}]}
---
{apiVersion: v1, kind: Service, metadata: {name: redis, labels: {app: redis}}, spec: {selector: {app: redis}, ports: [{name: metrics, port: 9121}]}}
---
{apiVersion: monitoring.coreos.com/v1, kind: ServiceMonitor, metadata: {name: redis}, spec: {selector: {matchLabels: {app: redis}}, endpoints: [{port: metrics}]}}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: redis}
spec: {groups: [{name: redis, rules: [{alert: First, expr: "$1"}, {alert: Second, expr: "$2"}]}]}
--- # compose: fields of Redis; another service
services:
  redis: {image: "redis:7.0", $1}
  $2
--- # probed: fields of the container; commands before Redis
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis, namespace: shop}
spec:
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  template:
    metadata: {labels: {app: redis}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: redis, image: "redis:7.0", command: [sh, -c, "$2 exec redis-server"], volumeMounts: [{name: data, mountPath: /data}], $1}]
---
{apiVersion: v1, kind: Service, metadata: {name: redis, namespace: shop}, spec: {selector: {app: redis}, ports: [{port: 6379}]}}
--- # tls: the plain port; more arguments
apiVersion: v1
kind: Pod
metadata: {name: redis, namespace: shop}
spec:
  containers:
    - name: redis
      image: redis:7.0
      args: [--port, "$1", --tls-port, "6380", --tls-cert-file, /tls/tls.crt, --tls-key-file, /tls/tls.key, --tls-ca-cert-file, /tls/ca.crt, $2]
      volumeMounts: [{name: tls, mountPath: /tls}]
  volumes: [{name: tls, secret: {secretName: tls}}]
--- # worker: script
apiVersion: v1
kind: Pod
metadata: {name: work, namespace: shop}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: "redis:7.0", command: [sh, -c, "$1"], volumeMounts: [{name: state, mountPath: /state}]}]
  volumes: [{name: state, emptyDir: {}}]
--- # endpoints: an address; port
{apiVersion: v1, kind: Service, metadata: {name: public, namespace: shop}, spec: {type: NodePort, ports: [{port: 7000}]}}
---
{apiVersion: v1, kind: Endpoints, metadata: {name: public, namespace: shop}, subsets: [{addresses: [{$1}], ports: [{port: $2}]}]}
--- # slice: host
{apiVersion: v1, kind: Service, metadata: {name: public, namespace: shop}, spec: {ports: [{port: 7000}]}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: public-1, namespace: shop, labels: {kubernetes.io/service-name: public}}
addressType: FQDN
endpoints: [{addresses: [$1]}]
ports: [{port: 6379}]
--- # deployed: strategy; arguments; commands before Redis
apiVersion: apps/v1
kind: Deployment
metadata: {name: redis, namespace: shop}
spec:
  strategy: {$1}
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
        - name: redis
          image: redis:7.0
          command: [sh, -c, "$3 exec redis-server $2"]
          readinessProbe: {exec: {command: [redis-cli, ping]}, initialDelaySeconds: 2, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: shop}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: redis, namespace: shop}, spec: {selector: {app: redis}, ports: [{port: 6379}]}}
--- # watcher: the user with which a fourth Sentinel logs in
apiVersion: v1
kind: Pod
metadata: {name: watcher, namespace: shop}
spec:
  containers:
    - name: sentinel
      image: redis:7.0
      command:
        - sh
        - -c
        - |
          until redis-cli -h redis-0.redis INFO replication | grep -q state=online; do sleep 0.2; done
          echo sentinel resolve-hostnames yes > /tmp/s.conf
          echo sentinel monitor main redis-0.redis 6379 2 >> /tmp/s.conf
          echo sentinel auth-user main $1 >> /tmp/s.conf
          echo sentinel auth-pass main made-up-71 >> /tmp/s.conf
          exec redis-sentinel /tmp/s.conf
--- # stored: kind; the volume of the data; fields of the pod; another volume
apiVersion: apps/v1
kind: $1
metadata: {name: redis, namespace: shop}
spec:
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      $3
      containers: [{name: redis, image: "redis:7.0", volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, $2}, $4]
--- # claim: name
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: $1, namespace: shop}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
--- # consumer: script
apiVersion: apps/v1
kind: Deployment
metadata: {name: consumer, namespace: shop}
spec:
  selector: {matchLabels: {app: consumer}}
  template:
    metadata: {labels: {app: consumer}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: main, image: busybox, command: [sh, -c, "$1"], env: [{name: REDIS_URL, value: "redis://redis:6379"}]}]
