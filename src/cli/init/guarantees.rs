//! Chooses the guarantees that `init` writes without a document. They follow from the topology of
//! the Redis, from how it stores its data, and from its use.
//!
//! A guarantee that the manifests do not set out to keep is left out, with the reason.

use super::{members::Members, needs::Need};
use k8s_openapi::api::core::v1::{PodSpec, Volume};
use redis_conformance_manifest::{applications::RedisUsage, roles::Redis};
use redis_conformance_observation::{events::Event, persistence::PersistenceSetup};
use redis_conformance_plan::config_file::Use;
use serde::Deserialize as _;

/// The Rules of a first feature.
#[derive(Debug, Default)]
pub(super) struct FirstGuarantees {
    pub(super) rules: Vec<FirstRule>,
    /// One sentence for each usual Rule that does not fit this Redis.
    pub(super) omissions: Vec<&'static str>,
}

#[derive(Debug)]
pub(super) struct FirstRule {
    pub(super) name: String,
    pub(super) scenarios: Vec<FirstScenario>,
    /// What it lacks for a verdict.
    pub(super) need: Option<Need>,
}

#[derive(Debug)]
pub(super) struct FirstScenario {
    pub(super) name: &'static str,
    /// The lines after the start of Redis.
    pub(super) steps: String,
}

/// A fault that ends Redis, which then starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restart {
    Kill,
    Deletion,
    /// With only the master deleted, a replica would hide that the data is on no volume.
    DeletionOfAllPods,
}

impl Restart {
    /// Returns the text of its `When` step.
    fn step(self) -> &'static str {
        match self {
            Self::Kill => "Redis is killed",
            Self::Deletion => "Redis is deleted",
            Self::DeletionOfAllPods => "all Redis pods are deleted",
        }
    }

    fn noun(self) -> &'static str {
        match self {
            Self::Kill => "a kill",
            Self::Deletion => "a restart",
            Self::DeletionOfAllPods => "a restart of all servers",
        }
    }

    fn event(self) -> Event {
        match self {
            Self::Kill => Event::ContainerKilled,
            Self::Deletion | Self::DeletionOfAllPods => Event::PodDeleted,
        }
    }
}

impl FirstGuarantees {
    pub(super) fn new(members: &Members<'_>, usage: &RedisUsage) -> Self {
        let topology = members.topology();
        let deletion = if topology.has_replicas && !topology.is_cluster {
            Restart::DeletionOfAllPods
        } else {
            Restart::Deletion
        };
        let survived = survived_restarts(members, usage, deletion);

        let mut guarantees = Self::default();
        guarantees.add_recovery(members, deletion, &survived);
        guarantees.add_data(members, usage, deletion, &survived);
        guarantees.add_failover(members);
        guarantees.add_applications(members, usage);
        guarantees
    }

    fn add(&mut self, name: impl Into<String>, scenarios: Vec<FirstScenario>) {
        self.rules.push(FirstRule { name: name.into(), scenarios, need: None });
    }

    fn add_recovery(&mut self, members: &Members<'_>, deletion: Restart, survived: &[Restart]) {
        let mut restarts = vec![Restart::Kill];
        // A set must find its master again, even without data. The Rule on data tries that too.
        if deletion == Restart::DeletionOfAllPods && !survived.contains(&deletion) {
            restarts.push(deletion);
        }

        let scenarios = restarts.into_iter().map(|restart| FirstScenario {
            name: restart.step(),
            steps: recovery_steps(members, restart),
        });
        self.add("Redis comes back by itself", scenarios.collect());
    }

    fn add_data(
        &mut self,
        members: &Members<'_>,
        usage: &RedisUsage,
        deletion: Restart,
        survived: &[Restart],
    ) {
        if usage.is_explicit_cache() {
            self.omissions.push("No Rule is about data: Redis is used as a cache.");
            return;
        }
        if !survived.contains(&deletion) {
            self.omissions.push(
                "No Rule says that data survives a restart: none is saved to a lasting volume.",
            );
        } else if !survived.contains(&Restart::Kill) {
            self.omissions.push(
                "No Rule says that data survives a kill: the files do not show `appendonly yes`.",
            );
        }
        if survived.is_empty() {
            return;
        }

        let (subject, data) = match usage.kind() {
            Some(Use::Queue) => ("Jobs survive", "streams"),
            _ => ("Data survives", "keys"),
        };
        let scenarios = survived.iter().map(|restart| FirstScenario {
            name: restart.step(),
            steps: format!(
                "And clients have written {data}\n{} no acknowledged writes are lost",
                steps_before_check(members, *restart)
            ),
        });
        let nouns: Vec<&str> = survived.iter().map(|restart| restart.noun()).collect();
        self.add(format!("{subject} {}", nouns.join(" and ")), scenarios.collect());
    }

