//! Reads arguments as `kubectl` does: flags in any position, `--name=value`, `-nvalue`, `-it`, and
//! `--` before a command.

use super::{Halt, duration};
use std::time::Duration;

/// Flags that every verb has. `name|n` has a short form. A flag with `=` behind it takes a value;
/// any other stands alone, or has its value behind `=`.
pub(super) const EVERYWHERE: &str =
    "namespace|n= request-timeout= v|v= context= kubeconfig= cluster= server|s= user= token= as=";

/// Those of them that choose another cluster or another caller.
pub(super) const FOREIGN: &[&str] =
    &["context", "kubeconfig", "cluster", "server", "user", "token", "as"];

/// The arguments of a verb.
#[derive(Clone, Debug, Default)]
pub(super) struct Args {
    verb: String,
    /// What is no flag, in order.
    pub(super) words: Vec<String>,
    /// What stands behind `--`.
    pub(super) command: Option<Vec<String>>,
    /// The verb and its arguments as they came, for those that are handed on.
    pub(super) raw: Vec<String>,
    given: Vec<(&'static str, String)>,
}

/// Takes the verb out of the words: the first that is no flag.
pub(super) fn split_verb(words: &[String]) -> Result<(String, Vec<String>), Halt> {
    let mut at = 0;
    while let Some(word) = words.get(at).filter(|word| word.starts_with('-') && word.len() > 1) {
        let (_, takes_value, rest) =
            find(word, &[EVERYWHERE]).ok_or_else(|| unknown_flag(word, ""))?;
        at += if takes_value && rest.is_empty() { 2 } else { 1 };
    }
    let verb =
        words.get(at).ok_or_else(|| Halt::error("a verb is missing, such as get or exec"))?;
    Ok((verb.clone(), [&words[..at], &words[at + 1..]].concat()))
}

/// The flag that a word begins with: its long name, whether it takes a value, and what stands
/// behind it in the word.
fn find<'w>(word: &'w str, flags: &[&'static str]) -> Option<(&'static str, bool, &'w str)> {
    flags.iter().copied().flat_map(str::split_whitespace).find_map(|flag| {
        let names = flag.trim_end_matches('=');
        let (long, short) = names.split_once('|').unwrap_or((names, ""));
        let rest = match word.strip_prefix("--") {
            Some(word) => {
                word.strip_prefix(long).filter(|rest| rest.is_empty() || rest.starts_with('='))
            }
            None => word.strip_prefix('-')?.strip_prefix(short).filter(|_| !short.is_empty()),
        };
        rest.map(|rest| (long, names != flag, rest))
    })
}

fn unknown_flag(word: &str, verb: &str) -> Halt {
    let flag = word.split_once('=').map_or(word, |(flag, _)| flag);
    let what = if verb.is_empty() { flag.to_owned() } else { format!("{flag} of kubectl {verb}") };
    Halt::NotCarriedOut { what, instead: String::from("leave it out, or do it in a step") }
}

impl Args {
    /// Reads the words of a verb that has these flags besides the common ones.
    pub(super) fn parse(verb: &str, words: &[String], flags: &'static str) -> Result<Self, Halt> {
        Self::of(verb, words, &[flags, EVERYWHERE], false, |flag| unknown_flag(flag, verb))
    }

    /// Reads the words of a command of Docker. If it `takes_command`, its flags end at the first
    /// other word.
    pub(super) fn of_docker(
        command: &str,
        words: &[String],
        flags: &'static str,
        takes_command: bool,
    ) -> Result<Self, Halt> {
        let unknown = |flag: &str| {
            Halt::refused(
                format!("{command} {flag}"),
                "this flag is not supported in a procedure; leave it out",
            )
        };
        let mut args = Self::of(command, words, &[flags], takes_command, unknown)?;
        args.words.extend(args.command.take().into_iter().flatten());
        Ok(args)
    }

    /// Words among which no flag is looked for.
    pub(super) fn of_words(words: &[String]) -> Self {
        Self { words: words.to_vec(), ..Self::default() }
    }

