//! Prints, before `verify` starts anything, what follows from the manifests alone: the faults
//! that the run is likely to find, and the obstacles that keep a part from being tested.

use crate::cli::output::print_error;
use redis_conformance_images::{Programs, is_without_registries};
use redis_conformance_scenario::{case::Subject, run::forecast};

/// The most predictions that are printed for one subject.
const MAX_PREDICTIONS: usize = 5;

/// Prints the first few predicted faults to standard error, and the number of the others.
pub(super) async fn print_predictions(subject: &Subject) {
    let faults = forecast::predicted_faults(subject).await;
    for fault in faults.iter().take(MAX_PREDICTIONS) {
        print_error(&format!("predicted: {fault}"));
    }
    if faults.len() > MAX_PREDICTIONS {
        print_error(&format!(
            "predicted: {} more, which `check` shows",
            faults.len() - MAX_PREDICTIONS
        ));
    }
}

/// Prints to standard error what cannot be tested. `is_local` is set for the targets `local` and
/// `docker`.
pub(super) async fn print_obstacles(subject: &Subject, is_local: bool) {
    // Without registries no image is pulled, and only programs of this machine can stand in for
    // one.
    let has_only_stand_ins = is_local && is_without_registries();
    let stand_ins =
        has_only_stand_ins.then(|| Programs::new(subject.config.built_ins, &subject.config.images));
    for obstacle in forecast::obstacles(subject, stand_ins.as_ref()).await {
        print_error(&format!("cannot be tested: {obstacle}"));
    }
}
