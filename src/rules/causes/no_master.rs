//! Every Redis is a replica.

use crate::{
    manifest::{Edit, Place},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "no-master",
    title: "Every Redis is a replica",
    explanation: "All pods follow another address, or themselves, so none takes writes.",
    fix: "Let one pod start without `replicaof` when no master is running.",
    confirm,
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::NoMaster])?;
    let view = context.view();
    let (replica, _) = view.replicas().next()?;
    (view.replicas().count() == view.members.iter().filter(|member| !member.is_sentinel).count())
        .then(|| {
            context
                .explain(format!("no Redis is master: all are replicas, and {replica}"))
                .at(context.replicaof())
                .roles(view)
        })
}

/// A master that restarts before a failover is still the one that the Sentinels name. Without its
/// data it would wipe the replicas.
fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let lines =
        facts.redis.data.volume.outlives_the_pod().then(|| facts.lines(&facts.redis.server))?;
    let is_from_sentinel = |name: &str| {
        lines.iter().any(|(line, _)| {
            line.starts_with(&format!("{name}=")) && line.contains("get-master-addr")
        })
    };
    let edits = |(line, place): &(String, Place)| {
        let name = master_variable(line)?;
        let above = vec![
            format!("case ${name} in"),
            "  \"$(hostname -i)\"|\"$(hostname)\".*) ;; # This pod is still the master.".to_owned(),
            format!("  *) {line} ;;"),
        ];
        (place.column == 0 && is_from_sentinel(name)).then(|| {
            [
                Edit::replace(place, "", line, "esac"),
                Edit::Insert { place: place.clone(), lines: above },
            ]
        })
    };
    Some(lines.iter().filter_map(edits).flatten().collect())
}

/// The variable in `echo "replicaof $MASTER 6379" >> redis.conf`, if that is the whole line.
fn master_variable(line: &str) -> Option<&str> {
    let text = line
        .strip_prefix("echo ")
        .filter(|text| text.contains(">>") && !text.contains([';', '&', '|', '#', '\\']))?;
    let host = ["replicaof $", "slaveof $"]
        .iter()
        .find_map(|setting| text.trim_start_matches('"').strip_prefix(setting))?;
    Some(host.split_once(' ')?.0.trim_matches(['{', '}']))
}
