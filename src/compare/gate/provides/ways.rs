//! Ways to a Redis that close or lead to other data. Their clients need not be in the repository.

use super::{
    peers::Admitted,
    view::{Pair, View},
};
use crate::{
    compare::gate::loss::Loss,
    manifest::{
        Object, Place,
        applications::{Connection, Usage, Use},
        json,
        network_policy::{Direction, Pod, not_evaluated},
        roles::{Call, Client, Redis, ServicePort},
        selector,
    },
    survival::run::peers,
    verdicts::{
        finding::Severity,
        rule_ids::{CLIENT_LEAVES_DATA, WAY_CLOSED},
    },
};
use std::collections::BTreeSet;

const NO_CLIENT: &str =
    "No client of this Redis is in these files, so nothing shows that they follow.";

pub(super) fn losses(pair: &Pair<'_>) -> Vec<Loss> {
    let mut all = Vec::new();
    let open: Vec<ServicePort> =
        pair.new.roles.redis.iter().flat_map(|redis| ways(&pair.new, redis)).collect();
    for (old, new) in pair.redis() {
        let followed = Followed { pair, old, new, usage: pair.old.usage(old) };
        all.extend(followed.clients_that_leave());
        all.extend(followed.clients_without_address());
        all.extend(followed.clients_without_mention());
        all.extend(followed.unpublished());
        // Only the services of its project know the names of a Compose service, and a run tries
        // their connections.
        if pair.old.is_of_compose(old) {
            all.extend(followed.other_port());
            continue;
        }
        let (before, after) = (ways(&pair.old, old), ways(&pair.new, new));
        let stays = before.iter().any(|way| has(&after, way));
        for way in before.iter().filter(|way| !has(&after, way) && !pair.is_moved(&way.key)) {
            all.extend(if has(&open, way) {
                followed.redirected(way)
            } else {
                Some(followed.closed(way, stays))
            });
        }
        all.extend(followed.narrowed());
        all.extend(followed.changed_plugin_policy().or_else(|| followed.client_left_to_plugin()));
    }
    all
}

/// The ports of Services that lead to a Redis, its replicas, its Sentinels or its proxies.
fn ways(view: &View<'_>, redis: &Redis) -> Vec<ServicePort> {
    let servers: Vec<_> = peers(&view.roles, redis).into_iter().map(|(server, _)| server).collect();
    let mut all: Vec<ServicePort> =
        servers.iter().flat_map(|server| server.services.iter().cloned()).collect();
    all.extend(
        servers.iter().flat_map(|server| server.pod_services(&view.index)).map(|(_, way)| way),
    );
    let proxies = view
        .proxies
        .iter()
        .filter(|proxy| servers.iter().any(|server| proxy.backends.contains(&server.id.workload)));
    all.extend(proxies.flat_map(|proxy| proxy.services.iter().cloned()));
    all
}

fn has(ways: &[ServicePort], way: &ServicePort) -> bool {
    ways.iter().any(|other| (&other.key, other.port) == (&way.key, way.port))
}

/// One Redis in both versions.
struct Followed<'p> {
    pair: &'p Pair<'p>,
    old: &'p Redis,
    new: &'p Redis,
    /// In the base.
    usage: Usage,
}

