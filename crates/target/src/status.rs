//! Parses the container statuses of a live pod.
//!
//! Kubernetes reports a native sidecar among the init containers. This module tells the two apart.
//!
//! Docker Compose services also run as pods, under this crate's own kubelet. The two constants
//! below mark where that kubelet has to account for Docker's restart policies.

use redis_conformance_manifest::json::{list, text};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

/// The exit message of a container that the restart policy of its Compose service leaves stopped.
/// This crate's own kubelet writes it, to imitate Docker.
pub const LEFT_STOPPED: &str = "its restart policy leaves it stopped";
/// The `reason` of the Kubernetes event that this crate's own kubelet records when it restarts a
/// crashed container that Docker would have left stopped. The event's field path names the
/// container.
pub const RETRIED_CRASH: &str = "RetriedCrash";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ContainerKind {
    /// An init container. It runs to completion before the next container starts.
    Init,
    /// An init container with `restartPolicy: Always`. It runs as long as the pod.
    Sidecar,
    #[default]
    Main,
}

/// How one run of a container ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ContainerExit<'p> {
    /// For example `Completed`, `Error` or `OOMKilled`.
    pub reason: &'p str,
    pub code: i32,
    pub message: &'p str,
    pub finished_at: &'p str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runtime_fault: Option<RuntimeFault>,
}

/// Why the runtime of the local target could not start a container. Its kubelet adds this to the
/// status as `runtimeFault`; a real one does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RuntimeFault {
    /// The runtime itself failed.
    Failed,
    /// It cannot make the mount point of a volume.
    NoMountPoint,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ContainerState<'p> {
    Waiting { reason: &'p str, message: &'p str },
    Running { since: &'p str },
    Terminated(ContainerExit<'p>),
}

impl Default for ContainerState<'_> {
    fn default() -> Self {
        Self::Waiting { reason: "", message: "" }
    }
}

/// The status of one container. The default value describes a container that the kubelet has not
/// reported yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ContainerStatus<'p> {
    pub name: &'p str,
    pub kind: ContainerKind,
    /// The runtime's id, such as `containerd://…`. Empty before the first start.
    pub id: &'p str,
    pub ready: bool,
    /// Whether the startup probe has passed.
    pub started: bool,
    pub restarts: u64,
    pub state: ContainerState<'p>,
    /// How the previous run ended.
    pub last_exit: Option<ContainerExit<'p>>,
}

impl<'p> ContainerStatus<'p> {
    /// Returns the statuses of all containers, in start order.
    pub fn all(pod: &'p Value) -> impl Iterator<Item = Self> + Clone {
        let init = list(pod, "/status/initContainerStatuses")
            .iter()
            .map(move |status| Self::parse(status, init_container_kind(pod, status)));
        let main = list(pod, "/status/containerStatuses")
            .iter()
            .map(|status| Self::parse(status, ContainerKind::Main));
        init.chain(main)
    }

    /// Returns the statuses of the main containers and sidecars, which run as long as the pod.
    pub fn long_running(pod: &'p Value) -> impl Iterator<Item = Self> + Clone {
        Self::all(pod).filter(|status| status.kind != ContainerKind::Init)
    }

    /// Returns the status of the named container, or the default if the pod reports none.
    pub fn for_container(pod: &'p Value, container: &str) -> Self {
        Self::all(pod).find(|status| status.name == container).unwrap_or_default()
    }

    /// Returns the status of the first main container. Meant for pods that have only one.
    pub fn first_main(pod: &'p Value) -> Self {
        Self::all(pod).find(|status| status.kind == ContainerKind::Main).unwrap_or_default()
    }

    /// Returns the earlier containers that keep `container` from starting: init containers that
    /// have not completed, and sidecars that have not started.
    ///
    /// Sidecars only delay the first start. If one crashes later, `container` does not wait for it.
    pub fn blocking_start_of(pod: &'p Value, container: &str) -> impl Iterator<Item = Self> {
        let own_status = Self::for_container(pod, container);
        let is_waiting = matches!(own_status.state, ContainerState::Waiting { .. });
        // A container that waits after a crash has run too.
        let has_run = own_status.restarts > 0 || !is_waiting;

        let earlier = Self::all(pod).take_while(move |status| status.name != container);
        earlier.filter(move |status| match status.kind {
            // Kubernetes reports an init container as ready once it has completed.
            ContainerKind::Init => !status.ready,
            ContainerKind::Sidecar => !status.started && !has_run,
            ContainerKind::Main => false,
        })
    }

    pub fn is_running(&self) -> bool {
        matches!(self.state, ContainerState::Running { .. })
    }

    pub fn running_since(&self) -> Option<std::time::SystemTime> {
        if let ContainerState::Running { since } = self.state {
            redis_conformance_base::time::read(since)
        } else {
            None
        }
    }

