//! Lets Helm render a release, and gives the objects that it would install.

use super::{
    Release,
    chart::Chart,
    fetch::helm,
    post_render, random,
    revision::Revision,
    stand_ins::{Search, StandIns},
    values::{self, Change, Set, Values},
};
use crate::{
    base::{products::mentions_redis, trust::Trust},
    manifest::{
        LoadOptions, ManifestError, ManifestSet, Object, Place,
        object::{files, json::text, kinds, pointer},
        render::{helm::Sources, ignore, overlay::Overlay, quoted::Quoted},
    },
};
use serde_json::{Value, json};
use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
};

/// A release whose chart and values have been read.
#[derive(Debug)]
pub(super) struct Prepared {
    pub(super) chart: Chart,
    name: String,
    namespace: Option<String>,
    pub(super) values: Vec<Object>,
    /// The same as texts for Helm, one for each file.
    texts: Vec<String>,
    /// Where the second document of a values file begins.
    pub(super) second_documents: Vec<Place>,
    pub(super) set: Vec<Set>,
    /// For the values that the chart requires and nothing sets.
    pub(super) stand_ins: StandIns,
    /// The files of secret values that git ignores.
    pub(super) left_out: Vec<PathBuf>,
    is_templated: bool,
    keeps_secrets: bool,
    post_renderers: Vec<Overlay>,
    pub(super) trust: Trust,
}

/// Parts of the names of the functions whose result differs at each call.
const RANDOM: [&str; 3] = ["rand", "uuidv4", "shuffle"];
/// What else may differ between an installation and an upgrade.
const OF_REVISION: [&str; 6] = ["IsUpgrade", "IsInstall", "Revision", "-upgrade", "lookup", "now"];

/// The remark on a values file with several documents.
pub(crate) const SECOND_DOCUMENT: &str = "Helm 3 ignores the values from here on, so it would \
                                          deploy something else than was tested; merge the \
                                          documents of this file into one";

impl Prepared {
    pub(super) async fn of(release: &Release, options: &LoadOptions) -> Result<Self, String> {
        let mut chart = Chart::load(&release.source, options).await?;
        let given: Vec<Values> = options.charts.values.iter().cloned().map(Values::File).collect();
        let (mut values, mut texts, mut second_documents) = (Vec::new(), Vec::new(), Vec::new());
        let (mut left_out, is_of_secrets) =
            (Vec::new(), |file: &Path| ignore::names_secrets(&file.to_string_lossy()));
        for (index, source) in release.values.iter().chain(&given).enumerate() {
            let (place, text) = match source {
                Values::File(file)
                    if index < release.values.len()
                        && is_of_secrets(file)
                        && ignore::is_left_out(Path::new("."), file, options.root()) =>
                {
                    left_out.push(files::normal(file));
                    continue;
                }
                Values::File(file) => (
                    Place::of_file(files::normal(file)),
                    files::read_text(file, options.root()).map_err(|error| error.to_string())?,
                ),
                Values::OfChart(name) => chart.required_file(name)?,
                Values::Inline(object) => {
                    texts.extend((!object.json.is_null()).then(|| object.json.to_string()));
                    values.push(object.clone());
                    continue;
                }
            };
            let documents = values::documents(&text, &place)?;
            texts.push(values::merged(&documents).unwrap_or(text));
            second_documents.extend(documents.get(1).map(|document| document.place.clone()));
            values.extend(if documents.is_empty() {
                vec![Object::made(Value::Null, place)]
            } else {
                documents
            });
        }
        if release.replaces_defaults {
            chart.drop_defaults();
        }
        let set = release.all_set(&options.charts);
        chart.pull_dependencies(&merged(&values, &set), options).await?;
        second_documents.extend(chart.second_documents());
        values.iter().try_for_each(|values| values::check(values, |at| chart.has_switch(at)))?;
        let name = release
            .name
            .clone()
            .unwrap_or_else(|| chart.name().to_lowercase().replace(['_', ' '], "-"));
        if name.starts_with('-') {
            return Err(format!("{name} is no valid release name"));
        }
        Ok(Self {
            chart,
            name,
            namespace: release.namespace.clone(),
            values,
            texts,
            second_documents,
            set,
            stand_ins: StandIns::default(),
            left_out,
            is_templated: release.is_templated,
            keeps_secrets: release.keeps_secrets,
            post_renderers: release.post_renderers.clone(),
            trust: options.trust.clone(),
        })
    }

    /// Whether its values have a switch or a setting for a Redis.
    pub(super) fn may_run_redis(&self) -> bool {
        values::leaves(&self.chart.with_defaults(&merged(&self.values, &self.set)))
            .keys()
            .any(|at| mentions_redis(at))
    }

