//! Collects the variables of a Compose project and of its services, from the process and from env
//! files.
//!
//! Env files are often missing from a checkout. A missing file is replaced by stand-ins, which come
//! from a sample such as `.env.example` if there is one.
//!
//! `Trust` limits which files and variables may be read, and `Guard` limits how large the expanded
//! input may grow.

use super::{
    STAND_IN_PASSWORD,
    env_file::{self, EnvFileFormat},
    value_origins::ValueOrigins,
    variables::{ComposeVariables, interpolate},
};
use crate::{
    ManifestError, Place,
    object::{
        files,
        guard::Guard,
        json::{list, map, text, texts},
        remark::{InputRemark, RemarkKind},
    },
    redis::redis_content::{is_password, is_redis_service},
};
use redis_conformance_base::{products::mentions_any_server, root::Under as _, trust::Trust};
use serde_json::{Map, Value};
use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    path::{Path, PathBuf},
};

/// The variable that sets the name of the project.
pub(super) const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";
/// Common suffixes in the names of sample env files, as in `.env.example`.
const SAMPLE_SUFFIXES: [&str; 5] = [".example", ".sample", ".template", ".dist", "-example"];
/// The first word of a file that git-crypt has encrypted.
const GIT_CRYPT_HEADER: &str = "GITCRYPT";

/// Reads env files, and keeps track of those that were read, missing or invalid.
pub(super) struct EnvLoader {
    trust: Trust,
    /// The variables of this process. They take precedence over those of any file.
    pub(super) process: ComposeVariables,
    /// The env files that were read.
    pub(super) files: BTreeSet<PathBuf>,
    pub(super) origins: ValueOrigins,
    /// The required env files that are missing, each with the line that names it.
    missing_files: BTreeMap<PathBuf, Place>,
    /// The first invalid line of each file.
    invalid_lines: BTreeMap<PathBuf, Place>,
    /// The env files that exist and were skipped, each with the reason.
    unreadable_files: BTreeMap<PathBuf, ManifestError>,
    guard: Guard,
}

/// What an env file is read for. One in a wrong encoding is refused if it concerns Redis, and is
/// skipped otherwise.
#[derive(Clone, Copy)]
enum EnvFileRole {
    ProjectOrRedis,
    OtherService,
    Sample,
}

impl EnvFileRole {
    fn concerns_redis(self, content: &str) -> bool {
        match self {
            // An encrypted file gets stand-ins, like a missing one.
            _ if content.starts_with(GIT_CRYPT_HEADER) => false,
            Self::ProjectOrRedis => true,
            Self::OtherService => mentions_any_server(content),
            Self::Sample => false,
        }
    }
}

/// Fails if the manifests are not trusted and the file is outside the repository. The error points
/// to `place`, the line that names the file.
pub(super) fn check_path_is_allowed(
    file: &Path,
    place: &Place,
    trust: &Trust,
) -> Result<(), ManifestError> {
    if trust.admits_path(file) {
        return Ok(());
    }
    Err(ManifestError::Compose { place: place.clone(), words: trust.refuse_path(file) })
}

impl EnvLoader {
    pub(super) fn new(guard: Guard, trust: &Trust) -> Self {
        Self {
            guard,
            trust: trust.clone(),
            process: ComposeVariables::new(),
            files: BTreeSet::new(),
            origins: ValueOrigins::default(),
            missing_files: BTreeMap::new(),
            invalid_lines: BTreeMap::new(),
            unreadable_files: BTreeMap::new(),
        }
    }

    /// Reads the variables of this process that the manifests may see.
    ///
    /// Call this again after each new Compose file, because more variables may have become visible.
    /// The command `gate` tests an untrusted change against its base version. It shows the
    /// manifests only the variables that the Compose files of the base have named so far.
    pub(super) fn read_process(&mut self) {
        let visible = self.trust.compose_environment().unwrap_or_else(|| env::vars_os().collect());
        self.process = visible
            .into_iter()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();

        // An empty project name counts as unset.
        self.process.retain(|name, value| name != PROJECT_NAME || !value.is_empty());
        for (name, value) in &self.process {
            self.origins.record_process_variable(name, value);
        }
    }

    /// Adds the variables of a file to `defined`. Its values may refer to the variables in `outer`.
    /// Returns whether the file could be read: it may be absent or encrypted.
    fn read_file(
        &mut self,
        file: &Path,
        role: EnvFileRole,
        format: EnvFileFormat,
        outer: &[&ComposeVariables],
        defined: &mut ComposeVariables,
    ) -> Result<bool, ManifestError> {
        let root = self.trust.root();
        if !self.trust.admits_path(file) || !file.under(root).is_file() {
            return Ok(false);
        }
        let text = match files::read_text(file, root) {
            Ok(text) => text,
            Err(error @ ManifestError::NotText { .. })
                if role.concerns_redis(&files::read_searchable(file, root)?) =>
            {
                return Err(error);
            }
            Err(error) => {
                self.unreadable_files.insert(file.to_owned(), error);
                return Ok(false);
            }
        };
        self.files.insert(files::normalize_path(file));

        let mut layers = vec![&self.process];
        layers.extend_from_slice(outer);
        let invalid_line =
            env_file::parse((file, &text), format, &layers, defined, &self.origins, &self.guard)?;
        if let Some(place) = invalid_line {
            self.invalid_lines.insert(file.to_owned(), place);
        }
        Ok(true)
    }

