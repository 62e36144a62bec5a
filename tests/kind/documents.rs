//! Every document that has features holds, as it does on this machine.

use crate::{
    cluster::{Cluster, report},
    report::outcomes,
};

/// Of the cache those promises that rest on what a real cluster does: names, placement, links, policies. All of them take twenty minutes,
/// since three Redis start for each; `ci/parity/run` tries them.
const OF_THE_CACHE: &[&str] = &["HA-1", "HA-2", "HA-3", "HA-8", "HA-15"];

pub(crate) fn hold(cluster: &Cluster) {
    all_hold(cluster, &["mcp", "agentsmith"], 44);
    let mut of_the_cache = vec!["aikernel"];
    OF_THE_CACHE.iter().for_each(|guarantee| of_the_cache.extend(["--guarantee", guarantee]));
    all_hold(cluster, &of_the_cache, OF_THE_CACHE.len());
}

/// For every change. Each further system would cost minutes, to load its images.
pub(crate) fn a_failover_holds(cluster: &Cluster) {
    all_hold(cluster, &["aikernel", "--tags", "@HA-4 and @killed"], 1);
}

fn all_hold(cluster: &Cluster, what: &[&str], guarantees: usize) {
    let output = cluster.run(&[what, &["--format", "json"]].concat()).output().expect("the program");
    let report = report(&output);
    let outcomes = outcomes(&report);
    for (guarantee, scenarios) in &outcomes {
        for (outcome, words) in scenarios {
            // Storage whose volumes belong to root is what kind has not.
            let is_known = outcome == "unsupported" && words.contains("root-owned-volumes");
            assert!(outcome == "passed" || is_known, "{guarantee} {outcome}: {words}");
        }
        assert!(scenarios.iter().any(|(outcome, _)| outcome == "passed"), "{guarantee} is not proven at all on kind");
    }
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(outcomes.len(), guarantees, "{:?}", outcomes.keys());
    assert_eq!(report["run"]["target"], "kind");
    let (scenarios, seconds) = (outcomes.values().flatten().count(), report["run"]["took_ms"].as_f64().unwrap_or_default() / 1000.0);
    println!("{scenarios} scenarios in {seconds:.0} s");
    assert_eq!((cluster.left().as_str(), cluster.journals().len(), cluster.filters().len()), ("", 0, 0));
}
