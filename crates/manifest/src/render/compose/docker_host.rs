//! Records how the Docker host treats a Redis: where its data goes without a mount, whether other
//! machines can reach its port, and whether it starts after a reboot.

use super::{
    Project, Remarks, data_volumes, port::ComposePort, security, service_mut, service_name, storage,
};
use crate::{
    ManifestSet, Object,
    object::json::{list, map, text},
    redis::roles::{Redis, Volume},
    roles::RedisListener,
};
use serde_json::Value;
use std::path::Path;

/// The fields of `deploy` that only Swarm uses.
const SWARM_FIELDS: [&str; 4] = ["placement", "update_config", "rollback_config", "endpoint_mode"];

impl Project {
    /// Applies what the image and the Docker host mean for one Redis, and adds remarks about it.
    pub(super) fn apply_host_behavior(&self, set: &mut ManifestSet, redis: &Redis) {
        let workload = &redis.server.id.workload;
        let Some(deployment) = set.objects.iter_mut().find(|object| object.key() == *workload)
        else {
            return;
        };
        let name = service_name(deployment).to_owned();

        self.mount_unlisted_data_dir(deployment, &name, redis, &mut set.remarks);
        data_volumes::copy_owner_from_image(deployment, redis);
        self.report_open_port(deployment, &name, redis.server.port, &mut set.remarks);
        self.report_missing_restart(deployment, &name, &mut set.remarks);
    }

    /// Adds a volume for a writable data directory that the Compose file does not mount. The volume
    /// stands for the one that the image declares there, or else for the container's own files.
    fn mount_unlisted_data_dir(
        &self,
        deployment: &mut Object,
        name: &str,
        redis: &Redis,
        remarks: &mut Remarks,
    ) {
        let service = &self.model["services"][name];
        let dir = &redis.data.dir;
        if redis.data.volume != Volume::Container
            || storage::is_in_memory(&self.model, service, dir)
        {
            return;
        }

        // Docker Compose keeps a volume that the image declares until `down`.
        let declares_volume = image_declares_data_dir(redis);
        let surely_has_volume = declares_volume == Some(true);
        let surely_lacks_volume = declares_volume == Some(false);

        // With `read_only: true` and no volume, Redis cannot write in Docker. A volume would hide
        // that.
        let is_read_only = security::is_read_only(service);
        if is_read_only && surely_lacks_volume {
            return;
        }

        self.mark_misplaced_volume(deployment, redis);
        let image_place = self.place(name, "image", "");
        data_volumes::mount_implicit_volume(deployment, dir, surely_has_volume, &image_place);

        // If the image is unknown, Redis can now write where Docker might not let it.
        if is_read_only && declares_volume.is_none() {
            self.record_ignored_field(deployment, "read_only", &Value::Null);
        }

        if !is_under_data(dir) {
            let message = format!(
                "{name} keeps its data in {dir}, in the container itself: `up --force-recreate` \
                 loses it as well"
            );
            remarks.push((self.place(name, "command", ""), message));
        }
    }

    /// Adds a remark for each way in which other machines can reach the port of a Redis.
    fn report_open_port(
        &self,
        deployment: &mut Object,
        name: &str,
        port: u16,
        remarks: &mut Remarks,
    ) {
        let owner = self.network_owner(name);
        for entry in self.ports_open_to_others(owner).filter(|entry| entry.target == port) {
            let place = self.place(owner, "ports", &port.to_string());
            let message = format!(
                "port {port} of {name} is open to every machine that reaches this host: write \
                 `127.0.0.1:{0}:{port}`, or remove it if only services of this file use it",
                entry.published
            );
            remarks.push((place.clone(), message));
            service_mut(deployment).network.published_redis_port = Some(place);
        }

        if text(&self.model["services"][owner], "/network_mode") == "host" {
            let message = format!(
                "port {port} of {name} is open to every machine that reaches this host, unless \
                 Redis has `bind 127.0.0.1`"
            );
            remarks.push((self.place(name, "network_mode", ""), message));
        }
    }

