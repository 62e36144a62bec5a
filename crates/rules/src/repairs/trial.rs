//! Tries advice out before it is shown, to find what else it would break.
//!
//! The *advice* of a finding is the change that the report recommends. A *trial* makes that change
//! in memory and runs the rules again. Nothing is rendered again.
//!
//! A *site* is one Redis of one deployment. The advice is tried first on the site of its finding,
//! and then on each other site that reads a changed line, as Kustomize overlays of one base do.
//! Findings call the name of their deployment `system`.

use super::{
    LineShift, concerned_redis,
    proposal::{
        Proposal, has_shown_repair, has_shown_trial_repair, is_correction, with_references,
    },
};
use crate::{Category, ManifestFacts, category, check, priority};
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::{
    Difference, Edit, ManifestSet, Object, ObjectIndex, Place, Releases, Roles,
    applications::{ApplicationAnalysis, RedisUsage, Use},
    normalize_path, parallel_map, pointer,
    roles::Redis,
};
use redis_conformance_plan::config_file::Config;
use redis_conformance_verdicts::finding::{Finding, Fix, Severity};
use serde_json::Value;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Arc, OnceLock},
};

/// Advice names at most this many of the findings that it causes in its own Redis.
const MAX_NAMED_FINDINGS: usize = 2;
/// Replaces the advice to turn eviction off, if the same Redis is also a cache.
const SEPARATE_REDIS_ADVICE: &str = "Move the data that must be kept to a Redis of its own. This one \
                                  is a cache, which needs eviction.";

/// How the result of a trial changes the advice.
enum TrialOutcome {
    /// The advice stands, with these further sentences.
    Stands(String),
    /// The advice turns eviction off in a Redis that needs it as a cache. Another rule would then
    /// advise turning it on again.
    DefeatsCache,
    /// The value that a failed step asks for causes an error, so the advice is withdrawn.
    CausesError,
}

/// A deployment that may read a line which advice changes.
pub struct TrialDeployment {
    /// The name that its findings have as their `system`.
    pub name: String,
    pub set: Arc<ManifestSet>,
    pub roles: Roles,
    pub applications: Arc<ApplicationAnalysis>,
    pub releases: Arc<Releases>,
    pub redactor: Redactor,
}

/// Adds to the advice of each finding what else it would break, or withdraws the advice. Each
/// finding comes with the name of its deployment.
pub fn try_advice<'f>(
    deployments: &[TrialDeployment],
    config: &Config,
    findings: impl IntoIterator<Item = (&'f str, &'f mut Finding)>,
) {
    let findings: Vec<_> = findings
        .into_iter()
        .filter(|(_, finding)| has_shown_repair(finding) || has_shown_trial_repair(finding))
        .collect();
    if findings.is_empty() {
        return;
    }

    let read_only: Vec<(&str, &Finding)> =
        findings.iter().map(|(system, finding)| (*system, &**finding)).collect();
    let outcomes = run_trials(deployments, config, &read_only);

    for (system, finding) in findings {
        match outcomes.get(&TrialKey::new(system, finding)) {
            Some(TrialOutcome::Stands(sentences)) => {
                if let Some(fix) = &mut finding.fix {
                    fix.text.push_str(sentences);
                }
            }
            Some(TrialOutcome::DefeatsCache) => {
                let is_safe_for_existing_data = true;
                finding.fix =
                    Some(Fix::advice(SEPARATE_REDIS_ADVICE.to_owned(), is_safe_for_existing_data));
            }
            Some(TrialOutcome::CausesError) => finding.fix = None,
            None => {}
        }
    }
}

