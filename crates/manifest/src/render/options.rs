//! The options for loading manifests: how to render charts, and which files and hosts the manifests
//! may reach.

use super::release::ChartOptions;
use redis_conformance_base::{root::BaseFolder, trust::Trust};
use std::{path::Path, sync::Arc};

#[derive(Clone, Debug)]
pub struct LoadOptions {
    pub charts: Arc<ChartOptions>,
    /// The files and hosts that the manifests may reach, and the folder that relative paths start
    /// in.
    pub trust: Trust,
    /// The patterns of the images that the config file maps to a Redis.
    pub redis_images: Arc<[String]>,
}

impl LoadOptions {
    pub fn new(charts: ChartOptions, trust: Trust) -> Self {
        Self { charts: Arc::new(charts), trust, redis_images: Arc::default() }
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
        Self::new(ChartOptions::default(), Trust::inherited())
    }
}
