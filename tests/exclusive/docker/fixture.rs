//! A fixture whose pods are in a container.

use super::{left, ready};
use crate::executable;
use redis_conformance::{Deployment, DeploymentBuilder, redis::AsyncTypedCommands as _};
use std::path::Path;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    runtime::Runtime,
};

fn builder(manifests: &str) -> DeploymentBuilder {
    let manifests = Path::new(env!("CARGO_MANIFEST_DIR")).join(manifests);
    Deployment::builder(manifests).program(executable::PATH).args(["--target", "docker"])
}

fn leaves_nothing(test: impl Future<Output = anyhow::Result<()>>) {
    let _alone = ready();
    let before = left();
    Runtime::new().expect("a runtime").block_on(test).expect("it passes");
    assert_eq!(left(), before);
}

#[test]
fn in_docker_a_fixture_has_ports_on_this_machine() {
    leaves_nothing(async {
        let error = builder("ci/bench/redis.yaml")
            .first_step("Redis runs")
            .start()
            .await
            .expect_err("it has no keyword");
        assert!(error.to_string().contains("the first step is no step"), "{error}");

        let shop = builder("ci/bench/redis.yaml").start().await?;
        let large = "tea".repeat(100_000);
        shop.connection().await?.set("basket", &large).await?;
        let address = shop.address("redis").await?;
        shop.step("When Redis is deleted\nThen Redis recovers within 120 seconds").await?;
        assert!(shop.connection().await?.get("basket").await? == Some(large));
        assert_eq!(shop.address("redis").await?, address);

        let mut socket = TcpStream::connect(address).await?;
        socket.write_all(b"PING\r\n").await?;
        socket.shutdown().await?;
        let mut reply = String::new();
        socket.read_to_string(&mut reply).await?;
        assert_eq!(reply, "+PONG\r\n");
        Ok(())
    });
}

#[test]
#[ignore = "slow: waits for a failover"]
fn in_docker_a_fixture_follows_the_master() {
    leaves_nothing(async {
        let shop = builder("fixtures/survival/control-sentinel").start().await?;
        shop.step("Given clients have written keys").await?;
        let mut before = shop.connection().await?;
        shop.step("When the master is frozen\nThen another Redis is master within 120 seconds")
            .await?;
        shop.step("Then Redis recovers within 120 seconds").await?;
        assert!(
            before.ping().await.is_err_and(|error| !error.is_timeout()),
            "the connection to the frozen master is closed"
        );
        Ok(shop.connection().await?.set("after", "1").await?)
    });
}
