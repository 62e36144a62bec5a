//! Determines how a client logs in, and whether the manifests show that Redis refuses that login.
//!
//! A setting is an environment variable, an argument or a line of a mounted file. Its holder is the
//! Secret or ConfigMap key that it comes from. The stand-in password is the made-up value that
//! every unset password gets, so a match with it proves nothing. A Redis has a hidden start if its
//! image or a script decides part of its configuration.

use super::{
    ConnectionFault, ConnectionFaultKind,
    client::{ClientContainer, has_hidden_settings},
    destination::RedisNetwork,
};
use crate::{
    Container, FactSource, ObjectIndex, Vocabulary, Workload,
    redis::roles::{
        Config, Redis, Variable,
        clients::{
            configured::ConfiguredAddress,
            settings::{ContainerSetting, is_placeholder},
        },
    },
    render::compose::STAND_IN_PASSWORD,
};
use redis_conformance_base::redact::names::{SecretKind, usual_words};
use std::fmt;

const NO_PASSWORD: &str = "Redis asks for a password, and it has none";
/// Completes "its password was not tested:" if the password of the client or of Redis is unknown.
const EITHER_PASSWORD_UNKNOWN: &str = "no file holds it, or that of Redis";

/// The fault of a client that sends a password to a Redis without one: first the cause, then the
/// assumption under which it matters.
pub const NEEDLESS_PASSWORD: [&str; 2] =
    ["it sends a password, and Redis has none", "its library fails on that, as most do"];

/// The credentials that a client sends.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ClientLogin {
    Anonymous,
    Given {
        /// `None` for the default user.
        user: Option<String>,
        password: String,
    },
    /// The manifests do not show the credentials, so the test uses its own.
    TestCredentials,
}

impl ClientLogin {
    /// An empty `user` is the default user.
    pub(super) fn given(user: String, password: String) -> Self {
        let is_default_user = user.is_empty() || user == "default";
        Self::Given { user: if is_default_user { None } else { Some(user) }, password }
    }

    /// Returns the ACL user, unless that is the default user.
    pub fn user(&self) -> Option<&str> {
        if let Self::Given { user, .. } = self { user.as_deref() } else { None }
    }
}

/// Hides the password.
impl fmt::Debug for ClientLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Login")
    }
}

/// The login that a client's settings give it.
pub(super) struct ConfiguredLogin {
    pub(super) login: ClientLogin,
    /// Why the client's own password cannot be tested.
    pub(super) why_unknown: Option<String>,
}

impl ConfiguredLogin {
    fn known(login: ClientLogin) -> Self {
        Self { login, why_unknown: None }
    }

    fn unknown(why: &str) -> Self {
        let why_unknown = Some(format!("its password was not tested: {why}"));
        Self { login: ClientLogin::TestCredentials, why_unknown }
    }
}

/// Reads the login that belongs to one address of a client.
pub(super) fn read(
    set: &ObjectIndex<'_>,
    configured: &ConfiguredAddress<'_>,
    client: &ClientContainer<'_>,
    redis: &Redis,
) -> ConfiguredLogin {
    // Such a script sends no password, and must not be blamed for that.
    if may_only_wait_for_port(configured) {
        return ConfiguredLogin::known(ClientLogin::TestCredentials);
    }

    let address = &configured.address;
    let user = credential(address.user.as_deref(), configured.user, redis);
    let password = credential(address.password.as_deref(), configured.password, redis);
    let (Some(user), Some(password)) = (user, password) else {
        // A client that reads the same Secret key as Redis has the right password, whatever it is.
        // So the test may use its own, and no doubt is reported.
        if client.settings.iter().any(|setting| has_same_secret(setting, redis)) {
            return ConfiguredLogin::known(ClientLogin::TestCredentials);
        }
        return ConfiguredLogin::unknown("no file holds it");
    };

    // `AUTH default` succeeds with any password if Redis has none.
    let is_password_ignored = user == "default" && needs_no_login(redis);
    if password.is_empty() || is_password_ignored {
        return login_without_password(configured, client, redis);
    }

    // The stand-in is the made-up value that a run gives every unset password. If either side has
    // it, the two passwords may well be equal in production.
    let differs_from_server = server_password(redis) != Some(password.as_str());
    if differs_from_server && (password == STAND_IN_PASSWORD || has_stand_in_password(set, redis)) {
        return ConfiguredLogin::unknown(EITHER_PASSWORD_UNKNOWN);
    }

    ConfiguredLogin::known(ClientLogin::given(user, password))
}

/// Whether an address may belong to a script that waits for the port, and so never logs in.
/// Examples are the unnamed argument in `wait-for-it redis:6379`, and the variable `WAIT_HOSTS`.
fn may_only_wait_for_port(configured: &ConfiguredAddress<'_>) -> bool {
    let is_bare_host = !configured.address.is_url && configured.address.password.is_none();
    let setting = configured.setting;
    is_bare_host && (setting.name.is_empty() || setting.has_word(&["wait"]))
}

