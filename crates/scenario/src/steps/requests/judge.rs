//! Compares the answers to a request with a check, a Gherkin step such as
//! `Then each answer is "OK"`. It sends no requests.
//!
//! Each answer is first judged alone, which gives a [`Truth`]. An answer *fits* if that is `Yes`.
//! Then either all answers must fit, or as many as the step says, as in
//! `at least 2 of the answers`.
//!
//! `Truth` has three more cases than `Yes` and `No`, so that a negated check cannot pass by
//! accident:
//!
//! * `Neither` fails both the check and its negation, as when only some items of a list match.
//! * `Vacuous` is a "no" that could hardly have been a "yes", as for a search in an empty log. Its
//!   negation proves nothing.
//! * `Unknown` means that the comparison cannot be decided.

use super::{
    answer::{AnswerKind, AnswerSource, AnswerStatus, ErrorOrigin, RequestAnswer},
    check_summary,
    compare::compare,
    interpretation::{assumed_unit, is_error_about_key_content},
    message::{describe_actual, describe_expected, unexpected_error, violation},
    part::{SelectedValue, select},
    title,
    truth::Truth,
    typed::{Shape, TypedValue},
};
use crate::steps::{
    Failure, StepResult,
    words::{AnswerPart, AnswerSelection, CheckComparison, CheckSubject, StepCheck},
};
use redis_conformance_base::redact::Redactor;

/// The maximum number of answers that one failure lists.
const MAX_LISTED: usize = 5;
/// An exit code is a single byte.
const MAX_EXIT_CODE: usize = 255;
/// Commands that return a list, whose items could be mistaken for separate answers. Spaces separate
/// them, and `|` precedes a subcommand.
const LIST_COMMANDS: &str = "ACL|LIST ACL|LOG ACL|USERS CLIENT|LIST HGETALL HKEYS HSCAN HVALS \
                             KEYS LRANGE MGET PUBSUB|CHANNELS SCAN SLOWLOG|GET SMEMBERS SSCAN \
                             XINFO|CONSUMERS XINFO|GROUPS XPENDING XRANGE XREVRANGE ZRANGE \
                             ZRANGEBYSCORE ZREVRANGE ZSCAN";

/// Fails unless the answers that the check selects fit it. Otherwise returns a summary of them.
///
/// `answers_per_round` is the number of answers to one repetition of the request. If a command goes
/// to two replicas five times, it is 2, and `the first answer` means the first two answers.
///
/// A check of the status also marks the answers that fit it as expected. After
/// `the answer has status 429`, a later step can thus check the body of that error.
pub(super) fn judge(
    check: &StepCheck,
    answers: &mut [RequestAnswer],
    answers_per_round: usize,
    redactor: &Redactor,
) -> StepResult<String> {
    let total = answers.len();
    let selection = if let CheckSubject::Answers(selection) = check.subject {
        selection
    } else {
        AnswerSelection::Each
    };
    let selected = match selection {
        AnswerSelection::First => &mut answers[..answers_per_round.min(total)],
        AnswerSelection::Last => &mut answers[total.saturating_sub(answers_per_round)..],
        AnswerSelection::Each | AnswerSelection::Count(..) => answers,
        // The number takes the place of the answers, as a single answer of its own.
        AnswerSelection::Number => &mut [count_successes(answers, check)?][..],
    };

    if check.comparison.is_about_status() {
        for answer in &mut *selected {
            answer.is_expected_error |= compare_status(check, answer) == Truth::Yes;
        }
    }

    let judged: Vec<JudgedAnswer<'_>> =
        selected.iter().map(|answer| JudgedAnswer::new(check, answer)).collect();
    match selection {
        AnswerSelection::Count(min_count, max_count) => {
            require_count(check, &judged, min_count, max_count, redactor)?;
        }
        _ => require_all(check, &judged, redactor)?,
    }

    let values = judged.iter().map(|entry| (entry.answer, entry.compared_value.as_ref()));
    Ok(check_summary::summary(check, values, redactor))
}

