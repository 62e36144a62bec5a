//! Why a manifest set could not be loaded: each error names what, where and the remedy.

use crate::manifest::Place;
use std::{io::ErrorKind, path::PathBuf};

/// Ends the error for a text that another program must fill in.
pub(in crate::manifest) const TEMPLATE: &str =
    "; this is a template: render it first (`helm template … > rendered.yaml`)";

/// ELOOP of Linux, which has no stable name in the standard library.
const LOOP: i32 = 40;

/// A path that gives no manifest set.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ManifestError {
    /// There is nothing at the path.
    #[error("{path} does not exist: give a file, a folder of manifests, or a folder with a kustomization.yaml", path = .path.display())]
    Missing {
        /// As the user gave it.
        path: PathBuf,
    },
    /// The operating system refuses.
    #[error("cannot read {path}{remedy}", path = .path.display(), remedy = remedy(.cause))]
    Unreadable {
        /// As the user would name it.
        path: PathBuf,
        /// Why.
        #[source]
        cause: std::io::Error,
    },
    /// A pipe, a socket or a device.
    #[error("{path} is neither a file nor a folder", path = .path.display())]
    NotAFile {
        /// As the user would name it.
        path: PathBuf,
    },
    /// A file beyond the limit.
    #[error("{path} has more than {limit_mib} MiB, too much for a manifest: is it the right file?", path = .path.display())]
    TooLarge {
        /// As the user would name it.
        path: PathBuf,
        /// In MiB.
        limit_mib: u64,
    },
    /// Bytes that are no text.
    #[error(
        "{place}: not UTF-8 text: save the file as UTF-8, or name the manifests' folder itself"
    )]
    NotText {
        /// The first wrong byte's line.
        place: Place,
    },
    /// Text that is not the YAML that Kubernetes reads.
    #[error("{place}: {words}")]
    NotYaml {
        /// Where reading ended.
        place: Place,
        /// The parser's words.
        words: String,
    },
    /// An object that kubectl would not send.
    #[error("{place}: {words}")]
    NotAnObject {
        /// Where it begins.
        place: Place,
        /// kubectl's words.
        words: String,
    },
    /// A Docker Compose file that cannot be run.
    #[error("{place}: {words}")]
    Compose {
        /// The field.
        place: Place,
        /// What is wrong with it, and the remedy.
        words: String,
    },
    /// An untrusted change refers to something outside its repository.
    #[error("{place}: {words}")]
    Outside {
        /// The reference.
        place: Place,
        /// What it leads to, and the remedy.
        words: String,
    },
    /// References form a cycle, or expand beyond a limit.
    #[error("{place}: {words}")]
    Reference {
        /// The reference, or the file or folder that it leads to.
        place: Place,
        /// Which limit, and the remedy.
        words: String,
    },
    /// A Helm chart, which is no manifest before it is rendered, and no `helm` to do so.
    #[error("{place}: a template of the Helm chart {chart}, and `helm` is not on the PATH: install it with {helm}; or render the chart elsewhere (`helm template {chart} > rendered.yaml`) and give that file", helm = crate::base::remedy::HELM, chart = .chart.display())]
    Chart {
        /// The first template's line.
        place: Place,
        /// The chart's folder.
        chart: PathBuf,
    },
    /// A chart or kustomization that cannot be fetched or rendered here. Nothing is known of its
    /// Redis.
    #[error("{place}: {words}")]
    Release {
        /// The chart, or the line that names it.
        place: Place,
        /// Why, and the remedy.
        words: String,
    },
    /// A folder with more than one kustomization that nothing in it refers to.
    #[error("{path} holds several kustomizations: name one of {names}", path = .path.display(), names = listed(.candidates))]
    Several {
        /// As the user gave it.
        path: PathBuf,
        /// The folders to choose from.
        candidates: Vec<PathBuf>,
    },
    /// There was something to read, but no object in it.
    #[error("{path} holds no Kubernetes object{why}; name the file or folder in which the manifests are", path = .path.display())]
    Empty {
        /// As the user gave it.
        path: PathBuf,
        /// What was skipped, beginning with `: `; empty where nothing was.
        why: String,
    },
    /// No program renders kustomizations.
    #[error("{path} is a kustomization, but neither `kubectl` nor `kustomize` is on the PATH: install one of them with {kubectl}", kubectl = crate::base::remedy::KUBECTL, path = .path.display())]
    NoKustomize {
        /// The kustomization's folder.
        path: PathBuf,
    },
    /// The kustomization does not build: a finding about the set, not about us.
    #[error("{path} does not build: {words}", path = .path.display())]
    Kustomize {
        /// The kustomization file.
        path: PathBuf,
        /// The words of kustomize, without secrets.
        words: String,
    },
}

impl ManifestError {
    /// Whether kustomize or kubectl refuses what is written, which breaks the guarantees of the
    /// set. Otherwise nothing is known of them: the input cannot be read, or this machine lacks a
    /// program.
    #[must_use]
    pub fn is_a_finding(&self) -> bool {
        matches!(self, Self::Kustomize { .. } | Self::NotAnObject { .. })
    }

    /// Whether the text is no YAML because another program must fill it in first.
    pub(crate) fn is_template(&self) -> bool {
        matches!(self, Self::NotYaml { words, .. } if words.ends_with(TEMPLATE))
    }

    /// Where to look.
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

/// What to do about a refusal of the operating system; the cause itself follows.
fn remedy(cause: &std::io::Error) -> &'static str {
    match cause.kind() {
        ErrorKind::PermissionDenied => "; allow your user to read it, such as with `chmod -R u+rX`",
        ErrorKind::NotFound => ", a link that leads nowhere; remove or fix the link",
        _ if cause.raw_os_error() == Some(LOOP) => {
            ", a link that leads back to itself; remove or fix the link"
        }
        _ => "",
    }
}

fn listed(paths: &[PathBuf]) -> String {
    paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ")
}
