//! The caveats of a scenario that passed, and their wording in reports.
//!
//! A run records each way in which it differed from production as an [`Assumption`]. A
//! [`Qualifier`] is the form of an assumption that a report shows beside the check mark of the
//! scenario's guarantee.
//!
//! A *member* is one of the things that a step should check, such as a server or a panel of a
//! dashboard. It is *not asked* if the step could not check it.

use super::{Guarantee, Outcome, ScenarioResult, finding::GuaranteeGap};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect};
use serde::{Deserialize, Serialize};

/// A long list of members or containers is cut to this many names.
const MAX_NAMES: usize = 3;

/// One caveat of a scenario that passed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Qualifier {
    /// A step could not ask this member, such as `panel Hit rate`. The guarantee holds in part.
    /// `reason` is a whole sentence.
    NotAsked { member: String, reason: String },
    /// The run added this to the manifests, such as `password`.
    Added { what: String },
    /// The run took something out of this part of the manifests, such as `environment`.
    Changed { what: String },
    /// The run took out this container, which crashes.
    WithoutContainer { container: String },
    /// A copy of the manifests ran, in which the run had repaired a fault.
    RepairedCopy,
    /// The scenario limits the period whose writes may be lost, and the run did not wait for that
    /// whole period. `by` names what the limit was judged by instead, such as `the save rules`.
    Shortened { by: String },
    /// Any other assumption. `phrase` is the short text beside the guarantee, and `reason` is a
    /// whole sentence.
    Assumed { phrase: String, reason: String },
}

impl Qualifier {
    pub fn from_assumption(assumption: &Assumption) -> Self {
        let subject = assumption.subject.clone();
        let reason = assumption.text.clone();
        let covers_only_a_part = assumption.effect == VerdictEffect::Narrows;
        if covers_only_a_part {
            return Self::NotAsked { member: subject, reason };
        }

        // Some kinds have a variant of their own. The others become `Assumed`, with a short text.
        let phrase = match assumption.kind {
            AssumptionKind::Added => return Self::Added { what: subject },
            AssumptionKind::Caveat => subject,
            AssumptionKind::WithoutContainer => {
                return Self::WithoutContainer { container: subject };
            }
            AssumptionKind::RepairedCopy => return Self::RepairedCopy,
            AssumptionKind::Shortened => return Self::Shortened { by: subject },
            AssumptionKind::Removed => return Self::Changed { what: subject },
            AssumptionKind::Ignored => format!("ignoring {subject}"),
            AssumptionKind::MoreNodes => format!("on {subject}"),
            AssumptionKind::OwnProgram => format!("with a program in place of {subject}"),
            AssumptionKind::LostFiles => format!("with {subject} reset"),
            AssumptionKind::Interpreted
            | AssumptionKind::StandIn
            | AssumptionKind::OtherVersion
            | AssumptionKind::Invented
            | AssumptionKind::UnconfirmedVariant
            | AssumptionKind::NotAsked
            | AssumptionKind::Repeated => {
                format!("assuming {subject}")
            }
        };
        Self::Assumed { phrase, reason }
    }

    /// Returns a short description, such as `without the container stats`.
    pub fn summary(&self) -> String {
        // One qualifier gives exactly one description.
        short_descriptions([self]).concat()
    }
}

impl ScenarioResult {
    /// Adds caveats, each once. If a member was not asked, the guarantee holds only in part.
    pub fn add_qualifiers(&mut self, qualifiers: Vec<Qualifier>) {
        for qualifier in qualifiers {
            if !self.qualifiers.contains(&qualifier) {
                self.qualifiers.push(qualifier);
            }
        }
        if self.not_asked_reasons().next().is_some() {
            self.gap = Some(GuaranteeGap::InPart);
        }
    }

    /// Returns one sentence for each member that was not asked.
    pub fn not_asked_reasons(&self) -> impl Iterator<Item = &str> {
        self.qualifiers.iter().filter_map(|qualifier| match qualifier {
            Qualifier::NotAsked { reason, .. } => Some(reason.as_str()),
            _ => None,
        })
    }

