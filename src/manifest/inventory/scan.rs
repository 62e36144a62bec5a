//! Reads a tree once and sorts its files into candidates. It renders nothing.

use super::{
    Candidate, Kind,
    candidate::Role,
    is_one_deployment,
    plain::{self, File},
    projects,
    rendered::Rendered,
    unused_values,
    walk::{Walk, walk},
};
use crate::{
    base::root::{Root, Under as _},
    manifest::{
        LoadOptions, ManifestError, ManifestSet,
        object::{files, yaml},
        redis::concern::is_compose,
        render::{
            compose,
            plan::{Plan, of_chart},
            release::{Declared, helmfiles_in, is_helmfile, is_values_file, may_declare},
            sources::declared,
        },
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

#[derive(Default)]
pub(super) struct Scan {
    pub(super) candidates: Vec<Candidate>,
    /// The objects of plain files, so that none is parsed twice.
    pub(super) parsed: BTreeMap<PathBuf, ManifestSet>,
    /// The files that declare a release from another path of the tree, and the folders above them.
    pub(super) declaring: BTreeSet<PathBuf>,
    /// Why files that have nothing to do with Redis cannot be read.
    pub(super) skipped: Vec<String>,
    /// What else was passed over, and why.
    pub(super) remarks: Vec<String>,
    /// The files that seem to hold values, and that no release, kustomization or chart reads.
    pub(super) values: Vec<PathBuf>,
    /// The user named the one candidate, so its errors are theirs to see.
    pub(super) is_named: bool,
    /// How many files, kustomizations, charts and Compose files there are.
    counts: [usize; 4],
}

/// What a file turned out to be.
enum Read {
    Compose(PathBuf),
    Plain(File),
    Other,
}

impl Scan {
    /// One path of a command line, or several that are one deployment.
    pub(super) fn of_given(
        paths: &[PathBuf],
        options: &LoadOptions,
    ) -> Result<Self, ManifestError> {
        match paths {
            [path] => Self::of(path, true, options),
            _ => Ok(Self::of_one(Candidate::of_paths(paths, options))),
        }
    }

    fn of_one(candidate: Candidate) -> Self {
        Self { candidates: vec![candidate], is_named: true, ..Self::default() }
    }

    /// With `is_whole`, the folder itself is a candidate if all its objects can be applied
    /// together.
    pub(super) fn of(
        top: &Path,
        is_whole: bool,
        options: &LoadOptions,
    ) -> Result<Self, ManifestError> {
        let root = options.root();
        if is_one_deployment(top, root) {
            let mut scan = Self::of_one(Candidate::named(top, options));
            // Loading the chart reports the files that it needs and cannot read.
            if top.join("Chart.yaml").under(root).is_file()
                && let Ok(Walk { tree, .. }) = walk(top, false, root)
            {
                scan.values = unused_values::among(
                    &tree.files,
                    &Rendered::of(top, &tree, &options.trust),
                    &BTreeSet::new(),
                    root,
                );
            }
            return Ok(scan);
        }
        let Walk { tree, ignored, closed } =
            walk(top, !is_whole || top.join(".git").under(root).exists(), root)?;
        let rendered = Rendered::of(top, &tree, &options.trust);
        let read = |path: &PathBuf| {
            let text = files::read_text(path, root);
            let declaring = text.as_ref().ok().filter(|text| may_declare(text));
            let objects = declaring
                .map(|text| yaml::documents(text, &files::normal(path).into()))
                .unwrap_or_default();
            let read = match text {
                Ok(text)
                    if is_compose(&text) && !rendered.owns(path) && !is_values_file(path, root)
                        || compose::is_named_for_compose(path, &text) =>
                {
                    if ignored.contains(path) {
                        Read::Other
                    } else {
                        Read::Compose(path.clone())
                    }
                }
                _ if rendered.owns(path) || is_helmfile(path) => Read::Other,
                text => File::of(path, text, options)
                    .filter(|file| !ignored.contains(path) || file.is_bystander())
                    .map_or(Read::Other, Read::Plain),
            };
            (read, objects)
        };
        let (mut projects, mut plain, mut declaring) = (Vec::new(), Vec::new(), Vec::new());
        for (read, objects) in files::on_all_cores(&tree.files, read) {
            declaring.push(objects);
            match read {
                Read::Compose(path) => projects.push(path),
                Read::Plain(file) => plain.push(file),
                Read::Other => {}
            }
        }
        let helmfiles = helmfiles_in(top, &tree.files, root);
        let releases: Vec<Declared> = declaring
            .iter()
            .flat_map(|objects| declared(objects, &[], options))
            .chain(declared(&[], &helmfiles, options))
            .collect();
        // Values for a chart may have any name, and a key `services`.
        let values =
            releases.iter().flat_map(Declared::paths).chain(options.charts.values.iter().cloned());
        let values: BTreeSet<PathBuf> = values.map(|path| files::normal(&path)).collect();
        projects.retain(|path| !values.contains(&files::normal(path)));
        plain.extend(helmfiles.iter().map(|path| File::of_helmfile(path, options)));
        plain.sort_by(|one, other| one.path.cmp(&other.path));
        let mut scan = Self {
            counts: [
                tree.files.len(),
                tree.kustomizations.len(),
                rendered.charts.len(),
                projects.len(),
            ],
            ..Self::default()
        };
        scan.values = unused_values::among(&tree.files, &rendered, &values, root);
        let patches = plain
            .extract_if(.., |file| file.is_patch() && file.has_redis())
            .map(|file| files::normal(&file.path));
        scan.remarks.extend(patches.map(|file| {
            format!(
                "skipped {}: without a selector it is a patch, and no kustomization lists it",
                file.display()
            )
        }));
        scan.skipped = plain::remove_unrelated(&mut plain);
        scan.candidates = rendered.candidates(top, &options.charts, root);
        if !(is_whole && scan.merge(top, &plain, root)?) {
            // Beside Compose files, the name of the folder stands for those too.
            let has_own_name = !projects.is_empty() && plain::is_in_one_part(top, &plain);
            scan.candidates.extend(plain::candidates(
                top,
                &plain,
                &rendered,
                is_whole && !has_own_name,
            ));
        }
        scan.defer(&releases);
        scan.candidates.extend(projects::candidates(&projects, &options.trust));
        scan.add_closed(closed, &projects, options);
        if is_whole
            && scan.candidates.is_empty()
            && !options.charts.with.is_empty()
            && !plain.is_empty()
        {
            return Ok(Self::of_one(Candidate::named(top, options)));
        }
        scan.parsed = plain.into_iter().filter_map(File::into_parsed).collect();
        Ok(scan)
    }

    /// A folder that cannot be read may hold a Redis, unless a Compose service mounts it:
    /// containers write their data as other users.
    fn add_closed(&mut self, closed: Vec<PathBuf>, projects: &[PathBuf], options: &LoadOptions) {
        let mounted: Vec<PathBuf> = projects
            .iter()
            .filter(|_| !closed.is_empty())
            .flat_map(|file| compose::mounted_folders(file, &options.trust))
            .collect();
        for folder in closed {
            let normal = files::normal(&folder);
            if mounted
                .iter()
                .any(|mounted| normal.starts_with(mounted) || mounted.starts_with(&normal))
            {
                self.remarks.push(format!(
                    "skipped {}: it cannot be read, and a Compose service mounts it",
                    normal.display()
                ));
            } else {
                self.candidates.push(Candidate::of(Kind::Manifests, &folder));
            }
        }
    }

    /// Makes one candidate of the only kustomization or chart and the files beside it, unless those
    /// have a Redis of their own.
    fn merge(&mut self, top: &Path, plain: &[File], root: &Root) -> Result<bool, ManifestError> {
        let mut own = self.candidates.iter_mut().filter(|candidate| candidate.role == Role::Own);
        let (Some(only), None) = (own.next(), own.next()) else { return Ok(false) };
        let folder = only.path().to_owned();
        let beside = plain
            .iter()
            .filter(|file| !file.path.starts_with(&folder) && !plain::is_example(top, &file.path));
        let beside: Vec<PathBuf> = beside.map(|file| file.path.clone()).collect();
        let is_left_out =
            |file: &File| !file.is_bystander() && beside.binary_search(&file.path).is_err();
        if !folder.under(root).is_dir()
            || beside.is_empty()
            || plain.iter().any(|file| file.has_redis() || is_left_out(file))
        {
            return Ok(false);
        }
        let mut plan = if only.kind == Kind::Chart {
            of_chart(&folder, root)?
        } else {
            Plan { kustomizations: vec![folder], ..Plan::default() }
        };
        plan.files.extend(beside);
        *only = Candidate { plan: Some(plan), ..Candidate::of(only.kind, top) };
        Ok(true)
    }

    /// Marks the candidates that a release in another place installs.
    fn defer(&mut self, releases: &[Declared]) {
        let targets = releases.iter().flat_map(|release| {
            release.paths().into_iter().map(|path| (path, &release.place.file))
        });
        let (targets, files): (BTreeSet<PathBuf>, Vec<_>) =
            targets.filter(|(path, file)| !file.starts_with(path)).unzip();
        self.declaring =
            files.iter().flat_map(|file| file.ancestors()).map(Path::to_owned).collect();
        let is_target = |path: &Path| !path.as_os_str().is_empty() && targets.contains(path);
        for candidate in self.candidates.iter_mut().filter(|candidate| candidate.role != Role::Base)
        {
            let folder = candidate.folder();
            if is_target(&folder)
                || candidate.role == Role::Own
                    && candidate.kind != Kind::Chart
                    && folder.ancestors().any(is_target)
            {
                candidate.role = Role::Declared;
            }
        }
    }

    /// One sentence for a path without a Redis.
    pub(super) fn without_redis(&self, name: &str) -> String {
        let counts = self
            .counts
            .iter()
            .zip(["YAML or JSON file", "kustomization", "chart", "Compose file"])
            .enumerate();
        let counts = counts.filter(|(index, (count, _))| *index == 0 || **count > 0);
        let counts: Vec<String> = counts
            .map(|(_, (count, what))| {
                format!("{count} {what}{}", if *count == 1 { "" } else { "s" })
            })
            .collect();
        let looked = if self.is_named {
            "none of its containers runs one".to_owned()
        } else {
            format!("looked at {}", counts.join(", "))
        };
        let unread = match self.skipped.as_slice() {
            [] => String::new(),
            [first, ..] => format!(
                "; {} could not be read, such as {}",
                self.skipped.len(),
                first.lines().next().unwrap_or_default()
            ),
        };
        let remark = self.remarks.first().map(|first| format!("; {first}")).unwrap_or_default();
        format!("no Redis in {name}: {looked}{unread}{remark}")
    }
}
