//! Cleans up after killed runs, for the command `clean`.
//!
//! This module applies the entries of their journals, newest first: it undoes the faults, then
//! deletes what the run created.

use super::{
    cluster::delete_run_objects,
    error::readable,
    existing_namespace::ExistingNamespace,
    journal::{self, RepairAction},
    kinds::ServedKinds,
    nodes::Nodes,
    program::{HostProgram, QUICK_COMMAND_TIMEOUT},
    source,
};
use anyhow::Context as _;
use kube::{
    Client,
    api::{Patch, PatchParams},
};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_target::DEFAULT_CLASS;
use serde_json::json;
use std::{sync::Arc, time::Duration};

/// How long to wait for an API server whose node was just started. It usually answers within half a
/// minute, but takes longer on a loaded machine.
const RESTARTED_SERVER_TIMEOUT: Duration = Duration::from_secs(120);
/// How long to wait for an API server that kept running, and so should answer at once.
const RUNNING_SERVER_TIMEOUT: Duration = Duration::from_secs(15);

/// The outcome of undoing one change that a killed run left behind.
#[derive(Debug)]
pub struct Repaired {
    /// A description of the repair, such as "kind cluster test is deleted".
    pub what: String,
    /// Why the repair failed, or `None` if it succeeded.
    pub problem: Option<String>,
}

/// Undoes all changes in the journals of runs that have ended.
///
/// A journal is removed once all its changes are undone. An unreadable journal is reported as a
/// problem, and the others are still processed.
///
/// # Errors
/// The journals cannot be listed, or one of them cannot be removed.
pub async fn repair_all() -> anyhow::Result<Vec<Repaired>> {
    let mut all_outcomes = Vec::new();
    for abandoned in journal::lock_abandoned_journals().await? {
        let entries = match &abandoned.repairs {
            Ok(entries) => entries,
            Err(error) => {
                let description = format!("the changes in {} are undone", abandoned.path.display());
                all_outcomes
                    .push(Repaired { what: description, problem: Some(format!("{error:#}")) });
                continue;
            }
        };

        let outcomes = repair_entries(entries).await;
        if outcomes.iter().all(|outcome| outcome.problem.is_none()) {
            abandoned.remove()?;
        }
        all_outcomes.extend(outcomes);
    }
    Ok(all_outcomes)
}

/// Applies the pending entries of one journal.
async fn repair_entries(entries: &[RepairAction]) -> Vec<Repaired> {
    let will_delete_cluster = entries.iter().any(deletes_cluster);

    let mut outcomes = Vec::new();
    for entry in entries {
        // A cluster that is deleted as a whole needs no other repairs.
        if will_delete_cluster && !deletes_cluster(entry) {
            continue;
        }
        // The connection is not awaited here. Some repairs, such as starting the nodes, must work
        // while the API server is down.
        let connection = connect(entries);
        let result = repair(entry, connection).await;
        let problem = result.err().map(|error| format!("{:#}", readable(error)));
        outcomes.push(Repaired { what: describe(entry), problem });
    }
    outcomes
}

fn deletes_cluster(entry: &RepairAction) -> bool {
    matches!(entry, RepairAction::DeleteCluster { .. })
}

/// Describes the state after a journal entry has been applied.
fn describe(entry: &RepairAction) -> String {
    match entry {
        RepairAction::StartNodes { nodes } => {
            let verb = if nodes.len() == 1 { "is" } else { "are" };
            format!("{} {verb} started again", nodes.join(", "))
        }
        RepairAction::Uncordon { node } => format!("node {node} takes pods again"),
        RepairAction::OpenLinks { node, .. } => {
            format!("packets reach every pod on node {node} again")
        }
        RepairAction::DefaultClass { class, mark: annotation } => {
            let was_default = annotation.as_deref() == Some("true");
            let again_or_not = if was_default { "again" } else { "not" };
            format!("storage class {class} is {again_or_not} the default")
        }
        RepairAction::DeleteCluster { tool, name } => format!("{tool} cluster {name} is deleted"),
        RepairAction::DeleteObjects { access, run, .. } => {
            format!("what run {run} made on context {} is deleted", access.context)
        }
    }
}

