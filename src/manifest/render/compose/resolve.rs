//! Makes one model of a project's files, as `docker compose config` does. What a checkout lacks
//! gets a stand-in.
//!
//! Each document goes through Compose's steps in Compose's order: variables, long forms, `include`,
//! `extends`, merging.

use super::{
    Project, Remarks, canonical,
    canonical::{entries_mut, is_remote, scalar, visit},
    environment::{Environment, PROJECT_NAME, admit},
    merge::{merge, reset, take_tags},
    unread::Unread,
    unset,
    unset::Filler,
    variables::{Variables, lookup},
    written::File,
};
use crate::{
    base::{
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        ManifestError, Object, Place,
        object::{
            files,
            guard::{Cost, Guard},
            json::{list, map, text},
            pointer,
        },
    },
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
    pub(super) remarks: Remarks,
    /// Everything that was read.
    pub(super) files: BTreeSet<PathBuf>,
}

/// The top project or an included one.
#[derive(PartialEq, Eq, Hash)]
struct Part {
    files: Vec<PathBuf>,
    /// Where its relative paths begin.
    folder: PathBuf,
    variables: Variables,
}

/// Services that others may extend.
struct Document {
    file: PathBuf,
    content: Value,
    /// The fields with `!reset` or `!override`.
    tags: Value,
}

/// The state of following `extends` within one part.
struct Bases<'p> {
    variables: &'p Variables,
    by_file: HashMap<PathBuf, Rc<Document>>,
}

struct Resolver {
    project: Project,
    environment: Environment,
    /// The variables of the top project.
    variables: Variables,
    stand_ins: Variables,
    parsed: HashMap<PathBuf, Arc<File>>,
    included: HashMap<Part, Value>,
    guard: Guard,
}

/// Resolves files as `-f A -f B` does.
pub(super) fn resolve(
    paths: &[PathBuf],
    folder: &Path,
    trust: &Trust,
) -> Result<Resolved, ManifestError> {
    // The first reading finds the unset variables, because a stand-in depends on every use of its
    // variable.
    let mut resolver = Resolver::new(trust).read(paths, folder)?;
    let (mut unset, mut remarks, mut files) =
        (std::mem::take(&mut resolver.project.unset), Remarks::new(), BTreeSet::new());
    if let Some(first) = unset.keys().next() {
        let sample = resolver.samples()?;
        let stand_ins = unset
            .iter()
            .map(|(name, usages)| (name.clone(), unset::stand_in(name, usages, sample.get(name))))
            .collect();
        let remedy = if trust.is_confined() {
            "pass them with --env"
        } else {
            "set them in the environment or in .env"
        };
        let names = unset.keys().cloned().collect::<Vec<_>>().join(", ");
        remarks.push((
            resolver.project.written.place_of_variable(first),
            format!("stand-ins replace the unset variables {names}; {remedy}"),
        ));
        unset.retain(|name, _| sample.get(name).is_none_or(String::is_empty));
        files = resolver.environment.files;
        resolver = Resolver { stand_ins, parsed: resolver.parsed, ..Resolver::new(trust) }
            .read(paths, folder)?;
        unset.append(&mut resolver.project.unset);
    }
    resolver.read_env_files()?;
    resolver.admit_mounted_files()?;
    remarks.extend(resolver.environment.remarks());
    files.extend(resolver.parsed.into_keys().chain(resolver.environment.files));
    Ok(Resolved { project: Project { unset, ..resolver.project }, remarks, files })
}

fn absolute(path: &Path, root: &Root) -> PathBuf {
    files::normal(&std::path::absolute(Path::new(".").join(path).under(root)).unwrap_or_default())
}

/// A copy that counts against the size budget.
fn copy(value: &Value, place: &Place, guard: &Guard) -> Result<Value, ManifestError> {
    let mut open = vec![value];
    while let Some(next) = open.pop() {
        let bytes = text(next, "").len() + map(next, "").keys().map(String::len).sum::<usize>();
        guard
            .spend(Cost::Values, 1)
            .and_then(|()| guard.spend(Cost::Content, bytes))
            .map_err(|refused| refused.at(place.clone()))?;
        open.extend(list(next, "").iter().chain(map(next, "").values()));
    }
    Ok(value.clone())
}

impl Resolver {
    fn new(trust: &Trust) -> Self {
        let guard = Guard::default();
        Self {
            project: Project::new(trust),
            environment: Environment::new(guard.clone(), trust),
            variables: Variables::new(),
            stand_ins: Variables::new(),
            parsed: HashMap::new(),
            included: HashMap::new(),
            guard,
        }
    }

