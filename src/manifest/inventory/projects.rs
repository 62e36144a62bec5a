//! Groups Compose files into projects.

use super::Candidate;
use crate::{
    base::{products::mentions_any_server, root::Root, trust::Trust},
    manifest::{
        object::files,
        render::{compose, compose::ServiceNames},
    },
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// Each Compose file of a tree. It is read when its services are first needed.
type Services<'f> = BTreeMap<&'f PathBuf, OnceLock<ServiceNames>>;

/// The projects with a Redis among the Compose files of a tree.
pub(super) fn candidates(found: &[PathBuf], trust: &Trust) -> Vec<Candidate> {
    let root = trust.root();
    let overrides: BTreeSet<PathBuf> =
        found.iter().filter_map(|file| compose::override_of(file, root)).collect();
    let defaults: BTreeSet<&PathBuf> =
        found.iter().filter(|file| compose::has_default_name(file)).collect();
    let services: Services<'_> = found.iter().map(|file| (file, OnceLock::new())).collect();
    let project = |file: &PathBuf| {
        let own = [Some(file.clone()), compose::override_of(file, root)].into_iter().flatten();
        let paths: Vec<PathBuf> = if defaults.contains(file) {
            compose::chosen_by_env(file, trust).unwrap_or_else(|| own.collect())
        } else {
            bases(file, &services, &defaults, root).into_iter().cloned().chain(own).collect()
        };
        let sources = compose::sources(&paths, trust);
        (paths, sources)
    };
    let own: Vec<PathBuf> =
        found.iter().filter(|file| !overrides.contains(*file)).cloned().collect();
    let mut projects = files::on_all_cores(&own, project);
    // A file that `COMPOSE_FILE` names does not run alone as well.
    projects.sort_by_key(|(paths, _)| Reverse(paths.len()));
    let included = projects.iter().flat_map(|(paths, sources)| {
        sources
            .iter()
            .map(|source| files::normal(source))
            .filter(|source| !paths.iter().any(|path| files::normal(path) == *source))
    });
    let included: BTreeSet<PathBuf> = included.collect();
    let names_redis = |file: &PathBuf| {
        files::is_manifest_name(file)
            && files::read_text(file, root)
                .is_ok_and(|text| mentions_any_server(&text) || text.contains("6379"))
    };
    let with_redis = projects.into_iter().filter(|(paths, sources)| {
        sources.iter().any(names_redis) || compose::has_redis_image(paths, trust)
    });
    let candidates = with_redis.map(|(paths, _)| Candidate::of_compose(paths, root));
    let mut names = BTreeSet::new();
    candidates
        .filter(|one| names.insert(one.folder()))
        .filter(|one| compose::has_default_name(one.path()) || !included.contains(&one.folder()))
        .collect()
}

fn names<'s>(services: &'s Services<'_>, file: &PathBuf, root: &Root) -> &'s ServiceNames {
    services[file].get_or_init(|| ServiceNames::of(file, root))
}

fn beside<'f>(fragment: &Path, services: &Services<'f>) -> Vec<&'f PathBuf> {
    services
        .keys()
        .copied()
        .filter(|file| *file != fragment && file.parent() == fragment.parent())
        .collect()
}

/// The files that a fragment is most likely given after: its base, then the only file beside it
/// that defines a service which the base lacks.
fn bases<'f>(
    fragment: &PathBuf,
    services: &Services<'f>,
    defaults: &BTreeSet<&'f PathBuf>,
    root: &Root,
) -> Vec<&'f PathBuf> {
    let changed = &names(services, fragment, root).changed;
    let is_variant_of = |base: &PathBuf| {
        base.parent() == fragment.parent()
            && defaults.contains(base)
            && compose::only_changes(fragment, base, root)
    };
    let mut bases = Vec::from_iter(
        base_of(fragment, services, defaults, root)
            .filter(|base| !changed.is_empty() || is_variant_of(base)),
    );
    for service in changed {
        let defines = |file: &PathBuf| names(services, file, root).defined.contains(service);
        if !bases.iter().any(|base| defines(base) || names(services, base, root).includes) {
            let mut defining = beside(fragment, services).into_iter().filter(|file| defines(file));
            bases.extend(defining.next().filter(|_| defining.next().is_none()));
        }
    }
    bases
}

/// The nearest default file. Before one in a folder above comes a complete file beside the fragment
/// that has one of its services.
fn base_of<'f>(
    fragment: &PathBuf,
    services: &Services<'f>,
    defaults: &BTreeSet<&'f PathBuf>,
    root: &Root,
) -> Option<&'f PathBuf> {
    let default_in =
        |folder: &Path| defaults.iter().copied().find(|file| file.parent() == Some(folder));
    let fits = |base: &ServiceNames| {
        base.changed.is_empty()
            && (base.includes
                || !base.defined.is_disjoint(&names(services, fragment, root).changed))
    };
    let beside = beside(fragment, services);
    let complete = || beside.iter().copied().find(|file| fits(names(services, file, root)));
    let mut folders = fragment.ancestors().skip(1);
    let overridden = fragment
        .file_name()
        .map(|name| fragment.with_file_name(name.to_string_lossy().replace(".override", "")));
    let overridden = beside.iter().copied().find(|file| Some(*file) == overridden.as_ref());
    overridden
        .or_else(|| folders.next().and_then(default_in))
        .or_else(complete)
        .or_else(|| folders.find_map(default_in))
}

/// The paths of a command line, with Compose files merged as by `-f A -f B`. A default file in
/// another folder starts a project of its own.
pub(super) fn merged(paths: &[PathBuf], root: &Root) -> Vec<Vec<PathBuf>> {
    let (mut groups, mut project) = (Vec::<Vec<PathBuf>>::new(), None::<usize>);
    for path in paths {
        if paths.len() == 1 || !compose::is_compose_file(path, root) {
            groups.push(vec![path.clone()]);
            continue;
        }
        let is_beside =
            |first: &PathBuf| files::normal(first).parent() == files::normal(path).parent();
        match project
            .filter(|index| !compose::has_default_name(path) || is_beside(&groups[*index][0]))
        {
            Some(index) => groups[index].push(path.clone()),
            None => {
                project = Some(groups.len());
                groups.push(vec![path.clone()]);
            }
        }
    }
    groups
}
