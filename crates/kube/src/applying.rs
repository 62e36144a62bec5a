//! Applies a scenario's manifests to the cluster.
//!
//! Several scenarios may share the cluster, so objects get the scenario's own names. They are
//! applied in dependency order. Anything that the cluster cannot run or does not enforce is
//! recorded in [`Applied`], often as an assumption. Objects that belong to other users of the
//! cluster are never overwritten.
//!
//! `cluster.info.lent` is the existing namespace to which `--namespace` confines the run, if any.

use super::{
    cluster::{DELETION_TIMEOUT, ImageAvailability},
    error::{classify_request_error, cluster_failure, is_denied_by_rbac},
    fence::hold,
    guest::without_permission,
    helper_pod::wait_for_namespace_setup,
    images::built_image,
    kinds::ServedKind,
    names::RUN_LABEL,
    network, older_cluster,
    probe::enforcement_remark,
    scenario::ClusterScenario,
};
use futures::future::{join_all, join3, try_join_all};
use kube::api::{DynamicObject, Patch, PatchParams};
use redis_conformance_base::{
    assumption,
    assumption::Assumption,
    capability::Capability,
    wait::{Look, Until},
};
use redis_conformance_images::Programs;
use redis_conformance_manifest::{Container, Object, Place, Workload, json};
use redis_conformance_target::{
    Applied, Fixture, InactiveReason, Target as _, TargetError, Unsupported, WithoutProgram,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Our name in server-side apply, which owns the fields that we set.
const FIELD_MANAGER: &str = "redis-conformance";
/// The position of workloads, and of all other kinds that no object needs before it is applied.
const LAST_RANK: u8 = 3;

impl ClusterScenario {
    /// Applies the objects, and waits for the workloads that an operator creates from them.
    pub(super) async fn apply_all(&self, objects: &[Object]) -> Result<Applied, TargetError> {
        let mut applied = Applied::default();
        let objects = self.confine(objects, &mut applied).await?;
        self.check_fits_existing_namespace(&objects)?;
        self.remember_earlier_events().await?;
        if self.cluster.is_existing() {
            self.cluster.pull_secrets().add(&objects);
            self.cluster.require_client_image().await?;
            self.choose_pull_secrets(&objects, &mut applied);
        }
        let objects = &self.admit_to_network(objects, &mut applied)?;

        self.declare_names(objects);
        self.create_default_namespace(objects, &mut applied).await?;

        // These checks may start helper pods. They come before the objects are applied, because the
        // manifests' own policies would get in the way of those pods.
        let (closed_network, unenforced, images_checked) = join3(
            self.cluster.closed_network(),
            self.probe_enforcement(objects),
            self.prepare_images(objects, &mut applied),
        )
        .await;
        closed_network?;
        images_checked?;
        super::compose::check_services(objects, &mut applied)?;
        for assumption in unenforced {
            applied.add_reported_assumption(assumption);
        }

        self.apply_in_order(objects, &mut applied).await?;
        self.wait_for_operator_workloads(objects).await?;

        // Keep only the first of equal remarks.
        let mut seen_remarks = BTreeSet::new();
        applied.remarks.retain(|remark| seen_remarks.insert(remark.clone()));
        Ok(applied)
    }

    /// Fixes the Secrets with which the pods of this scenario pull the client image.
    fn choose_pull_secrets(&self, objects: &[Object], applied: &mut Applied) {
        let secrets = self.cluster.pull_secrets().clone();
        if !secrets.names().is_empty() {
            let workloads = objects.iter().filter_map(Workload::of);
            applied.assumed.extend(workloads.filter_map(hold::borrowed_pull_secrets));
        }
        self.state().network.pull_secrets.get_or_insert(secrets);
    }

    /// Lets a workload pull the client image, which the hold and the packet filter run. A pod that
    /// exists can get a filter, but no further Secret.
    async fn lend_pull_secrets(
        &self,
        workload: Workload<'_>,
        manifest: &mut Value,
    ) -> Result<(), TargetError> {
        let namespace = json::text(manifest, "/metadata/namespace").to_owned();
        let Some(spec) = manifest.pointer_mut(&workload.pod_spec()) else { return Ok(()) };
        let secrets = self.state().network.pull_secrets.clone().unwrap_or_default();
        self.cluster.add_pull_secrets(&secrets, &namespace, spec).await
    }

    /// With `--namespace`, fails if the objects do not all fit into that one namespace.
    fn check_fits_existing_namespace(&self, objects: &[Object]) -> Result<(), Unsupported> {
        let Some(existing_namespace) = &self.cluster.info.lent else { return Ok(()) };

        if let Some(object) = objects.iter().find(|object| exists_in_every_namespace(object)) {
            let unsupported_part =
                format!("{} at {}, which exists in every namespace", object.key(), object.place);
            return Err(unsupported_in_namespace(unsupported_part, existing_namespace));
        }

        let mut namespaces = self.state().namespaces.clone();
        for object in objects {
            let namespace = namespace_of(object);
            if !namespace.is_empty() {
                namespaces.insert(namespace.to_owned());
            }
        }
        if namespaces.len() > 1 {
            let names = namespaces.into_iter().collect::<Vec<_>>().join(", ");
            let unsupported_part = format!("namespaces {names}");
            return Err(unsupported_in_namespace(unsupported_part, existing_namespace));
        }
        Ok(())
    }

    /// Whether the object lives in a namespace. An unknown kind is assumed to.
    fn is_namespaced(&self, object: &Object) -> bool {
        self.cluster.kinds.for_object(&object.json).is_none_or(|kind| kind.namespaced)
    }

    /// With `--namespace`, notes the events that exist before the first apply, so that they can be
    /// ignored. Events outlive their objects, so an event about `redis-0` of the previous scenario
    /// would otherwise count for this scenario's `redis-0`.
    async fn remember_earlier_events(&self) -> Result<(), TargetError> {
        let Some(namespace) = &self.cluster.info.lent else { return Ok(()) };
        let has_applied_before = !self.state().namespaces.is_empty();
        if has_applied_before {
            return Ok(());
        }

        let events = self.watches.list(self.cluster.kind("Event")?, namespace).await?;
        let uids = events.iter().map(|event| json::text(event, "/metadata/uid").to_owned());
        self.state().earlier_event_uids.extend(uids);
        Ok(())
    }

    /// Registers the objects' namespaces and cluster-scoped names, so that references to them are
    /// renamed too.
    fn declare_names(&self, objects: &[Object]) {
        for object in objects {
            self.names.declare(&object.json, self.is_namespaced(object));
        }
    }

    /// Creates the scenario's own copy of the namespace `default`, if the objects use it. Manifests
    /// may rely on that namespace without declaring it, because every cluster has it.
    async fn create_default_namespace(
        &self,
        objects: &[Object],
        applied: &mut Applied,
    ) -> Result<(), TargetError> {
        let is_used = objects.iter().any(|object| object.namespace() == "default");
        if !is_used {
            return Ok(());
        }
        let is_created_already = self.namespace_on_cluster("default").is_some();
        if is_created_already {
            return Ok(());
        }

        let manifest =
            json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "default" } });
        let namespace = Object::made(manifest, Place::default());
        let missing_images = BTreeSet::new();
        self.apply_object(&namespace, &missing_images, applied).await
    }

    /// Returns an assumption for each object that the API server accepts but that the cluster may
    /// not enforce, such as a NetworkPolicy on a cluster whose network plugin ignores it. The
    /// cluster is tested once per run for each such kind.
    async fn probe_enforcement(&self, objects: &[Object]) -> Vec<Assumption> {
        let checks = objects.iter().map(|object| self.assumption_if_unenforced(object));
        join_all(checks).await.into_iter().flatten().collect()
    }

    async fn assumption_if_unenforced(&self, object: &Object) -> Option<Assumption> {
        let enforcement = match (object.group(), object.kind()) {
            ("networking.k8s.io", "NetworkPolicy") => self.cluster.check_network_policies().await,
            ("policy", "PodDisruptionBudget") => self.cluster.check_disruption_budgets().await,
            _ => return None,
        };
        let reason = enforcement_remark(enforcement)?;
        Some(ignored_object_assumption(object, reason))
    }

    /// Makes the containers' images available on the cluster, as far as possible.
    ///
    /// Records which containers cannot run because the cluster lacks their image, and which run a
    /// fixture: one of our example programs, in place of the image.
    async fn prepare_images(
        &self,
        objects: &[Object],
        applied: &mut Applied,
    ) -> Result<(), TargetError> {
        let containers: Vec<_> = objects
            .iter()
            .filter_map(Workload::of)
            .flat_map(|workload| workload.containers())
            .collect();

        self.cluster.note_replaced_applets(objects);
        let mut checks = Vec::new();
        for container in &containers {
            let image = json::text(container.json, "/image");
            let policy = json::text(container.json, "/imagePullPolicy");
            checks.push(self.cluster.ensure_image(image, policy));
        }
        let availabilities = try_join_all(checks).await?;

        for (container, availability) in containers.iter().zip(availabilities) {
            self.record_container_image(container, availability, applied)?;
        }
        applied.without_program.sort();
        applied.without_program.dedup();
        Ok(())
    }

    /// Records whether a container's image is available. A missing Redis image is an error.
    fn record_container_image(
        &self,
        container: &Container<'_>,
        availability: ImageAvailability,
        applied: &mut Applied,
    ) -> Result<(), Unsupported> {
        let image = json::text(container.json, "/image");
        let owner = container.workload.object.key();

        match availability {
            Ok(fixture) => {
                if let Some(program) = fixture {
                    applied.fixtures.push(Fixture { owner, program: program.to_owned() });
                }
                let is_fixture = fixture.is_some();
                self.cluster.record_image_origin(image, is_fixture, applied);
            }
            Err(reason) if Programs::is_redis(image) => {
                return Err(Unsupported { capability: Capability::Program(image.into()), reason });
            }
            Err(reason) => applied.without_program.push(WithoutProgram {
                owner,
                container: container.name().to_owned(),
                image: image.to_owned(),
                reason: Some(reason),
            }),
        }
        Ok(())
    }

    /// Applies all objects except those that an operator will create.
    async fn apply_in_order(
        &self,
        objects: &[Object],
        applied: &mut Applied,
    ) -> Result<(), TargetError> {
        let missing_images: BTreeSet<String> =
            applied.without_program.iter().map(|container| container.image.clone()).collect();
        let mut ordered: Vec<&Object> =
            objects.iter().filter(|object| object.owning_custom_resource().is_none()).collect();
        ordered.sort_by_key(|object| apply_rank(object.kind()));

        // The network is closed after the manifests' own policies, and before any pod exists.
        let first_of_rest = ordered.partition_point(|object| apply_rank(object.kind()) < LAST_RANK);
        let (foundations, rest) = ordered.split_at(first_of_rest);
        for object in foundations {
            self.apply_object(object, &missing_images, applied).await?;
        }
        for namespace in objects.iter().map(namespace_of).collect::<BTreeSet<_>>() {
            self.update_own_policies(namespace).await?;
        }
        for object in rest {
            self.apply_object(object, &missing_images, applied).await?;
        }
        Ok(())
    }

    async fn wait_for_operator_workloads(&self, objects: &[Object]) -> Result<(), TargetError> {
        for object in objects {
            if object.owning_custom_resource().is_some() && Workload::of(object).is_some() {
                let condition = format!("the operator to make {}", object.key());
                Until::within(DELETION_TIMEOUT)
                    .on(self.changes())
                    .met(condition, || self.poll_object_exists(object))
                    .await?;
            }
        }
        Ok(())
    }

    async fn poll_object_exists(&self, object: &Object) -> Result<Look<()>, TargetError> {
        if self.get(&object.key()).await?.is_some() {
            Ok(Look::Ready(()))
        } else {
            Ok(Look::NotYet("it is missing".into()))
        }
    }

    /// Applies one object with server-side apply, and waits until our watches have seen it.
    async fn apply_object(
        &self,
        object: &Object,
        missing_images: &BTreeSet<String>,
        applied: &mut Applied,
    ) -> Result<(), TargetError> {
        let Some(kind) = self.cluster.kinds.for_object(&object.json) else {
            return self.skip_or_refuse_unknown_kind(object, applied);
        };

        let manifest = self.manifest_for_cluster(object, kind, missing_images, applied);
        let name = json::text(&manifest, "/metadata/name");
        let namespace = json::text(&manifest, "/metadata/namespace");
        if let Some(error) = invalid_name_error(object) {
            return Err(error);
        }

        let key = object.key();
        let is_namespace = key.kind == "Namespace";
        if is_namespace && self.cluster.info.lent.is_some() {
            self.substitute_existing_namespace(object, name, applied);
            return Ok(());
        }

        if is_namespace {
            self.check_ours_or_new(object, kind, "", name).await?;
            self.state().namespaces.insert(key.name.clone());
        } else if kind.namespaced {
            self.check_ours_or_new(object, kind, namespace, name).await?;
        } else {
            self.share_cluster_object(object, kind, name).await?;
        }

        let parameters = PatchParams::apply(FIELD_MANAGER).force();
        if network::is_policy(object) {
            // The policy is sent with other rules, which must not hide a mistake in its own.
            let dry_run = parameters.clone().dry_run();
            let tried = kind.api(namespace).patch(name, &dry_run, &Patch::Apply(&manifest)).await;
            tried.map_err(classify_request_error(&key, &object.place, &self.names))?;
        }
        let mut closed = self.close_manifest(object, manifest.clone()).await?;
        if let Some(workload) = Workload::of(object) {
            self.lend_pull_secrets(workload, &mut closed).await?;
            self.cluster.fit_added_containers(workload, &mut closed).await?;
        }
        let response = kind.api(namespace).patch(name, &parameters, &Patch::Apply(&closed)).await;
        if let Err(error) = &response
            && self.cluster.is_existing()
            && is_denied_by_rbac(error)
            && let Some(assumptions) = without_permission(object)
        {
            assumptions.into_iter().for_each(|record| applied.add_reported_assumption(record));
            return Ok(());
        }
        let mut stored = response.map_err(classify_request_error(&key, &object.place, &self.names));
        // An existing cluster may be of the version that runs in production.
        if !self.cluster.is_existing() {
            stored = stored.map_err(|error| older_cluster::excuse_refusal(object, error));
            let dropped = |it: &DynamicObject| older_cluster::dropped_field(object, &it.data);
            applied.assumed.extend(stored.as_ref().ok().and_then(dropped));
        }
        let stored = stored?;
        self.state().api_versions.insert(key.kind, object.api_version().to_owned());
        self.watches
            .wait_for_version(kind, namespace, stored.metadata.resource_version.as_deref())
            .await?;

        if is_namespace {
            wait_for_namespace_setup(&self.cluster, name).await?;
        }
        Ok(())
    }

    /// Handles an object whose kind the cluster does not serve in that version.
    ///
    /// If the cluster knows the API group, as for the removed `policy/v1beta1`, the manifest is
    /// wrong and the object is refused. Otherwise the object needs an extension that this cluster
    /// lacks, as a ServiceMonitor does, and is skipped.
    fn skip_or_refuse_unknown_kind(
        &self,
        object: &Object,
        applied: &mut Applied,
    ) -> Result<(), TargetError> {
        let version = object.api_version();
        if self.cluster.kinds.has_group(version) {
            let key = object.key();
            let reason = format!("no matches for kind \"{}\" in version \"{version}\"", key.kind);
            let place = object.place_of("/apiVersion");
            return Err(TargetError::Refused { key, place, reason });
        }

        applied.add_inactive(object, InactiveReason::UnknownApi(version.to_owned()));
        Ok(())
    }

    /// Returns the JSON to send to the cluster: the object under this scenario's names, adapted to
    /// the images that are available. The changes that the user should know of are recorded in
    /// `applied`.
    fn manifest_for_cluster(
        &self,
        object: &Object,
        kind: &ServedKind,
        missing_images: &BTreeSet<String>,
        applied: &mut Applied,
    ) -> Value {
        let translated = self.names.to_cluster_names(object.json.clone(), kind.namespaced);
        let mut manifest = translated.object;

        if let Some(workload) = Workload::of(object) {
            let programs = &self.cluster.programs;
            if !self.cluster.is_existing() {
                use_imported_images(&mut manifest, &workload);
                applied.assumed.extend(programs.replace_commands(object, &mut manifest));
            }
            name_built_images(&mut manifest, &workload, programs);
            disable_containers_without_image(&mut manifest, &workload, missing_images);
        }
        applied.remove_missing_exporters(object, &mut manifest);

        for field in &translated.rewritten {
            let note = format!("{field}: the namespace in it is written as this scenario's own");
            applied.remarks.push(note);
        }
        manifest
    }

    /// With `--namespace`, uses that namespace instead of creating the one in the manifests.
    fn substitute_existing_namespace(
        &self,
        namespace: &Object,
        existing_name: &str,
        applied: &mut Applied,
    ) {
        self.state().namespaces.insert(namespace.key().name);

        // A Namespace without a file is one that we added, so the user need not hear about it.
        let is_from_file = !namespace.place.file.as_os_str().is_empty();
        if is_from_file {
            applied.add_inactive(
                namespace,
                InactiveReason::ExistingNamespace(existing_name.to_owned()),
            );
        }
    }

    /// Counts this scenario as a user of a cluster-scoped object. Fails if the object exists and
    /// must not be overwritten.
    ///
    /// Some kinds, such as CustomResourceDefinition, keep their names from the manifests, so
    /// several scenarios may use the same object. The last of them deletes it.
    async fn share_cluster_object(
        &self,
        object: &Object,
        kind: &ServedKind,
        name: &str,
    ) -> Result<(), TargetError> {
        let user_count = self.cluster.user_count(object.kind(), name);
        let mut user_count = user_count.lock().await;
        self.check_ours_or_new(object, kind, "", name).await?;

        let is_new_user =
            self.state().cluster_scoped_objects.insert((object.kind().to_owned(), name.to_owned()));
        if is_new_user {
            *user_count += 1;
        }
        Ok(())
    }

    /// Fails if the cluster has an object of this name that this scenario must not overwrite. If
    /// the object is shared with another scenario that is deleting it, this waits until it is gone.
    ///
    /// `namespace` is empty for a cluster-scoped object.
    async fn check_ours_or_new(
        &self,
        object: &Object,
        kind: &ServedKind,
        namespace: &str,
        name: &str,
    ) -> Result<(), TargetError> {
        // A namespace that this scenario has created holds no objects of others.
        let is_in_own_namespace = kind.namespaced && self.cluster.info.lent.is_none();
        if is_in_own_namespace {
            return Ok(());
        }

        let live = match kind.api(namespace).get_opt(name).await {
            Ok(Some(live)) => kind.object_json(&live),
            Ok(None) => return Ok(()),
            // If the user may not even read it, the apply will report the missing permission.
            Err(kube::Error::Api(status)) if status.is_forbidden() => return Ok(()),
            Err(error) => {
                return Err(cluster_failure(format!("looking for {}", object.key()), error));
            }
        };
        if self.names.has_scenario_labels(&live) {
            return Ok(());
        }

        let owning_run = live["metadata"]["labels"][RUN_LABEL].as_str();
        let conflict = match (owning_run, &self.cluster.info.lent) {
            // Another scenario of this run shares the object.
            (Some(run), None) if run == self.cluster.run_id => {
                return self.wait_while_terminating(object, kind, name).await;
            }
            (Some(run), Some(existing_namespace)) if run == self.cluster.run_id => {
                format!("an earlier scenario has left one in namespace {existing_namespace}")
            }
            (_, Some(existing_namespace)) => format!(
                "namespace {existing_namespace} already has one; name an empty namespace with \
                 --namespace"
            ),
            (Some(run), None) => format!("the cluster has {name} already, of run {run}"),
            (None, None) => format!("the cluster has {name} already"),
        };
        let doing = format!("applying {} ({})", object.key(), object.place);
        Err(cluster_failure(doing, anyhow::anyhow!(conflict)))
    }

    /// Waits while another scenario's cluster-scoped object is being deleted. Anything applied to
    /// it in that time would be deleted with it.
    async fn wait_while_terminating(
        &self,
        object: &Object,
        kind: &ServedKind,
        name: &str,
    ) -> Result<(), TargetError> {
        Until::within(DELETION_TIMEOUT)
            .on(self.changes())
            .met(format!("{} of an earlier scenario to be gone", object.key()), || async {
                let live = self.watches.get(kind, "", name).await?;
                if live.is_some_and(|live| !live["metadata"]["deletionTimestamp"].is_null()) {
                    return Ok(Look::NotYet("it is going".into()));
                }
                Ok(Look::Ready(()))
            })
            .await
    }
}

