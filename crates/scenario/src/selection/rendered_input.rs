//! Passes a deployment that `gate` has rendered on to a run, in a file.
//!
//! The run tests exactly these objects. A path would be searched again, and the search may find
//! another deployment in the same folder.

use anyhow::Context as _;
use redis_conformance_manifest::{
    LoadOptions, ManifestSet,
    inventory::{DeploymentCandidate, DiscoveredDeployment, OnBuildError},
};
use serde::{Deserialize, Serialize};
use std::{fs, path::Path};

/// The objects of one deployment, and the files that they were rendered from.
#[derive(Serialize, Deserialize)]
pub struct RenderedInput {
    candidate: DeploymentCandidate,
    set: ManifestSet,
}

impl RenderedInput {
    pub fn new(candidate: DeploymentCandidate, set: ManifestSet) -> Self {
        Self { candidate, set }
    }

    pub fn write(&self, file: &Path) -> anyhow::Result<()> {
        fs::write(file, serde_json::to_vec(self)?).context("the rendered objects cannot be written")
    }

    pub(super) fn read(file: &Path) -> anyhow::Result<Self> {
        let json = fs::read(file).context("the rendered objects cannot be read")?;
        Ok(serde_json::from_slice(&json)?)
    }

    /// Returns the deployment with the given objects. Its files are loaded only for their releases,
    /// which an upgrade and the advice render again.
    pub(super) async fn into_deployment(
        self,
        on_error: OnBuildError,
        options: &LoadOptions,
    ) -> DiscoveredDeployment {
        let as_written = self.candidate.load(options).await;
        let mut deployment =
            Box::pin(as_written.reload_from_repaired_copy(on_error, options)).await;
        if let Ok((set, _)) = &mut deployment.loaded {
            *set = self.set;
        }
        deployment
    }
}
