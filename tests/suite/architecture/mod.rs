//! Keeps `ARCHITECTURE.md` and `docs/contributing/` true: the map, the owners of dependencies, and
//! the rules that no lint knows.

mod imports;
mod main_path;
mod names;
mod systems;
mod wording;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// The maximum number of lines in one file, not counting blank ones.
const LONGEST: usize = 800;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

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

/// The summary of each folder's `mod.rs`.
fn modules() -> BTreeMap<String, String> {
    let mut modules = BTreeMap::new();
    for path in sources("src") {
        if !path.ends_with("mod.rs") || path.ends_with("tests/mod.rs") {
            continue;
        }
        let name = path.to_string_lossy();
        let summary = summary(&read(&path));
        assert!(!summary.is_empty(), "{name} must begin with its responsibility: //! …");
        modules.insert(name.trim_end_matches("mod.rs").to_owned(), summary);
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
    for path in sources("src") {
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
        modules().into_iter().filter(|(folder, _)| folder.matches('/').count() <= 3)
    {
        map.push_str(&format!("| `{module}` | {sentence} |\n"));
    }
    redis_conformance_testing::same_as_file("docs/contributing/modules.md", &map);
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
        for span in code_spans(&read(&page)).filter(|span| span.starts_with("src/")) {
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

/// Dependencies that the package names, and the modules that own each.
fn owners() -> BTreeMap<String, Vec<String>> {
    let page = read("ARCHITECTURE.md");
    let (_, section) =
        page.split_once("## Dependencies").expect("ARCHITECTURE.md has a section on dependencies");
    let section = section.split("\n## ").next().unwrap_or_default();
    let rows = section.lines().filter(|line| line.starts_with("| `"));
    rows.flat_map(|row| {
        let mut cells = row.trim_matches('|').split('|');
        let (names, owners) = (cells.next().unwrap_or_default(), cells.next().unwrap_or_default());
        let owners: Vec<String> = code_spans(owners).map(ToOwned::to_owned).collect();
        code_spans(names).map(|name| (name.to_owned(), owners.clone())).collect::<Vec<_>>()
    })
    .collect()
}

/// Those for every system, and those for some.
fn dependencies() -> BTreeSet<String> {
    let manifest = read("Cargo.toml");
    let sections = manifest.split("\n[").filter_map(|section| section.split_once("]\n"));
    let ours = sections.filter(|(name, _)| {
        *name == "dependencies" || (name.starts_with("target.") && name.ends_with(".dependencies"))
    });
    ours.flat_map(|(_, lines)| lines.lines())
        .filter_map(|line| line.split_once('='))
        .map(|(name, _)| name.trim().to_owned())
        .collect()
}

#[test]
fn every_dependency_has_its_row() {
    let named: BTreeSet<String> = owners().into_keys().collect();
    assert_eq!(
        named,
        dependencies(),
        "ARCHITECTURE.md, section Dependencies (left), and Cargo.toml (right) name different dependencies"
    );
}

/// Whether a line of code names something of this crate: `nix::…`, not `super::nix::…` or
/// `my_nix::…`.
fn names(line: &str, dependency: &str) -> bool {
    let path = format!("{dependency}::");
    line.match_indices(&path).any(|(at, _)| {
        !line[..at]
            .ends_with(|letter: char| letter.is_alphanumeric() || letter == '_' || letter == ':')
    })
}

/// Whether a module of ours goes by the dependency's name in this file: `mod base64;`,
/// `use super::{base64, …}`.
fn is_our_own(text: &str, dependency: &str) -> bool {
    let code: String = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    code.split(';').any(|statement| {
        let ours = ["use crate::", "use super::", "use self::"]
            .iter()
            .find_map(|start| statement.split_once(start));
        let mut names = ours.into_iter().flat_map(|(_, names)| {
            names.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        });
        statement.ends_with(&format!("mod {dependency}")) || names.any(|name| name == dependency)
    })
}

#[test]
fn only_its_owners_import_a_dependency() {
    let owners = owners();
    let mut strays = Vec::new();
    for path in sources("src") {
        let name = path.to_string_lossy().into_owned();
        let text = read(&path);
        for (dependency, owners) in owners.iter().filter(|(_, owners)| !owners.is_empty()) {
            let krate = dependency.replace('-', "_");
            let allowed = owners.iter().any(|owner| {
                name == *owner || name.starts_with(&format!("{}/", owner.trim_end_matches('/')))
            });
            if allowed || !text.contains(&krate) || is_our_own(&text, &krate) {
                continue;
            }
            let code =
                text.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//"));
            strays.extend(code.filter(|(_, line)| names(line, &krate)).map(|(number, _)| {
                let number = number + 1;
                format!(
                    "{name}:{number}: {dependency} may be imported by {} only",
                    owners.join(", ")
                )
            }));
        }
    }
    assert!(
        strays.is_empty(),
        "call its owner, or add an owner to ARCHITECTURE.md:\n{}",
        strays.join("\n")
    );
}

#[test]
fn only_wait_sleeps() {
    for path in sources("src").into_iter().chain(sources("tests")).chain(sources("fixtures")) {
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
    for path in sources("src")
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
    for path in sources("src").into_iter().chain(sources("fixtures")) {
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
    for path in sources("src").into_iter().chain(sources("tests")).chain(sources("fixtures")) {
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
fn only_commands_and_released_functions_choose_their_own_trust() {
    const DEFAULTS: [(&str, &[&str]); 7] = [
        ("Trust::inherited(", &["src/cli", "crates/manifest/src/render/options.rs"]),
        (
            "LoadOptions::for_library(",
            &[
                "crates/manifest/src/render/load/mod.rs",
                "crates/manifest/src/inventory/mod.rs",
                "crates/runbook/src/run.rs",
                "crates/runbook/src/front.rs",
            ],
        ),
        ("ManifestSet::load(", &["crates/rules/src/recorded.rs"]),
        // A sample for tests.
        ("Subject::new(", &["crates/scenario/src/case/sharing.rs"]),
        ("Subject::supplied(", &[]),
        ("Runbook::new(", &[]),
        ("Front::open(", &[]),
    ];
    let is_test =
        |path: &PathBuf| path.ends_with("tests.rs") || path.iter().any(|part| part == "tests");
    for path in
        sources("src").into_iter().filter(|path| !is_test(path) && !path.starts_with("src/compat"))
    {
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
