//! Watches containers while they start, and turns the diagnosis of one that does not into the
//! failure of a step.

use crate::{
    base::{
        assumption::{Assumption, Kind},
        wait::{Look, Until, watched},
    },
    manifest::{Object, ObjectKey, Place, Roles, Workload},
    rules::{
        Lack, StandIn,
        crash::{Diagnosis, FailedPod, end_of, image_of, key_of_an_operator},
    },
    scenario::steps::{
        Failure, Step,
        stage::{
            Stage,
            live::{container_in, is_terminating, pods_of},
        },
    },
    survival::{fault::key_of, wordings::Logged},
    targets::{
        Capability, ContainerRef, Obstacle, RESTARTS, Target, permanent_obstacle,
        status::{ContainerKind, ContainerStatus},
    },
};
use std::{collections::BTreeSet, future::Future, time::Duration};

/// Longer than any wait beside which programs are watched.
const ALL_THE_TIME: Duration = Duration::from_secs(24 * 60 * 60);
/// An init container that misses the same tool this often is taken to wait for it in a loop.
const REPEATS: usize = 5;

impl Stage {
    /// Waits for `wait`, but ends as soon as a container of these workloads cannot start.
    pub(crate) async fn while_these_start<T>(
        &mut self,
        workloads: &[ObjectKey],
        wait: impl Future<Output = Step<T>>,
    ) -> Step<T> {
        let (target, set, roles) = (self.target().await?, self.set()?, self.roles()?);
        let missing_tool = self.missing_tool(workloads.iter().cloned().collect()).await?;
        let poll = || async {
            for workload in workloads.iter().filter_map(|key| set.get(key).and_then(Workload::of)) {
                // A procedure may shut a server down and start it again.
                let is_server =
                    roles.servers().any(|server| server.id.workload == workload.object.key());
                for pod in pods_of(target.as_ref(), &workload.object.key())
                    .await?
                    .iter()
                    .filter(|pod| !is_terminating(pod))
                {
                    let crash = workload
                        .containers()
                        .find_map(|container| permanent_obstacle(pod, container.name(), RESTARTS));
                    if let Some(obstacle) = crash.or_else(|| {
                        ContainerStatus::only(pod).stays_stopped().filter(|_| !is_server)
                    }) {
                        return Ok(Look::Ready((workload.object, key_of(pod).name, obstacle)));
                    }
                }
            }
            Ok(Look::NotYet("all start".into()))
        };
        let ended = Until::within(ALL_THE_TIME).on(target.changes()).every(Duration::from_secs(1));
        let (object, pod, obstacle) = tokio::select! {
            biased;
            answer = wait => return answer,
            missing = missing_tool => return Err(missing?),
            ended = watched(drop, ended.met::<_, Failure, _>("a program that does not start", poll)) => ended?,
        };
        Err(self.not_started(object, &pod, &obstacle).await)
    }

    /// A wait that ends when a start script of these workloads keeps calling a tool that the
    /// stand-in for its image lacks.
    pub(in crate::scenario::steps) async fn missing_tool(
        &mut self,
        workloads: BTreeSet<ObjectKey>,
    ) -> Step<impl Future<Output = Step<Failure>> + use<>> {
        let (target, set, roles) = (self.target().await?, self.set()?, self.roles()?);
        let applied = self.applied().cloned().unwrap_or_default();
        // Progress shows the wait beside which this one runs.
        Ok(watched(drop, async move {
            let started = std::cell::RefCell::new(BTreeSet::new());
            let poll = || async {
                for object in workloads.iter().filter_map(|workload| set.get(workload)) {
                    for container in
                        starting_containers(target.as_ref(), &object.key(), &roles).await?
                    {
                        let Some((image, place)) = image_of(object, &container.container) else {
                            continue;
                        };
                        let Some(stand_in) = StandIn::applied(&applied, &image)
                            .filter(|_| !started.borrow().contains(&container))
                        else {
                            continue;
                        };
                        // Its pod may be gone by now.
                        let Ok(log) = target.logs(&container, false).await else { continue };
                        let log = String::from_utf8_lossy(&log);
                        if Logged::Started.is_in(&log) {
                            started.borrow_mut().insert(container);
                        } else if let Some(lack) = repeated_miss(stand_in, &log) {
                            return Ok(Look::Ready(needs_image(lack, &place)));
                        }
                    }
                }
                Ok(Look::NotYet("no tool is missing".into()))
            };
            Until::within(ALL_THE_TIME)
                .every(Duration::from_secs(2))
                .met("an init container that lacks a tool", poll)
                .await
        }))
    }

