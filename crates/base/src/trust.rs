//! Limits what an untrusted change, such as a pull request, may use outside its repository.
//!
//! The command `gate` compares a change with its base. While the base is read, the paths, URLs,
//! scripts and environment variables that it uses are recorded in a [`Confinement`]. The change may
//! then use only those. All code that reads manifests or runs scripts asks a [`Trust`], which holds
//! the confinement if there is one.

use crate::root::BaseFolder;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeSet,
    env,
    ffi::OsString,
    path::{Component, Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

/// Passes the confinement on to a child process, as JSON.
const CONFINEMENT_VARIABLE: &str = "REDIS_CONFORMANCE_CONFINEMENT";
/// Variables that hold no secret.
const HARMLESS_VARIABLES: [&str; 9] =
    ["PATH", "HOME", "USER", "LOGNAME", "LANG", "LC_ALL", "TZ", "TMPDIR", "TERM"];
/// Variables by which this program and its tools reach registries, Docker and clusters.
const TOOL_VARIABLES: [&str; 7] = [
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "KUBECONFIG",
    "SSH_AUTH_SOCK",
    "NO_COLOR",
];
const TOOL_VARIABLE_PREFIXES: [&str; 7] =
    ["REDIS_CONFORMANCE_", "XDG_", "DOCKER_", "SSL_CERT_", "HELM_", "KIND_", "TESTCONTAINERS_"];
/// The advice with which each refusal ends.
pub const TRUST_CHANGE_HINT: &str = "if you trust the change, run gate with --trust-change";

/// The variables of a child process.
pub type ChildEnvironment = Vec<(OsString, OsString)>;

/// The paths, scripts and variables that one version of the repository may use.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Confinement {
    /// The top folder of this version of the repository. Everything below it may be read.
    pub top: PathBuf,
    /// The folders into which this process has copied a part of the repository.
    #[serde(skip)]
    pub copies: Vec<PathBuf>,
    /// Whether this is the base version, for which everything is admitted and recorded.
    pub is_base: bool,
    /// The URLs, and the paths outside the repository, that may be read.
    pub references: BTreeSet<String>,
    /// The hashes of the shell scripts that may run outside any pod.
    pub scripts: BTreeSet<String>,
    /// Variables that Docker Compose may put into containers.
    pub compose_variables: BTreeSet<String>,
    /// The environment variables that shell steps and logins may read.
    pub variables: BTreeSet<String>,
    /// The paths that the base names in commands that run on this machine. A command may change its
    /// folder first, so an entry `job.yaml` also matches `deploy/job.yaml`.
    #[serde(skip)]
    pub named: BTreeSet<PathBuf>,
    /// A file that the change has altered and that a shell step might run. If there is one, no
    /// script may run.
    pub altered_program: Option<PathBuf>,
    /// The refusals that were given so far.
    #[serde(skip)]
    pub refusals: BTreeSet<String>,
}

/// The access limits for manifests and Gherkin files, and the folder in which their relative paths
/// begin.
///
/// Clones share their records. There is no `Default`, so code that reads files must be given a
/// `Trust`.
#[derive(Clone, Debug)]
pub struct Trust {
    /// `None` means that there are no limits.
    confinement: Option<Arc<Mutex<Confinement>>>,
    /// The folder in which relative paths begin. It may lie below the top of the repository.
    pub root: BaseFolder,
}

impl Trust {
    /// Returns the limits that the parent process has set. There are none unless the parent is
    /// `gate`. Only the entry points of the crate call this; other code is given a `Trust`.
    pub fn inherited() -> Self {
        Self::from_variable(env::var_os(CONFINEMENT_VARIABLE))
    }

    /// Parses the confinement that a parent process passed. A value that cannot be parsed admits
    /// nothing.
    fn from_variable(value: Option<OsString>) -> Self {
        let Some(json) = value else {
            return Self { confinement: None, root: BaseFolder::default() };
        };
        let confinement = match serde_json::from_slice(json.as_encoded_bytes()) {
            Ok(confinement) => confinement,
            // No file is below this folder. The default, an empty path, would contain every file.
            Err(_) => Confinement { top: "/nonexistent".into(), ..Confinement::default() },
        };
        Self::confined(confinement)
    }

    pub fn confined(confinement: Confinement) -> Self {
        Self { confinement: Some(Arc::new(Mutex::new(confinement))), root: BaseFolder::default() }
    }

    /// Returns a clone that resolves relative paths against this folder.
    pub fn rooted_at(&self, folder: &Path) -> Self {
        Self { root: BaseFolder::at(folder), ..self.clone() }
    }

    /// Returns the folder in which relative paths begin.
    pub fn root(&self) -> &BaseFolder {
        &self.root
    }