/// Returns a user name or a password, from the address itself or else from a separate setting.
///
/// As in a client's own settings, an empty text means that it has none. `None` means that it has
/// one whose value the manifests do not show.
fn credential(
    in_address: Option<&str>,
    setting: Option<&ContainerSetting>,
    redis: &Redis,
) -> Option<String> {
    if let Some(text) = in_address {
        // A text such as `${PASSWORD}` is filled in later. It is usable only if Redis has the very
        // same text.
        let is_known = !is_placeholder(text) || server_password(redis) == Some(text);
        return is_known.then(|| text.to_owned());
    }

    let Some(setting) = setting else { return Some(String::new()) };
    match setting.known_value() {
        // Laravel reads this word as no value.
        Some("null") => Some(String::new()),
        Some(value) => Some(value.to_owned()),
        // A value from a Secret or ConfigMap is taken literally, even if it has a `$` and so looks
        // like a placeholder.
        None if setting.holder.is_some() => setting.value.clone(),
        None => None,
    }
}

/// Returns the login for an address that comes without a password. The client is anonymous unless
/// it may get the password in another way.
fn login_without_password(
    configured: &ConfiguredAddress<'_>,
    client: &ClientContainer<'_>,
    redis: &Redis,
) -> ConfiguredLogin {
    if needs_no_login(redis) {
        return ConfiguredLogin::known(ClientLogin::Anonymous);
    }

    let settings = &client.settings;
    let password_words = usual_words(&[SecretKind::Password, SecretKind::Auth, SecretKind::Secret]);
    let possible_password = settings
        .iter()
        .find(|setting| may_hold_password(setting, &password_words, redis))
        .or_else(|| password_of_data_source(configured.setting, settings));
    if let Some(setting) = possible_password {
        let name = if setting.name.is_empty() { "an argument" } else { &setting.name };
        return ConfiguredLogin::unknown(&format!("it may come from {name}"));
    }

    if client.has_hidden_settings {
        return ConfiguredLogin::unknown("it may be in a Secret or env file that is missing");
    }

    // A setting can have Redis's password here only because both got the stand-in. An unset
    // `DB_PASSWORD` gets it too, so the match does not show that the setting is for Redis.
    if settings.iter().any(|setting| has_same_value(setting, redis)) {
        return ConfiguredLogin::unknown(EITHER_PASSWORD_UNKNOWN);
    }
    ConfiguredLogin::known(ClientLogin::Anonymous)
}

/// Whether the name, the source or the value of a setting suggests that it is the Redis password.
fn may_hold_password(setting: &ContainerSetting, password_words: &[&str], redis: &Redis) -> bool {
    let is_password = setting.has_word(password_words) || setting.name == "-a";
    let is_empty = matches!(setting.value.as_deref(), Some("" | "null"));
    // A name of one word, such as `PASSWORD`, may be for any server.
    let may_be_for_redis = setting.has_product_name()
        || setting.has_word(&["rediscli", "cache", "queue", "broker"])
        || (setting.words.len() == 1 && !is_other_secret(setting, redis));
    if is_password && !is_empty && may_be_for_redis {
        return true;
    }

    let is_stand_in = setting.known_value() == Some(STAND_IN_PASSWORD);
    has_same_secret(setting, redis) || (has_same_value(setting, redis) && !is_stand_in)
}

/// Whether a setting comes from the same key of the same Secret or ConfigMap as Redis's password.
fn has_same_secret(setting: &ContainerSetting, redis: &Redis) -> bool {
    setting.holder.is_some()
        && redis.password.as_ref().is_some_and(|password| password.source == setting.holder)
}

/// Whether the value of a setting equals Redis's password.
fn has_same_value(setting: &ContainerSetting, redis: &Redis) -> bool {
    setting.value.is_some() && server_password(redis) == setting.value.as_deref()
}

/// Whether a setting is a `SECRET`, which is usually a key for signing, and the files show that its
/// value is not Redis's password.
fn is_other_secret(setting: &ContainerSetting, redis: &Redis) -> bool {
    if !setting.has_word(&["secret"]) {
        return false;
    }

    // A path may lead to a file with the password.
    let is_written = |value: &str| {
        value != STAND_IN_PASSWORD && !is_placeholder(value) && !value.starts_with('/')
    };
    let (Some(value), Some(password)) = (setting.value.as_deref(), server_password(redis)) else {
        return false;
    };
    is_written(value) && is_written(password) && value.trim() != password.trim()
}

/// Returns the password of a Redis, or `None` if it has none or the manifests do not show it.
fn server_password(redis: &Redis) -> Option<&str> {
    redis.password.as_ref()?.value.as_deref()
}

