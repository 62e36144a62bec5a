//! Reads manifest sets: objects as `kubectl apply` would send them, each field with its file, line
//! and column.
//!
//! Start with `ManifestSet::load`, which reads a file, a folder or a kustomization, or returns a
//! `ManifestError`. It needs a Tokio runtime. Each `Object` of the set holds its JSON and has an
//! `ObjectKey`. `Object::at` returns a field by its JSON pointer, and `Object::place_of` the
//! `Place` where it is written.
//!
//! In the source, `render/` turns a path into objects, and `object/` reads and edits them without
//! knowing Redis. `redis/` finds the role of each container, `applications/` how clients use each
//! Redis, and `inventory/` the deployments below a path. Nothing here starts a pod.
//!
//! Within the workspace, pass chart options and trust as `LoadOptions`. A reader that follows a
//! reference must ask `object/guard/`, which finds cycles and keeps the size budget.

pub mod applications;
mod facts;
pub mod inventory;
pub mod object;
pub mod redis;
pub mod render;
#[cfg(test)]
mod tests;

pub use object::{
    cluster_host::ClusterHost,
    defaults,
    edit::{Edit, with_field_addresses},
    error::ManifestError,
    expand::{expand, expand_within_budget, probe_command},
    fact::FactSource,
    files::{
        is_kustomization_file, is_manifest_name, kustomization_in, normalize_path, parallel_map,
        relative, standard_input,
    },
    git::{GitRevision, tracked_files},
    guard,
    index::{ObjectIndex, service_selects},
    json, kinds,
    meaning::significant_content,
    network_policy,
    objects::is_built_in,
    platform::{Platform, Vocabulary},
    pointer, quantity,
    quantity::Quantity,
    refusal::Refusal,
    remark::{Remark, RemarkKind},
    resources, schema, selector, setters,
    workload::{Container, Workload},
    yaml::{check_no_break_spaces, embedded, only_document},
};
pub use redis::{
    difference::Difference,
    loose_ends::{LooseEnd, LooseEndFinder},
    operator,
    redis_content::{RedisContent, has_redis_below},
    relevant::{Relevant, describe_unrelated_objects},
    roles,
    roles::Roles,
    stand_in::{
        Completed, CompletedSet, DISK, LOCAL_PATH, Surroundings, certificates::TlsFile, complete,
        complete_set, configuration::take_known_values, provisioners::provisions_disks,
        references::WorkloadReference, secret_generators::SecretGenerator, storage::stand_in_class,
        values::words,
    },
    untested::{Untested, describe_partly_unknown, is_operator_resource, unanalyzable_servers},
};
pub use render::{
    build_repair::BuildRepair,
    compose,
    ignore::ignored_files,
    inputs,
    kustomization::{folders_near, home, kustomize_root_under},
    kustomize::{kubectl, renderer},
    mapped_images::matches_pattern,
    options::LoadOptions,
    plan::plain_files,
    private::scripts::{paths_of_command, register_script_inputs},
    release::{
        ChartOptions, EffectiveValues, GivenSecrets, ObjectRemoval, OwnedObjects, OwningRelease,
        ProvenValues, ReleaseSummary, Releases, RenderedChart, ValueChange, ValueSearches,
        is_chart_reference, is_policy,
    },
    sources::sources,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The path by which a set is read from standard input.
pub const STANDARD_INPUT: &str = "/dev/stdin";

/// A location in a source file.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[warn(missing_docs)]
pub struct Place {
    /// The file, as the user would name it.
    pub file: Arc<PathBuf>,
    /// The line, counted from 1. It is 0 if only the file is known.
    pub line: u64,
    /// The column, counted from 1. It is 0 if the column is unknown.
    pub column: u64,
}

impl Place {
    /// Returns the location of a whole file, without a line or a column.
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

/// The kind, namespace and name that identify an object in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[warn(missing_docs)]
pub struct ObjectKey {
    /// The kind, such as `Deployment`.
    pub kind: String,
    /// The namespace. It is empty for objects that have none.
    pub namespace: String,
    /// The value of `metadata.name`.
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
#[derive(Clone, Debug, Serialize, Deserialize)]
#[warn(missing_docs)]
pub struct Object {
    /// The whole object as JSON; namespaced objects always have `metadata.namespace`.
    pub json: Value,
    /// The location of each field's key and of each list entry, by JSON pointer, such as
    /// `/spec/template/spec/containers/0/image`.
    pub places: BTreeMap<String, Place>,
    /// Where the object begins.
    pub place: Place,
    facts: Box<facts::ObjectFacts>,
}

/// Objects as `kubectl apply` would send them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[warn(missing_docs)]
pub struct ManifestSet {
    /// The objects, in the order of the source files.
    pub objects: Vec<Object>,
    /// Warnings about input that is odd but not fatal, such as YAML 1.1 booleans and duplicates.
    /// Each is one sentence.
    pub remarks: Vec<(Place, String)>,
    /// The kind of the remarks at each location. Any other remark is a [`RemarkKind::Note`].
    remark_kinds: Vec<(Place, RemarkKind)>,
}
