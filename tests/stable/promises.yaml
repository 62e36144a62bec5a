apiVersion: v1
kind: Pod
metadata: {name: redis}
spec:
  containers:
    - name: redis
      image: redis:7
      args: [--maxmemory, 64mb, --client-output-buffer-limit, pubsub, 16mb, 4mb, "30"]
      env: [{name: LOCK_MS, value: "5000"}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: shop}
data: {SESSION_TTL: "3600", CART_TTL: "-1", TTL_MS: "3600", UPLOAD_LIMIT: "1048576"}
