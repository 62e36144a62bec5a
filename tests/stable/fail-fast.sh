# A built-in system with manifests in the config file, and a gate that ends early.
commit() { git add --all && git -c user.name=Shop -c user.email=shop@example.com commit --quiet --message "$1"; }
git init --quiet
mkdir -p k8s/base k8s/copy
echo 'systems: {mcp: {manifests: k8s/base}}' > redis-conformance.yaml
echo 'resources: [redis.yaml]' > k8s/base/kustomization.yaml
echo 'resources: [../base]' > k8s/copy/kustomization.yaml
cat > k8s/base/redis.yaml <<END
apiVersion: v1
kind: Pod
metadata: {name: redis, namespace: mcp}
spec:
  containers: [{name: redis, image: 'redis:7', volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: redis-data-pvc}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: redis-data-pvc, namespace: mcp}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
END
commit "Add Redis"
sed -i s/10Gi/20Gi/ k8s/base/redis.yaml
commit "Ask for more"
redis-conformance gate --base HEAD~ --fail-fast --format json mcp k8s/base k8s/copy
