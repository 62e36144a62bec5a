//! The comparisons `contains` and `matches`.
//!
//! A search that finds nothing is a plain "no" only if it could have found something. Otherwise a
//! check such as `does not contain` would pass on an empty answer or a mistyped text, so the result
//! carries a reason and a remedy instead.

use super::{
    answer::{AnswerKind, AnswerStatus, RequestAnswer},
    boundary::{begins_a_word, stands_alone},
    lines, object,
    part::{NOTHING_SEARCHED, SelectedValue, is_missing_key},
    truth::Truth,
    typed::{Shape, TypedValue},
};
use crate::{base::glob::Glob, scenario::steps::words::StepCommand};

/// Whether the selected value contains the wanted text.
pub(super) fn contains(wanted: &str, seen: &SelectedValue, answer: &RequestAnswer) -> Truth {
    let value = &seen.value;
    let kind = &answer.origin.kind;
    let alias = requested_alias(wanted, seen);
    let text = alias.unwrap_or(&value.text);

    let is_number = matches!(value.shape, Shape::Number) && alias.is_none();
    let is_other_number = !text.contains(wanted) && wanted.parse::<f64>().is_ok();
    if is_number && text != wanted && !is_other_number {
        return Truth::unknown("it is a number; write: is, is at least, or is at most");
    }
    if matches!(value.shape, Shape::Flag) && wanted.parse::<bool>().is_err() {
        return Truth::unknown("it is a flag; write: is \"true\"");
    }
    if seen.name == "notify-keyspace-events" && alias.is_none() {
        // Each letter is a class of events, and `A` is short for most of them.
        let classes = text.replace('A', "Ag$lshzxetd");
        return Truth::from(wanted.chars().all(|class| classes.contains(class)));
    }
    if is_commented_out(wanted, seen, answer) {
        return Truth::unknown(
            "it has this text only in a comment; check the setting of Redis, or write the # too",
        );
    }

    if text.contains(wanted) {
        return stands_alone(text, wanted, seen, kind);
    }
    for outline in outlines(seen, answer, wanted) {
        if contains_ignoring_syntax(&outline, wanted) {
            return stands_alone(&without_syntax(&outline), &without_syntax(wanted), seen, kind);
        }
    }
    judge_failed_search(wanted, seen, answer)
}

/// Returns the value's alias if the step asks for it. The name of a setting, and the base64 of a
/// Secret, are searched only then.
fn requested_alias<'s>(wanted: &str, seen: &'s SelectedValue) -> Option<&'s str> {
    let alias = seen.value.alias.as_deref()?;
    let includes_name = !seen.name.is_empty() && wanted.contains(&seen.name);
    (includes_name || alias == wanted).then_some(alias)
}

/// Whether a configuration has the text, but only after a `#`.
fn is_commented_out(wanted: &str, seen: &SelectedValue, answer: &RequestAnswer) -> bool {
    let may_have_comments =
        matches!(answer.origin.kind, AnswerKind::Object(_) | AnswerKind::File(_))
            && !answer.origin.title.ends_with(".md");
    if !may_have_comments || wanted.contains('#') {
        return false;
    }

    let is_whole_file = matches!(answer.origin.kind, AnswerKind::File(_)) && seen.is_whole;
    let text = if is_whole_file { seen.value.text.clone() } else { seen.value.outline() };
    let active_lines: Vec<&str> = text.lines().map(without_comment).collect();
    text.contains(wanted) && !active_lines.join("\n").contains(wanted)
}

fn without_comment(line: &str) -> &str {
    if line.trim_start().starts_with('#') { "" } else { line.split(" #").next().unwrap_or(line) }
}

/// Returns the names and values of a structure as texts that can be searched whatever its syntax
/// is: as it is written, and perhaps with the API server's defaults.
fn outlines(seen: &SelectedValue, answer: &RequestAnswer, wanted: &str) -> Vec<String> {
    let mut texts = Vec::new();
    if seen.value.has_parts() || seen.value.embedded_json().is_some() {
        texts.push(seen.value.outline());
    }

    // A default counts with its value, as in `type: ClusterIP`. Its name alone is not written.
    if let AnswerKind::Object(object) = &answer.origin.kind
        && seen.is_whole
    {
        let with_defaults = object::with_defaults(object);
        let is_wanted =
            |value: &TypedValue| matches!(value.shape, Shape::Text) && value.text == wanted;
        let is_name_and_value = without_syntax(wanted).contains(": ");
        if is_name_and_value || with_defaults.has(&is_wanted) {
            texts.push(with_defaults.outline());
        }
    }
    texts
}

/// Whether the text contains the wanted words, once the syntax of YAML and JSON is removed from
/// both.
fn contains_ignoring_syntax(text: &str, wanted: &str) -> bool {
    let words = without_syntax(wanted);
    // `"errors": []` is more than the name.
    let has_empty_value = ["[]", "{}", "\"\""].iter().any(|empty| wanted.contains(empty));
    if words.is_empty() || has_empty_value {
        return false;
    }

    // Quotes and brackets around a word also say that it ends there.
    let start = if wanted.starts_with(is_syntax) { " " } else { "" };
    let end = if wanted.ends_with(is_syntax) { " " } else { "" };
    let padded_text = format!(" {} ", without_syntax(text));
    padded_text.contains(&[start, words.as_str(), end].concat())
}

fn is_syntax(letter: char) -> bool {
    letter.is_whitespace() || "\"'[]{},".contains(letter)
}

