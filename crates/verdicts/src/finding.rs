//! A *finding* is one problem that a report shows: its cause, the evidence, the line to edit and
//! the fix.
//!
//! Most findings come from a rule. Others come from the failed step of a guarantee.

use redis_conformance_base::assumption::Assumption;
use redis_conformance_manifest::{ObjectKey, Place};
use redis_conformance_observation::events::Event;
pub use redis_conformance_observation::result::Severity;
use serde::{Deserialize, Serialize};

/// One cause, reported once.
///
/// The fields that are not serialized, here and in [`Fix`], stay in the process that ran the
/// scenario. Some are not redacted, and must not reach a message or the cache.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The rule's id, stable across releases: `sentinel-quorum-unreachable`.
    pub id: String,
    /// Whether a step of a guarantee made the finding. `id` is then that of the guarantee.
    pub is_of_guarantee: bool,
    /// How much the finding matters.
    pub severity: Severity,
    /// Whether a run proved the finding, or only the manifests suggest it.
    pub basis: Basis,
    /// The title of its rule, or the one that its step states. The method [`Finding::title`]
    /// returns a title even if this field is `None`.
    pub title: Option<String>,
    /// A description of the problem and its cause.
    pub text: String,
    /// The part of the text that says why the subject was not tested, if the text says more.
    pub reason: Option<String>,
    /// The sentence of the text that names the guesses on which the finding rests.
    pub assumes: Option<String>,
    /// The line to edit; `None` if no line is responsible.
    pub place: Option<Place>,
    /// The affected object, without anything that changes between runs: `StatefulSet shop/redis`.
    /// Together with the id, it identifies the finding.
    pub subject: String,
    /// The events that showed it; empty if it does not depend on one.
    pub events: Vec<Event>,
    /// Log lines, replies and roles that prove it.
    pub evidence: Vec<String>,
    /// The suggested fix, if there is one.
    pub fix: Option<Fix>,
    /// The first Helm value that its fix changes: `master.persistence.enabled`.
    pub values_key: Option<String>,
    /// The user's reason for accepting it. An accepted finding is a warning.
    pub accepted: Option<String>,
    /// Whether the finding is only a hint: it is true of most Redis, or does not matter for this
    /// one. Reports count hints and do not show them.
    pub is_hint: bool,
    /// Whether the finding says that the manifests do not work, and does not only name a risk. Such
    /// a finding is an error only if it rests on no assumption, so this can be true of a warning
    /// too.
    #[serde(skip)]
    pub is_failure: bool,
    /// Whether the command `gate` reports this as a fault that keeps guarantees from being tried,
    /// such as a Redis that does not start.
    pub blocks_guarantees: bool,
    /// The section of the design document that states the guarantee, if the finding is about a
    /// guarantee.
    pub citation: Option<Box<redis_conformance_plan::spec::Citation>>,
    /// Whether the finding is a build error that was fixed in a copy of the manifests. All other
    /// results then come from that copy.
    pub repaired_in_copy: bool,
    /// The text of the line to edit, without secrets, if the finding is about a guarantee.
    #[serde(skip)]
    pub excerpt: Option<String>,
    /// Earlier locations of the finding. If the line to edit is in a config file of Redis or in
    /// Helm values, this has the container or the template that uses it. An `accept` entry of the
    /// user's config file may name these files too.
    #[serde(skip)]
    pub related: Vec<Place>,
    /// The differences between the run and production on which the finding rests. Reports list them
    /// with those of its scenario.
    #[serde(skip)]
    pub assumed: Vec<Assumption>,
}

/// Why a guarantee was not tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GuaranteeGap {
    /// A precondition failed, because of a fault that the guarantee is not about.
    Blocked,
    /// The scenario cannot run here, and the scenarios that passed are side checks: they do less
    /// than the main one, such as reading the manifests instead of killing Redis.
    OnlySideChecks,
    /// The scenario passed, but could not check every part of what the guarantee is about.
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
pub struct Fix {
    /// The advice, such as `Set the quorum to 2.`
    pub text: String,
    /// Whether a run with the change showed that it helps.
    pub verified: bool,
    /// Whether the change can be rolled out without losing the data that Redis has.
    pub safe_for_existing_data: bool,
    /// Which change it is, if the rule has several.
    pub kind: Option<FixKind>,
    /// The YAML to merge into the values of a chart. It holds no secret.
    pub values: Option<String>,
    /// The end of the text that says why no values were found.
    pub why_no_values: Option<String>,
    /// The steps that its rollout needs, in order.
    pub steps: Vec<String>,
    /// The values to set, if a failed step asks for the fix. The fix of a rule has none, because
    /// the rule's `repair` function computes its edits.
    #[serde(skip)]
    pub corrections: Vec<Correction>,
    /// The workload of the Redis that the corrections are for.
    #[serde(skip)]
    pub corrected_redis: Option<String>,
}

/// A value that a step expected and did not find, and that a fix should therefore set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Correction {
    /// A setting of Redis or its Sentinels, as a config file would have it.
    Setting { name: String, value: String },
    /// A field of a manifest. Without a value, the field must be absent.
    Field { object: ObjectKey, pointer: String, value: Option<serde_json::Value> },
}

/// Tells apart the fixes of a rule that has several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FixKind {
    /// Add a startup probe to a container that has none.
    NewStartupProbe,
    /// Give the existing startup probe more time.
    LongerStartupProbe,
    /// Move the data directory, after copying the data.
    MoveAfterCopy,
}
