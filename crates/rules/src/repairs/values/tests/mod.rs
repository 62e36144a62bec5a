//! Charts of each form, rendered by the real Helm.

mod additions;

use super::*;
use redis_conformance_manifest::{ManifestSet, Roles, applications::RedisUsage, embedded};
use redis_conformance_verdicts::finding::Fix;
use rstest::rstest;
use std::fs;
use tempfile::TempDir;

const TEMPLATE: &str = "apiVersion: v1
kind: ConfigMap
metadata: {name: redis}
data:
  redis.conf: |
    hz 20
    #CONFIG
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: redis}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
      - name: redis
        image: redis:7
        args:
        - /conf/redis.conf
        #ARGS
        volumeMounts: [{name: data, mountPath: /data}, {name: conf, mountPath: /conf}]
      volumes:
      - {name: conf, configMap: {name: redis}}
      - name: data
        persistentVolumeClaim: {claimName: data}
";

type Part = (&'static str, &'static str);

const TEXT: Part = ("#CONFIG", "{{- .Values.config | nindent 4 }}");
const MAP: Part = (
    "#CONFIG",
    "{{- range $name, $value := .Values.tuning }}\n    {{ $name }} {{ $value }}\n    {{- end }}",
);
const FLAGS: Part =
    ("#ARGS", "{{- range .Values.flags }}\n        - {{ quote . }}\n        {{- end }}");
const PRESET: Part = (
    "#ARGS",
    "- --maxmemory 1gb\n        resources: {{ .Values.resources | default (fromYaml `limits: \
     {cpu: 1, memory: 1Gi}`) | toJson }}",
);
const CLAIM: Part = (
    "persistentVolumeClaim: {claimName: data}",
    "{{- if .Values.storage.existingClaim }}
        persistentVolumeClaim: {claimName: {{ .Values.storage.existingClaim }} }
{{- else if and .Values.storage.enabled .Values.storage.size }}
        persistentVolumeClaim: {claimName: data}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: {{ .Values.storage.size }} }}}
{{- else }}
        emptyDir: {}
{{- end }}",
);
const CLAIM_BY_TYPE: &str = "{{- if eq .Values.data.type `persistentVolumeClaim` }}
        persistentVolumeClaim: {claimName: data}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: {{ .Values.data.size | default `` | required `size` }} }}
{{- else }}
        emptyDir: {}
{{- end }}";
const OWN: &str = "chart/values-prod.yaml";

fn chart((from, to): Part, defaults: &str, more: &[(&str, &str)]) -> TempDir {
    let (folder, template) = (tempfile::tempdir().unwrap(), TEMPLATE.replace(from, to));
    ["chart/templates", ".git"]
        .iter()
        .for_each(|name| fs::create_dir_all(folder.path().join(name)).unwrap());
    let about = "{apiVersion: v2, name: queue, version: 1.0.0}";
    let files = [
        ("chart/Chart.yaml", about),
        ("chart/values.yaml", defaults),
        ("chart/templates/redis.yaml", &template),
        (OWN, "team: a\n"),
    ];
    files
        .iter()
        .chain(more)
        .for_each(|(name, text)| fs::write(folder.path().join(name), text).unwrap());
    folder
}

/// The advice for a finding; `None` if there is no such finding. With `writes`, the file gets the
/// repair.
async fn advice(folder: &TempDir, file: &str, id: &str, writes: bool) -> Option<Fix> {
    let (file, redactor) = (folder.path().join(file), Redactor::default());
    let (set, releases) = Box::pin(ManifestSet::load_with_releases(
        &file,
        &redis_conformance_manifest::LoadOptions::for_library(),
    ))
    .await
    .unwrap();
    let (index, roles) = (ObjectIndex::new(&set), Roles::of(&set));
    let usage = RedisUsage::default();
    let facts = ManifestFacts::new(&index, &roles, &roles.redis[0], &usage);
    let mut finding = check(&index, &roles, |_| RedisUsage::default())
        .into_iter()
        .find(|finding| finding.id == id)?;
    if writes {
        let edits = edits(&facts, &releases, &finding).await.unwrap();
        assert!(edits.iter().all(|edit| edit.file() == Some(&file)), "{edits:?}");
        fs::write(&file, Edit::apply(&fs::read_to_string(&file).unwrap(), &edits).unwrap())
            .unwrap();
        let (after, _) = Box::pin(ManifestSet::load_with_releases(
            &file,
            &redis_conformance_manifest::LoadOptions::for_library(),
        ))
        .await
        .unwrap();
        guard::judge(&set, &after, &finding.subject).unwrap();
    } else {
        // Without the time limit, which would count the other tests of this process.
        let values = releases.values_for(applied_workload_of(&facts, &finding).unwrap()).unwrap();
        if let SearchResult::Found(found) =
            Box::pin(search(&facts, &values, &finding, &mut ValueSearches::default())).await
        {
            add_to_advice(found, &values, &mut finding, &redactor);
        }
    }
    finding.fix
}

