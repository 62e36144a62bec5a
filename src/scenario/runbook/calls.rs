//! Finds the calls of `kubectl` and `docker` in a script, and in the scripts that it names, without
//! running them.

use super::verbs::{has_variable_verb, refusal_by_docker, unsupported};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    str::Chars,
};

/// Words that may stand before the name of a program.
const PREFIXES: &str =
    "if then elif else while until do ! { {} time sudo exec env command nohup timeout watch xargs";
const SHELLS: [&str; 4] = ["sh", "bash", "source", "."];
/// They run commands that no shell script holds.
const RUNNERS: [&str; 8] = ["eval", "just", "make", "node", "npm", "python", "python3", "task"];
/// The most bytes of a script that is read.
const LONGEST: u64 = 1 << 20;
/// The most substitutions within each other that are read.
const DEEPEST: usize = 16;

/// What the text of a script shows about its calls.
#[derive(Default)]
pub(crate) struct Calls {
    /// One message for each call that a built-in tool would refuse.
    pub(crate) unsupported: Vec<String>,
    /// What only a run can tell. Each continues "cannot tell".
    pub(crate) unknown: Vec<String>,
}

impl Calls {
    /// `folder` is where the script runs, if that exists before the run. Only files below it or the
    /// repository's `root` are read.
    pub(crate) fn of(script: &str, root: &Path, folder: Option<&Path>) -> Self {
        Reader {
            root,
            folder: folder.map(Into::into),
            has_real_docker: false,
            read: BTreeSet::new(),
        }
        .script(script)
    }

    /// The same for a command on this machine, which runs in `root` with the machine's own
    /// `docker`.
    pub(crate) fn on_this_machine(script: &str, root: &Path) -> Self {
        Reader { root, folder: Some(root.into()), has_real_docker: true, read: BTreeSet::new() }
            .script(script)
    }

    fn of_unread(program: &str) -> Self {
        Self {
            unknown: vec![format!("how `{program}` calls kubectl, if it does")],
            ..Self::default()
        }
    }
}

struct Reader<'p> {
    root: &'p Path,
    folder: Option<PathBuf>,
    has_real_docker: bool,
    /// Scripts may call each other.
    read: BTreeSet<PathBuf>,
}

impl Reader<'_> {
    fn script(&mut self, script: &str) -> Calls {
        let mut all = Calls::default();
        for words in commands(&mut without_here_documents(script).chars(), None, 0)
            .iter()
            .filter_map(|command| shlex::split(command))
        {
            let skipped = words.iter().take_while(|word| is_prefix(word)).count();
            if let [program, arguments @ ..] = &words[skipped..] {
                let calls = self.command(program, arguments);
                all.unsupported.extend(calls.unsupported);
                all.unknown.extend(calls.unknown);
            }
        }
        all
    }

    fn command(&mut self, program: &str, arguments: &[String]) -> Calls {
        let is_shell = SHELLS.contains(&program.rsplit('/').next().unwrap_or(program));
        let operand =
            arguments.iter().position(|word| !word.starts_with('-') && word != "pipefail");
        match (program, operand) {
            ("kubectl", _) if has_variable_verb(arguments) => Calls {
                unknown: vec!["which verb of kubectl a variable holds".into()],
                ..Calls::default()
            },
            ("kubectl", _) => {
                Calls { unsupported: Vec::from_iter(unsupported(arguments)), ..Calls::default() }
            }
            ("docker" | "docker-compose", _) if !self.has_real_docker => Calls {
                unsupported: Vec::from_iter(refusal_by_docker(program != "docker", arguments)),
                ..Calls::default()
            },
            ("cd" | "pushd", _) => {
                self.folder = operand.and_then(|index| self.resolve(&arguments[index]));
                Calls::default()
            }
            (_, Some(index))
                if is_shell && arguments[..index].iter().any(|flag| flag.ends_with('c')) =>
            {
                self.script(&arguments[index])
            }
            (_, Some(index)) if is_shell => self.file(&arguments[index]),
            _ if program.contains('/') => self.file(program),
            _ if is_shell || program.starts_with('$') || RUNNERS.contains(&program) => {
                Calls::of_unread(program)
            }
            _ => Calls::default(),
        }
    }

    fn resolve(&self, name: &str) -> Option<PathBuf> {
        let below_root = ["$REPOSITORY_ROOT", "${REPOSITORY_ROOT}"]
            .iter()
            .find_map(|variable| name.strip_prefix(variable));
        let path = match below_root {
            Some(rest) => self.root.join(rest.trim_start_matches('/')),
            None => self.folder.as_ref()?.join(name),
        };
        let path = path.canonicalize().ok()?;
        let mut allowed = self
            .folder
            .as_deref()
            .into_iter()
            .chain([self.root])
            .filter_map(|folder| folder.canonicalize().ok());
        allowed.any(|folder| path.starts_with(folder)).then_some(path)
    }

    fn file(&mut self, name: &str) -> Calls {
        let Some(path) = self.resolve(name) else { return Calls::of_unread(name) };
        let Some(text) = shell_script(&path) else { return Calls::of_unread(name) };
        if !self.read.insert(path) {
            return Calls::default();
        }
        let folder = self.folder.clone();
        let mut calls = self.script(&text);
        self.folder = folder;
        // A script with subcommands or functions may serve other purposes too.
        let has_branches = text.lines().map(str::trim_start).any(opens_branch);
        for message in std::mem::take(&mut calls.unsupported) {
            if has_branches {
                calls.unknown.push(format!("whether {name} comes to this call: {message}"));
            } else {
                calls.unsupported.push(format!("in {name}: {message}"));
            }
        }
        calls
    }
}

