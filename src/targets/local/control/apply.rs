//! What happens to objects on their way in: refused by name, kept with a remark, or sent to the API
//! server.

use super::{
    api, autoscaler,
    cluster::Cluster,
    fields,
    json::{self, list, text},
    kinds::{self, Handling},
    life,
    store::Refusal,
    tuning, users,
};
use crate::{
    base::{
        assumption::{Assumption, Kind, Topic},
        host::pods::POLLED_LIMITS,
    },
    manifest::{ImageRef, Object, compose::BuiltImage, is_built_in, mentions_redis},
    targets::{
        Applied, Capability, Fixture, TargetError, Unsupported, WithoutProgram, image::Programs,
        local::runtime,
    },
};
use serde_json::Value;

/// The most pods of one workload. Each is a process of this machine.
const MAX_PODS: u64 = 200;

/// Applies all objects or, where one of them cannot be carried out here, none.
pub(super) fn apply(cluster: &Cluster, objects: &[Object]) -> Result<Applied, TargetError> {
    let mut applied = Applied::default();
    let refused = |object: &Object, refusal: Refusal| TargetError::Refused {
        key: json::key(&object.json),
        place: if let Refusal::Invalid(refusal) = &refusal {
            object.place_of(&refusal.pointer)
        } else {
            object.place.clone()
        },
        reason: refusal.to_string(),
    };
    for object in objects {
        cluster.programs().require_settings_of(&object.json);
    }
    let programs = cluster.programs().clone();
    for object in objects {
        if let Some(misfit) = object.misfits().into_iter().next() {
            return Err(refused(object, Refusal::Invalid(misfit)));
        }
        judge(cluster, objects, object, &mut applied)?;
    }
    // Namespaces first, then their limits: everything else may be in any order, as on a cluster.
    let mut known: Vec<&Object> =
        objects.iter().filter(|object| kinds::of(&object.json).is_some()).collect();
    known.sort_by_key(|object| {
        (object.kind() != "Namespace", !matches!(object.kind(), "LimitRange" | "ResourceQuota"))
    });
    for object in known {
        let mut outgoing = object.json.clone();
        applied.assumed.extend(programs.replace_commands(object, &mut outgoing));
        if let Some(record) =
            programs.leave_out_settings(|| images(cluster, objects), &mut outgoing)
        {
            applied.announce(record);
        }
        applied.assumed.extend(programs.uncover_image_files(object, &mut outgoing));
        autoscaler::keep_within_limits(objects, &mut outgoing, MAX_PODS);
        applied.remove_missing_exporters(object, &mut outgoing);
        applied.assumed.extend(life::give(object, &mut outgoing));
        api::put(&cluster.store, &outgoing, cluster.options.toleration)
            .map_err(|refusal| refused(object, refusal))?;
    }
    applied.assumed.extend(objects.iter().find_map(life::assumed_host));
    applied
        .assumed
        .extend(objects.iter().filter_map(|object| life::assumed_owner(&cluster.store, object)));
    applied.without_program.sort();
    applied.without_program.dedup();
    let mut seen = std::collections::BTreeSet::new();
    applied.remarks.retain(|remark| seen.insert(remark.clone()));
    Ok(applied)
}

/// The images of the main containers, in these objects and in those that were applied before.
fn images(cluster: &Cluster, objects: &[Object]) -> Vec<String> {
    let live = cluster.store.all();
    let all = objects.iter().map(|object| &object.json).chain(live.iter().map(|object| &**object));
    let pods = all.filter_map(|object| object.pointer(fields::pod_spec(text(object, "/kind"))?));
    pods.flat_map(|pod| list(pod, "/containers"))
        .map(|container| text(container, "/image").to_owned())
        .collect()
}

/// Whether this target can carry the object out, and what it says to it.
fn judge(
    cluster: &Cluster,
    all: &[Object],
    object: &Object,
    applied: &mut Applied,
) -> Result<(), Unsupported> {
    let (kind, version) = (object.kind(), object.api_version());
    let refuse =
        |reason: &str| Err(fields::unsupported(&object.key().to_string(), reason, &object.place));
    let remark = match kinds::of(&object.json) {
        Some(Handling::Served) => return workload(cluster, all, object, applied),
        Some(Handling::Kept(why)) => why.to_owned(),
        Some(Handling::Judged) => match autoscaler::scaled_redis(cluster, all, object) {
            Some(redis) => {
                return refuse(&format!(
                    "nothing is scaled by load here, and it targets {redis}; test a copy without \
                     it"
                ));
            }
            None => "nothing is scaled by load here; its workload keeps the written number of \
                     pods, within its limits"
                .to_owned(),
        },
        None if is_built_in(version) => {
            return refuse(&format!("objects of kind {kind} ({version}) are not supported here"));
        }
        None => format!("{version} is not known here, so that it is left out"),
    };
    applied.announce(Assumption::harmless(
        Kind::Ignored,
        object.subject(),
        format!("{} at {}: {remark}", object.key(), object.place),
    ));
    Ok(())
}

