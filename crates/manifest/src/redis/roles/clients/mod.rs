//! Finds the addresses that a container is given in its variables, arguments and files. A container
//! is a client if one of them leads to a Service of Redis or Sentinel.

mod address;
pub(super) mod calls;
pub(crate) mod configured;
pub(crate) mod settings;

use super::{ServicePort, environment::Variable, mounted::MountedFile};
use crate::{
    ClusterHost, Container, Object, ObjectIndex, ObjectKey, Place, json::list, object::index,
};
use regex::Regex;
use serde_json::Value;
use settings::ContainerSetting;
use std::{
    collections::{HashMap, HashSet},
    net::IpAddr,
    sync::OnceLock,
};

/// One way in which a container names a Service of Redis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The Service.
    pub service: ObjectKey,
    /// The host as it is written, without scheme, port and password.
    pub host: String,
    /// The port, if it is written with the host or in a setting of its own (`REDIS_PORT`).
    pub port: Option<u16>,
    /// The database number, if it is written in the URL or in a setting of its own (`REDIS_DB`).
    pub database: Option<u32>,
    /// The variable, flag or key that holds the address. Empty if there is none, as in a script.
    pub variable: String,
    /// Where the address is written.
    pub place: Place,
}

impl Address {
    /// Whether this address adds nothing to an earlier one. For example, a script may use the host
    /// that `REDIS_HOST` has already given. The script's address has no variable and may have no
    /// port.
    fn repeats(&self, earlier: &Self) -> bool {
        let has_same_name = self.variable.is_empty() || self.variable == earlier.variable;
        let has_same_port = self.port.is_none() || self.port == earlier.port;
        self.host == earlier.host && has_same_name && has_same_port
    }
}

/// The Services of Redis and Sentinel, indexed for looking up hosts.
#[derive(Default)]
pub(super) struct RedisServices {
    /// By namespace, and then by name.
    ranked: HashMap<String, HashMap<String, RankedService>>,
    /// The names of the Services of all namespaces.
    names: HashSet<String>,
    /// Matches any of the names. Built on first use; `None` if there are too many for one pattern.
    pattern: OnceLock<Option<Regex>>,
}

struct RankedService {
    /// Its position among all Services. If a host may name several, the lowest rank wins.
    rank: usize,
    service: ServicePort,
}

impl RedisServices {
    pub(super) fn new(services: impl Iterator<Item = ServicePort>) -> Self {
        let mut indexed = Self::default();
        for (rank, service) in services.enumerate() {
            indexed.names.insert(service.key.name.clone());
            let by_name = indexed.ranked.entry(service.key.namespace.clone()).or_default();
            by_name.entry(service.key.name.clone()).or_insert(RankedService { rank, service });
        }
        indexed
    }

    /// Whether any word of the text is the name of one of the Services.
    fn are_named_in(&self, text: &str) -> bool {
        words(&text.to_ascii_lowercase()).any(|word| self.names.contains(word))
    }

    /// Whether the text contains one of the names, if only within a word. This is much faster than
    /// splitting a long text into words.
    fn may_be_named_in(&self, text: &str) -> bool {
        let pattern = self.pattern.get_or_init(|| {
            let names: Vec<String> = self.names.iter().map(|name| regex::escape(name)).collect();
            Regex::new(&format!("(?i-u){}", names.join("|"))).ok()
        });
        pattern.as_ref().is_none_or(|pattern| pattern.is_match(text))
    }

    /// Returns the lines of a file that name one of the Services.
    fn lines_with_name(&self, file: &MountedFile) -> Vec<ContainerSetting> {
        if self.names.is_empty() || !self.may_be_named_in(&file.content) {
            return Vec::new();
        }
        settings::lines(file, |line| self.may_be_named_in(line) && self.are_named_in(line))
    }

    /// Returns the first Service that a host [`leads_to`], for a client in `client_namespace`.
    fn find(&self, host: &str, client_namespace: &str) -> Option<&ServicePort> {
        // A host is `[POD.]SERVICE[.NAMESPACE]`, so the Service is its first or second label. The
        // namespace is its second or third label, or that of the client. All these combinations are
        // looked up, and `leads_to` then checks each one.
        let mut candidates: Vec<&RankedService> = Vec::new();
        for namespace in host.split('.').skip(1).take(2).chain([client_namespace]) {
            if let Some(by_name) = self.ranked.get(namespace) {
                candidates.extend(host.split('.').take(2).filter_map(|name| by_name.get(name)));
            }
        }

        candidates.sort_by_key(|candidate| candidate.rank);
        candidates
            .into_iter()
            .map(|candidate| &candidate.service)
            .find(|service| leads_to(host, &service.key, service.headless, client_namespace))
    }
}

