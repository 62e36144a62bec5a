//! Compares answers with a check. It sends nothing.

use super::{
    answer::{Answer, ErrorOrigin, Kind, Origin, Status},
    compare::compare,
    interpretation::{assumed_unit, is_about_content},
    message::{expected, said, unexpected_error, violation},
    part::{Seen, select},
    saw, title,
    truth::Truth,
    typed::{Shape, Typed},
};
use crate::{
    base::redact::Redactor,
    scenario::steps::{
        Failure, Step,
        words::{Check, Comparison, Part, Subject, Which},
    },
};

/// The most answers that one failure lists.
const LISTED: usize = 5;
/// Commands whose items could be taken for answers.
const LISTINGS: &str = "ACL|LIST ACL|LOG ACL|USERS CLIENT|LIST HGETALL HKEYS HSCAN HVALS KEYS \
                        LRANGE MGET PUBSUB|CHANNELS SCAN SLOWLOG|GET SMEMBERS SSCAN \
                        XINFO|CONSUMERS XINFO|GROUPS XPENDING XRANGE XREVRANGE ZRANGE \
                        ZRANGEBYSCORE ZREVRANGE ZSCAN";

/// What one answer gives.
struct Fit<'a> {
    answer: &'a Answer,
    truth: Truth,
    /// The value that decided, if there is one.
    seen: Option<Seen>,
    /// It is an error that no step expected. Such an answer often quotes what was asked for, so its
    /// text proves nothing.
    is_unusable: bool,
}

/// Says what was seen, or fails unless the selected answers fit. `round` is the number of answers
/// to one repetition of the request.
pub(super) fn judge(
    check: &Check,
    answers: &mut [Answer],
    round: usize,
    redactor: &Redactor,
) -> Step<String> {
    let total = answers.len();
    let which = if let Subject::Answers(which) = check.subject { which } else { Which::Each };
    let selected = match which {
        Which::First => &mut answers[..round.min(total)],
        Which::Last => &mut answers[total.saturating_sub(round)..],
        Which::Each | Which::Count(..) => answers,
        Which::Number => &mut [number_of(answers, check)?][..],
    };
    if check.comparison.is_about_status() {
        for answer in &mut *selected {
            answer.is_expected_error |= has_status(check, answer) == Truth::Yes;
        }
    }
    let fits: Vec<Fit<'_>> = selected.iter().map(|answer| Fit::of(check, answer)).collect();
    match which {
        Which::Count(least, most) => count(check, &fits, least, most, redactor)?,
        _ => each(check, &fits, redactor)?,
    }
    Ok(saw::summary(check, fits.iter().map(|fit| (fit.answer, fit.seen.as_ref())), redactor))
}

fn number_of(answers: &[Answer], check: &Check) -> Step<Answer> {
    let arrived = answers.iter().filter(|answer| answer.status.is_success()).count();
    if arrived == 0 && matches!(check.comparison, Comparison::Range(None, _) | Comparison::IsNot(_))
    {
        return Err(Failure::broken(
            "no answer is a success, so nothing was counted; if that is intended, write: is 0",
        ));
    }
    if matches!(answers, [only] if only.origin.kind.is(LISTINGS)) {
        return Err(Failure::broken(
            "this list is one answer; to count its items, write: the length of the answer",
        ));
    }
    Ok(Origin { title: "the number of successful answers".into(), place: None, kind: Kind::Number }
        .typed(Typed::of_json(&arrived.into())))
}

