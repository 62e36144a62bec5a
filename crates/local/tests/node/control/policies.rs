//! Network policies: who hears whom, by new connections between pods; what is forbidden vanishes
//! without a word.

use super::scene::{NAMESPACE, Scene, key, merge, pod, service};
use anyhow::{Context, Result, bail, ensure};
use futures::future::try_join_all;
use redis_conformance_base::{
    capability::Capability,
    wait::{Look, Until},
};
use redis_conformance_manifest::ObjectKey;
use redis_conformance_target::{Attached, ContainerRef};
use serde_json::{Value, json};
use std::{collections::BTreeSet, time::Duration};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

crate::tests![
    a_pod_is_open_until_a_policy_selects_it_and_then_hears_whom_any_of_them_names,
    both_ends_must_allow_a_connection,
    a_peer_is_chosen_by_its_namespace_its_labels_or_both,
    a_block_of_addresses_is_allowed_without_its_exceptions,
    ports_are_allowed_by_number_range_or_the_name_that_the_pod_has_for_them,
    a_service_is_judged_by_the_pod_behind_it,
    the_name_server_is_a_peer_by_udp_and_by_tcp,
    who_lets_nobody_in_is_probed_and_reaches_itself,
    new_pods_and_new_labels_count_at_once,
    a_pod_is_isolated_before_it_can_send_anything,
    a_connection_that_stands_outlives_a_policy_against_it,
    what_an_api_server_refuses_is_refused,
];

/// Longer than anything takes that arrives at all.
const SILENCE: &str = "3";

/// A pod of Redis, labelled `app` by its name; `shop/a`, or `a` in the namespace of tests.
fn redis(place: &str) -> Value {
    let (namespace, name) = split(place);
    let mut pod =
        pod(name, json!({ "containers": [{ "name": "redis", "image": "redis:7-alpine" }] }));
    pod["metadata"]["namespace"] = namespace.into();
    pod
}

fn split(place: &str) -> (&str, &str) {
    place.split_once('/').unwrap_or((NAMESPACE, place))
}

fn policy(name: &str, app: &str, spec: Value) -> Value {
    let selector =
        if app.is_empty() { json!({}) } else { json!({ "matchLabels": { "app": app } }) };
    let mut policy = json!({ "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": { "name": name }, "spec": { "podSelector": selector } });
    merge(&mut policy["spec"], spec);
    policy
}

fn from_app(app: &str) -> Value {
    json!({ "podSelector": { "matchLabels": { "app": app } } })
}

/// Pods that answer their own clients.
async fn running(scene: &Scene, places: &[&str]) -> Result<()> {
    scene.put(&places.iter().map(|place| redis(place)).collect::<Vec<_>>()).await?;
    try_join_all(places.iter().map(|place| answers(scene, place))).await.map(drop)
}

async fn answers(scene: &Scene, place: &str) -> Result<()> {
    let wait = Until::within(Duration::from_secs(60)).on(scene.changes());
    wait.met::<_, anyhow::Error, _>(format!("{place} to answer itself"), || async {
        Ok(match scene.exec(&container(place), &["redis-cli", "ping"], &[]).await {
            Ok(output) if output.stdout.starts_with(b"PONG") => Look::Ready(()),
            Ok(output) => Look::NotYet(String::from_utf8_lossy(&output.stderr).into()),
            Err(error) => Look::NotYet(error.to_string()),
        })
    })
    .await
}

async fn address(scene: &Scene, pod: &str) -> Result<String> {
    Ok(scene.object("Pod", pod).await?["status"]["podIP"]
        .as_str()
        .context("an address")?
        .to_owned())
}

fn container(place: &str) -> ContainerRef {
    let (namespace, pod) = split(place);
    ContainerRef { namespace: namespace.into(), pod: pod.into(), container: "redis".into() }
}

