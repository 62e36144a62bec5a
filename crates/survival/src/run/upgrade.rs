//! Upgrades a running deployment to other manifests, and rolls it back.
//!
//! Each version of the manifests has a [`SurvivalRun`] of its own. The shards, with their data and
//! their clients, pass from one run to the next.
//!
//! A plan holds one version of the manifests. An open login is a way into Redis that needs no
//! password.

use super::{
    NO_STEADY_TIME, SurvivalPlan, SurvivalRun, apply, apply::ManifestUpdate, data, faults, group,
    open_logins, rollout, route, shards,
};
use crate::{
    Result, SurvivalError, deadline::WaitProgress, deployment::LiveDeployment, fault::Deletion,
};
use redis_conformance_base::image::{FileCompatibility, ImageRef};
use redis_conformance_manifest::ManifestSet;
use redis_conformance_observation::{
    observation::{EventObservation, OpenLogin, SettledState, Upgrade},
    result::Rollback,
    view::{HealthProblem, HealthView, Member, ProblemKind},
};
use redis_conformance_target::without_ignored_fields;
use serde_json::json;
use std::{cell::RefCell, collections::BTreeSet, mem, slice};

/// The version of the manifests that comes after those of a run.
#[derive(Default)]
pub struct Versions {
    /// The manifests that the event `upgrade` applies. After the upgrade, those that it rolls back to.
    next_plan: RefCell<Option<SurvivalPlan>>,
    successor: RefCell<Option<Box<SurvivalRun>>>,
}

impl Versions {
    pub fn set_next(&self, plan: SurvivalPlan) {
        self.next_plan.replace(Some(plan));
    }

    pub(crate) fn take_next(&self) -> Option<SurvivalPlan> {
        self.next_plan.take()
    }

    /// Returns the run that continues after an upgrade, if there was one.
    pub fn take_successor(&self) -> Option<Box<SurvivalRun>> {
        self.successor.take()
    }
}

/// Rolls the plan out while clients write. Afterwards [`Versions`] holds the run of the
/// new manifests, unless the API server refused the update.
pub(crate) async fn roll_out(run: &SurvivalRun, mut plan: SurvivalPlan) -> Result {
    let update = apply::manifests(run, &mut plan).await?;
    let mut upgrade = Upgrade {
        refused: update.refused.clone(),
        restarted: update.restarted_only_by_test.clone(),
        with_old_password: update.with_old_password.clone(),
        ..Upgrade::default()
    };
    // If no workload gets new pods, the API server has refused the update.
    if update.replaced.is_empty() {
        run.recorder.edit().upgrade = Some(upgrade);
        run.recorder.skip_event("the API server refuses the update");
        return Ok(());
    }
    ensure_stand_ins_suffice(&run.plan, &plan)?;

    let mut new_run = replace_pods(run, plan, &update).await?;
    let after = await_upgraded_deployment(&mut new_run, run).await?;
    if after.problems.is_empty() {
        upgrade.open_logins = open_logins_added_since(&new_run, run, &after.view).await?;
    }

    inherit_observation(&new_run, run, upgrade, after);
    new_run.logs = run.logs.take();
    // A rollback applies the old plan next.
    new_run.versions.set_next(run.plan.clone());
    new_run.faults.join(run.faults.log());
    run.versions.successor.replace(Some(Box::new(new_run)));
    Ok(())
}

/// Once the pods are replaced, waits for new Jobs, points the clients at the new deployment,
/// and waits until it is as healthy as the `previous` one was.
async fn await_upgraded_deployment(
    run: &mut SurvivalRun,
    previous: &SurvivalRun,
) -> Result<SettledState> {
    // `run` is the run of the new manifests. For that run, `before` is the state in which its
    // pods settled, which is the state after the rollout.
    let after_rollout = run.observation().before.clone();
    let is_rolled_out = after_rollout.problems.is_empty();
    if is_rolled_out {
        apply::await_new_jobs(run, &previous.plan).await?;
    }

    // `is_new_problem` compares with `before.problems`. Put the problems of the old manifests
    // there, so that they are not blamed on the upgrade.
    let old_problems = previous.observation().before.problems.clone();
    run.recorder.edit().before.problems = old_problems;
    if !is_rolled_out || run.refresh_masters(&after_rollout.view).iter().any(Option::is_none) {
        return Ok(after_rollout);
    }

    let route = route::choose(run, &after_rollout.view).await?;
    run.clients.redis.set_route(route);
    run.settle(&mut run.new_wait_progress(), run.steady_ms(), |problem| run.is_new_problem(problem))
        .await
}

