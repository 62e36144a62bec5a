//! Reads an Argo CD `Application`, and works out the chart or the folder that each of its sources
//! installs.
//!
//! Each source becomes a [`ReleaseDeclaration`], which is rendered later. A [`Trust`] says which
//! files the run may read. Its `root()` is the base folder, to which all paths are relative.

use super::{
    AppliedFolder, ChartSource, GitOpsTool, Installs, Release, ReleaseDeclaration, Remote,
    repository,
    values::{self, RENDER_YOURSELF_ADVICE, SetValue, ValuesSource},
    variables::Variables,
};
use crate::{
    Object,
    object::{
        files,
        json::{has, list, text},
        pointer,
    },
    render::{kustomization::Kustomization, overlay::KustomizeOverlay},
};
use redis_conformance_base::{
    root::{BaseFolder, Under as _},
    trust::Trust,
};
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};

/// The fields of a source's `kustomize` that go into the kustomization.
const OVERLAY_FIELDS: [&str; 9] = [
    "patches",
    "components",
    "images",
    "replicas",
    "namespace",
    "namePrefix",
    "nameSuffix",
    "commonLabels",
    "commonAnnotations",
];

/// Returns one release for each source that names a chart or a path.
pub(super) fn read(application: &Object, trust: &Trust) -> Vec<ReleaseDeclaration> {
    let mut sources: Vec<(String, &Value)> = application.items_at("/spec/sources").collect();
    if sources.is_empty()
        && let Some(source) = application.at("/spec/source")
    {
        sources.push(("/spec/source".to_owned(), source));
    }

    sources
        .into_iter()
        .filter(|(_, source)| has(source, "/chart") || has(source, "/path"))
        .map(|(source_pointer, source)| read_source(application, &source_pointer, source, trust))
        .collect()
}

/// Reads the source at `source_pointer`, with the options of its override files.
fn read_source(
    application: &Object,
    source_pointer: &str,
    source: &Value,
    trust: &Trust,
) -> ReleaseDeclaration {
    let override_paths = override_files(application, source, trust.root());
    let mut with_overrides = application.clone();
    let merge_result = merge_overrides(&mut with_overrides, source_pointer, &override_paths, trust);
    let installs = merge_result.and_then(|()| {
        let source = with_overrides.at(source_pointer).unwrap_or(source);
        ApplicationSource { application: &with_overrides, pointer: source_pointer, source, trust }
            .installs()
    });

    let mut declaration = ReleaseDeclaration::new(
        application.kind(),
        application.name(),
        &with_overrides,
        source_pointer,
        installs,
        trust,
    );
    declaration.referred_paths.extend(override_paths);
    declaration
}

/// Returns the files in a source's folder that override its options.
fn override_files(application: &Object, source: &Value, base_folder: &BaseFolder) -> Vec<PathBuf> {
    let Some(path) = source["path"].as_str() else { return Vec::new() };
    let Some(folder) = repository::resolve_path(&application.place.file, path, base_folder) else {
        return Vec::new();
    };

    let names =
        [".argocd-source.yaml".to_owned(), format!(".argocd-source-{}.yaml", application.name())];
    names
        .iter()
        .map(|name| folder.join(name))
        .filter(|file| file.under(base_folder).is_file())
        .collect()
}

/// Merges the options in the override files into the source at `source_pointer`.
fn merge_overrides(
    application: &mut Object,
    source_pointer: &str,
    overrides: &[PathBuf],
    trust: &Trust,
) -> Result<(), String> {
    for file in overrides {
        let file = values::checked_path(file.clone(), trust)?;
        let options = values::read(&file, trust.root())?;
        for field in ["/helm", "/kustomize", "/directory", "/plugin"] {
            application.merge_field(&format!("{source_pointer}{field}"), &options, field);
        }
    }
    Ok(())
}

/// One source of an Application. The errors of its methods say why it cannot be rendered here.
struct ApplicationSource<'a> {
    application: &'a Object,
    /// The pointer to `source` within the Application.
    pointer: &'a str,
    source: &'a Value,
    trust: &'a Trust,
}

