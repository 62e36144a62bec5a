//! A chart with its dependencies: its files for reading, and a folder for Helm that leaves the user's untouched.

use super::{Remote, Source, values};
use crate::manifest::{
    Object, Place, files,
    json::{list, text},
    yaml,
};
use flate2::read::GzDecoder;
use futures::future::BoxFuture;
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read as _},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

/// Helm's own limit for an unpacked chart.
const MAX_BYTES: u64 = 100 << 20;
/// Deeper dependencies are a cycle.
const MAX_DEPTH: usize = 8;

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
}

/// The dependencies of a `Chart.yaml` that are folders.
fn local_dependencies(chart: &Path, about: &Value) -> Vec<PathBuf> {
    let folders = list(about, "/dependencies").iter().filter_map(|dependency| text(dependency, "/repository").strip_prefix("file://"));
    folders.map(|folder| files::normal(&chart.join(folder))).collect()
}

/// A chart and the folders that it depends on.
pub(super) fn folders(chart: &Path) -> Vec<PathBuf> {
    let (mut all, mut next) = (vec![files::normal(chart)], 0);
    while let Some(chart) = all.get(next).cloned() {
        let about = values::read(&chart.join("Chart.yaml")).map(|about| about.json).unwrap_or_default();
        let new: Vec<PathBuf> = local_dependencies(&chart, &about).into_iter().filter(|folder| !all.contains(folder)).collect();
        all.extend(new);
        next += 1;
    }
    all
}

fn unpack(archive: &[u8]) -> io::Result<Files> {
    let mut files = Files::new();
    for entry in tar::Archive::new(GzDecoder::new(archive).take(MAX_BYTES)).entries()? {
        let (mut entry, mut content) = (entry?, Vec::new());
        entry.read_to_end(&mut content)?;
        if entry.header().entry_type().is_file() {
            files.insert(entry.path()?.iter().skip(1).collect(), content);
        }
    }
    Ok(files)
}

