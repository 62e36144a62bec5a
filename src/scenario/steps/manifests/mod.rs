//! Steps about what the manifests say of Redis: its fields, and what its data lies on.

pub(super) mod claims;
mod cluster;
mod endpoints;
pub(super) mod exposure;
pub(super) mod kustomization;
mod openings;
pub(crate) mod pods;
mod secrets;

use crate::{
    manifest::{ImageRef, ManifestSet, Object, ObjectKey, Workload, roles::Volume},
    plan::spec::declare,
    scenario::steps::{
        Failure, Step, World,
        stage::{names::claim_template, workload::Redis},
        words::unescaped,
    },
    verdicts::finding::Correction,
};
use cucumber::then;
use serde_json::Value;

/// The workload that runs Redis, and Redis in it. Other workloads of the deployment count as not
/// asked.
fn redis(world: &mut World) -> Step<(Object, Redis)> {
    world.asks_one_workload()?;
    Ok((world.stage.redis_object()?, world.stage.redis()?))
}

declare!(redis_mounts_the_claim: Names(1, "claim"));
/// Reads from the manifests where Redis stores its data. This PersistentVolumeClaim must be mounted
/// there and writable. Unsafe fix: Mount the claim {1} at the data directory.
#[then(expr = "Redis mounts the claim {string} at its data directory")]
async fn redis_mounts_the_claim(world: &mut World, claim: String) -> Step {
    let (workload, redis) = redis(world)?;
    if let Some(unknown) = &redis.role.unknown_dir {
        return Err(Failure::skipped(format!(
            "the manifests do not tell the data directory: {} ({})",
            unknown.why, unknown.place
        )));
    }
    let data = &redis.role.data;
    // A mount below takes its part of the data away from the claim: `appendonlydir` on an emptyDir
    // is not kept. What only shows files of a ConfigMap or Secret takes nothing: Redis cannot write
    // there.
    let takes = |volume: &Volume| {
        !volume.is_read_only() && !matches!(volume, Volume::Claim { name, .. } if *name == claim)
    };
    if let Some((path, volume)) = data.below.iter().find(|(_, volume)| takes(volume)) {
        let place = workload.place_of(&format!("{}/volumeMounts", redis.container_pointer()));
        return Err(Failure::violated_at(
            place,
            format!("{path}, below the data directory {}, is on {}", data.dir, describe(volume)),
        )
        .titled("another volume hides a part of the data directory")
        .titled(&format!(
            "a mount of {} hides a part of the data directory",
            describe_without_path(volume)
        ))
        .unsafely_fixed_by(format!("Remove the mount at {path}.")));
    }
    let read_only = format!("{}/readOnly", data.mount);
    if workload.at(&read_only) == Some(&Value::Bool(true)) {
        return Err(Failure::violated_at(
            workload.place_of(&read_only),
            format!("the data directory {} is mounted read-only", data.dir),
        )
        .titled("the data directory is mounted read-only")
        .fixed_by("Remove `readOnly` from the mount."));
    }
    let set = world.stage.set()?;
    let is_meant = |name: &str| {
        name == claim
            || set
                .of_kind("PersistentVolumeClaim")
                .any(|own| own.name() == name && own.is_called(&claim))
    };
    match redis.claim() {
        Some(name) if is_meant(name) => Ok(()),
        None if matches!(&data.volume, Volume::Template { name } if claim_template(&workload, &claim) == Some(name)) => {
            Ok(())
        }
        Some(name) => Err(Failure::violated_at(
            data.place.clone(),
            format!("the data directory {} is on the claim {name}", data.dir),
        )
        .titled(&format!("the data directory is on another claim, {name}"))),
        None => {
            let place =
                if data.mount.is_empty() { &data.place } else { &workload.place_of(&data.mount) };
            Err(Failure::violated_at(
                place.clone(),
                format!("the data directory {} is on {}", data.dir, describe(&data.volume)),
            )
            .titled("the data directory is on no claim")
            .titled(&format!(
                "no claim holds the data directory, which is on {}",
                describe(&data.volume)
            )))
        }
    }
}

