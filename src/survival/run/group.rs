//! Finds the workloads that belong to the Redis under test: first from the manifests, then from
//! what the running servers report.

use super::{Plan, Run};
use crate::{
    manifest::{Object, Roles, Workload, roles},
    survival::{
        Error, Event, Result,
        deadline::Timeouts,
        deployment::Server,
        login::Access,
        view::{Member, Topology, View},
    },
};
use k8s_openapi::api::core::v1::{Container, PodSpec};
use serde::Deserialize as _;
use std::{collections::BTreeSet, rc::Rc};

fn may_replicate(redis: &roles::Redis) -> bool {
    redis.replicates || redis.hidden_start.is_some() || redis.is_cluster()
}

/// The Redis itself, then each Redis and Sentinel that may belong to it. The flag is set for
/// Sentinels.
pub(crate) fn peers<'r>(
    roles: &'r Roles,
    redis: &'r roles::Redis,
) -> Vec<(&'r roles::Server, bool)> {
    let namespace = &redis.server.id.workload.namespace;
    let is_near = |server: &roles::Server| {
        server.id.workload.namespace == *namespace
            || server
                .configured_masters()
                .any(|host| host.split('.').skip(1).any(|label| label == namespace))
    };
    let others = roles.redis.iter().filter(|other| {
        other.server.id != redis.server.id && (may_replicate(other) || may_replicate(redis))
    });
    // A Cluster needs no Sentinels, so those that do not name it belong to another Redis if there
    // is one.
    let takes_any = !redis.is_cluster()
        || roles.redis.iter().filter(|other| is_near(&other.server)).all(roles::Redis::is_cluster);
    let sentinels = roles.sentinels.iter().map(|sentinel| &sentinel.server);
    let sentinels = sentinels.filter(|server| {
        takes_any
            || server.id.workload == redis.server.id.workload
            || server.names_as_master(&redis.server)
    });
    let others =
        others.map(|other| (&other.server, false)).chain(sentinels.map(|server| (server, true)));
    let others = others.filter(|(server, _)| {
        server.replicas != Some(0) && (is_near(server) || redis.server.names_as_master(server))
    });
    [(&redis.server, false)].into_iter().chain(others).collect()
}

/// Why the event cannot happen to this Redis, if the manifests alone show that.
pub(crate) fn unmet_need(roles: &Roles, redis: &roles::Redis, event: Event) -> Option<String> {
    let is_single =
        redis.server.replicas.is_some_and(|pods| pods <= 1) && peers(roles, redis).len() == 1;
    (is_single && event.spec().needs.has_several_pods())
        .then(|| format!("{} is a single Redis", redis.server.id.workload))
}

/// The peers that can run on this target.
pub(super) fn servers(plan: &Plan) -> Vec<Rc<Server>> {
    let server = |(role, is_sentinel): (&roles::Server, bool)| {
        let left_out =
            plan.applied.without_program.iter().filter(|without| without.owner == role.id.workload);
        let access =
            Access::new(&plan.set, &plan.roles, role, is_sentinel, &plan.config, &plan.redactor);
        let serves_when_unhealthy =
            plan.set.get(&role.id.workload).is_some_and(Object::serves_when_unhealthy);
        Rc::new(Server {
            role: role.clone(),
            is_sentinel,
            access,
            serves_when_unhealthy,
            left_out: left_out.map(|without| without.container.clone()).collect(),
        })
    };
    let beside = sentinel_in_same_container(plan);
    let all = plan
        .operated_servers()
        .unwrap_or_else(|| peers(&plan.roles, &plan.redis))
        .into_iter()
        .chain(beside.iter().map(|sentinel| (sentinel, true)));
    all.filter(|(server, _)| plan.missing_image(&server.id).is_none()).map(server).collect()
}

