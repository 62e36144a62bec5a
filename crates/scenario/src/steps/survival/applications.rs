//! Steps about the applications of a Redis: their connections, and what they use it for.
//!
//! The steps do not run the applications. The survival engine, which drives the scenario's
//! deployment, connects a test client with the settings of each application.

use crate::steps::{
    Failure, StepResult, World, caveat, recommendations, survival::recovered_run, words,
};
use cucumber::{given, then};
use redis_conformance_manifest::{ObjectIndex, RemarkKind, applications::AppConnection};
use redis_conformance_observation::{
    observation::{ConnectionAttempt, ConnectionOutcome},
    result::Severity,
};
use redis_conformance_plan::spec::declare;
use redis_conformance_rules as rules;
use redis_conformance_rules::ManifestFacts;
use redis_conformance_survival::run::connections;
use redis_conformance_verdicts::finding::Finding;

/// States the use for this scenario. It decides what later steps find.
#[given(expr = "Redis is used as a {use}")]
async fn redis_is_used_as(world: &mut World, kind: words::Use) -> StepResult {
    world.stage.stated_use = Some(kind.0);
    Ok(())
}

declare!(every_application_reaches_redis: TriesConnections);
/// Connects as each application of the manifests is configured to: with its address, its login and
/// its labels.
#[then("every application reaches Redis")]
async fn every_application_reaches_redis(world: &mut World) -> StepResult {
    let run = recovered_run(world).await?;
    if run.has_faults() {
        let settled_state = run.await_masters(None).await?;
        world.ensure_settled(&run, "Redis has no master", settled_state).await?;
    }

    let earlier_attempt_count = run.observation().connections.len();
    Box::pin(connections::try_all(&run)).await?;

    let observation = run.observation();
    let plan = &run.plan;
    let index = ObjectIndex::new(&plan.set);
    let facts = ManifestFacts::new(&index, &plan.roles, &plan.redis, &plan.usage);
    let (errors, warnings): (Vec<_>, Vec<_>) =
        rules::connection_findings(&facts, Some(&observation))
            .into_iter()
            .partition(|finding| finding.severity == Severity::Error);
    if let Some(first) = errors.first() {
        return Err(Failure::violated(&first.text).with_findings(errors));
    }
    if world.stage.case.only_tries_connections() {
        return check_required_were_tried(world, &observation.connections, &plan.usage.connections);
    }

    // After a disruption, the report notes that this pass shows less than the step's text claims.
    if run.has_faults() || world.fault_timeline.has_when_or_fault_before(world.step_index) {
        let reason = "a test client connected with the settings of each application, which does \
                      not show that the application reconnects";
        caveat::add(world, "if the applications reconnect", reason);
    }

    check_conclusive(&observation.connections[earlier_attempt_count..], &warnings)
}

/// Applies the rule of the events: only a required connection that was not tried is a failure. A
/// team that wrote the step has promised more, which [`check_conclusive`] checks.
fn check_required_were_tried(
    world: &mut World,
    attempts: &[ConnectionAttempt],
    connections: &[AppConnection],
) -> StepResult {
    let mut findings = Vec::new();
    for attempt in attempts {
        if attempt.is_required && attempt.result == ConnectionOutcome::NotTried {
            let reason = attempt.reason.as_deref().unwrap_or("the files do not show its address");
            findings.push(Finding::connection_not_tested(&connections[attempt.connection], reason));
        }
        if attempt.result == ConnectionOutcome::Works
            && let Some(reason) = &attempt.reason
        {
            let ConnectionAttempt { setting, address, .. } = attempt;
            let clients = attempt.clients.join(", ");
            let text =
                format!("{setting} of {clients} reaches {address}, with a part unknown: {reason}");
            world.stage.case.subject.remark(RemarkKind::Deviation.remark(text));
        }
    }
    let Some(first) = findings.first() else { return Ok(()) };
    let failure = Failure::skipped(&first.text);
    // Only a violation carries findings itself.
    recommendations::add_warnings(world, findings);
    Err(failure)
}

/// Skips the scenario if the attempts to connect leave a doubt, or if none of them was about this
/// Redis.
fn check_conclusive(attempts: &[ConnectionAttempt], warnings: &[Finding]) -> StepResult {
    if let Some(warning) = warnings.first() {
        return Err(Failure::skipped(&warning.text));
    }
    if let Some(attempt) = attempts.iter().find(|attempt| is_inconclusive(attempt)) {
        let reason = attempt.reason.as_deref().unwrap_or("not tested");
        let client = &attempt.clients[0];
        return Err(Failure::skipped(format!("{} of {client}: {reason}", attempt.setting)));
    }

    if attempts.iter().any(|attempt| attempt.result != ConnectionOutcome::External) {
        return Ok(());
    }
    Err(Failure::absent("no workload has the address of this Redis"))
}

/// Whether an attempt leaves open if the application reaches Redis. An attempt whose address leads
/// outside the manifests does not count.
fn is_inconclusive(attempt: &ConnectionAttempt) -> bool {
    match attempt.result {
        ConnectionOutcome::External => false,
        ConnectionOutcome::Works => attempt.reason.is_some(),
        _ => true,
    }
}
