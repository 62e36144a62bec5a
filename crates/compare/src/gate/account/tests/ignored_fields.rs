//! The plan for a change of a field that the local runtime does not carry out.

use super::*;
use crate::gate::jobs::JobKind;
use rstest::rstest;

const REDIS: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: jobs}
spec:
  serviceName: jobs
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs, tier: one}, annotations: {team: ann, kubernetes.io/note: old}}
    spec:
      containers:
      - name: redis
        image: redis:7
        args: [--appendonly, 'yes']
        resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {cpu: 500m}}
";
const CONFIG: &str = "systems: {depot: {features: depot.feature, manifests: k8s}}";
const RESTART: &str = "When Redis is killed\nThen Redis is ready within 60 seconds";

const ANNOTATION: (&str, &str) = ("team: ann", "team: bob");
const CPU_REQUEST: (&str, &str) = ("cpu: 100m", "cpu: 200m");
const CPU_LIMIT: (&str, &str) = (", limits: {cpu: 500m}", "");

/// Returns the kinds of all jobs, for `REDIS` with `more` after it, and a scenario with `steps`.
async fn planned_jobs(edit: (&str, &str), more: &str, steps: &str, is_local: bool) -> Vec<JobKind> {
    let (top, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    git(top.path(), &["init", "--quiet"]);
    fs::create_dir(top.path().join("k8s")).unwrap();
    fs::write(top.path().join("redis-conformance.yaml"), CONFIG).unwrap();
    let feature = "Feature: Jobs\n@JOB-1\nRule: It works\nScenario: once\nGiven Redis runs\n";
    fs::write(top.path().join("depot.feature"), format!("{feature}{steps}\n")).unwrap();
    let [base, head] = [REDIS.to_owned(), REDIS.replace(edit.0, edit.1)].map(|redis| {
        fs::write(top.path().join("k8s/redis.yaml"), redis + more).unwrap();
        git(top.path(), &["add", "--all"]);
        git(top.path(), &["write-tree"])
    });

    let mut request = GateRequest::sample(top.path());
    request.selection.is_local = is_local;
    let commits = ComparedCommits { base, head };
    let (change, sets, _) = Box::pin(list(&mut request, &commits, scratch.path())).await;
    let plan = GatePlan::new(&sets, &change.configs, &request);
    let jobs = plan.to_run.iter().flat_map(|planned| &planned.jobs);
    let mut kinds = Vec::from_iter(jobs.map(|job| job.kind));
    kinds.sort();
    kinds
}

#[rstest]
#[tokio::test]
async fn only_the_upgrade_runs_unless_a_cluster_carries_the_field_out(
    #[values(ANNOTATION, CPU_REQUEST, CPU_LIMIT)] edit: (&str, &str),
) {
    assert_eq!(planned_jobs(edit, "", RESTART, true).await, [JobKind::Upgrade]);
    assert_eq!(planned_jobs(edit, "", RESTART, false).await, [JobKind::Scenarios, JobKind::Events]);
}

#[rstest]
#[case::a_pod_reads_its_annotation(
    ANNOTATION,
    "        env: [{name: A, valueFrom: {fieldRef: {fieldPath: \"metadata.annotations['team']\"}}}]"
)]
#[case::a_pod_reads_its_request(
    CPU_REQUEST,
    "        env: [{name: A, valueFrom: {resourceFieldRef: {resource: requests.cpu}}}]"
)]
#[case::a_pod_reads_its_limit(
    CPU_LIMIT,
    "        env: [{name: A, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}]"
)]
#[case::a_quota_counts_the_request(
    CPU_REQUEST,
    "---\n{apiVersion: v1, kind: ResourceQuota, metadata: {name: all}, spec: {hard: {cpu: 150m}}}"
)]
#[case::kubernetes_obeys_the_annotation(("note: old", "note: new"), "")]
#[case::a_selector_may_read_a_label(("tier: one", "tier: two"), "")]
#[case::the_api_server_refuses_the_request(("cpu: 100m", "cpu: 600m"), "")]
#[case::memory_changes_too(("cpu: 100m, memory: 64Mi", "cpu: 200m, memory: 96Mi"), "")]
#[tokio::test]
async fn everything_runs_if_the_edit_can_have_an_effect(
    #[case] edit: (&str, &str),
    #[case] more: &str,
) {
    let jobs = planned_jobs(edit, more, RESTART, true).await;
    assert_eq!(jobs, [JobKind::Scenarios, JobKind::Events]);
}

#[rstest]
#[case::by_its_name(
    CPU_REQUEST,
    "Then the field '/resources/requests/cpu' of the Redis container is '100m'"
)]
#[case::in_an_object(
    ANNOTATION,
    "Then the field '/spec/template' of the object 'StatefulSet/jobs' contains 'ann'"
)]
#[case::as_a_checksum(ANNOTATION, "When the manifests are applied")]
#[case::with_a_command(
    CPU_LIMIT,
    "When the document's commands are run\n\"\"\"\nkubectl get pods -o yaml\n\"\"\""
)]
#[tokio::test]
async fn a_scenario_runs_if_a_step_may_read_the_field(
    #[case] edit: (&str, &str),
    #[case] step: &str,
) {
    let jobs = planned_jobs(edit, "", &format!("{RESTART}\n{step}"), true).await;
    assert_eq!(jobs, [JobKind::Scenarios, JobKind::Upgrade]);
}
