//! Kills, freezes and resumes the processes of a scenario's containers.
//!
//! On kind and k3d the signals come from the node. On an existing cluster they come from a shell in
//! the container itself. From there Linux lets no `SIGKILL` or `SIGSTOP` reach process 1, so a
//! scenario that needs them gives its pods `shareProcessNamespace`.

use super::{
    error::cluster_failure,
    scenario::{ClusterScenario, ContainerOnNode},
};
use futures::future::join_all;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic},
    capability::Capability,
};
use redis_conformance_manifest::{Object, ObjectKey, Workload, pointer};
use redis_conformance_target::{Applied, ContainerRef, Kill, Signalled, TargetError, Unsupported};

/// For a node: prints `/proc/PID/stat` for each process of the container whose id is `$1`. That id
/// is part of the name of each process's cgroup.
const LIST_ON_NODE_SCRIPT: &str = r#"grep -ls "$1" /proc/[0-9]*/cgroup | cut -d/ -f3 | while read -r pid; do cat "/proc/$pid/stat" 2>/dev/null; done; true"#;

/// For a container: prints `/proc/PID/stat` for each other process in the shell's own cgroups. It
/// needs no program but the shell.
const LIST_INSIDE_SCRIPT: &str = r#"read_groups() { groups=; while read -r line; do groups=$groups$line; done <"$1/cgroup"; }
read_groups /proc/$$; own=$groups
for process in /proc/[0-9]*; do
  read_groups "$process"
  [ "$groups" = "$own" ] && [ "$process" != /proc/$$ ] && read -r stat <"$process/stat" && echo "$stat"
done 2>/dev/null; true"#;

/// Sends the signal `$1` to the process ids that follow. It tolerates a process that has ended
/// since it was listed, such as the short-lived process of a readiness probe.
const SIGNAL_EACH_SCRIPT: &str =
    r#"signal=$1; shift; for pid; do kill "$signal" "$pid" || [ ! -e "/proc/$pid" ] || exit; done"#;

/// The state in `/proc/PID/stat` of a process that was stopped by a signal.
const STOPPED_STATE: char = 'T';
/// The exit code of a shell whose container has ended.
const EXIT_KILLED: i32 = 137;

/// The fields of `/proc/PID/stat` that we use.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ProcessStat {
    pid: u32,
    state: char,
    /// The start time, in clock ticks since boot.
    start_ticks: u64,
}

/// One instance of a container, whose processes can get signals.
struct RunningContainer {
    reference: ContainerRef,
    location: ContainerOnNode,
}

impl ClusterScenario {
    /// Gives a workload's pods `shareProcessNamespace`, if the scenario will signal them from inside.
    pub(super) fn share_process_namespace(&self, object: &mut Object, applied: &mut Applied) {
        let Some(spec) = Workload::of(object).map(|workload| workload.pod_spec()) else { return };
        let key = object.key();
        let is_server = self.state().servers.contains(&key);
        let is_signalled = match self.state().signalled {
            Some(Signalled::Everything) => true,
            Some(Signalled::Servers) => is_server,
            None => false,
        };
        let field = format!("{spec}/shareProcessNamespace");
        if !is_signalled || !pointer::set(&mut object.json, &field, true.into()) {
            return;
        }

        let record = |effect, remedy: &str| {
            let text = format!(
                "{key} runs with shareProcessNamespace, so that it can be killed or frozen without \
                 rights on its node; that changes process 1, {remedy}"
            );
            Assumption::new(AssumptionKind::Added, effect, "shareProcessNamespace", text)
        };
        let for_stop = "so test a graceful stop in another scenario, or with --target kind";
        let on_stop = record(VerdictEffect::Decides, for_stop).about(VerdictTopic::Stop);
        applied.add_reported_assumption(on_stop);

        let for_start = "and an init system may need to be process 1; try --target kind";
        let topic = if is_server { VerdictTopic::Start } else { VerdictTopic::Applications };
        applied.assumed.push(record(VerdictEffect::Hinders, for_start).about(topic));
    }

    /// Sends a signal to the main process of a container.
    pub(super) async fn kill_container(
        &self,
        container: &ContainerRef,
        kill: Kill,
    ) -> Result<(), TargetError> {
        let running = self.running_container(container).await?;
        // Start recording before the kill: the kubelet may discard an exited container's log.
        self.record_log(container).await?;
        self.signal_main_process(&running, kill).await
    }

    /// Stops every process of a container. A process that starts in the meantime keeps running.
    pub(super) async fn freeze_container(
        &self,
        container: &ContainerRef,
    ) -> Result<(), TargetError> {
        let running = self.running_container(container).await?;
        self.signal(&running, &self.processes(&running).await?, "-STOP").await?;
        self.state().frozen.insert(container.clone(), running.location);
        Ok(())
    }

    /// Continues every process of a frozen container.
    pub(super) async fn thaw_container(&self, container: &ContainerRef) -> Result<(), TargetError> {
        let running = self.running_container(container).await?;
        self.state().frozen.remove(container);
        self.signal(&running, &self.processes(&running).await?, "-CONT").await
    }

    /// Whether the main process of a container exists and is stopped.
    pub(super) async fn is_stopped(&self, container: &ContainerRef) -> Result<bool, TargetError> {
        let processes = self.processes(&self.running_container(container).await?).await?;
        Ok(processes.first().is_some_and(|main| main.state == STOPPED_STATE))
    }

