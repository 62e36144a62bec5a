//! Builds the image with this program when Docker lacks it.

use super::{Image, NODE_IMAGE, Programs, archive};
use crate::plan::built_in::BuiltIns;
use anyhow::{Context as _, ensure};
use std::{
    ffi::OsStr,
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::Stdio,
};
use tokio::process::Command;

/// What start scripts and probes use of an image's tools, for a machine without a busybox.
const TOOLS: &str = "awk base64 basename cat chgrp chmod chown cmp cp cut date dd df diff dirname \
                     du echo env expr false find getent grep gzip head hostname id kill ln ls \
                     md5sum mkdir mkfifo mktemp mv od printenv printf ps readlink rm rmdir sed \
                     seq sh sha1sum sha256sum sleep sort stat sync tail tar tee test timeout \
                     touch tr true uname uniq wc which xargs";

/// Gives Docker the image under this name, which keeps it. It serves as the node and as the client.
pub(in crate::targets) async fn build(name: &str) -> anyhow::Result<()> {
    let of_this_machine = Programs::new(BuiltIns::default(), &Default::default())
        .image(NODE_IMAGE)
        .ok()
        .filter(|_| cfg!(target_os = "linux"));
    let Some(mut image) = of_this_machine else {
        let source = Path::new(env!("CARGO_MANIFEST_DIR"));
        ensure!(
            source.join("Dockerfile").is_file(),
            "its source is not at {}; in a checkout, run: docker build --tag {name} .",
            source.display()
        );
        writeln!(
            io::stderr(),
            "building the image {name} from the source in {}: once, about 15 minutes",
            source.display()
        )?;
        return docker(&["build", "--tag", name], source.as_os_str()).await;
    };
    writeln!(
        io::stderr(),
        "building the image {name} from the programs of this machine: once, under a minute"
    )?;
    let busybox = add_tools(&mut image);
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("image.tar");
    let (reference, to) = (name.to_owned(), file.clone());
    tokio::task::spawn_blocking(move || {
        archive::write(&image, &reference, busybox.as_deref(), &to)
    })
    .await??;
    docker(&["load", "--quiet", "--input"], file.as_os_str()).await
}

/// Returns the busybox that gives the image its shell and tools. Without one, adds the tools of
/// this machine to the image.
pub(in crate::targets) fn add_tools(image: &mut Image) -> Option<PathBuf> {
    let busybox = which::which("busybox").ok();
    let tools = TOOLS
        .split(' ')
        .filter(|_| busybox.is_none())
        .filter_map(|tool| Some((tool, which::which(tool).ok()?)));
    image.programs.extend(tools.flat_map(|(tool, path)| {
        ["/bin", "/usr/bin"].map(|folder| (format!("{folder}/{tool}"), path.clone()))
    }));
    busybox
}

/// Its output is progress: standard output is for the report.
async fn docker(arguments: &[&str], path: &OsStr) -> anyhow::Result<()> {
    let status = Command::new("docker")
        .args(arguments)
        .arg(path)
        .stdin(Stdio::null())
        .stdout(io::stderr())
        .kill_on_drop(true)
        .status()
        .await;
    let status = status.context("the command docker cannot be started")?;
    ensure!(status.success(), "docker {} failed ({status})", arguments[0]);
    Ok(())
}
