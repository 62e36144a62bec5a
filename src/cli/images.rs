//! `images`: lists, pulls, loads and removes the container images that are cached on this machine.
//!
//! The commands share the exit codes of `verify`: `Exit::Conformant` means success here, and
//! `Exit::Unusable` that an image could not be pulled or removed.

use super::{
    CliArguments, CommandError,
    output::{print, print_error},
    progress::{cancelled_by_signals, send, show_progress},
    target::with_registries,
};
use anyhow::Context as _;
use clap::{Args, Subcommand};
use futures::future::join_all;
use redis_conformance_base::{time::written, trust::Trust};
use redis_conformance_images::{Programs, cache, is_without_registries};
use redis_conformance_plan::config_file::Config;
use redis_conformance_registry::{Pull, Removal, Store};
use redis_conformance_report::size;
use redis_conformance_scenario::selection::Selection;
use redis_conformance_verdicts::{Exit, progress::Event};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io,
    path::{Path, PathBuf},
};
use tokio::{runtime::Builder, sync::mpsc::unbounded_channel};

/// List, pull and remove the images that runs on this machine use.
#[derive(Debug, Args)]
#[command(
    disable_help_subcommand = true,
    after_help = "\
Examples:
  # Pull all images of your manifests, to test them without a network later
  redis-conformance images pull path/to/k8s

  # Pull all that the guarantees of a system need
  redis-conformance images pull mcp

  # Load an image that was built on another machine
  ssh build.example docker save shop/redis:dev | redis-conformance images load -

  # Show which images are kept, and how much space they take
  redis-conformance images ls

  # Remove all images that no run uses
  redis-conformance images rm --all"
)]
pub(super) struct ImagesArgs {
    #[command(subcommand)]
    pub(super) action: ImagesAction,
}

#[derive(Debug, Subcommand)]
pub(super) enum ImagesAction {
    /// List the images in the cache, those used last first.
    Ls,
    /// Pull images, or newer versions of them, into the cache.
    Pull {
        /// Image such as valkey/valkey:8-alpine, or a system or a path to manifests, for all images
        /// that a test of them needs.
        ///
        /// If a system has the name of an image, name the image with its tag.
        #[arg(value_name = "IMAGE|SYSTEM|PATH", required = true)]
        names: Vec<String>,
    },
    /// Load images from an archive of `docker save`, such as those that no registry has.
    Load {
        /// The archive, or `-` for standard input.
        #[arg(value_name = "FILE")]
        archive: PathBuf,
    },
    /// Remove images from the cache.
    Rm {
        /// Image such as valkey/valkey:8-alpine.
        #[arg(value_name = "IMAGE", required_unless_present = "all")]
        images: Vec<String>,

        /// Remove all images.
        #[arg(long, conflicts_with = "images")]
        all: bool,
    },
}

impl ImagesArgs {
    /// Runs inside the node (the sandbox for local pods), because the image files belong to the
    /// users of that sandbox.
    pub(super) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        match &self.action {
            ImagesAction::Ls => list(arguments),
            ImagesAction::Pull { names } => pull(names, arguments),
            ImagesAction::Load { archive } => load(archive),
            ImagesAction::Rm { images, all } => remove(images, *all),
        }
    }
}

fn open_store() -> Result<Store, CommandError> {
    Ok(cache()
        .and_then(|folder| Store::open(&folder))
        .context("the folder for images cannot be used")?)
}

/// Shows what is in the cache.
pub(super) fn list(arguments: &CliArguments) -> Result<Exit, CommandError> {
    let limit = arguments.config()?.registries.cache_limit;
    let cached = open_store()?.list().context("the folder for images cannot be read")?;

    let width = cached.iter().map(|image| image.reference.len()).max().unwrap_or(0);
    let row = |name: &str, digest: &str, size: &str, used: &str| {
        format!("{name:width$}  {digest:12}  {size:>8}  {used}\n")
    };
    let mut text = String::new();
    if !cached.is_empty() {
        text.push_str(&row("IMAGE", "DIGEST", "SIZE", "LAST USED (UTC)"));
    }
    for image in &cached {
        let digest: String = image.digest.trim_start_matches("sha256:").chars().take(12).collect();
        let image_size = size(image.bytes).to_string();
        let last_used = written(image.used, "%Y-%m-%d %H:%M");
        text.push_str(&row(&image.reference, &digest, &image_size, &last_used));
    }

    let folder = cache().context("there is no folder for images")?;
    let limit = size(limit.as_u64());
    text.push_str(&format!(
        "{} in {}, which keeps at most {limit}\n",
        image_count(cached.len()),
        folder.display()
    ));
    print(&text)?;
    Ok(Exit::Conformant)
}

fn image_count(images: usize) -> String {
    if images == 1 { "1 image".to_owned() } else { format!("{images} images") }
}

fn pull(names: &[String], arguments: &CliArguments) -> Result<Exit, CommandError> {
    if is_without_registries() {
        return Err(CommandError::usage(
            "REDIS_CONFORMANCE_WITHOUT_REGISTRY is set, so no image may be pulled",
        ));
    }

    let runtime = Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("the asynchronous runtime does not start")?;
    let (events, receiver) = unbounded_channel();
    let config = arguments.config()?;
    let programs = with_registries(&config, events.clone())?;
    let progress = show_progress(&runtime, receiver, arguments.color)?;
    let cancel = cancelled_by_signals(&runtime, &events)?;

    let pulled = runtime.block_on(cancel.run_until_cancelled(pull_all(names, &config, &programs)));
    send(&events, Event::RunFinished);
    if progress.join().is_err() {
        tracing::debug!("the progress thread panicked, which the panic hook has told");
    }
    // A pull that hangs must not keep the program from exiting.
    runtime.shutdown_background();

    match pulled {
        Some(outcomes) => report_pulls(outcomes?),
        None => Ok(Exit::Interrupted),
    }
}

