//! Derives a variant that a document names, if the user's tree has no overlay for it.
//!
//! Each variant that can be derived has a function here that makes its change, such as a password
//! or TLS, to a copy of the set.

pub(in crate::steps) mod access;
pub(in crate::steps) mod confirm;
pub mod edit;

use crate::steps::{
    Failure, StepResult, World,
    stage::{ScenarioStage, workload::RedisUnderTest},
};
use cucumber::given;
use redis_conformance_manifest::{ManifestSet, Roles, json};
use redis_conformance_plan::{
    built_in::BuiltIns,
    mutants::{
        change,
        change::{NO_PERSISTENCE, NO_REPLICAS_REQUIRED},
    },
    spec::declare,
};
use serde_json::{Value, json};
use std::sync::Arc;

/// A function that turns a set into one of its variants.
type VariantEdit = fn(&mut ManifestSet, BuiltIns) -> StepResult;

/// The derivable variants whose effect need not be confirmed in the running Redis, by name.
const SIMPLE_VARIANTS: &[(&str, VariantEdit)] = &[
    ("emptydir", |set, _| data_on_an_empty_dir(set)),
    ("fast-ssd", |set, _| set_storage_class(set, "fast-ssd")),
    ("local-path", |set, _| set_storage_class(set, "local-path")),
    // Without an overlay `dev`, the manifests are used as they are.
    ("dev", |_, _| Ok(())),
    ("persistence", |set, _| enable_working_persistence(set)),
    // This overlay adds a client application, which cannot be derived. The manifests must have one.
    ("catalog-api", |set, _| require_clients(set)),
];

/// A derivable variant whose change may have no effect, for example because a start script sets the
/// same option again. The module `confirm` checks on the running Redis that it took effect.
struct VariantToConfirm {
    name: &'static str,
    /// Completes the sentence "the variant NAME …" in the report.
    description: &'static str,
    edit: VariantEdit,
}

/// The derivable variants whose effect must be confirmed in the running Redis.
const VARIANTS_TO_CONFIRM: &[VariantToConfirm] = &[
    VariantToConfirm {
        name: "password",
        description: "sets requirepass, and REDIS_PASSWORD for the clients, unless Redis has a \
                      password",
        edit: access::require_password,
    },
    VariantToConfirm {
        name: "restricted",
        description: "adds a NetworkPolicy that admits the clients, unless Redis has one",
        edit: access::restrict_network,
    },
    VariantToConfirm {
        name: "tls",
        description: "turns TLS on for Redis, Sentinel, redis-cli and the exporter; applications \
                      are not changed",
        edit: |set, _| access::enable_tls(set),
    },
    VariantToConfirm {
        name: "five",
        description: "has 5 replicas; the quorum and the disruption budget are not changed",
        edit: |set, _| scale(set, 5),
    },
    VariantToConfirm {
        name: "single",
        description: "has 1 replica and min-replicas-to-write 0; it cannot fail over",
        edit: |set, _| scale(set, 1).and_then(|()| configure(set, NO_REPLICAS_REQUIRED)),
    },
    VariantToConfirm {
        name: "no-persistence",
        description: "turns snapshots and the append-only file off",
        edit: |set, _| configure(set, NO_PERSISTENCE),
    },
    VariantToConfirm {
        name: "appendfsync-always",
        description: "sets appendonly yes and appendfsync always",
        edit: |set, _| configure(set, APPENDFSYNC_ALWAYS),
    },
];

const APPENDFSYNC_ALWAYS: &[(&str, &str)] = &[("appendonly", "yes"), ("appendfsync", "always")];

/// Passes settings to Redis as its last options, which override its configuration file.
pub(in crate::steps) fn configure(set: &mut ManifestSet, settings: &[(&str, &str)]) -> StepResult {
    let id = RedisUnderTest::only_in(set)?.role.server.id;
    if settings.is_empty() {
        return Ok(());
    }
    let has_found_container = change::configure(set, &id, settings);
    edit::require_container(has_found_container, &id)
}

fn scale(set: &mut ManifestSet, replicas: u64) -> StepResult {
    let id = RedisUnderTest::only_in(set)?.role.server.id;
    edit::field(set, &id, "/spec")?["replicas"] = json!(replicas);
    Ok(())
}

/// Returns the name and the edit of every derivable variant.
fn all_edits() -> impl Iterator<Item = (&'static str, VariantEdit)> {
    let to_confirm = VARIANTS_TO_CONFIRM.iter().map(|variant| (variant.name, variant.edit));
    SIMPLE_VARIANTS.iter().copied().chain(to_confirm)
}

/// Returns the names of the variants that can be derived from any manifests.
pub(crate) fn derivable() -> impl Iterator<Item = &'static str> {
    all_edits().map(|(name, _)| name)
}

/// Derives the variant of this name from the set. Fails if it is not derivable.
pub(crate) fn derive(
    name: &str,
    set: &ManifestSet,
    built_ins: BuiltIns,
) -> StepResult<ManifestSet> {
    let Some((_, apply_edit)) = all_edits().find(|(known, _)| *known == name) else {
        return Err(Failure::absent(format!("the manifests have no overlay {name}")));
    };
    let mut derived = set.clone();
    apply_edit(&mut derived, built_ins)?;
    Ok(derived)
}

