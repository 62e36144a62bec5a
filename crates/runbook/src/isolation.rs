//! Keeps the shell blocks of a runbook away from the user's own Docker, cluster and Redis.
//!
//! A block finds built-in tools on its PATH: replacements for `kubectl`, `docker` and others that
//! act only on the scenario. This file handles a block that bypasses them, for example by calling
//! `/usr/bin/kubectl`.
//!
//! There are three measures. Environment variables point Docker and Kubernetes clients to a port
//! that refuses them. Bash functions redirect the Redis clients. Where the run can mount, the
//! built-in tools lie over the installed ones.
//!
//! This prevents accidents but is not a sandbox: a runbook still reads the user's files, and has
//! the network.

use super::{server::ToolServer, tools::BuiltInTool};
use serde_json::json;
use std::{
    collections::BTreeSet,
    env, fs, io,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpListener, TcpStream},
    process::Command,
    task::JoinSet,
};

/// A script may name these folders although they are not on the PATH.
const USUAL_FOLDERS: [&str; 7] =
    ["/bin", "/sbin", "/usr/bin", "/usr/sbin", "/usr/local/bin", "/opt/homebrew/bin", "/snap/bin"];
/// Environment variables with these prefixes select a daemon or a cluster.
/// `KUBERNETES_SERVICE_HOST` does so inside a pod.
const CONNECTION_VARIABLE_PREFIXES: [&str; 6] = [
    "DOCKER_CONTEXT",
    "DOCKER_TLS",
    "DOCKER_CERT_PATH",
    "CONTAINER_CONNECTION",
    "HELM_KUBE",
    "KUBERNETES_SERVICE_",
];

/// A program on this machine that has the name of a built-in tool.
struct InstalledTool {
    /// The absolute path of the program.
    path: PathBuf,
    tool: BuiltInTool,
}

/// The isolation of one running block.
pub(super) struct BlockIsolation {
    /// Set once a client has connected to the refusing port.
    has_refused: Arc<AtomicBool>,
    /// The task that refuses connections. Dropping the set stops it.
    _listener_task: JoinSet<()>,
}

impl BlockIsolation {
    /// Opens a local port that refuses every client, and points the command's Docker and Kubernetes
    /// clients to it. Also redirects its Redis clients. `server` serves the built-in tools, and its
    /// directory holds the files that this writes.
    pub(super) async fn set_up(command: &mut Command, server: &ToolServer) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let installed = installed_tools();

        // Each of these variables names a file, which we write into the server's directory under
        // the name of the variable. Bash runs the file in `BASH_ENV` before each script.
        let files =
            [("KUBECONFIG", kubeconfig(address)), ("BASH_ENV", redis_client_functions(&installed))];
        for (variable, content) in files {
            fs::write(server.file(variable), content)?;
            command.env(variable, server.file(variable));
        }

        for (name, _) in env::vars_os() {
            if is_connection_variable(&name.to_string_lossy()) {
                command.env_remove(name);
            }
        }
        command
            .env("DOCKER_HOST", format!("tcp://{address}"))
            .env("CONTAINER_HOST", format!("tcp://{address}"))
            .env("DOCKER_CONFIG", server.file("docker"))
            .env("REDIS_CONFORMANCE_TOOLS", server.file("bin"));

        let has_refused = Arc::default();
        let mut listener_task = JoinSet::new();
        listener_task.spawn(refuse_all(listener, Arc::clone(&has_refused)));
        Ok(Self { has_refused, _listener_task: listener_task })
    }

    /// Whether a client has connected to the refusing port.
    pub(super) fn has_refused(&self) -> bool {
        self.has_refused.load(Ordering::Relaxed)
    }
}

/// Returns the files that the installed tools resolve to, if they still have the name of a tool.
///
/// For example, `/snap/bin/kubectl` is a link to `snap`. A file such as `snap` or `busybox` serves
/// other commands too, and hiding it would break them.
pub(super) fn installed_tool_files() -> BTreeSet<PathBuf> {
    installed_tools()
        .iter()
        .filter_map(|installed| installed.path.canonicalize().ok())
        .filter(|file| BuiltInTool::named(&file.to_string_lossy()).is_some())
        .collect()
}

/// Returns a kubeconfig whose only cluster is at `address`.
fn kubeconfig(address: SocketAddr) -> String {
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "none",
        "clusters": [{ "name": "none", "cluster": { "server": format!("http://{address}") } }],
        "contexts": [{ "name": "none", "context": { "cluster": "none" } }],
    });
    config.to_string()
}

fn is_connection_variable(name: &str) -> bool {
    CONNECTION_VARIABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Searches the PATH and the usual folders for programs with the names of built-in tools.
fn installed_tools() -> Vec<InstalledTool> {
    let mut folders: BTreeSet<PathBuf> =
        env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    folders.extend(USUAL_FOLDERS.map(PathBuf::from));

    let mut installed = Vec::new();
    for (name, tool) in BuiltInTool::all() {
        for folder in &folders {
            let path = folder.join(&name);
            if path.is_absolute() && path.is_file() {
                installed.push(InstalledTool { path, tool });
            }
        }
    }
    installed
}

/// Returns bash functions that redirect each installed Redis client to the built-in tool, whether
/// it is called by name or by path.
///
/// Unlike `kubectl`, a client such as `redis-cli` cannot be redirected by an environment variable.
/// Bash allows a path as the name of a function, so a function named `/usr/bin/redis-cli` catches
/// that call. The functions work without a mount, and with any PATH.
fn redis_client_functions(installed: &[InstalledTool]) -> String {
    let mut functions = BTreeSet::new();
    for client in installed.iter().filter(|installed| installed.tool == BuiltInTool::RedisClient) {
        let path = client.path.to_string_lossy();
        let name = path.rsplit('/').next().unwrap_or_default();
        for called_as in [name, &path] {
            if needs_no_quotes(called_as) {
                functions.insert(format!(
                    "{called_as}() {{ \"$REDIS_CONFORMANCE_TOOLS/{name}\" \"$@\" || return; }}\n"
                ));
            }
        }
    }
    functions.into_iter().collect()
}

fn needs_no_quotes(word: &str) -> bool {
    word.chars().all(|letter| letter.is_ascii_alphanumeric() || "/._-@+".contains(letter))
}

/// Refuses every client that connects, and records in `has_refused` that one did.
async fn refuse_all(listener: TcpListener, has_refused: Arc<AtomicBool>) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = listener.accept().await;
        has_refused.store(true, Ordering::Relaxed);
        match accepted {
            Ok((stream, _)) => connections.spawn(answer_forbidden(stream)),
            Err(error) => {
                tracing::warn!(%error, "a client of a procedure was not accepted");
                return;
            }
        };
    }
}

/// Answers with HTTP 403. Clients retry after a closed connection, but not after this answer.
async fn answer_forbidden(mut stream: TcpStream) -> io::Result<u64> {
    stream.readable().await?;
    stream
        .write_all(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        .await?;
    stream.shutdown().await?;
    // Read the request to its end. Closing a socket with unread data resets the connection, and
    // the client could then miss the answer.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
}
