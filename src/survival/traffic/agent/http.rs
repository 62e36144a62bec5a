//! HTTP requests of steps to servers in the cluster: one per connection, without TLS or redirects.

use super::wire::{Bytes, HttpCall, What};
use anyhow::{Context as _, anyhow, ensure};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Request, Uri, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use std::time::Duration;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};

/// A longer answer is refused rather than kept in memory.
const LONGEST: usize = 16 * 1024 * 1024;

pub(super) const CONNECTED: &str = "connected";

type Body = Full<hyper::body::Bytes>;

/// Makes the call. An error becomes a `failed` record.
pub(super) async fn call(call: HttpCall) -> What {
    let answer = async {
        let (address, request) = request(&call)?;
        let stream = within(call.limits.connect(), CONNECTED, async {
            Ok(TcpStream::connect(address).await?)
        })
        .await?;
        within(call.limits.answer(), "answered", exchange(stream, request)).await
    };
    answer.await.unwrap_or_else(|error| What::Failed {
        reason: format!("{} {}: {error:#}", call.method, call.url),
    })
}

/// The server's address and the request.
fn request(call: &HttpCall) -> anyhow::Result<(String, Request<Body>)> {
    // Features hold URLs as people type them, such as a query with JSON.
    let escaped = [' ', '"', '<', '>', '`'].iter().fold(call.url.clone(), |url, sign| {
        url.replace(*sign, &format!("%{:02X}", u32::from(*sign)))
    });
    let url: Uri = escaped.parse()?;
    ensure!(url.scheme_str() == Some("http"), "only http:// is supported");
    let authority = url.authority().context("the URL has no host")?;
    let mut request = Request::builder()
        .method(call.method.as_str())
        .uri(url.path_and_query().map_or("/", |path| path.as_str()));
    request = request
        .header(header::CONNECTION, "close")
        .header(header::CONTENT_LENGTH, call.body.0.len());
    if !call.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host")) {
        request = request.header(header::HOST, authority.as_str());
    }
    let request =
        call.headers.iter().fold(request, |request, (name, value)| request.header(name, value));
    Ok((
        format!("{}:{}", authority.host(), authority.port_u16().unwrap_or(80)),
        request.body(call.body.0.clone().into())?,
    ))
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Body>,
) -> anyhow::Result<What> {
    // Some small servers compare header names by case.
    let (mut sender, connection) =
        http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream)).await?;
    // The connection ends when the sender is dropped, and its errors reach the response too.
    let answer = async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, LONGEST)
            .collect()
            .await
            .map_err(anyhow::Error::from_boxed)?
            .to_bytes();
        let headers = head.headers.iter().map(|(name, value)| {
            (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned())
        });
        Ok(What::Http {
            status: head.status.as_u16(),
            headers: headers.collect(),
            body: Bytes(body.into()),
        })
    };
    tokio::join!(answer, connection).0
}

async fn within<T>(
    limit: Duration,
    what: &str,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    timeout(limit, work)
        .await
        .map_err(|_| anyhow!("not {what} within {limit:?}"))?
        .with_context(|| format!("not {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    async fn answered_with(answer: &str, closes: bool) -> anyhow::Result<What> {
        let (client, mut server) = tokio::io::duplex(1024);
        let serve = async {
            server.read_u8().await.expect("a request");
            server.write_all(answer.as_bytes()).await.expect("room for the answer");
            if closes {
                server.shutdown().await.expect("an open connection");
            }
        };
        tokio::join!(
            within(Duration::from_secs(30), "answered", exchange(client, Request::default())),
            serve
        )
        .0
    }

    #[test]
    fn a_url_may_have_signs_that_need_escapes() {
        let (url, limits) = (r#"http://shop/find?q={"a": 1}"#.into(), Default::default());
        let (address, request) = request(&HttpCall {
            method: "GET".into(),
            url,
            headers: Vec::new(),
            body: Bytes(Vec::new()),
            limits,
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
            Ok(What::Http { status: got, body: Bytes(bytes), .. }) => {
                assert_eq!((got, bytes), (status, body.as_bytes().to_vec()))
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