/// Returns the outcome for each finding whose advice can be applied.
fn run_trials(
    deployments: &[TrialDeployment],
    config: &Config,
    findings: &[(&str, &Finding)],
) -> HashMap<TrialKey, TrialOutcome> {
    let indices: Vec<ObjectIndex<'_>> =
        deployments.iter().map(|deployment| ObjectIndex::new(&deployment.set)).collect();
    let trials = AdviceTrials::new(deployments, &indices, config, findings);

    // A run can report the same finding for several faults. One trial serves all of them.
    let distinct_findings: BTreeMap<TrialKey, &Finding> = findings
        .iter()
        .map(|&(system, finding)| (TrialKey::new(system, finding), finding))
        .collect();
    let distinct_findings = Vec::from_iter(distinct_findings);
    let applied_advice = parallel_map(&distinct_findings, |(key, finding)| {
        trials.try_on_own_site(&key.system, finding)
    });

    // Overlays get the same advice for a line of their base, so each edit is tried once.
    let advice_by_edit: HashMap<_, &AppliedAdvice<'_>> =
        applied_advice.iter().flatten().map(|advice| (&advice.edit_key, advice)).collect();
    let distinct_edits = Vec::from_iter(advice_by_edit);
    let affected = parallel_map(&distinct_edits, |(edit_key, advice)| {
        (*edit_key, trials.try_on_other_sites(advice))
    });
    let affected_by_edit: HashMap<_, _> = affected.into_iter().collect();

    let mut outcomes = HashMap::new();
    for ((key, _), advice) in distinct_findings.iter().zip(&applied_advice) {
        if let Some(advice) = advice {
            outcomes.insert(key.clone(), advice.outcome(&affected_by_edit[&advice.edit_key]));
        }
    }
    outcomes
}

/// Identifies a trial. Findings with equal keys share one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct TrialKey {
    system: String,
    /// The id of the rule, and the corrections that a step asks for.
    advice: String,
    subject: String,
    place: Option<Place>,
}

impl TrialKey {
    fn new(system: &str, finding: &Finding) -> Self {
        let corrections = finding.fix.as_ref().map(|fix| &fix.corrections);
        Self {
            system: system.to_owned(),
            advice: format!("{} {corrections:?}", finding.id),
            subject: finding.subject.clone(),
            place: finding.place.clone(),
        }
    }
}

/// Returns the findings that a change causes, the worst first. The change was made to remove the
/// finding `fixed`.
pub fn new_findings(
    [before, after]: [&ManifestSet; 2],
    fixed: &Finding,
    usage: impl Fn(&ApplicationAnalysis, &Redis) -> RedisUsage,
) -> Vec<Finding> {
    let mut caused = predict_without_advice(after, &usage);
    caused.retain(|finding| may_be_side_effect(finding, fixed));
    if caused.is_empty() {
        return caused;
    }

    // A finding is not new if the same cause was reported before, at least as severely. That
    // includes a hint that becomes a warning: its cause was there before.
    let earlier_findings = predict_without_advice(before, &usage);
    caused.retain(|finding| {
        !earlier_findings
            .iter()
            .any(|known| known.has_cause_of(finding) && known.severity >= finding.severity)
    });
    caused.sort_by_key(priority);
    caused
}

fn predict_without_advice(
    set: &ManifestSet,
    usage: &impl Fn(&ApplicationAnalysis, &Redis) -> RedisUsage,
) -> Vec<Finding> {
    let index = ObjectIndex::new(set);
    let roles = Roles::from_index(&index);
    let applications = ApplicationAnalysis::analyze(&index, &roles);
    check(&index, &roles, |redis| RedisUsage { skips_advice: true, ..usage(&applications, redis) })
}

/// Whether the finding can count against the change that was made for `fixed`.
fn may_be_side_effect(finding: &Finding, fixed: &Finding) -> bool {
    if finding.is_hint || finding.severity == Severity::Untested || finding.id == fixed.id {
        return false;
    }

    // Once Redis keeps its data, the other risks to that data show up. For example, a Redis that
    // gets a volume may then be reported for lacking an append-only file. That is not the fault of
    // the change, because the data was lost anyway before.
    let is_only_uncovered = category(&fixed.id).is_loss()
        && (category(&finding.id).is_loss() || finding.severity == Severity::Warning);
    !is_only_uncovered
}

