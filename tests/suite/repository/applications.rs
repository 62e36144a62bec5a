//! What is said about the applications of a Compose project.

use super::Repository;
use rstest::rstest;
use serde_json::Value;
use std::collections::BTreeSet;

const URL: &str = "environment: [REDIS_URL=redis://redis]";
const WRONG_HOST: &str = "redis:\n  host: staging\n";

/// The service `web` with these fields beside a Redis. `redis` is its name, followed by its
/// arguments.
fn project(web: &str, redis: &str, files: &[(&str, &str)]) -> Repository {
    let (name, arguments) = redis.split_once(' ').unwrap_or((redis, ""));
    let image = if web.contains("build:") { "" } else { "image: example.org/web, " };
    let compose = format!(
        "services:\n  web: {{{image}{web}}}\n  {name}: {{image: 'redis:7', restart: always, command: redis-server {arguments}, \
         volumes: ['data:/data']}}\nvolumes: {{data: {{}}}}\nnetworks: {{proxy: {{external: true}}}}\n"
    );
    Repository::of(&[&[("compose.yaml", compose.as_str())], files].concat())
}

fn findings(report: &Value) -> impl Iterator<Item = &Value> {
    report["findings"].as_array().expect("findings").iter()
}

fn summary(repository: &Repository, command: &str) -> String {
    let report = repository.run(&format!("{command} --format json")).json();
    findings(&report)
        .map(|finding| format!("{} {}", finding["severity"], finding["id"]).replace('"', ""))
        .collect::<Vec<_>>()
        .join(", ")
}

#[rstest]
#[case::source_tree("build: ., volumes: ['.:/app'], ports: ['8000:6379'], image: web", "redis", &[], "")]
#[case::other_environment("volumes: ['./site:/app']", "redis", &[("site/app.staging.yaml", WRONG_HOST)], "")]
#[case::mounted_file("volumes: ['./site:/app']", "redis", &[("site/app.yaml", WRONG_HOST)], "warning client-host-not-found")]
#[case::named_file("volumes: ['./site:/app'], command: -c /app/app.yaml", "redis", &[("site/app.yaml", WRONG_HOST)], "error client-host-not-found")]
#[case::built("build: ., environment: [REDIS_HOST=cache]", "kv", &[], "error client-host-not-found")]
#[case::dash("environment: [REDIS_URL=redis://shop-redis]", "shop_redis", &[], "error client-host-not-found")]
#[case::extra_host("environment: [REDIS_HOST=outer], extra_hosts: ['outer:192.0.2.7']", "redis", &[], "")]
#[case::shared_network("environment: [REDIS_HOST=outer], networks: [default, proxy]", "redis", &[], "")]
#[case::misspelt_on_shared_network("environment: [REDIS_HOST=reddis], networks: [default, proxy]", "redis", &[], "warning client-host-not-found")]
#[case::project_of_any_name("environment: [REDIS_HOST=shop-redis-1]", "redis", &[], "")]
#[case::unpublished("environment: [REDIS_HOST=localhost], network_mode: host", "redis", &[], "warning client-wrong-port")]
#[case::port_by_another_name("environment: [REDIS_HOST=redis, KV_PORT=6380]", "redis --port 6380", &[], "")]
#[case::password_in_code(&format!("build: ., {URL}"), "redis --requirepass example", &[], "warning client-cannot-log-in")]
#[case::another_secret("environment: [REDIS_URL=redis://redis, SECRET=made-up]", "redis --requirepass example", &[], "error client-cannot-log-in")]
#[case::the_same_secret("environment: [REDIS_URL=redis://redis, SECRET=example]", "redis --requirepass example", &[], "")]
#[case::a_secret_file("environment: [REDIS_URL=redis://redis, SECRET=/run/secrets/redis]", "redis --requirepass example", &[], "")]
#[case::a_secret_beside_an_unset_password("environment: [REDIS_URL=redis://redis, SECRET=made-up]", "redis --requirepass $ABSENT", &[], "")]
#[case::the_password_of_some_user("environment: [REDIS_URL=redis://redis, PASSWORD=made-up]", "redis --requirepass example", &[], "")]
#[case::an_unset_secret("environment: [REDIS_URL=redis://redis, 'SECRET=${ABSENT}']", "redis --requirepass example", &[], "")]
#[case::unset_password("environment: ['REDIS_URL=redis://:${ABSENT}@redis']", "redis --requirepass example", &[], "")]
#[case::unset_host("environment: {REDIS_HOST: 'redis-${ABSENT}', REDIS_URL: 'redis://${ABSENT}:6379'}", "redis", &[], "")]
#[case::shared_loopback("environment: [REDIS_HOST=localhost], network_mode: 'service:redis'", "redis --bind 127.0.0.1", &[], "")]
fn the_weakest_fact_decides(
    #[case] web: &str,
    #[case] redis: &str,
    #[case] files: &[(&str, &str)],
    #[case] expected: &str,
) {
    assert_eq!(summary(&project(web, redis, files), "check"), expected);
}

