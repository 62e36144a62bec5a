//! A run of guarantees leaves nothing on a cluster that it does not delete.

use crate::{cluster::Cluster, report::outcomes};
use redis_conformance_testing::Finish as _;

/// They create claims, storage classes and packet filters, and stop nodes.
const GUARANTEES: [&str; 5] = ["MCP-P5", "MCP-P12", "BUS-14", "HA-8", "HA-15"];

pub(crate) fn hold(cluster: &Cluster) {
    let chosen = GUARANTEES.map(|guarantee| ["--guarantee", guarantee]);
    all_hold(
        cluster,
        &[&["mcp", "agentsmith", "aikernel"], chosen.as_flattened()].concat(),
        GUARANTEES.len(),
    );
}

fn all_hold(cluster: &Cluster, what: &[&str], guarantees: usize) {
    let output = cluster.run(&[what, &["--format", "json"]].concat()).finish();
    let report = output.json();
    let outcomes = outcomes(&report);
    for (guarantee, scenarios) in &outcomes {
        for (outcome, words) in scenarios {
            // Storage whose volumes belong to root is what kind has not.
            let is_known = outcome == "unsupported" && words.contains("root-owned-volumes");
            assert!(outcome == "passed" || is_known, "{guarantee} {outcome}: {words}");
        }
        assert!(
            scenarios.iter().any(|(outcome, _)| outcome == "passed"),
            "{guarantee} is not tested at all on kind"
        );
    }
    output.passes();
    assert_eq!(outcomes.len(), guarantees, "{:?}", outcomes.keys());
    assert_eq!(report["run"]["target"], "kind");
    let (scenarios, seconds) = (
        outcomes.values().flatten().count(),
        report["run"]["took_ms"].as_f64().unwrap_or_default() / 1000.0,
    );
    println!("{scenarios} scenarios in {seconds:.0} s");
    assert_eq!(
        (cluster.left().as_str(), cluster.journals().len(), cluster.filters().len()),
        ("", 0, 0)
    );
}
