//! Compares the results of both versions, and applies what the change accepts.

use super::{
    loss::Loss,
    request::Request,
    rules::{Rules, is_result_of},
    set::Set,
    state::State,
    tried::Tried,
    unguarded,
    uses::Uses,
};
use crate::{
    config_file::Config,
    manifest::{
        Object, Roles, normal,
        roles::{ContainerId, Redis},
    },
    rules::{Category, category},
    scenario::{
        case::Case,
        protocol::{Remark, RemarkKind, Results},
        run::mark_untried,
        selection::Choice,
    },
    survival::{Event, Fate},
    verdicts::{
        Outcome, Reported, Standing, Verdict,
        change::{Changes, Found, GuaranteeRuns, Turn},
        finding::{Finding, Gap, Severity},
        rule_ids::{WAY_CLOSED, WORKLOAD_NOT_RESTARTED},
    },
};
use std::path::{Path, PathBuf};

/// Turns results into [`Changes`]. It runs nothing.
pub(super) struct Judge<'j> {
    pub(super) configs: &'j [Config; 2],
    pub(super) asked: &'j Request<'j>,
    /// The sets that differ.
    pub(super) all: &'j [Set],
}

impl<'j> Judge<'j> {
    pub(super) fn sets_to_run(&self) -> Vec<&'j Set> {
        let is_stopped = |set: &Set| {
            set.losses.iter().any(|loss| {
                loss.stops_redis
                    && reason(self.configs, &loss.finding.id, Some(&set.name)).is_none()
            })
        };
        // `--guarantee` names Rules of a system, which its events are not.
        let is_left_out = |set: &Set| {
            !self.asked.what.guarantees.is_empty()
                && set.states.iter().flatten().any(|state| state.form.is_some())
        };
        self.all
            .iter()
            .filter(|set| set.needs_run() && !is_stopped(set) && !is_left_out(set))
            .collect()
    }

    /// What these results show by themselves.
    pub(super) fn alone(&self, set: &Set, tried: &Tried) -> Changes {
        let mut changes = Changes::default();
        self.add(set, tried, &mut changes);
        changes.accept(|id, path| reason(self.configs, id, path));
        changes
    }

    /// Adds the results of some or all jobs of a set.
    pub(super) fn add(&self, set: &Set, tried: &Tried, changes: &mut Changes) {
        add_remarks(set, &tried.results, changes);
        compare(set, self.configs, tried.clone(), self.all.iter().any(Set::alters_redis), changes);
        if set.rules.is_none() {
            add_uses(set, self.configs, changes);
        }
        for result in unguarded::results(set, &tried.results[1].scenarios) {
            if self.configs[0].systems.exemption(&set.name, &result.guarantee).is_none() {
                changes.add_unguarded(&set.name, result);
            }
        }
    }

    /// Adds what is untested although all jobs of the set have run.
    pub(super) fn add_gaps(&self, set: &Set, tried: &Tried, changes: &mut Changes) {
        add_untested_rules(set, &tried.results, self.asked, changes);
        let is_only_upgrade =
            set.rules.is_none() && self.asked.events == [Choice::One(Event::Upgrade)];
        if is_only_upgrade && changes.changes.iter().all(|change| change.system != set.name) {
            changes.undecided.push(format!(
                "{} changed, and no upgrade could be tested on it; run gate without --event",
                set.name
            ));
        }
    }

    /// Applies the config file to the results of all sets.
    pub(super) fn accept(&self, changes: &mut Changes) {
        let [old, new] = self.configs;
        changes.add_removed_rules();
        changes.add_exemptions(&old.systems, &new.systems);
        changes.accept(|id, path| reason(self.configs, id, path));
    }

    /// Adds what the files show and no run has reported.
    pub(super) fn finish(&self, changes: &mut Changes) {
        for set in self.all {
            add_losses(set, self.configs, changes);
        }

        let [old, new] = self.configs;
        let to_accept: Vec<&str> = changes.to_accept(false).into_iter().map(|(id, _)| id).collect();
        let stale = new.accept.iter().filter(|entry| {
            old.accept.contains(entry) && to_accept.contains(&entry.finding.as_str())
        });
        let stale: Vec<String> = stale
            .map(|entry| {
                format!(
                    "{} was accepted for an earlier change; edit its reason to accept it again",
                    entry.finding
                )
            })
            .collect();
        changes.remarks.extend(stale);
    }
}

