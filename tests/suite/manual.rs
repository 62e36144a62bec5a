//! Runs the examples of the manual, so that a page shows what its reader gets.
//!
//! A fenced block is an example if a word with `=` follows its language. ```` ```yaml file=k8s/redis.yaml ```` is written to disk.
//! ```` ```console exit=1 ```` runs the lines that begin with `$ ` and expects that exit code and the other lines, in their order. In
//! them `…` stands for any text, and a time for any other time. ```` ```console from=docs/start/first-run.md ```` repeats lines of that page.

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// A fenced block and where it begins.
struct Block {
    line: usize,
    info: String,
    text: String,
}

impl Block {
    fn word(&self, name: &str) -> Option<&str> {
        self.info.split_whitespace().find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
    }
}

fn blocks(page: &str) -> Vec<Block> {
    let (mut blocks, mut open) = (Vec::new(), None::<Block>);
    for (number, line) in page.lines().enumerate() {
        match (line.trim_start().strip_prefix("```"), open.take()) {
            (Some(_), Some(block)) => blocks.push(block),
            (Some(info), None) => open = Some(Block { line: number + 1, info: info.to_owned(), text: String::new() }),
            (None, Some(block)) => open = Some(Block { text: format!("{}{line}\n", block.text), ..block }),
            (None, None) => {}
        }
    }
    blocks
}

/// The README and every page under `docs/`.
fn pages() -> Vec<(PathBuf, String)> {
    let docs = fs::read_dir(Path::new(ROOT).join("docs")).expect("docs/").map(|entry| entry.expect("an entry").path());
    let mut paths: Vec<PathBuf> = docs.filter(|path| path.extension().is_some_and(|extension| extension == "md")).collect();
    paths.sort();
    paths.insert(0, Path::new(ROOT).join("README.md"));
    paths.into_iter().map(|path| (path.clone(), fs::read_to_string(&path).expect("a page"))).collect()
}

