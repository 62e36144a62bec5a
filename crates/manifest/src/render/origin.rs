//! Finds where each field of an object that kustomize rendered was written: in its source file, in
//! a patch, or in a kustomization.
//!
//! Kustomize only annotates each object with the file or generator that it came from. A generator
//! is an entry of `configMapGenerator` or `secretGenerator`. The fields are traced by comparing
//! their rendered values with the source and the patches.
//!
//! `Object::places` has a [`Place`] for each field, by the field's JSON pointer.

use super::kustomization::{Kustomization, Patch};
use crate::{
    ManifestError, Object, Place,
    object::{
        files,
        json::{map, text},
        pointer, yaml,
    },
};
use redis_conformance_base::root::{BaseFolder, Under as _};
use serde_json::{Map, Value};
use std::{
    collections::{BTreeMap, HashMap},
    path::{Path, PathBuf},
    sync::Arc,
};

/// A kustomization that reads a file outside its folder, such as `../redis.yaml`, may be built from
/// a temporary copy. In the paths of that copy, this name stands for `..`.
pub(crate) const PARENT_FOLDER_ALIAS: &str = ".parent-folder";

/// The annotation in which kustomize records where an object came from.
const ORIGIN_ANNOTATION: &str = "/metadata/annotations/config.kubernetes.io~1origin";

/// The keys by which Kubernetes identifies the items of a list, in order of preference.
const IDENTITY_KEYS: [&str; 6] =
    ["mountPath", "containerPort", "port", "name", "key", "topologyKey"];

/// Names files as the user would: below the path that the user gave, or else relative to the
/// working directory.
#[derive(Debug)]
pub(crate) struct FileNamer {
    given_folder: PathBuf,
    /// The canonical form of `given_folder`.
    canonical_folder: PathBuf,
    working_directory: PathBuf,
}

impl FileNamer {
    pub(crate) fn new(given: &Path, base_folder: &BaseFolder) -> Result<Self, ManifestError> {
        let folder = if given.under(base_folder).is_dir() {
            given
        } else {
            given.parent().unwrap_or(Path::new(""))
        };
        let folder = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };

        let unreadable = |cause| ManifestError::Unreadable { path: given.to_owned(), cause };
        let canonical_folder = folder.under(base_folder).canonicalize().map_err(unreadable)?;
        let working_directory =
            base_folder.folder().and_then(|current| current.canonicalize()).map_err(unreadable)?;
        Ok(Self { given_folder: folder.to_owned(), canonical_folder, working_directory })
    }

    /// Returns the name to show to the user for an absolute path.
    fn name(&self, path: &Path) -> PathBuf {
        match path.strip_prefix(&self.canonical_folder) {
            Ok(relative_path) => files::normalize_path(&self.given_folder.join(relative_path)),
            Err(_) if self.given_folder.is_absolute() => path.to_owned(),
            Err(_) => files::relative(&self.working_directory, path),
        }
    }
}

/// The files, patches and generators that the objects of a kustomization can come from.
pub(crate) struct Origins {
    file_namer: FileNamer,
    /// The folder that kustomize ran on. The paths in its annotations are relative to it.
    rendered_in: PathBuf,
    /// The kustomization that was built, which is the outermost, and then those that it includes.
    kustomizations: Vec<Kustomization>,
    patches: Vec<Patch>,
    /// The documents of each source file that has been read.
    sources: HashMap<PathBuf, Vec<Object>>,
}

/// One key of the ConfigMap or Secret that a generator produces.
struct GeneratedEntry {
    key: String,
    value: Vec<u8>,
    place: Place,
}

impl Origins {
    pub(crate) fn new(
        file_namer: FileNamer,
        kustomizations: Vec<Kustomization>,
        rendered_in: &Path,
    ) -> Self {
        let patches = kustomizations.iter().flat_map(Kustomization::patches).collect();
        Self {
            file_namer,
            rendered_in: rendered_in.to_owned(),
            kustomizations,
            patches,
            sources: HashMap::new(),
        }
    }

