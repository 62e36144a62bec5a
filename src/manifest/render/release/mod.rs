//! Helm releases: what the command line, Flux, Argo CD, helmfile and kustomize declare, and the
//! objects that Helm makes of it.

mod argo;
mod budget;
mod calls;
mod chart;
mod declared;
mod fetch;
mod flux;
mod folder;
mod given;
mod helmfile;
mod in_force;
mod install;
mod kustomize;
mod ownership;
mod post_render;
mod probe;
mod random;
mod render;
mod repository;
mod revision;
mod source_ignore;
mod stand_ins;
mod upgrade;
mod values;
mod variables;

use super::overlay::Overlay;
pub(in crate::manifest) use crate::manifest::redis::concern::may_declare;
use crate::{
    base::{
        products::{is_redis, mentions_redis},
        redact::Redactor,
        root::{Root, Under as _},
    },
    manifest::{
        Place,
        object::{files, yaml},
        redis::concern::below_redis,
    },
};
pub(in crate::manifest) use declared::{Declared, Installs, LeadsToRedis, declarations};
pub(crate) use declared::{Listed, is_policy};
pub(in crate::manifest) use folder::{Folder, Tool};
pub(crate) use given::GivenSecrets;
pub(in crate::manifest) use helmfile::{files_in as helmfiles_in, is_helmfile};
pub(crate) use in_force::InForce;
pub(crate) use install::Releases;
pub(in crate::manifest) use kustomize::read as of_kustomization;
pub(crate) use ownership::{Owned, Owner, Removal};
pub(crate) use render::SECOND_DOCUMENT;
pub(in crate::manifest) use repository::files_with_variables;
use serde_json::json;
pub(in crate::manifest) use source_ignore::SOURCE_IGNORE;
pub(super) use stand_ins::MARKER;
use std::path::{Path, PathBuf};
pub(crate) use values::{Change, Proven, Searches};
use values::{Set, Values};

/// Subfolders of a chart with one values file per environment.
const ENVIRONMENTS: [&str; 4] = ["values", "env", "envs", "environments"];

/// What the command line says about every release of the run.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChartOptions {
    pub(crate) values: Vec<PathBuf>,
    pub(crate) set: Vec<String>,
    /// These three are for a chart that no file declares.
    pub(crate) version: Option<String>,
    pub(crate) name: Option<String>,
    pub(crate) namespace: Option<String>,
    /// The declared releases to render; all if empty.
    pub(crate) only: Vec<String>,
    /// The same for `gate`, which also names those within a release.
    pub(crate) rendered: Vec<String>,
    /// Manifests that may hold the ConfigMaps and Secrets of `valuesFrom`.
    pub(crate) with: Vec<PathBuf>,
    pub(crate) offline: bool,
    /// Where pulled charts are kept.
    pub(crate) cache: Option<PathBuf>,
    /// Gets the secrets among `set` when a chart is rendered.
    pub(crate) secrets: GivenSecrets,
}

impl ChartOptions {
    /// Makes the passwords in the files of `--values` known to a redactor. A file that cannot be
    /// read gave no chart a value.
    pub(crate) fn teach_secrets(&self, redactor: &Redactor, root: &Root) {
        let values: Vec<_> = self
            .values
            .iter()
            .filter_map(|file| yaml::embedded(&files::read_text(file, root).ok()?))
            .collect();
        redactor.objects(&values);
    }

    pub(in crate::manifest) fn selects_releases(&self) -> bool {
        !self.only.is_empty() || !self.rendered.is_empty()
    }
}

/// A chart with its values.
#[derive(Clone, Debug)]
pub(in crate::manifest) struct Release {
    /// Default: the chart's name.
    name: Option<String>,
    namespace: Option<String>,
    source: Source,
    /// Later ones override earlier ones.
    values: Vec<Values>,
    /// They override all `values`.
    set: Vec<Set>,
    /// The first of `values` take the place of the chart's `values.yaml`.
    replaces_defaults: bool,
    /// Its tool applies what `helm template` prints, so an installation and an upgrade are alike.
    is_templated: bool,
    /// Its tool is told to leave Secrets as they are in the cluster.
    keeps_secrets: bool,
    /// It names a source of values that the checkout lacks.
    may_get_more: bool,
    post_renderers: Vec<Overlay>,
}

