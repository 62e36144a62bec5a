//! Values files that Helm 3 and Helm 4 read differently.

use super::Scene;
use crate::executable;
use rstest::rstest;

const OFF: &str = "---\npersistence:\n  enabled: false\n";

#[rstest]
#[case::given("prod.yaml", "prod.yaml:3")]
#[case::defaults("charts/store/values.yaml", "charts/store/values.yaml:")]
fn a_second_document_counts_with_any_helm_and_gets_a_remark(
    #[case] file: &str,
    #[case] place: &str,
) {
    let scene = Scene::with(&[("prod.yaml", "appendonly: 'yes'\n")]);
    let check = || {
        scene.shell(&format!(
            "'{}' check charts/store --values prod.yaml --all-findings",
            executable::PATH
        ))
    };
    let before = check();
    assert!(!before.contains("Helm 3") && !before.contains("data-on-temporary-volume"), "{before}");
    scene.commit(&[(file, &(scene.shell(&format!("cat {file}")) + OFF))]);
    let after = check();
    assert!(after.contains("data-on-temporary-volume"), "{after}");
    assert!(
        after.lines().any(|line| line.contains(place) && line.contains("Helm 3 ignores")),
        "{after}"
    );
}

#[test]
fn gate_names_a_value_that_moves_into_a_second_document() {
    let scene = Scene::with(&[("prod.yaml", "appendonly: 'no'\npersistence: {size: 2Gi}\n")]);
    scene.commit(&[("prod.yaml", "appendonly: 'no'\n---\npersistence: {size: 2Gi}\n")]);
    scene
        .run("gate --base HEAD~ charts/store --values prod.yaml")
        .is(0, &["prod.yaml:3:1: Helm 3 ignores"]);
}
