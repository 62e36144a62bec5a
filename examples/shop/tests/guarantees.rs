//! Each guarantee in `features/`, and each event on `k8s/`, as a test.

fn main() -> std::process::ExitCode {
    redis_conformance::cargo_test(&[])
}
