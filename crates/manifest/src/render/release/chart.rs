//! Loads a Helm chart with its dependencies into memory, and gives access to its files.
//!
//! If Helm must see the chart in a changed form, a copy is written to a scratch folder. The user's
//! own folder is never changed.
//!
//! A remote dependency is pulled only if the values enable it. Until then, an empty *placeholder*
//! chart stands for it.
//!
//! A [`Guard`] stops cycles between charts and limits the size of what is unpacked. A
//! [`ReleaseRevision`] says whether the chart is rendered as an installation or as an upgrade, for
//! which its templates may have to be rewritten.

use super::{ChartSource, Remote, generated, revision::ReleaseRevision, values};
use crate::{
    LoadOptions, Object, Place,
    object::{
        files,
        guard::{Cost, Guard, GuardError},
        json::{list, text},
        pointer, yaml,
    },
};
use flate2::read::GzDecoder;
use futures::future::BoxFuture;
use redis_conformance_base::{
    root::{BaseFolder, OWN_FOLDER, Under as _},
    text,
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read as _},
    os::unix::fs::symlink,
    path::{Component, Path, PathBuf},
};

/// The size of a file's header in a tar archive.
const TAR_HEADER_BYTES: u64 = 512;

/// The contents of files, by their path within a chart.
type ChartFiles = BTreeMap<PathBuf, Vec<u8>>;

/// A Helm chart in memory, with its subcharts.
#[derive(Debug)]
pub(super) struct Chart {
    /// The chart's path in reports. The files of an archive are named as if it were a folder.
    display_path: PathBuf,
    /// The content of `Chart.yaml`.
    metadata: Value,
    /// The chart's own files, without those of subcharts.
    files: ChartFiles,
    subcharts: Vec<Chart>,
    /// The folder or archive on disk. `None` for a placeholder, and for a subchart that was read
    /// from its parent's `charts/`.
    path: Option<PathBuf>,
    /// Whether `values.yaml` was dropped, so that Helm must not see it.
    is_without_defaults: bool,
    /// Set only if this chart is a placeholder. It then says where to pull the real chart from.
    unpulled_dependencies: Option<ChartSource>,
}

/// Loading.
impl Chart {
    /// Reads a chart and its dependencies in the working tree. Empty placeholders stand for the
    /// other dependencies until [`Self::pull_dependencies`] is called.
    pub(super) async fn load(source: &ChartSource, options: &LoadOptions) -> Result<Self, String> {
        let chart = Self::load_boxed(source, &Guard::default(), options).await?;
        chart.check_aliases(&Guard::default()).map_err(|error| error.to_string())?;
        Ok(chart)
    }