#[rstest]
#[case::a_text(
    TEXT,
    "config: save 60 1",
    "snapshot-only",
    r#"config: "save 60 1\nappendonly yes\n""#
)]
#[case::a_map_of_any_name(MAP, "tuning: {}", "snapshot-only", "tuning: {appendonly: 'yes'}")]
#[case::a_list(
    FLAGS,
    "flags: [--hz, '5']",
    "snapshot-only",
    "flags: [--hz, '5', --appendonly, 'yes']"
)]
#[case::no_default(FLAGS, "", "snapshot-only", "flags: [--appendonly, 'yes']")]
#[case::a_flag(
    FLAGS,
    "flags: [--appendonly, 'no']",
    "snapshot-only",
    "flags: [--appendonly, 'yes']"
)]
#[case::a_typing_error(TEXT, "config: apendonly yes", "misspelt-setting", "config: appendonly yes")]
#[case::a_typing_error_that_is_rendered_twice(
    ("#CONFIG", "{{- .Values.config | nindent 4 | repeat 2 }}"),
    "config: apendonly yes",
    "misspelt-setting",
    "config: appendonly yes"
)]
#[case::a_whole_block(
    TEXT,
    r#"config: "appendonly yes\nmaxmemory 1gb\nmaxmemory-policy allkeys-lru""#,
    "eviction-drops-data",
    r#"config: "appendonly yes\nmaxmemory 1gb\nmaxmemory-policy noeviction""#
)]
#[case::a_preset(
    PRESET,
    "resources: {}",
    "out-of-memory",
    "resources: {limits: {cpu: 1, memory: 2048Mi}}"
)]
#[case::a_claim(
    CLAIM,
    "storage: {enabled: false, size: '', existingClaim: ''}",
    "data-on-temporary-volume",
    "storage: {enabled: true, size: 1Gi}"
)]
#[case::a_type_of_volume(
    (CLAIM.0, CLAIM_BY_TYPE),
    "data: {type: emptyDir}",
    "data-on-temporary-volume",
    "data: {type: persistentVolumeClaim, size: 1Gi}"
)]
#[case::a_random_password(
    ("#CONFIG", "requirepass {{ randAlphaNum 12 }}\n    {{ .Values.config }}"), "config: appendonly no", "snapshot-only", "config: appendonly yes"
)]
#[tokio::test]
async fn pasted_values_remove_the_finding(
    #[case] part: Part,
    #[case] defaults: &str,
    #[case] id: &str,
    #[case] expected: &str,
) {
    let folder = chart(part, defaults, &[]);
    let fix = advice(&folder, OWN, id, false).await.unwrap();
    assert_eq!(fix.values.as_deref().and_then(embedded), embedded(expected), "{fix:?}");
    assert_eq!(
        fix.safe_for_existing_data,
        ["eviction-drops-data", "out-of-memory"].contains(&id),
        "{fix:?}"
    );
    fs::write(folder.path().join(OWN), fix.values.unwrap()).unwrap();
    assert_eq!(advice(&folder, OWN, id, false).await, None);
}

#[rstest]
#[case::it_replaces_another_setting(("hz 20", "{{ .Values.config | default `hz 20` }}"), "config: ''", "{}")]
#[case::it_is_overridden(("hz 20", "{{ .Values.config }}\n    appendonly no"), "config: ''", "{}")]
#[case::it_does_more(("#ARGS", "{{- if .Values.aof }}\n        - --appendonly yes\n        - --hz 1\n        {{- end }}"), "aof: false", "{}")]
#[case::the_schema_refuses_it(FLAGS, "flags: []", r#"{"properties": {"flags": {"maxItems": 0}}}"#)]
#[case::it_holds_a_password(TEXT, "config: requirepass not-to-be-shown", "{}")]
#[case::chance_decides(("hz 20", "{{ if .Values.config }}{{ if lt (randInt 0 9) 2 }}{{ .Values.config }}{{ end }}{{ end }}"), "config: ''", "{}")]
#[tokio::test]
async fn a_value_is_not_advised_if(
    #[case] part: Part,
    #[case] defaults: &str,
    #[case] schema: &str,
) {
    let fix = advice(
        &chart(part, defaults, &[("chart/values.schema.json", schema)]),
        OWN,
        "snapshot-only",
        false,
    )
    .await
    .unwrap();
    assert!(
        fix.values.is_none()
            && fix.text.contains("`appendonly yes`")
            && !fix.safe_for_existing_data,
        "{fix:?}"
    );
}

