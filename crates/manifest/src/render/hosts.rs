//! Remembers which hosts Helm and kustomize cannot reach, so that a run waits for each of them only
//! once.

use super::program::TIMED_OUT;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock, PoisonError},
};
use tokio::sync::OnceCell;

/// Set by the first request to a host: why the host is unreachable, or `None` if it is reachable.
type OutageCell = OnceCell<Option<String>>;

/// The outcome of the first request to each scheme and host.
static OUTAGES: Mutex<BTreeMap<String, Arc<OutageCell>>> = Mutex::new(BTreeMap::new());

/// Why the name server did not answer, if a request showed that.
static DNS_OUTAGE: OnceLock<String> = OnceLock::new();

/// The messages with which git, ssh and gateways report a host that does not answer.
const NO_ANSWER_MESSAGES: [&str; 6] = [
    "Could not resolve host",
    "Failed to connect",
    "ssh: connect to host",
    "Bad Gateway",
    "Service Unavailable",
    "Gateway Timeout",
];

/// Why a request failed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RequestFailure {
    /// The host is unreachable. The message has the host, the reason and the remedy.
    OutOfReach(String),
    /// Any other failure, with the program's own error. The error may hold secrets.
    Refused(String),
}

/// Makes a request, unless the host of `url` is known to be unreachable. Other requests to that
/// host wait for the first one.
pub(crate) async fn request_if_reachable<T>(
    url: &str,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, RequestFailure> {
    let (scheme, host) = scheme_and_host(url);
    let host_outage = outage_cell(scheme, host);

    // The first request to a host doubles as the probe. `get_or_init` runs `probe` only for that
    // request, which then leaves its response in `probe_response`.
    let mut request = Box::pin(request);
    let mut probe_response = None;
    let probe = async {
        let response = probe_response.insert(request.as_mut().await);
        outage_reason(host, response.as_ref().err()?)
    };
    if let Some(reason) = host_outage.get_or_init(|| probe).await {
        return Err(RequestFailure::OutOfReach(format!(
            "{host} is out of reach ({reason}); check the address, the network and HTTPS_PROXY"
        )));
    }

    let response = match probe_response {
        Some(response) => response,
        // An earlier request has shown that the host is reachable, so this one has not run yet.
        None => request.await,
    };
    response.map_err(RequestFailure::Refused)
}

fn outage_cell(scheme: &str, host: &str) -> Arc<OutageCell> {
    let mut outages = OUTAGES.lock().unwrap_or_else(PoisonError::into_inner);
    Arc::clone(outages.entry(format!("{scheme} {host}")).or_default())
}

/// Like [`request_if_reachable`], for a request that Helm makes.
///
/// If the name server is down, Helm would wait for it once for each host. So after the first such
/// failure, Helm is started only for hosts that this machine still resolves, for example through
/// `/etc/hosts`.
pub(crate) async fn helm_request_if_reachable<T>(
    url: &str,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, RequestFailure> {
    let (scheme, host) = scheme_and_host(url);
    // A local lookup proves nothing if a proxy or a Helm plugin (as for `s3://`) makes the request,
    // or if the host is an IPv6 address.
    let is_plugin_scheme = !["http", "https", "oci"].contains(&scheme);
    let is_ipv6_address = host.starts_with('[');
    if has_proxy() || is_plugin_scheme || is_ipv6_address {
        return request_if_reachable(url, request).await;
    }

    let host_resolves = async { tokio::net::lookup_host((without_port(host), 0)).await.is_ok() };
    request_if_reachable(url, request_unless_dns_is_down(&DNS_OUTAGE, host, host_resolves, request))
        .await
}

fn has_proxy() -> bool {
    ["HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"]
        .iter()
        .any(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()))
}

/// Makes a request, and records in `dns_outage` if the name server did not answer. After that, a
/// request to a host that does not resolve is skipped and fails with the recorded error.
async fn request_unless_dns_is_down<T>(
    dns_outage: &OnceLock<String>,
    host: &str,
    host_resolves: impl Future<Output = bool>,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    if let Some(reason) = dns_outage.get()
        && !host_resolves.await
    {
        // This imitates Helm's own error, so that `outage_reason` recognizes it.
        return Err(format!("Get \"https://{host}\": dial tcp: lookup: {reason}"));
    }

    let response = request.await;
    if let Err(error) = &response
        && let Some(reason) = dns_outage_reason(host, error)
    {
        dns_outage.get_or_init(|| reason);
    }
    response
}

/// Returns the reason if an error says that the name server did not answer.
fn dns_outage_reason(host: &str, error: &str) -> Option<String> {
    let reason = outage_reason(host, error)?;
    // `no such host` is an answer, so the name server works.
    let is_dns_outage = error.contains("dial tcp: lookup ") && reason != "no such host";
    is_dns_outage.then_some(reason)
}

/// Returns the scheme of a URL, and its host with the port. Git also accepts `user@host:path` and
/// `host/path`.
fn scheme_and_host(url: &str) -> (&str, &str) {
    let default_scheme = if url.contains('@') { "ssh" } else { "https" };
    let (scheme, rest) = url.split_once("://").unwrap_or((default_scheme, url));
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    match host.rsplit_once(':') {
        // In `git@github.com:org/repo`, the colon begins a path and not a port.
        Some((name, suffix)) if suffix.parse::<u16>().is_err() => (scheme, name),
        _ => (scheme, host),
    }
}

fn without_port(host: &str) -> &str {
    host.split(':').next().unwrap_or_default()
}

/// Returns the reason if an error says that this host does not answer. The error may be about
/// another host, because a chart index may name an archive there.
fn outage_reason(host: &str, error: &str) -> Option<String> {
    if let Some(cause) = go_request_failure(host, error) {
        return Some(cause.to_owned());
    }
    if error.contains(without_port(host))
        && let Some(message) =
            NO_ANSWER_MESSAGES.into_iter().find(|message| error.contains(message))
    {
        return Some(message.to_owned());
    }
    error.contains(TIMED_OUT).then(|| "timeout".to_owned())
}

/// Returns the cause from `Get "URL": step: cause`, if the URL is on this host. That is how Go
/// reports a request without a response.
fn go_request_failure<'e>(host: &str, error: &'e str) -> Option<&'e str> {
    for method in ["Get \"", "Head \""] {
        let Some((_, request)) = error.split_once(method) else { continue };
        let Some((url, rest)) = request.split_once("\": ") else { continue };
        let (_, request_host) = scheme_and_host(url);
        if request_host.ends_with(host) {
            let steps_and_cause = rest.split(['\n', '\'', '"']).next()?;
            return steps_and_cause.rsplit(": ").next();
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rstest::rstest;

    #[rstest]
    #[case::oci(
        r#"on source: Get "https://a.example/v2/b": dial tcp: lookup a.example: no such host"#,
        Some("no such host")
    )]
    #[case::kustomize(
        r#"err='from 'https://a.example/b': Get "https://a.example/b": EOF': failed to run"#,
        Some("EOF")
    )]
    #[case::git(
        "fatal: unable to access 'https://a.example/b/': Could not resolve host: a.example",
        Some("Could not resolve host")
    )]
    #[case::gateway(
        "failed to fetch https://a.example/index.yaml : 502 Bad Gateway",
        Some("Bad Gateway")
    )]
    #[case::another_host(r#"Get "https://b.example/a.example.tgz": EOF"#, None)]
    #[case::no_such_chart("failed to fetch https://a.example/index.yaml : 404 Not Found", None)]
    #[case::no_login(
        r#"GET "https://a.example/v2/b": response status code 401: unauthorized"#,
        None
    )]
    fn only_a_host_without_an_answer_is_out_of_reach(
        #[case] error: &str,
        #[case] reason: Option<&str>,
    ) {
        assert_eq!(outage_reason("a.example", error).as_deref(), reason);
    }

    #[rstest]
    #[case::no_name_server(
        "lookup a.example on 192.0.2.1:53: read udp: i/o timeout",
        false,
        Some("i/o timeout")
    )]
    #[case::a_host_of_this_machine(
        "lookup a.example on 192.0.2.1:53: read udp: i/o timeout",
        true,
        None
    )]
    #[case::one_unknown_name("lookup a.example: no such host", false, None)]
    #[case::one_closed_port("connect: connection refused", false, None)]
    #[tokio::test]
    async fn helm_is_skipped_only_without_a_name_server(
        #[case] first: &str,
        #[case] resolves: bool,
        #[case] reason: Option<&str>,
    ) {
        let (known, error) = (
            OnceLock::new(),
            Err::<(), _>(format!("Get \"https://a.example/index.yaml\": dial tcp: {first}")),
        );
        assert_eq!(
            request_unless_dns_is_down(&known, "a.example", async { false }, async {
                error.clone()
            })
            .await,
            error
        );
        let second =
            request_unless_dns_is_down(&known, "b.example", async { resolves }, async { Ok(()) })
                .await;
        assert_eq!(
            second.err().map(|error| outage_reason("b.example", &error).unwrap()).as_deref(),
            reason
        );
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn a_host_has_no_login_and_no_path(
            start in "(oci://|https://)?([a-z]{1,4}(:[a-z@]{1,4})?@)?",
            host in "[a-z]{1,4}\\.example(:8[0-9]{2})?",
            path in "([/:][a-z]{1,4}/[a-z@:?=]{0,6})?",
        ) {
            let url = format!("{start}{host}{path}");
            prop_assert_eq!(scheme_and_host(&url).1, host);
        }
    }
}
