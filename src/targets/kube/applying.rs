//! How a scenario applies objects to its part of a cluster: what is left out and said, what comes
//! first, and what belongs to others.

use super::{
    cluster::GONE,
    error::{broken, refused},
    images::built_image,
    kinds::Kind,
    names::RUN_LABEL,
    our_pod::pods_can_be_made,
    probe::remark,
    scenario::Scenario,
};
use crate::{
    base::{
        assumption::{self, Assumption},
        wait::{Look, Until},
    },
    manifest::{Container, Object, Place, Workload, json},
    targets::{
        Applied, Capability, Fixture, Target as _, TargetError, Unsupported, WithoutProgram,
        image::Programs,
    },
};
use futures::future::{join, join_all, try_join_all};
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Who owns the fields that we apply.
const MANAGER: &str = "redis-conformance";

impl Scenario {
    /// Applies a set: what others live in first.
    pub(super) async fn apply_all(&self, objects: &[Object]) -> Result<Applied, TargetError> {
        self.fits(objects)?;
        let mut applied = Applied::default();
        self.remember_events().await?;
        for object in objects {
            self.names.declare(
                &object.json,
                self.cluster.kinds.of(&object.json).is_none_or(|kind| kind.namespaced),
            );
        }
        // A cluster has this namespace of itself; here it is one like the others.
        if objects.iter().any(|object| object.namespace() == "default")
            && self.namespace("default").is_none()
        {
            let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "default" } });
            self.put(&Object::made(namespace, Place::default()), &BTreeSet::new(), &mut applied)
                .await?;
        }
        // Tried before the set is there, whose own policies would stand in the way.
        let (records, judged) =
            join(self.not_enforced(objects), self.judge_images(objects, &mut applied)).await;
        judged?;
        super::compose::judge(objects, &mut applied)?;
        records.into_iter().for_each(|record| applied.announce(record));
        let absent = applied.without_program.iter().map(|without| without.image.clone()).collect();
        // What others live in or name comes first; everything else may be in any order.
        let rank = |object: &&Object| match object.kind() {
            "Namespace" => 0,
            "ResourceQuota" | "LimitRange" | "StorageClass" | "PersistentVolume"
            | "PriorityClass" | "ClusterRole" | "Role" => 1,
            "ServiceAccount" | "ConfigMap" | "Secret" => 2,
            _ => 3,
        };
        let (mut ordered, made): (Vec<&Object>, Vec<_>) =
            objects.iter().partition(|object| object.made_for().is_none());
        ordered.sort_by_key(rank);
        for object in ordered {
            self.put(object, &absent, &mut applied).await?;
        }
        for object in made.into_iter().filter(|object| Workload::of(object).is_some()) {
            let poll = || async {
                Ok::<_, TargetError>(
                    self.get(&object.key())
                        .await?
                        .map_or(Look::NotYet("it is missing".into()), Look::Ready),
                )
            };
            Until::within(GONE)
                .on(self.changes())
                .met(format!("the operator to make {}", object.key()), poll)
                .await?;
        }
        let mut seen = BTreeSet::new();
        applied.remarks.retain(|remark| seen.insert(remark.clone()));
        Ok(applied)
    }

    /// What the API server takes and nobody carries out.
    async fn not_enforced(&self, objects: &[Object]) -> Vec<Assumption> {
        let records = objects.iter().map(|object| async move {
            let tried = match (object.group(), object.kind()) {
                ("networking.k8s.io", "NetworkPolicy") => self.cluster.policies().await,
                ("policy", "PodDisruptionBudget") => self.cluster.budgets().await,
                _ => return None,
            };
            remark(tried).map(|remark| ignored(object, remark))
        });
        join_all(records).await.into_iter().flatten().collect()
    }

    async fn put(
        &self,
        object: &Object,
        absent: &BTreeSet<String>,
        applied: &mut Applied,
    ) -> Result<(), TargetError> {
        let key = object.key();
        let Some(kind) = self.cluster.kinds.of(&object.json) else {
            let version = object.api_version();
            if self.cluster.kinds.has_group(version) {
                let reason =
                    format!("no matches for kind \"{}\" in version \"{version}\"", key.kind);
                return Err(TargetError::Refused {
                    key,
                    place: object.place_of("/apiVersion"),
                    reason,
                });
            }
            applied.announce(ignored(
                object,
                format!("this cluster does not know {version}, so that it is left out"),
            ));
            return Ok(());
        };
        let mut outgoing = self.names.outgoing(object.json.clone(), kind.namespaced);
        if let Some(workload) = Workload::of(object) {
            if self.cluster.given.nodes.is_some() {
                use_imported_images(&mut outgoing.object, &workload);
                applied
                    .assumed
                    .extend(self.cluster.programs.replace_commands(object, &mut outgoing.object));
            }
            name_built_images(&mut outgoing.object, &workload, &self.cluster.programs);
            leave_out(&mut outgoing.object, &workload, absent);
        }
        applied.remove_missing_exporters(object, &mut outgoing.object);
        let own =
            |at: &String| format!("{at}: the namespace in it is written as this scenario's own");
        applied.remarks.extend(outgoing.rewritten.iter().map(own));
        let name = outgoing.object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let namespace =
            outgoing.object["metadata"]["namespace"].as_str().unwrap_or_default().to_owned();
        if let Some(refusal) = misnamed(object) {
            return Err(refusal);
        }
        if key.kind == "Namespace" && self.cluster.given.lent.is_some() {
            self.held().namespaces.insert(key.name.clone());
            let left = "it is not made, nor its labels: the run has namespace";
            // One that stands in no file was never to be made as it is written.
            if !object.place.file.as_os_str().is_empty() {
                applied.announce(ignored(object, format!("{left} {name}")));
            }
            return Ok(());
        }
        if key.kind == "Namespace" {
            self.is_ours_or_new(object, kind, "", &name).await?;
            self.held().namespaces.insert(key.name.clone());
        } else if kind.namespaced {
            self.is_ours_or_new(object, kind, &namespace, &name).await?;
        } else {
            self.share(object, kind, &name).await?;
        }
        let parameters = PatchParams::apply(MANAGER).force();
        let done =
            kind.api(&namespace).patch(&name, &parameters, &Patch::Apply(&outgoing.object)).await;
        let done = done.map_err(refused(&key, &object.place, &self.names))?;
        self.watches.seen(kind, &namespace, done.metadata.resource_version.as_deref()).await?;
        if key.kind == "Namespace" { pods_can_be_made(&self.cluster, &name).await } else { Ok(()) }
    }

    /// Several scenarios may have an object that is in no namespace, if its kind keeps its name: it
    /// goes with the last of them.
    async fn share(&self, object: &Object, kind: &Kind, name: &str) -> Result<(), TargetError> {
        let users = self.cluster.users(object.kind(), name);
        let mut users = users.lock().await;
        self.is_ours_or_new(object, kind, "", name).await?;
        if self.held().objects.insert((object.kind().to_owned(), name.to_owned())) {
            *users += 1;
        }
        Ok(())
    }

    /// Where others may have an object of that name, it is not touched: in a namespace that was
    /// lent, and in none.
    async fn is_ours_or_new(
        &self,
        object: &Object,
        kind: &Kind,
        namespace: &str,
        name: &str,
    ) -> Result<(), TargetError> {
        if kind.namespaced && self.cluster.given.lent.is_none() {
            return Ok(());
        }
        let there = match kind.api(namespace).get_opt(name).await {
            // If the user may not even read it, the server reports the missing right.
            Err(kube::Error::Api(status)) if status.is_forbidden() => return Ok(()),
            there => {
                there.map_err(|error| broken(format!("looking for {}", object.key()), error))?
            }
        };
        let Some(there) = there.map(|there| kind.json(&there)) else { return Ok(()) };
        let label = there["metadata"]["labels"][RUN_LABEL].as_str();
        let why = match (label, &self.cluster.given.lent) {
            _ if self.names.is_ours(&there) => return Ok(()),
            (Some(run), None) if run == self.cluster.run => {
                return self.stays(object, kind, name).await;
            }
            (Some(run), Some(lent)) if run == self.cluster.run => {
                format!("an earlier scenario has left one in namespace {lent}")
            }
            (_, Some(lent)) => format!(
                "namespace {lent} already has one; name an empty namespace with --namespace"
            ),
            (Some(run), None) => format!("the cluster has {name} already, of run {run}"),
            (None, None) => format!("the cluster has {name} already"),
        };
        Err(broken(format!("applying {} ({})", object.key(), object.place), anyhow::anyhow!(why)))
    }

    /// Waits while another scenario's object is going: what were applied to it would go as well.
    async fn stays(&self, object: &Object, kind: &Kind, name: &str) -> Result<(), TargetError> {
        Until::within(GONE)
            .on(self.changes())
            .met(format!("{} of an earlier scenario to be gone", object.key()), || async {
                let there = self.watches.get(kind, "", name).await?;
                let is_going =
                    there.is_some_and(|there| !there["metadata"]["deletionTimestamp"].is_null());
                Ok(if is_going { Look::NotYet("it is going".into()) } else { Look::Ready(()) })
            })
            .await
    }

    /// Events live on after what they are about: in a namespace that was lent those are left out
    /// that were there before.
    async fn remember_events(&self) -> Result<(), TargetError> {
        let Some(namespace) =
            self.cluster.given.lent.as_ref().filter(|_| self.held().namespaces.is_empty())
        else {
            return Ok(());
        };
        let events = self.watches.list(self.cluster.kind("Event")?, namespace).await?;
        self.held()
            .events_before
            .extend(events.iter().map(|event| json::text(event, "/metadata/uid").to_owned()));
        Ok(())
    }

    /// Whether what the manifests speak of has room in the one namespace that was lent.
    fn fits(&self, objects: &[Object]) -> Result<(), Unsupported> {
        let Some(lent) = &self.cluster.given.lent else { return Ok(()) };
        let reason =
            || format!("the run has namespace {lent} alone; without --namespace it makes its own");
        for object in objects {
            let of_the_cluster =
                self.cluster.kinds.of(&object.json).is_some_and(|kind| !kind.namespaced)
                    && object.kind() != "Namespace";
            let of_each = matches!(
                (object.kind(), object.name()),
                ("ServiceAccount", "default") | ("ConfigMap", "kube-root-ca.crt")
            );
            let why =
                if of_the_cluster { "is in no namespace" } else { "exists in every namespace" };
            if of_the_cluster || of_each {
                let field = format!("{} at {}, which {why}", object.key(), object.place);
                return Err(Unsupported { capability: Capability::Field(field), reason: reason() });
            }
        }
        let mut namespaces = self.held().namespaces.clone();
        let own = |object: &Object| {
            if object.kind() == "Namespace" {
                object.name().to_owned()
            } else {
                object.namespace().to_owned()
            }
        };
        namespaces.extend(objects.iter().map(own).filter(|name| !name.is_empty()));
        if namespaces.len() < 2 {
            return Ok(());
        }
        let all = namespaces.into_iter().collect::<Vec<_>>().join(", ");
        Err(Unsupported {
            capability: Capability::Field(format!("namespaces {all}")),
            reason: reason(),
        })
    }

    /// Containers that cannot run since the cluster has no such image, and those that run a fixture
    /// of ours.
    async fn judge_images(
        &self,
        objects: &[Object],
        applied: &mut Applied,
    ) -> Result<(), TargetError> {
        let containers: Vec<_> = objects
            .iter()
            .filter_map(Workload::of)
            .flat_map(|workload| workload.containers())
            .collect();
        let judged = try_join_all(containers.iter().map(|container| async move {
            let image = container.json["image"].as_str().unwrap_or_default();
            let policy = container.json["imagePullPolicy"].as_str().unwrap_or_default();
            let there = self.cluster.has_image(image, policy).await?;
            Ok::<_, TargetError>((container, image, there))
        }))
        .await?;
        for (container, image, there) in judged {
            let owner = container.workload.object.key();
            match there {
                Ok(fixture) => {
                    applied.fixtures.extend(
                        fixture.map(|program| Fixture { owner, program: program.to_owned() }),
                    );
                    self.cluster.record_origin(image, fixture.is_some(), applied);
                }
                Err(reason) if Programs::is_redis(image) => {
                    return Err(Unsupported {
                        capability: Capability::Program(image.into()),
                        reason,
                    }
                    .into());
                }
                Err(reason) => {
                    let (container, image) = (container.name().to_owned(), image.to_owned());
                    applied.without_program.push(WithoutProgram {
                        owner,
                        container,
                        image,
                        reason: Some(reason),
                    });
                }
            }
        }
        applied.without_program.sort();
        applied.without_program.dedup();
        Ok(())
    }
}

