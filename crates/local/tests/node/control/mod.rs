//! The local target as a cluster, tried from within its node with real Redis: each test is a
//! sentence about Kubernetes.

mod admission;
mod containers;
mod images;
mod limit_ranges;
mod links;
mod nodes;
mod policies;
mod probes;
mod scene;
mod storage;
mod truth;
mod workloads;

pub(crate) const TESTS: &[&[crate::Test]] = &[
    workloads::TESTS,
    containers::TESTS,
    images::TESTS,
    probes::TESTS,
    storage::TESTS,
    nodes::TESTS,
    links::TESTS,
    policies::TESTS,
    admission::TESTS,
    limit_ranges::TESTS,
    truth::TESTS,
];

async fn start(
    test: impl Future<Output = anyhow::Result<()>> + Send + 'static,
) -> anyhow::Result<()> {
    tokio::spawn(test).await?
}
