//! Reads manifest sets: objects as `kubectl apply` would send them, each field with its file, line and column.

pub(crate) mod applications;
mod build_repair;
pub(crate) mod compose;
mod concern;
mod difference;
mod edit;
mod encoding;
mod error;
mod expand;
mod fact;
mod files;
mod git;
pub(crate) mod guard;
mod helm;
mod hosts;
mod image;
mod index;
pub(crate) mod inputs;
pub(crate) mod inventory;
mod job_libraries;
#[doc(hidden)]
pub mod json;
#[doc(hidden)]
pub mod kinds;
mod kustomization;
mod kustomize;
mod listing;
mod load;
mod meaning;
mod object;
mod objects;
pub(crate) mod operator;
mod origin;
mod overlay;
mod plan;
#[doc(hidden)]
pub mod pointer;
mod prerendered;
mod program;
#[doc(hidden)]
pub mod quantity;
mod quoted;
mod refusal;
mod release;
mod relevant;
#[doc(hidden)]
pub mod roles;
mod scalar;
#[doc(hidden)]
pub mod schema;
mod secrets;
#[doc(hidden)]
pub mod selector;
mod set;
mod sources;
mod stand_in;
mod tags;
mod tree;
mod untested;
mod workload;
mod yaml;

#[doc(hidden)]
pub use self::{
    difference::Difference,
    expand::expand,
    files::standard_input,
    image::ImageRef,
    image::Version,
    inventory::{Found, find},
    kustomization::home,
    kustomize::{kubectl, renderer},
    objects::is_built_in,
    quantity::Quantity,
    refusal::Refusal,
    release::take_values,
    relevant::Relevant,
    roles::Roles,
    stand_in::{Completed, DISK, LOCAL_PATH, Surroundings, complete},
    workload::{Container, Workload},
    yaml::embedded,
};
pub(crate) use build_repair::BuildRepair;
pub(crate) use concern::{Concern, has_redis_below, mentions_redis};
pub(crate) use edit::{Edit, addressed};
pub(crate) use encoding::decode;
pub use error::ManifestError;
pub(crate) use expand::expand_within;
pub(crate) use fact::Source;
pub(crate) use files::{glob, is_kustomization_file, is_manifest_name, kustomization_in, normal, on_all_cores, relative};
pub(crate) use image::Family;
pub(crate) use index::Index;
pub(crate) use kustomization::neighbourhood;
pub(crate) use meaning::meaning;
pub(crate) use release::{
    Change, ChartOptions, InForce, Listed, Owned, POLICIES, Proven, Releases, SECOND_DOCUMENT, Searches, is_chart_reference, redacted_set,
};
pub(crate) use relevant::left_alone;
use serde::{Deserialize, Serialize};
use serde_json::Value;
pub(crate) use sources::sources;
pub(crate) use stand_in::{provisioners::gives_disks, values::words};
use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};
pub(crate) use tags::Readable;
pub(crate) use untested::{Untested, partly_unknown, unknowable};

/// The path by which a set is read from standard input.
#[doc(hidden)]
pub const STANDARD_INPUT: &str = "/dev/stdin";

/// Where something stands: file, line and column, both from 1.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Place {
    /// The file, as the user would name it.
    pub file: Arc<PathBuf>,
    /// From 1; 0 where only the file is known.
    pub line: u64,
    /// From 1; 0 where only the line is known.
    pub column: u64,
}

impl Place {
    /// A file of which nothing more is known.
    #[must_use]
    pub fn of_file(path: impl AsRef<Path>) -> Self {
        Self { file: Arc::new(path.as_ref().to_owned()), line: 0, column: 0 }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.display())?;
        if self.line > 0 {
            write!(f, ":{}", self.line)?;
        }
        if self.column > 0 {
            write!(f, ":{}", self.column)?;
        }
        Ok(())
    }
}

/// What names an object in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct ObjectKey {
    /// `Deployment`.
    pub kind: String,
    /// Empty for objects without a namespace.
    pub namespace: String,
    /// `metadata.name`.
    pub name: String,
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.namespace.as_str() {
            "" => write!(f, "{} {}", self.kind, self.name),
            namespace => write!(f, "{} {namespace}/{}", self.kind, self.name),
        }
    }
}

/// One object of a manifest set.
#[derive(Clone, Debug)]
pub struct Object {
    /// The whole object as JSON; namespaced objects always have `metadata.namespace`.
    pub json: Value,
    /// JSON pointer (`/spec/template/spec/containers/0/image`) → where the field's key (or the list's entry) stands.
    pub places: BTreeMap<String, Place>,
    /// Where the object begins.
    pub place: Place,
}

/// Objects as `kubectl apply` would send them.
#[derive(Clone, Debug, Default)]
pub struct ManifestSet {
    /// In the order of the source.
    pub objects: Vec<Object>,
    /// What is odd but not fatal: YAML 1.1 booleans, duplicates; one sentence each.
    pub remarks: Vec<(Place, String)>,
}