impl ApplicationSource<'_> {
    /// Returns the chart or the folder that the source installs.
    fn installs(&self) -> Result<Installs, String> {
        for field in ["/plugin", "/helm/fileParameters"] {
            if has(self.source, field) {
                let field = field.trim_start_matches('/');
                return Err(format!(
                    "its field {field} is not applied here; {RENDER_YOURSELF_ADVICE}"
                ));
            }
        }

        if let Some(remote) = self.remote_chart() {
            return self.release(ChartSource::Remote(remote)).map(Installs::Chart);
        }

        // Otherwise the source is a path in git. It is read from the working tree, which is wrong
        // if the source is pinned to a commit or a version.
        repository::check_revision(text(self.source, "/targetRevision"))?;
        let path = self.path_in_repository(text(self.source, "/path"))?;
        if self.is_rendered_by_helm(&path) {
            self.release(ChartSource::Local(path)).map(Installs::Chart)
        } else {
            self.folder(path).map(Installs::Manifests)
        }
    }

    /// Returns the chart in a Helm repository or an OCI registry. `None` for a path in git.
    fn remote_chart(&self) -> Option<Remote> {
        let url = text(self.source, "/repoURL");
        let reference = match self.source["chart"].as_str() {
            Some(name) if url.contains("://") => format!("{url}/{name}"),
            // Argo CD writes an OCI registry without a scheme, as in `ghcr.io/acme/charts`.
            Some(name) => format!("oci://{url}/{name}"),
            None if url.starts_with("oci://") => url.to_owned(),
            None => return None,
        };
        Some(Remote::from_reference(&reference, text(self.source, "/targetRevision")))
    }

    /// Whether Argo CD takes a folder for a chart. Unless the source's options name the tool, a
    /// kustomization wins over a chart.
    fn is_rendered_by_helm(&self, folder: &Path) -> bool {
        let base_folder = self.trust.root();
        let has_options =
            |tool: &str| self.source[tool].as_object().is_some_and(|options| !options.is_empty());
        if has_options("kustomize") {
            return false;
        }
        if !has_options("helm") && files::kustomization_in(folder, base_folder).is_some() {
            return false;
        }
        folder.join("Chart.yaml").under(base_folder).is_file()
    }

    fn namespace(&self) -> Option<String> {
        let helm_namespace = self.source["helm"]["namespace"].as_str();
        helm_namespace.or(self.application.str_at("/spec/destination/namespace")).map(str::to_owned)
    }

    /// Finds a path that is relative to the root of the repository.
    fn path_in_repository(&self, name: &str) -> Result<PathBuf, String> {
        let path = repository::resolve_path(&self.application.place.file, name, self.trust.root())
            .ok_or_else(|| format!("{name} is not in this repository; test it where it is"))?;
        values::checked_path(path, self.trust)
    }

    /// Returns the release of a chart with the source's `helm` options.
    fn release(&self, chart: ChartSource) -> Result<Release, String> {
        let helm = &self.source["helm"];
        let source_pointer = self.pointer;

        let mut values = Vec::new();
        for name in list(helm, "/valueFiles").iter().filter_map(Value::as_str) {
            values.extend(self.values_file(name, &chart)?);
        }
        let inline_field = if has(helm, "/valuesObject") { "valuesObject" } else { "values" };
        values.extend(values::inline(
            self.application,
            &format!("{source_pointer}/helm/{inline_field}"),
        )?);

        let parameters = self.application.items_at(&format!("{source_pointer}/helm/parameters"));
        let set_values = parameters
            .map(|(pointer, _)| SetValue::from_entry(self.application, &pointer))
            .collect();
        let name = helm["releaseName"].as_str().unwrap_or(self.application.name());
        Ok(Release {
            name: Some(name.to_owned()),
            namespace: self.namespace(),
            values,
            set: set_values,
            // Argo CD applies the output of `helm template`.
            is_templated: true,
            keeps_secrets: keeps_secrets(self.application),
            ..Release::new(chart)
        })
    }

    /// Resolves an entry of `valueFiles`. `None` if the file is missing and the source allows that.
    fn values_file(&self, name: &str, chart: &ChartSource) -> Result<Option<ValuesSource>, String> {
        if name.contains("://") || name.contains('*') {
            return Err(format!(
                "a values file is encrypted, remote or a pattern; {RENDER_YOURSELF_ADVICE}"
            ));
        }

        // `$values/prod.yaml` is a file of the Application's other source that has `ref: values`.
        let in_other_source = name.strip_prefix('$').and_then(|rest| rest.split_once('/'));
        let file = match (in_other_source, chart) {
            (Some((reference, path)), _) => {
                self.check_reference(reference)?;
                self.path_in_repository(path)
            }
            (None, ChartSource::Local(_)) if name.starts_with('/') => self.path_in_repository(name),
            (None, ChartSource::Local(folder)) => {
                values::checked_path(folder.join(name), self.trust)
            }
            (None, ChartSource::Remote(_)) => return Ok(Some(ValuesSource::InChart(name.into()))),
        };

        let may_be_missing = self.source["helm"]["ignoreMissingValueFiles"] == true;
        let base_folder = self.trust.root();
        if may_be_missing && !file.as_deref().is_ok_and(|file| file.under(base_folder).is_file()) {
            return Ok(None);
        }
        Ok(Some(ValuesSource::File(file?)))
    }

    /// Fails unless the source whose `ref` is `reference` can be this working tree, so that its
    /// values files can be read from here.
    fn check_reference(&self, reference: &str) -> Result<(), String> {
        let referred = list(&self.application.json, "/spec/sources")
            .iter()
            .find(|other| other["ref"] == reference)
            .ok_or_else(|| format!("no source has `ref: {reference}`; add it"))?;

        // A chart with a `path` is read from the working tree too, and that is only one repository.
        if has(self.source, "/path") && repository_name(self.source) != repository_name(referred) {
            return Err(format!(
                "its chart and its values are in different repositories; {RENDER_YOURSELF_ADVICE}"
            ));
        }
        repository::check_revision(text(referred, "/targetRevision"))
    }

    /// Returns the folder of manifests with the source's `kustomize` and `directory` options.
    fn folder(&self, path: PathBuf) -> Result<AppliedFolder, String> {
        let overlay = self.overlay(&path)?;
        let mut folder = AppliedFolder {
            path,
            namespace: self.namespace(),
            tool: GitOpsTool::ArgoCd(self.source["directory"].clone()),
            overlay,
            variables: Variables::default(),
            trust: self.trust.clone(),
        };
        if self.source["kustomize"]["ignoreMissingComponents"] == true {
            folder.drop_missing_components();
        }
        Ok(folder)
    }

    /// Translates the source's `kustomize` options into the fields of a kustomization.
    fn overlay(&self, folder: &Path) -> Result<KustomizeOverlay, String> {
        let options_pointer = format!("{}/kustomize", self.pointer);
        let mut overlay =
            KustomizeOverlay::from_fields(self.application, &options_pointer, &OVERLAY_FIELDS);
        if overlay.is_empty() {
            return Ok(overlay);
        }

        let kustomization = Kustomization::read(folder, self.trust.root())
            .map_err(|error| error.to_string())?
            .ok_or(
                "its field kustomize needs a valid kustomization.yaml in its path; add one, or \
                 remove the field",
            )?;
        if let Some(images) = overlay.entries_mut("images") {
            for image in images {
                *image = image_entry(text(image, ""), &kustomization);
            }
        }

        // Argo CD also takes a count as a string.
        if let Some(replicas) = overlay.entries_mut("replicas") {
            for count in replicas.iter_mut().filter_map(|entry| entry.get_mut("count")) {
                if let Ok(number) = text(count, "").parse::<u64>() {
                    *count = Value::from(number);
                }
            }
        }

        // `commonLabels` also changes selectors. To leave those alone, the labels move to the field
        // `labels`. `overlay.0` is the object that holds the overlay's fields.
        let options = &self.source["kustomize"];
        if options["labelWithoutSelector"] == true
            && let Some(pairs) = pointer::remove(&mut overlay.0.json, "/commonLabels")
        {
            let in_templates = options["labelIncludeTemplates"] == true;
            overlay.0.json["labels"] = json!([{"pairs": pairs, "includeTemplates": in_templates}]);
        }
        Ok(overlay)
    }
}

