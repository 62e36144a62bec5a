//! `Deployment` as the fixture of plain tests. `tests/team/own_code.rs` kills such a test.

use crate::executable;
use redis::{AsyncConnectionConfig, AsyncTypedCommands as _, aio::MultiplexedConnection};
use redis_conformance::{Deployment, DeploymentBuilder};
use rstest::{fixture, rstest};
use serde_json::json;
use std::{fs, path::Path, process::Command};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

const REDIS: &str = include_str!("../../ci/bench/redis.yaml");
const CLAIM: &str = "persistentVolumeClaim: { claimName: data }";
const PASSWORD: &str = "open/sesame+42";
/// A check without a fault.
const UNFOUNDED: &str = "Given clients have written keys\nThen Redis is ready within the time that its probes and grace period allow";

fn builder(manifests: impl AsRef<Path>) -> DeploymentBuilder {
    Deployment::builder(manifests).program(executable::PATH)
}

fn folder(manifests: &str) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    let manifests =
        manifests.replace("--appendonly,", &format!("--requirepass, {PASSWORD}, --appendonly,"));
    fs::write(folder.path().join("redis.yaml"), manifests).expect("written");
    folder
}

#[fixture]
async fn shop(#[default(CLAIM)] volume: &str) -> (Deployment, TempDir) {
    let folder = folder(&REDIS.replace(CLAIM, volume));
    (builder(folder.path()).start().await.expect("Redis runs"), folder)
}

/// Without timeouts, which a busy machine would exceed.
async fn connect(client: &redis::Client) -> redis::RedisResult<MultiplexedConnection> {
    let config =
        AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    client.get_multiplexed_async_connection_with_config(&config).await
}

#[rstest]
#[tokio::test]
async fn one_client_finds_its_data_after_the_pod_is_replaced(
    #[future(awt)] shop: (Deployment, TempDir),
) -> anyhow::Result<()> {
    let (shop, _folder) = shop;
    let (client, large) =
        (shop.redis().await?, (0..=255).cycle().take(300_000).collect::<Vec<u8>>());
    connect(&client).await?.set("basket", &large[..]).await?;
    shop.step("When Redis is deleted").await?;
    shop.step("Then Redis recovers within 120 seconds").await?;
    let found: Vec<u8> =
        redis::cmd("GET").arg("basket").query_async(&mut connect(&client).await?).await?;
    assert!(found == large, "{} bytes came back", found.len());
    Ok(())
}

#[rstest]
#[tokio::test]
async fn a_loss_is_a_violation_with_the_line_of_the_empty_dir(
    #[future(awt)]
    #[with("emptyDir: {}")]
    shop: (Deployment, TempDir),
) -> anyhow::Result<()> {
    let (shop, _folder) = shop;
    shop.step("Given clients have written keys\nWhen Redis is deleted\nThen Redis recovers within 120 seconds").await?;
    let error = shop.step("Then no acknowledged writes are lost").await.expect_err("they are lost");
    let line = format!(
        "redis.yaml:{}:",
        REDIS.lines().position(|line| line.contains(CLAIM)).expect("a claim") + 1
    );
    assert!(
        error.is_violation()
            && error.to_string().contains("data-on-temporary-volume")
            && error.to_string().contains(&line),
        "{error}"
    );
    Ok(())
}

