//! Objects and keys that Redis or its clients refer to, and that the change takes away.

use super::view::{Pair, View};
use crate::{
    compare::gate::loss::Loss,
    manifest::{
        Maker, Object, ObjectKey, Reference, TlsFile, Workload, is_built_in, json, mentions_redis,
    },
    verdicts::{finding::Severity, rule_ids::REFERENCE_MISSING},
};
use std::collections::{BTreeMap, BTreeSet};

/// The fields by which a pod names other objects that it needs.
const NAMED: [(&str, &str); 3] = [
    ("imagePullSecrets/0/name", "Secret"),
    ("serviceAccountName", "ServiceAccount"),
    ("priorityClassName", "PriorityClass"),
];

/// What one version has for references.
struct Supply<'v> {
    view: &'v View<'v>,
    makers: BTreeMap<ObjectKey, Maker>,
    servers: BTreeSet<&'v ObjectKey>,
}

impl<'v> Supply<'v> {
    fn of(view: &'v View<'v>) -> Self {
        Self {
            view,
            makers: Maker::all_of(view.index.all),
            servers: view.roles.servers().map(|server| &server.id.workload).collect(),
        }
    }

    fn references(&self, key: &ObjectKey) -> Vec<Reference> {
        let Some(workload) = self.view.workload(key) else { return Vec::new() };
        let named = NAMED
            .iter()
            .filter(|_| self.servers.contains(key))
            .filter_map(|(field, kind)| named_by(&workload, field, kind));
        Reference::all_of(&self.view.index, &workload).into_iter().chain(named).collect()
    }

    /// The object itself, or the one that an operator makes it of and deletes it with.
    fn provider(&self, key: &ObjectKey) -> Option<&'v Object> {
        self.view.index.get(key).or_else(|| {
            self.view
                .index
                .all
                .objects
                .get(self.makers.get(key).filter(|maker| !maker.leaves_it)?.index)
        })
    }

    fn has(&self, key: &ObjectKey) -> bool {
        self.view.index.get(key).is_some() || self.makers.contains_key(key)
    }

    /// Whether the files decide if it exists.
    fn shows(&self, file: &TlsFile) -> bool {
        self.view.index.get(&file.holder).is_some()
            || self.makers.get(&file.holder).is_some_and(|maker| maker.lists(&file.entry))
    }

    /// `None` if no file has the object.
    fn meets(&self, reference: &Reference) -> Option<bool> {
        reference.is_met(&self.view.index, &self.makers)
    }
}

fn named_by(workload: &Workload<'_>, field: &str, kind: &str) -> Option<Reference> {
    let (object, at) = (workload.object, format!("{}/{field}", workload.pod_spec()));
    let name = object.str_at(&at).filter(|name| *name != "default")?;
    let namespace = if kind == "PriorityClass" { "" } else { object.namespace() };
    let to = ObjectKey { kind: kind.into(), namespace: namespace.into(), name: name.into() };
    Some(Reference { to, entry: None, variable: String::new(), place: object.place_of(&at) })
}

