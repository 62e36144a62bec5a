//! Finds the workloads that `--run-applications` starts: those that use a Redis, and those that
//! they need.

use super::{Applications, FaultKind, Use, client::Client, destination::Network};
use crate::manifest::{
    Index, ManifestSet, Object, ObjectKey, Roles, Workload, object::index::leads_to,
    redis::roles::clients::settings, render::compose::Dns, resources::names_kind,
};
use std::collections::{BTreeMap, BTreeSet};

type Keys = BTreeSet<ObjectKey>;

/// Parts of the name of a workload that waits for work.
const WORKER_NAMES: [&str; 4] = ["worker", "consumer", "subscriber", "listener"];

/// The user's permission to start applications.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RunApplications {
    /// `NAME`, `KIND/NAME` or `NAMESPACE/NAME`. Empty for all that use Redis.
    pub(crate) names: Vec<String>,
    /// Pods can reach the network, so nothing else may start.
    pub(crate) only_named: bool,
}

impl RunApplications {
    fn includes(&self, object: &Object) -> bool {
        self.names.iter().any(|name| object.is_called(name))
    }
}

impl Object {
    /// Whether `NAME`, `KIND/NAME` or `NAMESPACE/NAME` means this object.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        let mut parts = name.rsplit('/');
        parts.next().is_some_and(|name| {
            name == self.name() || name == self.written_name() || self.is_of_volume(name)
        }) && parts.all(|part| part == self.namespace() || names_kind(part, self.kind()))
    }
}

/// A workload that may listen to Redis.
#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) key: ObjectKey,
    /// The Redis workloads that it uses; empty if the manifests do not say which.
    redis: Keys,
    /// The workloads that start with it.
    pub(crate) needs: Keys,
    /// Those that it needs and that may not start.
    pub(crate) forbidden: Keys,
}

#[derive(Debug, Default)]
pub(crate) struct Workers {
    all: Vec<Worker>,
    /// What they and Redis need.
    pub(crate) set: ManifestSet,
}

impl Workers {
    pub(crate) fn find(set: &ManifestSet, request: &RunApplications) -> Self {
        let index = Index::of(set);
        let roles = Roles::of_index(&index);
        let links = links(&index, &roles);
        let named: Keys =
            set.objects.iter().filter(|object| request.includes(object)).map(Object::key).collect();
        let needed_by_named: BTreeSet<&ObjectKey> =
            named.iter().filter_map(|key| links.get(key)).flat_map(|its| &its.backends).collect();
        let is_worker = |key: &ObjectKey, its: &Links| {
            let is_chosen = if request.names.is_empty() {
                !request.only_named && !its.redis.is_empty()
            } else {
                named.contains(key)
            };
            is_chosen && !its.is_job && (!its.redis.is_empty() || !needed_by_named.contains(key))
        };
        let worker = |(key, its): (&ObjectKey, &Links)| {
            let may_start = |key: &ObjectKey| {
                !request.only_named || named.contains(key) || !links.contains_key(key)
            };
            let (mut needs, forbidden): (Keys, Keys) =
                needs_of(key, &links).into_iter().partition(may_start);
            needs.extend(named.iter().filter(|key| key.kind == "Job").cloned());
            Worker { key: key.clone(), redis: its.redis.clone(), needs, forbidden }
        };
        let all: Vec<Worker> =
            links.iter().filter(|(key, its)| is_worker(key, its)).map(worker).collect();
        let objects = index
            .relevant_with(&roles, all.iter().flat_map(|worker| &worker.needs))
            .cloned()
            .collect();
        Self { all, set: ManifestSet { objects, remarks: set.remarks.clone() } }
    }

