//! Calls tools of MCP servers as their own clients do: rmcp's client, whose HTTP goes through the
//! client pod.

use super::{Client, HttpAnswer, HttpRequest, Limits, TrafficError};
use futures::stream::{self, BoxStream, StreamExt as _};
use http::{HeaderName, HeaderValue};
use rmcp::{
    Peer, RoleClient, ServiceError, ServiceExt as _,
    model::{
        CallToolRequestParams, CallToolResult, ClientConfig, ClientJsonRpcMessage,
        ServerJsonRpcMessage,
    },
    service::ClientInitializeError,
    transport::{
        DynamicTransportError, StreamableHttpClientTransport,
        streamable_http_client::{
            SseError, StreamableHttpClient, StreamableHttpClientTransportConfig,
            StreamableHttpError, StreamableHttpPostResponse,
        },
    },
};
use serde_json::Value;
use sse_stream::{Sse, SseStream};
use std::{
    collections::{BTreeMap, HashMap},
    convert::Infallible,
    fmt,
    io::Cursor,
    sync::Arc,
};

const SESSION: &str = "mcp-session-id";
/// Longer than the 30 seconds for which connection pools usually wait for a database.
const LIMITS: Limits = Limits { answer_ms: 45_000, ..Limits::PATIENT };

/// What became of a call.
#[derive(Clone, Debug, PartialEq)]
pub enum Called {
    /// What the tool answers: its structured content where it has one, else its text.
    Done(Value),
    /// The tool, or the server before it, says why it did nothing.
    Refused(String),
    /// No session came about, so that the tool was not called.
    Unreached(String),
    /// No answer came, or none that is MCP.
    Failed(String),
}

impl fmt::Display for Called {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done(answer) => write!(f, "{answer}"),
            Self::Refused(reason) => write!(f, "refused: {reason}"),
            Self::Unreached(reason) => write!(f, "no session: {reason}"),
            Self::Failed(reason) => write!(f, "no answer: {reason}"),
        }
    }
}

/// Where a server speaks MCP's Streamable HTTP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct McpEndpoint {
    /// `http://host:port/path`.
    pub url: String,
    /// Sent with every request.
    pub headers: BTreeMap<String, String>,
}

/// A tool that a server offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tool {
    /// Its name.
    pub name: String,
    /// The JSON Schema of its arguments.
    pub input_schema: Value,
}

/// The result of `tools/list`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listed {
    /// The tools of all pages.
    Tools(Vec<Tool>),
    /// An HTTP server answers, but not with MCP. Waiting does not help.
    Rejected {
        /// The HTTP status.
        status: u16,
        /// The status and the start of the body.
        reason: String,
    },
    /// No answer came, or a server error.
    Unreached(String),
}

