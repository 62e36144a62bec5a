//! Predicts findings from the manifests alone, and has the questions that such rules ask of them.

#[cfg(test)]
mod tests;

use crate::{
    manifest::{
        Index, Object, Roles, Source, Workload,
        applications::Usage,
        on_all_cores,
        roles::{Redis, Sentinel, Server},
    },
    rules::{Facts, Rule, conclude, draft::Draft, explanation::Explanation},
    verdicts::finding::Finding,
};
use serde_json::Value;

/// The predictions for each Redis of a set.
pub(crate) fn check(set: &Index<'_>, roles: &Roles, usage: impl Fn(&Redis) -> Usage) -> Vec<Finding> {
    let running = roles.redis.iter().filter(|redis| redis.server.replicas != Some(0));
    let running: Vec<(&Redis, Usage)> = running.map(|redis| (redis, usage(redis))).collect();
    let of_each = on_all_cores(&running, |(redis, usage)| {
        let (facts, mut drafts) = (Facts { set, roles, redis, usage }, Vec::new());
        for rule in Rule::all() {
            for explanation in (rule.predict)(&facts).into_iter().chain((rule.check)(&facts)) {
                Draft::new(rule, explanation.predicted()).add_to(&mut drafts);
            }
        }
        conclude(&facts, drafts, None)
    });
    let mut all: Vec<Finding> = of_each.into_iter().flatten().collect();
    // Several Redis may share their Sentinels.
    let mut seen = std::collections::BTreeSet::new();
    all.retain(|finding| seen.insert((finding.id.clone(), finding.subject.clone(), finding.place.clone())));
    all
}

impl<'a> Facts<'a> {
    /// Blames the Redis under test.
    pub(super) fn warn(&self, why: impl Into<String>) -> Explanation {
        Explanation::new(&self.redis.server, why)
    }

    /// Its workload.
    pub(super) fn object(&self) -> Option<&'a Object> {
        self.set.get(&self.redis.server.id.workload)
    }

    /// A field of its container, or else of its pod.
    pub(super) fn value(&self, field: &str) -> Option<&'a Value> {
        let (server, object) = (&self.redis.server, self.object()?);
        object
            .at(&[&server.id.pointer, "/", field].concat())
            .or_else(|| object.at(&[Workload::of(object)?.template, "/spec/", field].concat()))
    }

    /// Blames the line of such a field.
    pub(super) fn warn_at(&self, field: &str, why: impl Into<String>) -> Explanation {
        self.warn(why).at(self.field(&self.redis.server, field))
    }

    /// Blames the line of a setting.
    pub(super) fn warn_of(&self, setting: &str, why: impl Into<String>) -> Explanation {
        self.warn(why).at(Self::setting(&self.redis.server, setting))
    }

    /// A setting's value, or `default`; `None` if only the running container knows.
    pub(super) fn known(&self, name: &str, default: &'a str) -> Option<&'a str> {
        let config = &self.redis.server.config;
        let value = config.value(name).or(self.redis.hidden_start.is_none().then_some(default));
        value.filter(|_| config.unknown(name).is_none())
    }

    /// How it is known that Redis starts with the settings that were read.
    pub(super) fn start_source(&self) -> Source {
        let is_plain = self.redis.hidden_start.is_none() && !self.redis.server.config.has_unknown_lines();
        Source::written_if(is_plain, "nothing changes its settings at the start").max(Self::image_source(&self.redis.server))
    }

    /// How it is known what the image of a server does.
    pub(super) fn image_source(server: &Server) -> Source {
        Source::written_if(server.id.image.is_official(), "its image starts like the official one")
    }

    /// How the number of pods of a server is known. Compose takes it from its command line too.
    pub(super) fn scale_source(&self, server: &Server) -> Source {
        Source::written_if(!self.is_compose(server) && server.replicas > Some(1), "no more are started than these files name")
    }

    /// Whether it has a password or ACL users, or may have them.
    pub(super) fn has_login(&self) -> bool {
        self.known("requirepass", "") != Some("") || ["user", "aclfile"].iter().any(|name| self.redis.server.config.setting(name).is_some())
    }

    /// Whether the append-only file and snapshots are on; `None` if only the running container knows.
    pub(super) fn persistence(&self) -> Option<(bool, bool)> {
        let append_only = self.known("appendonly", "no")?.eq_ignore_ascii_case("yes");
        let saves = !self.redis.server.config.saves().is_empty();
        (append_only || self.known("save", "").is_some()).then_some((append_only, saves))
    }

    /// Whether it writes files to a volume that outlives the pod.
    pub(super) fn is_persistent(&self) -> bool {
        self.redis.data.volume.outlives_the_pod() && self.persistence().is_some_and(|(append_only, saves)| append_only || saves)
    }

    pub(super) fn pods(&self) -> u64 {
        self.redis.server.replicas.unwrap_or(1)
    }

    /// The Redis pods of its namespace, less one master.
    pub(super) fn replicas(&self) -> Option<u64> {
        let near = self.roles.redis.iter().filter(|redis| redis.server.id.workload.namespace == self.redis.server.id.workload.namespace);
        Some(near.map(|redis| redis.server.replicas).sum::<Option<u64>>()?.saturating_sub(1))
    }

    /// Whether its workload has several pods in Kubernetes that hold copies of each other.
    pub(super) fn is_replicated(&self) -> bool {
        let has_copies = self.redis.replicates || !self.sentinels().is_empty() || self.known("cluster-enabled", "no") == Some("yes");
        self.pods() > 1 && has_copies && !self.is_compose(&self.redis.server)
    }

    /// The Sentinels of its workload, or else those that have a workload of their own in its namespace.
    pub(super) fn sentinels(&self) -> Vec<&'a Sentinel> {
        let own = &self.redis.server.id.workload;
        let is_near = |sentinel: &&Sentinel| {
            let theirs = &sentinel.server.id.workload;
            let is_alone = || self.roles.redis.iter().all(|redis| redis.server.id.workload != *theirs);
            let is_own_name =
                |name: &str| name == format!("{}-0", own.name) || self.redis.server.services.iter().any(|service| service.key.name == name);
            let is_monitored = || sentinel.monitors.iter().filter_map(|monitor| monitor.host.split('.').next()).any(is_own_name);
            theirs == own
                || theirs.namespace == own.namespace
                    && (self.redis.replicates || self.roles.redis.len() == 1 || is_monitored())
                    && is_alone()
        };
        self.roles.sentinels.iter().filter(is_near).filter(|sentinel| sentinel.server.replicas != Some(0)).collect()
    }

    /// Whether a probe, such as `livenessProbe`, passes only on `PONG`; `None` if there is none or a script decides.
    pub(super) fn needs_pong(&self, probe: &str) -> Option<bool> {
        let probe = self.value(probe)?;
        let words: Vec<&str> = probe["exec"]["command"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        let command = words.join(" ");
        if !command.contains("-cli") || !command.to_lowercase().contains("ping") || command.contains("LOADING") {
            return probe.get("tcpSocket").map(|_| false);
        }
        Some(command.contains("PONG") || command.contains(" -e "))
    }
}