/// A keyword, an assignment, or a program that starts another, with its flags and numbers.
fn is_prefix(word: &str) -> bool {
    PREFIXES.split(' ').any(|prefix| prefix == word)
        || word.contains('=')
        || word.starts_with(|first: char| first == '-' || first.is_numeric())
}

fn opens_branch(line: &str) -> bool {
    let tests_argument = line.starts_with("if ") && (line.contains("$1") || line.contains("${1"));
    tests_argument
        || line.contains("()")
        || ["case ", "function "].iter().any(|keyword| line.starts_with(keyword))
}

fn shell_script(path: &Path) -> Option<String> {
    path.metadata().ok().filter(|file| file.is_file() && file.len() <= LONGEST)?;
    let text = fs::read_to_string(path).ok()?;
    let interpreter = text.lines().next().filter(|line| line.starts_with("#!"));
    interpreter.is_none_or(|line| line.split(' ').any(|word| word.ends_with("sh"))).then_some(text)
}

fn without_here_documents(script: &str) -> String {
    let mut lines = script.lines();
    let mut kept = Vec::new();
    while let Some(line) = lines.next() {
        kept.push(line);
        let opening = line.split_once("<<").filter(|(_, rest)| !rest.starts_with('<'));
        if let Some(end) =
            opening.and_then(|(_, rest)| rest.trim_start_matches('-').split_whitespace().next())
        {
            lines.find(|line| line.trim() == end.trim_matches(['"', '\'']));
        }
    }
    kept.join("\n").replace("\\\n", " ")
}

/// The script cut at each operator outside quotes, without its comments, up to the `end` of a
/// substitution.
fn commands(letters: &mut Chars<'_>, end: Option<char>, depth: usize) -> Vec<String> {
    let mut all = Vec::new();
    let mut command = String::new();
    let mut quote = None;
    while let Some(letter) = letters.next() {
        let follows_dollar = command.ends_with('$') && !command.ends_with("\\$");
        match (letter, quote) {
            ('\\', None | Some('"')) => command.extend([letter].into_iter().chain(letters.next())),
            (_, None) if Some(letter) == end => break,
            ('(' | '`', None | Some('"'))
                if depth < DEEPEST && (letter == '`' || follows_dollar) =>
            {
                let is_arithmetic = letters.as_str().starts_with('(');
                let inner =
                    commands(letters, Some(if letter == '`' { '`' } else { ')' }), depth + 1);
                all.extend(inner.into_iter().filter(|_| !is_arithmetic));
                command.push_str(if letter == '`' { "$…" } else { "…" });
            }
            ('(', None) if depth < DEEPEST => {
                all.push(std::mem::take(&mut command));
                all.extend(commands(letters, Some(')'), depth + 1));
            }
            ('#', None) if command.is_empty() || command.ends_with(' ') => {
                letters.find(|letter| *letter == '\n');
                all.push(std::mem::take(&mut command));
            }
            ('\n' | ';' | '|' | '&' | '(' | ')' | '`', None) => {
                all.push(std::mem::take(&mut command));
            }
            ('"' | '\'', _) if quote.is_none_or(|open| open == letter) => {
                quote = quote.xor(Some(letter));
                command.push(letter);
            }
            _ => command.push(letter),
        }
    }
    all.push(command);
    all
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
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn each_unsupported_call_is_found_and_no_other(lines in vec(select(&LINES[..]), 0..5)) {
            let (texts, counts): (Vec<&str>, Vec<usize>) = lines.into_iter().unzip();
            assert_eq!(Calls::of(&texts.join("\n"), Path::new("."), None).unsupported.len(), counts.iter().sum::<usize>());
        }
    }
}
