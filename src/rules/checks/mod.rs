//! Predicts findings from the manifests alone, and has the questions that such rules ask of them.

mod cluster;
mod group;
mod outlook;
#[cfg(test)]
mod tests;

use crate::{
    manifest::{
        Ends, Index, Object, Roles, Source, Workload,
        applications::{Applications, FaultKind, Usage},
        json, on_all_cores,
        roles::{Command, Redis, Server, commands_of},
    },
    rules::{
        Facts, Rule, causes::sentinel_monitors_wrong_address, conclude, connections, draft::Draft,
        explanation::Explanation,
    },
    verdicts::{finding::Finding, outlook::Outlook},
};
use serde_json::Value;

/// The predictions for each Redis of a set.
pub(crate) fn check(
    set: &Index<'_>,
    roles: &Roles,
    usage: impl Fn(&Redis) -> Usage,
) -> Vec<Finding> {
    predict(set, roles, usage).0
}

/// The same, with what each Redis keeps and who reaches it.
pub(crate) fn predict(
    set: &Index<'_>,
    roles: &Roles,
    usage: impl Fn(&Redis) -> Usage,
) -> (Vec<Finding>, Vec<Outlook>) {
    let (ends, all) = (
        Ends::of(set, roles),
        Vec::from_iter(roles.redis.iter().map(|redis| (redis, usage(redis)))),
    );
    let of_each = on_all_cores(&all, |(redis, usage)| {
        let (facts, mut predicted) = (Facts::new(set, roles, redis, usage), Vec::new());
        let is_running = redis.server.replicas != Some(0);
        let loose = ends.loose(redis);
        for rule in Rule::all().filter(|_| is_running) {
            let of_ends = loose.iter().filter_map(|end| (rule.explain_end)(&facts, end));
            predicted.extend(
                (rule.predict)(&facts)
                    .into_iter()
                    .chain((rule.check)(&facts))
                    .chain(of_ends)
                    .map(|found| (rule, found)),
            );
        }
        let (outlook, mut drafts) =
            (facts.object().map(|object| outlook::of(&facts, object, &predicted)), Vec::new());
        for (rule, explanation) in predicted {
            Draft::new(rule, explanation.predicted()).add_to(&mut drafts);
        }
        (if is_running { conclude(&facts, drafts, None) } else { Vec::new() }, outlook)
    });
    let (findings, outlooks): (Vec<_>, Vec<_>) = of_each.into_iter().unzip();
    let mut findings: Vec<Finding> = findings.into_iter().flatten().collect();
    if roles.redis.is_empty() {
        let strays = roles
            .sentinels
            .iter()
            .filter_map(|sentinel| sentinel_monitors_wrong_address::stray(set, sentinel));
        findings.extend(strays.map(|stray| {
            Draft::new(&sentinel_monitors_wrong_address::RULE, stray.predicted()).finish()
        }));
    }
    // Several Redis may share their Sentinels.
    let mut seen = std::collections::BTreeSet::new();
    findings.retain(|finding| {
        seen.insert((finding.id.clone(), finding.subject.clone(), finding.place.clone()))
    });
    (findings, outlooks.into_iter().flatten().collect())
}

