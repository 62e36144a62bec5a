//! Lists the commands that run in a Redis or Sentinel container and in the init containers before
//! it.
//!
//! The rules that check manifests search these commands. Nothing is executed: the shell scripts are
//! read, with the mounted scripts that they call. Comments, log messages and branches that never
//! run are left out.

use super::{
    disk::ContainerMachine,
    environment,
    launch::{ScriptWord, ServerLaunch, StartedProgram},
    mounted::{self, MountedFile},
    program,
    script::{ScriptCommand, ScriptWalk},
    service_links::ServiceLinks,
};
use crate::{
    Container, ObjectIndex, Workload,
    object::{expand::probe_command, guard::Guard, json::list},
};
use redis_conformance_shell::{Files, ParentProcess, file_name, has_words};

/// When a container runs a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptRole {
    Start,
    PostStart,
    PreStop,
    StartupProbe,
    ReadinessProbe,
    LivenessProbe,
}

impl ScriptRole {
    /// The hooks and probes, each with its field in a container.
    pub(super) const HANDLERS: [(Self, &str); 5] = [
        (Self::PostStart, "lifecycle/postStart"),
        (Self::PreStop, "lifecycle/preStop"),
        (Self::StartupProbe, "startupProbe"),
        (Self::ReadinessProbe, "readinessProbe"),
        (Self::LivenessProbe, "livenessProbe"),
    ];
}

/// The commands that one container runs.
pub struct Script {
    /// The JSON pointer to the container in its workload.
    pointer: String,
    pub is_init: bool,
    /// The commands of `command` and `args`, and of the scripts that these call.
    pub start: Vec<ScriptCommand>,
    pub(crate) post_start: Vec<ScriptCommand>,
    pub pre_stop: Vec<ScriptCommand>,
    /// The commands of mounted scripts that may run at the start, although the script reader saw no
    /// call to them. For example, an entry point inside the image may run them.
    pub(crate) possible_at_start: Vec<ScriptCommand>,
    /// The commands of the start that launch Redis or Sentinel.
    launches: Vec<ServerLaunch>,
    /// The mounted files that are not scripts.
    non_script_files: Vec<MountedFile>,
}

impl Script {
    /// Reads the init containers of a pod, and then `main_container`.
    pub fn read_up_to(index: &ObjectIndex<'_>, main_container: &Container<'_>) -> Vec<Self> {
        let links = ServiceLinks::new(index);
        // The containers share these, because an init container may write a script for a later one.
        let mut written_files = Files::default();
        containers_up_to(main_container)
            .iter()
            .map(|container| Self::read(index, &links, container, &mut written_files))
            .collect()
    }

    /// Returns the commands of one container: those of its start, its hooks and its probes.
    pub fn all_commands(index: &ObjectIndex<'_>, container: &Container<'_>) -> Vec<ScriptCommand> {
        let guard = Guard::default();
        let links = ServiceLinks::new(index);
        let environment = environment::variables_within(&guard, index, container);
        let files = mounted::files(index, container);
        let (machine, start_command) =
            program::prepare_start(index, &links, container, &environment, &files, &guard);

        let start = ScriptWalk::new(&machine, start_command.words, Files::default());
        let mut commands = start.commands();
        for (_, field) in ScriptRole::HANDLERS {
            commands.extend(handler_walk(&machine, container, field, &start).commands());
        }
        commands
    }

    /// Returns every command that could run in `main_container` or in the init containers. Besides
    /// their [`Self::all_commands`], it reads each mounted file as if it were a shell script.
    pub fn possible_commands(
        index: &ObjectIndex<'_>,
        main_container: &Container<'_>,
    ) -> Vec<ScriptCommand> {
        let mut commands = Vec::new();
        for container in containers_up_to(main_container) {
            commands.extend(Self::all_commands(index, &container));
            for file in mounted::files(index, &container) {
                commands.extend(super::commands_of(&["sh", "-c", &file.content].map(Into::into)));
            }
        }
        commands
    }

    /// Returns the path and content of each file that a container mounts from the manifests. A file
    /// may be a program in any language.
    pub fn mounted_texts(
        index: &ObjectIndex<'_>,
        container: &Container<'_>,
    ) -> Vec<(String, String)> {
        mounted::files(index, container).into_iter().map(|file| (file.path, file.content)).collect()
    }

    fn read(
        index: &ObjectIndex<'_>,
        links: &ServiceLinks<'_>,
        container: &Container<'_>,
        written_files: &mut Files,
    ) -> Self {
        let guard = Guard::default();
        let environment = environment::variables_within(&guard, index, container);
        let files = mounted::files(index, container);
        let (machine, start_command) =
            program::prepare_start(index, links, container, &environment, &files, &guard);

        let walk = ScriptWalk::new(&machine, start_command.words, std::mem::take(written_files));
        let start = walk.commands();
        let post_start = handler_walk(&machine, container, "lifecycle/postStart", &walk);
        let pre_stop = handler_walk(&machine, container, "lifecycle/preStop", &walk);
        // If a part of the start is hidden in the image, it may call any of the mounted scripts.
        let may_run_any_script = start_command.is_configured_by_image
            || [&walk, &post_start].iter().any(|walk| walk.missing_script().is_some());

        let mut possible_at_start = Vec::new();
        let mut other_files = Vec::new();
        for file in &files {
            if !is_script(file) {
                other_files.push(file.clone());
            } else if may_run_any_script || is_named_by(file, &start) {
                possible_at_start.extend(commands_of_file(&machine, file));
            }
        }

        let launches = walk.launches();
        *written_files = walk.0.files.for_next_machine();
        Self {
            pointer: container.pointer.clone(),
            is_init: container.init,
            start,
            post_start: post_start.commands(),
            pre_stop: pre_stop.commands(),
            possible_at_start,
            launches,
            non_script_files: other_files,
        }
    }

