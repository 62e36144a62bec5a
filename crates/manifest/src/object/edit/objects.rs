//! Applies the edits of a proposed fix to parsed objects instead of files, so that the fix can be
//! checked before it is written.
//!
//! An edit names its target by a [`Place`], which normally is a file, a line and a column.
//! [`with_field_addresses`] replaces each file name with a field address: the object's index in the
//! set and the field's JSON pointer, such as `2/data/redis.conf`. A fix that is computed from that
//! copy of the set has such addresses in its edits, and [`ManifestSet::edited`] follows them.
//!
//! A splice is a byte range of a string, with the text that replaces it.

use super::{Edit, Splice, append_lines, apply_splices, find_after, syntax::line_start};
use crate::{
    ManifestSet, Object, Place,
    object::{json, pointer},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use redis_conformance_base::text;
use serde_json::Value;
use std::collections::BTreeMap;

/// A field of one of the objects of a set.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FieldAddress {
    object_index: usize,
    pointer: String,
}

impl FieldAddress {
    /// Decodes a place of a set from [`with_field_addresses`]. Returns `None` if the place
    /// is not a field address.
    fn from_place(place: &Place) -> Option<Self> {
        let path = place.file.to_str()?;
        let pointer_start = path.find('/').unwrap_or(path.len());
        let (index, field_pointer) = path.split_at(pointer_start);
        Some(Self { object_index: index.parse().ok()?, pointer: field_pointer.to_owned() })
    }
}

/// Returns a copy of the set in which each place is the address of its field.
///
/// Every field is on line 1. A line inside a string value is counted as if the string began below
/// its key, as it does after `redis.conf: |`. So the first line of a string is line 2. The facts
/// about an object keep their locations, and no edit changes them.
pub fn with_field_addresses(set: &ManifestSet) -> ManifestSet {
    let mut set = set.clone();
    for (index, object) in set.objects.iter_mut().enumerate() {
        for field_pointer in all_pointers(&object.json) {
            let place = address_as_place(index, &field_pointer);
            object.places.insert(field_pointer, place);
        }
        object.place = address_as_place(index, "");
    }
    set
}

fn address_as_place(object_index: usize, field_pointer: &str) -> Place {
    Place { line: 1, column: 1, ..Place::of_file(format!("{object_index}{field_pointer}")) }
}

/// Returns the JSON pointers of a value and of everything in it.
fn all_pointers(root: &Value) -> Vec<String> {
    let mut pointers = Vec::new();
    let mut pending = vec![(String::new(), root)];
    while let Some((value_pointer, value)) = pending.pop() {
        match value {
            Value::Object(fields) => {
                for (key, field) in fields {
                    pending.push((pointer::join(&value_pointer, key), field));
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    pending.push((format!("{value_pointer}/{index}"), item));
                }
            }
            _ => {}
        }
        pointers.push(value_pointer);
    }
    pointers
}

impl Object {
    fn is_base64_field(&self, field_pointer: &str) -> bool {
        let field = if self.kind() == "Secret" { "/data/" } else { "/binaryData/" };
        field_pointer.starts_with(field)
    }

    /// Returns the string at a pointer. A field in base64 is decoded.
    #[doc(hidden)]
    pub fn text_at(&self, field_pointer: &str) -> Option<String> {
        if self.is_base64_field(field_pointer) {
            Some(text::with_mark(&json::bytes(self.at(field_pointer)?)?).into_owned())
        } else {
            self.str_at(field_pointer).map(str::to_owned)
        }
    }

    /// Sets the string at a pointer. A field in base64 is encoded.
    pub(crate) fn set_text(&mut self, field_pointer: &str, text: String) {
        let stored = if self.is_base64_field(field_pointer) { STANDARD.encode(text) } else { text };
        pointer::set(&mut self.json, field_pointer, stored.into());
    }
}

impl ManifestSet {
    /// Returns the object and the line of text that a place of a set from [`with_field_addresses`]
    /// refers to.
    #[doc(hidden)]
    pub fn object_and_line_at(&self, place: &Place) -> Option<(&Object, String)> {
        let address = FieldAddress::from_place(place)?;
        let object = self.objects.get(address.object_index)?;
        let text = object.text_at(&address.pointer)?;
        let line = text[line_offset(&text, place)..].lines().next()?;
        Some((object, line.trim().to_owned()))
    }

    /// Returns a copy of a set from [`with_field_addresses`] with the edits made, or `None` if
    /// one does not fit.
    #[doc(hidden)]
    pub fn edited(&self, edits: &[Edit]) -> Option<Self> {
        let mut editor = ObjectEditor { set: self.clone(), splices: BTreeMap::new() };
        for edit in edits {
            editor.apply(edit)?;
        }
        editor.finish()
    }
}

/// Returns the offset of the place's line in a field's text, or 0 if the text has no such line.
fn line_offset(text: &str, place: &Place) -> usize {
    // Line 1 of a place is the field's key, and line 2 is the first line of its text.
    let line_in_text = place.line.saturating_sub(1);
    line_start(text, line_in_text).unwrap_or(0)
}

/// Makes edits to a copy of a set. Its methods return `None` if an edit does not fit.
struct ObjectEditor {
    set: ManifestSet,
    /// Changes inside strings. They are made last, because edits refer to the old line numbers.
    splices: BTreeMap<FieldAddress, Vec<Splice>>,
}

