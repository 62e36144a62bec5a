//! Looks at servers side by side, each on a connection of its own, and reports each period in which
//! one stood alike. Sentinels are listened to as well.

use super::{
    Clock,
    connection::Connection,
    discovery, ended,
    output::{OutputClosed, Sink},
    wire::{Address, Limits, Observed, Server, Standing, Value, What},
};
use futures::{FutureExt as _, future::select_ok};
use std::time::Duration;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{MissedTickBehavior, interval},
};

/// A key that nobody has: to delete it is a write, refused where writes are, that changes nothing.
pub const NOBODYS: &str = "redis-conformance:nobody-has-this-key";

/// How soon a Sentinel that is gone is looked for again, at the earliest.
const AGAIN: Duration = Duration::from_millis(100);
const SUBSCRIBE: &str = "PSUBSCRIBE";

/// Returns when it is stopped and every record has been said.
pub(super) async fn run(
    servers: Vec<Server>,
    every_ms: u64,
    limits: Limits,
    sink: &Sink,
    clock: Clock,
    stopped: watch::Receiver<bool>,
) -> Result<(), OutputClosed> {
    let mut looking = JoinSet::new();
    for (number, server) in servers.into_iter().enumerate() {
        let look = || Look {
            number,
            server: server.clone(),
            limits,
            connection: None,
            sink: sink.clone(),
            clock,
        };
        if server.sentinel_of.is_some() {
            looking.spawn(look().listen(stopped.clone()));
        }
        looking.spawn(look().until(stopped.clone(), Duration::from_millis(every_ms.max(1))));
    }
    ended(looking, "an observer", sink).await
}

struct Look {
    number: usize,
    server: Server,
    limits: Limits,
    connection: Option<Connection>,
    sink: Sink,
    clock: Clock,
}

impl Look {
    async fn until(
        mut self,
        mut stopped: watch::Receiver<bool>,
        every: Duration,
    ) -> Result<(), OutputClosed> {
        let mut turns = interval(every);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut known: Option<Observed> = None;
        while !*stopped.borrow() {
            tokio::select! {
                _ = turns.tick() => {}
                _ = stopped.changed() => break,
            }
            let asked = self.clock.now();
            // A server that is frozen or gone would hold up the end.
            let standing = tokio::select! {
                standing = self.standing() => standing.unwrap_or(Standing::Silent),
                _ = stopped.changed() => {
                    // It has not answered until now either.
                    if let Some(silent) = known.as_mut().filter(|known| known.standing == Standing::Silent) {
                        silent.until_ns = self.clock.now();
                    }
                    break;
                }
            };
            let answered = self.clock.now();
            match &mut known {
                Some(known) if known.standing == standing => known.until_ns = asked,
                known => {
                    let new = Observed {
                        server: self.number,
                        standing,
                        from_ns: answered,
                        until_ns: answered,
                    };
                    if let Some(old) = known.replace(new) {
                        self.sink.say(What::Observed(old)).await?;
                    }
                }
            }
        }
        match known {
            Some(last) => self.sink.say(What::Observed(last)).await,
            None => Ok(()),
        }
    }

    /// Hears what a Sentinel publishes of its own accord, on a connection that does nothing else,
    /// until it is stopped. A Sentinel that is gone is looked for repeatedly; what it says
    /// meanwhile is not heard.
    async fn listen(self, mut stopped: watch::Receiver<bool>) -> Result<(), OutputClosed> {
        let Self { number, server, limits, sink, clock, .. } = self;
        let mut turns = interval(AGAIN);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let listening = async {
            loop {
                turns.tick().await;
                let Some(mut connection) = connect(&server, limits).await else { continue };
                let say = |channel, message| {
                    sink.say(What::Published {
                        server: number,
                        channel,
                        message,
                        at_ns: clock.now(),
                    })
                };
                match connection.command(&[SUBSCRIBE, "*"]).await {
                    Ok(Value::Array(_)) => {
                        while let Some((channel, message)) = next(&mut connection).await {
                            say(channel, message).await?;
                        }
                    }
                    // It would refuse that again; this one record says why there is nothing more.
                    Ok(refusal) => return say(SUBSCRIBE.to_owned(), format!("{refusal:?}")).await,
                    Err(_) => {}
                }
            }
        };
        tokio::select! {
            ended = listening => ended,
            _ = stopped.wait_for(|stopped| *stopped) => Ok(()),
        }
    }

    /// Nothing where it is silent; a connection that gave no whole answer is not used again.
    async fn standing(&mut self) -> Option<Standing> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => connect(&self.server, self.limits).await?,
        };
        let standing = match &self.server.sentinel_of {
            Some(master) => sentinel(&mut connection, master).await?,
            None => redis(&mut connection).await?,
        };
        self.connection = Some(connection);
        Some(standing)
    }
}

/// By its address, or by its name: a pod that was recreated has another address.
async fn connect(server: &Server, limits: Limits) -> Option<Connection> {
    let address = &server.address;
    let Some(host) = server.name.clone() else {
        return discovery::connect(address, limits).await.ok();
    };
    let anew = Address { host, ..address.clone() };
    let (known, anew) = (discovery::connect(address, limits), discovery::connect(&anew, limits));
    select_ok([known.boxed(), anew.boxed()]).await.ok().map(|(connection, _)| connection)
}

/// The next channel and message; nothing once the connection is of no use.
async fn next(connection: &mut Connection) -> Option<(String, String)> {
    loop {
        let said = match connection.reply(connection.deadline()).await {
            Ok(said) => said,
            // Silence is what a healthy Sentinel keeps, and a dead connection, too.
            Err(_) => connection.command(&["PING"]).await.ok()?,
        };
        if let Some([kind, _, channel, message]) = said.array()
            && kind.text().as_deref() == Some("pmessage")
        {
            return Some((channel.text()?, message.text()?));
        }
    }
}

async fn sentinel(connection: &mut Connection, master: &str) -> Option<Standing> {
    let address =
        connection.command(&["SENTINEL", "get-master-addr-by-name", master]).await.ok()?;
    let names = match address.array() {
        Some([host, port]) => format!("{}:{}", host.text()?, port.text()?),
        _ => "nobody".into(),
    };
    Some(Standing::Sentinel { names })
}

async fn redis(connection: &mut Connection) -> Option<Standing> {
    let answers = connection.all(&[vec!["ROLE"], vec!["UNLINK", NOBODYS]]).await.ok()?;
    let [role, write] = answers.as_slice() else { return None };
    let role = role.array()?;
    match (role.first()?.text()?.as_str(), role) {
        ("master", _) => Some(match write {
            Value::Error(refuses) => Standing::Master { refuses: refuses.clone() },
            _ => Standing::Writable,
        }),
        ("slave", [_, host, port, state, ..]) => Some(Standing::Replica {
            of: format!("{}:{}", host.text()?, port.int()?),
            linked: state.text()? == "connected",
        }),
        _ => None,
    }
}
