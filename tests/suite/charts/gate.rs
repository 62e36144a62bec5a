//! `gate` on changes to releases.

use super::{FLUX, REPOSITORY, Scene, finding};
use rstest::rstest;

const GATE: &str = "gate --base HEAD~ --event pod-deleted,upgrade";

fn flux() -> Scene {
    Scene::with(&[("apps/jobs.yaml", FLUX), ("sources/charts.yaml", REPOSITORY)])
}

#[rstest]
#[case::by_http(REPOSITORY)]
#[case::by_oci(&REPOSITORY.replace("http://", "oci://"))]
#[ignore = "slow: runs both sides for each case"]
fn turning_persistence_off_is_stopped_at_its_line_and_then_needs_no_request(
    #[case] repository: &str,
) {
    let scene = Scene::with(&[("apps/jobs.yaml", FLUX), ("sources/charts.yaml", repository)]);
    scene.commit(&[("apps/jobs.yaml", &FLUX.replace("true", "false"))]);
    for is_first in [true, false] {
        let answer = scene.run(GATE);
        answer.is(1, &["worse than before"]);
        assert_eq!(scene.line(&finding(&answer, "data-on-temporary-volume")), "enabled: false");
        assert_eq!(scene.server.requests() > 0, is_first);
    }
}

#[rstest]
#[case::with_only_another_random_password("1.1.0", 0, "nothing that Redis needs has changed")]
#[case::with_another_claim("2.0.0", 1, "update-refused")]
#[case::that_does_not_exist("3.0.0", 4, "HelmRelease jobs was not tested")]
#[ignore = "slow: runs both sides for each case"]
fn a_new_chart_version(#[case] version: &str, #[case] code: i32, #[case] words: &str) {
    let scene = flux();
    scene.commit(&[("apps/jobs.yaml", &FLUX.replace("1.0.0", version))]);
    scene.run(GATE).is(code, &[words]);
}

#[test]
fn only_the_releases_that_changed_are_pulled() {
    let scene = flux();
    scene.commit(&[("apps/web.yaml", "apiVersion: v1\nkind: Service\nmetadata: {name: web}\n")]);
    scene.run(GATE).is(0, &["nothing that Redis needs has changed"]);
    assert_eq!(scene.server.requests(), 0);
}

#[test]
fn a_change_to_a_chart_is_tested_with_the_values_of_its_release() {
    let release = FLUX
        .replace("chart: store", "chart: charts/store")
        .replace("HelmRepository", "GitRepository")
        .replace("    appendonly: 'yes'\n", "");
    let scene = Scene::with(&[("apps/jobs.yaml", &release)]);
    scene.shell("sed -i 's/\"yes\"/\"no\"/' charts/store/values.yaml");
    scene.commit(&[]);
    let answer = scene.run("gate --base HEAD~ --event container-killed");
    answer.is(1, &["worse than before: StatefulSet shop/jobs\""]);
    assert_eq!(scene.line(&finding(&answer, "snapshot-only")), "appendonly: \"no\"");
}

#[test]
fn a_repository_that_the_change_adds_is_not_asked() {
    let scene = flux();
    let other = super::Server::start();
    scene.commit(&[("sources/charts.yaml", &REPOSITORY.replace("HOST", &other.host))]);
    scene.run(GATE).is(4, &["--trust-change"]);
    assert_eq!(other.requests(), 0);
    scene.run(&format!("{GATE} --trust-change")).is(0, &["nothing that Redis needs has changed"]);
}

#[test]
fn values_outside_the_repository_are_not_read() {
    let helmfile = "releases:\n- {name: redis, chart: ./charts/store, values: []}\n";
    let scene = Scene::with(&[("helmfile.yaml", helmfile)]);
    let outside = scene.folder.path().join("outside.yaml");
    std::fs::write(&outside, "appendonly: not-to-be-shown\n").expect("written");
    scene
        .commit(&[("helmfile.yaml", &helmfile.replace("[]", &format!("[{}]", outside.display())))]);
    scene.run(GATE).is(4, &["may be outside the repository"]);
}

#[rstest]
#[case::a_generator_in_another_folder(
    "apps/jobs.yaml", &FLUX.replace("      enabled: true\n", "  valuesFrom: [{kind: ConfigMap, name: v, optional: true}]\n"), 1, "worse than before")]
#[case::a_template_of_helmfile(
    "helmfile.yaml.gotmpl",
    "releases:\n- name: redis\n  chart: r/store\n  values:\n  - env/{{ .Environment.Name }}.yaml\n",
    4,
    "helmfile template"
)]
fn values_that_a_release_reads_indirectly_are_not_passed_over(
    #[case] file: &str,
    #[case] release: &str,
    #[case] code: i32,
    #[case] words: &str,
) {
    let generator = (
        "env/kustomization.yaml",
        "configMapGenerator: [{name: v, files: [values.yaml=prod.yaml]}]\n",
    );
    let scene = Scene::with(&[
        (file, release),
        generator,
        ("env/prod.yaml", "persistence: {enabled: true}\n"),
        ("sources/charts.yaml", REPOSITORY),
    ]);
    scene.commit(&[("env/prod.yaml", "persistence: {enabled: false}\n")]);
    scene.run(GATE).is(code, &[words]);
}

#[test]
fn a_patch_that_only_flux_applies_is_tested() {
    let flux = "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nmetadata: {name: apps}\nspec:\n  path: ./apps\n";
    let scene = Scene::with(&[
        ("apps/jobs.yaml", &FLUX.replace("jobs", "redis")),
        ("clusters/apps.yaml", flux),
        ("sources/charts.yaml", REPOSITORY),
    ]);
    let patch = "  patches:\n  - target: {kind: HelmRelease}\n    patch: '- {op: add, path: /spec/values/persistence/enabled, value: false}'\n";
    scene.commit(&[("clusters/apps.yaml", &format!("{flux}{patch}"))]);
    scene.run(GATE).is(1, &["data-on-temporary-volume"]);
}
