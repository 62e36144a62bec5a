//! Resolves the name of a built-in system, or a path, to its features and manifests.
//!
//! A built-in system has features of its own. Any other path gets the generic features.

use super::{Document, SpecError, conditions::Conditions};
use crate::built_in::{BuiltIn, BuiltIns};
use redis_conformance_base::root::{BaseFolder, Under as _};
use redis_conformance_manifest::kustomization_in;
use std::path::{Path, PathBuf};

/// A system under test: its manifests, and the features that state its guarantees.
#[derive(Clone, Debug)]
pub struct System {
    /// As the user wrote it: `mcp`, or the path of a manifest set.
    pub name: String,
    /// Its feature files.
    pub documents: Vec<Document>,
    /// Whether those are the generic features, which apply to any manifests.
    pub is_generic: bool,
    /// The folder with its manifests.
    pub tree: PathBuf,
    /// The part of `tree` that is applied.
    pub manifests: PathBuf,
}

/// A system cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    /// The name is neither a built-in system nor a path.
    #[error("there is no system and no path {name:?}; systems are {}", .known.join(", "))]
    Unknown {
        /// The name that the user gave.
        name: String,
        /// The names of the built-in systems.
        known: Vec<String>,
    },
    /// Its features cannot be used.
    #[error(transparent)]
    Spec(#[from] SpecError),
}

impl System {
    /// Loads the built-in system with this name, or else the path with the generic features.
    ///
    /// `home` holds `features/` and `k8s/`; `manifests` replaces the system's own tree.
    ///
    /// # Errors
    /// [`SystemError`] when there is no such system or path, or its features cannot be read.
    pub fn resolve(
        built_ins: BuiltIns,
        name: &str,
        home: &Path,
        manifests: Option<&Path>,
        root: &BaseFolder,
    ) -> Result<Self, SystemError> {
        if let Some(built_in) = built_ins.find(name) {
            let reference_tree = home.join("k8s").join(name);
            let tree = tree_at(manifests.unwrap_or(&reference_tree), root);
            let features = home.join("features").join(name);
            let (mut documents, _remarks) = Document::read_all_with_remarks(&features, root)?;
            // Keeps only the parts of the features whose conditions hold for these manifests.
            Conditions::for_tree(&tree, &reference_tree, root)?.select(&mut documents);
            let manifests = built_in.path_to_apply(&tree, root);
            return Ok(Self { name: name.into(), documents, is_generic: false, tree, manifests });
        }

        let path = Path::new(name);
        if matches!(path.under(root).try_exists(), Ok(false)) && !name.contains('/') {
            return Err(SystemError::Unknown {
                name: name.into(),
                known: built_ins.names().map(Into::into).collect(),
            });
        }

        Ok(Self {
            name: name.into(),
            documents: Self::generic_features(home, root)?,
            is_generic: true,
            tree: path.into(),
            manifests: path.into(),
        })
    }

    /// Reads the generic features. `home` holds `features/`.
    ///
    /// # Errors
    /// [`SpecError`] when they cannot be read.
    pub fn generic_features(home: &Path, root: &BaseFolder) -> Result<Vec<Document>, SpecError> {
        let (documents, _remarks) =
            Document::read_all_with_remarks(&home.join("features/generic"), root)?;
        Ok(documents)
    }
}

impl BuiltIn {
    /// Returns the kustomization that the system's documentation says to apply, if these manifests
    /// have it. Manifests with another layout are applied as a whole.
    pub fn path_to_apply(&self, manifests: &Path, root: &BaseFolder) -> PathBuf {
        let tree = tree_at(manifests, root);
        let entry = tree.join(self.entry_kustomization);
        if self.entry_kustomization != "." && entry.under(root).is_dir() { entry } else { tree }
    }
}

/// Returns the folder of the manifests. At the top of a repository that is `k8s/`: the template and
/// the other overlays are not meant to be applied.
fn tree_at(path: &Path, root: &BaseFolder) -> PathBuf {
    let has_folder = |folder: &str| path.join(folder).under(root).is_dir();
    let has_other_variants = has_folder("template/k8s") || has_folder("k8s/overlays/dev");
    let is_repository =
        has_other_variants && has_folder("k8s") && kustomization_in(path, root).is_none();
    if is_repository { path.join("k8s") } else { path.to_owned() }
}