/// Why the change accepts an id for these manifests. An entry that the base already has was written
/// for an earlier change.
fn reason([old, new]: &[Config; 2], id: &str, manifests: Option<&str>) -> Option<String> {
    let covers = |path: &Path| {
        manifests.is_some_and(|name| {
            names_of(name, new).iter().any(|name| name.starts_with(normal(path)))
        })
    };
    let mut entries =
        new.accept.iter().filter(|entry| entry.finding == id && !old.accept.contains(entry));
    entries.find(|entry| entry.path.as_deref().is_none_or(covers)).map(|entry| entry.reason.clone())
}

/// A system and its manifests stand for each other in an entry of `accept`.
fn names_of(set: &str, config: &Config) -> Vec<PathBuf> {
    let own = normal(set.as_ref());
    let mut names = vec![own.clone()];
    for (system, source) in &config.systems.sources {
        let mut paths = source.manifests.iter().map(|path| normal(path));
        if system == set {
            names.extend(paths);
        } else if paths.any(|path| own.starts_with(path)) {
            names.push(system.into());
        }
    }
    names
}

/// Says which Rules of a system did not run. They block nothing if something else has tested the
/// changed Redis.
fn add_untested_rules(
    set: &Set,
    [_, after, _]: &[Results; 3],
    asked: &Request<'_>,
    changes: &mut Changes,
) {
    let documents =
        set.states.iter().flatten().flat_map(|state| &state.rendered.subject.system.documents);
    let is_selected = documents
        .flat_map(|document| &document.guarantees)
        .any(|guarantee| asked.what.takes(&guarantee.id));
    if !set.has_guarantees() || !is_selected {
        return;
    }
    let name = &set.name;
    if !asked.events.is_empty()
        && asked.events.iter().all(|choice| matches!(choice, Choice::One(_)))
    {
        changes.leave_out(format!(
            "--event leaves out the Rules of {name}, except scenarios with the tag of such an \
             event"
        ));
        return;
    }
    match set.rules.as_ref().map_or(0, Rules::draft_count) {
        0 => {}
        1 => changes.remarks.push(format!("{name} has 1 draft, which is not tested")),
        count => changes.remarks.push(format!("{name} has {count} drafts, which are not tested")),
    }
    let runs_events = set.rules.is_some() && asked.what.guarantees.is_empty();
    let has_no_verdict = after
        .scenarios
        .iter()
        .all(|result| matches!(result.outcome, Outcome::Skipped { .. } | Outcome::Broken { .. }));
    if set.alters_redis() && has_no_verdict && !runs_events {
        changes
            .undecided
            .push(format!("{name} changed, and none of the selected guarantees could be tested"));
    }
}

/// The first Rules of a system may fail, unless the change may be the cause: it `alters_redis`, or
/// the files of a built-in system.
fn compare(
    set: &Set,
    configs: &[Config; 2],
    tried: Tried,
    alters_redis: bool,
    changes: &mut Changes,
) {
    let [mut before, mut after, mut upgrade] = tried.results.map(Results::into_verdict);
    let mut replaced = tried.replaced.into_verdict();
    let followed = followed(set);
    rename(&mut before, &followed);
    for verdict in [&mut after, &mut upgrade] {
        verdict.accept(|id| reason(configs, id, Some(&set.name)));
    }
    let unpromised = without_volume(set, configs, &followed);
    [&mut before, &mut after, &mut upgrade]
        .into_iter()
        .for_each(|verdict| excuse_losses(verdict, &unpromised));
    changes.add_events(&set.name, &before, &after);
    if let Some(rules) = &set.rules {
        for (verdict, state) in [&mut before, &mut after].into_iter().zip(&set.states) {
            join_jobs(verdict, state.iter().flat_map(State::cases));
        }
        rules.align(&mut before, &mut after, &mut replaced);
    }
    let may_be_the_cause = alters_redis || set.edits_undeclared_built_in;
    let new_must_hold = set.rules.is_some() && (set.states[0].is_some() || may_be_the_cause);
    changes.add_guarantees(
        &set.name,
        &GuaranteeRuns { before: &before, after: &after, replaced: &replaced, new_must_hold },
    );
    changes.add_upgrade(&set.name, &before, &upgrade);
    let fails = |index: &usize| {
        let finding = &changes.findings[*index].finding;
        finding.severity > Severity::Warning || category(&finding.id) == Category::Client
    };
    for change in changes
        .changes
        .iter_mut()
        .filter(|change| change.system == set.name && unpromised.contains(&change.subject))
    {
        if change.turn == Turn::Worse
            && change.after == Some(Found::Fate(Fate::Loses))
            && !change.findings.iter().any(fails)
        {
            change.turn = Turn::Same;
        }
    }
}

