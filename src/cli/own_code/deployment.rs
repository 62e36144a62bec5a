//! The public handle through which a user's Rust test works on a running deployment.
//!
//! Each method sends a request to the scenario that runs the deployment, and waits for its reply.

use redis::{AsyncConnectionConfig, aio::MultiplexedConnection};
use redis_conformance_base::output::{Syntax, print_in_test};
use redis_conformance_scenario::protocol::{
    FixtureServer, PendingRequest, RecordedAnswer, ReplyResult, ScenarioReply, ScenarioRequest,
    ScenarioRequestError,
};
use std::{fmt, net::SocketAddr, time::Duration};
use tokio::sync::{mpsc::UnboundedSender, oneshot};

/// Longer than Sentinel takes to replace a frozen master with its default settings.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running deployment of your manifests.
///
/// A plain test gets one from [`Deployment::start`], and a [step in Rust](crate::Steps) from its
/// [`Scenario`](crate::Scenario). Calls are served one after the other. Connections keep working
/// meanwhile.
///
/// ```no_run
/// use redis_conformance::{Deployment, redis::AsyncTypedCommands as _};
/// use rstest::{fixture, rstest};
///
/// #[fixture]
/// async fn shop() -> Deployment {
///     Deployment::start("k8s").await.expect("Redis runs")
/// }
///
/// # async fn compiled(shop: Deployment) -> anyhow::Result<()> {
/// # /*
/// #[rstest]
/// #[tokio::test]
/// async fn baskets_survive(#[future(awt)] shop: Deployment) -> anyhow::Result<()> {
/// # */
///     shop.connection().await?.sadd("basket:alice", "tea").await?;
///     shop.step("When Redis is deleted").await?;
///     shop.step("Then Redis recovers within 30 seconds").await?;
///     assert!(shop.connection().await?.sismember("basket:alice", "tea").await?);
///     Ok(())
/// }
/// ```
pub struct Deployment {
    /// Sends requests to the running scenario.
    pub(super) requests: UnboundedSender<PendingRequest>,
    /// The child process that runs the deployment for a plain test; `None` in a Rust step. It must
    /// come after `requests`: dropping it blocks until that sender is gone.
    pub(super) server: Option<FixtureServer>,
}

impl fmt::Debug for Deployment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deployment")
            .field("is_fixture", &self.server.is_some())
            .finish_non_exhaustive()
    }
}

impl Deployment {
    /// Runs a step with its keyword, such as `When Redis is killed`. `redis-conformance steps`
    /// lists them.
    ///
    /// The text may have several steps, each on its own line, and doc strings and tables. Some
    /// steps must be in the same call:
    ///
    /// - A request that is meant to fail, and the `Then` that checks the failure.
    /// - A `When`, and its check `at most 2 seconds of acknowledged writes are lost` or
    ///   `listens again`.
    /// - A `Given` about a metric, and the `When` that changes the metric.
    ///
    /// ```no_run
    /// # async fn test(shop: redis_conformance::Deployment) -> Result<(), redis_conformance::Error> {
    /// shop.step(r#"When "PING" is sent to the master without a password
    ///              Then the answer is an error"#).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The step is violated, is unknown, cannot run on this target, or checks something that did
    /// not happen.
    pub async fn step(&self, text: impl Into<String>) -> Result<(), Error> {
        show_notes(self.send_user_request(ScenarioRequest::Steps(text.into())).await?)
    }

    /// The answer to the last request that a step sent. Of several answers, it is the last.
    ///
    /// ```no_run
    /// # async fn test(shop: redis_conformance::Deployment) -> Result<(), redis_conformance::Error> {
    /// shop.step(r#"When "INCR visits" is sent to the master 3 times"#).await?;
    /// assert_eq!(shop.answer().await?.text(), "3");
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// No step has sent a request.
    pub async fn answer(&self) -> Result<Answer, Error> {
        self.answers().await?.pop().ok_or_else(Error::unexpected_reply)
    }

    /// All answers to the last request: one for each recipient and repetition, and at least one.
    ///
    /// # Errors
    /// No step has sent a request.
    pub async fn answers(&self) -> Result<Vec<Answer>, Error> {
        let ScenarioReply::Answers(answers) =
            self.send_user_request(ScenarioRequest::Answers).await?
        else {
            return Err(Error::unexpected_reply());
        };
        Ok(answers.into_iter().map(Answer).collect())
    }

    /// An address on loopback that leads to a Service: `shop`, or with its namespace and port
    /// `store/shop:http`.
    ///
    /// The bytes pass unchanged, through a pod in the Service's namespace. A connection that the
    /// Service does not take is closed.
    ///
    /// # Errors
    /// The manifests have no such Service, or it has several ports and none is named.
    pub async fn address(&self, service: &str) -> Result<SocketAddr, Error> {
        let ScenarioReply::Address(address) =
            self.send_user_request(ScenarioRequest::Service(service.to_owned())).await?
        else {
            return Err(Error::unexpected_reply());
        };
        Ok(address)
    }

