//! Within a crate, modules never import each other in a circle. The compiler keeps the order of
//! the crates.

use super::{product_sources, read};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::LazyLock,
};

/// The name of a crate, and those of a path below it.
type Module = Vec<String>;
pub(super) type Graph = BTreeMap<String, BTreeSet<String>>;

/// Each module, and the paths that it names outside its tests.
static PATHS: LazyLock<Vec<(Module, Vec<Module>)>> = LazyLock::new(|| {
    let files = product_sources().into_iter().map(|file| (module_of(&file), read(&file)));
    let files =
        files.filter(|(module, _)| !module.iter().any(|name| name == "tests" || name == "main"));
    files.map(|(module, text)| (module.clone(), paths(&module, &text))).collect()
});

fn module_of(path: &Path) -> Module {
    let path = path.strip_prefix("crates").map_or(Path::new("root").join(path), Path::to_owned);
    path.with_extension("")
        .iter()
        .map(|name| name.to_string_lossy().into_owned())
        .filter(|name| !["src", "mod", "lib"].contains(&name.as_str()))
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
        "crate" => path.truncate(1),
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
fn imports(folder: &str) -> Graph {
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
pub(super) fn reached<'g>(from: &str, graph: &'g Graph) -> BTreeSet<&'g str> {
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
    let folders: BTreeSet<String> = product_sources()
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
fn paths_are_found_in_groups_and_alone() {
    let text = "use super::{super::a::{self, b as c}, d::*, };\n// crate::no\nfn e() { crate::wait::Until::within(1) }";
    let found: Vec<String> = paths(&["x".into(), "y".into(), "z".into()], text)
        .iter()
        .map(|path| path.join("::"))
        .collect();
    assert_eq!(found, ["x::a", "x::a::b", "x::y::d", "x::wait::Until::within"]);
}
