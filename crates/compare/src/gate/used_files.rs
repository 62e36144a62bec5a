//! Finds the files of a repository that shell commands may use, directly or through the scripts
//! that they call. `gate` uses this to tell whether a change affects the shell steps of a scenario.
//!
//! The commands are only read, never run. They can change their folder, so a word matches a file by
//! the suffix of its path: `ops/a.sh` may mean `deploy/ops/a.sh`. A variable matches any name. A
//! recipe is a part of a file that runs as a whole, such as one target of a Makefile.

use super::{
    recipes::{self, Recipe},
    shell_words,
};
use redis_conformance_base::{glob::Glob, text};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::Read as _,
    path::{Path, PathBuf},
};

const SHELL_EXTENSIONS: [&str; 2] = ["sh", "bash"];
/// Files that a program can also import without their extension.
const MODULE_EXTENSIONS: [&str; 8] = ["py", "lua", "js", "mjs", "cjs", "ts", "rb", "pl"];
/// The files that run if their folder is imported.
const PACKAGE_ENTRY_POINTS: [&str; 3] = ["__init__", "__main__", "index"];
/// The keywords and flags that come before the name of a module.
const IMPORT_KEYWORDS: [&str; 5] = ["import", "from", "require", "require_relative", "-m"];
/// Commands that take folders of scripts.
const FOLDER_RUNNERS: [&str; 2] = ["run-parts", "find"];
/// Commands that run a file which their arguments need not name.
const INTERPRETERS: [&str; 9] =
    ["sh", "bash", "source", ".", "eval", "xargs", "python", "python3", "node"];

/// The files and folders that some commands may use.
#[derive(Default)]
pub(super) struct UsedFiles {
    /// The scripts, each with the part of its text that may run.
    pub(super) scripts: BTreeMap<PathBuf, String>,
    /// The other files that the commands name.
    pub(super) data: BTreeSet<PathBuf>,
    /// The folders that `kubectl` may apply.
    pub(super) applied_folders: BTreeSet<PathBuf>,
    /// The shell scripts that no command names, but that a computed name might lead to. Empty if
    /// the commands call no script at all.
    pub(super) unnamed_scripts: BTreeSet<PathBuf>,
}

/// A recipe of a file that the commands name, which is not yet known to run. A target of a Makefile
/// runs only if a command asks for it. A recipe without a target always runs.
struct PendingRecipe {
    file: PathBuf,
    recipe: Recipe,
}

/// Returns which of the files of the repository the `commands` may use, if they start in one of the
/// `folders`. `unmatched_files` begins as all files, and loses each one that is found to be used.
pub(super) fn used_by(
    commands: &[&str],
    folders: &[PathBuf],
    mut unmatched_files: Vec<PathBuf>,
) -> UsedFiles {
    let mut mentions =
        Mentions { folders: folders.iter().cloned().collect(), ..Mentions::default() };
    for command in commands {
        mentions.add_commands(&shell_words::commands(command));
    }
    let all_folders: BTreeSet<PathBuf> =
        unmatched_files.iter().filter_map(|file| file.parent().map(Path::to_owned)).collect();

    // A recipe that runs may name further files and targets, so repeat until no new recipe runs.
    let mut used = UsedFiles::default();
    let mut pending: Vec<PendingRecipe> = Vec::new();
    loop {
        for file in unmatched_files.extract_if(.., |file| mentions.may_use(file)) {
            if is_script(&file) {
                pending.extend(read_recipes(&file));
            } else {
                used.data.insert(file);
            }
        }

        let running: Vec<PendingRecipe> = pending
            .extract_if(.., |candidate| candidate.recipe.runs_for(&mentions.targets))
            .collect();
        if running.is_empty() {
            break;
        }

        for PendingRecipe { file, recipe } in running {
            mentions.add_commands(&if is_other_language(&file, &recipe.text) {
                shell_words::lines_of_code(&recipe.text)
            } else {
                shell_words::commands(&recipe.text)
            });
            mentions.targets.extend(recipe.prerequisites);
            mentions.folders.extend(file.parent().map(Path::to_owned));
            used.scripts.entry(file).or_default().push_str(&recipe.text);
        }
    }

    used.applied_folders =
        all_folders.into_iter().filter(|folder| mentions.may_apply(folder)).collect();
    if mentions.may_call_unnamed_script || !used.scripts.is_empty() {
        used.unnamed_scripts =
            unmatched_files.into_iter().filter(|file| is_shell_script(file)).collect();
    }
    used
}

