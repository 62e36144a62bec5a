//! Steps about PersistentVolumeClaims: binding, storage classes and resizing. The steps that apply
//! a variant of the manifests are here too.
//!
//! A step sees up to three versions of an object: as the user wrote it (`written_manifests`), as
//! the run has adapted it to the test cluster (`set`), and live in that cluster (the `target`).
//!
//! `world.stage.watch` calls a `poll_…` function until that returns `Look::Ready`, or until the
//! timeout.

use crate::steps::{
    Failure, StepResult, World,
    stage::{live::last_event, variants::enable_persistence_as_documented},
};
use cucumber::{given, then, when};
use redis_conformance_base::{capability::Capability, wait::Look};
use redis_conformance_manifest::{Object, ObjectKey, Quantity, json};
use redis_conformance_plan::spec::declare;
use redis_conformance_target::{Target, TargetError};
use serde_json::{Value, json};
use std::time::Duration;

/// The name of the variant that changes nothing in the manifests.
const BASE_VARIANT: &str = ".";

/// How long to wait for a claim whose pod the scheduler has put aside. The scheduler retries an
/// unschedulable pod after five minutes at the latest. One more minute is for provisioning the
/// volume.
const SCHEDULER_RETRY_TIMEOUT: Duration = Duration::from_secs(5 * 60 + 60);
/// How long to wait for the event that explains a pending claim.
const EVENT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a volume may take to grow after the patch was accepted.
const RESIZE_TIMEOUT: Duration = Duration::from_secs(20);

fn claim_key(namespace: &str, name: &str) -> ObjectKey {
    ObjectKey {
        kind: "PersistentVolumeClaim".into(),
        namespace: namespace.into(),
        name: name.into(),
    }
}

/// Returns the claim as it is written in the manifests.
fn written_claim(world: &World, namespace: &str, name: &str) -> StepResult<Object> {
    let key = claim_key(namespace, name);
    world.stage.written_manifests()?.get(&key).cloned().ok_or_else(|| missing_claim(world, &key))
}

