//! Finds what is a Redis, or may be one, and cannot run here, so that no report passes over it.

use super::{Index, ManifestSet, Object, Place, Roles, Workload, is_built_in, json};
use sha2::{Digest as _, Sha256};
use std::collections::HashSet;

/// Servers that speak the protocol of Redis and are configured differently.
const OTHER_SERVERS: [&str; 4] = ["dragonfly", "garnet", "kvrocks", "pikiwidb"];
/// Programs that listen on the port of Redis and hold no data.
const RELAYS: [&str; 9] = ["proxy", "envoy", "nginx", "socat", "tunnel", "predixy", "nutcracker", "traefik", "exporter"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Untested {
    /// `RedisFailover cache`.
    pub(crate) subject: String,
    pub(crate) place: Place,
    /// Why, and what to do.
    pub(crate) reason: String,
    /// Changes with what it is made from.
    pub(crate) fingerprint: String,
}

impl Untested {
    fn of(object: &Object, place: Place, reason: String) -> Self {
        let fingerprint = format!("{:x}", Sha256::digest(object.json["spec"].to_string()));
        Self { subject: format!("{} {}", object.kind(), object.name()), place, reason, fingerprint }
    }
}

/// The operators' resources without their workloads. The set must still have its owner references.
pub(super) fn of_operators(set: &ManifestSet) -> Vec<Untested> {
    let is_owned_by = |owner: &Object, object: &Object| {
        let owners = json::list(&object.json, "/metadata/ownerReferences");
        Workload::of(object).is_some() && owners.iter().any(|known| known["kind"] == owner.kind() && known["name"] == owner.name())
    };
    let resources =
        set.objects.iter().filter(|object| is_of_an_operator(object) && !set.objects.iter().any(|other| is_owned_by(object, other)));
    let resources = resources.map(|object| {
        let namespace = Some(object.namespace()).filter(|namespace| !namespace.is_empty()).unwrap_or("default");
        let export = format!("kubectl get statefulset,deployment,service,configmap,secret,pvc -n {namespace} -o yaml");
        let reason = format!("it is made by an operator, which does not run here; give the objects that the operator makes: {export}");
        Untested::of(object, object.place.clone(), reason)
    });
    resources.collect()
}

fn is_of_an_operator(object: &Object) -> bool {
    let (kind, group) = (object.kind().to_lowercase(), object.group().to_lowercase());
    let is_redis = ["redis", "valkey", "keydb", "dragonfly"].iter().any(|name| kind.contains(name) || group.contains(name));
    is_redis && !is_built_in(object.api_version()) && !["user", "backup", "restore", "acl"].iter().any(|word| kind.contains(word))
}

/// The containers that may be a Redis, and whose image is unknown.
pub(crate) fn unknown_servers(index: &Index<'_>, roles: &Roles) -> Vec<Untested> {
    let containers = index
        .all
        .workloads()
        .filter(|workload| workload.lasts() && !workload.object.is_of_compose())
        .flat_map(|workload| workload.containers());
    let suspects = containers.filter(|container| {
        let is_named = |names: &[&str]| names.iter().any(|name| container.image().base().contains(name));
        !container.init && !is_named(&RELAYS) && (container.ports().contains(&6379) || OTHER_SERVERS.contains(&container.image().base()))
    });
    let proxies = roles.proxies(index);
    // An application that only declares the port of its Redis is a client.
    let known = roles.servers().map(|server| &server.id).chain(proxies.iter().map(|proxy| &proxy.id));
    let known: HashSet<_> = known.chain(roles.clients.iter().map(|client| &client.id)).map(|id| &id.workload).collect();
    let untested = suspects.filter(|container| !known.contains(&container.workload.object.key())).map(|container| {
        let (object, image) = (container.workload.object, json::text(container.json, "/image"));
        let reason = format!("{image} may be a Redis server, but its image is unknown; if it is one, name the server in `command`");
        Untested::of(object, object.place_of(&format!("{}/image", container.pointer)), reason)
    });
    untested.collect()
}
