//! No line of the config file is ignored: it is enforced, or else refused.

use super::Repository;
use rstest::rstest;

const CONFIG: &str = "redis-conformance.yaml";
/// A Redis that loses its writes when it is killed.
const REDIS: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: jobs}
spec:
  serviceName: jobs
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs}}
    spec:
      containers:
      - name: redis
        image: redis:7
        args: [--save, '3600 1']
        readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 1, initialDelaySeconds: 1}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: jobs}
spec: {selector: {app: jobs}, ports: [{port: 6379}]}
";
const FEATURE: &str = r#"Feature: Names
  @SHOP-1
  Rule: Redis keeps its name
    Scenario: the name is read
      Given the manifests
      Then the object "StatefulSet/jobs" has "jobs" at "/metadata/name"
"#;
const SYSTEM: &str = "systems: {shop: {features: shop.feature, manifests: k8s}}\n";

/// A repository whose first commit has Redis and a feature, and whose second adds this file.
fn shop_with(file: &str, config: &str) -> Repository {
    let repository = Repository::of(&[("k8s/jobs.yaml", REDIS), ("shop.feature", FEATURE)]);
    repository.commit();
    repository.write(&[(file, config)]);
    repository.commit();
    repository
}

#[rstest]
fn a_config_file_named_yml_is_refused(
    #[values("check", "verify", "gate --base HEAD~1")] command: &str,
) {
    shop_with("redis-conformance.yml", SYSTEM)
        .run(command)
        .is(2, &["redis-conformance.yml is not read", CONFIG]);
}

#[test]
fn gate_passes_the_change_that_corrects_the_name() {
    let repository = shop_with("redis-conformance.yml", SYSTEM);
    repository.shell(&format!("git mv redis-conformance.yml {CONFIG}")).passes();
    repository.commit();
    repository.run("gate --base HEAD~1").passes();
}

#[rstest]
#[case::plain("verify", "k8s", 1)]
#[case::a_named_system("verify shop", "k8s/jobs.yaml", 1)]
#[case::a_system_beside_a_path("verify shop other", "k8s", 1)]
#[case::one_guarantee("verify --guarantee SHOP-1", "k8s", 0)]
#[case::without_limits("verify --no-config-limits", "k8s", 0)]
#[case::other_manifests("verify shop --manifests k8s", "k8s", 4)]
fn the_limits_are_tested_beside_the_systems(
    #[case] command: &str,
    #[case] path: &str,
    #[case] exit: i32,
) {
    let config = format!("{SYSTEM}limits: {{{path}: {{require: [container-killed]}}}}\n");
    let repository = shop_with(CONFIG, &config);
    repository.write(&[("other/compose.yaml", "services:\n  pages: {image: 'redis:7'}\n")]);
    repository.run(command).is(exit, &["SHOP-1"]);
}

#[test]
fn the_upgrade_of_a_system_does_not_pass_over_its_limits() {
    let config = format!("{SYSTEM}limits: {{k8s: {{require: [container-killed]}}}}\n");
    shop_with(CONFIG, &config)
        .run("verify shop --from k8s")
        .on_one_line()
        .is(4, &["the limits of k8s", "--no-config-limits"]);
}

#[rstest]
#[case::the_same_limit("15s")]
#[ignore = "slow: runs an event three times on both sides of a change"]
#[case::a_limit_that_the_change_lifts("60s")]
fn gate_holds_a_change_to_the_limits(#[case] new_limit: &str) {
    let config = "limits: {k8s: {max-outage: 15s}}\n";
    let repository = shop_with(CONFIG, config);
    repository.write(&[
        ("k8s/jobs.yaml", &REDIS.replace("initialDelaySeconds: 1", "initialDelaySeconds: 30")),
        (CONFIG, &config.replace("15s", new_limit)),
    ]);
    repository.commit();
    repository
        .run("gate --base HEAD~1 --event pod-deleted")
        .is(1, &["outage-too-long", "repeating"]);
}

#[test]
fn gate_holds_the_manifests_to_a_limit_that_the_change_adds() {
    let config = "limits: {k8s: {require: [container-killed]}}\n";
    shop_with(CONFIG, config)
        .run("gate --base HEAD~1 --event container-killed")
        .is(1, &["required-event-failed"]);
}

#[test]
fn gate_does_not_pass_a_new_requirement_that_cannot_be_tested() {
    let repository = shop_with(CONFIG, "limits: {k8s: {require: [failover]}}\n");
    repository
        .run("gate --base HEAD~1 --event container-killed,failover")
        .on_one_line()
        .is(4, &["the change requires failover"]);
    repository.run("gate --base HEAD~1 --event container-killed").passes();
}

#[rstest]
#[case::a_use("uses: {jbos: store}", &["uses.jbos names no Redis", "the nearest is jobs"])]
#[case::a_namespace("uses: {shop/jobs: store}", &["uses.shop/jobs names no Redis"])]
#[case::a_missing_path("limits: {k9s: {max-outage: 9s}}", &["did you mean k8s?"])]
#[case::a_path_without_redis("limits: {docs: {max-outage: 9s}}", &["limits.docs has no Redis"])]
fn a_name_that_fits_nothing_is_refused(
    #[case] config: &str,
    #[case] parts: &[&str],
    #[values("check", "verify k8s", "gate --base HEAD~1")] command: &str,
) {
    let repository = shop_with("docs/README.md", "Shop\n");
    repository.write(&[(CONFIG, config)]);
    repository.commit();
    repository.run(command).is(2, parts);
}

#[rstest]
#[case::in_another_folder("services:\n  Page_Cache: {image: 'redis:7'}\n")]
#[case::in_a_file_that_cannot_be_read("services:\n  Page_Cache: {image: 'redis:7'\n")]
fn a_name_may_fit_a_redis_that_the_command_does_not_test(
    #[case] compose: &str,
    #[values("check k8s", "verify k8s --dry-run")] command: &str,
) {
    let repository =
        shop_with(CONFIG, "uses: {Page_Cache: cache}\nlimits: {web: {max-outage: 9s}}\n");
    repository.write(&[("web/compose.yaml", compose)]);
    repository.run(command).passes();
}

#[test]
fn gate_reports_the_data_and_the_entry_that_a_renamed_redis_leaves_behind() {
    let repository = shop_with(CONFIG, "uses: {jobs: queue}\n");
    let renamed = REDIS.replacen("{name: jobs}", "{name: tasks}", 1);
    repository.write(&[("k8s/jobs.yaml", &renamed)]);
    repository.commit();
    let answer = repository.run("gate --base HEAD~1 --event container-killed").on_one_line();
    let has_both =
        answer.output.contains("uses.jobs names no Redis") && answer.output.contains("data-jobs");
    assert!(matches!(answer.code, Some(1 | 4)) && has_both, "{}", answer.output);
}
