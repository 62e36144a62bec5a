//! Leaves the whole report in the evidence folder, so that no detail needs a second run.

use super::{Extras, Run, Style, evidence::EvidenceError, html, inert, problem_list::WHOLE_REPORT, problems::Results, terminal};
use std::{
    fs,
    path::{Path, PathBuf},
};

const PAGE: &str = "report.html";

/// Writes the text and the page if the run has a problem, and returns their paths.
pub(crate) fn save_whole_report(run: &Run, extras: Extras<'_>, folder: &Path) -> Result<Vec<PathBuf>, EvidenceError> {
    if Results::of(&run.verdict).problems().is_empty() {
        return Ok(Vec::new());
    }

    let text = inert(&terminal::render(run, &Style::PLAIN, Extras { verbose: true, ..extras }));
    let mut paths = Vec::new();
    for (name, report) in [(WHOLE_REPORT, text), (PAGE, html::render(run, extras))] {
        let path = folder.join(name);
        fs::write(&path, report).map_err(|cause| EvidenceError::Lost { path: path.clone(), cause })?;
        paths.push(path);
    }
    Ok(paths)
}
