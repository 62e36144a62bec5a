//! Counts the findings by label, and compares the counts with the goals.

use crate::{
    program::WITH_REPORT,
    snapshot::{Entry, Label, Row, Severity},
};
use std::fmt;

#[derive(Default)]
pub(crate) struct Totals {
    repositories: usize,
    crashes: usize,
    findings: Vec<(Severity, Label)>,
}

impl Totals {
    pub(crate) fn of(rows: &[Row]) -> Self {
        let mut totals = Self::default();
        for row in rows {
            match row.entry {
                Entry::Exit(code) => {
                    totals.repositories += 1;
                    totals.crashes += usize::from(!WITH_REPORT.contains(&code));
                }
                Entry::Finding { severity, .. } => totals.findings.push((severity, row.label)),
            }
        }
        totals
    }

    fn count(&self, counts: impl Fn(Severity, Label) -> bool) -> usize {
        self.findings.iter().filter(|(severity, label)| counts(*severity, *label)).count()
    }

    /// How many errors and warnings are noise, and how many there are.
    fn noise(&self) -> (usize, usize) {
        let noise =
            self.count(|severity, label| severity != Severity::Untested && label == Label::Noise);
        (noise, self.count(|severity, _| severity != Severity::Untested))
    }

    pub(crate) fn missed_goals(&self) -> Vec<&'static str> {
        let (noise, all) = self.noise();
        let goals = [
            (self.crashes == 0, "no crash"),
            (self.count(|_, label| label == Label::False) == 0, "no false finding"),
            (noise * 5 <= all, "at most a fifth of errors and warnings are noise"),
            (
                self.count(|_, label| label == Label::Unlabelled) == 0,
                "every finding has a label in snapshot.tsv",
            ),
        ];
        goals.into_iter().filter(|(is_met, _)| !is_met).map(|(_, goal)| goal).collect()
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "model-labelled  useful  noise  false  unlabelled")?;
        for (name, row) in [
            ("errors", Severity::Error),
            ("warnings", Severity::Warning),
            ("not tested", Severity::Untested),
        ] {
            let [useful, noise, wrong, unlabelled] =
                [Label::Useful, Label::Noise, Label::False, Label::Unlabelled]
                    .map(|column| self.count(|severity, label| severity == row && label == column));
            writeln!(out, "{name:14}{useful:8}{noise:7}{wrong:7}{unlabelled:12}")?;
        }
        let (noise, all) = self.noise();
        writeln!(
            out,
            "repositories: {}, crashes: {}, noise: {noise} of {all} errors and warnings",
            self.repositories, self.crashes
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::tests::rows;

    #[rstest::rstest]
    #[case("a exit 4", None)]
    #[case("a untested x f:1 noise why", None)]
    #[case("a exit 70", Some("no crash"))]
    #[case("a untested x f:1 false why", Some("no false finding"))]
    #[case("a error x f:1 noise why", Some("at most a fifth of errors and warnings are noise"))]
    #[case("a warning x f:1 unlabelled", Some("every finding has a label in snapshot.tsv"))]
    fn one_more_row_may_miss_a_goal(#[case] row: &str, #[case] missed: Option<&str>) {
        let useful = "a warning x f:1 useful why";
        let totals =
            Totals::of(&rows(&[useful, useful, useful, useful, "a warning x f:1 noise why", row]));
        assert_eq!(totals.missed_goals(), Vec::from_iter(missed));
    }
}
