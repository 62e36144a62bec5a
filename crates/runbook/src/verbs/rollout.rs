//! `rollout restart` and `rollout status` of the built-in `kubectl`, which answers the shell
//! commands of a scenario.

use super::{
    CallError, ToolCall,
    duration::LONGEST_WAIT,
    fields::{list, name, number, text},
    flags::Args,
    select::{self, SelectedObject},
};
use redis_conformance_base::{
    time,
    wait::{Look, Until},
};
use redis_conformance_manifest::ObjectKey;
use serde_json::{Value, json};
use std::time::SystemTime;
use tokio::sync::Mutex;

/// The annotation of the pod template whose change triggers a restart.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// Fails unless we support this subcommand of `rollout`.
pub(super) fn require_subcommand(subcommand: &str) -> Result<(), CallError> {
    match subcommand {
        "restart" | "status" => Ok(()),
        _ => Err(CallError::Unsupported {
            what: format!("kubectl rollout {subcommand}"),
            instead: String::from("of rollout it maps restart and status"),
        }),
    }
}

/// Restarts the pods of each selected workload, or follows its rollout.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let Some((subcommand, object_words)) = args.positional.split_first() else {
        return Err(CallError::error("a subcommand is missing: restart or status"));
    };

    let workloads = select::find_existing_objects(call, &args, object_words).await?;
    for workload in &workloads {
        if !["Deployment", "StatefulSet"].contains(&workload.resource.kind) {
            return Err(CallError::error(format!(
                "{} has no roll-out that is followed here",
                workload.label()
            )));
        }

        if subcommand == "restart" {
            restart(call, workload).await?;
        } else {
            follow_rollout(call, &args, workload).await?;
        }
    }
    Ok(())
}

async fn restart(call: &ToolCall, workload: &SelectedObject) -> Result<(), CallError> {
    // The timestamp has whole seconds. A second restart within the same second would write the same
    // annotation again, which restarts nothing.
    let now = time::in_seconds(SystemTime::now());
    // A JSON pointer writes a `/` within a key as `~1`.
    let pointer =
        format!("/spec/template/metadata/annotations/{}", RESTARTED_AT.replace('/', "~1"));
    let last_restart = text(&workload.object, &pointer);
    if last_restart == now {
        return Err(CallError::error(
            "if restart has already been triggered within the past second, please wait before \
             attempting to trigger another",
        ));
    }

    let patch =
        json!({ "spec": { "template": { "metadata": { "annotations": { RESTARTED_AT: now } } } } });
    call.target.patch(&workload.key(), &patch).await?;
    call.print_line(format!("{} restarted", workload.label())).await
}

/// The progress of a rollout, with the message that `kubectl rollout status` prints for it.
#[derive(Debug, PartialEq, Eq)]
enum RolloutStatus {
    Done(String),
    Underway(String),
    Failed(String),
}

/// Prints the rollout's progress until it is done. With `--watch=false`, prints it only once.
async fn follow_rollout(
    call: &ToolCall,
    args: &Args,
    workload: &SelectedObject,
) -> Result<(), CallError> {
    let key = workload.key();
    // As in `kubectl`, `--timeout=0` asks for no timeout.
    let timeout =
        args.duration("timeout")?.filter(|timeout| !timeout.is_zero()).unwrap_or(LONGEST_WAIT);
    let watch = args.switch_or("watch", true)?;

    // The polls share the message that was printed last, so that none of them repeats it.
    let last_message = Mutex::new(String::new());
    let poll = || poll_rollout(call, &key, watch, &last_message);
    // Polls whenever the cluster changes, until the result is `Look::Ready` or the time is up.
    let until = Until::within(timeout).on(call.target.changes());
    match until.met(format!("the roll-out of {key}"), poll).await {
        Err(CallError::TimedOut(_)) => Err(CallError::error("timed out waiting for the condition")),
        other => other,
    }
}

/// Checks the rollout once, and prints its message if that differs from `last_message`. Returns
/// `Look::NotYet` to ask for another poll, and `Look::Ready` to end the wait.
async fn poll_rollout(
    call: &ToolCall,
    key: &ObjectKey,
    watch: bool,
    last_message: &Mutex<String>,
) -> Result<Look<()>, CallError> {
    let Some(object) = call.target.get(key).await? else {
        return Err(CallError::error(format!("object has been deleted: {key}")));
    };
    let (message, keep_waiting) = match rollout_status(&object) {
        RolloutStatus::Done(message) => (message, false),
        RolloutStatus::Underway(message) => (message, watch),
        RolloutStatus::Failed(message) => return Err(CallError::error(message)),
    };

    let mut last_message = last_message.lock().await;
    if *last_message != message {
        call.print_line(message.clone()).await?;
        last_message.clone_from(&message);
    }
    Ok(if keep_waiting { Look::NotYet(message) } else { Look::Ready(()) })
}

fn rollout_status(object: &Value) -> RolloutStatus {
    let kind = text(object, "/kind");
    if number(object, "/metadata/generation") > number(object, "/status/observedGeneration") {
        return RolloutStatus::Underway(format!(
            "Waiting for {} spec update to be observed...",
            kind.to_lowercase()
        ));
    }

    match kind {
        "StatefulSet" => stateful_set_status(object),
        _ => deployment_status(object),
    }
}

