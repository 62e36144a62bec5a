//! A message bus on Redis streams, without persistence.
//!
//! This is one of the built-in systems. Its application is the dispatcher, which runs jobs. The ids
//! of its guarantees begin with `BUS-`.

mod dispatcher;
mod mutants;
mod steps;

use redis_conformance_plan::{
    built_in::{BuiltIn, GenericMutants},
    example_server::ExampleServer,
};

pub(super) const SYSTEM: BuiltIn = BuiltIn {
    entry_kustomization: "overlays/dev",
    // The heading for this system's steps in the list of all steps, and the file that has them.
    topics: &[("Job queues", &["agentsmith/steps.rs"])],
    servers: &[DISPATCHER],
    example_api_guarantees: &["BUS-5", "BUS-12"],
    mutants: &[mutants::MUTANTS],
    // Of the mutants for the guarantees of any Redis, only those about workers apply.
    generic_mutants: GenericMutants::OfWorker(DISPATCHER.name),
    // The guarantee that `demo --tour` shows, with its title.
    tour: &[("BUS-4", "A message bus without persistence loses its streams")],
    ..BuiltIn::new("agentsmith", "BUS-")
};

/// The example server that runs jobs over Redis streams. It is this program, started in the place
/// of the image `agentsmith-dispatcher`.
pub const DISPATCHER: ExampleServer = ExampleServer {
    name: "dispatcher",
    program: "dispatcher",
    repository: "agentsmith-dispatcher",
    replaces_any_tag: false,
    serve: |_| Box::pin(dispatcher::serve()),
};
