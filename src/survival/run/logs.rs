//! Collects container logs and Kubernetes warnings. Logs are followed, because a deleted pod takes
//! its log with it.

use super::Run;
use crate::{
    survival::{
        Result,
        deployment::Deployment,
        observation::{Log, Warning},
        view::View,
    },
    targets::{
        ContainerRef, Target,
        status::{ContainerKind, ContainerStatus},
    },
};
use k8s_openapi::api::core::v1::Event;
use serde::Deserialize as _;
use std::{cell::RefCell, collections::BTreeMap};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    sync::watch,
    task::JoinSet,
};

/// Lines kept from the start of a log, where Redis loads its data.
const HEAD: usize = 40;
/// Lines kept in all.
const LINES: usize = 160;

impl Log {
    fn of(container: &ContainerRef) -> Self {
        Self {
            pod: container.pod.clone(),
            container: container.container.clone(),
            ..Self::default()
        }
    }

    fn push(&mut self, line: &[u8]) {
        if self.lines.len() == LINES {
            self.lines.remove(HEAD);
        }
        self.lines.push(String::from_utf8_lossy(line).trim_end().to_owned());
    }
}

/// The log of the current or the previous run of a container; empty if there is no such run.
pub(super) async fn read(target: &dyn Target, container: &ContainerRef, previous: bool) -> Log {
    let mut log = Log::of(container);
    match target.logs(container, previous).await {
        Ok(bytes) => bytes.split_inclusive(|byte| *byte == b'\n').for_each(|line| log.push(line)),
        Err(error) => tracing::debug!(%error, %container, previous, "no log"),
    }
    log
}

/// Pod UID, container and restarts: one run of a container.
type Instance = (String, String, u64);

#[derive(Default)]
pub(super) struct Logs {
    followed: RefCell<Vec<(Instance, watch::Receiver<Log>)>>,
    /// Dropping it ends the readers.
    readers: RefCell<JoinSet<()>>,
}

impl Logs {
    pub(super) fn take(&self) -> Self {
        Self { followed: self.followed.take().into(), readers: self.readers.take().into() }
    }

    /// Starts to follow each running member that is new.
    pub(super) async fn follow(&self, deployment: &Deployment, view: &View, before_event: bool) {
        for member in view.members.iter().filter(|member| member.answers()) {
            let (instance, container) = (
                (member.uid.clone(), member.container.clone(), member.restarts),
                deployment.container(member),
            );
            if self.followed.borrow().iter().any(|(known, _)| *known == instance) {
                continue;
            }
            let (sender, receiver) = watch::channel(Log { before_event, ..Log::of(&container) });
            match deployment.target.follow_logs(&container).await {
                Ok(stream) => drop(self.readers.borrow_mut().spawn(async move {
                    let mut lines = BufReader::new(stream).split(b'\n');
                    // The stream breaks when its node stops.
                    while let Ok(Some(line)) = lines.next_segment().await {
                        sender.send_modify(|log| log.push(&line));
                    }
                })),
                Err(error) => tracing::debug!(%error, %container, "the log cannot be followed"),
            }
            self.followed.borrow_mut().push((instance, receiver));
        }
    }

    /// The followed logs, brought up to date, and those of init containers and of servers that
    /// never answered.
    pub(super) async fn collect(&self, deployment: &Deployment, view: &View) -> Vec<Log> {
        let mut logs: Vec<Log> =
            self.followed.borrow().iter().map(|(_, log)| log.borrow().clone()).collect();
        let before_event = logs.is_empty();
        for member in view.members.iter().filter(|member| !member.node.is_empty()) {
            for previous in
                [true, false].into_iter().filter(|previous| !previous || member.restarts > 0)
            {
                let log =
                    read(deployment.target.as_ref(), &deployment.container(member), previous).await;
                // A start script may print the same first lines each time; Redis' own lines have
                // time stamps.
                let is_same = |known: &&mut Log| {
                    (&known.pod, &known.container) == (&log.pod, &log.container)
                        && !known.lines.is_empty()
                        && log.lines.starts_with(&known.lines[..known.lines.len().min(HEAD)])
                };
                match logs.iter_mut().find(is_same) {
                    Some(known) => known.lines = log.lines,
                    None => logs.push(Log { before_event, ..log }),
                }
            }
        }
        for member in view
            .members
            .iter()
            .map(|member| (&member.uid, member))
            .collect::<BTreeMap<_, _>>()
            .into_values()
        {
            let pod = deployment.pod(member);
            let is_server = |name: &str| {
                view.members.iter().any(|other| other.uid == member.uid && other.container == name)
            };
            for init in ContainerStatus::all(&pod.json)
                .filter(|status| status.kind != ContainerKind::Main && !is_server(status.name))
            {
                let container = ContainerRef {
                    container: init.name.to_owned(),
                    ..deployment.container(member)
                };
                logs.push(read(deployment.target.as_ref(), &container, false).await);
            }
        }
        logs.retain(|log| !log.lines.is_empty());
        logs
    }
}

impl Run {
    pub(in crate::survival) async fn warnings(&self) -> Result<Vec<Warning>> {
        let mut warnings = Vec::new();
        for event in self
            .deployment
            .target
            .list("Event", Some(&self.plan.redis.server.id.workload.namespace))
            .await?
        {
            let Event { type_, reason, message, involved_object, .. } = Event::deserialize(event)?;
            let [object, reason, message] =
                [involved_object.name, reason, message].map(Option::unwrap_or_default);
            if type_.as_deref() == Some("Warning") || reason == "Killing" {
                // `spec.containers{redis}`.
                let container = involved_object
                    .field_path
                    .and_then(|path| Some(path.split_once('{')?.1.strip_suffix('}')?.to_owned()));
                warnings.push(Warning { object, container, reason, message });
            }
        }
        Ok(warnings)
    }
}
