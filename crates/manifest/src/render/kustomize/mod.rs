//! Renders a kustomization with kustomize, and reports kustomize's own message if that fails.
//!
//! This module does not interpret the kustomization. It builds a temporary wrapper or a copy that
//! asks for origin annotations, so that each object can be traced to its source file.

mod copy;
pub(super) mod secrets;

use super::{
    error_redactor::ErrorRedactor,
    hosts,
    hosts::RequestFailure,
    ignore::is_missing_and_ignored,
    kustomization::Kustomization,
    origin::{FileNamer, Origins},
    program,
    program::RendererOutput,
};
use crate::{
    ManifestError, ManifestSet, Place,
    object::{files, json::list},
};
use redis_conformance_base::{
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use serde_json::json;
use std::{
    collections::BTreeMap,
    hash::{BuildHasher, Hasher, RandomState},
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// The file that replaces `helmCharts` in the copy of a kustomization.
pub(crate) const RENDERED_CHARTS: &str = "helm-charts.rendered.yaml";

/// Parts of kustomize's messages that show that it could not fetch a remote resource.
const NETWORK_ERRORS: [&str; 6] =
    ["git fetch", "git cmd", "'git' program", "Get \"http", "HTTP Error", program::TIMED_OUT];

/// Parts of kustomize's messages that show that the build needs further command-line options.
const OPTION_ERRORS: [&str; 3] = ["external plugin", "plugin root", "security;"];

/// A kustomization to build, and how to build it.
#[derive(Debug)]
pub(crate) struct KustomizeBuild {
    pub(crate) folder: PathBuf,
    /// A changed kustomization to build instead of the folder's own, such as one with the patches
    /// that Flux or Argo CD adds.
    pub(crate) edited: Option<Kustomization>,
    /// Whether a kustomization may read files outside its folder, as it may with Flux.
    pub(crate) is_unrestricted: bool,
    /// Whether secret files are missing, and the build goes on without them.
    pub(crate) lacks_secrets: bool,
    pub(crate) trust: Trust,
}

impl KustomizeBuild {
    pub(crate) fn new(folder: &Path, trust: &Trust) -> Self {
        Self {
            folder: folder.to_owned(),
            edited: None,
            is_unrestricted: false,
            lacks_secrets: false,
            trust: trust.clone(),
        }
    }

    /// Reads the kustomization and all those that it includes.
    pub(crate) fn kustomizations(&self) -> Result<Vec<Kustomization>, ManifestError> {
        Kustomization::read_all_from(&self.folder, self.edited.as_ref(), self.trust.root())
    }

    /// Parses kustomize's output, and gives each object its location in the source files.
    ///
    /// `given_path` is the path that is being loaded. `rendered_in` is the folder to which the
    /// origins in the output are relative.
    pub(crate) fn objects(
        &self,
        given_path: &Path,
        output: &RendererOutput,
        rendered_in: &Path,
        charts: BTreeMap<PathBuf, ManifestSet>,
    ) -> Result<ManifestSet, ManifestError> {
        let root = self.trust.root();
        let file = kustomization_file(&self.folder, root);
        let mut manifest_set = ManifestSet::default();
        for warning in &output.warnings {
            manifest_set.remark(Place::of_file(files::normalize_path(&file)), warning.clone());
        }

        // The user never sees kustomize's output, so its line numbers would mean nothing. Errors
        // and remarks therefore point to the kustomization file as a whole. Objects get their real
        // locations at the end.
        manifest_set.add_file_text(&output.text, &file).map_err(|error| match error {
            ManifestError::NotYaml { words: message, .. }
            | ManifestError::NotAnObject { words: message, .. } => {
                ManifestError::Kustomize { path: file.clone(), words: message.into() }
            }
            other => other,
        })?;
        for place in manifest_set.remark_places_mut() {
            *place = Place::of_file(&*place.file);
        }
        // An object that was generated without one of its files lacks a key, which would look like
        // a mistake in the manifests.
        if self.lacks_secrets {
            manifest_set.objects.retain(|object| !secrets::is_incomplete(object));
        }

        let file_namer = FileNamer::new(given_path, root)?;
        let mut origins = Origins::new(file_namer, self.kustomizations()?, rendered_in);
        for (folder, rendered) in charts {
            origins.add_source(folder.join(RENDERED_CHARTS), rendered.objects);
        }
        for object in &mut manifest_set.objects {
            origins.relocate(object);
        }
        Ok(manifest_set)
    }
}

/// Runs kustomize for a build, through a temporary kustomization outside the user's tree that asks
/// for each object's origin. Returns the output, and the folder to which its origins are relative.
///
/// `charts` has the objects of each kustomization's `helmCharts`, by its absolute folder.
pub(crate) async fn render(
    build: &KustomizeBuild,
    charts: &BTreeMap<PathBuf, ManifestSet>,
) -> Result<(RendererOutput, PathBuf), ManifestError> {
    let root = build.trust.root();
    let folder = build.folder.as_path();
    let kustomizations = build.kustomizations()?;
    let program = KustomizeProgram::find()
        .ok_or_else(|| ManifestError::NoKustomize { path: folder.to_owned() })?;
    let target = folder
        .under(root)
        .canonicalize()
        .map_err(|cause| ManifestError::Unreadable { path: folder.to_owned(), cause })?;
    let wrapper = WrapperKustomization::around(&target).map_err(temp_dir_error)?;

    // If the user's files cannot be built as they are, an edited copy is built. The wrapper then
    // serves only as the temporary folder that holds the copy.
    let needs_edits = !charts.is_empty() || build.lacks_secrets || build.edited.is_some();
    let needs_outside_files =
        || build.is_unrestricted && kustomizations.iter().any(copy::reads_outside);
    if needs_edits || needs_outside_files() {
        let copy_root = wrapper.folder.join("copy");
        let copy = copy::write(&copy_root, &target, build, charts).map_err(temp_dir_error)?;
        return match program.run_if_reachable(&copy, &kustomizations, &build.trust).await? {
            Ok(output) => Ok((output, target)),
            Err(message) => Err(copy_build_error(build, &copy_root, &message)),
        };
    }

    let output =
        match program.run_if_reachable(&wrapper.folder, &kustomizations, &build.trust).await? {
            Ok(output) => output,
            Err(message) => build_without_wrapper(&program, build, &message).await?,
        };
    Ok((output, wrapper.folder.clone()))
}

/// Builds the user's folder itself after the wrapper has failed, so that an error has the message
/// that the user would get. If this build succeeds, its objects have no origins.
async fn build_without_wrapper(
    program: &KustomizeProgram,
    build: &KustomizeBuild,
    wrapper_message: &str,
) -> Result<RendererOutput, ManifestError> {
    let root = build.trust.root();
    let result = program.run(&build.folder, &build.trust).await?;
    let mut output = result.map_err(|message| build_error(&build.folder, &message, root))?;

    let reason = ErrorRedactor::for_kustomization(&build.folder, root).redacted(wrapper_message);
    output.warnings.push(format!("kustomize does not tell where objects come from: {reason}"));
    Ok(output)
}

fn temp_dir_error(cause: io::Error) -> ManifestError {
    ManifestError::Unreadable { path: std::env::temp_dir(), cause }
}

/// Returns the kustomization file in a folder, or the folder itself if it has none.
fn kustomization_file(folder: &Path, root: &BaseFolder) -> PathBuf {
    files::kustomization_in(folder, root).unwrap_or_else(|| folder.to_owned())
}

/// Returns the error for a failed build of the copy in `copy_root`. It names the user's own paths,
/// and hides the secrets in the patches of the edited kustomization.
fn copy_build_error(build: &KustomizeBuild, copy_root: &Path, message: &str) -> ManifestError {
    let patches = build.edited.as_ref().map_or_default(Kustomization::patches);
    let redactor = ErrorRedactor::for_documents(patches.iter().map(|patch| &patch.object.json));
    let message = message.replace(&*copy_root.to_string_lossy(), "");
    build_error(&build.folder, &redactor.redacted(&message).to_string(), build.trust.root())
}

/// Turns kustomize's message into an error. That is [`ManifestError::Kustomize`] for a mistake in
/// the manifests, and [`ManifestError::Release`] if they only fail on this machine and may build
/// where they are deployed.
fn build_error(folder: &Path, message: &str, root: &BaseFolder) -> ManifestError {
    let path = kustomization_file(folder, root);
    let place = Place::of_file(files::normalize_path(&path));
    let redactor = ErrorRedactor::for_kustomization(folder, root);

    if let Some(remedy) = remedy_outside_manifests(message) {
        let words =
            format!("kustomize cannot build it here: {}; {remedy}", redactor.redacted(message));
        return ManifestError::Release { place, words };
    }

    let Some(file) = missing_file(message) else {
        return ManifestError::Kustomize { path, words: redactor.redacted(message) };
    };
    let relative = files::relative(&root.canonicalize(folder), file);
    let problem =
        redactor.redacted(&format!("it needs {}: no such file or directory", relative.display()));
    if is_missing_and_ignored(folder, file, root) {
        let words = format!("{problem}; git ignores that file, so create it first");
        ManifestError::Release { place, words }
    } else {
        let words = format!("{problem}; create it, or correct the entry that names it");
        ManifestError::Kustomize { path, words: words.into() }
    }
}

/// Returns the remedy if kustomize's message blames the network or its own options.
fn remedy_outside_manifests(message: &str) -> Option<&'static str> {
    if NETWORK_ERRORS.iter().any(|error| message.contains(error)) {
        Some("check the network and your login")
    } else if OPTION_ERRORS.iter().any(|error| message.contains(error)) {
        Some("build it with your own options and test the output")
    } else {
        None
    }
}

/// Returns the file that kustomize's message reports as missing, if there is one.
fn missing_file(message: &str) -> Option<&Path> {
    let (_, rest) = message.rsplit_once("evalsymlink failure on '")?;
    let name = rest.split('\'').next()?;
    // If an inline patch is not valid YAML, kustomize tries its text as a file name, and reports
    // that file as missing.
    if name.contains(['\n', ':']) {
        return None;
    }
    let file = Path::new(name);
    (file.is_absolute() && !file.exists()).then_some(file)
}

/// `kubectl kustomize` or `kustomize build`.
///
/// In the results of its methods, the inner error is kustomize's message about a failed build.
struct KustomizeProgram {
    path: PathBuf,
    subcommand: &'static str,
}

impl KustomizeProgram {
    fn find() -> Option<Self> {
        if let Some(path) = kubectl() {
            return Some(Self { path, subcommand: "kustomize" });
        }
        let path = which::which("kustomize").ok()?;
        Some(Self { path, subcommand: "build" })
    }

    /// Builds a folder, unless the host of a remote base of `kustomizations` is unreachable.
    async fn run_if_reachable(
        &self,
        folder: &Path,
        kustomizations: &[Kustomization],
        trust: &Trust,
    ) -> Result<Result<RendererOutput, String>, ManifestError> {
        let Some((url, place)) = kustomizations.iter().find_map(Kustomization::remote_base) else {
            return self.run(folder, trust).await;
        };

        // `request_if_reachable` takes one error as text, so both kinds of error are merged into
        // it.
        let request = async { self.run(folder, trust).await.map_err(|error| error.to_string())? };
        match hosts::request_if_reachable(url, request).await {
            Ok(output) => Ok(Ok(output)),
            Err(RequestFailure::Refused(message)) => Ok(Err(message)),
            Err(RequestFailure::OutOfReach(reason)) => Err(ManifestError::Release {
                place,
                words: format!("kustomize cannot fetch this resource: {reason}"),
            }),
        }
    }

    async fn run(
        &self,
        folder: &Path,
        trust: &Trust,
    ) -> Result<Result<RendererOutput, String>, ManifestError> {
        program::run(&self.path, [self.subcommand.as_ref(), folder.as_os_str()], trust).await
    }
}

/// A temporary kustomization that includes the user's and turns on origin annotations. Its folder
/// is removed when it is dropped.
struct WrapperKustomization {
    folder: PathBuf,
}

impl WrapperKustomization {
    fn around(target: &Path) -> io::Result<Self> {
        let temp_dir = std::env::temp_dir().canonicalize()?;
        // The name is random, because a process id is not unique across containers that share this
        // folder. A new hasher has random keys, so its result serves as a random number.
        let random = RandomState::new().build_hasher().finish();
        let folder = temp_dir.join(format!("redis-conformance-kustomize-{random:016x}"));
        std::fs::DirBuilder::new().mode(0o700).create(&folder)?;
        let wrapper = Self { folder };

        // Kustomize uses only the `buildMetadata` of the outermost kustomization, which is now the
        // wrapper. So the user's option `managedByLabel`, which adds a label, is repeated here.
        let mut metadata = vec![json!("originAnnotations")];
        if let Ok(Some(kustomization)) = Kustomization::read(target, BaseFolder::CURRENT) {
            let options = list(&kustomization.object.json, "/buildMetadata").iter();
            metadata.extend(options.filter(|option| **option == "managedByLabel").cloned());
        }

        let resource = files::relative(&wrapper.folder, target);
        let content = json!({"buildMetadata": metadata, "resources": [resource.to_string_lossy()]});
        std::fs::write(wrapper.folder.join("kustomization.yaml"), content.to_string())?;
        Ok(wrapper)
    }
}

impl Drop for WrapperKustomization {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.folder) {
            let folder = self.folder.display();
            tracing::warn!(%folder, %error, "a temporary folder stays behind");
        }
    }
}

/// Returns the `kubectl` on the PATH, if there is one. While a runbook's shell commands run, this
/// program itself is on the PATH under that name, so it is skipped.
#[must_use]
pub fn kubectl() -> Option<PathBuf> {
    let this_program = std::env::current_exe().and_then(|path| path.canonicalize()).ok();
    let mut candidates = which::which_all("kubectl").ok()?;
    candidates.find(|path| path.canonicalize().ok() != this_program)
}

/// Returns the program that renders kustomizations on this machine. `None` if neither `kubectl` nor
/// `kustomize` is on the PATH.
#[must_use]
pub fn renderer() -> Option<PathBuf> {
    KustomizeProgram::find().map(|program| program.path)
}
