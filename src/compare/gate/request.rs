//! What the user asked of `gate`.

use crate::{
    base::root::Root,
    config_file::{Config, FILE, Source},
    plan::built_in::BuiltIns,
    scenario::{
        problem::Problem,
        selection::{Choice, Selection, home::is_checkout},
    },
    verdicts::Exit,
};
use std::path::{Path, PathBuf};

pub(crate) struct Request<'a> {
    pub(crate) what: Selection,
    pub(crate) config: Option<PathBuf>,
    pub(crate) built_ins: BuiltIns,
    pub(crate) events: &'a [Choice],
    /// The user's current folder.
    pub(crate) here: &'a Path,
    pub(crate) base: &'a str,
    pub(crate) staged: bool,
    /// Ends at the first regression that is not accepted.
    pub(crate) fail_fast: bool,
    /// As `--jobs`, or its default.
    pub(crate) jobs: usize,
    pub(crate) trust_change: bool,
    pub(crate) variables: &'a [String],
    /// Shows progress.
    pub(crate) progress: fn(&str),
    /// Fails for a config file that can be read and that `verify` refuses.
    pub(crate) check_config: fn(&Config) -> Result<(), Problem>,
}

impl Request<'_> {
    /// Whether the command line has the name of this set.
    pub(super) fn names(&self, set: &str) -> bool {
        self.what.names_given().iter().any(|name| name.trim_start_matches("./") == set)
    }

    /// It may not exist.
    pub(super) fn config_file(&self) -> &Path {
        self.config.as_deref().unwrap_or(Path::new(FILE))
    }

    /// The config file of a version.
    pub(super) fn config(&self, root: &Root) -> Result<Config, Problem> {
        let config = Config::find(self.config.as_deref(), root)
            .map_err(|error| Problem { exit: Exit::Usage, error: error.into() })?;
        (self.check_config)(&config)?;
        let mut config = config.with_built_ins(self.built_ins).map_err(Problem::usage)?;
        self.declare_built_ins(&mut config, root);
        Ok(config)
    }

    /// Adds each built-in system of the command line whose manifests are in the repository, as if
    /// the config file had it.
    fn declare_built_ins(&self, config: &mut Config, root: &Root) {
        for system in self.what.names_given().iter().filter_map(|name| self.built_ins.find(name)) {
            let manifests = if !self.what.manifests.is_empty() {
                self.what.manifests.clone()
            } else if is_checkout(root) {
                vec![system.manifests().into()]
            } else {
                continue;
            };
            config
                .systems
                .sources
                .entry(system.name.into())
                .or_insert(Source { manifests, ..Source::default() });
        }
    }
}
