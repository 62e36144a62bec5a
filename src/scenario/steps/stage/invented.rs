//! Keeps the invented values of stand-ins from deciding a guarantee. Any password will do; a
//! setting must be the user's.

use crate::{
    base::{
        assumption::{Assumption, Claim, Kind, Topic, hold},
        redact::names::{CREDENTIALS, mentions},
    },
    manifest::{
        Index, ManifestSet, Object, ObjectKey, Roles, Workload,
        roles::{Server, Variable},
    },
    scenario::steps::{Failure, Step, stage::Stage},
    survival::wordings::Logged,
};

/// Words in the names of variables whose stand-in is the address of Redis.
const ADDRESSES: [&str; 6] = ["URL", "URI", "HOST", "PORT", "ADDR", "ENDPOINT"];

fn has_any(name: &str, words: &[&str]) -> bool {
    words.iter().any(|word| name.to_uppercase().contains(word))
}

fn is_of_login(name: &str) -> bool {
    mentions(name, CREDENTIALS) || has_any(name, &["USER"])
}

/// What to do about an object that no file holds.
pub(crate) fn supply(key: &ObjectKey) -> String {
    format!("{key} is in no file: supply it by --with FILE")
}

/// Why a server cannot be tested whose config file is in no manifest. `written` are the roles
/// without the stand-ins.
pub(crate) fn invented_config(written: &Roles, server: &Server) -> Option<String> {
    let known = written.servers().find(|known| {
        (&known.id.workload, &known.id.name) == (&server.id.workload, &server.id.name)
    })?;
    if let Some(outside) = &known.config.outside {
        return Some(outside.why.clone());
    }

    let (file, place) =
        known.config.missing.iter().find(|file| !server.config.missing.contains(file))?;
    Some(format!(
        "{file} ({place}) is in a ConfigMap or Secret that no file holds: supply it by --with FILE"
    ))
}

fn invented(key: &ObjectKey) -> Assumption {
    Assumption::hindering(Kind::Invented, key.to_string(), supply(key))
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|letter: char| letter.is_whitespace() || "'\":,()".contains(letter))
}

/// The file that a container misses on a volume which its owner may have filled. A run has only an
/// empty one.
fn missing_on_volume(
    written: &ManifestSet,
    workload: &ObjectKey,
    container: &str,
    log: &[String],
) -> Option<Assumption> {
    let object = written.get(workload)?;
    let container = Workload::of(object)?.containers().find(|other| other.name() == container)?;
    let index = Index::of(written);

    let lines = log
        .iter()
        .filter(|line| Logged::MissingFile.is_in(line) && !Logged::NotPermitted.is_in(line));
    let mut paths = lines.flat_map(|line| words(line)).filter(|word| word.starts_with('/'));
    let (path, text) =
        paths.find_map(|path| Some((path, container.outside_file(&index, path)?)))?;
    Some(Assumption::hindering(Kind::Invented, path, text))
}

/// What a Compose service that crashes did not get.
fn missing_in(service: &Object) -> Option<Assumption> {
    if let Some(names) = service.unset_variables() {
        return Some(Assumption::hindering(
            Kind::Invented,
            service.subject(),
            format!("it may need the unset variables {names}"),
        ));
    }
    if let Some(folder) = service.partly_bound_folders().next() {
        let text = format!(
            "it got only the top-level files of the folder that is bound at {folder}; put the \
             others into its image"
        );
        return Some(Assumption::hindering(Kind::Ignored, service.subject(), text));
    }
    hold(Claim::Failure, &[Topic::Start], &service.ignored_fields_of_application()).err().cloned()
}

impl Stage {
    /// The stand-ins for Secrets and ConfigMaps that a workload reads.
    pub(crate) fn stand_ins_of(&self, workload: &ObjectKey) -> Step<Vec<ObjectKey>> {
        let missing = self.written()?.missing_for([workload.clone()]).into_iter();
        Ok(missing
            .filter(|key| self.is_stand_in(key) && key.kind != "PersistentVolumeClaim")
            .collect())
    }