/// Returns the words of YAML or JSON, with one space between them.
fn without_syntax(text: &str) -> String {
    let text = text.replace("\":", ": ");
    text.split(is_syntax).filter(|word| !["", "-"].contains(word)).collect::<Vec<_>>().join(" ")
}

/// Removes the details that people often write differently: capitals, quotes, and the spaces and
/// signs between a name and its value.
fn normalized(text: &str) -> String {
    let text = text.to_lowercase().replace(['"', '\''], "").replace('=', ":");
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace(": ", ":")
}

/// Returns a vacuous result if the value lacks the wanted text but may mean it all the same, as an
/// image without a tag means `latest`.
pub(super) fn implied(wanted: &str, seen: &SelectedValue, kind: &AnswerKind) -> Option<Truth> {
    let text = &seen.value.text;

    let binds_all =
        text.is_empty() || text.split(' ').any(|address| ["*", "0.0.0.0"].contains(&address));
    if seen.name == "bind" && wanted == "0.0.0.0" && binds_all {
        return Some(Truth::vacuous(
            "Redis listens on every address; name the address that it should have",
        ));
    }

    let has_tag = text.rsplit('/').next().is_some_and(|name| name.contains(':'));
    if seen.name == "image" && wanted.ends_with("latest") && !has_tag {
        return Some(Truth::vacuous(
            "an image without a tag has the tag latest; write: matches \"*:*\"",
        ));
    }

    let may_run_all =
        kind.is_command("ACL|GETUSER") && text.contains("+@all") && !text.contains(" -");
    if may_run_all && (wanted.starts_with(['+', '@']) || StepCommand::is_name(wanted)) {
        return Some(Truth::vacuous("+@all allows every command; send ACL DRYRUN"));
    }
    None
}

/// Decides whether a search that found nothing is a plain "no", or more likely a mistake in the
/// step.
fn judge_failed_search(wanted: &str, seen: &SelectedValue, answer: &RequestAnswer) -> Truth {
    let text = &seen.value.text;
    let kind = &answer.origin.kind;
    if let Some(doubt) = nothing_to_search(seen, answer).or_else(|| implied(wanted, seen, kind)) {
        return doubt;
    }
    if answer.standard_error.contains(wanted) {
        return Truth::unknown(
            "standard error has this text, and is no part of the answer; end the command with \
             2>&1 or 2>/dev/null",
        );
    }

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

    let name = wanted.split(':').next().unwrap_or(wanted);
    let names_a_field = wanted.contains([':', '_']) || lines::section_of(name).is_some();
    let is_whole_info = seen.is_whole && kind.is_command("INFO");
    if is_whole_info && names_a_field && !text.lines().any(|line| line.starts_with(name)) {
        return lines::presence_in_info(text, name);
    }

    let role = wanted.trim_start_matches("role:");
    if kind.is_command("INFO ROLE") && ["replica", "primary"].contains(&role) {
        return Truth::unknown("Redis calls its roles master and slave; write one of these");
    }
    Truth::No
}

/// Returns a vacuous result if there was nothing to search. An empty list of keys, an empty setting
/// and an empty output are real answers.
fn nothing_to_search(seen: &SelectedValue, answer: &RequestAnswer) -> Option<Truth> {
    if !seen.is_whole || !answer.value.text.is_empty() {
        return None;
    }

    let kind = &answer.origin.kind;
    let reason = match (kind, answer.status) {
        (AnswerKind::Log, _) | (AnswerKind::Other, AnswerStatus::Exit(_)) => {
            "the log has no lines, so nothing was searched; let the program log to its output"
        }
        (_, AnswerStatus::Http(_)) => {
            "the body is empty, so nothing was searched; check the status, or write: is absent"
        }
        (AnswerKind::Script(_), _) if kind.is_command("GET HGET") => NOTHING_SEARCHED,
        _ if is_missing_key(answer) => NOTHING_SEARCHED,
        _ => return None,
    };
    Some(Truth::vacuous(reason))
}

/// Whether the selected value, or each item of a list, matches a pattern in which only `*` is
/// special.
pub(super) fn matches(pattern: &str, seen: &SelectedValue, answer: &RequestAnswer) -> Truth {
    let glob = Glob::stars(pattern);
    let truth = match_value(&glob, &seen.value, answer);
    if truth != Truth::No {
        return truth;
    }

    if looks_like_regex(pattern) || needs_other_wildcards(pattern, &glob, &seen.value) {
        return Truth::unknown("only * is special in a pattern; write it like \"page:*\"");
    }
    nothing_to_search(seen, answer).unwrap_or(Truth::No)
}

fn match_value(glob: &Glob, value: &TypedValue, answer: &RequestAnswer) -> Truth {
    let fits =
        |item: &TypedValue| !matches!(item.shape, Shape::Nothing) && glob.matches(&item.text);
    match &value.shape {
        Shape::List(items) | Shape::Set(items) => {
            Truth::combine_all(items.iter().map(fits).map(Truth::from))
        }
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

/// Whether a scalar within the value would match only if `.*` and `?` were wildcards too.
fn needs_other_wildcards(pattern: &str, glob: &Glob, value: &TypedValue) -> bool {
    let lenient_glob = Glob::stars(&pattern.replace(".*", "*").replace('?', "*"));
    value.has(&|item| {
        !item.has_parts() && !glob.matches(&item.text) && lenient_glob.matches(&item.text)
    })
}