#[tokio::test]
async fn a_value_that_is_not_rendered_is_named() {
    let folder = chart(FLAGS, "", &[(OWN, "team: a\nmoreConfig: appendonly yes\n")]);
    let options = redis_conformance_manifest::LoadOptions::for_library();
    let file = folder.path().join(OWN);
    let (set, releases) = Box::pin(ManifestSet::load_with_releases(&file, &options)).await.unwrap();
    let (index, roles, usage) = (ObjectIndex::new(&set), Roles::of(&set), RedisUsage::default());
    let facts = ManifestFacts::new(&index, &roles, &roles.redis[0], &usage);
    let findings = check(&index, &roles, |_| RedisUsage::default());
    let mut finding = findings.into_iter().find(|finding| finding.id == "snapshot-only").unwrap();
    let values = releases.values_for(applied_workload_of(&facts, &finding).unwrap()).unwrap();

    let place = name_unused_value(&facts, &values, &mut finding);

    assert_eq!(place.map(|place| place.line), Some(2));
    assert!(finding.fix.unwrap().text.contains("`moreConfig` already sets `appendonly`"));
}

#[tokio::test]
async fn the_value_is_found_among_two_thousand() {
    let defaults: Vec<String> =
        (0..2000).map(|number| format!("extraConfig{number}: ''")).collect();
    let fix = advice(
        &chart(FLAGS, &(defaults.join("\n") + "\nflags: []"), &[]),
        OWN,
        "snapshot-only",
        false,
    )
    .await
    .unwrap();
    assert_eq!(fix.values.as_deref().and_then(embedded), embedded("flags: [--appendonly, 'yes']"));
}

const REPLICA: &str = "{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: \
                       {app: redis}, ports: [{port: 6379}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: replica}
spec:
  selector: {matchLabels: {app: replica}}
  template:
    metadata: {labels: {app: replica}}
    spec:
      containers:
      - name: redis
        image: redis:7
        args: [/conf/redis.conf, --replicaof, redis, '6379']
        resources: {limits: {memory: LIMIT}}
        volumeMounts: [{name: conf, mountPath: /conf}]
      volumes: [{name: conf, configMap: {name: redis}}]
";

#[rstest]
#[case::the_same_limit("1Gi", r#"config: "maxmemory 512mb\n""#)]
#[case::another_limit("8Gi", "extraFlags: [--maxmemory, 512mb]")]
#[tokio::test]
async fn maxmemory_is_set_once_and_only_where_it_fits(#[case] limit: &str, #[case] expected: &str) {
    let flags =
        FLAGS.1.replace("flags", "extraFlags") + "\n        resources: {limits: {memory: 1Gi}}";
    let (master, replica) = (
        TEMPLATE.replace(TEXT.0, TEXT.1).replace(FLAGS.0, &flags),
        REPLICA.replace("LIMIT", limit),
    );
    let files = [
        ("chart/templates/redis.yaml", master.as_str()),
        ("chart/templates/replica.yaml", replica.as_str()),
    ];
    let fix =
        advice(&chart(TEXT, "{config: '', extraFlags: []}", &files), OWN, "out-of-memory", false)
            .await
            .unwrap();
    assert_eq!(fix.values.as_deref().and_then(embedded), embedded(expected), "{fix:?}");
}

const FLUX: &str = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: \
                    jobs}\nspec:\n  chart:\n    spec: {chart: ./chart, sourceRef: {kind: \
                    GitRepository, name: own}}\n";
const ARGO: &str = "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {name: \
                    jobs}\nspec:\n  sources:\n  - repoURL: x\n    path: chart\n";

