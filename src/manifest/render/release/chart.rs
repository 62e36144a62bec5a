//! A chart with its dependencies: its files for reading, and a folder for Helm that leaves the
//! user's untouched.

use super::{Remote, Source, revision::Revision, values};
use crate::{
    base::root::{Root, Under as _},
    manifest::{
        LoadOptions, Object, Place,
        object::{
            files,
            guard::{Cost, Guard, Refused},
            json::{list, text},
            pointer, yaml,
        },
    },
};
use flate2::read::GzDecoder;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read as _},
    os::unix::fs::symlink,
    path::{Component, Path, PathBuf},
};

type Files = BTreeMap<PathBuf, Vec<u8>>;

#[derive(Debug)]
pub(super) struct Chart {
    /// What reports call it. The files of an archive are named as if it were a folder.
    shown: PathBuf,
    /// `Chart.yaml`.
    about: Value,
    /// Without those of subcharts.
    files: Files,
    subcharts: Vec<Chart>,
    /// The folder or archive; `None` for a subchart that is within its parent.
    path: Option<PathBuf>,
    /// Helm must not see its `values.yaml`.
    is_without_defaults: bool,
    /// Where the dependency is for which this empty chart stands.
    pending: Option<Source>,
}

/// Whether values switch a dependency off. `prefix` leads to those of its parent.
fn is_off(dependency: &Value, prefix: &str, values: &Value) -> bool {
    let name = dependency["alias"].as_str().unwrap_or(text(dependency, "/name"));
    for key in
        text(dependency, "/condition").split(',').map(str::trim).filter(|key| !key.is_empty())
    {
        let at = values::pointer_of(key);
        let of_all = pointer::get(values, &at).filter(|_| key.starts_with("global."));
        match of_all
            .or_else(|| pointer::get(values, &format!("{prefix}{at}")))
            .and_then(Value::as_bool)
        {
            Some(is_on) => return !is_on,
            // Its own defaults may have this key.
            None if key.split('.').next() == Some(name) => return false,
            None => {}
        }
    }
    let tags: Vec<bool> = list(dependency, "/tags")
        .iter()
        .filter_map(|tag| values["tags"][text(tag, "")].as_bool())
        .collect();
    !tags.is_empty() && !tags.contains(&true)
}

/// The dependencies of a `Chart.yaml` that are folders.
fn local_dependencies(chart: &Path, about: &Value) -> Vec<PathBuf> {
    let folders = list(about, "/dependencies")
        .iter()
        .filter_map(|dependency| text(dependency, "/repository").strip_prefix("file://"));
    folders.map(|folder| files::normal(&chart.join(folder))).collect()
}

/// A chart and the folders that it depends on.
pub(super) fn folders(chart: &Path, root: &Root) -> Vec<PathBuf> {
    let (mut all, mut open, guard) = (Vec::new(), vec![files::normal(chart)], Guard::default());
    while let Some(chart) = open.pop() {
        if guard.is_first_visit(root.real(&chart)) {
            let about = values::read(&chart.join("Chart.yaml"), root)
                .map(|about| about.json)
                .unwrap_or_default();
            open.extend(local_dependencies(&chart, &about));
        }
        all.push(chart);
    }
    all
}

fn refusal(path: &Path, refused: Refused) -> io::Error {
    io::Error::other(refused.at(Place::of_file(path)))
}

/// Spends the size of a file before it is read. An empty one counts as its header in an archive.
fn spend(guard: &Guard, file: &Path, size: u64) -> io::Result<()> {
    guard
        .spend(Cost::Content, usize::try_from(size.max(512)).unwrap_or(usize::MAX))
        .map_err(|refused| refusal(file, refused))
}

fn open_archive(packed: impl io::Read) -> tar::Archive<impl io::Read> {
    tar::Archive::new(GzDecoder::new(packed).take(Cost::Content.limit() as u64))
}

fn unpack(name: &Path, packed: impl io::Read, guard: &Guard) -> io::Result<Files> {
    let mut files = Files::new();
    for entry in open_archive(packed).entries()? {
        let (mut entry, mut content) = (entry?, Vec::new());
        spend(guard, name, entry.size())?;
        entry.read_to_end(&mut content)?;
        if entry.header().entry_type().is_file() {
            files.insert(entry.path()?.iter().skip(1).collect(), content);
        }
    }
    Ok(files)
}

