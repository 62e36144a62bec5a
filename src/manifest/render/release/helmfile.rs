//! Reads the releases of a helmfile that uses no templates.

use super::{
    Declared, Installs, Release, Remote, Source,
    values::{self, Set, Values},
};
use crate::{
    base::{
        products::mentions_redis,
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        Object, Place,
        object::{
            files,
            json::{has, list, text},
            yaml,
        },
    },
};
use serde_json::Value;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

const REMEDY: &str = "run `helmfile template` and test the output";
/// Fields of a release that change its objects and that only helmfile can evaluate.
const UNSUPPORTED: [&str; 12] = [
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

pub(in crate::manifest) fn is_helmfile(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    (name.starts_with("helmfile") || file.with_file_name("").ends_with("helmfile.d"))
        && [".yaml", ".yml"].iter().any(|end| name.contains(end))
}

/// The helmfiles among the files of a folder, with the templated one that a walk passes over.
pub(in crate::manifest) fn files_in(folder: &Path, files: &[PathBuf], root: &Root) -> Vec<PathBuf> {
    let templated =
        Some(folder.join("helmfile.yaml.gotmpl")).filter(|file| file.under(root).is_file());
    files.iter().filter(|file| is_helmfile(file)).cloned().chain(templated).collect()
}

pub(super) fn read(file: &Path, trust: &Trust) -> Vec<Declared> {
    let (content, place) = (
        files::read_text(file, trust.root()).unwrap_or_default(),
        Place::of_file(files::normal(file)),
    );
    let documents = yaml::documents(&content, &Arc::clone(&place.file));
    if content.contains("{{") || documents.is_empty() {
        let reason = format!("it is a template or no valid YAML; {REMEDY}");
        let mut declared = Declared::new(
            "helmfile",
            &place.to_string(),
            &Object::made(content.clone().into(), place),
            "",
            Err(reason),
            trust,
        );
        declared.suggests_redis = mentions_redis(&content);
        return vec![declared];
    }
    let repositories: Vec<&Value> =
        documents.iter().flat_map(|document| list(&document.json, "/repositories")).collect();
    let releases = documents.iter().flat_map(|document| {
        document.items_at("/releases").map(move |(at, entry)| (document, at, entry))
    });
    let declared = |(document, at, entry): (&Object, String, &Value)| {
        Declared::new(
            "release",
            text(entry, "/name"),
            document,
            &at,
            release(document, &at, entry, &repositories, trust).map(Installs::Chart),
            trust,
        )
    };
    releases.filter(|(_, _, entry)| entry["installed"] != false).map(declared).collect()
}

fn release(
    document: &Object,
    at: &str,
    entry: &Value,
    repositories: &[&Value],
    trust: &Trust,
) -> Result<Release, String> {
    if let Some(field) = UNSUPPORTED.iter().find(|field| {
        has(entry, &format!("/{field}")) || has(&document.json, &format!("/helmDefaults/{field}"))
    }) {
        return Err(format!("its field {field} is not applied here; {REMEDY}"));
    }
    let beside = |name: &str| {
        values::admitted(files::normal(&document.place.file.with_file_name(name)), trust)
    };
    let chart = text(entry, "/chart");
    let source = if chart.starts_with(['.', '/'])
        || document.place.file.with_file_name(chart).under(trust.root()).exists()
    {
        Source::Local(beside(chart)?)
    } else {
        let mut remote = Remote::at(chart, text(entry, "/version"));
        if let Some(known) = repositories.iter().find(|known| known["name"] == remote.repository) {
            remote.repository = format!(
                "{}{}",
                if known["oci"] == true { "oci://" } else { "" },
                text(known, "/url").replace("oci://", "")
            );
        }
        Source::Remote(remote)
    };
    let mut all = Vec::new();
    for (at, item) in document.items_at(&format!("{at}/values")) {
        match item.as_str() {
            Some(file) if file.ends_with(".gotmpl") => {
                return Err(format!("{file} is a template; {REMEDY}"));
            }
            Some(file) => all.push(Values::File(beside(file)?)),
            None => all.extend(values::inline(document, &at)?),
        }
    }
    let set = document
        .items_at(&format!("{at}/set"))
        .map(|(at, _)| Set::of_entry(document, &at))
        .collect();
    let [name, namespace] =
        ["name", "namespace"].map(|field| entry[field].as_str().map(str::to_owned));
    Ok(Release { name, namespace, values: all, set, ..Release::of(source) })
}
