//! Detects from a pod's status that it will never become ready, so that waiting for it can stop.
//! The reason is called an *obstacle*.

use super::status::{ContainerExit, ContainerKind, ContainerState, ContainerStatus, RuntimeFault};
use serde_json::Value;

/// The number of restarts after which a failing container counts as crash-looping.
///
/// Two exits may come from a startup race with another pod. Three in a row are the container's own
/// fault.
pub const RESTARTS: u64 = 2;

/// Parts of error messages that mean that the kubelet or the container runtime was slow, and will
/// try again.
const TRANSIENT_ERRORS: &[&str] = &[
    "timed out waiting for the condition",
    "have not yet been read at least once",
    "context deadline exceeded",
    "is reserved for",
];

/// Parts of a container runtime's error messages for a program that is missing or not executable.
/// The next start will fail in the same way.
const NOT_RUNNABLE_ERRORS: &[&str] =
    &["executable file not found", "no such file or directory", "permission denied"];

/// The reason why a pod will never become ready.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Obstacle {
    /// A message with the container's name and the error that the cluster reports.
    pub words: String,
    /// Whether the manifests refer to something that they do not contain, and that may exist
    /// elsewhere.
    pub missing: bool,
    /// The name of the container that crash-loops, or whose program cannot run.
    pub ending: Option<String>,
    /// Whether the container runs and exits, so that a later start may still succeed.
    pub is_crash_loop: bool,
    /// The part of our own container runtime that kept the container from starting.
    pub runtime_fault: Option<RuntimeFault>,
}

impl Obstacle {
    fn new(message: String) -> Self {
        Self { words: message, ..Self::default() }
    }

    fn for_failing_container(container: &str, message: String) -> Self {
        Self { ending: Some(container.to_owned()), ..Self::new(message) }
    }

    fn for_crash_loop(container: &str, last_exit: ContainerExit<'_>) -> Self {
        let ContainerExit { reason, code, message, runtime_fault, .. } = last_exit;
        let details = message.trim();
        let colon = if details.is_empty() { "" } else { ": " };
        let message = format!(
            "container {container} crash-loops: {reason} with exit code {code}{colon}{details}"
        );
        Self {
            is_crash_loop: true,
            runtime_fault,
            ..Self::for_failing_container(container, message)
        }
    }
}

/// Returns the first problem of a pod that waiting will not fix.
///
/// That is a container that still crashes after `restart_limit` restarts, one whose program cannot
/// run, or one that needs something that does not exist. A missing image counts for the container
/// named `main_container`, and for an init container if the registry is unreachable.
#[must_use]
pub fn permanent_obstacle(
    pod: &Value,
    main_container: &str,
    restart_limit: u64,
) -> Option<Obstacle> {
    ContainerStatus::all(pod)
        .find_map(|status| status.obstacle(status.name == main_container, restart_limit))
}