/// Returns all ways in which a container names one of these Services.
pub(super) fn addresses(
    container: &Container<'_>,
    environment: &[Variable],
    files: &[MountedFile],
    services: &RedisServices,
) -> Vec<Address> {
    let file_lines: Vec<ContainerSetting> =
        files.iter().flat_map(|file| services.lines_with_name(file)).collect();
    // Most containers name no Service, and reading their settings would take most of the time.
    if file_lines.is_empty()
        && !texts(container, environment, &[]).any(|text| services.are_named_in(text))
    {
        return Vec::new();
    }

    let namespace = container.workload.object.namespace();
    let settings = settings::read(container, environment, files);

    let mut distinct: Vec<Address> = Vec::new();
    for setting in settings.iter().chain(&file_lines) {
        for address in addresses_in_setting(setting, &settings, services, namespace) {
            if !distinct.iter().any(|earlier| address.repeats(earlier)) {
                distinct.push(address);
            }
        }
    }
    distinct
}

/// Returns the ways in which one setting names the Services. `settings` are all of the container's.
fn addresses_in_setting(
    setting: &ContainerSetting,
    settings: &[ContainerSetting],
    services: &RedisServices,
    client_namespace: &str,
) -> Vec<Address> {
    if !setting.value.as_deref().is_some_and(|value| services.are_named_in(value)) {
        return Vec::new();
    }

    let is_redis_host = |host: &str| services.find(host, client_namespace).is_some();
    let mut in_setting = Vec::new();
    for parsed in configured::mentioned_addresses(setting, settings, is_redis_host) {
        for (host, port) in parsed.hosts {
            let Some(service) = services.find(&host, client_namespace) else { continue };
            in_setting.push(Address {
                service: service.key.clone(),
                host,
                port,
                database: parsed.database,
                variable: setting.name.clone(),
                place: setting.place.clone(),
            });
        }
    }
    in_setting
}

/// Whether a container may talk to a host outside the manifests: it names a domain, an IP address,
/// or a Service that leads to none of their pods.
pub(crate) fn may_name_outside_host(set: &ObjectIndex<'_>, container: &Container<'_>) -> bool {
    let environment = set.environment(container);
    let files = set.mounted_files(container);
    let namespace = container.workload.object.namespace();
    let (inside_services, outside_services): (Vec<&Object>, Vec<&Object>) =
        set.manifests.of_kind("Service").partition(|service| has_pods(set, service));

    for text in texts(container, &environment, &files) {
        let names_outside_service =
            outside_services.iter().any(|service| mentions_service(text, service, namespace));
        if names_outside_service || has_host_other_than(text, &inside_services, namespace) {
            return true;
        }
    }
    false
}

/// Whether the Service leads to pods of the manifests. An ExternalName Service ignores its
/// selector, and a Service without a selector has endpoints that can be anywhere.
fn has_pods<'s>(set: &ObjectIndex<'s>, service: &'s Object) -> bool {
    service.str_at("/spec/type") != Some("ExternalName")
        && set
            .selectable_workloads(service)
            .iter()
            .any(|workload| index::service_selects(service, workload))
}

/// Whether a text names the Service, or uses a variable in which Kubernetes provides its address,
/// such as `REDIS_SERVICE_HOST`.
fn mentions_service(text: &str, service: &Object, client_namespace: &str) -> bool {
    let name = service.name();
    if service.namespace() != client_namespace {
        let text = text.to_ascii_lowercase();
        // From another namespace, the name needs the Service's namespace, as in `redis.shop`, or a
        // variable for it, as in `redis.$NAMESPACE`.
        return [service.namespace(), "$"]
            .iter()
            .any(|namespace| text.contains(&format!("{name}.{namespace}")));
    }

    let prefix = name.to_ascii_uppercase().replace('-', "_");
    let has_variable =
        ["_SERVICE_HOST", "_PORT"].iter().any(|ending| text.contains(&format!("{prefix}{ending}")));
    has_variable || words(text).any(|word| word.eq_ignore_ascii_case(name))
}

/// Splits a text into the words that may be the name of a Service.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-')
        .map(|word| word.trim_start_matches('-'))
}

/// Whether a text has a remote host that is none of these Services.
fn has_host_other_than(text: &str, services: &[&Object], client_namespace: &str) -> bool {
    let accepts_bare_names = false;
    let mut hosts = address::ParsedAddress::find_in_text(text, accepts_bare_names)
        .flat_map(|address| address.hosts);
    hosts.any(|(host, port)| {
        is_remote_name(&host, port) && !names_any_service(&host, services, client_namespace)
    })
}

