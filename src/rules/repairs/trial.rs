//! Follows advice in memory, and runs the rules again on each Redis that reads a changed line. It
//! renders nothing.

use super::{
    Shift, concerned,
    proposal::{Proposal, is_advised, is_correction, is_sketched, with_references},
};
use crate::{
    base::redact::Redactor,
    config_file::Config,
    manifest::{
        Difference, Edit, Index, ManifestSet, Object, Place, Releases, Roles,
        applications::{Applications, Usage, Use},
        normal, on_all_cores, pointer,
        roles::Redis,
    },
    rules::{Category, Facts, category, check, priority},
    verdicts::finding::{Finding, Fix, Severity},
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Arc, OnceLock},
};

/// Advice names at most so many findings that it brings to its own Redis.
const MOST_NAMED: usize = 2;
const FIX_BESIDE_A_CACHE: &str = "Move the data that must be kept to a Redis of its own. This one \
                                  is a cache, which needs eviction.";

/// What a trial means for advice.
enum Outcome {
    /// It stands, with these further sentences.
    Conditions(String),
    /// It turns eviction off in a Redis that needs it, so the next advice would undo it.
    DefeatsCache,
    /// The value that a step asks for brings an error.
    Harms,
}

/// A deployment that may read a line which advice changes.
pub(crate) struct Reader {
    /// As the `system` of its findings.
    pub(crate) name: String,
    pub(crate) set: Arc<ManifestSet>,
    pub(crate) roles: Roles,
    pub(crate) applications: Arc<Applications>,
    pub(crate) releases: Arc<Releases>,
    pub(crate) redactor: Redactor,
}

/// Adds to the advice of each finding what else it would break, or withdraws it. Each finding comes
/// with the name of its reader.
pub(crate) fn try_advice<'f>(
    readers: &[Reader],
    config: &Config,
    findings: impl IntoIterator<Item = (&'f str, &'f mut Finding)>,
) {
    let findings: Vec<_> = findings
        .into_iter()
        .filter(|(_, finding)| is_advised(finding) || is_sketched(finding))
        .collect();
    if findings.is_empty() {
        return;
    }
    let indices: Vec<Index<'_>> = readers.iter().map(|reader| Index::of(&reader.set)).collect();
    let trials = Trials::of(
        readers,
        &indices,
        config,
        findings.iter().map(|(system, finding)| (*system, &**finding)),
    );
    // A run has the same finding at several events.
    let distinct: BTreeMap<_, &Finding> =
        findings.iter().map(|(system, finding)| (key(system, finding), &**finding)).collect();
    let distinct = Vec::from_iter(distinct);
    let tried = on_all_cores(&distinct, |((system, ..), finding)| trials.on_own(system, finding));
    // Overlays get the same advice for a line of their base.
    let edits: HashMap<_, &Tried<'_>> =
        tried.iter().flatten().map(|tried| (&tried.edit, tried)).collect();
    let edits = Vec::from_iter(edits);
    let others: HashMap<_, _> =
        on_all_cores(&edits, |(edit, tried)| (*edit, trials.on_others(tried)))
            .into_iter()
            .collect();
    let conditions = distinct.iter().zip(&tried).filter_map(|((key, _), tried)| {
        let tried = tried.as_ref()?;
        Some((key.clone(), tried.outcome(&others[&tried.edit])))
    });
    let conditions: HashMap<_, Outcome> = conditions.collect();
    for (system, finding) in findings {
        match (conditions.get(&key(system, finding)), &mut finding.fix) {
            (Some(Outcome::Conditions(text)), Some(fix)) => fix.text.push_str(text),
            (Some(Outcome::DefeatsCache), fix) => {
                *fix = Some(Fix::advice(FIX_BESIDE_A_CACHE.to_owned(), true));
            }
            (Some(Outcome::Harms), fix) => *fix = None,
            _ => {}
        }
    }
}

