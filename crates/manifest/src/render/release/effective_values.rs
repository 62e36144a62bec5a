//! The effective values of a Helm release: what they are, where they are written, and where new
//! ones go.
//!
//! Values are addressed by JSON pointers.
//!
//! A problem in an object that a chart renders is fixed by changing the chart's values. This file
//! turns such changes into edits of the user's files, or into YAML that the user can paste.

use super::{
    Releases,
    install::InstalledRelease,
    values::{self, SetValue, ValueChange, document_from_changes},
};
use crate::{
    Edit, ManifestSet, Object, ObjectKey, Place,
    object::{files, pointer},
};
use redis_conformance_base::root::{BaseFolder, Under as _};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// A line of up to this length, such as `yes`, may equal a value by chance. So it is not traced
/// back to a value.
const MAX_AMBIGUOUS_LENGTH: usize = 4;

/// The values of the release that renders one object: the chart's defaults, overridden by the
/// user's files and flags.
pub struct EffectiveValues<'r> {
    pub(super) installed: &'r InstalledRelease,
    /// The objects of the release, before kustomize changes them.
    pub objects: ManifestSet,
    /// The key, among `objects`, of the object for which the values were looked up.
    pub key: ObjectKey,
    /// Each value and each map, by its JSON pointer. A map is stored without its content.
    pub entries: BTreeMap<String, ValueEntry>,
}

/// One effective value, and where it is set.
pub struct ValueEntry {
    pub value: Value,
    /// Whether the user's files or flags set it. Otherwise it is a default of the chart.
    pub is_set_by_user: bool,
    place: Place,
}

/// The document into which new values are written.
struct ValuesTarget {
    document: Object,
    /// The JSON pointer to the values in the document. Empty if the document holds only values.
    values_pointer: String,
}

impl Releases {
    /// Whether no chart was rendered.
    pub fn has_no_rendered_chart(&self) -> bool {
        self.installed.is_empty()
    }

    /// Returns the values of the release that rendered an applied object. `None` if no chart did.
    pub fn values_for(&self, applied: &Object) -> Option<EffectiveValues<'_>> {
        let mut origins = Vec::new();
        for installed in &self.installed {
            for object in &installed.objects {
                if may_be_origin(object, applied) {
                    origins.push((installed, object));
                }
            }
        }
        // `prod-redis-master` may come from `redis` or from `redis-master`, so prefer the longest
        // name, and then the same namespace.
        let (installed, origin) = origins.into_iter().max_by_key(|(_, object)| {
            (object.name().len(), object.namespace() == applied.namespace())
        })?;

        // Finalizing fills in the default namespace, so the origin's key is looked up afterwards.
        let mut set = ManifestSet::of(installed.objects.clone());
        set.finalize();
        let key =
            set.of_kind(origin.kind()).find(|finalized| finalized.name() == origin.name())?.key();
        Some(EffectiveValues { installed, objects: set, key, entries: installed.entries() })
    }
}

/// Whether an object that a chart rendered may have become the `applied` one, which is the final
/// object of the manifest set.
///
/// Kustomize may have added a prefix or suffix to the name. The applied object is then recognized
/// by its location, which is still in the same template.
fn may_be_origin(rendered: &Object, applied: &Object) -> bool {
    let is_renamed =
        applied.name().contains(rendered.name()) && applied.place.file == rendered.place.file;
    rendered.kind() == applied.kind() && (rendered.name() == applied.name() || is_renamed)
}

impl InstalledRelease {
    /// Returns the effective values by their JSON pointers. Later documents override earlier ones.
    fn entries(&self) -> BTreeMap<String, ValueEntry> {
        let mut entries = BTreeMap::new();
        for (prefix, defaults) in self.prepared.chart.defaults() {
            for (value_pointer, entry) in entries_in(&defaults) {
                entries.insert(format!("{prefix}{value_pointer}"), entry);
            }
        }

        // The user's values files come next, and last the `--set` flags, each as a small document.
        let set_documents: Vec<Object> =
            self.prepared.set_values.iter().map(SetValue::to_document).collect();
        for document in self.prepared.values.iter().chain(&set_documents) {
            for (value_pointer, entry) in entries_in(document) {
                entries.insert(value_pointer, ValueEntry { is_set_by_user: true, ..entry });
            }
        }
        entries
    }
}

