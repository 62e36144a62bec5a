//! How a cluster is reached.

use anyhow::Context as _;
use kube::{
    Client, Config,
    config::{KubeConfigOptions, Kubeconfig},
};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// How a cluster is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The file that says so.
    pub kubeconfig: PathBuf,
    /// The context in it; never merely the current one.
    pub context: String,
}

impl Access {
    /// A client of the API server: it repeats nothing by itself, since a refusal is an answer here.
    pub(super) async fn connect(&self) -> anyhow::Result<Client> {
        let Self { kubeconfig, context } = self;
        let shown = || kubeconfig.display().to_string();
        let file = Kubeconfig::read_from(kubeconfig)
            .with_context(|| format!("the kubeconfig {} cannot be read", shown()))?;
        let names: Vec<&str> = file.contexts.iter().map(|named| named.name.as_str()).collect();
        anyhow::ensure!(
            names.contains(&context.as_str()),
            "{} has no context {context:?}; it has {}",
            shown(),
            names.join(", ")
        );
        let options =
            KubeConfigOptions { context: Some(context.clone()), ..KubeConfigOptions::default() };
        let mut config = Config::from_custom_kubeconfig(file, &options)
            .await
            .with_context(|| format!("context {context} of {}", shown()))?;
        config.default_retry = false;
        crate::base::tls::ensure_default_provider();
        Client::try_from(config).with_context(|| format!("context {context} of {}", shown()))
    }
}