/// Equal for findings that need one trial between them.
fn key(system: &str, finding: &Finding) -> (String, String, String, Option<Place>) {
    let corrections = finding.fix.as_ref().map(|fix| &fix.corrections);
    (
        system.to_owned(),
        format!("{} {corrections:?}", finding.id),
        finding.subject.clone(),
        finding.place.clone(),
    )
}

/// What the change that was made for the finding `fixed` brings, the worst first.
pub(crate) fn new_findings(
    [before, after]: [&ManifestSet; 2],
    fixed: &Finding,
    usage: impl Fn(&Applications, &Redis) -> Usage,
) -> Vec<Finding> {
    let predicted = |set: &ManifestSet| {
        let index = Index::of(set);
        let roles = Roles::of_index(&index);
        let applications = Applications::of(&index, &roles);
        check(&index, &roles, |redis| Usage {
            needs_no_advice: true,
            ..usage(&applications, redis)
        })
    };
    // Once Redis keeps its data, the other risks to it show. They were lost with it before.
    let is_uncovered = |new: &Finding| {
        category(&fixed.id).is_loss()
            && (category(&new.id).is_loss() || new.severity == Severity::Warning)
    };
    let mut new = predicted(after);
    new.retain(|finding| {
        !finding.is_hint
            && finding.severity != Severity::Untested
            && finding.id != fixed.id
            && !is_uncovered(finding)
    });
    let old = if new.is_empty() { Vec::new() } else { predicted(before) };
    // A hint that becomes a warning was true before.
    new.retain(|finding| {
        !old.iter().any(|known| known.has_cause_of(finding) && known.severity >= finding.severity)
    });
    new.sort_by_key(priority);
    new
}

/// One Redis of one deployment.
#[derive(Clone, Copy)]
struct Site<'t> {
    reader: &'t Reader,
    set: &'t Index<'t>,
    redis: &'t Redis,
}

/// A field of a site's object, with the index of the site.
type Field<'t> = (usize, &'t Object, &'t str);

struct Trials<'t> {
    config: &'t Config,
    sites: Vec<Site<'t>>,
    /// By the name of its reader and the subject of its findings.
    named: HashMap<(&'t str, String), usize>,
    /// The sites that have a warning or an error, with its id. They get advice of their own.
    advised: HashSet<(usize, String)>,
    /// The fields that each line gives a value.
    fields: OnceLock<HashMap<Place, Vec<Field<'t>>>>,
}

/// Advice that was followed on the Redis of its finding.
struct Tried<'t> {
    site: Site<'t>,
    finding: &'t Finding,
    /// Each with the nearest field at or above it that a file has, and that field's line.
    changes: Vec<(Difference, Option<(String, Place)>)>,
    /// Equal for advice that makes the same edit.
    edit: String,
    brings: Vec<Finding>,
}

impl<'t> Site<'t> {
    fn facts(&self, usage: &'t Usage) -> Facts<'t> {
        Facts::new(self.set, &self.reader.roles, self.redis, usage)
    }

    /// Its workload and those of its Sentinels.
    fn workloads(&self) -> Vec<&'t Object> {
        let usage = Usage::default();
        let servers = self
            .facts(&usage)
            .sentinels()
            .into_iter()
            .map(|sentinel| &sentinel.server)
            .chain([&self.redis.server]);
        servers.filter_map(|server| self.set.get(&server.id.workload)).collect()
    }

