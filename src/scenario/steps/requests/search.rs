//! `contains` and `matches`. A search that finds nothing is a plain no only if it could have found
//! something.

use super::{
    answer::{Answer, Kind, Status},
    boundary::{begins_a_word, stands_alone},
    lines, object,
    part::{NOTHING_SEARCHED, Seen, is_missing_key},
    truth::Truth,
    typed::Shape,
};
use crate::{base::glob::Glob, scenario::steps::words::Command};

pub(super) fn contains(wanted: &str, seen: &Seen, answer: &Answer) -> Truth {
    let value = &seen.value;
    // The name of a setting, and the base64 of a Secret, count only if they are asked for.
    let alias = value
        .alias
        .as_deref()
        .filter(|alias| !seen.name.is_empty() && wanted.contains(&seen.name) || *alias == wanted);
    let text = alias.unwrap_or(&value.text);
    let is_whole_number = text == wanted || !text.contains(wanted) && wanted.parse::<f64>().is_ok();
    match &value.shape {
        Shape::Number if alias.is_none() && !is_whole_number => {
            Truth::unknown("it is a number; write: is, is at least, or is at most")
        }
        Shape::Flag if wanted.parse::<bool>().is_err() => {
            Truth::unknown("it is a flag; write: is \"true\"")
        }
        _ if seen.name == "notify-keyspace-events" && alias.is_none() => {
            let classes = text.replace('A', "Ag$lshzxetd");
            wanted.chars().all(|class| classes.contains(class)).into()
        }
        _ if is_commented_out(wanted, seen, answer) => Truth::unknown(
            "it has this text only in a comment; check the setting of Redis, or write the # too",
        ),
        _ if text.contains(wanted) => stands_alone(text, wanted, seen, &answer.origin.kind),
        _ => {
            match outlines(seen, answer, wanted).iter().find(|outline| has_bare(outline, wanted)) {
                Some(outline) => stands_alone(
                    &without_syntax(outline),
                    &without_syntax(wanted),
                    seen,
                    &answer.origin.kind,
                ),
                None => not_found(wanted, seen, answer),
            }
        }
    }
}

/// Whether a configuration has the text, but only after a `#`.
fn is_commented_out(wanted: &str, seen: &Seen, answer: &Answer) -> bool {
    let has_comments = matches!(answer.origin.kind, Kind::Object(_) | Kind::File(_))
        && !answer.origin.title.ends_with(".md");
    let is_file = matches!(answer.origin.kind, Kind::File(_)) && seen.is_whole;
    let text = if is_file { seen.value.text.clone() } else { seen.value.outline() };
    let active: Vec<&str> = text.lines().map(without_comment).collect();
    has_comments
        && !wanted.contains('#')
        && text.contains(wanted)
        && !active.join("\n").contains(wanted)
}

fn without_comment(line: &str) -> &str {
    if line.trim_start().starts_with('#') { "" } else { line.split(" #").next().unwrap_or(line) }
}

/// The names and values of a structure, to be searched whatever its syntax is.
fn outlines(seen: &Seen, answer: &Answer, wanted: &str) -> Vec<String> {
    let mut all = Vec::new();
    if seen.value.has_parts() || seen.value.opened().is_some() {
        all.push(seen.value.outline());
    }
    // A default counts with its value, as in `type: ClusterIP`. Its name alone is not written.
    if let Kind::Object(object) = &answer.origin.kind
        && seen.is_whole
    {
        let filled = object::with_defaults(object);
        if without_syntax(wanted).contains(": ")
            || filled.has(&|value| matches!(value.shape, Shape::Text) && value.text == wanted)
        {
            all.push(filled.outline());
        }
    }
    all
}

/// Quotes and brackets around a word also say that it ends there.
fn has_bare(text: &str, wanted: &str) -> bool {
    let edge = |letter: Option<char>| if letter.is_some_and(is_syntax) { " " } else { "" };
    let words = without_syntax(wanted);
    // `"errors": []` is more than the name.
    let has_empty_value = ["[]", "{}", "\"\""].iter().any(|empty| wanted.contains(empty));
    let wanted = [edge(wanted.chars().next()), &words, edge(wanted.chars().next_back())].concat();
    !words.is_empty() && !has_empty_value && format!(" {} ", without_syntax(text)).contains(&wanted)
}

fn is_syntax(letter: char) -> bool {
    letter.is_whitespace() || "\"'[]{},".contains(letter)
}

/// The words of YAML or JSON, with one space between them.
fn without_syntax(text: &str) -> String {
    let text = text.replace("\":", ": ");
    text.split(is_syntax).filter(|word| !["", "-"].contains(word)).collect::<Vec<_>>().join(" ")
}

/// Without what people often write differently: capitals, quotes, and the spaces and signs between
/// a name and its value.
fn normalized(text: &str) -> String {
    let text = text.to_lowercase().replace(['"', '\''], "").replace('=', ":");
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace(": ", ":")
}

