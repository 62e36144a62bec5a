//! Finds the addresses among the settings of a container, each with the port, login and TLS that
//! stand beside it.

use super::{
    address::Address,
    settings::{Setting, is_placeholder},
};
use crate::{
    base::{
        products,
        redact::names::{Kind, usual_words},
    },
    manifest::Source,
};

/// The last words of a name whose value is an address.
const HOSTS: [&str; 18] = [
    "host",
    "hosts",
    "hostname",
    "addr",
    "addrs",
    "address",
    "addresses",
    "server",
    "servers",
    "endpoint",
    "endpoints",
    "node",
    "nodes",
    "sentinels",
    "url",
    "urls",
    "uri",
    "dsn",
];
/// Words of names that hold a whole connection string.
const STRINGS: [&str; 5] = ["connection", "string", "strings", "connectionstring", "configuration"];
/// Words that choose one address of a Redis. Its password is named without them.
const ROLES: [&str; 10] = [
    "sentinel", "master", "primary", "cluster", "write", "read", "replica", "slave", "reader",
    "service",
];
/// Names with one of these words are about another program, or about the container itself.
const OTHERS: [&str; 10] = [
    "exporter",
    "metrics",
    "commander",
    "insight",
    "listen",
    "bind",
    "http",
    "ui",
    "announce",
    "image",
];
/// Parts of the names of variables that may hold a bare host name: `REDIS_SERVICE` may,
/// `CACHE_DRIVER` does not.
const MAYBE_HOSTS: [&str; 12] = [
    "host",
    "addr",
    "url",
    "uri",
    "server",
    "endpoint",
    "node",
    "dsn",
    "connection",
    "sentinel",
    "service",
    "master",
];
const SWITCHES: [&str; 5] = ["enabled", "enable", "use", "disabled", "disable"];

/// How each fact of a client's configuration is known.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Sources {
    /// That the application connects to this host at all.
    pub(in crate::manifest) host: Source,
    pub(in crate::manifest) port: Source,
    pub(in crate::manifest) tls: Source,
    pub(in crate::manifest) user: Source,
    pub(in crate::manifest) password: Source,
    pub(in crate::manifest) database: Source,
}

/// What a container is told about one Redis.
pub(in crate::manifest) struct Configured<'s> {
    pub(in crate::manifest) setting: &'s Setting,
    /// The words of its name before `host` or `url`.
    pub(in crate::manifest) stem: &'s [String],
    pub(in crate::manifest) address: Address,
    /// It is a Redis wherever it leads. Otherwise it counts only if it leads to one.
    pub(in crate::manifest) is_redis: bool,
    /// The settings that the address is completed by.
    pub(in crate::manifest) user: Option<&'s Setting>,
    pub(in crate::manifest) password: Option<&'s Setting>,
    pub(in crate::manifest) sentinel_password: Option<&'s Setting>,
    pub(in crate::manifest) sources: Sources,
    /// The setting that keeps the application from using it, such as `redis.enabled: false`.
    pub(in crate::manifest) switched_off_by: Option<&'s Setting>,
}

fn is_among(word: &str, words: &[&str]) -> bool {
    words.contains(&word)
}

fn is_on(setting: &Setting) -> Option<bool> {
    setting
        .known()
        .map(|value| !["false", "0", "no", "off", ""].contains(&value.to_lowercase().as_str()))
}

/// Whether a switch such as `REDIS_ENABLED` or `REDIS_DISABLED` turns Redis off.
fn switches_off(switch: &Setting) -> bool {
    is_on(switch) == Some(switch.has_word(&["disabled", "disable"]))
}

/// Whether a value is a number or a switch.
fn is_no_host(value: &str) -> bool {
    value.parse::<f64>().is_ok()
        || [
            "true", "false", "yes", "no", "on", "off", "auto", "none", "null", "disabled",
            "0.0.0.0",
        ]
        .contains(&value)
}

/// How it is known that the application connects to this address.
fn host_source(setting: &Setting, address: &Address) -> Source {
    let is_address = address.is_url
        || address.hosts.iter().any(|(host, port)| {
            port.is_some() || host.contains('.') || products::mentions_any_server(host)
        })
        || setting.words.last().is_none_or(|last| {
            !is_among(last, &["server", "servers", "node", "nodes", "configuration"])
        });
    setting
        .source
        .clone()
        .max(Source::written_if(is_address, format!("{} is a host name", setting.name)))
}

/// Whether its name says that it holds the address of a Redis.
pub(in crate::manifest) fn names_a_redis(setting: &Setting) -> bool {
    let is_address = setting.words.last().is_some_and(|last| is_among(last, &HOSTS))
        || setting.has_word(&STRINGS[1..]);
    is_address && setting.has_product_name() && !setting.has_word(&OTHERS)
}

pub(in crate::manifest) fn all(settings: &[Setting]) -> Vec<Configured<'_>> {
    settings
        .iter()
        .filter(|setting| !setting.has_word(&OTHERS))
        .filter_map(|setting| Configured::of(setting, settings))
        .collect()
}