    /// Skips the scenario if a variable that `matters`, given its container's name and its own, has
    /// an invented value.
    pub(crate) fn needs_real_variables(
        &self,
        workload: &ObjectKey,
        matters: impl Fn(&str, &str) -> bool,
    ) -> Step {
        let set = self.set()?;
        for container in
            set.get(workload).and_then(Workload::of).iter().flat_map(Workload::containers)
        {
            for Variable { name, source, .. } in set.environment(&container) {
                if let Some((source, _)) = source.filter(|(source, _)| {
                    self.is_stand_in(source) && matters(container.name(), &name)
                }) {
                    return Err(Failure::absent(format!(
                        "{workload} reads {name}, and {}",
                        supply(&source)
                    )));
                }
            }
        }
        Ok(())
    }

    /// Skips the scenario if the configuration of a Redis or a Sentinel is invented.
    pub(super) fn needs_real_configuration(&mut self) -> Step {
        let written = Roles::of(self.written()?.as_ref());
        for server in self.roles()?.servers() {
            if let Some(reason) = invented_config(&written, server) {
                return Err(Failure::absent(reason));
            }
            let id = &server.id;
            if self.stand_ins_of(&id.workload)?.is_empty() {
                continue;
            }
            self.needs_real_variables(&id.workload, |container, name| {
                container == id.name && !is_of_login(name)
            })?;
            self.record_settings_of(&id.workload)?;
        }
        Ok(())
    }

    /// Skips the scenario if an application's settings for Redis are invented, other than its
    /// address and its credentials.
    pub(super) fn needs_real_settings(&mut self, application: &ObjectKey) -> Step {
        self.needs_real_variables(application, |_, name| {
            has_any(name, &["REDIS"]) && !is_of_login(name) && !has_any(name, &ADDRESSES)
        })?;
        self.record_certificate(self.set()?.as_ref());
        self.record_settings_of(application)
    }

    /// An application may trust only the real CA.
    pub(super) fn record_certificate(&mut self, set: &ManifestSet) {
        if let Some(holder) = set.generated_certificate() {
            self.assumed.add(invented(&holder));
        }
    }

    /// A workload that runs without its ConfigMap may fail for that reason.
    fn record_settings_of(&mut self, workload: &ObjectKey) -> Step {
        if let Some(settings) =
            self.stand_ins_of(workload)?.iter().find(|key| key.kind == "ConfigMap")
        {
            self.assumed.add(invented(settings));
        }
        Ok(())
    }

    /// The stand-in whose file the log of a container names. The program may need the real content.
    pub(super) async fn record_of_file(
        &self,
        workload: &Object,
        container: &str,
        log: &[String],
    ) -> Option<Assumption> {
        let written = self.case.subject.manifests().await.ok()?;
        if let Some(record) = missing_on_volume(&written, &workload.key(), container, log) {
            return Some(record);
        }

        let set = self.set.as_ref().filter(|_| self.is_complete)?;
        let container =
            Workload::of(workload)?.containers().find(|other| other.name() == container)?;
        let mut sources = log
            .iter()
            .flat_map(|line| words(line))
            .filter_map(|word| container.source_of_file(word))
            .map(|(source, _)| source);
        sources
            .find(|source| set.get(source).is_some() && written.get(source).is_none())
            .as_ref()
            .map(invented)
    }

    /// The stand-in that may be why a workload crashes. Redis takes any password; an application
    /// may check its credentials.
    pub(super) fn record_of_crash(&self, workload: &ObjectKey) -> Step<Option<Assumption>> {
        let (set, is_redis) =
            (self.set()?, self.roles()?.servers().any(|server| server.id.workload == *workload));
        let is_password = |key: &ObjectKey| {
            let entries = set.get(key).map(Object::entries).unwrap_or_default();
            !entries.is_empty() && entries.keys().all(|name| is_of_login(name))
        };
        let missing = set.get(workload).and_then(missing_in);
        Ok(self
            .stand_ins_of(workload)?
            .iter()
            .find(|key| !(is_redis && is_password(key)))
            .map(invented)
            .or(missing))
    }
}
