//! Derives the variants that restrict access to Redis: a password, a network policy, TLS.
//!
//! A *variant* is the manifests with one change, which a scenario asks for by name. If the user has
//! no overlay of that name, it is *derived* by editing a copy of the manifests.

use super::edit::{Program, add_options, field, set_variable, upsert_by_name};
use crate::steps::{
    Failure, StepResult,
    stage::{services::first_service_port, workload::RedisUnderTest},
};
use redis_conformance_manifest::{
    ManifestSet, Object, Roles, Workload,
    network_policy::Direction,
    roles::{ContainerId, Server},
};
use redis_conformance_plan::built_in::BuiltIns;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The password of the derived variant. It has the special characters of `openssl rand -base64`.
const PASSWORD: &str = "password/of+the/derived+variant=";
/// The name that the built-in system's document gives the Secret with the certificates.
pub(in crate::steps) const TLS_SECRET: &str = "redis-tls";
/// The name of the NetworkPolicy that the variant `restricted` adds.
pub(in crate::steps) const DERIVED_POLICY: &str = "redis-conformance-restricted";
const TLS_VOLUME: &str = "redis-conformance-tls";
const TLS_FOLDER: &str = "/redis-conformance-tls";

/// Returns the containers that are clients of Redis. Most are recognized by their configuration,
/// such as a `REDIS_URL`. The application of a built-in system finds Redis without that, so it is
/// recognized by the port of its Service.
fn clients(set: &ManifestSet, built_ins: BuiltIns) -> Vec<ContainerId> {
    let roles = Roles::of(set);
    let configured = roles.clients.into_iter().map(|client| client.id);
    let known_servers = roles.others.into_iter().filter(|id| is_known_server(set, id, built_ins));
    configured.chain(known_servers).collect()
}

/// Whether the container's Service has the port of an application server of a built-in system.
fn is_known_server(set: &ManifestSet, id: &ContainerId, built_ins: BuiltIns) -> bool {
    let Some((_, port)) = first_service_port(set, &id.workload) else { return false };
    built_ins.systems().any(|system| system.client_ports.contains(&port))
}

/// Returns the long-running workloads with a client of Redis, other than Redis itself. Fails if
/// there is none.
pub(in crate::steps) fn client_workloads<'set>(
    set: &'set ManifestSet,
    redis: &RedisUnderTest,
    built_ins: BuiltIns,
) -> StepResult<Vec<Workload<'set>>> {
    let mut clients = clients(set, built_ins);
    clients.retain(|id| id.workload != redis.workload);

    let workloads: Vec<_> = set
        .workloads()
        // Jobs and CronJobs do not last.
        .filter(Workload::lasts)
        .filter(|workload| clients.iter().any(|id| id.workload == workload.object.key()))
        .collect();
    if workloads.is_empty() {
        return Err(Failure::absent("no workload connects to this Redis"));
    }
    Ok(workloads)
}

/// Gives Redis a password, unless it has one, and passes it to the clients and exporters.
pub(super) fn require_password(set: &mut ManifestSet, built_ins: BuiltIns) -> StepResult {
    let redis = RedisUnderTest::only_in(set)?.role;
    if redis.password.is_some_and(|password| password.value.is_some()) {
        return Ok(());
    }

    let mut containers = clients(set, built_ins);
    containers.extend(Roles::of(set).exporters.into_iter().map(|exporter| exporter.id));
    containers.push(redis.server.id.clone());
    for id in &containers {
        set_variable(set, id, "REDIS_PASSWORD", PASSWORD)?;
        // `redis-cli` reads this variable, so probes and scripts that wait for Redis can log in
        // too.
        set_variable(set, id, "REDISCLI_AUTH", PASSWORD)?;
    }

    let options = ["--requirepass", PASSWORD, "--masterauth", PASSWORD];
    add_options(set, &redis.server.id, Program::Redis, &options)
}

/// Adds a NetworkPolicy that admits only the clients of Redis.
///
/// Does nothing if the manifests already limit the ingress of Redis. Policies add up, so a second
/// one could admit a client that the user's own policy blocks by mistake.
pub(super) fn restrict_network(set: &mut ManifestSet, built_ins: BuiltIns) -> StepResult {
    let redis = RedisUnderTest::only_in(set)?;
    let limits_ingress = |policy: &Object| Direction::Ingress.is_limited_by(&policy.json);
    if redis.role.policies.iter().filter_map(|key| set.get(key)).any(limits_ingress) {
        return Ok(());
    }

    let peers: Vec<Value> = client_workloads(set, &redis, built_ins)?
        .iter()
        .map(|client| policy_peer(client, &redis.workload.namespace))
        .collect();
    // `field` returns the JSON at this pointer in the workload of Redis, here its pod template.
    let labels =
        field(set, &redis.role.server.id, &redis.template_pointer)?["metadata"]["labels"].clone();
    set.add(json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": { "name": DERIVED_POLICY, "namespace": redis.workload.namespace },
        "spec": {
            "podSelector": { "matchLabels": labels },
            "policyTypes": ["Ingress"],
            "ingress": [{ "from": peers }],
        },
    }));
    Ok(())
}