/// Why a value that lacks the text may mean it all the same.
pub(super) fn implied(wanted: &str, seen: &Seen, kind: &Kind) -> Option<Truth> {
    let text = &seen.value.text;
    let binds_all =
        text.is_empty() || text.split(' ').any(|address| ["*", "0.0.0.0"].contains(&address));
    let has_tag = text.rsplit('/').next().is_some_and(|name| name.contains(':'));
    let may_run_all = kind.is("ACL|GETUSER") && text.contains("+@all") && !text.contains(" -");
    let why = match seen.name.as_str() {
        "bind" if wanted == "0.0.0.0" && binds_all => {
            "Redis listens on every address; name the address that it should have"
        }
        "image" if wanted.ends_with("latest") && !has_tag => {
            "an image without a tag has the tag latest; write: matches \"*:*\""
        }
        _ if may_run_all && (wanted.starts_with(['+', '@']) || Command::is_name(wanted)) => {
            "+@all allows every command; send ACL DRYRUN"
        }
        _ => return None,
    };
    Some(Truth::vacuous(why))
}

fn not_found(wanted: &str, seen: &Seen, answer: &Answer) -> Truth {
    let text = &seen.value.text;
    let is_bare = wanted.trim_matches(is_syntax).len() == wanted.len() || wanted.contains(':');
    if let Some(doubt) =
        emptiness(seen, answer).or_else(|| implied(wanted, seen, &answer.origin.kind))
    {
        return doubt;
    }
    if answer.standard_error.contains(wanted) {
        return Truth::unknown(
            "standard error has this text, and is no part of the answer; end the command with \
             2>&1 or 2>/dev/null",
        );
    }
    if is_bare && begins_a_word(&normalized(text), &normalized(wanted)) {
        return Truth::vacuous(
            "it has this text with other capitals, quotes or spaces; write it as it is",
        );
    }
    if wanted.trim_matches('*').contains(char::is_alphanumeric)
        && wanted.contains('*')
        && Glob::stars(&format!("*{wanted}*")).matches(text)
    {
        return Truth::unknown("contains has no wildcards; leave out the *, or write: matches");
    }
    let name = wanted.split(':').next().unwrap_or(wanted);
    let names_a_field = wanted.contains([':', '_']) || lines::section_of(name).is_some();
    let is_info = seen.is_whole && answer.origin.kind.is("INFO");
    if is_info && names_a_field && !text.lines().any(|line| line.starts_with(name)) {
        return lines::presence_in_info(text, name);
    }
    if answer.origin.kind.is("INFO ROLE")
        && ["replica", "primary"].contains(&wanted.trim_start_matches("role:"))
    {
        return Truth::unknown("Redis calls its roles master and slave; write one of these");
    }
    Truth::No
}

/// Why there was nothing to search. An empty list of keys, an empty setting and an empty output are
/// answers.
fn emptiness(seen: &Seen, answer: &Answer) -> Option<Truth> {
    match (&answer.origin.kind, answer.status) {
        _ if !seen.is_whole || !answer.value.text.is_empty() => None,
        (Kind::Log, _) | (Kind::Other, Status::Exit(_)) => Some(Truth::vacuous(
            "the log has no lines, so nothing was searched; let the program log to its output",
        )),
        (_, Status::Http(_)) => Some(Truth::vacuous(
            "the body is empty, so nothing was searched; check the status, or write: is absent",
        )),
        (kind @ Kind::Script(_), _) if kind.is("GET HGET") => {
            Some(Truth::vacuous(NOTHING_SEARCHED))
        }
        _ => is_missing_key(answer).then(|| Truth::vacuous(NOTHING_SEARCHED)),
    }
}

pub(super) fn matches(pattern: &str, seen: &Seen, answer: &Answer) -> Truth {
    let glob = Glob::stars(pattern);
    let value = &seen.value;
    let truth = match &value.shape {
        Shape::List(items) | Shape::Set(items) => Truth::of_each(items.iter().map(|item| {
            (!matches!(item.shape, Shape::Nothing) && glob.matches(&item.text)).into()
        })),
        Shape::Map(_) if answer.reply.is_some() => {
            Truth::unknown("it is a map; compare a field of it, or send HKEYS or HVALS")
        }
        _ if glob.matches(&value.text) => Truth::Yes,
        Shape::Map(_) if glob.matches(&value.outline().replace('\n', " ")) => Truth::Yes,
        _ if value.text.lines().any(|line| glob.matches(line)) => {
            Truth::unknown("a line matches, but not the whole text; put * around the pattern")
        }
        _ => Truth::No,
    };
    let is_regex = pattern.starts_with('^')
        || pattern.ends_with('$')
        || ["\\", "[0-9", "[a-", "[A-", ".+"].iter().any(|sign| pattern.contains(sign));
    let would_match = Glob::stars(&pattern.replace(".*", "*").replace('?', "*"));
    match truth {
        Truth::No
            if is_regex
                || value.has(&|item| {
                    !item.has_parts()
                        && !glob.matches(&item.text)
                        && would_match.matches(&item.text)
                }) =>
        {
            Truth::unknown("only * is special in a pattern; write it like \"page:*\"")
        }
        Truth::No => emptiness(seen, answer).unwrap_or(Truth::No),
        other => other,
    }
}
