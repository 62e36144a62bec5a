//! Finds the variables of a project and of its services. A missing env file gets a stand-in.

use super::{
    Remarks, STAND_IN_PASSWORD,
    env_file::{self, Format},
    variables::{Variables, interpolate},
};
use crate::{
    base::trust::Trust,
    manifest::{
        ManifestError, Place,
        object::{
            files,
            guard::Guard,
            json::{list, map, text, texts},
        },
        redis::concern::is_password,
    },
};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    path::{Path, PathBuf},
};

pub(super) const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";
/// Endings of the samples that projects keep of their env files.
const SAMPLES: [&str; 5] = [".example", ".sample", ".template", ".dist", "-example"];

pub(super) struct Environment {
    trust: Trust,
    /// The variables of this process, which outweigh those of any file.
    pub(super) process: Variables,
    /// The env files that were read.
    pub(super) files: BTreeSet<PathBuf>,
    /// Those that are required and missing, each with the line that names it.
    missing: BTreeMap<PathBuf, Place>,
    /// The first invalid line of each file.
    invalid: BTreeMap<PathBuf, Place>,
    guard: Guard,
}

/// Refuses a file outside the repository, if the change is not trusted.
pub(super) fn admit(file: &Path, place: &Place, trust: &Trust) -> Result<(), ManifestError> {
    trust.admits_path(file).then_some(()).ok_or_else(|| ManifestError::Compose {
        place: place.clone(),
        words: trust.refuse_path(file),
    })
}

impl Environment {
    pub(super) fn new(guard: Guard, trust: &Trust) -> Self {
        Self {
            guard,
            trust: trust.clone(),
            process: Variables::new(),
            files: BTreeSet::new(),
            missing: BTreeMap::new(),
            invalid: BTreeMap::new(),
        }
    }

    /// In `gate`, each file of the base admits the variables that it names.
    pub(super) fn read_process(&mut self) {
        let all = self.trust.compose_environment().unwrap_or_else(|| env::vars_os().collect());
        self.process = all
            .into_iter()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        self.process.retain(|name, value| name != PROJECT_NAME || !value.is_empty());
    }

    /// Adds the variables of a file to `own`. Returns whether it could be read: it may be absent or
    /// encrypted.
    fn read(
        &mut self,
        file: &Path,
        format: Format,
        outer: &[&Variables],
        own: &mut Variables,
    ) -> Result<bool, ManifestError> {
        let Some(text) = self
            .trust
            .admits_path(file)
            .then(|| files::read_text(file, self.trust.root()).ok())
            .flatten()
        else {
            return Ok(false);
        };
        self.files.insert(files::normal(file));
        let invalid = env_file::parse(
            (file, &text),
            format,
            &[&[&self.process], outer].concat(),
            own,
            &self.guard,
        )?;
        self.invalid.extend(invalid.map(|place| (file.to_owned(), place)));
        Ok(true)
    }

    /// The variables of a project: those of the one that includes it, then those of its files.
    /// Files that are `named_at` a line are required.
    pub(super) fn of_project(
        &mut self,
        files: &[PathBuf],
        outer: &Variables,
        named_at: Option<&Place>,
    ) -> Result<Variables, ManifestError> {
        let mut own = Variables::new();
        for file in files.iter().filter(|file| *file != Path::new("/dev/null")) {
            named_at.map_or(Ok(()), |place| admit(file, place, &self.trust))?;
            if !self.read(file, Format::Dotenv, &[outer], &mut own)? {
                self.missing.extend(named_at.map(|place| (file.clone(), place.clone())));
            }
        }
        own.extend(outer.clone());
        Ok(own)
    }

    /// The variables of the sample that stands beside an env file.
    pub(super) fn sample_of(
        &mut self,
        file: &Path,
        outer: &Variables,
    ) -> Result<Variables, ManifestError> {
        let (name, mut sample) =
            (file.file_name().unwrap_or_default().to_string_lossy(), Variables::new());
        for name in SAMPLES
            .iter()
            .map(|end| format!("{name}{end}"))
            .chain([format!("example{name}"), format!("sample{name}")])
        {
            let file = file.with_file_name(name);
            if self.read(&file, Format::Dotenv, &[outer], &mut sample)? {
                self.invalid.remove(&file);
                break;
            }
        }
        Ok(sample)
    }

    /// The `environment` of a service over the variables of its env files, which are named at
    /// `place`.
    pub(super) fn of_service(
        &mut self,
        service: &Value,
        folder: &Path,
        outer: &Variables,
        place: &Place,
    ) -> Result<Value, ManifestError> {
        let (given, mut all) = (texts(service, "/environment"), Variables::new());
        for entry in list(service, "/env_file") {
            let file = files::normal(&folder.join(text(entry, "/path")));
            admit(&file, place, &self.trust)?;
            let format = if entry["format"] == "raw" { Format::Raw } else { Format::Dotenv };
            if !self.read(&file, format, &[outer, &given], &mut all)? && entry["required"] != false
            {
                all.extend(self.stand_in(&file, service, outer, place)?);
                self.missing.entry(file).or_insert_with(|| place.clone());
            }
        }
        Ok(all
            .into_iter()
            .map(|(name, value)| (name, json!(value)))
            .chain(map(service, "/environment").clone())
            .collect())
    }

    /// The sample of a missing env file, and the passwords that the service's commands expect of
    /// it.
    fn stand_in(
        &mut self,
        file: &Path,
        service: &Value,
        outer: &Variables,
        place: &Place,
    ) -> Result<Variables, ManifestError> {
        let mut sample = self.sample_of(file, outer)?;
        let commands = ["command", "entrypoint", "healthcheck"]
            .map(|field| service[field].to_string())
            .concat();
        let mut note = |name: &str, _: &str| sample.entry(name.to_owned()).or_default().clone();
        interpolate(&commands, &[], &mut note, &self.guard)
            .map_err(|refused| refused.at(place.clone()))?;
        sample
            .iter_mut()
            .filter(|(name, _)| is_password(name))
            .for_each(|(_, value)| *value = STAND_IN_PASSWORD.into());
        sample.retain(|_, value| !value.is_empty());
        Ok(sample)
    }

    pub(super) fn remarks(&self) -> Remarks {
        let names = self
            .missing
            .keys()
            .map(|file| file.display().to_string())
            .collect::<Vec<_>>()
            .join(", ");
        let missing = self.missing.values().next().map(|place| {
            (place.clone(), format!("stand-ins replace the missing env files {names}"))
        });
        let words =
            "this line cannot be read and is skipped: write NAME=value, and close each quote";
        self.invalid
            .values()
            .map(|place| (place.clone(), words.to_owned()))
            .chain(missing)
            .collect()
    }
}
