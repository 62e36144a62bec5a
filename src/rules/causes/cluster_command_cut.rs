//! A line break separates `redis-cli --cluster create` from its nodes.

use super::cluster_not_formed::{blame, formed_by_run, name_of, setups};
use crate::{
    manifest::{Source, Workload},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
};

pub(super) const RULE: Rule = Rule {
    id: "cluster-command-cut",
    title: "A line break cuts the command that forms the cluster",
    explanation: "A shell ends a command at a line break, and takes the next node for a program. \
                  In a folded YAML text (`>`), lines that are indented further keep their line \
                  breaks.",
    fix: "Write `redis-cli --cluster create` and all its arguments on one line.",
    confirm,
    check,
    example: Some([
        "redis.conf: cluster-enabled yes\njob: |\n  redis-cli --cluster create\n  \
         redis-0.redis:6379 redis-1.redis:6379 redis-2.redis:6379",
        "redis.conf: cluster-enabled yes\njob: |\n  redis-cli --cluster create \\\n  \
         redis-0.redis:6379 redis-1.redis:6379 redis-2.redis:6379",
    ]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    if context.symptom.kind != SymptomKind::ClusterNotFormed {
        return None;
    }
    let (name, _) = context.observation.failed_job.as_ref()?;
    setups(context.facts)
        .find(|setup| setup.object.name() == name && is_cut(context.facts, setup))?;

    // The command fails before it uses any address.
    let explanation = formed_by_run(context)?;
    Some(Explanation { fix: None, sources: Vec::new(), ..explanation })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    if !facts.redis.is_cluster() {
        return None;
    }
    let setup = setups(facts).find(|setup| is_cut(facts, setup))?;
    let why = format!(
        "{} would fail: a line break ends `redis-cli --cluster create` before its addresses",
        name_of(&setup)
    );
    Some(blame(facts.warn(why), &setup).fails(Source::Written))
}

/// Whether the command ends before its third node, and the next one begins with an address.
fn is_cut(facts: &Facts<'_>, setup: &Workload<'_>) -> bool {
    if setup.containers().all(|container| container.image().family().is_none()) {
        return false;
    }
    facts.set.commands(setup).windows(2).any(|pair| {
        let is_known =
            pair[0].is_redis_cli() && pair[0].words.iter().all(|word| !word.contains('$'));
        let lacks_nodes = pair[0].creates_cluster() && pair[0].node_hosts().len() < 3;
        let is_address =
            pair[1].program().rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        is_known && lacks_nodes && is_address
    })
}
