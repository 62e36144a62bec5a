//! Judges a repair by the rendered objects before and after it: nothing is weakened, and nothing
//! else changes.

#[cfg(test)]
mod tests;

use super::risk;
use crate::{
    base::products,
    manifest::{
        Container, Index, ManifestSet, Object, ObjectKey, Roles, Workload,
        applications::is_for_readers,
        roles::{Redis, Server},
    },
    verdicts::finding::Correction,
};
use std::collections::BTreeSet;

/// Settings that decide who may log in.
const LOGIN: [&str; 7] =
    ["requirepass", "user", "aclfile", "tls-port", "tls-auth-clients", "protected-mode", "bind"];
/// The kinds that a repair may add.
const ADDED: [&str; 2] = ["PersistentVolumeClaim", "ConfigMap"];

/// The fields of a workload whose effects are judged, or that cannot touch data or access.
const UNDERSTOOD: [&str; 9] = [
    "resources",
    "startupProbe",
    "readinessProbe",
    "livenessProbe",
    "image",
    "replicas",
    "strategy",
    "terminationGracePeriodSeconds",
    "volumeClaimTemplates",
];

/// What is to be said of a repair that passes.
#[derive(Debug, Default)]
pub(crate) struct Passed {
    /// The workloads that it may change.
    pub(crate) workloads: BTreeSet<String>,
    /// How it can harm data that a run does not have.
    pub(crate) risks: Vec<String>,
    /// How it changes the data that Redis starts with. A rollout may miss that: the old manifests
    /// may not even start.
    pub(crate) other_data: Vec<String>,
    /// What to do once before its rollout.
    pub(crate) preparations: Vec<String>,
    /// The steps about old files, where Redis starts on a volume that cannot have any.
    needless: Vec<String>,
}

impl Passed {
    /// The steps that advice prints.
    pub(super) fn cautions(&self) -> Vec<String> {
        self.risks
            .iter()
            .chain(&self.other_data)
            .filter(|step| !self.needless.contains(step))
            .cloned()
            .collect()
    }
}

/// One side of the change.
struct Side<'s> {
    set: &'s Index<'s>,
    roles: Roles,
}

/// Judges a change that was made for a finding about `subject`.
///
/// # Errors
/// Why it must be dropped.
pub(crate) fn judge(
    before: &ManifestSet,
    after: &ManifestSet,
    subject: &str,
) -> Result<Passed, String> {
    let after = with_old_names(before, after);
    let indices = [Index::of(before), Index::of(&after)];
    let [old, new] = indices.each_ref().map(|set| Side { set, roles: Roles::of_index(set) });
    let own = old.deployment_of(subject);
    let sentinels = old.roles.sentinels.iter().map(|sentinel| &sentinel.server);
    for sentinel in sentinels.filter(|server| {
        server.id.workload.to_string() == subject && !old.runs_redis(&server.id.workload)
    }) {
        if let Some(cluster) = old
            .roles
            .redis
            .iter()
            .find(|redis| redis.is_cluster() && sentinel.names_as_master(&redis.server))
        {
            return Err(format!(
                "these Sentinels watch {}, a Cluster, which fails over by itself; remove them",
                cluster.server.id.workload
            ));
        }
    }
    let mut passed = Passed {
        workloads: own.iter().map(|server| server.id.workload.to_string()).collect(),
        ..Passed::default()
    };
    for difference in before.differences(&after) {
        let (key, is_whole) = (&difference.key, difference.pointer.is_empty());
        // A chart restarts its pods by a checksum of their config.
        let is_checksum = difference.pointer.contains("/annotations/checksum");
        let is_allowed = match (key.kind.as_str(), difference.before.is_some()) {
            ("Secret", true) => difference
                .pointer
                .rsplit_once('.')
                .is_some_and(|(_, extension)| ["conf", "sh"].contains(&extension)),
            ("NetworkPolicy" | "Secret", _) => false,
            (kind, false) if is_whole => ADDED.contains(&kind),
            (_, true) if is_whole => false,
            // Its readers are compared below.
            ("ConfigMap", _) => true,
            // Values count by the objects that the chart makes of them.
            ("HelmRelease", _) => difference.pointer.split('/').nth(2) == Some("values"),
            ("Application", _) => difference.pointer.split('/').any(|token| token == "helm"),
            _ => is_checksum || key.to_string() == subject || old.belongs_to(&own, key),
        };
        if !is_allowed {
            return Err(format!("it would change {key}"));
        }
        passed.other_data.extend(risk::kept_file(&difference));
    }
    for container in before.workloads().flat_map(|workload| workload.containers()) {
        let key = container.workload.object.key();
        let is_own = own.iter().any(|server| {
            server.id.workload == key && (container.init || server.id.pointer == container.pointer)
        }) || key.kind == "Job" && key.to_string() == subject;
        let twin = new.set.get(&key).and_then(Workload::of).and_then(|workload| {
            workload.containers().find(|twin| twin.name() == container.name())
        });
        if !is_own && twin.is_none_or(|twin| old.input(&container) != new.input(&twin)) {
            return Err(format!("it would change container {} of {key}", container.name()));
        }
    }
    with_effects(&old, &new, passed)
}

