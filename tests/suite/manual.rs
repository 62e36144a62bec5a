//! Runs the examples of the manual, so that a page shows what its reader gets.
//!
//! A fenced block is an example if a word with `=` follows its language.
//! ```` ```yaml file=k8s/redis.yaml ```` is written to disk, and with `append=` added to the file. `$CHECKOUT`
//! is this repository.
//! ```` ```console exit=1 ```` runs the lines that begin with `$ ` and expects that exit code and the other lines, in their order. In
//! them `…` stands for any text, and a time for any other time. ```` ```console from=docs/manifests/plain.md ```` repeats lines of that page.
//! If the line `> For the examples you need …` links to a page, the examples start with the files that those of that page leave.
//! A page that needs Docker, a cluster or an image names the file of its test instead: `<!-- run by tests/kind/manual.rs -->`.
//! `PAGES=recipes,start/` runs only the pages with one of these texts in their path.

use crate::examples::{Block, blocks, needs, read, try_page};
use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
/// The most words of a written page, without its fenced blocks.
const MOST_WORDS: usize = 1200;
/// The pages and folders of the book that serve no task of a user.
const NO_TASK: [&str; 5] = ["SUMMARY.md", "index.md", "reference", "contributing", "decisions"];
/// The task pages whose opening example no test can run, and why.
const WITHOUT_EXAMPLE: [(&str, &str); 1] =
    [("manifests/images.md", "it needs a public registry and another machine")];

fn pages_in(folder: &Path) -> Vec<(PathBuf, String)> {
    let mut pages = Vec::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            pages.extend(pages_in(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push((path.clone(), read(&path)));
        }
    }
    pages.sort();
    pages
}

fn book() -> PathBuf {
    Path::new(ROOT).join("docs").canonicalize().expect("docs/")
}

/// The README and every page under `docs/`.
fn pages() -> Vec<(PathBuf, String)> {
    let mut pages = vec![(Path::new(ROOT).join("README.md"), read("README.md"))];
    pages.extend(pages_in(&book()));
    pages
}

/// The file of the test that runs this page, unless it is this file.
fn own_test(page: &str) -> Option<&str> {
    page.lines().find_map(|line| line.strip_prefix("<!-- run by ")?.strip_suffix(" -->"))
}

#[test]
fn a_page_with_its_own_test_is_named_there() {
    for (path, page) in pages_in(&book()) {
        let Some(test) = own_test(&page) else { continue };
        let name =
            format!("\"docs/{}\"", path.strip_prefix(book()).expect("in the book").display());
        assert!(read(test).contains(&name), "{test} does not run {name}");
    }
}

