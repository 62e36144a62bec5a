//! Gives Docker the image with this program. Tests that start at the same time build it once.

use super::{DockerError, error::no_image};
use crate::{
    base::wait::{Look, Until},
    targets::image::{NODE_IMAGE, build::build, cache},
};
use std::{
    env,
    fs::{self, File, TryLockError},
    io::{self, Write as _},
    time::Duration,
};
use testcontainers::bollard::{
    Docker, errors::Error as Refusal, query_parameters::RemoveImageOptionsBuilder,
};

/// Which image a command runs in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeImage {
    /// It is built once for each version.
    OfVersion,
    /// It is built for each test run, because a test program changes without getting a new version.
    OfTestProgram,
}

impl NodeImage {
    pub(super) fn name(self) -> String {
        match self {
            Self::OfVersion => super::image(),
            Self::OfTestProgram => format!("{NODE_IMAGE}:cargo-test"),
        }
    }

    /// Builds the image if it is missing or outdated. No other run replaces it while the returned
    /// file is open.
    pub(super) async fn provide(self, docker: &Docker) -> Result<Option<File>, DockerError> {
        let name = self.name();
        if self == Self::OfVersion && exists(docker, &name).await? {
            return Ok(None);
        }
        let lock = lock().await?;
        if self == Self::OfTestProgram {
            remove_if_outdated(docker, &name, &lock).await?;
        }
        if !exists(docker, &name).await?
            && let Err(error) = build(&name).await
        {
            eprintln!("the image cannot be built: {error:#}");
            return Err(no_image());
        }
        Ok(Some(lock))
    }
}

async fn exists(docker: &Docker, name: &str) -> Result<bool, DockerError> {
    match docker.inspect_image(name).await {
        Ok(_) => Ok(true),
        Err(Refusal::DockerResponseServerError { status_code: 404, .. }) => Ok(false),
        Err(other) => Err(DockerError::of("to look for the image", other)),
    }
}

/// nextest starts a process for each test. They share the image: `record` holds the run and the
/// program that it was built for.
async fn remove_if_outdated(
    docker: &Docker,
    name: &str,
    mut record: &File,
) -> Result<(), DockerError> {
    let program = env::current_exe().map_err(DockerError::Here)?;
    let this_run = env::var("NEXTEST_RUN_ID").ok().map(|id| format!("{id} {}", program.display()));
    if this_run == Some(io::read_to_string(record).map_err(DockerError::Here)?) {
        return Ok(());
    }
    match docker
        .remove_image(name, Some(RemoveImageOptionsBuilder::new().force(true).build()), None)
        .await
    {
        Ok(_) | Err(Refusal::DockerResponseServerError { status_code: 404, .. }) => {}
        Err(error) => {
            return Err(DockerError::of("to remove the image of the last test run", error));
        }
    }
    record.set_len(0).map_err(DockerError::Here)?;
    record.write_all(this_run.unwrap_or_default().as_bytes()).map_err(DockerError::Here)
}

async fn lock() -> Result<File, DockerError> {
    // A user without a cache folder can still run one command at a time.
    let file = open_lock().or_else(|_| tempfile::tempfile()).map_err(DockerError::Here)?;
    let until = Until::within(Duration::from_hours(2)).every(Duration::from_millis(100));
    until.met("the image of the node", || async { try_lock(&file) }).await?;
    Ok(file)
}

fn open_lock() -> io::Result<File> {
    let folder = cache()?.with_file_name("node-image");
    fs::create_dir_all(&folder)?;
    File::options().create(true).read(true).append(true).open(folder.join("lock"))
}

fn try_lock(file: &File) -> Result<Look<()>, DockerError> {
    match file.try_lock() {
        Ok(()) => Ok(Look::Ready(())),
        Err(TryLockError::WouldBlock) => Ok(Look::NotYet("another run is building it".into())),
        Err(TryLockError::Error(error)) => Err(DockerError::Here(error)),
    }
}