/// Returns each value and each map of a document with its JSON pointer, all marked as defaults.
fn entries_in(document: &Object) -> Vec<(String, ValueEntry)> {
    let mut entries = Vec::new();
    let mut pending = vec![(String::new(), &document.json)];
    while let Some((value_pointer, value)) = pending.pop() {
        if let Value::Object(fields) = value {
            pending.extend(
                fields.iter().map(|(key, field)| (pointer::join(&value_pointer, key), field)),
            );
        }
        if value_pointer.is_empty() {
            continue;
        }

        let value = if value.is_object() { json!({}) } else { value.clone() };
        let place = document.place_of(&value_pointer);
        entries.push((value_pointer, ValueEntry { value, is_set_by_user: false, place }));
    }
    entries
}

impl EffectiveValues<'_> {
    fn root(&self) -> &BaseFolder {
        self.installed.prepared.trust.root()
    }

    /// Whether a location is in a file on disk, and so not in a pulled chart or in a flag.
    fn is_editable(&self, place: &Place) -> bool {
        place.file.under(self.root()).is_file()
    }

    /// Returns the templates that render these objects. Each pair has the JSON pointer to the
    /// values of the template's chart or subchart, and the text of the template.
    pub fn templates<'o>(
        &self,
        objects: impl IntoIterator<Item = &'o Object>,
    ) -> Vec<(String, String)> {
        let files: BTreeSet<_> = objects.into_iter().map(|object| &object.place.file).collect();
        files.into_iter().flat_map(|file| self.installed.prepared.chart.template_at(file)).collect()
    }

    /// Returns the location of the value that has this line of text. `None` unless exactly one
    /// value has it and that value is in the user's files.
    pub fn source_of(&self, line: &str) -> Option<Place> {
        if line.len() <= MAX_AMBIGUOUS_LENGTH {
            return None;
        }

        let mut sources = self.entries.values().filter(|entry| has_line(&entry.value, line));
        let source = sources.next()?;
        if sources.next().is_some() || !self.is_editable(&source.place) {
            return None;
        }
        Some(source.place.clone())
    }

    /// Returns the line that sets the first of the changed values, or else where to add them.
    pub fn place(&self, changes: &[ValueChange]) -> Option<Place> {
        let (first_pointer, _) = changes.first()?;
        self.editable_place(first_pointer).or_else(|| Some(self.target(changes)?.document.place))
    }

    /// Returns the line that sets a value, if it is in the user's files.
    pub fn editable_place(&self, value_pointer: &str) -> Option<Place> {
        let place = &self.entries.get(value_pointer)?.place;
        self.is_editable(place).then(|| place.clone())
    }

    /// Whether a value has text from a Flux variable, such as `${PASSWORD}`, or from a Secret in
    /// base64. A fix that copied the value into a file would hard-code that text, or publish the
    /// secret.
    pub fn is_indirect(&self, value_pointer: &str) -> bool {
        let Some(ValueEntry { value, place, is_set_by_user: true }) =
            self.entries.get(value_pointer)
        else {
            return false;
        };

        // A document that was decoded from a Secret has no locations for its fields. All its values
        // have the location of the document itself.
        let documents = &self.installed.prepared.values;
        let is_encoded =
            documents.iter().any(|document| document.places.is_empty() && document.place == *place);
        if is_encoded {
            return value.is_string() || value.is_array();
        }

        // If the file says `${PASSWORD}` and the value is `abc`, a variable was substituted. This
        // shows in the file having more `$` than the value.
        let file_text = files::read_text(&place.file, self.root()).unwrap_or_default();
        let written = yaml_block_at(&file_text, place.line);
        written.contains("${")
            && written.matches('$').count() > value.to_string().matches('$').count()
    }

    /// Returns the `--set` or parameter that sets this value, and so wins over any values file.
    fn overriding_parameter(&self, value_pointer: &str) -> Option<&SetValue> {
        self.installed
            .prepared
            .set_values
            .iter()
            .rfind(|set| set.to_document().at(value_pointer).is_some())
    }

    /// Returns the changes as YAML, below a comment that says where to paste it.
    pub fn yaml_to_paste(&self, changes: &[ValueChange]) -> String {
        let target = match self.target(changes) {
            Some(target) => target.describe(),
            None => "your values".to_owned(),
        };

        let mut comments = vec![format!("# Merge into {target}.")];
        for (value_pointer, value) in changes {
            let key = pointer::dotted(&Value::Null, value_pointer);
            if self.overriding_parameter(value_pointer).is_some() {
                comments
                    .push(format!("# Remove the --set or parameter for {key}, which would win."));
            }
            if value.is_array() || value.as_str().is_some_and(|text| text.contains('\n')) {
                comments.push(format!(
                    "# Helm replaces {key} as a whole: keep what other fixes add to it."
                ));
            }
        }
        format!("{}\n{}\n", comments.join("\n"), Edit::format_yaml(&document_from_changes(changes)))
    }

    /// Returns the edits that write the changes to the user's files. `None` if one of the changes
    /// cannot be written there.
    pub fn edits(&self, changes: &[ValueChange]) -> Option<Vec<Edit>> {
        let mut edits = Vec::new();
        let mut changes_to_merge = Vec::new();
        for (value_pointer, value) in changes {
            match self.overriding_parameter(value_pointer) {
                Some(parameter) => edits.push(parameter_edit(parameter, value)?),
                None => changes_to_merge.push((value_pointer.clone(), value.clone())),
            }
        }

        if !changes_to_merge.is_empty() {
            let target = self.target(&changes_to_merge)?;
            edits.extend(target.merge_edits(&changes_to_merge));
        }
        Some(edits)
    }

    /// Chooses the document that takes the changes. In order of preference, this is one of the
    /// user's documents of values, the declaration of the release, or the defaults of the user's
    /// own chart.
    fn target(&self, changes: &[ValueChange]) -> Option<ValuesTarget> {
        if let Some(document) = self.user_document_for(changes) {
            return Some(ValuesTarget {
                document: document.clone(),
                values_pointer: String::new(),
            });
        }

        if let Some(place) = &self.installed.place
            && let Some(target) = ValuesTarget::in_declaration(place, self.root())
        {
            return Some(target);
        }

        // The chart's own defaults come last in this list, after those of its subcharts.
        let (prefix, defaults) = self.installed.prepared.chart.defaults().pop()?;
        let is_of_subchart = !prefix.is_empty();
        if is_of_subchart || !self.is_editable(&defaults.place) {
            return None;
        }
        Some(ValuesTarget { document: defaults, values_pointer: String::new() })
    }

    /// Returns the user's last editable document that sets one of the changed values, or else the
    /// user's last editable document.
    fn user_document_for(&self, changes: &[ValueChange]) -> Option<&Object> {
        // `max_by_key` prefers `true` to `false`, and returns the last of equal documents.
        let documents = self.installed.prepared.values.iter();
        documents
            .filter(|document| self.is_editable(&document.place) && can_take_keys(document))
            .max_by_key(|document| {
                changes.iter().any(|(value_pointer, _)| document.at(value_pointer).is_some())
            })
    }
}

