//! Tests the checker and the rules on the observations that `ci/record-survival` recorded.
//!
//! The checker (`observation::check`) finds the symptoms and the fate of each. The rules
//! (`diagnose`) turn the symptoms into findings. `super::check` is another function: it predicts
//! findings from the manifests alone, as the command `check` does.
//!
//! Each row of `CASES.tsv` has a set, an event, the allowed fates, the worst severity, the id of
//! the worst finding, and a text on the line that this finding points at.

use crate::{
    ManifestFacts, diagnose, signs,
    signs::{SignKind, SignOrigin},
};
use redis_conformance_manifest::{
    ManifestSet, ObjectIndex, Roles,
    applications::{ApplicationAnalysis, RedisUsage, Use},
};
use redis_conformance_observation::{
    capacity::Capacity,
    check::check,
    events::Event,
    observation::EventObservation,
    result::{Fate, Severity, Symptom, SymptomKind},
    topology::HealthExpectations,
    view::{MemberState, ProblemKind},
};
use redis_conformance_verdicts::{
    finding::{Basis, Finding},
    outlook::KeptWrites,
};
use std::{collections::BTreeSet, fs, path::PathBuf};

fn fixture(name: &str) -> PathBuf {
    redis_conformance_testing::checkout().join("fixtures/survival").join(name)
}

/// Reads the observation of an event on the set of manifests with this name.
fn recorded(set: &str, event: &str) -> EventObservation {
    serde_json::from_slice(
        &fs::read(fixture(&format!("observations/{set}.{event}.json"))).expect("recorded"),
    )
    .expect("an observation")
}

#[tokio::test]
async fn each_recorded_case_has_its_fate_and_one_finding_at_the_right_line() {
    let cases = fs::read_to_string(fixture("CASES.tsv")).expect("the cases");
    for case in cases.lines().skip(1) {
        let [name, event, fate, severity, id, line] = case.split('\t').collect::<Vec<_>>()[..]
        else {
            panic!("{case}")
        };
        let (set, observation) =
            (ManifestSet::load(&fixture(name)).await.expect("a set"), recorded(name, event));
        let (roles, checked) = (Roles::of(&set), check(&observation));
        assert!(
            checked.undecided.is_none()
                && fate.split(' ').any(|fate| checked.fate.to_string() == fate),
            "{case}: {checked:#?}"
        );
        let mut findings = diagnose(
            &ManifestFacts::new(
                &ObjectIndex::new(&set),
                &roles,
                &roles.redis[0],
                &RedisUsage::default(),
            ),
            &observation,
            &checked.symptoms,
        )
        .findings;
        // These are the bad outcomes, for which a finding must say what was observed.
        let has_capitals = checked.fate >= Fate::Loses
            || checked.recovered == Some(false)
            || checked.failovers.iter().any(|one| one.two_masters);
        assert!(
            !has_capitals || findings.iter().any(|finding| finding.basis == Basis::Observed),
            "{case}: the row has no finding"
        );
        // Two masters that lose no write come on top of the cause that the case is about.
        let lost_writes = checked
            .symptoms
            .iter()
            .any(|symptom| matches!(symptom.kind, SymptomKind::LostInFlight { .. }));
        findings.retain(|finding| lost_writes || !finding.id.starts_with("split-brain"));
        let worst = findings.iter().map(|finding| finding.severity).max();
        findings.retain(|finding| Some(finding.severity) == worst);
        assert_eq!(
            findings.iter().map(|finding| finding.id.as_str()).collect::<String>(),
            id,
            "{case}: {findings:#?}"
        );
        for finding in findings {
            assert_eq!(serde_json::json!(finding.severity), severity, "{case}");
            let place = finding.place.expect("a line");
            let source = redis_conformance_testing::read(&*place.file);
            assert!(
                source
                    .lines()
                    .zip(1..)
                    .any(|(text, number)| number == place.line && text.contains(line)),
                "{case}: {place}"
            );
        }
    }
}

async fn findings(name: &str, observation: &EventObservation) -> Vec<Finding> {
    let set = ManifestSet::load(&fixture(name)).await.expect("a set");
    let roles = Roles::of(&set);
    let index = ObjectIndex::new(&set);
    let usage = RedisUsage::default();
    let facts = ManifestFacts::new(&index, &roles, &roles.redis[0], &usage);
    diagnose(&facts, observation, &check(observation).symptoms).findings
}

