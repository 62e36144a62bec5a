//! Compose files as they are written: where each field stands, and what only Docker Compose could resolve.

use super::{LeftOut, Remarks};
use crate::{
    manifest::{
        ManifestError, Object, Place, files,
        json::{every_text, map},
        pointer, yaml,
    },
    trust,
};
use serde_json::Value;
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

/// Fields of a service that have no effect on its data.
const HARMLESS: [&str; 4] = ["ports", "expose", "labels", "logging"];

/// How deep `include` and `extends` are followed.
const MAX_DEPTH: usize = 8;

/// One or two files; the second overrides the first.
pub(super) struct Written {
    files: Vec<(String, Object)>,
}

impl Written {
    pub(super) fn read(paths: &[PathBuf]) -> Result<Self, ManifestError> {
        let mut files = Vec::new();
        for path in paths {
            let text = files::read_text(path)?;
            let (documents, _) = yaml::read(&text, &Arc::new(path.clone()))
                .map_err(|error| ManifestError::NotYaml { place: error.place, words: error.words })?;
            files.extend(documents.into_iter().next().map(|document| (text, document)));
        }
        Ok(Self { files })
    }

    pub(super) fn has_services(&self) -> bool {
        self.files.first().is_some_and(|(_, file)| file.at("/services").is_some_and(Value::is_object))
    }

    /// Names a service that another one waits for and no file has.
    pub(super) fn check(&self) -> Result<(), ManifestError> {
        let services = || self.files.iter().flat_map(|(_, file)| map(&file.json, "/services"));
        if self.files.iter().any(|(_, file)| file.at("/include").is_some()) {
            return Ok(());
        }
        for (name, service) in services() {
            let needed = &service["depends_on"];
            let names = needed.as_array().into_iter().flatten().filter_map(Value::as_str);
            for other in names.chain(needed.as_object().into_iter().flatten().map(|(name, _)| name.as_str())) {
                if !services().any(|(known, _)| known == other) {
                    let place = self.place(&format!("/services/{name}/depends_on"), other);
                    let words = format!("{name} depends on {other}, and there is no such service: add it or correct the name");
                    return Err(ManifestError::Compose { place, words });
                }
            }
        }
        Ok(())
    }

