//! Models the tools with which start scripts build a configuration, such as `echo`, `cat` and `cp`.
//! Any other program prints an unresolved line, and may change the files that it is given.

use super::{
    Entry, Walker,
    files::{file_name, unknown_last_line},
    parent::Launch,
};
use crate::{
    text::{Location, Text, Word, unescape},
    unresolved::{has_unresolved_part, mark_unresolved},
    variables::variable_references,
};
use redis_conformance_base::products;

/// Programs that print nothing and change the content of no file.
const SILENT_PROGRAMS: &str = "chgrp chmod chown sleep sync ulimit umask";
/// Programs that change the files that they are given.
const EDITORS: &str = "perl sed";
/// Programs that change no file.
const READERS: &str = "awk base64 basename cmp command cut date df diff dig dirname egrep expr free \
                       getent grep head hostname id jq kill killall logger ls md5sum nc nproc \
                       nslookup pgrep ping pkill printenv ps pwd readlink realpath seq sha1sum \
                       sha256sum stat sysctl tail tr type uname wait wc which whoami";
/// The options with which `find` changes files.
const FIND_ACTIONS: &str = "-delete -exec -execdir -fls -fprint -fprint0 -fprintf -ok -okdir";

fn is_among(names: &str, name: &str) -> bool {
    names.split(' ').any(|other| other == name)
}

fn may_change_files(words: &[Word]) -> bool {
    let name = file_name(&words[0].text);
    // As in `find /data ! -user redis -exec chown redis {} +`.
    let sets_owners = matches!(name, "find" | "xargs")
        && words.iter().any(|word| is_among(SILENT_PROGRAMS, &word.text));
    let only_finds = name == "find" && !words.iter().any(|it| is_among(FIND_ACTIONS, &it.text));
    let only_reads = is_among(READERS, name) || products::is_redis_with_suffix(name, "-cli");
    !only_reads && !only_finds && !sets_owners
}

/// Whether an editor gets its files from `xargs` or from an unresolved value.
fn edits_unknown_files(words: &[Word]) -> bool {
    let has_unknown_files = file_name(&words[0].text) == "xargs"
        || words.iter().any(|word| has_unresolved_part(&word.text));
    has_unknown_files && words.iter().any(|word| is_among(EDITORS, &word.text))
}

