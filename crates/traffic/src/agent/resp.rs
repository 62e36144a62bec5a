//! Encodes commands and parses replies in RESP, the Redis protocol, for the agent: the program that
//! runs in a client pod.
//!
//! The parser is strict, because the bytes may come from a server that is not Redis. The parser of
//! the `redis` crate is too lenient for that: it trims numbers, takes any negative length for nil,
//! and allocates as much memory as the peer announces.

use super::wire::{Bytes, ReplyTree, Value};

/// The maximum nesting of a `Value`, the reply to one of the agent's own commands. `XPENDING` and
/// `XRANGE` need four levels.
const MAX_VALUE_DEPTH: usize = 8;
/// The maximum nesting of a `ReplyTree`, the reply to a command that a user wrote in a feature
/// file. That may be any command, and `COMMAND DOCS` needs about twelve levels.
const MAX_TREE_DEPTH: usize = 24;
/// Redis' own limit for the length of a string.
const MAX_STRING_BYTES: usize = 512 * 1024 * 1024;
/// The agent never asks for longer arrays.
const MAX_ARRAY_LENGTH: usize = 1024 * 1024;
/// Status and error lines are short.
const MAX_LINE_BYTES: usize = 64 * 1024;
/// The number of invalid bytes that an error message quotes.
const QUOTED_BYTES: usize = 60;

/// The error for bytes that are not RESP. The message quotes their beginning.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NotResp(pub(super) String);

/// A reply and the number of bytes that it took up. `None` means that the reply is incomplete, so
/// more bytes must be read.
pub(super) type Parsed<T = Value> = Result<Option<(T, usize)>, NotResp>;

/// Appends a command to `buffer`.
pub(super) fn encode<A: AsRef<[u8]>>(args: &[A], buffer: &mut Vec<u8>) {
    buffer.extend_from_slice(format!("*{}\r\n", args.len()).as_bytes());
    for arg in args {
        let arg = arg.as_ref();
        buffer.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        buffer.extend_from_slice(arg);
        buffer.extend_from_slice(b"\r\n");
    }
}

/// Parses the first reply in `bytes` as RESP 2.
pub(super) fn parse(bytes: &[u8]) -> Parsed {
    parse_value(bytes, 0)
}

/// Parses the first reply in `bytes` as RESP 3 or RESP 2. Unlike a `Value`, the resulting tree
/// tells lists, maps and sets apart.
pub(super) fn parse_tree(bytes: &[u8]) -> Parsed<ReplyTree> {
    parse_subtree(bytes, 0)
}

/// Parses a reply that is nested in `depth` others.
fn parse_subtree(bytes: &[u8], depth: usize) -> Parsed<ReplyTree> {
    // The types with children are array (`*`), push (`>`), set (`~`) and map (`%`).
    let Some(type_byte @ (b'*' | b'>' | b'~' | b'%')) = bytes.first() else {
        let scalar = parse_scalar(bytes)?;
        return Ok(scalar.map(|(value, consumed)| (ReplyTree::Leaf(value), consumed)));
    };

    let Some(line) = first_line(bytes)? else { return Ok(None) };
    let Some(length) = parse_length(line.text, MAX_ARRAY_LENGTH, bytes)? else {
        return Ok(Some((ReplyTree::Leaf(Value::Nil), line.end)));
    };
    if depth == MAX_TREE_DEPTH {
        return Err(not_resp(bytes));
    }

    // The length of a map counts pairs.
    let item_count = if *type_byte == b'%' { length * 2 } else { length };
    let mut items = Vec::new();
    let mut offset = line.end;
    for _ in 0..item_count {
        let Some((item, consumed)) = parse_subtree(&bytes[offset..], depth + 1)? else {
            return Ok(None);
        };
        items.push(item);
        offset += consumed;
    }

    let tree = match type_byte {
        b'%' => ReplyTree::Map(items),
        b'~' => ReplyTree::Set(items),
        _ => ReplyTree::List(items),
    };
    Ok(Some((tree, offset)))
}

/// Parses a reply without children. A RESP 3 scalar becomes the value that Redis would send for it
/// in RESP 2.
fn parse_scalar(bytes: &[u8]) -> Parsed {
    // Only RESP 3 has null (`_`), boolean (`#`), double (`,`), big number (`(`) and verbatim string
    // (`=`). Any other scalar is the same as in RESP 2.
    let Some(type_byte @ (b'_' | b'#' | b',' | b'(' | b'=')) = bytes.first() else {
        return parse(bytes);
    };
    let Some(line) = first_line(bytes)? else { return Ok(None) };

    let value = match (type_byte, line.text) {
        (b'_', b"") => Value::Nil,
        (b'#', b"t") => Value::Int(1),
        (b'#', b"f") => Value::Int(0),
        (b',' | b'(', digits) => Value::Bytes(Bytes(digits.to_vec())),
        (b'=', _) => return parse_verbatim_string(bytes, line),
        _ => return Err(not_resp(bytes)),
    };
    Ok(Some((value, line.end)))
}