/// Applies one journal entry. Applying it a second time changes nothing.
///
/// `kinds` gives access to the cluster's API. It is only awaited if the repair needs that API.
pub(super) async fn repair(
    entry: &RepairAction,
    kinds: impl Future<Output = anyhow::Result<Arc<ServedKinds>>>,
) -> anyhow::Result<()> {
    match entry {
        RepairAction::StartNodes { nodes } => {
            let mut arguments = vec!["start"];
            arguments.extend(nodes.iter().map(String::as_str));
            HostProgram::find("docker")?.run(&arguments, QUICK_COMMAND_TIMEOUT).await.map(drop)
        }
        RepairAction::Uncordon { node } => {
            let kinds = kinds.await?;
            uncordon(&kinds, node).await
        }
        RepairAction::OpenLinks { node, table } => {
            let nodes = Nodes::new(HostProgram::find("docker")?);
            Ok(nodes.delete_table(node, table).await?)
        }
        RepairAction::DefaultClass { class, mark: annotation } => {
            let kinds = kinds.await?;
            restore_default_annotation(&kinds, class, annotation.as_deref()).await
        }
        RepairAction::DeleteCluster { tool, name } => source::delete(tool, name).await,
        RepairAction::DeleteObjects { run: run_id, lent: existing_namespace, .. } => {
            let kinds = kinds.await?;
            // A run with `--namespace` has used an existing namespace, which must stay. Releasing
            // it deletes the run's objects in it, and the lock that keeps other runs out.
            let namespace_result = match existing_namespace {
                Some(namespace) => {
                    ExistingNamespace { kinds: &kinds, namespace }.release(run_id).await
                }
                None => Ok(()),
            };
            let cluster_result = delete_run_objects(&kinds, run_id).await;
            namespace_result.and(cluster_result)
        }
    }
}

async fn uncordon(kinds: &ServedKinds, node: &str) -> anyhow::Result<()> {
    let nodes = kinds.named("Node").context("the cluster serves no nodes")?.api("");
    let patch = Patch::Merge(json!({ "spec": { "unschedulable": null } }));
    nodes
        .patch(node, &PatchParams::default(), &patch)
        .await
        .with_context(|| format!("letting node {node} take pods again"))?;
    Ok(())
}

/// Sets the annotation that marks a storage class as the default. A `value` of `None` removes it.
async fn restore_default_annotation(
    kinds: &ServedKinds,
    class: &str,
    value: Option<&str>,
) -> anyhow::Result<()> {
    let classes =
        kinds.named("StorageClass").context("the cluster has no storage classes")?.api("");
    let patch = Patch::Merge(json!({ "metadata": { "annotations": { DEFAULT_CLASS: value } } }));
    classes
        .patch(class, &PatchParams::default(), &patch)
        .await
        .with_context(|| format!("marking storage class {class}"))?;
    Ok(())
}

/// Connects to the cluster that a journal's entries name, and waits until its API server answers.
async fn connect(entries: &[RepairAction]) -> anyhow::Result<Arc<ServedKinds>> {
    // Only the entry that deletes the run's objects has the kubeconfig and the context.
    let access = entries.iter().find_map(|entry| match entry {
        RepairAction::DeleteObjects { access, .. } => Some(access),
        _ => None,
    });
    let client = access.context("the journal does not say on which cluster")?.connect().await?;

    let starts_nodes = entries.iter().any(|entry| matches!(entry, RepairAction::StartNodes { .. }));
    let timeout = if starts_nodes { RESTARTED_SERVER_TIMEOUT } else { RUNNING_SERVER_TIMEOUT };
    Until::within(timeout)
        .every(Duration::from_secs(1))
        .met("the API server to answer", || poll_api_server(&client))
        .await
}

async fn poll_api_server(client: &Client) -> anyhow::Result<Look<Arc<ServedKinds>>> {
    match ServedKinds::discover(client).await {
        Ok(kinds) => Ok(Look::Ready(Arc::new(kinds))),
        Err(error) => Ok(Look::NotYet(format!("{:#}", readable(error.into())))),
    }
}
