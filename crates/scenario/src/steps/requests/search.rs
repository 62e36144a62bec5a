//! Evaluates the comparisons `contains` and `matches` of a `Then` step.
//!
//! A search that finds nothing is a plain [`Truth::No`] only if it could have found something.
//! Otherwise a check such as `does not contain` would pass on an empty answer or a mistyped text.
//! In such a case the result is *vacuous* (false, but it could hardly have been true) or *unknown*
//! (it cannot be decided). Both results carry a reason and a remedy for the user.
//!
//! Throughout the file, `wanted` is the text that the step looks for, and `actual` is the part of
//! the answer that the step has selected.

use super::{
    answer::{AnswerKind, AnswerStatus, RequestAnswer},
    boundary::{begins_a_word, stands_alone},
    lines, object,
    part::{NOTHING_SEARCHED, SelectedValue, is_missing_key},
    truth::Truth,
    typed::{Shape, TypedValue},
};
use crate::steps::words::StepCommand;
use redis_conformance_base::glob::Glob;

/// Whether the selected value contains the wanted text.
pub(super) fn contains(wanted: &str, actual: &SelectedValue, answer: &RequestAnswer) -> Truth {
    let value = &actual.value;
    let kind = &answer.source.kind;
    let alias = requested_alias(wanted, actual);
    let text = alias.unwrap_or(&value.text);

    let is_number = matches!(value.shape, Shape::Number) && alias.is_none();
    // A search in a number is clear in two cases: 100 contains "100", and it does not contain "7".
    // A search for "10" or for a word is probably a mistake in the step.
    let is_same_number = text == wanted;
    let is_unrelated_number = !text.contains(wanted) && wanted.parse::<f64>().is_ok();
    let is_clear_search = is_same_number || is_unrelated_number;
    if is_number && !is_clear_search {
        return Truth::unknown("it is a number; write: is, is at least, or is at most");
    }
    if matches!(value.shape, Shape::Flag) && wanted.parse::<bool>().is_err() {
        return Truth::unknown("it is a flag; write: is \"true\"");
    }
    if actual.name == "notify-keyspace-events" && alias.is_none() {
        // Each letter of this setting is a class of events, and their order does not matter. `A` is
        // short for most classes, so `AKE` contains `Ex`.
        let classes = text.replace('A', "Ag$lshzxetd");
        return Truth::from(wanted.chars().all(|class| classes.contains(class)));
    }
    if is_commented_out(wanted, actual, answer) {
        return Truth::unknown(
            "it has this text only in a comment; check the setting of Redis, or write the # too",
        );
    }

    // A hit counts only if it is not a part of something longer, as `10` is in `100`.
    if text.contains(wanted) {
        return stands_alone(text, wanted, actual, kind);
    }
    // The step may write YAML where the value is JSON, or the other way round. So both are compared
    // again without their syntax: `type: NodePort` is found in `{"type": "NodePort"}`.
    for outline in outlines(actual, answer, wanted) {
        if contains_ignoring_syntax(&outline, wanted) {
            return stands_alone(&without_syntax(&outline), &without_syntax(wanted), actual, kind);
        }
    }
    judge_failed_search(wanted, actual, answer)
}

/// Returns the value's alias if the search should use it instead of the value's text.
///
/// An alias is a second spelling, such as `appendonly yes` for a setting with the value `yes`, or
/// the base64 of a Secret. It is searched only if `wanted` includes the name of the setting or
/// field, or equals the alias.
fn requested_alias<'s>(wanted: &str, actual: &'s SelectedValue) -> Option<&'s str> {
    let alias = actual.value.alias.as_deref()?;
    let includes_name = !actual.name.is_empty() && wanted.contains(&actual.name);
    (includes_name || alias == wanted).then_some(alias)
}

/// Whether an object or a file has the wanted text, but only in a `#` comment.
fn is_commented_out(wanted: &str, actual: &SelectedValue, answer: &RequestAnswer) -> bool {
    let may_have_comments =
        matches!(answer.source.kind, AnswerKind::Object(_) | AnswerKind::File(_))
            && !answer.source.title.ends_with(".md");
    if !may_have_comments || wanted.contains('#') {
        return false;
    }

    let is_whole_file = matches!(answer.source.kind, AnswerKind::File(_)) && actual.is_whole;
    let text = if is_whole_file { actual.value.text.clone() } else { actual.value.outline() };
    let active_lines: Vec<&str> = text.lines().map(without_comment).collect();
    text.contains(wanted) && !active_lines.join("\n").contains(wanted)
}

fn without_comment(line: &str) -> &str {
    if line.trim_start().starts_with('#') { "" } else { line.split(" #").next().unwrap_or(line) }
}

