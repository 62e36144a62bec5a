//! A cucumber-rs suite that mixes its own steps with the built-in ones.

use anyhow::Context as _;
use cucumber::{World, gherkin::Scenario, given, then};
use redis_conformance::{Deployment, DeploymentWorld};
use shop::Baskets;

const TARGET: &str = if cfg!(feature = "docker") { "docker" } else { "local" };

#[derive(Debug, Default, World)]
struct Shop {
    deployment: Option<Deployment>,
    scenario: Option<Scenario>,
}

impl DeploymentWorld for Shop {
    fn deployment(&self) -> Option<&Deployment> {
        self.deployment.as_ref()
    }

    fn scenario(&self) -> Option<&Scenario> {
        self.scenario.as_ref()
    }
}

impl Shop {
    async fn baskets(&self) -> anyhow::Result<Baskets> {
        Ok(Baskets(self.deployment().context("the shop is not open")?.redis().await?))
    }
}

#[given("the shop is open")]
async fn opens(shop: &mut Shop) -> anyhow::Result<()> {
    shop.deployment = Some(Deployment::builder("k8s").args(["--target", TARGET]).start().await?);
    Ok(())
}

#[given(expr = "{word} has put {string} into the basket")]
async fn adds(shop: &mut Shop, customer: String, item: String) -> anyhow::Result<()> {
    Ok(shop.baskets().await?.add(&customer, &item).await?)
}

#[then(expr = "{word} still has {string}")]
async fn still_has(shop: &mut Shop, customer: String, item: String) -> anyhow::Result<()> {
    assert_eq!(shop.baskets().await?.of(&customer).await?, [item]);
    Ok(())
}

/// As a plain test, the suite also runs under nextest. A `main` with `harness = false` works too.
#[tokio::test]
async fn scenarios_pass() {
    Shop::cucumber()
        .steps(Shop::all_steps())
        .before(|_, _, scenario, shop| Box::pin(async { shop.scenario = Some(scenario.clone()) }))
        .max_concurrent_scenarios(4)
        .with_default_cli()
        .run_and_exit("tests/features")
        .await;
}
