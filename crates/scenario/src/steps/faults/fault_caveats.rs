//! Adds caveats to a passing scenario whose fault was milder than its steps suggest, or milder than
//! it would be in production.
//!
//! An *operation* is a step that may act as a fault, such as a shell procedure or `SHUTDOWN`, and
//! whose effect only polling can show. The [`SurvivalRun`] does that polling, and keeps what it has
//! seen in its `observation`.

use super::{record, retried, watch::poll_for_unfinished_rollout};
use crate::steps::{Failure, StepResult, World};
use cucumber::gherkin::StepType;
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect};
use redis_conformance_manifest::{Object, Workload};
use redis_conformance_observation::{
    events::Event,
    log::Fact,
    observation::{EventObservation, ShardRecord},
    persistence::{PersistenceSetup, StorageKind},
    view::Member,
};
use redis_conformance_plan::spec::Property;
use redis_conformance_survival::run::SurvivalRun;
use std::collections::BTreeSet;

/// Adds a caveat that leaves the pass valid. `summary` is the short text on the line of the
/// guarantee, and `reason` explains it.
pub(in crate::steps) fn add_caveat(world: &mut World, summary: &str, reason: impl Into<String>) {
    world.stage.assumptions.add(Assumption::new(
        AssumptionKind::Caveat,
        VerdictEffect::Helps,
        summary,
        reason,
    ));
}

/// Adds all caveats that apply to a scenario whose steps have passed. Skips the scenario if its only
/// fault was a deletion that matched no pod.
pub(crate) async fn qualify_pass(world: &mut World) -> StepResult {
    Box::pin(retried::qualify_pass(world)).await?;
    qualify_same_node(world)?;

    // The remaining caveats do not apply to the scenarios that `verify PATH` runs on any manifests.
    // The tags of such a scenario name its fault.
    if world.stage.case.tagged_event().is_some() {
        return Ok(());
    }
    record::update(world);

    if let Some(reason) = poll_for_unfinished_rollout(world).await? {
        add_caveat(world, "before the end of the rollout", reason);
    } else if may_have_meant_restart(world) {
        let first_step = 0;
        if world.fault_timeline.has_hit_anything_since(first_step) {
            qualify_spared_pods(world).await?;
        } else if world.premises.has_missed_pods && !world.premises.data_was_deleted {
            return Err(Failure::skipped(
                "`kubectl delete` matched no pod, and nothing restarted; correct its selector",
            ));
        } else {
            qualify_unless_redis_was_hit(world, first_step);
        }
    }

    if world.faults.has_read_stale_replica {
        let reason = "a replica answered before it had the data of its master; first wait with: \
                      Then Redis recovers within 60 seconds";
        add_caveat(world, "before the replicas synchronised", reason);
    }

    let mut checks =
        world.stage.case.scenario.steps.iter().filter(|step| step.ty == StepType::Then);
    let may_check_data = checks.any(|step| !Property::IgnoresData.applies_to(step));
    if may_check_data && world.engine.run.as_deref().is_some_and(relies_on_page_cache) {
        let reason = "the lost node kept the writes that Redis had not synced; test their loss \
                      with: When \"power-cut\" happens to it";
        add_caveat(world, "without a power cut", reason);
    }
    if may_check_data && world.engine.run.as_deref().is_some_and(relies_on_replica) {
        let reason = "the old master's own storage would not have kept all writes; test the volumes \
                      with: When all Redis pods are deleted";
        add_caveat(world, "only a replica kept the data", reason);
    }
    Ok(())
}

/// Whether the scenario ran an operation that may have been meant as a restart.
///
/// A user's procedure may run `kubectl delete pod` with a selector that matches nothing, and no
/// step shows whether a restart was meant. There is no such doubt in a built-in scenario, whose
/// operations are known, or in one that ends with the check of a backup.
fn may_have_meant_restart(world: &World) -> bool {
    let case = &world.stage.case;
    let is_backup =
        case.scenario.steps.last().is_some_and(|step| Property::ChecksBackup.applies_to(step));
    world.fault_timeline.has_operation_before(world.step_index) && !is_backup && !case.is_built_in()
}

