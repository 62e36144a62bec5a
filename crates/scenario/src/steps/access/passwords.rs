//! Steps about the password of Redis.
//!
//! They check that Redis refuses clients without the password, that other users of the container
//! cannot read the password, and that Redis still starts if the password contains special
//! characters.

use crate::steps::{
    Failure, Premise, StepResult, World, caveat, stage::ScenarioStage,
    world::runtime::ServerInstance,
};
use cucumber::{given, then};
use redis_conformance_base::redact::{
    names::{SecretKind, mentions},
    placeholder::is_placeholder,
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Place, Workload, applications::RedisUsage, json,
    roles::Password,
};
use redis_conformance_plan::spec::declare;
use redis_conformance_rules::ManifestFacts;
use redis_conformance_survival::login::passwordless::{
    AclUsers, PasswordlessUser, UnauthenticatedAccess, WRONG_PASSWORD,
};
use serde_json::{Value, json};

/// A password with the punctuation of base64, and with characters that are special to a shell or a
/// configuration file.
const SPECIAL_CHARACTERS_PASSWORD: &str = "p/w+d==&\"\\ $x'#";

/// A possible output of `openssl rand -base64 32`. The requirements document of the built-in system
/// generates its password with that command.
const BASE64_PASSWORD: &str = "q7/Zk+3vTn0x//8bRw+YdL5sJm2HcA9uEe1oGi4PfX0=";

/// The mode of a mounted file if its volume sets none.
const DEFAULT_FILE_MODE: u64 = 0o644;
/// The bits of a file mode that give other users access.
const ACCESS_FOR_OTHERS: u64 = 0o007;

/// The entry of a Secret that holds the password.
struct PasswordSource {
    secret: ObjectKey,
    key: String,
    /// The JSON pointer to the entry in the Secret.
    pointer: String,
    /// The password, without surrounding whitespace.
    value: String,
}

/// Orders the keys of Secrets, so that the one most likely to hold the password comes first.
///
/// `false` sorts before `true`, so `redis-password` comes before `sentinel-password`, and both come
/// before `username`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SecretKeyRank {
    lacks_password_name: bool,
    is_for_sentinel: bool,
}

impl PasswordSource {
    fn rank(&self) -> SecretKeyRank {
        SecretKeyRank {
            lacks_password_name: !mentions(&self.key, &[SecretKind::Password]),
            is_for_sentinel: self.key.to_lowercase().contains("sentinel"),
        }
    }
}

impl ScenarioStage {
    /// Finds the entry of a Secret that holds the password, and that the Redis pod reads as a
    /// variable or a file.
    fn password_source(&self) -> StepResult<PasswordSource> {
        let redis = self.redis()?.role;
        let manifests = self.set()?;
        let mut candidates: Vec<PasswordSource> = Vec::new();
        for password in self.passwords_in_pod(&redis.server.id)? {
            candidates.extend(secret_entries_holding(&manifests, &password));
        }

        // If the configuration shows the real password, keep only the entries with that value.
        // Before Redis runs, it may show a placeholder that a script replaces, as in `requirepass
        // REPLACE_ME`. Comparing with that would drop every candidate.
        if let Some(configured) = redis.password.and_then(|password| password.value) {
            let configured = configured.trim();
            let are_manifests_applied = self.applied().is_ok();
            let is_real_password = are_manifests_applied
                || candidates.iter().any(|candidate| candidate.value == configured);
            if is_real_password {
                candidates.retain(|candidate| candidate.value == configured);
            }
        }

        // Put the likeliest candidate first. The others may be a user's name, a certificate, the
        // Sentinels' password, or a file that quotes the password and is therefore longer.
        candidates.sort_by_key(|candidate| (candidate.rank(), candidate.value.len()));
        let Some(best) = candidates.first() else {
            return Err(Failure::violated("the password comes from no Secret")
                .pointing_to(self.place_of_setting(&["requirepass"]))
                .fixed_by("Take the password from a Secret."));
        };

        // Two entries of equal rank, such as `app-password` and `admin-password`, leave the choice
        // open. An entry that only repeats or quotes the best value is no rival.
        let is_ambiguous = candidates
            .iter()
            .any(|other| other.rank() == best.rank() && !other.value.contains(&best.value));
        if is_ambiguous {
            return Err(Failure::skipped(format!(
                "the manifests do not show which of {} Secret keys is the password",
                candidates.len()
            )));
        }
        Ok(candidates.remove(0))
    }