    /// Registers the objects of a temporary file that was made for kustomize, such as the output of
    /// a Helm chart. It cannot be read from disk later.
    pub(crate) fn add_source(&mut self, path: PathBuf, objects: Vec<Object>) {
        self.sources.insert(path, objects);
    }

    /// Points the locations of a rendered object to its sources, and removes kustomize's origin
    /// annotation.
    pub(crate) fn relocate(&mut self, object: &mut Object) {
        let origin = take_origin_annotation(object);
        // The old locations are lines of kustomize's output, which the user never sees.
        object.places.clear();
        object.place = Place::of_file(&*object.place.file);
        let Some(origin) = origin else { return };

        // The annotation has `path` for an object from a file, with `repo` if that file is in a
        // remote base. It has `configuredIn` for an object from a generator.
        if let Some(path) = origin["path"].as_str() {
            match origin["repo"].as_str() {
                Some(repo) => object.place = Place::of_file(format!("{repo}/{path}")),
                None => self.locate_in_source(object, path),
            }
        } else if let Some(configured_in) = origin["configuredIn"].as_str() {
            self.locate_in_generator(object, configured_in, text(&origin, "/configuredBy/kind"));
        }
        self.locate_merged_entries(object);
    }

    /// Locates an object that kustomize read from the file at `path`.
    fn locate_in_source(&mut self, object: &mut Object, path: &str) {
        let path =
            files::normalize_path(&self.rendered_in.join(path.replace(PARENT_FOLDER_ALIAS, "..")));
        let file = Arc::new(self.file_namer.name(&path));
        object.place = Place { file: file.clone(), line: 0, column: 0 };

        // If we cannot read what kustomize read a moment ago, the location stays the whole file.
        let documents = self.sources.entry(path.clone()).or_insert_with(|| {
            yaml::documents(
                &files::read_text(&path, BaseFolder::CURRENT).unwrap_or_default(),
                &file,
            )
        });
        let Some(source) = source_document(documents, object) else { return };
        object.place = source.place.clone();

        let mut finder =
            FieldFinder::new(&self.patches, object.kind(), source.name(), &self.kustomizations);
        // The finder has the patches so far. The source goes in front of them, as the first layer.
        finder.layers.insert(0, source);
        object.places = finder.locate_all(&object.json);
    }

    /// Locates an object that a generator in the kustomization file `configured_in` produced.
    fn locate_in_generator(&self, object: &mut Object, configured_in: &str, generator_kind: &str) {
        let file = files::normalize_path(&self.rendered_in.join(configured_in));
        object.place = Place::of_file(self.file_namer.name(&file));

        let folder = file.parent().unwrap_or(Path::new("/"));
        let Some(kustomization) = self.kustomization_in(folder) else { return };
        let field = if generator_kind.starts_with("Secret") {
            "/secretGenerator"
        } else {
            "/configMapGenerator"
        };
        let Some(at) = find_generator(kustomization, field, object.name()) else { return };

        object.place = kustomization.place_of(&at);
        let name_place = kustomization.place_of(&format!("{at}/name"));
        object.places.insert("/metadata/name".to_owned(), name_place);
        for entry in self.generated_entries(kustomization, &at, folder) {
            if let Some((_, at)) = object.entry_bytes(&entry.key) {
                object.places.insert(at, entry.place);
            }
        }
        self.locate_patched_entries(object);
    }

    /// Returns the content of the kustomization in a canonical folder.
    fn kustomization_in(&self, canonical_folder: &Path) -> Option<&Object> {
        for Kustomization { folder, object, root } in &self.kustomizations {
            if folder.under(root).canonicalize().is_ok_and(|folder| folder == canonical_folder) {
                return Some(object);
            }
        }
        None
    }

