//! Finds the calls of `kubectl` and `docker` in a shell script, and in the scripts that it names,
//! without running them.
//!
//! In a scenario, built-in tools replace both programs and support only some of their commands.
//! This scan lets a run report unsupported calls before it starts a scenario.

use super::{
    script_file::read_shell_script,
    tools::BuiltInTool,
    verbs::{has_variable_verb, refusal_by_docker, refusal_by_kubectl},
};
use redis_conformance_shell::written_commands;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// Programs that run the command in their arguments, besides the wrappers that any script has.
const LAUNCHERS: [&str; 3] = ["command", "watch", "xargs"];
const SHELLS: [&str; 4] = ["sh", "bash", "source", "."];
/// Programs that run commands which are not in a shell script, so we cannot scan them.
const OPAQUE_RUNNERS: [&str; 8] =
    ["eval", "just", "make", "node", "npm", "python", "python3", "task"];

/// The problems that the text of a script shows in its calls.
#[derive(Default)]
pub struct ScriptCalls {
    /// One message for each call that a built-in tool would refuse.
    pub unsupported: Vec<String>,
    /// The questions that only running the script can answer. Each completes the sentence "cannot
    /// tell …".
    pub open_questions: Vec<String>,
}

impl ScriptCalls {
    /// Scans a script. Only files below its `working_dir` or below the repository's `root` are
    /// read.
    pub fn in_script(script: &str, root: &Path, working_dir: &Path) -> Self {
        let mut scanner = CallScanner {
            root,
            working_dir: Some(working_dir.into()),
            has_real_docker: false,
            scanned_files: BTreeSet::new(),
        };
        scanner.scan_script(script)
    }

    /// Scans a command that runs on this machine, in `root` and with the machine's own `docker`.
    pub fn on_this_machine(script: &str, root: &Path) -> Self {
        let mut scanner = CallScanner {
            root,
            working_dir: Some(root.into()),
            has_real_docker: true,
            scanned_files: BTreeSet::new(),
        };
        scanner.scan_script(script)
    }

    /// The result for one call. `refusal` is `None` if the call is supported.
    fn from_refusal(refusal: Option<String>) -> Self {
        Self { unsupported: Vec::from_iter(refusal), ..Self::default() }
    }

    /// The result for a call that leaves a question which only running the script can answer.
    fn from_open_question(question: String) -> Self {
        Self { open_questions: vec![question], ..Self::default() }
    }

    /// The result for a program whose commands we cannot read.
    fn for_opaque_program(program: &str) -> Self {
        Self::from_open_question(format!("how `{program}` calls kubectl, if it does"))
    }
}

/// Goes through the commands of a script, and follows it into the scripts that it calls.
struct CallScanner<'p> {
    root: &'p Path,
    /// The script's current directory, which `cd` changes. `None` if it is unknown.
    working_dir: Option<PathBuf>,
    /// Whether `docker` is the machine's own program, which supports every call.
    has_real_docker: bool,
    /// Each file is scanned only once, because scripts may call each other.
    scanned_files: BTreeSet<PathBuf>,
}

