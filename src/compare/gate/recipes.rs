//! Splits the file of a task runner, such as a `Makefile`, into the parts that its targets run.

use super::shell_words;
use crate::base::glob::Glob;
use regex::Regex;
use std::{collections::BTreeSet, path::Path, sync::LazyLock};

/// The target that runs if a command names none.
const DEFAULT: &str = "default";
/// The keys of a Taskfile that count for each task.
const SHARED_KEYS: [&str; 4] = ["vars", "env", "dotenv", "includes"];

/// The programs that read a file of these names, which are in lower case.
const RUNNERS: [(&[&str], &[&str]); 4] = [
    (&["make"], &["makefile", "gnumakefile"]),
    (&["just"], &["justfile", ".justfile"]),
    (&["task"], &["taskfile.yml", "taskfile.yaml"]),
    (&["npm", "yarn", "pnpm"], &["package.json"]),
];

/// Options of the runners that take a value.
const OPTIONS_WITH_VALUE: [&str; 8] =
    ["-C", "-f", "-d", "-t", "--directory", "--file", "--dir", "--prefix"];
/// Variables that count without a reference.
const IMPLICIT_VARIABLES: [&str; 3] = ["SHELL", "PATH", "MAKEFLAGS"];

static ASSIGNMENT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(export\s+)?([\w.]+)\s*[:?+!]*=").expect("a constant expression")
});
/// `$(NAME)`, `${NAME}`, `{{name}}` or `export NAME`.
static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?:\$[({]?|\{\{ *|export +)(\w+)").expect("a constant expression")
});

/// A target, or a variable under the name `=NAME`.
#[derive(Default)]
pub(super) struct Recipe {
    /// Empty if it runs for any target.
    targets: Vec<String>,
    /// The words that may be other targets, and the variables that it uses.
    pub(super) prerequisites: Vec<String>,
    pub(super) text: String,
}

impl Recipe {
    pub(super) fn runs_for(&self, asked: &BTreeSet<String>) -> bool {
        self.targets.is_empty() || self.targets.iter().any(|target| is_asked(target, asked))
    }
}

fn is_asked(target: &str, asked: &BTreeSet<String>) -> bool {
    // npm also runs `prerestore` and `postrestore`.
    let of_hook = target.strip_prefix("pre").or(target.strip_prefix("post"));
    if target.contains(['%', '$'])
        || asked.contains(target)
        || of_hook.is_some_and(|target| asked.contains(target))
    {
        return true;
    }
    // A Taskfile that is included as `db` has the task `db:restore`.
    let is_included = asked
        .iter()
        .any(|word| word.strip_suffix(target).is_some_and(|start| start.ends_with(':')));
    is_included
        || asked
            .iter()
            .filter(|word| word.contains('*'))
            .any(|pattern| Glob::stars(pattern).matches(target))
}

fn name_in_lower_case(file: &Path) -> String {
    file.file_name().unwrap_or_default().to_string_lossy().to_lowercase()
}

pub(super) fn runners_of(file: &Path) -> &'static [&'static str] {
    let name = name_in_lower_case(file);
    RUNNERS
        .iter()
        .find(|(_, files)| files.contains(&name.as_str()))
        .map_or(&[], |(runners, _)| runners)
}

pub(super) fn has_recipes(file: &Path) -> bool {
    let name = name_in_lower_case(file);
    let is_included = name.starts_with("makefile.")
        || name.starts_with("taskfile.")
        || file.extension().is_some_and(|end| end == "mk");
    is_included || !runners_of(file).is_empty()
}

/// The words that may be targets, if the command starts a task runner.
pub(super) fn targets_of_command(words: &[&str]) -> Vec<String> {
    let is_runner = |word: &&str| RUNNERS.iter().any(|(runners, _)| runners.contains(word));
    let Some(start) = words.iter().position(is_runner) else { return Vec::new() };

    let mut targets = Vec::new();
    for pair in words[start..].windows(2) {
        let is_value = pair[0].ends_with('=') || OPTIONS_WITH_VALUE.contains(&pair[0]);
        let is_option = pair[1].starts_with('-') || pair[1].ends_with('=');
        // A variable after a target is more often its argument.
        let is_argument = pair[1] == "*" && targets.iter().any(|target| target != "run");
        if !is_value && !is_option && !is_argument {
            targets.push(pair[1].to_owned());
        }
    }
    if targets.is_empty() {
        targets.push(DEFAULT.to_owned());
    }
    targets
}