fn read_recipes(file: &Path) -> Vec<PendingRecipe> {
    recipes::split_file(file, &text::read_searchable(file))
        .into_iter()
        .map(|recipe| PendingRecipe { file: file.to_owned(), recipe })
        .collect()
}

/// The paths, modules and targets that the commands have named so far.
#[derive(Default)]
struct Mentions {
    /// The folders in which the commands start, and those of the called scripts.
    folders: BTreeSet<PathBuf>,
    /// Each word without wildcards, as the suffix of a path. Any word may be a path, so this also
    /// has the names of commands, such as `make`.
    paths: BTreeSet<PathBuf>,
    /// Each word with wildcards that looks like a path.
    patterns: BTreeMap<PathBuf, PathPattern>,
    /// The imported modules, as suffixes of paths without an extension.
    modules: BTreeSet<PathBuf>,
    /// The targets of task runners, such as `restore` in `make restore`. They may have wildcards.
    targets: BTreeSet<String>,
    /// The arguments of `-k` and `-f`, as in `kubectl apply -k k8s/job`.
    applied: BTreeSet<PathBuf>,
    /// Whether a command may run a script whose name is not in the text.
    may_call_unnamed_script: bool,
}

impl Mentions {
    fn add_commands(&mut self, commands: &[Vec<String>]) {
        for command in commands {
            let words: Vec<&str> = command.iter().map(String::as_str).collect();
            self.add_command(&words);
        }
    }

    fn add_command(&mut self, words: &[&str]) {
        self.may_call_unnamed_script |= words.first().copied().is_some_and(may_run_unnamed_file);
        self.targets.extend(recipes::targets_of_command(words));

        for word in words {
            self.add_path(word);
        }
        for folder in words_after(words, &FOLDER_RUNNERS) {
            self.add_path(&format!("{}/*", folder.trim_end_matches('/')));
        }
        self.add_modules(words_after(words, &IMPORT_KEYWORDS));
        for pair in words.windows(2) {
            if let ["-k" | "-f", argument] = pair {
                self.applied.insert(path_suffix(argument));
            }
        }
    }

    fn add_path(&mut self, word: &str) {
        let path = path_suffix(word);
        let text = path.to_string_lossy().into_owned();
        // An absolute path is in a pod or on the machine, and not in the repository.
        let is_absolute = word.starts_with('/');
        // A word such as `*` or `*/*` would match every file.
        let has_name = text.contains(char::is_alphanumeric);
        if is_absolute || !has_name {
            return;
        }

        if !text.contains(['*', '?']) {
            self.paths.insert(path);
        } else if word.contains(['/', '.']) {
            // `ops/*` and `*.sh` look like paths, and a key pattern such as `job:*` does not.
            self.patterns.entry(path).or_insert_with(|| PathPattern::new(&text));
        }
    }

    /// Adds the words that follow an import keyword.
    fn add_modules(&mut self, words: &[&str]) {
        let modules: Vec<String> = words.iter().map(|word| word.replace('.', "/")).collect();
        let Some(package) = modules.first() else { return };
        for module in &modules {
            self.modules.insert(path_suffix(module));
            // `from store import keys` may mean `store/keys.py`.
            self.modules.insert(path_suffix(&format!("{package}/{module}")));
        }
    }

    fn may_use(&self, file: &Path) -> bool {
        self.may_name(file) || self.may_import(file)
    }

    /// Whether a command names the file by a path or a pattern, or starts its task runner.
    fn may_name(&self, file: &Path) -> bool {
        let mut matched_lengths = suffix_lengths(&self.paths, file);

        // The command `make` reads a `Makefile` without naming it. So it counts like the word
        // `Makefile`, which matches the last one of the components of the path.
        let runners = recipes::runners_of(file);
        if runners.iter().any(|runner| self.paths.contains(Path::new(runner))) {
            matched_lengths.push(1);
        }
        for pattern in self.patterns.values() {
            if pattern.matches(file) {
                matched_lengths.push(pattern.length);
            }
        }

        self.is_reachable(file, &matched_lengths)
    }

    fn may_import(&self, file: &Path) -> bool {
        if !has_extension(file, &MODULE_EXTENSIONS) {
            return false;
        }

        let stem = file.file_stem().unwrap_or_default();
        let is_entry_point = PACKAGE_ENTRY_POINTS.iter().any(|known| stem == *known);
        let module = if is_entry_point { file.with_file_name("") } else { file.with_extension("") };

        // A package may be installed from any folder, so `import store.keys` matches every
        // `store/keys.py`. A name of one part must also be in a folder in which the commands may
        // run, or else `import redis` would match `app/redis.py`.
        let lengths = suffix_lengths(&self.modules, &module);
        lengths.iter().any(|length| *length > 1) || self.is_reachable(&module, &lengths)
    }