#[tokio::test]
async fn sentinels_that_count_too_many_for_a_step_count_dead_ones() {
    let set = ManifestSet::load(&fixture("sentinel-ghosts")).await.expect("a set");
    let (roles, symptom) = (
        Roles::of(&set),
        Symptom { kind: SymptomKind::Miscounts, severity: Severity::Error, text: String::new() },
    );
    let index = ObjectIndex::new(&set);
    let usage = RedisUsage::default();
    let facts = ManifestFacts::new(&index, &roles, &roles.redis[0], &usage);
    let mut findings =
        diagnose(&facts, &recorded("sentinel-ghosts", "failover"), &[symptom]).findings;
    findings.retain(|finding| finding.severity == Severity::Error);
    assert_eq!(
        findings.iter().map(|finding| finding.id.as_str()).collect::<Vec<_>>(),
        ["sentinel-counts-dead-peers"]
    );
}

#[tokio::test]
async fn all_that_a_run_saw_is_explained_by_a_finding_or_by_the_fault() {
    let mut rules = BTreeSet::new();
    for file in fs::read_dir(fixture("observations")).expect("the recordings") {
        let file = file.expect("a file").file_name().into_string().expect("a name");
        let [name, event, _] = file.split('.').collect::<Vec<_>>()[..] else { panic!("{file}") };
        let observation = recorded(name, event);
        let (symptoms, findings, signs) = (
            check(&observation).symptoms,
            findings(name, &observation).await,
            signs::all(&observation),
        );
        let events = signs
            .iter()
            .filter(|sign| matches!(sign.kind, SignKind::Event(_) | SignKind::FailedHook(..)));
        assert_eq!(events.count(), observation.warnings.len(), "{file}");
        for member in observation
            .after
            .iter()
            .flat_map(|after| &after.view.members)
            .filter(|member| member.restarts > 0)
        {
            assert!(
                signs.iter().any(|sign| matches!(sign.kind, SignKind::Restarts(_))
                    && sign.member.is_some_and(|own| own.uid == member.uid)),
                "{file}"
            );
        }
        let citing = |seen: &String| {
            findings
                .iter()
                .find(|finding| finding.evidence.contains(seen) && !super::is_unexplained(finding))
        };
        for sign in signs {
            let (account, seen) = (sign.origin(&symptoms), sign.description());
            assert!(
                account == SignOrigin::Fault || !name.starts_with("control-"),
                "{file} is healthy: {seen}"
            );
            let finding = match account {
                SignOrigin::Fault | SignOrigin::OtherManifests => continue,
                SignOrigin::Symptom => symptoms
                    .iter()
                    .filter(|symptom| sign.is_part_of(symptom))
                    .find_map(|symptom| citing(&symptom.text)),
                SignOrigin::Unexplained => citing(&seen),
            };
            rules.insert(
                finding.unwrap_or_else(|| panic!("{file}: nothing explains {seen}")).id.clone(),
            );
        }
    }
    for id in [
        "hook-fails",
        "killed-after-grace-period",
        "sigterm-not-delivered",
        "unplanned-restart",
        "probe-kills-redis",
    ] {
        assert!(rules.contains(id), "no recording shows {id}: {rules:?}");
    }
}

#[rstest::rstest]
#[case("old-master-empty", "Redis 7.")]
#[case("empty-master-redis-8", "Redis 8.")]
#[case("empty-master-valkey", "Valkey 9.")]
#[tokio::test]
async fn the_roles_show_wiped_replicas_without_any_log(#[case] name: &str, #[case] version: &str) {
    let observation = EventObservation { logs: Vec::new(), ..recorded(name, "container-killed") };
    assert!(observation.shards[0].version.as_ref().is_some_and(|ran| ran.starts_with(version)));
    assert_eq!(findings(name, &observation).await[0].id, "empty-master-wipes-replicas");
}

#[rstest::rstest]
#[case("hook-sentinel-gone", "0", "The Sentinel of the pod has no hook")]
#[case("handover-no-pause", "0", "CLIENT PAUSE")]
#[case::the_settings_allow_the_loss("handover-no-pause", "1", "CLIENT PAUSE")]
#[tokio::test]
async fn a_handover_that_fails_gets_its_own_advice(
    #[case] name: &str,
    #[case] min_replicas: &str,
    #[case] advice: &str,
) {
    let mut observation = recorded(name, "pod-deleted");
    observation.shards[0].config.insert("min-replicas-to-write".into(), min_replicas.into());
    let found = findings(name, &observation).await;
    assert!(
        found.iter().flat_map(|finding| &finding.fix).any(|fix| fix.text.contains(advice)),
        "{found:#?}"
    );
    assert!(found.iter().all(|finding| finding.id != "split-brain-writes"), "{found:#?}");
}

