//! The backend of a tenant: a real PostgreSQL or an object store in a pod of the scenario, and the
//! values that lead to it.

use super::{Register, Server};
use crate::{
    config_file::mcp::ServerKind,
    manifest::words,
    scenario::steps::{
        Step, World,
        manifests::pods::lone_pod,
        stage::{Stage, admission::admit_to},
    },
};
use cucumber::given;
use serde_json::{Map, Value, json};

/// Any user but root.
const UID: u32 = 70;
/// Creates a database with one table and serves it without syncing. Servers may open a full pool
/// for each tenant.
const DATABASE: &str = r#"
umask 077
printf %s "$PASSWORD" > /tmp/password
initdb --pgdata=/data/database --username="$OWNER" --pwfile=/tmp/password --auth=scram-sha-256 --locale=C --encoding=UTF8 --no-sync > /tmp/initdb.log
rm /tmp/password
echo 'host all all all scram-sha-256' >> /data/database/pg_hba.conf
echo "CREATE TABLE \"$TABLE\" ()" | postgres --single -F -D /data/database postgres > /tmp/single.log
exec postgres -D /data/database -k /tmp -c listen_addresses='*' -c fsync=off -c jit=off -c max_connections=300
"#;

const USER: &str = "owner";
/// It needs no escaping in a connection string. The evidence learns it before it is used.
pub(super) const PASSWORD: &str = "marked-s3cr3t=of=the=tenants";
/// The table, bucket or text of a tenant for which no step chose one.
pub(super) const DEFAULT_TEXT: &str = "ledgers";

/// The port of the backend.
pub(super) fn port(kind: ServerKind) -> u16 {
    if kind == ServerKind::Minio { 9000 } else { 5432 }
}

fn readiness_probe(kind: ServerKind) -> Value {
    let mut probe = json!({ "periodSeconds": 1, "timeoutSeconds": 10, "failureThreshold": 60 });
    if kind == ServerKind::Postgres {
        // PostgreSQL listens before it accepts logins.
        probe["exec"] = json!({ "command": ["pg_isready", "--host=127.0.0.1", "--username", USER, "--dbname=postgres"] });
    } else {
        probe["tcpSocket"] = json!({ "port": port(kind) });
    }
    probe
}

/// The text as the name of a table or bucket. It tells one backend from another in a tool's answer.
pub(super) fn marker(kind: ServerKind, text: &str) -> String {
    let separator = match kind {
        ServerKind::Postgres => "_",
        ServerKind::Minio => "-",
        ServerKind::PdfGenerator => return text.to_owned(),
    };
    let ascii: String = text.chars().filter(char::is_ascii).take(32).collect();
    format!("{:x<3}", words(&ascii).join(separator))
}

/// The values of the placeholders for one tenant.
#[derive(Clone, Debug)]
pub(super) struct Values {
    kind: ServerKind,
    pub(super) tenant: String,
    host: String,
    pub(super) text: String,
}

impl Values {
    /// Nothing listens at this backend's address.
    pub(super) fn unreachable(kind: ServerKind, tenant: &str) -> Self {
        Self {
            kind,
            tenant: tenant.to_owned(),
            host: "127.0.0.1".into(),
            text: DEFAULT_TEXT.into(),
        }
    }

    fn get(&self, placeholder: &str) -> Option<String> {
        let endpoint = format!("{}:{}", self.host, port(self.kind));
        Some(match placeholder {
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
            "text" => self.text.clone(),
            _ => return None,
        })
    }

    /// A message with placeholders for what differs between scenarios, so that the report shows it
    /// once.
    pub(super) fn generalize(&self, message: &str) -> String {
        let message = ["\"", "'"].iter().fold(message.to_owned(), |text, quote| {
            text.replace(&format!("{quote}{}{quote}", self.tenant), "{tenant}")
        });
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
            Value::String(text) if text == "{port}" => port(self.kind).into(),
            Value::String(text) => self.fill_text(text).into(),
            Value::Array(items) => items.iter().map(|item| self.fill_value(item)).collect(),
            Value::Object(fields) => self.fill(fields).into(),
            other => other.clone(),
        }
    }

    fn fill_text(&self, template: &str) -> String {
        let mut parts = template.split('{');
        let start = parts.next().unwrap_or_default().to_owned();
        parts.fold(start, |text, part| {
            match part.split_once('}').and_then(|(name, rest)| Some((self.get(name)?, rest))) {
                Some((value, rest)) => text + &value + rest,
                None => text + "{" + part,
            }
        })
    }
}

