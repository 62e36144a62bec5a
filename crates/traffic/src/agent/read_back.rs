//! Reads the current values of keys, so that the driver can compare them with its *ledger*, the
//! list of all writes that were sent.
//!
//! A stream is read with its consumer groups and their pending entries. This module only reports
//! the values and does not check them. It is part of the agent.

use super::{
    connection::{ExchangeError, RedisConnection, is_unavailable},
    discovery::connect,
    output::{OutputClosed, RecordSink},
    wire::{
        Content, EntryId, Found, Group, KeySelection, Limits, RecordBody, RedisAddress,
        StoredValue, Value,
    },
};
use redis_conformance_base::wait::{Look, TimedOut, Until};
use std::{collections::BTreeSet, time::Duration};

/// The number of keys that are read in one pipeline.
const KEYS_PER_BATCH: usize = 256;
/// The number of stream entries that one command asks for.
const ENTRIES_PER_PAGE: &str = "500";
/// The time between two attempts to connect.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(200);

/// Reports the value of each key. If one key cannot be read, the whole request fails.
pub(super) async fn run(
    address: RedisAddress,
    databases: Vec<KeySelection>,
    limits: Limits,
    sink: &RecordSink,
) -> Result<(), OutputClosed> {
    for selection in databases {
        let address = RedisAddress { db: selection.db, ..address.clone() };
        let connection = match connect_with_retries(&address, limits).await {
            Ok(connection) => connection,
            Err(timed_out) => {
                return sink.send(RecordBody::Failed { reason: timed_out.to_string() }).await;
            }
        };

        match report_database(connection, selection, sink).await {
            Ok(()) => {}
            Err(ReadBackError::OutputClosed) => return Err(OutputClosed),
            Err(ReadBackError::Unreadable(reason)) => {
                let reason = format!("reading back {address:?}: {reason}");
                return sink.send(RecordBody::Failed { reason }).await;
            }
        }
    }
    Ok(())
}

enum ReadBackError {
    /// Redis gave no usable reply, for this reason.
    Unreadable(String),
    OutputClosed,
}

impl From<String> for ReadBackError {
    fn from(reason: String) -> Self {
        Self::Unreadable(reason)
    }
}

impl From<ExchangeError> for ReadBackError {
    fn from(error: ExchangeError) -> Self {
        Self::Unreadable(error.into())
    }
}

/// Tries to connect until the connect timeout has passed.
///
/// After a restart of a whole cluster, its DNS names come and go for some seconds. A single attempt
/// could fail then, although Redis is up and holds all its data.
async fn connect_with_retries(
    address: &RedisAddress,
    limits: Limits,
) -> Result<RedisConnection, TimedOut> {
    let awaited = format!("a connection to {address:?}");
    Until::within(limits.connect_timeout())
        .every(RECONNECT_INTERVAL)
        .met(awaited, || try_to_connect(address, limits))
        .await
}

/// Makes one attempt to connect. A failure is `Look::NotYet`, which makes `Until` try again. This
/// never returns an error, because that would end the wait.
async fn try_to_connect(
    address: &RedisAddress,
    limits: Limits,
) -> Result<Look<RedisConnection>, TimedOut> {
    match connect(address, limits).await {
        Ok(connection) => Ok(Look::Ready(connection)),
        Err(error) => Ok(Look::NotYet(error.into())),
    }
}

/// Sends a `found` record for each selected key of one database.
async fn report_database(
    mut connection: RedisConnection,
    selection: KeySelection,
    sink: &RecordSink,
) -> Result<(), ReadBackError> {
    let mut keys = selection.keys;
    let other_keys = scan_other_keys(&mut connection, &keys, &selection.matching).await?;
    keys.extend(other_keys);

    for batch in keys.chunks(KEYS_PER_BATCH) {
        let types = read_types(&mut connection, batch).await?;
        // Only the strings have a reply here, in the order of their keys.
        let mut get_replies = read_strings(&mut connection, batch, &types).await?.into_iter();

        for (key, type_reply) in batch.iter().zip(types) {
            let stored = match type_reply.text().as_deref() {
                Some("none") => StoredValue::Nothing,
                Some("string") => parse_string(get_replies.next())?,
                Some("stream") => read_stream(&mut connection, key).await?,
                Some(other) => StoredValue::Other { of_type: other.to_owned() },
                None => return Err(unexpected_reply(&["TYPE", key], &type_reply).into()),
            };
            let record =
                RecordBody::Found(Found { db: selection.db, key: key.clone(), there: stored });
            sink.send(record).await.map_err(|_| ReadBackError::OutputClosed)?;
        }
    }
    Ok(())
}

