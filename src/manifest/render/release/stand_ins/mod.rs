//! Stand-ins for the values that a chart requires and no file sets. None of them may decide what a
//! Redis does.

mod actions;
mod search;

use super::{
    chart::Chart,
    values::{self, Change},
};
use crate::{
    base::products::mentions_redis,
    manifest::{
        Index, ManifestSet, Object, Roles, Workload,
        object::{json, pointer},
        redis::concern::is_password,
        render::secrets::STAND_IN_PASSWORD,
    },
};
use actions::Action;
use base64::{Engine as _, engine::general_purpose::STANDARD};
pub(super) use search::Search;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The beginning of each text that is a stand-in.
pub(in crate::manifest) const MARKER: &str = "stand-in-";
/// Functions whose result depends on a value and does not show it.
const OPAQUE: [&str; 26] = [
    "eq",
    "ne",
    "lt",
    "le",
    "gt",
    "ge",
    "has",
    "hasKey",
    "contains",
    "hasPrefix",
    "hasSuffix",
    "regexMatch",
    "semverCompare",
    "ternary",
    "int",
    "int64",
    "float64",
    "atoi",
    "add",
    "sub",
    "mul",
    "div",
    "index",
    "get",
    "upper",
    "regexFind",
];

#[derive(Debug)]
pub(super) struct StandIn {
    /// The pointer to the value.
    at: String,
    value: Value,
    /// It is a text that can be found in the objects.
    is_marker: bool,
    /// Each deployment sets it. Otherwise it is one of several ways past a check.
    is_required: bool,
}

fn is_password_at(at: &str) -> bool {
    // `passwordKey` names an entry of a Secret.
    is_password(at.rsplit('/').next().unwrap_or_default()) && !at.to_lowercase().ends_with("key")
}

impl StandIn {
    fn key(&self) -> String {
        pointer::dotted(&Value::Null, &self.at)
    }

    /// Any password does for a test, and the rules know this one.
    fn is_password(&self) -> bool {
        self.is_marker && is_password_at(&self.at)
    }

    fn is_in(&self, text: &str) -> bool {
        self.is_marker && self.value.as_str().is_some_and(|marker| text.contains(marker))
    }

    /// Whether an action may give something else for the real value, without showing the stand-in.
    fn steers(&self, prefix: &str, action: &Action<'_>) -> bool {
        let is_it = |at: &String| {
            let whole = if at.starts_with("/global/") {
                format!("{at}/")
            } else {
                format!("{prefix}{at}/")
            };
            whole.starts_with(&format!("{}/", self.at))
                // A map that is printed as a whole.
                || !self.is_marker && self.at.starts_with(&whole) && action.calls(&["toYaml", "toJson", "range"])
        };
        let is_switch =
            self.at.rsplit('/').next().is_some_and(|key| key.to_lowercase().contains("enable"));
        action.values.iter().any(is_it)
            && (!self.is_marker || !self.is_required || is_switch || action.calls(&OPAQUE))
    }
}

#[derive(Debug, Default)]
pub(super) struct StandIns(BTreeMap<String, StandIn>);

impl StandIns {
    pub(super) fn put(&mut self, one: StandIn) {
        self.0.insert(one.at.clone(), one);
    }

    /// Gives each empty password among these values a stand-in.
    pub(super) fn put_passwords(&mut self, all: &Value) {
        for (at, _) in
            values::leaves(all).into_iter().filter(|(at, value)| is_password_at(at) && *value == "")
        {
            self.put(StandIn {
                at,
                value: STAND_IN_PASSWORD.into(),
                is_marker: true,
                is_required: true,
            });
        }
    }

    /// As `--set` has them.
    pub(super) fn keys(&self) -> Vec<String> {
        self.0.values().map(StandIn::key).collect()
    }

    pub(super) fn changes(&self) -> Vec<Change> {
        self.0.values().map(|one| (one.at.clone(), one.value.clone())).collect()
    }