/// Returns the open logins of this run, without those that the `previous` run had too.
async fn open_logins_added_since(
    run: &SurvivalRun,
    previous: &SurvivalRun,
    view: &HealthView,
) -> Result<Vec<OpenLogin>> {
    let mut logins = Box::pin(open_logins::find(run, view)).await?;
    for old in &previous.observation().open_logins {
        // An old attempt that got no answer does not show that the login was open before.
        let was_proven = old.unanswered.is_none();
        if was_proven {
            logins.retain(|new| !old.is_same_way_in(new));
        }
    }
    Ok(logins)
}

/// Takes over the observation of the `previous` run, and completes it with the outcome of the
/// upgrade.
fn inherit_observation(
    run: &SurvivalRun,
    previous: &SurvivalRun,
    mut upgrade: Upgrade,
    after: SettledState,
) {
    let old_image = previous.plan.image();
    let new_image = run.plan.image();
    let has_stand_in = previous.plan.applied.stand_ins.contains(&old_image)
        || run.plan.applied.stand_ins.contains(&new_image);
    let left_out = group::containers_without_image(&run.plan, &run.deployment);

    let new_observation = mem::take(&mut *run.recorder.edit());
    let old_observation = mem::take(&mut *previous.recorder.edit());

    let ran_same_version = redis_version(&old_observation) == redis_version(&new_observation);
    if has_stand_in && old_image != new_image && ran_same_version {
        // One and the same program stood in for both images.
        upgrade.one_program = redis_version(&new_observation);
    }
    upgrade.images = [old_image, new_image];
    upgrade.shards = new_observation.shards;

    *run.recorder.edit() = EventObservation {
        after: Some(after),
        upgrade: Some(upgrade),
        crashes: Vec::new(),
        services: new_observation.services,
        stuck_rollout: new_observation.stuck_rollout,
        pulled: new_observation.pulled,
        stand_ins: new_observation.stand_ins,
        left_out,
        ..old_observation
    };
}

/// After an upgrade, applies the old manifests again and records how much data is left.
///
/// `claim_deletion` says why a deployment tool would delete the old claim. If it is set, it is
/// recorded and nothing is rolled back.
pub async fn roll_back(run: &SurvivalRun, claim_deletion: Option<String>) -> Result {
    if claim_deletion.is_some() {
        if let Some(upgrade) = &mut run.recorder.edit().upgrade {
            upgrade.claim_deletion = claim_deletion;
        }
        return Ok(());
    }

    // After an upgrade, the next version is the old one.
    let Some(mut old_plan) = run.versions.take_next() else { return Ok(()) };

    // Pods that a stuck rollout never replaced need no rollback.
    let is_stuck =
        run.view().members.iter().any(|member| runs_old_manifests(&run.deployment, member));
    if is_stuck || run.observation().upgrade.is_none() || edits_only_ignored_fields(run, &old_plan)
    {
        return Ok(());
    }

    let views_before_rollback = run.observation().views.len();
    let update = apply::manifests(run, &mut old_plan).await?;
    let rollback = if update.replaced.is_empty()
        && let Some(refused) = update.refused.first()
    {
        let failure = format!("the API server refuses {}: {}", refused.object, refused.reason);
        Rollback { lost: 0, failure: Some(failure) }
    } else {
        let rolled_back = replace_pods(run, old_plan, &update).await?;
        read_after_rollback(&rolled_back).await?
    };

    let mut observation = run.recorder.edit();
    // The observation describes the upgrade, so the polls made during the rollback are dropped.
    observation.views.truncate(views_before_rollback);
    observation.upgrade.get_or_insert_default().rollback = Some(rollback);
    Ok(())
}

/// Whether the upgrade has edited nothing but fields that the target does not carry out. The
/// rollback would then repeat the rollout that was just tested.
fn edits_only_ignored_fields(run: &SurvivalRun, old_plan: &SurvivalPlan) -> bool {
    let versions = [old_plan, &run.plan].map(|plan| ManifestSet::of(plan.objects.clone()));
    let are_equal_without = |fields| {
        let [old, new] = versions.each_ref().map(|set| without_ignored_fields(set, fields));
        old.hashes() == new.hashes()
    };
    !are_equal_without(&[]) && are_equal_without(run.target().ignored_fields())
}