    /// Locates the entries of a generated object that a patch has replaced.
    fn locate_patched_entries(&self, object: &mut Object) {
        // A generated object has no source document, so all layers of this finder are patches.
        let finder = FieldFinder::new(
            &self.patches,
            object.kind(),
            object.name(),
            /* kustomizations */ &[],
        );
        for (key, value) in map(&object.json, "/data") {
            let at = pointer::join("/data", key);
            if let Some(patch) = finder.layers.iter().find(|patch| patch.at(&at) == Some(value)) {
                let place = patch.place_of(&at);
                object.places.insert(at, place);
            } else if let Some(place) = finder.find_in_operations(value, &at) {
                object.places.insert(at, place);
            }
        }
    }

    /// Locates each entry of a ConfigMap or Secret at the outermost generator that has its value.
    ///
    /// An overlay's generator with `behavior: merge` may replace `redis.conf` in a ConfigMap of its
    /// base. Kustomize still names the base as the origin, so the entry would be located in the
    /// wrong file.
    fn locate_merged_entries(&self, object: &mut Object) {
        let field = match object.kind() {
            "ConfigMap" => "/configMapGenerator",
            "Secret" => "/secretGenerator",
            _ => return,
        };

        // The outermost kustomization comes last here, so that its locations overwrite the others.
        let mut merged = Vec::new();
        for Kustomization { folder, object: kustomization, root } in
            self.kustomizations.iter().rev()
        {
            for (at, generator) in kustomization.items_at(field) {
                let changes_object = generator["behavior"].is_string()
                    && object.name().contains(text(generator, "/name"));
                if changes_object && let Ok(folder) = folder.under(root).canonicalize() {
                    merged.extend(self.generated_entries(kustomization, &at, &folder));
                }
            }
        }

        for GeneratedEntry { key, value, place } in merged {
            if let Some((rendered, at)) = object.entry_bytes(&key)
                && rendered == value
            {
                object.places.insert(at, place);
            }
        }
    }

    /// Returns the entries that the generator at the pointer `at` takes from literals, files and
    /// env files.
    fn generated_entries(
        &self,
        kustomization: &Object,
        at: &str,
        folder: &Path,
    ) -> Vec<GeneratedEntry> {
        let items = |field: &str| kustomization.items_at(&format!("{at}/{field}"));
        let mut entries = Vec::new();
        for (literal_at, literal) in items("literals") {
            let Some(literal) = literal.as_str() else { continue };
            entries.push(literal_entry(literal, kustomization.place_of(&literal_at)));
        }

        for file in items("files").filter_map(|(_, file)| file.as_str()) {
            entries.push(self.file_entry(file, folder));
        }

        let env_files = items("envs").filter_map(|(_, file)| file.as_str());
        for env_file in env_files.chain(kustomization.str_at(&format!("{at}/env"))) {
            entries.extend(self.env_file_entries(&files::normalize_path(&folder.join(env_file))));
        }
        entries
    }

    /// Reads an item of a generator's `files`, which is `key=path` or just a path.
    fn file_entry(&self, item: &str, folder: &Path) -> GeneratedEntry {
        let file_name = item.rsplit('/').next().unwrap_or(item);
        let (key, path) = item.split_once('=').unwrap_or((file_name, item));
        let path = files::normalize_path(&folder.join(path));
        GeneratedEntry {
            key: key.into(),
            value: files::read_bytes(&path, BaseFolder::CURRENT).unwrap_or_default(),
            place: Place::of_file(self.file_namer.name(&path)),
        }
    }

    fn env_file_entries(&self, path: &Path) -> Vec<GeneratedEntry> {
        let text = files::read_text(path, BaseFolder::CURRENT).unwrap_or_default();
        let mut entries = Vec::new();
        for (line, content) in (1..).zip(text.lines()) {
            if let Some((key, value)) = content.split_once('=') {
                let place = Place { line, column: 1, ..Place::of_file(self.file_namer.name(path)) };
                entries.push(GeneratedEntry { key: key.trim().into(), value: value.into(), place });
            }
        }
        entries
    }
}

