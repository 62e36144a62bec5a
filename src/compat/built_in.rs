//! Released functions that use the built-in systems implicitly. The engine takes them as an
//! argument.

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

/// The mutants of all systems, then those of the generic features.
pub fn mutants() -> impl Iterator<Item = &'static Mutant> {
    BUILT_INS.mutants()
}

/// Returns all steps, sorted by topic and then by `Given`, `When` and `Then`.
#[must_use]
pub fn phrases() -> Vec<DocumentedStep> {
    steps::documented_steps(BUILT_INS)
}

impl System {
    /// A system that comes with the product, or any path with the generic features.
    ///
    /// `home` holds `features/` and `k8s/`; `manifests` replaces the system's own tree.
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
    pub fn supplied(system: System, with: Vec<PathBuf>) -> Arc<Self> {
        Self::configured(
            system,
            with,
            None,
            Config { built_ins: BUILT_INS, ..Config::default() },
            None,
            crate::manifest::LoadOptions::for_library(),
            crate::scenario::case::SubjectParts::default(),
        )
    }
}

impl Trial {
    /// The trials of every mutant that `selected` takes and whose guarantee one of the subjects
    /// has.
    #[must_use]
    pub fn of(subjects: &[Arc<Subject>], selected: impl Fn(&Mutant) -> bool) -> Vec<Self> {
        Self::among(BUILT_INS, subjects, selected)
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
    /// A measure that has this value from the beginning.
    #[must_use]
    pub fn at(pods: &[Labels], measure: Measure, value: f64) -> Self {
        Self::constant(BUILT_INS, pods, measure, value)
    }

    /// A course that starts healthy, after which a measure has this value.
    #[must_use]
    pub fn to(pods: &[Labels], measure: Measure, value: f64) -> Self {
        Self::changing(BUILT_INS, pods, measure, value)
    }

    /// A course that starts healthy, after which this trouble begins.
    #[must_use]
    pub fn into_trouble(pods: &[Labels], trouble: SimulatedFailure) -> Self {
        Self::failing(BUILT_INS, pods, trouble)
    }
}
