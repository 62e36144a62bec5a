//! Finds the Redis addresses among the settings of a container.
//!
//! An address is often spread over several settings, such as `REDIS_HOST`, `REDIS_PORT` and
//! `REDIS_PASSWORD`. They are matched by the stem of their names, which here is `redis`.
//!
//! A setting is an environment variable, a command-line option or an entry of a config file.

use super::{
    address::ParsedAddress,
    settings::{ContainerSetting, is_placeholder},
};
use crate::{
    FactSource,
    redis::roles::{REDIS_PORT, SENTINEL_PORT},
};
use redis_conformance_base::{
    products,
    redact::names::{SecretKind, usual_words},
};

/// Words that end the name of a setting whose value is an address.
const ADDRESS_WORDS: [&str; 18] = [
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
const CONNECTION_STRING_WORDS: [&str; 5] =
    ["connection", "string", "strings", "connectionstring", "configuration"];

/// Words that tell apart several addresses of one Redis. The related settings may lack them: the
/// password for `REDIS_MASTER_HOST` may be `REDIS_PASSWORD`.
const ROLE_WORDS: [&str; 10] = [
    "sentinel", "master", "primary", "cluster", "write", "read", "replica", "slave", "reader",
    "service",
];

/// Names with one of these words are about another program, or about the container itself.
const UNRELATED_WORDS: [&str; 10] = [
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

/// If the name of a variable contains one of these, its value may be a *bare* host name, one
/// without a scheme, a port or a dot. `REDIS_SERVICE=redis` names a host, while
/// `CACHE_DRIVER=redis` does not.
const BARE_HOST_HINTS: [&str; 12] = [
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

/// Words of names that turn the use of Redis on or off.
const SWITCH_WORDS: [&str; 5] = ["enabled", "enable", "use", "disabled", "disable"];

/// The endings of names that hold an ACL user.
const USER_ENDINGS: [&str; 2] = ["user", "username"];

/// The endings of names that turn TLS on or off.
const TLS_ENDINGS: [&str; 7] =
    ["ssl", "tls", "usessl", "usetls", "sslenabled", "tlsenabled", "enabletls"];

/// The source of each fact about a client's configuration.
#[derive(Clone, Debug, Default, Hash)]
pub struct FactSources {
    /// The source of the fact that the application connects to this host at all.
    pub(crate) host: FactSource,
    pub(crate) port: FactSource,
    pub(crate) tls: FactSource,
    pub(crate) user: FactSource,
    pub(crate) password: FactSource,
    pub(crate) database: FactSource,
}

/// The address of one Redis in a container's settings, with the settings that belong to it.
pub(crate) struct ConfiguredAddress<'s> {
    /// The setting that holds the host.
    pub(crate) setting: &'s ContainerSetting,
    /// The words of that setting's name before `host` or `url`.
    pub(crate) stem: &'s [String],
    pub(crate) address: ParsedAddress,
    /// Whether the address is certainly meant for a Redis, as shown by its scheme, its port or the
    /// setting's name. Otherwise, as with `CACHE_HOST`, it counts only if it leads to a Redis.
    pub(crate) is_certainly_redis: bool,
    /// The separate setting with the user, if the address has none.
    pub(crate) user: Option<&'s ContainerSetting>,
    /// The separate setting with the password, if the address has none.
    pub(crate) password: Option<&'s ContainerSetting>,
    pub(crate) sentinel_user: Option<&'s ContainerSetting>,
    pub(crate) sentinel_password: Option<&'s ContainerSetting>,
    pub(crate) sources: FactSources,
    /// The setting that keeps the application from using Redis, such as `redis.enabled: false`.
    pub(crate) switched_off_by: Option<&'s ContainerSetting>,
}

/// Whether the name of the setting says that it holds the address of a Redis.
pub(crate) fn names_a_redis(setting: &ContainerSetting) -> bool {
    // The slice skips the word `connection`, which is also in names such as
    // `REDIS_CONNECTION_TIMEOUT`.
    let names_connection_string = setting.has_word(&CONNECTION_STRING_WORDS[1..]);
    let names_address = ends_with_any(setting, &ADDRESS_WORDS) || names_connection_string;
    names_address && setting.has_product_name() && !setting.has_word(&UNRELATED_WORDS)
}

/// Returns every address among the settings that is, or may be, that of a Redis.
pub(crate) fn find_addresses(settings: &[ContainerSetting]) -> Vec<ConfiguredAddress<'_>> {
    settings
        .iter()
        .filter(|setting| !setting.has_word(&UNRELATED_WORDS))
        .filter_map(|setting| ConfiguredAddress::from_setting(setting, settings))
        .collect()
}

/// Returns the addresses in one setting that have a wanted host. If the whole value is an address,
/// that is the only result. Otherwise the value is searched as free text, such as a script.
/// `settings` are all settings of the container.
pub(super) fn mentioned_addresses(
    setting: &ContainerSetting,
    settings: &[ContainerSetting],
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<ParsedAddress> {
    let has_wanted_host =
        |address: &ParsedAddress| address.hosts.iter().any(|(host, _)| is_wanted(host));

    // `from_setting` accepts a bare name such as `host: redis`. That is too little evidence in a
    // file of which we only infer that the application reads it.
    let is_reliable = setting.source == FactSource::Written && !setting.has_word(&UNRELATED_WORDS);
    if is_reliable
        && let Some(configured) = ConfiguredAddress::from_setting(setting, settings)
        && has_wanted_host(&configured.address)
    {
        return vec![configured.address];
    }

    let name = setting.name.to_lowercase();
    let is_variable = !setting.is_in_file && !name.starts_with('-');
    let may_be_bare = is_variable && BARE_HOST_HINTS.iter().any(|hint| name.contains(hint));
    // A mere mention does not show that the address is meant for a Redis.
    let is_certainly_redis = false;
    ParsedAddress::find_in_text(setting.value.as_deref().unwrap_or_default(), may_be_bare)
        .filter(has_wanted_host)
        .map(|address| {
            ConfiguredAddress::with_siblings(setting, address, is_certainly_redis, settings).address
        })
        .collect()
}

impl<'s> ConfiguredAddress<'s> {
    /// Reads the address in a setting. `None` if the setting does not hold a possible Redis
    /// address.
    fn from_setting(
        setting: &'s ContainerSetting,
        settings: &'s [ContainerSetting],
    ) -> Option<Self> {
        let address = ParsedAddress::parse(setting.value.as_deref()?)?;
        if address.hosts.iter().any(|(host, _)| cannot_be_host(host)) {
            return None;
        }

        let has_redis_port =
            address.hosts.iter().any(|(_, port)| matches!(*port, Some(REDIS_PORT | SENTINEL_PORT)));
        let is_certainly_redis = address.is_url || names_a_redis(setting) || has_redis_port;
        let is_named_like_address = ends_with_any(setting, &ADDRESS_WORDS)
            || setting.words.last().is_some_and(|last| products::is_any_server(last));
        if !is_certainly_redis && !is_named_like_address {
            return None;
        }

        Some(Self::with_siblings(setting, address, is_certainly_redis, settings))
    }

    /// Completes the address in `setting` from the other settings with the same stem.
    fn with_siblings(
        setting: &'s ContainerSetting,
        mut address: ParsedAddress,
        is_certainly_redis: bool,
        settings: &'s [ContainerSetting],
    ) -> Self {
        address.has_sentinels |= setting.has_word(&["sentinel", "sentinels"]);
        let siblings = SiblingSettings::new(setting, settings, address.has_sentinels);
        let parts = siblings.parts_missing_from(&address);

        // This must come before `complete`. A port that is written with the host shows that it is a
        // host, but one that `complete` adds from another setting does not.
        let sources = parts.sources(setting, &address);
        parts.complete(&mut address);

        Self {
            setting,
            stem: siblings.stem,
            address,
            is_certainly_redis,
            user: parts.user,
            password: parts.password,
            sentinel_user: siblings.find(&siblings.sentinel_stem, &USER_ENDINGS),
            sentinel_password: siblings.sentinel_password(),
            sources,
            switched_off_by: siblings.disabling_switch(),
        }
    }
}

/// Looks up the settings that belong to an address by their names.
///
/// The examples below are for the setting `REDIS_MASTER_HOST`.
struct SiblingSettings<'s> {
    address_setting: &'s ContainerSetting,
    settings: &'s [ContainerSetting],
    /// The words of the name without its ending: `redis master`.
    stem: &'s [String],
    /// The stem without the [`ROLE_WORDS`]: `redis`.
    stem_without_role: Vec<String>,
    /// The stem of the settings that are about the Sentinels: `redis sentinel`.
    sentinel_stem: Vec<String>,
    /// Whether the hosts of the address are Sentinels.
    has_sentinels: bool,
}

impl<'s> SiblingSettings<'s> {
    fn new(
        address_setting: &'s ContainerSetting,
        settings: &'s [ContainerSetting],
        has_sentinels: bool,
    ) -> Self {
        let mut stem = address_setting.words.as_slice();
        while let [rest @ .., last] = stem
            && (is_among(last, &ADDRESS_WORDS) || is_among(last, &CONNECTION_STRING_WORDS))
        {
            stem = rest;
        }

        let stem_without_role: Vec<String> =
            stem.iter().filter(|word| !is_among(word, &ROLE_WORDS)).cloned().collect();
        let mut sentinel_stem = stem_without_role.clone();
        sentinel_stem.push("sentinel".to_owned());

        Self { address_setting, settings, stem, stem_without_role, sentinel_stem, has_sentinels }
    }

    /// Finds the setting whose name is the stem followed by one of the endings.
    fn find(&self, stem: &[String], endings: &[&str]) -> Option<&'s ContainerSetting> {
        // The stem of `--host` is empty. It would match any `--port`, which may be the
        // application's own.
        if stem.is_empty() {
            return None;
        }

        // In a list of servers, each item has a `port` with the same name. So a setting at the
        // location of the address is preferred: its key is `false`, the minimum.
        self.settings
            .iter()
            .filter(|setting| has_name(setting, stem, endings))
            .min_by_key(|setting| setting.place != self.address_setting.place)
    }

    /// Finds a setting that is about Redis itself: first `REDIS_MASTER_PASSWORD`, then
    /// `REDIS_PASSWORD`.
    ///
    /// The first step is skipped for an address such as `REDIS_SENTINEL_HOSTS`, because
    /// `REDIS_SENTINEL_PASSWORD` is the password of the Sentinels and not of Redis.
    fn find_for_redis(&self, endings: &[&str]) -> Option<&'s ContainerSetting> {
        if !self.has_sentinels
            && let Some(setting) = self.find(self.stem, endings)
        {
            return Some(setting);
        }
        self.find(&self.stem_without_role, endings)
    }

    /// Finds the settings for the parts that the address does not have itself.
    fn parts_missing_from(&self, address: &ParsedAddress) -> AddressParts<'s> {
        let mut parts = AddressParts { master: self.master_name(), ..AddressParts::default() };
        if !address.is_url {
            parts.port = self.port();
        }
        if address.database.is_none() {
            parts.database = self.find_for_redis(&["db", "database", "dbindex", "dbnumber"]);
        }
        if address.tls != Some(true) {
            parts.tls = self.find_for_redis(&TLS_ENDINGS);
        }
        if address.user.is_none() {
            parts.user = self.find_for_redis(&USER_ENDINGS);
        }
        if address.password.is_none() {
            parts.password = self.password();
        }
        parts
    }

    fn port(&self) -> Option<&'s ContainerSetting> {
        let endings = ["port", "portnumber"];
        if self.has_sentinels {
            self.find(&self.sentinel_stem, &endings)
        } else {
            self.find_for_redis(&endings)
        }
    }

    fn password(&self) -> Option<&'s ContainerSetting> {
        let setting =
            self.find_for_redis(&usual_words(&[SecretKind::Password, SecretKind::Auth]))?;
        // `REDIS_AUTH=true` turns authentication on, and is not the password.
        let is_switch = matches!(setting.known_value(), Some("true" | "false"));
        if is_switch { None } else { Some(setting) }
    }

    fn sentinel_password(&self) -> Option<&'s ContainerSetting> {
        self.find(&self.sentinel_stem, &usual_words(&[SecretKind::Password]))
    }

    fn master_name(&self) -> Option<&'s ContainerSetting> {
        let endings = ["master", "mastername", "masterset", "service", "servicename"];
        self.find(&self.sentinel_stem, &endings)
            .or_else(|| self.find(&self.stem_without_role, &endings))
    }

    /// Finds the switch that turns off Redis as a whole, or else this address.
    fn disabling_switch(&self) -> Option<&'s ContainerSetting> {
        // Only the first such switch counts. Variables come before files in `settings`, and
        // override them.
        if let Some(switch) = self.settings.iter().find(|setting| is_global_switch(setting))
            && switches_off(switch)
        {
            return Some(switch);
        }
        self.find_for_redis(&SWITCH_WORDS).filter(|switch| switches_off(switch))
    }
}

