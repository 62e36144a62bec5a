//! Holds the status of a pod and its containers for the kubelet of the local target, and writes it
//! into the pod as a real kubelet does.
//!
//! In this file a `spec` is a container's entry in the pod's manifest. The last two arguments of
//! `set_condition` are the condition's reason and message.

use super::super::{
    clock,
    json::{self, list, set_condition, text},
};
use redis_conformance_target::status::RuntimeFault;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The exit code of a container that was running when its node lost power.
const UNKNOWN_EXIT_CODE: i32 = 255;

/// The state of a container, in the format of the Kubernetes API.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(super) enum ReportedState {
    /// The container has not started yet, or waits for its restart.
    Waiting {
        reason: String,
        #[serde(skip_serializing_if = "String::is_empty")]
        message: String,
    },
    Running {
        started_at: Value,
    },
    Terminated(ReportedTermination),
}

/// The details of a container's exit, in the format of the Kubernetes API.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReportedTermination {
    #[serde(rename = "exitCode")]
    pub(super) code: i32,
    pub(super) reason: String,
    pub(super) started_at: Value,
    pub(super) finished_at: Value,
    #[serde(rename = "containerID")]
    pub(super) id: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) runtime_fault: Option<RuntimeFault>,
}

/// The status of one container.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ReportedContainer {
    pub(super) state: ReportedState,
    /// The previous exit, reported as `lastState`.
    pub(super) last_termination: Option<ReportedTermination>,
    pub(super) restarts: u32,
    pub(super) ready: bool,
    /// Whether the container runs and has passed its startup probe, if it has one.
    pub(super) started: bool,
    /// The `containerID`. It is empty before the first start.
    pub(super) id: String,
}

impl ReportedContainer {
    /// Returns the status of a container that has never been started.
    pub(super) fn waiting(reason: &str) -> Self {
        let state = ReportedState::Waiting { reason: reason.to_owned(), message: String::new() };
        Self {
            state,
            last_termination: None,
            restarts: 0,
            ready: false,
            started: false,
            id: String::new(),
        }
    }

    /// Returns the status of an init container that is skipped and counts as completed.
    pub(super) fn completed() -> Self {
        let termination = ReportedTermination {
            code: 0,
            reason: "Completed".to_owned(),
            started_at: clock::now(),
            finished_at: clock::now(),
            id: String::new(),
            message: String::new(),
            runtime_fault: None,
        };
        Self {
            state: ReportedState::Terminated(termination),
            last_termination: None,
            restarts: 0,
            ready: true,
            started: false,
            id: String::new(),
        }
    }

    /// Restores the restart count and the ID from the pod's stored status, if the container ran
    /// before its node lost power.
    pub(super) fn restore(&mut self, pod: &Value, name: &str) {
        let stored = list(pod, "/status/containerStatuses")
            .iter()
            .chain(list(pod, "/status/initContainerStatuses"))
            .filter(|status| text(status, "/name") == name)
            .find(|status| !text(status, "/containerID").is_empty());
        let Some(stored) = stored else { return };

        self.restarts = json::number(stored, "/restartCount")
            .and_then(|count| u32::try_from(count).ok())
            .unwrap_or(0);
        self.id = text(stored, "/containerID").to_owned();

        let now = clock::now();
        self.last_termination = Some(ReportedTermination {
            code: UNKNOWN_EXIT_CODE,
            reason: "Unknown".to_owned(),
            started_at: now.clone(),
            finished_at: now,
            id: self.id.clone(),
            message: String::new(),
            runtime_fault: None,
        });
    }

    /// Changes the state. If the container had terminated, that exit becomes its `lastState`.
    pub(super) fn enter(&mut self, state: ReportedState) {
        if let ReportedState::Terminated(termination) = std::mem::replace(&mut self.state, state) {
            self.last_termination = Some(termination);
        }
    }

    /// Whether the container has terminated with exit code 0.
    pub(super) fn has_succeeded(&self) -> bool {
        matches!(&self.state, ReportedState::Terminated(termination) if termination.code == 0)
    }

