//! Images that are taken from Docker, through its real client. Only a daemon that fails is a mock.

use super::{built::Built, docker, load, program, ready, workers};
use crate::{alone, hub::Hub, official};
use redis_conformance_testing::{Finish as _, Finished, registry::Registry};
use rstest::rstest;
use serde_json::json;
use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    os::unix::net::UnixListener,
    path::Path,
    process::Command,
    thread,
};

/// The program in `folder`, with its cache there.
fn within(folder: &Path, arguments: &[&str]) -> Command {
    let mut command = program(arguments);
    command
        .current_dir(folder)
        .env("XDG_CACHE_HOME", folder)
        .env_remove("REDIS_CONFORMANCE_WITHOUT_REGISTRY");
    command
}

fn write_pod(folder: &Path, image: &str) {
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "redis" }, "spec": {
        "containers": [{ "name": "redis", "image": image, "volumeMounts": [{ "name": "data", "mountPath": "/data" }] }],
        "volumes": [{ "name": "data", "emptyDir": {} }],
    }});
    fs::write(folder.join("pod.yaml"), pod.to_string()).expect("written");
}

/// A registry that has `redis:7-of-the-registry`, as the mirror of a folder with a pod of that
/// image.
fn mirror(folder: &Path) -> Registry {
    let (registry, (config, layer)) = (Registry::start(false), official::redis());
    registry.push("library/redis", "7-of-the-registry", &config, &[layer]);
    let config = json!({ "registries": { "mirrors": { "docker.io": format!("http://{}", registry.host) } } });
    fs::write(folder.join("redis-conformance.yaml"), config.to_string()).expect("written");
    write_pod(folder, "redis:7-of-the-registry");
    registry
}

const VERIFY: [&str; 4] = ["verify", "pod.yaml", "--event", "container-killed"];

#[rstest]
#[case::no_label("", true)]
#[case::own_label("LABEL team=shop", true)]
#[case::built_from_a_stand_in("LABEL redis-conformance.io/stands-for=redis:7", true)]
#[case::a_stand_in("LABEL redis-conformance.io/stands-for=127.0.0.1:1/shop/small:latest", false)]
fn in_docker_each_build_of_an_image_is_taken_once(#[case] label: &str, #[case] is_taken: bool) {
    let (_alone, cache, source) =
        (alone(), tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let images = cache.path().join("redis-conformance/images");
    for text in ["one", "two"] {
        fs::write(source.path().join("file"), text).expect("written");
        let image =
            Built::new("small", &format!("FROM scratch\nCOPY file /\n{label}\n"), source.path());
        let id = docker(&["image", "inspect", "--format", "{{.ID}}", &image.0]);
        let pull = || within(cache.path(), &["images", "pull", &image.0]).finish().on_one_line();
        let Finished { code, output, .. } = pull();
        assert_eq!(
            (code == Some(0), output.contains(&format!("{}@{}, from Docker", image.0, id.trim()))),
            (is_taken, is_taken),
            "{output}"
        );
        let trees = fs::read_dir(images.join("trees"))
            .expect("the cache")
            .map(|tree| tree.expect("a tree").path().join("root/file"));
        assert_eq!(
            trees
                .filter(|file| fs::read(file).is_ok_and(|content| content == text.as_bytes()))
                .count(),
            usize::from(is_taken)
        );
        // A second `docker save` would write to this folder.
        let changed = || {
            fs::metadata(images.join("blobs")).and_then(|blobs| blobs.modified()).expect("a time")
        };
        let before = changed();
        let again = pull();
        assert_eq!((again.code, again.output, changed()), (code, output, before));
    }
}

#[test]
fn in_docker_a_build_goes_before_the_cached_image_of_the_registry() {
    let (_alone, folder) = (alone(), tempfile::tempdir().expect("a folder"));
    let _registry = mirror(folder.path());
    within(folder.path(), &["images", "pull", "pod.yaml"]).finish().on_one_line().passes();
    let built = Built::redis(
        "redis",
        r#"CMD ["redis-server", "--appendonly", "yes", "--appendfsync", "always"]"#,
    );
    let tagged = Built("redis:7-of-the-registry".to_owned());
    docker(&["tag", &built.0, &tagged.0]);
    within(folder.path(), &VERIFY)
        .arg("-v")
        .finish()
        .on_one_line()
        .is(0, &["keeps all 300", ", from Docker"]);
}

#[rstest]
#[case::with_a_message(
    "500 Internal Server Error",
    r#"{"message":"the layer store is broken"}"#,
    "the layer store is broken"
)]
#[case::without_one("500 Internal Server Error", "", "Internal Server Error")]
#[case::nonsense("200 OK", "{}", "its description has no id")]
fn in_docker_an_error_of_the_daemon_is_reported_and_no_other_image_runs(
    #[case] status: &'static str,
    #[case] body: &'static str,
    #[case] expected: &str,
) {
    let (_alone, folder) = (alone(), tempfile::tempdir().expect("a folder"));
    let (registry, socket) = (mirror(folder.path()), folder.path().join("socket"));
    let listener = UnixListener::bind(&socket).expect("a socket");
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let request: String = BufReader::new(&stream)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty())
                .collect();
            let (status, body) =
                if request.contains("/_ping") { ("200 OK", "") } else { (status, body) };
            let headers =
                "Api-Version: 1.44\r\nContent-Type: application/json\r\nConnection: close";
            write!(
                stream,
                "HTTP/1.1 {status}\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            )
            .expect("the client listens");
        }
    });
    within(folder.path(), &VERIFY)
        .env("DOCKER_HOST", format!("unix://{}", socket.display()))
        .finish()
        .on_one_line()
        .is(4, &["Docker fails to give docker.io/library/redis:", expected]);
    assert_eq!(registry.requests(), Vec::<String>::new());
}

