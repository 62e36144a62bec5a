//! Runs `helm template` for a release, and returns the objects that Helm would install.
//!
//! The output is brought closer to a real installation: hooks are ordered or left out, random texts
//! are made stable, post-renderers are applied, and objects get the namespace of the release.
//!
//! If the chart requires a value that nothing sets, it gets a stand-in.

use super::{
    Release,
    chart::Chart,
    fetch::helm,
    generated::{self, GENERATOR_WORDS},
    post_render, random,
    revision::ReleaseRevision,
    stand_ins::{StandInSearch, ValueStandIns},
    values::{self, SetValue, ValueChange, ValuesSource},
};
use crate::{
    LoadOptions, ManifestError, ManifestSet, Object, Place, RemarkKind,
    object::{files, json::text, kinds, pointer},
    render::{
        error_redactor::ErrorRedactor, helm::TemplateSources, ignore, overlay::KustomizeOverlay,
        private,
    },
};
use redis_conformance_base::{
    products::mentions_redis, redact::Redactor, root::BaseFolder, trust::Trust,
};
use serde_json::{Value, json};
use std::{
    ffi::OsString,
    fs, io, mem,
    path::{Path, PathBuf},
};

/// Parts of the names of the template functions whose result differs at each call.
const RANDOM_WORDS: [&str; 3] = ["rand", "uuidv4", "shuffle"];
/// Words by which a template may give other objects in an upgrade than in an installation, even
/// without random functions.
const REVISION_WORDS: [&str; 6] =
    ["IsUpgrade", "IsInstall", "Revision", "-upgrade", "lookup", "now"];

/// The remark on a values file with several documents.
const SECOND_DOCUMENT: &str = "Helm 3 ignores the values from here on, so it would \
                                          deploy something else than was tested; merge the \
                                          documents of this file into one";

/// A release whose chart and values have been read, so that it can be rendered.
#[derive(Debug)]
pub(super) struct PreparedRelease {
    pub(super) chart: Chart,
    name: String,
    namespace: Option<String>,
    /// The user's documents of values. Later ones override earlier ones.
    pub(super) values: Vec<Object>,
    /// The same values as texts for Helm, one for each file.
    values_texts: Vec<String>,
    /// The locations at which values files have a second document.
    pub(super) second_documents: Vec<Place>,
    pub(super) set_values: Vec<SetValue>,
    /// Stand-ins for the values that the chart requires and nothing sets.
    pub(super) stand_ins: ValueStandIns,
    /// The files of secret values that are missing because git ignores them.
    pub(super) ignored_files: Vec<PathBuf>,
    /// Whether the deployment tool applies the output of `helm template`, as Argo CD does.
    is_templated: bool,
    /// Whether the deployment tool leaves the Secrets in the cluster unchanged.
    keeps_secrets: bool,
    post_renderers: Vec<KustomizeOverlay>,
    pub(super) trust: Trust,
}

/// The user's values while they are read. The fields end up in [`PreparedRelease`].
#[derive(Default)]
struct UserValues {
    documents: Vec<Object>,
    texts: Vec<String>,
    second_documents: Vec<Place>,
    ignored_files: Vec<PathBuf>,
}

impl UserValues {
    /// Reads the values of a release, and then the files of `--values`.
    fn read(release: &Release, chart: &Chart, options: &LoadOptions) -> Result<Self, String> {
        let root = options.root();
        let mut user_values = Self::default();
        for source in &release.values {
            match source {
                ValuesSource::File(file) if is_ignored_secrets_file(file, root) => {
                    user_values.ignored_files.push(files::normalize_path(file));
                }
                ValuesSource::File(file) => user_values.add_file(file, root)?,
                ValuesSource::InChart(name) => {
                    let (place, text) = chart.required_file(name)?;
                    user_values.add_text(text, place)?;
                }
                ValuesSource::Inline(document) => user_values.add_inline(document),
            }
        }

        for file in &options.charts.values {
            user_values.add_file(file, root)?;
        }
        Ok(user_values)
    }

