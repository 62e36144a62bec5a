//! Advice that `fix` does not write, and advice without values, with the real Helm.

use super::super::*;
use redis_conformance_manifest::{LoadOptions, ManifestSet, embedded};
use rstest::rstest;
use std::fs;
use tempfile::TempDir;

const TEMPLATE: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  replicas: 3
  selector: {matchLabels: {app: redis, release: {{ .Release.Name }} }}
  template:
    metadata: {labels: {app: redis, release: {{ .Release.Name }} }}
    spec:
      #POD
      containers:
      - name: redis
        image: redis:7
        args: [--replicaof, redis-0.redis, '6379']
      #CONTAINER
#OBJECT
";
const SPREAD: &str = "replicas-on-one-node";
const BUDGET: &str = "no-disruption-budget";

type Part = (&'static str, &'static str);

const AFFINITY: Part = ("#POD", "affinity: {{ toJson .Values.affinity }}");
const NOTHING: Part = ("#POD", "");
const MEMORY: Part = (
    "'6379']",
    "'6379', --maxmemory, {{ quote .Values.maxmemory }}]\n        resources: {{ toJson .Values.resources }}",
);
const SWITCHED_BUDGET: Part = (
    "#OBJECT",
    "{{- if .Values.pdb.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: redis}
spec:
  selector: {matchLabels: {app: redis}}
  {{ with .Values.pdb.minAvailable }}minAvailable: {{ . }}{{ end }}
  {{ with .Values.pdb.maxUnavailable }}maxUnavailable: {{ . }}{{ end }}
{{- end }}",
);
const BUDGET_WITH_MINIMUM: Part = (
    "#OBJECT",
    "{{- with .Values.podDisruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: redis}
spec: {selector: {matchLabels: {app: redis}}, minAvailable: {{ .minAvailable | default 1 }} }
{{- end }}",
);
const SENTINELS: Part = (
    "#CONTAINER",
    "{{- if .Values.sentinel.enabled }}
      - name: sentinel
        image: redis:7
        command: [sh, -c, 'echo sentinel monitor m redis-0.redis 6379 2 >/tmp/s.conf; echo sentinel resolve-hostnames yes >>/tmp/s.conf; exec redis-sentinel /tmp/s.conf']
      {{- end }}",
);

fn chart((from, to): Part, defaults: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir_all(folder.path().join("templates")).unwrap();
    let files = [
        ("Chart.yaml", "{apiVersion: v2, name: queue, version: 1.0.0}"),
        ("values.yaml", defaults),
        ("templates/redis.yaml", &TEMPLATE.replace(from, to)),
        ("values-prod.yaml", "team: a\n"),
    ];
    for (name, text) in files {
        fs::write(folder.path().join(name), text).unwrap();
    }
    folder
}

/// Returns the finding with its advice, after checking that `fix` would not write its values.
async fn advised(folder: &TempDir, id: &str) -> Option<Finding> {
    let file = folder.path().join("values-prod.yaml");
    let options = LoadOptions::for_library();
    let (set, releases) = Box::pin(ManifestSet::load_with_releases(&file, &options)).await.unwrap();
    let index = ObjectIndex::new(&set);
    let roles = Roles::of(&set);
    let usage = RedisUsage::default();
    let facts = ManifestFacts::new(&index, &roles, &roles.redis[0], &usage);

    let findings = check(&index, &roles, |_| usage.clone());
    let mut finding = findings.into_iter().find(|finding| finding.id == id)?;
    assert!(edits(&facts, &releases, &finding).await.is_none());
    Box::pin(point_at_values(&facts, &releases, &mut finding, &[], &Redactor::default())).await;
    Some(finding)
}

#[rstest]
#[case::affinity(
    AFFINITY,
    "affinity: {nodeAffinity: {}}",
    SPREAD,
    "affinity: {podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, \
     podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: \
     redis}}}}]}}"
)]
#[case::constraints(
    ("#POD", "topologySpreadConstraints: {{ toJson .Values.topologySpreadConstraints }}"),
    "topologySpreadConstraints: []",
    SPREAD,
    "topologySpreadConstraints: [{maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, topologyKey: \
     kubernetes.io/hostname, labelSelector: {matchLabels: {app: redis}}}]"
)]
#[case::a_budget_with_the_other_limit(
    SWITCHED_BUDGET,
    "pdb: {enabled: false, minAvailable: 1, maxUnavailable: ''}",
    BUDGET,
    "pdb: {enabled: true, minAvailable: '', maxUnavailable: 1}"
)]
#[case::a_budget_with_only_a_minimum(
    BUDGET_WITH_MINIMUM,
    "podDisruptionBudget: {}",
    BUDGET,
    "podDisruptionBudget: {minAvailable: 2}"
)]
#[case::sentinels(
    SENTINELS,
    "sentinel: {enabled: false}",
    "no-automatic-failover",
    "sentinel: {enabled: true}"
)]
#[case::memory_of_the_request(
    MEMORY,
    "{maxmemory: '0', resources: {requests: {memory: 1Gi}}}",
    "memory-unbounded",
    "{maxmemory: 1024mb, resources: {limits: {memory: 2048Mi}}}"
)]
#[tokio::test]
async fn pasted_values_remove_the_finding(
    #[case] part: Part,
    #[case] defaults: &str,
    #[case] id: &str,
    #[case] expected: &str,
) {
    let folder = chart(part, defaults);
    let finding = advised(&folder, id).await.unwrap();
    let values = finding.fix.as_ref().unwrap().values.as_deref();
    assert_eq!(values.and_then(embedded), embedded(expected), "{finding:?}");

    fs::write(folder.path().join("values-prod.yaml"), values.unwrap()).unwrap();
    assert_eq!(advised(&folder, id).await, None);
}

#[rstest]
#[case::no_template_reads_it(NOTHING, "affinity: {}", SPREAD)]
#[case::it_drops_another_rule(
    ("#POD", "affinity: {{ .Values.affinity | default (dict `nodeAffinity` dict) | toJson }}"),
    "affinity: {}",
    SPREAD
)]
#[case::no_budget(NOTHING, "pdb: {enabled: false}", BUDGET)]
#[tokio::test]
async fn the_advice_says_that_the_chart_has_no_value(
    #[case] part: Part,
    #[case] defaults: &str,
    #[case] id: &str,
) {
    let fix = advised(&chart(part, defaults), id).await.unwrap().fix.unwrap();
    assert!(fix.values.is_none() && fix.text.ends_with(NO_VALUE), "{fix:?}");
}

#[tokio::test]
async fn advice_without_a_search_does_not_claim_that_there_is_no_value() {
    let unpinned = "redis:latest\n        volumeMounts: [{name: data, mountPath: /data}]";
    let folder = chart(("redis:7", unpinned), "");
    let template = folder.path().join("templates/redis.yaml");
    let claim = "  volumeClaimTemplates: [{metadata: {name: data}}]";
    fs::write(&template, fs::read_to_string(&template).unwrap().replace("#OBJECT", claim)).unwrap();

    let fix = advised(&folder, "floating-image-tag").await.unwrap().fix.unwrap();
    assert!(fix.text.ends_with(NOT_SEARCHED), "{fix:?}");
}