#[test]
fn in_docker_a_daemon_that_cannot_be_reached_is_named_beside_the_image_that_ran() {
    let (_alone, folder) = (alone(), tempfile::tempdir().expect("a folder"));
    let (_registry, host) =
        (mirror(folder.path()), format!("unix://{}/socket", folder.path().display()));
    within(folder.path(), &VERIFY)
        .env("DOCKER_HOST", &host)
        .finish()
        .on_one_line()
        .is(0, &["; Docker was skipped: ", &host]);
}

#[test]
#[ignore = "slow: runs in Docker"]
fn in_docker_an_image_that_was_built_here_decides_the_verdict() {
    let (_alone, folder) = (ready(), tempfile::tempdir().expect("a folder"));
    let base = Built("redis:7-conformance-test".to_owned());
    load(&base.0);
    for (appendonly, manifests, expected) in
        [("no", "pod.yaml", "LOSES all 300"), ("yes", "-", "keeps all 300")]
    {
        let command = format!(
            "CMD {:?}",
            ["redis-server", "--appendonly", appendonly, "--appendfsync", "always"]
        );
        let image = match manifests {
            "-" => Built::new(
                "redis",
                &format!("FROM {}\n{command}\n", base.0),
                tempfile::tempdir().expect("a folder").path(),
            ),
            _ => Built::redis("redis", &command),
        };
        write_pod(folder.path(), &image.0);
        let mut verify = within(
            folder.path(),
            &["verify", manifests, "--event", "container-killed", "--target", "docker"],
        );
        let Finished { code, output, .. } = verify
            .stdin(fs::File::open(folder.path().join("pod.yaml")).expect("a file"))
            .finish()
            .on_one_line();
        assert!(code == Some(0) && output.contains(expected), "not {expected}: {output}");
    }
}

#[rstest]
#[case::from_a_mirror(|_: &Hub, _: &str| "redis:7-of-the-registry".to_owned(), false)]
#[case::always(|_: &Hub, _: &str| "redis".to_owned(), false)]
#[case::by_digest(|_: &Hub, digest: &str| format!("redis@{digest}"), false)]
#[case::by_docker(|hub: &Hub, _: &str| format!("{}/library/redis:7-of-the-registry", hub.host), true)]
#[ignore = "slow: runs in Docker"]
fn in_docker_an_image_is_pulled_once_with_the_trust_of_this_machine(
    #[case] name: fn(&Hub, &str) -> String,
    #[case] is_by_docker: bool,
) {
    let (_alone, folder, hub) =
        (alone(), tempfile::tempdir().expect("a folder"), Hub::start(|_, _| false));
    let (config, layer) = official::redis();
    let digests = ["7-of-the-registry", "latest"]
        .map(|tag| hub.registry.push("library/redis", tag, &config, std::slice::from_ref(&layer)));
    let image = name(&hub, &digests[0]);
    let _pulled = is_by_docker.then(|| Built(image.clone()));
    hub.mirror_in(folder.path());
    write_pod(folder.path(), &image);

    for downloads in [2, 0] {
        let Finished { code, output, .. } = within(folder.path(), &VERIFY)
            .args(["--target=docker", "-v"])
            .env("SSL_CERT_FILE", "ca.pem")
            .finish()
            .on_one_line();
        assert!(
            code == Some(0)
                && output.contains(&format!("{image} is "))
                && !output.contains("in its place"),
            "{output}"
        );
        assert_eq!(output.contains(", from Docker"), is_by_docker, "{output}");
        assert_eq!(
            hub.registry.requests().iter().filter(|line| line.contains("/blobs/")).count(),
            downloads,
            "{output}"
        );
    }
}