/// Of `a > b` and `a > b:6380`, all tried at once, those that get an answer. One that is refused is
/// no matter of policies.
async fn heard(scene: &Scene, asked: &[&str]) -> Result<BTreeSet<String>> {
    let tries = asked.iter().map(|ask| async move {
        let (from, to) = ask.split_once(" > ").context("a > b")?;
        let (to, port) = to.split_once(':').unwrap_or((to, "6379"));
        let (namespace, name) = split(to);
        let there = ObjectKey { namespace: namespace.into(), ..key("Pod", name) };
        let address = match scene.get(&there).await? {
            Some(pod) => pod["status"]["podIP"].as_str().context("an address")?.to_owned(),
            None => to.to_owned(),
        };
        let command =
            ["/usr/bin/timeout", SILENCE, "redis-cli", "-h", &address, "-p", port, "ping"];
        let output = scene.exec(&container(from), &command, &[]).await?;
        match output.code {
            0 => Ok(Some((*ask).to_owned())),
            124 => Ok(None),
            code => bail!(
                "{ask}: redis-cli ended with {code}: {}",
                String::from_utf8_lossy(&output.stderr)
            ),
        }
    });
    Ok(try_join_all(tries).await?.into_iter().flatten().collect())
}

/// Exactly these of all that are tried get an answer.
async fn only(scene: &Scene, asked: &[&str], answered: &[&str]) -> Result<()> {
    let heard = heard(scene, asked).await?;
    ensure!(
        heard == answered.iter().map(|ask| (*ask).to_owned()).collect(),
        "{answered:?} should be answered, and are: {heard:?}"
    );
    Ok(())
}

async fn a_pod_is_open_until_a_policy_selects_it_and_then_hears_whom_any_of_them_names()
-> Result<()> {
    let scene = Scene::new().await?;
    scene.capability(Capability::NetworkPolicies).await?;
    running(&scene, &["a", "b", "c", "redis"]).await?;
    let all = ["a > redis", "b > redis", "c > redis", "redis > a"];
    only(&scene, &all, &all).await?;
    // Without `policyTypes` a policy without rules for what goes out says nothing of it.
    scene.put(&[policy("a", "redis", json!({ "ingress": [{ "from": [from_app("a")] }] }))]).await?;
    only(&scene, &all, &["a > redis", "redis > a"]).await?;
    let expression = json!({ "podSelector": { "matchExpressions": [{ "key": "app", "operator": "In", "values": ["b", "x"] }] } });
    scene.put(&[policy("b", "", json!({ "ingress": [{ "from": [expression] }] }))]).await?;
    only(&scene, &all, &["a > redis", "b > redis"]).await?;
    scene.delete(&key("NetworkPolicy", "a"), None).await?;
    scene.delete(&key("NetworkPolicy", "b"), None).await?;
    only(&scene, &all, &all).await?;
    scene.end().await
}

async fn both_ends_must_allow_a_connection() -> Result<()> {
    let scene = Scene::new().await?;
    running(&scene, &["a", "b", "redis"]).await?;
    let out = json!({ "egress": [{ "to": [from_app("redis")] }], "policyTypes": ["Egress"] });
    scene.put(&[policy("out", "a", out)]).await?;
    let all = ["a > redis", "a > b", "b > a", "b > redis"];
    only(&scene, &all, &["a > redis", "b > a", "b > redis"]).await?;
    scene
        .put(&[policy("in", "redis", json!({ "ingress": [{ "from": [from_app("b")] }] }))])
        .await?;
    only(&scene, &all, &["b > a", "b > redis"]).await?;
    scene.end().await
}

async fn a_peer_is_chosen_by_its_namespace_its_labels_or_both() -> Result<()> {
    let scene = Scene::new().await?;
    let other = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "other", "labels": { "team": "other" } } });
    scene.put(&[other]).await?;
    running(&scene, &["a", "b", "other/a", "other/b", "redis"]).await?;
    let all = ["a > redis", "b > redis", "other/a > redis", "other/b > redis"];
    only(&scene, &all, &all).await?;
    let team = json!({ "namespaceSelector": { "matchLabels": { "team": "other" } } });
    let mut both = team.clone();
    merge(&mut both, from_app("a"));
    for (peers, answered) in [
        (json!([from_app("a")]), vec!["a > redis"]),
        (json!([team]), vec!["other/a > redis", "other/b > redis"]),
        (json!([both]), vec!["other/a > redis"]),
        (json!([{ "namespaceSelector": {} }]), all.to_vec()),
        (json!([{ "podSelector": {} }]), vec!["a > redis", "b > redis"]),
    ] {
        scene.put(&[policy("policy", "redis", json!({ "ingress": [{ "from": peers }] }))]).await?;
        only(&scene, &all, &answered).await?;
    }
    scene.end().await
}

