//! Finds the manifests of an operator in a tree.

use super::walk::walk;
use crate::{
    base::root::Under as _,
    manifest::{
        LoadOptions, ManifestError, ManifestSet, Object, object::files, redis::operator::CRD,
    },
};
use std::{collections::BTreeSet, path::Path};

/// The objects of the charts, kustomizations and folders below `top` that define the group or give
/// rights to it.
pub(crate) async fn around_group(
    top: &Path,
    group: &str,
    options: &LoadOptions,
) -> Result<Vec<Object>, ManifestError> {
    let root = options.root();
    if !top.under(root).is_dir() {
        return Ok(Vec::new());
    }
    let tree = walk(top, false, root)?.tree;
    let mut paths = BTreeSet::new();
    for file in &tree.files {
        // A file that cannot be read is no part of an operator that can run.
        let Some(text) = files::read_text(file, root).ok().filter(|text| text.contains(group))
        else {
            continue;
        };
        // `helm template` leaves out the folder `crds`.
        if file.iter().any(|folder| folder == "crds")
            && !file.iter().any(|folder| folder == "templates")
        {
            paths.insert(file.as_path());
        } else if text.contains(CRD) || text.contains("apiGroups") {
            let built = tree
                .charts
                .iter()
                .chain(tree.kustomizations.iter().rev())
                .find(|folder| file.starts_with(folder));
            paths.extend(built.map(AsRef::as_ref).or(file.parent()));
        }
    }
    let mut objects = Vec::new();
    for path in paths {
        objects.extend(Box::pin(ManifestSet::load_with(path, options)).await?.objects);
    }
    Ok(objects)
}