    /// Boxes the future of [`Self::load_nested`], which recurses.
    fn load_boxed<'s>(
        source: &'s ChartSource,
        parent_guard: &'s Guard,
        options: &'s LoadOptions,
    ) -> BoxFuture<'s, Result<Self, String>> {
        Box::pin(Self::load_nested(source, parent_guard, options))
    }

    async fn load_nested(
        source: &ChartSource,
        parent_guard: &Guard,
        options: &LoadOptions,
    ) -> Result<Self, String> {
        let base_folder = options.root();
        let (path, display_path) = match source {
            ChartSource::Local(path) => (path.clone(), files::normalize_path(path)),
            ChartSource::Remote(remote) => {
                let archive = remote.fetch(options).await?;
                let archive = absolute(&archive).map_err(|error| error.to_string())?;
                (archive, PathBuf::from(&remote.name))
            }
        };
        let guard = parent_guard.follow(base_folder.canonicalize(&path)).map_err(|refused| {
            guard_error(&display_path.join("Chart.yaml"), refused).to_string()
        })?;

        let is_archive = path.under(base_folder).is_file();
        let files = if is_archive {
            fs::File::open(path.under(base_folder))
                .and_then(|file| unpack(&display_path, file, &guard))
        } else {
            read_folder(&path, &guard, base_folder)
        };
        let chart = files.and_then(|files| Self::from_files(files, &display_path, &guard));
        let mut chart = chart.map_err(|error| {
            format!("the chart {} cannot be read: {error}", display_path.display())
        })?;

        if !is_archive {
            chart.add_dependencies(&path, &guard, options).await?;
        }
        chart.path = Some(Path::new(".").join(path).under(base_folder));
        Ok(chart)
    }

    /// Adds a subchart for each dependency that is not in `charts/`. One that is in the working
    /// tree is loaded, and any other gets a placeholder.
    async fn add_dependencies(
        &mut self,
        folder: &Path,
        guard: &Guard,
        options: &LoadOptions,
    ) -> Result<(), String> {
        let lock = self.parse_file(Path::new("Chart.lock")).map_or_default(|lock| lock.json);
        for dependency in list(&self.metadata, "/dependencies") {
            let name = text(dependency, "/name");
            let repository = text(dependency, "/repository");
            // A dependency without a repository can only come from `charts/`.
            if repository.is_empty() || self.subcharts.iter().any(|chart| chart.name() == name) {
                continue;
            }

            let source = match repository.strip_prefix("file://") {
                Some(relative) => {
                    let path = files::normalize_path(&folder.join(relative));
                    ChartSource::Local(values::checked_path(path, &options.trust)?)
                }
                None => ChartSource::Remote(remote_dependency(dependency, &lock)),
            };
            let is_in_tree =
                matches!(&source, ChartSource::Local(path) if path.under(options.root()).exists());
            let subchart = if is_in_tree {
                Self::load_boxed(&source, guard, options).await?
            } else {
                let display_path = self.display_path.join("charts");
                Self::placeholder(name, source, &display_path, guard)
                    .map_err(|error| error.to_string())?
            };
            self.subcharts.push(subchart);
        }
        Ok(())
    }

    /// Makes the empty chart that stands for a dependency until it is pulled from `source`.
    fn placeholder(
        name: &str,
        source: ChartSource,
        display_path: &Path,
        guard: &Guard,
    ) -> io::Result<Self> {
        let metadata = json!({"apiVersion": "v2", "name": name, "version": "0.0.0"}).to_string();
        let files = ChartFiles::from([("Chart.yaml".into(), metadata.into_bytes())]);
        let empty = Self::from_files(files, display_path, guard)?;
        Ok(Self { unpulled_dependencies: Some(source), ..empty })
    }

    /// Makes a chart from its files. The folders and archives in `charts/` become its subcharts.
    fn from_files(
        all_files: ChartFiles,
        display_path: &Path,
        parent_guard: &Guard,
    ) -> io::Result<Self> {
        let guard = parent_guard.nest().map_err(|error| guard_error(display_path, error))?;

        let mut files = ChartFiles::new();
        let mut files_by_subchart = BTreeMap::<PathBuf, ChartFiles>::new();
        for (name, content) in all_files {
            if !name.starts_with("charts") {
                files.insert(name, content);
                continue;
            }
            // The name is `charts/SUBCHART/FILE` or `charts/ARCHIVE`.
            let subchart: PathBuf = name.iter().take(2).collect();
            let is_in_subchart_folder = subchart != name;
            if is_in_subchart_folder {
                let name_in_subchart: PathBuf = name.iter().skip(2).collect();
                files_by_subchart.entry(subchart).or_default().insert(name_in_subchart, content);
            } else if has_archive_name(&name) {
                let unpacked = unpack(&display_path.join(name), content.as_slice(), &guard)?;
                files_by_subchart.insert(subchart, unpacked);
            }
        }

        let metadata = files
            .get(Path::new("Chart.yaml"))
            .ok_or_else(|| io::Error::other("it has no Chart.yaml"))?;
        let metadata = yaml::embedded(&decode("Chart.yaml", metadata)?).unwrap_or_default();
        if let Some(values) = files.get(Path::new("values.yaml")) {
            decode("values.yaml", values)?;
        }
        // Helm finds no `{{` in UTF-16, and its error does not name the cause.
        let templates = files.iter().filter(|(name, _)| name.starts_with("templates"));
        for (name, content) in templates.filter(|(name, _)| files::is_manifest_name(name)) {
            let is_hidden =
                name.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"."));
            if !is_hidden && content.contains(&0) {
                let error = text::NotText { line: 1 };
                return Err(io::Error::other(format!("in {}, {error}", name.display())));
            }
        }

        let mut subcharts = Vec::new();
        for (name, subchart_files) in files_by_subchart {
            if subchart_files.contains_key(Path::new("Chart.yaml")) {
                subcharts.push(Self::from_files(subchart_files, &display_path.join(name), &guard)?);
            }
        }
        Ok(Self {
            display_path: display_path.to_owned(),
            metadata,
            subcharts,
            files,
            path: None,
            is_without_defaults: false,
            unpulled_dependencies: None,
        })
    }

    /// Pulls the dependencies that the values do not disable.
    pub(super) async fn pull_dependencies(
        &mut self,
        user_values: &Value,
        options: &LoadOptions,
    ) -> Result<(), String> {
        if !self.unpulled_dependencies().is_empty() {
            let values = self.with_defaults(user_values);
            // The top chart's part of the values is the whole document, whose pointer is empty.
            let top_chart_prefix = String::new();
            self.pull_enabled(vec![top_chart_prefix], &values, &Guard::default(), options).await?;
            self.check_aliases(&Guard::default()).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Replaces the placeholders of enabled dependencies, at any depth.
    ///
    /// `prefixes` are the JSON pointers to this chart's part of `values`, one for each name under
    /// which the chart is enabled. A chart with the aliases `cache` and `queue` has `/cache` and
    /// `/queue`.
    fn pull_enabled<'s>(
        &'s mut self,
        prefixes: Vec<String>,
        values: &'s Value,
        guard: &'s Guard,
        options: &'s LoadOptions,
    ) -> BoxFuture<'s, Result<(), String>> {
        Box::pin(async move {
            for subchart in &mut self.subcharts {
                let enabled = enabled_prefixes(subchart.name(), &self.metadata, &prefixes, values);
                if enabled.is_empty() {
                    continue;
                }
                match subchart.unpulled_dependencies.clone() {
                    Some(source) => *subchart = Self::load_boxed(&source, guard, options).await?,
                    None => subchart.pull_enabled(enabled, values, guard, options).await?,
                }
            }
            Ok(())
        })
    }

    /// Fails if aliases multiply the subcharts beyond the guard's limit. Helm renders a subchart
    /// once for each of its aliases, so three nested charts with ten aliases each are rendered a
    /// thousand times.
    fn check_aliases(&self, parent_guard: &Guard) -> io::Result<()> {
        // The guard counts repeated visits of one target. A chart's address in memory identifies
        // it.
        let guard = parent_guard
            .follow(std::ptr::from_ref(self))
            .map_err(|error| guard_error(&self.display_path.join("Chart.yaml"), error))?;
        for (_, subchart) in self.named_subcharts() {
            subchart.check_aliases(&guard)?;
        }
        Ok(())
    }
}

