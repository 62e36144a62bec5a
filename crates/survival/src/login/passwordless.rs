//! Finds the users of a Redis that need no password, and tests what a client may do as one of them.
//! The tests reuse the address and the TLS settings of a working login, and change no data.

use crate::replies;
use redis_conformance_manifest::roles::Config;
use redis_conformance_traffic::{
    Answer, Client, Endpoint, Limits, NOBODYS as UNUSED_KEY, Reply, Secret, TrafficError, Value,
    was_not_sent,
};

/// A password that no user is expected to have.
pub const WRONG_PASSWORD: &str = "of nobody";
const DEFAULT_USER: &str = "default";
/// Redis gives these errors only after it has checked the login and the permissions. So each of
/// them shows that the client may use the key, although the command failed.
const ERRORS_AFTER_LOGIN: [&str; 12] = [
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

/// The access that Redis grants to a client without the right password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnauthenticatedAccess {
    Refused,
    /// The client is logged in but may neither read nor write, like a user meant for probes.
    Restricted,
    /// The client may read or write keys.
    UsesKeys,
    /// There was no answer, or the answer says nothing about the login.
    Unknown(String),
}

impl UnauthenticatedAccess {
    fn from_answer(answer: Answer) -> Self {
        let error = match answer {
            Answer::Value(_) => return Self::UsesKeys,
            Answer::Unknown(why) => return Self::Unknown(why),
            Answer::Refused(error) => error,
        };

        match error.split(' ').next().unwrap_or_default() {
            "NOAUTH" | "WRONGPASS" | "DENIED" => Self::Refused,
            "ERR" if error.contains("invalid password") => Self::Refused,
            // The user may run the command, and only the key that was tried is forbidden. It may
            // still use other keys, or run FLUSHALL, so this counts as access.
            "NOPERM" if error.contains("permissions to access") => Self::UsesKeys,
            // The command itself is forbidden.
            "NOPERM" => Self::Restricted,
            code if ERRORS_AFTER_LOGIN.contains(&code) => Self::UsesKeys,
            _ => Self::Unknown(error),
        }
    }
}

/// An ACL user that may need no password. `PasswordlessUser::default()` stands for a client that
/// does not log in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PasswordlessUser {
    /// `None` for the user `default`.
    pub user: Option<String>,
    /// The key with which to test this user. It is the user's first key pattern, with each `*`
    /// replaced by the name of a key that never exists. `None` if the user has no pattern.
    key: Option<String>,
}

impl PasswordlessUser {
    /// Parses a line of `ACL LIST`. Returns `None` unless the user is `on` and has `nopass`.
    fn from_acl_line(line: &str) -> Option<Self> {
        let words: Vec<&str> = line.split(' ').collect();
        let ["user", name, rules @ ..] = &words[..] else { return None };
        if !rules.contains(&"on") || !rules.contains(&"nopass") {
            return None;
        }

        let pattern = rules.iter().copied().find_map(key_pattern);
        Some(Self {
            user: (*name != DEFAULT_USER).then(|| (*name).to_owned()),
            key: pattern.map(|pattern| pattern.replace('*', UNUSED_KEY)),
        })
    }

    /// Tests whether this user may use keys without a valid password.
    pub async fn try_keys(
        &self,
        client: &Client,
        endpoint: &Endpoint,
    ) -> Result<UnauthenticatedAccess, TrafficError> {
        // `AUTH` needs a password even for a user with `nopass`, which accepts any. The user
        // `default` is tested without `AUTH`.
        let password = if self.user.is_some() { Some(WRONG_PASSWORD) } else { None };
        self.try_keys_with(client, endpoint, password).await
    }

    /// Logs in as this user with `password` and tries a read. If the user may not read, tries a
    /// write.
    pub async fn try_keys_with(
        &self,
        client: &Client,
        endpoint: &Endpoint,
        password: Option<&str>,
    ) -> Result<UnauthenticatedAccess, TrafficError> {
        let endpoint = Endpoint {
            username: self.user.clone(),
            password: password.map(Secret::from),
            ..endpoint.clone()
        };
        let key = self.key.as_deref().unwrap_or(UNUSED_KEY);

        let read = client.command(&endpoint, &["GET", key]).await?;
        let read_access = UnauthenticatedAccess::from_answer(read.answer);
        if read_access != UnauthenticatedAccess::Restricted {
            return Ok(read_access);
        }

        // A pattern without a wildcard, such as `~settings`, names a real key. The write below
        // would overwrite it.
        let may_be_real_key = !key.contains(UNUSED_KEY);
        if may_be_real_key {
            return Ok(read_access);
        }

        // With XX, a write to a missing key changes nothing.
        let write = client.command(&endpoint, &["SET", key, "", "XX"]).await?;
        Ok(UnauthenticatedAccess::from_answer(write.answer))
    }
}

