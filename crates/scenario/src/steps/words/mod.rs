//! The typed parameters of steps. They are plain data, and run nothing.
//!
//! A form is one way to write a parameter in a Gherkin step, such as `each replica`. Most types
//! list their forms with the `forms!` macro: each line maps a Cucumber expression to the value that
//! it stands for. [`StepCheck`] combines four of these types into the general checking step, such
//! as `the length of the answer is at least 3 within 5 seconds`.

mod amount;
mod command;
mod grammar;
mod meaning;

pub(super) use amount::{ExpectedValue, ImplicitUnit, SuffixConvention};
pub(super) use command::{CommandScope, ReplyLayout, StepCommand};
use cucumber::Parameter;
use grammar::Grammar;
pub use grammar::ParameterType;
pub(crate) use grammar::unescaped;
pub(super) use meaning::{AbsenceMarker, NO_SUCH_KEY, ValueMeaning};
use redis_conformance_manifest::applications;
use redis_conformance_survival::{run, run::RedisFaultKind};
use redis_conformance_traffic::WorkloadKind;
use std::{str::FromStr, time};

/// The pattern of a text in double or single quotes. It is a macro so that `concat!` can use it.
macro_rules! quoted {
    () => {
        r#""(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'"#
    };
}

/// The types that Cucumber itself defines.
pub const CUCUMBER_TYPES: [&str; 5] = ["string", "int", "float", "word", ""];

/// Every type of parameter.
pub static GRAMMAR: Grammar = Grammar(&[
    type_with_pattern::<String>("string", quoted!()),
    type_with_pattern::<i64>("int", "-?[0-9]+"),
    type_with_pattern::<f64>("float", "[-+.eE0-9]+"),
    type_with_pattern::<String>("word", "[^ ]+"),
    type_with_pattern::<String>("", ".*"),
    type_with_pattern::<Duration>(Duration::NAME, Duration::REGEX),
    type_with_pattern::<ExpectedValue>(
        "value",
        concat!(
            quoted!(),
            "|-?[0-9][0-9.]*(?:[A-Za-z%]*| \
             (?:ms|s|seconds?|minutes?|hours?|days?|bytes?|percent|[kKmMgGtT]i?[bB]))"
        ),
    ),
    Victim::TYPE,
    Fault::TYPE,
    Data::TYPE,
    Amount::TYPE,
    Use::TYPE,
    Addressee::TYPE,
    LoginOverride::TYPE,
    Repetition::TYPE,
    Expectation::TYPE,
    Rate::TYPE,
    AnswerPart::TYPE,
    CheckSubject::TYPE,
    CheckComparison::TYPE,
    Wait::TYPE,
]);

/// Defines a type that has a regular expression instead of forms, and is valid if it parses as `T`.
const fn type_with_pattern<T: FromStr<Err: ToString>>(
    name: &'static str,
    pattern: &'static str,
) -> ParameterType {
    ParameterType {
        name,
        forms: &[],
        named: &[],
        pattern,
        validate: |text| {
            text.parse::<T>().map(drop).map_err(|error| format!("{text}: {}", error.to_string()))
        },
    }
}

/// The data that clients write for the word `streams`. It has a consumer group, and entries
/// that were delivered and never acknowledged.
pub(super) const STREAMS: run::ClientData =
    run::ClientData { kind: WorkloadKind::Streams, keys: &[(0, "stream:")] };