/// The Sentinel that the command of the Redis container starts too:
/// `redis-server & redis-sentinel`.
fn sentinel_in_same_container(plan: &Plan) -> Option<roles::Server> {
    let redis = &plan.redis.server;
    let container =
        Container::deserialize(plan.set.get(&redis.id.workload)?.at(&redis.id.pointer)?).ok()?;
    let script = [container.command, container.args]
        .into_iter()
        .flatten()
        .flatten()
        .collect::<Vec<_>>()
        .join("\n");
    let starts =
        roles::server_commands(&script).iter().any(|command| command.runs == roles::Runs::Sentinel);
    let sentinel = roles::Server {
        port: 26379,
        tls: None,
        services: Vec::new(),
        config: roles::Config::default(),
        ..redis.clone()
    };
    (starts && plan.roles.sentinels.is_empty()).then_some(sentinel)
}

impl Plan {
    /// Whether the images of all containers of this workload are available, apart from exporters.
    pub(super) fn can_run(&self, workload: &Object) -> bool {
        let key = workload.key();
        let is_exporter = |name: &str| {
            self.roles
                .exporters
                .iter()
                .any(|exporter| exporter.id.workload == key && exporter.id.name == name)
        };
        self.applied
            .without_program
            .iter()
            .all(|without| without.owner != key || is_exporter(&without.container))
    }

    /// The image that keeps this container from running here: its own, or that of an init
    /// container.
    pub(crate) fn missing_image(&self, id: &roles::ContainerId) -> Option<&str> {
        let workload = Workload::of(self.set.get(&id.workload)?)?;
        let mut needed = workload
            .containers()
            .filter(|container| self.roles.is_awaited(container) || container.name() == id.name);
        needed
            .find_map(|container| self.applied.left_out(&id.workload, container.name()))
            .map(|without| without.image.as_str())
    }
}

/// The longest times that the peers' pod templates allow.
pub(super) fn timeouts(plan: &Plan) -> Timeouts {
    let mut timeouts = Timeouts {
        slack: plan.start_timeout.as_secs() * 1000 / 4,
        operator: plan.operator_failover_ms(),
        ..Timeouts::default()
    };
    for workload in peers(&plan.roles, &plan.redis)
        .iter()
        .filter_map(|(server, _)| Workload::of(plan.set.get(&server.id.workload)?))
    {
        // The API server has refused a template that does not parse.
        let Some(Ok(pod)) = workload.object.at(&workload.pod_spec()).map(PodSpec::deserialize)
        else {
            continue;
        };
        let min_ready = workload.object.json["spec"]["minReadySeconds"].as_u64().unwrap_or(0);
        let or = |value: Option<i32>, default| {
            value.map_or(default, |value| u64::from(value.unsigned_abs()))
        };
        for container in pod.containers.iter().chain(pod.init_containers.iter().flatten()) {
            let startup =
                container.startup_probe.iter().map(|probe| (probe, or(probe.failure_threshold, 3)));
            let readiness = container
                .readiness_probe
                .iter()
                .map(|probe| (probe, or(probe.success_threshold, 1)));
            let seconds = startup.chain(readiness).map(|(probe, rounds)| {
                or(probe.initial_delay_seconds, 0) + or(probe.period_seconds, 10) * rounds
            });
            timeouts.probes =
                timeouts.probes.max((seconds.sum::<u64>() + min_ready).saturating_mul(1000));
        }
        timeouts.grace = timeouts.grace.max(
            pod.termination_grace_period_seconds.map_or(30, i64::unsigned_abs).min(86_400) * 1000,
        );
    }
    timeouts
}