    fn add_file(&mut self, file: &Path, root: &BaseFolder) -> Result<(), String> {
        let text = files::read_text(file, root).map_err(|error| error.to_string())?;
        self.add_text(text, Place::of_file(files::normalize_path(file)))
    }

    fn add_text(&mut self, text: String, place: Place) -> Result<(), String> {
        let documents = values::documents(&text, &place)?;
        // A file with several documents is merged first, because Helm 3 would read only the first.
        self.texts.push(values::merge_into_one_text(&documents).unwrap_or(text));
        if let Some(second) = documents.get(1) {
            self.second_documents.push(second.place.clone());
        }

        if documents.is_empty() {
            // Keep a null document for an empty file, so that a fix can add values to that file.
            self.documents.push(Object::made(Value::Null, place));
        } else {
            self.documents.extend(documents);
        }
        Ok(())
    }

    fn add_inline(&mut self, document: &Object) {
        if !document.json.is_null() {
            self.texts.push(document.json.to_string());
        }
        self.documents.push(document.clone());
    }
}

/// Whether a values file is named like one with secrets, and is missing because git ignores it.
fn is_ignored_secrets_file(file: &Path, root: &BaseFolder) -> bool {
    ignore::names_secrets(&file.to_string_lossy())
        && ignore::is_missing_and_ignored(Path::new("."), file, root)
}

impl PreparedRelease {
    /// Loads the chart of a release with its dependencies, and reads and checks its values.
    pub(super) async fn load(release: &Release, options: &LoadOptions) -> Result<Self, String> {
        let mut chart = Chart::load(&release.source, options).await?;
        let UserValues { documents, texts, mut second_documents, ignored_files } =
            UserValues::read(release, &chart, options)?;
        if release.replaces_defaults {
            chart.drop_defaults();
        }

        let set_values = release.all_set_values(&options.charts);
        chart.pull_dependencies(&merge_user_values(&documents, &set_values), options).await?;
        second_documents.extend(chart.second_documents());
        for document in &documents {
            values::refuse_unresolved_values(document, |json_pointer| {
                chart.has_boolean_default(json_pointer)
            })?;
        }

        let name = match &release.name {
            Some(name) => name.clone(),
            None => chart.name().to_lowercase().replace(['_', ' '], "-"),
        };
        // Helm would take such a name for an option.
        if name.starts_with('-') {
            return Err(format!("{name} is no valid release name"));
        }

        Ok(Self {
            chart,
            name,
            namespace: release.namespace.clone(),
            values: documents,
            values_texts: texts,
            second_documents,
            set_values,
            stand_ins: ValueStandIns::default(),
            ignored_files,
            is_templated: release.is_templated,
            keeps_secrets: release.keeps_secrets,
            post_renderers: release.post_renderers.clone(),
            trust: options.trust.clone(),
        })
    }

    /// Returns the user's values merged over the chart's defaults.
    fn merged_values(&self) -> Value {
        self.chart.with_defaults(&merge_user_values(&self.values, &self.set_values))
    }

    /// Returns every document of values: the chart's defaults, then the user's.
    pub(super) fn all_values(&self) -> Vec<Value> {
        let defaults = self.chart.defaults().into_iter().map(|(_, document)| document);
        defaults
            .chain(self.values.iter().cloned())
            .chain(self.set_values.iter().map(SetValue::to_document))
            .map(|document| document.json)
            .collect()
    }

    /// Registers the values that the release has from files that git ignores, also where its
    /// `rendered` objects use them.
    pub(super) fn register_private_values(&self, redactor: &Redactor, rendered: &[Object]) {
        let chart_files = self.chart.data_files();
        let set_places = self.set_values.iter().filter_map(|set_value| set_value.place.as_ref());
        let places = self.values.iter().map(|document| &document.place).chain(set_places);
        let files = places.map(|place| &*place.file).chain(&chart_files).map(PathBuf::as_path);
        let folder = self.chart.place().file.with_file_name("");
        private::register_ignored_files(redactor, &folder, files, rendered, self.trust.root());
    }

