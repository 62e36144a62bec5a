//! Copies images from the Docker on this machine into the cache, such as those that were built
//! here. It runs the `docker` client, because that knows how to reach the daemon.
//!
//! Docker may also hold stand-ins, under the name of the image that they replace. A stand-in is
//! never taken for the real image.

use super::{ImageError, Store, digest::Digest, reference::CheckedImageRef, store::ImageRecord};
use serde_json::Value;
use std::{
    io::{self, Read as _},
    path::{Path, PathBuf},
    process::{ChildStdout, Command, ExitStatus, Stdio},
    sync::{Arc, OnceLock, mpsc},
    thread,
    time::Duration,
};

/// The label of a stand-in: an image that was built from programs of this machine. Its value names
/// the image that the stand-in replaces.
pub const STANDS_FOR: &str = "redis-conformance.io/stands-for";

/// The timeout for `docker image inspect`. The daemon may first have to start, or to wake its
/// virtual machine.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for `docker image save`. An image may have gigabytes.
const SAVE_TIMEOUT: Duration = Duration::from_secs(600);

/// How clients say that there is no such image. The second text is Podman's.
const NO_IMAGE_TEXTS: [&str; 3] = ["no such image", "image not known", "invalid reference format"];
/// How clients report an error that the daemon sent, with a message and without one.
const DAEMON_ERROR_TEXTS: [&str; 2] = ["response from daemon", "request returned"];

/// A command-line client for Docker.
#[derive(Clone, Debug)]
pub struct Docker {
    program: PathBuf,
    /// The message of the first timeout. Later commands fail with it at once, so a daemon that
    /// hangs is waited for only once.
    first_timeout: Arc<OnceLock<String>>,
}

/// The result of asking Docker for an image.
#[derive(Debug, PartialEq, Eq)]
pub enum DockerLookup {
    /// The cache now has Docker's image.
    Copied,
    /// Docker has no such image.
    Absent,
    /// Docker's image is for another platform. Holds the error message.
    WrongPlatform(String),
    /// The client reaches no daemon. Holds the client's error message.
    Unreachable(String),
}

/// Why a `docker` command has no result. Each variant holds the error message.
enum DockerCommandError {
    Failed(String),
    TimedOut(String),
    /// The command succeeded, but its output is not valid JSON.
    InvalidOutput(String),
}

impl DockerCommandError {
    fn into_message(self) -> String {
        match self {
            Self::Failed(message) | Self::TimedOut(message) | Self::InvalidOutput(message) => {
                message
            }
        }
    }
}

/// The result of a `docker` command that ran to its end.
struct DockerOutput<T> {
    /// The value that was read from standard output.
    value: T,
    /// The client's error message, if the command failed.
    error_message: Option<String>,
}

impl Docker {
    /// Creates a client that runs `program`.
    #[must_use]
    pub fn by(program: PathBuf) -> Self {
        Self { program, first_timeout: Arc::default() }
    }

    /// Whether an error message of the client says that Docker has no such image.
    pub fn lacks_image(message: &str) -> bool {
        NO_IMAGE_TEXTS.iter().any(|text| message.to_lowercase().contains(text))
    }

    /// Whether Docker may have the image, and not only a stand-in for it.
    ///
    /// If Docker gives no clear answer, this is true. Otherwise the caller would pull the image,
    /// which could replace one that the user has built under that name.
    pub fn may_have(&self, image: &str) -> bool {
        match self.inspect(image, INSPECT_TIMEOUT) {
            Ok(description) => !Self::describes_stand_in(image, &description),
            Err(DockerCommandError::Failed(message)) => !Self::lacks_image(&message),
            Err(DockerCommandError::TimedOut(_) | DockerCommandError::InvalidOutput(_)) => true,
        }
    }

    /// Returns the id of the image that Docker has under this name, unless that is a stand-in.
    pub fn id_of(&self, image: &str) -> Option<String> {
        let name = CheckedImageRef::parse(image).ok()?.to_string();
        let description = self.inspect(&name, INSPECT_TIMEOUT).ok()?;
        if Self::describes_stand_in(&name, &description) {
            return None;
        }
        // `docker image inspect` prints a list, with one item for each image.
        description[0]["Id"].as_str().map(str::to_owned)
    }

    /// Whether the output of `docker image inspect` is that of a stand-in for `image`.
    fn describes_stand_in(image: &str, description: &Value) -> bool {
        let label = description[0]["Config"]["Labels"][STANDS_FOR].as_str();
        label.is_some_and(|label| Self::is_stand_in(image, label))
    }

