//! Says on the line of a guarantee where its fault was milder than its words, or than in
//! production.

use super::{
    record::{self, FaultRecord},
    retried,
    watch::unfinished_rollout,
};
use crate::{
    base::assumption::{Assumption, Effect, Kind},
    manifest::{Object, ObjectKey, Workload},
    plan::spec::Property,
    scenario::steps::{Failure, Step, World},
    survival::{
        Event,
        observation::{Observation, Shard},
        persistence::{Persistence, Storage},
        run::Run,
        view::Member,
    },
};
use cucumber::gherkin::StepType;
use std::collections::BTreeSet;

/// `phrase` stands on the line of the guarantee.
pub(in crate::scenario::steps) fn qualify(
    world: &mut World,
    phrase: &str,
    reason: impl Into<String>,
) {
    world.stage.assumed.add(Assumption::new(Kind::Caveat, Effect::Helps, phrase, reason));
}

/// For a scenario whose steps have passed.
pub(crate) async fn qualify_pass(world: &mut World) -> Step {
    Box::pin(retried::qualify_pass(world)).await?;
    qualify_same_node(world)?;
    if world.stage.case.tagged_event().is_some() {
        return Ok(());
    }
    record::update(world);

    let is_empty = |world: &World| !world.fault.records.values().any(FaultRecord::has_hit_anything);
    // No step shows whether a team meant its operation as a restart. Those of the built-in
    // documents are known.
    let is_backup = world
        .stage
        .case
        .scenario
        .steps
        .last()
        .is_some_and(|step| Property::ChecksBackup.is_of(step));
    let may_mean_restart = world.fault.has_operation_before(world.step)
        && !is_backup
        && !world.stage.case.is_built_in();
    if let Some(reason) = unfinished_rollout(world).await? {
        qualify(world, "before the end of the rollout", reason);
    } else if may_mean_restart && is_empty(world) {
        qualify_unless_redis_was_hit(world, 0);
    } else if may_mean_restart {
        qualify_spared_pods(world).await?;
    }

    if world.fault.has_read_stale_replica {
        let reason = "a replica answered before it had the data of its master; first wait with: \
                      Then Redis recovers within 60 seconds";
        qualify(world, "before the replicas synchronised", reason);
    }

    let mut checks =
        world.stage.case.scenario.steps.iter().filter(|step| step.ty == StepType::Then);
    let may_check_data = checks.any(|step| !Property::IgnoresData.is_of(step));
    if may_check_data && world.engine.run.as_deref().is_some_and(rests_on_page_cache) {
        let reason = "the lost node kept the writes that Redis had not synced; test their loss \
                      with: When \"power-cut\" happens to it";
        qualify(world, "without a power cut", reason);
    }
    Ok(())
}

/// Says so if a new pod found the data only because the scheduler chose the node of the old one.
fn qualify_same_node(world: &mut World) -> Step {
    let Some(run) = world.engine.run.clone() else { return Ok(()) };
    let masters = run.shard_masters();
    let observation = run.observation.borrow();
    if !observation
        .shards
        .iter()
        .zip(&masters)
        .any(|(shard, master)| found_data_on_node(&observation, shard, master))
    {
        return Ok(());
    }

    let written = world.stage.written()?;
    if !written.get(&run.plan.redis.server.id.workload).is_some_and(is_pinned_to_node) {
        let reason = "the pod stays on its node; on another node it would start without the data, \
                      which is on a hostPath";
        qualify(world, "assuming that the pod stays on its node", reason);
    }
    Ok(())
}

/// Whether `master` is a new pod on the old one's node, with no other source for its data than a
/// hostPath.
fn found_data_on_node(observation: &Observation, shard: &Shard, master: &Member) -> bool {
    let (before, persistence) = (&observation.before.view, &shard.persistence);
    let is_stored =
        persistence.is_on_host_path() && (persistence.append_only || persistence.snapshots);
    let is_kept = shard.read_back.as_ref().is_none_or(|read| read.lost == 0);
    let has_stayed = before
        .redis()
        .any(|(old, _)| old.pod == shard.pod && old.uid != master.uid && old.node == master.node);
    is_stored && is_kept && has_stayed && before.replicas().next().is_none()
}

fn is_pinned_to_node(object: &Object) -> bool {
    let Some(workload) = Workload::of(object) else { return false };
    let field = |name: &str| {
        object.at(&format!("{}/{name}", workload.pod_spec())).filter(|value| !value.is_null())
    };
    let selectors =
        ["nodeSelector", "affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution"];
    let terms: String = selectors.into_iter().filter_map(field).map(ToString::to_string).collect();
    let names_node = field("nodeName").is_some()
        || terms.contains("kubernetes.io/hostname")
        || terms.contains("metadata.name");
    names_node || object.kind() == "DaemonSet" || object.is_of_compose()
}

/// Names the workloads whose old pods outlived an operation that may have been meant to replace
/// them.
async fn qualify_spared_pods(world: &mut World) -> Step {
    let spared: Vec<ObjectKey> =
        world.fault.requests.keys().filter(|key| world.fault.has_spared(key)).cloned().collect();
    for workload in &spared {
        let again = if world.fault.has_ended_since(workload, 0) { " again" } else { "" };
        let reason = format!("{workload} answered from the pods that it had before");
        qualify(world, &format!("{} did not restart{again}", workload.name), reason);
    }

    let target = world.stage.target().await?;
    let mut held_back = BTreeSet::new();
    for record in world.fault.records.values().filter(|record| record.is_operation) {
        held_back.extend(record.pods.held_back(target.as_ref()).await?);
    }
    for workload in held_back.iter().filter(|workload| !spared.contains(workload)) {
        qualify(
            world,
            "with old pods left",
            format!(
                "`partition`, `paused` or `OnDelete` kept {workload} from replacing all its pods"
            ),
        );
    }
    Ok(())
}

