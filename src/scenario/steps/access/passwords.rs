//! Steps about the password: who must give it, and who could read it.

use crate::{
    base::redact::{
        names::{Kind, mentions},
        placeholder::is_placeholder,
    },
    manifest::{Index, ManifestSet, Object, ObjectKey, Place, Workload, applications::Usage, json},
    plan::spec::declare,
    rules::Facts,
    scenario::steps::{
        Failure, Premise, Step, World, caveat, stage::Stage, world::runtime::Instance,
    },
    survival::login::stranger::{Admission, Stranger, Users, WRONG_PASSWORD},
};
use cucumber::{given, then};
use serde_json::{Value, json};

/// What `openssl rand -base64` may give, and what a shell or a configuration file takes for its
/// own.
const AWKWARD: &str = "p/w+d==&\"\\ $x'#";

/// What the document's `openssl rand -base64 32` may give.
const BASE64: &str = "q7/Zk+3vTn0x//8bRw+YdL5sJm2HcA9uEe1oGi4PfX0=";

/// The password in the manifests.
struct Source {
    secret: ObjectKey,
    key: String,
    pointer: String,
    value: String,
}

impl Stage {
    /// The entry of a Secret that the Redis pod reads as a variable or a file, and that holds the
    /// password.
    fn password_source(&self) -> Step<Source> {
        let (role, set) = (self.redis()?.role, self.set()?);
        let mut found = Vec::new();
        for given in self.passwords_in_pod(&role.server.id)? {
            let Some(secret) = given
                .source
                .and_then(|(key, _)| set.get(&key))
                .filter(|source| source.kind() == "Secret")
            else {
                continue;
            };
            // A mounted file may have another name than its key.
            let own = secret.entries().into_iter().filter(|(_, (value, _))| {
                Some(value.trim()) == given.value.as_deref().map(str::trim)
            });
            found.extend(own.map(|(key, (value, pointer))| Source {
                secret: secret.key(),
                key,
                pointer,
                value: value.trim().to_owned(),
            }));
        }
        // Before Redis runs, `requirepass` may be a placeholder that a script replaces.
        let known = role.password.and_then(|password| password.value);
        if let Some(known) = known.filter(|known| {
            self.applied().is_ok() || found.iter().any(|source| source.value == known.trim())
        }) {
            found.retain(|source| source.value == known.trim());
        }
        // The others may be a user's name, a certificate, the Sentinels' password, or a file that
        // quotes the password.
        let rank = |source: &Source| {
            (
                !mentions(&source.key, &[Kind::Password]),
                source.key.to_lowercase().contains("sentinel"),
            )
        };
        found.sort_by_key(|source| (rank(source), source.value.len()));
        if found
            .iter()
            .any(|other| rank(other) == rank(&found[0]) && !other.value.contains(&found[0].value))
        {
            return Err(Failure::skipped(format!(
                "the manifests do not show which of {} Secret keys is the password",
                found.len()
            )));
        }
        let missing = || {
            Failure::violated("the password comes from no Secret")
                .pointing_to(self.place_of_setting(&["requirepass"]))
                .fixed_by("Take the password from a Secret.")
        };
        found.into_iter().next().ok_or_else(missing)
    }

    /// The Redis pod must mount the password, and other users must not be able to read that file.
    fn password_is_mounted_privately(&self) -> Step {
        let (Source { secret, key, .. }, object) = (self.password_source()?, self.redis_object()?);
        let modes = Workload::of(&object)
            .map(|workload| mounted_modes(&workload, &secret.name, &key))
            .unwrap_or_default();
        if modes.is_empty() {
            let change = "Mount the Secret as a volume with `defaultMode: 0400`, for a pod with \
                          an `fsGroup`.";
            return Err(Failure::violated_at(
                object.place.clone(),
                format!("{secret} is not mounted as a file"),
            )
            .fixed_by(change));
        }
        let readable = |(mode, volume): &(u64, String)| {
            let seen = format!(
                "{secret} is mounted with mode {mode:04o}: every user of the container can read it"
            );
            Failure::violated_at(object.place_of(&format!("{volume}/secret/defaultMode")), seen)
                .titled(&format!(
                    "the password file has mode {mode:04o}, so every user can read it"
                ))
                .fixed_by("Give its files the mode 0400.")
        };
        Failure::all(modes.iter().filter(|(mode, _)| mode & 0o007 != 0).map(readable))
    }
}

