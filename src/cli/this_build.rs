//! Describes this build from what `build.rs` found, and registers it for the other crates.

use redis_conformance_base::{build, build::Build};

inventory::submit!(Build {
    version: concat!(env!("CARGO_PKG_VERSION"), "-", env!("REDIS_CONFORMANCE_BUILD")),
    digest: env!("REDIS_CONFORMANCE_BUILD"),
    source_folder: env!("CARGO_MANIFEST_DIR"),
    target_features: &[
        ("docker", cfg!(feature = "docker")),
        ("kind", cfg!(feature = "kind")),
        ("k3d", cfg!(feature = "k3d")),
        ("kube", cfg!(feature = "kube")),
    ],
    embedded: include!(concat!(env!("OUT_DIR"), "/embedded.rs")),
});

/// The commit of the checkout in which the program was built. Uncommitted changes show only in the
/// digest.
pub(super) const COMMIT: Option<&str> = option_env!("REDIS_CONFORMANCE_BUILD_COMMIT");

/// The web address that this checkout was cloned from.
pub(super) const ORIGIN: Option<&str> = option_env!("REDIS_CONFORMANCE_BUILD_ORIGIN");

/// The platform that the program is built for, such as `x86_64-unknown-linux-gnu`.
pub(super) const TRIPLE: &str = env!("REDIS_CONFORMANCE_TRIPLE");

/// The hidden argument with which the program prints its [`identity`].
pub(super) const IDENTIFY_ARGUMENT: &str = "__build";

/// Returns a text that is equal for two builds with the same sources and the same targets.
pub(super) fn identity() -> String {
    format!("{} [{}]", build::version(), build::target_features().join(","))
}
