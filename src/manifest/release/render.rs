//! Lets Helm render a release, and gives the objects that it would install.

use super::{
    ChartOptions, Release,
    chart::Chart,
    fetch::helm,
    values::{self, Set, Values},
};
use crate::manifest::{
    ManifestError, ManifestSet, Object, Place, files,
    helm::Sources,
    json::{self, text},
    kinds, pointer,
    quoted::Quoted,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::{collections::BTreeMap, ffi::OsString, fs, path::Path};

/// A release whose chart and values have been read.
#[derive(Debug)]
pub(super) struct Prepared {
    pub(super) chart: Chart,
    name: String,
    namespace: Option<String>,
    pub(super) values: Vec<Object>,
    /// The same as texts, because Helm decides which documents of a file count.
    texts: Vec<String>,
    pub(super) set: Vec<Set>,
    is_templated: bool,
}

/// What Helm is asked to do with a release.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Install,
    Upgrade,
}

impl Prepared {
    pub(super) async fn of(release: &Release) -> Result<Self, String> {
        let (mut chart, options) = (Chart::load(&release.source).await?, ChartOptions::current());
        let given: Vec<Values> = options.values.into_iter().map(Values::File).collect();
        let (mut values, mut texts) = (Vec::new(), Vec::new());
        for source in release.values.iter().chain(&given) {
            let (place, text) = match source {
                Values::File(file) => (Place::of_file(files::normal(file)), files::read_text(file).map_err(|error| error.to_string())?),
                Values::OfChart(name) => chart.required_file(name)?,
                Values::Inline(object) => {
                    texts.extend((!object.json.is_null()).then(|| object.json.to_string()));
                    values.push(object.clone());
                    continue;
                }
            };
            let documents = values::documents(&text, &place)?;
            values.extend(if documents.is_empty() { vec![Object::made(Value::Null, place)] } else { documents });
            texts.push(text);
        }
        if release.replaces_defaults {
            chart.drop_defaults();
        }
        values.iter().try_for_each(values::check)?;
        let set = release.set.iter().cloned().chain(options.set.iter().flat_map(|argument| Set::of_argument(argument))).collect();
        let name = release.name.clone().unwrap_or_else(|| chart.name().to_owned());
        if name.starts_with('-') {
            return Err(format!("{name} is no valid release name"));
        }
        Ok(Self { chart, name, namespace: release.namespace.clone(), values, texts, set, is_templated: release.is_templated })
    }

    /// The objects in the order of an installation, placed in their templates.
    pub(super) async fn install(&self) -> Result<ManifestSet, String> {
        self.render(Action::Install, Action::Install).await
    }

    /// The objects of an upgrade; `None` if the chart does not distinguish it from an installation.
    pub(super) async fn upgrade(&self) -> Result<Option<ManifestSet>, String> {
        let asks = self.chart.mentions(&[".IsUpgrade", ".IsInstall"]);
        if self.is_templated || !asks && !self.chart.mentions(&["pre-upgrade", "post-upgrade"]) {
            return Ok(None);
        }
        match self.render(Action::Upgrade, Action::Upgrade).await {
            // Many charts refuse an upgrade unless they can look up their password in a cluster.
            Err(_) if asks => self.render(Action::Install, Action::Upgrade).await.map(Some),
            rendered => rendered.map(Some),
        }
    }

    async fn render(&self, templates: Action, hooks: Action) -> Result<ManifestSet, String> {
        let output = self.template(templates, None).await?;
        let mut set = self.parse(&output, hooks)?;
        let sources = Sources::of(&output, |name| self.chart.file(name).or_else(|| self.chart.file(Path::new("Chart.yaml"))));
        set.objects.iter_mut().for_each(|object| sources.place(object));
        set.remarks.iter_mut().for_each(|(place, _)| *place = sources.line(place.line));
        if self.chart.mentions(&["rand", "uuidv4"]) {
            let again = self.parse(&self.template(templates, None).await?, hooks)?;
            fix_random_values(&mut set, &again);
        }
        Ok(set)
    }

    /// The objects with one value changed.
    pub(super) async fn with(&self, at: &str, value: &Value) -> Result<ManifestSet, String> {
        self.parse(&self.template(Action::Install, Some((at, value))).await?, Action::Install)
    }

    async fn template(&self, action: Action, change: Option<(&str, &Value)>) -> Result<String, String> {
        let mut changed = Value::Null;
        if let Some((at, value)) = change {
            pointer::set(&mut changed, at, value.clone());
        }
        let unwritable = |error| format!("the temporary folder cannot be written: {error}");
        let scratch = tempfile::tempdir().map_err(unwritable)?;
        let mut arguments: Vec<OsString> =
            vec!["template".into(), (&self.name).into(), self.chart.lay_out(scratch.path()).map_err(unwritable)?.into()];
        for (index, text) in self.texts.iter().chain(&change.map(|_| changed.to_string())).enumerate() {
            let file = scratch.path().join(format!("values-{index}.yaml"));
            fs::write(&file, text).map_err(unwritable)?;
            arguments.extend(["--values".into(), file.into()]);
        }
        for set in self.set.iter().filter(|set| change.is_none_or(|(at, _)| set.document().at(at).is_none())) {
            arguments.push(format!("--set{}={}", if set.is_string { "-string" } else { "" }, set.text).into());
        }
        arguments.push(format!("--namespace={}", self.namespace.as_deref().unwrap_or("default")).into());
        arguments.extend((action == Action::Upgrade).then(|| "--is-upgrade".into()));
        helm(&arguments).await.map_err(|words| self.refusal(&words))
    }

