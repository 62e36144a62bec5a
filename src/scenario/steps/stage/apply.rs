//! Applies objects, and before them what they use and no file holds.

use crate::{
    base::assumption::{Assumption, Kind},
    manifest::{Object, ObjectKey, Place},
    report::NOT_STARTED,
    scenario::steps::{
        Failure, Step, needs_applications,
        stage::{Stage, assumed, changes, exporters, obstacles::needed},
    },
    targets::{Applied, Refusal, TargetError, WithoutProgram, apply_accepted},
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl Stage {
    /// Applies objects, and before them the namespaces and storage classes that they use and that
    /// nothing makes; in a place that others share once for all of them.
    pub(crate) async fn apply(&mut self, objects: &[Object]) -> Step {
        if self.set.is_some() {
            self.needs_real_configuration()?;
        }
        let objects: &[Object] = &objects
            .iter()
            .filter(|object| self.is_applied(&object.key()))
            .cloned()
            .collect::<Vec<_>>();
        if let Some(read) = &self.as_read {
            self.assumed.extend(changes::between(read, objects));
        }
        let applied = match self.places.applied(&self.case) {
            None => self.apply_with_namespaces(objects).await?,
            Some(common) => {
                let first = common.get_or_try_init(|| async {
                    Ok::<_, Failure>((objects.to_vec(), self.apply_with_namespaces(objects).await?))
                });
                let (theirs, applied) = first.await?;
                if !theirs
                    .iter()
                    .map(|object| &object.json)
                    .eq(objects.iter().map(|object| &object.json))
                {
                    return Err(Failure::broken(
                        "scenarios that are tagged @shared apply the same manifests, and this one \
                         others",
                    ));
                }
                applied.clone()
            }
        };
        self.assumed.extend(assumed::of_applied(self, &applied, objects));
        self.applied = Some(applied);
        Ok(())
    }

    async fn apply_with_namespaces(&mut self, objects: &[Object]) -> Step<Applied> {
        let target = self.target().await?;
        let mut all = self.namespaces_in_no_file(objects).await?;
        all.extend(self.classes_in_no_file(objects).await?);
        all.extend(self.with_servers_stopped(objects)?);
        let crashing = self.exporters_to_leave_out();
        let all = exporters::without(all, &crashing);
        let mut applied = target.apply(&all).await?;
        self.remark_on(&applied, &all);
        for WithoutProgram { owner, container, .. } in &crashing {
            self.case.subject.remark(format!(
                "{owner}, container {container}, does not start and was left out to test the \
                 rest; on a cluster it keeps its pod from being ready"
            ));
        }
        applied.without_program.extend(crashing);
        Ok(applied)
    }

    /// Applies objects as `kubectl` does, which goes on when one is refused. Only the refusal of
    /// `required` is a failure.
    pub(in crate::scenario::steps) async fn apply_what_is_accepted(
        &mut self,
        objects: &[Object],
        required: &ObjectKey,
    ) -> Step {
        self.needs_real_configuration()?;
        let (target, mut all) = (self.target().await?, self.namespaces_in_no_file(objects).await?);
        all.extend_from_slice(objects);
        let (applied, refusals) = apply_accepted(target.as_ref(), all.clone()).await?;
        for Refusal { key, place, reason } in refusals {
            if key == *required {
                return Err(Failure::from(TargetError::Refused {
                    key,
                    place: place.clone(),
                    reason,
                })
                .standing_at([place]));
            }
            let text = format!(
                "{key} ({place}) was left out, because the API server refuses it: {reason}"
            );
            assumed::announce(self, Assumption::harmless(Kind::Removed, key.to_string(), text));
            self.refused.push(Refusal { key, place, reason });
        }
        self.was_applied(&applied, &all);
        Ok(())
    }

    /// Takes over what the engine applied.
    pub(in crate::scenario::steps) fn was_applied(&mut self, applied: &Applied, all: &[Object]) {
        self.remark_on(applied, all);
        self.assumed.extend(assumed::of_applied(self, applied, all));
        self.applied = Some(applied.clone());
    }

    /// Reports what the target accepted and does not run.
    pub(in crate::scenario::steps) fn remark_on(&self, applied: &Applied, all: &[Object]) {
        for remark in self.condensed(&applied.remarks) {
            self.case.subject.remark(remark);
        }
        let needed: Vec<(ObjectKey, String)> = match (self.set(), self.roles(), self.redis()) {
            (Ok(set), Ok(roles), Ok(redis)) => needed(&set, &roles, &redis)
                .iter()
                .map(|needed| (redis.workload.clone(), needed.name().to_owned()))
                .collect(),
            _ => Vec::new(),
        };
        for without in &applied.without_program {
            let WithoutProgram { owner, container, image, reason } = without;
            // A step that starts such a workload says so itself.
            if all
                .iter()
                .any(|object| object.json["spec"]["replicas"] == 0 && object.key() == *owner)
            {
                continue;
            }
            // Without them no step goes on, and the first says why.
            if reason.is_some()
                && needed.iter().any(|(workload, name)| workload == owner && name == container)
            {
                continue;
            }
            let reason = reason.clone().unwrap_or_else(|| {
                format!(
                    "nothing here stands for its image; in redis-conformance.yaml:  images: {{ \
                     \"{image}\": /path/to/program }}"
                )
            });
            self.case
                .subject
                .remark(format!("{owner}, container {container}{NOT_STARTED}{reason}"));
        }
    }

    /// The objects, without pods for the workloads that a later step starts.
    fn with_servers_stopped(&self, objects: &[Object]) -> Step<Vec<Object>> {
        let mut objects = objects.to_vec();
        let Some(set) = &self.set else { return Ok(objects) };
        let (roles, mut stopped) = (self.roles()?, self.services_run_as_jobs()?);
        if !self.names_an_application() {
            stopped.extend(
                self.built_ins()
                    .systems()
                    .flat_map(|system| (system.started_on_demand)(set, &roles)),
            );
        }
        for object in objects.iter_mut().filter(|object| stopped.contains(&object.key())) {
            object.json["spec"]["replicas"] = json!(0);
        }
        Ok(objects)
    }

    /// Whether a step names a workload or sends to a Service. That application may need any other,
    /// so all start with Redis.
    fn names_an_application(&self) -> bool {
        let names_one = self.case.scenario.steps.iter().any(needs_applications);
        // The steps of a built-in system start its example servers when they need them. A team's
        // steps cannot.
        !self.case.is_built_in() && (names_one || self.has_own_code())
    }

    /// Whether the objects or the cluster hold something of no namespace.
    async fn has(&mut self, objects: &[Object], kind: &str, name: &str) -> Step<bool> {
        let in_a_file = objects.iter().any(|object| object.kind() == kind && object.name() == name);
        Ok(in_a_file || self.live(kind, "", name).await?.is_some())
    }

    /// The namespaces that the objects use and that neither they nor the cluster have.
    pub(in crate::scenario::steps) async fn namespaces_in_no_file(
        &mut self,
        objects: &[Object],
    ) -> Step<Vec<Object>> {
        let used: BTreeSet<&str> =
            objects.iter().map(Object::namespace).filter(|name| !name.is_empty()).collect();
        let mut made = Vec::new();
        for name in used {
            if self.has(objects, "Namespace", name).await? {
                continue;
            }
            assumed::announce(self, made_for_run(format!("namespace {name}")));
            let json =
                json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } });
            made.push(Object::made(json, Place::default()));
        }
        Ok(made)
    }

    /// The storage classes that claims name and that neither the objects nor the cluster have.
    async fn classes_in_no_file(&mut self, objects: &[Object]) -> Step<Vec<Object>> {
        let mut made = Vec::new();
        let absent = self.absent_class.clone();
        let is_wanted =
            |class: &&str| absent.as_deref() != Some(*class) && !has_volume_of(objects, class);
        let named: BTreeSet<&str> = classes(objects).filter(is_wanted).collect();
        for name in named {
            if self.has(objects, "StorageClass", name).await? {
                continue;
            }
            self.target().await?.capability(crate::targets::Capability::StorageClasses).await?;
            assumed::announce(self, made_for_run(format!("storage class {name}")));
            made.push(self.class(name).await?);
        }
        Ok(made)
    }

    /// A storage class of that name, made like one that the cluster has.
    pub(in crate::scenario::steps) async fn class(&mut self, name: &str) -> Step<Object> {
        let classes = self.target().await?.list("StorageClass", None).await?;
        let like = classes
            .first()
            .ok_or_else(|| Failure::broken("the cluster has no storage class to start from"))?;
        let json = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": name },
            "provisioner": like["provisioner"], "volumeBindingMode": "WaitForFirstConsumer", "reclaimPolicy": "Delete",
        });
        Ok(Object::made(json, Place::default()))
    }
}

