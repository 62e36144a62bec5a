//! A runbook works in a scratch copy, and changes no file of the user. Each path that these tests
//! write to or delete is in their own temporary folder.

use super::Repository;
use redis_conformance_testing::Finished;
use rstest::rstest;

const REDIS: &str = "apiVersion: v1
kind: Pod
metadata: {name: redis}
spec:
  containers:
  - name: redis
    image: redis:7
    args: [--requirepass, $(PASSWORD)]
    env:
    - {name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}
    - {name: REDISCLI_AUTH, value: $(PASSWORD)}
    volumeMounts: [{name: login, mountPath: /login}]
  volumes: [{name: login, secret: {secretName: login}}]
---
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {password: made-Up-77412}}
";
const SAVE: &str = "kubectl exec redis -- redis-cli SAVE";
const PING: &str = "Then Redis answers \"PING\" with \"PONG\"";
/// The user's home and temporary folder are beside the repository.
const VERIFY: &str =
    "OUTSIDE=$(dirname $PWD) HOME=$PWD/../home TMPDIR=$PWD/../tmp redis-conformance verify shop";
/// Lists all that the user has, with its content.
const FINGERPRINT: &str = "cd ..; find home backups repository -name .redis-conformance -prune \
                           -o -type f -exec md5sum {} + -o -print | sort";

fn commands(script: &str) -> String {
    format!("When the document's commands are run\n\"\"\"\n{script}\n\"\"\"\n")
}

fn shop(manifests: &str, steps: &str) -> Repository {
    let feature = format!(
        "Feature: F\n@SHOP-1\nRule: R\nScenario: S\nGiven Redis runs\nAnd clients have written keys\n{steps}\n"
    );
    let config = format!("systems: {{shop: {{features: shop.feature, manifests: {manifests}}}}}");
    let repository = Repository::of(&[
        (&format!("{manifests}/redis.yaml"), REDIS),
        ("shop.feature", &feature),
        ("redis-conformance.yaml", &config),
        (".gitignore", "backups\n.env\nnode_modules\n"),
        (".env", "ZONE=north\n"),
        ("backups/dump.rdb", "real"),
        ("../backups/dump.rdb", "real"),
        ("../home/backups/dump.rdb", "real"),
    ]);
    repository.shell("mkdir ../tmp; ln -s ../backups disk; ln -s $PWD/backups absolute").passes();
    repository.commit();
    repository
}

/// Runs the command, which must change no file of the user and leave no scratch folder.
#[track_caller]
fn run_harmlessly(repository: &Repository, command: &str) -> Finished {
    let before = repository.shell(FINGERPRINT).output;
    let answer = repository.shell(command).on_one_line();
    assert_eq!(repository.shell(FINGERPRINT).output, before, "{}", answer.output);
    assert_eq!(repository.shell("find ../tmp -name 'runbook-*'").output, "");
    answer
}

#[rstest]
#[case::beside_the_root("k8s", "true")]
#[case::deep_in_the_tree("deploy/prod/k8s/redis", "true")]
#[case::without_git("k8s", "rm -rf .git")]
fn a_runbook_starts_in_a_copy_of_the_root(#[case] manifests: &str, #[case] change: &str) {
    let steps = "When the runbook's \"backup\" procedure is run
        Then a new Redis that loads \"redis-backup.rdb\" has every acknowledged write";
    let runbook = format!(
        "```bash\n# runbook: backup\ntest \"$PWD\" = \"$REPOSITORY_ROOT\"\ntest -f {manifests}/redis.yaml
rm -rf backups && mkdir backups\n{SAVE}\nkubectl cp redis:/data/dump.rdb backups/dump.rdb
cp backups/dump.rdb \"$BACKUP\"\n```\n"
    );
    let repository = shop(manifests, steps);
    repository.write(&[(&format!("{manifests}/README.md"), &runbook)]);
    repository.shell(change).passes();
    run_harmlessly(&repository, VERIFY).passes();
}

#[test]
fn a_runbook_of_another_repository_starts_in_a_copy_of_that() {
    let repository = shop("k8s", &format!("When the runbook's \"tidy\" procedure is run\n{PING}"));
    let runbook = "```bash\n# runbook: tidy\nrm dump.rdb \"$REPOSITORY_ROOT/shop.feature\"\n```\n";
    repository.write(&[("../backups/k8s/README.md", runbook), ("../backups/k8s/r.yaml", REDIS)]);
    repository.shell("git init -q ../backups").passes();
    run_harmlessly(&repository, &format!("{VERIFY} --manifests ../backups/k8s")).passes();
}