/// Makes a type a step parameter, which is parsed from one of these forms.
///
/// ```text
/// forms!(Addressee = "addressee", next {
///     "each replica" => Self::EachReplica,
///     "the Service {string}" names "Service" => Self::Service(next.string()),
/// });
/// ```
///
/// Steps then write the parameter as `{addressee}`. `next` is a reader for the arguments within the
/// form that has matched. Each call, such as `next.string()`, consumes one of them.
///
/// `names "Service"` says which kind of thing the string of a form names. The dry run, the `gate`
/// subcommand and the start of applications use that to learn which objects a step needs.
macro_rules! forms {
    ($name:ident = $id:literal, $next:ident {
        $($form:literal $(names $kind:literal)? => $value:expr,)*
    }) => {
        impl $name {
            const TYPE: ParameterType = ParameterType {
                name: $id,
                forms: &[$($form),*],
                named: &[$($(($form, $kind),)?)*],
                pattern: "",
                validate: |text| text.parse::<Self>().map(drop),
            };
        }

        impl Parameter for $name {
            const NAME: &'static str = $id;
            // This stays empty, because the `codegen` module takes the pattern from `GRAMMAR`.
            const REGEX: &'static str = "";
        }

        impl FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                let mut forms = Self::TYPE.forms.iter();
                let matched = forms.find_map(|form| Some((*form, GRAMMAR.read(form, text)?)));
                let (form, $next) = &mut matched.ok_or_else(|| format!("{text:?} is no {}", $id))?;

                Ok(match *form {
                    $($form => $value,)*
                    // This cannot happen, because the arms above list every form.
                    other => return Err(format!("{other} has no meaning: {:?}", $next)),
                })
            }
        }
    };
}

/// Defines a parameter that is one of several fixed texts, as a wrapper around the value.
macro_rules! one_of {
    ($name:ident($inner:ty) = $id:literal { $($form:literal => $value:expr,)* }) => {
        #[derive(Clone, Copy, Debug)]
        pub(super) struct $name(pub(super) $inner);

        forms!($name = $id, next { $($form => Self($value),)* });
    };
}

// The purpose for which applications use a Redis.
one_of!(Use(applications::Use) = "use" {
    "cache" => applications::Use::Cache,
    "queue" => applications::Use::Queue,
    "store" => applications::Use::Store,
});

// The server that a fault hits.
one_of!(Victim(run::Victim) = "victim" {
    "Redis" => run::Victim::Redis,
    "the master" => run::Victim::Master,
    "the old master" => run::Victim::OldMaster,
    "a replica" => run::Victim::Replica,
    "a Sentinel" => run::Victim::Sentinel,
});

one_of!(Fault(RedisFaultKind) = "fault" {
    "killed" => RedisFaultKind::Kill,
    "terminated" => RedisFaultKind::Terminate,
    "deleted" => RedisFaultKind::Delete,
    "force-deleted" => RedisFaultKind::ForceDelete,
    "frozen" => RedisFaultKind::Freeze,
    "stopped" => RedisFaultKind::Stop,
    "isolated" => RedisFaultKind::Isolate,
});

// The kind of data that the test clients write.
one_of!(Data(run::ClientData) = "data" {
    "keys" => run::ClientData::STRINGS,
    "streams" => STREAMS,
    "keys and streams" => run::ClientData::MIXED,
});

// Whether all acknowledged writes are expected to be lost, or none.
one_of!(Amount(bool) = "amount" {
    "no" => false,
    "all" => true,
});

/// The recipient of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Addressee {
    /// The current master. On a Cluster, that is the master which owns the command's key.
    Master,
    OldMaster,
    EachMaster,
    EachReplica,
    EachRedis,
    EachSentinel,
    /// The Redis workload or pod with this name.
    Named(String),
    Service(String),
    Workload(String),
}

forms!(Addressee = "addressee", next {
    "the master" => Self::Master,
    "Redis" => Self::Master,
    "the old master" => Self::OldMaster,
    "each master" => Self::EachMaster,
    "each replica" => Self::EachReplica,
    "each Redis" => Self::EachRedis,
    "each Sentinel" => Self::EachSentinel,
    "Redis {string}" names "Redis" => Self::Named(next.string()),
    "the Service {string}" names "Service" => Self::Service(next.string()),
    "the workload {string}" names "workload" => Self::Workload(next.string()),
});

