//! Each general mistake on several shapes of manifests.

use super::mistakes::MISTAKES;
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectIndex, Roles,
    roles::{Redis, Volume},
};
use rstest::rstest;
use serde_json::Value;
use std::fs;

const SINGLE: &str = "
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: kept}, spec: {accessModes: \
                      [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {word: sesame-1234}}
---
{apiVersion: v1, kind: Service, metadata: {name: kv}, spec: {selector: {app: kv}, ports: [{port: \
                      6379}]}}
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: a}, spec: {minAvailable: 1, \
                      selector: {matchLabels: {app: kv}}}}
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: redis}, spec: {minAvailable: \
                      1, selector: {matchLabels: {app: web}}}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: all}, spec: {podSelector: \
                      {}}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: redis}, spec: \
                      {podSelector: {matchLabels: {app: web}}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: kv}
spec:
  selector: {matchLabels: {app: kv}}
  template:
    metadata: {labels: {app: kv}}
    spec:
      containers:
        - {name: proxy, image: 'proxy:1'}
        - name: kv
          image: valkey/valkey:8
          args: [--requirepass, $(WORD), --maxmemory, 100mb, --maxmemory-policy, volatile-ttl]
          env: [{name: WORD, valueFrom: {secretKeyRef: {name: login, key: word}}}]
          volumeMounts: [{name: scratch, mountPath: /tmp}, {name: files, mountPath: /data}]
      volumes: [{name: scratch, emptyDir: {}}, {name: files, persistentVolumeClaim: {claimName: \
                      kept}}]
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers:
    - name: web
      image: web:1
      env:
        - {name: WORD, valueFrom: {secretKeyRef: {name: login, key: word}}}
        - {name: URL, value: 'redis://:$(WORD)@kv:6379/0'}
";

const BARE: &str = "{apiVersion: v1, kind: Pod, metadata: {name: kv}, spec: {containers: [{name: \
                    kv, image: 'redis:7', args: [--save, '']}]}}";

const BITNAMI: &str = "
apiVersion: v1
kind: Pod
metadata: {name: watch}
spec: {containers: [{name: watch, image: 'bitnami/redis-sentinel:7.2', env: [{name: \
                       REDIS_SENTINEL_QUORUM, value: '1'}]}]}
";

const COMPOSE: &str = "
services:
  primary:
    image: redis:7
    command: redis-server --appendonly yes --requirepass sesame-1234 --min-replicas-to-write 1
    volumes: ['kept:/data']
  copy:
    image: redis:7
    command: sh -c 'exec redis-server --replicaof primary 6379 --masterauth sesame-1234'
  watch:
    image: redis:7
    command: sh -c 'echo sentinel monitor main primary 6379 1 > /tmp/s.conf; exec redis-sentinel \
                       /tmp/s.conf'
volumes: {kept: {}}
";

async fn shape(name: &str) -> ManifestSet {
    let folder = tempfile::tempdir().expect("a folder");
    let (file, text) = match name {
        "single" => ("a.yaml", SINGLE),
        "bare" => ("a.yaml", BARE),
        "bitnami" => ("a.yaml", BITNAMI),
        "compose" => ("compose.yaml", COMPOSE),
        path => {
            return ManifestSet::load(&redis_conformance_testing::checkout().join(path))
                .await
                .expect("manifests");
        }
    };
    fs::write(folder.path().join(file), text).expect("written");
    ManifestSet::load(&folder.path().join(file)).await.expect("manifests")
}

const REPLICATION: &str = "fixtures/survival/plain-replication";
const SENTINEL: &str = "fixtures/survival/control-sentinel";
const CLUSTER: &str = "fixtures/survival/cluster-six";
/// Its scripts and config files are in ConfigMaps.
const SCRIPTS: &str = "k8s/aikernel";

fn made(mistake: &str, set: &ManifestSet) -> Option<ManifestSet> {
    MISTAKES.iter().find(|known| known.mutant.name == mistake).expect("a mistake").applied_to(set)
}

/// Whether the roles of the set show the mistake.
fn has(mistake: &str, set: &ManifestSet, before: &Roles) -> bool {
    let roles = Roles::of(set);
    let each = |has: fn(&Redis) -> bool| roles.redis.iter().all(has);
    let any = |name: &str, value: &str| {
        roles.redis.iter().any(|redis| redis.server.config.value(name) == Some(value))
    };
    match mistake {
        "claim-gone" => each(|redis| matches!(redis.data.volume, Volume::EmptyDir { .. })),
        "persistence-off" => each(|redis| {
            redis.server.config.saves().is_empty()
                && !redis.server.config.is_on("appendonly", false)
        }),
        "other-eviction-policy" => {
            let evicts = |redis: &Redis| {
                redis
                    .server
                    .config
                    .value("maxmemory-policy")
                    .is_some_and(|policy| policy != "noeviction")
            };
            roles
                .redis
                .iter()
                .zip(&before.redis)
                .all(|(after, before)| evicts(after) != evicts(before))
        }
        "one-replica" => {
            matches!(&roles.redis[..], [only] if only.server.replicas == Some(1))
                && !any("min-replicas-to-write", "1")
        }
        "wrong-quorum" => {
            let pods: u64 =
                roles.sentinels.iter().filter_map(|sentinel| sentinel.server.replicas).sum();
            let quorums: Vec<_> = roles
                .sentinels
                .iter()
                .flat_map(|sentinel| &sentinel.monitors)
                .map(|monitor| monitor.quorum)
                .collect();
            !quorums.is_empty()
                && quorums.iter().all(|quorum| quorum.map(u64::from) == Some(pods + 1))
        }
        "no-failover" => any("replica-priority", "0") || any("cluster-replica-no-failover", "yes"),
        "no-disruption-budget" => each(|redis| redis.budgets.is_empty()),
        "no-password" => each(|redis| redis.password.is_none()),
        "no-network-policy" => each(|redis| redis.policies.is_empty()),
        "open-port" => roles.redis.iter().all(|redis| {
            let mut services =
                redis.server.services.iter().filter_map(|service| set.get(&service.key));
            services.any(|service| service.str_at("/spec/type") == Some("NodePort"))
                || set
                    .get(&redis.server.id.workload)
                    .and_then(Object::compose)
                    .is_some_and(|it| it.network.published_redis_port.is_some())
        }),
        other => panic!("{other} has no check"),
    }
}

