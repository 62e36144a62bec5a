//! Reads a user's kustomization file to find the files, folders and patches that it refers to.
//!
//! Nothing is rendered here. Only kustomize decides what a kustomization means.

use crate::{
    ManifestError, Object, Place,
    object::{
        files,
        guard::traverse,
        json::{every_text, list, text},
        tree::YamlErrorKind,
        yaml,
    },
};
use redis_conformance_base::{
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The fields that list files and other kustomizations.
pub(crate) const RESOURCES: [&str; 3] = ["/resources", "/bases", "/components"];

/// The fields whose entries kustomize loads from a file, a folder or a URL.
const LOADED_FIELDS: [&str; 6] =
    ["resources", "bases", "components", "generators", "transformers", "validators"];

const PATCH_FIELDS: [&str; 3] = ["/patches", "/patchesStrategicMerge", "/patchesJson6902"];

/// A string of this length or more is not taken for a path.
const PATH_LENGTH_LIMIT: usize = 1024;

/// A kustomization file.
#[derive(Clone, Debug)]
pub(crate) struct Kustomization {
    pub(crate) folder: PathBuf,
    /// The content of the file. Its own location is the whole file, without a line.
    pub(crate) object: Object,
    pub(crate) root: BaseFolder,
}

/// A document that changes objects: a partial object, or a list of JSON 6902 operations.
#[derive(Debug)]
pub(crate) struct Patch {
    /// The kind of its target. Empty for any kind.
    kind: String,
    /// The name of its target. Empty for any name.
    name: String,
    pub(crate) object: Object,
}

/// The YAML text of one entry in a kustomization's list of patches.
struct PatchText {
    content: String,
    file: Arc<PathBuf>,
    /// The number of lines in `file` above the text. It is 0 if the patch has a file of its own.
    lines_above: u64,
}

impl Kustomization {
    /// Reads the kustomization of a folder. `None` if there is none, or if it is not YAML, which
    /// kustomize reports later. A wrong encoding is left to [`Self::check_references`].
    pub(crate) fn read(folder: &Path, root: &BaseFolder) -> Result<Option<Self>, ManifestError> {
        let Some(file) = files::kustomization_in(folder, root) else { return Ok(None) };
        let place = Place::of_file(files::normalize_path(&file));
        let documents = yaml::documents(&files::read_searchable(&file, root)?, &place.file);
        let Some(document) = documents.into_iter().next() else { return Ok(None) };
        Ok(Some(Self {
            folder: folder.to_owned(),
            object: Object { place, ..document },
            root: root.clone(),
        }))
    }

    /// Returns `edited`, a kustomization that was changed in memory, as that of the folder. Without
    /// one, it reads the folder's own.
    pub(crate) fn edited_or_read(
        folder: &Path,
        edited: Option<&Self>,
        root: &BaseFolder,
    ) -> Result<Option<Self>, ManifestError> {
        match edited {
            Some(edited) => Ok(Some(Self { folder: folder.to_owned(), ..edited.clone() })),
            None => Self::read(folder, root),
        }
    }

    /// Reads the kustomization of a folder, followed by all those that it builds on: depth first,
    /// in the order in which they are listed.
    pub(crate) fn read_all(folder: &Path, root: &BaseFolder) -> Result<Vec<Self>, ManifestError> {
        Self::read_all_from(folder, None, root)
    }

    /// Like [`Self::read_all`], with `edited` in place of the folder's own kustomization.
    pub(crate) fn read_all_from(
        folder: &Path,
        mut edited: Option<&Self>,
        root: &BaseFolder,
    ) -> Result<Vec<Self>, ManifestError> {
        let mut kustomizations: Vec<Self> = Vec::new();
        traverse(folder, root, |folder| {
            // `take` makes `edited` apply only to the first folder, and not to its bases.
            let Some(kustomization) = Self::edited_or_read(folder, edited.take(), root)? else {
                return Ok(Vec::new());
            };
            let bases = kustomization.bases();
            kustomizations.push(kustomization);
            Ok(bases)
        })?;
        Ok(kustomizations)
    }

    fn resources(&self) -> impl Iterator<Item = &str> {
        RESOURCES
            .into_iter()
            .flat_map(|field| list(&self.object.json, field))
            .filter_map(Value::as_str)
    }

    /// Returns the folders that this kustomization builds on.
    pub(crate) fn bases(&self) -> Vec<PathBuf> {
        self.resources()
            .map(|resource| files::normalize_path(&self.folder.join(resource)))
            .filter(|path| Path::new(".").join(path).under(&self.root).is_dir())
            .collect()
    }

    /// Returns the URL and location of the first resource that kustomize has to download.
    pub(crate) fn remote_base(&self) -> Option<(&str, Place)> {
        for field in RESOURCES {
            for (pointer, entry) in self.object.items_at(field) {
                let Some(resource) = entry.as_str() else { continue };
                if resource.contains(':') || resource.starts_with("github.com") {
                    return Some((resource, self.object.place_of(&pointer)));
                }
            }
        }
        None
    }

    /// Checks everything that kustomize is about to read. No file may exceed the size limits for
    /// YAML. Manifests that `trust` confines, such as those of a pull request, may not reach
    /// outside their repository.
    pub(crate) fn check_references(
        folder: &Path,
        mut edited: Option<&Self>,
        trust: &Trust,
    ) -> Result<(), ManifestError> {
        traverse(&files::normalize_path(folder), trust.root(), |folder| {
            // `take` makes `edited` apply only to the first folder, and not to its bases.
            Self::check_folder(folder, edited.take(), trust)
        })
    }

    /// Checks the kustomization of one folder, and returns the folders to check next.
    fn check_folder(
        folder: &Path,
        edited: Option<&Self>,
        trust: &Trust,
    ) -> Result<Vec<PathBuf>, ManifestError> {
        let root = trust.root();
        if let Some(file) = files::kustomization_in(folder, root) {
            check_size(&file, root)?;
            check_encoding(&file, root)?;
        }
        let Some(kustomization) = Self::edited_or_read(folder, edited, root)? else {
            return Ok(Vec::new());
        };

        let mut next_folders = Vec::new();
        for field in LOADED_FIELDS {
            for (pointer, entry) in kustomization.object.items_at(&format!("/{field}")) {
                let reference = entry.as_str().unwrap_or_default();
                let path = files::normalize_path(&folder.join(reference));
                if !is_admitted(reference, &path, trust) {
                    return Err(ManifestError::Outside {
                        place: kustomization.object.place_of(&pointer),
                        words: trust.refuse_path(Path::new(reference)),
                    });
                }
                if path.under(root).is_dir() {
                    next_folders.push(path);
                }
            }
        }

        let parsed_files = kustomization.parsed_files();
        for path in kustomization.references() {
            if path.under(root).is_file() && trust.is_inside_repository(&path) {
                check_size(&path, root)?;
                if parsed_files.contains(&path) {
                    check_encoding(&path, root)?;
                }
            }
        }
        Ok(next_folders)
    }

    /// Returns every existing file and folder that any string in this kustomization names, either
    /// as a whole or in the form `key=path`.
    pub(crate) fn references(&self) -> BTreeSet<PathBuf> {
        self.paths_named_in([&self.object.json])
    }

    /// Returns the references that kustomize parses, unlike the `files` of a generator.
    fn parsed_files(&self) -> BTreeSet<PathBuf> {
        let json = &self.object.json;
        let mut values = Vec::from(LOADED_FIELDS.map(|field| &json[field]));
        for patch in PATCH_FIELDS.into_iter().flat_map(|field| list(json, field)) {
            values.push(if patch.is_object() { &patch["path"] } else { patch });
        }
        for field in ["/configMapGenerator", "/secretGenerator"] {
            values.extend(list(json, field).iter().map(|generator| &generator["envs"]));
        }
        self.paths_named_in(values)
    }

    fn paths_named_in<'v>(&self, values: impl IntoIterator<Item = &'v Value>) -> BTreeSet<PathBuf> {
        let mut strings = Vec::new();
        for value in values {
            every_text(value, &mut strings);
        }

        let mut candidates = Vec::new();
        for string in strings {
            candidates.push(string);
            if let Some((_key, path)) = string.split_once('=') {
                candidates.push(path);
            }
        }

        let own_folder = files::normalize_path(&self.folder);
        candidates
            .into_iter()
            .filter(|candidate| may_be_path(candidate))
            .map(|candidate| files::normalize_path(&self.folder.join(candidate)))
            .filter(|path| *path != own_folder && path.under(&self.root).exists())
            .collect()
    }

    /// Returns the patches, whether inline or in files of their own, with their locations. A patch
    /// that we cannot read is left out without an error, because kustomize has accepted it.
    pub(crate) fn patches(&self) -> Vec<Patch> {
        let mut patches = Vec::new();
        for field in PATCH_FIELDS {
            for (pointer, entry) in self.object.items_at(field) {
                let Some(patch_text) = self.patch_text(&pointer, entry) else { continue };
                for document in patch_text.documents() {
                    patches.push(Patch::new(entry, document));
                }
            }
        }
        patches
    }

    /// Returns the text of the patch entry at this JSON pointer, or `None` if it cannot be read.
    fn patch_text(&self, pointer: &str, entry: &Value) -> Option<PatchText> {
        // An entry is a map with `patch` or `path`, or a string. A string is the patch itself if it
        // has several lines, and otherwise a path.
        if let Some(patch) = entry["patch"].as_str() {
            return Some(PatchText::inline(
                patch,
                self.object.place_of(&format!("{pointer}/patch")),
            ));
        }
        if let Some(patch) = entry.as_str()
            && patch.contains('\n')
        {
            return Some(PatchText::inline(patch, self.object.place_of(pointer)));
        }

        let path = entry["path"].as_str().or(entry.as_str())?;
        let file = files::normalize_path(&self.folder.join(path));
        let content = files::read_text(&file, &self.root).ok()?;
        Some(PatchText { content, file: Arc::new(file), lines_above: 0 })
    }
}

