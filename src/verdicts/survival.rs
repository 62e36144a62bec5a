//! What becomes of a Redis' acknowledged writes at each event, and why.

use super::{
    Reported, ScenarioResult, Standing, Verdict,
    doubt::Doubt,
    finding::{Finding, Severity},
    workers::WorkerResult,
};
pub(crate) use crate::survival::Event;
pub use crate::survival::{Capacity, Failover, Fate, InFlight, Probe, Rollback, WhenFull};
use crate::{
    manifest::{
        Place,
        applications::{Origin, Purpose, Use},
        compose::Names,
    },
    survival::{check::listening::Listens, observation::Attempt},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// Why something was lost or did not start: one sentence, and the line of the manifests that makes
/// it so.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    /// `the data directory /data is an emptyDir`.
    pub text: String,
    /// File, line and column; `None` where no line is responsible.
    #[serde(flatten)]
    pub place: Option<Place>,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        match &self.place {
            Some(place) => write!(f, " ({})", Place { column: 0, ..place.clone() }),
            None => Ok(()),
        }
    }
}

/// What one event did to one Redis.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Survival {
    /// `StatefulSet shop/redis`; empty where the manifests have none.
    pub redis: String,
    /// The container's name.
    pub container: String,
    /// What happened.
    pub event: Event,
    /// Redis is a service of a Compose file, and users of Docker Compose know the event by this
    /// name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compose: Option<String>,
    /// The worst fate of its pods.
    pub fate: Fate,
    /// Why it was not tried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Writes that Redis acknowledged before the event.
    pub acknowledged: usize,
    /// Those of them that are gone or changed.
    pub lost: usize,
    /// How long clients could not write, in milliseconds. Of several faults, the longest outage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub down_ms: Option<u64>,
    /// Why writes are gone or Redis is.
    pub causes: Vec<Cause>,
    /// The fate of each pod that was tried.
    pub pods: BTreeMap<String, Fate>,
    /// What else was measured and found.
    #[serde(flatten)]
    pub details: Details,
}

/// The measurements and findings of one event. Older reports have none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Details {
    /// The Redis is a service of a Compose file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) of_compose: bool,
    #[serde(skip_serializing_if = "Names::is_empty")]
    pub(crate) compose_names: Names,
    /// The Compose services with several containers, by their names in JSON.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) scaled_services: Vec<String>,
    /// The file of the Redis, if its deployment is named after another of several paths.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) defined_in: Option<String>,
    /// An upgrade was not tried, because the old manifests do not run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) old_do_not_run: bool,
    /// The other Redis of its set under which the events of the whole set are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failover_under: Option<String>,
    /// The writes made during the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<InFlight>,
    /// Each time that a master was replaced, or should have been.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failovers: Vec<Failover>,
    /// The faults of the event that were not injected, because an earlier one had no good end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) faults_left_out: Option<String>,
    /// Whether the deployment ended with one writable master per shard and all replicas in sync.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovered: Option<bool>,
    /// After an upgrade, what applying the old manifests again did.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback: Option<Rollback>,
    /// The workloads that an upgrade had to restart, because the change itself does not.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restarted: Vec<String>,
    /// What an event at a limit measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capacity: Option<Capacity>,
    /// How clients connected: `Service redis`, `the Sentinels`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients: Option<String>,
    /// The tries of the applications' connections.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) connections: Vec<Attempt>,
    /// What became of each application that ran.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) workers: Vec<WorkerResult>,
    /// The scenario tested the applications, and says nothing about the data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) only_workers: bool,
    /// What the Redis is used for, if that is known.
    #[serde(rename = "use", skip_serializing_if = "Option::is_none")]
    pub(crate) purpose: Option<Purpose>,
    /// Lost data is no finding for that use.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) may_lose_data: bool,
    /// The Redis is in a Compose project for development or tests.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) for_development: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) doubt: Option<Doubt>,
    /// Evidence that the machine stalled, so that the times are too long.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stalled: Option<String>,
    /// What is wrong, and why.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Finding>,
    /// The source lines of the findings by location, without secrets. Redacting a result fills them
    /// in.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub excerpts: BTreeMap<String, String>,
}

impl super::ScenarioResult {
    /// Whether it is an upgrade from manifests that do not run.
    pub(crate) fn has_no_data_to_keep(&self) -> bool {
        self.survival.as_ref().is_some_and(|survival| survival.details.old_do_not_run)
    }
}

impl Survival {
    pub(crate) fn name(&self) -> &str {
        if self.redis.is_empty() { "Redis" } else { &self.redis }
    }

    /// Whether another Redis of its set has the result of this event.
    pub(crate) fn leaves_to_its_set(&self, event: Event) -> bool {
        self.details.failover_under.is_some() && event.spec().needs.has_several_pods()
    }

