//! `clean`: repairs and removes what killed runs left, and says what it did.

use super::{CommandError, output::print};
use redis_conformance_local::node;
use redis_conformance_verdicts::Exit;

/// One line of the report: something that was cleaned up, or could not be.
struct CleanupLine {
    text: String,
    succeeded: bool,
}

pub(super) fn run() -> Result<Exit, CommandError> {
    let mut lines = repair_clusters()?;
    #[cfg(feature = "docker")]
    lines.extend(remove_containers()?);
    lines.extend(remove_stale_nodes()?);
    if lines.is_empty() {
        print("nothing was left behind\n")?;
        return Ok(Exit::Conformant);
    }

    let text: String = lines.iter().map(|line| format!("{}\n", line.text)).collect();
    print(&text)?;
    Ok(if lines.iter().all(|line| line.succeeded) { Exit::Conformant } else { Exit::Unusable })
}

/// Removes the files that killed runs on the local target left.
fn remove_stale_nodes() -> Result<Vec<CleanupLine>, CommandError> {
    let stale = node::list_stale();
    if stale.is_empty() {
        return Ok(Vec::new());
    }

    let removed = node::sweep_stale().map_err(anyhow::Error::from)?;
    let mut lines = Vec::new();
    for path in &stale {
        let succeeded = removed.contains(path);
        let verb = if succeeded { "removed" } else { "could not remove" };
        lines.push(CleanupLine { text: format!("{verb} {}", path.display()), succeeded });
    }
    Ok(lines)
}

#[cfg(feature = "docker")]
fn remove_containers() -> Result<Vec<CleanupLine>, CommandError> {
    let removed = redis_conformance_docker::sweep().map_err(anyhow::Error::from)?;
    let lines = removed
        .into_iter()
        .map(|id| CleanupLine { text: format!("removed the container {id}"), succeeded: true });
    Ok(lines.collect())
}

#[cfg(feature = "kube")]
fn repair_clusters() -> Result<Vec<CleanupLine>, CommandError> {
    use anyhow::Context as _;
    use redis_conformance_kube::repair_all;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("the asynchronous runtime does not start")?;

    let mut lines = Vec::new();
    for repair in runtime.block_on(repair_all())? {
        let description = repair.what;
        lines.push(match repair.problem {
            None => CleanupLine { text: description, succeeded: true },
            Some(problem) => CleanupLine {
                text: format!("not done: {description}\n  because: {problem}"),
                succeeded: false,
            },
        });
    }
    Ok(lines)
}

#[cfg(not(feature = "kube"))]
fn repair_clusters() -> Result<Vec<CleanupLine>, CommandError> {
    Ok(Vec::new())
}
