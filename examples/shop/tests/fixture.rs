//! A plain test with the manifests as its fixture.

use redis_conformance::Deployment;
use rstest::{fixture, rstest};
use shop::Baskets;

const TARGET: &str = if cfg!(feature = "docker") { "docker" } else { "local" };

#[fixture]
async fn deployment() -> Deployment {
    Deployment::builder("k8s").args(["--target", TARGET]).start().await.expect("Redis runs")
}

#[rstest]
#[tokio::test]
async fn baskets_survive(#[future(awt)] deployment: Deployment) -> anyhow::Result<()> {
    let baskets = Baskets(deployment.redis().await?);
    baskets.add("alice", "tea").await?;
    deployment.step("When Redis is deleted").await?;
    deployment.step("Then Redis recovers within 60 seconds").await?;
    assert_eq!(baskets.of("alice").await?, ["tea"]);
    Ok(())
}
