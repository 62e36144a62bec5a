# Lists a deployment of each kind, two overlays with the same Redis, a Redis that cannot run, and a folder without one.
set -e
mkdir -p all/plain all/base all/dev all/prod all/chart/templates all/compose all/operator nothing
for folder in plain base chart/templates; do sed "s/namespace: shop/namespace: ${folder%/*}/" manifests/shop.yaml >all/$folder/shop.yaml; done
echo 'resources: [shop.yaml]' >all/base/kustomization.yaml
for overlay in dev prod; do echo 'resources: [../base]' >all/$overlay/kustomization.yaml; done
printf 'apiVersion: v2\nname: shop\nversion: 1.0.0\n' >all/chart/Chart.yaml
printf 'services:\n  redis:\n    image: redis:7\n' >all/compose/compose.yaml
printf 'apiVersion: databases.spotahome.com/v1\nkind: RedisFailover\nmetadata: {name: jobs}\nspec: {}\n' >all/operator/redis.yaml
redis-conformance list all nothing --format json
