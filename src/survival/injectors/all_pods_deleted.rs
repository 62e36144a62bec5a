//! Injects the event `all-pods-deleted`: all Redis and Sentinel pods are deleted at once.

use crate::survival::{
    Result,
    run::{RedisFaultKind, SurvivalRun},
};

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let before = run.view();
    run.order_removal(&before.members).await?;
    run.inject_fault(RedisFaultKind::Delete, &before.members).await?;
    Box::pin(run.form_again_after_down(&before)).await
}
