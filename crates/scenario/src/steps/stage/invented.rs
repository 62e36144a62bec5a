//! Keeps the values that a run has invented from deciding whether a scenario passes.
//!
//! A run generates a *stand-in* for each Secret or ConfigMap that the manifests refer to and that
//! is in no file. An invented password is as good as the real one, but a setting must be the
//! user's. So a scenario that needs such a setting is skipped. If a stand-in only may matter, the
//! run records an [`Assumption`] that can explain a failure.

use crate::steps::{Failure, StepResult, stage::ScenarioStage};
use redis_conformance_base::{
    assumption::{
        Assumption, AssumptionKind, ProposedVerdict, VerdictTopic, check_against_assumptions,
    },
    redact::names::{CREDENTIALS, mentions},
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Roles, Surroundings, Workload, complete, compose,
    roles::{Server, Variable},
};
use redis_conformance_observation::wordings::Logged;

/// Words in the names of variables for which a stand-in holds the address of Redis.
const ADDRESS_WORDS: [&str; 6] = ["URL", "URI", "HOST", "PORT", "ADDR", "ENDPOINT"];

fn name_contains_any(name: &str, words: &[&str]) -> bool {
    words.iter().any(|word| name.to_uppercase().contains(word))
}

/// Whether the name of a variable or key suggests a user name or a password.
fn is_credential(name: &str) -> bool {
    mentions(name, CREDENTIALS) || name_contains_any(name, &["USER"])
}

/// Whether a variable configures an application's use of Redis, other than the address and the
/// credentials.
fn is_redis_setting(name: &str) -> bool {
    name_contains_any(name, &["REDIS"])
        && !is_credential(name)
        && !name_contains_any(name, &ADDRESS_WORDS)
}

/// Whether the object has entries, and all of them are credentials.
fn holds_only_credentials(object: &Object) -> bool {
    let entries = object.entries();
    !entries.is_empty() && entries.keys().all(|name| is_credential(name))
}

/// Returns the advice for an object that no file holds.
pub fn supply_advice(key: &ObjectKey) -> String {
    format!("{key} is in no file: supply it by --with FILE")
}

/// Returns each server whose config file is in no manifest, with the reason that it cannot be
/// tested. `set` has no stand-ins, and `roles` are its roles.
pub(crate) fn invented_configs<'r>(
    set: &ManifestSet,
    roles: &'r Roles,
) -> Vec<(&'r Server, String)> {
    let lacks_a_file =
        |server: &Server| !server.config.missing.is_empty() || server.config.outside.is_some();
    if !roles.servers().any(lacks_a_file) {
        return Vec::new();
    }

    let completed = complete(set, &Surroundings { nodes: &[], classes: &[], has_disks: false });
    let completed = Roles::of(&completed.set);
    roles
        .servers()
        .filter_map(|server| Some((server, invented_config(server, &completed)?)))
        .collect()
}

/// Whether both are the container of the same name in the same workload.
pub(in crate::steps) fn is_same_container(one: &Server, other: &Server) -> bool {
    one.id.workload == other.id.workload && one.id.name == other.id.name
}

/// `completed` holds the roles of the same manifests with their stand-ins.
fn invented_config(original: &Server, completed: &Roles) -> Option<String> {
    let server = completed.servers().find(|server| is_same_container(server, original))?;
    // The config file may be on a volume that is filled outside the manifests.
    if let Some(outside) = &original.config.outside {
        return Some(outside.why.clone());
    }

    // `server` is the same server with the stand-ins. If a file is missing only without them, a
    // stand-in provides it.
    let (file, place) =
        original.config.missing.iter().find(|file| !server.config.missing.contains(file))?;
    Some(format!(
        "{file} ({place}) is in a ConfigMap or Secret that no file holds: supply it by --with FILE"
    ))
}

/// Returns the assumption that the stand-in for this object may explain a failure.
fn stand_in_assumption(key: &ObjectKey) -> Assumption {
    Assumption::hindering(AssumptionKind::Invented, key.to_string(), supply_advice(key))
}

/// Splits a log line at spaces and at the punctuation that can surround a path.
fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|letter: char| letter.is_whitespace() || "'\":,()".contains(letter))
}

/// Returns an assumption if the log reports a missing file on a volume that may be filled in
/// production. In a run, such a volume is empty.
fn missing_on_volume(
    written: &ManifestSet,
    workload: &ObjectKey,
    container: &str,
    log: &[String],
) -> Option<Assumption> {
    let object = written.get(workload)?;
    let container = Workload::of(object)?.containers().find(|other| other.name() == container)?;
    let index = ObjectIndex::new(written);

    for line in log {
        // A line about permissions does not count, because an empty volume cannot explain it.
        let reports_missing_file =
            Logged::MissingFile.is_in(line) && !Logged::NotPermitted.is_in(line);
        if !reports_missing_file {
            continue;
        }
        for path in words(line).filter(|word| word.starts_with('/')) {
            if let Some(text) = container.outside_file(&index, path) {
                return Some(Assumption::hindering(AssumptionKind::Invented, path, text));
            }
        }
    }
    None
}

/// Returns an assumption if a crashing Compose service ran without something that it may need:
/// variables, files, or a field that the run ignores.
fn missing_for_service(service: &Object) -> Option<Assumption> {
    if let Some(names) = compose::unset_variables(service) {
        return Some(Assumption::hindering(
            AssumptionKind::Invented,
            service.report_name(),
            format!("it may need the unset variables {names}"),
        ));
    }

    let facts = service.compose()?;
    // Of some bind-mounted folders, a run provides only the files at the top level.
    if let Some(folder) = facts.mounts.partly_bound.keys().next() {
        let text = format!(
            "it got only the top-level files of the folder that is bound at {folder}; put the \
             others into its image"
        );
        return Some(Assumption::hindering(AssumptionKind::Ignored, service.report_name(), text));
    }

    let ignored_fields = facts.ignored_fields_of_application();
    // The `Err` of this check is the first assumption that can explain a failed start.
    check_against_assumptions(ProposedVerdict::Failure, &[VerdictTopic::Start], &ignored_fields)
        .err()
        .cloned()
}