/// Finds the password of a Grafana data source, whose `url` is followed by
/// `secureJsonData.password`. All data sources of a file use the same names, so the search stops at
/// the next `url`.
fn password_of_data_source<'s>(
    address: &ContainerSetting,
    settings: &'s [ContainerSetting],
) -> Option<&'s ContainerSetting> {
    let name = format!("{}.secureJsonData.password", address.name.strip_suffix(".url")?);
    let later_lines = settings.iter().filter(|other| {
        other.place.file == address.place.file && other.place.line > address.place.line
    });
    later_lines.take_while(|other| other.name != address.name).find(|other| other.name == name)
}

/// Whether a run gives this Redis a made-up password in place of the one it has in production.
fn has_stand_in_password(set: &ObjectIndex<'_>, redis: &Redis) -> bool {
    if let Some(password) = server_password(redis) {
        let is_template = password.contains(['<', '{']) && is_placeholder(password);
        return password == STAND_IN_PASSWORD || is_template;
    }

    // The manifests show no password. It may come from a setting with an unknown value, in the
    // Redis container or in an init container.
    let id = &redis.server.id;
    let Some(workload) = set.get(&id.workload).and_then(Workload::of) else { return false };
    workload
        .containers()
        .filter(|container| container.init || container.pointer == id.pointer)
        .any(|container| has_unknown_settings(set, &container))
}

fn has_unknown_settings(set: &ObjectIndex<'_>, container: &Container<'_>) -> bool {
    has_hidden_settings(set, container) || set.environment(container).iter().any(has_unknown_value)
}

fn has_unknown_value(variable: &Variable) -> bool {
    match variable.value.as_deref() {
        Some(value) => value == STAND_IN_PASSWORD,
        None => variable.source.is_some(),
    }
}

/// Returns how certain it is that a client has no password. `redis://redis` has a place for a
/// password, so its absence is written in the files. With only `REDIS_HOST=redis` it is a guess,
/// and so it is if the client has its own code or files, which may hold the password.
pub(super) fn source_of_missing_password(
    configured: &ConfiguredAddress<'_>,
    client: &ClientContainer<'_>,
) -> FactSource {
    let has_place_for_password = configured.address.is_url || configured.password.is_some();
    FactSource::written_if(
        has_place_for_password && !client.has_own_files(),
        "the application has no password in its code or its files",
    )
}

/// Whether the manifests show that Redis asks for no login.
fn needs_no_login(redis: &Redis) -> bool {
    let config = &redis.server.config;
    let may_have_users = ["user", "aclfile"].iter().any(|name| config.setting(name).is_some())
        || config.has_unknown_lines();
    let may_have_password = redis.password.is_some()
        || redis.hidden_start.is_some()
        || config.unknown("requirepass").is_some();
    !may_have_users && !may_have_password
}

/// Returns the ACL users that Redis starts with, each as the words of its `user` line: the name,
/// then the rules. Returns `None` if the manifests do not show all of them.
fn acl_users(set: &ObjectIndex<'_>, redis: &Redis) -> Option<Vec<Vec<String>>> {
    if redis.hidden_start.is_some() {
        return None;
    }

    let config = &redis.server.config;
    let Some(acl_path) = config.value("aclfile") else { return user_lines(config) };

    let id = &redis.server.id;
    let workload = Workload::of(set.get(&id.workload)?)?;
    let container = workload.containers().find(|container| container.pointer == id.pointer)?;
    let acl_file = set.mounted_files(&container).into_iter().find(|file| file.path == acl_path)?;
    user_lines(&Config::from_text(&acl_file.content)).filter(|users| !users.is_empty())
}

/// Returns the words of each `user` line, or `None` if a line is known only at run time.
fn user_lines(config: &Config) -> Option<Vec<Vec<String>>> {
    let lines = config.settings("user");
    let has_runtime_value = lines.iter().any(|line| line.open);
    if config.has_unknown_lines() || has_runtime_value {
        return None;
    }

    let mut users = Vec::new();
    for line in lines {
        let words = line.values.iter().flat_map(|value| value.split(' '));
        users.push(words.map(str::to_owned).collect());
    }
    Some(users)
}

/// Returns why the rules of an ACL user refuse a login, or `None` if they may accept it.
fn acl_refusal(rules: &[String], password: Option<&str>) -> Option<&'static str> {
    let last_switch =
        rules.iter().map(|rule| rule.to_lowercase()).rfind(|rule| rule == "on" || rule == "off");
    if last_switch.as_deref() == Some("off") {
        return Some("its ACL user is turned off");
    }

    // In an ACL rule, `>` begins a password and `#` the hash of one.
    let has_password = rules.iter().any(|rule| rule.starts_with(['>', '#']));
    if !has_password || rules.iter().any(|rule| rule_may_accept(rule, password)) {
        return None;
    }

    match password {
        Some(_) => Some("its password is not that of its ACL user"),
        None => Some(NO_PASSWORD),
    }
}

