//! Finds what is a Redis, or may be one, and cannot run here, so that no report passes over it.

use super::roles::{Redis, Unknown};
use crate::{
    base::products,
    manifest::{
        ImageRef, Index, ManifestSet, Object, Place, Roles, Workload, is_built_in,
        object::{image::is_name_of_a_server, json, pointer},
    },
};
use sha2::{Digest as _, Sha256};
use std::{cell::LazyCell, collections::HashSet};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Untested {
    /// `RedisFailover cache`.
    pub(crate) subject: String,
    pub(crate) place: Place,
    /// Why, and what to do.
    pub(crate) reason: String,
    /// Changes with what it is made from.
    pub(crate) fingerprint: String,
    /// It is the resource of an operator, and can run on a cluster.
    pub(crate) needs_operator: bool,
}

impl Untested {
    fn of(object: &Object, place: Place, reason: String) -> Self {
        let fingerprint = format!(
            "{:x}",
            Sha256::digest(object.json.get("spec").unwrap_or(&object.json).to_string())
        );
        let kind = if object.is_of_compose() { "service" } else { object.kind() };
        Self {
            subject: format!("{kind} {}", object.written_name()),
            place,
            reason,
            fingerprint,
            needs_operator: false,
        }
    }

    /// Its resource, if it needs an operator.
    pub(crate) fn resource<'s>(&self, set: &'s ManifestSet) -> Option<&'s Object> {
        let is_it = |object: &&Object| {
            self.needs_operator
                && object.place == self.place
                && self.subject == format!("{} {}", object.kind(), object.name())
        };
        set.objects.iter().find(is_it)
    }
}

/// The operators' resources without their workloads. The set must still have its owner references.
pub(in crate::manifest) fn of_operators(set: &ManifestSet) -> Vec<Untested> {
    let is_owned_by = |owner: &Object, object: &Object| {
        let owners = json::list(&object.json, "/metadata/ownerReferences");
        Workload::of(object).is_some()
            && owners
                .iter()
                .any(|known| known["kind"] == owner.kind() && known["name"] == owner.name())
    };
    let resources = set.objects.iter().filter(|object| {
        is_of_an_operator(object) && !set.objects.iter().any(|other| is_owned_by(object, other))
    });
    let resources = resources.map(|object| {
        let command = format!(
            "redis-conformance verify {} --target kind --with OPERATOR",
            object.place.file.display()
        );
        let reason = format!(
            "it is made by an operator, which needs a cluster; with the operator's manifests or \
             chart, run: {command}"
        );
        Untested { needs_operator: true, ..Untested::of(object, object.place.clone(), reason) }
    });
    resources.chain(set.objects.iter().filter_map(of_another_controller)).collect()
}

/// A Redis in a workload of Argo Rollouts, OpenShift or OpenKruise.
fn of_another_controller(object: &Object) -> Option<Untested> {
    let is_foreign = ["Rollout", "DeploymentConfig", "Template", "CloneSet"]
        .contains(&object.kind())
        && !is_built_in(object.api_version());
    let is_redis = |at: &&String| {
        at.ends_with("/image")
            && object.str_at(at).is_some_and(|image| ImageRef::parse(image).family().is_some())
    };
    let is_server = |at: &&String| {
        object
            .at(&at.replace("/image", "/command"))
            .is_none_or(|command| command.to_string().contains("-server"))
    };
    let image = is_foreign.then(|| object.places.keys())?.filter(is_redis).find(is_server)?;
    let reason = format!(
        "a {} does not run here; test a copy as a Deployment or StatefulSet",
        object.kind()
    );
    Some(Untested::of(object, object.place_of(image), reason))
}

pub(in crate::manifest) fn is_of_an_operator(object: &Object) -> bool {
    if is_built_in(object.api_version()) {
        return false;
    }
    let (kind, group) = (object.kind().to_lowercase(), object.group());
    let is_redis = products::mentions_any_server(&kind) || products::mentions_any_server(group);
    is_redis && !["user", "backup", "restore", "acl"].iter().any(|word| kind.contains(word))
}

