//! Rules that find the cause of each symptom in an observation, with the line to edit and the fix.
//!
//! A `CauseRule` that applies returns an `Explanation`. That becomes a `FindingDraft`, which is
//! weighed by what the Redis is used for and then reported as a `Finding`.
//!
//! Many rules can also predict their cause from the manifests alone (`checks/`), and propose edits
//! that remove it (`repairs/`). A rule reads only data: `ManifestFacts` and a `SymptomContext`. It
//! never queries a running deployment, and leaves the severity of its finding to `severity.rs`.
//!
//! Start at `diagnose` in this file, then read one rule, such as `causes/persistence_off.rs`. A new
//! rule is a file in `causes/` and an entry in `causes/mod.rs`.

mod acl;
mod category;
mod causes;
mod checks;
mod claims;
mod connections;
mod consequences;
mod context;
pub mod crash;
mod data_files;
mod draft;
mod explanation;
mod exporter;
mod facts;
mod line_ends;
pub mod logs;
mod manual;
mod not_restarted;
#[cfg(test)]
mod recorded;
pub mod repairs;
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
    context::SymptomContext,
    draft::FindingDraft,
    explanation::Explanation,
    severity::FindingImpact,
    signs::{Sign, SignOrigin},
};
pub use category::Category;
pub use causes::{Exposure, container_does_not_start::crash_advice, loopback_bind};
pub use checks::{check, check_without_redis, predict};
pub use facts::ManifestFacts;
pub use line_ends::CRLF_ADVICE;
pub use manual::{explain, ids};
use redis_conformance_manifest::{Edit, FactSource, LooseEnd, Place, Vocabulary, roles::Redis};
use redis_conformance_observation::{
    events::{Event, PodReplacement},
    observation::EventObservation,
    result::Symptom,
};
use redis_conformance_verdicts::{finding::Finding, rule_ids, survival::Cause};
pub use repairs::{
    LineShift, TrialDeployment, advise_corrections, apply_repair_to_copy, concerned_redis, guard,
    is_sentinel_option, new_findings, point_at_values, point_predictions_at_values, repair,
    try_advice,
};
pub use stand_ins::{ImageStandIn, StandInGap};
pub use start::{mark_repaired_in_copy, refused_service_finding, repaired_build_finding};
pub use start_script::ADVICE as START_SCRIPT_ADVICE;
pub use uses::{merge_loss_findings, priority, tolerates_loss};
pub use workers::worker_finding;