    /// Whether `kubectl` may apply this folder.
    fn may_apply(&self, folder: &Path) -> bool {
        if self.is_reachable(folder, &suffix_lengths(&self.applied, folder)) {
            return true;
        }

        // The folder may reach `kubectl` through a variable: `O=k8s/job; kubectl apply -k "$O"`.
        // So a kustomization also counts if any word names it with at least two components.
        let is_mentioned = suffix_lengths(&self.paths, folder).iter().any(|length| *length > 1);
        is_mentioned && folder.join("kustomization.yaml").is_file()
    }

    /// Whether a word that matches the end of `path` can really lead to it. `lengths` has the
    /// number of components of each such word.
    ///
    /// For example, `ops/a.sh` has the length 2. It leads to `deploy/ops/a.sh` only if the commands
    /// may run in `deploy`. Without this check, `kubectl wait pod/$NAME` would match the files of
    /// `src/pod`.
    fn is_reachable(&self, path: &Path, lengths: &[usize]) -> bool {
        lengths
            .iter()
            .filter_map(|length| path.ancestors().nth(*length))
            .any(|start| self.may_run_in(start))
    }

    /// Whether the folder is at or above a known one, or a word names it, as in `cd ops`.
    fn may_run_in(&self, folder: &Path) -> bool {
        let is_at_or_above_known = self.folders.iter().any(|known| known.starts_with(folder));
        is_at_or_above_known || !suffix_lengths(&self.paths, folder).is_empty()
    }
}

/// The suffix of a path, with wildcards.
struct PathPattern {
    glob: Glob,
    /// The number of its components.
    length: usize,
    /// Its longest piece without a wildcard, which is much faster to search for than the glob.
    literal: String,
}

impl PathPattern {
    fn new(text: &str) -> Self {
        let literal = text.split(['*', '?']).max_by_key(|piece| piece.len()).unwrap_or_default();
        Self {
            glob: Glob::shell(text),
            length: text.split('/').count(),
            literal: literal.to_owned(),
        }
    }

    fn matches(&self, file: &Path) -> bool {
        if !file.to_string_lossy().contains(&self.literal) {
            return false;
        }

        let skipped = file.iter().count().saturating_sub(self.length);
        let suffix: PathBuf = file.iter().skip(skipped).collect();
        self.glob.matches(&suffix.to_string_lossy())
    }
}