/// Whether keys can be added to a document: it has keys with known lines, or it is a whole file.
fn can_take_keys(document: &Object) -> bool {
    let has_located_keys = !document.places.is_empty();
    let is_whole_file = document.place.line == 0;
    has_located_keys || is_whole_file
}

/// Whether a string, or one of the strings in a list, has this line.
fn has_line(value: &Value, wanted: &str) -> bool {
    let items = match value {
        Value::Array(items) => items.as_slice(),
        single => std::slice::from_ref(single),
    };
    items.iter().filter_map(Value::as_str).flat_map(str::lines).any(|line| line.trim() == wanted)
}

/// Joins the lines that are nested below a line of YAML, followed by that line itself. Comments are
/// left out. The first line of the text has the number 1.
fn yaml_block_at(text: &str, line_number: u64) -> String {
    let lines_before = usize::try_from(line_number.saturating_sub(1)).unwrap_or(0);
    let mut lines = text.lines().skip(lines_before);
    let first = lines.next().unwrap_or_default();

    let nested: String = lines
        .filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'))
        .take_while(|line| indentation(line) > indentation(first))
        .collect();
    nested + first
}

/// Returns the column at which the content of a line begins, after any dashes of a list.
fn indentation(line: &str) -> Option<usize> {
    line.find(|letter: char| !" -".contains(letter))
}