    fn read(mut self, paths: &[PathBuf], folder: &Path) -> Result<Self, ManifestError> {
        folder.clone_into(&mut self.project.folder);
        let written = paths.iter().map(|path| self.parse(path)).collect::<Result<Vec<_>, _>>()?;
        self.project.env_files.push(folder.join(".env"));
        self.variables =
            self.environment.of_project(&self.project.env_files, &Variables::new(), None)?;
        let naming = written
            .iter()
            .flat_map(|file| &file.documents)
            .rfind(|document| !document.json["name"].is_null());
        let name = self.name(naming.map(Arc::as_ref))?;
        self.variables.insert(PROJECT_NAME.into(), name.clone());
        let top = Part {
            files: paths.to_vec(),
            folder: folder.to_owned(),
            variables: self.variables.clone(),
        };
        self.project.model = self.part(&top, &self.guard.clone())?;
        self.project.model["name"] = name.into();
        self.project.incomplete = unset::incomplete(&self.project.model);
        self.project.unset = unset::take_usages(&mut self.project.model);
        self.project.unset.retain(|name, _| !self.stand_ins.contains_key(name));
        Ok(self)
    }

    fn parse(&mut self, path: &Path) -> Result<Arc<File>, ManifestError> {
        let file = self
            .parsed
            .remove(path)
            .map_or_else(|| File::read(path, self.project.trust.root()).map(Arc::new), Ok)?;
        if self.guard.is_first_visit(("parsed", path)) {
            self.project.trust.note_compose_variables(&file.text);
            self.environment.read_process();
            self.project.written.files.push(Arc::clone(&file));
        }
        self.parsed.insert(path.to_owned(), Arc::clone(&file));
        Ok(file)
    }

    fn filler<'r>(&'r self, variables: &'r Variables) -> Filler<'r> {
        Filler {
            variables: [&self.environment.process, variables],
            stand_ins: &self.stand_ins,
            guard: &self.guard,
        }
    }

    /// The project's name: from the variable, else from the last document with a `name`, else from
    /// the folder.
    fn name(&mut self, naming: Option<&Object>) -> Result<String, ManifestError> {
        let mut field = json!({ "name": naming.map(|document| &document.json["name"]) });
        self.filler(&self.variables).fill(&mut field);
        let variable = lookup(&[&self.environment.process, &self.variables], PROJECT_NAME).cloned();
        let usable = |name: Option<String>| {
            name.map(|name| project_name(&name)).filter(|name| !name.is_empty())
        };
        let given = usable(variable).or_else(|| usable(Some(scalar(&field["name"]))));
        self.project.is_named = given.is_some();
        let of_sample = if given.is_none() && self.environment.files.is_empty() {
            self.samples()?.remove(PROJECT_NAME)
        } else {
            None
        };
        let of_folder = || {
            project_name(
                &absolute(&self.project.folder, self.project.trust.root())
                    .file_name()
                    .unwrap_or_default()
                    .to_string_lossy(),
            )
        };
        Ok(given.or(usable(of_sample)).unwrap_or_else(of_folder))
    }

    /// The samples of the env files of all parts. The top project's outweighs the others.
    fn samples(&mut self) -> Result<Variables, ManifestError> {
        let mut all = Variables::new();
        for file in self.project.env_files.iter().rev() {
            all.extend(self.environment.sample_of(file, &self.variables)?);
        }
        Ok(all)
    }

    fn part(&mut self, part: &Part, guard: &Guard) -> Result<Value, ManifestError> {
        let (mut model, mut bases) =
            (json!({}), Bases { variables: &part.variables, by_file: HashMap::new() });
        for file in &part.files {
            for source in &self.parse(file)?.documents {
                let mut document = self.document(source, &part.folder, &part.variables)?;
                for (index, entry) in
                    list(&document.content["include"].take(), "").iter().enumerate()
                {
                    document.import(self.include(
                        entry,
                        &part.variables,
                        &source.place_of(&format!("/include/{index}")),
                        guard,
                    )?);
                }
                let mut own = document.content.clone();
                for (name, service) in entries_mut(&mut own, "services")
                    .filter(|(_, service)| service["extends"].is_object())
                {
                    let place =
                        source.place_of(&format!("{}/extends", pointer::join("/services", name)));
                    *service = self.extended(name, &document, (name, &place), &mut bases, guard)?;
                }
                reset(&mut model, &document.tags);
                merge(&[], &mut model, own);
                self.project.written.add(source);
            }
        }
        let context = json!(format!("./{}", self.way_to(&part.folder).display()));
        visit(&mut model, "services/*/build", &mut |build| {
            if build["context"].is_null() {
                build["context"] = context.clone();
            }
        });
        Ok(model)
    }

