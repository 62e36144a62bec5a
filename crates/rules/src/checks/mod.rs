//! Predicts findings from the manifests alone, and has the questions that such rules ask of them.
//!
//! [`Roles`] lists the containers of a set that run Redis or Sentinel.
//!
//! The questions are methods of [`ManifestFacts`]. In their docs, "this Redis" is the Redis under
//! test.

mod cluster;
mod group;
mod outlook;
#[cfg(test)]
mod tests;

use crate::{
    CauseRule, ManifestFacts, acl::DefaultPasswords, causes::sentinel_monitors_wrong_address,
    connections, draft::FindingDraft, explanation::Explanation, finish_with_connection_findings,
};
use redis_conformance_manifest::{
    FactSource, LooseEnd, LooseEndFinder, Object, ObjectIndex, Roles, Workload,
    applications::{AppConnection, ApplicationAnalysis, ConnectionFaultKind, RedisUsage},
    parallel_map, probe_command,
    roles::{Redis, ScriptCommand, Server, commands_of},
};
use redis_conformance_verdicts::{finding::Finding, outlook::Outlook};
use serde_json::Value;
use std::collections::BTreeSet;

/// Returns the predicted findings for each Redis of a set. `usage` returns how the applications use
/// one Redis.
pub fn check(
    set: &ObjectIndex<'_>,
    roles: &Roles,
    usage: impl Fn(&Redis) -> RedisUsage,
) -> Vec<Finding> {
    let (findings, _outlooks) = predict(set, roles, usage);
    findings
}

/// Like [`check`], but also returns the outlook of each Redis: which data it keeps and which
/// clients reach it.
pub fn predict(
    set: &ObjectIndex<'_>,
    roles: &Roles,
    usage: impl Fn(&Redis) -> RedisUsage,
) -> (Vec<Finding>, Vec<Outlook>) {
    let loose_end_finder = LooseEndFinder::new(set, roles);
    let usages: Vec<(&Redis, RedisUsage)> =
        roles.redis.iter().map(|redis| (redis, usage(redis))).collect();
    let predictions = parallel_map(&usages, |(redis, usage)| {
        let facts = ManifestFacts::new(set, roles, redis, usage);
        predict_for_redis(&facts, &loose_end_finder.find(redis))
    });

    let mut findings = Vec::new();
    let mut outlooks = Vec::new();
    for prediction in predictions {
        findings.extend(prediction.findings);
        outlooks.extend(prediction.outlook);
    }
    if roles.redis.is_empty() {
        findings.extend(check_sentinels_without_redis(set, roles));
    }

    // Several Redis may share their Sentinels, and would then repeat the findings about them.
    let mut seen = BTreeSet::new();
    findings.retain(|finding: &Finding| {
        seen.insert((finding.id.clone(), finding.subject.clone(), finding.place.clone()))
    });
    (findings, outlooks)
}

struct RedisPrediction {
    findings: Vec<Finding>,
    /// `None` if the set lacks the workload of the Redis.
    outlook: Option<Outlook>,
}

fn predict_for_redis(facts: &ManifestFacts<'_>, loose_ends: &[LooseEnd<'_>]) -> RedisPrediction {
    // A Redis that is scaled to zero gets an outlook, but no findings.
    let has_pods = facts.redis.server.replicas != Some(0);
    let predicted = if has_pods { apply_rules(facts, loose_ends) } else { Vec::new() };
    let outlook =
        facts.redis_workload().map(|object| outlook::predict_outlook(facts, object, &predicted));

    // A draft is a finding that has no severity yet.
    let mut drafts = Vec::new();
    for (rule, explanation) in predicted {
        FindingDraft::new(rule, explanation.predicted(), facts.words()).add_to(&mut drafts);
    }
    let test_run = None;
    let findings = if has_pods {
        finish_with_connection_findings(facts, drafts, test_run)
    } else {
        Vec::new()
    };
    RedisPrediction { findings, outlook }
}

