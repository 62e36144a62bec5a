//! Rule: a replica cannot log in to its master, because `masterauth` is missing or wrong.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{
    Edit, FactSource, Place,
    roles::{Script, ScriptCommand},
};
use redis_conformance_observation::{view::ProblemKind, wordings::Logged};
use redis_conformance_verdicts::finding::Finding;
use std::collections::BTreeSet;

pub(super) const RULE: CauseRule = CauseRule {
    id: "replica-cannot-log-in",
    title: "A replica cannot log in to its master",
    explanation: "A replica logs in with `masterauth`. The first master needs it too, because it \
                  becomes a replica after a failover.",
    fix: "Set `masterauth` to the master's password on every Redis.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: requirepass example",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: |\n  requirepass \
         example\n  masterauth example",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// The names of the setting with which a replica logs in.
const LOGIN_SETTINGS: [&str; 2] = ["masterauth", "primaryauth"];
/// Programs with which a shell script tests a condition.
const TEST_PROGRAMS: [&str; 4] = ["[", "[[", "grep", "test"];

/// Explains a replica that is not in sync and has logged a refused login.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.has_problem(&[ProblemKind::ReplicaNotSynced]) {
        return None;
    }

    let error_line = super::replica_cannot_connect::last_replication_error(context)?;
    if !Logged::LoginRefused.is_in(error_line) {
        return None;
    }

    let explanation = if Logged::PasswordRefused.is_in(error_line) {
        context
            .explain("a replica cannot log in: its master rejects its masterauth")
            .fix("Take `masterauth` from the same source as the master's password.")
    } else {
        context
            .explain("a replica cannot log in: its master has a password and it has no masterauth")
    };
    let place = context
        .place_of_setting("masterauth")
        .or_else(|| context.place_of_setting("requirepass"))
        .or_else(|| context.place_of_replicaof());
    Some(explanation.at(place).quote(error_line))
}

fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    check_replicas(facts).or_else(|| check_first_master(facts))
}

/// Warns if a Redis that may be a replica has a password, but no `masterauth` anywhere.
fn check_replicas(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let may_be_replica = facts.redis.replicates || facts.is_watched_by_sentinels();
    if !may_be_replica || !facts.asks_for_login() {
        return None;
    }

    // If only the running container knows the value, there is nothing to report.
    let masterauth = facts.known_setting_or("masterauth", "")?;
    if !masterauth.is_empty() || facts.may_set(&facts.redis.server, &LOGIN_SETTINGS) {
        return None;
    }

    let why = "a replica could not log in to its master: there is a password and no masterauth";
    let source =
        FactSource::inferred("the master has a password too, and nothing sets masterauth later");
    Some(facts.blame_setting("requirepass", why).mark_as_failure(source))
}

/// Warns if a start script sets `masterauth` only for pods that start as replicas. The first master
/// then lacks it when a failover makes it a replica. For example:
///
/// ```sh
/// if [ "$HOSTNAME" = redis-0 ]; then
///   redis-server --requirepass "$PASSWORD"
/// else
///   redis-server --requirepass "$PASSWORD" --replicaof redis-0 6379 --masterauth "$PASSWORD"
/// fi
/// ```
fn check_first_master(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let role_depends_on_pod_name = facts.pod_count() > 1
        && facts.may_run(server, super::service_selects_replicas::reads_pod_name);
    if !role_depends_on_pod_name
        || facts.redis.password.is_none()
        || !facts.is_watched_by_sentinels()
    {
        return None;
    }

    // Exactly one script must set `masterauth`, by a command and not in a mounted file.
    let scripts = facts.scripts(server);
    let mut login_scripts = scripts.iter().filter(|script| mentions_login(script));
    let script = login_scripts.next()?;
    let is_in_file = LOGIN_SETTINGS.iter().any(|name| script.has_file_with(name));
    if login_scripts.next().is_some() || is_in_file || !sets_login_only_for_replicas(script) {
        return None;
    }

    let place = commands_with(script, &LOGIN_SETTINGS).next()?.place.clone();
    let why = facts.words().fill(
        "the first master could not log in to its successor after a failover: only a {pod} that \
         starts as a replica gets masterauth",
    );
    Some(
        facts
            .blame_redis(why)
            .at(place)
            .with_fact_source(FactSource::inferred("nothing sets masterauth later")),
    )
}