/// Adds a caveat if a new pod found the data only because the scheduler chose the node of the old
/// one.
fn qualify_same_node(world: &mut World) -> StepResult {
    let Some(run) = world.engine.run.clone() else { return Ok(()) };
    let masters = run.shards.masters();
    let observation = run.observation();
    let mut shards = observation.shards.iter().zip(&masters);
    if !shards.any(|(shard, master)| found_data_on_node(&observation, shard, master)) {
        return Ok(());
    }

    let manifests = world.stage.written_manifests()?;
    if !manifests.get(&run.plan.redis.server.id.workload).is_some_and(is_pinned_to_node) {
        let reason = "the pod stays on its node; on another node it would start without the data, \
                      which is on a hostPath";
        add_caveat(world, "assuming that the pod stays on its node", reason);
    }
    Ok(())
}

/// Whether `master` is a new pod on the old pod's node, whose only source of data was a hostPath.
fn found_data_on_node(
    observation: &EventObservation,
    shard: &ShardRecord,
    master: &Member,
) -> bool {
    let before = &observation.before.view;
    let has_replica_as_other_source = before.replicas().next().is_some();
    if has_replica_as_other_source {
        return false;
    }

    let persistence = &shard.persistence;
    let is_on_host_path =
        persistence.is_on_host_path() && (persistence.append_only || persistence.snapshots);
    let has_all_data = shard.read_back.as_ref().is_none_or(|read_back| read_back.lost == 0);
    let is_new_on_same_node = before
        .redis()
        .any(|(old, _)| old.pod == shard.pod && old.uid != master.uid && old.node == master.node);
    is_on_host_path && has_all_data && is_new_on_same_node
}

/// Whether the pods of the workload always come back on the same node.
fn is_pinned_to_node(object: &Object) -> bool {
    let Some(workload) = Workload::of(object) else { return false };
    if object.kind() == "DaemonSet" || !object.platform().has_nodes {
        return true;
    }

    let pod_spec = workload.pod_spec();
    let field =
        |name: &str| object.at(&format!("{pod_spec}/{name}")).filter(|value| !value.is_null());
    let selector_fields =
        ["nodeSelector", "affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution"];
    let selectors: String =
        selector_fields.into_iter().filter_map(field).map(ToString::to_string).collect();

    // A selector names a node by its hostname label, or by `metadata.name` in `matchFields`.
    field("nodeName").is_some()
        || selectors.contains("kubernetes.io/hostname")
        || selectors.contains("metadata.name")
}

/// Adds a caveat for each workload whose old pods outlived an operation that may have been meant to
/// replace them.
async fn qualify_spared_pods(world: &mut World) -> StepResult {
    let mut spared = world.fault_timeline.requested_workloads();
    spared.retain(|key| world.fault_timeline.has_spared(key));
    let first_step = 0;
    for workload in &spared {
        let again =
            if world.fault_timeline.has_ended_since(workload, first_step) { " again" } else { "" };
        let reason = format!("{workload} answered from the pods that it had before");
        add_caveat(world, &format!("{} did not restart{again}", workload.name), reason);
    }

    let target = world.stage.target().await?;
    let mut partly_updated = BTreeSet::new();
    for (step, pods) in &world.faults.pod_watches {
        if world.fault_timeline.is_operation(*step) {
            partly_updated.extend(pods.partly_updated_workloads(target.as_ref()).await?);
        }
    }
    for workload in partly_updated.difference(&spared) {
        let reason = format!(
            "`partition`, `paused` or `OnDelete` kept {workload} from replacing all its pods"
        );
        add_caveat(world, "with old pods left", reason);
    }
    Ok(())
}

