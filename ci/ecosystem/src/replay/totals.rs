//! Counts the exit codes of `gate` by label, and compares the counts with the goals.

use super::Label;
use crate::program::WITH_REPORT;
use std::fmt;

/// The label and the exit code of each commit.
pub(super) struct Totals(pub(super) Vec<(Label, i32)>);

impl Totals {
    fn count(&self, label: Label, code: i32) -> usize {
        self.0.iter().filter(|one| **one == (label, code)).count()
    }

    /// The numbers of false passes, false blocks and errors.
    fn faults(&self) -> [usize; 3] {
        let errors = self.0.iter().filter(|(_, code)| !WITH_REPORT.contains(code)).count();
        [
            self.count(Label::Harmful, 0),
            self.count(Label::Harmless, 1) + self.count(Label::Unrelated, 1),
            errors,
        ]
    }

    pub(super) fn missed_goals(&self) -> Vec<&'static str> {
        let goals =
            self.faults().into_iter().zip(["no false pass", "no false block", "no error of gate"]);
        goals.filter(|(faults, _)| *faults > 0).map(|(_, goal)| goal).collect()
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "model-labelled  passed  blocked  not tested")?;
        for (name, label) in [
            ("harmful", Label::Harmful),
            ("harmless", Label::Harmless),
            ("unrelated", Label::Unrelated),
        ] {
            let [passed, blocked, untested] = WITH_REPORT.map(|code| self.count(label, code));
            writeln!(out, "{name:14}{passed:8}{blocked:9}{untested:12}")?;
        }
        let [passes, blocks, errors] = self.faults();
        writeln!(
            out,
            "commits: {}, false passes: {passes}, false blocks: {blocks}, errors: {errors}",
            self.0.len()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(Label::Harmful, 0, Some("no false pass"))]
    #[case(Label::Harmful, 1, None)]
    #[case(Label::Harmful, 3, Some("no error of gate"))]
    #[case(Label::Harmful, 4, None)]
    #[case(Label::Harmless, 0, None)]
    #[case(Label::Harmless, 1, Some("no false block"))]
    #[case(Label::Unrelated, 1, Some("no false block"))]
    #[case(Label::Unrelated, 124, Some("no error of gate"))]
    fn an_exit_code_is_judged_by_the_label(
        #[case] label: Label,
        #[case] code: i32,
        #[case] missed: Option<&str>,
    ) {
        assert_eq!(Totals(vec![(label, code)]).missed_goals(), Vec::from_iter(missed));
    }
}
