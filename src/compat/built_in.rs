//! Keeps released functions of the library working that use the built-in systems implicitly. The
//! current functions take them as an argument, so each function here only passes `BUILT_INS` on.
//!
//! A system is a set of manifests with the guarantees that they should keep, and the built-in ones
//! ship with this tool. A mutant is a deliberate mistake in the manifests, which a guarantee should
//! notice.

use crate::{
    base::root::BaseFolder,
    config_file::Config,
    plan::{
        mutants::Mutant,
        spec::{System, SystemError},
    },
    scenario::{
        case::Subject,
        monitoring::{AlertSimulation, Labels, Measure, SimulatedFailure},
        run::Trial,
        steps::{self, DocumentedStep},
    },
    systems::BUILT_INS,
    targets::image::Programs,
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Returns the mutants of all built-in systems, then those of the generic features.
pub fn mutants() -> impl Iterator<Item = &'static Mutant> {
    BUILT_INS.mutants()
}

/// Returns all steps, sorted by topic and then by `Given`, `When` and `Then`.
#[must_use]
pub fn phrases() -> Vec<DocumentedStep> {
    steps::documented_steps(BUILT_INS)
}

impl System {
    /// Finds the built-in system `name`. Any other name is a path of manifests, which gets the
    /// generic features.
    ///
    /// The folder `home` holds `features/` and `k8s/`. `manifests` replaces the system's own
    /// manifests.
    ///
    /// # Errors
    /// [`SystemError`] when there is no such system or path, or its features cannot be read.
    pub fn find(name: &str, home: &Path, manifests: Option<&Path>) -> Result<Self, SystemError> {
        Self::resolve(BUILT_INS, name, home, manifests, BaseFolder::CURRENT)
    }
}

impl Subject {
    /// Creates a subject for a system. Its manifests are not rendered yet.
    #[must_use]
    pub fn new(system: System) -> Arc<Self> {
        Self::supplied(system, Vec::new())
    }

    /// Like [`Self::new`], with further manifests for objects that the system's own lack.
    #[must_use]
    pub fn supplied(system: System, extra_manifests: Vec<PathBuf>) -> Arc<Self> {
        Self::configured(
            system,
            extra_manifests,
            None,
            Config { built_ins: BUILT_INS, ..Config::default() },
            None,
            crate::manifest::LoadOptions::for_library(),
            crate::scenario::case::SubjectParts::default(),
        )
    }
}

impl Trial {
    /// Returns a trial for every mutant that `selected` accepts and whose guarantee one of the
    /// subjects has.
    #[must_use]
    pub fn of(subjects: &[Arc<Subject>], selected: impl Fn(&Mutant) -> bool) -> Vec<Self> {
        Self::for_selected_mutants(BUILT_INS, subjects, selected)
    }
}

impl Programs {
    /// Looks for Redis servers and their companions and asks for their versions; blocks for some
    /// milliseconds.
    #[must_use]
    pub fn find() -> Self {
        Self::configured(&BTreeMap::new())
    }

    /// Like [`Self::find`], but `images` (image → program, from a config file) takes precedence.
    #[must_use]
    pub fn configured(images: &BTreeMap<String, PathBuf>) -> Self {
        Self::new(BUILT_INS, images)
    }
}

impl AlertSimulation {
    /// Simulates a measure that has this value from the beginning.
    #[must_use]
    pub fn at(pods: &[Labels], measure: Measure, value: f64) -> Self {
        Self::constant(BUILT_INS, pods, measure, value)
    }

    /// Simulates pods that start healthy, after which a measure has this value.
    #[must_use]
    pub fn to(pods: &[Labels], measure: Measure, value: f64) -> Self {
        Self::changing(BUILT_INS, pods, measure, value)
    }

    /// Simulates pods that start healthy, after which this failure begins.
    #[must_use]
    pub fn into_trouble(pods: &[Labels], trouble: SimulatedFailure) -> Self {
        Self::failing(BUILT_INS, pods, trouble)
    }
}