/// Access to the files. A prefix is the JSON pointer to a subchart's part of the values, such as
/// `/redis`. It is empty for the chart itself.
impl Chart {
    /// Returns the name in `Chart.yaml`, or `release-name` if that has none.
    pub(super) fn name(&self) -> &str {
        self.metadata["name"].as_str().unwrap_or("release-name")
    }

    /// Returns the version in `Chart.yaml`, which YAML may have read as a number.
    pub(super) fn version(&self) -> Option<String> {
        match &self.metadata["version"] {
            Value::String(text) => Some(text.clone()),
            Value::Number(number) => Some(number.to_string()),
            _ => None,
        }
    }

    /// Whether this is an empty chart that stands for a dependency which has not been pulled.
    fn is_placeholder(&self) -> bool {
        self.unpulled_dependencies.is_some()
    }

    /// Returns the names of the dependencies that have not been pulled.
    pub(super) fn unpulled_dependencies(&self) -> Vec<&str> {
        let mut names: Vec<&str> =
            self.subcharts.iter().flat_map(Self::unpulled_dependencies).collect();
        if self.is_placeholder() {
            names.push(self.name());
        }
        names
    }

    /// Returns each subchart under each of its aliases, and then under its own name.
    fn named_subcharts(&self) -> Vec<(&str, &Self)> {
        let mut named = Vec::new();
        for subchart in &self.subcharts {
            for dependency in list(&self.metadata, "/dependencies") {
                if dependency["name"] == subchart.name()
                    && let Some(alias) = dependency["alias"].as_str()
                {
                    named.push((alias, subchart));
                }
            }
            named.push((subchart.name(), subchart));
        }
        named
    }

