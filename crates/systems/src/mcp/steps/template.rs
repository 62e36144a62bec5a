//! The step that adds an MCP (Model Context Protocol) server from the project's manifest template,
//! as the design document of this built-in system describes.
//!
//! It is for projects that have no runbook for this, that is, no shell commands in their README
//! that add a server.

use super::tenants::TenantsState;
use crate::mcp::{workloads, workloads::configured_servers};
use cucumber::when;
use redis_conformance_manifest::{ManifestSet, Object, ObjectKey, Place, words};
use redis_conformance_plan::spec::declare;
use redis_conformance_scenario::steps::{Failure, StepResult, World};
use serde_json::json;
use std::{path::Path, sync::Arc};

/// The path of the manifest template for a new server.
pub(in crate::mcp) const TEMPLATE_PATH: &str = "template/k8s/deployment.yaml";

/// The highest database and port that the document assigns. A new server gets higher ones.
const LAST_DOCUMENTED_DATABASE: u64 = 2;
const LAST_DOCUMENTED_PORT: u64 = 8003;

/// The opening and closing delimiters of each style of placeholder.
const DELIMITERS: [(&str, &str); 4] = [("<", ">"), ("{{", "}}"), ("${", "}"), ("__", "__")];

/// Replaces the placeholders `<NAME>`, `{{NAME}}`, `${NAME}` and `__NAME__`.
fn fill(template: &str, server: &str, port: u64, database: u64) -> String {
    let values = TemplateValues { server, port, database };
    let mut text = template.to_owned();
    for (open, close) in DELIMITERS {
        text = values.replace_placeholders(&text, open, close);
    }
    text
}

/// The settings of the new server.
struct TemplateValues<'a> {
    server: &'a str,
    port: u64,
    database: u64,
}

impl TemplateValues<'_> {
    /// Replaces the placeholders of one style. Other uses of the delimiters are left as they are.
    fn replace_placeholders(&self, text: &str, open: &str, close: &str) -> String {
        let mut filled = String::new();
        let mut rest = text;
        while let Some((before, after_open)) = rest.split_once(open) {
            filled.push_str(before);
            if let Some((name, after_close)) = after_open.split_once(close)
                && is_placeholder_name(name)
            {
                filled.push_str(&self.value_for(name));
                rest = after_close;
            } else {
                filled.push_str(open);
                rest = after_open;
            }
        }
        filled + rest
    }

    /// Chooses a placeholder's value by the words in its name. The default is the server's name.
    fn value_for(&self, placeholder: &str) -> String {
        if has_word(placeholder, &["port"]) {
            self.port.to_string()
        } else if has_word(placeholder, &["db", "database", "number", "n"]) {
            self.database.to_string()
        } else if has_word(placeholder, &["namespace"]) {
            "mcp".to_owned()
        } else {
            self.server.to_owned()
        }
    }
}

fn is_placeholder_name(text: &str) -> bool {
    text.contains(char::is_alphabetic)
        && text.chars().all(|letter| letter.is_alphanumeric() || "-_. ".contains(letter))
}

fn has_word(text: &str, wanted: &[&str]) -> bool {
    words(text).iter().any(|word| wanted.contains(&word.as_str()))
}

/// Sets `REDIS_DB` wherever the object has it: in a container's `env`, or in a ConfigMap's `data`.
fn set_database(object: &mut Object, database: u64) {
    let mut pointers = Vec::new();
    for (container_pointer, _) in object.items_at("/spec/template/spec/containers") {
        for (pointer, variable) in object.items_at(&format!("{container_pointer}/env")) {
            if variable["name"] == "REDIS_DB" {
                pointers.push(pointer + "/value");
            }
        }
    }
    pointers.push("/data/REDIS_DB".to_owned());

    for pointer in &pointers {
        if let Some(value) = object.json.pointer_mut(pointer) {
            *value = json!(database.to_string());
        }
    }
}

