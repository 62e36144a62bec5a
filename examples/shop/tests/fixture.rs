//! A plain test with the manifests as its fixture.

use redis_conformance::Deployment;
use rstest::{fixture, rstest};
use shop::Baskets;

const TARGET: &str = if cfg!(feature = "docker") { "docker" } else { "local" };

#[fixture]
async fn shop() -> Deployment {
    Deployment::builder("k8s").args(["--target", TARGET]).start().await.expect("Redis runs")
}

#[rstest]
#[tokio::test]
async fn baskets_survive(#[future(awt)] shop: Deployment) -> anyhow::Result<()> {
    let baskets = Baskets(shop.redis().await?);
    baskets.add("alice", "tea").await?;
    shop.step("When Redis is deleted").await?;
    shop.step("Then Redis recovers within 60 seconds").await?;
    assert_eq!(baskets.of("alice").await?, ["tea"]);
    Ok(())
}
