//! Follows the logs of containers while a scenario runs.
//!
//! A deleted pod takes its log with it. A negative check, such as that a log does not contain some
//! text, must cover that log too, and the evidence keeps it. So it is copied while the pod still
//! exists.

use crate::steps::{
    StepResult, World,
    stage::live::container_in,
    words::{CheckSubject, Reading, StepCheck},
};
use cucumber::gherkin;
use redis_conformance_manifest::{ObjectKey, json::text};
use redis_conformance_plan::spec::Property;
use redis_conformance_target::{
    ContainerRef, Target, TargetError, pod_belongs_to, status::ContainerStatus,
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    ops::Range,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    sync::watch,
    task::JoinSet,
};

/// The most bytes that are kept of one log.
const MAX_LOG_BYTES: usize = 16 << 20;
const READ_BUFFER_BYTES: usize = 8192;

/// The part of a container's log that has been read so far.
#[derive(Clone, Default)]
pub(super) struct FollowedLog {
    pub(super) bytes: Vec<u8>,
    /// Why the end of the log is missing. `None` if nothing is missing.
    pub(super) truncation_reason: Option<String>,
    /// For each piece of the log, when it arrived and where in `bytes` it begins.
    arrivals: Vec<(SystemTime, usize)>,
}

impl FollowedLog {
    fn append(&mut self, piece: &[u8]) {
        self.arrivals.push((SystemTime::now(), self.bytes.len()));
        self.bytes.extend_from_slice(piece);
    }

    /// Returns the text that arrived in this period.
    pub(super) fn text_during(&self, unix_ns: &Range<u64>) -> String {
        let length_before = |unix_ns: u64| {
            let time = SystemTime::UNIX_EPOCH + Duration::from_nanos(unix_ns);
            let next = self.arrivals.iter().find(|(arrived, _)| time <= *arrived);
            next.map_or(self.bytes.len(), |(_, start)| *start)
        };
        let bytes = &self.bytes[length_before(unix_ns.start)..length_before(unix_ns.end)];
        String::from_utf8_lossy(bytes).into_owned()
    }
}

/// One run of a container. Each restart begins a new run with a new log.
struct ContainerRun {
    /// The pod's UID, the container's name and its restart count.
    id: String,
    container: ContainerRef,
}

/// A run of a container whose log is followed.
struct FollowedRun {
    pod: Value,
    run: ContainerRun,
    log: watch::Receiver<FollowedLog>,
}

#[derive(Default)]
struct FollowedRuns {
    followed: Vec<FollowedRun>,
    /// The tasks that read the logs. Dropping the set ends them.
    readers: JoinSet<()>,
}

/// The state that this module keeps for a scenario.
#[derive(Default)]
struct EarlierLogs {
    runs: Arc<Mutex<FollowedRuns>>,
    /// Holds the one task that finds the containers that start during a step.
    watcher: JoinSet<()>,
}

fn lock(runs: &Mutex<FollowedRuns>) -> MutexGuard<'_, FollowedRuns> {
    runs.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Follows the log of each container that runs now, if the step may end it. If a step may check
/// the logs, those that start later are followed too. No log is followed twice.
pub(super) async fn follow(world: &mut World) -> StepResult {
    let Some(target) = world.stage.existing_target().cloned() else { return Ok(()) };
    let may_check_logs = may_need_logs(world);
    if !may_check_logs && !is_at_fault(world) {
        return Ok(());
    }

    let logs = world.state.get_mut::<EarlierLogs>();
    follow_new_runs(target.as_ref(), &logs.runs).await?;
    if may_check_logs && logs.watcher.is_empty() {
        logs.watcher.spawn(watch_for_new_runs(target, Arc::clone(&logs.runs)));
    }
    Ok(())
}

/// Looks for new runs of containers whenever the target reports a change.
async fn watch_for_new_runs(target: Arc<dyn Target>, runs: Arc<Mutex<FollowedRuns>>) {
    let mut changes = target.changes();
    while changes.changed().await.is_ok() {
        if let Err(error) = follow_new_runs(target.as_ref(), &runs).await {
            tracing::debug!(%error, "the next change or step lists the pods again");
        }
    }
}

