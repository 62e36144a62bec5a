//! Runs your Kubernetes or Compose manifests with real Redis, breaks things on purpose, and checks
//! what survives.
//!
//! # A fixture
//!
//! ```no_run
//! use redis_conformance::{Deployment, redis::AsyncTypedCommands as _};
//!
//! # /*
//! #[tokio::test]
//! # */
//! async fn baskets_survive() -> Result<(), Box<dyn std::error::Error>> {
//!     let shop = Deployment::start("k8s").await?;
//!     shop.connection().await?.sadd("basket:alice", "tea").await?;
//!     shop.step("When Redis is deleted").await?;
//!     shop.step("Then Redis recovers within 30 seconds").await?;
//!     assert!(shop.connection().await?.sismember("basket:alice", "tea").await?);
//!     Ok(())
//! }
//! ```
//!
//! The pods run in a child process. Put this into `examples/redis-conformance.rs` of your crate,
//! and `cargo test` builds its program:
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     redis_conformance::cli::main()
//! }
//! ```
//!
//! The folder `examples/shop` of the repository is a whole crate to copy.
//!
//! # Cargo features
//!
//! | feature | gives |
//! |---|---|
//! | `docker` | the target `docker`, which is the default on macOS |
//! | `kind`, `k3d` | the target of that name; `kind` also gives `cluster` |
//! | `k8s-1-37` (default), `k8s-1-34` | that version of k8s-openapi; enable neither if your crate chooses one |
//! | `ring` (default), `aws-lc-rs` | the provider of rustls; enable only the one that your crate uses |
//!
//! # What the library offers
//!
//! These items keep working from one release to the next:
//!
//! * [`cargo_test`] makes each guarantee and each event a test of `cargo test`.
//! * [`Steps`] adds your own steps in Rust to such a test program.
//! * [`Deployment`] runs your manifests for a plain test, breaks them on purpose, and gives your
//!   code a client of [`redis`] or an address.
//! * [`DeploymentWorld`] adds the built-in steps to your cucumber-rs suite.
//! * [`cli::main`] runs the whole program, as part of a program of your own.
//! * [`manifest::ManifestSet`] reads manifests: the objects that `kubectl apply` would send for a
//!   file, a folder or a kustomization, each field with its file, line and column.

#![warn(missing_docs, reason = "users read only the docs of this crate")]

pub use cli::{
    cargo_test::cargo_test,
    own_code::{
        Answer, Deployment, DeploymentBuilder, DeploymentWorld, Error, Scenario, StepFn, Steps,
    },
};
pub use redis;

pub mod cli;

/// Reads manifest sets: objects as `kubectl apply` would send them, each field with its file, line
/// and column.
///
/// Start with `ManifestSet::load`, which reads a file, a folder or a kustomization, or returns a
/// `ManifestError`. It needs a Tokio runtime. Each `Object` of the set holds its JSON and has an
/// `ObjectKey`. `Object::at` returns a field by its JSON pointer, and `Object::place_of` the
/// `Place` where it is written.
pub mod manifest {
    #[doc(inline)]
    pub use redis_conformance_manifest::{ManifestError, ManifestSet, Object, ObjectKey, Place};
}
