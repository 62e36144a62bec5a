//! A deployment tool can delete the data of a Redis whose own files do not change.

use super::{
    CLAIM, CONFIG, between,
    layers::{NOTHING, REDIS, RELEASE, flux},
};
use rstest::rstest;

#[rstest]
#[case::with_pruning(
    "prune: true",
    4,
    "which has the data of Deployment default/jobs: Kustomization a is renamed or removed"
)]
#[case::without_pruning("prune: false", 0, NOTHING)]
fn a_renamed_flux_kustomization(#[case] field: &str, #[case] exit: i32, #[case] words: &str) {
    let before = [("a/r.yaml", REDIS), ("flux/a.yaml", &flux("a", "a", field))];
    between(&before, &[("flux/a.yaml", &flux("b", "a", field))], &[]).is(exit, &[words]);
}

#[rstest]
#[case::another_name(
    "other",
    "",
    4,
    "Flux uninstalls HelmRelease jobs when its release name changes"
)]
#[case::the_same_name("jobs", "", 0, NOTHING)]
#[case::a_kept_claim("other", "helm.sh/resource-policy: keep", 0, NOTHING)]
fn a_helm_release_gets_a_name(
    #[case] name: &str,
    #[case] annotation: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let about = ("chart/Chart.yaml", "apiVersion: v2\nname: jobs\nversion: 1.0.0\n");
    let before =
        [about, ("chart/templates/r.yaml", &annotated(annotation)), ("flux/a.yaml", RELEASE)];
    between(&before, &[("flux/a.yaml", &format!("{RELEASE}  releaseName: {name}\n"))], &[])
        .is(exit, &[words]);
}

#[rstest]
#[case::another_server(
    "server: 'https://east.example'",
    4,
    "Application jobs moves to another cluster"
)]
#[case::another_name("name: east", 4, "Application jobs moves to another cluster")]
#[case::the_same_cluster("name: in-cluster", 0, NOTHING)]
fn an_application_gets_another_destination(
    #[case] destination: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let application =
        "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {name: jobs}\nspec:
  source: {repoURL: 'https://git.example/shop', path: a}\n  destination:\n    ";
    let [old, new] = ["server: https://kubernetes.default.svc", destination]
        .map(|field| format!("{application}{field}\n"));
    between(&[("a/r.yaml", CLAIM), ("argo/a.yaml", &old)], &[("argo/a.yaml", &new)], &[])
        .is(exit, &[words]);
}

#[rstest]
#[case::to_another_cluster("east", "west", 4, "Kustomization a moves to another cluster")]
#[case::to_the_same_cluster("east", "east, key: value", 0, NOTHING)]
#[case::to_another_namespace("ops", "work", 4, "Kustomization a is renamed or removed")]
#[case::to_an_unstated_namespace(", namespace: ops", "", 0, NOTHING)]
fn a_flux_kustomization_moves(
    #[case] from: &str,
    #[case] to: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let old =
        flux("a, namespace: ops", "a", "prune: true\n  kubeConfig: {secretRef: {name: east}}");
    between(
        &[("a/r.yaml", REDIS), ("flux/a.yaml", &old)],
        &[("flux/a.yaml", &old.replace(from, to))],
        &[],
    )
    .is(exit, &[words]);
}

const HELM: &str = "helm.sh/resource-policy: keep";
const FLUX: &str = "kustomize.toolkit.fluxcd.io/prune: disabled";
const APPLICATION: &str = "apiVersion: argoproj.io/v1alpha1\nkind: Application
metadata: {name: jobs, finalizers: [resources-finalizer.argocd.argoproj.io]}
spec: {source: {repoURL: 'https://git.example/shop', path: a}}\n";

/// `kept`: whether the claim outlives a new name for its release, and its own removal.
#[rstest]
#[case::flux_with_its_own(&flux("jobs", "a", "prune: true"), FLUX, [true, true])]
#[case::flux_with_that_of_helm(&flux("jobs", "a", "prune: true"), HELM, [false, false])]
#[case::helm_with_its_own(RELEASE, HELM, [true, true])]
#[case::helm_with_that_of_flux(RELEASE, FLUX, [false, false])]
#[case::helm_below_flux(&flux("jobs", "releases", "prune: true"), HELM, [true, true])]
#[case::argo_cd_with_that_of_helm(APPLICATION, HELM, [true, false])]
#[case::argo_cd_without_pruning(APPLICATION, "argocd.argoproj.io/sync-options: 'Validate=false, Prune=false'", [false, true])]
fn a_mark_protects_a_claim_only_from_its_tool(
    #[case] release: &str,
    #[case] mark: &str,
    #[case] kept: [bool; 2],
) {
    let (text, renamed) = (annotated(mark), release.replace("name: jobs", "name: other"));
    let file = if release == RELEASE || release.contains("releases") {
        "chart/templates/r.yaml"
    } else {
        "a/r.yaml"
    };
    let mut before = vec![(file, text.as_str()), ("flux/a.yaml", release)];
    before.extend(
        file.starts_with("chart")
            .then_some(("chart/Chart.yaml", "apiVersion: v2\nname: jobs\nversion: 1.0.0\n")),
    );
    before.extend(release.contains("releases").then_some(("releases/a.yaml", RELEASE)));
    let without_claim = text.split_once("---\n").expect("two objects").0;
    let changes = [
        (("flux/a.yaml", renamed.as_str()), "is renamed or removed"),
        ((file, without_claim), "would delete"),
    ];
    for ((change, words), is_kept) in changes.into_iter().zip(kept) {
        let (exit, words) = if is_kept { (0, "") } else { (4, words) };
        between(&before, &[change], &[]).is(exit, &[words]);
    }
}

