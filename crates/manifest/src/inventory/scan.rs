//! Reads a directory tree once and sorts its files into candidates.
//!
//! A candidate is something that may be a deployment: a kustomization, a chart, a Compose project
//! or a group of plain files. A plain file has manifests that are applied as they are, without
//! kustomize or Helm. Nothing is rendered here.

use super::{
    CandidateKind, DeploymentCandidate,
    candidate::CandidateRole,
    is_one_deployment,
    plain::{self, PlainFile},
    projects,
    rendered::RenderedPaths,
    unused_values,
    walk::walk,
};
use crate::{
    LoadOptions, ManifestError, ManifestSet, Object, Remark,
    object::{files, files::FolderListing, yaml},
    redis::redis_content::is_compose,
    render::{
        compose,
        plan::{RenderPlan, plan_for_chart},
        release::{
            ReleaseDeclaration, helmfiles_in, is_helmfile, is_values_file, may_declare_release,
        },
        sources::find_releases,
    },
};
use redis_conformance_base::root::{BaseFolder, Under as _};
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    path::{Path, PathBuf},
};

/// The candidates below one path, and notes on the files that are not part of any.
#[derive(Default)]
pub(super) struct Scan {
    pub(super) candidates: Vec<DeploymentCandidate>,
    /// The objects of the plain files, kept so that no file is parsed twice.
    pub(super) parsed_files: BTreeMap<PathBuf, ManifestSet>,
    /// The files that declare a release from another path of the tree, and the folders above them.
    /// Candidates at these paths are loaded before the candidates that they may install.
    pub(super) declaring_paths: BTreeSet<PathBuf>,
    /// The errors of files that cannot be read but have nothing to do with Redis.
    pub(super) skipped_file_errors: Vec<String>,
    /// Notes for the user on anything else that was skipped, such as a patch that no kustomization
    /// lists.
    pub(super) remarks: Vec<Remark>,
    /// The files that seem to hold Helm values, but that no release, kustomization or chart reads.
    pub(super) unused_values: Vec<PathBuf>,
    /// Whether the user named the only candidate. Its errors are then always reported.
    pub(super) is_named_by_user: bool,
    counts: FileCounts,
}

impl Scan {
    /// Scans one path of a command line, or several paths that form one deployment.
    pub(super) fn for_arguments(
        paths: &[PathBuf],
        options: &LoadOptions,
    ) -> Result<Self, ManifestError> {
        match paths {
            [path] => {
                let allow_whole_folder = true;
                Self::for_path(path, allow_whole_folder, options)
            }
            _ => Ok(Self::with_named_candidate(DeploymentCandidate::from_paths(paths, options))),
        }
    }

    /// Scans a file or a folder.
    ///
    /// `allow_whole_folder` is true for a path that the user named. The folder itself then becomes
    /// a candidate if all of its objects can be applied together. It is false for the search of a
    /// whole repository.
    pub(super) fn for_path(
        path: &Path,
        allow_whole_folder: bool,
        options: &LoadOptions,
    ) -> Result<Self, ManifestError> {
        let base_folder = options.root();
        if is_one_deployment(path, base_folder) {
            return Ok(Self::for_single_deployment(path, options));
        }

        let is_repository_search = !allow_whole_folder;
        let is_repository_root =
            is_repository_search || path.join(".git").under(base_folder).exists();
        let walked = walk(path, is_repository_root, base_folder)?;
        let tree = &walked.listing;
        // The rendered paths are those that kustomize or Helm reads.
        let rendered_paths = RenderedPaths::read(path, tree, &options.trust);
        let SortedFiles { compose_files, mut plain_files, releases, release_inputs } =
            SortedFiles::read(path, tree, &walked.ignored, &rendered_paths, options);

        let counts = FileCounts {
            files: tree.files.len(),
            kustomizations: tree.kustomizations.len(),
            charts: rendered_paths.standalone_charts.len(),
            compose_files: compose_files.len(),
        };
        let mut scan = Self { counts, ..Self::default() };
        scan.unused_values =
            unused_values::find_unused(&tree.files, &rendered_paths, &release_inputs, base_folder);
        scan.remove_unlisted_patches(&mut plain_files);
        scan.skipped_file_errors = plain::remove_unrelated(&mut plain_files);

        scan.candidates = rendered_paths.candidates(path, &options.charts, base_folder);
        let is_merged =
            allow_whole_folder && scan.try_merge_plain_files(path, &plain_files, base_folder)?;
        if !is_merged {
            // With `app/compose.yaml` and `app/k8s/redis.yaml`, the name `app` would stand for the
            // Compose project too. The plain files are then named after `app/k8s`.
            let needs_narrower_name =
                !compose_files.is_empty() && plain::is_redis_in_one_entry(path, &plain_files);
            let may_use_folder = allow_whole_folder && !needs_narrower_name;
            scan.candidates.extend(plain::candidates(
                path,
                &plain_files,
                &rendered_paths,
                may_use_folder,
            ));
        }
        scan.mark_declared_candidates(&releases);
        scan.candidates.extend(projects::candidates(&compose_files, &options.trust));
        scan.add_unreadable_folders(&walked.unreadable_folders, &compose_files, options);

        // The option `--with` adds manifests from elsewhere, and the Redis may be in those. So a
        // folder whose plain files have no Redis is still loaded.
        let may_get_redis = !options.charts.with.is_empty() && !plain_files.is_empty();
        if allow_whole_folder && scan.candidates.is_empty() && may_get_redis {
            return Ok(Self::with_named_candidate(DeploymentCandidate::from_path(path, options)));
        }

        scan.parsed_files = plain_files.into_iter().filter_map(PlainFile::into_parsed).collect();
        Ok(scan)
    }