    /// Whether the values have a switch or a setting for a Redis.
    pub(super) fn may_run_redis(&self) -> bool {
        values::leaves(&self.merged_values())
            .keys()
            .any(|json_pointer| mentions_redis(json_pointer))
    }

    /// Whether neither the chart nor the user has any values.
    pub(super) fn has_no_values(&self) -> bool {
        self.merged_values() == json!({})
    }

    /// Renders an installation. Returns the objects in the order in which Helm installs them, each
    /// located in its template.
    ///
    /// If Helm fails for lack of a value, this adds stand-ins to `self`, which later renderings use
    /// too.
    pub(super) async fn render_installation(&mut self) -> Result<ManifestSet, String> {
        // A file of secrets is missing. It probably sets the passwords that are still empty, so
        // these get stand-ins.
        if !self.ignored_files.is_empty() {
            let merged_values = self.merged_values();
            self.stand_ins.put_passwords(&merged_values);
        }

        let output = match self.run_helm_unredacted(ReleaseRevision::Install, &[]).await {
            Ok(output) => output,
            Err(error) => Box::pin(self.add_stand_ins_until_rendered(error)).await?,
        };

        let mut set = self.objects_from(&output, ReleaseRevision::Install).await?;
        for place in &self.second_documents {
            set.add_remark((RemarkKind::Deviation, place.clone(), SECOND_DOCUMENT.into()));
        }
        Ok(set)
    }

    /// Gives a stand-in to one value after the other until Helm renders the chart, and returns
    /// Helm's output. `first_error` is Helm's error before the search.
    async fn add_stand_ins_until_rendered(
        &mut self,
        first_error: String,
    ) -> Result<String, String> {
        let mut search = StandInSearch::new(&self.chart, self.merged_values(), &self.trust);
        let mut last_error = first_error.clone();
        while let Some(stand_in) = search.next_stand_in(&last_error) {
            self.stand_ins.put(stand_in);
            match self.run_helm_unredacted(ReleaseRevision::Install, &[]).await {
                Ok(output) => {
                    self.check_stand_ins(&output)?;
                    return Ok(output);
                }
                Err(error) => last_error = error,
            }
        }

        let error = if last_error == first_error {
            first_error
        } else {
            let keys = self.stand_ins.keys().join(", ");
            format!("it needs a value for {keys}, and a stand-in does not do: {last_error}")
        };
        Err(self.explain_helm_error(&error))
    }

    /// Fails if a stand-in may decide what a Redis in Helm's output does.
    fn check_stand_ins(&self, output: &str) -> Result<(), String> {
        let set = self.parse_and_locate(output, ReleaseRevision::Install)?;
        let Some(key) = self.stand_ins.key_that_affects_redis(set, &self.chart) else {
            return Ok(());
        };

        let problem = format!(
            "the chart {} needs the value {key}, which may decide what Redis does",
            self.chart.name()
        );
        Err(format!("{problem}; set it with --values or --set"))
    }

    /// Renders an upgrade over the `live` objects. `None` if the chart cannot tell an upgrade from
    /// an installation.
    pub(super) async fn render_upgrade(
        &self,
        live: &[&Object],
    ) -> Result<Option<ManifestSet>, String> {
        let words = [&RANDOM_WORDS[..], &GENERATOR_WORDS[..], &REVISION_WORDS[..]].concat();
        if !self.templates_mention(&words) {
            return Ok(None);
        }
        if self.is_templated {
            return self.render(ReleaseRevision::Sync).await.map(Some);
        }

        match self.render(ReleaseRevision::Upgrade { live, is_upgrade: true }).await {
            // Many charts refuse an upgrade unless `lookup` finds their Secret, which may be in no
            // file. Try again without `--is-upgrade`.
            Err(_) if self.templates_mention(&["lookup"]) => {
                self.render(ReleaseRevision::Upgrade { live, is_upgrade: false }).await.map(Some)
            }
            rendered => rendered.map(Some),
        }
    }

