//! Tries to use a key without a password at each Redis that has one.

use super::Run;
use crate::survival::{
    Result,
    observation::OpenLogin,
    replies,
    traffic::{Answer, Endpoint, Limits, NOBODYS, Value},
    view::{Member, View},
};
use futures::future::try_join_all;

const DEFAULT_USER: &str = "default";

pub(super) async fn find(run: &Run, view: &View) -> Result<Vec<OpenLogin>> {
    let found = try_join_all(view.redis().map(|(member, _)| of_member(run, member))).await?;
    Ok(found.into_iter().flatten().collect())
}

async fn of_member(run: &Run, member: &Member) -> Result<Option<OpenLogin>> {
    let client = &run.deployment.client;
    let endpoint = run.deployment.endpoint(member)?;
    let config = &run.deployment.server(member)?.role.config;
    let needs_certificate = endpoint.tls.is_some() && config.is_on("tls-auth-clients", true);
    if needs_certificate {
        return Ok(None);
    }

    let answers = client.commands(&endpoint, &[&["CONFIG", "GET", "requirepass"], &["ACL", "LIST"]], Limits::PATIENT).await?;
    let [setting, users] = &answers[..] else { return Ok(None) };
    let users: Vec<String> = replies::items(users).iter().filter_map(Value::text).collect();
    let has_requirepass = match replies::pairs(replies::items(setting)).get("requirepass") {
        Some(password) => !password.is_empty(),
        None => config.unknown("requirepass").is_none() && config.value("requirepass").is_some_and(|password| !password.is_empty()),
    };
    if !has_requirepass && !users.iter().any(|rules| rules.contains(" #")) {
        return Ok(None);
    }

    let mut candidates: Vec<(&str, String)> = users.iter().filter_map(|rules| without_password(rules)).collect();
    // `ACL` may be unknown, disabled or forbidden.
    if users.is_empty() {
        candidates.push((DEFAULT_USER, NOBODYS.to_owned()));
    }
    candidates.sort_by_key(|(user, _)| *user != DEFAULT_USER);

    for (user, key) in candidates {
        let user = (user != DEFAULT_USER).then(|| user.to_owned());
        let password = user.as_ref().map(|_| "any".into());
        let stranger = Endpoint { username: user.clone(), password, client_certificate: None, ..endpoint.clone() };
        let read = client.command(&stranger, &["GET", &key]).await?;
        // With XX, a write to a missing key changes nothing.
        if is_allowed(&read.answer)
            || key.contains(NOBODYS) && is_allowed(&client.command(&stranger, &["SET", &key, "", "XX"]).await?.answer)
        {
            return Ok(Some(OpenLogin { workload: member.workload.clone(), container: member.container.clone(), user, has_requirepass }));
        }
    }
    Ok(None)
}

/// The user of a line of `ACL LIST` if it needs no password, and a key that it may use.
fn without_password(rules: &str) -> Option<(&str, String)> {
    let words: Vec<&str> = rules.split(' ').collect();
    let ["user", name, rules @ ..] = &words[..] else { return None };
    if !rules.contains(&"on") || !rules.contains(&"nopass") {
        return None;
    }

    let (_, pattern) = rules.iter().find_map(|rule| rule.split_once('~'))?;
    Some((name, pattern.replace('*', NOBODYS)))
}

/// Redis checks the login before it gives any of these errors.
fn is_allowed(answer: &Answer) -> bool {
    match answer {
        Answer::Value(_) => true,
        Answer::Refused(error) => ["MOVED", "CLUSTERDOWN", "MASTERDOWN", "WRONGTYPE"].iter().any(|code| error.starts_with(code)),
        Answer::Unknown(_) => false,
    }
}
