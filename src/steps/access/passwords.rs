//! Phrases about the password: who must give it, and who could read it.

use crate::{
    manifest::{ObjectKey, Place, Workload, json},
    steps::{Failure, Step, World, stage::Stage},
    traffic::{Answer, Endpoint, Secret},
};
use cucumber::{given, then};
use serde_json::json;
use std::sync::Arc;

/// What `openssl rand -base64` may give, and what a shell or a configuration file takes for its own.
const AWKWARD: &str = "p/w+d==&\"\\ $x'#";

/// What the document's `openssl rand -base64 32` may give.
const BASE64: &str = "q7/Zk+3vTn0x//8bRw+YdL5sJm2HcA9uEe1oGi4PfX0=";

impl Stage {
    /// The Secret and the key that hold the password.
    fn password_source(&self) -> Step<(ObjectKey, String)> {
        let (role, set) = (self.redis()?.role, self.set()?);
        let known = role.password.and_then(|password| password.value);
        let mut found = std::collections::BTreeSet::new();
        for given in self.passwords_in_pod(&role.server.id)?.into_iter().filter(|given| known.is_none() || given.value == known) {
            let Some(secret) = given.source.and_then(|(key, _)| set.get(&key)).filter(|source| source.kind() == "Secret") else { continue };
            // A mounted file may have another name than its key.
            let encoded = json::map(&secret.json, "/data")
                .iter()
                .filter_map(|(key, value)| Some((key.clone(), String::from_utf8(json::bytes(value)?).ok()?)));
            let entries = encoded.chain(json::texts(&secret.json, "/stringData"));
            found.extend(
                entries
                    .filter(|(_, value)| Some(value.trim()) == given.value.as_deref().map(str::trim))
                    .map(|(key, _)| (secret.key(), key)),
            );
        }
        if found.len() > 1 && known.is_none() {
            return Err(Failure::skipped(format!("the manifests do not show which of {} Secret keys is the password", found.len())));
        }
        found
            .pop_first()
            .ok_or_else(|| Failure::violated("the password comes from no Secret").pointing_to(self.place_of_setting(&["requirepass"])))
    }
}

/// The mode and the volume of each file in which a container of the pod sees this key of a Secret.
fn mounted_modes(workload: &Workload<'_>, secret: &str, key: &str) -> Vec<(u64, String)> {
    let mounts = workload.containers().flat_map(|container| container.items("volumeMounts"));
    let mut modes = Vec::new();
    for (pointer, volume) in mounts.filter_map(|(_, mount)| workload.volume(json::text(mount, "/name"))) {
        let default = volume["secret"]["defaultMode"].as_u64().or(volume["projected"]["defaultMode"].as_u64()).unwrap_or(0o644);
        let sources = json::list(volume, "/projected/sources").iter().chain([volume]).map(|source| &source["secret"]);
        for source in sources.filter(|source| source["secretName"] == secret || source["name"] == secret) {
            let items = json::list(source, "/items");
            let listed = items.iter().filter(|item| item["key"] == key).map(|item| item["mode"].as_u64().unwrap_or(default));
            modes.extend(listed.chain(items.is_empty().then_some(default)).map(|mode| (mode, pointer.clone())));
        }
    }
    modes
}

/// A container of the Redis pod must mount the password's Secret, with a mode that gives other users no access.
#[then("the password's Secret is mounted with a restricted mode")]
async fn the_secret_is_mounted(world: &mut World) -> Step {
    let ((secret, key), object) = (world.stage.password_source()?, world.stage.redis_object()?);
    let modes = Workload::of(&object).map(|workload| mounted_modes(&workload, &secret.name, &key)).unwrap_or_default();
    match modes.iter().find(|(mode, _)| mode & 0o007 != 0) {
        Some((mode, volume)) => Err(Failure::violated_at(
            object.place_of(volume),
            format!("{secret} is mounted with mode {mode:04o}: every user of the container can read it"),
        )),
        None if modes.is_empty() => Err(Failure::violated_at(object.place.clone(), format!("{secret} is not mounted as a file"))),
        None => Ok(()),
    }
}

/// Connects without a password and with a wrong one. Each Redis must refuse both.
#[then("every Redis refuses clients without the password")]
async fn every_redis_refuses(world: &mut World) -> Step {
    world.password_is_required().await
}

impl World {
    pub(in crate::steps) async fn password_is_required(&mut self) -> Step {
        let client = self.client().await?;
        for member in self.everybody().await?.every_redis().await? {
            for (given, password, refusal) in
                [("without a password", None, "NOAUTH"), ("with a wrong password", Some("of nobody"), "WRONGPASS")]
            {
                let stranger = Endpoint { username: None, password: password.map(Secret::from), ..member.endpoint.clone() };
                for command in [["GET", "any"].as_slice(), &["CONFIG", "GET", "requirepass"]] {
                    match client.command(&stranger, command).await?.answer {
                        Answer::Refused(reason) if reason.contains(refusal) => {}
                        Answer::Unknown(reason) => return Err(Failure::broken(format!("{} does not answer: {reason}", member.name))),
                        Answer::Value(_) | Answer::Refused(_) => {
                            let failure = Failure::violated(format!("{} answers {} {given}", member.name, command[0]));
                            return Err(failure.pointing_to(self.stage.place_of_setting(&["requirepass"])));
                        }
                    }
                }
            }
        }
        Ok(())
    }
}

