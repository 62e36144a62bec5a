//! Finds the values with which a chart renders the repair of a finding. Reports print them, and
//! `fix` writes them.
//!
//! The user of a Helm chart cannot edit its objects, and needs values instead.
//!
//! The search applies the repair to the rendered objects to learn which results are wanted. Each
//! such result is a [`Want`]. The search then renders the chart with guessed values, until the
//! chart has these results, changes nothing else, and passes the [`guard`], which rejects changes
//! that weaken Redis.

mod template_line;
#[cfg(test)]
mod tests;
mod unused;

use super::{
    additions::{Addition, AdditionKind},
    candidates::ValueGuesser,
    concerned_redis,
    guard::{self, AcceptedRepair},
    proposal::{
        Proposal, has_shown_repair, has_shown_trial_repair, is_correction, rule_if_shown,
        set_rollout_steps, with_references,
    },
    wanted::{Rendering, RepairGoal, Want, settings},
};
use crate::{
    Category, CauseRule, ManifestFacts, category,
    causes::{
        empty_master_wipes_replicas, grace_period_too_short, memory_unbounded, out_of_memory,
    },
    check,
};
use redis_conformance_base::redact::{
    Redactor,
    names::{SecretKind, mentions},
};
use redis_conformance_manifest::{
    Edit, EffectiveValues, Object, ObjectIndex, Place, ProvenValues, Releases, Roles, ValueChange,
    ValueSearches, Workload,
    applications::RedisUsage,
    pointer,
    roles::{Redis, Server},
    with_field_addresses,
};
use redis_conformance_verdicts::finding::{Finding, Severity};
use serde_json::Value;
use std::collections::BTreeSet;

/// The most guesses that are tried for one wanted change.
const MAX_GUESSES: usize = 16;
/// How often the chart is rendered again to confirm a result, if the templates of Redis use random
/// values or the time.
const CONFIRMATION_RENDERINGS: usize = 8;

const NO_VALUE: &str = " The search found no value of the chart that changes only this: look for \
                        a broader one, such as for the container's arguments or volumes, or \
                        patch the chart's output.";
const NOT_SEARCHED: &str = " No value of the chart was tried for this: look for one, or patch the \
                            chart's output.";
const OUT_OF_TIME: &str = " The search for the chart's values ran out of time.";
const OUT_OF_TIME_BEFORE_FIX: &str =
    " The search for the chart's values ran out of time; `fix` searches longer.";

/// The result of looking for the values for one finding.
enum SearchResult {
    Found(ProvenValues),
    NoValue,
    /// It is not known what the chart should render, or a patch overrides that.
    NotSearched,
    OutOfTime,
}

