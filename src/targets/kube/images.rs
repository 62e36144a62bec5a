//! Which images the cluster can run. To a cluster of ours they are brought; elsewhere each is tried
//! once a run, by a pod that needs nothing of the image but its being there.

use super::{
    cluster::Cluster,
    error::broken,
    our_pod::{NOBODY, OurPod, restricted, unscheduled, without_image},
};
use crate::{
    base::wait::Look,
    manifest::{ImageRef, Object, Place, compose::BuiltImage},
    targets::{
        Applied, Capability, TargetError, Unsupported,
        image::{Programs, is_without_registries},
        status::{ContainerState, ContainerStatus, container_spec},
    },
};
use serde_json::{Value, json};
use std::{
    sync::{Arc, PoisonError},
    time::Duration,
};

/// A registry may be far away.
const PULL: Duration = Duration::from_secs(180);

impl Cluster {
    /// Whether the cluster can run the image, pulled as the container asks for it, and which
    /// fixture of ours stands for it there; the inner error is the reason why not.
    pub(super) async fn has_image(
        &self,
        image: &str,
        policy: &str,
    ) -> Result<Result<Option<&'static str>, String>, TargetError> {
        // Who brings images himself does not leave it to the policy whether they are there.
        let policy = if self.given.nodes.is_some() { "" } else { policy };
        let cell = {
            let mut known = self.images.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(known.entry((image.to_owned(), policy.to_owned())).or_default())
        };
        cell.get_or_try_init(|| self.find_image(image, policy)).await.cloned()
    }

    async fn find_image(
        &self,
        image: &str,
        policy: &str,
    ) -> Result<Result<Option<&'static str>, String>, TargetError> {
        if self.given.nodes.is_none() {
            let tried = match built_image(image, &self.programs) {
                Some(built) => self
                    .try_image(&built.name(), policy)
                    .await?
                    .map_err(|reason| format!("{reason}; {}", built.remedy())),
                None => self.try_image(image, policy).await?,
            };
            return Ok(tried.map(|()| None));
        }
        // A published image is pulled first.
        let stand_in = self.programs.image(image).ok().filter(|_| !Programs::is_published(image));
        let fixture = stand_in.as_ref().and_then(|stand_in| stand_in.fixture);
        let failed = |error| broken(format!("bringing image {image} to the cluster"), error);
        if fixture.is_some()
            && self.programs.may_be_own_server(image)
            && self.source.bring(image, None).await.map_err(failed)?.is_ok()
        {
            return Ok(Ok(None));
        }
        if let Some(server) = fixture.filter(|_| !cfg!(target_os = "linux")) {
            return Ok(Err(format!(
                "the example server {server} runs on a cluster only if this machine runs Linux; \
                 use `--target docker`"
            )));
        }
        // An archive cannot carry a digest as its name, so the nodes must pull it.
        if stand_in.is_none() && ImageRef::parse(image).digest.is_some() {
            if let Err(reason) = self.source.bring(image, None).await.map_err(failed)? {
                return Ok(Err(reason));
            }
            return Ok(self.try_image(image, policy).await?.map(|()| None));
        }
        let brought = self.source.bring(image, stand_in).await.map_err(failed)?;
        // On a cluster, no other version of Redis stands in.
        if brought.is_err()
            && is_without_registries()
            && cfg!(target_os = "linux")
            && self.programs.replacement(image).is_none()
            && let Ok(stand_in) = self.programs.image(image)
        {
            self.stand_ins.lock().unwrap_or_else(PoisonError::into_inner).push(image.to_owned());
            return Ok(self
                .source
                .bring(image, Some(stand_in))
                .await
                .map_err(failed)?
                .map(|()| None));
        }
        if brought.is_ok()
            && Programs::is_published(image)
            && self.source.has_stand_in(image).await.map_err(failed)?
        {
            self.stand_ins.lock().unwrap_or_else(PoisonError::into_inner).push(image.to_owned());
        }
        Ok(brought.map(|()| fixture))
    }

    /// Records whether the nodes have the image itself or a stand-in. Of an existing cluster that
    /// is unknown.
    pub(super) fn record_origin(&self, image: &str, is_fixture: bool, applied: &mut Applied) {
        if self.given.nodes.is_none() {
            return;
        }
        let is_configured = !Programs::is_published(image)
            && self.programs.image(image).is_ok_and(|found| found.fixture.is_none());
        if is_fixture || is_configured || self.stand_ins().iter().any(|known| known == image) {
            applied.stand_ins.insert(image.to_owned());
            applied.assumed.extend(self.programs.record(image));
        } else {
            applied.pulled.insert(image.to_owned());
        }
    }

    /// The published images that were made from programs of this machine.
    pub(crate) fn stand_ins(&self) -> Vec<String> {
        self.stand_ins.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    async fn try_image(
        &self,
        image: &str,
        policy: &str,
    ) -> Result<Result<(), String>, TargetError> {
        let mut container = json!({
            // What no image holds: that it cannot be started is proof that the image is there.
            "name": "probe", "image": image, "command": ["/redis-conformance/no-such-program"],
            "resources": { "requests": { "cpu": "1m", "memory": "1Mi" }, "limits": { "cpu": "100m", "memory": "32Mi" } },
        });
        if !policy.is_empty() {
            container["imagePullPolicy"] = policy.into();
        }
        let name = format!(
            "redis-conformance-image-{}",
            &Object::made(json!([image, policy]), Place::default()).hash()[..12]
        );
        let pod =
            OurPod::make(self, &self.own_namespace().await?, restricted(&name, NOBODY, container))
                .await?;
        let found = pod.met(PULL, &format!("image {image} to be there or not"), judge).await;
        pod.end().await;
        found
    }
}

/// What Compose has built; `None` for another image, or if a program of the config file stands in
/// for it.
pub(super) fn built_image(image: &str, programs: &Programs) -> Option<BuiltImage> {
    BuiltImage::of(image).filter(|_| programs.image(image).is_err())
}

/// The first image of a pod whose registry the node does not reach. An operator or a procedure may
/// name one that the run did not import.
pub(super) fn out_of_reach(pod: &Value) -> Option<Unsupported> {
    // A pod that only lacks a sidecar, such as an exporter, can still be judged.
    if ContainerStatus::lasting(pod)
        .any(|status| status.is_running() && status.name == pod["spec"]["containers"][0]["name"])
    {
        return None;
    }
    let status = ContainerStatus::all(pod).find(ContainerStatus::lacks_registry)?;
    let image = container_spec(pod, status.name)?["image"].as_str()?;
    let reason = format!("the cluster cannot reach its registry: {}", status.state);
    Some(Unsupported { capability: Capability::Program(image.into()), reason })
}

/// What the kubelet says to a container whose program is in no image.
fn judge(pod: &Value) -> Look<Result<(), String>> {
    if let Some(reason) = without_image(pod) {
        return Look::Ready(Err(reason.to_owned()));
    }
    let ContainerState::Waiting { reason, .. } = ContainerStatus::only(pod).state else {
        return Look::Ready(Ok(()));
    };
    match reason {
        "RunContainerError" | "StartError" | "CreateContainerError" | "CrashLoopBackOff" => {
            Look::Ready(Ok(()))
        }
        reason => {
            Look::NotYet(format!("{} {reason}: {}", pod["status"]["phase"], unscheduled(pod)))
        }
    }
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
        assert_eq!(out_of_reach(&pod).is_some(), expected);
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
        let found = match judge(&pod) {
            Look::Ready(found) => Some(found.is_ok()),
            Look::NotYet(_) => None,
        };
        assert_eq!(found, there);
    }
}