impl Followed<'_> {
    fn loss(
        &self,
        id: &str,
        severity: Severity,
        place: Option<Place>,
        text: String,
        fix: &str,
    ) -> Loss {
        let id_of_redis = &self.new.server.id;
        Loss::new(
            id,
            severity,
            &id_of_redis.workload,
            place.unwrap_or_else(|| id_of_redis.place.clone()),
            text,
            fix,
        )
    }

    /// The connections that reach it in the base.
    fn connections(&self) -> impl Iterator<Item = &Connection> {
        self.usage.connections.iter().filter(|connection| connection.dial.is_some())
    }

    fn has_no_client(&self) -> bool {
        self.connections().next().is_none()
            && self
                .pair
                .new
                .usage(self.new)
                .connections
                .iter()
                .all(|connection| connection.dial.is_none())
    }

    /// In Compose, clients name the port on which Redis listens.
    fn other_port(&self) -> Option<Loss> {
        let port = |redis: &Redis| {
            (!redis.server.config.has_unknown_lines()).then(|| redis.server.entrance().0)
        };
        let (before, after) = (port(self.old)?, port(self.new)?);
        let text = format!("Redis listens on port {after} in place of {before}. {NO_CLIENT}");
        let fix = "Give all clients the new port, and then accept this finding.";
        (before != after && self.has_no_client())
            .then(|| self.loss(WAY_CLOSED, Severity::Untested, None, text, fix))
    }

    /// `stays` says that another way of the base is still open.
    fn closed(&self, way: &ServicePort, stays: bool) -> Loss {
        let (view, ServicePort { key, port, .. }) = (&self.pair.new, way);
        let (service, was) = (view.index.get(key), self.pair.old.index.get(key));
        let has_port = |service: &&Object| {
            service.items_at("/spec/ports").any(|(_, entry)| entry["port"] == *port)
        };
        let loss = |severity, at: &str, text, fix| {
            self.loss(WAY_CLOSED, severity, service.map(|one| one.place_of(at)), text, fix)
        };
        if service.is_some_and(|service| selects_nothing(view, service)) {
            let text = format!(
                "{key} selects no pod after the change, so none of its clients reaches Redis."
            );
            return loss(
                Severity::Error,
                "/spec/selector",
                text,
                "Give its selector the labels of the Redis pod.",
            );
        } else if service.filter(has_port).is_some() {
            let text = format!("Port {port} of {key} no longer leads to Redis.");
            return loss(
                Severity::Untested,
                "/spec/ports",
                text,
                "Check its selector and its `targetPort`, or accept this finding.",
            );
        }
        let gone = if service.is_some() {
            format!("Port {port} of {key} is removed")
        } else {
            format!("{key} is removed")
        };
        let keep = "Keep it until all clients use the new address.";
        if let Some(client) = self.client_of(way) {
            return loss(
                Severity::Error,
                "/spec/ports",
                format!("{gone}, and {client} still connects to it."),
                keep,
            );
        }
        if let Some(call) = self.call_of(way) {
            let (severity, verb) = if call.is_certain {
                (Severity::Error, "connects to")
            } else {
                (Severity::Untested, "names")
            };
            let text = format!("{gone}, and {} still {verb} it.", call.workload);
            return self.loss(
                WAY_CLOSED,
                severity,
                Some(call.place.clone()),
                text,
                "Give this command the new address, or keep the old one.",
            );
        }
        let is_internal =
            was.is_some_and(|was| matches!(json::text(&was.json, "/spec/type"), "" | "ClusterIP"));
        let is_main_way = !stays || is_internal && !way.headless;
        if is_main_way && self.has_no_client() && !self.is_called() {
            let text = format!("{gone}. {NO_CLIENT}");
            return loss(
                Severity::Untested,
                "/spec/ports",
                text,
                "Keep it until all clients use the new address, and then accept this finding.",
            );
        }
        loss(
            Severity::Warning,
            "/spec/ports",
            format!("{gone}. Clients outside these files that use it lose Redis."),
            keep,
        )
    }

    /// Ways from other machines. Closing one is often the purpose of a change.
    fn unpublished(&self) -> Vec<Loss> {
        let (old, new) = (&self.pair.old, &self.pair.new);
        let is_open = |view: &View<'_>, redis: &Redis| {
            view.index.get(&redis.server.id.workload).and_then(Object::open_port).is_some()
        };
        let fix = "Make sure that no client on another machine uses it.";
        let warning = |place, text| self.loss(WAY_CLOSED, Severity::Warning, place, text, fix);
        let of_service = |way: &ServicePort| {
            let (was, now) = (old.index.get(&way.key)?, new.index.get(&way.key)?);
            let kind = was
                .str_at("/spec/type")
                .filter(|kind| ["NodePort", "LoadBalancer"].contains(kind))?;
            let keeps_type =
                now.str_at("/spec/type").is_some_and(|own| own == kind || own == "LoadBalancer");
            let number = was.at(&format!("{}/nodePort", way.pointer));
            let keeps_number = number.is_none_or(|number| {
                now.items_at("/spec/ports").any(|(_, port)| port["nodePort"] == *number)
            });
            let text = format!(
                "{} loses its {kind} address, so clients outside the cluster lose Redis.",
                way.key
            );
            (!keeps_type || !keeps_number).then(|| warning(Some(now.place_of("/spec/type")), text))
        };
        let is_closed = is_open(old, self.old) && !is_open(new, self.new);
        let of_compose = is_closed.then(|| {
            warning(None, "The port of Redis is no longer published to other machines.".into())
        });
        ways(old, self.old).iter().filter_map(of_service).chain(of_compose).collect()
    }

    /// A client that has the address of this way in both versions.
    fn client_of(&self, way: &ServicePort) -> Option<&String> {
        let dials = |one: &&Connection| {
            one.dial.as_ref().is_some_and(|dial| {
                dial.service == way.key && dial.hosts.iter().any(|(_, port)| *port == way.port)
            })
        };
        let now = &self.pair.new.state.applications.connections;
        self.connections().filter(dials).find_map(|old| {
            let is_left = |new: &&Connection| {
                new.address == old.address && (new.dial.is_none() || new.fault.is_some())
            };
            old.clients
                .iter()
                .find(|client| now.iter().filter(is_left).any(|new| new.clients.contains(client)))
        })
    }

    /// A command that has the address of this closed way after the change.
    fn call_of(&self, way: &ServicePort) -> Option<&Call> {
        let service = self.pair.new.index.get(&way.key);
        // An alias passes every port on.
        if service.is_some_and(|service| service.str_at("/spec/type") == Some("ExternalName")) {
            return None;
        }

        let calls = self.pair.new.calls().iter().filter(|call| call.names(way));
        calls
            .filter(|call| service.is_none() || call.port == Some(way.port))
            .min_by_key(|call| !call.is_certain)
    }

    /// Whether a command of another workload reaches it after the change.
    fn is_called(&self) -> bool {
        let open = ways(&self.pair.new, self.new);
        let mut calls = self
            .pair
            .new
            .calls()
            .iter()
            .filter(|call| call.workload != self.new.server.id.workload);

        // A command that does not show its port still uses one of the base.
        let old = ways(&self.pair.old, self.old);
        let has_port = |call: &Call, port| {
            call.port.map_or_else(|| old.iter().any(|way| way.port == port), |own| own == port)
        };
        calls.any(|call| open.iter().any(|way| call.names(way) && has_port(call, way.port)))
    }

    /// How much it matters that clients no longer find its data; `None` if it keeps none for them.
    fn severity_of_leaving(&self) -> Option<Severity> {
        let is_cache = self.usage.kind() == Some(Use::Cache)
            || self.pair.caches.contains(&self.old.server.id.workload);
        (!is_cache && self.old.data.volume.outlives_the_pod())
            .then(|| if self.usage.is_stated() { Severity::Untested } else { Severity::Warning })
    }

    fn left_behind(&self, who: &str, place: Place) -> Option<Loss> {
        let (redis, is_queue) = (
            self.pair.old.index.get(&self.old.server.id.workload)?.subject(),
            self.usage.kind() == Some(Use::Queue),
        );
        let text = format!(
            "{who}. {} behind in {redis}.",
            if is_queue { "Queued jobs stay" } else { "The data stays" }
        );
        let fix = if is_queue {
            "Let the workers empty the old queue first."
        } else {
            "Copy the data first."
        };
        Some(self.loss(CLIENT_LEAVES_DATA, self.severity_of_leaving()?, Some(place), text, fix))
    }

    fn redirected(&self, way: &ServicePort) -> Option<Loss> {
        self.left_behind(
            &format!("{} leads to another Redis", way.key),
            self.pair.new.index.get(&way.key)?.place_of("/spec/selector"),
        )
    }

    /// The clients that get another Redis or database in the place of this one.
    fn clients_that_leave(&self) -> Vec<Loss> {
        let (before, after) = (
            &self.pair.old.state.applications.connections,
            &self.pair.new.state.applications.connections,
        );
        let group = peers(&self.pair.new.roles, self.new);
        let group = self
            .pair
            .new
            .roles
            .redis
            .iter()
            .filter(|redis| group.iter().any(|(server, _)| server.id == redis.server.id));
        let own: Vec<Connection> =
            group.flat_map(|redis| self.pair.new.usage(redis).connections).collect();
        let database = |one: &Connection| one.dial.as_ref().map(|dial| dial.database);
        let moved = |old: &Connection, client: &String| {
            let is_its = |one: &&Connection| one.clients.contains(client);
            let stays = own.iter().filter(is_its).any(|new| {
                !new.is_external && database(new).is_none_or(|now| Some(now) == database(old))
            });
            let is_known = |new: &Connection| {
                before
                    .iter()
                    .filter(is_its)
                    .any(|one| one.address == new.address && database(one) == database(new))
            };
            let new = after
                .iter()
                .filter(is_its)
                .find(|new| !stays && !is_known(new) && (new.dial.is_some() || new.is_external))?;
            let target = match database(new) {
                Some(number) if new.address == old.address => format!("database {number}"),
                _ => new.address.clone(),
            };
            self.left_behind(&format!("{client} uses {target} after the change"), new.place.clone())
        };
        let of_data =
            self.connections().filter(|one| !one.setting.to_lowercase().contains("cache"));
        of_data
            .flat_map(|old| {
                old.clients.iter().filter_map(|client| moved(old, client)).collect::<Vec<_>>()
            })
            .collect()
    }

    /// The clients that stay, and whose settings lead to no Redis of these files any more. No run
    /// has a connection to try for them.
    fn clients_without_address(&self) -> Vec<Loss> {
        let state = self.pair.new.state;
        let workloads: BTreeSet<String> =
            state.rendered.set.workloads().map(|workload| workload.object.subject()).collect();
        let mut losses = Vec::new();
        for old in self
            .connections()
            .filter(|old| old.fault.as_ref().is_none_or(|fault| fault.kind.needs_event()))
        {
            // `clients_that_leave` reports an address elsewhere if data stays behind.
            let is_reported = self.severity_of_leaving().is_some()
                && !old.setting.to_lowercase().contains("cache");
            let others =
                state.applications.connections.iter().filter(|new| !new.is_external || is_reported);
            let before = &self.pair.old.state.applications.connections;
            // What it had beside this connection does not replace it.
            let others = others.filter(|new| {
                new.address == old.address
                    || !before.iter().any(|known| is_same_setting(known, new))
            });
            for client in old
                .clients
                .iter()
                .filter(|client| workloads.contains(*client) && !old.doubtful.contains(*client))
            {
                if others.clone().any(|new| new.clients.contains(client)) {
                    continue;
                }
                losses.push(self.lost_address(
                    client,
                    &format!("{} ({})", old.address, old.setting),
                    &old.place,
                ));
            }
        }
        losses
    }

    /// The same for a client whose address is no setting: it is in a script, or in a file of
    /// another format.
    fn clients_without_mention(&self) -> Vec<Loss> {
        let Pair { old, new, .. } = self.pair;
        let services: BTreeSet<_> = ways(old, self.old).into_iter().map(|way| way.key).collect();
        let open: BTreeSet<_> = ways(new, self.new).into_iter().map(|way| way.key).collect();
        let usage = new.usage(self.new);
        let connections = self
            .connections()
            .chain(usage.connections.iter().filter(|connection| connection.dial.is_some()));
        let connected: BTreeSet<&String> =
            connections.flat_map(|connection| &connection.clients).collect();
        let remaining = main_clients(new).filter(|client| {
            client.addresses.iter().any(|address| open.contains(&address.service))
        });
        let remaining: BTreeSet<_> = remaining.map(|client| &client.id.workload).collect();
        let mut losses = Vec::new();
        for client in main_clients(old).filter(|client| !remaining.contains(&client.id.workload)) {
            // `closed` reports a command that keeps the old address.
            let mut calls = ways(old, self.old)
                .into_iter()
                .filter(|way| !open.contains(&way.key))
                .filter_map(|way| self.call_of(&way));
            if !old.is_of_compose(self.old) && calls.any(|call| call.workload == client.id.workload)
            {
                continue;
            }
            let subject = new
                .index
                .get(&client.id.workload)
                .map(Object::subject)
                .filter(|subject| !connected.contains(subject));
            let address =
                client.addresses.iter().find(|address| services.contains(&address.service));
            losses.extend(subject.zip(address).map(|(subject, address)| {
                self.lost_address(&subject, &address.host, &address.place)
            }));
        }
        losses
    }

    fn lost_address(&self, client: &str, address: &str, place: &Place) -> Loss {
        let text =
            format!("{client} reached Redis at {address}, and its settings no longer lead there.");
        self.loss(
            WAY_CLOSED,
            Severity::Warning,
            Some(place.clone()),
            text,
            "If it still needs this Redis, give it that address again.",
        )
    }

    /// No run enforces a network plugin's own policies, so none shows whom a change of them shuts
    /// out.
    fn changed_plugin_policy(&self) -> Option<Loss> {
        let before = plugin_policies(&self.pair.old, self.old);
        let after = plugin_policies(&self.pair.new, self.new);
        if after.is_empty() && admitted(&self.pair.new, self.new)?.anyone {
            return None;
        }
        let policy = *after
            .iter()
            .chain(&before)
            .find(|policy| !has_rules_of(&before, policy) || !has_rules_of(&after, policy))?;
        let text = format!("The policies that select Redis change, and {}.", not_evaluated(policy));
        let place = has_rules_of(&after, policy).then(|| policy.place_of("/spec"));
        Some(self.loss(
            WAY_CLOSED,
            Severity::Untested,
            place,
            text,
            "Check that the policies admit each client, replica and Sentinel.",
        ))
    }

    /// A client whose own labels or policies changed, so that the files no longer show that it is
    /// admitted.
    fn client_left_to_plugin(&self) -> Option<Loss> {
        let before = self
            .pair
            .old
            .state
            .applications
            .connections
            .iter()
            .filter(|old| old.plugin_policy.is_some());
        let known: BTreeSet<&String> = before.flat_map(|old| &old.clients).collect();
        for connection in &self.pair.new.state.applications.connections {
            let Some(policy) = connection.plugin_policy.as_ref() else { continue };
            if let Some(client) = connection.clients.iter().find(|client| !known.contains(*client))
            {
                let text = format!(
                    "After the change, the files do not show that {} admits {client}.",
                    policy.title
                );
                return Some(self.loss(
                    WAY_CLOSED,
                    Severity::Untested,
                    Some(policy.place.clone()),
                    text,
                    "Check that the policy admits it.",
                ));
            }
        }
        None
    }

    /// Network policies that shut out a client which they admitted. A run tries those of the
    /// repository.
    fn narrowed(&self) -> Option<Loss> {
        let (before, after) =
            (admitted(&self.pair.old, self.old)?, admitted(&self.pair.new, self.new)?);
        if after.covers(&before) {
            return None;
        }
        let workload = self.pair.new.workload(&self.new.server.id.workload)?;
        let pod = Pod::of(&self.pair.new.index, &workload);
        let policy = *pod.policies(&self.pair.new.index, Direction::Ingress).first()?;
        let (place, key) = (Some(policy.place_of("/spec/ingress")), policy.key());
        let which = if before.covers(&after) { "fewer" } else { "other" };
        let fix = "Admit each client of this Redis at its port.";
        if let Some(unknown) = pod.plugin_policy(&self.pair.new.index, Direction::Ingress) {
            // No run tries the clients of the repository either.
            let text = format!(
                "{key} admits {which} clients than before, and {}.",
                not_evaluated(unknown)
            );
            return Some(self.loss(
                WAY_CLOSED,
                Severity::Untested,
                place,
                text,
                "Check that one of these policies admits each client.",
            ));
        }
        Some(if after.is_empty() {
            self.loss(
                WAY_CLOSED,
                Severity::Untested,
                place,
                format!("{key} isolates Redis, and no policy in these files admits a client."),
                fix,
            )
        } else {
            let text = format!(
                "{key} admits {which} clients than before. Those outside these files may lose \
                 Redis."
            );
            self.loss(WAY_CLOSED, Severity::Warning, place, text, fix)
        })
    }
}

