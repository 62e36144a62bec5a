//! A container that may use Redis: its settings, and where it may have further ones.

use crate::manifest::{
    Container, Index,
    object::json,
    redis::roles::clients::settings::{self, Setting},
};

/// The images of servers that take no address of a Redis from their variables.
const NO_CLIENTS: &str = "adminer caddy cassandra certbot clickhouse-server cloudflared couchdb \
                          elasticsearch haproxy httpd influxdb kafka kibana mailhog mailpit \
                          mariadb meilisearch memcached minio mongo mongodb mysql nats neo4j \
                          nginx opensearch pgadmin4 pgbouncer pgvector phpmyadmin postgis \
                          postgres postgresql prometheus qdrant rabbitmq timescaledb traefik \
                          typesense watchtower zookeeper";

/// What shows that a container uses Redis, besides the variables of an env file. The weakest comes
/// first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Evidence {
    Nothing,
    /// It is a worker, or has another setting for Redis.
    Likely,
    /// It depends on Redis.
    Written,
}

/// A setting that a container gets with all others of an env file, ConfigMap or Secret.
#[derive(Clone, Debug)]
pub(super) struct Bundled {
    pub(super) bundles: Vec<String>,
    /// Its Dockerfile, or its image without the tag.
    pub(super) program: String,
    pub(super) evidence: Evidence,
}

pub(super) struct Client<'c> {
    pub(super) container: &'c Container<'c>,
    pub(super) settings: Vec<Setting>,
    pub(super) has_hidden_settings: bool,
}

impl<'c> Client<'c> {
    pub(super) fn of(set: &Index<'_>, container: &'c Container<'c>) -> Self {
        let mut settings = settings::of(set, container);
        if settings.iter().any(Setting::is_bundled) {
            let image = container.image();
            let is_no_client = !container.workload.object.is_built()
                && NO_CLIENTS.split(' ').any(|name| name == image.base());
            settings.retain(|setting| !is_no_client || !setting.is_bundled());
        }
        Self { container, settings, has_hidden_settings: has_hidden_settings(set, container) }
    }

    /// Whether it is built from the project's code or mounts files. Either may add to an address.
    pub(super) fn has_own_files(&self) -> bool {
        self.container.workload.object.is_built()
            || volumes(self.container).any(|volume| {
                ["configMap", "secret", "projected", "hostPath"]
                    .iter()
                    .any(|kind| volume.get(kind).is_some())
                    || json::text(volume, "/persistentVolumeClaim/claimName").starts_with("folder-")
            })
    }

    /// Whether a setting of any name may give it this port.
    pub(super) fn may_know_port(&self, port: u16) -> bool {
        let port = port.to_string();
        let may_be_it = |setting: &Setting| {
            setting
                .known()
                .map_or_else(|| setting.has_word(&["port"]), |value| value.trim() == port)
        };
        self.has_hidden_settings || self.settings.iter().any(may_be_it)
    }
}

fn volumes<'c>(container: &'c Container<'c>) -> impl Iterator<Item = &'c serde_json::Value> {
    container
        .items("volumeMounts")
        .filter_map(|(_, mount)| Some(container.workload.volume(json::text(mount, "/name"))?.1))
}

/// Whether a container gets variables or secret files that no file holds.
pub(super) fn has_hidden_settings(set: &Index<'_>, container: &Container<'_>) -> bool {
    let object = container.workload.object;
    let is_missing =
        |kind, name: &str| !name.is_empty() && set.named(kind, object.namespace(), name).is_none();
    let annotations =
        json::map(&object.json, &format!("{}/metadata/annotations", container.workload.template));
    container.items("envFrom").any(|(_, from)| {
        is_missing("Secret", json::text(from, "/secretRef/name"))
            || is_missing("ConfigMap", json::text(from, "/configMapRef/name"))
    }) || volumes(container).any(|volume| {
        is_missing("Secret", json::text(volume, "/secret/secretName"))
            || volume.get("csi").is_some()
    }) || annotations.keys().any(|name| name.contains("vault"))
        || object.lacks_env_file()
}