/// The files of a chart's folder that describe it or hold templates and values.
fn read_folder(chart: &Path, guard: &Guard, root: &Root) -> io::Result<Files> {
    let (mut files, mut folders) = (Files::new(), vec![(PathBuf::new(), guard.clone())]);
    while let Some((folder, guard)) = folders.pop() {
        for entry in fs::read_dir(Path::new(".").join(chart).join(&folder).under(root))? {
            let name = folder.join(entry?.file_name());
            let (path, is_needed) =
                (chart.join(&name), name.starts_with("templates") || name.starts_with("charts"));
            if path.under(root).is_dir() && is_needed {
                folders.push((
                    name,
                    guard.follow(root.real(&path)).map_err(|refused| refusal(&path, refused))?,
                ));
            } else if path.under(root).is_file()
                && (is_needed || files::is_manifest_name(&name) || name == Path::new("Chart.lock"))
            {
                spend(&guard, &path, path.under(root).metadata()?.len())?;
                files.insert(name, fs::read(path.under(root))?);
            }
        }
    }
    Ok(files)
}

impl Chart {
    /// Reads a chart and its dependencies in the tree. Empty charts stand for the others until
    /// [`Self::pull_dependencies`].
    pub(super) async fn load(source: &Source, options: &LoadOptions) -> Result<Self, String> {
        let chart = Self::load_boxed(source, &Guard::default(), options).await?;
        chart.check_aliases(&Guard::default()).map_err(|error| error.to_string())?;
        Ok(chart)
    }

    /// Gets the dependencies that are not switched off. `given` has the user's values.
    pub(super) async fn pull_dependencies(
        &mut self,
        given: &Value,
        options: &LoadOptions,
    ) -> Result<(), String> {
        if !self.pending().is_empty() {
            let values = self.with_defaults(given);
            self.pull(vec![String::new()], &values, &Guard::default(), options).await?;
            self.check_aliases(&Guard::default()).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// `prefixes` lead to its values, under each name that is switched on.
    fn pull<'s>(
        &'s mut self,
        prefixes: Vec<String>,
        values: &'s Value,
        guard: &'s Guard,
        options: &'s LoadOptions,
    ) -> BoxFuture<'s, Result<(), String>> {
        Box::pin(async move {
            for chart in &mut self.subcharts {
                let mut on = Vec::new();
                for dependency in list(&self.about, "/dependencies") {
                    let name = dependency["alias"].as_str().unwrap_or(chart.name());
                    let used = prefixes.iter().filter(|prefix| {
                        dependency["name"] == chart.name() && !is_off(dependency, prefix, values)
                    });
                    on.extend(used.map(|prefix| pointer::join(prefix, name)));
                }
                match chart.pending.clone() {
                    _ if on.is_empty() => {}
                    Some(source) => *chart = Self::load_boxed(&source, guard, options).await?,
                    None => chart.pull(on, values, guard, options).await?,
                }
            }
            Ok(())
        })
    }

    /// The names of the dependencies for which empty charts stand.
    pub(super) fn pending(&self) -> Vec<&str> {
        self.subcharts
            .iter()
            .flat_map(Self::pending)
            .chain(self.pending.as_ref().map(|_| self.name()))
            .collect()
    }

    /// These values over its defaults.
    pub(super) fn with_defaults(&self, given: &Value) -> Value {
        let mut all = json!({});
        for (prefix, defaults) in
            self.defaults().into_iter().filter(|(_, defaults)| defaults.json.is_object())
        {
            values::merge(&mut all, &values::overlay(&[(prefix, defaults.json)]));
        }
        values::merge(&mut all, given);
        all
    }

    /// Helm renders a subchart once for each of its aliases.
    fn check_aliases(&self, above: &Guard) -> io::Result<()> {
        let guard = above
            .follow(std::ptr::from_ref(self))
            .map_err(|refused| refusal(&self.shown.join("Chart.yaml"), refused))?;
        self.named_subcharts().try_for_each(|(_, chart)| chart.check_aliases(&guard))
    }