    /// Whether an upgrade applies this object of the installation. Helm leaves out a hook such as
    /// `pre-install`.
    pub(super) fn applies_at_upgrade(&self, object: &Object) -> bool {
        self.is_templated || apply_order(object, &["upgrade"]).is_some()
    }

    /// Renders an installation with these values changed.
    pub(super) async fn render_with_changes(
        &self,
        changes: &[ValueChange],
    ) -> Result<ManifestSet, String> {
        let output = self.run_helm(ReleaseRevision::Trial, changes).await?;
        let set = self.parse(&output, ReleaseRevision::Trial)?;
        self.post_process(set).await
    }

    /// Whether one of these words is in the chart, or in values that are templates themselves.
    fn templates_mention(&self, words: &[&str]) -> bool {
        if self.chart.mentions(words) {
            return true;
        }
        let mut templates = self.values_texts.iter().filter(|text| text.contains("{{"));
        templates.any(|text| words.iter().any(|word| text.contains(word)))
    }

    async fn render(&self, revision: ReleaseRevision<'_>) -> Result<ManifestSet, String> {
        let output = self.run_helm(revision, &[]).await?;
        self.objects_from(&output, revision).await
    }

    /// Turns Helm's output into the objects that are applied. A chart with random texts is rendered
    /// a second time, to find those texts.
    async fn objects_from(
        &self,
        output: &str,
        revision: ReleaseRevision<'_>,
    ) -> Result<ManifestSet, String> {
        let output = self.with_earlier_credentials(output, revision, 1);
        let mut set = self.parse_and_locate(&output, revision)?;
        if self.templates_mention(&RANDOM_WORDS) {
            let second_output = self.run_helm(revision, &[]).await?;
            let second_output = self.with_earlier_credentials(&second_output, revision, 2);
            let second_rendering = self.parse(&second_output, revision)?;
            let gets_new_secrets =
                !matches!(revision, ReleaseRevision::Install) && !self.keeps_secrets;
            // An installation gets the replacements of generation 0. An upgrade gets other ones, as
            // it would get new random passwords.
            let generation = u8::from(gets_new_secrets);
            random::stabilise(&mut set.objects, &second_rendering.objects, generation);
        }
        self.post_process(set).await
    }

    /// If the chart generates credentials, returns the output that equal input has given before.
    /// `rendering_number` keeps apart the two renderings that show what is random.
    fn with_earlier_credentials(
        &self,
        output: &str,
        revision: ReleaseRevision<'_>,
        rendering_number: u8,
    ) -> String {
        // With `.Files`, a template can read files that were not loaded.
        let reads_files = self.templates_mention(&[".Files", "\"Files\""]);
        if reads_files || !self.templates_mention(&GENERATOR_WORDS) {
            return output.to_owned();
        }

        let texts = self.values_texts.iter().map(String::as_str).map(generated::without_comments);
        let set_values = self.set_values.iter().map(|value| (&value.text, value.is_string));
        let is_upgrade = matches!(revision, ReleaseRevision::Upgrade { is_upgrade: true, .. });
        let input = json!({
            "chart": self.chart.helm_input(),
            "name": self.name,
            "namespace": self.namespace,
            "values": Vec::from_iter(texts),
            "set": Vec::from_iter(set_values),
            "stand-ins": self.stand_ins.changes(),
            "revision": format!("{:?}", mem::discriminant(&revision)),
            "is-upgrade": is_upgrade,
            "cluster": revision.added_template().map(|(_, text)| text),
            "rendering": rendering_number,
        });
        generated::first_output(&input, output)
    }

