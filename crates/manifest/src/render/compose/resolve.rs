//! Merges the files of a project into one JSON value, the *model*, as `docker compose config` does.
//!
//! Each document goes through Compose's steps in Compose's order. Its variables are filled in, and
//! its fields are rewritten in their long forms. Then `include` and `extends` are resolved, and the
//! result is merged over the earlier documents.
//!
//! A checkout often lacks the `.env` file. Unset variables then get stand-ins, or the values in a
//! *sample* such as `.env.example`. [`Trust`] limits which files may be read.

use super::{
    Project, canonical,
    canonical::{entries_mut, is_remote, scalar, visit},
    environment::{EnvLoader, PROJECT_NAME, check_path_is_allowed},
    merge::{merge, reset, take_tags},
    source_map::ComposeFile,
    unread::UnreadService,
    unset,
    unset::VariableFiller,
    value_origins::ValueOrigins,
    variables::{ComposeVariables, lookup},
};
use crate::{
    ManifestError, Object, Place,
    object::{
        files,
        guard::{Cost, Guard},
        json::{list, map, text},
        pointer,
        remark::{InputRemark, RemarkKind},
    },
};
use redis_conformance_base::{
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use serde_json::{Value, json};
use std::{
    collections::{BTreeSet, HashMap},
    path::{Path, PathBuf},
    rc::Rc,
    sync::Arc,
};

/// A project with its variables filled in and its files merged.
pub(super) struct Resolved {
    pub(super) project: Project,
    pub(super) remarks: Vec<InputRemark>,
    /// All Compose files and env files that were read.
    pub(super) files: BTreeSet<PathBuf>,
    pub(super) origins: ValueOrigins,
}

/// The inputs of one *part*. A part is the top-level project, or a project that it includes.
#[derive(PartialEq, Eq, Hash)]
struct ProjectPart {
    files: Vec<PathBuf>,
    /// The folder that relative paths start from.
    folder: PathBuf,
    variables: ComposeVariables,
}

/// A YAML document with its variables filled in, its fields in their long forms, and its paths
/// relative to the top-level project.
struct ExpandedDocument {
    file: PathBuf,
    content: Value,
    /// Marks the fields that had the tag `!reset` or `!override`. Such a field is removed from the
    /// earlier definition before the two are merged.
    tags: Value,
}

/// The files that `extends` refers to within one [`ProjectPart`].
struct BaseFiles<'p> {
    /// The variables of the part, which also apply to these files.
    variables: &'p ComposeVariables,
    expanded: HashMap<PathBuf, Rc<ExpandedDocument>>,
}

/// The service at the start of a chain of `extends`. Problems in the chain are reported for it.
struct ExtendingService<'s> {
    name: &'s str,
    /// The location of its `extends`.
    place: Place,
}

/// The result of looking for a file that `include` or `extends` names.
enum ReferencedFile {
    Found(PathBuf),
    /// The file is missing or remote. The message says which, and what to do.
    Unavailable(String),
}

/// The state of one pass over the files of a project.
struct Resolver {
    project: Project,
    environment: EnvLoader,
    /// The variables of the top-level project.
    variables: ComposeVariables,
    /// The values for unset variables. Empty in the first pass.
    stand_ins: ComposeVariables,
    parsed_files: HashMap<PathBuf, Arc<ComposeFile>>,
    /// The model of each included project, so that it is resolved only once.
    included_models: HashMap<ProjectPart, Value>,
    /// Refuses input that expands beyond a size budget. The `guard` parameters of the methods share
    /// that budget. They also know the chain of `include` and `extends` that led to the current
    /// file, and so refuse cycles.
    guard: Guard,
}

