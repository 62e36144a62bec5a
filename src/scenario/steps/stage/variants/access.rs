//! Derives the variants that restrict access to Redis: a password, a network policy, TLS.

use super::edit::{Program, add_options, field, put, set_variable};
use crate::{
    manifest::{
        ManifestSet, Object, Roles, Workload, network_policy::Direction, roles::ContainerId,
    },
    plan::built_in::BuiltIns,
    scenario::steps::{
        Failure, Step,
        stage::{services::ports_of, workload::Redis},
    },
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// It has the special characters of `openssl rand -base64`.
const PASSWORD: &str = "password/of+the/derived+variant=";
/// The Secret that the document names for certificates.
pub(in crate::scenario::steps) const TLS_SECRET: &str = "redis-tls";
pub(in crate::scenario::steps) const DERIVED_POLICY: &str = "redis-conformance-restricted";
const TLS_FOLDER: &str = "/redis-conformance-tls";

/// The containers that are configured for Redis, and the document's servers, which find it by
/// default.
fn clients(set: &ManifestSet, built_ins: BuiltIns) -> Vec<ContainerId> {
    let roles = Roles::of(set);
    let is_known = |port| built_ins.systems().any(|system| system.client_ports.contains(&port));
    let is_server =
        |id: &ContainerId| ports_of(set, &id.workload).is_some_and(|(_, port)| is_known(port));
    roles
        .clients
        .into_iter()
        .map(|client| client.id)
        .chain(roles.others.into_iter().filter(is_server))
        .collect()
}

/// The long-running workloads of these containers, other than Redis itself.
pub(in crate::scenario::steps) fn client_workloads<'set>(
    set: &'set ManifestSet,
    redis: &Redis,
    built_ins: BuiltIns,
) -> Step<Vec<Workload<'set>>> {
    let mut clients = clients(set, built_ins);
    clients.retain(|id| id.workload != redis.workload);
    let found: Vec<_> = set
        .workloads()
        .filter(|workload| {
            workload.lasts() && clients.iter().any(|id| id.workload == workload.object.key())
        })
        .collect();
    if found.is_empty() {
        Err(Failure::absent("no workload connects to this Redis"))
    } else {
        Ok(found)
    }
}

pub(super) fn require_password(set: &mut ManifestSet, built_ins: BuiltIns) -> Step {
    let redis = Redis::in_set(set, None)?.role;
    if redis.password.is_some_and(|password| password.value.is_some()) {
        return Ok(());
    }
    let exporters = Roles::of(set).exporters.into_iter().map(|exporter| exporter.id);
    for id in clients(set, built_ins).into_iter().chain(exporters).chain([redis.server.id.clone()])
    {
        set_variable(set, &id, "REDIS_PASSWORD", PASSWORD)?;
        // For probes, and for init containers that wait for Redis.
        set_variable(set, &id, "REDISCLI_AUTH", PASSWORD)?;
    }
    add_options(
        set,
        &redis.server.id,
        Program::Redis,
        &["--requirepass", PASSWORD, "--masterauth", PASSWORD],
    )
}

/// Policies add up, so a tree that already has one for Redis is tested with its own.
pub(super) fn restrict_network(set: &mut ManifestSet, built_ins: BuiltIns) -> Step {
    let redis = Redis::in_set(set, None)?;
    let is_for_egress = |policy: &Object| !Direction::Ingress.is_limited_by(&policy.json);
    if !redis.role.policies.iter().filter_map(|key| set.get(key)).all(is_for_egress) {
        return Ok(());
    }
    let peer = |workload: &Workload<'_>| {
        let mut peer = json!({ "podSelector": { "matchLabels": workload.labels() } });
        if workload.object.namespace() != redis.workload.namespace {
            peer["namespaceSelector"] = json!({ "matchLabels": { "kubernetes.io/metadata.name": workload.object.namespace() } });
        }
        peer
    };
    let peers: Vec<Value> = client_workloads(set, &redis, built_ins)?.iter().map(peer).collect();
    let labels = field(set, &redis.role.server.id, &redis.template)?["metadata"]["labels"].clone();
    set.add(json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": { "name": DERIVED_POLICY, "namespace": redis.workload.namespace },
        "spec": { "podSelector": { "matchLabels": labels }, "policyTypes": ["Ingress"], "ingress": [{ "from": peers }] },
    }));
    Ok(())
}