declare!(a_server_is_added_from_the_template: MayAddPods, MayAddObjects);
/// Fills in `template/k8s/deployment.yaml` with this name, the next database and the next port, and
/// applies it. No file is changed.
#[when(expr = "the server {string} is added from the template")]
async fn a_server_is_added_from_the_template(world: &mut World, name: String) -> StepResult {
    let (path, template) = world.stage.read_system_file(TEMPLATE_PATH).await?;
    let servers = configured_servers(&world.stage)?;
    let namespace = world.stage.redis()?.workload.namespace;

    // Choose a database and a port that no server has.
    let used_databases = servers.iter().filter_map(|server| server.database);
    let database = used_databases.fold(LAST_DOCUMENTED_DATABASE, u64::max) + 1;
    let used_ports = servers.iter().flat_map(|server| server.ports.clone());
    let port = used_ports.fold(LAST_DOCUMENTED_PORT, u64::max) + 1;

    let mut added = ManifestSet::parse(&fill(&template, &name, port, database), &path)
        .map_err(|error| cannot_fill(&error.to_string()))?;
    // This must come first, because `prepare_object` overwrites the template's own database.
    warn_about_taken_databases(world, &added, &servers)?;
    for object in &mut added.objects {
        prepare_object(object, database, &namespace)?;
    }

    // From now on, the scenario's manifests are those that the user wrote and the new objects.
    let mut set = world.stage.written_manifests()?.as_ref().clone();
    set.objects.extend(added.objects.iter().cloned());
    world.stage.adopt_set(Arc::new(set)).await?;

    // The new objects are in the manifests now, so the server can be found like any other.
    let server = find_added_server(world, &added, &path)?;
    let key = server.workload.key();
    if !server.workload.name().contains(&name) {
        return Err(cannot_fill(&format!("the name of {key} has no placeholder")));
    }
    apply_without_pods(world, &added, &key).await?;

    world.stage.note(format!(
        "{key} was made from {}, with database {database} and port {port}",
        path.display()
    ));
    world.state.get_mut::<TenantsState>().from_template = Some(key);
    Ok(())
}

/// Returns the failure that skips the scenario because the template is not understood.
fn cannot_fill(problem: &str) -> Failure {
    Failure::skipped(format!(
        "the template could not be filled in: {problem}; write its placeholders as \
         <server-name>, <port> and <redis-db>"
    ))
}

/// Warns if the template hard-codes the database of an existing server.
fn warn_about_taken_databases(
    world: &mut World,
    added: &ManifestSet,
    servers: &[workloads::ConfiguredServer],
) -> StepResult {
    for workload in added.workloads() {
        if let Some((number, place)) = workloads::database_number(added, &workload)
            && let Some(owner) = servers.iter().find(|server| server.database == Some(number))
        {
            let message = format!(
                "the template has database {number}, which belongs to {}",
                owner.workload.key()
            );
            world.warn(Failure::violated_at(place, message))?;
        }
    }
    Ok(())
}

/// Gives an object of the template its database and namespace. Fails if Kubernetes would reject it.
fn prepare_object(object: &mut Object, database: u64, namespace: &str) -> StepResult {
    set_database(object, database);

    // An object without a namespace was parsed as being in `default`. In the project, a
    // kustomization would give it one, so put it into the namespace of Redis.
    if object.namespace() == "default" {
        object.json["metadata"]["namespace"] = json!(namespace);
    }

    // The refusals are the reasons for which an API server would reject the object.
    match object.refusals().first() {
        Some(refusal) => Err(cannot_fill(&format!("{}, at {}", refusal.reason, refusal.place))),
        None => Ok(()),
    }
}

/// Returns the server with a database among the added objects.
fn find_added_server(
    world: &World,
    added: &ManifestSet,
    template_path: &Path,
) -> StepResult<workloads::ConfiguredServer> {
    for server in configured_servers(&world.stage)? {
        if added.get(&server.workload.key()).is_some() && server.database.is_some() {
            return Ok(server);
        }
    }
    Err(Failure::violated_at(
        Place::of_file(template_path),
        "the template has no workload with a Service and a REDIS_DB",
    ))
}

/// Applies the added objects, with the server's workload scaled to zero. Like the other servers, it
/// starts only when a step needs it.
async fn apply_without_pods(
    world: &mut World,
    added: &ManifestSet,
    server: &ObjectKey,
) -> StepResult {
    let mut objects = world.stage.set()?.objects.clone();
    objects.retain(|object| added.get(&object.key()).is_some());
    for workload in objects.iter_mut().filter(|object| object.key() == *server) {
        workload.json["spec"]["replicas"] = json!(0);
    }

    let applied = world.stage.target().await?.apply(&objects).await?;
    world.stage.record_also_applied(&applied);
    Ok(())
}

#[cfg(test)]
mod tests {
    #[rstest::rstest]
    #[case("mcp-<SERVER_NAME> <PORT_NUMBER> <REDIS_DB_NUMBER>", "mcp-reports 8004 3")]
    #[case("{{ .name }} ${PORT} __DB__", "reports 8004 3")]
    #[case("<<: *base\nargs: >-\n  a < 1 > <port>", "<<: *base\nargs: >-\n  a < 1 > 8004")]
    fn placeholders_are_known_by_their_words(#[case] template: &str, #[case] expected: &str) {
        assert_eq!(super::fill(template, "reports", 8004, 3), expected);
    }
}
