//! What only a cluster's own controllers supply: the policies of a network plugin, and the keys
//! that an operator merges.

use super::Repository;

const SHOP: &str = "apiVersion: v1
kind: Pod
metadata: {name: redis, labels: {app: redis}}
spec: {containers: [{name: redis, image: 'redis:7', args: [--protected-mode, 'no'], env: []}]}
---
apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {selector: {app: redis}, ports: [{port: 6379}]}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {containers: [{name: web, image: example.org/web, env: [{name: REDIS_URL, value: 'redis://redis'}]}]}
";
const DENY_ALL: &str = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: deny}\nspec: {podSelector: {}}\n";
const CILIUM: &str = "apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: allow}
spec: {endpointSelector: {}, ingress: [{fromEndpoints: [{}]}]}
";
const MERGED: &str = "apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {user: shop}
---
apiVersion: external-secrets.io/v1
kind: ExternalSecret
metadata: {name: vault}
spec: {target: {name: login, creationPolicy: Merge}, data: [{secretKey: token, remoteRef: {key: shop}}]}
";

#[test]
fn a_client_that_a_cilium_policy_may_admit_is_not_called_blocked() {
    let repository = Repository::of(&[
        ("k8s/shop.yaml", SHOP),
        ("k8s/deny.yaml", DENY_ALL),
        ("k8s/allow.yaml", CILIUM),
    ]);
    repository.run("check .").passes();
    repository.run("verify . --event container-killed").is(0, &["CiliumNetworkPolicy"]);
    repository.shell("rm k8s/allow.yaml").passes();
    repository.run("check .").is(1, &["client-blocked"]);
}

#[test]
fn a_calico_policy_for_other_pods_hides_no_blocked_client() {
    let calico = "apiVersion: projectcalico.org/v3\nkind: NetworkPolicy\nmetadata: {name: db}\n\
        spec: {selector: app == 'db', ingress: [{action: Allow}]}\n";
    let repository = Repository::of(&[
        ("k8s/shop.yaml", SHOP),
        ("k8s/deny.yaml", DENY_ALL),
        ("k8s/db.yaml", calico),
    ]);
    repository.run("check .").is(1, &["error[client-blocked]"]);
}

#[test]
fn no_command_passes_a_client_that_a_cilium_policy_may_block() {
    let feature = "Feature: F\n@SHOP-1\nRule: R\nScenario: s\nGiven Redis runs\nThen Redis is ready within 60 seconds\n";
    let repository = Repository::of(&[("k8s/shop.yaml", SHOP), ("k8s/allow.yaml", CILIUM)]);
    repository.commit();
    repository.write(&[(
        "k8s/allow.yaml",
        &CILIUM.replace("[{}]", "[{matchLabels: {io.cilium.k8s.policy.serviceaccount: api}}]"),
    )]);
    repository.commit();
    for command in [
        "check .",
        "verify . --event container-killed",
        "gate --base HEAD~1 --event container-killed",
    ] {
        repository.run(command).is(4, &["CiliumNetworkPolicy"]);
    }
    repository.write(&[
        ("redis-conformance.yaml", "systems: {shop: {features: f.feature, manifests: k8s}}\n"),
        ("f.feature", feature),
    ]);
    repository.run("verify shop").is(4, &["client-blocked"]);
    repository.write(&[("plain.yaml", CILIUM)]);
    repository.run("verify shop --with plain.yaml").passes();
}

#[test]
fn a_cilium_policy_that_admits_only_the_application_may_cut_replication() {
    let replica = "apiVersion: v1\nkind: Pod\nmetadata: {name: replica}\n\
        spec: {containers: [{name: redis, image: 'redis:7', args: [--replicaof, redis, '6379']}]}\n";
    let repository = Repository::of(&[
        ("k8s/shop.yaml", SHOP),
        ("k8s/replica.yaml", replica),
        ("k8s/allow.yaml", CILIUM),
    ]);
    repository.run("check .").passes();
    repository.write(&[("k8s/allow.yaml", &CILIUM.replace("[{}]", "[{matchLabels: {app: web}}]"))]);
    for command in ["check .", "verify . --event container-killed"] {
        repository.run(command).is(4, &["policy-blocks-replication"]);
    }
}

