//! What a change that is not trusted may reach outside its repository: only what its base does.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeSet,
    env,
    ffi::OsString,
    path::{Component, Path, PathBuf},
    sync::{LazyLock, Mutex, PoisonError},
};

/// Passes the confinement on to a child process, as JSON.
const VARIABLE: &str = "REDIS_CONFORMANCE_CONFINEMENT";
/// Variables that hold no secret.
const HARMLESS: [&str; 9] = ["PATH", "HOME", "USER", "LOGNAME", "LANG", "LC_ALL", "TZ", "TMPDIR", "TERM"];
/// Variables by which this program and its tools reach registries, Docker and clusters.
const OF_TOOLS: [&str; 7] = ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY", "KUBECONFIG", "SSH_AUTH_SOCK", "NO_COLOR"];
const PREFIXES_OF_TOOLS: [&str; 7] = ["REDIS_CONFORMANCE_", "XDG_", "DOCKER_", "SSL_CERT_", "HELM_", "KIND_", "TESTCONTAINERS_"];
/// Ends each refusal.
pub(crate) const REMEDY: &str = "if you trust the change, run gate with --trust-change";

/// The variables of a child process.
pub(crate) type Environment = Vec<(OsString, OsString)>;

/// What a version of the files may use.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Confinement {
    /// The folder with this version of the repository.
    pub(crate) top: PathBuf,
    /// It is the base: everything is admitted and recorded.
    pub(crate) is_base: bool,
    /// Paths outside the repository, and URLs.
    pub(crate) references: BTreeSet<String>,
    /// The hashes of the shell scripts that may run outside any pod.
    pub(crate) scripts: BTreeSet<String>,
    /// Variables that Docker Compose may put into containers.
    pub(crate) compose_variables: BTreeSet<String>,
    /// Variables of shell steps and logins.
    pub(crate) variables: BTreeSet<String>,
    /// A changed file that a shell step might run.
    pub(crate) altered_program: Option<PathBuf>,
    /// The refusals that were given so far.
    #[serde(skip)]
    pub(crate) refusals: BTreeSet<String>,
}

/// A value that cannot be read admits nothing.
static CURRENT: LazyLock<Mutex<Option<Confinement>>> = LazyLock::new(|| {
    let nothing = || Confinement { top: "/nonexistent".into(), ..Confinement::default() };
    Mutex::new(env::var(VARIABLE).ok().map(|json| serde_json::from_str(&json).unwrap_or_else(|_| nothing())))
});

fn with<T>(read: impl FnOnce(&mut Confinement) -> T) -> Option<T> {
    CURRENT.lock().unwrap_or_else(PoisonError::into_inner).as_mut().map(read)
}

/// Confines this process from now on, and returns the previous confinement with what it recorded.
pub(crate) fn replace(confinement: Option<Confinement>) -> Option<Confinement> {
    std::mem::replace(&mut CURRENT.lock().unwrap_or_else(PoisonError::into_inner), confinement)
}

pub(crate) fn is_confined() -> bool {
    with(|_| ()).is_some()
}

/// The absolute path, with links followed as far as it exists.
fn resolved(path: &Path) -> PathBuf {
    let mut whole = env::current_dir().unwrap_or_default();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(whole.pop()),
            part => whole.push(part),
        }
        whole = whole.canonicalize().unwrap_or(whole);
    }
    whole
}

pub(crate) fn is_inside(path: &Path) -> bool {
    with(|confinement| resolved(path).starts_with(&confinement.top)).unwrap_or(true)
}

/// Whether the path is in the repository, or the base uses it too.
pub(crate) fn admits_path(path: &Path) -> bool {
    is_inside(path) || admits_reference(&resolved(path).display().to_string())
}

/// Whether the base has the same reference.
pub(crate) fn admits_reference(reference: &str) -> bool {
    with(|confinement| {
        if confinement.is_base {
            confinement.references.insert(reference.to_owned());
        }
        confinement.references.contains(reference)
    })
    .unwrap_or(true)
}

/// Records a refusal, and gives it with its remedy.
pub(crate) fn refuse(what: &str) -> String {
    let refusal = format!("{what}; {REMEDY}");
    with(|confinement| confinement.refusals.insert(refusal.clone()));
    refusal
}

pub(crate) fn refusals() -> BTreeSet<String> {
    with(|confinement| confinement.refusals.clone()).unwrap_or_default()
}

/// Why a path was not read.
pub(crate) fn outside_message(path: &Path) -> String {
    refuse(&format!("{} may be outside the repository and was not read", path.display()))
}

fn hash(script: &str) -> String {
    format!("{:x}", Sha256::digest(script))
}

/// Admits a shell script and the variables that it names, if it is of the base.
pub(crate) fn record_script(script: &str) {
    with(|confinement| {
        if confinement.is_base {
            confinement.scripts.insert(hash(script));
            confinement.variables.extend(variables_named_in(script));
        }
    });
}

/// Checks a script that is to run outside any pod.
///
/// # Errors
/// Why it may not run.
pub(crate) fn admit_script(script: &str) -> Result<(), String> {
    let refusal = with(|confinement| match &confinement.altered_program {
        _ if confinement.is_base => None,
        _ if !confinement.scripts.contains(&hash(script)) => Some("adds or alters these shell commands, which would run".to_owned()),
        file => file.as_ref().map(|file| format!("alters {}, which these shell commands could run", file.display())),
    });
    refusal.flatten().map_or(Ok(()), |what| Err(refuse(&format!("the change {what} outside any pod"))))
}

/// Records the variables that a Compose file of the base names.
pub(crate) fn note_compose_variables(text: &str) {
    with(|confinement| confinement.compose_variables.extend(variables_named_in(text).filter(|_| confinement.is_base)));
}

/// The variables of this process that the text names.
fn variables_named_in(text: &str) -> impl Iterator<Item = String> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| !word.is_empty() && env::var_os(word).is_some()).map(str::to_owned)
}

impl Confinement {
    fn select(&self, is_wanted: impl Fn(&str) -> bool) -> Environment {
        let is_passed = |name: &str| HARMLESS.contains(&name) || self.compose_variables.contains(name) || is_wanted(name);
        env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_passed)).collect()
    }

    /// The variables of a child process, which is then confined too.
    pub(crate) fn environment(&self) -> Environment {
        let is_of_a_tool = |name: &str| {
            OF_TOOLS.contains(&name.to_uppercase().as_str()) || PREFIXES_OF_TOOLS.iter().any(|prefix| name.starts_with(prefix))
        };
        let mut environment = self.select(|name| is_of_a_tool(name) || self.variables.contains(name));
        environment.push((VARIABLE.into(), serde_json::json!(self).to_string().into()));
        environment
    }
}

/// The variables of a tool that this process starts; `None` if it is not confined.
pub(crate) fn environment() -> Option<Environment> {
    with(|confinement| confinement.environment())
}

/// The same for Docker Compose, which lets a file read any of them.
pub(crate) fn compose_environment() -> Option<Environment> {
    with(|confinement| confinement.select(|name| name == "DOCKER_CONFIG"))
}
