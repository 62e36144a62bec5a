//! Finds where each field of a rendered object was written: in its source, in a patch, or in the
//! kustomization.

use super::kustomization::{Kustomization, Patch};
use crate::{
    base::root::{Root, Under as _},
    manifest::{
        ManifestError, Object, Place,
        object::{
            files,
            json::{map, text},
            pointer, yaml,
        },
    },
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, HashMap},
    path::{Path, PathBuf},
    sync::Arc,
};

/// Stands for `..` in the copy of a kustomization that reads files outside its folder.
pub(in crate::manifest) const PARENT: &str = ".parent-folder";
const ORIGIN: &str = "/metadata/annotations/config.kubernetes.io~1origin";

/// Names files as the user would: below the path that was given, else from the working directory.
#[derive(Debug)]
pub(in crate::manifest) struct Naming {
    given: PathBuf,
    resolved: PathBuf,
    here: PathBuf,
}

impl Naming {
    pub(in crate::manifest) fn new(given: &Path, root: &Root) -> Result<Self, ManifestError> {
        let unreadable = |cause| ManifestError::Unreadable { path: given.to_owned(), cause };
        let folder = if given.under(root).is_dir() {
            given.to_owned()
        } else {
            given.parent().map(Path::to_owned).unwrap_or_default()
        };
        let folder = if folder.as_os_str().is_empty() { PathBuf::from(".") } else { folder };
        let resolved = folder.under(root).canonicalize().map_err(unreadable)?;
        let here = root.folder().and_then(|here| here.canonicalize()).map_err(unreadable)?;
        Ok(Self { given: folder, resolved, here })
    }

    fn name(&self, path: &Path) -> PathBuf {
        match path.strip_prefix(&self.resolved) {
            Ok(below) => files::normal(&self.given.join(below)),
            Err(_) if self.given.is_absolute() => path.to_owned(),
            Err(_) => files::relative(&self.here, path),
        }
    }
}

/// Everything that a kustomization's objects can come from.
pub(in crate::manifest) struct Origins {
    naming: Naming,
    rendered_in: PathBuf,
    kustomizations: Vec<Kustomization>,
    patches: Vec<Patch>,
    sources: HashMap<PathBuf, Vec<Object>>,
}

impl Origins {
    pub(in crate::manifest) fn new(
        naming: Naming,
        kustomizations: Vec<Kustomization>,
        rendered_in: &Path,
    ) -> Self {
        let patches = kustomizations.iter().flat_map(Kustomization::patches).collect();
        Self {
            naming,
            rendered_in: rendered_in.to_owned(),
            kustomizations,
            patches,
            sources: HashMap::new(),
        }
    }

    /// Takes the objects of a file that only kustomize has seen.
    pub(in crate::manifest) fn add_source(&mut self, path: PathBuf, objects: Vec<Object>) {
        self.sources.insert(path, objects);
    }

    /// Replaces the object's places by those of its sources, and takes kustomize's annotation away.
    pub(in crate::manifest) fn place(&mut self, object: &mut Object) {
        let origin = object.str_at(ORIGIN).map(ToOwned::to_owned);
        pointer::remove(&mut object.json, ORIGIN);
        if object
            .at("/metadata/annotations")
            .and_then(Value::as_object)
            .is_some_and(serde_json::Map::is_empty)
        {
            pointer::remove(&mut object.json, "/metadata/annotations");
        }
        object.places.clear();
        object.place = Place::of_file(&*object.place.file);
        let Some(origin) = origin.and_then(|origin| yaml::embedded(&origin)) else { return };
        match (origin["path"].as_str(), origin["repo"].as_str(), origin["configuredIn"].as_str()) {
            (Some(path), Some(repo), _) => object.place = Place::of_file(format!("{repo}/{path}")),
            (Some(path), None, _) => self.place_from_source(object, path),
            (None, _, Some(configured_in)) => self.place_from_generator(
                object,
                configured_in,
                text(&origin, "/configuredBy/kind"),
            ),
            (None, _, None) => {}
        }
        self.place_merged_entries(object);
    }

