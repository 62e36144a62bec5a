//! The options of one `gate` command, and the config file that they lead to.

use redis_conformance_base::root::BaseFolder;
use redis_conformance_plan::{
    built_in::BuiltIns,
    config_file::{Config, FILE, ManifestArguments},
};
use redis_conformance_scenario::{
    problem::CommandError,
    run::RoomLimits,
    selection::{EventChoice, Selection, home::is_checkout},
};
use redis_conformance_target::IgnoredField;
use redis_conformance_verdicts::{Exit, survival::Event};
use std::path::{Path, PathBuf};

/// The command line of `gate`, and the callbacks that the command provides.
#[derive(Clone)]
pub struct GateRequest<'a> {
    /// The paths, systems and guarantees to test.
    pub selection: Selection,
    /// The config file, if it is not the default one.
    pub config: Option<PathBuf>,
    /// The systems whose guarantees come with this program.
    pub built_ins: BuiltIns,
    /// The values of `--event`: the disruptions to run. An empty list selects the default ones.
    pub events: &'a [EventChoice],
    /// The user's current folder.
    pub current_folder: &'a Path,
    /// The git revision to compare with.
    pub base: &'a str,
    /// Tests the staged files instead of `HEAD`.
    pub staged: bool,
    /// Ends at the first regression that is not accepted.
    pub fail_fast: bool,
    /// Fails on every bad result, even one that the base has too.
    pub strict: bool,
    /// Limits the jobs of all runs together.
    pub room: RoomLimits,
    /// Whether the runs can tell each other their jobs. If not, each run counts for one.
    pub runs_share_room: bool,
    /// Lets the change run its own programs on this machine.
    pub trust_change: bool,
    /// The environment variables that `--env` passes on to Compose files and shell steps.
    pub variables: &'a [String],
    /// Prints a progress message.
    pub progress: fn(&str),
    /// Fails if `verify` would refuse a config file although it can be read.
    pub check_config: fn(&Config) -> Result<(), CommandError>,
}

impl GateRequest<'_> {
    /// Whether the command line names this deployment or system.
    pub(super) fn names_set(&self, set_name: &str) -> bool {
        self.selection.names_given().iter().any(|name| name.trim_start_matches("./") == set_name)
    }

    /// Whether `--event` names only single events, and no group such as `default`.
    pub(super) fn names_single_events(&self) -> bool {
        !self.events.is_empty()
            && self.events.iter().all(|choice| matches!(choice, EventChoice::One(_)))
    }

    /// Returns the events that `--event` names one by one.
    pub(super) fn named_events(&self) -> Vec<Event> {
        let mut events = Event::ALL.to_vec();
        events.retain(|event| self.events.contains(&EventChoice::One(*event)));
        events
    }

    /// Returns the fields that the target does not carry out.
    pub(super) fn ignored_fields(&self) -> &'static [IgnoredField] {
        if self.selection.is_local { &IgnoredField::ALL } else { &[] }
    }

    /// Returns the path of the config file, which may not exist.
    pub(super) fn config_file(&self) -> &Path {
        self.config.as_deref().unwrap_or(Path::new(FILE))
    }

    /// Reads and checks the config file of the version at `root`.
    pub fn config(&self, root: &BaseFolder) -> Result<Config, CommandError> {
        let config = Config::find(self.config.as_deref(), root)
            .map_err(|error| CommandError { exit: Exit::Usage, error: error.into() })?;
        (self.check_config)(&config)?;

        let mut config = config.with_built_ins(self.built_ins).map_err(CommandError::usage)?;
        self.declare_built_ins(&mut config, root);
        Ok(config)
    }

    /// Adds each built-in system of the command line whose manifests are in the repository, as if
    /// the config file had it.
    fn declare_built_ins(&self, config: &mut Config, root: &BaseFolder) {
        for system in
            self.selection.names_given().iter().filter_map(|name| self.built_ins.find(name))
        {
            let manifests = if !self.selection.manifests.is_empty() {
                self.selection.manifests.clone()
            } else if is_checkout(root) {
                // The repository is that of this program, which has the built-in manifests.
                vec![system.manifests_folder().into()]
            } else {
                continue;
            };

            let source = ManifestArguments { manifests, ..ManifestArguments::default() };
            config.systems.sources.entry(system.name.into()).or_insert(source);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl<'a> GateRequest<'a> {
        /// A plain `gate` in the repository at `top`.
        pub(in crate::gate) fn sample(top: &'a Path) -> Self {
            let trust = redis_conformance_base::trust::Trust::inherited();
            Self {
                selection: Selection { names: Vec::new(), ..Selection::for_name("", trust) },
                config: None,
                built_ins: BuiltIns::default(),
                events: &[],
                current_folder: top,
                base: "main",
                staged: false,
                fail_fast: false,
                strict: false,
                room: RoomLimits::fixed(1),
                runs_share_room: false,
                trust_change: false,
                variables: &[],
                progress: |_| {},
                check_config: |_| Ok(()),
            }
        }
    }
}
