//! Each way to name a chart or declare a release, and each reason why one cannot run.

use super::{FLUX, REPOSITORY, Scene, finding, server::package};
use rstest::rstest;

const REQUIRE: &str = "--event pod-deleted --require pod-deleted";
const OFF: &str =
    "persistence:\n  size: 2Gi\n  enabled: false\nauth: {password: not-to-be-shown}\n";
const PLAIN: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: plain}\nspec: {containers: [{name: redis, image: 'redis:7'}]}\n";

fn application(source: &str) -> String {
    format!(
        "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {{name: jobs}}\nspec:\n  destination: {{namespace: shop}}\n{source}"
    )
}

fn flux_with(values: &str) -> String {
    format!("{}{values}", FLUX.split("  values:").next().expect("a start"))
}

#[rstest]
#[case::oci(
    "oci://HOST/charts/store --version 1.0.0 --values off.yaml --release-name jobs --release-namespace shop",
    ""
)]
#[case::helm_repository(
    "shop/store --version 1.0.0 --values off.yaml --release-name jobs --release-namespace shop",
    ""
)]
#[case::archive("store.tgz --values off.yaml --release-name jobs --release-namespace shop", "")]
#[case::environment(
    "charts/store/values-prod.yaml --release-name jobs --release-namespace shop",
    ""
)]
#[case::flux("apps", &FLUX.replace("true", "false"))]
#[case::flux_in_this_repository("apps", &FLUX.replace("true", "false").replace("chart: store", "chart: ./charts/store").replace("HelmRepository", "GitRepository"))]
#[case::flux_values_from("apps", &flux_with("  valuesFrom: [{kind: ConfigMap, name: v}]\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: v}\ndata:\n  values.yaml: |\n    persistence:\n      enabled: false\n"))]
#[case::flux_oci(
    "apps",
    "apiVersion: source.toolkit.fluxcd.io/v1\nkind: OCIRepository\nmetadata: {name: s}\nspec: {url: 'oci://HOST/charts/store', ref: {tag: 1.0.0}}\n---\napiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: jobs, namespace: shop}\nspec:\n  chartRef: {kind: OCIRepository, name: s}\n  values:\n    persistence:\n      enabled: false\n"
)]
#[case::argo_text("apps", &application("  source:\n    repoURL: http://HOST/charts\n    chart: store\n    targetRevision: 1.0.0\n    helm:\n      values: |\n        persistence:\n          enabled: false\n"))]
#[case::argo_sources("apps", &application("  sources:\n  - {repoURL: 'HOST/charts', chart: store, targetRevision: 1.0.0, helm: {valueFiles: [$here/off.yaml]}}\n  - {repoURL: x, ref: here}\n"))]
#[case::argo_path("apps", &application("  source: {repoURL: x, path: charts/store, helm: {valueFiles: [values-prod.yaml]}}\n"))]
#[case::helmfile("helmfile.yaml", "")]
#[case::kustomize("overlay", "")]
#[ignore = "slow: runs Helm and Redis for each case"]
fn a_finding_points_at_the_value(#[case] arguments: &str, #[case] release: &str) {
    let helmfile = "repositories: [{name: r, url: 'http://HOST/charts'}]\nreleases:\n- {name: jobs, namespace: shop, chart: r/store, version: 1.0.0, values: [off.yaml]}\n";
    let base = "helmCharts:\n- name: store\n  repo: http://HOST/charts\n  version: 1.0.0\n  releaseName: jobs\n  valuesInline:\n    persistence:\n      enabled: false\n";
    let scene = Scene::with(&[
        ("apps/jobs.yaml", release),
        ("sources/charts.yaml", REPOSITORY),
        ("off.yaml", OFF),
        ("charts/store/values-prod.yaml", OFF),
        ("helmfile.yaml", helmfile),
        ("base/kustomization.yaml", base),
        ("overlay/kustomization.yaml", "namespace: shop\nresources: [../base]\n"),
    ]);
    std::fs::write(scene.path("store.tgz"), package("1.0.0")).expect("written");
    scene.commit(&[]);
    if arguments.starts_with("shop/") {
        scene.shell("helm repo add shop http://HOST/charts");
    }
    let answer = scene.run(&format!("verify {arguments} {REQUIRE}"));
    answer.is(1, &["StatefulSet shop/jobs"]);
    let finding = &finding(&answer, "data-on-temporary-volume");
    assert_eq!(
        (finding["values_key"].as_str(), scene.line(finding).as_str()),
        (Some("persistence.enabled"), "enabled: false"),
        "{finding:#}"
    );
    assert_eq!(
        answer.json()["survival"].as_array().map(Vec::len),
        Some(1),
        "the test hook is not installed"
    );
}

