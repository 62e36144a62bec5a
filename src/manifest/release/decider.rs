//! Finds the value that decides a field of a rendered object, by rendering again with one value changed.

use super::{
    Releases,
    install::Installed,
    values::{Set, leaves},
};
use crate::manifest::{Edit, ManifestSet, Object, Place, Roles, pointer};
use serde_json::Value;
use std::collections::BTreeMap;

/// The most values that are tried for one field. Each costs a run of Helm.
const MAX_PROBES: usize = 24;

/// The value that decides a field.
#[derive(Debug)]
pub(crate) struct Decider {
    /// `master.persistence.enabled`.
    pub(crate) key: String,
    /// The line that sets it, or where to add it.
    pub(crate) place: Option<Place>,
    /// The user has not set it.
    pub(crate) is_default: bool,
}

/// A value in force.
struct Leaf {
    value: Value,
    /// The value that it overrides.
    below: Option<Value>,
    place: Place,
    /// The user's files or flags set it.
    is_own: bool,
}

/// The same set, where each place is the address of its field: the object's index and the pointer, and the line within a text.
pub(crate) fn addressed(set: &ManifestSet) -> ManifestSet {
    let mut set = set.clone();
    for (index, object) in set.objects.iter_mut().enumerate() {
        let address = |at: &str| Place { line: 1, column: 1, ..Place::of_file(format!("{index}{at}")) };
        let mut open = vec![(String::new(), &object.json)];
        while let Some((at, value)) = open.pop() {
            open.extend(value.as_object().into_iter().flatten().map(|(key, value)| (pointer::join(&at, key), value)));
            open.extend(value.as_array().into_iter().flatten().enumerate().map(|(index, item)| (format!("{at}/{index}"), item)));
            object.places.insert(at.clone(), address(&at));
        }
        object.place = address("");
    }
    set
}

/// A field of a rendered object, or one line of its text.
struct Field<'o> {
    object: &'o Object,
    at: String,
    line: Option<&'o str>,
}

impl Releases {
    pub(crate) fn is_empty(&self) -> bool {
        self.installed.is_empty()
    }

    /// The value that decides the field at an address of [`addressed`]. Values that `words` mention are tried first.
    /// A whole container only has one if `words` are about its persistence settings.
    pub(crate) async fn decider(&self, set: &ManifestSet, address: &Place, words: &str) -> Option<Decider> {
        let path = address.file.to_str()?;
        let (index, at) = path.split_at(path.find('/').unwrap_or(path.len()));
        let applied = set.objects.get(index.parse::<usize>().ok()?)?;
        // Kustomize may have changed its name, or the field itself.
        let rendered = self.installed.iter().flat_map(|installed| installed.objects.iter().map(move |object| (installed, object)));
        let rendered = rendered.filter(|(_, object)| object.kind() == applied.kind() && applied.name().contains(object.name()));
        let (installed, object) = rendered.max_by_key(|(_, object)| (object.name().len(), object.namespace() == applied.namespace()))?;
        let is_container = pointer::parent(at).is_some_and(|list| list.ends_with("/containers"));
        if at.is_empty() || is_container && !words.contains("appendonly") || !is_container && object.at(at) != applied.at(at) {
            return None;
        }
        let line = usize::try_from(address.line).ok()?.checked_sub(2).and_then(|line| object.str_at(at)?.lines().nth(line));
        let field = Field { object, at: at.to_owned(), line };
        let mut probes = installed.probes.lock().await;
        for (key, leaf, other) in installed.candidates(&field, &words.to_lowercase()) {
            // An unset `hostPath` replaces any volume, but is no remedy.
            if key.to_lowercase().ends_with("hostpath") && leaf.value.as_str().is_none_or(str::is_empty) {
                continue;
            }
            if !probes.contains_key(&key) {
                probes.insert(key.clone(), installed.prepared.with(&key, &other).await.ok());
            }
            let Some((changed, twin)) = probes[&key].as_ref().and_then(|set| Some((set, set.get(&object.key())?))) else { continue };
            if if is_container { installed.persists_otherwise(object, changed) } else { field.is_gone_from(twin) } {
                return Some(installed.decider(&key, leaf));
            }
        }
        None
    }
}

/// The values in force for one release.
pub(crate) struct InForce<'r> {
    installed: &'r Installed,
    leaves: BTreeMap<String, Leaf>,
}

