//! Steps about claims and storage classes.

use crate::{
    base::wait::Look,
    manifest::{Object, ObjectKey, Quantity, json},
    plan::spec::declare,
    scenario::steps::{
        Failure, Step, World,
        stage::{live::last_event, variants::persist_literally},
    },
    targets::{Capability, Target, TargetError},
};
use cucumber::{given, then, when};
use serde_json::{Value, json};
use std::time::Duration;

/// The scheduler takes up again after five minutes at the latest what it has put aside; then a
/// volume is made.
const SCHEDULER: Duration = Duration::from_secs(5 * 60 + 60);

fn claim_key(namespace: &str, name: &str) -> ObjectKey {
    ObjectKey {
        kind: "PersistentVolumeClaim".into(),
        namespace: namespace.into(),
        name: name.into(),
    }
}

/// The claim as the manifests have it.
fn claim(world: &World, namespace: &str, name: &str) -> Step<Object> {
    let key = claim_key(namespace, name);
    world.stage.written()?.get(&key).cloned().ok_or_else(|| missing(world, &key))
}

/// The claim is not in the manifests: what Redis has instead is where to look.
fn missing(world: &World, key: &ObjectKey) -> Failure {
    match world.stage.redis() {
        Ok(_) => Failure::violated(format!("there is no {key} in the manifests"))
            .pointing_to(world.stage.place_of_data()),
        Err(without_redis) => without_redis,
    }
}

declare!(the_claim_is_bound: Names(1, "claim"));
/// Waits until the cluster has provided a volume for this PersistentVolumeClaim.
#[then(expr = "the claim {string} in namespace {string} is bound within {int} seconds")]
async fn the_claim_is_bound(
    world: &mut World,
    name: String,
    namespace: String,
    seconds: u64,
) -> Step {
    let change = format!("Add the claim {namespace}/{name} to the manifests.");
    let key = claim(world, &namespace, &name).map_err(|missing| missing.fixed_by(change))?.key();
    let target = world.stage.target().await?;
    let poll = async |target: &dyn Target| {
        let phase = target.get(&key).await?.unwrap_or_default()["status"]["phase"].take();
        let event = last_event(&target.list("Event", Some(&key.namespace)).await?, &key);
        Ok(if phase == "Bound" {
            Look::Ready(())
        } else {
            Look::NotYet(format!("it is {phase}; {event}"))
        })
    };
    match world.stage.watch(Duration::from_secs(seconds), format!("{key} to be bound"), poll).await
    {
        Err(late) if is_overlooked(target.as_ref(), &key).await? => {
            world.stage.watch(SCHEDULER, format!("{key} to be bound"), poll).await?;
            world.stage.note(format!(
                "bound after the scheduler had taken its pod up again, which it had put aside: \
                 {late}"
            ));
            Ok(())
        }
        bound => bound,
    }
}

/// Whether a pod was put aside since its claim had no class, which it has now: the two news reach
/// the scheduler by different statuses, and the one that would have woken it may come first.
async fn is_overlooked(target: &dyn Target, key: &ObjectKey) -> Step<bool> {
    let claim = target.get(key).await?.unwrap_or_default();
    let pods = target.list("Pod", Some(&key.namespace)).await?;
    let waits = |pod: &Value| {
        let condition = json::condition(pod, "PodScheduled")
            .and_then(|condition| condition["message"].as_str());
        condition
            .is_some_and(|message| message.contains("unbound immediate PersistentVolumeClaims"))
    };
    // Of such a class no claim is bound before its pod has a node: what the scheduler says is older
    // than the class.
    let classes = target.list("StorageClass", None).await?;
    let class =
        classes.iter().find(|class| class["metadata"]["name"] == claim["spec"]["storageClassName"]);
    Ok(class.is_some_and(|class| class["volumeBindingMode"] == "WaitForFirstConsumer")
        && pods.iter().any(waits))
}

