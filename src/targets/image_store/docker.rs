//! Images that Docker on this machine has, such as those that were built here. Docker's own program
//! is asked, because it knows where Docker is.

use super::{ImageError, Store, digest::Digest, reference::Reference, store::Record};
use serde_json::Value;
use std::{
    io::{self, Read as _},
    path::PathBuf,
    process::{ChildStdout, Command, Stdio},
    sync::{Arc, OnceLock, mpsc},
    thread,
    time::Duration,
};

/// The label of images that were made from programs of this machine, to stand for the one that it
/// names.
pub const STANDS_FOR: &str = "redis-conformance.io/stands-for";
/// The daemon may first have to start, or to wake its virtual machine.
const INSPECT: Duration = Duration::from_secs(30);
/// An image may have gigabytes.
const SAVE: Duration = Duration::from_secs(600);
/// How clients say that there is no such image. The second is Podman's.
const ABSENT: [&str; 3] = ["no such image", "image not known", "invalid reference format"];
/// How clients report an error that the daemon sent, with a message and without one.
const DAEMON_ERROR: [&str; 2] = ["response from daemon", "request returned"];

/// The program that talks to Docker.
#[derive(Clone, Debug)]
pub struct Docker {
    program: PathBuf,
    /// Set by the first timeout, so that a daemon that hangs is waited for once.
    timed_out: Arc<OnceLock<String>>,
}

/// The result of asking Docker for an image.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    /// The cache now has Docker's image.
    Taken,
    /// Docker has no such image.
    Absent,
    /// Docker's image does not run on this machine, for this reason.
    Foreign(String),
    /// The client reaches no daemon, with this message.
    Unreachable(String),
}

/// Why a command of Docker has no result.
enum Failure {
    /// The client's error message.
    Failed(String),
    TimedOut(String),
}

impl Docker {
    /// Docker as this program reaches it.
    #[must_use]
    pub fn by(program: PathBuf) -> Self {
        Self { program, timed_out: Arc::default() }
    }

    /// Whether an error message of the client says that Docker has no such image.
    pub(crate) fn lacks_image(message: &str) -> bool {
        ABSENT.iter().any(|words| message.to_lowercase().contains(words))
    }

    /// Whether Docker has the image, and not only a stand-in for it. An error counts as yes: a pull
    /// could replace the user's build.
    #[cfg(feature = "docker")]
    pub(crate) fn may_have(&self, image: &str) -> bool {
        match self.inspect(image, INSPECT) {
            Ok(Ok(description)) => !Self::describes_stand_in(image, &description),
            Err(Failure::Failed(message)) => !Self::lacks_image(&message),
            Ok(Err(_)) | Err(Failure::TimedOut(_)) => true,
        }
    }

    /// The id of the image that Docker has under this name, unless that is a stand-in.
    pub(crate) fn id_of(&self, image: &str) -> Option<String> {
        let name = Reference::parse(image).ok()?.to_string();
        let description = self.inspect(&name, INSPECT).ok()?.ok()?;
        if Self::describes_stand_in(&name, &description) {
            return None;
        }
        description[0]["Id"].as_str().map(str::to_owned)
    }

    fn describes_stand_in(image: &str, description: &Value) -> bool {
        description[0]["Config"]["Labels"][STANDS_FOR]
            .as_str()
            .is_some_and(|label| Self::is_stand_in(image, label))
    }

    /// Whether an image whose label [`STANDS_FOR`] has this value is a stand-in. An image that is
    /// built from one inherits the label.
    pub(crate) fn is_stand_in(image: &str, label: &str) -> bool {
        Reference::parse(label)
            .is_ok_and(|label| Reference::parse(image).is_ok_and(|image| image == label))
    }

