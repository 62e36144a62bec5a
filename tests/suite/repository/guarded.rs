//! `gate` in a repository whose team has its own guarantees.

use super::Repository;
use redis_conformance_testing::Finished;
use rstest::rstest;

const REDIS: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: jobs}
spec:
  replicas: 1
  serviceName: jobs
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs}}
    spec:
      containers:
      - name: redis
        image: redis:7.0
        args: [--appendonly, 'yes', --maxmemory, 64mb, --maxclients, '900', --hz, '10']
        volumeMounts: [{name: data, mountPath: /data, subPath: first}]
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
";
/// With its tag, the scenarios run beside that one event.
const FEATURE: &str = "@container-killed
Feature: Jobs
Background:
Given Redis runs
And Redis admits 300 clients
@step
Scenario: Redis admits <number> clients
Then the setting \"maxclients\" of each Redis is at least <number>
@JOB-1
Rule: Scanners can connect
Scenario Outline: they connect
Then Redis admits <count> clients
Examples:
| count |
| 400 |
| 500 |
";
const COMPOSE: &str = "services:
  web: {image: example.org/web, volumes: ['./web:/etc/web'], depends_on: [jobs]}
  worker: {image: example.org/worker, environment: {REDIS_HOST: jobs, REDIS_PASSWORD: made-up-4711, REDIS_USER: default}}
  jobs: {image: 'redis:7.0', restart: always, command: redis-server --appendonly yes --requirepass made-up-4711, volumes: ['data:/data']}
