//! Collects container logs and Kubernetes warnings. Logs are streamed during the run, because the
//! log of a pod disappears when the pod is deleted.
//!
//! A log is marked `before_event` if it began before the first injected fault.

use super::SurvivalPlan;
use crate::{Result, deployment::LiveDeployment};
use k8s_openapi::api::core::v1::Event;
use redis_conformance_observation::{
    observation::{ContainerLog, Warning},
    view::{HealthView, Member},
};
use redis_conformance_target::{
    ContainerRef, Target,
    status::{ContainerKind, ContainerStatus},
};
use serde::Deserialize as _;
use std::{cell::RefCell, collections::BTreeMap};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    sync::watch,
    task::JoinSet,
};

/// The lines that are always kept from the start of a log, where Redis loads its data.
const HEAD_LINES: usize = 40;
/// The most lines that are kept of a log, including its head.
const MAX_LINES: usize = 160;

fn empty_log(container: &ContainerRef) -> ContainerLog {
    ContainerLog {
        pod: container.pod.clone(),
        container: container.container.clone(),
        ..ContainerLog::default()
    }
}

/// Appends a line. A full log drops its oldest line after the head.
fn push_line(log: &mut ContainerLog, line: &[u8]) {
    if log.lines.len() == MAX_LINES {
        log.lines.remove(HEAD_LINES);
    }
    log.lines.push(String::from_utf8_lossy(line).trim_end().to_owned());
}

/// Returns the log of the current or the previous run of a container; empty if there is no such
/// run.
pub(super) async fn read(
    target: &dyn Target,
    container: &ContainerRef,
    previous: bool,
) -> ContainerLog {
    let mut log = empty_log(container);
    match target.logs(container, previous).await {
        Ok(bytes) => {
            for line in bytes.split_inclusive(|byte| *byte == b'\n') {
                push_line(&mut log, line);
            }
        }
        Err(error) => tracing::debug!(%error, %container, previous, "no log"),
    }
    log
}

/// Returns the log of the current run of a container.
pub(super) async fn read_current(target: &dyn Target, container: &ContainerRef) -> ContainerLog {
    let previous = false;
    read(target, container, previous).await
}

/// Returns the log of the run before the container's last restart.
pub(super) async fn read_previous(target: &dyn Target, container: &ContainerRef) -> ContainerLog {
    let previous = true;
    read(target, container, previous).await
}

/// Identifies one run of a container, from a start until the next restart.
#[derive(PartialEq)]
struct ContainerRunId {
    pod_uid: String,
    container: String,
    restarts: u64,
}

/// The logs that background tasks are streaming.
#[derive(Default)]
pub(super) struct FollowedLogs {
    followed: RefCell<Vec<(ContainerRunId, watch::Receiver<ContainerLog>)>>,
    /// The tasks that read the streams. They end when this set is dropped.
    readers: RefCell<JoinSet<()>>,
}

impl FollowedLogs {
    /// Moves the logs and their readers into a new value, and leaves this one empty.
    pub(super) fn take(&self) -> Self {
        Self { followed: self.followed.take().into(), readers: self.readers.take().into() }
    }

    /// Starts to follow the log of each member that answers and is not followed yet.
    pub(super) async fn follow(
        &self,
        deployment: &LiveDeployment,
        view: &HealthView,
        before_event: bool,
    ) {
        for member in view.members.iter().filter(|member| member.answers()) {
            let id = ContainerRunId {
                pod_uid: member.uid.clone(),
                container: member.container.clone(),
                restarts: member.restarts,
            };
            let container = deployment.container(member);
            if self.followed.borrow().iter().any(|(followed_id, _)| *followed_id == id) {
                continue;
            }

            let log = ContainerLog { before_event, ..empty_log(&container) };
            let (sender, receiver) = watch::channel(log);
            match deployment.target.follow_logs(&container).await {
                Ok(stream) => {
                    self.readers.borrow_mut().spawn(async move {
                        let mut lines = BufReader::new(stream).split(b'\n');
                        // The stream breaks when its node stops.
                        while let Ok(Some(line)) = lines.next_segment().await {
                            sender.send_modify(|log| push_line(log, &line));
                        }
                    });
                }
                Err(error) => tracing::debug!(%error, %container, "the log cannot be followed"),
            }
            // Even a log that cannot be followed is listed, so that the next poll does not try
            // again.
            self.followed.borrow_mut().push((id, receiver));
        }
    }