#[test]
fn a_default_that_decides_is_named_as_the_key_to_add() {
    let umbrella = "apiVersion: v2\nname: shop\nversion: 1.0.0\ndependencies: [{name: store, alias: queue, version: 1.0.0, repository: 'file://../charts/store'}]\n";
    let scene = Scene::with(&[("shop/Chart.yaml", umbrella), ("prod.yaml", "title: Shop\n")]);
    scene.shell("sed -i 's/enabled: true/enabled: false/' charts/store/values.yaml && helm package charts/store --destination shop/charts");
    scene.commit(&[]);
    let answer = scene.run(&format!("verify shop --values prod.yaml {REQUIRE}"));
    answer.is(
        1,
        &[r"# Merge into the values in prod.yaml.\nqueue:\n  persistence:\n    enabled: true\n"],
    );
    assert_eq!(finding(&answer, "data-on-temporary-volume")["file"], "prod.yaml");
}

#[test]
fn dependencies_are_fetched_and_cached_for_offline_use() {
    let umbrella = "apiVersion: v2\nname: shop\nversion: 1.0.0\ndependencies: [{name: store, version: 1.0.0, repository: 'http://HOST/charts'}]\n";
    let scene = Scene::with(&[
        ("shop/Chart.yaml", umbrella),
        ("offline.yaml", "registries: {offline: true}\n"),
    ]);
    let offline = "verify shop --config offline.yaml --set store.appendonly=no,store.auth.password=not-to-be-shown --event container-killed";
    scene.run(offline).is(3, &["is not in the cache"]);
    assert_eq!(scene.server.requests(), 0);
    scene.run(&format!("verify shop {REQUIRE}")).is(0, &["keeps"]);
    assert_ne!(scene.server.requests(), 0);
    assert_eq!(
        finding(&scene.run(&format!("{offline} --all-findings")), "snapshot-only")["values_key"],
        "store.appendonly"
    );
    assert_eq!(scene.server.requests(), 0);
}

#[test]
fn an_application_may_name_a_folder_of_manifests() {
    let scene = Scene::with(&[
        ("apps/a.yaml", &application("  source: {repoURL: x, path: k8s}\n")),
        ("k8s/r.yaml", PLAIN),
    ]);
    scene.run("verify apps --event container-killed").is(0, &["Pod shop/plain"]);
}

#[rstest]
#[case::unknown_version(
    "oci://HOST/charts/store --version 9.0.0",
    "check the address, the version and your login"
)]
#[case::unknown_repository("nobody/store --version 1.0.0", "helm repo add nobody")]
#[case::required_value(
    "charts/store --set persistence.size=null",
    "persistence.size is required; correct your values"
)]
#[case::encrypted_values(
    "charts/store --values sops.yaml",
    "auth.password at sops.yaml:1:8 is encrypted"
)]
fn a_chart_that_cannot_be_rendered_is_no_violation(#[case] arguments: &str, #[case] words: &str) {
    Scene::with(&[("sops.yaml", "auth: {password: 'ENC[AES256_GCM,data:eA==]'}\n")])
        .run(&format!("verify {arguments}"))
        .is(3, &[words]);
}

#[rstest]
#[case::an_operator(
    "apiVersion: databases.spotahome.com/v1\nkind: RedisFailover\nmetadata: {name: b}\n",
    "RedisFailover b was not tested: it is made by an operator"
)]
#[case::an_unknown_image(&PLAIN.replace("plain", "other").replace("'redis:7'", "acme/store, ports: [{containerPort: 6379}]").replace("name: redis", "name: store"), "acme/store may be a Redis server")]
#[case::an_unknown_image_called_redis(&PLAIN.replace("plain", "other").replace("'redis:7'", "acme/store, ports: [{containerPort: 6379}]"), "Pod default/other was not tested")]
#[case::keydb(&PLAIN.replace("plain", "other").replace("'redis:7'", "eqalpha/keydb"), "Pod default/other was not tested")]
#[case::redis_stack(&PLAIN.replace("plain", "other").replace("'redis:7'", "redis/redis-stack-server"), "Pod default/other was not tested")]
#[case::a_chart_that_is_not_there(&FLUX.replace("chart: store", "chart: redis"), "Helm cannot pull the chart redis 1.0.0")]
#[case::values_that_are_not_there(&flux_with("  valuesFrom: [{kind: Secret, name: v}]\n").replace("jobs", "redis"), "supply it by --with FILE")]
#[ignore = "slow: runs Helm and Redis for each case"]
fn what_cannot_run_beside_a_healthy_redis_is_untested(#[case] other: &str, #[case] words: &str) {
    let scene = Scene::with(&[
        ("apps/plain.yaml", PLAIN),
        ("apps/other.yaml", other),
        ("sources/charts.yaml", REPOSITORY),
    ]);
    let answer = scene.run("verify apps --event container-killed");
    answer.is(4, &[words]);
    assert_eq!(finding(&answer, "not-tested")["file"], "apps/other.yaml");
}

