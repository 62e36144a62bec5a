//! Describes the goal of a repair, and checks whether a Helm chart with other values achieves that
//! goal and nothing else.
//!
//! A repair edits rendered objects, but the user of a chart can only change its values. So the
//! repair is reduced to a list of wanted results ([`Want`]), and the chart may write them in any
//! way. The module `values` searches for values that give these results.
//!
//! A *setting* is a line of a server's configuration, and a *field* is a part of a Kubernetes
//! object.

use super::additions::{Addition, AdditionKind};
use redis_conformance_manifest::{
    Difference, ManifestSet, ObjectIndex, ObjectKey, Roles,
    json::every_text,
    pointer,
    roles::{Redis, Server, Volume},
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Settings of which every line counts, not only the last.
const REPEATABLE_SETTINGS: [&str; 5] =
    ["save", "rename-command", "user", "loadmodule", "client-output-buffer-limit"];

// A single chart value, such as `persistence.enabled: true`, may change all the settings and fields
// in the next three lists. The module `guard` checks separately that none of them gets weaker.
const PERSISTENCE_SETTINGS: [&str; 4] = ["appendonly", "appendfsync", "save", "dir"];
const STORAGE_FIELDS: [&str; 4] =
    ["volumes", "volumeMounts", "volumeClaimTemplates", "persistentVolumeClaimRetentionPolicy"];
const STORAGE_RELATED_FIELDS: [&str; 3] = ["strategy", "fsGroup", "initContainers"];

/// A new PersistentVolumeClaim is this many times as large as the memory that Redis may use.
const CLAIM_SIZE_FACTOR: u64 = 3;
const GIB: u64 = 1 << 30;

/// Identifies one setting of one server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SettingKey {
    workload: ObjectKey,
    container: String,
    /// The name of the setting, such as `maxmemory` or `sentinel monitor`.
    pub(super) name: String,
}

/// One result that the chart must render.
pub(super) enum Want {
    /// A PersistentVolumeClaim holds the data of this workload. `size` is a quantity such as `1Gi`.
    Claim { workload: ObjectKey, size: String },
    /// The workload has something that the chart may write in its own way.
    Addition(Addition),
    /// A setting has this value. `None` means that the setting is absent.
    Setting { key: SettingKey, value: Option<String> },
    /// A field of an object has the value that the repair gives it, which is the `after` of this
    /// difference.
    Field(Difference),
}

/// Rendered objects, with the settings of their servers.
pub(super) struct Rendering {
    pub(super) set: ManifestSet,
    /// Which containers of `set` run Redis or Sentinel.
    pub(super) roles: Roles,
    settings: BTreeMap<SettingKey, String>,
}

/// A setting that differs between two renderings. A value is `None` where the setting is absent.
struct ChangedSetting<'r> {
    key: &'r SettingKey,
    old: Option<&'r String>,
    new: Option<&'r String>,
}

impl Rendering {
    pub(super) fn new(set: ManifestSet) -> Self {
        let roles = Roles::of(&set);
        let mut all_settings = BTreeMap::new();
        for server in roles.servers() {
            for (name, value) in settings(server) {
                let key = SettingKey {
                    workload: server.id.workload.clone(),
                    container: server.id.name.clone(),
                    name,
                };
                all_settings.insert(key, value);
            }
        }
        Self { set, roles, settings: all_settings }
    }

    pub(super) fn redis(&self, workload: &ObjectKey) -> Option<&Redis> {
        self.roles.redis.iter().find(|redis| redis.server.id.workload == *workload)
    }

    /// Whether these objects have the wanted result.
    pub(super) fn has(&self, want: &Want) -> bool {
        match want {
            Want::Claim { workload, .. } => {
                let Some(redis) = self.redis(workload) else { return false };
                // A value such as `existingClaim: data` only names a claim, which may not exist. So
                // the objects must define the claim themselves. Also, several pods must not share
                // one claim.
                let defines_claim = redis.claim_size(&ObjectIndex::new(&self.set)).is_some();
                let has_claim_per_pod = redis.server.replicas == Some(1)
                    || matches!(redis.data.volume, Volume::Template { .. });
                defines_claim && has_claim_per_pod
            }
            Want::Addition(addition) => addition.is_in(&self.set, &self.roles),
            Want::Setting { key, value } => self.settings.get(key) == value.as_ref(),
            Want::Field(field) => {
                let Some(object) = self.set.get(&field.key) else { return false };
                object.at(&field.pointer).filter(|value| !value.is_null()) == field.after.as_ref()
            }
        }
    }

