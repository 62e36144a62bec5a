//! `--document`: the Markdown files in which the systems of a run make their promises.

use super::{Problem, headings, session::Session};
use crate::{
    config_file::Config,
    plan::spec::{Coverage, Markdown},
};
use clap::Args;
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

/// By the name of their system.
pub(super) type Documents = BTreeMap<String, Vec<Markdown>>;

impl DocumentFlags {
    /// Reads the documents of the systems among `names`. The flag replaces those of the config
    /// file.
    pub(super) fn read(&self, config: &Config, names: &[String]) -> Result<Documents, Problem> {
        let is_system = |name: &String| {
            config.systems.own.contains_key(name) || config.built_ins.find(name).is_some()
        };
        let mut files = config.systems.documents.clone();
        if let Some(name) = files.keys().find(|name| !is_system(name)) {
            return Err(Problem::usage(format!(
                "systems.{name} in the config file is not built in; add `features` and `manifests`"
            )));
        }
        if !self.files.is_empty() {
            let [name] = names.iter().filter(|name| is_system(name)).collect::<Vec<_>>()[..] else {
                return Err(Problem::usage(
                    "--document needs exactly one system: `verify SYSTEM --document FILE`",
                ));
            };
            files.insert(name.clone(), self.files.clone());
        }
        let read = |(name, paths): (String, Vec<PathBuf>)| {
            let paths: BTreeSet<PathBuf> = paths
                .iter()
                .map(|path| path.strip_prefix(".").unwrap_or(path).to_owned())
                .collect();
            let documents: anyhow::Result<_> =
                paths.iter().map(|path| Markdown::read(path)).collect();
            Ok((name, documents.map_err(|error| Problem::usage(format!("{error:#}")))?))
        };
        files
            .into_iter()
            .filter(|(name, paths)| names.contains(name) && !paths.is_empty())
            .map(read)
            .collect()
    }

    /// The arguments that name them again.
    pub(super) fn arguments(&self) -> impl Iterator<Item = String> {
        self.files.iter().flat_map(|file| ["--document".to_owned(), file.display().to_string()])
    }
}

pub(super) fn coverage(session: &Session, mut documents: Documents) -> Vec<Coverage> {
    let systems = session.subjects.all.iter().map(|subject| &subject.system);
    systems
        .filter_map(|system| Some(Coverage::of(system, documents.remove(&system.name)?)))
        .collect()
}

/// Removes the secrets that the run has met: a document may quote a password of the manifests.
pub(super) fn redact(session: &Session, coverage: &mut [Coverage]) {
    for document in coverage.iter_mut().flat_map(|coverage| &mut coverage.documents) {
        let of_sections = document
            .sections
            .iter_mut()
            .flat_map(|section| [&mut section.heading, &mut section.body]);
        of_sections
            .chain([&mut document.preamble])
            .for_each(|text| *text = session.redactor().source(text));
    }
}