fn deployment_status(object: &Value) -> RolloutStatus {
    let name = name(object);
    if list(object, "/status/conditions").iter().any(is_deadline_exceeded) {
        return RolloutStatus::Failed(format!(
            "deployment \"{name}\" exceeded its progress deadline"
        ));
    }

    let desired = desired_replicas(object);
    let total = status_count(object, "replicas");
    let updated = status_count(object, "updatedReplicas");
    let available = status_count(object, "availableReplicas");

    let progress = if updated < desired {
        format!("{updated} out of {desired} new replicas have been updated")
    } else if total > updated {
        format!("{} old replicas are pending termination", total - updated)
    } else if available < updated {
        format!("{available} of {updated} updated replicas are available")
    } else {
        return RolloutStatus::Done(format!("deployment \"{name}\" successfully rolled out"));
    };
    RolloutStatus::Underway(format!(
        "Waiting for deployment \"{name}\" rollout to finish: {progress}..."
    ))
}

fn is_deadline_exceeded(condition: &Value) -> bool {
    text(condition, "/type") == "Progressing"
        && text(condition, "/reason") == "ProgressDeadlineExceeded"
}

fn stateful_set_status(object: &Value) -> RolloutStatus {
    if text(object, "/spec/updateStrategy/type") == "OnDelete" {
        return RolloutStatus::Failed(String::from(
            "rollout status is only available for RollingUpdate strategy type",
        ));
    }

    let desired = desired_replicas(object);
    let ready = status_count(object, "readyReplicas");
    let updated = status_count(object, "updatedReplicas");
    if ready < desired {
        return RolloutStatus::Underway(format!(
            "Waiting for {} pods to be ready...",
            desired - ready
        ));
    }

    // With a partition, only the pods from that ordinal upwards are updated.
    let partition = number(object, "/spec/updateStrategy/rollingUpdate/partition");
    if partition > 0 {
        let to_update = desired - partition;
        if updated < to_update {
            let progress = format!("{updated} out of {to_update} new pods have been updated");
            return RolloutStatus::Underway(format!(
                "Waiting for partitioned roll out to finish: {progress}..."
            ));
        }
        return RolloutStatus::Done(format!(
            "partitioned roll out complete: {updated} new pods have been updated..."
        ));
    }

    let revision = text(object, "/status/updateRevision");
    if revision != text(object, "/status/currentRevision") {
        return RolloutStatus::Underway(format!(
            "waiting for statefulset rolling update to complete {updated} pods at revision \
             {revision}..."
        ));
    }
    RolloutStatus::Done(format!(
        "statefulset rolling update complete {} pods at revision {revision}...",
        status_count(object, "currentReplicas")
    ))
}

fn desired_replicas(object: &Value) -> i64 {
    object.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(1)
}

fn status_count(object: &Value, field: &str) -> i64 {
    number(object, &format!("/status/{field}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::unseen(json!({ "kind": "Deployment", "metadata": { "generation": 2 }, "status": { "observedGeneration": 1 } }), RolloutStatus::Underway("Waiting for deployment spec update to be observed...".into()))]
    #[case::new(json!({ "metadata": { "name": "r" }, "spec": { "replicas": 2 }, "status": { "updatedReplicas": 1 } }), RolloutStatus::Underway("Waiting for deployment \"r\" rollout to finish: 1 out of 2 new replicas have been updated...".into()))]
    #[case::old(json!({ "metadata": { "name": "r" }, "status": { "updatedReplicas": 1, "replicas": 2 } }), RolloutStatus::Underway("Waiting for deployment \"r\" rollout to finish: 1 old replicas are pending termination...".into()))]
    #[case::unready(json!({ "metadata": { "name": "r" }, "status": { "updatedReplicas": 1, "replicas": 1 } }), RolloutStatus::Underway("Waiting for deployment \"r\" rollout to finish: 0 of 1 updated replicas are available...".into()))]
    #[case::done(json!({ "metadata": { "name": "r" }, "status": { "updatedReplicas": 1, "replicas": 1, "availableReplicas": 1 } }), RolloutStatus::Done("deployment \"r\" successfully rolled out".into()))]
    #[case::none_wanted(json!({ "metadata": { "name": "r" }, "spec": { "replicas": 0 } }), RolloutStatus::Done("deployment \"r\" successfully rolled out".into()))]
    #[case::late(json!({ "metadata": { "name": "r" }, "status": { "conditions": [{ "type": "Progressing", "reason": "ProgressDeadlineExceeded" }] } }), RolloutStatus::Failed("deployment \"r\" exceeded its progress deadline".into()))]
    #[case::set_unready(json!({ "kind": "StatefulSet", "spec": { "replicas": 3 }, "status": { "readyReplicas": 1 } }), RolloutStatus::Underway("Waiting for 2 pods to be ready...".into()))]
    #[case::set_rolls(json!({ "kind": "StatefulSet", "status": { "readyReplicas": 1, "updateRevision": "b", "currentRevision": "a" } }), RolloutStatus::Underway("waiting for statefulset rolling update to complete 0 pods at revision b...".into()))]
    #[case::set_done(json!({ "kind": "StatefulSet", "status": { "readyReplicas": 1, "currentReplicas": 1, "updateRevision": "b", "currentRevision": "b" } }), RolloutStatus::Done("statefulset rolling update complete 1 pods at revision b...".into()))]
    #[case::by_hand(json!({ "kind": "StatefulSet", "spec": { "updateStrategy": { "type": "OnDelete" } } }), RolloutStatus::Failed("rollout status is only available for RollingUpdate strategy type".into()))]
    fn a_roll_out_is_as_far_as_its_status_says(
        #[case] object: Value,
        #[case] expected: RolloutStatus,
    ) {
        assert_eq!(rollout_status(&object), expected);
    }
}
