//! A container restarts, and the fault did not end it.

use crate::{
    rules::{
        Facts, Rule,
        explanation::Explanation,
        signs::{Sign, SignKind},
    },
    survival::wordings::Logged,
};

pub(super) const RULE: Rule = Rule {
    id: "unplanned-restart",
    title: "A container restarts unexpectedly",
    explanation: "A container in a pod of Redis or Sentinel restarted more often than the fault \
                  explains, and then ran. Each further restart waits longer. A failed start of \
                  another container than Redis is only a hint.",
    fix: "Read the log of its previous run. If it needs another pod or a DNS name, let its script \
          wait for that.",
    explain_sign,
    ..Rule::UNKNOWN
};

fn explain_sign(facts: &Facts<'_>, sign: &Sign<'_>) -> Option<Explanation> {
    let SignKind::Restarts(restarted) = &sign.kind else { return None };
    let ((reason, code), probe) = (&restarted.last_exit, sign.killing_probe());
    let explain = |how: &str| {
        sign.explain(facts, format!("{} restarted, and not by the fault: {how}", sign.who()))
    };
    let explanation = if reason == "OOMKilled" {
        explain("it ran out of memory")
            .at(sign.field(facts, "/resources/limits/memory"))
            .fix("Raise its memory limit.")
    } else if let Some(probe) = probe {
        explain(&format!("its {probe} probe failed"))
            .at(sign.field(facts, &format!("/{probe}Probe")))
            .fix(
                "Let the probe test only its own container, and not the master or another pod. \
                 Check the time that it allows.",
            )
    } else {
        let failed_start = sign
            .server()
            .and(sign.logs().rfind(|log| !log.has(Logged::Ready) && !log.has(Logged::SentinelId)));
        explain(&format!("it exited with code {code}"))
            .quote(failed_start.and_then(|log| log.lines.last()).map(String::as_str))
            .hint_if(!sign.is_of_redis() && !sign.had_been_up(restarted))
    };
    Some(explanation.hint_if(sign.observation.stall.is_some() && probe.is_some()))
}
