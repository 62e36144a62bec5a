//! `--document`: the Markdown files in which the systems of a run state their guarantees.

use super::{CommandError, headings, session::RunSession};
use clap::Args;
use redis_conformance_base::argument;
use redis_conformance_plan::{
    config_file::Config,
    spec::{Coverage, Markdown},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

#[derive(Debug, Args)]
pub(super) struct DocumentFlags {
    /// The Markdown file that makes the system's promises.
    ///
    /// Reports point at its sections, and the HTML report shows it. Can be repeated.
    #[arg(long = "document", value_name = "FILE", help_heading = headings::REPORTS)]
    files: Vec<PathBuf>,
}

/// The Markdown documents, by the name of their system.
pub(super) type DocumentsBySystem = BTreeMap<String, Vec<Markdown>>;

impl DocumentFlags {
    /// Reads the documents of the systems among `names`. The flag replaces those of the config
    /// file.
    pub(super) fn read(
        &self,
        config: &Config,
        names: &[String],
    ) -> Result<DocumentsBySystem, CommandError> {
        let is_system = |name: &String| {
            config.systems.own.contains_key(name) || config.built_ins.find(name).is_some()
        };
        let mut files = config.systems.documents.clone();
        if let Some(name) = files.keys().find(|name| !is_system(name)) {
            return Err(CommandError::usage(format!(
                "systems.{name} in the config file is not built in; add `features` and `manifests`"
            )));
        }

        if !self.files.is_empty() {
            let systems: Vec<&String> = names.iter().filter(|name| is_system(name)).collect();
            let [name] = systems[..] else {
                return Err(CommandError::usage(
                    "--document needs exactly one system: `verify SYSTEM --document FILE`",
                ));
            };
            files.insert(name.clone(), self.files.clone());
        }

        let mut documents = DocumentsBySystem::new();
        for (name, paths) in files {
            if names.contains(&name) && !paths.is_empty() {
                documents.insert(name, read_files(&paths)?);
            }
        }
        Ok(documents)
    }

    /// Returns the `--document` arguments, for a command that repeats the run.
    pub(super) fn arguments(&self) -> impl Iterator<Item = String> {
        self.files.iter().flat_map(|file| ["--document".to_owned(), argument::from_path(file)])
    }
}

/// Reads each file once, in the order of the paths. `./a.md` and `a.md` are the same file.
fn read_files(paths: &[PathBuf]) -> Result<Vec<Markdown>, CommandError> {
    let paths: BTreeSet<PathBuf> =
        paths.iter().map(|path| path.strip_prefix(".").unwrap_or(path).to_owned()).collect();
    let documents: anyhow::Result<Vec<Markdown>> =
        paths.iter().map(|path| Markdown::read(path)).collect();
    documents.map_err(|error| CommandError::usage(format!("{error:#}")))
}

/// Matches the documents of each system with its guarantees. Systems without documents are left
/// out.
pub(super) fn coverage(session: &RunSession, mut documents: DocumentsBySystem) -> Vec<Coverage> {
    let systems = session.subjects.all.iter().map(|subject| &subject.system);
    systems
        .filter_map(|system| Some(Coverage::new(system, documents.remove(&system.name)?)))
        .collect()
}

/// Removes the secrets that the run knows of, because a document may quote a password from the
/// manifests.
pub(super) fn redact(session: &RunSession, coverage: &mut [Coverage]) {
    for document in coverage.iter_mut().flat_map(|coverage| &mut coverage.documents) {
        for section in &mut document.sections {
            section.heading = session.redactor().redact_source(&section.heading);
            section.body = session.redactor().redact_source(&section.body);
        }
        document.preamble = session.redactor().redact_source(&document.preamble);
    }
}
