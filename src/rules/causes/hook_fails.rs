//! A `preStop` or `postStart` hook fails.

use crate::{
    manifest::{
        Container,
        json::{list, text},
        roles::{Command, commands_of},
    },
    rules::{
        Facts, Rule, StandIn,
        context::Context,
        explanation::Explanation,
        signs::{self, Sign, SignKind},
    },
    survival::{events::Needs, view::ProblemKind},
};

pub(super) const RULE: Rule = Rule {
    id: "hook-fails",
    title: "A lifecycle hook fails",
    explanation: "After a failed `preStop` hook Kubernetes stops the container anyway, without \
                  the save or the failover that the hook was for. After a failed `postStart` hook \
                  it restarts the container.",
    fix: "Check the hook's command, port and password. To see its output on a cluster, run it \
          with `kubectl exec`.",
    confirm,
    explain_sign,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let problem = context.problem_of(&[ProblemKind::Crash, ProblemKind::NotReady])?;
    // With any other exit code the process failed by itself, and the hook with it.
    context
        .member()
        .filter(|member| matches!(member.last_exit, None | Some((_, 0 | 137 | 143))))?;
    let is_its = |sign: &&Sign<'_>| matches!(sign.kind, SignKind::FailedHook("postStart", warning) if warning.object == problem.pod);
    explain_sign(context.facts, signs::all(context.observation).iter().find(is_its)?)
}

/// Of a script, only the name is known here.
fn may_shut_down(command: &Command) -> bool {
    command.is_given("shutdown") || command.words.iter().any(|word| word.ends_with("shutdown.sh"))
}

fn explain_sign(facts: &Facts<'_>, sign: &Sign<'_>) -> Option<Explanation> {
    let SignKind::FailedHook(hook, warning) = sign.kind else { return None };
    let (code, error) = outcome(&warning.message);
    let with_code = code.map(|code| format!(" with exit code {code}")).unwrap_or_default();
    let explanation =
        sign.explain(facts, format!("the {hook} hook of {} fails{with_code}", sign.who()));
    let explanation = explanation.at(sign.field(facts, &format!("/lifecycle/{hook}"))).quote(error);
    let Some(container) = sign.spec(facts) else { return Some(explanation) };
    let stand_in = StandIn::observed(sign.observation, text(container.json, "/image"));
    if let Some(lack) = stand_in.and_then(|stand_in| stand_in.lacks_tool(warning.message.lines())) {
        let why = format!("the {hook} hook of {} was not tested: it fails here", sign.who());
        return Some(Explanation { why, ..explanation.fails(lack.into()) });
    }
    if hook == "postStart" {
        return Some(explanation.fix(
            "Let the hook wait until Redis answers: it starts at the same time. Check its \
             command, port and password.",
        ));
    }
    // A hook that shuts Redis down is killed with its container.
    let commands = commands_of(list(container.json, "/lifecycle/preStop/exec/command"));
    let ends_itself = commands.iter().any(may_shut_down)
        && matches!((code, error), (Some("137"), _) | (None, None));
    // When all pods stop at once, none can take over.
    let has_no_peer =
        sign.observation.event.is_some_and(|event| event.spec().needs == Needs::SeveralPods);
    let explanation = explanation.hint_if(ends_itself || has_no_peer);
    Some(if sentinel_ends_first(facts, &container, &warning.message) {
        explanation.fix(
            "The Sentinel of the pod has no hook, so it ends first. Give it a `preStop` hook that \
             waits until the failover is done.",
        )
    } else {
        explanation
    })
}

/// The exit code and the line of output that names the error. The command is left out, and a
/// current kubelet reports none of them.
fn outcome(message: &str) -> (Option<&str>, Option<&str>) {
    let exit = message.rsplit_once("' exited with ").and_then(|(_, rest)| rest.split_once(':'));
    let output = exit.or_else(|| message.split_once(": ")).map_or("", |(_, output)| output);
    (
        exit.map(|(code, _)| code),
        output
            .lines()
            .map(str::trim)
            .find(|line| !line.is_empty() && !line.starts_with("Warning: Using a password")),
    )
}

/// Whether the error names the port of a Sentinel in the same pod that gets SIGTERM at once.
fn sentinel_ends_first(facts: &Facts<'_>, hooked: &Container<'_>, message: &str) -> bool {
    facts.roles.sentinels.iter().map(|sentinel| &sentinel.server).any(|server| {
        server.id.workload == hooked.workload.object.key()
            && message.contains(&format!(":{}: Connection refused", server.port))
            && facts.container(server).is_some_and(|own| {
                own.json["lifecycle"]["preStop"].is_null() && own.json["restartPolicy"].is_null()
            })
    })
}