    /// Returns each setting that differs in `after`.
    fn changed_settings<'r>(&'r self, after: &'r Self) -> Vec<ChangedSetting<'r>> {
        let keys: BTreeSet<&SettingKey> =
            self.settings.keys().chain(after.settings.keys()).collect();

        let mut changed = Vec::new();
        for key in keys {
            let old = self.settings.get(key);
            let new = after.settings.get(key);
            if old != new {
                changed.push(ChangedSetting { key, old, new });
            }
        }
        changed
    }

    /// Returns the words that a field has in these objects, without comments. Fields are compared
    /// by their words, because a chart may write the same setting in another order or form.
    fn words_of_field(&self, field: &Difference) -> BTreeSet<String> {
        let Some(object) = self.set.get(&field.key) else { return BTreeSet::new() };
        // `text_at` decodes the data of a Secret. It finds only strings.
        let decoded_text = object.text_at(&field.pointer).map(Value::from);

        let mut texts = Vec::new();
        if let Some(value) = decoded_text.as_ref().or(object.at(&field.pointer)) {
            every_text(value, &mut texts);
        }
        texts
            .into_iter()
            .flat_map(str::lines)
            .filter(|line| !line.trim_start().starts_with('#'))
            .flat_map(split_words)
            .collect()
    }

    /// Returns the words that these fields have here and lack in `other`.
    fn words_missing_in<'d>(
        &self,
        other: &Self,
        fields: impl IntoIterator<Item = &'d Difference>,
    ) -> BTreeSet<String> {
        fields
            .into_iter()
            .flat_map(|field| &self.words_of_field(field) - &other.words_of_field(field))
            .collect()
    }
}

/// Splits a line into words without quotes and leading dashes, so that a command line and a config
/// file give the same words.
pub(super) fn split_words(line: &str) -> impl Iterator<Item = String> {
    let parts = line.split(|letter: char| letter.is_whitespace() || "\"'()\\".contains(letter));
    parts.map(|word| word.trim_start_matches('-').to_owned()).filter(|word| !word.is_empty())
}

/// Returns the words of the name and the value of a setting.
fn words_of_setting(key: &SettingKey, value: Option<&String>) -> Vec<String> {
    let mut words: Vec<String> = split_words(&key.name).collect();
    if let Some(value) = value {
        words.extend(split_words(value));
    }
    words
}

/// Returns the settings that are in force in a server, by name.
pub(super) fn settings(server: &Server) -> BTreeMap<String, String> {
    let mut in_force = BTreeMap::<String, String>::new();
    for name in server.config.names() {
        for line in server.config.settings(name) {
            // The first word after `sentinel` is part of the name, as in `sentinel monitor`.
            let (full_name, value) = match line.values.split_first() {
                Some((option, values)) if name == "sentinel" => {
                    (format!("{name} {option}"), values.join(" "))
                }
                _ => (name.to_owned(), line.values.join(" ")),
            };

            let stored_value = in_force.entry(full_name).or_default();
            *stored_value = if REPEATABLE_SETTINGS.contains(&name) && !stored_value.is_empty() {
                format!("{stored_value}\n{value}")
            } else {
                value
            };
        }
    }
    in_force
}

/// Whether the field, or a field above it, has one of these names.
fn is_within(field: &Difference, names: &[&str]) -> bool {
    field.pointer.split('/').any(|token| names.contains(&token))
}

/// Whether a field can pass settings to a server: as its command line, its environment or a mounted
/// file.
fn carries_settings(field: &Difference) -> bool {
    // The command below `exec` is that of a probe or a hook.
    let is_in_start_command =
        is_within(field, &["command", "args", "env"]) && !is_within(field, &["exec"]);
    is_in_start_command || ["ConfigMap", "Secret"].contains(&field.key.kind.as_str())
}

/// Whether the difference adds a claim or a field of one, or lies in one of the [`STORAGE_FIELDS`].
fn is_storage(field: &Difference) -> bool {
    let adds_to_claim = field.key.kind == "PersistentVolumeClaim" && field.before.is_none();
    adds_to_claim || is_within(field, &STORAGE_FIELDS)
}