    /// Returns the location and the text of a file. `name` is its path within the chart, as Helm
    /// writes it.
    pub(super) fn file(&self, name: &Path) -> Option<(Place, String)> {
        if let Some(content) = self.files.get(name) {
            let place = Place::of_file(files::normalize_path(&self.display_path.join(name)));
            return Some((place, text::searchable(content)));
        }

        let in_charts = name.strip_prefix("charts").ok()?;
        self.named_subcharts()
            .into_iter()
            .find_map(|(alias, subchart)| subchart.file(in_charts.strip_prefix(alias).ok()?))
    }

    /// Like [`Self::file`], but a missing file is an error.
    pub(super) fn required_file(&self, name: &Path) -> Result<(Place, String), String> {
        self.file(&files::normalize_path(name))
            .ok_or_else(|| format!("the chart {} has no file {}", self.name(), name.display()))
    }

    fn parse_file(&self, name: &Path) -> Result<Object, String> {
        let (place, text) = self.required_file(name)?;
        values::parse(&text, &place)
    }

    /// Finds a template by its path in reports. Returns a prefix and the template's text for each
    /// name under which its chart is used.
    pub(super) fn template_at(&self, display_path: &Path) -> Vec<(String, String)> {
        let mut templates = Vec::new();
        for (name, subchart) in self.named_subcharts() {
            for (prefix, text) in subchart.template_at(display_path) {
                templates.push((format!("/{name}{prefix}"), text));
            }
        }

        if let Ok(name) = display_path.strip_prefix(&self.display_path)
            && let Some(content) = self.files.get(name)
        {
            templates.push((String::new(), text::searchable(content)));
        }
        templates
    }

    /// Returns the texts of the templates of the chart and of its subcharts.
    pub(super) fn templates(&self) -> Vec<&str> {
        let own = self
            .files
            .iter()
            .filter(|(name, _)| name.starts_with("templates"))
            .filter_map(|(_, content)| str::from_utf8(content).ok());
        own.chain(self.subcharts.iter().flat_map(Self::templates)).collect()
    }

    /// Returns the `values.schema.json` of the chart and of its subcharts, each with its prefix.
    pub(super) fn schemas(&self) -> Vec<(String, Value)> {
        let mut schemas = Vec::new();
        if let Some(content) = self.files.get(Path::new("values.schema.json"))
            && let Ok(schema) = serde_json::from_slice::<Value>(content)
        {
            schemas.push((String::new(), schema));
        }

        for (name, subchart) in self.named_subcharts() {
            for (prefix, schema) in subchart.schemas() {
                schemas.push((format!("/{name}{prefix}"), schema));
            }
        }
        schemas
    }

    /// Returns the chart's folder. `None` for an archive, or a subchart within its parent.
    pub(super) fn folder(&self) -> Option<&Path> {
        self.path.as_deref().filter(|path| !path.is_file())
    }

    /// Returns the location of `Chart.yaml`.
    pub(super) fn place(&self) -> Place {
        Place::of_file(files::normalize_path(&self.display_path.join("Chart.yaml")))
    }

    /// Returns the paths of the chart's own files that its templates may take values from.
    pub(super) fn data_files(&self) -> Vec<PathBuf> {
        let reads_files = self.files.iter().any(|(name, content)| {
            name.starts_with("templates") && String::from_utf8_lossy(content).contains(".Files")
        });
        // `Chart.lock` is often ignored, and has only the names and versions of dependencies.
        let is_data = |name: &Path| !name.starts_with("templates") && !name.ends_with("Chart.lock");
        self.files
            .keys()
            .filter(|name| *name == Path::new("values.yaml") || (reads_files && is_data(name)))
            .map(|name| files::normalize_path(&self.display_path.join(name)))
            .collect()
    }

