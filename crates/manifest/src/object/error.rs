//! The errors of loading a manifest set: the Kubernetes objects of a file, a folder, a
//! kustomization, a Helm chart or a Compose file.
//!
//! Each message says what is wrong, where, and what to do.

use crate::Place;
use std::{io::ErrorKind, path::PathBuf};

/// The Linux error number for a loop of symbolic links. It has no stable name in the standard
/// library.
const ELOOP: i32 = 40;

/// The reason why a path cannot be loaded as a manifest set.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[warn(missing_docs)]
pub enum ManifestError {
    /// The path does not exist.
    #[error(
        "{path} does not exist: give a file, a folder of manifests, or a folder with a \
         kustomization.yaml",
        path = .path.display()
    )]
    Missing {
        /// The path as the user gave it.
        path: PathBuf,
    },
    /// The operating system cannot read the path.
    #[error("cannot read {path}{remedy}", path = .path.display(), remedy = remedy(.cause))]
    Unreadable {
        /// The path as the user would write it.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        cause: std::io::Error,
    },
    /// The path is a pipe, a socket or a device.
    #[error("{path} is neither a file nor a folder", path = .path.display())]
    NotAFile {
        /// The path as the user would write it.
        path: PathBuf,
    },
    /// The file exceeds the size limit.
    #[error(
        "{path} has more than {limit_mib} MiB, too much for a manifest: is it the right file?",
        path = .path.display()
    )]
    TooLarge {
        /// The path as the user would write it.
        path: PathBuf,
        /// The size limit in MiB.
        limit_mib: u64,
    },
    /// The file is neither UTF-8 nor UTF-16 with a byte-order mark.
    #[error("{place}: not UTF-8 text: save the file as UTF-8")]
    NotText {
        /// The line of the first invalid byte.
        place: Place,
    },
    /// Kubernetes would not accept the text as YAML.
    #[error("{place}: {words}")]
    NotYaml {
        /// The location at which parsing stopped.
        place: Place,
        /// The parser's message.
        words: String,
        /// Whether the file seems to be an unrendered template.
        is_template: bool,
    },
    /// kubectl would refuse to send an object.
    #[error("{place}: {words}")]
    NotAnObject {
        /// The location of the object.
        place: Place,
        /// kubectl's message.
        words: String,
    },
    /// A Docker Compose file cannot be run.
    #[error("{place}: {words}")]
    Compose {
        /// The location of the wrong field.
        place: Place,
        /// A message with the problem and the remedy.
        words: String,
    },
    /// An untrusted change refers to something outside its repository.
    #[error("{place}: {words}")]
    Outside {
        /// The location of the reference.
        place: Place,
        /// A message with the target of the reference and the remedy.
        words: String,
    },
    /// References form a cycle, or expand beyond a limit.
    #[error("{place}: {words}")]
    Reference {
        /// The location of the reference, or the file or folder that it leads to.
        place: Place,
        /// A message with the exceeded limit and the remedy.
        words: String,
    },
    /// A Helm chart must be rendered, but `helm` is not installed.
    #[error(
        "{place}: a template of the Helm chart {chart}, and `helm` is not on the PATH: install it \
         with {helm}; or render the chart elsewhere (`helm template {chart} > rendered.yaml`) and \
         give that file",
        helm = redis_conformance_base::remedy::HELM,
        chart = .chart.display()
    )]
    Chart {
        /// The location of the chart's first template.
        place: Place,
        /// The chart's folder.
        chart: PathBuf,
    },
    /// A chart or kustomization cannot be fetched or rendered on this machine, so nothing is known
    /// about its Redis.
    #[error("{place}: {words}")]
    Release {
        /// The chart, or the line that names it.
        place: Place,
        /// A message with the reason and the remedy.
        words: String,
    },
    /// A folder has more than one top-level kustomization.
    #[error(
        "{path} holds several kustomizations: name one of {names}",
        path = .path.display(),
        names = join_paths(.candidates)
    )]
    Several {
        /// The path as the user gave it.
        path: PathBuf,
        /// The folders to choose from.
        candidates: Vec<PathBuf>,
    },
    /// The path could be read, but contains no Kubernetes object.
    #[error(
        "{path} holds no Kubernetes object{why}; name the file or folder in which the manifests \
         are",
        path = .path.display()
    )]
    Empty {
        /// The path as the user gave it.
        path: PathBuf,
        /// A note on what was skipped, beginning with `: `. Empty if nothing was skipped.
        why: String,
    },
    /// A kustomization must be built, but neither `kubectl` nor `kustomize` is installed.
    #[error(
        "{path} is a kustomization, but neither `kubectl` nor `kustomize` is on the PATH: install \
         one of them with {kubectl}",
        kubectl = redis_conformance_base::remedy::KUBECTL,
        path = .path.display()
    )]
    NoKustomize {
        /// The kustomization's folder.
        path: PathBuf,
    },
    /// The kustomization does not build. That is a fault of the manifests, not of this tool.
    #[error("{path} does not build: {words}", path = .path.display())]
    Kustomize {
        /// The kustomization file.
        path: PathBuf,
        /// kustomize's message, with secrets removed.
        words: super::tool_message::ToolMessage,
    },
}

impl ManifestError {
    /// Whether kustomize or kubectl refuses the manifests. That is a fault of the manifests, which
    /// is reported as a finding.
    ///
    /// Any other error says nothing about the manifests: the input cannot be read, or this machine
    /// lacks a program.
    #[must_use]
    pub fn is_a_finding(&self) -> bool {
        matches!(self, Self::Kustomize { .. } | Self::NotAnObject { .. })
    }

    /// Whether the file is invalid YAML because it is an unrendered template.
    #[doc(hidden)]
    pub fn is_template(&self) -> bool {
        matches!(self, Self::NotYaml { is_template: true, .. })
    }

    /// Returns the location that the error is about.
    #[must_use]
    pub fn place(&self) -> Place {
        match self {
            Self::NotText { place }
            | Self::NotYaml { place, .. }
            | Self::NotAnObject { place, .. }
            | Self::Compose { place, .. }
            | Self::Outside { place, .. }
            | Self::Reference { place, .. }
            | Self::Release { place, .. }
            | Self::Chart { place, .. } => place.clone(),
            Self::Missing { path }
            | Self::Unreadable { path, .. }
            | Self::NotAFile { path }
            | Self::TooLarge { path, .. }
            | Self::Several { path, .. }
            | Self::Empty { path, .. }
            | Self::NoKustomize { path }
            | Self::Kustomize { path, .. } => Place::of_file(path),
        }
    }
}

/// Returns the text that follows `cannot read PATH` in the message for an I/O error; empty if there
/// is no advice. The error itself is printed after it.
fn remedy(cause: &std::io::Error) -> &'static str {
    match cause.kind() {
        ErrorKind::PermissionDenied => "; allow your user to read it, such as with `chmod -R u+rX`",
        // A path that does not exist at all is reported as `Missing`, so this one is a broken link.
        ErrorKind::NotFound => ", a link that leads nowhere; remove or fix the link",
        _ if cause.raw_os_error() == Some(ELOOP) => {
            ", a link that leads back to itself; remove or fix the link"
        }
        _ => "",
    }
}

fn join_paths(paths: &[PathBuf]) -> String {
    paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ")
}
