//! Finds the connections to Redis that a change brings, and that no run can try.
//!
//! Each becomes a [`PredictedLoss`].

use super::view::DeploymentPair;
use crate::gate::loss::PredictedLoss;
use redis_conformance_manifest::applications::AppConnection;
use redis_conformance_verdicts::{finding::Severity, rule_ids::CONNECTION_NOT_TESTED};

pub(super) fn losses(pair: &DeploymentPair<'_>) -> Vec<PredictedLoss> {
    let old_connections = &pair.old.state.applications.connections;

    let mut losses = Vec::new();
    for connection in &pair.new.state.applications.connections {
        let Some(text) = connection.why_untestable() else { continue };
        if old_connections.iter().any(|old| was_untestable_too(old, connection)) {
            continue;
        }

        losses.push(PredictedLoss::new(
            CONNECTION_NOT_TESTED,
            Severity::Untested,
            &connection.workload,
            connection.place.clone(),
            text,
            "Add what the files lack, or accept this finding.",
        ));
    }
    losses
}

/// Whether the same clients had the same address in the base, where no run could try it either.
fn was_untestable_too(old: &AppConnection, new: &AppConnection) -> bool {
    let has_no_new_client = new.clients.iter().all(|client| old.clients.contains(client));
    old.why_untestable().is_some() && old.address == new.address && has_no_new_client
}