/// Every error of `check` is one of `verify`. Every cause in the files that keeps Redis from
/// starting is an error of `check`.
#[tokio::test]
async fn check_and_verify_agree_on_what_the_files_decide() {
    let (cases, mut decided) = (fs::read_to_string(fixture("CASES.tsv")).expect("the cases"), 0);
    for case in cases.lines().skip(1) {
        let [name, event, ..] = case.split('\t').collect::<Vec<_>>()[..] else { panic!("{case}") };
        let (set, observation) =
            (ManifestSet::load(&fixture(name)).await.expect("a set"), recorded(name, event));
        let (index, roles) = (ObjectIndex::new(&set), Roles::of(&set));
        let errors = |findings: Vec<Finding>| -> BTreeSet<String> {
            findings
                .into_iter()
                .filter(|finding| finding.severity == Severity::Error)
                .map(|finding| finding.id)
                .collect()
        };
        let usage = RedisUsage::default();
        let facts = ManifestFacts::new(&index, &roles, &roles.redis[0], &usage);
        let observed =
            errors(diagnose(&facts, &observation, &check(&observation).symptoms).findings);
        let all = super::check(&index, &roles, |_| RedisUsage::default());
        decided += all.iter().filter(|finding| observed.contains(&finding.id)).count();
        let predicted = errors(all);
        assert!(
            predicted.is_subset(&observed),
            "{case}: check has {predicted:?}, verify {observed:?}"
        );
        // The second claim is tested if a container crashes or is in protected mode before the
        // event. It does not hold if a script computes a Sentinel's master, which only a run knows.
        let is_computed = roles
            .sentinels
            .iter()
            .flat_map(|sentinel| &sentinel.monitors)
            .any(|monitor| monitor.host.contains('$'));
        if !is_computed
            && observation
                .before
                .problems
                .iter()
                .any(|problem| problem.kind <= ProblemKind::Protected)
        {
            assert!(
                observed
                    .iter()
                    .filter(|id| super::needs_no_run(id))
                    .all(|id| predicted.contains(id)),
                "{case}: {observed:?}"
            );
        }
    }
    assert!(decided >= 5, "only {decided} errors of verify are predicted under their id");
}

/// The command `check` prints one line that predicts which writes a restart, a kill and a rollout
/// keep. Each run of such an event must agree with it, unless it says "unknown". Other events, such
/// as a failover, are not in that line.
#[tokio::test]
async fn the_line_of_check_agrees_with_each_run_or_says_unknown() {
    let mut agreed = Vec::new();
    for file in fs::read_dir(fixture("observations")).expect("the recordings") {
        let file = file.expect("a file").file_name().into_string().expect("a name");
        let [name, event, _] = file.split('.').collect::<Vec<_>>()[..] else { panic!("{file}") };
        let (set, observation) =
            (ManifestSet::load(&fixture(name)).await.expect("a set"), recorded(name, event));
        let outlook =
            super::predict(&ObjectIndex::new(&set), &Roles::of(&set), |_| RedisUsage::default())
                .1
                .remove(0);
        let kept = match event.parse::<Event>().expect("an event") {
            Event::ContainerTerminated => outlook.restart,
            Event::ContainerKilled | Event::NodeRebooted => outlook.kill,
            Event::Rollout | Event::PodDeleted | Event::NodeDrained => outlook.rollout,
            _ => continue,
        };
        let expected = match kept {
            KeptWrites::All | KeptWrites::AllButLast => Fate::Keeps,
            KeptWrites::LastSnapshot | KeptWrites::Nothing => Fate::Loses,
            KeptWrites::Unknown => continue,
        };
        assert_eq!(check(&observation).fate, expected, "{file}: {}", outlook.text);
        agreed.push(kept);
    }
    assert!(
        agreed.len() >= 8
            && [KeptWrites::All, KeptWrites::LastSnapshot, KeptWrites::Nothing]
                .iter()
                .all(|kept| agreed.contains(kept)),
        "{agreed:?}"
    );
}

#[test]
fn down_is_the_outage_of_clients_and_not_the_time_until_the_pod_is_ready() {
    let observation = recorded("down-is-readiness", "node-lost");
    assert!(observation.after.as_ref().is_some_and(|after| after.waited_ms > 19_000));
    assert!(check(&observation).down_ms.is_some_and(|down_ms| (1000..8000).contains(&down_ms)));
}