/// Returns the key pattern of an ACL rule: `app:*` for `~app:*`.
fn key_pattern(rule: &str) -> Option<&str> {
    if rule == "allkeys" {
        return Some("*");
    }
    let (_permissions, pattern) = rule.split_once('~')?;
    Some(pattern)
}

/// The passwords and users of one Redis.
#[derive(Debug)]
pub struct AclUsers {
    pub(crate) has_requirepass: bool,
    /// Whether some user has a password, or may have one.
    pub(crate) has_password: bool,
    /// The users that may need no password. The user `default` comes first.
    pub passwordless: Vec<PasswordlessUser>,
    /// Whether Redis answered `ACL LIST`. The command may be unknown, disabled or forbidden.
    pub are_listed: bool,
    /// The reason, if Redis did not answer at all.
    pub no_answer: Option<String>,
}

impl AclUsers {
    /// Asks Redis for its password and its users. Falls back to its configuration where Redis does
    /// not report them.
    pub async fn fetch(
        client: &Client,
        endpoint: &Endpoint,
        config: &Config,
    ) -> Result<Self, TrafficError> {
        let commands: &[&[&str]] = &[&["CONFIG", "GET", "requirepass"], &["ACL", "LIST"]];
        let command_replies = client.commands(endpoint, commands, Limits::PATIENT).await?;
        let no_answer = command_replies.iter().find_map(|reply| no_answer_reason(&reply.answer));
        let config_get_reply = command_replies.first();
        let has_requirepass = is_requirepass_set(config_get_reply, config);

        let acl_list_reply = command_replies.get(1);
        let acl_list = acl_list_reply.map_or_default(replies::items);
        let mut acl_lines: Vec<String> = acl_list.iter().filter_map(Value::text).collect();
        let are_listed = !acl_lines.is_empty();
        if !are_listed {
            for line in config.settings("user") {
                acl_lines.push(format!("user {}", line.values.join(" ")));
            }
        }

        let mut passwordless: Vec<PasswordlessUser> =
            acl_lines.iter().filter_map(|line| PasswordlessUser::from_acl_line(line)).collect();
        // The user `default` has no name here. Only `ACL LIST` shows for certain that it needs a
        // password, so without that list it is always a candidate.
        let includes_default_user = passwordless.iter().any(|candidate| candidate.user.is_none());
        if !are_listed && !includes_default_user {
            passwordless.push(PasswordlessUser::default());
        }
        // Move the user `default` to the front: `false` sorts before `true`.
        passwordless.sort_by_key(|candidate| candidate.user.is_some());

        // Without `ACL LIST`, the test's own login is evidence too. It has a password only if Redis
        // asks for one.
        let has_unlisted_password = endpoint.password.is_some() && !are_listed;
        // In an ACL line, `#` starts a password hash and `>` starts a password.
        let has_acl_password =
            acl_lines.iter().any(|line| line.contains(" #") || line.contains(" >"));
        let has_password = has_requirepass || has_unlisted_password || has_acl_password;
        Ok(Self { has_requirepass, has_password, passwordless, are_listed, no_answer })
    }
}

/// Whether `requirepass` is set, according to the reply to `CONFIG GET` or else to the
/// configuration.
fn is_requirepass_set(reply: Option<&Reply>, config: &Config) -> bool {
    let reported = replies::pairs(reply.map_or_default(replies::items));
    if let Some(password) = reported.get("requirepass") {
        return !password.is_empty();
    }

    let depends_on_runtime = config.unknown("requirepass").is_some();
    !depends_on_runtime && config.value("requirepass").is_some_and(|password| !password.is_empty())
}

/// Returns why Redis did not process a request, or `None` if it did.
fn no_answer_reason(answer: &Answer) -> Option<String> {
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
    #[case("NOAUTH Authentication required.", Some(UnauthenticatedAccess::Refused))]
    #[case("ERR invalid password", Some(UnauthenticatedAccess::Refused))]
    #[case(
        "NOPERM this user has no permissions to run the 'get' command",
        Some(UnauthenticatedAccess::Restricted)
    )]
    #[case("NOPERM No permissions to access a key", Some(UnauthenticatedAccess::UsesKeys))]
    #[case("LOADING Redis is loading the dataset in memory", Some(UnauthenticatedAccess::UsesKeys))]
    #[case("ERR max number of clients reached", None)]
    #[case("cannot connect to redis:6379: Connection refused", None)]
    fn only_an_error_about_the_login_is_a_refusal(
        #[case] error: &str,
        #[case] expected: Option<UnauthenticatedAccess>,
    ) {
        assert_eq!(
            UnauthenticatedAccess::from_answer(Answer::Refused(error.into())),
            expected.unwrap_or_else(|| UnauthenticatedAccess::Unknown(error.into()))
        );
    }

    #[test]
    fn silence_is_no_refusal() {
        assert_eq!(
            UnauthenticatedAccess::from_answer(Answer::Unknown("no answer".into())),
            UnauthenticatedAccess::Unknown("no answer".into())
        );
    }
}