/// The separate settings that complete an address.
#[derive(Default)]
struct AddressParts<'s> {
    port: Option<&'s ContainerSetting>,
    database: Option<&'s ContainerSetting>,
    tls: Option<&'s ContainerSetting>,
    user: Option<&'s ContainerSetting>,
    password: Option<&'s ContainerSetting>,
    master: Option<&'s ContainerSetting>,
}

impl AddressParts<'_> {
    /// Fills in the port, the database, the master's name and TLS.
    fn complete(&self, address: &mut ParsedAddress) {
        let default_port = known_value(self.port).and_then(|port| port.trim().parse().ok());
        for (_, port) in &mut address.hosts {
            *port = port.or(default_port);
        }

        if address.database.is_none() {
            address.database = known_value(self.database).and_then(|number| number.parse().ok());
        }

        if address.master.is_none() {
            address.master = known_value(self.master).map(str::to_owned);
        }
        if address.master.as_deref().is_some_and(is_placeholder) {
            address.master = None;
        }

        if let Some(tls) = self.tls {
            address.tls = is_on(tls);
        }
    }

    fn sources(&self, address_setting: &ContainerSetting, address: &ParsedAddress) -> FactSources {
        FactSources {
            host: host_source(address_setting, address),
            port: source_of(self.port),
            tls: source_of_addition(self.tls, address),
            user: source_of_addition(self.user, address),
            password: source_of(self.password),
            database: source_of_addition(self.database, address),
        }
    }
}