#[test]
fn each_failover_has_its_new_master_and_what_became_of_the_old_one() {
    let rounds = |set, event| -> Vec<_> {
        check(&recorded(set, event))
            .failovers
            .iter()
            .map(|round| (round.new_master.is_some(), round.two_masters, round.rejoined))
            .collect()
    };
    assert_eq!(rounds("control-sentinel", "failover")[..2], [(true, false, true); 2]);
    assert_eq!(rounds("control-sentinel", "master-isolated"), [(true, true, true)]);
    assert_eq!(rounds("old-master-second", "failover"), [(true, true, false)]);
    assert_eq!(rounds("sentinel-no-quorum", "failover"), [(false, false, false)]);
}

#[test]
fn a_cluster_is_not_healthy_while_a_replica_has_an_old_epoch_of_its_master() {
    let mut view = recorded("cluster-six", "failover").before.view;
    assert_eq!(view.problems(&HealthExpectations::default()), []);
    let MemberState::Redis(master) = &mut view.members[0].state else { panic!("{view}") };
    master
        .cluster
        .iter_mut()
        .filter(|node| node.flags == "myself,master")
        .for_each(|node| node.epoch += 1);
    assert_eq!(
        view.problems(&HealthExpectations::default())[0].text,
        "redis-1 has outdated slots or an outdated epoch of redis-0"
    );
}

#[test]
fn an_isolated_master_may_lose_writes_for_min_replicas_max_lag_and_no_longer() {
    let mut observation = recorded("control-sentinel", "master-isolated");
    let allowed_by = |observation: &EventObservation| {
        check(observation).in_flight.filter(|writes| writes.lost > 0).expect("a loss").allowed_by
    };
    assert_eq!(allowed_by(&observation).as_deref(), Some("min-replicas-max-lag"));
    observation.shards[0].config.insert("min-replicas-max-lag".into(), "1".into());
    assert_eq!(allowed_by(&observation), None);
}

/// The worst symptom after a change to the measurements.
fn worst(set: &str, event: &str, change: impl FnOnce(&mut Capacity)) -> Option<Severity> {
    let mut observation = recorded(set, event);
    change(observation.capacity.as_mut().expect("measurements"));
    check(&observation).symptoms.iter().map(|symptom| symptom.severity).max()
}

#[rstest::rstest]
#[case(6000, Severity::Error)]
#[case(5900, Severity::Untested)]
fn a_probe_that_kills_a_loading_redis_is_an_error_only_with_a_margin_in_cpu_time(
    #[case] cpu_ms: u64,
    #[case] severity: Severity,
) {
    assert_eq!(
        worst("probe-loading", "restart-at-capacity", |capacity| capacity.load_cpu_ms =
            Some(cpu_ms)),
        Some(severity)
    );
}

#[rstest::rstest]
#[case(Some(false), 6000, Some(Severity::Error))]
#[case(Some(false), 3000, Some(Severity::Warning))]
#[case(Some(false), 2000, None)]
#[case(None, 6000, Some(Severity::Warning))]
#[case(Some(true), 6000, None)]
fn a_sample_predicts_a_kill_if_the_probe_fails_while_redis_loads(
    #[case] passes: Option<bool>,
    #[case] cpu_ms: u64,
    #[case] severity: Option<Severity>,
) {
    let predict = |capacity: &mut Capacity| {
        capacity.probes = vec![redis_conformance_observation::capacity::Probe {
            kind: "liveness".into(),
            passes,
            allows_ms: 4000,
        }];
        (capacity.predicted_for_bytes, capacity.load_cpu_ms) = (Some(1 << 36), Some(cpu_ms));
    };
    assert_eq!(worst("control-single", "restart-at-capacity", predict), severity);
}

#[test]
fn a_power_cut_may_lose_no_write_with_appendfsync_always() {
    let mut observation = recorded("power-cut", "power-cut");
    observation.shards[0].config.insert("appendfsync".into(), "always".into());
    assert_eq!(
        check(&observation).symptoms.iter().map(|symptom| symptom.severity).max(),
        Some(Severity::Error)
    );
}