/// Calls [`point_at_values`] for findings that were predicted from these manifests.
pub async fn point_predictions_at_values(
    findings: &mut [Finding],
    (objects, roles): (&ObjectIndex<'_>, &Roles),
    usage_of: impl Fn(&Redis) -> RedisUsage,
    releases: &Releases,
    redactor: &Redactor,
) {
    if releases.has_no_rendered_chart() || findings.is_empty() {
        return;
    }
    let addressed = with_field_addresses(objects.manifests);
    let by_address =
        check(&ObjectIndex::with_root(&addressed, objects.root), &Roles::of(&addressed), &usage_of);

    for finding in findings {
        let Some(redis) = concerned_redis(roles, finding).next() else { continue };
        let usage = usage_of(redis);
        let facts = ManifestFacts::new(objects, roles, redis, &usage);
        Box::pin(point_at_values(&facts, releases, finding, &by_address, redactor)).await;
    }
}

/// Gives a finding about a chart its values, and moves it from the template to the user's files.
/// If there are no values and the finding stays in the template, its advice says why.
///
/// `by_address` has the same findings for a copy of the manifests in which each location is the
/// address of a field. It shows which value the template has copied into the line of a finding.
pub async fn point_at_values(
    facts: &ManifestFacts<'_>,
    releases: &Releases,
    finding: &mut Finding,
    by_address: &[Finding],
    redactor: &Redactor,
) {
    let source_value = trace_line(facts, releases, finding, by_address);
    let is_shown = is_correction(finding) || rule_if_shown(finding).is_some();
    let workload = applied_workload_of(facts, finding).filter(|_| is_shown);
    let Some(values) = workload.and_then(|workload| releases.values_for(workload)) else {
        finding.move_to_values_line(source_value);
        return;
    };

    let unused_value = name_unused_value(facts, &values, finding);
    let why_no_values = match cached_search(facts, &values, finding).await {
        SearchResult::Found(proven) => {
            let place = add_to_advice(proven, &values, finding, redactor);
            finding.move_to_values_line(place);
            return;
        }
        SearchResult::NoValue => NO_VALUE,
        SearchResult::NotSearched => NOT_SEARCHED,
        SearchResult::OutOfTime if has_shown_repair(finding) => OUT_OF_TIME_BEFORE_FIX,
        SearchResult::OutOfTime => OUT_OF_TIME,
    };

    finding.move_to_values_line(unused_value.or(source_value));
    let is_in_template = finding.place.as_ref().is_none_or(|place| {
        values.objects.objects.iter().any(|object| object.place.file == place.file)
    });
    if is_in_template && let Some(fix) = &mut finding.fix {
        fix.text.push_str(why_no_values);
        fix.why_no_values = Some(why_no_values.to_owned());
    }
}

/// Tells a user who has set the advised setting already that this value has no effect. Returns its
/// location.
fn name_unused_value(
    facts: &ManifestFacts<'_>,
    values: &EffectiveValues<'_>,
    finding: &mut Finding,
) -> Option<Place> {
    if !has_shown_repair(finding) && !has_shown_trial_repair(finding) {
        return None;
    }
    let in_chart = with_name_of_chart(finding, applied_workload_of(facts, finding)?, values);
    let repaired = Rendering::new(Proposal::for_finding(&values.objects, facts, &in_chart)?.after);
    let goal = RepairGoal::between(&Rendering::new(values.objects.clone()), &repaired, None);
    let unused = unused::find(values, &goal.wants)?;

    finding.fix.as_mut()?.text.push_str(&format!(
        " Your value `{}` already sets `{}`, but has no effect on this Redis.",
        dotted_path(&unused.pointer),
        unused.setting
    ));
    unused.place
}

/// Returns the finding with the name that the chart gives its workload, which kustomize may have
/// renamed to that of `applied`.
fn with_name_of_chart(
    finding: &Finding,
    applied: &Object,
    values: &EffectiveValues<'_>,
) -> Finding {
    let subject = finding.subject.replace(&applied.key().to_string(), &values.key.to_string());
    Finding { subject, ..finding.clone() }
}

/// Moves a finding within a script or config file to its line in the template. Returns the location
/// of the value that the template has copied into the line of the finding.
fn trace_line(
    facts: &ManifestFacts<'_>,
    releases: &Releases,
    finding: &mut Finding,
    by_address: &[Finding],
) -> Option<Place> {
    let same_finding = by_address
        .iter()
        .find(|other| other.id == finding.id && other.subject == finding.subject)?;
    let address = same_finding.place.as_ref()?;
    let (object, line_text) = facts.objects.manifests.object_and_line_at(address)?;
    let values = releases.values_for(object)?;

    // Line 1 of an address is the key of its field.
    if address.line > 1
        && let Some(place) = finding.place.as_mut().filter(|place| place.file == object.place.file)
        && let Some((_, template)) = values.templates([object]).first()
        && let Some(line) = template_line::locate(template, &line_text, place, address.line - 1)
    {
        *place = line;
    }
    // An object is mostly named after its release. `redis` then equals the image only by chance.
    if line_text == object.name() {
        return None;
    }
    values.source_of(&line_text)
}

/// Searches within the release's budget of time, unless an earlier search has the answer.
async fn cached_search(
    facts: &ManifestFacts<'_>,
    values: &EffectiveValues<'_>,
    finding: &Finding,
) -> SearchResult {
    let has_goal = has_shown_repair(finding)
        || has_shown_trial_repair(finding)
        || AdditionKind::for_rule(&finding.id).is_some();
    let Some(fix) = finding.fix.as_ref().filter(|_| has_goal) else {
        return SearchResult::NotSearched;
    };

    let mut searches = values.searches().await;
    let cache_key =
        format!("{} {} {:?} {:?}", finding.id, finding.subject, fix.kind, fix.corrections);
    if let Some(cached) = searches.results.get(&cache_key) {
        return cached.clone().map_or(SearchResult::NoValue, SearchResult::Found);
    }
    if searches.budget.is_exhausted {
        return SearchResult::OutOfTime;
    }

    // Only the time between `resume` and `end_step` counts against the budget.
    searches.budget.resume();
    let result = Box::pin(search(facts, values, finding, &mut searches)).await;
    searches.budget.end_step();

    match &result {
        // A search that used up the budget may have missed values.
        _ if searches.budget.is_exhausted => return SearchResult::OutOfTime,
        SearchResult::Found(proven) => _ = searches.results.insert(cache_key, Some(proven.clone())),
        SearchResult::NoValue => _ = searches.results.insert(cache_key, None),
        SearchResult::NotSearched | SearchResult::OutOfTime => {}
    }
    result
}

/// Writes proven values and their cautions into the advice. Returns the line in the user's files
/// that they change.
fn add_to_advice(
    proven: ProvenValues,
    values: &EffectiveValues<'_>,
    finding: &mut Finding,
    redactor: &Redactor,
) -> Option<Place> {
    let ProvenValues { changes, risks, preparations } = proven;
    let fix = finding.fix.as_mut()?;
    let mut yaml = values.yaml_to_paste(&changes);
    if finding.id == memory_unbounded::RULE.id {
        yaml.insert_str(0, "# The size is an example: choose it for your data.\n");
    }
    let (first_pointer, _) = changes.first()?;
    let key = dotted_path(first_pointer);

    set_rollout_steps(fix, risks, preparations);
    // A report must not show a password. It does not show redacted values either: pasting those
    // would change the password of Redis.
    let redacted_yaml = redactor.redact_source(&yaml);
    let holds_password = redacted_yaml != yaml;
    if holds_password {
        fix.text.push_str(&format!(
            " Do that in the value `{key}` and keep its other lines. It holds a password, so it \
             is not shown."
        ));
    } else {
        fix.values = Some(yaml);
    }
    finding.values_key = Some(key);
    values.place(&changes)
}

/// Formats a JSON pointer with dots, as in `master.persistence.enabled`.
fn dotted_path(json_pointer: &str) -> String {
    pointer::dotted(&Value::Null, json_pointer)
}

/// Returns the edits of the user's files that set the values for a finding. `None` if the workload
/// comes from no chart, or no values were found.
pub(super) async fn edits(
    facts: &ManifestFacts<'_>,
    releases: &Releases,
    finding: &Finding,
) -> Option<Vec<Edit>> {
    // Advice may also come from an addition or a trial repair, which are never written.
    CauseRule::with_id(&finding.id)?.repair?;

    let values = releases.values_for(applied_workload_of(facts, finding)?)?;
    let mut searches = ValueSearches::default();
    match Box::pin(search(facts, &values, finding, &mut searches)).await {
        SearchResult::Found(proven) => values.edits(&proven.changes),
        SearchResult::NoValue | SearchResult::NotSearched | SearchResult::OutOfTime => None,
    }
}

/// Returns the workload of the server that the finding is about, as it is applied to the cluster.
fn applied_workload_of<'a>(facts: &ManifestFacts<'a>, finding: &Finding) -> Option<&'a Object> {
    let any_container = "";
    let server = facts.server(&finding.subject, any_container);
    facts.objects.get(&server.id.workload)
}

