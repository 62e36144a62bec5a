//! The known repairs of manifests that do not build.

use super::{
    duplicate_secret::has_all_values, kustomization::Kustomization, quoted::without_remedy,
};
use crate::{
    base::root::Root,
    manifest::{
        Edit, ManifestError, ManifestSet, Object, Place,
        object::{files, yaml},
    },
};
use serde_json::Value;
use std::{path::PathBuf, sync::Arc};

const REPLACES: &str = "The generator replaces the object of the same name. Check that it has all \
                        its keys, with the values that are deployed.";
const OTHER_VALUES: &str = "The two definitions may differ in their values: keep the one that is \
                            deployed, and remove the other.";

/// A change of one file that removes a build error.
#[derive(Clone, Debug)]
pub(crate) struct BuildRepair {
    /// The build error.
    pub(crate) error: String,
    pub(crate) place: Place,
    pub(crate) edits: Vec<Edit>,
    /// The edits in one sentence.
    pub(crate) change: String,
    /// How they can do harm.
    pub(crate) risk: Option<&'static str>,
    /// They may change the value of a Secret. So they serve only a copy, and `change` leaves the
    /// choice to the user.
    pub(crate) is_for_copy_only: bool,
}

impl BuildRepair {
    pub(crate) fn of(error: &ManifestError, root: &Root) -> Option<Self> {
        let ManifestError::Kustomize { path, .. } = error else { return Self::of_tab(error, root) };
        let (all, error) = (Kustomization::read_all(path.parent()?, root).ok()?, error.to_string());
        let mut unreadable = referenced_files(&all, root)
            .filter_map(|(file, text)| ManifestSet::parse(&text, file).err());
        Self::of_generator(&all, &error, root)
            .or_else(|| unreadable.find_map(|error| Self::of_tab(&error, root)))
    }

    /// Lets a generator replace the object of its name.
    fn of_generator(all: &[Kustomization], error: &str, root: &Root) -> Option<Self> {
        let objects: Vec<Object> = referenced_files(all, root)
            .flat_map(|(file, text)| yaml::documents(&text, &Arc::new(file)))
            .collect();
        for Kustomization { object, folder, .. } in all {
            for (field, kind) in
                [("/secretGenerator", "Secret"), ("/configMapGenerator", "ConfigMap")]
            {
                for (at, generator) in object.items_at(field) {
                    let Some(keys) = missing_keys(&objects, kind, generator, error) else {
                        continue;
                    };
                    let is_for_copy_only = kind == "Secret"
                        && has_all_values(generator, folder, all, &objects, root) != Some(true);
                    let added: Vec<String> =
                        keys.iter().map(|(key, value)| format!("`{key}: {value}`")).collect();
                    let change = format!(
                        "Give the generator {}, so that it replaces the other {kind}.",
                        added.join(" and ")
                    );
                    return Some(Self {
                        error: without_remedy(
                            error,
                            kind,
                            generator["name"].as_str().unwrap_or_default(),
                        ),
                        place: object.place_of(&at),
                        edits: keys
                            .into_iter()
                            .map(|(key, value)| Edit::set(object, &format!("{at}/{key}"), value))
                            .collect(),
                        change: if is_for_copy_only {
                            "Define the Secret only once.".into()
                        } else {
                            change
                        },
                        risk: Some(if is_for_copy_only { OTHER_VALUES } else { REPLACES }),
                        is_for_copy_only,
                    });
                }
            }
        }
        None
    }

    /// Gives a line that is indented by a tab the indentation of the key above it.
    fn of_tab(error: &ManifestError, root: &Root) -> Option<Self> {
        let ManifestError::NotYaml { place, words } = error else { return None };
        let text = files::read_text(&place.file, root)
            .ok()
            .filter(|_| words.contains("indented by a tab"))?;
        let mut lines = text
            .lines()
            .take(usize::try_from(place.line).ok()?)
            .collect::<Vec<_>>()
            .into_iter()
            .rev();
        let (line, above) = (lines.next()?, lines.find(|line| !line.trim().is_empty())?);
        let width = above.len() - above.trim_start_matches([' ', '-']).len()
            + if above.trim_end().ends_with(':') { 2 } else { 0 };
        let is_about_data =
            ["append", "dir", "dbfilename", "mount", "volume", "claim", "subpath", "/data"]
                .iter()
                .any(|word| line.to_lowercase().contains(word));
        let risk = "This line may decide which file Redis loads. Back the data up, and compare \
                    the line with what is deployed.";
        Some(Self {
            error: error.to_string(),
            place: place.clone(),
            edits: vec![Edit::replace(
                place,
                "",
                &line[..line.len() - line.trim_start().len()],
                " ".repeat(width),
            )],
            change: format!("Indent the line by {width} spaces."),
            risk: is_about_data.then_some(risk),
            is_for_copy_only: false,
        })
    }
}

/// The keys that this generator needs, if the error is its clash with another object.
fn missing_keys(
    objects: &[Object],
    kind: &str,
    generator: &Value,
    error: &str,
) -> Option<Vec<(&'static str, String)>> {
    let name = generator["name"]
        .as_str()
        .filter(|_| generator["behavior"].is_null() && error.contains(kind))?;
    let replace = ("behavior", "replace".to_owned());
    if error.contains("behavior must be merge or replace") {
        return error.contains(&format!("Name:\"{name}\"")).then(|| vec![replace]);
    }
    // They clash only after `namespace:` has moved both. A generator replaces an object in the
    // namespace that it is written with.
    let is_conflict = error.contains("ID conflict") && error.contains(&format!("/{name} {kind} "));
    let other = objects
        .iter()
        .find(|object| is_conflict && object.kind() == kind && object.name() == name)?;
    Some(vec![
        replace,
        ("namespace", other.str_at("/metadata/namespace").unwrap_or("default").to_owned()),
    ])
}

/// Kustomize itself reports the files that cannot be read.
fn referenced_files(all: &[Kustomization], root: &Root) -> impl Iterator<Item = (PathBuf, String)> {
    let paths =
        all.iter().flat_map(Kustomization::references).filter(|path| files::is_manifest_name(path));
    paths.filter_map(|path| files::read_text(&path, root).ok().map(|text| (path, text)))
}
