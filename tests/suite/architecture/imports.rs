//! Which module imports which, read from the code: drawn in `ARCHITECTURE.md`, and never in a
//! circle.

use super::{read, sources};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::LazyLock,
};

const BEGIN: &str =
    "<!-- imports: made from the code; UPDATE=1 cargo test --test suite architecture -->";
const END: &str = "<!-- end of imports -->";

/// The names of a path below `crate`.
type Module = Vec<String>;
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Each module of `src`, and the paths that it names outside its tests.
static PATHS: LazyLock<Vec<(Module, Vec<Module>)>> = LazyLock::new(|| {
    let files = sources("src").into_iter().map(|file| (module_of(&file), read(&file)));
    let files =
        files.filter(|(module, _)| !module.iter().any(|name| name == "tests" || name == "main"));
    files.map(|(module, text)| (module.clone(), paths(&module, &text))).collect()
});

fn module_of(path: &Path) -> Module {
    let path = path.with_extension("");
    path.iter()
        .skip(1)
        .map(|name| name.to_string_lossy().into_owned())
        .filter(|name| name != "mod" && name != "lib")
        .collect()
}

/// The paths in a module's text that begin with `crate` or `super`.
fn paths(module: &[String], text: &str) -> Vec<Module> {
    let code = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let code = code
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"))
        .collect::<Vec<_>>()
        .join("\n");
    let mut found = Vec::new();
    let mut rest = code.as_str();
    while let Some(start) = ["crate::", "super::"].iter().filter_map(|word| rest.find(word)).min() {
        rest = read_tree(&rest[start..], module.to_vec(), &mut found);
    }
    found
}

/// Reads a path, or a tree of them in braces, and returns the text behind it.
fn read_tree<'t>(text: &'t str, mut path: Module, found: &mut Vec<Module>) -> &'t str {
    let text = text.trim_start();
    if let Some(mut rest) = text.strip_prefix('{') {
        while !rest.trim_start().starts_with('}') {
            rest = read_tree(rest, path.clone(), found);
            rest = rest[rest.find([',', '}']).expect("a closing brace")..].trim_start_matches(',');
        }
        return &rest.trim_start()[1..];
    }
    let (name, rest) = text.split_at(
        text.find(|letter: char| !letter.is_alphanumeric() && letter != '_').unwrap_or(text.len()),
    );
    match name {
        "crate" => path.clear(),
        "super" => drop(path.pop()),
        "self" | "" => {}
        _ => path.push(name.to_owned()),
    }
    if let Some(rest) = rest.strip_prefix("::") {
        return read_tree(rest, path, found);
    }
    found.push(path);
    rest
}

/// Which names of a folder each of its files and subfolders imports.
pub(super) fn imports(folder: &str) -> Graph {
    let folder = module_of(Path::new(folder));
    let child = |path: &Module| path.strip_prefix(folder.as_slice())?.first().cloned();
    let mut graph = Graph::new();
    for (name, paths) in PATHS.iter().filter_map(|(module, paths)| Some((child(module)?, paths))) {
        graph
            .entry(name.clone())
            .or_default()
            .extend(paths.iter().filter_map(child).filter(|other| *other != name));
    }
    graph
}

/// Everything that a module imports, straight or through others.
fn reached<'g>(from: &str, graph: &'g Graph) -> BTreeSet<&'g str> {
    let mut reached = BTreeSet::new();
    let mut next: Vec<&str> = graph.get(from).into_iter().flatten().map(String::as_str).collect();
    while let Some(module) = next.pop() {
        if reached.insert(module) {
            next.extend(graph.get(module).into_iter().flatten().map(String::as_str));
        }
    }
    reached
}

#[test]
fn no_module_imports_itself_through_others() {
    let folders: BTreeSet<String> = sources("src")
        .iter()
        .filter_map(|file| Some(file.parent()?.to_string_lossy().into_owned()))
        .collect();
    let graphs: Vec<(&String, Graph)> =
        folders.iter().map(|folder| (folder, imports(folder))).collect();
    let mut circles = Vec::new();
    for (folder, graph) in &graphs {
        let modules: Vec<&str> = graph
            .keys()
            .map(String::as_str)
            .filter(|module| reached(module, graph).contains(module))
            .collect();
        circles.extend((!modules.is_empty()).then_some((folder.as_str(), modules)));
    }
    assert!(circles.is_empty(), "these modules import each other in a circle: {circles:?}");
}

/// The released names in `src/compat/` resolve below `crate` too.
#[test]
fn no_module_uses_a_released_path() {
    let graph = imports("src");
    for (module, imported) in &graph {
        let released: Vec<&String> = imported
            .iter()
            .filter(|name| *name == "compat" || !graph.contains_key(*name))
            .collect();
        assert!(released.is_empty(), "{module} imports {released:?}, which is for other crates");
    }
}

/// The type `World` aside, to which every phrase speaks.
#[test]
fn the_stage_imports_no_steps() {
    let graph = imports("crates/scenario/src/steps");
    assert!(reached("redis", &graph).contains("stage"), "the imports were not read: {graph:?}");
    let below: Vec<&str> =
        reached("stage", &graph).into_iter().filter(|name| graph.contains_key(*name)).collect();
    assert!(below.is_empty(), "the stage knows no phrases, and imports {below:?}");
}

#[test]
fn observations_and_checks_do_not_import_what_runs_an_event() {
    let graph = imports("crates/survival/src");
    assert!(reached("injectors", &graph).contains("check"), "the imports were not read: {graph:?}");
    for pure in ["check", "events", "observation"] {
        for live in ["deployment", "injectors", "login", "run"] {
            assert!(
                !reached(pure, &graph).contains(live),
                "survival::{pure} imports survival::{live}"
            );
        }
    }
}

#[test]
fn the_picture_of_the_imports_is_drawn_from_the_code() {
    let page = read("ARCHITECTURE.md");
    let (before, rest) =
        page.split_once(BEGIN).expect("ARCHITECTURE.md has the picture's beginning");
    let (_, after) = rest.split_once(END).expect("ARCHITECTURE.md has the picture's end");
    let graph = imports("src");
    let mut picture = String::from("\n```mermaid\nflowchart LR\n");
    for (module, imported) in &graph {
        // An arrow that others already make is left out.
        let around = |other: &&String| {
            !imported.iter().any(|between| {
                between != *other && reached(between, &graph).contains(other.as_str())
            })
        };
        let straight: Vec<&str> = imported.iter().filter(around).map(String::as_str).collect();
        if !straight.is_empty() {
            picture.push_str(&format!("  {module} --> {}\n", straight.join(" & ")));
        }
    }
    redis_conformance_testing::same_as_file(
        "ARCHITECTURE.md",
        &format!("{before}{BEGIN}{picture}```\n{END}{after}"),
    );
}

#[test]
fn paths_are_found_in_groups_and_alone() {
    let text = "use super::{super::a::{self, b as c}, d::*, };\n// crate::no\nfn e() { crate::wait::Until::within(1) }";
    let found: Vec<String> = paths(&["x".into(), "y".into(), "z".into()], text)
        .iter()
        .map(|path| path.join("::"))
        .collect();
    assert_eq!(found, ["x::a", "x::a::b", "x::y::d", "wait::Until::within"]);
}