    fn report_missing_restart(&self, deployment: &mut Object, name: &str, remarks: &mut Remarks) {
        if self.starts_after_reboot(name, &self.model["services"][name]) {
            return;
        }

        let place = self.place(name, "restart", "");
        service_mut(deployment).missing_restart_policy = Some(place.clone());
        let message = format!(
            "after a reboot of the host {name} stays down until `docker compose up`: set \
             `restart: unless-stopped`"
        );
        remarks.push((place, message));
    }

    /// Records the first port of a Redis, Sentinel or proxy that other machines can reach.
    pub(super) fn mark_open_listener(&self, set: &mut ManifestSet, listener: &RedisListener) {
        let workload = &listener.id.workload;
        let Some(deployment) = set.objects.iter_mut().find(|object| object.key() == *workload)
        else {
            return;
        };

        let owner = self.network_owner(service_name(deployment)).to_owned();
        let open =
            self.ports_open_to_others(&owner).find(|port| listener.may_listen_on(port.target));
        if let Some(ComposePort { target, .. }) = open {
            let place = self.place(&owner, "ports", &target.to_string());
            service_mut(deployment).network.published_listeners.insert(target, place);
        }
    }

    /// Returns the ports that the service `name` publishes to other machines.
    fn ports_open_to_others(&self, name: &str) -> impl Iterator<Item = ComposePort> {
        let entries = list(&self.model["services"][name], "/ports");
        entries.iter().flat_map(ComposePort::parse_all).filter(|port| port.is_open)
    }

    /// Returns the service whose network and published ports the service `name` uses. That is the
    /// service itself, unless it has `network_mode: service:OTHER`.
    pub(super) fn network_owner<'n>(&'n self, name: &'n str) -> &'n str {
        let service_count = map(&self.model, "/services").len();
        let mut owner = name;
        // The limit ends the loop if the references form a cycle.
        for _ in 1..service_count {
            let mode = text(&self.model["services"][owner], "/network_mode");
            let Some(next) = mode.strip_prefix("service:") else { break };
            owner = next;
        }
        owner
    }

    /// Whether Docker starts a service again after a reboot of the host.
    pub(super) fn starts_after_reboot(&self, name: &str, service: &Value) -> bool {
        let condition = text(service, "/deploy/restart_policy/condition");
        let always_restarts = matches!(condition, "any" | "always")
            || matches!(text(service, "/restart"), "always" | "unless-stopped");
        if always_restarts {
            return true;
        }

        // Swarm restarts services by default.
        condition != "none" && self.is_for_swarm(&self.place(name, "", "").file)
    }

    /// Whether the name of a file, or a field that only Swarm uses, shows that
    /// `docker stack deploy` runs it.
    pub(super) fn is_for_swarm(&self, file: &Path) -> bool {
        let name = file.file_stem().unwrap_or_default().to_string_lossy();
        if name.contains("swarm") || name.starts_with("docker-stack") || name == "stack" {
            return true;
        }

        let has_overlay_network =
            map(&self.model, "/networks").values().any(|network| network["driver"] == "overlay");
        has_overlay_network || map(&self.model, "/services").values().any(has_swarm_field)
    }
}

/// Marks the port of a Redis as published, without changing any file. Returns `false` if it is
/// published already.
pub fn publish_port(deployment: &mut Object) -> bool {
    let place = deployment.place.clone();
    let published = &mut service_mut(deployment).network.published_redis_port;
    let was_closed = published.is_none();
    published.get_or_insert(place);
    was_closed
}

fn has_swarm_field(service: &Value) -> bool {
    SWARM_FIELDS.iter().any(|field| !service["deploy"][field].is_null())
}

/// Whether the image of a Redis declares a volume that covers its data directory. Returns `None` if
/// the name of the image does not show that.
fn image_declares_data_dir(redis: &Redis) -> Option<bool> {
    let image = &redis.server.id.image;
    if is_under_data(&redis.data.dir) {
        image.declares_data_volume()
    } else if image.is_official() {
        Some(false)
    } else {
        None
    }
}

fn is_under_data(dir: &str) -> bool {
    Path::new(dir).starts_with("/data")
}
