//! Applies edits to objects instead of files, so that a repair can be judged before any file has
//! it.

use super::{Edit, Splice, at_end, spliced, syntax::line_start};
use crate::manifest::{
    ManifestSet, Object, Place,
    object::{json, pointer},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;
use std::collections::BTreeMap;

/// The index of an object and the pointer to its field.
type Address = (usize, String);

/// The same set, where each place is the address of its field. The first line of a text is line 2.
pub(crate) fn addressed(set: &ManifestSet) -> ManifestSet {
    let mut set = set.clone();
    for (index, object) in set.objects.iter_mut().enumerate() {
        let address =
            |at: &str| Place { line: 1, column: 1, ..Place::of_file(format!("{index}{at}")) };
        let mut open = vec![(String::new(), &object.json)];
        while let Some((at, value)) = open.pop() {
            open.extend(
                value
                    .as_object()
                    .into_iter()
                    .flatten()
                    .map(|(key, value)| (pointer::join(&at, key), value)),
            );
            open.extend(
                value
                    .as_array()
                    .into_iter()
                    .flatten()
                    .enumerate()
                    .map(|(index, item)| (format!("{at}/{index}"), item)),
            );
            object.places.insert(at.clone(), address(&at));
        }
        object.place = address("");
    }
    set
}

fn address(place: &Place) -> Option<Address> {
    let path = place.file.to_str()?;
    let (index, at) = path.split_at(path.find('/').unwrap_or(path.len()));
    Some((index.parse().ok()?, at.to_owned()))
}

impl Object {
    fn is_encoded(&self, at: &str) -> bool {
        self.kind() == "Secret" && at.starts_with("/data/")
    }

    /// The text of a field, decoded if it is data of a Secret.
    pub(crate) fn text_at(&self, at: &str) -> Option<String> {
        if self.is_encoded(at) {
            String::from_utf8(json::bytes(self.at(at)?)?).ok()
        } else {
            self.str_at(at).map(str::to_owned)
        }
    }

    pub(in crate::manifest) fn set_text(&mut self, at: &str, text: String) {
        let written = if self.is_encoded(at) { STANDARD.encode(text) } else { text };
        pointer::set(&mut self.json, at, written.into());
    }
}

impl ManifestSet {
    /// The object at a place of [`addressed`], with the text or the line there.
    pub(crate) fn written_at(&self, place: &Place) -> Option<(&Object, String)> {
        let (index, at) = address(place)?;
        let object = self.objects.get(index)?;
        let text = object.text_at(&at)?;
        Some((object, text[start_of(&text, place)..].lines().next()?.trim().to_owned()))
    }

    /// An [`addressed`] set with these edits; `None` if one does not fit.
    pub(crate) fn edited(&self, edits: &[Edit]) -> Option<Self> {
        let mut editor = Editor { set: self.clone(), splices: BTreeMap::new() };
        edits.iter().try_for_each(|edit| editor.apply(edit))?;
        for ((index, at), splices) in editor.splices {
            let object = &mut editor.set.objects[index];
            object.set_text(&at, spliced(&object.text_at(&at)?, splices)?);
        }
        Some(editor.set)
    }
}

fn start_of(text: &str, place: &Place) -> usize {
    line_start(text, place.line.saturating_sub(1)).unwrap_or(0)
}

struct Editor {
    set: ManifestSet,
    /// Texts change last, because edits count their old lines.
    splices: BTreeMap<Address, Vec<Splice>>,
}

impl Editor {
    fn apply(&mut self, edit: &Edit) -> Option<()> {
        match edit {
            Edit::Set { place, keys, value, .. } => self.set(address(place)?, keys, value),
            Edit::Push { place, values } => {
                self.list(place).map(|list| list.extend_from_slice(values))
            }
            Edit::Prepend { place, values } => {
                self.list(place).map(|list| *list = [&values[..], list].concat())
            }
            Edit::Replace { place, after, from, to } => self.replace(place, after, from, to),
            Edit::Insert { place, lines } => self.splice(address(place)?, |text| {
                let start = start_of(text, place);
                Some((start..start, lines.join("\n") + "\n"))
            }),
            Edit::Remove { place } => self.splice(address(place)?, |text| {
                let start = start_of(text, place);
                Some((
                    start..start + text[start..].split_inclusive('\n').next()?.len(),
                    String::new(),
                ))
            }),
            Edit::Append { place, line } => {
                self.splice(address(place)?, |text| Some(at_end(text, line)))
            }
            Edit::Document { object, .. } => {
                self.set.add(object.clone());
                Some(())
            }
            Edit::FirstOf(edits) => edits.iter().find_map(|edit| self.apply(edit)),
            Edit::Merge { .. } => None,
        }
    }

    fn set(&mut self, (index, at): Address, keys: &[String], value: &Value) -> Option<()> {
        let object = self.set.objects.get_mut(index)?;
        let at = match keys {
            // A key of a Compose service is no field of its workload, and its `command` is `args`.
            _ if object.is_of_compose() && at.is_empty() => return Some(()),
            [key] if object.is_of_compose() && key == "command" => pointer::join(&at, "args"),
            _ => keys.iter().fold(at, |at, key| pointer::join(&at, key)),
        };
        pointer::set(&mut object.json, &at, value.clone());
        Some(())
    }

    fn list(&mut self, place: &Place) -> Option<&mut Vec<Value>> {
        let (index, at) = address(place)?;
        self.set.objects.get_mut(index)?.json.pointer_mut(&at)?.as_array_mut()
    }

    fn splice(&mut self, address: Address, find: impl Fn(&str) -> Option<Splice>) -> Option<()> {
        let splice = find(&self.set.objects.get(address.0)?.text_at(&address.1)?)?;
        self.splices.entry(address).or_default().push(splice);
        Some(())
    }

    fn replace(&mut self, place: &Place, after: &str, from: &str, to: &str) -> Option<()> {
        let (index, at) = address(place)?;
        let behind = |text: &str, start: usize| {
            let behind = start + text[start..].find(after)? + after.len();
            text[behind..]
                .find(from)
                .map(|found| (behind + found..behind + found + from.len(), to.to_owned()))
        };
        // A script may collect its arguments above the line that passes them.
        self.splice((index, at.clone()), |text| {
            behind(text, start_of(text, place)).or_else(|| behind(text, 0))
        })
        .or_else(|| {
            let (list, item) = at.rsplit_once('/')?;
            let next = format!("{list}/{}", item.parse::<usize>().ok()? + 1);
            let variables =
                self.set.objects.get(index)?.items_at(&format!("{}/env", pointer::parent(list)?));
            let others: Vec<String> =
                [next].into_iter().chain(variables.map(|(at, _)| at + "/value")).collect();
            others.into_iter().find_map(|at| {
                self.splice((index, at), |text| {
                    (text == from).then(|| (0..text.len(), to.to_owned()))
                })
            })
        })
    }
}
