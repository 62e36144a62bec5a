//! Records how a run differs from production, and decides whether a verdict still counts.
//!
//! Each difference has a topic and an effect. [`check_against_assumptions`] checks a verdict
//! against the differences on its topics: they may have to be named in the report, or turn the
//! verdict into "not tested".

use serde::{Deserialize, Serialize};

/// One difference between a run and production. The code that causes it makes the record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Assumption {
    pub(crate) kind: AssumptionKind,
    /// The thing that differs, in a few words: `password`.
    pub(crate) subject: String,
    /// A sentence without a full stop. It includes the remedy if the record can void a verdict.
    pub(crate) text: String,
    pub(crate) effect: VerdictEffect,
    pub(crate) topic: VerdictTopic,
}

/// The cause of a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AssumptionKind {
    /// Programs of this machine ran in place of an image.
    StandIn,
    /// The stand-in has a Redis whose version may not be that of the image.
    OtherVersion,
    /// A program of `images:` ran in place of an image.
    OwnProgram,
    /// An object that no file holds was made, or one was changed to fit the cluster.
    Invented,
    /// A check has shown less than its words say. The subject is the text for the guarantee's
    /// line.
    Caveat,
    /// A field or a limit is not enforced.
    Ignored,
    /// A check can be read in two ways, and one was chosen.
    Interpreted,
    Added,
    Removed,
    /// A derived variant has not yet shown that it works.
    UnconfirmedVariant,
    WithoutContainer,
    RepairedCopy,
    Shortened,
    MoreNodes,
    NotAsked,
    /// A restart lost files that Docker keeps.
    LostFiles,
    Repeated,
}

/// The effect of a difference on a verdict about its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum VerdictEffect {
    None,
    /// A pass may depend on the difference, and the report says so.
    Helps,
    /// A pass covers only a part of the guarantee.
    Narrows,
    /// It can explain a failure.
    Hinders,
    /// Neither a pass nor a failure counts.
    Decides,
}

/// An aspect of a run that a verdict can depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum VerdictTopic {
    /// Every verdict has this topic.
    Any,
    /// Whether Redis starts.
    Start,
    /// The behaviour of Redis when it is asked to stop.
    Stop,
    /// Whether Redis saves when it stops.
    LastSave,
    /// Full memory, a full disk or a full data set.
    Capacity,
    /// The parameters of the kernel, and the limits of a process.
    Kernel,
    Applications,
    /// The present step checks an answer that depends on the version of Redis.
    Version,
    /// A command of the present step has failed, perhaps for lack of a file.
    MissingFile,
}

impl Assumption {
    pub(crate) fn new(
        kind: AssumptionKind,
        effect: VerdictEffect,
        subject: impl Into<String>,
        text: impl Into<String>,
    ) -> Self {
        Self { kind, subject: subject.into(), text: text.into(), effect, topic: VerdictTopic::Any }
    }

    /// A difference that no verdict depends on.
    pub(crate) fn harmless(
        kind: AssumptionKind,
        subject: impl Into<String>,
        text: impl Into<String>,
    ) -> Self {
        Self::new(kind, VerdictEffect::None, subject, text)
    }

    /// A difference that can explain a failure.
    pub(crate) fn hindering(
        kind: AssumptionKind,
        subject: impl Into<String>,
        text: impl Into<String>,
    ) -> Self {
        Self::new(kind, VerdictEffect::Hinders, subject, text)
    }

    /// The same difference in an application. It takes no verdict about Redis away, and a pass that
    /// uses applications names it.
    pub(crate) fn in_application(self) -> Self {
        match (self.effect, self.topic) {
            (VerdictEffect::None | VerdictEffect::Hinders, _) | (_, VerdictTopic::Capacity) => {
                Self { effect: VerdictEffect::None, ..self }
            }
            (_, VerdictTopic::Kernel) => Self { effect: VerdictEffect::Helps, ..self },
            _ => Self { effect: VerdictEffect::Helps, topic: VerdictTopic::Applications, ..self },
        }
    }

    /// Whether this difference voids a failure on its topic, so that it is not a violation.
    pub(crate) fn explains_failure(&self) -> bool {
        check_against_assumptions(
            ProposedVerdict::Failure,
            &[self.topic],
            std::slice::from_ref(self),
        )
        .is_err()
    }

    /// Limits its effect to verdicts about this topic.
    pub(crate) fn about(self, topic: VerdictTopic) -> Self {
        Self { topic, ..self }
    }

    /// A member that a step left out. `why` completes a sentence that begins with it.
    pub(crate) fn not_asked(member: String, why: &str) -> Self {
        let text = format!("{member} {why}");
        Self::new(AssumptionKind::NotAsked, VerdictEffect::Narrows, member, text)
    }
}

/// A verdict before it is checked against the differences.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProposedVerdict {
    Pass,
    Failure,
}

/// Checks a verdict against the records on its topics, and returns those that it must name.
///
/// The error is the first record that turns the verdict into "not tested".
pub(crate) fn check_against_assumptions<'r>(
    claim: ProposedVerdict,
    topics: &[VerdictTopic],
    records: &'r [Assumption],
) -> Result<Vec<&'r Assumption>, &'r Assumption> {
    let mut named = Vec::new();
    for record in records {
        let is_relevant = record.topic == VerdictTopic::Any || topics.contains(&record.topic);
        if !is_relevant {
            continue;
        }

        match (claim, record.effect) {
            (_, VerdictEffect::Decides) | (ProposedVerdict::Failure, VerdictEffect::Hinders) => {
                return Err(record);
            }
            (ProposedVerdict::Pass, VerdictEffect::Helps | VerdictEffect::Narrows) => {
                named.push(record);
            }
            (_, VerdictEffect::None)
            | (ProposedVerdict::Pass, VerdictEffect::Hinders)
            | (ProposedVerdict::Failure, VerdictEffect::Helps | VerdictEffect::Narrows) => {}
        }
    }
    Ok(named)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(VerdictEffect::None, Some(0), Some(0))]
    #[case(VerdictEffect::Helps, Some(1), Some(0))]
    #[case(VerdictEffect::Narrows, Some(1), Some(0))]
    #[case(VerdictEffect::Hinders, Some(0), None)]
    #[case(VerdictEffect::Decides, None, None)]
    fn a_record_affects_only_its_topic(
        #[case] effect: VerdictEffect,
        #[case] of_pass: Option<usize>,
        #[case] of_failure: Option<usize>,
    ) {
        let records =
            [Assumption::new(AssumptionKind::Ignored, effect, "a", "b").about(VerdictTopic::Stop)];
        for (claim, expected) in
            [(ProposedVerdict::Pass, of_pass), (ProposedVerdict::Failure, of_failure)]
        {
            assert_eq!(
                check_against_assumptions(claim, &[VerdictTopic::Stop], &records)
                    .ok()
                    .map(|named| named.len()),
                expected
            );
            assert_eq!(
                check_against_assumptions(claim, &[VerdictTopic::Start], &records),
                Ok(Vec::new())
            );
        }
    }
}