/// Removes kustomize's origin annotation from an object, and returns its parsed value.
fn take_origin_annotation(object: &mut Object) -> Option<Value> {
    let origin = object.str_at(ORIGIN_ANNOTATION).map(ToOwned::to_owned);
    pointer::remove(&mut object.json, ORIGIN_ANNOTATION);

    let annotations = object.at("/metadata/annotations").and_then(Value::as_object);
    if annotations.is_some_and(Map::is_empty) {
        pointer::remove(&mut object.json, "/metadata/annotations");
    }
    yaml::embedded(&origin?)
}

/// Returns the pointer of the generator with the longest name that is part of `object_name`. The
/// names are rarely equal, because kustomize turns `config` into something like
/// `prod-config-7b2f9k`.
fn find_generator(kustomization: &Object, field: &str, object_name: &str) -> Option<String> {
    kustomization
        .items_at(field)
        .filter_map(|(at, generator)| Some((at, generator["name"].as_str()?)))
        .filter(|(_, name)| object_name.contains(*name))
        .max_by_key(|(_, name)| name.len())
        .map(|(at, _)| at)
}

/// Parses an item of a generator's `literals`, such as `key="value"`.
fn literal_entry(literal: &str, place: Place) -> GeneratedEntry {
    let (key, value) = literal.split_once('=').unwrap_or((literal, ""));
    let unquoted =
        ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    GeneratedEntry { key: key.into(), value: unquoted.unwrap_or(value).into(), place }
}

/// Returns the document that an object was rendered from. Among the documents of its kind, that is
/// the one with the same name, else the one with the most similar name, else the first.
fn source_document<'d>(documents: &'d [Object], object: &Object) -> Option<&'d Object> {
    let same_kind = || documents.iter().filter(|document| document.kind() == object.kind());
    if let Some(same_name) = same_kind().find(|document| document.name() == object.name()) {
        return Some(same_name);
    }

    let most_similar = same_kind()
        .filter(|document| object.name().contains(document.name()))
        .max_by_key(|document| document.name().len());
    most_similar.or_else(|| same_kind().next())
}

/// Finds where the fields of one rendered object were written.
///
/// A *layer* is a document that contributes fields to the object: its source, or a patch in the
/// form of a partial object. The finder walks the object and its layers side by side.
///
/// `at` is the JSON pointer of a field in the rendered object. `layer_pointers` has the pointer of
/// the same field in each layer, or `None` if that layer lacks it. The pointers differ where a list
/// item has another index: the container at `/containers/1` may be `/containers/0` in a patch.
struct FieldFinder<'f> {
    /// The source, if the object has one, followed by the patches that are partial objects.
    layers: Vec<&'f Object>,
    /// The patches that are lists of JSON 6902 operations, such as `{op: add, path: …, value: …}`.
    json_patches: Vec<&'f Object>,
    kustomizations: &'f [Kustomization],
}

impl<'f> FieldFinder<'f> {
    /// Creates a finder with the patches that may apply to the object of this kind and name.
    fn new(
        patches: &'f [Patch],
        kind: &str,
        name: &str,
        kustomizations: &'f [Kustomization],
    ) -> Self {
        let (json_patches, layers): (Vec<&Object>, Vec<&Object>) = patches
            .iter()
            .filter(|patch| patch.may_touch(kind, name))
            .map(|patch| &patch.object)
            .partition(|patch| patch.json.is_array());
        Self { layers, json_patches, kustomizations }
    }

    /// Returns the location of each field of the rendered object, by its JSON pointer.
    fn locate_all(&self, rendered: &Value) -> BTreeMap<String, Place> {
        let root_pointers = vec![Some(String::new()); self.layers.len()];
        let mut places = BTreeMap::new();
        self.locate_recursively(rendered, "", &root_pointers, &mut places);
        places
    }