    /// Returns the variables of a project: those of its env files, overridden by `outer`, the
    /// variables of the project that includes it.
    ///
    /// `named_at` is the line that names the files, which makes them required. It is `None` for the
    /// optional default file.
    pub(super) fn project_variables(
        &mut self,
        files: &[PathBuf],
        outer: &ComposeVariables,
        named_at: Option<&Place>,
    ) -> Result<ComposeVariables, ManifestError> {
        let mut variables = ComposeVariables::new();
        // `/dev/null` is a way to name no env file at all.
        for file in files.iter().filter(|file| *file != Path::new("/dev/null")) {
            if let Some(place) = named_at {
                check_path_is_allowed(file, place, &self.trust)?;
            }
            let was_read = self.read_file(
                file,
                EnvFileRole::ProjectOrRedis,
                EnvFileFormat::Dotenv,
                &[outer],
                &mut variables,
            )?;
            if !was_read && let Some(place) = named_at {
                self.missing_files.insert(file.clone(), place.clone());
            }
        }

        variables.extend(outer.clone());
        Ok(variables)
    }

    /// Returns the variables of the sample next to an env file, or none if there is no sample.
    pub(super) fn sample_variables(
        &mut self,
        file: &Path,
        outer: &ComposeVariables,
    ) -> Result<ComposeVariables, ManifestError> {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let with_suffix = SAMPLE_SUFFIXES.iter().map(|suffix| format!("{name}{suffix}"));
        let with_prefix = [format!("example{name}"), format!("sample{name}")];

        let mut variables = ComposeVariables::new();
        for sample_name in with_suffix.chain(with_prefix) {
            let sample = file.with_file_name(sample_name);
            if self.read_file(
                &sample,
                EnvFileRole::Sample,
                EnvFileFormat::Dotenv,
                &[outer],
                &mut variables,
            )? {
                // Invalid lines in a sample are not reported.
                self.invalid_lines.remove(&sample);
                break;
            }
        }
        Ok(variables)
    }

    /// Returns the variables of a service as a JSON object: those of its env files, overridden by
    /// its `environment`. `place` is the location of its `env_file`.
    pub(super) fn service_environment(
        &mut self,
        service: &Value,
        folder: &Path,
        outer: &ComposeVariables,
        place: &Place,
    ) -> Result<Value, ManifestError> {
        let inline = texts(service, "/environment");
        let is_redis = is_redis_service(/* name */ "", service);
        let role = if is_redis { EnvFileRole::ProjectOrRedis } else { EnvFileRole::OtherService };
        let mut from_files = ComposeVariables::new();
        for entry in list(service, "/env_file") {
            let file = files::normalize_path(&folder.join(text(entry, "/path")));
            check_path_is_allowed(&file, place, &self.trust)?;

            let format =
                if entry["format"] == "raw" { EnvFileFormat::Raw } else { EnvFileFormat::Dotenv };
            let was_read =
                self.read_file(&file, role, format, &[outer, &inline], &mut from_files)?;
            let is_required = entry["required"] != false;
            if !was_read && is_required {
                from_files.extend(self.stand_ins_for_file(&file, service, outer, place)?);
                self.missing_files.entry(file).or_insert_with(|| place.clone());
            }
        }

        let mut environment: Map<String, Value> =
            from_files.into_iter().map(|(name, value)| (name, Value::String(value))).collect();
        environment.extend(map(service, "/environment").clone());
        Ok(Value::Object(environment))
    }

    /// Returns the variables that replace a missing env file: those of its sample, and the
    /// passwords that the commands of the service refer to.
    fn stand_ins_for_file(
        &mut self,
        file: &Path,
        service: &Value,
        outer: &ComposeVariables,
        place: &Place,
    ) -> Result<ComposeVariables, ManifestError> {
        let mut stand_ins = self.sample_variables(file, outer)?;

        // `interpolate` calls `add_name` for each variable that the commands refer to, which adds
        // it to `stand_ins` with an empty value. The interpolated text is not needed.
        let commands = ["command", "entrypoint", "healthcheck"]
            .map(|field| service[field].to_string())
            .concat();
        let mut add_name =
            |name: &str, _: &str| stand_ins.entry(name.to_owned()).or_default().clone();
        interpolate(&commands, &[], &mut add_name, &self.guard)
            .map_err(|refused| refused.at(place.clone()))?;

        // A password gets a made-up value. Any other variable that is still empty stays unset.
        for (name, value) in &mut stand_ins {
            if is_password(name) {
                *value = STAND_IN_PASSWORD.into();
            }
        }
        stand_ins.retain(|_, value| !value.is_empty());
        Ok(stand_ins)
    }

    /// Returns a remark for each file that is unreadable or has an invalid line, and one for all
    /// missing files.
    pub(super) fn remarks(&self) -> Vec<InputRemark> {
        let mut remarks = Vec::new();
        for error in self.unreadable_files.values() {
            let message = format!("an env file is skipped: {error}");
            remarks.push((RemarkKind::Note, error.place(), message));
        }
        for place in self.invalid_lines.values() {
            let message =
                "this line cannot be read and is skipped: write NAME=value, and close each quote";
            remarks.push((RemarkKind::Note, place.clone(), message.to_owned()));
        }

        if let Some(place) = self.missing_files.values().next() {
            let names: Vec<String> =
                self.missing_files.keys().map(|file| file.display().to_string()).collect();
            let message = format!("stand-ins replace the missing env files {}", names.join(", "));
            remarks.push((RemarkKind::Deviation, place.clone(), message));
        }
        remarks
    }
}
