//! The backend of the example MCP server `minio`. Each tenant has an account at an S3-compatible
//! object store, and the server's tool lists the buckets of that account.

use super::{Backend, exposed};
use crate::mcp::object_store::signature::S3Account;
use anyhow::{Context as _, bail};
use axum::body::Body;
use http::{Request, StatusCode, Uri, header::HOST};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use redis_conformance_base::time::written;
use rmcp::schemars::{self, JsonSchema};
use secrecy::{ExposeSecret as _, SecretString};
use serde::{Deserialize, Serialize};
use std::time::{Duration, SystemTime};
use tokio::{net::TcpStream, time::timeout};

const TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for the names of a thousand buckets, which is the limit for an account.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Lists the buckets in a tenant's object store.
pub(crate) struct Minio;

/// What a tenant is registered with.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct MinioParameters {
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

/// Everything needed to send a request for a tenant. Each request opens a new connection.
#[derive(Clone)]
pub(crate) struct MinioClient {
    /// The object store's `host` or `host:port`.
    authority: String,
    parameters: MinioParameters,
}

impl Backend for Minio {
    type Parameters = MinioParameters;
    type Pool = MinioClient;

    const TOOL_NAME: &'static str = "list_buckets";
    const TOOL_DESCRIPTION: &'static str = "Names the buckets of a tenant.";

    fn tenant(parameters: &MinioParameters) -> &str {
        &parameters.tenant_id
    }

    fn open(parameters: &MinioParameters) -> anyhow::Result<MinioClient> {
        let endpoint: Uri = parameters.endpoint.parse().context("the endpoint is no address")?;
        match (endpoint.scheme_str(), endpoint.authority()) {
            (Some("http"), Some(authority)) => {
                Ok(MinioClient { authority: authority.to_string(), parameters: parameters.clone() })
            }
            _ => bail!("the endpoint must be http://HOST:PORT"),
        }
    }

    async fn work(client: &MinioClient) -> anyhow::Result<Vec<String>> {
        timeout(TIMEOUT, client.list_buckets())
            .await
            .with_context(|| format!("no answer within {TIMEOUT:?}"))?
    }
}

impl MinioClient {
    async fn list_buckets(&self) -> anyhow::Result<Vec<String>> {
        let authority = &self.authority;
        let address =
            if authority.contains(':') { authority.clone() } else { format!("{authority}:80") };
        let stream = TcpStream::connect(address).await?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // The task ends when `sender` is dropped. An error in it also fails the request.
        tokio::spawn(connection);

        let request = self.signed_request()?;
        let response = sender.send_request(request).await?;
        let status = response.status();
        let body = Body::new(response.into_body());
        let bytes = axum::body::to_bytes(body, MAX_RESPONSE_BYTES).await?;
        let xml = String::from_utf8_lossy(&bytes);

        if status != StatusCode::OK {
            let message = element_texts(&xml, "Message").into_iter().next().unwrap_or_default();
            bail!("the store answers {status}: {message}");
        }
        // Only buckets have a `Name`. The owner has a `DisplayName`.
        Ok(element_texts(&xml, "Name"))
    }

    /// Builds the request that lists all buckets, signed with the tenant's keys.
    fn signed_request(&self) -> anyhow::Result<Request<Body>> {
        let mut request =
            Request::get("/").header(HOST, self.authority.as_str()).body(Body::empty())?;
        let account = S3Account {
            access_key_id: self.parameters.access_key.expose_secret(),
            secret: self.parameters.secret_key.expose_secret(),
        };

        let method = request.method().clone();
        let uri = request.uri().clone();
        // `written` formats a time as `strftime` does.
        let now = written(SystemTime::now(), "%Y%m%dT%H%M%SZ");
        account.sign(&method, &uri, request.headers_mut(), &now)?;
        Ok(request)
    }
}

/// Returns the text of each XML element with this name. Nothing is unescaped, because bucket names
/// have no characters that XML escapes.
fn element_texts(xml: &str, name: &str) -> Vec<String> {
    let start_tag = format!("<{name}>");
    xml.split(start_tag.as_str())
        .skip(1)
        .filter_map(|after_tag| after_tag.split('<').next())
        .map(ToOwned::to_owned)
        .collect()
}