    /// Refuses the files that Docker Compose would read outside the repository, if the change is not trusted.
    pub(super) fn check_references(&self, depth: usize) -> Result<(), ManifestError> {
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
                    if !is_admitted || is_nested && depth == MAX_DEPTH {
                        return Err(ManifestError::Compose {
                            place: file.place_of(&at),
                            words: trust::outside_message(Path::new(written)),
                        });
                    }
                    if is_nested && path.is_file() && path.extension().is_none_or(|extension| extension != "env") {
                        Self::read(&[path])?.check_references(depth + 1)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// The name of a volume on the host, as far as the files decide it.
    pub(super) fn volume_name(&self, key: &str) -> String {
        let written = |at: &str| self.files.iter().rev().find_map(|(_, file)| file.str_at(at));
        let own = written(&format!("{}/name", pointer::join("/volumes", key))).map(str::to_owned);
        own.unwrap_or_else(|| written("/name").map_or_else(|| key.to_owned(), |project| format!("{project}-{key}")))
    }

    /// Where a field stands, or its entry with that key or text.
    pub(super) fn place(&self, at: &str, holding: &str) -> Place {
        let has = |file: &&Object| file.at(at).is_some();
        let Some(file) = self.files.iter().rev().map(|(_, file)| file).find(has).or(self.files.first().map(|(_, file)| file)) else {
            return Place::default();
        };
        let below = pointer::join(at, holding);
        let entry = file.items_at(at).find(|(_, entry)| entry.to_string().contains(holding)).map(|(entry, _)| entry);
        file.place_of(&entry.unwrap_or(if holding.is_empty() { at.to_owned() } else { below }))
    }

    /// Where a variable is used.
    pub(super) fn place_of_variable(&self, name: &str) -> Place {
        self.place_of_text(&[&format!("${{{name}"), &format!("${name}")])
    }

    /// Where Docker Compose found a fault, by what its words quote.
    pub(super) fn place_of_words(&self, words: &str) -> Place {
        let field = words.split([' ', ':']).find(|word| word.starts_with("services."));
        if let Some(field) = field {
            return self.place(&format!("/{}", field.replace(".[", ".").replace([']', '['], "").replace('.', "/")), "");
        }
        let quoted: Vec<&str> = words.split('"').skip(1).step_by(2).collect();
        self.place_of_text(&quoted.into_iter().rev().collect::<Vec<_>>())
    }

    /// The first line that has the first of these texts that any has.
    fn place_of_text(&self, texts: &[&str]) -> Place {
        let line = |wanted: &str| {
            self.files.iter().find_map(|(text, file)| {
                let (at, number) = text.lines().zip(1..).find_map(|(line, number)| Some((line.find(wanted)?, number)))?;
                Some(Place { line: number, column: at as u64 + 1, ..file.place.clone() })
            })
        };
        let file = || self.files.first().map(|(_, file)| Place::of_file(&*file.place.file)).unwrap_or_default();
        texts.iter().find_map(|text| line(text)).unwrap_or_else(file)
    }

    /// The first file without any help, with what is not resolved, and the services that cannot be read so.
    pub(super) fn as_it_is(&self) -> ((Value, Remarks), LeftOut) {
        const REMEDY: &str = "install Docker Compose, or give what `docker compose config` prints elsewhere";
        let (mut remarks, mut left_out) = (Remarks::new(), LeftOut::new());
        let Some((_, file)) = self.files.first() else { return Default::default() };
        if let Some((_, more)) = self.files.get(1) {
            remarks.push((more.place.clone(), format!("this file is not read without Docker Compose: {REMEDY}")));
        }
        if file.at("/include").is_some() {
            remarks.push((file.place_of("/include"), format!("`include` is not read without Docker Compose: {REMEDY}")));
        }
        for (name, service) in map(&file.json, "/services") {
            let at = pointer::join("/services", name);
            if !service["env_file"].is_null() {
                let place = file.place_of(&format!("{at}/env_file"));
                remarks.push((place, format!("`env_file` of {name} is not read without Docker Compose: {REMEDY}")));
            }
            // A verdict on a part of the service would not hold for the whole.
            let extends = service.get("extends").map(|_| file.place_of(&format!("{at}/extends")));
            let overrides = self.files.get(1).and_then(|(_, more)| {
                let field = map(&more.json, &at).keys().find(|field| !HARMLESS.contains(&field.as_str()))?;
                Some(more.place_of(&pointer::join(&at, field)))
            });
            if let Some(place) = extends.or(overrides) {
                left_out
                    .insert(name.clone(), (place, format!("{name} is defined in two places, which only Docker Compose merges: {REMEDY}")));
            }
            let mut texts = Vec::new();
            every_text(service, &mut texts);
            if let Some(variable) = texts.into_iter().find_map(variable) {
                let words = format!("{name} needs the variable {variable}, which only Docker Compose resolves: {REMEDY}");
                left_out.insert(name.clone(), (self.place_of_variable(&variable), words));
            }
        }
        ((file.json.clone(), remarks), left_out)
    }
}

/// The first variable in a text; `$$` stands for the sign itself.
fn variable(text: &str) -> Option<String> {
    let text = text.replace("$$", "");
    text.split('$').skip(1).find_map(|rest| {
        let rest = rest.strip_prefix('{').unwrap_or(rest);
        let name: String = rest.chars().take_while(|letter| letter.is_ascii_alphanumeric() || *letter == '_').collect();
        (!name.is_empty()).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::overridden("", "command: --appendonly yes", Some("compose.override.yaml"))]
    #[case::extended(", extends: {file: common.yaml, service: redis}", "ports: [6379]", Some("compose.yaml"))]
    #[case::only_published("", "ports: [6379]", None)]
    fn without_docker_compose_no_half_of_a_service_runs(#[case] own: &str, #[case] overriding: &str, #[case] blamed: Option<&str>) {
        let folder = tempfile::tempdir().expect("a folder");
        let paths = [("compose.yaml", format!("image: redis{own}")), ("compose.override.yaml", overriding.into())].map(|(name, fields)| {
            std::fs::write(folder.path().join(name), format!("services: {{redis: {{{fields}}}}}")).expect("written");
            folder.path().join(name)
        });
        let (_, left_out) = Written::read(&paths).expect("two files").as_it_is();
        assert_eq!(left_out.get("redis").and_then(|(place, _)| place.file.file_name()?.to_str()), blamed);
    }
}