/// Resolves files as `docker compose -f A -f B` does.
pub(super) fn resolve(
    paths: &[PathBuf],
    folder: &Path,
    trust: &Trust,
) -> Result<Resolved, ManifestError> {
    // A stand-in must fit every use of its variable. So a first pass only finds the unset variables
    // and their uses. If there are any, a second pass reads the files again with the stand-ins.
    let mut resolver = Resolver::new(trust).run_pass(paths, folder)?;
    let mut unset_variables = std::mem::take(&mut resolver.project.unset_variables);
    let mut remarks = Vec::new();
    let mut files = BTreeSet::new();

    if let Some(first_unset) = unset_variables.keys().next() {
        let samples = resolver.read_samples()?;
        let stand_ins = unset_variables
            .iter()
            .map(|(name, usages)| (name.clone(), unset::stand_in(name, usages, samples.get(name))))
            .collect();

        let names: Vec<&str> = unset_variables.keys().map(String::as_str).collect();
        let place = resolver.project.source_map.place_of_variable(first_unset);
        remarks.push((RemarkKind::Deviation, place, stand_in_message(&names, trust)));

        // A variable that has a value in a sample no longer counts as unset.
        unset_variables.retain(|name, _| samples.get(name).is_none_or(String::is_empty));

        // Keep the env files and samples that the first pass has read, before it is replaced.
        files = resolver.environment.files;
        let second_pass =
            Resolver { stand_ins, parsed_files: resolver.parsed_files, ..Resolver::new(trust) };
        resolver = second_pass.run_pass(paths, folder)?;

        // The second pass may find more unset variables, for example in an included file whose path
        // has a variable.
        unset_variables.append(&mut resolver.project.unset_variables);
    }

    resolver.read_service_env_files()?;
    resolver.check_config_and_secret_files()?;

    remarks.extend(resolver.environment.remarks());
    files.extend(resolver.parsed_files.into_keys().chain(resolver.environment.files));
    let project = Project { unset_variables, ..resolver.project };
    Ok(Resolved { project, remarks, files, origins: resolver.environment.origins })
}

fn stand_in_message(unset_names: &[&str], trust: &Trust) -> String {
    // Untrusted manifests do not see the whole environment of this process.
    let remedy = if trust.is_confined() {
        "pass them with --env"
    } else {
        "set them in the environment or in .env"
    };
    let names = unset_names.join(", ");
    format!("stand-ins replace the unset variables {names}; {remedy}")
}

fn absolute(path: &Path, root: &BaseFolder) -> PathBuf {
    let under_root = Path::new(".").join(path).under(root);
    files::normalize_path(&std::path::absolute(under_root).unwrap_or_default())
}

/// Clones a value, and counts its size against the budget of `guard`.
fn clone_within_budget(
    value: &Value,
    place: &Place,
    guard: &Guard,
) -> Result<Value, ManifestError> {
    // With the empty pointer, `map`, `list` and `text` return the value itself if it has that type,
    // and an empty one otherwise.
    let mut pending = vec![value];
    while let Some(next) = pending.pop() {
        let key_bytes: usize = map(next, "").keys().map(String::len).sum();
        let bytes = text(next, "").len() + key_bytes;
        guard.spend(Cost::Values, 1).map_err(|refused| refused.at(place.clone()))?;
        guard.spend(Cost::Content, bytes).map_err(|refused| refused.at(place.clone()))?;

        pending.extend(list(next, ""));
        pending.extend(map(next, "").values());
    }
    Ok(value.clone())
}

impl Resolver {
    fn new(trust: &Trust) -> Self {
        let guard = Guard::default();
        Self {
            project: Project::new(trust),
            environment: EnvLoader::new(guard.clone(), trust),
            variables: ComposeVariables::new(),
            stand_ins: ComposeVariables::new(),
            parsed_files: HashMap::new(),
            included_models: HashMap::new(),
            guard,
        }
    }

    /// Makes one pass over the files, and stores the model in `self.project`.
    fn run_pass(mut self, paths: &[PathBuf], folder: &Path) -> Result<Self, ManifestError> {
        self.project.folder = folder.to_owned();
        let parsed = paths.iter().map(|path| self.parse(path)).collect::<Result<Vec<_>, _>>()?;

        self.project.env_files.push(folder.join(".env"));
        // The default `.env` is optional, because no line names it.
        let named_at = None;
        self.variables = self.environment.project_variables(
            &self.project.env_files,
            &ComposeVariables::new(),
            named_at,
        )?;

        let last_named_document = parsed
            .iter()
            .flat_map(|file| &file.documents)
            .rfind(|document| !document.json["name"].is_null());
        let name = self.choose_name(last_named_document.map(Arc::as_ref))?;
        self.variables.insert(PROJECT_NAME.into(), name.clone());

        let top_level = ProjectPart {
            files: paths.to_vec(),
            folder: folder.to_owned(),
            variables: self.variables.clone(),
        };
        self.project.model = self.resolve_part(&top_level, &self.guard.clone())?;
        self.project.model["name"] = name.into();

        // The model holds records of the unset variables. `take_usages` removes them, so it must
        // come after `incomplete_environments`, which reads them.
        self.project.incomplete_environments = unset::incomplete_environments(&self.project.model);
        self.project.unset_variables = unset::take_usages(&mut self.project.model);
        self.project.unset_variables.retain(|name, _| !self.stand_ins.contains_key(name));
        Ok(self)
    }

