# Runs fix where a change needs a preparation, and where no change is known.
mkdir bare failing
sed '1,7d; /strategy:/d; /volumeMounts:/,$d; s|image: .*|image: redis:7|' manifests/shop.yaml >bare/shop.yaml
sed 's|args: .*|args: [--maxmemory, much]|; s|image: .*|image: redis:7|' manifests/shop.yaml >failing/shop.yaml
for folder in bare failing; do redis-conformance fix $folder --event pod-deleted --require pod-deleted --format json >$folder.json; done
