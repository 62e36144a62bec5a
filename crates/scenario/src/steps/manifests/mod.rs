//! Steps about what the manifests say of Redis: its fields, and what its data lies on.
//!
//! A failure has a message and a short title. `Failure::titled` ignores a title that is too long or
//! contains a path. Where it is called twice, the first title is the fallback for the second.
//! `fixed_by` adds advice, and `unsafely_fixed_by` adds advice whose rollout can lose data.

pub(super) mod claims;
mod cluster;
mod endpoints;
pub(super) mod exposure;
pub(super) mod kustomization;
mod openings;
pub mod pods;
mod secrets;

use crate::steps::{
    Failure, StepResult, World,
    stage::{names::claim_template, workload::RedisUnderTest},
    words::unescaped,
};
use cucumber::then;
use redis_conformance_base::image::ImageRef;
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey, Workload, json::list, roles::Volume,
};
use redis_conformance_plan::spec::declare;
use redis_conformance_shell::{Operator, WrittenCommand, file_name, written_commands};
use redis_conformance_verdicts::finding::Correction;
use serde_json::Value;

/// Returns the workload that runs the Redis under test, and the Redis in it. A step here checks
/// only that workload. So if the deployment has others, such as a StatefulSet of replicas, this
/// function records for the report that they were not checked.
fn choose_redis_to_check(world: &mut World) -> StepResult<(Object, RedisUnderTest)> {
    world.record_other_workloads_unchecked()?;
    Ok((world.stage.redis_object()?, world.stage.redis()?))
}

declare!(redis_mounts_the_claim: Names(1, "claim"));
/// Reads from the manifests where Redis stores its data. This PersistentVolumeClaim must be mounted
/// there and writable. Unsafe fix: Mount the claim {1} at the data directory.
#[then(expr = "Redis mounts the claim {string} at its data directory")]
async fn redis_mounts_the_claim(world: &mut World, claim: String) -> StepResult {
    let (workload, redis) = choose_redis_to_check(world)?;
    if let Some(unknown_dir) = &redis.role.unknown_dir {
        return Err(Failure::skipped(format!(
            "the manifests do not tell the data directory: {} ({})",
            unknown_dir.why, unknown_dir.place
        )));
    }

    require_no_mount_below_data(&workload, &redis, &claim)?;
    require_writable_data(&workload, &redis)?;
    let set = world.stage.set()?;
    require_data_on_claim(&set, &workload, &redis, &claim)
}

/// Fails if another writable volume is mounted below the data directory. The files under that mount
/// are not on the claim: `appendonlydir` on an emptyDir is lost with the pod.
fn require_no_mount_below_data(
    workload: &Object,
    redis: &RedisUnderTest,
    claim: &str,
) -> StepResult {
    let data = &redis.role.data;
    for (path, volume) in &data.below {
        let is_the_claim = matches!(volume, Volume::Claim { name, .. } if name == claim);
        // Redis cannot write to the files of a ConfigMap or Secret, so no data goes there.
        if is_the_claim || volume.is_read_only() {
            continue;
        }

        let place = workload.place_of(&format!("{}/volumeMounts", redis.container_pointer()));
        let message = format!(
            "{path}, below the data directory {}, is on {}",
            data.dir,
            describe_volume(volume)
        );
        let title = format!(
            "a mount of {} hides a part of the data directory",
            describe_volume_for_title(volume)
        );
        return Err(Failure::violated_at(place, message)
            .titled("another volume hides a part of the data directory")
            .titled(&title)
            .unsafely_fixed_by(format!("Remove the mount at {path}.")));
    }
    Ok(())
}

fn require_writable_data(workload: &Object, redis: &RedisUnderTest) -> StepResult {
    let data = &redis.role.data;
    let pointer = format!("{}/readOnly", data.mount);
    if workload.at(&pointer) != Some(&Value::Bool(true)) {
        return Ok(());
    }

    let message = format!("the data directory {} is mounted read-only", data.dir);
    Err(Failure::violated_at(workload.place_of(&pointer), message)
        .titled("the data directory is mounted read-only")
        .fixed_by("Remove `readOnly` from the mount."))
}

