//! Starts the backend of a tenant (a customer) of an MCP server: a real PostgreSQL or an object
//! store, in a pod of the scenario.
//!
//! Each backend has a "marker": the name of its only table or bucket. The marker in a tool's answer
//! shows which backend the server used. It is derived from a text that a step gives.
//!
//! This file also fills in placeholders such as `{host}` and `{password}` in a tool's arguments, so
//! that a server can reach the backend.

use super::{BackendKey, TenantKey, TenantServer, TenantsState};
use cucumber::given;
use redis_conformance_manifest::words;
use redis_conformance_plan::config_file::mcp::ServerKind;
use redis_conformance_scenario::steps::{
    StepResult, World,
    manifests::pods::standalone_pod,
    stage::{ScenarioStage, admission::allow_traffic_to_pod},
};
use serde_json::{Map, Value, json};

/// The user that backends run as. Any user but root would do.
const BACKEND_UID: u32 = 70;
/// Creates a database with one table and serves it without `fsync`. It allows many connections,
/// because servers may open a full pool for each tenant.
const POSTGRES_SCRIPT: &str = r#"
umask 077
printf %s "$PASSWORD" > /tmp/password
initdb --pgdata=/data/database --username="$OWNER" --pwfile=/tmp/password --auth=scram-sha-256 --locale=C --encoding=UTF8 --no-sync > /tmp/initdb.log
rm /tmp/password
echo 'host all all all scram-sha-256' >> /data/database/pg_hba.conf
echo "CREATE TABLE \"$TABLE\" ()" | postgres --single -F -D /data/database postgres > /tmp/single.log
exec postgres -D /data/database -k /tmp -c listen_addresses='*' -c fsync=off -c jit=off -c max_connections=300
"#;

/// The user name of every backend.
const USER: &str = "owner";
/// The password of every backend. It needs no escaping in a connection string. It is marked as a
/// secret before it is used, so that the evidence does not show it.
pub(super) const PASSWORD: &str = "marked-s3cr3t=of=the=tenants";
/// The text from which a tenant's marker is derived if no step gives one.
pub(super) const DEFAULT_TEXT: &str = "ledgers";
/// How much of a text is used for the name of a table or bucket.
const MAX_MARKER_LETTERS: usize = 32;

/// Returns the port that the backend listens on: that of MinIO, or else that of PostgreSQL.
pub(super) fn port(kind: ServerKind) -> u16 {
    if kind == ServerKind::Minio { 9000 } else { 5432 }
}

fn readiness_probe(kind: ServerKind) -> Value {
    let mut probe = json!({ "periodSeconds": 1, "timeoutSeconds": 10, "failureThreshold": 60 });
    if kind == ServerKind::Postgres {
        // PostgreSQL listens before it accepts logins.
        let command = ["pg_isready", "--host=127.0.0.1", "--username", USER, "--dbname=postgres"];
        probe["exec"] = json!({ "command": command });
    } else {
        probe["tcpSocket"] = json!({ "port": port(kind) });
    }
    probe
}

/// Turns a text into a marker: a valid name for a table or bucket. A server that generates
/// documents has neither, so its marker is the text itself.
pub(super) fn marker(kind: ServerKind, text: &str) -> String {
    let separator = match kind {
        ServerKind::Postgres => "_",
        ServerKind::Minio => "-",
        ServerKind::PdfGenerator => return text.to_owned(),
    };

    let ascii: String = text.chars().filter(char::is_ascii).take(MAX_MARKER_LETTERS).collect();
    // Padded with `x`, because a bucket's name has at least three characters.
    format!("{:x<3}", words(&ascii).join(separator))
}

/// The values of the placeholders for one tenant.
#[derive(Clone, Debug)]
pub(super) struct PlaceholderValues {
    kind: ServerKind,
    pub(super) tenant: String,
    /// The address of the backend. Empty if this kind of server has none.
    host: String,
    /// The table, bucket or text by which the tenant is recognised in an answer.
    pub(super) marker: String,
}

impl PlaceholderValues {
    /// Returns values with a backend address at which nothing listens.
    pub(super) fn unreachable(kind: ServerKind, tenant: &str) -> Self {
        Self {
            kind,
            tenant: tenant.to_owned(),
            host: "127.0.0.1".into(),
            marker: DEFAULT_TEXT.into(),
        }
    }

