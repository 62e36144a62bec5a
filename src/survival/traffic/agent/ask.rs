//! Sends the command of a feature: with types, through all pages, and perhaps on the connection of
//! an earlier write.

use super::{
    connection::{Connection, Lost},
    discovery::connect,
    resp,
    wire::{Address, Bytes, Outcome, Question, Session, Tree, Value},
};
use futures::future::join_all;
use std::{collections::HashMap, sync::Arc};
use tokio::{sync::Mutex, time::Instant};

/// No further page is fetched beyond this many items.
const MOST_ITEMS: usize = 200_000;

/// The connections that stay open, by name.
#[derive(Clone, Default)]
pub(super) struct Sessions(Arc<Mutex<HashMap<String, (Address, Connection)>>>);

impl Sessions {
    /// One outcome for each connection.
    pub(super) async fn ask(&self, address: &Address, question: &Question) -> Vec<Outcome> {
        let (address, mut open) = match (self.take(&question.session).await, &question.session) {
            (Some((own, connection)), Session::Resume(_)) => (own, vec![Ok(connection)]),
            (None, Session::Resume(_)) => return vec![Outcome::SessionEnded; question.connections],
            (Some((own, connection)), _) if is_same(&own, address) => (own, vec![Ok(connection)]),
            _ => (address.clone(), Vec::new()),
        };
        let connecting: Vec<_> = (open.len()..question.connections)
            .map(|_| connect(&address, question.limits))
            .collect();
        open.extend(join_all(connecting).await);
        let mut exchanges = Vec::new();
        for connection in &mut open {
            exchanges.push(outcome(connection, question));
        }
        let outcomes = join_all(exchanges).await;
        if let Session::Keep(name) | Session::Resume(name) = &question.session
            && let (Some(Ok(connection)), Some(Outcome::Reply(_) | Outcome::Error(_))) =
                (open.pop(), outcomes.last())
        {
            self.0.lock().await.insert(name.clone(), (address, connection));
        }
        outcomes
    }

    async fn take(&self, session: &Session) -> Option<(Address, Connection)> {
        let (Session::Keep(name) | Session::Resume(name)) = session else { return None };
        let (address, mut connection) = self.0.lock().await.remove(name)?;
        (!connection.is_stale()).then_some((address, connection))
    }
}

fn is_same(one: &Address, other: &Address) -> bool {
    (&one.host, one.port, one.db, &one.username, &one.password)
        == (&other.host, other.port, other.db, &other.username, &other.password)
}

async fn outcome(connection: &mut Result<Connection, Lost>, question: &Question) -> Outcome {
    let reply = match connection {
        Ok(connection) => exchange(connection, question).await,
        Err(lost) => Err(lost.clone()),
    };
    match reply {
        Ok(Tree::Leaf(Value::Error(error))) => Outcome::Error(error),
        Ok(tree) => Outcome::Reply(tree),
        Err(Lost::NotSent(reason)) => Outcome::NotSent(reason),
        Err(Lost::Unknown(reason)) => Outcome::Unknown(reason),
    }
}

async fn exchange(connection: &mut Connection, question: &Question) -> Result<Tree, Lost> {
    let last_page_at = Instant::now() + question.limits.answer() / 2;
    let mut words: Vec<Vec<u8>> = question.command.iter().map(|word| word.0.clone()).collect();
    // Any reply will do: after an error, the server goes on in RESP 2.
    send(connection, &["HELLO", if question.wants_types { "3" } else { "2" }]).await?;
    let Some(cursor) = question.cursor.filter(|cursor| *cursor < words.len()) else {
        return send(connection, &words).await;
    };
    let mut items = Vec::new();
    loop {
        let reply = send(connection, &words).await?;
        let Some((next, page)) = page_of(&reply) else { return Ok(reply) };
        items.extend_from_slice(page);
        if next.0 == b"0" || items.len() >= MOST_ITEMS || Instant::now() >= last_page_at {
            return Ok(Tree::List(vec![Tree::Leaf(Value::Bytes(next.clone())), Tree::List(items)]));
        }
        words[cursor].clone_from(&next.0);
    }
}

/// The next cursor and the items.
fn page_of(reply: &Tree) -> Option<(&Bytes, &[Tree])> {
    let Tree::List(parts) = reply else { return None };
    let [Tree::Leaf(Value::Bytes(cursor)), Tree::List(items)] = &parts[..] else { return None };
    Some((cursor, items))
}

async fn send<A: AsRef<[u8]>>(connection: &mut Connection, words: &[A]) -> Result<Tree, Lost> {
    let mut packed = Vec::new();
    connection.encode(words, &mut packed);
    connection.send(&packed).await?;
    connection.read(resp::parse_tree, connection.deadline()).await
}
