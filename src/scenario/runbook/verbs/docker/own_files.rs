//! Finds the files that a container has written outside its volumes. Docker keeps them at a restart, and a pod does not.

use super::{
    super::{Call, Halt},
    containers::Container,
};
use crate::{
    base::assumption::{Assumption, Effect, Kind, Topic},
    targets::TargetError,
};

/// `/dev/pts` is mounted when the container starts. In a stand-in, `/usr/local` is a mount of the container's own files.
const FIND: &str = r#"command -v find >/dev/null || exit 127
while read -r _ path _; do
  case $path in /|/usr/local) ;; *) set -- "$@" -path "$path" -prune -o ;; esac
done </proc/mounts
find / /usr/local "$@" -type f -newer /dev/pts ! -name '*.pid' ! -name '*.log' -print"#;

/// The records for a container that is about to stop.
pub(super) async fn lost_at_stop(call: &Call, container: &Container) -> Result<Vec<Assumption>, Halt> {
    let mut command = vec!["sh", "-c", FIND, "sh"];
    command.extend(container.service.paths_in_memory().flat_map(|path| ["-path", path, "-prune", "-o"]));
    let output = match call.target.exec(&container.reference, &command, b"").await {
        Err(TargetError::Missing(_)) => return Ok(Vec::new()),
        output => output?,
    };
    let found = String::from_utf8_lossy(&output.stdout);
    let files = match found.lines().min() {
        Some(file) => format!("{file} of {}", container.name),
        // `find` exits with 1 if a folder is closed to the user.
        None if output.code <= 1 => return Ok(Vec::new()),
        None => format!("the files of {}", container.name),
    };
    let text = format!("here a restart keeps only the volumes, and Docker would also keep {files}; use a volume");
    let record = |effect| Assumption::new(Kind::LostFiles, effect, &files, &text);
    Ok(vec![record(Effect::Narrows), record(Effect::Hinders).about(Topic::MissingFile)])
}
