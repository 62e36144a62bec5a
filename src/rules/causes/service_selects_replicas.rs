//! A Service leads writers to replicas.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
};

pub(super) const RULE: Rule = Rule {
    id: "service-selects-replicas",
    explanation: "A Service spreads connections over all pods that it selects. Those that reach a replica get `READONLY`.",
    fix: "Let the Service select only the current master, or let clients find the master through Sentinel.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (name, application) = if let SymptomKind::ReadOnlyService { sample } = context.symptom.kind {
        let sample = context.observation.services.get(sample)?;
        (sample.service.as_str(), sample.application.as_deref())
    } else {
        context.refusal("READONLY")?;
        (context.observation.route.strip_prefix("Service ")?, None)
    };
    let why =
        format!("Service {name} leads to replicas, which answer the writes of {} with READONLY", application.unwrap_or("its clients"));
    Some(context.explain(why).about(context.facts.service(name)?, "/spec/selector").roles(context.view()))
}