/// Returns the source of the fact that the application connects to this address.
fn host_source(setting: &ContainerSetting, address: &ParsedAddress) -> FactSource {
    let has_obvious_host = address.hosts.iter().any(|(host, port)| {
        port.is_some() || host.contains('.') || products::mentions_any_server(host)
    });
    // The value of `REDIS_SERVER=main` may be a host, or just a label.
    let has_ambiguous_name =
        ends_with_any(setting, &["server", "servers", "node", "nodes", "configuration"]);
    let is_certainly_host = address.is_url || has_obvious_host || !has_ambiguous_name;

    // Sources are ordered from certain to uncertain, so `max` picks the less certain one.
    let assumption = format!("{} is a host name", setting.name);
    setting.source.clone().max(FactSource::written_if(is_certainly_host, assumption))
}

fn source_of(part: Option<&ContainerSetting>) -> FactSource {
    part.map_or_default(|setting| setting.source.clone())
}

/// Returns the source of an optional part of an address: TLS, the user or the database. A URL is
/// complete without it, so it is only inferred that the application adds it to a URL.
fn source_of_addition(part: Option<&ContainerSetting>, address: &ParsedAddress) -> FactSource {
    match part {
        Some(setting) if address.is_url => {
            FactSource::inferred(format!("the application adds {} to the URL", setting.name))
        }
        _ => source_of(part),
    }
}

