//! Follows the logs of containers, because a deleted pod takes its log with it, and a denial is about that log too.

use crate::{
    manifest::{ObjectKey, json::text},
    plan::spec::Property,
    scenario::steps::{
        Step, World,
        stage::live::container_in,
        words::{Check, Reading, Subject},
    },
    targets::{ContainerRef, TargetError, is_of, status::ContainerStatus},
};
use cucumber::gherkin;
use serde_json::Value;
use std::pin::Pin;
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
struct EarlierLogs {
    followed: Vec<Followed>,
    /// Dropping it ends the readers.
    readers: JoinSet<()>,
}

/// Starts to follow each running container that is new, if a step may need its log.
pub(super) async fn follow(world: &mut World) -> Step {
    let Some(target) = world.stage.standing().filter(|_| may_be_needed(world)).cloned() else { return Ok(()) };
    let logs = world.state.get_mut::<EarlierLogs>();
    for pod in target.list("Pod", None).await? {
        for status in ContainerStatus::lasting(&pod) {
            let id = format!("{} {} {}", text(&pod, "/metadata/uid"), status.name, status.restarts);
            if logs.followed.iter().any(|known| known.id == id) {
                continue;
            }
            let container = container_in(&pod, status.name);
            let (sender, log) = watch::channel(Log::default());
            match target.follow_logs(&container).await {
                Ok(stream) => drop(logs.readers.spawn(read(stream, sender))),
                Err(TargetError::Missing(_)) => continue,
                Err(error) => sender.send_modify(|log| log.cut = Some(error.to_string())),
            }
            logs.followed.push(Followed { pod: pod.clone(), container, id, log });
        }
    }
    Ok(())
}

fn may_be_needed(world: &World) -> bool {
    let steps = &world.stage.case.scenario.steps;
    // The team's own code does not show its later steps.
    let is_own_fault = world.inserted > 0 && steps.get(world.step).is_some_and(|step| Property::InjectsFault.is_of(step));
    is_own_fault || steps.iter().skip(world.step).any(is_denial_about_log)
}

fn is_denial_about_log(step: &gherkin::Step) -> bool {
    Check::of_step(&step.value)
        .is_some_and(|check| matches!(check.subject, Subject::Reading(Reading::Log(_))) && check.comparison.denied().is_some())
}

async fn read(mut stream: Pin<Box<dyn AsyncRead + Send>>, sender: watch::Sender<Log>) {
    let mut piece = vec![0; 8192];
    let cut = loop {
        match stream.read(&mut piece).await {
            Ok(0) => return,
            Ok(_) if sender.borrow().bytes.len() >= LONGEST => break "it has more than 16 MiB".to_owned(),
            Ok(length) => sender.send_modify(|log| log.bytes.extend_from_slice(&piece[..length])),
            Err(error) => break error.to_string(),
        }
    };
    sender.send_modify(|log| log.cut = Some(cut));
}

/// The log of each followed run of these containers of the workload, the present ones included.
pub(super) fn of(world: &World, workload: &ObjectKey, is_meant: impl Fn(&ContainerRef) -> bool) -> Vec<Log> {
    let all = world.state.get::<EarlierLogs>().followed.iter();
    all.filter(|run| is_of(&run.pod, workload) && is_meant(&run.container)).map(|run| run.log.borrow().clone()).collect()
}