/// Parses a verbatim string, and strips the format that it begins with, such as `txt:`.
fn parse_verbatim_string(bytes: &[u8], line: RespLine<'_>) -> Parsed {
    let Some((value, consumed)) = parse_bulk_string(bytes, line)? else { return Ok(None) };
    match value {
        Value::Bytes(Bytes(text)) if text.get(3) == Some(&b':') => {
            Ok(Some((Value::Bytes(Bytes(text[4..].to_vec())), consumed)))
        }
        _ => Err(not_resp(bytes)),
    }
}

/// Parses a reply in RESP 2 that is nested in `depth` arrays.
fn parse_value(bytes: &[u8], depth: usize) -> Parsed {
    let Some(&type_byte) = bytes.first() else { return Ok(None) };
    if !b"+-:$*".contains(&type_byte) {
        return Err(not_resp(bytes));
    }
    let Some(line) = first_line(bytes)? else { return Ok(None) };

    let value = match type_byte {
        b'+' => Value::Status(parse_text(line.text, bytes)?),
        b'-' => Value::Error(parse_text(line.text, bytes)?),
        b':' => Value::Int(parse_integer(line.text, bytes)?),
        b'$' => return parse_bulk_string(bytes, line),
        _ => return parse_array(bytes, line, depth),
    };
    Ok(Some((value, line.end)))
}

fn parse_bulk_string(bytes: &[u8], line: RespLine<'_>) -> Parsed {
    let Some(length) = parse_length(line.text, MAX_STRING_BYTES, bytes)? else {
        return Ok(Some((Value::Nil, line.end)));
    };

    let content_end = line.end + length;
    let Some(terminator) = bytes.get(content_end..content_end + 2) else { return Ok(None) };
    if terminator != b"\r\n" {
        return Err(not_resp(bytes));
    }

    let content = Bytes(bytes[line.end..content_end].to_vec());
    Ok(Some((Value::Bytes(content), content_end + 2)))
}

fn parse_array(bytes: &[u8], line: RespLine<'_>, depth: usize) -> Parsed {
    let Some(length) = parse_length(line.text, MAX_ARRAY_LENGTH, bytes)? else {
        return Ok(Some((Value::Nil, line.end)));
    };
    if depth == MAX_VALUE_DEPTH {
        return Err(not_resp(bytes));
    }

    let mut values = Vec::new();
    let mut offset = line.end;
    for _ in 0..length {
        let Some((value, consumed)) = parse_value(&bytes[offset..], depth + 1)? else {
            return Ok(None);
        };
        values.push(value);
        offset += consumed;
    }
    Ok(Some((Value::Array(values), offset)))
}

/// The first line of a reply.
#[derive(Clone, Copy)]
struct RespLine<'a> {
    /// The line without its type byte and its CRLF.
    text: &'a [u8],
    /// The offset of the first byte after the CRLF.
    end: usize,
}

/// Returns the first line, or `None` if its end has not arrived yet.
fn first_line(bytes: &[u8]) -> Result<Option<RespLine<'_>>, NotResp> {
    let window = &bytes[..bytes.len().min(MAX_LINE_BYTES)];
    let Some(newline) = window.iter().position(|&byte| byte == b'\n') else {
        return if bytes.len() >= MAX_LINE_BYTES { Err(not_resp(bytes)) } else { Ok(None) };
    };

    let [_type_byte, text @ .., b'\r'] = &bytes[..newline] else { return Err(not_resp(bytes)) };
    if text.contains(&b'\r') {
        return Err(not_resp(bytes));
    }
    Ok(Some(RespLine { text, end: newline + 1 }))
}

/// Parses the text of a line as UTF-8. Here and below, `reply` is only for the error message.
fn parse_text(text: &[u8], reply: &[u8]) -> Result<String, NotResp> {
    String::from_utf8(text.to_vec()).map_err(|_| not_resp(reply))
}

fn parse_integer(text: &[u8], reply: &[u8]) -> Result<i64, NotResp> {
    // `str::parse` would also accept "+1", which Redis never sends.
    match str::from_utf8(text) {
        Ok(digits) if !digits.starts_with('+') => digits.parse().map_err(|_| not_resp(reply)),
        _ => Err(not_resp(reply)),
    }
}