    pub(crate) fn of<'w>(&'w self, redis: &'w ObjectKey) -> impl Iterator<Item = &'w Worker> {
        self.all
            .iter()
            .filter(move |worker| worker.redis.is_empty() || worker.redis.contains(redis))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether a workload of this name starts.
    pub(crate) fn starts(&self, name: &str) -> bool {
        self.set.objects.iter().any(|object| {
            object.is_called(name)
                && self.all.iter().any(|worker| worker.needs.contains(&object.key()))
        })
    }

    /// Differs if a worker does, or anything that it needs.
    pub(crate) fn fingerprint(&self) -> String {
        let objects: BTreeSet<_> = self
            .set
            .objects
            .iter()
            .map(|object| format!("{}{:?}", object.hash(), object.restart()))
            .collect();
        objects.into_iter().collect()
    }
}

/// The names of the applications that seem to take work from a Redis: by their name, or because
/// that Redis is a queue.
pub(crate) fn likely_workers(set: &ManifestSet) -> Vec<String> {
    let (roles, applications) = (Roles::of(set), Applications::of_set(set));
    let queues = roles
        .redis
        .iter()
        .filter(|redis| applications.usage(redis, None, false).kind() == Some(Use::Queue));
    let queues: Keys = queues.map(|redis| redis.server.id.workload.clone()).collect();

    let all = Workers::find(set, &RunApplications::default()).all;
    let has_the_name =
        |worker: &Worker| WORKER_NAMES.iter().any(|word| worker.key.name.contains(word));
    let has_named_ones = all.iter().any(has_the_name);
    let is_likely = |worker: &&Worker| {
        if has_named_ones { has_the_name(worker) } else { !worker.redis.is_disjoint(&queues) }
    };
    all.iter()
        .filter(is_likely)
        .filter_map(|worker| set.get(&worker.key))
        .map(|object| object.written_name().to_owned())
        .collect()
}

/// What the settings of one application lead to.
struct Links {
    redis: Keys,
    backends: Keys,
    is_job: bool,
}

/// Those of each workload that is no part of a Redis deployment.
fn links(set: &Index<'_>, roles: &Roles) -> BTreeMap<ObjectKey, Links> {
    let (proxies, dns) = (roles.proxies(set), Dns::of(set.all));
    let network = Network::of(set, roles, &proxies);
    let parts =
        roles.servers().map(|server| &server.id).chain(proxies.iter().map(|proxy| &proxy.id));
    let parts: BTreeSet<&ObjectKey> = parts.map(|id| &id.workload).collect();
    let exporters: BTreeSet<_> = roles
        .exporters
        .iter()
        .map(|exporter| (&exporter.id.workload, &exporter.id.pointer))
        .collect();
    let of = |workload: Workload<'_>| {
        let (key, mut found) = (workload.object.key(), Applications::default());
        let own: Vec<_> = workload
            .containers()
            .filter(|own| !own.init && !exporters.contains(&(&key, &own.pointer)))
            .collect();
        if parts.contains(&key) || own.is_empty() || key.kind == "CronJob" {
            return None;
        }
        let mut connections: Vec<_> =
            own.iter().flat_map(|own| found.read(&network, &Client::of(set, own))).collect();
        connections.retain(|connection| !connection.has_fault(FaultKind::SwitchedOff));
        let backends = backends(set, &dns, &workload);
        let internal = || connections.iter().filter(|connection| !connection.is_external);
        let mut redis: Keys = internal()
            .flat_map(|connection| connection.redis.clone())
            .chain(found.hints.into_keys())
            .collect();
        let may_use_one = internal().next().is_some()
            || connections.is_empty() && backends.iter().any(|key| parts.contains(key));
        if redis.is_empty() && may_use_one {
            redis.extend(
                network
                    .redis_in(&key.namespace)
                    .iter()
                    .map(|redis| redis.server.id.workload.clone()),
            );
        }
        Some((key, Links { redis, backends, is_job: workload.object.kind() == "Job" }))
    };
    set.all.workloads().filter_map(of).collect()
}

