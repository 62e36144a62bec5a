//! Makes one model of a project's files, as `docker compose config` does. What a checkout lacks gets a stand-in.

use super::{
    Remarks,
    merge::{merge, normalise},
    unset::{self, STAND_IN_PASSWORD, Usage},
    variables::{self, Variables, strings_mut},
    written::Written,
};
use crate::{
    manifest::{
        ManifestError, Place,
        concern::{is_redis_service, mentions_redis},
        files,
        guard::{Guard, real},
        json::{every_text, list, map, text},
        pointer,
    },
    trust,
};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    path::{Path, PathBuf},
};

/// Endings of the samples that projects keep of their env files.
const SAMPLES: [&str; 5] = [".example", ".sample", ".template", ".dist", "-example"];

/// A project with its variables filled in and its files merged.
pub(super) struct Resolved {
    pub(super) model: Value,
    pub(super) written: Written,
    pub(super) remarks: Remarks,
    /// The variables of Redis services that got a stand-in, each with where it is used.
    pub(super) unset: BTreeMap<String, Vec<Usage>>,
    /// Everything that was read.
    pub(super) files: BTreeSet<PathBuf>,
}

struct Resolver {
    /// Where relative paths of the model begin.
    folder: PathBuf,
    variables: Variables,
    stand_ins: Variables,
    unset: BTreeMap<String, Vec<Usage>>,
    written: Written,
    files: BTreeSet<PathBuf>,
    guard: Guard,
}

/// Resolves files as `-f A -f B` does.
pub(super) fn resolve(paths: &[PathBuf], folder: &Path) -> Result<Resolved, ManifestError> {
    // The first reading finds the unset variables, because a stand-in depends on every use of its variable.
    let mut resolver = Resolver::new(folder, Variables::new());
    let mut model = resolver.project(paths, folder, &resolver.guard.clone())?;
    let services = map(&model, "/services");
    let is_of_redis = |usage: &Usage| services.get(&usage.service).is_none_or(|service| is_redis_service(&usage.service, service));
    let mut unset = std::mem::take(&mut resolver.unset);
    for (name, usages) in &mut unset {
        usages.retain(|usage| is_of_redis(usage) || usage.field == "image" && mentions_redis(name));
    }
    unset.retain(|_, usages| !usages.is_empty());
    let mut remarks = Remarks::new();
    if let Some(first) = unset.keys().next() {
        let sample = resolver.sample_of(&folder.join(".env"))?;
        let stand_ins = unset.iter().map(|(name, usages)| (name.clone(), unset::stand_in(name, usages, sample.get(name)))).collect();
        let remedy = if trust::is_confined() { "pass them with --env" } else { "set them in the environment or in .env" };
        let names = unset.keys().cloned().collect::<Vec<_>>().join(", ");
        remarks.push((resolver.written.place_of_variable(first), format!("stand-ins replace the unset variables {names}; {remedy}")));
        unset.retain(|name, _| sample.get(name).is_none_or(String::is_empty));
        resolver = Resolver { files: resolver.files, ..Resolver::new(folder, stand_ins) };
        model = resolver.project(paths, folder, &resolver.guard.clone())?;
    }
    remarks.extend(resolver.read_env_files(&mut model)?);
    Ok(Resolved { model, written: resolver.written, remarks, unset, files: resolver.files })
}

fn process_variables() -> Variables {
    let all = trust::compose_environment().unwrap_or_else(|| env::vars_os().collect());
    all.into_iter().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?))).collect()
}

fn entries_mut<'v>(value: &'v mut Value, field: &str) -> impl Iterator<Item = (&'v String, &'v mut Value)> + use<'v> {
    value.get_mut(field).and_then(Value::as_object_mut).into_iter().flatten()
}

impl Resolver {
    fn new(folder: &Path, stand_ins: Variables) -> Self {
        let (variables, unset, written, files, guard) = Default::default();
        Self { folder: folder.to_owned(), variables, stand_ins, unset, written, files, guard }
    }

    fn env_file(&mut self, file: &Path) -> Result<Option<Variables>, ManifestError> {
        let Ok(text) = files::read_text(file) else { return Ok(None) };
        self.files.insert(files::normal(file));
        variables::of_env_file(file, &text, &self.variables, &self.guard).map(Some)
    }

