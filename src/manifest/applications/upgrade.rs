//! The connections during an upgrade. A container reads its variables once, so a workload that is
//! not restarted keeps the old ones.

use super::{Applications, Connection, Dial, Login, connection::Outdated};
use crate::manifest::{
    Index, ManifestSet, Object, ObjectKey, Roles, Source, Workload,
    object::json,
    redis::roles::{Redis, Variable},
    render::compose::Names,
};
use std::collections::{BTreeSet, HashMap, HashSet};

/// The names of the ConfigMaps and Secrets that differ.
pub(crate) fn changed_configuration(old: &ManifestSet, new: &ManifestSet) -> BTreeSet<String> {
    let differing = |one: &ManifestSet, other: Index<'_>| {
        let all = one.of_kind("ConfigMap").chain(one.of_kind("Secret"));
        let all = all.filter(|object| {
            other.get(&object.key()).is_none_or(|other| other.json != object.json)
        });
        all.map(|object| object.name().to_owned()).collect::<BTreeSet<_>>()
    };
    &differing(old, Index::of(new)) | &differing(new, Index::of(old))
}

/// Whether its annotations ask Reloader or Wave to restart a workload when these ConfigMaps and
/// Secrets change.
pub(crate) fn is_reloaded(workload: &Object, changed: &BTreeSet<String>) -> bool {
    let mut annotations = ["/metadata/annotations", "/spec/template/metadata/annotations"]
        .into_iter()
        .flat_map(|at| json::texts(&workload.json, at));
    annotations.any(|(key, value)| match key.split_once("reloader.stakater.com/") {
        Some((_, "reload")) => {
            value.split(',').any(|name| changed.contains(name.trim()) || name.contains('*'))
        }
        Some((_, "auto" | "search")) => value == "true",
        _ => key == "wave.pusher.com/update-on-config-change" && value == "true",
    })
}

fn variables(set: &Index<'_>, workload: &Workload<'_>) -> Vec<Variable> {
    workload.containers().flat_map(|container| set.environment(&container)).collect()
}

/// By subject, the workloads whose pods go on running, and how it is known that they keep their
/// settings.
fn not_restarted<'n>(
    old: &ManifestSet,
    new: &'n ManifestSet,
) -> HashMap<String, (Workload<'n>, Source)> {
    let (changed, before, after) =
        (changed_configuration(old, new), Index::of(old), Index::of(new));
    let values =
        |all: Vec<Variable>| all.into_iter().map(|variable| (variable.name, variable.value));
    let entry = |workload: Workload<'n>| {
        let was = Workload::of(before.get(&workload.object.key())?)
            .filter(|was| was.lasts() && was.replicas() != Some(0))?;
        if was.object.at(was.template) != workload.object.at(workload.template)
            || is_reloaded(workload.object, &changed)
        {
            return None;
        }
        let has_other_variables =
            values(variables(&before, &was)).ne(values(variables(&after, &workload)));
        Some((
            workload.object.subject(),
            (
                workload,
                Source::written_if(has_other_variables, "it reads its files only at its start"),
            ),
        ))
    };
    new.workloads().filter_map(entry).collect()
}

impl Connection {
    /// Its dial, if the manifests show nothing that makes it fail from the start.
    fn sound_dial(&self) -> Option<&Dial> {
        self.dial
            .as_ref()
            .filter(|_| self.fault.as_ref().is_none_or(|fault| fault.kind.needs_event()))
    }
}

impl Dial {
    fn has_settings_of(&self, other: &Self) -> bool {
        (&self.hosts, &self.via, self.database, self.tls, &self.login)
            == (&other.hosts, &other.via, other.database, other.tls, &other.login_towards(self))
    }

    /// Its login for the Redis of the `new` dial. A password that only one version shows is taken
    /// to be the same in both.
    fn login_towards(&self, new: &Self) -> Login {
        let is_unknown =
            self.login == Login::Ours || new.login == Login::Ours && self.login != Login::Anonymous;
        if is_unknown { new.login.clone() } else { self.login.clone() }
    }
}

