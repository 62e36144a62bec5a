//! Makes a Deployment of a service, and a Service for each name by which others reach it; what it cannot carry out it names.

use super::{Project, Remarks, SERVICE, port::Port, variables::strings_mut};
use crate::manifest::{
    Object, Place,
    json::{has, list, map, text},
    pointer,
};
use k8s_openapi::jiff::SignedDuration;
use serde_json::{Value, json};

pub(super) const POD: &str = "/spec/template/spec";
const CONTAINER: &str = "/spec/template/spec/containers/0";

/// Fields that are read, here or in `storage`.
const READ: &[&str] = &[
    "command",
    "configs",
    "container_name",
    "deploy",
    "entrypoint",
    "environment",
    "expose",
    "healthcheck",
    "hostname",
    "image",
    "mem_limit",
    "ports",
    "restart",
    "scale",
    "secrets",
    "stop_grace_period",
    "tmpfs",
    "user",
    "volumes",
    "working_dir",
];

/// Fields that change nothing of what a Redis keeps or whom it answers; those about files are resolved before.
const HARMLESS: &[&str] = &[
    "annotations",
    "attach",
    "build",
    "cpu_count",
    "cpu_shares",
    "cpus",
    "depends_on",
    "develop",
    "env_file",
    "extends",
    "init",
    "labels",
    "logging",
    "mem_reservation",
    "networks",
    "oom_score_adj",
    "platform",
    "profiles",
    "pull_policy",
    "stdin_open",
    "tty",
];

/// The other fields of the specification.
const IGNORED: &str = "blkio_config cap_add cap_drop cgroup cgroup_parent cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpuset \
    credential_spec device_cgroup_rules devices dns dns_opt dns_search domainname external_links extra_hosts gpus group_add ipc isolation \
    label_file links mac_address mem_swappiness memswap_limit models network_mode oom_kill_disable pid pids_limit post_start pre_stop \
    privileged provider pull_refresh_after read_only runtime security_opt shm_size stop_signal storage_opt sysctls ulimits use_api_socket \
    userns_mode uts volume_driver volumes_from";

pub(super) fn is_field(name: &str) -> bool {
    READ.contains(&name) || HARMLESS.contains(&name) || IGNORED.split(' ').any(|field| field == name) || name.starts_with("x-")
}

/// The names by which other containers reach a service.
pub(super) fn host_names<'s>(name: &'s str, service: &'s Value) -> impl Iterator<Item = &'s str> {
    let aliases = map(service, "/networks").values().flat_map(|network| list(network, "/aliases"));
    [name].into_iter().chain([&service["container_name"], &service["hostname"]].into_iter().chain(aliases).filter_map(Value::as_str))
}

/// Replaces host names such as `redis_master`, which Kubernetes does not allow, in the commands, variables and files of all services.
pub(super) fn rename_hosts<'n>(objects: &mut [Object], names: impl Iterator<Item = &'n str>) {
    let is_of_name = |letter: char| letter.is_ascii_alphanumeric() || "_-.$".contains(letter);
    for name in names.filter(|name| name.contains(['_', '.'])) {
        let renamed = |word: &str| word.strip_prefix(name).filter(|rest| !rest.starts_with(is_of_name)).map(|rest| allowed(name) + rest);
        let mut rename = |text: &mut String| {
            let words = text.split_inclusive(|letter: char| !is_of_name(letter) && letter != '/');
            *text = words.map(|word| renamed(word).unwrap_or_else(|| word.to_owned())).collect();
        };
        for object in objects.iter_mut() {
            let parts = ["command", "args", "env", "readinessProbe"].map(|field| format!("{CONTAINER}/{field}"));
            for at in parts.iter().map(String::as_str).chain(["/data"]) {
                object.json.pointer_mut(at).into_iter().for_each(|part| strings_mut(part, &mut rename));
            }
        }
    }
}

/// A service in the making.
pub(super) struct Pod<'p> {
    pub(super) project: &'p Project,
    /// As the file has it.
    pub(super) name: &'p str,
    pub(super) service: &'p Value,
    pub(super) deployment: Object,
    /// What it needs and what leads to it.
    pub(super) others: Vec<Object>,
    pub(super) remarks: Remarks,
}

/// A name as Kubernetes allows it.
pub(super) fn allowed(name: &str) -> String {
    let name = name.to_lowercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    name.trim_matches('-').to_owned()
}

/// Appends to a list of an object, and says where the entry comes from.
pub(super) fn append(object: &mut Object, list_at: &str, entry: Value, place: &Place) {
    let at = format!("{list_at}/{}", list(&object.json, list_at).len());
    put(object, &at, entry, place);
}

fn put(object: &mut Object, at: &str, value: Value, place: &Place) {
    pointer::set(&mut object.json, at, value);
    object.places.insert(at.to_owned(), place.clone());
}

