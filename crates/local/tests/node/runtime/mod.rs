//! The runtime of the local target, tried from within a node of its own: sandboxes, networks,
//! containers and what is left of them.

mod commands;
mod containers;
#[path = "../../../../../ci/bench/measures/pod.rs"]
mod measures;
mod network;
mod roots;
mod runs;
mod scene;

pub(crate) const TESTS: &[&[crate::Test]] = &[
    network::TESTS,
    containers::TESTS,
    roots::TESTS,
    commands::TESTS,
    runs::TESTS,
    measures::TESTS,
];

async fn start(test: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    tokio::task::LocalSet::new().run_until(test).await
}
