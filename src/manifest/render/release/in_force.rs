//! The values in force for a release: what they are, where they are written, and where new ones go.

use super::{
    Releases,
    install::Installed,
    values::{self, Change, Set, overlay},
};
use crate::{
    base::root::{Root, Under as _},
    manifest::{
        Edit, ManifestSet, Object, ObjectKey, Place,
        object::{files, pointer},
    },
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The values of the release that renders one object.
pub(crate) struct InForce<'r> {
    pub(super) installed: &'r Installed,
    /// The objects of the release, before kustomize changes them.
    pub(crate) set: ManifestSet,
    /// The object among them.
    pub(crate) key: ObjectKey,
    /// Each value and each map by its pointer. A map is empty here.
    pub(crate) entries: BTreeMap<String, Entry>,
}

pub(crate) struct Entry {
    pub(crate) value: Value,
    /// The user's files or flags set it.
    pub(crate) is_own: bool,
    place: Place,
}

impl Releases {
    pub(crate) fn is_empty(&self) -> bool {
        self.installed.is_empty()
    }

    /// The values behind an applied object. Kustomize may have added to its name, but its place is
    /// still in the template.
    pub(crate) fn values_for(&self, applied: &Object) -> Option<InForce<'_>> {
        let is_origin = |object: &Object| {
            let is_renamed =
                applied.name().contains(object.name()) && applied.place.file == object.place.file;
            object.kind() == applied.kind() && (object.name() == applied.name() || is_renamed)
        };
        let rendered = self
            .installed
            .iter()
            .flat_map(|installed| installed.objects.iter().map(move |object| (installed, object)));
        let origins = rendered.filter(|(_, object)| is_origin(object));
        let (installed, object) = origins.max_by_key(|(_, object)| {
            (object.name().len(), object.namespace() == applied.namespace())
        })?;
        let mut set = ManifestSet { objects: installed.objects.clone(), remarks: Vec::new() };
        set.settle();
        let key = set.of_kind(object.kind()).find(|settled| settled.name() == object.name())?.key();
        Some(InForce { installed, set, key, entries: installed.entries() })
    }
}

impl Installed {
    fn entries(&self) -> BTreeMap<String, Entry> {
        let own =
            self.prepared.values.iter().cloned().chain(self.prepared.set.iter().map(Set::document));
        let defaults = self
            .prepared
            .chart
            .defaults()
            .into_iter()
            .map(|(prefix, values)| (prefix, values, false));
        let mut all = BTreeMap::new();
        for (prefix, values, is_own) in
            defaults.chain(own.map(|values| (String::new(), values, true)))
        {
            let mut open = vec![(String::new(), &values.json)];
            while let Some((at, value)) = open.pop() {
                open.extend(
                    value
                        .as_object()
                        .into_iter()
                        .flatten()
                        .map(|(key, value)| (pointer::join(&at, key), value)),
                );
                let entry = Entry {
                    value: if value.is_object() { json!({}) } else { value.clone() },
                    is_own,
                    place: values.place_of(&at),
                };
                all.extend((!at.is_empty()).then(|| (format!("{prefix}{at}"), entry)));
            }
        }
        all
    }
}

