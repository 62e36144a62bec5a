//! Finds the *private values* of manifests, charts and scripts, and registers them with a redactor.
//! They come from the environment or from a file that git ignores, so no report may have them.
//!
//! The fields that an ignored file gave to an object are known by their locations. Compose
//! variables have no location, so the loader marks the objects with them.

pub(super) mod fields;
mod marks;
pub(crate) mod scripts;

use super::ignore::ignored_files;
use crate::{
    ManifestSet, Object,
    object::{files, yaml},
};
use fields::{NamedValue, data_of, settings_in};
use redis_conformance_base::{
    redact::{PrivateValue, Redactor, is_common_value, looks_random},
    root::{BaseFolder, Under as _},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Of a longer file, such as generated code, the further values are not searched in other text.
const MAX_VALUES_PER_FILE: usize = 256;

impl ManifestSet {
    /// Registers the values that the set has from the environment and from files that git ignores.
    /// Its paths are relative to `root`.
    #[doc(hidden)]
    pub fn register_private_values(&self, redactor: &Redactor, root: &BaseFolder) {
        let ignored = self.ignored_sources(root);
        ignored.iter().for_each(|file| redactor.learn_private_file(file));
        redactor.learn_private_values(self.private_values(&ignored));
    }

    /// Returns the set as YAML for another run to read. Unlike [`Self::to_yaml`], it keeps what
    /// the fields do not tell: the lifecycles of Compose services, and which values are private.
    ///
    /// # Errors
    /// If an object cannot be written as YAML.
    #[doc(hidden)]
    pub fn to_yaml_for_another_run(&self, root: &BaseFolder) -> anyhow::Result<String> {
        let values = self.private_values(&self.ignored_sources(root));
        let mut set = self.with_lifecycle_annotations();
        set.objects.iter_mut().for_each(|object| object.annotate_private_values(&values));
        set.to_yaml()
    }

    fn private_values(&self, ignored_files: &BTreeSet<PathBuf>) -> BTreeSet<PrivateValue> {
        let mut private = marks::marked_values(&self.objects);
        if ignored_files.is_empty() {
            return private;
        }

        let mut values = Vec::new();
        for object in &self.objects {
            for NamedValue { name, value, at } in data_of(object) {
                // A variable of an `env_file` has only the location of its service.
                let is_located = object
                    .compose()
                    .is_none_or(|service| service.variables.env_files_of(&name).is_empty());
                if is_located && ignored_files.contains(&*object.place_of(&at).file) {
                    private.extend(field_values(&name, &value));
                    values.push((name, value));
                }
            }
        }

        // Kustomize and Flux copy values from one object to another. Compose does not.
        if !self.objects.iter().any(Object::is_of_compose) {
            private.extend(copies(&values, &self.objects));
        }
        private
    }

    /// Returns the ignored files that the fields of the set are written in.
    fn ignored_sources(&self, root: &BaseFolder) -> BTreeSet<PathBuf> {
        // The templates of a downloaded chart are often ignored, and they are public.
        let is_source = |file: &Path| !is_template(file, root);
        let workloads = self.objects.iter().filter(|object| object.at("/spec/template").is_some());
        let mut workload_files = workloads.map(|object| object.place.file.as_path());
        let folder = workload_files.find(|file| is_source(file)).and_then(Path::parent);

        let places = self.objects.iter().flat_map(Object::all_places);
        let mut files: Vec<&Path> = places.map(|place| place.file.as_path()).collect();
        files.dedup_by_key(|file| file.as_os_str());
        files.retain(|file| is_source(file));
        ignored_files(folder.unwrap_or(Path::new(".")), files, root)
    }
}

fn is_template(file: &Path, root: &BaseFolder) -> bool {
    file.ancestors().any(|folder| {
        folder.ends_with("templates") && folder.with_file_name("Chart.yaml").under(root).is_file()
    })
}

/// Registers the values in those of the files that git ignores. `folder` is that of the manifests
/// which read them, and `rendered` are objects that may have got their values. Returns the
/// names and values.
pub(super) fn register_ignored_files<'f>(
    redactor: &Redactor,
    folder: &Path,
    paths: impl IntoIterator<Item = &'f Path>,
    rendered: &[Object],
    root: &BaseFolder,
) -> Vec<(String, String)> {
    let mut registered = Vec::new();
    for file in ignored_files(folder, paths, root) {
        redactor.learn_private_file(&file);
        // A file that cannot be read gave no value.
        let Ok(text) = files::read_searchable(&file, root) else { continue };

        let values = file_values(&file, &text);
        for (name, value) in values.iter().filter(|(_, value)| !is_common_value(value)) {
            redactor.learn_private_values(field_values(name, value));
        }
        redactor.learn_private_values(copies(&values, rendered));
        registered.extend(values);
    }
    registered
}

