//! A container crash-loops or cannot run.

use crate::{
    manifest::Edit,
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::{
        view::ProblemKind,
        wordings::{Logged, refused_lines},
    },
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "container-does-not-start",
    title: "A container does not start",
    category: Category::Start,
    explanation: "Redis, Sentinel, an init container or a sidecar crash-loops, or the kubelet \
                  cannot run it. The finding quotes the error.",
    check: crate::rules::exporter::bare_password_file,
    fix: "",
    confirm,
    repair: Some(default_master),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let problem = context.problem_of(&[ProblemKind::Crash])?;
    let Some(crash) = context.crash() else { return Some(context.explain(&problem.text)) };
    let explanation = context.explain(&crash.text).at(crash.place.clone());
    Some(if Logged::UnresolvedMaster.is_in(&crash.text) {
        explanation.fix(
            "Check the master's name. A pod that is not ready has one only with \
             `publishNotReadyAddresses`.",
        )
    } else if monitors_no_host(&crash.text) {
        explanation.fix(
            "The script found no master and left the host empty. Let it default to the first \
             Redis pod.",
        )
    } else if let Some(advice) = log_folder_advice(context, &crash.text) {
        explanation.fix(advice)
    } else {
        Explanation { fix: crash_advice(&crash.text), ..explanation }
    })
}

fn log_folder_advice(context: &Context<'_>, log: &str) -> Option<String> {
    let file = context
        .server()
        .config
        .value("logfile")
        .filter(|_| log.contains("log file") && Logged::NotPermitted.is_in(log))?;
    super::data_directory_not_writable::missing_folder_advice(context, file)
}

/// The crash, if its log has a line with this meaning.
pub(super) fn logged(context: &Context<'_>, meaning: Logged) -> Option<Explanation> {
    let crash = context.crash().filter(|crash| meaning.is_in(&crash.text))?;
    Some(context.explain(&crash.text).at(crash.place.clone()))
}

/// The crash, if the server refuses a config line that begins with this text.
pub(super) fn refused(context: &Context<'_>, start: &str) -> Option<Explanation> {
    logged(context, Logged::RefusedLine)
        .filter(|crash| refused_lines(&crash.why).any(|line| line.starts_with(start)))
}

fn monitors_no_host(log: &str) -> bool {
    refused_lines(log)
        .filter_map(|line| line.strip_prefix("sentinel monitor "))
        .any(|line| line.split(' ').nth(1) == Some(""))
}

/// A script that looks for the master finds none at the first start, and leaves the host empty.
fn default_master(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let sentinel = &facts.sentinels().first().filter(|_| monitors_no_host(&finding.text))?.server;
    let lines = facts.lines(sentinel);
    let (variable, place) = lines.iter().find_map(|(line, place)| {
        Some((line.split_once("sentinel monitor ")?.1.split(' ').nth(1)?, place))
    })?;
    let name = variable.strip_prefix('$')?.trim_matches(['{', '}']);
    // Clients in other namespaces get this name from the Sentinels.
    let domain = facts.pod_name(sentinel, 0).map_or("", |_| ".$(hostname -d | cut -d. -f2-)");
    Some(vec![Edit::replace(
        place,
        "sentinel monitor ",
        variable,
        format!("${{{name}:-{}{domain}}}", facts.pod_name(&facts.redis.server, 0)?),
    )])
}

/// The change that follows from the log of an exporter or another sidecar that exits.
pub(crate) fn crash_advice(log: &str) -> Option<String> {
    if let Some((_, error)) = log.split_once("Error loading redis passwords from file") {
        let file =
            if error.contains("err: open ") { "readable, and a JSON map" } else { "a JSON map" };
        return Some(format!(
            "Give the exporter `REDIS_PASSWORD` from the Secret instead of a password file. That \
             file must be {file} of addresses to passwords."
        ));
    }
    let flag = log.split_once("flag provided but not defined: ")?.1.split_whitespace().next()?;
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
    #[case("panic: out of range", None)]
    fn only_a_crash_that_is_understood_gets_advice(#[case] log: &str, #[case] words: Option<&str>) {
        assert_eq!(
            crash_advice(log).map(|text| words.is_some_and(|words| text.contains(words))),
            words.map(|_| true)
        );
    }
}