/// The mode and the volume of each file in which a container of the pod sees this key of a Secret.
fn mounted_modes(workload: &Workload<'_>, secret: &str, key: &str) -> Vec<(u64, String)> {
    let mounts = workload.containers().flat_map(|container| container.items("volumeMounts"));
    let mut modes = Vec::new();
    for (pointer, volume) in
        mounts.filter_map(|(_, mount)| workload.volume(json::text(mount, "/name")))
    {
        let default = volume["secret"]["defaultMode"]
            .as_u64()
            .or(volume["projected"]["defaultMode"].as_u64())
            .unwrap_or(0o644);
        let sources = json::list(volume, "/projected/sources")
            .iter()
            .chain([volume])
            .map(|source| &source["secret"]);
        for source in
            sources.filter(|source| source["secretName"] == secret || source["name"] == secret)
        {
            let items = json::list(source, "/items");
            let listed = items
                .iter()
                .filter(|item| item["key"] == key)
                .map(|item| item["mode"].as_u64().unwrap_or(default));
            modes.extend(
                listed
                    .chain(items.is_empty().then_some(default))
                    .map(|mode| (mode, pointer.clone())),
            );
        }
    }
    modes
}

/// A container of the Redis pod must mount the password's Secret, with a mode that gives other
/// users no access. Fix: Mount the Secret as a volume with `defaultMode: 0400`, and give the pod an
/// `fsGroup`.
#[then("the password's Secret is mounted with a restricted mode")]
async fn the_secret_is_mounted(world: &mut World) -> Step {
    world.asks_one_workload()?;
    world.stage.password_is_mounted_privately()
}

/// The password in the manifests must not be a text such as `change me`, `placeholder`, `todo` or
/// `<password>`, however it is spelt. Fix: Generate a password, and keep its Secret out of the
/// repository.
#[then("the password is not a placeholder")]
async fn the_password_is_no_placeholder(world: &mut World) -> Step {
    let Source { secret, pointer, value, .. } = world.stage.password_source()?;
    let written = world.stage.written()?;
    world.premise(Premise::AtLeastOne("password in the manifests"), written.get(&secret).is_some());
    match written.get(&secret).filter(|_| is_placeholder(&value)) {
        Some(object) => Err(Failure::violated_at(
            object.place_of(&pointer),
            format!("{secret} holds a placeholder; generate a password"),
        )),
        None => Ok(()),
    }
}

/// Connects without a password and with a wrong one, also as each ACL user with `nopass`. Each
/// Redis must refuse them all. Fix without a password, without ACL users: Give the clients a
/// password from a Secret. Then set `requirepass` to it. Fix without a password, without ACL users,
/// with replicas: Set `masterauth` to it too. Fix with ACL users: Give every client a password.
/// Then give the ACL user `default` one, without `nopass`.
#[then("every Redis refuses clients without the password")]
async fn every_redis_refuses(world: &mut World) -> Step {
    world.password_is_required().await?;

    let mut failures = Vec::new();
    for member in world.every_redis().await? {
        failures.extend(try_named_users(world, &member).await?);
    }
    Failure::all(failures)
}