    /// The objects in the order of an installation, placed in their templates.
    pub(super) async fn install(&mut self) -> Result<ManifestSet, String> {
        // An empty password is likely set by the file of secrets that is left out.
        if !self.left_out.is_empty() {
            self.stand_ins
                .put_passwords(&self.chart.with_defaults(&merged(&self.values, &self.set)));
        }
        let output = match self.template(Revision::Install, &[]).await {
            Ok(output) => output,
            Err(words) => Box::pin(self.find_stand_ins(words)).await?,
        };
        let mut set = self.objects(&output, Revision::Install).await?;
        self.second_documents.iter().for_each(|place| set.remark(place.clone(), SECOND_DOCUMENT));
        Ok(set)
    }

    /// Gives a stand-in to one value after the other, until Helm renders the chart. `first` is its
    /// error without any.
    async fn find_stand_ins(&mut self, first: String) -> Result<String, String> {
        let mut search = Search::new(
            &self.chart,
            self.chart.with_defaults(&merged(&self.values, &self.set)),
            &self.trust,
        );
        let mut words = first.clone();
        while let Some(one) = search.next(&words) {
            self.stand_ins.put(one);
            match self.template(Revision::Install, &[]).await {
                Err(other) => words = other,
                Ok(output) => {
                    let lacks = |key| {
                        format!(
                            "the chart {} needs the value {key}, which may decide what Redis does",
                            self.chart.name()
                        )
                    };
                    let deciding = self
                        .stand_ins
                        .deciding(self.placed(&output, Revision::Install)?, &self.chart);
                    return deciding.map_or(Ok(output), |key| {
                        Err(format!("{}; set it with --values or --set", lacks(key)))
                    });
                }
            }
        }
        let keys = self.stand_ins.keys().join(", ");
        Err(self.refusal(&if words == first {
            first
        } else {
            format!("it needs a value for {keys}, and a stand-in does not do: {words}")
        }))
    }

    /// Whether neither the chart nor the user has any values.
    pub(super) fn has_no_values(&self) -> bool {
        self.chart.with_defaults(&merged(&self.values, &self.set)) == json!({})
    }

    /// The objects of an upgrade over the `live` ones; `None` if the chart cannot tell it from an
    /// installation.
    pub(super) async fn upgrade(&self, live: &[&Object]) -> Result<Option<ManifestSet>, String> {
        if !self.mentions(&RANDOM) && !self.mentions(&OF_REVISION) {
            return Ok(None);
        } else if self.is_templated {
            return self.render(Revision::Sync).await.map(Some);
        }
        match self.render(Revision::Upgrade { live, is_upgrade: true }).await {
            // Many charts refuse an upgrade unless they find a Secret, which may be in no file.
            Err(_) if self.mentions(&["lookup"]) => {
                self.render(Revision::Upgrade { live, is_upgrade: false }).await.map(Some)
            }
            rendered => rendered.map(Some),
        }
    }

    /// Whether the chart or the values, which may be templates too, have one of these words.
    fn mentions(&self, words: &[&str]) -> bool {
        self.chart.mentions(words)
            || self
                .texts
                .iter()
                .any(|text| text.contains("{{") && words.iter().any(|word| text.contains(word)))
    }

    async fn render(&self, revision: Revision<'_>) -> Result<ManifestSet, String> {
        self.objects(&self.output(revision, &[]).await?, revision).await
    }

    fn placed(&self, output: &str, revision: Revision<'_>) -> Result<ManifestSet, String> {
        let mut set = self.parse(output, revision)?;
        let sources = Sources::of(output, |name| {
            self.chart.file(name).or_else(|| self.chart.file(Path::new("Chart.yaml")))
        });
        set.objects.iter_mut().for_each(|object| sources.place(object));
        set.remarks.iter_mut().for_each(|(place, _)| *place = sources.line(place.line));
        Ok(set)
    }

    async fn objects(&self, output: &str, revision: Revision<'_>) -> Result<ManifestSet, String> {
        let mut set = self.placed(output, revision)?;
        if self.mentions(&RANDOM) {
            let again = self.parse(&self.output(revision, &[]).await?, revision)?;
            let is_new = !matches!(revision, Revision::Install) && !self.keeps_secrets;
            random::stabilise(&mut set.objects, &again.objects, is_new.into());
        }
        self.finish(set).await
    }

    /// Does what happens to the output of the templates before it is applied.
    async fn finish(&self, mut set: ManifestSet) -> Result<ManifestSet, String> {
        self.stand_ins.make_unknown(&mut set.objects);
        Box::pin(post_render::apply(&self.post_renderers, &mut set, &self.trust)).await?;
        self.namespace.iter().for_each(|namespace| default_namespace(&mut set.objects, namespace));
        Ok(set)
    }

    /// The objects with these values changed.
    pub(super) async fn with(&self, changes: &[Change]) -> Result<ManifestSet, String> {
        self.finish(self.parse(&self.output(Revision::Trial, changes).await?, Revision::Trial)?)
            .await
    }

