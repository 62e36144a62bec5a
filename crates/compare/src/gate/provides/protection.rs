//! Finds a password or TLS that the change takes from a Redis or a Sentinel.
//!
//! Each becomes a [`PredictedLoss`].

use super::view::{DeploymentPair, DeploymentView};
use crate::gate::loss::PredictedLoss;
use redis_conformance_manifest::{
    Object,
    roles::{Config, Sentinel, Server},
};
use redis_conformance_verdicts::{finding::Severity, rule_ids::PROTECTION_REMOVED};

/// One Redis or Sentinel in both versions.
struct ComparedServer<'p> {
    pair: &'p DeploymentPair<'p>,
    old: &'p Server,
    new: &'p Server,
    is_sentinel: bool,
    /// Whether the files show only a part of its start after the change.
    has_hidden_start: bool,
}

pub(super) fn losses(pair: &DeploymentPair<'_>) -> Vec<PredictedLoss> {
    let mut servers = Vec::new();
    for (old, new) in pair.redis_in_both() {
        servers.push(ComparedServer {
            pair,
            old: &old.server,
            new: &new.server,
            is_sentinel: false,
            has_hidden_start: new.hidden_start.is_some(),
        });
    }
    for new in &pair.new.roles.sentinels {
        let Some(old) = predecessor(pair, new) else { continue };
        servers.push(ComparedServer {
            pair,
            old: &old.server,
            new: &new.server,
            is_sentinel: true,
            has_hidden_start: new.hidden_start.is_some(),
        });
    }
    servers.iter().flat_map(ComparedServer::losses).collect()
}

/// Returns the Sentinel of the base that becomes `new`: the same container, else one that the
/// change no longer has, in the same workload or with the same masters.
fn predecessor<'p>(pair: &'p DeploymentPair<'_>, new: &Sentinel) -> Option<&'p Sentinel> {
    let in_base = &pair.old.roles.sentinels;
    let in_change = &pair.new.roles.sentinels;
    let same = in_base.iter().find(|old| is_same_container(old, new));
    let mut gone =
        in_base.iter().filter(|old| !in_change.iter().any(|kept| is_same_container(old, kept)));
    same.or(gone.find(|old| {
        old.server.id.workload == new.server.id.workload || master_names(old) == master_names(new)
    }))
}

fn is_same_container(one: &Sentinel, other: &Sentinel) -> bool {
    let [one, other] = [&one.server.id, &other.server.id];
    one.workload == other.workload && one.name == other.name
}

fn master_names(sentinel: &Sentinel) -> Vec<&String> {
    sentinel.monitors.iter().map(|monitor| &monitor.name).collect()
}

impl ComparedServer<'_> {
    fn losses(&self) -> Vec<PredictedLoss> {
        let Self { pair, old, new, .. } = self;
        let mut losses = Vec::new();
        if requires_login(&pair.old, old) && !requires_login(&pair.new, new) {
            losses.push(self.loss("requirepass", "asks for a password"));
        }

        if old.tls.is_some() && new.tls.is_none() {
            losses.push(self.loss("tls-port", "offers TLS"));
        } else if old.tls.is_some() && old.port == 0 && new.port != 0 {
            // `port 0` turns the plain port off.
            losses.push(self.loss("port", "requires TLS"));
        }
        losses
    }

    /// Returns the loss of a protection that `setting` gives. It is an error only if the files show
    /// the value of that setting.
    fn loss(&self, setting: &str, protection: &str) -> PredictedLoss {
        let server = self.new;
        let workload = &server.id.workload;
        let object = self.pair.new.index.get(workload);
        let mut name = object.map_or_else(|| workload.to_string(), Object::report_name);
        if self.is_sentinel {
            name = format!("Sentinel in {name}");
        }

        let is_known = !self.has_hidden_start
            && server.config.missing.is_empty()
            && server.config.outside.is_none()
            && server.config.unknown(setting).is_none();
        let (severity, text) = if is_known {
            (Severity::Error, format!("{name} no longer {protection}."))
        } else {
            (Severity::Untested, format!("The files no longer show that {name} {protection}."))
        };

        let fix = format!(
            "Restore `{setting}`, or accept this finding if the port is protected in another way."
        );
        let place = server.place_of_setting(setting);
        PredictedLoss::new(PROTECTION_REMOVED, severity, workload, place, text, &fix)
    }
}

/// Whether the files give the default user a password, or turn that user off. An ACL that overrides
/// `requirepass` is left to the runs, which try to get in without it.
fn requires_login(view: &DeploymentView<'_>, server: &Server) -> bool {
    let config = &server.config;
    let password = config.setting("requirepass").and_then(|setting| setting.values.first());
    if password.is_some_and(|text| !text.is_empty()) || protects_default_user(config) {
        return true;
    }

    let Some(path) = config.value("aclfile") else { return false };
    // An ACL file that the manifests do not hold is there to protect the server.
    mounted_text(view, server, path)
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

/// Returns the content of the file that the container of the server has at this path.
fn mounted_text(view: &DeploymentView<'_>, server: &Server, path: &str) -> Option<String> {
    let id = &server.id;
    let workload = view.workload(&id.workload)?;
    let container = workload.containers().find(|container| container.pointer == id.pointer)?;
    let mut files = view.index.mounted_files(&container).into_iter();
    files.find(|file| file.path == path).map(|file| file.content)
}
