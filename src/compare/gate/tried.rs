//! Runs `verify` for one job in both versions of the files, unless the same was run before.

use super::{
    budget::PodBudget,
    digest::digest,
    jobs::Job,
    past::{DockerImages, VerdictCache, digest_of_programs, is_confirmed_by},
    request::Request,
    set::Set,
    state::State,
    uses::Uses,
    version::Version,
};
use crate::{
    config_file::Config,
    manifest::normal,
    scenario::{
        case::{PODS_OF_AN_EVENT, order},
        problem::Problem,
        protocol::{self, Call, Comparison, Message, Results},
        selection::{Choice, Selection},
    },
    verdicts::{Exit, ScenarioResult, is_generic, survival::Event},
};
use anyhow::Context as _;
use serde_json::Value;
use std::{fs, hash::Hash};
use tokio_util::sync::CancellationToken;

/// What all runs of a comparison share.
pub(super) struct Runs<'r> {
    pub(super) versions: &'r [Version; 2],
    pub(super) configs: &'r [Config; 2],
    pub(super) asked: &'r Request<'r>,
    pub(super) cache: VerdictCache,
    budget: PodBudget,
    docker_images: DockerImages,
    /// Of each version, a digest of the programs under `images:`.
    programs: [String; 2],
}

/// What a run would start at once if it had the machine for itself.
#[derive(Clone, Copy)]
struct Load {
    /// Redis and Sentinel pods.
    pods: usize,
    /// So many of them count as one in its `--jobs`.
    pods_per_job: usize,
}

/// One job on its way.
pub(super) struct JobRun<'r> {
    pub(super) runs: &'r Runs<'r>,
    pub(super) set: &'r Set,
    pub(super) job: &'r Job,
    /// Interrupts it. A run that fails cancels this too.
    pub(super) stop: &'r CancellationToken,
    /// No cached verdict is used.
    pub(super) is_repeat: bool,
    /// Takes the side and the result of each scenario that ends before the job does.
    pub(super) on_scenario: &'r dyn Fn(usize, ScenarioResult),
}

/// What is asked of a run beside the manifests.
#[derive(Hash)]
struct Options {
    flags: Vec<String>,
    comparison: Comparison,
}

/// One call of `verify`.
struct Invocation<'i> {
    version: &'i Version,
    /// Systems or paths.
    names: &'i [String],
    options: &'i Options,
    /// The arguments that add files and values.
    files: &'i [String],
    load: Load,
}

/// The results of one version.
#[derive(Default)]
struct VersionVerdict {
    results: Results,
    /// Their key in the cache, if they come from a new run.
    new_key: Option<String>,
}

/// The results of a set; empty ones where nothing was to be tried.
#[derive(Clone, Default)]
pub(super) struct Tried {
    /// Before the change, after it, and of the upgrade.
    pub(super) results: [Results; 3],
    /// The base's version of each scenario that the change edits or removes, on the new manifests.
    pub(super) replaced: Results,
}

impl Tried {
    /// Adds the results of another job of the same set.
    pub(super) fn extend(&mut self, other: &Self) {
        for (own, more) in self
            .results
            .iter_mut()
            .zip(&other.results)
            .chain([(&mut self.replaced, &other.replaced)])
        {
            own.scenarios.extend_from_slice(&more.scenarios);
            for remark in &more.remarks {
                if !own.remarks.contains(remark) {
                    own.remarks.push(remark.clone());
                }
            }
        }
    }
}

impl<'r> Runs<'r> {
    pub(super) fn new(
        versions: &'r [Version; 2],
        configs: &'r [Config; 2],
        asked: &'r Request<'r>,
    ) -> Self {
        // A cluster or a namespace is for one run at a time.
        let budget = PodBudget::new(if asked.what.is_local { asked.jobs } else { 1 });
        // Without trust, both versions run the programs of the base.
        let programs = [0, usize::from(asked.trust_change)]
            .map(|side| digest_of_programs(&configs[side], &versions[side], asked.config_file()));
        Self {
            versions,
            configs,
            asked,
            cache: VerdictCache::default(),
            budget,
            docker_images: DockerImages::find(),
            programs,
        }
    }
}