    fn has_failed(&self) -> bool {
        matches!(&self.state, ReportedState::Terminated(termination) if termination.code != 0)
    }

    fn is_running(&self) -> bool {
        matches!(self.state, ReportedState::Running { .. })
    }

    fn to_json(&self, spec: &Value) -> Value {
        let mut status = json!({
            "name": spec["name"],
            "image": spec["image"],
            "imageID": "",
            "ready": self.ready,
            "restartCount": self.restarts,
            "started": self.started,
            "state": self.state,
            "lastState": {}
        });
        if !self.id.is_empty() {
            status["containerID"] = self.id.clone().into();
        }
        if let Some(last) = &self.last_termination {
            status["lastState"] = json!({ "terminated": last });
        }
        status
    }
}

/// Everything that goes into a pod's status.
#[derive(Clone, Default)]
pub(super) struct PodStatusReport {
    /// The status of each container, by name.
    pub(super) containers: BTreeMap<String, ReportedContainer>,
    /// The containers whose image cannot run here, in a pod whose other containers do run. They
    /// affect neither the phase nor the readiness of the pod.
    pub(super) left_out_containers: Vec<String>,
    /// Whether the init containers are done. Once set, this stays set.
    pub(super) initialized: bool,
    /// The pod's IP address, once it has a sandbox.
    pub(super) address: Option<String>,
    /// Set if the pod as a whole has failed.
    pub(super) failure: Option<PodFailure>,
}

/// The `status.reason` and `status.message` of a pod that the kubelet has failed.
#[derive(Clone)]
pub(super) struct PodFailure {
    pub(super) reason: &'static str,
    pub(super) message: String,
}

/// The number of a pod's main containers in each state.
#[derive(Default)]
struct ContainerCounts {
    /// Containers that have never started.
    waiting: usize,
    running: usize,
    /// Containers that have terminated or wait for a restart.
    stopped: usize,
    /// The stopped containers that have terminated with exit code 0.
    succeeded: usize,
}

impl PodStatusReport {
    /// Writes the status into the pod.
    pub(super) fn write(&self, pod: &mut Value) {
        let main_specs = list(pod, "/spec/containers").to_vec();
        let init_specs = list(pod, "/spec/initContainers").to_vec();
        let uninitialized = self.uninitialized_containers(&init_specs);
        let unready = self.unready_containers(&main_specs, &init_specs);
        let is_initialized = uninitialized.is_empty();
        let phase = self.phase(pod, &main_specs, &init_specs, is_initialized);

        pod["status"]["containerStatuses"] = self.container_statuses(&main_specs).into();
        if !init_specs.is_empty() {
            pod["status"]["initContainerStatuses"] = self.container_statuses(&init_specs).into();
        }

        pod["status"]["phase"] = phase.into();
        if let Some(failure) = &self.failure {
            pod["status"]["reason"] = failure.reason.into();
            pod["status"]["message"] = failure.message.clone().into();
        }
        if !json::has(pod, "/status/startTime") {
            pod["status"]["startTime"] = clock::now();
        }
        self.write_addresses(pod);

        let sandbox_status = if self.address.is_some() { "True" } else { "False" };
        set_condition(pod, "PodReadyToStartContainers", sandbox_status, "", "");
        set_initialized_condition(pod, phase, &uninitialized);
        set_ready_conditions(pod, phase, is_initialized, &unready);
        set_condition(pod, "PodScheduled", "True", "", "");
    }

    fn container_statuses(&self, specs: &[Value]) -> Vec<Value> {
        let waiting = ReportedContainer::waiting("PodInitializing");
        specs.iter().map(|spec| self.status_for(spec).unwrap_or(&waiting).to_json(spec)).collect()
    }

    fn write_addresses(&self, pod: &mut Value) {
        pod["status"]["hostIP"] = super::NODE_ADDRESS.to_string().into();
        pod["status"]["hostIPs"] = json!([{ "ip": super::NODE_ADDRESS.to_string() }]);
        if let Some(address) = &self.address {
            pod["status"]["podIP"] = address.clone().into();
            pod["status"]["podIPs"] = json!([{ "ip": address }]);
        }
    }

