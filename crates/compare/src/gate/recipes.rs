//! Splits the file of a task runner, such as a `Makefile`, into recipes: the parts that its targets
//! run.
//!
//! From these, `gate` learns which files a scenario's shell step such as `make restore` may use.
//! The parsing is rough, and serves `make`, `just`, Task and `package.json` alike.

use super::shell_words;
use redis_conformance_base::glob::Glob;
use regex::Regex;
use std::{collections::BTreeSet, path::Path, sync::LazyLock};

/// The target that runs if a command names none.
const DEFAULT_TARGET: &str = "default";
/// The index of the recipe that holds the text that applies to every target.
const SHARED_RECIPE: usize = 0;
/// The top-level keys of a Taskfile that apply to every task.
const SHARED_KEYS: [&str; 4] = ["vars", "env", "dotenv", "includes"];

/// The task runners. Each pair has the names of the programs, and the lower-case names of the files
/// that they read.
const RUNNERS: [(&[&str], &[&str]); 4] = [
    (&["make"], &["makefile", "gnumakefile"]),
    (&["just"], &["justfile", ".justfile"]),
    (&["task"], &["taskfile.yml", "taskfile.yaml"]),
    (&["npm", "yarn", "pnpm"], &["package.json"]),
];

/// Options of the runners that take a value.
const OPTIONS_WITH_VALUE: [&str; 8] =
    ["-C", "-f", "-d", "-t", "--directory", "--file", "--dir", "--prefix"];
/// Variables that affect every target, even if none refers to them.
const IMPLICIT_VARIABLES: [&str; 3] = ["SHELL", "PATH", "MAKEFLAGS"];

/// `NAME = …`, `NAME := …` and the like. Group 1 is an optional `export`, group 2 the name.
static ASSIGNMENT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(export\s+)?([\w.]+)\s*[:?+!]*=").expect("a constant expression")
});
/// `$(NAME)`, `${NAME}`, `{{name}}` or `export NAME`.
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?:\$[({]?|\{\{ *|export +)(\w+)").expect("a constant expression")
});

/// The text of one target or variable. A variable is treated as a target with the name `=NAME`, so
/// that a recipe can list it among its prerequisites.
#[derive(Default)]
pub(super) struct Recipe {
    /// The names of the recipe. Empty if it runs for any target.
    targets: Vec<String>,
    /// The words that may be other targets, and the variables that it uses.
    pub(super) prerequisites: Vec<String>,
    pub(super) text: String,
}

impl Recipe {
    /// Whether the recipe may run if a command asks for these targets.
    pub(super) fn runs_for(&self, requested: &BTreeSet<String>) -> bool {
        self.targets.is_empty() || self.targets.iter().any(|target| is_requested(target, requested))
    }
}

fn is_requested(target: &str, requested: &BTreeSet<String>) -> bool {
    // A pattern rule, or a name with a variable, may match anything.
    if target.contains(['%', '$']) || requested.contains(target) {
        return true;
    }

    // npm also runs `prerestore` and `postrestore`.
    let hooked_script = target.strip_prefix("pre").or(target.strip_prefix("post"));
    if hooked_script.is_some_and(|hooked_script| requested.contains(hooked_script)) {
        return true;
    }

    requested.iter().any(|word| selects_target(word, target))
}

/// Whether a word names the target with a namespace, or matches it with a `*`.
fn selects_target(word: &str, target: &str) -> bool {
    // If a Taskfile is included as `db`, the word `db:restore` selects its task `restore`.
    let is_namespaced = word.strip_suffix(target).is_some_and(|start| start.ends_with(':'));
    is_namespaced || (word.contains('*') && Glob::stars(word).matches(target))
}

fn name_in_lower_case(file: &Path) -> String {
    file.file_name().unwrap_or_default().to_string_lossy().to_lowercase()
}

/// Returns the programs that read this file by default, such as `make` for a `Makefile`.
pub(super) fn runners_of(file: &Path) -> &'static [&'static str] {
    let name = name_in_lower_case(file);
    RUNNERS
        .iter()
        .find(|(_, files)| files.contains(&name.as_str()))
        .map_or(&[], |(runners, _)| runners)
}

/// Whether the name is that of a task runner's file, or of a file that one includes.
pub(super) fn has_recipes(file: &Path) -> bool {
    let name = name_in_lower_case(file);
    let is_included = name.starts_with("makefile.")
        || name.starts_with("taskfile.")
        || file.extension().is_some_and(|extension| extension == "mk");
    is_included || !runners_of(file).is_empty()
}