    /// Returns a parsed file, from the cache if possible. The first time in each pass, it also
    /// registers the file for its variables and its locations.
    fn parse(&mut self, path: &Path) -> Result<Arc<ComposeFile>, ManifestError> {
        let file = match self.parsed_files.remove(path) {
            Some(file) => file,
            None => Arc::new(ComposeFile::read(path, self.project.trust.root())?),
        };

        // The cache outlives a pass, so it does not show whether this pass has seen the file.
        if self.guard.mark_first_visit(("parsed", path)) {
            // Untrusted manifests see only those variables of this process that the trusted version
            // names. This file may name more of them, so they are read again.
            self.project.trust.record_compose_variables(&file.text);
            self.environment.read_process();
            self.project.source_map.files.push(Arc::clone(&file));
        }

        self.parsed_files.insert(path.to_owned(), Arc::clone(&file));
        Ok(file)
    }

    fn filler<'r>(&'r self, variables: &'r ComposeVariables) -> VariableFiller<'r> {
        VariableFiller {
            variables: [&self.environment.process, variables],
            stand_ins: &self.stand_ins,
            origins: &self.environment.origins,
            guard: &self.guard,
        }
    }

    /// Returns the name of the project, and records whether the user chose it.
    ///
    /// The sources are, in this order: `COMPOSE_PROJECT_NAME`, the `name` of `named_document`, the
    /// sample of a missing `.env`, and the folder.
    fn choose_name(&mut self, named_document: Option<&Object>) -> Result<String, ManifestError> {
        // The name may contain variables, which can only be filled in as part of a document.
        let mut field = json!({ "name": named_document.map(|document| &document.json["name"]) });
        self.filler(&self.variables).fill(&mut field);

        let chosen = lookup(&[&self.environment.process, &self.variables], PROJECT_NAME)
            .and_then(|name| usable_project_name(name))
            .or_else(|| usable_project_name(&scalar(&field["name"])));
        self.project.has_explicit_name = chosen.is_some();
        if let Some(name) = chosen {
            return Ok(name);
        }

        let is_env_file_missing = self.environment.files.is_empty();
        if is_env_file_missing {
            let in_sample = self.read_samples()?.remove(PROJECT_NAME).unwrap_or_default();
            if let Some(name) = usable_project_name(&in_sample) {
                return Ok(name);
            }
        }

        let folder = absolute(&self.project.folder, self.project.trust.root());
        Ok(project_name(&folder.file_name().unwrap_or_default().to_string_lossy()))
    }

    /// Returns the variables in the sample env files of all parts. Those of the top-level project
    /// take precedence.
    fn read_samples(&mut self) -> Result<ComposeVariables, ManifestError> {
        let mut samples = ComposeVariables::new();
        for file in self.project.env_files.iter().rev() {
            samples.extend(self.environment.sample_variables(file, &self.variables)?);
        }
        Ok(samples)
    }

    /// Returns the merged model of all documents of a part.
    fn resolve_part(&mut self, part: &ProjectPart, guard: &Guard) -> Result<Value, ManifestError> {
        let mut model = json!({});
        let mut bases = BaseFiles { variables: &part.variables, expanded: HashMap::new() };
        for path in &part.files {
            let file = self.parse(path)?;
            for source in &file.documents {
                let mut document = self.expand_document(source, &part.folder, &part.variables)?;
                self.apply_includes(&mut document, source, &part.variables, guard)?;
                let content = self.apply_extends(&document, source, &mut bases, guard)?;

                reset(&mut model, &document.tags);
                merge(&[], &mut model, content);
                self.project.source_map.add(source);
            }
        }

        // A `build` without a `context` uses the folder of its own part, which for an included
        // project is not the top-level folder.
        let default_context = json!(format!("./{}", self.relative_path(&part.folder).display()));
        visit(&mut model, "services/*/build", &mut |build| {
            if build["context"].is_null() {
                build["context"] = default_context.clone();
            }
        });
        Ok(model)
    }

