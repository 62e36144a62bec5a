//! Keeps a procedure from the user's own Docker, cluster and Redis when it does not look its tools
//! up on the PATH.
//!
//! It prevents accidents and is no sandbox: a procedure still has the user's files and network.

use super::{server::Server, tools::Tool};
use serde_json::json;
use std::{
    collections::BTreeSet,
    env, fs, io,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpListener, TcpStream},
    process::{Child, Command},
    task::JoinSet,
};

/// A script may name these folders although they are not on the PATH.
const USUAL_FOLDERS: [&str; 7] =
    ["/bin", "/sbin", "/usr/bin", "/usr/sbin", "/usr/local/bin", "/opt/homebrew/bin", "/snap/bin"];
/// Variables with these beginnings choose a daemon or a cluster. In a pod,
/// `KUBERNETES_SERVICE_HOST` does.
const OF_CONNECTIONS: [&str; 6] = [
    "DOCKER_CONTEXT",
    "DOCKER_TLS",
    "DOCKER_CERT_PATH",
    "CONTAINER_CONNECTION",
    "HELM_KUBE",
    "KUBERNETES_SERVICE_",
];

/// The surroundings of one block.
pub(super) struct Isolation {
    /// The tools of this machine, by their absolute paths.
    installed: Vec<(PathBuf, Tool)>,
    has_refused: Arc<AtomicBool>,
    /// Ends the listener when it is dropped.
    _listening: JoinSet<()>,
}

impl Isolation {
    /// Points every client of Docker and Kubernetes that the command starts to a port which refuses
    /// it.
    pub(super) async fn of(command: &mut Command, server: &Server) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let kubeconfig = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "none",
            "clusters": [{ "name": "none", "cluster": { "server": format!("http://{address}") } }],
            "contexts": [{ "name": "none", "context": { "cluster": "none" } }],
        });
        let installed = installed_tools();
        for (variable, text) in
            [("KUBECONFIG", kubeconfig.to_string()), ("BASH_ENV", redirections(&installed))]
        {
            fs::write(server.file(variable), text)?;
            command.env(variable, server.file(variable));
        }
        for (name, _) in env::vars_os() {
            if OF_CONNECTIONS.iter().any(|start| name.to_string_lossy().starts_with(start)) {
                command.env_remove(name);
            }
        }
        command
            .env("DOCKER_HOST", format!("tcp://{address}"))
            .env("CONTAINER_HOST", format!("tcp://{address}"));
        command
            .env("DOCKER_CONFIG", server.file("docker"))
            .env("REDIS_CONFORMANCE_TOOLS", server.file("bin"));
        let has_refused = Arc::default();
        let mut listening = JoinSet::new();
        listening.spawn(refuse_all(listener, Arc::clone(&has_refused)));
        Ok(Self { installed, has_refused, _listening: listening })
    }

    /// Whether a client has connected to that port.
    pub(super) fn has_refused(&self) -> bool {
        self.has_refused.load(Ordering::Relaxed)
    }

    /// Starts the command. Where this process may mount, the command sees `program` at the path of
    /// each installed tool, and cannot write to the `protected` folders.
    pub(super) fn spawn(
        &self,
        command: &mut Command,
        program: &Path,
        protected: &[PathBuf],
    ) -> io::Result<Child> {
        let runtime = tokio::runtime::Handle::current();
        let start = || {
            let _entered = runtime.enter();
            cover(&self.files(), program, protected).and_then(|()| command.spawn())
        };
        // A mount namespace belongs to one thread and its children.
        std::thread::scope(|scope| scope.spawn(start).join())
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// The files behind the installed tools. One that serves other names too, such as `busybox` or
    /// `snap`, is left out.
    fn files(&self) -> BTreeSet<PathBuf> {
        let files = self.installed.iter().filter_map(|(path, _)| path.canonicalize().ok());
        files.filter(|file| Tool::named(&file.to_string_lossy()).is_some()).collect()
    }
}

fn installed_tools() -> Vec<(PathBuf, Tool)> {
    let mut folders: BTreeSet<PathBuf> =
        env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    folders.extend(USUAL_FOLDERS.map(PathBuf::from));
    let mut installed = Vec::new();
    for (name, tool) in Tool::all() {
        let paths = folders.iter().map(|folder| folder.join(&name));
        installed.extend(
            paths.filter(|path| path.is_absolute() && path.is_file()).map(|path| (path, tool)),
        );
    }
    installed
}

/// Bash functions for the clients of Redis, which take no address from a variable. They work
/// without a mount, and with any PATH.
fn redirections(installed: &[(PathBuf, Tool)]) -> String {
    let mut functions = BTreeSet::new();
    for (path, _) in installed.iter().filter(|(_, tool)| *tool == Tool::RedisClient) {
        let path = path.to_string_lossy();
        let name = path.rsplit('/').next().unwrap_or_default();
        for called in [name, &path].into_iter().filter(|called| needs_no_quotes(called)) {
            functions.insert(format!(
                "{called}() {{ \"$REDIS_CONFORMANCE_TOOLS/{name}\" \"$@\" || return; }}\n"
            ));
        }
    }
    functions.into_iter().collect()
}

fn needs_no_quotes(word: &str) -> bool {
    word.chars().all(|letter| letter.is_ascii_alphanumeric() || "/._-@+".contains(letter))
}

/// Mounts the program over these files and makes the folders read-only, for this thread only. It
/// does nothing if it may not mount.
#[cfg(target_os = "linux")]
fn cover(files: &BTreeSet<PathBuf>, program: &Path, protected: &[PathBuf]) -> io::Result<()> {
    use nix::{
        mount::{MsFlags, mount},
        sched::{CloneFlags, unshare},
        sys::statvfs::statvfs,
    };
    const NONE: Option<&str> = None;
    // Without the second call, the mounts could reach the rest of the machine.
    if let Err(error) = unshare(CloneFlags::CLONE_NEWNS)
        .and_then(|()| mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE))
    {
        tracing::debug!(%error, "a procedure gets no mount namespace");
        return Ok(());
    }
    for file in files {
        mount(Some(program), file, NONE, MsFlags::MS_BIND, NONE)?;
    }
    for folder in protected.iter().filter(|folder| folder.is_dir()) {
        mount(Some(folder), folder, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)?;
        // In a user namespace, a remount must keep these flags.
        let kept = MsFlags::from_bits_truncate(statvfs(folder)?.flags().bits())
            & (MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC);
        mount(
            NONE,
            folder,
            NONE,
            kept | MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY,
            NONE,
        )?;
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn cover(_files: &BTreeSet<PathBuf>, _program: &Path, _protected: &[PathBuf]) -> io::Result<()> {
    Ok(())
}

async fn refuse_all(listener: TcpListener, has_refused: Arc<AtomicBool>) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = listener.accept().await;
        has_refused.store(true, Ordering::Relaxed);
        match accepted {
            Ok((stream, _)) => connections.spawn(forbid(stream)),
            Err(error) => return tracing::warn!(%error, "a client of a procedure was not accepted"),
        };
    }
}

/// Clients try again after a closed connection, but not after this answer.
async fn forbid(mut stream: TcpStream) -> io::Result<u64> {
    stream.readable().await?;
    stream
        .write_all(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        .await?;
    stream.shutdown().await?;
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
}
