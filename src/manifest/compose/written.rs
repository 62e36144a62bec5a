//! Compose files as they are written: where each field stands.

use crate::{
    manifest::{
        ManifestError, Object, Place, files,
        guard::traverse,
        json::{every_text, map},
        pointer,
        yaml::{self, Dialect},
    },
    trust,
};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Files with their text; a later one overrides an earlier one.
#[derive(Default)]
pub(super) struct Written {
    files: Vec<(String, Object)>,
}

impl Written {
    pub(super) fn read(paths: &[PathBuf]) -> Result<Self, ManifestError> {
        let mut files = Vec::new();
        for path in paths {
            let text = files::read_text(path)?;
            let (documents, _) = yaml::read_as(Dialect::Compose, &text, &Arc::new(path.clone()))
                .map_err(|error| ManifestError::NotYaml { place: error.place, words: error.words })?;
            files.extend(documents.into_iter().next().map(|document| (text, document)));
        }
        Ok(Self { files })
    }

    pub(super) fn documents(&self) -> impl Iterator<Item = &Object> {
        self.files.iter().map(|(_, file)| file)
    }

    pub(super) fn append(&mut self, mut other: Self) {
        self.files.append(&mut other.files);
    }

    /// Only one service, under the name of the service that extends it.
    pub(super) fn only(mut self, service: &str, name: &str) -> Self {
        let [from, to] = [service, name].map(|service| pointer::join("/services", service));
        for (_, file) in &mut self.files {
            file.json = json!({"services": {name: file.at(&from).unwrap_or(&Value::Null)}});
            let below = |(at, place): (String, Place)| Some((format!("{to}/{}", at.strip_prefix(&from)?.strip_prefix('/')?), place));
            file.places = std::mem::take(&mut file.places).into_iter().filter_map(below).collect();
        }
        self
    }

    /// Refuses the files that Docker Compose would read outside the repository, if the change is not trusted.
    pub(super) fn check_references(&self) -> Result<(), ManifestError> {
        self.admitted_references()?.iter().try_for_each(|file| traverse(file, |file| Self::read(&[file.to_owned()])?.admitted_references()))
    }

    /// Checks the references of these files alone, and returns the Compose files among them.
    fn admitted_references(&self) -> Result<Vec<PathBuf>, ManifestError> {
        let mut nested = BTreeSet::new();
        for (text, file) in self.files.iter().filter(|_| trust::is_confined()) {
            trust::note_compose_variables(text);
            let of_services = map(&file.json, "/services").keys().flat_map(|name| {
                ["env_file", "label_file", "extends/file"].map(|field| format!("{}/{field}", pointer::join("/services", name)))
            });
            let of_files = ["/configs", "/secrets"]
                .into_iter()
                .flat_map(|at| map(&file.json, at).keys().map(move |name| format!("{}/file", pointer::join(at, name))));
            for at in of_services.chain(of_files).chain(["/include".to_owned()]) {
                let mut written = Vec::new();
                file.at(&at).into_iter().for_each(|value| every_text(value, &mut written));
                for written in written {
                    let path = files::normal(&file.place.file.parent().unwrap_or(Path::new("")).join(written));
                    let is_nested = at == "/include" || at.ends_with("/extends/file");
                    // A variable or a URL can lead anywhere.
                    let is_admitted =
                        if written.contains(['$', '~', ':']) { trust::admits_reference(written) } else { trust::admits_path(&path) };
                    if !is_admitted {
                        return Err(ManifestError::Compose {
                            place: file.place_of(&at),
                            words: trust::outside_message(Path::new(written)),
                        });
                    }
                    if is_nested && path.is_file() && path.extension().is_none_or(|extension| extension != "env") {
                        nested.insert(path);
                    }
                }
            }
        }
        Ok(nested.into_iter().collect())
    }

    /// Where a field stands, or its entry with that key or text. If no file has the field, where its parent stands.
    pub(super) fn place(&self, at: &str, holding: &str) -> Place {
        let files = || self.files.iter().rev().map(|(_, file)| file);
        let entry = |file: &Object| {
            let item = file.items_at(at).find(|(_, entry)| entry.to_string().contains(holding)).map(|(entry, _)| entry);
            file.places.get(&item.unwrap_or_else(|| pointer::join(at, holding))).cloned()
        };
        let field = |at: &str| files().find_map(|file| file.places.get(at).cloned());
        let above = || std::iter::successors(Some(at.trim_end_matches('/')), |at| pointer::parent(at)).find_map(field);
        files().filter(|_| !holding.is_empty()).find_map(entry).or_else(above).unwrap_or_default()
    }

    /// The first line that uses a variable.
    pub(super) fn place_of_variable(&self, name: &str) -> Place {
        let line = |wanted: &String| {
            self.files.iter().find_map(|(text, file)| {
                let (at, number) = text.lines().zip(1..).find_map(|(line, number)| Some((line.find(wanted)?, number)))?;
                Some(Place { line: number, column: at as u64 + 1, ..file.place.clone() })
            })
        };
        [format!("${{{name}"), format!("${name}"), name.to_owned()].iter().find_map(line).unwrap_or_default()
    }
}
