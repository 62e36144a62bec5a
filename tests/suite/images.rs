//! Images through the whole program, from a registry on this machine: pulled, kept and removed, or
//! not to be had.

use crate::{executable, hub::Hub, official};
use redis_conformance_base::wait::{Look, TimedOut, Until};
use redis_conformance_testing::{
    Finish as _, Finished,
    registry::{LOGIN, Registry},
};
use rstest::rstest;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    os::unix::fs::MetadataExt as _,
    path::Path,
    process::{Command, Stdio},
    sync::{Arc, Condvar, Mutex},
    thread,
    time::Duration,
};
use tempfile::TempDir;
use tokio_rustls::rustls;

/// What a faulty registry answers to a path.
type Contents = BTreeMap<String, Vec<u8>>;

fn digest(content: &[u8]) -> String {
    let digest = hex::encode(Sha256::digest(content));
    format!("sha256:{digest}")
}

fn layer() -> Vec<u8> {
    let mut layer = tar::Builder::new(Vec::new());
    let mut file = tar::Header::new_gnu();
    file.set_size(4);
    file.set_mode(0o644);
    file.set_uid(0);
    file.set_gid(0);
    file.set_mtime(0);
    layer.append_data(&mut file, "file", &b"text"[..]).expect("in memory");
    layer.into_inner().expect("in memory")
}

/// A private registry with the images `x/y:1.1`, and `x/y:vax` for another machine.
fn registry() -> Registry {
    let registry = Registry::start(true);
    registry.push("x/y", "1.1", &json!({}), &[layer()]);
    registry.push("x/y", "vax", &json!({ "architecture": "vax" }), &[layer()]);
    registry
}

/// Stores a login as `docker login` does.
fn log_in(folder: &Path, registry: &Registry, login: &str) {
    fs::write(
        folder.join("config.json"),
        json!({ "auths": { &registry.host: { "auth": login } } }).to_string(),
    )
    .expect("written");
}

/// A registry that damages the layer of its image `x/y:1`. Returns the host.
fn faulty(damage: impl FnOnce(&mut Vec<u8>)) -> String {
    let (mut layer, config) = (layer(), b"{}".to_vec());
    let blob = |content: &[u8]| json!({ "digest": digest(content), "size": content.len() });
    let manifest =
        json!({ "config": blob(&config), "layers": [blob(&layer)] }).to_string().into_bytes();
    let [layer_path, config_path] =
        [&layer, &config].map(|content| format!("/v2/x/y/blobs/{}", digest(content)));
    damage(&mut layer);
    serve(
        [("/v2/x/y/manifests/1".to_owned(), manifest), (config_path, config), (layer_path, layer)]
            .into(),
    )
}

/// Serves the contents as long as the tests run; gives the host.
fn serve(contents: Contents) -> String {
    let (listener, contents) =
        (TcpListener::bind("127.0.0.1:0").expect("a port"), Arc::new(contents));
    let host = listener.local_addr().expect("an address").to_string();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let contents = Arc::clone(&contents);
            thread::spawn(move || answer(stream, &contents));
        }
    });
    host
}

/// Announces one byte more than there is to a body that ends in `…`, and waits.
fn answer(mut stream: TcpStream, contents: &Contents) -> std::io::Result<()> {
    let mut lines = BufReader::new(stream.try_clone()?).lines();
    let line = lines.next().transpose()?.unwrap_or_default();
    while lines.next().transpose()?.is_some_and(|line| !line.is_empty()) {}
    let path = line.split(' ').nth(1).unwrap_or_default();
    let (status, body) = contents.get(path).map_or((404, &[][..]), |body| (200, body));
    let stops = body.ends_with("…".as_bytes());
    write!(
        stream,
        "HTTP/1.1 {status} x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len() + usize::from(stops)
    )?;
    if !line.starts_with("HEAD") {
        stream.write_all(body)?;
    }
    if stops {
        stream.read_exact(&mut [0])?;
    }
    Ok(())
}

/// The program in a folder of its own, with a cache there.
fn program(folder: &Path, arguments: &[&str]) -> Command {
    let mut command = executable::command();
    command.args(arguments);
    within(folder, command)
}

