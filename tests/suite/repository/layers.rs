//! What Flux, Argo CD and Docker Compose change on the way from the files to the objects.

use super::Repository;
use rstest::rstest;

const CLAIM: &str = "persistentVolumeClaim: {claimName: jobs}";
const REDIS: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: jobs}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs}}
    spec:
      containers:
        - name: redis
          image: redis:7
          args: [--appendonly, 'yes', --dir, '/data', --maxmemory, 10mb]
          volumeMounts: [{name: data, mountPath: /data}]
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: jobs}
";
const PATCH: &str = "patches: [{target: {kind: Deployment}, patch: '[{\"op\": \"replace\", \"path\": \"/spec/template/spec/volumes/0\", \"value\": {\"name\": \"data\", \"emptyDir\": {}}}]'}]";
const PATCH_OF_VALUES: &str = "patches: [{target: {kind: HelmRelease}, patch: '{apiVersion: a/v1, kind: HelmRelease, metadata: {name: a}, spec: {values: {keep: false}}}'}]";
const FROM: &str = "postBuild: {substituteFrom: [{kind: ConfigMap, name: settings}]}";
const LOST: &str = "data-on-temporary-volume";

fn flux(path: &str, fields: &str) -> String {
    format!(
        "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nmetadata: {{name: {path}}}\nspec: {{path: ./{path}, {fields}}}\n"
    )
}

fn argo(path: &str, fields: &str) -> String {
    format!(
        "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {{name: {path}}}\nspec:\n  source: {{path: {path}, {fields}}}\n"
    )
}

fn release(fields: &str) -> String {
    let chart = "chart: {spec: {chart: ./chart, sourceRef: {kind: GitRepository, name: main}}}";
    format!(
        "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {{name: jobs, namespace: shop}}\nspec: {{{chart}, {fields}}}\n"
    )
}

fn settings(data: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: settings}}\ndata: {{{data}}}\n")
}

/// A patch that gives these fields to the Kustomizations below.
fn for_children(fields: &str) -> String {
    let patch = serde_json::json!(flux("apps", fields));
    format!("patches: [{{target: {{kind: Kustomization}}, patch: {patch}}}]")
}

fn with_kustomization(root: &str) -> Repository {
    Repository::of(&[
        ("cluster/root.yaml", root),
        ("apps/kustomization.yaml", "resources: [jobs.yaml]\n"),
        ("apps/jobs.yaml", REDIS),
    ])
}

#[rstest]
#[case::a_patch(flux("apps", PATCH), &[], LOST)]
#[case::its_line(flux("apps", PATCH), &[], "--> cluster/root.yaml")]
#[case::a_component(flux("apps", "components: [../more]"), &[("more/kustomization.yaml", &*format!("kind: Component\n{PATCH}"))], LOST)]
#[case::a_prefix_that_replaces(flux("apps", "namePrefix: a-, targetNamespace: b"), &[("apps/kustomization.yaml", "namePrefix: c-\nresources: [jobs.yaml]")], "b/a-jobs")]
#[case::an_image(flux("apps", "images: [{name: kv, newName: redis}]"), &[("apps/jobs.yaml", &*REDIS.replace("redis", "kv"))], "default/jobs")]
#[case::a_file_above(flux("apps", ""), &[("apps/kustomization.yaml", "resources: [jobs.yaml, ../settings.yaml]"), ("settings.yaml", &*settings(""))], "default/jobs")]
#[case::through_a_parent(flux("teams", &for_children(PATCH)), &[("teams/apps.yaml", &*flux("apps", ""))], LOST)]
#[case::its_own_folder(String::new(), &[("apps/flux.yaml", &*flux("apps", PATCH))], LOST)]
#[case::a_patch_of_argo(argo("apps", &format!("kustomize: {{{PATCH}}}")), &[], LOST)]
#[case::options_of_argo(argo("apps", "kustomize: {nameSuffix: -a, namespace: b, images: ['kv=redis:7'], replicas: [{name: jobs, count: '1'}]}"), &[("apps/jobs.yaml", &*REDIS.replace("redis", "kv"))], "b/jobs-a")]
#[case::an_override_file(argo("apps", ""), &[("apps/.argocd-source.yaml", &*format!("kustomize: {{{PATCH}}}"))], LOST)]
fn a_folder_is_built_as_its_declaration_says(
    #[case] root: String,
    #[case] files: &[(&str, &str)],
    #[case] words: &str,
) {
    let repository = with_kustomization(&root);
    repository.write(files);
    repository.run("check").is(0, &[words, ": 1 Redis"]);
}