impl Client {
    /// Opens a session with the server at `http://host:port/path`, calls one of its tools and ends
    /// the session.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn call_tool(
        &self,
        url: &str,
        tool: &str,
        arguments: Value,
    ) -> Result<Called, TrafficError> {
        self.call_tool_at(
            &McpEndpoint { url: url.to_owned(), headers: BTreeMap::new() },
            tool,
            arguments,
        )
        .await
    }

    /// The same with headers.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn call_tool_at(
        &self,
        endpoint: &McpEndpoint,
        tool: &str,
        arguments: Value,
    ) -> Result<Called, TrafficError> {
        let mut call = CallToolRequestParams::new(tool.to_owned());
        if let Value::Object(arguments) = arguments {
            call = call.with_arguments(arguments);
        }
        Ok(
            match self
                .in_session(endpoint, |peer| async move { peer.call_tool(call).await })
                .await?
            {
                Ok(Ok(answer)) => answered(&answer),
                Ok(Err(ServiceError::McpError(error))) => {
                    Called::Refused(format!("{} ({})", error.message, error.code.0))
                }
                Ok(Err(error)) => Called::Failed(HttpFailure::of_request(error).reason),
                Err(failure) => Called::Unreached(failure.reason),
            },
        )
    }

    /// Asks the server for its tools.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn list_tools(&self, endpoint: &McpEndpoint) -> Result<Listed, TrafficError> {
        let tool = |tool: rmcp::model::Tool| Tool {
            name: tool.name.into(),
            input_schema: tool.input_schema.as_ref().clone().into(),
        };
        let listed =
            self.in_session(endpoint, |peer| async move { peer.list_all_tools().await }).await?;
        Ok(match listed.and_then(|answer| answer.map_err(HttpFailure::of_request)) {
            Ok(tools) => Listed::Tools(tools.into_iter().map(tool).collect()),
            Err(HttpFailure { status: Some(status @ ..500), reason }) => {
                Listed::Rejected { status, reason }
            }
            Err(failure) => Listed::Unreached(failure.reason),
        })
    }

    /// The inner error is why no session was opened.
    async fn in_session<F: Future>(
        &self,
        endpoint: &McpEndpoint,
        request: impl FnOnce(Peer<RoleClient>) -> F,
    ) -> Result<Result<F::Output, HttpFailure>, TrafficError> {
        let config = StreamableHttpClientTransportConfig::with_uri(endpoint.url.as_str());
        let transport = StreamableHttpClientTransport::with_client(
            ThroughPod(self.clone(), endpoint.headers.clone()),
            config,
        );
        let doing = format!("a request to {}", endpoint.url);
        let answer = match ClientConfig::default().serve(transport).await {
            Ok(mut session) => {
                let answer = request(session.peer().clone()).await;
                session.close().await.map_err(|error| TrafficError::Agent {
                    doing: doing.clone(),
                    reason: error.to_string(),
                })?;
                Ok(answer)
            }
            Err(ClientInitializeError::TransportError { error, .. }) => {
                Err(HttpFailure::of_transport(error))
            }
            Err(error) => Err(HttpFailure { status: None, reason: error.to_string() }),
        };
        if self.has_ended() {
            Err(TrafficError::Ended { doing, how: "the client pod is gone".into() })
        } else {
            Ok(answer)
        }
    }
}

/// Why a request got no MCP answer. rmcp's own messages contain the names of Rust types.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{reason}")]
struct HttpFailure {
    status: Option<u16>,
    reason: String,
}

impl HttpFailure {
    fn of_transport(DynamicTransportError { error, .. }: DynamicTransportError) -> Self {
        match error.downcast_ref::<Problem>() {
            Some(StreamableHttpError::Client(failure)) => failure.clone(),
            _ => Self { status: None, reason: error.to_string() },
        }
    }

    fn of_request(error: ServiceError) -> Self {
        match error {
            ServiceError::TransportSend(error) => Self::of_transport(error),
            other => Self { status: None, reason: other.to_string() },
        }
    }
}

fn answered(answer: &CallToolResult) -> Called {
    let text = || {
        answer
            .content
            .iter()
            .filter_map(|block| block.as_text())
            .map(|text| text.text.as_str())
            .collect::<Vec<_>>()
            .join("\n")
    };
    if answer.is_error == Some(true) {
        return Called::Refused(text());
    }
    Called::Done(answer.structured_content.clone().unwrap_or_else(|| text().into()))
}

/// rmcp's way to a server: each request through the agent in the client pod, whose answers come
/// whole.
#[derive(Clone)]
struct ThroughPod(Client, BTreeMap<String, String>);

type Problem = StreamableHttpError<HttpFailure>;