fn within(folder: &Path, mut command: Command) -> Command {
    command
        .current_dir(folder)
        .stdin(Stdio::null())
        .env_remove("REDIS_CONFORMANCE_WITHOUT_REGISTRY");
    command
        .env("XDG_CACHE_HOME", folder)
        .env("DOCKER_CONFIG", folder)
        .env("REGISTRY_AUTH_FILE", folder.join("auth.json"));
    command.env("DOCKER_HOST", format!("unix://{}/no-docker", folder.display()));
    // The certificate of a hub, as one that the machine trusts.
    command.env("SSL_CERT_FILE", folder.join("ca.pem"));
    command
}

fn run(folder: &Path, arguments: &[&str]) -> Finished {
    program(folder, arguments).finish()
}

/// What lies in a part of the cache.
fn kept(folder: &Path, part: &str) -> usize {
    fs::read_dir(folder.join("redis-conformance/images").join(part)).map_or(0, Iterator::count)
}

fn folder_with_pod(image: &str) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    let pod = format!(
        "apiVersion: v1\nkind: Pod\nmetadata: {{name: shop}}\nspec:\n  containers:\n  - name: redis\n    image: {image}\n    command: [redis-server]\n"
    );
    fs::write(folder.path().join("pod.yaml"), pod).expect("written");
    folder
}

fn is_not_tested(folder: &Path, reason: &str) {
    let Finished { code, stdout: report, stderr: told, .. } = run(folder, &["verify", "pod.yaml"]);
    assert_eq!(code, Some(4), "{report}{told}");
    assert_eq!(report.matches(reason).count(), 1, "{report}{told}");
    assert_eq!((kept(folder, "partial"), kept(folder, "references")), (0, 0));
}

#[rstest]
#[case::no_login("1.1", None, "without a login; run `docker login")]
#[case::wrong_password(
    "1.1",
    Some("dGVzdGVyOndyb25n"),
    "to the user who is logged in; run `docker login"
)]
#[case::unknown_tag("1", Some(LOGIN), "did you mean the tag 1.1?")]
#[case::other_machines("vax", Some(LOGIN), "only for linux/vax")]
fn an_image_that_cannot_be_had_leaves_the_verdict_open_and_says_why_once(
    #[case] tag: &str,
    #[case] login: Option<&str>,
    #[case] reason: &str,
) {
    let registry = registry();
    let folder = folder_with_pod(&format!("{}/x/y:{tag}", registry.host));
    if let Some(login) = login {
        log_in(folder.path(), &registry, login);
    }
    is_not_tested(folder.path(), reason);
}

#[rstest]
#[case::damaged(faulty(|layer| layer[0] ^= 1), "sent damaged data")]
// No system gives this port to anybody who asks for any.
#[case::down("127.0.0.1:1".into(), "the registry 127.0.0.1:1 cannot be reached: nothing answers at its address")]
fn a_faulty_registry_leaves_the_verdict_open_and_says_why_once(
    #[case] host: String,
    #[case] reason: &str,
) {
    is_not_tested(folder_with_pod(&format!("{host}/x/y:1")).path(), reason);
}

/// Answers the greeting of a SOCKS 5 client, and returns the name that it asks for.
fn name_asked_of_socks(mut stream: &TcpStream) -> std::io::Result<String> {
    let read_with_length = |mut stream: &TcpStream, header: &mut [u8]| {
        stream.read_exact(header)?;
        let mut content = vec![0; usize::from(header[header.len() - 1])];
        stream.read_exact(&mut content).map(|()| content)
    };
    read_with_length(stream, &mut [0; 2])?;
    stream.write_all(&[5, 0])?;
    let name = read_with_length(stream, &mut [0; 5])?;
    Ok(String::from_utf8_lossy(&name).into_owned())
}

