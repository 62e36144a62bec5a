//! A fake [`Host`] for the tests of this crate and of higher ones. It answers from a JSON file in
//! `fixtures/hosts/` that describes a machine.

use super::{Host, pods::NamespaceTrial};
use crate::remedy::Os;
use std::{collections::BTreeMap, path::PathBuf};

#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecordedHost {
    os: Os,
    uid: u32,
    user: String,
    program: PathBuf,
    files: BTreeMap<String, String>,
    #[serde(default)]
    pub(super) variables: BTreeMap<String, String>,
    /// The paths of the installed programs.
    installed: Vec<PathBuf>,
    /// The output of each command line. Any other command fails.
    commands: BTreeMap<String, String>,
    trial: Option<NamespaceTrial>,
}

impl RecordedHost {
    #[cfg(test)]
    pub(super) fn with_file(mut self, path: &str, text: &str) -> Self {
        self.files.insert(path.into(), text.into());
        self
    }

    #[cfg(test)]
    pub(super) fn with_root(self) -> Self {
        Self { uid: 0, user: "root".into(), ..self }
    }

    /// Records the output of a command line, and marks its program as installed.
    #[cfg(test)]
    pub(crate) fn with_command(mut self, command: &str, output: &str) -> Self {
        if let Some(program) = command.split(' ').next() {
            self.installed.push(PathBuf::from("/usr/bin").join(program));
        }
        self.commands.insert(command.into(), output.into());
        self
    }
}

impl Host for RecordedHost {
    fn os(&self) -> Os {
        self.os
    }

    fn user(&self) -> (u32, String) {
        (self.uid, self.user.clone())
    }

    fn program(&self) -> PathBuf {
        self.program.clone()
    }

    fn read(&self, path: &str) -> Option<String> {
        self.files.get(path).cloned()
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }

    fn find(&self, program: &str) -> Option<PathBuf> {
        self.installed.iter().find(|path| path.ends_with(program)).cloned()
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<String, String> {
        let path = self.find(program).ok_or_else(|| format!("{program} is not installed"))?;
        self.commands
            .get(&format!("{program} {}", arguments.join(" ")))
            .cloned()
            .ok_or_else(|| format!("{} fails", path.display()))
    }

    fn trial(&self) -> Option<&NamespaceTrial> {
        self.trial.as_ref()
    }
}