    /// Turns the stand-ins into placeholders, so that no rule takes them for real values. Then
    /// applies the post-renderers and adds the namespace.
    async fn post_process(&self, mut set: ManifestSet) -> Result<ManifestSet, String> {
        self.stand_ins.replace_markers_with_variables(&mut set.objects);
        Box::pin(post_render::apply(&self.post_renderers, &mut set, &self.trust)).await?;
        if let Some(namespace) = &self.namespace {
            set_default_namespace(&mut set.objects, namespace);
        }
        Ok(set)
    }

    /// Runs `helm template` and returns its output. The error can be shown to the user.
    async fn run_helm(
        &self,
        revision: ReleaseRevision<'_>,
        changes: &[ValueChange],
    ) -> Result<String, String> {
        let result = self.run_helm_unredacted(revision, changes).await;
        result.map_err(|error| self.explain_helm_error(&error))
    }

    /// Runs `helm template` and returns its output. The error may contain secrets.
    async fn run_helm_unredacted(
        &self,
        revision: ReleaseRevision<'_>,
        changes: &[ValueChange],
    ) -> Result<String, String> {
        let write_error =
            |error: io::Error| format!("the temporary folder cannot be written: {error}");
        let scratch = tempfile::tempdir().map_err(write_error)?;
        let arguments =
            self.helm_arguments(revision, changes, scratch.path()).map_err(write_error)?;
        helm(&arguments, &self.trust).await
    }

    /// Returns the arguments of `helm template`, and writes the files that they name to `scratch`.
    fn helm_arguments(
        &self,
        revision: ReleaseRevision<'_>,
        changes: &[ValueChange],
        scratch: &Path,
    ) -> io::Result<Vec<OsString>> {
        let chart_path = self.chart.prepare_for_helm(scratch, revision)?;
        let mut arguments: Vec<OsString> =
            vec!["template".into(), (&self.name).into(), chart_path.into()];

        // The stand-ins and the changes go into the last file, which overrides the others.
        let mut texts = self.values_texts.clone();
        let overrides = [self.stand_ins.changes().as_slice(), changes].concat();
        if !overrides.is_empty() {
            texts.push(values::document_from_changes(&overrides).to_string());
        }
        for (index, text) in texts.into_iter().enumerate() {
            let file = scratch.join(format!("values-{index}.yaml"));
            fs::write(&file, revision.rewrite(&text).unwrap_or(text))?;
            arguments.extend(["--values".into(), file.into()]);
        }

        for set_value in &self.set_values {
            // Leave out a `--set` of a changed value, because it would override the file with the
            // changes.
            let is_changed = changes
                .iter()
                .any(|(json_pointer, _)| set_value.to_document().at(json_pointer).is_some());
            if !is_changed {
                let suffix = if set_value.is_string { "-string" } else { "" };
                arguments.push(format!("--set{suffix}={}", set_value.text).into());
            }
        }

        let namespace = self.namespace.as_deref().unwrap_or("default");
        arguments.push(format!("--namespace={namespace}").into());
        if matches!(revision, ReleaseRevision::Upgrade { is_upgrade: true, .. }) {
            arguments.push("--is-upgrade".into());
        }
        Ok(arguments)
    }

    /// Turns an error of Helm into a message for the user, without the secrets among the values.
    fn explain_helm_error(&self, error: &str) -> String {
        let error_redactor = ErrorRedactor::for_documents(self.all_values().iter());
        for set_value in &self.set_values {
            set_value.register_secrets(&error_redactor.redactor);
        }
        self.register_private_values(&error_redactor.redactor, &[]);
        let error = error_redactor.redacted(error).to_string();

        let is_about_values = !self.stand_ins.keys().is_empty()
            || error.contains("execution error")
            || error.contains("schema");
        let remedy = if is_about_values {
            "; correct your values, or add some with --values or --set"
        } else {
            ""
        };
        format!("Helm cannot render the chart {}: {error}{remedy}", self.chart.name())
    }