/// Searches for values that repair the finding.
async fn search(
    facts: &ManifestFacts<'_>,
    values: &EffectiveValues<'_>,
    finding: &Finding,
    searches: &mut ValueSearches,
) -> SearchResult {
    // The search works on the chart's own output. `values.objects` is that output, and `values.key`
    // is the key of the workload in it.
    let Some(applied_workload) = applied_workload_of(facts, finding) else {
        return SearchResult::NotSearched;
    };
    let before = Rendering::new(values.objects.clone());
    let finding = &with_name_of_chart(finding, applied_workload, values);

    // Apply the rule's repair in memory. Without one, the search may still look for a claim.
    let unchanged = || Proposal { edits: Vec::new(), after: values.objects.clone() };
    let Proposal { edits, after } =
        Proposal::for_finding(&values.objects, facts, finding).unwrap_or_else(unchanged);
    let repaired = Rendering::new(after);

    // These repairs need a PersistentVolumeClaim for the data. The second rule has no edits for a
    // cache that turns persistence off on purpose, and such a cache needs no claim.
    let needs_claim = category(&finding.id) == Category::NoVolume
        || (finding.id == empty_master_wipes_replicas::RULE.id && !edits.is_empty());
    let redis_without_claim = if needs_claim { before.redis(&values.key) } else { None };
    let mut goal = RepairGoal::between(&before, &repaired, redis_without_claim);
    let addition = Addition::for_rule(&finding.id, &before.set, &before.roles, &values.key);
    goal.wants.extend(addition.map(Want::Addition));
    if finding.id == out_of_memory::RULE.id {
        // A `maxmemory` that suits this workload does not suit one with another memory limit.
        goal.spare_workloads_with_other_limit(&before, &values.key);
    }

    // An error that exists already, or that the repair itself causes, is no fault of new values.
    let mut tolerated_errors = predicted_errors(facts, &before);
    tolerated_errors.extend(predicted_errors(facts, &repaired));
    tolerated_errors.remove(&(finding.id.clone(), finding.subject.clone()));

    let search = ValueSearch { facts, values, finding, before, goal, tolerated_errors };
    if search.goal.wants.is_empty() || search.is_patched(applied_workload) {
        return SearchResult::NotSearched;
    }

    // Guess values from the templates of the workload and of the objects that it refers to.
    let templates = values.templates(with_references(
        &ObjectIndex::new(&values.objects),
        values.objects.get(&values.key),
    ));
    let candidates = ValueGuesser::new(values, &templates, &edits, &repaired.set);
    let Some(accepted) = search.run(&candidates, searches).await else {
        return SearchResult::NoValue;
    };

    // With random templates, a guess may have worked only by chance.
    let is_random = templates.iter().any(|(_, text)| depends_on_chance(text));
    if is_random && !search.is_reproducible(&accepted, searches).await {
        return SearchResult::NoValue;
    }
    SearchResult::Found(search.with_rollout_steps(accepted))
}