/// Returns the `from` entry with which a NetworkPolicy admits the pods of a client.
fn policy_peer(client: &Workload<'_>, policy_namespace: &str) -> Value {
    let mut peer = json!({ "podSelector": { "matchLabels": client.labels() } });
    let namespace = client.object.namespace();
    if namespace != policy_namespace {
        peer["namespaceSelector"] =
            json!({ "matchLabels": { "kubernetes.io/metadata.name": namespace } });
    }
    peer
}

/// Moves Redis and Sentinel to TLS on their own ports, together with their probes, scripts and
/// exporters.
pub(super) fn enable_tls(set: &mut ManifestSet) -> StepResult {
    let redis = RedisUnderTest::only_in(set)?;
    if redis.role.server.tls.is_some() {
        return Ok(());
    }
    let roles = Roles::of(set);

    // Redis and Sentinel may share a pod, which must be changed only once, or its `redis-cli` would
    // get the flags twice. So the pod specs are first collected by workload.
    let mut pod_specs_by_workload = BTreeMap::new();
    let sentinels = roles.sentinels.iter().map(|sentinel| (&sentinel.server, Program::Sentinel));
    for (server, program) in sentinels.chain([(&redis.role.server, Program::Redis)]) {
        add_tls_options(set, server, program)?;
        if let Some(workload) = set.get(&server.id.workload).and_then(Workload::of) {
            pod_specs_by_workload.insert(&server.id.workload, (&server.id, workload.pod_spec()));
        }
    }
    for (id, pod_spec_pointer) in pod_specs_by_workload.into_values() {
        enable_tls_in_pod(field(set, id, &pod_spec_pointer)?);
    }

    // Scripts in ConfigMaps may call `redis-cli` too.
    for object in &mut set.objects {
        if object.kind() == "ConfigMap" {
            add_tls_to_redis_cli(&mut object.json);
        }
    }
    for exporter in &roles.exporters {
        if exporter.id.workload == redis.workload {
            enable_tls_in_exporter(set, &exporter.id, redis.role.server.port)?;
        }
    }
    Ok(())
}

fn add_tls_options(set: &mut ManifestSet, server: &Server, program: Program) -> StepResult {
    let options = format!(
        "--port 0 --tls-port {} --tls-cert-file {TLS_FOLDER}/tls.crt --tls-key-file \
         {TLS_FOLDER}/tls.key --tls-ca-cert-file {TLS_FOLDER}/ca.crt --tls-replication yes \
         --tls-auth-clients no",
        server.port
    );
    let options: Vec<&str> = options.split(' ').collect();
    add_options(set, &server.id, program, &options)
}

/// Mounts the certificates in every container of a pod spec, and makes its `redis-cli` use them.
fn enable_tls_in_pod(pod: &mut Value) {
    upsert_by_name(
        &mut pod["volumes"],
        json!({ "name": TLS_VOLUME, "secret": { "secretName": TLS_SECRET } }),
    );

    for list in ["initContainers", "containers"] {
        let Some(Value::Array(containers)) = pod.get_mut(list) else { continue };
        for container in containers {
            let mount = json!({ "name": TLS_VOLUME, "mountPath": TLS_FOLDER });
            upsert_by_name(&mut container["volumeMounts"], mount);
            add_tls_to_redis_cli(container);
        }
    }
}

fn enable_tls_in_exporter(
    set: &mut ManifestSet,
    exporter: &ContainerId,
    redis_port: u16,
) -> StepResult {
    let address = format!("rediss://localhost:{redis_port}");
    let ca_file = format!("{TLS_FOLDER}/ca.crt");
    set_variable(set, exporter, "REDIS_ADDR", &address)?;
    set_variable(set, exporter, "REDIS_EXPORTER_TLS_CA_CERT_FILE", &ca_file)?;

    // A flag overrides the variable, so an address in the arguments is replaced too. The flag may
    // have one dash or two.
    let container = field(set, exporter, &exporter.pointer)?;
    let Some(Value::Array(arguments)) = container.get_mut("args") else { return Ok(()) };
    for argument in arguments {
        if argument.as_str().is_some_and(|word| word.contains("-redis.addr=")) {
            *argument = format!("--redis.addr={address}").into();
        }
    }
    Ok(())
}

/// Adds the TLS flags to every call of `redis-cli`, in scripts and in lists of words.
fn add_tls_to_redis_cli(value: &mut Value) {
    let flags = format!("--tls --cacert {TLS_FOLDER}/ca.crt");
    match value {
        Value::String(script) => {
            *script = script.replace("redis-cli ", &format!("redis-cli {flags} "));
        }
        Value::Array(words) => {
            words.iter_mut().for_each(add_tls_to_redis_cli);
            let is_cli =
                |word: &Value| word.as_str().is_some_and(|word| word.ends_with("redis-cli"));
            if let Some(cli_index) = words.iter().position(is_cli) {
                let after_cli = cli_index + 1;
                words.splice(after_cli..after_cli, flags.split(' ').map(Value::from));
            }
        }
        Value::Object(fields) => fields.values_mut().for_each(add_tls_to_redis_cli),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
