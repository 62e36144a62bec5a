//! Rule: the set-up of a Redis Cluster runs again, and flushes or resets the nodes.
//!
//! The *set-up* is the Compose service that runs `redis-cli --cluster create`. Docker starts it
//! again at each `docker compose up`.

use super::cluster_not_formed::{point_at_setup, setup_candidates, setup_name};
use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{Workload, roles::ScriptCommand};
use redis_conformance_shell::KeyDeletion;

pub(super) const RULE: CauseRule = CauseRule {
    id: "set-up-resets-cluster",
    title: "The set-up wipes a cluster that is already formed",
    explanation: "`docker compose up` starts the service that forms the cluster again. If it \
                  begins with `FLUSHALL` or `CLUSTER RESET`, it wipes nodes that have just come \
                  back with their data and slots.",
    fix: "Skip the set-up when the cluster is formed: let its script exit first if `CLUSTER INFO` \
          shows `cluster_slots_assigned:16384`.",
    confirm,
    ..CauseRule::FALLBACK
};

const RESET: &str = "CLUSTER RESET";

/// Explains lost writes or a broken cluster, if a set-up with such a command ran again on nodes
/// that had their slots.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let is_loss = !context.is_cluster_broken();
    if is_loss {
        // A node that saves nothing has lost its data before the set-up starts.
        let persistence = &context.shard_with_lost_writes()?.persistence;
        if !persistence.append_only && !persistence.snapshots {
            return None;
        }
    }

    let rerun_setups = &context.observation.rerun_setups;
    setup_candidates(context.facts)
        .filter(|setup| rerun_setups.contains(&setup.object.key().to_string()))
        .find_map(|setup| blame_setup(context, &setup, is_loss))
}

/// Blames the set-up at its first reset. A flush counts too if the symptom `is_loss` of writes.
fn blame_setup(
    context: &SymptomContext<'_>,
    setup: &Workload<'_>,
    is_loss: bool,
) -> Option<Explanation> {
    let commands = context.facts.objects.commands(setup);
    let flushes = |command: &ScriptCommand| command.deleted_keys() == Some(KeyDeletion::All);
    // A set-up that asks for the state of the cluster first may skip the commands that follow.
    let culprit = commands
        .iter()
        .take_while(|command| !sends(command, "CLUSTER INFO"))
        .find(|command| sends(command, RESET) || (is_loss && flushes(command)))?;

    // Name all of them, because the symptoms of one set-up share one finding.
    let sent: Vec<String> = ["FLUSHALL", "FLUSHDB", RESET]
        .iter()
        .filter(|name| commands.iter().any(|command| sends(command, name)))
        .map(|name| format!("`{name}`"))
        .collect();
    let why = format!(
        "{} ran again after the nodes had come back with their slots, and it sends {}",
        setup_name(setup),
        sent.join(" and ")
    );
    Some(point_at_setup(context.explain(why), setup).at(culprit.place.clone()))
}

/// Whether the command is a `redis-cli` that sends this Redis command.
fn sends(command: &ScriptCommand, redis_command: &str) -> bool {
    command.redis_cli().is_some() && command.contains_words(redis_command)
}
