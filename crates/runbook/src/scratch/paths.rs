//! Finds the paths of this machine that a block and its scripts name, without running them.
//!
//! A block may hide its errors, so its output does not show whether the scratch folder was in its
//! way.

use super::Scratch;
use crate::{blocks::Block, script_file::read_shell_script};
use redis_conformance_shell::{
    Command, Entry, Files, Location, Machine, Output, Runs, Text, UNRESOLVED_START, Word,
    file_name, walk, without_marks, written_commands,
};
use std::{
    collections::BTreeMap,
    env,
    path::{Path, PathBuf},
};

/// The arguments of these commands are text, even if they look like paths.
const WITHOUT_PATHS: [&str; 4] = ["case", "echo", "export", "printf"];

/// What a command does with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PathUse {
    Read,
    Write,
    CreateFolder,
    /// It removes or renames the entry, and so follows no link at the end of the path.
    Remove,
}

/// A path in a block, or in a script that the block calls.
#[derive(Clone, Debug)]
pub struct NamedPath {
    /// The path as the command gets it.
    pub(super) written: String,
    pub(super) absolute: PathBuf,
    pub(super) usage: PathUse,
    /// The last line of the block's file that must have run for the command to be reached.
    pub(super) line: u64,
}

/// What a block finds when it starts.
struct BlockStart<'a> {
    scratch: &'a Scratch,
    directory: &'a Path,
    variables: BTreeMap<String, String>,
}

impl Scratch {
    /// Returns the paths that a block names if it starts in `directory` with these variables.
    pub fn paths_in(
        &self,
        block: &Block,
        directory: &Path,
        variables: &BTreeMap<String, String>,
    ) -> Vec<NamedPath> {
        let mut variables = variables.clone();
        variables.extend(self.variables());
        variables.insert("PWD".to_owned(), directory.display().to_string());
        let start = BlockStart { scratch: self, directory, variables };

        let word = |text: &str| Word { text: text.to_owned(), location: Location::default() };
        let bash = ["bash", "-c", &block.text].map(word).into();
        let mut paths = Vec::new();
        let mut line = block.place.line;
        for command in walk(&start, bash, Files::default()).commands.iter().skip(1) {
            // The body of a function is above its call.
            line = line.max(line_at(block, command.spans.first().map_or(0, |span| span.start)));
            if command.runs == Runs::Never {
                continue;
            }
            let folder = command.directory.as_ref().map_or(".", |folder| &folder.text);
            for (path, usage) in uses_of(command) {
                paths.extend(start.named_path(folder, path, usage, line));
            }
        }

        // The walk has the content of `<file`, but not its path.
        for command in written_commands(&block.text) {
            let Some(path) = &command.input_file else { continue };
            let line = line_at(block, command.span.start);
            paths.extend(start.named_path(".", path, PathUse::Read, line));
        }
        paths
    }
}

fn line_at(block: &Block, offset: usize) -> u64 {
    let before = block.text.get(..offset).unwrap_or_default();
    block.place.line + before.matches('\n').count() as u64
}

impl BlockStart<'_> {
    /// Returns `None` if only the running block knows where the path begins.
    fn named_path(&self, folder: &str, path: &str, usage: PathUse, line: u64) -> Option<NamedPath> {
        let from_start = Path::new(&self.expand_home(folder)).join(self.expand_home(path));
        let is_unknown = from_start.to_string_lossy().starts_with(UNRESOLVED_START);
        if path.is_empty() || is_unknown {
            return None;
        }
        let absolute = self.directory.join(from_start);
        Some(NamedPath { written: without_marks(path), absolute, usage, line })
    }

    fn expand_home(&self, path: &str) -> String {
        match path.strip_prefix('~') {
            Some(rest) => format!("{}{rest}", self.scratch.home().display()),
            None => path.to_owned(),
        }
    }
}