impl<'p> Pod<'p> {
    /// The objects of a service that has an image, and what is to be said of it.
    pub(super) fn of(project: &'p Project, name: &'p str, service: &'p Value, place: Place) -> (Vec<Object>, Remarks) {
        let labels = json!({ SERVICE: name });
        let count = |value: &Value| value.as_u64().or_else(|| value.as_str()?.parse().ok());
        let replicas = count(&service["deploy"]["replicas"]).or_else(|| count(&service["scale"])).unwrap_or(1);
        let json = json!({
            "apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": { "name": allowed(name), "labels": labels },
            "spec": {
                "replicas": replicas,
                "strategy": { "type": "Recreate" },
                "selector": { "matchLabels": labels },
                "template": {
                    "metadata": { "labels": labels },
                    "spec": {
                        "enableServiceLinks": false,
                        "automountServiceAccountToken": false,
                        "initContainers": [],
                        "containers": [{ "name": allowed(name), "env": [], "ports": [], "volumeMounts": [] }],
                        "volumes": [],
                    },
                },
            },
        });
        let mut deployment = Object::made(json, place.clone());
        deployment.places.insert(CONTAINER.to_owned(), place);
        let mut pod = Self { project, name, service, deployment, others: Vec::new(), remarks: Remarks::new() };
        pod.put(&format!("{CONTAINER}/image"), service["image"].clone(), "image");
        pod.environment();
        pod.words("entrypoint", "command");
        pod.words("command", "args");
        pod.process();
        pod.health();
        pod.storage();
        pod.addresses();
        pod.left();
        (std::iter::once(pod.deployment).chain(pod.others).collect(), pod.remarks)
    }

    /// Where a field of the service stands, or its entry with that key or text.
    pub(super) fn place(&self, field: &str, holding: &str) -> Place {
        self.project.place(self.name, field, holding)
    }

    fn put(&mut self, at: &str, value: Value, field: &str) {
        let place = self.place(field, "");
        put(&mut self.deployment, at, value, &place);
    }

    pub(super) fn remark(&mut self, field: &str, holding: &str, words: String) {
        self.remarks.push((self.place(field, holding), words));
    }

    fn environment(&mut self) {
        for (name, value) in map(self.service, "/environment").iter().filter(|(_, value)| !value.is_null()) {
            let value = value.as_str().map_or_else(|| value.to_string(), ToOwned::to_owned);
            let place = self.place("environment", name);
            let variable = json!({ "name": name, "value": literal(&value) });
            append(&mut self.deployment, &format!("{CONTAINER}/env"), variable, &place);
        }
    }

    /// What is started, as a list or as one text in the way of a shell.
    fn words(&mut self, field: &str, to: &str) {
        let words: Vec<String> = match &self.service[field] {
            Value::String(text) => match shlex::split(text) {
                Some(words) => words,
                None => return self.remark(field, "", format!("`{field}` of {} has a quote that is not closed: close it", self.name)),
            },
            Value::Array(items) => items.iter().map(|item| item.as_str().map_or_else(|| item.to_string(), ToOwned::to_owned)).collect(),
            _ => return,
        };
        let words: Vec<String> = words.iter().map(|word| literal(word)).collect();
        self.put(&format!("{CONTAINER}/{to}"), json!(words), field);
    }

    fn process(&mut self) {
        if let Some(folder) = self.service["working_dir"].as_str() {
            self.put(&format!("{CONTAINER}/workingDir"), json!(folder), "working_dir");
        }
        let grace = seconds(&self.service["stop_grace_period"]).unwrap_or(10);
        self.put(&format!("{POD}/terminationGracePeriodSeconds"), json!(grace), "stop_grace_period");
        let user = self.service["user"].as_str().map_or_else(|| self.service["user"].to_string(), ToOwned::to_owned);
        let mut ids = user.split(':').map(|id| match id {
            "root" => Ok(0),
            "redis" | "valkey" => Ok(999),
            number => number.parse::<u32>(),
        });
        if let Some(Ok(id)) = ids.next() {
            let group = ids.next().and_then(Result::ok);
            // A folder of the host is taken to belong to this user.
            self.put(
                &format!("{POD}/securityContext"),
                json!({ "runAsUser": id, "runAsGroup": group.unwrap_or(0), "fsGroup": group.unwrap_or(id) }),
                "user",
            );
        } else if has(self.service, "/user") {
            self.remark("user", "", format!("the user {user} of {} is known to its image alone: give its number", self.name));
        }
        let limit = Some(&self.service["mem_limit"]).filter(|limit| !limit.is_null());
        let limit = limit.or(self.service.pointer("/deploy/resources/limits/memory"));
        if let Some(limit) = limit.and_then(memory) {
            self.put(&format!("{CONTAINER}/resources"), json!({ "limits": { "memory": limit } }), "mem_limit");
        }
    }

