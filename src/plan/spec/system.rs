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
    pub(crate) fn among(built_ins: BuiltIns, name: &str, home: &Path, manifests: Option<&Path>, root: &Root) -> Result<Self, SystemError> {
        if let Some(BuiltIn { entry, .. }) = built_ins.find(name) {
            let tree = manifests.map_or_else(|| home.join("k8s").join(name), Path::to_path_buf);
            // At the top of a repository, the template and the other overlays are not meant to be applied.
            let is_repository = ["template/k8s", "k8s/overlays/dev"].iter().any(|folder| tree.join(folder).under(root).is_dir())
                && tree.join("k8s").under(root).is_dir()
                && kustomization_in(&tree, root).is_none();
            let tree = if is_repository { tree.join("k8s") } else { tree };
            let mut documents = Document::read_all_with_remarks(&home.join("features").join(name), root)?.0;
            Conditions::of(&tree, &home.join("k8s").join(name), root)?.select(&mut documents);
            let named = tree.join(entry);
            // The document's own entry where the tree has it; another team's layout is taken as it is.
            let manifests = if *entry != "." && named.under(root).is_dir() { named } else { tree.clone() };
            return Ok(Self { name: name.into(), documents, tree, manifests });
        }
        let path = Path::new(name);
        if matches!(path.under(root).try_exists(), Ok(false)) && !name.contains('/') {
            return Err(SystemError::Unknown { name: name.into(), known: built_ins.names().map(Into::into).collect() });
        }
        let documents = Document::read_all_with_remarks(&home.join("features/generic"), root)?.0;
        Ok(Self { name: name.into(), documents, tree: path.into(), manifests: path.into() })
    }
}