fn workload(
    cluster: &Cluster,
    all: &[Object],
    object: &Object,
    applied: &mut Applied,
) -> Result<(), Unsupported> {
    let Some(pointer) = fields::pod_spec(text(&object.json, "/kind")) else { return Ok(()) };
    let Some(spec) = object.json.pointer(pointer) else { return Ok(()) };
    let programs = cluster.programs().clone();
    let runs = |container: &Value| {
        !tuning::is_left_out(spec, container) && programs.image(text(container, "/image")).is_ok()
    };
    let mut records = fields::classify(object, &runs)?;
    records.extend(tuning::records(object, pointer));
    if list(spec, "/containers")
        .iter()
        .any(|container| mentions_redis(&ImageRef::parse(text(container, "/image")).repository))
    {
        applied.assumed.extend(records);
    } else {
        applied.assumed.extend(records.into_iter().map(Assumption::in_application));
    }
    if let Some(pods) = object.json["spec"]["replicas"].as_u64().filter(|pods| *pods > MAX_PODS) {
        let reason = format!("{} asks for {pods} pods and the limit is {MAX_PODS}", object.key());
        return Err(fields::unsupported("replicas", &reason, &object.place_of("/spec/replicas")));
    }
    for container in
        ["/containers", "/initContainers"].into_iter().flat_map(|field| list(spec, field))
    {
        if tuning::is_left_out(spec, container) {
            continue;
        }
        let image = text(container, "/image");
        match programs.image(image) {
            Ok(found) => {
                programs.record(image).into_iter().for_each(|record| applied.announce(record));
                if let Some(unpacked) = &found.unpacked {
                    applied.remarks.push(format!("{image} is {}", unpacked.origin()));
                    applied.pulled.insert(image.to_owned());
                } else {
                    applied.stand_ins.insert(image.to_owned());
                }
                applied.fixtures.extend(
                    found.fixture.map(|program| Fixture {
                        owner: object.key(),
                        program: program.to_owned(),
                    }),
                );
            }
            // Without Redis there is nothing to prove.
            Err(missing) if Programs::is_redis(image) => return Err(missing),
            Err(missing) => {
                let container = text(container, "/name").to_owned();
                let has_own_remedy =
                    Programs::is_published(image) || BuiltImage::of(image).is_some();
                let reason = programs
                    .fetched(image)
                    .and_then(Result::err)
                    .or(has_own_remedy.then_some(missing.reason));
                applied.without_program.push(WithoutProgram {
                    owner: object.key(),
                    container,
                    image: image.to_owned(),
                    reason,
                });
            }
        }
    }
    let asks = |container: &Value| {
        json::has(container, "/resources/requests") || json::has(container, "/resources/limits")
    };
    if list(spec, "/containers").iter().any(|container| asks(container) && runs(container)) {
        let text = "Requests of CPU and memory are not counted: each node here takes any number \
                    of pods, and CPU is not limited.";
        applied.announce(Assumption::harmless(Kind::Ignored, "requests", text));
    }
    let facts = runtime::facts();
    if let Err(reason) = &facts.run_as_user
        && list(spec, "/containers").iter().any(runs)
    {
        let text = format!(
            "All containers run as the one user that there is here, the official Redis image's \
             too: {reason}"
        );
        applied.announce(Assumption::harmless(Kind::Ignored, "users", text));
    }
    if let Err(reason) = &facts.run_as_user
        && let Some(field) = users::asked_for(object, all, &runs)
    {
        return Err(Unsupported {
            capability: Capability::RunAsUser,
            reason: format!("{} asks for {field}; {reason}", json::key(&object.json)),
        });
    }
    let mut containers = list(spec, "/initContainers").iter().chain(list(spec, "/containers"));
    if facts.memory_limit.is_err()
        && containers
            .any(|container| json::has(container, "/resources/limits/memory") && runs(container))
    {
        applied.announce(
            Assumption::harmless(Kind::Ignored, "memory limit", POLLED_LIMITS)
                .about(Topic::Capacity),
        );
    }
    Ok(())
}