    /// Fails unless the Redis pod mounts the password as a file that other users cannot read.
    fn require_private_password_mount(&self) -> StepResult {
        let PasswordSource { secret, key, .. } = self.password_source()?;
        let redis_object = self.redis_object()?;
        let modes = Workload::of(&redis_object)
            .map_or_default(|workload| mounted_modes(&workload, &secret.name, &key));
        if modes.is_empty() {
            let message = format!("{secret} is not mounted as a file");
            let fix = "Mount the Secret as a volume with `defaultMode: 0400`, for a pod with an \
                       `fsGroup`.";
            return Err(Failure::violated_at(redis_object.place.clone(), message).fixed_by(fix));
        }

        let mut failures = Vec::new();
        for (mode, volume_pointer) in modes {
            if mode & ACCESS_FOR_OTHERS == 0 {
                continue;
            }
            let place = redis_object.place_of(&format!("{volume_pointer}/secret/defaultMode"));
            let message = format!(
                "{secret} is mounted with mode {mode:04o}: every user of the container can read it"
            );
            let title = format!("the password file has mode {mode:04o}, so every user can read it");
            let failure = Failure::violated_at(place, message).titled(&title);
            failures.push(failure.fixed_by("Give its files the mode 0400."));
        }
        Failure::all(failures)
    }
}

/// Takes a value that a container reads and that may be its password, and returns the entries of
/// its Secret that have this value. There are none if the value comes from anything but a Secret of
/// the manifests.
fn secret_entries_holding(set: &ManifestSet, password: &Password) -> Vec<PasswordSource> {
    let (Some((source, _)), Some(password_text)) = (&password.source, &password.value) else {
        return Vec::new();
    };
    let Some(secret) = set.get(source).filter(|object| object.kind() == "Secret") else {
        return Vec::new();
    };

    // Search by value, because a mounted file may have another name than its key.
    let mut entries = Vec::new();
    for (key, (value, pointer)) in secret.entries() {
        let value = value.trim().to_owned();
        if value == password_text.trim() {
            entries.push(PasswordSource { secret: secret.key(), key, pointer, value });
        }
    }
    entries
}

/// Returns the mode of each file in which a container of the pod sees this key of a Secret, with
/// the JSON pointer to its volume.
fn mounted_modes(workload: &Workload<'_>, secret: &str, key: &str) -> Vec<(u64, String)> {
    let mounts = workload.containers().flat_map(|container| container.items("volumeMounts"));

    let mut modes = Vec::new();
    for (_, mount) in mounts {
        let Some((pointer, volume)) = workload.volume(json::text(mount, "/name")) else { continue };
        for mode in modes_in_volume(volume, secret, key) {
            modes.push((mode, pointer.clone()));
        }
    }
    modes
}

/// Returns the mode of each file for this key of a Secret in a `secret` or `projected` volume.
fn modes_in_volume(volume: &Value, secret: &str, key: &str) -> Vec<u64> {
    let default_mode = volume["secret"]["defaultMode"]
        .as_u64()
        .or(volume["projected"]["defaultMode"].as_u64())
        .unwrap_or(DEFAULT_FILE_MODE);

    let mut modes = Vec::new();
    // A `projected` volume lists several sources, and names a Secret by `name`. A `secret` volume
    // is its own only source, and names the Secret by `secretName`.
    for source in json::list(volume, "/projected/sources").iter().chain([volume]) {
        let source = &source["secret"];
        if source["secretName"] != secret && source["name"] != secret {
            continue;
        }

        // Without `items`, every key of the Secret becomes a file.
        let items = json::list(source, "/items");
        if items.is_empty() {
            modes.push(default_mode);
        }
        for item in items.iter().filter(|item| item["key"] == key) {
            modes.push(item["mode"].as_u64().unwrap_or(default_mode));
        }
    }
    modes
}

