//! Finds the files that a container has written outside its volumes. Docker keeps them at a restart, and a pod does not.

use super::{Event, events::Destroys, run::Run, view::Member};
use crate::{
    base::assumption::{Assumption, Effect, Kind, Topic},
    manifest::{Index, ManifestSet, Object, Workload, roles::Script},
    targets::{ContainerRef, Target, TargetError},
};

/// `/dev/pts` is mounted when the container starts. In a stand-in, `/usr/local` is a mount of the container's own files.
const FIND: &str = r#"command -v find >/dev/null || exit 127
while read -r _ path _; do
  case $path in /|/usr/local) ;; *) set -- "$@" -path "$path" -prune -o ;; esac
done </proc/mounts
find / /usr/local "$@" -type f -newer /dev/pts ! -name '*.pid' ! -name '*.log' -print"#;

/// The records for the containers that Docker would start again after this event.
pub(crate) async fn lost_at_event(run: &Run, event: Event) -> super::Result<Vec<Assumption>> {
    let members = match event.spec().destroys {
        Destroys::Container => run.victims(),
        Destroys::Memory => run.view().members,
        Destroys::Pod if event.traits().master.is_some() => run.victims(),
        _ => Vec::new(),
    };
    lost_by(run, &members).await
}

/// The records for servers that are about to restart.
pub(crate) async fn lost_by(run: &Run, members: &[Member]) -> super::Result<Vec<Assumption>> {
    let set = &run.plan.set;
    let mut records = Vec::new();
    // A frozen container runs no command.
    for member in members.iter().filter(|member| member.answers() && !run.is_held(member)) {
        let Some(service) = set.get(&run.deployment.server(member)?.role.id.workload) else { continue };
        records.extend(lost_at_restart(run.target(), set, service, &run.deployment.container(member), Effect::Helps).await?);
    }
    Ok(records)
}

/// The records for a container that is about to stop; none unless it is of a Compose service.
pub(crate) async fn lost_at_restart(
    target: &dyn Target,
    set: &ManifestSet,
    service: &Object,
    container: &ContainerRef,
    on_pass: Effect,
) -> Result<Vec<Assumption>, TargetError> {
    if !service.is_of_compose() {
        return Ok(Vec::new());
    }
    let mut command = vec!["sh", "-c", FIND, "sh"];
    command.extend(service.paths_in_memory().flat_map(|path| ["-path", path, "-prune", "-o"]));
    let output = match target.exec(container, &command, b"").await {
        Err(TargetError::Missing(_)) => return Ok(Vec::new()),
        output => output?,
    };
    let found = String::from_utf8_lossy(&output.stdout);
    let tested = found.lines().next().and_then(|_| tested_at_start(set, service, &found));
    let files = match tested.or_else(|| found.lines().min()) {
        Some(file) => format!("{file} of {}", service.subject()),
        // `find` exits with 1 if a folder is closed to the user.
        None if output.code <= 1 => return Ok(Vec::new()),
        None => format!("the files of {}", service.subject()),
    };
    let text = format!("here a restart keeps only the volumes, and Docker would also keep {files}; use a volume");
    let record = |effect| Assumption::new(Kind::LostFiles, effect, &files, &text);
    let failures = if tested.is_some() { Topic::Any } else { Topic::MissingFile };
    Ok(vec![record(on_pass), record(Effect::Hinders).about(failures)])
}

/// The one of these lines by whose file a script tells a first start from a later one.
fn tested_at_start<'f>(set: &ManifestSet, service: &Object, files: &'f str) -> Option<&'f str> {
    let container = Workload::of(service)?.containers().find(|container| !container.init)?;
    let mut tests = Script::up_to(&Index::of(set), &container).pop()?.start;
    tests.retain(|command| ["[", "[[", "test"].contains(&command.program()));
    files.lines().find(|file| tests.iter().any(|test| test.has_argument(file)))
}
