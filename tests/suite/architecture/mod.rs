//! Keeps `ARCHITECTURE.md` and `docs/contributing/` true: the map, the crates, and the rules that
//! no lint knows.

mod crates;
mod imports;
mod main_path;
mod names;
mod output;
mod systems;
mod wording;

use redis_conformance_testing::{checkout as root, read, same_as_file};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// The map lists folders such as `crates/base/src/wait/`, and no deeper ones.
const MAP_DEPTH: usize = 4;
/// The maximum number of lines in one file, not counting blank ones.
const LONGEST: usize = 800;

/// Rust files below a folder, relative to the root, sorted.
fn sources(folder: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![root().join(folder)];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a folder of sources") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(path.strip_prefix(root()).expect("below the root").to_path_buf());
            }
        }
    }
    found.sort();
    found
}

/// The Rust files of all crates, without build scripts and test programs.
fn product_sources() -> Vec<PathBuf> {
    let mut all = sources("crates");
    all.retain(|path| path.iter().any(|part| part == "src"));
    all.extend(sources("src"));
    all
}

/// The summary of each crate in `crates/`, and of each folder's `mod.rs`.
fn modules() -> BTreeMap<String, String> {
    let mut modules = BTreeMap::new();
    for path in product_sources() {
        let is_crate = path.starts_with("crates") && path.ends_with("lib.rs");
        let is_folder = path.ends_with("mod.rs") && !path.ends_with("tests/mod.rs");
        if !is_crate && !is_folder {
            continue;
        }
        let name = path.to_string_lossy();
        let summary = summary(&read(&path));
        assert!(!summary.is_empty(), "{name} must begin with its responsibility: //! …");
        modules
            .insert(name.trim_end_matches("mod.rs").trim_end_matches("lib.rs").to_owned(), summary);
    }
    modules
}

/// A module's docs, up to the first line that ends a sentence.
fn summary(source: &str) -> String {
    let mut lines = Vec::new();
    for line in source.lines().map_while(|line| line.strip_prefix("//! ")) {
        lines.push(line);
        if line.ends_with(['.', ':']) {
            break;
        }
    }
    lines.join(" ")
}

#[test]
fn a_folder_s_module_is_its_mod_rs() {
    for path in product_sources() {
        assert!(
            !root().join(path.with_extension("")).is_dir(),
            "move {} into its folder, as mod.rs",
            path.display()
        );
    }
}

#[test]
fn the_map_is_made_from_the_modules_own_first_sentences() {
    let mut map = String::from(
        "<!-- Generated from the first line of each mod.rs; run UPDATE=1 cargo test --test suite architecture to update it. -->\n\
         # Modules\n\n| module | responsibility |\n|---|---|\n",
    );
    for (module, sentence) in
        modules().into_iter().filter(|(folder, _)| folder.matches('/').count() <= MAP_DEPTH)
    {
        map.push_str(&format!("| `{module}` | {sentence} |\n"));
    }
    same_as_file("docs/contributing/modules.md", &map);
}

#[test]
fn every_module_says_what_it_is_for_in_a_sentence() {
    for (module, sentence) in modules() {
        assert!(sentence.ends_with(['.', ':']), "{module}: {sentence:?} is no sentence");
        assert!(sentence.split_whitespace().count() >= 3, "{module}: {sentence:?} says too little");
    }
}

/// What stands between backticks.
fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

#[test]
fn every_path_that_the_pages_name_exists() {
    for entry in fs::read_dir(root().join("docs/decisions")).expect("the decisions") {
        let page = entry.expect("an entry").path();
        for span in code_spans(&read(&page))
            .filter(|span| span.starts_with("src/") || span.starts_with("crates/"))
        {
            assert!(
                root().join(span).exists(),
                "{} names `{span}`, which does not exist",
                page.display()
            );
        }
    }
    let mut pages = ["ARCHITECTURE.md", "CONTRIBUTING.md", "README.md"].map(PathBuf::from).to_vec();
    for entry in fs::read_dir(root().join("docs/contributing")).expect("the pages for contributors")
    {
        pages.push(entry.expect("an entry").path());
    }
    for page in pages {
        // Blocks of code are commands and output, not claims about the tree.
        let text = read(&page);
        let prose: String = text.split("```").step_by(2).collect();
        for span in code_spans(&prose) {
            let looks_like_a_path =
                (span.contains('/') || span.ends_with(".rs") || span.ends_with(".md"))
                    && !span.contains([' ', '<', '*', '{', '$', '@', '…', '='])
                    && !span.starts_with(['/', '-', '.', '~']);
            if looks_like_a_path {
                let here =
                    ["", "src/"].iter().any(|folder| root().join(folder).join(span).exists());
                assert!(here, "{} names `{span}`, which does not exist", page.display());
            }
        }
    }
}

