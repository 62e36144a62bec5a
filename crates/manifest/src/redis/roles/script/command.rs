//! Models the effects of a script's commands, as far as they decide which server starts and how:
//! assignments, shell builtins, nested shells and scripts, and the server itself.
//!
//! Nothing is executed. A word is a pair of its text and its `Place` in the manifests. `TextParts`
//! is a text, such as a command's input or output, in pieces that each have their own `Place`. A
//! value that only the running container knows is marked as *unresolved*. The reader's `recorder`
//! keeps a list of the commands, which rules search later.

use super::{
    ParentProcess, ScriptReader, ScriptWord, ServerLaunch, ShellBehavior, StartedProgram,
    TextParts, has_unresolved_part, is_name, mark_unresolved, output, split_assignment,
    without_marks,
};
use crate::{Container, Place};
use redis_conformance_base::products;

/// Programs that run another program, each with the number of operands before that program, such as
/// a user or a duration. Options do not count.
const WRAPPERS: &[(&str, usize)] = &[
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

/// Words that may stand before the program of a command.
const PREFIX_WORDS: &[&str] =
    &["exec", "if", "elif", "then", "else", "do", "while", "until", "!", "time", "nohup"];

/// With one of these options, `redis-server` exits without serving.
const EXITING_OPTIONS: &[&str] = &["--version", "-v", "--help", "-h", "--test-memory"];

/// Whether the shell runs this command without a child process, as it does for `exec redis-server`
/// or `. ./start.sh`.
pub(super) fn stays_in_process(words: &[ScriptWord]) -> bool {
    // Skip keywords and assignments, as in `then A=1 exec …`. `exec` is such a keyword too, but is
    // the very word that we look for.
    let first = words
        .iter()
        .map(|(word, _)| word.as_str())
        .find(|word| *word == "exec" || !precedes_program(word));
    matches!(first, Some("exec" | "eval" | "." | "source"))
}

fn precedes_program(word: &str) -> bool {
    PREFIX_WORDS.contains(&word) || word == "{" || split_assignment(word).is_some()
}

impl ScriptReader<'_> {
    /// Applies the effects of a command, and returns its output.
    pub(super) fn run(
        &mut self,
        mut words: Vec<ScriptWord>,
        input: TextParts,
        is_in_background: bool,
    ) -> TextParts {
        // Keywords, assignments and wrappers are taken off the front until the program is reached.
        while let Some((first, place)) = words.first().cloned() {
            self.recorder.record_keyword(&first);
            if first == "{" {
                // The output of the commands in a group is collected, as for `{ …; } > redis.conf`.
                self.group_outputs.push(TextParts::new());
            } else if first == "}" {
                return self.close_group();
            } else if let Some((target, value)) = split_assignment(&first) {
                self.assign(target, value);
                self.recorder.record_assignment(&words[..1]);
            } else if let Some(operands) = wrapper_operands(file_name(&first)) {
                words = wrapped_command(words, operands);
                continue;
            } else if !PREFIX_WORDS.contains(&first.as_str()) {
                return self.run_program(&first, &place, words, input, is_in_background);
            }
            words.remove(0);
        }
        TextParts::new()
    }

    /// Closes the innermost `{ … }`, and returns its output.
    fn close_group(&mut self) -> TextParts {
        // The outermost entry is the output of the whole script, and stays.
        let group_output = if self.group_outputs.len() > 1 {
            self.group_outputs.pop().unwrap_or_default()
        } else {
            TextParts::new()
        };

        // `function_depth` is the number of groups that were open where the current function began.
        // Once we are back at that number, this `}` was the end of the function's body.
        let ends_function =
            self.function_depth.is_some_and(|depth| depth >= self.group_outputs.len());
        if ends_function {
            self.function_depth = None;
        }
        group_output
    }

    /// Applies `NAME=value` or `NAME+=value`. `target` is the text before the `=`.
    fn assign(&mut self, target: &str, value: &str) {
        let name = target.trim_end_matches('+');
        let old_value =
            if target.ends_with('+') { self.variable_value(name) } else { String::new() };
        self.variables.insert(name.to_owned(), old_value + value);
    }

    /// Applies the effects of a builtin or a program, and returns its output. `path` and `place`
    /// belong to the first of the words.
    fn run_program(
        &mut self,
        path: &str,
        place: &Place,
        mut words: Vec<ScriptWord>,
        input: TextParts,
        is_in_background: bool,
    ) -> TextParts {
        self.recorder.record_command(&words, &input, self.disk.directory.as_ref());

        let name = file_name(path);
        match name {
            // Some shells replace themselves with their last command. With a trap they cannot, and
            // stay its parent.
            "trap" => self.shell = ShellBehavior::Stays,
            // Only the assignments matter: `export A=1 B` is read as `A=1`.
            "export" | "local" | "readonly" | "declare" => {
                words.remove(0);
                words.retain(|(word, _)| word.contains('='));
                return self.run(words, input, is_in_background);
            }
            "shift" => {
                let count = words.get(1).and_then(|(word, _)| word.parse().ok()).unwrap_or(1);
                self.arguments.drain(..self.arguments.len().min(count));
            }
            // `set -- WORDS` replaces the script's arguments `$1`, `$2` and so on.
            "set" => {
                if let Some(dashes) = words.iter().position(|(word, _)| word == "--") {
                    self.arguments = words.split_off(dashes + 1);
                }
            }
            // `read NAME` and `for NAME in …` give a variable a value that only the container
            // knows.
            "read" | "for" => {
                for (word, _) in words.iter().skip(1).filter(|(word, _)| is_name(word)) {
                    self.variables.insert(word.clone(), mark_unresolved(word));
                }
            }
            "eval" => {
                let pieces: Vec<&str> =
                    words.iter().skip(1).map(|(word, _)| word.as_str()).collect();
                let arguments = self.arguments.clone();
                self.read_script(&pieces.join(" "), &line_above(place), arguments);
            }
            "cd" => {
                let is_conditional = self.recorder.is_in_block();
                self.disk.change_directory(&target_of_cd(&words), place.clone(), is_conditional);
            }
            "." | "source" => {
                words.remove(0);
                let must_exist = true;
                self.read_script_file(words, must_exist);
            }
            // The official entry point turns `docker-entrypoint.sh --port 7000` into
            // `redis-server --port 7000`.
            "docker-entrypoint.sh" if self.entrypoint_starts_redis && names_no_program(&words) => {
                let (program, _) = &mut words[0];
                "redis-server".clone_into(program);
                return self.run_program("redis-server", place, words, input, is_in_background);
            }
            // Commands such as `echo` and `cat`, with which scripts write config files.
            _ if output::is_text_command(name) => {
                return self.run_text_command(name, &words, input, &line_above(place));
            }
            // These may mention a server, but do not start it.
            "grep" | "pgrep" | "pkill" | "killall" | "which" | "type" | "command" | "ps" | "["
            | "[[" | "test" | "case" => {}
            _ => {
                // A script that can be read shows by itself what it starts. Only any other program
                // is judged by its words.
                let server_words = server_command_line(path, &words);
                let was_followed =
                    self.in_child_process(|reader| reader.follow_script(name, words));
                if !was_followed && let Some(server_words) = server_words {
                    self.record_launch(server_words, place, input, is_in_background);
                }
            }
        }
        TextParts::new()
    }

    /// Reads the script that a command runs, through a shell or by its path. Returns whether there
    /// was one to read.
    fn follow_script(&mut self, name: &str, mut words: Vec<ScriptWord>) -> bool {
        let is_shell = matches!(name, "sh" | "bash" | "ash" | "dash" | "su" | "busybox");
        if !is_shell {
            let (path, _) = &mut words[0];
            let is_bare_name = !path.contains('/') && !has_unresolved_part(path);
            if is_bare_name {
                // A name such as `mkdir` that no file holds is taken for an ordinary program.
                let Some(found) = self.find_in_path(path) else { return false };
                *path = found;
            }

            let is_known_program = is_system_program(path)
                || server_kind(path).is_some()
                || name == "docker-entrypoint.sh";
            // A call such as `/opt/start.sh` or `$SCRIPT` may do anything, so it is recorded as
            // missing if we cannot read it.
            let must_exist = has_unresolved_part(path) || !is_known_program;
            return self.read_script_file(words, must_exist);
        }

        if let Some(option_index) = words.iter().position(|(word, _)| is_command_option(word)) {
            self.read_inline_script(name, words.split_off(option_index + 1));
            return true;
        }

        let must_exist = true;
        self.read_script_file(without_shell_options(words), must_exist)
    }

    fn find_in_path(&self, name: &str) -> Option<String> {
        self.disk.find_in_path(name, self.variables.get("PATH").map(String::as_str))
    }

    /// Reads the script of `sh -c`. The operands are the script, its `$0`, and its arguments.
    fn read_inline_script(&mut self, shell_name: &str, operands: Vec<ScriptWord>) {
        let mut operands = operands.into_iter();
        let Some((script, place)) = operands.next() else { return };
        let arguments = operands.skip(1).collect();

        // The reader needs the location of the line above the script. In a YAML block (`- |`),
        // `place` is the line with the `|`, which is that line already. Otherwise the script begins
        // on the line of `place`. Only the outermost script can be a YAML block.
        let is_yaml_block = script.contains('\n') && self.guard.is_at_top();
        let origin = if is_yaml_block { place } else { line_above(&place) };

        let shell = ShellBehavior::for_inline_script(
            shell_name,
            &script,
            self.disk.container.map(Container::image),
        );
        self.read_script_in(shell, &script, &origin, arguments);
    }

    /// Reads the file that the first word names, with the other words as its arguments. Returns
    /// whether the file exists. If it must exist and does not, that is recorded.
    fn read_script_file(&mut self, mut words: Vec<ScriptWord>, must_exist: bool) -> bool {
        if words.is_empty() {
            return false;
        }

        let (path, place) = words.remove(0);
        // `bash` and `.` also look for a bare name in `PATH`.
        let found = self.disk.find_script(&path).or_else(|| self.find_in_path(&path));
        let Some(parts) = self.read_file_within_budget(found.as_ref().unwrap_or(&path)) else {
            if must_exist {
                self.missing_scripts.push((without_marks(&path), place));
            }
            return false;
        };

        for (text, origin) in &parts {
            self.read_script(text, origin, words.clone());
        }
        true
    }

    /// Records the start of the server that the first word names.
    fn record_launch(
        &mut self,
        mut words: Vec<ScriptWord>,
        place: &Place,
        input: TextParts,
        is_in_background: bool,
    ) {
        let (program, _) = words.remove(0);
        let Some(server) = server_kind(&program) else { return };
        if words.iter().any(|(word, _)| EXITING_OPTIONS.contains(&word.as_str())) {
            return;
        }

        // The config file gets its full path. A missing one is reported as it is written.
        if let Some((config_file, _)) = words.first_mut()
            && let Some(path) = self.disk.find_file(config_file)
            && !has_unresolved_part(&path)
        {
            // The script may have written to another file than the one that the server reads.
            if config_file.starts_with('/') && self.disk.has_guessed_write(&path) {
                let unknown_line = format!("\n{}\n", mark_unresolved("PWD"));
                let appends = true;
                self.disk.write(&path, vec![(unknown_line, line_above(place))], appends);
            }
            *config_file = path;
        }

        let is_sentinel = words.iter().any(|(word, _)| word == "--sentinel");
        let is_daemon =
            words.windows(2).any(|pair| pair[0].0 == "--daemonize" && pair[1].0 == "yes");
        self.launches.push(ServerLaunch {
            program: if is_sentinel { StartedProgram::Sentinel } else { server },
            arguments: words,
            place: place.clone(),
            input,
            is_temporary: is_in_background || is_daemon,
            directory: self.disk.directory.clone(),
            parent: ParentProcess::None,
        });
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Returns the operand of a `cd` command. Without one, the target is the unknown home directory.
fn target_of_cd(words: &[ScriptWord]) -> String {
    let mut arguments = words.iter().skip(1).map(|(word, _)| word);
    let operand = arguments.find(|word| *word == "-" || !word.starts_with('-'));
    operand.cloned().unwrap_or_else(|| mark_unresolved("HOME"))
}

/// Returns the script and its arguments from a command such as `bash -eo pipefail start.sh -v`.
fn without_shell_options(words: Vec<ScriptWord>) -> Vec<ScriptWord> {
    let mut words = words.into_iter().skip(1).peekable();
    while let Some((option, _)) = words.next_if(|(word, _)| word.starts_with('-')) {
        let takes_value = !option.starts_with("--") && option.ends_with(['o', 'O']);
        if takes_value {
            words.next();
        }
    }
    words.collect()
}

fn line_above(place: &Place) -> Place {
    Place { line: place.line.saturating_sub(1), ..place.clone() }
}

/// Whether a word is a shell's `-c`, alone or among other letters as in `-ec`.
fn is_command_option(word: &str) -> bool {
    word.starts_with('-') && !word.starts_with("--") && word.contains('c')
}

/// Whether a call of the image's entry point has no arguments, or begins them with an option or a
/// config file.
fn names_no_program(words: &[ScriptWord]) -> bool {
    words.get(1).is_none_or(|(word, _)| word.starts_with('-') || word.ends_with(".conf"))
}

/// Returns the words from the name of a server on, if the program at `path` may start that server.
///
/// A script that cannot be read is assumed to start the server that it is given, as in
/// `/opt/wrapper.sh redis-server --port 7000`. For any other program, such an argument is a host
/// name, as in `redis-cli -h redis-server`.
fn server_command_line(path: &str, words: &[ScriptWord]) -> Option<Vec<ScriptWord>> {
    let server_index = words.iter().position(|(word, _)| server_kind(word).is_some())?;
    let is_custom_path = path.contains('/') && !is_system_program(path);
    let may_be_script = has_unresolved_part(path) || path.ends_with(".sh") || is_custom_path;
    if server_index > 0 && !may_be_script {
        return None;
    }
    Some(words[server_index..].to_vec())
}

/// Whether a path is in a system folder and does not name a script.
fn is_system_program(path: &str) -> bool {
    ["/bin/", "/sbin/", "/usr/"].iter().any(|folder| path.starts_with(folder))
        && !path.ends_with(".sh")
}

/// Returns how many operands a wrapper takes before its program, or `None` if this is no wrapper.
fn wrapper_operands(name: &str) -> Option<usize> {
    WRAPPERS.iter().find(|(wrapper, _)| *wrapper == name).map(|(_, operands)| *operands)
}

/// Removes a wrapper with its options and operands, and returns the command that it runs. For
/// example, `nice -n 5 redis-server` and `gosu redis redis-server` both give `redis-server`.
fn wrapped_command(mut words: Vec<ScriptWord>, mut operands: usize) -> Vec<ScriptWord> {
    words.remove(0);
    while let Some((word, _)) = words.first() {
        if word == "--" {
            words.remove(0);
            break;
        }

        if word.starts_with('-') {
            // We do not know which options take a value. The next word counts as one unless it
            // looks like another option or like the program.
            let next_may_be_value = words
                .get(1)
                .is_some_and(|(next, _)| !next.starts_with('-') && !looks_like_program(next));
            let option_word_count = if next_may_be_value && !word.contains('=') { 2 } else { 1 };
            words.drain(..option_word_count);
        } else if operands > 0 && !looks_like_program(word) {
            operands -= 1;
            words.remove(0);
        } else {
            break;
        }
    }
    words
}

fn looks_like_program(word: &str) -> bool {
    let is_path_or_shell = word.contains('/') || word.ends_with("sh");
    is_path_or_shell || server_kind(word).is_some() || wrapper_operands(word).is_some()
}

/// Returns whether a program is Redis or Sentinel, or `None` if it is neither.
pub(super) fn server_kind(program: &str) -> Option<StartedProgram> {
    let name = file_name(program);
    if products::is_redis_with_suffix(name, "-server") || name == "redis-stack-server" {
        Some(StartedProgram::Redis)
    } else if products::is_redis_with_suffix(name, "-sentinel") {
        Some(StartedProgram::Sentinel)
    } else {
        None
    }
}
