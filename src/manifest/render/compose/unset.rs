//! Stand-ins for the variables that a checkout does not set. None of them decides what a Redis
//! keeps.

use super::{
    Project,
    addresses::HOST_GATEWAY,
    canonical::entries_mut,
    merge::merge,
    variables::{Variables, interpolate, lookup, strings_mut},
};
use crate::{
    base::products::mentions_redis,
    manifest::{
        object::{
            guard::{Cost, Guard},
            json::{list, map, text},
            pointer,
        },
        redis::concern::{is_password, is_redis_service},
        render::secrets::STAND_IN_PASSWORD,
    },
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashSet};

/// Redis' own defaults for options on which no event depends.
const HARMLESS_OPTIONS: [(&str, &str); 9] = [
    ("port", "6379"),
    ("bind", "0.0.0.0"),
    ("loglevel", "notice"),
    ("databases", "16"),
    ("timeout", "0"),
    ("tcp-keepalive", "300"),
    ("maxclients", "10000"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
];

/// One place where a service uses an unset variable.
pub(super) struct Usage {
    pub(super) service: String,
    /// The field of the service, such as `command`.
    pub(super) field: String,
    /// The words of the field before the variable.
    pub(super) before: String,
}

impl Usage {
    /// The option of Redis whose value the variable is.
    pub(super) fn option(&self) -> Option<&str> {
        let last = self.before.trim_end_matches(['"', '\'']).split_whitespace().next_back();
        last?
            .strip_prefix("--")
            .filter(|_| ["command", "entrypoint"].contains(&self.field.as_str()))
    }

    /// Whether the variable is a setting that no stand-in may choose, such as `appendonly`.
    pub(super) fn decides(&self) -> bool {
        self.option().is_some_and(|option| {
            !is_password(option) && HARMLESS_OPTIONS.iter().all(|(name, _)| *name != option)
        })
    }

    /// Whether the variable is the address that a server announces as its own.
    fn is_announced(&self) -> bool {
        self.option().is_some_and(|option| option.ends_with("-announce-ip"))
    }

    fn stand_in(&self, name: &str) -> Option<&'static str> {
        let (before, name) =
            (self.before.rsplit(' ').next().unwrap_or_default(), name.to_lowercase());
        match self.field.as_str() {
            _ if self.option().is_some() => HARMLESS_OPTIONS
                .iter()
                .find(|(option, _)| Some(*option) == self.option())
                .map(|(_, value)| *value),
            "image" if before.ends_with(':') => Some("7"),
            "image" if name.contains("registry") => Some("docker.io"),
            "ports" | "expose" if name.contains("port") => Some("6379"),
            "ports" => Some("127.0.0.1"),
            "volumes" if before.is_empty() => Some("./stand-in"),
            "container_name" | "hostname" => Some("stand-in"),
            _ => name.ends_with("port").then_some("6379"),
        }
    }
}

impl Project {
    /// The unset variables whose stand-in is the address of the host.
    pub(super) fn announced_variables(&self) -> Vec<&String> {
        self.unset
            .iter()
            .filter(|(_, usages)| usages.iter().any(Usage::is_announced))
            .map(|(name, _)| name)
            .collect()
    }
}

/// The value for an unset variable. `example` is the one from a sample of the env file.
pub(super) fn stand_in(name: &str, usages: &[Usage], example: Option<&String>) -> String {
    if is_password(name) || usages.iter().filter_map(Usage::option).any(is_password) {
        return STAND_IN_PASSWORD.into();
    }
    if let Some(value) = example.filter(|value| !value.is_empty()) {
        return value.clone();
    }
    if usages.iter().any(Usage::is_announced) {
        return HOST_GATEWAY.to_string();
    }
    usages.iter().find_map(|usage| usage.stand_in(name)).unwrap_or_default().to_owned()
}

/// The key below which a service or a document keeps the uses of unset variables, by field. They
/// follow it through `extends` and merging.
pub(super) const USAGES: &str = "!unset";

/// Fills in the variables of documents. The guard keeps a refusal, which the caller must check.
pub(super) struct Filler<'f> {
    pub(super) variables: [&'f Variables; 2],
    pub(super) stand_ins: &'f Variables,
    pub(super) guard: &'f Guard,
}