/// Whether `server` replicates from `other`, monitors it, or shares a cluster with it.
fn depends_on(server: &Server, other: &Server, view: &View) -> bool {
    let theirs = || view.members.iter().filter(|member| other.runs(member));
    let is_theirs =
        |host: &String| other.role.is_behind(host) || theirs().any(|member| member.is_at(host));
    let replicates = view.redis().filter(|(member, _)| server.runs(member)).any(|(_, own)| {
        own.follows.as_ref().is_some_and(is_theirs)
            || theirs().filter_map(Member::redis).any(|redis| {
                own.is_synced_with(redis)
                    || redis
                        .myself()
                        .is_some_and(|node| own.cluster.iter().any(|known| known.id == node.id))
            })
    });
    let mut monitors = view.monitors().filter(|(member, _)| server.runs(member));
    !other.is_sentinel
        && (replicates
            || server.is_sentinel && server.role.id.workload == other.role.id.workload
            || monitors.any(|(_, monitor)| {
                is_theirs(&monitor.host) || theirs().any(|member| monitor.names(member))
            })
            || server.role.configured_masters().any(is_theirs))
}

impl Run {
    /// Reads how many pods each workload asks for, and which follow a replica. An earlier step may
    /// have scaled it.
    pub(super) async fn expect_pods(&mut self) -> Result {
        self.expected.chained = self.plan.roles.chained_replicas();
        self.expected.pods.clear();
        for id in self.deployment.servers.iter().map(|server| &server.role.id) {
            let live = self.deployment.target.get(&id.workload).await?.unwrap_or_default();
            let pods = live["spec"]["replicas"]
                .as_u64()
                .and_then(|pods| pods.try_into().ok())
                .unwrap_or(1);
            self.expected.pods.push((id.workload.to_string(), id.name.clone(), pods));
        }
        Ok(())
    }

    /// The Sentinels, replicas and proxies whose image is not available, each with workload,
    /// container and image.
    pub(super) fn left_out(&self) -> Vec<(String, String, String)> {
        let peers = peers(&self.plan.roles, &self.plan.redis)
            .into_iter()
            .filter(|(server, is_sentinel)| *is_sentinel || self.replicates(server));
        let parts = peers
            .map(|(server, _)| server.id.clone())
            .chain(self.proxies().into_iter().map(|proxy| proxy.id));
        parts
            .filter_map(|id| {
                Some((
                    id.workload.to_string(),
                    id.name.clone(),
                    self.plan.missing_image(&id)?.to_owned(),
                ))
            })
            .collect()
    }

    pub(super) fn replicates(&self, server: &roles::Server) -> bool {
        self.plan.roles.redis.iter().any(|redis| redis.server.id == server.id && redis.replicates)
    }

    /// The workloads for which the result was to stand, and which have not joined this Cluster.
    pub(super) fn nodes_outside_cluster(&self) -> Vec<String> {
        if !self.plan.redis.is_cluster() {
            return Vec::new();
        }
        let has_joined = |id: &roles::ContainerId| {
            self.deployment.servers.iter().any(|server| server.role.id == *id)
        };
        self.plan
            .represented
            .iter()
            .filter(|id| !has_joined(id))
            .map(|id| id.workload.to_string())
            .collect()
    }

    /// Lets events hit a master that the Redis under test stands for, if the Cluster has made a
    /// replica of that Redis.
    pub(super) fn prefer_master(&mut self) {
        let view = self.view();
        let has_master = |server: &Server| view.masters().any(|(member, _)| server.runs(member));
        let servers = &mut self.deployment.servers;
        if view.topology() != Topology::Cluster || has_master(&servers[0]) {
            return;
        }
        if let Some(master) = servers.iter().position(|server| {
            self.plan.represented.contains(&server.role.id) && has_master(server)
        }) {
            servers.swap(0, master);
            self.observation.get_mut().workload = servers[0].role.id.workload.to_string();
        }
    }

