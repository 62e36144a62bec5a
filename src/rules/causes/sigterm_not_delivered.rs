//! SIGTERM does not reach Redis.

use crate::{
    manifest::{
        Edit, Place,
        roles::{Parent, Server, server_commands},
    },
    rules::{
        Category, Facts, Rule,
        context::Context,
        explanation::Explanation,
        signs::{Sign, SignKind},
    },
    survival::{Event, observation::Log, wordings::Logged},
    verdicts::{finding::Finding, survival::Cause},
};

pub(super) const RULE: Rule = Rule {
    id: "sigterm-not-delivered",
    title: "SIGTERM does not reach Redis",
    category: Category::DataRisk,
    explanation: "Only the first process of a container gets SIGTERM. A shell does not pass it \
                  on, so Redis is killed without saving.",
    fix: "Start Redis with `exec redis-server`, so that it is the first process of the container.",
    confirm,
    explain_sign,
    check,
    doubts: &[Event::ContainerTerminated, Event::Rollout],
    example: Some([
        "container: {args: [sh, -c, 'echo start; redis-server']}",
        "container: {args: [sh, -c, 'echo start; exec redis-server']}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.restarted_shard().filter(|shard| !shard.persistence.append_only)?;
    context.observation.event.filter(|event| event.spec().graceful)?;
    let ready = runs_as_child(context.old_log()?)?;
    context.observation.faults.iter().find(|fault| fault.outlived_grace)?;
    let explanation = context.explain(
        "Redis was killed before it could save: it is not the container's first process, and its \
         log shows no SIGTERM",
    );
    let released = Some(Cause {
        text: super::grace_period_too_short::KILLED.to_owned(),
        place: context.field("command").or(explanation.place.clone()),
    });
    Some(Explanation {
        released,
        evidence: vec![ready.to_owned()],
        ..explanation.at(start(context.facts, context.server()))
    })
}

fn explain_sign(facts: &Facts<'_>, sign: &Sign<'_>) -> Option<Explanation> {
    let server = facts.server_of(sign.server().filter(|_| sign.kind == SignKind::Killed)?);
    runs_as_child(sign.log()?)?;
    let why = format!(
        "{} was killed at the end of its grace period: it is not the container's first process, \
         and its log shows no SIGTERM",
        sign.who()
    );
    Some(sign.explain(facts, why).at(start(facts, server)).hint_if(!sign.is_of_redis()))
}

/// A line of a server that is not the first process and got no SIGTERM. A log line begins with the
/// process id and the role.
fn runs_as_child(log: &Log) -> Option<&str> {
    let is_of_child = |line: &&str| {
        let stamp = line.split(' ').next().and_then(|stamp| stamp.split_once(':'));
        stamp.is_some_and(|(process, role)| {
            matches!(role, "M" | "S" | "X") && process.parse().is_ok_and(|process: u32| process > 1)
        })
    };
    let line = log
        .find(Logged::Ready)
        .into_iter()
        .chain(log.lines.last().map(String::as_str))
        .find(is_of_child);
    line.filter(|_| !log.has(Logged::Sigterm) && !log.has(Logged::ShutdownBegins))
}

fn start(facts: &Facts<'_>, server: &Server) -> Option<Place> {
    let line = facts.start_line(server).map(|(_, place)| place);
    line.or_else(|| server.starts.first().cloned()).or_else(|| facts.field(server, "command"))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let needs_last_save = facts.persistence() == Some((false, true)) && facts.is_persistent();
    let is_child =
        needs_last_save && facts.scripts(server).last()?.parent_of_redis() == Some(Parent::Shell);
    is_child.then(|| {
        facts
            .warn("a shell may keep SIGTERM from Redis, which would then be killed without saving")
            .at(start(facts, server))
    })
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let mut edits = Vec::new();
    for (line, place) in facts
        .script_lines(&facts.redis.server)
        .into_iter()
        .chain(facts.start_line(&facts.redis.server))
    {
        let command = server_commands(&line).into_iter().next()?;
        let before = &line[..command.program.start];
        if before.rsplit([';', '&', '|']).next()?.split_whitespace().any(|word| word == "exec") {
            continue;
        }
        let program = &line[command.program];
        // The edit would change the first mention, such as one in a message.
        if before.contains(program) {
            return None;
        }
        edits.push(Edit::replace(&place, "", program, format!("exec {program}")));
    }
    Some(edits)
}