/// Whether [`judge_correction`] knows what such a change can do.
pub(super) fn understands(correction: &Correction) -> bool {
    match correction {
        Correction::Setting { name, .. } => {
            !LOGIN.contains(&name.as_str())
                && !["port", "tls-", "acl-", "enable-"].iter().any(|start| name.starts_with(start))
        }
        Correction::Field { object, pointer, value } => match object.kind.as_str() {
            "PersistentVolumeClaim" | "PodDisruptionBudget" => pointer.starts_with("/spec/"),
            "Service" => {
                pointer == "/spec/type" && value.as_ref().is_none_or(|kind| *kind == "ClusterIP")
            }
            "Deployment" | "StatefulSet" | "DaemonSet" | "Pod" => {
                pointer.split('/').any(|name| UNDERSTOOD.contains(&name))
            }
            _ => false,
        },
    }
}

/// Judges a change of the very setting or field that a step names, which may belong to any
/// workload.
pub(super) fn judge_correction(
    before: &ManifestSet,
    after: &ManifestSet,
) -> Result<Passed, String> {
    let indices = [Index::of(before), Index::of(after)];
    let [old, new] = indices.each_ref().map(|set| Side { set, roles: Roles::of_index(set) });
    let mut passed = Passed::default();
    for difference in before.differences(after) {
        let key = &difference.key;
        let [old_refusals, new_refusals] =
            [before, after].map(|set| set.get(key).map(|object| object.refusals().len()));
        if new_refusals > old_refusals {
            return Err(format!("the API server would refuse {key}"));
        }
        passed.risks.extend(risk::other_claim(&difference));
    }
    for redis in &old.roles.redis {
        let Some(twin) = new.redis(&redis.server) else { continue };
        passed.risks.extend(risk::lower_memory_limit(
            redis.memory_limit(old.set),
            twin.memory_limit(new.set),
        ));
        passed.risks.extend(risk::other_image(redis, twin));
    }
    with_effects(&old, &new, passed)
}

/// Refuses a change that weakens a server, and adds its risks for the data.
fn with_effects(old: &Side<'_>, new: &Side<'_>, mut passed: Passed) -> Result<Passed, String> {
    for server in old.roles.servers() {
        let twin = new
            .roles
            .servers()
            .find(|twin| is_same(twin, server))
            .ok_or_else(|| format!("{} would run no server", server.id.workload))?;
        old.weakened(server, new, twin).map_or(Ok(()), |what| {
            Err(format!("it would weaken {what} of {}", server.id.workload))
        })?;
    }
    for redis in &old.roles.redis {
        let Some(twin) = new.redis(&redis.server) else { continue };
        if let Some(service) =
            new.service_for_writes(twin).filter(|_| twin.replicates && !redis.replicates)
        {
            return Err(format!(
                "{service} would send writes to replicas, because it selects the pods of {}",
                twin.server.id.workload
            ));
        }
        passed.risks.extend(
            risk::lower_maxmemory(old.set, redis, twin)
                .into_iter()
                .chain(risk::eviction(redis, twin)),
        );
        let workloads =
            old.set.get(&redis.server.id.workload).zip(new.set.get(&twin.server.id.workload));
        let conversion = workloads.and_then(risk::stale_file);
        let of_files = [
            risk::append_only(redis, twin).filter(|_| conversion.is_none()),
            risk::other_data([(old.set, redis), (new.set, twin)]),
        ];
        if risk::has_no_old_files(old.set, redis, twin) {
            passed.needless.extend(of_files.iter().chain([&conversion]).flatten().cloned());
        }
        passed.other_data.extend(of_files.into_iter().flatten());
        passed.other_data.extend(workloads.and_then(risk::claim_templates));
        passed.risks.extend(conversion);
        passed.preparations.extend(workloads.and_then(strategy_patch));
    }
    Ok(passed)
}

