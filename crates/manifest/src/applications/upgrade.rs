//! Finds the connections from applications to Redis that exist during an upgrade from one version
//! of the manifests to another.
//!
//! A container reads its variables once, so a workload that is not restarted keeps the old values.
//! An old client may therefore meet the new Redis, and a new client the old Redis.
//!
//! The login [`ClientLogin::TestCredentials`] means that the manifests do not show the credentials,
//! so the test uses its own.

use super::{AppConnection, ApplicationAnalysis, ClientLogin, Dial, connection::Outdated};
use crate::{
    FactSource, ManifestSet, Object, ObjectIndex, ObjectKey, Roles, Workload,
    object::json,
    redis::roles::{Redis, Variable},
    render::compose::Wording,
};
use std::collections::{BTreeSet, HashMap, HashSet};

/// A workload whose pods keep running through the upgrade.
struct UnrestartedWorkload<'n> {
    /// The workload in the new set.
    workload: Workload<'n>,
    /// How certain it is that its pods keep their old settings.
    source: FactSource,
}

/// A connection that works at least until a restart or a failover, with its dial.
#[derive(Clone, Copy)]
struct DialedConnection<'c> {
    connection: &'c AppConnection,
    dial: &'c Dial,
}

/// Returns the names of the ConfigMaps and Secrets that were added, removed or changed.
pub fn changed_configuration(old: &ManifestSet, new: &ManifestSet) -> BTreeSet<String> {
    let mut names = differing_configuration(old, &ObjectIndex::new(new));
    names.extend(differing_configuration(new, &ObjectIndex::new(old)));
    names
}

/// Returns the names of the ConfigMaps and Secrets of `set` that `other` lacks, or has with other
/// content.
fn differing_configuration(set: &ManifestSet, other: &ObjectIndex<'_>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for object in set.of_kind("ConfigMap").chain(set.of_kind("Secret")) {
        let counterpart = other.get(&object.key());
        if counterpart.is_none_or(|counterpart| counterpart.json != object.json) {
            names.insert(object.name().to_owned());
        }
    }
    names
}

/// Whether a workload's annotations ask Reloader or Wave to restart it when the ConfigMaps and
/// Secrets with the names in `changed` change.
pub fn is_reloaded(workload: &Object, changed: &BTreeSet<String>) -> bool {
    ["/metadata/annotations", "/spec/template/metadata/annotations"]
        .into_iter()
        .flat_map(|pointer| json::texts(&workload.json, pointer))
        .any(|(key, value)| annotation_requests_restart(&key, &value, changed))
}

fn annotation_requests_restart(key: &str, value: &str, changed: &BTreeSet<String>) -> bool {
    // Reloader's keys may have a prefix, as in `secret.reloader.stakater.com/reload`.
    match key.split_once("reloader.stakater.com/") {
        Some((_, "reload")) => {
            value.split(',').any(|name| changed.contains(name.trim()) || name.contains('*'))
        }
        Some((_, "auto" | "search")) => value == "true",
        _ => key == "wave.pusher.com/update-on-config-change" && value == "true",
    }
}

fn variables(index: &ObjectIndex<'_>, workload: &Workload<'_>) -> Vec<Variable> {
    workload.containers().flat_map(|container| index.environment(&container)).collect()
}

/// Returns the name and the value of each variable of a workload.
fn variable_values(
    index: &ObjectIndex<'_>,
    workload: &Workload<'_>,
) -> Vec<(String, Option<String>)> {
    variables(index, workload).into_iter().map(|variable| (variable.name, variable.value)).collect()
}

/// Returns the workloads that the upgrade does not restart, by the names that reports give them.
fn unrestarted_workloads<'n>(
    old: &ManifestSet,
    new: &'n ManifestSet,
) -> HashMap<String, UnrestartedWorkload<'n>> {
    let changed = changed_configuration(old, new);
    let old_index = ObjectIndex::new(old);
    let new_index = ObjectIndex::new(new);

    let mut not_restarted = HashMap::new();
    for workload in new.workloads() {
        let Some(previous) = old_index.get(&workload.object.key()).and_then(Workload::of) else {
            continue;
        };
        let keeps_running = previous.lasts();
        let had_pods = keeps_running && previous.replicas() != Some(0);
        let has_new_template =
            previous.object.at(previous.template) != workload.object.at(workload.template);
        let gets_new_pods = !had_pods || has_new_template || is_reloaded(workload.object, &changed);
        if gets_new_pods {
            continue;
        }

        let has_other_variables =
            variable_values(&old_index, &previous) != variable_values(&new_index, &workload);
        // A running container never sees a changed variable. It does see a changed mounted file,
        // so there we can only assume that the application does not read the file again.
        let source =
            FactSource::written_if(has_other_variables, "it reads its files only at its start");
        not_restarted
            .insert(workload.object.report_name(), UnrestartedWorkload { workload, source });
    }
    not_restarted
}