fn ignored(object: &Object, why: impl std::fmt::Display) -> Assumption {
    Assumption::harmless(
        assumption::Kind::Ignored,
        object.subject(),
        format!("{} at {}: {why}", object.key(), object.place),
    )
}

/// Gives the images that Compose has built the names that they have in Docker.
fn name_built_images(outgoing: &mut Value, workload: &Workload<'_>, programs: &Programs) {
    for container in workload.containers() {
        if let Some(built) = built_image(json::text(container.json, "/image"), programs)
            && let Some(container) = outgoing.pointer_mut(&container.pointer)
        {
            container["image"] = built.name().into();
        }
    }
}

/// With `Always`, the default for `latest` and for no tag, the kubelet would ask a registry in
/// place of the image that the run imported.
fn use_imported_images(outgoing: &mut Value, workload: &Workload<'_>) {
    for container in workload.containers() {
        // The API server must still see a misspelt policy.
        let may_pull = matches!(json::text(container.json, "/imagePullPolicy"), "" | "Always");
        if may_pull && let Some(container) = outgoing.pointer_mut(&container.pointer) {
            container["imagePullPolicy"] = "IfNotPresent".into();
        }
    }
}

/// Does not start what the cluster has no image of: pods of which nothing could run are not asked
/// for, and of the others a kubelet does not try to pull repeatedly, during which it does little
/// else.
fn leave_out(outgoing: &mut Value, workload: &Workload<'_>, absent: &BTreeSet<String>) {
    let is_absent = |container: &Container<'_>| {
        absent.contains(container.json["image"].as_str().unwrap_or_default())
    };
    let (out, left): (Vec<_>, Vec<_>) = workload.containers().partition(is_absent);
    if left.iter().all(|container| container.init)
        && matches!(workload.object.kind(), "Deployment" | "StatefulSet" | "ReplicaSet")
    {
        outgoing["spec"]["replicas"] = 0.into();
    }
    for container in out {
        if let Some(container) = outgoing.pointer_mut(&container.pointer) {
            container["imagePullPolicy"] = "Never".into();
        }
    }
}