impl InForce<'_> {
    fn root(&self) -> &Root {
        self.installed.prepared.trust.root()
    }

    /// The templates of these objects, each with the pointer below which its values are.
    pub(crate) fn templates<'o>(
        &self,
        objects: impl IntoIterator<Item = &'o Object>,
    ) -> Vec<(String, String)> {
        let files: BTreeSet<_> = objects.into_iter().map(|object| &object.place.file).collect();
        files.into_iter().flat_map(|file| self.installed.prepared.chart.template_at(file)).collect()
    }

    /// The line of the only value in the user's files that has this text.
    pub(crate) fn source_of(&self, written: &str) -> Option<Place> {
        let has_it = |value: &Value| {
            value.as_str().is_some_and(|text| text.lines().any(|line| line.trim() == written))
        };
        let holds = |entry: &&Entry| {
            has_it(&entry.value)
                || entry.value.as_array().is_some_and(|items| items.iter().any(has_it))
        };
        let mut sources = self.entries.values().filter(holds);
        // A word such as `yes` may be equal by chance.
        let only = sources.next().filter(|entry| {
            written.len() > 4
                && sources.next().is_none()
                && entry.place.file.under(self.root()).is_file()
        })?;
        Some(only.place.clone())
    }

    /// The line that sets the first of these values, or else where to add them.
    pub(crate) fn place(&self, changes: &[Change]) -> Option<Place> {
        let written = self
            .entries
            .get(&changes.first()?.0)
            .map(|entry| entry.place.clone())
            .filter(|place| place.file.under(self.root()).is_file());
        written.or_else(|| Some(self.destination(changes)?.0.place))
    }

    /// Whether the value has text from a Flux variable or an encoded Secret. A copy would freeze
    /// that text, or publish it.
    pub(crate) fn is_indirect(&self, at: &str) -> bool {
        let Some(Entry { value, place, .. }) = self.entries.get(at).filter(|entry| entry.is_own)
        else {
            return false;
        };
        if self
            .installed
            .prepared
            .values
            .iter()
            .any(|document| document.places.is_empty() && document.place == *place)
        {
            return value.is_string() || value.is_array();
        }
        let text = files::read_text(&place.file, self.root()).unwrap_or_default();
        let mut lines =
            text.lines().skip(usize::try_from(place.line.saturating_sub(1)).unwrap_or(0));
        let (first, depth) = (lines.next().unwrap_or_default(), |line: &str| {
            line.find(|letter: char| !" -".contains(letter))
        });
        let below =
            lines.filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'));
        let written: String =
            below.take_while(|line| depth(line) > depth(first)).chain([first]).collect();
        written.contains("${")
            && written.matches('$').count() > value.to_string().matches('$').count()
    }

    /// The `--set` or parameter that wins over a values file for this value.
    fn parameter(&self, at: &str) -> Option<&Set> {
        self.installed.prepared.set.iter().rfind(|set| set.document().at(at).is_some())
    }

    /// The changes as YAML, below a comment that says where it goes.
    pub(crate) fn to_paste(&self, changes: &[Change]) -> String {
        let target = match self.destination(changes) {
            Some((document, below)) if below.is_empty() => {
                format!("the values in {}", document.place.file.display())
            }
            Some((document, below)) => format!(
                "{} in {}",
                pointer::dotted(&document.json, &below),
                document.place.file.display()
            ),
            None => "your values".to_owned(),
        };
        let mut lines = vec![format!("# Merge into {target}.")];
        for (at, value) in changes {
            let key = pointer::dotted(&Value::Null, at);
            lines.extend(
                self.parameter(at).map(|_| {
                    format!("# Remove the --set or parameter for {key}, which would win.")
                }),
            );
            if value.is_array() || value.as_str().is_some_and(|text| text.contains('\n')) {
                lines.push(format!(
                    "# Helm replaces {key} as a whole: keep what other fixes add to it."
                ));
            }
        }
        format!("{}\n{}\n", lines.join("\n"), Edit::yaml(&overlay(changes)))
    }

    /// The edits that write the changes to the user's files.
    pub(crate) fn edits(&self, changes: &[Change]) -> Option<Vec<Edit>> {
        let (mut edits, mut rest) = (Vec::new(), Vec::new());
        for (at, value) in changes {
            match self.parameter(at) {
                Some(_) if value.is_array() || value.is_object() => return None,
                Some(set) => {
                    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                    edits.push(Edit::Set {
                        place: set.place.clone()?,
                        is_entry: false,
                        keys: Vec::new(),
                        value: text.into(),
                    });
                }
                None => rest.push((at.clone(), value.clone())),
            }
        }
        if !rest.is_empty() {
            let (document, below) = self.destination(&rest)?;
            edits.extend(merged(&document, &below, &rest));
        }
        Some(edits)
    }

    /// The document that takes the changes, and the pointer to its values: the user's last that has
    /// one of them, or the user's last, or the declaration of the release, or the defaults of the
    /// user's own chart.
    fn destination(&self, changes: &[Change]) -> Option<(Object, String)> {
        let (prepared, is_editable) = (&self.installed.prepared, |document: &&Object| {
            document.place.file.under(self.root()).is_file()
        });
        let takes_keys =
            |document: &&Object| !document.places.is_empty() || document.place.line == 0;
        let own = prepared.values.iter().filter(is_editable).filter(takes_keys);
        let own =
            own.max_by_key(|document| changes.iter().any(|(at, _)| document.at(at).is_some()));
        own.map(|document| (document.clone(), String::new()))
            .or_else(|| declaration(self.installed.place.as_ref()?, self.root()))
            .or_else(|| {
                let (prefix, defaults) = prepared.chart.defaults().pop()?;
                (prefix.is_empty() && is_editable(&&defaults)).then_some((defaults, prefix))
            })
    }
}

