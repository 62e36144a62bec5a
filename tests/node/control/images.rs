//! Containers whose images come from a registry: a small one on this machine, with an image that is made of the programs here.

use super::scene::{Scene, pod, workload};
use anyhow::{Context, Result, ensure};
use axum::{Router, extract::Path, http::StatusCode, routing::get};
use redis_conformance::{
    image::Registries,
    target::image::{Image, Programs, archive},
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs,
    io::Read,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};
use tempfile::TempDir;

crate::tests![
    a_container_has_the_files_of_its_image_and_none_of_this_machine,
    a_volume_of_the_image_stays_writable_below_a_read_only_root,
    an_image_that_is_there_is_not_asked_for_again,
    an_image_that_the_registry_does_not_have_is_refused_with_the_reason,
];

/// `registry.example/team/redis:1`, and where it is.
struct Registry {
    programs: Programs,
    registries: Registries,
    requests: Arc<AtomicUsize>,
    folder: TempDir,
}

impl Registry {
    async fn new() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let machine = Programs::find();
        let (_, server) = machine.redis_servers()?[0];
        let programs = ["redis-server", "redis-cli"].map(|name| (name.to_owned(), server.with_file_name(name)));
        let image = Image {
            programs: programs.into(),
            entrypoint: vec!["redis-server".into()],
            command: vec!["--protected-mode".into(), "no".into()],
            environment: vec![("PATH".into(), "/usr/local/bin".into())],
            directory: "/data".into(),
            directories: [("/data".into(), (0o755, 999, 999))].into(),
            user: (999, 999),
            ..Image::default()
        };
        let file = folder.path().join("image.tar");
        archive::write(&image, "registry.example/team/redis:1", None, &file)?;
        let mut blobs = BTreeMap::new();
        for entry in tar::Archive::new(fs::File::open(&file)?).entries()? {
            let mut entry = entry?;
            let mut content = Vec::new();
            entry.read_to_end(&mut content)?;
            blobs.insert(entry.path()?.file_name().context("a name")?.to_string_lossy().into_owned(), content);
        }
        let index: Value = serde_json::from_slice(&blobs["index.json"])?;
        let manifest = index["manifests"][0]["digest"].as_str().context("a digest")?.trim_start_matches("sha256:").to_owned();
        let requests = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&requests);
        let answer = move |Path((_, name)): Path<(String, String)>| {
            counted.fetch_add(1, Ordering::Relaxed);
            let name = if name == "1" { &manifest } else { name.trim_start_matches("sha256:") };
            let found = blobs.get(name).cloned().ok_or(StatusCode::NOT_FOUND);
            async move { found }
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let address = format!("http://{}", listener.local_addr()?);
        let router = Router::new().route("/v2/team/redis/{kind}/{name}", get(answer));
        tokio::spawn(async move { axum::serve(listener, router).await });
        let registries = Registries { mirrors: [("registry.example".to_owned(), address)].into(), ..Registries::default() };
        Ok(Self { programs: machine, registries, requests, folder })
    }

    /// A cluster that takes images from there, as a new run does.
    async fn scene(&self) -> Result<Scene> {
        let programs = self.programs.clone().with_registries(
            &self.folder.path().join("cache"),
            self.registries.clone(),
            u64::MAX,
            Box::new(|_, _| ()),
        )?;
        Scene::with(|options| options.programs = programs).await
    }
}

fn container(more: Value) -> Value {
    let mut container = json!({ "name": "redis", "image": "registry.example/team/redis:1" });
    super::scene::merge(&mut container, more);
    container
}

async fn a_container_has_the_files_of_its_image_and_none_of_this_machine() -> Result<()> {
    let registry = Registry::new().await?;
    let scene = registry.scene().await?;
    let applied = scene.put(&[pod("redis", json!({ "containers": [container(json!({}))] }))]).await?;
    let told =
        applied.remarks.iter().any(|remark| remark.starts_with("registry.example/team/redis:1 is registry.example/team/redis:1@sha256:"));
    ensure!(told, "{:?}", applied.remarks);
    ensure!(scene.redis("redis", &["config", "get", "dir"]).await?.ends_with("/data"));
    ensure!(scene.redis("redis", &["save"]).await? == "OK", "its user may write to its volume");
    // The image links /var/run to ../run.
    let read = ["redis-cli", "--eval", "/var/run/secrets/kubernetes.io/serviceaccount/namespace"];
    let behind_a_link = scene.exec(&super::scene::of("redis", "redis"), &read, &[]).await?;
    ensure!(behind_a_link.stderr.is_empty(), "the file is not mounted in the container: {behind_a_link:?}");
    let of_the_machine = scene.exec(&super::scene::of("redis", "redis"), &["/usr/bin/env"], &[]).await?;
    ensure!(of_the_machine.code == 127, "{of_the_machine:?}");
    scene.end().await
}

async fn a_volume_of_the_image_stays_writable_below_a_read_only_root() -> Result<()> {
    let registry = Registry::new().await?;
    let scene = registry.scene().await?;
    let read_only = container(json!({ "securityContext": { "readOnlyRootFilesystem": true } }));
    scene.put(&[pod("redis", json!({ "containers": [read_only] }))]).await?;
    ensure!(scene.redis("redis", &["save"]).await? == "OK");
    let outside = scene.exec(&super::scene::of("redis", "redis"), &["redis-cli", "--rdb", "/copy.rdb"], &[]).await?;
    ensure!(outside.code != 0, "{outside:?}");
    let inside = scene.exec(&super::scene::of("redis", "redis"), &["redis-cli", "--rdb", "/data/copy.rdb"], &[]).await?;
    ensure!(inside.code == 0, "{inside:?}");
    scene.end().await
}

async fn an_image_that_is_there_is_not_asked_for_again() -> Result<()> {
    let registry = Registry::new().await?;
    for _run in 0..2 {
        let scene = registry.scene().await?;
        scene.put(&[workload("Deployment", "redis", container(json!({})))]).await?;
        scene.ready_pod("redis").await?;
        scene.end().await?;
        // The manifest, the configuration and the layer.
        ensure!(registry.requests.load(Ordering::Relaxed) == 3);
    }
    Ok(())
}

async fn an_image_that_the_registry_does_not_have_is_refused_with_the_reason() -> Result<()> {
    let registry = Registry::new().await?;
    let scene = registry.scene().await?;
    let other = container(json!({ "image": "registry.example/team/redis:2" }));
    let applied = scene.put(&[pod("redis", json!({ "containers": [other] }))]).await?;
    ensure!(applied.without_program.len() == 1);
    let reason = scene.capability(redis_conformance::target::Capability::Program("registry.example/team/redis:2".into())).await;
    let reason = reason.err().context("it is refused")?.to_string();
    ensure!(reason.contains("has no image registry.example/team/redis:2"), "{reason}");
    scene.end().await
}
