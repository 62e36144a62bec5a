//! Finds the files of the repository that the steps of a system name.

use crate::{
    config_file::Config,
    plan::spec::{Document, Property, has_function},
    scenario::steps::phrase::files_read_by,
};
use cucumber::gherkin::Step;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

impl Config {
    /// They may not exist. Only a system of the config file has any, and a run reports its broken
    /// features.
    pub(crate) fn named_files(&self, system: &str) -> Vec<PathBuf> {
        self.named_paths(system, of_step)
    }

    /// A step may read any file in them.
    pub(crate) fn named_folders(&self, system: &str) -> BTreeSet<PathBuf> {
        self.named_paths(system, folders_of_step).into_iter().collect()
    }

    fn named_paths(&self, system: &str, of_step: fn(&Step, &Path) -> Vec<PathBuf>) -> Vec<PathBuf> {
        let Some(system) = self.systems.own.get(system) else { return Vec::new() };
        let (documents, _) = Document::read_all_with_remarks(&system.features, &self.root_of_paths)
            .unwrap_or_default();
        let root = self.root();
        let scenarios = documents
            .iter()
            .flat_map(|document| &document.guarantees)
            .flat_map(|guarantee| &guarantee.scenarios);
        scenarios
            .flat_map(|scenario| &scenario.steps)
            .flat_map(|step| of_step(step, &root))
            .collect()
    }
}

fn of_step(step: &Step, root: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> =
        files_read_by(step).into_iter().map(|name| root.join(name)).collect();
    files.extend(
        step.docstring
            .iter()
            .chain([&step.value])
            .flat_map(|text| paths_from_root(text))
            .map(|path| root.join(path)),
    );
    // A team's step in Rust declares nothing. Like a command, it may read any file that it names.
    let command = if has_function(step) {
        Property::RunsLocalCommand.first_argument(step)
    } else {
        Some(step.value.as_str())
    };
    files.extend(
        command
            .into_iter()
            .flat_map(paths_of_command)
            .map(|path| root.join(path))
            .filter(|path| path.is_file()),
    );
    files
}

/// The folders that it names, by themselves or in a pattern.
fn folders_of_step(step: &Step, root: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = step
        .docstring
        .iter()
        .chain([&step.value])
        .flat_map(|text| paths_from_root(text))
        .map(PathBuf::from)
        .collect();
    let quoted = step.value.split('"').skip(1).step_by(2).filter(|_| !has_function(step));
    paths.extend(
        quoted.chain(Property::RunsLocalCommand.first_argument(step)).flat_map(paths_of_command),
    );
    let folders = paths.iter().map(|path| root.join(before_wildcard(path)));
    folders.filter(|folder| folder != root && folder.is_dir()).collect()
}

fn before_wildcard(pattern: &Path) -> PathBuf {
    pattern.iter().take_while(|part| !part.to_string_lossy().contains(['*', '?', '['])).collect()
}

/// What may be a path in a command. Each begins behind its last `..`, `.` or variable.
pub(crate) fn paths_of_command(command: &str) -> BTreeSet<PathBuf> {
    let quoted = command.split(['"', '\'', '\\']);
    let words = quoted.clone().flat_map(|text| {
        text.split(|letter: char| letter.is_whitespace() || ":=,;|&<>()`@".contains(letter))
    });
    let path = |word: &str| -> PathBuf {
        let parts: Vec<&str> = word
            .trim_end_matches('/')
            .rsplit('/')
            .take_while(|part| !matches!(*part, "" | "." | "..") && !part.contains('$'))
            .collect();
        parts.into_iter().rev().collect()
    };
    quoted.chain(words).map(path).filter(|path| path.file_name().is_some()).collect()
}

fn paths_from_root(text: &str) -> impl Iterator<Item = &str> {
    let of_shell = text
        .split("REPOSITORY_ROOT")
        .skip(1)
        .filter_map(|rest| rest.trim_start_matches(['}', '"']).strip_prefix('/'));
    of_shell.filter_map(|rest| {
        rest.split(|letter: char| letter.is_whitespace() || "\"';|&)<>".contains(letter)).next()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("Then the file \"Cargo.toml\" is absent", true)]
    #[case("Then the field '/a' of the file 'Cargo.toml' is 1", true)]
    #[case::in_rust("Then our linter accepts \"Cargo.toml\"", true)]
    #[case::words_in_an_argument("Then the answer is 'the file \"Cargo.toml\"'", false)]
    fn a_file_is_found_by_the_parameter_and_not_by_words(
        #[case] step: &str,
        #[case] is_named: bool,
    ) {
        let case = crate::scenario::case::Case::sample("a", &[]).with_steps(&[step]);
        assert_eq!(
            of_step(&case.scenario.steps[0], Path::new("")),
            Vec::from_iter(is_named.then(|| PathBuf::from("Cargo.toml")))
        );
    }

    #[rstest::rstest]
    #[case(r#"When the command "ls src/" is run on this machine"#, true)]
    #[case(r#"When the command "cat ./src/*/*.rs *" is run on this machine"#, true)]
    #[case::in_rust(r#"Then our linter accepts "src""#, true)]
    #[case::a_word_of_the_sentence("Then our src is tidy", false)]
    fn a_folder_is_found(#[case] step: &str, #[case] is_named: bool) {
        let case = crate::scenario::case::Case::sample("a", &[]).with_steps(&[step]);
        let folders = BTreeSet::from_iter(folders_of_step(&case.scenario.steps[0], Path::new("")));
        assert_eq!(folders, BTreeSet::from_iter(is_named.then(|| PathBuf::from("src"))));
    }

    proptest::proptest! {
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn a_path_from_the_root_is_found_however_it_is_quoted(
            path in "[a-zé]{1,5}(/[a-z.]{1,5})?",
            form in proptest::sample::select(&["sh $REPOSITORY_ROOT/§; ls", "cat \"${REPOSITORY_ROOT}/§\"", "\"$REPOSITORY_ROOT\"/§ -v"][..]),
        ) {
            let text = form.replace('§', &path);
            assert_eq!(paths_from_root(&text).collect::<Vec<_>>(), [path.as_str()]);
        }

        #[test]
        fn a_file_of_a_command_is_found_wherever_it_stands(
            path in "([a-zé]{1,5}/)?[a-z]{1,5}[.]yml",
            form in proptest::sample::select(&["play §", "play ./§; ls", "play --file=§", "play -e @../§|cat", r#"play \"$PWD\"/§"#, "play <${A}/§"][..]),
        ) {
            let step = format!("When the command \"{}\" is run on this machine 2 times", form.replace('§', &path));
            let case = crate::scenario::case::Case::sample("a", &[]).with_steps(&[&step]);
            let paths: Vec<_> = case.scenario.steps.arguments(Property::RunsLocalCommand).flat_map(paths_of_command).collect();
            assert!(paths.contains(&PathBuf::from(path)) && !paths.contains(&PathBuf::from("run")), "{paths:?}");
        }
    }
}
