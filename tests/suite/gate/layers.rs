//! Whichever layer takes the claim from a Redis, the gate does not pass. A comment in the same
//! place always does.

use super::{gate, history};
use rstest::rstest;

pub(super) const REDIS: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: jobs}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs}}
    spec:
      containers: [{name: redis, image: 'redis:7', args: [--appendonly, 'yes'], volumeMounts: [{name: data, mountPath: /data}]}]
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: jobs}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: jobs}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
";
const CLAIM: &str = "persistentVolumeClaim: {claimName: jobs}";
const EMPTY: &str = "emptyDir: {}";
pub(super) const NOTHING: &str = "nothing that Redis needs has changed";
const PATCH: &str = "patches: [{target: {kind: Deployment}, patch: '[{\"op\": \"replace\", \"path\": \"/spec/template/spec/volumes/0\", \"value\": {\"name\": \"data\", \"emptyDir\": {}}}]'}]";
const PATCHED: [&str; 2] = ["patches: []", PATCH];
const KEEP: [&str; 2] = ["keep: true", "keep: false"];
const COMPONENT: &str = "apiVersion: kustomize.config.k8s.io/v1alpha1\nkind: Component\ncommonAnnotations: {team: shop}\npatches: []\n";
pub(super) const RELEASE: &str = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: jobs}\nspec:
  chart: {spec: {chart: chart, sourceRef: {kind: GitRepository, name: shop}}}\n  values: {keep: true}\n";
const APPLICATION: &str = "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {name: jobs}\nspec:
  source: {repoURL: 'https://git.example/shop', path: chart, helm: {valuesObject: {keep: true }}}\n";
const COMPOSE: &str = "services:\n  kv:\n    image: redis:7\n    command: --appendonly yes --dir ${DIR:-/data}\n    volumes: ['kept:/data']\nvolumes: {kept: {}}\n";

type Tree = Vec<(&'static str, String)>;

fn with(tree: Tree, files: &[(&'static str, &str)]) -> Tree {
    tree.into_iter().chain(files.iter().map(|(name, text)| (*name, (*text).to_owned()))).collect()
}

fn base(files: &[(&'static str, &str)]) -> Tree {
    with(
        vec![
            ("k/base/kustomization.yaml", "resources: [r.yaml]\n".into()),
            ("k/base/r.yaml", REDIS.into()),
        ],
        files,
    )
}

fn template() -> String {
    REDIS.replace(
        CLAIM,
        &["{{ if .Values.keep }}", CLAIM, "{{ else }}", EMPTY, "{{ end }}"].concat(),
    )
}

fn chart(files: &[(&'static str, &str)]) -> Tree {
    let about = ("chart/Chart.yaml", "apiVersion: v2\nname: jobs\nversion: 1.0.0\n".into());
    with(
        vec![
            about,
            ("chart/values.yaml", "keep: true\n".into()),
            ("chart/templates/r.yaml", template()),
        ],
        files,
    )
}

fn app_of_apps(files: &[(&'static str, &str)]) -> Tree {
    let root = APPLICATION
        .replace("jobs", "root")
        .replace("chart, helm: {valuesObject: {keep: true }}", "apps");
    let tree = chart(&[
        ("root.yaml", &root),
        ("chart/values.yaml", "keep: false\n"),
        ("apps/Chart.yaml", "apiVersion: v2\nname: apps\nversion: 1.0.0\n"),
        ("apps/templates/jobs.yaml", &APPLICATION.replace("true", "{{ .Values.keep }}")),
        ("apps/values.yaml", "keep: true\n"),
    ]);
    with(tree, files)
}

pub(super) fn flux(name: &str, path: &str, field: &str) -> String {
    let head = "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization";
    format!(
        "{head}\nmetadata: {{name: {name}}}\nspec:\n  sourceRef: {{kind: GitRepository, name: shop}}\n  path: ./{path}\n  {field}\n"
    )
}

/// The edit is made in the last file of the tree.
#[rstest]
#[case::plain_yaml(vec![("a/r.yaml", REDIS.into())], [CLAIM, EMPTY])]
#[case::an_overlay(base(&[("k/prod/kustomization.yaml", "resources: [../base]\npatches: []\n")]), PATCHED)]
#[case::a_component(
    base(&[("k/prod/kustomization.yaml", "resources: [../base]\ncomponents: [../c]\n"), ("k/c/kustomization.yaml", COMPONENT)]), PATCHED)]
#[case::values(chart(&[("chart/values.yaml", "keep: true\n")]), KEEP)]
#[case::a_file_that_a_template_reads(
    chart(&[("chart/templates/r.yaml", &REDIS.replace(CLAIM, "{{ .Files.Get \"conf/disk.yaml\" }}")), ("chart/conf/disk.yaml", CLAIM)]),
    [CLAIM, EMPTY])]
#[case::a_redis_that_is_off_by_default(
    chart(&[("chart/values.yaml", "bundled: false\n"), ("chart/templates/r.yaml", &["{{- if .Values.bundled }}\n", REDIS, "{{- end }}\n"].concat())]),
    [CLAIM, EMPTY])]
#[case::a_flux_release(chart(&[("flux/jobs.yaml", RELEASE)]), KEEP)]
#[case::a_flux_patch(base(&[("flux/jobs.yaml", &flux("jobs", "k/base", "patches: []"))]), PATCHED)]
#[case::a_flux_component(
    base(&[("flux/jobs.yaml", &flux("jobs", "k/base", "components: [../c]")), ("k/c/kustomization.yaml", COMPONENT)]), PATCHED)]
#[case::a_flux_variable_for_a_release_below(
    chart(&[
        ("flux/root.yaml", &flux("root", "teams", "")),
        ("apps/jobs.yaml", &RELEASE.replace("{keep: true}", "\n    keep: ${KEEP}")),
        ("teams/shop.yaml", &flux("shop", "apps", "postBuild: {substituteFrom: [{kind: ConfigMap, name: vars}]}")),
        ("vars/vars.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: vars}\ndata: {KEEP: 'true'}\n"),
    ]),
    ["true", "false"])]
