//! Makes images available on the cluster, and finds out which ones it cannot run.
//!
//! If the run created the cluster, it controls the nodes (`info.nodes` is set) and imports images
//! into them. Some images are replaced by a stand-in. A fixture is a stand-in that runs one of our
//! example servers.
//!
//! On an existing cluster, each image is tried once per run with a probe pod.

use super::{
    cluster::{Cluster, ImageAvailability},
    error::cluster_failure,
    helper_pod::{HelperPod, NOBODY_UID, image_pull_error, restricted_pod, scheduler_message},
};
use futures::future::join_all;
use redis_conformance_base::{capability::Capability, image::ImageRef, wait::Look};
use redis_conformance_images::{
    Image, Programs, is_without_registries, shell, tools::replace_applets,
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectIndex, Place, Workload, compose::BuiltImage, json,
};
use redis_conformance_target::{
    Applied, TargetError, Unsupported,
    status::{ContainerState, ContainerStatus, container_spec},
};
use serde_json::{Value, json};
use std::{
    sync::{Arc, PoisonError},
    time::Duration,
};

/// Long enough for a slow registry.
const PULL_TIMEOUT: Duration = Duration::from_secs(180);

/// Parts of the errors of registries that want a login, in lower case.
const LOGIN_ERRORS: &[&str] = &["authentication", "authoriz", "credentials", "denied", "forbidden"];

/// The number of hash digits in the name of a probe pod.
const NAME_HASH_LENGTH: usize = 12;

impl Cluster {
    /// Returns whether the cluster can run the image with this pull policy. The first call imports
    /// the image into the nodes, or lets a probe pod pull it. The answer is cached for the run.
    ///
    /// An empty `pull_policy` means that the container sets none.
    pub(super) async fn ensure_image(
        &self,
        image: &str,
        pull_policy: &str,
    ) -> Result<ImageAvailability, TargetError> {
        // The pull policy makes no difference if the run imports the images itself. It is then left
        // out of the cache's key, so that each image is imported once.
        let pull_policy = if self.info.nodes.is_some() { "" } else { pull_policy };
        let request = (image.to_owned(), pull_policy.to_owned(), self.pull_secrets().names());
        let cached = {
            let mut checks = self.image_checks.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(checks.entry(request).or_default())
        };
        cached.get_or_try_init(|| self.import_or_probe_image(image, pull_policy)).await.cloned()
    }

