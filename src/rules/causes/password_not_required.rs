//! Redis has a password, and serves clients that do not give it.

use crate::{
    manifest::{
        Place, Source,
        roles::{Config, Server, Setting},
    },
    rules::{Category, Facts, Rule, explanation::Explanation},
    survival::observation::{Observation, OpenLogin},
};

pub(super) const RULE: Rule = Rule {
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
    example: Some([
        "redis.conf: |\n  requirepass example\n  user default on nopass ~* +@all",
        "redis.conf: |\n  requirepass example\n  user default on >example ~* +@all",
    ]),
    ..Rule::UNKNOWN
};

const NOPASS: &str = "the ACL user `default` has `nopass`";

fn inspect(facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let open = observation.own_open_logins().iter().filter(|login| login.unanswered.is_none());
    open.map(|login| explain(facts.server(&login.workload, &login.container), login)).collect()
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
        return Explanation::new(
            server,
            "a client can use keys without a password: other ACL users have one, and `default` \
             has none",
        )
        .at(place);
    }

    let cause = if server.config.setting("aclfile").is_some() {
        "the ACL file gives the user `default` none"
    } else {
        NOPASS
    };
    let why = format!(
        "Redis ignores `requirepass`, and a client can use keys without a password: {cause}"
    );
    Explanation::new(server, why).at(place).fails(Source::Observed)
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let why = format!(
        "Redis would ignore `requirepass` and serve clients without a password: {}",
        why_ignored(facts)?
    );
    Some(
        facts
            .warn(why)
            .at(place_of_user(&facts.redis.server, "default"))
            .fails(facts.start_source()),
    )
}

/// Why `requirepass` protects nothing, if the files show that.
fn why_ignored(facts: &Facts<'_>) -> Option<&'static str> {
    let server = &facts.redis.server;
    if facts.redis.password.is_none()
        || server.config.logs_in_by_certificate()
        || server.config.has_unknown_lines()
    {
        return None;
    }
    let Some(path) = server.config.value("aclfile") else {
        return is_open(line_of_user(&server.config, "default")?).then_some(NOPASS);
    };

    let file = facts
        .set
        .mounted_files(&facts.container(server)?)
        .into_iter()
        .find(|file| file.path == path)?;
    let users = Config::of_text(&file.content);
    let is_blank = file.content.trim().is_empty()
        && file.from.as_ref().is_some_and(|source| source.kind == "ConfigMap");
    match line_of_user(&users, "default") {
        Some(line) => is_open(line).then_some(NOPASS),
        // It may be encrypted, or a placeholder that a tool fills in.
        None if !is_blank && !users.names().eq(["user"]) => None,
        None => Some("the ACL file lacks the user `default`"),
    }
}

/// On a command line, one argument may hold all words.
fn words(line: &Setting) -> impl DoubleEndedIterator<Item = &str> {
    line.values.iter().flat_map(|value| value.split_whitespace())
}

fn line_of_user<'c>(config: &'c Config, user: &str) -> Option<&'c Setting> {
    config.settings("user").iter().rfind(|line| words(line).next() == Some(user))
}

fn place_of_user(server: &Server, user: &str) -> Option<Place> {
    let config = &server.config;
    let line = line_of_user(config, user).or_else(|| {
        ["aclfile", "user", "requirepass"].iter().find_map(|name| config.setting(name))
    })?;
    Some(line.place.clone())
}

/// Whether the user may read keys without a password. Of rules that contradict each other, the last
/// counts.
fn is_open(line: &Setting) -> bool {
    let state = words(line).rfind(|rule| ["on", "off", "reset"].contains(rule));
    let password = words(line)
        .rfind(|rule| ["nopass", "resetpass"].contains(rule) || rule.starts_with(['>', '#']));
    let commands = words(line).rfind(|rule| {
        ["+@all", "+@read", "allcommands", "-@all", "-@read", "nocommands"].contains(rule)
    });
    let has_keys = words(line).any(|rule| rule == "allkeys" || rule.starts_with('~'));
    !line.open
        && has_keys
        && matches!(
            (state, password, commands),
            (Some("on"), Some("nopass"), Some("+@all" | "+@read" | "allcommands"))
        )
}