fn each(check: &Check, fits: &[Fit<'_>], redactor: &Redactor) -> Step {
    let (unknown, unfit): (Vec<_>, Vec<_>) =
        fits.iter().filter(|fit| fit.truth != Truth::Yes).partition(|fit| fit.is_unknown());
    let listed: Vec<Failure> =
        unfit.iter().chain(&unknown).take(LISTED).map(|fit| fit.failure(check, redactor)).collect();
    let title = listed.first().and_then(Failure::title).unwrap_or_default();
    let head = Failure::violated(format!("{} of {} answers do not fit:", unfit.len(), fits.len()))
        .titled(title);
    Failure::all((unfit.len() > LISTED).then_some(head).into_iter().chain(listed))
}

fn count(check: &Check, fits: &[Fit<'_>], least: usize, most: usize, redactor: &Redactor) -> Step {
    let total = fits.len();
    if least == 0 && most >= total {
        return Err(Failure::broken(format!(
            "there are only {total} answers, so this check cannot fail; lower its number"
        )));
    }
    let fitting = fits.iter().filter(|fit| fit.truth == Truth::Yes).count();
    let unknown: Vec<_> = fits.iter().filter(|fit| fit.is_unknown()).collect();
    // An answer that fits in part, or that could not be read, might be one too many.
    let partial: Vec<_> = fits.iter().filter(|fit| fit.truth == Truth::Neither).collect();
    let are_too_few = fitting + unknown.len() < least;
    let is_one_list = matches!(fits, [only] if only.answer.value.items().is_some());
    let counts_items = most > 0 && (least > 1 || !partial.is_empty());
    if is_one_list && counts_items {
        return Err(Failure::broken(
            "this list is one answer; write: the answer contains, or: the length of the answer",
        ));
    }
    if are_too_few || fitting + partial.len() > most {
        let wanted = match (least, most) {
            (_, usize::MAX) => format!("at least {least}"),
            (0, 1..) => format!("at most {most}"),
            _ => least.to_string(),
        };
        let head = Failure::violated(format!(
            "{fitting} of {total} answers fit, and {wanted} should: {}",
            expected(check)
        ))
        .titled(&format!("{fitting} of {total} answers fit, expected {wanted}"))
        .titled(&format!(
            "{fitting} of {total} answers are {}, expected {wanted}",
            expected(check)
        ));
        let unfit = fits
            .iter()
            .filter(|fit| are_too_few && matches!(fit.truth, Truth::No | Truth::Vacuous(_)));
        let listed =
            partial.into_iter().chain(unfit).take(LISTED).map(|fit| fit.failure(check, redactor));
        return Failure::all([head].into_iter().chain(listed));
    }
    if let Some(first) = unknown
        .first()
        .filter(|_| fitting < least || fitting + partial.len() + unknown.len() > most)
    {
        return Err(first.failure(check, redactor));
    }
    // An upper limit is a denial. If no answer fits, each that has the part must have been able to.
    let has_part = fits.iter().any(|fit| fit.seen.is_some());
    for fit in fits.iter().filter(|fit| fitting == 0 && (fit.seen.is_some() || !has_part)) {
        if let Truth::Vacuous(why) = &fit.truth {
            return Err(fit.refusal(why, check, redactor));
        }
    }
    Ok(())
}

impl<'a> Fit<'a> {
    fn of(check: &Check, answer: &'a Answer) -> Self {
        let plain = |truth| Self { answer, truth, seen: None, is_unusable: false };
        // A command that fails is no success, whatever it hides.
        let has_failed = check.comparison == Comparison::Success
            && answer.status.is_error()
            && !matches!(check.subject, Subject::Answers(Which::Count(..)));
        if let Some(error) = answer.hidden_error.as_ref().filter(|_| !has_failed) {
            return plain(Truth::unknown(error));
        }
        if check.comparison.is_about_status() {
            return plain(has_status(check, answer));
        }
        let denied = check.comparison.denied();
        let (truth, seen) = has_value(
            denied.as_ref().unwrap_or(&check.comparison),
            denied.is_some(),
            &check.looks_at(),
            answer,
        );
        // A step may quote the error that `redis-cli` prints, since the exit code does not show it.
        let is_quotation = matches!(
            check.comparison,
            Comparison::Contains(_) | Comparison::Is(_) | Comparison::Matches(_)
        );
        let is_quoted =
            matches!(answer.status, Status::PrintedError(_)) && is_quotation && truth == Truth::Yes;
        if answer.status.is_success() || answer.is_expected_error || is_quoted {
            return Self { seen, ..plain(if denied.is_some() { truth.denied() } else { truth }) };
        }
        Self { is_unusable: true, ..plain(wrong_arguments(answer).unwrap_or(Truth::Neither)) }
    }

    fn is_unknown(&self) -> bool {
        matches!(self.truth, Truth::Unknown(_))
    }

    fn has_only_a_part(&self, check: &Check) -> bool {
        matches!((&check.comparison, &self.seen), (Comparison::Contains(text), Some(seen)) if seen.value.text.contains(text))
    }

    fn said(&self, check: &Check, redactor: &Redactor) -> String {
        let special = self.seen.as_ref().and_then(|seen| seen.meaning.special(&seen.value.text));
        let unit = self.seen.as_ref().and_then(|seen| assumed_unit(&check.comparison, seen));
        let said = said(check, self.answer, self.seen.as_ref(), redactor);
        match (special, unit) {
            (Some(meaning), _) => format!("{said} ({meaning})"),
            (None, Some(_)) if self.truth == Truth::Neither => {
                format!("{said} (a negative time or size is in no range)")
            }
            (None, Some(unit)) => format!("{said} (read as {unit})"),
            (None, None) => said,
        }
    }

    fn refusal(&self, why: &str, check: &Check, redactor: &Redactor) -> Failure {
        Failure::broken(format!("{}; {why}", self.said(check, redactor)))
    }

    fn failure(&self, check: &Check, redactor: &Redactor) -> Failure {
        let wanted = match &self.truth {
            _ if self.is_unusable => return unexpected_error(self.answer, redactor),
            Truth::Unknown(why) => return self.refusal(why, check, redactor),
            Truth::Neither if check.comparison.is_about_status() => "an answer".into(),
            Truth::Neither if matches!(check.subject, Subject::Answers(Which::Count(0, _))) => {
                "that no part of it fits".into()
            }
            _ if self.has_only_a_part(check) => {
                format!(
                    "{} that stands alone; for a part of a number, write: matches \"*…*\"",
                    expected(check)
                )
            }
            _ => expected(check),
        };
        let text = format!("{}; expected {wanted}", self.said(check, redactor));
        let failure = violation(check, &self.answer.origin, self.seen.as_ref(), &text);
        title::of_check(failure, check, self.answer, self.seen.as_ref(), redactor)
    }
}

/// A command that Redis cannot read says nothing about the deployment.
fn wrong_arguments(answer: &Answer) -> Option<Truth> {
    answer
        .status
        .doubt()
        .filter(|_| answer.status == Status::Error(ErrorOrigin::Syntax))
        .map(Truth::unknown)
}

fn has_status(check: &Check, answer: &Answer) -> Truth {
    let status = answer.status;
    let doubt = status.doubt();
    match &check.comparison {
        // That no answer is an error proves nothing if none came.
        _ if status.is_silence() && !answer.is_expected_error && check.forbids_a_status() => {
            Truth::Neither
        }
        Comparison::NoAnswer => status.is_silence().into(),
        _ if status.is_silence() => Truth::No,
        Comparison::Status(wanted) => match status.code() {
            Some(code) if matches!(status, Status::Http(_)) || *wanted < 256 => {
                (usize::try_from(code) == Ok(*wanted)).into()
            }
            _ => Truth::unknown("it has no such status; write: is a success, or: is an error"),
        },
        Comparison::Error(text) if text.is_empty() && is_about_content(answer) => Truth::Yes,
        Comparison::Error(text) if status.is_error() && answer.text.contains(text) => {
            let is_vague =
                ["", "ERR"].contains(&text.trim()) || status == Status::Error(ErrorOrigin::Name);
            doubt
                .filter(|_| is_vague && !check.forbids_a_status())
                .map_or(Truth::Yes, Truth::unknown)
        }
        Comparison::Error(text)
            if status.is_error() && answer.text.to_lowercase().contains(&text.to_lowercase()) =>
        {
            Truth::unknown("the error has this text with other capitals; write it as it is")
        }
        Comparison::Success if status.is_success() => answer
            .origin
            .kind
            .command()
            .is_none_or(|command| !command.is_declined_by(&answer.text))
            .into(),
        _ => wrong_arguments(answer).or(doubt.map(Truth::vacuous)).unwrap_or(Truth::No),
    }
}

/// Whether the part of the answer fits a comparison that is no denial, and the value that shows why
/// the check may fail.
fn has_value(
    comparison: &Comparison,
    is_denied: bool,
    part: &Part,
    answer: &Answer,
) -> (Truth, Option<Seen>) {
    let is_of_content = !matches!(part, Part::Header(_) | Part::Duration);
    let (truth, seen) = match select(answer, part, comparison) {
        // A mistyped name must not pass.
        Err(Truth::No) if *comparison != Comparison::Present => {
            (Truth::vacuous("correct the name, or write: is absent"), None)
        }
        Err(presence) => (presence, None),
        Ok(all) => {
            let truths: Vec<Truth> =
                all.iter().map(|seen| compare(comparison, seen, answer)).collect();
            let decisive =
                truths.iter().position(|truth| *truth != Truth::from(!is_denied)).unwrap_or(0);
            (Truth::of_each(truths), all.into_iter().nth(decisive))
        }
    };
    if *part == Part::Length
        && truth == Truth::No
        && !is_denied
        && let Some(doubt) =
            seen.as_ref().and_then(|seen| doubt_about_length(comparison, seen, answer))
    {
        return (doubt, seen);
    }
    // What was found in a part of the answer is in the whole of it.
    let is_found =
        truth == Truth::Yes && matches!(comparison, Comparison::Contains(_) | Comparison::Present);
    // In a list or in lines, a name means each entry.
    let is_map = matches!(answer.value.shape, Shape::Map(_));
    let has_field =
        matches!(part, Part::Field(name) if is_map || name.starts_with('/')) && seen.is_some();
    let has_no_value = answer.status.is_silence()
        || matches!(answer.status, Status::Error(_) | Status::PrintedError(_));
    let truth = match &answer.gap {
        _ if !is_of_content || has_field => truth,
        Some(gap) if !is_found => Truth::unknown(gap),
        _ if has_no_value && *comparison == Comparison::Present => {
            Truth::vacuous("an error has no value; write: is an error")
        }
        _ if answer.status.is_silence() && truth == Truth::No => {
            Truth::vacuous("there is no answer to search; write: does not arrive")
        }
        _ => truth,
    };
    (truth, seen)
}

/// A length that is exactly that of the raw reply, as `redis-cli` numbers it, need not be a fault
/// of the manifests.
fn doubt_about_length(comparison: &Comparison, seen: &Seen, answer: &Answer) -> Option<Truth> {
    let is_scan = answer.origin.kind.command()?.cursor().is_some();
    let (wanted, counted) = match (&answer.value.shape, comparison) {
        (_, Comparison::Is(wanted)) if is_scan => {
            (wanted, "what the scan found, not its cursor and page")
        }
        (Shape::Map(_), Comparison::Is(wanted) | Comparison::Range(Some(wanted), _))
            if !is_scan =>
        {
            (wanted, "a name and its value as one")
        }
        _ => return None,
    };

    let (_, raw) = answer.reply.as_ref()?;
    if answer.value.text.is_empty() || wanted.text != raw.as_array()?.len().to_string() {
        return None;
    }

    let length = &seen.value.text;
    Some(Truth::unknown(format!(
        "the length counts {counted}; if nothing is missing, write: the length of the answer is \
         {length}, or count with HLEN, ZCARD or KEYS"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        scenario::steps::words::Command,
        survival::traffic::{Tree, Value},
    };
    use rstest::rstest;
    use serde_json::{Value as Json, json};

    fn origin(kind: Kind) -> Origin {
        Origin { title: "it".into(), place: None, kind }
    }

    fn tree(json: &Json) -> Tree {
        match json {
            Json::Array(items) => Tree::List(items.iter().map(tree).collect()),
            Json::String(text) => Tree::Leaf(Value::Status(text.clone())),
            other => Tree::Leaf(other.as_i64().map_or(Value::Nil, Value::Int)),
        }
    }

    fn reply(command: &str, value: impl Into<Json>) -> Vec<Answer> {
        let command: Command = command.parse().expect("a command");
        vec![origin(Kind::Command(command.clone())).reply(&command, &tree(&value.into()))]
    }

    fn setting(name: &str, value: &str) -> Vec<Answer> {
        vec![origin(Kind::Setting(name.into())).setting(Some(value))]
    }

    fn buffer_limits() -> Vec<Answer> {
        setting(
            "client-output-buffer-limit",
            "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60",
        )
    }

    /// Two pages, a refusal with a header, and silence.
    fn pages() -> Vec<Answer> {
        let statuses = [Status::Http(200), Status::Http(200), Status::NoAnswer, Status::Http(429)];
        let mut answers = statuses.map(|status| origin(Kind::Other).answer(status, "tea"));
        answers[3].headers.push(("retry-after".into(), "60".into()));
        answers.into()
    }

    /// The steps are joined by `; `. An empty `expected` means that all pass.
    #[rstest]
    #[case(reply("TTL a", json!(119)), "the answer is between 1 second and 2 minutes", "")]
    #[case(reply("TTL a", json!(1200)), "the answer is at most 2 minutes", "1200; expected at most 2 minutes")]
    #[case(reply("TTL a", json!(-1)), "the answer is at most 2 minutes", "(the key never expires)")]
    #[case(reply("TTL a", json!(-1)), "the answer is -1", "")]
    #[case(reply("GET a", json!(null)), "the answer is absent; the answer is not \"b\"", "nothing was searched")]
    #[case(reply("GET a", json!(null)), "the answer is at most 3", "(nil)")]
    #[case(reply("GET a", json!(null)), "the answer matches \"*\"", "(nil)")]
    #[case(reply("GET a", json!("{\"n\": 2}")), "the field \"/n\" of the answer is 2", "")]
    #[case(reply("GET a", json!("7.10")), "the answer is \"7.1\"", "7.10")]
    #[case(reply("KEYS *", json!(["a:1", "a:2"])), "the answer matches \"a:*\"; the length of the answer is 2", "")]
    #[case(reply("KEYS *", json!(["a:1", "b:2"])), "the answer matches \"a:*\"", "b:2")]
    #[case(reply("KEYS *", json!([])), "the answer matches \"a:*\"", "(empty)")]
    #[case(reply("TTL a", json!(-1)), "none of the answers is at least 2 hours", "never expires")]
    #[case(reply("INFO", json!("role:slave")), "the field \"rol\" of none of the answers is \"slave\"", "correct the name")]
    #[case(reply("HGETALL a", json!([])), "the answer is present", "(empty)")]
    #[case(reply("GET a", json!(null)), "the answer does not contain \"4111\"", "nothing was searched")]
    #[case(reply("GET a", json!([["b"]])), "the field \"/1/0/0\" of the answer is absent", "parents are missing")]
    #[case(reply("GET a", json!([["b"]])), "the field \"/0/1\" of the answer is absent", "")]
    #[case(pages(), "none of the answers has status 500", "no answer: tea; expected an answer")]
    #[case(reply("INFO", json!("role:slave")), "the field \"role\" of the answer is \"master\"", "and role is slave")]
    #[case(reply("INFO", json!("role:slave")), "the field \"rol\" of the answer is not \"master\"", "correct the name")]
    #[case(reply("INFO", json!("a:1")), "the header \"a\" of the answer is absent", "has no headers")]
    #[case(setting("maxmemory", "50331648"), "the answer is \"48mb\"", "")]
    #[case(
        setting("maxmemory", "48000000"),
        "the answer is 48mb",
        "it is \"48000000\"; expected 48mb"
    )]
    #[case(setting("maxmemory", "0"), "the answer is at most 1gb", "there is no limit")]
    #[case(setting("notify-keyspace-events", "xE"), "the answer is \"Ex\"", "")]
    #[case(
        buffer_limits(),
        "the answer contains 'pubsub 32mb 8mb 60'; the answer matches '*replica 256mb *'",
        ""
    )]
    #[case(
        buffer_limits(),
        "the answer is 'replica 256mb 64mb 60'; the answer is 'pubsub 32mb 8mb 60 normal 0 0 0'",
        ""
    )]
    #[case(buffer_limits(), "the answer is 'normal 32mb 8mb 60'", "expected")]
    #[case(buffer_limits(), "the answer contains 'pubsub 32m'", "expected")]
    #[case(buffer_limits(), "the answer is not 'normal 0 0 0'", "expected")]
    #[case(buffer_limits(), "the answer does not contain 'pubsub 32mb'", "expected")]
    #[case(
        pages(),
        "2 of the answers have status 200; the first answer is \"tea\"; the number of answers is 2",
        ""
    )]
    #[case(
        pages(),
        "the last answer has status 429; the header \"Retry-After\" of the last answer is at \
         least 1 minute",
        ""
    )]
    #[case(pages(), "the last answer contains \"tea\"", "status 429: tea; expected a success")]
    #[case(
        pages(),
        "the header \"Retry-After\" of the first answer is present",
        "the header Retry-After is absent"
    )]
    #[case(pages(), "each answer is a success", "no answer")]
    #[case(pages(), "the number of answers is at most 2", "")]
    #[case(pages().split_off(2), "the number of answers is at most 2", "nothing was counted")]
    #[case(pages().split_off(2), "the number of answers is 0", "")]
    #[case(
        pages(),
        "at least 2 of the answers contain \"tea\"; 1 of the answers does not arrive",
        ""
    )]
    #[case(pages(), "none of the answers contains \"coffee\"", "expected a success")]
    #[case(
        pages(),
        "at most 1 of the answers is a success",
        "2 of 4 answers fit, and at most 1 should"
    )]
    #[case(pages(), "at most 4 of the answers are a success", "cannot fail")]
    fn a_check_passes_or_says_what_it_saw(
        #[case] mut answers: Vec<Answer>,
        #[case] steps: &str,
        #[case] expected: &str,
    ) {
        let redactor = Redactor::default();
        let judged = steps.split("; ").try_for_each(|step| {
            judge(&Check::of_step(step).expect("a check"), &mut answers, 1, &redactor).map(drop)
        });
        let message = judged.err().map(|failure| failure.to_string()).unwrap_or_default();
        assert!(
            message.contains(expected) && message.is_empty() == expected.is_empty(),
            "{message}"
        );
    }
}