    /// Whether the event did not run, or an application has no result.
    pub(crate) fn is_untested(&self) -> bool {
        let workers = &self.details.workers;
        let is_open = |result: &WorkerResult| matches!(result.listens, Listens::NotTested { .. });
        self.fate == Fate::NotTried && (!self.details.only_workers || workers.iter().any(is_open))
    }

    /// The writes made during the event, if any of them is lost.
    pub(crate) fn lost_in_flight(&self) -> Option<&InFlight> {
        self.details.in_flight.as_ref().filter(|writes| writes.lost > 0)
    }

    /// Whether writes made before the event are lost. At an event on request, `lost` counts the
    /// others too.
    pub(crate) fn loses_earlier_writes(&self) -> bool {
        self.fate == Fate::Loses
            && !(self.event.is_on_request()
                && self.lost_in_flight().is_some_and(|writes| writes.lost == self.lost))
    }

    /// Whether it fails `--require`: earlier writes are gone, or more later ones than the settings
    /// allow.
    pub(crate) fn loses(&self) -> bool {
        self.fate >= Fate::Loses
            || self.lost_in_flight().is_some_and(|writes| writes.allowed_by.is_none())
    }

    /// Why it does not prove that writes survive, although they did.
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        self.details.doubt.filter(|_| self.fate <= Fate::Waits && !self.loses())
    }

    /// Whether the config file states a use that needs its data at this event.
    pub(super) fn must_keep_data(&self) -> bool {
        let stated =
            self.details.purpose.as_ref().filter(|purpose| purpose.origin == Origin::Stated);
        let applies = !self.details.for_development && !self.event.changes_manifests();
        applies && stated.is_some_and(|purpose| purpose.kind != Use::Cache)
    }

    /// Whether the deployment did not start or did not recover.
    pub(crate) fn stays_down(&self) -> bool {
        self.fate == Fate::NeverStarts || self.details.recovered == Some(false)
    }

    /// Whether the outage ended only because the run removed the pod from its lost node. A
    /// Deployment does not wait for that.
    pub(crate) fn needed_forced_deletion(&self) -> bool {
        let failed_over =
            self.details.failovers.iter().any(|failover| failover.new_master.is_some());
        self.event == Event::NodeLost
            && self.redis.starts_with("StatefulSet ")
            && self.down_ms.is_some()
            && !failed_over
    }
}

/// One Redis of a run with all its events; causes that several events share stand once.
#[derive(Debug, Serialize)]
pub struct Survivals<'v> {
    /// The manifests as the user named them.
    pub system: &'v str,
    /// `StatefulSet shop/redis`.
    pub redis: &'v str,
    /// The container's name.
    pub container: &'v str,
    /// By event.
    pub results: BTreeMap<Event, Outcome<'v>>,
    /// What results refer to by number.
    pub causes: Vec<&'v Cause>,
}

/// What one event did, with its causes by number.
#[derive(Debug, Serialize)]
pub struct Outcome<'v> {
    /// How users of Docker Compose know the event, if Redis is a service of a Compose file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compose: Option<&'v str>,
    /// The worst fate of all pods and repetitions.
    pub fate: Fate,
    /// Why it was not tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<&'v str>,
    /// Writes that Redis acknowledged before the event.
    pub acknowledged: usize,
    /// Those of them that are gone or changed.
    pub lost: usize,
    /// How long clients could not write, in milliseconds. Of several faults, the longest outage.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub down_ms: Option<u64>,
    /// Numbers in the list of causes.
    pub causes: Vec<usize>,
    /// The fate of each pod that was tried.
    pub pods: &'v BTreeMap<String, Fate>,
    /// What else was measured, without findings and excerpts.
    #[serde(flatten)]
    pub details: Details,
    /// Indices into [`Verdict::findings`], of all repetitions.
    pub findings: Vec<usize>,
    /// The worst repetition.
    #[serde(skip)]
    pub(crate) worst: &'v Survival,
    /// How its scenario ended.
    #[serde(skip)]
    pub(crate) standing: Standing,
}

impl Outcome<'_> {
    /// Its findings without the warnings that have nothing to do with the event.
    pub(crate) fn explained_by(&self, all: &[Reported]) -> Vec<usize> {
        let explains = |finding: &Finding| {
            finding.events.contains(&self.worst.event)
                || finding.events.is_empty()
                    && (finding.severity > Severity::Warning || self.worst.loses())
                || finding.severity == Severity::Error
        };
        self.findings.iter().copied().filter(|&index| explains(&all[index].finding)).collect()
    }
}

impl Verdict {
    /// The scenarios that are about an event, each with its record.
    pub(crate) fn events(&self) -> impl Iterator<Item = (&ScenarioResult, &Survival)> + Clone {
        self.rows().filter(|(_, row)| !row.details.only_workers)
    }

