//! Images through the whole program, from a registry that each test serves on this machine: pulled, kept and removed, or not to be had.

use redis_conformance::wait::{Look, TimedOut, Until};
use rstest::rstest;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    path::Path,
    process::{Command, Output, Stdio},
    sync::Arc,
    thread,
    time::Duration,
};
use tempfile::TempDir;
use tokio_rustls::rustls;

const UNKNOWN: &str = "404 x\r\n";
const LOGIN: &str = "401 x\r\nWWW-Authenticate: Basic realm=\"x\"\r\n";
const FOUND: &str = "200 x\r\n";

/// What a registry answers to a path: the status with headers, and the body.
type Contents = BTreeMap<String, (&'static str, Vec<u8>)>;

fn digest(content: &[u8]) -> String {
    let digest: String = Sha256::digest(content).iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{digest}")
}

/// A registry with one image, `x/y:1`, and `change`.
fn registry(architecture: &str, change: impl FnOnce(&mut Contents)) -> String {
    let mut contents = Contents::new();
    let mut add = |path: String, content: Vec<u8>| {
        let blob = json!({ "digest": digest(&content), "size": content.len() });
        contents.insert(format!("/v2/x/y/{path}"), (FOUND, content));
        blob
    };
    let mut layer = tar::Builder::new(Vec::new());
    let mut file = tar::Header::new_gnu();
    file.set_size(4);
    file.set_mode(0o644);
    file.set_uid(0);
    file.set_gid(0);
    file.set_mtime(0);
    layer.append_data(&mut file, "file", &b"text"[..]).expect("in memory");
    let layer = layer.into_inner().expect("in memory");
    let config = json!({ "os": "linux", "architecture": architecture, "config": {} }).to_string().into_bytes();
    let (layer, config) = (add(format!("blobs/{}", digest(&layer)), layer), add(format!("blobs/{}", digest(&config)), config));
    add("manifests/1".into(), json!({ "config": config, "layers": [layer] }).to_string().into_bytes());
    add("tags/list".into(), json!({ "tags": ["1.1", "2"] }).to_string().into_bytes());
    change(&mut contents);
    serve(contents)
}

/// Serves the contents as long as the tests run; gives the host.
fn serve(contents: Contents) -> String {
    let (listener, contents) = (TcpListener::bind("127.0.0.1:0").expect("a port"), Arc::new(contents));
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
    let (head, body) = contents.get(path).map_or((UNKNOWN, &[][..]), |(head, body)| (head, body));
    let stops = body.ends_with("…".as_bytes());
    write!(stream, "HTTP/1.1 {head}Connection: close\r\nContent-Length: {}\r\n\r\n", body.len() + usize::from(stops))?;
    if !line.starts_with("HEAD") {
        stream.write_all(body)?;
    }
    if stops {
        stream.read_exact(&mut [0])?;
    }
    Ok(())
}

fn here() -> &'static str {
    if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" }
}

/// The program in a folder of its own, with a cache there.
fn program(folder: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_redis-conformance"));
    command.args(arguments);
    within(folder, command)
}

fn within(folder: &Path, mut command: Command) -> Command {
    command.current_dir(folder).stdin(Stdio::null()).env_remove("REDIS_CONFORMANCE_WITHOUT_REGISTRY");
    command.env("XDG_CACHE_HOME", folder).env("DOCKER_CONFIG", folder).env("REGISTRY_AUTH_FILE", folder.join("auth.json"));
    command
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn run(folder: &Path, arguments: &[&str]) -> (Option<i32>, String, String) {
    let Output { status, stdout, stderr } = program(folder, arguments).output().expect("the program");
    (status.code(), text(&stdout), text(&stderr))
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

#[rstest]
#[case::login(registry(here(), |all| all.values_mut().for_each(|answer| answer.0 = LOGIN)), "without a login; run `docker login")]
#[case::unknown_tag(registry(here(), |all| drop(all.remove("/v2/x/y/manifests/1"))), "did you mean the tag 1.1?")]
#[case::other_machines(registry("vax", |_| ()), "only for linux/vax")]
#[case::damaged(registry(here(), |all| all.values_mut().for_each(|(_, body)| if body.len() > 1000 { body[0] ^= 1 })), "sent damaged data")]
// No system gives this port to anybody who asks for any.
#[case::down("127.0.0.1:1".into(), "the registry 127.0.0.1:1 cannot be reached: nothing answers at its address")]
fn an_image_that_cannot_be_had_leaves_the_verdict_open_and_says_why_once(#[case] host: String, #[case] expected: &str) {
    let folder = folder_with_pod(&format!("{host}/x/y:1"));
    let (code, report, told) = run(folder.path(), &["verify", "pod.yaml"]);
    assert_eq!(code, Some(4), "{report}{told}");
    assert_eq!(report.matches(expected).count(), 1, "{report}{told}");
    assert_eq!((kept(folder.path(), "partial"), kept(folder.path(), "references")), (0, 0));
}

/// A server with a self-signed certificate, which answers nothing. Returns its port.
fn untrusted_server() -> u16 {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let key = rustls::pki_types::PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().expect("TLS").with_no_client_auth();
    let config = Arc::new(config.with_single_cert(vec![own.cert.der().clone()], key).expect("its key"));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _refused = rustls::ServerConnection::new(Arc::clone(&config)).expect("a connection").complete_io(&mut stream);
        }
    });
    port
}