/// Returns the words that may be targets. Empty unless the command starts a task runner.
///
/// The words come from [`shell_words`], which splits `NAME=value` into `NAME=` and `value`, and
/// replaces a shell variable with `*`.
pub(super) fn targets_of_command(words: &[&str]) -> Vec<String> {
    let is_runner = |word: &&str| RUNNERS.iter().any(|(runners, _)| runners.contains(word));
    let Some(start) = words.iter().position(is_runner) else { return Vec::new() };

    let mut targets = Vec::new();
    for pair in words[start..].windows(2) {
        let previous = pair[0];
        let word = pair[1];
        let is_value = previous.ends_with('=') || OPTIONS_WITH_VALUE.contains(&previous);
        let is_option = word.starts_with('-') || word.ends_with('=');
        // In `just restore $FILE`, the variable is more likely an argument than a second target.
        // In `npm run $SCRIPT`, it is the target, because `run` is only a subcommand.
        let is_argument = word == "*" && targets.iter().any(|target| target != "run");
        if !is_value && !is_option && !is_argument {
            targets.push(word.to_owned());
        }
    }

    if targets.is_empty() {
        targets.push(DEFAULT_TARGET.to_owned());
    }
    targets
}

/// Splits a file into recipes.
///
/// The first recipe holds the text that applies to every target. A plain script has only that one.
pub(super) fn split_file(file: &Path, text: &str) -> Vec<Recipe> {
    if !has_recipes(file) {
        return vec![Recipe { text: text.to_owned(), ..Recipe::default() }];
    }

    let is_json_or_yaml = file
        .extension()
        .is_some_and(|extension| extension == "json" || extension == "yml" || extension == "yaml");
    // Without a target on the command line, `make` and `just` run the first one of the file.
    let first_target_is_default = !is_json_or_yaml && !text.contains(".DEFAULT_GOAL");
    let lines: Vec<&str> = text
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'))
        .collect();
    let mut recipes = parse_recipes(&lines, is_json_or_yaml, first_target_is_default);

    // Any command can read an exported variable. So if all are exported, the shared recipe depends
    // on `=*`, a pattern that matches the recipe `=NAME` of every variable.
    if lines.iter().any(|line| exports_all_variables(line)) {
        recipes[SHARED_RECIPE].prerequisites.push("=*".to_owned());
    }

    // A recipe that uses `$(NAME)` depends on the recipe `=NAME`.
    for recipe in &mut recipes {
        for reference in REFERENCE.captures_iter(&recipe.text) {
            recipe.prerequisites.push(format!("={}", &reference[1]));
        }
    }
    recipes
}

/// Returns the shared recipe, and then one for each variable and target.
fn parse_recipes(
    lines: &[&str],
    is_json_or_yaml: bool,
    first_target_is_default: bool,
) -> Vec<Recipe> {
    let mut recipes = vec![Recipe::default()];
    let mut next_target_is_default = first_target_is_default;
    for (index, line) in lines.iter().enumerate() {
        // In a Makefile or justfile, an indented line is part of the body of the line above. In
        // JSON and YAML, a target may begin at any indentation.
        if !is_json_or_yaml && indent(line) > 0 {
            continue;
        }

        let indented = lines[index + 1..].iter().take_while(|next| indent(next) > indent(line));
        let body: String = indented.flat_map(|line| [*line, "\n"]).collect();
        if let Some(recipe) = parse_variable(line, &body) {
            recipes.push(recipe);
            continue;
        }

        match split_header(line) {
            // Special targets of `make`, such as `.PHONY`, run nothing.
            Some((targets, _)) if targets.starts_with('.') => {}
            Some((targets, rest)) if !SHARED_KEYS.contains(&targets) => {
                let mut recipe = parse_target(targets, rest, &body, is_json_or_yaml);
                if next_target_is_default {
                    recipe.targets.push(DEFAULT_TARGET.to_owned());
                    next_target_is_default = false;
                }
                recipes.push(recipe);
            }
            // A line such as `- backup.sh` is in the body of the key above it already.
            None if is_json_or_yaml => {}
            // A shared key such as `vars:`, or a line such as `include common.mk`.
            _ => recipes[SHARED_RECIPE].text.extend([*line, "\n", body.as_str()]),
        }
    }
    recipes
}

fn exports_all_variables(line: &str) -> bool {
    line.trim() == "export" || line.starts_with(".EXPORT_ALL") || line.starts_with("set export")
}