    /// The same with the scenarios about applications.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (&ScenarioResult, &Survival)> + Clone {
        self.scenarios.iter().filter_map(|scenario| Some((scenario, scenario.survival.as_deref()?)))
    }

    /// Each Redis whose survival was tried, in the order of the run.
    #[must_use]
    pub fn survivals(&self) -> Vec<Survivals<'_>> {
        self.survivals_in(
            self.scenarios.iter().map(|scenario| (&scenario.system, scenario.survival.as_deref())),
        )
    }

    /// The same, borrowing the system and the record of each scenario from `records`.
    pub(crate) fn survivals_in<'v>(
        &self,
        records: impl Iterator<Item = (&'v String, Option<&'v Survival>)>,
    ) -> Vec<Survivals<'v>> {
        let rows = self
            .scenarios
            .iter()
            .zip(records)
            .filter_map(|(scenario, (system, survival))| Some((scenario, system, survival?)));
        let (of_workers, of_events): (Vec<_>, Vec<_>) =
            rows.partition(|(_, _, survival)| survival.details.only_workers);
        let mut all: Vec<Survivals<'v>> = Vec::new();
        let findings = self.findings();
        for (scenario, system, survival) in of_events.into_iter().chain(of_workers) {
            let same = |known: &Survivals<'_>| {
                (known.system, known.redis, known.container)
                    == (system.as_str(), survival.redis.as_str(), survival.container.as_str())
            };
            let at = all.iter().position(same).unwrap_or_else(|| {
                let (redis, container) = (&survival.redis, &survival.container);
                all.push(Survivals {
                    system,
                    redis,
                    container,
                    results: BTreeMap::new(),
                    causes: Vec::new(),
                });
                all.len() - 1
            });
            let own = self.findings_of(scenario);
            let indices = own
                .iter()
                .filter_map(|finding| findings.iter().position(|known| known.is(system, finding)));
            all[at].take(survival, scenario.outcome.standing(), indices.collect());
        }
        all
    }

    /// The worst fate of each of these events, with the Redis that met it; an event without a
    /// result, or with a doubt, was not tried. What another shard tries is left to it.
    pub(super) fn required(&self, events: &[Event]) -> Vec<(Event, Fate, String)> {
        let all = self.survivals();
        let fate = |result: &Outcome<'_>| match result.fate {
            _ if result.standing == Standing::Broken => Fate::NotTried,
            _ if result.worst.loses() => Fate::Loses,
            _ if result.worst.doubt().is_some() => Fate::NotTried,
            fate => fate,
        };
        let worst = |&event: &Event| {
            let shard = self.shard.as_ref().filter(|shard| shard.leaves_out_any(event));
            let own = all.iter().filter(|redis| {
                !shard.is_some_and(|shard| shard.leaves_out(redis.system, redis.redis, event))
            });
            let own = own.filter(|redis| {
                !redis.results.values().any(|result| result.worst.leaves_to_its_set(event))
            });
            let fates = own
                .map(|redis| (redis.results.get(&event).map_or(Fate::NotTried, fate), redis.redis));
            let (fate, redis) = fates
                .max_by_key(|(fate, _)| *fate)
                .or(shard.is_none().then_some((Fate::NotTried, "")))?;
            Some((event, fate, redis.to_owned()))
        };
        events.iter().filter_map(worst).collect()
    }
}

impl<'v> Survivals<'v> {
    /// Of several parts or repetitions the worst one counts, with the longest outage and the
    /// failovers of all.
    fn take(&mut self, survival: &'v Survival, standing: Standing, mut findings: Vec<usize>) {
        let rank = |one: &Survival, standing: Standing| {
            (
                one.loses(),
                one.fate,
                standing,
                one.stays_down(),
                one.doubt().is_some(),
                one.details.faults_left_out.is_some(),
                one.lost_in_flight().map(|writes| writes.lost),
                one.down_ms,
            )
        };
        let mut known = self.results.get_mut(&survival.event);
        findings.extend(known.iter().flat_map(|known| &known.findings));
        findings.sort_unstable();
        findings.dedup();
        if let Some(known) = known.as_mut().filter(|_| survival.details.only_workers) {
            known.findings = findings;
            return known.details.add_workers(&survival.details.workers);
        }
        let mut failovers =
            known.as_ref().map(|known| known.details.failovers.clone()).unwrap_or_default();
        failovers.extend(survival.details.failovers.iter().cloned());
        let outages = known.as_ref().and_then(|known| known.down_ms).max(survival.down_ms);
        if let Some(known) =
            known.filter(|known| rank(known.worst, known.standing) >= rank(survival, standing))
        {
            (known.findings, known.down_ms, known.details.failovers) =
                (findings, known.down_ms.and(outages), failovers);
            return;
        }
        let numbers = survival.causes.iter().map(|cause| {
            self.causes.iter().position(|known| *known == cause).unwrap_or_else(|| {
                self.causes.push(cause);
                self.causes.len() - 1
            })
        });
        let causes = numbers.collect();
        let Survival { fate, acknowledged, lost, ref pods, .. } = *survival;
        let down_ms = survival.down_ms.and(outages);
        let (compose, reason) = (survival.compose.as_deref(), survival.reason.as_deref());
        let details = Details {
            findings: Vec::new(),
            excerpts: BTreeMap::new(),
            failovers,
            ..survival.details.clone()
        };
        self.results.insert(
            survival.event,
            Outcome {
                compose,
                fate,
                reason,
                acknowledged,
                lost,
                down_ms,
                causes,
                pods,
                details,
                findings,
                worst: survival,
                standing,
            },
        );
    }
}