    /// Returns how the container exited; `None` while it is running or waiting to run again.
    pub fn exit(&self) -> Option<ContainerExit<'p>> {
        if let ContainerState::Terminated(exit) = self.state { Some(exit) } else { None }
    }

    /// Whether the container has exited by itself, and only an explicit command will start it
    /// again.
    pub fn is_left_stopped(&self) -> bool {
        self.exit().is_some_and(|exit| exit.message == LEFT_STOPPED)
    }

    /// Whether the container is waiting for an image that the kubelet cannot get.
    pub fn lacks_image(&self) -> bool {
        matches!(
            self.state,
            ContainerState::Waiting {
                reason: "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull",
                ..
            }
        )
    }

    /// Whether the image is missing because the network is down or the registry limits pulls. The
    /// status has no code for that, so this searches its message for the errors of container
    /// runtimes.
    pub fn is_registry_unavailable(&self) -> bool {
        const REGISTRY_ERRORS: [&str; 6] = [
            "failed to do request",
            "dial tcp",
            "i/o timeout",
            "TLS handshake timeout",
            "context deadline exceeded",
            "Too Many Requests",
        ];

        let ContainerState::Waiting { message, .. } = self.state else { return false };
        self.lacks_image() && REGISTRY_ERRORS.iter().any(|error| message.contains(error))
    }

    fn parse(status: &'p Value, kind: ContainerKind) -> Self {
        Self {
            name: text(status, "/name"),
            kind,
            id: text(status, "/containerID"),
            ready: status["ready"] == true,
            started: status["started"] == true,
            restarts: status["restartCount"].as_u64().unwrap_or(0),
            state: ContainerState::parse(&status["state"]),
            last_exit: ContainerExit::parse(&status["lastState"]),
        }
    }
}

impl<'p> ContainerState<'p> {
    /// Parses the field `state` of a container's status.
    pub fn parse(state: &'p Value) -> Self {
        if let Some(exit) = ContainerExit::parse(state) {
            Self::Terminated(exit)
        } else if state["running"].is_object() {
            Self::Running { since: text(state, "/running/startedAt") }
        } else {
            Self::Waiting {
                reason: text(state, "/waiting/reason"),
                message: text(state, "/waiting/message"),
            }
        }
    }
}

impl<'p> ContainerExit<'p> {
    /// Parses a `state` or `lastState`; `None` unless it is `terminated`.
    fn parse(state: &'p Value) -> Option<Self> {
        let terminated = state.get("terminated").filter(|value| value.is_object())?;
        let code = terminated["exitCode"].as_i64().and_then(|code| i32::try_from(code).ok());

        Some(Self {
            reason: text(terminated, "/reason"),
            code: code.unwrap_or(0),
            message: text(terminated, "/message"),
            finished_at: text(terminated, "/finishedAt"),
            runtime_fault: RuntimeFault::deserialize(&terminated["runtimeFault"]).ok(),
        })
    }
}

/// Formats the state like `waiting CrashLoopBackOff back-off 10s …`.
impl fmt::Display for ContainerState<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::Waiting { reason, message } => format!("waiting {reason} {message}"),
            Self::Running { .. } => "running".to_owned(),
            Self::Terminated(ContainerExit { reason, code, message, .. }) => {
                format!("terminated {reason} with exit code {code} {message}")
            }
        };
        f.write_str(text.trim_end())
    }
}

/// Tells a sidecar from an ordinary init container. Only the pod's spec shows the difference.
fn init_container_kind(pod: &Value, status: &Value) -> ContainerKind {
    match container_spec(pod, text(status, "/name")) {
        Some(spec) if spec["restartPolicy"] == "Always" => ContainerKind::Sidecar,
        _ => ContainerKind::Init,
    }
}

/// Finds a container or init container in the spec of a pod.
pub fn container_spec<'p>(pod: &'p Value, name: &str) -> Option<&'p Value> {
    list(pod, "/spec/initContainers")
        .iter()
        .chain(list(pod, "/spec/containers"))
        .find(|spec| spec["name"] == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(app: &Value) -> Value {
        json!({
            "spec": {"initContainers": [{"name": "chown"}, {"name": "redis", "restartPolicy": "Always"}, {"name": "migrate"}]},
            "status": {
                "initContainerStatuses": [
                    {"name": "chown", "ready": true, "state": {"terminated": {"reason": "Completed"}}},
                    {"name": "redis", "restartCount": 2, "state": {"running": {}}, "lastState": {"terminated": {"exitCode": 137}}},
                    {"name": "migrate"},
                ],
                "containerStatuses": [{"name": "app", "state": app}],
            },
        })
    }

    #[test]
    fn a_native_sidecar_has_a_status_like_any_container() {
        let pod = pod(&json!({}));
        let redis = ContainerStatus::for_container(&pod, "redis");
        assert_eq!(
            (redis.is_running(), redis.restarts, redis.last_exit.map(|exit| exit.code)),
            (true, 2, Some(137))
        );
        assert_eq!(
            ContainerStatus::long_running(&pod).map(|status| status.name).collect::<Vec<_>>(),
            ["redis", "app"]
        );
        assert_eq!(ContainerStatus::first_main(&pod).name, "app");
    }

    #[rstest::rstest]
    #[case("redis", json!({}), &[])]
    #[case("app", json!({}), &["redis", "migrate"])]
    #[case::a_sidecar_that_restarts_stops_no_other("app", json!({"running": {}}), &["migrate"])]
    fn a_container_waits_only_for_those_before_it(
        #[case] name: &str,
        #[case] app: Value,
        #[case] awaited: &[&str],
    ) {
        assert_eq!(
            ContainerStatus::blocking_start_of(&pod(&app), name)
                .map(|status| status.name)
                .collect::<Vec<_>>(),
            awaited
        );
    }
}
