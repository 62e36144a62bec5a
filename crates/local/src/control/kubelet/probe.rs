//! Runs an `exec`, `tcpSocket` or `httpGet` probe once for the kubelet of the local target, and
//! judges the result as Kubernetes does.
//!
//! `Running` is the handle of a container's main process. The failure messages imitate those of a
//! real kubelet.

use super::super::{
    super::runtime::{ExecError, Network, Running},
    json::{list, number, text},
};
use redis_conformance_manifest::probe_command;
use serde_json::Value;
use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{error::Elapsed, timeout},
};

/// The output of a failed `exec` probe is cut off after this many bytes.
const MAX_OUTPUT_BYTES: usize = 10 * 1024;
/// Reading of an HTTP response stops after this many bytes.
const MAX_RESPONSE_BYTES: usize = 64 * 1024;
/// The number of redirects that the kubelet follows.
const MAX_REDIRECTS: u32 = 10;
/// The status code that stands for a chain of redirects that was too long to follow.
const TOO_MANY_REDIRECTS: u16 = 310;

/// The outcome of one run of a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProbeOutcome {
    Success,
    /// The probe failed, with this output or error.
    Failure(String),
    /// The probe could not be run, for this reason. It counts as neither success nor failure.
    Unknown(String),
}

/// The timing and thresholds of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProbeTiming {
    /// `initialDelaySeconds`.
    pub(super) initial_delay: Duration,
    pub(super) period: Duration,
    pub(super) timeout: Duration,
    /// `successThreshold`.
    pub(super) success_threshold: u32,
    /// `failureThreshold`.
    pub(super) failure_threshold: u32,
}

impl ProbeTiming {
    /// Reads the fields of a probe. A field that is missing or zero gets its Kubernetes default.
    pub(super) fn from_probe(probe: &Value) -> Self {
        Self {
            initial_delay: seconds_or(probe, "initialDelaySeconds", 0),
            period: seconds_or(probe, "periodSeconds", 10),
            timeout: seconds_or(probe, "timeoutSeconds", 1),
            success_threshold: positive_or(probe, "successThreshold", 1),
            failure_threshold: positive_or(probe, "failureThreshold", 3),
        }
    }
}

fn positive_or(probe: &Value, field: &str, default: u32) -> u32 {
    number(probe, &format!("/{field}"))
        .and_then(|value| u32::try_from(value).ok())
        .filter(|value| *value > 0)
        .unwrap_or(default)
}

fn seconds_or(probe: &Value, field: &str, default: u32) -> Duration {
    Duration::from_secs(positive_or(probe, field, default).into())
}

/// Counts the consecutive successes or failures of a probe.
#[derive(Debug, Default)]
pub(super) struct ProbeStreak {
    /// Whether the last run succeeded. `None` before the first run.
    last_result: Option<bool>,
    /// The number of consecutive runs with that result.
    length: u32,
}

impl ProbeStreak {
    /// Records whether a run succeeded. Returns `Some(true)` if the success threshold is reached,
    /// `Some(false)` if the failure threshold is reached, and `None` otherwise.
    pub(super) fn record_and_judge(&mut self, success: bool, timing: ProbeTiming) -> Option<bool> {
        self.length = if self.last_result == Some(success) { self.length + 1 } else { 1 };
        self.last_result = Some(success);

        let threshold = if success { timing.success_threshold } else { timing.failure_threshold };
        (self.length >= threshold).then_some(success)
    }
}

/// Runs a probe once against a container.
pub(super) async fn run_probe(
    probe: &Value,
    container: &Value,
    network: &Network,
    pod_address: Ipv4Addr,
    process: &Running,
    time_limit: Duration,
) -> ProbeOutcome {
    if !probe["exec"].is_null() {
        return match probe_command(probe, list(container, "/env")) {
            Ok(command) => probe_exec(&command, process, time_limit).await,
            Err(refusal) => ProbeOutcome::Unknown(format!("the command {refusal}")),
        };
    }

    let is_http = !probe["httpGet"].is_null();
    let handler = if is_http { &probe["httpGet"] } else { &probe["tcpSocket"] };
    let Some(port) = resolve_port(container, &handler["port"]) else {
        return ProbeOutcome::Unknown(format!("couldn't find port: {}", handler["port"]));
    };

    let host = text(handler, "/host");
    let address = if host.is_empty() {
        SocketAddr::from((pod_address, port))
    } else if let Ok(ip) = host.parse() {
        SocketAddr::new(ip, port)
    } else {
        return ProbeOutcome::Failure(format!("dial tcp: lookup {host}: no such host"));
    };

    if is_http {
        probe_http(handler, network, address, time_limit).await
    } else {
        probe_tcp(network, address, time_limit).await
    }
}

