//! Finds the workloads that `--run-applications` starts: the applications that use a Redis, and the
//! workloads that those need, such as a database and its migration Job.
//!
//! An *application* is any workload that is not part of a Redis deployment. A *worker* is an
//! application that is started for its own sake. Its *backends* are the workloads that it connects
//! to.

use super::{
    AppConnection, ApplicationAnalysis, ConnectionFaultKind, Use, client::ClientContainer,
    destination::RedisNetwork,
};
use crate::{
    Container, ManifestSet, Object, ObjectIndex, ObjectKey, Roles, Workload, compose,
    object::index::service_selects, redis::roles::clients::settings, render::compose::Dns,
    resources::names_kind,
};
use std::collections::{BTreeMap, BTreeSet};

type ObjectKeys = BTreeSet<ObjectKey>;

/// Words in the name of a workload that waits for work.
const WORKER_NAMES: [&str; 4] = ["worker", "consumer", "subscriber", "listener"];

/// The user's permission to start applications.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunApplications {
    /// Each is `NAME`, `KIND/NAME` or `NAMESPACE/NAME`. An empty list stands for all applications
    /// that use Redis.
    pub names: Vec<String>,
    /// Whether only the named applications may start. This is set where an application's pods can
    /// reach the network.
    pub only_named: bool,
}

impl RunApplications {
    fn includes(&self, object: &Object) -> bool {
        self.names.iter().any(|name| object.is_called(name))
    }
}

impl Object {
    /// Whether `NAME`, `KIND/NAME` or `NAMESPACE/NAME` refers to this object.
    #[doc(hidden)]
    pub fn is_called(&self, reference: &str) -> bool {
        let mut parts = reference.rsplit('/');
        let Some(name) = parts.next() else { return false };

        // `written_name` and `is_claim_of_volume` accept the name in a Compose file, which may differ
        // from the Kubernetes name that it was given.
        let has_name = name == self.name()
            || name == self.written_name()
            || compose::is_claim_of_volume(self, name);
        has_name && parts.all(|part| part == self.namespace() || names_kind(part, self.kind()))
    }
}

/// An application that may listen to Redis.
#[derive(Debug)]
pub struct WorkerApplication {
    pub key: ObjectKey,
    /// The Redis workloads that it uses. Empty if the manifests do not say which.
    redis: ObjectKeys,
    /// The workloads that start with it, including itself.
    pub needed_workloads: ObjectKeys,
    /// The workloads that it needs and that the user has not allowed to start.
    pub forbidden: ObjectKeys,
}

/// The applications that a run starts.
#[derive(Debug, Default)]
pub struct Workers {
    applications: Vec<WorkerApplication>,
    /// The objects that the workers and Redis need.
    pub set: ManifestSet,
}

impl Workers {
    pub fn find(set: &ManifestSet, request: &RunApplications) -> Self {
        let index = ObjectIndex::new(set);
        let roles = Roles::from_index(&index);
        let links = links_by_application(&index, &roles);
        let workers = choose_workers(set, request, &links);

        let started = workers.iter().flat_map(|worker| &worker.needed_workloads);
        let objects = index.relevant_with(&roles, started).cloned().collect();
        Self { applications: workers, set: set.with_objects(objects) }
    }

    /// Returns the workers that use this Redis, or that may use any.
    pub fn using_redis<'w>(
        &'w self,
        redis: &'w ObjectKey,
    ) -> impl Iterator<Item = &'w WorkerApplication> {
        self.applications
            .iter()
            .filter(move |worker| worker.redis.is_empty() || worker.redis.contains(redis))
    }

    pub fn is_empty(&self) -> bool {
        self.applications.is_empty()
    }

    /// Whether a workload with this name is started.
    pub fn starts_workload(&self, name: &str) -> bool {
        self.set.objects.iter().filter(|object| object.is_called(name)).map(Object::key).any(
            |key| self.applications.iter().any(|worker| worker.needed_workloads.contains(&key)),
        )
    }

    /// Returns a text that changes whenever a worker, or anything that it needs, changes.
    pub fn fingerprint(&self) -> String {
        let hashes: BTreeSet<_> = self
            .set
            .objects
            .iter()
            .map(|object| format!("{}{:?}", object.hash(), compose::Restart::of(object)))
            .collect();
        hashes.into_iter().collect()
    }
}