    /// Calls `action` with the locked confinement. Returns `None` if there are no limits.
    fn with_confinement<T>(&self, action: impl FnOnce(&mut Confinement) -> T) -> Option<T> {
        let mut confinement =
            self.confinement.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner);
        Some(action(&mut confinement))
    }

    pub fn is_confined(&self) -> bool {
        self.confinement.is_some()
    }

    /// Replaces the records with those of `base`, so that this version may use whatever the base
    /// has used so far.
    pub fn allow_what_was_used_by(&self, base: &Self) {
        let Some(recorded) = base.with_confinement(|confinement| confinement.clone()) else {
            return;
        };
        self.with_confinement(|own| {
            *own = Confinement { top: own.top.clone(), is_base: false, ..recorded }
        });
    }

    /// Returns an independent copy that admits what is recorded so far, and records nothing more.
    pub fn frozen(&self) -> Self {
        let confinement = self.with_confinement(|own| {
            Arc::new(Mutex::new(Confinement { is_base: false, ..own.clone() }))
        });
        Self { confinement, root: self.root.clone() }
    }

    /// Lets a copy of a folder of the repository count as a part of it.
    pub fn record_copy(&self, folder: &Path) {
        self.with_confinement(|confinement| {
            confinement.copies.push(absolute_path(folder, &self.root));
        });
    }

    /// Whether the path is in the repository or in a copy of a part of it. Always true if there are
    /// no limits.
    pub fn is_inside_repository(&self, path: &Path) -> bool {
        let Some((repository_root, copies)) = self
            .with_confinement(|confinement| (confinement.top.clone(), confinement.copies.clone()))
        else {
            return true;
        };
        let path = absolute_path(path, &self.root);
        path.starts_with(repository_root) || copies.iter().any(|copy| path.starts_with(copy))
    }

    /// Whether the path is in the repository, or the base uses it too. While the base is read,
    /// every path is admitted, and one outside the repository is recorded for the change.
    pub fn admits_path(&self, path: &Path) -> bool {
        self.is_inside_repository(path)
            || self.admits_reference(&absolute_path(path, &self.root).display().to_string())
    }

    /// Whether the base uses this URL or outside path too. While the base is read, every reference
    /// is admitted, and is recorded so that the change may use it.
    pub fn admits_reference(&self, reference: &str) -> bool {
        self.with_confinement(|confinement| {
            if confinement.is_base {
                confinement.references.insert(reference.to_owned());
            }
            confinement.references.contains(reference)
        })
        .unwrap_or(true)
    }

    /// Records a refusal, and returns its message with the remedy appended.
    pub fn refuse(&self, reason: &str) -> String {
        let refusal = format!("{reason}; {TRUST_CHANGE_HINT}");
        self.with_confinement(|confinement| confinement.refusals.insert(refusal.clone()));
        refusal
    }

    /// Records that a path was not read, and returns the message that says why.
    pub fn refuse_path(&self, path: &Path) -> String {
        self.refuse(&format!("{} may be outside the repository and was not read", path.display()))
    }

    pub fn refusals(&self) -> BTreeSet<String> {
        self.with_confinement(|confinement| confinement.refusals.clone()).unwrap_or_default()
    }

    /// Records a shell script of the base and the variables that it names, so that the change may
    /// use them. Does nothing unless this is the base.
    pub fn record_script(&self, script: &str) {
        self.with_confinement(|confinement| {
            if confinement.is_base {
                confinement.scripts.insert(hash(script));
                confinement.variables.extend(variables_named_in(script));
            }
        });
    }

    /// Records the paths that a command on this machine names. Does nothing unless this is the
    /// base.
    pub fn record_named_paths(&self, paths: BTreeSet<PathBuf>) {
        self.with_confinement(|confinement| {
            if confinement.is_base {
                confinement.named.extend(paths);
            }
        });
    }

    /// Whether a command of the base names this file of the repository, or a link to it.
    pub fn is_named_by_base_command(&self, file: &Path) -> bool {
        self.with_confinement(|confinement| {
            let absolute = |path: &Path| absolute_path(&confinement.top.join(path), &self.root);
            confinement
                .named
                .iter()
                .any(|name| file.ends_with(name) || absolute(name) == absolute(file))
        })
        .unwrap_or(false)
    }

    /// Whether there are limits, and they admit at least one shell script.
    pub fn has_scripts(&self) -> bool {
        self.with_confinement(|confinement| !confinement.scripts.is_empty()).unwrap_or(false)
    }

    /// Refuses all scripts from now on, because they might run this changed file.
    pub fn refuse_scripts_because_of(&self, file: &Path) {
        self.with_confinement(|confinement| confinement.altered_program = Some(file.to_owned()));
    }

    /// Checks a script that is to run outside any pod.
    ///
    /// # Errors
    /// The message that says why the script may not run.
    pub fn check_script(&self, script: &str) -> Result<(), String> {
        let objection =
            self.with_confinement(|confinement| confinement.objection_to_script(script)).flatten();
        match objection {
            Some(objection) => Err(self.refuse(&format!("the change {objection} outside any pod"))),
            None => Ok(()),
        }
    }

    /// Records the variables that a Compose file of the base names.
    pub fn record_compose_variables(&self, text: &str) {
        self.with_confinement(|confinement| {
            if confinement.is_base {
                confinement.compose_variables.extend(variables_named_in(text));
            }
        });
    }

    /// Returns the environment for a child process, which passes the limits on to it. Returns
    /// `None` if there are no limits, so that the child may inherit all variables.
    pub fn environment(&self) -> Option<ChildEnvironment> {
        self.with_confinement(|confinement| confinement.environment())
    }

    /// Returns the environment for Docker Compose, or `None` if there are no limits. It has fewer
    /// variables than that of other child processes, because a Compose file can read them all.
    pub fn compose_environment(&self) -> Option<ChildEnvironment> {
        self.with_confinement(|confinement| {
            confinement.select_variables(|name| name == "DOCKER_CONFIG")
        })
    }
}

