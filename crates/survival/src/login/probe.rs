//! Tries one connection or login to a Redis or Sentinel, and classifies the result. It changes no
//! data.
//!
//! The parent module calls these functions for each candidate until one works.

use redis_conformance_traffic::{
    Answer, Client, Endpoint, Limits, Reply, TrafficError, was_not_sent,
};

/// The timeouts of one attempt.
const ATTEMPT_TIMEOUTS: Limits = Limits { connect_ms: 1500, answer_ms: 2000 };

/// The commands with which the test inspects a Redis, the most important first. A login counts as
/// working even if it may not run them.
const REDIS_INSPECTION: &[&[&str]] = &[&["INFO", "server"], &["CONFIG", "GET", "dir"], &["ROLE"]];
/// The commands with which the test inspects a Sentinel, the most important first.
const SENTINEL_INSPECTION: &[&[&str]] = &[&["SENTINEL", "MASTERS"], &["INFO", "server"]];

/// Why a connection or a login failed.
pub(super) enum LoginFailure {
    /// Waiting may help.
    NotYet(String),
    /// Redis is in protected mode.
    Protected,
    /// The server accepts the connection but does not answer in RESP: TLS is missing, unwanted or
    /// refused.
    Transport(String),
    /// The credentials are wrong, or allow too little.
    Rejected(String),
    /// The test's own machinery failed: the helper process that sends the commands from the client
    /// pod, or the environment that runs the pods.
    Broken(TrafficError),
}

impl From<TrafficError> for LoginFailure {
    fn from(error: TrafficError) -> Self {
        Self::Broken(error)
    }
}

/// A login that works.
#[derive(Clone)]
pub(super) struct GrantedLogin {
    pub(super) endpoint: Endpoint,
    /// The prefix of keys that this user may read and write.
    pub(super) prefix: String,
    /// For each command that inspects the server, whether it is forbidden to this user. The most
    /// important command is first. So when these lists of two logins are compared, the lesser list
    /// belongs to the better login.
    pub(super) forbidden_inspections: Vec<bool>,
}

/// Succeeds if the server answers in RESP, even if only to ask for a password.
pub(super) async fn check_transport(
    client: &Client,
    endpoint: &Endpoint,
) -> Result<(), LoginFailure> {
    let reply = client.command_within(endpoint, &["PING"], ATTEMPT_TIMEOUTS).await?;
    match check_permitted(&reply) {
        Err(LoginFailure::Rejected(_)) => Ok(()),
        other => other,
    }
}

/// Checks that the endpoint's user may write and read keys with one of the prefixes. For a
/// Sentinel, checks that the user may ask for a master's address.
pub(super) async fn log_in(
    client: &Client,
    endpoint: Endpoint,
    prefixes: &[&str],
    is_sentinel: bool,
) -> Result<GrantedLogin, LoginFailure> {
    let inspection = if is_sentinel { SENTINEL_INSPECTION } else { REDIS_INSPECTION };

    let mut last_rejection = String::new();
    for &prefix in prefixes {
        let key = format!("{prefix}0-redis-conformance-login");
        let required: &[&[&str]] = if is_sentinel {
            &[&["SENTINEL", "get-master-addr-by-name", &key]]
        } else {
            // XX writes only to a key that exists, and this one does not.
            &[&["SET", &key, "", "XX"], &["GET", &key]]
        };
        let replies =
            client.commands(&endpoint, &[required, inspection].concat(), ATTEMPT_TIMEOUTS).await?;

        let mut required_replies = replies.iter().take(required.len());
        match required_replies.try_for_each(check_permitted) {
            Ok(()) => {
                let inspection_replies = replies.iter().skip(required.len());
                let forbidden = inspection_replies.map(is_forbidden).collect();
                return Ok(GrantedLogin {
                    endpoint,
                    prefix: prefix.to_owned(),
                    forbidden_inspections: forbidden,
                });
            }
            // Another prefix may be allowed.
            Err(LoginFailure::Rejected(why)) if why.starts_with("NOPERM") => last_rejection = why,
            Err(failure) => return Err(failure),
        }
    }
    Err(LoginFailure::Rejected(last_rejection))
}

fn is_forbidden(reply: &Reply) -> bool {
    matches!(&reply.answer, Answer::Refused(error) if error.starts_with("NOPERM"))
}

/// Succeeds if the reply shows that the user may run the command.
fn check_permitted(reply: &Reply) -> Result<(), LoginFailure> {
    let (Answer::Refused(error) | Answer::Unknown(error)) = &reply.answer else { return Ok(()) };
    let code = error.split(' ').next().unwrap_or_default();
    let is_overloaded =
        error.contains("max number of clients") || error.contains("no answer within");
    let is_about_tls = error.contains("TLS") || error.contains("certificate");

    match code {
        "DENIED" => Err(LoginFailure::Protected),
        // Redis checks the permissions before it gives one of these errors.
        "READONLY" | "MOVED" | "ASK" | "TRYAGAIN" | "CLUSTERDOWN" | "MASTERDOWN" | "NOREPLICAS"
        | "MISCONF" | "OOM" => Ok(()),
        "LOADING" | "BUSY" => Err(LoginFailure::NotYet(error.clone())),
        _ if is_overloaded => Err(LoginFailure::NotYet(error.clone())),
        "NOAUTH" | "WRONGPASS" | "NOPERM" | "ERR" => Err(LoginFailure::Rejected(error.clone())),
        _ if was_not_sent(error) && !is_about_tls => Err(LoginFailure::NotYet(error.clone())),
        _ => Err(LoginFailure::Transport(error.clone())),
    }
}
