//! A container crash-loops or cannot run.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
    verdict::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "container-does-not-start",
    explanation: "Redis, Sentinel, an init container or a sidecar crash-loops, or the kubelet cannot run it. The finding quotes the \
        error.",
    fix: "",
    confirm,
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let problem = context.problem_of(&[ProblemKind::Crash])?;
    let Some(crash) = context.crash() else { return Some(context.explain(&problem.text)) };
    let explanation = context.explain(&crash.text).at(crash.place.clone());
    let resolves = context.facts.mention(context.server(), &["resolve-hostnames yes"]).is_some();
    Some(match (crash.text.contains("Can't resolve"), resolves) {
        (true, false) => explanation.fix("Add `sentinel resolve-hostnames yes` (Redis 6.2 or later)."),
        (true, true) => explanation.fix("Check the master's name. A pod that is not ready has one only with `publishNotReadyAddresses`."),
        (false, _) => explanation,
    })
}

fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let rules = [
        super::misspelt_setting::RULE,
        super::comment_after_setting::RULE,
        super::sentinel_cannot_resolve::RULE,
        super::sentinel_config_read_only::RULE,
    ];
    default_master(facts, finding)
        .or_else(|| rules.iter().filter(|rule| (rule.check)(facts).is_some()).find_map(|rule| rule.repair?(facts, finding)))
}

/// A script that looks for the master finds none at the first start, and leaves the host empty.
fn default_master(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    finding.text.split_once(">>> 'sentinel monitor ")?.1.split(' ').nth(1).filter(|host| host.is_empty())?;
    let lines = facts.lines(&facts.sentinels().first()?.server);
    let (variable, place) =
        lines.iter().find_map(|(line, place)| Some((line.split_once("sentinel monitor ")?.1.split(' ').nth(1)?, place)))?;
    let name = variable.strip_prefix('$')?.trim_matches(['{', '}']);
    Some(vec![Edit::replace(place, "sentinel monitor ", variable, format!("${{{name}:-{}}}", facts.pod_name(&facts.redis.server, 0)?))])
}