/// Whether the password of a Redis comes from a Secret or ConfigMap that is not in the manifests.
fn has_unknown_password(redis: &Redis) -> bool {
    let Some(password) = &redis.password else { return false };
    password.value.is_none() && password.source.is_some()
}

/// Returns the connection of the clients that go on using `old_connection`, although the manifests
/// give them other settings. Returns `None` if there are no such clients.
///
/// For example, an upgrade changes the password in a Secret, and the application is not restarted.
/// It then sends the old password to the new Redis.
fn outdated_client_connection(
    old_connection: &AppConnection,
    new_connections_by_client: &HashMap<&String, Vec<DialedConnection<'_>>>,
    not_restarted: &HashMap<String, UnrestartedWorkload<'_>>,
) -> Option<AppConnection> {
    let old_dial = old_connection.working_dial()?;

    let mut clients = Vec::new();
    for client in &old_connection.clients {
        let Some(new_connections) = new_connections_by_client.get(client) else { continue };
        let has_changed = new_connections.iter().all(|new| !new.dial.has_settings_of(old_dial));
        if has_changed && not_restarted.contains_key(client) {
            clients.push(client.clone());
        }
    }

    // Sources sort from certain to assumed. The most certain client stands for all of them.
    clients.sort_by_key(|client| &not_restarted[client].source);
    let first_client = clients.first()?;
    let UnrestartedWorkload { workload, source: client_source } = &not_restarted[first_client];

    // Find the new connection that replaces the old one. Prefer one to the same Redis, and then one
    // from the same setting, such as `REDIS_URL`. `false` sorts first.
    let successor = *new_connections_by_client[first_client].iter().min_by_key(|new| {
        (
            new.connection.redis != old_connection.redis,
            new.connection.setting != old_connection.setting,
        )
    })?;

    let mut sources = old_connection.sources.clone();
    // `max` picks the less certain of the two sources.
    sources.host = sources.host.max(client_source.clone());
    // The client still dials with its old settings, but it reaches the new server.
    let dial = Dial {
        server: successor.dial.server.clone(),
        pod: successor.dial.pod.clone(),
        login: old_dial.login_towards(successor.dial),
        ..old_dial.clone()
    };
    Some(AppConnection {
        workload: workload.object.key(),
        place: workload.object.place_of(workload.template),
        address: old_connection.address.clone(),
        dial: Some(dial),
        fault: None,
        outdated: Some(Outdated::Client),
        clients,
        sources,
        ..successor.connection.clone()
    })
}

impl AppConnection {
    /// Returns the dial, unless the manifests show that the connection fails from the start.
    fn working_dial(&self) -> Option<&Dial> {
        let fails_at_once =
            self.fault.as_ref().is_some_and(|fault| !fault.kind.needs_restart_or_failover());
        if fails_at_once { None } else { self.dial.as_ref() }
    }
}

impl Dial {
    /// Whether this new dial comes from the same client settings as the `old` one.
    fn has_settings_of(&self, old: &Self) -> bool {
        let has_same_address = self.hosts == old.hosts && self.via == old.via;
        let has_same_options = self.database == old.database && self.tls == old.tls;
        has_same_address && has_same_options && self.login == old.login_towards(self)
    }

    /// Returns the login that this old dial sends to the Redis of the `new` dial.
    ///
    /// That is its own login, unless one version does not show its credentials (`TestCredentials`),
    /// for example because their Secret is not in the manifests. The credentials are then taken to
    /// be the same in both versions.
    fn login_towards(&self, new: &Self) -> ClientLogin {
        match (&self.login, &new.login) {
            (ClientLogin::TestCredentials, _)
            | (ClientLogin::Given { .. }, ClientLogin::TestCredentials) => new.login.clone(),
            _ => self.login.clone(),
        }
    }
}

impl ApplicationAnalysis {
    /// Analyzes `new_set`, and adds a connection wherever one end may still have the settings of
    /// `old_set`.
    pub fn for_upgrade(old_set: &ManifestSet, new_set: &ManifestSet) -> Self {
        let old_analysis = Self::from_set(old_set);
        let mut new_analysis = Self::from_set(new_set);
        let not_restarted = unrestarted_workloads(old_set, new_set);

        for connection in &mut new_analysis.connections {
            connection.old_logins = old_analysis.working_logins(&connection.clients);
        }

        let mut outdated = new_analysis.connections_of_old_clients(&old_analysis, &not_restarted);
        outdated.extend(new_analysis.connections_to_old_redis(
            &old_analysis,
            &not_restarted,
            old_set,
            new_set,
        ));
        for connection in outdated {
            let index = new_analysis.connections.len();
            for redis in &connection.redis {
                new_analysis
                    .connection_indices_by_redis
                    .entry(redis.clone())
                    .or_default()
                    .push(index);
            }
            new_analysis.connections.push(connection);
        }

        new_analysis.wording = Wording::of(old_set.objects.iter().chain(&new_set.objects));
        new_analysis.passwords.extend(old_analysis.passwords);
        new_analysis
    }

