//! Marks a Redis of a Compose project as untestable if its Sentinels were left out when the project
//! was converted to Kubernetes objects.
//!
//! A Sentinel is left out if only its image shows how it starts. Without it, the Redis would
//! wrongly seem to have no failover. The mark is called an obstacle, and holds the reason.

use super::{
    Project,
    port::{ComposePort, port_entries},
    service_name,
};
use crate::{
    ManifestSet, ObjectIndex, Roles,
    object::json::{map, text},
};
use redis_conformance_base::image::ImageRef;
use serde_json::Value;

const SENTINEL_PORT: u16 = 26379;

impl Project {
    /// If a service looks like a Sentinel but was not recognized as one, sets an obstacle on each
    /// Redis that it may monitor.
    pub(super) fn mark_unrecognized_sentinels(&self, set: &mut ManifestSet, roles: &Roles) {
        let known_servers: Vec<&str> = roles
            .servers()
            .filter_map(|server| set.get(&server.id.workload))
            .map(service_name)
            .collect();
        let suspected_sentinel = map(&self.model, "/services")
            .iter()
            .filter(|(name, _)| !known_servers.contains(&name.as_str()))
            .find(|(name, service)| self.may_be_sentinel(name, service));
        let Some((name, service)) = suspected_sentinel else { return };

        let field = if service["build"].is_null() { "image" } else { "build" };
        let place = self.place(name, field, "");
        let reason = format!(
            "its Sentinels were left out, because only the image of {name} shows how it starts: \
             name the server in `command`"
        );
        for index in possibly_monitored(set, roles) {
            let workload = &roles.redis[index].server.id.workload;
            if let Some(object) = set.objects.iter_mut().find(|object| object.key() == *workload) {
                object.set_obstacle(place.clone(), reason.clone());
            }
        }
    }

    /// Whether a service that was not recognized as a server looks like a Sentinel.
    fn may_be_sentinel(&self, name: &str, service: &Value) -> bool {
        let image = ImageRef::parse(text(service, "/image"));
        // A known Redis image that does not start a server runs a tool.
        let is_tool = image.family().is_some() && service["build"].is_null();
        let is_helper = [name, image.base()]
            .iter()
            .any(|name| name.contains("exporter") || name.contains("proxy"));
        if is_tool || is_helper {
            return false;
        }

        let build = self.redis_build(service);
        let has_sentinel_name = ends_with_sentinel(name) || ends_with_sentinel(image.base());
        let has_sentinel_port = port_entries(service)
            .flat_map(ComposePort::parse_all)
            .any(|port| port.target == SENTINEL_PORT);
        has_sentinel_name || has_sentinel_port || build.is_some_and(|build| build.starts_sentinel)
    }
}

/// Returns the indices in `roles.redis` of the servers that an unknown Sentinel may monitor.
fn possibly_monitored(set: &ManifestSet, roles: &Roles) -> Vec<usize> {
    let mut groups = roles.replication_sets(&ObjectIndex::new(set));

    // If no group has a replica, each Redis may be the master.
    if groups.iter().any(|members| is_replicated(members, roles)) {
        groups.retain(|members| is_replicated(members, roles));
    }
    groups.concat()
}

fn is_replicated(members: &[usize], roles: &Roles) -> bool {
    members.len() > 1 || members.iter().any(|index| roles.redis[*index].replicates)
}

/// True for `redis-sentinel-2` and `sentinel_a`, but not for `sentinel-client`.
fn ends_with_sentinel(name: &str) -> bool {
    let last_word =
        name.rsplit(|letter: char| !letter.is_ascii_alphabetic()).find(|word| word.len() > 1);
    last_word.is_some_and(|word| word.eq_ignore_ascii_case("sentinel"))
}
