//! Compares the results of the base with those of the change, and records what got better or worse.
//!
//! Besides the compared results, [`Changes`] collects remarks and the reasons why the change is
//! undecided.
//!
//! This module also applies the `accept` entries of the config file. An entry counts only in the
//! change that adds it, so that it cannot hide a later regression.

use super::{
    blocked, lesser_loss,
    loss::PredictedLoss,
    request::GateRequest,
    results::SetResults,
    rules::{RuleVersions, ScenarioKey},
    set::ComparedSet,
    state::DeploymentState,
    unguarded,
    uses::JudgedUses,
    version::Side,
};
use redis_conformance_manifest::{
    Remark, RemarkKind, Roles, applications::Use, normalize_path, roles::Redis,
};
use redis_conformance_plan::config_file::Config;
use redis_conformance_rules::{Category, category};
use redis_conformance_scenario::{case::Case, run::mark_untried};
use redis_conformance_verdicts::{
    Outcome, Reported, ScenarioResult, Standing, Verdict,
    change::{Changes, GuaranteeRuns, Turn},
    finding::{Finding, GuaranteeGap, Severity},
    rule_ids::{
        CLIENT_CANNOT_LOG_IN, ROUTE_CLOSED, SETTING_WITHOUT_EFFECT, WORKLOAD_NOT_RESTARTED,
    },
    survival::{Event, Survival},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// Turns results into [`Changes`]. It runs nothing.
pub(super) struct ChangeJudge<'j> {
    /// The config before the change, and after it.
    pub(super) configs: &'j [Config; 2],
    pub(super) request: &'j GateRequest<'j>,
    /// All sets that differ between the versions.
    pub(super) sets: &'j [ComparedSet],
}

/// The same Redis in both versions.
pub(super) struct RedisPair {
    pub(super) before: Redis,
    pub(super) after: Redis,
}