impl PatchText {
    /// A patch that is written in the kustomization itself, under the key at this location.
    fn inline(content: &str, key: Place) -> Self {
        // A text of several lines begins below its key. A single line stands beside it.
        let lines_above =
            if content.contains('\n') { key.line } else { key.line.saturating_sub(1) };
        Self { content: content.to_owned(), file: key.file, lines_above }
    }

    fn documents(&self) -> Vec<Object> {
        let mut documents = yaml::documents(&self.content, &self.file);
        if self.lines_above > 0 {
            for place in documents.iter_mut().flat_map(|document| document.places.values_mut()) {
                place.line += self.lines_above;
                // The column is unknown, because a block scalar loses its indentation.
                place.column = 0;
            }
        }
        documents
    }
}

impl Patch {
    /// Creates the patch for the entry's `target`. Without a target, the patch is for the object
    /// with the patch's own kind and name.
    fn new(entry: &Value, object: Object) -> Self {
        let (kind, name) = match entry.get("target") {
            Some(target) => (text(target, "/kind"), text(target, "/name")),
            None => (object.kind(), object.name()),
        };
        Self { kind: kind.to_owned(), name: name.to_owned(), object }
    }

    /// Whether the patch may apply to an object. The name of a target can be a regular expression,
    /// which is assumed to match.
    pub(crate) fn may_touch(&self, kind: &str, name: &str) -> bool {
        let is_pattern =
            self.name.contains(|c: char| !(c.is_alphanumeric() || matches!(c, '-' | '.')));
        let kind_matches = self.kind.is_empty() || self.kind == kind;
        // The object may have got a prefix or a suffix since the patch was applied, so a patch for
        // `redis` also matches `prod-redis`.
        let name_matches = self.name.is_empty() || is_pattern || name.contains(&self.name);
        kind_matches && name_matches
    }
}

