//! Runs the examples of a page of the manual. `tests/suite/manual.rs` says how they are marked.

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use std::{env, fs, path::Path, process::Command};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// A fenced block and where it begins.
pub(crate) struct Block {
    pub(crate) line: usize,
    pub(crate) info: String,
    pub(crate) text: String,
}

impl Block {
    pub(crate) fn word(&self, name: &str) -> Option<&str> {
        self.info.split_whitespace().find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
    }
}

pub(crate) fn blocks(page: &str) -> Vec<Block> {
    let (mut blocks, mut open) = (Vec::new(), None::<Block>);
    for (number, line) in page.lines().enumerate() {
        match (line.trim_start().strip_prefix("```"), open.take()) {
            (Some(_), Some(block)) => blocks.push(block),
            (Some(info), None) => {
                open = Some(Block { line: number + 1, info: info.to_owned(), text: String::new() });
            }
            (None, Some(block)) => {
                open = Some(Block { text: format!("{}{line}\n", block.text), ..block });
            }
            (None, None) => {}
        }
    }
    blocks
}

pub(crate) fn read(path: impl AsRef<Path>) -> String {
    let path = Path::new(ROOT).join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Runs the commands of a block under the built program; standard error is part of the output, as
/// on a terminal.
fn run(commands: &str, folder: &Path, like: Option<&Command>) -> Finished {
    let program = Path::new(executable::PATH).parent().expect("a folder").to_path_buf();
    let path = env::join_paths(
        [program].into_iter().chain(env::split_paths(&env::var_os("PATH").unwrap_or_default())),
    )
    .expect("a PATH");
    let mut bash = Command::new("bash");
    for (name, value) in like.into_iter().flat_map(Command::get_envs) {
        match value {
            Some(value) => bash.env(name, value),
            None => bash.env_remove(name),
        };
    }
    bash.args(["-c", &format!("exec 2>&1\n{commands}")])
        .current_dir(folder)
        .env("PATH", path)
        .env("CHECKOUT", ROOT)
        .finish()
}

/// The line with single spaces and without its times.
fn plain(line: &str) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    let is_time = |at: usize| {
        let unit = words.get(at + 1).map(|unit| unit.trim_end_matches([',', ';', ')']));
        matches!(unit, Some("s" | "ms"))
            && words[at].trim_start_matches('(').starts_with(|letter: char| letter.is_ascii_digit())
    };
    words
        .iter()
        .enumerate()
        .map(|(at, word)| if is_time(at) { "0" } else { word })
        .collect::<Vec<_>>()
        .join(" ")
}

fn fits(line: &str, expected: &str) -> bool {
    let (line, expected) = (plain(line), plain(expected));
    let parts: Vec<&str> = expected.split('…').map(str::trim).collect();
    let [first, between @ .., last] = &parts[..] else { return line == expected };
    let after_first = line.strip_prefix(*first);
    let rest = between.iter().fold(after_first, |rest, part| Some(rest?.split_once(*part)?.1));
    rest.is_some_and(|rest| rest.ends_with(last))
}

/// Runs one block; the error says what differs.
fn try_example(
    block: &Block,
    exit: &str,
    folder: &Path,
    like: Option<&Command>,
) -> Result<(), String> {
    let (commands, expected): (Vec<&str>, Vec<&str>) =
        block.text.lines().partition(|line| line.starts_with("$ "));
    let commands: String = commands.iter().map(|line| format!("{}\n", &line[2..])).collect();
    let Finished { code, stdout: output, .. } = run(&commands, folder, like);
    if code.map(|code| code.to_string()).as_deref() != Some(exit) {
        return Err(format!("ends with {code:?} and not with {exit}:\n{output}"));
    }
    let mut lines = output.lines();
    match expected
        .into_iter()
        .filter(|line| !matches!(line.trim(), "" | "…"))
        .find(|line| !lines.any(|seen| fits(seen, line)))
    {
        Some(missing) => Err(format!(
            "does not print this line, or not in this place:\n{missing}\nIt prints:\n{output}"
        )),
        None => Ok(()),
    }
}

/// What the page tells its reader to start from.
pub(crate) fn needs(page: &str) -> Option<&str> {
    page.lines().find_map(|line| line.strip_prefix("> For the examples you need "))
}

/// Runs the examples of a page in a folder, and returns what differs. They get the environment
/// variables of `like`.
pub(crate) fn try_page(path: &Path, folder: &Path, like: Option<&Command>) -> Vec<String> {
    let page = read(path);
    let earlier = needs(&page).and_then(|needs| needs.split_once("](")?.1.split(')').next());
    let mut wrong =
        earlier.map_or_else(Vec::new, |link| try_page(&path.with_file_name(link), folder, like));
    for block in blocks(&page) {
        if let Some(name) = block.word("file") {
            let file = folder.join(name);
            fs::create_dir_all(file.parent().expect("a folder"))
                .and_then(|()| fs::write(&file, &block.text))
                .expect("written");
        }
        if let Some(name) = block.word("append") {
            let file = folder.join(name);
            fs::write(&file, format!("{}\n{}", read(&file), block.text)).expect("written");
        }
        if let Some(exit) = block.word("exit") {
            wrong.extend(
                try_example(&block, exit, folder, like)
                    .err()
                    .map(|why| format!("{}:{} {why}", path.display(), block.line)),
            );
        }
    }
    wrong
}