    fn place_from_source(&mut self, object: &mut Object, path: &str) {
        let path = files::normal(&self.rendered_in.join(path.replace(PARENT, "..")));
        let file = Arc::new(self.naming.name(&path));
        object.place = Place { file: file.clone(), line: 0, column: 0 };
        let documents = self.sources.entry(path.clone()).or_insert_with(|| {
            // What kustomize could read a moment ago and we cannot is placed on its file alone.
            yaml::documents(&files::read_text(&path, Root::CURRENT).unwrap_or_default(), &file)
        });
        let Some(source) = closest(documents, object) else { return };
        object.place = source.place.clone();
        let patches = self
            .patches
            .iter()
            .filter(|patch| patch.may_touch(object.kind(), source.name()))
            .map(|patch| &patch.object);
        let (operations, partial): (Vec<&Object>, Vec<&Object>) =
            patches.partition(|patch| patch.json.is_array());
        let layers: Vec<&Object> = std::iter::once(source).chain(partial).collect();
        let counterparts = vec![Some(String::new()); layers.len()];
        let finder = Finder { layers, operations, kustomizations: &self.kustomizations };
        let mut places = BTreeMap::new();
        finder.descend(&object.json, "", &counterparts, &mut places);
        object.places = places;
    }

    fn place_from_generator(&self, object: &mut Object, configured_in: &str, by: &str) {
        let file = files::normal(&self.rendered_in.join(configured_in));
        object.place = Place::of_file(self.naming.name(&file));
        let folder = file.parent().unwrap_or(Path::new("/"));
        let is_it = |kustomization: &&Kustomization| {
            kustomization
                .folder
                .under(&kustomization.root)
                .canonicalize()
                .is_ok_and(|resolved| resolved == folder)
        };
        let Some(kustomization) = self.kustomizations.iter().find(is_it) else { return };
        let written = &kustomization.object;
        let field =
            if by.starts_with("Secret") { "/secretGenerator" } else { "/configMapGenerator" };
        let named = |entry: &Value| {
            entry["name"].as_str().filter(|name| object.name().contains(name)).map(str::len)
        };
        let Some((at, _)) = written
            .items_at(field)
            .filter(|(_, entry)| named(entry).is_some())
            .max_by_key(|(_, entry)| named(entry))
        else {
            return;
        };
        object.place = written.place_of(&at);
        object.places.insert("/metadata/name".to_owned(), written.place_of(&format!("{at}/name")));
        for entry in self.generated_entries(written, &at, folder) {
            object.places.insert(pointer::join("/data", &entry.key), entry.place);
        }
        self.place_patched_entries(object);
    }

    /// A patch may replace an entry of a generated object.
    fn place_patched_entries(&self, object: &mut Object) {
        let patches = self
            .patches
            .iter()
            .filter(|patch| patch.may_touch(object.kind(), object.name()))
            .map(|patch| &patch.object);
        let (operations, layers): (Vec<&Object>, Vec<&Object>) =
            patches.partition(|patch| patch.json.is_array());
        let finder = Finder { layers, operations, kustomizations: &[] };
        for (key, value) in map(&object.json, "/data") {
            let at = pointer::join("/data", key);
            let partial = finder.layers.iter().find(|patch| patch.at(&at) == Some(value));
            if let Some(place) =
                partial.map(|patch| patch.place_of(&at)).or_else(|| finder.by_operation(value, &at))
            {
                object.places.insert(at, place);
            }
        }
    }

    /// After `behavior: merge`, kustomize still names the base as the origin. An entry belongs to
    /// the outermost generator with its value.
    fn place_merged_entries(&self, object: &mut Object) {
        let field = match object.kind() {
            "ConfigMap" => "/configMapGenerator",
            "Secret" => "/secretGenerator",
            _ => return,
        };

        let mut merged = Vec::new();
        for Kustomization { folder, object: written, root } in self.kustomizations.iter().rev() {
            for (at, generator) in written.items_at(field) {
                let is_for_it = generator["behavior"].is_string()
                    && object.name().contains(text(generator, "/name"));
                if is_for_it && let Ok(folder) = folder.under(root).canonicalize() {
                    merged.extend(self.generated_entries(written, &at, &folder));
                }
            }
        }

        for GeneratedEntry { key, value, place } in merged {
            if object.entries().get(&key).is_some_and(|(own, _)| *own == value) {
                object.places.insert(pointer::join("/data", &key), place);
            }
        }
    }