impl ThroughPod {
    async fn send(
        &self,
        method: &str,
        url: &str,
        session: Option<&str>,
        headers: &HashMap<HeaderName, HeaderValue>,
        body: Vec<u8>,
    ) -> Result<HttpAnswer, Problem> {
        let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        let mut headers: Vec<(String, String)> =
            headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect();
        headers.push(("Accept".into(), "application/json, text/event-stream".into()));
        headers.extend(session.map(|session| (SESSION.into(), session.into())));
        headers.extend(self.1.clone());
        let mut request =
            HttpRequest { method: method.into(), url: url.into(), headers, body, limits: LIMITS };
        let answer = self.exchange(&request).await?;
        // Many frameworks redirect between `/mcp` and `/mcp/`. No other redirect is followed.
        if !matches!(answer.status, 307 | 308) {
            return Ok(answer);
        }
        request.url = url.strip_suffix('/').map_or_else(|| format!("{url}/"), ToOwned::to_owned);
        self.exchange(&request).await
    }

    async fn exchange(&self, request: &HttpRequest) -> Result<HttpAnswer, Problem> {
        let answer = self.0.http(request).await.unwrap_or_else(|error| Err(error.to_string()));
        answer.map_err(|reason| StreamableHttpError::Client(HttpFailure { status: None, reason }))
    }
}

fn header<'answer>(answer: &'answer HttpAnswer, name: &str) -> Option<&'answer str> {
    answer.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

impl StreamableHttpClient for ThroughPod {
    type Error = HttpFailure;

    async fn post_message(
        &self,
        uri: Arc<str>,
        message: ClientJsonRpcMessage,
        session_id: Option<Arc<str>>,
        _: Option<String>,
        headers: HashMap<HeaderName, HeaderValue>,
    ) -> Result<StreamableHttpPostResponse, Problem> {
        let answer = self
            .send("POST", &uri, session_id.as_deref(), &headers, serde_json::to_vec(&message)?)
            .await?;
        let session = header(&answer, SESSION).map(ToOwned::to_owned);
        match answer.status {
            202 | 204 => return Ok(StreamableHttpPostResponse::Accepted),
            200 if matches!(message, ClientJsonRpcMessage::Notification(_)) => {
                return Ok(StreamableHttpPostResponse::Accepted);
            }
            404 if session_id.is_some() => return Err(StreamableHttpError::SessionExpired),
            _ => {}
        }
        if header(&answer, "content-type").is_some_and(|kind| kind.starts_with("text/event-stream"))
        {
            let body = stream::once(async { Ok::<_, Infallible>(Cursor::new(answer.body)) });
            return Ok(StreamableHttpPostResponse::Sse(
                SseStream::from_bytes_stream(Box::pin(body)).boxed(),
                session,
            ));
        }
        match serde_json::from_slice::<ServerJsonRpcMessage>(&answer.body) {
            Ok(message) if !matches!(answer.status, 401 | 403 | 404 | 421) => {
                Ok(StreamableHttpPostResponse::Json(message, session))
            }
            _ => {
                let start: String =
                    String::from_utf8_lossy(&answer.body).chars().take(200).collect();
                let reason = format!(
                    "status {}: {}",
                    answer.status,
                    start.split_whitespace().collect::<Vec<_>>().join(" ")
                );
                Err(StreamableHttpError::Client(HttpFailure {
                    status: Some(answer.status),
                    reason,
                }))
            }
        }
    }

    async fn delete_session(
        &self,
        uri: Arc<str>,
        session_id: Arc<str>,
        _: Option<String>,
        headers: HashMap<HeaderName, HeaderValue>,
    ) -> Result<(), Problem> {
        self.send("DELETE", &uri, Some(&session_id), &headers, Vec::new()).await.map(drop)
    }

    /// Nobody listens for what a server says unasked: a client may do without.
    async fn get_stream(
        &self,
        _: Arc<str>,
        _: Option<Arc<str>>,
        _: Option<String>,
        _: Option<String>,
        _: HashMap<HeaderName, HeaderValue>,
    ) -> Result<BoxStream<'static, Result<Sse, SseError>>, Problem> {
        Err(StreamableHttpError::ServerDoesNotSupportSse)
    }
}
