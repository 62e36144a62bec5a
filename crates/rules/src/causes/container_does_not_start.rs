//! Rule: a container crash-loops or cannot run, or an init container never finishes.
//!
//! This is the general rule for a crash. The rules for particular crashes are tried before it, and
//! use the functions here to read the log.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
    line_ends,
};
use redis_conformance_manifest::{
    Edit,
    roles::{CrlfScript, ScriptRole},
};
use redis_conformance_observation::{
    view::ProblemKind,
    wordings::{Logged, refused_lines},
};
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "container-does-not-start",
    title: "A container does not start",
    category: Category::Start,
    explanation: "Redis, Sentinel, an init container or a sidecar crash-loops, or the kubelet \
                  cannot run it. The finding quotes the error. A script with Windows line ends \
                  (CRLF) is named with the line that fails.",
    check,
    // No fix suits every crash. `advise` chooses one from the log.
    fix: "",
    confirm,
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Part of the kubelet's error if the user of an image is root, or has no number.
const KUBELET_REFUSES_USER: &str = "has runAsNonRoot and image";

fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let broken_script = line_ends::predict(facts, &[ScriptRole::Start]).into_iter().next();
    broken_script.or_else(|| crate::exporter::explain_bare_password_file(facts))
}

/// Explains a crash that its diagnosis has traced to the line ends of a script.
pub(crate) fn confirm_line_ends(context: &SymptomContext<'_>) -> Option<Explanation> {
    let crash = context.crash()?;
    let workload = context.facts.workload(context.server())?;
    let scripts = CrlfScript::all_in(context.facts.objects, &workload);
    let script = scripts.into_iter().find(|script| crash.place.as_ref() == Some(&script.place))?;
    Some(context.explain(&crash.text).at(script.place).fix(line_ends::CRLF_ADVICE))
}

fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    explain_crash(context).or_else(|| explain_endless_init_container(context))
}

/// Explains a server that does not start because an init container keeps running, with the end of
/// that container's log.
fn explain_endless_init_container(context: &SymptomContext<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::NotReady])?;
    let member = context.affected_member()?;
    let name = member.awaited_init_container.as_ref()?;

    let workload = context.facts.workload(context.server())?;
    let init_container = workload.containers().find(|container| container.name() == name.as_str());
    let mut logs = context.observation.logs.iter();
    let log = logs.rfind(|log| log.pod == member.pod && log.container == *name);

    let effect = if context.is_before_event() { "never starts" } else { "does not start again" };
    let why = format!("{} {effect}: its init container {name} does not finish", member.pod);
    Some(
        context
            .explain(why)
            .at(init_container.map(|container| workload.object.place_of(&container.pointer)))
            .quote(log.and_then(|log| log.lines.last()).map(String::as_str))
            .fix("Check the host, port and login of what this init container waits for."),
    )
}

/// Explains any crash in a test run by its error, and adds a fix if that error is a known one.
fn explain_crash(context: &SymptomContext<'_>) -> Option<Explanation> {
    let problem = context.problem_of(&[ProblemKind::Crash])?;
    let Some(crash) = context.crash() else { return Some(context.explain(&problem.text)) };

    let explanation = context.explain(&crash.text).at(crash.place.clone());
    if crash.text.contains(KUBELET_REFUSES_USER) {
        // The error may also be that of a sidecar or an init container.
        let is_server = crash.text.contains(&format!("container: {})", crash.container));
        let place = context.place_of_field("securityContext/runAsNonRoot").filter(|_| is_server);
        let fix = "Give this container a numeric `runAsUser` that is not root. The official images \
                   of Redis and Valkey have the user 999.";
        return Some(explanation.at(place).fix(fix));
    }
    Some(Explanation { fix: advise(context, &crash.text), ..explanation })
}

/// Returns the fix for a crash with this log, or `None` if the error is not a known one.
fn advise(context: &SymptomContext<'_>, log: &str) -> Option<String> {
    if Logged::UnresolvedMaster.is_in(log) {
        let fix = context.facts.words().fill(
            "Check the master's name. A {pod} that is not ready has one only with \
             `publishNotReadyAddresses`.",
        );
        return Some(fix);
    }
    if monitors_no_host(log) {
        let fix = context.facts.words().fill(
            "The script found no master and left the host empty. Let it default to the first Redis \
             {pod}.",
        );
        return Some(fix);
    }
    log_folder_advice(context, log).or_else(|| crash_advice(log))
}