/// Returns the number of a port that is given as a number or as the name of a container port.
fn resolve_port(container: &Value, port: &Value) -> Option<u16> {
    match port {
        Value::Number(number) => u16::try_from(number.as_u64()?).ok(),
        Value::String(name) => named_port(container, name).or_else(|| name.parse().ok()),
        _ => None,
    }
}

fn named_port(container: &Value, name: &str) -> Option<u16> {
    let port = list(container, "/ports").iter().find(|port| text(port, "/name") == name)?;
    u16::try_from(number(port, "/containerPort")?).ok()
}

async fn probe_exec(command: &[String], process: &Running, time_limit: Duration) -> ProbeOutcome {
    let extra_environment = &[];
    let stdin = &[];
    match process.exec(command, extra_environment, stdin, Some(time_limit)).await {
        Ok(output) if output.code == 0 => ProbeOutcome::Success,
        Ok(output) => {
            let mut printed = [output.stdout, output.stderr].concat();
            printed.truncate(MAX_OUTPUT_BYTES);
            ProbeOutcome::Failure(String::from_utf8_lossy(&printed).into_owned())
        }
        Err(ExecError::TimedOut { .. }) => ProbeOutcome::Failure(format!(
            "command timed out: {:?} timed out after {}s",
            command.join(" "),
            time_limit.as_secs()
        )),
        // A command that cannot be started, such as one that does not exist, counts as neither
        // success nor failure in Kubernetes.
        Err(error) => ProbeOutcome::Unknown(format!(
            "failed to exec in container: failed to start exec: OCI runtime exec failed: exec \
             failed: {error}"
        )),
    }
}

async fn probe_tcp(network: &Network, address: SocketAddr, time_limit: Duration) -> ProbeOutcome {
    match timeout(time_limit, network.dial(address)).await {
        Ok(Ok(_)) => ProbeOutcome::Success,
        Ok(Err(error)) => ProbeOutcome::Failure(format!("dial tcp {address}: connect: {error}")),
        Err(_) => ProbeOutcome::Failure(format!("dial tcp {address}: i/o timeout")),
    }
}

async fn probe_http(
    handler: &Value,
    network: &Network,
    address: SocketAddr,
    time_limit: Duration,
) -> ProbeOutcome {
    let path = match text(handler, "/path") {
        "" => "/".to_owned(),
        path if path.starts_with('/') => path.to_owned(),
        path => format!("/{path}"),
    };
    let headers = request_headers(handler, address);
    let url = format!("http://{address}{}", text(handler, "/path"));

    match timeout(time_limit, final_status_code(network, address, path, &headers)).await {
        Ok(Ok(code)) if (200..400).contains(&code) => ProbeOutcome::Success,
        Ok(Ok(code)) => ProbeOutcome::Failure(format!("HTTP probe failed with statuscode: {code}")),
        Ok(Err(error)) => ProbeOutcome::Failure(format!("Get {url:?}: {error}")),
        Err(Elapsed { .. }) => ProbeOutcome::Failure(format!(
            "Get {url:?}: context deadline exceeded (Client.Timeout exceeded while awaiting \
             headers)"
        )),
    }
}

