//! Keeps a check of a log from passing on lines that are older than the faults.
//!
//! A service that logs `connected` at its start would otherwise pass `contains "connected"` after
//! any fault, even if it never connects again.

use crate::steps::{
    StepResult, World,
    stage::live::container_in,
    words::{CheckComparison, CheckSubject, Reading, StepCheck},
};
use redis_conformance_manifest::json::text;
use redis_conformance_plan::spec::Property;
use redis_conformance_target::{ContainerRef, Target, TargetError, status::ContainerStatus};
use std::collections::BTreeMap;

/// Why a check has no verdict if it finds its text only in the older lines.
pub(super) const ONLY_BEFORE_THE_FAULT: &str = "it had this text already before the first fault; \
     name a text that follows the fault, or check the log before it";

/// The log of each container before the first fault, with the UID of its pod. `None` until then.
#[derive(Default)]
struct OldLogs(Option<BTreeMap<ContainerRef, (String, String)>>);

/// Saves the logs if the current step is the first fault, and a later step searches a log.
pub(in crate::steps) async fn save(world: &mut World) -> StepResult {
    let mut steps = world.stage.case.scenario.steps.iter().skip(world.step_index);
    let is_fault = steps.next().is_some_and(|step| Property::InjectsFault.applies_to(step));
    if !is_fault || world.state.get::<OldLogs>().0.is_some() {
        return Ok(());
    }
    let mut checks = steps.filter_map(|step| StepCheck::from_step_text(&step.value));
    if !checks.any(|check| searched_text(&check).is_some()) {
        return Ok(());
    }
    let Some(target) = world.stage.existing_target().cloned() else { return Ok(()) };

    let mut logs = BTreeMap::new();
    for pod in target.list("Pod", None).await? {
        for status in ContainerStatus::long_running(&pod).filter(ContainerStatus::is_running) {
            let container = container_in(&pod, status.name);
            let log = match container_log(target.as_ref(), &container).await {
                // The pod was deleted since it was listed.
                Err(TargetError::Missing(_)) => continue,
                log => log?,
            };
            logs.insert(container, (text(&pod, "/metadata/uid").to_owned(), log));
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
    let (old_uid, old_log) = world.state.get::<OldLogs>().0.as_ref()?.get(container)?;
    let is_same_pod = uid.is_none_or(|uid| uid == old_uid);
    if !is_same_pod || !old_log.contains(searched_text(check)?) {
        return None;
    }
    // The text of an answer is trimmed.
    log.trim_start().strip_prefix(old_log.trim())
}

/// Returns the log of a container, preceded by its log from before the last restart, if any.
pub(super) async fn container_log(
    target: &dyn Target,
    container: &ContainerRef,
) -> Result<String, TargetError> {
    // The values for the flag of `Target::logs` that asks for the previous run.
    const PREVIOUS_RUN: bool = true;
    const CURRENT_RUN: bool = false;

    let previous = match target.logs(container, PREVIOUS_RUN).await {
        // The container has not restarted.
        Err(TargetError::Missing(_)) => Vec::new(),
        result => result?,
    };
    let current = target.logs(container, CURRENT_RUN).await?;
    Ok(String::from_utf8_lossy(&[previous, current].concat()).into_owned())
}
