//! Reads and writes a scenario's result in version 1 of the JSON schema.
//!
//! A result may have a *gap*: the reason why the scenario did not try its whole guarantee. The
//! schema has no field for the gap, so it is stored as an extra finding.
//!
//! `ScenarioResult` has `#[serde(remote = "Self")]`. Its derived code is therefore in the inherent
//! functions `Self::serialize` and `Self::deserialize`, which the trait methods here call.

use super::{
    BLOCKED_PREFIX, Outcome, ScenarioResult,
    finding::{Finding, GuaranteeGap},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

impl ScenarioResult {
    /// Moves the gap into the findings.
    pub(crate) fn into_stored(mut self) -> Self {
        if let Some(gap) = self.gap.take() {
            let text = if gap == GuaranteeGap::InPart {
                Vec::from_iter(self.not_asked_reasons()).join("; ")
            } else {
                self.first_line_of_reason().to_owned()
            };
            let finding =
                Finding::not_tested(self.guarantee.clone(), text, self.manifests.first().cloned());
            self.findings.push(Finding { gap: Some(gap), ..finding });
        }
        self
    }

    /// Takes the gap out of the findings.
    pub(crate) fn from_stored(mut stored: Self) -> Self {
        stored.gap = stored
            .findings
            .extract_if(.., |finding| finding.gap.is_some())
            .filter_map(|finding| finding.gap)
            .last();
        stored
    }
}

impl Serialize for ScenarioResult {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(&self.clone().into_stored(), serializer)
    }
}

impl<'de> Deserialize<'de> for ScenarioResult {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::deserialize(deserializer).map(Self::from_stored)
    }
}

/// Reads the scenarios of a stored run. The oldest files have no gap: they mark a blocked scenario
/// (one that failed because of an unrelated fault) only by the prefix of its message.
pub(super) fn scenarios<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<ScenarioResult>, D::Error> {
    let mut scenarios = Vec::<ScenarioResult>::deserialize(deserializer)?;
    for scenario in &mut scenarios {
        if let Outcome::Failed { message, .. } = &scenario.outcome
            && message.starts_with(BLOCKED_PREFIX)
        {
            scenario.gap = Some(GuaranteeGap::Blocked);
        }
    }
    Ok(scenarios)
}

/// Remarks are stored as their texts.
pub(super) mod remarks {
    use redis_conformance_manifest::Remark;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(remarks: &[Remark], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(remarks.iter().map(|remark| &remark.text))
    }

    pub(crate) fn deserialize<'d, D: Deserializer<'d>>(from: D) -> Result<Vec<Remark>, D::Error> {
        Ok(Vec::<String>::deserialize(from)?.into_iter().map(Remark::from).collect())
    }
}