/// Returns the edit that gives a parameter a new value. `None` for a list or a map, and for a
/// `--set` on the command line.
fn parameter_edit(parameter: &SetValue, value: &Value) -> Option<Edit> {
    if value.is_array() || value.is_object() {
        return None;
    }

    let place = parameter.place.clone()?;
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    Some(Edit::Set { place, is_entry: false, keys: Vec::new(), value: text.into() })
}

/// A key that is written in a YAML document.
#[derive(Clone, Copy)]
struct WrittenKey<'d> {
    pointer: &'d str,
    place: &'d Place,
}

/// A written key beside which changes are merged. It has nothing to do with YAML's anchors.
///
/// The order of the fields is the sort order, so keys in outer maps sort first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MergeAnchor<'d> {
    /// The length of the JSON pointer to the map that has the key.
    map_pointer_length: usize,
    /// Whether the changes are at or below the key. Otherwise they add other keys to its map.
    contains_changes: bool,
    place: &'d Place,
    /// The key, escaped as in a JSON pointer.
    key: &'d str,
}

impl ValuesTarget {
    /// Finds the object that names a chart at this location, and the field in which it takes
    /// values.
    fn in_declaration(place: &Place, root: &BaseFolder) -> Option<Self> {
        let text = files::read_text(&place.file, root).ok()?;
        let documents = values::documents(&text, &Place::of_file(&*place.file)).ok()?;

        for document in documents {
            if let Some(values_pointer) = inline_values_pointer(&document, place) {
                let document = Object { place: place.clone(), ..document };
                return Some(Self { document, values_pointer });
            }
        }
        None
    }

    /// Names the target for the user, such as `spec.values in release.yaml`.
    fn describe(&self) -> String {
        let file = self.document.place.file.display();
        if self.values_pointer.is_empty() {
            format!("the values in {file}")
        } else {
            let field = pointer::dotted(&self.document.json, &self.values_pointer);
            format!("{field} in {file}")
        }
    }

