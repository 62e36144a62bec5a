//! Lists and calls the tools of MCP (Model Context Protocol) servers, as their real clients do.
//!
//! Scenarios use this to test an MCP server that depends on Redis. It uses the client of the `rmcp`
//! crate, with a transport that sends each HTTP request through the agent.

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
    fmt,
    io::Cursor,
    sync::Arc,
};

const SESSION_HEADER: &str = "mcp-session-id";
/// The timeouts of each HTTP request. The connection pool of a server usually waits 30 seconds for
/// its database. The timeout for the answer is longer, so that the server's own error can arrive.
const MCP_TIMEOUTS: Limits = Limits { answer_ms: 45_000, ..Limits::PATIENT };
/// The number of characters that an error message quotes from the body of an answer.
const MAX_QUOTED_CHARS: usize = 200;

/// The result of calling a tool.
#[derive(Clone, Debug, PartialEq)]
pub enum ToolCallResult {
    /// The tool's answer: its structured content if there is any, and otherwise its text.
    Done(Value),
    /// The tool or the server refused the call, with this reason.
    Refused(String),
    /// No session could be opened, so the tool was not called.
    Unreached(String),
    /// No answer came, or the answer was not MCP.
    Failed(String),
}

impl fmt::Display for ToolCallResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done(answer) => write!(f, "{answer}"),
            Self::Refused(reason) => write!(f, "refused: {reason}"),
            Self::Unreached(reason) => write!(f, "no session: {reason}"),
            Self::Failed(reason) => write!(f, "no answer: {reason}"),
        }
    }
}

/// The address of a server that offers MCP over Streamable HTTP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct McpEndpoint {
    /// The URL, as `http://host:port/path`.
    pub url: String,
    /// The headers that are sent with every request.
    pub headers: BTreeMap<String, String>,
}

/// A tool that a server offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tool {
    /// The name by which the tool is called.
    pub name: String,
    /// The JSON Schema of its arguments.
    pub input_schema: Value,
}

/// The result of `tools/list`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToolListResult {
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
    ) -> Result<ToolCallResult, TrafficError> {
        let endpoint = McpEndpoint { url: url.to_owned(), headers: BTreeMap::new() };
        self.call_tool_at(&endpoint, tool, arguments).await
    }

    /// Like [`Self::call_tool`], and also sends the endpoint's headers.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn call_tool_at(
        &self,
        endpoint: &McpEndpoint,
        tool: &str,
        arguments: Value,
    ) -> Result<ToolCallResult, TrafficError> {
        let mut call = CallToolRequestParams::new(tool.to_owned());
        if let Value::Object(arguments) = arguments {
            call = call.with_arguments(arguments);
        }

        let session_result =
            self.in_session(endpoint, |peer| async move { peer.call_tool(call).await }).await?;
        let call_result = match session_result {
            Ok(call_result) => call_result,
            Err(failure) => return Ok(ToolCallResult::Unreached(failure.reason)),
        };

        Ok(match call_result {
            Ok(answer) => convert_tool_result(&answer),
            Err(ServiceError::McpError(error)) => {
                ToolCallResult::Refused(format!("{} ({})", error.message, error.code.0))
            }
            Err(error) => ToolCallResult::Failed(HttpFailure::from_request_error(error).reason),
        })
    }

    /// Asks the server for its tools.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn list_tools(&self, endpoint: &McpEndpoint) -> Result<ToolListResult, TrafficError> {
        let session_result =
            self.in_session(endpoint, |peer| async move { peer.list_all_tools().await }).await?;
        let list_result =
            session_result.and_then(|answer| answer.map_err(HttpFailure::from_request_error));

        Ok(match list_result {
            Ok(tools) => ToolListResult::Tools(tools.into_iter().map(convert_tool).collect()),
            // A status of 500 or more may pass by itself, so it counts as no answer.
            Err(HttpFailure { status: Some(status @ ..500), reason }) => {
                ToolListResult::Rejected { status, reason }
            }
            Err(failure) => ToolListResult::Unreached(failure.reason),
        })
    }

    /// Opens a session, runs `request` in it, and closes it.
    ///
    /// The outer error means that the agent is gone or that the session could not be closed. The
    /// inner error says why no session could be opened.
    async fn in_session<F: Future>(
        &self,
        endpoint: &McpEndpoint,
        request: impl FnOnce(Peer<RoleClient>) -> F,
    ) -> Result<Result<F::Output, HttpFailure>, TrafficError> {
        let config = StreamableHttpClientTransportConfig::with_uri(endpoint.url.as_str());
        let http_client = PodHttpClient { client: self.clone(), headers: endpoint.headers.clone() };
        let transport = StreamableHttpClientTransport::with_client(http_client, config);
        let description = format!("a request to {}", endpoint.url);

        // In rmcp, `serve` opens the session: it sends `initialize` to the server.
        let answer = match ClientConfig::default().serve(transport).await {
            Ok(mut session) => {
                let answer = request(session.peer().clone()).await;
                session.close().await.map_err(|error| TrafficError::Agent {
                    doing: description.clone(),
                    reason: error.to_string(),
                })?;
                Ok(answer)
            }
            Err(ClientInitializeError::TransportError { error, .. }) => {
                Err(HttpFailure::from_transport_error(error))
            }
            Err(error) => Err(HttpFailure { status: None, reason: error.to_string() }),
        };

        // If the client pod has died, rmcp sees only a failed HTTP request. Without this check,
        // that failure would be blamed on the MCP server.
        if self.has_ended() {
            return Err(TrafficError::Ended {
                doing: description,
                how: "the client pod is gone".into(),
            });
        }
        Ok(answer)
    }
}

