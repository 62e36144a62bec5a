//! Reads the `helmCharts` of a kustomization as releases.
//!
//! They are rendered here and not by kustomize, which would pull the charts into the user's folder.

use super::{
    Declared, Installs, Release, Remote, Source,
    values::{self, RENDER_IT, Values},
};
use crate::{
    base::trust::Trust,
    manifest::{
        object::{
            files,
            json::{list, text},
        },
        render::kustomization::Kustomization,
    },
};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Returns one declaration for each entry of `helmCharts`.
pub(in crate::manifest) fn read(kustomization: &Kustomization, trust: &Trust) -> Vec<Declared> {
    let object = &kustomization.object;
    let mut charts = Vec::new();
    for (at, entry) in object.items_at("/helmCharts") {
        let name = entry["releaseName"].as_str().unwrap_or(text(entry, "/name"));
        let installs = read_release(kustomization, &at, entry, trust).map(Installs::Chart);
        charts.push(Declared::new("chart", name, object, &at, installs, trust));
    }
    charts
}

/// Reads the `entry` of `helmCharts` that is at the JSON pointer `at`.
fn read_release(
    kustomization: &Kustomization,
    at: &str,
    entry: &Value,
    trust: &Trust,
) -> Result<Release, String> {
    let Kustomization { folder, object, .. } = kustomization;
    let chart = text(entry, "/name");
    let source = match entry["repo"].as_str() {
        Some(repository) => {
            Source::Remote(Remote::at(&format!("{repository}/{chart}"), text(entry, "/version")))
        }
        None => {
            let home = object.str_at("/helmGlobals/chartHome").unwrap_or("charts");
            Source::Local(path_in(folder, &format!("{home}/{chart}"), trust)?)
        }
    };

    Ok(Release {
        name: Some(entry["releaseName"].as_str().unwrap_or("release-name").into()),
        namespace: entry["namespace"].as_str().or(object.str_at("/namespace")).map(str::to_owned),
        values: read_values(kustomization, at, entry, trust)?,
        is_templated: true,
        ..Release::of(source)
    })
}

/// Returns the values of an entry in the order that its `valuesMerge` asks for. Later ones override
/// earlier ones.
fn read_values(
    kustomization: &Kustomization,
    at: &str,
    entry: &Value,
    trust: &Trust,
) -> Result<Vec<Values>, String> {
    let Kustomization { folder, object, .. } = kustomization;
    let file = values_file(folder, &entry["valuesFile"], trust)?;
    let inline = values::inline(object, &format!("{at}/valuesInline"))?;

    let mut sources = Vec::new();
    match text(entry, "/valuesMerge") {
        "merge" => {
            sources.extend(inline);
            sources.push(file.unwrap_or_else(|| Values::OfChart("values.yaml".into())));
        }
        "replace" if inline.is_some() => sources.extend(inline),
        _ => {
            sources.extend(file);
            sources.extend(inline);
        }
    }

    for name in list(entry, "/additionalValuesFiles") {
        sources.extend(values_file(folder, name, trust)?);
    }
    Ok(sources)
}

/// Returns the values file that a field names. `None` if the field is not a string.
fn values_file(folder: &Path, field: &Value, trust: &Trust) -> Result<Option<Values>, String> {
    let Some(name) = field.as_str() else { return Ok(None) };
    if name.contains("://") {
        return Err(format!("a values file is remote; {RENDER_IT}"));
    }
    Ok(Some(Values::File(path_in(folder, name, trust)?)))
}

/// Resolves a path that is relative to a folder. Fails if the run may not read it.
fn path_in(folder: &Path, name: &str, trust: &Trust) -> Result<PathBuf, String> {
    values::admitted(files::normal(&folder.join(name)), trust)
}
