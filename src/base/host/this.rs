//! The machine on which this program runs.

use super::{Host, pods::Trial};
use crate::base::{remedy::Os, wait::at_most};
use nix::unistd::{Uid, User};
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};
use tokio::{process::Command, runtime::Builder};

/// A Docker daemon may accept a connection and never answer. A busy one needs many seconds.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Its `run` blocks, so async code calls it through `spawn_blocking`.
#[derive(Default)]
pub(crate) struct ThisHost {
    pub(crate) trial: Option<Trial>,
}

/// Looks in PATH, then in the system's folders, which an ordinary user's PATH often lacks.
pub(crate) fn find_program(name: &str) -> Option<PathBuf> {
    let system =
        ["/usr/sbin", "/sbin", "/usr/local/sbin"].map(|folder| Path::new(folder).join(name));
    which::which(name).ok().or_else(|| system.into_iter().find(|path| path.is_file()))
}

impl Host for ThisHost {
    fn os(&self) -> Os {
        Os::THIS
    }

    fn user(&self) -> (u32, String) {
        let uid = Uid::effective();
        (
            uid.as_raw(),
            User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name),
        )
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
        let [stdout, stderr] = [&output.stdout, &output.stderr]
            .map(|bytes| String::from_utf8_lossy(bytes).trim().to_owned());
        match output.status.success() {
            true if stdout.is_empty() => Ok(stderr),
            true => Ok(stdout),
            false => Err(format!(
                "{} fails: {}",
                path.display(),
                if stderr.is_empty() { stdout } else { stderr }
            )),
        }
    }

    fn trial(&self) -> Option<&Trial> {
        self.trial.as_ref()
    }
}