    /// Loads the Redis images of these objects into a kind or k3d cluster that outlives the run.
    ///
    /// In a new cluster they wait for the client image, which brings a layer that they may share.
    pub async fn preload_redis_images(&self, objects: &[Object]) {
        if self.info.nodes.is_none() || !self.source.stays() {
            return;
        }

        self.note_replaced_applets(objects);
        let mut loads = Vec::new();
        for workload in objects.iter().filter_map(Workload::of) {
            for container in workload.containers() {
                let image = json::text(container.json, "/image");
                // An image with a digest needs a probe pod, and that needs the client image.
                if Programs::is_redis(image) && ImageRef::parse(image).digest.is_none() {
                    let default_pull_policy = "";
                    loads.push(self.ensure_image(image, default_pull_policy));
                }
            }
        }
        for error in join_all(loads).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "the scenario that needs the image loads it again");
        }
    }

    /// Fails unless the cluster can run the image of the client pods.
    pub(super) async fn require_client_image(&self) -> Result<(), TargetError> {
        let image = &self.info.client_image;
        let Err(reason) = self.ensure_image(image, "IfNotPresent").await? else { return Ok(()) };
        let remedy = "`redis-conformance image` makes it, --client-image names another";
        let login = if is_refused_login(&reason) {
            "; for a private registry, add its Secret to the manifests' imagePullSecrets"
        } else {
            ""
        };
        Err(cluster_failure(
            format!("the cluster cannot have the client image {image}"),
            anyhow::anyhow!("{reason}; {remedy}{login}"),
        ))
    }

    pub(super) async fn lacks_login_for_client_image(&self) -> Result<bool, TargetError> {
        let availability = self.ensure_image(&self.info.client_image, "IfNotPresent").await?;
        Ok(availability.is_err_and(|reason| is_refused_login(&reason)))
    }

    async fn import_or_probe_image(
        &self,
        image: &str,
        pull_policy: &str,
    ) -> Result<ImageAvailability, TargetError> {
        if self.info.nodes.is_some() {
            return self.import_image_or_stand_in(image, pull_policy).await;
        }

        let pulled = match built_image(image, &self.programs) {
            Some(built) => {
                let pulled = self.probe_image(&built.docker_name(), pull_policy).await?;
                pulled.map_err(|reason| format!("{reason}; {}", built.remedy()))
            }
            None => self.probe_image(image, pull_policy).await?,
        };
        Ok(without_fixture(pulled))
    }

    /// Makes an image available on the nodes of a cluster that the run created. The inner result
    /// holds the name of the fixture that replaces the image, if any, or the reason why the image
    /// is unavailable.
    async fn import_image_or_stand_in(
        &self,
        image: &str,
        pull_policy: &str,
    ) -> Result<ImageAvailability, TargetError> {
        // A published image is a well-known public one, such as `redis:7`. The real one is
        // preferred, so its stand-in is only a fallback further down.
        let stand_in = match self.programs.image(image) {
            Ok(stand_in) if !Programs::is_published(image) => Some(stand_in),
            _ => None,
        };
        let fixture = stand_in.as_ref().and_then(|stand_in| stand_in.fixture);

        // An example server is a program of this machine, and nodes run only Linux programs.
        if let Some(server) = fixture
            && !cfg!(target_os = "linux")
        {
            return Ok(Err(format!(
                "{server} is an example, and example servers run on a cluster only if this \
                 machine runs Linux; use `--target docker`"
            )));
        }

        let is_pinned = stand_in.is_none() && ImageRef::parse(image).digest.is_some();
        if let Err(reason) = self.import_image(image, stand_in).await? {
            let Some(fallback) = self.fallback_stand_in(image)? else { return Ok(Err(reason)) };
            self.record_as_replaced(image);
            let imported = self.import_image(image, Some(fallback)).await?;
            return Ok(without_fixture(imported));
        }

        // Images are imported as archives, and an archive cannot have a name such as
        // `redis@sha256:…`. For such an image `import_image` has only checked that its registry may
        // be asked, and a probe pod makes a node pull it.
        if is_pinned {
            return Ok(without_fixture(self.probe_image(image, pull_policy).await?));
        }

        // What Docker has under a published name may itself be a stand-in, which the command
        // `redis-conformance image` built earlier. The report must say so.
        if Programs::is_published(image)
            && self.source.has_stand_in(image).await.map_err(|error| import_error(image, error))?
        {
            self.record_as_replaced(image);
        }
        Ok(Ok(fixture))
    }

    /// Imports the stand-in, or else Docker's image of that name, into the nodes. The inner error
    /// says why Docker cannot get the image.
    async fn import_image(
        &self,
        image: &str,
        stand_in: Option<Image>,
    ) -> Result<Result<(), String>, TargetError> {
        self.source.bring(image, stand_in).await.map_err(|error| import_error(image, error))
    }

    /// Returns the stand-in for an image that Docker cannot get, or `None` if none may be used.
    /// There is such a fallback only on Linux, and only if `REDIS_CONFORMANCE_WITHOUT_REGISTRY` is
    /// set.
    fn fallback_stand_in(&self, image: &str) -> Result<Option<Image>, TargetError> {
        let may_use_local_programs = is_without_registries() && cfg!(target_os = "linux");
        if !may_use_local_programs {
            return Ok(None);
        }
        let Ok(mut stand_in) = self.programs.image(image) else { return Ok(None) };

        let applets = self.replaced_applets.lock().unwrap_or_else(PoisonError::into_inner);
        let applets: Vec<&str> = applets.get(image).into_iter().flatten().copied().collect();
        replace_applets(&mut stand_in, &applets)
            .map_err(|error| import_error(image, error.into()))?;
        Ok(Some(stand_in))
    }

    /// Notes the applets of this machine's BusyBox that the objects' scripts cannot use. A stand-in
    /// that is built later gets the machine's own tools instead.
    pub(super) fn note_replaced_applets(&self, objects: &[Object]) {
        if self.is_existing() || !is_without_registries() {
            return;
        }

        let set = ManifestSet::of(objects.to_vec());
        let index = ObjectIndex::new(&set);
        let mut by_image = self.replaced_applets.lock().unwrap_or_else(PoisonError::into_inner);
        for container in set.workloads().flat_map(|workload| workload.containers()) {
            let image = json::text(container.json, "/image").to_owned();
            by_image.entry(image).or_default().extend(shell::replaced_tools(&index, &container));
        }
    }

    fn record_as_replaced(&self, image: &str) {
        self.replaced_image_names
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(image.to_owned());
    }

    /// Records whether the nodes have the image itself or a stand-in. On an existing cluster that
    /// is unknown, so nothing is recorded.
    pub(super) fn record_image_origin(&self, image: &str, is_fixture: bool, applied: &mut Applied) {
        if self.info.nodes.is_none() {
            return;
        }

        // This holds if the user's config file names a program to run in place of the image, for
        // example.
        let has_other_stand_in = !Programs::is_published(image)
            && self.programs.image(image).is_ok_and(|stand_in| stand_in.fixture.is_none());
        let is_replaced_published_image = self.replaced_images().iter().any(|name| name == image);

        if is_fixture || has_other_stand_in || is_replaced_published_image {
            applied.stand_ins.insert(image.to_owned());
            applied.assumed.extend(self.programs.replacement_assumption(image));
            if self.programs.has_newer_stand_in(image) {
                applied.newer_stand_ins.insert(image.to_owned());
            }
        } else {
            applied.pulled.insert(image.to_owned());
        }
    }

    /// Returns the published images that were replaced by programs of this machine.
    pub fn replaced_images(&self) -> Vec<String> {
        self.replaced_image_names.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Starts a pod to see whether a node can get the image. The inner error says why it cannot.
    async fn probe_image(
        &self,
        image: &str,
        pull_policy: &str,
    ) -> Result<Result<(), String>, TargetError> {
        let manifest = probe_pod_manifest(image, pull_policy, &self.pull_secrets().names());
        let namespace = self.ensure_run_namespace().await?;
        let pod = HelperPod::create(self, &namespace, manifest).await?;

        let condition = format!("image {image} to be there or not");
        let outcome = pod.wait_until(PULL_TIMEOUT, &condition, pull_outcome).await;
        pod.delete().await;
        outcome
    }
}