    fn with_named_candidate(candidate: DeploymentCandidate) -> Self {
        Self { candidates: vec![candidate], is_named_by_user: true, ..Self::default() }
    }

    /// Scans a path that is one deployment. Only a chart is searched, for unused values files.
    fn for_single_deployment(path: &Path, options: &LoadOptions) -> Self {
        let base_folder = options.root();
        let mut scan = Self::with_named_candidate(DeploymentCandidate::from_path(path, options));

        let is_repository_root = false;
        // Errors are ignored here: loading the chart reports the files that it cannot read.
        if path.join("Chart.yaml").under(base_folder).is_file()
            && let Ok(walked) = walk(path, is_repository_root, base_folder)
        {
            let tree = &walked.listing;
            let rendered_paths = RenderedPaths::read(path, tree, &options.trust);
            scan.unused_values = unused_values::find_unused(
                &tree.files,
                &rendered_paths,
                &BTreeSet::new(),
                base_folder,
            );
        }
        scan
    }

    /// Removes the files that only patch a Redis, and adds a remark for each. An example is a
    /// Deployment with a Redis image but no selector or pod labels. Such a file is among the plain
    /// files because no kustomization lists it.
    fn remove_unlisted_patches(&mut self, plain_files: &mut Vec<PlainFile>) {
        for patch in plain_files.extract_if(.., |file| file.is_patch() && file.has_redis()) {
            self.remarks.push(Remark::from(format!(
                "skipped {}: without a selector it is a patch, and no kustomization lists it",
                files::normalize_path(&patch.path).display()
            )));
        }
    }

    /// Merges the plain files into the only kustomization or chart, so that `scanned_folder` is one
    /// candidate. For example, `deploy/secret.yaml` is then loaded together with the chart in
    /// `deploy/redis/`.
    ///
    /// Returns `false`, and changes nothing, if that is not possible or the files have a Redis of
    /// their own.
    fn try_merge_plain_files(
        &mut self,
        scanned_folder: &Path,
        plain_files: &[PlainFile],
        base_folder: &BaseFolder,
    ) -> Result<bool, ManifestError> {
        // A standalone candidate is one that no other candidate applies. There must be exactly one.
        let mut standalone = self
            .candidates
            .iter_mut()
            .filter(|candidate| candidate.role == CandidateRole::Standalone);
        let (Some(candidate), None) = (standalone.next(), standalone.next()) else {
            return Ok(false);
        };
        let candidate_folder = candidate.path().to_owned();

        let extra_files: Vec<PathBuf> = plain_files
            .iter()
            .filter(|file| {
                !file.path.starts_with(&candidate_folder)
                    && !plain::is_example(scanned_folder, &file.path)
            })
            .map(|file| file.path.clone())
            .collect();
        if !candidate_folder.under(base_folder).is_dir() || extra_files.is_empty() {
            return Ok(false);
        }

        // After a merge, the plain files get no candidates of their own. That would lose a file
        // such as `examples/release.yaml`, which deploys something and is not merged.
        let is_merged = |file: &PlainFile| extra_files.binary_search(&file.path).is_ok();
        let would_be_lost = |file: &PlainFile| !file.is_supporting() && !is_merged(file);
        if plain_files.iter().any(|file| file.has_redis() || would_be_lost(file)) {
            return Ok(false);
        }

        let mut plan = if candidate.kind == CandidateKind::Chart {
            plan_for_chart(&candidate_folder, base_folder)?
        } else {
            RenderPlan { kustomizations: vec![candidate_folder], ..RenderPlan::default() }
        };
        plan.files.extend(extra_files);
        *candidate = DeploymentCandidate {
            plan: Some(plan),
            ..DeploymentCandidate::new(candidate.kind, scanned_folder)
        };
        Ok(true)
    }