/// Returns each prediction of each rule, with that rule. A rule has three functions that predict:
/// `predict`, whose risks a test run reports too, `check`, whose risks only the command `check`
/// reports, and `explain_loose_end`.
fn apply_rules(
    facts: &ManifestFacts<'_>,
    loose_ends: &[LooseEnd<'_>],
) -> Vec<(&'static CauseRule, Explanation)> {
    let mut predicted = Vec::new();
    for rule in CauseRule::all() {
        let mut explanations = (rule.predict)(facts);
        explanations.extend((rule.check)(facts));
        explanations.extend(
            loose_ends.iter().filter_map(|loose_end| (rule.explain_loose_end)(facts, loose_end)),
        );
        predicted.extend(explanations.into_iter().map(|explanation| (rule, explanation)));
    }
    predicted
}

/// Checks a set that has Sentinels but no Redis. Reports each Sentinel that monitors a host which
/// does not exist.
fn check_sentinels_without_redis(set: &ObjectIndex<'_>, roles: &Roles) -> Vec<Finding> {
    let rule = &sentinel_monitors_wrong_address::RULE;
    roles
        .sentinels
        .iter()
        .filter_map(|sentinel| {
            sentinel_monitors_wrong_address::explain_unknown_master_host(set, sentinel)
        })
        .map(|explanation| {
            FindingDraft::new(rule, explanation.predicted(), set.manifests.words()).finish()
        })
        .collect()
}

/// Checks a set without a Redis. Reports each client whose host is a bare name, such as `redis`,
/// that nothing in the set has.
pub fn check_without_redis(
    set: &ObjectIndex<'_>,
    applications: &ApplicationAnalysis,
) -> Vec<Finding> {
    applications
        .connections
        .iter()
        .filter_map(|connection| report_missing_host(set, connection))
        .collect()
}

fn report_missing_host(set: &ObjectIndex<'_>, connection: &AppConnection) -> Option<Finding> {
    let client = set.get(&connection.workload)?;
    let host = connection.address.split(':').next()?;
    let is_bare_name =
        host.starts_with(char::is_alphabetic) && !host.contains(['.', ',']) && host != "localhost";
    // In Compose all host names are known, so a missing one is recorded as a fault. In Kubernetes,
    // an address in a namespace without a Redis is recorded as external instead.
    let is_missing = match &connection.fault {
        Some(fault) => fault.kind == ConnectionFaultKind::Host,
        None => connection.is_external && client.platform().has_namespaces,
    };
    if !is_bare_name || !is_missing {
        return None;
    }
    let has_service = set.named("Service", client.namespace(), host).is_some();
    if has_service {
        return None;
    }

    let clients = connection.describe_clients();
    let AppConnection { address, setting, .. } = connection;
    let why = format!(
        "{clients} cannot use {address} ({setting}): these files have no Redis, and nothing named \
         {host}"
    );
    let subject = connection.workload.to_string();
    let explanation = Explanation { subject, why, ..Explanation::default() }
        .at(connection.place.clone())
        .fix(format!("Add a Redis named {host}, or correct the address."))
        .with_fact_source(FactSource::inferred(
            "the application uses this host and no other files deploy it",
        ))
        // A Compose service that is only for development gets the lowest severity.
        .only_hint_if(client.compose().is_some_and(|it| it.development.is_some()))
        .predicted();
    Some(
        FindingDraft::new(&connections::HOST_NOT_FOUND, explanation, &client.platform().words)
            .finish(),
    )
}

impl<'a> ManifestFacts<'a> {
    /// Returns an explanation that blames this Redis and points at its container.
    pub(super) fn blame_redis(&self, why: impl Into<String>) -> Explanation {
        Explanation::new(&self.redis.server, why)
    }

    /// Returns the workload of this Redis.
    pub(super) fn redis_workload(&self) -> Option<&'a Object> {
        self.objects.get(&self.redis.server.id.workload)
    }

    /// Returns a field of the Redis container, or else of its pod spec.
    pub(super) fn field_value(&self, field: &str) -> Option<&'a Value> {
        let server = &self.redis.server;
        let object = self.redis_workload()?;
        object
            .at(&[&server.id.pointer, "/", field].concat())
            .or_else(|| object.at(&[Workload::of(object)?.template, "/spec/", field].concat()))
    }

    /// Like [`Self::blame_redis`], but points at a field of the container or the pod.
    pub(super) fn blame_field(&self, field: &str, why: impl Into<String>) -> Explanation {
        self.blame_redis(why).at(self.place_of_field(&self.redis.server, field))
    }

    /// Like [`Self::blame_redis`], but points at a setting, or at the config file that lacks it.
    pub(super) fn blame_setting(&self, setting: &str, why: impl Into<String>) -> Explanation {
        self.blame_redis(why).at(self.redis.server.place_of_setting(setting))
    }

    /// Returns the value of a setting, or `default` if it is not set. `None` if the value is only
    /// known at run time.
    pub(super) fn known_setting_or(&self, name: &str, default: &'a str) -> Option<&'a str> {
        let config = &self.redis.server.config;
        if config.unknown(name).is_some() {
            return None;
        }
        match config.value(name) {
            Some(value) => Some(value),
            // A part of the start is not in the manifests, or cannot be read. It may set the value.
            None if self.redis.hidden_start.is_some() => None,
            None => Some(default),
        }
    }

    /// Returns how certain it is that Redis starts with the settings that were read from the
    /// manifests.
    pub(super) fn settings_source(&self) -> FactSource {
        let is_fully_read =
            self.redis.hidden_start.is_none() && !self.redis.server.config.has_unknown_lines();
        // `max` picks the less certain of the two sources.
        FactSource::written_if(is_fully_read, "nothing changes its settings at the start")
            .max(Self::image_source(&self.redis.server))
    }

    /// Returns how certain it is that the server's image starts like the official one.
    pub(super) fn image_source(server: &Server) -> FactSource {
        FactSource::written_if(
            server.id.image.is_official(),
            "its image starts like the official one",
        )
    }

    /// Returns how certain the server's number of pods is. It is certain only if a Kubernetes
    /// manifest asks for several. Compose also takes that number from its command line.
    pub(super) fn scale_source(&self, server: &Server) -> FactSource {
        let is_certain =
            self.platform(server).states_replicas && server.replicas.is_some_and(|pods| pods > 1);
        FactSource::written_if(is_certain, "no more are started than these files name")
    }

    /// Whether this Redis has a password or ACL users, or may have them.
    pub(super) fn has_login(&self) -> bool {
        // A password that is only known at run time counts too.
        let password = self.known_setting_or("requirepass", "");
        let may_have_password = password.is_none_or(|password| !password.is_empty());
        may_have_password || self.has_acl_users()
    }

    /// Whether the manifests give this Redis a password, also as a rule of the ACL user `default`.
    pub(super) fn asks_for_login(&self) -> bool {
        self.redis.password.is_some() || DefaultPasswords::of(self, &self.redis.server).is_some()
    }

    /// Whether a client needs neither a login nor a certificate. The name of an option, which
    /// `--requirepass` takes in the place of an empty variable, is a password that protects
    /// nothing.
    pub(super) fn allows_anonymous_access(&self) -> bool {
        let server = &self.redis.server;
        // `port 0` turns the plain port off. Then a client certificate protects like a password.
        let is_tls_only = server.tls.is_some() && server.port == 0;
        let is_on_by_default = true;
        if is_tls_only && server.config.is_on("tls-auth-clients", is_on_by_default) {
            return false;
        }

        let password = self.known_setting_or("requirepass", "");
        let has_no_secret = password.is_some_and(|word| word.is_empty() || is_option_name(word));
        has_no_secret && !self.has_acl_users()
    }

    fn has_acl_users(&self) -> bool {
        ["user", "aclfile"].iter().any(|name| self.redis.server.config.setting(name).is_some())
    }

    /// Returns whether the append-only file is on, and whether snapshots are on. `None` if that is
    /// only known at run time.
    pub(super) fn persistence(&self) -> Option<(bool, bool)> {
        let append_only = self.known_setting_or("appendonly", "no")?.eq_ignore_ascii_case("yes");
        // An unknown `save` matters only without the append-only file. With that file, Redis
        // keeps its data either way.
        if !append_only && self.known_setting_or("save", "").is_none() {
            return None;
        }
        let saves_snapshots = !self.redis.server.config.saves().is_empty();
        Some((append_only, saves_snapshots))
    }

    /// Whether `shutdown-on-sigterm` has this flag, such as `nosave`.
    pub(super) fn has_shutdown_flag(&self, flag: &str) -> bool {
        let Some(setting) = self.redis.server.config.setting("shutdown-on-sigterm") else {
            return false;
        };
        setting.values.iter().flat_map(|value| value.split(' ')).any(|word| word == flag)
    }

    /// Whether this Redis writes files to a volume that outlives the pod.
    pub(super) fn is_persistent(&self) -> bool {
        self.redis.data.volume.outlives_the_pod()
            && self.persistence().is_some_and(|(append_only, saves)| append_only || saves)
    }

    /// Returns the number of pods of this Redis. A workload with one pod per node counts as one.
    pub(super) fn pod_count(&self) -> u64 {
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
        // The ending "sh" covers `/bin/sh`, `bash` and `start.sh`.
        self.redis.hidden_start.is_some()
            || words.any(|word| word.ends_with("sh"))
            || container.workload.containers().any(|other| other.init)
    }

    /// Whether this Redis has several Kubernetes pods that hold copies of each other.
    pub(super) fn is_replicated(&self) -> bool {
        let has_copies = self.redis.replicates
            || self.is_watched_by_sentinels()
            || self.known_setting_or("cluster-enabled", "no") == Some("yes");
        self.pod_count() > 1 && has_copies && self.platform(&self.redis.server).has_nodes
    }

    /// Whether a probe, such as `livenessProbe`, passes only if Redis answers `PONG`. Such a probe
    /// fails while Redis loads its data.
    ///
    /// - `Some(true)` for `redis-cli ping | grep PONG`.
    /// - `Some(false)` for a TCP probe, and for a plain `redis-cli ping`, which exits with 0 at any
    ///   reply.
    /// - `None` if there is no such probe, or if its result depends on a script, such as one that
    ///   looks for `LOADING`.
    pub(super) fn needs_pong(&self, probe: &str) -> Option<bool> {
        let commands = self.probe_commands(probe);
        let mentions = |word: &str| commands.iter().any(|command| command.contains_words(word));
        let ping = commands
            .iter()
            .find(|command| command.is_redis_cli() && command.contains_words("ping"));
        if let Some(ping) = ping
            && !mentions("LOADING")
        {
            // With `-e`, `redis-cli` fails at an error reply.
            return Some(mentions("PONG") || ping.has_argument("-e"));
        }

        let is_tcp_probe = self.field_value(probe)?.get("tcpSocket").is_some();
        if is_tcp_probe { Some(false) } else { None }
    }

    /// Returns the commands that an `exec` probe runs. Empty for any other probe, and for one that
    /// is too large to expand. A reference to a variable with `valueFrom` stays, so that a finding
    /// can name it.
    pub(super) fn probe_commands(&self, probe: &str) -> Vec<ScriptCommand> {
        let mut env =
            self.field_value("env").and_then(Value::as_array).cloned().unwrap_or_default();
        env.retain(|variable| variable["valueFrom"].is_null());
        let command = self.field_value(probe).and_then(|probe| probe_command(probe, &env).ok());
        let words: Vec<Value> = command.into_iter().flatten().map(Value::String).collect();
        commands_of(&words)
    }
}

/// Whether a word looks like `--masterauth`. A generated password may begin with dashes too.
fn is_option_name(word: &str) -> bool {
    let Some(name) = word.strip_prefix("--") else { return false };
    name.chars().all(|letter| letter.is_ascii_lowercase() || letter == '-')
}