impl ChangeJudge<'_> {
    /// Judges these results by themselves, apart from those of other jobs and sets.
    pub(super) fn judge_alone(&self, set: &ComparedSet, set_results: &SetResults) -> Changes {
        let mut changes = Changes::default();
        self.add_results(set, set_results, &mut changes);
        changes.accept(|id, path| accepted_reason(self.configs, id, path));
        changes
    }

    /// Adds the results of some or all jobs of a set.
    pub(super) fn add_results(
        &self,
        set: &ComparedSet,
        set_results: &SetResults,
        changes: &mut Changes,
    ) {
        add_remarks(set, set_results, changes);
        self.compare(set, set_results.clone(), changes);
        if set.rules.is_none() {
            explain_uses(set, self.configs, changes);
        }

        // Mark the scenarios that could not run, although the change edits what they check. A
        // guarantee that the base's config file exempts needs no test.
        let [old_config, _] = self.configs;
        for result in unguarded::find_results(set, &set_results.change.scenarios) {
            if old_config.systems.exemption(&set.name, &result.guarantee).is_none() {
                changes.mark_edited_but_untested(&set.name, result);
            }
        }
    }

    /// Compares the events and the guarantees of both versions, and judges the upgrade.
    fn compare(&self, set: &ComparedSet, set_results: SetResults, changes: &mut Changes) {
        let mut before = set_results.base.into_verdict();
        let mut after = set_results.change.into_verdict();
        // The results of applying the changed manifests over the running base.
        let mut upgrade = set_results.upgrade.into_verdict();
        // The results of the scenarios that the change edits or removes. They ran in their old
        // wording on the changed manifests.
        let mut replaced = set_results.replaced.into_verdict();

        let pairs = redis_pairs(set);
        apply_new_names(&mut before, &pairs);
        after.enforce_newly_missed_limits(&before, |redis| set.limits_for(redis));
        for verdict in [&mut after, &mut upgrade] {
            verdict.accept(|id| accepted_reason(self.configs, id, Some(&set.name)));
            lesser_loss::excuse(verdict, &before);
        }

        let ephemeral_names = ephemeral_redis(set, self.configs, &pairs);
        for verdict in [&mut before, &mut after, &mut upgrade] {
            excuse_data_loss(verdict, &ephemeral_names);
        }
        changes.add_events(&set.name, &before, &after);

        if let Some(rules) = &set.rules {
            let [old_state, new_state] = &set.states;
            merge_job_results(&mut before, old_state.iter().flat_map(DeploymentState::cases));
            merge_job_results(&mut after, new_state.iter().flat_map(DeploymentState::cases));
            // The change may rename or move Rules, so match up the results of both versions.
            rules.align(&mut before, &mut after, &mut replaced);
        }
        let new_guarantees_must_hold = self.new_rules_must_hold(set);
        changes.add_guarantees(
            &set.name,
            &GuaranteeRuns {
                before: &before,
                after: &after,
                replaced: &replaced,
                new_guarantees_must_hold,
            },
        );

        changes.follow_edited_promises(&set.name, &set.edited_promises);

        changes.add_upgrade(&set.name, &before, &upgrade);
        excuse_regressions(&set.name, &ephemeral_names, changes);
    }

    /// Whether a Rule that the change adds must pass.
    ///
    /// In an existing system it must. The first Rules of a new system may fail, because the fault
    /// may be older than the change. They too must pass if the change may be the cause: it alters a
    /// Redis, or the files of a system that comes with this program.
    fn new_rules_must_hold(&self, set: &ComparedSet) -> bool {
        let existed_before = set.states[Side::Base].is_some();
        let may_be_the_cause =
            self.sets.iter().any(ComparedSet::alters_redis) || set.edits_undeclared_built_in;
        set.rules.is_some() && (existed_before || may_be_the_cause)
    }

    /// Completes the results of all sets with the Rules and steps that the change removes, and
    /// applies the exemptions and the `accept` entries of the config file.
    pub(super) fn apply_config(&self, changes: &mut Changes) {
        let [old, new] = self.configs;
        changes.add_removed_rules();
        changes.add_exemptions(&old.systems, &new.systems);
        changes.add_removed_steps(&old.systems);
        changes.accept(|id, path| accepted_reason(self.configs, id, path));
    }

    /// Adds the predicted losses: the things that the change takes away, as the files show without
    /// a run. Also adds a remark on each `accept` entry that would let the change pass, if the base
    /// did not already have it.
    pub(super) fn finish(&self, changes: &mut Changes) {
        for set in self.sets {
            add_predicted_losses(set, self.configs, changes);
            record_redis_file(set, changes);
        }

        let [old, new] = self.configs;
        for system in new.systems.sources.keys() {
            let config_file = self.request.config_file().to_owned();
            changes.main_files.entry(system.into()).or_insert(config_file);
        }

        let is_strict = false;
        let ids_that_block: Vec<&str> =
            changes.suggested_accept_entries(is_strict).into_iter().map(|(id, _path)| id).collect();
        let mut remarks = Vec::new();
        for entry in &new.accept {
            if old.accept.contains(entry) && ids_that_block.contains(&entry.finding.as_str()) {
                remarks.push(format!(
                    "{} was accepted for an earlier change; edit its reason to accept it again",
                    entry.finding
                ));
            }
        }
        changes.remarks.extend(remarks);
    }
}

/// Returns the reason with which the change accepts `id` for this set, or `None` if it does not. An
/// entry that the base already has was written for an earlier change.
pub(super) fn accepted_reason(
    [old, new]: &[Config; 2],
    id: &str,
    set_name: Option<&str>,
) -> Option<String> {
    new.accept
        .iter()
        .filter(|entry| entry.finding == id && !old.accept.contains(entry))
        .find(|entry| covers_set(entry.path.as_deref(), set_name, new))
        .map(|entry| entry.reason.clone())
}

/// Whether an `accept` entry with this `path` is meant for a set. Without a path it is for all.
fn covers_set(path: Option<&Path>, set_name: Option<&str>, config: &Config) -> bool {
    let Some(path) = path else { return true };
    let Some(set_name) = set_name else { return false };
    aliases(set_name, config).iter().any(|alias| alias.starts_with(normalize_path(path)))
}

/// Returns the names by which an `accept` entry can refer to a set. A system and its manifests
/// stand for each other.
fn aliases(set_name: &str, config: &Config) -> Vec<PathBuf> {
    let set_path = normalize_path(set_name.as_ref());
    let mut aliases = vec![set_path.clone()];
    for (system, source) in &config.systems.sources {
        let mut manifests = source.manifests.iter().map(|path| normalize_path(path));
        if system == set_name {
            aliases.extend(manifests);
        } else if manifests.any(|path| set_path.starts_with(path)) {
            aliases.push(system.into());
        }
    }
    aliases
}