/// Whether one ACL rule may accept a login. A hashed or templated password may match any password.
fn rule_may_accept(rule: &str, password: Option<&str>) -> bool {
    if rule.eq_ignore_ascii_case("nopass") {
        return true;
    }

    let Some(password) = password else { return false };
    match rule.strip_prefix('>') {
        Some(expected) => {
            expected == password || expected == STAND_IN_PASSWORD || is_placeholder(expected)
        }
        None => rule.starts_with('#'),
    }
}

/// Returns the fault of a login, if the manifests alone show one.
pub(super) fn fault(
    network: &RedisNetwork<'_>,
    login: &ClientLogin,
    configured: &ConfiguredAddress<'_>,
    redis: &Redis,
) -> Option<ConnectionFault> {
    let password = match login {
        ClientLogin::TestCredentials => return None,
        ClientLogin::Anonymous => None,
        ClientLogin::Given { password, .. } => Some(password.as_str()),
    };
    let user = login.user();
    let users = acl_users(network.set, redis)?;

    let user_name = user.unwrap_or("default");
    let rules = users.iter().find(|words| words.first().is_some_and(|name| name == user_name));
    if let Some(rules) = rules {
        let why = acl_refusal(rules, password)?;
        if !network.acl_user_creators().is_empty() {
            // A command may change the user after Redis has started.
            return None;
        }
        let setting = configured.password.unwrap_or(configured.setting);
        return Some(login_fault(why, setting, FactSource::Written));
    }

    // From here on, no `user` line defines the client's user.
    let has_named_user = user.is_some();
    if has_named_user && network.acl_user_creators().is_empty() {
        return Some(undefined_user_fault(configured, &users, network.set.manifests.words()));
    }
    // Neither check below applies with an ACL file: Redis may save a created user there, and it
    // ignores `requirepass`.
    if redis.server.config.setting("aclfile").is_some() {
        return None;
    }
    if has_named_user {
        return lost_user_fault(network, configured, redis);
    }
    requirepass_fault(password, configured, redis)
}

/// Returns the fault of an ACL user that is not among the `defined_users`, and that nothing
/// creates.
fn undefined_user_fault(
    configured: &ConfiguredAddress<'_>,
    defined_users: &[Vec<String>],
    words: &Vocabulary,
) -> ConnectionFault {
    // If Redis defines no users at all, the client may not really send the name, so the fault is a
    // guess.
    let source = FactSource::written_if(
        !defined_users.is_empty(),
        "its library sends the user name and nothing else creates that user",
    );
    let variable = configured.user.map_or_default(|setting| format!(" ({})", setting.name));

    let why = format!("the {} do not define its ACL user{variable}", words.manifests);
    login_fault(&why, configured.user.unwrap_or(configured.setting), source)
}

/// Returns a fault if a Job creates the ACL user, because Redis forgets that user at a restart.
fn lost_user_fault(
    network: &RedisNetwork<'_>,
    configured: &ConfiguredAddress<'_>,
    redis: &Redis,
) -> Option<ConnectionFault> {
    let namespace = redis.server.id.workload.namespace.as_str();
    let job = network
        .acl_user_creators()
        .iter()
        .find(|object| object.kind() == "Job" && object.namespace() == namespace)?;

    let setting = configured.user.unwrap_or(configured.setting);
    Some(ConnectionFault {
        kind: ConnectionFaultKind::UserLost,
        why: format!("Job {} creates its ACL user once, and no config file defines it", job.name()),
        place: setting.place.clone(),
        source: FactSource::Written,
    })
}

/// Compares the password of the default user with the `requirepass` of Redis.
fn requirepass_fault(
    password: Option<&str>,
    configured: &ConfiguredAddress<'_>,
    redis: &Redis,
) -> Option<ConnectionFault> {
    let password_setting = configured.password.unwrap_or(configured.setting);
    match (password, &redis.password) {
        (None, Some(_)) => Some(login_fault(NO_PASSWORD, configured.setting, FactSource::Written)),
        (Some(password), Some(required)) => {
            if required.value.as_ref()?.trim() == password.trim() {
                return None;
            }
            let why = "its password is not that of Redis";
            Some(login_fault(why, password_setting, FactSource::Written))
        }
        (Some(_), None) if needs_no_login(redis) => {
            let [why, assumption] = NEEDLESS_PASSWORD;
            Some(login_fault(why, password_setting, FactSource::inferred(assumption)))
        }
        _ => None,
    }
}

fn login_fault(why: &str, setting: &ContainerSetting, source: FactSource) -> ConnectionFault {
    ConnectionFault {
        kind: ConnectionFaultKind::Login,
        why: why.into(),
        place: setting.place.clone(),
        source,
    }
}