/// Parses an assignment. Returns `None` if the line is not an assignment, or if the variable
/// affects every target.
fn parse_variable(line: &str, body: &str) -> Option<Recipe> {
    let assignment = ASSIGNMENT.captures(line)?;
    let name = &assignment[2];
    let text = format!("{line}\n{body}");
    // `.DEFAULT_GOAL := restore` acts like a default target that depends on `restore`.
    if name == ".DEFAULT_GOAL" {
        let value = &line[assignment[0].len()..];
        return Some(Recipe {
            targets: vec![DEFAULT_TARGET.to_owned()],
            prerequisites: target_names(value),
            text,
        });
    }

    let is_exported = assignment.get(1).is_some();
    if is_exported || name.starts_with('.') || IMPLICIT_VARIABLES.contains(&name) {
        return None;
    }
    Some(Recipe { targets: vec![format!("={name}")], prerequisites: Vec::new(), text })
}

/// Parses a target from the two parts of its header and the indented lines below it.
fn parse_target(targets: &str, rest: &str, body: &str, is_json_or_yaml: bool) -> Recipe {
    let text = format!("{rest}\n{body}");
    // `make` and `just` list prerequisites after the colon. In JSON and YAML, other targets may be
    // named anywhere in the body, as under `deps:`.
    let may_name_targets = if is_json_or_yaml { text.as_str() } else { rest };
    let mut prerequisites = shell_words::commands(may_name_targets).concat();
    if is_json_or_yaml {
        // Each variable in the body has become a `*`, which would match every target.
        prerequisites.retain(|word| word != "*");
    }
    Recipe { targets: target_names(targets), prerequisites, text }
}

/// Splits the first line of a target into its names and the rest. Returns `None` for any other
/// line.
///
/// A name may contain colons itself. So this looks first for the end of a JSON key, as in
/// `"db:restore": …`, then for a colon with a space, and then for the last colon, as in
/// `db:restore:`.
fn split_header(line: &str) -> Option<(&str, &str)> {
    if ASSIGNMENT.is_match(line) {
        return None;
    }
    line.split_once("\":").or_else(|| line.split_once(": ")).or_else(|| line.rsplit_once(':'))
}

fn target_names(targets: &str) -> Vec<String> {
    targets
        .split_whitespace()
        .map(|target| target.trim_matches(['"', '\'', '@', ':']).to_owned())
        .collect()
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("Makefile", "A := a.sh\r\nlint: ; c.sh\r\nstop restore:\r\n\t$(A)\r\n\r\n\tb.sh\r\n")]
    #[case("justfile", "a := 'a.sh'\nlint:\n  c.sh\n@restore name='x':\n  {{a}}; b.sh\n")]
    #[case(
        "Taskfile.yml",
        "tasks:\n  lint:\n    cmds: [c.sh]\n  restore:\n    cmds:\n    - a.sh\n    - b.sh\n"
    )]
    #[case("Taskfile.yml", "vars: {A: a.sh}\ntasks:\n  lint: c.sh\n  restore: b.sh\n")]
    #[case("Makefile.ops", ".ONESHELL:\nA ?= x:a.sh\nrestore:\n\tb.sh ${A}\nlint:\n\tc.sh\n")]
    #[case("Makefile", "# c.sh\nexport A = a.sh\nUNUSED := $(shell c.sh)\nrestore:\n\tb.sh\n")]
    #[case(
        "package.json",
        "{\"main\": \"c.sh\",\n \"scripts\": {\n  \"prerestore\": \"a.sh\",\n  \"restore\": \
         \"b.sh\"\n }\n}"
    )]
    fn only_the_named_target_runs(#[case] file: &str, #[case] text: &str) {
        let recipes = split_file(Path::new(file), text);
        let mut asked = BTreeSet::from(["restore".to_owned()]);
        asked.extend(
            recipes
                .iter()
                .filter(|recipe| recipe.runs_for(&asked))
                .flat_map(|recipe| recipe.prerequisites.clone())
                .collect::<Vec<_>>(),
        );
        let text: String = recipes
            .into_iter()
            .filter(|recipe| recipe.runs_for(&asked))
            .map(|recipe| recipe.text)
            .collect();
        assert_eq!(
            ["a.sh", "b.sh", "c.sh"].map(|script| text.contains(script)),
            [true, true, false],
            "{text}"
        );
    }

    #[rstest::rstest]
    #[case("make -s -C * restore A= 1", &["restore"])]
    #[case("just restore *", &["restore"])]
    #[case("npm run *", &["run", "*"])]
    #[case("make -f Makefile.ops", &[DEFAULT_TARGET])]
    fn options_and_arguments_are_no_targets(#[case] command: &str, #[case] targets: &[&str]) {
        assert_eq!(targets_of_command(&command.split(' ').collect::<Vec<_>>()), targets);
    }
}