/// A PersistentVolumeClaim with this storage class must have a volume.
#[then(expr = "it is bound in the class {string}")]
async fn it_is_bound_in_the_class(world: &mut World, class: String) -> Step {
    let claims = world.stage.target().await?.list("PersistentVolumeClaim", None).await?;
    match claims.iter().find(|claim| claim["spec"]["storageClassName"] == class.as_str()) {
        Some(claim) if claim["status"]["phase"] == "Bound" => Ok(()),
        Some(claim) => Err(Failure::violated(format!(
            "the claim in class {class} is {}",
            json::text(claim, "/status/phase")
        ))),
        None => Err(Failure::violated(format!("no claim is in class {class}"))),
    }
}

declare!(the_claim_is_pending: Names(1, "claim"));
/// The claim must get no volume, and an event must explain it with this text. Waits up to 30
/// seconds for the event.
#[then(expr = "the claim {string} in namespace {string} is Pending, and the event names {string}")]
async fn the_claim_is_pending(
    world: &mut World,
    name: String,
    namespace: String,
    words: String,
) -> Step {
    let key = claim_key(&namespace, &name);
    let poll = async |target: &dyn Target| {
        let phase = target.get(&key).await?.unwrap_or_default()["status"]["phase"].take();
        if phase != "Pending" {
            let set = world.stage.set()?;
            let mut failure = Failure::violated(format!("{key} is {phase}, not Pending"));
            if let Some(class) =
                set.get(&key).and_then(|claim| claim.json["spec"]["storageClassName"].as_str())
            {
                failure = failure.titled(&format!(
                    "the claim {name} names the storage class {class:?} and is {phase}, not \
                     Pending"
                ));
            }
            let place = set
                .get(&key)
                .map(|claim| claim.place_of("/spec/storageClassName"))
                .or_else(|| world.stage.place_of_data());
            return Err(failure.pointing_to(place));
        }
        let event = last_event(&target.list("Event", Some(&namespace)).await?, &key);
        Ok(if event.contains(&words) { Look::Ready(event) } else { Look::NotYet(event) })
    };
    let event = world
        .stage
        .watch(Duration::from_secs(30), format!("an event of {key} that names {words:?}"), poll)
        .await?;
    world.stage.note(format!("{key} is Pending: {event}"));
    Ok(())
}

declare!(applied_without_the_claim: Names(1, "claim"));
/// Applies everything but this PersistentVolumeClaim, to see what Redis does while it is missing.
#[when(expr = "the manifests are applied without the claim {string}")]
async fn applied_without_the_claim(world: &mut World, name: String) -> Step {
    let set = world.stage.take_set(".").await?;
    let rest: Vec<Object> =
        set.objects.iter().filter(|object| !is_claim(object, &name)).cloned().collect();
    if !world.stage.written()?.objects.iter().any(|object| is_claim(object, &name)) {
        let failure = Failure::violated(format!(
            "there is no claim {name} in the manifests that could come later"
        ));
        return Err(failure.pointing_to(world.stage.place_of_data()));
    }
    world.stage.apply(&rest).await
}

declare!(the_claim_is_applied_as_well: Names(1, "claim"));
/// Applies the PersistentVolumeClaim that an earlier step left out.
#[when(expr = "the claim {string} is applied as well")]
async fn the_claim_is_applied_as_well(world: &mut World, name: String) -> Step {
    let claims: Vec<Object> = world
        .stage
        .set()?
        .objects
        .iter()
        .filter(|object| is_claim(object, &name))
        .cloned()
        .collect();
    world.stage.apply(&claims).await
}

fn is_claim(object: &Object, name: &str) -> bool {
    object.json["kind"] == "PersistentVolumeClaim" && object.json["metadata"]["name"] == name
}

