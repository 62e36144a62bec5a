//! The step that checks a value in a Secret of the manifests.
//!
//! It reads only the manifests that the user wrote. A stand-in for a Secret that is in no file does
//! not count.

use crate::steps::{Failure, StepResult, World, stage::invented::supply_advice};
use cucumber::then;
use redis_conformance_manifest::{ManifestSet, ObjectKey, Place};

/// Compares the decoded value in the manifests. A later step can connect to it if it is the address
/// of a Redis.
#[then(expr = "the key {string} of the secret {string} is {string}")]
async fn the_secret_s_key_is(
    world: &mut World,
    key: String,
    secret: String,
    expected: String,
) -> StepResult {
    let user_manifests = world.stage.written_manifests()?;
    // A pod cannot use a Secret of another namespace.
    let namespace = world.stage.redis()?.workload.namespace;
    let secret_id = ObjectKey { kind: "Secret".into(), namespace, name: secret.clone() };
    let Some(object) = user_manifests.get(&secret_id) else {
        return Err(missing_secret(world, &user_manifests, &secret_id, &key));
    };

    let Some((value, pointer)) = object.entries().remove(&key) else {
        let message = format!("{secret_id} has no key {key} with a text");
        return Err(Failure::violated_at(object.place.clone(), message));
    };
    if value != expected {
        // The message leaves the value out: the address of a Redis may hold its password.
        let message = format!("{key} is not {expected:?}");
        return Err(Failure::violated_at(object.place_of(&pointer), message)
            .titled(&format!("{key} of the Secret {secret} has another value than expected")));
    }

    world.data.address = Some(value);
    Ok(())
}

/// Returns the failure for a Secret that is not in the manifests. `key` is the entry that the step
/// wanted.
fn missing_secret(world: &World, set: &ManifestSet, secret: &ObjectKey, key: &str) -> Failure {
    // A Secret is usually kept outside the files, so its absence alone is no error. It is an error
    // if the Secret is in the wrong namespace, or if the applications do not use it. A Secret that
    // a pod uses has a stand-in, and manifests with a single workload have no application.
    let may_be_kept_outside = world.stage.is_stand_in(secret) || set.workloads().count() == 1;
    let is_in_other_namespace = set.of_kind("Secret").any(|other| other.name() == secret.name);

    // In a user's own feature, this step says that the files hold the Secret. The requirements
    // document of a built-in system does not say so, and the step then counts as not tested.
    if world.stage.case.is_built_in() && may_be_kept_outside && !is_in_other_namespace {
        return Failure::lacks_input(key, supply_advice(secret));
    }

    let place = Place::of_file(&world.stage.case.subject.system.manifests);
    let message = format!(
        "there is no secret {} in namespace {} of the manifests",
        secret.name, secret.namespace
    );
    Failure::violated_at(place, message)
}
