//! The repair of a finding, applied to objects in memory. Advice takes its cautions and its values from it.

use super::{edits, guard};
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
        let edits = edits(&set, facts.usage, finding)?;
        Some(Self { after: set.edited(&edits)?, edits })
    }
}

/// Whether its rule has a repair and a report may show it. `--require` shows an observed hint.
pub(super) fn is_advised(finding: &Finding) -> bool {
    let is_shown = !finding.is_hint || finding.basis == Basis::Observed;
    is_shown && finding.severity != Severity::Untested && Rule::with_id(&finding.id).is_some_and(|rule| rule.repair.is_some())
}

/// Adds to the advice what the guard says of its repair.
pub(in crate::rules) fn add_cautions(facts: &Facts<'_>, finding: &mut Finding) {
    if !is_advised(finding) {
        return;
    }
    let servers = [&facts.redis.server].into_iter().chain(facts.sentinels().into_iter().map(|sentinel| &sentinel.server));
    let objects = with_references(facts.set, servers.filter_map(|server| facts.set.get(&server.id.workload)));
    let set = ManifestSet { objects: objects.into_iter().cloned().collect(), remarks: Vec::new() };
    let judged = Proposal::of(&set, facts, finding).map(|proposal| guard::judge(&set, &proposal.after, &finding.subject));
    if let (Some(Ok(passed)), Some(fix)) = (judged, &mut finding.fix) {
        fix.caution([passed.risks, passed.other_data].concat(), passed.preparations);
    }
}

/// The workloads with the ConfigMaps, Secrets and claims that they name.
pub(super) fn with_references<'s>(set: &Index<'s>, workloads: impl IntoIterator<Item = &'s Object>) -> Vec<&'s Object> {
    let mut all = BTreeMap::new();
    for workload in workloads {
        let mut names = Vec::new();
        every_text(&workload.json["spec"], &mut names);
        let named = |name| ["ConfigMap", "Secret", "PersistentVolumeClaim"].map(|kind| set.named(kind, workload.namespace(), name));
        all.extend(names.into_iter().flat_map(named).flatten().chain([workload]).map(|object| (object.key(), object)));
    }
    all.into_values().collect()
}

impl Fix {
    pub(super) fn caution(&mut self, risks: Vec<String>, preparations: Vec<String>) {
        self.safe_for_existing_data &= risks.is_empty();
        self.steps.clear();
        // A rule's own text may have a step already.
        let is_said =
            |step: &String| ["CONFIG SET appendonly yes", "--cascade=orphan"].iter().any(|it| step.contains(it) && self.text.contains(it));
        risks.into_iter().chain(preparations).filter(|step| !is_said(step)).for_each(|step| push_new(&mut self.steps, step));
    }
}
