//! The program and the scenario that `docs/rust/steps.md` quotes.

use super::{CLAIM, REDIS, SYSTEM, Team, expect};
use redis_conformance::{Scenario, Steps, redis::AsyncTypedCommands as _};
use std::fs;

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

/// With this variable, the team's test program is that of the page.
pub(super) const VARIABLE: &str = "TEAM_MANUAL";
pub(super) const MAIN: fn() -> std::process::ExitCode = main;

const FEATURE: &str = r#"Feature: Shop
  @SHOP-1
  Rule: Baskets survive
    Scenario: Redis is deleted
      Given Redis runs
      And alice has put "tea" into the basket
      When Redis is deleted
      Then Redis recovers within 120 seconds
      And alice still has everything
"#;

pub(super) fn the_steps_pass_with_a_claim_and_fail_without() {
    for (volume, code, text) in
        [(CLAIM, 0, "SHOP-1 ... ok"), ("emptyDir: {}", 101, "tests/team/manual.rs:")]
    {
        let team = Team::new(SYSTEM, &REDIS.replace(CLAIM, volume));
        fs::write(team.0.path().join("shop.feature"), FEATURE).expect("written");
        expect(team.test(&["local::shop"]).env(VARIABLE, "1"), code, &[text]);
    }
}
