//! Follows the values of variables from the process and from env files to the fields that use them,
//! so that reports and evidence can hide the private ones.

use super::{source_map::ComposeFile, variables::Interpolated};
use crate::{
    ManifestError, ManifestSet, Untested,
    render::{
        ignore::ignored_files,
        private::{fields::argument_values, word_spans},
    },
};
use redis_conformance_base::{
    redact::{PrivateValue, Redactor},
    root::BaseFolder,
};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet, HashMap},
    path::{Path, PathBuf},
    sync::Arc,
};

/// These variables name the project and its files, which every report shows.
const PROJECT_VARIABLES: [&str; 4] =
    ["COMPOSE_PROJECT_NAME", "COMPOSE_FILE", "COMPOSE_PATH_SEPARATOR", "COMPOSE_PROFILES"];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ValueOrigin {
    Process,
    File(PathBuf),
}

/// A value that is made of other variables has their origins too.
type Origins = BTreeSet<ValueOrigin>;

/// Records where the values of a project's variables come from, and where they are used.
#[derive(Default)]
pub(super) struct ValueOrigins {
    by_name_and_value: RefCell<HashMap<(String, String), Origins>>,
    uses: RefCell<BTreeMap<PrivateValue, Origins>>,
}

impl ValueOrigins {
    pub(super) fn record_process_variable(&self, name: &str, value: &str) {
        self.define(name, value, [ValueOrigin::Process].into());
    }

    /// Records a line of an env file. It counts as a use, because a service may get the whole file.
    pub(super) fn record_file_variable(&self, file: &Path, name: &str, value: &Interpolated) {
        let mut origins = self.record_text(name, value);
        origins.insert(ValueOrigin::File(file.to_owned()));
        self.define(name, &value.text, origins);
        self.record_field(name, name, &value.text);
    }

    /// Records that a field has the value of a variable, and nothing else.
    pub(super) fn record_field(&self, field: &str, variable: &str, value: &str) {
        self.add_use(PrivateValue::named(field, value), &self.origins_of(variable, value));
    }

    /// Records the variables in a text that follows the key or argument `name`. Returns their
    /// origins.
    pub(super) fn record_text(&self, name: &str, filled: &Interpolated) -> Origins {
        let mut all_origins = Origins::new();
        for (variable, span) in &filled.variables {
            let origins = self.origins_of(variable, &filled.text[span.clone()]);
            self.add_use(PrivateValue::within(name, &filled.text, span.clone()), &origins);
            all_origins.extend(origins);
        }
        all_origins
    }

    /// Records each word of the variables in a command, which becomes an argument of its own.
    pub(super) fn record_arguments(&self, name: &str, filled: &Interpolated) {
        for (variable, span) in &filled.variables {
            let value = &filled.text[span.clone()];
            if !value.trim().contains(char::is_whitespace) {
                continue;
            }

            let origins = self.origins_of(variable, value);
            let before = format!("{name} {}", &filled.text[..span.start]);
            let words = value.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
            for (option, word) in argument_values(&before, words) {
                self.add_use(PrivateValue::named(option, word), &origins);
            }
        }
    }

    /// Returns the uses of values that come from the process or from a file that git ignores.
    /// `folder` is that of the project.
    pub(super) fn into_private_uses(
        self,
        folder: &Path,
        compose_files: &[Arc<ComposeFile>],
        root: &BaseFolder,
    ) -> PrivateUses {
        let uses = self.uses.into_inner();
        if uses.is_empty() {
            return PrivateUses(Vec::new());
        }

        let env_files = uses.values().flatten().filter_map(ValueOrigin::file);
        let paths = env_files.chain(compose_files.iter().filter_map(|file| file.path()));
        let ignored = ignored_files(folder, paths, root);
        let is_ignored = |file: &Path| ignored.contains(file);
        let public_texts: Vec<&str> = compose_files
            .iter()
            .filter(|file| !file.path().is_some_and(is_ignored))
            .map(|file| file.text.as_str())
            .collect();

        let mut private_uses = Vec::new();
        for (value, origins) in uses {
            let private_origin =
                origins.into_iter().rfind(|origin| origin.file().is_none_or(is_ignored));
            let Some(origin) = private_origin else { continue };
            // Where the repository itself has the same word, it means something else.
            let is_public =
                public_texts.iter().any(|text| word_spans(text, value.value()).next().is_some());
            private_uses.push((if is_public { value.only_where_used() } else { value }, origin));
        }
        PrivateUses(private_uses)
    }

    fn define(&self, name: &str, value: &str, origins: Origins) {
        if !PROJECT_VARIABLES.contains(&name) {
            let mut variables = self.by_name_and_value.borrow_mut();
            variables.entry((name.to_owned(), value.to_owned())).or_default().extend(origins);
        }
    }

    fn origins_of(&self, name: &str, value: &str) -> Origins {
        let variables = self.by_name_and_value.borrow();
        variables.get(&(name.to_owned(), value.to_owned())).cloned().unwrap_or_default()
    }

    fn add_use(&self, value: PrivateValue, origins: &Origins) {
        if !origins.is_empty() && !value.value().is_empty() {
            self.uses.borrow_mut().entry(value).or_default().extend(origins.iter().cloned());
        }
    }
}

/// The private values of a project where they are used, each with its origin.
pub(super) struct PrivateUses(Vec<(PrivateValue, ValueOrigin)>);

impl PrivateUses {
    /// Marks the objects with the values, and takes them out of the messages of the loader.
    pub(super) fn hide_in(&self, set: &mut ManifestSet, untested: &mut [Untested]) {
        for object in &mut set.objects {
            for (value, origin) in &self.0 {
                // `gate` caches results by the marks too, and a variable of CI may change in each
                // run. So only the objects that have its value depend on it.
                if origin.file().is_some() || object.may_have_value(value) {
                    object.facts.private_values.insert(value.clone());
                }
            }
        }

        let redactor = self.redactor();
        set.register_names(&redactor);
        let remarks = set.remarks.iter_mut().map(|(_, message)| message);
        for message in remarks.chain(untested.iter_mut().map(|service| &mut service.reason)) {
            *message = redactor.text(message);
        }
    }

    pub(super) fn hide_in_error(&self, error: ManifestError) -> ManifestError {
        let ManifestError::Compose { place, words } = error else { return error };
        ManifestError::Compose { place, words: self.redactor().text(&words) }
    }

    fn redactor(&self) -> Redactor {
        let redactor = Redactor::default();
        redactor.learn_private_values(self.0.iter().map(|(value, _)| value.clone()));
        redactor
    }
}

impl ValueOrigin {
    fn file(&self) -> Option<&Path> {
        match self {
            Self::Process => None,
            Self::File(file) => Some(file),
        }
    }
}