impl Applications {
    /// Those of the `new` set, with a further connection wherever one end may still have the `old`
    /// settings.
    pub(crate) fn of_upgrade(old: &ManifestSet, new: &ManifestSet) -> Self {
        let (before, mut after, running) =
            (Self::of_set(old), Self::of_set(new), not_restarted(old, new));
        for connection in &mut after.connections {
            let own = before
                .connections
                .iter()
                .filter(|old| old.clients.iter().any(|client| connection.clients.contains(client)));
            connection.old_logins =
                own.filter_map(Connection::sound_dial).map(|dial| dial.login.clone()).collect();
        }
        let outdated = [
            after.of_old_clients(&before, &running),
            after.to_old_redis(&before, &running, [old, new]),
        ]
        .concat();
        for connection in outdated {
            for redis in &connection.redis {
                after.by_redis.entry(redis.clone()).or_default().push(after.connections.len());
            }
            after.connections.push(connection);
        }
        if !before.names.is_empty() {
            after.names = Names::of(&ManifestSet {
                objects: [&old.objects[..], &new.objects[..]].concat(),
                remarks: Vec::new(),
            });
        }
        after.passwords.extend(before.passwords);
        after
    }

    /// The old connections that the `running` clients keep, although the manifests give them
    /// others.
    fn of_old_clients(
        &self,
        before: &Self,
        running: &HashMap<String, (Workload<'_>, Source)>,
    ) -> Vec<Connection> {
        let mut current = HashMap::<&String, Vec<(&Connection, &Dial)>>::new();
        for (connection, dial) in
            self.connections.iter().filter_map(|one| Some((one, one.sound_dial()?)))
        {
            connection
                .clients
                .iter()
                .for_each(|client| current.entry(client).or_default().push((connection, dial)));
        }
        let kept = |old: &Connection| {
            let dial = old.sound_dial()?;
            let has_changed = |client: &String| {
                current
                    .get(client)
                    .is_some_and(|all| all.iter().all(|(_, new)| !new.has_settings_of(dial)))
            };
            let mut clients: Vec<String> = old
                .clients
                .iter()
                .filter(|one| running.contains_key(*one) && has_changed(one))
                .cloned()
                .collect();
            clients.sort_by_key(|client| &running[client].1);
            let (workload, source) = &running[clients.first()?];
            let (new, new_dial) = *current[&clients[0]]
                .iter()
                .min_by_key(|(new, _)| (new.redis != old.redis, new.setting != old.setting))?;
            let mut sources = old.sources.clone();
            sources.host = sources.host.max(source.clone());
            Some(Connection {
                workload: workload.object.key(),
                place: workload.object.place_of(workload.template),
                address: old.address.clone(),
                dial: Some(Dial {
                    server: new_dial.server.clone(),
                    pod: new_dial.pod.clone(),
                    login: dial.login_towards(new_dial),
                    ..dial.clone()
                }),
                fault: None,
                outdated: Some(Outdated::Client),
                clients,
                sources,
                ..new.clone()
            })
        };
        before.connections.iter().filter_map(kept).collect()
    }

    /// The connections of new pods with a login that no client had before.
    fn to_old_redis(
        &self,
        before: &Self,
        running: &HashMap<String, (Workload<'_>, Source)>,
        [old, set]: [&ManifestSet; 2],
    ) -> Vec<Connection> {
        let known: HashSet<_> = before
            .connections
            .iter()
            .filter_map(|one| Some((&one.redis, &one.dial.as_ref()?.login)))
            .collect();
        let has_job = set.of_kind("Job").next().is_some();
        let is_hidden = |redis: &Redis| {
            redis
                .password
                .as_ref()
                .is_some_and(|password| password.value.is_none() && password.source.is_some())
        };
        let invented: HashSet<ObjectKey> = Roles::of(old)
            .redis
            .into_iter()
            .filter(is_hidden)
            .map(|redis| redis.server.id.workload)
            .collect();
        let early = |new: &Connection| {
            let login = &new.sound_dial()?.login;
            // A Job may create the user in the running Redis.
            let is_unknown = *login == Login::Ours
                || has_job && matches!(login, Login::Given { user: Some(_), .. });
            let is_unknown = is_unknown
                || *login != Login::Anonymous
                    && new.redis.iter().any(|redis| invented.contains(redis));
            let clients: Vec<String> = new
                .clients
                .iter()
                .filter(|client| !running.contains_key(*client))
                .cloned()
                .collect();
            (!is_unknown && !clients.is_empty() && !known.contains(&(&new.redis, login))).then(
                || Connection {
                    clients,
                    fault: None,
                    outdated: Some(Outdated::Redis),
                    ..new.clone()
                },
            )
        };
        self.connections.iter().filter_map(early).collect()
    }

    /// The workloads with a connection, the Services that they dial, and the ConfigMaps and Secrets
    /// of their variables.
    pub(crate) fn client_objects(&self, set: &ManifestSet) -> BTreeSet<ObjectKey> {
        let (index, clients) = (
            Index::of(set),
            self.connections.iter().flat_map(|one| &one.clients).collect::<HashSet<_>>(),
        );
        let mut keys: BTreeSet<_> = self
            .connections
            .iter()
            .filter_map(|one| Some(one.dial.as_ref()?.service.clone()))
            .collect();
        for workload in
            set.workloads().filter(|workload| clients.contains(&workload.object.subject()))
        {
            keys.extend(
                variables(&index, &workload)
                    .into_iter()
                    .filter_map(|variable| Some(variable.source?.0)),
            );
            keys.insert(workload.object.key());
        }
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SET: &str = "
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {REDIS_PASSWORD: first}}
---
{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {app: redis}, ports: \
                       [{port: 6379}]}}
---
apiVersion: v1
kind: Pod
metadata: {name: redis, labels: {app: redis}}
spec: {containers: [{name: redis, image: redis, args: [--requirepass, $(REDIS_PASSWORD)], envFrom: \
                       [{secretRef: {name: login}}]}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, annotations: {a: b}}
spec:
  template:
    spec: {containers: [{name: web, image: 'web:1', env: [{name: REDIS_HOST, value: redis}], \
                       envFrom: [{secretRef: {name: login}}]}]}
";

    #[rstest::rstest]
    #[case::no_rotation("second", "first", &[])]
    #[case::not_in_the_template("a: b", "a: c", &[Outdated::Client])]
    #[case::another_image("web:1", "web:2", &[Outdated::Redis])]
    #[case::reloader("a: b", "reloader.stakater.com/auto: 'true'", &[Outdated::Redis])]
    #[case::reloader_for_another_secret("a: b", "secret.reloader.stakater.com/reload: tls", &[Outdated::Client])]
    fn a_client_keeps_its_password_until_it_restarts(
        #[case] from: &str,
        #[case] to: &str,
        #[case] expected: &[Outdated],
    ) {
        let [old, new] = [SET, &SET.replace("first", "second").replace(from, to)]
            .map(|text| ManifestSet::parse(text, "a.yaml").unwrap());
        let found: Vec<_> = Applications::of_upgrade(&old, &new)
            .connections
            .iter()
            .filter_map(|one| one.outdated)
            .collect();
        assert_eq!(found, expected);
    }

    #[rstest::rstest]
    fn a_password_that_only_one_version_shows_is_no_rotation(
        #[values(false, true)] is_new_hidden: bool,
        #[values("web:1", "web:2")] image: &str,
    ) {
        let variable =
            "{name: REDIS_PASSWORD, valueFrom: {secretKeyRef: {name: login, key: REDIS_PASSWORD}}}";
        let written = SET.replace(
            "redis}], envFrom: [{secretRef: {name: login}}",
            &format!("redis}}, {variable}"),
        );
        let written =
            written.replace("envFrom: [{secretRef: {name: login}}", &format!("env: [{variable}"));
        let hidden = written.split_once("---").unwrap().1;
        let (old, new) =
            if is_new_hidden { (written.as_str(), hidden) } else { (hidden, written.as_str()) };
        let [old, new] = [old, &new.replace("web:1", image)]
            .map(|text| ManifestSet::parse(text, "a.yaml").unwrap());
        let outdated: Vec<_> = Applications::of_upgrade(&old, &new)
            .connections
            .iter()
            .map(|one| (one.dial.is_some(), one.outdated))
            .collect();
        assert_eq!(outdated, [(true, None)]);
    }
}
