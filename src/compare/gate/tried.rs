//! Runs `verify` in a version of the files, unless the same was run before.

use super::{past, request::Request, set::Set, state::State, uses::Uses, version::Version};
use crate::{
    config_file::Config,
    manifest::{normal, relative},
    scenario::{
        problem::Problem,
        protocol::{self, Call, Comparison, RemarkKind, Results},
        selection::{Choice, Selection},
    },
    targets::image::is_without_registries,
    verdicts::{ScenarioResult, is_generic, survival::Event},
};
use anyhow::Context as _;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;
use std::{collections::BTreeSet, fs, hash::Hash};

/// Upgrades that run on this machine at the same time, each in a process of its own.
const AT_ONCE: usize = 4;

/// What is run in both versions.
pub(super) struct Runs<'r> {
    pub(super) versions: &'r [Version; 2],
    pub(super) configs: &'r [Config; 2],
    pub(super) asked: &'r Request<'r>,
    pub(super) events: &'r [Choice],
    pub(super) guarantees: &'r [String],
    /// No cached verdict is used.
    pub(super) is_repeat: bool,
}

/// What is asked of a run beside the manifests.
#[derive(Hash, PartialEq)]
struct Options {
    flags: Vec<String>,
    comparison: Comparison,
}

/// The results of a set; empty ones where nothing was to be tried.
pub(super) struct Tried {
    /// Before the change, after it, and of the upgrade.
    pub(super) results: [Results; 3],
    /// The base's version of each scenario that the change edits or removes, on the new manifests.
    pub(super) replaced: Results,
}

impl Runs<'_> {
    /// The results of each set.
    ///
    /// # Errors
    /// A run gave no report.
    pub(super) async fn all(&self, sets: &[&Set]) -> Result<Vec<Tried>, Problem> {
        let (at_once, [old, new]) = (if self.asked.what.is_local { AT_ONCE } else { 1 }, self.versions);
        let upgrades = stream::iter(sets).map(|set| upgrade(new, set, self)).buffered(at_once).try_collect::<Vec<_>>();
        let (before, after) = (verdicts(old, sets, self), verdicts(new, sets, self));
        // A cluster or a namespace is for one run at a time.
        let (before, after, upgrades) =
            if at_once > 1 { futures::try_join!(before, after, upgrades)? } else { (before.await?, after.await?, upgrades.await?) };
        let mut all = Vec::new();
        for (((before, after), upgrade), set) in before.into_iter().zip(after).zip(upgrades).zip(sets) {
            let replaced = self.replaced(set, &before).await?;
            all.push(Tried { results: without_unchanged([before, after, upgrade], set), replaced });
        }
        Ok(all)
    }

    /// Runs the features of the base in the folder of the change, and with its confinement.
    async fn replaced(&self, set: &Set, before: &Results) -> Result<Results, Problem> {
        let (Some(rules), [Some(old), Some(new)]) = (&set.rules, &set.states) else { return Ok(Results::default()) };
        let mut scenarios = rules.replaced_scenarios();
        if let Some(selected) = self.scenarios(set) {
            scenarios.retain(|scenario| selected.contains(scenario));
        }
        if scenarios.is_empty() || before.scenarios.is_empty() {
            return Ok(Results::default());
        } else if !set.has_other_content() {
            return Ok(before.clone());
        }
        (self.asked.progress)(&format!("testing {} with the scenarios that the change edits or removes", set.name));
        let [base, change] = self.versions;
        let mut options = self.options_with_events(change, set);
        options.comparison.scenarios = Some(scenarios);
        options.comparison.features.insert(new.name.clone(), normal(&base.folder.join(&self.configs[0].systems.own[&old.name].features)));
        let mut results = run(change, std::slice::from_ref(&new.name), &options, &[], &change.what(self.asked)).await?;
        for result in results.scenarios.iter_mut().filter(|result| result.place.file.starts_with(&base.top)) {
            result.place.file = relative(&base.folder, &result.place.file).into();
        }
        let has_replaced = |run: &Results| run.scenarios.iter().any(|result| rules.is_of_replaced(result));
        if has_replaced(before) && !has_replaced(&results) {
            return Err(anyhow::anyhow!("the scenarios of the base gave no result on the new manifests of {}", set.name).into());
        }
        Ok(results)
    }

    /// The only scenarios of a team's system that need to run; `None` for all. The id of a Rule may differ between the versions.
    fn scenarios(&self, set: &Set) -> Option<BTreeSet<String>> {
        let rules = set.rules.as_ref()?;
        if self.is_repeat {
            return Some(rules.scenarios_of(self.guarantees));
        }
        (!set.has_other_content()).then(|| rules.scenarios_of(&rules.changed_ids()))
    }

    fn what(&self, version: &Version, set: &Set) -> Selection {
        let form = set.states[version.side].as_ref().and_then(|state| state.form.clone());
        let guarantees = if self.is_repeat && set.rules.is_some() { Vec::new() } else { self.guarantees.to_vec() };
        Selection { guarantees, ..form.unwrap_or_else(|| version.what(self.asked)) }
    }

    /// The events that were asked for and that need only one version.
    fn named_events(&self) -> Vec<Choice> {
        self.events.iter().copied().filter(|choice| *choice != Choice::One(Event::Upgrade)).collect()
    }

    fn options_with_events(&self, version: &Version, set: &Set) -> Options {
        let named = self.named_events();
        let mut events = named.clone();
        if (named.is_empty() || named.contains(&Choice::Default)) && self.guarantees.is_empty() {
            events.extend(set.touched_events().into_iter().map(Choice::One));
            events.extend((named.is_empty() && !events.is_empty()).then_some(Choice::Default));
        }
        let mut options = self.options(version, &self.what(version, set), set);
        options.flags.extend(events.into_iter().flat_map(|event| ["--event".to_owned(), event.to_string()]));
        options
    }

    fn options(&self, version: &Version, what: &Selection, set: &Set) -> Options {
        let uses = Uses::of(set, self.configs);
        let mut flags = what.options(self.asked.config.as_deref());
        flags.extend((!uses.are_all_caches).then(|| "--all-findings".to_owned()));
        let comparison = Comparison {
            uses: uses.stated,
            unchanged: set.unchanged(),
            releases: version.selected.clone(),
            scenarios: self.scenarios(set),
            ..Comparison::default()
        };
        Options { flags, comparison }
    }

    /// The name of a verdict in the cache. Of the limits, the failover time of an operator decides it, and the trust decides what may run.
    fn key(&self, side: usize, content: impl Hash, options: &Options) -> String {
        past::key((content, &self.configs[side].limits, options, self.asked.trust_change, self.asked.variables))
    }

    fn cached(&self, key: &str) -> Option<Results> {
        if self.is_repeat { None } else { past::read(key) }
    }
}

