//! Rule: a `preStop` or `postStart` hook fails.
//!
//! The rule explains a sign: the Kubernetes event about the hook.

use crate::{
    CauseRule, ImageStandIn, ManifestFacts,
    context::SymptomContext,
    explanation::Explanation,
    line_ends, signs,
    signs::{Sign, SignKind},
};
use redis_conformance_manifest::{
    Container,
    json::{list, text},
    roles::{ScriptCommand, ScriptRole, Server, commands_of},
};
use redis_conformance_observation::{events::EventNeeds, view::ProblemKind};

pub(super) const RULE: CauseRule = CauseRule {
    id: "hook-fails",
    title: "A lifecycle hook fails",
    explanation: "After a failed `preStop` hook Kubernetes stops the container anyway, without \
                  the save or the failover that the hook was for. After a failed `postStart` hook \
                  it restarts the container.",
    fix: "Check the hook's command, port and password. To see its output on a cluster, run it \
          with `kubectl exec`.",
    predict: |facts| line_ends::predict(facts, &[ScriptRole::PostStart, ScriptRole::PreStop]),
    confirm,
    explain_sign,
    ..CauseRule::FALLBACK
};

/// The exit codes of a process that was stopped from outside: a clean exit, SIGKILL and SIGTERM.
const STOPPED_EXIT_CODES: [i32; 3] = [0, 137, 143];

/// The result of a failed hook, as far as the kubelet's event reports it. A current kubelet reports
/// neither the exit code nor the error.
struct HookOutcome<'m> {
    exit_code: Option<&'m str>,
    /// The line of the hook's output that names the error.
    error: Option<&'m str>,
}

impl<'m> HookOutcome<'m> {
    /// Reads the message of the event, and leaves out the hook's command.
    fn parse(message: &'m str) -> Self {
        let exit = message.rsplit_once("' exited with ").and_then(|(_, rest)| rest.split_once(':'));
        let (exit_code, output) = match exit {
            Some((code, output)) => (Some(code), output),
            None => (None, message.split_once(": ").map_or("", |(_, output)| output)),
        };

        let error = output
            .lines()
            .map(str::trim)
            .find(|line| !line.is_empty() && !line.starts_with("Warning: Using a password"));
        Self { exit_code, error }
    }

    /// Whether the hook got SIGKILL, or nothing is known about its end.
    fn may_be_killed(&self) -> bool {
        match self.exit_code {
            Some(code) => code == "137",
            None => self.error.is_none(),
        }
    }
}

/// Explains a pod that is down because its `postStart` hook fails.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let problem = context.problem_of(&[ProblemKind::Crash, ProblemKind::NotReady])?;
    // With any other exit code the process failed by itself, and the hook with it.
    if let Some((_, exit_code)) = &context.affected_member()?.last_exit
        && !STOPPED_EXIT_CODES.contains(exit_code)
    {
        return None;
    }

    let all_signs = signs::all(context.observation);
    let sign = all_signs.iter().find(|sign| is_failed_post_start(sign, &problem.pod))?;
    explain_sign(context.facts, sign)
}

fn is_failed_post_start(sign: &Sign<'_>, pod: &str) -> bool {
    matches!(sign.kind, SignKind::FailedHook("postStart", warning) if warning.object == pod)
}

/// Explains the event about a failed hook, with the fix that suits the hook. Returns `None` for any
/// other sign.
fn explain_sign(facts: &ManifestFacts<'_>, sign: &Sign<'_>) -> Option<Explanation> {
    let SignKind::FailedHook(hook_name, warning) = sign.kind else { return None };
    let role = if hook_name == "postStart" { ScriptRole::PostStart } else { ScriptRole::PreStop };
    if let Some(member) = sign.member
        && let Some(explanation) = line_ends::explain_failed(
            facts,
            facts.server_of(member),
            sign.container.as_deref(),
            role,
        )
    {
        return Some(Explanation {
            event: sign.observation.event,
            evidence: vec![sign.description()],
            ..explanation
        });
    }

    let outcome = HookOutcome::parse(&warning.message);
    let exit_note = match outcome.exit_code {
        Some(code) => format!(" with exit code {code}"),
        None => String::new(),
    };
    let why = format!("the {hook_name} hook of {} fails{exit_note}", sign.container_label());
    let place = sign.place_of_field(facts, &format!("/lifecycle/{hook_name}"));
    let explanation = sign.explain(facts, why).at(place).quote(outcome.error);
    let Some(container) = sign.container_in_manifests(facts) else { return Some(explanation) };

    // The hook may fail only because the stand-in for its image lacks a program.
    let stand_in =
        ImageStandIn::for_observed_image(sign.observation, text(container.json, "/image"));
    if let Some(missing_tool) =
        stand_in.and_then(|stand_in| stand_in.find_missing_tool(warning.message.lines()))
    {
        let why = format!(
            "the {hook_name} hook of {} was not tested: it fails here",
            sign.container_label()
        );
        return Some(Explanation { why, ..explanation.mark_as_failure(missing_tool.into()) });
    }

    if hook_name == "postStart" {
        return Some(explanation.fix(
            "Let the hook wait until Redis answers: it starts at the same time. Check its \
             command, port and password.",
        ));
    }

    // A hook that shuts Redis down is killed with its container.
    let commands = commands_of(list(container.json, "/lifecycle/preStop/exec/command"));
    let ends_itself = commands.iter().any(may_shut_down) && outcome.may_be_killed();
    // If the run stopped all pods at once, the hook had no other pod to hand over to.
    let has_no_peer =
        sign.observation.event.is_some_and(|event| event.spec().needs == EventNeeds::SeveralPods);
    let explanation = explanation.only_hint_if(ends_itself || has_no_peer);

    if sentinel_ends_first(facts, &container, &warning.message) {
        return Some(explanation.fix(
            "The Sentinel of the pod has no hook, so it ends first. Give it a `preStop` hook that \
             waits until the failover is done.",
        ));
    }
    Some(explanation)
}

/// Whether the command may shut Redis down. A script is judged by its name, as it is not read here.
fn may_shut_down(command: &ScriptCommand) -> bool {
    command.contains_words("shutdown")
        || command.words.iter().any(|word| word.ends_with("shutdown.sh"))
}

/// Whether the hook's error names the port of a Sentinel in the same pod that gets SIGTERM at once.
fn sentinel_ends_first(
    facts: &ManifestFacts<'_>,
    container: &Container<'_>,
    message: &str,
) -> bool {
    let sentinels = facts.roles.sentinels.iter().map(|sentinel| &sentinel.server);
    sentinels
        .filter(|server| server.id.workload == container.workload.object.key())
        .filter(|server| message.contains(&format!(":{}: Connection refused", server.port)))
        .any(|server| gets_sigterm_at_once(facts, server))
}

/// Whether the server has no `preStop` hook, and is no native sidecar, which would stop last.
fn gets_sigterm_at_once(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    let Some(container) = facts.container(server) else { return false };
    container.json["lifecycle"]["preStop"].is_null() && container.json["restartPolicy"].is_null()
}