impl Walker<'_> {
    /// Applies a tool, and returns whether the program is one.
    pub(super) fn run_tool(&mut self, name: &str, words: &[Word]) -> bool {
        let location = &words[0].location;
        let arguments: Vec<&str> = words[1..].iter().map(AsRef::as_ref).collect();
        let mut operands = words[1..].to_vec();
        operands.retain(|word| !word.text.starts_with('-'));

        match (name, &arguments[..]) {
            ("echo", _) => self.print(&Text::new(echo_output(&arguments), location.line_above())),
            ("printf", [format, values @ ..]) => {
                let output = self.printf_output(format, values);
                self.print(&Text::new(output, location.line_above()));
            }
            ("cat", _) if operands.len() == arguments.len() => {
                let content = self.operands_or_input(&operands, location);
                self.print(&content);
            }
            ("tr", ["-d", "\\n" | "\\r" | "\\r\\n" | "\\n\\r" | "\n"]) => {
                let letters = unescape(arguments[1]).replace("\\r", "\r");
                let input = self.operands_or_input(&[], location);
                self.print(&input.map(&mut |text| text.replace(|it| letters.contains(it), "")));
            }
            ("envsubst", _) => self.run_envsubst(&arguments, location),
            ("sed", _) => self.run_sed(words),
            ("tee", _) => self.run_tee(&operands, arguments.contains(&"-a"), location),
            ("cp" | "mv" | "install", _) => self.copy_files(name, &operands, &arguments),
            ("mktemp", [] | ["-d"]) => self.make_temporary("/tmp/tmp", &arguments, location),
            ("mktemp", [template] | ["-d", template]) if template.starts_with('/') => {
                self.make_temporary(template, &arguments, location);
            }
            ("rm", _) => self.for_each_path(&operands, Self::remove),
            ("mkdir", _) => self.for_each_path(&operands, Self::make_folder),
            ("touch", _) => {
                self.for_each_path(&operands, |it, path| it.open_for_writing(path, true, location));
            }
            // The first operand is the owner or the mode.
            ("chgrp" | "chmod" | "chown", _) if self.scope.is_failure_fatal => {
                self.for_each_path(operands.get(1..).unwrap_or_default(), Self::record_write);
            }
            _ if is_among(SILENT_PROGRAMS, name) => {}
            _ => return false,
        }

        let is_status_known = matches!(name, "echo" | "printf" | "cat" | "cp" | "mv");
        if !is_status_known || self.state.status.is_none() {
            self.assume_success();
        }
        true
    }

    /// A tool such as `chown` counts as successful, unless the script provides for its failure.
    pub(super) fn assume_success(&mut self) {
        self.state.status = (!self.scope.handles_failure).then_some(true);
    }

    pub(super) fn run_unknown_program(&mut self, words: &[Word], index: usize) {
        let name = file_name(&words[0].text);
        if self.machine.starts_server(words) {
            self.spend(self.state.files.len() * size_of::<usize>());
            self.commands[index].files = Some(self.state.files.clone());
        } else if may_change_files(words) {
            self.allow_other_files();
            for word in &words[1..] {
                let path = word.text.rsplit('=').next().unwrap_or_default();
                self.doubt_file(&Word::new(path, &word.location), name);
                self.may_call_back(word);
            }
            if edits_unknown_files(words) {
                let any_path = self.absolute_path(&mark_unresolved(&format!("({name} …)")));
                self.doubt_matching_files(&any_path, &words[0].location);
            }
            for folder in self.machine.folders_open_to_programs() {
                self.doubt_file(&Word::new(folder, &words[0].location), name);
            }
        }

        self.print(&Text::unknown(&format!("{name} …"), &words[0].location));
        self.state.status = None;
    }

    /// A function that is passed to an unknown one, as in `retry_while is_ready`, may be called.
    pub(super) fn may_call_back(&mut self, argument: &Word) {
        if self.function(&argument.text).is_some() {
            let skipped = self.fork(None);
            self.run(vec![argument.clone()], Launch::REPLACES_SHELL);
            self.join(Some(skipped));
        }
    }

    /// Returns the content of the files, or else the standard input.
    pub(super) fn operands_or_input(&mut self, paths: &[Word], location: &Location) -> Text {
        if paths.is_empty() {
            self.input.take().unwrap_or_else(|| Text::unknown("cat", location))
        } else {
            self.read_files(paths)
        }
    }

    fn for_each_path(&mut self, operands: &[Word], apply: impl Fn(&mut Self, &str)) {
        for operand in operands {
            for path in self.paths_of(&operand.text).0 {
                apply(self, &path);
            }
        }
    }

    fn make_folder(&mut self, mut path: &str) {
        while let Some((parent, _)) = path.rsplit_once('/').filter(|_| self.spend(path.len())) {
            self.set_entry(path, Entry::Folder);
            path = parent;
        }
    }

    /// The path is new, and nothing depends on its random letters. So a number stands for them.
    fn make_temporary(&mut self, template: &str, arguments: &[&str], location: &Location) {
        let path = format!("{template}.{}", self.commands.len());
        if arguments.contains(&"-d") {
            self.make_folder(&path);
        } else {
            self.open_for_writing(&path, false, location);
        }
        self.print(&Text::new(path + "\n", location.line_above()));
    }

    fn run_tee(&mut self, files: &[Word], appends: bool, location: &Location) {
        let input = self.operands_or_input(&[], location);
        self.for_each_path(files, |walker, path| {
            walker.open_for_writing(path, appends, location);
            walker.append_to_file(path, &input);
        });
        self.print(&input);
    }

    /// With an argument, `envsubst` replaces only the variables that the argument names.
    fn run_envsubst(&mut self, arguments: &[&str], location: &Location) {
        let is_chosen = |name: &str| {
            let chosen = arguments.first().map(|list| variable_references(list));
            chosen.is_none_or(|mut chosen| chosen.any(|reference| reference.name == name))
        };

        let input = self.operands_or_input(&[], location);
        let mut names = Vec::new();
        let output = input.map(&mut |text| {
            let mut filled = String::new();
            let mut copied = 0;
            for reference in variable_references(text).filter(|it| is_chosen(it.name)) {
                let Some(span) = reference.span else { continue };
                let value = self.value(reference.name).pop().unwrap_or_default().text;
                let is_visible =
                    self.variable(reference.name).is_exported || has_unresolved_part(&value);
                filled.push_str(&text[copied..span.start]);
                if is_visible && self.spend(value.len()) {
                    filled.push_str(&value);
                }
                copied = span.end;
                names.push(reference.name.to_owned());
            }
            filled + &text[copied..]
        });

        if let Some(command) = self.commands.last_mut() {
            command.variables.extend(names);
        }
        self.print(&output);
    }

    fn copy_files(&mut self, tool: &str, operands: &[Word], arguments: &[&str]) {
        let Some((target, sources)) = operands.split_last() else { return };
        let target_path = self.absolute_path(&target.text);
        let keeps_existing = arguments.iter().any(|word| matches!(*word, "-n" | "--no-clobber"));

        for source in sources {
            let pattern = source.text.strip_suffix("/.").map(|folder| format!("{folder}/*"));
            let pattern = pattern.as_ref().unwrap_or(&source.text);
            let (paths, may_have_more) = self.paths_of(pattern);
            if may_have_more && self.entry(&self.absolute_path(pattern)) == Entry::Unknown {
                self.doubt_folder(&target_path, &unknown_last_line(tool, &target.location));
            }
            for path in &paths {
                // If only the source has an extension, an unknown target is taken for a folder.
                let drops_extension =
                    file_name(path).contains('.') && !file_name(&target_path).contains('.');
                let is_folder = match self.entry(&target_path) {
                    Entry::Folder => true,
                    _ if matches!(file_name(&target.text), "" | ".") => true,
                    Entry::Leftover | Entry::Unknown => drops_extension,
                    _ => false,
                };
                let copy = if is_folder {
                    format!("{}/{}", target_path.trim_end_matches('/'), file_name(path))
                } else {
                    target_path.clone()
                };
                if !keeps_existing || !matches!(self.entry(&copy), Entry::File(_)) {
                    self.copy_file(path, &copy, &target.location);
                }
                if tool == "mv" && *path != copy {
                    self.remove(path);
                }
            }
            if may_have_more || paths.is_empty() {
                self.allow_other_files();
                self.state.status = None;
            }
        }
    }

    fn copy_file(&mut self, source: &str, target: &str, location: &Location) {
        self.doubt_matching_files(target, location);
        match self.entry(source) {
            Entry::File(text) if self.spend(text.weight()) => {
                self.set_entry(target, Entry::File(text));
            }
            Entry::Missing if self.scope.handles_failure => self.state.status = Some(false),
            _ => {
                self.set_entry(target, Entry::Unknown);
                self.doubt_folder(target, &unknown_last_line("cp", location));
                self.allow_other_files();
                self.state.status = None;
            }
        }
    }

    /// `printf` repeats its format until no value is left.
    fn printf_output(&self, format: &str, mut values: &[&str]) -> String {
        let format = unescape(format);
        let mut printed = String::new();
        loop {
            let count_before = values.len();
            let mut letters = format.chars();
            while let Some(letter) = letters.next() {
                match (letter, if letter == '%' { letters.next() } else { None }) {
                    (_, None | Some('%')) => printed.push(letter),
                    (_, Some('s' | 'd')) => {
                        printed.push_str(values.split_off_first().unwrap_or(&""));
                    }
                    (_, Some(_)) => return mark_unresolved("(printf …)") + "\n",
                }
            }
            if values.is_empty() || values.len() == count_before || !self.spend(format.len()) {
                return printed;
            }
        }
    }
}

/// Debian's `sh` always turns `\n` into a line break, and other shells do with `-e`. A
/// configuration is valid only if they do.
fn echo_output(arguments: &[&str]) -> String {
    let option_count =
        arguments.iter().take_while(|word| matches!(**word, "-n" | "-e" | "-ne" | "-en")).count();
    let (options, words) = arguments.split_at(option_count);

    let line_break = if options.iter().any(|option| option.contains('n')) { "" } else { "\n" };
    unescape(&words.join(" ")) + line_break
}
