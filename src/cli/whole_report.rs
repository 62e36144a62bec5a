//! Saves the whole, unshortened report of a run that found a problem, and prints its paths. The
//! verdict has been printed by then, so a failure to save is only a warning.

use super::{output::print_error, selection_args::SelectionArgs};
use redis_conformance_evidence::{Clock, EvidenceContents, EvidenceError};
use redis_conformance_report::{WholeReport, nearby};
use std::{fs, path::Path};

/// Saves the report in the evidence folder of its run.
pub(super) fn save(report: &WholeReport, folder: &Path) {
    for (name, content) in report.files() {
        let path = folder.join(name);
        if let Err(cause) = fs::write(&path, content) {
            return warn(&EvidenceError::Lost { path, cause }.into());
        }
        print_error(&format!("report: {}", nearby(&path)));
    }
}

/// For `gate` and `fix`, which start any number of runs: their report gets a folder of its own.
pub(super) fn save_in_new_folder(report: &WholeReport, selection_args: &SelectionArgs) {
    // A command that started nothing writes nothing into the repository.
    if !selection_args.evidence.exists() {
        return;
    }

    match selection_args.open_evidence(EvidenceContents::ReportOnly, Clock::start()) {
        Ok((_, store)) => save(report, store.folder()),
        Err(error) => warn(&error),
    }
}

fn warn(error: &anyhow::Error) {
    print_error(&format!("warning: {error:#}"));
}