#[rstest]
#[case::outage(1, 0, "runs in its place")]
#[case::untrusted_certificate(untrusted_server(), 4, "`registries.authorities`")]
fn a_stand_in_replaces_an_image_only_during_an_outage(#[case] port: u16, #[case] code: i32, #[case] expected: &str) {
    let folder = folder_with_pod("redis:7");
    let config = format!("registries: {{mirrors: {{docker.io: 'https://127.0.0.1:{port}'}}}}");
    fs::write(folder.path().join("redis-conformance.yaml"), config).expect("written");
    let arguments = ["verify", "pod.yaml", "--event", "container-killed"];
    let output = program(folder.path(), &arguments)
        .env("DOCKER_HOST", format!("unix://{}/no-docker", folder.path().display()))
        .output()
        .expect("the program");
    let report = text(&output.stdout) + &text(&output.stderr);
    assert!(output.status.code() == Some(code) && report.contains(expected), "{report}");
}

#[test]
fn images_are_pulled_listed_and_removed() {
    let image = format!("{}/x/y:1", registry(here(), |_| ()));
    let folder = folder_with_pod(&image);
    let (code, pulled, told) = run(folder.path(), &["images", "pull", "pod.yaml"]);
    assert_eq!((code, told.lines().next()), (Some(0), Some(format!("pulling {image}, 2.1 kB").as_str())), "{pulled}{told}");
    assert!(pulled.starts_with(&format!("{image}@sha256:")), "{pulled}");
    let (code, listed, _) = run(folder.path(), &["images", "ls"]);
    assert!(code == Some(0) && listed.contains(&image) && listed.contains("1 image in "), "{listed}");
    assert_eq!(run(folder.path(), &["images", "rm", &image]).0, Some(0));
    assert_eq!((kept(folder.path(), "blobs"), kept(folder.path(), "trees")), (0, 0));
    let (code, told, _) = run(folder.path(), &["images", "rm", &image]);
    assert!(code == Some(3) && told.contains("is not in the cache"), "{told}");
}

#[test]
fn a_full_disk_is_named_with_the_remedy_and_nothing_half_written_stays() {
    let image = format!("{}/x/y:1", registry(here(), |_| ()));
    let folder = tempfile::tempdir().expect("a folder");
    // Each file takes a page: the disk fills during the download at first, and with more pages during unpacking.
    let script = r#"mount -t tmpfs -o "nr_blocks=$2" disk "$PWD" && cd "$PWD" && "$0" images pull "$1"
echo "exit $?" && find redis-conformance/images/partial redis-conformance/images/trees -mindepth 1"#;
    for pages in ["1", "4"] {
        let mut pull = Command::new("unshare");
        pull.args(["--map-root-user", "--mount", "sh", "-c", script, env!("CARGO_BIN_EXE_redis-conformance"), &image, pages]);
        let output = within(folder.path(), pull).output().expect("unshare");
        let told = text(&output.stderr);
        assert!(told.contains("no space is left for") && told.contains("images rm"), "{told}");
        assert_eq!(text(&output.stdout), "exit 3\n", "{told}");
    }
}

#[rstest]
#[case::down("127.0.0.1:1".into(), 0, "keeps all 300 writes")]
#[case::without_the_tag(serve(Contents::new()), 4, "has no image")]
fn the_redis_of_this_machine_stands_in_only_without_a_registry(#[case] host: String, #[case] exit: i32, #[case] expected: &str) {
    let folder = tempfile::tempdir().expect("a folder");
    let compose = "services:\n  redis:\n    image: redis:7-of-no-docker\n";
    fs::write(folder.path().join("compose.yaml"), compose).expect("written");
    let config = json!({ "registries": { "mirrors": { "docker.io": format!("http://{host}") } } });
    fs::write(folder.path().join("redis-conformance.yaml"), config.to_string()).expect("written");
    let (code, report, told) = run(folder.path(), &["verify", "compose.yaml", "--event", "container-terminated"]);
    assert!(code == Some(exit) && report.contains(expected), "{report}{told}");
}

#[tokio::test]
async fn an_interrupted_pull_ends_at_once_and_leaves_nothing() {
    let host = registry(here(), |all| {
        for (_, body) in all.values_mut().filter(|(_, body)| body.len() > 1000) {
            let end = body.len() - "…".len() - 1;
            body.truncate(end);
            body.extend("…".as_bytes());
        }
    });
    let folder = tempfile::tempdir().expect("a folder");
    let mut pull = program(folder.path(), &["images", "pull", &format!("{host}/x/y:1")]).spawn().expect("the program");
    let comes =
        || async { Ok::<_, TimedOut>(if kept(folder.path(), "partial") > 0 { Look::Ready(()) } else { Look::NotYet("nothing".into()) }) };
    Until::within(Duration::from_secs(30)).met("the layer to come", comes).await.expect("it comes");
    let interrupt = Command::new("kill").args(["-TERM", &pull.id().to_string()]).status().expect("kill");
    assert!(interrupt.success());
    assert_eq!(pull.wait().expect("it ends").code(), Some(130));
    assert_eq!(kept(folder.path(), "partial"), 0);
}

#[test]
fn a_mistake_in_the_address_of_a_mirror_ends_the_run_before_anything_starts() {
    let folder = folder_with_pod("redis");
    fs::write(folder.path().join("redis-conformance.yaml"), "registries: { mirrors: { docker.io: 127.0.0.1:1 } }\n").expect("written");
    let (code, _, told) = run(folder.path(), &["verify", "pod.yaml"]);
    assert_eq!(code, Some(2), "{told}");
    assert!(told.contains("redis-conformance.yaml: the mirror of docker.io has no usable address; write it as"), "{told}");
}
