//! A team's test program with steps in Rust.

use redis::AsyncTypedCommands as _;
use redis_conformance::{Scenario, Steps};

#[derive(Default)]
struct Shop {
    items: Vec<String>,
}

async fn adds(shop: &mut Scenario<Shop>, customer: String, item: String) -> anyhow::Result<()> {
    let mut redis = shop.deployment.connection().await?;
    redis.rpush(customer, &item).await?;
    shop.state.items.push(item);
    Ok(())
}

async fn has_everything(shop: &mut Scenario<Shop>, customer: String) -> anyhow::Result<()> {
    let mut redis = shop.deployment.connection().await?;
    assert_eq!(redis.lrange(customer, 0, -1).await?, shop.state.items);
    Ok(())
}

fn main() -> std::process::ExitCode {
    Steps::new()
        .given("{word} has put {string} into the basket", adds)
        .then("{word} still has everything", has_everything)
        .cargo_test(&[])
}
