//! Remembers which hosts Helm and kustomize cannot reach, so that a run waits for each of them
//! once.

use super::program::TIMED_OUT;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock, PoisonError},
};
use tokio::sync::OnceCell;

/// By origin: why it is out of reach, if the first request showed that.
type Outages = BTreeMap<String, Arc<OnceCell<Option<String>>>>;
static OUTAGES: Mutex<Outages> = Mutex::new(BTreeMap::new());

/// Why the name server did not answer, if a request showed that.
static DNS_OUTAGE: OnceLock<String> = OnceLock::new();

/// How git, ssh and gateways report a host that does not answer.
const NO_ANSWER: [&str; 6] = [
    "Could not resolve host",
    "Failed to connect",
    "ssh: connect to host",
    "Bad Gateway",
    "Service Unavailable",
    "Gateway Timeout",
];

/// Why a request failed.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::manifest) enum Failure {
    /// A sentence with the host, the reason and the remedy.
    OutOfReach(String),
    /// The program's own error. It may hold secrets.
    Refused(String),
}

/// Makes a request, unless the host of `url` is known to be out of reach. Other requests to that
/// host wait for the first.
pub(in crate::manifest) async fn ask<T>(
    url: &str,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, Failure> {
    let (scheme, host) = origin(url);
    let first = Arc::clone(
        OUTAGES
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(format!("{scheme} {host}"))
            .or_default(),
    );
    let (mut request, mut answer) = (Box::pin(request), None);
    let probe = async { outage(host, answer.insert(request.as_mut().await).as_ref().err()?) };
    if let Some(reason) = first.get_or_init(|| probe).await {
        return Err(Failure::OutOfReach(format!(
            "{host} is out of reach ({reason}); check the address, the network and HTTPS_PROXY"
        )));
    }
    match answer {
        Some(answer) => answer,
        None => request.await,
    }
    .map_err(Failure::Refused)
}

/// The same for Helm. Without a name server or a proxy it reaches only hosts that this machine
/// knows, and is not started for others.
pub(in crate::manifest) async fn ask_with_helm<T>(
    url: &str,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, Failure> {
    let (scheme, host) = origin(url);
    let has_proxy = ["HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"]
        .iter()
        .any(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()));
    // Other schemes belong to plugins.
    if has_proxy || !["http", "https", "oci"].contains(&scheme) || host.starts_with('[') {
        return ask(url, request).await;
    }
    let resolves = async {
        tokio::net::lookup_host((host.split(':').next().unwrap_or_default(), 0)).await.is_ok()
    };
    ask(url, unless_unresolved(&DNS_OUTAGE, host, resolves, request)).await
}

/// Repeats the error of the first failed lookup in place of a request to a host that does not
/// resolve either.
async fn unless_unresolved<T>(
    dns_outage: &OnceLock<String>,
    host: &str,
    resolves: impl Future<Output = bool>,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    if let Some(reason) = dns_outage.get()
        && !resolves.await
    {
        return Err(format!("Get \"https://{host}\": dial tcp: lookup: {reason}"));
    }
    request.await.inspect_err(|error| {
        if let Some(reason) = outage(host, error)
            .filter(|reason| error.contains("dial tcp: lookup ") && reason != "no such host")
        {
            dns_outage.get_or_init(|| reason);
        }
    })
}

/// The scheme, and the host with its port. Git also takes `user@host:path` and `host/path`.
fn origin(url: &str) -> (&str, &str) {
    let (scheme, rest) =
        url.split_once("://").unwrap_or((if url.contains('@') { "ssh" } else { "https" }, url));
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    (
        scheme,
        host.rsplit_once(':')
            .filter(|(_, port)| port.parse::<u16>().is_err())
            .map_or(host, |(name, _)| name),
    )
}

/// The reason, if an error says that this host does not answer. An index may name an archive on
/// another host.
fn outage(host: &str, error: &str) -> Option<String> {
    // Go reports a request without a response as `Get "URL": step: cause`.
    let requests = ["Get \"", "Head \""]
        .into_iter()
        .filter_map(|start| error.split_once(start)?.1.split_once("\": "));
    let mut causes =
        requests.filter(|(url, _)| origin(url).1.ends_with(host)).map(|(_, cause)| cause);
    let cause =
        causes.next().and_then(|cause| cause.split(['\n', '\'', '"']).next()?.rsplit(": ").next());
    let name = host.split(':').next().unwrap_or_default();
    let known =
        || NO_ANSWER.into_iter().find(|words| error.contains(words) && error.contains(name));
    cause.or_else(known).or(error.contains(TIMED_OUT).then_some("timeout")).map(str::to_owned)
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
        assert_eq!(outage("a.example", error).as_deref(), reason);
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
            unless_unresolved(&known, "a.example", async { false }, async { error.clone() }).await,
            error
        );
        let second =
            unless_unresolved(&known, "b.example", async { resolves }, async { Ok(()) }).await;
        assert_eq!(
            second.err().map(|error| outage("b.example", &error).unwrap()).as_deref(),
            reason
        );
    }

    proptest! {
        #![proptest_config(crate::seeded(128))]

        #[test]
        fn a_host_has_no_login_and_no_path(
            start in "(oci://|https://)?([a-z]{1,4}(:[a-z@]{1,4})?@)?",
            host in "[a-z]{1,4}\\.example(:8[0-9]{2})?",
            path in "([/:][a-z]{1,4}/[a-z@:?=]{0,6})?",
        ) {
            let url = format!("{start}{host}{path}");
            prop_assert_eq!(origin(&url).1, host);
        }
    }
}
