//! Deploys the old manifests for the event `upgrade`, and hands the new ones to the engine.

use crate::{
    base::assumption::{Assumption, Kind},
    manifest::{
        ManifestSet, Roles,
        applications::Applications,
        compose::{keep_anonymous_volumes, with_claim_names_of},
        take_known_values,
    },
    scenario::steps::{
        Failure, Step, World,
        stage::{admission::admit_clients, assumed},
        survival::deploy,
    },
    survival::{OLD_DO_NOT_RUN, run::Run},
    targets::{Capability, apply_accepted},
};
use std::{rc::Rc, sync::Arc};

impl World {
    /// Deploys the old manifests. The stage speaks of the new ones before and afterwards.
    pub(super) async fn deploy_old(&mut self) -> Step {
        let (subject, index) = (Arc::clone(&self.stage.case.subject), self.stage.case.redis);
        // A mutant is a change of the subject's own manifests.
        let old = match subject.old().await {
            Some(old) => old,
            None if self.stage.case.is_generic() => subject.needed().await.map(|(set, _)| set),
            None => {
                return Err(Failure::unsupported(
                    Capability::Field("upgrade".into()),
                    "name the old manifests with --from",
                ));
            }
        };
        let do_not_run = Some(crate::scenario::steps::Circumstance::OldManifestsDoNotRun);
        let old = old.map_err(|error| {
            Failure::skipped(format!("{OLD_DO_NOT_RUN}: {error}")).due_to(do_not_run)
        })?;
        let (new, applications) = Box::pin(upgraded(self)).await?;
        let mut new = keep_anonymous_volumes(&new);
        let Some(counterpart) = old.counterpart(&new, index.unwrap_or(0)) else {
            return Err(Failure::skipped(format!(
                "the old manifests do not have {}",
                self.stage.redis()?.workload
            )));
        };
        let old = self.stage.with_image_volumes(old).await?;
        // An anonymous volume promises nothing, unless the new container gets it too.
        let volume = |set: &ManifestSet, index: usize| {
            Roles::of(set).redis.into_iter().nth(index).map(|redis| redis.data.volume)
        };
        let kept = Some(keep_anonymous_volumes(&old))
            .filter(|kept| volume(kept, counterpart) == volume(&new, index.unwrap_or(0)));
        let mut old = self
            .stage
            .completed(&with_claim_names_of(&new, kept.unwrap_or_else(|| old.as_ref().clone())))
            .await?
            .set;
        for key in [take_known_values(&mut new, &old), take_known_values(&mut old, &new)]
            .into_iter()
            .flatten()
        {
            let text = format!(
                "only one version has the values of {key}: the upgrade assumes that they stay the \
                 same"
            );
            assumed::announce(
                &mut self.stage,
                Assumption::harmless(Kind::Invented, key.to_string(), text),
            );
        }
        old.teach_secrets(self.stage.evidence().redactor());
        self.stage.keep_set(Arc::new(old));
        self.stage.case.redis = Some(counterpart);
        self.engine.upgraded = self.stage.roles()?.redis.get(counterpart).cloned();
        let deployed = match deploy::objects_to_apply(self).await {
            Ok(objects) => deploy::deploy(self, objects.unwrap_or_default()).await,
            Err(failure) => Err(failure),
        };
        self.stage.keep_set(Arc::new(new));
        self.stage.applications = Some(applications);
        (self.stage.case.redis, self.engine.result) = (index, None);
        deployed.map_err(|failure| {
            if failure.is_violation() {
                failure.unless(Some(OLD_DO_NOT_RUN.into())).due_to(do_not_run)
            } else {
                failure
            }
        })
    }
}

/// The set that the upgrade applies, and its applications.
async fn upgraded(world: &mut World) -> Step<(Arc<ManifestSet>, Arc<Applications>)> {
    let subject = Arc::clone(&world.stage.case.subject);
    if world.stage.case.mutant.is_some() {
        return Ok((world.stage.set()?, world.stage.applications()?));
    }
    let installed = subject.manifests().await.map_err(|error| Failure::from(error.as_ref()))?;
    let old = subject
        .old_as_written()
        .await
        .transpose()
        .map_err(|error| Failure::from(error.as_ref()))?;
    let old = old.as_ref().unwrap_or(&installed);
    old.teach_secrets(world.stage.evidence().redactor());
    let Some(new) = subject
        .upgraded_over(old)
        .await
        .map_err(|reason| Failure::skipped(format!("at the upgrade, {reason}")))?
    else {
        return Ok((world.stage.set()?, Arc::new(Applications::of_upgrade(old, &installed))));
    };
    let needed = world.stage.completed(&new.relevant(&Roles::of(&new)).set).await?.set;
    needed.teach_secrets(world.stage.evidence().redactor());
    Ok((Arc::new(needed), Arc::new(Applications::of_upgrade(old, &new))))
}

/// Why a deployment tool would delete the claim of the Redis that is upgraded.
pub(super) async fn claim_deletion(world: &World) -> Step<Option<String>> {
    let subject = &world.stage.case.subject;
    let Some(redis) = &world.engine.upgraded else { return Ok(None) };
    let Some(old) = subject.old_as_written().await else { return Ok(None) };

    let old = old.map_err(|error| Failure::from(error.as_ref()))?;
    let new = subject.manifests().await.map_err(|error| Failure::from(error.as_ref()))?;
    Ok(redis.claim_deletion_between(&old, &new))
}

/// Gives the run the manifests to upgrade to.
pub(super) async fn prepare_upgrade(world: &mut World, run: &Run) -> Step {
    if Arc::ptr_eq(&run.plan.set, &world.stage.set()?) {
        return Ok(());
    }
    let objects = deploy::objects_to_apply(world).await?.unwrap_or_default();
    world.engine.objects = [world.stage.namespaces_in_no_file(&objects).await?, objects].concat();
    // The clients get past each network policy, so new ones are applied first.
    let first = world
        .engine
        .objects
        .iter()
        .filter(|object| ["Namespace", "NetworkPolicy"].contains(&object.kind()));
    let target = world.stage.target().await?;
    apply_accepted(target.as_ref(), first.cloned().collect()).await?;
    admit_clients(target.as_ref(), &run.plan.redis.server.id.workload.namespace).await?;
    run.next.replace(Some(deploy::plan(world)?));
    Ok(())
}

/// The run that goes on after an event.
pub(super) fn follow(world: &mut World, run: Rc<Run>) -> Rc<Run> {
    let Some(next) = run.successor.take() else { return run };
    world.stage.was_applied(&next.plan.applied, &next.plan.objects);
    Rc::clone(world.engine.run.insert(Rc::from(next)))
}