/// The first recipe has what counts for every target. A script has only that one.
pub(super) fn of_file(file: &Path, text: &str) -> Vec<Recipe> {
    if !has_recipes(file) {
        return vec![Recipe { text: text.to_owned(), ..Recipe::default() }];
    }

    let is_nested =
        file.extension().is_some_and(|end| end == "json" || end == "yml" || end == "yaml");
    let lines: Vec<&str> = text
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'))
        .collect();
    let mut recipes = vec![Recipe::default()];
    let mut has_default = is_nested || text.contains(".DEFAULT_GOAL");
    for (index, line) in lines.iter().enumerate().filter(|(_, line)| is_nested || indent(line) == 0)
    {
        let body = lines[index + 1..].iter().take_while(|next| indent(next) > indent(line));
        let body: String = body.flat_map(|line| [*line, "\n"]).collect();
        if let Some(recipe) = variable(line, &body) {
            recipes.push(recipe);
            continue;
        }
        match header(line) {
            // Special targets of `make`, such as `.PHONY`, run nothing.
            Some((targets, _)) if targets.starts_with('.') => {}
            Some((targets, rest)) if !SHARED_KEYS.contains(&targets) => {
                let mut recipe = target(targets, rest, &body, is_nested);
                if !std::mem::replace(&mut has_default, true) {
                    recipe.targets.push(DEFAULT.to_owned());
                }
                recipes.push(recipe);
            }
            None if is_nested => {}
            _ => recipes[0].text.extend([*line, "\n", body.as_str()]),
        }
    }

    let exports_all = lines.iter().any(|line| {
        line.trim() == "export" || line.starts_with(".EXPORT_ALL") || line.starts_with("set export")
    });
    if exports_all {
        recipes[0].prerequisites.push("=*".to_owned());
    }
    for recipe in &mut recipes {
        recipe
            .prerequisites
            .extend(REFERENCE.captures_iter(&recipe.text).map(|found| format!("={}", &found[1])));
    }
    recipes
}

/// `None` unless the line assigns a variable that counts only where it is used.
fn variable(line: &str, body: &str) -> Option<Recipe> {
    let found = ASSIGNMENT.captures(line)?;
    let name = &found[2];
    let text = format!("{line}\n{body}");
    if name == ".DEFAULT_GOAL" {
        return Some(Recipe {
            targets: vec![DEFAULT.to_owned()],
            prerequisites: names(&line[found[0].len()..]),
            text,
        });
    }
    let is_implicit =
        found.get(1).is_some() || name.starts_with('.') || IMPLICIT_VARIABLES.contains(&name);
    if is_implicit {
        return None;
    }
    Some(Recipe { targets: vec![format!("={name}")], prerequisites: Vec::new(), text })
}

fn target(targets: &str, rest: &str, body: &str, is_nested: bool) -> Recipe {
    let text = format!("{rest}\n{body}");
    let mut prerequisites = shell_words::commands(if is_nested { &text } else { rest }).concat();
    prerequisites.retain(|word| !is_nested || word != "*");
    Recipe { targets: names(targets), prerequisites, text }
}

/// The parts before and after the colon of a line that begins a target.
fn header(line: &str) -> Option<(&str, &str)> {
    if ASSIGNMENT.is_match(line) {
        return None;
    }
    line.split_once("\":").or_else(|| line.split_once(": ")).or_else(|| line.rsplit_once(':'))
}

fn names(targets: &str) -> Vec<String> {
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
        let recipes = of_file(Path::new(file), text);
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
    #[case("make -f Makefile.ops", &[DEFAULT])]
    fn options_and_arguments_are_no_targets(#[case] command: &str, #[case] targets: &[&str]) {
        assert_eq!(targets_of_command(&command.split(' ').collect::<Vec<_>>()), targets);
    }
}