#[rstest]
#[case("bare", "other-eviction-policy")]
#[case(
    "single",
    "claim-gone persistence-off other-eviction-policy no-disruption-budget no-password \
     no-network-policy open-port"
)]
#[case(
    "compose",
    "claim-gone persistence-off other-eviction-policy one-replica wrong-quorum no-failover \
     no-password open-port"
)]
#[case(REPLICATION, "claim-gone persistence-off other-eviction-policy one-replica open-port")]
#[case(
    SENTINEL,
    "claim-gone persistence-off other-eviction-policy one-replica wrong-quorum no-failover \
     no-password open-port"
)]
#[case(
    CLUSTER,
    "claim-gone persistence-off other-eviction-policy one-replica no-failover open-port"
)]
#[case(
    SCRIPTS,
    "claim-gone persistence-off other-eviction-policy one-replica wrong-quorum no-failover \
     no-disruption-budget no-password no-network-policy open-port"
)]
#[tokio::test]
async fn a_mistake_applies_where_its_role_is_and_an_api_server_accepts_it(
    #[case] name: &str,
    #[case] expected: &str,
) {
    let set = shape(name).await;
    let (before, mut applied) = (Roles::of(&set), Vec::new());
    let refusals = |set: &ManifestSet| set.objects.iter().flat_map(Object::refusals).count();
    for mistake in MISTAKES.iter().map(|mistake| mistake.mutant.name) {
        let Some(changed) = made(mistake, &set) else { continue };
        assert!(
            !has(mistake, &set, &before) && has(mistake, &changed, &before),
            "{mistake}: {:#?}",
            set.differences(&changed)
        );
        assert_eq!(refusals(&changed), refusals(&set), "{mistake}");
        applied.push(mistake);
    }
    assert_eq!(applied.join(" "), expected);
}

#[rstest]
#[case("claim-gone", "PersistentVolumeClaim default/kept")]
#[case("no-disruption-budget", "PodDisruptionBudget default/a")]
#[case("no-network-policy", "NetworkPolicy default/all")]
#[tokio::test]
async fn only_the_objects_of_redis_are_deleted_whatever_their_names(
    #[case] mistake: &str,
    #[case] deleted: &str,
) {
    let set = shape("single").await;
    let changed = made(mistake, &set).expect("it applies");
    let gone: Vec<String> = set
        .objects
        .iter()
        .map(Object::key)
        .filter(|key| changed.get(key).is_none())
        .map(|key| key.to_string())
        .collect();
    assert_eq!(gone, [deleted]);
}

#[test]
fn a_claim_stays_if_another_pod_mounts_it() {
    let text = format!(
        "{SINGLE}  volumes: [{{name: files, persistentVolumeClaim: {{claimName: kept}}}}]\n"
    );
    let changed = made("claim-gone", &ManifestSet::parse(&text, "a.yaml").expect("manifests"))
        .expect("it applies");
    assert_eq!(changed.of_kind("PersistentVolumeClaim").count(), 1);
}

#[tokio::test]
async fn clients_lose_the_password_too() {
    let changed = made("no-password", &shape("single").await).expect("it applies");
    let web = changed
        .workloads()
        .last()
        .and_then(|workload| workload.containers().next())
        .expect("a client");
    let values: Vec<String> = ObjectIndex::new(&changed)
        .environment(&web)
        .into_iter()
        .filter_map(|variable| variable.value)
        .collect();
    assert_eq!(values, ["", "redis://kv:6379/0"]);
}

#[rstest]
#[case::an_acl("no-password", "--maxmemory, 100mb", "--aclfile, /users.acl")]
#[case::an_open_port(
    "open-port",
    "spec: {selector: {app: kv}",
    "spec: {type: LoadBalancer, selector: {app: kv}"
)]
#[case::a_claim_elsewhere("claim-gone", "mountPath: /data", "mountPath: /backup")]
fn a_mistake_that_would_change_nothing_does_not_apply(
    #[case] mistake: &str,
    #[case] from: &str,
    #[case] to: &str,
) {
    assert!(
        made(mistake, &ManifestSet::parse(&SINGLE.replace(from, to), "a.yaml").expect("manifests"))
            .is_none()
    );
}

#[tokio::test]
async fn the_sentinel_of_bitnami_takes_its_quorum_from_a_variable() {
    let changed = made("wrong-quorum", &shape("bitnami").await).expect("it applies");
    assert_eq!(changed.objects[0].at("/spec/containers/0/env/0/value"), Some(&Value::from("2")));
}

#[test]
fn a_quorum_among_the_arguments_is_raised() {
    let text = BARE
        .replace("--save, ''", "redis-server, /s.conf, --sentinel, monitor, main, kv, '6379', '1'");
    let changed = made("wrong-quorum", &ManifestSet::parse(&text, "a.yaml").expect("manifests"))
        .expect("it applies");
    assert_eq!(changed.objects[0].at("/spec/containers/0/args/7"), Some(&Value::from("2")));
}