    /// Returns the path from the folder of the top-level project to `folder`.
    fn relative_path(&self, folder: &Path) -> PathBuf {
        let root = self.project.trust.root();
        files::relative(&absolute(&self.project.folder, root), &absolute(folder, root))
    }

    /// Expands a document whose relative paths start from `folder`.
    fn expand_document(
        &self,
        source: &Object,
        folder: &Path,
        variables: &ComposeVariables,
    ) -> Result<ExpandedDocument, ManifestError> {
        let file = source.place.file.to_path_buf();
        let mut content = clone_within_budget(&source.json, &Place::of_file(&file), &self.guard)?;
        let tags = take_tags(&mut content);
        if !content.is_object() {
            content = json!({});
        }

        let filler = self.filler(variables);
        filler.fill(&mut content);
        canonical::expand(&mut content, &self.relative_path(folder));
        filler.inherit_named_variables(&mut content);

        self.guard.check().map_err(|refused| refused.at(Place::of_file(&file)))?;
        Ok(ExpandedDocument { file, content, tags })
    }

    /// Looks for the file that `include` or `extends` names at `place`. Fails if the run is not
    /// allowed to read it.
    fn locate(&self, reference: &str, place: &Place) -> Result<ReferencedFile, ManifestError> {
        if is_remote(reference) {
            // Only the last segment is shown, because the rest of a URL may hold a token.
            let without_query = reference.split(['?', '#']).next().unwrap_or_default();
            let name = without_query.rsplit(['/', '@']).next().unwrap_or_default();
            return Ok(ReferencedFile::Unavailable(format!(
                "the remote file {name} is not downloaded: give the output of `docker compose \
                 config` instead"
            )));
        }

        let file = self.project.path(reference);
        check_path_is_allowed(&file, place, &self.project.trust)?;
        if !file.under(self.project.trust.root()).is_file() {
            let reason = format!("{} is not there: add it or correct the path", file.display());
            return Ok(ReferencedFile::Unavailable(reason));
        }
        Ok(ReferencedFile::Found(file))
    }

    /// Replaces the `include` of a document by the resources of the included projects.
    fn apply_includes(
        &mut self,
        document: &mut ExpandedDocument,
        source: &Object,
        variables: &ComposeVariables,
        guard: &Guard,
    ) -> Result<(), ManifestError> {
        let includes = document.content["include"].take();
        for (index, entry) in list(&includes, "").iter().enumerate() {
            let place = source.place_of(&format!("/include/{index}"));
            let included = self.resolve_include(entry, variables, &place, guard)?;
            document.import(included);
        }
        Ok(())
    }

    /// Returns the model of one entry of `include`, or null if none of its files is available.
    fn resolve_include(
        &mut self,
        entry: &Value,
        outer: &ComposeVariables,
        place: &Place,
        guard: &Guard,
    ) -> Result<Value, ManifestError> {
        let mut files = Vec::new();
        let mut problems = Vec::new();
        for path in list(entry, "/path") {
            match self.locate(text(path, ""), place)? {
                ReferencedFile::Found(file) => files.push(file),
                ReferencedFile::Unavailable(reason) => problems.push(reason),
            }
        }

        let model = self.resolve_included_files(entry, files, outer, place, guard)?;

        // One entry may list several files, such as a base and an override. If one is unavailable,
        // it might have changed any service of the others. If all are, the whole project is unread.
        if let Some(reason) = problems.first() {
            if model.is_null() {
                let whole_project = None;
                self.mark_unread(whole_project, place, reason);
            }
            for name in map(&model, "/services").keys() {
                self.mark_unread(Some(name.as_str()), place, reason);
            }
        }
        Ok(model)
    }

    /// Returns the model of the available `files` of an `include`, or null if there are none.
    fn resolve_included_files(
        &mut self,
        entry: &Value,
        files: Vec<PathBuf>,
        outer: &ComposeVariables,
        place: &Place,
        guard: &Guard,
    ) -> Result<Value, ManifestError> {
        let Some(first) = files.first() else { return Ok(Value::Null) };
        let inner_guard = guard
            .follow(self.project.trust.root().canonicalize(first))
            .map_err(|refused| refused.at(place.clone()))?;

        let folder = match entry["project_directory"].as_str() {
            Some(directory) => self.project.path(directory),
            None => first.with_file_name(""),
        };
        let variables = self.included_variables(entry, &folder, outer, place)?;
        let part = ProjectPart { files, folder, variables };

        let model = match self.included_models.remove(&part) {
            Some(model) => model,
            None => self.resolve_part(&part, &inner_guard)?,
        };
        let copy = clone_within_budget(&model, place, guard)?;
        self.included_models.insert(part, model);
        Ok(copy)
    }

