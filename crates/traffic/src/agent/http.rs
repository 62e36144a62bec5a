//! Sends the HTTP requests of scenario steps to servers in the cluster.
//!
//! A request has its own connection, unless it is one of a series. TLS and redirects are not
//! supported. This is part of the agent.

use super::{
    confinement,
    lookups::RecentLookups,
    wire::{Bytes, HttpCall, RecordBody},
};
use anyhow::{Context as _, anyhow, ensure};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Request, Response, Uri, body::Incoming, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use redis_conformance_base::wait::pause;
use std::{
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, lookup_host},
    time::timeout,
};
use tokio_util::task::AbortOnDropHandle;

/// A longer response body is an error, so that it is not kept in memory.
const MAX_BODY_BYTES: usize = 16 * 1024 * 1024;
const DEFAULT_PORT: u16 = 80;
/// How long a connection takes further requests of a series. A Service chooses a pod for each
/// connection, so a lasting one would hide a broken pod behind one that works.
const CONNECTION_LIFETIME: Duration = Duration::from_millis(40);

/// The goal of the first stage of a request; see [`within`]. The driver knows from the resulting
/// error "not connected" that a request was not sent.
pub(super) const CONNECTED: &str = "connected";

type RequestBody = Full<hyper::body::Bytes>;

/// An open connection to an HTTP server.
struct Connection {
    sender: http1::SendRequest<RequestBody>,
    /// When it takes no more requests.
    expires: Instant,
    /// The task that reads and writes the socket.
    _io: AbortOnDropHandle<hyper::Result<()>>,
}

impl Connection {
    async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> anyhow::Result<Self> {
        // Some small servers treat header names as case-sensitive.
        let (sender, io) =
            http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream)).await?;
        let expires = Instant::now() + CONNECTION_LIFETIME;
        Ok(Self { sender, expires, _io: AbortOnDropHandle::new(tokio::spawn(io)) })
    }

    /// Sends the request and reads the whole response.
    async fn exchange(&mut self, request: Request<RequestBody>) -> anyhow::Result<RecordBody> {
        read_response(self.sender.send_request(request).await?).await
    }
}

/// What the requests of a series share.
#[derive(Clone, Default)]
pub(super) struct SeriesState {
    idle: IdleConnections,
    lookups: RecentLookups,
}

/// The connections that wait for another request, each with its server's `host:port`.
#[derive(Clone, Default)]
struct IdleConnections(Arc<Mutex<Vec<(String, Connection)>>>);

impl IdleConnections {
    fn take(&self, address: &str) -> Option<Connection> {
        self.close_expired();
        let mut idle = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let index = idle
            .iter()
            .position(|(server, connection)| server == address && connection.sender.is_ready())?;
        Some(idle.swap_remove(index).1)
    }

    fn keep(&self, address: String, connection: Connection) {
        if Instant::now() < connection.expires {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).push((address, connection));
        }
    }

    fn close_expired(&self) {
        let now = Instant::now();
        let mut idle = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|(_, connection)| now < connection.expires);
    }

    /// Sees to it that a new connection does not stay open for good. That could keep its server
    /// from shutting down.
    async fn close_when_expired(self) {
        pause(CONNECTION_LIFETIME).await;
        self.close_expired();
    }
}

/// Sends the request. Returns an `http` record, or a `failed` record for an error.
pub(super) async fn call(call: HttpCall, series: &SeriesState) -> RecordBody {
    match connect_and_exchange(&call, series).await {
        Ok(record) => record,
        Err(error) => {
            RecordBody::Failed { reason: format!("{} {}: {error:#}", call.method, call.url) }
        }
    }
}

async fn connect_and_exchange(call: &HttpCall, series: &SeriesState) -> anyhow::Result<RecordBody> {
    let (address, request) = build_request(call)?;

    let reused = if call.keep_alive { series.idle.take(&address) } else { None };
    let mut connection = match reused {
        Some(connection) => connection,
        None => {
            let lookups = call.keep_alive.then_some(&series.lookups);
            let connection = open(&address, lookups, call.limits.connect_timeout()).await?;
            tokio::spawn(series.idle.clone().close_when_expired());
            connection
        }
    };

    let record =
        within(call.limits.reply_timeout(), "answered", connection.exchange(request)).await?;
    if call.keep_alive {
        series.idle.keep(address, connection);
    }
    Ok(record)
}

async fn open(
    address: &str,
    lookups: Option<&RecentLookups>,
    limit: Duration,
) -> anyhow::Result<Connection> {
    let stream = within(limit, CONNECTED, connect(address, lookups)).await?;
    confinement::require_own_address(stream.peer_addr()?).await.map_err(anyhow::Error::msg)?;
    Connection::over(stream).await
}

async fn connect(address: &str, lookups: Option<&RecentLookups>) -> anyhow::Result<TcpStream> {
    let candidates = match lookups {
        Some(lookups) => lookups.get_or(address, look_up(address)).await?,
        None => look_up(address).await?,
    };
    Ok(TcpStream::connect(candidates.as_slice()).await?)
}

async fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    let candidates: Vec<_> = lookup_host(address).await?.collect();
    confinement::report_unknown(address, &candidates).await;
    Ok(candidates)
}

