//! Describes a container that may be a client of Redis: its settings, and whether it may have
//! further settings that the manifests do not show.
//!
//! A setting is an environment variable, an argument or a line of a mounted file.

use crate::{
    Container, ObjectIndex,
    compose::ComposeService,
    object::json,
    redis::roles::clients::{settings, settings::ContainerSetting},
};
use serde_json::Value;

/// The images of servers that never read the address of a Redis from their variables.
const NON_CLIENT_IMAGES: &str = "adminer caddy cassandra certbot clickhouse-server cloudflared \
    couchdb elasticsearch haproxy httpd influxdb kafka kibana mailhog mailpit mariadb meilisearch \
    memcached minio mongo mongodb mysql nats neo4j nginx opensearch pgadmin4 pgbouncer pgvector \
    phpmyadmin postgis postgres postgresql prometheus qdrant rabbitmq timescaledb traefik \
    typesense watchtower zookeeper";

/// How strongly the manifests show that a container uses Redis, not counting the variables of an
/// env file. The weakest variant comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ClientEvidence {
    Nothing,
    /// The container is a worker, or has another setting for Redis.
    Likely,
    /// The container's Compose service depends on Redis.
    Written,
}

/// The context of a setting that a container gets as part of a bundle. A bundle is an env file,
/// ConfigMap or Secret from which the container takes all variables, needed or not.
#[derive(Clone, Debug)]
pub(super) struct BundledSetting {
    /// The bundles that hold the setting.
    pub(super) bundles: Vec<String>,
    /// Identifies the container's program: its Dockerfile, or else its image without the tag.
    pub(super) program: String,
    pub(super) evidence: ClientEvidence,
}

/// A container, with the settings in which it may have the address of a Redis.
pub(super) struct ClientContainer<'c> {
    pub(super) container: &'c Container<'c>,
    pub(super) settings: Vec<ContainerSetting>,
    /// The result of [`has_hidden_settings`].
    pub(super) has_hidden_settings: bool,
}

impl<'c> ClientContainer<'c> {
    pub(super) fn new(objects: &ObjectIndex<'_>, container: &'c Container<'c>) -> Self {
        let mut settings = settings::for_container(objects, container);
        if settings.iter().any(ContainerSetting::is_bundled) && has_non_client_image(container) {
            settings.retain(|setting| !setting.is_bundled());
        }

        Self { container, settings, has_hidden_settings: has_hidden_settings(objects, container) }
    }

    /// Whether the container is built from the project's code or mounts files. Either may supply
    /// the parts that an address lacks.
    pub(super) fn has_own_files(&self) -> bool {
        self.container.workload.object.compose().is_some_and(ComposeService::is_built)
            || mounted_volumes(self.container).any(has_project_files)
    }

    /// Whether any setting, whatever its name, may give the container this port.
    pub(super) fn may_know_port(&self, port: u16) -> bool {
        let port = port.to_string();
        self.has_hidden_settings
            || self.settings.iter().any(|setting| may_hold_port(setting, &port))
    }
}

fn has_non_client_image(container: &Container<'_>) -> bool {
    let image = container.image();
    !container.workload.object.compose().is_some_and(ComposeService::is_built)
        && NON_CLIENT_IMAGES.split(' ').any(|name| name == image.base())
}

fn may_hold_port(setting: &ContainerSetting, port: &str) -> bool {
    match setting.known_value() {
        Some(value) => value.trim() == port,
        None => setting.has_word(&["port"]),
    }
}

fn mounted_volumes<'c>(container: &'c Container<'c>) -> impl Iterator<Item = &'c Value> {
    container
        .items("volumeMounts")
        .filter_map(|(_, mount)| container.workload.volume(json::text(mount, "/name")))
        .map(|(_, volume)| volume)
}

/// Whether a volume brings files with it, and does not start empty.
fn has_project_files(volume: &Value) -> bool {
    let kinds_with_files = ["configMap", "secret", "projected", "hostPath"];
    let claim = json::text(volume, "/persistentVolumeClaim/claimName");
    // A folder that a Compose service mounts from its project becomes a claim named `folder-...`.
    kinds_with_files.iter().any(|kind| volume.get(kind).is_some()) || claim.starts_with("folder-")
}

/// Whether a container gets variables or secret files whose content is not in the manifests.
pub(super) fn has_hidden_settings(set: &ObjectIndex<'_>, container: &Container<'_>) -> bool {
    let object = container.workload.object;
    let is_missing =
        |kind, name: &str| !name.is_empty() && set.named(kind, object.namespace(), name).is_none();

    for (_, source) in container.items("envFrom") {
        let secret = json::text(source, "/secretRef/name");
        let config_map = json::text(source, "/configMapRef/name");
        if is_missing("Secret", secret) || is_missing("ConfigMap", config_map) {
            return true;
        }
    }

    for volume in mounted_volumes(container) {
        let secret = json::text(volume, "/secret/secretName");
        if is_missing("Secret", secret) || volume.get("csi").is_some() {
            return true;
        }
    }

    let pointer = format!("{}/metadata/annotations", container.workload.template);
    let uses_vault = json::map(&object.json, &pointer).keys().any(|name| name.contains("vault"));
    uses_vault || object.compose().is_some_and(|it| it.variables.missing_env_file.is_some())
}
