//! Rule: a line break separates `redis-cli --cluster create` from its nodes.
//!
//! The *set-up* is the Job or Compose service that runs this command.

use super::cluster_not_formed::{
    explain_formed_by_run, point_at_setup, setup_candidates, setup_name,
};
use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{FactSource, Workload, roles::ScriptCommand};
use redis_conformance_observation::result::SymptomKind;

pub(super) const RULE: CauseRule = CauseRule {
    id: "cluster-command-cut",
    title: "A line break cuts the command that forms the cluster",
    explanation: "A shell ends a command at a line break, and takes the next node for a program. \
                  In a folded YAML text (`>`), lines that are indented further keep their line \
                  breaks.",
    fix: "Write `redis-cli --cluster create` and all its arguments on one line.",
    confirm,
    check,
    bad_and_good_example: Some([
        "redis.conf: cluster-enabled yes\njob: |\n  redis-cli --cluster create\n  \
         redis-0.redis:6379 redis-1.redis:6379 redis-2.redis:6379",
        "redis.conf: cluster-enabled yes\njob: |\n  redis-cli --cluster create \\\n  \
         redis-0.redis:6379 redis-1.redis:6379 redis-2.redis:6379",
    ]),
    ..CauseRule::FALLBACK
};

/// `redis-cli --cluster create` refuses fewer nodes.
const MIN_CLUSTER_NODES: usize = 3;

/// Explains why a test run had to form the cluster itself, if the set-up that failed has such a
/// line break.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if context.symptom.kind != SymptomKind::ClusterNotFormed {
        return None;
    }
    let facts = context.facts;
    let (job_name, _log) = context.observation.failed_job.as_ref()?;
    let is_cut = setup_candidates(facts)
        .any(|setup| setup.object.name() == job_name && has_cut_command(facts, &setup));
    if !is_cut {
        return None;
    }

    // Reuse the explanation of the general rule, but with this rule's fix. Drop its `sources`,
    // which are doubts about the failure: the command fails before it uses any address.
    let explanation = explain_formed_by_run(context)?;
    Some(Explanation { fix: None, sources: Vec::new(), ..explanation })
}

/// Predicts from the manifests alone that the set-up fails.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if !facts.redis.is_cluster() {
        return None;
    }
    let setup = setup_candidates(facts).find(|setup| has_cut_command(facts, setup))?;

    let why = format!(
        "{} would fail: a line break ends `redis-cli --cluster create` before its addresses",
        setup_name(&setup)
    );
    Some(point_at_setup(facts.blame_redis(why), &setup).mark_as_failure(FactSource::Written))
}

/// Whether the workload has a Redis image, and a `--cluster create` that a line break cuts short.
fn has_cut_command(facts: &ManifestFacts<'_>, setup: &Workload<'_>) -> bool {
    if setup.containers().all(|container| container.image().family().is_none()) {
        return false;
    }
    facts.objects.commands(setup).windows(2).any(|pair| is_cut_between(&pair[0], &pair[1]))
}

/// Whether `command` creates a cluster from too few nodes, and `next` begins with an address.
fn is_cut_between(command: &ScriptCommand, next: &ScriptCommand) -> bool {
    // A variable may expand to further nodes.
    let has_variable = command.words.iter().any(|word| word.contains('$'));
    if !command.is_redis_cli() || has_variable {
        return false;
    }

    let lacks_nodes = command.creates_cluster() && command.node_hosts().len() < MIN_CLUSTER_NODES;
    let next_is_address =
        next.program().rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    lacks_nodes && next_is_address
}
