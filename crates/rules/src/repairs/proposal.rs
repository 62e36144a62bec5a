//! Applies the repair of a finding (a reported problem) to objects in memory. The advice of the
//! finding takes its cautions and its Helm values from the result.
//!
//! The edits come from one of three sources:
//!
//! * The *corrections* of a failed step: the values that the step expected and did not find.
//! * The *repair* of the finding's rule, which the command `fix` can also write to files.
//! * The rule's *trial repair*. It is never written to a file, so it may invent a value.
//!
//! The *guard* then judges the edits, and lists their risks to existing data.

use super::{correction_edits, guard, run_repair};
use crate::{CauseRule, ManifestFacts, push_new};
use redis_conformance_manifest::{
    Edit, ManifestSet, Object, ObjectIndex, json::every_text, with_field_addresses,
};
use redis_conformance_verdicts::finding::{Basis, Finding, Fix, Severity};
use std::collections::BTreeMap;

/// The edits for a finding, and the objects after these edits.
pub(super) struct Proposal {
    pub(super) edits: Vec<Edit>,
    pub(super) after: ManifestSet,
}

impl Proposal {
    /// Makes the edits for a finding in a copy of the set. `None` if no edits are known for the
    /// finding, or they cannot be applied to this set.
    pub(super) fn for_finding(
        set: &ManifestSet,
        facts: &ManifestFacts<'_>,
        finding: &Finding,
    ) -> Option<Self> {
        // To edit objects in memory, their locations must name fields instead of lines of files.
        let set = with_field_addresses(set);
        if is_correction(finding) {
            let (edits, after) = correction_edits::apply(set, facts, finding)?;
            return Some(Self { edits, after });
        }

        let rule = CauseRule::with_id(&finding.id)?;
        let index = ObjectIndex::with_root(&set, facts.objects.root);
        let mut repairs = rule.repair.into_iter().chain(rule.trial_repair);
        let edits = repairs.find_map(|repair| run_repair(repair, &index, facts.usage, finding))?;
        Some(Self { after: set.edited(&edits)?, edits })
    }
}

/// Returns the rule of the finding, if a report may show its advice. A predicted hint is left out.
/// A hint that a run observed is kept, because the option `--require` can make the report show it.
pub(super) fn rule_if_shown(finding: &Finding) -> Option<&'static CauseRule> {
    let is_predicted_hint = finding.is_hint && finding.basis != Basis::Observed;
    if is_predicted_hint || finding.severity == Severity::Untested {
        return None;
    }
    CauseRule::with_id(&finding.id)
}

/// Whether the edits of the finding come from a failed step, and not from a rule.
pub(super) fn is_correction(finding: &Finding) -> bool {
    finding.fix.as_ref().is_some_and(|fix| !fix.corrections.is_empty())
}

/// Whether the finding has a correction or a repair that a report may show.
pub(super) fn has_shown_repair(finding: &Finding) -> bool {
    is_correction(finding) || rule_if_shown(finding).is_some_and(|rule| rule.repair.is_some())
}

/// Whether a report may show the advice of the finding, and its rule has a trial repair.
pub(super) fn has_shown_trial_repair(finding: &Finding) -> bool {
    rule_if_shown(finding).is_some_and(|rule| rule.trial_repair.is_some())
}

/// Adds the risks and preparations that the guard finds in a repair to the advice of its finding.
pub(crate) fn add_cautions(facts: &ManifestFacts<'_>, finding: &mut Finding) {
    if facts.usage.skips_advice {
        return;
    }
    // A trial repair may invent a value, so it is only used to check advice that its rule marks as
    // unsafe.
    let is_marked_unsafe = finding.fix.as_ref().is_some_and(|fix| !fix.safe_for_existing_data);
    let needs_trial_repair = is_marked_unsafe && has_shown_trial_repair(finding);
    if !needs_trial_repair && !has_shown_repair(finding) {
        return;
    }

    let before = objects_to_repair(facts);
    let Some(proposal) = Proposal::for_finding(&before, facts, finding) else { return };
    let Ok(accepted) = guard::judge(&before, &proposal.after, &finding.subject) else { return };
    if let Some(fix) = &mut finding.fix {
        // The rule's own "unsafe" is reset here, so that only the guard's risks decide below.
        fix.safe_for_existing_data |= needs_trial_repair;
        set_rollout_steps(fix, accepted.cautions(), accepted.preparations);
    }
}

/// Returns the workloads of the Redis and its Sentinels, with the objects that they use or are
/// meant to use.
fn objects_to_repair(facts: &ManifestFacts<'_>) -> ManifestSet {
    let mut objects: Vec<&Object> =
        facts.own_servers().filter_map(|server| facts.objects.get(&server.id.workload)).collect();
    if !facts.redis.data.volume.outlives_the_pod() {
        objects.extend(facts.intended_claim(&facts.redis.server));
    }

    let objects = with_references(facts.objects, objects);
    ManifestSet::of(objects.into_iter().cloned().collect())
}

/// Returns the workloads with the ConfigMaps, Secrets and claims that they name.
pub(super) fn with_references<'s>(
    set: &ObjectIndex<'s>,
    workloads: impl IntoIterator<Item = &'s Object>,
) -> Vec<&'s Object> {
    let mut objects = BTreeMap::new();
    for workload in workloads {
        // Any string in the spec may be the name of an object.
        let mut names = Vec::new();
        every_text(&workload.json["spec"], &mut names);
        for name in names {
            for kind in ["ConfigMap", "Secret", "PersistentVolumeClaim"] {
                if let Some(object) = set.named(kind, workload.namespace(), name) {
                    objects.insert(object.key(), object);
                }
            }
        }
        objects.insert(workload.key(), workload);
    }
    objects.into_values().collect()
}

/// Replaces the rollout steps by these risks and preparations. Any risk makes the fix unsafe
/// for existing data.
pub(super) fn set_rollout_steps(fix: &mut Fix, mut risks: Vec<String>, preparations: Vec<String>) {
    fix.safe_for_existing_data &= risks.is_empty();
    fix.steps.clear();
    risks.retain(|risk| !repeats_advice(risk, &fix.text));

    // If a fix has steps, reports omit the general caution to back the data up. So that
    // caution becomes the first step.
    if risks.is_empty() && !preparations.is_empty() {
        risks.extend(fix.general_caution().map(str::to_owned));
    }
    for step in risks.into_iter().chain(preparations) {
        push_new(&mut fix.steps, step);
    }
}

/// Whether the rule's own advice has the command of this step already.
fn repeats_advice(step: &str, advice: &str) -> bool {
    ["CONFIG SET appendonly yes", "--cascade=orphan"]
        .iter()
        .any(|command| step.contains(command) && advice.contains(command))
}