    /// The objects that its rules read, so that a trial takes no longer in a large set.
    fn part(&self) -> ManifestSet {
        let (own, roles) = (self.redis, &self.reader.roles);
        let follows = |replica: &Redis, master: &Redis| {
            replica.replicates
                && replica.server.id.workload.namespace == master.server.id.workload.namespace
                && replica.server.names_as_master(&master.server)
        };
        let peers = roles.redis.iter().filter(|other| follows(other, own) || follows(own, other));
        let mut workloads = self.workloads();
        workloads.extend(peers.filter_map(|peer| self.set.get(&peer.server.id.workload)));
        let keys: Vec<_> = workloads.iter().map(|workload| workload.key()).collect();
        let services = roles
            .servers()
            .filter(|server| keys.contains(&server.id.workload))
            .flat_map(|server| &server.services);
        let around = services
            .map(|service| &service.key)
            .chain(&own.budgets)
            .chain(&own.policies)
            .filter_map(|key| self.set.get(key));
        let all = workloads
            .into_iter()
            .chain(around)
            .chain(self.reader.applications.clients_of(self.set, own));
        ManifestSet {
            objects: with_references(self.set, all).into_iter().cloned().collect(),
            remarks: Vec::new(),
        }
    }

    /// The line of the user's files that decides a value of its chart, and whether a new value goes
    /// into that file.
    fn value(&self, key: &str) -> Option<(Place, bool)> {
        let values =
            self.reader.releases.values_for(self.set.get(&self.redis.server.id.workload)?)?;
        let change = [(format!("/{}", key.replace('.', "/")), Value::Null)];
        let place = values.place(&change)?;
        let is_edited = values
            .edits(&change)
            .iter()
            .flatten()
            .filter_map(Edit::file)
            .any(|file| normal(file) == normal(&place.file));
        Some((comparable(&place), is_edited))
    }
}

fn comparable(place: &Place) -> Place {
    Place { file: Arc::new(normal(&place.file)), ..place.clone() }
}

