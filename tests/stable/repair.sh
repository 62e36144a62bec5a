# Breaks a copy of the manifests, and writes the reports of check and fix into out/.
mkdir out broken
sed 's|mountPath: /data|mountPath: /elsewhere|; s|image: .*|image: redis:7|' manifests/shop.yaml >broken/shop.yaml
reports() { for format in $1; do echo "--report $format=out/check.$format"; done; }

redis-conformance check broken --strict $(reports "text json junit html github gitlab sarif")
echo $? >out/codes
redis-conformance fix broken --event pod-deleted --write --format json >out/refused.json
echo $? >>out/codes
redis-conformance fix broken --event pod-deleted --write --unsafe --format json >out/fix.json
echo $? >>out/codes
redis-conformance verify broken --event restart-at-capacity --config sizes.yaml --format json >out/capacity.json
echo $? >>out/codes
