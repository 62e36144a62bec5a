//! Finds the addresses that a container is given in its variables, arguments and files. A client
//! has one of a Service of Redis.

mod address;
pub(super) mod calls;
pub(in crate::manifest) mod configured;
pub(in crate::manifest) mod settings;

use super::{ServicePort, environment::Variable, mounted::File};
use crate::manifest::{Container, Index, Object, ObjectKey, Place, json::list, object::index};
use serde_json::Value;
use std::{
    collections::{HashMap, HashSet},
    net::IpAddr,
};

/// One way in which a container names a Service of Redis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The Service.
    pub service: ObjectKey,
    /// As it is written, without scheme, port and password.
    pub host: String,
    /// The port, where it is written with the host or beside it (`REDIS_PORT`).
    pub port: Option<u16>,
    /// The database's number, where it is written in the URL or beside it (`REDIS_DB`).
    pub database: Option<u32>,
    /// The variable, flag or key that holds it; empty where it has no name, as in a script.
    pub variable: String,
    /// Where it is written.
    pub place: Place,
}

/// The Services of Redis and Sentinel.
#[derive(Default)]
pub(super) struct Services {
    /// By namespace and name, each with its rank.
    ranked: HashMap<String, HashMap<String, (usize, ServicePort)>>,
    names: HashSet<String>,
}

impl Services {
    pub(super) fn of(services: impl Iterator<Item = ServicePort>) -> Self {
        let mut all = Self::default();
        for (rank, service) in services.enumerate() {
            all.names.insert(service.key.name.clone());
            all.ranked
                .entry(service.key.namespace.clone())
                .or_default()
                .entry(service.key.name.clone())
                .or_insert((rank, service));
        }
        all
    }

    fn are_named_in(&self, text: &str) -> bool {
        words(&text.to_ascii_lowercase()).any(|word| self.names.contains(word))
    }

    /// The first one that a name [`leads_to`].
    fn find(&self, host: &str, from: &str) -> Option<&ServicePort> {
        let namespaces = host
            .split('.')
            .skip(1)
            .take(2)
            .chain([from])
            .filter_map(|namespace| self.ranked.get(namespace));
        let named = namespaces
            .flat_map(|services| host.split('.').take(2).filter_map(|name| services.get(name)));
        named
            .filter(|(_, service)| leads_to(host, &service.key, service.headless, from))
            .min_by_key(|(rank, _)| rank)
            .map(|(_, service)| service)
    }
}

/// All ways in which a container names one of these Services.
pub(super) fn addresses(
    container: &Container<'_>,
    environment: &[Variable],
    files: &[File],
    services: &Services,
) -> Vec<Address> {
    // Most containers name none, and reading their settings would take most of the time.
    if !texts(container, environment, files).any(|text| services.are_named_in(text)) {
        return Vec::new();
    }
    let namespace = container.workload.object.namespace();
    let settings = settings::read(container, environment, files);
    let lines: Vec<_> = files
        .iter()
        .filter(|file| services.are_named_in(&file.content))
        .flat_map(settings::lines)
        .collect();
    let mut found: Vec<Address> = Vec::new();
    for setting in settings
        .iter()
        .chain(&lines)
        .filter(|one| one.value.as_deref().is_some_and(|value| services.are_named_in(value)))
    {
        for written in configured::mentioned(setting, &settings, |host| {
            services.find(host, namespace).is_some()
        }) {
            for (host, port) in written.hosts {
                let Some(service) = services.find(&host, namespace) else { continue };
                let address = Address {
                    service: service.key.clone(),
                    host,
                    port,
                    database: written.database,
                    variable: setting.name.clone(),
                    place: setting.place.clone(),
                };
                if !found.iter().any(|earlier| address.repeats(earlier)) {
                    found.push(address);
                }
            }
        }
    }
    found
}