/// Reports the Rules of a system that did not run, because `--event` left them out or because they
/// are drafts. The change is undecided only if it alters a Redis which neither a Rule nor an event
/// has tested.
pub(super) fn add_untested_rules(
    set: &ComparedSet,
    set_results: &SetResults,
    request: &GateRequest<'_>,
    changes: &mut Changes,
) {
    if !set.has_guarantees() || !has_selected_guarantee(set, request) {
        return;
    }

    let name = &set.name;
    if request.names_single_events() {
        changes.note_untested(format!(
            "--event leaves out the Rules of {name}, except scenarios with the tag of such an \
             event"
        ));
        return;
    }

    match set.rules.as_ref().map_or(0, RuleVersions::draft_count) {
        0 => {}
        1 => changes.remarks.push(format!("{name} has 1 draft, which is not tested")),
        count => changes.remarks.push(format!("{name} has {count} drafts, which are not tested")),
    }

    // Without `--guarantee`, the events test the system's Redis too, in a set of their own.
    let runs_events = set.rules.is_some() && request.selection.guarantees.is_empty();
    let all_skipped_or_broken =
        set_results.change.scenarios.iter().all(|result| {
            matches!(result.outcome, Outcome::Skipped { .. } | Outcome::Broken { .. })
        });
    if set.alters_redis() && all_skipped_or_broken && !runs_events {
        changes
            .undecided
            .push(format!("{name} changed, and none of the selected guarantees could be tested"));
    }
}

fn has_selected_guarantee(set: &ComparedSet, request: &GateRequest<'_>) -> bool {
    set.states
        .iter()
        .flatten()
        .flat_map(|state| &state.rendered.subject.system.documents)
        .flat_map(|document| &document.guarantees)
        .any(|guarantee| request.selection.includes_guarantee(&guarantee.id))
}

/// Sorts the results of several jobs into the order of the features. Then marks the guarantees of
/// which only side checks ran, which a single job cannot know. A side check is a scenario that does
/// less than the main one, such as reading the manifests instead of killing Redis.
fn merge_job_results(verdict: &mut Verdict, cases: impl Iterator<Item = Case>) {
    let cases = Vec::from_iter(cases);
    let mut by_case: BTreeMap<ScenarioKey, Vec<ScenarioResult>> =
        cases.iter().map(|case| (ScenarioKey::of_case(case), Vec::new())).collect();
    for result in std::mem::take(&mut verdict.scenarios) {
        let of_case = by_case.get_mut(&ScenarioKey::of_result(&result));
        of_case.unwrap_or(&mut verdict.scenarios).push(result);
    }

    let mut results = Vec::new();
    let mut case_of_each_result = Vec::new();
    for case in cases {
        for mut result in by_case.remove(&ScenarioKey::of_case(&case)).unwrap_or_default() {
            // One job set this mark without the results of the others. `mark_untried` sets it again
            // below, if it still holds.
            if result.gap == Some(GuaranteeGap::OnlySideChecks) {
                result.gap = None;
            }
            results.push(result);
            case_of_each_result.push(case.clone());
        }
    }

    mark_untried(&case_of_each_result, &mut results);
    verdict.scenarios.append(&mut results);
}

/// Returns each Redis that both versions have, even if the change renames it.
pub(super) fn redis_pairs(set: &ComparedSet) -> Vec<RedisPair> {
    let [Some(old), Some(new)] = &set.states else { return Vec::new() };
    let old_roles = Roles::of(&old.needed_objects);
    let new_roles = Roles::of(&new.needed_objects);

    let mut pairs = Vec::new();
    // `counterparts` gives, for each Redis of the change, its index in the base if it has one.
    for (old_index, after) in old_roles.counterparts(&new_roles).into_iter().zip(new_roles.redis) {
        if let Some(old_index) = old_index {
            pairs.push(RedisPair { before: old_roles.redis[old_index].clone(), after });
        }
    }
    pairs
}

/// Gives each Redis in the results of the base the workload and container names that it has after
/// the change. Otherwise the results of a renamed Redis would not be matched with each other.
fn apply_new_names(before: &mut Verdict, pairs: &[RedisPair]) {
    for scenario in &mut before.scenarios {
        let Some(survival) = scenario.survival.as_deref_mut() else { continue };
        let Some(pair) = pairs.iter().find(|pair| is_about(survival, &pair.before)) else {
            continue;
        };

        let new_id = &pair.after.server.id;
        let new_workload = new_id.workload.to_string();
        for finding in &mut survival.details.findings {
            if finding.subject == survival.redis {
                finding.subject.clone_from(&new_workload);
            }
        }
        survival.redis = new_workload;
        survival.container.clone_from(&new_id.name);
    }
}

