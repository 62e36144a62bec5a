//! Redis may not write to its data directory.

use crate::{
    manifest::roles::Volume,
    rules::{Rule, context::Context, explanation::Explanation, logs},
    survival::view::ProblemKind,
    verdict::survival::Cause,
};

pub(super) const RULE: Rule = Rule {
    id: "data-directory-not-writable",
    explanation: "A new disk belongs to root. A Redis that runs as another user cannot save there: it crashes, answers `MISCONF`, or \
        fails to save at shutdown. A read-only mount has the same effect.",
    fix: "Set `fsGroup` in the pod's `securityContext` to the group that Redis runs as.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let log = if context.restarted_shard().is_some() {
        context.old_log()
    } else if context.is(&[ProblemKind::Crash]) && context.is_down() || context.refusal("MISCONF").is_some() {
        context.logs().rfind(|log| !log.lines.is_empty())
    } else {
        None
    };
    let line = log?.lines.iter().rfind(|line| {
        logs::has_any(line, &["Permission denied", "Read-only file system"])
            && logs::has_any(line, &["RDB", ".rdb", "AOF", "append-only", "append only", "appendonly", "acquire a lock", "chdir"])
    })?;
    let explanation = Explanation {
        released: context.crash().map(|crash| Cause { text: crash.text.clone(), place: crash.place.clone() }),
        ..context.explain("Redis cannot write to its data directory").quote(line.as_str())
    };
    let data = &context.facts.roles.redis.iter().find(|redis| redis.server.id == context.server().id)?.data;
    if line.contains("Read-only") || data.volume == Volume::Container {
        return Some(explanation.at(data.place.clone()).fix("Mount a writable volume at the data directory."));
    }
    let explanation = explanation.at(context.field("securityContext/runAsUser").or_else(|| context.field("securityContext")));
    Some(if context.field("securityContext/fsGroup").is_some() || matches!(data.volume, Volume::HostPath { .. }) {
        explanation.fix("Give the directory to Redis' user with `chown`, for example in an init container: `fsGroup` does not help here.")
    } else {
        explanation
    })
}
