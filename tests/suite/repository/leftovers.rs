//! What a command leaves behind is its own, whole, and true of its own run.

use super::Repository;
use rstest::rstest;

const REDIS: &str = include_str!("../../../ci/bench/redis.yaml");
const QUICK: &str = "Given the manifests\nThen no object exposes Redis outside the cluster";
/// Its wait outlasts that of `await`.
const SLOW: &str =
    "Given Redis runs\nAnd 120 seconds have passed\nThen Redis answers \"PING\" with \"PONG\"";

/// Functions for bash. `await` polls a condition for at most a minute.
const FUNCTIONS: &str = r#"
await() { for _ in $(seq 600); do "$@" && return; sleep 0.1; done; echo "never: $*"; exit 99; }
is_deployed() { compgen -G '.redis-conformance/evidence/*/SHOP-1*/objects.json'; }
has_ended() { ! grep -qs '^State:.[^Z]' "/proc/$1/status"; }
has_children() { children=$(cat /proc/"$1"/task/*/children); grep -qsa -- --request $(printf '/proc/%s/cmdline ' $children); }
"#;

fn shop(steps: &str) -> Repository {
    let feature =
        format!("Feature: Shop\n@SHOP-1\nRule: It holds\nScenario: it is tried\n{steps}\n");
    let repository = Repository::of(&[
        ("k8s/redis.yaml", REDIS),
        ("shop.feature", &feature),
        ("redis-conformance.yaml", "systems: {shop: {features: shop.feature, manifests: k8s}}\n"),
    ]);
    repository.commit();
    repository
}

#[rstest]
#[case::a_file("ci", "echo mine >ci/latest", "grep -qx mine ci/latest")]
#[case::a_link("ci", "ln -s v2 ci/latest", "test $(readlink ci/latest) = v2")]
#[case::a_folder("ci", "mkdir ci/latest", "test ! -L ci/latest")]
#[case::other_files("ci", "touch ci/a.sh", "test -d ci/latest/SHOP-1-it-is-tried-1")]
#[case::the_repository(".", "true", "test -d latest/SHOP-1-it-is-tried-1")]
fn evidence_hides_and_replaces_nothing_of_the_user(
    #[case] folder: &str,
    #[case] prepare: &str,
    #[case] afterwards: &str,
) {
    let repository = shop(QUICK);
    repository.shell(&format!("mkdir ci && {prepare}")).passes();
    for _ in 0..2 {
        repository.run(&format!("verify shop --evidence {folder}")).passes();
    }

    repository.shell(afterwards).passes();
    repository.shell(&format!("test ! -e {folder}/.gitignore")).passes();
    let untracked = repository.shell("touch ci/new.sh && git status --porcelain -uall").stdout;
    assert!(untracked.contains("ci/new.sh") && !untracked.contains("SHOP-1"), "{untracked}");
}

#[test]
fn git_ignores_a_folder_of_evidence_but_not_what_the_user_adds_to_it() {
    let repository = shop(QUICK);
    repository.run("verify shop --evidence out").passes();
    let untracked = repository.shell("touch out/notes.md && git status --porcelain -uall").stdout;
    assert_eq!(untracked, "?? out/notes.md\n");
}

#[test]
fn a_report_in_the_folder_of_evidence_is_no_file_of_the_user() {
    let repository = shop(QUICK);
    repository.shell("mkdir out").passes();
    repository.run("verify shop --evidence out --report junit=out/r.xml").passes();
    assert_eq!(repository.shell("git status --porcelain -uall").stdout, "?? out/r.xml\n");
}

#[test]
fn only_folders_of_runs_are_removed_as_old() {
    let repository = shop(QUICK);
    repository.shell("mkdir -p apps/{a..l}/.run").passes();
    repository.run("verify shop --evidence apps").passes();
    repository.shell("ls -d apps/{a..l}/.run").passes();
}

#[rstest]
#[case::a_wrong_feature("verify shop", "echo nonsense >shop.feature", 3)]
#[case::a_wrong_config_file("verify shop", "echo 'a: b' >redis-conformance.yaml", 2)]
#[case::a_wrong_flag("verify shop --stict", "true", 2)]
#[case::a_wrong_report("--color never verify shop --report text=shop.feature", "true", 2)]
#[case::check("check k8s", "echo 'a: b' >redis-conformance.yaml", 2)]
#[case::check_of_no_path("check absent", "true", 2)]
#[case::gate("gate", "true", 2)]
#[case::demo("demo absent", "true", 2)]
fn a_refused_run_leaves_no_earlier_report(
    #[case] command: &str,
    #[case] prepare: &str,
    #[case] exit: i32,
) {
    let repository = shop(QUICK);
    repository.shell(&format!("{prepare}; echo green | tee a.xml >b.json")).passes();
    repository.run(&format!("{command} --report junit=a.xml --report=json=b.json")).is(exit, &[]);
    assert_eq!(repository.shell("cat a.xml b.json").output, "");
}

#[rstest]
#[case::no_such_flag("list --report json=notes.txt", "unexpected argument")]
#[case::no_such_format("verify shop --report config=notes.txt", "there is no format")]
#[case::the_config("verify shop --report json=redis-conformance.yaml", "name another file")]
#[case::a_named_config("--config notes.txt check --report text=./notes.txt", "name another file")]
#[case::a_feature("verify shop --report text=shop.feature", "name another file")]
#[case::a_manifest("check k8s --report json=k8s/redis.yaml", "name another file")]
#[case::a_manifest_in_json("check k8s --report json=map.json", "name another file")]
#[case::a_link("check k8s --report json=link.json", "name another file")]
fn a_wrong_report_destroys_no_file(#[case] command: &str, #[case] message: &str) {
    let repository = shop(QUICK);
    repository.write(&[("notes.txt", "systems: {}"), ("map.json", r#"{"apiVersion": "v1"}"#)]);
    repository.shell("ln -s k8s/redis.yaml link.json").passes();
    repository.commit();
    repository.run(command).is(2, &[message]);
    assert_eq!(repository.shell("git status --porcelain").stdout, "");
}

#[test]
fn help_and_a_dry_run_leave_the_reports_alone() {
    let repository = shop(QUICK);
    repository.write(&[("a.xml", "green")]);
    repository.run("verify shop --report junit=a.xml --dry-run").passes();
    repository.run("verify shop --report junit=a.xml --help").passes();
    assert_eq!(repository.shell("cat a.xml").output, "green");
}

#[test]
fn a_report_on_standard_output_is_added_to_the_log() {
    let repository = shop(QUICK);
    let verify = "redis-conformance verify shop --report junit=/dev/stdout";
    let log = repository.shell(&format!("{{ echo earlier; {verify}; }} >log; cat log"));
    log.is(0, &["earlier\n", "conformant (exit 0)", "<testsuites"]);
}

#[rstest]
#[case::killed("KILL", "test ! -s a.xml && test ! -s a.json")]
#[case::terminated("TERM", r#"grep 'errors="1"' a.xml && grep 'did not finish' a.json"#)]
fn a_run_that_is_cut_short_leaves_no_green_report(#[case] signal: &str, #[case] check: &str) {
    let script = format!(
        "{FUNCTIONS}
        echo green | tee a.xml >a.json
        redis-conformance verify shop --report junit=a.xml --report gitlab=a.json &
        await is_deployed; kill -{signal} $!; wait; {check}"
    );
    shop(SLOW).shell(&script).passes();
}

#[rstest]
#[case::gate("gate shop --base HEAD~1 --guarantee SHOP-1", "is_deployed")]
#[case::gate_before_its_runs_are_ready("gate shop --base HEAD~1 --guarantee SHOP-1", "true")]
#[case::fix("fix shop --manifests k8s --event container-killed", "is_deployed")]
fn the_runs_of_a_killed_command_end(#[case] command: &str, #[case] moment: &str) {
    let repository = shop(SLOW);
    repository.shell("sed -i 's/--appendonly/--hz, \"20\", &/' k8s/redis.yaml").passes();
    repository.commit();
    let script = format!(
        "{FUNCTIONS}
        redis-conformance {command} &
        await {moment}; await has_children $!; kill -KILL $!
        for child in $children; do await has_ended $child; done"
    );
    repository.shell(&script).passes();
}

/// Each file takes one page of the disk.
#[rstest]
#[case::no_room(1)]
#[case::room_for_one_file(2)]
fn init_on_a_full_disk_leaves_nothing(#[case] pages: u32) {
    let repository = Repository::of(&[("redis.yaml", REDIS)]);
    let script = format!(
        "mount -t tmpfs -o nr_blocks={pages} tmpfs ../small && cp redis.yaml ../small && \
         cd ../small && redis-conformance init; ls -A"
    );
    let answer = repository.shell(&format!("mkdir ../small && unshare -rm sh -c '{script}'"));
    answer.is(0, &["No space"]);
    assert_eq!(answer.stdout, "redis.yaml\n");
}

#[test]
fn the_files_of_init_have_the_usual_mode() {
    let repository = Repository::of(&[("redis.yaml", REDIS)]);
    let init = "umask 022; redis-conformance init >/dev/null";
    let modes =
        repository.shell(&format!("{init}; stat -c %a redis.feature redis-conformance.yaml"));
    assert_eq!(modes.output, "644\n644\n");
}
