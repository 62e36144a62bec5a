//! A team's plain tests with the fixture. The ignored ones measure.

use redis::AsyncTypedCommands as _;
use redis_conformance::Deployment;
use rstest::{fixture, rstest};
use std::{
    process::{self, Command},
    time::Instant,
};
use testcontainers::{
    GenericImage,
    core::{IntoContainerPort as _, WaitFor},
    runners::AsyncRunner as _,
};

struct Baskets(redis::Client);

impl Baskets {
    async fn connect(&self) -> redis::RedisResult<redis::aio::MultiplexedConnection> {
        let config = redis::AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None);
        self.0.get_multiplexed_async_connection_with_config(&config).await
    }

    async fn add(&self, customer: &str, item: &str) -> redis::RedisResult<usize> {
        self.connect().await?.rpush(customer, item).await
    }

    async fn of(&self, customer: &str) -> redis::RedisResult<Vec<String>> {
        self.connect().await?.lrange(customer, 0, -1).await
    }
}

#[fixture]
async fn shop(#[default("k8s")] manifests: &str) -> Deployment {
    Deployment::start(manifests).await.expect("Redis runs")
}

#[rstest]
#[tokio::test]
async fn baskets_survive(#[future(awt)] shop: Deployment) -> anyhow::Result<()> {
    let baskets = Baskets(shop.redis().await?);
    baskets.add("alice", "tea").await?;
    shop.step("When Redis is deleted").await?;
    shop.step("Then Redis recovers within 30 seconds").await?;
    assert_eq!(baskets.of("alice").await?, ["tea"]);
    Ok(())
}

#[rstest]
#[tokio::test]
async fn baskets_follow_a_failover(
    #[future(awt)]
    #[with("sentinels")]
    shop: Deployment,
) -> anyhow::Result<()> {
    shop.step("Given clients have written keys").await?;
    let baskets = Baskets(shop.redis().await?);
    baskets.add("alice", "tea").await?;
    shop.step("When the master is stopped").await?;
    shop.step(
        "Then another Redis is master within 60 seconds\nAnd Redis recovers within 60 seconds",
    )
    .await?;
    baskets.add("alice", "cake").await?;
    assert_eq!(baskets.of("alice").await?, ["tea", "cake"]);
    Ok(())
}

#[tokio::test]
#[ignore = "measures"]
async fn first_reply() -> anyhow::Result<()> {
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..9 {
        let began = Instant::now();
        let shop = Deployment::start("k8s").await?;
        Baskets(shop.redis().await?).of("alice").await?;
        ours.push(began.elapsed());
        drop(shop);

        let began = Instant::now();
        let ready = WaitFor::message_on_stdout("Ready to accept connections");
        let container = GenericImage::new("redis", "7-alpine")
            .with_exposed_port(6379.tcp())
            .with_wait_for(ready)
            .start()
            .await?;
        Baskets(redis::Client::open(("127.0.0.1", container.get_host_port_ipv4(6379).await?))?)
            .of("alice")
            .await?;
        theirs.push(began.elapsed());
        container.rm().await?;
    }
    for (name, mut times) in [("the fixture", ours), ("testcontainers", theirs)] {
        times.sort();
        println!(
            "first reply with {name}: median {:.2?}, from {:.2?} to {:.2?}",
            times[4], times[0], times[8]
        );
    }
    Ok(())
}

async fn used() -> anyhow::Result<Deployment> {
    let shop = Deployment::start("k8s").await?;
    Baskets(shop.redis().await?).add("alice", "tea").await?;
    println!("port {}", shop.address("redis").await?.port());
    Ok(shop)
}

#[tokio::test]
#[ignore = "measures"]
async fn fifty() -> anyhow::Result<()> {
    for _ in 0..50 {
        used().await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "kills itself"]
async fn killed() -> anyhow::Result<()> {
    let _shop = used().await?;
    Command::new("sh").args(["-c", &format!("kill -9 {}", process::id())]).status()?;
    std::future::pending().await
}
