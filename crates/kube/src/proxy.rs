//! Builds a client that reaches the API server through an HTTP or SOCKS5 proxy.
//!
//! The proxy features of the `kube` crate stay off. With them, it refuses values of `NO_PROXY` that
//! kubectl accepts, such as one with a trailing comma.

use anyhow::Context as _;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderValue, Uri};
use hyper_util::{
    client::legacy::{
        self,
        connect::{
            Connection, HttpConnector,
            proxy::{SocksV5, Tunnel},
        },
    },
    rt::TokioExecutor,
};
use kube::{
    Client, Config,
    client::{ConfigExt as _, retry::RetryPolicy},
};
use percent_encoding::percent_decode_str;
use tower::{BoxError, Service, ServiceBuilder, retry::RetryLayer};

/// Returns a client that connects through the proxy at `address`. No error quotes that address,
/// because it may hold a password.
pub(super) fn client(address: &str, config: &Config) -> anyhow::Result<Client> {
    let scheme = if address.contains("://") { "" } else { "http://" };
    let proxy: Uri =
        format!("{scheme}{address}").parse().context("the proxy's address is no URL")?;
    let login = login(&proxy);

    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_connect_timeout(config.connect_timeout);

    match proxy.scheme_str().unwrap_or_default() {
        "http" => {
            let mut tunnel = Tunnel::new(proxy, connector);
            if let Some((user, password)) = login {
                let encoded = STANDARD.encode(format!("{user}:{password}"));
                tunnel = tunnel.with_auth(HeaderValue::try_from(format!("Basic {encoded}"))?);
            }
            client_over(tunnel, config)
        }
        "socks5" | "socks5h" => {
            let mut socks = SocksV5::new(proxy, connector);
            if let Some((user, password)) = login {
                socks = socks.with_auth(user, password);
            }
            client_over(socks, config)
        }
        other => anyhow::bail!(
            "a proxy with {other}:// is not supported; use one with http:// or socks5://, or add \
             the API server to NO_PROXY"
        ),
    }
}

/// Returns the user and the password in the proxy's address.
fn login(proxy: &Uri) -> Option<(String, String)> {
    let (login, _host) = proxy.authority()?.as_str().rsplit_once('@')?;
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    Some((decode(user), decode(password)))
}

fn client_over<C>(connector: C, config: &Config) -> anyhow::Result<Client>
where
    C: Service<Uri> + Clone + Send + Sync + 'static,
    C::Response: Connection + hyper::rt::Read + hyper::rt::Write + Send + Unpin + 'static,
    C::Future: Send + 'static,
    C::Error: Into<BoxError>,
{
    let connector = config.rustls_https_connector_with_connector(connector)?;
    let retries = config.default_retry.then(|| RetryLayer::new(RetryPolicy::server_retry()));
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .option_layer(retries)
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(legacy::Client::builder(TokioExecutor::new()).build(connector));
    Ok(Client::new(service, &config.default_namespace))
}