/// Returns the failure for a claim that is not in the manifests. It points to the volume that Redis
/// has instead. If the manifests do not even have a Redis, that is the failure.
fn missing_claim(world: &World, key: &ObjectKey) -> Failure {
    match world.stage.redis() {
        Ok(_) => Failure::violated(format!("there is no {key} in the manifests"))
            .pointing_to(world.stage.place_of_data()),
        Err(no_redis_failure) => no_redis_failure,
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
) -> StepResult {
    let fix = format!("Add the claim {namespace}/{name} to the manifests.");
    let key =
        written_claim(world, &namespace, &name).map_err(|failure| failure.fixed_by(fix))?.key();
    let target = world.stage.target().await?;

    let timeout = Duration::from_secs(seconds);
    let poll = async |target: &dyn Target| poll_bound(target, &key).await;
    let Err(failure) = world.stage.watch(timeout, format!("{key} to be bound"), poll).await else {
        return Ok(());
    };
    // The scheduler may have put the pod aside although nothing is wrong with the claim any more.
    // Only in that case does the step wait a second time, until the scheduler retries the pod.
    if !scheduler_missed_class(target.as_ref(), &key).await? {
        return Err(failure);
    }

    world.stage.watch(SCHEDULER_RETRY_TIMEOUT, format!("{key} to be bound"), poll).await?;
    world.stage.note(format!(
        "bound after the scheduler had taken its pod up again, which it had put aside: {failure}"
    ));
    Ok(())
}

async fn poll_bound(target: &dyn Target, key: &ObjectKey) -> StepResult<Look<()>> {
    let phase = live_phase(target, key).await?;
    let event = last_event(&target.list("Event", Some(&key.namespace)).await?, key);
    if phase == "Bound" {
        Ok(Look::Ready(()))
    } else {
        Ok(Look::NotYet(format!("it is {phase}; {event}")))
    }
}

/// Returns `status.phase` of the claim in the cluster, or null if it has none.
async fn live_phase(target: &dyn Target, key: &ObjectKey) -> StepResult<Value> {
    let mut claim = target.get(key).await?.unwrap_or_default();
    Ok(claim["status"]["phase"].take())
}

/// Whether the scheduler has missed that the claim now has a storage class.
///
/// For example, a claim has no class at first, so the scheduler rejects its pod with "unbound
/// immediate PersistentVolumeClaims". Then the claim gets a class. The scheduler learns of this
/// through two separate updates. If the one that triggers a retry comes first, the pod stays
/// unschedulable.
async fn scheduler_missed_class(target: &dyn Target, key: &ObjectKey) -> StepResult<bool> {
    let claim = target.get(key).await?.unwrap_or_default();
    let pods = target.list("Pod", Some(&key.namespace)).await?;
    let classes = target.list("StorageClass", None).await?;

    let class =
        classes.iter().find(|class| class["metadata"]["name"] == claim["spec"]["storageClassName"]);
    // With `WaitForFirstConsumer`, no claim is bound before its pod has a node. So if the scheduler
    // complains of an unbound "immediate" claim, its message is older than the claim's class.
    let binds_late =
        class.is_some_and(|class| class["volumeBindingMode"] == "WaitForFirstConsumer");
    Ok(binds_late && pods.iter().any(waits_for_immediate_claim))
}

fn waits_for_immediate_claim(pod: &Value) -> bool {
    json::condition(pod, "PodScheduled")
        .and_then(|condition| condition["message"].as_str())
        .is_some_and(|message| message.contains("unbound immediate PersistentVolumeClaims"))
}

/// A PersistentVolumeClaim with this storage class must have a volume.
#[then(expr = "it is bound in the class {string}")]
async fn it_is_bound_in_the_class(world: &mut World, class: String) -> StepResult {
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
    text: String,
) -> StepResult {
    let key = claim_key(&namespace, &name);
    let awaited = format!("an event of {key} that names {text:?}");
    let poll = async |target: &dyn Target| poll_pending_event(world, target, &key, &text).await;
    let event = world.stage.watch(EVENT_TIMEOUT, awaited, poll).await?;

    world.stage.note(format!("{key} is Pending: {event}"));
    Ok(())
}

/// Returns the last event of the claim as ready once the event contains `text`. Fails if the claim
/// is not pending.
async fn poll_pending_event(
    world: &World,
    target: &dyn Target,
    key: &ObjectKey,
    text: &str,
) -> StepResult<Look<String>> {
    require_pending(world, key, &live_phase(target, key).await?)?;

    let event = last_event(&target.list("Event", Some(&key.namespace)).await?, key);
    Ok(if event.contains(text) { Look::Ready(event) } else { Look::NotYet(event) })
}

/// Fails unless `phase`, the live phase of the claim, is `Pending`. The failure points to the
/// claim's storage class in the manifests, or to the data volume of Redis if the manifests lack the
/// claim.
fn require_pending(world: &World, key: &ObjectKey, phase: &Value) -> StepResult {
    if *phase == "Pending" {
        return Ok(());
    }

    let set = world.stage.set()?;
    let mut failure = Failure::violated(format!("{key} is {phase}, not Pending"));
    let Some(claim) = set.get(key) else {
        return Err(failure.pointing_to(world.stage.place_of_data()));
    };
    if let Some(class) = claim.json["spec"]["storageClassName"].as_str() {
        failure = failure.titled(&format!(
            "the claim {} names the storage class {class:?} and is {phase}, not Pending",
            key.name
        ));
    }
    Err(failure.pointing_to(Some(claim.place_of("/spec/storageClassName"))))
}

declare!(applied_without_the_claim: Names(1, "claim"));
/// Applies everything but this PersistentVolumeClaim, to see what Redis does while it is missing.
#[when(expr = "the manifests are applied without the claim {string}")]
async fn applied_without_the_claim(world: &mut World, name: String) -> StepResult {
    let set = world.stage.load_set(BASE_VARIANT).await?;
    // `set` may hold a claim that the run has generated, which does not count here.
    let written_set = world.stage.written_manifests()?;
    if !written_set.objects.iter().any(|object| is_claim(object, &name)) {
        let failure = Failure::violated(format!(
            "there is no claim {name} in the manifests that could come later"
        ));
        return Err(failure.pointing_to(world.stage.place_of_data()));
    }

    let other_objects: Vec<Object> =
        set.objects.iter().filter(|object| !is_claim(object, &name)).cloned().collect();
    world.stage.apply(&other_objects).await
}

declare!(the_claim_is_applied_as_well: Names(1, "claim"));
/// Applies the PersistentVolumeClaim that an earlier step left out.
#[when(expr = "the claim {string} is applied as well")]
async fn the_claim_is_applied_as_well(world: &mut World, name: String) -> StepResult {
    let set = world.stage.set()?;
    let claims: Vec<Object> =
        set.objects.iter().filter(|object| is_claim(object, &name)).cloned().collect();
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
    claim_name: String,
    class: String,
) -> StepResult {
    // `rendered` only returns manifests. `read_set` also makes them those of the scenario.
    let base_manifests = world.stage.render_variant(BASE_VARIANT).await?;
    let variant_manifests = world.stage.load_set_without_cluster(&variant).await?;
    let differences = base_manifests.differences(variant_manifests.as_ref());

    let has_class_already = base_manifests.objects.iter().any(|object| {
        is_claim(object, &claim_name) && object.json["spec"]["storageClassName"] == class.as_str()
    });
    if differences.is_empty() && has_class_already {
        world.stage.note(format!("the manifests name the class {class} already"));
        return Ok(());
    }

    let [difference] = &differences[..] else {
        let count = differences.len();
        let fields: Vec<String> = differences.iter().map(ToString::to_string).collect();
        let title = format!("the variant changes {count} fields, expected only the storage class");
        let failure = Failure::violated(format!("{count} fields differ: {}", fields.join("; ")));
        return Err(failure.titled(&title));
    };

    let is_class_of_claim =
        difference.key.name == claim_name && difference.pointer == "/spec/storageClassName";
    let new_value = difference.after.as_ref().and_then(Value::as_str).unwrap_or_default();
    if is_class_of_claim && new_value == class {
        return Ok(());
    }

    let place =
        variant_manifests.get(&difference.key).map(|object| object.place_of(&difference.pointer));
    let failure = Failure::violated(format!("it changes {difference}"))
        .standing_at(place)
        .titled("the variant changes another field than the storage class of the claim");
    if !is_class_of_claim {
        return Err(failure);
    }

    // The variant changes the right field, but to another class.
    let title =
        format!("the variant {variant} sets the storage class {new_value:?}, expected {class:?}");
    // `titled` ignores a title that is too long, so the general one is set first as a fallback.
    Err(failure.titled("the variant sets another storage class than expected").titled(&title))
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
) -> StepResult {
    let key = written_claim(world, &namespace, &name)?.key();
    let target = world.stage.target().await?;
    let claim = target.get(&key).await?.ok_or_else(|| missing_claim(world, &key))?;
    require_original_provisioner(world, &claim)?;

    let capacity = &claim["status"]["capacity"]["storage"];
    if is_at_least(capacity, &size) {
        return Err(Failure::broken(format!(
            "{key} holds {capacity} before the patch, so that growing to {size} cannot be tested"
        )));
    }

    let patch = json!({ "spec": { "resources": { "requests": { "storage": size } } } });
    let refusal = match target.patch(&key, &patch).await {
        Ok(_) => None,
        Err(TargetError::Refused { reason, .. }) => Some(reason),
        Err(error) => return Err(error.into()),
    };
    world.data.claim_resize =
        Some(ClaimResize { key, size, old_capacity: capacity.clone(), refusal });
    Ok(())
}

/// Fails as unsupported if the storage class of the claim allows expansion, but the run has
/// replaced its provisioner with one that the test cluster has. A resize would then test the
/// replacement, and say nothing about the provisioner in the manifests.
fn require_original_provisioner(world: &World, claim: &Value) -> StepResult {
    let class = ObjectKey {
        kind: "StorageClass".into(),
        namespace: String::new(),
        name: json::text(claim, "/spec/storageClassName").into(),
    };
    let written_set = world.stage.written_manifests()?;
    let applied_set = world.stage.set()?;
    let Some(written_class) = written_set.get(&class) else { return Ok(()) };
    let Some(applied_class) = applied_set.get(&class) else { return Ok(()) };

    let allows_expansion = written_class.json["allowVolumeExpansion"] == true;
    if allows_expansion && written_class.json["provisioner"] != applied_class.json["provisioner"] {
        return Err(Failure::unsupported(
            Capability::VolumeExpansion,
            format!("this cluster lacks the provisioner of {class}"),
        ));
    }
    Ok(())
}

/// An attempt to make a claim larger.
#[derive(Debug)]
pub(in crate::steps) struct ClaimResize {
    key: ObjectKey,
    /// The requested size, such as `20Gi`.
    size: String,
    old_capacity: Value,
    /// Why the API server refused the patch. `None` if it accepted it.
    refusal: Option<String>,
}

/// After a patch of the claim: the volume must grow, or the cluster must say that its storage class
/// cannot grow. Fix: Set `allowVolumeExpansion` only on a storage class whose provisioner can
/// resize volumes.
#[then("the volume has grown, or the patch was refused with a reason")]
async fn it_has_grown_or_was_refused(world: &mut World) -> StepResult {
    let Some(resize) = world.data.claim_resize.take() else {
        return Err(Failure::broken("no claim was patched by an earlier step"));
    };

    if let Some(reason) = &resize.refusal {
        if reason.trim().is_empty() {
            return Err(Failure::violated("the patch was refused without a reason"));
        }
        if !is_about_growing(reason) {
            return Err(Failure::broken(format!(
                "the patch is refused for another reason than that the class cannot grow: {reason}"
            )));
        }
        world.stage.note(format!("the patch to {} is refused: {reason}", resize.size));
        return Ok(());
    }

    let place =
        world.stage.set()?.get(&resize.key).map(|claim| claim.place_of("/spec/storageClassName"));
    let awaited = format!("{} to hold {}", resize.key, resize.size);
    let poll = async |target: &dyn Target| poll_capacity(target, &resize).await;
    let result = world.stage.watch(RESIZE_TIMEOUT, awaited, poll).await;
    result.map_err(|failure| failure.standing_at(place))?;

    world.stage.note(format!("the claim has grown to {}", resize.size));
    Ok(())
}

/// Returns `Look::Ready` once the claim has the requested size.
async fn poll_capacity(target: &dyn Target, resize: &ClaimResize) -> StepResult<Look<()>> {
    let mut claim = target.get(&resize.key).await?.unwrap_or_default();
    let capacity = claim["status"]["capacity"]["storage"].take();
    if capacity == resize.size.as_str() {
        return Ok(Look::Ready(()));
    }
    Ok(Look::NotYet(format!(
        "the patch was accepted and the capacity is {capacity}, before it was {}",
        resize.old_capacity
    )))
}

declare!(redis_runs_from_the_variant: StartsRedis, MayAddPods, Names(1, "variant"));
/// Applies this variant of the config file, or the overlay in the folder `overlays`, or derives it,
/// and waits until Redis is ready.
#[given(expr = "Redis runs from the variant {string}")]
async fn redis_runs_from_the_variant(world: &mut World, variant: String) -> StepResult {
    the_variant_is_applied(world, variant.clone()).await?;
    world.await_redis_ready(None).await.map_err(|failure| failure.in_variant(&variant))?;
    // If the user has no variant of this name, such as `password`, the run has made one by editing
    // the manifests. Check that this edit took effect in Redis.
    world.confirm_variant().await
}

declare!(the_variant_is_applied: AppliesManifests, MayAddPods, Names(1, "variant"));
/// Applies this variant of the config file, or an overlay, also over a running deployment. The next
/// check waits for the rollout.
#[when(expr = "the variant {string} is applied")]
async fn the_variant_is_applied(world: &mut World, variant: String) -> StepResult {
    let set = world.stage.load_set_over_applied(&variant).await?;
    world.stage.apply(&set.objects).await
}

declare!(applied_with_the_document_s_change_alone: MayAddObjects);
/// Mounts the claim at the data directory as the document says, with nothing else that this would
/// need, and applies that.
#[when("the manifests are applied with the document's change alone")]
async fn applied_with_the_document_s_change_alone(world: &mut World) -> StepResult {
    // The "document" holds the requirements of an example deployment that ships with this tool.
    // `persist_literally` makes just the change that it describes: `--appendonly yes` and a claim.
    world
        .stage
        .apply_changed(BASE_VARIANT, |_stage, set| enable_persistence_as_documented(set))
        .await
}

/// Whether a quantity of a live object is at least `minimum`. False if either is no quantity.
fn is_at_least(quantity: &Value, minimum: &str) -> bool {
    let Ok(quantity) = Quantity::of(quantity) else { return false };
    minimum.parse::<Quantity>().is_ok_and(|minimum| quantity >= minimum)
}

/// Whether a refusal says that the storage class cannot grow. API servers answer "… must support
/// resize" or "… does not allow volume expansion".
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
