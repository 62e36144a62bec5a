//! Decides how a client logs in, and whether the manifests show that Redis refuses it.

use super::{
    Fault, FaultKind,
    client::{Client, has_hidden_settings},
    destination::Network,
};
use crate::{
    base::redact::names::{Kind, usual_words},
    manifest::{
        Container, Index, Source, Workload,
        redis::roles::{
            Config, Redis,
            clients::{
                configured::Configured,
                settings::{Setting, is_placeholder},
            },
        },
        render::compose::STAND_IN_PASSWORD,
    },
};
use std::fmt;

const NO_PASSWORD: &str = "Redis asks for a password, and it has none";
/// The cause, and the assumption under which it matters.
pub(crate) const NEEDLESS_PASSWORD: [&str; 2] =
    ["it sends a password, and Redis has none", "its library fails on that, as most do"];

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Login {
    Anonymous,
    Given {
        user: Option<String>,
        password: String,
    },
    /// The manifests do not show it, so the test uses its own.
    Ours,
}

impl Login {
    /// Its ACL user, unless that is the default one.
    pub(crate) fn user(&self) -> Option<&str> {
        if let Self::Given { user, .. } = self { user.as_deref() } else { None }
    }
}

/// The password is not shown.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Login")
    }
}

/// Whether a run gives this Redis another password than its cluster does.
fn has_stand_in_password(set: &Index<'_>, redis: &Redis) -> bool {
    let containers = set
        .get(&redis.server.id.workload)
        .and_then(Workload::of)
        .into_iter()
        .flat_map(|workload| workload.containers());
    let is_secret = |value: Option<&str>, has_source: bool| {
        value.map_or(has_source, |value| value == STAND_IN_PASSWORD)
    };
    let lacks = |container: Container<'_>| {
        has_hidden_settings(set, &container)
            || set
                .environment(&container)
                .iter()
                .any(|one| is_secret(one.value.as_deref(), one.source.is_some()))
    };
    match redis.password.as_ref().and_then(|password| password.value.as_deref()) {
        Some(password) => {
            password == STAND_IN_PASSWORD
                || password.contains(['<', '{']) && is_placeholder(password)
        }
        None => containers
            .filter(|container| container.init || container.pointer == redis.server.id.pointer)
            .any(lacks),
    }
}