impl Filler<'_> {
    pub(super) fn fill(&self, document: &mut Value) {
        self.fill_fields(document);
        entries_mut(document, "services").for_each(|(_, service)| self.fill_fields(service));
    }

    fn fill_fields(&self, owner: &mut Value) {
        let Some(fields) = owner.as_object_mut() else { return };
        let read =
            fields.iter_mut().filter(|(field, _)| *field != "services" && !field.starts_with("x-"));
        let usages =
            read.map(|(field, value)| (field.clone(), self.fill_field(field, value))).collect();
        fields.insert(USAGES.into(), usages);
    }

    /// Returns the name of each unset variable with the text before it, and the whole value if it
    /// got no stand-in.
    fn fill_field(&self, field: &str, value: &mut Value) -> Vec<Value> {
        let (mut usages, mut previous) = (Vec::new(), String::new());
        strings_mut(value, &mut |text| {
            let known = usages.len();
            let mut stand_in = |name: &str, before: &str| {
                let before =
                    if before.is_empty() && field != "volumes" { &previous } else { before };
                usages.push(json!([
                    name,
                    before[before.ceil_char_boundary(before.len().saturating_sub(64))..]
                ]));
                self.stand_ins.get(name).cloned().unwrap_or_default()
            };
            *text =
                interpolate(text, &self.variables, &mut stand_in, self.guard).unwrap_or_default();
            let lacking = usages[known..].iter_mut().find(|usage| {
                usage[0].as_str().is_some_and(|name| !self.stand_ins.contains_key(name))
            });
            lacking
                .and_then(Value::as_array_mut)
                .into_iter()
                .for_each(|usage| usage.push(text.as_str().into()));
            previous.clone_from(text);
        });
        usages
    }

    /// Gives values to the variables, configs and secrets that only name a variable. The fields
    /// must be in their long forms.
    pub(super) fn pass_on(&self, document: &mut Value) {
        let value_of = |name: &str| {
            lookup(&self.variables, name)
                .filter(|value| self.guard.spend(Cost::Text, value.len()).is_ok())
        };
        for (_, service) in entries_mut(document, "services")
            .filter(|(_, service)| service["environment"].is_object())
        {
            let mut usages = Vec::new();
            for (name, value) in
                entries_mut(service, "environment").filter(|(_, value)| value.is_null())
            {
                *value = json!(value_of(name));
                if value.is_null() && is_password(name) {
                    *value = self.stand_ins.get(name).cloned().unwrap_or_default().into();
                    usages.push(json!([name, "", format!("{name}=")]));
                }
            }
            merge(&[], &mut service[USAGES]["environment"], usages.into());
        }
        for kind in ["configs", "secrets"] {
            for (_, entry) in
                entries_mut(document, kind).filter(|(_, entry)| entry["environment"].is_string())
            {
                entry["content"] = json!(value_of(text(entry, "/environment")));
            }
        }
    }
}

/// The entries of each service's `environment` in which an unset variable leaves a gap.
pub(super) fn incomplete(model: &Value) -> BTreeMap<String, Vec<String>> {
    let of_service = |service: &Value| {
        let values: HashSet<&str> = list(&service[USAGES], "/environment")
            .iter()
            .filter_map(|usage| usage[2].as_str())
            .collect();
        let has_gap = |name: &str, value: &str| {
            values.contains(value) || values.contains(format!("{name}={value}").as_str())
        };
        map(service, "/environment")
            .iter()
            .filter(|(name, value)| value.as_str().is_some_and(|value| has_gap(name, value)))
            .map(|(name, _)| name.clone())
            .collect()
    };
    map(model, "/services")
        .iter()
        .map(|(name, service)| (name.clone(), of_service(service)))
        .collect()
}

/// Takes the uses of unset variables out of a model. Returns those that may concern a Redis, by
/// variable.
pub(super) fn take_usages(model: &mut Value) -> BTreeMap<String, Vec<Usage>> {
    let mut all = BTreeMap::<String, Vec<Usage>>::new();
    let mut take = |service: &str, owner: &mut Value| {
        let usages = pointer::remove(owner, &format!("/{USAGES}")).unwrap_or_default();
        let is_of_redis = service.is_empty() || is_redis_service(service, owner);
        for (field, uses) in map(&usages, "")
            .iter()
            .filter(|(field, _)| owner.get(field).is_some() || *field == "extends")
        {
            let uses = list(uses, "").iter().map(|usage| (text(usage, "/0"), text(usage, "/1")));
            for (name, before) in
                uses.filter(|(name, _)| is_of_redis || field == "image" && mentions_redis(name))
            {
                all.entry(name.into()).or_default().push(Usage {
                    service: service.into(),
                    field: field.clone(),
                    before: before.into(),
                });
            }
        }
    };
    entries_mut(model, "services").for_each(|(name, service)| take(name, service));
    take("", model);
    all
}