fn may_be_path(string: &str) -> bool {
    !string.is_empty() && string.len() < PATH_LENGTH_LIMIT && !string.contains('\n')
}

/// Whether kustomize may load a reference. `path` is the reference taken as a local path.
fn is_admitted(reference: &str, path: &Path, trust: &Trust) -> bool {
    // Kustomize downloads anything that is not a file, with the credentials of this machine. A
    // reference of several lines is an inline plugin configuration, although it has colons.
    let looks_like_url =
        !reference.contains('\n') && (reference.contains(':') || reference.contains("github.com"));
    if !path.under(trust.root()).exists() && looks_like_url {
        trust.admits_reference(without_query(reference))
    } else {
        trust.admits_path(path)
    }
}

/// Removes the `?ref=` of a remote base. If a base is trusted in one version, it is then admitted
/// in any other version too.
fn without_query(url: &str) -> &str {
    url.split('?').next().unwrap_or(url)
}

/// Refuses a YAML file that is too large, or whose aliases expand beyond the limits. Kustomize
/// reports every other mistake.
fn check_size(file: &Path, root: &BaseFolder) -> Result<(), ManifestError> {
    let text = match files::read_text(file, root) {
        Ok(text) => text,
        Err(error @ ManifestError::TooLarge { .. }) if files::is_manifest_name(file) => {
            return Err(error);
        }
        Err(_) => return Ok(()),
    };

    let may_have_aliases = text.contains('&') && text.contains('*');
    if !may_have_aliases {
        return Ok(());
    }
    match yaml::read(&text, &Arc::new(files::normalize_path(file))) {
        Err(error) if error.kind == YamlErrorKind::Limit => Err(error.into()),
        _ => Ok(()),
    }
}

