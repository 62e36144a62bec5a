//! Finds out which images the cluster can run.
//!
//! If the run created the cluster, it controls the nodes (`info.nodes` is set) and imports images
//! into them. Some images are replaced by a stand-in, which is an image built from programs of this
//! machine. A fixture is a stand-in that runs one of our example servers. A published image is a
//! well-known public one.
//!
//! On an existing cluster, each image is tried once per run with a probe pod.

use super::{
    cluster::{Cluster, ImageAvailability},
    error::cluster_failure,
    helper_pod::{HelperPod, NOBODY_UID, image_pull_error, restricted_pod, scheduler_message},
};
use crate::{
    base::wait::Look,
    manifest::{ImageRef, Object, Place, compose::BuiltImage},
    targets::{
        Applied, Capability, TargetError, Unsupported,
        image::{Image, Programs, is_without_registries},
        status::{ContainerState, ContainerStatus, container_spec},
    },
};
use serde_json::{Value, json};
use std::{
    sync::{Arc, PoisonError},
    time::Duration,
};

/// Long enough for a slow registry.
const PULL_TIMEOUT: Duration = Duration::from_secs(180);

/// The number of hash digits in the name of a probe pod.
const NAME_HASH_LENGTH: usize = 12;

impl Cluster {
    /// Checks whether the cluster can run the image with this pull policy. The answer is cached for
    /// the run.
    pub(super) async fn image_availability(
        &self,
        image: &str,
        pull_policy: &str,
    ) -> Result<ImageAvailability, TargetError> {
        // The pull policy makes no difference if the run imports the images itself.
        let pull_policy = if self.info.nodes.is_some() { "" } else { pull_policy };
        let cached = {
            let mut checks = self.images.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(checks.entry((image.to_owned(), pull_policy.to_owned())).or_default())
        };
        cached.get_or_try_init(|| self.find_image(image, pull_policy)).await.cloned()
    }

    async fn find_image(
        &self,
        image: &str,
        pull_policy: &str,
    ) -> Result<ImageAvailability, TargetError> {
        if self.info.nodes.is_some() {
            return self.import_image_or_stand_in(image, pull_policy).await;
        }

        let pulled = match built_image(image, &self.programs) {
            Some(built) => {
                let pulled = self.probe_image(&built.name(), pull_policy).await?;
                pulled.map_err(|reason| format!("{reason}; {}", built.remedy()))
            }
            None => self.probe_image(image, pull_policy).await?,
        };
        Ok(pulled.map(|()| None))
    }