impl<'t> Trials<'t> {
    fn of<'f>(
        readers: &'t [Reader],
        indices: &'t [Index<'t>],
        config: &'t Config,
        findings: impl Iterator<Item = (&'f str, &'f Finding)>,
    ) -> Self {
        let sites = readers.iter().zip(indices).flat_map(|(reader, set)| {
            reader.roles.redis.iter().map(move |redis| Site { reader, set, redis })
        });
        let sites: Vec<Site<'t>> = sites.collect();
        let name = |site: &Site<'t>| {
            (site.reader.name.as_str(), site.redis.server.id.workload.to_string())
        };
        let named =
            sites.iter().enumerate().rev().map(|(index, site)| (name(site), index)).collect();
        let trials =
            Self { config, sites, named, advised: HashSet::new(), fields: OnceLock::new() };
        let shown = findings.filter(|(_, finding)| !finding.is_hint);
        let advised = shown
            .filter_map(|(system, finding)| {
                Some((trials.site_of(system, finding)?, finding.id.clone()))
            })
            .collect();
        Self { advised, ..trials }
    }

    fn site_of(&self, system: &str, finding: &Finding) -> Option<usize> {
        let named = |subject: String| self.named.get(&(system, subject)).copied();
        named(finding.subject.clone()).or_else(|| {
            let reader =
                self.sites.iter().map(|site| site.reader).find(|reader| reader.name == system)?;
            named(concerned(&reader.roles, finding).next()?.server.id.workload.to_string())
        })
    }

    fn on_own(&self, system: &str, finding: &'t Finding) -> Option<Tried<'t>> {
        let site = self.sites[self.site_of(system, finding)?];
        let (before, usage) =
            (site.part(), self.config.usage(&site.reader.applications, site.redis));
        let differences =
            before.differences(&Proposal::of(&before, &site.facts(&usage), finding)?.after);
        let brings = self.run(site, &before, &differences, finding);
        let with_line = |difference: Difference| {
            let line = before.get(&difference.key).and_then(|object| {
                let mut above = std::iter::successors(Some(difference.pointer.as_str()), |at| {
                    pointer::parent(at)
                });
                above.find_map(|at| Some((at.to_owned(), comparable(object.places.get(at)?))))
            });
            (difference, line)
        };
        let changes: Vec<_> = differences.into_iter().map(with_line).collect();
        // Releases of one chart share its templates, and not their values.
        let release = (!site.reader.releases.is_empty()).then_some((system, &finding.subject));
        let lines: Vec<_> =
            changes.iter().map(|(difference, line)| (line, &difference.after)).collect();
        let edit = format!("{} {release:?} {lines:?}", finding.id);
        Some(Tried { site, finding, changes, edit, brings })
    }

    /// What the changes bring to a site, whose part is `before`.
    fn run(
        &self,
        site: Site<'_>,
        before: &ManifestSet,
        changes: &[Difference],
        fixed: &Finding,
    ) -> Vec<Finding> {
        let mut after = before.clone();
        for Difference { key, pointer, after: value, .. } in changes {
            match (after.objects.iter_mut().find(|object| object.key() == *key), value.clone()) {
                (Some(object), Some(value)) => _ = pointer::set(&mut object.json, pointer, value),
                (Some(object), None) => _ = pointer::remove(&mut object.json, pointer),
                (None, Some(object)) => after.add(object),
                (None, None) => {}
            }
        }
        // The part has only some of the clients that show the use.
        let usage = |own: &Applications, redis: &Redis| Usage {
            connections: self.config.usage(own, redis).connections,
            ..self.config.usage(&site.reader.applications, redis)
        };
        let (mut new, shifts) =
            (new_findings([before, &after], fixed, usage), Shift::between(before, &after));
        for finding in &mut new {
            finding.place = finding
                .place
                .take()
                .map(|place| shifts.iter().fold(place, |place, shift| shift.undo(place)));
            finding.text = site.reader.redactor.text(&finding.text);
        }
        new
    }

    fn fields(&self) -> &HashMap<Place, Vec<Field<'t>>> {
        self.fields.get_or_init(|| {
            let mut fields = HashMap::<Place, Vec<Field<'t>>>::new();
            for (index, site) in self.sites.iter().enumerate().filter(|_| self.sites.len() > 1) {
                for object in with_references(site.set, site.workloads()) {
                    object.places.iter().for_each(|(at, place)| {
                        fields.entry(comparable(place)).or_default().push((
                            index,
                            object,
                            at.as_str(),
                        ));
                    });
                }
            }
            fields
        })
    }

    /// The sites without this finding that read a changed line and may suffer from it, each with
    /// what it brings.
    fn on_others(&self, tried: &Tried<'t>) -> Vec<(Site<'t>, Vec<Finding>)> {
        let mut changed = BTreeMap::<usize, Vec<Difference>>::new();
        for (difference, line) in &tried.changes {
            let Some((above, place)) = line else { continue };
            for &(index, object, at) in self.fields().get(place).into_iter().flatten() {
                let pointer = [at, &difference.pointer[above.len()..]].concat();
                // One line of a Compose file gives several fields, and a file may have another key
                // in each ConfigMap.
                let is_same = at == above.as_str()
                    || difference.before.as_ref().is_some_and(Value::is_string);
                if is_same
                    && object.at(&pointer) == difference.before.as_ref()
                    && !self.advised.contains(&(index, tried.finding.id.clone()))
                {
                    changed.entry(index).or_default().push(Difference {
                        key: object.key(),
                        pointer,
                        ..difference.clone()
                    });
                }
            }
        }
        // The advice for a chart changes a value, and not the template.
        let own = tried
            .site
            .set
            .get(&tried.site.redis.server.id.workload)
            .filter(|_| !changed.is_empty());
        if own.is_some_and(|object| tried.site.reader.releases.values_for(object).is_some()) {
            let key = tried.finding.values_key.as_deref().unwrap_or_default();
            let line = tried
                .site
                .value(key)
                .filter(|(_, is_edited)| *is_edited && !key.is_empty())
                .map(|(place, _)| place);
            changed.retain(|index, _| {
                line.is_some() && self.sites[*index].value(key).map(|(place, _)| place) == line
            });
        }
        let on_site = |(index, mut changes): (usize, Vec<Difference>)| {
            let site = self.sites[index];
            for (added, _) in
                tried.changes.iter().filter(|(difference, _)| difference.pointer.is_empty())
            {
                let mut added = added.clone();
                added.after.iter_mut().for_each(|object| {
                    object["metadata"]["namespace"] =
                        site.redis.server.id.workload.namespace.as_str().into();
                });
                changes.push(added);
            }
            let brings = self.run(site, &site.part(), &changes, tried.finding);
            let usage = self.config.usage(&site.reader.applications, site.redis);
            let needs_data = usage.development.is_none()
                && usage.kind() != Some(Use::Cache)
                && !site.redis.replicates;
            (needs_data || !brings.is_empty()).then_some((site, brings))
        };
        changed.into_iter().filter_map(on_site).collect()
    }
}

