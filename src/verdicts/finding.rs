//! A finding: one cause, with its evidence, the line to edit and the fix.

pub use crate::survival::Severity;
use crate::{
    base::assumption::Assumption,
    manifest::{ObjectKey, Place},
    survival::Event,
};
use serde::{Deserialize, Serialize};

/// Begins the last sentence of a finding that rests on a guess.
pub(crate) const ASSUMES: &str = " This assumes that ";

/// One cause, reported once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// The rule's id, stable across releases: `sentinel-quorum-unreachable`.
    pub id: String,
    /// How much it matters.
    pub severity: Severity,
    /// Whether a run proved it.
    pub basis: Basis,
    /// The title of its rule, or the one that its step states. [`Finding::title`] has one for every
    /// finding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) title: Option<String>,
    /// A description of the problem and its cause.
    pub text: String,
    /// The line to edit; `None` if no line is responsible.
    #[serde(flatten)]
    pub place: Option<Place>,
    /// The affected object, without anything that changes between runs: `StatefulSet shop/redis`.
    /// Together with the id, it identifies the finding.
    #[serde(default)]
    pub subject: String,
    /// The events that showed it; empty if it does not depend on one.
    #[serde(default)]
    pub events: Vec<Event>,
    /// Log lines, replies and roles that prove it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evidence: Vec<String>,
    /// The suggested fix, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fix: Option<Fix>,
    /// The first Helm value that its fix changes: `master.persistence.enabled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values_key: Option<String>,
    /// The user's reason for accepting it. An accepted finding is a warning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted: Option<String>,
    /// It is true of most Redis, or does not matter for this one. Reports count it and do not show
    /// it.
    #[serde(default, rename = "hint", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_hint: bool,
    /// The manifests do not work if its assumptions hold. Without assumptions it is an error.
    #[serde(skip)]
    pub(crate) is_failure: bool,
    /// In `gate`, it blocks guarantees. In JSON, such an entry also holds the gap of a scenario.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) gap: Option<GuaranteeGap>,
    /// Where the document states the guarantee, if the finding is a guarantee's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) citation: Option<Box<crate::plan::spec::Citation>>,
    /// It is a build error, and all other results are from a copy with its fix.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) repaired_in_copy: bool,
    /// The line to edit, without secrets, if the finding is a guarantee's.
    #[serde(skip)]
    pub(crate) excerpt: Option<String>,
    /// The container or the template, if the line to edit is in a config file or in values.
    /// `accept` may name their files too.
    #[serde(skip)]
    pub(crate) related: Vec<Place>,
    /// The assumptions that it rests on. Reports list them with those of its scenario.
    #[serde(skip)]
    pub(crate) assumed: Vec<Assumption>,
}

/// Why a guarantee was not tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum GuaranteeGap {
    /// A precondition failed.
    Blocked,
    /// The scenario cannot run here, and those that passed are side checks.
    OnlySideChecks,
    /// The scenario passed, and did not ask every member.
    InPart,
}

/// Where a finding comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Basis {
    /// The manifests suggest it.
    Predicted,
    /// A log line, an exit status, a role or a missing file proves it.
    Observed,
}

/// The change that removes a finding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Fix {
    /// `Set the quorum to 2.`
    pub text: String,
    /// A run with the change showed that it helps.
    pub verified: bool,
    /// The change can be rolled out without losing the data that Redis has.
    pub safe_for_existing_data: bool,
    /// Which change it is, if the rule has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kind: Option<FixKind>,
    /// The YAML to merge into the values of a chart. It holds no secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) values: Option<String>,
    /// The steps that its rollout needs, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) steps: Vec<String>,
    /// The edits, if a step asks for the fix. A rule makes its edit in its `repair`.
    #[serde(skip)]
    pub(crate) corrections: Vec<Correction>,
    /// The workload of the Redis that the corrections are for.
    #[serde(skip)]
    pub(crate) corrected_redis: Option<String>,
}

/// A value that a step expected and did not find.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Correction {
    /// A setting of Redis or its Sentinels, as a config file would have it.
    Setting { name: String, value: String },
    /// A field of a manifest. Without a value, the field must be absent.
    Field { object: ObjectKey, pointer: String, value: Option<serde_json::Value> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FixKind {
    NewStartupProbe,
    LongerStartupProbe,
}