fn is_same(one: &Server, other: &Server) -> bool {
    (&one.id.workload, &one.id.name) == (&other.id.workload, &other.id.name)
}

/// Kustomize names a generated ConfigMap by a hash of its content. This gives each its old name.
fn with_old_names(before: &ManifestSet, after: &ManifestSet) -> ManifestSet {
    let stem = |object: &Object| {
        object
            .name()
            .rsplit_once('-')
            .filter(|(_, hash)| hash.len() == 10)
            .map(|(stem, _)| stem.to_owned())
    };
    let mut renamed = after.clone();
    for new in after
        .of_kind("ConfigMap")
        .filter(|new| stem(new).is_some() && before.get(&new.key()).is_none())
    {
        let Some(old) = before
            .of_kind("ConfigMap")
            .find(|old| stem(old) == stem(new) && after.get(&old.key()).is_none())
        else {
            continue;
        };
        let mut open: Vec<_> = renamed.objects.iter_mut().map(|object| &mut object.json).collect();
        while let Some(value) = open.pop() {
            match value {
                serde_json::Value::String(name) if name == new.name() => {
                    old.name().clone_into(name);
                }
                serde_json::Value::Array(items) => open.extend(items),
                serde_json::Value::Object(fields) => open.extend(fields.values_mut()),
                _ => {}
            }
        }
    }
    renamed
}