/// Returns the reply to `TYPE` for each key. If the server does not allow `TYPE`, every key is
/// assumed to be a string.
async fn read_types(
    connection: &mut RedisConnection,
    keys: &[String],
) -> Result<Vec<Value>, ExchangeError> {
    let commands: Vec<Vec<&str>> = keys.iter().map(|key| vec!["TYPE", key]).collect();
    let mut types = connection.pipeline(&commands).await?;

    // `TYPE` may be disabled, forbidden by an ACL or unknown to a proxy. If the assumption is wrong
    // for a key, its `GET` fails, and so does the request.
    for type_reply in &mut types {
        if is_unavailable(type_reply) {
            *type_reply = Value::Status("string".into());
        }
    }
    Ok(types)
}

/// Returns the reply to `GET` for each key that is a string, and nothing for the other keys.
async fn read_strings(
    connection: &mut RedisConnection,
    keys: &[String],
    types: &[Value],
) -> Result<Vec<Value>, ExchangeError> {
    let string_type = Value::Status("string".into());
    let mut commands: Vec<Vec<&str>> = Vec::new();
    for (key, type_reply) in keys.iter().zip(types) {
        if *type_reply == string_type {
            commands.push(vec!["GET", key.as_str()]);
        }
    }
    connection.pipeline(&commands).await
}

/// Returns the keys that match one of the patterns and are not in `known_keys`. Finds none if the
/// server does not allow `SCAN`.
async fn scan_other_keys(
    connection: &mut RedisConnection,
    known_keys: &[String],
    patterns: &[String],
) -> Result<BTreeSet<String>, String> {
    let known_keys: BTreeSet<&str> = known_keys.iter().map(String::as_str).collect();
    let mut other_keys = BTreeSet::new();
    for pattern in patterns {
        let mut cursor = "0".to_owned();
        loop {
            let command = ["SCAN", &cursor, "MATCH", pattern, "COUNT", "1000"];
            let reply = connection.command(&command).await?;
            if is_unavailable(&reply) {
                return Ok(other_keys);
            }
            let Some((next_cursor, keys)) = split_scan_reply(&reply) else {
                return Err(unexpected_reply(&command, &reply));
            };

            other_keys.extend(
                keys.iter()
                    .filter_map(Value::text)
                    .filter(|key| !known_keys.contains(key.as_str())),
            );
            if next_cursor == "0" {
                break;
            }
            cursor = next_cursor;
        }
    }
    Ok(other_keys)
}

/// Splits a reply to `SCAN` into the next cursor and the keys.
fn split_scan_reply(reply: &Value) -> Option<(String, &[Value])> {
    let [cursor, keys, ..] = reply.array()? else { return None };
    Some((cursor.text()?, keys.array()?))
}

fn parse_string(get_reply: Option<Value>) -> Result<StoredValue, String> {
    match get_reply {
        Some(Value::Bytes(bytes)) => Ok(StoredValue::String { content: Content::of(&bytes.0) }),
        // The key expired, was evicted or was deleted after TYPE.
        Some(Value::Nil) => Ok(StoredValue::Nothing),
        other => Err(format!("GET was answered by {}", other.unwrap_or(Value::Nil).to_json())),
    }
}

/// Reads a stream. That takes several commands, and the stream may expire or be evicted between two
/// of them.
async fn read_stream(connection: &mut RedisConnection, key: &str) -> Result<StoredValue, String> {
    let mut result = read_entries_and_groups(connection, key).await;

    // If the stream vanishes after its groups were listed, `XPENDING` fails with `NOGROUP`. It does
    // the same if only the group is gone, so a second reading must show what is left.
    if result.as_ref().is_err_and(|reason| reason.contains("NOGROUP")) {
        result = read_entries_and_groups(connection, key).await;
    }

    match result {
        // This is how `XINFO GROUPS` says that the stream is gone.
        Err(reason) if reason.contains("ERR no such key") => Ok(StoredValue::Nothing),
        other => other,
    }
}

