//! Adds a caveat to a passing scenario for each Compose service that the run started again after a
//! crash. Without a restart policy, Docker would have left it stopped.
//!
//! Compose services run as pods here, so the crashes are read from the kubelet's events, which
//! outlast later exits and the pod itself.

use crate::steps::{
    StepResult, World,
    stage::{ScenarioStage, live::pods_of},
};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic};
use redis_conformance_manifest::{
    Object, ObjectIndex, Workload,
    compose::{DependencyCondition, Restart},
    json::{number, text},
    roles::ScriptCommand,
};
use redis_conformance_survival::run::cluster_setups;
use redis_conformance_target::status::{ContainerStatus, RETRIED_CRASH};
use serde_json::Value;

/// What a service does, which decides the passes that can depend on it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ServicePurpose {
    /// It forms a Redis Cluster, so every pass depends on it.
    ClusterSetup,
    /// It runs `redis-cli`. It may configure Redis, so every pass may depend on it.
    RedisScript,
    /// Only a pass that involves applications depends on it.
    Application,
}

/// A Compose service that Docker never restarts, and that is neither Redis nor Sentinel.
struct ServiceWithoutPolicy {
    workload: Object,
    purpose: ServicePurpose,
    /// The uids of its pods whose container runs.
    running_pods: Vec<String>,
    /// Whether its container has ended with exit code 0, as a migration does.
    has_completed: bool,
    /// The kubelet's events for its crashes, oldest first. An event counts its repetitions.
    crash_events: Vec<Value>,
}

impl ServiceWithoutPolicy {
    fn crash_count(&self, pod_uid: &str) -> i64 {
        self.crash_events
            .iter()
            .filter(|event| text(event, "/involvedObject/uid") == pod_uid)
            .filter_map(|event| number(event, "/count"))
            .sum()
    }

    fn has_recovered(&self) -> bool {
        self.has_completed || !self.running_pods.is_empty()
    }

    /// Returns the advice at the end of the caveat, or an empty text if none is known to help.
    fn remedy(&self, is_named_by_step: bool) -> &'static str {
        match self.purpose {
            // A restart policy would repeat it for ever, because it fails on a formed cluster.
            ServicePurpose::ClusterSetup if self.has_completed || is_named_by_step => {
                "; let its script retry until the Cluster is formed"
            }
            ServicePurpose::ClusterSetup => "",
            _ if self.has_completed => "; set `restart: on-failure`",
            _ if self.has_recovered() || is_named_by_step => "; set `restart: unless-stopped`",
            _ => "",
        }
    }
}

/// Records how often each running service has crashed, so that later crashes can be attributed
/// to a fault. It is called before each step.
pub(super) async fn record_crash_counts(world: &mut World) {
    // Until the first fault, all counts are taken afresh. After it they stay as they are, and only
    // new pods are added.
    let is_before_faults = world.fault_timeline.last_fault_or_healing().is_none();
    if is_before_faults {
        world.faults.baseline_crash_counts.clear();
    }

    // An error is ignored here: if the cluster does not answer, the step itself reports that.
    let services = services_without_policy(&world.stage).await.unwrap_or_default();
    for service in &services {
        if is_before_faults
            && service.purpose == ServicePurpose::ClusterSetup
            && let Some(caveat) = restart_caveat(world, service)
        {
            world.faults.early_setup_caveats.insert(service.workload.key(), caveat);
        }
        for uid in &service.running_pods {
            world
                .faults
                .baseline_crash_counts
                .entry(uid.clone())
                .or_insert(service.crash_count(uid));
        }
    }
}

/// Adds a caveat for each service that crashed and was started again.
pub(super) async fn qualify_pass(world: &mut World) -> StepResult {
    let services = services_without_policy(&world.stage).await?;
    for service in &services {
        let caveat = caveat_at_end(world, service);
        world.stage.assumptions.extend(caveat);
    }
    Ok(())
}

/// Returns the caveat for one service at the end of the scenario.
fn caveat_at_end(world: &World, service: &ServiceWithoutPolicy) -> Option<Assumption> {
    let key = service.workload.key();
    let early_caveat = world.faults.early_setup_caveats.get(&key).cloned();

    // The set-up of a Redis Cluster is expected to fail when `up` runs it on a formed cluster, so
    // only its crashes before that count.
    let run = world.engine.run.as_ref();
    if run.is_some_and(|run| run.observation().rerun_setups.contains(&key.to_string())) {
        return early_caveat;
    }
    restart_caveat(world, service).or(early_caveat)
}

/// Whether the restarts of this service may have helped the scenario to pass.
fn may_have_helped(world: &World, service: &ServiceWithoutPolicy) -> bool {
    match service.purpose {
        // If the run had to form the cluster, no attempt of the set-up has worked.
        ServicePurpose::ClusterSetup => {
            world.engine.run.as_ref().is_none_or(|run| !run.observation().formed_cluster)
        }
        // A script that fails at its end may still have changed Redis.
        ServicePurpose::RedisScript => true,
        ServicePurpose::Application => service.has_recovered(),
    }
}