    /// Returns the logins with which any of these clients reach a Redis.
    fn working_logins(&self, clients: &[String]) -> Vec<ClientLogin> {
        let mut logins = Vec::new();
        for connection in &self.connections {
            let is_of_clients = connection.clients.iter().any(|client| clients.contains(client));
            if is_of_clients && let Some(dial) = connection.working_dial() {
                logins.push(dial.login.clone());
            }
        }
        logins
    }

    /// Returns the old connections that clients keep because they are not restarted, although the
    /// new manifests give them others.
    fn connections_of_old_clients(
        &self,
        old_analysis: &Self,
        not_restarted: &HashMap<String, UnrestartedWorkload<'_>>,
    ) -> Vec<AppConnection> {
        let mut new_connections_by_client: HashMap<&String, Vec<DialedConnection<'_>>> =
            HashMap::new();
        for connection in &self.connections {
            let Some(dial) = connection.working_dial() else { continue };
            for client in &connection.clients {
                new_connections_by_client
                    .entry(client)
                    .or_default()
                    .push(DialedConnection { connection, dial });
            }
        }

        old_analysis
            .connections
            .iter()
            .filter_map(|old_connection| {
                outdated_client_connection(
                    old_connection,
                    &new_connections_by_client,
                    not_restarted,
                )
            })
            .collect()
    }

    /// Returns the connections of restarted pods with a login that no client had before. The old
    /// Redis may not accept that login.
    fn connections_to_old_redis(
        &self,
        old_analysis: &Self,
        not_restarted: &HashMap<String, UnrestartedWorkload<'_>>,
        old_set: &ManifestSet,
        new_set: &ManifestSet,
    ) -> Vec<AppConnection> {
        let mut old_logins = HashSet::new();
        for connection in &old_analysis.connections {
            if let Some(dial) = &connection.dial {
                old_logins.insert((&connection.redis, &dial.login));
            }
        }

        let has_job = new_set.of_kind("Job").next().is_some();
        let with_unknown_password: HashSet<ObjectKey> = Roles::of(old_set)
            .redis
            .into_iter()
            .filter(has_unknown_password)
            .map(|redis| redis.server.id.workload)
            .collect();

        let mut outdated = Vec::new();
        for connection in &self.connections {
            let Some(dial) = connection.working_dial() else { continue };
            // Skip a login if the manifests cannot show whether the old Redis accepts it.
            let is_undecidable = match &dial.login {
                ClientLogin::TestCredentials => true,
                ClientLogin::Anonymous => false,
                // A Job of the new version may create this ACL user in the running Redis.
                ClientLogin::Given { user: Some(_), .. } if has_job => true,
                ClientLogin::Given { .. } => {
                    connection.redis.iter().any(|redis| with_unknown_password.contains(redis))
                }
            };
            if is_undecidable || old_logins.contains(&(&connection.redis, &dial.login)) {
                continue;
            }

            let mut clients = connection.clients.clone();
            clients.retain(|client| !not_restarted.contains_key(client));
            if !clients.is_empty() {
                outdated.push(AppConnection {
                    clients,
                    fault: None,
                    outdated: Some(Outdated::Redis),
                    ..connection.clone()
                });
            }
        }
        outdated
    }

    /// Returns the workloads that have a connection, the Services that they dial, and the
    /// ConfigMaps and Secrets that hold their variables.
    pub fn client_objects(&self, set: &ManifestSet) -> BTreeSet<ObjectKey> {
        let index = ObjectIndex::new(set);
        let clients: HashSet<&String> =
            self.connections.iter().flat_map(|connection| &connection.clients).collect();

        let dials = self.connections.iter().filter_map(|connection| connection.dial.as_ref());
        let mut keys: BTreeSet<ObjectKey> = dials.map(|dial| dial.service.clone()).collect();

        for workload in set.workloads() {
            if !clients.contains(&workload.object.report_name()) {
                continue;
            }

            for variable in variables(&index, &workload) {
                if let Some((config_map_or_secret, _)) = variable.source {
                    keys.insert(config_map_or_secret);
                }
            }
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
        let found: Vec<_> = ApplicationAnalysis::for_upgrade(&old, &new)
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
        let outdated: Vec<_> = ApplicationAnalysis::for_upgrade(&old, &new)
            .connections
            .iter()
            .map(|one| (one.dial.is_some(), one.outdated))
            .collect();
        assert_eq!(outdated, [(true, None)]);
    }
}