    /// Makes an image available on the nodes of a cluster that the run created. The inner result
    /// holds the name of the fixture that replaces the image, if any, or the reason why the image
    /// is unavailable.
    async fn import_image_or_stand_in(
        &self,
        image: &str,
        pull_policy: &str,
    ) -> Result<ImageAvailability, TargetError> {
        // A published image is pulled first, even if it has a stand-in.
        let stand_in = match self.programs.image(image) {
            Ok(stand_in) if !Programs::is_published(image) => Some(stand_in),
            _ => None,
        };
        let fixture = stand_in.as_ref().and_then(|stand_in| stand_in.fixture);

        if let Some(server) = fixture {
            // The user's own server may have the same name as one of our examples.
            if self.programs.resembles_example_server(image)
                && self.import_image(image, None).await?.is_ok()
            {
                return Ok(Ok(None));
            }
            if !cfg!(target_os = "linux") {
                return Ok(Err(format!(
                    "the example server {server} runs on a cluster only if this machine runs \
                     Linux; use `--target docker`"
                )));
            }
        }

        // An archive cannot carry a digest as its name, so the nodes must pull such an image.
        if stand_in.is_none() && ImageRef::parse(image).digest.is_some() {
            if let Err(reason) = self.import_image(image, None).await? {
                return Ok(Err(reason));
            }
            return Ok(self.probe_image(image, pull_policy).await?.map(|()| None));
        }

        if let Err(reason) = self.import_image(image, stand_in).await? {
            let Some(fallback) = self.fallback_stand_in(image) else { return Ok(Err(reason)) };
            self.remember_stand_in(image);
            return Ok(self.import_image(image, Some(fallback)).await?.map(|()| None));
        }

        // Docker itself may have had a stand-in under the published name.
        if Programs::is_published(image)
            && self.source.has_stand_in(image).await.map_err(|error| import_error(image, error))?
        {
            self.remember_stand_in(image);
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
    fn fallback_stand_in(&self, image: &str) -> Option<Image> {
        let may_use_local_programs = is_without_registries() && cfg!(target_os = "linux");
        // `replacement` describes how the stand-in would differ from the image. On a cluster, no
        // other version of Redis may stand in.
        if !may_use_local_programs || self.programs.replacement(image).is_some() {
            return None;
        }
        self.programs.image(image).ok()
    }

    fn remember_stand_in(&self, image: &str) {
        self.stand_ins.lock().unwrap_or_else(PoisonError::into_inner).push(image.to_owned());
    }

    /// Records whether the nodes have the image itself or a stand-in. On an existing cluster that
    /// is unknown, so nothing is recorded.
    pub(super) fn record_image_origin(&self, image: &str, is_fixture: bool, applied: &mut Applied) {
        if self.info.nodes.is_none() {
            return;
        }

        let is_configured = !Programs::is_published(image)
            && self.programs.image(image).is_ok_and(|stand_in| stand_in.fixture.is_none());
        if is_fixture || is_configured || self.replaced_images().iter().any(|name| name == image) {
            applied.stand_ins.insert(image.to_owned());
            applied.assumed.extend(self.programs.replacement_assumption(image));
        } else {
            applied.pulled.insert(image.to_owned());
        }
    }

    /// Returns the published images that were replaced by programs of this machine.
    pub(crate) fn replaced_images(&self) -> Vec<String> {
        self.stand_ins.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Starts a pod to see whether a node can get the image. The inner error says why it cannot.
    async fn probe_image(
        &self,
        image: &str,
        pull_policy: &str,
    ) -> Result<Result<(), String>, TargetError> {
        let manifest = probe_pod_manifest(image, pull_policy);
        let namespace = self.ensure_run_namespace().await?;
        let pod = HelperPod::create(self, &namespace, manifest).await?;

        let condition = format!("image {image} to be there or not");
        let outcome = pod.wait_until(PULL_TIMEOUT, &condition, pull_outcome).await;
        pod.delete().await;
        outcome
    }
}

fn import_error(image: &str, error: anyhow::Error) -> TargetError {
    cluster_failure(format!("bringing image {image} to the cluster"), error)
}

/// Returns a pod whose command exists in no image. So nothing of the image runs, and the failure to
/// start the command proves that the node has the image.
fn probe_pod_manifest(image: &str, pull_policy: &str) -> Value {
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

    let identity = Object::made(json!([image, pull_policy]), Place::default());
    let name = format!("redis-conformance-image-{}", &identity.hash()[..NAME_HASH_LENGTH]);
    restricted_pod(&name, NOBODY_UID, container)
}

/// Reads from a probe pod's status whether its image was pulled. The error says why it was not.
fn pull_outcome(pod: &Value) -> Look<Result<(), String>> {
    if let Some(reason) = image_pull_error(pod) {
        return Look::Ready(Err(reason.to_owned()));
    }

    let ContainerState::Waiting { reason, .. } = ContainerStatus::first_main(pod).state else {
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

/// Reports the pod's first image whose registry the node cannot reach, if there is one. An operator
/// or a procedure of a runbook may use an image that the run did not import.
pub(super) fn unreachable_image(pod: &Value) -> Option<Unsupported> {
    // A pod that only lacks a sidecar, such as an exporter, can still be judged.
    let main_name = &pod["spec"]["containers"][0]["name"];
    let main_container_runs = ContainerStatus::long_running(pod)
        .any(|status| status.is_running() && status.name == *main_name);
    if main_container_runs {
        return None;
    }

    let status = ContainerStatus::all(pod).find(ContainerStatus::lacks_registry)?;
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
            crate::targets::permanent_obstacle(&pod, "redis", 2)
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
