//! What every reader of manifests is given: the options for charts, and what the manifests may
//! reach.

use super::release::ChartOptions;
use crate::base::{root::Root, trust::Trust};
use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

/// Only the released functions read it: their signatures have no room for values.
static TAKEN_VALUES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

#[derive(Clone, Debug)]
pub(crate) struct LoadOptions {
    pub(crate) charts: Arc<ChartOptions>,
    pub(crate) trust: Trust,
}

impl LoadOptions {
    pub(crate) fn new(charts: ChartOptions, trust: Trust) -> Self {
        Self { charts: Arc::new(charts), trust }
    }

    /// The same for paths that begin in this folder.
    pub(crate) fn rooted_at(&self, folder: &Path) -> Self {
        Self { trust: self.trust.rooted_at(folder), ..self.clone() }
    }

    pub(crate) fn root(&self) -> &Root {
        self.trust.root()
    }

    /// The defaults of the released functions, which take no options. The engine passes its own.
    pub(crate) fn of_library() -> Self {
        let values = TAKEN_VALUES.lock().unwrap_or_else(PoisonError::into_inner).clone();
        Self::new(ChartOptions { values, ..ChartOptions::default() }, Trust::inherited())
    }
}

/// Takes the files that replace values of the charts that the library's functions render from now
/// on.
pub fn take_values(files: &[PathBuf]) {
    *TAKEN_VALUES.lock().unwrap_or_else(PoisonError::into_inner) = files.to_vec();
}
