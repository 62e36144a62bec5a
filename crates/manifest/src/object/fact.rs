//! Records how a fact about a deployment is known: observed, written in the files, inferred or
//! assumed.
//!
//! A finding rests on facts. The least certain of them limits the finding's severity.

use redis_conformance_base::assumption::{Assumption, AssumptionKind};

/// How a fact is known. The variants are ordered from the most certain to the least certain.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FactSource {
    /// Seen in a run of the real image, or seen in a way that a local substitute for the image
    /// cannot have caused.
    Observed,
    /// Written in the files. If the fact relates two things, both of them are written there.
    #[default]
    Written,
    /// Inferred from a name, a convention or an absence. The text completes "This assumes that …".
    Inferred(String),
    /// Possibly caused by a difference between a test run and production. `record` describes the
    /// difference, and `remedy` is a full sentence of advice.
    Assumed { record: Box<Assumption>, remedy: String },
}

impl FactSource {
    pub fn assumed(record: Assumption, remedy: impl Into<String>) -> Self {
        Self::Assumed { record: Box::new(record), remedy: remedy.into() }
    }

    /// Returns the source for a fact that depends on a network plugin's own policy. No run
    /// enforces such a policy.
    pub fn left_to_plugin(policy: &str, remedy: &str) -> Self {
        let reason = "only its network plugin enforces that policy";
        // A hindering assumption is one that can explain a failure.
        Self::assumed(Assumption::hindering(AssumptionKind::Ignored, policy, reason), remedy)
    }

    pub fn inferred(assumption: impl Into<String>) -> Self {
        Self::Inferred(assumption.into())
    }

    /// Returns `Written` if the files show the fact, and otherwise `Inferred` with this assumption.
    pub fn written_if(is_written: bool, assumption: impl Into<String>) -> Self {
        if is_written { Self::Written } else { Self::inferred(assumption) }
    }
}
