//! Names the values for a chart that are no environment of it, such as its examples. They are not
//! tested unless the user gives them.

use super::rendered::Rendered;
use crate::{
    base::root::Root,
    manifest::{
        object::{files, json::map, yaml},
        render::release::{chart_of_values, is_values_file},
    },
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The files that may be such values. `used` has those of declared releases.
pub(super) fn among(
    all: &[PathBuf],
    rendered: &Rendered<'_>,
    used: &BTreeSet<PathBuf>,
    root: &Root,
) -> Vec<PathBuf> {
    let is_example =
        |file: &Path| file.ancestors().skip(1).take(2).any(|folder| folder.ends_with("examples"));
    let named = all
        .iter()
        .filter(|_| !rendered.charts.is_empty())
        .filter(|file| is_example(file) || is_values_file(file, root));
    let unread = named.filter(|file| {
        files::is_manifest_name(file)
            && !rendered.owns(file)
            && chart_of_values(file, root).is_none()
    });
    unread.map(|file| files::normal(file)).filter(|file| !used.contains(file)).collect()
}

/// One remark on those that have the keys of one of these charts. It names one for production, if
/// there is any.
pub(super) fn remark(charts: &[PathBuf], unused: &[PathBuf], root: &Root) -> Option<String> {
    let read = |file: &Path| {
        files::read_text(file, root).ok().and_then(|text| yaml::embedded(&text)).unwrap_or_default()
    };
    let defaults: Vec<Value> = charts
        .iter()
        .filter(|_| !unused.is_empty())
        .map(|chart| read(&chart.join("values.yaml")))
        .collect();
    let fits = |file: &&PathBuf| {
        let values = read(file);
        let keys = map(&values, "");
        defaults.iter().any(|defaults| {
            keys.keys().filter(|key| defaults.get(key).is_some()).count() * 2 > keys.len()
        })
    };
    let all: Vec<&PathBuf> = unused.iter().filter(|_| !defaults.is_empty()).filter(fits).collect();
    let first = all.iter().min_by_key(|file| !file.to_string_lossy().contains("prod"))?.display();
    let more = if all.len() > 1 { format!(" and {} more", all.len() - 1) } else { String::new() };
    Some(format!(
        "a chart's default values were tested in the place of {first}{more}; to test such a file, \
         add --values {first}"
    ))
}