/// Returns the id and the subject of each error that the rules predict.
fn predicted_errors(
    facts: &ManifestFacts<'_>,
    rendering: &Rendering,
) -> BTreeSet<(String, String)> {
    let findings =
        check(&ObjectIndex::new(&rendering.set), &rendering.roles, |_| facts.usage.clone());
    findings
        .into_iter()
        .filter(|finding| finding.severity == Severity::Error)
        .map(|finding| (finding.id, finding.subject))
        .collect()
}

/// Whether a template uses a random value or the time for anything but a password.
fn depends_on_chance(template: &str) -> bool {
    // Charts generate passwords for their Secrets, in which they are encoded with `b64enc`.
    let lines = template
        .lines()
        .filter(|line| !line.contains("b64enc") && !mentions(line, &[SecretKind::Password]));
    // An action is the text between `{{` and `}}`. One with `/*` is a comment.
    let actions =
        lines.flat_map(|line| line.split("{{").skip(1)).filter_map(|rest| rest.split("}}").next());
    let mut words = actions
        .filter(|action| !action.contains("/*"))
        .flat_map(|action| action.split([' ', '(', ')', '|']));
    words.any(|word| word.starts_with("rand") || ["uuidv4", "shuffle", "now"].contains(&word))
}

/// The search for the values that repair one finding.
struct ValueSearch<'a> {
    facts: &'a ManifestFacts<'a>,
    values: &'a EffectiveValues<'a>,
    finding: &'a Finding,
    /// The chart's output with the user's present values.
    before: Rendering,
    goal: RepairGoal,
    /// The id and subject of each error that may remain: those that the chart has before or after
    /// the repair, except the finding itself.
    tolerated_errors: BTreeSet<(String, String)>,
}

/// Values that passed the guard.
struct AcceptedValues {
    changes: Vec<ValueChange>,
    /// The chart's output with these values.
    after: Rendering,
    /// The risks and preparations that the guard has noted.
    guard_notes: AcceptedRepair,
}

