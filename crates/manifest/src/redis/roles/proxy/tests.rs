//! Tests which containers count as proxies, and which of their ports lead to Redis.

use super::*;
use crate::ManifestSet;
use proptest::prelude::*;
use serde_json::json;

const REDIS: &str = "
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: redis }
spec:
  template:
    metadata: { labels: { app: redis } }
    spec: { containers: [{ name: redis, image: redis }, { name: sentinel, image: redis, command: \
                     [redis-sentinel, /s.conf] }] }
---
{ apiVersion: v1, kind: Service, metadata: { name: peers }, spec: { clusterIP: None, selector: { \
                     app: redis } } }
---
{ apiVersion: v1, kind: Service, metadata: { name: first }, spec: { selector: { \
                     statefulset.kubernetes.io/pod-name: redis-0 } } }
---
{ apiVersion: v1, kind: Service, metadata: { name: proxy }, spec: { selector: { app: proxy }, \
                     ports: [{ port: 1 }, { port: 2 }, { port: 3 }] } }
";

const ENVOY: &str = "
static_resources:
  listeners:
  - { address: { socket_address: { port_value: 1 } }, filter_chains: [{ filters: [{ typed_config: \
                     { cluster: web } }] }] }
  - { address: { socket_address: { port_value: 2 } }, filter_chains: [{ filters: [{ typed_config: \
                     { cluster: cache } }] }] }
  clusters:
  - name: cache
    load_assignment: { endpoints: [{ lb_endpoints: [{ endpoint: { address: { socket_address: { \
                     address: peers, port_value: 6379 } } } }] }] }
";

#[rstest::rstest]
#[case::writes_first("haproxy", "listen stats\nbind :1\nlisten a\nbind :2\nserver a peers:6379\nfrontend f\nbind *:3\nuse_backend b\nbackend b\ntcp-check expect string role:master\nserver a first:6379", Some(vec![3, 2]))]
#[case::variable("haproxy", "listen a\nbind :2\nserver a \"redis-0.peers.${NS}.svc:6379\"", Some(vec![2]))]
#[case::srv("haproxy", "listen a\nbind :2\nserver-template a 3 _redis._tcp.peers.default.svc.cluster.local", Some(vec![2]))]
#[case::only_reads("haproxy", "listen a\nbind :2\ntcp-check expect string role:slave\nserver a peers:6379", Some(vec![]))]
#[case::only_sentinels("haproxy", "listen a\nbind :2\nserver a peers:26379", Some(vec![]))]
#[case::not_for_redis(
    "haproxy",
    "listen a\nbind :2\nserver a web:80\nserver b peers:9121\n# server c peers:6379",
    None
)]
#[case::twemproxy("a/twemproxy", "pool:\n  listen: 0.0.0.0:2\n  servers:\n  - peers:6379:1 a\n", Some(vec![2]))]
#[case::predixy("a/predixy", "Bind 0.0.0.0:2\nSentinels {\n+ peers:26379\n}", Some(vec![2]))]
#[case::sentinel_proxy("a/redis-sentinel-proxy", "-listen=:2 -sentinel peers:26379", Some(vec![2]))]
#[case::envoy("envoyproxy/envoy", ENVOY, Some(vec![2]))]
fn a_proxy_is_found_and_kept(
    #[case] image: &str,
    #[case] config: &str,
    #[case] expected: Option<Vec<u16>>,
) {
    let map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "proxy" }, "data": { "config": config } });
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "proxy", "labels": { "app": "proxy" } }, "spec": {
        "initContainers": [{ "name": "copy", "image": "busybox", "volumeMounts": [{ "name": "config", "mountPath": "/config" }] }],
        "containers": [{ "name": "proxy", "image": image }],
        "volumes": [{ "name": "config", "configMap": { "name": "proxy" } }] } });
    let set = ManifestSet::parse(&format!("{REDIS}---\n{map:#}\n---\n{pod:#}\n"), "a.yaml")
        .expect("manifests");
    let roles = Roles::of(&set);
    let proxy = roles.proxies(&ObjectIndex::new(&set)).pop();
    assert_eq!(
        proxy.as_ref().map(|proxy| proxy
            .services
            .iter()
            .map(|service| service.port)
            .collect::<Vec<_>>()),
        expected
    );
    if let Some(proxy) = proxy {
        assert_eq!(proxy.backends, [set.objects[0].key()]);
        assert_eq!(set.relevant(&roles).left_alone, None);
    }
}

proptest! {
    #![proptest_config(redis_conformance_testing::seeded(256))]

    #[test]
    fn any_text_can_be_read(text in "(listen |backend |bind |server |tcp-check expect |[a1:.$#é\"]{1,5}| |\n){0,30}") {
        for (_, kind) in ProxyKind::PROGRAMS {
            let routes = kind.routes(std::slice::from_ref(&text));
            prop_assert!(routes.iter().flat_map(|route| &route.upstreams).all(|upstream| text.contains(&upstream.host)));
        }
    }
}
