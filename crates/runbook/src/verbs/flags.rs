//! Parses arguments as `kubectl` does: flags in any position, `--name=value`, `-nvalue`, `-it`, and
//! `--` before a command.

use super::{CallError, duration};
use std::{slice, time::Duration};

/// The flags that every verb accepts.
///
/// All lists of flags use this notation. `name|n` is a flag with the short form `-n`. A trailing
/// `=` means that the flag takes a value. Any other flag is a switch, which may be given a value
/// only as `--name=value`.
pub(super) const GLOBAL_FLAGS: &str =
    "namespace|n= request-timeout= v|v= context= kubeconfig= cluster= server|s= user= token= as=";

/// The global flags that select another cluster or user.
pub(super) const CLUSTER_FLAGS: &[&str] =
    &["context", "kubeconfig", "cluster", "server", "user", "token", "as"];

/// The parsed arguments of a verb.
#[derive(Clone, Debug, Default)]
pub(super) struct Args {
    verb: String,
    /// The arguments that are not flags, in order.
    pub(super) positional: Vec<String>,
    /// The arguments after `--`. `None` if there is no `--`.
    pub(super) words_after_dashes: Option<Vec<String>>,
    /// The verb and its unparsed arguments, for calls that are passed to the real `kubectl`.
    pub(super) unparsed: Vec<String>,
    /// The long name and the value of each flag that was given, in order.
    flags: Vec<(&'static str, String)>,
}

/// Returns the verb, which is the first argument that is not a flag, and all other arguments.
pub(super) fn split_verb(words: &[String]) -> Result<(String, Vec<String>), CallError> {
    let mut index = 0;
    while let Some(word) = words.get(index).filter(|word| is_flag(word)) {
        let flag = find_flag(word, &[GLOBAL_FLAGS]).ok_or_else(|| unknown_flag(word, None))?;
        let value_is_next_word = flag.takes_value && flag.rest.is_empty();
        index += if value_is_next_word { 2 } else { 1 };
    }

    let Some(verb) = words.get(index) else {
        return Err(CallError::error("a verb is missing, such as get or exec"));
    };
    let other_words = [&words[..index], &words[index + 1..]].concat();
    Ok((verb.clone(), other_words))
}

/// A lone `-` is not a flag: it stands for standard input.
fn is_flag(word: &str) -> bool {
    word.starts_with('-') && word != "-"
}

/// A known flag at the start of an argument.
struct FlagMatch<'w> {
    long_name: &'static str,
    takes_value: bool,
    /// The part of the argument after the flag's name: `=web` in `--namespace=web`, `web` in
    /// `-nweb`, and `t` in `-it`.
    rest: &'w str,
}

/// Returns the first flag in the lists that the argument starts with.
fn find_flag<'w>(word: &'w str, flag_lists: &[&'static str]) -> Option<FlagMatch<'w>> {
    let mut definitions = flag_lists.iter().copied().flat_map(str::split_whitespace);
    definitions.find_map(|definition| match_flag(word, definition))
}

/// Matches an argument against the definition of one flag, such as `output|o=`.
fn match_flag<'w>(word: &'w str, definition: &'static str) -> Option<FlagMatch<'w>> {
    let names = definition.trim_end_matches('=');
    let (long_name, short_name) = match names.split_once('|') {
        Some((long_name, short_name)) => (long_name, Some(short_name)),
        None => (names, None),
    };

    let rest = match word.strip_prefix("--") {
        Some(after_dashes) => {
            let rest = after_dashes.strip_prefix(long_name)?;
            // `--all` must not match `--all-namespaces`.
            let is_whole_name = rest.is_empty() || rest.starts_with('=');
            if !is_whole_name {
                return None;
            }
            rest
        }
        None => word.strip_prefix('-')?.strip_prefix(short_name?)?,
    };
    Some(FlagMatch { long_name, takes_value: definition.ends_with('='), rest })
}

/// Returns the error for a flag that the built-in `kubectl` lacks. `verb` is `None` for a flag that
/// comes before the verb.
fn unknown_flag(word: &str, verb: Option<&str>) -> CallError {
    let flag = word.split_once('=').map_or(word, |(flag, _)| flag);
    let unsupported_flag = match verb {
        Some(verb) => format!("{flag} of kubectl {verb}"),
        None => flag.to_owned(),
    };
    CallError::Unsupported {
        what: unsupported_flag,
        instead: String::from("leave it out, or do it in a step"),
    }
}

fn unknown_docker_flag(word: &str, program_and_verb: &str) -> CallError {
    CallError::refused(
        format!("{program_and_verb} {word}"),
        "this flag is not supported in a procedure; leave it out",
    )
}

/// Where on a command line flags are recognised.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FlagPosition {
    Anywhere,
    /// Only before the first argument that is not a flag, as in `docker exec`.
    Leading,
}

impl Args {
    /// Parses the arguments of a `kubectl` verb that has these `flags` besides the global ones.
    pub(super) fn parse(
        verb: &str,
        words: &[String],
        flags: &'static str,
    ) -> Result<Self, CallError> {
        let unknown_flag_error = |word: &str| unknown_flag(word, Some(verb));
        Self::parse_with(
            verb,
            words,
            &[flags, GLOBAL_FLAGS],
            FlagPosition::Anywhere,
            unknown_flag_error,
        )
    }