impl ContainerStatus<'_> {
    /// Like [`permanent_obstacle`], but for this container alone. `needs_image` says whether a
    /// missing image of this container counts as an obstacle.
    pub fn obstacle(&self, needs_image: bool, restart_limit: u64) -> Option<Obstacle> {
        let name = self.name;
        if let Some(ContainerExit { message, runtime_fault, .. }) = self.not_runnable_exit() {
            let message = format!("container {name} cannot start: {message}");
            return Some(Obstacle {
                runtime_fault,
                ..Obstacle::for_failing_container(name, message)
            });
        }

        let ContainerState::Waiting { reason, message } = self.state else { return None };
        let is_transient = TRANSIENT_ERRORS.iter().any(|error| message.contains(error));
        match reason {
            "CreateContainerConfigError" | "RunContainerError" | "CreateContainerError"
                if is_transient =>
            {
                None
            }
            "CreateContainerConfigError" => Some(Obstacle {
                missing: message.contains("not found"),
                ..Obstacle::new(format!("container {name}: {message}"))
            }),
            "RunContainerError" | "CreateContainerError" | "InvalidImageName" => {
                Some(Obstacle::new(format!("container {name}: {reason}: {message}")))
            }
            "CrashLoopBackOff" if self.restarts >= restart_limit => {
                Some(Obstacle::for_crash_loop(name, self.last_exit.unwrap_or_default()))
            }
            _ if self.is_blocked_by_image(needs_image) => Some(Obstacle {
                missing: true,
                ..Obstacle::new(format!("container {name}: {message}"))
            }),
            _ => None,
        }
    }

    /// Returns an obstacle if the container has exited and its restart policy leaves it stopped.
    /// Use it only for a container that must keep running.
    pub fn stopped_obstacle(&self) -> Option<Obstacle> {
        if !self.is_left_stopped() {
            return None;
        }

        let name = self.name;
        let code = self.exit()?.code;
        let message = format!("container {name} exited with code {code} and is not restarted");
        Some(Obstacle::for_failing_container(name, message))
    }

    fn is_blocked_by_image(&self, needs_image: bool) -> bool {
        if needs_image && self.lacks_image() {
            return true;
        }
        self.kind == ContainerKind::Init && self.is_registry_unavailable()
    }

    /// Returns the failed start if the container's program is missing or not executable.
    fn not_runnable_exit(&self) -> Option<ContainerExit<'_>> {
        if self.is_running() {
            return None;
        }

        let mut exits = [self.exit(), self.last_exit].into_iter().flatten();
        let failed_start = exits.find(|exit| exit.reason == "StartError")?;

        let lowercase_message = failed_start.message.to_lowercase();
        let is_permanent =
            NOT_RUNNABLE_ERRORS.iter().any(|error| lowercase_message.contains(error));
        is_permanent.then_some(failed_start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case("CreateContainerConfigError", "configmap \"redis\" not found", true)]
    #[case(
        "CreateContainerConfigError",
        "failed to sync configmap cache: timed out waiting for the condition",
        false
    )]
    #[case("CreateContainerError", "no command specified", true)]
    #[case("CreateContainerError", "context deadline exceeded", false)]
    #[case("ErrImageNeverPull", "image is not present with pull policy of Never", true)]
    #[case("ContainerCreating", "", false)]
    fn what_a_late_kubelet_tries_again_is_not_hopeless(
        #[case] reason: &str,
        #[case] message: &str,
        #[case] stays: bool,
    ) {
        let waiting = json!({ "name": "redis", "state": { "waiting": { "reason": reason, "message": message } } });
        let pod = json!({ "status": { "containerStatuses": [waiting] } });
        assert_eq!(permanent_obstacle(&pod, "redis", 2).is_some(), stays);
    }

    #[rstest::rstest]
    #[case::at_its_first_start(
        "terminated",
        "exec: \"no-such\": executable file not found in $PATH",
        true
    )]
    #[case::in_the_words_of_the_system(
        "terminated",
        "/bin/client: No such file or directory (os error 2)",
        true
    )]
    #[case::by_a_runtime_that_was_late("terminated", "context deadline exceeded", false)]
    #[case::it_runs_now("running", "exec: \"no-such\": executable file not found in $PATH", false)]
    fn a_program_that_cannot_run_is_hopeless_at_its_first_start(
        #[case] state: &str,
        #[case] message: &str,
        #[case] expected: bool,
    ) {
        let end = json!({ "reason": "StartError", "exitCode": 128, "message": message });
        let status = json!({ "name": "client", "state": { (state): end }, "lastState": { "terminated": end }, "restartCount": 0 });
        let obstacle = permanent_obstacle(
            &json!({ "status": { "containerStatuses": [status] } }),
            "client",
            2,
        );
        assert_eq!(
            obstacle.map(|obstacle| obstacle.words),
            expected.then(|| format!("container client cannot start: {message}"))
        );
    }
}