    /// The key of a stand-in that may decide what a Redis among the chart's objects does, or that
    /// there is none.
    pub(super) fn deciding(&self, mut set: ManifestSet, chart: &Chart) -> Option<String> {
        // A value with the name of a password may turn out to be the key under which one is stored.
        let keys = set.objects.iter().flat_map(texts).filter(|(at, _)| at.ends_with("/key"));
        let keys: Vec<String> = keys.map(|(_, text)| text.to_owned()).collect();
        let mut suspects = self
            .0
            .values()
            .filter(|one| !one.is_password() || keys.iter().any(|key| one.is_in(key)))
            .peekable();
        let first = suspects.peek()?.key();
        set.settle();
        let mut roles = Roles::of(&set);
        if roles.servers().next().is_none() {
            return Some(first);
        }
        roles.clients.clear();
        roles.exporters.clear();
        let index = Index::of(&set);
        let own: Vec<&Object> =
            index.relevant(&roles).filter(|object| object.kind() != "Secret").collect();
        let settings: Vec<String> = own
            .iter()
            .flat_map(|object| settings(object, &index, &roles))
            .chain(addresses(&set))
            .collect();
        let files: BTreeSet<_> = own.iter().map(|object| &object.place.file).collect();
        let templates: Vec<(String, String)> =
            files.into_iter().flat_map(|file| chart.template_at(file)).collect();
        // A number or a choice leaves no marker in a config file that a Secret holds.
        let secrets: BTreeSet<_> = index
            .relevant(&roles)
            .filter(|object| object.kind() == "Secret")
            .map(|one| &one.place.file)
            .collect();
        let of_secrets: Vec<(String, String)> =
            secrets.into_iter().flat_map(|file| chart.template_at(file)).collect();
        let mut helpers = BTreeMap::<_, Vec<_>>::new();
        for action in chart.templates().into_iter().flat_map(actions::of) {
            helpers.entry(action.helper).or_default().push(action);
        }
        let steers = |one: &StandIn, (prefix, text): &(String, String)| {
            let (direct, mut seen) = (actions::of(text), BTreeSet::new());
            let mut open: Vec<&Action<'_>> = direct.iter().collect();
            while let Some(action) = open.pop() {
                if one.steers(prefix, action) {
                    return true;
                }
                let called = action.strings().filter(|name| seen.insert(*name));
                open.extend(called.filter_map(|name| helpers.get(&Some(name))).flatten());
            }
            false
        };
        let decides = |one: &&StandIn| {
            let mut templates =
                templates.iter().chain(of_secrets.iter().filter(|_| !one.is_marker));
            settings.iter().any(|text| one.is_in(text))
                || templates.any(|template| steers(one, template))
        };
        suspects.find(decides).map(StandIn::key)
    }

    /// Puts a variable in the place of each stand-in that is no name, so that no rule takes it for
    /// a real value.
    pub(super) fn make_unknown(&self, objects: &mut [Object]) {
        for object in objects.iter_mut().filter(|_| !self.0.is_empty()) {
            let mut changed = Vec::new();
            for (at, written) in texts(object) {
                let is_encoded = object.kind() == "Secret" && at.starts_with("/data/");
                let decoded = is_encoded
                    .then(|| String::from_utf8(STANDARD.decode(written).ok()?).ok())
                    .flatten();
                let mut text = decoded.unwrap_or_else(|| written.to_owned());
                if self.0.values().any(|one| one.is_in(&text)) {
                    for one in self
                        .0
                        .values()
                        .filter(|one| one.is_marker && !one.is_password() && !is_name(&at))
                    {
                        text = text.replace(
                            json::text(&one.value, ""),
                            &format!("${{values.{}}}", one.key()),
                        );
                    }
                    changed.push((at, if is_encoded { STANDARD.encode(text) } else { text }));
                }
            }
            let pointers: BTreeSet<String> = changed.iter().map(|(at, _)| at.clone()).collect();
            changed
                .into_iter()
                .for_each(|(at, text)| _ = pointer::set(&mut object.json, &at, text.into()));
            // The API server must not refuse an object because of a stand-in. Most such fields take
            // a number; the others have a default.
            let refused = |object: &Object| {
                let refusals = if pointers.is_empty() { Vec::new() } else { object.refusals() };
                refusals
                    .into_iter()
                    .map(|refusal| refusal.pointer)
                    .filter(|at| pointers.contains(at))
                    .collect::<BTreeSet<_>>()
            };
            refused(object).iter().for_each(|at| _ = pointer::set(&mut object.json, at, 1.into()));
            refused(object).iter().rev().for_each(|at| _ = pointer::remove(&mut object.json, at));
        }
    }
}