#[rstest]
#[tokio::test]
async fn answers_and_addresses_are_given_and_no_password_is_shown(
    #[future(awt)] shop: (Deployment, TempDir),
) -> anyhow::Result<()> {
    let (shop, _folder) = shop;
    shop.step("When the command \"echo [7]; exit 3\" is run in Redis 2 times\nThen each answer is an error").await?;
    let answers = shop.answers().await?;
    assert_eq!(
        (answers.len(), answers[0].status(), answers[0].is_success(), answers[0].json()),
        (2, Some(3), false, Some(json!([7])))
    );
    shop.step(r#"When "CONFIG GET requirepass" is sent to the master"#).await?;
    let answer = shop.answer().await?;
    assert_eq!(
        (answer.text(), answer.json()),
        (&*format!("requirepass {PASSWORD}"), Some(json!(["requirepass", PASSWORD])))
    );
    let error = shop.step(r#"Then the answer is "another""#).await.expect_err("it differs");
    let shown = format!(
        "{shop:?} {answer:?} {error:?} {:?} {:?}",
        shop.redis().await?,
        builder("a").args(["--set", PASSWORD])
    );
    assert!(!shown.contains("sesame") && shown.contains("requirepass"), "{shown}");

    // The relay logs nobody in, and passes on the end of the input.
    let master = shop.redis().await?.get_connection_info().addr().to_string().parse()?;
    for address in [shop.address("redis").await?, master] {
        assert!(address.ip().is_loopback());
        let (mut socket, mut reply) = (TcpStream::connect(address).await?, String::new());
        socket.write_all(b"GET a\r\n").await?;
        socket.shutdown().await?;
        socket.read_to_string(&mut reply).await?;
        assert!(reply.starts_with("-NOAUTH"), "{reply}");
    }
    Ok(())
}

#[rstest]
#[tokio::test]
async fn a_mistake_is_no_violation_and_the_test_can_go_on(
    #[future(awt)] shop: (Deployment, TempDir),
) -> anyhow::Result<()> {
    let (shop, _folder) = shop;
    let errors = [
        (shop.answer().await.map(drop), "send a request first"),
        (shop.address("cache").await.map(drop), "they have: Service shop/redis"),
        (shop.step("Redis is killed").await, "begin it with Given, When or Then"),
        (
            shop.step("When Redis is killed\nThen Redis recovers in 3 seconds").await,
            "did you mean `Then Redis recovers within",
        ),
        (shop.step(UNFOUNDED).await, "nothing happened to Redis"),
        (shop.step("When the workload \"mailer\" is restarted").await, "mailer"),
        (
            shop.step("Then Redis is ready within the time that its probes and grace period allow")
                .await,
            "the last When step failed",
        ),
        (shop.step("Then no acknowledged writes are lost").await, "the last When step failed"),
    ];
    for (result, words) in errors {
        let error = result.expect_err(words);
        assert!(!error.is_violation() && error.to_string().contains(words), "{error}");
    }
    shop.step("When Redis is killed\nThen Redis recovers within 120 seconds\nAnd no acknowledged writes are lost").await?;
    shop.step(r#"Given the metric "jobs" is 1"#).await?;
    shop.step(r#"When "PING" is sent to the master"#).await?;
    shop.step("Then the answer is a success").await?;
    for late in [
        r#"Then the answer is "PONG" within 1 second"#,
        r#"Then the answer is "PONG" for 1 second"#,
        "Then at most 2 seconds of acknowledged writes are lost",
        r#"When the metric "jobs" is 2"#,
        r#"Then the workload "redis" listens again within 5 seconds"#,
    ] {
        let error = shop.step(late).await.expect_err(late);
        assert!(
            !error.is_violation() && error.to_string().contains("put both in one call"),
            "{error}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn an_exporter_that_crashes_is_not_left_out() {
    let exporter = "containers:
        - { name: metrics, image: 'redis:7-alpine', command: [sh, -c, 'exit 2'], ports: [{ containerPort: 9121 }], readinessProbe: { tcpSocket: { port: 9121 } } }";
    let folder = folder(&REDIS.replace("containers:", exporter));
    let error = builder(folder.path()).start().await.expect_err("it crashes");
    assert!(error.is_violation() && error.to_string().contains("metrics"), "{error}");
}

#[tokio::test]
async fn the_first_step_is_not_in_the_process_list() -> anyhow::Result<()> {
    let (folder, marker) = (folder(REDIS), format!("first-step-{}", std::process::id()));
    let _shop = builder(folder.path())
        .first_step(format!("Given Redis runs\nAnd \"ECHO {marker}\" is sent to Redis"))
        .start()
        .await?;
    let lines =
        fs::read_dir("/proc")?.flatten().flat_map(|entry| fs::read(entry.path().join("cmdline")));
    let all: String = lines.map(|line| String::from_utf8_lossy(&line).into_owned()).collect();
    assert!(all.contains(&folder.path().display().to_string()) && !all.contains(&marker));
    Ok(())
}

#[tokio::test]
async fn the_relay_speaks_tls_for_the_client() -> anyhow::Result<()> {
    let made = rcgen::generate_simple_self_signed(["redis.shop.svc.cluster.local".to_owned()])?;
    let files = json!({ "tls.crt": made.cert.pem(), "tls.key": made.signing_key.serialize_pem() });
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "tls", "namespace": "shop" }, "stringData": files });
    let tls = "--port, '0', --tls-port, '6379', --tls-cert-file, /tls/tls.crt, --tls-key-file, /tls/tls.key, --tls-ca-cert-file, /tls/tls.crt";
    let manifests = REDIS
        .replace("args: [", &format!("args: [{tls}, "))
        .replace(
            "exec: { command: [redis-cli, ping] }",
            "tcpSocket: { port: 6379 }, periodSeconds: 1",
        )
        .replace("volumeMounts: [", "volumeMounts: [{ name: tls, mountPath: /tls }, ")
        .replace("volumes: [", "volumes: [{ name: tls, secret: { secretName: tls } }, ");
    let folder = folder(&format!("{manifests}---\n{secret}\n"));
    let shop = builder(folder.path()).start().await?;
    assert_eq!(connect(&shop.redis().await?).await?.ping().await?, "PONG");
    Ok(())
}

#[tokio::test]
async fn what_does_not_start_is_named() {
    let crashing = folder(&REDIS.replace("\"yes\"", "\"perhaps\""));
    let error = builder(crashing.path()).start().await.expect_err("it crashes");
    assert!(error.is_violation() && error.to_string().contains("redis.yaml:"), "{error}");
    let sound = folder(REDIS);
    let refused = [
        (builder("no/such/folder"), "no/such/folder does not exist"),
        (builder(sound.path()).first_step(r#"Given Redis "cache" runs"#), "no Redis cache"),
        (
            builder(sound.path()).first_step(format!("Given Redis runs\n{UNFOUNDED}")),
            "nothing happened to Redis",
        ),
        (
            builder(sound.path()).first_step(format!("log in with {PASSWORD}")),
            "the first step is no step; begin it with Given",
        ),
        (builder(sound.path()).args(["--valeus", "a.yaml"]), "unexpected argument '--valeus'"),
        #[cfg(not(feature = "docker"))]
        (builder(sound.path()).args(["--target", "docker"]), "built without it"),
    ];
    for (builder, words) in refused {
        let error = builder.start().await.expect_err(words);
        assert!(!error.is_violation() && error.to_string().contains(words), "{error}");
        assert!(
            !error.to_string().contains("this library needs")
                && !error.to_string().contains("sesame"),
            "{error}"
        );
    }
}

#[rstest]
#[case::missing(None, "cannot be started")]
#[case::of_another_version(
    Some(r#"echo '{"redis-conformance":"99.0.0","body":{}}'"#),
    "from redis-conformance 99.0.0"
)]
#[case::of_other_sources(
    Some(concat!(r#"echo '{"redis-conformance":""#, env!("CARGO_PKG_VERSION"), r#"-000000000000","body":"Accepted"}'"#)),
    "use one build for both"
)]
#[case::of_another_build(
    Some(concat!(
        r#"printf '{"redis-conformance":""#,
        env!("CARGO_PKG_VERSION"),
        "-",
        env!("REDIS_CONFORMANCE_BUILD"),
        r#"","body":%s}\n' '"Accepted"' '{"New":1}' '{"Reply":{"Ok":{"Done":[]}}}'; cat >/dev/null"#
    )),
    "unknown variant `New`"
)]
#[case::without_requests(Some("echo unexpected argument >&2; exit 2"), "unexpected argument")]
#[tokio::test]
async fn a_wrong_program_gets_the_command_that_installs_the_right_one(
    #[case] script: Option<&str>,
    #[case] words: &str,
) {
    let folder = tempfile::tempdir().expect("a folder");
    let program = folder.path().join("redis-conformance");
    if let Some(script) = script {
        // A file that this process opened would be inherited by the forks of other tests, and could
        // not be run.
        let write = r#"printf '#!/bin/sh\n%s\n' "$1" >"$0" && chmod 755 "$0""#;
        assert!(
            Command::new("sh")
                .args(["-c", write])
                .arg(&program)
                .arg(script)
                .status()
                .expect("sh")
                .success()
        );
    }
    let error = Deployment::builder(".")
        .program(program)
        .start()
        .await
        .expect_err("it is not the program")
        .to_string();
    assert!(
        error.contains(words) && error.contains("run: cargo install --locked --path "),
        "{error}"
    );
    assert!(error.contains("examples/redis-conformance.rs"), "{error}");
    let features = error.rsplit_once("' --features ").map_or("", |(_, features)| features);
    let enabled = [cfg!(feature = "docker"), cfg!(feature = "kind"), cfg!(feature = "k3d")];
    assert_eq!(["docker", "kind", "k3d"].map(|name| features.contains(name)), enabled, "{error}");
}

#[tokio::test]
#[ignore = "slow: waits for a failover"]
async fn the_client_follows_the_master_of_a_sentinel_set() -> anyhow::Result<()> {
    let shop =
        builder(Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/survival/control-sentinel"))
            .start()
            .await?;
    shop.step("Given clients have written keys").await?;
    let client = shop.redis().await?;
    let mut before = connect(&client).await?;
    before.set("before", "1").await?;
    assert_eq!(redis::cmd("WAIT").arg(2).arg(0).query_async::<u8>(&mut before).await?, 2);
    shop.step("When the master is frozen\nThen another Redis is master within 120 seconds\nAnd Redis recovers within 120 seconds").await?;
    assert!(before.ping().await.is_err(), "the connection to the frozen master is closed");
    let mut after = connect(&client).await?;
    after.set("after", "2").await?;
    assert_eq!(after.get("before").await?.as_deref(), Some("1"));
    Ok(())
}