/// Gives the results of several jobs the order of the features, and finds the guarantees of which
/// only side checks ran in any job.
fn join_jobs(verdict: &mut Verdict, all: impl Iterator<Item = Case>) {
    let mut cases = Vec::new();
    let mut results = Vec::new();
    for case in all {
        for mut result in verdict
            .scenarios
            .extract_if(.., |result| is_result_of(result, &case.guarantee, &case.scenario))
        {
            result.gap.take_if(|gap| *gap == Gap::OnlySideChecks);
            results.push(result);
            cases.push(case.clone());
        }
    }
    mark_untried(&cases, &mut results);
    verdict.scenarios.append(&mut results);
}

/// Each Redis that both versions have.
fn followed(set: &Set) -> Vec<[Redis; 2]> {
    let [Some(old), Some(new)] =
        set.states.each_ref().map(|state| Some(Roles::of(&state.as_ref()?.needed)))
    else {
        return Vec::new();
    };
    old.counterparts(&new)
        .into_iter()
        .zip(&new.redis)
        .filter_map(|(index, now)| Some([old.redis[index?].clone(), now.clone()]))
        .collect()
}

/// Gives each Redis of the base the names that it has after the change.
fn rename(before: &mut Verdict, followed: &[[Redis; 2]]) {
    for survival in
        before.scenarios.iter_mut().filter_map(|scenario| scenario.survival.as_deref_mut())
    {
        let is_it = |id: &ContainerId| {
            id.workload.to_string() == survival.redis && id.name == survival.container
        };
        let Some([_, new]) = followed.iter().find(|[old, _]| is_it(&old.server.id)) else {
            continue;
        };
        let name = new.server.id.workload.to_string();
        for finding in
            survival.details.findings.iter_mut().filter(|finding| finding.subject == survival.redis)
        {
            finding.subject.clone_from(&name);
        }
        (survival.redis, survival.container) = (name, new.server.id.name.clone());
    }
}

/// The Compose services that have no stated use and, in both versions, at most an anonymous volume.
/// `down` loses their data.
fn without_volume(set: &Set, configs: &[Config; 2], followed: &[[Redis; 2]]) -> Vec<String> {
    let is_of_compose = set
        .states
        .iter()
        .flatten()
        .all(|state| state.needed.objects.iter().any(Object::is_of_compose));
    let promises_nothing = |redis: &Redis| {
        !redis.data.volume.outlives_the_pod()
            && configs.iter().all(|config| config.stated_use(&redis.server.id.workload).is_none())
    };
    let all = followed.iter().filter(|both| is_of_compose && both.iter().all(promises_nothing));
    all.map(|[_, new]| new.server.id.workload.to_string()).collect()
}

/// Makes warnings of the errors that only say that these Redis lose data.
fn excuse_losses(verdict: &mut Verdict, redis: &[String]) {
    for scenario in verdict
        .scenarios
        .iter_mut()
        .filter(|scenario| scenario.outcome.standing() != Standing::Broken)
    {
        let Some(survival) =
            scenario.survival.as_deref_mut().filter(|survival| redis.contains(&survival.redis))
        else {
            continue;
        };
        let is_of_data = |finding: &Finding| {
            matches!(
                category(&finding.id),
                Category::NoVolume | Category::NoAppendOnlyFile | Category::DataLeftBehind
            )
        };
        let mut errors: Vec<&mut Finding> = survival
            .details
            .findings
            .iter_mut()
            .filter(|one| one.severity > Severity::Warning)
            .collect();
        if !errors.is_empty() && errors.iter().all(|finding| is_of_data(finding)) {
            errors.iter_mut().for_each(|finding| finding.severity = Severity::Warning);
            scenario.outcome = Outcome::Passed;
        }
    }
}