impl World {
    /// For a title: the volume of the data directory, if it outlives the pod, and whether the
    /// append-only file is on.
    pub(crate) fn lasting_storage(&self) -> Option<String> {
        let role = self.stage.redis().ok()?.role;
        if !role.data.volume.outlives_the_pod() || role.unknown_dir.is_some() {
            return None;
        }

        let volume = describe_without_path(&role.data.volume);
        let setting = role
            .server
            .config
            .value("appendonly")
            .map(|value| format!(", with appendonly {value}"))
            .unwrap_or_default();
        Some(format!("the data is on {volume}{setting}"))
    }
}

/// A volume in words that can stand in a title.
fn describe_without_path(volume: &Volume) -> String {
    if matches!(volume, Volume::HostPath { .. }) { "a hostPath".into() } else { describe(volume) }
}

/// A volume in words.
fn describe(volume: &Volume) -> String {
    match volume {
        Volume::Claim { name, .. } => format!("the claim {name}"),
        Volume::Template { name } => {
            format!("a claim of its own for each pod, from the template {name}")
        }
        Volume::EmptyDir { memory: false } => "an emptyDir".into(),
        Volume::EmptyDir { memory: true } => "an emptyDir in memory".into(),
        Volume::HostPath { path } => format!("the node's directory {path}"),
        Volume::Other { kind } => format!("a volume of kind {kind}"),
        Volume::Unknown { name } => format!("{name}, which is no volume of the pod"),
        Volume::Container => "no volume: it goes with the container".into(),
    }
}

/// Checks `replicas` and the namespace of the workload that runs Redis. An autoscaler must not
/// change the number.
#[then(expr = "Redis has {int} replica in namespace {string}")]
async fn redis_has_replicas(world: &mut World, replicas: i64, namespace: String) -> Step {
    let (workload, redis) = redis(world)?;
    let mut failures = Vec::new();
    if redis.workload.namespace != namespace {
        let failure = Failure::violated_at(
            workload.place_of("/metadata/namespace"),
            format!("Redis is in namespace {}", redis.workload.namespace),
        )
        .titled(&format!(
            "Redis is in namespace {}, expected {namespace}",
            redis.workload.namespace
        ));
        failures.push(failure.unsafely_fixed_by(format!("Set `namespace: {namespace}`.")));
    }
    if let Some(scaler) = scaler_of(world.stage.set()?.as_ref(), &redis.workload) {
        let failure = Failure::violated_at(
            scaler.place.clone(),
            format!("{} changes the number of its replicas", scaler.key()),
        )
        .titled(&format!("{} scales Redis", scaler.key()));
        failures.push(failure.fixed_by(format!("Remove {}.", scaler.key())));
    }
    // An absent field is one replica, as the API server's default has it.
    let found = workload.json.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(1);
    if redis.workload.kind == "DaemonSet" {
        let failure =
            Failure::violated_at(workload.place.clone(), "a DaemonSet runs one Redis on each node");
        failures.push(failure.unsafely_fixed_by("Run Redis in a StatefulSet or a Deployment."));
    } else if found != replicas {
        let count = if found == 1 { "1 replica".to_owned() } else { format!("{found} replicas") };
        let failure =
            Failure::violated_at(workload.place_of("/spec/replicas"), format!("it has {count}"))
                .titled(&format!("Redis has {count}, expected {replicas}"));
        failures.push(failure.unsafely_fixed_by(format!("Set `replicas: {replicas}`.")));
    }
    Failure::all(failures)
}

/// What scales the workload by itself.
fn scaler_of<'set>(set: &'set ManifestSet, workload: &ObjectKey) -> Option<&'set Object> {
    set.objects.iter().find(|object| {
        let target = &object.json["spec"]["scaleTargetRef"];
        // KEDA's kind may be left out: a Deployment.
        matches!(object.key().kind.as_str(), "HorizontalPodAutoscaler" | "ScaledObject")
            && object.namespace() == workload.namespace
            && target["name"] == workload.name.as_str()
            && target["kind"].as_str().unwrap_or("Deployment") == workload.kind
    })
}