impl ObjectEditor {
    fn apply(&mut self, edit: &Edit) -> Option<()> {
        match edit {
            Edit::Set { place, keys, value, .. } => self.set_field(place, keys, value)?,
            Edit::Push { place, values } => self.list_at(place)?.extend_from_slice(values),
            Edit::Prepend { place, values } => {
                let list = self.list_at(place)?;
                *list = [values.as_slice(), list.as_slice()].concat();
            }
            Edit::Replace { place, after, from, to } => self.replace(place, after, from, to)?,
            Edit::Insert { place, lines } => {
                let address = FieldAddress::from_place(place)?;
                let start = line_offset(&self.text_at(&address)?, place);
                self.add_splice(address, (start..start, lines.join("\n") + "\n"));
            }
            Edit::Remove { place } => {
                let address = FieldAddress::from_place(place)?;
                let text = self.text_at(&address)?;
                let start = line_offset(&text, place);
                let line = text[start..].split_inclusive('\n').next()?;
                self.add_splice(address, (start..start + line.len(), String::new()));
            }
            Edit::Append { place, line } => {
                let address = FieldAddress::from_place(place)?;
                let text = self.text_at(&address)?;
                self.add_splice(address, append_lines(&text, line));
            }
            Edit::Document { object, .. } => {
                self.set.add(object.clone());
            }
            Edit::FirstOf(edits) => return edits.iter().find_map(|edit| self.apply(edit)),
            // This edit changes Helm values, which are not objects of the set.
            Edit::Merge { .. } => return None,
        }
        Some(())
    }

    /// Applies the collected splices and returns the edited set.
    fn finish(self) -> Option<ManifestSet> {
        let Self { mut set, splices } = self;
        for (address, field_splices) in splices {
            let object = &mut set.objects[address.object_index];
            let text = object.text_at(&address.pointer)?;
            object.set_text(&address.pointer, apply_splices(&text, field_splices)?);
        }
        Some(set)
    }

    fn set_field(&mut self, place: &Place, keys: &[String], value: &Value) -> Option<()> {
        let address = FieldAddress::from_place(place)?;
        let object = self.set.objects.get_mut(address.object_index)?;

        // A Compose service is converted to a workload. A key that is added to the service itself,
        // such as `restart`, has no counterpart in that workload. The edit counts as made, although
        // nothing changes.
        if object.is_of_compose() && address.pointer.is_empty() {
            return Some(());
        }

        let field_pointer = match keys {
            // Compose's `command` is Kubernetes' `args`.
            [key] if object.is_of_compose() && key == "command" => {
                pointer::join(&address.pointer, "args")
            }
            _ => keys.iter().fold(address.pointer, |parent, key| pointer::join(&parent, key)),
        };
        pointer::set(&mut object.json, &field_pointer, value.clone());
        Some(())
    }

    fn list_at(&mut self, place: &Place) -> Option<&mut Vec<Value>> {
        let address = FieldAddress::from_place(place)?;
        let object = self.set.objects.get_mut(address.object_index)?;
        object.json.pointer_mut(&address.pointer)?.as_array_mut()
    }

    fn text_at(&self, address: &FieldAddress) -> Option<String> {
        self.set.objects.get(address.object_index)?.text_at(&address.pointer)
    }

    fn add_splice(&mut self, address: FieldAddress, splice: Splice) {
        self.splices.entry(address).or_default().push(splice);
    }

    /// Replaces `from` with `to`, where `from` follows the text `after` in the field at `place`. If
    /// that field has no such text, replaces another field whose whole value is `from`.
    fn replace(&mut self, place: &Place, after: &str, from: &str, to: &str) -> Option<()> {
        let address = FieldAddress::from_place(place)?;
        if let Some(text) = self.text_at(&address) {
            // Search from the place's line first, and then from the top. A script may have
            // `ARGS="--save 60"` some lines above the `redis-server $ARGS` that the place points
            // to.
            let range = find_after(&text, line_offset(&text, place), after, from)
                .or_else(|| find_after(&text, 0, after, from));
            if let Some(range) = range {
                self.add_splice(address, (range, to.to_owned()));
                return Some(());
            }
        }

        let value_field = self
            .possible_value_fields(&address)?
            .into_iter()
            .find(|field| self.text_at(field).as_deref() == Some(from))?;
        self.add_splice(value_field, (0..from.len(), to.to_owned()));
        Some(())
    }

    /// Returns the other fields that may hold the value of a container's argument: the next
    /// argument, as in `[--maxmemory, 100mb]`, then each environment variable. Returns `None` if
    /// `argument` is not an entry of a list.
    fn possible_value_fields(&self, argument: &FieldAddress) -> Option<Vec<FieldAddress>> {
        let object_index = argument.object_index;
        let (list, position) = argument.pointer.rsplit_once('/')?;
        let next_argument = format!("{list}/{}", position.parse::<usize>().ok()? + 1);
        let mut fields = vec![FieldAddress { object_index, pointer: next_argument }];

        let object = self.set.objects.get(object_index)?;
        let container = pointer::parent(list)?;
        for (variable, _) in object.items_at(&format!("{container}/env")) {
            fields.push(FieldAddress { object_index, pointer: variable + "/value" });
        }
        Some(fields)
    }
}
