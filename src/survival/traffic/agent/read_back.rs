//! Reads what is at given keys, streams with their groups and pending entries included; it judges
//! nothing.

use super::{
    connection::{Connection, is_unavailable},
    discovery::connect,
    output::{OutputClosed, Sink},
    wire::{Address, Content, EntryId, Found, Group, Limits, There, Value, Wanted, What},
};
use crate::base::wait::{Look, TimedOut, Until};
use std::{collections::BTreeSet, time::Duration};

/// Keys asked for at once.
const BATCH: usize = 256;
/// Entries asked for at once.
const PAGE: &str = "500";
/// Between two attempts to connect.
const AGAIN: Duration = Duration::from_millis(200);

/// Says what is at each key; a key that cannot be read makes the whole reading fail.
pub(super) async fn run(
    address: Address,
    databases: Vec<Wanted>,
    limits: Limits,
    sink: &Sink,
) -> Result<(), OutputClosed> {
    for wanted in databases {
        let address = Address { db: wanted.db, ..address.clone() };
        let connection = match reach(&address, limits).await {
            Ok(connection) => connection,
            Err(timed_out) => {
                return sink.say(What::Failed { reason: timed_out.to_string() }).await;
            }
        };
        match database(connection, wanted, sink).await {
            Ok(said) => said?,
            Err(reason) => {
                return sink
                    .say(What::Failed { reason: format!("reading back {address:?}: {reason}") })
                    .await;
            }
        }
    }
    Ok(())
}

/// Connects within the limit, however often that takes: after a restart of a whole cluster its
/// names come and go for some seconds, and what is asked here is what Redis holds, not when it can
/// be reached.
async fn reach(address: &Address, limits: Limits) -> Result<Connection, TimedOut> {
    let open = || async {
        Ok(match connect(address, limits).await {
            Ok(connection) => Look::Ready(connection),
            Err(lost) => Look::NotYet(lost.into()),
        })
    };
    Until::within(limits.connect())
        .every(AGAIN)
        .met(format!("a connection to {address:?}"), open)
        .await
}

/// The error is why there is no answer; the whole reading is then worth nothing.
async fn database(
    mut connection: Connection,
    wanted: Wanted,
    sink: &Sink,
) -> Result<Result<(), OutputClosed>, String> {
    let mut keys = wanted.keys;
    keys.extend(unlisted(&mut connection, &keys, &wanted.matching).await?);
    for keys in keys.chunks(BATCH) {
        let commands: Vec<Vec<&str>> = keys.iter().map(|key| vec!["TYPE", key]).collect();
        let mut types = connection.all(&commands).await?;
        // Without TYPE only strings can be read; GET fails for any other type.
        for of_type in types.iter_mut().filter(|reply| is_unavailable(reply)) {
            *of_type = Value::Status("string".into());
        }
        let commands: Vec<Vec<&str>> = keys
            .iter()
            .zip(&types)
            .filter(|(_, of_type)| *of_type == &Value::Status("string".into()))
            .map(|(key, _)| vec!["GET", key])
            .collect();
        let mut values = connection.all(&commands).await?.into_iter();
        for (key, of_type) in keys.iter().zip(types) {
            let there = match of_type.text().as_deref() {
                Some("none") => There::Nothing,
                Some("string") => string(values.next())?,
                Some("stream") => stream(&mut connection, key).await?,
                Some(other) => There::Other { of_type: other.to_owned() },
                None => return Err(unread(&["TYPE", key], &of_type)),
            };
            if let Err(nobody) =
                sink.say(What::Found(Found { db: wanted.db, key: key.clone(), there })).await
            {
                return Ok(Err(nobody));
            }
        }
    }
    Ok(Ok(()))
}

/// Keys that fit one of the patterns and are not in `known`, in order; none if SCAN is unavailable.
async fn unlisted(
    connection: &mut Connection,
    known: &[String],
    patterns: &[String],
) -> Result<BTreeSet<String>, String> {
    let known: BTreeSet<&str> = known.iter().map(String::as_str).collect();
    let mut found = BTreeSet::new();
    for pattern in patterns {
        let mut cursor = "0".to_owned();
        loop {
            let command = ["SCAN", &cursor, "MATCH", pattern, "COUNT", "1000"];
            let reply = connection.command(&command).await?;
            if is_unavailable(&reply) {
                return Ok(found);
            }
            let (Some(next), Some(keys)) =
                (part(&reply, 0).and_then(Value::text), part(&reply, 1).and_then(Value::array))
            else {
                return Err(unread(&command, &reply));
            };
            found.extend(
                keys.iter().filter_map(Value::text).filter(|key| !known.contains(key.as_str())),
            );
            if next == "0" {
                break;
            }
            cursor = next;
        }
    }
    Ok(found)
}