/// Returns the fix for a server that is not permitted to open its `logfile`, because the file is on
/// a Compose bind mount whose folder is missing on the host.
fn log_folder_advice(context: &SymptomContext<'_>, log: &str) -> Option<String> {
    let log_file = context.server().config.value("logfile")?;
    let cannot_open_log_file = log.contains("log file") && Logged::NotPermitted.is_in(log);
    if !cannot_open_log_file {
        return None;
    }
    super::data_directory_not_writable::missing_folder_advice(context, log_file)
}

/// Explains the crash by its log, if the log has this message.
pub(super) fn explain_logged_crash(
    context: &SymptomContext<'_>,
    message: Logged,
) -> Option<Explanation> {
    let crash = context.crash().filter(|crash| message.is_in(&crash.text))?;
    Some(context.explain(&crash.text).at(crash.place.clone()))
}

/// Explains the crash by its log, if the server refused a config line that begins with `prefix`.
pub(super) fn explain_refused_line(
    context: &SymptomContext<'_>,
    prefix: &str,
) -> Option<Explanation> {
    let crash = explain_logged_crash(context, Logged::RefusedLine)?;
    let is_that_line = refused_lines(&crash.why).any(|line| line.starts_with(prefix));
    is_that_line.then_some(crash)
}

/// Whether Sentinel refused a line `sentinel monitor NAME HOST …` whose host is empty.
fn monitors_no_host(log: &str) -> bool {
    refused_lines(log)
        .filter_map(|line| line.strip_prefix("sentinel monitor "))
        .any(|arguments| arguments.split(' ').nth(1) == Some(""))
}

/// Makes the first Redis pod the default host in `sentinel monitor`. A script that looks for the
/// master finds none at the first start, and leaves the host empty.
fn repair(facts: &ManifestFacts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    if !monitors_no_host(&finding.text) {
        return None;
    }
    let sentinels = facts.sentinels();
    let sentinel = &sentinels.first()?.server;

    let lines = facts.command_and_file_lines(sentinel);
    let (host, place) =
        lines.iter().find_map(|(line, place)| Some((monitored_host(line)?, place)))?;
    let variable = host.strip_prefix('$')?.trim_matches(['{', '}']);

    // Clients in other namespaces get this name from the Sentinels, so it needs its domain.
    let has_dns_name = facts.pod_dns_name(sentinel, 0).is_some();
    let domain = if has_dns_name { ".$(hostname -d | cut -d. -f2-)" } else { "" };
    let first_pod = facts.pod_dns_name(&facts.redis.server, 0)?;
    let host_with_default = format!("${{{variable}:-{first_pod}{domain}}}");
    Some(vec![Edit::replace(place, "sentinel monitor ", host, host_with_default)])
}

/// Returns the host in a line of a script that contains `sentinel monitor NAME HOST …`.
fn monitored_host(line: &str) -> Option<&str> {
    let (_, arguments) = line.split_once("sentinel monitor ")?;
    arguments.split(' ').nth(1)
}

/// Returns the fix for an exporter or another sidecar that exits with this log, or `None` if the
/// error is not a known one.
pub fn crash_advice(log: &str) -> Option<String> {
    // The image may run a script that the manifests only mount.
    if log.lines().any(line_ends::misses_command_with_carriage_return) {
        return Some(line_ends::CRLF_ADVICE.to_owned());
    }
    if let Some((_, error)) = log.split_once("Error loading redis passwords from file") {
        let requirement =
            if error.contains("err: open ") { "readable, and a JSON map" } else { "a JSON map" };
        return Some(format!(
            "Give the exporter `REDIS_PASSWORD` from the Secret instead of a password file. That \
             file must be {requirement} of addresses to passwords."
        ));
    }

    let (_, rest) = log.split_once("flag provided but not defined: ")?;
    let flag = rest.split_whitespace().next()?;
    Some(format!("Correct or remove the flag `{}`.", flag.trim_start_matches('-')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(
        "Error loading redis passwords from file /login/word, err: invalid character '4'",
        Some("must be a JSON map")
    )]
    #[case("flag provided but not defined: -redis.adr", Some("`redis.adr`"))]
    #[case("/a.sh: line 2: $'\\r': command not found", Some("LF line ends"))]
    #[case("/a.sh: 2: \r: not found", Some("LF line ends"))]
    #[case("panic: out of range", None)]
    fn only_a_crash_that_is_understood_gets_advice(#[case] log: &str, #[case] words: Option<&str>) {
        assert_eq!(
            crash_advice(log).map(|text| words.is_some_and(|words| text.contains(words))),
            words.map(|_| true)
        );
    }
}
