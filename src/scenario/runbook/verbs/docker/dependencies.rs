//! `depends_on`: which further services a command of Compose acts on, and in which order.

use crate::manifest::Object;

/// Whether the service names the other one in `depends_on`.
pub(super) fn needs(service: &Object, other: &Object) -> bool {
    service.life().is_some_and(|life| life.depends_on.contains_key(other.written_name()))
}

/// The same with `restart: true`.
pub(super) fn restarts_with(service: &Object, other: &Object) -> bool {
    service.life().is_some_and(|life| {
        life.depends_on.get(other.written_name()).is_some_and(|dependency| dependency.restarts)
    })
}

/// The chosen services, and each of `all` that one of them brings along, directly or not.
pub(super) fn extended(
    mut chosen: Vec<Object>,
    all: &[Object],
    brings: fn(&Object, &Object) -> bool,
) -> Vec<Object> {
    loop {
        let is_new = |other: &&Object| chosen.iter().all(|service| service.key() != other.key());
        match all
            .iter()
            .filter(is_new)
            .find(|other| chosen.iter().any(|service| brings(service, other)))
        {
            Some(other) => chosen.push(other.clone()),
            None => return chosen,
        }
    }
}

/// Groups of services that start together, each after those that it depends on. They stop in the
/// opposite order.
pub(super) fn in_order(mut services: Vec<Object>) -> Vec<Vec<Object>> {
    let mut groups = Vec::new();
    while !services.is_empty() {
        let (waiting, free): (Vec<Object>, Vec<Object>) = services
            .iter()
            .cloned()
            .partition(|service| services.iter().any(|other| needs(service, other)));
        // Compose refuses a cycle.
        if free.is_empty() {
            groups.push(waiting);
            break;
        }
        groups.push(free);
        services = waiting;
    }
    groups
}