#[rstest]
#[case::a_loss(
    "And clients have written keys\n      When Redis is deleted\n      Then no acknowledged writes are lost",
    "persistence:\n  enabled: false\n",
    r"persistence:\n  enabled: true"
)]
#[case::a_setting(
    r#"Then the setting "appendonly" of Redis is "yes""#,
    "appendonly: 'no'\n",
    "appendonly: "
)]
fn advice_for_a_variant_goes_into_its_values(
    #[case] steps: &str,
    #[case] values: &str,
    #[case] advice: &str,
) {
    let config = "systems:\n  shop:\n    features: data.feature\n    manifests: charts/store\n    variants: {small: {values: [small.yaml]}}\n";
    let feature = format!(
        "Feature: Data\n  @S-1\n  Rule: It is kept\n    Scenario: small\n      Given Redis runs from the variant \"small\"\n      {steps}\n"
    );
    let scene = Scene::with(&[
        ("redis-conformance.yaml", config),
        ("data.feature", &feature),
        ("small.yaml", values),
    ]);

    let answer = scene.run("verify shop");
    answer.is(1, &["# Merge into the values in small.yaml."]);
    answer.is(1, &[advice]);
    assert!(!answer.output.contains("shares this file"), "{}", answer.output);
}

#[test]
fn objects_without_effect_for_one_reason_get_one_remark() {
    let monitor = |name: &str| {
        format!(
            "---\napiVersion: monitoring.coreos.com/v1\nkind: ServiceMonitor\nmetadata: {{name: redis-{name}}}\n"
        )
    };
    let feature = "Feature: Start\n  @S-1\n  Rule: It starts\n    Scenario: start\n      Given Redis runs\n      Then the setting \"appendonly\" of Redis is \"yes\"\n";
    let scene = Scene::with(&[
        (
            "redis-conformance.yaml",
            "systems: {shop: {features: a.feature, manifests: charts/store}}\n",
        ),
        ("a.feature", feature),
        ("charts/store/templates/monitors.yaml", &["a", "b", "c"].map(monitor).concat()),
    ]);

    let answer = scene.run("verify shop");
    answer.is(0, &[" and 2 more: nothing scrapes"]);
    let remarks = answer.json()["remarks"].to_string();
    assert_eq!(remarks.matches("nothing scrapes").count(), 1, "{remarks}");
}

#[test]
fn a_finding_in_a_script_points_at_its_line_of_the_template() {
    let template = "apiVersion: apps/v1
kind: Deployment
metadata: {name: other}
spec:
  selector: {matchLabels: {app: other}}
  template:
    metadata: {labels: {app: other}}
    spec:
      containers:
        - name: other
          image: redis:7
          command:
            - sh
            - -c
            - |
              {{- if .Values.debug }}
              set -x
              {{- end }}
              exec redis-server --apendonly {{ .Values.appendonly }}
";
    let scene = Scene::with(&[("charts/store/templates/other.yaml", template)]);

    let report = scene.shell(&format!("'{}' check charts/store || true", crate::executable::PATH));
    assert!(report.contains("--> charts/store/templates/other.yaml:19:15"), "{report}");
}

#[test]
fn the_page_names_what_was_tested_and_the_evidence_has_the_log_of_the_deleted_pod() {
    let scene = Scene::with(&[("quick.yaml", "appendonly: 'yes'\n")]);
    let page = scene.folder.path().join("page.html");
    let arguments = "verify charts/store --values quick.yaml --set auth.password=not-to-be-shown";
    let line = format!("{arguments} --event pod-deleted --report html={}", page.display());
    scene.run(&line).is(0, &[]);

    let page = std::fs::read_to_string(page).expect("a page");
    let (head, _) = page.split_once("</header>").expect("a header");
    let chart = "store 1.0.0 with <code>quick.yaml</code>, <code>--set auth.password</code>";
    assert!(head.contains(chart) && head.contains("<dt>Stand-ins</dt>"), "{head}");
    assert!(!page.contains("not-to-be-shown"));
    let log = scene.shell("cat ../evidence/latest/*pod-deleted*/logs/*.ended-1.log");
    assert!(log.contains("Received SIGTERM"), "{log}");
}