    /// Returns the script's container, given the workload that it was read from.
    pub fn container<'s>(&self, workload: Workload<'s>) -> Option<Container<'s>> {
        workload.containers().find(|container| container.pointer == self.pointer)
    }

    /// Returns all commands that run, or may run, when the container starts.
    pub fn at_start(&self) -> impl Iterator<Item = &ScriptCommand> {
        self.start.iter().chain(&self.post_start).chain(&self.possible_at_start)
    }

    /// Returns the lines that contain these whole words. It searches the arguments and input of the
    /// commands at the start, and the mounted files that are not scripts.
    pub fn lines_with(&self, words: &str) -> Vec<String> {
        let command_lines = self.at_start().flat_map(ScriptCommand::lines);
        let file_lines = self.lines_of_files().map(str::to_owned);
        command_lines.chain(file_lines).filter(|line| has_words(line, words)).collect()
    }

    /// Whether a mounted file that is not a script contains these whole words.
    pub fn has_file_with(&self, words: &str) -> bool {
        self.lines_of_files().any(|line| has_words(line, words))
    }

    fn lines_of_files(&self) -> impl Iterator<Item = &str> {
        self.non_script_files
            .iter()
            .flat_map(|file| file.content.lines())
            .filter(|line| !line.trim_start().starts_with('#'))
    }

    /// Returns the process that receives the container's SIGTERM instead of Redis, such as a shell
    /// that starts Redis without `exec`. Returns `None` if the container does not launch Redis at
    /// all.
    pub fn parent_of_redis(&self) -> Option<ParentProcess> {
        let mut launches: Vec<&ServerLaunch> =
            self.launches.iter().filter(|launch| launch.program == StartedProgram::Redis).collect();
        // A script may start a temporary Redis in the background to prepare files, and then the
        // real one. Background launches count only if there is no other.
        let are_all_in_background = launches.iter().all(|launch| launch.is_temporary);
        if !are_all_in_background {
            launches.retain(|launch| !launch.is_temporary);
        }
        let parent = launches.first()?.parent;

        // A `trap` may pass the signal on to Redis. That works only if Redis is in the background,
        // because a shell runs no trap while it waits for a command in the foreground.
        let may_forward_signal = are_all_in_background && self.start.iter().any(traps_sigterm);
        let launches_differ = launches.iter().any(|launch| launch.parent != parent);
        Some(if may_forward_signal || launches_differ { ParentProcess::Unknown } else { parent })
    }
}

/// Returns the init containers of a container's pod, followed by that container.
fn containers_up_to<'s>(main_container: &Container<'s>) -> Vec<Container<'s>> {
    let mut containers: Vec<Container<'s>> =
        main_container.workload.containers().filter(|container| container.init).collect();
    containers.push(main_container.clone());
    containers
}

/// Walks the `exec` command of a hook or a probe, which finds the files that the start has written.
pub(super) fn handler_walk(
    machine: &ContainerMachine<'_>,
    container: &Container<'_>,
    field: &str,
    start: &ScriptWalk,
) -> ScriptWalk {
    // The kubelet expands nothing in a hook, whose field is below `lifecycle`. A probe that is too
    // large to expand is read as it is written, too.
    let probe = container.json.get(field);
    let expanded = probe.and_then(|probe| probe_command(probe, list(container.json, "/env")).ok());

    let mut words: Vec<ScriptWord> = Vec::new();
    for (index, (pointer, item)) in container.items(&format!("{field}/exec/command")).enumerate() {
        if let Some(written) = item.as_str() {
            let word = expanded.as_ref().map_or(written, |command| command[index].as_str());
            words.push((word.to_owned(), container.workload.object.place_of(&pointer)));
        }
    }
    ScriptWalk::new(machine, words, start.0.files.clone())
}

/// Returns the commands that `sh FILE` may run with any arguments.
fn commands_of_file(machine: &ContainerMachine<'_>, file: &MountedFile) -> Vec<ScriptCommand> {
    let words = ["sh", &file.path].map(|word| (word.to_owned(), file.place.clone()));
    ScriptWalk::new(machine, words.to_vec(), Files::default()).commands_of_all_branches()
}

fn is_script(file: &MountedFile) -> bool {
    file.content.starts_with("#!")
        || [".sh", ".bash", ".py"].iter().any(|extension| file.path.ends_with(extension))
}

/// Whether a command has the file's name as one of its words, in any folder, as
/// `python /app/init.py` does. Calls that the script reader has followed do not count, because
/// their commands are listed already.
fn is_named_by(file: &MountedFile, commands: &[ScriptCommand]) -> bool {
    commands
        .iter()
        .filter(|command| !command.calls_recorded_script)
        .flat_map(|command| &command.words)
        .any(|word| file_name(word) == file_name(&file.path))
}

fn traps_sigterm(command: &ScriptCommand) -> bool {
    command.program() == "trap"
        && ["TERM", "SIGTERM", "15", "EXIT"].iter().any(|signal| command.has_argument(signal))
}