/// Returns the *outlines* of a structured value: texts with its names and values, but without the
/// syntax of YAML or JSON. One shows the value as it is written. For a whole Kubernetes object, a
/// second one may include the API server's defaults.
fn outlines(actual: &SelectedValue, answer: &RequestAnswer, wanted: &str) -> Vec<String> {
    let mut texts = Vec::new();
    if actual.value.has_parts() || actual.value.embedded_json().is_some() {
        texts.push(actual.value.outline());
    }

    // Defaults are searched only if the step asks for a value: with its name, as in
    // `type: ClusterIP`, or alone, as in `ClusterIP`. A search for a field's name alone must not
    // find a field that the manifests do not write.
    if let AnswerKind::Object(object) = &answer.source.kind
        && actual.is_whole
    {
        let with_defaults = object::with_defaults(object);
        let is_wanted =
            |value: &TypedValue| matches!(value.shape, Shape::Text) && value.text == wanted;
        let is_name_and_value = without_syntax(wanted).contains(": ");
        if is_name_and_value || with_defaults.has_value_where(&is_wanted) {
            texts.push(with_defaults.outline());
        }
    }
    texts
}

/// Whether the text contains the wanted words, once the syntax of YAML and JSON is removed from
/// both.
fn contains_ignoring_syntax(text: &str, wanted: &str) -> bool {
    let words = without_syntax(wanted);
    // Without its syntax, `"errors": []` would be only the name, and would match any value.
    let has_empty_value = ["[]", "{}", "\"\""].iter().any(|empty| wanted.contains(empty));
    if words.is_empty() || has_empty_value {
        return false;
    }

    // Quotes and brackets around a word also say that it ends there: `"web"` must not be found in
    // `webhook`. A space in their place keeps that boundary.
    let start = if wanted.starts_with(is_syntax) { " " } else { "" };
    let end = if wanted.ends_with(is_syntax) { " " } else { "" };
    let padded_text = format!(" {} ", without_syntax(text));
    padded_text.contains(&[start, words.as_str(), end].concat())
}

/// Whether the character is white space, or punctuation of YAML or JSON.
fn is_syntax(letter: char) -> bool {
    letter.is_whitespace() || "\"'[]{},".contains(letter)
}

/// Returns the words of YAML or JSON, with one space between them.
fn without_syntax(text: &str) -> String {
    // Keep the colon next to a quoted name, so that `"a":1` becomes `a: 1`. A lone `-` marks an
    // item of a YAML list.
    let text = text.replace("\":", ": ");
    text.split(is_syntax).filter(|word| !["", "-"].contains(word)).collect::<Vec<_>>().join(" ")
}

/// Removes the details that people often write differently: capitals, quotes, and the spaces and
/// signs between a name and its value.
fn normalized(text: &str) -> String {
    let text = text.to_lowercase().replace(['"', '\''], "").replace('=', ":");
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace(": ", ":")
}

/// Returns a vacuous result if the value lacks the wanted text but may mean the same. For example,
/// an image without a tag means `latest`.
pub(super) fn vacuous_if_implied(
    wanted: &str,
    actual: &SelectedValue,
    kind: &AnswerKind,
) -> Option<Truth> {
    let text = &actual.value.text;

    let binds_all_addresses =
        text.is_empty() || text.split(' ').any(|address| ["*", "0.0.0.0"].contains(&address));
    if actual.name == "bind" && wanted == "0.0.0.0" && binds_all_addresses {
        return Some(Truth::vacuous(
            "Redis listens on every address; name the address that it should have",
        ));
    }

    let has_tag = text.rsplit('/').next().is_some_and(|name| name.contains(':'));
    if actual.name == "image" && wanted.ends_with("latest") && !has_tag {
        return Some(Truth::vacuous(
            "an image without a tag has the tag latest; write: matches \"*:*\"",
        ));
    }

    // A user with `+@all` may run `FLUSHALL`, although its rules do not contain `+flushall`. A rule
    // that begins with `-` would take commands away again.
    let allows_all_commands =
        kind.is_command("ACL|GETUSER") && text.contains("+@all") && !text.contains(" -");
    if allows_all_commands && (wanted.starts_with(['+', '@']) || StepCommand::is_known_name(wanted))
    {
        return Some(Truth::vacuous("+@all allows every command; send ACL DRYRUN"));
    }
    None
}

