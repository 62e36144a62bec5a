//! Adds a server from the tree's template by the document's steps, for trees without a runbook.

use super::tenants::Register;
use crate::{
    manifest::{ManifestSet, Object, Place, words},
    plan::spec::declare,
    scenario::steps::{Failure, Step, World},
    systems::mcp::workloads,
};
use cucumber::when;
use serde_json::json;
use std::sync::Arc;

pub(in crate::systems::mcp) const TEMPLATE: &str = "template/k8s/deployment.yaml";

/// Replaces `<NAME>`, `{{NAME}}`, `${NAME}` and `__NAME__`, by what each name mentions.
fn fill(template: &str, server: &str, port: u64, database: u64) -> String {
    let value = |name: &str| {
        let mentions =
            |wanted: &[&str]| words(name).iter().any(|word| wanted.contains(&word.as_str()));
        let is_name = name.contains(char::is_alphabetic)
            && name.chars().all(|letter| letter.is_alphanumeric() || "-_. ".contains(letter));
        is_name.then(|| {
            match (
                mentions(&["port"]),
                mentions(&["db", "database", "number", "n"]),
                mentions(&["namespace"]),
            ) {
                (true, ..) => port.to_string(),
                (_, true, _) => database.to_string(),
                (.., true) => "mcp".to_owned(),
                _ => server.to_owned(),
            }
        })
    };
    [("<", ">"), ("{{", "}}"), ("${", "}"), ("__", "__")].into_iter().fold(
        template.to_owned(),
        |text, (open, close)| {
            let (mut filled, mut rest) = (String::new(), text.as_str());
            while let Some((before, after)) = rest.split_once(open) {
                let placeholder =
                    after.split_once(close).and_then(|(name, after)| Some((value(name)?, after)));
                let (replacement, after) = placeholder.unwrap_or((open.to_owned(), after));
                filled = filled + before + &replacement;
                rest = after;
            }
            filled + rest
        },
    )
}

/// Sets `REDIS_DB` wherever the object has it.
fn set_database(object: &mut Object, database: u64) {
    let containers = object.items_at("/spec/template/spec/containers");
    let variables = containers.flat_map(|(container, _)| {
        object.items_at(&format!("{container}/env")).collect::<Vec<_>>()
    });
    let pointers: Vec<String> = variables
        .filter(|(_, variable)| variable["name"] == "REDIS_DB")
        .map(|(pointer, _)| pointer + "/value")
        .collect();
    for pointer in pointers.iter().map(String::as_str).chain(["/data/REDIS_DB"]) {
        if let Some(value) = object.json.pointer_mut(pointer) {
            *value = json!(database.to_string());
        }
    }
}

declare!(a_server_is_added_from_the_template: MayAddPods, MayAddObjects);
/// Fills in `template/k8s/deployment.yaml` with this name, the next database and the next port, and
/// applies it. No file is changed.
#[when(expr = "the server {string} is added from the template")]
async fn a_server_is_added_from_the_template(world: &mut World, name: String) -> Step {
    let (path, template) = world.stage.tree_file(TEMPLATE).await?;
    let (servers, namespace) = (world.stage.databases()?, world.stage.redis()?.workload.namespace);
    let database = servers.iter().filter_map(|server| server.database).fold(2, u64::max) + 1;
    let port = servers.iter().flat_map(|server| server.ports.clone()).fold(8003, u64::max) + 1;
    let unfilled = |problem: String| {
        Failure::skipped(format!(
            "the template could not be filled in: {problem}; write its placeholders as \
             <server-name>, <port> and <redis-db>"
        ))
    };
    let mut added = ManifestSet::parse(&fill(&template, &name, port, database), &path)
        .map_err(|error| unfilled(error.to_string()))?;
    for (number, place) in
        added.workloads().filter_map(|workload| workloads::database(&added, &workload))
    {
        if let Some(server) = servers.iter().find(|server| server.database == Some(number)) {
            world.warn(Failure::violated_at(
                place,
                format!(
                    "the template has database {number}, which belongs to {}",
                    server.workload.key()
                ),
            ))?;
        }
    }
    for object in &mut added.objects {
        set_database(object, database);
        // A kustomization would add the namespace.
        if object.namespace() == "default" {
            object.json["metadata"]["namespace"] = json!(namespace);
        }
        if let Some(refusal) = object.refusals().first() {
            return Err(unfilled(format!("{}, at {}", refusal.reason, refusal.place)));
        }
    }
    let mut set = world.stage.written()?.as_ref().clone();
    set.objects.extend(added.objects.iter().cloned());
    world.stage.adopt_set(Arc::new(set)).await?;
    let is_new = |key| added.get(&key).is_some();
    let Some(server) = world
        .stage
        .databases()?
        .into_iter()
        .find(|server| is_new(server.workload.key()) && server.database.is_some())
    else {
        return Err(Failure::violated_at(
            Place::of_file(&path),
            "the template has no workload with a Service and a REDIS_DB",
        ));
    };
    if !server.workload.name().contains(&name) {
        return Err(unfilled(format!("the name of {} has no placeholder", server.workload.key())));
    }
    let mut objects = world.stage.set()?.objects.clone();
    objects.retain(|object| is_new(object.key()));
    for workload in objects.iter_mut().filter(|object| object.key() == server.workload.key()) {
        workload.json["spec"]["replicas"] = json!(0);
    }
    let applied = world.stage.target().await?.apply(&objects).await?;
    world.stage.also_applied(&applied);
    world.stage.note(format!(
        "{} was made from {}, with database {database} and port {port}",
        server.workload.key(),
        path.display()
    ));
    world.state.get_mut::<Register>().from_template = Some(server.workload.key());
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
