//! Each guarantee of the built-in systems as a test, on this machine and on the target of each
//! enabled feature.

fn main() -> std::process::ExitCode {
    redis_conformance::cargo_test(&["mcp", "agentsmith", "aikernel"])
}