/// The files of a chart's folder that describe it or hold templates and values.
fn read_folder(chart: &Path) -> io::Result<Files> {
    let (mut files, mut folders) = (Files::new(), vec![PathBuf::new()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(Path::new(".").join(chart).join(&folder))? {
            let name = folder.join(entry?.file_name());
            let (path, is_needed) = (chart.join(&name), name.starts_with("templates") || name.starts_with("charts"));
            if path.is_dir() && is_needed && name.iter().count() < 4 * MAX_DEPTH {
                folders.push(name);
            } else if path.is_file() && (is_needed || files::is_manifest_name(&name) || name == Path::new("Chart.lock")) {
                files.insert(name, fs::read(path)?);
            }
        }
    }
    Ok(files)
}

impl Chart {
    /// Reads a chart, and gets the dependencies that it does not hold.
    pub(super) fn load(source: &Source, depth: usize) -> BoxFuture<'_, Result<Self, String>> {
        Box::pin(Self::load_nested(source, depth))
    }

    async fn load_nested(source: &Source, depth: usize) -> Result<Self, String> {
        let (path, shown) = match source {
            Source::Local(path) => (path.clone(), files::normal(path)),
            Source::Remote(remote) => (remote.fetch().await?, remote.name.clone().into()),
        };
        let files = if path.is_file() { fs::read(&path).and_then(|archive| unpack(&archive)) } else { read_folder(&path) };
        let chart = files.and_then(|files| Self::of_files(files, &shown, depth));
        let mut chart = chart.map_err(|error| format!("the chart {} cannot be read: {error}", shown.display()))?;
        let locked = chart.values(Path::new("Chart.lock")).map(|lock| lock.json).unwrap_or_default();
        for dependency in list(&chart.about.clone(), "/dependencies").iter().filter(|_| !path.is_file()) {
            let (name, repository) = (text(dependency, "/name"), text(dependency, "/repository"));
            if repository.is_empty() || chart.subcharts.iter().any(|known| known.name() == name) {
                continue;
            }
            let source = if let Some(folder) = repository.strip_prefix("file://") {
                Source::Local(values::admitted(files::normal(&path.join(folder)))?)
            } else {
                // A lock that is older than an exact version does not count.
                let mut remote = Remote { version: text(dependency, "/version").into(), name: name.into(), ..Remote::default() };
                let lock = list(&locked, "/dependencies").iter().find(|lock| lock["name"] == name && !remote.is_pinned());
                remote.version = text(lock.unwrap_or(dependency), "/version").into();
                remote.repository = repository.trim_start_matches('@').trim_start_matches("alias:").into();
                Source::Remote(remote)
            };
            chart.subcharts.push(Self::load(&source, depth + 1).await?);
        }
        Ok(Self { path: Some(path), ..chart })
    }

    fn of_files(all: Files, shown: &Path, depth: usize) -> io::Result<Self> {
        if depth > MAX_DEPTH {
            return Err(io::Error::other(format!("its dependencies are nested more than {MAX_DEPTH} levels deep")));
        }
        let (mut files, mut below) = (Files::new(), BTreeMap::<PathBuf, Files>::new());
        for (name, content) in all {
            let [subchart, rest]: [PathBuf; 2] = [name.iter().take(2).collect(), name.iter().skip(2).collect()];
            if !name.starts_with("charts") {
                files.insert(name, content);
            } else if subchart != name {
                below.entry(subchart).or_default().insert(rest, content);
            } else if name.extension().is_some_and(|extension| extension == "tgz") {
                below.insert(name, unpack(&content)?);
            }
        }
        below.retain(|_, files| files.contains_key(Path::new("Chart.yaml")));
        let subcharts = below.into_iter().map(|(name, files)| Self::of_files(files, &shown.join(name), depth + 1));
        let about = files.get(Path::new("Chart.yaml")).ok_or_else(|| io::Error::other("it has no Chart.yaml"))?;
        let about = yaml::embedded(&String::from_utf8_lossy(about)).unwrap_or_default();
        Ok(Self {
            shown: shown.to_owned(),
            about,
            subcharts: subcharts.collect::<io::Result<_>>()?,
            files,
            path: None,
            is_without_defaults: false,
        })
    }

    pub(super) fn name(&self) -> &str {
        self.about["name"].as_str().unwrap_or("release-name")
    }

    /// The subcharts, under each name that their values and templates have.
    fn named_subcharts(&self) -> impl Iterator<Item = (&str, &Self)> {
        self.subcharts.iter().flat_map(|chart| {
            let entries = list(&self.about, "/dependencies").iter().filter(|dependency| dependency["name"] == chart.name());
            entries.filter_map(|dependency| dependency["alias"].as_str()).chain([chart.name()]).map(move |name| (name, chart))
        })
    }

    /// A file by its path below the chart, as Helm names it: where it is, and its text.
    pub(super) fn file(&self, name: &Path) -> Option<(Place, String)> {
        if let Some(content) = self.files.get(name) {
            return Some((Place::of_file(files::normal(&self.shown.join(name))), String::from_utf8_lossy(content).into_owned()));
        }
        let below = name.strip_prefix("charts").ok()?;
        self.named_subcharts().find_map(|(subchart, chart)| chart.file(below.strip_prefix(subchart).ok()?))
    }

    /// The text of a file by the name that reports have for it.
    pub(super) fn text_at(&self, shown: &Path) -> Option<String> {
        let own = shown.strip_prefix(&self.shown).ok().and_then(|name| self.files.get(name));
        own.map(|content| String::from_utf8_lossy(content).into_owned())
            .or_else(|| self.subcharts.iter().find_map(|chart| chart.text_at(shown)))
    }

    pub(super) fn required_file(&self, name: &Path) -> Result<(Place, String), String> {
        self.file(&files::normal(name)).ok_or_else(|| format!("the chart {} has no file {}", self.name(), name.display()))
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
        let below = self
            .named_subcharts()
            .flat_map(|(name, chart)| chart.defaults().into_iter().map(move |(prefix, values)| (format!("/{name}{prefix}"), values)));
        below.chain(self.values(Path::new("values.yaml")).ok().map(|values| (String::new(), values))).collect()
    }

    /// Whether one of its files, or of a subchart's, has one of these words.
    pub(super) fn mentions(&self, words: &[&str]) -> bool {
        let has_one = |content: &Vec<u8>| words.iter().any(|word| String::from_utf8_lossy(content).contains(word));
        self.files.values().any(has_one) || self.subcharts.iter().any(|chart| chart.mentions(words))
    }

    /// The path for Helm. A chart with fetched dependencies or without its defaults is laid out in `scratch`, as links.
    pub(super) fn lay_out(&self, scratch: &Path) -> io::Result<PathBuf> {
        let mut own = std::path::absolute(Path::new(".").join(self.path.as_ref().unwrap_or(&self.shown)))?;
        let fetched: Vec<&Self> = self.subcharts.iter().filter(|chart| chart.path.is_some()).collect();
        if fetched.is_empty() && !self.is_without_defaults {
            return Ok(own);
        }
        if own.is_file() {
            let unpacked = scratch.join("unpacked");
            tar::Archive::new(GzDecoder::new(fs::File::open(&own)?).take(MAX_BYTES)).unpack(&unpacked)?;
            own = fs::read_dir(unpacked)?.next().ok_or_else(|| io::Error::other("the chart is empty"))??.path();
        }
        let copy = scratch.join("chart");
        fs::create_dir_all(copy.join("charts"))?;
        for folder in ["", "charts"].into_iter().filter(|folder| own.join(folder).is_dir()) {
            for entry in fs::read_dir(own.join(folder))? {
                let name = Path::new(folder).join(entry?.file_name());
                if name != Path::new("charts")
                    && name != Path::new(".git")
                    && !(self.is_without_defaults && name == Path::new("values.yaml"))
                {
                    symlink(own.join(&name), copy.join(&name))?;
                }
            }
        }
        for (index, chart) in fetched.into_iter().enumerate() {
            let path = chart.lay_out(&scratch.join(index.to_string()))?;
            symlink(&path, copy.join(format!("charts/fetched-{index}{}", if path.is_file() { ".tgz" } else { "" })))?;
        }
        Ok(copy)
    }
}
