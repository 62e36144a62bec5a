//! Reads a user's kustomization file to find sources in it; kustomize alone decides what it means.

use crate::{
    base::{
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        ManifestError, Object, Place,
        object::{
            files,
            guard::traverse,
            json::{every_text, list, text},
            yaml,
        },
    },
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The fields that list files and other kustomizations.
pub(in crate::manifest) const RESOURCES: [&str; 3] = ["/resources", "/bases", "/components"];

/// A kustomization file.
#[derive(Clone, Debug)]
pub(in crate::manifest) struct Kustomization {
    pub(in crate::manifest) folder: PathBuf,
    /// What is written in it; of the whole only the file is the place.
    pub(in crate::manifest) object: Object,
    pub(in crate::manifest) root: Root,
}

/// A document that changes objects: a partial object, or a list of JSON 6902 operations.
#[derive(Debug)]
pub(in crate::manifest) struct Patch {
    /// Empty where any kind is meant.
    kind: String,
    /// Empty where any name is meant.
    name: String,
    pub(in crate::manifest) object: Object,
}

impl Kustomization {
    /// The kustomization of a folder; `None` where there is none, or where it is no YAML, which
    /// kustomize then says.
    pub(in crate::manifest) fn read(
        folder: &Path,
        root: &Root,
    ) -> Result<Option<Self>, ManifestError> {
        let Some(file) = files::kustomization_in(folder, root) else { return Ok(None) };
        let place = Place::of_file(files::normal(&file));
        let written =
            yaml::documents(&files::read_text(&file, root)?, &place.file).into_iter().next();
        Ok(written.map(|written| Self {
            folder: folder.to_owned(),
            object: Object { place, ..written },
            root: root.clone(),
        }))
    }

    pub(in crate::manifest) fn read_unless(
        folder: &Path,
        edited: Option<&Self>,
        root: &Root,
    ) -> Result<Option<Self>, ManifestError> {
        edited.map_or_else(
            || Self::read(folder, root),
            |edited| Ok(Some(Self { folder: folder.to_owned(), ..edited.clone() })),
        )
    }

    /// All kustomizations that one refers to, itself first, then depth first in the order of the
    /// text.
    pub(in crate::manifest) fn read_all(
        folder: &Path,
        root: &Root,
    ) -> Result<Vec<Self>, ManifestError> {
        Self::read_all_from(folder, None, root)
    }

    /// The same, with `edited` in the place of the folder's own.
    pub(in crate::manifest) fn read_all_from(
        folder: &Path,
        mut edited: Option<&Self>,
        root: &Root,
    ) -> Result<Vec<Self>, ManifestError> {
        let mut found: Vec<Self> = Vec::new();
        traverse(folder, root, |folder| {
            let kustomization = Self::read_unless(folder, edited.take(), root)?;
            let bases = kustomization.iter().flat_map(Self::bases).collect();
            found.extend(kustomization);
            Ok(bases)
        })?;
        Ok(found)
    }

    fn resources(&self) -> impl Iterator<Item = &str> {
        RESOURCES
            .into_iter()
            .flat_map(|field| list(&self.object.json, field))
            .filter_map(Value::as_str)
    }

    /// The folders that it builds on.
    pub(in crate::manifest) fn bases(&self) -> Vec<PathBuf> {
        self.resources()
            .map(|way| files::normal(&self.folder.join(way)))
            .filter(|path| Path::new(".").join(path).under(&self.root).is_dir())
            .collect()
    }

    /// The first resource that kustomize fetches, and its line.
    pub(in crate::manifest) fn remote_base(&self) -> Option<(&str, Place)> {
        let entries = RESOURCES.into_iter().flat_map(|field| self.object.items_at(field));
        let mut ways = entries.filter_map(|(at, way)| Some((way.as_str()?, at)));
        ways.find(|(way, _)| way.contains(':') || way.starts_with("github.com"))
            .map(|(way, at)| (way, self.object.place_of(&at)))
    }

    /// Checks what kustomize is about to read: no file may exceed the limits of YAML, and an
    /// untrusted change stays in its repository.
    pub(in crate::manifest) fn check_references(
        folder: &Path,
        mut edited: Option<&Self>,
        trust: &Trust,
    ) -> Result<(), ManifestError> {
        let root = trust.root();
        traverse(&files::normal(folder), root, |folder| {
            let mut folders = Vec::new();
            files::kustomization_in(folder, root)
                .iter()
                .try_for_each(|file| check_size(file, root))?;
            let Some(kustomization) = Self::read_unless(folder, edited.take(), root)? else {
                return Ok(folders);
            };
            let fields =
                ["resources", "bases", "components", "generators", "transformers", "validators"];
            for (at, entry) in
                fields.iter().flat_map(|field| kustomization.object.items_at(&format!("/{field}")))
            {
                let written = entry.as_str().unwrap_or_default();
                let path = files::normal(&folder.join(written));
                // Kustomize fetches anything that is no file, with the logins of this machine.
                let is_remote = !path.under(root).exists()
                    && !written.contains('\n')
                    && (written.contains(':') || written.contains("github.com"));
                if !(if is_remote {
                    trust.admits_reference(repository_of(written))
                } else {
                    trust.admits_path(&path)
                }) {
                    let place = kustomization.object.place_of(&at);
                    return Err(ManifestError::Outside {
                        place,
                        words: trust.refuse_path(Path::new(written)),
                    });
                }
                folders.extend(path.under(root).is_dir().then_some(path));
            }
            kustomization
                .references()
                .iter()
                .filter(|path| path.under(root).is_file() && trust.is_inside(path))
                .try_for_each(|path| check_size(path, root))?;
            Ok(folders)
        })
    }

    /// Every file and folder that any word in it leads to.
    pub(in crate::manifest) fn references(&self) -> BTreeSet<PathBuf> {
        let mut words = Vec::new();
        every_text(&self.object.json, &mut words);
        let both = words
            .iter()
            .flat_map(|word| [Some(*word), word.split_once('=').map(|(_, path)| path)])
            .flatten();
        both.filter(|word| !word.is_empty() && word.len() < 1024 && !word.contains('\n'))
            .map(|word| files::normal(&self.folder.join(word)))
            .filter(|path| *path != files::normal(&self.folder) && path.under(&self.root).exists())
            .collect()
    }

    /// Its patches, outer and inner, with places in the files that hold them. A patch that cannot
    /// be read is left out: kustomize has accepted it.
    pub(in crate::manifest) fn patches(&self) -> Vec<Patch> {
        let mut patches = Vec::new();
        for field in ["/patches", "/patchesStrategicMerge", "/patchesJson6902"] {
            for (at, entry) in self.object.items_at(field) {
                let bare = entry.as_str();
                let inline =
                    entry["patch"].as_str().or_else(|| bare.filter(|text| text.contains('\n')));
                let (content, file, above) = if let Some(inline) = inline {
                    let key = if bare.is_some() { at } else { format!("{at}/patch") };
                    let Place { file, line, .. } = self.object.place_of(&key);
                    // A text of one line stands beside its key.
                    (inline.to_owned(), file, line.saturating_sub((!inline.contains('\n')).into()))
                } else {
                    let Some(way) = entry["path"].as_str().or(bare) else { continue };
                    let file = files::normal(&self.folder.join(way));
                    let Ok(content) = files::read_text(&file, &self.root) else { continue };
                    (content, Arc::new(file), 0)
                };
                for mut object in yaml::documents(&content, &file) {
                    if above > 0 {
                        // Inside a block scalar only the line is known: the text begins below its
                        // key, with an indent that is gone.
                        object
                            .places
                            .values_mut()
                            .for_each(|place| (place.line, place.column) = (place.line + above, 0));
                    }
                    let (kind, name) = match entry.get("target") {
                        Some(target) => (text(target, "/kind"), text(target, "/name")),
                        None => (object.kind(), object.name()),
                    };
                    patches.push(Patch { kind: kind.to_owned(), name: name.to_owned(), object });
                }
            }
        }
        patches
    }
}

/// A remote base without its `?ref=`, so that a change may pick another version of it.
fn repository_of(url: &str) -> &str {
    url.split('?').next().unwrap_or(url)
}

/// Refuses a YAML file whose aliases expand beyond the limits. Kustomize reports every other
/// mistake.
fn check_size(file: &Path, root: &Root) -> Result<(), ManifestError> {
    let text = match files::read_text(file, root) {
        Ok(text) if text.contains('&') && text.contains('*') => text,
        Err(large @ ManifestError::TooLarge { .. }) if files::is_manifest_name(file) => {
            return Err(large);
        }
        _ => return Ok(()),
    };
    match yaml::read(&text, &Arc::new(files::normal(file))) {
        Err(error) if error.words.contains("more than ") => {
            Err(ManifestError::NotYaml { place: error.place, words: error.words })
        }
        _ => Ok(()),
    }
}

impl Patch {
    /// Whether the patch may be meant for an object; a target's name is a regular expression, which
    /// is taken to match.
    pub(in crate::manifest) fn may_touch(&self, kind: &str, name: &str) -> bool {
        let is_pattern =
            self.name.contains(|c: char| !(c.is_alphanumeric() || matches!(c, '-' | '.')));
        (self.kind.is_empty() || self.kind == kind)
            && (self.name.is_empty()
                || is_pattern
                || self.name == name
                || name.contains(&self.name))
    }
}

/// The folder that holds a kustomization and all that it refers to: for `k8s/overlays/prod`, which
/// builds on `../../base`, it is `k8s`.
#[must_use]
pub fn home(folder: &Path) -> PathBuf {
    home_under(folder, Root::CURRENT)
}

pub(crate) fn home_under(folder: &Path, root: &Root) -> PathBuf {
    let whole =
        |path: &Path| path.under(root).canonicalize().unwrap_or_else(|_| files::normal(path));
    let Ok(all) = Kustomization::read_all(folder, root) else { return folder.to_owned() };
    let all: Vec<PathBuf> = all.iter().map(|kustomization| whole(&kustomization.folder)).collect();
    let own = whole(folder);
    let levels = own
        .ancestors()
        .take_while(|home| !all.iter().all(|folder| folder.starts_with(home)))
        .count();
    // As the user named it, where that says as much.
    let named = files::normal(folder);
    match named
        .ancestors()
        .nth(levels)
        .filter(|home| !home.as_os_str().is_empty() && !home.ends_with(".."))
    {
        Some(home) => home.to_owned(),
        None => own.ancestors().nth(levels).unwrap_or(&own).to_owned(),
    }
}

/// The folders in which a document's other files may be, nearest first: the manifests' own, their
/// [`home`], and the one above that, unless it is outside the repository.
pub(crate) fn neighbourhood(manifests: &Path, root: &Root) -> Vec<PathBuf> {
    let own = if manifests.under(root).is_file() {
        manifests.with_file_name(".")
    } else {
        manifests.to_owned()
    };
    let home = home_under(&own, root);
    let above = (!home.join(".git").under(root).exists()).then(|| {
        if home.file_name().is_some() { home.with_file_name(".") } else { home.join("..") }
    });
    [own, home].into_iter().chain(above).map(|folder| folder.components().collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_home_of_an_overlay_holds_what_it_builds_on() {
        let k8s = Path::new(env!("CARGO_MANIFEST_DIR")).join("k8s/mcp");
        assert_eq!(home(&k8s.join("overlays/password")), k8s);
        assert_eq!(home(&k8s), k8s);
        assert_eq!(home(&k8s.join("base")), k8s.join("base"));
        assert_eq!(home(Path::new("k8s/mcp/overlays/emptydir")), Path::new("k8s/mcp"));
    }
}
