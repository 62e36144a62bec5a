//! Finds a repair for manifests that do not build.
//!
//! Two errors can be repaired: a kustomize generator that clashes with another object of the same
//! name, and a YAML line that is indented by a tab.

use super::{duplicate_secret::has_all_values, kustomization::Kustomization};
use crate::{
    Edit, ManifestError, ManifestSet, Object, Place,
    object::{files, tool_message::ToolMessage, tree::YamlErrorKind, yaml},
};
use redis_conformance_base::root::BaseFolder;
use serde_json::Value;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

const REPLACEMENT_RISK: &str = "The generator replaces the object of the same name. Check that it \
                                has all its keys, with the values that are deployed.";
const OTHER_VALUES_RISK: &str = "The two definitions may differ in their values: keep the one \
                                 that is deployed, and remove the other.";
const DATA_RISK: &str = "This line may decide which file Redis loads. Back the data up, and \
                         compare the line with what is deployed.";

/// A line with one of these words may affect where Redis keeps its data.
const DATA_WORDS: [&str; 8] =
    ["append", "dir", "dbfilename", "mount", "volume", "claim", "subpath", "/data"];

/// The generator fields of a kustomization, each with the kind of object that it generates.
const GENERATORS: [(&str, &str); 2] =
    [("/secretGenerator", "Secret"), ("/configMapGenerator", "ConfigMap")];

/// The number of spaces per level of nesting.
const INDENT: usize = 2;

/// A change to one file that removes a build error.
#[derive(Clone, Debug)]
pub struct BuildRepair {
    /// The build error.
    pub error: String,
    pub place: Place,
    /// Tells the error from others in its file, even if lines shift: the kind and name of the
    /// generated object, or the key of the line with the tab.
    pub subject: String,
    pub edits: Vec<Edit>,
    /// Describes the edits in one sentence.
    pub change: String,
    /// How the edits can do harm, if they can.
    pub risk: Option<&'static str>,
    /// Whether the edits may change the value of a Secret. Such edits are applied only to a copy,
    /// never to the user's files, and `change` leaves the choice to the user.
    pub is_for_copy_only: bool,
}

impl BuildRepair {
    /// Returns the repair for a build error, or `None` if no repair is known.
    pub fn for_error(error: &ManifestError, root: &BaseFolder) -> Option<Self> {
        let ManifestError::Kustomize { path, words } = error else {
            return Self::for_tab_indent(error, root);
        };

        let kustomizations = Kustomization::read_all(path.parent()?, root).ok()?;
        if let Some(repair) = Self::for_generator_clash(&kustomizations, path, words, root) {
            return Some(repair);
        }

        // Kustomize may have failed on a file with a tab. Parse each file to find the line.
        referenced_files(&kustomizations, root)
            .filter_map(|(file, text)| ManifestSet::parse(&text, file).err())
            .find_map(|parse_error| Self::for_tab_indent(&parse_error, root))
    }

    /// Makes a generator replace the other object of the same name.
    fn for_generator_clash(
        kustomizations: &[Kustomization],
        path: &Path,
        message: &ToolMessage,
        root: &BaseFolder,
    ) -> Option<Self> {
        let objects: Vec<Object> = referenced_files(kustomizations, root)
            .flat_map(|(file, text)| yaml::documents(&text, &Arc::new(file)))
            .collect();
        let clash = GeneratorClash::find(kustomizations, &objects, &message.to_string())?;
        let Kustomization { object, folder, .. } = clash.kustomization;

        // Replacing a Secret could change a password, unless the generator is known to have all of
        // its values.
        let is_for_copy_only = clash.kind == "Secret"
            && has_all_values(clash.generator, folder, kustomizations, &objects, root)
                != Some(true);
        let change = if is_for_copy_only {
            "Define the Secret only once.".to_owned()
        } else {
            clash.describe_change()
        };
        let risk = if is_for_copy_only { OTHER_VALUES_RISK } else { REPLACEMENT_RISK };

        let generator_pointer = &clash.pointer;
        let mut edits = Vec::new();
        for (key, value) in clash.missing_fields {
            edits.push(Edit::set(object, &format!("{generator_pointer}/{key}"), value));
        }

        let name = clash.generator["name"].as_str().unwrap_or_default();
        let words = message.with_repair_for(clash.kind, name);
        Some(Self {
            error: ManifestError::Kustomize { path: path.to_owned(), words }.to_string(),
            place: object.place_of(generator_pointer),
            subject: format!("{} {name}", clash.kind),
            edits,
            change,
            risk: Some(risk),
            is_for_copy_only,
        })
    }