#[cfg(test)]
impl Verdict {
    /// A verdict for tests, in which the events with an error failed.
    pub(crate) fn of_events(all: impl IntoIterator<Item = Survival>) -> Self {
        let scenarios = all.into_iter().map(|survival| {
            let error = survival
                .details
                .findings
                .iter()
                .find(|finding| finding.severity == Severity::Error);
            let outcome = error.map_or(super::Outcome::Passed, |error| super::Outcome::Failed {
                step: String::new(),
                message: error.text.clone(),
            });
            ScenarioResult {
                survival: Some(Box::new(survival)),
                ..ScenarioResult::sample("GEN-1", outcome)
            }
        });
        Self { scenarios: scenarios.collect(), ..Self::default() }
    }
}

#[cfg(test)]
impl Survival {
    pub(crate) fn with(mut self, id: &str, severity: Severity, text: &str) -> Self {
        let place = Some(Place { line: 23, column: 9, ..Place::of_file("redis.yaml") });
        self.details.findings.push(Finding { place, ..self.finding(id, severity, text.into()) });
        self
    }

    pub(crate) fn losing_in_flight(mut self, allowed_by: Option<&str>) -> Self {
        self.details.in_flight = Some(InFlight {
            acknowledged: 90,
            lost: 3,
            lost_ms: 12,
            allowed_by: allowed_by.map(str::to_owned),
        });
        self
    }

    /// A record for tests.
    pub(crate) fn sample(event: Event, fate: Fate, cause: Option<&str>) -> Self {
        let place = Place { line: 23, column: 9, ..Place::of_file("redis.yaml") };
        Self {
            redis: "StatefulSet shop/redis".into(),
            container: "redis".into(),
            event,
            compose: None,
            fate,
            reason: (fate == Fate::NotTried).then(|| "no power over nodes".into()),
            acknowledged: 300,
            lost: if fate == Fate::Loses { 300 } else { 0 },
            down_ms: Some(412),
            causes: cause
                .map(|text| Cause { text: text.into(), place: Some(place) })
                .into_iter()
                .collect(),
            pods: BTreeMap::from([("redis-0".into(), fate)]),
            details: Details::default(),
        }
    }
}

impl Details {
    /// Of several repetitions the worst counts.
    pub(super) fn add_workers(&mut self, results: &[WorkerResult]) {
        for result in results {
            match self.workers.iter_mut().find(|known| known.workload == result.workload) {
                Some(known) => known.listens = known.listens.clone().max(result.listens.clone()),
                None => self.workers.push(result.clone()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_of_several_events_is_reported_once_and_the_worst_repetition_counts() {
        let empty = Some("the data directory /data is an emptyDir");
        let verdict = Verdict::of_events([
            Survival::sample(Event::PodDeleted, Fate::Keeps, None),
            Survival::sample(Event::PodDeleted, Fate::Loses, empty),
            Survival::sample(Event::PodDeleted, Fate::Keeps, None),
            Survival::sample(Event::NodeLost, Fate::Loses, empty),
        ]);
        let all = verdict.survivals();
        let [redis] = &all[..] else { panic!("{all:?}") };
        let json = serde_json::to_value(redis).expect("is JSON");
        assert_eq!(json["results"]["pod-deleted"]["fate"], "loses");
        assert_eq!(json["results"]["pod-deleted"]["causes"], serde_json::json!([0]));
        assert_eq!(json["results"]["node-lost"]["causes"], serde_json::json!([0]));
        assert_eq!(json["causes"][0]["file"], "redis.yaml");
        assert_eq!(json["causes"][0]["line"], 23);
        assert_eq!(
            redis.causes[0].to_string(),
            "the data directory /data is an emptyDir (redis.yaml:23)"
        );
    }

    #[test]
    fn an_event_has_one_name() {
        for event in Event::ALL {
            assert_eq!(event.name().parse(), Ok(*event));
            assert_eq!(serde_json::to_value(event).expect("is JSON"), event.name());
        }
        assert!("pod-lost".parse::<Event>().is_err_and(|known| known.contains("pod-deleted")));
    }
}