#[tokio::test]
async fn a_failover_that_passes_by_luck_warns_of_the_fixed_master() {
    let passed = recorded("control-sentinel", "failover");
    for (name, warns) in [("down-is-readiness", true), ("control-sentinel", false)] {
        let set = ManifestSet::load(&fixture(name)).await.expect("a set");
        let roles = Roles::of(&set);
        let findings = diagnose(
            &ManifestFacts::new(
                &ObjectIndex::new(&set),
                &roles,
                &roles.redis[0],
                &RedisUsage::default(),
            ),
            &passed,
            &[],
        )
        .findings;
        assert_eq!(findings.iter().any(|finding| finding.id == "second-master"), warns, "{name}");
    }
}

#[rstest::rstest]
#[case("min-replicas-to-write", "0", "split-brain-writes")]
#[case("min-replicas-max-lag", "0", "split-brain-writes")]
#[case("min-replicas-to-write", "1", "split-brain-window")]
#[tokio::test]
async fn two_masters_are_reported_without_a_lost_write(
    #[case] setting: &str,
    #[case] value: &str,
    #[case] id: &str,
) {
    let mut observation = recorded("control-sentinel", "master-isolated");
    observation.shards[0].config.insert(setting.into(), value.into());
    let set = ManifestSet::load(&fixture("control-sentinel")).await.expect("a set");
    let roles = Roles::of(&set);
    let index = ObjectIndex::new(&set);
    let usage = RedisUsage::default();
    let facts = ManifestFacts::new(&index, &roles, &roles.redis[0], &usage);
    let findings = diagnose(&facts, &observation, &[]).findings;
    assert_eq!(
        findings
            .iter()
            .map(|finding| finding.id.as_str())
            .filter(|id| id.starts_with("split-brain"))
            .collect::<Vec<_>>(),
        [id]
    );
}

#[tokio::test]
async fn a_claim_on_a_host_path_leaves_its_data_on_the_old_node() {
    let mut observation = recorded("control-single", "pod-deleted");
    observation.shards[0].persistence.host_volume = Some("disk".into());
    observation.shards[0].read_back.as_mut().expect("read back").lost = 1;
    observation.after.as_mut().expect("an end").view.members[0].node = "another".into();
    let found = findings("control-single", &observation).await;
    let cause =
        found.iter().find(|finding| finding.id == "data-on-temporary-volume").expect("a cause");
    assert!(cause.text.contains("hostPath of PersistentVolume disk"), "{}", cause.text);
}

/// Returns the severity of the finding `id` for a Redis with this stated use.
async fn severity_for_use(
    name: &str,
    observation: &EventObservation,
    stated_use: Option<Use>,
    id: &str,
) -> Severity {
    let set = ManifestSet::load(&fixture(name)).await.expect("a set");
    let roles = Roles::of(&set);
    let index = ObjectIndex::new(&set);
    let hides_findings = true;
    let usage =
        ApplicationAnalysis::from_set(&set).usage(&roles.redis[0], stated_use, hides_findings);
    let facts = ManifestFacts::new(&index, &roles, &roles.redis[0], &usage);
    let findings = diagnose(&facts, observation, &check(observation).symptoms).findings;
    findings.iter().find(|finding| finding.id == id).expect("the finding").severity
}

#[rstest::rstest]
#[case(Some(Use::Store), Severity::Error)]
#[case(Some(Use::Queue), Severity::Error)]
#[case(Some(Use::Cache), Severity::Warning)]
#[case(None, Severity::Warning)]
#[tokio::test]
async fn two_masters_are_an_error_if_the_stated_use_needs_its_data(
    #[case] stated_use: Option<Use>,
    #[case] expected: Severity,
) {
    let mut isolated = recorded("control-sentinel", "master-isolated");
    isolated.shards[0].config.insert("min-replicas-to-write".into(), "0".into());
    assert_eq!(
        severity_for_use("control-sentinel", &isolated, stated_use, "split-brain-writes").await,
        expected
    );

    let handover = recorded("handover-no-pause", "pod-deleted");
    assert_eq!(
        severity_for_use("handover-no-pause", &handover, stated_use, "handover-without-pause")
            .await,
        expected
    );
}

#[rstest::rstest]
#[case(Use::Store, Severity::Error)]
#[case(Use::Queue, Severity::Warning)]
#[tokio::test]
async fn only_a_store_must_keep_its_last_writes_at_a_power_cut(
    #[case] stated_use: Use,
    #[case] expected: Severity,
) {
    let observation = recorded("power-cut", "power-cut");
    assert_eq!(
        severity_for_use("power-cut", &observation, Some(stated_use), "appendfsync-everysec").await,
        expected
    );
}