/// A container of the Redis pod must mount the password's Secret, with a mode that gives other
/// users no access. Fix: Mount the Secret as a volume with `defaultMode: 0400`, and give the pod an
/// `fsGroup`.
#[then("the password's Secret is mounted with a restricted mode")]
async fn the_secret_is_mounted(world: &mut World) -> StepResult {
    world.record_other_workloads_unchecked()?;
    world.stage.require_private_password_mount()
}

/// The password in the manifests must not be a text such as `change me`, `placeholder`, `todo` or
/// `<password>`, however it is spelt. Fix: Generate a password, and keep its Secret out of the
/// repository.
#[then("the password is not a placeholder")]
async fn the_password_is_no_placeholder(world: &mut World) -> StepResult {
    let PasswordSource { secret, pointer, value, .. } = world.stage.password_source()?;
    let user_manifests = world.stage.written_manifests()?;
    let written_secret = user_manifests.get(&secret);
    // If the user's files lack the Secret, the run has generated it. That says nothing about the
    // user's password, so the unmet premise keeps the scenario from passing.
    world.require_premise(
        Premise::AtLeastOne("password in the manifests"),
        written_secret.is_some(),
    );

    if let Some(object) = written_secret
        && is_placeholder(&value)
    {
        let message = format!("{secret} holds a placeholder; generate a password");
        return Err(Failure::violated_at(object.place_of(&pointer), message));
    }
    Ok(())
}

/// Connects without a password and with a wrong one, also as each ACL user with `nopass`. Each
/// Redis must refuse them all. Fix without a password, without ACL users: Give the clients a
/// password from a Secret. Then set `requirepass` to it. Fix without a password, without ACL users,
/// with replicas: Set `masterauth` to it too. Fix with ACL users: Give every client a password.
/// Then give the ACL user `default` one, without `nopass`.
#[then("every Redis refuses clients without the password")]
async fn every_redis_refuses(world: &mut World) -> StepResult {
    world.check_password_is_required().await?;

    let mut failures = Vec::new();
    for instance in world.every_redis().await? {
        failures.extend(try_named_users(world, &instance).await?);
    }
    Failure::all(failures)
}

/// Logs in as each named ACL user that may need no password, and returns a failure for each user
/// that can use keys. A user that gets in but cannot use keys, such as one for probes, only adds a
/// caveat to the scenario.
async fn try_named_users(world: &mut World, instance: &ServerInstance) -> StepResult<Vec<Failure>> {
    let client = world.get_or_start_client().await?;
    let users = AclUsers::fetch(&client, &instance.endpoint, &instance.server.config).await?;
    if let Some(reason) = &users.no_answer {
        return Err(no_answer_failure(instance, reason));
    }
    if !users.are_listed && instance.server.config.setting("aclfile").is_some() {
        world.record_not_checked(
            "the users of the ACL file".into(),
            "were not tried, because Redis does not answer ACL LIST",
        );
    }

    let mut failures = Vec::new();
    for acl_user in &users.passwordless {
        // An entry without a name is the user `default`, which the caller has tried already.
        let Some(user) = &acl_user.user else { continue };
        match acl_user.try_keys(&client, &instance.endpoint).await? {
            UnauthenticatedAccess::Refused => {}
            UnauthenticatedAccess::Restricted => {
                caveat::add(
                    world,
                    format!("except for the ACL user {user}"),
                    format!("{user} needs no password, and may not use keys"),
                );
            }
            UnauthenticatedAccess::UsesKeys => {
                let message =
                    format!("{} lets the ACL user {user} in with any password", instance.name);
                let place = world.stage.place_of_setting(&["aclfile", "user"]);
                let fix = format!(
                    "Give the clients of the ACL user {user} a password. Then replace its \
                     `nopass` by that password."
                );
                failures.push(Failure::violated(message).pointing_to(place).fixed_by(fix));
            }
            UnauthenticatedAccess::Unknown(reason) => {
                return Err(no_answer_failure(instance, &reason));
            }
        }
    }
    Ok(failures)
}

