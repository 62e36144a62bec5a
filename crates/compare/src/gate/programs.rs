//! Finds the files of the programs under `images:` in the config file, which run in place of
//! images.
//!
//! A program sees its folder in its pod, so an edit of any file there may change what it does.

use super::{
    digest::{digest, size_and_mtime},
    inputs::{FileDigests, is_executable},
    used_files::has_shebang,
    version::VersionCheckout,
};
use redis_conformance_base::{root::BaseFolder, text};
use redis_conformance_images::Programs;
use redis_conformance_manifest::{ManifestSet, inputs::files_below, is_manifest_name};
use redis_conformance_plan::config_file::Config;
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// Extensions of the files beside a program that are seldom a part of it.
const NON_CODE_EXTENSIONS: [&str; 2] = ["md", "feature"];

/// The programs of one version.
pub(super) struct ImagePrograms(Vec<ImageProgram>);

#[derive(Hash)]
struct ImageProgram {
    /// The key under `images:`.
    pattern: String,
    /// The files of the repository that it sees in its pod.
    files: FileDigests,
    /// The size and modification time of a program that is not in the repository.
    installed: Option<(u64, i64)>,
}

impl ImagePrograms {
    pub(super) fn read(config: &Config, version: &VersionCheckout, config_file: &Path) -> Self {
        let mut programs = Vec::new();
        for (pattern, program) in &config.images {
            let path = real_path(program, version);
            // A program that needs trust runs from the base's copy in both versions.
            let tops = [&version.repository_top, &version.repository_top_of_base];
            let top = tops.into_iter().find(|top| path.starts_with(top));

            let mut files = top.map_or_default(|top| digests_below(visible_folder(&path), top));
            // `gate` writes the paths of its temporary folders into the copy of the config file.
            // With that file, the digest would be another one in each run.
            files.retain(|file, _| file.file_name() != config_file.file_name());
            let installed = if top.is_some() { None } else { size_and_mtime(&path) };
            programs.push(ImageProgram { pattern: pattern.clone(), files, installed });
        }
        Self(programs)
    }

    /// Returns a digest of all programs and of every file that they see, for the cache.
    pub(super) fn digest(&self) -> String {
        digest(&self.0)
    }

    /// Whether the programs of the `other` version have the same code.
    pub(super) fn has_same_code(&self, other: &Self) -> bool {
        self.code().eq(other.code())
    }

    fn code(&self) -> impl Iterator<Item = (&PathBuf, &String)> {
        self.0.iter().flat_map(|program| &program.files).filter(|(file, _)| may_be_code(file))
    }

    /// Whether a program of the repository runs in place of this image.
    pub(super) fn has_code_for(&self, image: &str) -> bool {
        let program = self.0.iter().find(|program| program.replaces(image));
        program.is_some_and(|program| !program.files.is_empty())
    }

    /// Returns the code of the programs that run for the workloads of these objects.
    pub(super) fn code_for(&self, objects: &ManifestSet) -> FileDigests {
        let mut code = FileDigests::new();
        for program in self.0.iter().filter(|program| program.runs_in(objects)) {
            code.extend(program.files.clone());
        }
        code.retain(|file, _| may_be_code(file));
        code
    }
}

impl ImageProgram {
    fn replaces(&self, image: &str) -> bool {
        Programs::is_configured(&BTreeMap::from([(self.pattern.clone(), PathBuf::new())]), image)
    }

    fn runs_in(&self, objects: &ManifestSet) -> bool {
        objects
            .workloads()
            .flat_map(|workload| workload.containers())
            .filter_map(|container| container.json["image"].as_str())
            .any(|image| self.replaces(image))
    }
}

/// Whether a file beside a program may be a part of it. Prose is not, nor are the files of git and
/// its hosts, such as `.gitignore` and `.github/`.
pub(super) fn may_be_code(file: &Path) -> bool {
    let is_prose = file
        .extension()
        .is_some_and(|extension| NON_CODE_EXTENSIONS.iter().any(|other| extension == *other));
    let is_of_git = file.iter().any(|name| name.to_string_lossy().starts_with(".git"));
    !is_prose && !is_of_git
}

/// Whether the change's version of a program would reach beyond its pod. `program` is an entry of
/// `config_file`, as it is written there. `is_local` says that the pods need no image.
pub(super) fn needs_trust(
    program: &str,
    config_file: &Path,
    [base, change]: &[VersionCheckout; 2],
    is_local: bool,
) -> bool {
    let path = config_file.with_file_name(program);
    let is_in_repository = program.contains('/') && change.trust.is_inside_repository(&path);
    if !is_in_repository || Programs::is_server(Path::new(program)) {
        return true;
    }

    let file = change.working_folder.join(&path);
    if !has_shebang(&file) {
        // For a cluster, `ldd` loads a binary on this machine to find the libraries for its image.
        return !is_local;
    }

    // A pod gets the virtual environment of Python that the first line of its script names.
    let interpreter = interpreter_of(&file);
    let is_in_environment = interpreter.is_absolute()
        && interpreter.ancestors().any(|folder| folder.join("pyvenv.cfg").is_file());
    is_in_environment && interpreter != interpreter_of(&base.working_folder.join(&path))
}

/// Whether the change edits a program of `config_file`, or the code in its folder.
pub(super) fn is_edited(
    program: &str,
    config_file: &Path,
    versions: &[VersionCheckout; 2],
) -> bool {
    if !program.contains('/') {
        return false;
    }

    let [old, new] = versions.each_ref().map(|version| {
        let path = version.path_in_repository(&config_file.with_file_name(program))?;
        let top = &version.repository_top;
        let file = top.join(path);
        // The image that a cluster gets for a binary has no other file of its folder.
        let sees_folder = has_shebang(&file) || Programs::is_server(&file);
        let mut code =
            digests_below(if sees_folder { file.parent()? } else { file.as_path() }, top);
        code.retain(|file, _| may_be_code(file) && !is_manifest_name(file));
        Some(code)
    });
    old != new
}

/// Returns the path of a program on this machine, with its links followed. It is empty if there is
/// no such program, which the run reports.
fn real_path(program: &Path, version: &VersionCheckout) -> PathBuf {
    let is_bare_name = program.components().count() == 1;
    if is_bare_name {
        which::which(program).unwrap_or_default()
    } else {
        version.working_folder.join(program).canonicalize().unwrap_or_default()
    }
}

/// Returns the folder that a program sees in its pod: its own, or the one above `bin` or `sbin`.
fn visible_folder(program: &Path) -> &Path {
    let folder = program.parent().unwrap_or(program);
    match folder.parent() {
        Some(above) if folder.ends_with("bin") || folder.ends_with("sbin") => above,
        _ => folder,
    }
}

/// Returns the digest of each file and link at or below a path of the copy at `top`.
fn digests_below(folder: &Path, top: &Path) -> FileDigests {
    let mut digests = FileDigests::new();
    for file in files_below(folder, BaseFolder::CURRENT) {
        let content = match fs::read_link(&file) {
            Ok(target) => digest(target),
            Err(_) => digest((fs::read(&file).ok(), is_executable(&file))),
        };
        if let Ok(path) = file.strip_prefix(top) {
            digests.insert(path.to_owned(), content);
        }
    }
    digests
}

/// Returns the program in the `#!` line. The path is empty if the file is no script.
fn interpreter_of(file: &Path) -> PathBuf {
    let content = text::read_searchable(file);
    let after_mark = content.strip_prefix("#!").unwrap_or_default();
    after_mark.split_whitespace().next().unwrap_or_default().into()
}