/// Picks the applications that the request asks for, each with the workloads that it needs.
fn choose_workers(
    set: &ManifestSet,
    request: &RunApplications,
    links: &BTreeMap<ObjectKey, ApplicationLinks>,
) -> Vec<WorkerApplication> {
    let named: ObjectKeys =
        set.objects.iter().filter(|object| request.includes(object)).map(Object::key).collect();
    let backends_of_named: BTreeSet<&ObjectKey> = named
        .iter()
        .filter_map(|key| links.get(key))
        .flat_map(|application| &application.backends)
        .collect();

    // A workload without an entry in `links`, such as Redis itself, is no application and needs no
    // permission.
    let may_start =
        |key: &ObjectKey| !request.only_named || named.contains(key) || !links.contains_key(key);

    let mut workers = Vec::new();
    for (key, application) in links {
        let uses_redis = !application.redis.is_empty();
        let is_requested = if request.names.is_empty() {
            !request.only_named && uses_redis
        } else {
            named.contains(key)
        };
        // If the user names a worker and its database, the database starts only as a backend. A Job
        // likewise starts only for a worker.
        let is_only_backend = !uses_redis && backends_of_named.contains(key);
        if !is_requested || application.is_job || is_only_backend {
            continue;
        }

        let (mut needs, forbidden): (ObjectKeys, ObjectKeys) =
            needed_workloads(key, links).into_iter().partition(may_start);
        // A Job that the user has named runs for every worker.
        needs.extend(named.iter().filter(|key| key.kind == "Job").cloned());
        workers.push(WorkerApplication {
            key: key.clone(),
            redis: application.redis.clone(),
            needed_workloads: needs,
            forbidden,
        });
    }
    workers
}

/// Returns the names of the applications that seem to take work from a Redis. These are the ones
/// that are named like a worker. If there are none, they are the ones whose Redis is a queue.
pub fn likely_workers(set: &ManifestSet) -> Vec<String> {
    let roles = Roles::of(set);
    let applications = ApplicationAnalysis::from_set(set);
    let stated_use = None;
    let hides_findings = false;
    let queues: ObjectKeys = roles
        .redis
        .iter()
        .filter(|redis| {
            applications.usage(redis, stated_use, hides_findings).kind() == Some(Use::Queue)
        })
        .map(|redis| redis.server.id.workload.clone())
        .collect();

    let mut workers = Workers::find(set, &RunApplications::default()).applications;
    if workers.iter().any(has_worker_name) {
        workers.retain(has_worker_name);
    } else {
        workers.retain(|worker| !worker.redis.is_disjoint(&queues));
    }

    workers
        .iter()
        .filter_map(|worker| set.get(&worker.key))
        .map(|object| object.written_name().to_owned())
        .collect()
}

fn has_worker_name(worker: &WorkerApplication) -> bool {
    WORKER_NAMES.iter().any(|word| worker.key.name.contains(word))
}

/// The workloads that the settings of one application lead to.
struct ApplicationLinks {
    /// The Redis workloads that it uses.
    redis: ObjectKeys,
    /// All other workloads that it connects to or depends on.
    backends: ObjectKeys,
    is_job: bool,
}

/// Returns the links of each workload that is not part of a Redis deployment, except for CronJobs.
fn links_by_application(
    index: &ObjectIndex<'_>,
    roles: &Roles,
) -> BTreeMap<ObjectKey, ApplicationLinks> {
    let proxies = roles.proxies(index);
    let dns = Dns::new(index.manifests);
    let network = RedisNetwork::new(index, roles, &proxies);

    let mut redis_parts: BTreeSet<&ObjectKey> =
        roles.servers().map(|server| &server.id.workload).collect();
    redis_parts.extend(proxies.iter().map(|proxy| &proxy.id.workload));
    let exporters: BTreeSet<_> = roles
        .exporters
        .iter()
        .map(|exporter| (&exporter.id.workload, &exporter.id.pointer))
        .collect();

    let mut links = BTreeMap::new();
    for workload in index.manifests.workloads() {
        let key = workload.object.key();
        let containers: Vec<_> = workload
            .containers()
            .filter(|container| !container.init && !exporters.contains(&(&key, &container.pointer)))
            .collect();
        if redis_parts.contains(&key) || containers.is_empty() || key.kind == "CronJob" {
            continue;
        }

        let backends = backends(index, &dns, &workload);
        let has_redis_backend = backends.iter().any(|backend| redis_parts.contains(backend));
        let redis = used_redis(&network, &containers, &key.namespace, has_redis_backend);
        let is_job = workload.object.kind() == "Job";
        links.insert(key, ApplicationLinks { redis, backends, is_job });
    }
    links
}

