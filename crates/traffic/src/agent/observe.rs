//! Polls Redis servers and Sentinels, and reports each period in which a server's state did not
//! change.
//!
//! Each server is polled by its own task on its own connection. For a Sentinel, a second task
//! reports the events that it publishes. This is part of the agent, and reports its records to a
//! `RecordSink`.

use super::{
    AgentClock,
    connection::RedisConnection,
    discovery, join_tasks,
    output::{OutputClosed, RecordSink},
    wire::{Limits, ObserveTarget, Observed, RecordBody, RedisAddress, ServerState, Value},
};
use futures::{FutureExt as _, future::select_ok};
use std::time::Duration;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{MissedTickBehavior, interval},
};

/// The name of a key that never exists. It tests whether a server accepts writes: deleting it
/// changes nothing, but a server that refuses writes refuses that too.
pub const NOBODYS: &str = "redis-conformance:nobody-has-this-key";

/// The minimum time between two attempts to subscribe to a Sentinel.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(100);
const SUBSCRIBE: &str = "PSUBSCRIBE";

/// Observes the servers. Returns when it is stopped and has sent every record.
pub(super) async fn run(
    servers: Vec<ObserveTarget>,
    every_ms: u64,
    limits: Limits,
    sink: &RecordSink,
    clock: AgentClock,
    stopped: watch::Receiver<bool>,
) -> Result<(), OutputClosed> {
    let poll_interval = Duration::from_millis(every_ms.max(1));

    let mut tasks = JoinSet::new();
    for (index, server) in servers.into_iter().enumerate() {
        let observer = ServerObserver { index, server, limits, sink: sink.clone(), clock };
        let is_sentinel = observer.server.sentinel_of.is_some();
        if is_sentinel {
            tasks.spawn(observer.clone().listen_until_stopped(stopped.clone()));
        }
        tasks.spawn(observer.poll_until_stopped(stopped.clone(), poll_interval));
    }

    join_tasks(tasks, "an observer", sink).await
}

/// Observes one Redis or Sentinel.
#[derive(Clone)]
struct ServerObserver {
    /// The server's index in the request.
    index: usize,
    server: ObserveTarget,
    limits: Limits,
    sink: RecordSink,
    clock: AgentClock,
}

