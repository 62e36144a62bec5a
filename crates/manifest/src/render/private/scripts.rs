//! Finds the files and variables that a shell script reads, and so may print.

use super::register_ignored_files;
use crate::{object::files, render::kustomization::Kustomization};
use redis_conformance_base::{
    redact::{PrivateValue, Redactor, looks_random},
    root::{BaseFolder, Under as _},
    text,
};
use std::{
    collections::BTreeSet,
    env,
    path::{Path, PathBuf},
};

/// Registers what a shell script may print of the environment and of ignored files, also through
/// the scripts and kustomizations that it names. Their paths are relative to `repository`.
pub fn register_script_inputs(redactor: &Redactor, script: &str, repository: &Path) {
    let root = BaseFolder::at(repository);
    let ScriptInputs { files, variables } = ScriptInputs::of(script, &root);

    for (name, value) in env::vars_os() {
        let (Some(name), Some(value)) = (name.to_str(), value.to_str()) else { continue };
        // A program of the script may print any variable. Most hold a word such as `Linux`.
        let private = PrivateValue::named(name, value);
        let is_searched = variables.contains(name) || looks_random(value);
        redactor.learn_private_values([if is_searched {
            private.read_by_script()
        } else {
            private.only_where_used()
        }]);
    }

    let paths = files.iter().map(PathBuf::as_path);
    for (name, value) in register_ignored_files(redactor, Path::new("."), paths, &[], &root) {
        let is_whole_file = files.iter().any(|file| file.file_name() == Some(name.as_ref()));
        if is_whole_file || variables.contains(&name) {
            redactor.learn_private_values([PrivateValue::named(&name, &value).read_by_script()]);
        }
    }
}

/// What a script names, itself or through other files.
#[derive(Default)]
struct ScriptInputs {
    files: BTreeSet<PathBuf>,
    variables: BTreeSet<String>,
}

impl ScriptInputs {
    fn of(script: &str, root: &BaseFolder) -> Self {
        let mut inputs = Self::default();
        let mut unread = vec![(PathBuf::new(), script.to_owned())];
        while let Some((folder, text)) = unread.pop() {
            inputs.variables.extend(variables_read_by(&text).map(str::to_owned));
            for file in files_named_by(&text, &folder, root) {
                // Any text file may be a script. Binary files name nothing, and the links of a
                // document lead through the whole repository.
                if inputs.files.insert(file.clone())
                    && file.extension().is_none_or(|extension| extension != "md")
                    && let Ok(bytes) = files::read_bytes(&file, root)
                    && !bytes.contains(&0)
                {
                    unread.push((file.with_file_name(""), text::searchable(&bytes)));
                }
            }
        }
        inputs
    }
}

/// Returns the words of a script that may be variables, except where it only assigns to them.
fn variables_read_by(script: &str) -> impl Iterator<Item = &str> {
    let ends_name = |letter: char| !letter.is_ascii_alphanumeric() && !"_$".contains(letter);
    script
        .split_inclusive(ends_name)
        .filter(|word| word.contains('$') || !word.ends_with('='))
        .flat_map(move |word| word.trim_end_matches(ends_name).split('$'))
}

/// Returns the existing files that a script in `folder` names, also through a kustomization.
fn files_named_by(script: &str, folder: &Path, root: &BaseFolder) -> Vec<PathBuf> {
    let paths = paths_of_command(script);
    let below = |folder: &Path| paths.iter().map(|path| folder.join(path)).collect::<Vec<_>>();

    // A path may start at the script, at a folder above it, or at one that the script changes to.
    let mut folders: BTreeSet<PathBuf> = folder.ancestors().map(Path::to_owned).collect();
    folders.extend(folder.ancestors().flat_map(below).filter(|path| path.under(root).is_dir()));

    let mut named = Vec::new();
    for folder in &folders {
        named.extend(below(folder));
        // A folder that is no kustomization gives no file.
        let kustomizations = Kustomization::read_all(folder, root).unwrap_or_default();
        named.extend(kustomizations.iter().flat_map(Kustomization::references));
    }
    named.retain(|path| path.under(root).is_file());
    named.iter().map(|path| files::normalize_path(path)).collect()
}

/// Returns every part of a shell command that could be a path.
pub fn paths_of_command(command: &str) -> BTreeSet<PathBuf> {
    let is_separator = |letter: char| letter.is_whitespace() || ":=,;|&<>()`@".contains(letter);

    // The text between two quotes may be one path with spaces, or several words.
    let segments = command.split(['"', '\'', '\\']);
    let words = segments.clone().flat_map(|segment| segment.split(is_separator));

    segments.chain(words).map(literal_suffix).filter(|path| path.file_name().is_some()).collect()
}

/// Returns the part of a path after its last `..`, `.` or variable: `a/b` for `$PWD/../a/b`.
fn literal_suffix(path: &str) -> PathBuf {
    let parts_from_end: Vec<&str> = path
        .trim_end_matches('/')
        .rsplit('/')
        .take_while(|part| !matches!(*part, "" | "." | "..") && !part.contains('$'))
        .collect();
    parts_from_end.into_iter().rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_leads_on_and_a_document_or_a_binary_file_does_not() {
        let folder = tempfile::tempdir().expect("a folder");
        let files = [
            ("run.sh", ". a.env\n"),
            ("README.md", "See b.env\n"),
            ("dump.rdb", "\0 c.env\n"),
            ("a.env", ""),
            ("b.env", ""),
            ("c.env", ""),
        ];
        for (name, content) in files {
            std::fs::write(folder.path().join(name), content).expect("written");
        }

        let script = "sh run.sh; cat README.md dump.rdb";
        let inputs = ScriptInputs::of(script, &BaseFolder::at(folder.path()));
        let expected = ["README.md", "a.env", "dump.rdb", "run.sh"];
        assert_eq!(inputs.files, expected.map(PathBuf::from).into());
    }
}