async fn a_block_of_addresses_is_allowed_without_its_exceptions() -> Result<()> {
    let scene = Scene::new().await?;
    running(&scene, &["a", "b", "redis"]).await?;
    let address = address(&scene, "b").await?;
    let block =
        json!({ "ipBlock": { "cidr": "10.244.0.0/16", "except": [format!("{address}/32")] } });
    scene.put(&[policy("policy", "redis", json!({ "ingress": [{ "from": [block] }] }))]).await?;
    let all = ["a > redis", "b > redis"];
    only(&scene, &all, &["a > redis"]).await?;
    let elsewhere = json!({ "ipBlock": { "cidr": "192.0.2.0/24" } });
    scene
        .put(&[policy("policy", "redis", json!({ "ingress": [{ "from": [elsewhere] }] }))])
        .await?;
    only(&scene, &all, &[]).await?;
    scene.end().await
}

async fn ports_are_allowed_by_number_range_or_the_name_that_the_pod_has_for_them() -> Result<()> {
    let scene = Scene::new().await?;
    running(&scene, &["a"]).await?;
    let server = |port: u16, name: &str| {
        json!({ "name": format!("redis{}", if port == 6379 { String::new() } else { port.to_string() }), "image": "redis:7-alpine",
            "args": ["--port", port.to_string()], "ports": [{ "name": name, "containerPort": port }],
            "readinessProbe": { "tcpSocket": { "port": port }, "periodSeconds": 1 } })
    };
    let servers = [server(6379, "first"), server(6380, "second"), server(6381, "third")];
    scene.put(&[pod("redis", json!({ "containers": servers }))]).await?;
    scene.ready_pod("redis").await?;
    let all = ["a > redis:6379", "a > redis:6380", "a > redis:6381"];
    only(&scene, &all, &all).await?;
    for (port, answered) in [
        (json!({ "port": 6380 }), &all[1..2]),
        (json!({ "port": 6380, "endPort": 6390 }), &all[1..]),
        (json!({ "port": "third" }), &all[2..]),
        (json!({ "port": "third", "protocol": "UDP" }), &[][..]),
        (json!({ "protocol": "TCP" }), &all[..]),
    ] {
        let ingress = policy("policy", "redis", json!({ "ingress": [{ "ports": [port] }] }));
        scene.put(&[ingress]).await?;
        only(&scene, &all, answered).await.with_context(|| format!("to port {port}"))?;
        scene.delete(&key("NetworkPolicy", "policy"), None).await?;
        scene.put(&[policy("policy", "a", json!({ "egress": [{ "ports": [port] }] }))]).await?;
        only(&scene, &all, answered).await.with_context(|| format!("out to port {port}"))?;
    }
    scene.end().await
}

async fn a_service_is_judged_by_the_pod_behind_it() -> Result<()> {
    let scene = Scene::new().await?;
    running(&scene, &["a", "b", "redis"]).await?;
    scene.put(&[service("cache", json!({ "selector": { "app": "redis" }, "ports": [{ "port": 80, "targetPort": 6379 }] }))]).await?;
    scene.run("a", "redis", &["redis-cli", "-h", "cache", "-p", "80", "ping"]).await?;
    let address = scene.object("Service", "cache").await?["spec"]["clusterIP"]
        .as_str()
        .context("an address")?
        .to_owned();
    let (a, b) = (format!("a > {address}:80"), format!("b > {address}:80"));
    let both = [a.as_str(), b.as_str()];
    only(&scene, &both, &both).await?;
    let behind = json!({ "egress": [{ "to": [from_app("redis")], "ports": [{ "port": 6379 }] }] });
    let before = json!({ "egress": [{ "to": [{ "ipBlock": { "cidr": format!("{address}/32") } }], "ports": [{ "port": 80 }] }] });
    scene.put(&[policy("a", "a", behind), policy("b", "b", before)]).await?;
    only(&scene, &both, &[a.as_str()]).await?;
    scene.end().await
}