    /// Parses the arguments of a Docker verb.
    ///
    /// A verb that `takes_command`, such as `exec`, has its flags end at the first other argument.
    /// So in `docker exec redis redis-cli -n 1`, the `-n` is left to `redis-cli`.
    pub(super) fn parse_docker(
        program_and_verb: &str,
        words: &[String],
        flags: &'static str,
        takes_command: bool,
    ) -> Result<Self, CallError> {
        let position = if takes_command { FlagPosition::Leading } else { FlagPosition::Anywhere };
        let unknown_flag_error = |word: &str| unknown_docker_flag(word, program_and_verb);
        let mut args =
            Self::parse_with(program_and_verb, words, &[flags], position, unknown_flag_error)?;

        // For Docker, `--` only ends the flags. The words after it are ordinary arguments.
        if let Some(after_dashes) = args.words_after_dashes.take() {
            args.positional.extend(after_dashes);
        }
        Ok(args)
    }

    /// Takes all the arguments as positional, even those that look like flags.
    pub(super) fn from_positional(words: &[String]) -> Self {
        Self { positional: words.to_vec(), ..Self::default() }
    }

    /// Parses the arguments of either program. `unknown_flag_error` builds the error for a flag
    /// that is in none of the lists.
    fn parse_with(
        verb: &str,
        words: &[String],
        flag_lists: &[&'static str],
        position: FlagPosition,
        unknown_flag_error: impl Fn(&str) -> CallError,
    ) -> Result<Self, CallError> {
        let mut args = Self {
            verb: verb.to_owned(),
            unparsed: [&[verb.to_owned()], words].concat(),
            ..Self::default()
        };

        let mut remaining = words.iter();
        while let Some(word) = remaining.next() {
            if word == "--" {
                args.words_after_dashes = Some(remaining.cloned().collect());
                break;
            }

            if is_flag(word) {
                args.add_flags(word, &mut remaining, flag_lists, &unknown_flag_error)?;
            } else {
                args.positional.push(word.clone());
                if position == FlagPosition::Leading {
                    args.positional.extend(remaining.cloned());
                    break;
                }
            }
        }
        Ok(args)
    }

    /// Records the flag in `word`, or each flag of a group such as `-it`. A flag that needs a value
    /// and has none in `word` takes the next of the `remaining` arguments.
    fn add_flags(
        &mut self,
        word: &str,
        remaining: &mut slice::Iter<'_, String>,
        flag_lists: &[&'static str],
        unknown_flag_error: impl Fn(&str) -> CallError,
    ) -> Result<(), CallError> {
        let mut word = word.to_owned();
        loop {
            let FlagMatch { long_name, takes_value, rest } =
                find_flag(&word, flag_lists).ok_or_else(|| unknown_flag_error(&word))?;

            let missing_value_error =
                || CallError::error(format!("flag needs an argument: {word}"));
            let value = match rest.strip_prefix('=') {
                // `--namespace=web`
                Some(value) => value,
                // `--namespace web`
                None if takes_value && rest.is_empty() => {
                    remaining.next().map(String::as_str).ok_or_else(missing_value_error)?
                }
                // `-nweb`
                None if takes_value => rest,
                // A switch, such as `--all`.
                None => "true",
            };
            self.flags.push((long_name, value.to_owned()));

            // In `-it` the rest is another flag, but in `-i=false` it is a value.
            let rest_is_value = takes_value || rest.starts_with('=');
            if rest_is_value || rest.is_empty() {
                return Ok(());
            }
            // Go on with the rest of the group: `-it` becomes `-t`.
            word = format!("-{rest}");
        }
    }

    /// Fails if a flag selects a cluster or a user. A runbook (the shell commands of a scenario)
    /// may act only on the cluster that the scenario runs on.
    pub(super) fn refuse_foreign_clusters(&self) -> Result<(), CallError> {
        match self.flags.iter().find(|(name, _)| CLUSTER_FLAGS.contains(name)) {
            Some((name, _)) => Err(CallError::Unsupported {
                what: format!("--{name}"),
                instead: String::from(
                    "a runbook works on the target of its scenario, leave the flag out",
                ),
            }),
            None => Ok(()),
        }
    }

    /// Returns a flag's value. If the flag is given several times, the last value counts.
    pub(super) fn value(&self, flag: &str) -> Option<&str> {
        self.flags.iter().rev().find(|(name, _)| *name == flag).map(|(_, value)| value.as_str())
    }

    /// Returns all values of a flag, in order.
    pub(super) fn values<'a>(&'a self, flag: &'a str) -> impl Iterator<Item = &'a str> {
        self.flags.iter().filter(move |(name, _)| *name == flag).map(|(_, value)| value.as_str())
    }

    /// Parses a flag's value. Returns `None` if the flag is not given.
    fn parse_value<T>(
        &self,
        flag: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, CallError> {
        let Some(text) = self.value(flag) else { return Ok(None) };
        parse(text).map(Some).map_err(|reason| {
            CallError::error(format!("invalid argument \"{text}\" for \"--{flag}\" flag: {reason}"))
        })
    }

    /// Returns whether a switch is on, or `default` if it is not given.
    pub(super) fn switch_or(&self, flag: &str, default: bool) -> Result<bool, CallError> {
        Ok(self.parse_value(flag, parse_go_bool)?.unwrap_or(default))
    }

    /// Returns a flag's value as an integer.
    pub(super) fn number(&self, flag: &str) -> Result<Option<i64>, CallError> {
        self.parse_value(flag, |text| {
            text.parse::<i64>().map_err(|_| format!("parsing \"{text}\": invalid syntax"))
        })
    }

    /// Returns a flag's value as a duration. A negative one counts as a week, as in `kubectl`.
    pub(super) fn duration(&self, flag: &str) -> Result<Option<Duration>, CallError> {
        self.parse_value(flag, |text| {
            duration::parse(text).map_err(|reason| format!("time: {reason}"))
        })
    }

    /// Returns the value of `--namespace`. Without that flag, it is the namespace named `default`.
    pub(super) fn namespace(&self) -> &str {
        self.value("namespace").unwrap_or("default")
    }

    /// Fails if the flag is given with a value that is not among the `supported` ones.
    pub(super) fn require_one_of(&self, flag: &str, supported: &[&str]) -> Result<(), CallError> {
        match self.value(flag) {
            Some(value) if !supported.contains(&value) => Err(CallError::Unsupported {
                what: format!("--{flag}={value} of kubectl {}", self.verb),
                instead: format!("it can be {}", supported.join(" or ")),
            }),
            _ => Ok(()),
        }
    }
}

fn parse_go_bool(text: &str) -> Result<bool, String> {
    match text {
        "true" | "1" | "t" | "T" | "TRUE" | "True" => Ok(true),
        "false" | "0" | "f" | "F" | "FALSE" | "False" => Ok(false),
        _ => Err(String::from("strconv.ParseBool: invalid syntax")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(ToOwned::to_owned).collect()
    }

    const FLAGS: &str = "stdin|i tty|t container|c= selector|l=";

    fn parse(line: &str) -> Args {
        let (verb, rest) = split_verb(&words(line)).expect("a verb");
        Args::parse(&verb, &rest, FLAGS).expect("it can be read")
    }

    #[test]
    fn flags_stand_anywhere_and_in_every_form() {
        for line in [
            "exec -n mcp redis-0 -it -c redis -- redis-cli -n 0 GET a",
            "-n mcp exec redis-0 -i -t --container=redis -- redis-cli -n 0 GET a",
            "--namespace=mcp exec -itcredis redis-0 -- redis-cli -n 0 GET a",
            "exec redis-0 -nmcp -i=true --tty=true --container redis -- redis-cli -n 0 GET a",
            "-n=mcp exec redis-0 -it -c=redis -- redis-cli -n 0 GET a",
        ] {
            let args = parse(line);
            assert_eq!(args.positional, ["redis-0"], "{line}");
            assert_eq!(
                (args.namespace(), args.value("container")),
                ("mcp", Some("redis")),
                "{line}"
            );
            assert!(
                args.switch_or("stdin", false).expect("a switch")
                    && args.switch_or("tty", false).expect("a switch"),
                "{line}"
            );
            assert_eq!(
                args.words_after_dashes.as_deref(),
                Some(&words("redis-cli -n 0 GET a")[..]),
                "{line}"
            );
        }
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn docker_passes_any_command_on(command in proptest::collection::vec("-{0,2}[a-z=é]{0,3}", 0..5)) {
            let args = Args::parse_docker("docker exec", &[words("-it redis"), command.clone()].concat(), FLAGS, true).expect("arguments");
            assert_eq!(args.positional[1..], command);
        }
    }

    #[test]
    fn what_is_not_known_is_refused_by_name() {
        let error = Args::parse("exec", &words("redis-0 --pod-running-timeout=3s"), FLAGS)
            .expect_err("unknown")
            .to_string();
        assert_eq!(
            error,
            "error: --pod-running-timeout of kubectl exec is not supported by redis-conformance; \
             leave it out, or do it in a step"
        );
        let error = parse("exec --context prod a")
            .refuse_foreign_clusters()
            .expect_err("foreign")
            .to_string();
        assert!(error.starts_with("error: --context is not supported"), "{error}");
        assert_eq!(
            split_verb(&[]).expect_err("nothing").to_string(),
            "error: a verb is missing, such as get or exec"
        );
        let error = split_verb(&words("--frob get")).expect_err("unknown").to_string();
        assert!(error.starts_with("error: --frob is not supported"), "{error}");
    }

    #[test]
    fn a_value_that_is_missing_or_wrong_is_reported() {
        assert_eq!(
            Args::parse("exec", &words("a -c"), FLAGS).expect_err("no value").to_string(),
            "error: flag needs an argument: -c"
        );
        assert!(parse("exec -i=perhaps a").switch_or("stdin", false).is_err());
        assert!(parse("exec -c x a").number("container").is_err());
    }
}
