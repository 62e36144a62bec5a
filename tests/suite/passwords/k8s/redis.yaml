# Each word that begins with "planted" is a password.
apiVersion: v1
kind: ConfigMap
metadata: { name: redis }
data:
  redis.conf: |
    appendonly yes
    requirepass plantedconf
    masterauth "plantedmaster it's plantedtail"
    user app on >plantedacl ~* +@all
  tls.conf: tls-key-file-pass plantedphrase
  sentinel.conf: |
    sentinel auth-pass mymaster plantedmonitor
    sentinel sentinel-pass plantedsentinel
  settings.json: '{"Redis": "redis:6379,password=plantedstring,ssl=false"}'
  login: plantedindirect
  settings.php: <?php define('SHOP_PASSWORD', 'plantedconstant');
  settings.py: 'SHOP_PASSWORD: str = "plantedtyped"'
  beans.xml: <property name="password" value="plantedproperty"/>
---
apiVersion: v1
kind: Secret
metadata: { name: redis }
stringData:
  LINES: |
    plantedfirst
    plantedsecond
---
apiVersion: v1
kind: Service
metadata:
  name: redis
  annotations:
    kubectl.kubernetes.io/last-applied-configuration: '{"spec":{"args":["--requirepass","plantedold"]}}'
spec:
  selector: { app: redis }
  ports: [{ port: 6379 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: redis }
spec:
  selector: { matchLabels: { app: redis } }
  template:
    metadata:
      labels: { app: redis }
      annotations: { example.com/password: plantednote }
    spec:
      initContainers:
        - name: init
          image: redis:7-alpine
          command: [sh, -c, 'X=plantedscript; echo "masterauth $X" >/dev/null; echo $X $DB_PASSWORD $REDIS_AUTH $DATABASE']
          envFrom: [{ secretRef: { name: redis } }]
          env:
            - { name: DB_PASSWORD, value: plantedenv }
            - { name: DATABASE, value: "postgres://app:plantedurl@db/shop" }
            - { name: REDIS_AUTH, valueFrom: { configMapKeyRef: { name: redis, key: login } } }
            - { name: WEAK_PASSWORD, value: redis }
      containers:
        - name: redis
          image: redis:7-alpine
          command: [redis-server, /conf/redis.conf, --masterauth, plantedcommand]
          args: [--requirepass, plantedargs]
          livenessProbe:
            exec: { command: [redis-cli, -a, plantedprobe, --version] }
          volumeMounts: [{ name: conf, mountPath: /conf }]
      volumes: [{ name: conf, configMap: { name: redis } }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: shop }
spec:
  replicas: 0
  selector: { matchLabels: { app: shop } }
  template:
    metadata: { labels: { app: shop } }
    spec:
      containers:
        - name: shop
          image: redis:7-alpine
          command: [sleep, infinity]
          env:
            - { name: REDIS_URL, value: "redis://:plantedclient@redis:6379" }
            - { name: API_TOKEN, value: plantedtoken }
