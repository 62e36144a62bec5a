//! Finds the files and folders of the repository that the Gherkin steps of a system refer to.
//!
//! A step can name a path in a file parameter, after `$REPOSITORY_ROOT` in a script, or as a word
//! of a command.

use crate::steps::phrase::files_read_by;
use cucumber::gherkin::Step;
use redis_conformance_manifest::paths_of_command;
use redis_conformance_plan::{
    config_file::Config,
    spec::{Document, Property, has_step_function},
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// Returns the files that the steps of a system refer to. They may not exist.
pub fn named_files(config: &Config, system: &str) -> Vec<PathBuf> {
    named_paths(config, system, files_of_step)
}

/// Returns the folders that the steps of a system refer to. A step may read any file in them.
pub fn named_folders(config: &Config, system: &str) -> BTreeSet<PathBuf> {
    named_paths(config, system, folders_of_step).into_iter().collect()
}

/// Collects the paths of every step. Empty unless the config file lists features for the
/// system.
fn named_paths(
    config: &Config,
    system: &str,
    paths_of_step: fn(&Step, &Path) -> Vec<PathBuf>,
) -> Vec<PathBuf> {
    let Some(system) = config.systems.own.get(system) else { return Vec::new() };

    // Broken features are ignored here, because a run reports them.
    let (documents, _remarks) =
        Document::read_all_with_remarks(&system.features, &config.root_of_paths)
            .unwrap_or_default();

    let root = config.repository_root();
    documents
        .iter()
        .flat_map(|document| &document.guarantees)
        .flat_map(|guarantee| &guarantee.scenarios)
        .flat_map(|scenario| &scenario.steps)
        .flat_map(|step| paths_of_step(step, &root))
        .collect()
}

/// Returns the files that a step declares, that follow `$REPOSITORY_ROOT`, or that its command
/// names.
fn files_of_step(step: &Step, root: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> =
        files_read_by(step).into_iter().map(|name| root.join(name)).collect();
    files.extend(root_relative_paths(step).map(|path| root.join(path)));

    // A step that the user has written in Rust does not declare its files. Like a command, it may
    // read any file that its text names.
    let is_built_in_step = has_step_function(step);
    let command = if Property::RunsDocString.applies_to(step) {
        step.docstring.as_deref()
    } else if is_built_in_step {
        Property::RunsLocalCommand.first_argument(step)
    } else {
        Some(step.value.as_str())
    };
    if let Some(command) = command {
        let candidates = paths_of_command(command).into_iter().map(|path| root.join(path));
        files.extend(candidates.filter(|path| path.is_file()));
    }
    files
}

/// Returns the existing folders that a step names, directly or as the start of a glob pattern.
fn folders_of_step(step: &Step, root: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = root_relative_paths(step).map(PathBuf::from).collect();

    let is_custom_step = !has_step_function(step);
    if is_custom_step {
        let quoted_arguments = step.value.split('"').skip(1).step_by(2);
        paths.extend(quoted_arguments.flat_map(paths_of_command));
    }
    if let Some(command) = Property::RunsLocalCommand.first_argument(step) {
        paths.extend(paths_of_command(command));
    }

    paths
        .iter()
        .map(|path| root.join(before_wildcard(path)))
        .filter(|folder| folder != root && folder.is_dir())
        .collect()
}

/// Returns the components of a glob pattern before the first one with a wildcard.
fn before_wildcard(pattern: &Path) -> PathBuf {
    pattern.iter().take_while(|part| !part.to_string_lossy().contains(['*', '?', '['])).collect()
}

/// Returns the paths after `$REPOSITORY_ROOT/` in the doc string and the text of a step.
fn root_relative_paths(step: &Step) -> impl Iterator<Item = &str> {
    step.docstring.iter().chain([&step.value]).flat_map(|text| paths_from_root(text))
}

/// Returns the paths after `$REPOSITORY_ROOT/` in shell code, however the variable is quoted.
fn paths_from_root(text: &str) -> impl Iterator<Item = &str> {
    let ends_path = |letter: char| letter.is_whitespace() || "\"';|&)<>".contains(letter);
    text.split("REPOSITORY_ROOT")
        .skip(1)
        .filter_map(|rest| rest.trim_start_matches(['}', '"']).strip_prefix('/'))
        .filter_map(move |rest| rest.split(ends_path).next())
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
        let case = crate::case::Case::sample("a", &[]).with_steps(&[step]);
        assert_eq!(
            files_of_step(&case.scenario.steps[0], Path::new("")),
            Vec::from_iter(is_named.then(|| PathBuf::from("Cargo.toml")))
        );
    }

    #[rstest::rstest]
    #[case(r#"When the command "ls src/" is run on this machine"#, true)]
    #[case(r#"When the command "cat ./src/*/*.rs *" is run on this machine"#, true)]
    #[case::in_rust(r#"Then our linter accepts "src""#, true)]
    #[case::a_word_of_the_sentence("Then our src is tidy", false)]
    fn a_folder_is_found(#[case] step: &str, #[case] is_named: bool) {
        let case = crate::case::Case::sample("a", &[]).with_steps(&[step]);
        let folders = BTreeSet::from_iter(folders_of_step(&case.scenario.steps[0], Path::new("")));
        assert_eq!(folders, BTreeSet::from_iter(is_named.then(|| PathBuf::from("src"))));
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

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
            let case = crate::case::Case::sample("a", &[]).with_steps(&[&step]);
            let paths: Vec<_> = case.scenario.steps.arguments(Property::RunsLocalCommand).flat_map(paths_of_command).collect();
            assert!(paths.contains(&PathBuf::from(path)) && !paths.contains(&PathBuf::from("run")), "{paths:?}");
        }
    }
}