#[test]
#[ignore = "slow: runs every example"]
fn every_example_of_the_manual_does_what_its_page_says() {
    let wanted = env::var("PAGES").unwrap_or_default();
    let mut wrong = Vec::new();
    let mut ran = 0;
    for (path, page) in pages() {
        if own_test(&page).is_none()
            && wanted.split(',').any(|part| path.to_string_lossy().contains(part))
        {
            let folder = tempfile::tempdir().expect("a temporary folder");
            wrong.extend(try_page(&path, folder.path(), None));
            ran += blocks(&page).iter().filter_map(|block| block.word("exit")).count();
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    let fewest = if wanted.is_empty() { 30 } else { 1 };
    assert!(ran >= fewest, "only {ran} examples were found");
}

/// Whether the first section with a fenced block has one that is marked as an example.
fn opens_with_example(page: &str) -> bool {
    let all = blocks(page);
    let Some(first) = all.first() else { return false };
    let end = first.line
        + page.lines().skip(first.line).take_while(|line| !line.starts_with("## ")).count();
    // A file alone tests nothing.
    let runs_commands = all.iter().any(|block| block.word("exit").is_some());
    let marks: &[&str] = if runs_commands { &["from", "exit", "file"] } else { &["from"] };
    let mut opening = all.iter().filter(|block| block.line <= end);
    opening.any(|block| marks.iter().any(|mark| block.word(mark).is_some()))
}

#[test]
fn every_task_page_opens_with_a_tested_example() {
    let mut without = BTreeSet::new();
    for (path, page) in pages_in(&book()) {
        let name = path.strip_prefix(book()).expect("in the book");
        let is_task = !NO_TASK.iter().any(|other| name.starts_with(other));
        if is_task && !opens_with_example(&page) {
            without.insert(name.display().to_string());
        }
    }
    for (name, reason) in WITHOUT_EXAMPLE {
        assert!(without.remove(name), "{name} no longer needs its exception: {reason}");
    }
    assert!(
        without.is_empty(),
        "open these pages with an example that has `exit=` or `from=`: {without:#?}"
    );
}

#[test]
fn a_page_that_writes_files_says_where() {
    for (path, page) in pages() {
        let writes = blocks(&page).iter().any(|block| block.word("file").is_some());
        assert!(!writes || needs(&page).is_some(), "{} must say what it needs", path.display());
    }
}

#[test]
fn every_quotation_is_in_its_source() {
    let mut wrong = Vec::new();
    for (path, page) in pages() {
        for block in blocks(&page) {
            let Some(source) = block.word("from").map(read) else { continue };
            let strange =
                block.text.lines().filter(|line| !source.lines().any(|known| known == *line));
            wrong.extend(strange.map(|line| {
                format!(
                    "{}:{} repeats a line that is not there: {line}",
                    path.display(),
                    block.line
                )
            }));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A page without its fenced blocks.
fn prose(page: &str) -> String {
    page.split("```").step_by(2).collect()
}

/// How many headings of a page have this anchor.
fn headings(page: &Path, anchor: &str) -> usize {
    let prose = prose(&fs::read_to_string(page).expect("a page")).to_lowercase();
    let titles = prose
        .lines()
        .filter(|line| line.starts_with('#'))
        .map(|line| line.trim_start_matches('#').trim().replace(' ', "-"));
    titles
        .filter(|title| {
            title
                .chars()
                .filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter))
                .eq(anchor.chars())
        })
        .count()
}

#[test]
fn every_link_of_the_manual_leads_to_a_file_and_to_one_heading() {
    let mut wrong = Vec::new();
    let for_contributors = ["ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md"]
        .map(|name| (Path::new(ROOT).join(name), read(name)));
    for (path, page) in pages().into_iter().chain(for_contributors) {
        for link in prose(&page)
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next())
            .filter(|link| !link.contains("://"))
        {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let file = if file.is_empty() {
                path.clone()
            } else {
                path.parent().expect("a folder").join(file)
            };
            if !file.exists() || (!anchor.is_empty() && headings(&file, anchor) != 1) {
                wrong.push(format!("{}: {link}", path.display()));
            } else if path.starts_with(book())
                && !file.canonicalize().expect("a file").starts_with(book())
            {
                wrong.push(format!("{}: {link} is not in the built book", path.display()));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "these links lead nowhere, or to several headings:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn the_index_lists_every_page() {
    let index = read("docs/SUMMARY.md");
    for (path, _) in pages_in(&book()) {
        let link = format!("({})", path.strip_prefix(book()).expect("in the book").display());
        assert!(
            link == "(SUMMARY.md)" || index.contains(&link),
            "docs/SUMMARY.md has no link {link}"
        );
    }
}

fn words(page: &str) -> usize {
    prose(page).split_whitespace().filter(|word| word.contains(char::is_alphanumeric)).count()
}

#[test]
fn every_written_page_is_short() {
    let mut long = Vec::new();
    // A generated page begins with a comment that names its source.
    for (path, page) in pages().into_iter().filter(|(_, page)| !page.starts_with("<!--")) {
        let words = words(&page);
        if words > MOST_WORDS {
            long.push((path, words));
        }
    }
    assert!(
        long.is_empty(),
        "shorten or split the pages with more than {MOST_WORDS} words: {long:#?}"
    );
}

#[test]
fn the_front_pages_for_contributors_are_short() {
    for (name, most) in [("CONTRIBUTING.md", 800), ("ARCHITECTURE.md", 2400)] {
        let words = words(&read(name));
        assert!(
            words <= most,
            "{name} has {words} words, and may have {most}: move details to docs/contributing/"
        );
    }
}

/// Messages of pinned versions print these paths.
#[test]
fn the_roles_for_clusters_stay_where_they_are() {
    for path in ["docs/cluster-role.yaml", "docs/namespace-role.yaml"] {
        assert!(read(path).contains("rules:"), "{path}");
    }
}

#[test]
fn the_manual_has_two_terms_for_no_answer() {
    for (path, page) in pages() {
        // Names in JSON are in backticks.
        let text = prose(&page).split('`').step_by(2).collect::<String>().to_lowercase();
        for term in [
            "untested",
            "not tried",
            "not proven",
            "*not here*",
            "*broken*",
            "*skipped*",
            "is undecided",
            "is unsupported",
        ] {
            assert!(
                !text.contains(term),
                "{} says {term:?}; write \"not tested\" or \"no verdict\"",
                path.display()
            );
        }
    }
}

/// The program's sources with single spaces, and without Rust's line ends within a text.
fn sources(folder: &Path) -> String {
    let paths =
        fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    let text = |path: PathBuf| {
        if path.is_dir() { sources(&path) } else { fs::read_to_string(path).unwrap_or_default() }
    };
    paths
        .map(text)
        .collect::<String>()
        .replace("\\\n", "")
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

/// Blocks of the language `text` are messages of the program; others come from other programs.
#[test]
fn every_message_in_troubleshooting_is_one_of_the_program_s() {
    let said = ["src", "crates"].map(|folder| sources(&Path::new(ROOT).join(folder))).concat();
    let page = read("docs/targets/troubleshooting.md");
    let messages: Vec<Block> =
        blocks(&page).into_iter().filter(|block| block.info == "text").collect();
    let strange = |block: &Block| {
        block
            .text
            .split('…')
            .map(str::trim)
            .find(|part| !said.contains(part))
            .map(ToOwned::to_owned)
    };
    let strange: Vec<_> =
        messages.iter().filter_map(|block| Some((block.line, strange(block)?))).collect();
    assert!(
        strange.is_empty(),
        "docs/targets/troubleshooting.md quotes, by line, what the program does not say: {strange:#?}"
    );
    assert!(messages.len() > 10, "only {} messages were found", messages.len());
}

fn keys(value: &serde_json::Value, all: &mut BTreeSet<String>) {
    all.extend(value.as_object().into_iter().flat_map(|object| object.keys().cloned()));
    let inner = value.as_object().into_iter().flat_map(|object| object.values());
    inner.chain(value.as_array().into_iter().flatten()).for_each(|value| keys(value, all));
}

#[test]
fn the_pages_on_json_have_every_field_of_the_json_report() {
    let page = ["json", "json-survival", "json-guarantees"]
        .map(|name| read(format!("docs/reference/{name}.md")))
        .concat();
    let mut all = BTreeSet::new();
    for report in ["faults", "not-proven", "violated"] {
        let text =
            fs::read_to_string(Path::new(ROOT).join(format!("tests/snapshots/{report}.json")))
                .expect("a snapshot");
        keys(&serde_json::from_str(&text).expect("JSON"), &mut all);
    }
    // The snapshots have no `survival`, and none is of `gate`.
    for released in [
        include_str!("../stable/report.tsv"),
        include_str!("../stable/survival.tsv"),
        include_str!("../stable/gate.tsv"),
    ] {
        let paths = released
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| line.split_whitespace().next());
        all.extend(paths.flat_map(|path| path.split('.')).map(ToOwned::to_owned));
    }
    // The keys of `results` are events, which another page lists.
    all.remove("container-killed");
    let missing: Vec<_> = all.iter().filter(|key| !page.contains(&format!("`{key}`"))).collect();
    assert!(missing.is_empty(), "docs/reference/json*.md do not explain {missing:?}");
}