#[rstest]
#[case::an_ignored_folder("backups")]
#[case::the_root("$REPOSITORY_ROOT/backups")]
#[case::the_home("~/backups")]
#[case::the_folder_above("../backups")]
#[case::a_link_that_leaves("disk")]
#[case::an_absolute_link("absolute")]
fn a_backup_passes_from_block_to_block_and_replaces_no_real_one(#[case] folder: &str) {
    let backup = format!(
        "mkdir -p {folder}\nrm -f {folder}/*.rdb\n{SAVE}\nkubectl cp redis:/data/dump.rdb {folder}/dump.rdb"
    );
    let steps = commands(&backup)
        + &commands(&format!("cp {folder}/dump.rdb last.rdb"))
        + "Then a new Redis that loads \"last.rdb\" has every acknowledged write";
    run_harmlessly(&shop("k8s", &steps), VERIFY).passes();
}

#[test]
fn the_blocks_of_a_scenario_have_their_own_tmp() {
    let real = tempfile::NamedTempFile::new_in("/tmp").expect("a file");
    std::fs::write(real.path(), "real").expect("written");
    let file = real.path().display();
    let steps =
        commands(&format!("grep real {file}\n{SAVE}\nkubectl cp redis:/data/dump.rdb {file}"))
            + &commands(&format!("grep REDIS {file}\nkubectl cp {file} redis:/data/copy.rdb"))
            + &format!("Then a new Redis that loads \"{file}\" has every acknowledged write");

    run_harmlessly(&shop("k8s", &steps), VERIFY).passes();
    assert_eq!(std::fs::read(real.path()).expect("it is there"), b"real");
}

#[rstest]
#[case::rm("rm $OUTSIDE/backups/dump.rdb")]
#[case::an_ignored_error("echo test >$OUTSIDE/repository/.env || true")]
#[case::an_error_on_standard_output("rm $OUTSIDE/home/backups/dump.rdb 2>&1")]
#[case::kubectl("kubectl cp redis:/login/password $OUTSIDE/backups/dump.rdb")]
#[case::kubectl_through_a_link("ln -s $OUTSIDE out; kubectl cp redis:/login out/backups")]
fn a_write_outside_the_copy_is_stopped_and_gives_no_verdict(#[case] script: &str) {
    run_harmlessly(&shop("k8s", &(commands(script) + PING)), VERIFY)
        .is(3, &["a runbook changes no file of this machine"]);
}

#[rstest]
#[case::a_log("exec 2>>backup.log; mkdir -p $OUTSIDE/backups/new", "/backups/new;")]
#[case::no_errors("true\ncp .env $OUTSIDE/backups/new 2>/dev/null", "/backups/new;")]
#[case::a_test("test -w $OUTSIDE/backups || exit 1", "/backups;")]
#[case::a_variable("to=$OUTSIDE/backups; tar czf $to/$(date +%F).tgz k8s 2>&-", ".tgz;")]
#[case::another_folder("cd $OUTSIDE/backups; touch new 2>/dev/null", "/backups/new;")]
#[case::a_script("bash save.sh $OUTSIDE/backups", "/backups/new;")]
#[case::a_file_beside_the_repository("cat ../backups/dump.rdb", "../backups/dump.rdb is outside")]
#[case::its_content("wc -c <../backups/dump.rdb", "../backups/dump.rdb is outside")]
#[case::a_file_in_the_home("cat ~/backups/dump.rdb", "/backups/dump.rdb is outside")]
fn a_failure_that_the_copy_explains_gives_no_verdict(#[case] script: &str, #[case] path: &str) {
    let repository = shop("k8s", &(commands(script) + PING));
    repository.write(&[("save.sh", "exec 2>/dev/null\nsave() { date >$1/new; }\nsave $1\n")]);
    run_harmlessly(&repository, VERIFY).is(3, &["could not be tested", path]);
}

