//! Which build of the program this is. Users build from a commit, so the package's version alone does not say it.

/// The package's version and the digest of its sources, such as `0.1.0-3f2a9c01b7de`. It is also valid as the tag of an image.
pub(crate) const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "-", env!("REDIS_CONFORMANCE_BUILD"));

/// The digest alone, which `build.rs` computes.
pub(crate) const DIGEST: &str = env!("REDIS_CONFORMANCE_BUILD");
