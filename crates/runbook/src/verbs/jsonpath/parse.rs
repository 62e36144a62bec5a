//! Parses the text of a JSONPath template, such as `{range .items[*]}{.metadata.name}{"\n"}{end}`.
//!
//! As in `kubectl`'s error messages, an "action" is the part between a pair of braces. It is a
//! path, a quoted text, the start of a `range`, or its `end`.

use super::{Compare, FilterOperand, JsonPathNode, JsonPathStep, SliceBounds};
use serde_json::Value;
use std::{cmp::Ordering, mem};

const QUOTES: [char; 2] = ['"', '\''];

/// Besides whitespace, these characters end the name of a field.
const FIELD_TERMINATORS: [char; 14] =
    ['.', ',', '[', ']', '$', '@', '{', '}', '(', ')', '=', '!', '<', '>'];

/// The operators of a filter. `<=` and `>=` must come before their prefixes `<` and `>`.
const OPERATORS: [(&str, Compare); 6] = [
    ("==", Ordering::is_eq),
    ("!=", Ordering::is_ne),
    ("<=", Ordering::is_le),
    (">=", Ordering::is_ge),
    ("<", Ordering::is_lt),
    (">", Ordering::is_gt),
];

fn syntax_error<T>(message: impl Into<String>) -> Result<T, String> {
    Err(message.into())
}

/// A `{range …}` whose `{end}` has not been read yet.
struct OpenRange {
    path: Vec<JsonPathStep>,
    /// The nodes that were parsed before the range began. They are put aside while its body is
    /// parsed, and `{end}` appends the finished range to them.
    outer_nodes: Vec<JsonPathNode>,
}

/// Parses a whole template.
pub(super) fn parse_template(text: &str) -> Result<Vec<JsonPathNode>, String> {
    // The nodes of the innermost open range, or of the template itself if no range is open.
    let mut nodes = Vec::new();
    let mut open_ranges: Vec<OpenRange> = Vec::new();

    let mut rest = text;
    while let Some((literal, after_brace)) = rest.split_once('{') {
        if !literal.is_empty() {
            nodes.push(JsonPathNode::Text(literal.to_owned()));
        }
        let close = find_closing(after_brace, '}')?;
        let action = after_brace[..close].trim();
        rest = &after_brace[close + 1..];

        if action == "end" {
            let Some(range) = open_ranges.pop() else {
                return syntax_error("not in range, nothing to end");
            };
            let body = mem::replace(&mut nodes, range.outer_nodes);
            nodes.push(JsonPathNode::Range { path: range.path, body });
        } else if let Some(path) = action.strip_prefix("range ") {
            let path = parse_whole_path(path.trim())?;
            open_ranges.push(OpenRange { path, outer_nodes: mem::take(&mut nodes) });
        } else if action.starts_with(QUOTES) {
            nodes.push(JsonPathNode::Text(unquote(action)?));
        } else {
            nodes.push(JsonPathNode::Path(parse_whole_path(action)?));
        }
    }

    if !open_ranges.is_empty() {
        return syntax_error("unclosed range: {end} is missing");
    }
    if !rest.is_empty() {
        nodes.push(JsonPathNode::Text(rest.to_owned()));
    }
    Ok(nodes)
}

/// Tracks quotes and backslashes while a text is read from left to right.
#[derive(Default)]
struct QuoteTracker {
    open_quote: Option<char>,
    is_after_backslash: bool,
}

impl QuoteTracker {
    /// Consumes the next character. Returns whether it can be syntax: it is not quoted or escaped,
    /// and is not itself a quote or a backslash.
    fn consume(&mut self, letter: char) -> bool {
        match (self.open_quote, letter) {
            _ if self.is_after_backslash => self.is_after_backslash = false,
            (_, '\\') => self.is_after_backslash = true,
            (Some(quote), letter) if quote == letter => self.open_quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => self.open_quote = Some(letter),
            (None, _) => return true,
        }
        false
    }
}