/// How a connection differs from that of the deployment's own clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LoginOverride {
    /// It does not differ.
    Usual,
    /// It selects this database.
    Database(usize),
    /// It logs in with these credentials. With neither, it does not log in.
    As { user: Option<String>, password: Option<String> },
}

const MAX_DATABASE: usize = 65_535;

forms!(LoginOverride = "login", next {
    "" => Self::Usual,
    " in database {int}" => Self::Database(next.count(0, MAX_DATABASE)?),
    " without a password" => Self::As { user: None, password: None },
    " with the password {string}" => Self::As { user: None, password: Some(next.string()) },
    " as {string} with the password {string}" => Self::As {
        user: Some(next.string()),
        password: Some(next.string()),
    },
});

/// The maximum number of requests that one step sends, and of keys that it reads.
pub(super) const MAX_REQUESTS: usize = 10_000;
const MAX_CONCURRENT_REQUESTS: usize = 1000;

/// How often a request is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Repetition {
    /// This many times, one after the other.
    Times(usize),
    /// This many times concurrently.
    AtOnce(usize),
    /// Once for each key that matches this `SCAN` pattern.
    EachKey(String),
}

forms!(Repetition = "repetition", next {
    "" => Self::Times(1),
    " {int} times" => Self::Times(next.count(1, MAX_REQUESTS)?),
    " {int} times at once" => Self::AtOnce(next.count(1, MAX_CONCURRENT_REQUESTS)?),
    " for each key that matches {string}" => Self::EachKey(next.string()),
});

/// A text without which the answer to a numbered request is no success.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Expectation(pub(super) Option<String>);

forms!(Expectation = "expectation", next {
    "" => Self(None),
    ", whose answer contains {string}" => Self(Some(next.string())),
});

const MAX_REQUESTS_PER_SECOND: usize = 1000;

/// The requests per second, if the step states them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rate(pub(super) Option<u32>);

forms!(Rate = "rate", next {
    "" => Self(None),
    ", {int} times a second" => Self(next.count(1, MAX_REQUESTS_PER_SECOND)?.try_into().ok()),
});

/// The part of an answer that a check compares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AnswerPart {
    Whole,
    /// A JSON pointer or a name.
    Field(String),
    Header(String),
    Duration,
    Length,
}

forms!(AnswerPart = "part", next {
    "" => Self::Whole,
    "the field {string} of " => Self::Field(next.string()),
    "the header {string} of " => Self::Header(next.string()),
    "the duration of " => Self::Duration,
    "the length of " => Self::Length,
});

/// The thing that a check examines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CheckSubject {
    /// The answers to the last request.
    Answers(AnswerSelection),
    Reading(Reading),
}

/// Selects the answers that must satisfy the comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AnswerSelection {
    Each,
    First,
    Last,
    /// The minimum and the maximum number of answers that may satisfy the comparison.
    Count(usize, usize),
    /// The check compares the number of answers, and not their content.
    Number,
}

/// Something that a check reads by itself, without an earlier request. Reading it changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// The name of a Redis setting, and the servers to read it from.
    Setting(String, Addressee),
    Log(Addressee),
    /// The Kubernetes object with this name.
    Object(String),
    /// The container of Redis in the manifests.
    Container,
    File(String),
}

forms!(CheckSubject = "subject", next {
    "the answer" => Self::Answers(AnswerSelection::Each),
    "each answer" => Self::Answers(AnswerSelection::Each),
    "the first answer" => Self::Answers(AnswerSelection::First),
    "the last answer" => Self::Answers(AnswerSelection::Last),
    "{int} of the answers" => {
        let count = next.count(0, MAX_REQUESTS)?;
        Self::Answers(AnswerSelection::Count(count, count))
    },
    "at least {int} of the answers" => {
        Self::Answers(AnswerSelection::Count(next.count(1, MAX_REQUESTS)?, usize::MAX))
    },
    "at most {int} of the answers" => Self::Answers(AnswerSelection::Count(0, next.count(0, MAX_REQUESTS)?)),
    "none of the answers" => Self::Answers(AnswerSelection::Count(0, 0)),
    "the number of answers" => Self::Answers(AnswerSelection::Number),
    "the setting {string} of {addressee}" => {
        Self::Reading(Reading::Setting(next.string(), next.parse()?))
    },
    "the log of {addressee}" => Self::Reading(Reading::Log(next.parse()?)),
    "the object {string}" names "object" => Self::Reading(Reading::Object(next.string())),
    "the Redis container" => Self::Reading(Reading::Container),
    "the file {string}" names "file" => Self::Reading(Reading::File(next.string())),
});

