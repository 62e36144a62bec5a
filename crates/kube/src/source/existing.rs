//! Runs on an existing cluster that is shared with other users. The run only changes its own
//! namespaces, or the one given with `--namespace`.

use super::rights;
use crate::{
    access::Access,
    cluster::{ClusterInfo, Source},
    journal::Journal,
};
use async_trait::async_trait;
use redis_conformance_images::Image;

/// An existing cluster, which the run neither creates nor deletes.
pub struct Existing(ClusterInfo);

impl Existing {
    /// Uses the cluster of a kubeconfig context. That cluster must be able to pull `client_image`.
    ///
    /// With a `namespace`, the run stays inside that namespace and creates no others.
    #[must_use]
    pub fn of(access: Access, client_image: String, namespace: Option<String>) -> Self {
        Self(ClusterInfo { target: "cluster", access, nodes: None, lent: namespace, client_image })
    }
}

#[async_trait]
impl Source for Existing {
    /// Connects to the cluster, and checks that the user has the permissions that a run needs.
    async fn get(&self, _journal: &Journal) -> anyhow::Result<ClusterInfo> {
        let Self(info) = self;
        let client = info.access.connect().await?;
        let fixed_namespace = info.lent.as_deref();
        rights::check(&client, fixed_namespace).await?;
        Ok(info.clone())
    }

    /// Always fails, because images can be imported only into the nodes of kind and k3d.
    async fn bring(
        &self,
        image: &str,
        _stand_in: Option<Image>,
    ) -> anyhow::Result<Result<(), String>> {
        anyhow::bail!("{image} cannot be brought to a cluster that is not ours")
    }

    /// The cluster still exists after the run.
    fn stays(&self) -> bool {
        true
    }

    /// There is nothing to delete at the end of the run.
    async fn give_back(&self, _journal: &Journal) -> anyhow::Result<()> {
        Ok(())
    }
}