/// Returns the position of the `}` or `]` that matches an opening one just before `text`. Quoted
/// and escaped characters are skipped.
fn find_closing(text: &str, closing: char) -> Result<usize, String> {
    let seeks_brace = closing == '}';
    let mut quotes = QuoteTracker::default();
    let mut bracket_depth = 0;
    for (position, letter) in text.char_indices() {
        let is_syntax = quotes.consume(letter);
        if !is_syntax {
            continue;
        }
        // Braces do not nest, so the first `}` ends an action. Brackets do, as in `[?(@.a[0]==1)]`.
        let is_outermost = seeks_brace || bracket_depth == 0;
        if letter == closing && is_outermost {
            return Ok(position);
        }
        match letter {
            '[' => bracket_depth += 1,
            ']' => bracket_depth -= 1,
            _ => {}
        }
    }

    // The text has ended too early. Name the innermost thing that is still open.
    if seeks_brace && quotes.open_quote.is_some() {
        syntax_error("unterminated quoted string")
    } else if seeks_brace && bracket_depth <= 0 {
        syntax_error("unclosed action")
    } else {
        syntax_error("unterminated array")
    }
}

/// Returns the content of a text that begins with a quote, with its escapes resolved.
fn unquote(text: &str) -> Result<String, String> {
    let mut letters = text.chars();
    let quote = letters.next();

    let mut content = String::new();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => match letters.next() {
                Some('n') => content.push('\n'),
                Some('t') => content.push('\t'),
                Some('r') => content.push('\r'),
                Some(other) => content.push(other),
                None => break,
            },
            letter if Some(letter) == quote => {
                if !letters.as_str().is_empty() {
                    return syntax_error("text after a quoted string");
                }
                return Ok(content);
            }
            other => content.push(other),
        }
    }
    syntax_error("unterminated quoted string")
}

/// Parses a text that contains a path and nothing else.
fn parse_whole_path(text: &str) -> Result<Vec<JsonPathStep>, String> {
    let (steps, rest) = parse_path(text)?;
    match rest.trim_start().chars().next() {
        None => Ok(steps),
        Some(letter) => syntax_error(format!(
            "unrecognized character in action: U+{:04X} '{letter}'",
            u32::from(letter)
        )),
    }
}

/// Parses the path at the start of the text. Returns it and the rest of the text.
fn parse_path(text: &str) -> Result<(Vec<JsonPathStep>, &str), String> {
    let mut steps = Vec::new();
    let mut rest = text.strip_prefix(['$', '@']).unwrap_or(text);
    loop {
        if let Some(after_dots) = rest.strip_prefix("..") {
            steps.push(JsonPathStep::Descend);
            let (field, after_field) = parse_field(after_dots);
            steps.extend(field);
            rest = after_field;
        } else if let Some(after_dot) = rest.strip_prefix('.') {
            let (field, after_field) = parse_field(after_dot);
            steps.extend(field);
            rest = after_field;
        } else if let Some(after_bracket) = rest.strip_prefix('[') {
            let close = find_closing(after_bracket, ']')?;
            steps.push(parse_brackets(after_bracket[..close].trim())?);
            rest = &after_bracket[close + 1..];
        } else {
            return Ok((steps, rest));
        }
    }
}

/// Parses the field name at the start of the text, in which a backslash escapes the next character.
/// Returns the step, or `None` for an empty name, and the rest of the text.
fn parse_field(text: &str) -> (Option<JsonPathStep>, &str) {
    let mut name = String::new();
    let mut end = text.len();
    let mut letters = text.char_indices();
    while let Some((position, letter)) = letters.next() {
        if letter.is_whitespace() || FIELD_TERMINATORS.contains(&letter) {
            end = position;
            break;
        }
        if letter != '\\' {
            name.push(letter);
        } else if let Some((_, escaped)) = letters.next() {
            name.push(escaped);
        }
    }

    let step = match name.as_str() {
        "" => None,
        "*" => Some(JsonPathStep::Wildcard),
        _ => Some(JsonPathStep::Field(name)),
    };
    (step, &text[end..])
}

/// Parses the text between `[` and `]`: a wildcard, a filter, a slice or a union.
fn parse_brackets(content: &str) -> Result<JsonPathStep, String> {
    if content == "*" {
        return Ok(JsonPathStep::Wildcard);
    }
    if let Some(condition) = content.strip_prefix("?(").and_then(|rest| rest.strip_suffix(')')) {
        return parse_filter(condition);
    }
    // A single quoted name, as in `['a']`, is a union with one member.
    let is_union = content.contains(',') || content.starts_with(QUOTES);
    if !is_union {
        return parse_slice(content).map(JsonPathStep::Slice);
    }

    let members = content.split(',').map(str::trim).map(parse_union_member);
    Ok(JsonPathStep::Union(members.collect::<Result<_, _>>()?))
}