impl CallScanner<'_> {
    fn scan_script(&mut self, script: &str) -> ScriptCalls {
        let mut calls = ScriptCalls::default();
        for command in written_commands(script) {
            let words = command.call();
            let prefix_count = words.iter().take_while(|word| is_prefix(word)).count();
            if let [program, arguments @ ..] = &words[prefix_count..] {
                let command_calls = self.scan_command(program, arguments);
                calls.unsupported.extend(command_calls.unsupported);
                calls.open_questions.extend(command_calls.open_questions);
            }
        }
        calls
    }

    fn scan_command(&mut self, program: &str, arguments: &[String]) -> ScriptCalls {
        match program {
            // For example, `kubectl $ACTION pod/redis-0`.
            "kubectl" if has_variable_verb(arguments) => {
                ScriptCalls::from_open_question("which verb of kubectl a variable holds".into())
            }
            "kubectl" => ScriptCalls::from_refusal(refusal_by_kubectl(arguments)),
            "docker" if !self.has_real_docker => {
                ScriptCalls::from_refusal(refusal_by_docker(BuiltInTool::Docker, arguments))
            }
            "docker-compose" if !self.has_real_docker => {
                ScriptCalls::from_refusal(refusal_by_docker(BuiltInTool::Compose, arguments))
            }
            "cd" | "pushd" => {
                self.working_dir =
                    first_operand(arguments).and_then(|index| self.resolve(&arguments[index]));
                ScriptCalls::default()
            }
            _ => self.scan_other_program(program, arguments),
        }
    }

    /// Scans the script that a program runs, if it runs one.
    fn scan_other_program(&mut self, program: &str, arguments: &[String]) -> ScriptCalls {
        let file_name = program.rsplit('/').next().unwrap_or(program);
        let is_shell = SHELLS.contains(&file_name);

        if is_shell && let Some(index) = first_operand(arguments) {
            // After `-c` or `-ec`, the operand is the script itself and not a file.
            let is_inline = arguments[..index].iter().any(|flag| flag.ends_with('c'));
            let operand = &arguments[index];
            return if is_inline { self.scan_script(operand) } else { self.scan_file(operand) };
        }

        // A path such as `./restore.sh` may be a shell script that we can read.
        if program.contains('/') {
            return self.scan_file(program);
        }

        // We cannot see what is run by `cat script | sh`, by `$TOOL` or by `make`.
        if is_shell || program.starts_with('$') || OPAQUE_RUNNERS.contains(&program) {
            ScriptCalls::for_opaque_program(program)
        } else {
            ScriptCalls::default()
        }
    }

    fn scan_file(&mut self, name: &str) -> ScriptCalls {
        let Some(path) = self.resolve(name) else { return ScriptCalls::for_opaque_program(name) };
        let Some(text) = read_shell_script(&path) else {
            return ScriptCalls::for_opaque_program(name);
        };
        let is_first_visit = self.scanned_files.insert(path);
        if !is_first_visit {
            return ScriptCalls::default();
        }

        // A `cd` in the called script does not move its caller.
        let callers_dir = self.working_dir.clone();
        let mut calls = self.scan_script(&text);
        self.working_dir = callers_dir;

        // A script with subcommands or functions may serve other purposes too. The runbook may call
        // `ops.sh backup`, while the unsupported call is in `ops.sh deploy`. Such a call may never
        // be reached, so it is only an open question.
        let has_branches = text.lines().map(str::trim_start).any(opens_branch);
        for message in std::mem::take(&mut calls.unsupported) {
            if has_branches {
                calls.open_questions.push(format!("whether {name} comes to this call: {message}"));
            } else {
                calls.unsupported.push(format!("in {name}: {message}"));
            }
        }
        calls
    }

    /// Returns the canonical form of a path in the script. Returns `None` if the path does not
    /// exist, or is outside both the working directory and the repository.
    fn resolve(&self, name: &str) -> Option<PathBuf> {
        // A runbook names the repository's root with this variable.
        let below_root = ["$REPOSITORY_ROOT", "${REPOSITORY_ROOT}"]
            .iter()
            .find_map(|variable| name.strip_prefix(variable));
        let path = match below_root {
            Some(rest) => self.root.join(rest.trim_start_matches('/')),
            None => self.working_dir.as_ref()?.join(name),
        };
        let path = path.canonicalize().ok()?;

        let is_in_working_dir = self.working_dir.as_ref().is_some_and(|dir| is_below(&path, dir));
        if is_in_working_dir || is_below(&path, self.root) { Some(path) } else { None }
    }
}

fn is_below(canonical_path: &Path, folder: &Path) -> bool {
    folder.canonicalize().is_ok_and(|folder| canonical_path.starts_with(folder))
}

/// Returns the index of the first argument that is neither a flag nor the value in `-o pipefail`.
fn first_operand(arguments: &[String]) -> Option<usize> {
    arguments.iter().position(|word| !word.starts_with('-') && word != "pipefail")
}

/// Whether the word is a launcher or one of its options, as in `xargs -n 1 -I {} kubectl`.
fn is_prefix(word: &str) -> bool {
    LAUNCHERS.contains(&word)
        || word == "{}"
        || word.starts_with(|first: char| first == '-' || first.is_numeric())
}

/// Whether the line starts a function, a `case`, or an `if` that tests the first argument.
fn opens_branch(line: &str) -> bool {
    let tests_argument = line.starts_with("if ") && (line.contains("$1") || line.contains("${1"));
    let defines_function = line.contains("()") || line.starts_with("function ");
    tests_argument || defines_function || line.starts_with("case ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, sample::select};

    const LINES: [(&str, usize); 13] = [
        ("echo \"a $(kubectl top pod \"$(kubectl cordon b)\") `kubectl drain b`\"", 3),
        ("echo '$(kubectl top pod)' \"\\$(kubectl top pod) $((1 + 2)); kubectl top\"", 0),
        ("timeout 5 bash -ec 'kubectl drain b'", 1),
        ("kubectl -n $(echo a) drain b", 1),
        ("kubectl -n a \\\n  drain b", 1),
        ("a=$(kubectl top pod) && kubectl rollout undo sts/a", 2),
        ("if kubectl patch sts a --type json -p '[]'; then true; fi", 1),
        ("kubectl get pods -o custom-columns=A:.a | wc -l", 1),
        ("kubectl $VERB pods; kubectl get pods -o $FORM", 0),
        ("echo 'a; kubectl drain b' # don't; kubectl drain b", 0),
        ("cat <<'END'\nkubectl drain b\nEND", 0),
        ("kubectl exec a -- kubectl drain b", 0),
        ("kubectl delete pod $(kubectl get pods -o name) --now", 0),
    ];

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn each_unsupported_call_is_found_and_no_other(lines in vec(select(&LINES[..]), 0..5)) {
            let (texts, counts): (Vec<&str>, Vec<usize>) = lines.into_iter().unzip();
            assert_eq!(ScriptCalls::in_script(&texts.join("\n"), Path::new("."), Path::new(".")).unsupported.len(), counts.iter().sum::<usize>());
        }
    }
}