    /// Leaves out the peers that turned out to belong to another Redis.
    pub(super) fn drop_unrelated(&mut self) -> Result {
        // The servers of one resource belong together, also before the operator has linked them.
        if self.plan.resource().is_some() {
            self.expected.masters = Some(1);
            return Ok(());
        }
        let (view, all) = (self.view(), self.deployment.servers.clone());
        let (mut own, mut rest): (Vec<_>, Vec<_>) =
            all.iter().cloned().partition(|server| server.role.id == self.plan.redis.server.id);
        let is_linked = |server: &Server, own: &Server| {
            depends_on(server, own, &view) || !own.is_sentinel && depends_on(own, server, &view)
        };
        while let Some(next) =
            rest.iter().position(|server| own.iter().any(|own| is_linked(server, own)))
        {
            own.push(rest.remove(next));
        }
        let is_orphan = |server: &Server| !all.iter().any(|other| depends_on(server, other, &view));
        let has_master = |server: &Server| view.masters().any(|(member, _)| server.runs(member));
        if let Some((_, replica)) = view
            .replicas()
            .find(|(member, _)| own[0].runs(member))
            .filter(|_| !has_master(&own[0]) && is_orphan(&own[0]))
        {
            let (workload, host) =
                (&own[0].role.id.workload, replica.follows.as_deref().unwrap_or_default());
            return Err(Error::Untested(format!(
                "no pod takes writes: {workload} follows {host}, which is not in these manifests"
            )));
        }
        // A Sentinel or replica that names no Redis of the set is broken. It counts for the Redis
        // that it can be meant for.
        let pods = view
            .members
            .iter()
            .filter(|member| own.iter().any(|server| server.runs(member)))
            .count();
        let is_only_master = !rest.iter().any(|server| has_master(server));
        let follows = |server: &Server| server.is_sentinel || self.replicates(&server.role);
        let has_other_master = |server: &Server| {
            self.plan.roles.redis.iter().any(|redis| server.role.names_as_master(&redis.server))
                || view.replicas().any(|(member, redis)| server.runs(member) && redis.link_up)
                || view
                    .monitors()
                    .any(|(member, monitor)| server.runs(member) && monitor.flags == "master")
        };
        if pods > 1 || is_only_master {
            own.extend(rest.into_iter().filter(|server| {
                follows(server)
                    && is_orphan(server)
                    && !has_master(server)
                    && !has_other_master(server)
            }));
        }
        let members = view
            .members
            .iter()
            .filter(|member| own.iter().any(|server| server.runs(member)))
            .cloned()
            .collect();
        let view = View { members, at_ms: view.at_ms };
        let monitors = view
            .monitors()
            .filter(|(_, monitor)| view.members.iter().any(|member| monitor.names(member)));
        if view.topology() == Topology::Sentinel {
            self.deployment.monitored = monitors
                .map(|(_, monitor)| monitor.name.clone())
                .collect::<BTreeSet<_>>()
                .into_iter()
                .collect();
        }
        self.deployment.servers = own;
        self.latest.replace(view.clone());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::peers;
    use crate::manifest::{ManifestSet, Roles};
    use rstest::rstest;

    #[rstest]
    #[case::beside_another_redis("redis-server", false)]
    #[case::with_no_other_redis("redis-server, --cluster-enabled, 'yes'", true)]
    fn a_sentinel_without_a_master_belongs_to_a_cluster_last(
        #[case] other: &str,
        #[case] belongs: bool,
    ) {
        let pods = [
            ("a", "redis-server, --cluster-enabled, 'yes'"),
            ("b", other),
            ("c", "redis-sentinel, /sentinel.conf"),
        ]
        .map(|(name, command)| {
            let container = format!("{{name: redis, image: 'redis:7', command: [{command}]}}");
            format!(
                "---\napiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\nspec: {{containers: \
                 [{container}]}}\n"
            )
        });
        let roles = Roles::of(&ManifestSet::parse(&pods.concat(), "pods.yaml").expect("manifests"));
        let has_sentinel = |redis| peers(&roles, redis).iter().any(|(_, is_sentinel)| *is_sentinel);
        assert_eq!(roles.redis.iter().map(has_sentinel).collect::<Vec<_>>(), [belongs, true]);
    }
}