/// Counts the writes from before the upgrade that are missing after the rollback. `run` is the
/// run that the rollback has created, so its `before` is the state after the rollback.
async fn read_after_rollback(run: &SurvivalRun) -> Result<Rollback> {
    let settled = run.observation().before.clone();
    let masters = run.refresh_masters(&settled.view);
    if let Some(problem) = settled.problems.first() {
        return Ok(Rollback { lost: 0, failure: Some(problem.text.clone()) });
    }

    let mut rollback = Rollback::default();
    for (index, master) in masters.into_iter().enumerate() {
        let Some(master) = master else {
            rollback.failure = Some(format!("a master is missing: {}", settled.view));
            continue;
        };
        let (read_back, _) = data::read_back_earlier_writes(run, index, &master).await?;
        rollback.lost += read_back.lost;
    }
    Ok(rollback)
}

/// Waits for the pods of the applied plan, and returns the plan's run with this run's shards.
/// In the observation of that run, `before` says how the new pods settled.
async fn replace_pods(
    run: &SurvivalRun,
    plan: SurvivalPlan,
    update: &ManifestUpdate,
) -> Result<SurvivalRun> {
    if let Some(image) = plan.missing_image(&plan.redis.server.id) {
        return Err(SurvivalError::Untested(format!("the image {image} is not available")));
    }

    let mut old_members = run.view().members;
    old_members.retain(|member| update.replaced.contains(&member.workload));
    delete_unready_old_pods(&run.deployment, &old_members).await?;

    let mut new_run = new_successor(run, plan, &old_members);
    let settled = run
        .poll_during(Box::pin(await_pod_replacement(&mut new_run, run, &old_members, update)))
        .await?;
    new_run.deployment.expected.masters = Some(settled.view.masters().count());
    shards::add(&mut new_run, &settled.view).await?;

    new_run.shards.inherit(&run.shards);
    new_run.data = run.data.take();
    new_run.clients = run.clients.take();

    // Each shard still names its old master, and this call stores the new one. It must come
    // before the observation's `before` is set below: a pod that is listed there is never taken
    // for the replacement of an old master.
    new_run.refresh_masters(&settled.view);

    new_run.recorder.edit().before = settled;
    Ok(new_run)
}

/// Deletes the pods that are not ready, as an administrator would: a StatefulSet does not
/// replace them.
async fn delete_unready_old_pods(deployment: &LiveDeployment, old_members: &[Member]) -> Result {
    for member in old_members.iter().filter(|member| !member.ready) {
        let key = deployment.key(member);
        let live_pod = deployment.target.get(&key).await?;
        if live_pod.is_some_and(|pod| pod["metadata"]["uid"] == member.uid.as_str()) {
            deployment.target.delete(&key, None).await?;
        }
    }
    Ok(())
}

/// Creates the run of another plan, with the clock and the timeouts of this run.
fn new_successor(run: &SurvivalRun, plan: SurvivalPlan, old_members: &[Member]) -> SurvivalRun {
    let outdated = old_members.iter().map(|member| member.uid.clone()).collect();
    let deployment = run.deployment.successor(group::servers(&plan), outdated);
    let mut new_run = SurvivalRun {
        clock_origin: run.clock_origin,
        heartbeat: run.heartbeat.clone(),
        ..SurvivalRun::new(plan, deployment)
    };
    new_run.timeouts.failure_detection_ms = run.timeouts.failure_detection_ms;
    new_run.timeouts.repl_timeout_ms = run.timeouts.repl_timeout_ms;
    new_run.deployment.expected.has_unready_replicas_by_design =
        run.deployment.expected.has_unready_replicas_by_design;
    new_run
}

