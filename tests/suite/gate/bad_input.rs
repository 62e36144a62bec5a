//! What cannot be rendered gets a reason and a remedy, and decides the exit code only if the change
//! touches it.

use super::{
    CLAIM, between, change, forgetful, gate, git,
    layers::{NOTHING, REDIS, flux},
    shop,
};
use rstest::rstest;

const OFFLINE: &str = "registries: {offline: true}\n";
const RELEASES: &str =
    "releases:\n- {name: jobs, chart: 'oci://127.0.0.1/store', version: 1.0.0, values: [v.yaml]}\n";

#[rstest]
#[case::other_values(
    "h/v.yaml",
    "keep: false\n",
    4,
    "is not in the cache, and registries.offline is set; run once without it"
)]
#[case::another_version("h/helmfile.yaml", &RELEASES.replace("1.0.0", "2.0.0"), 4, "release jobs was not tested")]
#[case::a_comment("h/v.yaml", "# Orders\nkeep:   true\n", 0, NOTHING)]
#[case::another_file("h/README.md", "Redis\n", 0, NOTHING)]
fn a_chart_that_cannot_be_pulled(
    #[case] file: &str,
    #[case] text: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let before = [
        ("redis-conformance.yaml", OFFLINE),
        ("h/helmfile.yaml", RELEASES),
        ("h/v.yaml", "keep: true\n"),
    ];
    between(&before, &[(file, text)], &[]).is(exit, &[words]);
}

#[rstest]
#[case::without_a_sign_of_redis("store", 0)]
#[case::of_redis("redis", 4)]
fn the_base_accepts_an_untested_release(#[case] chart: &str, #[case] exit: i32) {
    let config =
        format!("{OFFLINE}accept: [{{finding: not-tested, path: h, reason: it has no Redis}}]\n");
    let before = [
        ("redis-conformance.yaml", &*config),
        ("h/helmfile.yaml", &RELEASES.replace("store", chart)),
        ("h/v.yaml", "a: 1\n"),
    ];
    between(&before, &[("h/v.yaml", "a: 2\n")], &[]).is(exit, &["release jobs"]);
}

#[test]
fn a_comment_in_terraform_passes() {
    let text = "resource \"helm_release\" \"jobs\" {\n  chart = \"redis\"\n}\n";
    between(&[("main.tf", text)], &[("main.tf", &format!("// Orders\n{text}"))], &[])
        .is(0, &[NOTHING]);
}

#[test]
fn a_patch_that_does_not_apply_is_named() {
    let patch = "patches: [{target: {kind: Deployment}, patch: '[{\"op\": \"remove\", \"path\": \"/spec/absent/field\"}]'}]";
    let before = [("a/r.yaml", REDIS), ("flux/a.yaml", &flux("a", "a", ""))];
    between(&before, &[("flux/a.yaml", &flux("a", "a", patch))], &[])
        .is(4, &["/spec/absent/field"]);
}

#[rstest]
#[case::that_flux_follows("new", 0, NOTHING)]
#[case::that_flux_still_names("old", 4, "Kustomization a was not tested")]
fn a_renamed_folder(#[case] path: &str, #[case] exit: i32, #[case] words: &str) {
    let before = [("old/r.yaml", CLAIM), ("flux/a.yaml", &flux("a", "old", ""))];
    between(
        &before,
        &[("old/r.yaml", ""), ("new/r.yaml", CLAIM), ("flux/a.yaml", &flux("a", path, ""))],
        &[],
    )
    .is(exit, &[words]);
}

#[rstest]
fn a_named_folder_is_followed_when_it_is_renamed(#[values("old", "new")] name: &str) {
    between(&[("old/r.yaml", CLAIM)], &[("old/r.yaml", ""), ("new/r.yaml", &forgetful())], &[name])
        .is(1, &["→ LOSES writes"]);
}

#[rstest]
#[case::by_flux("flux/a.yaml", &flux("a", "k/a", ""), "")]
#[case::by_kustomize(
    "k/kustomization.yaml",
    "resources: [a/r.yaml, c.yaml]\n",
    "resources: [c.yaml]\n"
)]
fn a_redis_whose_files_are_no_longer_applied_is_gone(
    #[case] file: &str,
    #[case] old: &str,
    #[case] new: &str,
) {
    let before = [
        ("k/a/r.yaml", CLAIM),
        ("k/c.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\n"),
        (file, old),
    ];
    between(&before, &[(file, new)], &[]).is(4, &["no longer in the manifests"]);
}

#[test]
fn a_broken_redis_beside_the_changed_one_does_not_decide() {
    let broken = CLAIM.replace("jobs", "mails").replace("--appendonly", "--no-such-setting");
    between(
        &[("a/r.yaml", CLAIM), ("a/s.yaml", &broken)],
        &[("a/r.yaml", &CLAIM.replace("'yes'", "'yes', --hz, '20'"))],
        &[],
    )
    .is(0, &["nothing got worse"]);
}

#[test]
fn a_clone_without_the_merge_base_never_passes() {
    let (shop, clone) = (shop(), tempfile::tempdir().expect("a folder"));
    change(shop.path(), "comment");
    git(
        clone.path(),
        &[
            "clone",
            "--quiet",
            "--depth",
            "1",
            "--no-single-branch",
            &format!("file://{}", shop.path().display()),
            ".",
        ],
    );
    gate(clone.path(), &["--base", "origin/main"]).is(4, &["git fetch --unshallow"]);
}

const REFUSED: &str = "resources: [../base, absent.yaml]\n";

#[rstest]
#[case::added("k/dev/kustomization.yaml", "resources: [../base]\n", 1)]
#[case::broken("k/prod/kustomization.yaml", "resources: [../base]\n", 1)]
#[case::edited("k/prod/kustomization.yaml", &format!("namespace: a\n{REFUSED}"), 4)]
fn an_overlay_that_kustomize_refuses(#[case] file: &str, #[case] old: &str, #[case] exit: i32) {
    let before = [
        ("k/base/r.yaml", CLAIM),
        ("k/base/kustomization.yaml", "resources: [r.yaml]\n"),
        (file, old),
    ];
    let answer = between(&before, &[("k/prod/kustomization.yaml", REFUSED)], &[]).on_one_line();
    answer.is(exit, &["does not build"]);
    assert_eq!(answer.output.contains("finding: not-tested"), exit == 4, "{}", answer.output);
}