    /// Returns the variables of an included project. `outer` are those of the including project.
    fn included_variables(
        &mut self,
        entry: &Value,
        folder: &Path,
        outer: &ComposeVariables,
        place: &Place,
    ) -> Result<ComposeVariables, ManifestError> {
        let mut env_files: Vec<PathBuf> =
            list(entry, "/env_file").iter().map(|path| self.project.path(text(path, ""))).collect();
        // The files that the entry names are required. The default `.env` is optional.
        let named_at = if env_files.is_empty() { None } else { Some(place) };
        if env_files.is_empty() {
            env_files.push(folder.join(".env"));
        }

        // Each included project gets a copy of the outer variables, which counts against the
        // budget.
        let copied_bytes = outer
            .iter()
            .map(|(name, value)| name.len() + value.len() + size_of::<[String; 2]>())
            .sum();
        self.guard
            .spend(Cost::Content, copied_bytes)
            .map_err(|refused| refused.at(place.clone()))?;

        let variables = self.environment.project_variables(&env_files, outer, named_at)?;
        for file in env_files {
            if self.guard.mark_first_visit(("env", &file)) {
                self.project.env_files.push(file);
            }
        }
        Ok(variables)
    }

    /// Records that a service cannot be read completely. `None` stands for a whole included
    /// project.
    fn mark_unread(&mut self, service: Option<&str>, place: &Place, reason: &str) {
        self.project.unread.push(UnreadService {
            service: service.map(str::to_owned),
            place: place.clone(),
            reason: reason.to_owned(),
        });
    }

    /// Returns the content of a document, with each service merged over those that it extends.
    fn apply_extends(
        &mut self,
        document: &ExpandedDocument,
        source: &Object,
        bases: &mut BaseFiles<'_>,
        guard: &Guard,
    ) -> Result<Value, ManifestError> {
        let mut content = document.content.clone();
        for (name, service) in entries_mut(&mut content, "services") {
            let has_extends = service.get("extends").is_some_and(Value::is_object);
            if has_extends {
                let extends_pointer = format!("{}/extends", pointer::join("/services", name));
                let extending = ExtendingService { name, place: source.place_of(&extends_pointer) };
                *service = self.resolve_service(name, document, &extending, bases, guard)?;
            }
        }
        Ok(content)
    }

    /// Returns the service `name` of a document, merged over the chain of services that it extends.
    fn resolve_service(
        &mut self,
        name: &str,
        document: &ExpandedDocument,
        extending: &ExtendingService<'_>,
        bases: &mut BaseFiles<'_>,
        guard: &Guard,
    ) -> Result<Value, ManifestError> {
        let Some(service) = document.content["services"].get(name) else {
            return self.missing_base_service(name, document, extending);
        };
        let mut service = clone_within_budget(service, &extending.place, guard)?;
        let extends = pointer::remove(&mut service, "/extends").unwrap_or_default();
        if !extends.is_object() {
            return Ok(service);
        }

        // The base service is in the same document, unless `extends` names a file.
        let mut other_document = None;
        if let Some(reference) = extends["file"].as_str() {
            match self.locate(reference, &extending.place)? {
                ReferencedFile::Found(file) => {
                    other_document = Some(self.expand_base_file(file, bases)?);
                }
                ReferencedFile::Unavailable(reason) => {
                    self.mark_unread(Some(extending.name), &extending.place, &reason);
                    service["extends"] = extends;
                    return Ok(service);
                }
            }
        }
        let base_document: &ExpandedDocument = other_document.as_deref().unwrap_or(document);
        let base_name = text(&extends, "/service");

        let inner_guard = guard
            .follow((self.project.trust.root().canonicalize(&base_document.file), base_name))
            .map_err(|refused| refused.at(extending.place.clone()))?;
        let mut base =
            self.resolve_service(base_name, base_document, extending, bases, &inner_guard)?;
        let base_file = &self.parsed_files[&base_document.file];
        self.project.source_map.inherit(extending.name, base_file, base_name);

        reset(&mut base, &document.tags["services"][name]);
        merge(&["services", name], &mut base, service);
        Ok(base)
    }