fn no_answer_failure(instance: &ServerInstance, reason: &str) -> Failure {
    Failure::broken(format!("{} does not answer: {reason}", instance.name))
}

impl World {
    /// Fails if the user `default` gets in without its password.
    pub(in crate::steps) async fn check_password_is_required(&mut self) -> StepResult {
        const LOGINS: [(&str, Option<&str>); 2] =
            [("without a password", None), ("with a wrong password", Some(WRONG_PASSWORD))];

        let client = self.get_or_start_client().await?;
        let default_user = PasswordlessUser::default();
        let mut failures = Vec::new();
        for instance in self.every_redis().await? {
            for (login_text, password) in LOGINS {
                let access =
                    default_user.try_keys_with(&client, &instance.endpoint, password).await?;
                let reaction = match access {
                    UnauthenticatedAccess::Refused => continue,
                    UnauthenticatedAccess::Unknown(reason) => {
                        return Err(no_answer_failure(&instance, &reason));
                    }
                    UnauthenticatedAccess::Restricted => "lets a client in",
                    UnauthenticatedAccess::UsesKeys => "answers GET",
                };

                let message = format!("{} {reaction} {login_text}", instance.name);
                let place = self.stage.place_of_setting(&["aclfile", "user", "requirepass"]);
                failures.push(Failure::violated(message).pointing_to(place));
                // One failure for each Redis is enough.
                break;
            }
        }
        Failure::all(failures)
    }
}

/// The password must be a Secret that is mounted as a private file, and no readable copy of it may
/// exist in the container.
#[then("the password is in a file that other users cannot read")]
async fn the_password_is_in_a_file(world: &mut World) -> StepResult {
    world.record_other_workloads_unchecked()?;
    world.stage.require_private_password_mount()?;

    let redis = world.stage.redis()?;
    let redis_object = world.stage.redis_object()?;
    let container = world.stage.redis_container().await?;
    let mounts =
        json::list(&redis_object.json, &format!("{}/volumeMounts", redis.container_pointer()));
    let folders = mounts.iter().map(|mount| json::text(mount, "/mountPath")).chain(["/tmp"]);

    // The script prints each world-readable file that contains the password, and then `searched`.
    // So an empty output means that the script did not run. It reads the password from standard
    // input, so that no process list shows it. The second `sh` is `$0`, and the folders are `$@`.
    let script = "read -r password; find -L \"$@\" -type f -perm -004 | while read -r file; do \
                  printf '%s\\n' \"$password\" | grep -lF -f - \"$file\"; done; echo searched";
    let command: Vec<&str> = ["sh", "-c", script, "sh"].into_iter().chain(folders).collect();
    let password = world.stage.password_source()?.value + "\n";
    let output =
        world.stage.target().await?.exec(&container, &command, password.as_bytes()).await?;

    let stdout = String::from_utf8_lossy(&output.stdout);
    let lines: Vec<&str> = stdout.lines().collect();
    let Some((_searched_line, copies)) = lines.split_last() else {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(Failure::broken(format!("cannot search {container}: {stderr}")));
    };
    if copies.is_empty() {
        Ok(())
    } else {
        Err(readable_copies_failure(&world.stage, &redis_object, copies))
    }
}

