//! Reads the `helmCharts` of a kustomization as releases.
//!
//! They are rendered here and not by kustomize, which would pull the charts into the user's folder.

use super::{
    ChartSource, Installs, Release, ReleaseDeclaration, Remote,
    values::{self, RENDER_YOURSELF_ADVICE, ValuesSource},
};
use crate::{
    object::{
        files,
        json::{list, text},
    },
    render::kustomization::Kustomization,
};
use redis_conformance_base::trust::Trust;
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Returns one declaration for each entry of `helmCharts`.
pub(crate) fn read(kustomization: &Kustomization, trust: &Trust) -> Vec<ReleaseDeclaration> {
    let object = &kustomization.object;
    let mut charts = Vec::new();
    for (entry_pointer, entry) in object.items_at("/helmCharts") {
        let name = entry["releaseName"].as_str().unwrap_or(text(entry, "/name"));
        let installs =
            read_release(kustomization, &entry_pointer, entry, trust).map(Installs::Chart);
        charts.push(ReleaseDeclaration::new(
            "chart",
            name,
            object,
            &entry_pointer,
            installs,
            trust,
        ));
    }
    charts
}

/// Reads the `entry` of `helmCharts` that is at the JSON pointer `entry_pointer`.
fn read_release(
    kustomization: &Kustomization,
    entry_pointer: &str,
    entry: &Value,
    trust: &Trust,
) -> Result<Release, String> {
    let Kustomization { folder, object, .. } = kustomization;
    let chart = text(entry, "/name");
    let source = match entry["repo"].as_str() {
        Some(repository) => ChartSource::Remote(Remote::from_reference(
            &format!("{repository}/{chart}"),
            text(entry, "/version"),
        )),
        None => {
            let chart_home = object.str_at("/helmGlobals/chartHome").unwrap_or("charts");
            ChartSource::Local(path_in(folder, &format!("{chart_home}/{chart}"), trust)?)
        }
    };

    Ok(Release {
        name: Some(entry["releaseName"].as_str().unwrap_or("release-name").into()),
        namespace: entry["namespace"].as_str().or(object.str_at("/namespace")).map(str::to_owned),
        values: read_values(kustomization, entry_pointer, entry, trust)?,
        is_templated: true,
        ..Release::new(source)
    })
}

/// Returns the values of an entry in the order that its `valuesMerge` asks for. Later ones override
/// earlier ones.
fn read_values(
    kustomization: &Kustomization,
    entry_pointer: &str,
    entry: &Value,
    trust: &Trust,
) -> Result<Vec<ValuesSource>, String> {
    let Kustomization { folder, object, .. } = kustomization;
    let file = values_file(folder, &entry["valuesFile"], trust)?;
    let inline = values::inline(object, &format!("{entry_pointer}/valuesInline"))?;

    let mut sources = Vec::new();
    match text(entry, "/valuesMerge") {
        "merge" => {
            sources.extend(inline);
            sources.push(file.unwrap_or_else(|| ValuesSource::InChart("values.yaml".into())));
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
fn values_file(
    folder: &Path,
    field: &Value,
    trust: &Trust,
) -> Result<Option<ValuesSource>, String> {
    let Some(name) = field.as_str() else { return Ok(None) };
    if name.contains("://") {
        return Err(format!("a values file is remote; {RENDER_YOURSELF_ADVICE}"));
    }
    Ok(Some(ValuesSource::File(path_in(folder, name, trust)?)))
}

/// Resolves a path that is relative to a folder. Fails if the run may not read it.
fn path_in(folder: &Path, name: &str, trust: &Trust) -> Result<PathBuf, String> {
    values::checked_path(files::normalize_path(&folder.join(name)), trust)
}
