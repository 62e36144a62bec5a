//! Rule: Redis is healthy, but clients cannot write to it by their route, such as a Service.

use crate::{Category, CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::view::ProblemKind;

pub(crate) const RULE: CauseRule = CauseRule {
    id: "clients-cannot-connect",
    title: "Redis is healthy, but clients cannot write to it",
    category: Category::Client,
    explanation: "The pods answer, but not by the route that clients use. The finding quotes the \
                  error.",
    fix: "Check the Service's selector and `targetPort`, the announced addresses and the network \
          policies.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains the failed writes of a test run. Blames the route's Service, if the manifests have it.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let problem = context.problem_of(&[ProblemKind::ClientsFail])?;
    let route = &context.observation.route;
    let why = format!(
        "Redis is running, but not reachable for writes through {}",
        route.describe(context.facts.objects.manifests)
    );
    let explanation = context.explain(why).quote(problem.text.as_str());

    match route.service().and_then(|name| context.facts.service(name)) {
        Some(service) => Some(explanation.blame_object(service, "/spec")),
        None => Some(explanation),
    }
}
