//! Holds answers against a check. It sends nothing.

use super::{
    answer::{Answer, Kind, Origin, Status, shown},
    field::field,
};
use crate::{
    base::{glob::Glob, redact::Redactor},
    scenario::steps::{
        Failure, Step,
        words::{Check, Comparison, Part, Reading, Scale, Subject, Value, Which},
    },
};
use serde_json::Value as Json;
use std::{cmp::Ordering, collections::BTreeSet};

/// The most answers that one failure lists.
const LISTED: usize = 5;

/// The part of an answer that is compared.
struct Seen {
    text: String,
    json: Json,
}

/// What one answer gives.
enum Fit {
    Yes,
    No(Failure),
    /// It is an error that no step expected. Such an answer often quotes what was asked for, so its text proves nothing.
    Unusable(Failure),
}

/// Fails unless the selected answers fit. `round` is the number of answers to one repetition of the request.
pub(super) fn judge(check: &Check, answers: &mut [Answer], round: usize, redactor: &Redactor) -> Step {
    let (total, which) = (answers.len(), if let Subject::Answers(which) = check.subject { which } else { Which::Each });
    let mut number;
    let selected = match which {
        Which::First => &mut answers[..round.min(total)],
        Which::Last => &mut answers[total.saturating_sub(round)..],
        Which::Each | Which::Count(..) => answers,
        Which::Number => {
            let arrived = answers.iter().filter(|answer| answer.status.is_success()).count();
            if arrived == 0 && matches!(check.comparison, Comparison::Range(None, _) | Comparison::IsNot(_)) {
                return Err(Failure::broken("no answer is a success, so nothing was counted; if that is intended, write: is 0"));
            }
            let title = "the number of successful answers".to_owned();
            number = [Origin { title, place: None, kind: Kind::Number }.value(arrived.into())];
            &mut number[..]
        }
    };
    let (mut fitting, mut unfit, mut unusable) = (0, Vec::new(), Vec::new());
    for answer in selected {
        match fit(check, answer, redactor)? {
            Fit::Yes => {
                fitting += 1;
                answer.is_expected_error |= check.comparison.is_about_status();
            }
            Fit::No(failure) => unfit.push(failure),
            Fit::Unusable(failure) => unusable.push(failure),
        }
    }
    let listed = |head: Option<Failure>, failures: Vec<Failure>| Failure::all(head.into_iter().chain(failures.into_iter().take(LISTED)));
    let Which::Count(least, most) = which else {
        unfit.append(&mut unusable);
        return listed((unfit.len() > LISTED).then(|| Failure::violated(format!("{} of {total} answers do not fit:", unfit.len()))), unfit);
    };
    if least == 0 && most >= total {
        return Err(Failure::broken(format!("there are only {total} answers, so this check cannot fail; lower its number")));
    }
    // An answer that could not be read might have been one too many.
    if fitting >= least && fitting.saturating_add(unusable.len()) <= most {
        return Ok(());
    }
    let wanted = match (least, most) {
        (_, usize::MAX) => format!("at least {least}"),
        (0, 1..) => format!("at most {most}"),
        _ => least.to_string(),
    };
    if fitting < least {
        unusable.append(&mut unfit);
    }
    listed(Some(Failure::violated(format!("{fitting} of {total} answers fit, and {wanted} should: {}", expected(check)))), unusable)
}

