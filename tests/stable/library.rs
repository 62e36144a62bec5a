//! A program that uses the library: it names only items that the library offers.

use crate::shop;
use redis_conformance::{
    cli,
    manifest::{ManifestError, ManifestSet, Object, ObjectKey, Place},
};
use std::{path::Path, process::ExitCode};

#[test]
fn the_program_can_still_be_built_into_another() {
    // `src/main.rs` is such a program: it has this call and nothing else, and the other tests run it.
    let _main: fn() -> ExitCode = cli::main;
}

#[test]
fn a_test_program_still_has_its_entry_point() {
    // `tests/team.rs` pins the names and the results of its tests.
    let _main: fn(&[&str]) -> ExitCode = redis_conformance::cargo_test;
}

/// It only has to compile. `tests/team/own_code.rs` and `tests/suite/fixture.rs` pin what these items do.
#[expect(dead_code, reason = "the types are the test")]
async fn own_code_still_compiles() -> Result<ExitCode, redis_conformance::Error> {
    use redis_conformance::{
        Answer, Deployment, DeploymentBuilder, Error, Scenario, StepFn, Steps,
    };

    fn is_shared<T: Send + Sync + std::fmt::Debug>(value: T) -> T {
        value
    }
    fn is_step<P>(function: impl StepFn<u8, P>) -> impl StepFn<u8, P> {
        function
    }
    async fn plain(_: &mut Scenario<u8>) {}
    async fn full(
        scenario: &mut Scenario<u8>,
        _: String,
        _: i64,
        _: f64,
        _: u8,
        _: bool,
        _: char,
    ) -> Result<(), Error> {
        let _: (u8, &Option<String>, &Vec<Vec<String>>) =
            (scenario.state, &scenario.doc_string, &scenario.table);
        scenario.deployment.step("When Redis is killed").await
    }

    let builder: DeploymentBuilder = Deployment::builder("k8s")
        .args(["--with", "a"])
        .first_step("Given Redis runs")
        .program("a");
    let shop: Deployment = is_shared(
        tokio::spawn(builder.start()).await.expect("a task").or(Deployment::start("k8s").await)?,
    );
    let _: (std::net::SocketAddr, redis::Client, String) =
        (shop.address("a").await?, shop.redis().await?, shop.redis_url().await?);
    let (answer, _): (Answer, Vec<Answer>) =
        (is_shared(shop.answer().await?), shop.answers().await?);
    let _: (&str, Option<serde_json::Value>, Option<i32>, bool) =
        (answer.text(), answer.json(), answer.status(), answer.is_success());
    let _: bool =
        shop.step(String::new()).await.is_err_and(|error| is_shared(error).is_violation());
    let steps = Steps::new()
        .given("a", plain)
        .when("b", is_step(full))
        .then("c", async |_: &mut Scenario<u8>, _: u8| {});
    Ok(steps.timeout(std::time::Duration::MAX).cargo_test(&[]))
}

#[expect(dead_code, reason = "the types are the test")]
async fn a_cucumber_world_still_compiles<W: redis_conformance::DeploymentWorld>(
    world: &W,
) -> Option<cucumber::step::Collection<W>> {
    let _: &cucumber::gherkin::Scenario = world.scenario()?;
    let _: redis_conformance::redis::aio::MultiplexedConnection =
        world.deployment()?.connection().await.ok()?;
    Some(W::all_steps())
}

#[tokio::test]
async fn manifests_are_still_read_with_their_places() {
    let path = shop::files().join("manifests/shop.yaml");
    let set: ManifestSet = ManifestSet::load(&path).await.expect("manifests");
    let kinds: Vec<&str> = set.objects.iter().map(Object::kind).collect();
    assert_eq!(kinds, ["PersistentVolumeClaim", "Service", "Deployment"]);
    assert!(set.remarks.is_empty(), "{:?}", set.remarks);

    let redis = set.of_kind("Deployment").next().expect("a Deployment");
    assert_eq!(
        (redis.api_version(), redis.group(), redis.namespace(), redis.name()),
        ("apps/v1", "apps", "shop", "redis")
    );
    let (container, _) =
        redis.items_at("/spec/template/spec/containers").next().expect("a container");
    let image = format!("{container}/image");
    assert_eq!(redis.str_at(&image), Some("registry.example/shop/redis:7"));
    assert_eq!(redis.at("/spec/strategy"), redis.json.pointer("/spec/strategy"));
    let place: Place = redis.place_of(&image);
    assert_eq!((place.file.as_path(), place.line, place.column), (path.as_path(), 26, 11));
    assert_eq!(place.to_string(), format!("{}:26:11", path.display()));

    let key = ObjectKey { kind: "Service".into(), namespace: "shop".into(), name: "redis".into() };
    assert_eq!(set.get(&key).map(Object::key), Some(key));
}

#[tokio::test]
async fn what_is_wrong_with_manifests_is_still_an_error_with_its_place() {
    let wrong: ManifestError =
        ManifestSet::parse("kind: Service\n", "wrong.yaml").expect_err("it has no apiVersion");
    assert!(wrong.is_a_finding());
    assert_eq!(wrong.place().to_string(), "wrong.yaml:1:1");
    let missing =
        ManifestSet::load(Path::new("no/such/folder")).await.expect_err("it is not there");
    assert!(!missing.is_a_finding());
    assert_eq!(missing.place(), Place::of_file("no/such/folder"));
}

#[test]
fn a_template_is_not_yaml() {
    use redis_conformance::manifest::{ManifestError, ManifestSet};

    let template = "{{- if .Values.enabled }}\nkind: Pod\n{{- end }}\n";
    let error = ManifestSet::parse(template, "a.yaml").expect_err("a template");
    assert!(matches!(error, ManifestError::NotYaml { .. }) && error.is_template(), "{error:?}");
}