/// Returns the pod spec of Redis.
fn pod_spec<'set>(
    set: &'set mut ManifestSet,
    redis: &RedisUnderTest,
) -> StepResult<&'set mut Value> {
    edit::field(set, &redis.role.server.id, &format!("{}/spec", redis.template_pointer))
}

/// Replaces the data volume with an emptyDir, which is how the document shows a Redis before it
/// gets persistence. If there is no data volume, mounts an emptyDir.
fn data_on_an_empty_dir(set: &mut ManifestSet) -> StepResult {
    let redis = RedisUnderTest::only_in(set)?;
    let has_replaced_volume = change::move_data_to_empty_dir(set, &redis.role);
    if has_replaced_volume {
        Ok(())
    } else {
        mount(set, &redis, json!({ "name": "redis-data", "emptyDir": {} }))
    }
}

/// Sets the storage class of the claim that holds the data. If Redis uses no claim, sets that of
/// the first claim in its namespace.
fn set_storage_class(set: &mut ManifestSet, class: &str) -> StepResult {
    let redis = RedisUnderTest::only_in(set)?;
    let claim = set
        .objects
        .iter_mut()
        .filter(|object| object.kind() == "PersistentVolumeClaim")
        .filter(|claim| claim.namespace() == redis.workload.namespace)
        .find(|claim| redis.claim().is_none_or(|name| claim.name() == name));
    let Some(claim) = claim else {
        return Err(Failure::violated_at(
            redis.role.data.place.clone(),
            "the set has no claim whose class could be named",
        ));
    };
    claim.json["spec"]["storageClassName"] = json!(class);
    Ok(())
}

/// Turns persistence on as the document says, and adds what that needs to work: an `fsGroup` that
/// may write, and a strategy that never runs two Redis on one claim.
fn enable_working_persistence(set: &mut ManifestSet) -> StepResult {
    enable_persistence_as_documented(set)?;
    let redis = RedisUnderTest::only_in(set)?;
    pod_spec(set, &redis)?["securityContext"]["fsGroup"] = json!(1000);
    if redis.workload.kind == "Deployment" {
        edit::field(set, &redis.role.server.id, "/spec")?["strategy"] =
            json!({ "type": "Recreate" });
    }
    Ok(())
}

/// Fails unless the set has a long-running client of Redis. It changes nothing, and takes `&mut`
/// only because it is used as a [`VariantEdit`].
fn require_clients(set: &mut ManifestSet) -> StepResult {
    // A client that `ends` runs to completion, as a Job does.
    if Roles::of(set).clients.iter().any(|client| !client.ends) {
        return Ok(());
    }
    Err(Failure::absent("no workload connects to this Redis: the cache has no client"))
}

/// Mounts a volume at the data directory of Redis, in place of what is mounted there.
fn mount(set: &mut ManifestSet, redis: &RedisUnderTest, volume: Value) -> StepResult {
    let id = &redis.role.server.id;
    let directory = redis.role.data.dir.as_str();

    let mounts = &mut edit::field(set, id, &id.pointer)?["volumeMounts"];
    if let Some(mounts) = mounts.as_array_mut() {
        mounts.retain(|mount| json::text(mount, "/mountPath").trim_end_matches('/') != directory);
    }
    edit::upsert_by_name(mounts, json!({ "name": volume["name"], "mountPath": directory }));
    edit::upsert_by_name(&mut pod_spec(set, redis)?["volumes"], volume);
    Ok(())
}

/// Turns persistence on with only the change that the document describes:
/// `--appendonly yes` and a claim.
pub(in crate::steps) fn enable_persistence_as_documented(set: &mut ManifestSet) -> StepResult {
    let redis = RedisUnderTest::only_in(set)?;
    let volume =
        json!({ "name": "redis-data", "persistentVolumeClaim": { "claimName": "redis-data" } });
    mount(set, &redis, volume)?;
    configure(set, &[("appendonly", "yes")])?;

    set.add(json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": "redis-data", "namespace": redis.workload.namespace },
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": { "requests": { "storage": "1Gi" } },
        },
    }));
    Ok(())
}

declare!(the_manifests_of_the_variant: OnlyReads, MayAddPods, Names(1, "variant"));
/// Reads a variant of the config file, or an overlay, without applying it. A chart may render to
/// nothing.
#[given(expr = "the manifests of the variant {string}")]
async fn the_manifests_of_the_variant(world: &mut World, name: String) -> StepResult {
    world.stage.load_set_without_cluster(&name).await?;

    // If a chart of the variant could not be rendered, its objects are missing from the set, and a
    // step such as "is absent" would pass for that reason alone. So the report lists such charts as
    // not checked.
    let subject = Arc::clone(&world.stage.case.subject);
    let Some(variant) = subject.parts.variants.get(&name) else { return Ok(()) };
    for untested in variant.untested().iter().filter(|untested| !untested.needs_operator) {
        world.record_not_checked(
            untested.subject.clone(),
            &format!("was not read: {}", untested.reason),
        );
    }
    Ok(())
}