#[rstest]
#[case::a_patch(flux("apps", PATCH_OF_VALUES), &[("apps/jobs.yaml", &*release(""))])]
#[case::through_a_parent(flux("teams", &for_children(PATCH_OF_VALUES)), &[("teams/a.yaml", &*flux("apps", "")), ("apps/jobs.yaml", &*release(""))])]
#[case::a_variable(flux("apps", FROM), &[("apps/jobs.yaml", &*release("values: {keep: '${KEEP:=true}'}")), ("more/a.yaml", &*settings("KEEP: 'false'"))])]
#[case::a_generated_variable(flux("apps", FROM), &[
    ("apps/jobs.yaml", &*release("values: {keep: '${KEEP:=true}'}")),
    ("more/kustomization.yaml", "configMapGenerator: [{name: settings, literals: [KEEP=false]}]"),
])]
#[case::a_variable_of_an_overlay([flux("apps", FROM), flux("more", "")].join("---\n"), &[
    ("apps/jobs.yaml", &*release("values: {keep: '${KEEP}'}")),
    ("more/a.yaml", &*settings("KEEP: 'true'")),
    ("more/b.yaml", &*settings("KEEP: 'false'")),
    ("more/kustomization.yaml", "resources: [a.yaml]\npatches: [{path: b.yaml}]"),
])]
#[case::a_post_renderer(release(&format!("postRenderers: [{{kustomize: {{{PATCH}}}}}]")), &[])]
#[case::an_app_of_apps(argo("apps", ""), &[
    ("apps/Chart.yaml", "apiVersion: v2\nname: apps\nversion: 1.0.0\n"),
    ("apps/templates/jobs.yaml", &*argo("chart", "helm: {valuesObject: {keep: {{ not true }} } }")),
    ("apps/templates/itself.yaml", &*argo("apps", "")),
])]
fn a_chart_gets_what_the_layers_above_it_set(#[case] root: String, #[case] files: &[(&str, &str)]) {
    let template = REDIS.replace(
        CLAIM,
        &["{{ if .Values.keep }}", CLAIM, "{{ else }}emptyDir: {}{{ end }}"].concat(),
    );
    let repository = Repository::of(files);
    repository.write(&[
        ("cluster/root.yaml", &root),
        ("chart/templates/jobs.yaml", &template),
        ("chart/values.yaml", "keep: true\n"),
    ]);
    repository.write(&[("chart/Chart.yaml", "apiVersion: v2\nname: jobs\nversion: 1.0.0\n")]);
    repository.run("check").is(0, &[LOST, ": 1 Redis"]);
}

#[rstest]
#[case::a_patch_that_does_not_apply(&PATCH.replace("volumes/0", "absent/0"), "", "/absent/0")]
#[case::a_missing_component("components: [../absent]", "", "absent")]
#[case::a_missing_source(FROM, "", "it needs ConfigMap settings")]
#[case::an_encrypted_value(FROM, &settings("DIR: 'ENC[a]'"), "encrypted in ConfigMap settings")]
#[case::a_number_in_the_place_of_a_text(FROM, &settings("DIR: '1'"), "Flux drops the quotes")]
fn what_cannot_be_applied_is_untested(
    #[case] fields: &str,
    #[case] source: &str,
    #[case] words: &str,
) {
    let repository = with_kustomization(&format!("{}---\n{source}", flux("apps", fields)));
    repository.write(&[("apps/jobs.yaml", &REDIS.replace("'/data'", "'${DIR:=/data}'"))]);
    repository.run("check").is(4, &["] not tested", words]);
}

#[rstest]
#[case::without_options("", "default/jobs")]
#[case::with_options_for_helm("helm: {releaseName: a}", "default/of-chart")]
fn argo_prefers_a_kustomization_to_a_chart(#[case] fields: &str, #[case] words: &str) {
    let repository = with_kustomization(&argo("apps", fields));
    let template = REDIS.replacen("jobs", "of-chart", 1);
    repository.write(&[
        ("apps/Chart.yaml", "apiVersion: v2\nname: a\nversion: 1.0.0\n"),
        ("apps/templates/a.yaml", &template),
    ]);
    repository.run("check cluster").is(0, &[words, ": 1 Redis"]);
}

#[test]
fn flux_fills_in_defaults_without_a_variable_if_it_is_told_to() {
    let repository = with_kustomization(&flux("apps", "postBuild: {substituteStrategy: Always}"));
    repository
        .write(&[("apps/jobs.yaml", &REDIS.replace("{name: jobs}", "{name: '${NAME:=mail}'}"))]);
    repository.run("check").is(0, &["default/mail", ": 1 Redis"]);
}

