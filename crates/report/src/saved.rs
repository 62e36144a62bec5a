//! Renders the report with all details, as text and as HTML, for the evidence folder (where a run
//! leaves its logs). The user then needs no second run with `-v` to see a detail.

use super::{
    Extras, RunReport, Style,
    change::{self, Compared},
    fixed::{self, FixReport},
    html,
    problem_list::FULL_REPORT_FILE,
    problems::ProblemInputs,
    terminal,
};
use redis_conformance_base::output::Syntax;
use redis_conformance_verdicts::Exit;

const HTML_REPORT_FILE: &str = "report.html";

/// A report with all details. Each constructor returns `None` if there is no problem.
pub struct WholeReport {
    text: String,
    page: String,
}

impl WholeReport {
    pub fn for_verify(run: &RunReport, extras: Extras<'_>) -> Option<Self> {
        if ProblemInputs::new(&run.verdict).problems().is_empty() {
            return None;
        }

        let text = terminal::render(run, &Style::PLAIN, Extras { verbose: true, ..extras });
        Some(Self { text, page: html::render(run, extras) })
    }

    /// Builds the report of `gate`, which compares a base and a head version of the manifests.
    pub fn for_gate(compared: &Compared) -> Option<Self> {
        let ending = compared.changes.exit(compared.strict);
        let findings = change::numbered_findings(compared);
        if ending.exit == Exit::Conformant && findings.is_empty() {
            return None;
        }

        let text = change::whole_text(compared);
        let name = format!("{} compared with {}", compared.head, compared.base);
        let page =
            html::comparison(&name, &ending, !compared.changes.needs_review(), &findings, &text);
        Some(Self { text, page })
    }

    pub fn for_fix(fixed: &FixReport) -> Option<Self> {
        let passes = fixed.results.iter().all(|(_, ending)| ending.exit == Exit::Conformant);
        if passes && fixed.fixes.is_empty() && fixed.remaining_findings.is_empty() {
            return None;
        }

        let text = fixed::text(fixed, &Style::PLAIN);
        let [_before_fixes, (_, ending_after)] = &fixed.results;
        // The fixes were only tested in a copy of the manifests, so the page is never green.
        let is_green = false;
        let page = html::comparison(
            "Redis with the proposed fixes",
            ending_after,
            is_green,
            &fixed.remaining_findings,
            &text,
        );
        Some(Self { text, page })
    }

    /// Returns the name and the content of each file.
    pub fn files(&self) -> [(&'static str, String); 2] {
        [(FULL_REPORT_FILE, &self.text), (HTML_REPORT_FILE, &self.page)]
            .map(|(name, report)| (name, Syntax::Text.escape(report)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::{
        Ending, Verdict,
        finding::Severity,
        survival::{Event, Fate, Survival},
    };

    fn gate(new_warning: Option<&str>) -> Option<WholeReport> {
        let old = || {
            Survival::sample(Event::PodDeleted, Fate::Loses, None).with(
                "no-volume",
                Severity::Warning,
                "It has no volume.",
            )
        };
        let new = match new_warning {
            Some(text) => old().with("no-limit", Severity::Warning, text),
            None => old(),
        };
        let mut compared = Compared::default();
        compared.changes.add("k8s", &Verdict::of_events([old()]), &Verdict::of_events([new]));
        WholeReport::for_gate(&compared)
    }

    fn fix(before: Exit) -> Option<WholeReport> {
        let results = [before, Exit::Conformant]
            .map(|exit| (Verdict::default(), Ending { exit, reason: "it ran".into() }));
        let fixed = FixReport {
            fixes: Vec::new(),
            remaining_findings: Vec::new(),
            reasons_not_fixed: Vec::new(),
            diff: String::new(),
            results,
            written: Vec::new(),
        };
        WholeReport::for_fix(&fixed)
    }

    #[test]
    fn the_report_of_a_gate_has_the_findings_that_the_terminal_only_counts() {
        let WholeReport { text, page } = gate(Some("It has no <limit>.")).expect("a problem");
        for words in [
            "[1] warning[no-limit]",
            "As before the change\n\n[2] warning[no-volume]",
            "It has no volume.",
        ] {
            assert!(text.contains(words) && page.contains(words), "{words}: {text}\n{page}");
        }
        assert!(page.contains("It has no &lt;limit&gt;.") && !page.contains("<limit>"), "{page}");
    }

    #[test]
    fn a_gate_or_a_fix_without_a_problem_has_no_report() {
        assert!(gate(None).is_none());
        assert!(fix(Exit::Conformant).is_none());
    }

    #[test]
    fn the_page_of_a_fix_is_not_green() {
        let page = fix(Exit::Violated).expect("a problem").page;
        assert!(
            page.contains("<header class=\"warning\">") && page.contains("before: violated"),
            "{page}"
        );
    }
}