    /// Marks the candidates that are installed by a release which is declared outside of them. For
    /// example, a Flux Kustomization in `clusters/prod.yaml` may install the folder `apps/redis`.
    fn mark_declared_candidates(&mut self, releases: &[ReleaseDeclaration]) {
        let mut installed_paths = BTreeSet::new();
        for release in releases {
            let declaring_file = &release.place.file;
            for path in release.paths() {
                if !declaring_file.starts_with(&path) {
                    installed_paths.insert(path);
                    self.declaring_paths.extend(declaring_file.ancestors().map(Path::to_owned));
                }
            }
        }

        for candidate in &mut self.candidates {
            if candidate.role != CandidateRole::Base && is_installed(candidate, &installed_paths) {
                candidate.role = CandidateRole::Declared;
            }
        }
    }

    /// Adds a candidate for each unreadable folder, because it may hold a Redis.
    ///
    /// A folder that a Compose service mounts, such as `./data`, only gets a remark. It is normal
    /// that such a folder cannot be read, because containers write their data as other users.
    fn add_unreadable_folders(
        &mut self,
        folders: &[PathBuf],
        compose_files: &[PathBuf],
        options: &LoadOptions,
    ) {
        if folders.is_empty() {
            return;
        }
        let mounts: Vec<PathBuf> = compose_files
            .iter()
            .flat_map(|file| compose::mounted_folders(file, &options.trust))
            .collect();

        for folder in folders {
            let path = files::normalize_path(folder);
            if mounts.iter().any(|mount| path.starts_with(mount) || mount.starts_with(&path)) {
                self.remarks.push(Remark::from(format!(
                    "skipped {}: it cannot be read, and a Compose service mounts it",
                    path.display()
                )));
            } else {
                self.candidates.push(DeploymentCandidate::new(CandidateKind::Manifests, folder));
            }
        }
    }

    /// Says what was searched and what was skipped, for a path that has no Redis.
    pub(super) fn describe_search(&self) -> String {
        let searched = if self.is_named_by_user {
            "none of its containers runs one".to_owned()
        } else {
            format!("looked at {}", self.counts.describe())
        };
        let unreadable = match self.skipped_file_errors.first() {
            None => String::new(),
            Some(first) => format!(
                "; {} could not be read, such as {}",
                self.skipped_file_errors.len(),
                first.lines().next().unwrap_or_default()
            ),
        };
        let remark = self.remarks.first().map_or_default(|first| format!("; {}", first.text));
        format!("{searched}{unreadable}{remark}")
    }
}

/// Whether a release installs the candidate itself or, for a standalone candidate that is not a
/// chart, a folder above it.
fn is_installed(candidate: &DeploymentCandidate, installed_paths: &BTreeSet<PathBuf>) -> bool {
    // The ancestors of a relative path end with the empty path, which does not count.
    let is_listed = |path: &Path| !path.as_os_str().is_empty() && installed_paths.contains(path);
    let folder = candidate.normalized_path();

    if candidate.role == CandidateRole::Standalone && candidate.kind != CandidateKind::Chart {
        folder.ancestors().any(is_listed)
    } else {
        is_listed(&folder)
    }
}

/// How much a scan has searched, for the message that it found no Redis.
#[derive(Default)]
struct FileCounts {
    files: usize,
    kustomizations: usize,
    charts: usize,
    compose_files: usize,
}

impl FileCounts {
    /// Returns a text such as `3 YAML or JSON files, 1 chart`.
    fn describe(&self) -> String {
        let mut parts = vec![count_with_noun(self.files, "YAML or JSON file")];
        let optional_parts = [
            (self.kustomizations, "kustomization"),
            (self.charts, "chart"),
            (self.compose_files, "Compose file"),
        ];
        for (count, noun) in optional_parts {
            if count > 0 {
                parts.push(count_with_noun(count, noun));
            }
        }
        parts.join(", ")
    }
}