    /// What the generator at this pointer of a kustomization takes from literals, files and env
    /// files.
    fn generated_entries(&self, written: &Object, at: &str, folder: &Path) -> Vec<GeneratedEntry> {
        let words = |field: &str| {
            written
                .items_at(&format!("{at}/{field}"))
                .filter_map(|(at, word)| Some((at, word.as_str()?)))
        };
        let mut all = Vec::new();
        for (at, word) in words("literals") {
            let (key, value) = word.split_once('=').unwrap_or((word, ""));
            let unquoted = ['"', '\'']
                .into_iter()
                .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
            all.push(GeneratedEntry {
                key: key.into(),
                value: unquoted.unwrap_or(value).into(),
                place: written.place_of(&at),
            });
        }

        for (_, word) in words("files") {
            let (key, way) =
                word.split_once('=').unwrap_or((word.rsplit('/').next().unwrap_or(word), word));
            let path = files::normal(&folder.join(way));
            let value = files::read_text(&path, Root::CURRENT).unwrap_or_default();
            all.push(GeneratedEntry {
                key: key.into(),
                value,
                place: Place::of_file(self.naming.name(&path)),
            });
        }

        for way in words("envs").map(|(_, word)| word).chain(written.str_at(&format!("{at}/env"))) {
            let path = files::normal(&folder.join(way));
            let text = files::read_text(&path, Root::CURRENT).unwrap_or_default();
            for (line, number) in text.lines().zip(1..) {
                if let Some((key, value)) = line.split_once('=') {
                    let place = Place {
                        line: number,
                        column: 1,
                        ..Place::of_file(self.naming.name(&path))
                    };
                    all.push(GeneratedEntry { key: key.trim().into(), value: value.into(), place });
                }
            }
        }
        all
    }
}

struct GeneratedEntry {
    key: String,
    value: String,
    place: Place,
}

/// The document that the object was made from: of the same kind and name, else of the most similar
/// name.
fn closest<'d>(documents: &'d [Object], object: &Object) -> Option<&'d Object> {
    let same_kind = || documents.iter().filter(|document| document.kind() == object.kind());
    same_kind()
        .find(|document| document.name() == object.name())
        .or_else(|| {
            same_kind()
                .filter(|document| object.name().contains(document.name()))
                .max_by_key(|document| document.name().len())
        })
        .or_else(|| same_kind().next())
}

struct Finder<'f> {
    /// The source and the partial objects that change it.
    layers: Vec<&'f Object>,
    /// Lists of JSON 6902 operations.
    operations: Vec<&'f Object>,
    kustomizations: &'f [Kustomization],
}

