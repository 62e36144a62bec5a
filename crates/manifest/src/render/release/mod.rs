//! Helm releases: what the command line, Flux, Argo CD, helmfile and kustomize declare, and the
//! objects that Helm makes of it.
//!
//! There is one reader for each of these tools. Each turns a declaration into a [`Release`], which
//! is a chart with its values. [`Releases`] renders them with `helm template` and keeps the
//! results.
//!
//! A chart that only the command line names is undeclared.

mod argo;
mod budget;
mod calls;
mod chart;
mod declared;
mod effective_values;
mod fetch;
mod flux;
mod folder;
mod generated;
mod given_secrets;
mod helmfile;
mod install;
mod kustomize;
mod ownership;
mod post_render;
mod random;
mod render;
mod repository;
mod revision;
mod source_ignore;
mod stand_ins;
mod trial;
mod upgrade;
mod values;
mod variables;

use super::overlay::KustomizeOverlay;
pub(crate) use crate::redis::redis_content::may_declare_release;
use crate::{
    Place,
    object::{files, yaml},
    redis::redis_content::nested_redis_values,
};
pub(crate) use declared::{Installs, LeadsToRedis, ReleaseDeclaration, declarations};
pub use declared::{ReleaseSummary, is_policy};
pub use effective_values::EffectiveValues;
pub(crate) use folder::{AppliedFolder, GitOpsTool};
pub use given_secrets::GivenSecrets;
pub(crate) use helmfile::{files_in as helmfiles_in, is_helmfile};
pub(crate) use install::ReleaseFailure;
pub use install::{Releases, RenderedChart};
pub(crate) use kustomize::read as of_kustomization;
pub use ownership::{ObjectRemoval, OwnedObjects, OwningRelease};
use redis_conformance_base::{
    products::{is_redis, mentions_redis},
    redact::Redactor,
    root::{BaseFolder, Under as _},
};
pub(crate) use repository::files_with_variables;
use serde_json::{Value, json};
pub(crate) use source_ignore::SOURCE_IGNORE;
pub(super) use stand_ins::STAND_IN_PREFIX;
use std::path::{Path, PathBuf};
pub use values::{ProvenValues, ValueChange, ValueSearches};
use values::{SetValue, ValuesSource};

/// Subfolders of a chart with one values file per environment.
const ENVIRONMENT_FOLDERS: [&str; 4] = ["values", "env", "envs", "environments"];

/// The Helm options of the command line. They apply to every release of the run.
#[derive(Clone, Debug, Default)]
pub struct ChartOptions {
    /// The files of `--values`.
    pub values: Vec<PathBuf>,
    /// The arguments of `--set`.
    pub set: Vec<String>,
    /// The version of a chart that no file declares.
    pub version: Option<String>,
    /// The release name for a chart that no file declares.
    pub name: Option<String>,
    /// The namespace for a chart that no file declares.
    pub namespace: Option<String>,
    /// The arguments of `--release`: the declared releases to render, together with all that are
    /// nested in them. If it is empty, all are rendered.
    pub only: Vec<String>,
    /// A second filter, which `gate` sets when it compares two versions. Unlike in `only`, a nested
    /// release must be listed itself. If it is empty, all are rendered.
    pub rendered: Vec<String>,
    /// Manifests that may hold the ConfigMaps and Secrets of `valuesFrom`.
    pub with: Vec<PathBuf>,
    pub offline: bool,
    /// The folder in which pulled charts are kept.
    pub cache: Option<PathBuf>,
    /// Collects the secrets among the `--set` arguments whenever a chart is rendered.
    pub secrets: GivenSecrets,
}

impl ChartOptions {
    /// Registers the passwords in the `--values` files with a redactor. A file that cannot be read
    /// is skipped, because no chart got a value from it.
    pub fn register_secrets(&self, redactor: &Redactor, root: &BaseFolder) {
        let values: Vec<_> = self.values.iter().filter_map(|file| read_yaml(file, root)).collect();
        redactor.objects(&values);
    }

    pub(crate) fn selects_releases(&self) -> bool {
        !self.only.is_empty() || !self.rendered.is_empty()
    }
}

/// A chart with its values, before anything is pulled or rendered.
#[derive(Clone, Debug)]
pub(crate) struct Release {
    /// Default: the chart's name.
    name: Option<String>,
    namespace: Option<String>,
    source: ChartSource,
    /// Later ones override earlier ones.
    values: Vec<ValuesSource>,
    /// Single values in the syntax of `--set`. They override all `values`.
    set: Vec<SetValue>,
    /// Whether the first entries of `values` replace the chart's `values.yaml`.
    replaces_defaults: bool,
    /// Whether the deployment tool applies the output of `helm template`, as Argo CD and kustomize
    /// do. The templates then cannot tell an upgrade from an installation.
    is_templated: bool,
    /// Whether the deployment tool is configured to leave the Secrets in the cluster unchanged.
    keeps_secrets: bool,
    /// Whether the declaration names a source of values that is not in the checkout.
    lacks_values_source: bool,
    post_renderers: Vec<KustomizeOverlay>,
}