declare!(the_variant_changes_only_the_class: Names(1, "variant"), Names(2, "claim"));
/// Compares this variant with the manifests. Only `storageClassName` of this claim may differ.
/// Unsafe fix: Let the overlay {1} set `storageClassName: {3}` on the claim {2}, and nothing else.
#[then(
    expr = "the variant {string} changes only the storage class of the claim {string}, to {string}"
)]
async fn the_variant_changes_only_the_class(
    world: &mut World,
    variant: String,
    name: String,
    class: String,
) -> Step {
    let base = world.stage.rendered(".").await?;
    let changed = world.stage.read_set(&variant).await?;
    let differences = base.differences(changed.as_ref());
    let is_named = |object: &Object| {
        is_claim(object, &name) && object.json["spec"]["storageClassName"] == class.as_str()
    };
    if differences.is_empty() && base.objects.iter().any(is_named) {
        world.stage.note(format!("the manifests name the class {class} already"));
        return Ok(());
    }
    let [difference] = &differences[..] else {
        let all: Vec<String> = differences.iter().map(ToString::to_string).collect();
        return Err(Failure::violated(format!("{} fields differ: {}", all.len(), all.join("; ")))
            .titled(&format!(
                "the variant changes {} fields, expected only the storage class",
                all.len()
            )));
    };
    let to = difference.after.as_ref().and_then(Value::as_str).unwrap_or_default();
    if difference.key.name == name && difference.pointer == "/spec/storageClassName" && to == class
    {
        return Ok(());
    }
    let place = changed.get(&difference.key).map(|object| object.place_of(&difference.pointer));
    let failure = Failure::violated(format!("it changes {difference}")).standing_at(place);
    let failure =
        failure.titled("the variant changes another field than the storage class of the claim");
    if difference.key.name != name || difference.pointer != "/spec/storageClassName" {
        return Err(failure);
    }
    let failure = failure.titled("the variant sets another storage class than expected");
    Err(failure.titled(&format!(
        "the variant {variant} sets the storage class {to:?}, expected {class:?}"
    )))
}

declare!(the_claim_is_patched: Names(1, "claim"));
/// Requests a larger volume, such as `20Gi`, as `kubectl patch` does. The result is checked by a
/// later step.
#[when(expr = "the claim {string} in namespace {string} is patched to {string}")]
async fn the_claim_is_patched(
    world: &mut World,
    name: String,
    namespace: String,
    size: String,
) -> Step {
    let (key, target) = (claim(world, &namespace, &name)?.key(), world.stage.target().await?);
    let before = target.get(&key).await?.ok_or_else(|| missing(world, &key))?;
    let class = ObjectKey {
        kind: "StorageClass".into(),
        namespace: String::new(),
        name: json::text(&before, "/spec/storageClassName").into(),
    };
    if let (Some(written), Some(applied)) =
        (world.stage.written()?.get(&class), world.stage.set()?.get(&class))
        && written.json["allowVolumeExpansion"] == true
        && written.json["provisioner"] != applied.json["provisioner"]
    {
        return Err(Failure::unsupported(
            Capability::VolumeExpansion,
            format!("this cluster lacks the provisioner of {class}"),
        ));
    }
    if is_at_least(&before["status"]["capacity"]["storage"], &size) {
        return Err(Failure::broken(format!(
            "{key} holds {} before the patch, so that growing to {size} cannot be tested",
            before["status"]["capacity"]["storage"]
        )));
    }
    let answer = target
        .patch(&key, &json!({ "spec": { "resources": { "requests": { "storage": size } } } }))
        .await;
    let refusal = match answer {
        Err(TargetError::Refused { reason, .. }) => Some(reason),
        answer => answer.map(|_| None)?,
    };
    world.data.growth = Some(Growth {
        key,
        size,
        before: before["status"]["capacity"]["storage"].clone(),
        refusal,
    });
    Ok(())
}

/// An attempt to make a claim larger.
#[derive(Debug)]
pub(in crate::scenario::steps) struct Growth {
    key: ObjectKey,
    size: String,
    before: Value,
    refusal: Option<String>,
}

