//! Sends a command from a feature file to Redis. This is part of the agent.
//!
//! The reply can keep its RESP 3 types, and a command with a cursor is repeated for all pages. A
//! connection can stay open as a named *session*, so that a later command follows an earlier write
//! on the same connection.

use super::{
    connection::{ExchangeError, RedisConnection},
    discovery::connect,
    resp,
    wire::{Bytes, CommandOutcome, CommandRequest, RedisAddress, ReplyTree, SessionMode, Value},
};
use futures::future::join_all;
use std::{collections::HashMap, sync::Arc};
use tokio::{sync::Mutex, time::Instant};

/// No further page is fetched once this many items have been read.
const MAX_ITEMS: usize = 200_000;

/// The connections that stay open between commands, by session name.
#[derive(Clone, Default)]
pub(super) struct Sessions(Arc<Mutex<HashMap<String, OpenSession>>>);

struct OpenSession {
    address: RedisAddress,
    connection: RedisConnection,
}

impl Sessions {
    /// Sends the command on the requested number of connections, and returns one outcome for each.
    pub(super) async fn ask(
        &self,
        address: &RedisAddress,
        request: &CommandRequest,
    ) -> Vec<CommandOutcome> {
        // The session's connection, if it is open, is the first one. The others are new.
        let must_resume = matches!(request.session, SessionMode::Resume(_));
        let (address, mut connections) = match self.take(&request.session).await {
            Some(session) if must_resume || is_same_login(&session.address, address) => {
                (session.address, vec![Ok(session.connection)])
            }
            None if must_resume => return vec![CommandOutcome::SessionEnded; request.connections],
            _ => (address.clone(), Vec::new()),
        };

        let connecting: Vec<_> = (connections.len()..request.connections)
            .map(|_| connect(&address, request.limits))
            .collect();
        connections.extend(join_all(connecting).await);

        let mut exchanges = Vec::new();
        for connection in &mut connections {
            exchanges.push(outcome_on(connection, request));
        }
        let outcomes = join_all(exchanges).await;

        // A connection can only be used again if its reply has arrived.
        let last_has_reply =
            matches!(outcomes.last(), Some(CommandOutcome::Reply(_) | CommandOutcome::Error(_)));
        if let Some(name) = session_name(&request.session)
            && let Some(Ok(connection)) = connections.pop()
            && last_has_reply
        {
            self.0.lock().await.insert(name.to_owned(), OpenSession { address, connection });
        }
        outcomes
    }

    /// Removes the named session and returns it, unless its connection is no longer usable.
    async fn take(&self, mode: &SessionMode) -> Option<OpenSession> {
        let name = session_name(mode)?;
        let mut session = self.0.lock().await.remove(name)?;
        if session.connection.is_stale() { None } else { Some(session) }
    }
}

fn session_name(mode: &SessionMode) -> Option<&str> {
    match mode {
        SessionMode::Keep(name) | SessionMode::Resume(name) => Some(name.as_str()),
        SessionMode::None => None,
    }
}

/// Whether both addresses have the same server, database and credentials.
fn is_same_login(left: &RedisAddress, right: &RedisAddress) -> bool {
    let is_same_database =
        left.host == right.host && left.port == right.port && left.db == right.db;
    is_same_database && left.username == right.username && left.password == right.password
}

/// Runs the command on one connection. If connecting failed, that error is the outcome.
async fn outcome_on(
    connection: &mut Result<RedisConnection, ExchangeError>,
    request: &CommandRequest,
) -> CommandOutcome {
    let reply = match connection {
        Ok(connection) => run_command(connection, request).await,
        Err(error) => Err(error.clone()),
    };

    match reply {
        Ok(ReplyTree::Leaf(Value::Error(error))) => CommandOutcome::Error(error),
        Ok(tree) => CommandOutcome::Reply(tree),
        Err(ExchangeError::NotSent(reason)) => CommandOutcome::NotSent(reason),
        Err(ExchangeError::Unknown(reason)) => CommandOutcome::Unknown(reason),
    }
}

/// Selects the protocol version and sends the command. The pages of a command with a cursor are
/// merged into one reply.
async fn run_command(
    connection: &mut RedisConnection,
    request: &CommandRequest,
) -> Result<ReplyTree, ExchangeError> {
    let paging_deadline = Instant::now() + request.limits.reply_timeout() / 2;
    let mut args: Vec<Vec<u8>> =
        request.command.iter().map(|argument| argument.0.clone()).collect();

    // The reply does not matter: after an error, the server continues in RESP 2.
    let resp_version = if request.wants_types { "3" } else { "2" };
    send_and_read(connection, &["HELLO", resp_version]).await?;

    let Some(cursor_index) = request.cursor.filter(|index| *index < args.len()) else {
        return send_and_read(connection, &args).await;
    };

    let mut items = Vec::new();
    loop {
        let reply = send_and_read(connection, &args).await?;
        let Some((next_cursor, page)) = split_page(&reply) else { return Ok(reply) };
        items.extend_from_slice(page);

        let is_last_page = next_cursor.0 == b"0";
        if is_last_page || items.len() >= MAX_ITEMS || Instant::now() >= paging_deadline {
            let cursor = ReplyTree::Leaf(Value::Bytes(next_cursor.clone()));
            return Ok(ReplyTree::List(vec![cursor, ReplyTree::List(items)]));
        }
        args[cursor_index].clone_from(&next_cursor.0);
    }
}

/// Splits a reply like that of `SCAN` into the next cursor and the items. Returns `None` for a
/// reply of any other shape.
fn split_page(reply: &ReplyTree) -> Option<(&Bytes, &[ReplyTree])> {
    let ReplyTree::List(parts) = reply else { return None };
    let [ReplyTree::Leaf(Value::Bytes(cursor)), ReplyTree::List(items)] = &parts[..] else {
        return None;
    };
    Some((cursor, items))
}

async fn send_and_read<A: AsRef<[u8]>>(
    connection: &mut RedisConnection,
    args: &[A],
) -> Result<ReplyTree, ExchangeError> {
    let mut encoded = Vec::new();
    connection.encode(args, &mut encoded);
    connection.send(&encoded).await?;
    connection.read_with(resp::parse_tree, connection.reply_deadline()).await
}
