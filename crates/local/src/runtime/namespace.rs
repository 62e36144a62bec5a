//! Creates Linux namespaces and runs code inside them.
//!
//! The code always runs on a short-lived thread of its own, because a thread that has joined a
//! namespace cannot be reused.

use nix::sched::{CloneFlags, setns, unshare};
use std::{
    fs::{self, File},
    io,
    os::fd::OwnedFd,
    sync::Arc,
};
use tokio::{runtime::Handle, sync::oneshot};

/// A set of namespaces, kept alive by their open descriptors.
#[derive(Clone, Debug)]
pub(super) struct Namespaces {
    /// The namespaces. The network namespace comes first.
    members: Arc<Vec<OpenNamespace>>,
}

#[derive(Debug)]
struct OpenNamespace {
    descriptor: OwnedFd,
    kind: CloneFlags,
}

impl Namespaces {
    /// Creates a network namespace and, if there is a host name, UTS and IPC namespaces too.
    ///
    /// `prepare` runs inside them, and its result is returned with them.
    pub(super) async fn create<T: Send + 'static>(
        hostname: Option<String>,
        prepare: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<(Self, T)> {
        run_on_new_thread(move || Self::create_on_this_thread(hostname, prepare)).await
    }

    fn create_on_this_thread<T>(
        hostname: Option<String>,
        prepare: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<(Self, T)> {
        let mut kinds = vec![("net", CloneFlags::CLONE_NEWNET)];
        if hostname.is_some() {
            kinds.push(("uts", CloneFlags::CLONE_NEWUTS));
            kinds.push(("ipc", CloneFlags::CLONE_NEWIPC));
        }
        unshare(kinds.iter().map(|(_, kind)| *kind).collect())?;

        if let Some(hostname) = hostname {
            nix::unistd::sethostname(hostname)?;
        }
        let prepared = prepare()?;

        let mut members = Vec::new();
        for (name, kind) in kinds {
            let file = File::open(format!("/proc/thread-self/ns/{name}"))?;
            members.push(OpenNamespace { descriptor: OwnedFd::from(file), kind });
        }
        Ok((Self { members: Arc::new(members) }, prepared))
    }

    /// Returns the descriptor of the network namespace.
    pub(super) fn network(&self) -> &OwnedFd {
        &self.members[0].descriptor
    }

    /// Runs blocking `work` inside the namespaces. Its child processes and sockets belong to them.
    pub(super) async fn inside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let namespaces = self.clone();
        run_on_new_thread(move || {
            namespaces.move_this_thread_in()?;
            work()
        })
        .await
    }

    fn move_this_thread_in(&self) -> io::Result<()> {
        for namespace in self.members.as_slice() {
            setns(&namespace.descriptor, namespace.kind)?;
        }
        Ok(())
    }
}

/// Runs blocking `work` on a thread that ends afterwards. `work` may use the current Tokio runtime.
async fn run_on_new_thread<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let runtime = Handle::current();
    let (sender, receiver) = oneshot::channel();
    std::thread::Builder::new().name("namespace".into()).spawn(move || {
        let _runtime = runtime.enter();
        // If the caller no longer waits, the result is dropped, which closes its resources.
        let _ = sender.send(work());
    })?;
    receiver.await.map_err(|_| io::Error::other("the thread for a namespace panicked"))?
}

/// Sets sysctls in the namespaces of this thread. Skips settings that the kernel does not have.
pub(super) fn set_sysctls(settings: &[(&str, &str)]) -> io::Result<()> {
    for (name, value) in settings {
        if let Err(error) = fs::write(format!("/proc/sys/{name}"), value)
            && error.kind() != io::ErrorKind::NotFound
        {
            let message = format!("setting {name} to {value}: {error}");
            return Err(io::Error::new(error.kind(), message));
        }
    }
    Ok(())
}
