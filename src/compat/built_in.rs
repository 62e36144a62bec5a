//! Released functions that use the built-in systems without being given them.

use redis_conformance_plan::mutants::Mutant;
use redis_conformance_scenario::{steps, steps::DocumentedStep};
use redis_conformance_systems::BUILT_INS;

// For such methods of lower crates, as `System::find`.
inventory::submit!(BUILT_INS);

/// Returns the mutants of all built-in systems, then those of the generic features.
pub fn mutants() -> impl Iterator<Item = &'static Mutant> {
    BUILT_INS.mutants()
}

/// Returns all steps, sorted by topic and then by `Given`, `When` and `Then`.
#[must_use]
pub fn phrases() -> Vec<DocumentedStep> {
    steps::documented_steps(BUILT_INS)
}
