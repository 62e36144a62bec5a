//! What cannot be rendered or run. It decides the exit code only if the change alters it.

use super::side::{Rendered, Side};
use crate::{
    config_file::Config,
    manifest::{
        Listed, Object, Place, Untested, is_kustomization_file, meaning, normal, operator::named_by,
    },
    scenario::problem::Problem,
    verdicts::{
        Reported,
        change::Changes,
        finding::{Finding, Severity},
    },
};
use sha2::{Digest as _, Sha256};
use std::{collections::BTreeSet, path::PathBuf};

#[derive(Clone, Debug)]
pub(super) struct Gap {
    /// `HelmRelease jobs`; empty for a whole deployment or file.
    pub(super) subject: String,
    /// Changes with all that it is made from, except for comments.
    pub(super) fingerprint: String,
    place: Place,
    /// Why, and what to do.
    reason: String,
    /// Something in its files shows a Redis.
    shows_redis: bool,
}

impl Gap {
    /// The releases and resources of a deployment that cannot run on the target.
    pub(super) fn all_of(side: &mut Side<'_>, Rendered { subject, set }: &Rendered) -> Vec<Self> {
        let Some(releases) = subject.releases() else { return Vec::new() };
        let is_local = side.asked.what.is_local;
        // Loading does not list the charts of kustomizations.
        let is_unlisted = |listed: &&Listed| is_kustomization_file(&listed.file);
        let written: Vec<Listed> =
            side.graph.releases.iter().filter(is_unlisted).cloned().collect();
        let untested = releases
            .untested
            .iter()
            .filter(|one| is_local || !one.needs_operator)
            .map(|one| (one, true));
        let gap = |(one, shows_redis): (&Untested, bool)| {
            let declared =
                releases.declared.iter().chain(&written).filter(|listed| {
                    listed.subject == one.subject && listed.file == one.place.file
                });
            let files: BTreeSet<PathBuf> =
                declared.flat_map(|listed| side.inputs_of(listed).files).collect();
            let mut fingerprint = one.fingerprint.clone() + &digest(side, &files);
            if let Some(resource) = one.resource(set) {
                fingerprint.extend(
                    named_by(resource, &set.objects)
                        .map(Object::hash)
                        .chain([resource.key().to_string()]),
                );
            }
            Self {
                subject: one.subject.clone(),
                fingerprint,
                place: one.place.clone(),
                reason: one.reason.clone(),
                shows_redis,
            }
        };
        untested.chain(releases.left_out.iter().map(|one| (one, false))).map(gap).collect()
    }

    pub(super) fn of_unreadable(
        side: &Side<'_>,
        name: &str,
        problem: &Problem,
        shows_redis: bool,
    ) -> Self {
        let (label, words) = (
            name.trim_start_matches("./"),
            ["could not be read as it was before", "cannot be read"][side.version.side],
        );
        let fingerprint =
            side.inputs.get(name).map(|inputs| digest(side, &inputs.files)).unwrap_or_default();
        let reason = format!("{label} {words}: {}", side.version.describe(problem));
        Self { fingerprint, shows_redis, ..Self::of_file(label.into(), reason) }
    }

    pub(super) fn of_file(file: PathBuf, reason: String) -> Self {
        Self {
            subject: String::new(),
            fingerprint: String::new(),
            place: Place::of_file(file),
            reason,
            shows_redis: true,
        }
    }

    fn sentence(&self) -> String {
        let Self { place, subject, reason, .. } = self;
        if subject.is_empty() {
            reason.clone()
        } else {
            format!("{place}: {subject} was not tested: {reason}")
        }
    }

    /// Adds its finding, which leaves the change undecided if the gap may hide data and is not
    /// accepted.
    pub(super) fn report(
        &self,
        system: &str,
        may_hide_data: bool,
        [old, new]: [&Config; 2],
        changes: &mut Changes,
    ) {
        let subject =
            if self.subject.is_empty() { self.place.to_string() } else { self.subject.clone() };
        let mut finding =
            Finding::not_tested(subject, self.reason.clone(), Some(self.place.clone()));
        let mut entries = new.accept.iter().filter(|entry| {
            let is_covered = |path: PathBuf| {
                self.place.file.starts_with(&path) || PathBuf::from(system).starts_with(path)
            };
            entry.finding == finding.id && entry.path.as_deref().map(normal).is_none_or(is_covered)
        });
        // An entry of the base must not hide a later loss.
        let entry = entries
            .find(|entry| !old.accept.contains(entry) || !self.shows_redis && entry.path.is_some());
        finding.accepted = entry.map(|entry| entry.reason.clone());
        if may_hide_data && entry.is_none() {
            changes.undecided.push(self.sentence());
        } else {
            finding.severity = Severity::Warning;
        }
        if !changes.findings.iter().any(|known| known.finding == finding) {
            changes.findings.push(Reported::new(finding, system, None));
        }
    }
}

fn digest(side: &Side<'_>, files: &BTreeSet<PathBuf>) -> String {
    let contents = files.iter().filter_map(|file| meaning(&side.version.top.join(file)));
    format!(
        "{:x}",
        contents
            .fold(Sha256::new(), |hash, content| hash.chain_update(content).chain_update([0]))
            .finalize()
    )
}

/// Reports the gaps that differ between the versions. The others are remarks.
pub(super) fn compare(
    name: &str,
    gaps: &[Vec<Gap>; 2],
    sides: &[Side<'_>; 2],
    changes: &mut Changes,
) {
    let configs = sides.each_ref().map(|side| &side.config);
    let (mut old, mut new) = (gaps[0].iter().collect::<Vec<_>>(), Vec::new());
    for gap in &gaps[1] {
        let same = old
            .iter()
            .position(|old| (&old.subject, &old.fingerprint) == (&gap.subject, &gap.fingerprint));
        let is_given = gap.subject.is_empty() && sides[0].asked.names(name);
        match same.map(|index| old.swap_remove(index)) {
            Some(_) if !is_given => changes.remarks.push(gap.sentence()),
            _ => new.push(gap),
        }
    }
    for gap in &new {
        // A release that the change adds has no data yet.
        let mut declared = sides[0]
            .releases()
            .flat_map(|(_, releases)| &releases.declared)
            .chain(&sides[0].graph.releases);
        let was_there = !old.is_empty()
            || gap.subject.is_empty()
            || declared.any(|release| release.subject == gap.subject);
        gap.report(name, gap.shows_redis || was_there, configs, changes);
    }
    for gap in old.into_iter().filter(|old| new.iter().all(|new| new.subject != old.subject)) {
        let when = if gap.subject.is_empty() { "" } else { "before the change, " };
        Gap { reason: format!("{when}{}", gap.reason), ..gap.clone() }
            .report(name, true, configs, changes);
    }
}