/// Whether a container names a domain, an IP address or a Service that does not lead to the pods of
/// its manifests.
pub(in crate::manifest) fn may_name_outside_host(
    set: &Index<'_>,
    container: &Container<'_>,
) -> bool {
    let environment = set.environment(container);
    let files = set.mounted_files(container);
    let from = container.workload.object.namespace();
    let (inside, outside): (Vec<&Object>, Vec<&Object>) =
        set.all.of_kind("Service").partition(|service| has_pods(set, service));
    let mut texts = texts(container, &environment, &files);
    texts.any(|text| {
        outside.iter().any(|service| mentions(text, service, from))
            || has_other_host(text, &inside, from)
    })
}

/// An ExternalName Service ignores its selector, and one without a selector has endpoints that can
/// be anywhere.
fn has_pods<'s>(set: &Index<'s>, service: &'s Object) -> bool {
    service.str_at("/spec/type") != Some("ExternalName")
        && set.candidates(service).iter().any(|workload| index::leads_to(service, workload))
}

/// Whether a text has the name of the Service as a word, or one of the variables that hold its
/// address.
fn mentions(text: &str, service: &Object, from: &str) -> bool {
    if service.namespace() != from {
        // A variable may stand for the namespace.
        return [service.namespace(), "$"]
            .iter()
            .any(|rest| text.to_ascii_lowercase().contains(&format!("{}.{rest}", service.name())));
    }
    let prefix = service.name().to_ascii_uppercase().replace('-', "_");
    let has_variable =
        ["_SERVICE_HOST", "_PORT"].iter().any(|ending| text.contains(&format!("{prefix}{ending}")));
    has_variable || words(text).any(|word| word.eq_ignore_ascii_case(service.name()))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-')
        .map(|word| word.trim_start_matches('-'))
}

fn has_other_host(text: &str, services: &[&Object], from: &str) -> bool {
    let mut hosts = address::Address::within(text, false).flat_map(|address| address.hosts);
    hosts.any(|(host, port)| is_remote_name(&host, port) && !is_service(services, &host, from))
}

/// In doubt, a word with a dot is a host.
fn is_remote_name(word: &str, port: Option<u16>) -> bool {
    /// Endings of files, and of the calls in a Lua script.
    const NO_DOMAINS: [&str; 14] = [
        "acl", "aof", "call", "conf", "crt", "csv", "json", "key", "log", "lua", "pem", "rdb",
        "sh", "txt",
    ];
    if let Ok(address) = word.parse::<IpAddr>() {
        return !address.is_loopback() && !address.is_unspecified();
    }
    let Some((_, ending)) = word.trim_end_matches('.').rsplit_once('.') else { return false };
    let follows_variable = word.starts_with(".svc");
    let is_file = port.is_none() && NO_DOMAINS.contains(&ending);
    ending.starts_with(char::is_alphabetic) && !is_file && !follows_variable
}

/// Whether it names one of these Services, or one of its pods.
fn is_service(services: &[&Object], host: &str, from: &str) -> bool {
    // A variable leaves the name of the pod empty.
    let names_pod = host
        .split('.')
        .next()
        .is_some_and(|first| first.is_empty() || first.ends_with(char::is_numeric));
    services.iter().any(|service| leads_to(host, &service.key(), names_pod, from))
}

fn texts<'a>(
    container: &Container<'a>,
    environment: &'a [Variable],
    files: &'a [File],
) -> impl Iterator<Item = &'a str> {
    let variables = environment.iter().filter_map(|variable| variable.value.as_deref());
    let arguments = list(container.json, "/command")
        .iter()
        .chain(list(container.json, "/args"))
        .filter_map(Value::as_str);
    variables.chain(arguments).chain(files.iter().map(|file| file.content.as_str()))
}

impl Address {
    /// A script or a line of a file may repeat what a named setting has.
    fn repeats(&self, earlier: &Self) -> bool {
        let has_same_name = self.variable.is_empty() || self.variable == earlier.variable;
        let has_same_port = self.port.is_none() || self.port == earlier.port;
        self.host == earlier.host && has_same_name && has_same_port
    }
}