/// The absolute path, with links followed as far as it exists.
fn absolute_path(path: &Path, root: &BaseFolder) -> PathBuf {
    let mut absolute = root.folder().unwrap_or_default();
    for part in path.components() {
        match part {
            Component::ParentDir => {
                absolute.pop();
            }
            part => absolute.push(part),
        }
        absolute = absolute.canonicalize().unwrap_or(absolute);
    }
    absolute
}

fn hash(script: &str) -> String {
    hex::encode(Sha256::digest(script))
}

/// The variables of this process that the text names.
fn variables_named_in(text: &str) -> impl Iterator<Item = String> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| !word.is_empty() && env::var_os(word).is_some()).map(str::to_owned)
}

impl Confinement {
    /// Returns why a script may not run, as the rest of a sentence about the change.
    fn objection_to_script(&self, script: &str) -> Option<String> {
        if self.is_base {
            return None;
        }
        if !self.scripts.contains(&hash(script)) {
            return Some("adds or alters these shell commands, which would run".to_owned());
        }
        let file = self.altered_program.as_ref()?;
        Some(format!("alters {}, which these shell commands could run", file.display()))
    }

    /// Returns the variables of this process that are harmless, recorded for Compose or wanted.
    fn select_variables(&self, is_wanted: impl Fn(&str) -> bool) -> ChildEnvironment {
        let is_passed = |name: &str| {
            HARMLESS_VARIABLES.contains(&name)
                || self.compose_variables.contains(name)
                || is_wanted(name)
        };
        env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_passed)).collect()
    }

    fn environment(&self) -> ChildEnvironment {
        let is_tool_variable = |name: &str| {
            TOOL_VARIABLES.contains(&name.to_uppercase().as_str())
                || TOOL_VARIABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        };
        let mut environment =
            self.select_variables(|name| is_tool_variable(name) || self.variables.contains(name));
        environment.push((CONFINEMENT_VARIABLE.into(), serde_json::json!(self).to_string().into()));
        environment
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_folder(top: &Path, is_base: bool) -> Trust {
        Trust::confined(Confinement {
            top: absolute_path(top, BaseFolder::CURRENT),
            is_base,
            ..Confinement::default()
        })
    }

    #[test]
    fn a_change_gets_what_its_base_used_and_passes_that_on_to_a_child() {
        let top = tempfile::tempdir().unwrap();
        let [old, new, used, other] =
            ["old", "new", "used", "other"].map(|name| top.path().join(name));
        let (base, change) = (of_folder(&old, true), of_folder(&new, false));
        assert!(base.admits_path(&used) && !change.admits_path(&used));
        change.allow_what_was_used_by(&base);
        let variable = change
            .environment()
            .unwrap()
            .into_iter()
            .rfind(|(name, _)| name == CONFINEMENT_VARIABLE);
        for trust in [Trust::from_variable(variable.map(|(_, value)| value)), change] {
            assert_eq!(
                [&new, &used, &old, &other].map(|path| trust.admits_path(path)),
                [true, true, false, false]
            );
            let refusal = trust.check_script("true").unwrap_err();
            assert!(trust.refusals().contains(&refusal));
        }
    }

    #[test]
    fn a_confinement_that_cannot_be_read_admits_nothing() {
        assert!(!Trust::from_variable(Some("{".into())).admits_path(Path::new(".")));
    }
}