    /// The health check is asked each second, so that nobody waits for the first answer, and takes as long to give up.
    fn health(&mut self) {
        let check = &self.service["healthcheck"];
        let words = match &check["test"] {
            Value::String(script) => vec!["sh", "-c", script],
            Value::Array(words) => match words.iter().filter_map(Value::as_str).collect::<Vec<_>>().split_first() {
                Some((&"CMD", words)) => words.to_vec(),
                Some((&"CMD-SHELL", words)) => ["sh", "-c"].into_iter().chain(words.iter().copied()).collect(),
                _ => return,
            },
            _ => return,
        };
        if check["disable"] == true || words.is_empty() {
            return;
        }
        let threshold = seconds(&check["interval"]).unwrap_or(30) * check["retries"].as_i64().unwrap_or(3);
        let probe = json!({
            "exec": { "command": words }, "periodSeconds": 1, "failureThreshold": threshold.max(1),
            "timeoutSeconds": seconds(&check["timeout"]).unwrap_or(30).max(1),
        });
        self.put(&format!("{CONTAINER}/readinessProbe"), probe, "healthcheck");
    }

    /// A name leads to the container itself: every port of it is reached, whatever is published.
    fn addresses(&mut self) {
        let published: Vec<(&Value, Option<Port>)> =
            ["/ports", "/expose"].iter().flat_map(|field| list(self.service, field)).map(|entry| (entry, Port::of(entry))).collect();
        let mut ports: Vec<Value> = Vec::new();
        for (entry, port) in published {
            let Some(port) = port else {
                self.remark("ports", text(entry, ""), format!("a range of ports of {} is ignored", self.name));
                continue;
            };
            let name = format!("{}-{}", port.protocol.to_lowercase(), port.target);
            if ports.iter().any(|known| known["name"] == name.as_str()) {
                continue;
            }
            let place = self.place("ports", &port.target.to_string());
            let own = json!({ "name": name, "containerPort": port.target, "protocol": port.protocol });
            append(&mut self.deployment, &format!("{CONTAINER}/ports"), own, &place);
            ports.push(json!({ "name": name, "port": port.target, "protocol": port.protocol }));
        }
        let mut names: Vec<&str> = Vec::new();
        for name in host_names(self.name, self.service) {
            if name != allowed(name) {
                self.remark("", "", format!("the host name {name} is {} here", allowed(name)));
            }
            if names.contains(&name) {
                continue;
            }
            names.push(name);
            let json = json!({
                "apiVersion": "v1", "kind": "Service", "metadata": { "name": allowed(name) },
                "spec": { "clusterIP": "None", "selector": { SERVICE: self.name }, "ports": ports },
            });
            self.others.push(Object::made(json, self.deployment.place.clone()));
        }
    }

    /// Names what is not carried out and could matter.
    fn left(&mut self) {
        let fields = self.service.as_object().into_iter().flatten();
        let is_set = |value: &Value| !matches!(value, Value::Null | Value::Bool(false));
        for (field, _) in fields.filter(|(name, value)| is_set(value) && IGNORED.split(' ').any(|ignored| ignored == *name)) {
            self.remark(field, "", format!("`{field}` of {} is ignored", self.name));
        }
    }
}

/// `1m30s` in whole seconds, rounded up.
fn seconds(time: &Value) -> Option<i64> {
    let time: SignedDuration = time.as_str()?.parse().ok()?;
    Some(time.as_secs() + i64::from(time.subsec_nanos() > 0))
}

/// `512m` or a number of bytes, as Kubernetes writes it.
fn memory(limit: &Value) -> Option<String> {
    let text = limit.as_str().map_or_else(|| limit.to_string(), ToOwned::to_owned).to_lowercase();
    let unit = text.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
    let number = &text[..text.len() - unit.len()];
    let unit = match unit.trim_end_matches('b') {
        "" => "",
        "k" => "Ki",
        "m" => "Mi",
        "g" => "Gi",
        _ => return None,
    };
    Some(format!("{number}{unit}")).filter(|_| !number.is_empty())
}

/// Escapes `$(` and `$$`, which Kubernetes would expand and Docker does not.
fn literal(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        if matches!(letter, '$' | '(') && escaped.ends_with('$') {
            escaped.push('$');
        }
        escaped.push(letter);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::expand;

    #[test]
    fn every_text_reaches_the_container_unchanged() {
        let mut texts = vec![String::new()];
        for _ in 0..7 {
            texts = texts.iter().flat_map(|text| "$()A".chars().map(move |letter| format!("{text}{letter}"))).collect();
            for text in &texts {
                assert_eq!(&expand(&literal(text), &|name| (name == "A").then(|| "value".to_owned())), text);
            }
        }
    }
}
