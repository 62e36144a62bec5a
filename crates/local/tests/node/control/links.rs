//! Links that are cut: packets vanish without a word, and come again when the link is healed.

use super::scene::{Scene, is_ready, key, name, of, service, workload};
use anyhow::{Context, Result, bail, ensure};
use redis_conformance_base::wait::{at_most, pause};
use redis_conformance_target::{Attached, Link, Loss, TargetError};
use serde_json::json;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, BufReader, Lines};

crate::tests![
    a_connection_that_stands_hears_the_way_that_is_open_and_the_other_once_it_is_healed,
    services_that_change_heal_nothing_and_lose_nothing,
    a_pod_that_is_cut_off_is_still_probed,
];

/// Longer than anything takes that arrives at all.
const SILENCE: Duration = Duration::from_secs(1);

/// A Redis behind its Service, and another pod: their names.
async fn two(scene: &Scene) -> Result<(String, String)> {
    scene
        .put(&[
            service("redis", json!({})),
            workload("Deployment", "redis", json!({})),
            workload("Deployment", "other", json!({})),
        ])
        .await?;
    let (redis, other) = (scene.ready_pod("redis").await?, scene.ready_pod("other").await?);
    ensure!(
        scene.run(name(&other), "redis", &["redis-cli", "-h", "redis", "ping"]).await? == "PONG"
    );
    Ok((name(&redis).to_owned(), name(&other).to_owned()))
}

/// Whether a new connection through the Service is left without an answer; one that is refused is
/// none of that.
async fn hangs(scene: &Scene, from: &str) -> Result<bool> {
    let output = scene
        .exec(
            &of(from, "redis"),
            &["/usr/bin/timeout", "1", "redis-cli", "-h", "redis", "ping"],
            &[],
        )
        .await?;
    match output.code {
        124 => Ok(true),
        0 => Ok(false),
        code => bail!("redis-cli ended with {code}: {}", String::from_utf8_lossy(&output.stderr)),
    }
}

async fn heard<R: AsyncRead + Unpin>(lines: &mut Lines<BufReader<R>>, wanted: &str) -> Result<()> {
    while lines.next_line().await?.context("the subscriber has ended")? != wanted {}
    Ok(())
}

async fn a_connection_that_stands_hears_the_way_that_is_open_and_the_other_once_it_is_healed()
-> Result<()> {
    let scene = Scene::new().await?;
    let (redis, other) = two(&scene).await?;
    let Attached { stdin: _open, stdout } = scene
        .attach(&of(&other, "redis"), &["redis-cli", "-h", "redis", "subscribe", "news"])
        .await?;
    let mut lines = BufReader::new(stdout).lines();
    heard(&mut lines, "subscribe").await?;
    let [to_other, to_redis] = Link::both(&key("Pod", &redis), &key("Pod", &other));
    let publish = async |news: &str| {
        scene.run(&redis, "redis", &["redis-cli", "publish", "news", news]).await
    };
    scene.cut(std::slice::from_ref(&to_redis), Loss::Every).await?;
    ensure!(hangs(&scene, &other).await?, "what it asks does not arrive");
    publish("one").await?;
    heard(&mut lines, "one").await?;
    scene.cut(std::slice::from_ref(&to_other), Loss::Every).await?;
    publish("two").await?;
    ensure!(
        at_most(SILENCE, "news over a link that is cut", heard(&mut lines, "two")).await.is_none(),
        "it was told over a cut link"
    );
    scene.heal(&[to_redis, to_other]).await?;
    heard(&mut lines, "two").await?;
    ensure!(!hangs(&scene, &other).await?);
    scene.end().await
}

async fn services_that_change_heal_nothing_and_lose_nothing() -> Result<()> {
    let scene = Scene::new().await?;
    let (redis, other) = two(&scene).await?;
    let links = Link::both(&key("Pod", &redis), &key("Pod", &other));
    scene.cut(&links, Loss::Every).await?;
    scene.put(&[service("other", json!({}))]).await?;
    let answer = scene.run(&other, "redis", &["redis-cli", "-h", "other", "ping"]).await?;
    ensure!(
        answer == "PONG" && hangs(&scene, &other).await?,
        "the new Service leads to its pod, and the cut stays"
    );
    scene.heal(&links).await?;
    ensure!(!hangs(&scene, &other).await?);
    let nobody =
        scene.cut(&Link::both(&key("Pod", &redis), &key("Pod", "nobody")), Loss::Every).await;
    ensure!(matches!(nobody, Err(TargetError::Missing(_))), "{nobody:?}");
    scene.end().await
}

async fn a_pod_that_is_cut_off_is_still_probed() -> Result<()> {
    let scene = Scene::new().await?;
    let probe = json!({ "readinessProbe": { "tcpSocket": { "port": 6379 }, "periodSeconds": 1, "failureThreshold": 1 } });
    scene
        .put(&[
            service("redis", json!({})),
            workload("Deployment", "redis", probe),
            workload("Deployment", "other", json!({})),
        ])
        .await?;
    let (redis, other) = (scene.ready_pod("redis").await?, scene.ready_pod("other").await?);
    scene
        .cut(&Link::both(&key("Pod", name(&redis)), &key("Pod", name(&other))), Loss::Every)
        .await?;
    // Several periods of the probe.
    pause(Duration::from_secs(4)).await;
    ensure!(hangs(&scene, name(&other)).await?, "a pod that is not ready would be refused");
    ensure!(is_ready(&scene.object("Pod", name(&redis)).await?));
    scene.end().await
}
