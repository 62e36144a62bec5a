//! The caveats of a scenario that passed, and their wording in reports.
//!
//! A run records each way in which it differed from production as an [`Assumption`]. A *qualifier*
//! is an assumption that limits a pass. A report shows it beside the check mark of the scenario's
//! guarantee.
//!
//! A *member* is one of the things that a step should check, such as a server or a panel of a
//! dashboard. It is *not asked* if the step could not check it.

use super::{Guarantee, Outcome, ScenarioResult, finding::GuaranteeGap};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect};

/// A long list of members or containers is cut to this many names.
const MAX_NAMES: usize = 3;

/// Returns the short description of one qualifier, such as `without the container stats`.
pub fn summary(qualifier: &Assumption) -> String {
    // One qualifier gives exactly one description.
    short_descriptions([qualifier]).concat()
}

/// Whether the qualifier is a member that was not asked. Its guarantee holds in part.
pub fn is_not_asked(qualifier: &Assumption) -> bool {
    qualifier.effect == VerdictEffect::Narrows
}

/// Returns the phrase of a qualifier that is described by itself. `None` for the kinds whose
/// qualifiers share one description.
fn own_phrase(qualifier: &Assumption) -> Option<String> {
    let subject = &qualifier.subject;
    match qualifier.kind {
        _ if is_not_asked(qualifier) => None,
        AssumptionKind::Added
        | AssumptionKind::Removed
        | AssumptionKind::WithoutContainer
        | AssumptionKind::RepairedCopy
        | AssumptionKind::Shortened => None,
        AssumptionKind::Caveat => Some(subject.clone()),
        AssumptionKind::Ignored => Some(format!("ignoring {subject}")),
        AssumptionKind::MoreNodes => Some(format!("on {subject}")),
        AssumptionKind::OwnProgram => Some(format!("with a program in place of {subject}")),
        AssumptionKind::LostFiles => Some(format!("with {subject} reset")),
        AssumptionKind::Interpreted
        | AssumptionKind::StandIn
        | AssumptionKind::OtherVersion
        | AssumptionKind::Invented
        | AssumptionKind::UnconfirmedVariant
        | AssumptionKind::NotAsked
        | AssumptionKind::Repeated => Some(format!("assuming {subject}")),
    }
}

impl ScenarioResult {
    /// Adds qualifiers, unless they read as earlier ones do. If a member was not asked, the
    /// guarantee holds only in part.
    pub fn add_qualifiers(&mut self, qualifiers: Vec<Assumption>) {
        for new in qualifiers {
            let reads_alike =
                |known: &Assumption| known.text == new.text && summary(known) == summary(&new);
            if !self.qualifiers.iter().any(reads_alike) {
                self.qualifiers.push(new);
            }
        }
        if self.qualifiers.iter().any(is_not_asked) {
            self.gap = Some(GuaranteeGap::InPart);
        }
    }

    /// Returns one sentence for each member that was not asked.
    pub fn not_asked_reasons(&self) -> impl Iterator<Item = &str> {
        self.qualifiers.iter().filter(|it| is_not_asked(it)).map(|it| it.text.as_str())
    }

    /// Returns one sentence for each assumption that its short description does not explain.
    pub fn assumption_reasons(&self) -> impl Iterator<Item = &str> {
        self.qualifiers.iter().filter(|it| own_phrase(it).is_some()).map(|it| it.text.as_str())
    }

    /// Returns the short descriptions of the scenario's caveats.
    pub fn qualifier_descriptions(&self) -> Vec<String> {
        short_descriptions(&self.qualifiers)
    }
}

impl Guarantee<'_> {
    /// Returns the short descriptions of the caveats of the guarantee's passed scenarios, such as
    /// `without the container stats`. Empty if there are no caveats.
    pub fn qualifier_descriptions(&self) -> Vec<String> {
        let passed = self.scenarios.iter().filter(|scenario| scenario.outcome == Outcome::Passed);
        short_descriptions(passed.flat_map(|scenario| &scenario.qualifiers))
    }
}

