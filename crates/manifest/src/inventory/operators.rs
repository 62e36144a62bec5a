//! Finds the manifests of a Kubernetes operator in a directory tree.

use super::walk::walk;
use crate::{LoadOptions, ManifestError, ManifestSet, Object, object::files, redis::operator::CRD};
use redis_conformance_base::root::Under as _;
use std::{collections::BTreeSet, path::Path};

/// Loads the charts, kustomizations and folders below `top` that define the API group `group`, or
/// that grant RBAC permissions for it. Returns all their objects.
pub async fn load_for_api_group(
    top: &Path,
    group: &str,
    options: &LoadOptions,
) -> Result<Vec<Object>, ManifestError> {
    let root = options.root();
    if !top.under(root).is_dir() {
        return Ok(Vec::new());
    }

    let is_repository_root = false;
    let tree = walk(top, is_repository_root, root)?.listing;
    let mut paths = BTreeSet::new();
    for file in &tree.files {
        // A file that cannot be read is not part of an operator that can run.
        let Ok(text) = files::read_searchable(file, root) else { continue };
        if !text.contains(group) {
            continue;
        }

        // `helm template` leaves out the folder `crds`, so its files are loaded directly.
        if is_in_folder(file, "crds") && !is_in_folder(file, "templates") {
            paths.insert(file.as_path());
        } else if text.contains(CRD) || text.contains("apiGroups") {
            let mut rendered_folders = tree.charts.iter().chain(tree.kustomizations.iter().rev());
            let rendered_folder = rendered_folders.find(|folder| file.starts_with(folder));
            paths.extend(rendered_folder.map(AsRef::as_ref).or(file.parent()));
        }
    }

    let mut objects = Vec::new();
    for path in paths {
        let set = Box::pin(ManifestSet::load_with(path, options)).await?;
        objects.extend(set.objects);
    }
    Ok(objects)
}

fn is_in_folder(file: &Path, folder_name: &str) -> bool {
    file.iter().any(|component| component == folder_name)
}
