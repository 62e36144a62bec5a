//! Steps about Secrets in the manifests.

use crate::{
    manifest::{ObjectKey, Place},
    scenario::steps::{Failure, Step, World, stage::invented::supply},
    targets::Capability,
};
use cucumber::then;

/// Compares the decoded value in the manifests. A later step can connect to it if it is the address
/// of a Redis.
#[then(expr = "the key {string} of the secret {string} is {string}")]
async fn the_secret_s_key_is(
    world: &mut World,
    key: String,
    secret: String,
    expected: String,
) -> Step {
    // No pod can take a Secret of another namespace.
    let (set, namespace) = (world.stage.written()?, world.stage.redis()?.workload.namespace);
    let wanted =
        ObjectKey { kind: "Secret".into(), namespace: namespace.clone(), name: secret.clone() };
    let object = set.get(&wanted).ok_or_else(|| {
        // A Secret is usually kept outside the files. It is a fault if it is in the wrong
        // namespace, or if the applications do not use it.
        let is_outside = world.stage.is_stand_in(&wanted) || set.workloads().count() == 1;
        // A team that writes this step says that its files hold the Secret. The built-in document
        // does not.
        if world.stage.case.is_built_in()
            && is_outside
            && set.of_kind("Secret").all(|other| other.name() != secret)
        {
            return Failure::unsupported(Capability::Field(key.clone()), supply(&wanted));
        }
        let place = Place::of_file(&world.stage.case.subject.system.manifests);
        Failure::violated_at(
            place,
            format!("there is no secret {secret} in namespace {namespace} of the manifests"),
        )
    })?;
    let missing = || {
        Failure::violated_at(object.place.clone(), format!("{wanted} has no key {key} with a text"))
    };
    let (value, pointer) = object.entries().remove(&key).ok_or_else(missing)?;
    if value != expected {
        // Not the value: the address of a Redis may hold its password.
        return Err(Failure::violated_at(
            object.place_of(&pointer),
            format!("{key} is not {expected:?}"),
        )
        .titled(&format!("{key} of the Secret {secret} has another value than expected")));
    }
    world.data.address = Some(value);
    Ok(())
}