impl Stage {
    /// Starts a backend beside Redis and returns its address.
    async fn start_backend(&mut self, kind: ServerKind, marker: &str) -> Step<String> {
        let data = json!({ "name": "data", "mountPath": "/data" });
        let (role, mut container) = match kind {
            ServerKind::PdfGenerator => return Ok(String::new()),
            ServerKind::Postgres => (
                "database",
                json!({
                    "image": crate::systems::mcp::DATABASE_IMAGE, "command": ["sh", "-ec", DATABASE], "volumeMounts": [data],
                    "env": [
                        { "name": "OWNER", "value": USER }, { "name": "PASSWORD", "value": PASSWORD },
                        { "name": "TABLE", "value": marker }, { "name": "TZ", "value": "GMT" },
                    ],
                }),
            ),
            ServerKind::Minio => (
                "objects",
                json!({
                    "image": "quay.io/minio/minio:RELEASE.2025-09-07T16-13-09Z", "args": ["server", "/data"],
                    "env": [
                        { "name": "MINIO_ROOT_USER", "value": USER }, { "name": "MINIO_ROOT_PASSWORD", "value": PASSWORD },
                        { "name": "HOME", "value": "/tmp" },
                    ],
                    // Each folder is a bucket. A mount creates one without a shell, which a
                    // stand-in may lack.
                    "volumeMounts": [data, { "name": "data", "mountPath": "/bucket", "subPath": marker }],
                }),
            ),
        };
        let name = format!("{role}-{}", marker.replace('_', "-"));
        let (target, namespace) = (self.target().await?, self.redis()?.workload.namespace);
        container["name"] = json!("server");
        container["readinessProbe"] = readiness_probe(kind);
        container["resources"] = json!({ "requests": { "cpu": "50m", "memory": "64Mi" } });
        let labels = json!({ "app": name });
        admit_to(target.as_ref(), &namespace, &name, &labels).await?;
        let mut pod = lone_pod(&namespace, &name, &labels, UID, container);
        pod.json["spec"]["volumes"] = json!([{ "name": "data", "emptyDir": {} }]);
        let key = pod.key();
        let applied = target.apply(&[pod]).await?;
        self.also_applied(&applied);
        self.has_a_program(&key, role)?;
        self.address_of(&key).await
    }
}

/// The values for a tenant, whose backend runs from now on. Tenants with the same text share one.
pub(super) async fn tenant_values(
    world: &mut World,
    server: &Server,
    tenant: &str,
    text: Option<&str>,
) -> Step<Values> {
    let chosen =
        world.state.get::<Register>().texts.get(&server.tenant_key(tenant)).map(String::as_str);
    let text = marker(server.kind, chosen.or(text).unwrap_or(DEFAULT_TEXT));
    let key = (server.name.clone(), text.clone());
    let host = match world.state.get::<Register>().backends.get(&key) {
        Some(host) => host.clone(),
        None => world.stage.start_backend(server.kind, &text).await?,
    };
    world.state.get_mut::<Register>().backends.insert(key, host.clone());
    Ok(Values { kind: server.kind, tenant: tenant.to_owned(), host, text })
}

/// Names the table in the real PostgreSQL that is started when this tenant is registered.
#[given(expr = "the tenant {string} has a PostgreSQL database with the table {string}")]
async fn the_tenant_has_a_database(world: &mut World, tenant: String, table: String) -> Step {
    world.state.get_mut::<Register>().texts.insert(("postgres".into(), tenant), table);
    Ok(())
}

/// Names the bucket in the object store that is started when this tenant is registered.
#[given(expr = "the tenant {string} has an object store with the bucket {string}")]
async fn the_tenant_has_an_object_store(world: &mut World, tenant: String, bucket: String) -> Step {
    world.state.get_mut::<Register>().texts.insert(("minio".into(), tenant), bucket);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config_file::mcp::PLACEHOLDERS;

    #[test]
    fn every_placeholder_of_the_config_file_has_a_value() {
        assert!(
            PLACEHOLDERS
                .iter()
                .all(|name| Values::unreachable(ServerKind::Minio, "a").get(name).is_some())
        );
    }

    #[test]
    fn placeholders_are_replaced_once_and_other_braces_stay() {
        let templates =
            json!({ "T_{TENANT}": "{\"id\":\"{tenant}\",\"port\":{port}}", "list": ["{port}"] });
        let filled = Values::unreachable(ServerKind::Postgres, "a{user}")
            .fill(templates.as_object().expect("a map"));
        assert_eq!(
            Value::Object(filled),
            json!({ "T_A{USER}": "{\"id\":\"a{user}\",\"port\":5432}", "list": [5432] })
        );
    }
}