    /// Hides the chart's own `values.yaml`, also from Helm.
    pub(super) fn drop_defaults(&mut self) {
        self.is_without_defaults = self.files.remove(Path::new("values.yaml")).is_some();
    }

    /// Returns the documents with default values, each with its prefix. Those of subcharts come
    /// first.
    pub(super) fn defaults(&self) -> Vec<(String, Object)> {
        let mut defaults = Vec::new();
        for (name, subchart) in self.named_subcharts() {
            for (prefix, document) in subchart.defaults() {
                defaults.push((format!("/{name}{prefix}"), document));
            }
        }
        for document in self.own_defaults() {
            defaults.push((String::new(), document));
        }
        defaults
    }

    /// Returns the documents of `values.yaml`. An invalid file gives none, because Helm reports it.
    fn own_defaults(&self) -> Vec<Object> {
        let Some((place, text)) = self.file(Path::new("values.yaml")) else { return Vec::new() };
        values::documents(&text, &place).unwrap_or_default()
    }

    /// Returns the default values with the user's values merged over them.
    pub(super) fn with_defaults(&self, user_values: &Value) -> Value {
        let mut merged = json!({});
        for (prefix, defaults) in self.defaults() {
            if defaults.json.is_object() {
                let nested_at_prefix = values::document_from_changes(&[(prefix, defaults.json)]);
                values::merge(&mut merged, &nested_at_prefix);
            }
        }
        values::merge(&mut merged, user_values);
        merged
    }

    /// Returns the location of the second YAML document in each `values.yaml` that has one, also in
    /// those of subcharts.
    pub(super) fn second_documents(&self) -> Vec<Place> {
        let mut places: Vec<Place> =
            self.subcharts.iter().flat_map(Self::second_documents).collect();
        if let Some(content) = self.files.get(Path::new("values.yaml"))
            && text::searchable(content).contains("\n---")
            && let Some(second) = self.own_defaults().into_iter().nth(1)
        {
            places.push(second.place);
        }
        places
    }

    /// Whether the default of the value at a JSON pointer is a boolean. That matters because
    /// templates take any text, even "false", for true.
    pub(super) fn has_boolean_default(&self, value_pointer: &str) -> bool {
        self.defaults().iter().any(|(prefix, values)| {
            let default =
                value_pointer.strip_prefix(prefix).and_then(|in_chart| values.at(in_chart));
            default.is_some_and(Value::is_boolean)
        })
    }

    /// Returns all parts of the chart that Helm's output depends on, unless a template reads files.
    pub(super) fn helm_input(&self) -> Value {
        let mut contents = Vec::new();
        for (name, content) in &self.files {
            let is_yaml = !name.starts_with("templates") && files::is_manifest_name(name);
            let content = match str::from_utf8(content) {
                Ok(text) if is_yaml => generated::without_comments(text),
                _ => hex::encode(content).into(),
            };
            contents.push(json!([name.to_string_lossy(), content]));
        }

        let ignored = self.folder().and_then(|folder| fs::read(folder.join(".helmignore")).ok());
        // `.helmignore` may name the folder of a subchart.
        let folder_name = self.folder_name_in_copy(0);
        let subcharts = Vec::from_iter(self.subcharts.iter().map(Self::helm_input));
        json!([contents, ignored, folder_name.to_string_lossy(), subcharts])
    }

    /// Whether a file of the chart or of a subchart contains one of the words.
    pub(super) fn mentions(&self, words: &[&str]) -> bool {
        for content in self.files.values() {
            let text = text::searchable(content);
            if words.iter().any(|word| text.contains(word)) {
                return true;
            }
        }
        self.subcharts.iter().any(|subchart| subchart.mentions(words))
    }
}

