//! The real [`Host`]: the machine on which this program runs, as the checks of its requirements see
//! it.

use super::{Host, pods::NamespaceTrial};
use crate::{remedy::Os, wait::at_most};
use nix::unistd::{Uid, User};
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};
use tokio::{process::Command, runtime::Builder};

/// How long a program may run. A Docker daemon may accept a connection and never answer, but a busy
/// one needs many seconds.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The real machine. Its `run` blocks, so async code calls it through `spawn_blocking`.
#[derive(Default)]
pub struct ThisHost {
    /// The result of an attempt to enter new namespaces, if one was made.
    pub trial: Option<NamespaceTrial>,
}

/// Looks in PATH, then in the system's folders, which an ordinary user's PATH often lacks.
pub fn find_program(name: &str) -> Option<PathBuf> {
    let system_paths =
        ["/usr/sbin", "/sbin", "/usr/local/sbin"].map(|folder| Path::new(folder).join(name));
    which::which(name).ok().or_else(|| system_paths.into_iter().find(|path| path.is_file()))
}

impl Host for ThisHost {
    fn os(&self) -> Os {
        Os::CURRENT
    }

    fn user(&self) -> (u32, String) {
        let uid = Uid::effective();
        let name = match User::from_uid(uid) {
            Ok(Some(user)) => user.name,
            _ => uid.to_string(),
        };
        (uid.as_raw(), name)
    }

    fn program(&self) -> PathBuf {
        env::current_exe().unwrap_or_else(|_| "/path/to/redis-conformance".into())
    }

    fn read(&self, path: &str) -> Option<String> {
        fs::read_to_string(path).ok()
    }

    fn variable(&self, name: &str) -> Option<String> {
        env::var(name).ok().filter(|value| !value.is_empty())
    }

    fn find(&self, program: &str) -> Option<PathBuf> {
        find_program(program)
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<String, String> {
        let path = find_program(program).ok_or_else(|| format!("{program} is not installed"))?;
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| error.to_string())?;

        let run = async {
            Command::new(&path)
                .args(arguments)
                .stdin(Stdio::null())
                .kill_on_drop(true)
                .output()
                .await
        };
        let output = runtime
            .block_on(at_most(TIMEOUT, program, run))
            .ok_or_else(|| {
                format!("{} does not answer within {} s", path.display(), TIMEOUT.as_secs())
            })?
            .map_err(|error| format!("{} does not start: {error}", path.display()))?;

        let stdout = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        if !output.status.success() {
            let message = if stderr.is_empty() { stdout } else { stderr };
            return Err(format!("{} fails: {message}", path.display()));
        }
        Ok(if stdout.is_empty() { stderr } else { stdout })
    }

    fn trial(&self) -> Option<&NamespaceTrial> {
        self.trial.as_ref()
    }
}
