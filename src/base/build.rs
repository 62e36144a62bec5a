//! Identifies this build of the program. Users build from any commit, so the package's version
//! alone is not enough.

/// The package's version and the digest of its sources, such as `0.1.0-3f2a9c01b7de`. It is also
/// valid as the tag of an image.
pub(crate) const VERSION: &str =
    concat!(env!("CARGO_PKG_VERSION"), "-", env!("REDIS_CONFORMANCE_BUILD"));

/// The digest alone, which `build.rs` computes.
pub(crate) const DIGEST: &str = env!("REDIS_CONFORMANCE_BUILD");

/// The commit of the checkout in which the program was built. Uncommitted changes show only in the
/// digest.
pub(crate) const COMMIT: Option<&str> = option_env!("REDIS_CONFORMANCE_BUILD_COMMIT");

/// The web address that this checkout was cloned from.
pub(crate) const ORIGIN: Option<&str> = option_env!("REDIS_CONFORMANCE_BUILD_ORIGIN");

/// The platform that the program is built for, such as `x86_64-unknown-linux-gnu`.
pub(crate) const TRIPLE: &str = env!("REDIS_CONFORMANCE_TRIPLE");

/// The hidden argument with which the program prints its [`identity`].
pub(crate) const IDENTIFY_ARGUMENT: &str = "__build";

/// Returns a text that is equal for two builds with the same sources and the same
/// [`target_features`].
pub(crate) fn identity() -> String {
    format!("{VERSION} [{}]", target_features().join(","))
}

/// Returns the enabled Cargo features that add targets. A target is an environment that runs the
/// manifests, such as Docker or kind.
pub(crate) fn target_features() -> Vec<&'static str> {
    let all = [
        ("docker", cfg!(feature = "docker")),
        ("kind", cfg!(feature = "kind")),
        ("k3d", cfg!(feature = "k3d")),
        ("kube", cfg!(feature = "kube")),
    ];
    all.into_iter().filter(|(_, is_enabled)| *is_enabled).map(|(name, _)| name).collect()
}
