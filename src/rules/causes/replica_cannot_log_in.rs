//! The master refuses the password of a replica.

use crate::{
    manifest::{Edit, Source},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{view::ProblemKind, wordings::Logged},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "replica-cannot-log-in",
    title: "A replica cannot log in to its master",
    explanation: "A replica logs in with `masterauth`. The first master needs it too, because it becomes a replica after a failover.",
    fix: "Set `masterauth` to the master's password on every Redis.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: requirepass example",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: |\n  requirepass example\n  masterauth example",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::ReplicaNotSynced])?;
    let line = super::replica_cannot_connect::last_error(context).filter(|line| Logged::LoginRefused.is_in(line))?;
    let explanation = if Logged::PasswordRefused.is_in(line) {
        context
            .explain("a replica cannot log in: its master rejects its masterauth")
            .fix("Take `masterauth` from the same source as the master's password.")
    } else {
        context.explain("a replica cannot log in: its master has a password and it has no masterauth")
    };
    Some(
        explanation
            .at(context.setting("masterauth").or_else(|| context.setting("requirepass")).or_else(|| context.replicaof()))
            .quote(line),
    )
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let follows = facts.redis.replicates || facts.is_watched();
    let lacks_login = follows && facts.redis.password.is_some() && facts.known("masterauth", "")?.is_empty();
    let may_be_set = || facts.may_set(&facts.redis.server, &["masterauth", "primaryauth"]);
    let source = Source::inferred("the master has a password too, and nothing sets masterauth later");
    (lacks_login && !may_be_set()).then(|| {
        facts.warn_of("requirepass", "a replica could not log in to its master: there is a password and no masterauth").fails(source)
    })
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    // The password as it is written, which may be a variable.
    let lines = facts.lines(server);
    let (line, place) = lines.iter().find(|(line, _)| line.contains("requirepass "))?;
    let written = line.split_once("requirepass ")?.1.split_whitespace().next()?;
    if line.starts_with("requirepass ") {
        Some(vec![Edit::Insert { place: place.clone(), lines: vec![format!("masterauth {written}")] }])
    } else {
        facts.add_arguments(server, &["--masterauth", written])
    }
}
