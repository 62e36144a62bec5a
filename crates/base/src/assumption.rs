//! Records how a test run differs from production, and decides whether a verdict still counts.
//!
//! For example, a run may use another version of Redis, or generate a Secret that the files lack.
//! Each such difference is recorded as an [`Assumption`]. Its topic says which verdicts it
//! concerns, and its effect says what it does to them. [`check_against_assumptions`] applies that
//! to a pass or a failure: the report may have to name the difference, or the verdict becomes "not
//! tested".

use serde::{Deserialize, Serialize};

/// One difference between a run and production. The code that causes it makes the record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Assumption {
    pub kind: AssumptionKind,
    /// The thing that differs, in a few words: `password`.
    pub subject: String,
    /// A sentence without a full stop. If the difference can turn a verdict into "not tested", the
    /// sentence includes the remedy.
    pub text: String,
    pub effect: VerdictEffect,
    pub topic: VerdictTopic,
}

/// The cause of a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AssumptionKind {
    /// Programs of this machine ran in place of an image. They are called the image's stand-in.
    StandIn,
    /// The stand-in has a Redis whose version may not be that of the image.
    OtherVersion,
    /// A program that the user named under `images:` in the config file ran in place of an image.
    OwnProgram,
    /// The run generated an object that no file defines, or changed one to fit the cluster.
    Invented,
    /// A check has shown less than its wording claims. Here `subject` is not the thing that
    /// differs, but the note that the report prints beside the checked guarantee.
    Caveat,
    /// A field or a limit is not enforced.
    Ignored,
    /// A check can be read in two ways, and one was chosen.
    Interpreted,
    /// The run added an object or a setting, or changed a field.
    Added,
    /// The run left out an object or a field.
    Removed,
    /// A variant that the run derived from the manifests has not yet shown that it works.
    UnconfirmedVariant,
    /// The run went on without one of the containers.
    WithoutContainer,
    /// The run tested a repaired copy of the manifests.
    RepairedCopy,
    /// The run shortened a time that is longer in production.
    Shortened,
    /// The run used additional nodes.
    MoreNodes,
    /// A step left out one of the servers that it queries.
    NotAsked,
    /// A restart lost files that Docker keeps.
    LostFiles,
    /// The scenario ran a second time.
    Repeated,
}

/// The effect of a difference on a verdict about its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VerdictEffect {
    /// No verdict depends on the difference.
    None,
    /// The difference may have helped the run to pass. A pass counts, and the report names the
    /// difference.
    Helps,
    /// The run tested only a part of what was asked. A pass counts, and the report names the
    /// difference.
    Narrows,
    /// The difference may have caused a failure, so a failure becomes "not tested". A pass counts.
    Hinders,
    /// The difference may have caused either result, so both become "not tested".
    Decides,
}

/// An aspect of a run that a verdict can depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VerdictTopic {
    /// The difference concerns every verdict.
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
    /// The applications that use Redis.
    Applications,
    /// The version of Redis. It matters only to a step that checks an answer which depends on it.
    Version,
    /// A file that the run lacks. It matters only to a step whose command has failed.
    MissingFile,
}

impl Assumption {
    pub fn new(
        kind: AssumptionKind,
        effect: VerdictEffect,
        subject: impl Into<String>,
        text: impl Into<String>,
    ) -> Self {
        Self { kind, subject: subject.into(), text: text.into(), effect, topic: VerdictTopic::Any }
    }

    /// A difference that no verdict depends on.
    pub fn harmless(
        kind: AssumptionKind,
        subject: impl Into<String>,
        text: impl Into<String>,
    ) -> Self {
        Self::new(kind, VerdictEffect::None, subject, text)
    }

    /// A difference that can explain a failure.
    pub fn hindering(
        kind: AssumptionKind,
        subject: impl Into<String>,
        text: impl Into<String>,
    ) -> Self {
        Self::new(kind, VerdictEffect::Hinders, subject, text)
    }

    /// Weakens the record, because the difference is in an application and not in Redis. It then
    /// turns no verdict into "not tested". At most, the report names it beside a pass.
    pub fn in_application(self) -> Self {
        match (self.effect, self.topic) {
            // These cannot explain a pass. For example, an ignored CPU limit of an application does
            // not change what Redis does when it is full.
            (VerdictEffect::None | VerdictEffect::Hinders, _) | (_, VerdictTopic::Capacity) => {
                Self { effect: VerdictEffect::None, ..self }
            }
            // A kernel setting, such as an application's `sysctls`, keeps its topic.
            (_, VerdictTopic::Kernel) => Self { effect: VerdictEffect::Helps, ..self },
            // Any other difference matters only to verdicts that involve the applications.
            _ => Self { effect: VerdictEffect::Helps, topic: VerdictTopic::Applications, ..self },
        }
    }

    /// Whether this difference turns a failure on its topic into "not tested".
    pub fn explains_failure(&self) -> bool {
        check_against_assumptions(
            ProposedVerdict::Failure,
            &[self.topic],
            std::slice::from_ref(self),
        )
        .is_err()
    }

    /// Limits its effect to verdicts about this topic.
    pub fn about(self, topic: VerdictTopic) -> Self {
        Self { topic, ..self }
    }

    /// Records that a step did not query `member`, one of the servers. `why` completes a sentence
    /// that begins with the member's name.
    pub fn left_out(member: String, why: &str) -> Self {
        let text = format!("{member} {why}");
        Self::new(AssumptionKind::NotAsked, VerdictEffect::Narrows, member, text)
    }
}

/// A verdict before it is checked against the differences.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposedVerdict {
    Pass,
    Failure,
}

/// Checks a verdict against the records on its `topics`. Returns the records that the report must
/// name beside the verdict.
///
/// The error is the first record that turns the verdict into "not tested".
pub fn check_against_assumptions<'r>(
    verdict: ProposedVerdict,
    topics: &[VerdictTopic],
    records: &'r [Assumption],
) -> Result<Vec<&'r Assumption>, &'r Assumption> {
    let mut to_report = Vec::new();
    for record in records {
        let is_relevant = record.topic == VerdictTopic::Any || topics.contains(&record.topic);
        if !is_relevant {
            continue;
        }

        match (verdict, record.effect) {
            (_, VerdictEffect::Decides) | (ProposedVerdict::Failure, VerdictEffect::Hinders) => {
                return Err(record);
            }
            (ProposedVerdict::Pass, VerdictEffect::Helps | VerdictEffect::Narrows) => {
                to_report.push(record);
            }
            (_, VerdictEffect::None)
            | (ProposedVerdict::Pass, VerdictEffect::Hinders)
            | (ProposedVerdict::Failure, VerdictEffect::Helps | VerdictEffect::Narrows) => {}
        }
    }
    Ok(to_report)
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
