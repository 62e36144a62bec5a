//! Runs on an existing cluster that is shared with other users. The run only changes its own
//! namespaces, or the one given with `--namespace`.

use super::rights;
use crate::targets::{
    image::Image,
    kube::{
        access::Access,
        cluster::{ClusterInfo, Source},
        journal::Journal,
    },
};
use async_trait::async_trait;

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
    async fn get(&self, _journal: &Journal) -> anyhow::Result<ClusterInfo> {
        let Self(given) = self;
        let client = given.access.connect().await?;
        rights::check(&client, given.lent.as_deref()).await?;
        Ok(given.clone())
    }

    async fn bring(
        &self,
        image: &str,
        _stand_in: Option<Image>,
    ) -> anyhow::Result<Result<(), String>> {
        anyhow::bail!("{image} cannot be brought to a cluster that is not ours")
    }

    fn stays(&self) -> bool {
        true
    }

    async fn give_back(&self, _journal: &Journal) -> anyhow::Result<()> {
        Ok(())
    }
}