/// The outcome for one image:
///
/// - `Some(Ok(origin))`: it was pulled, and `origin` is its name with its digest.
/// - `Some(Err(reason))`: the pull failed.
/// - `None`: no pull was tried, because a program of this machine runs in its place.
type FetchOutcome = Option<Result<String, String>>;

/// Prints the outcome for each image. Images that failed for the same reason share one error.
fn report_pulls(outcomes: BTreeMap<String, FetchOutcome>) -> Result<Exit, CommandError> {
    let mut images_by_failure: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (image, outcome) in outcomes {
        match outcome {
            None => print(&format!(
                "{image} is not pulled: a program of this machine runs in its place\n"
            ))?,
            Some(Ok(origin)) => print(&format!("{origin}\n"))?,
            Some(Err(reason)) => images_by_failure.entry(reason).or_default().push(image),
        }
    }

    for (reason, images) in &images_by_failure {
        print_error(&format!("error: {} cannot be pulled\n  because: {reason}", images.join(", ")));
    }
    Ok(if images_by_failure.is_empty() { Exit::Conformant } else { Exit::Unusable })
}

/// Pulls each image that the names stand for, and returns the outcomes by image.
async fn pull_all(
    names: &[String],
    config: &Config,
    programs: &Programs,
) -> Result<BTreeMap<String, FetchOutcome>, CommandError> {
    let mut images = BTreeSet::new();
    for name in names {
        images.extend(images_for(name, config).await?);
    }

    // `fetch` stores each outcome in `programs`, and `fetched` reads it from there.
    join_all(images.iter().map(|image| programs.fetch(image, Pull::Always))).await;
    Ok(images.iter().map(|image| (image.clone(), programs.fetched(image))).collect())
}

/// Returns the images that a test of a system or a path needs. Any other name is that of an image.
async fn images_for(name: &str, config: &Config) -> Result<Vec<String>, CommandError> {
    let path = Path::new(name);
    let is_system = config.systems.own.contains_key(name) || config.built_ins.find(name).is_some();
    if !is_system && !path.exists() {
        let looks_like_path = name.starts_with(['.', '/'])
            || path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml");
        return if looks_like_path {
            Err(CommandError::usage(format!("{name} does not exist")))
        } else {
            Ok(vec![name.to_owned()])
        };
    }

    let needed = Selection::for_name(name, Trust::inherited()).images(config).await?;
    match needed.unreadable.into_iter().next() {
        Some(error) => Err(anyhow::Error::new(error).into()),
        None => Ok(needed.images.into_keys().chain(needed.rarely_needed).collect()),
    }
}

/// Takes the images of an archive into the cache.
fn load(archive: &Path) -> Result<Exit, CommandError> {
    let store = open_store()?;
    let loaded = if archive == Path::new("-") {
        store.load(io::stdin().lock())
    } else {
        let file =
            File::open(archive).with_context(|| format!("{} cannot be read", archive.display()))?;
        store.load(file)
    };
    let lines = loaded.map_err(anyhow::Error::from)?;
    print(&format!("{}\n", lines.join("\n")))?;
    Ok(Exit::Conformant)
}

/// Removes these images, or all.
fn remove(images: &[String], all: bool) -> Result<Exit, CommandError> {
    let store = open_store()?;
    let error_context = "the folder for images cannot be changed";
    let mut lines = Vec::new();
    let mut removed_everything = true;

    if all {
        // Shrinking the cache to 0 bytes removes every image, unless a run uses the cache.
        for image in store.shrink(0).context(error_context)? {
            lines.push(format!("removed {image}"));
        }
        // Any image that is still listed could not be removed.
        for image in store.list().context(error_context)? {
            removed_everything = false;
            lines.push(format!("{} stays: a run uses images now", image.reference));
        }
        if lines.is_empty() {
            lines.push("there are no images".to_owned());
        }
    }

    for image in images {
        let removal = store.remove(image).context(error_context)?;
        removed_everything &= removal == Removal::Removed;
        lines.push(match removal {
            Removal::Removed => format!("removed {image}"),
            Removal::Absent => {
                format!("{image} is not in the cache; `redis-conformance images ls` shows what is")
            }
            Removal::InUse | Removal::Busy => format!("{image} stays: a run uses images now"),
        });
    }
    print(&format!("{}\n", lines.join("\n")))?;
    Ok(if removed_everything { Exit::Conformant } else { Exit::Unusable })
}

#[cfg(test)]
mod tests {
    use redis_conformance_base::trust::Trust;
    use redis_conformance_plan::config_file::Config;
    use redis_conformance_scenario::selection::Selection;
    use redis_conformance_systems::BUILT_INS;

    #[tokio::test]
    async fn a_guarantee_without_an_event_needs_the_image_of_redis() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("compose.yaml");
        std::fs::write(&file, "services:\n  redis:\n    image: redis:7\n").expect("written");
        let config =
            Config::default().with_built_ins(BUILT_INS).expect("no system lacks its features");

        let all = Selection::for_name(file.to_str().expect("a path in UTF-8"), Trust::inherited());
        let needed = Selection { guarantees: vec!["GEN-16".into()], ..all }
            .images(&config)
            .await
            .expect("the manifests are read");
        assert_eq!(Vec::from_iter(needed.images.keys()), ["redis:7"]);
    }
}
