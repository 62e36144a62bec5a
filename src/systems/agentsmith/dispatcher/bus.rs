//! The streams of jobs in Redis, over one connection that is made again when it breaks.

use super::settings::Settings;
use anyhow::{Context as _, anyhow, bail};
use redis::{Client, Cmd, FromRedisValue, RedisResult, aio::MultiplexedConnection};
use std::time::Duration;
use tokio::{
    sync::Mutex,
    time::{error::Elapsed, timeout},
};

/// Longer than any healthy Redis needs for these commands; a frozen one must not hold the
/// dispatcher.
const ANSWER: Duration = Duration::from_secs(2);

/// Redis, as jobs see it.
#[derive(Debug)]
pub(crate) struct Bus {
    client: Client,
    settings: Settings,
    connection: Mutex<State>,
}

#[derive(Debug)]
enum State {
    Never,
    Connected(MultiplexedConnection),
    Broken,
}

impl Bus {
    /// Nothing is connected yet.
    pub(crate) fn new(settings: Settings) -> anyhow::Result<Self> {
        // Not the address itself: it may hold a password.
        let client = Client::open(settings.redis_url.as_str())
            .context("REDIS_URL is no address of a Redis")?;
        Ok(Self { client, settings, connection: Mutex::new(State::Never) })
    }

    /// The stream of a job.
    pub(crate) fn stream(&self, job: &str) -> String {
        format!("{}:{job}", self.settings.stream)
    }

    /// Whether Redis answers.
    pub(crate) async fn answers(&self) -> bool {
        self.query::<String>(&redis::cmd("PING")).await.is_ok()
    }

    /// Makes a job's stream with its first entry, its time to live and its group, all or nothing.
    pub(crate) async fn begin(&self, job: &str, steps: u32) -> anyhow::Result<()> {
        let stream = self.stream(job);
        let mut transaction = redis::pipe();
        transaction
            .atomic()
            .xadd(&stream, "*", &[("kind", "submitted"), ("steps", &steps.to_string())])
            .ignore();
        if let Some(time) = self.settings.time_to_live {
            transaction.expire(&stream, i64::try_from(time.as_secs()).unwrap_or(i64::MAX)).ignore();
        }
        transaction.xgroup_create(&stream, &self.settings.group, "0").ignore();
        let mut connection = self.connected().await?;
        let answer = timeout(ANSWER, transaction.query_async::<()>(&mut connection)).await;
        self.judged(answer).await
    }

    /// Takes the entries that are not taken yet, which stay pending until the end; returns whether
    /// there still is such a stream.
    pub(crate) async fn take(&self, job: &str) -> anyhow::Result<bool> {
        let mut take = redis::cmd("XREADGROUP");
        take.arg("GROUP")
            .arg(&self.settings.group)
            .arg("dispatcher")
            .arg("STREAMS")
            .arg(self.stream(job))
            .arg(">");
        match self.query::<redis::Value>(&take).await {
            Ok(answer) => Ok(!matches!(answer, redis::Value::Nil)),
            Err(error) if error.to_string().contains("NOGROUP") => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Adds an entry to a stream if there still is one, and returns whether there is: a stream that
    /// was lost is not begun again.
    pub(crate) async fn add(&self, job: &str, kind: &str, step: u32) -> anyhow::Result<bool> {
        let mut add = redis::cmd("XADD");
        add.arg(self.stream(job))
            .arg("NOMKSTREAM")
            .arg("*")
            .arg("kind")
            .arg(kind)
            .arg("step")
            .arg(step);
        let id: Option<String> = self.query(&add).await?;
        Ok(id.is_some())
    }

    /// Whether the job's stream is there.
    pub(crate) async fn has(&self, job: &str) -> anyhow::Result<bool> {
        self.query(redis::cmd("EXISTS").arg(self.stream(job))).await
    }

    /// Deletes the job's stream.
    pub(crate) async fn end(&self, job: &str) -> anyhow::Result<()> {
        self.query(redis::cmd("DEL").arg(self.stream(job))).await
    }

    async fn query<T: FromRedisValue>(&self, command: &Cmd) -> anyhow::Result<T> {
        let mut connection = self.connected().await?;
        let answer = timeout(ANSWER, command.query_async(&mut connection)).await;
        self.judged(answer).await
    }

    /// Gives a connection up that breaks or does not answer: the next call makes another.
    async fn judged<T>(&self, answer: Result<RedisResult<T>, Elapsed>) -> anyhow::Result<T> {
        let error: anyhow::Error = match answer {
            Ok(Ok(value)) => return Ok(value),
            // An error of Redis' own says nothing against the connection.
            Ok(Err(error))
                if error.kind() != redis::ErrorKind::Io && !error.is_unrecoverable_error() =>
            {
                return Err(error.into());
            }
            Ok(Err(error)) => error.into(),
            Err(_) => anyhow!("Redis did not answer within {ANSWER:?}"),
        };
        *self.connection.lock().await = State::Broken;
        Err(error)
    }

    async fn connected(&self) -> anyhow::Result<MultiplexedConnection> {
        let mut state = self.connection.lock().await;
        match &*state {
            State::Connected(connection) => return Ok(connection.clone()),
            State::Broken if !self.settings.reconnect => {
                bail!("the connection broke, and RECONNECT is false")
            }
            State::Never | State::Broken => {}
        }
        let connection = timeout(ANSWER, self.client.get_multiplexed_async_connection())
            .await
            .with_context(|| format!("Redis did not take a connection within {ANSWER:?}"))?
            .context("Redis cannot be reached")?;
        *state = State::Connected(connection.clone());
        Ok(connection)
    }
}