/// A user that gets in and may not use keys, as one for probes, is only named beside the tick.
async fn try_named_users(world: &mut World, member: &Instance) -> Step<Vec<Failure>> {
    let client = world.client().await?;
    let users = Users::of(&client, &member.endpoint, &member.server.config).await?;
    if let Some(reason) = &users.silence {
        return Err(no_answer(member, reason));
    }
    if !users.are_listed && member.server.config.setting("aclfile").is_some() {
        world.not_asked(
            "the users of the ACL file".into(),
            "were not tried, because Redis does not answer ACL LIST",
        );
    }

    let mut failures = Vec::new();
    for stranger in &users.strangers {
        let Some(user) = &stranger.user else { continue };
        match stranger.try_keys(&client, &member.endpoint).await? {
            Admission::Refused => {}
            Admission::Restricted => {
                caveat::add(
                    world,
                    format!("except for the ACL user {user}"),
                    format!("{user} needs no password, and may not use keys"),
                );
            }
            Admission::UsesKeys => {
                let failure = Failure::violated(format!(
                    "{} lets the ACL user {user} in with any password",
                    member.name
                ));
                let change = format!(
                    "Give the clients of the ACL user {user} a password. Then replace its \
                     `nopass` by that password."
                );
                failures.push(
                    failure
                        .pointing_to(world.stage.place_of_setting(&["aclfile", "user"]))
                        .fixed_by(change),
                );
            }
            Admission::Unknown(reason) => return Err(no_answer(member, &reason)),
        }
    }
    Ok(failures)
}

fn no_answer(member: &Instance, reason: &str) -> Failure {
    Failure::broken(format!("{} does not answer: {reason}", member.name))
}

impl World {
    /// Fails if the user `default` gets in without its password.
    pub(in crate::scenario::steps) async fn password_is_required(&mut self) -> Step {
        let client = self.client().await?;
        let mut failures = Vec::new();
        for member in self.every_redis().await? {
            for (given, password) in
                [("without a password", None), ("with a wrong password", Some(WRONG_PASSWORD))]
            {
                let seen = match Stranger::default()
                    .try_keys_with(&client, &member.endpoint, password)
                    .await?
                {
                    Admission::Refused => continue,
                    Admission::Unknown(reason) => return Err(no_answer(&member, &reason)),
                    Admission::Restricted => "lets a client in",
                    Admission::UsesKeys => "answers GET",
                };
                let failure = Failure::violated(format!("{} {seen} {given}", member.name));
                failures.push(failure.pointing_to(self.stage.place_of_setting(&[
                    "aclfile",
                    "user",
                    "requirepass",
                ])));
                break;
            }
        }
        Failure::all(failures)
    }
}

/// The password must be a Secret that is mounted as a private file, and no readable copy of it may
/// exist in the container.
#[then("the password is in a file that other users cannot read")]
async fn the_password_is_in_a_file(world: &mut World) -> Step {
    world.asks_one_workload()?;
    world.stage.password_is_mounted_privately()?;
    let (redis, object, container) =
        (world.stage.redis()?, world.stage.redis_object()?, world.stage.redis_container().await?);
    let mounts = json::list(&object.json, &format!("{}/volumeMounts", redis.container_pointer()));
    let folders = mounts.iter().map(|mount| json::text(mount, "/mountPath")).chain(["/tmp"]);
    // The password goes by standard input, so that no process list shows it.
    let script = "read -r password; find -L \"$@\" -type f -perm -004 | while read -r file; do \
                  printf '%s\\n' \"$password\" | grep -lF -f - \"$file\"; done; echo searched";
    let command: Vec<&str> = ["sh", "-c", script, "sh"].into_iter().chain(folders).collect();
    let password = world.stage.password_source()?.value + "\n";
    let output =
        world.stage.target().await?.exec(&container, &command, password.as_bytes()).await?;
    match String::from_utf8_lossy(&output.stdout).lines().collect::<Vec<_>>()[..] {
        [] => Err(Failure::broken(format!(
            "cannot search {container}: {}",
            String::from_utf8_lossy(&output.stderr)
        ))),
        [_] => Ok(()),
        [ref copies @ .., _] => {
            let seen = format!(
                "the password is also in {}, which every user of the container can read",
                copies.join(", ")
            );
            let failure = Failure::violated(seen)
                .titled("a copy of the password is in a file that every user can read");
            Err(match writer_without_umask(&object, copies[0]) {
                Some((name, place)) => failure.pointing_to(Some(place)).fixed_by(format!(
                    "Let the user of Redis own the file. Then run `umask 077` first in container \
                     {name}: each container has its own umask."
                )),
                None => failure.pointing_to(world.stage.place_in_config_maps(copies[0])).fixed_by(
                    format!(
                        "Let the user of Redis own {}, with the mode 600, in each script that \
                         writes it.",
                        copies.join(" and ")
                    ),
                ),
            })
        }
    }
}