/// The location of a chart.
#[derive(Clone, Debug)]
enum ChartSource {
    /// A folder or an archive.
    Local(PathBuf),
    Remote(Remote),
}

/// A chart in a Helm repository or an OCI registry.
#[derive(Clone, Debug, Default)]
struct Remote {
    /// A URL, or a name from `helm repo list`.
    repository: String,
    name: String,
    /// A version or a range; empty for the newest.
    version: String,
    /// Whether the OCI registry has no TLS.
    plain_http: bool,
}

impl Remote {
    /// Splits a reference such as `bitnami/redis`. Its last part is the name of the chart.
    fn from_reference(reference: &str, version: &str) -> Self {
        let (repository, name) = reference.rsplit_once('/').unwrap_or(("", reference));
        Self {
            repository: repository.into(),
            name: name.into(),
            version: version.into(),
            plain_http: false,
        }
    }
}

/// Whether Helm would fetch a chart for a name that is not a path. This holds for a URL, and for
/// `repo/chart` if a version is given or Helm knows the repository.
pub fn is_chart_reference(name: &str, has_version: bool, root: &BaseFolder) -> bool {
    if ["oci://", "http://", "https://"].iter().any(|scheme| name.starts_with(scheme)) {
        return true;
    }

    let Some((repository, chart)) = name.split_once('/') else { return false };
    let has_two_parts = !chart.contains('/') && !repository.is_empty();
    // If the folder `deploy` exists, `deploy/redis` is a path and no reference.
    if !has_two_parts || Path::new(repository).under(root).exists() {
        return false;
    }
    has_version || fetch::is_known_repository(repository)
}

/// Whether the name or the folder of a file suggests that it holds values for a chart.
pub(crate) fn is_values_file(file: &Path, root: &BaseFolder) -> bool {
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let is_in_values_folder = file.with_file_name("").ends_with("values");
    has_word_values(&stem) || is_in_values_folder || chart_of_values(file, root).is_some()
}

/// Returns the folder of the chart for which a file has the values of one environment, such as
/// `values-prod.yaml` or `envs/prod.yaml`. `None` for any other file.
pub(crate) fn chart_of_values<'f>(file: &'f Path, root: &BaseFolder) -> Option<&'f Path> {
    if !files::is_manifest_name(file) {
        return None;
    }
    let folder = file.parent()?;
    let stem = file.file_stem()?.to_string_lossy();

    // `values.yaml` and `values.schema.json` belong to the chart itself.
    let is_values_variant = stem != "values" && stem != "values.schema" && has_word_values(&stem);
    let chart = if ENVIRONMENT_FOLDERS.iter().any(|name| folder.ends_with(name)) {
        folder.parent()?
    } else if is_values_variant {
        folder
    } else {
        return None;
    };
    if !chart.join("Chart.yaml").under(root).is_file() {
        return None;
    }

    let is_manifest = read_yaml(file, root).is_some_and(|json| json["apiVersion"].is_string());
    if is_manifest { None } else { Some(chart) }
}

fn has_word_values(file_stem: &str) -> bool {
    file_stem.split(['-', '.', '_']).any(|word| word == "values")
}

/// `None` if the file cannot be read or is not YAML.
fn read_yaml(file: &Path, root: &BaseFolder) -> Option<Value> {
    let text = files::read_searchable(file, root).ok()?;
    yaml::embedded(&text)
}

impl Release {
    fn new(source: ChartSource) -> Self {
        Self {
            name: None,
            namespace: None,
            source,
            values: Vec::new(),
            set: Vec::new(),
            replaces_defaults: false,
            is_templated: false,
            keeps_secrets: false,
            lacks_values_source: false,
            post_renderers: Vec::new(),
        }
    }

    /// Creates the release of a chart that no file declares.
    fn undeclared(source: ChartSource, options: &ChartOptions) -> Self {
        Self {
            name: options.name.clone(),
            namespace: options.namespace.clone(),
            ..Self::new(source)
        }
    }

    pub(crate) fn for_local_chart(chart: &Path, options: &ChartOptions) -> Self {
        Self::undeclared(ChartSource::Local(chart.to_owned()), options)
    }

    /// Returns the folders of a chart and of its dependencies in the checkout.
    pub(crate) fn chart_folders(chart: &Path, root: &BaseFolder) -> Vec<PathBuf> {
        Self::new(ChartSource::Local(chart.to_owned())).paths(root).collect()
    }