#[test]
#[ignore = "slow: runs in Docker"]
fn in_docker_no_stand_in_replaces_a_tag_that_the_mirror_lacks() {
    let (_alone, folder, hub) =
        (alone(), tempfile::tempdir().expect("a folder"), Hub::start(|_, _| false));
    hub.mirror_in(folder.path());
    write_pod(folder.path(), "redis:7-of-no-registry");
    within(folder.path(), &VERIFY)
        .arg("--target=docker")
        .env("SSL_CERT_FILE", "ca.pem")
        .finish()
        .on_one_line()
        .is(4, &["has no image docker.io/library/redis:7-of-no-registry"]);
}

#[rstest]
#[case::local(alone, "--target=local")]
#[case::container(ready, "--target=docker")]
#[ignore = "slow: waits for a worker that is stuck"]
fn in_docker_an_application_that_was_built_here_runs(
    #[case] prepare: fn() -> std::sync::MutexGuard<'static, ()>,
    #[case] target: &str,
) {
    let (_alone, folder) = (prepare(), tempfile::tempdir().expect("a folder"));
    let _images = Built::workers(&folder.path().join("shop.yaml"));
    let output = within(folder.path(), &["verify", "shop.yaml", "-v", target])
        .args(&workers::ARGUMENTS[1..])
        .finish();
    workers::are_told_apart(&output);
}

#[test]
#[ignore = "slow: runs in Docker"]
fn in_docker_a_built_service_runs_the_image_of_compose_with_its_own_files() {
    let (_alone, folder) = (alone(), tempfile::tempdir().expect("a folder"));
    let base = Built::redis("base", "");
    let dockerfile =
        format!("FROM {}\nCOPY code /app/code\nCOPY code /app/node_modules/library\n", base.0);
    let compose = "name: conformance-shop
services:
  redis: {image: BASE, command: redis-server}
  web:
    build: .
    entrypoint: [sh, -c, 'read a </app/code/text; read b </app/node_modules/library/text; echo $$a $$b; exec redis-cli -h redis MONITOR']
    restart: always
    stop_grace_period: 1s
    volumes: ['.:/app', /app/node_modules]
";
    let feature = r#"Feature: Shop
  @SHOP-1
  Rule: It starts
    Scenario: with its files
      Given Redis runs
      Then the log of the workload "web" contains "tea tea" within 30 seconds
"#;
    fs::create_dir(folder.path().join("code")).expect("a folder");
    for (name, text) in [
        ("code/text", "tea\n"),
        ("compose.yaml", &compose.replace("BASE", &base.0)),
        ("shop.feature", feature),
        (
            "redis-conformance.yaml",
            "systems: {shop: {features: shop.feature, manifests: compose.yaml}}",
        ),
    ] {
        fs::write(folder.path().join(name), text).expect("written");
    }
    let cache = tempfile::tempdir().expect("a folder");
    let verify = || {
        within(folder.path(), &["verify", "shop"])
            .env("XDG_CACHE_HOME", cache.path())
            .finish()
            .on_one_line()
    };

    verify().is(4, &["Docker has no image conformance-shop-web; run `docker compose build web`"]);

    // Its name is the one that `docker compose build` gives.
    let built = Built::new("web", &dockerfile, folder.path());
    docker(&["tag", &built.0, "conformance-shop-web"]);
    let _named = Built("conformance-shop-web".into());
    let Finished { code, output, .. } = verify();
    assert!(code == Some(0) && output.contains("with the image's own /app"), "{output}");
    assert!(
        output
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
            .contains("with conformance-shop-web as last built"),
        "{output}"
    );

    let with_image = compose
        .replace("BASE", &base.0)
        .replace("build: .", &format!("build: .\n    image: '{}'", built.0));
    fs::write(folder.path().join("compose.yaml"), with_image).expect("written");
    verify().is(0, &[&format!("with {} as last built", built.0)]);
}
