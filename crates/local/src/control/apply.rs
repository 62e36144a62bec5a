//! Applies manifests to the local cluster, which this tool imitates on this machine.
//!
//! All objects are checked first. An object that needs an unsupported feature is refused. The
//! objects are then adapted to this machine and sent to the API server.
//!
//! The result, [`Applied`], says how this run differs from a real cluster, for example which fields
//! were ignored. Each difference is an assumption, and `add_reported_assumption` records it with a
//! remark.
//!
//! A container runs its real image if that was pulled, and otherwise perhaps a stand-in.
//! [`Programs`] knows what runs for each image.

use super::{
    api, autoscaler,
    cluster::LocalCluster,
    compose_lifecycle, fields,
    json::{self, list, text},
    kernel_tuning,
    kinds::{self, Handling},
    store::ApiRefusal,
    users,
};
use crate::runtime;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictTopic},
    capability::Capability,
    host::pods::POLLED_LIMITS_NOTE,
    image::ImageRef,
    products::mentions_redis,
};
use redis_conformance_images::Programs;
use redis_conformance_manifest::{Object, compose::BuiltImage, is_built_in};
use redis_conformance_target::{
    Applied, DOCKER_STORE, Fixture, InactiveReason, POLLED_LIMIT, TargetError, Unsupported,
    WithoutProgram,
};
use serde_json::Value;
use std::collections::BTreeSet;

/// The maximum number of pods of one workload. Each pod is a process on this machine.
const MAX_PODS: u64 = 200;

/// Applies all objects. If one of them is not supported here, applies none.
pub(super) fn apply(cluster: &LocalCluster, objects: &[Object]) -> Result<Applied, TargetError> {
    // The stand-in for Redis must be new enough for every setting that the objects name. Raise its
    // version first, because the checks below look up which program runs for each image.
    for object in objects {
        cluster.programs().require_settings_of(&object.json);
    }
    let programs = cluster.programs().clone();

    // Check every object before any is sent.
    let mut applied = Applied::default();
    for object in objects {
        let schema_violations = object.misfits();
        if let Some(invalid_field) = schema_violations.into_iter().next() {
            return Err(refusal_error(object, &ApiRefusal::Invalid(invalid_field)));
        }
        check_support(cluster, objects, object, &mut applied)?;
    }

    for object in known_objects_in_apply_order(objects) {
        let outgoing = adapt_to_this_machine(cluster, &programs, objects, object, &mut applied);
        api::server_side_apply(&cluster.store, &outgoing, cluster.options.toleration)
            .map_err(|refusal| refusal_error(object, &refusal))?;
    }

    // The assumed address of the Docker host is the same for all Compose services, so one is
    // enough.
    applied.assumed.extend(objects.iter().find_map(compose_lifecycle::assumed_host));
    // This reads ConfigMaps from the store, so it must come after they are applied.
    for object in objects {
        applied.assumed.extend(compose_lifecycle::assumed_owner(&cluster.store, object));
    }

    // Remove duplicates. The remarks keep their order.
    applied.without_program.sort();
    applied.without_program.dedup();
    let mut seen = BTreeSet::new();
    applied.remarks.retain(|remark| seen.insert(remark.clone()));
    Ok(applied)
}

/// Adds the location in the manifest to a refusal of the API server.
fn refusal_error(object: &Object, refusal: &ApiRefusal) -> TargetError {
    let place = match refusal {
        ApiRefusal::Invalid(invalid_field) => object.place_of(&invalid_field.pointer),
        _ => object.place.clone(),
    };
    TargetError::Refused { key: json::key(&object.json), place, reason: refusal.to_string() }
}

/// Returns the objects of known kinds: namespaces first, then their limits, then the rest. As on a
/// cluster, the order of the rest does not matter.
fn known_objects_in_apply_order(objects: &[Object]) -> Vec<&Object> {
    let mut known: Vec<&Object> =
        objects.iter().filter(|object| kinds::handling_of(&object.json).is_some()).collect();
    known.sort_by_key(|object| match object.kind() {
        "Namespace" => 0,
        "LimitRange" | "ResourceQuota" => 1,
        _ => 2,
    });
    known
}

/// Returns the JSON to send to the API server for `object`, and records in `applied` the
/// assumptions behind its changes. `objects` are all objects that are applied together with it.
fn adapt_to_this_machine(
    cluster: &LocalCluster,
    programs: &Programs,
    objects: &[Object],
    object: &Object,
    applied: &mut Applied,
) -> Value {
    let mut outgoing = object.json.clone();

    // Each call below may edit `outgoing`.
    let replaced_commands = programs.replace_commands(object, &mut outgoing);
    applied.assumed.extend(replaced_commands);

    // A stand-in may refuse a Redis setting, such as `activedefrag`, that the real image accepts.
    let images = || main_container_images(cluster, objects);
    if let Some(assumption) = programs.leave_out_settings(images, &mut outgoing) {
        applied.add_reported_assumption(assumption);
    }
    applied.assumed.extend(programs.lacking_cli_option(images, &outgoing));

    // A Compose service may have mounts that would hide the code in its image.
    let removed_mounts = programs.uncover_image_files(object, &mut outgoing);
    applied.assumed.extend(removed_mounts);

    autoscaler::keep_within_limits(objects, &mut outgoing, MAX_PODS);
    applied.remove_missing_exporters(object, &mut outgoing);

    let assumed_docker_desktop = compose_lifecycle::write_to_template(object, &mut outgoing);
    applied.assumed.extend(assumed_docker_desktop);
    outgoing
}

