//! Recognizes the commands of a script that start Redis or Sentinel.

use crate::Place;
use redis_conformance_base::products;
use redis_conformance_shell::{
    Command, Files, Location, ParentProcess, Text, Word, file_name, has_unresolved_part,
};

/// With one of these options, `redis-server` exits without serving.
const EXITING_OPTIONS: &[&str] = &["--version", "-v", "--help", "-h", "--test-memory"];
const ENTRYPOINT: &str = "docker-entrypoint.sh";

/// A word, and the file and line where it is written.
pub(super) type ScriptWord = (String, Place);

pub(super) fn location_of(place: &Place) -> Location {
    Location { file: place.file.clone(), line: place.line, column: place.column }
}

pub(super) fn place_of(location: &Location) -> Place {
    Place { file: location.file.clone(), line: location.line, column: location.column }
}

/// The kind of program that a container or a command starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartedProgram {
    Redis,
    Sentinel,
    Other,
}

/// A command by which a container may start Redis or Sentinel.
#[derive(Clone, Debug)]
pub(super) struct ServerLaunch {
    pub(super) program: StartedProgram,
    /// The words after the program's name.
    pub(super) arguments: Vec<ScriptWord>,
    pub(super) place: Place,
    /// Tells the commands of one line apart: the branch, and the offset in the outermost script.
    pub(super) position: (Option<usize>, Option<usize>),
    pub(super) input: Option<Text>,
    /// Whether the server runs in the background or as a daemon. Scripts start such a server to
    /// load or write a file.
    pub(super) is_temporary: bool,
    /// Where the `cd` commands before the command have led, if there were any.
    pub(super) directory: Option<Word>,
    /// The files that the pod's scripts have written by then.
    pub(super) files: Files,
    /// The process that stands between the server and the container's signals, if any.
    pub(super) parent: ParentProcess,
}

impl ServerLaunch {
    /// Returns `None` if the command starts no server.
    pub(super) fn from_command(command: &Command) -> Option<Self> {
        // Only a command that starts a server has its files.
        let files = command.files.clone()?;
        let (program, words) = server_words(&command.words, /* has_other_entrypoint */ false)?;

        let is_sentinel = words.iter().any(|word| word.text == "--sentinel");
        let is_daemon =
            words.windows(2).any(|pair| pair[0].text == "--daemonize" && pair[1].text == "yes");
        Some(Self {
            program: if is_sentinel { StartedProgram::Sentinel } else { program },
            arguments: words.iter().map(|it| (it.text.clone(), place_of(&it.location))).collect(),
            place: place_of(&command.words[0].location),
            position: (command.branch, command.spans.first().map(|span| span.start)),
            input: command.input.clone(),
            is_temporary: command.is_in_background || is_daemon,
            directory: command.directory.clone(),
            files,
            parent: command.parent,
        })
    }
}

/// Returns the server that a command may start, and its arguments.
///
/// A script that cannot be read is assumed to start the server that it is given, as in
/// `/opt/wrapper.sh redis-server --port 7000`. For any other program, such an argument is a host
/// name, as in `redis-cli -h redis-server`.
pub(super) fn server_words(
    words: &[Word],
    has_other_entrypoint: bool,
) -> Option<(StartedProgram, &[Word])> {
    let path = &words.first()?.text;
    // The official entry point turns `docker-entrypoint.sh --port 7000` into
    // `redis-server --port 7000`.
    let names_no_program =
        words.get(1).is_none_or(|word| word.text.starts_with('-') || word.text.ends_with(".conf"));
    let is_custom_path = path.contains('/') && !is_system_program(path);
    let may_be_script = has_unresolved_part(path) || path.ends_with(".sh") || is_custom_path;

    let (index, program) =
        if file_name(path) == ENTRYPOINT && names_no_program && !has_other_entrypoint {
            (0, StartedProgram::Redis)
        } else {
            let mut candidates =
                words.iter().take(if may_be_script { words.len() } else { 1 }).enumerate();
            candidates.find_map(|(index, word)| Some((index, server_kind(&word.text)?)))?
        };

    let arguments = &words[index + 1..];
    let exits = arguments.iter().any(|word| EXITING_OPTIONS.contains(&word.text.as_str()));
    if exits { None } else { Some((program, arguments)) }
}

/// Returns the script that a command calls and that no manifest holds. It may do anything.
pub(super) fn missing_script(command: &Command) -> Option<&Word> {
    let script = command.unread_script.as_ref()?;
    let path = &script.text;
    let is_known_program =
        is_system_program(path) || server_kind(path).is_some() || file_name(path) == ENTRYPOINT;
    let is_run_directly = *script == command.words[0] && !has_unresolved_part(path);
    if is_known_program && is_run_directly { None } else { Some(script) }
}

/// Whether a path is in a system folder and does not name a script.
fn is_system_program(path: &str) -> bool {
    ["/bin/", "/sbin/", "/usr/"].iter().any(|folder| path.starts_with(folder))
        && !path.ends_with(".sh")
}

/// Returns whether a program is Redis or Sentinel, or `None` if it is neither.
pub(super) fn server_kind(program: &str) -> Option<StartedProgram> {
    let name = file_name(program);
    if products::is_redis_with_suffix(name, "-server") || name == "redis-stack-server" {
        Some(StartedProgram::Redis)
    } else if products::is_redis_with_suffix(name, "-sentinel") {
        Some(StartedProgram::Sentinel)
    } else {
        None
    }
}