    /// A client of the crate `redis` that logs in, and whose every new connection goes to the
    /// current master.
    ///
    /// A failover closes the connections to the former master. The client needs no TLS: it
    /// connects to a relay on loopback, which uses TLS if Redis does.
    ///
    /// # Errors
    /// Redis does not run, or it is a Redis Cluster.
    pub async fn redis(&self) -> Result<redis::Client, Error> {
        redis::Client::open(self.redis_url().await?).map_err(|error| {
            Error(ScenarioRequestError::no_verdict(format!("no client can be made: {error}")))
        })
    }

    /// A new connection of [`Self::redis`] that waits up to a minute to connect and for each reply.
    /// By default, `redis` waits half a second for a reply, which a failover or a busy machine
    /// exceeds.
    ///
    /// # Errors
    /// As [`Self::redis`], or the master does not accept the connection. That is no violation by
    /// itself: `Then Redis recovers within 30 seconds` judges an outage.
    pub async fn connection(&self) -> Result<MultiplexedConnection, Error> {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(TIMEOUT))
            .set_response_timeout(Some(TIMEOUT));
        let connected =
            self.redis().await?.get_multiplexed_async_connection_with_config(&config).await;
        connected.map_err(|error| {
            Error(ScenarioRequestError::no_verdict(format!(
                "the master does not accept a connection: {error}"
            )))
        })
    }

    /// The URL behind [`Self::redis`], for any other client. It holds the password.
    ///
    /// # Errors
    /// Redis does not run, or it is a Redis Cluster.
    pub async fn redis_url(&self) -> Result<String, Error> {
        let ScenarioReply::Url(url) = self.send_user_request(ScenarioRequest::Master).await? else {
            return Err(Error::unexpected_reply());
        };
        Ok(url.0)
    }

    /// Sends a request to the running scenario, and converts a failure to the public [`Error`].
    pub(super) async fn send_user_request(
        &self,
        request: ScenarioRequest,
    ) -> Result<ScenarioReply, Error> {
        self.send_request(request).await.map_err(Error)
    }

    /// Sends a request to the running scenario, and waits for its reply.
    pub(super) async fn send_request(&self, request: ScenarioRequest) -> ReplyResult {
        let (reply_sender, reply) = oneshot::channel();
        self.requests.send((request, reply_sender)).map_err(|_| deployment_ended())?;
        reply.await.map_err(|_| deployment_ended())?
    }
}

/// Prints the notes in the reply to [`Deployment::step`] to standard error.
pub(super) fn show_notes(reply: ScenarioReply) -> Result<(), Error> {
    let ScenarioReply::Done(notes) = reply else { return Err(Error::unexpected_reply()) };
    for note in &notes {
        print_in_test(note);
    }
    Ok(())
}

/// Returns the error for a request to a deployment that no longer runs.
pub(super) fn deployment_ended() -> ScenarioRequestError {
    ScenarioRequestError::no_verdict("the deployment has ended")
}

/// The response to a request that a step sent. `Debug` shows it without passwords.
#[derive(Clone)]
pub struct Answer(RecordedAnswer);

impl Answer {
    /// The reply of Redis, the body of an HTTP response, or the output of a command. A list has
    /// spaces between its items.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0.text.0
    }

    /// The reply of Redis with its lists and numbers, or any other text that is JSON.
    #[must_use]
    pub fn json(&self) -> Option<serde_json::Value> {
        self.0.json.0.clone().or_else(|| serde_json::from_str(self.text()).ok())
    }

    /// The status of an HTTP response, or the exit code of a command or Job.
    #[must_use]
    pub fn status(&self) -> Option<i32> {
        self.0.status
    }

    /// Whether an answer came and is no error: a reply, a status from 200 to 299, or the exit code
    /// 0.
    #[must_use]
    pub fn is_success(&self) -> bool {
        self.0.is_success
    }
}

impl fmt::Debug for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Answer").field(&self.0.shown).finish()
    }
}

/// Why a deployment did not start or a call failed, with the cause and the manifest's line where
/// they are known. It holds no password.
#[derive(Clone)]
pub struct Error(pub(super) ScenarioRequestError);

impl Error {
    /// Whether the manifests are at fault. Any other error says nothing about them.
    #[must_use]
    pub fn is_violation(&self) -> bool {
        self.0.is_violation
    }

    fn unexpected_reply() -> Self {
        Self(ScenarioRequestError::no_verdict(
            "the reply does not fit the call; this is a bug in redis-conformance",
        ))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The harness of a failed test prints this text.
        f.write_str(&Syntax::Text.escape(&self.0.text))
    }
}

/// The same as `Display`, because `unwrap` and a failed test show this one.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Error {}
