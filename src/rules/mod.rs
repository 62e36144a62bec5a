//! Rules that find the cause of each symptom in an observation, with the line to edit and the fix.

mod category;
mod causes;
mod checks;
mod claims;
mod connections;
mod consequences;
mod context;
pub(crate) mod crash;
mod data_files;
mod draft;
mod explanation;
mod exporter;
mod facts;
pub(crate) mod logs;
mod manual;
mod not_restarted;
#[cfg(test)]
mod recorded;
mod repairs;
mod severity;
mod signs;
mod stand_ins;
mod start;
mod start_script;
#[cfg(test)]
mod tests;
mod uses;
mod workers;

use crate::{
    manifest::{Edit, LooseEnd, Place, Source, roles::Redis},
    rules::{
        context::Context,
        draft::Draft,
        explanation::Explanation,
        severity::Impact,
        signs::{Account, Sign},
    },
    survival::{
        Event,
        events::Replacement,
        observation::Observation,
        result::{Symptom, SymptomKind},
    },
    verdicts::{finding::Finding, rule_ids, survival::Cause},
};
pub(crate) use category::Category;
pub(crate) use causes::{Exposure, container_does_not_start::crash_advice, loopback_bind};
pub(crate) use checks::{check, predict, without_redis};
pub(crate) use facts::Facts;
pub(crate) use manual::{explain, ids};
pub(crate) use repairs::{
    Reader, Shift, advise_corrections, advise_values, concerned, guard, is_of_sentinel,
    new_findings, repair, repaired, try_advice,
};
pub(crate) use stand_ins::{Lack, StandIn};
pub(crate) use start::{refused_service, repaired_build, repaired_in_copy};
pub(crate) use start_script::ADVICE as START_SCRIPT_ADVICE;
pub(crate) use uses::{fold_losses, priority, tolerates_loss};
pub(crate) use workers::of_worker;

