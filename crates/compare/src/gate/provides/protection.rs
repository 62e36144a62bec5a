//! Finds a password or TLS that the change takes from a Redis.
//!
//! Each becomes a [`PredictedLoss`].

use super::{routes::ComparedRedis, view::DeploymentView};
use crate::gate::loss::PredictedLoss;
use redis_conformance_manifest::{
    Object,
    roles::{Config, Redis},
};
use redis_conformance_verdicts::{finding::Severity, rule_ids::PROTECTION_REMOVED};

pub(super) fn losses(redis: &ComparedRedis<'_>) -> Vec<PredictedLoss> {
    let mut losses = Vec::new();
    if requires_login(&redis.pair.old, redis.old) && !requires_login(&redis.pair.new, redis.new) {
        losses.push(loss(redis, "requirepass", "asks for a password"));
    }

    let old = &redis.old.server;
    let new = &redis.new.server;
    if old.tls.is_some() && new.tls.is_none() {
        losses.push(loss(redis, "tls-port", "offers TLS"));
    } else if old.tls.is_some() && old.port == 0 && new.port != 0 {
        // `port 0` turns the plain port off.
        losses.push(loss(redis, "port", "requires TLS"));
    }
    losses
}

/// Returns the loss of a protection that `setting` gives. It is an error only if the files show
/// the value of that setting.
fn loss(redis: &ComparedRedis<'_>, setting: &str, protection: &str) -> PredictedLoss {
    let server = &redis.new.server;
    let workload = &server.id.workload;
    let object = redis.pair.new.index.get(workload);
    let name = object.map_or_else(|| workload.to_string(), Object::report_name);

    let is_known = redis.new.hidden_start.is_none()
        && server.config.missing.is_empty()
        && server.config.outside.is_none()
        && server.config.unknown(setting).is_none();
    let (severity, text) = if is_known {
        (Severity::Error, format!("{name} no longer {protection}."))
    } else {
        (Severity::Untested, format!("The files no longer show that {name} {protection}."))
    };

    let fix = format!(
        "Restore `{setting}`, or accept this finding if Redis is protected in another way."
    );
    let place = server.place_of_setting(setting);
    PredictedLoss::new(PROTECTION_REMOVED, severity, workload, place, text, &fix)
}

/// Whether the files give the default user a password, or turn that user off. An ACL that overrides
/// `requirepass` is left to the runs, which try to get in without it.
fn requires_login(view: &DeploymentView<'_>, redis: &Redis) -> bool {
    let config = &redis.server.config;
    if redis.password.is_some() || protects_default_user(config) {
        return true;
    }

    let Some(path) = config.value("aclfile") else { return false };
    // An ACL file that the manifests do not hold is there to protect Redis.
    mounted_text(view, redis, path)
        .is_none_or(|text| protects_default_user(&Config::from_text(&text)))
}

fn protects_default_user(config: &Config) -> bool {
    let mut users = config.settings("user").iter().map(|line| &line.values);
    let Some(rules) = users.rfind(|words| words.first().is_some_and(|name| name == "default"))
    else {
        return false;
    };
    let has_rule = |rule: &str| rules.iter().any(|word| word.eq_ignore_ascii_case(rule));
    has_rule("off") || !has_rule("nopass")
}

/// Returns the content of the file that the container of Redis has at this path.
fn mounted_text(view: &DeploymentView<'_>, redis: &Redis, path: &str) -> Option<String> {
    let id = &redis.server.id;
    let workload = view.workload(&id.workload)?;
    let container = workload.containers().find(|container| container.pointer == id.pointer)?;
    let mut files = view.index.mounted_files(&container).into_iter();
    files.find(|file| file.path == path).map(|file| file.content)
}
