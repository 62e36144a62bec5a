//! Connects to a cluster's API server through a kubeconfig file and one of its contexts.

use anyhow::Context as _;
use kube::{
    Client, Config,
    config::{KubeConfigOptions, Kubeconfig},
};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The kubeconfig and context through which a cluster is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The path of the kubeconfig file.
    pub kubeconfig: PathBuf,
    /// The name of the context. The file's current context is never used implicitly.
    pub context: String,
}

impl Access {
    /// Returns a client for the API server.
    pub(super) async fn connect(&self) -> anyhow::Result<Client> {
        let Self { kubeconfig, context } = self;
        let path = kubeconfig.display().to_string();
        let file = Kubeconfig::read_from(kubeconfig)
            .with_context(|| format!("the kubeconfig {path} cannot be read"))?;

        let contexts: Vec<&str> = file.contexts.iter().map(|named| named.name.as_str()).collect();
        anyhow::ensure!(
            contexts.contains(&context.as_str()),
            "{path} has no context {context:?}; it has {}",
            contexts.join(", ")
        );

        let options =
            KubeConfigOptions { context: Some(context.clone()), ..KubeConfigOptions::default() };
        let mut config = Config::from_custom_kubeconfig(file, &options)
            .await
            .with_context(|| format!("context {context} of {path}"))?;
        // A rejected request is a result that scenarios check, so the client must not retry it.
        config.default_retry = false;

        redis_conformance_base::tls::ensure_default_provider();
        Client::try_from(config).with_context(|| format!("context {context} of {path}"))
    }
}