/// Returns the namespace that the object is, or is in.
fn namespace_of(object: &Object) -> &str {
    if object.kind() == "Namespace" { object.name() } else { object.namespace() }
}

/// Returns a kind's position in the apply order. Objects that others live in or refer to come
/// first.
fn apply_rank(kind: &str) -> u8 {
    match kind {
        "Namespace" => 0,
        "ResourceQuota" | "LimitRange" | "StorageClass" | "PersistentVolume" | "PriorityClass"
        | "ClusterRole" | "Role" => 1,
        "ServiceAccount" | "ConfigMap" | "Secret" | "NetworkPolicy" => 2,
        _ => LAST_RANK,
    }
}

/// Whether Kubernetes itself creates this object in every namespace.
fn exists_in_every_namespace(object: &Object) -> bool {
    matches!(
        (object.kind(), object.name()),
        ("ServiceAccount", "default") | ("ConfigMap", "kube-root-ca.crt")
    )
}

fn unsupported_in_namespace(field: String, namespace: &str) -> Unsupported {
    let reason =
        format!("the run has namespace {namespace} alone; without --namespace it makes its own");
    Unsupported { capability: Capability::Field(field), reason }
}

/// Returns the assumption that records an object as having no effect on this cluster.
fn ignored_object_assumption(object: &Object, reason: impl std::fmt::Display) -> Assumption {
    Assumption::harmless(
        assumption::AssumptionKind::Ignored,
        object.report_name(),
        format!("{} at {}: {reason}", object.key(), object.place),
    )
}