declare!(its_image_is: Implies("the field '/image' of the Redis container is '{}'"));
/// Compares the image of the Redis container in the manifests, such as `redis:7-alpine`. A digest
/// is ignored.
#[then(expr = "its image is {string}")]
async fn its_image_is(world: &mut World, image: String) -> Step {
    let (workload, redis) = redis(world)?;
    // `docker.io/library/redis` is what `redis` stands for, and a digest only pins what the tag
    // names.
    let named = ImageRef { digest: None, ..redis.role.server.id.image.clone() };
    if named == ImageRef::parse(&image) {
        return Ok(());
    }
    let pointer = format!("{}/image", redis.container_pointer());
    let found = workload.str_at(&pointer).unwrap_or("missing");
    let failure =
        Failure::violated_at(workload.place_of(&pointer), format!("its image is {found}"))
            .titled("Redis has another image than expected")
            .titled(&format!("the image of Redis is {found}, expected {image}"));
    let correction =
        Correction::Field { object: workload.key(), pointer, value: Some(image.into()) };
    Err(failure.corrected_by((!redis.of_compose).then_some(correction)))
}

declare!(the_probe_runs: Implies("the field '/{}Probe' of the Redis container is present"));
/// The word is `liveness`, `readiness` or `startup`. The numbers are initial delay, period and
/// timeout in seconds. Fix: Let `{1}Probe` run `{2}` with `initialDelaySeconds: {3}`,
/// `periodSeconds: {4}` and `timeoutSeconds: {5}`.
#[then(expr = "the {word} probe runs {string} with a delay of {int}, a period of {int} and a \
               timeout of {int} seconds")]
async fn the_probe_runs(
    world: &mut World,
    probe: String,
    command: String,
    delay: i64,
    period: i64,
    timeout: i64,
) -> Step {
    let (workload, redis) = redis(world)?;
    let (pointer, command) =
        (format!("{}/{probe}Probe", redis.container_pointer()), unescaped(&command));
    let Some(found) = workload.json.pointer(&pointer) else {
        return Err(Failure::violated_at(
            workload.place_of(&pointer),
            format!("there is no {probe} probe"),
        ));
    };
    let words: Vec<&str> = found
        .pointer("/exec/command")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect();
    let mut failures = Vec::new();
    if !decides(&words, &command) {
        let runs = if words.is_empty() { "no command".into() } else { words.join(" ") };
        let failure = Failure::violated_at(
            workload.place_of(&pointer),
            format!("the {probe} probe runs {runs} and not {command}"),
        )
        .titled(&format!("the {probe} probe runs another command than expected"))
        .titled(&format!("the {probe} probe does not run just `{command}`"));
        failures.push(failure.fixed_by(format!("Let the `{probe}Probe` run `{command}`.")));
    }
    for (field, expected, default) in [
        ("initialDelaySeconds", delay, 0),
        ("periodSeconds", period, 10),
        ("timeoutSeconds", timeout, 1),
    ] {
        let seconds = found.get(field).and_then(Value::as_i64).unwrap_or(default);
        if seconds != expected {
            let place = workload.place_of(&format!("{pointer}/{field}"));
            let failure = Failure::violated_at(
                place,
                format!("{field} of the {probe} probe is {seconds} and not {expected}"),
            );
            failures.push(failure.fixed_by(format!("Set `{field}: {expected}`.")));
        }
    }
    Failure::all(failures)
}

