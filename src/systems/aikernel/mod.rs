//! A distributed cache with replicas and Sentinels.

mod cache_client;
mod mutants;
mod steps;

use crate::plan::{
    built_in::{BuiltIn, ClientMetrics, GenericMutants},
    example_server::ExampleServer,
};

pub(super) const SYSTEM: BuiltIn = BuiltIn {
    topics: &[(
        "Applications that cache in Redis",
        &["aikernel/steps/cache/", "aikernel/steps/metrics.rs", "aikernel/steps/rewrite.rs"],
    )],
    servers: &[CACHE_CLIENT],
    mutants: &[mutants::MUTANTS],
    generic_mutants: GenericMutants::OfFailoverAndUses,
    tour: &[("HA-4", "Sentinel fails over to a replica")],
    client_metrics: Some(METRICS),
    ..BuiltIn::new("aikernel", "HA-")
};

/// The example server that stands in for a service which uses the cache.
pub(crate) const CACHE_CLIENT: ExampleServer = ExampleServer {
    name: "cache-client",
    program: "cache-client",
    repository: "aikernel-catalog-api",
    replaces_any_tag: false,
    serve: |_| Box::pin(cache_client::serve()),
};

/// The Prometheus metrics in which clients of the cache report their hits and misses.
pub(crate) const METRICS: ClientMetrics = ClientMetrics {
    job: "catalog-api",
    prefix: "aikernel_",
    hit_rate: "aikernel_cache_hit_rate",
    hits: "aikernel_cache_hits_total",
    misses: "aikernel_cache_misses_total",
};
