//! The master refuses the password of a replica.

use crate::{
    manifest::{
        Edit, Place, Source,
        roles::{Command, Script},
    },
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{view::ProblemKind, wordings::Logged},
    verdicts::finding::Finding,
};
use std::collections::BTreeSet;

pub(super) const RULE: Rule = Rule {
    id: "replica-cannot-log-in",
    title: "A replica cannot log in to its master",
    explanation: "A replica logs in with `masterauth`. The first master needs it too, because it \
                  becomes a replica after a failover.",
    fix: "Set `masterauth` to the master's password on every Redis.",
    confirm,
    check: |facts| check(facts).or_else(|| of_first_master(facts)),
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: requirepass example",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: |\n  requirepass \
         example\n  masterauth example",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

const LOGIN: [&str; 2] = ["masterauth", "primaryauth"];
const TESTS: [&str; 4] = ["[", "[[", "grep", "test"];

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::ReplicaNotSynced])?;
    let line = super::replica_cannot_connect::last_error(context)
        .filter(|line| Logged::LoginRefused.is_in(line))?;
    let explanation = if Logged::PasswordRefused.is_in(line) {
        context
            .explain("a replica cannot log in: its master rejects its masterauth")
            .fix("Take `masterauth` from the same source as the master's password.")
    } else {
        context
            .explain("a replica cannot log in: its master has a password and it has no masterauth")
    };
    Some(
        explanation
            .at(context
                .setting("masterauth")
                .or_else(|| context.setting("requirepass"))
                .or_else(|| context.replicaof()))
            .quote(line),
    )
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let follows = facts.redis.replicates || facts.is_watched();
    let lacks_login =
        follows && facts.redis.password.is_some() && facts.known("masterauth", "")?.is_empty();
    let may_be_set = || facts.may_set(&facts.redis.server, &LOGIN);
    let source =
        Source::inferred("the master has a password too, and nothing sets masterauth later");
    (lacks_login && !may_be_set()).then(|| {
        facts
            .warn_of(
                "requirepass",
                "a replica could not log in to its master: there is a password and no masterauth",
            )
            .fails(source)
    })
}

/// Every pod has a password, and only the branches of a script that make it a replica set
/// `masterauth`.
fn of_first_master(facts: &Facts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let has_both_roles =
        facts.pods() > 1 && facts.may_run(server, super::service_selects_replicas::reads_pod_name);
    if !has_both_roles || facts.redis.password.is_none() || !facts.is_watched() {
        return None;
    }

    let scripts = facts.scripts(server);
    let mut setting = scripts
        .iter()
        .filter(|script| LOGIN.iter().any(|name| !script.lines_with(name).is_empty()));
    let script = setting.next()?;
    if setting.next().is_some() || LOGIN.iter().any(|name| script.has_file_with(name)) {
        return None;
    }

    let with_login = branches_with(script, &LOGIN);
    let is_only_for_replicas = !with_login.contains(&None)
        && with_login.is_subset(&branches_with(script, &["replicaof", "slaveof"]));
    let master_has_password = script.has_file_with("requirepass")
        || !branches_with(script, &["requirepass"]).is_subset(&with_login);
    // Such a branch may choose the role again, by `&&` or `||`.
    let has_condition = script
        .at_start()
        .any(|command| with_login.contains(&command.branch) && TESTS.contains(&command.program()));
    if !is_only_for_replicas || !master_has_password || has_condition {
        return None;
    }

    let line = commands_with(script, &LOGIN).next()?.place.clone();
    let why = "the first master could not log in to its successor after a failover: only a pod \
               that starts as a replica gets masterauth";
    Some(facts.warn(why).at(line).rests_on(Source::inferred("nothing sets masterauth later")))
}

fn commands_with<'s>(
    script: &'s Script,
    settings: &'s [&str],
) -> impl Iterator<Item = &'s Command> {
    script.at_start().filter(|command| settings.iter().any(|name| command.is_given(name)))
}

fn branches_with(script: &Script, settings: &[&str]) -> BTreeSet<Option<usize>> {
    commands_with(script, settings).map(|command| command.branch).collect()
}

/// Whether a line of a script does nothing but add one setting to a file.
fn appends_setting(line: &str) -> bool {
    line.starts_with("echo ") && line.contains(">>") && !line.contains([';', '&', '|', '\\'])
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    // The password as it is written, which may be a variable.
    let lines = facts.lines(server);
    // Another mounted script may start a Redis of its own.
    let in_force = Facts::setting(server, "requirepass");
    let is_in_force = |place: &Place| {
        in_force.as_ref().is_some_and(|own| own.file == place.file && own.line == place.line)
    };
    let (line, place) = lines
        .iter()
        .filter(|(line, _)| line.contains("requirepass "))
        .min_by_key(|(_, place)| !is_in_force(place))?;
    let written = line.split_once("requirepass ")?.1.split_whitespace().next()?;
    if line.starts_with("requirepass ") {
        Some(vec![Edit::Insert {
            place: place.clone(),
            lines: vec![format!("masterauth {written}")],
        }])
    } else if appends_setting(line) {
        // Each branch of the script may have such a line.
        let alike = lines.iter().filter(|(other, at)| other == line && at.file == place.file);
        Some(
            alike
                .map(|(_, at)| Edit::Insert {
                    place: at.clone(),
                    lines: vec![line.replacen("requirepass ", "masterauth ", 1)],
                })
                .collect(),
        )
    } else {
        facts.add_arguments(server, &["--masterauth", written])
    }
}
