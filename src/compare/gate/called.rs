//! Finds the files of a repository that shell commands may use, directly or through the scripts
//! that they call.
//!
//! Commands can change their folder, so a path matches by its end. A variable matches any name.

use super::{
    recipes::{self, Recipe},
    shell_words,
};
use crate::base::glob::Glob;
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
const MODULES_OF_FOLDERS: [&str; 3] = ["__init__", "__main__", "index"];
const IMPORTS: [&str; 5] = ["import", "from", "require", "require_relative", "-m"];
/// Commands that take folders of scripts.
const FOLDER_RUNNERS: [&str; 2] = ["run-parts", "find"];
/// Commands that run a file which their arguments need not name.
const INTERPRETERS: [&str; 9] =
    ["sh", "bash", "source", ".", "eval", "xargs", "python", "python3", "node"];

/// What some commands use.
#[derive(Default)]
pub(super) struct Used {
    /// The scripts, each with the part of its text that may run.
    pub(super) scripts: BTreeMap<PathBuf, String>,
    /// The other files that are named.
    pub(super) data: BTreeSet<PathBuf>,
    /// The folders that `kubectl` may apply.
    pub(super) applied: BTreeSet<PathBuf>,
    /// If the commands call any script, the shell scripts to which no name leads. A computed one
    /// might.
    pub(super) unnamed_scripts: BTreeSet<PathBuf>,
}

/// What the `commands` use among `files`, if they start in one of the `folders`.
pub(super) fn used_by(commands: &[&str], folders: &[PathBuf], mut files: Vec<PathBuf>) -> Used {
    let mut named = Mentions { folders: folders.iter().cloned().collect(), ..Mentions::default() };
    for command in commands {
        named.read(command);
    }
    let all_folders: BTreeSet<PathBuf> =
        files.iter().filter_map(|file| file.parent().map(Path::to_owned)).collect();

    let mut used = Used::default();
    let mut waiting: Vec<(PathBuf, Recipe)> = Vec::new();
    loop {
        for file in files.extract_if(.., |file| named.leads_to(file)) {
            if is_script(&file) {
                let text =
                    String::from_utf8_lossy(&fs::read(&file).unwrap_or_default()).into_owned();
                waiting.extend(
                    recipes::of_file(&file, &text).into_iter().map(|recipe| (file.clone(), recipe)),
                );
            } else {
                used.data.insert(file);
            }
        }
        let running: Vec<_> =
            waiting.extract_if(.., |(_, recipe)| recipe.runs_for(&named.targets)).collect();
        if running.is_empty() {
            break;
        }

        for (file, recipe) in running {
            named.read(&recipe.text);
            named.targets.extend(recipe.prerequisites);
            named.folders.extend(file.parent().map(Path::to_owned));
            used.scripts.entry(file).or_default().push_str(&recipe.text);
        }
    }

    used.applied = all_folders.into_iter().filter(|folder| named.applies(folder)).collect();
    if named.calls_a_script || !used.scripts.is_empty() {
        used.unnamed_scripts = files.into_iter().filter(|file| is_shell_script(file)).collect();
    }
    used
}

/// What the commands that were read so far name.
#[derive(Default)]
struct Mentions {
    /// Where they start, and where the called scripts are.
    folders: BTreeSet<PathBuf>,
    /// Each word as the end of a path.
    paths: BTreeSet<PathBuf>,
    patterns: BTreeMap<PathBuf, Pattern>,
    modules: BTreeSet<PathBuf>,
    /// The targets of task runners, which may have wildcards.
    targets: BTreeSet<String>,
    /// The arguments of `-k` and `-f`.
    applied: BTreeSet<PathBuf>,
    calls_a_script: bool,
}

impl Mentions {
    fn read(&mut self, text: &str) {
        for command in shell_words::commands(text) {
            self.read_command(&command.iter().map(String::as_str).collect::<Vec<_>>());
        }
    }

    fn read_command(&mut self, words: &[&str]) {
        self.calls_a_script |= shell_words::program(words).is_some_and(runs_a_file);
        self.targets.extend(recipes::targets_of_command(words));

        for word in words {
            self.add_path(word);
        }
        for folder in words.iter().skip_while(|word| !FOLDER_RUNNERS.contains(word)).skip(1) {
            self.add_path(&format!("{}/*", folder.trim_end_matches('/')));
        }
        let imported: Vec<String> = words
            .iter()
            .skip_while(|word| !IMPORTS.contains(word))
            .skip(1)
            .map(|word| word.replace('.', "/"))
            .collect();
        for module in &imported {
            // `from store import keys` may mean `store/keys.py`.
            self.modules
                .extend([end_of_path(module), end_of_path(&format!("{}/{module}", imported[0]))]);
        }
        for pair in words.windows(2).filter(|pair| ["-k", "-f"].contains(&pair[0])) {
            self.applied.insert(end_of_path(pair[1]));
        }
    }