#[case::argo_cd(chart(&[("argo/jobs.yaml", APPLICATION)]), KEEP)]
#[case::an_app_of_apps(app_of_apps(&[]), KEEP)]
#[case::a_chart_below_an_app_of_apps(app_of_apps(&[("chart/templates/r.yaml", &template())]), [CLAIM, EMPTY])]
#[case::helmfile(chart(&[("helmfile.yaml", "releases: [{name: jobs, chart: ./chart, values: [x/y.yaml]}]\n"), ("x/y.yaml", "keep: true\n")]), KEEP)]
#[case::a_compose_override(
    vec![("c/compose.yaml", COMPOSE.into()), ("c/compose.override.yaml", "services:\n  kv:\n    volumes: []\n".into())], ["[]", "!reset []"])]
#[case::an_env_file(vec![("c/compose.yaml", COMPOSE.into()), ("c/.env", "DIR=/data\n".into())], ["/data", "/tmp"])]
fn a_lost_claim_blocks_and_a_comment_passes(#[case] tree: Tree, #[case] edit: [&str; 2]) {
    let before: Vec<(&str, &str)> =
        tree.iter().map(|(name, text)| (*name, text.as_str())).collect();
    let (file, text) = *before.last().expect("a file");
    let after = |text: String| {
        gate(
            history(&before, &[(file, &text)]).path(),
            &["--base", "main", "--event", "pod-deleted"],
        )
    };
    after(format!("{text}\n# redis: appendonly no, and no persistent volume\n")).is(0, &[NOTHING]);
    let answer = after(text.replace(edit[0], edit[1]));
    answer.is(1, &["keeps all writes → LOSES writes"]);
    assert!(answer.output.starts_with("\nWhat changed for Redis\n"), "{}", answer.output);
}

#[rstest]
#[case::without_the_claim("default", PATCH, 1, "keeps all writes → LOSES writes")]
#[case::without_a_patch("default", "", 0, NOTHING)]
#[case::in_another_namespace("staging", PATCH, 0, "Deployment staging/jobs is added")]
fn a_first_overlay_is_compared_with_its_base(
    #[case] namespace: &str,
    #[case] patch: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let before = [
        ("a/r.yaml", REDIS),
        ("a/kustomization.yaml", "namespace: default\nresources: [r.yaml]\n"),
    ];
    let shop = history(
        &before,
        &[(
            "p/kustomization.yaml",
            &format!("namespace: {namespace}\nresources: [../a]\n{patch}\n"),
        )],
    );
    gate(shop.path(), &["--base", "main", "--event", "pod-deleted"]).is(exit, &[words]);
}
