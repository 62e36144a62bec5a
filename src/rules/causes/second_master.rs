//! More than one Redis of a replicated set stays master.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::{result::SymptomKind, view::ProblemKind},
};

pub(super) const RULE: Rule = Rule {
    id: "second-master",
    explanation: "A pod that always starts as master does so after a failover too. Clients then write to two data sets.",
    fix: "At each start, follow the current master: ask the Sentinels for it. The Redis that becomes a replica loses its data.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::SeveralMasters])?;
    let view = context.view();
    let pods: Vec<&str> = view.masters().map(|(member, _)| member.pod.as_str()).collect();
    let (extra, _) = view.masters().min_by_key(|(member, _)| view.monitors().filter(|(_, monitor)| monitor.names(member)).count())?;
    let count = if pods.len() == 2 { "two".to_owned() } else { pods.len().to_string() };
    let when = if matches!(context.symptom.kind, SymptomKind::Unhealthy(_)) { "run from the start" } else { "remain after the event" };
    let server = context.facts.server_of(extra);
    let why = format!("{count} masters {when} ({}): {} follows no other Redis, so the data is split", pods.join(", "), extra.pod);
    Some(Explanation::new(server, why).at(context.facts.mention(server, &["replicaof", "slaveof"])).roles(view).endangers_data())
}
