//! Exit code 0 says that all that the team promised was tested.

use super::Repository;
use rstest::rstest;

const REDIS: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
      - {name: redis, image: 'redis:7', args: [--appendonly, 'yes'], volumeMounts: [{name: data, mountPath: /data}]}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
---
{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {app: redis}, ports: [{port: 6379}]}}
";
const SYSTEM: &str = "systems:\n  shop:\n    features: shop.feature\n    manifests: k8s\n";
const READS: &str = "Scenario: the image\nGiven the manifests\n\
    Then the field \"/image\" of the Redis container matches \"redis:7*\"";
const NEEDS_THE_SHOP: &str = "Scenario: the shop\nGiven Redis runs\n\
    Then the workload \"shop\" is ready";

/// An application whose image no registry has. `variable` is its entry of `env`.
fn shop(namespace: &str, variable: &str) -> String {
    format!(
        "apiVersion: apps/v1
kind: Deployment
metadata: {{name: shop, namespace: {namespace}}}
spec:
  selector: {{matchLabels: {{app: shop}}}}
  template:
    metadata: {{labels: {{app: shop}}}}
    spec:
      containers: [{{name: shop, image: 'registry.example/shop:1', env: [{{name: REDIS_URL, {variable}}}]}}]
"
    )
}

#[rstest]
#[case::wholly(NEEDS_THE_SHOP.to_owned())]
#[case::beside_a_scenario_that_holds(format!(
    "Scenario: PING\nGiven Redis runs\nThen Redis answers \"PING\" with \"PONG\"\n{NEEDS_THE_SHOP}"
))]
fn a_guarantee_without_its_image_passes_only_when_it_is_exempt(#[case] scenarios: String) {
    let feature =
        format!("Feature: Shop\n@SHOP-1\nRule: A\n{READS}\n@SHOP-2\nRule: B\n{scenarios}\n");
    let repository = Repository::of(&[
        ("k8s/redis.yaml", REDIS),
        ("k8s/shop.yaml", &shop("default", "value: 'redis://redis:6379'")),
        ("shop.feature", &feature),
        ("redis-conformance.yaml", SYSTEM),
    ]);
    let exemption = "    exempt:\n      SHOP-2: YOUR REASON\n";
    repository
        .run("verify --report junit=junit.xml")
        .is(4, &["registry.example/shop:1", exemption, "not tested (exit 4): SHOP-2"]);
    repository.shell("cat junit.xml").is(0, &["<error ", "type=\"not-tested\""]);

    repository.write(&[("redis-conformance.yaml", &format!("{SYSTEM}{exemption}"))]);
    repository.run("verify").is(0, &["exempt and not tested: SHOP-2"]);
}

#[rstest]
#[case::in_an_unknown_namespace("shop", "value: 'redis://redis'", 4, "state the namespace of both")]
#[case::beside_redis("default", "value: 'redis://redis'", 0, "reaches redis")]
#[case::of_another_redis("default", "value: 'redis://kv.example.org'", 0, "is external")]
#[case::without_an_address(
    "default",
    "valueFrom: {secretKeyRef: {name: shop, key: url}}",
    0,
    "keeps all"
)]
fn a_connection_to_this_redis_must_be_tried(
    #[case] namespace: &str,
    #[case] variable: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    Repository::of(&[("redis.yaml", REDIS), ("shop.yaml", &shop(namespace, variable))])
        .run("verify . --event container-killed")
        .on_one_line()
        .is(exit, &[words]);
}

#[test]
fn the_first_guarantees_do_not_pass_over_a_connection_that_cannot_be_tried() {
    let shop = shop("shop", "value: 'redis://redis'");
    let repository = Repository::of(&[("redis.yaml", REDIS), ("shop.yaml", &shop)]);
    repository.run("init").is(0, &["2 of 3 guarantees will get a verdict", "REDIS-3: connections"]);
    repository
        .run("verify my-redis --guarantee REDIS-3")
        .on_one_line()
        .is(4, &["state the namespace of both"]);
}