#[rstest]
#[case::its_own(HELM, 0, "nothing got worse")]
#[case::that_of_flux(FLUX, 4, "would delete")]
fn an_undeclared_chart_needs_the_mark_of_helm(
    #[case] mark: &str,
    #[case] exit: i32,
    #[case] words: &str,
    #[values("", "# {{ .Chart.Name }}\n")] head: &str,
) {
    let (file, text) = ("chart/templates/r.yaml", head.to_owned() + &annotated(mark));
    let before =
        [("chart/Chart.yaml", "apiVersion: v2\nname: jobs\nversion: 1.0.0\n"), (file, &text)];
    between(&before, &[(file, text.split_once("---\n").expect("two objects").0)], &[])
        .is(exit, &[words]);
}

#[test]
fn a_claim_that_argo_cd_recreates() {
    let after = annotated("argocd.argoproj.io/sync-options: 'Force=true,Replace=true'");
    between(&[("a/r.yaml", REDIS)], &[("a/r.yaml", &after)], &[])
        .is(4, &["would delete PersistentVolumeClaim default/jobs"]);
}

#[rstest]
#[case::the_claim(
    "resources: [c.yaml, n.yaml]\n",
    4,
    "would delete PersistentVolumeClaim work/jobs"
)]
#[case::the_namespace("resources: [c.yaml, p.yaml]\n", 4, "Namespace work")]
#[case::another_object("resources: [n.yaml, p.yaml]\n", 0, NOTHING)]
fn another_folder_no_longer_lists(
    #[case] kustomization: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let text = REDIS.replace("{name: jobs}", "{name: jobs, namespace: work}");
    let (redis, claim) = text.split_once("---\n").expect("two objects");
    let before = [
        ("a/r.yaml", redis),
        ("s/c.yaml", CONFIG),
        ("s/n.yaml", NAMESPACE),
        ("s/p.yaml", claim),
        ("s/kustomization.yaml", "resources: [c.yaml, n.yaml, p.yaml]\n"),
        ("flux/a.yaml", &flux("a", "a", "prune: true")),
        ("flux/s.yaml", &flux("s", "s", "prune: true")),
    ];
    let answer = between(&before, &[("s/kustomization.yaml", kustomization)], &[]);
    answer.is(exit, &[words]);
    let blames_namespace = answer.output.contains("Namespace work");
    assert_ne!(blames_namespace, kustomization.contains("n.yaml"), "{}", answer.output);
}

#[test]
fn a_namespace_outlives_the_policy_beside_it() {
    let redis = REDIS.replace("{name: jobs}", "{name: jobs, namespace: work}");
    let policy = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: open, namespace: work}
spec: {podSelector: {}, ingress: [{}]}\n";
    let releases = ["a", "s"].map(|name| flux(name, name, "prune: true")).join("---\n");
    let before = [
        ("a/r.yaml", redis.as_str()),
        ("s/n.yaml", NAMESPACE),
        ("s/p.yaml", policy),
        ("flux/a.yaml", releases.as_str()),
    ];
    between(&before, &[("s/p.yaml", "")], &[]).is(0, &["NetworkPolicy work/open is removed"]);
}

#[rstest]
#[case::removed("", 4, "would delete Namespace work")]
#[case::labelled(&NAMESPACE.replace("work", "work, labels: {team: shop}"), 0, "Namespace work: metadata.labels is added")]
fn a_namespace_in_a_folder_that_is_not_rendered(
    #[case] namespace: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let before = [
        ("a/r.yaml", REDIS),
        ("a/kustomization.yaml", "namespace: work\nresources: [r.yaml]\n"),
        ("s/m.yaml", &NAMESPACE.replace("work", "mail")),
        ("s/n.yaml", NAMESPACE),
        ("flux/a.yaml", &flux("a", "a", "prune: true")),
        ("flux/s.yaml", &flux("s", "s", "prune: true")),
    ];
    between(&before, &[("s/n.yaml", namespace)], &[]).is(exit, &[words]);
}

