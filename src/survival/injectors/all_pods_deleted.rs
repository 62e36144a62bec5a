//! Injects the event `all-pods-deleted`: all Redis and Sentinel pods are deleted at once.

use crate::survival::{
    Result,
    run::{FaultKind, Run},
};

pub(super) async fn inject(run: &Run) -> Result {
    let before = run.view();
    run.order_removal(&before.members).await?;
    run.inject_fault(FaultKind::Delete, &before.members).await?;
    Box::pin(run.form_again_after_down(&before)).await
}