async fn the_name_server_is_a_peer_by_udp_and_by_tcp() -> Result<()> {
    let scene = Scene::new().await?;
    running(&scene, &["a"]).await?;
    scene.put(&[service("cache", json!({}))]).await?;
    let resolved = async || -> Result<[bool; 2]> {
        let ask = async |options: &str| -> Result<bool> {
            let command = format!("RES_OPTIONS={options} timeout {SILENCE} getent hosts cache");
            Ok(scene.exec(&container("a"), &["sh", "-c", &command], &[]).await?.code == 0)
        };
        let (by_udp, by_tcp) = tokio::join!(ask("attempts:1"), ask("use-vc"));
        Ok([by_udp?, by_tcp?])
    };
    let wait = Until::within(Duration::from_secs(60)).every(Duration::from_millis(100));
    wait.met::<_, anyhow::Error, _>("the new name to be known", || async {
        Ok(if resolved().await? == [true, true] {
            Look::Ready(())
        } else {
            Look::NotYet("unknown".into())
        })
    })
    .await?;
    let server = json!({ "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": "kube-system" } },
        "podSelector": { "matchLabels": { "k8s-app": "kube-dns" } } });
    for (egress, expected) in [
        (json!([{ "to": [from_app("a")] }]), [false, false]),
        (json!([{ "to": [server], "ports": [{ "port": 53, "protocol": "UDP" }] }]), [true, false]),
        (json!([{ "to": [server], "ports": [{ "port": "dns-tcp" }] }]), [false, true]),
        (json!([{ "ports": [{ "port": 53, "protocol": "UDP" }, { "port": 53 }] }]), [true, true]),
        (json!([{ "to": [{ "ipBlock": { "cidr": "10.96.0.10/32" } }] }]), [false, false]),
    ] {
        scene.put(&[policy("policy", "a", json!({ "egress": egress }))]).await?;
        let found = resolved().await?;
        ensure!(found == expected, "under {egress}: {found:?}");
    }
    scene.end().await
}

async fn who_lets_nobody_in_is_probed_and_reaches_itself() -> Result<()> {
    let scene = Scene::new().await?;
    running(&scene, &["a"]).await?;
    let probe = json!({ "containers": [{ "name": "redis", "image": "redis:7-alpine", "readinessProbe": { "tcpSocket": { "port": 6379 }, "periodSeconds": 1 } }] });
    scene
        .put(&[
            policy("closed", "redis", json!({ "policyTypes": ["Ingress", "Egress"] })),
            pod("redis", probe),
            service("redis", json!({})),
        ])
        .await?;
    scene.ready_pod("redis").await?;
    let through_service = scene.object("Service", "redis").await?["spec"]["clusterIP"]
        .as_str()
        .context("an address")?
        .to_owned();
    scene.run("redis", "redis", &["redis-cli", "-h", &through_service, "ping"]).await?;
    only(&scene, &["a > redis", "redis > a", "redis > redis"], &["redis > redis"]).await?;
    scene.end().await
}

async fn new_pods_and_new_labels_count_at_once() -> Result<()> {
    let scene = Scene::new().await?;
    let selector = json!({ "namespaceSelector": { "matchLabels": { "team": "cache" } }, "podSelector": { "matchLabels": { "role": "client" } } });
    scene.put(&[policy("policy", "redis", json!({ "ingress": [{ "from": [selector] }] }))]).await?;
    running(&scene, &["redis", "a"]).await?;
    let ask = ["a > redis"];
    only(&scene, &ask, &[]).await?;
    scene
        .patch(&key("Pod", "a"), &json!({ "metadata": { "labels": { "role": "client" } } }))
        .await?;
    only(&scene, &ask, &[]).await?;
    scene
        .patch(
            &key("Namespace", NAMESPACE),
            &json!({ "metadata": { "labels": { "team": "cache" } } }),
        )
        .await?;
    only(&scene, &ask, &ask).await?;
    // One that comes later is a peer from its first packet on, and one that is isolated is so as
    // well.
    let mut later = redis("later");
    later["metadata"]["labels"] = json!({ "app": "redis", "role": "client" });
    scene.put(&[later]).await?;
    answers(&scene, "later").await?;
    only(&scene, &["later > redis", "a > later", "redis > later"], &["later > redis", "a > later"])
        .await?;
    scene.patch(&key("Pod", "a"), &json!({ "metadata": { "labels": { "role": null } } })).await?;
    only(&scene, &ask, &[]).await?;
    scene.end().await
}