/// Why a request got no MCP answer. It replaces rmcp's own messages, which contain the names of
/// Rust types.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{reason}")]
struct HttpFailure {
    /// The HTTP status, if a server answered.
    status: Option<u16>,
    reason: String,
}

impl HttpFailure {
    /// Describes an answer that is not MCP by its status and the start of its body.
    fn from_answer(answer: &HttpAnswer) -> Self {
        let body = String::from_utf8_lossy(&answer.body);
        let excerpt: String = body.chars().take(MAX_QUOTED_CHARS).collect();
        let words: Vec<&str> = excerpt.split_whitespace().collect();
        let reason = format!("status {}: {}", answer.status, words.join(" "));
        Self { status: Some(answer.status), reason }
    }

    fn from_transport_error(DynamicTransportError { error, .. }: DynamicTransportError) -> Self {
        match error.downcast_ref::<McpHttpError>() {
            Some(StreamableHttpError::Client(failure)) => failure.clone(),
            _ => Self { status: None, reason: error.to_string() },
        }
    }

    fn from_request_error(error: ServiceError) -> Self {
        match error {
            ServiceError::TransportSend(error) => Self::from_transport_error(error),
            other => Self { status: None, reason: other.to_string() },
        }
    }
}

fn convert_tool(tool: rmcp::model::Tool) -> Tool {
    Tool { name: tool.name.into(), input_schema: tool.input_schema.as_ref().clone().into() }
}

fn convert_tool_result(result: &CallToolResult) -> ToolCallResult {
    if result.is_error == Some(true) {
        return ToolCallResult::Refused(joined_text(result));
    }
    match &result.structured_content {
        Some(content) => ToolCallResult::Done(content.clone()),
        None => ToolCallResult::Done(joined_text(result).into()),
    }
}

/// Returns the text blocks of the result, one per line.
fn joined_text(result: &CallToolResult) -> String {
    let blocks = result.content.iter().filter_map(|block| block.as_text());
    let texts: Vec<&str> = blocks.map(|block| block.text.as_str()).collect();
    texts.join("\n")
}

/// The HTTP client for rmcp. It sends each request through the agent in the client pod, which
/// returns only complete answers and does not stream them.
#[derive(Clone)]
struct PodHttpClient {
    client: Client,
    /// Sent with every request.
    headers: BTreeMap<String, String>,
}

type McpHttpError = StreamableHttpError<HttpFailure>;

impl PodHttpClient {
    /// Sends one HTTP request of a session. It follows a redirect only to add or remove the URL's
    /// final slash.
    async fn send(
        &self,
        method: &str,
        url: &str,
        session: Option<&str>,
        headers: &HashMap<HeaderName, HeaderValue>,
        body: Vec<u8>,
    ) -> Result<HttpAnswer, McpHttpError> {
        let header_text =
            |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        let mut headers: Vec<(String, String)> =
            headers.iter().map(|(name, value)| (name.to_string(), header_text(value))).collect();
        headers.push(("Accept".into(), "application/json, text/event-stream".into()));
        if let Some(session) = session {
            headers.push((SESSION_HEADER.into(), session.into()));
        }
        headers.extend(self.headers.clone());

        let mut request = HttpRequest {
            method: method.into(),
            url: url.into(),
            headers,
            body,
            limits: MCP_TIMEOUTS,
        };
        let answer = self.exchange(&request).await?;

        // Many frameworks redirect between `/mcp` and `/mcp/`. No other redirect is followed.
        if !matches!(answer.status, 307 | 308) {
            return Ok(answer);
        }
        request.url = match url.strip_suffix('/') {
            Some(without_slash) => without_slash.to_owned(),
            None => format!("{url}/"),
        };
        self.exchange(&request).await
    }

