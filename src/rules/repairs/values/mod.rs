//! Finds the values with which a chart renders the repair of a finding. Reports print them, and
//! `fix` writes them.

#[cfg(test)]
mod tests;

use super::{
    candidates::Candidates,
    guard::{self, Passed},
    proposal::{Proposal, is_advised, with_references},
    wanted::{Rendering, Want, Wanted, settings},
};
use crate::{
    base::redact::{
        Redactor,
        names::{Kind, mentions},
    },
    manifest::{
        Change, Edit, InForce, Index, Object, Place, Proven, Releases, Searches, Workload, pointer,
    },
    rules::{
        Category, Facts, category,
        causes::{empty_master_wipes_replicas, grace_period_too_short, out_of_memory},
        check,
    },
    verdicts::finding::{Finding, Severity},
};
use serde_json::Value;
use std::collections::BTreeSet;

/// The most renderings for one wanted change.
const MOST_GUESSES: usize = 16;
/// How often values are confirmed if the templates of Redis depend on chance.
const CONFIRMATIONS: usize = 8;

/// Adds the values to the advice. Returns the line in the user's files that they change.
pub(crate) async fn advise_values(
    facts: &Facts<'_>,
    releases: &Releases,
    finding: &mut Finding,
    redactor: &Redactor,
) -> Option<Place> {
    let applied = workload(facts, finding).filter(|_| is_advised(finding))?;
    let values = releases.values_for(applied)?;
    let mut searches = values.searches().await;
    let fix = finding.fix.as_ref()?;
    let key = format!("{} {} {:?} {:?}", finding.id, finding.subject, fix.kind, fix.corrections);
    if !searches.found.contains_key(&key) && !searches.budget.is_exhausted {
        searches.budget.resume();
        let found = Box::pin(search(facts, &values, finding, &mut searches)).await;
        searches.budget.end_step();
        if !searches.budget.is_exhausted {
            searches.found.insert(key.clone(), found);
        }
    }
    let Some(found) = searches.found.get(&key).cloned() else {
        finding
            .fix
            .as_mut()?
            .text
            .push_str(" The search for the chart's values ran out of time; `fix` searches longer.");
        return None;
    };
    print(found?, &values, finding, redactor)
}

fn print(
    found: Proven,
    values: &InForce<'_>,
    finding: &mut Finding,
    redactor: &Redactor,
) -> Option<Place> {
    let (Proven { changes, risks, preparations }, fix) = (found, finding.fix.as_mut()?);
    let (yaml, key) =
        (values.to_paste(&changes), pointer::dotted(&Value::Null, &changes.first()?.0));
    fix.caution(risks, preparations);
    // Pasted without its password, the value would change the login.
    if redactor.source(&yaml) == yaml {
        fix.values = Some(yaml);
    } else {
        fix.text.push_str(&format!(
            " Do that in the value `{key}` and keep its other lines. It holds a password, so it \
             is not shown."
        ));
    }
    finding.values_key = Some(key);
    values.place(&changes)
}

/// The same values as edits of the user's files.
pub(super) async fn edits(
    facts: &Facts<'_>,
    releases: &Releases,
    finding: &Finding,
) -> Option<Vec<Edit>> {
    let values = releases.values_for(workload(facts, finding)?)?;
    values
        .edits(&Box::pin(search(facts, &values, finding, &mut Searches::default())).await?.changes)
}

fn workload<'a>(facts: &Facts<'a>, finding: &Finding) -> Option<&'a Object> {
    facts.set.get(&facts.server(&finding.subject, "").id.workload)
}