fn fit(check: &Check, answer: &Answer, redactor: &Redactor) -> Step<Fit> {
    let failure = |seen: String, wanted: &str| violation(check, &answer.origin, &format!("{seen}; expected {wanted}"));
    let status = answer.status;
    let has_status = match &check.comparison {
        Comparison::Success => Some(status.is_success()),
        Comparison::Error(text) => Some(status.is_error() && answer.text.contains(text)),
        Comparison::Status(code) => Some(
            matches!(status, Status::Http(own) if usize::from(own) == *code)
                || matches!(status, Status::Exit(own) if usize::try_from(own) == Ok(*code)),
        ),
        Comparison::NoAnswer => Some(status.is_silence()),
        _ => None,
    };
    match has_status {
        Some(true) => return Ok(Fit::Yes),
        // That no answer is an error proves nothing if none came.
        Some(false) if status.is_silence() && !answer.is_expected_error && check.forbids_a_status() => {
            return Ok(Fit::Unusable(failure(answer.describe(redactor), "an answer")));
        }
        Some(false) => return Ok(Fit::No(failure(answer.describe(redactor), &expected(check)))),
        None if !status.is_success() && !answer.is_expected_error => return Ok(Fit::Unusable(unexpected_error(answer, redactor))),
        None => {}
    }
    let part = check.looks_at();
    let (all, scale) = (seen(answer, &part)?, answer.origin.scale(if let Part::Field(name) = &part { Some(name) } else { None }));
    if all.is_empty() {
        let missing = said(check, answer, None, redactor);
        if let Some(doubt) = doubt(check, answer) {
            return Err(Failure::broken(format!("{missing}; {doubt}")));
        }
        // A mistyped name must not pass.
        let would_pass = matches!(check.comparison, Comparison::IsNot(_) | Comparison::Lacks(_))
            || matches!(check.subject, Subject::Answers(Which::Count(0, _))) && check.comparison != Comparison::Present;
        return match check.comparison {
            Comparison::Absent => Ok(Fit::Yes),
            _ if would_pass => Err(Failure::broken(format!("{missing}; correct the name, or write: is absent"))),
            _ => Ok(Fit::No(failure(missing, &expected(check)))),
        };
    }
    if matches!(check.comparison, Comparison::Lacks(_)) && all.iter().any(|seen| seen.json.is_null()) {
        return Err(Failure::broken(format!(
            "{}, so nothing was searched; correct the key, or write: is absent",
            answer.describe(redactor)
        )));
    }
    let Some(other) = all.iter().find(|seen| !holds(&check.comparison, seen, &answer.origin.kind, &part, scale)) else {
        return Ok(Fit::Yes);
    };
    let meaning = scale.meaning(&other.text).map(|meaning| format!(" ({meaning})")).unwrap_or_default();
    // What is no amount is not outside a range either.
    let is_no_amount = matches!(&check.comparison, Comparison::Range(low, high)
        if !meaning.is_empty() || low.iter().chain(high).any(|end| end.compare(&other.text, scale).is_none()));
    let failure = failure(said(check, answer, Some(other), redactor) + &meaning, &expected(check));
    Ok(if is_no_amount { Fit::Unusable(failure) } else { Fit::No(failure) })
}

/// The failure for an answer that had to be a success.
pub(super) fn unexpected_error(answer: &Answer, redactor: &Redactor) -> Failure {
    Failure::violated(format!("{}; expected a success", answer.describe(redactor))).standing_at(answer.origin.place.clone())
}

/// Nothing if the part is missing.
fn seen(answer: &Answer, part: &Part) -> Step<Vec<Seen>> {
    let json = answer.json.clone().or_else(|| serde_json::from_str(&answer.text).ok());
    let is_reply = matches!(answer.origin.kind, Kind::Command(_));
    let values = match part {
        _ if answer.json == Some(Json::Null) && !is_reply => Vec::new(),
        Part::Whole => return Ok(vec![Seen { text: answer.text.clone(), json: json.unwrap_or_else(|| answer.text.as_str().into()) }]),
        Part::Field(name) => {
            // A string in Redis may hold JSON.
            let inner = json.as_ref().and_then(Json::as_str).and_then(|text| serde_json::from_str::<Json>(text).ok());
            field(inner.as_ref().or(json.as_ref()), &answer.text, name)
        }
        Part::Header(_) if !matches!(answer.status, Status::Http(_)) => {
            return Err(Failure::broken(format!("{}, which has no headers; only an HTTP answer has", answer.head())));
        }
        Part::Header(name) => {
            answer.headers.iter().filter(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str().into()).collect()
        }
        Part::Duration => vec![format!("{:.1} ms", answer.took.as_secs_f64() * 1000.0).into()],
        Part::Length => match json {
            Some(Json::Null) => Vec::new(),
            Some(Json::Array(items)) => vec![items.len().into()],
            Some(Json::Object(entries)) => vec![entries.len().into()],
            _ => vec![answer.text.chars().count().into()],
        },
    };
    Ok(values.into_iter().map(|json| Seen { text: answer.origin.text_of(&json), json }).collect())
}

