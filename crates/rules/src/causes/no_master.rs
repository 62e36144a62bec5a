//! Rule: every Redis is a replica, so none accepts writes.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{Edit, Place};
use redis_conformance_observation::view::ProblemKind;
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "no-master",
    title: "Every Redis is a replica",
    explanation: "All pods follow another address, or themselves, so none takes writes.",
    fix: "Let one {pod} start without `replicaof` when no master is running.",
    confirm,
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains a test run that found no master, if every Redis answers as a replica.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::NoMaster])?;
    let view = context.view();
    let (first_replica, _) = view.replicas().next()?;
    let redis_count = view.members.iter().filter(|member| !member.is_sentinel).count();
    if view.replicas().count() != redis_count {
        return None;
    }

    // A replica is displayed as a clause, such as `redis-0 follows 10.0.0.1`.
    let why = format!("no Redis is master: all are replicas, and {first_replica}");
    Some(context.explain(why).at(context.place_of_replicaof()).with_member_states(view))
}

/// Makes the start script skip `replicaof` when the Sentinels name the pod itself as the master.
/// They do so when a master restarts before a failover.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    // A master that comes back without its data would wipe the replicas.
    if !facts.redis.data.volume.outlives_the_pod() {
        return None;
    }

    let lines = facts.command_and_file_lines(&facts.redis.server);
    let mut edits = Vec::new();
    for (line, place) in &lines {
        let Some(variable) = master_variable(line) else { continue };
        // A line within a script has no column, unlike a YAML value.
        let is_script_line = place.column == 0;
        if !is_script_line || !is_set_from_sentinel(&lines, variable) {
            continue;
        }

        // Wrap the line in a shell `case`: replace it with `esac`, and insert the rest of the
        // statement above that.
        let case_lines = vec![
            format!("case ${variable} in"),
            "  \"$(hostname -i)\"|\"$(hostname)\".*) ;; # This pod is still the master.".to_owned(),
            format!("  *) {line} ;;"),
        ];
        edits.push(Edit::replace(place, /* after */ "", line, "esac"));
        edits.push(Edit::Insert { place: place.clone(), lines: case_lines });
    }
    Some(edits)
}

/// Whether a line of the script sets the variable to the master's address from a Sentinel.
fn is_set_from_sentinel(lines: &[(String, Place)], variable: &str) -> bool {
    let assignment = format!("{variable}=");
    lines.iter().any(|(line, _)| line.starts_with(&assignment) && line.contains("get-master-addr"))
}

/// Returns the name of the variable in `echo "replicaof $MASTER 6379" >> redis.conf`, if such a
/// command is the whole line.
fn master_variable(line: &str) -> Option<&str> {
    let arguments = line.strip_prefix("echo ")?;
    let is_single_command = !arguments.contains([';', '&', '|', '#', '\\']);
    if !arguments.contains(">>") || !is_single_command {
        return None;
    }

    let setting = arguments.trim_start_matches('"');
    let values =
        setting.strip_prefix("replicaof $").or_else(|| setting.strip_prefix("slaveof $"))?;
    let (variable, _) = values.split_once(' ')?;
    Some(variable.trim_matches(['{', '}']))
}