/// Runs the commands of a block under the built program; standard error is part of the output, as on a terminal.
fn run(commands: &str, folder: &Path) -> (Option<i32>, String) {
    let program = Path::new(env!("CARGO_BIN_EXE_redis-conformance")).parent().expect("a folder").to_path_buf();
    let path = env::join_paths([program].into_iter().chain(env::split_paths(&env::var_os("PATH").unwrap_or_default()))).expect("a PATH");
    let output = Command::new("bash").args(["-c", &format!("exec 2>&1\n{commands}")]).current_dir(folder).env("PATH", path).output();
    let output = output.expect("bash is installed");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The line with single spaces and without its times.
fn plain(line: &str) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    let is_time = |at: usize| {
        let unit = words.get(at + 1).map(|unit| unit.trim_end_matches([',', ';', ')']));
        matches!(unit, Some("s" | "ms")) && words[at].trim_start_matches('(').starts_with(|letter: char| letter.is_ascii_digit())
    };
    words.iter().enumerate().map(|(at, word)| if is_time(at) { "0" } else { word }).collect::<Vec<_>>().join(" ")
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
fn try_example(block: &Block, exit: &str, folder: &Path) -> Result<(), String> {
    let (commands, expected): (Vec<&str>, Vec<&str>) = block.text.lines().partition(|line| line.starts_with("$ "));
    let commands: String = commands.iter().map(|line| format!("{}\n", &line[2..])).collect();
    let (code, output) = run(&commands, folder);
    if code.map(|code| code.to_string()).as_deref() != Some(exit) {
        return Err(format!("ends with {code:?} and not with {exit}:\n{output}"));
    }
    let mut lines = output.lines();
    match expected.into_iter().filter(|line| !matches!(line.trim(), "" | "…")).find(|line| !lines.any(|seen| fits(seen, line))) {
        Some(missing) => Err(format!("does not print this line, or not in this place:\n{missing}\nIt prints:\n{output}")),
        None => Ok(()),
    }
}

#[test]
#[ignore = "slow: runs every example"]
fn every_example_of_the_manual_does_what_its_page_says() {
    let (mut wrong, mut ran) = (Vec::new(), 0);
    for (path, page) in pages() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        for block in blocks(&page) {
            if let Some(name) = block.word("file") {
                let file = folder.path().join(name);
                fs::create_dir_all(file.parent().expect("a folder")).and_then(|()| fs::write(&file, &block.text)).expect("written");
            }
            if let Some(source) = block.word("from") {
                let source = fs::read_to_string(Path::new(ROOT).join(source)).expect("a page");
                let strange = block.text.lines().filter(|line| !source.lines().any(|known| known == *line));
                wrong.extend(strange.map(|line| format!("{}:{} repeats a line that is not there: {line}", path.display(), block.line)));
            }
            if let Some(exit) = block.word("exit") {
                ran += 1;
                wrong.extend(try_example(&block, exit, folder.path()).err().map(|why| format!("{}:{} {why}", path.display(), block.line)));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    assert!(ran > 5, "only {ran} examples were found");
}

/// A page without its fenced blocks.
fn prose(page: &str) -> String {
    page.split("```").step_by(2).collect()
}

/// How many headings of a page have this anchor.
fn headings(page: &Path, anchor: &str) -> usize {
    let prose = prose(&fs::read_to_string(page).expect("a page")).to_lowercase();
    let titles = prose.lines().filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim().replace(' ', "-"));
    titles.filter(|title| title.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).eq(anchor.chars())).count()
}

#[test]
fn every_link_of_the_manual_leads_to_a_file_and_to_one_heading() {
    let mut wrong = Vec::new();
    for (path, page) in pages() {
        for link in prose(&page).split("](").skip(1).filter_map(|rest| rest.split(')').next()).filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let file = if file.is_empty() { path.clone() } else { path.parent().expect("a folder").join(file) };
            if !file.exists() || (!anchor.is_empty() && headings(&file, anchor) != 1) {
                wrong.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "these links lead nowhere, or to several headings:\n{}", wrong.join("\n"));
}

#[test]
fn the_readme_lists_every_page_and_there_are_at_most_25() {
    let mut pages = pages();
    let (_, readme) = pages.remove(0);
    assert!(pages.len() <= 25, "the manual has {} pages; add a section to one instead", pages.len());
    for (path, _) in pages {
        let link = format!("({})", path.strip_prefix(ROOT).expect("below the root").display());
        assert!(readme.contains(&link), "README.md has no link {link}");
    }
}

#[test]
fn the_manual_has_two_terms_for_no_answer() {
    for (path, page) in pages() {
        // Names in JSON are in backticks.
        let text = prose(&page).split('`').step_by(2).collect::<String>().to_lowercase();
        for term in ["untested", "not tried", "not proven", "*not here*", "*broken*", "*skipped*", "is undecided", "is unsupported"] {
            assert!(!text.contains(term), "{} says {term:?}; write \"not tested\" or \"no verdict\"", path.display());
        }
    }
}

/// The program's sources with single spaces, and without Rust's line ends within a text.
fn sources(folder: &Path) -> String {
    let paths = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    let text = |path: PathBuf| if path.is_dir() { sources(&path) } else { fs::read_to_string(path).unwrap_or_default() };
    paths.map(text).collect::<String>().replace("\\\n", "").split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Blocks of the language `text` are messages of the program; others come from other programs.
#[test]
fn every_message_in_troubleshooting_is_one_of_the_program_s() {
    let said = sources(&Path::new(ROOT).join("src"));
    let page = fs::read_to_string(Path::new(ROOT).join("docs/targets/troubleshooting.md")).expect("the page");
    let messages: Vec<Block> = blocks(&page).into_iter().filter(|block| block.info == "text").collect();
    let strange = |block: &Block| block.text.split('…').map(str::trim).find(|part| !said.contains(part)).map(ToOwned::to_owned);
    let strange: Vec<_> = messages.iter().filter_map(|block| Some((block.line, strange(block)?))).collect();
    assert!(strange.is_empty(), "docs/targets/troubleshooting.md quotes, by line, what the program does not say: {strange:#?}");
    assert!(messages.len() > 10, "only {} messages were found", messages.len());
}

fn keys(value: &serde_json::Value, all: &mut BTreeSet<String>) {
    all.extend(value.as_object().into_iter().flat_map(|object| object.keys().cloned()));
    let inner = value.as_object().into_iter().flat_map(|object| object.values());
    inner.chain(value.as_array().into_iter().flatten()).for_each(|value| keys(value, all));
}

#[test]
fn the_page_on_reports_has_every_field_of_the_json_report() {
    let page = fs::read_to_string(Path::new(ROOT).join("docs/reference/reports.md")).expect("the page");
    let mut all = BTreeSet::new();
    for report in ["faults", "not-proven", "violated"] {
        let text = fs::read_to_string(Path::new(ROOT).join(format!("tests/snapshots/{report}.json"))).expect("a snapshot");
        keys(&serde_json::from_str(&text).expect("JSON"), &mut all);
    }
    // The snapshots have no `survival`, and none is of `gate`.
    for released in [include_str!("../released/report.tsv"), include_str!("../released/survival.tsv"), include_str!("../released/gate.tsv")]
    {
        let paths = released.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_whitespace().next());
        all.extend(paths.flat_map(|path| path.split('.')).map(ToOwned::to_owned));
    }
    // The keys of `results` are events, which another page lists.
    all.remove("container-killed");
    let missing: Vec<_> = all.iter().filter(|key| !page.contains(&format!("`{key}`"))).collect();
    assert!(missing.is_empty(), "docs/reference/reports.md does not explain {missing:?}");
}