/// Parses the length of a string or an array. Returns `None` for -1, which means nil. Any other
/// negative length is an error.
fn parse_length(text: &[u8], max: usize, reply: &[u8]) -> Result<Option<usize>, NotResp> {
    let length = parse_integer(text, reply)?;
    if length == -1 {
        return Ok(None);
    }

    match usize::try_from(length) {
        Ok(length) if length <= max => Ok(Some(length)),
        _ => Err(not_resp(reply)),
    }
}

fn not_resp(bytes: &[u8]) -> NotResp {
    let excerpt = String::from_utf8_lossy(&bytes[..bytes.len().min(QUOTED_BYTES)]).into_owned();
    NotResp(format!("what came back is not Redis' protocol: {excerpt:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn bytes(text: &str) -> Value {
        Value::Bytes(Bytes::from(text))
    }

    #[rstest]
    #[case::status("+OK\r\n", Value::Status("OK".into()))]
    #[case::error("-LOADING Redis is loading\r\n", Value::Error("LOADING Redis is loading".into()))]
    #[case::number(":-3\r\n", Value::Int(-3))]
    #[case::string("$4\r\na\r\nb\r\n", bytes("a\r\nb"))]
    #[case::empty_string("$0\r\n\r\n", bytes(""))]
    #[case::nil("$-1\r\n", Value::Nil)]
    #[case::nil_array("*-1\r\n", Value::Nil)]
    #[case::array("*3\r\n:1\r\n$1\r\nx\r\n*1\r\n$-1\r\n", Value::Array(vec![Value::Int(1), bytes("x"), Value::Array(vec![Value::Nil])]))]
    fn a_whole_reply_is_read_and_every_part_of_it_waits_for_more(
        #[case] wire: &str,
        #[case] expected: Value,
    ) {
        let wire = wire.as_bytes();
        assert_eq!(parse(wire), Ok(Some((expected, wire.len()))));
        for end in 0..wire.len() {
            assert_eq!(parse(&wire[..end]), Ok(None), "the first {end} bytes");
        }
    }

    #[rstest]
    #[case::http("HTTP/1.1 400 Bad Request\r\n\r\n")]
    #[case::one_letter("H")]
    #[case::tls_alert("\u{15}\u{3}\u{1}")]
    #[case::bare_newline("+OK\n")]
    #[case::carriage_return_within("+O\rK\r\n")]
    #[case::plus_sign(":+1\r\n")]
    #[case::space("$ 1\r\na\r\n")]
    #[case::negative_length("$-2\r\n")]
    #[case::wrong_end("$1\r\nabc")]
    #[case::huge_string("$99999999999\r\n")]
    #[case::huge_array("*99999999\r\n")]
    #[case::too_deep("*1\r\n*1\r\n*1\r\n*1\r\n*1\r\n*1\r\n*1\r\n*1\r\n*1\r\n:1\r\n")]
    #[case::resp3("_\r\n")]
    fn anything_else_is_garbage(#[case] wire: &str) {
        assert!(parse(wire.as_bytes()).is_err());
    }

    const SCALARS: [(&str, &str); 5] = [
        ("_\r\n", "$-1\r\n"),
        ("#t\r\n", ":1\r\n"),
        (",1.5\r\n", "$3\r\n1.5\r\n"),
        ("=5\r\ntxt:a\r\n", "$1\r\na\r\n"),
        ("~1\r\n+OK\r\n", "*1\r\n+OK\r\n"),
    ];

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn a_map_of_resp_3_is_the_flat_list_of_resp_2(values in proptest::collection::vec(proptest::sample::select(&SCALARS[..]), 0..5)) {
            let mut typed = format!("%{}\r\n", values.len());
            let mut flat = format!("*{}\r\n", values.len() * 2);
            for (in_three, in_two) in values {
                typed.extend(["+name\r\n", in_three]);
                flat.extend(["+name\r\n", in_two]);
            }
            let (tree, taken) = parse_tree(typed.as_bytes()).unwrap().unwrap();
            assert_eq!((tree.to_resp2(), taken), (parse(flat.as_bytes()).unwrap().unwrap().0, typed.len()));
            assert!((0..taken).all(|end| parse_tree(&typed.as_bytes()[..end]) == Ok(None)));
        }
    }

    #[test]
    fn a_line_without_end_is_garbage_and_does_not_fill_memory() {
        let mut wire = vec![b'a'; MAX_LINE_BYTES];
        wire[0] = b'+';
        assert!(parse(&wire).is_err());
    }

    #[test]
    fn what_is_encoded_is_what_the_redis_crate_encodes() {
        let mut ours = Vec::new();
        encode(&["SET", "k", "", "ü\r\n"], &mut ours);
        assert_eq!(ours, redis::cmd("SET").arg("k").arg("").arg("ü\r\n").get_packed_command());
    }
}
