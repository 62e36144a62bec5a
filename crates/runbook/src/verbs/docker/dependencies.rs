//! Follows `depends_on` to find the further services that a Compose command acts on, and the order
//! in which it starts and stops them.

use redis_conformance_manifest::Object;

/// Whether `service` names `other` in its `depends_on`.
pub(super) fn depends_on(service: &Object, other: &Object) -> bool {
    service
        .compose_lifecycle()
        .is_some_and(|lifecycle| lifecycle.depends_on.contains_key(other.written_name()))
}

/// Whether a restart of `service` also restarts `other`, because `other` depends on it with
/// `restart: true`.
pub(super) fn also_restarts(service: &Object, other: &Object) -> bool {
    let Some(lifecycle) = other.compose_lifecycle() else { return false };
    lifecycle.depends_on.get(service.written_name()).is_some_and(|dependency| dependency.restarts)
}

/// Appends to `services` each of the `candidates` that they pull in, directly or indirectly.
/// `pulls_in(service, candidate)` decides that for one pair.
pub(super) fn with_related_services(
    mut services: Vec<Object>,
    candidates: &[Object],
    pulls_in: fn(&Object, &Object) -> bool,
) -> Vec<Object> {
    loop {
        let next = candidates.iter().find(|candidate| {
            let is_new = services.iter().all(|service| service.key() != candidate.key());
            is_new && services.iter().any(|service| pulls_in(service, candidate))
        });
        match next {
            Some(candidate) => services.push(candidate.clone()),
            None => return services,
        }
    }
}

/// Splits the services into groups that start together. Each group comes after the groups that it
/// depends on. Services stop in the opposite order.
pub(super) fn startup_groups(mut services: Vec<Object>) -> Vec<Vec<Object>> {
    let mut groups = Vec::new();
    while !services.is_empty() {
        let (waiting, startable): (Vec<Object>, Vec<Object>) = services
            .iter()
            .cloned()
            .partition(|service| services.iter().any(|other| depends_on(service, other)));

        // This happens only with a dependency cycle, which Compose refuses.
        if startable.is_empty() {
            groups.push(waiting);
            break;
        }

        groups.push(startable);
        services = waiting;
    }
    groups
}
