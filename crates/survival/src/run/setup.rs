//! Finds the set-up workloads of a Redis Cluster, and reads how their attempts have ended.
//!
//! A set-up workload is a Job or Compose service that forms the cluster, for example with
//! `redis-cli --cluster create`. In this file, "cluster" always means a Redis Cluster.

use super::logs;
use crate::Result;
use redis_conformance_base::image::{ImageFamily, ImageRef};
use redis_conformance_manifest::{
    Container, ManifestSet, Object, ObjectIndex, Roles, Workload,
    compose::Restart,
    json,
    roles::{Script, ScriptCommand},
};
use redis_conformance_observation::observation::ContainerLog;
use redis_conformance_target::{
    ContainerRef, Target, pod_belongs_to,
    status::{ContainerKind, ContainerStatus},
};
use serde_json::Value;

/// A script or variable that contains one of these, in any letter case, forms a cluster.
const CLUSTER_CREATION_MARKERS: [&str; 4] =
    ["--cluster create", "redis-trib", "addslots", "_cluster_creator"];

fn mentions_cluster_creation(text: &str) -> bool {
    let text = text.to_lowercase();
    CLUSTER_CREATION_MARKERS.iter().any(|marker| text.contains(marker))
}

/// Whether a script or variable of this object forms a cluster.
fn has_cluster_creation_text(object: &Object) -> bool {
    let mut texts = Vec::new();
    json::every_text(&object.json, &mut texts);
    mentions_cluster_creation(&texts.join(" "))
}

/// Whether the command itself forms a cluster.
///
/// A call such as `sh /scripts/setup.sh` does not count if the parser has followed it, because the
/// commands of that script are then checked one by one.
fn is_setup_command(command: &ScriptCommand) -> bool {
    !command.calls_recorded_script && mentions_cluster_creation(&command.words.join(" "))
}

/// Returns the workloads that form a cluster and run no server themselves.
pub fn cluster_setups<'s>(set: &'s ManifestSet, roles: &Roles) -> Vec<&'s Object> {
    let index = ObjectIndex::new(set);
    let mut setups = Vec::new();
    for workload in set.workloads() {
        let object = workload.object;
        let is_setup = match object.kind() {
            // In a Job, any mention of forming a cluster is enough.
            "Job" if has_cluster_creation_text(object) => true,
            "CronJob" => false,
            // A workload that runs Redis or Sentinel is no set-up workload.
            _ if roles.servers().any(|server| server.id.workload == object.key()) => false,
            // Any other workload must really run such a command.
            _ => index.commands(&workload).iter().any(is_setup_command),
        };
        if is_setup {
            setups.push(object);
        }
    }

    // A ConfigMap may hold the script that forms the cluster, and a Job may call it in a way that
    // the script parser cannot follow. Then every Job counts, because any may be the caller.
    if setups.is_empty() && set.of_kind("ConfigMap").any(has_cluster_creation_text) {
        setups.extend(set.of_kind("Job"));
    }
    setups
}

/// Whether the start of any pod may form the cluster: a workload, or a script that a workload
/// names, mentions how to form one. A script that no workload names does not count, because it is
/// meant for an administrator.
pub(super) fn pod_start_may_form_cluster(set: &ManifestSet) -> bool {
    let workloads_json: String =
        set.workloads().map(|workload| workload.object.json.to_string()).collect();
    set.objects
        .iter()
        .filter(|object| Workload::of(object).is_some() || has_used_script(object, &workloads_json))
        .any(has_cluster_creation_text)
}

/// Whether the object holds a shell script whose file name appears in the workloads.
fn has_used_script(object: &Object, workloads_json: &str) -> bool {
    json::map(&object.json, "/data")
        .keys()
        .any(|file| file.ends_with(".sh") && workloads_json.contains(file))
}

/// Returns the workload whose pods run a cluster node and also create the cluster, in a script or
/// a hook.
pub(super) fn server_workload_forming_cluster<'s>(
    set: &'s ManifestSet,
    roles: &Roles,
) -> Option<&'s Object> {
    let index = ObjectIndex::new(set);
    for workload in set.workloads() {
        let runs_cluster_node = roles
            .redis
            .iter()
            .any(|redis| redis.is_cluster() && redis.server.id.workload == workload.object.key());
        if !runs_cluster_node {
            continue;
        }

        let commands = index.commands(&workload);
        if commands.iter().any(|command| command.is_redis_cli() && command.creates_cluster()) {
            return Some(workload.object);
        }
    }
    None
}