/// The condition that a check puts on its subject.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum CheckComparison {
    Is(ExpectedValue),
    IsNot(ExpectedValue),
    Contains(String),
    Lacks(String),
    Matches(String),
    /// An inclusive range: the lower end and the upper end. `None` leaves that end open.
    Range(Option<ExpectedValue>, Option<ExpectedValue>),
    Present,
    Absent,
    /// `has "x" at "/a"`: the expected value, and the JSON pointer to it.
    HasAt(ExpectedValue, String),
    Success,
    /// An error that contains this text. With an empty text, any error will do.
    Error(String),
    Status(usize),
    NoAnswer,
}

forms!(CheckComparison = "comparison", next {
    "is {value}" => Self::Is(next.parse()?),
    "is not {value}" => Self::IsNot(next.parse()?),
    "contains {string}" => Self::Contains(search_text(next.string())?),
    "does not contain {string}" => Self::Lacks(search_text(next.string())?),
    "matches {string}" => Self::Matches(next.string()),
    "is at least {value}" => Self::Range(Some(next.parse::<ExpectedValue>()?.into_number()?), None),
    "is at most {value}" => Self::Range(None, Some(next.parse::<ExpectedValue>()?.into_number()?)),
    "is between {value} and {value}" => {
        let (low, high) = next.parse::<ExpectedValue>()?.range_up_to(next.parse()?)?;
        Self::Range(Some(low), Some(high))
    },
    "is present" => Self::Present,
    "is absent" => Self::Absent,
    "has {string} at {string}" => {
        Self::HasAt(ExpectedValue::text(next.string()), json_pointer(next.string())?)
    },
    "is a success" => Self::Success,
    "is an error" => Self::Error(String::new()),
    "is the error {string}" => Self::Error(next.string()),
    "has status {int}" => Self::Status(next.count(0, 999)?),
    "does not arrive" => Self::NoAnswer,
});

impl CheckComparison {
    /// Returns the positive form of a negative comparison, such as `Is` for `IsNot`. `None` if the
    /// comparison is not negative.
    pub(super) fn positive_form(&self) -> Option<Self> {
        match self {
            Self::IsNot(value) => Some(Self::Is(value.clone())),
            Self::Lacks(text) => Some(Self::Contains(text.clone())),
            Self::Absent => Some(Self::Present),
            _ => None,
        }
    }

    /// Whether the comparison asks how the request ended, and not what the answer contains.
    pub(super) fn is_about_status(&self) -> bool {
        matches!(self, Self::Success | Self::Error(_) | Self::Status(_) | Self::NoAnswer)
    }

    /// Whether it compares with a number such as `5m`, which may mean minutes or millions.
    fn has_ambiguous_unit(&self) -> bool {
        match self {
            Self::Range(low, high) => low.iter().chain(high).any(ExpectedValue::is_ambiguous),
            Self::Is(value) | Self::IsNot(value) => value.is_ambiguous(),
            _ => false,
        }
    }

    /// Whether it is a range whose ends are times or 0.
    fn is_time_range(&self) -> bool {
        let Self::Range(low, high) = self else { return false };
        low.iter().chain(high).all(|end| end.is_time() || end.text == "0")
    }
}

