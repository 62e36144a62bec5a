//! Decides whether two overlays give the same Redis, so that it runs once.

use super::{Deployment, Kind};
use crate::manifest::{
    Index, Object, Roles, Untested, applications::Applications, object::json::map, redis::roles::Redis, render::compose::Development,
};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    path::PathBuf,
    sync::Arc,
};

/// A hash of what Redis needs, without its clients but for their faults, and without the namespace and the labels that an overlay gives to everything.
pub(super) fn fingerprint(index: &Index<'_>, roles: &Roles, untested: &[Untested]) -> String {
    let servers: HashSet<_> = roles.servers().map(|server| &server.id.workload).collect();
    let clients: HashSet<_> = roles.clients.iter().map(|client| &client.id.workload).filter(|key| !servers.contains(key)).collect();
    let is_client = |object: &Object| clients.contains(&object.key()) && object.kind() != "Job";
    let objects: Vec<&Object> = index.relevant(roles).filter(|object| !is_client(object)).collect();
    let first = objects.first().map(|object| map(&object.json, "/metadata/labels"));
    let is_common = |(name, value): &(&String, &Value)| objects.iter().all(|object| object.json["metadata"]["labels"][name] == **value);
    let common: Vec<(&String, &Value)> = first.into_iter().flatten().filter(is_common).collect();
    let namespaces: BTreeSet<&str> = servers.iter().map(|key| key.namespace.as_str()).collect();
    let text = |object: &&Object| {
        let mut json = object.json.clone();
        remove_labels(&mut json, &common);
        let Some(namespace) = namespaces.first().filter(|_| namespaces.len() == 1) else { return json.to_string() };
        if object.kind() == "Namespace" {
            return json["metadata"]["labels"].to_string();
        }
        json.to_string().replace(&format!(r#""namespace":"{namespace}""#), "").replace(&format!(".{namespace}."), "..")
    };
    let texts = objects.iter().map(text).chain(untested.iter().map(|one| one.fingerprint.clone()));
    let connections = Applications::of(index, roles).connections;
    let faults = connections.iter().filter_map(|connection| Some(format!("{:?}{}", connection.fault.as_ref()?.kind, connection.place)));
    let texts: BTreeSet<String> = texts.chain(faults).collect();
    format!("{:x}", Sha256::digest(texts.into_iter().collect::<String>()))
}

fn remove_labels(json: &mut Value, labels: &[(&String, &Value)]) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(|item| remove_labels(item, labels)),
        Value::Object(fields) => {
            for (key, value) in fields {
                if let Some(own) = value.as_object_mut().filter(|_| ["labels", "matchLabels", "selector"].contains(&key.as_str())) {
                    own.retain(|name, value| !labels.contains(&(name, value)));
                }
                remove_labels(value, labels);
            }
        }
        _ => {}
    }
}

/// Keeps the first of the deployments that give the same Redis, and names the others in it. Copies that share no file with it stay: each has
/// its own lines to correct.
pub(super) fn without_copies(found: Vec<Deployment>) -> Vec<Deployment> {
    let (mut kept, mut known) = (Vec::<Deployment>::new(), BTreeMap::<_, Vec<usize>>::new());
    for deployment in found {
        if let Some(fingerprint) = deployment.fingerprint.clone() {
            let alike = known.entry((fingerprint, origin(&deployment))).or_default();
            if let Some(&first) = alike.iter().find(|&&index| stands_for(&kept[index], &deployment)) {
                kept[first].same.push(deployment.candidate);
                continue;
            }
            alike.push(kept.len());
        }
        kept.push(deployment);
    }
    kept
}

/// Whether a variant with the same Redis has no finding that the first lacks.
fn stands_for(first: &Deployment, variant: &Deployment) -> bool {
    let own = circumstances(variant);
    own.is_empty() || own == circumstances(first)
}

/// What decides the findings of each Redis beside its objects. One for development has only hints, and is left out.
fn circumstances(deployment: &Deployment) -> Vec<impl PartialEq + use<>> {
    let Ok((set, _)) = &deployment.loaded else { return Vec::new() };
    let index = Index::of(set);
    let roles = Roles::of_index(&index);
    let applications = Applications::of(&index, &roles);
    let of_redis = |redis: &Redis| {
        let (object, usage) = (index.get(&redis.server.id.workload)?, applications.usage(redis, None, true));
        let stays_down = object.runs_unattended() && object.missing_restart_policy().is_some();
        let needs = (usage.development, usage.kind(), usage.needs_data(), usage.is_written_cache());
        (usage.development != Some(Development::Named)).then(|| (needs, stays_down, object.open_port().is_some()))
    };
    roles.redis.iter().filter_map(of_redis).collect()
}

/// The file that defines its first Redis.
fn origin(deployment: &Deployment) -> Option<Arc<PathBuf>> {
    if deployment.candidate.kind == Kind::Compose {
        return deployment.candidate.paths.first().cloned().map(Arc::new);
    }
    let (set, _) = deployment.loaded.as_ref().ok()?;
    let redis = set.objects.iter().find(|object| deployment.redis.contains(&object.subject()))?;
    Some(redis.place.file.clone())
}
