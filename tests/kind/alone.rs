//! A cluster of one node, as `kind create cluster` makes it: the API server runs there, so that a
//! run must not stop it for good.

use crate::{built::Built, cluster::Cluster, report::outcomes, workers};
use redis_conformance_testing::Finish as _;

pub(crate) fn keeps_its_node() {
    let cluster = Cluster::plain();
    let run = |arguments: &[&str]| {
        outcomes(&cluster.run(&[arguments, &["--format", "json"]].concat()).finish().json())
    };
    let lost = &run(&["ci/bench/redis.yaml", "--guarantee", "GEN-3"])["GEN-3"];
    let is_told = |(outcome, words): &(String, String)| {
        outcome == "unsupported" && words.contains("{\"nodes\":2}")
    };
    assert!(!lost.is_empty() && lost.iter().all(is_told), "{lost:?}");
    // Everything at once is something else: it comes back, and the clients' pod with it.
    let restarted = &run(&["mcp", "--guarantee", "MCP-P8"])["MCP-P8"];
    assert!(
        !restarted.is_empty() && restarted.iter().all(|(outcome, _)| outcome == "passed"),
        "{restarted:?}"
    );
    assert_eq!(
        (cluster.left().as_str(), cluster.stopped().len(), cluster.journals().len()),
        ("", 0, 0)
    );
}

pub(crate) fn finds_a_stuck_worker() {
    let cluster = Cluster::plain();
    workers::are_told_apart(&cluster.run(&workers::ARGUMENTS).finish());
}

pub(crate) fn runs_a_built_application() {
    let cluster = Cluster::plain();
    let file = cluster.folder.path().join("shop.yaml");
    let _images = Built::workers(&file);
    workers::are_told_apart(&cluster.run(&workers::ARGUMENTS[1..]).arg(file).finish());
}
