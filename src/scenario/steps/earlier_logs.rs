//! Follows the logs of containers, because a deleted pod takes its log with it, and a denial is
//! about that log too.

use crate::{
    manifest::{ObjectKey, json::text},
    plan::spec::Property,
    scenario::steps::{
        Step, World,
        stage::live::container_in,
        words::{Check, Reading, Subject},
    },
    targets::{ContainerRef, Target, TargetError, is_of, status::ContainerStatus},
};
use cucumber::gherkin;
use serde_json::Value;
use std::{
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    sync::watch,
    task::JoinSet,
};

/// The most bytes that are kept of one log.
const LONGEST: usize = 16 << 20;

#[derive(Clone, Default)]
pub(super) struct Log {
    pub(super) bytes: Vec<u8>,
    /// Why its end is missing.
    pub(super) cut: Option<String>,
}

/// One run of a container.
struct Followed {
    pod: Value,
    container: ContainerRef,
    /// The pod's UID, the container's name and its restarts.
    id: String,
    log: watch::Receiver<Log>,
}

#[derive(Default)]
struct Runs {
    followed: Vec<Followed>,
    /// Dropping it ends the readers.
    readers: JoinSet<()>,
}

#[derive(Default)]
struct EarlierLogs {
    runs: Arc<Mutex<Runs>>,
    /// Finds the containers that start during a step.
    watcher: JoinSet<()>,
}

fn lock(runs: &Mutex<Runs>) -> MutexGuard<'_, Runs> {
    runs.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Follows each container that runs or will run, if a step may need its log.
pub(super) async fn follow(world: &mut World) -> Step {
    let Some(target) = world.stage.standing().filter(|_| may_be_needed(world)).cloned() else {
        return Ok(());
    };
    let logs = world.state.get_mut::<EarlierLogs>();
    follow_new(target.as_ref(), &logs.runs).await?;
    if logs.watcher.is_empty() {
        logs.watcher.spawn(follow_changes(target, Arc::clone(&logs.runs)));
    }
    Ok(())
}

async fn follow_changes(target: Arc<dyn Target>, runs: Arc<Mutex<Runs>>) {
    let mut changes = target.changes();
    while changes.changed().await.is_ok() {
        if let Err(error) = follow_new(target.as_ref(), &runs).await {
            tracing::debug!(%error, "the next change or step lists the pods again");
        }
    }
}

async fn follow_new(target: &dyn Target, runs: &Mutex<Runs>) -> Result<(), TargetError> {
    for pod in target.list("Pod", None).await? {
        for (id, container) in containers_of(&pod) {
            if lock(runs).followed.iter().any(|known| known.id == id) {
                continue;
            }
            let (sender, log) = watch::channel(Log::default());
            match target.follow_logs(&container).await {
                Ok(stream) => drop(lock(runs).readers.spawn(read(stream, sender))),
                Err(TargetError::Missing(_)) => continue,
                Err(error) => sender.send_modify(|log| log.cut = Some(error.to_string())),
            }
            lock(runs).followed.push(Followed { pod: pod.clone(), container, id, log });
        }
    }
    Ok(())
}

/// Those that have started, each with the id of its present run.
fn containers_of(pod: &Value) -> Vec<(String, ContainerRef)> {
    let uid = text(pod, "/metadata/uid");
    let started = ContainerStatus::lasting(pod)
        .filter(|status| status.is_running() || status.exit().or(status.last_exit).is_some());
    started
        .map(|status| {
            (format!("{uid} {} {}", status.name, status.restarts), container_in(pod, status.name))
        })
        .collect()
}

fn may_be_needed(world: &World) -> bool {
    let steps = &world.stage.case.scenario.steps;
    // The team's own code does not show its later steps.
    let is_own_fault = world.inserted > 0
        && steps.get(world.step).is_some_and(|step| Property::InjectsFault.is_of(step));
    is_own_fault || steps.iter().skip(world.step).any(is_denial_about_log)
}

fn is_denial_about_log(step: &gherkin::Step) -> bool {
    Check::of_step(&step.value).is_some_and(|check| {
        matches!(check.subject, Subject::Reading(Reading::Log(_)))
            && check.comparison.denied().is_some()
    })
}

async fn read(mut stream: Pin<Box<dyn AsyncRead + Send>>, sender: watch::Sender<Log>) {
    let mut piece = vec![0; 8192];
    let cut = loop {
        match stream.read(&mut piece).await {
            Ok(0) => return,
            Ok(_) if sender.borrow().bytes.len() >= LONGEST => {
                break "it has more than 16 MiB".to_owned();
            }
            Ok(length) => sender.send_modify(|log| log.bytes.extend_from_slice(&piece[..length])),
            Err(error) => break error.to_string(),
        }
    };
    sender.send_modify(|log| log.cut = Some(cut));
}

/// The log of each followed run of these containers of the workload, the present ones included.
pub(super) fn of(
    world: &World,
    workload: &ObjectKey,
    is_meant: impl Fn(&ContainerRef) -> bool,
) -> Vec<Log> {
    let runs = lock(&world.state.get::<EarlierLogs>().runs);
    runs.followed
        .iter()
        .filter(|run| is_of(&run.pod, workload) && is_meant(&run.container))
        .map(|run| run.log.borrow().clone())
        .collect()
}