    /// The variables of the sample that stands beside an env file.
    fn sample_of(&mut self, file: &Path) -> Result<Variables, ManifestError> {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let names = SAMPLES.iter().map(|end| format!("{name}{end}")).chain([format!("example{name}"), format!("sample{name}")]);
        names.into_iter().find_map(|name| self.env_file(&file.with_file_name(name)).transpose()).unwrap_or_else(|| Ok(Variables::new()))
    }

    /// The model of files whose relative paths and `.env` are those of `folder`.
    fn project(&mut self, paths: &[PathBuf], folder: &Path, guard: &Guard) -> Result<Value, ManifestError> {
        let written = Written::read(paths)?;
        written.check_references()?;
        self.variables.extend(process_variables());
        for (name, value) in self.env_file(&folder.join(".env"))?.unwrap_or_default() {
            self.variables.entry(name).or_insert(value);
        }
        let mut model = json!({});
        for file in written.documents() {
            let mut own = self.filled(file.json.clone(), folder, &file.place.file)?;
            for (at, _) in file.items_at("/include") {
                let entry = pointer::get(&own, &at).unwrap_or(&Value::Null);
                let mut names = Vec::new();
                every_text(entry.get("path").unwrap_or(entry), &mut names);
                let included: Vec<PathBuf> = names.into_iter().map(|name| files::normal(&folder.join(name))).collect();
                let Some(first) = included.first() else { continue };
                let inner = Self::follow(guard, first, None, file.place_of(&at))?;
                if guard.is_first_visit(&included) {
                    merge("", &mut model, self.project(&included, &first.with_file_name(""), &inner)?);
                }
            }
            let unextended = own.clone();
            for (name, service) in entries_mut(&mut own, "services") {
                let place = file.place_of(&format!("{}/extends", pointer::join("/services", name)));
                *service = self.extended(name, service.take(), (&unextended, &file.place.file, folder), &place, guard)?;
            }
            merge("", &mut model, own);
        }
        self.written.append(written);
        Ok(model)
    }

    /// Follows the reference at `place` to a file, or to one service of it.
    fn follow(guard: &Guard, file: &Path, service: Option<&str>, place: Place) -> Result<Guard, ManifestError> {
        if !file.is_file() {
            return Err(ManifestError::Compose { place, words: format!("{} is not there: add it or correct the path", file.display()) });
        }
        guard.follow((real(file), service)).map_err(|refused| refused.at(place))
    }

    /// A service over the one that it extends. `within` is its file: the content, the path, and where relative paths begin.
    fn extended(
        &mut self,
        name: &str,
        service: Value,
        within: (&Value, &Path, &Path),
        place: &Place,
        guard: &Guard,
    ) -> Result<Value, ManifestError> {
        let Some(base) = service["extends"].as_str().or(service["extends"]["service"].as_str()) else { return Ok(service) };
        let other = service["extends"]["file"].as_str().map(|other| files::normal(&within.2.join(other)));
        let (file, folder) = other.as_ref().map_or((within.1, within.2.to_owned()), |other| (other, other.with_file_name("")));
        let inner = Self::follow(guard, file, Some(base), place.clone())?;
        let written = Written::read(&[file.to_owned()])?;
        let content = match written.documents().next().filter(|_| other.is_some()) {
            Some(document) => &self.filled(document.json.clone(), &folder, file)?,
            None => within.0,
        };
        let Some(lower) = content["services"].get(base).cloned() else {
            return Err(ManifestError::Compose {
                place: place.clone(),
                words: format!("{} has no service {base}: correct the name", file.display()),
            });
        };
        let mut lower = self.extended(name, lower, (content, file, &folder), place, &inner)?;
        self.written.append(written.only(base, name));
        merge("", &mut lower, service);
        Ok(lower)
    }

