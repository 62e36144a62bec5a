//! Runs the lifecycle hooks of a container, `postStart` and `preStop`, for the kubelet of the local
//! target. `Running` is the handle of the container's main process.

use super::super::{
    super::{
        super::runtime::Running,
        events::EventType,
        json::{number, strings},
    },
    pod::PodWorker,
};
use redis_conformance_base::wait::pause;
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;

impl PodWorker {
    /// Runs the `postStart` hook, if there is one. Returns the error message if the hook failed.
    pub(super) async fn post_start(&self, container: &Value, process: &Running) -> Option<String> {
        let hook = container.pointer("/lifecycle/postStart")?;
        tokio::select! {
            result = run_hook(hook, process, None) => {
                result.err().map(|error| format!("PostStartHook failed: {error}"))
            }
            // The container exited before its hook did. That is reported as an ordinary exit.
            _ = process.wait() => None,
        }
    }

    /// Runs the `preStop` hook, if there is one, at most until the deadline.
    pub(super) async fn pre_stop(&self, container: &Value, process: &Running, deadline: Instant) {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            return;
        }

        let Some(hook) = container.pointer("/lifecycle/preStop") else { return };
        if let Err(error) = run_hook(hook, process, Some(remaining)).await {
            let message = format!("PreStopHook failed: {error}");
            self.record_container_event(
                container,
                EventType::Warning,
                "FailedPreStopHook",
                &message,
            );
        }
    }
}

/// Runs a `sleep` or `exec` hook. Any other kind of hook succeeds without doing anything.
async fn run_hook(
    hook: &Value,
    process: &Running,
    time_limit: Option<Duration>,
) -> Result<(), String> {
    if let Some(seconds) = number(hook, "/sleep/seconds") {
        let duration = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
        pause(time_limit.map_or(duration, |limit| duration.min(limit))).await;
        return Ok(());
    }

    let command = strings(hook, "/exec/command");
    if command.is_empty() {
        return Ok(());
    }
    let extra_environment = &[];
    let stdin = &[];
    match process.exec(&command, extra_environment, stdin, time_limit).await {
        Ok(output) if output.code == 0 => Ok(()),
        Ok(output) => Err(format!(
            "command '{}' exited with {}: {}{}",
            command.join(" "),
            output.code,
            String::from_utf8_lossy(&output.stderr),
            String::from_utf8_lossy(&output.stdout)
        )),
        Err(error) => Err(error.to_string()),
    }
}