/// Returns the entry of `images` that `kustomize edit set image` writes for the argument
/// `[old=]name[:tag][@digest]`. A `*` keeps the value that the kustomization has.
fn image_entry(argument: &str, kustomization: &Kustomization) -> Value {
    let (old_name, reference) = argument.split_once('=').unwrap_or(("", argument));
    let (tagged, digest) = reference.split_once('@').unwrap_or((reference, ""));
    // A colon before a slash belongs to the port of a registry.
    let (image, tag) =
        tagged.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((tagged, ""));
    // `redis:7` only changes the tag of the image `redis`. `redis=valkey:8` also renames it.
    let (name, new_name) = if old_name.is_empty() { (image, "") } else { (old_name, image) };

    let existing = list(&kustomization.object.json, "/images")
        .iter()
        .find(|entry| entry["name"] == name)
        .unwrap_or(&Value::Null);

    let fields = [("name", name), ("newName", new_name), ("newTag", tag), ("digest", digest)];
    let mut entry = Map::new();
    for (field, given) in fields {
        let value = if given == "*" { text(&existing[field], "") } else { given };
        if !value.is_empty() {
            entry.insert(field.to_owned(), value.into());
        }
    }
    Value::Object(entry)
}

/// Returns the last part of a source's `repoURL`, without `.git`.
fn repository_name(source: &Value) -> &str {
    let url = text(source, "/repoURL").trim_end_matches('/').trim_end_matches(".git");
    url.rsplit('/').next().unwrap_or_default()
}

/// Whether a source names the root of another repository.
///
/// `path: .` exists in every repository. So it refers to our `folder` only if that folder has the
/// kustomization or the chart which the source's options are for.
pub(super) fn means_another_root(source: &Value, folder: &Path, base_folder: &BaseFolder) -> bool {
    let is_root =
        source["path"].as_str().is_some_and(|path| path.trim_matches(['.', '/']).is_empty());
    if !is_root {
        return false;
    }

    let lacks_kustomization =
        has(source, "/kustomize") && files::kustomization_in(folder, base_folder).is_none();
    let lacks_chart =
        has(source, "/helm") && !folder.join("Chart.yaml").under(base_folder).is_file();
    lacks_kustomization || lacks_chart
}

/// Whether a sync leaves Secrets as they are in the cluster.
fn keeps_secrets(application: &Object) -> bool {
    let ignores_secrets = list(&application.json, "/spec/ignoreDifferences")
        .iter()
        .any(|ignored| ignored["kind"] == "Secret" || ignored["kind"] == "*");
    // Without this option, a sync applies the ignored fields too.
    let respects_ignored = list(&application.json, "/spec/syncPolicy/syncOptions")
        .iter()
        .any(|option| option == "RespectIgnoreDifferences=true");
    ignores_secrets && respects_ignored
}
