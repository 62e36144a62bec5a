//! What the templates of a chart see of one revision of their release: its number, its time and the
//! objects in the cluster.

use super::calls::Calls;
use crate::manifest::{
    Object,
    object::{json, pointer},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use std::{collections::BTreeMap, path::PathBuf};

/// Fixed, so that equal charts give equal objects. They differ in the day and in every smaller
/// unit.
const INSTALLED_AT: &str = "(toDate `2006-01-02T15:04:05Z07:00` `2025-01-01T00:00:00Z`)";
const UPGRADED_AT: &str = "(toDate `2006-01-02T15:04:05Z07:00` `2025-01-02T01:01:01Z`)";

#[derive(Clone, Copy)]
pub(super) enum Revision<'o> {
    Install,
    /// An installation that tests advice, which must hold for any random number.
    Trial,
    /// A later `helm template`, as Argo CD and kustomize run it.
    Sync,
    /// `helm upgrade` over these objects. The templates see `is_upgrade` as `.Release.IsUpgrade`.
    Upgrade {
        live: &'o [&'o Object],
        is_upgrade: bool,
    },
}

impl Revision<'_> {
    /// The text of a template or of values as Helm is to read it; `None` if that is the same.
    pub(super) fn rewrite(self, text: &str) -> Option<String> {
        let calls = Calls {
            now: if matches!(self, Self::Install | Self::Trial) {
                INSTALLED_AT
            } else {
                UPGRADED_AT
            },
            // A made-up number could leave the range, whose end is exclusive.
            rand_int: match self {
                Self::Install => Some(" | first "),
                Self::Trial => None,
                Self::Sync | Self::Upgrade { .. } => Some(" | last | add -1 | int "),
            },
            lookup: matches!(self, Self::Upgrade { .. })
                .then_some(" | include `redis-conformance.lookup` | fromJson "),
        };
        let may_call = text.contains("now")
            || text.contains("randInt")
            || calls.lookup.is_some() && text.contains("lookup");
        may_call.then(|| calls.rewrite(text)).filter(|rewritten| rewritten != text)
    }

    /// The name and text of a template that sets the revision and answers `lookup`.
    pub(super) fn template(self) -> Option<(PathBuf, String)> {
        let Self::Upgrade { live, .. } = self else { return None };
        let entry = |(key, answer): (String, Value)| {
            format!(" `{}` `{}`", STANDARD.encode(key), STANDARD.encode(answer.to_string()))
        };
        let answers: String = answers(live).into_iter().map(entry).collect();
        let text = [
            "{{ $_ := set .Release `Revision` 2 }}{{ define `redis-conformance.lookup` }}{{ get \
             (dict",
            &answers,
            ") (join `/` . | b64enc) | b64dec | default `{}` }}{{ end }}",
        ];
        // Helm renders the deepest template first, and subcharts share `.Release`.
        Some((format!("templates/{}revision.yaml", "0/".repeat(24)).into(), text.concat()))
    }
}

/// What `lookup` returns, by its arguments. Without a name it returns a list, without a namespace
/// that of all namespaces.
fn answers(live: &[&Object]) -> BTreeMap<String, Value> {
    let (mut answers, mut lists) = (BTreeMap::new(), BTreeMap::<_, Vec<Value>>::new());
    for object in live {
        let key = |namespace: &str, name: &str| {
            [object.api_version(), object.kind(), namespace, name].join("/")
        };
        for namespace in std::iter::once("")
            .chain(Some(object.namespace()).filter(|namespace| !namespace.is_empty()))
        {
            lists.entry(key(namespace, "")).or_default().push(stored(object));
        }
        answers.insert(key(object.namespace(), object.name()), stored(object));
    }
    answers.extend(lists.into_iter().map(|(key, items)| (key, json!({ "items": items }))));
    answers
}

/// The API server moves `stringData` into `data`.
fn stored(object: &Object) -> Value {
    let mut stored = object.json.clone();
    for (key, text) in json::texts(&object.json, "/stringData") {
        pointer::set(&mut stored, &pointer::join("/data", &key), STANDARD.encode(text).into());
    }
    pointer::remove(&mut stored, "/stringData");
    stored
}