fn count_with_noun(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// The files of a tree, sorted by how they are deployed.
struct SortedFiles {
    compose_files: Vec<PathBuf>,
    /// The plain manifests and the helmfiles, sorted by path.
    plain_files: Vec<PlainFile>,
    /// The releases that any of the files declares.
    releases: Vec<ReleaseDeclaration>,
    /// The normalized paths that those releases read, and the files of `--values`.
    release_inputs: BTreeSet<PathBuf>,
}

impl SortedFiles {
    /// Reads all files of `tree`. `ignored` has the files that git ignores.
    fn read(
        scanned_folder: &Path,
        tree: &FolderListing,
        ignored: &HashSet<PathBuf>,
        rendered_paths: &RenderedPaths<'_>,
        options: &LoadOptions,
    ) -> Self {
        let scanned_files = files::parallel_map(&tree.files, |path| {
            ScannedFile::read(path, ignored, rendered_paths, options)
        });
        let helmfiles = helmfiles_in(scanned_folder, &tree.files, options.root());

        let mut compose_files = Vec::new();
        let mut plain_files = Vec::new();
        let mut releases = Vec::new();
        for scanned in scanned_files {
            releases.extend(find_releases(&scanned.declarations, &[], options));
            match scanned.class {
                FileClass::Compose(path) => compose_files.push(path),
                FileClass::Plain(file) => plain_files.push(file),
                FileClass::Other => {}
            }
        }
        releases.extend(find_releases(&[], &helmfiles, options));

        // A values file may have any name and a key `services`, so it can look like a Compose file.
        let release_inputs: BTreeSet<PathBuf> = releases
            .iter()
            .flat_map(ReleaseDeclaration::paths)
            .chain(options.charts.values.iter().cloned())
            .map(|path| files::normalize_path(&path))
            .collect();
        compose_files.retain(|path| !release_inputs.contains(&files::normalize_path(path)));

        plain_files.extend(helmfiles.iter().map(|path| PlainFile::for_helmfile(path, options)));
        plain_files.sort_by(|left, right| left.path.cmp(&right.path));
        Self { compose_files, plain_files, releases, release_inputs }
    }
}

/// The result of reading one file of the tree.
struct ScannedFile {
    class: FileClass,
    /// The documents of the file if it may declare a release, otherwise empty.
    declarations: Vec<Object>,
}

impl ScannedFile {
    fn read(
        path: &Path,
        ignored: &HashSet<PathBuf>,
        rendered_paths: &RenderedPaths<'_>,
        options: &LoadOptions,
    ) -> Self {
        let text = files::read_text(path, options.root());
        let declarations = match &text {
            Ok(text) if may_declare_release(text) => {
                yaml::documents(text, &files::normalize_path(path).into())
            }
            _ => Vec::new(),
        };
        let class = classify(path, text, ignored.contains(path), rendered_paths, options);
        Self { class, declarations }
    }
}

enum FileClass {
    Compose(PathBuf),
    Plain(PlainFile),
    /// Not a manifest, ignored by git, or read by kustomize, Helm or helmfile.
    Other,
}

fn classify(
    path: &Path,
    text: Result<String, ManifestError>,
    is_ignored: bool,
    rendered_paths: &RenderedPaths<'_>,
    options: &LoadOptions,
) -> FileClass {
    // A Compose file that is too large or in a wrong encoding is still one, and loading reports it.
    let has_services = |text: &str| is_compose_file(path, text, rendered_paths, options.root());
    let is_compose = match &text {
        Ok(text) => has_services(text),
        Err(_) => files::read_excerpt(path, options.root()).is_ok_and(|it| has_services(&it)),
    };
    if is_compose {
        return if is_ignored { FileClass::Other } else { FileClass::Compose(path.to_owned()) };
    }
    if rendered_paths.is_read_by_kustomize_or_helm(path) || is_helmfile(path) {
        return FileClass::Other;
    }

    // A file that git ignores is never a deployment itself. It is kept if it only adds objects to
    // one, as a `secret.yaml` does.
    match PlainFile::parse(path, text, options) {
        Some(file) if !is_ignored || file.is_supporting() => FileClass::Plain(file),
        _ => FileClass::Other,
    }
}

fn is_compose_file(
    path: &Path,
    text: &str,
    rendered_paths: &RenderedPaths<'_>,
    base_folder: &BaseFolder,
) -> bool {
    let is_compose_by_content = is_compose(text)
        && !rendered_paths.is_read_by_kustomize_or_helm(path)
        && !is_values_file(path, base_folder);
    is_compose_by_content || compose::is_named_for_compose(path, text)
}
