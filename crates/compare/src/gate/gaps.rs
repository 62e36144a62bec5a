//! Tracks the gaps of a comparison: releases, resources and files that cannot be rendered or run.
//!
//! A gap that is the same in both versions is only a remark. A gap affects the exit code only if
//! the change alters it. The change may then be undecided.

use super::{
    side::{ComparedSide, RenderedDeployment},
    version::Side,
};
use redis_conformance_manifest::{
    ManifestSet, Object, Place, ReleaseSummary, Untested, is_kustomization_file, normalize_path,
    operator::referenced_objects, significant_content,
};
use redis_conformance_plan::config_file::{Acceptance, Config};
use redis_conformance_scenario::problem::CommandError;
use redis_conformance_verdicts::{
    Reported,
    change::Changes,
    finding::{Finding, Severity},
};
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// A part of one version that cannot be tested.
#[derive(Clone, Debug)]
pub(super) struct CoverageGap {
    /// The kind and name of the part, such as `HelmRelease jobs`. Empty for a whole deployment or
    /// file.
    pub(super) subject: String,
    /// Changes whenever one of the subject's inputs does, except for comments.
    pub(super) fingerprint: String,
    place: Place,
    /// Why it cannot be tested, and what to do.
    reason: String,
    /// Whether its files show signs of a Redis.
    pub(super) shows_redis: bool,
    /// Whether any edit may affect it, because the features that say what it reads cannot be read.
    has_unknown_inputs: bool,
}

impl CoverageGap {
    /// Returns a gap for each release or resource of a deployment that cannot run where the tests
    /// run: on the local runtime or on a cluster.
    pub(super) fn find_all(
        side: &mut ComparedSide<'_>,
        deployment: &RenderedDeployment,
    ) -> Vec<Self> {
        let manifests = &deployment.manifests;
        let Some(releases) = deployment.subject.releases() else { return Vec::new() };

        // `releases.declared` lacks the Helm charts that kustomizations include. `side.graph`,
        // which tracks the files of all releases, has them.
        let listed = side.input_graph.releases.iter();
        let kustomization_charts: Vec<ReleaseSummary> =
            listed.filter(|release| is_kustomization_file(&release.file)).cloned().collect();
        let declared: Vec<&ReleaseSummary> =
            releases.declared.iter().chain(&kustomization_charts).collect();

        let mut gaps = Vec::new();
        for untested in &releases.untested {
            // A custom resource needs its operator. That is a gap only on the local runtime, which
            // runs no operators.
            let can_run = untested.needs_operator && !side.request.selection.is_local;
            if !can_run {
                gaps.push(Self::from_untested(side, manifests, &declared, untested));
            }
        }
        // These releases cannot be rendered either, but they mention no Redis.
        for left_out in &releases.left_out {
            let gap = Self::from_untested(side, manifests, &declared, left_out);
            gaps.push(Self { shows_redis: false, ..gap });
        }
        gaps
    }

    fn from_untested(
        side: &mut ComparedSide<'_>,
        manifests: &ManifestSet,
        declared: &[&ReleaseSummary],
        untested: &Untested,
    ) -> Self {
        let mut files = BTreeSet::new();
        for release in declared {
            if release.subject == untested.subject && release.file == untested.place.file {
                files.extend(side.inputs_of_release(release).files);
            }
        }

        let mut fingerprint = untested.fingerprint.clone() + &digest_of_files(side, &files);
        // A custom resource also changes with the objects that it names, such as a Secret.
        if let Some(resource) = untested.resource(manifests) {
            fingerprint.extend(referenced_objects(resource, &manifests.objects).map(Object::hash));
            fingerprint.push_str(&resource.key().to_string());
        }

        Self {
            subject: untested.subject.clone(),
            fingerprint,
            place: untested.place.clone(),
            reason: untested.reason.clone(),
            shows_redis: true,
            has_unknown_inputs: false,
        }
    }

    /// Returns the gap for a whole deployment or system that cannot be read.
    pub(super) fn for_unreadable(
        side: &ComparedSide<'_>,
        name: &str,
        problem: &CommandError,
        shows_redis: bool,
    ) -> Self {
        let label = name.trim_start_matches("./");
        let is_base = side.version.side == Side::Base;
        let failure = if is_base { "could not be read as it was before" } else { "cannot be read" };
        let reason = format!("{label} {failure}: {}", side.version.portable_message(problem));

        let fingerprint = match side.inputs.get(name) {
            Some(inputs) => digest_of_files(side, &inputs.files),
            None => String::new(),
        };
        Self { fingerprint, shows_redis, ..Self::for_file(label.into(), reason) }
    }

    /// Marks the gap as that of a system whose features cannot be read.
    pub(super) fn with_unknown_inputs(self) -> Self {
        Self { has_unknown_inputs: true, ..self }
    }

    /// Returns the gap for a whole file.
    pub(super) fn for_file(file: PathBuf, reason: String) -> Self {
        Self {
            subject: String::new(),
            fingerprint: String::new(),
            place: Place::of_file(file),
            reason,
            shows_redis: true,
            has_unknown_inputs: false,
        }
    }

    /// Whether the gap is a whole deployment or file, and not one release or resource in it.
    fn is_whole(&self) -> bool {
        self.subject.is_empty()
    }

