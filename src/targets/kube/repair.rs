//! Repairs what runs left that were killed: what they had broken first, then what they had made.

use super::{
    cluster::sweep,
    journal::{self, Healing},
    kinds::Kinds,
    lent::Lent,
    nodes::Nodes,
    program::{Program, TIMEOUT},
    source,
};
use crate::{
    base::wait::{Look, Until},
    targets::DEFAULT_CLASS,
};
use anyhow::Context as _;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use std::{sync::Arc, time::Duration};

/// A control plane that gets its power back answers within half a minute; a loaded machine takes
/// longer.
const START: Duration = Duration::from_secs(120);
/// One that has power answers at once.
const ANSWER: Duration = Duration::from_secs(15);

/// What became of one thing that a run had left.
#[derive(Debug)]
pub struct Repaired {
    /// What it was, in words.
    pub what: String,
    /// Why it is still so.
    pub problem: Option<String>,
}

/// Repairs everything that is written in journals of runs that are over; a journal goes when
/// nothing in it is left. One that cannot be read keeps nobody from mending what stands in the
/// others.
///
/// # Errors
/// The journals cannot be looked for, or one not be removed.
pub async fn repair_all() -> anyhow::Result<Vec<Repaired>> {
    let mut all = Vec::new();
    for left in journal::left().await? {
        let debts = match &left.debts {
            Ok(debts) => debts,
            Err(error) => {
                let what = format!("the changes in {} are undone", left.path.display());
                all.push(Repaired { what, problem: Some(format!("{error:#}")) });
                continue;
            }
        };
        let is_whole = |healing: &Healing| matches!(healing, Healing::DeleteCluster { .. });
        // A cluster that is deleted as a whole needs no mending.
        let cluster_goes = debts.iter().any(is_whole);
        let mut repaired = Vec::new();
        for healing in debts.iter().filter(|healing| !cluster_goes || is_whole(healing)) {
            let problem =
                repair(healing, open(debts)).await.err().map(|error| format!("{error:#}"));
            repaired.push(Repaired { what: words(healing), problem });
        }
        if repaired.iter().all(|repaired| repaired.problem.is_none()) {
            left.forget()?;
        }
        all.extend(repaired);
    }
    Ok(all)
}

fn words(healing: &Healing) -> String {
    match healing {
        Healing::StartNodes { nodes } => format!(
            "{} {} started again",
            nodes.join(", "),
            if nodes.len() == 1 { "is" } else { "are" }
        ),
        Healing::Uncordon { node } => format!("node {node} takes pods again"),
        Healing::OpenLinks { node, .. } => format!("packets reach every pod on node {node} again"),
        Healing::DefaultClass { class, mark } => {
            format!(
                "storage class {class} is {} the default",
                if mark.as_deref() == Some("true") { "again" } else { "not" }
            )
        }
        Healing::DeleteCluster { tool, name } => format!("{tool} cluster {name} is deleted"),
        Healing::DeleteObjects { access, run, .. } => {
            format!("what run {run} made on context {} is deleted", access.context)
        }
    }
}

/// Repairs one thing on the cluster of these kinds, which is asked for only where it is needed;
/// what is repaired already stays as it is.
pub(super) async fn repair(
    healing: &Healing,
    kinds: impl Future<Output = anyhow::Result<Arc<Kinds>>>,
) -> anyhow::Result<()> {
    match healing {
        Healing::StartNodes { nodes } => {
            let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
            Program::find("docker")?
                .run(&[&["start"], &nodes[..]].concat(), TIMEOUT)
                .await
                .map(drop)
        }
        Healing::Uncordon { node } => {
            let kinds = kinds.await?;
            let nodes = kinds.named("Node").context("the cluster serves no nodes")?.api("");
            let patch = Patch::Merge(json!({ "spec": { "unschedulable": null } }));
            let done = nodes.patch(node, &PatchParams::default(), &patch).await;
            done.map(drop).with_context(|| format!("letting node {node} take pods again"))
        }
        Healing::OpenLinks { node, table } => {
            Ok(Nodes::by(Program::find("docker")?).unfilter(node, table).await?)
        }
        Healing::DefaultClass { class, mark } => {
            let kinds = kinds.await?;
            let classes =
                kinds.named("StorageClass").context("the cluster has no storage classes")?.api("");
            // Without a mark the annotation is taken away.
            let patch =
                Patch::Merge(json!({ "metadata": { "annotations": { DEFAULT_CLASS: mark } } }));
            let done = classes.patch(class, &PatchParams::default(), &patch).await;
            done.map(drop).with_context(|| format!("marking storage class {class}"))
        }
        Healing::DeleteCluster { tool, name } => source::delete(tool, name).await,
        Healing::DeleteObjects { run, lent, .. } => {
            let kinds = kinds.await?;
            let of_namespace = match lent {
                Some(namespace) => Lent { kinds: &kinds, namespace }.give_back(run).await,
                None => Ok(()),
            };
            of_namespace.and(sweep(&kinds, run).await)
        }
    }
}

/// Reaches the cluster on which a run owes something; one whose nodes were just started is given
/// the time that its API server takes.
async fn open(debts: &[Healing]) -> anyhow::Result<Arc<Kinds>> {
    let access = debts.iter().find_map(|debt| match debt {
        Healing::DeleteObjects { access, .. } => Some(access),
        _ => None,
    });
    let client = access.context("the journal does not say on which cluster")?.connect().await?;
    let started = debts.iter().any(|healing| matches!(healing, Healing::StartNodes { .. }));
    Until::within(if started { START } else { ANSWER })
        .every(Duration::from_secs(1))
        .met("the API server to answer", || async {
            Ok(match Kinds::discover(&client).await {
                Ok(kinds) => Look::Ready(Arc::new(kinds)),
                Err(error) => Look::NotYet(format!("{:#}", anyhow::Error::from(error))),
            })
        })
        .await
}