/// Without init containers, which often only wait for Redis.
fn main_clients<'v>(view: &'v View<'_>) -> impl Iterator<Item = &'v Client> {
    view.roles.clients.iter().filter(|client| !client.id.pointer.contains("/initContainers/"))
}

fn plugin_policies<'s>(view: &View<'s>, redis: &Redis) -> Vec<&'s Object> {
    let Some(workload) = view.workload(&redis.server.id.workload) else { return Vec::new() };
    let pod = Pod::of(&view.index, &workload);
    Direction::BOTH
        .into_iter()
        .flat_map(|direction| pod.plugin_policies(&view.index, direction))
        .collect()
}

fn has_rules_of(policies: &[&Object], policy: &Object) -> bool {
    policies.iter().any(|other| {
        other.json["spec"] == policy.json["spec"] && other.json["specs"] == policy.json["specs"]
    })
}

fn is_same_setting(one: &Connection, other: &Connection) -> bool {
    (&one.clients, &one.setting, &one.address) == (&other.clients, &other.setting, &other.address)
}

/// The peers that may connect to the port of a Redis.
fn admitted(view: &View<'_>, redis: &Redis) -> Option<Admitted> {
    let (server, workload) = (&redis.server, view.workload(&redis.server.id.workload)?);
    let pod = Pod::of(&view.index, &workload);
    let isolating = pod.policies(&view.index, Direction::Ingress);
    let ports: Vec<u16> =
        [server.port].into_iter().chain(server.tls.iter().map(|tls| tls.port)).collect();
    let rules = isolating.iter().flat_map(|policy| json::list(&policy.json, "/spec/ingress"));
    let mut all = Admitted::default();
    all.anyone = isolating.is_empty();
    for rule in rules.filter(|rule| ports.iter().any(|port| pod.has_port_in(rule, *port))) {
        let peers = json::list(rule, "/from");
        all.anyone |= peers.is_empty();
        peers.iter().for_each(|peer| all.add(peer, workload.object.namespace()));
    }
    Some(all)
}

/// A pod with rights may add labels, such as `role: master`, and a controller adds the name of a
/// pod.
fn selects_nothing(view: &View<'_>, service: &Object) -> bool {
    let wanted = &service.json["spec"]["selector"];
    let mut near = view
        .index
        .all
        .workloads()
        .filter(|workload| workload.object.namespace() == service.namespace());
    wanted.as_object().is_some_and(|labels| {
        !labels.is_empty() && labels.keys().all(|name| !name.contains("kubernetes.io/pod-"))
    }) && view.index.of_kind("RoleBinding", service.namespace()).is_empty()
        && !near.any(|workload| selector::selects(wanted, workload.labels()))
}
