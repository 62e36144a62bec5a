//! The one namespace that a run was lent, where it may make none: taken while nobody's work is in
//! it, and left as it was.

use super::{
    error::{gone, holds_nothing_of_ours},
    kinds::{Kind, Kinds},
    names::RUN_LABEL,
    watches::Watches,
};
use crate::{
    base::wait::{Look, Until, at_most},
    manifest::json,
};
use anyhow::{Context as _, bail};
use kube::{
    Api,
    api::{DeleteParams, ListParams, PostParams, Preconditions},
    core::DynamicObject,
};
use serde_json::{Value, json};
use std::{collections::BTreeSet, time::Duration};

/// The object by which one run at a time has the namespace.
const MARK: &str = "redis-conformance";
/// Kinds whose objects belong to the user, or decide what a run finds.
const WORK: &[&str] = &[
    "CronJob",
    "DaemonSet",
    "Deployment",
    "Job",
    "NetworkPolicy",
    "PersistentVolumeClaim",
    "Pod",
    "PodDisruptionBudget",
    "StatefulSet",
];
/// Kinds whose objects make others or hold them, each after those that make it.
const MAKERS: &[&str] =
    &["CronJob", "DaemonSet", "Deployment", "StatefulSet", "ReplicaSet", "Job", "Pod"];
/// Nothing in a pod is needed any more. With no grace at all it would be gone for the API server
/// while its containers still run, and meet the next scenario, which has the same names.
const GRACE: u32 = 1;
/// Until what was made is gone: its claims, and what a loaded machine adds.
const GONE: Duration = Duration::from_secs(180);
/// The API server answers some dozens of requests.
const ANSWERS: Duration = Duration::from_secs(60);

/// A namespace that was lent.
#[derive(Clone, Copy)]
pub(super) struct Lent<'a> {
    pub(super) kinds: &'a Kinds,
    pub(super) namespace: &'a str,
}

/// An object that was asked to terminate.
struct Terminating<'a> {
    kind: &'a Kind,
    name: String,
    uid: String,
}

impl<'a> Lent<'a> {
    fn marks(&self) -> anyhow::Result<Api<DynamicObject>> {
        Ok(self
            .kinds
            .named("ConfigMap")
            .context("the cluster serves no ConfigMaps")?
            .api(self.namespace))
    }

