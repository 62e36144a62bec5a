//! What the commands of start scripts do, as far as it decides on a server.

use super::{
    Launch, Parent, Parts, Reader, Runs, Shell, Word, assigned, is_name, is_open, output, shown,
    unknown,
};
use crate::{
    base::products,
    manifest::{Container, Place},
};

/// Programs that start the one that they are given, with the number of words before it that are no
/// options: a user, a time.
const STARTERS: &[(&str, usize)] = &[
    ("env", 0),
    ("nice", 0),
    ("ionice", 0),
    ("setpriv", 0),
    ("runuser", 0),
    ("stdbuf", 0),
    ("setsid", 0),
    ("tini", 0),
    ("dumb-init", 0),
    ("catatonit", 0),
    ("numactl", 0),
    ("timeout", 1),
    ("taskset", 1),
    ("gosu", 1),
    ("su-exec", 1),
    ("s6-setuidgid", 1),
];
/// Words that stand before a program.
const BEFORE: &[&str] =
    &["exec", "if", "elif", "then", "else", "do", "while", "until", "!", "time", "nohup"];

/// Whether the shell runs this command without a child process.
pub(super) fn stays_in_process(words: &[Word]) -> bool {
    let is_prefix = |word: &str| BEFORE.contains(&word) || word == "{" || assigned(word).is_some();
    let first = words
        .iter()
        .map(|(word, _)| word.as_str())
        .find(|word| *word == "exec" || !is_prefix(word));
    matches!(first, Some("exec" | "eval" | "." | "source"))
}