/// Returns the words after the first of the `keywords`, or none if there is no keyword.
fn words_after<'w>(words: &'w [&'w str], keywords: &[&str]) -> &'w [&'w str] {
    match words.iter().position(|word| keywords.contains(word)) {
        Some(index) => &words[index + 1..],
        None => &[],
    }
}

/// Whether this program may run a script whose name is not in the text.
fn may_run_unnamed_file(program: &str) -> bool {
    let name = program.rsplit('/').next().unwrap_or(program);
    program.contains('*') || INTERPRETERS.contains(&name) || FOLDER_RUNNERS.contains(&name)
}

/// Returns the end of a path that does not depend on the current folder: the part after its last
/// `..` or `.`, without leading variables that stand for folders.
///
/// A variable has become a `*` in `word`. So both `../ops/a.sh` and `*/ops/a.sh` give `ops/a.sh`.
fn path_suffix(word: &str) -> PathBuf {
    let mut parts = word.trim_end_matches('/').rsplit('/');
    let name = parts.next();
    let folders: Vec<&str> = parts.take_while(|part| !matches!(*part, "" | "." | "..")).collect();
    folders.into_iter().rev().skip_while(|part| *part == "*").chain(name).collect()
}

/// Returns the number of components of each suffix of `path` that is among `suffixes`. For
/// `deploy/ops/a.sh` and the suffixes `a.sh` and `ops/a.sh`, these are 1 and 2.
fn suffix_lengths(suffixes: &BTreeSet<PathBuf>, path: &Path) -> Vec<usize> {
    let mut lengths = Vec::new();
    for (length, start) in path.ancestors().enumerate().skip(1) {
        if path.strip_prefix(start).is_ok_and(|suffix| suffixes.contains(suffix)) {
            lengths.push(length);
        }
    }
    lengths
}

fn has_extension(file: &Path, extensions: &[&str]) -> bool {
    file.extension().is_some_and(|extension| extensions.iter().any(|known| extension == *known))
}

fn is_script(file: &Path) -> bool {
    has_extension(file, &SHELL_EXTENSIONS)
        || has_extension(file, &MODULE_EXTENSIONS)
        || recipes::has_recipes(file)
        || has_shebang(file)
}

/// Whether a script is not in the language of a shell, by its extension or its `#!` line.
fn is_other_language(file: &Path, text: &str) -> bool {
    let interpreter = text.lines().next().filter(|line| line.starts_with("#!"));
    has_extension(file, &MODULE_EXTENSIONS) || interpreter.is_some_and(|line| !line.contains("sh"))
}

/// Whether the file is a shell script, judged by its extension. Only a file without an extension is
/// opened, to look for `#!`.
fn is_shell_script(file: &Path) -> bool {
    if file.extension().is_some() {
        has_extension(file, &SHELL_EXTENSIONS)
    } else {
        has_shebang(file)
    }
}

pub(super) fn has_shebang(file: &Path) -> bool {
    let mut start = [0; 2];
    let read = fs::File::open(file).and_then(|mut file| file.read_exact(&mut start));
    read.is_ok() && start == *b"#!"
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAKEFILE: &str = "TOOLS = ops\n.PHONY: lint restore\nlint:\n\tsh \
                            ops/lint.sh\n\nrestore: stop\n\t@$(TOOLS)/a.sh\nstop:\n\t./ops/b.sh\n";

    /// The files that `select` takes of those that the command uses.
    fn used(
        command: &str,
        files: &[(&str, &str)],
        select: fn(UsedFiles) -> BTreeSet<PathBuf>,
    ) -> Vec<String> {
        let top = tempfile::tempdir().unwrap();
        let mut paths = Vec::new();
        for (name, text) in files {
            let path = top.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, text).unwrap();
            paths.push(path);
        }
        let selected = select(used_by(&[command], &[top.path().to_owned()], paths));
        selected
            .iter()
            .map(|file| file.strip_prefix(top.path()).unwrap().display().to_string())
            .collect()
    }

    fn called(command: &str, files: &[(&str, &str)]) -> Vec<String> {
        used(command, files, |used| used.scripts.into_keys().collect())
    }

    #[rstest::rstest]
    #[case("cd ops && kubectl apply -f job.yaml", &["ops/job.yaml"])]
    #[case("D=ops; . \"$D/restore.env\"", &["ops/restore.env"])]
    #[case("for job in ops/*.yaml; do kubectl apply -f $job; done", &["ops/job.yaml"])]
    #[case("O=k8s/job; kubectl apply -k \"$O\"", &["k8s/job"])]
    #[case("test -s k8s; kubectl apply -f ops/ -f -", &["ops"])]
    #[case("cat job.yaml; kubectl wait job/$NAME", &[])]
    fn other_files_and_applied_folders_are_found(#[case] command: &str, #[case] expected: &[&str]) {
        let files =
            [("ops/job.yaml", ""), ("ops/restore.env", ""), ("k8s/job/kustomization.yaml", "")];
        assert_eq!(
            used(command, &files, |used| used
                .data
                .into_iter()
                .chain(used.applied_folders)
                .collect()),
            expected
        );
    }

    #[rstest::rstest]
    #[case("D=steps; for step in \"$D\"/*; do \"$step\"; done", &["steps/1"])]
    #[case("grep -E \"^$A|$B;$C\" notes", &[])]
    #[case("test \"$(cat next | sh)\" = 1", &["steps/1"])]
    #[case("A=1 sh \"$(cat next)\"", &["steps/1"])]
    #[case("A=$(kubectl exec redis-0 -- sh -c 'ls; sh a'); test -n \"$A\"", &[])]
    fn a_computed_name_may_be_any_shell_script(#[case] command: &str, #[case] expected: &[&str]) {
        let files = [("steps/1", "#!/bin/sh"), ("app/main.py", ""), ("LICENSE", "")];
        assert_eq!(used(command, &files, |used| used.unnamed_scripts), expected);
    }

    #[rstest::rstest]
    #[case::directly("sh \"$REPOSITORY_ROOT\"/ops/a.sh; ls", &["ops/a.sh"])]
    #[case::after_cd("cd ops && ./a.sh", &["ops/a.sh"])]
    #[case::through_a_script("sh ops/outer.sh", &["ops/a.sh", "ops/outer.sh"])]
    #[case::by_a_pattern("for step in steps/*; do sh $step; done", &["steps/1"])]
    #[case::by_a_variable("sh ops/${NAME}int.sh", &["ops/lint.sh"])]
    #[case::by_its_folder("run-parts --verbose steps", &["steps/1"])]
    #[case::by_a_default("sh \"${SCRIPT:-ops/a.sh}\"", &["ops/a.sh"])]
    #[case::by_braces("for step in ops/{a,b}.sh; do sh $step; done", &["ops/a.sh", "ops/b.sh", "ops/lint.sh", "ops/outer.sh"])]
    #[case::as_input("kubectl exec -i redis-0 -- sh <ops/a.sh", &["ops/a.sh"])]
    #[case::in_a_here_document("sh <<END\ncd ops\n./a.sh\nEND", &["ops/a.sh"])]
    #[case::as_input_of_a_loop("while read -r line; do $line; done <ops/a.sh", &["ops/a.sh"])]
    #[case::by_a_computed_target("make \"st$END\"; test lint", &["Makefile", "ops/b.sh"])]
    #[case::not_by_a_pattern_of_another_folder("sh \"$DIR\"/*.sh", &[])]
    #[case::not_by_a_command_of_a_pod("kubectl exec app -- python3 tools/restore.py", &[])]
    #[case::by_make("make restore", &["Makefile", "ops/a.sh", "ops/b.sh"])]
    #[case::by_the_first_target("make", &["Makefile", "ops/lint.sh"])]
    #[case::by_make_in_a_folder("make -C web stop", &["Makefile", "ops/b.sh", "web/Makefile"])]
    #[case::by_npm("npm run db:restore", &["ops/b.sh", "package.json"])]
    #[case::by_a_call_of_require("node -e \"require('./web/other')\"", &["web/other.py"])]
    #[case::by_an_import_from_a_package("python3 -c 'from tools.store import keys'", &["tools/store/keys.py"])]
    #[case::as_a_package("python3 -m jobs", &["jobs/__main__.py"])]
    #[case::by_an_included_task("task db:restore", &["Taskfile.yml", "db/Taskfile.yml", "ops/a.sh"])]
    #[case::by_the_default_goal("make -f goal.mk", &["Makefile", "goal.mk", "ops/b.sh", "ops/lint.sh"])]
    #[case::by_an_import("python3 tools/restore.py", &["tools/restore.py", "tools/store/keys.py"])]
    #[case::not_in_a_pod("kubectl exec redis-0 -- /ops/a.sh", &[])]
    #[case::not_in_a_comment("# sh ops/a.sh", &[])]
    #[case::not_by_a_plain_word("test -s \"$1\" && redis-cli keys '*'", &[])]
    fn a_script_is_found_however_it_is_called(#[case] command: &str, #[case] expected: &[&str]) {
        let files = [
            ("Makefile", MAKEFILE),
            ("web/Makefile", "build:\n\tsh ../ops/lint.sh\n"),
            (
                "package.json",
                "{\n  \"scripts\": {\n    \"lint\": \"ops/lint.sh\",\n    \"db:restore\": \"sh \
                 ops/b.sh\"\n  }\n}\n",
            ),
            ("Taskfile.yml", "includes: {db: ./db/Taskfile.yml}\n"),
            ("db/Taskfile.yml", "tasks:\n  restore: ops/a.sh\n"),
            ("goal.mk", ".DEFAULT_GOAL := b\na:\n\tops/a.sh\nb:\n\tops/b.sh\n"),
            ("jobs/__main__.py", ""),
            ("ops/a.sh", "true"),
            ("ops/b.sh", ""),
            ("ops/lint.sh", "true"),
            ("ops/outer.sh", ". \"$(dirname \"$0\")/a.sh\"\nsh outer.sh"),
            ("scripts/test", "#!/bin/sh"),
            ("steps/1", "#!/bin/sh"),
            ("steps/notes.txt", "sh ops/lint.sh"),
            ("tools/restore.py", "import other\nfrom store.keys import load"),
            ("tools/store/keys.py", ""),
            ("web/other.py", ""),
        ];
        assert_eq!(called(command, &files), expected);
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(32))]

        #[test]
        fn a_chain_of_scripts_is_followed_to_its_end(
            forms in proptest::collection::vec(
                proptest::sample::select(&["sh ops/§", ". ./§\r\n", "\"${0%/*}/§\" -v", "a=$(bash $D/§)", "exec `pwd`/§"][..]), 1..6),
        ) {
            let names: Vec<String> = (0..=forms.len()).map(|index| format!("ops/{index}.sh")).collect();
            let mut texts: Vec<String> = forms.iter().zip(1..).map(|(form, next)| form.replace('§', &format!("{next}.sh"))).collect();
            texts.push(String::new());
            let mut files: Vec<(&str, &str)> = names.iter().zip(&texts).map(|(name, text)| (name.as_str(), text.as_str())).collect();
            files.push(("ops/other.sh", ""));
            assert_eq!(called("sh ops/0.sh", &files), names);
        }
    }
}