/// Returns the violation for world-readable files that contain the password. `copies` has their
/// paths and must not be empty.
fn readable_copies_failure(
    stage: &ScenarioStage,
    redis_object: &Object,
    copies: &[&str],
) -> Failure {
    let message = format!(
        "the password is also in {}, which every user of the container can read",
        copies.join(", ")
    );
    let failure = Failure::violated(message)
        .titled("a copy of the password is in a file that every user can read");

    if let Some((container, place)) = writer_without_umask(redis_object, copies[0]) {
        return failure.pointing_to(Some(place)).fixed_by(format!(
            "Let the user of Redis own the file. Then run `umask 077` first in container \
             {container}: each container has its own umask."
        ));
    }
    failure.pointing_to(stage.place_in_config_maps(copies[0])).fixed_by(format!(
        "Let the user of Redis own {}, with the mode 600, in each script that writes it.",
        copies.join(" and ")
    ))
}

/// Finds the first container whose `command` or `args` mention the file and set no umask. That
/// container probably writes the file, as in `cp /config/redis.conf /data/redis.conf`. Returns its
/// name and the location of that field.
fn writer_without_umask(workload: &Object, file: &str) -> Option<(String, Place)> {
    let pod_spec = Workload::of(workload)?.pod_spec();
    for list in ["initContainers", "containers"] {
        for (pointer, container) in workload.items_at(&format!("{pod_spec}/{list}")) {
            if command_field_with(container, "umask").is_some() {
                continue;
            }
            if let Some(field) = command_field_with(container, file) {
                let name = json::text(container, "/name").to_owned();
                return Some((name, workload.place_of(&format!("{pointer}/{field}"))));
            }
        }
    }
    None
}

/// Returns the first of a container's fields `command` and `args` that contains the text.
fn command_field_with(container: &Value, text: &str) -> Option<&'static str> {
    ["command", "args"].into_iter().find(|&field| container[field].to_string().contains(text))
}

declare!(runs_with_an_awkward_password: StartsRedis);
/// Puts a password with quotes, spaces and `$` into the Secret of the manifests, applies them and
/// waits until Redis is ready.
#[given("Redis runs with a password full of special characters")]
async fn runs_with_an_awkward_password(world: &mut World) -> StepResult {
    start_with_password(world, SPECIAL_CHARACTERS_PASSWORD).await
}

declare!(runs_with_a_base64_password: StartsRedis);
/// Puts a password with `/`, `+` and `=` into the Secret of the manifests, applies them and waits
/// until Redis is ready.
#[given("Redis runs with a base64 password")]
async fn runs_with_a_base64_password(world: &mut World) -> StepResult {
    start_with_password(world, BASE64_PASSWORD).await
}

/// Replaces the password in every Secret.
fn replace_password(set: &mut ManifestSet, old: &str, new: &str) {
    for secret in set.objects.iter_mut().filter(|object| object.kind() == "Secret") {
        for (key, (value, _)) in secret.entries() {
            let replaced = if value.trim() == old {
                new.to_owned()
            } else {
                // A configuration file, or the exporter's file of passwords, has the password in
                // quotes.
                value.replace(&json!(old).to_string(), &json!(new).to_string())
            };
            if replaced == value {
                continue;
            }

            // Store the new value as plain text, and remove the old one, which is in base64.
            secret.json["stringData"][&key] = json!(replaced);
            if let Some(data) = secret.json.get_mut("data").and_then(Value::as_object_mut) {
                data.shift_remove(&key);
            }
        }
    }
}

/// Applies the manifests with this password, and waits until Redis is ready.
async fn start_with_password(world: &mut World, password: &str) -> StepResult {
    // Keep the password out of the evidence files.
    world.stage.evidence().secret(password);

    // `.` stands for the manifests themselves, and not for a variant of them.
    world
        .stage
        .apply_changed(".", |stage, set| {
            stage.password_source().map(|old| replace_password(set, &old.value, password))
        })
        .await?;
    // Such a `sed` command is reported only if Redis then fails to start.
    let breaking_sed = find_sed_that_breaks(&world.stage, password)?;

    // With `None` as its timeout, the wait lasts as long as the manifests allow.
    let Err(failure) = world.await_redis_ready(None).await else { return Ok(()) };
    match breaking_sed {
        Some(place) if failure.is_violation() => {
            let message =
                format!("{failure}; sed takes characters of the password for its own syntax");
            let fix = "Append the password to the config file with `printf`, in quotes, and not \
                       with `sed`.";
            Err(Failure::violated_at(place, message)
                .titled("sed breaks a password with special characters")
                .fixed_by(fix))
        }
        _ => Err(failure),
    }
}