/// Returns the caveat for the crashes of one service so far. Returns `None` if it never crashed, or
/// if no step names it and its restarts cannot have helped.
fn restart_caveat(world: &World, service: &ServiceWithoutPolicy) -> Option<Assumption> {
    let last_crash = service.crash_events.last()?;
    let key = service.workload.key();
    let is_named_by_step = world.applications.started.contains(&key)
        || world.fault_timeline.requested_workloads().contains(&key);
    if !is_named_by_step && !may_have_helped(world, service) {
        return None;
    }

    let crashes_before = &world.faults.baseline_crash_counts;
    let has_crashed_after_fault = world.fault_timeline.last_fault_or_healing().is_some()
        && crashes_before
            .iter()
            .any(|(uid, earlier_count)| service.crash_count(uid) > *earlier_count);
    // After a fault, the crash of a service that a step has named voids the pass (`Decides`). With
    // any other crash the pass counts, and the report shows the caveat (`Helps`).
    let effect = if has_crashed_after_fault && is_named_by_step {
        VerdictEffect::Decides
    } else {
        VerdictEffect::Helps
    };

    let name = service.workload.written_name();
    let exit_message = text(last_crash, "/message");
    let timing = if has_crashed_after_fault { " after the fault" } else { "" };
    let startup_note = if !has_crashed_after_fault && may_start_too_early(&service.workload) {
        ", though its wait for the `condition` of `depends_on` may avoid the crash"
    } else {
        ""
    };
    let remedy = service.remedy(is_named_by_step);
    let reason = format!(
        "service {name} {exit_message}{timing}; the run started it again, and Docker would \
         not{startup_note}{remedy}"
    );
    let summary = format!("with {name} restarted by the test");
    let topic = match service.purpose {
        ServicePurpose::ClusterSetup | ServicePurpose::RedisScript => VerdictTopic::Any,
        ServicePurpose::Application => VerdictTopic::Applications,
    };
    Some(Assumption::new(AssumptionKind::Caveat, effect, summary, reason).about(topic))
}

/// Whether the service has a `condition` in `depends_on`. Docker waits for that condition, but the
/// first start in a test run does not.
fn may_start_too_early(service: &Object) -> bool {
    service.compose_lifecycle().is_some_and(|lifecycle| {
        lifecycle
            .depends_on
            .values()
            .any(|dependency| dependency.condition != DependencyCondition::Started)
    })
}

/// Reads the pods and the crashes of each such service from the cluster. Returns none before the
/// scenario has a cluster and manifests.
async fn services_without_policy(stage: &ScenarioStage) -> StepResult<Vec<ServiceWithoutPolicy>> {
    let Some(target) = stage.existing_target() else { return Ok(Vec::new()) };
    let Ok(manifests) = stage.set() else { return Ok(Vec::new()) };

    let services: Vec<&Object> =
        manifests.objects.iter().filter(|object| never_restarts(object)).collect();
    if services.is_empty() {
        return Ok(Vec::new());
    }

    let roles = stage.roles()?;
    let index = ObjectIndex::new(&manifests);
    let setups = cluster_setups(&manifests, &roles);

    let mut found = Vec::new();
    for service in services {
        let key = service.key();
        let is_redis_or_sentinel = roles.servers().any(|server| server.id.workload == key);
        if is_redis_or_sentinel {
            continue;
        }

        let pods = pods_of(target.as_ref(), &key).await?;
        let has_completed =
            pods.iter().any(|pod| ContainerStatus::first_main(pod).is_left_stopped());
        let running_pods = pods
            .iter()
            .filter(|pod| ContainerStatus::first_main(pod).is_running())
            .map(|pod| text(pod, "/metadata/uid").to_owned())
            .collect();

        let mut crash_events = target.list("Event", Some(&key.namespace)).await?;
        crash_events.retain(|event| is_crash_of(event, service));
        crash_events.sort_by_key(|event| text(event, "/lastTimestamp").to_owned());

        found.push(ServiceWithoutPolicy {
            workload: service.clone(),
            purpose: purpose_of(service, &index, &setups),
            running_pods,
            has_completed,
            crash_events,
        });
    }
    Ok(found)
}

fn purpose_of(service: &Object, index: &ObjectIndex<'_>, setups: &[&Object]) -> ServicePurpose {
    if setups.iter().any(|setup| setup.key() == service.key()) {
        return ServicePurpose::ClusterSetup;
    }

    let commands = Workload::of(service).map(|workload| index.commands(&workload));
    if commands.unwrap_or_default().iter().any(ScriptCommand::is_redis_cli) {
        ServicePurpose::RedisScript
    } else {
        ServicePurpose::Application
    }
}

/// Whether the event reports a crash of this service. A service's container has the name of its
/// workload.
fn is_crash_of(event: &Value, service: &Object) -> bool {
    let field_path = format!("spec.containers{{{}}}", service.name());
    event["reason"] == RETRIED_CRASH && text(event, "/involvedObject/fieldPath") == field_path
}

fn never_restarts(object: &Object) -> bool {
    object.compose_lifecycle().is_some_and(|lifecycle| lifecycle.restart == Restart::Never)
}