/// Returns the value of a setting, unless it is unknown or empty.
fn known_value(setting: Option<&ContainerSetting>) -> Option<&str> {
    setting?.known_value().filter(|value| !value.is_empty())
}

fn is_among(word: &str, words: &[&str]) -> bool {
    words.contains(&word)
}

/// Whether the last word of the setting's name is one of these.
fn ends_with_any(setting: &ContainerSetting, words: &[&str]) -> bool {
    setting.words.last().is_some_and(|last| is_among(last, words))
}

/// Whether the setting's name is the stem followed by one of the endings. An ending may span
/// several words: `dbindex` matches `DB_INDEX`.
fn has_name(setting: &ContainerSetting, stem: &[String], endings: &[&str]) -> bool {
    setting.words.strip_prefix(stem).is_some_and(|ending| is_among(&ending.concat(), endings))
}

/// Reads a setting as a boolean. `None` if its value is unknown.
fn is_on(setting: &ContainerSetting) -> Option<bool> {
    let value = setting.known_value()?.to_lowercase();
    Some(!is_among(&value, &["false", "0", "no", "off", ""]))
}

/// Whether the setting is a switch for Redis as a whole, such as `REDIS_ENABLED`.
fn is_global_switch(setting: &ContainerSetting) -> bool {
    setting.words.len() == 2 && setting.has_word(&SWITCH_WORDS) && setting.has_product_name()
}

/// Whether a switch such as `REDIS_ENABLED` or `REDIS_DISABLED` turns Redis off.
fn switches_off(switch: &ContainerSetting) -> bool {
    let Some(is_set_to_true) = is_on(switch) else { return false };
    if switch.has_word(&["disabled", "disable"]) { is_set_to_true } else { !is_set_to_true }
}

/// Whether a value is a number or a keyword, and so is not a host to connect to.
fn cannot_be_host(value: &str) -> bool {
    const KEYWORDS: [&str; 11] =
        ["true", "false", "yes", "no", "on", "off", "auto", "none", "null", "disabled", "0.0.0.0"];
    value.parse::<f64>().is_ok() || KEYWORDS.contains(&value)
}