/// Parses one member of a union, such as `0` or `'name'`, into the path that it stands for.
fn parse_union_member(member: &str) -> Result<Vec<JsonPathStep>, String> {
    let Some(after_quote) = member.strip_prefix(QUOTES) else {
        return Ok(vec![parse_brackets(member)?]);
    };

    // As in `kubectl`, `'a.b'` is the path `.a.b`, and `'a\.b'` is one field.
    let name = after_quote.strip_suffix(QUOTES).unwrap_or(member);
    parse_whole_path(&format!(".{name}"))
}

/// Parses `n`, `start:end` or `start:end:step`.
fn parse_slice(content: &str) -> Result<SliceBounds, String> {
    let number = |part: &str| parse_optional_index(part, content);

    let parts: Vec<_> = content.split(':').collect();
    match parts.as_slice() {
        [index] => {
            let index = number(index)?.ok_or_else(|| invalid_index(content))?;
            Ok(SliceBounds::Index(index))
        }
        [start, end] => {
            Ok(SliceBounds::Range { start: number(start)?, end: number(end)?, step: 1 })
        }
        [start, end, step] => {
            let step = number(step)?.unwrap_or(1);
            if step < 1 {
                return syntax_error("step must be > 0");
            }
            Ok(SliceBounds::Range { start: number(start)?, end: number(end)?, step })
        }
        _ => Err(invalid_index(content)),
    }
}

/// Parses one number of a slice. Returns `None` if it is left out, as the end is in `1:`. The whole
/// `slice` is needed only for the error message.
fn parse_optional_index(part: &str, slice: &str) -> Result<Option<i64>, String> {
    match part.trim() {
        "" => Ok(None),
        digits => digits.parse::<i64>().map(Some).map_err(|_| invalid_index(slice)),
    }
}

fn invalid_index(slice: &str) -> String {
    format!("invalid array index {slice}")
}

/// Parses the text between `?(` and `)`.
fn parse_filter(condition: &str) -> Result<JsonPathStep, String> {
    let (left, rest) = parse_operand(condition.trim())?;
    let rest = rest.trim_start();
    if rest.is_empty() {
        return Ok(JsonPathStep::Filter { left, right: None });
    }

    let operator = OPERATORS.into_iter().find(|(sign, _)| rest.starts_with(sign));
    let Some((sign, compare)) = operator else {
        return syntax_error("unterminated filter");
    };

    let (right, rest) = parse_operand(rest[sign.len()..].trim_start())?;
    if !rest.trim().is_empty() {
        return syntax_error("unterminated filter");
    }
    Ok(JsonPathStep::Filter { left, right: Some((compare, right)) })
}

/// Parses the path, quoted string, number or boolean at the start of the text. Returns it and the
/// rest of the text.
fn parse_operand(text: &str) -> Result<(FilterOperand, &str), String> {
    if text.starts_with(['@', '$', '.']) {
        let (steps, rest) = parse_path(text)?;
        return Ok((FilterOperand::Path(steps), rest));
    }

    if let Some(quote) = text.chars().next()
        && QUOTES.contains(&quote)
    {
        let Some(content_length) = text[1..].find(quote) else {
            return syntax_error("unterminated quoted string");
        };
        // Include both quotes.
        let (quoted, rest) = text.split_at(content_length + 2);
        return Ok((FilterOperand::Constant(Value::String(unquote(quoted)?)), rest));
    }

    let end = text
        .find(|letter: char| letter.is_whitespace() || "=!<>".contains(letter))
        .unwrap_or(text.len());
    let (literal, rest) = text.split_at(end);
    match serde_json::from_str(literal) {
        Ok(constant @ (Value::Number(_) | Value::Bool(_))) => {
            Ok((FilterOperand::Constant(constant), rest))
        }
        _ => syntax_error(format!("unrecognized filter operand {literal}")),
    }
}