/// One Redis of one deployment.
#[derive(Clone, Copy)]
struct RedisSite<'t> {
    deployment: &'t TrialDeployment,
    set: &'t ObjectIndex<'t>,
    redis: &'t Redis,
}

/// The line of the user's files that decides a value of a chart.
struct ValueLine {
    place: Place,
    /// Whether the advice would write the new value to the file of this line. If it would go to
    /// another file, the line stays as it is, and those who share it are not affected.
    is_in_edited_file: bool,
}

impl<'t> RedisSite<'t> {
    fn facts(&self, usage: &'t RedisUsage) -> ManifestFacts<'t> {
        ManifestFacts::new(self.set, &self.deployment.roles, self.redis, usage)
    }

    fn own_workload(&self) -> Option<&'t Object> {
        self.set.get(&self.redis.server.id.workload)
    }

    /// Returns the workloads of the Sentinels of this Redis, and its own.
    fn workloads(&self) -> Vec<&'t Object> {
        let usage = RedisUsage::default();
        let sentinels = self.facts(&usage).sentinels();
        let mut workloads: Vec<&'t Object> = sentinels
            .iter()
            .filter_map(|sentinel| self.set.get(&sentinel.server.id.workload))
            .collect();
        workloads.extend(self.own_workload());
        workloads
    }

    /// Returns only the objects that the rules read for this Redis, so that a trial takes no longer
    /// in a large set.
    fn relevant_objects(&self) -> ManifestSet {
        let redis = self.redis;
        let roles = &self.deployment.roles;

        let mut objects = self.workloads();
        let peers = roles
            .redis
            .iter()
            .filter(|other| is_replica_of(other, redis) || is_replica_of(redis, other));
        objects.extend(peers.filter_map(|peer| self.set.get(&peer.server.id.workload)));

        let workload_keys: Vec<_> = objects.iter().map(|workload| workload.key()).collect();
        let services = roles
            .servers()
            .filter(|server| workload_keys.contains(&server.id.workload))
            .flat_map(|server| &server.services)
            .map(|service| &service.key);
        let related_keys = services.chain(&redis.budgets).chain(&redis.policies);
        objects.extend(related_keys.filter_map(|key| self.set.get(key)));
        objects.extend(self.deployment.applications.objects_for_connections_to(self.set, redis));

        ManifestSet::of(with_references(self.set, objects).into_iter().cloned().collect())
    }

    /// Returns the line that decides the chart value with this dotted key. `None` if the Redis
    /// comes from no chart, or there is no such line.
    fn value_line(&self, key: &str) -> Option<ValueLine> {
        let values = self.deployment.releases.values_for(self.own_workload()?)?;
        // Only the location of this change is of interest, so any new value will do.
        let change = [(format!("/{}", key.replace('.', "/")), Value::Null)];
        let place = values.place(&change)?;
        let edits = values.edits(&change).unwrap_or_default();
        let is_edited = edits
            .iter()
            .filter_map(Edit::file)
            .any(|file| normalize_path(file) == normalize_path(&place.file));
        Some(ValueLine { place: with_normal_path(&place), is_in_edited_file: is_edited })
    }
}

/// Whether `replica` names `master`, in the same namespace, as its master.
fn is_replica_of(replica: &Redis, master: &Redis) -> bool {
    replica.replicates
        && replica.server.id.workload.namespace == master.server.id.workload.namespace
        && replica.server.names_as_master(&master.server)
}

/// Normalizes the path of a location, so that the locations of different deployments compare.
fn with_normal_path(place: &Place) -> Place {
    Place { file: Arc::new(normalize_path(&place.file)), ..place.clone() }
}

/// A field of an object that belongs to a site.
struct SiteField<'t> {
    site_index: usize,
    object: &'t Object,
    pointer: &'t str,
}

/// A field that is written in a file, with its line.
#[derive(Debug)]
struct WrittenField {
    pointer: String,
    place: Place,
}