    /// Returns the value of a placeholder, or `None` if there is no such placeholder.
    fn get(&self, placeholder: &str) -> Option<String> {
        let endpoint = format!("{}:{}", self.host, port(self.kind));
        let value = match placeholder {
            "tenant" => self.tenant.clone(),
            "TENANT" => self.tenant.to_uppercase(),
            "host" => self.host.clone(),
            "port" => port(self.kind).to_string(),
            "endpoint" => endpoint,
            "url" if self.kind == ServerKind::Minio => format!("http://{endpoint}"),
            "url" => format!("postgresql://{USER}:{PASSWORD}@{endpoint}/postgres"),
            "database" => "postgres".into(),
            "user" => USER.into(),
            "password" => PASSWORD.into(),
            "text" => self.marker.clone(),
            _ => return None,
        };
        Some(value)
    }

    /// Replaces the tenant and the host in a message by placeholders. They differ between
    /// scenarios, and the report would otherwise repeat the message for each.
    pub(super) fn generalize(&self, message: &str) -> String {
        let mut message = message.to_owned();
        for quote in ["\"", "'"] {
            message = message.replace(&format!("{quote}{}{quote}", self.tenant), "{tenant}");
        }
        if self.host.is_empty() { message } else { message.replace(&self.host, "{host}") }
    }

    /// Replaces the placeholders in names and values.
    pub(super) fn fill(&self, templates: &Map<String, Value>) -> Map<String, Value> {
        templates
            .iter()
            .map(|(name, template)| (self.fill_text(name), self.fill_value(template)))
            .collect()
    }

    fn fill_value(&self, template: &Value) -> Value {
        match template {
            // On its own, the port becomes a JSON number.
            Value::String(text) if text == "{port}" => port(self.kind).into(),
            Value::String(text) => self.fill_text(text).into(),
            Value::Array(items) => items.iter().map(|item| self.fill_value(item)).collect(),
            Value::Object(fields) => self.fill(fields).into(),
            other => other.clone(),
        }
    }

    /// Replaces each known placeholder. Other braces are left as they are.
    fn fill_text(&self, template: &str) -> String {
        let mut parts = template.split('{');
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            if let Some((name, rest)) = part.split_once('}')
                && let Some(value) = self.get(name)
            {
                text.push_str(&value);
                text.push_str(rest);
            } else {
                text.push('{');
                text.push_str(part);
            }
        }
        text
    }
}

/// Returns a container with a PostgreSQL database that has one table.
fn postgres_container(table: &str) -> Value {
    json!({
        "image": crate::mcp::DATABASE_IMAGE,
        "command": ["sh", "-ec", POSTGRES_SCRIPT],
        "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
        "env": [
            { "name": "OWNER", "value": USER },
            { "name": "PASSWORD", "value": PASSWORD },
            { "name": "TABLE", "value": table },
            { "name": "TZ", "value": "GMT" },
        ],
    })
}

/// Returns a container with an object store that has one bucket.
fn minio_container(bucket: &str) -> Value {
    json!({
        "image": "quay.io/minio/minio:RELEASE.2025-09-07T16-13-09Z",
        "args": ["server", "/data"],
        "env": [
            { "name": "MINIO_ROOT_USER", "value": USER },
            { "name": "MINIO_ROOT_PASSWORD", "value": PASSWORD },
            { "name": "HOME", "value": "/tmp" },
        ],
        // MinIO takes each folder in `/data` for a bucket. The second mount is only there because
        // its `subPath` creates that folder. A `mkdir` would need a shell, and a program that runs
        // in place of the image may have none.
        "volumeMounts": [
            { "name": "data", "mountPath": "/data" },
            { "name": "data", "mountPath": "/bucket", "subPath": bucket },
        ],
    })
}