    async fn output(&self, revision: Revision<'_>, changes: &[Change]) -> Result<String, String> {
        self.template(revision, changes).await.map_err(|words| self.refusal(&words))
    }

    /// Its error may hold secrets.
    async fn template(&self, revision: Revision<'_>, changes: &[Change]) -> Result<String, String> {
        let all = [self.stand_ins.changes().as_slice(), changes].concat();
        let changed = (!all.is_empty()).then(|| values::overlay(&all).to_string());
        let unwritable = |error| format!("the temporary folder cannot be written: {error}");
        let scratch = tempfile::tempdir().map_err(unwritable)?;
        let mut arguments: Vec<OsString> = vec![
            "template".into(),
            (&self.name).into(),
            self.chart.lay_out(scratch.path(), revision).map_err(unwritable)?.into(),
        ];
        for (index, text) in self.texts.iter().chain(&changed).enumerate() {
            let file = scratch.path().join(format!("values-{index}.yaml"));
            fs::write(&file, revision.rewrite(text).as_ref().unwrap_or(text))
                .map_err(unwritable)?;
            arguments.extend(["--values".into(), file.into()]);
        }
        for set in self
            .set
            .iter()
            .filter(|set| changes.iter().all(|(at, _)| set.document().at(at).is_none()))
        {
            arguments.push(
                format!("--set{}={}", if set.is_string { "-string" } else { "" }, set.text).into(),
            );
        }
        arguments
            .push(format!("--namespace={}", self.namespace.as_deref().unwrap_or("default")).into());
        arguments.extend(
            matches!(revision, Revision::Upgrade { is_upgrade: true, .. })
                .then(|| "--is-upgrade".into()),
        );
        helm(&arguments, &self.trust).await
    }

    /// The chart's defaults and the user's values.
    pub(super) fn all_values(&self) -> Vec<Value> {
        let defaults = self.chart.defaults().into_iter().map(|(_, values)| values);
        defaults
            .chain(self.values.iter().cloned())
            .chain(self.set.iter().map(Set::document))
            .map(|values| values.json)
            .collect()
    }

    /// Helm's error without the secrets among the values.
    fn refusal(&self, words: &str) -> String {
        let quoted = Quoted::by_documents(self.all_values().iter());
        self.set.iter().for_each(|set| set.teach_secrets(&quoted.redactor));
        let words = quoted.redacted(words);
        let is_about_values = !self.stand_ins.keys().is_empty()
            || words.contains("execution error")
            || words.contains("schema");
        let remedy = if is_about_values {
            "; correct your values, or add some with --values or --set"
        } else {
            ""
        };
        format!("Helm cannot render the chart {}: {words}{remedy}", self.chart.name())
    }

    fn parse(&self, output: &str, revision: Revision<'_>) -> Result<ManifestSet, String> {
        let mut set = ManifestSet::default();
        set.read_in(output, Path::new("")).map_err(|error| match error {
            ManifestError::NotYaml { place: Place { line, .. }, words }
            | ManifestError::NotAnObject { place: Place { line, .. }, words } => {
                self.refusal(&format!("line {line} of what `helm template` prints: {words}"))
            }
            other => other.to_string(),
        })?;
        let hooks: &[&str] = match revision {
            _ if self.is_templated => &["install", "upgrade"],
            Revision::Install | Revision::Trial => &["install"],
            Revision::Sync | Revision::Upgrade { .. } => &["upgrade"],
        };
        set.objects.retain(|object| order(object, hooks).is_some());
        set.objects.sort_by_key(|object| order(object, hooks));
        Ok(set)
    }
}

/// The user's values as one document.
fn merged(documents: &[Object], set: &[Set]) -> Value {
    let mut all = json!({});
    values::lay_over(
        &mut all,
        documents.iter().chain(&set.iter().map(Set::document).collect::<Vec<_>>()),
    );
    all
}

/// Puts the objects without a namespace into this one.
pub(super) fn default_namespace(objects: &mut [Object], namespace: &str) {
    for object in objects
        .iter_mut()
        .filter(|object| object.namespace().is_empty() && !kinds::is_cluster_scoped(object.kind()))
    {
        pointer::set(&mut object.json, "/metadata/namespace", namespace.into());
    }
}

/// The phase and weight of an object; `None` for a hook of none of these actions.
fn order(object: &Object, actions: &[&str]) -> Option<(i8, i64)> {
    let annotations = &object.json["metadata"]["annotations"];
    let Some(hook) = annotations["helm.sh/hook"].as_str() else { return Some((0, 0)) };
    let phase = [("pre", -1), ("post", 1)]
        .into_iter()
        .find(|(when, _)| actions.iter().any(|action| hook.contains(&format!("{when}-{action}"))))?
        .1;
    Some((phase, text(&annotations["helm.sh/hook-weight"], "").parse().unwrap_or(0)))
}