/// The password must be a Secret that is mounted as a private file, and no readable copy of it may exist in the container.
#[then("the password lies in a file that others cannot read")]
async fn the_password_lies_in_a_file(world: &mut World) -> Step {
    let (redis, container) = (world.stage.redis()?, world.stage.redis_container().await?);
    let source = redis.role.password.as_ref().and_then(|password| password.source.clone());
    let Some((secret, key)) = source else {
        return Err(Failure::violated("the password comes from no Secret").pointing_to(world.stage.place_of_setting(&["requirepass"])));
    };
    let object = world.stage.redis_object()?;
    let volumes = json::list(&object.json, &format!("{}/spec/volumes", redis.template));
    let at = volumes.iter().position(|volume| volume["secret"]["secretName"] == secret.name.as_str());
    let Some((at, volume)) = at.and_then(|at| Some((at, volumes.get(at)?))) else {
        return Err(Failure::violated(format!("{secret} is mounted as no file")).pointing_to(Some(object.place.clone())));
    };
    let place: Place = object.place_of(&format!("{}/spec/volumes/{at}/secret/defaultMode", redis.template));
    let mounts = json::list(&object.json, &format!("{}/volumeMounts", redis.container_pointer()));
    let mount = mounts.iter().find(|mount| mount["name"] == volume["name"]).and_then(|mount| mount["mountPath"].as_str());
    let mount = mount.ok_or_else(|| Failure::violated_at(place.clone(), format!("Redis does not mount {secret}")))?;
    let file = format!("{mount}/{key}");
    let mode = world.stage.ask(&container, &["stat", "-L", "-c", "%a", &file]).await?;
    if !mode.ends_with('0') {
        return Err(Failure::violated_at(place, format!("{file} has mode {mode}: every user of the container can read it")));
    }
    // What a start script writes of it must be as close.
    let folders: Vec<&str> = mounts.iter().filter_map(|mount| mount["mountPath"].as_str()).collect();
    let script = format!("find -L {} /tmp -type f -perm -004 -exec grep -lF -f {file} {{}} + 2>/dev/null || true", folders.join(" "));
    let copies = world.stage.ask(&container, &["sh", "-c", &script]).await?;
    if !copies.is_empty() {
        return Err(Failure::violated(format!("the password is also in {}, which everybody can read", copies.replace('\n', ", "))));
    }
    world.stage.note(format!("{file} has mode {mode}"));
    Ok(())
}

/// Puts a password with quotes, spaces and `$` into the Secret of the manifests, applies them and waits until Redis is ready.
#[given("Redis runs with a password full of special characters")]
async fn runs_with_an_awkward_password(world: &mut World) -> Step {
    runs_with_the_password(world, AWKWARD).await
}

/// Puts a password with `/`, `+` and `=` into the Secret of the manifests, applies them and waits until Redis is ready.
#[given("Redis runs with a base64 password")]
async fn runs_with_a_base64_password(world: &mut World) -> Step {
    runs_with_the_password(world, BASE64).await
}

async fn runs_with_the_password(world: &mut World, password: &str) -> Step {
    let mut set = world.stage.take_set(".").await?.as_ref().clone();
    let (key, name) = world.stage.password_source()?;
    let secret = set.objects.iter_mut().find(|object| object.key() == key);
    let secret = secret.ok_or_else(|| Failure::broken(format!("{key} is not in its set")))?;
    if let Some(data) = secret.json["data"].as_object_mut() {
        data.shift_remove(&name);
    }
    secret.json["stringData"][&name] = json!(password);
    world.stage.evidence().secret(password);
    world.stage.keep_set(Arc::new(set.clone()));
    world.stage.apply(&set.objects).await?;
    world.redis_becomes_ready(None).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::the_default(json!({ "secret": { "secretName": "s" } }), &[0o644])]
    #[case::an_item(json!({ "secret": { "secretName": "s", "items": [{ "key": "k", "path": "p", "mode": 0o400 }] } }), &[0o400])]
    #[case::another_key(json!({ "secret": { "secretName": "s", "items": [{ "key": "x", "path": "k" }] } }), &[])]
    #[case::projected(json!({ "projected": { "defaultMode": 0o440, "sources": [{ "secret": { "name": "s" } }] } }), &[0o440])]
    fn the_mode_of_a_mounted_key_is_found(#[case] mut volume: serde_json::Value, #[case] expected: &[u64]) {
        volume["name"] = json!("v");
        let pod = json!({ "kind": "Pod", "spec": { "initContainers": [{ "volumeMounts": [{ "name": "v" }] }], "volumes": [volume] } });
        let pod = crate::manifest::Object::made(pod, Place::default());
        let modes = mounted_modes(&Workload::of(&pod).expect("a pod"), "s", "k");
        assert_eq!(modes.iter().map(|(mode, _)| *mode).collect::<Vec<_>>(), expected);
    }
}