/// Waits until the old pods of the `previous` run are gone and the new pods have settled. If
/// they cannot, the result holds the problems.
async fn await_pod_replacement(
    run: &mut SurvivalRun,
    previous: &SurvivalRun,
    old_members: &[Member],
    update: &ManifestUpdate,
) -> Result<SettledState> {
    run.deployment.update_expected_pods(&run.plan.roles).await?;
    let began_ms = run.deployment.now_ms();
    if let Some(failed) = roll_out_by_hand(run, previous, old_members, update).await? {
        return Ok(failed);
    }

    let mut remaining_old = run.poll().await?.members;
    remaining_old.retain(|member| runs_old_manifests(&run.deployment, member));
    let is_replaced = |member: &Member| update.replaced.contains(&member.workload);
    let stuck = rollout::await_end(run, &remaining_old, is_replaced).await?;
    if let Some(stuck) = stuck {
        let view = run.view();
        remaining_old.retain(|member| has_pod_of(&view, member));
        // Kubernetes reports `Multi-Attach` if a new pod waits for a volume that an old pod
        // still has. Any other cause ends the upgrade here.
        let waits_for_volume = stuck.reason.contains("Multi-Attach");
        if !waits_for_volume {
            let mut problems = view.problems(&run.deployment.expected);
            problems.retain(|problem| is_problem_of_new_pod(&run.deployment, previous, problem));
            if problems.is_empty()
                && let Some(member) = remaining_old.first()
            {
                problems.push(HealthProblem::new(ProblemKind::NotReady, member, stuck.reason));
            }
            return Ok(SettledState { waited_ms: view.at_ms - began_ms, view, problems });
        }

        // Record the stuck rollout, and free the volume so that the upgrade can go on.
        run.recorder.edit().stuck_rollout = Some(stuck.reason);
        release_volumes(run, previous, &remaining_old).await?;
    }

    let settled = settle_new_pods(run, previous).await?;
    Ok(SettledState { waited_ms: settled.view.at_ms - began_ms, ..settled })
}

/// Deletes the old pods that no controller would replace, one at a time and the last pod first.
/// Returns the failed wait if a replacement does not come up, and otherwise `None`.
async fn roll_out_by_hand(
    run: &SurvivalRun,
    previous: &SurvivalRun,
    old_members: &[Member],
    update: &ManifestUpdate,
) -> Result<Option<SettledState>> {
    for member in old_members.iter().rev() {
        let workload = &previous.deployment.server(member)?.role.id.workload;
        let live_workload = run.target().get(workload).await?.unwrap_or_default();
        // An operator replaces the pods itself, except those that only this test restarts. Any
        // other workload does so unless its update strategy is `OnDelete`.
        let is_updated_by_hand = if run.plan.operator_resource().is_some() {
            update.restarted_only_by_test.contains(&member.workload)
        } else {
            live_workload["spec"]["updateStrategy"]["type"] == "OnDelete"
        };
        // A pod whose sidecar cannot start never gets ready, and its controller would wait for
        // that forever.
        let needs_deletion = is_updated_by_hand || member.blocked_sidecar.is_some();
        if !needs_deletion || !has_pod_of(&run.poll().await?, member) {
            continue;
        }

        faults::delete(run, slice::from_ref(member), Deletion::InOrder).await?;
        let is_new_pod_problem =
            |problem: &HealthProblem| is_problem_of_new_pod(&run.deployment, previous, problem);
        let settled =
            run.settle(&mut run.new_wait_progress(), NO_STEADY_TIME, is_new_pod_problem).await?;
        if !settled.problems.is_empty() {
            return Ok(Some(settled));
        }
    }
    Ok(None)
}

/// Waits first for the new pods, and then until the deployment has no problem that the
/// `previous` one did not have.
async fn settle_new_pods(run: &mut SurvivalRun, previous: &SurvivalRun) -> Result<SettledState> {
    let mut progress = WaitProgress::at_start(&run.timeouts);
    progress.last_milestone_ms = run.deployment.now_ms();
    let is_new_pod_problem =
        |problem: &HealthProblem| problem.kind.is_pod_problem() && previous.is_new_problem(problem);
    run.settle(&mut progress, NO_STEADY_TIME, is_new_pod_problem).await?;

    // Now that the pods are up, learn what healthy means for them: which servers belong to this
    // Redis, how many pods there are, and whether replicas are meant to stay unready.
    group::drop_unrelated(run)?;
    run.deployment.update_expected_pods(&run.plan.roles).await?;
    run.deployment.expected.has_unready_replicas_by_design = run.view().has_only_master_ready();
    run.settle(&mut progress, NO_STEADY_TIME, |problem| previous.is_new_problem(problem)).await
}

