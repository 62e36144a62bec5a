//! Containers whose images come from a registry on this machine, with an image that is made of the
//! programs here.

use super::scene::{Scene, pod, workload};
use crate::official;
use anyhow::{Context, Result, ensure};
use redis_conformance_images::Programs;
use redis_conformance_plan::built_in::BuiltIns;
use redis_conformance_registry::Registries;
use redis_conformance_testing::registry::Registry;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tempfile::TempDir;

crate::tests![
    a_container_has_the_files_of_its_image_and_none_of_this_machine,
    a_volume_of_the_image_stays_writable_below_a_read_only_root,
    an_image_that_is_there_is_not_asked_for_again,
    an_image_that_the_registry_does_not_have_is_refused_with_the_reason,
];

/// A mirror with `registry.example/team/redis:1`, and a cache for its images.
struct Mirror {
    registry: Registry,
    cache: TempDir,
}

impl Mirror {
    fn new() -> Result<Self> {
        let (registry, (config, layer)) = (Registry::start(false), official::redis());
        registry.push("team/redis", "1", &config, &[layer]);
        Ok(Self { registry, cache: tempfile::tempdir()? })
    }

    /// A cluster that takes images from there, as a new run does.
    fn scene(&self) -> impl Future<Output = Result<Scene>> + use<> {
        let mirrors =
            [("registry.example".to_owned(), format!("http://{}", self.registry.host))].into();
        let registries = Registries { mirrors, ..Registries::default() };
        let programs = Programs::new(BuiltIns::default(), &BTreeMap::new()).with_registries(
            self.cache.path(),
            registries,
            u64::MAX,
            Box::new(|_, _| ()),
        );
        async move {
            let programs = programs?;
            Scene::with(|options| options.programs = programs).await
        }
    }
}

fn container(more: Value) -> Value {
    let mut container = json!({ "name": "redis", "image": "registry.example/team/redis:1" });
    super::scene::merge(&mut container, more);
    container
}

async fn a_container_has_the_files_of_its_image_and_none_of_this_machine() -> Result<()> {
    let mirror = Mirror::new()?;
    let scene = mirror.scene().await?;
    let applied =
        scene.put(&[pod("redis", json!({ "containers": [container(json!({}))] }))]).await?;
    let told = applied.remarks.iter().any(|remark| {
        remark.starts_with("registry.example/team/redis:1 is registry.example/team/redis:1@sha256:")
    });
    ensure!(told, "{:?}", applied.remarks);
    ensure!(scene.redis("redis", &["config", "get", "dir"]).await?.ends_with("/data"));
    ensure!(scene.redis("redis", &["save"]).await? == "OK", "its user may write to its volume");
    // The image links /var/run to ../run.
    let read = ["redis-cli", "--eval", "/var/run/secrets/kubernetes.io/serviceaccount/namespace"];
    let behind_a_link = scene.exec(&super::scene::of("redis", "redis"), &read, &[]).await?;
    ensure!(
        behind_a_link.stderr.is_empty(),
        "the file is not mounted in the container: {behind_a_link:?}"
    );
    let of_the_machine =
        scene.exec(&super::scene::of("redis", "redis"), &["/usr/bin/env"], &[]).await?;
    ensure!(of_the_machine.code == 127, "{of_the_machine:?}");
    scene.end().await
}

async fn a_volume_of_the_image_stays_writable_below_a_read_only_root() -> Result<()> {
    let mirror = Mirror::new()?;
    let scene = mirror.scene().await?;
    let read_only = container(json!({ "securityContext": { "readOnlyRootFilesystem": true } }));
    scene.put(&[pod("redis", json!({ "containers": [read_only] }))]).await?;
    ensure!(scene.redis("redis", &["save"]).await? == "OK");
    let outside = scene
        .exec(&super::scene::of("redis", "redis"), &["redis-cli", "--rdb", "/copy.rdb"], &[])
        .await?;
    ensure!(outside.code != 0, "{outside:?}");
    let inside = scene
        .exec(&super::scene::of("redis", "redis"), &["redis-cli", "--rdb", "/data/copy.rdb"], &[])
        .await?;
    ensure!(inside.code == 0, "{inside:?}");
    scene.end().await
}

async fn an_image_that_is_there_is_not_asked_for_again() -> Result<()> {
    let mirror = Mirror::new()?;
    // The index, the manifest, the configuration and the layer; then nothing.
    for requests in [4, 0] {
        let scene = mirror.scene().await?;
        scene.put(&[workload("Deployment", "redis", container(json!({})))]).await?;
        scene.ready_pod("redis").await?;
        scene.end().await?;
        ensure!(mirror.registry.requests().len() == requests);
    }
    Ok(())
}

async fn an_image_that_the_registry_does_not_have_is_refused_with_the_reason() -> Result<()> {
    let mirror = Mirror::new()?;
    let scene = mirror.scene().await?;
    let other = container(json!({ "image": "registry.example/team/redis:2" }));
    let applied = scene.put(&[pod("redis", json!({ "containers": [other] }))]).await?;
    ensure!(applied.without_program.len() == 1);
    let reason = scene
        .capability(redis_conformance_base::capability::Capability::Program(
            "registry.example/team/redis:2".into(),
        ))
        .await;
    let reason = reason.err().context("it is refused")?.to_string();
    ensure!(reason.contains("has no image registry.example/team/redis:2"), "{reason}");
    scene.end().await
}
