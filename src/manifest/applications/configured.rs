//! Finds the addresses among the settings of a container, each with the port, login and TLS that stand beside it.

use super::{
    address::Address,
    settings::{Setting, is_placeholder},
};

/// Names with one of these words are about a Redis.
pub(super) const REDIS: [&str; 4] = ["redis", "valkey", "keydb", "dragonfly"];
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
const ROLES: [&str; 10] = ["sentinel", "master", "primary", "cluster", "write", "read", "replica", "slave", "reader", "service"];
/// Names with one of these words are about another program, or about the container itself.
const OTHERS: [&str; 10] = ["exporter", "metrics", "commander", "insight", "listen", "bind", "http", "ui", "announce", "image"];
pub(super) const PASSWORDS: [&str; 6] = ["password", "pass", "passwd", "pwd", "auth", "secret"];

/// What a container is told about one Redis.
pub(super) struct Configured<'s> {
    pub(super) setting: &'s Setting,
    /// The words of its name before `host` or `url`.
    pub(super) stem: &'s [String],
    pub(super) address: Address,
    /// It is a Redis wherever it leads. Otherwise it counts only if it leads to one.
    pub(super) is_redis: bool,
    /// The settings that the address is completed by.
    pub(super) user: Option<&'s Setting>,
    pub(super) password: Option<&'s Setting>,
    pub(super) sentinel_password: Option<&'s Setting>,
}

fn is_among(word: &str, words: &[&str]) -> bool {
    words.contains(&word)
}

fn is_on(setting: &Setting) -> Option<bool> {
    setting.known().map(|value| !["false", "0", "no", "off", ""].contains(&value.to_lowercase().as_str()))
}

/// Whether its name says that it holds the address of a Redis.
pub(super) fn names_a_redis(setting: &Setting) -> bool {
    let is_address = setting.words.last().is_some_and(|last| is_among(last, &HOSTS)) || setting.has_word(&STRINGS[1..]);
    is_address && setting.has_word(&REDIS) && !setting.has_word(&OTHERS)
}

pub(super) fn all(settings: &[Setting]) -> Vec<Configured<'_>> {
    let turns_it_off = |setting: &Setting| {
        setting.words.len() == 2
            && setting.has_word(&REDIS)
            && setting.has_word(&["enabled", "enable", "use"])
            && is_on(setting) == Some(false)
    };
    if settings.iter().any(turns_it_off) {
        return Vec::new();
    }
    settings.iter().filter(|setting| !setting.has_word(&OTHERS)).filter_map(|setting| Configured::of(setting, settings)).collect()
}

impl<'s> Configured<'s> {
    fn of(setting: &'s Setting, settings: &'s [Setting]) -> Option<Self> {
        let mut address = Address::parse(setting.value.as_deref()?)?;
        let has_port = |ports: &[u16]| address.hosts.iter().any(|(_, port)| port.is_some_and(|port| ports.contains(&port)));
        let is_redis = address.is_url || names_a_redis(setting) || has_port(&[6379, 26379]);
        let is_address = setting.words.last().is_some_and(|last| is_among(last, &HOSTS) || is_among(last, &REDIS));
        let is_off = |(host, _): &(String, _)| ["true", "false", "none", "null", "disabled", "0.0.0.0"].contains(&host.as_str());
        if !is_redis && !is_address || address.hosts.iter().any(is_off) {
            return None;
        }
        let suffix = setting.words.iter().rev().take_while(|word| is_among(word, &HOSTS) || is_among(word, &STRINGS)).count();
        let stem = &setting.words[..setting.words.len() - suffix];
        let general: Vec<String> = stem.iter().filter(|word| !is_among(word, &ROLES)).cloned().collect();
        let sentinel = [&general[..], &["sentinel".to_owned()]].concat();
        let beside = |stems: &[&[String]], ends: &[&str]| {
            let is_named = |other: &&Setting, stem| other.words.strip_prefix(stem).is_some_and(|end| ends.contains(&end.concat().as_str()));
            // A flag such as `--port` or `-u` belongs to no Redis.
            stems.iter().filter(|stem| !stem.is_empty()).find_map(|stem| settings.iter().find(|other| is_named(other, *stem)))
        };
        let text = |setting: Option<&Setting>| setting.and_then(Setting::known).filter(|text| !text.is_empty()).map(str::to_owned);
        address.has_sentinels |= setting.has_word(&["sentinel", "sentinels"]);
        let own: &[&[String]] = if address.has_sentinels { &[&general] } else { &[stem, &general] };
        if !address.is_url {
            let stems: &[&[String]] = if address.has_sentinels { &[&sentinel] } else { own };
            let port = text(beside(stems, &["port", "portnumber"])).and_then(|port| port.trim().parse().ok());
            address.hosts.iter_mut().for_each(|(_, written)| *written = written.or(port));
        }
        let database = text(beside(own, &["db", "database", "dbindex", "dbnumber"])).and_then(|number| number.parse().ok());
        let master = text(beside(&[&sentinel, &general], &["master", "mastername", "masterset", "service", "servicename"]));
        let tls = beside(own, &["ssl", "tls", "usessl", "usetls", "sslenabled", "tlsenabled", "enabletls"]).map(is_on);
        address.database = address.database.or(database);
        address.master = address.master.or(master).filter(|name| !is_placeholder(name));
        address.tls = match tls {
            Some(flag) if address.tls != Some(true) => flag,
            _ => address.tls,
        };
        Some(Self {
            user: beside(own, &["user", "username"]).filter(|_| address.user.is_none()),
            password: beside(own, &PASSWORDS[..5]).filter(|setting| address.password.is_none() && setting.value.as_deref() != Some("true")),
            sentinel_password: beside(&[&sentinel], &PASSWORDS[..4]),
            setting,
            stem,
            address,
            is_redis,
        })
    }
}