impl JobRun<'_> {
    /// # Errors
    /// A run was interrupted, or gave no report.
    pub(super) async fn run(self) -> Result<Tried, Problem> {
        let [base, change] = self.runs.versions;
        let (before, after, upgrade) =
            futures::join!(self.verdict(base), self.verdict(change), self.upgrade());
        self.cache_if_new(&before, &after);
        self.cache_if_new(&after, &before);

        // A run that fails interrupts the others, so its error comes first.
        let results = match (before, after, upgrade) {
            (Ok(before), Ok(after), Ok(upgrade)) => [before.results, after.results, upgrade],
            (Err(problem), ..) | (_, Err(problem), _) | (.., Err(problem))
                if !problem.is_interrupt() =>
            {
                return Err(problem);
            }
            _ => return Err(Problem::interrupted()),
        };
        let replaced = self.replaced(&results[0]).await?;
        Ok(Tried { results: without_unchanged(results, self.set), replaced })
    }

    fn cache_if_new(
        &self,
        own: &Result<VersionVerdict, Problem>,
        other: &Result<VersionVerdict, Problem>,
    ) {
        let Ok(VersionVerdict { results, new_key: Some(key) }) = own else { return };
        let nothing = Results::default();
        self.cache(key, results, other.as_ref().map_or(&nothing, |other| &other.results));
    }

    /// Timing does not decide the events of a single Redis. Any other bad result must show in the
    /// `other` version too.
    fn cache(&self, key: &str, results: &Results, other: &Results) {
        let may_race = self
            .set
            .states
            .iter()
            .flatten()
            .any(|state| state.has_guarantees || !state.is_single(None));
        if !may_race || is_confirmed_by(results, other) {
            self.runs.cache.add(key.to_owned(), results);
        }
    }

    async fn verdict(&self, version: &Version) -> Result<VersionVerdict, Problem> {
        let Some(state) = &self.set.states[version.side] else {
            return Ok(VersionVerdict::default());
        };
        if self.is_only_upgrade() {
            return Ok(VersionVerdict::default());
        }
        let options = self.options_with_events(version);
        let key = self.key(
            version.side,
            (&state.name, &state.places, self.runs.docker_images.of(state)),
            &options,
        );
        if let Some(known) = self.cached(&key) {
            known
                .scenarios
                .iter()
                .for_each(|result| (self.on_scenario)(version.side, result.clone()));
            return Ok(VersionVerdict { results: known, new_key: None });
        }

        let (names, arguments) = if state.form.is_some() {
            (state.paths.iter().map(|path| version.as_path(path)).collect(), Vec::new())
        } else if state.needs_arguments {
            (state.paths.clone(), state.arguments())
        } else {
            (vec![state.name.clone()], Vec::new())
        };
        let on_result = |message| {
            if let Message::Scenario(result) = message
                && is_of(state, &result)
            {
                (self.on_scenario)(version.side, *result);
            }
        };
        let invocation = Invocation {
            version,
            names: &names,
            options: &options,
            files: &arguments,
            load: self.load(state).await,
        };
        let mut results = self.verify(invocation, on_result).await?;

        results.scenarios.retain(|scenario| is_of(state, scenario));
        for scenario in &mut results.scenarios {
            scenario.system.clone_from(&state.name);
        }
        Ok(VersionVerdict { results, new_key: Some(key) })
    }

    /// Runs the features of the base in the folder of the change, and with its confinement.
    async fn replaced(&self, before: &Results) -> Result<Results, Problem> {
        let set = self.set;
        let (Some(rules), Some(selected), [Some(old), Some(new)]) =
            (&set.rules, &self.job.scenarios, &set.states)
        else {
            return Ok(Results::default());
        };
        let scenarios = &rules.replaced_scenarios() & selected;
        if scenarios.is_empty() || before.scenarios.is_empty() {
            return Ok(Results::default());
        } else if !set.has_other_content() {
            return Ok(before.clone());
        }

        (self.runs.asked.progress)(&format!(
            "testing {} with the scenarios that the change edits or removes",
            set.name
        ));
        let [base, change] = self.runs.versions;
        let features =
            normal(&base.folder.join(base.features_of(&old.name, &self.runs.configs[0])?));
        let mut options = self.options_with_events(change);
        options.comparison.scenarios = Some(scenarios);
        options.comparison.features.insert(new.name.clone(), features);
        let names = std::slice::from_ref(&new.name);
        let invocation = Invocation {
            version: change,
            names,
            options: &options,
            files: &[],
            load: self.load(old).await,
        };
        let results = self.verify(invocation, drop).await?;

        let has_replaced =
            |run: &Results| run.scenarios.iter().any(|result| rules.is_of_replaced(result));
        if has_replaced(before) && !has_replaced(&results) {
            return Err(anyhow::anyhow!(
                "the scenarios of the base gave no result on the new manifests of {}",
                set.name
            )
            .into());
        }
        Ok(results)
    }

    /// Applies the set as it is after the change over the set as it was.
    async fn upgrade(&self) -> Result<Results, Problem> {
        let version = &self.runs.versions[1];
        let events = &self.job.events;
        let is_asked = (events.is_empty()
            || events.iter().any(|choice| choice.includes(Event::Upgrade)))
            && self.what(version).takes("GEN-9");
        let (None, [Some(old), Some(new)]) = (&self.set.rules, &self.set.states) else {
            return Ok(Results::default());
        };
        let running = [old, new].map(|state| state.running.hashes());
        // If the objects stay, the other events try the changed clients. Without those, the upgrade
        // must.
        let is_needed =
            old.hashes != new.hashes || running[0] != running[1] || self.is_only_upgrade();
        let has_redis_in_both = !old.redis.is_empty() && !new.redis.is_empty();
        if !(is_asked && is_needed && has_redis_in_both) {
            return Ok(Results::default());
        }

        let mut options = self.options(version, &self.what(version).of_a_path());
        options.flags.extend(["--event".into(), Event::Upgrade.to_string()]);
        options.comparison.is_old_supplied = true;
        let images = [old, new].map(|state| self.runs.docker_images.of(state));
        let key =
            self.key(1, (&self.set.name, &old.content, &new.places, &running, images), &options);
        if let Some(known) = self.cached(&key) {
            return Ok(known);
        }

        // The old manifests are rendered already, with their own values.
        let file = tempfile::Builder::new()
            .prefix("base")
            .suffix(".yaml")
            .tempfile_in(version.top.with_file_name(""));
        let file = file.context("there is no temporary file")?.into_temp_path();
        fs::write(&file, old.running.with_annotated_lives().to_yaml()?)
            .context("the old manifests cannot be written")?;
        let from = ["--from".to_owned(), file.display().to_string()];
        let paths: Vec<String> = new.paths.iter().map(|path| version.as_path(path)).collect();
        let load = load_of_events(new, 1).await;
        let files = [&new.arguments()[..], &from].concat();
        let report = self
            .verify(
                Invocation { version, names: &paths, options: &options, files: &files, load },
                drop,
            )
            .await?;

        let mut report = serde_json::json!(report);
        name_the_base(&mut report, &from[1]);
        let mut results: Results =
            serde_json::from_value(report).context("the report of the upgrade cannot be read")?;
        for scenario in &mut results.scenarios {
            scenario.system = self.set.names[1].clone().unwrap_or_default();
        }
        self.cache(&key, &results, &Results::default());
        Ok(results)
    }

    fn is_only_upgrade(&self) -> bool {
        !self.job.events.is_empty()
            && self.job.events.iter().all(|choice| *choice == Choice::One(Event::Upgrade))
    }

    /// The load of the run of one version.
    async fn load(&self, state: &State) -> Load {
        if self.job.scenarios.is_none() {
            return load_of_events(state, self.job.event_count(state.is_single(None))).await;
        }

        let mut cases = state.cases();
        cases.retain(|case| self.job.has(case));
        let pods = order(&cases).await.into_iter().map(|(_, weight)| weight.max(1)).sum();
        Load { pods, pods_per_job: 1 }
    }

    fn what(&self, version: &Version) -> Selection {
        let form = self.set.states[version.side].as_ref().and_then(|state| state.form.clone());
        // Fingerprints select the scenarios of a system, because the id of a Rule may differ
        // between the versions.
        let guarantees = if self.is_repeat || self.job.scenarios.is_some() {
            Vec::new()
        } else {
            self.runs.asked.what.guarantees.clone()
        };
        Selection { guarantees, ..form.unwrap_or_else(|| version.what(self.runs.asked)) }
    }

    /// With the events that need only one version.
    fn options_with_events(&self, version: &Version) -> Options {
        let mut options = self.options(version, &self.what(version));
        let events =
            self.job.events.iter().filter(|choice| **choice != Choice::One(Event::Upgrade));
        options.flags.extend(events.flat_map(|event| ["--event".to_owned(), event.to_string()]));
        options
    }

    fn options(&self, version: &Version, what: &Selection) -> Options {
        let uses = Uses::of(self.set, self.runs.configs);
        let mut flags =
            Selection { jobs: None, ..what.clone() }.options(self.runs.asked.config.as_deref());
        flags.extend((!uses.are_all_caches).then(|| "--all-findings".to_owned()));
        let comparison = Comparison {
            uses: uses.stated,
            unchanged: self.set.unchanged(),
            releases: version.selected.clone(),
            scenarios: self.job.scenarios.clone(),
            ..Comparison::default()
        };
        Options { flags, comparison }
    }

    /// The name of a verdict in the cache. Of the limits, the failover time of an operator decides
    /// it, and the trust decides what may run.
    fn key(&self, side: usize, content: impl Hash, options: &Options) -> String {
        let Runs { configs, asked, programs, .. } = self.runs;
        digest((
            content,
            &configs[side].limits,
            &programs[side],
            options,
            asked.trust_change,
            asked.variables,
        ))
    }

    fn cached(&self, key: &str) -> Option<Results> {
        if self.is_repeat { None } else { VerdictCache::read(key) }
    }

    async fn verify(
        &self,
        invocation: Invocation<'_>,
        on_result: impl FnMut(Message),
    ) -> Result<Results, Problem> {
        let Invocation { version, names, options, files, load } = invocation;
        let share = self.runs.budget.take(load.pods).await?;
        if self.stop.is_cancelled() {
            return Err(Problem::interrupted());
        }

        // A comparison must not depend on timing, so the limits of the config file are left out.
        let what = self.what(version);
        let own = ["--evidence", &what.evidence.display().to_string(), "--no-config-limits", "--"]
            .map(str::to_owned);
        let jobs = if what.is_local {
            Some((share.pods / load.pods_per_job).max(1))
        } else {
            what.jobs.map(usize::from)
        };
        let jobs = Vec::from_iter(jobs.map(|jobs| format!("--jobs={jobs}")));
        let call = Call {
            request: protocol::Request::Compare(options.comparison.clone()),
            arguments: &[&options.flags[..], files, &jobs, &own, names].concat(),
            folder: &version.folder,
            trust: &what.trust,
            shows_log: false,
        };
        let ended = call.run_until(self.stop, on_result).await?;
        let mut results = match ended.results {
            Some((results, _)) if !results.interrupted => results,
            None if !self.stop.is_cancelled() && ended.exit != Some(Exit::Interrupted) => {
                self.stop.cancel();
                let when = ["before", "after"][version.side];
                return Err(anyhow::anyhow!(
                    "the manifests could not be tested as they were {when} the change\n{}",
                    ended.failure()
                )
                .into());
            }
            _ => return Err(Problem::interrupted()),
        };

        // What cannot run is compared without a run.
        let is_untested = |scenario: &ScenarioResult| {
            scenario.survival.as_ref().is_some_and(|survival| {
                survival.container.is_empty() && version.untested.contains(&survival.redis)
            })
        };
        results.scenarios.retain(|scenario| !is_untested(scenario));
        Ok(results)
    }
}

