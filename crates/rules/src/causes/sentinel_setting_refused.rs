//! Rule: a `sentinel` line has a wrong option, master name or value, so Sentinel does not start.
//!
//! Start scripts often fill in parts of the config. A mistake is reported only if the wrong words
//! are written literally in the manifests, so that no script can correct them.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{
    Edit, FactSource, Place,
    roles::{Server, Setting},
};
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "sentinel-setting-refused",
    title: "Sentinel refuses a line of its config file",
    category: Category::Sentinel,
    explanation: "A Sentinel exits at a `sentinel` line with an unknown option, wrong arguments, \
                  or a master that it does not monitor.",
    fix: "Correct the line. An option for a master needs the name that `sentinel monitor` gives \
          it.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: |\n  sentinel monitor m 10.0.0.1 6379 2\n  sentinel parallel-syncs other 1",
        "sentinel.conf: |\n  sentinel parallel-syncs m 1\n  sentinel monitor m 10.0.0.1 6379 2",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// The options that Sentinel 7 takes in its config file, with their arguments.
const OPTION_FORMS: [(&str, &str); 24] = [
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

/// An unknown option within this edit distance of a known one counts as a typo.
const MAX_TYPO_DISTANCE: usize = 2;
const SENTINEL_ID_LENGTH: usize = 40;

/// The reason why Sentinel refuses a line.
enum LineMistake<'a> {
    /// `intended` is a known option with a similar name.
    UnknownOption { intended: Option<&'static str> },
    /// `form` lists the arguments that the option takes.
    ArgumentCount { form: &'static str },
    /// `expected` describes a valid value.
    InvalidValue { expected: &'static str },
    /// `intended` is the monitored master, if there is exactly one.
    UnknownMaster { intended: Option<&'a str> },
}

/// A `sentinel` line that keeps a Sentinel from starting.
struct RefusedSetting<'a> {
    server: &'a Server,
    /// Its values are the words after `sentinel`: the option, then the option's arguments.
    setting: &'a Setting,
    mistake: LineMistake<'a>,
}

impl RefusedSetting<'_> {
    fn option(&self) -> &str {
        &self.setting.values[0]
    }

    /// Returns the master's name. Call it only for an option whose first argument is such a name.
    fn master_name(&self) -> &str {
        &self.setting.values[1]
    }

    /// Describes the mistake, without quoting an argument that may be a password.
    fn reason(&self) -> String {
        let option = self.option();
        match self.mistake {
            LineMistake::UnknownOption { .. } => format!("it has no option {option}"),
            LineMistake::ArgumentCount { .. } => {
                format!("{option} has the wrong number of arguments")
            }
            LineMistake::InvalidValue { expected } => format!("{option} needs {expected}"),
            LineMistake::UnknownMaster { .. } => {
                let may_be_password = option.eq_ignore_ascii_case("auth-pass");
                let name = if may_be_password { "another name" } else { self.master_name() };
                format!("{option} is set for {name}, and it monitors no such master")
            }
        }
    }

    fn advice(&self) -> String {
        let option = self.option();
        match self.mistake {
            LineMistake::UnknownOption { intended: Some(name) } => format!("Correct it to {name}."),
            LineMistake::UnknownOption { intended: None } => "Remove the line.".to_owned(),
            LineMistake::ArgumentCount { form } => {
                format!("Give {option} exactly these, and no comment: {form}.")
            }
            LineMistake::InvalidValue { expected } => format!("Give {option} {expected}."),
            LineMistake::UnknownMaster { intended: Some(name) } => {
                format!("Name the monitored master, {name}.")
            }
            LineMistake::UnknownMaster { intended: None } => RULE.fix.to_owned(),
        }
    }
}

/// Explains a crash, if the log shows that Sentinel refused the line with the mistake.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let refused = find_refused_setting(context.facts)?;
    let line_start = format!("sentinel {}", refused.option());
    let crash = super::container_does_not_start::explain_refused_line(context, &line_start)?;
    Some(crash.at(refused.setting.place.clone()).fix(refused.advice()))
}

/// Warns about the first line that Sentinel would refuse.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let refused = find_refused_setting(facts)?;
    let server = refused.server;

    // Each source is certain if its condition holds. Otherwise the finding assumes its text.
    let line_source = FactSource::written_if(
        server.id.image.is_official() && !may_rewrite_config(facts, server),
        "Sentinel gets the line as it is written",
    );
    // An unknown option that is no typo of a known one may exist in another version.
    let may_be_valid_in_other_version =
        matches!(refused.mistake, LineMistake::UnknownOption { intended: None });
    let version_source = FactSource::written_if(
        !may_be_valid_in_other_version,
        "this version has only the options of Sentinel 7",
    );

    let why = format!("Sentinel would not start: {}", refused.reason());
    let explanation = Explanation::new(server, why).at(refused.setting.place.clone());
    let less_certain_source = line_source.max(version_source);
    Some(explanation.fix(refused.advice()).mark_as_failure(less_certain_source))
}