impl ScenarioStage {
    /// Returns the stand-ins for the Secrets and ConfigMaps that a workload reads.
    pub fn stand_ins_of(&self, workload: &ObjectKey) -> StepResult<Vec<ObjectKey>> {
        let missing = self.written_manifests()?.missing_for([workload.clone()]).into_iter();
        Ok(missing
            .filter(|key| self.is_stand_in(key) && key.kind != "PersistentVolumeClaim")
            .collect())
    }

    /// Skips the scenario if a relevant variable of the workload has an invented value.
    /// `is_relevant` receives the name of the container and the name of the variable.
    pub fn require_real_variables(
        &self,
        workload: &ObjectKey,
        is_relevant: impl Fn(&str, &str) -> bool,
    ) -> StepResult {
        let set = self.set()?;
        let Some(definition) = set.get(workload).and_then(Workload::of) else { return Ok(()) };

        for container in definition.containers() {
            for Variable { name, source, .. } in set.environment(&container) {
                let Some((source, _)) = source else { continue };
                if self.is_stand_in(&source) && is_relevant(container.name(), &name) {
                    let reason = format!("{workload} reads {name}, and {}", supply_advice(&source));
                    return Err(Failure::absent(reason));
                }
            }
        }
        Ok(())
    }

    /// Skips the scenario if the configuration of a Redis or a Sentinel is invented: its config
    /// file, or any variable of its container but a credential. For any other invented ConfigMap
    /// that it reads, this records an assumption.
    pub(super) fn require_real_server_config(&mut self) -> StepResult {
        let written_roles = Roles::of(self.written_manifests()?.as_ref());
        let completed = self.roles()?;
        for server in completed.servers() {
            let original = written_roles.servers().find(|other| is_same_container(other, server));
            if let Some(reason) = original.and_then(|it| invented_config(it, &completed)) {
                return Err(Failure::absent(reason));
            }

            let id = &server.id;
            if self.stand_ins_of(&id.workload)?.is_empty() {
                continue;
            }
            self.require_real_variables(&id.workload, |container, name| {
                container == id.name && !is_credential(name)
            })?;
            self.record_invented_config_map(&id.workload)?;
        }
        Ok(())
    }

    /// Skips the scenario if an application's settings for Redis are invented, other than its
    /// address and its credentials. Otherwise it records assumptions for an invented certificate or
    /// ConfigMap.
    pub(super) fn require_real_application_settings(
        &mut self,
        application: &ObjectKey,
    ) -> StepResult {
        self.require_real_variables(application, |_, name| is_redis_setting(name))?;
        self.record_generated_certificate(self.set()?.as_ref());
        self.record_invented_config_map(application)
    }

    /// Records an assumption if the run generated a certificate, because an application may trust
    /// only the real CA.
    pub(super) fn record_generated_certificate(&mut self, set: &ManifestSet) {
        if let Some(object_with_certificate) = set.generated_certificate() {
            self.assumptions.add(stand_in_assumption(&object_with_certificate));
        }
    }

    /// Records an assumption if a workload runs without its real ConfigMap, because it may fail for
    /// that reason.
    fn record_invented_config_map(&mut self, workload: &ObjectKey) -> StepResult {
        let stand_ins = self.stand_ins_of(workload)?;
        if let Some(config_map) = stand_ins.iter().find(|key| key.kind == "ConfigMap") {
            self.assumptions.add(stand_in_assumption(config_map));
        }
        Ok(())
    }

    /// Returns an assumption if a container's log names a file on an empty volume or from a
    /// stand-in. The program may need the real content.
    pub(super) async fn assumption_for_logged_file(
        &self,
        workload: &Object,
        container: &str,
        log: &[String],
    ) -> Option<Assumption> {
        let written = self.case.subject.manifests().await.ok()?;
        if let Some(assumption) = missing_on_volume(&written, &workload.key(), container, log) {
            return Some(assumption);
        }
        // Only a set of the needed objects has a stand-in for every object that is in no file.
        if !self.has_only_needed_objects {
            return None;
        }

        let set = self.set.as_ref()?;
        let container =
            Workload::of(workload)?.containers().find(|other| other.name() == container)?;
        for word in log.iter().flat_map(|line| words(line)) {
            let Some((source, _)) = container.source_of_file(word) else { continue };
            let is_stand_in = set.get(&source).is_some() && written.get(&source).is_none();
            if is_stand_in {
                return Some(stand_in_assumption(&source));
            }
        }
        None
    }

    /// Returns an assumption that may explain why a workload crashes, such as a stand-in that it
    /// reads.
    pub(super) fn assumption_for_crash(
        &self,
        workload: &ObjectKey,
    ) -> StepResult<Option<Assumption>> {
        let set = self.set()?;
        let is_redis = self.roles()?.servers().any(|server| server.id.workload == *workload);

        for key in &self.stand_ins_of(workload)? {
            // Redis accepts any password, while an application may check its credentials.
            let is_harmless = is_redis && set.get(key).is_some_and(holds_only_credentials);
            if !is_harmless {
                return Ok(Some(stand_in_assumption(key)));
            }
        }
        Ok(set.get(workload).and_then(missing_for_service))
    }
}