/// Returns the images of the main containers, in `objects` and in the objects applied earlier.
fn main_container_images(cluster: &LocalCluster, objects: &[Object]) -> Vec<String> {
    let stored_objects = cluster.store.all();
    let new_objects = objects.iter().map(|object| &object.json);
    let live_objects = stored_objects.iter().map(|object| &**object);

    new_objects
        .chain(live_objects)
        .filter_map(|object| object.pointer(fields::pod_spec_pointer(text(object, "/kind"))?))
        .flat_map(|pod_spec| list(pod_spec, "/containers"))
        .map(|container| text(container, "/image").to_owned())
        .collect()
}

/// Fails if this target cannot run the object. Records a remark if the object has no effect here.
fn check_support(
    cluster: &LocalCluster,
    objects: &[Object],
    object: &Object,
    applied: &mut Applied,
) -> Result<(), Unsupported> {
    if let Some((place, reason)) = object.too_new() {
        return Err(fields::unsupported(&object.key().to_string(), reason, &place));
    }

    let kind = object.kind();
    let version = object.api_version();
    let unsupported =
        |reason: String| fields::unsupported(&object.key().to_string(), reason, &object.place);

    let reason = match kinds::handling_of(&object.json) {
        Some(Handling::Served) => return check_workload(cluster, objects, object, applied),
        Some(Handling::StoredOnly(reason)) => reason,
        Some(Handling::Autoscaler) => {
            if let Some(redis) = autoscaler::scaled_redis(cluster, objects, object) {
                return Err(unsupported(format!(
                    "nothing is scaled by load here, and it targets {redis}; test a copy without \
                     it"
                )));
            }
            InactiveReason::NoAutoscaling
        }
        None if is_built_in(version) => {
            let reason = format!("objects of kind {kind} ({version}) are not supported here");
            return Err(unsupported(reason));
        }
        None => InactiveReason::UnknownApi(version.to_owned()),
    };

    applied.add_inactive(object, reason);
    Ok(())
}

/// Fails if the pods of a workload cannot run here, and records how they differ from pods on a real
/// cluster. An object without a pod spec passes.
fn check_workload(
    cluster: &LocalCluster,
    objects: &[Object],
    object: &Object,
    applied: &mut Applied,
) -> Result<(), Unsupported> {
    let Some(spec_pointer) = fields::pod_spec_pointer(text(&object.json, "/kind")) else {
        return Ok(());
    };
    let Some(pod_spec) = object.json.pointer(spec_pointer) else { return Ok(()) };
    let programs = cluster.programs().clone();
    let will_run = |container: &Value| {
        !kernel_tuning::is_skipped(pod_spec, container)
            && programs.image(text(container, "/image")).is_ok()
    };

    let mut assumptions = fields::check_pod_fields(object, &will_run)?;
    assumptions.extend(kernel_tuning::assumptions_for_skipped(object, spec_pointer));
    // A workload without Redis is an application. What is ignored there, such as its CPU limit,
    // must not turn a verdict about Redis into "not tested", so `in_application` weakens the
    // assumption.
    if list(pod_spec, "/containers").iter().any(has_redis_image) {
        applied.assumed.extend(assumptions);
    } else {
        applied.assumed.extend(assumptions.into_iter().map(Assumption::in_application));
    }

    check_replica_count(object)?;
    for container in list(pod_spec, "/containers").iter().chain(list(pod_spec, "/initContainers")) {
        if !kernel_tuning::is_skipped(pod_spec, container) {
            resolve_image(&programs, object, container, applied)?;
        }
    }

    note_ignored_requests(pod_spec, &will_run, applied);
    check_users(objects, object, pod_spec, &will_run, applied)?;
    note_polled_memory_limits(pod_spec, &will_run, applied);
    Ok(())
}

fn has_redis_image(container: &Value) -> bool {
    mentions_redis(&ImageRef::parse(text(container, "/image")).repository)
}

fn check_replica_count(workload: &Object) -> Result<(), Unsupported> {
    if let Some(pods) = workload.json["spec"]["replicas"].as_u64()
        && pods > MAX_PODS
    {
        let reason = format!("{} asks for {pods} pods and the limit is {MAX_PODS}", workload.key());
        return Err(fields::unsupported("replicas", reason, &workload.place_of("/spec/replicas")));
    }
    Ok(())
}

