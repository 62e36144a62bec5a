//! The repair of a finding, applied to objects in memory. Advice takes its cautions and its values
//! from it.

use super::{correction_edits, edits_of, guard};
use crate::{
    manifest::{Edit, Index, ManifestSet, Object, addressed, json::every_text},
    rules::{Facts, Rule, push_new},
    verdicts::finding::{Basis, Finding, Fix, Severity},
};
use std::collections::BTreeMap;

pub(super) struct Proposal {
    pub(super) edits: Vec<Edit>,
    pub(super) after: ManifestSet,
}

impl Proposal {
    pub(super) fn of(set: &ManifestSet, facts: &Facts<'_>, finding: &Finding) -> Option<Self> {
        let set = addressed(set);
        if is_correction(finding) {
            let (edits, after) = correction_edits::apply(set, facts, finding)?;
            return Some(Self { edits, after });
        }
        let rule = Rule::with_id(&finding.id)?;
        let edits = edits_of(
            rule.repair.or(rule.sketch)?,
            &Index::under(&set, facts.set.root),
            facts.usage,
            finding,
        )?;
        Some(Self { after: set.edited(&edits)?, edits })
    }
}

/// Its rule, if a report may show its advice. `--require` shows an observed hint.
fn rule_if_shown(finding: &Finding) -> Option<&'static Rule> {
    let is_shown = (!finding.is_hint || finding.basis == Basis::Observed)
        && finding.severity != Severity::Untested;
    is_shown.then(|| Rule::with_id(&finding.id))?
}

/// Whether a step asks for its edit, and no rule.
pub(super) fn is_correction(finding: &Finding) -> bool {
    finding.fix.as_ref().is_some_and(|fix| !fix.corrections.is_empty())
}

/// Whether its advice is a repair that a report may show.
pub(super) fn is_advised(finding: &Finding) -> bool {
    is_correction(finding) || rule_if_shown(finding).is_some_and(|rule| rule.repair.is_some())
}

/// The same for a sketch.
pub(super) fn is_sketched(finding: &Finding) -> bool {
    rule_if_shown(finding).is_some_and(|rule| rule.sketch.is_some())
}

/// Adds to the advice what the guard says of its repair.
pub(in crate::rules) fn add_cautions(facts: &Facts<'_>, finding: &mut Finding) {
    // A sketch may invent a value, so it only tells which of the risks that its rule fears are
    // real.
    let is_feared =
        finding.fix.as_ref().is_some_and(|fix| !fix.safe_for_existing_data) && is_sketched(finding);
    if facts.usage.needs_no_advice || !is_feared && !is_advised(finding) {
        return;
    }
    let servers = [&facts.redis.server]
        .into_iter()
        .chain(facts.sentinels().into_iter().map(|sentinel| &sentinel.server));
    let workloads = servers.filter_map(|server| facts.set.get(&server.id.workload));
    let claim = (!facts.redis.data.volume.outlives_the_pod())
        .then(|| facts.meant_claim(&facts.redis.server))
        .flatten();
    let objects = with_references(facts.set, workloads.chain(claim));
    let set = ManifestSet { objects: objects.into_iter().cloned().collect(), remarks: Vec::new() };
    let judged = Proposal::of(&set, facts, finding)
        .map(|proposal| guard::judge(&set, &proposal.after, &finding.subject));
    if let (Some(Ok(passed)), Some(fix)) = (judged, &mut finding.fix) {
        fix.safe_for_existing_data |= is_feared;
        fix.caution(passed.cautions(), passed.preparations);
    }
}

/// The workloads with the ConfigMaps, Secrets and claims that they name.
pub(super) fn with_references<'s>(
    set: &Index<'s>,
    workloads: impl IntoIterator<Item = &'s Object>,
) -> Vec<&'s Object> {
    let mut all = BTreeMap::new();
    for workload in workloads {
        let mut names = Vec::new();
        every_text(&workload.json["spec"], &mut names);
        let named = |name| {
            ["ConfigMap", "Secret", "PersistentVolumeClaim"]
                .map(|kind| set.named(kind, workload.namespace(), name))
        };
        all.extend(
            names
                .into_iter()
                .flat_map(named)
                .flatten()
                .chain([workload])
                .map(|object| (object.key(), object)),
        );
    }
    all.into_values().collect()
}

impl Fix {
    pub(super) fn caution(&mut self, risks: Vec<String>, preparations: Vec<String>) {
        self.safe_for_existing_data &= risks.is_empty();
        self.steps.clear();
        // A rule's own text may have a step already.
        let is_said = |step: &String| {
            ["CONFIG SET appendonly yes", "--cascade=orphan"]
                .iter()
                .any(|it| step.contains(it) && self.text.contains(it))
        };
        let risks: Vec<String> = risks.into_iter().filter(|step| !is_said(step)).collect();
        // Steps replace the general caution.
        let general = self
            .general_caution()
            .filter(|_| risks.is_empty() && !preparations.is_empty())
            .map(str::to_owned);
        risks
            .into_iter()
            .chain(general)
            .chain(preparations)
            .for_each(|step| push_new(&mut self.steps, step));
    }
}
