//! A replica does not reach its master.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::{
        view::{ProblemKind, View},
        wordings::Logged,
    },
};

pub(super) const RULE: Rule = Rule {
    id: "replica-cannot-connect",
    title: "A replica does not reach its master",
    explanation: "The master's name does not resolve, its address is that of a pod that is gone, \
                  or the connection fails.",
    fix: "Point `replicaof` at the master's port and at a stable name, such as the pod's name in \
          a headless Service.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::ReplicaNotSynced])?;
    let host = context.member()?.redis().filter(|redis| !redis.link_up)?.follows.as_ref()?;
    let is_at = |view: &View| view.members.iter().any(|member| member.ip == *host);
    let stale = !is_at(context.view())
        && (is_at(&context.observation.before.view) || context.later_views().any(is_at));
    let line = last_error(context);
    let explanation = if stale {
        context
            .explain(format!("a replica still follows {host}, the address of a pod that is gone"))
    } else {
        line?;
        context.explain(format!("a replica cannot connect to its master {host}")).fix(
            "Check that this name resolves to the master, and that its port, `bind`, TLS and \
             network policies admit the replica. A pod that is not ready has a name only with \
             `publishNotReadyAddresses: true` in its Service.",
        )
    };
    Some(explanation.at(context.replicaof()).quote(line))
}

/// The replica's last error since it was last in sync. A refused login counts among the last few:
/// its fast retries cause other errors.
pub(in crate::rules) fn last_error<'a>(context: &Context<'a>) -> Option<&'a str> {
    let lines = context.logs().next_back()?.lines.iter().rev().map(String::as_str);
    let since = lines.take_while(|line| !Logged::InSync.is_in(line));
    let errors = since
        .filter(|line| Logged::LoginRefused.is_in(line) || Logged::MasterUnreachable.is_in(line));
    errors.take(5).min_by_key(|line| !Logged::LoginRefused.is_in(line))
}
