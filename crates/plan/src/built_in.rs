//! Defines how a built-in system describes itself to the code that runs scenarios.
//!
//! The descriptions are in `crates/systems/src/`, and the command line passes their list down.

use crate::{
    example_server::ExampleServer,
    mutants::{Mutant, generic},
};
use redis_conformance_manifest::{ManifestSet, ObjectKey, Roles};
use std::fmt;

/// A heading in the list of steps, and the steps, files or folders below it.
pub type StepTopic = (&'static str, &'static [&'static str]);
/// Chooses workloads of a manifest set.
pub type WorkloadSelector = fn(&ManifestSet, &Roles) -> Vec<ObjectKey>;

/// A system that comes with the program.
pub struct BuiltIn {
    /// Its folder in `features/`, `k8s/` and `crates/systems/src/`.
    pub name: &'static str,
    /// The prefix of the ids of its guarantees.
    pub id_prefix: &'static str,
    /// The kustomization that the system's document tells users to apply, relative to its
    /// manifests.
    pub entry_kustomization: &'static str,
    /// The files that its steps look for in and above the folder of its manifests.
    pub files: &'static [&'static str],
    /// The topics of its steps, with paths below `crates/systems/src/`.
    pub topics: &'static [StepTopic],
    /// The small servers that run in place of the images of its applications.
    pub servers: &'static [ExampleServer],
    /// The ids of the guarantees that call the HTTP API of one of these servers.
    pub example_api_guarantees: &'static [&'static str],
    /// The published images that its steps start beside the manifests.
    pub backend_images: &'static [&'static str],
    /// The mutants of its own guarantees, in several lists.
    pub mutants: &'static [&'static [Mutant]],
    /// Which mutants of the generic features `mutate` tries on its manifests by default.
    pub generic_mutants: GenericMutants,
    /// The guarantees that `demo --tour` shows, each with a title.
    pub tour: &'static [(&'static str, &'static str)],
    /// Selects the workloads that belong to the system even if their manifests do not mention
    /// Redis.
    pub related_workloads: WorkloadSelector,
    /// Selects the workloads that are applied without pods, until one of its steps starts them.
    pub started_on_demand: WorkloadSelector,
    /// The Service ports of applications that find Redis without being configured for it.
    pub client_ports: &'static [u64],
    pub client_metrics: Option<ClientMetrics>,
}

/// A selection of the mutants of the generic features.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum GenericMutants {
    None,
    All,
    /// Only the mutants about failover and about uses of Redis, such as a cache. It leaves out
    /// those for the events that apply to any Redis.
    OfFailoverAndUses,
    /// Only the mutants for workers. The example server with this name is the worker.
    OfWorker(&'static str),
}

/// The metrics that the client of a cache exports itself.
pub struct ClientMetrics {
    /// The `job` label of its series.
    pub job: &'static str,
    /// The prefix of the names of all its metrics.
    pub prefix: &'static str,
    pub hit_rate: &'static str,
    pub hits: &'static str,
    pub misses: &'static str,
}

impl ClientMetrics {
    pub const fn names(&self) -> [&'static str; 3] {
        [self.hit_rate, self.hits, self.misses]
    }
}

impl BuiltIn {
    /// A system that has only features and manifests.
    pub const fn new(name: &'static str, id_prefix: &'static str) -> Self {
        Self {
            name,
            id_prefix,
            entry_kustomization: ".",
            files: &[],
            topics: &[],
            servers: &[],
            example_api_guarantees: &[],
            backend_images: &[],
            mutants: &[],
            generic_mutants: GenericMutants::None,
            tour: &[],
            related_workloads: |_, _| Vec::new(),
            started_on_demand: |_, _| Vec::new(),
            client_ports: &[],
            client_metrics: None,
        }
    }

    /// Returns the path of the manifests that generic mutants change.
    pub fn generic_manifests(&self) -> String {
        if self.worker().is_some() {
            format!("{}/{}", self.manifests_folder(), self.entry_kustomization)
        } else {
            self.manifests_folder()
        }
    }

    /// The name of the example server that generic mutants use as the worker, if there is one.
    pub fn worker(&self) -> Option<&'static str> {
        if let GenericMutants::OfWorker(name) = self.generic_mutants { Some(name) } else { None }
    }

    /// The folder of its manifests in a checkout.
    pub fn manifests_folder(&self) -> String {
        format!("k8s/{}", self.name)
    }
}

/// The systems that come with the program.
#[derive(Clone, Copy, Default)]
pub struct BuiltIns(pub &'static [BuiltIn]);

impl BuiltIns {
    pub fn systems(self) -> impl Iterator<Item = &'static BuiltIn> {
        self.0.iter()
    }

    pub fn find(self, name: &str) -> Option<&'static BuiltIn> {
        self.systems().find(|system| system.name == name)
    }

    pub fn names<'a>(self) -> impl Iterator<Item = &'a str> {
        self.systems().map(|system| system.name)
    }

    pub fn servers(self) -> impl Iterator<Item = &'static ExampleServer> {
        self.systems().flat_map(|system| system.servers)
    }

    pub fn client_metrics(self) -> impl Iterator<Item = &'static ClientMetrics> {
        self.systems().filter_map(|system| system.client_metrics.as_ref())
    }

    /// The mutants of all systems, then those of the generic features.
    pub fn mutants(self) -> impl Iterator<Item = &'static Mutant> {
        self.systems().flat_map(|system| system.mutants).copied().flatten().chain(generic::MUTANTS)
    }
}

impl fmt::Debug for BuiltIns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.names()).finish()
    }
}

impl PartialEq for BuiltIns {
    fn eq(&self, other: &Self) -> bool {
        self.names().eq(other.names())
    }
}

impl Eq for BuiltIns {}
