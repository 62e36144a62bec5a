//! Methods that released versions of the library offered, and that the program itself does not use.
//! They stand here because only the crate of a type can give it methods.

use super::{
    built_in::BuiltIns,
    spec::{System, SystemError},
};
use redis_conformance_base::root::BaseFolder;
use std::path::Path;

impl System {
    /// Finds the built-in system `name`. Any other name is a path of manifests, which gets the
    /// generic features.
    ///
    /// The folder `home` holds `features/` and `k8s/`. `manifests` replaces the system's own
    /// manifests.
    ///
    /// # Errors
    /// [`SystemError`] when there is no such system or path, or its features cannot be read.
    pub fn find(name: &str, home: &Path, manifests: Option<&Path>) -> Result<Self, SystemError> {
        Self::resolve(BuiltIns::of_program(), name, home, manifests, BaseFolder::CURRENT)
    }
}