/// Corrects a misspelt option or master name, if the intended one is known.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let refused = find_refused_setting(facts)?;
    let place = &refused.setting.place;
    // `Edit::replace` takes the text after which to search, the old text and the new text.
    let edit = match refused.mistake {
        LineMistake::UnknownOption { intended } => {
            Edit::replace(place, "", refused.option(), intended?)
        }
        LineMistake::UnknownMaster { intended } => {
            Edit::replace(place, refused.option(), refused.master_name(), intended?)
        }
        LineMistake::ArgumentCount { .. } | LineMistake::InvalidValue { .. } => return None,
    };
    Some(vec![edit])
}

fn may_rewrite_config(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    facts.may_run(server, |command| ["sed", "awk", "perl"].contains(&command.program()))
}

/// Returns the first line of any Sentinel that is wrong regardless of what a script fills in.
fn find_refused_setting<'a>(facts: &ManifestFacts<'a>) -> Option<RefusedSetting<'a>> {
    facts.sentinels().into_iter().find_map(|sentinel| find_in_server(facts, &sentinel.server))
}

fn find_in_server<'a>(facts: &ManifestFacts<'_>, server: &'a Server) -> Option<RefusedSetting<'a>> {
    let settings = server.config.settings("sentinel");
    let source_lines = SourceLines::new(facts, server);

    // The words `monitor NAME` of each `sentinel monitor` line.
    let monitors: Vec<&[String]> = settings
        .iter()
        .filter_map(|setting| setting.values.get(..2))
        .filter(|words| words[0].eq_ignore_ascii_case("monitor"))
        .collect();
    let mut masters: Vec<&str> = monitors.iter().map(|words| words[1].as_str()).collect();
    masters.dedup();

    // A master's name is certainly wrong only if all monitored names are known. They are not after
    // `sentinel monitor $NAME …`, for example.
    let knows_all_masters = !server.config.has_unknown_lines()
        && monitors.iter().all(|words| source_lines.has_literal_words(words))
        && !may_monitor_other_master(facts, server, &masters);

    for setting in settings {
        let words = &setting.values;
        let Some(mistake) = find_mistake(words, &masters) else { continue };
        // The first word is the option. For an option of a master, the second is that master's
        // name.
        let is_certain = match mistake {
            LineMistake::UnknownOption { .. } => source_lines.has_literal_words(&words[..1]),
            LineMistake::UnknownMaster { .. } => {
                knows_all_masters && source_lines.has_literal_words(&words[..2])
            }
            LineMistake::ArgumentCount { .. } | LineMistake::InvalidValue { .. } => {
                source_lines.has_literal_line(words)
            }
        };
        if is_certain {
            return Some(RefusedSetting { server, setting, mistake });
        }
    }
    None
}

/// Whether a script or mounted file has a `sentinel monitor` line for a master not in `masters`.
fn may_monitor_other_master(facts: &ManifestFacts<'_>, server: &Server, masters: &[&str]) -> bool {
    let scripts = facts.scripts(server);
    for line in scripts.iter().flat_map(|script| script.lines_with("sentinel monitor")) {
        if let Some((_, arguments)) = line.split_once("sentinel monitor ")
            && !masters.iter().any(|name| arguments.trim_start().starts_with(name))
        {
            return true;
        }
    }
    false
}