    /// The failure for a container of this workload that does not start.
    pub(in crate::scenario::steps) async fn not_started(
        &mut self,
        object: &Object,
        pod: &str,
        obstacle: &Obstacle,
    ) -> Failure {
        let roles = match self.roles() {
            Ok(roles) => roles,
            Err(failure) => return failure,
        };
        let name = obstacle.ending.clone().unwrap_or_default();
        let container = ContainerRef {
            namespace: object.namespace().to_owned(),
            pod: pod.to_owned(),
            container: name,
        };
        let log =
            if obstacle.ending.is_some() { self.log_tail(&container).await } else { Vec::new() };
        let applied = self.applied().cloned().unwrap_or_default();
        let failed =
            FailedPod { workload: object, roles: &roles, applied: &applied, obstacle, log };
        let title = match &obstacle.ending {
            Some(name) => format!("container {name} of {} does not start", object.key()),
            None => format!("a container of {} cannot be created", object.key()),
        };
        match failed.diagnose() {
            Diagnosis::Runtime(text) => Failure::broken(text),
            Diagnosis::StandIn { lack, place } => needs_image(lack, &place),
            Diagnosis::NoTools { image, place } => needs_tools(&image, &place),
            // A complete set has stand-ins for what it needs from outside, so there a missing
            // object is a mistake.
            Diagnosis::NotCreated { cause, place } if obstacle.missing && !self.is_complete => {
                let text =
                    format!("{}, at {place}; add what is missing to the manifests", cause.text);
                Failure::skipped(text).standing_at([place]).caused_by(cause)
            }
            Diagnosis::NotCreated { cause, place } => {
                let written = self.case.subject.manifests().await.ok();
                let record = written
                    .and_then(|written| key_of_an_operator(&written, object, &obstacle.words));
                Failure::violated(format!("{}, at {place}", cause.text))
                    .titled(&title)
                    .standing_at([place])
                    .caused_by(cause)
                    .held_against(record)
            }
            Diagnosis::Exits { cause, place } => {
                let log = if failed.log.is_empty() {
                    "it says nothing".to_owned()
                } else {
                    format!("its log: {}", failed.log.join(" / "))
                };
                // The kubelet's error names a program that is missing.
                let output: Vec<String> =
                    failed.log.iter().chain([&obstacle.words]).cloned().collect();
                let of_file = self.record_of_file(object, &container.container, &output).await;
                let failure = Failure::violated(format!("{}, at {place}; {log}", cause.text))
                    .titled(&title)
                    .standing_at([place])
                    .caused_by(cause);
                self.record_of_crash(&object.key())
                    .map_or_else(|broken| broken, |record| failure.held_against(record.or(of_file)))
            }
        }
    }

    /// The end of what a container wrote, without its times; nothing where it wrote nothing.
    async fn log_tail(&mut self, container: &ContainerRef) -> Vec<String> {
        let Ok(target) = self.target().await else { return Vec::new() };
        for previous in [false, true] {
            let Ok(log) = target.logs(container, previous).await else { continue };
            let words = end_of(&String::from_utf8_lossy(&log));
            if !words.is_empty() {
                return words;
            }
        }
        Vec::new()
    }
}

fn needs_image(lack: Lack, place: &Place) -> Failure {
    Failure::unsupported(Capability::Program(lack.record.subject.clone()), lack.at(place))
        .held_against(Some(lack.record))
}

fn needs_tools(image: &str, place: &Place) -> Failure {
    let text = format!(
        "{image} lacks the shell or the tools with which a cluster prepares the volume at {place}"
    );
    let reason = format!("{text}; use the target local or docker");
    let record = Assumption::hindering(Kind::StandIn, image, text);
    Failure::unsupported(Capability::Program(image.to_owned()), reason).held_against(Some(record))
}

/// The running containers whose script may hold up a server.
async fn starting_containers(
    target: &dyn Target,
    workload: &ObjectKey,
    roles: &Roles,
) -> Step<Vec<ContainerRef>> {
    let mut running = Vec::new();
    for pod in &pods_of(target, workload).await? {
        let is_server = |name: &str| {
            roles.servers().any(|server| server.id.workload == *workload && server.id.name == name)
        };
        let holds_up = |status: &ContainerStatus<'_>| {
            is_server(status.name)
                || status.kind != ContainerKind::Main && pod["status"]["phase"] == "Pending"
        };
        running.extend(
            ContainerStatus::all(pod)
                .filter(ContainerStatus::is_running)
                .filter(holds_up)
                .map(|status| container_in(pod, status.name)),
        );
    }
    Ok(running)
}

/// The last tool that a log misses, if the log repeats that line.
fn repeated_miss(stand_in: StandIn<'_>, log: &str) -> Option<Lack> {
    let (last, lack) =
        log.lines().rev().find_map(|line| Some((line, stand_in.lacks_program([line])?)))?;
    (log.lines().filter(|line| *line == last).count() >= REPEATS).then_some(lack)
}
