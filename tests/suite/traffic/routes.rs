//! Clients that go through Sentinels or a cluster, and servers with renamed or forbidden commands.

use super::{
    SOON,
    machine::{Redis, agent},
};
use redis_conformance_base::wait::{Look, TimedOut, Until};
use redis_conformance_traffic::{Client, Endpoint, Limits, Place, Workload, slot_of};
use tokio::net::TcpListener;

async fn run(client: &Client, endpoint: &Endpoint, command: &str) -> String {
    client
        .command(endpoint, &command.split(' ').collect::<Vec<_>>())
        .await
        .expect("asks")
        .to_string()
}

async fn assert_writes_are_kept(client: &Client, endpoint: &Endpoint) {
    let workload = Workload {
        places: vec![Place::new(0, "{a}:{}")],
        limits: Limits::PATIENT,
        ..Workload::default()
    };
    let writing = client.write(endpoint, workload.count(20)).await.expect("starts");
    writing.acknowledged(20, SOON).await.expect("writes");
    assert!(writing.last().is_some_and(|write| write.is_acknowledged()));
    let comparison =
        client.compare(&writing.finished().await.expect("ends"), endpoint).await.expect("compares");
    assert_eq!((comparison.kept, comparison.lost), (20, 0));
}

#[tokio::test]
async fn each_pipelined_command_has_a_reply() {
    let (redis, client) = (Redis::start(&[]).await, agent().await);
    let commands: &[&[&str]] = &[&["NOSUCH"], &["PING"]];
    let replies =
        client.commands(&redis.endpoint(), commands, Limits::PATIENT).await.expect("asks");
    assert!(
        replies[0].to_string().contains("unknown command") && replies[1].is_pong(),
        "{replies:?}"
    );
    let replies = client
        .commands(&redis.endpoint().database(99), commands, Limits::PATIENT)
        .await
        .expect("asks");
    assert!(replies[0].to_string().contains("DB index") && replies[0] == replies[1], "{replies:?}");
}

#[tokio::test]
async fn sentinels_have_their_own_login_and_the_master_needs_only_set_and_get() {
    let redis =
        Redis::start(&["--rename-command", "SET", "PUT", "--rename-command", "ROLE", ""]).await;
    let (sentinel, client) =
        (Redis::start(&["--requirepass", "other", "--sentinel"]).await, agent().await);
    let login = Endpoint { password: Some("other".into()), ..sentinel.endpoint() };
    run(&client, &login, &format!("SENTINEL MONITOR main 127.0.0.1 {} 1", redis.port)).await;
    run(&client, &redis.endpoint(), "ACL SETUSER app on >pw ~* +@all -info -scan -type").await;
    let renamed = [("set".into(), "PUT".into())].into();
    let app = Endpoint {
        username: Some("app".into()),
        password: Some("pw".into()),
        renamed,
        ..redis.endpoint()
    };
    assert_writes_are_kept(
        &client,
        &app.via_sentinels("main", &login, vec![(login.host.clone(), login.port)]),
    )
    .await;
}

#[tokio::test]
async fn a_cluster_client_follows_moved_past_a_silent_seed() {
    let args = ["--cluster-enabled", "yes"];
    let (seed, owner, client) =
        (Redis::start(&args).await, Redis::start(&args).await, agent().await);
    for key in ["123456789", "x{a}y", "{}{a}", "{{a}}", "é{"] {
        assert_eq!(
            run(&client, &seed.endpoint(), &format!("CLUSTER KEYSLOT {key}")).await,
            slot_of(key).to_string()
        );
    }
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let seeds = [silent.local_addr().expect("an address").port(), seed.port]
        .map(|port| ("127.0.0.1".to_owned(), port));
    let endpoint = seed.endpoint().via_cluster(seeds.into(), "{a}");
    let refusal = run(&client, &endpoint, "SET {a} 1").await;
    assert!(refusal.starts_with("refused: CLUSTERDOWN"), "{refusal}");
    run(&client, &owner.endpoint(), "CLUSTER ADDSLOTSRANGE 0 16383").await;
    run(&client, &owner.endpoint(), &format!("CLUSTER MEET 127.0.0.1 {}", seed.port)).await;
    let formed = || async {
        let reply = run(&client, &endpoint, "PING").await;
        Ok(if reply.contains("PONG") { Look::Ready(()) } else { Look::NotYet(reply) })
    };
    Until::within(SOON).met::<_, TimedOut, _>("the cluster", formed).await.expect("it forms");
    assert_writes_are_kept(&client, &endpoint).await;
    assert_eq!(run(&client, &owner.endpoint(), "DBSIZE").await, "20");
}