impl Tried<'_> {
    /// The sentences that its advice lacks.
    fn conditions(&self, others: &[(Site<'_>, Vec<Finding>)]) -> String {
        let own = self.brings.iter().take(MOST_NAMED).map(|new| {
            // Without a line of their own files, variants keep the same advice and are reported
            // together.
            let place = new.place.as_ref().filter(|place| {
                self.finding.place.as_ref().is_none_or(|own| own.file != place.file)
            });
            let place = place
                .map(|place| format!(" ({})", Place { column: 0, ..place.clone() }))
                .unwrap_or_default();
            // The rule might advise against the value that the guarantee asks for.
            let fix = new.fix.as_ref().filter(|_| !is_correction(self.finding));
            let fix = fix
                .map(|fix| format!(" {}", self.site.reader.redactor.text(&fix.text)))
                .unwrap_or_default();
            format!(" That alone brings {}{place}: {}{fix}", new.id, new.text)
        });
        let name = |site: &Site<'_>| {
            let subject = site
                .set
                .get(&site.redis.server.id.workload)
                .map(Object::subject)
                .unwrap_or_default();
            if site.reader.name == self.site.reader.name {
                subject
            } else {
                format!("{subject} in {}", site.reader.name)
            }
        };
        let others =
            || others.iter().filter(|(site, _)| !std::ptr::eq(site.redis, self.site.redis));
        let is_further = |new: &&Finding| self.brings.iter().all(|own| own.id != new.id);
        let harmed: Vec<_> = others()
            .filter_map(|(site, brings)| Some((site, brings.iter().find(is_further)?)))
            .collect();
        let more = |count: usize| {
            if count > 1 { format!(" and {} more", count - 1) } else { String::new() }
        };
        let is_risky = self.finding.fix.as_ref().is_some_and(|fix| !fix.safe_for_existing_data)
            || self.turns_eviction_on();
        let at_risk: Vec<_> = others().map(|(site, _)| site).filter(|_| is_risky).collect();
        let shared = match (harmed.first(), at_risk.first()) {
            (Some((site, new)), _) => Some(format!(
                " Do that for this Redis only. The line is shared with {}{}, which would get {}: \
                 {}",
                name(site),
                more(harmed.len()),
                new.id,
                new.text
            )),
            (None, Some(site)) => Some(format!(
                " The line is shared with {}{}, whose data it also affects.",
                name(site),
                more(at_risk.len())
            )),
            (None, None) => None,
        };
        own.chain(shared).collect()
    }

    fn outcome(&self, others: &[(Site<'_>, Vec<Finding>)]) -> Outcome {
        if is_correction(self.finding)
            && self.brings.iter().any(|new| new.severity == Severity::Error)
        {
            Outcome::Harms
        } else if category(&self.finding.id) == Category::Eviction
            && self.brings.iter().any(|new| category(&new.id) == Category::CacheNeed)
        {
            Outcome::DefeatsCache
        } else {
            Outcome::Conditions(self.conditions(others))
        }
    }

    fn turns_eviction_on(&self) -> bool {
        let policies = |value: &Option<Value>| {
            value.as_ref().map_or(0, |value| value.to_string().matches("allkeys-").count())
        };
        self.changes
            .iter()
            .any(|(difference, _)| policies(&difference.after) > policies(&difference.before))
    }
}
