//! The flag `--target` and its companions, and the provider that runs scenarios on each target.

#[cfg(feature = "kube")]
mod cluster;
mod local;

use super::{CommandError, headings};
use clap::Args;
#[cfg(feature = "docker")]
pub(super) use local::supplier;
pub(super) use local::with_registries;
use redis_conformance_base::{
    argument, build, host,
    host::{ThisHost, pods},
};
use redis_conformance_local::node;
use redis_conformance_plan::config_file::Config;
use redis_conformance_scenario::case::Provider;
use redis_conformance_verdicts::progress::Event;
use std::{path::PathBuf, sync::Arc};
use tokio::sync::mpsc::UnboundedSender;

/// The name of each target, and the Cargo feature that it needs, if any.
const TARGETS: &[(&str, Option<&str>)] = &[
    ("local", None),
    ("docker", Some("docker")),
    ("kind", Some("kind")),
    ("k3d", Some("k3d")),
    ("cluster", Some("kind")),
];

/// The default of `--target`. Pods need Linux, so other operating systems run them in Docker.
const DEFAULT_TARGET: &str = if cfg!(target_os = "linux") { "local" } else { "docker" };

/// Where to run.
#[derive(Clone, Debug, Args)]
pub(super) struct TargetArgs {
    /// One of local, docker, kind, k3d and cluster.
    ///
    /// `local` is this machine, `docker` a container, `kind` and `k3d` a cluster in Docker, and
    /// `cluster` an existing cluster.
    #[arg(long, value_name = "TARGET", default_value = DEFAULT_TARGET, value_parser = parse_target, help_heading = headings::TARGET)]
    pub(super) target: String,

    /// Context of the existing cluster in the kubeconfig file.
    ///
    /// Required with `--target cluster`.
    #[arg(long, value_name = "NAME", required_if_eq("target", "cluster"), help_heading = headings::TARGET)]
    pub(super) context: Option<String>,

    /// Kubeconfig file with that context.
    ///
    /// Default: the files in KUBECONFIG, or `~/.kube/config`.
    #[arg(long, value_name = "FILE", requires = "context", help_heading = headings::TARGET)]
    pub(super) kubeconfig: Option<PathBuf>,

    /// With --context: run inside this existing, empty namespace.
    ///
    /// Scenarios then run one at a time. Default: create new namespaces. Without --context it is
    /// the same as --release-namespace.
    #[arg(long, value_name = "NAME", help_heading = headings::TARGET)]
    pub(super) namespace: Option<String>,

    /// Image for client pods on the existing cluster.
    ///
    /// The cluster must be able to pull it. `redis-conformance image` creates it.
    #[arg(long, value_name = "IMAGE", help_heading = headings::TARGET)]
    pub(super) client_image: Option<String>,

    /// Name of the kind or k3d cluster.
    ///
    /// An existing cluster is used and kept; otherwise a new one is created and deleted after the
    /// run.
    #[arg(long, value_name = "NAME", help_heading = headings::TARGET)]
    pub(super) cluster_name: Option<String>,

    /// On a cluster: let pods reach servers outside the run.
    ///
    /// They can then change any server that the manifests name. Default: pods reach only each
    /// other and DNS, and nothing starts on a cluster that cannot enforce that.
    #[arg(long, help_heading = headings::TARGET)]
    pub(super) allow_network: bool,

    /// Skip no probe delay, back-off or timeout.
    ///
    /// By default, a run skips waits that cannot change the result.
    #[arg(long, help_heading = headings::RUN)]
    pub(super) real_time: bool,
}

/// Accepts the name of a target that this build supports.
fn parse_target(name: &str) -> Result<String, String> {
    let Some((_, needed_feature)) = TARGETS.iter().find(|(target, _)| *target == name) else {
        let names: Vec<&str> = TARGETS.iter().map(|(target, _)| *target).collect();
        return Err(format!("there is no such target; choose one of {}", names.join(", ")));
    };
    if let Some(feature) = needed_feature
        && !has_feature(feature)
    {
        return Err(format!(
            "this program was built without it; install it with `cargo install --locked --path . \
             --features {feature}`"
        ));
    }
    Ok(name.into())
}

/// Whether this program was built with a cargo feature.
pub(super) fn has_feature(name: &str) -> bool {
    build::target_features().contains(&name)
}

