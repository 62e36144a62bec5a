//! Which module imports which, read from the code: drawn in `ARCHITECTURE.md`, and never in a circle.

use super::{PAGE, read, sources, support};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::PoisonError,
};

const BEGIN: &str = "<!-- imports: made from the code; UPDATE=1 cargo test --test suite architecture -->";
const END: &str = "<!-- end of imports -->";

/// What each file or folder of `folder` imports of the others, whose paths begin with one of `prefixes`; tests may import any.
pub(super) fn imports(folder: &str, prefixes: &[&str]) -> BTreeMap<String, BTreeSet<String>> {
    let mut all: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for path in sources(folder) {
        let name = path.to_string_lossy().into_owned();
        let module = name.trim_start_matches(folder).trim_start_matches('/').split(['/', '.']).next().unwrap_or_default().to_owned();
        if ["lib", "main", "mod"].contains(&module.as_str()) || name.ends_with("tests.rs") {
            continue;
        }
        let text = read(&path);
        let code: String = text
            .split("\n#[cfg(test)]\nmod tests")
            .next()
            .unwrap_or_default()
            .lines()
            .filter(|line| !line.trim_start().starts_with("//"))
            .collect();
        let imported = prefixes.iter().flat_map(|prefix| code.split(*prefix).skip(1)).flat_map(first_names);
        // `src/lib.rs` gives this ending to the modules that `compat` wraps.
        let imported = imported.map(|other| other.trim_end_matches("_module").to_owned()).filter(|other| *other != module);
        all.entry(module.clone()).or_default().extend(imported);
    }
    all
}

/// The names that begin the paths after `crate::`: one, or those of a group.
fn first_names(after: &str) -> Vec<String> {
    let name = |text: &str| text.trim().chars().take_while(|letter| letter.is_alphanumeric() || *letter == '_').collect::<String>();
    let Some(group) = after.strip_prefix('{') else { return vec![name(after)] };
    let (mut depth, mut names, mut begin) = (0_i32, Vec::new(), 0);
    for (at, letter) in group.char_indices() {
        match letter {
            '{' => depth += 1,
            ',' if depth == 0 => names.push(name(&group[std::mem::replace(&mut begin, at + 1)..at])),
            '}' if depth == 0 => {
                names.push(name(&group[begin..at]));
                break;
            }
            '}' => depth -= 1,
            _ => {}
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

/// Everything that a module imports, straight or through others.
fn reached<'g>(from: &str, graph: &'g BTreeMap<String, BTreeSet<String>>) -> BTreeSet<&'g str> {
    let mut reached = BTreeSet::new();
    let mut next: Vec<&str> = graph.get(from).into_iter().flatten().map(String::as_str).collect();
    while let Some(module) = next.pop() {
        if reached.insert(module) {
            next.extend(graph.get(module).into_iter().flatten().map(String::as_str));
        }
    }
    reached
}

fn circle(graph: &BTreeMap<String, BTreeSet<String>>) -> Vec<&String> {
    graph.keys().filter(|module| reached(module, graph).contains(module.as_str())).collect()
}

#[test]
fn no_module_imports_itself_through_others() {
    let graph = imports("src", &["crate::"]);
    assert!(circle(&graph).is_empty(), "these modules import each other in a circle: {:?}", circle(&graph));
}

/// The type `World` aside, to which every phrase speaks.
#[test]
fn no_subject_of_phrases_imports_itself_through_others() {
    let graph = imports("src/steps", &["steps::"]);
    assert!(circle(&graph).is_empty(), "these parts of src/steps import each other in a circle: {:?}", circle(&graph));
    let below: Vec<&str> = reached("stage", &graph).into_iter().filter(|name| graph.contains_key(*name)).collect();
    assert!(below.is_empty(), "the stage knows no phrases, and imports {below:?}");
}

#[test]
fn no_file_of_the_cluster_target_imports_itself_through_others() {
    let graph = imports("src/targets/kube", &["super::", "kube::"]);
    assert!(reached("scenario", &graph).contains("cluster"), "the imports were not read: {graph:?}");
    assert!(circle(&graph).is_empty(), "these parts of src/targets/kube import each other in a circle: {:?}", circle(&graph));
}

#[test]
fn no_file_of_gate_or_fix_imports_itself_through_others() {
    for (folder, from, to) in [("src/gate", "sets", "request"), ("src/fix", "search", "trial")] {
        let graph = imports(folder, &["super::"]);
        assert!(reached(from, &graph).contains(to), "the imports were not read: {graph:?}");
        assert!(circle(&graph).is_empty(), "these parts of {folder} import each other in a circle: {:?}", circle(&graph));
    }
}

#[test]
fn observations_and_checks_do_not_import_what_runs_an_event() {
    let graph = imports("src/survival", &["super::", "survival::"]);
    assert!(reached("injectors", &graph).contains("check"), "the imports were not read: {graph:?}");
    assert!(circle(&graph).is_empty(), "these parts of src/survival import each other in a circle: {:?}", circle(&graph));
    for pure in ["check", "events", "observation"] {
        for live in ["deployment", "injectors", "login", "run"] {
            assert!(!reached(pure, &graph).contains(live), "survival::{pure} imports survival::{live}");
        }
    }
}

#[test]
fn no_part_of_manifest_imports_itself_through_others() {
    for (folder, prefix, from, to) in [
        ("src/manifest", "manifest::", "load", "release"),
        ("src/manifest/redis/roles", "roles::", "program", "script"),
        ("src/manifest/render/release", "release::", "in_force", "install"),
    ] {
        let graph = imports(folder, &["super::", prefix]);
        assert!(reached(from, &graph).contains(to), "the imports were not read: {graph:?}");
        assert!(circle(&graph).is_empty(), "these parts of {folder} import each other in a circle: {:?}", circle(&graph));
    }
}

#[test]
fn the_picture_of_the_imports_is_drawn_from_the_code() {
    let _alone = PAGE.lock().unwrap_or_else(PoisonError::into_inner);
    let page = read("ARCHITECTURE.md");
    let (before, rest) = page.split_once(BEGIN).expect("ARCHITECTURE.md has the picture's beginning");
    let (_, after) = rest.split_once(END).expect("ARCHITECTURE.md has the picture's end");
    let graph = imports("src", &["crate::"]);
    let mut picture = String::from("\n```mermaid\nflowchart LR\n");
    for (module, imported) in &graph {
        // An arrow that others already make is left out.
        let around =
            |other: &&String| !imported.iter().any(|between| between != *other && reached(between, &graph).contains(other.as_str()));
        let straight: Vec<&str> = imported.iter().filter(around).map(String::as_str).collect();
        if !straight.is_empty() {
            picture.push_str(&format!("  {module} --> {}\n", straight.join(" & ")));
        }
    }
    support::same_as_file("ARCHITECTURE.md", &format!("{before}{BEGIN}{picture}```\n{END}{after}"));
}

#[test]
fn names_are_found_in_groups_and_alone() {
    assert_eq!(first_names("{ a::{b, c}, d, e::f as g, }; crate"), ["a", "d", "e"]);
    assert_eq!(first_names("wait::Until;"), ["wait"]);
}