fn holds(comparison: &Comparison, seen: &Seen, kind: &Kind, part: &Part, scale: Scale) -> bool {
    let is = |value: &Value| {
        let is_amount =
            value.is_number || (value.has_unit() || seen.text.ends_with('i')) && matches!(kind, Kind::Setting(_) | Kind::Document(_));
        let letters = |text: &str| text.chars().collect::<BTreeSet<_>>();
        seen.text == value.text
            || *part != Part::Whole && serde_json::from_str::<Json>(&value.text).is_ok_and(|json| json == seen.json)
            || is_amount && value.compare(&seen.text, scale) == Some(Ordering::Equal)
            || matches!(kind, Kind::Setting(name) if name == "notify-keyspace-events") && letters(&seen.text) == letters(&value.text)
    };
    let within = |end: &Option<Value>, beyond: Ordering| {
        end.as_ref().is_none_or(|end| end.compare(&seen.text, scale).is_some_and(|order| order != beyond))
    };
    match comparison {
        Comparison::Is(value) | Comparison::HasAt(value, _) => is(value),
        Comparison::IsNot(value) => !is(value),
        Comparison::Contains(text) => seen.text.contains(text),
        Comparison::Lacks(text) => !seen.text.contains(text),
        Comparison::Matches(pattern) => {
            let glob = Glob::stars(pattern);
            match &seen.json {
                Json::Array(items) => !items.is_empty() && items.iter().all(|item| item.as_str().is_some_and(|item| glob.matches(item))),
                _ => !seen.json.is_null() && glob.matches(&seen.text),
            }
        }
        Comparison::Range(low, high) => {
            scale.meaning(&seen.text).is_none() && within(low, Ordering::Less) && within(high, Ordering::Greater)
        }
        Comparison::Present => !is_nothing(&seen.json, kind),
        Comparison::Absent => is_nothing(&seen.json, kind),
        Comparison::Success | Comparison::Error(_) | Comparison::Status(_) | Comparison::NoAnswer => false,
    }
}

/// Redis gives an empty list for a hash, list or set that does not exist.
fn is_nothing(value: &Json, kind: &Kind) -> bool {
    value.is_null() || matches!(kind, Kind::Command(_)) && value.as_array().is_some_and(|items| items.iter().all(Json::is_null))
}

/// Why a field that was not found may still be there.
fn doubt(check: &Check, answer: &Answer) -> Option<&'static str> {
    let Part::Field(name) = check.looks_at() else { return None };
    let json = answer.json.clone().or_else(|| serde_json::from_str(&answer.text).ok());
    let grandparent = name.rsplitn(3, '/').nth(2).unwrap_or_default();
    match (&answer.origin.kind, &check.subject, json) {
        (Kind::Document(_), ..) if !name.starts_with('/') => Some("write the whole JSON pointer, such as /spec/replicas"),
        (_, Subject::Reading(_), None) if name.starts_with('/') => Some("it is not one document of YAML or JSON; name the object instead"),
        (_, _, json) if check.comparison == Comparison::Absent && json.as_ref().is_none_or(|json| json.pointer(grandparent).is_none()) => {
            name.starts_with('/').then_some("its parents are missing too; correct the pointer, or check the first part that is missing")
        }
        _ => None,
    }
}

