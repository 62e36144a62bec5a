//! Rule: a container restarted, and the injected fault was not the reason.
//!
//! The rule explains a [`Sign`]: the restart.

use crate::{
    CauseRule, ManifestFacts,
    explanation::Explanation,
    signs::{Sign, SignKind},
};
use redis_conformance_manifest::json::text;
use redis_conformance_observation::wordings::Logged;

pub(super) const RULE: CauseRule = CauseRule {
    id: "unplanned-restart",
    title: "A container restarts unexpectedly",
    explanation: "A container in a pod of Redis or Sentinel restarted more often than the fault \
                  explains, and then ran. Each further restart waits longer. A failed start of \
                  another container than Redis is only a hint.",
    fix: "Read the log of its previous run. If it needs another {pod} or a DNS name, let its \
          script wait for that.",
    explain_sign,
    ..CauseRule::FALLBACK
};

/// The exit code after SIGSEGV.
const SEGMENTATION_FAULT: i32 = 139;

/// Explains the restart with an OOM kill, a failed probe, a crash of the server, or else the
/// container's exit code.
fn explain_sign(facts: &ManifestFacts<'_>, sign: &Sign<'_>) -> Option<Explanation> {
    let SignKind::Restarts(restarted) = &sign.kind else { return None };
    let (exit_reason, exit_code) = &restarted.last_exit;
    let failed_probe = sign.killing_probe();

    let explanation = if exit_reason == "OOMKilled" {
        explain_restart(facts, sign, "it ran out of memory")
            .at(sign.place_of_field(facts, "/resources/limits/memory"))
            .fix("Raise its memory limit.")
    } else if let Some(probe) = failed_probe {
        let fix = facts.words().fill(
            "Let the probe test only its own container, and not the master or another {pod}. Check \
             the time that it allows.",
        );
        explain_restart(facts, sign, &format!("its {probe} probe failed"))
            .at(sign.place_of_field(facts, &format!("/{probe}Probe")))
            .fix(fix)
    } else if *exit_code == SEGMENTATION_FAULT && sign.server().is_some() {
        // The image itself may not have the bug of its stand-in.
        let is_stand_in = sign.container_in_manifests(facts).is_some_and(|container| {
            let image = text(container.json, "/image");
            sign.observation.stand_ins.contains(image)
        });
        let (reason, fix) = if is_stand_in {
            ("the stand-in for its image crashed (SIGSEGV)", "Test with the image itself.")
        } else {
            ("the server crashed (SIGSEGV)", "Read the bug report in the log of its previous run.")
        };
        explain_restart(facts, sign, reason).fix(fix).only_hint_if(is_stand_in)
    } else {
        let is_failed_start_of_other_container =
            !sign.is_in_redis_container() && !sign.crashed_after_being_healthy(restarted);
        explain_restart(facts, sign, &format!("it exited with code {exit_code}"))
            .quote(last_line_of_failed_start(sign))
            .only_hint_if(is_failed_start_of_other_container)
    };

    // The probe may have failed only because the test machine stalled.
    let has_machine_stalled = sign.observation.stall.is_some();
    Some(explanation.only_hint_if(has_machine_stalled && failed_probe.is_some()))
}

fn explain_restart(facts: &ManifestFacts<'_>, sign: &Sign<'_>, reason: &str) -> Explanation {
    sign.explain(
        facts,
        format!("{} restarted, and not by the fault: {reason}", sign.container_label()),
    )
}

/// Returns the last log line of the latest start in which the server did not come up.
fn last_line_of_failed_start<'o>(sign: &Sign<'o>) -> Option<&'o str> {
    // Only the log of a Redis or Sentinel shows whether it came up.
    sign.server()?;

    // A Redis that has come up logs that it is ready, and a Sentinel logs its ID.
    let log = sign.logs().rfind(|log| !log.has(Logged::Ready) && !log.has(Logged::SentinelId))?;
    log.lines.last().map(String::as_str)
}