/// The results that a chart must render for a repair, and what else it may change to get there.
pub(super) struct RepairGoal {
    /// A claim comes first, then settings, then fields.
    pub(super) wants: Vec<Want>,
    /// The words that the repair itself removes from fields. New values may remove them too.
    removed_words: BTreeSet<String>,
    /// The workloads whose settings must not change.
    spared_workloads: BTreeSet<ObjectKey>,
}

impl RepairGoal {
    /// Derives the goal from the objects before and after a repair. `redis_needing_claim` must
    /// get a claim for its data, even if the repair has no edit that adds one.
    pub(super) fn between(
        before: &Rendering,
        after: &Rendering,
        redis_needing_claim: Option<&Redis>,
    ) -> Self {
        let mut changed_fields = before.set.differences(&after.set);
        let removed_words = before.words_missing_in(after, &changed_fields);
        let settings = before.changed_settings(after);

        // If the repair only adds settings, the chart may write them in any field. For example, the
        // repair adds `--appendonly yes` to `args`, and the chart writes `appendonly yes` into a
        // ConfigMap. So those fields are not wanted, only the settings. If the repair adds other
        // words too, such as a new script, the changed fields themselves are wanted.
        if !settings.is_empty() {
            let setting_words: BTreeSet<String> = settings
                .iter()
                .flat_map(|setting| words_of_setting(setting.key, setting.new))
                .collect();
            let fields_with_settings =
                changed_fields.iter().filter(|field| carries_settings(field));
            let added_words = after.words_missing_in(before, fields_with_settings);
            if added_words.is_subset(&setting_words) {
                changed_fields.retain(|field| !carries_settings(field));
            }
        }

        let mut wants = Vec::new();
        // If the repair only mounts an existing claim at the data folder, no new claim is needed.
        let moves_mount = changed_fields.iter().any(|field| field.pointer.ends_with("/mountPath"));
        if let Some(redis) = redis_needing_claim
            && !moves_mount
            && !matches!(redis.data.volume, Volume::Claim { .. } | Volume::Template { .. })
        {
            let workload = redis.server.id.workload.clone();
            wants.push(Want::Claim { workload, size: new_claim_size(before, redis) });
            // Any claim will do, so the volumes and mounts that the repair writes are not wanted.
            changed_fields.retain(|field| !is_storage(field));
        }
        for setting in settings {
            wants.push(Want::Setting { key: setting.key.clone(), value: setting.new.cloned() });
        }
        wants.extend(changed_fields.into_iter().map(Want::Field));

        Self { wants, removed_words, spared_workloads: BTreeSet::new() }
    }

    /// Requires that workloads with another memory limit than `workload` keep their settings. A
    /// `maxmemory` that suits `workload` does not suit them, although all may read one config file.
    pub(super) fn spare_workloads_with_other_limit(
        &mut self,
        before: &Rendering,
        workload: &ObjectKey,
    ) {
        let index = ObjectIndex::new(&before.set);
        let limit =
            |key: &ObjectKey| before.redis(key).and_then(|redis| redis.memory_limit(&index));
        let workloads = before.roles.redis.iter().map(|redis| redis.server.id.workload.clone());
        self.spared_workloads = workloads.filter(|other| limit(other) != limit(workload)).collect();

        let spared = &self.spared_workloads;
        self.wants.retain(|want| match want {
            Want::Setting { key, .. } => !spared.contains(&key.workload),
            Want::Claim { .. } | Want::Addition(_) | Want::Field(_) => true,
        });
    }

    pub(super) fn wants_claim(&self) -> bool {
        matches!(self.wants.first(), Some(Want::Claim { .. }))
    }

    /// Whether the goal is another architecture, which may change any object and setting.
    pub(super) fn wants_sentinels(&self) -> bool {
        matches!(&self.wants[..], [Want::Addition(addition)] if addition.kind == AdditionKind::Sentinels)
    }

