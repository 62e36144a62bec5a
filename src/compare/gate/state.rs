//! What Redis needs of a rendered deployment, in the form in which two versions are compared and
//! run.

use super::{
    digest::digest,
    inputs::{self, Files},
    runbook,
    side::{Rendered, Side, variants_of},
    version::Version,
};
use crate::{
    manifest::{
        ManifestSet, Object, ObjectKey, Place, Releases, Roles, Workload,
        applications::Applications,
        compose,
        inventory::{Candidate, Kind},
        pointer,
    },
    plan::spec::{Document, Guarantee, Scenario, System},
    scenario::{case::Case, selection::Selection},
    survival::{
        Event,
        run::{peers, unmet_need},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

/// What a version has under the name of a set.
#[derive(Clone, Debug)]
pub(super) struct State {
    /// Equal if nothing that Redis needs differs.
    pub(super) content: String,
    /// Cache key: the content with its line numbers.
    pub(super) places: String,
    /// The content without the objects: features, programs, clients and variants.
    pub(super) surroundings: String,
    /// What Redis needs.
    pub(super) needed: ManifestSet,
    /// What an upgrade starts from: that, the clients with their variables, and the Secrets that a
    /// chart may look up.
    pub(super) running: ManifestSet,
    /// What `verify` takes for it.
    pub(super) name: String,
    /// The paths that were read, as `verify` takes them.
    pub(super) paths: Vec<String>,
    /// Files from outside these paths.
    pub(super) with: Vec<PathBuf>,
    /// The further `--set` and `--values` of a variant of a chart.
    pub(super) switches: Vec<String>,
    pub(super) values: Option<PathBuf>,
    /// How `verify` reads its paths, if they are those of a system or its variant.
    pub(super) form: Option<Selection>,
    /// `verify` takes it as a system, and not as a path.
    pub(super) has_guarantees: bool,
    /// The files that its scenarios can read.
    pub(super) files: Files,
    /// The files that its variants are made from, and that its shell steps use.
    pub(super) required_files: BTreeSet<PathBuf>,
    /// The objects of the variants that they use.
    pub(super) variants: BTreeMap<String, Arc<ManifestSet>>,
    /// `verify` needs its paths and [`Self::arguments`]; its name is not enough.
    pub(super) needs_arguments: bool,
    /// The hashes of what Redis needs, as an installation and as an upgrade applies it.
    pub(super) hashes: String,
    /// The workloads that run Redis.
    pub(super) redis: BTreeSet<String>,
    /// The claims that they mount.
    pub(super) claims: BTreeSet<String>,
    /// Those that are caches by their own and all their clients' settings, each with whether it
    /// saves snapshots.
    pub(super) evident_caches: BTreeMap<ObjectKey, bool>,
    /// Objects that they need and the set does not have.
    pub(super) missing: BTreeSet<ObjectKey>,
    /// What Redis needs as an upgrade applies it, if that differs.
    pub(super) upgraded: Option<ManifestSet>,
    /// All its objects, and its releases.
    pub(super) rendered: Rendered,
    pub(super) applications: Arc<Applications>,
}

/// All that a cached verdict depends on. Its findings point to lines.
#[derive(Hash)]
struct CacheKey<'a> {
    content: &'a str,
    features: &'a [String],
    fields: Vec<Vec<&'a String>>,
    connections: Vec<(&'a [String], &'a str)>,
    values: Option<Vec<Vec<(String, bool)>>>,
    lines: Vec<(&'a Path, u64, u64)>,
}

fn line<'p>(place: &'p Place, version: &Version) -> (&'p Path, u64, u64) {
    (version.portable(&place.file), place.line, place.column)
}

fn digest_of_feature(Document { name, path, guarantees }: &Document, version: &Version) -> String {
    let of_scenario = |scenario: &Arc<Scenario>| {
        let Scenario { name, place, steps, tags } = scenario.as_ref();
        let steps = steps.with_roles().enumerate().map(|(index, (step, role))| {
            let lines = scenario.lines(index);
            let lines: Vec<_> = lines
                .iter()
                .map(|written| (written.step(), line(&written.place, version)))
                .collect();
            digest((
                lines,
                role,
                step.ty,
                &step.value,
                &step.docstring,
                step.table.as_ref().map(|table| &table.rows),
            ))
        });
        digest((name, line(place, version), steps.collect::<Vec<_>>(), tags))
    };
    let of_guarantee = |Guarantee { id, promise, reasoning, scenarios }: &Guarantee| {
        digest((id, promise, reasoning, scenarios.iter().map(of_scenario).collect::<Vec<_>>()))
    };
    digest((name, version.portable(path), guarantees.iter().map(of_guarantee).collect::<Vec<_>>()))
}

impl State {
    /// `None` without a Redis that can run on the target.
    pub(super) async fn of(
        side: &Side<'_>,
        rendered: &Rendered,
        candidate: Option<&Candidate>,
    ) -> Option<Self> {
        let Rendered { subject, set: whole } = rendered;
        let (System { name, .. }, images, runs_operators) =
            (&subject.system, side.settings(), !side.asked.what.is_local);
        let roles = Roles::of(whole);
        let resources: Vec<_> = subject
            .untested()
            .iter()
            .filter(|_| runs_operators)
            .filter_map(|one| one.resource(whole))
            .collect();
        let is_system = subject.config.systems.sources.contains_key(name);
        // With a candidate, only the events run on the manifests of a system.
        let has_guarantees = is_system && candidate.is_none();
        let variants = if has_guarantees { variants_of(subject).await } else { BTreeMap::new() };
        // One that cannot be read may have a Redis.
        let is_in_variant = variants
            .values()
            .any(|set| set.as_ref().is_none_or(|set| !Roles::of(set).redis.is_empty()));
        if roles.redis.is_empty() && resources.is_empty() && !is_in_variant {
            return None;
        }
        let (mut needed, applications) = (whole.relevant(&roles), subject.applications().await);
        for object in resources.iter().flat_map(|resource| {
            crate::manifest::operator::named_by(resource, &whole.objects).chain([*resource])
        }) {
            if needed.set.get(&object.key()).is_none() {
                needed.set.objects.push(object.clone());
            }
        }
        let upgraded = subject.upgraded().await;
        // Guarantees may judge any field, and a client that restarts in an upgrade may get another
        // password than Redis has.
        let secrets =
            |set: &ManifestSet| set.of_kind("Secret").map(Object::hash).collect::<BTreeSet<_>>();
        let is_exact = candidate.is_none()
            || upgraded.as_ref().is_some_and(|set| secrets(set) != secrets(&needed.set));
        let compared = |set: &ManifestSet| {
            if is_exact { set.clone() } else { without_versions(set, &applications) }
        };
        let hashes = digest((
            compared(&needed.set.with_annotated_lives()).hashes(),
            upgraded.as_ref().map(|set| compared(set).hashes()),
        ));
        let clients = Applications::of_set(&compared(whole)).fingerprint()
            + &subject.workers().await.fingerprint();
        // A policy may select a client by its version.
        let faults =
            applications.connections.iter().filter(|connection| connection.fault.is_some()).count();
        let features: Vec<String> = subject
            .system
            .documents
            .iter()
            .map(|document| digest_of_feature(document, side.version))
            .collect();
        let mut files = Files::new();
        let mut required_files = BTreeSet::new();
        let mut read_by_steps = None;
        if has_guarantees {
            let of_shell = runbook::shell_files(subject, side.version, &side.listing);
            let of_variants = inputs::of_variants(
                subject,
                &Vec::from_iter(variants.keys()),
                side.version,
                &side.listing,
            )
            .await;
            files = inputs::files(subject, side.version, &of_shell);
            required_files = of_shell
                .required
                .union(&of_variants)
                .filter_map(|file| side.version.in_repository(file))
                .collect();
            // Steps may read any object. Their features are compared scenario by scenario.
            read_by_steps = Some(digest((
                whole.with_annotated_lives().hashes(),
                &files,
                subject.config.read_by_steps(name),
            )));
        }
        let of_variants: Vec<_> = variants
            .iter()
            .map(|(name, set)| (name, set.as_ref().map(|set| set.with_annotated_lives().hashes())))
            .collect();
        let surroundings = digest((images, clients, faults, read_by_steps, of_variants));
        let content = digest((&hashes, &surroundings));
        let read = if has_guarantees { whole.as_ref() } else { &needed.set };
        let lines = read.objects.iter().flat_map(|object| object.places.values());
        let lines = lines.chain(applications.connections.iter().map(|one| &one.place));
        let lines =
            lines.chain(subject.releases().into_iter().flat_map(Releases::places_of_values));
        let places = digest(CacheKey {
            content: &content,
            features: if is_system && !has_guarantees { &[] } else { &features },
            fields: needed
                .set
                .objects
                .iter()
                .map(|object| object.places.keys().collect())
                .collect(),
            connections: applications
                .connections
                .iter()
                .map(|one| (&one.clients[..], &*one.setting))
                .collect(),
            values: subject.releases().map(Releases::values),
            lines: lines.map(|place| line(place, side.version)).collect(),
        });
        let redis: Vec<&ObjectKey> =
            roles.redis.iter().map(|redis| &redis.server.id.workload).collect();
        let claims = redis.iter().flat_map(|key| claims(whole, key)).collect();
        let redis = redis
            .into_iter()
            .map(ToString::to_string)
            .chain(resources.iter().map(|resource| resource.key().to_string()))
            .collect();
        let text = |path: &PathBuf| path.display().to_string();
        let paths: Vec<String> = candidate
            .map_or(subject.paths(), |candidate| candidate.paths.as_slice())
            .iter()
            .map(text)
            .collect();
        let with = candidate.map(|candidate| candidate.with.clone()).unwrap_or_default();
        let caches = roles.redis.iter().filter(|one| applications.evident_cache(one).is_some());
        Some(Self {
            evident_caches: caches
                .map(|one| (one.server.id.workload.clone(), !one.server.config.saves().is_empty()))
                .collect(),
            upgraded,
            rendered: rendered.clone(),
            applications: Arc::clone(&applications),
            name: candidate.and(paths.last()).unwrap_or(name).clone(),
            needs_arguments: !with.is_empty()
                || candidate
                    .is_some_and(|candidate| candidate.kind == Kind::Compose || paths.len() > 1),
            paths,
            with,
            switches: Vec::new(),
            values: None,
            form: None,
            has_guarantees,
            files,
            required_files,
            variants: variants.into_iter().filter_map(|(name, set)| Some((name, set?))).collect(),
            surroundings,
            hashes,
            content,
            places,
            redis,
            claims,
            running: running(whole, &needed.set, applications.client_objects(whole)),
            missing: needed.missing,
            needed: needed.set,
        })
    }

    /// The scenarios of its guarantees, without drafts.
    pub(super) fn cases(&self) -> Vec<Case> {
        Case::of(std::slice::from_ref(&self.rendered.subject), 1, |_, scenario| {
            self.has_guarantees && !scenario.steps.is_empty()
        })
    }

    /// Whether this Redis has one pod and no peers. For any other name: whether each has.
    pub(super) fn is_single(&self, name: Option<&str>) -> bool {
        let roles = Roles::of(&self.needed);
        let is_single = |redis| unmet_need(&roles, redis, Event::Failover).is_some();
        match roles
            .redis
            .iter()
            .find(|redis| Some(redis.server.id.workload.to_string().as_str()) == name)
        {
            Some(named) => is_single(named),
            None => !roles.redis.is_empty() && roles.redis.iter().all(is_single),
        }
    }

    /// The same as a form of a system, which `verify` reads by these flags.
    pub(super) fn into_form(self, name: &str, flags: Selection) -> Self {
        Self { name: name.to_owned(), form: Some(flags), needs_arguments: true, ..self }
    }

    /// The arguments of `verify` that add its files and values.
    pub(super) fn arguments(&self) -> Vec<String> {
        let with = self.with.iter().map(|file| format!("--with={}", file.display()));
        let values = self.values.iter().map(|file| format!("--values={}", file.display()));
        with.chain(self.switches.iter().map(|switch| format!("--set={switch}")))
            .chain(values)
            .collect()
    }

    /// For each Redis workload, what decides its results: without the objects that only other
    /// servers need.
    pub(super) fn by_redis(&self) -> BTreeMap<String, String> {
        let mut all = BTreeMap::<String, String>::new();
        for set in [&self.needed].into_iter().chain(&self.upgraded) {
            let roles = Roles::of(set);
            for redis in &roles.redis {
                let (mut own, peers) = (roles.clone(), peers(&roles, redis));
                own.redis.retain(|other| peers.iter().any(|(peer, _)| peer.id == other.server.id));
                let text = digest((
                    set.relevant(&own).set.with_annotated_lives().hashes(),
                    &self.surroundings,
                ));
                all.entry(redis.server.id.workload.to_string()).or_default().push_str(&text);
            }
        }
        all
    }
}

/// The set without what each release of an application changes and no event uses: the image tags of
/// clients, and version labels outside the pods that run.
fn without_versions(set: &ManifestSet, applications: &Applications) -> ManifestSet {
    let strip = |object: &Object| {
        let (mut json, client) = (
            object.json.clone(),
            Workload::of(object).filter(|_| applications.only_uses_redis(&object.key())),
        );
        let labels = [
            ("/metadata/labels", !["Pod", "Namespace"].contains(&object.kind())),
            ("/spec/template/metadata/labels", client.is_some()),
        ];
        for (at, _) in labels.into_iter().filter(|(_, is_unused)| *is_unused) {
            for name in ["app.kubernetes.io/version", "helm.sh/chart"] {
                pointer::remove(&mut json, &pointer::join(at, name));
            }
        }
        for container in client.into_iter().flat_map(|workload| workload.containers()) {
            let name = without_tag(container.json["image"].as_str().unwrap_or_default());
            pointer::set(&mut json, &format!("{}/image", container.pointer), name.into());
        }
        Object::made(json, object.place.clone())
    };
    ManifestSet { objects: set.objects.iter().map(strip).collect(), remarks: Vec::new() }
}

/// An image without its tag and its digest.
pub(super) fn without_tag(image: &str) -> &str {
    let image = image.split('@').next().unwrap_or(image);
    image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(image, |(name, _)| name)
}

fn running(
    whole: &ManifestSet,
    needed: &ManifestSet,
    mut keys: BTreeSet<ObjectKey>,
) -> ManifestSet {
    keys.extend(needed.objects.iter().chain(whole.of_kind("Secret")).map(Object::key));
    ManifestSet {
        objects: whole
            .objects
            .iter()
            .filter(|object| keys.contains(&object.key()))
            .cloned()
            .collect(),
        remarks: Vec::new(),
    }
}

/// The claims of a workload's pods, by the names that they have on a cluster.
pub(super) fn claims(set: &ManifestSet, key: &ObjectKey) -> Vec<String> {
    let Some(workload) = set.get(key).and_then(Workload::of) else { return Vec::new() };
    let object = workload.object;
    let mounted = object.items_at(&format!("{}/volumes", workload.pod_spec()));
    let mounted = mounted.filter_map(|(_, volume)| {
        volume.pointer("/persistentVolumeClaim/claimName")?.as_str().map(ToOwned::to_owned)
    });
    let templates = object.items_at("/spec/volumeClaimTemplates");
    let templates = templates.filter_map(|(_, claim)| {
        Some(format!("{}-{}", claim.pointer("/metadata/name")?.as_str()?, key.name))
    });
    let on_host = |name: &str| {
        let volume = set.of_kind("PersistentVolumeClaim").find(|claim| claim.name() == name)?.json
            ["metadata"]["annotations"]
            .get(compose::VOLUME)?;
        Some(volume.as_str()?.to_owned())
    };
    mounted
        .chain(templates)
        .map(|name| on_host(&name).unwrap_or_else(|| format!("claim {}/{name}", key.namespace)))
        .collect()
}
