//! Finds the Jobs and services that form a Redis Cluster, and reads how their attempts have ended.

use super::logs;
use crate::{
    manifest::{Index, ManifestSet, Object, Roles, Workload, json, roles::Command},
    survival::{Result, observation::Log},
    targets::{
        ContainerRef, Target, is_of,
        status::{ContainerKind, ContainerStatus},
    },
};
use serde_json::Value;

fn is_about_forming(text: &str) -> bool {
    let text = text.to_lowercase();
    ["--cluster create", "redis-trib", "addslots", "_cluster_creator"]
        .iter()
        .any(|words| text.contains(words))
}

/// Whether a script or variable of this object forms a cluster.
fn forms_cluster(object: &Object) -> bool {
    let mut texts = Vec::new();
    json::every_text(&object.json, &mut texts);
    is_about_forming(&texts.join(" "))
}

/// The workloads without a server that form a cluster.
pub(super) fn workloads<'s>(set: &'s ManifestSet, roles: &Roles) -> Vec<&'s Object> {
    let index = Index::of(set);
    let mut found = Vec::new();
    for workload in set.workloads() {
        let object = workload.object;
        let is_setup = match object.kind() {
            "Job" if forms_cluster(object) => true,
            "CronJob" => false,
            _ if roles.servers().any(|server| server.id.workload == object.key()) => false,
            _ => index
                .commands(&workload)
                .iter()
                .any(|command| !command.is_followed && is_about_forming(&command.words.join(" "))),
        };
        if is_setup {
            found.push(object);
        }
    }

    // A Job may call a script in a way that the reader cannot follow.
    if found.is_empty() && set.of_kind("ConfigMap").any(forms_cluster) {
        found.extend(set.of_kind("Job"));
    }
    found
}

/// Whether the start of any pod may form the cluster. A script that no workload mentions is for an
/// administrator.
pub(super) fn may_be_in_pods(set: &ManifestSet) -> bool {
    let workloads: String =
        set.workloads().map(|workload| workload.object.json.to_string()).collect();
    let is_used = |object: &&Object| {
        Workload::of(object).is_some()
            || json::map(&object.json, "/data")
                .keys()
                .any(|file| file.ends_with(".sh") && workloads.contains(file))
    };
    set.objects.iter().filter(is_used).any(forms_cluster)
}

/// The workload with a server in whose pods a script or a hook creates the cluster.
pub(super) fn in_server_pods<'s>(set: &'s ManifestSet, roles: &Roles) -> Option<&'s Object> {
    let index = Index::of(set);
    for workload in set.workloads() {
        let has_node = roles
            .redis
            .iter()
            .any(|redis| redis.is_cluster() && redis.server.id.workload == workload.object.key());
        if has_node
            && index
                .commands(&workload)
                .iter()
                .any(|command| command.is_redis_cli() && command.creates_cluster())
        {
            return Some(workload.object);
        }
    }
    None
}

/// Whether the manifests would form the cluster without replicas.
pub(super) fn asks_for_masters_only(set: &ManifestSet) -> bool {
    let index = Index::of(set);
    let commands: Vec<Command> =
        set.workloads().flat_map(|workload| index.commands(&workload)).collect();
    commands.iter().any(Command::creates_only_masters)
        && !commands.iter().any(Command::adds_replicas)
}

/// A set-up that did not form the cluster.
#[derive(Clone, Debug)]
pub(super) struct FailedSetup {
    pub(super) name: String,
    pub(super) log: Log,
    /// `None` if it still runs.
    pub(super) exit_code: Option<i32>,
}

/// The runs of a set-up so far, in all its pods.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    pub(super) begun: u64,
    pub(super) ended: u64,
    /// No further one begins.
    pub(super) is_over: bool,
    exit_code: Option<i32>,
    /// The container of the last one that ended, or else of any, and whether it has restarted
    /// since.
    log: Option<(ContainerRef, bool)>,
}