#[test]
fn a_socks_proxy_gets_the_name_of_the_registry() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let proxy = format!("socks5://{}", listener.local_addr().expect("an address"));
    let (sender, names) = std::sync::mpsc::channel();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            if sender.send(name_asked_of_socks(&stream).ok()).is_err() {
                return;
            }
        }
    });

    let folder = folder_with_pod("registry.invalid/x/y:1");
    let mut command = program(folder.path(), &["verify", "pod.yaml"]);
    command.env("HTTPS_PROXY", proxy).env_remove("NO_PROXY").env_remove("no_proxy");
    let Finished { code, output, .. } = command.finish();

    assert_eq!(code, Some(4), "{output}");
    assert_eq!(names.try_recv(), Ok(Some("registry.invalid".to_owned())));
}

/// Runs the script `$1` as a user with subordinate ids, who exists only in this mount namespace.
/// The program's own folder may be closed to that user.
const AS_USER: &str = r#"set -e
echo "tester:x:4711:4711::$PWD:/bin/sh" | cat /etc/passwd - >passwd
echo tester:200000:65536 | tee subuid >subgid
mkdir bin && touch bin/redis-conformance && chown -R 4711:4711 . && chown 0:0 passwd subuid subgid
for file in passwd subuid subgid; do mount --bind $file /etc/$file; done
mount --bind "$0" bin/redis-conformance
HOME=$PWD USER=tester exec setpriv --reuid 4711 --regid 4711 --clear-groups sh -ec "$1" "$PWD/bin/redis-conformance""#;

/// Runs a script, in which `$0` is the program, as a user who is not root. The output is on
/// one line.
fn as_ordinary_user(folder: &Path, script: &str) -> Finished {
    let program = executable::PATH;
    let is_root = folder.metadata().expect("its owner").uid() == 0;
    let words: &[&str] = if is_root {
        &["unshare", "--mount", "sh", "-c", AS_USER, program, script]
    } else {
        &["sh", "-ec", script, program]
    };
    within(folder, Command::new(words[0])).args(&words[1..]).finish().on_one_line()
}

/// A layer with a directory that only another user may enter, as PostgreSQL's image has one.
fn private_layer() -> Vec<u8> {
    let mut layer = tar::Builder::new(Vec::new());
    for (path, kind) in
        [("database", tar::EntryType::Directory), ("database/file", tar::EntryType::Regular)]
    {
        let mut entry = tar::Header::new_gnu();
        entry.set_entry_type(kind);
        entry.set_size(0);
        entry.set_mode(0o700);
        entry.set_uid(70);
        entry.set_gid(70);
        entry.set_mtime(0);
        layer.append_data(&mut entry, path, std::io::empty()).expect("in memory");
    }
    layer.into_inner().expect("in memory")
}

/// The entry point changes owner and user for the first. The second needs the owner of `/data`, and
/// the image has no `stat` to read it.
const TWO_USERS: &str = r#"services:
  root:
    image: redis:7-alpine
    restart: always
    command:
      - sh
      - -ec
      - |
        # The directory has the image's owner at the first start, and keeps its new one.
        if test -e /started; then test -O /database; else test ! -O /database; chown 0 /database; : >/started; fi
        exec docker-entrypoint.sh redis-server --appendonly yes --appendfsync always
    volumes: ["root:/data"]
  user:
    image: redis:7-alpine
    restart: always
    user: "999"
    command: redis-server --appendonly yes --appendfsync always
    volumes: ["user:/data"]
volumes: {root: {}, user: {}}
"#;

#[test]
fn an_ordinary_user_gets_the_same_verdict_after_broken_downloads_and_from_a_restored_cache() {
    let (folder, hub) =
        (tempfile::tempdir().expect("a folder"), Hub::start(|_, earlier| earlier == 0));
    let (config, layer) = official::redis();
    let digest = hub.registry.push("library/redis", "7-alpine", &config, &[layer, private_layer()]);
    hub.mirror_in(folder.path());
    fs::write(folder.path().join("compose.yaml"), TWO_USERS).expect("written");
    let script = r#"verify() { "$0" verify compose.yaml --event container-killed -v; }
verify
tar -c --ignore-failed-read -f cache.tar redis-conformance
rm -r redis-conformance
tar -x -f cache.tar
verify
rm -r redis-conformance"#;

    let Finished { code, output, .. } = as_ordinary_user(folder.path(), script);
    assert!(code == Some(0) && !output.contains("in its place"), "{output}");
    assert_eq!(
        output.matches("conformant (exit 0): no acknowledged write is lost").count(),
        2,
        "{output}"
    );
    assert_eq!(
        output
            .matches(&format!("redis:7-alpine is docker.io/library/redis:7-alpine@{digest}"))
            .count(),
        2,
        "{output}"
    );
    // The configuration and two layers, each in two halves.
    assert_eq!(hub.registry.requests().iter().filter(|line| line.contains("/blobs/")).count(), 6);
}