fn runs_old_manifests(deployment: &LiveDeployment, member: &Member) -> bool {
    deployment.outdated_pod_uids.contains(&member.uid)
}

/// Whether a pod of the new manifests has this problem, and the `previous` run did not have it.
fn is_problem_of_new_pod(
    deployment: &LiveDeployment,
    previous: &SurvivalRun,
    problem: &HealthProblem,
) -> bool {
    let members = deployment.view().members;
    let is_in_old_pod = members
        .iter()
        .any(|member| member.pod == problem.pod && runs_old_manifests(deployment, member));
    problem.kind.is_pod_problem() && !is_in_old_pod && previous.is_new_problem(problem)
}

/// Frees the volumes of the old pods by scaling their workloads to zero and back. Deleting a
/// pod is not enough, because its replacement may get the volume again.
async fn release_volumes(
    run: &SurvivalRun,
    previous: &SurvivalRun,
    old_members: &[Member],
) -> Result {
    let mut scaled_workloads = BTreeSet::new();
    for member in old_members {
        if !scaled_workloads.insert(&member.workload) {
            continue;
        }
        let workload = &previous.deployment.server(member)?.role.id.workload;
        let Some(live_workload) = run.target().get(workload).await? else { continue };

        run.target().patch(workload, &json!({ "spec": { "replicas": 0 } })).await?;
        let awaited = format!("{workload} to release its volume");
        run.await_within(run.timeouts.pod_replacement_ms(), &awaited, async |view| {
            Ok(view.members.iter().all(|other| other.workload != member.workload))
        })
        .await?;

        let scale_back = json!({ "spec": { "replicas": live_workload["spec"]["replicas"] } });
        run.target().patch(workload, &scale_back).await?;
    }
    Ok(())
}

fn has_pod_of(view: &HealthView, member: &Member) -> bool {
    view.members.iter().any(|other| other.uid == member.uid)
}

/// Returns the version that the master of the first shard reported.
fn redis_version(observation: &EventObservation) -> Option<String> {
    observation.shards.first()?.version.clone()
}

/// Fails as untested if only the real images could show that the new one reads the files of the old
/// one, but a stand-in of another version runs in their place.
///
/// That is so for a change of family, such as from Redis to Valkey, with a stand-in for either
/// image. It is also so for a downgrade with a stand-in for the older Redis.
fn ensure_stand_ins_suffice(old: &SurvivalPlan, new: &SurvivalPlan) -> Result {
    // The old image writes the data files, and the new image reads them.
    let writer = ImageRef::parse(&old.image());
    let reader = ImageRef::parse(&new.image());
    let [_, newest_writer_version] = writer.versions();
    let [_, newest_reader_version] = reader.versions();
    let changes_family = writer.family() != reader.family();
    let is_downgrade = newest_reader_version < newest_writer_version;

    let (needed_proof, stand_in_note) = match (new.stand_in_note(), old.stand_in_note()) {
        (Some(stand_in_note), _) | (_, Some(stand_in_note)) if changes_family => {
            ("the images themselves show whether one reads the data of the other", stand_in_note)
        }
        (Some(stand_in_note), _) if is_downgrade => {
            ("the older Redis itself shows whether it reads the data", stand_in_note)
        }
        _ => return Ok(()),
    };

    let message = match reader.reads_files_of(&writer) {
        Some(FileCompatibility::Yes) => format!(
            "by their tags, {reader} reads the files of {writer}, but the images did not run; \
             {stand_in_note}"
        ),
        _ => format!("only {needed_proof}; {stand_in_note}"),
    };
    Err(SurvivalError::Untested(message))
}

impl SurvivalPlan {
    /// Returns the sentence that says which other version ran in place of the image of the Redis
    /// under test. Returns `None` if no other version ran.
    fn stand_in_note(&self) -> Option<&String> {
        self.applied.other_version(&self.image())
    }

    /// Returns the image of the Redis under test, as the manifests write it.
    fn image(&self) -> String {
        let id = &self.redis.server.id;
        self.set
            .get(&id.workload)
            .and_then(|object| object.str_at(&format!("{}/image", id.pointer)))
            .unwrap_or_default()
            .to_owned()
    }
}