#[test]
fn gate_does_not_pass_a_client_that_loses_the_label_of_a_cilium_policy() {
    let repository = Repository::of(&[
        ("k8s/shop.yaml", SHOP),
        ("k8s/allow.yaml", &CILIUM.replace("[{}]", "[{matchLabels: {app: web}}]")),
    ]);
    repository.commit();
    repository.write(&[("k8s/shop.yaml", &SHOP.replace("app: web", "app: api"))]);
    repository.commit();
    repository.run("gate --base HEAD~1 --event container-killed").is(4, &["CiliumNetworkPolicy"]);
}

#[test]
fn a_step_about_policies_is_not_tested_beside_a_cilium_policy() {
    let feature = "Feature: F\n@SHOP-1\nRule: R\nScenario: s\nGiven Redis runs\nThen only the workloads that use Redis reach it\n";
    let repository = Repository::of(&[
        ("redis-conformance.yaml", "systems: {shop: {features: shop.feature, manifests: k8s}}\n"),
        ("shop.feature", feature),
        ("k8s/shop.yaml", SHOP),
        ("k8s/allow.yaml", CILIUM),
    ]);
    repository.run("verify shop").is(4, &["CiliumNetworkPolicy"]);
}

#[test]
fn a_key_that_an_external_secret_merges_is_no_fault() {
    let shop = SHOP.replace(
        "env: []",
        "env: [{name: TOKEN, valueFrom: {secretKeyRef: {name: login, key: token}}}]",
    );
    let repository = Repository::of(&[("k8s/shop.yaml", &shop), ("k8s/login.yaml", MERGED)]);
    let checked = repository.run("check .");
    assert!(
        checked.code == Some(0) && !checked.output.contains("reference-missing"),
        "{}",
        checked.output
    );
    repository.run("verify . --event container-killed").is(4, &["operator", "--with"]);
}

#[test]
fn gate_does_not_pass_a_narrower_policy_beside_a_cilium_policy() {
    let policy = DENY_ALL
        .replace("{}}", "{}, ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]}");
    let repository = Repository::of(&[
        ("k8s/shop.yaml", SHOP),
        ("k8s/policy.yaml", &policy),
        ("k8s/allow.yaml", CILIUM),
    ]);
    repository.shell("git add -A && git commit -qm base && sed -i s/web/api/ k8s/policy.yaml && git commit -qam change").passes();
    repository.run("gate --base HEAD~1 --event container-killed").is(4, &["CiliumNetworkPolicy"]);
}

#[rstest::rstest]
#[case::admitted("7000", false)]
#[case::only_the_default_is_admitted("16379", true)]
fn a_cilium_policy_is_asked_about_the_configured_cluster_port(
    #[case] admitted: &str,
    #[case] is_open: bool,
) {
    let cluster = "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: redis}\n\
        spec: {replicas: 6, serviceName: redis, selector: {matchLabels: {app: redis}}, template: {metadata: {labels: {app: redis}}, \
        spec: {containers: [{name: redis, image: 'redis:7', args: [--cluster-enabled, 'yes', --cluster-port, '7000']}]}}}\n";
    let policy = CILIUM.replace(
        "[{}]",
        &"[{}], toPorts: [{ports: [{port: '6379'}, {port: 'BUS'}]}]".replace("BUS", admitted),
    );
    let answer =
        Repository::of(&[("k8s/redis.yaml", cluster), ("k8s/allow.yaml", &policy)]).run("check .");
    assert_eq!(answer.output.contains("policy-blocks-replication"), is_open, "{}", answer.output);
}
