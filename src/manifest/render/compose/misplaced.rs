//! Finds the volume that a service mounts for its data while Redis writes elsewhere.

use super::{Project, service::POD, storage::MOUNTS, unset::Usage, written::File};
use crate::{
    base::{products, root::Root},
    manifest::{
        Edit, Object, Place,
        object::{
            json::{list, map, text},
            pointer,
        },
        redis::roles::{Redis, Volume},
    },
};
use serde_json::Value;
use std::path::Path;

/// The name of such a volume in the pod.
pub(crate) const MISPLACED_VOLUME: &str = "meant-for-data";
/// The settings that give a mount another purpose.
const FILE_SETTINGS: [&str; 7] = [
    "unixsocket",
    "logfile",
    "pidfile",
    "aclfile",
    "cluster-config-file",
    "tls-cert-file",
    "loadmodule",
];

fn words(name: &str) -> impl Iterator<Item = &str> {
    name.split(['-', '.', '_', '/'])
}

impl Project {
    /// Names that volume, for a Redis whose data directory the file does not mount.
    pub(super) fn mark_misplaced_volume(&self, deployment: &mut Object, redis: &Redis) {
        let name = deployment.service_name();
        let claim_at = |target: &Value| {
            let (mount_at, mount) =
                deployment.items_at(MOUNTS).find(|(_, mount)| mount["mountPath"] == *target)?;
            let is_its_claim = |volume: &Value| {
                volume["name"] == mount["name"] && volume["persistentVolumeClaim"].is_object()
            };
            deployment
                .items_at(&format!("{POD}/volumes"))
                .find(|(_, volume)| is_its_claim(volume))
                .map(|(at, _)| [mount_at, at])
        };
        let may_be_dir = |usage: &Usage| {
            ["command", "entrypoint"].contains(&&*usage.field)
                && usage.option().is_none_or(|option| option == "dir")
        };
        let is_known =
            redis.unknown_dir.is_none() && !self.unset_in(name).any(|(_, usage)| may_be_dir(usage));
        let mounts = list(&self.model["services"][name], "/volumes").iter().filter(|_| is_known);
        let found = mounts
            .filter(|mount| self.is_meant_for_data(name, mount, redis))
            .find_map(|mount| claim_at(&mount["target"]));
        for at in found.into_iter().flatten() {
            pointer::set(&mut deployment.json, &format!("{at}/name"), MISPLACED_VOLUME.into());
        }
    }

    /// A named volume is, unless something shows another purpose. A folder of the host must also
    /// look like a data directory.
    fn is_meant_for_data(&self, name: &str, mount: &Value, redis: &Redis) -> bool {
        let (service, source, target) =
            (&self.model["services"][name], text(mount, "/source"), text(mount, "/target"));
        let looks_like_data = words(target)
            .last()
            .is_some_and(|word| ["data", "db"].contains(&word) || products::is_redis(word));
        let is_for_others =
            |word: &str| Volume::OTHER_FILES.contains(&word) && words(name).all(|own| own != word);
        let mut files = FILE_SETTINGS
            .iter()
            .flat_map(|setting| redis.server.config.settings(setting))
            .flat_map(|setting| &setting.values);
        let is_used = files.any(|file| Path::new(&redis.data.dir).join(file).starts_with(target))
            || target
                .ends_with(redis.server.config.value("appenddirname").unwrap_or("appendonlydir"))
            || ["command", "entrypoint"]
                .iter()
                .any(|field| service[field].to_string().contains(&format!("{target}/")));
        let others = map(&self.model, "/services").iter().filter(|(other, _)| *other != name);
        let is_shared = || {
            others
                .flat_map(|(_, other)| list(other, "/volumes"))
                .any(|other| other["source"] == source)
        };
        mount["read_only"] != true
            && !is_used
            && !words(source).chain(words(target)).any(is_for_others)
            && (looks_like_data || mount["type"] == "volume" && !is_shared())
    }
}

impl Object {
    /// Where a Compose service mounts the volume for its data, if Redis writes elsewhere: the path
    /// in the container, and the line.
    pub(crate) fn misplaced_volume(&self) -> Option<(&str, Place)> {
        let (at, mount) =
            self.items_at(MOUNTS).find(|(_, mount)| mount["name"] == MISPLACED_VOLUME)?;
        Some((text(mount, "/mountPath"), self.place_of(&at)))
    }

    /// The edit that mounts it at this path instead.
    pub(super) fn move_misplaced_volume(&self, path: &str, root: &Root) -> Option<Edit> {
        let (old, place) = self.misplaced_volume()?;
        let (file, mounts) = (
            File::read(&place.file, root).ok()?,
            pointer::join("/services", self.service_name()) + "/volumes",
        );
        file.documents.iter().find_map(|document| {
            let (at, entry) =
                document.items_at(&mounts).find(|(at, _)| document.place_of(at) == place)?;
            let Some(short) = entry.as_str() else {
                return Some(Edit::set(document, &format!("{at}/target"), path));
            };
            let (source, options) = short.rsplit_once(&format!(":{old}"))?;
            Some(Edit::set(document, &at, format!("{source}:{path}{options}")))
        })
    }
}
