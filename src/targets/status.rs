//! Reads the statuses of a pod's containers. Kubernetes reports a native sidecar among the init
//! containers.

use crate::manifest::json::{list, text};
use serde::Serialize;
use serde_json::Value;
use std::fmt;

/// The message of an exit after which the restart policy of a Compose service leaves the container
/// stopped.
pub(crate) const LEFT_STOPPED: &str = "its restart policy leaves it stopped";
/// The message of a failure after which Docker would leave the container stopped, and the run
/// starts it again.
pub(crate) const RETRIED: &str = "it is retried against its restart policy";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ContainerKind {
    /// It runs to its end before the next container starts.
    Init,
    /// An init container with `restartPolicy: Always`. It runs as long as the pod.
    Sidecar,
    #[default]
    Main,
}

/// How one run of a container ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Exit<'p> {
    /// `Completed`, `Error`, `OOMKilled`.
    pub(crate) reason: &'p str,
    pub(crate) code: i32,
    pub(crate) message: &'p str,
    pub(crate) finished_at: &'p str,
    /// Its status has the message [`RETRIED`], which `message` leaves out.
    #[serde(skip)]
    pub(crate) is_retried: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ContainerState<'p> {
    Waiting { reason: &'p str, message: &'p str },
    Running { since: &'p str },
    Terminated(Exit<'p>),
}

impl Default for ContainerState<'_> {
    fn default() -> Self {
        Self::Waiting { reason: "", message: "" }
    }
}

/// The default is that of a container which the kubelet has not reported yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct ContainerStatus<'p> {
    pub(crate) name: &'p str,
    pub(crate) kind: ContainerKind,
    /// `containerd://…`; empty before its first start.
    pub(crate) id: &'p str,
    pub(crate) ready: bool,
    /// Its startup probe has passed.
    pub(crate) started: bool,
    pub(crate) restarts: u64,
    pub(crate) state: ContainerState<'p>,
    /// The end of the run before this one.
    pub(crate) last_exit: Option<Exit<'p>>,
}

impl<'p> ContainerStatus<'p> {
    /// Those of all containers, in the order in which they start.
    pub(crate) fn all(pod: &'p Value) -> impl Iterator<Item = Self> + Clone {
        let init = list(pod, "/status/initContainerStatuses").iter().map(move |status| {
            let is_sidecar = container_spec(pod, text(status, "/name"))
                .is_some_and(|spec| spec["restartPolicy"] == "Always");
            Self::read(
                status,
                if is_sidecar { ContainerKind::Sidecar } else { ContainerKind::Init },
            )
        });
        init.chain(
            list(pod, "/status/containerStatuses")
                .iter()
                .map(|status| Self::read(status, ContainerKind::Main)),
        )
    }

    /// Those of the containers that run as long as the pod.
    pub(crate) fn lasting(pod: &'p Value) -> impl Iterator<Item = Self> + Clone {
        Self::all(pod).filter(|status| status.kind != ContainerKind::Init)
    }

    pub(crate) fn of(pod: &'p Value, container: &str) -> Self {
        Self::all(pod).find(|status| status.name == container).unwrap_or_default()
    }

    /// That of a pod with one container.
    pub(crate) fn only(pod: &'p Value) -> Self {
        Self::all(pod).find(|status| status.kind == ContainerKind::Main).unwrap_or_default()
    }

    /// Those that keep this container from starting: earlier init containers and sidecars that have
    /// not done their part.
    pub(crate) fn awaited_by(pod: &'p Value, container: &str) -> impl Iterator<Item = Self> {
        let own = Self::of(pod, container);
        let has_run = own.restarts > 0 || !matches!(own.state, ContainerState::Waiting { .. });
        Self::all(pod).take_while(move |status| status.name != container).filter(move |status| {
            match status.kind {
                ContainerKind::Init => !status.ready,
                ContainerKind::Sidecar => !status.started && !has_run,
                ContainerKind::Main => false,
            }
        })
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(self.state, ContainerState::Running { .. })
    }

