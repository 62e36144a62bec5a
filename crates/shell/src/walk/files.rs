//! The files that scripts have written, on top of those that a [`Machine`] has from the start.

use super::{Machine, Walker, state::DIRECTORY};
use crate::{
    text::{Location, Text, Word},
    unresolved::{UNRESOLVED_END, UNRESOLVED_START, has_unresolved_part, without_marks},
};
use redis_conformance_base::glob::Glob;
use std::{collections::BTreeMap, sync::Arc};

/// What compiling a pattern takes from the budget.
pub(super) const COST_OF_PATTERN: usize = 4096;
/// How many folders of a path are searched for one with unknown content.
const MAX_FOLDERS: usize = 16;

/// What is at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    File(Text),
    /// A file that only some paths through the script write.
    OptionalFile(Text),
    Folder,
    Missing,
    /// Nothing at the first start. A later start may find what an earlier one has left.
    Leftover,
    /// Anything, such as a file of the image.
    Unknown,
}

/// The changes that scripts have made to files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Files {
    /// By [`Machine::shared_path`]. `FOLDER/*` stands for the other paths below a folder.
    changes: BTreeMap<String, Arc<Change>>,
    /// Whether a program that is not modelled has run, and may have created any file.
    may_have_others: bool,
    /// The first file on a read-only mount that a script tries to write. The script may stop there.
    pub failed_write: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Change {
    /// The absolute path on the machine that made the change.
    path: String,
    entry: Entry,
}

impl Files {
    pub(super) fn len(&self) -> usize {
        self.changes.len()
    }

    /// Returns what a machine has at an absolute path.
    pub fn entry(&self, machine: &dyn Machine, path: &str) -> Entry {
        let key = machine.shared_path(path);
        if let Some(change) = self.changes.get(&key) {
            return change.entry.clone();
        }
        match machine.entry(path) {
            Entry::Missing | Entry::Leftover if self.is_in_unknown_folder(&key) => Entry::Unknown,
            Entry::Missing if self.may_have_others => Entry::Leftover,
            entry => entry,
        }
    }

    fn is_in_unknown_folder(&self, key: &str) -> bool {
        let folders = key.match_indices('/').take(MAX_FOLDERS).map(|(end, _)| &key[..end]);
        let mut contents = folders.filter_map(|folder| self.changes.get(&format!("{folder}/*")));
        contents.any(|change| change.entry == Entry::Unknown)
    }

    /// Returns the files for the next container, which shares only volumes with this one.
    #[must_use]
    pub fn for_next_machine(&self) -> Self {
        Self { may_have_others: false, ..self.clone() }
    }

    /// Returns the paths of the files that match an absolute pattern, in alphabetical order.
    pub fn matching(&self, machine: &dyn Machine, pattern: &str) -> Vec<String> {
        let glob = Glob::shell(pattern);
        let folder = &pattern[..pattern.rfind('/').unwrap_or_default()];
        let written = self.changes.values().map(|it| format!("{folder}/{}", file_name(&it.path)));

        let mut paths: Vec<String> = machine.known_files().into_iter().map(str::to_owned).collect();
        paths.extend(written);
        paths.retain(|path| {
            glob.matches(path)
                && matches!(self.entry(machine, path), Entry::File(_) | Entry::OptionalFile(_))
        });
        paths.sort();
        paths.dedup();
        paths
    }
}

