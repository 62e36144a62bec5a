//! Finds every file that can change what a deployment renders, through releases at any depth. It
//! renders nothing, and in doubt a file counts.

use super::{
    kustomization::Kustomization,
    release::{Listed, Release, SOURCE_IGNORE, is_helmfile, may_declare, of_kustomization},
    sources::declared,
};
use crate::{
    base::{
        products::mentions_redis,
        root::{Root, Under as _},
    },
    manifest::{
        LoadOptions,
        object::{files, json, yaml},
        redis::concern::is_of_tools,
    },
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

/// What Helm reads of a chart whose templates read no files themselves.
const OF_HELM: [&str; 10] = [
    "Chart.yaml",
    "Chart.lock",
    "requirements.yaml",
    "requirements.lock",
    "values.yaml",
    "values.schema.json",
    ".helmignore",
    "templates",
    "charts",
    "crds",
];

/// The fields by which Flux and Argo CD name files.
const PATHS: [&str; 7] = [
    "/spec/path",
    "/spec/components",
    "/spec/chart/spec/chart",
    "/spec/chart/spec/valuesFiles",
    "/spec/source/path",
    "/spec/source/helm/valueFiles",
    "/spec/sources",
];

/// The files that some paths lead to.
#[derive(Debug, Default)]
pub(crate) struct Inputs {
    pub(crate) files: BTreeSet<PathBuf>,
    /// Only rendering shows where one of them leads, as with a chart of Applications.
    pub(crate) may_be_more: bool,
}

#[derive(Default)]
struct Node {
    own: Inputs,
    next: Vec<PathBuf>,
}

/// Which path leads to which, from the current folder. Each is read once.
pub(crate) struct InputGraph {
    options: LoadOptions,
    /// Nothing outside this folder is read.
    top: PathBuf,
    nodes: BTreeMap<PathBuf, Node>,
    /// The releases as their files declare them, before any patch.
    pub(crate) releases: BTreeSet<Listed>,
}

impl InputGraph {
    pub(crate) fn within(top: &Path, options: LoadOptions) -> Self {
        Self { top: top.to_owned(), options, nodes: BTreeMap::new(), releases: BTreeSet::new() }
    }

    pub(crate) fn inputs(&mut self, paths: &[PathBuf]) -> Inputs {
        let (mut inputs, mut seen, mut open) = (Inputs::default(), BTreeSet::new(), paths.to_vec());
        while let Some(path) = open.pop().map(|path| files::normal(&path)) {
            if !seen.insert(path.clone()) {
                continue;
            }
            let node = self.nodes.remove(&path).unwrap_or_else(|| self.read(&path));
            inputs.files.extend(node.own.files.iter().cloned());
            inputs.may_be_more |= node.own.may_be_more;
            open.extend_from_slice(&node.next);
            self.nodes.insert(path, node);
        }
        inputs
    }

    pub(crate) fn of_release(&mut self, release: &Listed) -> Inputs {
        let mut inputs = self.inputs(&release.folders);
        inputs.files.extend(
            release.files.iter().cloned().flat_map(|path| with_target(path, self.options.root())),
        );
        inputs
    }

    fn read(&mut self, path: &Path) -> Node {
        let here = Path::new(".").join(path);
        let Some(real) = here
            .under(self.options.root())
            .canonicalize()
            .ok()
            .filter(|real| real.starts_with(&self.top))
        else {
            return Node::default();
        };
        let mut node =
            if real.is_dir() { of_folder(&here, self.options.root()) } else { self.of_file(path) };
        node.next.extend(with_target(here, self.options.root()));
        node.own.files.extend(
            path.ancestors()
                .filter(|above| above.under(self.options.root()).is_symlink())
                .map(Path::to_owned),
        );
        node
    }

    fn of_file(&mut self, file: &Path) -> Node {
        let root = self.options.root();
        let (mut node, mut releases) = (Node::default(), Vec::new());
        node.own.files.insert(file.to_owned());
        // Loading reports a file that cannot be read.
        let text = files::read_text(file, root).unwrap_or_default();
        if let Some(Ok(Some(kustomization))) = files::is_kustomization_file(file)
            .then(|| Kustomization::read(&file.with_file_name(""), root))
        {
            let file_of = |path: PathBuf| {
                if path.under(root).is_file() {
                    Some(path)
                } else {
                    files::kustomization_in(&path, root)
                }
            };
            node.next.extend(kustomization.references().into_iter().filter_map(file_of));
            releases = of_kustomization(&kustomization, &self.options.trust);
            let patches = kustomization.patches().into_iter().map(|patch| patch.object.json);
            node.own.may_be_more = patches
                .chain([kustomization.object.json["replacements"].clone()])
                .any(|patch| redirects(&patch));
        } else if is_helmfile(file) {
            releases = declared(&[], &[file.to_owned()], &self.options);
        } else if may_declare(&text) {
            let objects = yaml::documents(&text, &Arc::new(file.to_owned()));
            releases = declared(&objects, &[], &self.options);
            let mut patches =
                objects.iter().flat_map(|object| json::list(&object.json, "/spec/patches"));
            node.own.may_be_more = patches.any(|entry| {
                yaml::embedded(json::text(entry, "/patch")).is_some_and(|patch| redirects(&patch))
            }) || objects.iter().any(|object| {
                PATHS
                    .iter()
                    .filter_map(|field| object.at(field))
                    .any(|path| path.to_string().contains("${"))
            });
        }
        for release in releases {
            let listed = release.listed(&[]);
            node.own.files.extend(
                release
                    .referred_files()
                    .chain(listed.files.iter().cloned())
                    .flat_map(|path| with_target(path, root)),
            );
            node.next.extend_from_slice(&listed.folders);
            self.releases.insert(listed);
        }
        node
    }
}

/// Git names the target of a link as changed.
fn with_target(path: PathBuf, root: &Root) -> impl Iterator<Item = PathBuf> {
    let target = root
        .folder()
        .and_then(|current| Ok(files::relative(&current, &path.under(root).canonicalize()?)));
    target.into_iter().chain([path])
}

/// Whether a patch or a replacement may point a release to other files.
fn redirects(patch: &Value) -> bool {
    let text = patch.to_string().replace("\"spec.", "\"/spec.").replace('.', "/");
    PATHS.iter().any(|field| patch.pointer(field).is_some() || text.contains(&format!("\"{field}")))
}

fn of_folder(folder: &Path, root: &Root) -> Node {
    let kustomization = files::kustomization_in(folder, root);
    let mut node = if folder.join("Chart.yaml").under(root).is_file() {
        of_chart(folder, root)
    } else {
        Node::default()
    };
    if kustomization.is_none() && node.own.files.is_empty() {
        node.next.extend(entries(folder, root).filter(|path| {
            path.ends_with(SOURCE_IGNORE)
                || path.under(root).is_dir() && !path.under(root).is_symlink()
                || [path, &path.with_extension("")].iter().any(|name| files::is_manifest_name(name))
        }));
    }
    node.next.extend(kustomization);
    node
}

fn of_chart(chart: &Path, root: &Root) -> Node {
    let mut own: Vec<PathBuf> =
        OF_HELM.iter().flat_map(|name| files_below(&chart.join(name), root)).collect();
    let texts: Vec<String> =
        own.iter().filter_map(|file| files::read_text(file, root).ok()).collect();
    let read: BTreeSet<&str> =
        texts.iter().flat_map(|text| text.split(".Files").skip(1)).map(path_of_call).collect();
    own.extend(read.into_iter().flat_map(|path| files_below(&chart.join(path), root)));
    let declares = |text: &String| {
        may_declare(text)
            && ["Application", "HelmRelease", "Kustomization"]
                .iter()
                .any(|kind| text.contains(kind))
    };
    let links = own.iter().filter(|file| file.under(root).is_symlink());
    let may_be_more =
        texts.iter().any(declares) || links.clone().any(|link| link.under(root).is_dir());
    let next = Release::folders_of(chart, root).into_iter().chain(links.cloned()).collect();
    Node {
        own: Inputs { files: own.iter().map(|file| files::normal(file)).collect(), may_be_more },
        next,
    }
}

/// The file or folder that a template reads, from the text after `.Files`; empty, and so the whole
/// chart, unless that is a plain string.
fn path_of_call(call: &str) -> &str {
    let argument = [".Get \"", ".GetBytes \"", ".Lines \"", ".Glob \""]
        .iter()
        .find_map(|start| call.strip_prefix(*start));
    let path = argument
        .and_then(|rest| rest.split('"').next())
        .filter(|path| !path.starts_with('/') && !path.contains(".."))
        .unwrap_or("");
    match path.find(['*', '?', '[', '{', '\\']) {
        Some(pattern) => path[..pattern].rsplit_once('/').map_or("", |(folder, _)| folder),
        None => path,
    }
}

fn entries(folder: &Path, root: &Root) -> impl Iterator<Item = PathBuf> {
    let entries = root.entries(folder).into_iter().flatten();
    entries.filter(|path| !is_of_tools(&path.file_name().unwrap_or_default().to_string_lossy()))
}

/// A link counts as a file.
pub(crate) fn files_below(path: &Path, root: &Root) -> Vec<PathBuf> {
    match path.under(root).symlink_metadata() {
        Ok(about) if about.is_dir() => {
            entries(path, root).flat_map(|entry| files_below(&entry, root)).collect()
        }
        Ok(_) => vec![path.to_owned()],
        Err(_) => Vec::new(),
    }
}

impl Inputs {
    /// The texts of the files that name a Redis.
    pub(crate) fn texts_with_redis(&self, root: &Root) -> impl Iterator<Item = (&PathBuf, String)> {
        self.files.iter().filter_map(|file| {
            Some((file, files::read_text(file, root).ok().filter(|text| mentions_redis(text))?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::seeded(64))]

        #[test]
        fn what_a_template_reads_is_below_the_path_of_its_call(folder in "[a-z]{1,5}", name in "[a-z*?]{1,5}") {
            let (plain, computed) = (format!(".Glob \"{folder}/{name}\""), format!(".Get (print \"{folder}\")"));
            prop_assert!(Path::new(&folder).join(name.replace(['*', '?'], "x")).starts_with(path_of_call(&plain)));
            prop_assert!(path_of_call(&plain).starts_with(&folder) && path_of_call(&computed).is_empty());
        }
    }
}