/// Adds what the change takes away, unless a run has reported the same.
fn add_losses(set: &Set, configs: &[Config; 2], changes: &mut Changes) {
    let Some(state) = &set.states[1] else { return };
    let of_runs = changes.findings.iter().enumerate().filter(|(index, _)| !changes.is_old(*index));
    let of_runs: Vec<Finding> = of_runs
        .filter(|(_, one)| normal(one.system.as_ref()) == normal(set.name.as_ref()))
        .map(|(_, one)| one.finding.clone())
        .collect();
    let has_one_redis = followed(set).len() == 1;
    for Loss { finding, .. } in &set.losses {
        let says_it = |other: &Finding| {
            let is_as_severe = other.severity >= finding.severity || other.accepted.is_some();
            // A client that fails in a run shows what follows from these, unless it may be that of
            // another Redis.
            let is_effect = match finding.id.as_str() {
                WAY_CLOSED => has_one_redis && category(&other.id) == Category::Client,
                id => id == WORKLOAD_NOT_RESTARTED && other.id == id,
            };
            other.has_cause_of(finding) && is_as_severe
                || is_effect && other.severity == Severity::Error
        };
        if !of_runs.iter().any(says_it) {
            // No run has tried the clients that took this way.
            changes.is_partial |= finding.id == WAY_CLOSED;
            let finding = Finding {
                accepted: reason(configs, &finding.id, Some(&set.name)),
                ..finding.clone()
            };
            let (of_compose, names) = (
                state.needed.objects.iter().any(Object::is_of_compose),
                state.applications.names.clone(),
            );
            changes.add_loss(Reported {
                of_compose,
                names,
                ..Reported::new(finding, &set.name, None)
            });
        }
    }
}

fn add_remarks(set: &Set, [before, after, upgrade]: &[Results; 3], changes: &mut Changes) {
    let remarks = if after.scenarios.is_empty() { &upgrade.remarks } else { &after.remarks };
    changes.undecided.extend(
        remarks
            .iter()
            .filter(|remark| remark.kind == RemarkKind::Refusal)
            .map(|remark| remark.text.clone()),
    );
    for image in set.new_images() {
        let failed_pull = remarks.iter().find(|remark| matches!(&remark.kind, RemarkKind::FailedPull { image: failed } if failed == image));
        changes.undecided.extend(
            failed_pull.map(|remark| format!("the new image was not tested: {}", remark.text)),
        );
    }
    for scenario in after.scenarios.iter().chain(&upgrade.scenarios) {
        changes.remarks.extend(scenario.helps().map(str::to_owned));
    }
    let is_shown = |remark: &&Remark| match remark.kind {
        RemarkKind::Note => !before.remarks.contains(remark),
        RemarkKind::StandIn | RemarkKind::FailedPull { .. } => true,
        RemarkKind::Refusal => false,
    };
    changes.remarks.extend(remarks.iter().filter(is_shown).map(|remark| remark.text.clone()));
}

/// Says where a use was restated or excuses a loss.
fn add_uses(set: &Set, configs: &[Config; 2], changes: &mut Changes) {
    let uses = Uses::of(set, configs);
    let unpromised = without_volume(set, configs, &followed(set));
    let excused = changes.turned(&[Turn::Same]).filter(|change| {
        change.system == set.name && change.after == Some(Found::Fate(Fate::Loses))
    });
    let excused = excused.map(|change| {
        let why = if unpromised.contains(&change.subject) {
            "it had no named volume before either"
        } else {
            "it is a stated cache, or all its clients use it as one"
        };
        format!("{} loses writes, which passes because {why}", change.subject)
    });
    let remarks: Vec<String> = excused.map(|text| changes.worded(&set.name, &text)).collect();
    changes.remarks.extend(remarks);
    for text in &uses.restated {
        let line = changes.worded(&set.name, text);
        if !changes.changed.contains(&line) {
            changes.changed.push(line);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            text: format!("another runs in its place: {}", crate::base::trust::REMEDY),
            kind,
        };
        let (results, mut changes) =
            (Results { remarks: vec![remark], ..Results::default() }, Changes::default());
        add_remarks(&Set::default(), &[results.clone(), results.clone(), results], &mut changes);
        assert_eq!((changes.remarks.len(), changes.undecided.len()), (shown, undecided));
    }
}