    /// Handles an `extends` of a service that the document lacks. This is an error, unless an
    /// unavailable `include` may define the service. In that case the base is empty.
    fn missing_base_service(
        &mut self,
        name: &str,
        document: &ExpandedDocument,
        extending: &ExtendingService<'_>,
    ) -> Result<Value, ManifestError> {
        let reason = format!("{} has no service {name}: correct the name", document.file.display());
        // An entry without a service stands for an included project that could not be read at all.
        let may_be_included = self.project.unread.iter().any(|unread| unread.service.is_none());
        self.mark_unread(Some(extending.name), &extending.place, &reason);

        if may_be_included {
            Ok(json!({}))
        } else {
            Err(ManifestError::Compose { place: extending.place.clone(), words: reason })
        }
    }

    /// Returns the merged documents of a file that `extends` names. Compose does not follow the
    /// `include` of such a file.
    fn expand_base_file(
        &mut self,
        file: PathBuf,
        bases: &mut BaseFiles<'_>,
    ) -> Result<Rc<ExpandedDocument>, ManifestError> {
        if let Some(cached) = bases.expanded.get(&file) {
            return Ok(Rc::clone(cached));
        }

        let parsed = self.parse(&file)?;
        let folder = file.with_file_name("");
        let mut merged =
            ExpandedDocument { file: file.clone(), content: json!({}), tags: Value::Null };
        for source in &parsed.documents {
            let document = self.expand_document(source, &folder, bases.variables)?;
            reset(&mut merged.content, &document.tags);
            merge(&[], &mut merged.content, document.content);
            merged.tags = document.tags;
        }

        let merged = Rc::new(merged);
        bases.expanded.insert(file, Rc::clone(&merged));
        Ok(merged)
    }

    /// Merges the `env_file` of each service into its `environment`. These files see the variables
    /// of the top-level project, even for an included service.
    fn read_service_env_files(&mut self) -> Result<(), ManifestError> {
        let Project { model, source_map, folder, .. } = &mut self.project;
        for (name, service) in entries_mut(model, "services") {
            if service.get("env_file").is_some_and(Value::is_array) {
                let place = source_map.place(&format!("/services/{name}/env_file"), "");
                service["environment"] = self.environment.service_environment(
                    service,
                    folder,
                    &self.variables,
                    &place,
                )?;
            }
        }
        Ok(())
    }

    /// Fails if the run is not allowed to read the file of a config or a secret.
    fn check_config_and_secret_files(&self) -> Result<(), ManifestError> {
        for section in ["/configs", "/secrets"] {
            for (name, entry) in map(&self.project.model, section) {
                let file = self.project.path(text(entry, "/file"));
                let place = self.project.source_map.place(&format!("{section}/{name}/file"), "");
                check_path_is_allowed(&file, &place, &self.project.trust)?;
            }
        }
        Ok(())
    }
}

impl ExpandedDocument {
    /// Adds the resources of an included project. The document's own resources, and those of
    /// earlier includes, override them.
    fn import(&mut self, mut included: Value) {
        for section in ["services", "volumes", "networks", "configs", "secrets", unset::USAGES_KEY]
        {
            for (name, included_resource) in entries_mut(&mut included, section) {
                let resource_pointer = pointer::join(&format!("/{section}"), name);
                if let Some(own_resource) = self.content.pointer_mut(&resource_pointer) {
                    reset(included_resource, &self.tags[section][name]);
                    merge(&[section, name], included_resource, own_resource.take());
                }
                pointer::set(&mut self.content, &resource_pointer, included_resource.take());
            }
        }
    }
}

/// Like [`project_name`], but returns `None` if no character is left.
fn usable_project_name(text: &str) -> Option<String> {
    let name = project_name(text);
    if name.is_empty() { None } else { Some(name) }
}

/// Returns a text in lower case, without the characters that Docker Compose does not allow in the
/// name of a project.
pub fn project_name(text: &str) -> String {
    let is_forbidden = |letter: char| !letter.is_ascii_alphanumeric() && !"_-".contains(letter);
    let name = text.to_lowercase().replace(is_forbidden, "");
    name.trim_start_matches(['_', '-']).to_owned()
}