/// The other workloads whose Services its settings name, and those that a Compose service depends
/// on.
fn backends<'s>(set: &Index<'s>, dns: &Dns<'s>, workload: &Workload<'_>) -> Keys {
    let mut texts = Vec::new();
    for container in workload.containers() {
        texts.extend(settings::of(set, &container).into_iter().filter_map(|setting| setting.value));
        texts.extend(["command", "args"].map(|field| container.json[field].to_string()));
    }
    let hosts = texts.iter().flat_map(|text| {
        text.split(|letter: char| !letter.is_alphanumeric() && !"-.".contains(letter))
    });
    let named = hosts.filter_map(|host| {
        // `SERVICE`, `SERVICE.NAMESPACE` or `POD.SERVICE`.
        let (labels, own) = (Vec::from_iter(host.split('.').take(3)), workload.object.namespace());
        let qualified = labels.windows(2).find_map(|pair| set.named("Service", pair[1], pair[0]));
        qualified.or_else(|| set.named("Service", own, labels.last()?))
    });
    let behind = |service: &'s Object| {
        set.candidates(service).iter().filter(move |other| leads_to(service, other))
    };
    let keys = named
        .chain(dns.dependencies(workload.object))
        .flat_map(behind)
        .map(|other| other.object.key());
    keys.filter(|key| *key != workload.object.key()).collect()
}

/// The worker, its backends and theirs, and the Jobs that prepare one, such as a migration.
fn needs_of(worker: &ObjectKey, links: &BTreeMap<ObjectKey, Links>) -> Keys {
    let (mut needs, mut open) = (Keys::new(), vec![worker]);
    while let Some(key) = open.pop() {
        if needs.insert(key.clone()) {
            open.extend(links.get(key).into_iter().flat_map(|its| &its.backends));
        }
    }
    let prepares = |its: &Links| {
        its.is_job && its.backends.iter().any(|key| needs.contains(key) && links.contains_key(key))
    };
    let jobs: Keys =
        links.iter().filter(|(_, its)| prepares(its)).map(|(key, _)| key.clone()).collect();
    &needs | &jobs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shop() -> ManifestSet {
        let pods = [
            ("redis", 6379, ""),
            (
                "worker",
                80,
                "{name: BROKER_URL, value: 'redis://redis'}, {name: DATABASE, value: \
                 'postgres://db.default.svc/a'}",
            ),
            ("db", 5432, ""),
            ("blog", 80, "{name: REDIS_URL, value: 'redis://redis.example.com'}"),
        ];
        let pods = pods.map(|(name, port, env)| {
            format!(
                "{{apiVersion: v1, kind: Pod, metadata: {{name: {name}, labels: {{app: \
                 {name}}}}}, spec: {{containers: [{{name: a, image: {name}, env: [{env}]}}]}}}}
---\n{{apiVersion: v1, kind: Service, metadata: {{name: {name}}}, spec: {{selector: {{app: \
                 {name}}}, ports: [{{port: {port}}}]}}}}\n---\n"
            )
        });
        let job = "{apiVersion: batch/v1, kind: Job, metadata: {name: migrate}, spec: {template: \
                   {spec: {containers: [{name: a, image: a, args: [db]}]}}}}";
        ManifestSet::parse(&(pods.concat() + job), "shop.yaml").expect("manifests")
    }

    #[rstest::rstest]
    #[case::all(&[], false, "worker: migrate db redis worker")]
    #[case::nothing_unnamed_reaches_the_network(&[], true, "")]
    #[case::nor_does_a_backend(&["worker"], true, "worker: redis worker")]
    #[case::a_named_backend_is_no_worker(&["pod/worker", "default/db"], true, "worker: db redis worker")]
    #[case::its_address_may_be_in_its_image(&["db"], true, "db: db")]
    fn workers_start_with_what_they_need(
        #[case] names: &[&str],
        #[case] only_named: bool,
        #[case] expected: &str,
    ) {
        let workers = Workers::find(
            &shop(),
            &RunApplications { names: names.iter().map(ToString::to_string).collect(), only_named },
        );
        let line = |worker: &Worker| {
            worker
                .needs
                .iter()
                .fold(format!("{}:", worker.key.name), |line, key| format!("{line} {}", key.name))
        };
        assert_eq!(workers.all.iter().map(line).collect::<String>(), expected);
        assert_eq!(
            workers.set.of_kind("Service").any(|service| service.name() == "db"),
            expected.contains("db")
        );
    }
}