impl Reader<'_> {
    /// Does what a command does as far as it decides on a server; gives what it prints.
    pub(super) fn run(&mut self, mut words: Vec<Word>, input: Parts, background: bool) -> Parts {
        loop {
            let Some((first, place)) = words.first().cloned() else { return Parts::new() };
            self.recorder.keyword(&first);
            if first == "{" {
                self.printed.push(Parts::new());
            } else if first == "}" {
                let printed = if self.printed.len() > 1 {
                    self.printed.pop().unwrap_or_default()
                } else {
                    Parts::new()
                };
                self.function = self.function.filter(|begin| *begin < self.printed.len());
                return printed;
            } else if let Some((name, value)) = assigned(&first) {
                let bare = name.trim_end_matches('+');
                let before = if bare == name { String::new() } else { self.variable(bare) };
                self.known.insert(bare.to_owned(), before + value);
                self.recorder.assignment(&words[..1]);
            } else if let Some((_, operands)) =
                STARTERS.iter().find(|(name, _)| first.rsplit('/').next() == Some(*name))
            {
                words = started(words, *operands);
                continue;
            } else if !BEFORE.contains(&first.as_str()) {
                return self.program(&first, &place, words, input, background);
            }
            words.remove(0);
        }
    }

    fn program(
        &mut self,
        first: &str,
        place: &Place,
        mut words: Vec<Word>,
        input: Parts,
        background: bool,
    ) -> Parts {
        let name = first.rsplit('/').next().unwrap_or(first);
        let above = || Place { line: place.line.saturating_sub(1), ..place.clone() };
        self.recorder.command(&words, &input, self.directory.as_ref());
        match name {
            "trap" => {
                self.shell = Shell::Stays;
                Parts::new()
            }
            "export" | "local" | "readonly" | "declare" => {
                words.remove(0);
                words.retain(|(word, _)| word.contains('='));
                self.run(words, input, background)
            }
            "shift" => {
                let count = words.get(1).and_then(|(word, _)| word.parse().ok()).unwrap_or(1);
                self.arguments.drain(..self.arguments.len().min(count));
                Parts::new()
            }
            "set" => {
                if let Some(dashes) = words.iter().position(|(word, _)| word == "--") {
                    self.arguments = words.split_off(dashes + 1);
                }
                Parts::new()
            }
            "read" | "for" => {
                for (word, _) in words.iter().skip(1).filter(|(word, _)| is_name(word)) {
                    self.known.insert(word.clone(), unknown(word));
                }
                Parts::new()
            }
            "eval" => {
                let script = words
                    .iter()
                    .skip(1)
                    .map(|(word, _)| word.as_str())
                    .collect::<Vec<_>>()
                    .join(" ");
                let arguments = self.arguments.clone();
                self.script(&script, &above(), arguments);
                Parts::new()
            }
            "cd" => {
                self.directory = words.get(1).cloned();
                Parts::new()
            }
            "." | "source" => {
                words.remove(0);
                self.file(words, true);
                Parts::new()
            }
            "docker-entrypoint.sh"
                if self.entrypoint_starts_redis
                    && words.get(1).is_none_or(|(word, _)| {
                        word.starts_with('-') || word.ends_with(".conf")
                    }) =>
            {
                words[0].0 = "redis-server".to_owned();
                self.program("redis-server", place, words, input, background)
            }
            _ if output::prints(name) => self.prints(name, &words, input, &above()),
            // They only speak of a server.
            "grep" | "pgrep" | "pkill" | "killall" | "which" | "type" | "command" | "ps" | "["
            | "[[" | "test" | "case" => Parts::new(),
            _ => {
                // A script that nothing shows is taken to start the server that it is given; for
                // other programs it is the name of a host.
                let is_script = is_open(first)
                    || name.ends_with(".sh")
                    || (first.contains('/') && !is_of_system(first));
                let server = words
                    .iter()
                    .position(|(word, _)| kind(word).is_some())
                    .filter(|server| *server == 0 || is_script);
                let given = server.map(|server| words[server..].to_vec());
                let is_read = self.other(name, words);
                if let Some(given) = given.filter(|_| !is_read) {
                    self.server(given, place, input, background);
                }
                Parts::new()
            }
        }
    }

    /// A shell with its script, or a script by its path; whether there was one to be read.
    fn other(&mut self, name: &str, mut words: Vec<Word>) -> bool {
        match name {
            "sh" | "bash" | "ash" | "dash" | "su" | "busybox" => {
                if let Some(option) = words.iter().position(|(word, _)| {
                    word.starts_with('-') && !word.starts_with("--") && word.contains('c')
                }) {
                    let mut rest = words.split_off((option + 1).min(words.len()));
                    if !rest.is_empty() {
                        let (script, place) = rest.remove(0);
                        // Of a text in several lines the place is that of its field; the first line
                        // of a block stands below it.
                        let is_block = script.contains('\n') && self.guard.is_at_top();
                        let line = if is_block { place.line } else { place.line.saturating_sub(1) };
                        rest.drain(..rest.len().min(1));
                        let shell =
                            Shell::of(name, &script, self.disk.container.map(Container::image));
                        self.script_in(shell, &script, &Place { line, ..place }, rest);
                    }
                    true
                } else {
                    words.retain(|(word, _)| !word.starts_with('-'));
                    words.remove(0);
                    self.file(words, true)
                }
            }
            _ => {
                let first = words[0].0.as_str();
                let is_known =
                    is_of_system(first) || kind(first).is_some() || name == "docker-entrypoint.sh";
                let is_asked_for = is_open(first) || (first.contains('/') && !is_known);
                self.file(words, is_asked_for)
            }
        }
    }

    /// A script by its path, with its arguments; whether it is there. One that must be and is not
    /// is hidden.
    fn file(&mut self, mut words: Vec<Word>, must_be: bool) -> bool {
        if words.is_empty() {
            return false;
        }
        let (path, place) = words.remove(0);
        let parts = self.open(&path);
        if parts.is_none() && must_be {
            self.hidden.push((shown(&path), place));
        }
        for (text, above) in parts.iter().flatten() {
            self.script(text, above, words.clone());
        }
        parts.is_some()
    }

    fn server(&mut self, mut words: Vec<Word>, place: &Place, input: Parts, background: bool) {
        let (program, _) = words.remove(0);
        let has = |option: &str| words.iter().any(|(word, _)| word == option);
        let Some(runs) = kind(&program).filter(|_| {
            !["--version", "-v", "--help", "-h", "--test-memory"].iter().any(|option| has(option))
        }) else {
            return;
        };
        let helps = background
            || words.windows(2).any(|pair| pair[0].0 == "--daemonize" && pair[1].0 == "yes");
        self.servers.push(Launch {
            runs: if has("--sentinel") { Runs::Sentinel } else { runs },
            arguments: words,
            place: place.clone(),
            input,
            helps,
            directory: self.directory.clone(),
            parent: Parent::None,
        });
    }
}

/// Whether a path is that of a usual program, which is no script.
fn is_of_system(path: &str) -> bool {
    ["/bin/", "/sbin/", "/usr/"].iter().any(|folder| path.starts_with(folder))
        && !path.ends_with(".sh")
}

/// The command that a starter is given, behind its options and `operands` words; what follows an
/// option may be its value.
fn started(mut words: Vec<Word>, mut operands: usize) -> Vec<Word> {
    let is_program = |word: &str| {
        word.contains('/')
            || word.ends_with("sh")
            || kind(word).is_some()
            || STARTERS.iter().any(|(name, _)| *name == word)
    };
    words.remove(0);
    while let Some((word, _)) = words.first() {
        if word == "--" {
            words.remove(0);
            break;
        }
        let is_option = word.starts_with('-');
        if !is_option && (operands == 0 || is_program(word)) {
            break;
        }
        let has_value = is_option
            && !word.contains('=')
            && words.get(1).is_some_and(|(next, _)| !next.starts_with('-') && !is_program(next));
        operands -= usize::from(!is_option);
        words.drain(..1 + usize::from(has_value));
    }
    words
}

/// The server that a program is.
pub(super) fn kind(program: &str) -> Option<Runs> {
    match program.rsplit('/').next().unwrap_or(program) {
        name if products::is_redis_with(name, "-server") || name == "redis-stack-server" => {
            Some(Runs::Redis)
        }
        name if products::is_redis_with(name, "-sentinel") => Some(Runs::Sentinel),
        _ => None,
    }
}