async fn read_entries_and_groups(
    connection: &mut RedisConnection,
    key: &str,
) -> Result<StoredValue, String> {
    let entries =
        read_pages(connection, &["XRANGE", key], &["COUNT", ENTRIES_PER_PAGE], entry_content)
            .await?;

    let mut groups = Vec::new();
    for group_info in read_array(connection, &["XINFO", "GROUPS", key]).await? {
        groups.push(read_group(connection, key, &group_info).await?);
    }
    Ok(StoredValue::Stream { entries, groups })
}

/// Parses one element of the reply to `XINFO GROUPS`, and reads that group's pending entries.
async fn read_group(
    connection: &mut RedisConnection,
    key: &str,
    group_info: &Value,
) -> Result<Group, String> {
    let malformed = || unexpected_reply(&["XINFO", "GROUPS", key], group_info);
    let name = field_text(group_info, "name").ok_or_else(malformed)?;
    let last_id = field_text(group_info, "last-delivered-id").ok_or_else(malformed)?;
    let last_delivered = last_id.parse::<EntryId>().map_err(|error| format!("{error}"))?;

    // Only the ids are needed, so nothing is extracted from the entries.
    let pending_entries =
        read_pages(connection, &["XPENDING", key, &name], &[ENTRIES_PER_PAGE], |_| ()).await?;
    let pending = pending_entries.into_iter().map(|(id, ())| id).collect();
    Ok(Group { name, last_delivered, pending })
}

/// Returns a field's value from a reply that alternates field names and values.
fn field_text(reply: &Value, name: &str) -> Option<String> {
    let pair = reply.array()?.chunks(2).find(|pair| pair[0].text().as_deref() == Some(name))?;
    pair.get(1)?.text()
}

/// Reads a list of stream entries page by page. Returns each entry's id together with the result of
/// `extract` for that entry.
///
/// Each command is `before_range`, a range of ids, and `after_range`. In
/// `XRANGE key - + COUNT 500`, the range `- +` means all ids. Each later page starts after the last
/// id of the previous one.
async fn read_pages<T>(
    connection: &mut RedisConnection,
    before_range: &[&str],
    after_range: &[&str],
    extract: fn(&Value) -> T,
) -> Result<Vec<(EntryId, T)>, String> {
    let mut entries = Vec::new();
    let mut from = "-".to_owned();
    loop {
        let command = [before_range, &[from.as_str(), "+"], after_range].concat();
        let page = read_array(connection, &command).await?;
        let Some(last_id) = page.last().and_then(entry_id) else { return Ok(entries) };

        for entry in &page {
            let Some(id) = entry_id(entry) else {
                let command_and_key = &before_range[..2];
                return Err(unexpected_reply(command_and_key, entry));
            };
            entries.push((id, extract(entry)));
        }
        // A parenthesis makes the start of the range exclusive.
        from = format!("({last_id}");
    }
}

/// Sends a command whose reply must be an array.
async fn read_array(
    connection: &mut RedisConnection,
    command: &[&str],
) -> Result<Vec<Value>, String> {
    match connection.command(command).await? {
        Value::Array(values) => Ok(values),
        other => Err(unexpected_reply(command, &other)),
    }
}

fn unexpected_reply(command: &[&str], reply: &Value) -> String {
    format!("{} was answered by {}", command.join(" "), reply.to_json())
}

/// Returns the id of a stream entry, which is its first element.
pub(super) fn entry_id(entry: &Value) -> Option<EntryId> {
    entry.array()?.first()?.text()?.parse().ok()
}

/// Returns the value of a stream entry. Our writers use a single field named `value`. Any other
/// entry is represented by all its fields, so that it cannot equal one of our values.
fn entry_content(entry: &Value) -> Content {
    let fields =
        entry.array().and_then(|entry| entry.get(1)).and_then(Value::array).unwrap_or_default();
    match fields {
        [name, Value::Bytes(value)] if name.text().as_deref() == Some("value") => {
            Content::of(&value.0)
        }
        other => Content::of(format!("{other:?}").as_bytes()),
    }
}
