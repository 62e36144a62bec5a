//! SIGTERM does not reach Redis.

use crate::{
    manifest::{Edit, roles::server_commands},
    rules::{Facts, Rule, context::Context, explanation::Explanation, logs},
    verdict::{finding::Finding, survival::Cause},
};

pub(super) const RULE: Rule = Rule {
    id: "sigterm-not-delivered",
    explanation: "Only the first process of a container gets SIGTERM. A shell does not pass it on, so Redis is killed without saving.",
    fix: "Start Redis with `exec redis-server`, so that it is the first process of the container.",
    confirm,
    check,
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
    let log = context.old_log().filter(|log| logs::find(log, &["Received SIGTERM", "requested shutdown"]).is_none())?;
    // A log line begins with the process id.
    let ready = logs::find(log, &["Ready to accept"]).filter(|line| !line.starts_with("1:"))?;
    context.observation.faults.iter().find(|fault| fault.outlived_grace)?;
    let explanation =
        context.explain("Redis was killed before it could save: it is not the container's first process, and its log shows no SIGTERM");
    let released = Some(Cause {
        text: super::grace_period_too_short::KILLED.to_owned(),
        place: context.field("command").or(explanation.place.clone()),
    });
    let place = context.facts.mention(context.server(), &["redis-server", "valkey-server"]).or_else(|| context.field("command"));
    Some(Explanation { released, evidence: vec![ready.to_owned()], ..explanation.at(place) })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (line, place) =
        facts.start_line(&facts.redis.server).filter(|_| facts.persistence() == Some((false, true)) && facts.is_persistent())?;
    let is_child = (place.column == 0 || line.contains([';', '&'])) && facts.mention(&facts.redis.server, &["exec ", "trap "]).is_none();
    is_child.then(|| facts.warn("a shell may keep SIGTERM from Redis, which would then be killed without saving").at(place))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let starts = facts.script_lines(&facts.redis.server).into_iter().chain(facts.start_line(&facts.redis.server));
    let with_exec = starts.filter(|(line, _)| !line.contains("exec ")).map(|(line, place)| {
        let program = &line[server_commands(&line).into_iter().next()?.program];
        Some(Edit::replace(&place, "", program, format!("exec {program}")))
    });
    with_exec.collect()
}