/// Records whether a container runs its real image, a stand-in or nothing. Fails if there is no
/// program for an image of Redis.
fn resolve_image(
    programs: &Programs,
    workload: &Object,
    container: &Value,
    applied: &mut Applied,
) -> Result<(), Unsupported> {
    let image = text(container, "/image");
    let resolved = match programs.image(image) {
        Ok(resolved) => resolved,
        // Without Redis there is nothing to prove.
        Err(missing) if Programs::is_redis(image) => return Err(missing),
        Err(missing) => {
            applied.without_program.push(WithoutProgram {
                owner: workload.key(),
                container: text(container, "/name").to_owned(),
                image: image.to_owned(),
                reason: explain_missing_image(programs, image, missing.reason),
            });
            return Ok(());
        }
    };

    if let Some(assumption) = programs.replacement_assumption(image) {
        applied.add_reported_assumption(assumption);
    }
    if let Some(unpacked) = &resolved.unpacked {
        let origin = format!("{image} is {}", unpacked.origin());
        if unpacked.has_skipped_docker() {
            applied.assumed.push(Assumption::harmless(
                AssumptionKind::Ignored,
                DOCKER_STORE,
                &origin,
            ));
        }
        applied.remarks.push(origin);
        applied.pulled.insert(image.to_owned());
    } else {
        applied.stand_ins.insert(image.to_owned());
        if programs.has_newer_stand_in(image) {
            applied.newer_stand_ins.insert(image.to_owned());
        }
    }
    // A fixture is an example application that comes with this tool.
    if let Some(program) = resolved.fixture {
        applied.fixtures.push(Fixture { owner: workload.key(), program: program.to_owned() });
    }
    Ok(())
}

/// Explains why nothing runs for an image.
///
/// If a pull failed, its error is the explanation. Otherwise it is `reason`, which says why there
/// is no stand-in. That gives specific advice only for well-known public images and for those that
/// Compose builds, so any other image gets `None`.
fn explain_missing_image(programs: &Programs, image: &str, reason: String) -> Option<String> {
    if let Some(Err(pull_error)) = programs.fetched(image) {
        return Some(pull_error);
    }
    let has_specific_advice =
        Programs::is_published(image) || BuiltImage::from_reference(image).is_some();
    has_specific_advice.then_some(reason)
}

fn note_ignored_requests(
    pod_spec: &Value,
    will_run: &dyn Fn(&Value) -> bool,
    applied: &mut Applied,
) {
    let containers = list(pod_spec, "/containers");
    if containers.iter().any(|container| sets_resources(container) && will_run(container)) {
        let message = "Requests of CPU and memory are not counted: each node here takes any \
                       number of pods, and CPU is not limited.";
        applied.add_reported_assumption(Assumption::harmless(
            AssumptionKind::Ignored,
            "requests",
            message,
        ));
    }
}

fn sets_resources(container: &Value) -> bool {
    json::has(container, "/resources/requests") || json::has(container, "/resources/limits")
}

/// On a machine that has only one user for pods, notes that limit and refuses a workload that asks
/// for another user.
fn check_users(
    objects: &[Object],
    workload: &Object,
    pod_spec: &Value,
    will_run: &dyn Fn(&Value) -> bool,
    applied: &mut Applied,
) -> Result<(), Unsupported> {
    // `run_as_user` is `Ok` if pods can run as any user here, and otherwise says why they cannot.
    let Err(reason) = &runtime::facts().run_as_user else { return Ok(()) };

    if list(pod_spec, "/containers").iter().any(will_run) {
        let message = format!(
            "All containers run as the one user that there is here, the official Redis image's \
             too: {reason}"
        );
        applied.add_reported_assumption(Assumption::harmless(
            AssumptionKind::Ignored,
            "users",
            message,
        ));
    }

    match users::requested_user(workload, objects, will_run) {
        Some(request) => Err(Unsupported {
            capability: Capability::RunAsUser,
            reason: format!("{} asks for {request}; {reason}", json::key(&workload.json)),
        }),
        None => Ok(()),
    }
}

/// If the kernel cannot enforce memory limits on this machine, notes that this tool polls the
/// containers' memory instead.
fn note_polled_memory_limits(
    pod_spec: &Value,
    will_run: &dyn Fn(&Value) -> bool,
    applied: &mut Applied,
) {
    if runtime::facts().memory_limit.is_ok() {
        return;
    }

    let mut containers =
        list(pod_spec, "/initContainers").iter().chain(list(pod_spec, "/containers"));
    let has_memory_limit = containers
        .any(|container| json::has(container, "/resources/limits/memory") && will_run(container));
    if has_memory_limit {
        let assumption =
            Assumption::harmless(AssumptionKind::Ignored, POLLED_LIMIT, POLLED_LIMITS_NOTE);
        applied.add_reported_assumption(assumption.about(VerdictTopic::Capacity));
    }
}