/// Converts the outcome of an import or a pull into the availability of an image that no fixture
/// replaces.
fn without_fixture(outcome: Result<(), String>) -> ImageAvailability {
    outcome.map(|()| None)
}

/// Whether the kubelet's error says that the registry wants a login.
fn is_refused_login(reason: &str) -> bool {
    let reason = reason.to_lowercase();
    LOGIN_ERRORS.iter().any(|part| reason.contains(part))
}

fn import_error(image: &str, error: anyhow::Error) -> TargetError {
    cluster_failure(format!("bringing image {image} to the cluster"), error)
}

/// Returns a pod whose command exists in no image. So nothing of the image runs, and the failure to
/// start the command proves that the node has the image.
fn probe_pod_manifest(image: &str, pull_policy: &str, secrets: &[String]) -> Value {
    let mut container = json!({
        "name": "probe",
        "image": image,
        "command": ["/redis-conformance/no-such-program"],
        "resources": {
            "requests": { "cpu": "1m", "memory": "1Mi" },
            "limits": { "cpu": "100m", "memory": "32Mi" },
        },
    });
    if !pull_policy.is_empty() {
        container["imagePullPolicy"] = pull_policy.into();
    }

    // Each request gets its own pod name. The `Object` is made only for its hash.
    let identity = Object::made(json!([image, pull_policy, secrets]), Place::default());
    let name = format!("redis-conformance-image-{}", &identity.hash()[..NAME_HASH_LENGTH]);
    restricted_pod(&name, NOBODY_UID, container)
}

