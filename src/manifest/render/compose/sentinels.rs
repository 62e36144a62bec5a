//! Keeps a set from being tested if its Sentinels are left out. It would seem to have no failover.

use super::{Project, port::Port};
use crate::manifest::{
    ImageRef, Index, ManifestSet, Object, Roles,
    object::json::{list, map, text},
};
use serde_json::Value;

const SENTINEL_PORT: u16 = 26379;

impl Project {
    pub(super) fn require_sentinels(&self, set: &mut ManifestSet, roles: &Roles) {
        let known: Vec<&str> = roles
            .servers()
            .filter_map(|server| set.get(&server.id.workload))
            .map(Object::service_name)
            .collect();
        let mut others = map(&self.model, "/services")
            .iter()
            .filter(|(name, _)| !known.contains(&name.as_str()));
        let Some((name, service)) =
            others.find(|(name, service)| self.may_be_sentinel(name, service))
        else {
            return;
        };

        // Without any replica in sight, each Redis may be the master.
        let mut monitored = roles.sets(&Index::of(set));
        let is_replicated = |members: &Vec<usize>| {
            members.len() > 1 || members.iter().any(|member| roles.redis[*member].replicates)
        };
        if monitored.iter().any(is_replicated) {
            monitored.retain(is_replicated);
        }

        let place =
            self.place(name, if service["build"].is_null() { "image" } else { "build" }, "");
        let reason = format!(
            "its Sentinels were left out, because only the image of {name} shows how it starts: \
             name the server in `command`"
        );
        for member in monitored.into_iter().flatten() {
            let workload = &roles.redis[member].server.id.workload;
            if let Some(object) = set.objects.iter_mut().find(|object| object.key() == *workload) {
                object.set_obstacle(place.clone(), reason.clone());
            }
        }
    }

    /// For a service that is not known as a server.
    fn may_be_sentinel(&self, name: &str, service: &Value) -> bool {
        let image = ImageRef::parse(text(service, "/image"));
        let is_tool = image.family().is_some() && service["build"].is_null();
        let is_helper = [name, image.base()]
            .iter()
            .any(|name| name.contains("exporter") || name.contains("proxy"));
        if is_tool || is_helper {
            return false;
        }

        let mut ports = ["/ports", "/expose"]
            .into_iter()
            .flat_map(|field| list(service, field))
            .flat_map(Port::all);
        let build = self.redis_build(service);
        let is_named = ends_with_sentinel(name) || ends_with_sentinel(image.base());
        is_named
            || ports.any(|port| port.target == SENTINEL_PORT)
            || build.is_some_and(|build| build.starts_sentinel)
    }
}

/// `redis-sentinel-2` and `sentinel_a`, but not `sentinel-client`.
fn ends_with_sentinel(name: &str) -> bool {
    let last =
        name.rsplit(|letter: char| !letter.is_ascii_alphabetic()).find(|word| word.len() > 1);
    last.is_some_and(|word| word.eq_ignore_ascii_case("sentinel"))
}