/// A change that advice makes to an object, traced back to the user's files.
struct TracedChange {
    difference: Difference,
    /// The nearest written field at or above the changed one. `None` for a new object.
    written: Option<WrittenField>,
}

impl TracedChange {
    fn new(before: &ManifestSet, difference: Difference) -> Self {
        let written = before
            .get(&difference.key)
            .and_then(|object| nearest_written_field(object, &difference.pointer));
        Self { difference, written }
    }
}

fn nearest_written_field(object: &Object, mut field_pointer: &str) -> Option<WrittenField> {
    loop {
        if let Some(place) = object.places.get(field_pointer) {
            return Some(WrittenField {
                pointer: field_pointer.to_owned(),
                place: with_normal_path(place),
            });
        }
        field_pointer = pointer::parent(field_pointer)?;
    }
}

/// Advice that was applied in memory to the Redis of its finding.
struct AppliedAdvice<'t> {
    site: RedisSite<'t>,
    finding: &'t Finding,
    changes: Vec<TracedChange>,
    /// Equal for advice that makes the same edit.
    edit_key: String,
    /// The findings that the advice causes in that Redis.
    caused: Vec<Finding>,
}

/// A site that reads a changed line and may suffer from it.
struct AffectedSite<'t> {
    site: RedisSite<'t>,
    /// The findings that the advice causes there.
    caused: Vec<Finding>,
}

/// The state that all trials share.
struct AdviceTrials<'t> {
    config: &'t Config,
    sites: Vec<RedisSite<'t>>,
    /// The index of each site, by the name of its deployment and the subject of its findings.
    site_indices: HashMap<(&'t str, String), usize>,
    /// The site index and the rule id of each warning and error. Such a site gets that rule's
    /// advice itself, so it needs no warning about a shared line.
    sites_with_own_advice: HashSet<(usize, String)>,
    /// The fields that get their value from each line.
    fields_by_line: OnceLock<HashMap<Place, Vec<SiteField<'t>>>>,
}

