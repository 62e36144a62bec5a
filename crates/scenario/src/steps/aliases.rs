//! Gherkin steps from earlier releases that mean nearly the same as a more general step. The doc
//! comment of each names that general step.
//!
//! Exact aliases are defined in `crates/plan/src/spec/aliases.feature`.

use crate::steps::{Premise, StepResult, World, data, faults};
use cucumber::{given, then};
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::run::ClientData;
use std::time::Duration;

/// Same as `clients have written keys`, and stream entries too.
#[given("clients have written to it")]
async fn clients_have_written_to_it(world: &mut World) -> StepResult {
    // No data is needed if the disruption that the scenario tests cannot happen.
    if world.engine.impossible_event_reason.is_some() {
        return Ok(());
    }
    data::write_data(world, ClientData::MIXED).await
}

/// Same as `Redis is ready within 60 seconds`.
#[then(expr = "Redis is ready again within {int} seconds")]
async fn redis_is_ready_again(world: &mut World, seconds: u64) -> StepResult {
    world.require_earlier_change();
    faults::check_ready_within(world, Duration::from_secs(seconds)).await
}

declare!(every_write_is_still_there: ChecksWrites);
/// Same as `no acknowledged writes are lost`.
#[then("every acknowledged write is still there")]
async fn every_write_is_still_there(world: &mut World) -> StepResult {
    let (_ledger, comparison) = world.await_recovery_and_compare().await?;

    // The check proves nothing, and so cannot pass, unless a successful `When` step or a fault
    // followed the writes.
    world.require_premise(
        Premise::ActionSucceeded,
        !world.fault_timeline.has_failed_before(world.step_index),
    );
    world.require_premise(Premise::Change, data::last_change_unix_ns(world).is_ok());
    data::check_none_is_lost(world, &comparison).await
}

/// Same as `all acknowledged writes are lost`.
#[then("every acknowledged write is lost")]
async fn every_write_is_lost(world: &mut World) -> StepResult {
    let (ledger, comparison) = world.await_recovery_and_compare().await?;
    // Only writes before the cutoff must be lost, so the latest possible time selects them all.
    let cutoff_unix_ns = u64::MAX;
    data::check_all_are_lost(world, &ledger, &comparison, cutoff_unix_ns)
}