/// Writing the chart for Helm.
impl Chart {
    /// Returns the path to pass to Helm. If the chart must differ from its folder or archive, that
    /// is a copy in `scratch`.
    pub(super) fn prepare_for_helm(
        &self,
        scratch: &Path,
        revision: ReleaseRevision<'_>,
    ) -> io::Result<PathBuf> {
        let extra_template = revision.added_template();
        if let Some(path) = &self.path
            && extra_template.is_none()
            && self.is_usable_as_stored(revision)
        {
            return absolute(path);
        }

        let copy = scratch.join("chart");
        self.copy_to(&copy, revision)?;
        if let Some((name, text)) = extra_template {
            write(&copy.join(name), text.as_bytes())?;
        }
        Ok(copy)
    }

    /// Whether Helm can use the chart as it is on disk.
    fn is_usable_as_stored(&self, revision: ReleaseRevision<'_>) -> bool {
        if self.is_without_defaults || self.is_placeholder() {
            return false;
        }
        // Helm would load the evidence of our runs, and refuses a chart with a file above 5 MiB.
        if self.folder().is_some_and(|folder| folder.join(OWN_FOLDER).exists()) {
            return false;
        }
        if self.files.iter().any(|(name, content)| rewritten(name, content, revision).is_some()) {
            return false;
        }
        // A subchart with a path of its own, such as one that was pulled into the cache, is not in
        // this chart's `charts/`. Helm would not find it without a copy.
        self.subcharts
            .iter()
            .all(|chart| chart.path.is_none() && chart.is_usable_as_stored(revision))
    }

    fn copy_to(&self, copy: &Path, revision: ReleaseRevision<'_>) -> io::Result<()> {
        fs::create_dir_all(copy.join("charts"))?;
        self.write_loaded_files(copy, revision)?;
        self.link_other_files(copy)?;

        for (index, subchart) in self.subcharts.iter().enumerate() {
            let folder = copy.join("charts").join(subchart.folder_name_in_copy(index));
            // An unchanged archive is linked. Any other subchart is written as a folder.
            match &subchart.path {
                Some(archive) if archive.is_file() && subchart.is_usable_as_stored(revision) => {
                    symlink(absolute(archive)?, folder.with_extension("tgz"))?;
                }
                _ => subchart.copy_to(&folder, revision)?,
            }
        }
        Ok(())
    }

    fn write_loaded_files(&self, copy: &Path, revision: ReleaseRevision<'_>) -> io::Result<()> {
        for (name, content) in &self.files {
            let stays_inside = name.components().all(|part| matches!(part, Component::Normal(_)));
            if !stays_inside {
                return Err(io::Error::other(format!(
                    "{} of {} is outside the chart",
                    name.display(),
                    self.display_path.display()
                )));
            }

            match rewritten(name, content, revision) {
                Some(text) => write(&copy.join(name), text.as_bytes())?,
                None => write(&copy.join(name), content)?,
            }
        }
        Ok(())
    }

    /// Adds links to `copy` for the entries of the chart's folder that were not loaded, such as a
    /// `files/` folder that templates read.
    fn link_other_files(&self, copy: &Path) -> io::Result<()> {
        let Some(folder) = self.folder() else { return Ok(()) };
        let folder = absolute(folder)?;
        for entry in fs::read_dir(&folder)? {
            let name = entry?.file_name();
            let is_left_out = [".git", OWN_FOLDER, "templates", "values.yaml"]
                .iter()
                .any(|left_out| name == *left_out);
            if !is_left_out && !copy.join(&name).exists() {
                symlink(folder.join(&name), copy.join(name))?;
            }
        }
        Ok(())
    }

    /// Returns the name for this subchart in the `charts/` of a copy. A folder within its parent
    /// keeps its name, because `.helmignore` may list it.
    fn folder_name_in_copy(&self, index: usize) -> PathBuf {
        let is_within_parent = self.path.is_none() && !self.is_placeholder();
        match self.display_path.file_name() {
            Some(name) if is_within_parent && !has_archive_name(&self.display_path) => name.into(),
            _ => format!("dependency-{index}").into(),
        }
    }
}

