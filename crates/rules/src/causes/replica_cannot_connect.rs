//! Rule: a replica cannot connect to its master.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::{
    view::{HealthView, ProblemKind},
    wordings::Logged,
};

pub(super) const RULE: CauseRule = CauseRule {
    id: "replica-cannot-connect",
    title: "A replica does not reach its master",
    explanation: "The master's name does not resolve, its address is that of a pod that is gone, \
                  or the connection fails.",
    fix: "Point `replicaof` at the master's port and at a stable name, such as the {pod}'s name in \
          a headless Service.",
    confirm,
    ..CauseRule::FALLBACK
};

/// How many of a replica's latest errors are searched for a refused login.
const MAX_RECENT_ERRORS: usize = 5;

/// Explains a replica whose link is down, with a stale address or an error from its log.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.has_problem(&[ProblemKind::ReplicaNotSynced]) {
        return None;
    }

    let replica = context.affected_member()?.redis()?;
    if replica.link_up {
        return None;
    }

    let master_host = replica.follows.as_ref()?;
    let error_line = last_replication_error(context);
    let explanation = if is_address_of_removed_pod(context, master_host) {
        let why = format!(
            "a replica still follows {master_host}, the address of a {} that is gone",
            context.facts.words().pod
        );
        context.explain(why)
    } else if error_line.is_some() {
        context.explain(format!("a replica cannot connect to its master {master_host}")).fix(
            context.facts.words().fill(
                "Check that this name resolves to the master, and that its port, `bind`, TLS and \
                 network policies admit the replica. A {pod} that is not ready has a name only \
                 with `publishNotReadyAddresses: true` in its Service.",
            ),
        )
    } else {
        return None;
    };
    Some(explanation.at(context.place_of_replicaof()).quote(error_line))
}

/// Whether a pod had this IP address during the run, and none had it when the symptom was seen.
pub(super) fn is_address_of_removed_pod(context: &SymptomContext<'_>, host: &str) -> bool {
    let has_address = |view: &HealthView| view.members.iter().any(|member| member.ip == host);
    if has_address(context.view()) {
        return false;
    }
    has_address(&context.observation.before.view) || context.views_since_event().any(has_address)
}

/// Returns the last error that the replica logged since it was last in sync.
///
/// A refused login among the last few errors is preferred, because the replica's fast retries then
/// cause other errors.
pub(crate) fn last_replication_error<'a>(context: &SymptomContext<'a>) -> Option<&'a str> {
    // A replica that has just restarted may not have tried to log in yet, so its earlier logs
    // count. If an upgrade restarted it, only the later logs count, because its settings changed.
    let has_new_settings =
        context.observation.is_upgrade() && context.logs().any(|log| !log.before_event);
    let logs = context.logs().filter(|log| !(has_new_settings && log.before_event));
    let newest_first = logs.flat_map(|log| &log.lines).rev().map(String::as_str);
    let recent_errors = newest_first
        .take_while(|line| !Logged::InSync.is_in(line))
        .filter(|line| Logged::LoginRefused.is_in(line) || Logged::MasterUnreachable.is_in(line))
        .take(MAX_RECENT_ERRORS);

    // `false` sorts first, so a refused login wins. Among errors of one kind, the newest wins.
    recent_errors.min_by_key(|line| !Logged::LoginRefused.is_in(line))
}