pub(super) fn losses(pair: &Pair<'_>) -> Vec<Loss> {
    let (old, new) = (Supply::of(&pair.old), Supply::of(&pair.new));
    let of_servers = [&old, &new]
        .into_iter()
        .flat_map(|supply| supply.servers.iter().flat_map(move |key| supply.references(key)));
    let of_servers: BTreeSet<ObjectKey> = of_servers.map(|reference| reference.to).collect();
    let states = [pair.old.state, pair.new.state];
    let settings: BTreeSet<&str> = states
        .iter()
        .flat_map(|state| &state.applications.connections)
        .map(|one| &*one.setting)
        .collect();
    let is_for_redis = |name: &str| mentions_redis(name) || settings.contains(name);
    // What a client needs for something else than Redis decides nothing.
    let matters = |Reference { to, entry, variable, .. }: &Reference| match entry {
        _ if of_servers.contains(to) || mentions_redis(&to.name) => true,
        Some(entry) => is_for_redis(entry) || is_for_redis(variable),
        None => pair
            .old
            .index
            .get(to)
            .is_some_and(|object| object.entries().keys().any(|entry| is_for_redis(entry))),
    };
    let running = states
        .iter()
        .flat_map(|state| state.running.workloads())
        .map(|workload| workload.object.key());
    let workloads: BTreeSet<ObjectKey> =
        running.chain(new.servers.iter().map(|key| (*key).clone())).collect();
    let mut all = Vec::new();
    for workload in &workloads {
        for reference in new.references(workload).iter().filter(|reference| matters(reference)) {
            let found = match new.meets(reference) {
                Some(true) => None,
                Some(false) => lacking_entry([&old, &new], workload, reference),
                None if is_made_elsewhere(pair, &reference.to) => None,
                None if old.meets(reference).is_some() => removed(pair, &old, &reference.to),
                None => redirected([&old, &new], workload, &reference.to),
            };
            all.extend(found.map(|(severity, what, fix)| Loss {
                stops_redis: severity > Severity::Warning && new.servers.contains(workload),
                ..Loss::new(
                    REFERENCE_MISSING,
                    severity,
                    workload,
                    reference.place.clone(),
                    format!("{workload} needs {what}."),
                    fix,
                )
            }));
        }
    }
    if !all.iter().any(|loss| loss.stops_redis) {
        all.extend(unproven_certificates(pair, &old, &new));
    }
    all.extend(unstated_namespaces(pair));
    all
}

/// A run assumes the servers' namespace for an object that they need. That proves nothing if the
/// base did not rely on it.
fn unstated_namespaces(pair: &Pair<'_>) -> Vec<Loss> {
    let objects = &pair.new.index.all.objects;
    if !objects.iter().any(Object::shows_namespace) {
        return Vec::new();
    }

    let assumed_before = pair.old.index.all.inferred_namespace().map(|(namespace, _)| namespace);
    let mut all = Vec::new();
    for object in objects.iter().filter(|object| object.has_inferred_namespace()) {
        let (key, namespace) = (object.key(), object.namespace());
        let was_stated = pair.old.index.get(&key).is_some_and(|old| !old.has_inferred_namespace());
        let is_newly_assumed = object.shows_namespace() && assumed_before != Some(namespace);
        if is_newly_assumed
            || was_stated
                && (object.shows_namespace() || pair.new.state.running.get(&key).is_some())
        {
            let (kind, name) = (object.kind(), object.name());
            let text = format!(
                "{kind} {name} states no namespace after the change. It is in {namespace} only if \
                 it is applied there."
            );
            let fix = format!(
                "Add `namespace: {namespace}` to it, or pass `--release-namespace {namespace}` if \
                 you apply it there."
            );
            all.push(Loss::new(
                REFERENCE_MISSING,
                Severity::Untested,
                &key,
                object.place.clone(),
                text,
                &fix,
            ));
        }
    }
    all
}

/// A run generates a certificate under any name. That proves nothing for a new name, or for a
/// certificate that the change removes.
fn unproven_certificates(pair: &Pair<'_>, old: &Supply<'_>, new: &Supply<'_>) -> Vec<Loss> {
    let known: BTreeSet<TlsFile> = pair
        .old
        .roles
        .servers()
        .flat_map(|server| TlsFile::all_of(&pair.old.index, server))
        .collect();
    let is_removed = |holder: &ObjectKey| {
        old.has(holder) && !new.has(holder) && !is_made_elsewhere(pair, holder)
    };
    let mut all = Vec::new();
    for server in pair.new.roles.servers() {
        let mut outside =
            TlsFile::all_of(&pair.new.index, server).into_iter().filter(|file| !new.shows(file));
        let Some(TlsFile { holder, entry, .. }) =
            outside.find(|file| !known.contains(file) || is_removed(&file.holder))
        else {
            continue;
        };

        let workload = &server.id.workload;
        let text = format!(
            "{workload} needs the key {entry} of {holder} for TLS, and no file has it after the \
             change."
        );
        let fix = "Make sure that something else creates and renews it, and accept this finding.";
        let loss = Loss::new(
            REFERENCE_MISSING,
            Severity::Untested,
            workload,
            server.id.place.clone(),
            text,
            fix,
        );
        all.push(Loss { stops_redis: is_removed(&holder), ..loss });
    }
    all
}