    fn message(&self) -> String {
        let Self { place, subject, reason, .. } = self;
        if self.is_whole() {
            reason.clone()
        } else {
            format!("{place}: {subject} was not tested: {reason}")
        }
    }

    fn is_same_as(&self, other: &Self) -> bool {
        self.subject == other.subject && self.fingerprint == other.fingerprint
    }

    /// Adds a finding for the gap to `changes`, the result of `gate`. `system` is the deployment or
    /// system that has the gap.
    ///
    /// `may_hide_data` says that the untested part may hold data which the change endangers. The
    /// change is then undecided, unless an `accept` entry of the config file excuses the gap.
    /// Otherwise the finding is only a warning.
    pub(super) fn report(
        &self,
        system: &str,
        may_hide_data: bool,
        configs: [&Config; 2],
        changes: &mut Changes,
    ) {
        let subject = if self.is_whole() { self.place.to_string() } else { self.subject.clone() };
        let mut finding =
            Finding::not_tested(subject, self.reason.clone(), Some(self.place.clone()));
        finding.accepted = self.accepted_reason(&finding.id, system, configs);

        if may_hide_data && finding.accepted.is_none() {
            changes.undecided.push(self.message());
        } else {
            finding.severity = Severity::Warning;
        }
        if !changes.findings.iter().any(|known| known.finding == finding) {
            changes.findings.push(Reported::new(finding, system, None));
        }
    }

    /// Returns the reason of the `accept` entry for this gap, or `None` if there is no such entry.
    fn accepted_reason(
        &self,
        finding_id: &str,
        system: &str,
        [old_config, new_config]: [&Config; 2],
    ) -> Option<String> {
        for entry in &new_config.accept {
            if entry.finding != finding_id || !self.is_in_scope_of(entry, system) {
                continue;
            }

            // An entry that the base already has must not hide a later loss. Such an entry counts
            // only if it is limited to a path and the gap shows no Redis.
            let is_new = !old_config.accept.contains(entry);
            let still_counts = entry.path.is_some() && !self.shows_redis;
            if is_new || still_counts {
                return Some(entry.reason.clone());
            }
        }
        None
    }

    fn is_in_scope_of(&self, entry: &Acceptance, system: &str) -> bool {
        let Some(path) = &entry.path else { return true };
        let path = normalize_path(path);
        self.place.file.starts_with(&path) || Path::new(system).starts_with(path)
    }
}

/// Hashes the contents of these files, without their comments and layout.
fn digest_of_files(side: &ComparedSide<'_>, files: &BTreeSet<PathBuf>) -> String {
    let mut hasher = Sha256::new();
    for content in
        files.iter().filter_map(|file| significant_content(&side.version.repository_top.join(file)))
    {
        hasher.update(content);
        hasher.update([0_u8]);
    }
    hex::encode(hasher.finalize())
}

/// Reports the gaps of the deployment or system `set_name` that differ between the versions. The
/// other gaps become remarks.
pub(super) fn compare(
    set_name: &str,
    [gaps_before, gaps_after]: &[Vec<CoverageGap>; 2],
    sides: &[ComparedSide<'_>; 2],
    changes: &mut Changes,
) {
    let base = &sides[Side::Base];
    let configs = sides.each_ref().map(|side| &side.config);

    // Match each gap of the change with an identical one of the base. The base's gaps that remain
    // in `only_before` were altered or removed by the change.
    let mut only_before: Vec<&CoverageGap> = gaps_before.iter().collect();
    let mut to_report = Vec::new();
    for gap in gaps_after {
        let Some(index) = only_before.iter().position(|old| old.is_same_as(gap)) else {
            to_report.push(gap);
            continue;
        };
        only_before.swap_remove(index);

        // The gap is unchanged. But if the user asked for this very deployment and none of it can
        // be read, or if the change may still affect it, a remark is not enough.
        let is_named_by_user = gap.is_whole() && base.request.names_set(set_name);
        if is_named_by_user || gap.has_unknown_inputs {
            to_report.push(gap);
        } else {
            changes.remarks.push(gap.message());
        }
    }

    for gap in &to_report {
        // A release that the change adds has no data yet. But a renamed release also looks new,
        // so any gap that only the base has counts as its possible predecessor.
        let may_have_existed =
            !only_before.is_empty() || gap.is_whole() || declares(base, &gap.subject);
        let may_hide_data = gap.shows_redis || may_have_existed;
        gap.report(set_name, may_hide_data, configs, changes);
    }

    // Report the gaps that only the base has, unless their altered version was reported above.
    for gap in only_before {
        if to_report.iter().any(|reported| reported.subject == gap.subject) {
            continue;
        }
        // The reason of an unreadable deployment already says which version it is about.
        let when = if gap.is_whole() { "" } else { "before the change, " };
        let former = CoverageGap { reason: format!("{when}{}", gap.reason), ..gap.clone() };
        let may_hide_data = true;
        former.report(set_name, may_hide_data, configs, changes);
    }
}

/// Whether this version declares a release with this subject.
fn declares(side: &ComparedSide<'_>, subject: &str) -> bool {
    side.releases()
        .flat_map(|(_, releases)| &releases.declared)
        .chain(&side.input_graph.releases)
        .any(|release| release.subject == subject)
}
