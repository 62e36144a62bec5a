//! Tenants with an account at an object store each, as MinIO and S3 have them.

use super::{Backend, exposed};
use crate::{base::time::written, systems::mcp::object_store::signature::Account};
use anyhow::{Context as _, bail};
use axum::body::Body;
use http::{Request, StatusCode, Uri, header::HOST};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rmcp::schemars::{self, JsonSchema};
use secrecy::{ExposeSecret as _, SecretString};
use serde::{Deserialize, Serialize};
use std::time::{Duration, SystemTime};
use tokio::{net::TcpStream, time::timeout};

const TIMEOUT: Duration = Duration::from_secs(5);
/// More than the names of a thousand buckets take, as many as an account may have.
const LONGEST: usize = 1 << 20;

/// The server called `minio`.
pub(crate) struct Minio;

/// What a tenant is registered with.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Parameters {
    tenant_id: String,
    /// `http://host:port`.
    endpoint: String,
    #[serde(serialize_with = "exposed")]
    #[schemars(with = "String")]
    access_key: SecretString,
    #[serde(serialize_with = "exposed")]
    #[schemars(with = "String")]
    secret_key: SecretString,
}

impl Backend for Minio {
    type Parameters = Parameters;
    /// Where the tenant's store is, and with what to sign there.
    type Pool = (String, Parameters);
    const TOOL: (&'static str, &'static str) = ("list_buckets", "Names the buckets of a tenant.");

    fn tenant(parameters: &Parameters) -> &str {
        &parameters.tenant_id
    }

    fn open(parameters: &Parameters) -> anyhow::Result<Self::Pool> {
        let address: Uri = parameters.endpoint.parse().context("the endpoint is no address")?;
        match (address.scheme_str(), address.authority()) {
            (Some("http"), Some(authority)) => Ok((authority.to_string(), parameters.clone())),
            _ => bail!("the endpoint must be http://HOST:PORT"),
        }
    }

    async fn work((authority, parameters): &Self::Pool) -> anyhow::Result<Vec<String>> {
        timeout(TIMEOUT, buckets(authority, parameters))
            .await
            .with_context(|| format!("no answer within {TIMEOUT:?}"))?
    }
}

async fn buckets(authority: &str, parameters: &Parameters) -> anyhow::Result<Vec<String>> {
    let address =
        if authority.contains(':') { authority.to_owned() } else { format!("{authority}:80") };
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(TcpStream::connect(address).await?)).await?;
    // It ends with its sender; what goes wrong also fails the request.
    tokio::spawn(connection);
    let mut request = Request::get("/").header(HOST, authority).body(Body::empty())?;
    let account = Account {
        name: parameters.access_key.expose_secret(),
        secret: parameters.secret_key.expose_secret(),
    };
    let (method, uri) = (request.method().clone(), request.uri().clone());
    account.sign(
        &method,
        &uri,
        request.headers_mut(),
        &written(SystemTime::now(), "%Y%m%dT%H%M%SZ"),
    )?;
    let answer = sender.send_request(request).await?;
    let status = answer.status();
    let body = axum::body::to_bytes(Body::new(answer.into_body()), LONGEST).await?;
    let text = String::from_utf8_lossy(&body);
    if status != StatusCode::OK {
        bail!(
            "the store answers {status}: {}",
            elements(&text, "Message").next().unwrap_or_default()
        );
    }
    // The owner has a `DisplayName`; buckets alone have a `Name`.
    Ok(elements(&text, "Name").map(ToOwned::to_owned).collect())
}

/// What stands in each element of that name; names of buckets have no letters that XML would write otherwise.
fn elements<'a>(xml: &'a str, name: &str) -> impl Iterator<Item = &'a str> {
    let begin = format!("<{name}>");
    let parts: Vec<&str> = xml.split(begin.as_str()).skip(1).collect();
    parts.into_iter().filter_map(|part| part.split('<').next())
}
