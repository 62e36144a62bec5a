//! Finds the manifest sets of a whole repository that have a Redis, or may have one.

use super::{
    Index, ManifestError, ManifestSet, Roles,
    concern::{is_compose, is_of_tools, mentions_redis},
    files::{self, Tree},
    kustomization::{Kustomization, home},
    load::{kustomizations, rendered_charts},
    release::{chart_of_values, helmfiles_in, is_helmfile, may_declare},
    untested,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// A set that `ManifestSet::load` can read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Found {
    /// A file, a folder, a kustomization or a chart.
    pub path: PathBuf,
    /// The folder or file that holds everything that it is made from.
    pub home: PathBuf,
}

/// A kustomization in a folder of such a name is only for others to build on.
const BASES: [&str; 4] = ["base", "bases", "common", "components"];

/// The kustomizations except for bases, the charts and their environments, the Docker Compose files, and the folders with a Redis or a
/// release in a file of their own. Kustomizations, charts and releases may turn out to have none.
///
/// # Errors
/// A folder or a kustomization cannot be read.
pub fn find(top: &Path) -> Result<Vec<Found>, ManifestError> {
    let tree = files::walk_into(top, |name| !is_of_tools(name))?;
    let (roots, referred) = kustomizations(&tree)?;
    let (mut all, mut inflating) = (Vec::new(), Vec::new());
    for folder in &tree.kustomizations {
        let object = Kustomization::read(folder)?.map(|kustomization| kustomization.object);
        let is_base = folder.strip_prefix(top).unwrap_or(folder).iter().any(|name| BASES.iter().any(|base| name == *base));
        if roots.contains(folder) || !is_base && object.as_ref().is_some_and(|object| object.kind() != "Component") {
            all.push(Found { home: home(folder), path: folder.clone() });
        }
        inflating.extend(object.and_then(|object| object.at("/helmCharts").map(|_| folder.clone())));
    }
    let charts = rendered_charts(&Tree { kustomizations: inflating, charts: tree.charts.clone(), files: Vec::new() })?;
    all.extend(charts.iter().map(|path| Found { path: path.clone(), home: path.clone() }));
    let environments =
        tree.files.iter().filter(|file| chart_of_values(file).is_some_and(|chart| charts.iter().any(|known| known == chart)));
    all.extend(environments.map(|path| Found { path: path.clone(), home: path.clone() }));
    let is_owned = |file: &Path| {
        referred.contains(&files::normal(file)) || files::is_kustomization_file(file) || charts.iter().any(|chart| file.starts_with(chart))
    };
    let mut plain: Vec<PathBuf> = Vec::new();
    let mut declaring: Vec<PathBuf> = helmfiles_in(top, &tree.files);
    for file in tree.files.iter().filter(|file| !is_owned(file) && !is_helmfile(file)) {
        // A file that cannot be read is told where it is tested.
        let Some(text) = files::read_text(file).ok().filter(|text| mentions_redis(text) || may_declare(text) || text.contains("6379"))
        else {
            continue;
        };
        let folder = file.parent().unwrap_or(top);
        let is_alone = folder != top
            && !tree.kustomizations.iter().chain(&charts).any(|other| other.starts_with(folder))
            && !referred.range(files::normal(folder)..).next().is_some_and(|other| other.starts_with(files::normal(folder)));
        let has_redis = || {
            ManifestSet::parse(&text, file).map_or(text.contains("kind:") && mentions_redis(&text), |set| {
                let index = Index::of(&set);
                let roles = Roles::of_index(&index);
                !roles.redis.is_empty() || !untested::of_operators(&set).is_empty() || !untested::unknown_servers(&index, &roles).is_empty()
            })
        };
        // Docker Compose reads it with the file beside it.
        let is_override = file.file_stem().is_some_and(|name| name.to_string_lossy().ends_with(".override"));
        match is_compose(&text) {
            true if is_override || !mentions_redis(&text) => {}
            true => plain.push(file.clone()),
            false if has_redis() => plain.push(if is_alone { folder.to_owned() } else { file.clone() }),
            false if may_declare(&text) => declaring.push(if is_alone { folder.to_owned() } else { file.clone() }),
            false => {}
        }
    }
    let with_redis: BTreeSet<PathBuf> = plain.iter().cloned().collect();
    plain.append(&mut declaring);
    plain.sort();
    // A folder comes with all below it, except for hidden folders and Compose files.
    let folders = plain.clone();
    let is_within = |path: &Path, above: &Path| {
        let is_hidden = |below: &Path| below.iter().any(|name| name.to_string_lossy().starts_with('.'));
        path != above && path.is_dir() && path.strip_prefix(above).is_ok_and(|below| !is_hidden(below))
    };
    plain.dedup();
    plain.retain(|path| !folders.iter().any(|above| is_within(path, above)));
    // They name objects and files that may lie anywhere.
    let home = |path: &PathBuf| {
        if with_redis.range(path.clone()..).next().is_some_and(|below| below.starts_with(path)) { top.to_owned() } else { path.clone() }
    };
    all.extend(plain.into_iter().map(|path| Found { home: home(&path), path }));
    all.sort();
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    const REDIS: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: redis}\nspec: {containers: [{name: redis, image: 'redis:7'}]}\n";
    const WEB: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {containers: [{name: web, image: 'nginx:1'}]}\n";

    fn found(files: &[(&str, &str)]) -> Vec<String> {
        let folder = tempfile::tempdir().expect("a folder");
        for (name, text) in files {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().expect("a folder")).expect("made");
            fs::write(path, text).expect("written");
        }
        let all = find(folder.path()).expect("sets");
        all.iter().map(|found| found.path.strip_prefix(folder.path()).expect("below").display().to_string()).collect()
    }

    #[test]
    fn a_folder_with_a_redis_is_a_set_with_all_below_it() {
        assert_eq!(found(&[("a/redis.yaml", REDIS), ("a/b/redis.yaml", REDIS), ("web/web.yaml", WEB)]), ["a"]);
    }

    #[test]
    fn a_redis_beside_other_sets_is_one_by_itself() {
        let overlay = "resources: [../../base]\n";
        let files = [("redis.yaml", REDIS), ("k8s/base/kustomization.yaml", "resources: [redis.yaml]\n"), ("k8s/base/redis.yaml", REDIS)];
        let overlays =
            [("k8s/overlays/a/kustomization.yaml", overlay), ("k8s/overlays/b/kustomization.yaml", overlay), ("k8s/cache.yaml", REDIS)];
        let expected = ["k8s/cache.yaml", "k8s/overlays/a", "k8s/overlays/b", "redis.yaml"];
        assert_eq!(found(&[files, overlays].concat()), expected);
    }

    #[test]
    fn overlays_in_the_middle_hidden_folders_and_unlisted_files_are_sets() {
        let files = [
            ("kustomization.yaml", "resources: [dev]\n"),
            ("dev/kustomization.yaml", "resources: [../prod]\n"),
            ("prod/kustomization.yaml", "resources: [../base]\n"),
            ("base/kustomization.yaml", "resources: [r.yaml]\n"),
            ("base/r.yaml", REDIS),
            ("redis/r.yaml", REDIS),
            ("redis/.old/r.yaml", REDIS),
            (".k8s/r.yaml", REDIS),
            (".github/r.yaml", REDIS),
            ("config/services.yaml", "services:\n  Redis:\n    class: Redis\n"),
        ];
        assert_eq!(found(&files), ["", ".k8s", "dev", "prod", "redis", "redis/.old"]);
    }

    #[test]
    fn charts_and_compose_files_are_sets() {
        let files = [
            ("chart/Chart.yaml", "name: redis\nversion: 1.0.0\n"),
            ("chart/templates/redis.yaml", "name: {{ .Release.Name }}\nimage: redis:7\n"),
            ("docker-compose.yml", "services:\n  redis:\n    image: redis:7\n"),
        ];
        assert_eq!(found(&files), ["chart", "docker-compose.yml"]);
    }
}