/// Whether the set-up installs packages in a way that may work in its image.
pub(super) fn installs_packages(set: &ManifestSet, setup: &Object) -> bool {
    let Some(workload) = Workload::of(setup) else { return false };
    let index = ObjectIndex::new(set);

    for container in workload.containers().filter(|container| !has_other_user(container)) {
        let commands = Script::all_commands(&index, &container);
        if commands.iter().any(|command| begins_install(command, &container.image())) {
            return true;
        }
    }
    false
}

/// Whether the container is known to run as a user other than root.
fn has_other_user(container: &Container<'_>) -> bool {
    let workload = &container.workload;
    let of_pod = workload.object.at(&format!("{}/securityContext/runAsUser", workload.pod_spec()));
    let user = container.json.pointer("/securityContext/runAsUser").or(of_pod);
    match user {
        Some(user) => *user != 0,
        None => container.image().family() == Some(ImageFamily::Bitnami),
    }
}

fn begins_install(command: &ScriptCommand, image: &ImageRef) -> bool {
    if !command.is_package_manager() {
        return false;
    }

    let is_known_image = image.is_official() || image.is_busybox_or_alpine();
    if !is_known_image {
        return true;
    }

    let is_apk = command.program() == "apk";
    if image.is_alpine() || image.is_busybox_or_alpine() {
        return is_apk;
    }
    // The official images have no package lists, so `apt-get install` fails without `update`.
    !is_apk && command.has_argument("update")
}

/// Returns the commands of all workloads.
pub(super) fn all_commands(set: &ManifestSet) -> Vec<ScriptCommand> {
    let index = ObjectIndex::new(set);
    set.workloads().flat_map(|workload| index.commands(&workload)).collect()
}

/// Whether the manifests would form the cluster without replicas.
pub(super) fn asks_for_masters_only(set: &ManifestSet) -> bool {
    let commands = all_commands(set);
    commands.iter().any(ScriptCommand::creates_only_masters)
        && !commands.iter().any(ScriptCommand::adds_replicas)
}

/// A set-up workload that did not form the cluster.
#[derive(Clone, Debug)]
pub(super) struct FailedSetup {
    pub(super) name: String,
    pub(super) log: ContainerLog,
    /// The exit code of the last attempt that ended. `None` if the first attempt still runs.
    pub(super) exit_code: Option<i32>,
    /// Whether it ended because it could not install a package.
    pub(super) cannot_install: bool,
}

/// The attempts of a set-up workload so far. Each run of its container, in any of its pods, is one
/// attempt.
#[derive(Debug, Default)]
pub(super) struct SetupAttempts {
    /// The number of attempts that have begun.
    pub(super) begun: u64,
    /// The number of attempts that have ended.
    pub(super) ended: u64,
    /// Whether no further attempt will begin.
    pub(super) is_over: bool,
    /// The exit code of the last attempt that ended.
    exit_code: Option<i32>,
    /// The log of the last attempt that ended. If none has ended, that of a running attempt.
    log: Option<AttemptLog>,
}

/// Where the log of one attempt can be read.
#[derive(Debug)]
struct AttemptLog {
    container: ContainerRef,
    /// Whether the container has restarted since, so that the attempt is in its previous log.
    is_previous: bool,
}

impl SetupAttempts {
    /// Reads the attempts from the target. Returns `None` if the workload was not started.
    pub(super) async fn fetch(target: &dyn Target, setup: &Object) -> Result<Option<Self>> {
        let key = setup.key();
        let Some(live_workload) = target.get(&key).await? else { return Ok(None) };
        if live_workload["spec"]["replicas"] == 0 || live_workload["spec"]["suspend"] == true {
            return Ok(None);
        }

        let mut pods = target.list("Pod", Some(&key.namespace)).await?;
        pods.retain(|pod| pod_belongs_to(pod, &key));
        pods.sort_by_key(|pod| json::text(pod, "/metadata/creationTimestamp").to_owned());
        Ok(Some(Self::count(&live_workload, &pods)))
    }

    /// Counts the attempts in the pods of `live_workload`. `pods` must begin with the oldest pod.
    fn count(live_workload: &Value, pods: &[Value]) -> Self {
        let has_job_ended =
            json::holds(live_workload, "Complete") || json::holds(live_workload, "Failed");
        let has_pod_ended =
            matches!(json::text(live_workload, "/status/phase"), "Succeeded" | "Failed");
        let mut attempts = Self { is_over: has_job_ended || has_pod_ended, ..Self::default() };

        for pod in pods {
            attempts.add_pod(pod);
        }
        attempts
    }