#[rstest]
#[case::an_empty_file(OWN, "", "# none\n")]
#[case::a_block(OWN, "", "config: |-\n  hz 5\n\n  appendonly no\nteam: a\n")]
#[case::flux_without_values("release.yaml", FLUX, "")]
#[case::flux("release.yaml", FLUX, "  values:\n    team: a\n")]
#[case::argo_without_values("release.yaml", ARGO, "")]
#[case::argo_with_a_text("release.yaml", ARGO, "    helm:\n      values: |\n        team: a\n")]
#[case::argo_with_a_parameter(
    "release.yaml",
    ARGO,
    "    helm:\n      parameters: [{name: config, value: appendonly no}]\n"
)]
#[tokio::test]
async fn the_repair_goes_into_the_users_file(
    #[case] file: &str,
    #[case] start: &str,
    #[case] values: &str,
) {
    let folder = chart(TEXT, "config: hz 9", &[(file, &format!("{start}{values}"))]);
    advice(&folder, file, "snapshot-only", true).await.unwrap();
    assert_eq!(
        advice(&folder, file, "snapshot-only", false).await,
        None,
        "{:?}",
        fs::read_to_string(folder.path().join(file))
    );
}

const SUBSTITUTES: &str = "apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: all}
spec: {path: ./app, sourceRef: {kind: GitRepository, name: own}, postBuild: {substitute: {HZ: \
                           '7'}}}
";
const FROM_SECRET: &str = "  valuesFrom: [{kind: Secret, name: own}]
---
{apiVersion: v1, kind: Secret, metadata: {name: own}, data: {values.yaml: Y29uZmlnOiBoeiA1}}
";

#[rstest]
#[case::a_variable("  values:\n    config: |\n      hz ${HZ}\n", false)]
#[case::a_variable_beside_it("  values:\n    config: hz 5\n    team: a${HZ}\n", true)]
#[case::a_secret(FROM_SECRET, false)]
#[tokio::test]
async fn text_from_a_variable_or_a_secret_is_not_copied(
    #[case] values: &str,
    #[case] has_values: bool,
) {
    let folder = chart(TEXT, "config: hz 9", &[("all.yaml", SUBSTITUTES)]);
    fs::create_dir(folder.path().join("app")).unwrap();
    fs::write(folder.path().join("app/release.yaml"), format!("{FLUX}{values}")).unwrap();
    let fix = advice(&folder, "all.yaml", "snapshot-only", false).await.unwrap();
    assert_eq!(fix.values.is_some(), has_values, "{fix:?}");
}

#[rstest]
#[case("apendonly yes", "misspelt-setting", "CONFIG SET appendonly yes")]
#[case("loglevl notice", "misspelt-setting", "")]
#[case("dir /data/a # b", "comment-after-setting", "which data Redis loads")]
#[case("dir /other", "data-on-no-volume", "which data Redis loads")]
fn advice_for_plain_manifests_has_the_cautions_of_its_repair(
    #[case] line: &str,
    #[case] id: &str,
    #[case] step: &str,
) {
    let set = ManifestSet::parse(&TEMPLATE.replace("#CONFIG", line), "a.yaml").unwrap();
    let findings = check(&ObjectIndex::new(&set), &Roles::of(&set), |_| RedisUsage::default());
    let fix = findings.into_iter().find(|finding| finding.id == id).unwrap().fix.unwrap();
    assert!(
        fix.steps.concat().contains(step) && fix.safe_for_existing_data == step.is_empty(),
        "{fix:?}"
    );
}

const SENTINEL_WITH_BRANCHES: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  replicas: 3
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
      - {name: redis, image: 'redis:7'}
      - name: sentinel
        image: redis:7
        command:
        - sh
        - -c
        - |
          MASTER=$(cat /tmp/master)
          if [ -z $MASTER ]; then
            echo \"sentinel monitor m $HOSTNAME 6379 {{ .Values.ha.quorum }}\" >>/tmp/s.conf
          else
            echo \"sentinel monitor m $MASTER 6379 {{ .Values.ha.quorum }}\" >>/tmp/s.conf
          fi
          exec redis-sentinel /tmp/s.conf
";

#[tokio::test]
async fn a_quorum_that_each_branch_of_a_script_writes_gets_its_value() {
    let template = ("chart/templates/redis.yaml", SENTINEL_WITH_BRANCHES);
    let folder = chart(TEXT, "ha: {quorum: 3}", &[template]);
    let fix = advice(&folder, OWN, "sentinel-quorum-unreachable", false).await.unwrap();
    assert_eq!(fix.values.as_deref().and_then(embedded), embedded("ha: {quorum: 2}"), "{fix:?}");
}