#[rstest]
#[case::digit("environment: [REDIS_HOST=2nd-redis]", "2nd-redis", "")]
#[case::no_port(
    "environment: [REDIS_HOST=redis]",
    "redis --port 6380",
    "warning client-wrong-port"
)]
#[case::bare_host(
    "environment: [REDIS_HOST=redis]",
    "redis --requirepass example",
    "warning client-cannot-log-in"
)]
#[case::url(URL, "redis --requirepass example", "error client-cannot-log-in")]
#[case::user(
    "environment: ['REDIS_URL=redis://ann:example@redis']",
    "redis --requirepass example",
    "warning client-cannot-log-in"
)]
#[case::needless_password(
    "environment: ['REDIS_URL=redis://:example@redis']",
    "redis",
    "warning client-cannot-log-in"
)]
#[case::switched_off(
    "environment: [REDIS_HOST=redis, USE_REDIS=false]",
    "redis",
    "warning client-switched-off"
)]
#[case::database(
    "environment: [REDIS_URL=redis://redis/16]",
    "redis",
    "error client-wrong-database"
)]
#[case::guess_and_fact(
    "environment: [REDIS_HOST=redis, REDIS_DB=16]",
    "redis --requirepass example",
    "error client-wrong-database"
)]
#[ignore = "slow: waits for a Redis that never answers"]
#[case::loopback(URL, "redis --bind 127.0.0.1", "error bound-to-loopback")]
fn check_and_verify_agree(#[case] web: &str, #[case] redis: &str, #[case] expected: &str) {
    let repository = project(web, &format!("{redis} --appendonly yes"), &[]);
    assert_eq!(
        ["check", "verify --event container-killed"].map(|command| summary(&repository, command)),
        [expected; 2]
    );
}

/// The service `tool` has these fields, shares an env file with a client, and has no network in
/// common with Redis.
#[rstest]
#[case::nothing_else("build: tools", "")]
#[case::a_database("image: 'postgres:16', depends_on: [redis]", "")]
#[case::the_same_image("image: example.org/web", "warning client-blocked")]
#[case::a_worker("build: tools, command: celery worker", "warning client-blocked")]
#[case::a_dependency("build: tools, depends_on: [redis]", "error client-blocked")]
#[case::a_line_of_its_own("build: tools, environment: [REDIS_HOST=redis]", "error client-blocked")]
fn a_shared_env_file_alone_makes_no_client(#[case] fields: &str, #[case] expected: &str) {
    let compose = format!(
        "services:\n  web: {{image: example.org/web, env_file: all.env}}\n  tool: {{{fields}, env_file: all.env, networks: [apart]}}\n  \
         redis: {{image: 'redis:7', restart: always, command: --appendonly yes, volumes: ['data:/data']}}\n\
         volumes: {{data: {{}}}}\nnetworks: {{apart: {{}}}}\n"
    );
    let repository =
        Repository::of(&[("compose.yaml", &compose), ("all.env", "REDIS_HOST=redis\n")]);
    assert_eq!(summary(&repository, "check"), expected);
}