impl ServerObserver {
    /// Polls the server. Reports a period when the state changes, and the last one when stopped.
    ///
    /// A period covers only the time in which the state is certain. It begins when the first answer
    /// with that state arrives, and ends when the last poll with that state was sent. Its field
    /// `standing` is the state.
    async fn poll_until_stopped(
        self,
        mut stopped: watch::Receiver<bool>,
        poll_interval: Duration,
    ) -> Result<(), OutputClosed> {
        let mut ticks = interval(poll_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut idle_connection = None;
        let mut current_period: Option<Observed> = None;

        while !*stopped.borrow() {
            tokio::select! {
                _ = ticks.tick() => {}
                _ = stopped.changed() => break,
            }

            let poll_sent_ns = self.clock.now_ns();
            // Stopping must not wait for a server that is frozen or gone.
            let state = tokio::select! {
                state = self.query_state(&mut idle_connection) => state.unwrap_or(ServerState::Silent),
                _ = stopped.changed() => {
                    // The stop came while a poll was waiting for its answer. If the server was
                    // already silent, as a frozen pod is, this wait is part of its silence.
                    if let Some(period) = &mut current_period
                        && period.standing == ServerState::Silent
                    {
                        period.until_ns = self.clock.now_ns();
                    }
                    break;
                }
            };
            let answered_ns = self.clock.now_ns();

            if let Some(period) = &mut current_period
                && period.standing == state
            {
                period.until_ns = poll_sent_ns;
                continue;
            }

            let new_period = Observed {
                server: self.index,
                standing: state,
                from_ns: answered_ns,
                until_ns: answered_ns,
            };
            if let Some(finished_period) = current_period.replace(new_period) {
                self.sink.send(RecordBody::Observed(finished_period)).await?;
            }
        }

        match current_period {
            Some(last_period) => self.sink.send(RecordBody::Observed(last_period)).await,
            None => Ok(()),
        }
    }

    /// Asks the server for its state. Returns `None` if it gives no complete answer.
    ///
    /// `idle_connection` keeps the connection from one poll to the next. After a failure it is left
    /// empty, so that the next poll connects again.
    async fn query_state(
        &self,
        idle_connection: &mut Option<RedisConnection>,
    ) -> Option<ServerState> {
        let mut connection = match idle_connection.take() {
            Some(connection) => connection,
            None => connect(&self.server, self.limits).await?,
        };

        let state = match &self.server.sentinel_of {
            Some(master_name) => query_sentinel(&mut connection, master_name).await?,
            None => query_redis(&mut connection).await?,
        };
        *idle_connection = Some(connection);
        Some(state)
    }

    async fn listen_until_stopped(
        self,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<(), OutputClosed> {
        tokio::select! {
            result = self.listen() => result,
            _ = stopped.wait_for(|stopped| *stopped) => Ok(()),
        }
    }

    /// Reports the events that a Sentinel publishes, on a connection that is used for nothing else.
    /// If the Sentinel is gone, this keeps reconnecting. Events published in between are missed.
    async fn listen(&self) -> Result<(), OutputClosed> {
        let mut ticks = interval(RECONNECT_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            ticks.tick().await;
            let Some(mut connection) = connect(&self.server, self.limits).await else { continue };

            match connection.command(&[SUBSCRIBE, "*"]).await {
                Ok(Value::Array(_)) => {
                    while let Some((channel, message)) = next_event(&mut connection).await {
                        self.report_event(channel, message).await?;
                    }
                }
                // The Sentinel has refused, for example because the user may not subscribe, and it
                // would refuse again. The refusal is reported as an event on a channel named after
                // the command, to explain why no real events follow.
                Ok(refusal) => {
                    let message = format!("{refusal:?}");
                    return self.report_event(SUBSCRIBE.to_owned(), message).await;
                }
                // The connection broke. The next turn of the loop opens a new one.
                Err(_) => {}
            }
        }
    }

    async fn report_event(&self, channel: String, message: String) -> Result<(), OutputClosed> {
        let at_ns = self.clock.now_ns();
        self.sink.send(RecordBody::Published { server: self.index, channel, message, at_ns }).await
    }
}

/// Connects by address and by host name at once, and takes the first connection that opens. The
/// name is needed because a recreated pod has a new address.
async fn connect(server: &ObserveTarget, limits: Limits) -> Option<RedisConnection> {
    let address = &server.address;
    let Some(host) = server.name.clone() else {
        return discovery::connect(address, limits).await.ok();
    };

    let named_address = RedisAddress { host, ..address.clone() };
    let by_address = discovery::connect(address, limits).boxed();
    let by_name = discovery::connect(&named_address, limits).boxed();
    select_ok([by_address, by_name]).await.ok().map(|(connection, _)| connection)
}

/// Returns the channel and message of the next event, or `None` if the connection is unusable.
async fn next_event(connection: &mut RedisConnection) -> Option<(String, String)> {
    loop {
        let reply = match connection.read_reply(connection.reply_deadline()).await {
            Ok(reply) => reply,
            // The read also times out if a healthy Sentinel has no events. Unlike a dead
            // connection, that Sentinel answers `PING`, and the loop goes on.
            Err(_) => connection.command(&["PING"]).await.ok()?,
        };
        if let Some([kind, _pattern, channel, message]) = reply.array()
            && kind.text().as_deref() == Some("pmessage")
        {
            return Some((channel.text()?, message.text()?));
        }
    }
}

/// Asks a Sentinel for the address of the master with this name.
async fn query_sentinel(
    connection: &mut RedisConnection,
    master_name: &str,
) -> Option<ServerState> {
    let reply =
        connection.command(&["SENTINEL", "get-master-addr-by-name", master_name]).await.ok()?;
    let master_address = match reply.array() {
        Some([host, port]) => format!("{}:{}", host.text()?, port.text()?),
        // The reply is nil if the Sentinel monitors no master of this name.
        _ => "nobody".into(),
    };
    Some(ServerState::Sentinel { names: master_address })
}

/// Asks a Redis server for its role, and tests whether it accepts writes.
async fn query_redis(connection: &mut RedisConnection) -> Option<ServerState> {
    let harmless_write = vec!["UNLINK", NOBODYS];
    let replies = connection.pipeline(&[vec!["ROLE"], harmless_write]).await.ok()?;
    let [role_reply, write_reply] = replies.as_slice() else { return None };
    let (role, details) = role_reply.array()?.split_first()?;

    match (role.text()?.as_str(), details) {
        ("master", _) => match write_reply {
            Value::Error(message) => Some(ServerState::Master { refuses: message.clone() }),
            _ => Some(ServerState::Writable),
        },
        ("slave", [host, port, link_state, ..]) => Some(ServerState::Replica {
            of: format!("{}:{}", host.text()?, port.int()?),
            linked: link_state.text()? == "connected",
        }),
        _ => None,
    }
}