#[rstest]
#[case::plain("12", "", "a-int64-12")]
#[case::quoted("\"12\"", "", "a-string-12")]
#[case::literal("{1,2}", ", literal: true", "a-string-12")]
fn flux_reads_a_value_for_a_target_path_as_a_text_if_it_is_quoted(
    #[case] value: &str,
    #[case] fields: &str,
    #[case] name: &str,
) {
    let from = format!(
        "valuesFrom: [{{kind: ConfigMap, name: settings, valuesKey: a, targetPath: a{fields}}}]"
    );
    let template = REDIS.replacen(
        "jobs",
        "a-{{ typeOf .Values.a }}-{{ regexReplaceAll `[{,}]` (print .Values.a) `` }} ",
        1,
    );
    let root = [release(&from), settings(&format!("a: '{value}'"))].join("---\n");
    let repository =
        Repository::of(&[("cluster/root.yaml", &root), ("chart/templates/jobs.yaml", &template)]);
    repository.write(&[("chart/Chart.yaml", "apiVersion: v2\nname: jobs\nversion: 1.0.0\n")]);
    repository.run("check").is(0, &[name]);
}

#[test]
fn a_folder_that_names_no_redis_supplies_its_namespace() {
    let repository = with_kustomization(
        &[flux("apps", "targetNamespace: shop"), flux("more", "")].join("---\n"),
    );
    let namespace = "apiVersion: v1\nkind: Namespace\nmetadata: {name: shop}\n";
    repository
        .write(&[("more/a.yaml", namespace), ("more/kustomization.yaml", "resources: [a.yaml]")]);
    let answer = repository.run("verify . --event container-killed -v");
    answer.passes();
    assert!(
        !answer.output.to_lowercase().contains("namespace shop is in no file"),
        "{}",
        answer.output
    );
}

#[test]
fn an_unknown_variable_that_decides_nothing_is_no_obstacle() {
    let repository = with_kustomization(&flux("apps", FROM));
    let more = "10mb, --requirepass, '${PASSWORD}']\n          env: [{name: TZ, value: '${ZONE}'}]";
    repository.write(&[("apps/jobs.yaml", &REDIS.replace("10mb]", more))]);
    repository.run("check").is(0, &[": 1 Redis"]);
}

#[test]
fn a_folder_that_names_no_redis_supplies_what_one_needs() {
    let repository = with_kustomization(
        &[flux("apps", ""), flux("more", "postBuild: {substitute: {DIR: /tmp}}")].join("---\n"),
    );
    let redis = REDIS
        .replace("'/data'", "$(DIR)")
        .replace("10mb]", "10mb]\n          envFrom: [{configMapRef: {name: settings}}]");
    repository.write(&[
        ("apps/jobs.yaml", &redis),
        ("more/a.yaml", &settings("DIR: '${DIR}'")),
        ("more/kustomization.yaml", "resources: [a.yaml]"),
    ]);
    repository.run("check").is(1, &["/tmp"]);
}

#[rstest]
#[case::a_first_patch_in_its_own_folder("apps/flux.yaml", &[("apps/kustomization.yaml", "resources: [jobs.yaml]")], ("apps/flux.yaml", &*flux("apps", PATCH)), "emptyDir")]
#[case::an_ignored_file("cluster/flux.yaml", &[], (".sourceignore", "jobs.yaml"), "Deployment default/jobs is removed")]
fn gate_sees_what_flux_does_with_unchanged_files(
    #[case] declaration: &str,
    #[case] files: &[(&str, &str)],
    #[case] change: (&str, &str),
    #[case] words: &str,
) {
    let repository = Repository::of(files);
    repository.write(&[(declaration, &flux("apps", "")), ("apps/jobs.yaml", REDIS)]);
    repository.commit();
    repository.write(&[change]);
    repository.commit();
    let answer = repository.run("gate --base HEAD~1 --event pod-deleted");
    assert!(
        matches!(answer.code, Some(1 | 4)) && answer.output.contains(words),
        "{}",
        answer.output
    );
}

#[rstest]
#[case::the_variable_wins(["name: shop", "name: shop"], ["", "store"], 1, "shop_jobs")]
#[case::an_overridden_name(["name: shop", "name: store"], ["live", "live"], 0, "")]
#[case::the_name_of_the_folder(["", "name: repository"], ["", ""], 0, "")]
fn a_compose_volume_belongs_to_the_real_project(
    #[case] fields: [&str; 2],
    #[case] variables: [&str; 2],
    #[case] code: i32,
    #[case] words: &str,
) {
    let (repository, services) = (
        Repository::of(&[]),
        "services:\n  jobs: {image: 'redis:7', command: --appendonly yes, volumes: ['jobs:/data']}",
    );
    for (field, variable) in fields.iter().zip(variables) {
        let env = format!("COMPOSE_PROJECT_NAME={variable}\n");
        repository.write(&[
            ("compose.yaml", &format!("{field}\n{services}\nvolumes: {{jobs: {{}}}}\n")),
            (".env", &env),
        ]);
        repository.commit();
    }
    repository.run("gate --base HEAD~1 --event upgrade").is(code, &[words]);
}
