//! Finds Helm values files that nothing reads, such as the examples of a chart. The values file of
//! an environment, such as `values-prod.yaml`, is not among them.
//!
//! Such a file is only tested if the user passes it with `--values`, so a remark in the report
//! points that out.

use super::rendered::RenderedPaths;
use crate::{
    object::{files, json::map, yaml},
    render::release::{chart_of_values, is_values_file},
};
use redis_conformance_base::root::BaseFolder;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// Returns the normalized paths of the files that look like values, but that nothing reads.
/// `release_inputs` has the files that declared releases read.
pub(super) fn find_unused(
    paths: &[PathBuf],
    rendered: &RenderedPaths<'_>,
    release_inputs: &BTreeSet<PathBuf>,
    root: &BaseFolder,
) -> Vec<PathBuf> {
    if rendered.standalone_charts.is_empty() {
        return Vec::new();
    }
    paths
        .iter()
        .filter(|file| looks_like_values(file, root))
        .filter(|file| {
            !rendered.is_read_by_kustomize_or_helm(file) && chart_of_values(file, root).is_none()
        })
        .map(|file| files::normalize_path(file))
        .filter(|file| !release_inputs.contains(file))
        .collect()
}

fn looks_like_values(file: &Path, root: &BaseFolder) -> bool {
    let is_example = file.ancestors().skip(1).take(2).any(|folder| folder.ends_with("examples"));
    (is_example || is_values_file(file, root)) && files::is_manifest_name(file)
}

/// Returns one remark about the unused files that fit any of these charts, or `None` if none fits.
/// The remark names a file for production, if there is one.
pub(super) fn remark(charts: &[PathBuf], unused: &[PathBuf], root: &BaseFolder) -> Option<String> {
    if charts.is_empty() || unused.is_empty() {
        return None;
    }
    let chart_defaults: Vec<Value> =
        charts.iter().map(|chart| read_values(&chart.join("values.yaml"), root)).collect();

    let mut fitting: Vec<&PathBuf> = Vec::new();
    for file in unused {
        let values = read_values(file, root);
        if chart_defaults.iter().any(|defaults| fits_chart(&values, defaults)) {
            fitting.push(file);
        }
    }

    let for_production = fitting.iter().find(|file| file.to_string_lossy().contains("prod"));
    let example = for_production.or(fitting.first())?.display();
    let more = match fitting.len() - 1 {
        0 => String::new(),
        others => format!(" and {others} more"),
    };
    Some(format!(
        "a chart's default values were tested in the place of {example}{more}; to test such a \
         file, add --values {example}"
    ))
}

/// Whether more than half of the top-level keys of `values` are among a chart's default values.
fn fits_chart(values: &Value, chart_defaults: &Value) -> bool {
    let fields = map(values, "");
    let known_keys = fields.keys().filter(|key| chart_defaults.get(key).is_some()).count();
    known_keys * 2 > fields.len()
}

/// Returns null if the file cannot be read or is not YAML.
fn read_values(file: &Path, root: &BaseFolder) -> Value {
    files::read_searchable(file, root)
        .ok()
        .and_then(|text| yaml::embedded(&text))
        .unwrap_or_default()
}