    fn add_failover(&mut self, members: &Members<'_>) {
        let topology = members.topology();
        if !topology.has_sentinels && !topology.is_cluster {
            return;
        }
        if !members.has_replica() {
            self.omissions.push("No Rule is about a failover: the master has no replica.");
            return;
        }

        let checks = if topology.is_cluster {
            format!(
                "# The limit follows from cluster-node-timeout.\n\
                 Then another Redis is master within {} seconds",
                members.cluster_failover_seconds()
            )
        } else {
            "Then another Redis is master within the time that the Sentinel settings allow\n\
             And clients can write again within that time"
                .to_owned()
        };
        let failover = FirstScenario {
            name: "the master is stopped",
            steps: format!(
                "And clients keep writing keys\nWhen the master is stopped\n{checks}\n\
                 And no write is lost except the last ones to the old master"
            ),
        };
        self.add("A replica takes over from a master that stays away", vec![failover]);

        if !topology.is_cluster {
            self.add_quorum(members);
        }
    }

    fn add_quorum(&mut self, members: &Members<'_>) {
        if members.sentinel_pods() < 2 {
            self.omissions.push("No Rule is about the quorum: there is only one Sentinel.");
            return;
        }

        let scenario = FirstScenario {
            name: "the master is stopped while the Sentinels cannot reach each other",
            steps: "When the Sentinels are cut off from each other\n\
                    And the master is stopped\n\
                    Then the same Redis stays master for twice as long as a failover takes"
                .to_owned(),
        };
        self.add("Without a quorum there is no failover", vec![scenario]);
    }

    fn add_applications(&mut self, members: &Members<'_>, usage: &RedisUsage) {
        // A connection has a `dial` if a test can try it, and an `unknown` if the manifests do not
        // show whether it works.
        let has_testable_connection =
            usage.connections.iter().any(|connection| connection.dial.is_some());
        let are_all_connections_understood =
            usage.connections.iter().all(|connection| connection.unknown.is_none());
        let can_hold = has_testable_connection && are_all_connections_understood;
        // Without the Rule, `verify` would pass although such a connection was never tried.
        let has_untestable_connection =
            usage.connections.iter().any(|connection| connection.why_untestable().is_some());
        if !can_hold && !has_untestable_connection {
            return;
        }

        let scenario = FirstScenario {
            name: Restart::Kill.step(),
            steps: steps_before_check(members, Restart::Kill) + " every application reaches Redis",
        };
        self.rules.push(FirstRule {
            name: "The applications reach Redis after a restart".into(),
            scenarios: vec![scenario],
            need: has_untestable_connection.then_some(Need::Connection),
        });
    }
}

/// Returns the `When` step of a restart, and the check that Redis is back in time.
fn recovery_steps(members: &Members<'_>, restart: Restart) -> String {
    let topology = members.topology();
    // The pods of a set can all be ready while it has no master.
    let check = if topology.has_replicas || topology.is_cluster {
        let minutes = members.recovery_minutes();
        format!("Redis recovers within {minutes} minutes")
    } else {
        "Redis is ready within the time that its probes and grace period allow".to_owned()
    };
    format!("When {}\nThen {check}", restart.step())
}

/// Returns the steps of a restart for a Rule that is about something else than the recovery, up to
/// the keyword of its own check. A missing restart policy violates only the Rule on recovery.
fn steps_before_check(members: &Members<'_>, restart: Restart) -> String {
    if restart == Restart::Kill && members.stays_down_after_crash() {
        return format!("When {}\nThen", restart.step());
    }
    recovery_steps(members, restart) + "\nAnd"
}