impl Releases {
    /// The values of the release that renders this object, such as `StatefulSet shop/redis`.
    pub(crate) fn values_for(&self, subject: &str) -> Option<InForce<'_>> {
        let length = |installed: &Installed| {
            let renders = |object: &&Object| subject.starts_with(object.kind()) && subject.contains(object.name());
            installed.objects.iter().filter(renders).map(|object| object.name().len()).max()
        };
        let (_, installed) = self.installed.iter().filter_map(|one| Some((length(one)?, one))).max_by_key(|(length, _)| *length)?;
        Some(InForce { installed, leaves: installed.values() })
    }
}

impl InForce<'_> {
    /// Each value with its pointer and its line.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&str, &Value, &Place)> {
        self.leaves.iter().map(|(at, leaf)| (at.as_str(), &leaf.value, &leaf.place))
    }

    /// Changes values of one map where they are written. Defaults of a chart that is not the user's go into the user's values.
    pub(crate) fn edits(&self, changes: Vec<(String, Value)>) -> Option<Vec<Edit>> {
        let (mut edits, mut added) = (Vec::new(), serde_json::Map::new());
        let parent = pointer::parent(&changes.first()?.0)?.to_owned();
        let own = self.installed.prepared.values.last().filter(|values| values.place.file.is_file());
        // An environment that sets one of them gets the others too.
        let is_own = changes.iter().any(|(at, _)| self.leaves.get(at).is_some_and(|leaf| leaf.is_own));
        for (at, value) in changes {
            match self.leaves.get(&at).filter(|leaf| leaf.place.file.is_file() && leaf.is_own == is_own) {
                Some(leaf) => edits.push(Edit::Set { place: leaf.place.clone(), is_entry: false, keys: Vec::new(), value }),
                None if own?.at(&parent).is_some() => edits.push(Edit::set(own?, &at, value)),
                None => drop(added.insert(pointer::unescape(&at[parent.len() + 1..]), value)),
            }
        }
        if !added.is_empty() {
            edits.push(Edit::set(own?, &parent, added));
        }
        Some(edits)
    }
}

impl Installed {
    fn decider(&self, at: &str, leaf: Leaf) -> Decider {
        let is_editable = |place: &Place| place.file.is_file();
        let to_add = || self.prepared.values.last().map(|values| values.place.clone()).filter(is_editable).or_else(|| self.place.clone());
        let is_default = !leaf.is_own && !is_editable(&leaf.place);
        let place = if is_default { to_add() } else { Some(leaf.place).filter(is_editable) };
        Decider { key: pointer::dotted(&Value::Null, at), place, is_default }
    }

    fn values(&self) -> BTreeMap<String, Leaf> {
        let own = self.prepared.values.iter().cloned().chain(self.prepared.set.iter().map(Set::document));
        let defaults = self.prepared.chart.defaults().into_iter().map(|(prefix, values)| (prefix, values, false));
        let mut all = BTreeMap::<String, Leaf>::new();
        for (prefix, values, is_own) in defaults.chain(own.map(|values| (String::new(), values, true))) {
            for (at, value) in leaves(&values.json) {
                let key = format!("{prefix}{at}");
                let below = all.remove(&key).map(|leaf| leaf.value);
                all.insert(key, Leaf { value: value.clone(), below, place: values.place_of(&at), is_own });
            }
        }
        all
    }

    /// The values to try, the likeliest first, each with another value for it.
    fn candidates(&self, field: &Field<'_>, words: &str) -> Vec<(String, Leaf, Value)> {
        let mentions = self.mentions(field);
        let written =
            field.line.map_or_else(|| field.object.at(&field.at).map(Value::to_string).unwrap_or_default(), |line| line.trim().into());
        let mut all = Vec::new();
        let values = self.values();
        // A value that shows in the field, such as a volume's name, stands beside those that decide it.
        let shown = values.iter().filter(|(_, leaf)| leaf.value.as_str().is_some_and(|text| text.len() > 3 && written.contains(text)));
        let groups: Vec<String> =
            shown.filter_map(|(at, _)| pointer::parent(at)).filter(|group| !group.is_empty()).map(str::to_owned).collect();
        for (at, leaf) in values {
            let is_related = pointer::parent(&at).is_some_and(|group| groups.iter().any(|known| known == group))
                || at.split('/').any(|key| key.get(..7).is_some_and(|start| words.contains(&start.to_lowercase())));
            let name = at.rsplit('/').next().unwrap_or_default().to_lowercase();
            let is_override = leaf.below.as_ref().map_or(leaf.is_own, |below| *below != leaf.value);
            let is_named = name.len() > 3 && (words.contains(&name) || written.split_whitespace().next() == Some(&name));
            let holds_line = field.line.is_some() && leaf.value.as_str().is_some_and(|text| text.contains(&written));
            let is_below = |mention: &str| format!("{at}/").contains(&format!("{mention}/"));
            let distance = mentions.iter().filter(|(mention, _)| is_below(mention)).map(|(_, distance)| *distance).min();
            let rank = (
                !holds_line,
                !(is_named && (is_override || distance.is_some())),
                !is_override,
                !(is_related && distance.is_some()),
                !leaf.value.is_boolean(),
                distance,
            );
            let other = leaf.below.clone().filter(|_| is_override).or_else(|| changed(&leaf.value));
            all.extend(other.filter(|_| is_override || holds_line || distance.is_some()).map(|other| (rank, (at, leaf, other))));
        }
        all.sort_by_key(|(rank, _)| *rank);
        all.into_iter().take(MAX_PROBES).map(|(_, candidate)| candidate).collect()
    }