impl Walker<'_> {
    pub(super) fn absolute_path(&self, path: &str) -> String {
        let mut directory = self.machine.directory();
        if let Some(changed) = self.value(DIRECTORY).pop() {
            directory = resolve_path(&directory, &changed.text);
        }
        self.spend(directory.len());
        normalize_path(&resolve_path(&directory, path))
    }

    pub(super) fn entry(&self, absolute: &str) -> Entry {
        self.state.files.entry(self.machine, absolute)
    }

    /// Changes what is at a path. On a read-only mount the write fails, and nothing changes.
    pub(super) fn set_entry(&mut self, absolute: &str, entry: Entry) {
        if matches!(entry, Entry::File(_) | Entry::Unknown) {
            self.record_write(absolute);
        }
        if self.machine.is_read_only(absolute) {
            return;
        }
        let change = Change { path: absolute.to_owned(), entry };
        self.state.files.changes.insert(self.machine.shared_path(absolute), Arc::new(change));
    }

    /// Remembers the path if a write to it fails.
    pub(super) fn record_write(&mut self, absolute: &str) {
        if self.machine.is_read_only(absolute) {
            self.state.files.failed_write.get_or_insert_with(|| absolute.to_owned());
        }
    }

    fn is_written(&self, absolute: &str) -> bool {
        self.state.files.changes.contains_key(&self.machine.shared_path(absolute))
    }

    pub(super) fn allow_other_files(&mut self) {
        self.state.files.may_have_others = true;
    }

    /// Returns the absolute paths that an operand stands for, and whether it may stand for more.
    pub(super) fn paths_of(&self, operand: &str) -> (Vec<String>, bool) {
        let absolute = self.absolute_path(operand);
        if !absolute.contains(['*', '?']) || has_unresolved_part(&absolute) {
            return (vec![absolute], false);
        }
        self.spend(COST_OF_PATTERN + self.state.files.len());
        (
            self.state.files.matching(self.machine, &absolute),
            self.entry(&absolute) != Entry::Missing,
        )
    }

    /// Returns the content of files, as `cat` does. Sets the status to whether all could be read.
    pub(super) fn read_files(&mut self, operands: &[Word]) -> Text {
        let mut content = Text::default();
        self.state.status = Some(true);
        for operand in operands {
            let (paths, may_have_more) = self.paths_of(&operand.text);
            let mut entries: Vec<Entry> = paths.iter().map(|path| self.entry(path)).collect();
            if entries.is_empty() {
                entries.push(if may_have_more { Entry::Unknown } else { Entry::Missing });
            }

            for entry in entries {
                let (text, exists) = match entry {
                    Entry::File(text) => (text, Some(true)),
                    Entry::OptionalFile(text) => (Text::either(&text, &Text::default()), None),
                    Entry::Missing if self.scope.handles_failure => (Text::default(), Some(false)),
                    // A script that relies on a file expects something outside to supply it.
                    _ => {
                        let command = format!("cat {}", without_marks(&operand.text));
                        (Text::unknown(&command, &operand.location), None)
                    }
                };
                if exists != Some(true) {
                    self.state.status = exists;
                }
                if self.spend(text.weight()) {
                    content.append(&text);
                }
            }
        }
        content
    }

    /// Creates or empties a file, as `>` does, or prepares it for `>>`.
    pub(super) fn open_for_writing(&mut self, absolute: &str, appends: bool, location: &Location) {
        if absolute.starts_with("/dev/") {
            return;
        }
        self.doubt_matching_files(absolute, location);

        let text = match self.entry(absolute) {
            Entry::File(_) if appends && self.is_written(absolute) => return,
            Entry::File(text) if appends => text,
            Entry::OptionalFile(text) if appends => Text::either(&text, &Text::default()),
            Entry::Unknown if appends => {
                Text::unknown(&format!("cat {}", without_marks(absolute)), location)
            }
            _ => Text::default(),
        };
        self.set_entry(absolute, Entry::File(text));
    }

    pub(super) fn append_to_file(&mut self, absolute: &str, text: &Text) {
        let is_possible = !self.machine.is_read_only(absolute) && self.spend(text.weight());
        let change = self.state.files.changes.get_mut(&self.machine.shared_path(absolute));
        if let Some(change) = change.filter(|_| is_possible)
            && let Entry::File(content) | Entry::OptionalFile(content) =
                &mut Arc::make_mut(change).entry
        {
            content.append(text);
        }
    }

    /// A path with unresolved parts may lead to any file whose path begins and ends like it.
    pub(super) fn doubt_matching_files(&mut self, absolute: &str, location: &Location) {
        let Some((start, rest)) = absolute.split_once(UNRESOLVED_START) else { return };
        let end = rest.rsplit(UNRESOLVED_END).next().unwrap_or_default();

        self.allow_other_files();
        let command = format!("write to {}", without_marks(&absolute[start.len()..]));
        self.append_to_files(&unknown_last_line(&command, location), |_, path| {
            path != absolute && path.starts_with(start) && path.ends_with(end)
        });
    }

    /// Appends a line to each writable file that is chosen by its shared and its absolute path.
    fn append_to_files(&mut self, line: &Text, is_chosen: impl Fn(&str, &str) -> bool) {
        let machine = self.machine;
        let known_files = machine.known_files();
        self.spend(self.state.files.len() + known_files.len());
        for path in known_files.into_iter().filter(|path| !machine.is_read_only(path)) {
            if is_chosen(&machine.shared_path(path), path) && !self.is_written(path) {
                self.set_entry(path, machine.entry(path));
            }
        }

        for (key, change) in &mut self.state.files.changes {
            if is_chosen(key, &change.path)
                && let Entry::File(text) | Entry::OptionalFile(text) =
                    &mut Arc::make_mut(change).entry
            {
                text.append(line);
            }
        }
    }

    /// Records that a command which is not understood may have written to a path or a pattern.
    pub(super) fn doubt_file(&mut self, path: &Word, command: &str) {
        let line = unknown_last_line(command, &path.location);
        for absolute in self.paths_of(&path.text).0 {
            match self.entry(&absolute) {
                _ if self.machine.is_read_only(&absolute) => {}
                Entry::File(_) | Entry::OptionalFile(_) => {
                    let key = self.machine.shared_path(&absolute);
                    self.append_to_files(&line, |other, _| other == key);
                }
                Entry::Folder if !path.text.is_empty() => self.doubt_folder(&absolute, &line),
                Entry::Missing | Entry::Leftover if path.text.contains(['/', '.']) => {
                    self.set_entry(&absolute, Entry::Unknown);
                    self.doubt_folder(&absolute, &line);
                }
                _ => {}
            }
        }
    }

    /// Records that a folder may hold any file, and appends a line to the files in it.
    pub(super) fn doubt_folder(&mut self, absolute: &str, line: &Text) {
        let machine = self.machine;
        let folder = format!("{}/", machine.shared_path(absolute).trim_end_matches('/'));
        let own_folder = format!("{}/", absolute.trim_end_matches('/'));
        self.append_to_files(line, |key, path| {
            // A file with a mount of its own is below the folder on this machine only.
            key.starts_with(&folder)
                || (path.starts_with(&own_folder) && machine.shared_path(path) == key)
        });
        self.set_entry(&format!("{own_folder}*"), Entry::Unknown);
    }

    /// Removes a file, or a folder with the written files in it.
    pub(super) fn remove(&mut self, absolute: &str) {
        self.spend(self.state.files.len());
        let folder = format!("{}/", self.machine.shared_path(absolute).trim_end_matches('/'));
        for (path, change) in &mut self.state.files.changes {
            if path.starts_with(&folder) {
                Arc::make_mut(change).entry = Entry::Missing;
            }
        }
        self.set_entry(absolute, Entry::Missing);
    }

    pub(super) fn joined_files(&self, earlier: &Files, later: &Files) -> Files {
        let mut joined = later.clone();
        joined.may_have_others |= earlier.may_have_others;
        joined.failed_write = earlier.failed_write.clone().or(joined.failed_write);

        let only_later =
            later.changes.iter().filter(|(key, _)| !earlier.changes.contains_key(*key));
        for (key, change) in earlier.changes.iter().chain(only_later) {
            if earlier.changes.get(key) == later.changes.get(key) {
                continue;
            }
            let [first, second] = [earlier, later].map(|files| match files.changes.get(key) {
                Some(change) => change.entry.clone(),
                None => files.entry(self.machine, &change.path),
            });
            let entry = self.joined_entry(first, second, key);
            joined
                .changes
                .insert(key.clone(), Arc::new(Change { path: change.path.clone(), entry }));
        }
        joined
    }

    fn joined_entry(&self, first: Entry, second: Entry, key: &str) -> Entry {
        use Entry::{File, Leftover, OptionalFile, Unknown};

        let either = |first: &Text, second: &Text| {
            let text = Text::either(first, second);
            self.spend(text.weight() / size_of::<usize>());
            text
        };
        match (first, second) {
            (File(first), File(second)) => File(either(&first, &second)),
            (File(first) | OptionalFile(first), File(second) | OptionalFile(second)) => {
                OptionalFile(either(&first, &second))
            }
            // After `[ -f x ] || cp a x`, an `x` that existed was written by an earlier start.
            (File(text), Leftover) | (Leftover, File(text)) if self.tested_files.contains(key) => {
                File(text)
            }
            (Unknown, _) | (_, Unknown) => Unknown,
            (File(text) | OptionalFile(text), _) | (_, File(text) | OptionalFile(text)) => {
                OptionalFile(text)
            }
            (first, second) if first == second => first,
            _ => Leftover,
        }
    }
}

/// Returns an unresolved line to append to a file. It may undo any earlier line of a configuration.
pub(super) fn unknown_last_line(command: &str, location: &Location) -> Text {
    Text::new("\n", location.line_above()).followed_by(&Text::unknown(command, location))
}

pub fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Joins a relative path to a directory. A path that begins with an unresolved value may be
/// absolute, and is left as it is.
pub fn resolve_path(directory: &str, path: &str) -> String {
    if path.starts_with(['/', UNRESOLVED_START]) {
        path.to_owned()
    } else {
        format!("{directory}/{path}")
    }
}

/// Returns the absolute path without `.`, `..` and repeated slashes.
pub fn normalize_path(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    // A variable may stand for several folders, so `..` cannot undo it.
    let mut has_variable = false;
    for part in path.split('/').filter(|part| !part.is_empty() && *part != ".") {
        has_variable |= part.contains('$') || has_unresolved_part(part);
        if part == ".." && !has_variable {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    format!("/{}", parts.join("/"))
}