/// Accepts any text to search for, except an empty one.
fn search_text(text: String) -> Result<String, String> {
    if text.is_empty() {
        Err("every text contains \"\", so this check cannot fail or cannot pass; name the text to \
             look for"
            .into())
    } else {
        Ok(text)
    }
}

/// Accepts a text that is a JSON pointer. The empty one points to the whole value.
fn json_pointer(text: String) -> Result<String, String> {
    if text.is_empty() || text.starts_with('/') {
        Ok(text)
    } else {
        Err(format!("{text} is not a JSON pointer; write it like /items/0/name"))
    }
}

/// Whether a check repeats its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    No,
    /// Until the check holds.
    Within(time::Duration),
    /// For this long, and the check must hold each time.
    For(time::Duration),
}

forms!(Wait = "wait", next {
    "" => Self::No,
    " within {duration}" => Self::Within(next.parse::<Duration>()?.0),
    " for {duration}" => Self::For(next.parse::<Duration>()?.0),
});

/// The parameters of the general checking step.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct StepCheck {
    pub(super) part: AnswerPart,
    pub(super) subject: CheckSubject,
    pub(super) comparison: CheckComparison,
    pub(super) wait: Wait,
}

impl StepCheck {
    /// The Cucumber expression of the step. The step's attribute takes only a literal, so a test
    /// checks that the two are equal.
    pub(super) const EXPRESSION: &str = "{part}{subject} {comparison}{wait}";

    /// Creates a check, and joins two JSON pointers: `the field "/a" of … has "x" at "/b"` becomes
    /// `… has "x" at "/a/b"`.
    pub(super) fn new(
        part: AnswerPart,
        subject: CheckSubject,
        comparison: CheckComparison,
        wait: Wait,
    ) -> Self {
        match (part, comparison) {
            (AnswerPart::Field(outer), CheckComparison::HasAt(value, inner))
                if outer.starts_with('/') =>
            {
                Self {
                    part: AnswerPart::Whole,
                    subject,
                    comparison: CheckComparison::HasAt(value, format!("{outer}{inner}")),
                    wait,
                }
            }
            (part, comparison) => Self { part, subject, comparison, wait },
        }
    }

    /// Parses the text of a step; `None` for any other step, and for one with a bad parameter.
    pub(super) fn from_step_text(text: &str) -> Option<Self> {
        let mut arguments = GRAMMAR.read(Self::EXPRESSION, text)?;
        let part = arguments.parse().ok()?;
        let subject = arguments.parse().ok()?;
        let comparison = arguments.parse().ok()?;
        let wait = arguments.parse().ok()?;
        Some(Self::new(part, subject, comparison, wait))
    }

    /// Fails for parameters that make no sense together.
    pub(super) fn validate(&self) -> Result<(), String> {
        self.validate_subject()?;
        self.validate_part()?;
        self.validate_numbers()
    }

    /// Whether the subject is the content of answers, and not their number or a reading.
    fn examines_answers(&self) -> bool {
        let CheckSubject::Answers(selection) = self.subject else { return false };
        selection != AnswerSelection::Number
    }

    /// Fails if the subject lacks the part or the status that the check asks for.
    fn validate_subject(&self) -> Result<(), String> {
        let has_pointer =
            matches!(self.compared_part(), AnswerPart::Field(name) if name.starts_with('/'));
        if self.subject == CheckSubject::Reading(Reading::Container) && !has_pointer {
            return Err("name a field by its JSON pointer, such as: the field \"/image\" of the \
                        Redis container"
                .into());
        }

        if self.examines_answers() {
            return Ok(());
        }
        if matches!(self.part, AnswerPart::Header(_) | AnswerPart::Duration) {
            return Err("only an answer has a header or a duration".into());
        }
        if self.comparison.is_about_status() {
            return Err("only an answer has a status; compare the value instead".into());
        }
        Ok(())
    }