#[test]
fn only_wait_sleeps() {
    for path in product_sources().into_iter().chain(sources("tests")).chain(sources("fixtures")) {
        if path == Path::new("crates/base/src/wait/mod.rs")
            || path == Path::new("tests/suite/architecture/mod.rs")
        {
            continue;
        }
        for (number, line) in read(&path).lines().enumerate() {
            let sleeps = ["thread::sleep", "time::sleep", "sleep_until"]
                .iter()
                .any(|call| line.contains(call));
            assert!(
                !sleeps,
                "{}:{}: wait for a condition: wait::Until",
                path.display(),
                number + 1
            );
        }
    }
}

#[test]
fn only_one_module_lists_the_words_for_secrets() {
    const WORDS: [&str; 9] =
        ["auth", "credential", "pass", "passwd", "password", "pw", "pwd", "secret", "token"];
    let is_test =
        |path: &PathBuf| path.ends_with("tests.rs") || path.iter().any(|part| part == "tests");
    for path in product_sources()
        .into_iter()
        .filter(|path| !is_test(path) && !path.ends_with("redact/names.rs"))
    {
        let text = read(&path).to_lowercase();
        // A long list has one item on each line.
        let code = text
            .split("#[cfg(test)]\nmod tests {")
            .next()
            .unwrap_or_default()
            .replace("\",\n", "\",");
        for line in code.lines() {
            let listed: Vec<_> =
                WORDS.iter().filter(|word| line.contains(&format!("\"{word}\""))).collect();
            assert!(
                listed.len() < 2,
                "{} lists {listed:?}: ask crates/base/src/redact/names.rs",
                path.display()
            );
        }
    }
}

#[test]
fn no_file_is_too_long_to_read() {
    for path in product_sources().into_iter().chain(sources("fixtures")) {
        let lines = read(&path).lines().filter(|line| !line.is_empty()).count();
        assert!(
            lines <= LONGEST,
            "{} has {lines} lines; what are its two responsibilities?",
            path.display()
        );
    }
}

#[test]
fn what_is_left_to_do_stands_in_an_issue() {
    for path in product_sources().into_iter().chain(sources("tests")).chain(sources("fixtures")) {
        if path == Path::new("tests/suite/architecture/mod.rs") {
            continue;
        }
        for (number, line) in read(&path).lines().enumerate() {
            for word in ["TODO", "FIXME", "XXX", "HACK"] {
                let with_issue = line.contains(&format!("{word}(#"));
                assert!(
                    !line.contains(word) || with_issue,
                    "{}:{}: {word} needs an issue: {word}(#12)",
                    path.display(),
                    number + 1
                );
            }
        }
    }
}

#[test]
fn only_commands_and_the_library_choose_their_own_trust() {
    const DEFAULTS: [(&str, &[&str]); 4] = [
        ("Trust::inherited(", &["src/cli", "crates/manifest/src/render/options.rs"]),
        (
            "LoadOptions::for_library(",
            &[
                "crates/manifest/src/render/load/mod.rs",
                // `Subject::sample`, for tests.
                "crates/scenario/src/case/subject.rs",
            ],
        ),
        ("ManifestSet::load(", &["crates/rules/src/recorded.rs"]),
        // A sample for tests.
        ("Subject::sample(", &["crates/scenario/src/case/sharing.rs"]),
    ];
    let is_test =
        |path: &PathBuf| path.ends_with("tests.rs") || path.iter().any(|part| part == "tests");
    for path in product_sources().into_iter().filter(|path| !is_test(path)) {
        let text = read(&path);
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        for (call, callers) in DEFAULTS {
            let may_call = callers.iter().any(|caller| path.starts_with(caller));
            assert!(
                may_call || !code.contains(call),
                "{} calls {call}): pass the LoadOptions of the run",
                path.display()
            );
        }
    }
}