impl ScenarioStage {
    /// Applies the variant with this name after one more change. Later steps see the changed
    /// manifests.
    pub(in crate::steps) async fn apply_changed(
        &mut self,
        name: &str,
        change: impl FnOnce(&Self, &mut ManifestSet) -> StepResult,
    ) -> StepResult {
        let mut set = self.load_set(name).await?.as_ref().clone();
        change(self, &mut set)?;
        let set = Arc::new(set);
        self.replace_set(Arc::clone(&set));
        self.apply(&set.objects).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::roles::Volume;

    /// Redis with a claim for backups before the one for its data.
    const TWO_CLAIMS: &str = "apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: backup, namespace: a }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data, namespace: a }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: redis, namespace: a }
spec:
  selector: { matchLabels: { app: redis } }
  template:
    metadata: { labels: { app: redis } }
    spec:
      containers:
        - { name: redis, image: 'redis:7', volumeMounts: [{ name: b, mountPath: /backup }, { name: \
                              d, mountPath: /data }] }
      volumes:
        - { name: b, persistentVolumeClaim: { claimName: backup } }
        - { name: d, persistentVolumeClaim: { claimName: data } }
";

    fn derived(name: &str) -> ManifestSet {
        let set =
            ManifestSet::parse(TWO_CLAIMS, std::path::Path::new("a.yaml")).expect("manifests");
        derive(name, &set, BuiltIns::default()).unwrap_or_else(|failure| panic!("{failure}"))
    }

    #[test]
    fn a_class_is_named_for_the_claim_under_the_data() {
        let set = derived("fast-ssd");
        let class = |at: usize| set.objects[at].json["spec"]["storageClassName"].clone();
        assert_eq!((class(0), class(1)), (Value::Null, json!("fast-ssd")));
    }

    #[test]
    fn the_claim_under_the_data_becomes_an_empty_dir_and_no_other() {
        let volumes =
            derived("emptydir").objects[2].json["spec"]["template"]["spec"]["volumes"].clone();
        assert_eq!(volumes[1], json!({ "name": "d", "emptyDir": {} }));
        assert_eq!(volumes[0]["persistentVolumeClaim"]["claimName"], "backup");
    }

    #[rstest::rstest]
    #[case::of_the_node("{ name: d, hostPath: { path: /var/lib/redis } }")]
    #[case::of_a_server("{ name: d, nfs: { server: a, path: /b } }")]
    fn whatever_holds_the_data_becomes_an_empty_dir(#[case] volume: &str) {
        let text =
            TWO_CLAIMS.replace("{ name: d, persistentVolumeClaim: { claimName: data } }", volume);
        let set = ManifestSet::parse(&text, std::path::Path::new("a.yaml")).expect("manifests");
        let derived = derive("emptydir", &set, BuiltIns::default())
            .unwrap_or_else(|failure| panic!("{failure}"));
        assert_eq!(
            derived.objects[2].json["spec"]["template"]["spec"]["volumes"][1],
            json!({ "name": "d", "emptyDir": {} })
        );
    }

    #[test]
    fn where_nothing_holds_the_data_an_empty_dir_does() {
        let text = TWO_CLAIMS.replace("mountPath: /data", "mountPath: /elsewhere");
        let set = ManifestSet::parse(&text, std::path::Path::new("a.yaml")).expect("manifests");
        let derived = derive("emptydir", &set, BuiltIns::default())
            .unwrap_or_else(|failure| panic!("{failure}"));
        let data = redis_conformance_manifest::Roles::of(&derived).redis.remove(0).data;
        assert_eq!((data.dir.as_str(), data.volume), ("/data", Volume::EmptyDir { memory: false }));
    }

    #[rstest::rstest]
    #[case("no-persistence", "appendonly", "no")]
    #[case("no-persistence", "save", "")]
    #[case("appendfsync-always", "appendfsync", "always")]
    #[case("single", "min-replicas-to-write", "0")]
    #[case("tls", "tls-port", "6379")]
    #[tokio::test]
    async fn a_setting_reaches_redis_through_a_script_in_a_config_map(
        #[case] name: &str,
        #[case] setting: &str,
        #[case] value: &str,
    ) {
        let tree = redis_conformance_testing::checkout()
            .join("fixtures/independent/aikernel/infrastructure/kubernetes/redis");
        let set = ManifestSet::load(&tree).await.expect("manifests");
        let roles = Roles::of(&derive(name, &set, BuiltIns::default()).expect("a variant"));
        assert_eq!(roles.redis[0].server.config.value(setting), Some(value));
        assert_ne!(roles.sentinels[0].server.config.value(setting), Some(value));
    }

    #[test]
    fn persistence_takes_the_place_of_what_held_the_data() {
        let set = derived("persistence");
        let container = &set.objects[2].json["spec"]["template"]["spec"]["containers"][0];
        let mounts: Vec<&str> = container["volumeMounts"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|mount| mount["name"].as_str())
            .collect();
        assert_eq!(mounts, ["b", "redis-data"]);
        assert_eq!(container["args"], json!(["--appendonly", "yes"]));
    }
}
