//! Rule: Redis has a password, but also serves clients that do not send it.

use crate::{
    Category, CauseRule, ManifestFacts,
    acl::{line_of_user, mounted_acl_file, words},
    explanation::Explanation,
};
use redis_conformance_manifest::{
    FactSource, Place,
    roles::{Config, Server, Setting},
};
use redis_conformance_observation::observation::{EventObservation, OpenLogin};

pub(super) const RULE: CauseRule = CauseRule {
    id: "password-not-required",
    title: "Redis has a password, and serves clients without it",
    category: Category::OpenLogin,
    explanation: "A client that does not log in is the ACL user `default`. An `aclfile` or a line \
                  `user default` overrides `requirepass`, and an ACL file that lacks this user \
                  leaves it without a password. A user with `nopass` takes any password.",
    fix: "Give every client, replica, Sentinel and probe its password. Then replace `nopass` in \
          the line `user default` by `>PASSWORD`. If there is no such line, add `user default on \
          >PASSWORD ~* &* +@all` (before Redis 6.2 without `&*`), to the ACL file if there is one.",
    inspect,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "redis.conf: |\n  requirepass example\n  user default on nopass ~* +@all",
        "redis.conf: |\n  requirepass example\n  user default on >example ~* +@all",
    ]),
    ..CauseRule::FALLBACK
};

const DEFAULT_USER_HAS_NOPASS: &str = "the ACL user `default` has `nopass`";

/// Reports each way in which the run could use keys without the password.
fn inspect(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Vec<Explanation> {
    // An open login is an attempt to use Redis without its password that Redis did not refuse.
    observation
        .own_open_logins()
        .iter()
        .filter(|login| login.unanswered.is_none())
        .map(|login| explain(facts.server(&login.workload, &login.container), login))
        .collect()
}

fn explain(server: &Server, login: &OpenLogin) -> Explanation {
    let place = place_of_user(server, login.user.as_deref().unwrap_or("default"));
    if let Some(user) = &login.user {
        let why = format!(
            "a client can use keys as the ACL user {user} with any password: that user has \
             `nopass`"
        );
        let fix = format!(
            "Give the clients of {user} a password. Then replace its `nopass` by `>PASSWORD`."
        );
        return Explanation::new(server, why).at(place).fix(fix);
    }

    if !login.has_requirepass {
        let why = "a client can use keys without a password: other ACL users have one, and \
                   `default` has none";
        return Explanation::new(server, why).at(place);
    }

    let cause = if server.config.setting("aclfile").is_some() {
        "the ACL file gives the user `default` none"
    } else {
        DEFAULT_USER_HAS_NOPASS
    };
    let why = format!(
        "Redis ignores `requirepass`, and a client can use keys without a password: {cause}"
    );
    Explanation::new(server, why).at(place).mark_as_failure(FactSource::Observed)
}

/// Warns if the ACL settings in the manifests override `requirepass`.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let cause = why_requirepass_is_ignored(facts)?;
    let why =
        format!("Redis would ignore `requirepass` and serve clients without a password: {cause}");
    let place = place_of_user(&facts.redis.server, "default");
    Some(facts.blame_redis(why).at(place).mark_as_failure(facts.settings_source()))
}

/// Returns why `requirepass` has no effect, or `None` unless the manifests prove that it has none.
fn why_requirepass_is_ignored(facts: &ManifestFacts<'_>) -> Option<&'static str> {
    let server = &facts.redis.server;
    if facts.redis.password.is_none()
        || server.config.logs_in_by_certificate()
        || server.config.has_unknown_lines()
    {
        return None;
    }

    if server.config.value("aclfile").is_none() {
        let default_user = line_of_user(&server.config, "default")?;
        return reads_without_password(default_user).then_some(DEFAULT_USER_HAS_NOPASS);
    }

    let acl_file = mounted_acl_file(facts, server)?;
    let acl = Config::from_text(&acl_file.content);
    if let Some(default_user) = line_of_user(&acl, "default") {
        return reads_without_password(default_user).then_some(DEFAULT_USER_HAS_NOPASS);
    }

    // Any other content may be encrypted, or a placeholder that a tool fills in.
    let is_blank_config_map = acl_file.content.trim().is_empty()
        && acl_file.source.as_ref().is_some_and(|source| source.kind == "ConfigMap");
    let has_only_user_lines = acl.names().eq(["user"]);
    (is_blank_config_map || has_only_user_lines).then_some("the ACL file lacks the user `default`")
}

/// Returns the location of the user's own line, or else of another login setting.
fn place_of_user(server: &Server, user: &str) -> Option<Place> {
    let config = &server.config;
    if let Some(line) = line_of_user(config, user) {
        return Some(line.place.clone());
    }

    let line = ["aclfile", "user", "requirepass"].iter().find_map(|name| config.setting(name))?;
    Some(line.place.clone())
}

/// Whether a `user` line lets that user read keys without a password.
fn reads_without_password(line: &Setting) -> bool {
    // If ACL rules contradict each other, the last one applies.
    let state = words(line).rfind(|rule| ["on", "off", "reset"].contains(rule));
    let password = words(line)
        .rfind(|rule| ["nopass", "resetpass"].contains(rule) || rule.starts_with(['>', '#']));
    let commands = words(line).rfind(|rule| {
        ["+@all", "+@read", "allcommands", "-@all", "-@read", "nocommands"].contains(rule)
    });

    // A line is `open` if only the running container knows a part of it.
    let is_fully_known = !line.open;
    let accepts_any_password = state == Some("on") && password == Some("nopass");
    let may_read = matches!(commands, Some("+@all" | "+@read" | "allcommands"));
    let has_keys = words(line).any(|rule| rule == "allkeys" || rule.starts_with('~'));
    is_fully_known && accepts_any_password && may_read && has_keys
}
