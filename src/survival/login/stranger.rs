//! Tries what a client without a password may do. It keeps the transport of a working login, and
//! changes no data.

use crate::{
    manifest::roles::Config,
    survival::{
        replies,
        traffic::{
            Answer, Client, Endpoint, Limits, NOBODYS, Secret, TrafficError, Value, was_not_sent,
        },
    },
};

pub(crate) const WRONG_PASSWORD: &str = "of nobody";
const DEFAULT_USER: &str = "default";
/// Redis checks the login and the permissions before it gives one of these errors.
const AFTER_LOGIN: [&str; 12] = [
    "ASK",
    "BUSY",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "MISCONF",
    "MOVED",
    "NOREPLICAS",
    "OOM",
    "READONLY",
    "TRYAGAIN",
    "WRONGTYPE",
];

/// What Redis made of a request without the password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Refused,
    /// The client got in and may neither read nor write, as a user for probes.
    Restricted,
    UsesKeys,
    /// No answer came, or one that says nothing about the login.
    Unknown(String),
}

impl Admission {
    fn of(answer: Answer) -> Self {
        let error = match answer {
            Answer::Value(_) => return Self::UsesKeys,
            Answer::Unknown(why) => return Self::Unknown(why),
            Answer::Refused(error) => error,
        };
        match error.split(' ').next().unwrap_or_default() {
            "NOAUTH" | "WRONGPASS" | "DENIED" => Self::Refused,
            "ERR" if error.contains("invalid password") => Self::Refused,
            // Only this key is refused. Such a user may have others, or run FLUSHALL.
            "NOPERM" if error.contains("permissions to access") => Self::UsesKeys,
            "NOPERM" => Self::Restricted,
            code if AFTER_LOGIN.contains(&code) => Self::UsesKeys,
            _ => Self::Unknown(error),
        }
    }
}

/// An ACL user that may need no password. The default is the user of a client that does not log in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stranger {
    pub(crate) user: Option<String>,
    /// A key that its first pattern allows.
    key: Option<String>,
}

impl Stranger {
    /// The user of a line of `ACL LIST`, if it is on and has `nopass`.
    fn of_rules(line: &str) -> Option<Self> {
        let words: Vec<&str> = line.split(' ').collect();
        let ["user", name, rules @ ..] = &words[..] else { return None };
        if !rules.contains(&"on") || !rules.contains(&"nopass") {
            return None;
        }

        let pattern = rules.iter().find_map(|rule| {
            if *rule == "allkeys" { Some("*") } else { Some(rule.split_once('~')?.1) }
        });
        Some(Self {
            user: (*name != DEFAULT_USER).then(|| (*name).to_owned()),
            key: pattern.map(|pattern| pattern.replace('*', NOBODYS)),
        })
    }

    /// A named user cannot log in without giving some password.
    pub(crate) async fn try_keys(
        &self,
        client: &Client,
        endpoint: &Endpoint,
    ) -> Result<Admission, TrafficError> {
        self.try_keys_with(client, endpoint, self.user.as_ref().map(|_| WRONG_PASSWORD)).await
    }

    pub(crate) async fn try_keys_with(
        &self,
        client: &Client,
        endpoint: &Endpoint,
        password: Option<&str>,
    ) -> Result<Admission, TrafficError> {
        let endpoint = Endpoint {
            username: self.user.clone(),
            password: password.map(Secret::from),
            ..endpoint.clone()
        };
        let key = self.key.as_deref().unwrap_or(NOBODYS);
        let read = Admission::of(client.command(&endpoint, &["GET", key]).await?.answer);
        if read != Admission::Restricted || !key.contains(NOBODYS) {
            return Ok(read);
        }

        // With XX, a write to a missing key changes nothing.
        Ok(Admission::of(client.command(&endpoint, &["SET", key, "", "XX"]).await?.answer))
    }
}

/// The passwords and users of one Redis, as it lists them or else as its configuration does.
#[derive(Debug)]
pub(crate) struct Users {
    pub(crate) has_requirepass: bool,
    /// Some user has a password, or may have one.
    pub(crate) has_password: bool,
    /// The user `default` comes first.
    pub(crate) strangers: Vec<Stranger>,
    /// Redis answered `ACL LIST`, which may be unknown, disabled or forbidden.
    pub(crate) are_listed: bool,
    /// Why no answer came at all.
    pub(crate) silence: Option<String>,
}

impl Users {
    pub(crate) async fn of(
        client: &Client,
        endpoint: &Endpoint,
        config: &Config,
    ) -> Result<Self, TrafficError> {
        let answers = client
            .commands(
                endpoint,
                &[&["CONFIG", "GET", "requirepass"], &["ACL", "LIST"]],
                Limits::PATIENT,
            )
            .await?;
        let silence = answers.iter().find_map(|reply| silence_in(&reply.answer));
        let setting = replies::pairs(answers.first().map(replies::items).unwrap_or_default());
        let has_requirepass = match setting.get("requirepass") {
            Some(password) => !password.is_empty(),
            None => {
                config.unknown("requirepass").is_none()
                    && config.value("requirepass").is_some_and(|password| !password.is_empty())
            }
        };

        let mut lines: Vec<String> =
            answers.iter().skip(1).flat_map(replies::items).filter_map(Value::text).collect();
        let are_listed = !lines.is_empty();
        if !are_listed {
            lines.extend(
                config
                    .settings("user")
                    .iter()
                    .map(|line| format!("user {}", line.values.join(" "))),
            );
        }

        let mut strangers: Vec<Stranger> =
            lines.iter().filter_map(|line| Stranger::of_rules(line)).collect();
        if !are_listed && strangers.iter().all(|stranger| stranger.user.is_some()) {
            strangers.push(Stranger::default());
        }
        strangers.sort_by_key(|stranger| stranger.user.is_some());

        // Our own client logs in only where that is needed.
        let has_password = has_requirepass
            || endpoint.password.is_some() && !are_listed
            || lines.iter().any(|line| line.contains(" #") || line.contains(" >"));
        Ok(Self { has_requirepass, has_password, strangers, are_listed, silence })
    }
}

fn silence_in(answer: &Answer) -> Option<String> {
    match answer {
        Answer::Unknown(why) => Some(why.clone()),
        Answer::Refused(why) if was_not_sent(why) || why.contains("max number of clients") => {
            Some(why.clone())
        }
        Answer::Refused(_) | Answer::Value(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("NOAUTH Authentication required.", Some(Admission::Refused))]
    #[case("ERR invalid password", Some(Admission::Refused))]
    #[case(
        "NOPERM this user has no permissions to run the 'get' command",
        Some(Admission::Restricted)
    )]
    #[case("NOPERM No permissions to access a key", Some(Admission::UsesKeys))]
    #[case("LOADING Redis is loading the dataset in memory", Some(Admission::UsesKeys))]
    #[case("ERR max number of clients reached", None)]
    #[case("cannot connect to redis:6379: Connection refused", None)]
    fn only_an_error_about_the_login_is_a_refusal(
        #[case] error: &str,
        #[case] expected: Option<Admission>,
    ) {
        assert_eq!(
            Admission::of(Answer::Refused(error.into())),
            expected.unwrap_or_else(|| Admission::Unknown(error.into()))
        );
    }

    #[test]
    fn silence_is_no_refusal() {
        assert_eq!(
            Admission::of(Answer::Unknown("no answer".into())),
            Admission::Unknown("no answer".into())
        );
    }
}