fn is_about(survival: &Survival, redis: &Redis) -> bool {
    let id = &redis.server.id;
    id.workload.to_string() == survival.redis && id.name == survival.container
}

/// Returns the Redis workloads that are not expected to keep their data in either version.
fn ephemeral_redis(set: &ComparedSet, configs: &[Config; 2], pairs: &[RedisPair]) -> Vec<String> {
    let Some(state) = &set.states[Side::Change] else { return Vec::new() };

    let mut names = Vec::new();
    for after in Roles::of(&state.needed_objects).redis {
        let pair = pairs.iter().find(|pair| pair.after.server.id == after.server.id);
        let is_ephemeral = match pair {
            Some(pair) => {
                let in_base = ephemeral_reason(&pair.before, set, Side::Base, configs);
                in_base.is_some() && ephemeral_reason(&after, set, Side::Change, configs).is_some()
            }
            // A new cache gets the errors that `verify` gives it.
            None => {
                ephemeral_reason(&after, set, Side::Change, configs) == Some(Ephemeral::Development)
            }
        };
        if is_ephemeral {
            names.push(after.server.id.workload.to_string());
        }
    }
    names
}

/// Why a Redis without a lasting volume or a stated use is not expected to keep its data.
#[derive(PartialEq)]
enum Ephemeral {
    Development,
    Cache,
}

fn ephemeral_reason(
    redis: &Redis,
    set: &ComparedSet,
    side: Side,
    configs: &[Config; 2],
) -> Option<Ephemeral> {
    let state = set.states[side].as_ref()?;
    let has_stated_use =
        configs.iter().any(|config| config.stated_use(&redis.server.id.workload).is_some());
    if has_stated_use || redis.data.volume.outlives_the_pod() {
        return None;
    }

    let stated_use = None;
    let hides_findings = true;
    let usage = state.applications.usage(redis, stated_use, hides_findings);
    if usage.development.is_some() || is_development_overlay(set, side) {
        return Some(Ephemeral::Development);
    }

    // A Compose service keeps its data by an anonymous volume that the team never asked for, so any
    // sign of a cache is enough. Elsewhere the clients must say so.
    let has_unasked_volume = state.needed_objects.platform().keeps_image_volumes;
    let is_cache =
        usage.is_explicit_cache() || (has_unasked_volume && usage.kind() == Some(Use::Cache));
    is_cache.then_some(Ephemeral::Cache)
}

/// Whether the set, and each overlay that is tested as this set, is named for development.
fn is_development_overlay(set: &ComparedSet, side: Side) -> bool {
    let Some(state) = &set.states[side] else { return false };
    let root = state.rendered.subject.options.root();
    state.candidate.as_ref().is_some_and(|candidate| candidate.is_development_overlay(root))
        && set.copies.iter().all(|copy| is_development_overlay(copy, side))
}

/// Passes each scenario of an ephemeral Redis whose errors only say that it loses data. These
/// errors become warnings.
fn excuse_data_loss(verdict: &mut Verdict, ephemeral_names: &[String]) {
    for scenario in &mut verdict.scenarios {
        let Some(survival) = scenario.survival.as_deref_mut() else { continue };
        if scenario.outcome.standing() == Standing::Broken
            || !ephemeral_names.contains(&survival.redis)
        {
            continue;
        }

        let findings = survival.details.findings.iter_mut();
        let errors: Vec<&mut Finding> =
            findings.filter(|finding| finding.severity > Severity::Warning).collect();
        if !errors.is_empty() && errors.iter().all(|error| is_about_persistence(error)) {
            for error in errors {
                error.severity = Severity::Warning;
            }
            scenario.outcome = Outcome::Passed;
        }
    }
}

fn is_about_persistence(finding: &Finding) -> bool {
    matches!(
        category(&finding.id),
        Category::NoVolume | Category::NoAppendOnlyFile | Category::DataLeftBehind
    )
}