    fn add_path(&mut self, word: &str) {
        let path = end_of_path(word);
        let text = path.to_string_lossy().into_owned();
        // An absolute path is one of a pod or of the machine.
        if word.starts_with('/') || !text.contains(char::is_alphanumeric) {
            return;
        }
        if !text.contains(['*', '?']) {
            self.paths.insert(path);
        } else if word.contains(['/', '.']) {
            self.patterns.entry(path).or_insert_with(|| Pattern::of(&text));
        }
    }

    fn leads_to(&self, file: &Path) -> bool {
        let has_runner =
            recipes::runners_of(file).iter().any(|runner| self.paths.contains(Path::new(runner)));
        let mut lengths: Vec<usize> =
            ends_in(&self.paths, file).chain(has_runner.then_some(1)).collect();
        lengths.extend(
            self.patterns
                .values()
                .filter(|pattern| pattern.matches(file))
                .map(|pattern| pattern.parts),
        );
        if self.is_meant(file, &lengths) {
            return true;
        }

        if !has_extension(file, &MODULE_EXTENSIONS) {
            return false;
        }
        let is_of_folder = file
            .file_stem()
            .is_some_and(|stem| MODULES_OF_FOLDERS.iter().any(|known| stem == *known));
        let module = if is_of_folder { file.with_file_name("") } else { file.with_extension("") };
        let lengths: Vec<usize> = ends_in(&self.modules, &module).collect();
        // A package may be installed from any folder, but `import redis` means no `app/redis.py`.
        lengths.iter().any(|length| *length > 1) || self.is_meant(&module, &lengths)
    }

    fn applies(&self, folder: &Path) -> bool {
        let lengths: Vec<usize> = ends_in(&self.applied, folder).collect();
        // A variable may hand on a kustomization.
        let is_in_a_word = ends_in(&self.paths, folder).any(|length| length > 1);
        self.is_meant(folder, &lengths)
            || is_in_a_word && folder.join("kustomization.yaml").is_file()
    }

    /// Whether an end of one of these lengths begins where the commands can be. `pod/$NAME` means
    /// no file of `src/pod`.
    fn is_meant(&self, path: &Path, lengths: &[usize]) -> bool {
        lengths
            .iter()
            .filter_map(|length| path.ancestors().nth(*length))
            .any(|start| self.may_be_in(start))
    }

    fn may_be_in(&self, folder: &Path) -> bool {
        let is_above_a_script = self.folders.iter().any(|known| known.starts_with(folder));
        is_above_a_script || ends_in(&self.paths, folder).next().is_some()
    }
}

/// The end of a path with wildcards.
struct Pattern {
    glob: Glob,
    parts: usize,
    /// Its longest piece without one, which is much faster to look for.
    literal: String,
}

impl Pattern {
    fn of(text: &str) -> Self {
        let literal = text.split(['*', '?']).max_by_key(|piece| piece.len()).unwrap_or_default();
        Self {
            glob: Glob::shell(text),
            parts: text.split('/').count(),
            literal: literal.to_owned(),
        }
    }

    fn matches(&self, file: &Path) -> bool {
        if !file.to_string_lossy().contains(&self.literal) {
            return false;
        }
        let end: PathBuf =
            file.iter().skip(file.iter().count().saturating_sub(self.parts)).collect();
        self.glob.matches(&end.to_string_lossy())
    }
}

/// Whether a script may run whose name is not in the text.
fn runs_a_file(program: &str) -> bool {
    let name = program.rsplit('/').next().unwrap_or(program);
    program.contains('*') || INTERPRETERS.iter().chain(&FOLDER_RUNNERS).any(|known| *known == name)
}

/// The part behind the last `..`, `.` or variable that stands for folders.
fn end_of_path(word: &str) -> PathBuf {
    let mut parts = word.trim_end_matches('/').rsplit('/');
    let name = parts.next();
    let folders: Vec<&str> = parts.take_while(|part| !matches!(*part, "" | "." | "..")).collect();
    folders.into_iter().rev().skip_while(|part| *part == "*").chain(name).collect()
}

/// The number of names in each end of `path` that is among `ends`.
fn ends_in<'a>(ends: &'a BTreeSet<PathBuf>, path: &'a Path) -> impl Iterator<Item = usize> {
    let starts = path.ancestors().skip(1).filter_map(|start| path.strip_prefix(start).ok());
    starts.zip(1..).filter(|(end, _)| ends.contains(*end)).map(|(_, length)| length)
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

/// Only a file without an extension is opened.
fn is_shell_script(file: &Path) -> bool {
    has_extension(file, &SHELL_EXTENSIONS) || file.extension().is_none() && has_shebang(file)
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
        select: fn(Used) -> BTreeSet<PathBuf>,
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
            used(command, &files, |used| used.data.into_iter().chain(used.applied).collect()),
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
        #![proptest_config(crate::seeded(32))]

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
