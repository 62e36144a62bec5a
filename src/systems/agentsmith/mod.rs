//! A message bus on Redis streams, without persistence.

mod dispatcher;
mod mutants;
mod steps;

use crate::plan::{
    built_in::{BuiltIn, GenericMutants},
    example_server::ExampleServer,
};

pub(super) const SYSTEM: BuiltIn = BuiltIn {
    entry: "overlays/dev",
    topics: &[("Job queues", &["agentsmith/steps.rs"])],
    servers: &[DISPATCHER],
    mutants: &[mutants::MUTANTS],
    generic_mutants: GenericMutants::OfWorker(DISPATCHER.name),
    tour: &[("BUS-4", "A message bus without persistence loses its streams")],
    ..BuiltIn::new("agentsmith", "BUS-")
};

/// The example server that runs jobs over Redis streams.
pub(crate) const DISPATCHER: ExampleServer = ExampleServer {
    name: "dispatcher",
    program: "dispatcher",
    repository: "agentsmith-dispatcher",
    replaces_any_tag: false,
    serve: |_| Box::pin(dispatcher::serve()),
};