/// Returns the server's `host:port` and the request to send there.
fn build_request(call: &HttpCall) -> anyhow::Result<(String, Request<RequestBody>)> {
    let url: Uri = escape_url(&call.url).parse()?;
    ensure!(url.scheme_str() == Some("http"), "only http:// is supported");
    let authority = url.authority().context("the URL has no host")?;
    let address = format!("{}:{}", authority.host(), authority.port_u16().unwrap_or(DEFAULT_PORT));

    let mut builder = Request::builder()
        .method(call.method.as_str())
        .uri(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(header::CONTENT_LENGTH, call.body.0.len());
    if !call.keep_alive {
        builder = builder.header(header::CONNECTION, "close");
    }
    let has_host_header = call.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host"));
    if !has_host_header {
        builder = builder.header(header::HOST, authority.as_str());
    }
    for (name, value) in &call.headers {
        builder = builder.header(name, value);
    }

    Ok((address, builder.body(call.body.0.clone().into())?))
}

/// Percent-encodes characters that a URI must not contain. Feature files have URLs as people type
/// them, for example with JSON in the query.
fn escape_url(url: &str) -> String {
    let mut escaped = url.to_owned();
    for character in [' ', '"', '<', '>', '`'] {
        escaped = escaped.replace(character, &format!("%{:02X}", u32::from(character)));
    }
    escaped
}

async fn read_response(response: Response<Incoming>) -> anyhow::Result<RecordBody> {
    let (head, body) = response.into_parts();
    let body = Limited::new(body, MAX_BODY_BYTES)
        .collect()
        .await
        .map_err(anyhow::Error::from_boxed)?
        .to_bytes();

    let mut headers = Vec::new();
    for (name, value) in &head.headers {
        headers.push((name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned()));
    }
    Ok(RecordBody::Http { status: head.status.as_u16(), headers, body: Bytes(body.into()) })
}

/// Runs `work` with a timeout. Every error begins with "not" and `goal`, as in "not answered".
async fn within<T>(
    limit: Duration,
    goal: &str,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    timeout(limit, work)
        .await
        .map_err(|_| anyhow!("not {goal} within {limit:?}"))?
        .with_context(|| format!("not {goal}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    async fn answered_with(answer: &str, closes: bool) -> anyhow::Result<RecordBody> {
        let (client, mut server) = tokio::io::duplex(1024);
        let serve = async {
            server.read_u8().await.expect("a request");
            server.write_all(answer.as_bytes()).await.expect("room for the answer");
            if closes {
                server.shutdown().await.expect("an open connection");
            }
        };
        let mut connection = Connection::over(client).await?;
        let exchange = connection.exchange(Request::default());
        tokio::join!(within(Duration::from_secs(30), "answered", exchange), serve).0
    }

    #[tokio::test]
    async fn an_idle_connection_serves_its_own_server_until_it_expires() {
        let (client, _server) = tokio::io::duplex(1024);
        let mut connection = Connection::over(client).await.expect("a connection");
        connection.sender.ready().await.expect("an open connection");
        connection.expires += Duration::from_secs(600);

        let idle = IdleConnections::default();
        idle.keep("shop:80".into(), connection);
        assert!(idle.take("other:80").is_none());
        let mut connection = idle.take("shop:80").expect("the idle connection");

        connection.expires = Instant::now();
        idle.keep("shop:80".into(), connection);
        assert!(idle.take("shop:80").is_none());
    }

    #[test]
    fn a_url_may_have_signs_that_need_escapes() {
        let (url, limits) = (r#"http://shop/find?q={"a": 1}"#.into(), Default::default());
        let (address, request) = build_request(&HttpCall {
            method: "GET".into(),
            url,
            headers: Vec::new(),
            body: Bytes(Vec::new()),
            limits,
            keep_alive: false,
        })
        .unwrap();
        assert_eq!(
            (address.as_str(), request.uri().to_string().as_str()),
            ("shop:80", "/find?q={%22a%22:%201}")
        );
    }

    #[rstest]
    #[case::length_and_stays_open(
        "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi",
        false,
        200,
        "hi"
    )]
    #[case::until_closed("HTTP/1.0 404 Not Found\r\n\r\nno", true, 404, "no")]
    #[case::chunked(
        "HTTP/1.1 202 Accepted\r\nTransfer-Encoding: \
         chunked\r\n\r\n2\r\nhi\r\n1;x\r\n!\r\n0\r\n\r\n",
        false,
        202,
        "hi!"
    )]
    #[tokio::test]
    async fn an_answer_is_read_whole(
        #[case] answer: &str,
        #[case] closes: bool,
        #[case] status: u16,
        #[case] body: &str,
    ) {
        match answered_with(answer, closes).await {
            Ok(RecordBody::Http { status: got, body: Bytes(bytes), .. }) => {
                assert_eq!((got, bytes), (status, body.as_bytes().to_vec()));
            }
            other => panic!("{other:?}"),
        }
    }

    #[rstest]
    #[case("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nhi")]
    #[case("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n")]
    #[case("+PONG\r\n")]
    #[case("")]
    #[tokio::test]
    async fn a_cut_or_foreign_answer_is_an_error(#[case] answer: &str) {
        let error = answered_with(answer, true).await.expect_err("no answer");
        assert!(format!("{error:#}").starts_with("not answered: "), "{error:#}");
    }
}
