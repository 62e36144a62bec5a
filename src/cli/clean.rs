//! `clean`: repairs and removes what killed runs left, and says what it did.

use super::{Problem, output::print};
use crate::{targets::local::node, verdicts::Exit};

pub(super) fn run() -> Result<Exit, Problem> {
    let mut lines = of_clusters()?;
    #[cfg(feature = "docker")]
    lines.extend(of_docker()?);
    let stale = node::list_stale();
    if !stale.is_empty() {
        let removed =
            node::sweep_stale().map_err(|error| Problem::from(anyhow::Error::from(error)))?;
        lines.extend(stale.iter().map(|path| {
            let done = removed.contains(path);
            (
                format!("{} {}", if done { "removed" } else { "could not remove" }, path.display()),
                done,
            )
        }));
    }
    if lines.is_empty() {
        print("nothing was left behind\n")?;
        return Ok(Exit::Conformant);
    }
    let text: String = lines.iter().map(|(line, _)| format!("{line}\n")).collect();
    print(&text)?;
    Ok(if lines.iter().all(|(_, done)| *done) { Exit::Conformant } else { Exit::Unusable })
}

/// The containers that were removed.
#[cfg(feature = "docker")]
fn of_docker() -> Result<Vec<(String, bool)>, Problem> {
    let removed = crate::targets::docker::sweep().map_err(anyhow::Error::from)?;
    Ok(removed.into_iter().map(|id| (format!("removed the container {id}"), true)).collect())
}

/// What was repaired on clusters, and whether it could be.
#[cfg(feature = "kube")]
fn of_clusters() -> Result<Vec<(String, bool)>, Problem> {
    use crate::targets::kube::repair_all;
    use anyhow::Context as _;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("the asynchronous runtime does not start")?;
    let repaired = runtime.block_on(repair_all())?;
    let line = |what: String, problem: Option<String>| match problem {
        None => (what, true),
        Some(problem) => (format!("not done: {what}\n  because: {problem}"), false),
    };
    Ok(repaired.into_iter().map(|repaired| line(repaired.what, repaired.problem)).collect())
}

#[cfg(not(feature = "kube"))]
fn of_clusters() -> Result<Vec<(String, bool)>, Problem> {
    Ok(Vec::new())
}