    /// Kills the frozen containers of a pod that is deleted by force. Its kubelet would take several
    /// seconds to do that.
    pub(super) async fn kill_frozen(&self, pod: &ObjectKey) {
        let is_in_pod = |container: &ContainerRef| {
            container.namespace == pod.namespace && container.pod == pod.name
        };
        let frozen: Vec<RunningContainer> = self
            .state()
            .frozen
            .extract_if(.., |container, _| is_in_pod(container))
            .map(|(reference, location)| RunningContainer { reference, location })
            .collect();

        let kills = frozen.iter().map(|container| self.signal_main_process(container, Kill::Kill));
        for error in join_all(kills).await.into_iter().filter_map(Result::err) {
            // A kill can fail, for example if the node is off. The pod is deleted all the same, so
            // that is only worth a warning.
            let has_exited_already = matches!(error, TargetError::Missing(_));
            if !has_exited_already {
                tracing::warn!(%error, "a frozen container of {pod} is left to its kubelet");
            }
        }
    }

    async fn running_container(
        &self,
        container: &ContainerRef,
    ) -> Result<RunningContainer, TargetError> {
        let location = self.container_on_node(container).await?;
        Ok(RunningContainer { reference: container.clone(), location })
    }

    async fn signal_main_process(
        &self,
        container: &RunningContainer,
        kill: Kill,
    ) -> Result<(), TargetError> {
        let signal = match kill {
            Kill::Term => "-TERM",
            Kill::Kill => "-KILL",
        };
        let mut main = self.processes(container).await?;
        main.truncate(1);
        self.signal(container, &main, signal).await
    }

    async fn signal(
        &self,
        container: &RunningContainer,
        processes: &[ProcessStat],
        signal: &str,
    ) -> Result<(), TargetError> {
        let Some(main) = processes.first() else {
            return Err(TargetError::Missing(format!("process of {}", container.reference)));
        };
        if main.pid == 1 && ["-KILL", "-STOP"].contains(&signal) {
            return Err(no_signals(
                &container.reference,
                "process 1 takes them only from its node",
            ));
        }

        let pids: Vec<String> = processes.iter().map(|process| process.pid.to_string()).collect();
        let mut arguments = vec![signal];
        arguments.extend(pids.iter().map(String::as_str));
        self.run_script(container, SIGNAL_EACH_SCRIPT, &arguments).await.map(drop)
    }

    /// Returns the processes of a container, oldest first. The first is its main process.
    async fn processes(
        &self,
        container: &RunningContainer,
    ) -> Result<Vec<ProcessStat>, TargetError> {
        let script =
            if self.cluster.is_existing() { LIST_INSIDE_SCRIPT } else { LIST_ON_NODE_SCRIPT };
        let output = self.run_script(container, script, &[&container.location.id]).await?;

        let mut processes: Vec<ProcessStat> = output.lines().filter_map(parse_stat).collect();
        processes.sort_by_key(|process| (process.start_ticks, process.pid));
        Ok(processes)
    }

    /// Runs a script on the container's node, or else in the container. Returns its output.
    async fn run_script(
        &self,
        container: &RunningContainer,
        script: &str,
        arguments: &[&str],
    ) -> Result<String, TargetError> {
        let RunningContainer { reference, location } = container;
        // The second `sh` becomes the script's `$0`.
        let command = [&["sh", "-c", script, "sh"], arguments].concat();
        if let Some(nodes) = &self.cluster.info.nodes {
            return nodes.run_on_node(&location.node, &command).await;
        }

        if self.container_on_node(reference).await?.id != location.id {
            return Err(TargetError::Missing(format!("earlier instance of {reference}")));
        }
        let output = self.run_command(reference, &command, b"").await?;
        let log = String::from_utf8_lossy(&output.stderr);
        match output.code {
            0 | EXIT_KILLED => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            _ if log.is_empty() => Err(cluster_failure(
                format!("sending a signal in {reference}"),
                anyhow::anyhow!("its shell exits with code {}", output.code),
            )),
            _ => Err(no_signals(reference, log.trim())),
        }
    }
}

fn no_signals(container: &ContainerRef, reason: &str) -> TargetError {
    let reason = format!(
        "a shell in {container} cannot send these signals: {reason}; write `is deleted` or `is \
         force-deleted`, or use --target kind"
    );
    Unsupported { capability: Capability::NodeFaults, reason }.into()
}

/// Parses `PID (NAME) STATE …`. The name may contain anything, including spaces and parentheses.
fn parse_stat(line: &str) -> Option<ProcessStat> {
    // The start time is the 22nd field of the line, and so the 20th after the name.
    const START_TIME_INDEX: usize = 19;

    let (pid_and_name, rest) = line.rsplit_once(')')?;
    let (pid, _name) = pid_and_name.split_once(' ')?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    Some(ProcessStat {
        pid: pid.parse().ok()?,
        state: fields.first()?.chars().next()?,
        start_ticks: fields.get(START_TIME_INDEX)?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_read_whatever_its_name() {
        let line = "812 (a (b) c) T 790 812 812 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 5 0 98765 1 2 3";
        assert_eq!(
            parse_stat(line),
            Some(ProcessStat { pid: 812, state: 'T', start_ticks: 98765 })
        );
        assert_eq!(parse_stat("812 (cut"), None);
    }
}