/// Where a chart is.
#[derive(Clone, Debug)]
enum Source {
    /// A folder or an archive.
    Local(PathBuf),
    Remote(Remote),
}

#[derive(Clone, Debug, Default)]
struct Remote {
    /// A URL, or a name from `helm repo list`.
    repository: String,
    name: String,
    /// A version or a range; empty for the newest.
    version: String,
    /// The OCI registry has no TLS.
    plain_http: bool,
}

impl Remote {
    /// The chart that the last part of a reference names.
    fn at(reference: &str, version: &str) -> Self {
        let (repository, name) = reference.rsplit_once('/').unwrap_or(("", reference));
        Self {
            repository: repository.into(),
            name: name.into(),
            version: version.into(),
            plain_http: false,
        }
    }
}

/// Whether Helm would fetch a chart for a name that is no path. `repo/chart` is one if it has a
/// version or Helm knows the repository.
pub(crate) fn is_chart_reference(name: &str, has_version: bool, root: &Root) -> bool {
    let is_in_repository = |(repository, chart): (&str, &str)| {
        !chart.contains('/')
            && !repository.is_empty()
            && !Path::new(repository).under(root).exists()
            && (has_version || fetch::knows(repository))
    };
    ["oci://", "http://", "https://"].iter().any(|scheme| name.starts_with(scheme))
        || name.split_once('/').is_some_and(is_in_repository)
}

/// Whether the name or the folder of a file says that it holds values for a chart.
pub(in crate::manifest) fn is_values_file(file: &Path, root: &Root) -> bool {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    stem.split(['-', '.', '_']).any(|word| word == "values")
        || file.with_file_name("").ends_with("values")
        || chart_of_values(file, root).is_some()
}

/// The chart for which a file has the values of one environment, such as `values-prod.yaml` or
/// `envs/prod.yaml`.
pub(in crate::manifest) fn chart_of_values<'f>(file: &'f Path, root: &Root) -> Option<&'f Path> {
    let (folder, stem) = (
        file.parent().filter(|_| files::is_manifest_name(file))?,
        file.file_stem()?.to_string_lossy(),
    );
    let is_values = stem != "values"
        && stem != "values.schema"
        && stem.split(['-', '.', '_']).any(|word| word == "values");
    let chart = if ENVIRONMENTS.iter().any(|name| folder.ends_with(name)) {
        folder.parent()?
    } else {
        Some(folder).filter(|_| is_values)?
    };
    let is_manifest = || {
        files::read_text(file, root)
            .ok()
            .and_then(|text| yaml::embedded(&text))
            .is_some_and(|json| json["apiVersion"].is_string())
    };
    (chart.join("Chart.yaml").under(root).is_file() && !is_manifest()).then_some(chart)
}

impl Release {
    fn of(source: Source) -> Self {
        Self {
            name: None,
            namespace: None,
            source,
            values: Vec::new(),
            set: Vec::new(),
            replaces_defaults: false,
            is_templated: false,
            keeps_secrets: false,
            may_get_more: false,
            post_renderers: Vec::new(),
        }
    }

    /// The release of a chart that no file declares.
    fn undeclared(source: Source, options: &ChartOptions) -> Self {
        Self {
            name: options.name.clone(),
            namespace: options.namespace.clone(),
            ..Self::of(source)
        }
    }

    pub(in crate::manifest) fn of_folder(chart: &Path, options: &ChartOptions) -> Self {
        Self::undeclared(Source::Local(chart.to_owned()), options)
    }

    /// The folders of a chart and of its dependencies in the tree.
    pub(in crate::manifest) fn folders_of(chart: &Path, root: &Root) -> Vec<PathBuf> {
        Self::of(Source::Local(chart.to_owned())).paths(root).collect()
    }