/// Returns the folder of a chart, and the folders that it depends on at any depth.
pub(super) fn folders(chart: &Path, base_folder: &BaseFolder) -> Vec<PathBuf> {
    let guard = Guard::default();
    let mut visited = Vec::new();
    let mut to_visit = vec![files::normalize_path(chart)];
    while let Some(folder) = to_visit.pop() {
        if guard.mark_first_visit(base_folder.canonicalize(&folder))
            && let Ok(metadata) = values::read(&folder.join("Chart.yaml"), base_folder)
        {
            to_visit.extend(local_dependencies(&folder, &metadata.json));
        }
        visited.push(folder);
    }
    visited
}

/// Returns the folders of the `file://` dependencies in a `Chart.yaml`.
fn local_dependencies(chart: &Path, metadata: &Value) -> Vec<PathBuf> {
    list(metadata, "/dependencies")
        .iter()
        .filter_map(|dependency| text(dependency, "/repository").strip_prefix("file://"))
        .map(|folder| files::normalize_path(&chart.join(folder)))
        .collect()
}

/// Returns the remote chart for a dependency, in the version that `Chart.lock` has for it.
fn remote_dependency(dependency: &Value, lock: &Value) -> Remote {
    let name = text(dependency, "/name");
    let repository = text(dependency, "/repository");
    let mut remote = Remote {
        // `@bitnami` and `alias:bitnami` both mean the repository `bitnami` of `helm repo list`.
        repository: repository.trim_start_matches('@').trim_start_matches("alias:").into(),
        name: name.into(),
        version: text(dependency, "/version").into(),
        ..Remote::default()
    };

    // An exact version in `Chart.yaml` wins, because the lock file may be older.
    if !remote.is_pinned()
        && let Some(locked) = list(lock, "/dependencies").iter().find(|entry| entry["name"] == name)
    {
        remote.version = text(locked, "/version").into();
    }
    remote
}

/// Returns the pointers to a subchart's values, one for each name under which it is enabled.
/// `parent_metadata` is its parent's `Chart.yaml`, and `parent_prefixes` are its parent's pointers.
fn enabled_prefixes(
    subchart_name: &str,
    parent_metadata: &Value,
    parent_prefixes: &[String],
    values: &Value,
) -> Vec<String> {
    let mut enabled = Vec::new();
    for dependency in list(parent_metadata, "/dependencies") {
        if dependency["name"] != subchart_name {
            continue;
        }
        let name = dependency["alias"].as_str().unwrap_or(subchart_name);
        for prefix in parent_prefixes {
            if !is_disabled(dependency, prefix, values) {
                enabled.push(pointer::join(prefix, name));
            }
        }
    }
    enabled
}

/// Whether the values disable a dependency through its `condition` or its `tags`. `prefix` points
/// to the values of its parent.
fn is_disabled(dependency: &Value, prefix: &str, values: &Value) -> bool {
    let name = dependency["alias"].as_str().unwrap_or(text(dependency, "/name"));
    // A condition lists keys such as `redis.enabled`. The first one with a boolean value decides.
    let conditions = text(dependency, "/condition").split(',').map(str::trim);
    for key in conditions.filter(|key| !key.is_empty()) {
        let key_pointer = values::key_to_pointer(key);
        let global =
            if key.starts_with("global.") { pointer::get(values, &key_pointer) } else { None };
        let value = global.or_else(|| pointer::get(values, &format!("{prefix}{key_pointer}")));
        match value.and_then(Value::as_bool) {
            Some(is_enabled) => return !is_enabled,
            // A key such as `redis.enabled` may be set in the `values.yaml` of the dependency
            // `redis` itself. That is unknown until it is pulled, so count it as enabled.
            None if key.split('.').next() == Some(name) => return false,
            None => {}
        }
    }

    // Otherwise the tags decide. They disable it if the values set some of them, and all to false.
    let tag_values: Vec<bool> = list(dependency, "/tags")
        .iter()
        .filter_map(|tag| values["tags"][text(tag, "")].as_bool())
        .collect();
    !tag_values.is_empty() && !tag_values.contains(&true)
}