/// The containers that may be a Redis, and whose image is unknown.
pub(in crate::manifest) fn unknown_servers(index: &Index<'_>, roles: &Roles) -> Vec<Untested> {
    let containers =
        index.all.workloads().filter(Workload::lasts).flat_map(|workload| workload.containers());
    let suspects = containers.filter(|container| {
        let image = container.image();
        let is_named = image.family().is_none()
            && container.json["command"].is_null()
            && is_name_of_a_server(container.name());
        !container.init
            && !image.is_relay()
            && (container.ports().contains(&6379) || image.is_other_server() || is_named)
    });
    let proxies = LazyCell::new(|| {
        HashSet::<_>::from_iter(roles.proxies(index).into_iter().map(|proxy| proxy.id.workload))
    });
    // An application that only declares the port of its Redis is a client.
    let known = roles.servers().map(|server| &server.id);
    let known: HashSet<_> =
        known.chain(roles.clients.iter().map(|client| &client.id)).map(|id| &id.workload).collect();
    let is_known = |key| known.contains(&key) || proxies.contains(&key);
    let untested =
        suspects.filter(|container| !is_known(container.workload.object.key())).map(|container| {
            let (object, image) = (container.workload.object, json::text(container.json, "/image"));
            let reason = format!(
                "{image} may be a Redis server, but its image is unknown; if it is one, name the \
                 server in `command`"
            );
            Untested::of(object, object.place_of(&format!("{}/image", container.pointer)), reason)
        });
    untested.collect()
}

/// The servers of which the manifests alone say nothing that can be relied on.
pub(crate) fn unknowable(index: &Index<'_>, roles: &Roles) -> Vec<Untested> {
    let with_obstacle = roles.servers().filter_map(|server| {
        let object = index.get(&server.id.workload)?;
        if let Some(Unknown { why, place }) = server.config.outside.clone() {
            return Some(Untested::of(object, place, why));
        }
        object.obstacle().map(|(place, reason)| Untested::of(object, place, reason))
    });
    let hidden = roles
        .redis
        .iter()
        .filter(|redis| redis.is_wholly_unknown() && redis.server.config.outside.is_none())
        .filter_map(|redis| {
            let (_, Unknown { why, place }) = redis.unknown_settings().into_iter().next()?;
            let reason = format!(
                "its settings are unknown, because {why}; `verify` reads them from the running \
                 server"
            );
            Some(Untested::of(index.get(&redis.server.id.workload)?, place, reason))
        });
    let mut all: Vec<Untested> = with_obstacle.chain(hidden).collect();
    all.sort_by(|one, other| one.subject.cmp(&other.subject));
    all.dedup_by(|later, earlier| later.subject == earlier.subject);
    all
}

/// A sentence for each Redis with settings of which no rule can say anything.
pub(crate) fn partly_unknown(index: &Index<'_>, roles: &Roles) -> Vec<String> {
    let sentence = |redis: &Redis| {
        let unknown = redis.unknown_settings();
        let (names, (_, Unknown { why, place })) =
            (unknown.iter().map(|(name, _)| *name).collect::<Vec<_>>(), unknown.first()?);
        Some(format!(
            "{} of {}, because {why} ({place})",
            names.join(", "),
            index.get(&redis.server.id.workload)?.subject()
        ))
    };
    roles.redis.iter().filter(|redis| !redis.is_wholly_unknown()).filter_map(sentence).collect()
}

impl Object {
    /// Whether it is a custom resource with a pod template, such as a Rollout.
    pub(crate) fn is_custom_workload(&self) -> bool {
        !is_built_in(self.api_version()) && self.at("/spec/template/spec/containers").is_some()
    }

    /// Why no run of this workload would show what it does when it is deployed, and where.
    pub(crate) fn obstacle(&self) -> Option<(Place, String)> {
        self.compose_obstacle().or_else(|| {
            let (has_placeholder, mut texts) =
                (|text: &str| text.contains("${") || text.contains("{{"), Vec::new());
            // Validating an object takes much longer than this.
            json::every_text(&self.json, &mut texts);
            texts.into_iter().find(|text| has_placeholder(text))?;
            let is_placeholder = |at: &str| self.str_at(at).is_some_and(has_placeholder);
            let refusal =
                self.refusals().into_iter().find(|refusal| is_placeholder(&refusal.pointer))?;
            let field = pointer::dotted(&self.json, &refusal.pointer);
            Some((
                refusal.place,
                format!(
                    "{field} has a placeholder; fill it in as your deployment does, and give the \
                     result"
                ),
            ))
        })
    }
}
