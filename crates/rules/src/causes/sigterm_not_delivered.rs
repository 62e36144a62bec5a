//! Rule: Redis is the child of a shell, never gets SIGTERM, and is killed without saving.

use crate::{
    Category, CauseRule, ManifestFacts,
    context::SymptomContext,
    explanation::Explanation,
    signs::{Sign, SignKind},
};
use redis_conformance_manifest::{
    Edit, Place,
    roles::{ParentProcess, Server, server_commands},
};
use redis_conformance_observation::{events::Event, observation::ContainerLog, wordings::Logged};
use redis_conformance_shell::{WrittenCommand, written_commands};
use redis_conformance_verdicts::{finding::Finding, survival::Cause};

pub(super) const RULE: CauseRule = CauseRule {
    id: "sigterm-not-delivered",
    title: "SIGTERM does not reach Redis",
    category: Category::DataRisk,
    explanation: "Only the first process of a container gets SIGTERM. A shell does not pass it \
                  on, so Redis is killed without saving.",
    fix: "Start Redis with `exec redis-server`, so that it is the first process of the container.",
    confirm,
    explain_sign,
    check,
    // With this cause, only a run can show whether Redis keeps its data at these events.
    doubtful_events: &[Event::ContainerTerminated, Event::Rollout],
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "container: {args: [sh, -c, 'echo start; redis-server']}",
        "container: {args: [sh, -c, 'echo start; exec redis-server']}",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains writes that were lost in a graceful shutdown whose SIGTERM did not reach Redis.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let shard = context.shard_with_loss_at_restart()?;
    if shard.persistence.append_only || !context.observation.event?.spec().graceful {
        return None;
    }

    let log_line = evidence_of_missed_sigterm(context.log_before_event()?)?;
    // As the first process, a shell ignores SIGTERM. Below tini it dies, and ends the container.
    let reported = if context.observation.faults.iter().any(|fault| fault.outlived_grace) {
        super::grace_period_too_short::KILLED_BEFORE_SAVE
    } else if is_child_of_shell(context.facts, context.server()) {
        "Redis was killed before it could save: SIGTERM ended only its shell"
    } else {
        return None;
    };

    let explanation = context.explain(
        "Redis was killed before it could save: it is not the container's first process, and its \
         log shows no SIGTERM",
    );
    let cause = Cause {
        text: reported.to_owned(),
        place: context.place_of_field("command").or(explanation.place.clone()),
    };
    Some(Explanation {
        reported_cause: Some(cause),
        evidence: vec![log_line.to_owned()],
        ..explanation.at(place_of_start(context.facts, context.server()))
    })
}

/// Explains a Redis or Sentinel that was killed at the end of its grace period.
fn explain_sign(facts: &ManifestFacts<'_>, sign: &Sign<'_>) -> Option<Explanation> {
    if sign.kind != SignKind::Killed {
        return None;
    }

    let server = facts.server_of(sign.server()?);
    evidence_of_missed_sigterm(sign.log_before_event()?)?;

    let why = format!(
        "{} was killed at the end of its grace period: it is not the container's first process, \
         and its log shows no SIGTERM",
        sign.container_label()
    );
    Some(
        sign.explain(facts, why)
            .at(place_of_start(facts, server))
            .only_hint_if(!sign.is_in_redis_container()),
    )
}

/// Returns a log line which shows that the server is not the container's first process. Returns
/// `None` if the server began to shut down anyway.
fn evidence_of_missed_sigterm(log: &ContainerLog) -> Option<&str> {
    if log.has(Logged::Sigterm) || log.has(Logged::ShutdownBegins) {
        return None;
    }

    let ready_line = log.find(Logged::Ready);
    let last_line = log.lines.last().map(String::as_str);
    [ready_line, last_line].into_iter().flatten().find(|line| is_from_child_process(line))
}

/// Whether a server with a process id above 1 wrote the line. A line begins with `PID:ROLE`, where
/// the role is `M` for a master, `S` for a replica and `X` for a Sentinel.
fn is_from_child_process(line: &str) -> bool {
    let first_word = line.split(' ').next().unwrap_or_default();
    let Some((pid, role)) = first_word.split_once(':') else { return false };
    matches!(role, "M" | "S" | "X") && pid.parse::<u32>().is_ok_and(|pid| pid > 1)
}

/// Returns the location of the command that starts the server.
fn place_of_start(facts: &ManifestFacts<'_>, server: &Server) -> Option<Place> {
    if let Some((_, place)) = facts.best_start_line(server) {
        return Some(place);
    }
    server.starts.first().cloned().or_else(|| facts.place_of_field(server, "command"))
}

/// Warns if Redis depends on its snapshot at shutdown, and a shell stays its parent process.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let (append_only, snapshots) = facts.persistence()?;
    let needs_final_save = !append_only && snapshots && facts.is_persistent();
    if !needs_final_save {
        return None;
    }

    let server = &facts.redis.server;
    if !is_child_of_shell(facts, server) {
        return None;
    }

    let why = "a shell may keep SIGTERM from Redis, which would then be killed without saving";
    Some(facts.blame_redis(why).at(place_of_start(facts, server)))
}

fn is_child_of_shell(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    let scripts = facts.scripts(server);
    scripts.last().is_some_and(|script| script.parent_of_redis() == Some(ParentProcess::Shell))
}

/// Puts `exec` before each command that starts Redis.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    let mut start_lines = facts.start_lines_in_script(server);
    start_lines.extend(facts.best_start_line(server));

    let mut edits = Vec::new();
    for (line, place) in start_lines {
        let command = server_commands(&line).into_iter().next()?;
        let before_program = &line[..command.program_span.start];
        let is_exec_of_server = |written: &WrittenCommand| {
            written.span.contains(&command.program_span.start)
                && written.words.iter().any(|it| it == "exec")
        };
        if written_commands(&line).iter().any(is_exec_of_server) {
            continue;
        }

        // The edit changes the first mention of the program in the line. Give up if that is an
        // earlier one, such as in a message.
        let program = &line[command.program_span];
        if before_program.contains(program) {
            return None;
        }
        let after_text = "";
        edits.push(Edit::replace(&place, after_text, program, format!("exec {program}")));
    }
    Some(edits)
}