/// Returns the targets on which `cargo test` can run scenarios. These are the targets of this
/// build, except for `cluster`, which cannot be used without `--context`.
pub(super) fn cargo_test_targets() -> Vec<&'static str> {
    let has_tests = |name: &&str| match *name {
        "cluster" => false,
        "local" => cfg!(target_os = "linux"),
        other => parse_target(other).is_ok(),
    };
    TARGETS.iter().map(|(name, _)| *name).filter(has_tests).collect()
}

/// Fails within seconds if this machine cannot run the target. A run makes the same checks before
/// it starts anything.
pub(super) fn check(target_args: &TargetArgs) -> anyhow::Result<()> {
    match target_args.target.as_str() {
        "local" => {
            // The trial finds out whether this machine lets the program create Linux namespaces.
            let this_host = ThisHost { trial: node::trial() };
            Ok(host::require(&this_host, &[&pods::NFT, &pods::NAMESPACES])?)
        }
        #[cfg(feature = "docker")]
        "docker" => {
            check_docker_host()?;
            Ok(redis_conformance_docker::require_daemon()?)
        }
        #[cfg(feature = "kube")]
        "kind" | "k3d" => tokio::runtime::Runtime::new()?.block_on(
            cluster::cluster_tool(target_args)
                .check(target_args.cluster_name.as_deref().unwrap_or_default()),
        ),
        _ => Ok(()),
    }
}

impl TargetArgs {
    /// Returns the arguments that select this target in a command that repeats the run. `local`
    /// needs none, as it is the default.
    ///
    /// The generated name of a kind or k3d cluster is left out: that cluster is deleted after the
    /// run, and the next run creates another.
    pub(super) fn to_arguments(&self) -> Vec<String> {
        let mut arguments = Vec::new();
        if self.target != "local" {
            let kubeconfig = self.kubeconfig.as_ref().map(argument::from_path);
            let flags = [
                ("--target", Some(&self.target)),
                ("--cluster-name", self.cluster_name.as_ref()),
                ("--context", self.context.as_ref()),
                ("--kubeconfig", kubeconfig.as_ref()),
                ("--namespace", self.namespace.as_ref()),
                ("--client-image", self.client_image.as_ref()),
            ];
            for (flag, value) in flags {
                if let Some(value) = value {
                    arguments.extend([flag.to_owned(), value.clone()]);
                }
            }
        }
        if self.reaches_network() {
            arguments.push("--allow-network".to_owned());
        }
        if self.real_time {
            arguments.push("--real-time".to_owned());
        }
        arguments
    }

    /// Whether this program runs the pods itself, without a Kubernetes cluster. That is so for
    /// `docker` too, where the same program runs inside a container.
    pub(super) fn is_local(&self) -> bool {
        ["local", "docker"].contains(&self.target.as_str())
    }

    /// Whether pods reach servers outside the run. Those of a local target never do.
    pub(super) fn reaches_network(&self) -> bool {
        self.allow_network && !self.is_local()
    }

    /// Whether the command must be started again in a container. It is false inside the container.
    #[cfg(feature = "docker")]
    pub(super) fn is_in_docker(&self) -> bool {
        self.target == "docker" && redis_conformance_docker::container().is_none()
    }

    /// Whether this process is the one that was started again in a container.
    pub(super) fn is_inside_container(&self) -> bool {
        #[cfg(feature = "docker")]
        if self.target == "docker" {
            return !self.is_in_docker();
        }
        false
    }
}

/// Returns the provider of the chosen target, which sends the progress of images to `events`.
/// With `keep`, a cluster that is created for the run is not deleted.
///
/// # Errors
/// If the target cannot be used on this machine.
pub(super) fn provider(
    target_args: &TargetArgs,
    config: &Config,
    keep: bool,
    events: UnboundedSender<Event>,
) -> Result<Arc<dyn Provider>, CommandError> {
    #[cfg(feature = "kube")]
    if !target_args.is_local() {
        return Ok(Arc::new(cluster::SharedCluster::new(
            target_args,
            config,
            keep,
            local::supplier(config, events),
        )));
    }
    // This avoids a warning about unused parameters in a build without the feature `kube`.
    let _only_used_for_clusters = (target_args, keep);
    Ok(Arc::new(local::LocalProvider::new(config, events)?))
}

/// Fails if Docker's kernel cannot run pods.
#[cfg(feature = "docker")]
pub(super) fn check_docker_host() -> anyhow::Result<()> {
    Ok(host::require(&ThisHost::default(), &[&host::docker::USER_NAMESPACES])?)
}