/// A folder whose mirror has these images, each with the same layer and a configuration of its own.
fn folder_with_mirror(hub: &Hub, images: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    for (name, tag) in images {
        hub.registry.push(name, tag, &json!({ "config": { "Cmd": [name] } }), &[layer()]);
    }
    hub.mirror_in(folder.path());
    folder
}

#[test]
fn a_download_that_keeps_breaking_takes_no_other_image_with_it() {
    let hub = Hub::start(|path, _| path.contains("/a/a/"));
    let folder = folder_with_mirror(&hub, &[("a/a", "1"), ("b/b", "1")]);
    let Finished { code, stdout: pulled, stderr: told, .. } =
        run(folder.path(), &["images", "pull", "a/a:1", "b/b:1"]);
    assert!(code == Some(3) && pulled.contains("docker.io/b/b:1@sha256:"), "{pulled}{told}");
    assert!(
        told.contains("error: a/a:1 cannot be pulled") && told.contains("broke several times"),
        "{told}"
    );
}

#[test]
fn images_come_side_by_side() {
    let downloads = Arc::new((Mutex::new(BTreeSet::new()), Condvar::new(), Mutex::new(false)));
    let seen = Arc::clone(&downloads);
    // No blob is sent until one of each image was asked for.
    let hub = Hub::start(move |path, _| {
        let (images, changed, timed_out) = &*seen;
        if let Some((image, _)) = path.split_once("/blobs/") {
            let mut images = images.lock().expect("no thread panics");
            images.insert(image.to_owned());
            changed.notify_all();
            let (_images, wait) = changed
                .wait_timeout_while(images, Duration::from_secs(25), |images| images.len() < 2)
                .expect("a lock");
            *timed_out.lock().expect("no thread panics") |= wait.timed_out();
        }
        false
    });
    let folder = folder_with_mirror(&hub, &[("a/a", "1"), ("b/b", "1")]);
    let Finished { code, stdout: pulled, stderr: told, .. } =
        run(folder.path(), &["images", "pull", "a/a:1", "b/b:1"]);
    assert_eq!(
        (code, *downloads.2.lock().expect("no thread panics")),
        (Some(0), false),
        "{pulled}{told}"
    );
}

#[test]
fn the_images_of_a_system_include_those_that_its_steps_start() {
    let hub = Hub::start(|_, _| false);
    let folder = folder_with_mirror(
        &hub,
        &[("library/redis", "7-alpine"), ("library/postgres", "15-alpine")],
    );
    let Finished { code, stdout: pulled, stderr: told, .. } =
        run(folder.path(), &["images", "pull", "mcp"]);
    assert_eq!(code, Some(0), "{pulled}{told}");
    assert!(
        pulled.contains("library/redis:7-alpine@sha256:")
            && pulled.contains("library/postgres:15-alpine@sha256:"),
        "{pulled}"
    );
}

