//! What a check that passed has seen, in one short line, so that a reader can tell an empty tick.

use super::{
    answer::{Answer, Kind},
    part::Seen,
    typed::Shape,
};
use crate::{
    base::redact::{
        Redactor,
        names::{ANY, mentions},
    },
    scenario::steps::{
        World,
        words::{Check, Comparison, Part},
    },
};

/// Characters of one value.
const LONGEST: usize = 100;
/// Different values of one check.
const MOST: usize = 3;

/// What the checks of the present step have seen.
#[derive(Default)]
struct Saw(Vec<String>);

pub(in crate::scenario::steps) fn keep(world: &mut World, seen: String) {
    world.state.get_mut::<Saw>().0.push(seen);
}

/// What the checks have seen since the last call. A step in Rust may run any number of them.
pub(crate) fn take(world: &mut World) -> impl Iterator<Item = String> + use<> {
    std::mem::take(&mut world.state.get_mut::<Saw>().0).into_iter().take(10)
}

/// `"PONG" (3 times)`.
pub(super) fn summary<'a>(
    check: &Check,
    all: impl Iterator<Item = (&'a Answer, Option<&'a Seen>)>,
    redactor: &Redactor,
) -> String {
    let mut counted: Vec<(String, usize)> = Vec::new();
    let mut others = 0;
    for text in all.map(|(answer, seen)| described(check, answer, seen)) {
        match counted.iter().position(|(known, _)| *known == text) {
            Some(index) => counted[index].1 += 1,
            None if counted.len() < MOST => counted.push((text, 1)),
            None => others += 1,
        }
    }
    let mut parts = Vec::new();
    for (text, count) in counted {
        let text = bounded(&text, redactor);
        parts.push(if count == 1 { text } else { format!("{text} ({count} times)") });
    }
    parts.extend((others > 0).then(|| format!("and {others} more")));
    parts.join("; ")
}

/// On one line. Passwords are taken out first, because the cut could split one.
pub(in crate::scenario::steps) fn bounded(text: &str, redactor: &Redactor) -> String {
    redactor.learn_from_output(text.as_bytes());
    let text = redactor.text(text).replace(char::is_control, " ");
    text.char_indices()
        .nth(LONGEST)
        .map_or_else(|| text.clone(), |(cut, _)| format!("{}…", &text[..cut]))
}

fn described(check: &Check, answer: &Answer, seen: Option<&Seen>) -> String {
    let kind = &answer.origin.kind;
    let Some(seen) = seen else {
        return match (kind, &check.part, answer.status.code()) {
            (Kind::Missing(_), ..) => format!("no {}", answer.origin.title),
            (_, Part::Header(_), _) => format!("no such header among {}", answer.headers.len()),
            (_, Part::Field(_), _) => {
                format!("no such field in {}", size(&answer.value.shape, &answer.text))
            }
            (.., Some(code)) => format!("status {code}"),
            _ => format!("\"{}\"", answer.text),
        };
    };
    let (shape, text) = (&seen.value.shape, &seen.value.text);
    // Files, objects and headers may hold secrets that no name gives away. Only a value that the
    // step names is safe.
    let is_named = matches!(
        check.comparison,
        Comparison::Is(_) | Comparison::HasAt(..) | Comparison::Range(..)
    );
    let is_secret = kind.document().is_some_and(|object| object.kind() == "Secret");
    let is_private = mentions(&seen.name, ANY)
        || matches!(kind, Kind::File(_))
        || matches!(kind, Kind::Object(_)) && seen.value.has_parts()
        || matches!(check.part, Part::Header(_));
    match (shape, &check.comparison) {
        _ if is_secret || is_private && !is_named => size(shape, text),
        (Shape::Nothing | Shape::Flag | Shape::Number, _) => text.clone(),
        (Shape::Text, Comparison::Contains(wanted)) if text.contains('\n') => {
            format!(
                "{}, with \"{}\"",
                size(shape, text),
                text.lines().find(|line| line.contains(wanted)).unwrap_or(wanted)
            )
        }
        (Shape::Text, _) if !text.contains('\n') => format!("\"{text}\""),
        _ if text.is_empty() => size(shape, text),
        _ => format!("{}: {text}", size(shape, text)),
    }
}

fn size(shape: &Shape, text: &str) -> String {
    let (count, noun) = match shape {
        Shape::List(items) | Shape::Set(items) => (items.len(), "item"),
        Shape::Map(fields) => (fields.len(), "field"),
        _ if text.contains('\n') => (text.lines().count(), "line"),
        _ => (text.chars().count(), "character"),
    };
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