    /// Whether every difference between the renderings is wanted, or serves a wanted result.
    ///
    /// `enables_persistence` says that the new values switch persistence on. Such values may change
    /// all the settings and fields that belong to persistence.
    pub(super) fn allows_all_changes(
        &self,
        before: &Rendering,
        after: &Rendering,
        enables_persistence: bool,
    ) -> bool {
        if self.wants_sentinels() {
            return true;
        }

        let settings = before.changed_settings(after);
        if !settings.iter().all(|setting| self.allows_setting(setting, enables_persistence)) {
            return false;
        }

        // Any other field may only change in order to bring settings to a server.
        let mut other_fields = before.set.differences(&after.set);
        other_fields.retain(|field| !self.allows_field(field, enables_persistence));
        let only_carry_settings = other_fields
            .iter()
            .all(|field| carries_settings(field) || is_within(field, &["volumes", "volumeMounts"]));
        if !only_carry_settings {
            return false;
        }

        let replaced_words: BTreeSet<String> = settings
            .iter()
            .flat_map(|setting| words_of_setting(setting.key, setting.old))
            .collect();
        // Those fields may only lose words that the repair removes or that a changed setting had.
        // Otherwise, a value that replaces the whole `args` could drop other options unnoticed.
        before.words_missing_in(after, &other_fields).iter().all(|word| {
            // A script may repeat a number that has changed, such as the grace period.
            let is_number = word.parse::<u32>().is_ok();
            is_number || self.removed_words.contains(word) || replaced_words.contains(word)
        })
    }

    fn allows_setting(&self, setting: &ChangedSetting<'_>, enables_persistence: bool) -> bool {
        if self.spared_workloads.contains(&setting.key.workload) {
            return false;
        }

        let name = setting.key.name.as_str();
        let is_wanted = self.wants.iter().any(|want| {
            let Want::Setting { key, value } = want else { return false };
            key.name == name && value.as_ref() == setting.new
        });
        let may_come_with_persistence =
            PERSISTENCE_SETTINGS.contains(&name) || setting.old.is_none();
        is_wanted || (enables_persistence && may_come_with_persistence)
    }

    fn allows_field(&self, field: &Difference, enables_persistence: bool) -> bool {
        let is_wanted = self.wants.iter().any(|want| match want {
            Want::Field(wanted) => is_wanted_change(field, wanted),
            Want::Addition(addition) => is_part_of_addition(field, addition.kind),
            Want::Claim { .. } | Want::Setting { .. } => false,
        });
        let may_come_with_persistence =
            is_storage(field) || is_within(field, &STORAGE_RELATED_FIELDS);
        // A chart changes an annotation to make its pods restart.
        let sets_annotation = is_within(field, &["annotations"]) && field.after.is_some();
        is_wanted || sets_annotation || (enables_persistence && may_come_with_persistence)
    }
}

/// Returns the size of a new claim for this Redis, in whole GiB.
fn new_claim_size(rendering: &Rendering, redis: &Redis) -> String {
    let memory_limit = redis.memory_limit(&ObjectIndex::new(&rendering.set));
    // If neither limit is known, one byte is assumed, which rounds up to `1Gi`.
    let bytes = redis.maxmemory().flatten().or(memory_limit).unwrap_or(1);
    format!("{}Gi", bytes.saturating_mul(CLAIM_SIZE_FACTOR).div_ceil(GIB))
}

/// Whether `field` is the wanted change, a part of it, or the same change in another workload or
/// container.
fn is_wanted_change(field: &Difference, wanted: &Difference) -> bool {
    // One chart value may set, for example, `…/limits/memory` in several containers at once.
    let has_same_last_keys =
        field.pointer.rsplit('/').take(2).eq(wanted.pointer.rsplit('/').take(2));
    if has_same_last_keys && field.before == wanted.before && field.after == wanted.after {
        return true;
    }

    // The repair may want a whole `resources`, while the difference is only its `limits/memory`.
    let Some(pointer_below_wanted) = field.pointer.strip_prefix(&wanted.pointer) else {
        return false;
    };
    let wanted_value =
        wanted.after.as_ref().and_then(|value| pointer::get(value, pointer_below_wanted));
    let new_value = field.after.as_ref().filter(|value| !value.is_null());
    field.key == wanted.key && wanted_value == new_value
}

fn is_part_of_addition(field: &Difference, kind: AdditionKind) -> bool {
    match kind {
        AdditionKind::Spreading => {
            is_within(field, &["affinity", "topologySpreadConstraints"]) && only_adds(field)
        }
        AdditionKind::Budget => field.key.kind == "PodDisruptionBudget" && field.before.is_none(),
        // They come with other scripts, ports and Services.
        AdditionKind::Sentinels => true,
    }
}

/// Whether the field keeps all that it had.
fn only_adds(field: &Difference) -> bool {
    match (&field.before, &field.after) {
        (None | Some(Value::Null), _) => true,
        (Some(Value::Array(old)), Some(Value::Array(new))) => new.starts_with(old),
        _ => false,
    }
}