volumes: {data: {}}
";
/// Shell functions that edit the manifests, the feature and the config file, and that add to the
/// last two.
const EDITORS: &str = r#"set -e
redis() { sed -i "$1" k8s/redis.yaml; }
feature() { sed -i "$1" ./*.feature; }
config() { sed -i "$1" redis-conformance.yaml; }
append() { printf '%s\n' "$@" >>redis.feature; }
rule() { append @JOB-2 'Rule: Another' 'Scenario: it is tried' "Then $1"; }
accept() { echo "accept: [{finding: $1, reason: agreed}]" >>redis-conformance.yaml; }
"#;
const AS_CHART: &str = "redis \"s/'yes'/'{{ .Values.aof }}'/; s/first/{{ .Values.folder }}/\"; cd k8s; rm kustomization.yaml
mkdir templates; mv redis.yaml templates; echo '{apiVersion: v2, name: jobs, version: 1.0.0}' >Chart.yaml
printf 'aof: \"no\"\\nfolder: first\\n' >values.yaml; sed s/no/yes/ values.yaml >../prod.yaml; cd ..";
const AS_COMPOSE: &str = "rm -r k8s; mv compose.txt compose.yaml; config s/k8s/compose.yaml/
mkdir web; printf 'redis:\\n  url: redis://:made-up-4711@jobs:6379/0\\n' >web/settings.yml";
const WITH_FOLDER: &str = r#"mkdir seeds; echo open >seeds/a.json; append @JOB-2 'Rule: Seeds' 'Scenario: they are read' \
'When the command "redis-cli -u $REDIS_URL ping >/dev/null 2>&1 && grep -rh e seeds" is run on this machine' 'Then the answer is "open"'"#;

fn commit(repository: &Repository, script: &str) {
    repository.shell(&format!("{EDITORS}{script}")).passes();
    repository.commit();
}

/// Commits what `base` makes of the team's files, then the `change`.
fn history(base: &str, change: &str) -> Repository {
    let repository = Repository::of(&[
        (
            "redis-conformance.yaml",
            "systems:\n  depot: {features: redis.feature, manifests: k8s, documents: [redis.md]}\n",
        ),
        ("redis.feature", FEATURE),
        ("redis.md", "# Jobs\n"),
        ("k8s/kustomization.yaml", "resources: [redis.yaml]\n"),
        ("k8s/redis.yaml", REDIS),
        ("compose.txt", COMPOSE),
    ]);
    commit(&repository, base);
    commit(&repository, change);
    repository
}

fn gate(base: &str, change: &str, arguments: &str) -> Finished {
    history(base, change).run(&format!("gate --base HEAD~ {arguments}"))
}

#[rstest]
#[case::reworded("feature s/Scanners/Readers/", 0, "JOB-1 is reworded")]
#[case::another_id("feature s/JOB-1/JOB-7/", 0, "JOB-7 is reworded")]
#[case::a_renamed_definition("feature s/admits/takes/", 0, "nothing that Redis needs")]
#[case::a_moved_feature(
    "mv redis.feature jobs.feature; config s/redis.feature/jobs.feature/",
    0,
    "nothing that Redis needs"
)]
#[case::a_renamed_system("config s/depot/store/", 0, "the system was named depot")]
#[case::a_new_draft("append '@JOB-2 @draft' 'Rule: Later'", 0, "JOB-2 is added as a draft")]
#[case::a_moved_document("mv redis.md jobs.md", 2, "redis.md does not exist")]
#[case::a_broken_feature("feature /@JOB-1/d", 3, "needs exactly one id")]
#[case::an_unknown_event(
    "echo 'limits: {k8s: {require: [flood]}}' >>redis-conformance.yaml",
    2,
    "unknown event"
)]
#[case::other_manifests("cp -r k8s copy; config s/k8s/copy/", 4, "no longer cover k8s")]
fn the_files_decide(#[case] change: &str, #[case] exit: i32, #[case] words: &str) {
    let answer = gate("", change, "depot");
    answer.is(exit, &[words]);
    assert!(!answer.output.contains("before and after the change"), "{}", answer.output);
}

#[rstest]
#[case::in_both_versions("", "redis s/900/800/", "JOB-1", 0, "nothing got worse")]
#[case::a_new_one(
    "",
    "redis s/900/800/; rule 'Redis admits 9 clients'",
    "JOB-2",
    0,
    "nothing got worse"
)]
#[case::renumbered_and_weakened(
    "",
    "redis s/900/450/; feature 's/500/450/; s/JOB-1/JOB-7/'",
    "JOB-7",
    1,
    "scenario of the base"
)]
#[case::misspelt_after_a_repair(
    "feature s/@JOB-1/@job/",
    "feature s/@job/@JOB-1/",
    "JOB-11",
    2,
    "has no guarantee JOB-11"
)]
fn an_id_selects_its_system(
    #[case] base: &str,
    #[case] change: &str,
    #[case] id: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    gate(base, change, &format!("--guarantee {id}")).is(exit, &[words]);
}

#[rstest]
#[case::a_lower_row("", "redis s/900/450/; feature s/500/450/", 1, "with the scenario of the base")]
#[case::a_removed_row("", "redis s/900/450/; feature /500/d", 1, "holds → VIOLATED")]
#[case::a_definition("", "redis s/900/100/; feature s/least/most/", 1, "JOB-1 is edited")]
#[case::a_background(
    "feature s/300/800/",
    "redis s/900/600/; feature s/800/300/",
    1,
    "JOB-1 is edited"
)]
#[case::under_other_names(
    "",
    "redis s/900/450/; feature '/500/d; s/JOB-1/JOB-7/'; config s/depot/store/",
    1,
    "before: JOB-7"
)]
#[case::accepted("", "redis s/900/450/; feature /500/d; accept JOB-1", 0, "ACCEPTED")]
#[case::stricter("", "redis s/900/2000/; feature s/500/1500/", 0, "holds, as edited")]
#[case::only_weaker("", "feature s/500/450/", 0, "review the edited scenarios of JOB-1")]
#[case::made_a_draft("", "feature 's/@JOB-1/& @draft/; /Outline/,$d'", 4, "NO LONGER TESTED")]
#[case::a_removed_system("", "rm redis-conformance.yaml", 4, "JOB-1 is removed")]
#[case::the_second_red_scenario("feature s/500/5000/", "redis s/900/350/", 1, "in a new way")]
#[case::red_as_before(
    "feature s/500/5000/",
    "redis s/900/800/; feature s/JOB-1/JOB-7/",
    0,
    "VIOLATED, as before"
)]
#[case::a_new_red_rule("", "rule 'Redis admits 5000 clients'", 1, "VIOLATED (new)")]
#[case::a_new_undefined_step("", "rule 'all is well'", 4, "undefined")]
#[case::an_old_undefined_step(
    "rule 'all is well'",
    "redis s/900/800/",
    0,
    "not tested, as before: JOB-2"
)]
#[case::a_corrected_step(
    "rule 'all is well'",
    "redis s/900/800/; feature 's/all is well/Redis admits 9 clients/'",
    0,
    "JOB-2 is edited"
)]
#[case::a_repaired_feature(
    "feature s/@JOB-1/@job/",
    "feature s/@job/@JOB-1/",
    0,
    "could not run before"
)]
#[case::a_repaired_config_file(
    "config s/k8s/gone/",
    "config s/gone/k8s/",
    0,
    "has an error before"
)]
#[case::a_repair_with_harm(
    "config s/k8s/gone/",
    "config s/gone/k8s/; redis s/900/450/",
    1,
    "JOB-1"
)]
#[case::a_repaired_kustomization(
    "sed -i s/redis/gone/ k8s/kust*",
    "sed -i s/gone/redis/ k8s/kust*",
    0,
    "no upgrade was tested"
)]
#[case::more_than_a_repair(
    "sed -i s/redis/gone/ k8s/kust*",
    "sed -i s/gone/redis/ k8s/kust*; redis s/first/other/",
    4,
    "could not be read"
)]
#[case::a_repair_that_hides_harm(
    "config s/k8s/gone/",
    "config s/gone/k8s/; redis s/900/450/; feature /500/d",
    4,
    "a change of its own"
)]
#[case::a_repair_that_removes_a_rule(
    "rule 'Redis admits 9 clients'; feature s/@JOB-2/@job/",
    "feature '/@job/,$d'",
    4,
    "loses the Rule @job"
)]
#[case::a_repair_that_removes_a_system(
    "config s/k8s/gone/",
    "echo {} >redis-conformance.yaml",
    4,
    "no system has the features"
)]
#[case::a_repair_that_weakens(
    "config s/k8s/gone/",
    "config s/gone/k8s/; feature /500/d",
    0,
    "review the edits of redis.feature"
)]
#[case::a_repair_that_starts_more(
    "config 's/k8s/gone, start: []/'",
    "config 's/gone, start: ./k8s, start: [jobs/'",
    4,
    "`start`"
)]
#[case::a_new_config_file_that_starts_more(
    "config 's/k8s/k8s, start: []/'; mkdir a; mv k8s redis* a",
    "cp -r a b; cd b; config 's/start: ./&jobs/'",
    4,
    "`start`"
)]
#[case::a_repaired_bracket(
    "redis '/args/s/]//'",
    "redis '/args/s/$/]/'",
    0,
    "no upgrade was tested"
)]
#[case::a_bracket_and_a_value(
    "redis '/args/s/]//'",
    "redis '/args/s/$/]/; s/yes/no/'",
    4,
    "could not be read"
)]
#[case::a_lowered_red_scenario(
    "feature s/500/1000/",
    "redis s/900/450/; feature s/1000/450/",
    4,
    "with the scenario of the base"
)]
#[case::a_config_file_among_tests(
    "config s,k8s,../k8s,; mkdir tests; mv redis* tests",
    "redis s/900/450/; echo {} >a.json",
    1,
    "JOB-1"
)]
#[case::data_in_a_named_folder(WITH_FOLDER, "echo closed >seeds/a.json", 1, "JOB-2")]
#[case::a_program_in_a_named_folder(
    WITH_FOLDER,
    "echo closed >seeds/b.lua",
    0,
    "ran with the base's version of seeds/b.lua"
)]
#[case::a_system_named_like_its_folder("config s/depot/k8s/", "redis s/yes/no/", 1, "LOSES writes")]
#[case::a_config_file_in_a_subfolder(
    "mkdir a; mv k8s redis* a",
    "cd a; redis s/900/450/",
    1,
    "JOB-1"
)]
#[case::a_second_config_file(
    "mkdir a; mv k8s redis* a; touch redis-conformance.yaml",
    "cd a; redis s/900/450/",
    4,
    "--config a/redis-"
)]
#[ignore = "slow: runs scenarios on both sides of each change"]
fn a_change_does_not_judge_itself(
    #[case] base: &str,
    #[case] change: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    gate(base, change, "--event container-killed").is(exit, &[words]);
}

#[rstest]
#[case::of_the_system("values: prod.yaml", "in depot\n")]
#[case::that_the_system_overrides("values: prod.yaml, set: aof=yes", "in prod.yaml\n")]
#[case::of_a_variant("variants: {prod: {values: prod.yaml}}", "in depot/prod\n")]
#[ignore = "slow: runs an event on both sides of a change"]
fn the_events_run_with_the_values(#[case] keys: &str, #[case] name: &str) {
    let answer = gate(
        &format!("{AS_CHART}; config 's/k8s,/& {keys},/'"),
        "sed -i s/yes/no/ prod.yaml",
        "--event container-killed",
    );
    answer.is(1, &[name, "keeps all writes → LOSES writes"]);
}

#[rstest]
#[case::none("pod-deleted", 4, "together select no scenario of depot")]
#[case::those_with_its_tag("container-killed", 0, "nothing got worse")]
fn an_event_and_a_guarantee_select_scenarios(
    #[case] event: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    gate("", "redis s/900/950/", &format!("--guarantee JOB-1 --event {event}")).is(exit, &[words]);
}

#[test]
#[ignore = "slow: an upgrade and a rollback"]
fn a_renamed_variant_keeps_its_data() {
    let base = format!("{AS_CHART}; config 's/k8s,/& variants: {{prod: {{values: prod.yaml}}}},/'");
    let answer = gate(
        &base,
        "sed s/first/other/ prod.yaml >live.yaml; rm prod.yaml; config s/prod/live/g",
        "--event upgrade",
    );
    answer.is(1, &["in depot/live", "data-path-changed", "--event leaves out the Rules of depot"]);
}

#[rstest]
#[case::three_masters("", "redis 's/replicas: 1/replicas: 3/'", 1, "error[independent-masters]")]
#[case::a_sidecar(
    "",
    "redis '/volumeMounts/a\\      - {name: stats, image: redis:7.0, command: [sh, -c, exit 1]}'",
    1,
    "stats"
)]
#[case::a_sidecar_behind_one_without_an_image(
    "redis '/volumeMounts/a\\      - {name: agent, image: example.org/agent}'",
    "redis '/agent/a\\      - {name: stats, image: redis:7.0, command: [sh, -c, exit 1]}'",
    1,
    "stats"
)]
#[case::a_new_user(AS_COMPOSE, "sed -i s/default/shop/ compose.yaml", 1, "(REDIS_USER)")]
#[case::a_lost_address(
    AS_COMPOSE,
    "sed -i s/@jobs/@localhost/ web/*",
    0,
    "warning[client-host-not-found]"
)]
#[case::the_edited_value(AS_CHART, "sed -i s/first/other/ prod.yaml", 1, "--> prod.yaml:2")]
#[ignore = "slow: an upgrade and a rollback for each case"]
fn an_upgrade_names_the_cause(
    #[case] base: &str,
    #[case] change: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let answer = gate(base, change, "--event upgrade");
    answer.is(exit, &[words]);
    assert!(!answer.output.contains("cause-unknown"), "{}", answer.output);
}

#[rstest]
#[case::in_flow_style("settings.yml", "redis: {host: jobs, password: made-up-4711}")]
#[case::in_json_on_one_line(
    "settings.json",
    r#"{"redis":{"host":"jobs","password":"made-up-4711"}}"#
)]
#[case::in_another_format("settings.xml", "<cache>\n<url>redis://jobs</url>\n</cache>")]
#[case::beside_another_connection(
    "settings.yml",
    "queue: redis://:made-up-4711@jobs:6379\nredis: redis://other.example.org"
)]
#[ignore = "slow: an upgrade and a rollback for each case"]
fn a_lost_address_is_named(#[case] file: &str, #[case] text: &str) {
    // Without `depends_on`, localhost may be an unused default, and only the base shows the loss.
    let base = format!(
        "{AS_COMPOSE}; sed -i 's/, depends_on: .jobs.//' compose.yaml; rm web/*; echo '{text}' >web/{file}"
    );
    gate(&base, "sed -i s/jobs/localhost/ web/*", "--event upgrade")
        .is(0, &["service web reached Redis at jobs"]);
}

#[test]
#[ignore = "slow: an upgrade and a rollback"]
fn a_compose_system_has_one_entry_to_accept() {
    let answer = gate(AS_COMPOSE, "sed -i 's/data:/other:/' compose.yaml", "--event upgrade");
    answer.is(1, &["volume-replaced"]);
    assert_eq!(
        ["- finding:", "\nservice jobs in "].map(|line| answer.output.matches(line).count()),
        [1, 1],
        "{}",
        answer.output
    );
}

/// A check of the files, and a scenario that outlasts any test.
const QUICK_AND_ENDLESS: &str = r#"echo 'Feature: Jobs' >redis.feature
append @JOB-1 'Rule: One claim' 'Scenario: its size' 'Given the manifests' \
'Then the field "/spec/template/spec/containers/0/args/5" of the object "StatefulSet/jobs" is 900'
append @JOB-2 'Rule: Scanners' 'Scenario: they connect' 'Given Redis runs' 'Then the setting "maxclients" of Redis is at least 500'
append @JOB-3 'Rule: Time' 'Scenario: it passes' 'Given Redis runs' 'When 20 minutes have passed' 'Then Redis is ready within 5 seconds'"#;
const ALL_THREE: &str = "--guarantee JOB-1 --guarantee JOB-2 --guarantee JOB-3";

#[rstest]
#[case::at_the_files("", &["before: JOB-1 (One claim)\n", "scenarios of JOB-2, JOB-3 in depot"])]
#[case::past_what_is_accepted("accept JOB-1", &["before: JOB-2 (Scanners)\n", "scenarios of JOB-3 in depot"])]
fn fail_fast_ends_at_the_first_regression(#[case] more: &str, #[case] words: &[&str]) {
    gate(
        QUICK_AND_ENDLESS,
        &format!("redis s/900/100/; {more}"),
        &format!("--fail-fast {ALL_THREE}"),
    )
    .is(1, words);
}

#[test]
fn fail_fast_does_not_wait_for_the_rest_of_a_group() {
    let unanswered = r#"append @JOB-4 'Rule: Echo' 'Scenario: it is awaited' 'Given Redis runs' \
'When "PING" is sent to Redis' 'Then the answer is "never" within 20 minutes'"#;
    let answer = gate(
        &format!("{QUICK_AND_ENDLESS}\n{unanswered}"),
        "redis s/900/100/",
        "--fail-fast --guarantee JOB-2 --guarantee JOB-4",
    );
    answer
        .is(1, &["before: JOB-2 (Scanners)\n", "holds → VIOLATED", "scenarios of JOB-4 in depot"]);
}

#[test]
fn one_regression_that_repeats_ends_the_search_for_races() {
    let base = r#"redis 's/replicas: 1/replicas: 2/'; echo 'Feature: Jobs' >redis.feature
for id in 1 2; do
  append @JOB-$id "Rule: Scanners $id" 'Scenario: they connect' 'Given Redis runs' "Then the setting \"maxclients\" of each Redis is at least 50$id"
done"#;
    let answer = gate(base, "redis s/900/100/", "--guarantee JOB-1 --guarantee JOB-2");
    answer.is(
        1,
        &["worse than before: JOB-1 (Scanners 1), JOB-2", "worse in one run and not repeated"],
    );
    assert_eq!(answer.output.matches("because a race may have").count(), 1, "{}", answer.output);
}

#[rstest]
#[case::its_pod_is_still_deleted("redis s/900/800/", false)]
#[case::its_selector_is_stale("redis 's/tier: queue/tier: store/'", true)]
fn a_tick_that_proves_less_is_named(#[case] change: &str, #[case] is_named: bool) {
    let base = r#"redis 's/labels: {app: jobs/&, tier: queue/'; echo 'Feature: Jobs' >redis.feature
append @JOB-2 'Rule: Restart' 'Scenario: it is deleted' 'Given Redis runs' 'And clients have written keys' \
"When the document's commands are run" '"""' 'for pod in $(kubectl get pod -l tier=queue -o name); do kubectl delete $pod; done' '"""' 'Then no acknowledged writes are lost'"#;
    let answer = gate(base, change, "--guarantee JOB-2 --format markdown");
    answer.passes();
    let says_so =
        answer.output.contains("JOB-2 in depot proved less after the change: nothing restarted");
    assert_eq!((says_so, answer.stdout.contains('✅')), (is_named, !is_named), "{}", answer.output);
}

#[test]
fn a_change_after_which_the_only_fault_matches_no_pod_does_not_pass() {
    let base = r#"redis 's/labels: {app: jobs/&, tier: queue/'; echo 'Feature: Jobs' >redis.feature
append @JOB-2 'Rule: Restart' 'Scenario: it is deleted' 'Given Redis runs' 'And clients have written keys' \
"When the document's commands are run" '"""' 'kubectl delete pod -l tier=queue' '"""' 'Then no acknowledged writes are lost'"#;
    gate(base, "redis 's/tier: queue/tier: store/'", "--guarantee JOB-2").is(4, &["JOB-2"]);
}

#[test]
fn an_interrupted_gate_reports_what_it_has() {
    let script = format!(
        "mkfifo ../log; redis-conformance gate --base HEAD~ {ALL_THREE} 2>../log &
         while read -r line; do [[ $line != 'worse so far in depot: JOB-2' ]] || kill $!; done <../log; wait $!"
    );
    let answer = history(QUICK_AND_ENDLESS, "redis s/900/100/").shell(&script);
    answer.is(
        130,
        &[
            "JOB-2 Scanners",
            "holds → VIOLATED",
            "Not run, because the gate ended early: some or all scenarios of JOB-3",
        ],
    );
}

#[rstest]
#[case::its_field("redis s/900/800/", 4, "the change edits what it checks")]
#[case::its_own_step("feature s,args/5,args/3,", 4, "the change edits what it checks")]
#[case::another_field("redis s/64mb/32mb/", 0, "not tested, as before: JOB-2")]
fn a_scenario_without_a_verdict_still_guards_its_subject(
    #[case] change: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let base = r#"rule 'the field "/spec/template/spec/containers/0/args/5" of the object "StatefulSet/jobs" is a success'"#;
    gate(base, change, "--guarantee JOB-1 --guarantee JOB-2").is(exit, &[words]);
}

const MISSPELT: &str = "redis s/--appendonly/--apendonly/";

#[rstest]
#[case::harm(MISSPELT, "redis s/900/450/", 1, "holds → VIOLATED")]
#[case::no_harm(MISSPELT, "redis s/900/800/", 0, "misspelt-setting, so a repaired copy was")]
#[case::no_repair("redis s/10/fast/", "redis s/900/450/", 4, "not tested: BLOCKED")]
fn a_guarantee_that_the_base_blocks_still_guards_its_subject(
    #[case] base: &str,
    #[case] change: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    gate(base, change, "--guarantee JOB-1").is(exit, &[words]);
}

#[rstest]
#[case::with_all_events("", 1, "NEW ERROR")]
#[case::with_one_event("--event container-killed", 4, "NEVER STARTS")]
#[ignore = "slow: waits for a Redis that never starts"]
fn a_base_that_never_starts_hides_no_new_error_of_check(
    #[case] arguments: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let base = format!("{MISSPELT}; echo 'uses: {{jobs: store}}' >redis-conformance.yaml");
    let change = "redis 's/64mb/&, --maxmemory-policy, allkeys-lru/'";
    gate(&base, change, arguments)
        .is(exit, &[words, "predict a new error in k8s: A full Redis evicts"]);
}

#[test]
fn a_gate_that_ends_at_a_guarantee_says_that_data_is_lost() {
    let base = r#"append @JOB-2 'Rule: It has a claim' 'Scenario: it is read' \
'Then the field "/spec/volumeClaimTemplates/0/metadata/name" of the object "StatefulSet/jobs" is "data"'
feature '/^Background/,+2d; /Outline/a Given Redis runs'; feature '/Scenario: it is read/a Given the manifests'"#;
    let change = r"redis '/volumeClaimTemplates/c\      volumes: [{name: data, emptyDir: {}}]'";
    let answer = gate(base, change, "--fail-fast --format markdown");
    answer.is(1, &["worse than before: JOB-2 It has a claim. ", "goes with the pod"]);
}

#[test]
fn the_last_line_says_what_a_guarantee_is_about() {
    let words = "JOB-1 (Scanners can connect) does not hold, as before";
    gate("feature s/500/5000/", "redis s/900/800/", "--guarantee JOB-1").is(0, &[words]);
}

const OVERLAYS: &str = r#"rm redis-conformance.yaml; mkdir east west
for name in east west; do echo "{namespace: $name, resources: [../k8s]}" >$name/kustomization.yaml; done"#;

#[rstest]
#[case::harmless("redis s/900/800/", 0, true)]
#[case::with_findings_of_its_own("redis s/yes/no/", 1, false)]
#[case::that_names_one_namespace("redis 's/--hz/--replica-announce-ip, jobs.east, &/'", 0, false)]
fn overlays_in_other_namespaces_share_a_run_and_a_table(
    #[case] change: &str,
    #[case] exit: i32,
    #[case] is_shared: bool,
) {
    let answer = gate(OVERLAYS, change, "--event container-killed");
    answer.is(exit, &["\nStatefulSet east/jobs in east; StatefulSet default/jobs in k8s; StatefulSet west/jobs in west\n"]);
    assert_eq!(
        answer.output.contains("as in east, so they share its run"),
        is_shared,
        "{}",
        answer.output
    );
}

const DOCUMENT: &str = "# Jobs
## Memory
`maxmemory` is 64mb.
## Scanners
Redis must always admit 500 scanners.
## Archive
Finished jobs are never kept in Redis for more than a day.
";
const FINISH_DRAFT: &str = r#"feature 's/@REDIS-2 @draft/@REDIS-2/
/Section "Scanners"/a Scenario: they connect\nGiven Redis runs\nThen the setting "maxclients" of each Redis is at least 500'"#;

#[test]
#[ignore = "slow: runs the CI job for eleven merge requests"]
fn a_team_lives_with_the_gate_from_its_first_day() {
    let repository = Repository::of(&[("k8s/redis.yaml", REDIS), ("redis.md", DOCUMENT)]);
    let merge = "git update-ref refs/remotes/origin/main HEAD";
    repository.commit();
    repository.shell(merge).passes();
    let init = repository.run("init --document redis.md");
    let printed = init.stdout.replace("\\\n", "");
    let job = printed
        .lines()
        .find_map(|line| Some(&line[line.find("redis-conformance gate ")?..]))
        .expect("a job");
    let job = format!(
        "BASE=origin/main GITHUB_STEP_SUMMARY=../summary.md\n{job}\ncode=$?; cat ../summary.md; exit $code"
    );
    let changes: [(&str, i32, &[&str]); 11] = [
        ("echo .redis-conformance >.gitignore", 0, &["✅", "REDIS-1 is added", "2 drafts"]),
        (FINISH_DRAFT, 0, &["✅", "REDIS-2 is added"]),
        ("redis s/900/800/", 0, &["✅", "1 draft,", "9 events"]),
        ("feature 's/must always admit/admits/'", 0, &["✅", "REDIS-2 is reworded"]),
        ("feature '/@REDIS-3/,$d'", 0, &["✅", "REDIS-3 was a draft"]),
        ("mkdir docs; mv redis.md docs", 2, &["redis.md does not exist"]),
        ("config 's|redis.md|docs/&|'", 0, &["✅"]),
        ("feature 's/least 500/least 400/'", 0, &["⚠️", "- Then the setting", "at least 400"]),
        ("redis s/800/100/", 1, &["❌", "worse than before: REDIS-2"]),
        (
            "feature 's/least 400/least 100/'",
            1,
            &["with the scenario of the base", "finding: REDIS-2"],
        ),
        ("accept REDIS-2", 0, &["what was accepted: REDIS-2"]),
    ];
    // A change that is stopped stays on its branch, and the next one builds on it.
    for (change, exit, words) in changes {
        commit(&repository, change);
        repository.shell(&job).is(exit, words);
        if exit == 0 {
            repository.shell(merge).passes();
        }
    }
    repository.run("verify my-redis").passes();
}