    /// Sends the request once through the agent, without following redirects.
    async fn exchange(&self, request: &HttpRequest) -> Result<HttpAnswer, McpHttpError> {
        let reason = match self.client.http(request).await {
            Ok(Ok(answer)) => return Ok(answer),
            // No complete answer came from the server.
            Ok(Err(reason)) => reason,
            // The agent is gone.
            Err(error) => error.to_string(),
        };
        Err(StreamableHttpError::Client(HttpFailure { status: None, reason }))
    }
}

fn header<'answer>(answer: &'answer HttpAnswer, name: &str) -> Option<&'answer str> {
    answer
        .headers
        .iter()
        .find(|(header_name, _)| header_name == name)
        .map(|(_, value)| value.as_str())
}

impl StreamableHttpClient for PodHttpClient {
    type Error = HttpFailure;

    async fn post_message(
        &self,
        uri: Arc<str>,
        message: ClientJsonRpcMessage,
        session_id: Option<Arc<str>>,
        _auth_header: Option<String>,
        headers: HashMap<HeaderName, HeaderValue>,
    ) -> Result<StreamableHttpPostResponse, McpHttpError> {
        let body = serde_json::to_vec(&message)?;
        let answer = self.send("POST", &uri, session_id.as_deref(), &headers, body).await?;

        let new_session_id = header(&answer, SESSION_HEADER).map(ToOwned::to_owned);
        match answer.status {
            // A message that needs no reply, such as a notification, is only confirmed.
            202 | 204 => return Ok(StreamableHttpPostResponse::Accepted),
            200 if matches!(message, ClientJsonRpcMessage::Notification(_)) => {
                return Ok(StreamableHttpPostResponse::Accepted);
            }
            404 if session_id.is_some() => return Err(StreamableHttpError::SessionExpired),
            _ => {}
        }

        let content_type = header(&answer, "content-type").unwrap_or_default();
        if content_type.starts_with("text/event-stream") {
            // rmcp expects a stream of events, so the complete body becomes a stream of one chunk.
            let body = stream::once(async { Ok::<_, !>(Cursor::new(answer.body)) });
            let events = SseStream::from_bytes_stream(Box::pin(body)).boxed();
            return Ok(StreamableHttpPostResponse::Sse(events, new_session_id));
        }

        // These statuses mean wrong credentials (401, 403), a wrong path (404) or a wrong `Host`
        // header (421). They are failures even if the body is a JSON-RPC message.
        let is_rejected = matches!(answer.status, 401 | 403 | 404 | 421);
        match serde_json::from_slice::<ServerJsonRpcMessage>(&answer.body) {
            Ok(reply) if !is_rejected => {
                Ok(StreamableHttpPostResponse::Json(reply, new_session_id))
            }
            _ => Err(StreamableHttpError::Client(HttpFailure::from_answer(&answer))),
        }
    }

    async fn delete_session(
        &self,
        uri: Arc<str>,
        session_id: Arc<str>,
        _auth_header: Option<String>,
        headers: HashMap<HeaderName, HeaderValue>,
    ) -> Result<(), McpHttpError> {
        self.send("DELETE", &uri, Some(&session_id), &headers, Vec::new()).await.map(drop)
    }

    /// Opens no stream for messages that the server sends on its own. That stream is optional for a
    /// client.
    async fn get_stream(
        &self,
        _uri: Arc<str>,
        _session_id: Option<Arc<str>>,
        _last_event_id: Option<String>,
        _auth_header: Option<String>,
        _headers: HashMap<HeaderName, HeaderValue>,
    ) -> Result<BoxStream<'static, Result<Sse, SseError>>, McpHttpError> {
        Err(StreamableHttpError::ServerDoesNotSupportSse)
    }
}