/// Fails unless the data directory is on this claim. `claim` may name a PersistentVolumeClaim or a
/// claim template of a StatefulSet.
fn require_data_on_claim(
    set: &ManifestSet,
    workload: &Object,
    redis: &RedisUnderTest,
    claim: &str,
) -> StepResult {
    let data = &redis.role.data;
    if let Some(mounted_claim) = redis.claim() {
        // The step may also write the claim as `KIND/NAME` or `NAMESPACE/NAME`.
        let is_wanted_claim =
            |object: &Object| object.name() == mounted_claim && object.is_called(claim);
        if mounted_claim == claim || set.of_kind("PersistentVolumeClaim").any(is_wanted_claim) {
            return Ok(());
        }
        let message = format!("the data directory {} is on the claim {mounted_claim}", data.dir);
        return Err(Failure::violated_at(data.place.clone(), message)
            .titled(&format!("the data directory is on another claim, {mounted_claim}")));
    }

    if let Volume::Template { name } = &data.volume
        && claim_template(workload, claim) == Some(name.as_str())
    {
        return Ok(());
    }

    // `data.mount` is the JSON pointer to the volume mount, or empty if there is no mount.
    let has_no_mount = data.mount.is_empty();
    let place = if has_no_mount { data.place.clone() } else { workload.place_of(&data.mount) };
    let volume = describe_volume(&data.volume);
    Err(Failure::violated_at(place, format!("the data directory {} is on {volume}", data.dir))
        .titled("the data directory is on no claim")
        .titled(&format!("no claim holds the data directory, which is on {volume}")))
}

impl World {
    /// Describes the volume of the data directory and the setting `appendonly`, for the title of a
    /// failure. Returns `None` unless the volume is known to outlive the pod.
    pub fn describe_persistent_storage(&self) -> Option<String> {
        let role = self.stage.redis().ok()?.role;
        if !role.data.volume.outlives_the_pod() || role.unknown_dir.is_some() {
            return None;
        }

        let volume = describe_volume_for_title(&role.data.volume);
        let setting = match role.server.config.value("appendonly") {
            Some(value) => format!(", with appendonly {value}"),
            None => String::new(),
        };
        Some(format!("the data is on {volume}{setting}"))
    }
}

/// Describes a volume without a path, which a title must not contain.
fn describe_volume_for_title(volume: &Volume) -> String {
    if matches!(volume, Volume::HostPath { .. }) {
        "a hostPath".into()
    } else {
        describe_volume(volume)
    }
}

fn describe_volume(volume: &Volume) -> String {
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
async fn redis_has_replicas(world: &mut World, replicas: i64, namespace: String) -> StepResult {
    let (workload, redis) = choose_redis_to_check(world)?;
    let mut failures = Vec::new();

    let actual_namespace = &redis.workload.namespace;
    if *actual_namespace != namespace {
        let place = workload.place_of("/metadata/namespace");
        let failure =
            Failure::violated_at(place, format!("Redis is in namespace {actual_namespace}"))
                .titled(&format!("Redis is in namespace {actual_namespace}, expected {namespace}"));
        failures.push(failure.unsafely_fixed_by(format!("Set `namespace: {namespace}`.")));
    }

    if let Some(scaler) = autoscaler_of(world.stage.set()?.as_ref(), &redis.workload) {
        let failure = Failure::violated_at(
            scaler.place.clone(),
            format!("{} changes the number of its replicas", scaler.key()),
        )
        .titled(&format!("{} scales Redis", scaler.key()));
        failures.push(failure.fixed_by(format!("Remove {}.", scaler.key())));
    }

    // The API server's default is one replica.
    let actual_replicas =
        workload.json.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(1);
    if redis.workload.kind == "DaemonSet" {
        let failure =
            Failure::violated_at(workload.place.clone(), "a DaemonSet runs one Redis on each node");
        failures.push(failure.unsafely_fixed_by("Run Redis in a StatefulSet or a Deployment."));
    } else if actual_replicas != replicas {
        let count = if actual_replicas == 1 {
            "1 replica".to_owned()
        } else {
            format!("{actual_replicas} replicas")
        };
        let failure =
            Failure::violated_at(workload.place_of("/spec/replicas"), format!("it has {count}"))
                .titled(&format!("Redis has {count}, expected {replicas}"));
        failures.push(failure.unsafely_fixed_by(format!("Set `replicas: {replicas}`.")));
    }
    Failure::all(failures)
}

/// Returns the HorizontalPodAutoscaler or KEDA ScaledObject that scales the workload.
fn autoscaler_of<'set>(set: &'set ManifestSet, workload: &ObjectKey) -> Option<&'set Object> {
    set.objects.iter().find(|object| is_autoscaler_of(object, workload))
}