impl Attempts {
    /// `None` if the set-up was not started.
    pub(super) async fn of(target: &dyn Target, setup: &Object) -> Result<Option<Self>> {
        let key = setup.key();
        let Some(live) = target.get(&key).await? else { return Ok(None) };
        if live["spec"]["replicas"] == 0 || live["spec"]["suspend"] == true {
            return Ok(None);
        }

        let mut pods = target.list("Pod", Some(&key.namespace)).await?;
        pods.retain(|pod| is_of(pod, &key));
        pods.sort_by_key(|pod| json::text(pod, "/metadata/creationTimestamp").to_owned());
        Ok(Some(Self::count(&live, &pods)))
    }

    fn count(live: &Value, pods: &[Value]) -> Self {
        let has_job_ended = json::holds(live, "Complete") || json::holds(live, "Failed");
        let has_pod_ended = matches!(json::text(live, "/status/phase"), "Succeeded" | "Failed");
        let mut attempts = Self { is_over: has_job_ended || has_pod_ended, ..Self::default() };

        for pod in pods {
            let Some(status) =
                ContainerStatus::all(pod).find(|status| status.kind == ContainerKind::Main)
            else {
                continue;
            };
            let exit = status.exit().or(status.last_exit);
            if exit.is_none() && !status.is_running() {
                continue;
            }
            attempts.is_over |= status.is_left_stopped();
            attempts.begun += status.restarts + 1;
            attempts.ended += status.restarts + u64::from(!status.is_running());

            if exit.is_some() || attempts.log.is_none() {
                let container = ContainerRef {
                    namespace: json::text(pod, "/metadata/namespace").to_owned(),
                    pod: json::text(pod, "/metadata/name").to_owned(),
                    container: status.name.to_owned(),
                };
                attempts.exit_code = exit.map(|exit| exit.code);
                attempts.log = Some((container, status.is_running() && exit.is_some()));
            }
        }
        attempts
    }

    /// Whether its owner's platform tries again, and the last attempt may only have waited for
    /// something.
    pub(super) async fn may_still_succeed(&self, target: &dyn Target, setup: &Object) -> bool {
        if !setup.restart().follows(self.exit_code.unwrap_or(1)) {
            return false;
        }
        self.failure(target, setup)
            .await
            .log
            .last_error()
            .is_none_or(|error| error.contains("Could not connect"))
    }

    pub(super) async fn failure(&self, target: &dyn Target, setup: &Object) -> FailedSetup {
        let log = match &self.log {
            Some((container, is_previous)) => logs::read(target, container, *is_previous).await,
            None => Log::default(),
        };
        FailedSetup { name: setup.name().to_owned(), log, exit_code: self.exit_code }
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
        assert_eq!(in_server_pods(&set, &Roles::of(&set)).is_some(), is_setup);
        assert_eq!(asks_for_masters_only(&set), has_only_masters);
    }

    proptest! {
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn each_run_of_a_container_counts_once(restarts in 0..4u64, state in 0..3usize, earlier_pods in 0..3u64) {
            let exit = json!({"terminated": {"exitCode": 1}});
            let states = [json!({"running": {}}), exit.clone(), json!({"waiting": {"reason": "CrashLoopBackOff"}})];
            let last = if restarts > 0 || state == 2 { exit.clone() } else { json!({}) };
            let mut statuses: Vec<Value> = (0..earlier_pods).map(|_| json!({"state": exit})).collect();
            statuses.push(json!({"state": states[state], "lastState": last, "restartCount": restarts}));
            statuses.push(json!({"state": {"waiting": {"reason": "ContainerCreating"}}}));
            let pods: Vec<Value> = statuses.iter().map(|status| json!({"status": {"containerStatuses": [status]}})).collect();

            let attempts = Attempts::count(&Value::Null, &pods);
            prop_assert_eq!(attempts.begun, earlier_pods + restarts + 1);
            prop_assert_eq!(attempts.begun - attempts.ended, u64::from(state == 0));
            prop_assert_eq!(attempts.exit_code.is_some(), attempts.ended > 0);
        }
    }
}