/// Returns the Redis workloads that an application's containers use. If they seem to use a Redis
/// and nothing shows which, returns every Redis of the application's namespace.
fn used_redis(
    network: &RedisNetwork<'_>,
    containers: &[Container<'_>],
    namespace: &str,
    has_redis_backend: bool,
) -> ObjectKeys {
    // Reading a container also records in this scratch analysis what it uses each Redis for.
    let mut applications = ApplicationAnalysis::default();
    let mut connections: Vec<AppConnection> = Vec::new();
    for container in containers {
        connections.extend(
            applications.read_container(network, &ClientContainer::new(network.set, container)),
        );
    }
    connections.retain(|connection| !connection.has_fault(ConnectionFaultKind::SwitchedOff));

    let internal: Vec<_> =
        connections.iter().filter(|connection| !connection.is_external).collect();
    let mut redis: ObjectKeys =
        internal.iter().flat_map(|connection| connection.redis.clone()).collect();
    // A worker may have the address of Redis in its code, and so have no connection. A purpose is
    // still recorded for its Redis, for example if its command starts Celery.
    redis.extend(applications.purpose_hints.into_keys());

    // The application has an address that leads to no known Redis, or it has no address at all but
    // depends on a part of a Redis deployment.
    let has_internal_address = !internal.is_empty();
    let only_depends_on_redis = connections.is_empty() && has_redis_backend;
    let may_use_redis = has_internal_address || only_depends_on_redis;
    if redis.is_empty() && may_use_redis {
        let in_namespace = network.redis_in(namespace).iter();
        redis.extend(in_namespace.map(|redis| redis.server.id.workload.clone()));
    }
    redis
}

/// Returns the other workloads that a workload connects to: those behind the Services that its
/// settings and commands name, and those that a Compose service depends on.
fn backends<'s>(index: &ObjectIndex<'s>, dns: &Dns<'s>, workload: &Workload<'_>) -> ObjectKeys {
    let mut texts = Vec::new();
    for container in workload.containers() {
        texts.extend(
            settings::for_container(index, &container)
                .into_iter()
                .filter_map(|setting| setting.value),
        );
        texts.extend(["command", "args"].map(|field| container.json[field].to_string()));
    }

    let namespace = workload.object.namespace();
    // Any word may be a host: `postgres://db:5432` gives `postgres`, `db` and `5432`. Only those
    // that name a Service count.
    let hosts = texts.iter().flat_map(|text| text.split(is_host_separator));
    let named_services = hosts.filter_map(|host| service_of_host(index, host, namespace));

    let mut keys = ObjectKeys::new();
    for service in named_services.chain(dns.dependencies(workload.object)) {
        let selected = index
            .selectable_workloads(service)
            .iter()
            .filter(|other| service_selects(service, other));
        keys.extend(selected.map(|other| other.object.key()));
    }
    keys.remove(&workload.object.key());
    keys
}

fn is_host_separator(letter: char) -> bool {
    !letter.is_alphanumeric() && !"-.".contains(letter)
}

/// Finds the Service of a host that is `SERVICE`, `SERVICE.NAMESPACE` or `POD.SERVICE`.
fn service_of_host<'s>(
    index: &ObjectIndex<'s>,
    host: &str,
    own_namespace: &str,
) -> Option<&'s Object> {
    let labels: Vec<&str> = host.split('.').take(3).collect();
    // First try `SERVICE.NAMESPACE`, which may follow the name of a pod. Otherwise the last label
    // is a Service in the workload's own namespace.
    for pair in labels.windows(2) {
        if let [name, namespace] = *pair
            && let Some(service) = index.named("Service", namespace, name)
        {
            return Some(service);
        }
    }
    index.named("Service", own_namespace, labels.last()?)
}

/// Returns the worker, its direct and indirect backends, and the Jobs that prepare one of these,
/// such as a migration.
fn needed_workloads(
    worker: &ObjectKey,
    links: &BTreeMap<ObjectKey, ApplicationLinks>,
) -> ObjectKeys {
    let mut needs = ObjectKeys::new();
    let mut pending = vec![worker];
    while let Some(key) = pending.pop() {
        let is_new = needs.insert(key.clone());
        if is_new && let Some(application) = links.get(key) {
            pending.extend(&application.backends);
        }
    }

    // A Job prepares a workload if it connects to it, as a migration does to its database. Redis
    // itself has no entry in `links`, so a Job that only connects to Redis is not needed.
    let is_needed_application = |key: &ObjectKey| needs.contains(key) && links.contains_key(key);
    let mut jobs = ObjectKeys::new();
    for (key, application) in links {
        if application.is_job && application.backends.iter().any(is_needed_application) {
            jobs.insert(key.clone());
        }
    }

    needs.extend(jobs);
    needs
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
        let line = |worker: &WorkerApplication| {
            worker
                .needed_workloads
                .iter()
                .fold(format!("{}:", worker.key.name), |line, key| format!("{line} {}", key.name))
        };
        assert_eq!(workers.applications.iter().map(line).collect::<String>(), expected);
        assert_eq!(
            workers.set.of_kind("Service").any(|service| service.name() == "db"),
            expected.contains("db")
        );
    }
}