async fn a_pod_is_isolated_before_it_can_send_anything() -> Result<()> {
    let scene = Scene::new().await?;
    running(&scene, &["a"]).await?;
    let address = address(&scene, "a").await?;
    let ask = format!("/usr/bin/timeout {SILENCE} redis-cli -h {address} ping || echo silence");
    let hasty = json!({ "restartPolicy": "Never", "containers": [{ "name": "redis", "image": "redis:7-alpine", "command": ["sh", "-c", ask] }] });
    // So many at once that rules which came beside them would come too late for some.
    let closed: Vec<String> = (0..16).map(|number| format!("closed-{number}")).collect();
    let pods = closed.iter().map(String::as_str).chain(["open"]).map(|name| {
        let mut pod = pod(name, hasty.clone());
        pod["metadata"]["labels"]["app"] =
            name.trim_end_matches(|c: char| c == '-' || c.is_ascii_digit()).into();
        pod
    });
    scene
        .put(
            &pods
                .chain([policy("closed", "closed", json!({ "policyTypes": ["Egress"] }))])
                .collect::<Vec<_>>(),
        )
        .await?;
    for asks in closed.iter().map(String::as_str).chain(["open"]) {
        scene.until("Pod", asks, 20, |pod| pod["status"]["phase"] == "Succeeded").await?;
        let said = scene.logs(&container(asks), false).await?;
        let heard = if asks == "open" { "PONG" } else { "silence" };
        ensure!(
            String::from_utf8_lossy(&said).trim() == heard,
            "{asks}: {}",
            String::from_utf8_lossy(&said)
        );
    }
    scene.end().await
}

async fn a_connection_that_stands_outlives_a_policy_against_it() -> Result<()> {
    let scene = Scene::new().await?;
    running(&scene, &["a", "redis"]).await?;
    let Attached { mut stdin, stdout } = scene
        .attach(&container("a"), &["redis-cli", "-h", &address(&scene, "redis").await?])
        .await?;
    let mut lines = BufReader::new(stdout).lines();
    for policies in
        [vec![], vec![policy("closed", "", json!({ "policyTypes": ["Ingress", "Egress"] }))]]
    {
        scene.put(&policies).await?;
        stdin.write_all(b"ping\n").await?;
        stdin.flush().await?;
        ensure!(lines.next_line().await?.as_deref() == Some("PONG"));
    }
    only(&scene, &["a > redis"], &[]).await?;
    scene.end().await
}

async fn what_an_api_server_refuses_is_refused() -> Result<()> {
    let scene = Scene::new().await?;
    for (rule, words) in [
        (json!({ "from": [{}] }), "spec.ingress[0].from[0]: Required value: must specify a peer"),
        (
            json!({ "from": [{ "ipBlock": { "cidr": "10.0.0.0" } }] }),
            "spec.ingress[0].from[0].ipBlock.cidr: Invalid value: \"10.0.0.0\"",
        ),
        (
            json!({ "ports": [{ "port": 7, "endPort": 6 }] }),
            "spec.ingress[0].ports[0].endPort: Invalid value: 6",
        ),
    ] {
        let refused = scene.put(&[policy("policy", "redis", json!({ "ingress": [rule] }))]).await;
        let told = refused.err().context("it was taken")?.to_string();
        ensure!(told.contains(words), "{told}");
    }
    scene.end().await
}