    pub(crate) fn running_since(&self) -> Option<std::time::SystemTime> {
        if let ContainerState::Running { since } = self.state {
            crate::base::time::read(since)
        } else {
            None
        }
    }

    /// How it ended, unless it runs or waits to run again.
    pub(crate) fn exit(&self) -> Option<Exit<'p>> {
        if let ContainerState::Terminated(exit) = self.state { Some(exit) } else { None }
    }

    /// Whether it has exited by itself, and only a command starts it again.
    pub(crate) fn is_left_stopped(&self) -> bool {
        self.exit().is_some_and(|exit| exit.message == LEFT_STOPPED)
    }

    /// Whether it waits for an image that the kubelet cannot get.
    pub(crate) fn lacks_image(&self) -> bool {
        matches!(
            self.state,
            ContainerState::Waiting {
                reason: "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull",
                ..
            }
        )
    }

    /// Whether that is for want of a network, or because the registry limits pulls. The kubelet
    /// passes on its runtime's error as text.
    pub(crate) fn lacks_registry(&self) -> bool {
        const ERRORS: [&str; 6] = [
            "failed to do request",
            "dial tcp",
            "i/o timeout",
            "TLS handshake timeout",
            "context deadline exceeded",
            "Too Many Requests",
        ];
        let ContainerState::Waiting { message, .. } = self.state else { return false };
        self.lacks_image() && ERRORS.iter().any(|error| message.contains(error))
    }

    fn read(status: &'p Value, kind: ContainerKind) -> Self {
        let state = &status["state"];
        let state = match Exit::read(state) {
            Some(exit) => ContainerState::Terminated(exit),
            None if state["running"].is_object() => {
                ContainerState::Running { since: text(state, "/running/startedAt") }
            }
            None => ContainerState::Waiting {
                reason: text(state, "/waiting/reason"),
                message: text(state, "/waiting/message"),
            },
        };
        Self {
            name: text(status, "/name"),
            kind,
            id: text(status, "/containerID"),
            ready: status["ready"] == true,
            started: status["started"] == true,
            restarts: status["restartCount"].as_u64().unwrap_or(0),
            state,
            last_exit: Exit::read(&status["lastState"]),
        }
    }
}

impl<'p> Exit<'p> {
    fn read(state: &'p Value) -> Option<Self> {
        let end = state.get("terminated").filter(|end| end.is_object())?;
        let code = end["exitCode"].as_i64().and_then(|code| code.try_into().ok()).unwrap_or(0);
        let is_retried = end["message"] == RETRIED;
        let message = if is_retried { "" } else { text(end, "/message") };
        Some(Self {
            reason: text(end, "/reason"),
            code,
            message,
            finished_at: text(end, "/finishedAt"),
            is_retried,
        })
    }
}

/// `waiting CrashLoopBackOff back-off 10s …`.
impl fmt::Display for ContainerState<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::Waiting { reason, message } => format!("waiting {reason} {message}"),
            Self::Running { .. } => "running".to_owned(),
            Self::Terminated(Exit { reason, code, message, .. }) => {
                format!("terminated {reason} with exit code {code} {message}")
            }
        };
        f.write_str(text.trim_end())
    }
}

/// A container in the spec of a pod, of whatever kind.
pub(crate) fn container_spec<'p>(pod: &'p Value, name: &str) -> Option<&'p Value> {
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
        let redis = ContainerStatus::of(&pod, "redis");
        assert_eq!(
            (redis.is_running(), redis.restarts, redis.last_exit.map(|exit| exit.code)),
            (true, 2, Some(137))
        );
        assert_eq!(
            ContainerStatus::lasting(&pod).map(|status| status.name).collect::<Vec<_>>(),
            ["redis", "app"]
        );
        assert_eq!(ContainerStatus::only(&pod).name, "app");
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
            ContainerStatus::awaited_by(&pod(&app), name)
                .map(|status| status.name)
                .collect::<Vec<_>>(),
            awaited
        );
    }
}