    /// Returns the edits that merge the changes into the document.
    ///
    /// Each change goes beside the deepest written key on its path: a new `master.persistence.size`
    /// goes into `master.persistence` if that is written, and else into `master`. The edit cannot
    /// start at the top of the document, because patches may spread a document over several files.
    fn merge_edits(&self, changes: &[ValueChange]) -> Vec<Edit> {
        let top_keys = self.written_keys().filter(|key| is_top_level(key.pointer));
        let Some(first_key) = top_keys.min_by_key(|key| key.place.line) else {
            // The document has no keys yet, so the changes are appended to its file.
            let line = Edit::format_yaml(&document_from_changes(changes));
            return vec![Edit::Append { place: self.document.place.clone(), line }];
        };

        let mut values_by_anchor = BTreeMap::<MergeAnchor<'_>, Value>::new();
        for (value_pointer, value) in changes {
            let value_pointer = format!("{}{value_pointer}", self.values_pointer);
            let written = self.deepest_anchor_key(&value_pointer).unwrap_or(first_key);
            let (map_pointer, key) = written.pointer.rsplit_once('/').unwrap_or_default();
            // The slashes keep `/master` from counting as a parent of `/masterAuth`.
            let is_at_or_below_key =
                format!("{value_pointer}/").starts_with(&format!("{}/", written.pointer));
            let anchor = MergeAnchor {
                map_pointer_length: map_pointer.len(),
                contains_changes: is_at_or_below_key,
                place: written.place,
                key,
            };
            let pointer_in_map = &value_pointer[map_pointer.len()..];
            let values = values_by_anchor.entry(anchor).or_default();
            pointer::set(values, pointer_in_map, value.clone());
        }

        // An inner map and the map around it may end on the same line. The insertion into the inner
        // map must then come first, so go through the anchors in reverse.
        let mut edits = Vec::new();
        for (anchor, values) in values_by_anchor.into_iter().rev() {
            let key = pointer::unescape(anchor.key);
            edits.push(Edit::Merge { place: anchor.place.clone(), key, values });
        }
        edits
    }

    fn written_keys(&self) -> impl Iterator<Item = WrittenKey<'_>> {
        self.document
            .places
            .iter()
            .map(|(value_pointer, place)| WrittenKey { pointer: value_pointer, place })
    }

    /// Walks up from a JSON pointer to the first written key that can be a [`MergeAnchor`].
    fn deepest_anchor_key(&self, mut value_pointer: &str) -> Option<WrittenKey<'_>> {
        while !value_pointer.is_empty() {
            if let Some(key) = self.key_at_or_beside(value_pointer)
                && self.can_be_anchor(key)
            {
                return Some(key);
            }
            value_pointer = pointer::parent(value_pointer)?;
        }
        None
    }

    /// Returns the key at a JSON pointer if it is written, or else another key of the same nested
    /// map.
    fn key_at_or_beside(&self, value_pointer: &str) -> Option<WrittenKey<'_>> {
        if let Some((value_pointer, place)) = self.document.places.get_key_value(value_pointer) {
            return Some(WrittenKey { pointer: value_pointer, place });
        }
        if is_top_level(value_pointer) {
            return None;
        }

        // Take a sibling key, and not the map's own key, because a map in a list has none. An
        // example is an entry of an Application's `sources`.
        let map_pointer = pointer::parent(value_pointer)?;
        let map_exists = self.document.at(map_pointer).is_some();
        self.written_keys()
            .find(|key| map_exists && pointer::parent(key.pointer) == Some(map_pointer))
    }

    /// Whether changes can be merged beside a key: it is at the top level, or is in a map and has a
    /// known column. The column is unknown, that is 0, in YAML that is embedded in a string.
    fn can_be_anchor(&self, key: WrittenKey<'_>) -> bool {
        if is_top_level(key.pointer) {
            return true;
        }
        let parent = pointer::parent(key.pointer)
            .and_then(|parent_pointer| self.document.at(parent_pointer));
        key.place.column > 0 && parent.is_some_and(Value::is_object)
    }
}

/// Returns the JSON pointer to the inline values of the release that a document declares at this
/// location. `None` if it declares none there, or if its kind has no such field.
fn inline_values_pointer(document: &Object, place: &Place) -> Option<String> {
    let (chart_pointer, _) = document.places.iter().rfind(|(_, written)| *written == place)?;
    let entry_pointer = pointer::parent(chart_pointer)?;
    match document.kind() {
        "HelmRelease" => Some("/spec/values".to_owned()),
        "Application" => Some(format!("{entry_pointer}/helm/valuesObject")),
        _ if entry_pointer.starts_with("/helmCharts/") => {
            Some(format!("{entry_pointer}/valuesInline"))
        }
        _ => None,
    }
}

fn is_top_level(value_pointer: &str) -> bool {
    pointer::parent(value_pointer) == Some("")
}
