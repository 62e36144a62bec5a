//! Steps about Secrets in the manifests.

use crate::{
    manifest::{Object, ObjectKey, Place, json, pointer},
    steps::{Failure, Step, World, stage::invented::supply},
    target::Capability,
};
use cucumber::then;
use std::collections::BTreeMap;

/// Compares the decoded value in the manifests. A later step can connect to it if it is the address of a Redis.
#[then(expr = "the key {string} of the secret {string} is {string}")]
async fn the_secret_s_key_is(world: &mut World, key: String, secret: String, expected: String) -> Step {
    // No pod can take a Secret of another namespace.
    let (set, namespace) = (world.stage.written()?, world.stage.redis()?.workload.namespace);
    let wanted = ObjectKey { kind: "Secret".into(), namespace: namespace.clone(), name: secret.clone() };
    let object = set.get(&wanted).ok_or_else(|| {
        // A Secret is usually kept outside the files. It is a fault if it is in the wrong namespace, or if the applications do not use it.
        let is_outside = world.stage.is_stand_in(&wanted) || set.workloads().count() == 1;
        if world.stage.case.is_built_in() && is_outside && set.of_kind("Secret").all(|other| other.name() != secret) {
            return Failure::unsupported(Capability::Field(key.clone()), supply(&wanted));
        }
        let place = Place::of_file(&world.stage.case.subject.system.manifests);
        Failure::violated_at(place, format!("there is no secret {secret} in namespace {namespace} of the manifests"))
    })?;
    let value = entries(object)
        .remove(&key)
        .ok_or_else(|| Failure::violated_at(object.place.clone(), format!("{wanted} has no key {key} with a text")))?;
    if value != expected {
        // Not the value: the address of a Redis may hold its password.
        return Err(Failure::violated_at(key_place(object, &key), format!("{key} is not {expected:?}")));
    }
    world.data.address = Some(value);
    Ok(())
}

/// Where the key of a Secret stands.
pub(in crate::steps) fn key_place(secret: &Object, key: &str) -> Place {
    let list = if secret.json["stringData"].get(key).is_some() { "stringData" } else { "data" };
    secret.place_of(&pointer::join(&format!("/{list}"), key))
}

/// The decoded entries of a Secret that are text.
pub(in crate::steps) fn entries(secret: &Object) -> BTreeMap<String, String> {
    let data = json::map(&secret.json, "/data").iter();
    let decoded = data.filter_map(|(key, value)| Some((key.clone(), String::from_utf8(json::bytes(value)?).ok()?)));
    decoded.chain(json::texts(&secret.json, "/stringData")).collect()
}
