//! Stores the progress of each job in a Redis stream of its own. This is a part of the dispatcher,
//! the example application of the built-in system `agentsmith`.
//!
//! All commands share one connection. If it breaks, the next command connects again.

use super::settings::DispatcherSettings;
use anyhow::{Context as _, anyhow, bail};
use redis::{Client, Cmd, FromRedisValue, RedisResult, aio::MultiplexedConnection};
use std::time::Duration;
use tokio::{
    sync::Mutex,
    time::{error::Elapsed, timeout},
};

/// The timeout for a connection and for each command. It is longer than a healthy Redis needs, and
/// keeps a frozen Redis from blocking the dispatcher.
const REDIS_TIMEOUT: Duration = Duration::from_secs(2);

/// The message bus: the operations on the Redis streams of jobs.
#[derive(Debug)]
pub(crate) struct Bus {
    client: Client,
    settings: DispatcherSettings,
    connection: Mutex<BusConnection>,
}

#[derive(Debug)]
enum BusConnection {
    NeverConnected,
    Connected(MultiplexedConnection),
    Broken,
}

impl Bus {
    /// Creates a bus that connects at its first command.
    pub(crate) fn new(settings: DispatcherSettings) -> anyhow::Result<Self> {
        // The message leaves out the URL, which may contain a password.
        let client = Client::open(settings.redis_url.as_str())
            .context("REDIS_URL is no address of a Redis")?;
        Ok(Self { client, settings, connection: Mutex::new(BusConnection::NeverConnected) })
    }

    /// Returns the Redis key of the job's stream.
    pub(crate) fn stream_key(&self, job_id: &str) -> String {
        format!("{}:{job_id}", self.settings.stream_prefix)
    }

    /// Whether Redis answers a `PING`.
    pub(crate) async fn is_reachable(&self) -> bool {
        self.query::<String>(&redis::cmd("PING")).await.is_ok()
    }

    /// Creates the job's stream with its first entry, its TTL and its consumer group, in one
    /// transaction.
    pub(crate) async fn create_stream(&self, job_id: &str, steps: u32) -> anyhow::Result<()> {
        let stream = self.stream_key(job_id);
        let mut transaction = redis::pipe();
        transaction
            .atomic()
            .xadd(&stream, "*", &[("kind", "submitted"), ("steps", &steps.to_string())])
            .ignore();
        if let Some(time_to_live) = self.settings.time_to_live {
            let seconds = i64::try_from(time_to_live.as_secs()).unwrap_or(i64::MAX);
            transaction.expire(&stream, seconds).ignore();
        }
        transaction.xgroup_create(&stream, &self.settings.consumer_group, "0").ignore();

        let mut connection = self.get_or_connect().await?;
        let answer = timeout(REDIS_TIMEOUT, transaction.query_async::<()>(&mut connection)).await;
        self.check_answer(answer).await
    }

    /// Reads the job's new entries as a member of the consumer group. They stay pending until the
    /// job ends. Returns whether the stream still exists.
    pub(crate) async fn read_new_entries(&self, job_id: &str) -> anyhow::Result<bool> {
        let mut command = redis::cmd("XREADGROUP");
        command
            .arg("GROUP")
            .arg(&self.settings.consumer_group)
            .arg("dispatcher")
            .arg("STREAMS")
            .arg(self.stream_key(job_id))
            .arg(">");

        match self.query::<redis::Value>(&command).await {
            Ok(answer) => Ok(!matches!(answer, redis::Value::Nil)),
            Err(error) if error.to_string().contains("NOGROUP") => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Adds an entry to the job's stream, and returns whether the stream still exists. A lost
    /// stream is not created again.
    pub(crate) async fn add_entry(
        &self,
        job_id: &str,
        kind: &str,
        step: u32,
    ) -> anyhow::Result<bool> {
        let mut command = redis::cmd("XADD");
        command
            .arg(self.stream_key(job_id))
            .arg("NOMKSTREAM")
            .arg("*")
            .arg("kind")
            .arg(kind)
            .arg("step")
            .arg(step);

        let entry_id: Option<String> = self.query(&command).await?;
        Ok(entry_id.is_some())
    }

    /// Whether the job's stream exists.
    pub(crate) async fn has_stream(&self, job_id: &str) -> anyhow::Result<bool> {
        self.query(redis::cmd("EXISTS").arg(self.stream_key(job_id))).await
    }

    /// Deletes the job's stream.
    pub(crate) async fn delete_stream(&self, job_id: &str) -> anyhow::Result<()> {
        self.query(redis::cmd("DEL").arg(self.stream_key(job_id))).await
    }

    async fn query<T: FromRedisValue>(&self, command: &Cmd) -> anyhow::Result<T> {
        let mut connection = self.get_or_connect().await?;
        let answer = timeout(REDIS_TIMEOUT, command.query_async(&mut connection)).await;
        self.check_answer(answer).await
    }

    /// Returns the value of an answer. After a connection error or a timeout, marks the connection
    /// as broken, so that the next command connects again.
    async fn check_answer<T>(&self, answer: Result<RedisResult<T>, Elapsed>) -> anyhow::Result<T> {
        let error: anyhow::Error = match answer {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) if is_connection_error(&error) => error.into(),
            // An error reply from Redis does not mean that the connection is broken.
            Ok(Err(error)) => return Err(error.into()),
            Err(_) => anyhow!("Redis did not answer within {REDIS_TIMEOUT:?}"),
        };
        *self.connection.lock().await = BusConnection::Broken;
        Err(error)
    }

    /// Returns the shared connection, and opens it first if there is none.
    async fn get_or_connect(&self) -> anyhow::Result<MultiplexedConnection> {
        let mut state = self.connection.lock().await;
        match &*state {
            BusConnection::Connected(connection) => return Ok(connection.clone()),
            BusConnection::Broken if !self.settings.reconnect => {
                bail!("the connection broke, and RECONNECT is false")
            }
            BusConnection::NeverConnected | BusConnection::Broken => {}
        }

        let connection = timeout(REDIS_TIMEOUT, self.client.get_multiplexed_async_connection())
            .await
            .with_context(|| format!("Redis did not take a connection within {REDIS_TIMEOUT:?}"))?
            .context("Redis cannot be reached")?;
        *state = BusConnection::Connected(connection.clone());
        Ok(connection)
    }
}

fn is_connection_error(error: &redis::RedisError) -> bool {
    error.kind() == redis::ErrorKind::Io || error.is_unrecoverable_error()
}