fn mentions_login(script: &Script) -> bool {
    LOGIN_SETTINGS.iter().any(|name| !script.lines_with(name).is_empty())
}

/// Whether the master gets a password too, but only the branches with `replicaof` set `masterauth`.
fn sets_login_only_for_replicas(script: &Script) -> bool {
    let login_branches = branches_with(script, &LOGIN_SETTINGS);
    let replica_branches = branches_with(script, &["replicaof", "slaveof"]);
    let is_set_for_every_pod = login_branches.contains(&None);
    let is_only_for_replicas = !is_set_for_every_pod && login_branches.is_subset(&replica_branches);

    // The master has a password if it is in a file, or is also set outside the replicas' branches.
    let master_has_password = script.has_file_with("requirepass")
        || !branches_with(script, &["requirepass"]).is_subset(&login_branches);

    // A test inside a branch may choose the role, as in `[ "$HOSTNAME" = redis-0 ] || echo
    // replicaof …`. The master then runs that branch too, and does get `masterauth`.
    let has_nested_test = script.at_start().any(|command| {
        login_branches.contains(&command.branch) && TEST_PROGRAMS.contains(&command.program())
    });

    is_only_for_replicas && master_has_password && !has_nested_test
}

/// Returns the start commands that mention one of these settings.
fn commands_with<'s>(
    script: &'s Script,
    settings: &'s [&str],
) -> impl Iterator<Item = &'s ScriptCommand> {
    script.at_start().filter(|command| settings.iter().any(|name| command.contains_words(name)))
}

/// Returns the ids of the `if` and `case` branches that mention one of these settings. `None`
/// stands for the commands outside any branch.
fn branches_with(script: &Script, settings: &[&str]) -> BTreeSet<Option<usize>> {
    commands_with(script, settings).map(|command| command.branch).collect()
}

/// Adds `masterauth` in the same way as `requirepass` is set: in a config file, by a script, or as
/// an argument.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    let lines = facts.command_and_file_lines(server);

    // Prefer the line from which Redis really gets its password, because another mounted script may
    // start a Redis of its own.
    let effective_place = ManifestFacts::place_of_setting(server, "requirepass");
    let lines_with_password: Vec<_> =
        lines.iter().filter(|(line, _)| line.contains("requirepass ")).collect();
    let mut candidates = lines_with_password.iter().copied();
    let effective_line =
        candidates.find(|(_, place)| is_same_line(effective_place.as_ref(), place));
    let (password_line, password_place) =
        effective_line.or(lines_with_password.first().copied())?;

    // The password is copied as it is written, which may be a variable.
    let (_, arguments) = password_line.split_once("requirepass ")?;
    let password = arguments.split_whitespace().next()?;

    let is_config_line = password_line.starts_with("requirepass ");
    if is_config_line {
        let new_line = format!("masterauth {password}");
        return Some(vec![Edit::Insert { place: password_place.clone(), lines: vec![new_line] }]);
    }

    if !appends_setting(password_line) {
        return facts.add_arguments(server, &["--masterauth", password]);
    }

    // The script appends the password to a file. It may repeat that line in each of its branches,
    // and every copy needs a `masterauth` line beside it.
    let mut edits = Vec::new();
    for (line, place) in &lines {
        if line == password_line && place.file == password_place.file {
            let new_line = line.replacen("requirepass ", "masterauth ", 1);
            edits.push(Edit::Insert { place: place.clone(), lines: vec![new_line] });
        }
    }
    Some(edits)
}

fn is_same_line(first: Option<&Place>, second: &Place) -> bool {
    first.is_some_and(|first| first.file == second.file && first.line == second.line)
}

/// Whether a line of a script does nothing but add one setting to a file, as
/// `echo "requirepass $PASSWORD" >> redis.conf` does.
fn appends_setting(line: &str) -> bool {
    line.starts_with("echo ") && line.contains(">>") && !line.contains([';', '&', '|', '\\'])
}