impl Machine for BlockStart<'_> {
    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned().or_else(|| env::var(name).ok())
    }

    fn directory(&self) -> String {
        self.directory.display().to_string()
    }

    fn entry(&self, path: &str) -> Entry {
        match read_shell_script(&self.scratch.locate(Path::new(path))) {
            Some(text) => Entry::File(Text::new(text, Location::default())),
            None => Entry::Unknown,
        }
    }

    fn known_files(&self) -> Vec<&str> {
        Vec::new()
    }

    /// The walk follows the block as it would run without the scratch folder.
    fn is_read_only(&self, _path: &str) -> bool {
        false
    }

    fn shared_path(&self, path: &str) -> String {
        path.to_owned()
    }

    fn has_busybox_shell(&self) -> Option<bool> {
        None
    }

    fn has_stand_ins(&self) -> bool {
        false
    }

    fn starts_server(&self, _words: &[Word]) -> bool {
        false
    }
}

/// Returns each word of a command that may be a path, with its use.
fn uses_of(command: &Command) -> Vec<(&str, PathUse)> {
    let mut uses = Vec::new();
    if let Output::File(path) = &command.output {
        uses.push((path.as_str(), PathUse::Write));
    }

    let words: Vec<&str> = command.words.iter().map(AsRef::as_ref).collect();
    let [program, arguments @ ..] = &words[..] else { return uses };
    let program = file_name(program);
    if WITHOUT_PATHS.contains(&program) {
        return uses;
    }

    let usage = match program {
        "mkdir" => PathUse::CreateFolder,
        "mv" | "rm" | "rmdir" | "unlink" => PathUse::Remove,
        _ => PathUse::Write,
    };
    let changed = changed_paths(program, arguments);
    let read = words.iter().filter(|word| !changed.contains(word));
    uses.extend(read.map(|word| (*word, PathUse::Read)));
    uses.extend(changed.into_iter().map(|path| (path, usage)));
    uses
}

/// Returns the arguments that a usual program changes, or tests for whether it may.
fn changed_paths<'a>(program: &str, arguments: &[&'a str]) -> Vec<&'a str> {
    let operands = || arguments.iter().copied().filter(|word| !word.starts_with('-'));
    let has = |flags: &[&str]| arguments.iter().any(|word| flags.contains(word));
    let values_of = |flags: &[&str]| -> Vec<&'a str> {
        arguments.windows(2).filter(|pair| flags.contains(&pair[0])).map(|pair| pair[1]).collect()
    };

    match program {
        "chgrp" | "chmod" | "chown" | "mkdir" | "mktemp" | "mv" | "rm" | "rmdir" | "shred"
        | "tee" | "touch" | "truncate" | "unlink" => operands().collect(),
        "bzip2" | "gunzip" | "gzip" | "xz" | "zstd" if !has(&["-c", "-dc", "-cd", "-t"]) => {
            operands().collect()
        }
        "cp" | "install" | "ln" if has(&["-t"]) => values_of(&["-t"]),
        "cp" | "install" | "ln" | "rsync" => Vec::from_iter(operands().next_back()),
        "sed" if has(&["-i", "--in-place"]) => Vec::from_iter(operands().next_back()),
        "find" if has(&["-delete", "rm"]) => operands().take(1).collect(),
        "flock" | "zip" => operands().take(1).collect(),
        "test" | "[" | "[[" => values_of(&["-w"]),
        "age" | "curl" | "gpg" | "openssl" | "sort" | "wget" => {
            values_of(&["-o", "-O", "--output", "-out", "-keyout"])
        }
        "dd" => arguments.iter().filter_map(|word| word.strip_prefix("of=")).collect(),
        "tar" => changed_by_tar(arguments),
        _ => Vec::new(),
    }
}

/// Returns the archive that `tar` creates, or the folder into which it extracts.
fn changed_by_tar<'a>(arguments: &[&'a str]) -> Vec<&'a str> {
    let mode = arguments.first().copied().unwrap_or_default();
    let creates = mode == "--create" || (!mode.starts_with("--") && mode.contains('c'));
    let mut changed = Vec::new();
    for (index, pair) in arguments.windows(2).enumerate() {
        let is_flag = index == 0 || pair[0].starts_with('-');
        let names_archive = pair[0] == "--file" || (is_flag && pair[0].ends_with('f'));
        let is_changed = if creates { names_archive } else { pair[0] == "-C" };
        if is_changed && pair[1] != "-" {
            changed.push(pair[1]);
        }
    }
    changed
}
