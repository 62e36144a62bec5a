//! What a repair achieves, and whether a chart with other values achieves that and nothing else.

use crate::manifest::{
    Difference, Index, ManifestSet, ObjectKey, Roles,
    json::every_text,
    pointer,
    roles::{Redis, Server, Volume},
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Settings of which every line counts, not only the last.
const REPEATED: [&str; 5] =
    ["save", "rename-command", "user", "loadmodule", "client-output-buffer-limit"];
/// The settings and fields that a chart may put behind one switch for persistence. The guard sees
/// that none gets weaker.
const PERSISTENCE: [&str; 4] = ["appendonly", "appendfsync", "save", "dir"];
const STORAGE: [&str; 4] =
    ["volumes", "volumeMounts", "volumeClaimTemplates", "persistentVolumeClaimRetentionPolicy"];
const WITH_STORAGE: [&str; 3] = ["strategy", "fsGroup", "initContainers"];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SettingKey {
    workload: ObjectKey,
    container: String,
    /// `maxmemory`, or `sentinel monitor`.
    pub(super) name: String,
}

pub(super) enum Want {
    /// A claim of this size holds the data.
    Claim(ObjectKey, String),
    /// A server has this value, or none.
    Setting(SettingKey, Option<String>),
    Field(Difference),
}

/// Objects with the settings of their servers.
pub(super) struct Rendering {
    pub(super) set: ManifestSet,
    pub(super) roles: Roles,
    settings: BTreeMap<SettingKey, String>,
}

impl Rendering {
    pub(super) fn of(set: ManifestSet) -> Self {
        let roles = Roles::of(&set);
        let key = |server: &Server, name| SettingKey {
            workload: server.id.workload.clone(),
            container: server.id.name.clone(),
            name,
        };
        let settings = roles.servers().flat_map(|server| {
            settings(server).into_iter().map(move |(name, value)| (key(server, name), value))
        });
        Self { settings: settings.collect(), set, roles }
    }

    pub(super) fn redis(&self, workload: &ObjectKey) -> Option<&Redis> {
        self.roles.redis.iter().find(|redis| redis.server.id.workload == *workload)
    }

    pub(super) fn has(&self, want: &Want) -> bool {
        match want {
            // An existing claim would be a guess, and several pods must not share one.
            Want::Claim(workload, _) => self.redis(workload).is_some_and(|redis| {
                redis.claim_size(&Index::of(&self.set)).is_some()
                    && (redis.server.replicas == Some(1)
                        || matches!(redis.data.volume, Volume::Template { .. }))
            }),
            Want::Setting(key, value) => self.settings.get(key) == value.as_ref(),
            Want::Field(Difference { key, pointer, after, .. }) => {
                self.set.get(key).is_some_and(|object| {
                    object.at(pointer).filter(|value| !value.is_null()) == after.as_ref()
                })
            }
        }
    }

    /// Each setting that differs in `other`, with its value there.
    fn changed_settings<'r>(
        &'r self,
        other: &'r Self,
    ) -> impl Iterator<Item = (&'r SettingKey, Option<&'r String>)> {
        let keys: BTreeSet<_> = self.settings.keys().chain(other.settings.keys()).collect();
        keys.into_iter()
            .map(|key| (key, other.settings.get(key)))
            .filter(|(key, value)| self.settings.get(key) != *value)
    }

    /// The words of a field, without comments.
    fn words(&self, Difference { key, pointer, .. }: &Difference) -> BTreeSet<String> {
        let Some(object) = self.set.get(key) else { return BTreeSet::new() };
        let (text, mut texts) = (object.text_at(pointer).map(Value::from), Vec::new());
        text.as_ref()
            .or(object.at(pointer))
            .into_iter()
            .for_each(|value| every_text(value, &mut texts));
        texts
            .into_iter()
            .flat_map(str::lines)
            .filter(|line| !line.trim_start().starts_with('#'))
            .flat_map(words)
            .collect()
    }

    /// The words that these fields lack in `other`.
    fn lost_words<'d>(
        &self,
        other: &Self,
        fields: impl IntoIterator<Item = &'d Difference>,
    ) -> BTreeSet<String> {
        fields.into_iter().flat_map(|field| &self.words(field) - &other.words(field)).collect()
    }
}

fn words(line: &str) -> impl Iterator<Item = String> {
    let parts = line.split(|letter: char| letter.is_whitespace() || "\"'()\\".contains(letter));
    parts.map(|word| word.trim_start_matches('-').to_owned()).filter(|word| !word.is_empty())
}

/// The values in force.
pub(super) fn settings(server: &Server) -> BTreeMap<String, String> {
    let mut all = BTreeMap::<String, String>::new();
    for (name, line) in server
        .config
        .names()
        .flat_map(|name| server.config.settings(name).iter().map(move |line| (name, line)))
    {
        let (option, values) =
            line.values.split_at(usize::from(name == "sentinel").min(line.values.len()));
        let known = all
            .entry(option.iter().fold(name.to_owned(), |name, option| format!("{name} {option}")))
            .or_default();
        *known = if REPEATED.contains(&name) && !known.is_empty() {
            format!("{known}\n{}", values.join(" "))
        } else {
            values.join(" ")
        };
    }
    all
}

fn is_within(field: &Difference, names: &[&str]) -> bool {
    field.pointer.split('/').any(|token| names.contains(&token))
}

/// Whether a field can bring settings to a server.
fn carries_settings(field: &Difference) -> bool {
    ["ConfigMap", "Secret"].contains(&field.key.kind.as_str())
        || is_within(field, &["command", "args", "env"]) && !is_within(field, &["exec"])
}