#[test]
fn a_system_does_not_pass_over_a_connection_that_cannot_be_tried() {
    let repository = Repository::of(&[
        ("k8s/redis.yaml", REDIS),
        ("k8s/shop.yaml", &shop("shop", "value: 'redis://redis'")),
        ("shop.feature", &format!("Feature: Shop\n@SHOP-1\nRule: A\n{READS}\n")),
        ("redis-conformance.yaml", SYSTEM),
    ]);
    repository.run("verify").on_one_line().is(4, &["state the namespace of both"]);
    repository.run("verify --guarantee SHOP-1").passes();

    let accepted =
        format!("{SYSTEM}accept: [{{finding: connection-not-tested, reason: one namespace}}]\n");
    repository.write(&[("redis-conformance.yaml", &accepted)]);
    repository.run("verify").passes();
}

/// No file shows that the shop's database is missing, because a script computes the setting.
fn shop_with_a_database_that_only_a_run_misses() -> Repository {
    let redis = REDIS.replace(
        "args: [--appendonly, 'yes']",
        "command: [sh, -c, 'exec redis-server --databases $(expr 1 + 1)']",
    );
    let other = format!("@SHOP-2\nRule: B\n{READS}\n");
    Repository::of(&[
        ("k8s/redis.yaml", &redis),
        ("k8s/shop.yaml", &shop("default", "value: 'redis://redis/5'")),
        ("shop.feature", &format!("Feature: Shop\n@SHOP-1\nRule: A\n{READS}\n{other}")),
        ("redis-conformance.yaml", SYSTEM),
    ])
}

#[test]
fn a_system_tries_the_connections_by_itself() {
    let repository = shop_with_a_database_that_only_a_run_misses();
    repository.run("check k8s").passes();
    repository.run("verify shop").is(1, &["error[client-wrong-database]", "k8s/shop.yaml"]);

    repository.write(&[("k8s/shop.yaml", &shop("default", "value: 'redis://redis/1'"))]);
    repository.run("verify shop").is(0, &["all 2 guarantees hold"]);
}

#[test]
fn a_system_names_a_password_that_it_could_not_test() {
    let redis = REDIS.replace("[--appendonly,", "[--requirepass, made-up-4711, --appendonly,");
    let variables = "value: 'redis://redis'}, \
        {name: REDIS_PASSWORD, valueFrom: {secretKeyRef: {name: shop, key: password}}";
    Repository::of(&[
        ("k8s/redis.yaml", &redis),
        ("k8s/shop.yaml", &shop("default", variables)),
        ("shop.feature", &format!("Feature: Shop\n@SHOP-1\nRule: A\n{READS}\n")),
        ("redis-conformance.yaml", SYSTEM),
    ])
    .run("verify shop")
    .on_one_line()
    .is(0, &["its password was not tested"]);
}

#[rstest]
#[case("--shard 1/2", 1)]
#[case("--shard 2/2", 0)]
#[case("--tags 'not @long'", 1)]
#[case("--guarantee SHOP-1", 0)]
fn the_connections_are_selected_like_a_scenario_without_tags(
    #[case] flags: &str,
    #[case] exit: i32,
) {
    shop_with_a_database_that_only_a_run_misses()
        .run(&format!("verify shop {flags}"))
        .is(exit, &[]);
}

#[test]
fn an_event_that_fits_no_redis_does_not_pass_beside_another() {
    Repository::of(&[("redis.yaml", REDIS)])
        .run("verify . --event container-killed,failover")
        .on_one_line()
        .is(4, &["--event failover: StatefulSet default/redis is a single Redis"]);
}

#[test]
fn a_system_does_not_pass_over_a_named_event_without_a_scenario() {
    let repository = Repository::of(&[
        ("k8s/redis.yaml", REDIS),
        ("shop.feature", &format!("Feature: Shop\n@SHOP-1\nRule: A\n@rollout\n{READS}\n")),
        ("redis-conformance.yaml", SYSTEM),
    ]);
    repository.run("verify shop --event rollout").passes();
    repository.run("verify shop --event rollout,failover").is(4, &["failover: no selected"]);
}

#[test]
fn the_gate_stops_only_the_change_that_brings_a_connection_which_cannot_be_tried() {
    let gate = "gate --base HEAD~ --event container-killed";
    let repository = Repository::of(&[("k8s/redis.yaml", REDIS)]);
    repository.commit();
    repository.write(&[("k8s/shop.yaml", &shop("shop", "value: 'redis://redis'"))]);
    repository.commit();
    repository.run(gate).on_one_line().is(4, &["state the namespace of both"]);

    repository.write(&[("k8s/redis.yaml", &REDIS.replace("'yes'", "'yes', --timeout, '300'"))]);
    repository.commit();
    repository.run(gate).passes();
}