/// Moves Redis and Sentinel to TLS on their own ports, together with their probes, scripts and
/// exporters.
pub(super) fn enable_tls(set: &mut ManifestSet) -> Step {
    let (redis, roles) = (Redis::in_set(set, None)?, Roles::of(set));
    if redis.role.server.tls.is_some() {
        return Ok(());
    }
    let mut pods = BTreeMap::new();
    let sentinels = roles.sentinels.iter().map(|sentinel| (&sentinel.server, Program::Sentinel));
    for (server, program) in sentinels.chain([(&redis.role.server, Program::Redis)]) {
        let options = format!(
            "--port 0 --tls-port {} --tls-cert-file {TLS_FOLDER}/tls.crt --tls-key-file \
             {TLS_FOLDER}/tls.key --tls-ca-cert-file {TLS_FOLDER}/ca.crt --tls-replication yes \
             --tls-auth-clients no",
            server.port
        );
        add_options(set, &server.id, program, &options.split(' ').collect::<Vec<_>>())?;
        pods.extend(
            set.get(&server.id.workload)
                .and_then(Workload::of)
                .map(|workload| (&server.id.workload, (&server.id, workload.pod_spec()))),
        );
    }
    for (id, pointer) in pods.into_values() {
        let pod = field(set, id, &pointer)?;
        put(
            &mut pod["volumes"],
            json!({ "name": "redis-conformance-tls", "secret": { "secretName": TLS_SECRET } }),
        );
        for list in ["initContainers", "containers"] {
            for container in pod.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
                put(
                    &mut container["volumeMounts"],
                    json!({ "name": "redis-conformance-tls", "mountPath": TLS_FOLDER }),
                );
                cli_over_tls(container);
            }
        }
    }
    set.objects
        .iter_mut()
        .filter(|object| object.kind() == "ConfigMap")
        .for_each(|map| cli_over_tls(&mut map.json));
    for exporter in roles.exporters.iter().filter(|exporter| exporter.id.workload == redis.workload)
    {
        let address = format!("rediss://localhost:{}", redis.role.server.port);
        set_variable(set, &exporter.id, "REDIS_ADDR", &address)?;
        set_variable(
            set,
            &exporter.id,
            "REDIS_EXPORTER_TLS_CA_CERT_FILE",
            &format!("{TLS_FOLDER}/ca.crt"),
        )?;
        let arguments = field(set, &exporter.id, &exporter.id.pointer)?
            .get_mut("args")
            .and_then(Value::as_array_mut);
        for argument in arguments
            .into_iter()
            .flatten()
            .filter(|word| word.as_str().is_some_and(|word| word.contains("-redis.addr=")))
        {
            *argument = format!("--redis.addr={address}").into();
        }
    }
    Ok(())
}

/// Adds the TLS flags to every call of `redis-cli`, in scripts and in lists of words.
fn cli_over_tls(value: &mut Value) {
    let flags = || format!("--tls --cacert {TLS_FOLDER}/ca.crt");
    match value {
        Value::String(script) => {
            *script = script.replace("redis-cli ", &format!("redis-cli {} ", flags()));
        }
        Value::Array(words) => {
            words.iter_mut().for_each(cli_over_tls);
            if let Some(at) = words
                .iter()
                .position(|word| word.as_str().is_some_and(|word| word.ends_with("redis-cli")))
            {
                words.splice(at + 1..at + 1, flags().split(' ').map(Value::from));
            }
        }
        Value::Object(fields) => fields.values_mut().for_each(cli_over_tls),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
