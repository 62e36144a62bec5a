//! A running server never becomes ready.

use crate::{
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{observation::Observation, view::ProblemKind},
};

pub(super) const RULE: Rule = Rule {
    id: "readiness-probe-fails",
    title: "A running server never becomes ready",
    explanation: "The server answers, but its readiness probe fails, so Services leave the pod \
                  out.",
    fix: "Check the probe's command, port and password.",
    confirm,
    inspect: |facts, observation| Vec::from_iter(unhealthy_service(facts, observation)),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::NotReady])?;
    let member = context.member().filter(|member| member.answers())?;
    let warning = context.observation.warnings.iter().rfind(|warning| {
        warning.object == member.pod && warning.message.starts_with("Readiness probe")
    })?;
    // The event does not name the container.
    let mut probed = context
        .facts
        .workload(context.server())?
        .containers()
        .filter(|container| container.json["readinessProbe"].is_object());
    let place = context.field("readinessProbe").filter(|_| probed.nth(1).is_none());
    Some(
        context
            .explain("the server answers, but a readiness probe of its pod fails")
            .at(place)
            .quote(warning.message.as_str()),
    )
}

/// A Compose service that works, and was unhealthy before and after the event.
fn unhealthy_service(facts: &Facts<'_>, observation: &Observation) -> Option<Explanation> {
    let member = observation.before.view.members.iter().find(|member| member.is_unhealthy)?;
    let last = observation.after.as_ref().unwrap_or(&observation.before);
    last.view
        .members
        .iter()
        .find(|later| later.is_unhealthy && later.workload == member.workload)?;
    let server = facts.server_of(member);
    Some(
        Explanation::new(server, "the server answers, but its healthcheck fails")
            .at(facts.field(server, "readinessProbe")),
    )
}