impl Finder<'_> {
    fn descend(
        &self,
        value: &Value,
        at: &str,
        counterparts: &[Option<String>],
        places: &mut BTreeMap<String, Place>,
    ) {
        if !at.is_empty()
            && let Some(place) = self.find(value, at, counterparts)
        {
            places.insert(at.to_owned(), place);
        }
        match value {
            Value::Object(map) => {
                for (key, below) in map {
                    let next =
                        self.each(counterparts, |_, pointer| Some(pointer::join(pointer, key)));
                    self.descend(below, &pointer::join(at, key), &next, places);
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    let next = self.each(counterparts, |layer, pointer| {
                        let others = layer.at(pointer)?.as_array()?;
                        same_item(item, index, others).map(|other| format!("{pointer}/{other}"))
                    });
                    self.descend(item, &format!("{at}/{index}"), &next, places);
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }

    fn each(
        &self,
        counterparts: &[Option<String>],
        next: impl Fn(&Object, &str) -> Option<String>,
    ) -> Vec<Option<String>> {
        let pairs = self.layers.iter().zip(counterparts);
        pairs
            .map(|(layer, pointer)| {
                next(layer, pointer.as_ref()?).filter(|pointer| layer.at(pointer).is_some())
            })
            .collect()
    }

    fn find(&self, value: &Value, at: &str, counterparts: &[Option<String>]) -> Option<Place> {
        let inner = value.is_object() || value.is_array();
        let mut written = self.layers.iter().zip(counterparts).filter_map(|(layer, pointer)| {
            let pointer = pointer.as_ref()?;
            let other = layer.at(pointer)?;
            let same = if inner { other.is_object() == value.is_object() } else { other == value };
            same.then(|| layer.places.get(pointer).cloned()).flatten()
        });
        // A map that an operation replaces has the same name in the source.
        let original = || {
            self.layers
                .first()
                .zip(counterparts.first())
                .and_then(|(source, pointer)| source.at(pointer.as_ref()?))
        };
        let replaced = if value.is_object() {
            self.by_operation(value, at).filter(|_| original() != Some(value))
        } else {
            None
        };
        replaced
            .or_else(|| written.next())
            .or_else(|| self.by_operation(value, at))
            .or_else(|| self.by_transformer(value, at))
            .or_else(|| {
                let (source, pointer) = (self.layers.first()?, counterparts.first()?.as_ref()?);
                source.places.get(pointer).cloned()
            })
    }

    fn by_operation(&self, value: &Value, at: &str) -> Option<Place> {
        for patch in &self.operations {
            for (index, operation) in patch.json.as_array()?.iter().enumerate() {
                let Some(path) = operation.get("path").and_then(Value::as_str) else { continue };
                let under = path.strip_suffix("/-").unwrap_or(path);
                let Some(rest) =
                    at.strip_prefix(under).filter(|rest| rest.is_empty() || rest.starts_with('/'))
                else {
                    continue;
                };
                // An appended item has an index that the operation does not know.
                let rest = if under.len() < path.len() {
                    rest.get(1..)
                        .and_then(|rest| rest.find('/').map(|slash| &rest[slash..]))
                        .unwrap_or_default()
                } else {
                    rest
                };
                let pointer = format!("/value{rest}");
                if operation.pointer(&pointer) == Some(value) {
                    return patch.places.get(&format!("/{index}{pointer}")).cloned();
                }
            }
        }
        None
    }

    /// The field of a kustomization, outermost first, that could have written the value.
    fn by_transformer(&self, value: &Value, at: &str) -> Option<Place> {
        let (above, key) = at.rsplit_once('/')?;
        let text = value.as_str().unwrap_or_default();
        self.kustomizations.iter().find_map(|kustomization| {
            let written = &kustomization.object;
            let has = |pointer: &str| written.at(pointer).is_some().then(|| pointer.to_owned());
            let pointer = match key {
                "namespace" => has("/namespace"),
                "image" => written.items_at("/images").find_map(|(at, entry)| {
                    let word = |key: &str| entry.get(key).and_then(Value::as_str);
                    let name = word("newName").or_else(|| word("name"))?;
                    let changed = ["newTag", "digest", "newName"]
                        .into_iter()
                        .find(|key| word(key).is_some_and(|word| text.ends_with(word)))?;
                    text.starts_with(name).then(|| format!("{at}/{changed}"))
                }),
                "replicas" => written
                    .items_at("/replicas")
                    .find(|(_, entry)| entry.get("count") == Some(value))
                    .map(|(at, _)| at),
                "name" if at == "/metadata/name" => {
                    has("/namePrefix").or_else(|| has("/nameSuffix"))
                }
                key if above.ends_with("/annotations") => has(&format!("/commonAnnotations/{key}")),
                key if ["/labels", "/matchLabels", "/selector"]
                    .iter()
                    .any(|end| above.ends_with(end)) =>
                {
                    has(&format!("/commonLabels/{key}")).or_else(|| {
                        written
                            .items_at("/labels")
                            .find_map(|(at, _)| has(&format!("{at}/pairs/{key}")))
                    })
                }
                _ => None,
            }?;
            Some(written.place_of(&pointer))
        })
    }
}

/// Which item of another list is the same one: by what identifies it in Kubernetes, else by its
/// value, else by where it stands.
fn same_item(item: &Value, index: usize, others: &[Value]) -> Option<usize> {
    let identity = ["mountPath", "containerPort", "port", "name", "key", "topologyKey"]
        .iter()
        .find(|key| item.get(key).is_some());
    if let Some(key) = identity {
        return others.iter().position(|other| other.get(key) == item.get(key));
    }
    others.iter().position(|other| other == item).or_else(|| {
        (index < others.len() && (item.is_object() || item.is_array())).then_some(index)
    })
}