/// Builds the answer that `the number of answers` compares. Only successful answers are counted.
fn count_successes(answers: &[RequestAnswer], check: &StepCheck) -> StepResult<RequestAnswer> {
    let successes = answers.iter().filter(|answer| answer.status.is_success()).count();
    // `is at most 5` would pass if all requests had failed, and so would prove nothing.
    let zero_would_pass =
        matches!(check.comparison, CheckComparison::Range(None, _) | CheckComparison::IsNot(_));
    if successes == 0 && zero_would_pass {
        return Err(Failure::broken(
            "no answer is a success, so nothing was counted; if that is intended, write: is 0",
        ));
    }
    let is_one_list = matches!(answers, [only] if only.source.kind.is_command(LIST_COMMANDS));
    if is_one_list {
        return Err(Failure::broken(
            "this list is one answer; to count its items, write: the length of the answer",
        ));
    }

    let title = "the number of successful answers".into();
    let origin = AnswerSource { title, place: None, kind: AnswerKind::Number };
    Ok(origin.value_answer(TypedValue::from_json(&successes.into())))
}

/// Fails unless every answer fits.
fn require_all(check: &StepCheck, judged: &[JudgedAnswer<'_>], redactor: &Redactor) -> StepResult {
    let (unknown, unfit): (Vec<_>, Vec<_>) = judged
        .iter()
        .filter(|entry| entry.truth != Truth::Yes)
        .partition(|entry| entry.is_unknown());

    // The answers that certainly do not fit are listed before those that cannot be decided.
    let mut failures: Vec<Failure> = unfit
        .iter()
        .chain(&unknown)
        .take(MAX_LISTED)
        .map(|entry| entry.failure(check, redactor))
        .collect();

    if unfit.len() > MAX_LISTED {
        let message = format!("{} of {} answers do not fit:", unfit.len(), judged.len());
        let title = failures.first().and_then(Failure::title).unwrap_or_default();
        let heading = Failure::violated(message).titled(title);
        failures.insert(0, heading);
    }
    Failure::all(failures)
}

/// Fails unless between `min_count` and `max_count` answers fit.
fn require_count(
    check: &StepCheck,
    judged: &[JudgedAnswer<'_>],
    min_count: usize,
    max_count: usize,
    redactor: &Redactor,
) -> StepResult {
    let total = judged.len();
    if min_count == 0 && max_count >= total {
        return Err(Failure::broken(format!(
            "there are only {total} answers, so this check cannot fail; lower its number"
        )));
    }

    let fitting_count = judged.iter().filter(|entry| entry.truth == Truth::Yes).count();
    let unknown: Vec<_> = judged.iter().filter(|entry| entry.is_unknown()).collect();
    // These are answers such as a list in which only some items match, or an unexpected error. To
    // be safe, they count towards the maximum but not towards the minimum.
    let partly_fitting: Vec<_> =
        judged.iter().filter(|entry| entry.truth == Truth::Neither).collect();

    // After one `KEYS *`, a step such as `2 of the answers match "a:*"` means to count the keys.
    // But the whole list is one answer, so the step needs another wording.
    let is_one_list = matches!(judged, [only] if only.answer.value.items().is_some());
    let seems_to_count_items = max_count > 0 && (min_count > 1 || !partly_fitting.is_empty());
    if is_one_list && seems_to_count_items {
        return Err(Failure::broken(
            "this list is one answer; write: the answer contains, or: the length of the answer",
        ));
    }

    // First, fail if the count is wrong however the unknown answers would be decided.
    let are_too_few = fitting_count + unknown.len() < min_count;
    let are_too_many = fitting_count + partly_fitting.len() > max_count;
    if are_too_few || are_too_many {
        let mut offenders = partly_fitting;
        if are_too_few {
            offenders.extend(judged.iter().filter(|entry| entry.is_mismatch()));
        }

        let mut failures =
            vec![wrong_count(check, fitting_count, total, &describe_range(min_count, max_count))];
        for entry in offenders.iter().take(MAX_LISTED) {
            failures.push(entry.failure(check, redactor));
        }
        return Failure::all(failures);
    }

    // Next, the check is inconclusive if its result depends on the unknown answers.
    let may_be_too_few = fitting_count < min_count;
    let may_be_too_many = fitting_count + partly_fitting.len() + unknown.len() > max_count;
    if let Some(first_unknown) = unknown.first()
        && (may_be_too_few || may_be_too_many)
    {
        return Err(first_unknown.failure(check, redactor));
    }

    if fitting_count == 0 { require_could_have_fit(check, judged, redactor) } else { Ok(()) }
}

/// Describes the allowed number of answers. A step gives only a minimum, only a maximum or an exact
/// number. Without a maximum, `max_count` is `usize::MAX`.
fn describe_range(min_count: usize, max_count: usize) -> String {
    match (min_count, max_count) {
        (_, usize::MAX) => format!("at least {min_count}"),
        (0, 1..) => format!("at most {max_count}"),
        _ => min_count.to_string(),
    }
}

fn wrong_count(check: &StepCheck, fitting: usize, total: usize, range: &str) -> Failure {
    let condition = describe_expected(check);
    Failure::violated(format!("{fitting} of {total} answers fit, and {range} should: {condition}"))
        .titled(&format!("{fitting} of {total} answers fit, expected {range}"))
        // `titled` ignores a title that is too long. The short one above then stays.
        .titled(&format!("{fitting} of {total} answers are {condition}, expected {range}"))
}

/// Fails as inconclusive if the check passed only because nothing could have fit. It is called when
/// no answer fits.
///
/// For example, `the field "rol" of none of the answers is "slave"` holds only because the name is
/// mistyped. But if any answer has the field, the name is right, and the answers without it are
/// ignored.
fn require_could_have_fit(
    check: &StepCheck,
    judged: &[JudgedAnswer<'_>],
    redactor: &Redactor,
) -> StepResult {
    let any_has_part = judged.iter().any(|entry| entry.compared_value.is_some());
    for entry in judged {
        let is_considered = entry.compared_value.is_some() || !any_has_part;
        if is_considered && let Truth::Vacuous(reason) = &entry.truth {
            return Err(entry.inconclusive(reason, check, redactor));
        }
    }
    Ok(())
}

/// One answer with the result of comparing it with the check.
struct JudgedAnswer<'a> {
    answer: &'a RequestAnswer,
    truth: Truth,
    /// The value that decided the result, if there is one.
    compared_value: Option<SelectedValue>,
    /// Whether the answer is an error that no step expected. Such an answer often quotes the
    /// request, so its text proves nothing.
    is_unexpected_error: bool,
}

impl<'a> JudgedAnswer<'a> {
    fn new(check: &StepCheck, answer: &'a RequestAnswer) -> Self {
        // A shell command can hide an error, as a pipeline does whose first part fails. That makes
        // the answer inconclusive. The exception is a command that had to be a success and whose
        // status is an error too: the check fails, whatever else the command hides.
        let counts_answers =
            matches!(check.subject, CheckSubject::Answers(AnswerSelection::Count(..)));
        let must_be_success = check.comparison == CheckComparison::Success && !counts_answers;
        let fails_anyway = must_be_success && answer.status.is_error();
        if !fails_anyway && let Some(error) = &answer.hidden_error {
            return Self::without_value(answer, Truth::unknown(error));
        }
        if check.comparison.is_about_status() {
            return Self::without_value(answer, compare_status(check, answer));
        }

        // `is not` is judged as `is`, and the result is negated below. Only a negated comparison
        // has such a positive form.
        let positive = check.comparison.positive_form();
        let is_negated = positive.is_some();
        let comparison = positive.as_ref().unwrap_or(&check.comparison);
        let PartVerdict { truth, compared_value } =
            compare_part(comparison, is_negated, &check.compared_part(), answer);

        // `redis-cli` exits with 0 after an error of Redis, so a step may test for the error by its
        // text, as in `the answer contains "NOAUTH"`. The step then expects that error.
        let compares_text = matches!(
            check.comparison,
            CheckComparison::Contains(_) | CheckComparison::Is(_) | CheckComparison::Matches(_)
        );
        let is_printed_error = matches!(answer.status, AnswerStatus::PrintedError(_));
        let is_quoted_error = is_printed_error && compares_text && truth == Truth::Yes;

        if answer.status.is_success() || answer.is_expected_error || is_quoted_error {
            let truth = if is_negated { truth.negated() } else { truth };
            return Self { answer, truth, compared_value, is_unexpected_error: false };
        }
        // The answer is an error that no step expected. It fits neither the check nor its negation.
        let truth = unknown_if_syntax_error(answer).unwrap_or(Truth::Neither);
        Self { answer, truth, compared_value: None, is_unexpected_error: true }
    }

    fn without_value(answer: &'a RequestAnswer, truth: Truth) -> Self {
        Self { answer, truth, compared_value: None, is_unexpected_error: false }
    }

    fn is_unknown(&self) -> bool {
        matches!(self.truth, Truth::Unknown(_))
    }

    fn is_mismatch(&self) -> bool {
        matches!(self.truth, Truth::No | Truth::Vacuous(_))
    }

    /// Whether the check is a `contains` whose text occurs in the value. If such a check fails, the
    /// text is only a part of a longer word or number, as `10` is of `100`.
    fn has_substring(&self, check: &StepCheck) -> bool {
        match (&check.comparison, &self.compared_value) {
            (CheckComparison::Contains(text), Some(actual)) => actual.value.text.contains(text),
            _ => false,
        }
    }

    /// Describes the answer, with the special meaning or the assumed unit of its value.
    fn describe(&self, check: &StepCheck, redactor: &Redactor) -> String {
        let description =
            describe_actual(check, self.answer, self.compared_value.as_ref(), redactor);
        let Some(actual) = &self.compared_value else { return description };

        if let Some(meaning) = actual.meaning.explain_special(&actual.value.text) {
            return format!("{description} ({meaning})");
        }
        // A unit is assumed if a bare number is compared with a time or a size, such as
        // `2 minutes`.
        match assumed_unit(&check.comparison, actual) {
            Some(_) if self.truth == Truth::Neither => {
                format!("{description} (a negative time or size is in no range)")
            }
            Some(unit) => format!("{description} (read as {unit})"),
            None => description,
        }
    }

    fn inconclusive(&self, reason: &str, check: &StepCheck, redactor: &Redactor) -> Failure {
        Failure::broken(format!("{}; {reason}", self.describe(check, redactor)))
    }

    /// Builds the failure for an answer that does not fit.
    fn failure(&self, check: &StepCheck, redactor: &Redactor) -> Failure {
        if self.is_unexpected_error {
            return unexpected_error(self.answer, redactor);
        }

        let has_upper_limit_only =
            matches!(check.subject, CheckSubject::Answers(AnswerSelection::Count(0, _)));
        let expected = match &self.truth {
            Truth::Unknown(reason) => return self.inconclusive(reason, check, redactor),
            // A check of the status gives `Neither` only if no answer came.
            Truth::Neither if check.comparison.is_about_status() => "an answer".into(),
            Truth::Neither if has_upper_limit_only => "that no part of it fits".into(),
            _ if self.has_substring(check) => format!(
                "{} that stands alone; for a part of a number, write: matches \"*…*\"",
                describe_expected(check)
            ),
            _ => describe_expected(check),
        };

        let text = format!("{}; expected {expected}", self.describe(check, redactor));
        let failure = violation(check, &self.answer.source, self.compared_value.as_ref(), &text);
        title::add_for_check(failure, check, self.answer, self.compared_value.as_ref(), redactor)
    }
}

/// Returns [`Truth::Unknown`] if Redis rejected the arguments of the command, since that says
/// nothing about the deployment.
fn unknown_if_syntax_error(answer: &RequestAnswer) -> Option<Truth> {
    if answer.status != AnswerStatus::Error(ErrorOrigin::Syntax) {
        return None;
    }
    answer.status.doubt_about_refusal().map(Truth::unknown)
}

/// Judges a comparison about the status, such as `is a success` or `has status 200`.
fn compare_status(check: &StepCheck, answer: &RequestAnswer) -> Truth {
    let status = answer.status;
    if status.is_unanswered() {
        // `none of the answers has status 500` must not pass because the requests timed out, unless
        // a step has said that it expects this.
        if !answer.is_expected_error && check.forbids_a_status() {
            return Truth::Neither;
        }
        return matches!(check.comparison, CheckComparison::NoAnswer).into();
    }

    match &check.comparison {
        CheckComparison::NoAnswer => Truth::No,
        CheckComparison::Status(expected) => compare_code(status, *expected),
        // The step says just `is an error`, and the command failed because of what its key holds,
        // as `INCR` does on a text. No further proof is needed.
        CheckComparison::Error(text) if text.is_empty() && is_error_about_key_content(answer) => {
            Truth::Yes
        }
        CheckComparison::Error(text) if status.is_error() => {
            compare_error_text(text, check, answer)
        }
        CheckComparison::Success if status.is_success() => {
            // Redis can decline a command without an error, as when `SETNX` replies 0.
            let command = answer.source.kind.command();
            let was_declined = command.is_some_and(|command| command.is_declined_by(&answer.text));
            Truth::from(!was_declined)
        }
        _ => status_mismatch(answer),
    }
}

/// Compares an HTTP status or an exit code.
fn compare_code(status: AnswerStatus, expected: usize) -> Truth {
    let is_possible = matches!(status, AnswerStatus::Http(_)) || expected <= MAX_EXIT_CODE;
    match status.code() {
        Some(code) if is_possible => (usize::try_from(code) == Ok(expected)).into(),
        _ => Truth::unknown("it has no such status; write: is a success, or: is an error"),
    }
}

/// Judges whether an answer that is an error is the one with this text.
fn compare_error_text(expected: &str, check: &StepCheck, answer: &RequestAnswer) -> Truth {
    if answer.text.contains(expected) {
        // A step that expects an error usually wants to prove that Redis refuses the command. A
        // vague text also matches errors that do not prove this, such as a failed login. For a
        // command that no Redis has, any text is vague, because the name is probably mistyped.
        let is_vague = ["", "ERR"].contains(&expected.trim())
            || answer.status == AnswerStatus::Error(ErrorOrigin::Name);
        // For a step such as `none of the answers is an error`, every kind of error counts.
        let expects_error = !check.forbids_a_status();
        return match answer.status.doubt_about_refusal() {
            Some(doubt) if is_vague && expects_error => Truth::unknown(doubt),
            _ => Truth::Yes,
        };
    }

    if answer.text.to_lowercase().contains(&expected.to_lowercase()) {
        return Truth::unknown("the error has this text with other capitals; write it as it is");
    }
    status_mismatch(answer)
}

/// Returns the result for an answer with another status than the expected one.
///
/// That is usually a plain `No`. But an error such as a failed login does not show how Redis treats
/// the command itself, so the result is then `Vacuous`.
fn status_mismatch(answer: &RequestAnswer) -> Truth {
    if let Some(unknown) = unknown_if_syntax_error(answer) {
        return unknown;
    }
    answer.status.doubt_about_refusal().map_or(Truth::No, Truth::vacuous)
}

/// The result of comparing one part of an answer.
struct PartVerdict {
    truth: Truth,
    /// The value that shows why the check may fail. `None` if the answer lacks the part.
    compared_value: Option<SelectedValue>,
}

/// Compares a part of the answer. `comparison` is in its positive form, and `is_negated` says
/// whether the step asks for the opposite.
fn compare_part(
    comparison: &CheckComparison,
    is_negated: bool,
    part: &AnswerPart,
    answer: &RequestAnswer,
) -> PartVerdict {
    let mut verdict = compare_selected_values(comparison, is_negated, part, answer);

    let has_wrong_length = *part == AnswerPart::Length && verdict.truth == Truth::No && !is_negated;
    if has_wrong_length
        && let Some(actual) = &verdict.compared_value
        && let Some(doubt) = doubt_about_length(comparison, actual, answer)
    {
        verdict.truth = doubt;
        return verdict;
    }

    // If the answer is incomplete, the missing rest could change the result. That is not so for a
    // header, for the duration, or for a field that was found and can occur only once. A field
    // occurs once in a map or at a pointer. In a list or in lines of text, each entry may have it.
    let is_map = matches!(answer.value.shape, Shape::Map(_));
    let is_single_field =
        matches!(part, AnswerPart::Field(name) if is_map || name.starts_with('/'));
    let has_found_single_field = is_single_field && verdict.compared_value.is_some();
    let needs_whole_content =
        !matches!(part, AnswerPart::Header(_) | AnswerPart::Duration) && !has_found_single_field;
    if needs_whole_content
        && let Some(doubt) = doubt_about_content(comparison, &verdict.truth, answer)
    {
        verdict.truth = doubt;
    }
    verdict
}

/// Compares each value that the part selects. The first value that speaks against the step is the
/// one that a message shows.
fn compare_selected_values(
    comparison: &CheckComparison,
    is_negated: bool,
    part: &AnswerPart,
    answer: &RequestAnswer,
) -> PartVerdict {
    let values = match select(answer, part, comparison) {
        Ok(values) => values,
        // The part does not exist. With a plain `No`, a step with a typo would pass, such as
        // `the field "rol" of the answer is not "master"`.
        Err(Truth::No) if *comparison != CheckComparison::Present => {
            let truth = Truth::vacuous("correct the name, or write: is absent");
            return PartVerdict { truth, compared_value: None };
        }
        Err(presence) => return PartVerdict { truth: presence, compared_value: None },
    };

    let truths: Vec<Truth> =
        values.iter().map(|actual| compare(comparison, actual, answer)).collect();
    let passing_truth = if is_negated { Truth::No } else { Truth::Yes };
    let first_failing = truths.iter().position(|truth| *truth != passing_truth);
    PartVerdict {
        truth: Truth::combine_all(truths),
        compared_value: values.into_iter().nth(first_failing.unwrap_or(0)),
    }
}

/// Returns the result that replaces `truth` if the answer is incomplete, is an error, or never
/// came.
fn doubt_about_content(
    comparison: &CheckComparison,
    truth: &Truth,
    answer: &RequestAnswer,
) -> Option<Truth> {
    // A text that is found in a part of the answer is also in the whole of it.
    let is_found = *truth == Truth::Yes
        && matches!(comparison, CheckComparison::Contains(_) | CheckComparison::Present);
    if !is_found && let Some(reason) = &answer.incomplete_reason {
        return Some(Truth::unknown(reason));
    }

    let has_no_value = answer.status.is_unanswered()
        || matches!(answer.status, AnswerStatus::Error(_) | AnswerStatus::PrintedError(_));
    if has_no_value && *comparison == CheckComparison::Present {
        return Some(Truth::vacuous("an error has no value; write: is an error"));
    }
    if answer.status.is_unanswered() && *truth == Truth::No {
        return Some(Truth::vacuous("there is no answer to search; write: does not arrive"));
    }
    None
}

/// Returns [`Truth::Unknown`] if a check of the length has failed, but expects exactly the number
/// of items that `redis-cli` prints. Then the step may be wrong, and not the manifests.
///
/// For example, `HGETALL` of a hash with 3 fields has the length 3 here, but `redis-cli` prints 6
/// items. And it prints 2 items for any scan: the cursor and the page.
fn doubt_about_length(
    comparison: &CheckComparison,
    actual: &SelectedValue,
    answer: &RequestAnswer,
) -> Option<Truth> {
    let is_scan = answer.source.kind.command()?.cursor_position().is_some();
    let (expected, what_is_counted) = match (&answer.value.shape, comparison) {
        (_, CheckComparison::Is(expected)) if is_scan => {
            (expected, "what the scan found, not its cursor and page")
        }
        (
            Shape::Map(_),
            CheckComparison::Is(expected) | CheckComparison::Range(Some(expected), _),
        ) if !is_scan => (expected, "a name and its value as one"),
        _ => return None,
    };

    let (_, raw_reply) = answer.reply.as_ref()?;
    let raw_length = raw_reply.as_array()?.len();
    if answer.value.text.is_empty() || expected.text != raw_length.to_string() {
        return None;
    }

    let length = &actual.value.text;
    Some(Truth::unknown(format!(
        "the length counts {what_is_counted}; if nothing is missing, write: the length of the answer is \
         {length}, or count with HLEN, ZCARD or KEYS"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::words::StepCommand;
    use redis_conformance_traffic::{ReplyTree, Value};
    use rstest::rstest;
    use serde_json::{Value as Json, json};

    fn origin(kind: AnswerKind) -> AnswerSource {
        AnswerSource { title: "it".into(), place: None, kind }
    }

    fn tree(json: &Json) -> ReplyTree {
        match json {
            Json::Array(items) => ReplyTree::List(items.iter().map(tree).collect()),
            Json::String(text) => ReplyTree::Leaf(Value::Status(text.clone())),
            other => ReplyTree::Leaf(other.as_i64().map_or(Value::Nil, Value::Int)),
        }
    }

    fn reply(command: &str, value: impl Into<Json>) -> Vec<RequestAnswer> {
        let command: StepCommand = command.parse().expect("a command");
        vec![
            origin(AnswerKind::Command(command.clone()))
                .reply_answer(&command, &tree(&value.into())),
        ]
    }

    fn setting(name: &str, value: &str) -> Vec<RequestAnswer> {
        vec![origin(AnswerKind::Setting(name.into())).setting_answer(Some(value))]
    }

    fn buffer_limits() -> Vec<RequestAnswer> {
        setting(
            "client-output-buffer-limit",
            "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60",
        )
    }

    /// Two pages, a refusal with a header, and silence.
    fn pages() -> Vec<RequestAnswer> {
        let statuses = [
            AnswerStatus::Http(200),
            AnswerStatus::Http(200),
            AnswerStatus::NoAnswer,
            AnswerStatus::Http(429),
        ];
        let mut answers =
            statuses.map(|status| origin(AnswerKind::Other).text_answer(status, "tea"));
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
        #[case] mut answers: Vec<RequestAnswer>,
        #[case] steps: &str,
        #[case] expected: &str,
    ) {
        let redactor = Redactor::default();
        let judged = steps.split("; ").try_for_each(|step| {
            judge(&StepCheck::from_step_text(step).expect("a check"), &mut answers, 1, &redactor)
                .map(drop)
        });
        let message = judged.err().map_or_default(|failure| failure.to_string());
        assert!(
            message.contains(expected) && message.is_empty() == expected.is_empty(),
            "{message}"
        );
    }
}
