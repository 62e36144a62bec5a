//! A scenario whose steps pass gets no plain tick if the whole run does not support one.

use super::Repository;
use rstest::rstest;

const SINGLE: &str =
    include_str!("../../../fixtures/repositories/restore-passes-with-nothing-lost/redis.yaml");
const REPLICATED: &str =
    include_str!("../../../fixtures/repositories/service-refuses-most-writes/redis.yaml");

/// A system with one guarantee of one scenario.
fn system(manifests: &str, steps: &str) -> Repository {
    let feature =
        format!("Feature: Ticks\n@OWN-1\nRule: It holds\nScenario: it is tried\n{steps}\n");
    let config = "systems: {own: {features: own.feature, manifests: redis.yaml}}\n";
    Repository::of(&[
        ("redis.yaml", manifests),
        ("own.feature", &feature),
        ("redis-conformance.yaml", config),
    ])
}

#[rstest]
#[case::no_fault(
    "Then Redis is ready within the time that its probes and grace period allow",
    4,
    "nothing happened to Redis"
)]
#[case::a_fault("When Redis is killed\nThen no acknowledged writes are lost", 0, "✓ OWN-1")]
#[case::nothing_to_count(
    "Then no two Redis run on the same node",
    4,
    "there was no second Redis pod"
)]
#[case::data_never_gone(
    "When Redis is killed\nThen the restore brings back every acknowledged write",
    4,
    "the data was never gone"
)]
fn a_check_without_its_premise_is_not_tested(
    #[case] steps: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    system(SINGLE, &format!("Given Redis runs\nAnd clients have written keys\n{steps}"))
        .run("verify own")
        .is(exit, &[words]);
}

/// A Compose Redis with these options, under this entry of `uses`.
fn compose_system(image: &str, options: &str, uses: &str, steps: &str) -> Repository {
    let compose = format!(
        "volumes: {{data: {{}}}}\nservices:\n  redis: {{image: '{image}', restart: always, volumes: ['data:/data'], command: 'redis-server {options}'}}\n"
    );
    let repository = system(&compose, &format!("Given Redis runs\n{steps}"));
    let config = format!(
        "systems: {{own: {{features: own.feature, manifests: redis.yaml}}}}\nuses: {{{uses}}}\n"
    );
    repository.write(&[("redis-conformance.yaml", &config)]);
    repository
}

const SYNCED: &str = "--appendonly yes --appendfsync always";
const EVICTING: &str =
    "--appendonly yes --appendfsync always --maxmemory 8mb --maxmemory-policy allkeys-lru";

#[rstest]
#[case::nothing_is_promised("", "", "container-killed", 4, "so the step cannot fail")]
#[case::the_settings_promise_it(SYNCED, "", "container-killed", 0, "OWN-1")]
#[case::a_cache(SYNCED, "redis: cache", "container-killed", 4, "for a cache, write: Then Redis")]
#[case::a_store_that_loses("", "redis: store", "container-killed", 1, "✗ OWN-1")]
#[case::a_store_that_evicts(EVICTING, "redis: store", "memory-full", 1, "✗ OWN-1")]
#[case::a_need_at_another_event(EVICTING, "redis: store", "container-killed", 0, "OWN-1")]
fn data_is_promised_by_the_settings_or_the_use(
    #[case] options: &str,
    #[case] uses: &str,
    #[case] event: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let steps = format!(
        "And clients have written keys\nWhen \"{event}\" happens to it\nThen what was acknowledged is kept as far as the manifests promise"
    );
    compose_system("redis:7.0", options, uses, &steps)
        .run("verify own --guarantee OWN-1")
        .on_one_line()
        .is(exit, &[words]);
}

#[rstest]
#[case::built_in_steps(
    "And clients have written keys\nWhen Redis is killed\nThen no acknowledged writes are lost",
    0
)]
#[case::a_written_setting("Then the setting \"appendonly\" of each master is \"yes\"", 0)]
#[case::a_default("Then the setting \"repl-diskless-sync\" of each master is \"yes\"", 4)]
#[case::a_file(
    "When the document's commands are run\n\"\"\"\ndocker compose exec -T redis ls /data/appendonlydir\n\"\"\"\nThen Redis is ready within 60 seconds",
    4
)]
#[case::a_block_that_never_meets_redis(
    "When the document's commands are run\n\"\"\"\necho done\n\"\"\"\nThen Redis is ready within 60 seconds",
    0
)]
#[case::a_check_of_own_code_that_fails(
    "When the command \"redis-cli -u $REDIS_URL EXPIRE a 100 GT\" is run on this machine\nThen the answer contains \"wrong number of arguments\"",
    4
)]
fn a_later_major_version_tests_none_of_the_teams_commands(#[case] steps: &str, #[case] exit: i32) {
    let answer = compose_system("redis:6.2", SYNCED, "", steps)
        .run("verify own --guarantee OWN-1")
        .on_one_line();
    answer.is(exit, &[]);
    assert_eq!(answer.output.contains("a later major version"), exit == 4, "{}", answer.output);
}

#[test]
fn a_finding_of_the_observation_is_linked_from_the_line_of_the_guarantee() {
    let answer = system(REPLICATED, "Given Redis runs\nThen Redis answers \"PING\" with \"PONG\"")
        .run("verify own --guarantee OWN-1");
    answer.is(0, &["⚠ OWN-1", "warning [1]", "READONLY"]);
}

#[rstest]
#[case::stays_away("Then Redis recovers within 5 seconds", 1)]
#[case::until_it_is_healed(
    "When the fault is healed\nThen Redis recovers within 60 seconds\nAnd no acknowledged writes are lost",
    0
)]
fn a_stopped_redis(#[case] steps: &str, #[case] exit: i32) {
    let steps =
        format!("Given Redis runs\nAnd clients have written keys\nWhen Redis is stopped\n{steps}");
    system(SINGLE, &steps)
        .run("verify own")
        .is(exit, &[if exit == 0 { "✓ OWN-1" } else { "✗ OWN-1" }]);
}

#[test]
fn a_procedure_that_applies_the_unrepaired_files_is_blocked_by_their_fault() {
    let steps = r#"Given Redis runs
When the document's procedure is run
"""
kubectl apply -f "$REPOSITORY_ROOT/redis.yaml"
kubectl rollout status -n $NAMESPACE $WORKLOAD
kubectl wait --for=delete -n $NAMESPACE $WORKLOAD --timeout=120s
"""
Then Redis answers "PING" with "PONG""#;
    let answer = system(&SINGLE.replace("--appendfsync", "--appendfsyn"), steps)
        .run("verify own --guarantee OWN-1");
    answer.is(1, &["error[misspelt-setting]", "blocked by [1]: OWN-1"]);
    assert!(!answer.output.contains("[2] "), "{}", answer.output);
}

#[test]
fn a_failed_start_is_an_error_and_the_run_goes_on_with_a_repaired_copy() {
    let repository = system(
        &SINGLE.replace("--appendfsync", "--appendfsyn"),
        "Given Redis runs\nThen Redis answers \"PING\" with \"PONG\"",
    );
    repository.commit();
    let answer = repository.run("verify own");
    answer.is(1, &["error[misspelt-setting]", "OWN-1  It holds", "on a repaired copy"]);
    assert!(
        answer.output[answer.stdout.len()..].starts_with("predicted: redis.yaml:"),
        "{}",
        answer.output
    );
    repository.shell("git diff --quiet").passes();
}