/// The name and the command of the first container that names a file and sets no umask.
fn writer_without_umask(workload: &Object, file: &str) -> Option<(String, Place)> {
    let pod = Workload::of(workload)?.pod_spec();
    for list in ["initContainers", "containers"] {
        for (pointer, container) in workload.items_at(&format!("{pod}/{list}")) {
            let has = |field: &str, text: &str| container[field].to_string().contains(text);
            let sets_umask = has("command", "umask") || has("args", "umask");
            if let Some(field) =
                ["command", "args"].into_iter().find(|field| has(field, file) && !sets_umask)
            {
                return Some((
                    json::text(container, "/name").to_owned(),
                    workload.place_of(&format!("{pointer}/{field}")),
                ));
            }
        }
    }
    None
}

declare!(runs_with_an_awkward_password: StartsRedis);
/// Puts a password with quotes, spaces and `$` into the Secret of the manifests, applies them and
/// waits until Redis is ready.
#[given("Redis runs with a password full of special characters")]
async fn runs_with_an_awkward_password(world: &mut World) -> Step {
    runs_with_the_password(world, AWKWARD).await
}

declare!(runs_with_a_base64_password: StartsRedis);
/// Puts a password with `/`, `+` and `=` into the Secret of the manifests, applies them and waits
/// until Redis is ready.
#[given("Redis runs with a base64 password")]
async fn runs_with_a_base64_password(world: &mut World) -> Step {
    runs_with_the_password(world, BASE64).await
}

/// Replaces the password in every Secret. A configuration file, or the exporter's file of
/// passwords, has it in quotes.
fn replace_password(set: &mut ManifestSet, old: &str, new: &str) {
    for secret in set.objects.iter_mut().filter(|object| object.kind() == "Secret") {
        for (key, (value, _)) in secret.entries() {
            let replaced = if value.trim() == old {
                new.to_owned()
            } else {
                value.replace(&json!(old).to_string(), &json!(new).to_string())
            };
            if replaced != value {
                secret.json["stringData"][&key] = json!(replaced);
                secret
                    .json
                    .get_mut("data")
                    .and_then(Value::as_object_mut)
                    .map(|data| data.shift_remove(&key));
            }
        }
    }
}

async fn runs_with_the_password(world: &mut World, password: &str) -> Step {
    world.stage.evidence().secret(password);
    world
        .stage
        .apply_changed(".", |stage, set| {
            stage.password_source().map(|old| replace_password(set, &old.value, password))
        })
        .await?;
    let (set, roles, redis) = (world.stage.set()?, world.stage.roles()?, world.stage.redis()?.role);
    let index = Index::of(&set);
    let usage = Usage::default();
    let facts = Facts::new(&index, &roles, &redis, &usage);
    let is_special = |rest: &str| {
        rest.starts_with(|delimiter: char| {
            delimiter.is_ascii_punctuation()
                && (password.contains(delimiter) || password.contains('&'))
        })
    };
    let substitutes = |line: &str| {
        line.contains("sed ")
            && mentions(line, &[Kind::Password])
            && line.split("\"s").skip(1).any(is_special)
    };
    let sed =
        roles.servers().flat_map(|server| facts.lines(server)).find(|(line, _)| substitutes(line));
    match (world.redis_becomes_ready(None).await, sed) {
        (Err(failure), Some((_, place))) if failure.is_violation() => Err(Failure::violated_at(
            place,
            format!("{failure}; sed takes characters of the password for its own syntax"),
        )
        .titled("sed breaks a password with special characters")
        .fixed_by(
            "Append the password to the config file with `printf`, in quotes, and not with `sed`.",
        )),
        (ready, _) => ready,
    }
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
        let pod = crate::manifest::Object::made(pod, crate::manifest::Place::default());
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