    /// Parses Helm's output, and locates each object and each remark in its template.
    fn parse_and_locate(
        &self,
        output: &str,
        revision: ReleaseRevision<'_>,
    ) -> Result<ManifestSet, String> {
        let mut set = self.parse(output, revision)?;
        let sources = TemplateSources::new(output, |name| {
            // An object whose template is not found is located in `Chart.yaml`.
            self.chart.file(name).or_else(|| self.chart.file(Path::new("Chart.yaml")))
        });

        for object in &mut set.objects {
            sources.relocate(object);
        }
        for place in set.remark_places_mut() {
            *place = sources.locate_line(place.line);
        }
        Ok(set)
    }

    /// Parses Helm's output into the objects that this revision applies, in their order.
    fn parse(&self, output: &str, revision: ReleaseRevision<'_>) -> Result<ManifestSet, String> {
        let mut set = ManifestSet::default();
        set.add_file_text(output, Path::new(""))
            .map_err(|error| self.explain_parse_error(&error))?;

        let hook_actions: &[&str] = match revision {
            // A tool that applies the output of `helm template` does not tell the two apart.
            _ if self.is_templated => &["install", "upgrade"],
            ReleaseRevision::Install | ReleaseRevision::Trial => &["install"],
            ReleaseRevision::Sync | ReleaseRevision::Upgrade { .. } => &["upgrade"],
        };
        set.objects.retain(|object| apply_order(object, hook_actions).is_some());
        set.objects.sort_by_key(|object| apply_order(object, hook_actions));
        Ok(set)
    }

    fn explain_parse_error(&self, error: &ManifestError) -> String {
        match error {
            ManifestError::NotYaml { place, words: message, .. }
            | ManifestError::NotAnObject { place, words: message } => {
                let line = place.line;
                self.explain_helm_error(&format!(
                    "line {line} of what `helm template` prints: {message}"
                ))
            }
            other => other.to_string(),
        }
    }
}

/// Merges the user's documents and `--set` values into one document.
fn merge_user_values(documents: &[Object], set_values: &[SetValue]) -> Value {
    let set_documents: Vec<Object> = set_values.iter().map(SetValue::to_document).collect();
    let mut merged = json!({});
    values::merge_documents(&mut merged, documents.iter().chain(&set_documents));
    merged
}

/// Puts the namespaced objects that have no namespace into this one.
pub(super) fn set_default_namespace(objects: &mut [Object], namespace: &str) {
    for object in objects {
        if object.namespace().is_empty() && !kinds::is_cluster_scoped(object.kind()) {
            pointer::set(&mut object.json, "/metadata/namespace", namespace.into());
        }
    }
}

/// When Helm applies an object. Hooks of the same phase are ordered by their weight.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ApplyOrder {
    PreHook { weight: i64 },
    Regular,
    PostHook { weight: i64 },
}

/// Returns when Helm applies the object during these `actions`, which are `install` or `upgrade`.
/// `None` for a hook that belongs to none of them.
fn apply_order(object: &Object, actions: &[&str]) -> Option<ApplyOrder> {
    let annotations = &object.json["metadata"]["annotations"];
    let Some(hook) = annotations["helm.sh/hook"].as_str() else {
        return Some(ApplyOrder::Regular);
    };

    let weight = text(&annotations["helm.sh/hook-weight"], "").parse().unwrap_or(0);
    let runs_in_phase =
        |phase: &str| actions.iter().any(|action| hook.contains(&format!("{phase}-{action}")));
    if runs_in_phase("pre") {
        Some(ApplyOrder::PreHook { weight })
    } else if runs_in_phase("post") {
        Some(ApplyOrder::PostHook { weight })
    } else {
        None
    }
}