impl Side<'_> {
    fn redis(&self, server: &Server) -> Option<&Redis> {
        self.roles.redis.iter().find(|redis| is_same(&redis.server, server))
    }

    fn runs_redis(&self, workload: &ObjectKey) -> bool {
        self.roles.redis.iter().any(|redis| redis.server.id.workload == *workload)
    }

    /// A Service that spreads clients over the pods of this Redis, and offers them no Sentinel.
    fn service_for_writes<'r>(&self, redis: &'r Redis) -> Option<&'r ObjectKey> {
        let of_sentinels =
            || self.roles.sentinels.iter().flat_map(|sentinel| &sentinel.server.services);
        let mut keys = redis
            .server
            .services
            .iter()
            .filter(|service| !service.headless)
            .map(|service| &service.key);
        keys.find(|key| {
            !is_for_readers(&key.name) && of_sentinels().all(|service| service.key != **key)
        })
    }

    /// The servers of the subject, or behind it, with those that replicate or watch them. All, if
    /// the subject is none of these.
    fn deployment_of(&self, subject: &str) -> Vec<&Server> {
        let is_subject = |server: &&Server| {
            server.id.workload.to_string() == subject
                || server.services.iter().any(|service| service.key.to_string() == subject)
        };
        let Some(first) = self.roles.servers().find(is_subject) else {
            return self.roles.servers().collect();
        };
        let is_near =
            |server: &&Server| server.id.workload.namespace == first.id.workload.namespace;
        let follows = |server: &Server| self.redis(server).is_none_or(|redis| redis.replicates);
        // A script may choose the master, so a follower that names no Redis of the set may belong
        // to any.
        let may_follow = |follower: &Server, master: &Server| {
            follows(follower)
                && (follower.names_as_master(master)
                    || !self
                        .roles
                        .redis
                        .iter()
                        .any(|redis| follower.names_as_master(&redis.server)))
        };
        let (mut own, mut rest): (Vec<_>, Vec<_>) =
            self.roles.servers().filter(is_near).partition(is_subject);
        let is_linked = |one: &Server, other: &Server| {
            one.id.workload == other.id.workload || may_follow(one, other) || may_follow(other, one)
        };
        while let Some(next) =
            rest.iter().position(|server| own.iter().any(|known| is_linked(server, known)))
        {
            own.push(rest.remove(next));
        }
        own
    }

    /// Whether the object is a workload, a Service or a claim of these servers.
    fn belongs_to(&self, servers: &[&Server], key: &ObjectKey) -> bool {
        servers.iter().any(|server| {
            let is_claim =
                |redis: &Redis| matches!(&redis.data.volume, crate::manifest::roles::Volume::Claim { name, .. } if *name == key.name);
            server.id.workload == *key
                || server.services.iter().any(|service| service.key == *key)
                || key.kind == "PersistentVolumeClaim" && self.redis(server).is_some_and(is_claim)
        })
    }

    /// All that decides what a container does. Of its mounted files only those count that it reads
    /// as a server, if it is one.
    fn input(&self, container: &Container<'_>) -> String {
        let server = self.roles.servers().find(|server| {
            server.id.workload == container.workload.object.key()
                && server.id.pointer == container.pointer
        });
        let settings = server.map(|server| {
            server.config.names().map(|name| (name, values(server, name))).collect::<Vec<_>>()
        });
        // A sidecar often mounts the whole ConfigMap of its Redis. Any other container mounts a
        // file to read it.
        let is_sidecar = self
            .roles
            .servers()
            .any(|server| server.id.workload == container.workload.object.key());
        let start =
            ["command", "args", "env"].map(|field| container.json[field].to_string()).concat();
        let is_config =
            |name: &str| name == "sentinel.conf" || products::is_redis_with(name, ".conf");
        let is_shared = |path: &String| {
            is_sidecar || path.rsplit_once('/').is_some_and(|(_, name)| is_config(name))
        };
        let is_read =
            |path: &String| server.is_none() && (!is_shared(path) || start.contains(path));
        let files: Vec<String> = self
            .set
            .mounted_files(container)
            .into_iter()
            .filter(|file| is_read(&file.path))
            .map(|file| file.content)
            .collect();
        format!("{}{settings:?}{files:?}", container.json)
    }

    fn container(&self, server: &Server) -> Option<Container<'_>> {
        Workload::of(self.set.get(&server.id.workload)?)?
            .containers()
            .find(|container| container.pointer == server.id.pointer)
    }

    /// Whether the server starts through its image's entry point, which gives up root and loads
    /// modules.
    fn uses_entry_point(&self, server: &Server) -> bool {
        self.container(server).is_some_and(|container| {
            container.json["command"].is_null()
                || container.json["command"].to_string().contains("docker-entrypoint.sh")
        })
    }

    fn weakened(&self, server: &Server, new: &Side<'_>, twin: &Server) -> Option<&'static str> {
        let persists = |redis: &Redis| {
            let config = &redis.server.config;
            let fsync = ["no", "everysec", "always"]
                .iter()
                .position(|level| *level == config.value("appendfsync").unwrap_or("everysec"));
            [
                config.is_on("appendonly", false),
                !config.saves().is_empty(),
                redis.data.volume.outlives_the_pod(),
                fsync > Some(0),
                fsync > Some(1),
            ]
        };
        let is_less = |(old, new): (&Redis, &Redis)| {
            persists(old).into_iter().zip(persists(new)).any(|(old, new)| old && !new)
        };
        let redis = self.redis(server).zip(new.redis(twin));
        let is_changed = |name: &&str| {
            !values(server, name).is_empty() && values(server, name) != values(twin, name)
        };
        let context = |side: &Side<'_>, server| {
            side.container(server).map(|container| container.json["securityContext"].clone())
        };
        [
            (
                "the login",
                LOGIN.iter().any(is_changed)
                    || redis
                        .is_some_and(|(old, new)| old.password.is_some() && new.password.is_none()),
            ),
            ("TLS", server.tls.is_some() && server.port != twin.port),
            ("the persistence", redis.is_some_and(is_less)),
            ("the replication", twin.replicas < server.replicas),
            (
                "the privileges",
                self.uses_entry_point(server) && !new.uses_entry_point(twin)
                    || context(self, server) != context(new, twin),
            ),
        ]
        .into_iter()
        .find_map(|(what, is_weaker)| is_weaker.then_some(what))
    }
}

fn values<'s>(server: &'s Server, name: &str) -> Vec<&'s Vec<String>> {
    server.config.settings(name).iter().map(|setting| &setting.values).collect()
}

fn strategy_patch((old, new): (&Object, &Object)) -> Option<String> {
    let recreates = |object: &Object| object.str_at("/spec/strategy/type") == Some("Recreate");
    let patch = r#"'[{"op":"replace","path":"/spec/strategy","value":{"type":"Recreate"}}]'"#;
    let namespace = if old.namespace() == "default" {
        String::new()
    } else {
        format!(" --namespace {}", old.namespace())
    };
    (!recreates(old) && recreates(new)).then(|| {
        format!(
            "The Deployment needs the strategy `Recreate`. Server-side apply, as in Flux, refuses \
             that while the live one has its default `rollingUpdate`. Run once: kubectl patch \
             deployment {}{namespace} --type json -p {patch}",
            old.name()
        )
    })
}