/// A Redis that the change does not touch decides nothing, even if it ran.
fn without_unchanged(mut verdicts: [Results; 3], set: &Set) -> [Results; 3] {
    let unchanged = set.unchanged();
    for verdict in &mut verdicts {
        verdict.scenarios.retain(|scenario| scenario.survival.as_ref().is_none_or(|survival| !unchanged.contains(&survival.redis)));
    }
    verdicts
}

fn cache_unless_pull_failed(key: &str, verdict: &Results) {
    // The registry may give the image next time.
    if is_without_registries() || !verdict.remarks.iter().any(|remark| matches!(remark.kind, RemarkKind::FailedPull { .. })) {
        past::keep(key, verdict);
    }
}

/// Applies the set as it is after the change over the set as it was.
async fn upgrade(version: &Version, set: &Set, runs: &Runs<'_>) -> Result<Results, Problem> {
    let is_asked = (runs.events.is_empty() || runs.events.iter().any(|choice| choice.includes(Event::Upgrade)))
        && runs.what(version, set).takes("GEN-9");
    let (None, [Some(old), Some(new)]) = (&set.rules, &set.states) else { return Ok(Results::default()) };
    let running = [old, new].map(|state| state.running.hashes());
    // If the objects stay, the other events try the changed clients. Without those, the upgrade must.
    let is_needed = old.hashes != new.hashes || running[0] != running[1] || runs.events == [Choice::One(Event::Upgrade)];
    if !is_asked || old.redis.is_empty() || new.redis.is_empty() || !is_needed {
        return Ok(Results::default());
    }
    let what = runs.what(version, set).of_a_path();
    let mut options = runs.options(version, &what, set);
    options.flags.extend(["--event".into(), Event::Upgrade.to_string()]);
    options.comparison.is_old_supplied = true;
    let key = || runs.key(1, (&set.name, &old.content, &new.places, &running), &options);
    if let Some(known) = runs.cached(&key()) {
        return Ok(known);
    }
    // The old manifests are rendered already, with their own values.
    let file = tempfile::Builder::new().prefix("base").suffix(".yaml").tempfile_in(version.top.with_file_name(""));
    let file = file.context("there is no temporary file")?;
    fs::write(&file, old.running.to_yaml()?).context("the old manifests cannot be written")?;
    let from = ["--from".to_owned(), file.path().display().to_string()];
    let paths: Vec<String> = new.paths.iter().map(|path| version.as_path(path)).collect();
    let report = run(version, &paths, &options, &[&new.arguments()[..], &from].concat(), &what).await?;
    let mut report = serde_json::json!(report);
    name_the_base(&mut report, &from[1]);
    let report: Results = serde_json::from_value(report).context("the report of the upgrade cannot be read")?;
    let system = set.names[1].clone().unwrap_or_default();
    let scenarios = report.scenarios.into_iter().map(|scenario| ScenarioResult { system: system.clone(), ..scenario }).collect();
    let verdict = Results { scenarios, ..report };
    cache_unless_pull_failed(&key(), &verdict);
    Ok(verdict)
}

