//! Deploys the old manifests for the event `upgrade`, and hands the new ones to the survival
//! engine, which applies them while clients write.
//!
//! The old manifests are those of `--from`. Without that option, a generic scenario upgrades the
//! manifests under test to themselves.

use crate::steps::{
    Circumstance, Failure, StepResult, World,
    stage::{admission::admit_clients, assumed},
    survival::deploy,
};
use redis_conformance_base::assumption::{Assumption, AssumptionKind};
use redis_conformance_manifest::{
    ManifestSet, Roles,
    applications::ApplicationAnalysis,
    compose::{keep_anonymous_volumes, with_claim_names_of},
    take_known_values,
};
use redis_conformance_observation::result::OLD_MANIFESTS_DO_NOT_RUN;
use redis_conformance_survival::run::SurvivalRun;
use redis_conformance_target::apply_accepted;
use std::{rc::Rc, sync::Arc};

impl World {
    /// Deploys the old manifests. The stage holds the new manifests before and after this call.
    pub(super) async fn deploy_old(&mut self) -> StepResult {
        // The index of the Redis under test, if the manifests have several.
        let selected_redis = self.stage.case.redis;
        let new_index = selected_redis.unwrap_or(0);

        let old = load_old_manifests(self).await?;
        let (new, applications) = Box::pin(load_new_manifests(self)).await?;
        // `docker compose up` passes an anonymous volume on to the new container, so it gets a
        // claim.
        let mut new = keep_anonymous_volumes(&new);
        let Some(old_index) = old.counterpart(&new, new_index) else {
            let workload = self.stage.redis()?.workload;
            return Err(Failure::skipped(format!("the old manifests do not have {workload}")));
        };

        // Make the old version fit the new one, so that the test itself adds no difference.
        // `completed` adds placeholders for what the manifests need but do not define.
        let old = self.stage.with_image_volumes(old).await?;
        let old = with_matching_volumes(&old, old_index, &new, new_index);
        let mut old = self.stage.complete_for_cluster(&old).await?.set;
        share_known_values(self, &mut old, &mut new);

        // Switch the stage to the old version, and deploy it.
        old.register_secrets(self.stage.evidence().redactor());
        self.stage.replace_set(Arc::new(old));
        self.stage.case.redis = Some(old_index);
        self.engine.redis_before_upgrade = self.stage.roles()?.redis.get(old_index).cloned();
        let deploy_result = match deploy::prepare_objects_to_apply(self).await {
            Ok(objects) => deploy::deploy(self, objects.unwrap_or_default()).await,
            Err(failure) => Err(failure),
        };

        // Switch back, even if the deployment failed. A row that a failed start has left for the
        // table of events is about the old version, so it is dropped.
        self.stage.replace_set(Arc::new(new));
        self.stage.applications = Some(applications);
        self.stage.case.redis = selected_redis;
        self.engine.event_row = None;

        deploy_result.map_err(skip_if_violation)
    }
}

/// Returns the manifests that run before the upgrade.
async fn load_old_manifests(world: &World) -> StepResult<Arc<ManifestSet>> {
    let case = &world.stage.case;

    let rendered = match case.subject.old_manifests().await {
        Some(rendered) => rendered,
        // Start from the subject's own manifests. If the scenario runs on a mutant, which is a
        // deliberately broken copy of them, the upgrade then introduces that mistake.
        None if case.is_generic() => case.subject.needed().await.map(|(set, _note)| set),
        None => {
            return Err(Failure::lacks_input("upgrade", "name the old manifests with --from"));
        }
    };

    rendered.map_err(|error| {
        Failure::skipped(format!("{OLD_MANIFESTS_DO_NOT_RUN}: {error}"))
            .due_to(Some(Circumstance::OldManifestsDoNotRun))
    })
}

/// Returns the manifests that the upgrade applies, and their applications.
async fn load_new_manifests(
    world: &mut World,
) -> StepResult<(Arc<ManifestSet>, Arc<ApplicationAnalysis>)> {
    let subject = Arc::clone(&world.stage.case.subject);
    // With a mutant, the stage holds the changed copy already, and that is the new version.
    if world.stage.case.mutant.is_some() {
        return Ok((world.stage.set()?, world.stage.applications()?));
    }

    // A chart may render other objects for an upgrade than for a first installation, depending on
    // what is installed. So the new manifests are rendered again, over the old ones.
    let first_installation =
        subject.manifests().await.map_err(|error| Failure::from(error.as_ref()))?;
    let old_named_by_user = subject.all_old_manifests().await.transpose();
    let old_named_by_user = old_named_by_user.map_err(|error| Failure::from(error.as_ref()))?;
    let old = old_named_by_user.as_ref().unwrap_or(&first_installation);
    old.register_secrets(world.stage.evidence().redactor());

    let upgraded = subject
        .upgraded_over(old)
        .await
        .map_err(|reason| Failure::skipped(format!("at the upgrade, {reason}")))?;
    let Some(new) = upgraded else {
        // The upgrade applies the same objects as a first installation, which the stage holds.
        return Ok((
            world.stage.set()?,
            Arc::new(ApplicationAnalysis::for_upgrade(old, &first_installation)),
        ));
    };

    let redis_objects = new.relevant(&Roles::of(&new)).set;
    let needed = world.stage.complete_for_cluster(&redis_objects).await?.set;
    needed.register_secrets(world.stage.evidence().redactor());
    Ok((Arc::new(needed), Arc::new(ApplicationAnalysis::for_upgrade(old, &new))))
}