/// What was seen, for a message.
fn said(check: &Check, answer: &Answer, seen: Option<&Seen>, redactor: &Redactor) -> String {
    let (title, text) = (&answer.origin.title, seen.map(|seen| shown(&seen.text, redactor)));
    let is_of_files = matches!(check.subject, Subject::Reading(Reading::File(_) | Reading::Object(_)));
    let part = match (&answer.origin.kind, check.looks_at(), &text) {
        (Kind::Document(object), _, Some(_)) if object.kind() == "Secret" => return format!("{title} has another value"),
        (Kind::Document(_), Part::Field(name), _) => return format!("{title} has {} at {name}", text.as_deref().unwrap_or("nothing")),
        (Kind::Setting(name), _, None) => return format!("Redis knows no setting {name}"),
        (Kind::Setting(_) | Kind::Number, Part::Whole, _) => {
            return format!("{title} is {}", redactor.text(&seen.map(|seen| seen.json.to_string()).unwrap_or_default()));
        }
        (_, Part::Whole, None) => return format!("there is no {title}"),
        (_, Part::Whole, _) if is_of_files && check.is_about_existence() => return format!("{title} exists"),
        // A file may hold secrets that no name gives away.
        (_, Part::Whole, _) if is_of_files => return format!("{title} does not fit"),
        (_, Part::Field(name), None) if is_of_files => return format!("{title} has no {name}"),
        (_, Part::Whole, _) | (_, Part::Field(_), None) => return answer.describe(redactor),
        (_, Part::Field(_), _) if check.part == Part::Whole => return answer.describe(redactor),
        (_, Part::Field(name), _) => name,
        (_, Part::Header(name), _) => format!("the header {name}"),
        (_, Part::Duration, _) => "its duration".into(),
        (_, Part::Length, _) => "its length".into(),
    };
    format!("{}, and {part} is {}", answer.head(), text.as_deref().unwrap_or("absent"))
}

fn expected(check: &Check) -> String {
    let is_reading = matches!(check.subject, Subject::Reading(_));
    let noun = if is_reading || check.part != Part::Whole { "a text" } else { "an answer" };
    let wanted = match &check.comparison {
        Comparison::Is(value) => value.to_string(),
        Comparison::IsNot(value) => format!("anything but {value}"),
        Comparison::Contains(text) => format!("{noun} with \"{text}\""),
        Comparison::Lacks(text) => format!("{noun} without \"{text}\""),
        Comparison::Matches(pattern) => format!("{noun} that matches \"{pattern}\""),
        Comparison::Range(Some(low), Some(high)) => format!("{low} to {high}"),
        Comparison::Range(Some(low), None) => format!("at least {low}"),
        Comparison::Range(None, high) => format!("at most {}", high.as_ref().map(Value::to_string).unwrap_or_default()),
        Comparison::Present => "it to be present".into(),
        Comparison::Absent => "it to be absent".into(),
        Comparison::HasAt(value, _) if is_reading => value.to_string(),
        Comparison::HasAt(value, pointer) => format!("JSON with {} at {pointer}", value.text),
        Comparison::Success => "a success".into(),
        Comparison::Error(text) if text.is_empty() => "an error".into(),
        Comparison::Error(text) => format!("the error \"{text}\""),
        Comparison::Status(code) => format!("status {code}"),
        Comparison::NoAnswer => "no answer".into(),
    };
    match &check.part {
        Part::Field(name) if !is_reading => format!("{wanted} in the field {name}"),
        _ => wanted,
    }
}