    fn load_boxed<'s>(
        source: &'s Source,
        above: &'s Guard,
        options: &'s LoadOptions,
    ) -> BoxFuture<'s, Result<Self, String>> {
        Box::pin(Self::load_nested(source, above, options))
    }

    async fn load_nested(
        source: &Source,
        above: &Guard,
        options: &LoadOptions,
    ) -> Result<Self, String> {
        let root = options.root();
        let (path, shown) = match source {
            Source::Local(path) => (path.clone(), files::normal(path)),
            Source::Remote(remote) => (
                absolute(&remote.fetch(options).await?).map_err(|error| error.to_string())?,
                remote.name.clone().into(),
            ),
        };
        let guard = &above
            .follow(root.real(&path))
            .map_err(|refused| refusal(&shown.join("Chart.yaml"), refused).to_string())?;
        let files = if path.under(root).is_file() {
            fs::File::open(path.under(root)).and_then(|archive| unpack(&shown, archive, guard))
        } else {
            read_folder(&path, guard, root)
        };
        let chart = files.and_then(|files| Self::of_files(files, &shown, guard));
        let mut chart = chart
            .map_err(|error| format!("the chart {} cannot be read: {error}", shown.display()))?;
        let locked =
            chart.values(Path::new("Chart.lock")).map(|lock| lock.json).unwrap_or_default();
        for dependency in list(&chart.about.clone(), "/dependencies")
            .iter()
            .filter(|_| !path.under(root).is_file())
        {
            let (name, repository) = (text(dependency, "/name"), text(dependency, "/repository"));
            if repository.is_empty() || chart.subcharts.iter().any(|known| known.name() == name) {
                continue;
            }
            let source = if let Some(folder) = repository.strip_prefix("file://") {
                Source::Local(values::admitted(files::normal(&path.join(folder)), &options.trust)?)
            } else {
                // A lock that is older than an exact version does not count.
                let mut remote = Remote {
                    version: text(dependency, "/version").into(),
                    name: name.into(),
                    ..Remote::default()
                };
                let lock = list(&locked, "/dependencies")
                    .iter()
                    .find(|lock| lock["name"] == name && !remote.is_pinned());
                remote.version = text(lock.unwrap_or(dependency), "/version").into();
                remote.repository =
                    repository.trim_start_matches('@').trim_start_matches("alias:").into();
                Source::Remote(remote)
            };
            chart.subcharts.push(
                if matches!(&source, Source::Local(folder) if folder.under(root).exists()) {
                    Self::load_boxed(&source, guard, options).await?
                } else {
                    let about = json!({"apiVersion": "v2", "name": name, "version": "0.0.0"})
                        .to_string()
                        .into_bytes();
                    let empty = Self::of_files(
                        Files::from([("Chart.yaml".into(), about)]),
                        &shown.join("charts"),
                        guard,
                    );
                    Self { pending: Some(source), ..empty.map_err(|error| error.to_string())? }
                },
            );
        }
        Ok(Self { path: Some(Path::new(".").join(path).under(root)), ..chart })
    }

    fn of_files(all: Files, shown: &Path, above: &Guard) -> io::Result<Self> {
        let guard = &above.nest().map_err(|refused| refusal(shown, refused))?;
        let (mut files, mut below) = (Files::new(), BTreeMap::<PathBuf, Files>::new());
        for (name, content) in all {
            let [subchart, rest]: [PathBuf; 2] =
                [name.iter().take(2).collect(), name.iter().skip(2).collect()];
            if !name.starts_with("charts") {
                files.insert(name, content);
            } else if subchart != name {
                below.entry(subchart).or_default().insert(rest, content);
            } else if name.extension().is_some_and(|extension| extension == "tgz") {
                below.insert(subchart, unpack(&shown.join(name), content.as_slice(), guard)?);
            }
        }
        below.retain(|_, files| files.contains_key(Path::new("Chart.yaml")));
        let subcharts =
            below.into_iter().map(|(name, files)| Self::of_files(files, &shown.join(name), guard));
        let about = files
            .get(Path::new("Chart.yaml"))
            .ok_or_else(|| io::Error::other("it has no Chart.yaml"))?;
        let about = yaml::embedded(&String::from_utf8_lossy(about)).unwrap_or_default();
        Ok(Self {
            shown: shown.to_owned(),
            about,
            subcharts: subcharts.collect::<io::Result<_>>()?,
            files,
            path: None,
            is_without_defaults: false,
            pending: None,
        })
    }

    pub(super) fn name(&self) -> &str {
        self.about["name"].as_str().unwrap_or("release-name")
    }

    /// The subcharts, under each name that their values and templates have.
    fn named_subcharts(&self) -> impl Iterator<Item = (&str, &Self)> {
        self.subcharts.iter().flat_map(|chart| {
            let entries = list(&self.about, "/dependencies")
                .iter()
                .filter(|dependency| dependency["name"] == chart.name());
            entries
                .filter_map(|dependency| dependency["alias"].as_str())
                .chain([chart.name()])
                .map(move |name| (name, chart))
        })
    }

    /// A file by its path below the chart, as Helm names it: where it is, and its text.
    pub(super) fn file(&self, name: &Path) -> Option<(Place, String)> {
        if let Some(content) = self.files.get(name) {
            return Some((
                Place::of_file(files::normal(&self.shown.join(name))),
                String::from_utf8_lossy(content).into_owned(),
            ));
        }
        let below = name.strip_prefix("charts").ok()?;
        self.named_subcharts()
            .find_map(|(subchart, chart)| chart.file(below.strip_prefix(subchart).ok()?))
    }

    /// A template by the name that reports have for it: each pointer below which its values are,
    /// with its text.
    pub(super) fn template_at(&self, shown: &Path) -> Vec<(String, String)> {
        let own = shown.strip_prefix(&self.shown).ok().and_then(|name| self.files.get(name));
        let below = self.named_subcharts().flat_map(|(name, chart)| {
            chart
                .template_at(shown)
                .into_iter()
                .map(move |(prefix, text)| (format!("/{name}{prefix}"), text))
        });
        below
            .chain(
                own.map(|content| (String::new(), String::from_utf8_lossy(content).into_owned())),
            )
            .collect()
    }

    /// The texts of its templates and of those of its subcharts.
    pub(super) fn templates(&self) -> Vec<&str> {
        let own = self
            .files
            .iter()
            .filter(|(name, _)| name.starts_with("templates"))
            .filter_map(|(_, text)| str::from_utf8(text).ok());
        own.chain(self.subcharts.iter().flat_map(Self::templates)).collect()
    }

    /// Its `values.schema.json` and those of its subcharts, each with the pointer below which it
    /// applies.
    pub(super) fn schemas(&self) -> Vec<(String, Value)> {
        let own = self
            .files
            .get(Path::new("values.schema.json"))
            .and_then(|content| serde_json::from_slice(content).ok());
        let below = self.named_subcharts().flat_map(|(name, chart)| {
            chart
                .schemas()
                .into_iter()
                .map(move |(prefix, schema)| (format!("/{name}{prefix}"), schema))
        });
        own.map(|schema| (String::new(), schema)).into_iter().chain(below).collect()
    }

    /// Its folder, unless it is an archive.
    pub(super) fn folder(&self) -> Option<&Path> {
        self.path.as_deref().filter(|path| !path.is_file())
    }

    /// Its `Chart.yaml`.
    pub(super) fn place(&self) -> Place {
        Place::of_file(files::normal(&self.shown.join("Chart.yaml")))
    }

    pub(super) fn required_file(&self, name: &Path) -> Result<(Place, String), String> {
        self.file(&files::normal(name))
            .ok_or_else(|| format!("the chart {} has no file {}", self.name(), name.display()))
    }

    fn values(&self, name: &Path) -> Result<Object, String> {
        let (place, text) = self.required_file(name)?;
        values::parse(&text, &place)
    }

    pub(super) fn drop_defaults(&mut self) {
        self.is_without_defaults = self.files.remove(Path::new("values.yaml")).is_some();
    }

    /// The default values, those of subcharts first, each with the pointer below which they apply.
    pub(super) fn defaults(&self) -> Vec<(String, Object)> {
        let below = self.named_subcharts().flat_map(|(name, chart)| {
            chart
                .defaults()
                .into_iter()
                .map(move |(prefix, values)| (format!("/{name}{prefix}"), values))
        });
        below.chain(self.own_defaults().into_iter().map(|values| (String::new(), values))).collect()
    }

    /// The documents of `values.yaml`. Helm reports an invalid one.
    fn own_defaults(&self) -> Vec<Object> {
        self.file(Path::new("values.yaml"))
            .and_then(|(place, text)| values::documents(&text, &place).ok())
            .unwrap_or_default()
    }

    /// Where the second document of its `values.yaml`, or of a subchart's, begins.
    pub(super) fn second_documents(&self) -> Vec<Place> {
        let has_separator =
            self.files.get(Path::new("values.yaml")).is_some_and(|content| has_separator(content));
        let own = has_separator.then(|| self.own_defaults().into_iter().nth(1)).flatten();
        self.subcharts
            .iter()
            .flat_map(Self::second_documents)
            .chain(own.map(|document| document.place))
            .collect()
    }

    /// Whether the default of a value is a boolean. Templates take any text for true.
    pub(super) fn has_switch(&self, at: &str) -> bool {
        self.defaults().iter().any(|(prefix, values)| {
            at.strip_prefix(prefix).and_then(|at| values.at(at)).is_some_and(Value::is_boolean)
        })
    }

    /// Whether one of its files, or of a subchart's, has one of these words.
    pub(super) fn mentions(&self, words: &[&str]) -> bool {
        let has_one = |content: &Vec<u8>| {
            words.iter().any(|word| String::from_utf8_lossy(content).contains(word))
        };
        self.files.values().any(has_one) || self.subcharts.iter().any(|chart| chart.mentions(words))
    }

    /// The path for Helm. A chart that must differ from its folder or archive is laid out in
    /// `scratch`.
    pub(super) fn lay_out(&self, scratch: &Path, revision: Revision<'_>) -> io::Result<PathBuf> {
        let template = revision.template();
        if let Some(own) =
            self.path.as_ref().filter(|_| template.is_none() && self.is_as_stored(revision))
        {
            return absolute(own);
        }
        let copy = scratch.join("chart");
        self.copy_to(&copy, revision)?;
        template.iter().try_for_each(|(name, text)| write(&copy.join(name), text.as_bytes()))?;
        Ok(copy)
    }

    fn is_as_stored(&self, revision: Revision<'_>) -> bool {
        !self.is_without_defaults
            && self.pending.is_none()
            && self.files.iter().all(|(name, content)| rewritten(name, content, revision).is_none())
            && self
                .subcharts
                .iter()
                .all(|chart| chart.path.is_none() && chart.is_as_stored(revision))
    }

    /// Writes the files that were read, and links the others.
    fn copy_to(&self, copy: &Path, revision: Revision<'_>) -> io::Result<()> {
        fs::create_dir_all(copy.join("charts"))?;
        for (name, content) in &self.files {
            if !name.components().all(|part| matches!(part, Component::Normal(_))) {
                return Err(io::Error::other(format!(
                    "{} of {} is outside the chart",
                    name.display(),
                    self.shown.display()
                )));
            }
            write(
                &copy.join(name),
                rewritten(name, content, revision).as_ref().map_or(content, String::as_bytes),
            )?;
        }
        if let Some(own) = self.folder().map(absolute).transpose()? {
            for entry in fs::read_dir(&own)? {
                let name = entry?.file_name();
                if !copy.join(&name).exists()
                    && [".git", "templates", "values.yaml"].iter().all(|left_out| name != *left_out)
                {
                    symlink(own.join(&name), copy.join(name))?;
                }
            }
        }
        for (index, chart) in self.subcharts.iter().enumerate() {
            // `.helmignore` may name the folder of a subchart.
            let folder = chart.shown.file_name().filter(|_| {
                chart.path.is_none()
                    && chart.pending.is_none()
                    && chart.shown.extension().is_none_or(|end| end != "tgz")
            });
            let folder = copy.join("charts").join(
                folder.map_or_else(|| format!("dependency-{index}").into(), ToOwned::to_owned),
            );
            match chart.path.as_ref().filter(|path| path.is_file() && chart.is_as_stored(revision))
            {
                Some(archive) => symlink(absolute(archive)?, folder.with_extension("tgz"))?,
                None => chart.copy_to(&folder, revision)?,
            }
        }
        Ok(())
    }
}

fn absolute(path: &Path) -> io::Result<PathBuf> {
    std::path::absolute(Path::new(".").join(path))
}

fn rewritten(name: &Path, content: &[u8], revision: Revision<'_>) -> Option<String> {
    let is_values = name == Path::new("values.yaml");
    let text =
        str::from_utf8(content).ok().filter(|_| is_values || name.starts_with("templates"))?;
    let merged = (is_values && has_separator(content))
        .then(|| values::merged(&values::documents(text, &Place::default()).ok()?))
        .flatten();
    revision.rewrite(merged.as_deref().unwrap_or(text)).or(merged)
}

/// Whether YAML may have several documents. It saves parsing a large file.
fn has_separator(content: &[u8]) -> bool {
    content.windows(4).any(|bytes| bytes == b"\n---")
}

fn write(file: &Path, content: &[u8]) -> io::Result<()> {
    fs::create_dir_all(file.with_file_name(""))?;
    fs::write(file, content)
}
