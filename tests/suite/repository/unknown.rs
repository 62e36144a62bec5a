//! What cannot be fetched or built here is not tested, and is no error of the user's.

use super::Repository;
use rstest::rstest;
use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    sync::mpsc::{self, Receiver},
};

const REDIS: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: redis}\nspec: {containers: [{name: redis, image: 'redis:7'}]}\n";
const RELEASE: &str = "apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: redis-NUMBER}
spec: {source: {repoURL: 'ADDRESS', chart: redis-NUMBER, targetRevision: 1.0.0}}
";
const NOT_FOUND: &str = "HTTP/1.1 404 Not Found\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";

/// A host on loopback that gives this answer to every request, and one message for each.
fn serve(answer: &'static str) -> (String, Receiver<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let (host, (asked, requests)) =
        (listener.local_addr().expect("an address").to_string(), mpsc::channel());
    std::thread::spawn(move || {
        for mut connection in listener.incoming().flatten() {
            BufReader::new(&connection)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty())
                .for_each(drop);
            asked.send(()).expect("the test runs");
            connection.write_all(answer.as_bytes()).expect("sent");
        }
    });
    (host, requests)
}

/// Checks a repository with so many copies of a file, none of which can be tested, and counts the
/// requests.
fn requests(
    answer: &'static str,
    (name, text): (&str, &str),
    copies: usize,
    reason: &str,
) -> usize {
    let ((host, requests), repository) = (serve(answer), Repository::of(&[]));
    repository.write(&[(
        "../helm/repositories.yaml",
        &format!("repositories: [{{name: known, url: 'http://{host}/known'}}]"),
    )]);
    for number in 0..copies {
        repository.write(&[(
            &format!("apps/{number}/{name}"),
            &text.replace("HOST", &host).replace("NUMBER", &number.to_string()),
        )]);
    }
    let answer = repository.shell("HELM_CONFIG_HOME=$PWD/../helm redis-conformance check");
    answer.is(4, &[reason, "0 errors"]);
    (0..copies).for_each(|number| answer.is(4, &[&format!("apps/{number}/{name}")]));
    requests.try_iter().count()
}

#[rstest]
#[case::helm_repositories("a.yaml", &RELEASE.replace("ADDRESS", "http://HOST/NUMBER"))]
#[case::a_repository_that_helm_knows("a.yaml", &RELEASE.replace("ADDRESS", "http://HOST/known"))]
#[case::an_oci_registry("a.yaml", &RELEASE.replace("ADDRESS", "HOST/charts"))]
#[case::a_remote_base("kustomization.yaml", "resources: ['http://HOST/redis-NUMBER.yaml']")]
fn a_host_that_is_out_of_reach_is_asked_once(#[case] name: &str, #[case] text: &str) {
    assert_eq!(requests("", (name, text), 3, "is out of reach"), 1);
}

#[test]
fn a_host_that_lacks_one_chart_is_asked_for_the_others() {
    assert_eq!(
        requests(
            NOT_FOUND,
            ("a.yaml", &RELEASE.replace("ADDRESS", "http://HOST/NUMBER")),
            3,
            "404 Not Found"
        ),
        3
    );
}

#[rstest]
#[case::an_ignored_file("patches: [{path: local.yaml}]", "git ignores that file")]
#[case::a_file_above(
    "configMapGenerator: [{name: conf, files: [../redis.conf]}]",
    "your own options"
)]
#[case::a_plugin("generators: [plugin.yaml]", "your own options")]
fn a_kustomization_that_may_build_elsewhere_is_no_error(#[case] field: &str, #[case] remedy: &str) {
    let repository = Repository::of(&[
        (".gitignore", "local.yaml\n"),
        ("redis.conf", "save 60 1\n"),
        ("k/redis.yaml", REDIS),
        ("k/plugin.yaml", "apiVersion: shop.example/v1\nkind: Decrypt\nmetadata: {name: a}\n"),
        ("k/kustomization.yaml", &format!("resources: [redis.yaml]\n{field}\n")),
    ]);
    repository.run("check").is(4, &[remedy, "0 errors"]);
    repository.run("check k").is(3, &[remedy]);
}

#[test]
fn a_missing_file_that_git_would_keep_is_an_error() {
    let kustomization =
        "resources: [redis.yaml]\nsecretGenerator: [{name: login, envs: [plugin.env]}]\n";
    Repository::of(&[("k/redis.yaml", REDIS), ("k/kustomization.yaml", kustomization)])
        .run("check")
        .is(1, &["plugin.env"]);
}

#[rstest]
fn a_template_is_no_error(#[values("status: {{ status }}", "{% endif %}")] line: &str) {
    let repository = Repository::of(&[("redis.yaml", &format!("{REDIS}{line}\n"))]);
    repository.run("check").is(4, &["this is a template", "0 errors"]);
    repository.run("check redis.yaml").is(3, &["this is a template"]);
}

const CLIENT: &str =
    "services:\n  web: {build: ., environment: ['REDIS_URL=redis://:sesame4711@HOST:6379']}\n";
const CLIENT_POD: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\n\
    spec: {containers: [{name: web, image: shop, env: [{name: REDIS_URL, value: 'redis://:sesame4711@HOST:6379'}]}]}\n";

#[rstest]
fn a_client_without_a_redis_is_named(
    #[values(("compose.yaml", CLIENT), ("web.yaml", CLIENT_POD))] file: (&str, &str),
) {
    let check =
        |host: &str| Repository::of(&[(file.0, &file.1.replace("HOST", host))]).run("check");
    let answer = check("kv");
    answer.is(
        4,
        &[
            "warning[client-host-not-found]",
            "cannot use kv:6379 (REDIS_URL)",
            "This assumes",
            "0 Redis",
        ],
    );
    assert!(!answer.output.contains("sesame"), "{}", answer.output);
    assert_eq!(check("kv.example.org").output.lines().count(), 1);
}

#[rstest]
fn the_redis_of_a_compose_project_serves_no_other_client(
    #[values(("a/compose.yaml", CLIENT), ("a/web.yaml", CLIENT_POD))] file: (&str, &str),
) {
    let other = "services:\n  kv: {image: 'redis:7'}\n";
    let repository =
        Repository::of(&[(file.0, &file.1.replace("HOST", "kv")), ("b/compose.yaml", other)]);
    repository
        .run("check")
        .is(0, &["warning[client-host-not-found]", "cannot use kv:6379", "1 Redis"]);
}

#[test]
fn a_compose_file_may_use_the_redis_of_its_folder() {
    let main = "services:\n  kv: {image: 'redis:7'}\n";
    Repository::of(&[
        ("compose.tools.yaml", &CLIENT.replace("HOST", "kv")),
        ("compose.yaml", main),
    ])
    .run("check")
    .is(0, &["0 errors, 0 warnings;"]);
}
