//! Registers the passwords of a manifest set with a redactor, which removes them from all output.
//!
//! Passwords can be in the objects, and in the Helm values and Compose variables that the objects
//! were rendered from.

use crate::{
    ManifestSet, Object,
    object::{files, yaml},
};
use redis_conformance_base::{
    redact::Redactor,
    root::{BaseFolder, Under as _},
};
use redis_conformance_shell::variable_references;
use serde_json::{Value, json};
use std::{collections::BTreeSet, env, path::Path};

/// The made-up value of every password that is not set. All such passwords are equal, so that
/// replicas and clients can log in.
pub const STAND_IN_PASSWORD: &str = "stand-in-password";

impl ManifestSet {
    /// Makes the passwords of the set known to a redactor. The passwords in `--values` files come
    /// from `ChartOptions::register_secrets`.
    #[doc(hidden)]
    pub fn register_secrets(&self, redactor: &Redactor) {
        self.register_secrets_under(redactor, BaseFolder::CURRENT);
    }

    /// Like [`Self::register_secrets`], for a set whose paths are relative to `root`.
    #[doc(hidden)]
    pub fn register_secrets_under(&self, redactor: &Redactor, root: &BaseFolder) {
        let mut inputs = default_chart_values(self, root);
        inputs.extend(self.compose_inputs(root));
        redactor.objects(self.objects.iter().map(|object| &object.json).chain(&inputs));
        self.register_private_values(redactor, root);
        self.register_names(redactor);
    }

    /// Makes the names of the set's objects and files known to a redactor, so that it keeps them.
    #[doc(hidden)]
    pub fn register_names(&self, redactor: &Redactor) {
        let object_names = self
            .objects
            .iter()
            .flat_map(|object| [object.name(), object.written_name(), object.namespace()]);
        redactor.learn_names(object_names);

        let places = self.objects.iter().flat_map(Object::all_places);
        let mut files: Vec<_> = places.map(|place| &place.file).collect();
        files.dedup();
        let path_parts = files.into_iter().flat_map(|file| file.iter());
        redactor.learn_names(path_parts.filter_map(|part| part.to_str()));
    }

    /// Returns the Compose files as they are written, with their variables. The objects are not
    /// enough: Compose replaces the `$sword` in the password `pa$sword`, so the objects have only
    /// the rest.
    #[doc(hidden)]
    pub fn compose_inputs(&self, root: &BaseFolder) -> Vec<Value> {
        let mut files: BTreeSet<&Path> = BTreeSet::new();
        for object in &self.objects {
            let Some(service) = object.compose() else { continue };
            let places = service.variables.project_env_files.iter().chain([&object.place]);
            files.extend(places.map(|place| place.file.as_path()));
        }
        files
            .into_iter()
            .filter(|file| file.under(root).is_file())
            .map(|file| compose_variables(file, root))
            .collect()
    }
}

/// Returns the `values.yaml` of each chart that an object of the set comes from.
fn default_chart_values(set: &ManifestSet, root: &BaseFolder) -> Vec<Value> {
    let folders: BTreeSet<&Path> =
        set.objects.iter().flat_map(|object| object.place.file.ancestors().skip(1)).collect();

    // A file that cannot be read gave the set no value.
    folders
        .into_iter()
        .filter(|folder| folder.join("Chart.yaml").under(root).is_file())
        .filter_map(|chart| files::read_searchable(&chart.join("values.yaml"), root).ok())
        .filter_map(|text| yaml::embedded(&text))
        .collect()
}

/// Returns the text of a Compose file and of its `.env`, and the environment variables that the
/// file names.
fn compose_variables(file: &Path, root: &BaseFolder) -> Value {
    let text = files::read_searchable(file, root).unwrap_or_default();
    let dotenv = files::read_searchable(&file.with_file_name(".env"), root).unwrap_or_default();

    let names = variable_references(&text).map(|reference| reference.name);
    let environment: Value = names.filter_map(|name| Some((name, env::var(name).ok()?))).collect();
    json!({"file": text, "env": dotenv, "environment": environment})
}