    /// Fails if the check names a part, but its comparison needs the whole answer.
    fn validate_part(&self) -> Result<(), String> {
        let is_has_at = matches!(self.comparison, CheckComparison::HasAt(..));
        // `new` has already joined a field like `/items` with the pointer of `has … at`. A field
        // that is left is a plain name, which no pointer can continue.
        if is_has_at && matches!(self.part, AnswerPart::Field(_)) {
            return Err("`has … at` continues a JSON pointer; write the field like /items/0".into());
        }

        let needs_whole_answer = is_has_at || self.comparison.is_about_status();
        if needs_whole_answer && self.part != AnswerPart::Whole {
            return Err("this comparison is about the whole answer; leave the part out".into());
        }
        Ok(())
    }

    /// Fails if a number has an unclear unit, or is not compared as a number.
    fn validate_numbers(&self) -> Result<(), String> {
        if self.examines_answers() && self.comparison.has_ambiguous_unit() {
            return Err("the unit m is ambiguous here; write minutes or mb".into());
        }
        if self.part == AnswerPart::Duration && !self.comparison.is_time_range() {
            return Err("a duration needs a limit with a unit, such as: is at most 100 ms".into());
        }

        let is_count = self.part == AnswerPart::Length
            || self.subject == CheckSubject::Answers(AnswerSelection::Number);
        let compares_numbers = matches!(
            self.comparison,
            CheckComparison::Is(_) | CheckComparison::IsNot(_) | CheckComparison::Range(..)
        );
        if is_count && !compares_numbers {
            return Err("this is a number; write such as: is at least 1".into());
        }
        let takes_any_count =
            matches!(&self.comparison, CheckComparison::Range(Some(low), None) if low.text == "0");
        if is_count && takes_any_count {
            return Err("every count is at least 0, so this check cannot fail; raise it".into());
        }
        Ok(())
    }

    /// Whether the check only sets an upper limit on the number of errors, or on the number of
    /// answers with some HTTP status. An example is `none of the answers has status 500`.
    pub(super) fn forbids_a_status(&self) -> bool {
        matches!(self.subject, CheckSubject::Answers(AnswerSelection::Count(0, _)))
            && matches!(self.comparison, CheckComparison::Error(_) | CheckComparison::Status(_))
    }

    /// Prefixes the JSON pointer of the compared field with `parent`.
    pub(super) fn prefix_pointer(&mut self, parent: &str) {
        if let AnswerPart::Field(pointer) = &mut self.part {
            pointer.insert_str(0, parent);
        } else if let CheckComparison::HasAt(_, pointer) = &mut self.comparison {
            pointer.insert_str(0, parent);
        }
    }

    /// Returns the part that is compared. For `has "x" at "/a"`, that is the field `/a`.
    pub(super) fn compared_part(&self) -> AnswerPart {
        if let CheckComparison::HasAt(_, pointer) = &self.comparison {
            AnswerPart::Field(pointer.clone())
        } else {
            self.part.clone()
        }
    }

    /// Whether the check asks only if its whole subject exists.
    pub(super) fn is_about_existence(&self) -> bool {
        self.part == AnswerPart::Whole
            && matches!(self.comparison, CheckComparison::Present | CheckComparison::Absent)
    }
}

/// The `{duration}` parameter: `500 ms`, `1.5 s`, `30 seconds`, `2 minutes`, `1 hour`.
#[derive(Clone, Copy, Debug, Parameter)]
#[param(name = "duration", regex = r"[0-9]+(?:\.[0-9]+)? ?(?:ms|s|seconds?|minutes?|hours?)")]
pub(super) struct Duration(pub(super) time::Duration);