    /// Returns the followed logs, brought up to date, and the logs of init containers and of
    /// servers that never answered.
    pub(super) async fn collect(
        &self,
        deployment: &LiveDeployment,
        view: &HealthView,
    ) -> Vec<ContainerLog> {
        let mut logs: Vec<ContainerLog> =
            self.followed.borrow().iter().map(|(_, log)| log.borrow().clone()).collect();
        // Following starts with the first client or the first fault. So if no log is followed, as
        // when Redis never started, all logs that are read below are from before any event.
        let before_event = logs.is_empty();

        let target = deployment.target.as_ref();
        let scheduled_members = view.members.iter().filter(|member| !member.node.is_empty());
        for member in scheduled_members {
            let container = deployment.container(member);
            if member.restarts > 0 {
                let previous = read_previous(target, &container).await;
                update_or_add(&mut logs, ContainerLog { before_event, ..previous });
            }
            let current = read_current(target, &container).await;
            update_or_add(&mut logs, ContainerLog { before_event, ..current });
        }

        // A pod with both a Redis and a Sentinel must have its init containers read only once.
        let member_by_pod: BTreeMap<&String, &Member> =
            view.members.iter().map(|member| (&member.uid, member)).collect();
        for member in member_by_pod.into_values() {
            logs.extend(read_init_logs(deployment, view, member).await);
        }

        logs.retain(|log| !log.lines.is_empty());
        logs
    }
}

/// Replaces the lines of the log that is from the same run of the container, or else adds the log.
fn update_or_add(logs: &mut Vec<ContainerLog>, log: ContainerLog) {
    match logs.iter().position(|known| is_same_run(known, &log)) {
        Some(index) => logs[index].lines = log.lines,
        None => logs.push(log),
    }
}

/// Whether `newer` is a later copy of the log `known`, and not the log after a restart. A log
/// carries no id of its run, so this compares the first lines.
fn is_same_run(known: &ContainerLog, newer: &ContainerLog) -> bool {
    let is_same_container = known.pod == newer.pod && known.container == newer.container;
    // Compare the whole head. A start script may print the same first lines each time, and only
    // Redis' own lines have time stamps.
    let head = &known.lines[..known.lines.len().min(HEAD_LINES)];
    is_same_container && !head.is_empty() && newer.lines.starts_with(head)
}

/// Returns the logs of the init containers and native sidecars in the member's pod. Leaves out a
/// sidecar that is itself a Redis or Sentinel, because its log is read as that of a member.
async fn read_init_logs(
    deployment: &LiveDeployment,
    view: &HealthView,
    member: &Member,
) -> Vec<ContainerLog> {
    let pod = deployment.pod(member);
    let is_server = |name: &str| {
        view.members.iter().any(|other| other.uid == member.uid && other.container == name)
    };

    let mut logs = Vec::new();
    for status in ContainerStatus::all(&pod.json) {
        if status.kind == ContainerKind::Main || is_server(status.name) {
            continue;
        }
        let container =
            ContainerRef { container: status.name.to_owned(), ..deployment.container(member) };
        logs.push(read_current(deployment.target.as_ref(), &container).await);
    }
    logs
}

/// Returns the Kubernetes events in the namespace of Redis that have the type `Warning` or the
/// reason `Killing`.
pub(super) async fn warnings(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
) -> Result<Vec<Warning>> {
    let namespace = &plan.redis.server.id.workload.namespace;
    let events = deployment.target.list("Event", Some(namespace)).await?;

    let mut warnings = Vec::new();
    for event in events {
        let event = Event::deserialize(event)?;
        let reason = event.reason.unwrap_or_default();
        if event.type_.as_deref() == Some("Warning") || reason == "Killing" {
            let involved = event.involved_object;
            warnings.push(Warning {
                object: involved.name.unwrap_or_default(),
                container: involved.field_path.as_deref().and_then(container_in_field_path),
                reason,
                message: event.message.unwrap_or_default(),
            });
        }
    }
    Ok(warnings)
}

/// Returns `redis` for the field path `spec.containers{redis}`.
fn container_in_field_path(path: &str) -> Option<String> {
    let (_, rest) = path.split_once('{')?;
    rest.strip_suffix('}').map(str::to_owned)
}
