//! A distributed cache with replicas and Sentinels.
//!
//! This is one of the built-in systems. The ids of its guarantees begin with `HA-`.

mod cache_client;
mod mutants;
mod steps;

use redis_conformance_plan::{
    built_in::{BuiltIn, ClientMetrics, GenericMutants},
    example_server::ExampleServer,
};

pub(super) const SYSTEM: BuiltIn = BuiltIn {
    // The heading for this system's steps in the list of all steps, and the files that have them.
    topics: &[(
        "Applications that cache in Redis",
        &["aikernel/steps/cache/", "aikernel/steps/metrics.rs", "aikernel/steps/rewrite.rs"],
    )],
    servers: &[CACHE_CLIENT],
    example_api_guarantees: &["HA-23", "HA-24"],
    mutants: &[mutants::MUTANTS],
    // Of the mutants for the guarantees of any Redis, only those about failover and about uses such
    // as a cache apply.
    generic_mutants: GenericMutants::OfFailoverAndUses,
    // The guarantee that `demo --tour` shows, with its title.
    tour: &[("HA-4", "Sentinel fails over to a replica")],
    client_metrics: Some(METRICS),
    ..BuiltIn::new("aikernel", "HA-")
};

/// The example server that plays a service which uses the cache. It is this program, started in the
/// place of the image `aikernel-catalog-api`.
pub const CACHE_CLIENT: ExampleServer = ExampleServer {
    name: "cache-client",
    program: "cache-client",
    repository: "aikernel-catalog-api",
    replaces_any_tag: false,
    serve: |_| Box::pin(cache_client::serve()),
};

/// The Prometheus metrics in which clients of the cache report their hits and misses.
pub const METRICS: ClientMetrics = ClientMetrics {
    job: "catalog-api",
    prefix: "aikernel_",
    hit_rate: "aikernel_cache_hit_rate",
    hits: "aikernel_cache_hits_total",
    misses: "aikernel_cache_misses_total",
};