/// Withdraws each regression in which an ephemeral Redis loses writes, unless it comes with an
/// error or with a finding about a client.
///
/// Each entry of `changes.changes` is one result in both versions, and its `turn` says whether that
/// result got better, got worse or stayed the same.
fn excuse_regressions(set_name: &str, ephemeral_names: &[String], changes: &mut Changes) {
    for result in &mut changes.changes {
        let is_excusable = result.system == set_name && ephemeral_names.contains(&result.subject);
        let is_new_loss = result.turn == Turn::Worse && result.loses_writes();
        if !is_excusable || !is_new_loss {
            continue;
        }

        let mut findings = result.findings.iter().map(|&index| &changes.findings[index].finding);
        if !findings.any(is_error_or_about_client) {
            result.turn = Turn::Same;
        }
    }
}

fn is_error_or_about_client(finding: &Finding) -> bool {
    finding.severity > Severity::Warning || category(&finding.id) == Category::Client
}

/// Records the file of the set's first Redis, in the change or else in the base.
fn record_redis_file(set: &ComparedSet, changes: &mut Changes) {
    let Some(state) = set.states.iter().flatten().next_back() else { return };
    if let Some(redis) = Roles::of(&state.needed_objects).redis.first() {
        let file = redis.server.id.place.file.to_path_buf();
        changes.main_files.insert(normalize_path(set.name.as_ref()), file);
    }
}

/// Adds a finding for each thing that the change takes away, unless a run has reported the same.
fn add_predicted_losses(set: &ComparedSet, configs: &[Config; 2], changes: &mut Changes) {
    let Some(state) = &set.states[Side::Change] else { return };
    let run_findings = new_findings(set, changes);
    let has_one_redis = redis_pairs(set).len() == 1;

    for PredictedLoss { finding: loss, .. } in &set.losses {
        if loss.id == SETTING_WITHOUT_EFFECT {
            blame_kept_config(loss, set, changes);
        }
        if run_findings.iter().any(|run_finding| reports_loss(run_finding, loss, has_one_redis)) {
            continue;
        }

        let accepted = accepted_reason(configs, &loss.id, Some(&set.name));
        let finding = Finding { accepted, ..loss.clone() };
        changes.add_predicted_loss(reported_for(finding, set, state));
    }
}

/// Gives the cause and the fix of `loss`, a config file that is written only once, to the findings
/// that only the upgrade has. Their own advice would not help.
fn blame_kept_config(loss: &Finding, set: &ComparedSet, changes: &mut Changes) {
    for reported in changes.findings.iter_mut().filter(|reported| is_of_set(reported, set)) {
        let finding = &mut reported.finding;
        let is_effect = finding.id == CLIENT_CANNOT_LOG_IN || finding.has_cause_of(loss);
        if is_effect && finding.events == [Event::Upgrade] {
            finding.text = format!("{} {}", finding.text, loss.text);
            finding.fix.clone_from(&loss.fix);
        }
    }
}

pub(super) fn is_of_set(reported: &Reported, set: &ComparedSet) -> bool {
    normalize_path(reported.system.as_ref()) == normalize_path(set.name.as_ref())
}

/// Prepares a finding that comes from the files for the report.
pub(super) fn reported_for(
    finding: Finding,
    set: &ComparedSet,
    state: &DeploymentState,
) -> Reported {
    Reported {
        wording: state.applications.wording.clone(),
        ..Reported::new(finding, &set.name, None)
    }
}

/// Returns the findings of this set that the base does not have.
fn new_findings(set: &ComparedSet, changes: &Changes) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (index, reported) in changes.findings.iter().enumerate() {
        if !changes.is_old_finding(index) && is_of_set(reported, set) {
            findings.push(reported.finding.clone());
        }
    }
    findings
}

/// Whether the finding of a run already reports a predicted `loss`, by its cause or by its effect.
fn reports_loss(run_finding: &Finding, loss: &Finding, has_one_redis: bool) -> bool {
    let is_as_severe = run_finding.severity >= loss.severity || run_finding.accepted.is_some();
    if run_finding.has_cause_of(loss) && is_as_severe {
        return true;
    }

    // A closed route shows in a run as a client that fails. With more than one Redis that proves
    // nothing, because the client may belong to another one.
    let is_effect = match loss.id.as_str() {
        ROUTE_CLOSED => has_one_redis && category(&run_finding.id) == Category::Client,
        WORKLOAD_NOT_RESTARTED => run_finding.id == loss.id,
        _ => false,
    };
    is_effect && run_finding.severity == Severity::Error
}