    /// The values that the field's template reads, as pointers, each with its distance from the field in lines.
    fn mentions(&self, field: &Field<'_>) -> Vec<(String, u64)> {
        let place = field.object.place_of(&field.at);
        let template = self.prepared.chart.text_at(&place.file).unwrap_or_default();
        let line = field.line.and_then(|line| line.split_whitespace().next());
        let line = line.and_then(|word| {
            template.lines().zip(1..).skip_while(|(_, number)| *number < place.line).find(|(text, _)| text.contains(word))
        });
        let own = line.map_or(place.line, |(_, number)| number);
        let of_line = |(line, number): (&str, u64)| {
            let keys =
                line.split(".Values").skip(1).filter_map(|rest| rest.split(|c: char| !c.is_alphanumeric() && c != '.' && c != '_').next());
            keys.filter(|key| !key.is_empty()).map(|key| (key.replace('.', "/"), number.abs_diff(own))).collect::<Vec<_>>()
        };
        template.lines().zip(1..).flat_map(of_line).collect()
    }

    fn persists_otherwise(&self, workload: &Object, changed: &ManifestSet) -> bool {
        let append_only = |set: &ManifestSet| {
            let redis = Roles::of(set).redis.into_iter().find(|redis| redis.server.id.workload == workload.key())?;
            Some(redis.server.config.value("appendonly") == Some("yes"))
        };
        let own = ManifestSet { objects: self.objects.clone(), remarks: Vec::new() };
        (append_only(&own), append_only(changed)) == (Some(false), Some(true))
    }
}

/// Another value of the same type.
fn changed(value: &Value) -> Option<Value> {
    Some(match value {
        Value::Bool(value) => (!value).into(),
        Value::Number(number) => (number.as_i64()? + 1).into(),
        Value::String(text) => match text.as_str() {
            "" => "1".into(),
            "yes" => "no".into(),
            "no" => "yes".into(),
            text if text.contains('\n') => "".into(),
            text => format!("{text}1").into(),
        },
        Value::Null => "1".into(),
        Value::Array(items) if !items.is_empty() => Value::Array(Vec::new()),
        _ => return None,
    })
}

impl Field<'_> {
    /// Whether the other object lacks what this field says.
    fn is_gone_from(&self, other: &Object) -> bool {
        let (mut own, mut theirs) = (&self.object.json, &other.json);
        for token in self.at.split('/').skip(1).map(pointer::unescape) {
            let next = match (own, token.parse::<usize>()) {
                (Value::Array(items), Ok(index)) => {
                    let others = theirs.as_array().map(Vec::as_slice).unwrap_or_default();
                    if items[index].is_string() && self.line.is_none() {
                        let words = argument(items, index);
                        return !others.windows(words.len()).any(|window| window == words);
                    }
                    let named = others.iter().find(|item| item["name"].is_string() && item["name"] == items[index]["name"]);
                    // An item that only has a new name is still there.
                    let renamed =
                        others.get(index).filter(|other| other["name"].is_null() || items.iter().all(|item| item["name"] != other["name"]));
                    Some(&items[index]).zip(named.or(renamed))
                }
                _ => own.get(&token).zip(theirs.get(&token)),
            };
            let Some(next) = next else { return true };
            (own, theirs) = next;
        }
        match (self.line, own) {
            (Some(line), _) => !theirs.as_str().is_some_and(|text| text.lines().any(|other| other == line)),
            (None, Value::Object(fields)) => fields.keys().any(|key| theirs.get(key).is_none()),
            (None, own) => own != theirs,
        }
    }
}

/// An argument with the option before it or the value after it.
fn argument(words: &[Value], index: usize) -> &[Value] {
    let is_option = |index: usize| words[index].as_str().is_some_and(|word| word.starts_with("--") && !word.contains([' ', '=']));
    match index {
        _ if is_option(index) => &words[index..words.len().min(index + 2)],
        1.. if is_option(index - 1) => &words[index - 1..=index],
        _ => &words[index..=index],
    }
}