/// Adds a caveat if the steps from this index on did not restart Redis. A check that data or
/// readiness has outlasted those steps proves little then.
pub(in crate::steps) fn qualify_unless_redis_was_hit(world: &mut World, first_step: usize) {
    // A scenario that deletes the data and then restores it proves its point without a restart.
    if world.premises.data_was_deleted {
        return;
    }

    if world.fault_timeline.has_hit_redis_since(first_step) {
        // For example, Redis is killed and checked, and then a procedure deletes no pod. The second
        // check must not take credit for the first fault.
        let was_checked_before_last_operation =
            world.fault_timeline.fault_awaiting_recovery().is_none();
        if was_checked_before_last_operation {
            add_caveat(
                world,
                "Redis did not restart again",
                "the commands since the check of the last fault ended no Redis",
            );
        }
        return;
    }

    let has_hit_other_workload = world.fault_timeline.has_hit_anything_since(first_step);
    if has_hit_other_workload {
        add_caveat(
            world,
            "Redis did not restart",
            "the steps before the check ended no Redis, and no master changed",
        );
    } else {
        add_caveat(
            world,
            "nothing restarted",
            "the steps before the check ended no process, and no master changed",
        );
    }
}

/// Fails if a check of the data would read a pod that should have been replaced.
pub(in crate::steps) async fn require_finished_rollout(world: &mut World) -> StepResult {
    match poll_for_unfinished_rollout(world).await? {
        Some(reason) => Err(Failure::skipped(format!("only the old pods could be read: {reason}"))),
        None => Ok(()),
    }
}

/// Whether a master has read its data from a node that was stopped, and would have lost some of
/// that data in a power cut. A stopped node keeps the writes that Redis has not synced to disk.
fn relies_on_page_cache(run: &SurvivalRun) -> bool {
    let log = run.faults.log();
    if !log.has_stopped_a_node() {
        return false;
    }

    let observation = run.observation();
    let before = &observation.before.view;
    for (shard, master) in observation.shards.iter().zip(run.shards.masters()) {
        // Such a master is a former replica, or one that the fault spared. It has its data in
        // memory.
        let ran_on_another_node = before
            .redis()
            .any(|(old, _)| old.pod == master.pod && !log.has(&Fact::NodeStopped(old.pod.clone())));
        let syncs_later = shard.persistence.append_only
            && shard.config.get("appendfsync").is_none_or(|policy| policy != "always");
        if !ran_on_another_node && syncs_later {
            return true;
        }
    }
    false
}

/// Whether a replica has taken over from a master whose process has ended, and whose files would
/// not have brought all writes back.
fn relies_on_replica(run: &SurvivalRun) -> bool {
    let event = event_of(run);
    let view = run.view();
    let observation = run.observation();

    for (shard, master) in observation.shards.iter().zip(run.shards.masters()) {
        let Some(old) = old_master_of(&observation, shard) else { continue };
        let has_same_process = view.members.iter().any(|member| {
            !member.is_sentinel && member.uid == old.uid && member.restarts == old.restarts
        });
        let was_replica =
            observation.before.view.replicas().any(|(replica, _)| replica.pod == master.pod);

        let persistence = &shard.persistence;
        let saves_at_end = persistence.snapshots && event.spec().graceful;
        let writes_files = persistence.append_only || saves_at_end;
        let keeps_data = writes_files && keeps_files(persistence, event);
        if was_replica && !has_same_process && !keeps_data {
            return true;
        }
    }
    false
}

fn old_master_of<'o>(observation: &'o EventObservation, shard: &ShardRecord) -> Option<&'o Member> {
    observation.before.view.redis().map(|(member, _)| member).find(|member| member.pod == shard.pod)
}