/// Whether a name leads to a Service, from a namespace: `redis`, `redis.ns`,
/// `redis.ns.svc.cluster.local`, `redis-0.redis.ns.svc`.
pub(super) fn leads_to(host: &str, service: &ObjectKey, is_headless: bool, from: &str) -> bool {
    let host = host.trim_end_matches('.');
    let host = host.strip_suffix(".cluster.local").unwrap_or(host);
    let host = host.strip_suffix(".svc").unwrap_or(host);
    let name = service.name.as_str();
    let namespace = service.namespace.as_str();
    let parts: Vec<&str> = host.split('.').collect();
    match parts.as_slice() {
        [one] => *one == name && from == namespace,
        [first, second] => {
            (*first == name && *second == namespace)
                || (is_headless && *second == name && from == namespace)
        }
        [_, second, third] => is_headless && *second == name && *third == namespace,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{ManifestSet, Roles};
    use rstest::rstest;

    #[rstest]
    #[case("redis", "a", true)]
    #[case("redis", "b", false)]
    #[case("redis.a", "b", true)]
    #[case("redis.a.svc", "b", true)]
    #[case("redis.a.svc.cluster.local.", "b", true)]
    #[case("redis-0.redis", "a", true)]
    #[case("redis-0.redis.a.svc.cluster.local", "b", true)]
    #[case("redis.b", "a", false)]
    #[case("xredis", "a", false)]
    fn a_name_leads_to_a_service_from_a_namespace(
        #[case] host: &str,
        #[case] from: &str,
        #[case] leads: bool,
    ) {
        let key = ObjectKey {
            kind: "Service".to_owned(),
            namespace: "a".to_owned(),
            name: "redis".to_owned(),
        };
        let service =
            ServicePort { key, port: 6379, headless: true, pointer: String::new(), tls: false };
        assert_eq!(Services::of([service].into_iter()).find(host, from).is_some(), leads);
    }

    #[rstest]
    #[case("redis-cli -h redis SET user:1 a; echo wait...; sh seed.sh", true)]
    #[case("redis-cli -h redis.default.svc.cluster.local PING redis-0.redis:6379", true)]
    #[case("redis-cli -h cache.prod.example --scan | xargs redis-cli -h redis DEL", false)]
    #[case(
        "VERSION=7.2.4; echo bind 0.0.0.0; redis-cli -h redis.${NAMESPACE}.svc.cluster.local PING",
        true
    )]
    #[case("redis-cli -h redis-master.redis FLUSHALL", false)]
    #[case("redis-cli -u redis://cache.example.sh:6379 FLUSHALL", false)]
    #[case("redis-cli -h redis.prod FLUSHALL", false)]
    #[case("redis-cli -h redis-6.prod.svc.cluster.local FLUSHALL", false)]
    #[case("redis-cli -h redis REPLICAOF 192.0.2.1 6379", false)]
    #[case("redis-cli -u redis://old.example:6379 FLUSHALL", false)]
    #[case::external_name("redis-cli -h managed FLUSHALL", false)]
    #[case::external_name_in_full("redis-cli -u redis://managed.default.svc:6379 FLUSHALL", false)]
    #[case::of_another_namespace("redis-cli -h queue.shop FLUSHALL", false)]
    #[case::only_its_name("redis-cli -h redis DEL queue", true)]
    #[case::no_selector("redis-cli -h ${HOST:-old-cache} FLUSHALL", false)]
    #[case::by_its_variable("redis-cli -h $OLD_CACHE_SERVICE_HOST FLUSHALL", false)]
    fn a_job_that_names_an_outside_host_does_not_only_set_redis_up(
        #[case] script: &str,
        #[case] sets_up: bool,
    ) {
        let yaml = "
{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {app: redis}, ports: \
                    [{port: 6379}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: redis, labels: {app: redis}}, spec: {containers: \
                    [{name: c, image: redis}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: managed}, spec: {type: ExternalName, \
                    externalName: cache.example}}
---
{apiVersion: v1, kind: Service, metadata: {name: old-cache}, spec: {ports: [{port: 6379}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: queue, namespace: shop}, spec: {type: \
                    ExternalName, externalName: cache.example}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: seed}, spec: {template: {spec: {restartPolicy: \
                    Never, containers: [
  {name: c, image: redis, env: [{name: REDIS_HOST, value: redis}], command: [sh, -c, \
                    'SCRIPT']}]}}}}";
        let set = ManifestSet::parse(&yaml.replace("SCRIPT", script), "a.yaml").expect("manifests");
        assert_eq!(set.setting_redis_up(&Roles::of(&set)).len(), usize::from(sets_up));
    }

    #[rstest]
    #[case("until echo yes | redis-cli --cluster create $NODES; do sleep 1; done", 1)]
    #[case("for node in $NODES; do redis-cli -h $FIRST CLUSTER MEET $node 6379; done", 1)]
    #[case("echo next, run redis-cli --cluster create; redis-cli -h $OLD FLUSHALL", 0)]
    fn a_message_forms_no_cluster(#[case] script: &str, #[case] jobs: usize) {
        let yaml = "
{apiVersion: v1, kind: Pod, metadata: {name: redis}, spec: {containers: [{name: c, image: redis, \
                    args: [--cluster-enabled, 'yes']}]}}
---
{apiVersion: batch/v1, kind: Job, metadata: {name: form}, spec: {template: {spec: {restartPolicy: \
                    Never, containers: [
  {name: c, image: redis, command: [sh, -c, 'SCRIPT']}]}}}}";
        let set = ManifestSet::parse(&yaml.replace("SCRIPT", script), "a.yaml").expect("manifests");
        assert_eq!(set.setting_redis_up(&Roles::of(&set)).len(), jobs);
    }

    #[rstest]
    #[case::variable("env: [{name: REDIS_HOST, value: redis}, {name: REDIS_PORT_NUMBER, value: '7'}]", &["REDIS_HOST 7"])]
    #[case::loose_name("env: [{name: REDIS_SERVICE, value: redis}, {name: REDIS_PORT, value: '7'}]", &["REDIS_SERVICE 7"])]
    #[case::capitals("env: [{name: REDIS_HOST, value: Redis}]", &["REDIS_HOST 0"])]
    #[case::no_host("env: [{name: CACHE_DRIVER, value: redis}]", &[])]
    #[case::unknown_port("env: [{name: QUEUE, value: 'redis://redis:$(PORT)'}]", &["QUEUE 0"])]
    #[case::flag("args: [--redis-host, redis, --redis-port, '7']", &["--redis-host 7"])]
    #[case::script("args: ['wait-for redis:7 && run']", &[" 7"])]
    #[case::variable_in_a_script("args: ['wait-for $READ_URL'], env: [{name: READ_URL, value: 'redis:7'}]", &["READ_URL 7"])]
    fn a_client_is_found_by_its_settings(#[case] fields: &str, #[case] expected: &[&str]) {
        let yaml = "
{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {app: redis}, ports: \
                    [{port: 6379}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: redis, labels: {app: redis}}, spec: {containers: \
                    [{name: c, image: redis}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: c, image: web, \
                    FIELDS}]}}";
        let roles = Roles::of(
            &ManifestSet::parse(&yaml.replace("FIELDS", fields), "a.yaml").expect("manifests"),
        );
        let addresses = roles.clients.iter().flat_map(|client| &client.addresses);
        let found: Vec<_> = addresses
            .map(|address| format!("{} {}", address.variable, address.port.unwrap_or(0)))
            .collect();
        assert_eq!(found, expected);
    }
}