/// Whether a word is a remote IP address or a domain name. In doubt, a word with a dot is one.
fn is_remote_name(word: &str, port: Option<u16>) -> bool {
    /// The endings of file names, and of the calls in a Lua script.
    const NON_DOMAIN_ENDINGS: [&str; 14] = [
        "acl", "aof", "call", "conf", "crt", "csv", "json", "key", "log", "lua", "pem", "rdb",
        "sh", "txt",
    ];

    if let Ok(address) = word.parse::<IpAddr>() {
        return !address.is_loopback() && !address.is_unspecified();
    }

    let Some((_, ending)) = word.trim_end_matches('.').rsplit_once('.') else { return false };
    // Splitting `redis.${NAMESPACE}.svc.cluster.local` into words leaves `.svc.cluster.local`. That
    // is the rest of a name in the cluster, and no domain.
    let follows_variable = word.starts_with(".svc");
    let is_file = port.is_none() && NON_DOMAIN_ENDINGS.contains(&ending);
    ending.starts_with(char::is_alphabetic) && !is_file && !follows_variable
}

/// Whether the host names one of these Services, or a pod behind one.
fn names_any_service(host: &str, services: &[&Object], client_namespace: &str) -> bool {
    // The name of a StatefulSet's pod ends in its number, as in `redis-0.redis`. Of `${POD}.redis`,
    // only `.redis` is left, whose first label is empty.
    let first_label = host.split('.').next().unwrap_or_default();
    let names_pod = first_label.is_empty() || first_label.ends_with(char::is_numeric);
    // Only a headless Service gives names to its pods, so such a host suggests that it is one.
    let is_headless = names_pod;
    services.iter().any(|service| leads_to(host, &service.key(), is_headless, client_namespace))
}

/// Returns every text of a container that may hold an address: the values of its variables, the
/// words of its command line, and the contents of its files.
fn texts<'a>(
    container: &Container<'a>,
    environment: &'a [Variable],
    files: &'a [MountedFile],
) -> impl Iterator<Item = &'a str> {
    let variables = environment.iter().filter_map(|variable| variable.value.as_deref());
    let arguments = list(container.json, "/command")
        .iter()
        .chain(list(container.json, "/args"))
        .filter_map(Value::as_str);
    variables.chain(arguments).chain(files.iter().map(|file| file.content.as_str()))
}

/// Whether a host name leads to a Service, for a client in `client_namespace`. Such names are
/// `redis`, `redis.ns`, `redis.ns.svc.cluster.local`, and for a pod `redis-0.redis.ns.svc`.
pub(super) fn leads_to(
    host: &str,
    service: &ObjectKey,
    is_headless: bool,
    client_namespace: &str,
) -> bool {
    let labels = ClusterHost::new(host).labels;

    // Only a headless Service gives its pods names, which have one more label in front.
    let names_pod = is_headless && names_service(&labels[1..], service, client_namespace);
    names_pod || names_service(&labels, service, client_namespace)
}

/// Whether the labels are `SERVICE` in the Service's own namespace, or `SERVICE.NAMESPACE`.
fn names_service(labels: &[&str], service: &ObjectKey, client_namespace: &str) -> bool {
    match *labels {
        [name] => name == service.name && client_namespace == service.namespace,
        [name, namespace] => name == service.name && namespace == service.namespace,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ManifestSet, Roles};
    use rstest::rstest;

    fn redis_in_namespace_a() -> RedisServices {
        let key = ObjectKey {
            kind: "Service".to_owned(),
            namespace: "a".to_owned(),
            name: "redis".to_owned(),
        };
        let service =
            ServicePort { key, port: 6379, headless: true, pointer: String::new(), tls: false };
        RedisServices::new([service].into_iter())
    }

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
        assert_eq!(redis_in_namespace_a().find(host, from).is_some(), leads);
    }

    #[test]
    fn only_the_lines_that_name_a_service_are_read() {
        let services = redis_in_namespace_a();
        let file = MountedFile {
            path: "/web/index.php".to_owned(),
            content: "start();\nuse Predis;\nconnect('Redis:6379');\nredis-cli\n".to_owned(),
            place: Place::of_file("index.php"),
            source: None,
        };

        let lines = services.lines_with_name(&file);
        let numbers: Vec<u64> = lines.iter().map(|it| it.place.line - file.place.line).collect();
        assert_eq!(numbers, [3]);
        assert!(services.pattern.get().is_some_and(Option::is_some));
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
        assert_eq!(set.redis_setup_jobs(&Roles::of(&set)).len(), usize::from(sets_up));
    }

    #[rstest]
    #[case("until echo yes | redis-cli --cluster create $NODES; do sleep 1; done", 1)]
    #[case("for node in $(cat /nodes); do redis-cli -h $FIRST CLUSTER MEET $node 6379; done", 1)]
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
        assert_eq!(set.redis_setup_jobs(&Roles::of(&set)).len(), jobs);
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