    /// The chart's defaults and the user's values.
    pub(super) fn all_values(&self) -> Vec<Value> {
        let defaults = self.chart.defaults().into_iter().map(|(_, values)| values);
        defaults.chain(self.values.iter().cloned()).chain(self.set.iter().map(Set::document)).map(|values| values.json).collect()
    }

    /// Helm's error without the secrets among the values.
    fn refusal(&self, words: &str) -> String {
        let words = Quoted::by_documents(self.all_values().iter()).redacted(words);
        let is_about_values = words.contains("execution error") || words.contains("schema");
        let remedy = if is_about_values { "; correct your values, or add some with --values or --set" } else { "" };
        format!("Helm cannot render the chart {}: {words}{remedy}", self.chart.name())
    }

    fn parse(&self, output: &str, action: Action) -> Result<ManifestSet, String> {
        let mut set = ManifestSet::default();
        set.read_in(output, Path::new("")).map_err(|error| match error {
            ManifestError::NotYaml { place: Place { line, .. }, words }
            | ManifestError::NotAnObject { place: Place { line, .. }, words } => {
                self.refusal(&format!("line {line} of what `helm template` prints: {words}"))
            }
            other => other.to_string(),
        })?;
        let hooks: &[&str] = match action {
            _ if self.is_templated => &["install", "upgrade"],
            Action::Install => &["install"],
            Action::Upgrade => &["upgrade"],
        };
        set.objects.retain(|object| order(object, hooks).is_some());
        set.objects.sort_by_key(|object| order(object, hooks));
        self.namespace.iter().for_each(|namespace| default_namespace(&mut set.objects, namespace));
        Ok(set)
    }
}

/// Puts the objects without a namespace into this one.
pub(super) fn default_namespace(objects: &mut [Object], namespace: &str) {
    for object in objects.iter_mut().filter(|object| object.namespace().is_empty() && !kinds::is_cluster_scoped(object.kind())) {
        pointer::set(&mut object.json, "/metadata/namespace", namespace.into());
    }
}

/// The phase and weight of an object; `None` for a hook of none of these actions.
fn order(object: &Object, actions: &[&str]) -> Option<(i8, i64)> {
    let annotations = &object.json["metadata"]["annotations"];
    let Some(hook) = annotations["helm.sh/hook"].as_str() else { return Some((0, 0)) };
    let phase =
        [("pre", -1), ("post", 1)].into_iter().find(|(when, _)| actions.iter().any(|action| hook.contains(&format!("{when}-{action}"))))?.1;
    Some((phase, text(&annotations["helm.sh/hook-weight"], "").parse().unwrap_or(0)))
}

/// Replaces the passwords and checksums that differ between two renderings, so that they are no change. Certificates stay.
fn fix_random_values(set: &mut ManifestSet, again: &ManifestSet) {
    let differences = set.differences(again);
    let fields = differences.iter().filter_map(|field| {
        let is_encoded = field.key.kind == "Secret" && field.pointer.starts_with("/data/");
        let plain =
            |value: &Value| if is_encoded { String::from_utf8(json::bytes(value)?).ok() } else { value.as_str().map(str::to_owned) };
        Some((field, is_encoded, plain(field.before.as_ref()?)?, plain(field.after.as_ref()?)?))
    });
    let fields: Vec<_> = fields.collect();
    let mut passwords = BTreeMap::new();
    for (field, _, first, second) in fields.iter().filter(|(field, ..)| field.key.kind == "Secret") {
        if first.len() >= 4 && first.get(..4) != second.get(..4) && !first.contains('\n') {
            let hash = format!("{:x}", Sha256::digest(format!("{} {}", field.key, field.pointer)));
            passwords.entry(first).or_insert_with(|| hash.chars().cycle().take(first.len()).collect::<String>());
        }
    }
    for (field, is_encoded, first, _) in &fields {
        let fixed = passwords.iter().fold(first.clone(), |text, (random, fixed)| text.replace(*random, fixed));
        let fixed = if field.pointer.contains("/metadata/annotations/") { "random".into() } else { fixed };
        for object in set.objects.iter_mut().filter(|object| object.key() == field.key) {
            pointer::set(&mut object.json, &field.pointer, if *is_encoded { STANDARD.encode(&fixed) } else { fixed.clone() }.into());
        }
    }
}