#[test]
#[ignore = "slow: a failover of a Sentinel set"]
fn an_ordinary_user_verifies_a_sentinel_set_with_the_image_of_a_private_registry() {
    let (folder, registry, (config, layer)) =
        (tempfile::tempdir().expect("a folder"), Registry::start(true), official::redis());
    let digest = registry.push("library/redis", "7-alpine", &config, &[layer]);
    log_in(folder.path(), &registry, LOGIN);
    let config = json!({ "registries": { "mirrors": { "docker.io": format!("http://{}", registry.host) } } });
    fs::write(folder.path().join("redis-conformance.yaml"), config.to_string()).expect("written");
    let manifests = include_str!("../../fixtures/survival/control-sentinel/redis.yaml");
    let through_entrypoint = manifests
        .replace(r#"exec redis-server "$@""#, r#"exec docker-entrypoint.sh redis-server "$@""#);
    assert_ne!(manifests, through_entrypoint);
    fs::write(folder.path().join("redis.yaml"), through_entrypoint).expect("written");
    let Finished { code, output: report, .. } =
        as_ordinary_user(folder.path(), r#""$0" verify redis.yaml --event pod-deleted -v"#);
    assert_eq!(code, Some(0), "{report}");
    assert!(
        report.contains(&format!("redis:7-alpine is docker.io/library/redis:7-alpine@{digest}"))
            && !report.contains("in its place")
    );
    assert_ne!(
        folder.path().join("redis-conformance/images").metadata().expect("the cache").uid(),
        0
    );
}

/// A server with a self-signed certificate, which answers nothing. Returns its port.
fn untrusted_server() -> u16 {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let key = rustls::pki_types::PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let config =
        rustls::ServerConfig::builder_with_provider(redis_conformance_base::tls::provider());
    let config = config.with_safe_default_protocol_versions().expect("TLS").with_no_client_auth();
    let config =
        Arc::new(config.with_single_cert(vec![own.cert.der().clone()], key).expect("its key"));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _refused = rustls::ServerConnection::new(Arc::clone(&config))
                .expect("a connection")
                .complete_io(&mut stream);
        }
    });
    port
}

#[rstest]
#[case::outage(1, 0, "runs in its place")]
#[case::untrusted_certificate(untrusted_server(), 4, "`registries.authorities`")]
fn a_stand_in_replaces_an_image_only_during_an_outage(
    #[case] port: u16,
    #[case] code: i32,
    #[case] expected: &str,
) {
    let folder = folder_with_pod("redis:7");
    let config = format!("registries: {{mirrors: {{docker.io: 'https://127.0.0.1:{port}'}}}}");
    fs::write(folder.path().join("redis-conformance.yaml"), config).expect("written");
    let arguments = ["verify", "pod.yaml", "--event", "container-killed"];
    run(folder.path(), &arguments).is(code, &[expected]);
}

#[rstest]
fn the_stand_in_for_a_backend_is_named_beside_that_for_redis(
    #[values("verify", "demo")] command: &str,
) {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("redis-conformance.yaml"), "registries: {offline: true}")
        .expect("written");
    let Finished { code, stdout: report, stderr: told, .. } =
        run(folder.path(), &[command, "mcp", "--guarantee", "MCP-S1"]);
    assert_eq!(code, Some(0), "{report}{told}");
    for stand_in in [
        "redis:7-alpine: Redis ",
        "postgres:15-alpine: a program of this machine runs in its place",
    ] {
        assert_eq!(report.matches(stand_in).count(), 1, "{report}");
    }
}

#[test]
fn images_are_pulled_listed_and_removed() {
    let registry = registry();
    let image = format!("{}/x/y:1.1", registry.host);
    let folder = folder_with_pod(&image);
    log_in(folder.path(), &registry, LOGIN);
    let Finished { code, stdout: pulled, stderr: told, .. } =
        run(folder.path(), &["images", "pull", "pod.yaml"]);
    assert_eq!(
        (code, told.lines().next()),
        (Some(0), Some(format!("pulling {image}, 2.1 kB").as_str())),
        "{pulled}{told}"
    );
    assert!(pulled.starts_with(&format!("{image}@sha256:")), "{pulled}");
    let Finished { code, stdout: listed, .. } = run(folder.path(), &["images", "ls"]);
    assert!(
        code == Some(0) && listed.contains(&image) && listed.contains("1 image in "),
        "{listed}"
    );
    run(folder.path(), &["images", "rm", &image]).passes();
    assert_eq!((kept(folder.path(), "blobs"), kept(folder.path(), "trees")), (0, 0));
    let Finished { code, stdout: told, .. } = run(folder.path(), &["images", "rm", &image]);
    assert!(code == Some(3) && told.contains("is not in the cache"), "{told}");
}

