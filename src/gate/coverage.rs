//! Names the changed files that may concern a Redis and that no tested set reads.

use super::version::Version;
use crate::manifest::{Concern, embedded, values_differences};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// Words in the keys of Helm values that decide what Redis keeps.
const DECISIVE: [&str; 9] = ["persist", "durab", "append", "aof", "save", "storage", "volume", "sentinel", "architecture"];

/// A changed file, from the top of the repository, with what it says about Redis before and after.
pub(super) struct ChangedFile<'p> {
    pub(super) path: &'p Path,
    pub(super) concerns: [Concern; 2],
}

impl<'p> ChangedFile<'p> {
    pub(super) fn of(path: &'p Path, versions: &[Version; 2]) -> Self {
        Self { path, concerns: versions.each_ref().map(|version| Concern::of(&version.top, path)) }
    }
}

/// Whether one of the sources is the file, holds it, or is within it. What changes of a submodule is its folder.
pub(super) fn reads(sources: &BTreeSet<PathBuf>, file: &Path) -> bool {
    file.ancestors().any(|above| sources.contains(above))
        || sources.range(file.to_owned()..).next().is_some_and(|below| below.starts_with(file))
}

/// One sentence for each file that was passed over. `read` has the sources of all sets that were read, `charts` the charts with a Redis.
pub(super) fn untested(
    files: &[ChangedFile<'_>],
    read: &BTreeSet<PathBuf>,
    charts: &BTreeSet<PathBuf>,
    versions: &[Version; 2],
) -> Vec<String> {
    let of_side = |side: usize| {
        let concerns = || files.iter().map(move |file| &file.concerns[side]);
        let (parts, declared) =
            (concerns().flat_map(|concern| concern.parts.clone()), concerns().flat_map(|concern| concern.declared.clone()));
        Concern { parts: parts.collect(), declared: declared.collect() }
    };
    // What only moved to another file has not changed.
    let all = [of_side(0), of_side(1)];
    let mut untested = Vec::new();
    for ChangedFile { path, concerns } in files {
        let is_moved = || versions.iter().any(|version| !version.top.join(path).exists());
        let other = |side: usize| if is_moved() { &all[1 - side] } else { &concerns[1 - side] };
        let declared = (0..2).flat_map(|side| concerns[side].declared.difference(&other(side).declared));
        let name = path.display();
        let declared = declared.filter(|(object, _)| !versions.iter().any(|version| version.seen.knows(object)));
        untested.extend(declared.map(|(object, _)| {
            format!("{name}: {object} makes a Redis that cannot run here, so its change was not tested; test what it renders with `verify --from`")
        }));
        if reads(read, path) {
            continue;
        }
        if let Some(chart) = charts.iter().find(|chart| has_values_of(chart, path, versions)) {
            untested.push(format!("{name} was not tested: it may hold values of the chart {}; add --values {name}", chart.display()));
        } else if (0..2).any(|side| !concerns[side].parts.is_subset(&other(side).parts)) {
            untested.push(format!(
                "{name} was not tested: it may configure a Redis, but no tested manifests read it; test the result with `verify --from`"
            ));
        }
    }
    untested
}

/// Whether a changed file that the chart does not read changes one of its values.
fn has_values_of(chart: &Path, file: &Path, [before, after]: &[Version; 2]) -> bool {
    if !file.extension().is_some_and(|extension| extension == "yaml" || extension == "yml") {
        return false;
    }
    let differences = values_differences(&before.top.join(file), &after.top.join(file));
    let is_of_another = file.ancestors().any(|folder| after.top.join(folder).join("Chart.yaml").is_file());
    let defaults = fs::read_to_string(after.top.join(chart).join("values.yaml")).ok().and_then(|text| embedded(&text)).unwrap_or_default();
    if file.starts_with(chart) {
        return differences.iter().any(|at| at.split('/').nth(1).is_some_and(|key| defaults.get(key).is_some() || defaults.is_null()));
    }
    let is_decisive = |at: &String| DECISIVE.iter().any(|word| at.to_lowercase().contains(word)) && defaults.pointer(at).is_some();
    !is_of_another && differences.iter().any(is_decisive)
}
