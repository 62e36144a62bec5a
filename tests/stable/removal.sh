# Runs gate on a commit that removes Redis, and again after the next commit accepts `redis-removed`. Prints both exit codes.
export GIT_CONFIG_GLOBAL=/dev/null XDG_CACHE_HOME="$PWD/cache"
mkdir removal && cp -RL manifests accept.yaml removal && cd removal
commit() { git add manifests ./*.yaml && git -c user.name=Shop -c user.email=shop@example.com commit --quiet --message "$1"; }
gate() { redis-conformance gate --base "$1" manifests --event container-killed >&2; echo $?; }
mv accept.yaml redis-conformance.yaml && git init --quiet && commit "Open the shop"
sed -i '14,$d' manifests/shop.yaml && commit "Remove Redis"
gate HEAD~
sed -i s/volume-replaced/redis-removed/ redis-conformance.yaml && commit "Accept it"
gate HEAD~2