/// After a patch of the claim: the volume must grow, or the cluster must say that its storage class
/// cannot grow. Fix: Set `allowVolumeExpansion` only on a storage class whose provisioner can
/// resize volumes.
#[then("the volume has grown, or the patch was refused with a reason")]
async fn it_has_grown_or_was_refused(world: &mut World) -> Step {
    let growth = world
        .data
        .growth
        .take()
        .ok_or_else(|| Failure::broken("no claim was patched by an earlier step"))?;
    if let Some(reason) = growth.refusal {
        if reason.trim().is_empty() {
            return Err(Failure::violated("the patch was refused without a reason"));
        }
        if !is_about_growing(&reason) {
            return Err(Failure::broken(format!(
                "the patch is refused for another reason than that the class cannot grow: {reason}"
            )));
        }
        world.stage.note(format!("the patch to {} is refused: {reason}", growth.size));
        return Ok(());
    }
    let poll = async |target: &dyn Target| {
        let capacity =
            target.get(&growth.key).await?.unwrap_or_default()["status"]["capacity"]["storage"]
                .take();
        let seen = format!(
            "the patch was accepted and the capacity is {capacity}, before it was {}",
            growth.before
        );
        Ok(if capacity == growth.size.as_str() { Look::Ready(()) } else { Look::NotYet(seen) })
    };
    let place =
        world.stage.set()?.get(&growth.key).map(|claim| claim.place_of("/spec/storageClassName"));
    let grown = world
        .stage
        .watch(Duration::from_secs(20), format!("{} to hold {}", growth.key, growth.size), poll)
        .await;
    grown.map_err(|late| late.standing_at(place))?;
    world.stage.note(format!("the claim has grown to {}", growth.size));
    Ok(())
}

declare!(redis_runs_from_the_variant: StartsRedis, MayAddPods, Names(1, "variant"));
/// Applies this variant of the config file, or the overlay in the folder `overlays`, or derives it,
/// and waits until Redis is ready.
#[given(expr = "Redis runs from the variant {string}")]
async fn redis_runs_from_the_variant(world: &mut World, variant: String) -> Step {
    the_variant_is_applied(world, variant.clone()).await?;
    world.redis_becomes_ready(None).await.map_err(|failure| failure.in_variant(&variant))?;
    world.confirm_variant().await
}

declare!(the_variant_is_applied: AppliesManifests, MayAddPods, Names(1, "variant"));
/// Applies this variant of the config file, or an overlay, also over a running deployment. The next
/// check waits for the rollout.
#[when(expr = "the variant {string} is applied")]
async fn the_variant_is_applied(world: &mut World, variant: String) -> Step {
    let set = world.stage.take_set(&variant).await?;
    world.stage.apply(&set.objects).await
}

declare!(applied_with_the_document_s_change_alone: MayAddObjects);
/// Mounts the claim at the data directory as the document says, with nothing else that this would
/// need, and applies that.
#[when("the manifests are applied with the document's change alone")]
async fn applied_with_the_document_s_change_alone(world: &mut World) -> Step {
    world.stage.apply_changed(".", |_, set| persist_literally(set)).await
}

/// Whether a live quantity is no smaller than another.
fn is_at_least(quantity: &Value, other: &str) -> bool {
    Quantity::of(quantity)
        .ok()
        .zip(other.parse::<Quantity>().ok())
        .is_some_and(|(quantity, other)| quantity >= other)
}

/// API servers answer "… must support resize" or "… does not allow volume expansion".
fn is_about_growing(reason: &str) -> bool {
    let reason = reason.to_lowercase();
    ["resize", "expand", "expansion"].iter().any(|word| reason.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(
        "only dynamically provisioned pvc can be resized and the storageclass that provisions the \
         pvc must support resize",
        true
    )]
    #[case(
        "spec.resources.requests.storage: Forbidden: field can not be less than previous value",
        false
    )]
    #[case("json: cannot unmarshal number into Go struct field", false)]
    fn only_a_class_that_cannot_grow_refuses_for_the_promise_s_reason(
        #[case] reason: &str,
        #[case] about: bool,
    ) {
        assert_eq!(is_about_growing(reason), about);
    }

    #[test]
    fn a_claim_that_is_large_already_cannot_grow_to_that() {
        assert!(is_at_least(&json!("20480Mi"), "20Gi") && is_at_least(&json!("50Gi"), "20Gi"));
        assert!(!is_at_least(&json!("10Gi"), "20Gi") && !is_at_least(&Value::Null, "20Gi"));
    }
}
