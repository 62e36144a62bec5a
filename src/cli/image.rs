//! `image`: writes an image archive made of this machine's programs, for clusters that cannot pull
//! the real image.

use super::{CliArguments, CommandError, output::print};
use clap::Args;
use redis_conformance_base::argument;
use redis_conformance_images::{Programs, archive};
use redis_conformance_systems::BUILT_INS;
use redis_conformance_verdicts::Exit;
use std::path::PathBuf;

/// Write an image archive for a cluster that cannot pull the image itself.
#[derive(Debug, Args)]
#[command(after_help = "\
The image contains programs of this machine, not those of the official image.

Examples:
  # Load Redis into a kind cluster
  redis-conformance image redis:7-alpine --output redis.tar
  kind load image-archive redis.tar

  # Create the image for client pods, to push it to your registry
  redis-conformance image redis-conformance-client --output client.tar")]
pub(super) struct ImageArgs {
    /// Image name as in the manifests, such as redis:7-alpine, or redis-conformance-client for
    /// client pods.
    #[arg(value_name = "REFERENCE")]
    reference: String,

    /// Archive file to write. Docker, kind, k3d and containerd can load it.
    #[arg(long, value_name = "FILE")]
    output: PathBuf,

    /// Busybox program that gives the image a shell and basic tools. Use a static build, such as
    /// Debian's busybox-static.
    #[arg(long, value_name = "BUSYBOX")]
    tools: Option<PathBuf>,
}

impl ImageArgs {
    /// Writes the archive, and says how it is loaded.
    pub(super) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let programs = Programs::new(BUILT_INS, &arguments.config()?.images);
        let image = programs.image(&self.reference).map_err(|unsupported| CommandError {
            exit: Exit::Undecided,
            error: anyhow::Error::from(unsupported),
        })?;
        let archived = archive::write(&image, &self.reference, self.tools.as_deref(), &self.output)
            .map_err(anyhow::Error::from)?;

        let fixture_note =
            image.fixture.map_or_default(|fixture| format!(", with fixture {fixture}"));
        let name = &archived.name;
        let file = argument::from_path(&self.output);
        let megabytes = archived.length.div_ceil(1_000_000);
        print(&format!(
            "{name}{fixture_note}: {file}, {megabytes} MB\nload it: docker load --input {file} · kind \
             load image-archive {file} · k3d image import {file}\n"
        ))?;
        Ok(Exit::Conformant)
    }
}
