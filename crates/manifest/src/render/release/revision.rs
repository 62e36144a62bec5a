//! Simulates one revision of a release for the templates of its chart: the revision number, the
//! time, and the objects in the cluster.
//!
//! `helm template` has no cluster and no earlier revision. So the calls of `now`, `randInt` and
//! `lookup` are rewritten before Helm reads the templates.

use super::calls::CallReplacements;
use crate::{
    Object,
    object::{json, pointer},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use std::{collections::BTreeMap, path::PathBuf};

/// Replaces `now` in an installation. The time is fixed, so that equal charts give equal objects.
const INSTALLED_AT: &str = "(toDate `2006-01-02T15:04:05Z07:00` `2025-01-01T00:00:00Z`)";
/// Replaces `now` in an upgrade. It differs from the installation in the day and in every smaller
/// unit.
const UPGRADED_AT: &str = "(toDate `2006-01-02T15:04:05Z07:00` `2025-01-02T01:01:01Z`)";

/// How many folders deep the added template lies. Helm renders the deepest template first, and
/// subcharts share `.Release`, so all other templates see the revision that it sets.
const ADDED_TEMPLATE_DEPTH: usize = 24;

/// The occasion for which a chart is rendered.
#[derive(Clone, Copy)]
pub(super) enum ReleaseRevision<'o> {
    Install,
    /// An installation with changed values, to try them out as a fix. The fix must hold for any
    /// random number, so `randInt` is not rewritten.
    Trial,
    /// A later `helm template`, as Argo CD and kustomize run it.
    Sync,
    /// `helm upgrade`.
    Upgrade {
        /// The objects in the cluster, which `lookup` finds.
        live: &'o [&'o Object],
        /// The templates see this as `.Release.IsUpgrade`.
        is_upgrade: bool,
    },
}

impl ReleaseRevision<'_> {
    /// Rewrites the calls in a template or in a values file for this revision. `None` if the text
    /// stays the same.
    pub(super) fn rewrite(self, text: &str) -> Option<String> {
        let calls = self.replacements();
        let may_call_lookup = calls.lookup.is_some() && text.contains("lookup");
        let may_have_call = text.contains("now") || text.contains("randInt") || may_call_lookup;
        if !may_have_call {
            return None;
        }

        let rewritten = calls.rewrite(text);
        if rewritten == text { None } else { Some(rewritten) }
    }

    fn replacements(self) -> CallReplacements<'static> {
        let now = match self {
            Self::Install | Self::Trial => INSTALLED_AT,
            Self::Sync | Self::Upgrade { .. } => UPGRADED_AT,
        };
        // `randInt` gives its lowest or its highest number, because a made-up one could leave the
        // range. The end of the range is exclusive.
        let rand_int = match self {
            Self::Install => Some(" | first "),
            Self::Trial => None,
            Self::Sync | Self::Upgrade { .. } => Some(" | last | add -1 | int "),
        };
        let lookup = match self {
            Self::Upgrade { .. } => Some(" | include `redis-conformance.lookup` | fromJson "),
            Self::Install | Self::Trial | Self::Sync => None,
        };
        CallReplacements { now, rand_int, lookup }
    }

    /// Returns the path and the text of a template to add to the chart. The template sets the
    /// revision number and answers `lookup`. `None` unless this is an upgrade.
    pub(super) fn added_template(self) -> Option<(PathBuf, String)> {
        let Self::Upgrade { live, .. } = self else { return None };

        let mut dict_entries = String::new();
        for (arguments, result) in lookup_results(live) {
            let key = STANDARD.encode(arguments);
            let value = STANDARD.encode(result.to_string());
            dict_entries.push_str(&format!(" `{key}` `{value}`"));
        }

        // The template sets the revision to 2, and defines a helper that looks up its arguments in
        // a `dict` of the live objects. Keys and values are in base64.
        let parts = [
            "{{ $_ := set .Release `Revision` 2 }}{{ define `redis-conformance.lookup` }}{{ get \
             (dict",
            &dict_entries,
            ") (join `/` . | b64enc) | b64dec | default `{}` }}{{ end }}",
        ];
        let path = format!("templates/{}revision.yaml", "0/".repeat(ADDED_TEMPLATE_DEPTH));
        Some((path.into(), parts.concat()))
    }
}

/// Returns the result of each possible call of `lookup`, by its arguments.
///
/// A call without a name gets a list. Without a namespace, that list covers all namespaces.
fn lookup_results(live: &[&Object]) -> BTreeMap<String, Value> {
    let mut results = BTreeMap::new();
    let mut lists = BTreeMap::<String, Vec<Value>>::new();
    for object in live {
        let namespace = object.namespace();
        lists.entry(lookup_key(object, "", "")).or_default().push(as_stored(object));
        if !namespace.is_empty() {
            lists.entry(lookup_key(object, namespace, "")).or_default().push(as_stored(object));
        }
        results.insert(lookup_key(object, namespace, object.name()), as_stored(object));
    }

    for (key, items) in lists {
        results.insert(key, json!({ "items": items }));
    }
    results
}

/// Joins the four arguments of `lookup`, as the added template does.
fn lookup_key(object: &Object, namespace: &str, name: &str) -> String {
    [object.api_version(), object.kind(), namespace, name].join("/")
}

/// Returns an object as the API server stores it, with its `stringData` moved into `data`.
fn as_stored(object: &Object) -> Value {
    let mut stored = object.json.clone();
    for (key, text) in json::texts(&object.json, "/stringData") {
        pointer::set(&mut stored, &pointer::join("/data", &key), STANDARD.encode(text).into());
    }
    pointer::remove(&mut stored, "/stringData");
    stored
}
