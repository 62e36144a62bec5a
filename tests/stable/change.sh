# Makes a repository whose last commit turns the append-only file off, and writes each report of gate and verify into out/.
export GIT_CONFIG_GLOBAL=/dev/null XDG_CACHE_HOME="$PWD/cache"
mkdir out repository
cp -RL manifests redis-conformance.yaml features exporter repository
cd repository
commit() { git add . && git -c user.name=Shop -c user.email=shop@example.com commit --quiet --message "$1"; }
reports() { for format in $2; do echo "--report $format=../out/$1.$format"; done; }
git init --quiet && commit "Open the shop"
sed -i 's/--appendonly, "yes"/--appendonly, "no"/' manifests/shop.yaml && commit "Turn the append-only file off"

gate="redis-conformance gate --base HEAD~ ./manifests --event container-killed"
$gate $(reports gate "text json junit markdown github gitlab sarif") --evidence ../out/first
echo $? >../out/codes
$gate $(reports again json) --evidence ../out/second
echo $? >>../out/codes
redis-conformance verify ./manifests --event container-killed --require container-killed \
  $(reports verify "text json junit html messages github gitlab sarif")
echo $? >>../out/codes