    fn locate_recursively(
        &self,
        value: &Value,
        at: &str,
        layer_pointers: &[Option<String>],
        places: &mut BTreeMap<String, Place>,
    ) {
        if !at.is_empty()
            && let Some(place) = self.locate(value, at, layer_pointers)
        {
            places.insert(at.to_owned(), place);
        }

        match value {
            Value::Object(fields) => {
                for (key, field) in fields {
                    let pointers = self.child_pointers(layer_pointers, |_, parent| {
                        Some(pointer::join(parent, key))
                    });
                    self.locate_recursively(field, &pointer::join(at, key), &pointers, places);
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    let pointers = self.child_pointers(layer_pointers, |layer, list| {
                        let layer_index =
                            index_of_same_item(item, index, layer.at(list)?.as_array()?)?;
                        Some(format!("{list}/{layer_index}"))
                    });
                    self.locate_recursively(item, &format!("{at}/{index}"), &pointers, places);
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }

    /// Moves each layer's pointer one level down, to the child that `find_child` picks.
    fn child_pointers(
        &self,
        layer_pointers: &[Option<String>],
        find_child: impl Fn(&Object, &str) -> Option<String>,
    ) -> Vec<Option<String>> {
        let mut children = Vec::new();
        for (layer, parent) in self.layers.iter().zip(layer_pointers) {
            let child = parent.as_deref().and_then(|parent| find_child(layer, parent));
            children.push(child.filter(|child| layer.at(child).is_some()));
        }
        children
    }

    /// Returns the location of one field.
    fn locate(&self, value: &Value, at: &str, layer_pointers: &[Option<String>]) -> Option<Place> {
        // An operation may replace a whole map, such as `resources`. The search below would stop at
        // the source's old `resources`, because it does not compare the content of maps.
        if value.is_object()
            && let Some(place) = self.find_in_operations(value, at)
            && self.source_value(layer_pointers) != Some(value)
        {
            return Some(place);
        }

        self.find_in_layers(value, layer_pointers)
            .or_else(|| self.find_in_operations(value, at))
            .or_else(|| self.find_in_kustomizations(value, at))
            .or_else(|| self.source_place(layer_pointers))
    }

    /// Returns the value that the field has in the source.
    fn source_value(&self, layer_pointers: &[Option<String>]) -> Option<&Value> {
        let pointer = layer_pointers.first()?.as_ref()?;
        self.layers.first()?.at(pointer)
    }

    /// Returns the location of the field in the source, whatever its value is there.
    fn source_place(&self, layer_pointers: &[Option<String>]) -> Option<Place> {
        let pointer = layer_pointers.first()?.as_ref()?;
        self.layers.first()?.places.get(pointer).cloned()
    }

    /// Finds the first layer that has this value. For a map or a list, the content may differ.
    fn find_in_layers(&self, value: &Value, layer_pointers: &[Option<String>]) -> Option<Place> {
        let is_collection = value.is_object() || value.is_array();
        for (layer, pointer) in self.layers.iter().zip(layer_pointers) {
            let Some(pointer) = pointer else { continue };
            let Some(written) = layer.at(pointer) else { continue };
            // For a collection, it is enough that both are maps, or that neither is.
            let is_same = if is_collection {
                written.is_object() == value.is_object()
            } else {
                written == value
            };
            if is_same && let Some(place) = layer.places.get(pointer) {
                return Some(place.clone());
            }
        }
        None
    }

    /// Finds the first JSON 6902 operation that writes this value to the field.
    fn find_in_operations(&self, value: &Value, at: &str) -> Option<Place> {
        for patch in &self.json_patches {
            for (index, operation) in patch.json.as_array()?.iter().enumerate() {
                let Some(pointer) = pointer_in_operation(operation, at) else { continue };
                if operation.pointer(&pointer) == Some(value) {
                    return patch.places.get(&format!("/{index}{pointer}")).cloned();
                }
            }
        }
        None
    }

    /// Finds the outermost kustomization with a field that could have written the value.
    fn find_in_kustomizations(&self, value: &Value, at: &str) -> Option<Place> {
        for Kustomization { object, .. } in self.kustomizations {
            if let Some(pointer) = transformer_field(object, value, at) {
                return Some(object.place_of(&pointer));
            }
        }
        None
    }
}

/// Returns the pointer, within a JSON 6902 operation, to what it writes to the field at `at`.
/// `None` if the operation is about another field.
fn pointer_in_operation(operation: &Value, at: &str) -> Option<String> {
    let path = operation.get("path")?.as_str()?;
    let target = path.strip_suffix("/-").unwrap_or(path);
    let mut rest = at.strip_prefix(target)?;
    if !rest.is_empty() && !rest.starts_with('/') {
        return None;
    }

    // A path that ends in `/-` appends an item, whose index the operation does not know. So skip
    // the index: for the path `/env/-`, the field `/env/3/name` is at `/value/name`.
    if path.ends_with("/-") {
        let from_index = rest.get(1..).unwrap_or_default();
        rest = from_index.find('/').map_or("", |slash| &from_index[slash..]);
    }
    Some(format!("/value{rest}"))
}

/// Returns the pointer of the kustomization's field, such as `namespace` or `images`, that could
/// have written `value` to the field at `at`.
fn transformer_field(kustomization: &Object, value: &Value, at: &str) -> Option<String> {
    let (parent, key) = at.rsplit_once('/')?;
    let is_label = ["/labels", "/matchLabels", "/selector"].iter().any(|end| parent.ends_with(end));
    let if_present = |pointer: &str| kustomization.at(pointer).map(|_| pointer.to_owned());
    match key {
        "namespace" => if_present("/namespace"),
        "image" => {
            let image = value.as_str().unwrap_or_default();
            kustomization.items_at("/images").find_map(|(at, entry)| image_field(entry, &at, image))
        }
        "replicas" => kustomization
            .items_at("/replicas")
            .find(|(_, entry)| entry.get("count") == Some(value))
            .map(|(at, _)| at),
        "name" if at == "/metadata/name" => {
            if_present("/namePrefix").or_else(|| if_present("/nameSuffix"))
        }
        _ if parent.ends_with("/annotations") => if_present(&format!("/commonAnnotations/{key}")),
        _ if is_label => label_field(kustomization, key),
        _ => None,
    }
}

/// Returns the pointer of the field in an entry of `images` that produced this image. `at` is the
/// pointer of the entry.
fn image_field(entry: &Value, at: &str, image: &str) -> Option<String> {
    let name = entry["newName"].as_str().or(entry["name"].as_str())?;
    if !image.starts_with(name) {
        return None;
    }
    for field in ["newTag", "digest", "newName"] {
        if entry[field].as_str().is_some_and(|ending| image.ends_with(ending)) {
            return Some(format!("{at}/{field}"));
        }
    }
    None
}

/// Returns the pointer of a label in a kustomization's `commonLabels`, or else in its `labels`.
fn label_field(kustomization: &Object, key: &str) -> Option<String> {
    let common_label = format!("/commonLabels/{key}");
    if kustomization.at(&common_label).is_some() {
        return Some(common_label);
    }
    kustomization
        .items_at("/labels")
        .map(|(at, _)| format!("{at}/pairs/{key}"))
        .find(|pointer| kustomization.at(pointer).is_some())
}

/// Returns the index of the same item in another version of its list. Items are matched by the key
/// that identifies them in Kubernetes, such as a container's `name`, else by value. Only a map or a
/// list is matched by its position as a last resort.
fn index_of_same_item(item: &Value, index: usize, others: &[Value]) -> Option<usize> {
    if let Some(key) = IDENTITY_KEYS.iter().find(|key| item.get(key).is_some()) {
        return others.iter().position(|other| other.get(key) == item.get(key));
    }
    if let Some(position) = others.iter().position(|other| other == item) {
        return Some(position);
    }
    let is_collection = item.is_object() || item.is_array();
    (is_collection && index < others.len()).then_some(index)
}
