//! Finds the files that a container has written outside its volumes. Docker keeps them at a restart, and a pod does not.

use super::{Event, events::Destroys, run::Run, view::Member};
use crate::{
    base::assumption::{Assumption, Effect, Kind, Topic},
    manifest::{
        Index, ManifestSet, Object, Workload,
        roles::{Command, Script},
    },
    targets::{ContainerRef, Target, TargetError},
};
use std::path::Path;

/// `/dev/pts` is mounted when the container starts. In a stand-in, `/usr/local` is a mount of the container's own files.
/// A folder is printed with a slash at its end.
const FIND: &str = r#"command -v find >/dev/null || exit 127
while read -r _ path _; do
  case $path in /|/usr/local) ;; *) set -- "$@" -path "$path" -prune -o ;; esac
done </proc/mounts
find / /usr/local "$@" -newer /dev/pts ! -name '*.pid' ! -name '*.log' \( -type f -print -o -type d -exec printf '%s/\n' {} + \)"#;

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
    let mut lost = Vec::new();
    // A frozen container runs no command.
    for member in members.iter().filter(|member| member.answers() && !run.is_held(member)) {
        let Some(service) = set.get(&run.deployment.server(member)?.role.id.workload) else { continue };
        lost.extend(lost_at_restart(run.target(), set, service, &run.deployment.container(member), Effect::Helps).await?);
    }
    Ok(lost)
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
        Err(TargetError::Unsupported(_)) => return Ok(records(service, "the files", on_pass, Topic::MissingFile)),
        output => output?,
    };
    let found = String::from_utf8_lossy(&output.stdout);
    let script = start_script(set, service);
    if let Some(marker) = named_by(&script, is_test, &found) {
        let failures = if script.iter().any(may_change_data) { Topic::Any } else { Topic::MissingFile };
        return Ok(records(service, marker, Effect::Narrows, failures));
    }
    if let Some(folder) = named_by(&script, fails_if_repeated, &found) {
        return Ok(records(service, folder, Effect::Decides, Topic::MissingFile));
    }
    // `find` exits with 1 if a folder is closed to the user.
    let unknown = (output.code > 1).then_some("the files");
    let file = found.lines().filter(|path| !path.ends_with('/')).min().or(unknown);
    Ok(file.map(|file| records(service, file, on_pass, Topic::MissingFile)).unwrap_or_default())
}

fn records(service: &Object, path: &str, on_pass: Effect, failures: Topic) -> Vec<Assumption> {
    let files = format!("{path} of {}", service.subject());
    let text = format!("here a restart keeps only the volumes, and Docker would also keep {files}; use a volume");
    vec![Assumption::new(Kind::LostFiles, on_pass, &files, &text), Assumption::hindering(Kind::LostFiles, files, text).about(failures)]
}

fn start_script(set: &ManifestSet, service: &Object) -> Vec<Command> {
    let container = Workload::of(service).into_iter().flat_map(|workload| workload.containers()).find(|container| !container.init);
    container.and_then(|container| Script::up_to(&Index::of(set), &container).pop()).map(|script| script.start).unwrap_or_default()
}

/// The first of these lines whose path is an argument of such a command.
fn named_by<'p>(script: &[Command], is_meant: fn(&Command) -> bool, paths: &'p str) -> Option<&'p str> {
    let arguments = script.iter().filter(|command| is_meant(command)).flat_map(Command::arguments);
    let arguments: Vec<&str> = arguments.map(|word| word.trim_start_matches("./")).filter(|word| !word.is_empty()).collect();
    paths.lines().find(|path| arguments.iter().any(|word| Path::new(path).ends_with(word)))
}

/// By such a command a script tells its first start from a later one.
fn is_test(command: &Command) -> bool {
    ["[", "[[", "test"].contains(&command.program()) && ["-d", "-e", "-f", "-r", "-s"].iter().any(|option| command.has_argument(option))
}

fn fails_if_repeated(command: &Command) -> bool {
    command.program() == "mkdir" && !command.arguments().iter().any(|word| word.starts_with('-') && word.contains('p'))
}

fn may_change_data(command: &Command) -> bool {
    let names_data_file = command.is_given("rdb") || command.is_given("aof") || command.is_given("appendonlydir");
    command.program() == "rm" || command.is_redis_cli() || ["cp", "mv"].contains(&command.program()) && names_data_file
}