    /// Replaces the tab before a line with the spaces that the line above it calls for.
    fn for_tab_indent(error: &ManifestError, root: &BaseFolder) -> Option<Self> {
        let ManifestError::NotYaml { place, .. } = error else {
            return None;
        };
        let text = files::read_text(&place.file, root).ok()?;
        let parser_error = yaml::read(&text, &place.file).err()?;
        if parser_error.kind != YamlErrorKind::Tab || parser_error.place != *place {
            return None;
        }

        let line_number = usize::try_from(place.line).ok()?;
        let lines: Vec<&str> = text.lines().take(line_number).collect();
        let (line, earlier_lines) = lines.split_last()?;
        let line_above = earlier_lines.iter().rfind(|earlier| !earlier.trim().is_empty())?;

        let old_indent = &line[..line.len() - line.trim_start().len()];
        let width = indent_after(line_above);
        let is_about_data = DATA_WORDS.iter().any(|word| line.to_lowercase().contains(word));
        Some(Self {
            error: error.to_string(),
            place: place.clone(),
            subject: line.split([':', '=']).next().unwrap_or_default().trim().to_owned(),
            edits: vec![Edit::replace(place, "", old_indent, " ".repeat(width))],
            change: format!("Indent the line by {width} spaces."),
            risk: is_about_data.then_some(DATA_RISK),
            is_for_copy_only: false,
        })
    }
}

/// A generator, an entry of `secretGenerator` or `configMapGenerator`, that creates an object of
/// the same kind and name as another one.
struct GeneratorClash<'k> {
    kustomization: &'k Kustomization,
    generator: &'k Value,
    /// The JSON pointer of the generator in its kustomization.
    pointer: String,
    /// The kind of object that it generates.
    kind: &'static str,
    /// The keys and values that would make it replace the other object.
    missing_fields: Vec<(&'static str, String)>,
}

impl<'k> GeneratorClash<'k> {
    /// Finds the generator that a kustomize error is about.
    fn find(kustomizations: &'k [Kustomization], objects: &[Object], error: &str) -> Option<Self> {
        for kustomization in kustomizations {
            for (field, kind) in GENERATORS {
                for (pointer, generator) in kustomization.object.items_at(field) {
                    if let Some(missing_fields) = missing_fields(objects, kind, generator, error) {
                        return Some(Self {
                            kustomization,
                            generator,
                            pointer,
                            kind,
                            missing_fields,
                        });
                    }
                }
            }
        }
        None
    }

    fn describe_change(&self) -> String {
        let fields: Vec<String> =
            self.missing_fields.iter().map(|(key, value)| format!("`{key}: {value}`")).collect();
        format!(
            "Give the generator {}, so that it replaces the other {}.",
            fields.join(" and "),
            self.kind
        )
    }
}

/// Returns the keys and values that a generator needs to replace the object it clashes with.
/// `None` if the error is not such a clash of this generator.
fn missing_fields(
    objects: &[Object],
    kind: &str,
    generator: &Value,
    error: &str,
) -> Option<Vec<(&'static str, String)>> {
    let name = generator["name"].as_str()?;
    let has_behavior = !generator["behavior"].is_null();
    if has_behavior || !error.contains(kind) {
        return None;
    }

    let replace = ("behavior", "replace".to_owned());
    if error.contains("behavior must be merge or replace") {
        let names_generator = error.contains(&format!("Name:\"{name}\""));
        return names_generator.then(|| vec![replace]);
    }

    // Kustomize reports an ID conflict if the two are written with different namespaces, and the
    // kustomization's `namespace:` then moves both into one. To replace the other object, the
    // generator needs the namespace that the object is written with.
    let is_conflict = error.contains("ID conflict") && error.contains(&format!("/{name} {kind} "));
    if !is_conflict {
        return None;
    }
    let other = objects.iter().find(|object| object.kind() == kind && object.name() == name)?;
    let namespace = other.str_at("/metadata/namespace").unwrap_or("default");
    Some(vec![replace, ("namespace", namespace.to_owned())])
}

/// Returns the indentation for the line that follows this one: that of its key, or one level more
/// if the key opens a block.
fn indent_after(line: &str) -> usize {
    let key_indent = line.len() - line.trim_start_matches([' ', '-']).len();
    if line.trim_end().ends_with(':') { key_indent + INDENT } else { key_indent }
}

/// Returns the path and text of each manifest that the kustomizations refer to. Unreadable files
/// are skipped, because kustomize reports them itself.
fn referenced_files(
    kustomizations: &[Kustomization],
    root: &BaseFolder,
) -> impl Iterator<Item = (PathBuf, String)> {
    kustomizations
        .iter()
        .flat_map(Kustomization::references)
        .filter(|path| files::is_manifest_name(path))
        .filter_map(|path| files::read_text(&path, root).ok().map(|text| (path, text)))
}