    /// The release that a path names by itself: a remote chart, an archive, or a chart with the
    /// values of one environment.
    pub(in crate::manifest) fn named(
        path: &Path,
        options: &ChartOptions,
        root: &Root,
    ) -> Option<Self> {
        let (name, version) = (path.to_str()?, options.version.as_deref());
        if let Some(chart) = chart_of_values(path, root).filter(|_| path.under(root).is_file()) {
            return Some(Self {
                values: vec![Values::File(path.to_owned())],
                ..Self::of_folder(chart, options)
            });
        } else if path.under(root).is_file()
            && [".tgz", ".tar.gz"].iter().any(|end| name.ends_with(end))
        {
            return Some(Self::of_folder(path, options));
        }
        let is_remote =
            !path.under(root).exists() && is_chart_reference(name, version.is_some(), root);
        is_remote.then(|| {
            Self::undeclared(Source::Remote(Remote::at(name, version.unwrap_or_default())), options)
        })
    }

    /// Its chart, if that is in the tree, and its values files.
    pub(in crate::manifest) fn paths(&self, root: &Root) -> impl Iterator<Item = PathBuf> {
        let chart = if let Source::Local(path) = &self.source {
            chart::folders(path, root)
        } else {
            Vec::new()
        };
        let values = self.values.iter().filter_map(|values| match (values, &self.source) {
            (Values::File(file), _) => Some(file.clone()),
            (Values::Inline(object), _) => Some(object.place.file.to_path_buf()),
            (Values::OfChart(file), Source::Local(chart)) => Some(chart.join(file)),
            (Values::OfChart(_), Source::Remote(_)) => None,
        });
        chart.into_iter().chain(values).map(|path| files::normal(&path))
    }

    /// Whether a chart that is not in the tree shows that it runs no Redis: it installs an
    /// operator, or its values turn each Redis off.
    fn runs_no_redis(&self, declared_as: &str, options: &ChartOptions, root: &Root) -> bool {
        let Source::Remote(Remote { name, .. }) = &self.source else { return false };
        let mut all = json!({});
        for source in
            self.values.iter().cloned().chain(options.values.iter().cloned().map(Values::File))
        {
            match source {
                Values::Inline(object) => values::lay_over(&mut all, [&object]),
                Values::File(file) => {
                    match files::read_text(&file, root)
                        .ok()
                        .and_then(|text| values::documents(&text, &Place::default()).ok())
                    {
                        Some(documents) => values::lay_over(&mut all, &documents),
                        None => return false,
                    }
                }
                Values::OfChart(_) => return false,
            }
        }
        values::lay_over(
            &mut all,
            &self.all_set(options).iter().map(Set::document).collect::<Vec<_>>(),
        );
        // A key such as `redis-ha` may be only one of the chart's ways to run Redis.
        let named_one =
            values::leaves(&all).keys().any(|at| at.to_lowercase().split('/').any(is_redis));
        values::without_absent_redis(&mut all, true);
        let is_named = [name.as_str(), declared_as, all["image"].to_string().as_str()]
            .into_iter()
            .any(mentions_redis);
        mentions_redis(name) && name.ends_with("-operator")
            || named_one && !is_named && below_redis(&all).is_empty()
    }

    /// Its `--set`, and then those of the command line.
    fn all_set(&self, options: &ChartOptions) -> Vec<Set> {
        self.set
            .iter()
            .cloned()
            .chain(options.set.iter().flat_map(|argument| Set::of_argument(argument)))
            .collect()
    }

    /// Where an error about an undeclared chart points to.
    pub(in crate::manifest) fn place(&self, root: &Root) -> Place {
        Place::of_file(match &self.source {
            Source::Local(path) if path.under(root).is_file() => files::normal(path),
            Source::Local(path) => files::normal(&path.join("Chart.yaml")),
            Source::Remote(remote) => remote.name.clone().into(),
        })
    }
}