#[rstest]
#[case::in_a_pod("kubectl exec redis -- sh -c 'touch /data/a; ls /data /absent'")]
#[case::usual_paths(
    "/usr/bin/env cp /etc/os-release /tmp/$$.txt >/dev/null; echo a >/dev/stderr; false"
)]
#[case::a_file_that_nobody_has("cat ../backups/absent.rdb")]
#[case::a_removed_file("rm -rf backups ../backups; cat backups/dump.rdb")]
#[case::before_a_write("false\ntouch $OUTSIDE/backups/new")]
fn any_other_failure_is_a_violation(#[case] script: &str) {
    run_harmlessly(&shop("k8s", &(commands(script) + PING)), VERIFY).is(1, &["is violated"]);
}

#[rstest]
#[case::a_new_file("kubectl cp redis:/login/password backups/daily/new.rdb", 0, "holds")]
#[case::a_redirection("test -s backups/dump.rdb; echo new >backups/dump.rdb", 0, "holds")]
#[case::a_removal("rm -rf backups/daily/*; rmdir backups/daily", 0, "holds")]
#[case::a_huge_file("echo new >>backups/huge.rdb", 3, ": backups/huge.rdb is too large to copy")]
#[case::many_files(
    "kubectl cp redis:/login/password backups/many/new",
    3,
    "backups/many is too large to copy"
)]
fn a_block_writes_among_large_backups(#[case] script: &str, #[case] exit: i32, #[case] text: &str) {
    let repository = shop("k8s", &(commands(script) + PING));
    let grow = "cd backups; mkdir daily many; truncate -s 40M dump.rdb daily/old.rdb
        truncate -s 257M huge.rdb; touch many/{1..2001}";
    repository.shell(grow).passes();
    run_harmlessly(&repository, VERIFY).is(exit, &[text]);
}

#[test]
fn a_read_only_folder_in_a_container_is_a_violation() {
    let steps = commands("kubectl exec redis -- touch /login/new") + PING;
    run_harmlessly(&shop("k8s", &steps), VERIFY).is(1, &["Read-only file system"]);
}

#[test]
fn large_folders_are_read_in_place_and_a_large_backup_is_replaced_in_the_copy() {
    let script = format!(
        "source .env; test $ZONE = north; git log -1; test -L node_modules/a; test -f node_modules/a/2500
        test $(stat -Lc %s backups/dump.rdb) -gt 90000000\n{SAVE}\nkubectl cp redis:/data/dump.rdb backups/dump.rdb"
    );
    let check = "Then a new Redis that loads \"backups/dump.rdb\" has every acknowledged write";
    let repository = shop("k8s", &(commands(&script) + check));
    let grow = "truncate -s 99M backups/dump.rdb; mkdir -p node_modules/a; cd node_modules/a; touch {1..2500}";
    repository.shell(grow).passes();
    run_harmlessly(&repository, VERIFY).passes();
}

#[test]
fn a_step_reads_the_file_that_a_block_has_written() {
    let steps = commands("echo 'zone: south' >report.yaml")
        + "Then the field \"/zone\" of the file \"report.yaml\" is \"south\"";
    run_harmlessly(&shop("k8s", &steps), VERIFY).passes();
}

#[test]
fn the_files_of_a_block_stay_out_of_the_evidence() {
    let script = "kubectl cp redis:/login/password password.txt\ngrep -q made-Up password.txt";
    let repository = shop("k8s", &(commands(script) + PING));
    run_harmlessly(&repository, VERIFY).passes();
    assert_eq!(repository.shell("grep -rl made-Up-77412 .redis-conformance").output, "");
}

#[test]
fn a_command_on_this_machine_works_in_the_checkout() {
    let step = "When the command \"touch made; kubectl get pods\" is run on this machine";
    let repository =
        shop("k8s", &format!("{}{step}\nThen the answer is a success", commands("true")));
    repository.shell(&format!("{VERIFY} && test -f made")).passes();
}

#[test]
fn a_container_binds_the_root_of_a_large_repository() {
    let backup = "docker compose exec redis redis-cli SAVE
        docker run --rm --volumes-from shop-redis-1 -v \"$PWD:/backup\" redis:7 cp /data/dump.rdb /backup";
    let check = "Then a new Redis that loads \"dump.rdb\" has every acknowledged write";
    let repository = shop("k8s", &(commands(backup) + check));
    let compose = "{name: shop, services: {redis: {image: 'redis:7', volumes: ['data:/data']}}, volumes: {data: {}}}";
    repository.write(&[("compose.yaml", compose)]);
    repository.shell("mkdir src; touch src/{1..5001}; git add src").passes();
    run_harmlessly(&repository, &format!("{VERIFY} --manifests compose.yaml")).passes();
}
