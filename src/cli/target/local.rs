//! The provider for the target `local`, and the sources of images that the config file sets up.
//!
//! The environment of each scenario is a simulated cluster on this machine.

use super::super::{CommandError, progress::send};
use async_trait::async_trait;
use redis_conformance_images as image;
use redis_conformance_images::{Programs, Replacement, is_without_registries};
use redis_conformance_local::control::{LocalOptions, LocalTarget};
use redis_conformance_plan::config_file::Config;
use redis_conformance_scenario::case::Provider;
use redis_conformance_target::{Target, TargetError};
use redis_conformance_verdicts::progress::Event;
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::sync::mpsc::UnboundedSender;

/// The time until a silent node is NotReady. It is a setting of the cluster and not of the
/// manifests, so it can be short.
const MONITOR_GRACE: Duration = Duration::from_secs(4);
/// How long pods stay on a NotReady node, unless their manifest has its own toleration.
const TOLERATION: Duration = Duration::from_secs(2);
/// Enough for five Redis that must not share a node; a node costs nothing until a pod runs there.
const NODES: usize = 5;

/// Returns a source of images that pulls from registries, except where the config file names
/// stand-in programs. It sends the progress of each image to `events`.
///
/// # Errors
/// If the image cache cannot be used.
pub(in crate::cli) fn with_registries(
    config: &Config,
    events: UnboundedSender<Event>,
) -> Result<Programs, CommandError> {
    let registries = image::client_settings(&config.registries);
    let cache_limit = config.registries.cache_limit.as_u64();
    let programs = image::cache().and_then(|cache| {
        Programs::new(config.built_ins, &config.images).with_registries(
            &cache,
            registries,
            cache_limit,
            listener(events),
        )
    });
    Ok(programs.map_err(|error| {
        anyhow::Error::from(error).context("the folder for images cannot be used")
    })?)
}

/// The source of images for the targets that run in Docker.
#[cfg(any(feature = "docker", feature = "kube"))]
pub(in crate::cli) fn supplier(
    config: &Config,
    events: UnboundedSender<Event>,
) -> image::supply::ImageSupplier {
    image::supply::ImageSupplier::new(
        image::client_settings(&config.registries),
        config.registries.cache_limit.as_u64(),
        listener(events),
    )
}

/// Returns a callback that forwards the progress of each image pull to `events`.
fn listener(events: UnboundedSender<Event>) -> image::Listener {
    Box::new(move |image: &str, progress| {
        send(&events, Event::ImageComes { image: image.to_owned(), progress });
    })
}

/// Starts a separate simulated cluster on this machine for each scenario.
pub(in crate::cli) struct LocalProvider {
    /// Resolves each image to a pulled image or to a stand-in.
    programs: Programs,
    /// The number of clusters that were started so far.
    started: AtomicUsize,
}

impl LocalProvider {
    /// Sets up the images and the stand-ins. The stand-ins of the config file take precedence.
    ///
    /// # Errors
    /// When there is neither a registry nor a Redis on this machine.
    pub(super) fn new(
        config: &Config,
        events: UnboundedSender<Event>,
    ) -> Result<Self, CommandError> {
        let programs = if is_without_registries() {
            let programs = Programs::new(config.built_ins, &config.images);
            // Fails early if this machine has no Redis either.
            programs.redis_servers().map_err(anyhow::Error::from)?;
            programs
        } else {
            with_registries(config, events)?
        };
        Ok(Self { programs, started: AtomicUsize::new(0) })
    }
}

#[async_trait]
impl Provider for LocalProvider {
    async fn start(&self, name: &str, _alone: bool) -> Result<Arc<dyn Target>, TargetError> {
        // Names of scenarios need not be unique, names of clusters must be.
        let number = self.started.fetch_add(1, Ordering::Relaxed);
        let mut options = LocalOptions::named(format!("{number}-{name}"), self.programs.clone());
        options.nodes = NODES;
        options.monitor_grace = MONITOR_GRACE;
        options.toleration = TOLERATION;
        LocalTarget::start(options).await
    }

    fn replacements(&self) -> Vec<Replacement> {
        self.programs.replacements()
    }

    /// Returns a note for the report that names the installed servers that have run in the place
    /// of official images.
    fn remarks(&self) -> Vec<String> {
        if self.programs.asks_registries() {
            // With registries, each replaced image gets a note of its own.
            return Vec::new();
        }
        let servers = self.programs.used_servers();
        let (verb, explanation) = match servers.len() {
            0 => return Vec::new(),
            1 => ("runs", ""),
            _ => ("run", ", each where its version is nearest"),
        };
        vec![format!(
            "{} of this machine {verb} in the place of official images{explanation}",
            servers.join(" and ")
        )]
    }
}
