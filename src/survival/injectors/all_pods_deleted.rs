//! Injects the event `all-pods-deleted`.

use crate::survival::{
    Result,
    run::{FaultKind, Run},
};

pub(super) async fn inject(run: &Run) -> Result {
    let members = run.view().members;
    run.order_removal(&members).await?;
    run.inject_fault(FaultKind::Delete, &members).await
}