/// Returns the restarts that the data should survive: those that its use needs, or else those that
/// its volume and settings provide for.
fn survived_restarts(members: &Members<'_>, usage: &RedisUsage, deletion: Restart) -> Vec<Restart> {
    if usage.is_explicit_cache() {
        return Vec::new();
    }

    let persistence = persistence(members);
    // Redis takes snapshots by default, so one that saves nothing was told not to. That outweighs a
    // use that was only inferred.
    let saves_nothing = !persistence.append_only && !persistence.snapshots;
    let needs_data = usage.needs_data() && (usage.is_stated() || !saves_nothing);

    let mut restarts = vec![Restart::Kill, deletion];
    restarts.retain(|restart| needs_data || persistence.guarantee(restart.event()).is_some());
    restarts
}

/// Returns how the manifests store the data, as a run would read it from the first pod.
fn persistence(members: &Members<'_>) -> PersistenceSetup {
    let redis = members.redis;
    let pod = pod_with_claims(members).unwrap_or_default();
    let mut setup =
        PersistenceSetup::from_pod(&pod, &redis.server.id.name, |name| setting(redis, name));

    // A start that cannot be read is trusted to save at least on a graceful stop.
    let is_unknown = |name: &str| redis.unknown_settings().iter().any(|(other, _)| *other == name);
    setup.snapshots |= is_unknown("save") || is_unknown("appendonly");
    setup
}

fn setting(redis: &Redis, name: &str) -> String {
    let config = &redis.server.config;
    match name {
        "dir" => redis.data.dir.clone(),
        "save" => config.saves().iter().map(|(seconds, _)| seconds.to_string()).collect(),
        _ => config.value(name).unwrap_or_default().to_lowercase(),
    }
}

/// Returns the pod template of the Redis, with a volume for each claim template.
fn pod_with_claims(members: &Members<'_>) -> Option<PodSpec> {
    let workload = members.workload()?;
    let mut pod = PodSpec::deserialize(workload.object.at(&workload.pod_spec())?).ok()?;

    let claims =
        workload.object.items_at("/spec/volumeClaimTemplates").map(|(_, template)| Volume {
            name: template["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
            persistent_volume_claim: Some(Default::default()),
            ..Volume::default()
        });
    // A claim template replaces a volume of the same name.
    pod.volumes = Some(claims.chain(pod.volumes.unwrap_or_default()).collect());
    Some(pod)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::{ManifestSet, Roles, applications::ApplicationAnalysis};
    use rstest::rstest;

    const CLAIM: &str = "volumeClaimTemplates: [{metadata: {name: data}}]";
    const SENTINEL: &str = "{name: sentinel, image: 'redis:7', command: [redis-sentinel, /s.conf]}";
    const WORKER: &str = "---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: web, image: web,
  env: [{name: VARIABLE, value: 'redis://one'}]}]}}";

    /// A StatefulSet `one` and its Service. `spec` and `container` are further entries.
    fn redis(pods: u32, arguments: &str, spec: &str, container: &str) -> String {
        format!(
            "{{apiVersion: v1, kind: Service, metadata: {{name: one}},
  spec: {{selector: {{app: one}}, ports: [{{port: 6379}}]}}}}
---
{{apiVersion: apps/v1, kind: StatefulSet, metadata: {{name: one}}, spec: {{replicas: {pods},
  template: {{metadata: {{labels: {{app: one}}}}, spec: {{volumes: [{{name: data, emptyDir: {{}}}}],
    containers: [{{name: redis, image: 'redis:7', args: [{arguments}],
      env: [{{name: AOF, valueFrom: {{configMapKeyRef: {{name: elsewhere, key: aof}}}}}}],
      volumeMounts: [{{name: data, mountPath: /data}}]}}, {container}]}}}}, {spec}}}}}
