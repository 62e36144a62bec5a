//! Injects the event `upgrade`: the new manifests are applied over the running old ones.

use crate::{Result, SurvivalError, run::SurvivalRun};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let new_plan = run.versions.take_next().ok_or_else(|| {
        SurvivalError::Undecided("this step needs: Given Redis runs with only what it needs".into())
    })?;
    run.add_sample_keys().await?;

    let redis_members: Vec<_> =
        run.view().members.into_iter().filter(|member| !member.is_sentinel).collect();
    run.begin_fault(&redis_members, "gets the new manifests");
    run.upgrade(new_plan).await
}
