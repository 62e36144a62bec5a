//! The Job controller: starts pods until enough of them have succeeded or too many have failed.

use super::{
    super::{
        clock,
        events::{self, EventType},
        json::{self, holds, number, set_condition, text},
        pods,
    },
    ControllerContext, DEFAULT_GRACE_PERIOD,
};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

const EVENT_SOURCE: &str = "job-controller";
const DEFAULT_BACKOFF_LIMIT: usize = 6;
/// The wait after the first failed pod. It doubles with each further failure.
const INITIAL_BACKOFF_SECONDS: u64 = 10;
const MAX_BACKOFF: Duration = Duration::from_secs(360);
/// After this many doublings, the wait is beyond [`MAX_BACKOFF`].
const MAX_DOUBLINGS: usize = 6;

pub(super) fn reconcile(context: &ControllerContext<'_>, job: &Value) {
    let has_final_condition = holds(job, "Complete") || holds(job, "Failed");
    if has_final_condition {
        return;
    }

    let job_pods = pods::controlled_by(context.store, job);
    let succeeded = count_in_phase(&job_pods, "Succeeded");
    let failed = count_in_phase(&job_pods, "Failed");
    let active = job_pods.iter().filter(|pod| pods::is_active(pod)).count();

    let completions = spec_count(job, "completions").unwrap_or(1);
    let parallelism = spec_count(job, "parallelism").unwrap_or(1);
    let backoff_limit = spec_count(job, "backoffLimit").unwrap_or(DEFAULT_BACKOFF_LIMIT);
    let exceeds_backoff_limit = failed > backoff_limit || count_restarts(&job_pods) > backoff_limit;
    let desired_active = parallelism.min(completions.saturating_sub(succeeded));

    if exceeds_backoff_limit || job["spec"]["suspend"] == true {
        for pod in job_pods.iter().filter(|pod| pods::is_active(pod)) {
            pods::delete(context.store, pod, DEFAULT_GRACE_PERIOD);
        }
    } else if active < desired_active {
        match remaining_backoff(&job_pods, failed) {
            Some(remaining) => context.requeue_after(remaining),
            None => create_pods(context, job, desired_active - active),
        }
    }

    context.update(job, |job| {
        for (field, count) in [("active", active), ("succeeded", succeeded), ("failed", failed)] {
            job["status"][field] = json!(count);
        }
        if !json::has(job, "/status/startTime") {
            job["status"]["startTime"] = clock::now();
        }

        if succeeded >= completions {
            job["status"]["completionTime"] = clock::now();
            let message = "Reached expected number of succeeded pods";
            set_condition(job, "Complete", "True", "CompletionsReached", message);
        } else if exceeds_backoff_limit {
            let message = "Job has reached the specified backoff limit";
            set_condition(job, "Failed", "True", "BackoffLimitExceeded", message);
        }
    });
}

/// Reads a number from the Job's spec. A negative one counts as 0.
fn spec_count(job: &Value, field: &str) -> Option<usize> {
    let count = number(job, &format!("/spec/{field}"))?;
    Some(usize::try_from(count).unwrap_or(0))
}

fn count_in_phase(job_pods: &[Arc<Value>], phase: &str) -> usize {
    job_pods.iter().filter(|pod| text(pod, "/status/phase") == phase).count()
}

fn count_restarts(job_pods: &[Arc<Value>]) -> usize {
    let restarts: i64 = job_pods
        .iter()
        .flat_map(|pod| json::list(pod, "/status/containerStatuses"))
        .filter_map(|status| number(status, "/restartCount"))
        .sum();
    usize::try_from(restarts).unwrap_or(0)
}

/// Returns how much longer the Job must wait after failed pods, or `None` if it may start pods now.
fn remaining_backoff(job_pods: &[Arc<Value>], failed: usize) -> Option<Duration> {
    if failed == 0 {
        return None;
    }
    let doublings = (failed - 1).min(MAX_DOUBLINGS);
    let backoff = Duration::from_secs(INITIAL_BACKOFF_SECONDS << doublings).min(MAX_BACKOFF);

    let since_last_exit = job_pods
        .iter()
        .flat_map(|pod| json::list(pod, "/status/containerStatuses"))
        .filter_map(|status| status.pointer("/state/terminated/finishedAt"))
        .map(clock::since)
        .min()?;
    if since_last_exit >= backoff {
        return None;
    }
    Some(backoff.saturating_sub(since_last_exit))
}

/// Creates `count` pods, and stops at the first that is refused.
fn create_pods(context: &ControllerContext<'_>, job: &Value, count: usize) {
    let store = context.store;
    for _ in 0..count {
        match pods::create(store, job_pod(job), context.options.toleration) {
            Ok(pod) => {
                let message = format!("Created pod: {}", text(&pod, "/metadata/name"));
                let reason = "SuccessfulCreate";
                events::record_event(store, job, EventType::Normal, reason, &message, EVENT_SOURCE);
            }
            Err(refusal) => {
                let message = format!("Error creating: {refusal}");
                let reason = "FailedCreate";
                events::record_event_once(
                    store,
                    job,
                    EventType::Warning,
                    reason,
                    &message,
                    EVENT_SOURCE,
                );
                return;
            }
        }
    }
}

/// Builds a pod from the Job's template, labelled with the Job's name.
fn job_pod(job: &Value) -> Value {
    let mut pod = pods::from_template(job, &job["spec"]["template"], &pods::generated_name(job));
    for label in ["batch.kubernetes.io/job-name", "job-name"] {
        let pointer = format!("/metadata/labels/{}", label.replace('/', "~1"));
        json::set(&mut pod, &pointer, job["metadata"]["name"].clone());
    }
    pod
}