/// What an API server would say of a name that cannot stand in a URL (RFC 3986, `pchar`), so that
/// none can be asked.
fn misnamed(object: &Object) -> Option<TargetError> {
    if object
        .name()
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@".contains(&byte))
    {
        return None;
    }
    let refusal =
        object.refusals().into_iter().find(|refusal| refusal.pointer == "/metadata/name")?;
    Some(TargetError::Refused { key: object.key(), place: refusal.place, reason: refusal.reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(Value::Null, "IfNotPresent")]
    #[case(json!("Always"), "IfNotPresent")]
    #[case(json!("Never"), "Never")]
    #[case(json!("Often"), "Often")]
    fn no_container_pulls_an_imported_image(#[case] written: Value, #[case] applied: &str) {
        let containers = json!([{ "name": "redis", "image": "redis", "imagePullPolicy": written }]);
        let mut pod = json!({ "apiVersion": "v1", "kind": "Pod", "spec": { "initContainers": containers, "containers": containers } });
        let object = Object::made(pod.clone(), Place::default());
        use_imported_images(&mut pod, &Workload::of(&object).expect("a workload"));
        assert_eq!(pod["spec"]["initContainers"][0]["imagePullPolicy"], applied);
        assert_eq!(pod["spec"]["containers"][0]["imagePullPolicy"], applied);
    }
}