/// Replaces each place in the temporary file of the old manifests, whose name and lines tell a reader nothing.
fn name_the_base(report: &mut Value, file: &str) {
    const BASE: &str = "the base of the change";
    if report["file"] == file {
        (report["line"], report["column"]) = (Value::from(0), Value::from(0));
    }
    match report {
        Value::Array(items) => items.iter_mut().for_each(|item| name_the_base(item, file)),
        Value::Object(fields) => fields.values_mut().for_each(|field| name_the_base(field, file)),
        Value::String(text) => {
            while let Some((before, after)) = text.split_once(file) {
                let numbers = after.split(|c: char| c != ':' && !c.is_ascii_digit()).next().unwrap_or_default().trim_end_matches(':');
                *text = [before, BASE, after.strip_prefix(numbers).unwrap_or(after)].concat();
            }
        }
        _ => {}
    }
}

/// The sets of one run, each with its index.
struct Batch<'s> {
    options: Options,
    /// The index of a set that shares its run with no other.
    alone: Option<usize>,
    group: Vec<(usize, &'s State)>,
}

/// What each set came to in a version.
async fn verdicts(version: &Version, sets: &[&Set], runs: &Runs<'_>) -> Result<Vec<Results>, Problem> {
    let side = version.side;
    if runs.named_events().is_empty() && !runs.events.is_empty() {
        return Ok(vec![Results::default(); sets.len()]);
    }
    // A pull changes what the images of the cache are, and with them the key.
    let key = |set: &Set, options: &Options| set.states[side].as_ref().map(|state| runs.key(side, (&state.name, &state.places), options));
    let (mut verdicts, mut missing) = (Vec::new(), Vec::<Batch<'_>>::new());
    for (index, set) in sets.iter().enumerate() {
        let options = runs.options_with_events(version, set);
        let known = key(set, &options).map_or_else(|| Some(Results::default()), |key| runs.cached(&key));
        if let (None, Some(state)) = (&known, &set.states[side]) {
            let alone = state.runs_alone.then_some(index);
            match missing.iter_mut().find(|batch| batch.options == options && batch.alone == alone) {
                Some(batch) => batch.group.push((index, state)),
                None => missing.push(Batch { options, alone, group: vec![(index, state)] }),
            }
        }
        verdicts.push(known.unwrap_or_default());
    }
    for Batch { options, alone, group } in missing {
        let (names, with) = match (alone, group.as_slice()) {
            (Some(_), [(_, state)]) if state.form.is_some() => (state.paths.iter().map(|path| version.as_path(path)).collect(), Vec::new()),
            (Some(_), [(_, state)]) => (state.paths.clone(), state.arguments()),
            // An overlay may start from the same state as its base.
            _ => (group.iter().map(|(_, state)| &state.name).collect::<BTreeSet<_>>().into_iter().cloned().collect(), Vec::new()),
        };
        let report = run(version, &names, &options, &with, &runs.what(version, sets[group[0].0])).await?;
        for (index, state) in group {
            let is_draft = |scenario: &ScenarioResult| sets[index].rules.as_ref().is_some_and(|rules| rules.is_of_draft(side, scenario));
            let named = |scenario: &ScenarioResult| ScenarioResult { system: state.name.clone(), ..scenario.clone() };
            let scenarios = report.scenarios.iter().filter(|scenario| is_of(state, scenario) && !is_draft(scenario)).map(named).collect();
            verdicts[index] = Results { scenarios, remarks: report.remarks.clone(), interrupted: report.interrupted };
            if let Some(key) = key(sets[index], &options) {
                cache_unless_pull_failed(&key, &verdicts[index]);
            }
        }
    }
    Ok(verdicts)
}

/// Whether a result of a shared run belongs to this set. A system may have the name of a folder.
fn is_of(state: &State, result: &ScenarioResult) -> bool {
    let has_its_name = normal(result.system.as_ref()) == normal(state.name.as_ref());
    let is_of_a_path = result.survival.is_some() || is_generic(&result.guarantee);
    state.form.is_some() || if state.has_guarantees { result.system == state.name } else { has_its_name && is_of_a_path }
}

async fn run(version: &Version, names: &[String], options: &Options, files: &[String], what: &Selection) -> Result<Results, Problem> {
    // A comparison must not depend on timing, so the limits of the config file are left out.
    let own = ["--evidence", &what.evidence.display().to_string(), "--no-config-limits", "--"].map(str::to_owned);
    let call = Call {
        request: protocol::Request::Compare(options.comparison.clone()),
        arguments: &[&options.flags[..], files, &own, names].concat(),
        folder: &version.folder,
        trust: &what.trust,
        shows_log: false,
    };
    let ended = call.run(|_, _| {}).await?;
    let Some((mut results, _)) = ended.results else {
        let when = ["before", "after"][version.side];
        return Err(anyhow::anyhow!("the manifests could not be tested as they were {when} the change\n{}", ended.failure()).into());
    };
    // What cannot run is compared without a run.
    let is_untested = |scenario: &ScenarioResult| {
        scenario.survival.as_ref().is_some_and(|survival| survival.container.is_empty() && version.untested.contains(&survival.redis))
    };
    results.scenarios.retain(|scenario| !is_untested(scenario));
    Ok(results)
}
