//! Reads the releases of a helmfile, a file that lists Helm releases for the tool of the same name.
//!
//! Only that tool can evaluate a helmfile's templates and some fields of a release. Such a file or
//! release is returned with the reason why it cannot be rendered.

use super::{
    ChartSource, Installs, Release, ReleaseDeclaration, Remote,
    values::{self, SetValue, ValuesSource},
};
use crate::{
    Object, Place,
    object::{
        files,
        json::{has, list, text},
        yaml,
    },
};
use redis_conformance_base::{
    products::mentions_redis,
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use serde_json::Value;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

const REMEDY: &str = "run `helmfile template` and test the output";
/// Fields of a release that change its objects and that only helmfile can evaluate.
const UNSUPPORTED_FIELDS: [&str; 12] = [
    "postRenderer",
    "dependencies",
    "forceNamespace",
    "secrets",
    "inherit",
    "condition",
    "valuesTemplate",
    "setTemplate",
    "setString",
    "jsonPatches",
    "strategicMergePatches",
    "transformers",
];

pub(crate) fn is_helmfile(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_named_helmfile =
        name.starts_with("helmfile") || file.with_file_name("").ends_with("helmfile.d");
    is_named_helmfile && [".yaml", ".yml"].iter().any(|extension| name.contains(extension))
}

/// Returns the helmfiles among the files of a folder. It adds `helmfile.yaml.gotmpl`, which the
/// search for manifests skips.
pub(crate) fn files_in(folder: &Path, files: &[PathBuf], root: &BaseFolder) -> Vec<PathBuf> {
    let mut helmfiles: Vec<PathBuf> =
        files.iter().filter(|file| is_helmfile(file)).cloned().collect();

    let template = folder.join("helmfile.yaml.gotmpl");
    if template.under(root).is_file() {
        helmfiles.push(template);
    }
    helmfiles
}

/// Returns the releases of a helmfile, except those with `installed: false`.
pub(super) fn read(file: &Path, trust: &Trust) -> Vec<ReleaseDeclaration> {
    let place = Place::of_file(files::normalize_path(file));
    let content = match files::read_text(file, trust.root()) {
        Ok(content) => content,
        Err(error) => {
            let content = files::read_searchable(file, trust.root()).unwrap_or_default();
            return vec![unreadable_helmfile(&content, error.to_string(), place, trust)];
        }
    };
    let documents = yaml::documents(&content, &Arc::clone(&place.file));
    if content.contains("{{") || documents.is_empty() {
        let reason = format!("it is a template or no valid YAML; {REMEDY}");
        return vec![unreadable_helmfile(&content, reason, place, trust)];
    }

    let repositories: Vec<&Value> =
        documents.iter().flat_map(|document| list(&document.json, "/repositories")).collect();

    let mut releases = Vec::new();
    for document in &documents {
        for (release_pointer, entry) in document.items_at("/releases") {
            if entry["installed"] == false {
                continue;
            }
            let name = text(entry, "/name");
            let installs = read_release(document, &release_pointer, entry, &repositories, trust)
                .map(Installs::Chart);
            releases.push(ReleaseDeclaration::new(
                "release",
                name,
                document,
                &release_pointer,
                installs,
                trust,
            ));
        }
    }
    releases
}

/// Returns one declaration that stands for a whole helmfile whose releases cannot be read.
fn unreadable_helmfile(
    content: &str,
    reason: String,
    place: Place,
    trust: &Trust,
) -> ReleaseDeclaration {
    // The declaration is named after the file, and its content is the file's text as one string.
    let name = place.to_string();
    let whole_file = Object::made(content.into(), place);

    let mut declaration = ReleaseDeclaration::new(
        "helmfile",
        &name,
        &whole_file,
        /* declaration_pointer */ "",
        Err(reason),
        trust,
    );
    declaration.suggests_redis = mentions_redis(content);
    declaration
}

/// Reads the `entry` of `releases` that is at the JSON pointer `release_pointer`.
fn read_release(
    document: &Object,
    release_pointer: &str,
    entry: &Value,
    repositories: &[&Value],
    trust: &Trust,
) -> Result<Release, String> {
    for field in UNSUPPORTED_FIELDS {
        let is_set = has(entry, &format!("/{field}"))
            || has(&document.json, &format!("/helmDefaults/{field}"));
        if is_set {
            return Err(format!("its field {field} is not applied here; {REMEDY}"));
        }
    }

    let source = chart_source(document, entry, repositories, trust)?;
    let values = read_values(document, release_pointer, trust)?;
    let set_entries = document.items_at(&format!("{release_pointer}/set"));
    Ok(Release {
        name: entry["name"].as_str().map(str::to_owned),
        namespace: entry["namespace"].as_str().map(str::to_owned),
        values,
        set: set_entries
            .map(|(entry_pointer, _)| SetValue::from_entry(document, &entry_pointer))
            .collect(),
        ..Release::new(source)
    })
}

fn chart_source(
    document: &Object,
    entry: &Value,
    repositories: &[&Value],
    trust: &Trust,
) -> Result<ChartSource, String> {
    let chart = text(entry, "/chart");
    let is_local = chart.starts_with(['.', '/'])
        || document.place.file.with_file_name(chart).under(trust.root()).exists();
    if is_local {
        return Ok(ChartSource::Local(path_beside(document, chart, trust)?));
    }

    // In `bitnami/redis`, the first part may name an entry of the helmfile's `repositories`. It is
    // then replaced with that entry's URL.
    let mut remote = Remote::from_reference(chart, text(entry, "/version"));
    let listed = repositories.iter().find(|repository| repository["name"] == remote.repository);
    if let Some(repository) = listed {
        let scheme = if repository["oci"] == true { "oci://" } else { "" };
        let url = text(repository, "/url").replace("oci://", "");
        remote.repository = format!("{scheme}{url}");
    }
    Ok(ChartSource::Remote(remote))
}

/// Reads the `values` of the release at `release_pointer`. Each item is the name of a file or a map
/// of values.
fn read_values(
    document: &Object,
    release_pointer: &str,
    trust: &Trust,
) -> Result<Vec<ValuesSource>, String> {
    let mut sources = Vec::new();
    for (item_pointer, item) in document.items_at(&format!("{release_pointer}/values")) {
        match item.as_str() {
            Some(file) if file.ends_with(".gotmpl") => {
                return Err(format!("{file} is a template; {REMEDY}"));
            }
            Some(file) => sources.push(ValuesSource::File(path_beside(document, file, trust)?)),
            None => sources.extend(values::inline(document, &item_pointer)?),
        }
    }
    Ok(sources)
}

/// Resolves a path that is relative to the helmfile. Fails if the run may not read it.
fn path_beside(document: &Object, name: &str, trust: &Trust) -> Result<PathBuf, String> {
    values::checked_path(files::normalize_path(&document.place.file.with_file_name(name)), trust)
}