    /// Returns the names of the init containers that the pod still waits for.
    fn uninitialized_containers<'a>(&self, init_specs: &'a [Value]) -> Vec<&'a str> {
        init_specs
            .iter()
            .filter(|spec| !self.is_init_container_done(spec))
            .map(|spec| text(spec, "/name"))
            .collect()
    }

    /// Returns the names of the main containers and sidecars that keep the pod from being ready.
    fn unready_containers<'a>(
        &self,
        main_specs: &'a [Value],
        init_specs: &'a [Value],
    ) -> Vec<&'a str> {
        let sidecar_specs = init_specs.iter().filter(|spec| is_sidecar(spec));
        let mut names = Vec::new();
        for spec in main_specs.iter().chain(sidecar_specs) {
            let is_ready = self.status_for(spec).is_some_and(|container| container.ready);
            if !is_ready && !self.is_left_out(spec) {
                names.push(text(spec, "/name"));
            }
        }
        names
    }

    /// Whether an init container has succeeded or, if it is a sidecar, has started.
    fn is_init_container_done(&self, spec: &Value) -> bool {
        if self.initialized {
            return true;
        }
        let Some(container) = self.status_for(spec) else { return false };
        if is_sidecar(spec) { container.started } else { container.has_succeeded() }
    }

    /// Computes the pod's phase as the kubelet's `getPhase` does.
    fn phase(
        &self,
        pod: &Value,
        main_specs: &[Value],
        init_specs: &[Value],
        is_initialized: bool,
    ) -> &'static str {
        if self.failure.is_some() {
            return "Failed";
        }
        let restart_policy = text(pod, "/spec/restartPolicy");
        if restart_policy == "Never" && self.has_failed_init_container(init_specs) {
            return "Failed";
        }

        let counts = self.count_containers(main_specs);
        if !is_initialized || counts.waiting > 0 {
            return "Pending";
        }
        if counts.running > 0 {
            return "Running";
        }
        // No main container is counted at all if each is left out, and only a sidecar runs.
        if counts.stopped == 0 {
            return "Pending";
        }

        // All main containers have stopped. With `Always` they will be restarted. Also, a pod is
        // not finished until its sidecars are.
        if restart_policy == "Always" || self.has_running_sidecar(init_specs) {
            "Running"
        } else if counts.stopped == counts.succeeded {
            "Succeeded"
        } else if restart_policy == "Never" {
            "Failed"
        } else {
            // `OnFailure` will restart the containers that have failed.
            "Running"
        }
    }

    fn count_containers(&self, main_specs: &[Value]) -> ContainerCounts {
        let mut counts = ContainerCounts::default();
        for spec in main_specs.iter().filter(|spec| !self.is_left_out(spec)) {
            let Some(container) = self.status_for(spec) else {
                counts.waiting += 1;
                continue;
            };
            match &container.state {
                ReportedState::Running { .. } => counts.running += 1,
                ReportedState::Terminated(termination) => {
                    counts.stopped += 1;
                    counts.succeeded += usize::from(termination.code == 0);
                }
                ReportedState::Waiting { .. } if container.last_termination.is_some() => {
                    counts.stopped += 1;
                }
                ReportedState::Waiting { .. } => counts.waiting += 1,
            }
        }
        counts
    }

    fn has_failed_init_container(&self, init_specs: &[Value]) -> bool {
        init_specs
            .iter()
            .filter(|spec| !is_sidecar(spec))
            .filter_map(|spec| self.status_for(spec))
            .any(ReportedContainer::has_failed)
    }

    fn has_running_sidecar(&self, init_specs: &[Value]) -> bool {
        init_specs
            .iter()
            .filter(|spec| is_sidecar(spec))
            .filter_map(|spec| self.status_for(spec))
            .any(ReportedContainer::is_running)
    }

    fn status_for(&self, spec: &Value) -> Option<&ReportedContainer> {
        self.containers.get(text(spec, "/name"))
    }

    fn is_left_out(&self, spec: &Value) -> bool {
        self.left_out_containers.iter().any(|name| name == text(spec, "/name"))
    }
}

