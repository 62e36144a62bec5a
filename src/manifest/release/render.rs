//! Lets Helm render a release, and gives the objects that it would install.

use super::{
    ChartOptions, Release,
    chart::Chart,
    fetch::helm,
    values::{self, Set, Values},
};
use crate::manifest::{
    ManifestError, ManifestSet, Object, Place,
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
    pub(super) set: Vec<Set>,
}

impl Prepared {
    pub(super) async fn of(release: &Release) -> Result<Self, String> {
        let (chart, options) = (Chart::load(&release.source, 0).await?, ChartOptions::current());
        let given: Vec<Values> = options.values.into_iter().map(Values::File).collect();
        let read = |values: &Values| match values {
            Values::File(file) => values::read(file),
            Values::OfChart(name) => chart.values(name),
            Values::Inline(object) => Ok(object.clone()),
        };
        let values: Vec<Object> = release.values.iter().chain(&given).map(read).collect::<Result<_, _>>()?;
        values.iter().try_for_each(values::check)?;
        let set = release.set.iter().cloned().chain(options.set.iter().flat_map(|argument| Set::of_argument(argument))).collect();
        let name = release.name.clone().unwrap_or_else(|| chart.name().to_owned());
        if name.starts_with('-') {
            return Err(format!("{name} is no valid release name"));
        }
        Ok(Self { chart, name, namespace: release.namespace.clone(), values, set })
    }

    /// The objects in the order of an installation, placed in their templates.
    pub(super) async fn install(&self) -> Result<ManifestSet, String> {
        let output = self.template(None).await?;
        let mut set = self.parse(&output)?;
        let sources = Sources::of(&output, |name| self.chart.file(name).or_else(|| self.chart.file(Path::new("Chart.yaml"))));
        set.objects.iter_mut().for_each(|object| sources.place(object));
        set.remarks.iter_mut().for_each(|(place, _)| *place = sources.line(place.line));
        if self.chart.is_random() {
            let again = self.parse(&self.template(None).await?)?;
            fix_random_values(&mut set, &again);
        }
        Ok(set)
    }

    /// The objects with one value changed.
    pub(super) async fn with(&self, at: &str, value: &Value) -> Result<ManifestSet, String> {
        self.parse(&self.template(Some((at, value))).await?)
    }

    async fn template(&self, change: Option<(&str, &Value)>) -> Result<String, String> {
        let mut changed = Value::Null;
        if let Some((at, value)) = change {
            pointer::set(&mut changed, at, value.clone());
        }
        let unwritable = |error| format!("the temporary folder cannot be written: {error}");
        let scratch = tempfile::tempdir().map_err(unwritable)?;
        let mut arguments: Vec<OsString> =
            vec!["template".into(), (&self.name).into(), self.chart.lay_out(scratch.path()).map_err(unwritable)?.into()];
        for (index, json) in self.values.iter().map(|values| &values.json).chain([&changed]).filter(|json| !json.is_null()).enumerate() {
            let file = scratch.path().join(format!("values-{index}.json"));
            fs::write(&file, json.to_string()).map_err(unwritable)?;
            arguments.extend(["--values".into(), file.into()]);
        }
        for set in self.set.iter().filter(|set| change.is_none_or(|(at, _)| set.document().at(at).is_none())) {
            arguments.push(format!("--set{}={}", if set.is_string { "-string" } else { "" }, set.text).into());
        }
        arguments.push(format!("--namespace={}", self.namespace.as_deref().unwrap_or("default")).into());
        helm(&arguments).await.map_err(|words| self.refusal(&words))
    }

    /// The chart's defaults and the user's values.
    pub(super) fn all_values(&self) -> Vec<Value> {
        let defaults = self.chart.defaults().into_iter().map(|(_, values)| values);
        defaults.chain(self.values.iter().cloned()).chain(self.set.iter().map(Set::document)).map(|values| values.json).collect()
    }

    /// Helm's error without the secrets among the values.
    fn refusal(&self, words: &str) -> String {
        let words = Quoted::by_documents(self.all_values().iter()).told(words);
        let is_about_values = words.contains("execution error") || words.contains("schema");
        let remedy = if is_about_values { "; correct your values, or add some with --values or --set" } else { "" };
        format!("Helm cannot render the chart {}: {words}{remedy}", self.chart.name())
    }

    fn parse(&self, output: &str) -> Result<ManifestSet, String> {
        let mut set = ManifestSet::default();
        set.read_in(output, Path::new("")).map_err(|error| match error {
            ManifestError::NotYaml { place: Place { line, .. }, words }
            | ManifestError::NotAnObject { place: Place { line, .. }, words } => {
                self.refusal(&format!("line {line} of what `helm template` prints: {words}"))
            }
            other => other.to_string(),
        })?;
        set.objects.retain(|object| installation_order(object).is_some());
        set.objects.sort_by_key(installation_order);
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

/// The phase and weight of an object; `None` for a hook that no installation runs.
fn installation_order(object: &Object) -> Option<(i8, i64)> {
    let annotations = &object.json["metadata"]["annotations"];
    let Some(hook) = annotations["helm.sh/hook"].as_str() else { return Some((0, 0)) };
    let phase = [("pre-install", -1), ("post-install", 1)].into_iter().find(|(name, _)| hook.contains(name))?.1;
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