fn is_autoscaler_of(object: &Object, workload: &ObjectKey) -> bool {
    let is_autoscaler =
        matches!(object.key().kind.as_str(), "HorizontalPodAutoscaler" | "ScaledObject");
    let target = &object.json["spec"]["scaleTargetRef"];
    // KEDA's default kind is Deployment.
    let target_kind = target["kind"].as_str().unwrap_or("Deployment");
    let names_workload = target["name"] == workload.name.as_str() && target_kind == workload.kind;
    is_autoscaler && object.namespace() == workload.namespace && names_workload
}

declare!(its_image_is: Implies("the field '/image' of the Redis container is '{}'"));
/// Compares the image of the Redis container in the manifests, such as `redis:7-alpine`. A digest
/// is ignored.
#[then(expr = "its image is {string}")]
async fn its_image_is(world: &mut World, image: String) -> StepResult {
    let (workload, redis) = choose_redis_to_check(world)?;

    // `redis` is short for `docker.io/library/redis`, and a digest only pins the image of the tag.
    let without_digest = ImageRef { digest: None, ..redis.role.server.id.image.clone() };
    if without_digest == ImageRef::parse(&image) {
        return Ok(());
    }

    let pointer = format!("{}/image", redis.container_pointer());
    let actual = workload.str_at(&pointer).unwrap_or("missing");
    let failure =
        Failure::violated_at(workload.place_of(&pointer), format!("its image is {actual}"))
            .titled("Redis has another image than expected")
            .titled(&format!("the image of Redis is {actual}, expected {image}"));
    if !redis.platform.has_written_objects {
        return Err(failure);
    }

    // For a Kubernetes object, the report can also propose the edit that sets the image.
    let correction =
        Correction::Field { object: workload.key(), pointer, value: Some(image.into()) };
    Err(failure.corrected_by(Some(correction)))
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
) -> StepResult {
    let (workload, redis) = choose_redis_to_check(world)?;
    let pointer = format!("{}/{probe}Probe", redis.container_pointer());
    let command = unescaped(&command);
    let Some(probe_spec) = workload.json.pointer(&pointer) else {
        return Err(Failure::violated_at(
            workload.place_of(&pointer),
            format!("there is no {probe} probe"),
        ));
    };

    let mut failures = Vec::new();
    let words: Vec<&str> =
        list(probe_spec, "/exec/command").iter().filter_map(Value::as_str).collect();
    if !probe_exits_as(&words, &command) {
        let actual_command = if words.is_empty() { "no command".into() } else { words.join(" ") };
        let failure = Failure::violated_at(
            workload.place_of(&pointer),
            format!("the {probe} probe runs {actual_command} and not {command}"),
        )
        .titled(&format!("the {probe} probe runs another command than expected"))
        .titled(&format!("the {probe} probe does not run just `{command}`"));
        failures.push(failure.fixed_by(format!("Let the `{probe}Probe` run `{command}`.")));
    }

    // `default` is the value that Kubernetes uses if the field is absent.
    for (field, expected, default) in [
        ("initialDelaySeconds", delay, 0),
        ("periodSeconds", period, 10),
        ("timeoutSeconds", timeout, 1),
    ] {
        let seconds = probe_spec.get(field).and_then(Value::as_i64).unwrap_or(default);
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

/// Whether a probe that runs `words` succeeds or fails as `command` does.
///
/// A shell around the command, a redirection and a pipe to `grep` are allowed. `|| true`, anything
/// after a `;`, and a pipe to a program that never fails (`| cat`) would hide the exit code.
fn probe_exits_as(words: &[&str], command: &str) -> bool {
    let script = probe_script(words);
    if script.trim_start().starts_with('!') {
        return false;
    }
    let commands = written_commands(&script);
    let [first, filters @ ..] = &commands[..] else { return false };

    // A further argument, as in `redis-cli ping -h elsewhere`, would check something else.
    let written = first.words.strip_prefix(&["exec".to_owned()]).unwrap_or(&first.words);
    let is_the_command = written.split_first().is_some_and(|(program, arguments)| {
        let words = [file_name(program)].into_iter().chain(arguments.iter().map(String::as_str));
        words.eq(written_commands(command).iter().flat_map(|it| &it.words))
    });
    let is_one_pipeline = commands.iter().zip(1..).all(|(command, number)| {
        command.followed_by == if number == commands.len() { Operator::End } else { Operator::Pipe }
    });
    is_the_command && is_one_pipeline && filters.iter().all(is_grep_for_match)
}

/// Returns the script of `sh -c SCRIPT`, or else the whole command line.
fn probe_script(words: &[&str]) -> String {
    if let [shell, options, script] = words {
        // `-c` may be combined with other options, as in `-ec`.
        let is_script_option = options.starts_with('-') && options.ends_with('c');
        if shell.ends_with("sh") && is_script_option {
            return (*script).to_owned();
        }
    }
    words.join(" ")
}

/// Whether the command is a `grep` that fails if its pattern is not in the input.
fn is_grep_for_match(command: &WrittenCommand) -> bool {
    let is_grep = matches!(command.program(), "grep" | "egrep" | "fgrep");
    is_grep && !command.words.iter().any(|word| inverts_match(word))
}

fn inverts_match(argument: &str) -> bool {
    let is_short_option = argument.starts_with('-') && !argument.starts_with("--");
    (is_short_option && argument.contains('v')) || argument == "--invert-match"
}

declare!(redis_must_not_run_as_root: Implies("the Redis container has 'false' at '/securityContext/allowPrivilegeEscalation'"));
/// The manifests must set `runAsNonRoot: true` and `allowPrivilegeEscalation: false` for Redis.
#[then("Redis must not run as root and must not escalate its privileges")]
async fn redis_must_not_run_as_root(world: &mut World) -> StepResult {
    let (workload, redis) = choose_redis_to_check(world)?;
    note_privileged_sidecars(world, &workload, &redis);
    let mut failures = Vec::new();

    let pod_field = format!("{}/spec/securityContext/runAsNonRoot", redis.template_pointer);
    let container_field = format!("{}/securityContext/runAsNonRoot", redis.container_pointer());
    let non_root =
        workload.json.pointer(&container_field).or_else(|| workload.json.pointer(&pod_field));
    if non_root != Some(&Value::Bool(true)) {
        let failure =
            Failure::violated_at(workload.place_of(&container_field), "runAsNonRoot is not true");
        failures.push(failure.fixed_by(
            "Set `runAsNonRoot: true`. The container starts only if its `runAsUser` is not 0.",
        ));
    }

    let escalation_pointer =
        format!("{}/securityContext/allowPrivilegeEscalation", redis.container_pointer());
    if workload.at(&escalation_pointer) != Some(&Value::Bool(false)) {
        let failure = Failure::violated_at(
            workload.place_of(&escalation_pointer),
            "allowPrivilegeEscalation is not false",
        );
        failures.push(failure.fixed_by("Set `allowPrivilegeEscalation: false`."));
    }
    Failure::all(failures)
}

/// Records each other privileged container in the pod of Redis as not checked.
fn note_privileged_sidecars(world: &mut World, workload: &Object, redis: &RedisUnderTest) {
    let Some(pod) = Workload::of(workload) else { return };
    for container in pod.containers() {
        let is_privileged = container.json["securityContext"]["privileged"] == true;
        if is_privileged && container.name() != redis.container {
            let reason = format!(
                "({}) is in the pod of Redis, and only Redis was checked",
                workload.place_of(&container.pointer)
            );
            world.record_not_checked(
                format!("the privileged container {}", container.name()),
                &reason,
            );
        }
    }
}

/// Returns the objects that the step `no_object_persists` does not check for persistent storage.
fn objects_allowed_storage(world: &World, set: &ManifestSet) -> StepResult<Vec<ObjectKey>> {
    // In a user's own feature, the step applies to every object, as its text says.
    if !world.stage.case.is_built_in() {
        return Ok(Vec::new());
    }

    // The features that ship with this tool follow a requirements document that forbids storage for
    // Redis only. So they check just the workload of Redis, and any claim such as `redis-data`,
    // which no workload mounts but whose name shows that it is meant for Redis.
    let redis = world.stage.redis()?.workload;
    let unused_claims = set.idle_claims();
    let mut exempt = Vec::new();
    for key in set.objects.iter().map(Object::key) {
        let is_unused_redis_claim =
            key.name.contains("redis") && unused_claims.values().any(|claim| claim.key() == key);
        let belongs_to_redis = key == redis || is_unused_redis_claim;
        if !belongs_to_redis {
            exempt.push(key);
        }
    }
    Ok(exempt)
}

/// Searches the manifests for persistent storage. The data of Redis must not outlive its pod.
/// Unsafe fix: Remove this volume or claim. If Redis needs a directory, give it an `emptyDir`.
#[then("no object is a PersistentVolume or a claim, or asks for one")]
async fn no_object_persists(world: &mut World) -> StepResult {
    let set = world.stage.written_manifests()?;
    let exempt = objects_allowed_storage(world, &set)?;
    let checked = set.objects.iter().filter(|object| !exempt.contains(&object.key()));
    Failure::all(checked.flat_map(storage_violations))?;

    // A hostPath or a network share outlives the pod without any claim.
    let (workload, redis) = choose_redis_to_check(world)?;
    let data = &redis.role.data;
    let volumes_below = data.below.iter().map(|(_, volume)| volume);
    let mut volumes = std::iter::once(&data.volume).chain(volumes_below);
    let Some(volume) = volumes.find(|volume| volume.outlives_the_pod()) else { return Ok(()) };

    let message = format!("the data directory {} is on {}", data.dir, describe_volume(volume));
    let title = format!(
        "the data directory is on {}, which outlives its pod",
        describe_volume_for_title(volume)
    );
    Err(Failure::violated_at(workload.place_of(&data.mount), message)
        .titled("the data directory is on a volume that outlives its pod")
        .titled(&title))
}

/// Returns a failure if the object is a volume or claim, and one for each claim that it creates or
/// mounts.
fn storage_violations(object: &Object) -> Vec<Failure> {
    let key = object.key();
    let mut failures = Vec::new();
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

    let Some(workload) = Workload::of(object) else { return failures };
    for (pointer, volume) in object.items_at(&format!("{}/volumes", workload.pod_spec())) {
        let is_claim = volume.get("persistentVolumeClaim").is_some()
            || volume.pointer("/ephemeral/volumeClaimTemplate").is_some();
        if is_claim {
            failures.push(Failure::violated_at(
                object.place_of(&pointer),
                format!("{key} mounts a claim as volume {}", volume["name"]),
            ));
        }
    }
    failures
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
        assert_eq!(probe_exits_as(words, "redis-cli ping"), decided);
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
            autoscaler_of(&set, &workload).is_some()
        };
        assert!(scales("redis") && !scales("dispatcher"));
    }
}