/// Whether a field only names or labels something.
fn is_name(at: &str) -> bool {
    let at = at.to_lowercase();
    let is_entry = at.starts_with("/data/") || at.starts_with("/stringdata/");
    !is_entry && (at.contains("/metadata/") || at.contains("selector") || at.ends_with("name"))
}

/// Whether a field of a server's object only describes it, or names something outside the files.
fn is_incidental(at: &str) -> bool {
    const REFERENCES: [&str; 7] = [
        "/claimName",
        "/secretName",
        "ClassName",
        "/serviceAccountName",
        "Ref/name",
        "/configMap/name",
        "/secret/name",
    ];
    ["/annotations/", "/labels/", "/nodeSelector/", "/imagePullSecrets/"]
        .iter()
        .any(|part| at.contains(part))
        || REFERENCES.iter().any(|end| at.ends_with(end))
}

/// The texts that decide who reaches a Redis: namespaces, the names and selectors that may lead to
/// it, and the labels that those select by.
fn addresses(set: &ManifestSet) -> Vec<String> {
    let may_lead_to_redis = |object: &&Object| {
        let text = || object.json.to_string();
        object.kind() == "NetworkPolicy"
            || object.kind() == "Service" && (mentions_redis(&text()) || text().contains("6379"))
    };
    let mut ways: Vec<_> = set.objects.iter().filter(may_lead_to_redis).flat_map(texts).collect();
    ways.retain(|(at, _)| at.starts_with("/spec/") || at == "/metadata/name");
    let keys = ways.iter().filter(|(at, _)| at.to_lowercase().contains("selector"));
    let keys: BTreeSet<String> = keys
        .filter_map(|(at, text)| {
            Some(if at.ends_with("/key") {
                (*text).to_owned()
            } else {
                pointer::unescape(at.rsplit_once('/')?.1)
            })
        })
        .collect();
    let is_selected = |at: &str| {
        at.split_once("/metadata/labels/")
            .is_some_and(|(_, key)| keys.contains(&pointer::unescape(key)))
    };
    let others = set
        .objects
        .iter()
        .flat_map(texts)
        .filter(|(at, _)| at == "/metadata/namespace" || is_selected(at));
    others.chain(ways).map(|(_, text)| text.to_owned()).collect()
}

/// The texts of an object with their pointers.
fn texts(object: &Object) -> Vec<(String, &str)> {
    let (mut open, mut found) = (vec![(String::new(), &object.json)], Vec::new());
    while let Some((at, value)) = open.pop() {
        open.extend(
            json::map(value, "").iter().map(|(key, value)| (pointer::join(&at, key), value)),
        );
        open.extend(
            json::list(value, "")
                .iter()
                .enumerate()
                .map(|(index, item)| (pointer::item(&at, index), item)),
        );
        found.extend(value.as_str().map(|text| (at, text)));
    }
    found
}

/// The texts by which an object decides what a server does. A ConfigMap or Secret counts as far as
/// a server reads it.
fn settings(object: &Object, index: &Index<'_>, roles: &Roles) -> Vec<String> {
    let containers = Workload::of(object).into_iter().flat_map(|workload| workload.containers());
    let is_server = |pointer: &str| {
        roles
            .servers()
            .any(|server| server.id.workload == object.key() && server.id.pointer == pointer)
    };
    let (servers, others): (Vec<_>, Vec<_>) =
        containers.partition(|container| container.init || is_server(&container.pointer));
    let decides = |at: &str| match object.kind() {
        "ConfigMap" => false,
        _ if at.contains("/env/") && at.ends_with("/value") => false,
        _ => {
            !is_incidental(at)
                && !others.iter().any(|other| at.starts_with(&format!("{}/", other.pointer)))
        }
    };
    let mut all: Vec<String> = texts(object)
        .into_iter()
        .filter(|(at, _)| decides(at))
        .map(|(_, text)| text.to_owned())
        .collect();
    all.extend(
        servers
            .iter()
            .flat_map(|container| index.mounted_files(container))
            .map(|file| file.content),
    );
    let variables = servers.iter().flat_map(|container| index.environment(container));
    let read = variables.filter(|variable| {
        mentions_redis(&variable.name)
            || all.iter().any(|text| text.contains(variable.name.as_str()))
    });
    let values: Vec<String> = read.filter_map(|variable| variable.value).collect();
    all.extend(values);
    all
}
