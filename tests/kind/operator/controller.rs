//! A small operator: two Redis without volumes, a Service that selects the master by a label, and a
//! failover.

use anyhow::Context as _;
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{Pod, Service},
};
use kube::{
    Api, Client, ResourceExt as _,
    api::{ApiResource, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams},
};
use redis_conformance_base::wait::{at_most, pause};
use serde_json::json;
use std::{collections::HashMap, time::Duration};

const ROUND: Duration = Duration::from_secs(1);
/// The rounds without an answer after which a master is replaced.
const SILENT_ROUNDS: u32 = 3;

/// What the operator remembers of a resource.
#[derive(Default)]
struct State {
    /// The `run_id` of the master.
    master: Option<String>,
    silent: u32,
}

struct Server {
    pod: Pod,
    ip: String,
    info: redis::InfoDict,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(mode: &str) -> anyhow::Result<()> {
    anyhow::ensure!(mode == "runs", "unknown mode {mode}");
    let client = Client::try_default().await?;
    let kind =
        ApiResource::from_gvk(&GroupVersionKind::gvk("redis.example.org", "v1", "RedisPair"));
    let mut states: HashMap<_, State> = HashMap::new();
    loop {
        for pair in Api::<DynamicObject>::all_with(client.clone(), &kind)
            .list(&ListParams::default())
            .await?
        {
            if let Err(error) =
                reconcile(&client, &kind, &pair, states.entry(pair.uid()).or_default()).await
            {
                eprintln!("{}: {error:#}", pair.name_any());
            }
        }
        pause(ROUND).await;
    }
}

async fn reconcile(
    client: &Client,
    kind: &ApiResource,
    pair: &DynamicObject,
    state: &mut State,
) -> anyhow::Result<()> {
    let (name, namespace, fault) =
        (pair.name_any(), pair.namespace().context("no namespace")?, &pair.data["spec"]["fault"]);
    let lives = pair.metadata.deletion_timestamp.is_none();
    if lives == pair.finalizers().is_empty() {
        let finalizers = Patch::Merge(
            json!({ "metadata": { "finalizers": Vec::from_iter(lives.then_some("redis.example.org/pair")) } }),
        );
        Api::<DynamicObject>::namespaced_with(client.clone(), &namespace, kind)
            .patch(&name, &PatchParams::default(), &finalizers)
            .await?;
    }
    anyhow::ensure!(lives && fault != "refuses", "this resource is refused");
    deploy(client, pair, &namespace).await?;
    let (pods, mut servers) = (Api::<Pod>::namespaced(client.clone(), &namespace), Vec::new());
    for pod in pods.list(&ListParams::default().labels(&format!("app={name}"))).await? {
        let Some(ip) = pod.status.as_ref().and_then(|status| status.pod_ip.clone()) else {
            continue;
        };
        servers.extend(ask(&ip, &["INFO"]).await.ok().map(|info| Server { pod, ip, info }));
    }
    let first = format!("{name}-0");
    let returned = servers.iter().find(|server| {
        (fault == "first-pod-is-master" || state.master.is_none()) && server.pod.name_any() == first
    });
    let known =
        returned.or(servers.iter().find(|server| server.info.get("run_id") == state.master));
    state.silent = if known.is_some() || state.master.is_none() { 0 } else { state.silent + 1 };
    let fullest = servers.iter().max_by_key(|server| server.info.get::<u64>("master_repl_offset"));
    let Some(master) = known.or(fullest.filter(|_| state.silent >= SILENT_ROUNDS)) else {
        return Ok(());
    };
    state.master = master.info.get("run_id");
    for server in &servers {
        let is_master = server.ip == master.ip;
        ask::<()>(
            &server.ip,
            &if is_master { ["REPLICAOF", "NO", "ONE"] } else { ["REPLICAOF", &master.ip, "6379"] },
        )
        .await?;
    }
    let labelled = if fault == "stale-label" { first } else { master.pod.name_any() };
    for pod in pods.list(&ListParams::default().labels(&format!("app={name}"))).await? {
        let role =
            if pod.name_any() == labelled && fault != "no-label" { "master" } else { "replica" };
        if pod.labels().get("role").is_none_or(|known| known != role) {
            pods.patch(
                &pod.name_any(),
                &PatchParams::default(),
                &Patch::Merge(json!({ "metadata": { "labels": { "role": role } } })),
            )
            .await?;
        }
    }
    Ok(())
}

async fn deploy(client: &Client, pair: &DynamicObject, namespace: &str) -> anyhow::Result<()> {
    let (name, parameters) = (pair.name_any(), PatchParams::apply("pair-operator").force());
    let owner = json!({ "apiVersion": "redis.example.org/v1", "kind": "RedisPair", "name": name, "uid": pair.uid(), "controller": true });
    let (metadata, labels) =
        (json!({ "name": name, "ownerReferences": [owner] }), json!({ "app": name }));
    // A new server takes no writes, and is not ready, until the operator has given it a role.
    let redis = json!({
        "name": "redis", "image": "redis:7-alpine", "ports": [{ "containerPort": 6379 }],
        "args": ["--replicaof", "127.0.0.1", "1", "--repl-diskless-sync-delay", "0", "--maxmemory", pair.data["spec"]["maxmemory"]],
        "readinessProbe": { "periodSeconds": 3, "timeoutSeconds": 3, "exec": { "command": ["sh", "-c", "redis-cli info | grep -Eq 'role:master|status:up'"] } },
    });
    let template = json!({ "metadata": { "labels": labels }, "spec": { "containers": [redis] } });
    let spec = json!({ "replicas": 2, "podManagementPolicy": "Parallel", "selector": { "matchLabels": labels }, "template": template });
    let workload = json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": spec });
    let spec =
        json!({ "selector": { "app": name, "role": "master" }, "ports": [{ "port": 6379 }] });
    let service =
        json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec });
    Api::<Service>::namespaced(client.clone(), namespace)
        .patch(&name, &parameters, &Patch::Apply(service))
        .await?;
    Api::<StatefulSet>::namespaced(client.clone(), namespace)
        .patch(&name, &parameters, &Patch::Apply(workload))
        .await?;
    Ok(())
}

async fn ask<T: redis::FromRedisValue>(ip: &str, words: &[&str]) -> anyhow::Result<T> {
    let answer = async {
        let mut connection =
            redis::Client::open((ip, 6379))?.get_multiplexed_async_connection().await?;
        redis::cmd(words[0]).arg(&words[1..]).query_async(&mut connection).await
    };
    Ok(at_most(ROUND, "Redis", answer).await.context("no answer")??)
}
