//! Tries one connection or login and classifies the result. It changes no data.

use crate::survival::traffic::{Answer, Client, Endpoint, Limits, Reply, TrafficError};

const LIMITS: Limits = Limits { connect_ms: 1500, answer_ms: 2000 };

/// Why a probe failed.
pub(super) enum Failed {
    /// Waiting may help.
    NotYet(String),
    /// Redis is in protected mode.
    Protected,
    /// The server takes the connection but speaks no RESP on it: TLS is missing, unwanted or
    /// refused.
    Transport(String),
    /// The credentials are wrong, or allow too little.
    Rejected(String),
    /// The agent or the target failed.
    Broken(TrafficError),
}

impl From<TrafficError> for Failed {
    fn from(error: TrafficError) -> Self {
        Self::Broken(error)
    }
}

/// A login that works.
#[derive(Clone)]
pub(super) struct Granted {
    pub(super) endpoint: Endpoint,
    pub(super) prefix: String,
    /// Which of the commands that inspect the server are forbidden to this user, the most important
    /// first.
    pub(super) forbidden: Vec<bool>,
}

/// `Ok` if the user may run the command. Redis checks that before it answers READONLY, MOVED,
/// CLUSTERDOWN or OOM.
fn permitted(reply: &Reply) -> Result<(), Failed> {
    let (Answer::Refused(text) | Answer::Unknown(text)) = &reply.answer else { return Ok(()) };
    let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
    let failed = match text.split(' ').next().unwrap_or_default() {
        "DENIED" => return Err(Failed::Protected),
        "READONLY" | "MOVED" | "ASK" | "TRYAGAIN" | "CLUSTERDOWN" | "MASTERDOWN" | "NOREPLICAS"
        | "MISCONF" | "OOM" => return Ok(()),
        "LOADING" | "BUSY" => Failed::NotYet,
        _ if has(&["max number of clients", "no answer within"]) => Failed::NotYet,
        "NOAUTH" | "WRONGPASS" | "NOPERM" | "ERR" => Failed::Rejected,
        _ if crate::survival::traffic::was_not_sent(text) && !has(&["TLS", "certificate"]) => {
            Failed::NotYet
        }
        _ => Failed::Transport,
    };
    Err(failed(text.clone()))
}

/// `Ok` if the server answers in RESP, even if only to ask for a password.
pub(super) async fn reach(client: &Client, endpoint: &Endpoint) -> Result<(), Failed> {
    match permitted(&client.command_within(endpoint, &["PING"], LIMITS).await?) {
        Err(Failed::Rejected(_)) => Ok(()),
        other => other,
    }
}

/// Checks that the login may write and read keys with one of the prefixes, or may ask a Sentinel
/// for a master.
pub(super) async fn log_in(
    client: &Client,
    endpoint: Endpoint,
    prefixes: &[&str],
    is_sentinel: bool,
) -> Result<Granted, Failed> {
    let mut rejection = String::new();
    for prefix in prefixes {
        let key = format!("{prefix}0-redis-conformance-login");
        let (needed, wanted): (&[&[&str]], &[&[&str]]) = if is_sentinel {
            (
                &[&["SENTINEL", "get-master-addr-by-name", &key]],
                &[&["SENTINEL", "MASTERS"], &["INFO", "server"]],
            )
        } else {
            // XX writes only to a key that exists, and this one does not.
            (
                &[&["SET", &key, "", "XX"], &["GET", &key]],
                &[&["INFO", "server"], &["CONFIG", "GET", "dir"], &["ROLE"]],
            )
        };
        let replies = client.commands(&endpoint, &[needed, wanted].concat(), LIMITS).await?;
        match replies.iter().take(needed.len()).try_for_each(permitted) {
            Err(Failed::Rejected(why)) if why.starts_with("NOPERM") => rejection = why,
            Err(failed) => return Err(failed),
            Ok(()) => {
                let is_forbidden = |reply: &Reply| matches!(&reply.answer, Answer::Refused(why) if why.starts_with("NOPERM"));
                let forbidden = replies.iter().skip(needed.len()).map(is_forbidden).collect();
                return Ok(Granted { endpoint, prefix: (*prefix).to_owned(), forbidden });
            }
        }
    }
    Err(Failed::Rejected(rejection))
}