    /// Adds the attempts of the pod's main container, if it has started.
    fn add_pod(&mut self, pod: &Value) {
        let main_container =
            ContainerStatus::all(pod).find(|status| status.kind == ContainerKind::Main);
        let Some(status) = main_container else { return };
        // This is the container's exit if it is stopped now, and otherwise the one before a
        // restart.
        let latest_exit = status.exit().or(status.last_exit);
        let has_started = latest_exit.is_some() || status.is_running();
        if !has_started {
            return;
        }

        // Each restart stands for one attempt that has ended. The current attempt comes on top.
        self.is_over |= status.is_left_stopped();
        self.begun += status.restarts + 1;
        self.ended += status.restarts + u64::from(!status.is_running());

        // The pods come oldest first, so the last attempt that ended wins. A pod whose first
        // attempt still runs is used only if there is no other log.
        if latest_exit.is_some() || self.log.is_none() {
            let container = ContainerRef {
                namespace: json::text(pod, "/metadata/namespace").to_owned(),
                pod: json::text(pod, "/metadata/name").to_owned(),
                container: status.name.to_owned(),
            };
            let is_previous = status.is_running() && latest_exit.is_some();
            self.exit_code = latest_exit.map(|exit| exit.code);
            self.log = Some(AttemptLog { container, is_previous });
        }
    }

    /// Whether the restart policy leads to another attempt, and the last attempt may have failed
    /// only because it ran before Redis was up. That is assumed if its log has no error, or if the
    /// last error is `Could not connect`.
    pub(super) async fn may_still_succeed(&self, target: &dyn Target, setup: &Object) -> bool {
        // An attempt that has not ended yet is treated as if it will fail.
        let exit_code = self.exit_code.unwrap_or(1);
        if !Restart::of(setup).restarts_after(exit_code) {
            return false;
        }
        let failure = self.read_failure(target, setup).await;
        failure.log.last_error().is_none_or(|error| error.contains("Could not connect"))
    }

    /// Reads the log of the last attempt, and returns it with the exit code.
    pub(super) async fn read_failure(&self, target: &dyn Target, setup: &Object) -> FailedSetup {
        let log = match &self.log {
            Some(log) => logs::read(target, &log.container, log.is_previous).await,
            None => ContainerLog::default(),
        };
        FailedSetup {
            name: setup.name().to_owned(),
            log,
            exit_code: self.exit_code,
            cannot_install: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    /// Six nodes, each of which runs the script before its server.
    fn nodes(script: &str) -> ManifestSet {
        let command = format!("{script}; exec redis-server --cluster-enabled yes");
        let pod = json!({"containers": [{"name": "a", "image": "redis:7", "command": ["sh", "-c", command]}]});
        let nodes = json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "nodes"},
            "spec": {"replicas": 6, "template": {"spec": pod}},
        });
        ManifestSet::parse(&nodes.to_string(), "a.yaml").expect("manifests")
    }

    #[rstest::rstest]
    #[case::by_hand("true", false, false)]
    #[case::without_the_option("redis-cli --cluster create a:1 b:1 c:1", true, true)]
    #[case::no_replicas("redis-cli --cluster create $NODES --cluster-replicas 0", true, true)]
    #[case::replicas("redis-cli --cluster create a:1 b:1 c:1 --cluster-replicas 1", true, false)]
    fn a_start_script_shows_the_set_up_and_its_layout(
        #[case] script: &str,
        #[case] is_setup: bool,
        #[case] has_only_masters: bool,
    ) {
        let set = nodes(script);
        assert_eq!(server_workload_forming_cluster(&set, &Roles::of(&set)).is_some(), is_setup);
        assert_eq!(asks_for_masters_only(&set), has_only_masters);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn each_run_of_a_container_counts_once(restarts in 0..4u64, state in 0..3usize, earlier_pods in 0..3u64) {
            let exit = json!({"terminated": {"exitCode": 1}});
            let states = [json!({"running": {}}), exit.clone(), json!({"waiting": {"reason": "CrashLoopBackOff"}})];
            let last = if restarts > 0 || state == 2 { exit.clone() } else { json!({}) };
            let mut statuses: Vec<Value> = (0..earlier_pods).map(|_| json!({"state": exit})).collect();
            statuses.push(json!({"state": states[state], "lastState": last, "restartCount": restarts}));
            statuses.push(json!({"state": {"waiting": {"reason": "ContainerCreating"}}}));
            let pods: Vec<Value> = statuses.iter().map(|status| json!({"status": {"containerStatuses": [status]}})).collect();

            let attempts = SetupAttempts::count(&Value::Null, &pods);
            prop_assert_eq!(attempts.begun, earlier_pods + restarts + 1);
            prop_assert_eq!(attempts.begun - attempts.ended, u64::from(state == 0));
            prop_assert_eq!(attempts.exit_code.is_some(), attempts.ended > 0);
        }
    }
}