impl<'t> AdviceTrials<'t> {
    fn new(
        deployments: &'t [TrialDeployment],
        indices: &'t [ObjectIndex<'t>],
        config: &'t Config,
        findings: &[(&str, &Finding)],
    ) -> Self {
        let mut sites = Vec::new();
        let mut site_indices = HashMap::new();
        for (deployment, set) in deployments.iter().zip(indices) {
            for redis in &deployment.roles.redis {
                let name = (deployment.name.as_str(), redis.server.id.workload.to_string());
                site_indices.entry(name).or_insert(sites.len());
                sites.push(RedisSite { deployment, set, redis });
            }
        }

        let mut trials = Self {
            config,
            sites,
            site_indices,
            sites_with_own_advice: HashSet::new(),
            fields_by_line: OnceLock::new(),
        };
        for &(system, finding) in findings {
            if !finding.is_hint
                && let Some(site_index) = trials.site_index_of(system, finding)
            {
                trials.sites_with_own_advice.insert((site_index, finding.id.clone()));
            }
        }
        trials
    }

    /// Returns the index of the site that a finding is about.
    fn site_index_of(&self, system: &str, finding: &Finding) -> Option<usize> {
        let index_of = |subject: String| self.site_indices.get(&(system, subject)).copied();
        if let Some(index) = index_of(finding.subject.clone()) {
            return Some(index);
        }

        // The subject is no Redis workload, but Sentinels or a Service, for example.
        let site = self.sites.iter().find(|site| site.deployment.name == system)?;
        let redis = concerned_redis(&site.deployment.roles, finding).next()?;
        index_of(redis.server.id.workload.to_string())
    }

    /// Applies the advice of a finding to its own Redis. `None` if the advice cannot be applied.
    fn try_on_own_site(&self, system: &str, finding: &'t Finding) -> Option<AppliedAdvice<'t>> {
        let site = self.sites[self.site_index_of(system, finding)?];
        let before = site.relevant_objects();
        let usage = self.config.usage(&site.deployment.applications, site.redis);
        let proposal = Proposal::for_finding(&before, &site.facts(&usage), finding)?;
        let differences = before.differences(&proposal.after);
        let caused = self.findings_caused_by(site, &before, &differences, finding);

        let changes: Vec<TracedChange> = differences
            .into_iter()
            .map(|difference| TracedChange::new(&before, difference))
            .collect();

        // Releases of one chart share its templates, but not their values. So an edit for one
        // release never equals that for another.
        let release = (!site.deployment.releases.has_no_rendered_chart())
            .then_some((system, &finding.subject));
        let lines_and_values: Vec<_> =
            changes.iter().map(|change| (&change.written, &change.difference.after)).collect();
        let edit_key = format!("{} {release:?} {lines_and_values:?}", finding.id);

        Some(AppliedAdvice { site, finding, changes, edit_key, caused })
    }

    /// Returns the findings that the changes cause at a site. `before` holds the relevant objects
    /// of the site.
    fn findings_caused_by(
        &self,
        site: RedisSite<'_>,
        before: &ManifestSet,
        changes: &[Difference],
        fixed: &Finding,
    ) -> Vec<Finding> {
        let after = apply_changes(before, changes);

        // The clients show whether the Redis is a cache or a queue, and `before` holds only some of
        // them. So the use is taken from the whole deployment. Only the connections, which the
        // change may break, are worked out from the objects of the trial.
        let usage = |applications: &ApplicationAnalysis, redis: &Redis| RedisUsage {
            connections: self.config.usage(applications, redis).connections,
            ..self.config.usage(&site.deployment.applications, redis)
        };
        let mut caused = new_findings([before, &after], fixed, usage);

        // The change may have added lines to a script or config file. The findings must point at
        // the lines that the user's files have now, so that shift is undone.
        let shifts = LineShift::between(before, &after);
        for finding in &mut caused {
            for shift in &shifts {
                finding.place = finding.place.take().map(|place| shift.undo(place));
            }
            finding.edit_text(|text| site.deployment.redactor.text(text));
        }
        caused
    }

    /// Returns the sites that read a changed line and may suffer from the change. It skips the
    /// sites that have the same finding themselves.
    fn try_on_other_sites(&self, advice: &AppliedAdvice<'t>) -> Vec<AffectedSite<'t>> {
        let mut changes_by_site = self.changes_by_site(advice);
        if changes_by_site.is_empty() {
            return Vec::new();
        }

        // The advice for a chart changes a value, and not the template. So it only affects the
        // sites that take this value from the same line.
        if let Some(workload) = advice.site.own_workload()
            && advice.site.deployment.releases.values_for(workload).is_some()
        {
            // The key names the value that the advice sets. It is empty if none was found.
            let key = advice.finding.values_key.as_deref().unwrap_or_default();
            let Some(edited_line) = advice.site.value_line(key) else { return Vec::new() };
            if key.is_empty() || !edited_line.is_in_edited_file {
                return Vec::new();
            }
            changes_by_site.retain(|index, _| {
                let line = self.sites[*index].value_line(key);
                line.is_some_and(|line| line.place == edited_line.place)
            });
        }

        changes_by_site
            .into_iter()
            .filter_map(|(index, changes)| {
                self.try_on_sharing_site(self.sites[index], changes, advice)
            })
            .collect()
    }

    /// Returns how the edited lines change the objects of each site without this finding, by the
    /// index of the site.
    fn changes_by_site(&self, advice: &AppliedAdvice<'t>) -> BTreeMap<usize, Vec<Difference>> {
        let mut changes = BTreeMap::<usize, Vec<Difference>>::new();
        for TracedChange { difference, written } in &advice.changes {
            let Some(written) = written else { continue };
            let fields_by_line = self.fields_by_line.get_or_init(|| self.index_fields_by_line());
            let Some(fields) = fields_by_line.get(&written.place) else { continue };

            // The changed field may lie below the written one. If the advice adds a memory limit to
            // `resources`, the path below is `/limits/memory`.
            let path_below = &difference.pointer[written.pointer.len()..];
            let was_text = difference.before.as_ref().is_some_and(Value::is_string);
            for field in fields {
                let pointer = [field.pointer, path_below].concat();
                // One line of a Compose file gives several fields, and only the one with the same
                // pointer changes. A text may have any pointer, because two ConfigMaps may hold the
                // same file under different keys.
                let is_same_field = field.pointer == written.pointer || was_text;
                let has_same_value = field.object.at(&pointer) == difference.before.as_ref();
                let has_own_advice = self
                    .sites_with_own_advice
                    .contains(&(field.site_index, advice.finding.id.clone()));
                if is_same_field && has_same_value && !has_own_advice {
                    let key = field.object.key();
                    let change = Difference { key, pointer, ..difference.clone() };
                    changes.entry(field.site_index).or_default().push(change);
                }
            }
        }
        changes
    }

    fn index_fields_by_line(&self) -> HashMap<Place, Vec<SiteField<'t>>> {
        let mut fields = HashMap::<Place, Vec<SiteField<'t>>>::new();
        // A single site shares no line with another.
        if self.sites.len() <= 1 {
            return fields;
        }

        for (site_index, site) in self.sites.iter().enumerate() {
            for object in with_references(site.set, site.workloads()) {
                for (field_pointer, place) in &object.places {
                    let field = SiteField { site_index, object, pointer: field_pointer.as_str() };
                    fields.entry(with_normal_path(place)).or_default().push(field);
                }
            }
        }
        fields
    }

    /// Applies the changes to a site that shares their lines. `None` if they cause no finding there
    /// and the site has no data to protect.
    fn try_on_sharing_site(
        &self,
        site: RedisSite<'t>,
        mut changes: Vec<Difference>,
        advice: &AppliedAdvice<'t>,
    ) -> Option<AffectedSite<'t>> {
        // The site also gets each object that the advice adds, in its own namespace. The
        // difference for such an object has an empty pointer.
        let namespace = site.redis.server.id.workload.namespace.as_str();
        for change in advice.changes.iter().filter(|change| change.difference.pointer.is_empty()) {
            let mut added = change.difference.clone();
            if let Some(object) = &mut added.after {
                object["metadata"]["namespace"] = namespace.into();
            }
            changes.push(added);
        }
        let caused =
            self.findings_caused_by(site, &site.relevant_objects(), &changes, advice.finding);

        let usage = self.config.usage(&site.deployment.applications, site.redis);
        // A Redis for development, a cache and a replica have no data to protect.
        let needs_its_data = usage.development.is_none()
            && usage.kind() != Some(Use::Cache)
            && !site.redis.replicates;
        (needs_its_data || !caused.is_empty()).then_some(AffectedSite { site, caused })
    }
}