/// Returns the event by which the storage is judged. A procedure names no kind of fault. It counts
/// as a killed container if a master's pod is still the same, and otherwise as a deleted pod.
fn event_of(run: &SurvivalRun) -> Event {
    let view = run.view();
    let observation = run.observation();
    let mut old_masters =
        observation.shards.iter().filter_map(|shard| old_master_of(&observation, shard));
    let has_same_pod = old_masters.any(|old| view.members.iter().any(|now| now.uid == old.uid));
    match observation.event {
        Some(event) => event,
        None if has_same_pod => Event::ContainerKilled,
        None => Event::PodForceDeleted,
    }
}

/// Adds a caveat to a check that data is lost, if a snapshot would have kept older writes.
pub(in crate::steps) fn qualify_total_loss(world: &mut World) {
    let Some(run) = world.engine.run.clone() else { return };
    if world.premises.data_was_deleted {
        return;
    }

    let event = event_of(&run);
    if run.observation().shards.iter().any(|shard| would_keep_a_snapshot(shard, event)) {
        let reason = "the fault came before a save rule took a snapshot; older writes would \
                      survive on the volume";
        add_caveat(world, "only before the first snapshot", reason);
    }
}

/// Whether the shard persists only by snapshots, the event gives Redis no chance to save, and an
/// existing snapshot would survive the event.
fn would_keep_a_snapshot(shard: &ShardRecord, event: Event) -> bool {
    let persistence = &shard.persistence;
    let has_only_snapshots = persistence.snapshots && !persistence.append_only;
    has_only_snapshots && keeps_files(persistence, event) && !event.spec().graceful
}

/// Whether the files in the data directory survive the event.
fn keeps_files(persistence: &PersistenceSetup, event: Event) -> bool {
    // `source` names the claim or hostPath that holds the data directory, if there is one.
    let outlives_pod = persistence.source.is_some();

    // Other storage survives only some events, as an `emptyDir` survives a killed container. A
    // snapshot survives wherever an append-only file would, so ask what that setup would guarantee.
    let with_append_only = PersistenceSetup { append_only: true, ..persistence.clone() };
    // `BesideClaim` means that the container mounts a claim, but not at the data directory.
    let is_volume_misplaced =
        persistence.storage == StorageKind::BesideClaim || persistence.has_misplaced_volume;
    outlives_pod || (!is_volume_misplaced && with_append_only.guarantee(event).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::ManifestSet;
    use rstest::rstest;

    #[rstest]
    #[case::of_the_pod(StorageKind::HostPath, None, true, true)]
    #[case::behind_a_claim(StorageKind::Claim, Some("disk"), true, true)]
    #[case::another_claim(StorageKind::Claim, None, true, false)]
    #[case::the_same_pod(StorageKind::HostPath, None, false, false)]
    fn a_new_pod_finds_a_host_path_by_chance(
        #[case] storage: StorageKind,
        #[case] host_volume: Option<&str>,
        #[case] is_new: bool,
        #[case] expected: bool,
    ) {
        let json = redis_conformance_testing::read(
            "fixtures/survival/observations/control-single.pod-deleted.json",
        );
        let observation: EventObservation = serde_json::from_str(&json).expect("an observation");
        let mut shard = observation.shards[0].clone();
        shard.persistence.storage = storage;
        shard.persistence.host_volume = host_volume.map(str::to_owned);
        let mut master = observation.before.view.members[0].clone();
        if is_new {
            master.uid = "new".into();
        }
        assert_eq!(found_data_on_node(&observation, &shard, &master), expected);
    }

    #[rstest]
    #[case("", false)]
    #[case("nodeSelector: {kubernetes.io/os: linux}", false)]
    #[case("nodeSelector: {kubernetes.io/hostname: a}", true)]
    #[case("nodeName: a", true)]
    fn only_the_name_of_a_node_pins_a_pod(#[case] field: &str, #[case] expected: bool) {
        let yaml = "{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: \
                    a}], FIELD}}";
        let set = ManifestSet::parse(&yaml.replace("FIELD", field), "a.yaml").expect("manifests");
        assert_eq!(is_pinned_to_node(&set.objects[0]), expected);
    }
}
