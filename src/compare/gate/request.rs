//! What the user asked of `gate`.

use crate::{
    base::root::Root,
    config_file::{Config, FILE},
    plan::built_in::BuiltIns,
    scenario::{
        problem::Problem,
        selection::{Choice, Selection},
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
        let config = Config::find(self.config.as_deref(), root).map_err(|error| Problem { exit: Exit::Usage, error: error.into() })?;
        (self.check_config)(&config)?;
        config.with_built_ins(self.built_ins).map_err(Problem::usage)
    }
}