#[test]
fn a_stand_in_does_not_make_another_secret_the_password() {
    let sample = [("app.env.example", "REDIS_HOST=redis\nS3_SECRET_KEY=\n")];
    let answer =
        project("env_file: app.env", "redis --requirepass $REDIS_PASSWORD", &sample).run("check");
    answer.is(
        0,
        &[
            "0 errors, 0 warnings",
            "its password was not tested: it may be in a Secret or env file that is missing",
        ],
    );
}

/// `in_docker_compose_hosts_resolve_as_their_clients_say` runs the same file.
#[test]
fn hosts_resolve_as_their_clients_say() {
    let compose = include_str!("../../../fixtures/hosts/compose.yaml");
    let report = Repository::of(&[("compose.yaml", compose)]).run("check --format json").json();
    let places = findings(&report)
        .flat_map(|finding| finding["also"].as_array().into_iter().flatten().chain([finding]));
    let subjects =
        places.filter_map(|place| place["subject"].as_str()?.strip_prefix("Deployment default/"));
    let blamed: BTreeSet<&str> = subjects
        .filter(|name| name.starts_with("fails-") || name.starts_with("reaches-"))
        .collect();
    let failing = compose
        .lines()
        .filter_map(|line| line.trim().split(':').next())
        .filter(|name| name.starts_with("fails-"));
    assert_eq!(blamed, failing.collect());
    assert!(
        ["unknown", "external"].iter().all(|field| report["deployments"][0][field].is_null()),
        "{report:#}"
    );
}

#[rstest]
fn a_report_has_names_as_they_are_written(
    #[values("check", "verify --event container-killed")] command: &str,
) {
    let answer =
        project("environment: [QUEUE_URL=redis://shop_redis]", "shop_redis", &[]).run(command);
    answer.is(0, &["[snapshot-only]", "snapshot\n    service shop_redis: "]);
    assert!(!answer.output.contains("shop-redis"), "{}", answer.output);
}

#[rstest]
#[case::broker("", "broker", &[], "queue")]
#[case::cache("", "page-cache-redis", &[], "cache")]
#[case::name_of_an_application("", "jobs-portal-redis", &[], "")]
#[case::client_outweighs_name("environment: [CELERY_BROKER_URL=redis://cache]", "cache", &[], "queue")]
#[case::settings_outweigh_name("", "cache --appendonly yes", &[], "store")]
#[case::warm_cache(URL, "redis --appendonly yes --maxmemory-policy allkeys-lru", &[], "cache")]
#[case::command("command: sh -c 'celery -A shop worker'", "redis", &[], "queue")]
#[case::other_broker("command: celery worker, environment: [BROKER=amqp://rabbit, CELERY_RESULT_BACKEND=redis://redis]", "redis", &[], "")]
#[case::other_redis("command: sidekiq, environment: [REDIS_URL=redis://kv.example.org]", "redis", &[], "")]
#[case::dependency(&format!("build: site, {URL}"), "redis", &[("site/Gemfile", "gem 'sidekiq'")], "queue")]
#[case::dependency_of_no_client("build: .", "redis", &[("Gemfile", "gem 'sidekiq'")], "")]
#[case::client_outweighs_dependency("build: ., environment: [CACHE_URL=redis://redis]", "redis", &[("Gemfile", "gem 'sidekiq'")], "cache")]
#[case::other_driver("command: php artisan horizon, environment: [REDIS_HOST=redis, QUEUE_CONNECTION=database]", "redis", &[], "")]
fn the_use_is_inferred(
    #[case] web: &str,
    #[case] redis: &str,
    #[case] files: &[(&str, &str)],
    #[case] expected: &str,
) {
    let report = project(web, redis, files).run("check --format json").json();
    let line = report["deployments"][0]["uses"][0].as_str().unwrap_or_default();
    assert_eq!(
        line.split(':').next().and_then(|start| start.rsplit(' ').next()),
        Some(expected),
        "{line}"
    );
}
