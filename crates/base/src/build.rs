//! Identifies this build of the program. Users build from any commit, so the package's version
//! alone is not enough.
//!
//! Only the root crate sees all sources, so it registers the [`Build`] when the program is linked.
//! A constant here would compile every crate again after each edit.

/// The name of the root package and of its program.
pub const NAME: &str = "redis-conformance";

/// What only the root crate knows.
pub struct Build {
    /// The package's version and the digest, such as `0.1.0-3f2a9c01b7de`. It is also valid as the
    /// tag of an image.
    pub version: &'static str,
    /// The digest of all sources.
    pub digest: &'static str,
    /// The folder in which the root package was built.
    pub source_folder: &'static str,
    /// Each Cargo feature that adds a target, and whether it is enabled.
    pub target_features: &'static [(&'static str, bool)],
    /// The files of `features/` and `k8s/`, each as its path and its content.
    pub embedded: &'static [(&'static str, &'static [u8])],
}

inventory::collect!(Build);

/// The unit tests of the other crates are linked without the root.
static WITHOUT_ROOT: Build = Build {
    version: concat!(env!("CARGO_PKG_VERSION"), "-test"),
    digest: "test",
    source_folder: "",
    target_features: &[],
    embedded: &[],
};

/// Returns the build that the root crate has registered.
pub fn current() -> &'static Build {
    inventory::iter::<Build>.into_iter().next().unwrap_or(&WITHOUT_ROOT)
}

/// Returns [`Build::version`].
pub fn version() -> &'static str {
    current().version
}

/// Returns the enabled Cargo features that add targets.
pub fn target_features() -> Vec<&'static str> {
    let all = current().target_features.iter();
    all.filter(|(_, is_enabled)| *is_enabled).map(|(name, _)| *name).collect()
}
