//! Why a pod will never become ready by waiting, as its status shows.

use super::status::{ContainerKind, ContainerState, ContainerStatus, Exit};
use serde_json::Value;

/// Twice may be a race with another pod at the start; three ends in a row are the container's own.
pub const RESTARTS: u64 = 2;

const CRASH_LOOP: &str = "crash-loops";

/// Why a pod will never become ready by waiting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// The container, and what the cluster says of it.
    pub words: String,
    /// The manifests ask for something that is not in them, and may be elsewhere.
    pub missing: bool,
    /// The container that crash-loops, or whose program cannot run.
    pub ending: Option<String>,
}

impl Obstacle {
    /// Whether the container runs and exits, so that a later start may still succeed.
    pub(crate) fn is_crash_loop(&self) -> bool {
        self.words.contains(CRASH_LOOP)
    }

    fn of(words: String) -> Self {
        Self { words, missing: false, ending: None }
    }
}

/// What a kubelet or container runtime says of a container that it will try again: it was late
/// itself.
const PASSES: &[&str] = &[
    "timed out waiting for the condition",
    "have not yet been read at least once",
    "context deadline exceeded",
    "is reserved for",
];

/// What a container runtime says of a program that is not there or may not run: the next start ends
/// in the same way.
const NOT_RUNNABLE: &[&str] =
    &["executable file not found", "no such file or directory", "permission denied"];

/// A reason that no waiting fixes: a container has been started again `restarts` times and ends
/// again, its program cannot run, or what it asks for is not there. Only of the container `main`
/// its image counts.
#[must_use]
pub fn permanent_obstacle(pod: &Value, main: &str, restarts: u64) -> Option<Obstacle> {
    ContainerStatus::all(pod).find_map(|status| status.obstacle(status.name == main, restarts))
}

impl ContainerStatus<'_> {
    /// As [`permanent_obstacle`], for this container alone.
    pub(crate) fn obstacle(&self, needs_image: bool, restarts: u64) -> Option<Obstacle> {
        let name = self.name;
        let ending =
            |words| Some(Obstacle { ending: Some(name.to_owned()), ..Obstacle::of(words) });
        if let Some(message) = self.not_runnable() {
            return ending(format!("container {name} cannot start: {message}"));
        }
        let ContainerState::Waiting { reason, message } = self.state else { return None };
        let waiting = |missing| {
            Some(Obstacle { missing, ..Obstacle::of(format!("container {name}: {message}")) })
        };
        match reason {
            "CreateContainerConfigError" | "RunContainerError" | "CreateContainerError"
                if PASSES.iter().any(|words| message.contains(words)) =>
            {
                None
            }
            "CreateContainerConfigError" => waiting(message.contains("not found")),
            "RunContainerError" | "CreateContainerError" | "InvalidImageName" => {
                Some(Obstacle::of(format!("container {name}: {reason}: {message}")))
            }
            "CrashLoopBackOff" if self.restarts >= restarts => {
                let Exit { reason, code, message, .. } = self.last_exit.unwrap_or_default();
                let colon = if message.trim().is_empty() { "" } else { ": " };
                ending(format!(
                    "container {name} {CRASH_LOOP}: {reason} with exit code {code}{colon}{}",
                    message.trim()
                ))
            }
            _ if needs_image && self.lacks_image() => waiting(true),
            _ if self.kind == ContainerKind::Init && self.lacks_registry() => waiting(true),
            _ => None,
        }
    }

    /// The obstacle of a container that must keep running, if it has exited and its restart policy
    /// leaves it stopped.
    pub(crate) fn stays_stopped(&self) -> Option<Obstacle> {
        let exit = self.exit().filter(|_| self.is_left_stopped())?;
        let words =
            format!("container {} exited with code {} and is not restarted", self.name, exit.code);
        Some(Obstacle { ending: Some(self.name.to_owned()), ..Obstacle::of(words) })
    }

    /// The error of a container whose program cannot run.
    fn not_runnable(&self) -> Option<&str> {
        let exit = self
            .exit()
            .into_iter()
            .chain(self.last_exit)
            .find(|exit| exit.reason == "StartError" && !self.is_running())?;
        NOT_RUNNABLE
            .iter()
            .any(|words| exit.message.to_lowercase().contains(words))
            .then_some(exit.message)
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