fn part(reply: &Value, at: usize) -> Option<&Value> {
    reply.array()?.get(at)
}

fn string(value: Option<Value>) -> Result<There, String> {
    match value {
        Some(Value::Bytes(bytes)) => Ok(There::String { content: Content::of(&bytes.0) }),
        // It was there a moment ago: it expired, or was evicted or deleted in between.
        Some(Value::Nil) => Ok(There::Nothing),
        other => Err(format!("GET was answered by {}", other.unwrap_or(Value::Nil).to_json())),
    }
}

/// A stream takes several commands to read, and may expire or be evicted between two of them.
async fn stream(connection: &mut Connection, key: &str) -> Result<There, String> {
    let mut read = entries_and_groups(connection, key).await;
    // Redis gives this error both for a missing group and for a missing key. A second reading shows
    // what is left.
    if read.as_ref().is_err_and(|reason| reason.contains("NOGROUP")) {
        read = entries_and_groups(connection, key).await;
    }
    if read.as_ref().is_err_and(|reason| reason.contains("ERR no such key")) {
        Ok(There::Nothing)
    } else {
        read
    }
}

async fn entries_and_groups(connection: &mut Connection, key: &str) -> Result<There, String> {
    let entries = pages(connection, &["XRANGE", key], &["COUNT", PAGE], content).await?;
    let mut groups = Vec::new();
    for entry_reply in array(connection, &["XINFO", "GROUPS", key]).await? {
        let field = |name: &str| {
            let fields = entry_reply.array()?;
            fields.chunks(2).find(|pair| pair[0].text().as_deref() == Some(name))?.get(1)?.text()
        };
        let (Some(name), Some(last)) = (field("name"), field("last-delivered-id")) else {
            return Err(unread(&["XINFO", "GROUPS", key], &entry_reply));
        };
        let last_delivered = last.parse().map_err(|error| format!("{error}"))?;
        let pending = pages(connection, &["XPENDING", key, &name], &[PAGE], |_| ()).await?;
        groups.push(Group {
            name,
            last_delivered,
            pending: pending.into_iter().map(|(id, ())| id).collect(),
        });
    }
    Ok(There::Stream { entries, groups })
}

/// All entries that a command gives page by page, each with what is wanted of it. The range stands
/// between the command's words.
async fn pages<T>(
    connection: &mut Connection,
    before: &[&str],
    after: &[&str],
    wanted: fn(&Value) -> T,
) -> Result<Vec<(EntryId, T)>, String> {
    let mut entries = Vec::new();
    let mut from = "-".to_owned();
    loop {
        let page = array(connection, &[before, &[from.as_str(), "+"], after].concat()).await?;
        let Some(last) = page.last().and_then(entry_id) else { return Ok(entries) };
        for entry in &page {
            entries
                .push((entry_id(entry).ok_or_else(|| unread(&before[..2], entry))?, wanted(entry)));
        }
        from = format!("({last}");
    }
}

async fn array(connection: &mut Connection, command: &[&str]) -> Result<Vec<Value>, String> {
    match connection.command(command).await? {
        Value::Array(values) => Ok(values),
        other => Err(unread(command, &other)),
    }
}

fn unread(command: &[&str], reply: &Value) -> String {
    format!("{} was answered by {}", command.join(" "), reply.to_json())
}

/// The first element of an entry is its id.
pub(super) fn entry_id(entry: &Value) -> Option<EntryId> {
    entry.array()?.first()?.text()?.parse().ok()
}

/// Our writers use one field named `value`; anything else is kept whole, so that it equals nothing
/// of ours.
fn content(entry: &Value) -> Content {
    let fields =
        entry.array().and_then(|entry| entry.get(1)).and_then(Value::array).unwrap_or_default();
    match fields {
        [name, Value::Bytes(value)] if name.text().as_deref() == Some("value") => {
            Content::of(&value.0)
        }
        other => Content::of(format!("{other:?}").as_bytes()),
    }
}