/// The commands and mounted files of a Sentinel as they are written, before variables are expanded.
struct SourceLines {
    lines: Vec<(String, Place)>,
    /// A program such as `sed` may replace placeholders like `__NAME__`.
    may_be_rewritten: bool,
}

impl SourceLines {
    fn new(facts: &ManifestFacts<'_>, server: &Server) -> Self {
        Self {
            lines: facts.command_and_file_lines(server),
            may_be_rewritten: may_rewrite_config(facts, server),
        }
    }

    /// Whether `sentinel WORDS…` is written literally.
    fn has_literal_words(&self, words: &[String]) -> bool {
        !self.literal_matches(words).is_empty()
    }

    /// Whether `sentinel WORDS…` is written literally in a line without variables. A variable may
    /// stand for no word or for several, which changes the arguments.
    fn has_literal_line(&self, words: &[String]) -> bool {
        self.literal_matches(words).iter().any(|line| !line.contains(['$', '`']))
    }

    /// Returns the lines with `sentinel WORDS…`, or none if one of the words may be a placeholder.
    fn literal_matches(&self, words: &[String]) -> Vec<&str> {
        let text = format!("sentinel {}", words.join(" "));
        if text.chars().any(|c| self.may_mark_placeholder(c)) {
            return Vec::new();
        }

        let text = text.to_lowercase();
        let lines = self.lines.iter().map(|(line, _)| line.as_str());
        lines.filter(|line| normalize(line).contains(&text)).collect()
    }

    /// Whether the character may belong to a placeholder. `$NAME` always is one. `__NAME__` or
    /// `<name>` is one only if a program such as `sed` may replace it.
    fn may_mark_placeholder(&self, c: char) -> bool {
        let is_shell_syntax = "${`".contains(c);
        let is_template_syntax = c.is_uppercase() || "_<%@".contains(c);
        is_shell_syntax || (self.may_be_rewritten && is_template_syntax)
    }
}

/// Returns the line in lower case, with single spaces between its words.
fn normalize(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase()
}

/// Validates the words after `sentinel`. `masters` are the names of the monitored masters.
fn find_mistake<'a>(words: &[String], masters: &[&'a str]) -> Option<LineMistake<'a>> {
    let (option, arguments) = words.split_first()?;
    // Valkey accepts both "primary" and "master".
    let option = option.to_lowercase().replace("primary", "master");
    let Some((_, form)) = OPTION_FORMS.into_iter().find(|(name, _)| *name == option) else {
        let intended = OPTION_FORMS
            .into_iter()
            .map(|(name, _)| name)
            .find(|name| strsim::damerau_levenshtein(name, &option) <= MAX_TYPO_DISTANCE);
        return Some(LineMistake::UnknownOption { intended });
    };

    // An argument in brackets is optional.
    let max_arguments = form.split(' ').count();
    let min_arguments = max_arguments - form.matches('[').count();
    if !(min_arguments..=max_arguments).contains(&arguments.len()) {
        return Some(LineMistake::ArgumentCount { form });
    }

    form.split(' ').zip(arguments).find_map(|(kind, value)| check_argument(kind, value, masters))
}

/// Validates one argument. `kind` is its word in [`OPTION_FORMS`].
fn check_argument<'a>(kind: &str, value: &str, masters: &[&'a str]) -> Option<LineMistake<'a>> {
    let expected = match kind {
        "MASTER" if !masters.contains(&value) => {
            let intended = if let [only] = masters { Some(*only) } else { None };
            return Some(LineMistake::UnknownMaster { intended });
        }
        "QUORUM" if !is_positive(value) => "a quorum of at least 1",
        "MILLISECONDS" if !is_positive(value) => "a positive number of milliseconds",
        "ID" if value.len() != SENTINEL_ID_LENGTH => "an id of 40 characters",
        "yes|no" if !["yes", "no"].contains(&value.to_lowercase().as_str()) => "yes or no",
        _ => return None,
    };
    Some(LineMistake::InvalidValue { expected })
}

/// Whether Sentinel reads the value as a positive number. It reads only the leading digits, so `5s`
/// is positive, and `0` and `-1` are not.
fn is_positive(value: &str) -> bool {
    value.trim_start_matches(['+', '0']).starts_with(|c: char| c.is_ascii_digit())
}
