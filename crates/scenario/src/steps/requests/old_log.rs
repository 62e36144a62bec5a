//! Keeps a check of a log from passing on lines that are older than the faults.
//!
//! A service that logs `connected` at its start would otherwise pass `contains "connected"` after
//! any fault, even if it never connects again.

use crate::steps::{
    StepResult, World,
    stage::live::container_in,
    words::{CheckComparison, CheckSubject, Reading, StepCheck},
};
use cucumber::gherkin::StepType;
use redis_conformance_manifest::json::text;
use redis_conformance_plan::spec::Property;
use redis_conformance_target::{ContainerRef, Target, TargetError, status::ContainerStatus};
use std::collections::BTreeMap;

/// Why a check has no verdict if it finds its text only in the older lines.
pub(super) const ONLY_BEFORE_THE_FAULT: &str = "it had this text already before the first fault; \
     name a text that follows the fault, or check the log before it";

/// The log of each container before the first fault. `None` until then.
#[derive(Default)]
struct OldLogs(Option<BTreeMap<ContainerRef, OldLog>>);

struct OldLog {
    pod_uid: String,
    /// The run before the last restart, and the current one.
    runs: [String; 2],
}

impl OldLog {
    /// Returns what a later `log` of the container has added. After a restart it begins with the
    /// run that was current.
    fn added_in<'l>(&self, log: &'l str) -> Option<&'l str> {
        // The text of an answer is trimmed.
        let log = log.trim_start();
        let [_, current] = &self.runs;
        log.strip_prefix(self.runs.concat().trim()).or_else(|| log.strip_prefix(current.trim()))
    }
}

/// Whether the current step may be a fault, as a procedure may, and a later step searches a log.
fn is_at_fault_before_search(world: &World) -> bool {
    let mut steps = world.stage.case.scenario.steps.with_roles().skip(world.step_index);
    let is_fault = steps.next().is_some_and(|(step, role)| {
        let is_procedure =
            Property::RunsDocString.applies_to(step) || Property::RunsRunbook.applies_to(step);
        Property::InjectsFault.applies_to(step) || (is_procedure && role == StepType::When)
    });
    let mut checks = steps.filter_map(|(step, _)| StepCheck::from_step_text(&step.value));
    is_fault && checks.any(|check| searched_text(&check).is_some())
}

/// Saves the logs before the first fault, if a later step searches one.
pub(in crate::steps) async fn save(world: &mut World) -> StepResult {
    if world.state.get::<OldLogs>().0.is_some() || !is_at_fault_before_search(world) {
        return Ok(());
    }
    let Some(target) = world.stage.existing_target().cloned() else { return Ok(()) };

    let mut logs = BTreeMap::new();
    for pod in target.list("Pod", None).await? {
        for status in ContainerStatus::long_running(&pod).filter(ContainerStatus::is_running) {
            let container = container_in(&pod, status.name);
            let runs = match logs_of_runs(target.as_ref(), &container).await {
                // The pod was deleted since it was listed.
                Err(TargetError::Missing(_)) => continue,
                runs => runs?,
            };
            let pod_uid = text(&pod, "/metadata/uid").to_owned();
            logs.insert(container, OldLog { pod_uid, runs });
        }
    }
    world.state.get_mut::<OldLogs>().0 = Some(logs);
    Ok(())
}

/// Returns the text that the check must find in a log.
fn searched_text(check: &StepCheck) -> Option<&str> {
    match (&check.subject, &check.comparison) {
        (CheckSubject::Reading(Reading::Log(_)), CheckComparison::Contains(text)) => Some(text),
        _ => None,
    }
}

/// Returns the part of the container's `log` that follows the first fault, if the part before it
/// would pass the check already. `uid` is that of the pod, unless the lines have time stamps.
pub(super) fn newer_part<'l>(
    world: &World,
    check: &StepCheck,
    container: &ContainerRef,
    uid: Option<&str>,
    log: &'l str,
) -> Option<&'l str> {
    let old = world.state.get::<OldLogs>().0.as_ref()?.get(container)?;
    let is_same_pod = uid.is_none_or(|uid| uid == old.pod_uid);
    let searched = searched_text(check)?;
    if !is_same_pod || !old.runs.iter().any(|run| run.contains(searched)) {
        return None;
    }
    old.added_in(log)
}

/// Returns the log of a container, preceded by its log from before the last restart, if any.
pub(super) async fn container_log(
    target: &dyn Target,
    container: &ContainerRef,
) -> Result<String, TargetError> {
    Ok(logs_of_runs(target, container).await?.concat())
}

/// Returns the log from before the last restart, which may be empty, and the current one.
async fn logs_of_runs(
    target: &dyn Target,
    container: &ContainerRef,
) -> Result<[String; 2], TargetError> {
    // The values for the flag of `Target::logs` that asks for the previous run.
    const PREVIOUS_RUN: bool = true;
    const CURRENT_RUN: bool = false;

    let previous = match target.logs(container, PREVIOUS_RUN).await {
        // The container has not restarted.
        Err(TargetError::Missing(_)) => Vec::new(),
        result => result?,
    };
    let current = target.logs(container, CURRENT_RUN).await?;
    Ok([previous, current].map(|log| String::from_utf8_lossy(&log).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::no_new_line("crashed\nconnected", Some(""))]
    #[case::no_restart("crashed\nconnected\nlost\n", Some("\nlost\n"))]
    #[case::one_restart("connected\nlost\nstarting\n", Some("\nlost\nstarting\n"))]
    #[case::two_restarts("starting\nstarting\n", None)]
    fn the_old_runs_are_left_out_of_a_later_log(#[case] log: &str, #[case] added: Option<&str>) {
        let runs = ["crashed\n", "connected\n"].map(str::to_owned);
        assert_eq!(OldLog { pod_uid: String::new(), runs }.added_in(log), added);
    }
}