/// Whether it is the command's own end that a probe ends with. A shell around it and a pipe to a
/// stricter judge change nothing of what is asked; `|| true`, whatever comes after a `;` and a pipe
/// to what never fails (`| cat`) decide in its place.
fn decides(words: &[&str], command: &str) -> bool {
    let script = match words {
        [shell, options, script]
            if shell.ends_with("sh") && options.starts_with('-') && options.ends_with('c') =>
        {
            (*script).to_owned()
        }
        plain => plain.join(" "),
    };
    let script = script.trim();
    let script = script.strip_prefix("exec ").unwrap_or(script).trim_start();
    // Wherever the program lies, it is the same one.
    let program = script.split_whitespace().next().unwrap_or_default();
    let folder = program.rfind('/').map_or(0, |slash| slash + 1);
    let Some(rest) = script[folder..].strip_prefix(command) else { return false };
    if !rest.is_empty() && !rest.starts_with([' ', '|', '>']) {
        return false;
    }
    let is_alone = !rest.contains("||")
        && !rest.contains(';')
        && !rest.contains('\n')
        && !rest.replace(">&", "").contains('&');
    let mut stages = rest.split('|').map(str::trim);
    // What stands beside the command itself sends its output elsewhere, or asks something else.
    let first = stages.next().unwrap_or_default();
    let mut is_file = false;
    let is_sent_away = first
        .split_whitespace()
        .all(|word| std::mem::replace(&mut is_file, word.ends_with('>')) || word.contains('>'));
    // grep fails where what it looks for is not said.
    let judges = stages.all(|stage| {
        let mut words = stage.split_whitespace();
        words.next().is_some_and(|program| matches!(program, "grep" | "egrep" | "fgrep"))
            && words.all(|word| {
                !(word.starts_with('-') && !word.starts_with("--") && word.contains('v'))
                    && word != "--invert-match"
            })
    });
    is_alone && is_sent_away && judges
}

declare!(redis_must_not_run_as_root: Implies("the Redis container has 'false' at '/securityContext/allowPrivilegeEscalation'"));
/// The manifests must set `runAsNonRoot: true` and `allowPrivilegeEscalation: false` for Redis.
#[then("Redis must not run as root and must not escalate its privileges")]
async fn redis_must_not_run_as_root(world: &mut World) -> Step {
    let (workload, redis) = redis(world)?;
    for container in Workload::of(&workload).iter().flat_map(Workload::containers) {
        if container.name() != redis.container
            && container.json["securityContext"]["privileged"] == true
        {
            let why = format!(
                "({}) is in the pod of Redis, and only Redis was checked",
                workload.place_of(&container.pointer)
            );
            world.not_asked(format!("the privileged container {}", container.name()), &why);
        }
    }
    let pod = format!("{}/spec/securityContext/runAsNonRoot", redis.template);
    let own = format!("{}/securityContext/runAsNonRoot", redis.container_pointer());
    let non_root = workload.json.pointer(&own).or_else(|| workload.json.pointer(&pod));
    let mut failures = Vec::new();
    if non_root != Some(&Value::Bool(true)) {
        let failure = Failure::violated_at(workload.place_of(&own), "runAsNonRoot is not true");
        failures.push(failure.fixed_by(
            "Set `runAsNonRoot: true`. The container starts only if its `runAsUser` is not 0.",
        ));
    }
    let escalation =
        format!("{}/securityContext/allowPrivilegeEscalation", redis.container_pointer());
    if workload.at(&escalation) != Some(&Value::Bool(false)) {
        let failure = Failure::violated_at(
            workload.place_of(&escalation),
            "allowPrivilegeEscalation is not false",
        );
        failures.push(failure.fixed_by("Set `allowPrivilegeEscalation: false`."));
    }
    Failure::all(failures)
}

/// The other workloads, and the claims and volumes that they use.
fn storage_of_others(world: &World, set: &ManifestSet) -> Step<Vec<ObjectKey>> {
    // The built-in document forbids storage for Redis only. A team that writes the step means every
    // object, as it says.
    if !world.stage.case.is_built_in() {
        return Ok(Vec::new());
    }
    let (redis, idle) = (world.stage.redis()?.workload, set.idle_claims());
    let is_for_redis = |key: &ObjectKey| {
        *key == redis
            || (key.name.contains("redis") && idle.values().any(|claim| claim.key() == *key))
    };
    Ok(set.objects.iter().map(Object::key).filter(|key| !is_for_redis(key)).collect())
}