/// Decides whether a search that found nothing is a plain "no", or more likely a mistake in the
/// step.
fn judge_failed_search(wanted: &str, actual: &SelectedValue, answer: &RequestAnswer) -> Truth {
    let text = &actual.value.text;
    let kind = &answer.source.kind;
    if let Some(vacuous_result) =
        vacuous_if_empty(actual, answer).or_else(|| vacuous_if_implied(wanted, actual, kind))
    {
        return vacuous_result;
    }
    if answer.standard_error.contains(wanted) {
        return Truth::unknown(
            "standard error has this text, and is no part of the answer; end the command with \
             2>&1 or 2>/dev/null",
        );
    }

    // The step may have written `Role: master` for `role:master`. But quotes or brackets around a
    // single word, as in `"web"`, are meant exactly, so they are not ignored.
    let has_delimiters = wanted.starts_with(is_syntax) || wanted.ends_with(is_syntax);
    let may_differ_in_form = !has_delimiters || wanted.contains(':');
    if may_differ_in_form && begins_a_word(&normalized(text), &normalized(wanted)) {
        return Truth::vacuous(
            "it has this text with other capitals, quotes or spaces; write it as it is",
        );
    }

    let looks_like_pattern = wanted.contains('*') && wanted.contains(char::is_alphanumeric);
    if looks_like_pattern && Glob::stars(&format!("*{wanted}*")).matches(text) {
        return Truth::unknown("contains has no wildcards; leave out the *, or write: matches");
    }

    // A search for `aof_enabled:1` in the reply to `INFO memory` finds nothing, only because that
    // section lacks the field. So the field itself is judged if no line has it.
    let field_name = wanted.split(':').next().unwrap_or(wanted);
    let names_a_field = wanted.contains([':', '_']) || lines::section_of(field_name).is_some();
    let is_whole_info = actual.is_whole && kind.is_command("INFO");
    if is_whole_info && names_a_field && !text.lines().any(|line| line.starts_with(field_name)) {
        return lines::judge_missing_info_field(text, field_name);
    }

    let role = wanted.trim_start_matches("role:");
    if kind.is_command("INFO ROLE") && ["replica", "primary"].contains(&role) {
        return Truth::unknown("Redis calls its roles master and slave; write one of these");
    }
    Truth::No
}

/// Returns a vacuous result if there was nothing to search. An empty list of keys, an empty setting
/// and an empty output are real answers.
fn vacuous_if_empty(actual: &SelectedValue, answer: &RequestAnswer) -> Option<Truth> {
    if !actual.is_whole || !answer.value.text.is_empty() {
        return None;
    }

    let kind = &answer.source.kind;
    let reason = match (kind, answer.status) {
        // The second pattern is a Job, whose log is its answer.
        (AnswerKind::Log, _) | (AnswerKind::Other, AnswerStatus::Exit(_)) => {
            "the log has no lines, so nothing was searched; let the program log to its output"
        }
        (_, AnswerStatus::Http(_)) => {
            "the body is empty, so nothing was searched; check the status, or write: is absent"
        }
        // `redis-cli` prints an empty line for a key that does not exist.
        (AnswerKind::Script(_), _) if kind.is_command("GET HGET") => NOTHING_SEARCHED,
        _ if is_missing_key(answer) => NOTHING_SEARCHED,
        _ => return None,
    };
    Some(Truth::vacuous(reason))
}

/// Whether the selected value, or each item of a list, matches a pattern in which only `*` is
/// special.
pub(super) fn matches(pattern: &str, actual: &SelectedValue, answer: &RequestAnswer) -> Truth {
    let glob = Glob::stars(pattern);
    let truth = match_value(&glob, &actual.value, answer);
    if truth != Truth::No {
        return truth;
    }

    if looks_like_regex(pattern) || needs_other_wildcards(pattern, &glob, &actual.value) {
        return Truth::unknown("only * is special in a pattern; write it like \"page:*\"");
    }
    vacuous_if_empty(actual, answer).unwrap_or(Truth::No)
}

/// Matches the pattern against each item of a list or a set, or else against the value's text.
fn match_value(glob: &Glob, value: &TypedValue, answer: &RequestAnswer) -> Truth {
    let item_matches =
        |item: &TypedValue| !matches!(item.shape, Shape::Nothing) && glob.matches(&item.text);
    match &value.shape {
        Shape::List(items) | Shape::Set(items) => {
            Truth::combine_all(items.iter().map(item_matches).map(Truth::from))
        }
        // For a map from Redis, such as a hash, the pattern could mean the names or the values.
        Shape::Map(_) if answer.reply.is_some() => {
            Truth::unknown("it is a map; compare a field of it, or send HKEYS or HVALS")
        }
        _ if glob.matches(&value.text) => Truth::Yes,
        Shape::Map(_) if glob.matches(&value.outline().replace('\n', " ")) => Truth::Yes,
        _ if value.text.lines().any(|line| glob.matches(line)) => {
            Truth::unknown("a line matches, but not the whole text; put * around the pattern")
        }
        _ => Truth::No,
    }
}

fn looks_like_regex(pattern: &str) -> bool {
    pattern.starts_with('^')
        || pattern.ends_with('$')
        || ["\\", "[0-9", "[a-", "[A-", ".+"].iter().any(|sign| pattern.contains(sign))
}

/// Whether a text or a number within the value would match only if `.*` and `?` were wildcards too,
/// as `page:7` would match `page:?`.
fn needs_other_wildcards(pattern: &str, glob: &Glob, value: &TypedValue) -> bool {
    let lenient_glob = Glob::stars(&pattern.replace(".*", "*").replace('?', "*"));
    value.has_value_where(&|item| {
        !item.has_parts() && !glob.matches(&item.text) && lenient_glob.matches(&item.text)
    })
}