impl FromStr for Duration {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const SECONDS_PER_DAY: f64 = 86_400.0;
        match amount::parse_seconds(text) {
            Some(seconds) if (0.0..=SECONDS_PER_DAY).contains(&seconds) => {
                Ok(Self(time::Duration::from_secs_f64(seconds)))
            }
            _ => Err("write a time of at most a day".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, sample::select};
    use rstest::rstest;

    /// The expression with an example for each parameter. `picks` choose the forms.
    fn example(expression: &str, picks: &mut impl Iterator<Item = usize>, text: &str) -> String {
        let mut spelled = expression.to_owned();
        while !GRAMMAR.choices(&spelled).is_empty() {
            spelled = GRAMMAR
                .expand_forms(&spelled, |_, forms| forms[picks.next().unwrap_or(0) % forms.len()]);
        }
        let string = format!("\"/{}\"", text.replace('"', "\\\""));
        spelled
            .replace("{int}", "3")
            .replace("{value}", "8gb")
            .replace("{duration}", "2 seconds")
            .replace("{string}", &string)
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn a_duration_is_read_in_any_unit_or_refused(
            number in prop_oneof![0..2000u64, any::<u64>()],
            gap in select(&["", " "][..]),
            unit in select(&[("ms", 1), ("s", 1000), ("second", 1000), ("seconds", 1000), ("minutes", 60_000), ("hour", 3_600_000)][..]),
        ) {
            let read = format!("{number}{gap}{}", unit.0).parse::<Duration>().ok().map(|read| (read.0.as_micros() + 500) / 1000);
            prop_assert_eq!(read, Some(u128::from(number) * unit.1).filter(|ms| *ms <= 86_400_000));
        }

        #[test]
        fn every_combination_of_forms_is_a_check_whose_texts_stay_whole(
            picks in prop::collection::vec(0..100usize, 5),
            text in "( is | of | within 1 s|\"|'|a|é)*",
        ) {
            let expression = "{part}{subject} {comparison}{wait}";
            let step = example(expression, &mut picks.into_iter(), &text);
            prop_assert!(StepCheck::from_step_text(&step).is_some(), "{step}");
            for (_, string) in GRAMMAR.strings_in_forms(expression, &step).expect("valid") {
                prop_assert_eq!(string, format!("/{text}"));
            }
        }
    }

    #[rstest]
    #[case("{repetition}", " 1000000 times", "1000000 is out of range; write 1 to 10000")]
    #[case("{repetition}", " 0 times", "out of range")]
    #[case("{repetition}", " 5000 times at once", "write 1 to 1000")]
    #[case("{subject}", "at least 0 of the answers", "out of range")]
    #[case("{comparison}", "is at least \"many\"", "\"many\" is no number")]
    #[case("{comparison}", "is 12parsecs", "12parsecs is no number")]
    #[case("{comparison}", "is between 5 and 1", "is above")]
    #[case("{comparison}", "is between 1 and 2 minutes", "give both a unit")]
    #[case("{comparison}", "contains \"\"", "cannot fail")]
    #[case("{wait}", " within 25 hours", "at most a day")]
    fn a_bad_parameter_is_refused_with_the_remedy(
        #[case] expression: &str,
        #[case] text: &str,
        #[case] expected: &str,
    ) {
        let error = GRAMMAR.strings_in_forms(expression, text).expect_err("refused");
        assert!(error.contains(expected), "{error}");
    }

    #[test]
    fn has_at_continues_a_pointer_but_not_a_name() {
        let check = |text: &str| StepCheck::from_step_text(text).expect("a check");
        assert_eq!(
            check(r#"the field "/a" of the answer has "x" at "/b""#),
            check(r#"the answer has "x" at "/a/b""#)
        );
        let error = check(r#"the field "a" of the answer has "x" at "/b""#)
            .validate()
            .expect_err("refused");
        assert!(error.contains("continues a JSON pointer"), "{error}");
    }

    #[test]
    fn verbs_may_be_plural() {
        let check = |text| StepCheck::from_step_text(text).map(|check| check.comparison);
        assert_eq!(check("2 of the answers have status 200"), Some(CheckComparison::Status(200)));
        assert_eq!(
            check("2 of the answers do not contain \"a\""),
            Some(CheckComparison::Lacks("a".into()))
        );
    }
}