fn is_storage(field: &Difference) -> bool {
    field.key.kind == "PersistentVolumeClaim" && field.before.is_none()
        || is_within(field, &STORAGE)
}

pub(super) struct Wanted {
    pub(super) wants: Vec<Want>,
    /// The words that the repair itself removes.
    removed: BTreeSet<String>,
    /// The workloads whose settings must stay.
    spared: BTreeSet<ObjectKey>,
}

impl Wanted {
    /// What differs in `after`. `needs_claim` is a Redis that needs one, even if the repair knows
    /// no edit for that.
    pub(super) fn of(before: &Rendering, after: &Rendering, needs_claim: Option<&Redis>) -> Self {
        let mut fields = before.set.differences(&after.set);
        let removed = before.lost_words(after, &fields);
        let settings: Vec<_> = before.changed_settings(after).collect();
        let lines = settings.iter().flat_map(|(key, value)| [Some(&key.name), *value]).flatten();
        let said: BTreeSet<String> = lines.flat_map(|line| words(line)).collect();
        // A new script is more than the settings that it shows.
        if !settings.is_empty()
            && after
                .lost_words(before, fields.iter().filter(|field| carries_settings(field)))
                .is_subset(&said)
        {
            fields.retain(|field| !carries_settings(field));
        }
        let moves_mount = fields.iter().any(|field| field.pointer.ends_with("/mountPath"));
        let claim = needs_claim.filter(|redis| {
            !moves_mount
                && !matches!(redis.data.volume, Volume::Claim { .. } | Volume::Template { .. })
        });
        let claim = claim.map(|redis| {
            let bytes = redis
                .maxmemory()
                .flatten()
                .or(redis.memory_limit(&Index::of(&before.set)))
                .unwrap_or(1);
            Want::Claim(
                redis.server.id.workload.clone(),
                format!("{}Gi", bytes.saturating_mul(3).div_ceil(1 << 30)),
            )
        });
        fields.retain(|field| claim.is_none() || !is_storage(field));
        let settings =
            settings.into_iter().map(|(key, value)| Want::Setting(key.clone(), value.cloned()));
        let wants =
            claim.into_iter().chain(settings).chain(fields.into_iter().map(Want::Field)).collect();
        Self { wants, removed, spared: BTreeSet::new() }
    }

    /// A `maxmemory` that suits this workload does not suit one with another memory limit, although
    /// both may read one config file.
    pub(super) fn spare_other_sizes(&mut self, before: &Rendering, workload: &ObjectKey) {
        let index = Index::of(&before.set);
        let limit =
            |key: &ObjectKey| before.redis(key).and_then(|redis| redis.memory_limit(&index));
        let workloads = before.roles.redis.iter().map(|redis| redis.server.id.workload.clone());
        self.spared = workloads.filter(|other| limit(other) != limit(workload)).collect();
        self.wants.retain(
            |want| !matches!(want, Want::Setting(key, _) if self.spared.contains(&key.workload)),
        );
    }

    pub(super) fn has_claim(&self) -> bool {
        matches!(self.wants.first(), Some(Want::Claim(..)))
    }

    /// Whether all that differs in `after` is wanted or serves what is. A switch may bring all that
    /// belongs to persistence.
    pub(super) fn explains(&self, before: &Rendering, after: &Rendering, is_switch: bool) -> bool {
        let settings: Vec<_> = before.changed_settings(after).collect();
        let is_wanted = |(key, value): &(&SettingKey, Option<&String>)| {
            self.wants.iter().any(|want| matches!(want, Want::Setting(own, wanted) if own.name == key.name && wanted.as_ref() == *value))
                || is_switch && (PERSISTENCE.contains(&key.name.as_str()) || !before.settings.contains_key(key))
        };
        let mut fields = before.set.differences(&after.set);
        fields.retain(|field| {
            !(self.covers(field)
                || is_switch && (is_storage(field) || is_within(field, &WITH_STORAGE)))
        });
        // A chart restarts its pods by an annotation.
        fields.retain(|field| !is_within(field, &["annotations"]) || field.after.is_none());
        let old = settings
            .iter()
            .flat_map(|(key, _)| [Some(&key.name), before.settings.get(key)])
            .flatten();
        let replaced: BTreeSet<String> = old.flat_map(|line| words(line)).collect();
        // Scripts repeat numbers such as the grace period.
        let may_go = |word: &String| {
            self.removed.contains(word) || replaced.contains(word) || word.parse::<u32>().is_ok()
        };
        settings.iter().all(is_wanted)
            && settings.iter().all(|(key, _)| !self.spared.contains(&key.workload))
            && fields.iter().all(|field| {
                carries_settings(field) || is_within(field, &["volumes", "volumeMounts"])
            })
            && before.lost_words(after, &fields).iter().all(may_go)
    }

    /// Whether it is a wanted field, or the same change in another workload or container.
    fn covers(&self, field: &Difference) -> bool {
        self.wants.iter().any(|want| {
            let Want::Field(wanted) = want else { return false };
            let names =
                [field, wanted].map(|field| field.pointer.rsplit('/').take(2).collect::<Vec<_>>());
            let is_twin = names[0] == names[1]
                && (&field.before, &field.after) == (&wanted.before, &wanted.after);
            let below = field.pointer.strip_prefix(&wanted.pointer);
            is_twin
                || field.key == wanted.key
                    && below.is_some_and(|below| {
                        wanted.after.as_ref().and_then(|value| pointer::get(value, below))
                            == field.after.as_ref().filter(|value| !value.is_null())
                    })
        })
    }
}