/// The releases `queue` with a Redis and `storage` without one, each with a chart of its name. One
/// of them has the claim.
fn two_releases(with_claim: &str, mark: &str) -> Vec<(String, String)> {
    let text = annotated(mark);
    let (redis, claim) = text.split_once("---\n").expect("two objects");
    let mut files = vec![
        ("queue/templates/r.yaml".to_owned(), redis.to_owned()),
        (format!("{with_claim}/templates/p.yaml"), claim.to_owned()),
    ];
    for name in ["queue", "storage"] {
        files.push((
            format!("{name}/Chart.yaml"),
            format!("apiVersion: v2\nname: {name}\nversion: 1.0.0\n"),
        ));
        files.push((format!("{name}/templates/c.yaml"), CONFIG.replace("jobs", name)));
        files.push((
            format!("releases/{name}.yaml"),
            RELEASE.replace("jobs", name).replace("chart: chart", &format!("chart: {name}")),
        ));
    }
    files
}

fn borrowed(files: &[(String, String)]) -> Vec<(&str, &str)> {
    files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect()
}

#[rstest]
#[case::deleted("", 4, "HelmRelease queue no longer applies jobs")]
#[case::kept(HELM, 0, NOTHING)]
fn a_claim_moves_to_another_release(#[case] mark: &str, #[case] exit: i32, #[case] words: &str) {
    let (before, after) = (two_releases("queue", mark), two_releases("storage", mark));
    between(
        &borrowed(&before),
        &[&borrowed(&after)[..], &[("queue/templates/p.yaml", "")]].concat(),
        &[],
    )
    .is(exit, &[words]);
}

#[rstest]
#[case::its_chart(
    "storage/Chart.yaml",
    "name: storage",
    "name: disks",
    "uninstalls HelmRelease storage when its chart name changes"
)]
#[case::its_storage(
    "releases/storage.yaml",
    "  values",
    "  storageNamespace: ops\n  values",
    "when its storage namespace changes"
)]
#[case::the_release_above(
    "flux/a.yaml",
    "name: apps",
    "name: all",
    "Kustomization apps is renamed or removed"
)]
fn the_release_of_a_claim_is_uninstalled(
    #[case] file: &str,
    #[case] from: &str,
    #[case] to: &str,
    #[case] words: &str,
) {
    let mut before = two_releases("storage", "");
    before.push(("flux/a.yaml".into(), flux("apps", "releases", "prune: true")));
    let (_, text) = before.iter().find(|(name, _)| name == file).expect("a file");
    between(&borrowed(&before), &[(file, &text.replace(from, to))], &[]).is(4, &[words]);
}

#[rstest]
#[case::pruned("", 4, "Kustomization a no longer applies jobs")]
#[case::protected(FLUX, 0, NOTHING)]
fn plain_manifests_become_a_release(#[case] mark: &str, #[case] exit: i32, #[case] words: &str) {
    let text = annotated(mark);
    let about = ("chart/Chart.yaml", "apiVersion: v2\nname: jobs\nversion: 1.0.0\n");
    let after = [("a/r.yaml", RELEASE), about, ("chart/templates/r.yaml", &text)];
    between(&[("a/r.yaml", &text), ("flux/a.yaml", &flux("a", "a", "prune: true"))], &after, &[])
        .is(exit, &[words]);
}

#[test]
fn a_claim_moves_between_folders_that_name_no_redis() {
    let (redis, claim) = REDIS.split_once("---\n").expect("two objects");
    let releases = ["a", "s", "t"].map(|name| flux(name, name, "prune: true")).join("---\n");
    let other = CONFIG.replace("jobs", "other");
    let before = [
        ("a/r.yaml", redis),
        ("s/p.yaml", claim),
        ("s/c.yaml", CONFIG),
        ("t/c.yaml", &other),
        ("flux/a.yaml", &releases),
    ];
    between(&before, &[("s/p.yaml", ""), ("t/p.yaml", claim)], &[])
        .is(4, &["Kustomization s no longer applies jobs"]);
}

#[test]
fn what_only_a_newer_argo_cd_keeps_names_that_version() {
    let old = APPLICATION.replace("spec: {", "spec: {syncPolicy: {syncOptions: [Delete=false]}, ");
    between(
        &[("a/r.yaml", REDIS), ("argo/a.yaml", &old)],
        &[("argo/a.yaml", &old.replace("name: jobs", "name: other"))],
        &[],
    )
    .is(0, &["stays only with Argo CD 3.4 or later"]);
}

const NAMESPACE: &str = "apiVersion: v1\nkind: Namespace\nmetadata: {name: work}\n";

fn annotated(annotation: &str) -> String {
    REDIS.replace(
        "Claim\nmetadata: {",
        &["Claim\nmetadata: {annotations: {", annotation, "}, "].concat(),
    )
}
