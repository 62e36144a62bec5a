//! A `sentinel` line has a wrong option, master name or value.

use crate::{
    manifest::{
        Edit, Source,
        roles::{Server, Setting},
    },
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "sentinel-setting-refused",
    title: "Sentinel refuses a line of its config file",
    category: Category::Sentinel,
    explanation: "A Sentinel exits at a `sentinel` line with an unknown option, wrong arguments, \
                  or a master that it does not monitor.",
    fix: "Correct the line. An option for a master needs the name that `sentinel monitor` gives \
          it.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: |\n  sentinel monitor m 10.0.0.1 6379 2\n  sentinel parallel-syncs other 1",
        "sentinel.conf: |\n  sentinel parallel-syncs m 1\n  sentinel monitor m 10.0.0.1 6379 2",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

/// The options that Sentinel 7 takes in its config file, with their arguments.
const FORMS: [(&str, &str); 24] = [
    ("monitor", "NAME HOST PORT QUORUM"),
    ("down-after-milliseconds", "MASTER MILLISECONDS"),
    ("failover-timeout", "MASTER MILLISECONDS"),
    ("parallel-syncs", "MASTER NUMBER"),
    ("master-reboot-down-after-period", "MASTER NUMBER"),
    ("notification-script", "MASTER PATH"),
    ("client-reconfig-script", "MASTER PATH"),
    ("auth-pass", "MASTER PASSWORD"),
    ("auth-user", "MASTER USER"),
    ("rename-command", "MASTER OLD NEW"),
    ("config-epoch", "MASTER NUMBER"),
    ("leader-epoch", "MASTER NUMBER"),
    ("known-replica", "MASTER HOST PORT"),
    ("known-slave", "MASTER HOST PORT"),
    ("known-sentinel", "MASTER HOST PORT [ID]"),
    ("current-epoch", "NUMBER"),
    ("myid", "ID"),
    ("announce-ip", "HOST"),
    ("announce-port", "PORT"),
    ("sentinel-user", "USER"),
    ("sentinel-pass", "PASSWORD"),
    ("deny-scripts-reconfig", "yes|no"),
    ("resolve-hostnames", "yes|no"),
    ("announce-hostnames", "yes|no"),
];

/// What is wrong with a line.
enum Fault<'a> {
    /// With the option that was meant.
    Option(Option<&'static str>),
    Arguments(&'static str),
    /// What the value must be.
    Value(&'static str),
    /// With the only master that is monitored.
    Master(Option<&'a str>),
}

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (_, setting, fault) = refused(context.facts)?;
    let logged = super::container_does_not_start::refused(
        context,
        &format!("sentinel {}", setting.values[0]),
    )?;
    Some(logged.at(setting.place.clone()).fix(describe(setting, &fault).1))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (server, setting, fault) = refused(facts)?;
    let (why, fix) = describe(setting, &fault);
    let is_read = Source::written_if(
        server.id.image.is_official() && !is_rewritten(facts, server),
        "Sentinel gets the line as it is written",
    );
    let is_known = Source::written_if(
        !matches!(fault, Fault::Option(None)),
        "this version has only the options of Sentinel 7",
    );
    Some(
        Explanation::new(server, format!("Sentinel would not start: {why}"))
            .at(setting.place.clone())
            .fix(fix)
            .fails(is_read.max(is_known)),
    )
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (_, Setting { values, place, .. }, fault) = refused(facts)?;
    match fault {
        Fault::Option(meant) => Some(vec![Edit::replace(place, "", &values[0], meant?)]),
        Fault::Master(meant) => Some(vec![Edit::replace(place, &values[0], &values[1], meant?)]),
        Fault::Arguments(_) | Fault::Value(_) => None,
    }
}

/// The reason and the fix. They quote no argument that may be a password.
fn describe(setting: &Setting, fault: &Fault<'_>) -> (String, String) {
    let option = &setting.values[0];
    match fault {
        Fault::Option(meant) => (
            format!("it has no option {option}"),
            meant.map_or_else(
                || "Remove the line.".into(),
                |meant| format!("Correct it to {meant}."),
            ),
        ),
        Fault::Arguments(form) => (
            format!("{option} has the wrong number of arguments"),
            format!("Give {option} exactly these, and no comment: {form}."),
        ),
        Fault::Value(wanted) => {
            (format!("{option} needs {wanted}"), format!("Give {option} {wanted}."))
        }
        Fault::Master(meant) => {
            let name = if option.eq_ignore_ascii_case("auth-pass") {
                "another name"
            } else {
                &setting.values[1]
            };
            let fix = meant.map_or_else(
                || RULE.fix.into(),
                |meant| format!("Name the monitored master, {meant}."),
            );
            (format!("{option} is set for {name}, and it monitors no such master"), fix)
        }
    }
}

fn is_rewritten(facts: &Facts<'_>, server: &Server) -> bool {
    facts.may_run(server, |command| ["sed", "awk", "perl"].contains(&command.program()))
}

/// The first line that is wrong whatever a script fills in.
fn refused<'a>(facts: &Facts<'a>) -> Option<(&'a Server, &'a Setting, Fault<'a>)> {
    facts.sentinels().into_iter().find_map(|sentinel| {
        let (server, settings) = (&sentinel.server, sentinel.server.config.settings("sentinel"));
        let (lines, is_rewritten) = (facts.lines(server), is_rewritten(facts, server));
        let is_placeholder = |letter: char| {
            "${`".contains(letter)
                || is_rewritten && (letter.is_uppercase() || "_<%@".contains(letter))
        };
        // A variable may also stand for no word, or for several.
        let is_literal = |words: &[String], is_whole: bool| {
            let text = format!("sentinel {}", words.join(" "));
            let has_it = |line: &str| {
                line.split_whitespace()
                    .collect::<Vec<_>>()
                    .join(" ")
                    .to_lowercase()
                    .contains(&text.to_lowercase())
            };
            !text.contains(is_placeholder)
                && lines
                    .iter()
                    .any(|(line, _)| has_it(line) && !(is_whole && line.contains(['$', '`'])))
        };
        let monitors: Vec<&[String]> = settings
            .iter()
            .filter_map(|line| line.values.get(..2))
            .filter(|words| words[0].eq_ignore_ascii_case("monitor"))
            .collect();
        let mut masters: Vec<&str> = monitors.iter().map(|words| words[1].as_str()).collect();
        masters.dedup();
        let is_monitor_hidden = |line: String| {
            line.split_once("sentinel monitor ").is_some_and(|(_, rest)| {
                !masters.iter().any(|name| rest.trim_start().starts_with(name))
            })
        };
        let knows_masters = !server.config.has_unknown_lines()
            && monitors.iter().all(|words| is_literal(words, false))
            && !facts
                .scripts(server)
                .iter()
                .flat_map(|script| script.lines_with("sentinel monitor"))
                .any(is_monitor_hidden);
        settings.iter().find_map(|setting| {
            let fault = fault(&setting.values, &masters).filter(|fault| match fault {
                Fault::Option(_) => is_literal(&setting.values[..1], false),
                Fault::Master(_) => knows_masters && is_literal(&setting.values[..2], false),
                Fault::Arguments(_) | Fault::Value(_) => is_literal(&setting.values, true),
            })?;
            Some((server, setting, fault))
        })
    })
}

fn fault<'a>(words: &[String], masters: &[&'a str]) -> Option<Fault<'a>> {
    let (option, arguments) = words.split_first()?;
    // Valkey takes both words.
    let option = option.to_lowercase().replace("primary", "master");
    let Some((_, form)) = FORMS.into_iter().find(|(name, _)| *name == option) else {
        return Some(Fault::Option(
            FORMS
                .into_iter()
                .map(|(name, _)| name)
                .find(|name| strsim::damerau_levenshtein(name, &option) <= 2),
        ));
    };
    let most = form.split(' ').count();
    if !(most - form.matches('[').count()..=most).contains(&arguments.len()) {
        return Some(Fault::Arguments(form));
    }
    // Sentinel reads the leading digits of a number.
    let is_positive = |value: &str| {
        value.trim_start_matches(['+', '0']).starts_with(|letter: char| letter.is_ascii_digit())
    };
    form.split(' ').zip(arguments).find_map(|(kind, value)| match kind {
        "MASTER" if !masters.contains(&value.as_str()) => {
            Some(Fault::Master(masters.first().copied().filter(|_| masters.len() == 1)))
        }
        "QUORUM" if !is_positive(value) => Some(Fault::Value("a quorum of at least 1")),
        "MILLISECONDS" if !is_positive(value) => {
            Some(Fault::Value("a positive number of milliseconds"))
        }
        "ID" if value.len() != 40 => Some(Fault::Value("an id of 40 characters")),
        "yes|no" if !["yes", "no"].contains(&value.to_lowercase().as_str()) => {
            Some(Fault::Value("yes or no"))
        }
        _ => None,
    })
}