/// Returns the old manifests with claims for the Compose volumes that the new version takes over.
/// Each index selects the Redis under test in its version.
fn with_matching_volumes(
    old: &ManifestSet,
    old_index: usize,
    new: &ManifestSet,
    new_index: usize,
) -> ManifestSet {
    let data_volume = |set: &ManifestSet, index: usize| {
        Roles::of(set).redis.into_iter().nth(index).map(|redis| redis.data.volume)
    };

    // The old Redis may keep its data on an anonymous volume. That gets a claim, and so outlives
    // the pod, only if the new Redis has its data on the same volume.
    let with_anonymous = keep_anonymous_volumes(old);
    let is_passed_on = data_volume(&with_anonymous, old_index) == data_volume(new, new_index);
    let old = if is_passed_on { with_anonymous } else { old.clone() };

    // The same volume must have the same claim name in both versions, or the upgrade would lose it.
    with_claim_names_of(new, old)
}

/// Replaces the placeholder values that the run invented for one version with the real values of
/// the other version, and records that as an assumption.
///
/// For example, only the new manifests have the Secret with the password. With an invented password
/// in the old ones, the upgrade would seem to change it.
fn share_known_values(world: &mut World, old: &mut ManifestSet, new: &mut ManifestSet) {
    let changed_in_new = take_known_values(new, old);
    let changed_in_old = take_known_values(old, new);

    for key in changed_in_new.into_iter().chain(changed_in_old) {
        let text = format!(
            "only one version has the values of {key}: the upgrade assumes that they stay the same"
        );
        let assumption = Assumption::harmless(AssumptionKind::Invented, key.to_string(), text);
        assumed::announce(&mut world.stage, assumption);
    }
}

/// Turns a violation by the old manifests into a skip, because it says nothing about the new ones.
fn skip_if_violation(failure: Failure) -> Failure {
    if !failure.is_violation() {
        return failure;
    }
    failure
        .unless(Some(OLD_MANIFESTS_DO_NOT_RUN.into()))
        .due_to(Some(Circumstance::OldManifestsDoNotRun))
}

/// Returns why a deployment tool would delete the volume claim of the upgraded Redis; `None` if the
/// claim stays or nothing is upgraded.
pub(super) async fn claim_deletion(world: &World) -> StepResult<Option<String>> {
    let subject = &world.stage.case.subject;
    let Some(redis) = &world.engine.redis_before_upgrade else { return Ok(None) };
    let Some(old) = subject.all_old_manifests().await else { return Ok(None) };

    let old = old.map_err(|error| Failure::from(error.as_ref()))?;
    let new = subject.manifests().await.map_err(|error| Failure::from(error.as_ref()))?;
    Ok(redis.claim_deletion_between(&old, &new))
}

/// Gives the run the manifests to upgrade to.
pub(super) async fn prepare_upgrade(world: &mut World, run: &SurvivalRun) -> StepResult {
    // If the run already uses the stage's own set, no old version was deployed to upgrade from.
    if Arc::ptr_eq(&run.plan.set, &world.stage.set()?) {
        return Ok(());
    }

    let objects = deploy::prepare_objects_to_apply(world).await?.unwrap_or_default();
    let namespaces = world.stage.missing_namespaces(&objects).await?;
    world.engine.applied_objects = [namespaces, objects].concat();

    // A NetworkPolicy that comes with the new version could lock out the test clients in the middle
    // of the upgrade. So the policies are applied now, and the test clients are admitted.
    let policies_and_namespaces = world
        .engine
        .applied_objects
        .iter()
        .filter(|object| ["Namespace", "NetworkPolicy"].contains(&object.kind()))
        .cloned()
        .collect();
    let target = world.stage.target().await?;
    apply_accepted(target.as_ref(), policies_and_namespaces).await?;
    admit_clients(target.as_ref(), &run.plan.redis.server.id.workload.namespace).await?;

    // The event `upgrade` applies this plan.
    run.versions.set_next(deploy::plan(world)?);
    Ok(())
}

/// Returns the run that continues after an event. An upgrade leaves a successor, which becomes the
/// scenario's run. After any other event it is `run` itself.
pub(super) fn run_after_event(world: &mut World, run: Rc<SurvivalRun>) -> Rc<SurvivalRun> {
    let Some(successor) = run.versions.take_successor() else { return run };
    world.stage.record_applied(&successor.plan.applied, &successor.plan.objects);
    Rc::clone(world.engine.run.insert(Rc::from(successor)))
}