#[test]
fn a_full_disk_is_named_with_the_remedy_and_nothing_half_written_stays() {
    let registry = Registry::start(false);
    registry.push("x/y", "1", &json!({}), &[layer()]);
    let image = format!("{}/x/y:1", registry.host);
    let folder = tempfile::tempdir().expect("a folder");
    // Each file takes a page: the disk fills during the download at first, and with more pages
    // during unpacking.
    let script = r#"mount -t tmpfs -o "nr_blocks=$2" disk "$PWD" && cd "$PWD" && "$0" images pull "$1"
echo "exit $?" && find redis-conformance/images/partial redis-conformance/images/trees -mindepth 1"#;
    for pages in ["1", "4"] {
        let mut pull = Command::new("unshare");
        pull.args([
            "--map-root-user",
            "--mount",
            "sh",
            "-c",
            script,
            executable::PATH,
            &image,
            pages,
        ]);
        let output = within(folder.path(), pull).finish();
        let told = &output.stderr;
        assert!(told.contains("no space is left for") && told.contains("images rm"), "{told}");
        assert_eq!(output.stdout, "exit 3\n", "{told}");
    }
}

#[rstest]
#[case::down(None, 0, "keeps all 300 writes")]
#[case::without_the_tag(Some(Registry::start(false)), 4, "has no image")]
fn the_redis_of_this_machine_stands_in_only_without_a_registry(
    #[case] registry: Option<Registry>,
    #[case] exit: i32,
    #[case] expected: &str,
) {
    let host = registry.as_ref().map_or("127.0.0.1:1", |registry| &registry.host);
    let folder = tempfile::tempdir().expect("a folder");
    let compose = "services:\n  redis:\n    image: redis:7-of-no-docker\n";
    fs::write(folder.path().join("compose.yaml"), compose).expect("written");
    let config = json!({ "registries": { "mirrors": { "docker.io": format!("http://{host}") } } });
    fs::write(folder.path().join("redis-conformance.yaml"), config.to_string()).expect("written");
    let Finished { code, stdout: report, stderr: told, .. } =
        run(folder.path(), &["verify", "compose.yaml", "--event", "container-terminated"]);
    assert!(code == Some(exit) && report.contains(expected), "{report}{told}");
}

#[tokio::test]
async fn an_interrupted_pull_ends_at_once_and_leaves_nothing() {
    let host = faulty(|layer| {
        layer.truncate(layer.len() - "…".len() - 1);
        layer.extend("…".as_bytes());
    });
    let folder = tempfile::tempdir().expect("a folder");
    let mut pull = program(folder.path(), &["images", "pull", &format!("{host}/x/y:1")])
        .spawn()
        .expect("the program");
    let comes = || async {
        Ok::<_, TimedOut>(if kept(folder.path(), "partial") > 0 {
            Look::Ready(())
        } else {
            Look::NotYet("nothing".into())
        })
    };
    Until::within(Duration::from_secs(30)).met("the layer to come", comes).await.expect("it comes");
    let interrupt =
        Command::new("kill").args(["-TERM", &pull.id().to_string()]).status().expect("kill");
    assert!(interrupt.success());
    assert_eq!(pull.wait().expect("it ends").code(), Some(130));
    assert_eq!(kept(folder.path(), "partial"), 0);
}

#[test]
fn a_mistake_in_the_address_of_a_mirror_ends_the_run_before_anything_starts() {
    let folder = folder_with_pod("redis");
    fs::write(
        folder.path().join("redis-conformance.yaml"),
        "registries: { mirrors: { docker.io: 127.0.0.1:1 } }\n",
    )
    .expect("written");
    let Finished { code, stderr: told, .. } = run(folder.path(), &["verify", "pod.yaml"]);
    assert_eq!(code, Some(2), "{told}");
    assert!(
        told.contains(
            "redis-conformance.yaml: the mirror of docker.io has no usable address; write it as"
        ),
        "{told}"
    );
}
