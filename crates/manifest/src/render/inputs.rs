//! Finds every file that can change what a deployment renders.
//!
//! It follows kustomizations, charts and declared releases to any depth, and renders nothing. In
//! doubt, a file counts as an input.

use super::{
    intended::files_named_in,
    kustomization::Kustomization,
    release::{
        Release, ReleaseSummary, SOURCE_IGNORE, is_helmfile, may_declare_release, of_kustomization,
    },
    sources::find_releases,
};
use crate::{
    LoadOptions, Object,
    object::{files, json, yaml},
    redis::redis_content::is_tool_file,
};
use redis_conformance_base::{
    products::mentions_redis,
    root::{BaseFolder, Under as _},
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The files and folders that Helm reads in every chart. Templates may read more through `.Files`.
const CHART_PARTS: [&str; 10] = [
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

/// The fields in which Flux and Argo CD name files.
const PATH_FIELDS: [&str; 7] = [
    "/spec/path",
    "/spec/components",
    "/spec/chart/spec/chart",
    "/spec/chart/spec/valuesFiles",
    "/spec/source/path",
    "/spec/source/helm/valueFiles",
    "/spec/sources",
];

/// The files that rendering some paths depends on.
#[derive(Debug, Default)]
pub struct RenderInputs {
    pub files: BTreeSet<PathBuf>,
    /// Whether there may be more inputs that only rendering would show, as with a chart that
    /// produces Argo CD Applications.
    pub may_be_incomplete: bool,
}

impl RenderInputs {
    /// Returns the path and text of each file that mentions Redis.
    pub fn texts_with_redis(&self, root: &BaseFolder) -> impl Iterator<Item = (&PathBuf, String)> {
        self.files
            .iter()
            .filter_map(|file| Some((file, files::read_searchable(file, root).ok()?)))
            .filter(|(_, text)| mentions_redis(text))
    }
}

/// One file or folder in the [`InputGraph`].
#[derive(Default)]
struct InputNode {
    /// The inputs that this path contributes itself.
    own: RenderInputs,
    /// The paths that it refers to, whose inputs count too.
    references: Vec<PathBuf>,
}

/// Records which paths refer to which, so that each is read only once. Paths are relative to the
/// current folder.
pub struct InputGraph {
    options: LoadOptions,
    /// Nothing outside this folder is read.
    boundary: PathBuf,
    nodes: BTreeMap<PathBuf, InputNode>,
    /// The releases as their files declare them, before any patch.
    pub releases: BTreeSet<ReleaseSummary>,
}

impl InputGraph {
    /// Creates an empty graph that reads nothing outside `top`.
    pub fn within(top: &Path, options: LoadOptions) -> Self {
        Self {
            boundary: top.to_owned(),
            options,
            nodes: BTreeMap::new(),
            releases: BTreeSet::new(),
        }
    }

    /// Returns the inputs of these paths and of everything that they refer to.
    pub fn inputs(&mut self, paths: &[PathBuf]) -> RenderInputs {
        let mut inputs = RenderInputs::default();
        let mut visited = BTreeSet::new();
        let mut pending = paths.to_vec();
        while let Some(path) = pending.pop() {
            let path = files::normalize_path(&path);
            if !visited.insert(path.clone()) {
                continue;
            }

            // The node is taken out of the cache while it is used, and put back below.
            let node = self.nodes.remove(&path).unwrap_or_else(|| self.read_node(&path));
            inputs.files.extend(node.own.files.iter().cloned());
            inputs.may_be_incomplete |= node.own.may_be_incomplete;
            pending.extend_from_slice(&node.references);
            self.nodes.insert(path, node);
        }
        inputs
    }

    /// Returns the inputs of one release.
    pub fn release_inputs(&mut self, release: &ReleaseSummary) -> RenderInputs {
        let mut inputs = self.inputs(&release.folders);
        for file in &release.files {
            inputs.files.extend(with_link_target(file.clone(), self.options.root()));
        }
        inputs
    }

    fn read_node(&mut self, path: &Path) -> InputNode {
        // The current folder may be given as the empty path, which cannot be opened without a `.`.
        let explicit_path = Path::new(".").join(path);
        let Ok(canonical) = explicit_path.under(self.options.root()).canonicalize() else {
            return InputNode::default();
        };
        if !canonical.starts_with(&self.boundary) {
            return InputNode::default();
        }

        let mut node = if canonical.is_dir() {
            read_folder(&explicit_path, self.options.root())
        } else {
            self.read_file(path)
        };

        let root = self.options.root();
        // Symbolic links are inputs too. If `prod` is a link to `v2`, then both a change in `v2`
        // and a new target of `prod` change what `prod/redis.yaml` renders.
        node.references.extend(with_link_target(explicit_path, root));
        let links = path.ancestors().filter(|ancestor| ancestor.under(root).is_symlink());
        node.own.files.extend(links.map(Path::to_owned));
        node
    }

    /// Reads the node of a file, and records the releases that the file declares.
    fn read_file(&mut self, file: &Path) -> InputNode {
        let root = self.options.root();
        let mut node = InputNode::default();
        node.own.files.insert(file.to_owned());

        // Loading reports a file that cannot be read.
        let text = files::read_searchable(file, root).unwrap_or_default();
        let mut releases = Vec::new();
        if files::is_kustomization_file(file)
            && let Ok(Some(kustomization)) = Kustomization::read(&file.with_file_name(""), root)
        {
            node.references = referenced_files(&kustomization, root);
            releases = of_kustomization(&kustomization, &self.options.trust);
            node.own.may_be_incomplete = kustomization_may_redirect(&kustomization);
        } else if files::is_kustomization_file(file) {
            node.references = files_named_in(file, root);
        } else if is_helmfile(file) {
            let helmfiles = [file.to_owned()];
            releases = find_releases(&[], &helmfiles, &self.options);
        } else if may_declare_release(&text) {
            let objects = yaml::documents(&text, &Arc::new(file.to_owned()));
            releases = find_releases(&objects, &[], &self.options);
            node.own.may_be_incomplete = objects.iter().any(has_redirecting_patch)
                || objects.iter().any(has_variable_in_path);
        }

        for release in releases {
            let summary = release.summary(&[]);
            for path in release.referred_files().chain(summary.files.iter().cloned()) {
                node.own.files.extend(with_link_target(path, root));
            }
            node.references.extend_from_slice(&summary.folders);
            self.releases.insert(summary);
        }
        node
    }
}

/// Returns a path with its symbolic links resolved, if it exists, and then the path itself. Git
/// reports the target of a link as changed, not the link.
fn with_link_target(path: PathBuf, root: &BaseFolder) -> Vec<PathBuf> {
    if let Ok(current_folder) = root.folder()
        && let Ok(target) = path.under(root).canonicalize()
    {
        return vec![files::relative(&current_folder, &target), path];
    }
    vec![path]
}

/// Returns the files that a kustomization refers to. A folder is represented by its kustomization
/// file.
fn referenced_files(kustomization: &Kustomization, root: &BaseFolder) -> Vec<PathBuf> {
    let mut referenced = Vec::new();
    for path in kustomization.references() {
        if path.under(root).is_file() {
            referenced.push(path);
        } else if let Some(file) = files::kustomization_in(&path, root) {
            referenced.push(file);
        }
    }
    referenced
}

/// Whether the patches or replacements of a kustomization may point a release to other files.
fn kustomization_may_redirect(kustomization: &Kustomization) -> bool {
    kustomization.patches().iter().any(|patch| may_redirect(&patch.object.json))
        || may_redirect(&kustomization.object.json["replacements"])
}

/// Whether an object's `spec.patches` may point a release to other files.
fn has_redirecting_patch(object: &Object) -> bool {
    json::list(&object.json, "/spec/patches")
        .iter()
        .filter_map(|entry| yaml::embedded(json::text(entry, "/patch")))
        .any(|patch| may_redirect(&patch))
}

fn has_variable_in_path(object: &Object) -> bool {
    PATH_FIELDS
        .iter()
        .filter_map(|field| object.at(field))
        .any(|path| path.to_string().contains("${"))
}

/// Whether a patch or a replacement may point a release to other files, because it touches one of
/// the [`PATH_FIELDS`]. For example, it may change the `spec.path` of a Flux Kustomization.
fn may_redirect(patch: &Value) -> bool {
    // A merge patch has the field itself. A JSON patch names it in the string `"/spec/path"`, and a
    // replacement in the string `"spec.path"`. The last form is converted into the second here.
    let text = patch.to_string().replace("\"spec.", "\"/spec.").replace('.', "/");
    PATH_FIELDS
        .iter()
        .any(|field| patch.pointer(field).is_some() || text.contains(&format!("\"{field}")))
}

fn read_folder(folder: &Path, root: &BaseFolder) -> InputNode {
    let kustomization = files::kustomization_in(folder, root);
    let is_chart = folder.join("Chart.yaml").under(root).is_file();
    let mut node = if is_chart { read_chart(folder, root) } else { InputNode::default() };

    if let Some(kustomization) = kustomization {
        node.references.push(kustomization);
    } else if node.own.files.is_empty() {
        // The folder is neither a kustomization nor a chart with files.
        let entries = folder_entries(folder, root);
        node.references.extend(entries.filter(|path| is_input_of_plain_folder(path, root)));
    }
    node
}

/// Whether an entry counts as an input of a folder that is neither a chart nor a kustomization.
fn is_input_of_plain_folder(path: &Path, root: &BaseFolder) -> bool {
    // Flux leaves out the files that `.sourceignore` lists.
    if path.ends_with(SOURCE_IGNORE) {
        return true;
    }
    let is_subfolder = path.under(root).is_dir() && !path.under(root).is_symlink();
    // This is true for a name such as `helmfile.yaml.gotmpl`.
    let is_manifest_with_suffix = files::is_manifest_name(&path.with_extension(""));
    is_subfolder || files::is_manifest_name(path) || is_manifest_with_suffix
}

fn read_chart(chart: &Path, root: &BaseFolder) -> InputNode {
    let mut chart_files: Vec<PathBuf> =
        CHART_PARTS.iter().flat_map(|name| files_below(&chart.join(name), root)).collect();
    let texts: Vec<String> =
        chart_files.iter().filter_map(|file| files::read_searchable(file, root).ok()).collect();

    // Add the files that templates read, as in `{{ .Files.Get "conf/redis.conf" }}`.
    let texts_after_files = texts.iter().flat_map(|text| text.split(".Files").skip(1));
    let read_by_templates: BTreeSet<&str> = texts_after_files.map(path_read_by_template).collect();
    for path in read_by_templates {
        chart_files.extend(files_below(&chart.join(path), root));
    }

    let links: Vec<PathBuf> =
        chart_files.iter().filter(|file| file.under(root).is_symlink()).cloned().collect();
    let may_be_incomplete = texts.iter().any(|text| may_render_release(text))
        || links.iter().any(|link| link.under(root).is_dir());

    let files = chart_files.iter().map(|file| files::normalize_path(file)).collect();
    let mut references = Release::chart_folders(chart, root);
    references.extend(links);
    InputNode { own: RenderInputs { files, may_be_incomplete }, references }
}

/// Whether a file of a chart may render a release of Flux or Argo CD.
fn may_render_release(text: &str) -> bool {
    may_declare_release(text)
        && ["Application", "HelmRelease", "Kustomization"].iter().any(|kind| text.contains(kind))
}

/// Returns the file or folder that a template reads, given the text after `.Files`. Unless the
/// argument is a string literal, the result is empty, which stands for the whole chart.
fn path_read_by_template(text_after_files: &str) -> &str {
    let argument = [".Get \"", ".GetBytes \"", ".Lines \"", ".Glob \""]
        .iter()
        .find_map(|start| text_after_files.strip_prefix(*start));
    let Some(argument) = argument else { return "" };
    let path = argument.split('"').next().unwrap_or_default();
    if path.starts_with('/') || path.contains("..") {
        return "";
    }

    // A glob stands for the folder above its first wildcard.
    match path.find(['*', '?', '[', '{', '\\']) {
        Some(wildcard) => path[..wildcard].rsplit_once('/').map_or("", |(folder, _)| folder),
        None => path,
    }
}

/// Returns the entries of a folder, except those that belong to development tools.
fn folder_entries(folder: &Path, root: &BaseFolder) -> impl Iterator<Item = PathBuf> {
    let entries = root.entries(folder).unwrap_or_default().into_iter();
    entries.filter(|path| !is_tool_file(&path.file_name().unwrap_or_default().to_string_lossy()))
}

/// Returns all files at or below a path. A symbolic link counts as a file.
pub fn files_below(path: &Path, root: &BaseFolder) -> Vec<PathBuf> {
    match path.under(root).symlink_metadata() {
        Ok(metadata) if metadata.is_dir() => {
            folder_entries(path, root).flat_map(|entry| files_below(&entry, root)).collect()
        }
        Ok(_) => vec![path.to_owned()],
        Err(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn what_a_template_reads_is_below_the_path_of_its_call(folder in "[a-z]{1,5}", name in "[a-z*?]{1,5}") {
            let (plain, computed) = (format!(".Glob \"{folder}/{name}\""), format!(".Get (print \"{folder}\")"));
            prop_assert!(Path::new(&folder).join(name.replace(['*', '?'], "x")).starts_with(path_read_by_template(&plain)));
            prop_assert!(path_read_by_template(&plain).starts_with(&folder) && path_read_by_template(&computed).is_empty());
        }
    }
}