    /// Returns the release that a path stands for by itself: a chart with the values of one
    /// environment, an archive, or a remote chart. `None` for any other path.
    pub(crate) fn from_path(
        path: &Path,
        options: &ChartOptions,
        root: &BaseFolder,
    ) -> Option<Self> {
        let name = path.to_str()?;
        let on_disk = path.under(root);

        if let Some(chart) = chart_of_values(path, root)
            && on_disk.is_file()
        {
            return Some(Self {
                values: vec![ValuesSource::File(path.to_owned())],
                ..Self::for_local_chart(chart, options)
            });
        }

        if on_disk.is_file() && [".tgz", ".tar.gz"].iter().any(|suffix| name.ends_with(suffix)) {
            return Some(Self::for_local_chart(path, options));
        }

        let version = options.version.as_deref();
        if on_disk.exists() || !is_chart_reference(name, version.is_some(), root) {
            return None;
        }
        let remote = Remote::from_reference(name, version.unwrap_or_default());
        Some(Self::undeclared(ChartSource::Remote(remote), options))
    }

    /// Returns the paths of the chart, if it is in the checkout, and of the files with its values.
    pub(crate) fn paths(&self, root: &BaseFolder) -> impl Iterator<Item = PathBuf> {
        let chart_folders = match &self.source {
            ChartSource::Local(path) => chart::folders(path, root),
            ChartSource::Remote(_) => Vec::new(),
        };
        let values_files = self.values.iter().filter_map(|values| self.file_with(values));
        chart_folders.into_iter().chain(values_files).map(|path| files::normalize_path(&path))
    }

    /// Returns the file in which these values are written. `None` if it is in a remote chart.
    fn file_with(&self, values: &ValuesSource) -> Option<PathBuf> {
        match (values, &self.source) {
            (ValuesSource::File(file), _) => Some(file.clone()),
            (ValuesSource::Inline(object), _) => Some(object.place.file.to_path_buf()),
            (ValuesSource::InChart(file), ChartSource::Local(chart)) => Some(chart.join(file)),
            (ValuesSource::InChart(_), ChartSource::Remote(_)) => None,
        }
    }

    /// Whether it is clear without the chart that a remote chart runs no Redis: it installs an
    /// operator, or the user's values turn each Redis off.
    fn runs_no_redis(
        &self,
        declared_name: &str,
        options: &ChartOptions,
        root: &BaseFolder,
    ) -> bool {
        let ChartSource::Remote(Remote { name: chart_name, .. }) = &self.source else {
            return false;
        };
        let Some(mut user_values) = self.read_user_values(options, root) else { return false };

        if mentions_redis(chart_name) && chart_name.ends_with("-operator") {
            return true;
        }

        // Only a key that is exactly the product's name, such as `redis`, shows that Redis is off.
        // With `redis-ha.enabled: false` alone, the chart may still run another Redis.
        let has_redis_key = values::leaves(&user_values)
            .keys()
            .any(|json_pointer| json_pointer.to_lowercase().split('/').any(is_redis));
        // Any Redis that is left in the values after this may be running.
        values::remove_absent_redis(&mut user_values);

        let image = user_values["image"].to_string();
        let names = [chart_name.as_str(), declared_name, image.as_str()];
        let is_named_for_redis = names.into_iter().any(mentions_redis);
        has_redis_key && !is_named_for_redis && nested_redis_values(&user_values).is_empty()
    }

    /// Merges the values of the release and of the command line, without loading the chart. `None`
    /// if a values file cannot be read or is inside the chart.
    fn read_user_values(&self, options: &ChartOptions, root: &BaseFolder) -> Option<Value> {
        let from_command_line = options.values.iter().cloned().map(ValuesSource::File);
        let mut user_values = json!({});
        for source in self.values.iter().cloned().chain(from_command_line) {
            match source {
                ValuesSource::Inline(object) => {
                    values::merge_documents(&mut user_values, [&object]);
                }
                ValuesSource::File(file) => {
                    let text = files::read_text(&file, root).ok()?;
                    let documents = values::documents(&text, &Place::default()).ok()?;
                    values::merge_documents(&mut user_values, &documents);
                }
                ValuesSource::InChart(_) => return None,
            }
        }

        let set_documents: Vec<_> =
            self.all_set_values(options).iter().map(SetValue::to_document).collect();
        values::merge_documents(&mut user_values, &set_documents);
        Some(user_values)
    }

    /// Returns the `--set` values of the release, followed by those of the command line.
    fn all_set_values(&self, options: &ChartOptions) -> Vec<SetValue> {
        let mut set_values = self.set.clone();
        for argument in &options.set {
            set_values.extend(SetValue::parse_argument(argument));
        }
        set_values
    }

    /// Returns the location to show in an error about an undeclared chart.
    pub(crate) fn place(&self, root: &BaseFolder) -> Place {
        Place::of_file(match &self.source {
            ChartSource::Local(path) if path.under(root).is_file() => files::normalize_path(path),
            ChartSource::Local(path) => files::normalize_path(&path.join("Chart.yaml")),
            ChartSource::Remote(remote) => remote.name.clone().into(),
        })
    }
}