    fn way_to(&self, folder: &Path) -> PathBuf {
        files::relative(
            &absolute(&self.project.folder, self.project.trust.root()),
            &absolute(folder, self.project.trust.root()),
        )
    }

    /// A document with its variables filled in, its fields in their long forms, and its paths
    /// relative to the top project.
    fn document(
        &self,
        source: &Object,
        folder: &Path,
        variables: &Variables,
    ) -> Result<Document, ManifestError> {
        let (file, filler) = (source.place.file.to_path_buf(), self.filler(variables));
        let mut content = copy(&source.json, &Place::of_file(&file), &self.guard)?;
        let tags = take_tags(&mut content);
        if !content.is_object() {
            content = json!({});
        }
        filler.fill(&mut content);
        canonical::expand(&mut content, &self.way_to(folder));
        filler.pass_on(&mut content);
        self.guard.check().map_err(|refused| refused.at(Place::of_file(&file)))?;
        Ok(Document { file, content, tags })
    }

    /// The file that a reference leads to, or why it cannot be read.
    fn locate(
        &self,
        reference: &str,
        place: &Place,
    ) -> Result<Result<PathBuf, String>, ManifestError> {
        if is_remote(reference) {
            // The rest of a URL may hold a token.
            let name = reference
                .split(['?', '#'])
                .next()
                .and_then(|url| url.rsplit(['/', '@']).next())
                .unwrap_or_default();
            return Ok(Err(format!(
                "the remote file {name} is not downloaded: give the output of `docker compose \
                 config` instead"
            )));
        }
        let file = self.project.path(reference);
        admit(&file, place, &self.project.trust)?;
        Ok(if file.under(self.project.trust.root()).is_file() {
            Ok(file)
        } else {
            Err(format!("{} is not there: add it or correct the path", file.display()))
        })
    }

    /// The model of one entry of `include`.
    fn include(
        &mut self,
        entry: &Value,
        outer: &Variables,
        place: &Place,
        guard: &Guard,
    ) -> Result<Value, ManifestError> {
        let located = list(entry, "/path")
            .iter()
            .map(|path| self.locate(text(path, ""), place))
            .collect::<Result<Vec<_>, _>>()?;
        let files: Vec<PathBuf> = located.iter().flatten().cloned().collect();
        let mut model = Value::Null;
        if let Some(first) = files.first() {
            let inner = guard
                .follow(self.project.trust.root().real(first))
                .map_err(|refused| refused.at(place.clone()))?;
            let folder = entry["project_directory"]
                .as_str()
                .map_or_else(|| first.with_file_name(""), |path| self.project.path(path));
            let part = Part {
                variables: self.variables_of_part(entry, &folder, outer, place)?,
                files,
                folder,
            };
            let read = self.included.remove(&part).map_or_else(|| self.part(&part, &inner), Ok)?;
            model = copy(&read, place, guard)?;
            self.included.insert(part, read);
        }
        if let Some(reason) = located.into_iter().find_map(Result::err) {
            let services = map(&model, "/services")
                .keys()
                .cloned()
                .map(Some)
                .chain(model.is_null().then_some(None));
            self.project.unread.extend(services.map(|service| Unread {
                service,
                place: place.clone(),
                reason: reason.clone(),
            }));
        }
        Ok(model)
    }

    fn variables_of_part(
        &mut self,
        entry: &Value,
        folder: &Path,
        outer: &Variables,
        place: &Place,
    ) -> Result<Variables, ManifestError> {
        let named: Vec<PathBuf> =
            list(entry, "/env_file").iter().map(|path| self.project.path(text(path, ""))).collect();
        let (files, named_at) =
            if named.is_empty() { (vec![folder.join(".env")], None) } else { (named, Some(place)) };
        let inherited = outer
            .iter()
            .map(|(name, value)| name.len() + value.len() + size_of::<[String; 2]>())
            .sum();
        self.guard.spend(Cost::Content, inherited).map_err(|refused| refused.at(place.clone()))?;
        let variables = self.environment.of_project(&files, outer, named_at)?;
        self.project
            .env_files
            .extend(files.into_iter().filter(|file| self.guard.is_first_visit(("env", file))));
        Ok(variables)
    }