    /// Returns one sentence for each assumption that its short description does not explain.
    pub fn assumption_reasons(&self) -> impl Iterator<Item = &str> {
        self.qualifiers.iter().filter_map(|qualifier| match qualifier {
            Qualifier::Assumed { reason, .. } => Some(reason.as_str()),
            _ => None,
        })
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
fn short_descriptions<'q>(qualifiers: impl IntoIterator<Item = &'q Qualifier>) -> Vec<String> {
    let mut altered_parts = Vec::new();
    let mut containers = Vec::new();
    let mut members = Vec::new();
    let mut settings = Vec::new();
    let mut other_phrases = Vec::new();
    let mut is_repaired = false;
    let mut has_changed_part = false;
    for qualifier in qualifiers {
        match qualifier {
            Qualifier::Added { what } => push_unique(&mut altered_parts, what),
            Qualifier::Changed { what } => {
                has_changed_part = true;
                push_unique(&mut altered_parts, what);
            }
            Qualifier::WithoutContainer { container } => push_unique(&mut containers, container),
            Qualifier::NotAsked { member, .. } => push_unique(&mut members, member),
            Qualifier::Shortened { by } => push_unique(&mut settings, by),
            Qualifier::Assumed { phrase, .. } => push_unique(&mut other_phrases, phrase),
            Qualifier::RepairedCopy => is_repaired = true,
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

fn push_unique<'q>(names: &mut Vec<&'q str>, name: &'q str) {
    if !names.contains(&name) {
        names.push(name);
    }
}

/// Joins names as `a, b and c` or `a, b, c and 2 more`. `None` if there are none.
fn join_names(names: &[&str]) -> Option<String> {
    // A single further name is shown, in place of "and 1 more".
    if names.len() > MAX_NAMES + 1 {
        return Some(format!(
            "{} and {} more",
            names[..MAX_NAMES].join(", "),
            names.len() - MAX_NAMES
        ));
    }
    let (last, others) = names.split_last()?;
    Some(if others.is_empty() {
        (*last).to_owned()
    } else {
        format!("{} and {last}", others.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Exit, Standing, Verdict};

    fn passed(qualifiers: Vec<Qualifier>) -> ScenarioResult {
        let mut scenario = ScenarioResult::sample("A-1", Outcome::Passed);
        scenario.add_qualifiers(qualifiers);
        scenario
    }

    #[test]
    fn changes_of_the_manifests_keep_the_tick_and_are_named_once() {
        let added = |what: &str| Qualifier::Added { what: what.into() };
        let without = || Qualifier::WithoutContainer { container: "stats".into() };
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
        let qualifiers = changes.map(|(kind, what)| {
            Qualifier::from_assumption(&Assumption::new(kind, VerdictEffect::Helps, what, ""))
        });
        assert_eq!(
            short_descriptions(&qualifiers),
            ["in a variant with the environment and password that the run changed"]
        );
    }

    #[test]
    fn a_member_that_was_not_asked_leaves_a_part_also_in_json_and_the_released_type() {
        let scenario = passed(
            ["a", "b", "c", "d", "e"]
                .map(|name| Qualifier::NotAsked { member: name.into(), reason: "why".into() })
                .into(),
        );
        let read: ScenarioResult =
            serde_json::from_value(serde_json::json!(scenario)).expect("a scenario");
        assert_eq!(read.qualifier_descriptions(), ["not asked: a, b, c and 2 more"]);
        let without_field = ScenarioResult::from_stored(ScenarioResult {
            qualifiers: Vec::new(),
            ..scenario.into_stored()
        });
        for scenario in [read, without_field] {
            let verdict = Verdict { scenarios: vec![scenario], ..Verdict::default() };
            assert_eq!(
                (verdict.guarantees()[0].standing, verdict.is_fully_tested()),
                (Standing::HoldsInPart, false)
            );
            assert_eq!(
                (verdict.exit(false).exit, verdict.exit(true).exit),
                (Exit::Conformant, Exit::Undecided)
            );
        }
    }
}