/// How much it matters, what the workload needs and why it lacks that, and the fix.
type Lack = (Severity, String, &'static str);

fn lacking_entry(
    [old, new]: [&Supply<'_>; 2],
    workload: &ObjectKey,
    reference: &Reference,
) -> Option<Lack> {
    let Reference { to, entry, .. } = reference;
    let is_old =
        || old.references(workload).iter().any(|known| (&known.to, &known.entry) == (to, entry));
    // An annotation may ask a controller to add the key.
    let may_be_added = || {
        new.view
            .index
            .get(to)
            .is_none_or(|object| !json::map(&object.json, "/metadata/annotations").is_empty())
    };
    let is_lost = match old.meets(reference) {
        Some(true) => true,
        Some(false) if is_old() => false,
        // A run shows that of a server.
        _ => !new.servers.contains(workload) && !may_be_added(),
    };
    let what = format!(
        "the key {} of {to}, which has no such key after the change. Its next pod cannot start",
        entry.as_ref()?
    );
    is_lost.then_some((Severity::Error, what, "Keep the key, or change this reference too."))
}

/// Whether the change moves it to another deployment, or adds a custom resource that may make it.
fn is_made_elsewhere(pair: &Pair<'_>, key: &ObjectKey) -> bool {
    let may_make = |object: &Object| {
        let mut texts = Vec::new();
        if key.kind == "Secret"
            && !is_built_in(object.api_version())
            && object.kind().contains("Secret")
            && !Maker::knows(object.kind())
        {
            json::every_text(&object.json, &mut texts);
        }
        texts.contains(&key.name.as_str())
            && pair.old.index.get(&object.key()).is_none_or(|old| old.json != object.json)
    };
    pair.is_moved(key) || pair.new.index.all.objects.iter().chain(&pair.added.objects).any(may_make)
}

/// A reference to an object of the files becomes one to an object that no file has.
fn redirected([old, new]: [&Supply<'_>; 2], workload: &ObjectKey, key: &ObjectKey) -> Option<Lack> {
    let (before, after) = (old.references(workload), new.references(workload));
    let is_dropped = |one: &&Reference| {
        one.to.kind == key.kind
            && old.meets(one).is_some()
            && after.iter().all(|now| now.to != one.to)
    };
    let dropped =
        before.iter().find(is_dropped).filter(|_| before.iter().all(|one| one.to != *key))?;
    // A Secret may leave the files on purpose, as with the `existingSecret` of a chart.
    let severity = if key.kind == "Secret" && new.meets(dropped).is_none() {
        Severity::Warning
    } else {
        Severity::Untested
    };
    let what = format!("{key}, which is in no file, in the place of {}", dropped.to);
    Some((
        severity,
        what,
        "Correct the name. If something else creates the object, make sure that it exists before \
         the rollout.",
    ))
}

fn removed(pair: &Pair<'_>, old: &Supply<'_>, key: &ObjectKey) -> Option<Lack> {
    let provider = old.provider(key)?;
    let removal = pair.old.stock.removal(&pair.new.stock, provider, None)?;
    let fix = "Keep it, or add an ExternalSecret or SealedSecret for it. If something else \
               creates it, accept this finding.";
    let fix = if key.kind == "Secret" {
        fix
    } else {
        "Keep it. If something else creates it, accept this finding."
    };
    if let Some(versions) = removal.unless {
        return Some((
            Severity::Warning,
            format!("{key}, which stays only with {versions}: {}", removal.why),
            fix,
        ));
    }
    let severity = if removal.is_certain { Severity::Error } else { Severity::Untested };
    Some((
        severity,
        format!(
            "{key}, which the change would delete: {}. Without it, the next pod cannot start",
            removal.why
        ),
        fix,
    ))
}
