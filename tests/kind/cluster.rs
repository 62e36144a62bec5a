//! A cluster for the tests, and the programs that look at it from outside of the product.

use crate::{executable, existing::audited};
use redis_conformance_base::wait::{Look, TimedOut, Until};
use redis_conformance_testing::Finish as _;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

/// A cluster of kind; gone with this, unless the tests are killed.
pub(crate) struct Cluster {
    /// Its name.
    pub(crate) name: String,
    /// Files of the tests.
    pub(crate) folder: tempfile::TempDir,
}

impl Cluster {
    /// As a run makes one for itself; its API server writes down who writes what.
    pub(crate) fn make() -> Self {
        Self::named("test", |folder| vec!["--config".into(), audited(folder)])
    }

    /// As `kind create cluster` makes one: a single node, which does everything.
    pub(crate) fn plain() -> Self {
        Self::named("plain", |_| Vec::new())
    }

    fn named(name: &str, arguments: impl FnOnce(&Path) -> Vec<PathBuf>) -> Self {
        let cluster = Self {
            name: format!("conformance-{name}-{}", std::process::id()),
            folder: tempfile::tempdir().expect("a folder"),
        };
        let mut create = Command::new("kind");
        create
            .args(["create", "cluster", "--wait", "600s", "--name", &cluster.name])
            .args(arguments(cluster.folder.path()));
        create.arg("--kubeconfig").arg(cluster.kubeconfig());
        if let Ok(image) = std::env::var("REDIS_CONFORMANCE_NODE_IMAGE") {
            create.args(["--image", &image]);
        }
        create.current_dir(env!("CARGO_MANIFEST_DIR")).succeeds();
        cluster
    }

    pub(crate) fn kubeconfig(&self) -> PathBuf {
        self.folder.path().join("kubeconfig")
    }

    /// The folder of a run's evidence.
    pub(crate) fn evidence(&self) -> PathBuf {
        self.folder.path().join("evidence")
    }

    /// Keeps the evidence of a failed test where the runs of later tests do not replace it.
    pub(crate) fn keep_evidence(&mut self, test: &str) {
        self.folder.disable_cleanup(true);
        let kept = self.folder.path().join(test);
        match fs::rename(self.evidence(), &kept) {
            Ok(()) => eprintln!("the evidence stays: {}", kept.display()),
            Err(error) => eprintln!("there is no evidence of {test}: {error}"),
        }
    }

    fn state(&self) -> PathBuf {
        self.folder.path().join("state")
    }

    /// The program, as a user runs it in the checkout, with journals of its own.
    pub(crate) fn program(&self, arguments: &[&str]) -> Command {
        let mut command = executable::command();
        command
            .args(arguments)
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .env("XDG_STATE_HOME", self.state());
        command
    }

    /// `verify` with these words on this cluster.
    pub(crate) fn run(&self, arguments: &[&str]) -> Command {
        let mut command = self.program(&["verify"]);
        command
            .args(arguments)
            .args(["--target", "kind", "--cluster-name", &self.name, "--evidence"])
            .arg(self.evidence());
        command
    }

    pub(crate) fn kubectl<S: AsRef<OsStr>>(
        &self,
        arguments: impl IntoIterator<Item = S>,
    ) -> String {
        Command::new("kubectl")
            .arg("--kubeconfig")
            .arg(self.kubeconfig())
            .args(arguments)
            .succeeds()
    }

    /// What kubectl tells as JSON.
    pub(crate) fn objects(&self, arguments: &[&str]) -> Vec<Value> {
        let text = self.kubectl([&["get", "--output", "json"], arguments].concat());
        let list: Value = serde_json::from_str(&text).expect("JSON");
        list["items"].as_array().expect("items").clone()
    }

    /// Everything of runs that is on the cluster.
    pub(crate) fn left(&self) -> String {
        let kinds = "namespaces,storageclasses,persistentvolumes";
        self.kubectl(["get", kinds, "--selector", "redis-conformance.io/run", "--output", "name"])
    }

    /// The nodes that Docker has stopped.
    pub(crate) fn stopped(&self) -> BTreeSet<String> {
        self.nodes("exited")
    }

    fn nodes(&self, status: &str) -> BTreeSet<String> {
        let (filter, status) =
            (format!("label=io.x-k8s.kind.cluster={}", self.name), format!("status={status}"));
        let arguments =
            ["ps", "--all", "--filter", &filter, "--filter", &status, "--format", "{{.Names}}"];
        Command::new("docker").args(arguments).succeeds().lines().map(ToOwned::to_owned).collect()
    }

    /// The packet filters of runs that are on its nodes.
    pub(crate) fn filters(&self) -> Vec<String> {
        let tables = |node: String| {
            Command::new("docker")
                .args(["exec", &node, "nft", "list", "tables"])
                .succeeds()
                .lines()
                .map(|table| format!("{node}: {table}"))
                .collect::<Vec<_>>()
        };
        self.nodes("running")
            .into_iter()
            .flat_map(tables)
            .filter(|table| table.contains("redis-conformance"))
            .collect()
    }

    /// The journals of runs that go on or were killed.
    pub(crate) fn journals(&self) -> Vec<String> {
        let folder = match fs::read_dir(self.state().join("redis-conformance/journals")) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Vec::new(),
            folder => folder.expect("readable"),
        };
        folder
            .map(|entry| fs::read_to_string(entry.expect("an entry").path()).expect("text"))
            .collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            self.keep_evidence("failed");
        }
        if !Command::new("kind")
            .args(["delete", "cluster", "--name", &self.name])
            .status()
            .is_ok_and(|status| status.success())
        {
            eprintln!(
                "the cluster stays; remove it with: kind delete cluster --name {}",
                self.name
            );
        }
    }
}

/// How long another program may take: far longer than it does on a busy machine.
const LIMIT: Duration = Duration::from_secs(600);

/// Waits for something that another program does.
pub(crate) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let look = || {
        let holds = holds();
        async move {
            Ok::<_, TimedOut>(if holds { Look::Ready(()) } else { Look::NotYet("not yet".into()) })
        }
    };
    let waiting = Until::within(LIMIT).every(Duration::from_millis(200)).met(what, look);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.block_on(waiting).expect("in time");
}