/// The object that names a chart at this place, and the pointer at which it takes values.
fn declaration(place: &Place, root: &Root) -> Option<(Object, String)> {
    let documents = values::documents(
        &files::read_text(&place.file, root).ok()?,
        &Place::of_file(&*place.file),
    )
    .ok()?;
    documents.into_iter().find_map(|document| {
        let entry = pointer::parent(document.places.iter().rfind(|(_, own)| *own == place)?.0)?;
        let below = match document.kind() {
            "HelmRelease" => "/spec/values".to_owned(),
            "Application" => format!("{entry}/helm/valuesObject"),
            _ if entry.starts_with("/helmCharts/") => format!("{entry}/valuesInline"),
            _ => return None,
        };
        Some((Object { place: place.clone(), ..document }, below))
    })
}

/// Merges each change beside the deepest key that is written on its way, because patches spread a
/// document over files.
fn merged(document: &Object, below: &str, changes: &[Change]) -> Vec<Edit> {
    let is_top = |at: &str| pointer::parent(at) == Some("");
    let is_anchor = |(at, place): &(&String, &Place)| {
        is_top(at)
            || place.column > 0
                && pointer::parent(at)
                    .and_then(|map| document.at(map))
                    .is_some_and(Value::is_object)
    };
    let Some(first) =
        document.places.iter().filter(|(at, _)| is_top(at)).min_by_key(|(_, place)| place.line)
    else {
        return vec![Edit::Append {
            place: document.place.clone(),
            line: Edit::yaml(&overlay(changes)),
        }];
    };
    let mut groups = BTreeMap::<_, Value>::new();
    for (at, value) in changes {
        let at = format!("{below}{at}");
        // The keys of a map in a list are found through one of them.
        let beside = |map: &str| {
            document
                .places
                .iter()
                .find(|(key, _)| document.at(map).is_some() && pointer::parent(key) == Some(map))
        };
        let way = std::iter::successors(Some(at.as_str()), |at| pointer::parent(at))
            .filter(|at| !at.is_empty());
        let mut keys = way.filter_map(|at| {
            document
                .places
                .get_key_value(at)
                .or_else(|| beside(pointer::parent(at).filter(|_| !is_top(at))?))
        });
        let (anchor, place) = keys.find(is_anchor).unwrap_or(first);
        let (map, key) = anchor.rsplit_once('/').unwrap_or_default();
        let depth = (map.len(), format!("{at}/").starts_with(&format!("{anchor}/")));
        pointer::set(
            groups.entry((depth, place, key)).or_default(),
            &at[map.len()..],
            value.clone(),
        );
    }
    // Of two insertions at one position, that of the inner map comes first.
    groups
        .into_iter()
        .rev()
        .map(|((_, place, key), values)| Edit::Merge {
            place: place.clone(),
            key: pointer::unescape(key),
            values,
        })
        .collect()
}
