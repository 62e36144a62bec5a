//! Builds the *node image*: the Docker image that contains this program, and in which the `docker`
//! target runs it.
//!
//! A file lock makes sure that tests which start at the same time build the image only once.
//! [`DockerError::Here`] means that an operation on this machine failed.

use super::{DockerError, error::no_image};
use redis_conformance_base::{
    output::print_error,
    wait::{Look, Until},
};
use redis_conformance_images::{NODE_IMAGE, build::build, cache};
use std::{
    env,
    fs::{self, File, TryLockError},
    io::{self, Write as _},
    time::Duration,
};
use testcontainers::bollard::{
    Docker,
    errors::Error as BollardError,
    query_parameters::{InspectImageOptions, RemoveImageOptionsBuilder},
};

/// How long to wait for another run that holds the lock on the image.
const LOCK_TIMEOUT: Duration = Duration::from_hours(2);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The image in which a command runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NodeImage {
    /// Built once for each version of this program.
    PerVersion,
    /// Built for each test run, because a test program changes without getting a new version.
    PerTestRun,
}

impl NodeImage {
    pub(super) fn name(self) -> String {
        match self {
            Self::PerVersion => super::image_name(),
            Self::PerTestRun => format!("{NODE_IMAGE}:cargo-test"),
        }
    }

    /// Builds the image if it is missing or outdated.
    ///
    /// Returns the lock file: no other run replaces the image while that file is open. Returns
    /// `None` if the image of this version exists already, because it is never replaced.
    pub(super) async fn build_if_needed(
        self,
        docker: &Docker,
    ) -> Result<Option<File>, DockerError> {
        let name = self.name();
        if self == Self::PerVersion && exists(docker, &name).await? {
            return Ok(None);
        }

        let lock = acquire_lock().await?;
        if self == Self::PerTestRun {
            remove_if_outdated(docker, &name, &lock).await?;
        }
        if !exists(docker, &name).await?
            && let Err(error) = build(&name).await
        {
            print_error(&format!("the image cannot be built: {error:#}"));
            return Err(no_image());
        }
        Ok(Some(lock))
    }
}

async fn exists(docker: &Docker, name: &str) -> Result<bool, DockerError> {
    match docker.inspect_image(name, None::<InspectImageOptions>).await {
        Ok(_) => Ok(true),
        Err(BollardError::DockerResponseServerError { status_code: 404, .. }) => Ok(false),
        Err(other) => Err(DockerError::from_request("to look for the image", other)),
    }
}

/// Removes the image unless it was built for this nextest run and this test program.
///
/// nextest starts a process for each test. These processes share the image, so `lock_file` records
/// the run and the program that the image was built for.
async fn remove_if_outdated(
    docker: &Docker,
    name: &str,
    mut lock_file: &File,
) -> Result<(), DockerError> {
    let program = env::current_exe().map_err(DockerError::Here)?;
    let this_run = env::var("NEXTEST_RUN_ID").ok().map(|id| format!("{id} {}", program.display()));
    let recorded_run = io::read_to_string(lock_file).map_err(DockerError::Here)?;
    if this_run == Some(recorded_run) {
        return Ok(());
    }

    let options = RemoveImageOptionsBuilder::new().force(true).build();
    match docker.remove_image(name, Some(options), None).await {
        Ok(_) | Err(BollardError::DockerResponseServerError { status_code: 404, .. }) => {}
        Err(error) => {
            return Err(DockerError::from_request(
                "to remove the image of the last test run",
                error,
            ));
        }
    }

    lock_file.set_len(0).map_err(DockerError::Here)?;
    lock_file.write_all(this_run.unwrap_or_default().as_bytes()).map_err(DockerError::Here)
}

async fn acquire_lock() -> Result<File, DockerError> {
    // Without a cache folder, a temporary file takes the place of the lock file. It excludes no
    // other run, but such a user can still run one command at a time.
    let file = open_lock_file().or_else(|_| tempfile::tempfile()).map_err(DockerError::Here)?;
    Until::within(LOCK_TIMEOUT)
        .every(LOCK_POLL_INTERVAL)
        .met("the image of the node", || async { try_lock(&file) })
        .await?;
    Ok(file)
}

fn open_lock_file() -> io::Result<File> {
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
