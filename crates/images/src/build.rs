//! Builds the Docker image that contains this program, for a Docker daemon that lacks it.
//!
//! On Linux the image is assembled from the programs of this machine. If that is not possible, it
//! is built from the crate's Dockerfile.

use super::{Image, NODE_IMAGE, Programs, archive, tools};
use anyhow::{Context as _, ensure};
use redis_conformance_base::output::Stream;
use redis_conformance_plan::built_in::BuiltIns;
use std::{
    ffi::OsStr,
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::Stdio,
};
use tokio::process::Command;

/// Builds the image and stores it in Docker as `name`. It serves two purposes: `--target docker`
/// runs in it (the node image), and so does the pod of the test client (the client image).
pub async fn build(name: &str) -> anyhow::Result<()> {
    let no_configured_programs = Default::default();
    let node_image = Programs::new(BuiltIns::default(), &no_configured_programs).image(NODE_IMAGE);
    match node_image {
        Ok(image) if cfg!(target_os = "linux") => build_from_local_programs(name, image).await,
        _ => build_from_source(name).await,
    }
}

async fn build_from_source(name: &str) -> anyhow::Result<()> {
    let source = Path::new(redis_conformance_base::build::current().source_folder);
    ensure!(
        source.join("Dockerfile").is_file(),
        "its source is not at {}; in a checkout, run: docker build --tag {name} .",
        source.display()
    );

    writeln!(
        Stream::Stderr,
        "building the image {name} from the source in {}: once, about 15 minutes",
        source.display()
    )?;
    run_docker(&["build", "--tag", name], source.as_os_str()).await
}

async fn build_from_local_programs(name: &str, mut image: Image) -> anyhow::Result<()> {
    writeln!(
        Stream::Stderr,
        "building the image {name} from the programs of this machine: once, under a minute"
    )?;
    let busybox = add_tools(&mut image);

    let folder = tempfile::tempdir()?;
    let archive_path = folder.path().join("image.tar");
    let reference = name.to_owned();
    let destination = archive_path.clone();
    tokio::task::spawn_blocking(move || {
        archive::write(&image, &reference, busybox.as_deref(), &destination)
    })
    .await??;

    run_docker(&["load", "--quiet", "--input"], archive_path.as_os_str()).await
}

/// Returns the path of the BusyBox that will provide the image's shell and tools. If this machine
/// has none, adds the machine's own tools to the image and returns `None`.
fn add_tools(image: &mut Image) -> Option<PathBuf> {
    if let Ok(busybox) = which::which("busybox") {
        return Some(busybox);
    }

    for tool in tools::BASIC_TOOLS.split(' ') {
        tools::add_tool(image, tool);
    }
    None
}

/// Runs `docker ARGUMENTS PATH`. Its progress goes to standard error, because standard output is
/// reserved for the report.
async fn run_docker(arguments: &[&str], path: &OsStr) -> anyhow::Result<()> {
    let status = Command::new("docker")
        .args(arguments)
        .arg(path)
        .stdin(Stdio::null())
        .stdout(io::stderr())
        .kill_on_drop(true)
        .status()
        .await
        .context("the command docker cannot be started")?;
    ensure!(status.success(), "docker {} failed ({status})", arguments[0]);
    Ok(())
}