/// Returns the names and values in a file.
fn file_values(file: &Path, text: &str) -> Vec<(String, String)> {
    if files::is_manifest_name(file) {
        let documents = yaml::documents(text, &Arc::new(file.to_owned()));
        if !documents.is_empty() {
            let values = documents.iter().flat_map(data_of);
            return values.map(|NamedValue { name, value, .. }| (name, value)).collect();
        }
    }

    let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    settings_in(text).take(MAX_VALUES_PER_FILE).chain([(name, text.to_owned())]).collect()
}

/// Returns the private values of one field. If it holds a file or a script, a program may print
/// any part of that, so those are returned too.
fn field_values(name: &str, text: &str) -> Vec<PrivateValue> {
    let whole = PrivateValue::named(name, text);
    let words = text.split(|letter: char| letter.is_whitespace() || "\"',;".contains(letter));
    let random_words = words.filter(|word| looks_random(word)).take(MAX_VALUES_PER_FILE);
    let mut values: Vec<_> = random_words.map(|word| PrivateValue::named("", word)).collect();
    values.extend(own_settings(text).map(|(key, value)| PrivateValue::named(&key, &value)));
    values.push(if has_lines(text) { whole.only_where_used() } else { whole });
    values
}

/// Returns the settings of a text with several lines, without those such as `enabled: true`, which
/// other files have too.
fn own_settings(text: &str) -> impl Iterator<Item = (String, String)> {
    let settings = settings_in(if has_lines(text) { text } else { "" });
    settings.filter(|(_, value)| !is_common_value(value)).take(MAX_VALUES_PER_FILE)
}

fn has_lines(text: &str) -> bool {
    text.trim().contains('\n')
}

/// Returns the uses of private values in objects that a template or a substitution has filled in.
/// Nothing records where those put a value. So an equal value counts as a copy, but one such as
/// `true` only under a similar name.
fn copies(private: &[(String, String)], objects: &[Object]) -> Vec<PrivateValue> {
    let mut names_by_value = BTreeMap::<String, Vec<String>>::new();
    for (name, value) in private {
        for (name, part) in own_settings(value).chain([(name.clone(), value.trim().to_owned())]) {
            names_by_value.entry(part).or_default().push(name);
        }
    }

    let mut copies = Vec::new();
    for NamedValue { name, value, .. } in objects.iter().flat_map(data_of) {
        for part in names_by_value.keys().filter(|part| is_found_in_texts(part)) {
            let spans = word_spans(&value, part);
            copies
                .extend(spans.map(|at| PrivateValue::within(&name, &value, at).only_where_used()));
        }

        let words = fields::argument_values(&name, value.split_whitespace());
        let words = words.into_iter().map(|(name, word)| (name.to_owned(), word.to_owned()));
        let whole = (name.clone(), value.trim().to_owned());
        for (name, part) in settings_in(&value).chain(words).chain([whole]) {
            let Some(names) = names_by_value.get(&part) else { continue };
            if !is_common_value(&part) || names.iter().any(|other| are_similar(&name, other)) {
                copies.push(PrivateValue::named(&name, &part).only_where_used());
            }
        }
    }
    copies
}

/// Whether a value counts as copied even where it is only a part of a text, as in `shop-4711`.
fn is_found_in_texts(value: &str) -> bool {
    const SHORTEST: usize = 4;
    value.len() >= SHORTEST && !is_common_value(value)
}

/// Returns where a text has a word, with no letter or digit next to it.
pub(super) fn word_spans(text: &str, word: &str) -> impl Iterator<Item = Range<usize>> {
    text.match_indices(word).map(|(start, word)| start..start + word.len()).filter(|span| {
        !text[..span.start].ends_with(char::is_alphanumeric)
            && !text[span.end..].starts_with(char::is_alphanumeric)
    })
}

/// Whether one name ends with the other, as `APP_DEBUG_MODE` does with `debugMode`.
fn are_similar(left: &str, right: &str) -> bool {
    let [left, right] = [left, right]
        .map(|name| name.to_lowercase().replace(|letter: char| !letter.is_alphanumeric(), ""));
    !left.is_empty() && !right.is_empty() && (left.ends_with(&right) || right.ends_with(&left))
}