fn made_for_run(subject: String) -> Assumption {
    let text = format!("{subject} is in no file; it was made for this run");
    Assumption::harmless(Kind::Invented, subject, text)
}

/// The storage classes that claims and templates of claims name.
pub(super) fn classes(objects: &[Object]) -> impl Iterator<Item = &str> {
    let of_claims = objects
        .iter()
        .filter(|object| object.kind() == "PersistentVolumeClaim")
        .map(|claim| &claim.json);
    let templates = objects
        .iter()
        .flat_map(|object| {
            object.json.pointer("/spec/volumeClaimTemplates").and_then(Value::as_array)
        })
        .flatten();
    let prepared =
        |claim: &&Value| claim["spec"]["volumeName"].as_str().is_some_and(|name| !name.is_empty());
    let named = of_claims.chain(templates).filter(move |claim| !prepared(claim));
    named
        .filter_map(|claim| claim["spec"]["storageClassName"].as_str())
        .filter(|class| !class.is_empty())
}

/// Whether a volume of the objects waits for claims of the class, which then need not exist.
fn has_volume_of(objects: &[Object], class: &str) -> bool {
    objects.iter().any(|object| {
        object.kind() == "PersistentVolume" && object.json["spec"]["storageClassName"] == class
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        manifest::ManifestSet,
        report::evidence::{Clock, Store},
        scenario::case::{Case, Places, Provider},
        targets::{Target, fake::Fake},
    };
    use async_trait::async_trait;
    use std::sync::Arc;

    struct Fakes;

    #[async_trait]
    impl Provider for Fakes {
        async fn start(&self, _name: &str, _alone: bool) -> Result<Arc<dyn Target>, TargetError> {
            Ok(Arc::new(Fake::default()))
        }
    }

    #[tokio::test]
    async fn who_shares_a_deployment_and_applies_other_manifests_is_told() {
        let folder = tempfile::tempdir().expect("a folder");
        let store = Store::open(folder.path(), "r", Clock::start()).expect("opens");
        let cases = ["a", "b", "c"].map(|scenario| Case::sample(scenario, &["shared"]));
        let places = Arc::new(Places::of(Arc::new(Fakes), &cases));
        let mut applied = Vec::new();
        for (case, policy) in cases.into_iter().zip(["noeviction", "noeviction", "allkeys-lru"]) {
            let evidence = store.scenario(&case.guarantee, &case.slug(), 1).expect("a folder");
            let map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "redis" }, "data": { "policy": policy } });
            let mut stage = Stage::new(case, Arc::clone(&places), evidence);
            applied.push(stage.apply(&[Object::made(map, Place::default())]).await);
        }
        let [Ok(()), Ok(()), Err(refused)] = &applied[..] else { panic!("{applied:?}") };
        assert!(format!("{refused:?}").contains("apply the same manifests"), "{refused:?}");
    }

    #[test]
    fn the_classes_that_claims_name_are_known() {
        let text = "apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: a }
spec: { storageClassName: gp2 }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: b }
spec: { storageClassName: '' }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: c }
spec: { storageClassName: manual, volumeName: v }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: d }
spec: { volumeClaimTemplates: [{ metadata: { name: e }, spec: { storageClassName: fast } }] }
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: f }
spec: { storageClassName: fast }
";
        let set = ManifestSet::parse(text, "a.yaml").expect("manifests");
        assert_eq!(classes(&set.objects).collect::<Vec<_>>(), ["gp2", "fast"]);
        assert!(has_volume_of(&set.objects, "fast") && !has_volume_of(&set.objects, "gp2"));
    }
}
