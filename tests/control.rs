//! The local target as a cluster, tried from within its node with real Redis: each test is a sentence about Kubernetes.
//!
//! Has its own `main`, since the node must be entered before any thread exists.

#[path = "control/admission.rs"]
mod admission;
#[path = "control/containers.rs"]
mod containers;
#[path = "support/node.rs"]
mod entering;
#[path = "control/images.rs"]
mod images;
#[path = "control/limit_ranges.rs"]
mod limit_ranges;
#[path = "control/links.rs"]
mod links;
#[path = "control/nodes.rs"]
mod nodes;
#[path = "control/policies.rs"]
mod policies;
#[path = "control/probes.rs"]
mod probes;
#[path = "control/scene.rs"]
mod scene;
#[path = "control/storage.rs"]
mod storage;
#[path = "control/truth.rs"]
mod truth;
#[path = "control/workloads.rs"]
mod workloads;

use anyhow::Result;
use libtest_mimic::{Arguments, Trial};
use redis_conformance::target::{image, local::node};
use std::{ffi::OsString, future::Future, pin::Pin, process::ExitCode, time::Duration};

/// A test: its name and what makes it.
pub(crate) type Test = (&'static str, fn() -> Pin<Box<dyn Future<Output = Result<()>> + Send>>);

/// Names the tests of a file.
#[macro_export]
macro_rules! tests {
    ($($name:ident),* $(,)?) => { pub(crate) const TESTS: &[$crate::Test] = &[$((stringify!($name), || Box::pin($name()))),*]; };
}

/// No test here waits longer for anything.
const LIMIT: Duration = Duration::from_secs(120);
/// As many clusters at once.
const AT_ONCE: usize = 8;

fn main() -> ExitCode {
    image::multicall().or_else(|| node::dispatch(run)).unwrap_or_else(entering::enter)
}

fn run(arguments: Vec<OsString>) -> ExitCode {
    let mut options = Arguments::from_iter(["control".into()].into_iter().chain(arguments));
    options.test_threads.get_or_insert(AT_ONCE);
    let all: Vec<Test> = [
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
    ]
    .concat();
    tracing_subscriber::fmt().with_env_filter(tracing_subscriber::EnvFilter::from_default_env()).with_writer(std::io::stderr).init();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    let trial = |(name, test): Test| {
        let runtime = runtime.handle().clone();
        Trial::test(name, move || {
            let result = runtime.block_on(async { tokio::time::timeout(LIMIT, tokio::spawn(test())).await });
            result.map_err(|_| format!("not done within {LIMIT:?}"))??.map_err(|error| format!("{error:#}").into())
        })
    };
    libtest_mimic::run(&options, all.into_iter().map(trial).collect()).exit_code()
}
