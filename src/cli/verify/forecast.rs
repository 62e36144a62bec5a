//! Prints predicted faults and obstacles to standard error before a run starts.

use crate::{
    cli::output::print_error,
    scenario::{case::Subject, run::forecast},
    targets::image::{Programs, is_without_registries},
};

/// The most predictions that are printed for one subject.
const MAX_PREDICTIONS: usize = 5;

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

pub(super) async fn print_obstacles(subject: &Subject, is_local: bool) {
    let has_only_stand_ins = is_local && is_without_registries();
    let stand_ins =
        has_only_stand_ins.then(|| Programs::new(subject.config.built_ins, &subject.config.images));
    for obstacle in forecast::obstacles(subject, stand_ins.as_ref()).await {
        print_error(&format!("cannot be tested: {obstacle}"));
    }
}