/// A known cause of failures, with the functions that detect and repair it.
struct CauseRule {
    /// Stable across releases.
    id: &'static str,
    /// The headline of the rule's findings. It must fit both observed and predicted ones.
    ///
    /// Here and in `fix`, a field of [`Vocabulary`] in braces, such as `{pod}`, stands for its
    /// word.
    title: &'static str,
    category: Category,
    /// The description of the cause in the manual.
    explanation: &'static str,
    /// The usual fix. An [`Explanation`] may have a more exact one.
    fix: &'static str,
    /// Returns the risks that the manifests alone show. Both the commands `check` and `verify`
    /// report them.
    predict: fn(&ManifestFacts<'_>) -> Vec<Explanation>,
    /// Explains a symptom, if the observation has the evidence.
    confirm: fn(&SymptomContext<'_>) -> Option<Explanation>,
    /// Returns the warnings that an observation shows without a symptom.
    inspect: fn(&ManifestFacts<'_>, &EventObservation) -> Vec<Explanation>,
    /// Explains a failed hook, a kill, a restart or a warning event that neither the fault nor a
    /// symptom explains.
    explain_sign: fn(&ManifestFacts<'_>, &Sign<'_>) -> Option<Explanation>,
    /// Like `predict`, for a risk that only the command `check` reports. `verify` learns by running
    /// whether the risk is real.
    check: fn(&ManifestFacts<'_>) -> Option<Explanation>,
    /// Like `check`, for a loose end: something that the manifests declare, but whose counterpart
    /// they lack.
    explain_loose_end: fn(&ManifestFacts<'_>, &LooseEnd<'_>) -> Option<Explanation>,
    /// Returns a risk that depends on timing or on the scheduler, with the event at which it can
    /// strike. A run of that event may pass by luck, and so cannot refute it.
    timing_risk: fn(&ManifestFacts<'_>) -> Option<Explanation>,
    /// If this cause is predicted, the manifests alone cannot show that Redis keeps its data at
    /// these events. Only a run can.
    doubtful_events: &'static [Event],
    /// Two changes to healthy manifests: one that makes `predict` or `check` fire, and one that
    /// nearly does. See `checks/tests/mod.rs`.
    bad_and_good_example: Option<[&'static str; 2]>,
    /// Returns the edits that the command `fix` tries. The advice of a finding also takes its
    /// cautions and its Helm values from them.
    repair: Option<RepairFn>,
    /// Returns edits that follow the advice, for a cause that the command `fix` cannot repair. They
    /// are never written, so they may invent a value. Advice for a chart prints their values.
    trial_repair: Option<RepairFn>,
}

/// Returns the edits that remove the cause of a finding, or `None` if it knows none.
type RepairFn = fn(&ManifestFacts<'_>, &Finding) -> Option<Vec<Edit>>;

impl CauseRule {
    /// The rule that reports the symptoms that no other rule confirms. Its functions detect
    /// nothing, so the other rules also use it as the default for the fields that they do not set.
    const FALLBACK: Self = Self {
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
        explain_loose_end: |_, _| None,
        timing_risk: |_| None,
        doubtful_events: &[],
        bad_and_good_example: None,
        repair: None,
        trial_repair: None,
    };

    fn all() -> impl Iterator<Item = &'static Self> {
        causes::RULES.iter().chain(connections::RULES).chain(workers::RULES).chain([
            &Self::FALLBACK,
            &start::RULE,
            &not_restarted::RULE,
        ])
    }

    fn with_id(id: &str) -> Option<&'static Self> {
        Self::all().find(|rule| rule.id == id)
    }
}

/// The result of applying all rules to one observation.
#[derive(Debug, Default)]
pub struct ObservationDiagnosis {
    pub findings: Vec<Finding>,
    /// Why writes were lost or pods did not start.
    pub causes: Vec<Cause>,
    /// The id of the finding about a race that can lose writes at this event. A race depends on
    /// timing, so the run may have kept all writes by luck.
    pub race: Option<&'static str>,
}

impl ObservationDiagnosis {
    /// Adds the risks of a Redis that has no run of its own, unless their cause is reported
    /// already.
    pub fn add_predictions(&mut self, facts: &ManifestFacts<'_>, observation: &EventObservation) {
        let mut drafts = Vec::new();
        add_risks(facts, observation, &mut drafts);
        drafts.retain(|draft| self.findings.iter().all(|reported| reported.id != draft.finding.id));
        self.findings.extend(weigh_and_finish(facts, drafts, Vec::new()));
    }
}

/// Gives each symptom a finding, and adds the warnings that need no symptom.
pub fn diagnose(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
    symptoms: &[Symptom],
) -> ObservationDiagnosis {
    let (mut drafts, causes) = explain_symptoms(facts, observation, symptoms);
    explain_signs(facts, observation, symptoms, &mut drafts);
    add_risks(facts, observation, &mut drafts);
    let findings = finish_with_connection_findings(facts, drafts, Some(observation));

    let race = findings
        .iter()
        .filter(|finding| !finding.is_hint)
        .filter_map(|finding| CauseRule::with_id(&finding.id))
        .find(|rule| can_lose_by_race(rule, facts, observation))
        .map(|rule| rule.id);
    ObservationDiagnosis { findings, causes, race }
}

/// Whether the manifests or the use of Redis make it a failure to lose the writes from before the
/// observed event.
pub fn forbids_loss(facts: &ManifestFacts<'_>, observation: &EventObservation) -> bool {
    let Some(symptom) = observation.symptom_if_lost() else { return false };
    let context = SymptomContext { facts, observation, symptom: &symptom };
    uses::symptom_impact(&context) == FindingImpact::Failure
}

/// Returns the race that a rule predicts, unless it is only a hint.
fn predict_race(
    rule: &CauseRule,
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
) -> Option<Explanation> {
    let mut race = (rule.timing_risk)(facts)?;
    if race.impact == FindingImpact::Hint {
        return None;
    }

    // An upgrade replaces the pods as a rollout does, and can lose data in the same way. So if this
    // observation is of an upgrade, a race that is predicted for a rollout is moved to its event.
    let happens_at_rollout = race
        .event
        .is_some_and(|event| event.traits().replacement == Some(PodReplacement::ByStrategy));
    if happens_at_rollout && observation.is_upgrade() && rule.category == Category::DataRisk {
        race.event = observation.event;
    }
    Some(race)
}

/// Whether the rule predicts a race that can lose writes at the observed event.
fn can_lose_by_race(
    rule: &CauseRule,
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
) -> bool {
    rule.category == Category::DataRisk
        && predict_race(rule, facts, observation)
            .is_some_and(|race| race.event == observation.event)
}

/// A symptom that already has a draft.
struct ExplainedSymptom<'a> {
    context: &'a SymptomContext<'a>,
    draft_index: usize,
}

/// Gives each symptom a draft. A symptom that only follows from another one joins that one's draft.
/// Also returns the causes of lost writes and of servers that are down.
fn explain_symptoms(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
    symptoms: &[Symptom],
) -> (Vec<FindingDraft>, Vec<Cause>) {
    let mut contexts: Vec<_> =
        symptoms.iter().map(|symptom| SymptomContext { facts, observation, symptom }).collect();
    // Causes come before their consequences, so that a consequence finds the draft to join.
    contexts.sort_by_key(consequences::sort_key);

    let mut drafts: Vec<FindingDraft> = Vec::new();
    let mut causes = Vec::new();
    let mut explained = Vec::new();
    for context in &contexts {
        let confirmed = first_confirmation(context);
        let confirming_rule = confirmed.as_ref().map(|(rule, _)| *rule);

        let draft_index = match find_root_draft(context, confirming_rule, &explained, &drafts) {
            Some(root_index) => {
                if context.lost_earlier_writes() {
                    push_new(&mut causes, cause_from_finding(&drafts[root_index].finding));
                }
                root_index
            }
            None => {
                let (rule, explanation) = confirmed
                    .unwrap_or_else(|| (&CauseRule::FALLBACK, explain_unknown_cause(context)));
                if context.is_down() || context.lost_earlier_writes() {
                    push_new(&mut causes, explanation.cause());
                }
                draft_for_symptom(context, rule, explanation).add_to(&mut drafts)
            }
        };

        let draft = &mut drafts[draft_index];
        // The draft becomes at least as serious as this symptom.
        draft.raise(uses::symptom_impact(context), FactSource::Observed);
        push_new(&mut draft.finding.evidence, context.symptom.text.clone());
        explained.push(ExplainedSymptom { context, draft_index });
    }
    (drafts, causes)
}

/// Returns the first rule that confirms its cause for the symptom, and that rule's explanation.
fn first_confirmation(context: &SymptomContext<'_>) -> Option<(&'static CauseRule, Explanation)> {
    // A carriage return makes Redis refuse a value or miss a file, which other rules would blame.
    if let Some(explanation) = causes::container_does_not_start::confirm_line_ends(context) {
        return Some((&causes::CONTAINER_DOES_NOT_START, explanation));
    }
    for rule in causes::RULES {
        if let Some(explanation) = (rule.confirm)(context) {
            return Some((rule, explanation));
        }
    }
    None
}

/// Returns the index of the draft of an earlier symptom from which this symptom follows. For
/// example, a missing master follows from a Redis that crashes.
fn find_root_draft(
    context: &SymptomContext<'_>,
    confirming_rule: Option<&CauseRule>,
    explained: &[ExplainedSymptom<'_>],
    drafts: &[FindingDraft],
) -> Option<usize> {
    for root in explained {
        // A known cause is never folded into an unknown one.
        if confirming_rule.is_some() && is_unexplained(&drafts[root.draft_index].finding) {
            continue;
        }
        if consequences::follows(context, root.context, confirming_rule) {
            return Some(root.draft_index);
        }
    }
    None
}

fn cause_from_finding(finding: &Finding) -> Cause {
    Cause { text: finding.text.trim_end_matches('.').to_owned(), place: finding.place.clone() }
}

/// Makes a draft that says what happened, why, and whether a rollback helps.
fn draft_for_symptom(
    context: &SymptomContext<'_>,
    rule: &CauseRule,
    explanation: Explanation,
) -> FindingDraft {
    let why = format!("{}{}", context.headline(), explanation.why);
    let explanation = Explanation { why, event: context.observation.event, ..explanation }
        .with_fact_source(stand_ins::symptom_source(context));

    let mut draft = FindingDraft::new(rule, explanation, context.facts.words());
    if let Some(note) = rollback_note(context) {
        draft.finding.text.push_str(&note);
    }
    draft
}

/// Adds a draft for each sign that neither the fault nor a symptom accounts for.
fn explain_signs(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
    symptoms: &[Symptom],
    drafts: &mut Vec<FindingDraft>,
) {
    for sign in signs::all(observation) {
        if sign.origin(symptoms) == SignOrigin::Unexplained {
            draft_for_sign(facts, &sign).add_to(drafts);
        }
    }
}

fn draft_for_sign(facts: &ManifestFacts<'_>, sign: &Sign<'_>) -> FindingDraft {
    for rule in causes::RULES {
        if let Some(explanation) = (rule.explain_sign)(facts, sign) {
            return FindingDraft::new(rule, explanation, facts.words());
        }
    }
    FindingDraft::new(&CauseRule::FALLBACK, sign.explain(facts, sign.description()), facts.words())
}

/// Returns the findings that the image tags alone show, for a Redis that could not be tested. `old`
/// is the Redis that an upgrade replaces.
pub fn findings_from_image_tags(facts: &ManifestFacts<'_>, old: Option<&Redis>) -> Vec<Finding> {
    let drafts = causes::predict_from_image_tags(facts, old)
        .map(|(rule, explanation)| FindingDraft::new(rule, explanation.predicted(), facts.words()));
    weigh_and_finish(facts, drafts.collect(), Vec::new())
}

/// Adds the risks that the manifests or the observation show without a symptom.
fn add_risks(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
    drafts: &mut Vec<FindingDraft>,
) {
    // The drafts so far come from symptoms and signs. A risk is not added if one of them has
    // already confirmed it.
    let confirmed_count = drafts.len();
    for rule in causes::RULES {
        let mut risks = unrefuted_predictions(rule, facts, observation);
        risks.extend((rule.inspect)(facts, observation));

        for mut risk in risks {
            let is_confirmed = drafts[..confirmed_count]
                .iter()
                .any(|draft| draft.is_from_rule(rule) && draft.finding.subject == risk.subject);
            if is_confirmed || !is_reported_with(rule, &risk, observation) {
                continue;
            }

            // This run has not shown the risk, so its impact is capped below that of a failure. The
            // exception is a missing login, which is a failure without any event.
            if rule.category != Category::OpenLogin {
                risk.impact = risk.impact.min(FindingImpact::Risk);
            }
            FindingDraft::new(rule, risk, facts.words()).add_to(drafts);
        }
    }
}

/// Returns the predictions of a rule that stand although a run did not show them.
fn unrefuted_predictions(
    rule: &CauseRule,
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
) -> Vec<Explanation> {
    // An operator configures its servers while they run, so their manifests predict nothing.
    if observation.operator.is_some() {
        return Vec::new();
    }

    let mut risks = (rule.predict)(facts);
    if let Some(race) = predict_race(rule, facts, observation) {
        let why = format!("{}. A run can miss this by chance", race.why);
        risks.push(Explanation { why, ..race });
    }
    risks.into_iter().map(Explanation::predicted).collect()
}

/// Whether a risk belongs in the findings of this observation.
fn is_reported_with(rule: &CauseRule, risk: &Explanation, observation: &EventObservation) -> bool {
    if let Some(event) = risk.event {
        let is_event_of_observation = observation.event == Some(event);
        // An ordinary event has a run of its own, which reports the risk.
        if !event.is_opt_in() {
            return is_event_of_observation;
        }
        // An opt-in event, such as `memory-full`, runs only on request, so other runs report its
        // risk. Its own run shows what really happens, and needs the risk only if it was skipped.
        if is_event_of_observation {
            return observation.skipped.is_some();
        }
    }

    // At an upgrade the settings that were read are those of the old manifests, so only a missing
    // login is reported there.
    !observation.is_upgrade() || rule.category == Category::OpenLogin
}

/// The last step of `check` and `verify`: weighs the drafts by the use of Redis, and adds the
/// findings about its connections.
fn finish_with_connection_findings(
    facts: &ManifestFacts<'_>,
    drafts: Vec<FindingDraft>,
    observation: Option<&EventObservation>,
) -> Vec<Finding> {
    let mut finished = connection_findings(facts, observation);
    if let Some(draft) = causes::policy_blocks_replication::warn_of_plugin_policy(facts) {
        finished.push(draft.finish());
    }
    weigh_and_finish(facts, drafts, finished)
}

/// Whether the finding is about a connection of an application, or between the servers.
pub fn is_about_connection(finding: &Finding) -> bool {
    category(&finding.id) == Category::Client
        || finding.id == causes::policy_blocks_replication::RULE.id
}

/// Weighs the drafts by the use of Redis and turns them into findings. Appends the `finished`
/// findings, which are not weighed, and prepares all for the report.
fn weigh_and_finish(
    facts: &ManifestFacts<'_>,
    mut drafts: Vec<FindingDraft>,
    finished: Vec<Finding>,
) -> Vec<Finding> {
    for draft in &mut drafts {
        uses::weigh_by_use(facts, draft);
    }
    let mut findings: Vec<Finding> =
        drafts.into_iter().map(FindingDraft::finish).chain(finished).collect();

    let server = &facts.redis.server;
    for finding in &mut findings {
        // With `--all-findings`, for example, hints are shown like any other finding.
        if !facts.usage.hides_findings {
            finding.is_hint = false;
        }
        let points_at_config_file =
            finding.place.is_some() && finding.place.as_ref() == server.config.main_file();
        if points_at_config_file {
            // Also point at the container that reads the file.
            finding.related.push(server.id.place.clone());
        }
        repairs::add_cautions(facts, finding);
        facts.restore_names(finding);
    }
    findings
}

/// Returns a finding for each connection that failed in the observation. Without an observation,
/// returns one for each connection that would fail.
pub fn connection_findings(
    facts: &ManifestFacts<'_>,
    observation: Option<&EventObservation>,
) -> Vec<Finding> {
    let mut drafts = connections::drafts(facts, observation);
    if let Some(observation) = observation {
        drafts.extend(not_restarted::drafts(facts, observation));
    }
    drafts.into_iter().map(FindingDraft::finish).collect()
}

/// Returns a sentence that says whether a rollback recovers the data. `None` unless an upgrade lost
/// writes or left a server down, and something is known about the rollback.
fn rollback_note(context: &SymptomContext<'_>) -> Option<String> {
    let upgrade = context.observation.upgrade.as_ref()?;
    if !context.is_down() && !context.lost_earlier_writes() {
        return None;
    }
    if let Some(deletion) = &upgrade.claim_deletion {
        return Some(format!(" Do not count on a rollback: {deletion}."));
    }

    let rollback = upgrade.rollback.as_ref()?;
    let note = if rollback.lost == 0 && rollback.failure.is_none() {
        " A rollback brings the data back."
    } else {
        " A rollback does not bring the data back."
    };
    Some(note.to_owned())
}

/// Whether no rule found the cause.
pub fn is_unexplained(finding: &Finding) -> bool {
    finding.id == CauseRule::FALLBACK.id
}

/// Whether the finding takes Redis for a cache that should evict keys.
pub fn advises_eviction(finding: &Finding) -> bool {
    finding.id == causes::cache_without_eviction::RULE.id
}

/// Whether the finding says that the API server refuses to update an object.
pub fn is_refused_update(finding: &Finding) -> bool {
    finding.id == causes::update_refused::RULE.id
}

/// Whether the finding says that the run had to form the Cluster.
pub fn is_unformed_cluster(finding: &Finding) -> bool {
    finding.id == causes::CLUSTER_NOT_FORMED.id
}

/// Returns the category of the rule with this id. An id without a rule, such as a guarantee's, is
/// general.
pub fn category(id: &str) -> Category {
    CauseRule::with_id(id).map_or(Category::General, |rule| rule.category)
}

/// Gives a finding the id and title under which `check` reports manifests that the API server
/// refuses.
pub fn blame_refusal(finding: &mut Finding) {
    start::RULE.id.clone_into(&mut finding.id);
    finding.title = title(&finding.id);
}

/// Returns the title of the rule with this id, or `None` if there is no such rule.
pub fn title(id: &str) -> Option<String> {
    CauseRule::with_id(id).map(|rule| Vocabulary::OF_KUBERNETES.fill(rule.title))
}

/// Whether the manifests alone can show this rule's cause.
pub fn needs_no_run(id: &str) -> bool {
    // Such an example is one that makes `predict` or `check` fire, and these need no run.
    CauseRule::with_id(id).is_some_and(|rule| rule.bad_and_good_example.is_some())
}

/// Returns the finding for manifests that did not start, so that there is no observation.
pub fn failed_start(subject: String, text: String, place: Option<Place>) -> Finding {
    let explanation = Explanation { subject, place, ..Explanation::default() }
        .mark_as_failure(FactSource::Observed);
    Finding {
        text,
        ..FindingDraft::new(&start::RULE, explanation, Vocabulary::OF_KUBERNETES).finish()
    }
}

/// Whether the finding says that one setting overrides another.
pub fn is_override(finding: &Finding) -> bool {
    finding.id == causes::SETTING_WITHOUT_EFFECT.id
}

/// Returns the finding for a crash-looping container that is not part of any observation.
pub fn crash_loop_finding(
    subject: String,
    crash: &redis_conformance_verdicts::Cause,
    place: Option<Place>,
) -> Finding {
    // `last_words` are the last lines of the container's log.
    let explanation = Explanation {
        subject,
        place,
        why: crash.text.clone(),
        evidence: crash.last_words.clone(),
        fix: crash_advice(&crash.last_words.join("\n")),
        ..Explanation::default()
    };
    FindingDraft::new(
        &causes::CONTAINER_DOES_NOT_START,
        explanation.mark_as_failure(FactSource::Observed),
        Vocabulary::OF_KUBERNETES,
    )
    .finish()
}

/// Describes a symptom that no rule confirms, with the roles and the end of the log as evidence.
fn explain_unknown_cause(context: &SymptomContext<'_>) -> Explanation {
    const LOG_LINES: usize = 5;

    let mut explanation = context
        .explain(format!("cause unknown; seen: {}", context.symptom.text))
        .with_member_states(context.view());
    if let Some(log) = context.logs().next_back() {
        let start = log.lines.len().saturating_sub(LOG_LINES);
        explanation.evidence.extend_from_slice(&log.lines[start..]);
    }
    if context.shard_with_lost_writes().is_some() {
        explanation.reported_cause = Some(Cause { text: "cause unknown".to_owned(), place: None });
    }
    explanation
}

/// Appends the item unless the list already has it.
pub fn push_new<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}