async fn search(
    facts: &Facts<'_>,
    values: &InForce<'_>,
    finding: &Finding,
    searches: &mut Searches,
) -> Option<Proven> {
    let (applied, before) = (workload(facts, finding)?, Rendering::of(values.set.clone()));
    let finding = &Finding {
        subject: finding.subject.replace(&applied.key().to_string(), &values.key.to_string()),
        ..finding.clone()
    };
    let unchanged = || Proposal { edits: Vec::new(), after: values.set.clone() };
    let Proposal { edits, after } =
        Proposal::of(&values.set, facts, finding).unwrap_or_else(unchanged);
    let needs_claim = category(&finding.id) == Category::NoVolume
        || finding.id == empty_master_wipes_replicas::RULE.id && !edits.is_empty();
    let repaired = Rendering::of(after);
    let mut wanted =
        Wanted::of(&before, &repaired, before.redis(&values.key).filter(|_| needs_claim));
    if finding.id == out_of_memory::RULE.id {
        wanted.spare_other_sizes(&before, &values.key);
    }
    let mut errors = &errors(facts, &before) | &errors(facts, &repaired);
    errors.remove(&(finding.id.clone(), finding.subject.clone()));
    let search = Search { facts, values, finding, before, wanted, errors };
    if search.wanted.wants.is_empty() || search.is_patched(applied) {
        return None;
    }
    let templates =
        values.templates(with_references(&Index::of(&values.set), values.set.get(&values.key)));
    let found =
        search.run(&Candidates::new(values, &templates, &edits, &repaired.set), searches).await?;
    for _ in
        (0..CONFIRMATIONS).filter(|_| templates.iter().any(|(_, text)| depends_on_chance(text)))
    {
        values
            .render_again(&found.changes, searches)
            .await
            .filter(|again| again.differences(&found.after.set).is_empty())?;
    }
    Some(search.proven(found))
}

/// The ids and subjects of the errors that the rules predict.
fn errors(facts: &Facts<'_>, rendering: &Rendering) -> BTreeSet<(String, String)> {
    let findings = check(&Index::of(&rendering.set), &rendering.roles, |_| facts.usage.clone());
    findings
        .into_iter()
        .filter(|finding| finding.severity == Severity::Error)
        .map(|finding| (finding.id, finding.subject))
        .collect()
}

/// Whether a template draws anything but a password.
fn depends_on_chance(template: &str) -> bool {
    let lines = template
        .lines()
        .filter(|line| !line.contains("b64enc") && !mentions(line, &[Kind::Password]));
    let actions =
        lines.flat_map(|line| line.split("{{").skip(1)).filter_map(|rest| rest.split("}}").next());
    let mut words = actions
        .filter(|action| !action.contains("/*"))
        .flat_map(|action| action.split([' ', '(', ')', '|']));
    words.any(|word| word.starts_with("rand") || ["uuidv4", "shuffle", "now"].contains(&word))
}

struct Search<'a> {
    facts: &'a Facts<'a>,
    values: &'a InForce<'a>,
    finding: &'a Finding,
    before: Rendering,
    wanted: Wanted,
    /// The errors that may stay: those that are no fault of new values, except the finding itself.
    errors: BTreeSet<(String, String)>,
}

/// Values that passed the guard.
struct Found {
    changes: Vec<Change>,
    after: Rendering,
    passed: Passed,
}