/// The addresses in one setting that have a wanted host: the one that it configures, or else those
/// that its text mentions.
pub(super) fn mentioned(
    setting: &Setting,
    settings: &[Setting],
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<Address> {
    let has_wanted_host = |address: &Address| address.hosts.iter().any(|(host, _)| is_wanted(host));
    // A bare name in a file that may not be read shows too little.
    let is_given = setting.source == Source::Written && !setting.has_word(&OTHERS);
    if let Some(configured) =
        Configured::of(setting, settings).filter(|one| is_given && has_wanted_host(&one.address))
    {
        return vec![configured.address];
    }
    let name = setting.name.to_lowercase();
    let is_variable = !setting.is_in_file && !name.starts_with('-');
    let may_be_bare = is_variable && MAYBE_HOSTS.iter().any(|part| name.contains(part));
    let within = Address::within(setting.value.as_deref().unwrap_or_default(), may_be_bare)
        .filter(has_wanted_host);
    within.map(|address| Configured::completed(setting, address, false, settings).address).collect()
}

impl<'s> Configured<'s> {
    fn of(setting: &'s Setting, settings: &'s [Setting]) -> Option<Self> {
        let address = Address::parse(setting.value.as_deref()?)?;
        let has_port = |ports: &[u16]| {
            address.hosts.iter().any(|(_, port)| port.is_some_and(|port| ports.contains(&port)))
        };
        let is_redis = address.is_url || names_a_redis(setting) || has_port(&[6379, 26379]);
        let is_address = setting
            .words
            .last()
            .is_some_and(|last| is_among(last, &HOSTS) || products::is_any_server(last));
        if !is_redis && !is_address || address.hosts.iter().any(|(host, _)| is_no_host(host)) {
            return None;
        }
        Some(Self::completed(setting, address, is_redis, settings))
    }

    /// Adds what the settings beside this one say about the address.
    fn completed(
        setting: &'s Setting,
        mut address: Address,
        is_redis: bool,
        settings: &'s [Setting],
    ) -> Self {
        let suffix = setting
            .words
            .iter()
            .rev()
            .take_while(|word| is_among(word, &HOSTS) || is_among(word, &STRINGS))
            .count();
        let stem = &setting.words[..setting.words.len() - suffix];
        let general: Vec<String> =
            stem.iter().filter(|word| !is_among(word, &ROLES)).cloned().collect();
        let sentinel = [&general[..], &["sentinel".to_owned()]].concat();
        let beside = |stems: &[&[String]], ends: &[&str]| {
            let is_named = |other: &&Setting, stem| {
                other
                    .words
                    .strip_prefix(stem)
                    .is_some_and(|end| ends.contains(&end.concat().as_str()))
            };
            // A flag such as `--port` or `-u` belongs to no Redis.
            let mut stems = stems.iter().filter(|stem| !stem.is_empty());
            // The items of a list have the same names.
            stems.find_map(|stem| {
                settings
                    .iter()
                    .filter(|other| is_named(other, *stem))
                    .min_by_key(|other| other.place != setting.place)
            })
        };
        let text = |setting: Option<&Setting>| {
            setting.and_then(Setting::known).filter(|text| !text.is_empty()).map(str::to_owned)
        };
        address.has_sentinels |= setting.has_word(&["sentinel", "sentinels"]);
        let own: &[&[String]] = if address.has_sentinels { &[&general] } else { &[stem, &general] };
        let (host, is_url) = (host_source(setting, &address), address.is_url);
        let of_port: &[&[String]] = if address.has_sentinels { &[&sentinel] } else { own };
        let port = beside(of_port, &["port", "portnumber"]).filter(|_| !is_url);
        let database = beside(own, &["db", "database", "dbindex", "dbnumber"])
            .filter(|_| address.database.is_none());
        let tls = beside(
            own,
            &["ssl", "tls", "usessl", "usetls", "sslenabled", "tlsenabled", "enabletls"],
        )
        .filter(|_| address.tls != Some(true));
        let user = beside(own, &["user", "username"]).filter(|_| address.user.is_none());
        let password = beside(own, &usual_words(&[Kind::Password, Kind::Auth])).filter(|setting| {
            address.password.is_none() && !matches!(setting.known(), Some("true" | "false"))
        });
        let sentinel_password = beside(&[&sentinel], &usual_words(&[Kind::Password]));
        let master = text(beside(
            &[&sentinel, &general],
            &["master", "mastername", "masterset", "service", "servicename"],
        ));
        address.hosts.iter_mut().for_each(|(_, written)| {
            *written = written.or_else(|| text(port)?.trim().parse().ok());
        });
        address.database = address.database.or_else(|| text(database)?.parse().ok());
        address.master = address.master.or(master).filter(|name| !is_placeholder(name));
        address.tls = tls.map_or(address.tls, is_on);
        let given =
            |part: Option<&Setting>| part.map(|part| part.source.clone()).unwrap_or_default();
        // A URL is complete without them.
        let added = |part: Option<&Setting>| match part {
            Some(part) if is_url => {
                Source::inferred(format!("the application adds {} to the URL", part.name))
            }
            _ => given(part),
        };
        let sources = Sources {
            host,
            port: given(port),
            tls: added(tls),
            user: added(user),
            password: given(password),
            database: added(database),
        };
        // The first one counts, because variables override files.
        let for_all = settings.iter().find(|other| {
            other.words.len() == 2 && other.has_word(&SWITCHES) && other.has_product_name()
        });
        let switched_off_by =
            for_all.into_iter().chain(beside(own, &SWITCHES)).find(|switch| switches_off(switch));
        Self {
            setting,
            stem,
            address,
            is_redis,
            user,
            password,
            sentinel_password,
            sources,
            switched_off_by,
        }
    }
}
