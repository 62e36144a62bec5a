//! `--target docker`: runs the same command again in a container, and passes it the images that it
//! needs and the files that it reads and writes.

use super::{
    CliArguments, CliCommand, CommandError,
    own_code::forward,
    progress::{send, show_progress},
    report_file::is_regular_file,
    selection_args::{DEFAULT_EVIDENCE_FOLDER, SelectionArgs},
    target::{check_docker_host, supplier},
};
use anyhow::Context as _;
use redis_conformance_base::root::BaseFolder;
use redis_conformance_docker as docker;
use redis_conformance_docker::{ContainerCommand, NodeImage};
use redis_conformance_evidence::paths_of_user;
use redis_conformance_images::{Programs, is_without_registries, supply::ImageDelivery};
use redis_conformance_manifest as manifest;
use redis_conformance_manifest::compose::BuiltImage;
use redis_conformance_plan::{config_file, config_file::Config};
use redis_conformance_registry::Pull;
use redis_conformance_report::{ColorWhen, Style};
use redis_conformance_scenario::{
    named_files::named_files,
    protocol::RunRequest,
    selection::{Selection, home},
    steps::own::rust_steps,
};
use redis_conformance_verdicts::{Exit, progress::Event};
use std::{
    env, fs, io,
    path::{Path, PathBuf},
    process::ExitCode,
};
use tokio::{runtime::Builder, sync::mpsc::unbounded_channel};

/// Runs the command of this process in Docker.
pub(super) fn run(
    arguments: &CliArguments,
    selection_args: &SelectionArgs,
) -> Result<ExitCode, CommandError> {
    check_docker_host()?;
    let config = arguments.config()?;
    let selection = &selection_args.selection();
    let verify = match &arguments.command {
        CliCommand::Verify(verify) => Some(verify),
        _ => None,
    };

    let mut container_command = ContainerCommand {
        reads: input_paths(&config, arguments.config.as_deref(), selection),
        ..ContainerCommand::default()
    };
    container_command
        .variables
        .extend(config.clients.iter().filter_map(|client| client.password_env.clone()));
    if must_force_color(arguments.color) {
        container_command.arguments.extend(["--color".into(), "always".into()]);
    }
    container_command.arguments.extend(env::args_os().skip(1));

    let delivery = if is_without_registries() {
        ImageDelivery::default()
    } else {
        get_images(&config, selection, arguments.color)?
    };
    container_command.images = delivery.docker_images;
    container_command.reads.extend(delivery.files);

    if selection.reads_standard_input() {
        container_command.input =
            manifest::standard_input().context("standard input cannot be read")?;
    }
    // For a fixture, a Rust test has started this process and sends it requests on standard input.
    // Its evidence goes to a temporary folder and is discarded, unless `--evidence` names another.
    let is_fixture = verify.is_some_and(|verify| matches!(verify.request, Some(RunRequest::Serve)));
    let discards_evidence =
        is_fixture && selection_args.evidence == Path::new(DEFAULT_EVIDENCE_FOLDER);
    if !discards_evidence {
        fetch_evidence(&mut container_command, selection_args)?;
    }
    if let Some(verify) = verify {
        let documents = verify.documents(&config)?.into_values().flatten();
        container_command.reads.extend(documents.map(|document| document.path));
    }

    // The output files are also copied in, so that their folders exist in the container.
    let files = output_files(&arguments.command);
    container_command.reads.extend(files.iter().cloned());
    container_command.writes.extend(files);

    // A user's test program changes without getting a new version, so its image cannot be reused.
    let is_cargo_test = matches!(verify, Some(verify) if verify.is_cargo_test());
    let image = if is_cargo_test || !rust_steps().is_empty() {
        NodeImage::PerTestRun
    } else {
        NodeImage::PerVersion
    };
    // A conversation passes the test's requests into the container, and the replies back.
    let conversation = if is_fixture { Some(forward::conversation()?) } else { None };
    let code = docker::run_in(image, &container_command, &delivery.environment, conversation)
        .map_err(anyhow::Error::from)?;
    Ok(code.unwrap_or_else(|| Exit::Interrupted.into()))
}

/// Whether the command needs `--color always`. The container has no terminal, so `--color auto`
/// would give no colour there, even if it does in this process.
fn must_force_color(color: ColorWhen) -> bool {
    color == ColorWhen::Auto
        && Style::of(&io::stdout(), color).color
        && Style::of(&io::stderr(), color).color
}

/// Returns the reports and recordings that the command writes to regular files. These exist
/// already, because the check of the arguments has created them. Other paths, such as
/// `/dev/stdout`, come with the container's output.
fn output_files(command: &CliCommand) -> Vec<PathBuf> {
    let mut files = match command {
        CliCommand::Verify(verify) => verify.report_files(),
        CliCommand::Demo(demo) => demo.files(),
        _ => Vec::new(),
    };
    files.retain(|path| is_regular_file(path));
    files
}