/// The client's login, and why it is unknown if it is.
pub(super) fn read(
    set: &Index<'_>,
    configured: &Configured<'_>,
    client: &Client<'_>,
    redis: &Redis,
) -> (Login, Option<String>) {
    let unknown = |why: &str| (Login::Ours, Some(format!("its password was not tested: {why}")));
    let (server, address, settings) =
        (redis.password.as_ref(), &configured.address, &client.settings);
    // A script that waits for the port does not log in.
    if !address.is_url
        && address.password.is_none()
        && (configured.setting.name.is_empty() || configured.setting.has_word(&["wait"]))
    {
        return (Login::Ours, None);
    }
    let value = |written: &Option<String>, beside: Option<&Setting>| match (written, beside) {
        (Some(text), _) => Some(text.clone()).filter(|text| {
            !is_placeholder(text) || server.is_some_and(|its| its.value.as_ref() == Some(text))
        }),
        // Laravel reads this word as no value.
        (None, Some(setting)) if setting.known() == Some("null") => Some(String::new()),
        (None, Some(setting)) => setting
            .known()
            .or(setting.value.as_deref().filter(|_| setting.holder.is_some()))
            .map(str::to_owned),
        (None, None) => Some(String::new()),
    };
    let (user, password) =
        (value(&address.user, configured.user), value(&address.password, configured.password));
    let has_same_secret = |setting: &Setting| {
        setting.holder.is_some() && server.is_some_and(|its| its.source == setting.holder)
    };
    let (Some(user), Some(password)) = (user, password) else {
        return if settings.iter().any(has_same_secret) {
            (Login::Ours, None)
        } else {
            unknown("no file holds it")
        };
    };
    // `AUTH default` succeeds with any password if Redis has none.
    let is_open = is_open(redis);
    if !password.is_empty() && (user != "default" || !is_open) {
        let is_same = server.is_some_and(|its| its.value.as_ref() == Some(&password));
        if !is_same && (password == STAND_IN_PASSWORD || has_stand_in_password(set, redis)) {
            return unknown("no file holds it, or that of Redis");
        }
        return (
            Login::Given {
                user: Some(user).filter(|user| !user.is_empty() && user != "default"),
                password,
            },
            None,
        );
    }
    let passwords = usual_words(&[Kind::Password, Kind::Auth, Kind::Secret]);
    let has_same_value = |setting: &Setting| {
        setting.value.is_some() && server.is_some_and(|its| its.value == setting.value)
    };
    let may_be_it = |setting: &&Setting| {
        let is_named = (setting.has_word(&passwords) || setting.name == "-a")
            && !matches!(setting.value.as_deref(), Some("" | "null"));
        let is_of_redis = setting.has_product_name()
            || setting.has_word(&["rediscli", "cache", "queue", "broker"])
            || setting.words.len() == 1;
        is_named && is_of_redis
            || has_same_secret(setting)
            || has_same_value(setting) && setting.known() != Some(STAND_IN_PASSWORD)
    };
    match settings
        .iter()
        .find(may_be_it)
        .or_else(|| password_of_data_source(configured.setting, settings))
    {
        Some(other) if !is_open => unknown(&format!(
            "it may come from {}",
            if other.name.is_empty() { "an argument" } else { &other.name }
        )),
        None if !is_open && client.has_hidden_settings => {
            unknown("it may be in a Secret or env file that is missing")
        }
        // All unset passwords have one stand-in, so it does not show which of them is for Redis.
        None if !is_open && settings.iter().any(has_same_value) => {
            unknown("no file holds it, or that of Redis")
        }
        _ => (Login::Anonymous, None),
    }
}

/// Grafana has it in a section below the address. The next address begins another data source.
fn password_of_data_source<'s>(address: &Setting, settings: &'s [Setting]) -> Option<&'s Setting> {
    let name = format!("{}.secureJsonData.password", address.name.strip_suffix(".url")?);
    let below = settings.iter().filter(|other| {
        other.place.file == address.place.file && other.place.line > address.place.line
    });
    below.take_while(|other| other.name != address.name).find(|other| other.name == name)
}

/// How it is known that a client has no password. A URL has a place for one, and a bare host has
/// none.
pub(super) fn absence(configured: &Configured<'_>, client: &Client<'_>) -> Source {
    let is_complete = configured.address.is_url || configured.password.is_some();
    Source::written_if(
        is_complete && !client.has_own_files(),
        "the application has no password in its code or its files",
    )
}

/// Whether the manifests show that Redis asks for no login.
fn is_open(redis: &Redis) -> bool {
    let config = &redis.server.config;
    let has_users = ["user", "aclfile"].iter().any(|name| config.setting(name).is_some())
        || config.has_unknown_lines();
    redis.password.is_none()
        && redis.hidden_start.is_none()
        && !has_users
        && config.unknown("requirepass").is_none()
}

/// The words of each `user` line that Redis starts with; `None` if the manifests do not show them
/// all.
fn users(set: &Index<'_>, redis: &Redis) -> Option<Vec<Vec<String>>> {
    let (id, config) = (&redis.server.id, &redis.server.config);
    let lines = |config: &Config| {
        let lines = config.settings("user").iter();
        let lines = lines.map(|line| {
            (!line.open).then(|| {
                line.values.iter().flat_map(|value| value.split(' ')).map(str::to_owned).collect()
            })
        });
        lines
            .collect::<Option<Vec<_>>>()
            .filter(|_| !config.has_unknown_lines() && redis.hidden_start.is_none())
    };
    let Some(path) = config.value("aclfile") else { return lines(config) };
    let container = Workload::of(set.get(&id.workload)?)?
        .containers()
        .find(|container| container.pointer == id.pointer)?;
    let file = set.mounted_files(&container).into_iter().find(|file| file.path == path)?;
    lines(&Config::of_text(&file.content)).filter(|users| !users.is_empty())
}