/// Starts a reader for each run of a container that is not followed yet.
async fn follow_new_runs(
    target: &dyn Target,
    runs: &Mutex<FollowedRuns>,
) -> Result<(), TargetError> {
    for pod in target.list("Pod", None).await? {
        for run in current_runs(&pod) {
            let is_followed = lock(runs).followed.iter().any(|followed| followed.run.id == run.id);
            if is_followed {
                continue;
            }

            let (sender, log) = watch::channel(FollowedLog::default());
            match target.follow_logs(&run.container).await {
                Ok(stream) => {
                    lock(runs).readers.spawn(read_log(stream, sender));
                }
                // The pod may have been deleted since it was listed.
                Err(TargetError::Missing(_)) => continue,
                // Keep the run with an empty log, so that a check knows that text is missing.
                Err(error) => {
                    sender.send_modify(|log| log.truncation_reason = Some(error.to_string()));
                }
            }
            lock(runs).followed.push(FollowedRun { pod: pod.clone(), run, log });
        }
    }
    Ok(())
}

/// Returns the current run of each long-running container of the pod that has started.
fn current_runs(pod: &Value) -> Vec<ContainerRun> {
    let uid = text(pod, "/metadata/uid");

    let mut runs = Vec::new();
    for status in ContainerStatus::long_running(pod) {
        let has_exited = status.exit().is_some() || status.last_exit.is_some();
        if status.is_running() || has_exited {
            runs.push(ContainerRun {
                id: format!("{uid} {} {}", status.name, status.restarts),
                container: container_in(pod, status.name),
            });
        }
    }
    runs
}

/// Whether the current step or a later one may need a log that is gone by then.
fn may_need_logs(world: &World) -> bool {
    let steps = &world.stage.case.scenario.steps;

    // A step that the user wrote in Rust can insert other steps one at a time, for example a
    // restart and then a check of the log. During the restart, that check is not in `steps` yet.
    let is_fault_from_user_code = world.has_inserted_steps() && is_at_fault(world);
    // A failure about a numbered request quotes the log of its time.
    let may_quote_log = steps.any_has(Property::NumbersRequests);
    is_fault_from_user_code
        || may_quote_log
        || steps.iter().skip(world.step_index).any(is_negative_log_check)
}

fn is_at_fault(world: &World) -> bool {
    let step = world.stage.case.scenario.steps.get(world.step_index);
    step.is_some_and(|step| Property::InjectsFault.applies_to(step))
}

/// Whether the step checks that something is absent from a log.
fn is_negative_log_check(step: &gherkin::Step) -> bool {
    let Some(check) = StepCheck::from_step_text(&step.value) else { return false };
    let reads_log = matches!(check.subject, CheckSubject::Reading(Reading::Log(_)));
    // Only a negative comparison, such as "does not contain", has a positive form.
    reads_log && check.comparison.positive_form().is_some()
}

/// Appends the stream to the log until the stream ends or fails, or the log is too long.
async fn read_log(mut stream: Pin<Box<dyn AsyncRead + Send>>, sender: watch::Sender<FollowedLog>) {
    let mut buffer = vec![0; READ_BUFFER_BYTES];
    let reason_to_stop = loop {
        match stream.read(&mut buffer).await {
            Ok(0) => return,
            Ok(_) if sender.borrow().bytes.len() >= MAX_LOG_BYTES => {
                break "it has more than 16 MiB".to_owned();
            }
            Ok(length) => sender.send_modify(|log| log.append(&buffer[..length])),
            Err(error) => break error.to_string(),
        }
    };
    sender.send_modify(|log| log.truncation_reason = Some(reason_to_stop));
}

/// Saves the log of each followed container that has ended, which the target may have no more.
pub(super) fn save_ended(world: &World) {
    let runs = lock(&world.state.get::<EarlierLogs>().runs);
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for FollowedRun { run, log, .. } in &runs.followed {
        // The reader drops the sender when the stream ends, or breaks with the container's node.
        let is_read = log.has_changed().is_err();
        let bytes = &log.borrow().bytes;
        let has_ended = is_read && bytes.len() < MAX_LOG_BYTES;
        if !has_ended || bytes.is_empty() {
            continue;
        }
        let ContainerRef { namespace, pod, container } = &run.container;
        let stem = format!("logs/{namespace}.{pod}.{container}");
        let count = counts.entry(stem.clone()).or_default();
        *count += 1;
        world.stage.evidence().file(&format!("{stem}.ended-{count}.log"), bytes.clone());
    }
}

/// Returns the log of each followed run, past or current, of the workload's containers that
/// `is_wanted` accepts.
pub(super) fn for_workload(
    world: &World,
    workload: &ObjectKey,
    is_wanted: impl Fn(&ContainerRef) -> bool,
) -> Vec<FollowedLog> {
    let runs = lock(&world.state.get::<EarlierLogs>().runs);
    runs.followed
        .iter()
        .filter(|followed| {
            pod_belongs_to(&followed.pod, workload) && is_wanted(&followed.run.container)
        })
        .map(|followed| followed.log.borrow().clone())
        .collect()
}