fn set_initialized_condition(pod: &mut Value, phase: &str, uninitialized: &[&str]) {
    if uninitialized.is_empty() {
        let reason = if phase == "Succeeded" { "PodCompleted" } else { "" };
        set_condition(pod, "Initialized", "True", reason, "");
    } else {
        let message = format!("containers with incomplete status: [{}]", uninitialized.join(" "));
        set_condition(pod, "Initialized", "False", "ContainersNotInitialized", &message);
    }
}

fn set_ready_conditions(pod: &mut Value, phase: &str, is_initialized: bool, unready: &[&str]) {
    for condition in ["Ready", "ContainersReady"] {
        match phase {
            "Succeeded" => set_condition(pod, condition, "False", "PodCompleted", ""),
            "Failed" => set_condition(pod, condition, "False", "PodFailed", ""),
            _ if unready.is_empty() && is_initialized => {
                set_condition(pod, condition, "True", "", "");
            }
            _ => {
                let message = format!("containers with unready status: [{}]", unready.join(" "));
                set_condition(pod, condition, "False", "ContainersNotReady", &message);
            }
        }
    }
}

/// Whether an init container is a sidecar, which keeps running beside the main containers.
pub(super) fn is_sidecar(spec: &Value) -> bool {
    spec["restartPolicy"] == "Always"
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn container(state: ReportedState, last: Option<ReportedTermination>) -> ReportedContainer {
        ReportedContainer { state, last_termination: last, ..ReportedContainer::waiting("") }
    }

    fn ended(code: i32) -> ReportedTermination {
        let now = clock::now();
        ReportedTermination {
            code,
            reason: "Error".into(),
            started_at: now.clone(),
            finished_at: now,
            id: String::new(),
            message: String::new(),
            runtime_fault: None,
        }
    }

    #[rstest]
    #[case::not_started(container(ReportedState::Waiting { reason: "ContainerCreating".into(), message: String::new() }, None), "Always", "Pending")]
    #[case::runs(container(ReportedState::Running { started_at: clock::now() }, None), "Always", "Running")]
    #[case::crash_loop(container(ReportedState::Waiting { reason: "CrashLoopBackOff".into(), message: String::new() }, Some(ended(1))), "Always", "Running")]
    #[case::done(container(ReportedState::Terminated(ended(0)), None), "Never", "Succeeded")]
    #[case::failed(container(ReportedState::Terminated(ended(1)), None), "Never", "Failed")]
    #[case::to_be_retried(
        container(ReportedState::Terminated(ended(1)), None),
        "OnFailure",
        "Running"
    )]
    fn a_phase_follows_from_the_containers(
        #[case] container: ReportedContainer,
        #[case] policy: &str,
        #[case] phase: &str,
    ) {
        let mut pod = json!({ "spec": { "restartPolicy": policy, "containers": [{ "name": "a", "image": "redis" }] } });
        let containers = BTreeMap::from([("a".to_owned(), container)]);
        PodStatusReport { containers, ..PodStatusReport::default() }.write(&mut pod);
        assert_eq!(pod["status"]["phase"], phase);
    }

    #[test]
    fn a_container_that_is_left_out_does_not_keep_the_pod_from_being_ready() {
        let mut pod = json!({ "spec": { "restartPolicy": "Always", "containers": [{ "name": "a" }, { "name": "exporter" }] } });
        let running = ReportedContainer {
            ready: true,
            ..container(ReportedState::Running { started_at: clock::now() }, None)
        };
        let containers = BTreeMap::from([
            ("a".to_owned(), running),
            ("exporter".to_owned(), ReportedContainer::waiting("ErrImagePull")),
        ]);
        PodStatusReport {
            containers,
            left_out_containers: vec!["exporter".to_owned()],
            initialized: true,
            ..PodStatusReport::default()
        }
        .write(&mut pod);
        assert!(json::holds(&pod, "Ready"));
        assert_eq!(pod["status"]["phase"], "Running");
    }
}