/// Starts a backend in the namespace of Redis and returns its address. The address is empty if
/// this kind of server needs no backend.
async fn start_backend(
    stage: &mut ScenarioStage,
    kind: ServerKind,
    marker: &str,
) -> StepResult<String> {
    let (backend_name, mut container) = match kind {
        ServerKind::PdfGenerator => return Ok(String::new()),
        ServerKind::Postgres => ("database", postgres_container(marker)),
        ServerKind::Minio => ("objects", minio_container(marker)),
    };
    container["name"] = json!("server");
    container["readinessProbe"] = readiness_probe(kind);
    container["resources"] = json!({ "requests": { "cpu": "50m", "memory": "64Mi" } });

    let target = stage.target().await?;
    let namespace = stage.redis()?.workload.namespace;
    let name = format!("{backend_name}-{}", marker.replace('_', "-"));
    let labels = json!({ "app": name });
    // The backend plays a service outside the cluster, so no NetworkPolicy may block it.
    allow_traffic_to_pod(target.as_ref(), &namespace, &name, &labels).await?;

    let mut pod = standalone_pod(&namespace, &name, &labels, BACKEND_UID, container);
    pod.json["spec"]["volumes"] = json!([{ "name": "data", "emptyDir": {} }]);
    let key = pod.key();
    let applied = target.apply(&[pod]).await?;
    stage.record_also_applied(&applied);

    // Fail early if the cluster has neither the backend's image nor a program to run in its
    // place.
    stage.require_program(&key, backend_name)?;
    stage.await_pod_address(&key).await
}

/// Returns the placeholder values for a tenant, and starts its backend unless that already runs.
///
/// The marker is derived from the table or bucket that an earlier step chose for the tenant, or
/// else from `text`, or else from [`DEFAULT_TEXT`]. Tenants with the same marker share a backend.
pub(super) async fn prepare_tenant(
    world: &mut World,
    server: &TenantServer,
    tenant: &str,
    text: Option<&str>,
) -> StepResult<PlaceholderValues> {
    let chosen_marker = world
        .state
        .get::<TenantsState>()
        .chosen_markers
        .get(&server.tenant_key(tenant))
        .map(String::as_str);
    let backend_marker = marker(server.kind, chosen_marker.or(text).unwrap_or(DEFAULT_TEXT));

    let key = BackendKey { server: server.name.clone(), marker: backend_marker.clone() };
    let host = match world.state.get::<TenantsState>().backends.get(&key) {
        Some(host) => host.clone(),
        None => start_backend(&mut world.stage, server.kind, &backend_marker).await?,
    };
    world.state.get_mut::<TenantsState>().backends.insert(key, host.clone());

    Ok(PlaceholderValues {
        kind: server.kind,
        tenant: tenant.to_owned(),
        host,
        marker: backend_marker,
    })
}

/// Names the table in the real PostgreSQL that is started when this tenant is registered.
#[given(expr = "the tenant {string} has a PostgreSQL database with the table {string}")]
async fn the_tenant_has_a_database(world: &mut World, tenant: String, table: String) -> StepResult {
    let key = TenantKey { server: "postgres".into(), tenant };
    world.state.get_mut::<TenantsState>().chosen_markers.insert(key, table);
    Ok(())
}

/// Names the bucket in the object store that is started when this tenant is registered.
#[given(expr = "the tenant {string} has an object store with the bucket {string}")]
async fn the_tenant_has_an_object_store(
    world: &mut World,
    tenant: String,
    bucket: String,
) -> StepResult {
    let key = TenantKey { server: "minio".into(), tenant };
    world.state.get_mut::<TenantsState>().chosen_markers.insert(key, bucket);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_plan::config_file::mcp::PLACEHOLDERS;

    #[test]
    fn every_placeholder_of_the_config_file_has_a_value() {
        assert!(PLACEHOLDERS.iter().all(|name| {
            PlaceholderValues::unreachable(ServerKind::Minio, "a").get(name).is_some()
        }));
    }

    #[test]
    fn placeholders_are_replaced_once_and_other_braces_stay() {
        let templates =
            json!({ "T_{TENANT}": "{\"id\":\"{tenant}\",\"port\":{port}}", "list": ["{port}"] });
        let filled = PlaceholderValues::unreachable(ServerKind::Postgres, "a{user}")
            .fill(templates.as_object().expect("a map"));
        assert_eq!(
            Value::Object(filled),
            json!({ "T_A{USER}": "{\"id\":\"a{user}\",\"port\":5432}", "list": [5432] })
        );
    }
}