    /// Takes the namespace for a run, which from then on may break everything in it.
    ///
    /// # Errors
    /// There is none of that name, another run has it, or it is not empty.
    pub(super) async fn take(&self, run: &str) -> anyhow::Result<()> {
        let namespace = self.namespace;
        let mark: DynamicObject = serde_json::from_value(json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": MARK, "labels": { RUN_LABEL: run } },
            "data": { "README": "A run of redis-conformance uses this namespace, and removes this at its end." },
        }))?;
        let marks = self.marks()?;
        match marks.create(&PostParams::default(), &mark).await {
            Ok(_) => {}
            Err(kube::Error::Api(status)) if status.is_already_exists() => {
                let there = marks
                    .get_opt(MARK)
                    .await
                    .with_context(|| format!("asking who uses namespace {namespace}"))?;
                let labels = there.and_then(|mark| mark.metadata.labels).unwrap_or_default();
                let whose = labels.get(RUN_LABEL).map_or("an unknown owner", String::as_str);
                bail!(
                    "namespace {namespace} is in use by run {whose}, as its ConfigMap {MARK} \
                     says; if that run was killed, `redis-conformance clean` removes what it left"
                );
            }
            Err(error) => {
                return Err(error).with_context(|| format!("namespace {namespace} cannot be used"));
            }
        }
        let mut work = Vec::new();
        for kind in WORK.iter().filter_map(|kind| self.kinds.named(kind)) {
            let there = kind.api(self.namespace).list(&ListParams::default()).await;
            let there = there.with_context(|| {
                format!("looking for each {} of namespace {namespace}", kind.resource.kind)
            })?;
            work.extend(there.items.into_iter().map(|object| {
                format!("{} {}", kind.resource.kind, object.metadata.name.unwrap_or_default())
            }));
        }
        let more = work.len().saturating_sub(3);
        work.truncate(3);
        if more > 0 {
            work.push(format!("{more} more"));
        }
        anyhow::ensure!(
            work.is_empty(),
            "namespace {namespace} holds {}; a run breaks what it finds: name an empty namespace \
             with --namespace",
            work.join(", ")
        );
        Ok(())
    }

    /// The run is over: nothing of it is left, and others may have the namespace.
    ///
    /// # Errors
    /// Something of it stays, and so does the mark.
    pub(super) async fn give_back(&self, run: &str) -> anyhow::Result<()> {
        self.empty(&format!("{RUN_LABEL}={run}")).await?;
        let (marks, doing) =
            (self.marks()?, || format!("giving namespace {} back", self.namespace));
        let there = marks.get_opt(MARK).await.with_context(doing)?;
        match there.filter(|mark| {
            mark.metadata.labels.iter().flatten().any(|(label, of)| label == RUN_LABEL && of == run)
        }) {
            Some(mark) => gone(
                marks.delete(MARK, &this_one(DeleteParams::default(), mark.metadata.uid)).await,
            )
            .with_context(doing),
            None => Ok(()),
        }
    }

    /// Deletes what the labels name, but for the mark, and waits until it is gone.
    ///
    /// # Errors
    /// The API server refuses it, or something stays, with what keeps it; whatever could be deleted
    /// is.
    pub(super) async fn empty(&self, labels: &str) -> anyhow::Result<()> {
        // A StatefulSet at work would recreate a claim that was just deleted.
        let makers = self.delete(labels, true).await;
        let others = self.delete(labels, false).await;
        makers.and(others)
    }

    /// Deletes makers and what they have made, or all the rest.
    async fn delete(&self, labels: &str, makers: bool) -> anyhow::Result<()> {
        let mut terminating = Vec::new();
        let is_meant = |kind: &&Kind| MAKERS.contains(&kind.resource.kind.as_str()) == makers;
        let work = async {
            let mut done = Ok(());
            for kind in self.kinds.in_namespaces().filter(is_meant) {
                // One kind that its server cannot serve keeps nobody from deleting the others.
                let each = self.delete_each(kind, labels, &mut terminating).await;
                done =
                    done.and(each.with_context(|| format!("deleting each {}", kind.resource.kind)));
            }
            if makers {
                done.and(self.end_pods(&mut terminating).await.context("ending pods"))
            } else {
                done
            }
        };
        let done = match at_most(ANSWERS, "what was made in the namespace to be deleted", work)
            .await
        {
            Some(done) => done.with_context(|| format!("emptying namespace {}", self.namespace)),
            None => {
                Err(anyhow::anyhow!("the API server did not answer within {} s", ANSWERS.as_secs()))
            }
        };
        done.and(self.gone(&terminating).await)
    }

    async fn delete_each(
        &self,
        kind: &'a Kind,
        labels: &str,
        terminating: &mut Vec<Terminating<'a>>,
    ) -> kube::Result<()> {
        let api = kind.api(self.namespace);
        let found = match api.list(&ListParams::default().labels(labels)).await {
            Err(error) if holds_nothing_of_ours(&error) => return Ok(()),
            found => found?.items,
        };
        for object in found {
            let (Some(name), Some(uid)) = (object.metadata.name, object.metadata.uid) else {
                continue;
            };
            if kind.resource.kind == "ConfigMap" && name == MARK {
                continue;
            }
            // What has an owner goes with it. The owner stays until then, so that its absence
            // proves that the rest is gone.
            if object.metadata.owner_references.is_none_or(|owners| owners.is_empty()) {
                match gone(
                    api.delete(&name, &this_one(DeleteParams::foreground(), Some(uid.clone())))
                        .await,
                ) {
                    // Controllers copy labels to what they make, as from a Service to its
                    // endpoints, and delete it themselves.
                    Err(kube::Error::Api(status)) if status.is_forbidden() => {}
                    deleted => deleted?,
                }
            }
            terminating.push(Terminating { kind, name, uid });
        }
        Ok(())
    }

    /// Ends the pods of what was asked to terminate, and those whose maker a scenario has deleted
    /// itself: they bear no labels.
    async fn end_pods(&self, terminating: &mut Vec<Terminating<'a>>) -> kube::Result<()> {
        let mut of_ours: BTreeSet<String> =
            terminating.iter().map(|terminating| terminating.uid.clone()).collect();
        let mut there: BTreeSet<String> = BTreeSet::new();
        for kind in MAKERS.iter().filter_map(|kind| self.kinds.named(kind)) {
            for object in kind.api(self.namespace).list(&ListParams::default()).await?.items {
                let (Some(name), Some(uid)) = (object.metadata.name, object.metadata.uid) else {
                    continue;
                };
                let makers = object
                    .metadata
                    .owner_references
                    .iter()
                    .flatten()
                    .filter(|owner| MAKERS.contains(&owner.kind.as_str()));
                for maker in makers {
                    if of_ours.contains(&maker.uid) || !there.contains(&maker.uid) {
                        of_ours.insert(uid.clone());
                    }
                }
                there.insert(uid.clone());
                if kind.resource.kind == "Pod" && of_ours.contains(&uid) {
                    let at_once =
                        this_one(DeleteParams::default().grace_period(GRACE), Some(uid.clone()));
                    gone(kind.api(self.namespace).delete(&name, &at_once).await)?;
                    terminating.push(Terminating { kind, name, uid });
                }
            }
        }
        Ok(())
    }

    async fn gone(&self, terminating: &[Terminating<'_>]) -> anyhow::Result<()> {
        let watch = Watches::default();
        Until::within(GONE)
            .on(watch.changes())
            .met(format!("what was made in namespace {} to be gone", self.namespace), || async {
                let mut left = Vec::new();
                for Terminating { kind, name, uid } in terminating {
                    let object = watch.get(kind, self.namespace, name).await?;
                    left.extend(
                        object
                            .filter(|object| json::text(object, "/metadata/uid") == uid)
                            .map(|object| kept(&object)),
                    );
                }
                Ok::<_, anyhow::Error>(if left.is_empty() {
                    Look::Ready(())
                } else {
                    Look::NotYet(left.join("; "))
                })
            })
            .await
    }
}

/// Deletes the object that was seen, and not another of its name.
fn this_one(parameters: DeleteParams, uid: Option<String>) -> DeleteParams {
    parameters.preconditions(Preconditions { uid, resource_version: None })
}

/// An object that stays, and who has yet to let it go.
fn kept(object: &Value) -> String {
    let finalizers: Vec<&str> =
        json::list(object, "/metadata/finalizers").iter().filter_map(Value::as_str).collect();
    let by =
        if finalizers.is_empty() { "its controller".to_owned() } else { finalizers.join(", ") };
    format!(
        "{} {} is kept by {by}",
        json::text(object, "/kind"),
        json::text(object, "/metadata/name")
    )
}