/// Copies the remarks of the runs into `changes`. The change is undecided if a run refused
/// something because the change is not trusted, or if a new image cannot be pulled.
fn add_remarks(set: &ComparedSet, set_results: &SetResults, changes: &mut Changes) {
    let SetResults { base: before, change: after, upgrade, .. } = set_results;
    // If only the upgrade ran, its remarks stand for those of the change.
    let remarks = if after.scenarios.is_empty() { &upgrade.remarks } else { &after.remarks };

    for refusal in remarks.iter().filter(|remark| remark.kind == RemarkKind::Refusal) {
        changes.undecided.push(refusal.text.clone());
    }
    for image in set.new_images() {
        if let Some(remark) = remarks.iter().find(|remark| is_failed_pull_of(remark, image)) {
            changes.undecided.push(format!("the new image was not tested: {}", remark.text));
        }
    }

    // A build error has its remark from the rendering.
    let builds = !set.states[Side::Change].as_ref().is_some_and(DeploymentState::is_repaired_copy);
    if builds && let Some(fault) = after.scenarios.iter().flat_map(blocked::repaired_faults).next()
    {
        changes.remarks.push(format!(
            "{} has the fault {}, so a repaired copy was tested",
            set.name, fault.id
        ));
    }

    for scenario in after.scenarios.iter().chain(&upgrade.scenarios) {
        changes.remarks.extend(scenario.assumption_reasons().map(str::to_owned));
    }
    for remark in remarks {
        let is_shown = match remark.kind {
            // A substitute ran in place of an image or a container runtime.
            RemarkKind::StandIn | RemarkKind::FailedPull { .. } => true,
            // A refusal was reported above, as a reason why the change is undecided.
            RemarkKind::Refusal => false,
            _ => before.remarks.iter().all(|earlier| earlier.text != remark.text),
        };
        if is_shown {
            changes.remarks.push(remark.text.clone());
        }
    }
}

fn is_failed_pull_of(remark: &Remark, image: &str) -> bool {
    matches!(&remark.kind, RemarkKind::FailedPull { image: failed } if failed == image)
}

/// Explains each loss of writes that passes. Also lists each Redis for which the change states
/// another use (cache, queue or store) in the config file.
fn explain_uses(set: &ComparedSet, configs: &[Config; 2], changes: &mut Changes) {
    let uses = JudgedUses::for_set(set, configs);
    let ephemeral_names = ephemeral_redis(set, configs, &redis_pairs(set));

    let mut remarks = Vec::new();
    for result in changes.turned(&[Turn::Same]) {
        if result.system != set.name || !result.loses_writes() {
            continue;
        }
        let why = if ephemeral_names.contains(&result.subject) {
            "it is a cache or for development, and had no lasting volume before either"
        } else {
            "it is a stated cache, or all its clients use it as one"
        };
        let text = format!("{} loses writes, which passes because {why}", result.subject);
        remarks.push(changes.with_written_names(&set.name, &text));
    }
    changes.remarks.extend(remarks);

    for text in &uses.use_change_messages {
        let line = changes.with_written_names(&set.name, text);
        if !changes.manifest_differences.contains(&line) {
            changes.manifest_differences.push(line);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_scenario::protocol::RunResults;

    #[rstest::rstest]
    #[case::a_note(RemarkKind::Note, 0, 0)]
    #[case::a_stand_in(RemarkKind::StandIn, 1, 0)]
    #[case::an_image_of_the_base(RemarkKind::FailedPull { image: "redis:7".into() }, 1, 0)]
    #[case::a_refusal(RemarkKind::Refusal, 0, 1)]
    fn the_kind_of_an_unchanged_remark_decides_and_not_its_words(
        #[case] kind: RemarkKind,
        #[case] shown: usize,
        #[case] undecided: usize,
    ) {
        let remark = Remark {
            text: format!(
                "another runs in its place: {}",
                redis_conformance_base::trust::TRUST_CHANGE_HINT
            ),
            kind,
            subject: None,
        };
        let (results, mut changes) =
            (RunResults { remarks: vec![remark], ..RunResults::default() }, Changes::default());
        let set_results = SetResults {
            base: results.clone(),
            change: results.clone(),
            upgrade: results,
            ..SetResults::default()
        };
        add_remarks(&ComparedSet::default(), &set_results, &mut changes);
        assert_eq!((changes.remarks.len(), changes.undecided.len()), (shown, undecided));
    }
}