/// Refuses a file that is no text. It also refuses a second document in UTF-16, because kustomize
/// drops that without a word.
fn check_encoding(file: &Path, root: &BaseFolder) -> Result<(), ManifestError> {
    let text = files::read_text(file, root)?;
    let is_utf_16 =
        text.contains("\n---") && str::from_utf8(&files::read_bytes(file, root)?).is_err();
    if is_utf_16 && let Some(second) = yaml::documents(&text, &Arc::new(file.to_owned())).get(1) {
        return Err(ManifestError::NotText { place: Place { column: 0, ..second.place.clone() } });
    }
    Ok(())
}

/// Returns the folder that holds a kustomization and all those that it builds on. For
/// `k8s/overlays/prod`, which builds on `../../base`, that is `k8s`.
#[must_use]
pub fn home(folder: &Path) -> PathBuf {
    kustomize_root_under(folder, BaseFolder::CURRENT)
}

/// Like [`home`], for a folder that is relative to `root`.
pub fn kustomize_root_under(folder: &Path, root: &BaseFolder) -> PathBuf {
    let Ok(kustomizations) = Kustomization::read_all(folder, root) else {
        return folder.to_owned();
    };
    let folders: Vec<PathBuf> =
        kustomizations.iter().map(|kustomization| canonical(&kustomization.folder, root)).collect();

    let own_folder = canonical(folder, root);
    let holds_all = |ancestor: &Path| folders.iter().all(|folder| folder.starts_with(ancestor));
    let levels_up = own_folder.ancestors().take_while(|ancestor| !holds_all(ancestor)).count();

    // Prefer the path as the user wrote it, such as `k8s` for `k8s/overlays/prod`. If that path is
    // too short to name the folder, as `prod` is, use the absolute path.
    let given = files::normalize_path(folder);
    match given.ancestors().nth(levels_up) {
        Some(home) if !home.as_os_str().is_empty() && !home.ends_with("..") => home.to_owned(),
        _ => own_folder.ancestors().nth(levels_up).unwrap_or(&own_folder).to_owned(),
    }
}

fn canonical(path: &Path, root: &BaseFolder) -> PathBuf {
    path.under(root).canonicalize().unwrap_or_else(|_| files::normalize_path(path))
}

/// Returns the folders in which to look for files that belong with some manifests, nearest first:
/// the manifests' own folder, their [`home`], and its parent unless that is outside the repository.
pub fn folders_near(manifests: &Path, root: &BaseFolder) -> Vec<PathBuf> {
    let own_folder = if manifests.under(root).is_file() {
        manifests.with_file_name(".")
    } else {
        manifests.to_owned()
    };
    let home = kustomize_root_under(&own_folder, root);

    let mut folders = vec![own_folder, home.clone()];
    let is_top_of_repository = home.join(".git").under(root).exists();
    if !is_top_of_repository {
        // A path such as `.` or `..` has no last name to remove.
        let parent =
            if home.file_name().is_some() { home.with_file_name(".") } else { home.join("..") };
        folders.push(parent);
    }

    // Rebuilding a path from its components drops a trailing `.`.
    folders.iter().map(|folder| folder.components().collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_home_of_an_overlay_holds_what_it_builds_on() {
        let k8s = redis_conformance_testing::checkout().join("k8s/mcp");
        assert_eq!(home(&k8s.join("overlays/password")), k8s);
        assert_eq!(home(&k8s), k8s);
        assert_eq!(home(&k8s.join("base")), k8s.join("base"));
        let relative = files::relative(&std::env::current_dir().unwrap(), &k8s);
        assert_eq!(home(&relative.join("overlays/emptydir")), relative);
    }
}