fn apply_changes(before: &ManifestSet, changes: &[Difference]) -> ManifestSet {
    let mut after = before.clone();
    for Difference { key, pointer, after: value, .. } in changes {
        let object = after.objects.iter_mut().find(|object| object.key() == *key);
        match (object, value.clone()) {
            (Some(object), Some(value)) => _ = pointer::set(&mut object.json, pointer, value),
            (Some(object), None) => _ = pointer::remove(&mut object.json, pointer),
            (None, Some(new_object)) => after.add(new_object),
            (None, None) => {}
        }
    }
    after
}

impl AppliedAdvice<'_> {
    /// Decides what becomes of the advice. `affected` holds the sites that share an edited line.
    fn outcome(&self, affected: &[AffectedSite<'_>]) -> TrialOutcome {
        if is_correction(self.finding)
            && self.caused.iter().any(|caused| caused.severity == Severity::Error)
        {
            return TrialOutcome::CausesError;
        }
        if category(&self.finding.id) == Category::Eviction
            && self.caused.iter().any(|caused| category(&caused.id) == Category::CacheNeed)
        {
            return TrialOutcome::DefeatsCache;
        }

        let mut sentences: String = self
            .caused
            .iter()
            .take(MAX_NAMED_FINDINGS)
            .map(|caused| self.describe_caused(caused))
            .collect();
        if let Some(warning) = self.describe_shared_line(affected) {
            sentences.push_str(&warning);
        }
        TrialOutcome::Stands(sentences)
    }

    /// Returns the sentences about a finding that the advice causes in its own Redis.
    fn describe_caused(&self, caused_finding: &Finding) -> String {
        // A line is named only if it is in another file than the finding. Variants of a deployment
        // then keep the same advice, so that the report can show them together.
        let own_file = self.finding.place.as_ref().map(|place| &place.file);
        let place = match &caused_finding.place {
            Some(place) if own_file != Some(&place.file) => {
                format!(" ({})", Place { column: 0, ..place.clone() })
            }
            _ => String::new(),
        };

        // If a failed step asked for the change, the fix of the caused finding is left out. It
        // might advise against the very value that the step expects.
        let fix = match &caused_finding.fix {
            Some(fix) if !is_correction(self.finding) => {
                format!(" {}", self.site.deployment.redactor.text(&fix.text))
            }
            _ => String::new(),
        };
        format!(" That alone brings {}{place}: {}{fix}", caused_finding.id, caused_finding.text)
    }

    /// Returns a warning if another Redis reads the edited line, and would get a further finding or
    /// has data at risk.
    fn describe_shared_line(&self, affected: &[AffectedSite<'_>]) -> Option<String> {
        let others: Vec<_> = affected
            .iter()
            .filter(|other| !std::ptr::eq(other.site.redis, self.site.redis))
            .collect();

        // The stronger warning: another site would get a finding that this one does not get.
        let is_additional =
            |caused_finding: &&Finding| self.caused.iter().all(|own| own.id != caused_finding.id);
        let mut harmed = Vec::new();
        for other in &others {
            if let Some(caused_finding) = other.caused.iter().find(is_additional) {
                harmed.push((other.site, caused_finding));
            }
        }
        if let Some((site, caused_finding)) = harmed.first() {
            return Some(format!(
                " Do that for this Redis only. The line is shared with {}{}, which would get {}: \
                 {}",
                self.name_of(site),
                and_more(harmed.len()),
                caused_finding.id,
                caused_finding.text
            ));
        }

        // The weaker warning: the change itself is a risk to the data that another site has.
        let first_other = others.first()?;
        let is_unsafe = self.finding.fix.as_ref().is_some_and(|fix| !fix.safe_for_existing_data);
        if !is_unsafe && !self.turns_eviction_on() {
            return None;
        }
        Some(format!(
            " The line is shared with {}{}, whose data it also affects.",
            self.name_of(&first_other.site),
            and_more(others.len())
        ))
    }

    /// Names the Redis of a site, with its deployment if that is not the one of the advice.
    fn name_of(&self, site: &RedisSite<'_>) -> String {
        let subject = site.own_workload().map_or_default(Object::report_name);
        if site.deployment.name == self.site.deployment.name {
            subject
        } else {
            format!("{subject} in {}", site.deployment.name)
        }
    }

    fn turns_eviction_on(&self) -> bool {
        self.changes.iter().any(|TracedChange { difference, .. }| {
            count_eviction_policies(difference.after.as_ref())
                > count_eviction_policies(difference.before.as_ref())
        })
    }
}

/// Counts the policies in a field that evict any key, such as `allkeys-lru`.
fn count_eviction_policies(field: Option<&Value>) -> usize {
    field.map_or(0, |value| value.to_string().matches("allkeys-").count())
}

/// Returns the end of a list that names only the first of `total` items.
fn and_more(total: usize) -> String {
    if total > 1 { format!(" and {} more", total - 1) } else { String::new() }
}