impl Search<'_> {
    /// Whether a patch decides what is wanted, so that no value can.
    fn is_patched(&self, applied: &Object) -> bool {
        let Some(own) = self.values.set.get(&self.values.key) else { return true };
        let starts = |object| {
            let containers =
                Workload::of(object).into_iter().flat_map(|workload| workload.containers());
            containers
                .map(|container| (&container.json["command"], &container.json["args"]))
                .collect::<Vec<_>>()
        };
        let mut servers =
            self.before.roles.servers().filter(|server| server.id.workload == self.values.key);
        self.wanted.wants.iter().any(|want| match want {
            Want::Claim(..) => false,
            Want::Field(field) => {
                field.key == self.values.key && applied.at(&field.pointer) != own.at(&field.pointer)
            }
            Want::Setting(key, _) => {
                let value = |server| settings(server).remove(&key.name);
                !starts(own).iter().all(|start| starts(applied).contains(start))
                    || servers.any(|server| {
                        value(server)
                            != value(self.facts.server(&applied.key().to_string(), &server.id.name))
                    })
            }
        })
    }

    /// A claim helps even if the chart has no value for a field that should come with it.
    fn is_optional(&self, want: &Want) -> bool {
        self.wanted.has_claim() && matches!(want, Want::Field(_))
    }

    /// Adds values for one want after the other.
    async fn run(&self, candidates: &Candidates<'_>, searches: &mut Searches) -> Option<Found> {
        let mut found: Option<Found> = None;
        for want in &self.wanted.wants {
            let chosen = found.as_ref().map(|found| found.changes.clone()).unwrap_or_default();
            let mut guesses = candidates.of(want, &chosen).into_iter().take(MOST_GUESSES);
            while !found.as_ref().is_some_and(|found| found.after.has(want)) {
                match guesses.next() {
                    Some(guess) if guess.iter().any(|(at, _)| self.values.is_indirect(at)) => {}
                    Some(guess) => {
                        let kept = chosen
                            .iter()
                            .filter(|(at, _)| guess.iter().all(|(other, _)| at != other));
                        let changes: Vec<Change> = kept.chain(&guess).cloned().collect();
                        let Some(all) = self.attempt(want, changes, searches).await else {
                            continue;
                        };
                        // A value that all servers read makes those for single servers needless.
                        let may_suffice =
                            matches!(want, Want::Setting(..)) && all.changes.len() > guess.len();
                        let alone = if may_suffice {
                            self.attempt(want, guess, searches).await
                        } else {
                            None
                        };
                        let suffices = |alone: &Found| {
                            self.wanted
                                .wants
                                .iter()
                                .all(|want| alone.after.has(want) || !all.after.has(want))
                        };
                        found = Some(alone.filter(suffices).unwrap_or(all));
                    }
                    None if self.is_optional(want) => break,
                    None => return None,
                }
            }
        }
        let is_complete = |found: &Found| {
            self.wanted.wants.iter().all(|want| found.after.has(want) || self.is_optional(want))
        };
        found.filter(|found| is_complete(found) && self.adds_no_error(&found.after))
    }

    fn adds_no_error(&self, after: &Rendering) -> bool {
        // A claim uncovers what was lost with the pod anyway.
        let is_uncovered =
            |id: &str| self.wanted.has_claim() && category(id) == Category::NoAppendOnlyFile;
        errors(self.facts, after).difference(&self.errors).all(|(id, _)| is_uncovered(id))
    }

    async fn attempt(
        &self,
        want: &Want,
        changes: Vec<Change>,
        searches: &mut Searches,
    ) -> Option<Found> {
        let after = Rendering::of(self.values.render(&changes, searches).await?);
        let is_switch = self.wanted.has_claim()
            || matches!(want, Want::Setting(key, _) if key.name == "appendonly")
                && changes.iter().all(|(_, value)| value.is_boolean());
        let refusals =
            |side: &Rendering| side.set.objects.iter().flat_map(Object::refusals).count();
        let is_right = after.has(want)
            && self.wanted.explains(&self.before, &after, is_switch)
            && refusals(&after) <= refusals(&self.before);
        let passed = is_right
            .then(|| guard::judge(&self.before.set, &after.set, &self.finding.subject))?
            .ok()?;
        Some(Found { changes, after, passed })
    }

    fn proven(&self, Found { changes, after, passed }: Found) -> Proven {
        let (mut risks, mut preparations, key) =
            (passed.cautions(), passed.preparations, &self.values.key);
        let appends = |side: &Rendering| {
            side.redis(key).is_some_and(|redis| redis.server.config.is_on("appendonly", false))
        };
        if let Some(redis) = self.before.redis(key).filter(|_| !self.wanted.has_claim()) {
            let saves = !redis.server.config.saves().is_empty()
                && self.finding.id != grace_period_too_short::RULE.id;
            if !redis.data.volume.outlives_the_pod() {
                risks.push(
                    "The upgrade replaces the pod, and no volume keeps its data. Copy the data \
                     first."
                        .into(),
                );
            } else if !saves && !appends(&after) {
                risks.push(
                    "The upgrade restarts Redis, which may not save. Stop the writes and run \
                     `SAVE` first."
                        .into(),
                );
            }
        }
        if self
            .before
            .set
            .differences(&after.set)
            .iter()
            .all(|field| ["ConfigMap", "Secret"].contains(&field.key.kind.as_str()))
        {
            preparations.push(
                "Restart the pods after the upgrade: the chart does not restart them for a new \
                 config file."
                    .into(),
            );
        }
        for want in self.wanted.wants.iter().filter(|want| !after.has(want)) {
            let Want::Field(field) = want else { continue };
            let (name, value) = (
                pointer::dotted(&Value::Null, &field.pointer),
                field.after.clone().unwrap_or_default(),
            );
            preparations.push(format!(
                "On a claim Redis also needs `{name}: {value}`. No value sets that, so patch the \
                 chart's output."
            ));
        }
        Proven { changes, risks, preparations }
    }
}
