//! Lets kustomize render a kustomization, and keeps its words when it refuses; it interprets
//! nothing.

mod copy;
pub(super) mod secrets;

use super::{
    hosts,
    hosts::Failure,
    ignore::is_left_out,
    kustomization::Kustomization,
    origin::{Naming, Origins},
    program,
    program::Output,
    quoted::Quoted,
};
use crate::{
    base::{
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        ManifestError, ManifestSet, Place,
        object::{files, json::list},
    },
};
use serde_json::json;
use std::{
    collections::BTreeMap,
    hash::{BuildHasher, Hasher, RandomState},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// The file that takes the place of `helmCharts` in the copy of a kustomization.
pub(in crate::manifest) const RENDERED_CHARTS: &str = "helm-charts.rendered.yaml";

/// What kustomize is asked to build.
#[derive(Debug)]
pub(in crate::manifest) struct Build {
    pub(in crate::manifest) folder: PathBuf,
    /// Takes the place of the folder's kustomization.
    pub(in crate::manifest) edited: Option<Kustomization>,
    /// As with Flux, a kustomization may read files outside its folder.
    pub(in crate::manifest) is_unrestricted: bool,
    /// Files of secrets are missing, and it is built without them.
    pub(in crate::manifest) lacks_secrets: bool,
    pub(in crate::manifest) trust: Trust,
}

impl Build {
    pub(in crate::manifest) fn of(folder: &Path, trust: &Trust) -> Self {
        Self {
            folder: folder.to_owned(),
            edited: None,
            is_unrestricted: false,
            lacks_secrets: false,
            trust: trust.clone(),
        }
    }

    pub(in crate::manifest) fn kustomizations(&self) -> Result<Vec<Kustomization>, ManifestError> {
        Kustomization::read_all_from(&self.folder, self.edited.as_ref(), self.trust.root())
    }

    /// The objects of the output, placed in their sources.
    pub(in crate::manifest) fn objects(
        &self,
        given: &Path,
        output: &Output,
        rendered_in: &Path,
        charts: BTreeMap<PathBuf, ManifestSet>,
    ) -> Result<ManifestSet, ManifestError> {
        let file = files::kustomization_in(&self.folder, self.trust.root())
            .unwrap_or_else(|| self.folder.clone());
        let mut set = ManifestSet::default();
        for words in &output.warnings {
            set.remark(Place::of_file(files::normal(&file)), words.clone());
        }
        // The places in kustomize's output say nothing to the user: the kustomization stands for
        // them until the origin is found.
        set.read_in(&output.text, &file).map_err(|error| match error {
            ManifestError::NotYaml { words, .. } | ManifestError::NotAnObject { words, .. } => {
                ManifestError::Kustomize { path: file.clone(), words }
            }
            other => other,
        })?;
        let mut origins = Origins::new(
            Naming::new(given, self.trust.root())?,
            self.kustomizations()?,
            rendered_in,
        );
        charts.into_iter().for_each(|(folder, set)| {
            origins.add_source(folder.join(RENDERED_CHARTS), set.objects);
        });
        for (place, _) in &mut set.remarks {
            *place = Place::of_file(&*place.file);
        }
        set.objects.retain(|object| !self.lacks_secrets || !secrets::is_incomplete(object));
        for object in &mut set.objects {
            origins.place(object);
        }
        Ok(set)
    }
}

/// Renders a folder, through a throw-away kustomization outside the user's tree that asks for each
/// object's origin. Origins are relative to the folder that comes with the output. `charts` has the
/// objects of each kustomization's `helmCharts`, by its absolute folder.
pub(in crate::manifest) async fn render(
    build: &Build,
    charts: &BTreeMap<PathBuf, ManifestSet>,
) -> Result<(Output, PathBuf), ManifestError> {
    let root = build.trust.root();
    let (folder, all) = (build.folder.as_path(), build.kustomizations()?);
    let program =
        Program::find().ok_or_else(|| ManifestError::NoKustomize { path: folder.to_owned() })?;
    let unreadable = |cause| ManifestError::Unreadable { path: folder.to_owned(), cause };
    let target = folder.under(root).canonicalize().map_err(unreadable)?;
    let wrapper = Wrapper::around(&target)
        .map_err(|cause| ManifestError::Unreadable { path: std::env::temp_dir(), cause })?;
    let needs_copy = !charts.is_empty()
        || build.lacks_secrets
        || build.edited.is_some()
        || build.is_unrestricted && all.iter().any(copy::reads_outside);
    let copy = needs_copy
        .then(|| copy::write(&wrapper.folder.join("copy"), &target, build, charts))
        .transpose();
    let copy =
        copy.map_err(|cause| ManifestError::Unreadable { path: std::env::temp_dir(), cause })?;
    match (program.build(copy.as_ref().unwrap_or(&wrapper.folder), &all, &build.trust).await?, copy)
    {
        (Ok(output), Some(_)) => Ok((output, target)),
        (Ok(output), None) => Ok((output, wrapper.folder.clone())),
        (Err(words), Some(_)) => {
            let patches: Vec<_> = build
                .edited
                .iter()
                .flat_map(Kustomization::patches)
                .map(|patch| patch.object.json)
                .collect();
            let words = words.replace(&*wrapper.folder.join("copy").to_string_lossy(), "");
            Err(refusal(folder, &Quoted::by_documents(patches.iter()).redacted(&words), root))
        }
        // Once more without the wrapper: the words are then those that the user would get.
        (Err(words_of_wrapper), None) => {
            let mut output = program
                .run(folder, &build.trust)
                .await?
                .map_err(|words| refusal(folder, &words, root))?;
            let words = Quoted::by_kustomize(folder, root).redacted(&words_of_wrapper);
            output
                .warnings
                .push(format!("kustomize does not tell where objects come from: {words}"));
            Ok((output, wrapper.folder.clone()))
        }
    }
}

/// A mistake in the manifests, unless they may build where they are deployed.
fn refusal(folder: &Path, words: &str, root: &Root) -> ManifestError {
    let path = files::kustomization_in(folder, root).unwrap_or_else(|| folder.to_owned());
    let has = |signs: &[&str]| signs.iter().any(|sign| words.contains(sign));
    let missing = words
        .rsplit_once("evalsymlink failure on '")
        .and_then(|(_, rest)| rest.split('\'').next())
        .map(Path::new);
    let missing = missing.filter(|file| file.is_absolute() && !file.exists());
    let (quoted, place) =
        (Quoted::by_kustomize(folder, root), Place::of_file(files::normal(&path)));
    let remedy = match missing {
        _ if has(&[
            "git fetch",
            "git cmd",
            "'git' program",
            "Get \"http",
            "HTTP Error",
            program::TIMED_OUT,
        ]) =>
        {
            "check the network and your login"
        }
        _ if has(&["external plugin", "plugin root", "security;"]) => {
            "build it with your own options and test the output"
        }
        // A patch that is no YAML is taken for the name of a file.
        Some(file) if !file.to_string_lossy().contains(['\n', ':']) => {
            let lacks = quoted.redacted(&format!(
                "it needs {}: no such file or directory",
                files::relative(&root.real(folder), file).display()
            ));
            return if is_left_out(folder, file, root) {
                ManifestError::Release {
                    place,
                    words: format!("{lacks}; git ignores that file, so create it first"),
                }
            } else {
                ManifestError::Kustomize {
                    path,
                    words: format!("{lacks}; create it, or correct the entry that names it"),
                }
            };
        }
        _ => return ManifestError::Kustomize { path, words: quoted.redacted(words) },
    };
    ManifestError::Release {
        place,
        words: format!("kustomize cannot build it here: {}; {remedy}", quoted.redacted(words)),
    }
}

struct Program {
    path: PathBuf,
    argument: &'static str,
}

impl Program {
    fn find() -> Option<Self> {
        let kubectl = kubectl().map(|path| Self { path, argument: "kustomize" });
        kubectl
            .or_else(|| which::which("kustomize").ok().map(|path| Self { path, argument: "build" }))
    }

    /// Builds the wrapper of a kustomization, unless the host of its remote base is out of reach.
    async fn build(
        &self,
        wrapper: &Path,
        all: &[Kustomization],
        trust: &Trust,
    ) -> Result<Result<Output, String>, ManifestError> {
        let Some((url, place)) = all.iter().find_map(Kustomization::remote_base) else {
            return self.run(wrapper, trust).await;
        };
        match hosts::ask(url, async {
            self.run(wrapper, trust).await.map_err(|error| error.to_string())?
        })
        .await
        {
            Ok(output) => Ok(Ok(output)),
            Err(Failure::Refused(words)) => Ok(Err(words)),
            Err(Failure::OutOfReach(reason)) => Err(ManifestError::Release {
                place,
                words: format!("kustomize cannot fetch this resource: {reason}"),
            }),
        }
    }

    async fn run(
        &self,
        folder: &Path,
        trust: &Trust,
    ) -> Result<Result<Output, String>, ManifestError> {
        program::run(&self.path, [self.argument.as_ref(), folder.as_os_str()], trust).await
    }
}

/// A kustomization of our own, gone when it is dropped.
struct Wrapper {
    folder: PathBuf,
}

impl Wrapper {
    fn around(target: &Path) -> std::io::Result<Self> {
        let top = std::env::temp_dir().canonicalize()?;
        // A process id is no name of its own among PID namespaces; the hasher's keys are random.
        let folder = top.join(format!(
            "redis-conformance-kustomize-{:016x}",
            RandomState::new().build_hasher().finish()
        ));
        std::fs::DirBuilder::new().mode(0o700).create(&folder)?;
        let wrapper = Self { folder };
        let mut metadata = vec![json!("originAnnotations")];
        // Only the outermost kustomization's buildMetadata counts, so the user's own is handed on.
        if let Ok(Some(kustomization)) = Kustomization::read(target, Root::CURRENT) {
            let given = list(&kustomization.object.json, "/buildMetadata").iter();
            metadata.extend(given.filter(|word| **word == "managedByLabel").cloned());
        }
        let resource = files::relative(&wrapper.folder, target);
        let content = json!({"buildMetadata": metadata, "resources": [resource.to_string_lossy()]});
        std::fs::write(wrapper.folder.join("kustomization.yaml"), content.to_string())?;
        Ok(wrapper)
    }
}

impl Drop for Wrapper {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.folder) {
            tracing::warn!(folder = %self.folder.display(), %error, "a temporary folder stays behind");
        }
    }
}

/// The `kubectl` on the PATH, if there is one; not this program, which stands in for it within
/// runbooks.
#[must_use]
pub fn kubectl() -> Option<PathBuf> {
    let real = |path: &PathBuf| path.canonicalize().ok();
    let ourselves = std::env::current_exe().ok().as_ref().and_then(real);
    which::which_all("kubectl").into_iter().flatten().find(|path| real(path) != ourselves)
}

/// The program that renders kustomizations here; `None` where neither `kubectl` nor `kustomize` is
/// on the PATH.
#[must_use]
pub fn renderer() -> Option<PathBuf> {
    Program::find().map(|program| program.path)
}