/// Returns one short description for each kind of qualifier. It names the subjects of all
/// qualifiers of that kind.
fn short_descriptions<'q>(qualifiers: impl IntoIterator<Item = &'q Assumption>) -> Vec<String> {
    let mut altered_parts = Vec::new();
    let mut containers = Vec::new();
    let mut members = Vec::new();
    let mut settings = Vec::new();
    let mut other_phrases = Vec::new();
    let mut is_repaired = false;
    let mut has_changed_part = false;
    for qualifier in qualifiers {
        let subject = qualifier.subject.clone();
        match qualifier.kind {
            _ if is_not_asked(qualifier) => push_unique(&mut members, subject),
            AssumptionKind::Added => push_unique(&mut altered_parts, subject),
            AssumptionKind::Removed => {
                has_changed_part = true;
                push_unique(&mut altered_parts, subject);
            }
            AssumptionKind::WithoutContainer => push_unique(&mut containers, subject),
            AssumptionKind::Shortened => push_unique(&mut settings, subject),
            AssumptionKind::RepairedCopy => is_repaired = true,
            _ => push_unique(&mut other_phrases, own_phrase(qualifier).unwrap_or(subject)),
        }
    }

    // Added and changed parts share one description, which says "changed" if any part was.
    let verb = if has_changed_part { "changed" } else { "added" };
    let plural = if containers.len() > 1 { "s" } else { "" };
    let phrases = [
        is_repaired.then(|| "on a repaired copy".to_owned()),
        join_names(&altered_parts).map(|altered_parts| {
            format!("in a variant with the {altered_parts} that the run {verb}")
        }),
        join_names(&containers)
            .map(|containers| format!("without the container{plural} {containers}")),
        join_names(&settings).map(|by| format!("judged by {by} and a shortened run")),
        join_names(&other_phrases),
        join_names(&members).map(|members| format!("not asked: {members}")),
    ];
    phrases.into_iter().flatten().collect()
}

fn push_unique(names: &mut Vec<String>, name: String) {
    if !names.contains(&name) {
        names.push(name);
    }
}

/// Joins names as `a, b and c` or `a, b, c and 2 more`. `None` if there are none.
fn join_names(names: &[String]) -> Option<String> {
    // A single further name is shown, in place of "and 1 more".
    if names.len() > MAX_NAMES + 1 {
        return Some(format!(
            "{} and {} more",
            names[..MAX_NAMES].join(", "),
            names.len() - MAX_NAMES
        ));
    }
    let (last, others) = names.split_last()?;
    Some(if others.is_empty() { last.clone() } else { format!("{} and {last}", others.join(", ")) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Exit, Standing, Verdict};

    fn passed(qualifiers: Vec<Assumption>) -> ScenarioResult {
        let mut scenario = ScenarioResult::sample("A-1", Outcome::Passed);
        scenario.add_qualifiers(qualifiers);
        scenario
    }

    #[test]
    fn changes_of_the_manifests_keep_the_tick_and_are_named_once() {
        let added = |what: &str| Assumption::harmless(AssumptionKind::Added, what, "");
        let without = || Assumption::harmless(AssumptionKind::WithoutContainer, "stats", "");
        let scenarios = vec![
            passed(vec![added("password"), without()]),
            passed(vec![added("TLS"), added("policy"), without()]),
        ];
        let verdict = Verdict { scenarios, ..Verdict::default() };
        let guarantee = &verdict.guarantees()[0];
        assert_eq!(guarantee.standing, Standing::Holds);
        assert_eq!(
            guarantee.qualifier_descriptions(),
            [
                "in a variant with the password, TLS and policy that the run added",
                "without the container stats"
            ]
        );
    }

    #[test]
    fn additions_and_removals_share_one_phrase() {
        let changes = [
            (AssumptionKind::Removed, "environment"),
            (AssumptionKind::Added, "environment"),
            (AssumptionKind::Added, "password"),
        ];
        let qualifiers =
            changes.map(|(kind, what)| Assumption::new(kind, VerdictEffect::Helps, what, ""));
        assert_eq!(
            short_descriptions(&qualifiers),
            ["in a variant with the environment and password that the run changed"]
        );
    }

    #[test]
    fn a_member_that_was_not_asked_leaves_a_part_also_in_a_message() {
        let members = ["a", "b", "c", "d", "e"];
        let scenario = passed(members.map(|name| Assumption::left_out(name.into(), "why")).into());
        let read: ScenarioResult =
            serde_json::from_value(serde_json::json!(scenario)).expect("a scenario");
        assert_eq!(read.qualifier_descriptions(), ["not asked: a, b, c and 2 more"]);

        let verdict = Verdict { scenarios: vec![read], ..Verdict::default() };
        assert_eq!(
            (verdict.guarantees()[0].standing, verdict.is_fully_tested()),
            (Standing::HoldsInPart, false)
        );
        assert_eq!(verdict.exit(false).exit, Exit::Undecided);
    }
}