    /// A file's content with its variables filled in, and its paths relative to the project's folder.
    fn filled(&mut self, mut content: Value, folder: &Path, file: &Path) -> Result<Value, ManifestError> {
        self.files.insert(file.to_owned());
        let (variables, stand_ins, unset) = (&self.variables, &self.stand_ins, &mut self.unset);
        let mut fill = |service: &str, field: &str, value: &mut Value| {
            let mut previous = String::new();
            strings_mut(value, &mut |text| {
                let mut stand_in = |name: &str, before: &str| {
                    let before = if before.is_empty() && field != "volumes" { &previous } else { before };
                    let before = before[before.ceil_char_boundary(before.len().saturating_sub(64))..].to_owned();
                    unset.entry(name.to_owned()).or_default().push(Usage { service: service.into(), field: field.into(), before });
                    stand_ins.get(name).cloned().unwrap_or_default()
                };
                // The guard keeps a refusal, which is returned below.
                *text = variables::interpolate(text, variables, &mut stand_in, &self.guard).unwrap_or_default();
                previous.clone_from(text);
            });
        };
        for (name, service) in entries_mut(&mut content, "services") {
            normalise(service);
            // A variable without a value is passed on from outside.
            for (variable, value) in entries_mut(service, "environment").filter(|(_, value)| value.is_null()) {
                *value = (variables.contains_key(variable) || unset::is_password(variable)).then(|| format!("${{{variable}}}")).into();
            }
            service.as_object_mut().into_iter().flatten().for_each(|(field, value)| fill(name, field, value));
        }
        for field in ["name", "include", "volumes", "configs"] {
            content.get_mut(field).into_iter().for_each(|value| fill("", field, value));
        }
        for field in ["configs", "secrets"] {
            for (_, entry) in entries_mut(&mut content, field).filter(|(_, entry)| entry["environment"].is_string()) {
                entry["content"] = variables.get(text(entry, "/environment")).cloned().into();
            }
        }
        if folder != self.folder {
            let absolute = |path: &Path| files::normal(&std::path::absolute(Path::new(".").join(path)).unwrap_or_default());
            rebase(&mut content, &files::relative(&absolute(&self.folder), &absolute(folder)));
        }
        self.guard.check().map(|()| content).map_err(|refused| refused.at(Place::of_file(file)))
    }

    /// Adds the variables of env files to their services. Returns a remark about those that are missing.
    fn read_env_files(&mut self, model: &mut Value) -> Result<Option<(Place, String)>, ManifestError> {
        let mut missing = BTreeMap::new();
        for (name, service) in entries_mut(model, "services").filter(|(_, service)| service["env_file"].is_array()) {
            let mut environment = json!({});
            for entry in list(service, "/env_file") {
                let written = entry.as_str().unwrap_or(text(entry, "/path"));
                let file = self.folder.join(written);
                let found = self.env_file(&file)?.or_else(|| (entry["required"] == false).then(Variables::new));
                let variables = if let Some(variables) = found {
                    variables
                } else {
                    let place = self.written.place(&format!("/services/{name}/env_file"), "");
                    missing.entry(files::normal(&file).display().to_string()).or_insert_with(|| place.clone());
                    let mut sample = self.sample_of(&file)?;
                    let commands = ["command", "entrypoint", "healthcheck"].map(|field| service[field].to_string()).concat();
                    let mut note = |name: &str, _: &str| sample.entry(name.to_owned()).or_default().clone();
                    variables::interpolate(&commands, &Variables::new(), &mut note, &self.guard).map_err(|refused| refused.at(place))?;
                    sample.iter_mut().filter(|(name, _)| unset::is_password(name)).for_each(|(_, value)| *value = STAND_IN_PASSWORD.into());
                    sample.retain(|_, value| !value.is_empty());
                    sample
                };
                merge("", &mut environment, json!(variables));
            }
            let given = map(service, "/environment").iter().filter(|(_, value)| !value.is_null());
            merge("", &mut environment, Value::Object(given.map(|(name, value)| (name.clone(), value.clone())).collect()));
            service["environment"] = environment;
        }
        let names = missing.keys().cloned().collect::<Vec<_>>().join(", ");
        Ok(missing.into_values().next().map(|place| (place, format!("stand-ins replace the missing env files {names}"))))
    }
}

/// Puts `way` before the relative paths of a file.
fn rebase(content: &mut Value, way: &Path) {
    let moved = |path: &mut String| {
        if !path.starts_with(['/', '~']) {
            *path = format!("./{}/{path}", way.display());
        }
    };
    for (_, service) in entries_mut(content, "services") {
        service.get_mut("env_file").into_iter().for_each(|files| strings_mut(files, &mut |path| moved(path)));
        for entry in service.get_mut("volumes").and_then(Value::as_array_mut).into_iter().flatten() {
            let source = if entry["source"].is_string() { &mut entry["source"] } else { entry };
            strings_mut(source, &mut |path| {
                if path.starts_with('.') {
                    moved(path);
                }
            });
        }
    }
    for field in ["configs", "secrets"] {
        entries_mut(content, field)
            .filter_map(|(_, entry)| entry.get_mut("file"))
            .for_each(|file| strings_mut(file, &mut |path| moved(path)));
    }
}