/// Returns the probe's `httpHeaders`, followed by the kubelet's defaults that they do not override.
fn request_headers(handler: &Value, address: SocketAddr) -> Vec<(String, String)> {
    let mut headers: Vec<(String, String)> = list(handler, "/httpHeaders")
        .iter()
        .map(|header| (text(header, "/name").to_owned(), text(header, "/value").to_owned()))
        .collect();

    let defaults = [
        ("Host", address.to_string()),
        ("User-Agent", "kube-probe/1.37".to_owned()),
        ("Accept", "*/*".to_owned()),
    ];
    for (name, value) in defaults {
        if !headers.iter().any(|(other, _)| other.eq_ignore_ascii_case(name)) {
            headers.push((name.to_owned(), value));
        }
    }
    headers
}

/// Requests `path`, follows redirects to absolute paths, and returns the last status code.
async fn final_status_code(
    network: &Network,
    address: SocketAddr,
    mut path: String,
    headers: &[(String, String)],
) -> io::Result<u16> {
    for _ in 0..MAX_REDIRECTS {
        let stream = network.dial(address).await?;
        let response = http_get(stream, &path, headers).await?;

        let is_redirect = (300..400).contains(&response.code);
        match response.location {
            Some(location) if is_redirect && location.starts_with('/') => path = location,
            _ => return Ok(response.code),
        }
    }
    Ok(TOO_MANY_REDIRECTS)
}

/// The status code and the `Location` header of an HTTP response.
struct ProbeResponse {
    code: u16,
    location: Option<String>,
}

async fn http_get(
    mut stream: TcpStream,
    path: &str,
    headers: &[(String, String)],
) -> io::Result<ProbeResponse> {
    let mut request = format!("GET {path} HTTP/1.1\r\n");
    for (name, value) in headers {
        request.push_str(&format!("{name}: {value}\r\n"));
    }
    request.push_str("Connection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;

    // The headers are enough, because the body does not affect the result of a probe.
    let mut response = Vec::new();
    while !has_complete_headers(&response) && response.len() < MAX_RESPONSE_BYTES {
        if stream.read_buf(&mut response).await? == 0 {
            break;
        }
    }

    parse_response(&String::from_utf8_lossy(&response))
}

fn has_complete_headers(response: &[u8]) -> bool {
    response.windows(4).any(|window| window == b"\r\n\r\n")
}

fn parse_response(response: &str) -> io::Result<ProbeResponse> {
    let status_line = response.lines().next().unwrap_or_default();
    let Some(code) = parse_status_code(status_line) else {
        return Err(io::Error::other(format!("malformed HTTP response {status_line:?}")));
    };

    let location = response
        .lines()
        .filter_map(|line| line.split_once(':'))
        .find(|(name, _)| name.eq_ignore_ascii_case("location"))
        .map(|(_, value)| value.trim().to_owned());
    Ok(ProbeResponse { code, location })
}

/// Reads the code from a line such as `HTTP/1.1 200 OK`.
fn parse_status_code(status_line: &str) -> Option<u16> {
    if !status_line.starts_with("HTTP/") {
        return None;
    }
    status_line.split_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[test]
    fn a_verdict_needs_its_threshold_in_a_row() {
        let rhythm =
            ProbeTiming::from_probe(&json!({ "failureThreshold": 2, "successThreshold": 1 }));
        let mut row = ProbeStreak::default();
        let verdicts: Vec<_> = [false, true, false, false, false]
            .into_iter()
            .map(|success| row.record_and_judge(success, rhythm))
            .collect();
        assert_eq!(verdicts, [None, Some(true), None, Some(false), Some(false)]);
    }

    #[rstest]
    #[case(json!(6379), Some(6379))]
    #[case(json!("redis"), Some(6380))]
    #[case(json!("none"), None)]
    fn a_port_may_be_named(#[case] given: Value, #[case] expected: Option<u16>) {
        assert_eq!(
            resolve_port(&json!({ "ports": [{ "name": "redis", "containerPort": 6380 }] }), &given),
            expected
        );
    }

    #[test]
    fn a_probe_has_the_defaults_of_kubernetes() {
        let rhythm = ProbeTiming::from_probe(&json!({}));
        assert_eq!(
            (
                rhythm.initial_delay.as_secs(),
                rhythm.period.as_secs(),
                rhythm.timeout.as_secs(),
                rhythm.failure_threshold
            ),
            (0, 10, 1, 3)
        );
    }
}