async fn load_of_events(state: &State, events: usize) -> Load {
    let pods = state.rendered.subject.weight().await;
    // `verify` counts the pods of a set as fewer, but their Sentinels and probes use the processors
    // even while an event waits.
    let pods_per_job = if state.is_single(None) { 1 } else { pods.min(PODS_OF_AN_EVENT) };
    Load { pods: pods * events, pods_per_job }
}

/// A Redis that the change does not touch decides nothing, even if it ran.
fn without_unchanged(mut verdicts: [Results; 3], set: &Set) -> [Results; 3] {
    let unchanged = set.unchanged();
    for verdict in &mut verdicts {
        verdict.scenarios.retain(|scenario| {
            scenario.survival.as_ref().is_none_or(|survival| !unchanged.contains(&survival.redis))
        });
    }
    verdicts
}

/// Replaces each place in the temporary file of the old manifests, whose name and lines tell a
/// reader nothing.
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
                let numbers = after
                    .split(|c: char| c != ':' && !c.is_ascii_digit())
                    .next()
                    .unwrap_or_default()
                    .trim_end_matches(':');
                *text = [before, BASE, after.strip_prefix(numbers).unwrap_or(after)].concat();
            }
        }
        _ => {}
    }
}

/// Whether a result belongs to this set. A folder may hold other deployments, or have the name of a
/// system.
fn is_of(state: &State, result: &ScenarioResult) -> bool {
    let has_its_name = normal(result.system.as_ref()) == normal(state.name.as_ref());
    let is_of_a_path = result.survival.is_some() || is_generic(&result.guarantee);
    state.form.is_some()
        || if state.has_guarantees {
            result.system == state.name
        } else {
            has_its_name && is_of_a_path
        }
}