    /// Runs `docker image VERB IMAGE`, and returns what `read` makes of its output. If the command
    /// fails, its message comes with that.
    fn run<T: Send + 'static>(
        &self,
        [verb, image]: [&str; 2],
        timeout: Duration,
        read: impl FnOnce(ChildStdout) -> T + Send + 'static,
    ) -> Result<(T, Option<String>), Failure> {
        if let Some(message) = self.timed_out.get() {
            return Err(Failure::TimedOut(message.clone()));
        }
        let failed = |error: io::Error| {
            Failure::Failed(format!("{} cannot be run: {error}", self.program.display()))
        };
        let mut command = Command::new(&self.program);
        command
            .args(["image", verb, image])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().map_err(failed)?;
        let (stdout, mut stderr) =
            child.stdout.take().zip(child.stderr.take()).expect("both are piped");
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || {
            let (output, mut message) = (read(stdout), Vec::new());
            sender.send(stderr.read_to_end(&mut message).map(|_| (output, message))).is_ok()
        });
        let Ok(ended) = receiver.recv_timeout(timeout) else {
            child.kill().and_then(|()| child.wait()).map_err(failed)?;
            let message = self.timed_out.get_or_init(|| {
                format!("`docker image {verb}` did not end within {} s", timeout.as_secs())
            });
            return Err(Failure::TimedOut(message.clone()));
        };
        let (status, (output, message)) = (child.wait().map_err(failed)?, ended.map_err(failed)?);
        let message =
            String::from_utf8_lossy(&message).split_whitespace().collect::<Vec<_>>().join(" ");
        Ok((
            output,
            (!status.success()).then(|| {
                if message.is_empty() { format!("docker ended with {status}") } else { message }
            }),
        ))
    }

    /// Docker's description of an image. No template is used: the names of fields and the handling
    /// of absent ones differ between clients.
    fn inspect(
        &self,
        image: &str,
        timeout: Duration,
    ) -> Result<serde_json::Result<Value>, Failure> {
        let (description, message) = self.run(["inspect", image], timeout, |mut output| {
            let mut text = Vec::new();
            output
                .read_to_end(&mut text)
                .map_err(serde_json::Error::io)
                .and_then(|_| serde_json::from_slice(&text))
        })?;
        message.map_or(Ok(description), |message| Err(Failure::Failed(message)))
    }
}

impl Store {
    /// Takes the image from Docker into the cache, unless it is there already. Says whether Docker
    /// has it; `None` if no daemon can be reached.
    ///
    /// # Errors
    /// [`ImageError`] when Docker answers with an error or hangs, or its image cannot be used.
    pub fn take_from(&self, docker: &Docker, reference: &str) -> Result<Option<bool>, ImageError> {
        Ok(match self.look_up(docker, reference)? {
            Lookup::Taken => Some(true),
            Lookup::Absent | Lookup::Foreign(_) => Some(false),
            Lookup::Unreachable(_) => None,
        })
    }

    /// The same, with the reason why Docker's image is not used.
    pub(crate) fn look_up(&self, docker: &Docker, reference: &str) -> Result<Lookup, ImageError> {
        let reference = Reference::parse(reference)?;
        // What Docker saves by its digest has no name, and registries have it.
        if reference.digest.is_some() {
            return Ok(Lookup::Absent);
        }
        let name = reference.to_string();
        let refused = |reason: String| ImageError::Docker { reference: name.clone(), reason };
        let description = match docker.inspect(&name, INSPECT) {
            Ok(description) => description
                .map_err(|error| refused(format!("its description cannot be read: {error}")))?,
            Err(Failure::Failed(message)) if Docker::lacks_image(&message) => {
                return Ok(Lookup::Absent);
            }
            Err(Failure::Failed(message))
                if !DAEMON_ERROR.iter().any(|words| message.contains(words)) =>
            {
                return Ok(Lookup::Unreachable(message));
            }
            Err(Failure::Failed(message) | Failure::TimedOut(message)) => {
                return Err(refused(message));
            }
        };
        if Docker::describes_stand_in(&name, &description) {
            return Ok(Lookup::Absent);
        }
        // Podman leaves out the algorithm.
        let id = description[0]["Id"]
            .as_str()
            .and_then(|id| Digest::parse(&format!("sha256:{}", id.trim_start_matches("sha256:"))));
        let id = id.ok_or_else(|| refused("its description has no id".to_owned()))?;
        let file = self.record_file(&name);
        if self.record(&file).is_some_and(|record| record.is_saved && record.digest == id) {
            return Ok(Lookup::Taken);
        }
        let store = self.clone();
        let saved = docker.run(["save", &name], SAVE, move |archive| store.load(archive));
        let names = match saved
            .map_err(|(Failure::Failed(message) | Failure::TimedOut(message))| refused(message))?
        {
            (Err(foreign @ ImageError::Platform { .. }), _) => {
                return Ok(Lookup::Foreign(foreign.to_string()));
            }
            // Docker's message says why the archive is incomplete.
            (Ok(_) | Err(ImageError::Archive { .. }), Some(message)) => {
                return Err(refused(message));
            }
            (loaded, _) => loaded?,
        };
        let record = self.record(&file).filter(|_| names.contains(&name));
        let record = record.ok_or_else(|| refused("its archive does not name it".to_owned()))?;
        // With the containerd store, the id is the digest of an index and not that of the
        // configuration.
        self.write_record(&file, &Record { digest: id, ..record })
            .map_err(|cause| ImageError::writing(&name, &self.directory, cause))?;
        Ok(Lookup::Taken)
    }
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
        crate::write_script(&program, "#!/bin/sh\nexec tail -f /dev/null\n");
        let docker = Docker::by(program);
        assert!(matches!(
            docker.inspect("redis:7", Duration::from_secs(1)),
            Err(Failure::TimedOut(_))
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