/// Reads the files of a chart's archive. `name` is the archive's path in errors.
fn unpack(name: &Path, packed: impl io::Read, guard: &Guard) -> io::Result<ChartFiles> {
    let decompressed = GzDecoder::new(packed).take(Cost::Content.limit() as u64);
    let mut archive = tar::Archive::new(decompressed);

    let mut files = ChartFiles::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        spend_file_size(guard, name, entry.size())?;
        let mut content = Vec::new();
        entry.read_to_end(&mut content)?;
        if entry.header().entry_type().is_file() {
            // Drop the archive's top folder: `redis/values.yaml` becomes `values.yaml`.
            files.insert(entry.path()?.iter().skip(1).collect(), content);
        }
    }
    Ok(files)
}

/// Reads the files of a chart's folder that describe the chart, or hold templates and values.
fn read_folder(chart: &Path, guard: &Guard, base_folder: &BaseFolder) -> io::Result<ChartFiles> {
    let mut files = ChartFiles::new();
    let mut to_visit = vec![(PathBuf::new(), guard.clone())];
    while let Some((folder, guard)) = to_visit.pop() {
        for entry in fs::read_dir(Path::new(".").join(chart).join(&folder).under(base_folder))? {
            let name = folder.join(entry?.file_name());
            let path = chart.join(&name);
            let on_disk = path.under(base_folder);
            let is_in_needed_folder = name.starts_with("templates") || name.starts_with("charts");
            let is_needed = is_in_needed_folder
                || files::is_manifest_name(&name)
                || name == Path::new("Chart.lock");

            if on_disk.is_dir() && is_in_needed_folder {
                let followed = guard.follow(base_folder.canonicalize(&path));
                to_visit.push((name, followed.map_err(|error| guard_error(&path, error))?));
            } else if on_disk.is_file() && is_needed {
                spend_file_size(&guard, &path, on_disk.metadata()?.len())?;
                files.insert(name, fs::read(on_disk)?);
            }
        }
    }
    Ok(files)
}

/// Counts the size of a file against the guard's limit, before the file is read. Even an empty file
/// counts as much as its header in an archive.
fn spend_file_size(guard: &Guard, file: &Path, size: u64) -> io::Result<()> {
    let bytes = usize::try_from(size.max(TAR_HEADER_BYTES)).unwrap_or(usize::MAX);
    guard.spend(Cost::Content, bytes).map_err(|error| guard_error(file, error))
}

fn guard_error(path: &Path, error: GuardError) -> io::Error {
    io::Error::other(error.at(Place::of_file(path)))
}

/// Returns the text that Helm must see instead of a file's content, or `None` if the file can stay.
/// Only templates and `values.yaml` change, and the documents of `values.yaml` are merged into one.
fn rewritten(name: &Path, content: &[u8], revision: ReleaseRevision<'_>) -> Option<String> {
    let is_values = name == Path::new("values.yaml");
    if !is_values && !name.starts_with("templates") {
        return None;
    }
    // Another encoding stays, so that Helm accepts or refuses it as it does for the team.
    let text = &str::from_utf8(content).ok().and_then(|_| text::decode(content).ok())?;

    // The search for a separator saves parsing a large file.
    if is_values
        && text.contains("\n---")
        && let Ok(documents) = values::documents(text, &Place::default())
        && let Some(merged) = values::merge_into_one_text(&documents)
    {
        return Some(revision.rewrite(&merged).unwrap_or(merged));
    }
    revision.rewrite(text)
}

/// Decodes a file of a chart. The error names the file.
fn decode(name: &str, content: &[u8]) -> io::Result<String> {
    text::decode(content).map_err(|error| io::Error::other(format!("in {name}, {error}")))
}

fn has_archive_name(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "tgz")
}

/// Makes a path absolute. Joining it to `.` first lets an empty path mean the current folder.
fn absolute(path: &Path) -> io::Result<PathBuf> {
    std::path::absolute(Path::new(".").join(path))
}

/// Writes a file, and creates its folder if necessary.
fn write(file: &Path, content: &[u8]) -> io::Result<()> {
    fs::create_dir_all(file.with_file_name(""))?;
    fs::write(file, content)
}