/// Searches the manifests for persistent storage. The data of Redis must not outlive its pod.
/// Unsafe fix: Remove this volume or claim. If Redis needs a directory, give it an `emptyDir`.
#[then("no object is a PersistentVolume or a claim, or asks for one")]
async fn no_object_persists(world: &mut World) -> Step {
    let set = world.stage.written()?;
    let of_others = storage_of_others(world, &set)?;
    let mut failures = Vec::new();
    for object in set.objects.iter().filter(|object| !of_others.contains(&object.key())) {
        let key = object.key();
        if matches!(key.kind.as_str(), "PersistentVolume" | "PersistentVolumeClaim") {
            failures.push(
                Failure::violated_at(object.place.clone(), format!("{key} is there"))
                    .titled(&format!("the manifests have {key}, expected no persistent storage")),
            );
        }
        for (pointer, template) in object.items_at("/spec/volumeClaimTemplates") {
            failures.push(Failure::violated_at(
                object.place_of(&pointer),
                format!("{key} makes the claim {}", template["metadata"]["name"]),
            ));
        }
        let volumes = Workload::of(object)
            .map(|workload| object.items_at(&format!("{}/volumes", workload.pod_spec())));
        for (pointer, volume) in volumes.into_iter().flatten() {
            if volume.get("persistentVolumeClaim").is_some()
                || volume.pointer("/ephemeral/volumeClaimTemplate").is_some()
            {
                failures.push(Failure::violated_at(
                    object.place_of(&pointer),
                    format!("{key} mounts a claim as volume {}", volume["name"]),
                ));
            }
        }
    }
    Failure::all(failures)?;
    // A directory of the node and a share outlive the pod without any claim.
    let (workload, redis) = redis(world)?;
    let data = &redis.role.data;
    let below = data.below.iter().map(|(_, volume)| volume);
    if let Some(volume) =
        std::iter::once(&data.volume).chain(below).find(|volume| volume.outlives_the_pod())
    {
        let place = workload.place_of(&data.mount);
        return Err(Failure::violated_at(
            place,
            format!("the data directory {} is on {}", data.dir, describe(volume)),
        )
        .titled("the data directory is on a volume that outlives its pod")
        .titled(&format!(
            "the data directory is on {}, which outlives its pod",
            describe_without_path(volume)
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(&["redis-cli", "ping"], true)]
    #[case(&["sh", "-c", "redis-cli ping"], true)]
    #[case(&["/bin/sh", "-ec", "exec redis-cli ping | grep -qx PONG"], true)]
    #[case(&["sh", "-c", "redis-cli ping || true"], false)]
    #[case(&["sh", "-c", "redis-cli ping; exit 0"], false)]
    #[case(&["sh", "-c", "redis-cli ping | cat || true"], false)]
    #[case(&["sh", "-c", "redis-cli ping > /dev/null 2>&1"], true)]
    #[case(&["/usr/local/bin/redis-cli", "ping"], true)]
    #[case(&["sh", "-c", "redis-cli ping | cat"], false)]
    #[case(&["sh", "-c", "redis-cli ping | tee /tmp/x"], false)]
    #[case(&["sh", "-c", "redis-cli ping | grep -v ERR"], false)]
    #[case(&["sh", "-c", "redis-cli ping &"], false)]
    #[case(&["redis-cli", "ping", "-h", "elsewhere"], false)]
    #[case(&["redis-cli", "pingpong"], false)]
    #[case(&["echo", "redis-cli ping"], false)]
    #[case(&["sh", "-c", "true # redis-cli ping"], false)]
    #[case(&[], false)]
    fn a_probe_ends_as_its_command_does(#[case] words: &[&str], #[case] decided: bool) {
        assert_eq!(decides(words, "redis-cli ping"), decided);
    }

    #[test]
    fn what_scales_redis_is_found_and_what_scales_another_is_not() {
        let text = |name: &str| {
            format!(
                "apiVersion: autoscaling/v2\nkind: HorizontalPodAutoscaler\nmetadata: {{ name: h, \
                 namespace: a }}\nspec: {{ scaleTargetRef: {{ kind: Deployment, name: {name} }} \
                 }}\n"
            )
        };
        let workload =
            ObjectKey { kind: "Deployment".into(), namespace: "a".into(), name: "redis".into() };
        let scales = |name: &str| {
            let set =
                ManifestSet::parse(&text(name), std::path::Path::new("a.yaml")).expect("manifests");
            scaler_of(&set, &workload).is_some()
        };
        assert!(scales("redis") && !scales("dispatcher"));
    }
}