/// For a check that data or readiness has outlasted the steps from this one on.
pub(in crate::scenario::steps) fn qualify_unless_redis_was_hit(world: &mut World, step: usize) {
    // A restore needs no restart.
    if world.grounds.data_was_deleted {
        return;
    }
    if world.fault.has_hit_redis_since(step) {
        if world.fault.awaiting_recovery().is_none() {
            qualify(
                world,
                "Redis did not restart again",
                "the commands since the check of the last fault ended no Redis",
            );
        }
    } else if world.fault.records.range(step..).any(|(_, record)| record.has_hit_anything()) {
        qualify(
            world,
            "Redis did not restart",
            "the steps before the check ended no Redis, and no master changed",
        );
    } else {
        qualify(
            world,
            "nothing restarted",
            "the steps before the check ended no process, and no master changed",
        );
    }
}

/// Fails if a check of the data would read a pod that should have been replaced.
pub(in crate::scenario::steps) async fn require_finished_rollout(world: &mut World) -> Step {
    match unfinished_rollout(world).await? {
        Some(reason) => Err(Failure::skipped(format!("only the old pods could be read: {reason}"))),
        None => Ok(()),
    }
}

/// Whether a master has read its data from a node that was stopped, and would lose some at a power
/// cut.
fn rests_on_page_cache(run: &Run) -> bool {
    let stopped = &run.tracker.borrow().on_stopped_nodes;
    let observation = run.observation.borrow();
    for (shard, master) in observation.shards.iter().zip(run.shard_masters()) {
        let has_run_elsewhere = observation
            .before
            .view
            .redis()
            .any(|(old, _)| old.pod == master.pod && !stopped.contains(&old.pod));
        let syncs_later = shard.persistence.append_only
            && shard.config.get("appendfsync").is_none_or(|policy| policy != "always");
        if !stopped.is_empty() && !has_run_elsewhere && syncs_later {
            return true;
        }
    }
    false
}

/// For a check that all writes are lost.
pub(in crate::scenario::steps) fn qualify_total_loss(world: &mut World) {
    let Some(run) = world.engine.run.clone().filter(|_| !world.grounds.data_was_deleted) else {
        return;
    };
    let observation = run.observation.borrow();
    let has_same_pod = observation.before.view.redis().any(|(old, _)| old.uid == run.master().uid);
    let event = observation.event.unwrap_or(if has_same_pod {
        Event::ContainerKilled
    } else {
        Event::PodForceDeleted
    });
    if observation.shards.iter().any(|shard| would_keep_a_snapshot(shard, event)) {
        let reason = "the fault came before a save rule took a snapshot; older writes would \
                      survive on the volume";
        qualify(world, "only before the first snapshot", reason);
    }
}

fn would_keep_a_snapshot(shard: &Shard, event: Event) -> bool {
    let persistence = &shard.persistence;
    let is_on_volume =
        persistence.storage != Storage::BesideClaim && !persistence.has_misplaced_volume;
    let with_file = Persistence { append_only: true, ..persistence.clone() };
    let keeps_files =
        persistence.source.is_some() || is_on_volume && with_file.promise(event).is_some();
    let has_only_snapshots = persistence.snapshots && !persistence.append_only;
    has_only_snapshots && keeps_files && !event.spec().graceful
}

/// For a check of recovery: the run starts a Compose service again that Docker would leave stopped.
pub(super) fn qualify_restart_without_policy(world: &mut World, run: &Run) -> Step {
    let observation = run.observation.borrow();
    let Some(fault) = observation.faults.last() else { return Ok(()) };
    let was_started_on_purpose = !fault.stops.is_empty()
        || world.fault.last_of_redis().is_some_and(|record| record.healed.is_some());
    let has_restarted = run
        .view()
        .redis()
        .any(|(member, _)| member.restarts > 0 && fault.pods.contains(&member.pod));
    if has_restarted
        && !was_started_on_purpose
        && world.stage.redis_object()?.missing_restart_policy().is_some()
    {
        qualify(
            world,
            "restarted by the test",
            "Docker leaves this Redis stopped; set `restart: unless-stopped`",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::ManifestSet;
    use rstest::rstest;

    #[rstest]
    #[case::of_the_pod(Storage::HostPath, None, true, true)]
    #[case::behind_a_claim(Storage::Claim, Some("disk"), true, true)]
    #[case::another_claim(Storage::Claim, None, true, false)]
    #[case::the_same_pod(Storage::HostPath, None, false, false)]
    fn a_new_pod_finds_a_host_path_by_chance(
        #[case] storage: Storage,
        #[case] host_volume: Option<&str>,
        #[case] is_new: bool,
        #[case] expected: bool,
    ) {
        let json = std::fs::read("fixtures/survival/observations/control-single.pod-deleted.json")
            .expect("recorded");
        let observation: Observation = serde_json::from_slice(&json).expect("an observation");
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
