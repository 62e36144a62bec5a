//! Docker: the same command once more in a container, with the files that it reads and writes.

use super::{
    Arguments, Command, Problem,
    own_code::forward,
    progress::{send, shown},
    target::{check_docker_host, supplier},
    what::{EVIDENCE, What},
};
use crate::{
    base::root::Root,
    config_file,
    config_file::Config,
    manifest::{self, compose::BuiltImage},
    report::{ColorWhen, Event, Style},
    scenario::{
        protocol::Request,
        selection::{Selection, home},
        steps::own::rust_steps,
    },
    targets::{
        docker,
        docker::{ContainerCommand, NodeImage},
        image::{Programs, is_without_registries, supply::Delivery},
        image_store::Pull,
    },
    verdicts::Exit,
};
use anyhow::Context as _;
use std::{
    env, fs, io,
    path::{Path, PathBuf},
    process::ExitCode,
};
use tokio::{runtime::Builder, sync::mpsc::unbounded_channel};

/// Runs the command of this process in Docker.
pub(super) fn run(arguments: &Arguments, what: &What) -> Result<ExitCode, Problem> {
    check_docker_host()?;
    let config = arguments.config()?;
    let selection = &what.selection();
    let mut container_command = ContainerCommand {
        reads: reads(&config, arguments.config.as_deref(), selection),
        ..ContainerCommand::default()
    };
    container_command
        .variables
        .extend(config.clients.iter().filter_map(|client| client.password_env.clone()));
    // There, nothing is a terminal.
    if arguments.color == ColorWhen::Auto
        && Style::of(&io::stdout(), arguments.color).color
        && Style::of(&io::stderr(), arguments.color).color
    {
        container_command.arguments.extend(["--color".into(), "always".into()]);
    }
    container_command.arguments.extend(env::args_os().skip(1));
    let delivery = if is_without_registries() {
        Delivery::default()
    } else {
        get_images(&config, selection, arguments.color)?
    };
    container_command.images = delivery.of_docker;
    container_command.reads.extend(delivery.files);
    if selection.reads_standard_input() {
        container_command.input =
            manifest::standard_input().context("standard input cannot be read")?;
    }
    let is_fixture = matches!(&arguments.command, Command::Verify(verify) if matches!(verify.request, Some(Request::Serve)));
    if !is_fixture || what.evidence != Path::new(EVIDENCE) {
        fetch_evidence(&mut container_command, what)?;
    }
    if let Command::Verify(verify) = &arguments.command {
        container_command.reads.extend(
            verify.documents(&config)?.into_values().flatten().map(|document| document.path),
        );
    }
    let mut files = match &arguments.command {
        Command::Verify(verify) => verify.report_files(),
        Command::Demo(demo) => demo.files(),
        _ => Vec::new(),
    };
    // Their folders must exist there as well. What is no file, such as `/dev/stdout`, comes with
    // the output.
    files.retain(|path| path.is_file());
    container_command.reads.extend(files.iter().cloned());
    container_command.writes.extend(files);
    let is_cargo_test =
        matches!(&arguments.command, Command::Verify(verify) if verify.is_cargo_test());
    let image = if is_cargo_test || !rust_steps().is_empty() {
        NodeImage::OfTestProgram
    } else {
        NodeImage::OfVersion
    };
    let conversation = is_fixture.then(forward::conversation).transpose()?;
    let code = docker::run_in(image, &container_command, &delivery.environment, conversation)
        .map_err(anyhow::Error::from)?;
    Ok(code.unwrap_or_else(|| Exit::Interrupted.into()))
}

/// Lets the evidence come back from the container.
fn fetch_evidence(container_command: &mut ContainerCommand, what: &What) -> anyhow::Result<()> {
    let evidence = &what.evidence_root()?;
    if *evidence != what.evidence {
        let words = &mut container_command.arguments;
        let end_of_flags = words.iter().position(|word| word == "--").unwrap_or(words.len());
        words.splice(end_of_flags..end_of_flags, ["--evidence".into(), evidence.into()]);
    }
    fs::create_dir_all(evidence).and_then(|()| tempfile::tempfile_in(evidence)).with_context(
        || {
            format!(
                "evidence cannot be written to {}; name another folder by --evidence",
                evidence.display()
            )
        },
    )?;
    container_command.writes.push(evidence.clone());
    Ok(())
}

/// Gets the images that the command needs, and shows the progress. The command itself says what is
/// wrong with the manifests.
fn get_images(config: &Config, what: &Selection, color: ColorWhen) -> Result<Delivery, Problem> {
    docker::check().map_err(anyhow::Error::from)?;
    let runtime = Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("the asynchronous runtime does not start")?;
    let needed = match runtime.block_on(what.images(config)) {
        Ok(needed) => needed,
        Err(problem) => {
            tracing::debug!(problem = problem.describe(), "no image goes along");
            return Ok(Delivery::default());
        }
    };
    let programs = Programs::new(config.built_ins, &config.images);
    let images = needed
        .images
        .into_iter()
        .filter(|(image, _)| programs.needs_pull(image))
        .map(as_in_docker)
        .collect();

    let (events, receiver) = unbounded_channel();
    let progress = shown(&runtime, receiver, color)?;
    let delivery = runtime.block_on(supplier(config, events.clone()).deliver(images));
    send(&events, Event::RunFinished);
    if progress.join().is_err() {
        tracing::debug!("the progress thread panicked, which the panic hook has told");
    }

    // These are not pulled ahead, and go along if Docker has them.
    let mut delivery = delivery?;
    delivery
        .of_docker
        .extend(needed.rarely_needed.into_iter().map(|image| as_in_docker((image, Pull::Never)).0));
    Ok(delivery)
}

/// An image that Compose has built has another name in Docker, and no registry has it.
fn as_in_docker((image, policy): (String, Pull)) -> (String, Pull) {
    BuiltImage::of(&image).map_or((image, policy), |built| (built.name(), Pull::Never))
}

/// The files and folders that the command reads.
fn reads(config: &Config, file: Option<&Path>, what: &Selection) -> Vec<PathBuf> {
    let mut all = what.reads(config);
    all.extend(
        file.map(Path::to_path_buf)
            .or_else(|| Some(PathBuf::from(config_file::FILE)).filter(|path| path.is_file())),
    );
    let root = config.root();
    for (name, source) in &config.systems.sources {
        all.extend(what.with_variants(name, config).iter().flat_map(|one| one.reads(config)));
        // The config file is read there too, and needs the manifests that `--manifests` replaces.
        all.extend(source.manifests.iter().filter(|path| path.exists()).cloned());
        all.extend(config.systems.own.get(name).map(|system| system.features.clone()));
        all.extend(config.named_files(name).into_iter().filter(|path| path.exists()));
    }
    all.extend(config.systems.features_of_base.values().cloned());
    // What marks the root: a file in a work tree, else a folder.
    all.extend(
        [".git", ".git/HEAD"].map(|name| root.join(name)).into_iter().filter(|path| path.is_file()),
    );
    all.extend(config.images.values().filter(|program| program.components().count() > 1).cloned());
    all.extend(config.limits.keys().cloned());
    all.extend(config.registries.authorities.iter().cloned());
    all.extend(config.clients.iter().flat_map(config_file::login::ClientConfig::files).cloned());
    if home::is_checkout(Root::CURRENT) {
        all.extend(home::CHECKOUT.map(PathBuf::from));
    }
    all
}