/// Why the rules of an ACL user refuse a password, if they do. Hashed and templated passwords may
/// be any.
fn refusal(rules: &[String], password: Option<&str>) -> Option<&'static str> {
    let admits = |rule: &String| match (rule.strip_prefix('>'), password) {
        (Some(its), Some(password)) => {
            its == password || its == STAND_IN_PASSWORD || is_placeholder(its)
        }
        (_, password) => {
            rule.eq_ignore_ascii_case("nopass") || password.is_some() && rule.starts_with('#')
        }
    };
    let switch =
        rules.iter().map(|rule| rule.to_lowercase()).rfind(|rule| rule == "on" || rule == "off");
    match password {
        _ if switch.as_deref() == Some("off") => Some("its ACL user is turned off"),
        _ if rules.iter().any(admits) || !rules.iter().any(|rule| rule.starts_with(['>', '#'])) => {
            None
        }
        Some(_) => Some("its password is not that of its ACL user"),
        None => Some(NO_PASSWORD),
    }
}

/// What the manifests alone show to be wrong with a login.
pub(super) fn fault(
    network: &Network<'_>,
    login: &Login,
    configured: &Configured<'_>,
    redis: &Redis,
) -> Option<Fault> {
    let (user, password) = match login {
        Login::Ours => return None,
        Login::Anonymous => (None, None),
        Login::Given { user, password } => (user.as_deref(), Some(password.as_str())),
    };
    let fault = |why: &str, setting: Option<&Setting>, source| {
        Some(Fault {
            kind: FaultKind::Login,
            why: why.into(),
            place: setting.unwrap_or(configured.setting).place.clone(),
            source,
        })
    };
    let users = users(network.set, redis)?;
    let rules = users
        .iter()
        .find(|line| line.first().is_some_and(|name| name == user.unwrap_or("default")));
    match (rules, user, password, &redis.password) {
        (Some(rules), ..) => fault(
            refusal(rules, password).filter(|_| network.user_makers().is_empty())?,
            configured.password,
            Source::Written,
        ),
        (None, Some(_), ..) if network.user_makers().is_empty() => {
            let source = Source::written_if(
                !users.is_empty(),
                "its library sends the user name and nothing else creates that user",
            );
            let variable =
                configured.user.map(|setting| format!(" ({})", setting.name)).unwrap_or_default();
            fault(
                &format!("the manifests do not define its ACL user{variable}"),
                configured.user,
                source,
            )
        }
        _ if redis.server.config.setting("aclfile").is_some() => None,
        (None, Some(_), ..) => {
            let job = network.user_makers().iter().find(|job| {
                job.kind() == "Job" && job.namespace() == redis.server.id.workload.namespace
            })?;
            let why = format!(
                "Job {} creates its ACL user once, and no config file defines it",
                job.name()
            );
            Some(Fault {
                kind: FaultKind::UserLost,
                ..fault(&why, configured.user, Source::Written)?
            })
        }
        (None, None, None, Some(_)) => fault(NO_PASSWORD, None, Source::Written),
        (None, None, Some(password), Some(its))
            if its.value.as_ref()?.trim() != password.trim() =>
        {
            fault("its password is not that of Redis", configured.password, Source::Written)
        }
        (None, None, Some(_), None) if is_open(redis) => {
            fault(NEEDLESS_PASSWORD[0], configured.password, Source::inferred(NEEDLESS_PASSWORD[1]))
        }
        _ => None,
    }
}