impl ValueSearch<'_> {
    /// Whether a patch that is applied after the chart, as by Kustomize, overrides a wanted result.
    /// Then no value can achieve that result. `applied` is the workload after all patches.
    fn is_patched(&self, applied: &Object) -> bool {
        let Some(rendered) = self.values.objects.get(&self.values.key) else { return true };
        let mut servers =
            self.before.roles.servers().filter(|server| server.id.workload == self.values.key);

        self.goal.wants.iter().any(|want| match want {
            Want::Claim { .. } | Want::Addition(_) => false,
            Want::Field(field) => {
                field.key == self.values.key
                    && applied.at(&field.pointer) != rendered.at(&field.pointer)
            }
            Want::Setting { key, .. } => {
                is_start_patched(rendered, applied)
                    || servers.any(|server| self.is_setting_patched(server, applied, &key.name))
            }
        })
    }

    /// Whether a setting of a server in the chart's output has another value in `applied`.
    fn is_setting_patched(&self, server: &Server, applied: &Object, name: &str) -> bool {
        let applied_server = self.facts.server(&applied.key().to_string(), &server.id.name);
        settings(server).get(name) != settings(applied_server).get(name)
    }

    /// Whether the search may succeed without this result. A claim helps even if the chart has no
    /// value for a field that should come with it, such as `fsGroup`.
    fn is_optional(&self, want: &Want) -> bool {
        self.goal.wants_claim() && matches!(want, Want::Field(_))
    }

    /// Searches for values for each wanted result in turn, and keeps the values found so far.
    /// `None` if a required result is not achieved, or the values cause a new error.
    async fn run(
        &self,
        candidates: &ValueGuesser<'_>,
        searches: &mut ValueSearches,
    ) -> Option<AcceptedValues> {
        let mut accepted: Option<AcceptedValues> = None;
        for want in &self.goal.wants {
            let chosen = match &accepted {
                Some(so_far) if so_far.after.has(want) => continue,
                Some(so_far) => so_far.changes.clone(),
                None => Vec::new(),
            };
            match self.try_guesses(want, &chosen, candidates, searches).await {
                Some(extended) => accepted = Some(extended),
                None if self.is_optional(want) => {}
                None => return None,
            }
        }

        // A later value may have undone an earlier one.
        let accepted = accepted?;
        let is_complete =
            self.goal.wants.iter().all(|want| accepted.after.has(want) || self.is_optional(want));
        (is_complete && self.adds_no_error(&accepted.after)).then_some(accepted)
    }

    /// Tries the guesses for one want on top of the `chosen` values, until one is accepted.
    async fn try_guesses(
        &self,
        want: &Want,
        chosen: &[ValueChange],
        candidates: &ValueGuesser<'_>,
        searches: &mut ValueSearches,
    ) -> Option<AcceptedValues> {
        for guess in candidates.changes_for(want, chosen).into_iter().take(MAX_GUESSES) {
            // A copy of a value that comes from a Flux variable or a Secret would freeze its text
            // or publish it.
            if guess.iter().any(|(value_pointer, _)| self.values.is_indirect(value_pointer)) {
                continue;
            }
            let changes = merge_changes(chosen, &guess);
            let Some(combined) = self.attempt(want, changes, searches).await else { continue };

            // The guess may set a value that all servers read. Then the values that were chosen for
            // single servers are not needed.
            let may_suffice_alone =
                matches!(want, Want::Setting { .. }) && combined.changes.len() > guess.len();
            if may_suffice_alone
                && let Some(alone) = self.attempt(want, guess, searches).await
                && self.achieves_as_much(&alone.after, &combined.after)
            {
                return Some(alone);
            }
            return Some(combined);
        }
        None
    }

    /// Whether `rendering` has each wanted result that `other` has.
    fn achieves_as_much(&self, rendering: &Rendering, other: &Rendering) -> bool {
        self.goal.wants.iter().all(|want| rendering.has(want) || !other.has(want))
    }

    fn adds_no_error(&self, after: &Rendering) -> bool {
        // Once Redis has a claim, the rules may report that it has no append-only file. That is no
        // new loss: without the claim, the data was lost with the pod anyway.
        let is_revealed_by_claim =
            |id: &str| self.goal.wants_claim() && category(id) == Category::NoAppendOnlyFile;
        let errors = predicted_errors(self.facts, after);
        errors.difference(&self.tolerated_errors).all(|(id, _)| is_revealed_by_claim(id))
    }

    /// Renders the chart with these changes. `None` unless the output has the wanted result, has no
    /// other effects, and passes the guard.
    async fn attempt(
        &self,
        want: &Want,
        changes: Vec<ValueChange>,
        searches: &mut ValueSearches,
    ) -> Option<AcceptedValues> {
        let after = Rendering::new(self.values.render(&changes, searches).await?);

        // A switch such as `persistence.enabled` changes several settings and fields at once. That
        // is allowed only if persistence is what the repair wants.
        let wants_append_only =
            matches!(want, Want::Setting { key, .. } if key.name == "appendonly");
        let sets_only_booleans = changes.iter().all(|(_, value)| value.is_boolean());
        let enables_persistence =
            self.goal.wants_claim() || (wants_append_only && sets_only_booleans);
        let is_acceptable = after.has(want)
            && self.goal.allows_all_changes(&self.before, &after, enables_persistence)
            && count_refusals(&after) <= count_refusals(&self.before);
        if !is_acceptable {
            return None;
        }

        let guard_notes = if self.goal.wants_sentinels() {
            guard::judge_correction(&self.before.set, &after.set).ok()?
        } else {
            guard::judge(&self.before.set, &after.set, &self.finding.subject).ok()?
        };
        Some(AcceptedValues { changes, after, guard_notes })
    }

    /// Whether the chart renders the same objects with these values each time.
    async fn is_reproducible(
        &self,
        accepted: &AcceptedValues,
        searches: &mut ValueSearches,
    ) -> bool {
        for _ in 0..CONFIRMATION_RENDERINGS {
            let Some(again) = self.values.render_uncached(&accepted.changes, searches).await else {
                return false;
            };
            if !again.differences(&accepted.after.set).is_empty() {
                return false;
            }
        }
        true
    }

    /// Returns the values with the risks and preparations of the Helm upgrade that applies them.
    fn with_rollout_steps(&self, accepted: AcceptedValues) -> ProvenValues {
        let AcceptedValues { changes, after, guard_notes } = accepted;
        let mut risks = guard_notes.cautions();
        let differences = self.before.set.differences(&after.set);
        let restarts_redis =
            differences.iter().any(|field| field.key.kind != "PodDisruptionBudget");
        if restarts_redis {
            risks.extend(self.restart_risk(&after).map(str::to_owned));
        }
        if self.goal.wants_sentinels() {
            let risk = "These values may also change scripts and Services. Compare the chart's \
                        output, and back the data up.";
            risks.push(risk.into());
        }

        let mut preparations = guard_notes.preparations;
        let changes_only_config = differences
            .iter()
            .all(|field| ["ConfigMap", "Secret"].contains(&field.key.kind.as_str()));
        if changes_only_config {
            let step = "Restart the pods after the upgrade: the chart does not restart them for a \
                        new config file.";
            preparations.push(step.into());
        }

        // Only optional results can still be missing: the fields that should come with a claim.
        for want in self.goal.wants.iter().filter(|want| !after.has(want)) {
            let Want::Field(field) = want else { continue };
            let name = dotted_path(&field.pointer);
            let value = field.after.clone().unwrap_or_default();
            preparations.push(format!(
                "On a claim Redis also needs `{name}: {value}`. No value sets that, so patch the \
                 chart's output."
            ));
        }
        ProvenValues { changes, risks, preparations }
    }

    /// Returns a warning if the upgrade may lose data by restarting Redis.
    fn restart_risk(&self, after: &Rendering) -> Option<&'static str> {
        if self.goal.wants_claim() {
            return None;
        }
        let redis = self.before.redis(&self.values.key)?;
        if !redis.data.volume.outlives_the_pod() {
            return Some(
                "The upgrade replaces the pod, and no volume keeps its data. Copy the data first.",
            );
        }

        // Redis saves when it stops if snapshots are on, unless the finding says that it is killed
        // before it can.
        let saves_at_stop = !redis.server.config.saves().is_empty()
            && self.finding.id != grace_period_too_short::RULE.id;
        let has_append_only_file = after
            .redis(&self.values.key)
            .is_some_and(|redis| redis.server.config.is_on("appendonly", false));
        if saves_at_stop || has_append_only_file {
            return None;
        }
        Some(
            "The upgrade restarts Redis, which may not save. Stop the writes and run `SAVE` first.",
        )
    }
}

/// Returns the `chosen` changes and then the guess, which replaces changes of the same values.
fn merge_changes(chosen: &[ValueChange], guess: &[ValueChange]) -> Vec<ValueChange> {
    let mut changes = chosen.to_vec();
    changes.retain(|(chosen_pointer, _)| {
        guess.iter().all(|(guessed_pointer, _)| chosen_pointer != guessed_pointer)
    });
    changes.extend_from_slice(guess);
    changes
}

/// Counts the reasons for which the API server would refuse these objects.
fn count_refusals(rendering: &Rendering) -> usize {
    rendering.set.objects.iter().flat_map(Object::refusals).count()
}

/// Whether a patch has changed the `command` or `args` of a container that the chart rendered.
fn is_start_patched(rendered: &Object, applied: &Object) -> bool {
    let applied_starts = commands_and_args(applied);
    !commands_and_args(rendered).iter().all(|start| applied_starts.contains(start))
}

fn commands_and_args(object: &Object) -> Vec<(&Value, &Value)> {
    let Some(workload) = Workload::of(object) else { return Vec::new() };
    workload
        .containers()
        .map(|container| (&container.json["command"], &container.json["args"]))
        .collect()
}