/// One cause.
struct Rule {
    /// Stable across releases.
    id: &'static str,
    /// The headline of its findings. It is true of each of them, whether observed or predicted.
    title: &'static str,
    category: Category,
    explanation: &'static str,
    /// The usual fix. An [`Explanation`] may have a more exact one.
    fix: &'static str,
    /// Risks that the manifests alone show.
    predict: fn(&Facts<'_>) -> Vec<Explanation>,
    /// Explains a symptom, if the observation has the evidence.
    confirm: fn(&Context<'_>) -> Option<Explanation>,
    /// Warnings that an observation shows without a symptom.
    inspect: fn(&Facts<'_>, &Observation) -> Vec<Explanation>,
    /// Explains a failed hook, a kill, a restart or a warning event that neither the fault nor a
    /// symptom explains.
    explain_sign: fn(&Facts<'_>, &Sign<'_>) -> Option<Explanation>,
    /// A risk that only `check` reports. `verify` learns by running whether it is real.
    check: fn(&Facts<'_>) -> Option<Explanation>,
    /// The same for something that the manifests declare at one end only.
    explain_end: fn(&Facts<'_>, &LooseEnd<'_>) -> Option<Explanation>,
    /// The part of `check` that timing or the scheduler decides, with its event. A run of that
    /// event cannot refute it.
    race: fn(&Facts<'_>) -> Option<Explanation>,
    /// The events at which only a run can show that Redis keeps its data, if this cause is
    /// predicted.
    doubts: &'static [Event],
    /// Changes of a healthy set under which `predict` or `check` fires, and under which it nearly
    /// does. See `checks/tests/mod.rs`.
    example: Option<[&'static str; 2]>,
    /// The edits that `fix` tries. Advice takes its cautions and its Helm values from them.
    repair: Option<Repair>,
    /// Edits that follow its advice where `fix` knows none. They are only tried in memory, so they
    /// may invent a value.
    sketch: Option<Repair>,
}

type Repair = fn(&Facts<'_>, &Finding) -> Option<Vec<Edit>>;

impl Rule {
    /// Reports the symptoms that no rule confirms. Other rules take its empty checks as defaults.
    const UNKNOWN: Self = Self {
        id: rule_ids::CAUSE_UNKNOWN,
        title: "Something went wrong, and no rule knows why",
        category: Category::General,
        explanation: "Something went wrong and no rule found its evidence. The finding lists what \
                      was seen.",
        fix: "",
        predict: |_| Vec::new(),
        confirm: |_| None,
        inspect: |_, _| Vec::new(),
        explain_sign: |_, _| None,
        check: |_| None,
        explain_end: |_, _| None,
        race: |_| None,
        doubts: &[],
        example: None,
        repair: None,
        sketch: None,
    };

    fn all() -> impl Iterator<Item = &'static Self> {
        causes::RULES.iter().chain(connections::RULES).chain(workers::RULES).chain([
            &Self::UNKNOWN,
            &start::RULE,
            &not_restarted::RULE,
        ])
    }

    fn with_id(id: &str) -> Option<&'static Self> {
        Self::all().find(|rule| rule.id == id)
    }
}

/// What the rules make of one observation.
#[derive(Debug, Default)]
pub(crate) struct Diagnosis {
    pub(crate) findings: Vec<Finding>,
    /// Why writes were lost or pods did not start.
    pub(crate) causes: Vec<Cause>,
    /// The id of the finding about a race that can lose writes at this event.
    pub(crate) race: Option<&'static str>,
}

impl Diagnosis {
    /// Adds the risks of a Redis that has no run of its own, unless their cause is reported
    /// already.
    pub(crate) fn add_predictions(&mut self, facts: &Facts<'_>, observation: &Observation) {
        let mut drafts = Vec::new();
        add_risks(facts, observation, &mut drafts);
        drafts.retain(|draft| self.findings.iter().all(|known| known.id != draft.finding.id));
        self.findings.extend(weigh(facts, drafts, Vec::new()));
    }
}

/// Gives each symptom a finding, and adds the warnings that need no symptom.
pub(crate) fn diagnose(
    facts: &Facts<'_>,
    observation: &Observation,
    symptoms: &[Symptom],
) -> Diagnosis {
    let (mut drafts, causes) = explain_symptoms(facts, observation, symptoms);
    explain_signs(facts, observation, symptoms, &mut drafts);
    add_risks(facts, observation, &mut drafts);
    let findings = conclude(facts, drafts, Some(observation));
    let mut reported = findings
        .iter()
        .filter(|finding| !finding.is_hint)
        .filter_map(|finding| Rule::with_id(&finding.id));
    let race = reported.find(|rule| can_lose_by_race(rule, facts, observation)).map(|rule| rule.id);
    Diagnosis { findings, causes, race }
}

/// An upgrade replaces the pods as a rollout does, and can lose data in the same way.
fn race_of(rule: &Rule, facts: &Facts<'_>, observation: &Observation) -> Option<Explanation> {
    let mut race = (rule.race)(facts).filter(|race| race.impact != Impact::Hint)?;
    let is_of_rollout =
        race.event.is_some_and(|event| event.traits().replacement == Some(Replacement::ByStrategy));
    if is_of_rollout && observation.is_upgrade() && rule.category == Category::DataRisk {
        race.event = observation.event;
    }
    Some(race)
}

fn can_lose_by_race(rule: &Rule, facts: &Facts<'_>, observation: &Observation) -> bool {
    rule.category == Category::DataRisk
        && race_of(rule, facts, observation).is_some_and(|race| race.event == observation.event)
}

fn explain_symptoms(
    facts: &Facts<'_>,
    observation: &Observation,
    symptoms: &[Symptom],
) -> (Vec<Draft>, Vec<Cause>) {
    let mut contexts: Vec<_> =
        symptoms.iter().map(|symptom| Context { facts, observation, symptom }).collect();
    contexts.sort_by_key(consequences::order);
    let (mut drafts, mut causes) = (Vec::<Draft>::new(), Vec::new());
    let mut explained: Vec<(&Context<'_>, usize)> = Vec::new();
    for context in &contexts {
        let confirmed =
            causes::RULES.iter().find_map(|rule| Some((rule, (rule.confirm)(context)?)));
        let rule = confirmed.as_ref().map(|(rule, _)| *rule);
        // A known cause is never folded into an unknown one.
        let mut roots = explained
            .iter()
            .filter(|(_, index)| confirmed.is_none() || !is_unexplained(&drafts[*index].finding));
        let index = if let Some((_, index)) =
            roots.find(|(root, _)| consequences::follows(context, root, rule))
        {
            if matches!(context.symptom.kind, SymptomKind::Lost { .. }) {
                let Finding { text, place, .. } = &drafts[*index].finding;
                push_new(
                    &mut causes,
                    Cause { text: text.trim_end_matches('.').to_owned(), place: place.clone() },
                );
            }
            *index
        } else {
            let (rule, explanation) =
                confirmed.unwrap_or_else(|| (&Rule::UNKNOWN, unknown(context)));
            if context.is_down() || matches!(context.symptom.kind, SymptomKind::Lost { .. }) {
                push_new(&mut causes, explanation.cause());
            }
            let why = format!("{}{}", context.headline(), explanation.why);
            let explanation = Explanation { why, event: observation.event, ..explanation }
                .rests_on(stand_ins::source(context));
            let mut draft = Draft::new(rule, explanation);
            draft.finding.text.extend(rollback(context));
            draft.add_to(&mut drafts)
        };
        drafts[index].raise(uses::impact(context), Source::Observed);
        push_new(&mut drafts[index].finding.evidence, context.symptom.text.clone());
        explained.push((context, index));
    }
    (drafts, causes)
}

fn explain_signs(
    facts: &Facts<'_>,
    observation: &Observation,
    symptoms: &[Symptom],
    drafts: &mut Vec<Draft>,
) {
    for sign in
        signs::all(observation).iter().filter(|sign| sign.account(symptoms) == Account::Open)
    {
        let explained =
            causes::RULES.iter().find_map(|rule| Some((rule, (rule.explain_sign)(facts, sign)?)));
        let (rule, explanation) =
            explained.unwrap_or_else(|| (&Rule::UNKNOWN, sign.explain(facts, sign.seen())));
        Draft::new(rule, explanation).add_to(drafts);
    }
}

/// What the tags of its images show about a Redis that could not be tested. `old` is the one that
/// an upgrade replaces.
pub(crate) fn of_tags(facts: &Facts<'_>, old: Option<&Redis>) -> Vec<Finding> {
    let drafts = causes::of_tags(facts, old)
        .map(|(rule, explanation)| Draft::new(rule, explanation.predicted()));
    weigh(facts, drafts.collect(), Vec::new())
}

/// Adds what the manifests or the observation show without a symptom.
fn add_risks(facts: &Facts<'_>, observation: &Observation, drafts: &mut Vec<Draft>) {
    let confirmed = drafts.len();
    for rule in causes::RULES {
        // An operator configures its servers while they run, so their manifests predict nothing.
        let predictions = if observation.operator.is_some() {
            Vec::new()
        } else {
            irrefutable(rule, facts, observation)
        };
        for risk in predictions
            .into_iter()
            .map(Explanation::predicted)
            .chain((rule.inspect)(facts, observation))
        {
            let is_known = drafts[..confirmed]
                .iter()
                .any(|known| known.is(rule) && known.finding.subject == risk.subject);
            // At an upgrade the settings that were read are those of the old manifests.
            let is_due = match risk.event {
                // An event that runs only on request is predicted where it has not run.
                Some(event) if event.is_on_request() && observation.event == Some(event) => {
                    observation.skipped.is_some()
                }
                Some(event) if !event.is_on_request() => observation.event == Some(event),
                _ => !observation.is_upgrade() || rule.category == Category::OpenLogin,
            };
            if !is_known && is_due {
                // It fails the event that shows it, and not this one. A missing login depends on no
                // event.
                let impact = if rule.category == Category::OpenLogin {
                    risk.impact
                } else {
                    risk.impact.min(Impact::Risk)
                };
                Draft::new(rule, Explanation { impact, ..risk }).add_to(drafts);
            }
        }
    }
}

/// The predictions of a rule that stand although a run did not show them.
fn irrefutable(rule: &Rule, facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let mut predictions = (rule.predict)(facts);
    if let Some(race) = race_of(rule, facts, observation) {
        predictions.push(Explanation {
            why: format!("{}. A run can miss this by chance", race.why),
            ..race
        });
    }
    predictions
}

/// The last step of `check` and `verify`: weighs the drafts by the use of Redis, and adds those of
/// its connections.
fn conclude(
    facts: &Facts<'_>,
    drafts: Vec<Draft>,
    observation: Option<&Observation>,
) -> Vec<Finding> {
    let mut finished = of_connections(facts, observation);
    finished.extend(causes::policy_blocks_replication::undecided(facts).map(Draft::finish));
    weigh(facts, drafts, finished)
}

/// Whether it is about a connection of an application, or between the servers.
pub(crate) fn is_about_connection(finding: &Finding) -> bool {
    category(&finding.id) == Category::Client
        || finding.id == causes::policy_blocks_replication::RULE.id
}

fn weigh(facts: &Facts<'_>, mut drafts: Vec<Draft>, finished: Vec<Finding>) -> Vec<Finding> {
    drafts.iter_mut().for_each(|draft| uses::weigh(facts, draft));
    let mut findings: Vec<Finding> =
        drafts.into_iter().map(Draft::finish).chain(finished).collect();
    for finding in &mut findings {
        finding.is_hint &= facts.usage.hides_findings;
        if finding.place.is_some()
            && finding.place.as_ref() == facts.redis.server.config.main_file()
        {
            finding.related.push(facts.redis.server.id.place.clone());
        }
        repairs::add_cautions(facts, finding);
        facts.reword(finding);
    }
    findings
}

/// One finding for each connection that failed in the observation or, without one, that would fail.
pub(crate) fn of_connections(facts: &Facts<'_>, observation: Option<&Observation>) -> Vec<Finding> {
    let outdated =
        observation.into_iter().flat_map(|observation| not_restarted::drafts(facts, observation));
    connections::drafts(facts, observation).into_iter().chain(outdated).map(Draft::finish).collect()
}

/// Whether the old manifests get back what an upgrade lost.
fn rollback(context: &Context<'_>) -> Option<String> {
    let upgrade = context.observation.upgrade.as_ref()?;
    if !context.is_down() && !matches!(context.symptom.kind, SymptomKind::Lost { .. }) {
        return None;
    }
    if let Some(deletion) = &upgrade.claim_deletion {
        return Some(format!(" Do not count on a rollback: {deletion}."));
    }

    let rollback = upgrade.rollback.as_ref()?;
    let is_back = rollback.lost == 0 && rollback.failure.is_none();
    Some(
        if is_back {
            " A rollback brings the data back."
        } else {
            " A rollback does not bring the data back."
        }
        .to_owned(),
    )
}

/// Whether no rule found the cause.
pub(crate) fn is_unexplained(finding: &Finding) -> bool {
    finding.id == Rule::UNKNOWN.id
}

/// Whether the API server refuses to update an object.
pub(crate) fn is_refused_update(finding: &Finding) -> bool {
    finding.id == causes::update_refused::RULE.id
}

/// Whether the finding says that the run formed the Cluster.
pub(crate) fn is_unformed_cluster(finding: &Finding) -> bool {
    finding.id == causes::CLUSTER_NOT_FORMED.id
}

/// The category of the rule with this id. An id without a rule, such as a guarantee's, is general.
pub(crate) fn category(id: &str) -> Category {
    Rule::with_id(id).map_or(Category::General, |rule| rule.category)
}

/// Makes a finding one about manifests that the API server refuses, as `check` reports it.
pub(crate) fn blame_refusal(finding: &mut Finding) {
    start::RULE.id.clone_into(&mut finding.id);
    finding.title = title(&finding.id);
}

/// The title of the rule with this id.
pub(crate) fn title(id: &str) -> Option<String> {
    Rule::with_id(id).map(|rule| rule.title.to_owned())
}

/// Whether the manifests alone can show this rule's cause.
pub(crate) fn needs_no_run(id: &str) -> bool {
    Rule::with_id(id).is_some_and(|rule| rule.example.is_some())
}

/// The finding for manifests that gave no observation.
pub(crate) fn failed_start(subject: String, text: String, place: Option<Place>) -> Finding {
    let explanation =
        Explanation { subject, place, ..Explanation::default() }.fails(Source::Observed);
    Finding { text, ..Draft::new(&start::RULE, explanation).finish() }
}

/// Whether the finding says that one setting overrides another.
pub(crate) fn is_override(finding: &Finding) -> bool {
    finding.id == causes::SETTING_WITHOUT_EFFECT.id
}

/// The finding for a container that crash-loops, and that no observation has.
pub(crate) fn crashed(
    subject: String,
    crash: &crate::verdicts::Cause,
    place: Option<Place>,
) -> Finding {
    let explanation = Explanation {
        subject,
        place,
        why: crash.text.clone(),
        evidence: crash.last_words.clone(),
        fix: crash_advice(&crash.last_words.join("\n")),
        ..Explanation::default()
    };
    Draft::new(&causes::CONTAINER_DOES_NOT_START, explanation.fails(Source::Observed)).finish()
}

fn unknown(context: &Context<'_>) -> Explanation {
    let mut explanation = context
        .explain(format!("cause unknown; seen: {}", context.symptom.text))
        .roles(context.view());
    if let Some(log) = context.logs().next_back() {
        explanation.evidence.extend(log.lines.iter().rev().take(5).rev().cloned());
    }
    if context.shard().is_some() {
        explanation.released = Some(Cause { text: "cause unknown".to_owned(), place: None });
    }
    explanation
}

pub(crate) fn push_new<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}