    /// A service of a document over those that it extends. The chain begins with the service
    /// `heir`, at `place`.
    fn extended(
        &mut self,
        name: &str,
        document: &Document,
        (heir, place): (&str, &Place),
        bases: &mut Bases<'_>,
        guard: &Guard,
    ) -> Result<Value, ManifestError> {
        let Some(service) = document.content["services"].get(name) else {
            let words =
                format!("{} has no service {name}: correct the name", document.file.display());
            let may_be_included = self.project.unread.iter().any(|unread| unread.service.is_none());
            self.project.unread.push(Unread {
                service: Some(heir.into()),
                place: place.clone(),
                reason: words.clone(),
            });
            return if may_be_included {
                Ok(json!({}))
            } else {
                Err(ManifestError::Compose { place: place.clone(), words })
            };
        };
        let mut service = copy(service, place, guard)?;
        let Some(extends) = pointer::remove(&mut service, "/extends").filter(Value::is_object)
        else {
            return Ok(service);
        };
        let other = match extends["file"]
            .as_str()
            .map(|file| self.locate(file, place))
            .transpose()?
            .transpose()
        {
            Ok(file) => file.map(|file| self.base_file(file, bases)).transpose()?,
            Err(reason) => {
                self.project.unread.push(Unread {
                    service: Some(heir.into()),
                    place: place.clone(),
                    reason,
                });
                service["extends"] = extends;
                return Ok(service);
            }
        };
        let (base, source) = (text(&extends, "/service"), other.as_deref().unwrap_or(document));
        let inner = guard
            .follow((self.project.trust.root().real(&source.file), base))
            .map_err(|refused| refused.at(place.clone()))?;
        let mut lower = self.extended(base, source, (heir, place), bases, &inner)?;
        self.project.written.inherit(heir, &self.parsed[&source.file], base);
        reset(&mut lower, &document.tags["services"][name]);
        merge(&["services", name], &mut lower, service);
        Ok(lower)
    }

    /// The merged documents of a file that `extends` names. Compose does not follow its `include`.
    fn base_file(
        &mut self,
        file: PathBuf,
        bases: &mut Bases<'_>,
    ) -> Result<Rc<Document>, ManifestError> {
        if let Some(known) = bases.by_file.get(&file) {
            return Ok(Rc::clone(known));
        }
        let mut merged = Document { file: file.clone(), content: json!({}), tags: Value::Null };
        for source in &self.parse(&file)?.documents {
            let Document { content, tags, .. } =
                self.document(source, &file.with_file_name(""), bases.variables)?;
            reset(&mut merged.content, &tags);
            merge(&[], &mut merged.content, content);
            merged.tags = tags;
        }
        Ok(Rc::clone(bases.by_file.entry(file).or_insert(merged.into())))
    }

    /// The env files of all services see the variables of the top project, also those of included
    /// services.
    fn read_env_files(&mut self) -> Result<(), ManifestError> {
        let Project { model, written, folder, .. } = &mut self.project;
        for (name, service) in
            entries_mut(model, "services").filter(|(_, service)| service["env_file"].is_array())
        {
            let place = written.place(&format!("/services/{name}/env_file"), "");
            service["environment"] =
                self.environment.of_service(service, folder, &self.variables, &place)?;
        }
        Ok(())
    }

    fn admit_mounted_files(&self) -> Result<(), ManifestError> {
        for kind in ["/configs", "/secrets"] {
            for (name, entry) in map(&self.project.model, kind) {
                admit(
                    &self.project.path(text(entry, "/file")),
                    &self.project.written.place(&format!("{kind}/{name}/file"), ""),
                    &self.project.trust,
                )?;
            }
        }
        Ok(())
    }
}

impl Document {
    /// Lays the resources of an included project under the document's own, and under those of
    /// earlier includes.
    fn import(&mut self, mut included: Value) {
        for kind in ["services", "volumes", "networks", "configs", "secrets", unset::USAGES] {
            for (name, lower) in entries_mut(&mut included, kind) {
                let at = pointer::join(&format!("/{kind}"), name);
                if let Some(upper) = self.content.pointer_mut(&at) {
                    reset(lower, &self.tags[kind][name]);
                    merge(&[kind, name], lower, upper.take());
                }
                pointer::set(&mut self.content, &at, lower.take());
            }
        }
    }
}

/// A text without what Docker Compose does not allow in the name of a project.
pub(crate) fn project_name(text: &str) -> String {
    let name = text
        .to_lowercase()
        .replace(|letter: char| !letter.is_ascii_alphanumeric() && !"_-".contains(letter), "");
    name.trim_start_matches(['_', '-']).to_owned()
}