    /// Whether `image` is a stand-in, given the value of its label [`STANDS_FOR`]. Having the label
    /// is not enough: an image that is built from a stand-in inherits it.
    pub fn is_stand_in(image: &str, label: &str) -> bool {
        match (CheckedImageRef::parse(label), CheckedImageRef::parse(image)) {
            (Ok(label), Ok(image)) => image == label,
            _ => false,
        }
    }

    /// Runs `docker image inspect`. Returns its output as JSON.
    ///
    /// No `--format` template is used: the names of fields and the handling of absent ones differ
    /// between clients.
    fn inspect(&self, image: &str, timeout: Duration) -> Result<Value, DockerCommandError> {
        let output = self.run("inspect", image, timeout, read_json)?;
        if let Some(message) = output.error_message {
            return Err(DockerCommandError::Failed(message));
        }
        output.value.map_err(|error| {
            DockerCommandError::InvalidOutput(format!("its description cannot be read: {error}"))
        })
    }

    /// Runs `docker image VERB IMAGE`, and passes its standard output to `read_stdout`.
    fn run<T: Send + 'static>(
        &self,
        verb: &str,
        image: &str,
        timeout: Duration,
        read_stdout: impl FnOnce(ChildStdout) -> T + Send + 'static,
    ) -> Result<DockerOutput<T>, DockerCommandError> {
        if let Some(message) = self.first_timeout.get() {
            return Err(DockerCommandError::TimedOut(message.clone()));
        }

        let cannot_run = |error: io::Error| {
            DockerCommandError::Failed(format!("{} cannot be run: {error}", self.program.display()))
        };
        let mut child = Command::new(&self.program)
            .args(["image", verb, image])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(cannot_run)?;

        // The pipes are read on another thread, so that this one can wait with a timeout.
        let stdout = child.stdout.take().expect("both are piped");
        let mut stderr = child.stderr.take().expect("both are piped");
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || {
            let value = read_stdout(stdout);
            let mut error_text = Vec::new();
            let result = stderr.read_to_end(&mut error_text).map(|_| (value, error_text));
            // After a timeout the receiver is gone.
            let _ = sender.send(result);
        });

        let Ok(result) = receiver.recv_timeout(timeout) else {
            child.kill().map_err(cannot_run)?;
            child.wait().map_err(cannot_run)?;
            let message = self.first_timeout.get_or_init(|| {
                format!("`docker image {verb}` did not end within {} s", timeout.as_secs())
            });
            return Err(DockerCommandError::TimedOut(message.clone()));
        };

        let status = child.wait().map_err(cannot_run)?;
        let (value, error_text) = result.map_err(cannot_run)?;
        Ok(DockerOutput { value, error_message: failure_message(status, &error_text) })
    }
}

fn read_json(mut stdout: ChildStdout) -> serde_json::Result<Value> {
    let mut text = Vec::new();
    stdout.read_to_end(&mut text).map_err(serde_json::Error::io)?;
    serde_json::from_slice(&text)
}

/// Returns the standard error of a failed command as one line. `None` if the command succeeded.
fn failure_message(status: ExitStatus, stderr: &[u8]) -> Option<String> {
    if status.success() {
        return None;
    }
    let message = String::from_utf8_lossy(stderr).split_whitespace().collect::<Vec<_>>().join(" ");
    Some(if message.is_empty() { format!("docker ended with {status}") } else { message })
}

impl Store {
    /// Copies an image from Docker into the cache, unless the cache has it already. Returns whether
    /// Docker has the image, or `None` if no daemon can be reached.
    ///
    /// # Errors
    /// [`ImageError`] when Docker answers with an error or hangs, or its image cannot be used.
    pub fn take_from(&self, docker: &Docker, reference: &str) -> Result<Option<bool>, ImageError> {
        Ok(match self.import_from_docker(docker, reference)? {
            DockerLookup::Copied => Some(true),
            DockerLookup::Absent | DockerLookup::WrongPlatform(_) => Some(false),
            DockerLookup::Unreachable(_) => None,
        })
    }

