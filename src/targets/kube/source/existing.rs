//! A cluster that is there already: it belongs to others, so only namespaces of the run are
//! touched, or the one that it was lent.

use super::rights;
use crate::targets::{
    image::Image,
    kube::{
        access::Access,
        cluster::{Given, Source},
        journal::Journal,
    },
};
use async_trait::async_trait;

/// A cluster that others use too.
pub struct Existing(Given);

impl Existing {
    /// The cluster of a context; the client image must be one that it can pull. With a namespace
    /// the run keeps to that one and makes none.
    #[must_use]
    pub fn of(access: Access, client_image: String, namespace: Option<String>) -> Self {
        Self(Given { target: "cluster", access, nodes: None, lent: namespace, client_image })
    }
}

#[async_trait]
impl Source for Existing {
    async fn get(&self, _journal: &Journal) -> anyhow::Result<Given> {
        let Self(given) = self;
        rights::check(&given.access.connect().await?, given.lent.as_deref()).await?;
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