    fn of(
        verb: &str,
        words: &[String],
        flags: &[&'static str],
        takes_command: bool,
        unknown: impl Fn(&str) -> Halt,
    ) -> Result<Self, Halt> {
        let mut args = Self {
            verb: verb.to_owned(),
            raw: [&[verb.to_owned()], words].concat(),
            ..Self::default()
        };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if word == "--" {
                args.command = Some(words.cloned().collect());
                break;
            }
            if !word.starts_with('-') || word == "-" {
                args.words.push(word.clone());
                if takes_command {
                    args.words.extend(words.by_ref().cloned());
                }
                continue;
            }
            let mut word = word.clone();
            loop {
                let (flag, takes_value, rest) = find(&word, flags).ok_or_else(|| unknown(&word))?;
                let missing = || Halt::error(format!("flag needs an argument: {word}"));
                let value = match rest.strip_prefix('=') {
                    Some(value) => value,
                    None if takes_value && rest.is_empty() => {
                        words.next().map(String::as_str).ok_or_else(missing)?
                    }
                    None if takes_value => rest,
                    None => "true",
                };
                args.given.push((flag, value.to_owned()));
                // `-it`: the next letter is a flag too; `-i=false` is a value.
                if takes_value || rest.is_empty() || rest.starts_with('=') {
                    break;
                }
                word = format!("-{rest}");
            }
        }
        Ok(args)
    }

    /// Refuses what names a cluster or a caller: a runbook works on the target of its scenario.
    pub(super) fn refuse_foreign_clusters(&self) -> Result<(), Halt> {
        match self.given.iter().find(|(name, _)| FOREIGN.contains(name)) {
            Some((name, _)) => Err(Halt::NotCarriedOut {
                what: format!("--{name}"),
                instead: String::from(
                    "a runbook works on the target of its scenario, leave the flag out",
                ),
            }),
            None => Ok(()),
        }
    }

    /// A flag's value; the last where it is given twice.
    pub(super) fn one(&self, flag: &str) -> Option<&str> {
        self.given.iter().rev().find(|(name, _)| *name == flag).map(|(_, value)| value.as_str())
    }

    /// All values of a flag, in order.
    pub(super) fn all<'a>(&'a self, flag: &'a str) -> impl Iterator<Item = &'a str> {
        self.given.iter().filter(move |(name, _)| *name == flag).map(|(_, value)| value.as_str())
    }

    /// What a flag's value is read as; the error is in the reader's words.
    fn read<T>(
        &self,
        flag: &str,
        read: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Halt> {
        let Some(text) = self.one(flag) else { return Ok(None) };
        read(text).map(Some).map_err(|why| {
            Halt::error(format!("invalid argument \"{text}\" for \"--{flag}\" flag: {why}"))
        })
    }

    /// Whether a switch is on; `otherwise` where it is not given.
    pub(super) fn is(&self, flag: &str, otherwise: bool) -> Result<bool, Halt> {
        let given = self.read(flag, |text| match text {
            "true" | "1" | "t" | "T" | "TRUE" | "True" => Ok(true),
            "false" | "0" | "f" | "F" | "FALSE" | "False" => Ok(false),
            _ => Err(String::from("strconv.ParseBool: invalid syntax")),
        });
        Ok(given?.unwrap_or(otherwise))
    }

    /// A flag's value as a whole number.
    pub(super) fn number(&self, flag: &str) -> Result<Option<i64>, Halt> {
        self.read(flag, |text| {
            text.parse::<i64>().map_err(|_| format!("parsing \"{text}\": invalid syntax"))
        })
    }

    /// A flag's value as a time; below zero (`-1s`) counts as a week, as in `kubectl`.
    pub(super) fn time(&self, flag: &str) -> Result<Option<Duration>, Halt> {
        self.read(flag, |text| duration::parse(text).map_err(|why| format!("time: {why}")))
    }

    /// The namespace that is meant: `default` where none is.
    pub(super) fn namespace(&self) -> &str {
        self.one("namespace").unwrap_or("default")
    }

    /// Refuses a flag unless its value is one of these.
    pub(super) fn only(&self, flag: &str, values: &[&str]) -> Result<(), Halt> {
        match self.one(flag) {
            Some(other) if !values.contains(&other) => Err(Halt::NotCarriedOut {
                what: format!("--{flag}={other} of kubectl {}", self.verb),
                instead: format!("it can be {}", values.join(" or ")),
            }),
            _ => Ok(()),
        }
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
            assert_eq!(args.words, ["redis-0"], "{line}");
            assert_eq!((args.namespace(), args.one("container")), ("mcp", Some("redis")), "{line}");
            assert!(
                args.is("stdin", false).expect("a switch")
                    && args.is("tty", false).expect("a switch"),
                "{line}"
            );
            assert_eq!(args.command.as_deref(), Some(&words("redis-cli -n 0 GET a")[..]), "{line}");
        }
    }

    proptest::proptest! {
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn docker_passes_any_command_on(command in proptest::collection::vec("-{0,2}[a-z=é]{0,3}", 0..5)) {
            let args = Args::of_docker("docker exec", &[words("-it redis"), command.clone()].concat(), FLAGS, true).expect("arguments");
            assert_eq!(args.words[1..], command);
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
        assert!(parse("exec -i=perhaps a").is("stdin", false).is_err());
        assert!(parse("exec -c x a").number("container").is_err());
    }
}