    /// Copies an image from Docker into the cache, like [`Store::take_from`]. If Docker's image is
    /// not used, the result also says why.
    pub fn import_from_docker(
        &self,
        docker: &Docker,
        reference: &str,
    ) -> Result<DockerLookup, ImageError> {
        let reference = CheckedImageRef::parse(reference)?;
        // Docker is skipped for a name such as `redis@sha256:…`. The archive that it saves for one
        // would lack the name, and the registry has exactly that image anyway.
        if reference.digest.is_some() {
            return Ok(DockerLookup::Absent);
        }

        let name = reference.to_string();
        let description = match docker.inspect(&name, INSPECT_TIMEOUT) {
            Ok(description) => description,
            Err(DockerCommandError::Failed(message)) if Docker::lacks_image(&message) => {
                return Ok(DockerLookup::Absent);
            }
            Err(DockerCommandError::Failed(message)) if !is_from_daemon(&message) => {
                return Ok(DockerLookup::Unreachable(message));
            }
            Err(error) => return Err(docker_error(&name, error.into_message())),
        };
        if Docker::describes_stand_in(&name, &description) {
            return Ok(DockerLookup::Absent);
        }

        let Some(id) = image_id(&description) else {
            return Err(docker_error(&name, "its description has no id".to_owned()));
        };
        let record_file = self.record_file(&name);
        let cached_record = self.read_record(&record_file);
        // `is_saved` marks an image that came from `docker save`, and not from a registry.
        if cached_record.is_some_and(|record| record.is_saved && record.digest == id) {
            return Ok(DockerLookup::Copied);
        }
        self.copy_from_docker(docker, &name, id, &record_file)
    }

    /// Loads the output of `docker image save` into the cache, and records Docker's id for it.
    fn copy_from_docker(
        &self,
        docker: &Docker,
        name: &str,
        id: Digest,
        record_file: &Path,
    ) -> Result<DockerLookup, ImageError> {
        let store = self.clone();
        let output = docker
            .run("save", name, SAVE_TIMEOUT, move |archive| store.load(archive))
            .map_err(|error| docker_error(name, error.into_message()))?;
        let loaded_names = match (output.value, output.error_message) {
            (Err(error @ ImageError::Platform { .. }), _) => {
                return Ok(DockerLookup::WrongPlatform(error.to_string()));
            }
            // `docker save` has failed. Its message says more than our error about the incomplete
            // archive would.
            (Ok(_) | Err(ImageError::Archive { .. }), Some(message)) => {
                return Err(docker_error(name, message));
            }
            (loaded, _) => loaded?,
        };

        let was_loaded = loaded_names.iter().any(|loaded| loaded == name);
        let record = match self.read_record(record_file) {
            Some(record) if was_loaded => record,
            _ => return Err(docker_error(name, "its archive does not name it".to_owned())),
        };

        // Record Docker's id, so that the next lookup can tell whether the copy is up to date.
        // Loading has recorded the digest of the configuration, which is often the same. But a
        // Docker that uses the containerd image store has the digest of an index as its id.
        self.write_record(record_file, &ImageRecord { digest: id, ..record })
            .map_err(|cause| ImageError::from_cache_io(&name, &self.directory, cause))?;
        Ok(DockerLookup::Copied)
    }
}

/// Whether an error message of the client shows that a daemon has answered.
fn is_from_daemon(message: &str) -> bool {
    DAEMON_ERROR_TEXTS.iter().any(|text| message.contains(text))
}

/// Returns the id in the output of `docker image inspect`.
fn image_id(description: &Value) -> Option<Digest> {
    // Podman leaves out the algorithm.
    let hex = description[0]["Id"].as_str()?.trim_start_matches("sha256:");
    Digest::parse(&format!("sha256:{hex}"))
}

fn docker_error(reference: &str, reason: String) -> ImageError {
    ImageError::Docker { reference: reference.to_owned(), reason }
}

// `tests/exclusive/docker/images.rs` has the tests with Docker itself.

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::itself("docker.io/library/redis:7", "redis:7", true)]
    #[case::built_from_one("shop/redis:dev", "redis:7", false)]
    #[case::empty("redis:7", "", false)]
    fn a_stand_in_has_its_own_name_in_the_label(
        #[case] image: &str,
        #[case] label: &str,
        #[case] expected: bool,
    ) {
        assert_eq!(Docker::is_stand_in(image, label), expected);
    }

    #[test]
    fn a_docker_that_hangs_is_an_error_and_is_waited_for_once() {
        let folder = tempfile::tempdir().unwrap();
        let (store, program) =
            (Store::open(&folder.path().join("cache")).unwrap(), folder.path().join("docker"));
        redis_conformance_testing::write_script(&program, "#!/bin/sh\nexec tail -f /dev/null\n");
        let docker = Docker::by(program);
        assert!(matches!(
            docker.inspect("redis:7", Duration::from_secs(1)),
            Err(DockerCommandError::TimedOut(_))
        ));
        let error = store.take_from(&docker, "redis:8").unwrap_err().to_string();
        assert!(
            error.contains("redis:8: `docker image inspect` did not end within 1 s"),
            "{error}"
        );
    }

    #[test]
    fn a_docker_that_gives_no_answer_is_no_error() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().join("cache")).unwrap();
        assert_eq!(
            store.take_from(&Docker::by("/nowhere/docker".into()), "redis:7").unwrap(),
            None
        );
    }
}