/// The failure with the line to edit, and with the change where that follows from the check.
fn violation(check: &Check, origin: &Origin, text: &str) -> Failure {
    let (failure, title) = (Failure::violated(text), &origin.title);
    let exact = if let Comparison::Is(value) | Comparison::HasAt(value, _) = &check.comparison { Some(value) } else { None };
    let (place, change) = match (&origin.kind, check.looks_at(), &check.comparison) {
        (Kind::Missing, ..) => return failure.standing_at(origin.place.clone()).fixed_by(format!("Add the {title}.")),
        (Kind::Other | Kind::Number, ..) => return failure.standing_at(origin.place.clone()),
        (Kind::Setting(name), ..) => {
            let change = exact.map_or_else(|| format!("Set `{name}` to {}.", expected(check)), |value| format!("Set `{name} {value}`."));
            (origin.place.clone(), change)
        }
        (Kind::Command(words), ..) => {
            let change = format!("Change the setting, ACL rule or application behind `{}`, or correct the document.", words.join(" "));
            return failure.standing_at(origin.place.clone()).unsafely_fixed_by(change);
        }
        (Kind::Document(object), Part::Field(name), comparison) => {
            let change = match (comparison, exact) {
                (Comparison::Absent, _) => format!("Remove `{name}` from {title}."),
                (Comparison::Present, _) => format!("Add `{name}` to {title}."),
                (_, Some(value)) => format!("Set `{name}` of {title} to `{}`.", value.text),
                _ => format!("Set `{name}` of {title} to {}.", expected(check)),
            };
            (Some(object.place_of(&if name.starts_with('/') { name } else { format!("/{name}") })), change)
        }
        (Kind::Document(_), _, Comparison::Absent) => (origin.place.clone(), format!("Remove {title}.")),
        (Kind::Document(_), ..) => {
            return failure.standing_at(origin.place.clone()).fixed_by(format!("Change {title}, or correct the document."));
        }
    };
    failure.pointing_to(place).unsafely_fixed_by(change)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    fn origin(kind: Kind) -> Origin {
        Origin { title: "it".into(), place: None, kind }
    }

    fn reply(command: &str, value: Json) -> Vec<Answer> {
        vec![origin(Kind::Command(command.split(' ').map(Into::into).collect())).value(value)]
    }

    fn setting(name: &str, value: &str) -> Vec<Answer> {
        vec![origin(Kind::Setting(name.into())).value(value.into())]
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
    #[case(reply("GET a", json!(null)), "the answer is absent; the answer is not \"b\"", "")]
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
    #[case(setting("maxmemory", "48000000"), "the answer is 48mb", "it is \"48000000\"; expected 48mb")]
    #[case(setting("maxmemory", "0"), "the answer is at most 1gb", "there is no limit")]
    #[case(setting("notify-keyspace-events", "xE"), "the answer is \"Ex\"", "")]
    #[case(pages(), "2 of the answers have status 200; the first answer is \"tea\"; the number of answers is 2", "")]
    #[case(pages(), "the last answer has status 429; the header \"Retry-After\" of the last answer is at least 1 minute", "")]
    #[case(pages(), "the last answer contains \"tea\"", "status 429: tea; expected a success")]
    #[case(pages(), "the header \"Retry-After\" of the first answer is present", "the header Retry-After is absent")]
    #[case(pages(), "each answer is a success", "no answer")]
    #[case(pages(), "the number of answers is at most 2", "")]
    #[case(pages().split_off(2), "the number of answers is at most 2", "nothing was counted")]
    #[case(pages().split_off(2), "the number of answers is 0", "")]
    #[case(pages(), "at least 2 of the answers contain \"tea\"; 1 of the answers does not arrive", "")]
    #[case(pages(), "none of the answers contains \"coffee\"", "expected a success")]
    #[case(pages(), "at most 1 of the answers is a success", "2 of 4 answers fit, and at most 1 should")]
    #[case(pages(), "at most 4 of the answers are a success", "cannot fail")]
    fn a_check_passes_or_says_what_it_saw(#[case] mut answers: Vec<Answer>, #[case] steps: &str, #[case] expected: &str) {
        let redactor = Redactor::default();
        let judged = steps.split("; ").try_for_each(|step| judge(&Check::of_step(step).expect("a check"), &mut answers, 1, &redactor));
        let message = judged.err().map(|failure| failure.to_string()).unwrap_or_default();
        assert!(message.contains(expected) && message.is_empty() == expected.is_empty(), "{message}");
    }
}
