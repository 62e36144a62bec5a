//! The options for loading manifests: how to render charts, and which files and hosts the manifests
//! may reach.

use super::release::ChartOptions;
use redis_conformance_base::{root::BaseFolder, trust::Trust};
use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

/// The files from [`take_values`]. Only the public library functions use them, because their
/// signatures have no parameter for values files.
static LIBRARY_VALUES_FILES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

#[derive(Clone, Debug)]
pub struct LoadOptions {
    pub charts: Arc<ChartOptions>,
    /// The files and hosts that the manifests may reach, and the folder that relative paths start
    /// in.
    pub trust: Trust,
}

impl LoadOptions {
    pub fn new(charts: ChartOptions, trust: Trust) -> Self {
        Self { charts: Arc::new(charts), trust }
    }

    /// Returns the same options, with relative paths starting in this folder.
    pub fn rooted_at(&self, folder: &Path) -> Self {
        Self { trust: self.trust.rooted_at(folder), ..self.clone() }
    }

    pub fn root(&self) -> &BaseFolder {
        self.trust.root()
    }

    /// Returns the defaults for the public library functions, which take no options. The rest of
    /// this crate passes its own options instead.
    pub fn for_library() -> Self {
        let values = LIBRARY_VALUES_FILES.lock().unwrap_or_else(PoisonError::into_inner).clone();
        Self::new(ChartOptions { values, ..ChartOptions::default() }, Trust::inherited())
    }
}

/// Sets the Helm values files for all charts that the library's functions render from now on.
pub fn take_values(files: &[PathBuf]) {
    *LIBRARY_VALUES_FILES.lock().unwrap_or_else(PoisonError::into_inner) = files.to_vec();
}
