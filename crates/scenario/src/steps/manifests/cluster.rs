//! Steps that prepare the cluster or require a capability of it, and the step that only reads the
//! manifests.
//!
//! `Target::capability` fails if the target lacks a capability, and the scenario then counts as not
//! tested.

use crate::steps::{Failure, StepResult, World};
use cucumber::{given, when};
use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::ObjectKey;
use redis_conformance_plan::spec::declare;
use redis_conformance_target::DEFAULT_CLASS;
use serde_json::{Value, json};

declare!(the_manifests: TakesManifestsAsWritten, OnlyReads);
/// Reads the manifests without applying them. Use it for scenarios that only check their text.
#[given("the manifests")]
async fn the_manifests(world: &mut World) -> StepResult {
    // `.` stands for the manifests themselves, and not for a variant of them.
    world.stage.load_set_without_cluster(".").await.map(drop)
}

/// Adds a storage class with this name to the cluster, so that claims can use it.
#[given(expr = "a cluster with the storage class {string}")]
async fn a_cluster_with_the_class(world: &mut World, class: String) -> StepResult {
    let target = world.stage.target().await?;
    target.capability(Capability::StorageClasses).await?;
    let (class, _behavior) = world.stage.new_storage_class(&class, &[]).await?;
    target.apply(&[class]).await?;
    Ok(())
}

/// Keeps this storage class out of the cluster. Otherwise a class that the manifests name is added
/// automatically.
#[given(expr = "a cluster without the storage class {string}")]
async fn a_cluster_without_the_class(world: &mut World, class: String) -> StepResult {
    let no_namespace = "";
    if world.stage.live_object("StorageClass", no_namespace, &class).await?.is_some() {
        return Err(Failure::broken(format!(
            "this cluster has the storage class {class}, so that its absence cannot be tested"
        )));
    }
    world.stage.absent_class = Some(class);
    Ok(())
}

declare!(a_cluster_without_a_default_class: DisturbsCluster);
/// Changes the cluster's default storage class to a normal one, so that claims must name a class.
#[given("a cluster without a default storage class")]
async fn a_cluster_without_a_default_class(world: &mut World) -> StepResult {
    let target = world.stage.target().await?;
    target.capability(Capability::StorageClasses).await?;

    let classes = target.list("StorageClass", None).await?;
    let default_class = classes
        .iter()
        .find(|class| class["metadata"]["annotations"][DEFAULT_CLASS] == "true")
        .ok_or_else(|| Failure::broken("the cluster has no default storage class to start from"))?;
    let is_default = false;
    set_default(world, default_class, is_default).await
}

declare!(a_default_class_is_set: DisturbsCluster);
/// Makes a storage class the cluster's default, so that waiting claims without a class get a
/// volume.
#[when("a default storage class is set")]
async fn a_default_class_is_set(world: &mut World) -> StepResult {
    let classes = world.stage.target().await?.list("StorageClass", None).await?;
    let class = classes
        .into_iter()
        .next()
        .ok_or_else(|| Failure::broken("the cluster has no storage class at all"))?;
    let is_default = true;
    set_default(world, &class, is_default).await
}

/// Sets the annotation that marks a storage class as the default.
async fn set_default(world: &mut World, class: &Value, is_default: bool) -> StepResult {
    let name = class["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    let key = ObjectKey { kind: "StorageClass".into(), namespace: String::new(), name };
    let patch = json!({ "metadata": { "annotations": { DEFAULT_CLASS: is_default.to_string() } } });
    world.stage.target().await?.patch(&key, &patch).await?;
    Ok(())
}

/// From now on only root can write to new volumes, as on a freshly formatted disk.
#[given("a cluster whose new volumes belong to root")]
async fn new_volumes_belong_to_root(world: &mut World) -> StepResult {
    Ok(world.stage.target().await?.new_volumes_belong_to_root().await?)
}

/// Requires a target that runs containers as the user in `runAsUser`. Elsewhere the scenario counts
/// as not tested.
#[given("runAsUser is enforced")]
async fn run_as_user_is_enforced(world: &mut World) -> StepResult {
    Ok(world.stage.target().await?.capability(Capability::RunAsUser).await?)
}

/// Requires a target that can drop what was not synced. Elsewhere the scenario counts as not
/// tested.
#[given("the power can be cut")]
async fn the_power_can_be_cut(world: &mut World) -> StepResult {
    Ok(world.stage.target().await?.capability(Capability::PowerLoss).await?)
}

/// Requires a target that kills containers above their memory limit. Elsewhere the scenario counts
/// as not tested.
#[given("memory limits are enforced")]
async fn memory_limits_are_enforced(world: &mut World) -> StepResult {
    Ok(world.stage.target().await?.capability(Capability::MemoryLimit).await?)
}