"
        )
    }

    fn guarantees(yaml: &str, stated_use: Option<Use>) -> FirstGuarantees {
        let set = ManifestSet::parse(yaml, "a.yaml").expect("manifests");
        let roles = Roles::of(&set);
        let redis = roles.redis.iter().find(|redis| redis.server.id.workload.name == "one");
        let redis = redis.expect("a Redis");
        let hides_findings = true;
        let usage = ApplicationAnalysis::from_set(&set).usage(redis, stated_use, hides_findings);
        FirstGuarantees::new(&Members::of(&set, &roles, redis), &usage)
    }

    fn data_rule(guarantees: &FirstGuarantees) -> Option<&str> {
        let mut names = guarantees.rules.iter().map(|rule| rule.name.as_str());
        names.find(|name| name.contains("survive"))
    }

    fn steps(guarantees: &FirstGuarantees) -> String {
        let scenarios = guarantees.rules.iter().flat_map(|rule| &rule.scenarios);
        scenarios.map(|scenario| scenario.steps.as_str()).collect::<Vec<_>>().join("\n")
    }

    #[rstest]
    #[case::append_only("--appendonly, 'yes'", CLAIM, Some("Data survives a kill and a restart"))]
    #[case::snapshots("", CLAIM, Some("Data survives a restart"))]
    #[case::unknown("--save, '', --appendonly, $(AOF)", CLAIM, Some("Data survives a restart"))]
    #[case::empty_dir("--appendonly, 'yes'", "", Some("Data survives a kill"))]
    #[case::no_claim("", "", None)]
    #[case::no_file("--save, ''", CLAIM, None)]
    fn data_is_guaranteed_as_far_as_it_is_stored(
        #[case] arguments: &str,
        #[case] spec: &str,
        #[case] expected: Option<&str>,
    ) {
        let guarantees = guarantees(&redis(1, arguments, spec, ""), None);
        assert_eq!(data_rule(&guarantees), expected);
        let is_complete = expected == Some("Data survives a kill and a restart");
        assert_eq!(guarantees.omissions.is_empty(), is_complete);
    }

    #[rstest]
    #[case::forgotten("CELERY_BROKER_URL", "", "", None, true)]
    #[case::turned_off("CELERY_BROKER_URL", "--save, ''", "", None, false)]
    #[case::stated("CELERY_BROKER_URL", "--save, ''", "", Some(Use::Queue), true)]
    #[case::cache("CACHE_URL", "", CLAIM, None, false)]
    fn the_use_decides_unless_saving_was_turned_off(
        #[case] variable: &str,
        #[case] arguments: &str,
        #[case] spec: &str,
        #[case] stated_use: Option<Use>,
        #[case] is_guaranteed: bool,
    ) {
        let yaml = redis(1, arguments, spec, "") + &WORKER.replace("VARIABLE", variable);
        let expected = is_guaranteed.then_some("Jobs survive a kill and a restart");
        assert_eq!(data_rule(&guarantees(&yaml, stated_use)), expected);
    }

    #[rstest]
    #[case::single(1, "", "", [false, false, false])]
    #[case::replicated(3, "", "", [true, false, false])]
    #[case::sentinels(3, "", SENTINEL, [true, true, true])]
    #[case::sentinel_without_replica(1, "", SENTINEL, [false, false, false])]
    #[case::cluster(6, "--cluster-enabled, 'yes'", "", [false, true, false])]
    #[case::cluster_of_masters(3, "--cluster-enabled, 'yes'", "", [false, false, false])]
    fn the_faults_fit_the_topology_with_or_without_a_claim(
        #[case] pods: u32,
        #[case] arguments: &str,
        #[case] container: &str,
        #[case] expected: [bool; 3],
        #[values(CLAIM, "")] spec: &str,
    ) {
        let steps = steps(&guarantees(&redis(pods, arguments, spec, container), None));
        let texts = ["all Redis pods are deleted", "another Redis is master", "are cut off"];
        assert_eq!(texts.map(|text| steps.matches(text).count()), expected.map(usize::from));
    }

    #[test]
    fn the_sentinels_of_another_redis_bring_no_failover() {
        let other = redis(3, "--replicaof, $(MASTER), '6379'", "", SENTINEL).replace("one", "two");
        let guarantees = guarantees(&format!("{}---\n{other}", redis(1, "", CLAIM, "")), None);
        assert_eq!(guarantees.rules.len(), 2, "{guarantees:#?}");
    }

    #[rstest]
    #[case("--cluster-node-timeout, '3000'", "", "within 21 seconds", "within 2 minutes")]
    #[case("--cluster-node-timeout, '60000'", "", "within 135 seconds", "within 3 minutes")]
    #[case("", "minReadySeconds: 60", "within 45 seconds", "within 8 minutes")]
    fn the_limits_follow_from_the_settings(
        #[case] argument: &str,
        #[case] spec: &str,
        #[case] failover: &str,
        #[case] recovery: &str,
    ) {
        let yaml = redis(6, &format!("--cluster-enabled, 'yes', {argument}"), spec, "");
        let steps = steps(&guarantees(&yaml, None));
        assert!(steps.contains(failover) && steps.contains(recovery), "{steps}");
    }
}