/// Returns the location of the first `sed` command of a Redis or Sentinel that cannot insert this
/// password.
fn find_sed_that_breaks(stage: &ScenarioStage, password: &str) -> StepResult<Option<Place>> {
    let set = stage.set()?;
    let roles = stage.roles()?;
    let redis = stage.redis()?.role;
    let index = ObjectIndex::new(&set);
    let usage = RedisUsage::default();
    let facts = ManifestFacts::new(&index, &roles, &redis, &usage);

    let breaking_line = roles
        .servers()
        .flat_map(|server| facts.command_and_file_lines(server))
        .find(|(line, _)| is_sed_that_breaks(line, password));
    Ok(breaking_line.map(|(_, place)| place))
}

/// Whether the line inserts a password with a command such as `sed "s/…/$PASSWORD/"`, and this
/// password contains the delimiter of that command or `&`. The delimiter would end the replacement
/// early, and `&` would stand for the matched text.
fn is_sed_that_breaks(line: &str, password: &str) -> bool {
    if !line.contains("sed ") || !mentions(line, &[SecretKind::Password]) {
        return false;
    }

    // The delimiter is the character after `"s`: `/` in `"s/a/b/"`, or `|` in `"s|a|b|"`.
    line.split("\"s")
        .skip(1)
        .filter_map(|after_command| after_command.chars().next())
        .filter(char::is_ascii_punctuation)
        .any(|delimiter| password.contains(delimiter) || password.contains('&'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::the_default(json!({ "secret": { "secretName": "s" } }), &[0o644])]
    #[case::an_item(json!({ "secret": { "secretName": "s", "items": [{ "key": "k", "path": "p", "mode": 0o400 }] } }), &[0o400])]
    #[case::another_key(json!({ "secret": { "secretName": "s", "items": [{ "key": "x", "path": "k" }] } }), &[])]
    #[case::projected(json!({ "projected": { "defaultMode": 0o440, "sources": [{ "secret": { "name": "s" } }] } }), &[0o440])]
    fn the_mode_of_a_mounted_key_is_found(
        #[case] mut volume: serde_json::Value,
        #[case] expected: &[u64],
    ) {
        volume["name"] = json!("v");
        let pod = json!({ "kind": "Pod", "spec": { "initContainers": [{ "volumeMounts": [{ "name": "v" }] }], "volumes": [volume] } });
        let pod = redis_conformance_manifest::Object::made(
            pod,
            redis_conformance_manifest::Place::default(),
        );
        let modes = mounted_modes(&Workload::of(&pod).expect("a pod"), "s", "k");
        assert_eq!(modes.iter().map(|(mode, _)| *mode).collect::<Vec<_>>(), expected);
    }

    #[rstest::rstest]
    #[case("cp a /c/r.conf", "redis-server /c/r.conf", Some("init"))]
    #[case("umask 077; cp a /c/r.conf", "redis-server /c/r.conf", Some("redis"))]
    #[case("umask 077; cp a /c/r.conf", "umask 077; redis-server /c/r.conf", None)]
    fn a_umask_is_advised_only_where_it_is_missing(
        #[case] init: &str,
        #[case] main: &str,
        #[case] expected: Option<&str>,
    ) {
        let containers = format!(
            "initContainers: [{{name: init, args: ['{init}']}}], containers: [{{name: redis, \
             args: ['{main}']}}]"
        );
        let pod =
            format!("{{apiVersion: v1, kind: Pod, metadata: {{name: a}}, spec: {{{containers}}}}}");
        let set = ManifestSet::parse(&pod, "a.yaml").expect("manifests");
        assert_eq!(
            writer_without_umask(&set.objects[0], "/c/r.conf").map(|(name, _)| name).as_deref(),
            expected
        );
    }
}