/// Arranges that the evidence folder, which holds the logs of the run, is copied back from the
/// container. Fails if the folder cannot be written.
fn fetch_evidence(
    container_command: &mut ContainerCommand,
    selection_args: &SelectionArgs,
) -> anyhow::Result<()> {
    let evidence = &selection_args.evidence_root()?;
    // If the folder belongs to another user, `evidence_root` has chosen another one. The command in
    // the container must use the same.
    if *evidence != selection_args.evidence {
        let words = &mut container_command.arguments;
        let end_of_flags = words.iter().position(|word| word == "--").unwrap_or(words.len());
        words.splice(end_of_flags..end_of_flags, ["--evidence".into(), evidence.into()]);
    }

    let write_test = fs::create_dir_all(evidence).and_then(|()| tempfile::tempfile_in(evidence));
    drop(write_test.with_context(|| {
        format!(
            "evidence cannot be written to {}; name another folder by --evidence",
            evidence.display()
        )
    })?);
    // In the container the folder is empty, so the run there cannot see the user's files.
    container_command.protected = paths_of_user(evidence)
        .with_context(|| format!("{} cannot be read", evidence.display()))?;
    container_command.writes.push(evidence.clone());
    Ok(())
}

/// Pulls the images that the command needs, and shows the progress. Manifests that cannot be read
/// are no error here, because the command in the container reports them.
fn get_images(
    config: &Config,
    selection: &Selection,
    color: ColorWhen,
) -> Result<ImageDelivery, CommandError> {
    docker::require_daemon().map_err(anyhow::Error::from)?;
    let runtime = Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("the asynchronous runtime does not start")?;
    let needed = match runtime.block_on(selection.images(config)) {
        Ok(needed) => needed,
        Err(problem) => {
            tracing::debug!(problem = problem.describe(), "no image goes along");
            return Ok(ImageDelivery::default());
        }
    };

    let programs = Programs::new(config.built_ins, &config.images);
    let images = needed
        .images
        .into_iter()
        .filter(|(image, _)| programs.needs_pull(image))
        .map(|(image, policy)| as_in_docker(image, policy))
        .collect();

    let (events, receiver) = unbounded_channel();
    let progress = show_progress(&runtime, receiver, color)?;
    let delivery = runtime.block_on(supplier(config, events.clone()).deliver(images));
    send(&events, Event::RunFinished);
    if progress.join().is_err() {
        tracing::debug!("the progress thread panicked, which the panic hook has told");
    }

    // Rarely needed images are not pulled ahead. The container gets them only if Docker has them.
    let mut delivery = delivery?;
    for image in needed.rarely_needed {
        let (name, _policy) = as_in_docker(image, Pull::Never);
        delivery.docker_images.push(name);
    }
    Ok(delivery)
}

/// Returns the name that Docker knows an image by, and its pull policy. An image that Compose has
/// built has another name in Docker, and no registry has it.
fn as_in_docker(image: String, policy: Pull) -> (String, Pull) {
    BuiltImage::from_reference(&image)
        .map_or((image, policy), |built| (built.docker_name(), Pull::Never))
}

/// The files and folders that the command reads.
fn input_paths(config: &Config, config_flag: Option<&Path>, selection: &Selection) -> Vec<PathBuf> {
    let mut paths = selection.input_paths(config);
    if let Some(file) = config_flag {
        paths.push(file.to_path_buf());
    } else if Path::new(config_file::FILE).is_file() {
        paths.push(PathBuf::from(config_file::FILE));
    }

    let root = config.repository_root();
    for (name, source) in &config.systems.sources {
        let variants = selection.with_variants(name, config);
        paths.extend(variants.iter().flat_map(|variant| variant.input_paths(config)));
        // The config file is read in the container too, and the manifests that it names must exist
        // there, even if `--manifests` replaces them for this run.
        paths.extend(source.manifests.iter().filter(|path| path.exists()).cloned());
        paths.extend(config.systems.own.get(name).map(|system| system.features.clone()));
        paths.extend(named_files(config, name).into_iter().filter(|path| path.exists()));
    }
    // These are the features that `gate` runs in place of those of a built-in system.
    paths.extend(config.systems.features_of_base.values().cloned());

    // `.git` marks the root of the repository. In a linked work tree it is a file. Otherwise
    // it is a folder, and copying its `HEAD` creates it without the whole history.
    let root_markers = [".git", ".git/HEAD"].map(|name| root.join(name));
    paths.extend(root_markers.into_iter().filter(|path| path.is_file()));

    // A program that replaces an image is an input only if it is given as a path, not a bare name.
    paths
        .extend(config.images.values().filter(|program| program.components().count() > 1).cloned());
    // The keys of `limits` are the paths of manifests, and `authorities` are CA certificates.
    paths.extend(config.limits.keys().cloned());
    paths.extend(config.registries.authorities.iter().cloned());
    paths.extend(config.clients.iter().flat_map(config_file::login::ClientConfig::files).cloned());
    // In a checkout of this project, the built-in systems are read from its files.
    if home::is_checkout(BaseFolder::CURRENT) {
        paths.extend(home::CHECKOUT_ENTRIES.map(PathBuf::from));
    }
    paths
}
