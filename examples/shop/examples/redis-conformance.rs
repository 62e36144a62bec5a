//! The program that runs the pods of each `Deployment`. `cargo test` builds it.
//!
//! It takes all commands: `cargo run --example redis-conformance -- doctor`.

fn main() -> std::process::ExitCode {
    redis_conformance::cli::main()
}