/// Reads from a probe pod's status whether its image was pulled. The error says why it was not.
fn pull_outcome(pod: &Value) -> Look<Result<(), String>> {
    if let Some(reason) = image_pull_error(pod) {
        return Look::Ready(Err(reason.to_owned()));
    }

    let ContainerState::Waiting { reason, .. } = ContainerStatus::first_main(pod).state else {
        // A container that runs or has ended must have got its image.
        return Look::Ready(Ok(()));
    };
    match reason {
        // The kubelet has tried to start the missing command, so it has the image.
        "RunContainerError" | "StartError" | "CreateContainerError" | "CrashLoopBackOff" => {
            Look::Ready(Ok(()))
        }
        _ => {
            Look::NotYet(format!("{} {reason}: {}", pod["status"]["phase"], scheduler_message(pod)))
        }
    }
}

/// Returns the image that Compose builds under this name. Returns `None` for any other image, or if
/// a program from the config file stands in for it.
pub(super) fn built_image(image: &str, programs: &Programs) -> Option<BuiltImage> {
    let built = BuiltImage::from_reference(image)?;
    if programs.image(image).is_ok() {
        return None;
    }
    Some(built)
}

/// Reports the pod's first image whose registry the node cannot reach, if there is one.
///
/// The run imports only the images that the manifests name. A pod that is created later, by an
/// operator or by a procedure of a runbook, may use another one.
pub(super) fn unreachable_image(pod: &Value) -> Option<Unsupported> {
    // If the first container runs, only a sidecar such as an exporter can lack its image. The
    // scenario can go on without it.
    let main_name = &pod["spec"]["containers"][0]["name"];
    let main_container_runs = ContainerStatus::long_running(pod)
        .any(|status| status.is_running() && status.name == *main_name);
    if main_container_runs {
        return None;
    }

    let status = ContainerStatus::all(pod).find(ContainerStatus::is_registry_unavailable)?;
    let image = container_spec(pod, status.name)?["image"].as_str()?;
    let reason = format!("the cluster cannot reach its registry: {}", status.state);
    Some(Unsupported { capability: Capability::Program(image.into()), reason })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case(
        "ErrImagePull",
        "failed to do request: dial tcp: lookup registry.example: no such host",
        true
    )]
    #[case(
        "ImagePullBackOff",
        "Back-off pulling image: ErrImagePull: net/http: TLS handshake timeout",
        true
    )]
    #[case("ErrImagePull", "registry.example/tool:9: not found", false)]
    #[case("CreateContainerError", "dial tcp: i/o timeout", false)]
    fn a_pull_without_a_network_ends_the_wait_and_gives_no_verdict(
        #[case] reason: &str,
        #[case] message: &str,
        #[case] expected: bool,
    ) {
        let status = json!({ "name": "init", "state": { "waiting": { "reason": reason, "message": message } } });
        let spec = json!({ "initContainers": [{ "name": "init", "image": "tool" }] });
        let pod = json!({ "spec": spec, "status": { "initContainerStatuses": [status] } });
        assert_eq!(unreachable_image(&pod).is_some(), expected);
        assert_eq!(
            redis_conformance_target::permanent_obstacle(&pod, "redis", 2)
                .is_some_and(|obstacle| obstacle.missing),
            expected
        );
    }

    #[rstest]
    #[case::pulled_and_without_that_program("waiting", "RunContainerError", Some(true))]
    #[case::refused_by_the_registry("waiting", "ErrImagePull", Some(false))]
    #[case::refused_again("waiting", "ImagePullBackOff", Some(false))]
    #[case::no_name_of_an_image("waiting", "InvalidImageName", Some(false))]
    #[case::being_pulled("waiting", "ContainerCreating", None)]
    #[case::it_has_even_run("terminated", "StartError", Some(true))]
    fn the_kubelet_says_whether_an_image_is_there(
        #[case] state: &str,
        #[case] reason: &str,
        #[case] there: Option<bool>,
    ) {
        let pod = json!({ "status": { "phase": "Pending", "containerStatuses": [{ "state": { state: { "reason": reason, "message": "m" } } }] } });
        let found = match pull_outcome(&pod) {
            Look::Ready(found) => Some(found.is_ok()),
            Look::NotYet(_) => None,
        };
        assert_eq!(found, there);
    }
}
