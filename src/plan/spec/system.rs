//! Which systems there are: a name, its features and its reference manifests.

use super::{Document, SpecError, conditions::Conditions};
use crate::{
    base::root::{Root, Under as _},
    manifest::kustomization_in,
    plan::built_in::{BuiltIn, BuiltIns},
};
use std::path::{Path, PathBuf};

/// Something that promises: a name with features and manifests.
#[derive(Clone, Debug)]
pub struct System {
    /// As the user says it: `mcp`, or the path of a manifest set.
    pub name: String,
    /// Its documents.
    pub documents: Vec<Document>,
    /// The tree with its manifests.
    pub tree: PathBuf,
    /// What of the tree is applied.
    pub manifests: PathBuf,
}

/// A system cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    /// Neither a system nor a path.
    #[error("there is no system and no path {name:?}; systems are {}", .known.join(", "))]
    Unknown {
        /// What was asked for.
        name: String,
        /// What there is.
        known: Vec<String>,
    },
    /// Its features cannot be used.
    #[error(transparent)]
    Spec(#[from] SpecError),
}

impl System {
    /// A system that comes with the product, or any path with the generic features.
    ///
    /// `home` holds `features/` and `k8s/`; `manifests` replaces the system's own tree.
    ///
    /// # Errors
    /// [`SystemError`] when there is no such system or path, or its features cannot be read.
    pub(crate) fn among(
        built_ins: BuiltIns,
        name: &str,
        home: &Path,
        manifests: Option<&Path>,
        root: &Root,
    ) -> Result<Self, SystemError> {
        if let Some(built_in) = built_ins.find(name) {
            let tree = tree_at(
                &manifests.map_or_else(|| home.join("k8s").join(name), Path::to_path_buf),
                root,
            );
            let mut documents =
                Document::read_all_with_remarks(&home.join("features").join(name), root)?.0;
            Conditions::of(&tree, &home.join("k8s").join(name), root)?.select(&mut documents);
            let manifests = built_in.applied_part(&tree, root);
            return Ok(Self { name: name.into(), documents, tree, manifests });
        }
        let path = Path::new(name);
        if matches!(path.under(root).try_exists(), Ok(false)) && !name.contains('/') {
            return Err(SystemError::Unknown {
                name: name.into(),
                known: built_ins.names().map(Into::into).collect(),
            });
        }
        let documents = Document::read_all_with_remarks(&home.join("features/generic"), root)?.0;
        Ok(Self { name: name.into(), documents, tree: path.into(), manifests: path.into() })
    }
}

impl BuiltIn {
    /// The entry of its document, if these manifests have it. Another team's layout is taken as it
    /// is.
    pub(crate) fn applied_part(&self, manifests: &Path, root: &Root) -> PathBuf {
        let tree = tree_at(manifests, root);
        let entry = tree.join(self.entry);
        if self.entry != "." && entry.under(root).is_dir() { entry } else { tree }
    }
}

/// At the top of a repository, the template and the other overlays are not meant to be applied.
fn tree_at(path: &Path, root: &Root) -> PathBuf {
    let is_repository = ["template/k8s", "k8s/overlays/dev"]
        .iter()
        .any(|folder| path.join(folder).under(root).is_dir())
        && path.join("k8s").under(root).is_dir()
        && kustomization_in(path, root).is_none();
    if is_repository { path.join("k8s") } else { path.to_owned() }
}
