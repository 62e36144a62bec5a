//! Injects the event `upgrade`: the new manifests are applied over the running old ones.

use crate::{
    Result, SurvivalError,
    run::{SurvivalRun, data, faults, upgrade},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let new_plan = run.versions.take_next().ok_or_else(|| {
        SurvivalError::Undecided("this step needs: Given Redis runs with only what it needs".into())
    })?;
    data::add_sample_keys(run).await?;

    let redis_members: Vec<_> =
        run.view().members.into_iter().filter(|member| !member.is_sentinel).collect();
    faults::begin_fault(run, &redis_members, "gets the new manifests");
    upgrade::roll_out(run, new_plan).await
}
