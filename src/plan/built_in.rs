//! Defines how a built-in system describes itself to the code that runs scenarios.
//!
//! A built-in system ships with this tool: example manifests, and features with the guarantees that
//! a document makes about them. A mutant is a deliberate mistake in the manifests, which a
//! guarantee must notice. The "generic features" are those that apply to any Redis. The
//! descriptions are in `src/systems/`, and the command line passes their list down.

use crate::plan::{
    example_server::ExampleServer,
    mutants::{Mutant, generic},
};
use redis_conformance_manifest::{ManifestSet, ObjectKey, Roles};
use std::fmt;

/// A heading in the list of steps, and the steps, files or folders below it.
pub(crate) type StepTopic = (&'static str, &'static [&'static str]);
/// Chooses workloads of a manifest set.
type WorkloadSelector = fn(&ManifestSet, &Roles) -> Vec<ObjectKey>;

/// A system that comes with the program.
pub(crate) struct BuiltIn {
    /// Its folder in `features/`, `k8s/` and `src/systems/`.
    pub(crate) name: &'static str,
    /// The prefix of the ids of its guarantees.
    pub(crate) id_prefix: &'static str,
    /// The kustomization that the system's document tells users to apply, relative to its
    /// manifests.
    pub(crate) entry_kustomization: &'static str,
    /// The files that its steps look for in and above the folder of its manifests.
    pub(crate) files: &'static [&'static str],
    /// The topics of its steps, with paths below `src/systems/`.
    pub(crate) topics: &'static [StepTopic],
    /// The small servers that run in place of the images of its applications.
    pub(crate) servers: &'static [ExampleServer],
    /// The published images that its steps start beside the manifests.
    pub(crate) backend_images: &'static [&'static str],
    /// The mutants of its own guarantees, in several lists.
    pub(crate) mutants: &'static [&'static [Mutant]],
    /// Which mutants of the generic features `mutate` tries on its manifests by default.
    pub(crate) generic_mutants: GenericMutants,
    /// The guarantees that `demo --tour` shows, each with a title.
    pub(crate) tour: &'static [(&'static str, &'static str)],
    /// Selects the workloads that belong to the system even if their manifests do not mention
    /// Redis.
    pub(crate) related_workloads: WorkloadSelector,
    /// Selects the workloads that are applied without pods, until one of its steps starts them.
    pub(crate) started_on_demand: WorkloadSelector,
    /// The Service ports of applications that find Redis without being configured for it.
    pub(crate) client_ports: &'static [u64],
    pub(crate) client_metrics: Option<ClientMetrics>,
}

/// A selection of the mutants of the generic features.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum GenericMutants {
    None,
    All,
    /// Only the mutants about failover and about uses of Redis, such as a cache. It leaves out
    /// those for the events that apply to any Redis.
    OfFailoverAndUses,
    /// Only the mutants for workers. The example server with this name is the worker.
    OfWorker(&'static str),
}

/// The metrics that the client of a cache exports itself.
pub(crate) struct ClientMetrics {
    /// The `job` label of its series.
    pub(crate) job: &'static str,
    /// The prefix of the names of all its metrics.
    pub(crate) prefix: &'static str,
    pub(crate) hit_rate: &'static str,
    pub(crate) hits: &'static str,
    pub(crate) misses: &'static str,
}

impl ClientMetrics {
    pub(crate) const fn names(&self) -> [&'static str; 3] {
        [self.hit_rate, self.hits, self.misses]
    }
}

impl BuiltIn {
    /// A system that has only features and manifests.
    pub(crate) const fn new(name: &'static str, id_prefix: &'static str) -> Self {
        Self {
            name,
            id_prefix,
            entry_kustomization: ".",
            files: &[],
            topics: &[],
            servers: &[],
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
    pub(crate) fn generic_manifests(&self) -> String {
        if self.worker().is_some() {
            format!("{}/{}", self.manifests_folder(), self.entry_kustomization)
        } else {
            self.manifests_folder()
        }
    }

    /// The name of the example server that generic mutants use as the worker, if there is one.
    pub(crate) fn worker(&self) -> Option<&'static str> {
        if let GenericMutants::OfWorker(name) = self.generic_mutants { Some(name) } else { None }
    }

    /// The folder of its manifests in a checkout.
    pub(crate) fn manifests_folder(&self) -> String {
        format!("k8s/{}", self.name)
    }
}

/// The systems that come with the program.
#[derive(Clone, Copy, Default)]
pub(crate) struct BuiltIns(pub(crate) &'static [BuiltIn]);

inventory::collect!(BuiltIns);

impl BuiltIns {
    /// The systems that the root crate has registered. Only for released methods, which cannot take
    /// them as an argument. The unit tests of a lower crate get none.
    pub(crate) fn of_program() -> Self {
        inventory::iter::<Self>.into_iter().next().copied().unwrap_or_default()
    }

    pub(crate) fn systems(self) -> impl Iterator<Item = &'static BuiltIn> {
        self.0.iter()
    }

    pub(crate) fn find(self, name: &str) -> Option<&'static BuiltIn> {
        self.systems().find(|system| system.name == name)
    }

    pub(crate) fn names<'a>(self) -> impl Iterator<Item = &'a str> {
        self.systems().map(|system| system.name)
    }

    pub(crate) fn servers(self) -> impl Iterator<Item = &'static ExampleServer> {
        self.systems().flat_map(|system| system.servers)
    }

    pub(crate) fn client_metrics(self) -> impl Iterator<Item = &'static ClientMetrics> {
        self.systems().filter_map(|system| system.client_metrics.as_ref())
    }

    /// The mutants of all systems, then those of the generic features.
    pub(crate) fn mutants(self) -> impl Iterator<Item = &'static Mutant> {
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
