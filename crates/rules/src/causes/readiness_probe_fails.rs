//! Rule: a server answers, but its readiness probe or Compose healthcheck fails.

use crate::{
    CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation, line_ends,
};
use redis_conformance_manifest::roles::ScriptRole;
use redis_conformance_observation::{observation::EventObservation, view::ProblemKind};

pub(super) const RULE: CauseRule = CauseRule {
    id: "readiness-probe-fails",
    title: "A running server never becomes ready",
    explanation: "The server answers, but its readiness probe fails, so Services leave the pod \
                  out.",
    fix: "Check the probe's command, port and password.",
    predict: |facts| line_ends::predict(facts, &[ScriptRole::ReadinessProbe]),
    confirm,
    inspect: |facts, observation| Vec::from_iter(explain_unhealthy_service(facts, observation)),
    ..CauseRule::FALLBACK
};

/// Explains a pod that is not ready by quoting the kubelet's last Event about its readiness probe.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.has_problem(&[ProblemKind::NotReady]) {
        return None;
    }

    let member = context.affected_member().filter(|member| member.answers())?;
    let warning = context.observation.warnings.iter().rfind(|warning| {
        warning.object == member.pod && warning.message.starts_with("Readiness probe")
    })?;

    let role = ScriptRole::ReadinessProbe;
    if let Some(explanation) =
        line_ends::explain_failed(context.facts, context.server(), None, role)
    {
        return Some(explanation.quote(warning.message.as_str()));
    }

    // That Event does not name the container, so with several probes it is unknown which one
    // failed.
    let containers = context.facts.workload(context.server())?.containers();
    let probe_count =
        containers.filter(|container| container.json["readinessProbe"].is_object()).count();
    let place = if probe_count > 1 { None } else { context.place_of_field("readinessProbe") };

    let why = context
        .facts
        .words()
        .fill("the server answers, but a {readiness_probe} of its {pod} fails");
    Some(context.explain(why).at(place).quote(warning.message.as_str()))
}

/// Reports a Compose service that works, but was unhealthy both before and after the event.
fn explain_unhealthy_service(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
) -> Option<Explanation> {
    let member = observation.before.view.members.iter().find(|member| member.is_unhealthy)?;
    let at_end = &observation.after.as_ref().unwrap_or(&observation.before).view;
    let is_still_unhealthy =
        at_end.members.iter().any(|later| later.is_unhealthy && later.workload == member.workload);
    if !is_still_unhealthy {
        return None;
    }

    let server = facts.server_of(member);
    if let Some(explanation) =
        line_ends::explain_failed(facts, server, None, ScriptRole::ReadinessProbe)
    {
        return Some(explanation);
    }
    let why = "the server answers, but its healthcheck fails";
    Some(Explanation::new(server, why).at(facts.place_of_field(server, "readinessProbe")))
}