/// The clients of a set without a Redis whose host is a bare name that nothing in the set has.
pub(crate) fn without_redis(set: &Index<'_>, applications: &Applications) -> Vec<Finding> {
    let rule = &connections::HOST_NOT_FOUND;
    let unserved = applications.connections.iter().filter_map(|connection| {
        let (client, host) =
            (set.get(&connection.workload)?, connection.address.split(':').next()?);
        let is_bare = host.starts_with(char::is_alphabetic)
            && !host.contains(['.', ','])
            && host != "localhost";
        // Docker's names are all known. In a cluster, a namespace without a Redis counts as the
        // outside.
        let is_missing = connection
            .fault
            .as_ref()
            .map_or(connection.is_external && !client.is_of_compose(), |fault| {
                fault.kind == FaultKind::Host
            });
        if !is_bare || !is_missing || set.named("Service", client.namespace(), host).is_some() {
            return None;
        }
        let (name, address, setting) =
            (connection.client(), &connection.address, &connection.setting);
        let why = format!(
            "{name} cannot use {address} ({setting}): these files have no Redis, and nothing \
             named {host}"
        );
        let explanation =
            Explanation { subject: connection.workload.to_string(), why, ..Explanation::default() };
        let explanation = explanation
            .at(connection.place.clone())
            .fix(format!("Add a Redis named {host}, or correct the address."));
        let explanation = explanation.rests_on(Source::inferred(
            "the application uses this host and no other files deploy it",
        ));
        Some(
            Draft::new(rule, explanation.hint_if(client.development().is_some()).predicted())
                .finish(),
        )
    });
    unserved.collect()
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

    /// Blames the line of a setting, or the config file that lacks it.
    pub(super) fn warn_of(&self, setting: &str, why: impl Into<String>) -> Explanation {
        self.warn(why).at(self.redis.server.place_of_setting(setting))
    }

    /// A setting's value, or `default`; `None` if only the running container knows.
    pub(super) fn known(&self, name: &str, default: &'a str) -> Option<&'a str> {
        let config = &self.redis.server.config;
        let value = config.value(name).or(self.redis.hidden_start.is_none().then_some(default));
        value.filter(|_| config.unknown(name).is_none())
    }

    /// How it is known that Redis starts with the settings that were read.
    pub(super) fn start_source(&self) -> Source {
        let is_plain =
            self.redis.hidden_start.is_none() && !self.redis.server.config.has_unknown_lines();
        Source::written_if(is_plain, "nothing changes its settings at the start")
            .max(Self::image_source(&self.redis.server))
    }

    /// How it is known what the image of a server does.
    pub(super) fn image_source(server: &Server) -> Source {
        Source::written_if(server.id.image.is_official(), "its image starts like the official one")
    }

    /// How the number of pods of a server is known. Compose takes it from its command line too.
    pub(super) fn scale_source(&self, server: &Server) -> Source {
        Source::written_if(
            !self.is_compose(server) && server.replicas > Some(1),
            "no more are started than these files name",
        )
    }

    /// Whether it has a password or ACL users, or may have them.
    pub(super) fn has_login(&self) -> bool {
        self.known("requirepass", "") != Some("")
            || ["user", "aclfile"]
                .iter()
                .any(|name| self.redis.server.config.setting(name).is_some())
    }

    /// Whether the append-only file and snapshots are on; `None` if only the running container
    /// knows.
    pub(super) fn persistence(&self) -> Option<(bool, bool)> {
        let append_only = self.known("appendonly", "no")?.eq_ignore_ascii_case("yes");
        let saves = !self.redis.server.config.saves().is_empty();
        (append_only || self.known("save", "").is_some()).then_some((append_only, saves))
    }

    /// Whether `shutdown-on-sigterm` has this flag, such as `nosave`.
    pub(super) fn has_shutdown_flag(&self, flag: &str) -> bool {
        let values = self
            .redis
            .server
            .config
            .setting("shutdown-on-sigterm")
            .into_iter()
            .flat_map(|setting| &setting.values);
        values.flat_map(|value| value.split(' ')).any(|word| word == flag)
    }

    /// Whether it writes files to a volume that outlives the pod.
    pub(super) fn is_persistent(&self) -> bool {
        self.redis.data.volume.outlives_the_pod()
            && self.persistence().is_some_and(|(append_only, saves)| append_only || saves)
    }

    pub(super) fn pods(&self) -> u64 {
        self.redis.server.replicas.unwrap_or(1)
    }

    /// Whether a shell or an init container runs before Redis, and may write its files or its
    /// arguments.
    pub(super) fn has_start_script(&self) -> bool {
        let Some(container) = self.container(&self.redis.server) else { return true };
        let mut words = ["command", "args"]
            .into_iter()
            .flat_map(|field| container.items(field))
            .filter_map(|(_, word)| word.as_str());
        self.redis.hidden_start.is_some()
            || words.any(|word| word.ends_with("sh"))
            || container.workload.containers().any(|other| other.init)
    }

    /// Whether its workload has several pods in Kubernetes that hold copies of each other.
    pub(super) fn is_replicated(&self) -> bool {
        let has_copies = self.redis.replicates
            || self.is_watched()
            || self.known("cluster-enabled", "no") == Some("yes");
        self.pods() > 1 && has_copies && !self.is_compose(&self.redis.server)
    }

    /// Whether a probe, such as `livenessProbe`, passes only on `PONG`; `None` if there is none or
    /// a script decides.
    pub(super) fn needs_pong(&self, probe: &str) -> Option<bool> {
        let commands = self.probe_commands(probe);
        let is_given = |word: &str| commands.iter().any(|command| command.is_given(word));
        let ping =
            commands.iter().find(|command| command.is_redis_cli() && command.is_given("ping"));
        match ping.filter(|_| !is_given("LOADING")) {
            Some(ping) => Some(is_given("PONG") || ping.has_argument("-e")),
            None => self.value(probe)?.get("tcpSocket").map(|_| false),
        }
    }

    pub(super) fn probe_commands(&self, probe: &str) -> Vec<Command> {
        self.value(probe)
            .map(|probe| commands_of(json::list(probe, "/exec/command")))
            .unwrap_or_default()
    }
}
