//! Collects what can name the passwords of a set: its objects, and the Helm values and Compose
//! variables that they were rendered from.

use crate::{
    base::{
        redact::Redactor,
        root::{Root, Under as _},
    },
    manifest::{
        ManifestSet,
        object::{files, yaml},
    },
};
use serde_json::{Value, json};
use std::{collections::BTreeSet, env, path::Path};

/// The value of every unset password. They are all equal, so that replicas and clients can log in.
pub(crate) const STAND_IN_PASSWORD: &str = "stand-in-password";

impl ManifestSet {
    /// Makes the passwords of the set known to a redactor. Those of `--values` come from
    /// `ChartOptions::teach_secrets`.
    pub(crate) fn teach_secrets(&self, redactor: &Redactor) {
        self.teach_secrets_under(redactor, Root::CURRENT);
    }

    /// The same for a set that was not read from the current folder.
    pub(crate) fn teach_secrets_under(&self, redactor: &Redactor, root: &Root) {
        let folders: BTreeSet<&Path> =
            self.objects.iter().flat_map(|object| object.place.file.ancestors().skip(1)).collect();
        let charts =
            folders.into_iter().filter(|folder| folder.join("Chart.yaml").under(root).is_file());
        // A file that cannot be read gave the set no value.
        let values = charts.filter_map(|chart| {
            yaml::embedded(&files::read_text(&chart.join("values.yaml"), root).ok()?)
        });
        let inputs: Vec<Value> = values.chain(self.compose_inputs(root)).collect();
        redactor.objects(self.objects.iter().map(|object| &object.json).chain(&inputs));
        for value in super::ignored_env::private_values(self, root) {
            redactor.secret(value.as_bytes());
        }
        self.teach_names(redactor);
    }

    /// Makes the names of its objects and files known to a redactor, so that it keeps them.
    pub(crate) fn teach_names(&self, redactor: &Redactor) {
        redactor.learn_names(
            self.objects
                .iter()
                .flat_map(|object| [object.name(), object.written_name(), object.namespace()]),
        );
        let places =
            self.objects.iter().flat_map(|object| object.places.values().chain([&object.place]));
        let mut files: Vec<_> = places.map(|place| &place.file).collect();
        files.dedup();
        redactor.learn_names(
            files.into_iter().flat_map(|file| file.iter()).filter_map(|part| part.to_str()),
        );
    }

    /// The Compose files as they are written, with their variables. The objects have only what
    /// Compose left of `pa$sword`.
    pub(crate) fn compose_inputs(&self, root: &Root) -> Vec<Value> {
        let of_compose = self.objects.iter().filter(|object| object.is_of_compose());
        let files: BTreeSet<&Path> = of_compose
            .flat_map(|object| object.env_files().chain([object.place.file.as_path()]))
            .collect();
        files
            .into_iter()
            .filter(|file| file.under(root).is_file())
            .map(|file| compose_variables(file, root))
            .collect()
    }
}

/// The text of a Compose file and of its `.env`, and the environment variables that the file names.
fn compose_variables(file: &Path, root: &Root) -> Value {
    let [text, dotenv] = [file, &file.with_file_name(".env")]
        .map(|file| files::read_text(file, root).unwrap_or_default());
    let after_signs = text.split('$').skip(1).map(|rest| rest.trim_start_matches('{'));
    let names = after_signs.filter_map(|rest| {
        rest.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').next()
    });
    let environment: Value = names.filter_map(|name| Some((name, env::var(name).ok()?))).collect();
    json!({"file": text, "env": dotenv, "environment": environment})
}