/// Replaces the placeholder for an image that Compose builds, such as `compose-build:shop.web`,
/// with the name that the image has in Docker, such as `shop-web`.
fn name_built_images(manifest: &mut Value, workload: &Workload<'_>, programs: &Programs) {
    for container in workload.containers() {
        if let Some(built) = built_image(json::text(container.json, "/image"), programs)
            && let Some(container) = manifest.pointer_mut(&container.pointer)
        {
            container["image"] = built.docker_name().into();
        }
    }
}

/// Makes the kubelet use the images that the run imported. With the pull policy `Always`, the
/// default for `latest` and for no tag, it would ask a registry instead.
fn use_imported_images(manifest: &mut Value, workload: &Workload<'_>) {
    for container in workload.containers() {
        // Any other value stays. If it is misspelt, such as `always`, the API server must see it in
        // order to refuse it.
        let may_pull = matches!(json::text(container.json, "/imagePullPolicy"), "" | "Always");
        if may_pull && let Some(container) = manifest.pointer_mut(&container.pointer) {
            container["imagePullPolicy"] = "IfNotPresent".into();
        }
    }
}

/// Keeps the cluster from trying to start containers whose image it lacks.
fn disable_containers_without_image(
    manifest: &mut Value,
    workload: &Workload<'_>,
    missing_images: &BTreeSet<String>,
) {
    let (without_image, with_image): (Vec<_>, Vec<_>) = workload
        .containers()
        .partition(|container| missing_images.contains(json::text(container.json, "/image")));

    // If at most its init containers have an image, the workload gets no pods at all.
    let only_init_containers_can_run = with_image.iter().all(|container| container.init);
    let is_scalable = matches!(workload.object.kind(), "Deployment" | "StatefulSet" | "ReplicaSet");
    if only_init_containers_can_run && is_scalable {
        manifest["spec"]["replicas"] = 0.into();
    }

    // Forbid the pull. It would fail again and again, and a kubelet that retries a pull does little
    // else in the meantime.
    for container in without_image {
        if let Some(container) = manifest.pointer_mut(&container.pointer) {
            container["imagePullPolicy"] = "Never".into();
        }
    }
}

/// Returns the error that the API server would give for a name such as `redis cache`, which is not
/// valid in a URL path (RFC 3986, `pchar`).
///
/// The name is part of the request's URL, so the request cannot be sent at all. The error therefore
/// comes from our own validation of the object.
fn invalid_name_error(object: &Object) -> Option<TargetError> {
    let is_valid_in_path =
        |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@".contains(&byte);
    if object.name().bytes().all(is_valid_in_path) {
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
