//! The commands that run in a server's container and before it, for the rules. Comments and
//! messages for the log are not among them.

use super::{
    disk::Written,
    environment,
    mounted::{self, File},
    program,
    script::{Command, Launch, Parent, Reader, Runs, Word, has_words},
    service_links::ServiceLinks,
};
use crate::manifest::{Container, Index, Workload, object::guard::Guard};

/// What one container runs.
pub(crate) struct Script {
    /// The pointer of the container in its workload.
    pointer: String,
    pub(crate) is_init: bool,
    /// The commands of `command` and `args`, and of the scripts that these call.
    pub(crate) start: Vec<Command>,
    pub(crate) post_start: Vec<Command>,
    pub(crate) pre_stop: Vec<Command>,
    /// The commands of mounted scripts that the start may run in a way that the reader cannot
    /// follow.
    pub(crate) possible: Vec<Command>,
    launches: Vec<Launch>,
    /// The mounted files that are no scripts.
    files: Vec<File>,
}

impl Script {
    /// Reads the init containers of a pod, and then this container.
    pub(crate) fn up_to(set: &Index<'_>, last: &Container<'_>) -> Vec<Self> {
        let links = ServiceLinks::of(set);
        let mut written = Written::new();
        let containers =
            last.workload.containers().filter(|container| container.init).chain([last.clone()]);
        containers.map(|container| Self::read(set, &links, &container, &mut written)).collect()
    }

    /// The commands of one container: those of its start, its hooks and its probes.
    pub(crate) fn all_commands(set: &Index<'_>, container: &Container<'_>) -> Vec<Command> {
        let guard = Guard::default();
        let links = ServiceLinks::of(set);
        let environment = environment::variables_within(&guard, set, container);
        let files = mounted::files(set, container);
        let mut written = Written::new();
        let (mut reader, entered) =
            program::reader(&links, container, &environment, &files, &mut written, &guard);
        let mut commands = reader.list_commands(entered.words);
        for field in [
            "lifecycle/postStart",
            "lifecycle/preStop",
            "startupProbe",
            "readinessProbe",
            "livenessProbe",
        ] {
            commands.extend(reader.list_commands(handler(container, field)));
        }
        commands
    }

    /// The same, with all that an init container could prepare for it, and each mounted file read
    /// as a script.
    pub(crate) fn possible_commands(set: &Index<'_>, last: &Container<'_>) -> Vec<Command> {
        let mut commands = Vec::new();
        for container in
            last.workload.containers().filter(|container| container.init).chain([last.clone()])
        {
            commands.extend(Self::all_commands(set, &container));
            for file in mounted::files(set, &container) {
                commands.extend(super::commands_of(&["sh", "-c", &file.content].map(Into::into)));
            }
        }
        commands
    }

    /// The path and content of each file that a container mounts from the manifests. It may be a
    /// program in any language.
    pub(crate) fn mounted_texts(
        set: &Index<'_>,
        container: &Container<'_>,
    ) -> Vec<(String, String)> {
        mounted::files(set, container).into_iter().map(|file| (file.path, file.content)).collect()
    }

    fn read(
        set: &Index<'_>,
        links: &ServiceLinks<'_>,
        container: &Container<'_>,
        written: &mut Written,
    ) -> Self {
        let guard = Guard::default();
        let environment = environment::variables_within(&guard, set, container);
        let files = mounted::files(set, container);
        let (mut reader, entered) =
            program::reader(links, container, &environment, &files, written, &guard);
        let start = reader.list_commands(entered.words);
        let launches = std::mem::take(&mut reader.servers);
        let post_start = reader.list_commands(handler(container, "lifecycle/postStart"));
        let may_run_any = entered.configures || !reader.hidden.is_empty();
        let pre_stop = reader.list_commands(handler(container, "lifecycle/preStop"));
        let scripts =
            files.iter().filter(|file| is_script(file) && (may_run_any || is_named(file, &start)));
        let possible = scripts.flat_map(|file| commands_of_file(&mut reader, file)).collect();
        let files = files.iter().filter(|file| !is_script(file)).cloned().collect();
        Self {
            pointer: container.pointer.clone(),
            is_init: container.init,
            start,
            post_start,
            pre_stop,
            possible,
            launches,
            files,
        }
    }

    /// Its container, in the workload that it was read from.
    pub(crate) fn container<'s>(&self, workload: Workload<'s>) -> Option<Container<'s>> {
        workload.containers().find(|container| container.pointer == self.pointer)
    }

    /// All commands that run, or may run, when the container starts.
    pub(crate) fn at_start(&self) -> impl Iterator<Item = &Command> {
        self.start.iter().chain(&self.post_start).chain(&self.possible)
    }

    /// The lines with these whole words in what a command is given at the start, or in a mounted
    /// file that is no script.
    pub(crate) fn lines_with(&self, phrase: &str) -> Vec<String> {
        let lines = self
            .at_start()
            .flat_map(Command::lines)
            .chain(self.lines_of_files().map(str::to_owned));
        lines.filter(|line| has_words(line, phrase)).collect()
    }

    /// Whether such a file has them.
    pub(crate) fn has_file_with(&self, phrase: &str) -> bool {
        self.lines_of_files().any(|line| has_words(line, phrase))
    }

    fn lines_of_files(&self) -> impl Iterator<Item = &str> {
        self.files
            .iter()
            .flat_map(|file| file.content.lines())
            .filter(|line| !line.trim_start().starts_with('#'))
    }

    /// What gets SIGTERM in the place of Redis.
    pub(crate) fn parent_of_redis(&self) -> Option<Parent> {
        let all = self.launches.iter().filter(|launch| launch.runs == Runs::Redis);
        let is_in_background = all.clone().all(|launch| launch.helps);
        let mut lasting = all.filter(|launch| launch.helps == is_in_background);
        let first = lasting.next()?;
        // A shell runs no trap while it waits for a command in the foreground.
        let may_forward = is_in_background && self.start.iter().any(traps_sigterm);
        let is_certain = !may_forward && lasting.all(|other| other.parent == first.parent);
        Some(if is_certain { first.parent } else { Parent::Unknown })
    }
}

/// The words of a hook or a probe.
fn handler(container: &Container<'_>, field: &str) -> Vec<Word> {
    let words = container.items(&format!("{field}/exec/command"));
    words
        .filter_map(|(at, word)| {
            Some((word.as_str()?.to_owned(), container.workload.object.place_of(&at)))
        })
        .collect()
}

fn commands_of_file(reader: &mut Reader<'_>, file: &File) -> Vec<Command> {
    reader.list_commands(vec![
        ("sh".to_owned(), file.place.clone()),
        (file.path.clone(), file.place.clone()),
    ])
}

fn is_script(file: &File) -> bool {
    file.content.starts_with("#!")
        || [".sh", ".bash", ".py"].iter().any(|extension| file.path.ends_with(extension))
}

fn is_named(file: &File, commands: &[Command]) -> bool {
    let mut words =
        commands.iter().filter(|command| !command.is_followed).flat_map(|command| &command.words);
    words.any(|word| word.rsplit('/').next() == file.path.rsplit('/').next())
}

fn traps_sigterm(command: &Command) -> bool {
    command.program() == "trap"
        && ["TERM", "SIGTERM", "15", "EXIT"].iter().any(|signal| command.has_argument(signal))
}
