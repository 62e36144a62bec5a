//! The real side of the differential test, which sends the same requests to the simulated API
//! server of the local target and to a real one, and compares the answers.
//!
//! This file runs kube-apiserver with etcd, on loopback and without controllers. Requests are sent
//! with curl. Each answer is reduced to one line of text for the comparison.

use super::{
    super::{
        admission,
        json::{self, list, text},
        random,
    },
    answers::{self, ComparedServer, MALFORMED, ONLY_SERVER_SIDE},
    cases::{ApplyRequest, DifferentialCases},
};
use redis_conformance_base::wait::{Look, TimedOut, Until};
use redis_conformance_manifest::pointer;
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    net::TcpListener,
    path::Path,
    process::{Child, Command, Output},
    time::Duration,
};
use tempfile::TempDir;

const PROGRAM_FOLDER: &str = "/usr/local/lib/kube-apiserver/bin";
const LAST_APPLIED_POINTER: &str =
    "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration";
const APPLY_PATCH: &str = "application/apply-patch+yaml";
const MERGE_PATCH: &str = "application/merge-patch+json";

const FORBIDDEN: i64 = 403;
const NOT_FOUND: i64 = 404;
const UNPROCESSABLE: i64 = 422;

const WAIT_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// etcd listens on Unix sockets in the temporary folder.
const ETCD_ARGUMENTS: &str = "--data-dir=data --listen-client-urls=unix://client:0 \
    --advertise-client-urls=unix://client:0 --enable-grpc-gateway=false \
    --listen-peer-urls=unix://peer:0 --initial-advertise-peer-urls=unix://peer:0 \
    --initial-cluster=default=unix://peer:0";
const API_SERVER_ARGUMENTS: &str = "--etcd-servers=unix://client:0 --bind-address=127.0.0.1 \
    --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --cert-dir=. \
    --token-auth-file=users.csv --service-cluster-ip-range=10.96.0.0/12 --allow-privileged \
    --service-account-issuer=test --service-account-key-file=accounts.key \
    --service-account-signing-key-file=accounts.key";

/// A running kube-apiserver with its etcd. Both are killed on drop.
pub(super) struct RealApiServer {
    processes: Vec<Child>,
    /// The working directory of all programs.
    folder: TempDir,
    url: String,
    bearer_token: String,
}

impl RealApiServer {
    /// Starts a server, and creates the objects that the cases need beforehand.
    pub(super) async fn start(cases: &DifferentialCases) -> Self {
        // The listener only finds a free port. It is closed at once, so that the server can use it.
        let port = TcpListener::bind("127.0.0.1:0")
            .and_then(|listener| listener.local_addr())
            .expect("a free port")
            .port();
        let mut server = Self {
            processes: Vec::new(),
            folder: TempDir::new().expect("a folder"),
            url: format!("https://127.0.0.1:{port}"),
            bearer_token: random::uid(),
        };
        server.write_credentials();

        server.spawn("etcd", ETCD_ARGUMENTS);
        server.spawn("kube-apiserver", &format!("{API_SERVER_ARGUMENTS} --secure-port={port}"));
        server.wait_for("ok", "GET", "/readyz", &Value::Null).await;

        server.prepare(cases).await;
        server
    }

    /// Returns the server's version, such as `v1.34.3`.
    pub(super) fn version(&self) -> String {
        let reply = self.send_json("GET", "/version", APPLY_PATCH, &Value::Null);
        text(&reply, "/gitVersion").to_owned()
    }

    /// Writes a kubeconfig, the server's token file and its key for service accounts.
    fn write_credentials(&self) {
        let cluster = json!({ "server": self.url, "certificate-authority": "apiserver.crt" });
        let kubeconfig = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "clusters": [{ "name": "test", "cluster": cluster }],
            "users": [{ "name": "test", "user": { "token": self.bearer_token } }],
            "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }]
        });
        self.write("kubeconfig", &kubeconfig.to_string());
        self.write("users.csv", &format!("{},test,1,system:masters\n", self.bearer_token));

        let output = self.run(
            "openssl",
            &["ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", "accounts.key"],
        );
        assert!(output.status.success(), "{output:?}");
    }

    /// Creates the objects that the cases need, and waits until their quotas are enforced.
    async fn prepare(&mut self, cases: &DifferentialCases) {
        // Admission reads quotas from a cache, so a new quota is not enforced at once. This extra
        // quota gets its status last. Once it is enforced, all the others are too.
        let namespace =
            json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "last" } });
        let metadata = json!({ "name": "last", "namespace": "last" });
        let quota = json!({
            "apiVersion": "v1",
            "kind": "ResourceQuota",
            "metadata": metadata,
            "spec": { "hard": { "secrets": "0" } }
        });
        self.create(&namespace);
        self.create(&quota);
        answers::prepare(self, cases);
        answers::initialize_quota_status(self, &quota);

        // The extra quota allows no Secret, so it is enforced once a Secret is refused.
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata });
        let dry_run = format!("{}?fieldManager=test&dryRun=All", object_path(&secret));
        self.wait_for("exceeded quota", "PATCH", &dry_run, &secret).await;
    }

    fn write(&self, name: &str, content: &str) {
        fs::write(self.folder.path().join(name), content).expect("the folder is writable");
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Output {
        let output = Command::new(program).args(arguments).current_dir(self.folder.path()).output();
        output.unwrap_or_else(|error| panic!("{program}: {error}; run: ci/bootstrap --all"))
    }

    /// Starts a server process. `setpriv --pdeathsig` ends it with the test's thread, even if the
    /// test is killed.
    fn spawn(&mut self, program: &str, arguments: &str) {
        let file = Path::new(PROGRAM_FOLDER).join(program);
        assert!(file.exists(), "{} is missing; run: ci/bootstrap --api-server", file.display());

        let log = File::create(self.folder.path().join(format!("{program}.log"))).expect("a log");
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL"])
            .arg(file)
            .args(arguments.split(' '))
            .current_dir(self.folder.path())
            .stderr(log);
        self.processes.push(command.spawn().expect("setpriv starts"));
    }

    /// Sends a request. Returns the body of the response, or curl's error.
    ///
    /// If `body` is null, the request has no body and `content_type` is not used.
    fn send(&self, method: &str, path: &str, content_type: &str, body: &Value) -> String {
        let authorization = format!("Authorization: Bearer {}", self.bearer_token);
        let content_type = format!("Content-Type: {content_type}");
        let url = format!("{}{path}", self.url);
        let data = body.to_string();

        let mut arguments = vec!["-q", "-sS", "--noproxy", "*", "--cacert", "apiserver.crt"];
        arguments.extend(["-X", method, "-H", authorization.as_str(), url.as_str()]);
        if !body.is_null() {
            arguments.extend(["-H", content_type.as_str(), "--data-binary", data.as_str()]);
        }

        let output = self.run("curl", &arguments);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }

    /// Sends a request, and parses the response as JSON.
    fn send_json(&self, method: &str, path: &str, content_type: &str, body: &Value) -> Value {
        let response = self.send(method, path, content_type, body);
        serde_json::from_str(&response)
            .unwrap_or_else(|error| panic!("{method} {path}: {error}: {response}"))
    }

    /// Returns the stored object, or a `Status` with the refusal.
    fn server_side_apply(&self, object: &Value) -> Value {
        let path = format!("{}?fieldManager=test&force=true", object_path(object));
        self.send_json("PATCH", &path, APPLY_PATCH, object)
    }

    /// Repeats a request until the response is `expected`, or a refusal with that reason.
    async fn wait_for(&self, expected: &str, method: &str, path: &str, body: &Value) {
        let poll = || async { Ok::<_, TimedOut>(self.poll(expected, method, path, body)) };
        let outcome = Until::within(WAIT_TIMEOUT).every(POLL_INTERVAL).met(path, poll).await;
        if let Err(error) = outcome {
            let logs = ["etcd.log", "kube-apiserver.log"]
                .map(|name| fs::read_to_string(self.folder.path().join(name)).expect("a log"));
            panic!("{error}\n{}", logs.concat());
        }
    }

    fn poll(&self, expected: &str, method: &str, path: &str, body: &Value) -> Look<()> {
        let response = self.send(method, path, APPLY_PATCH, body);
        if response == expected || response.contains(&format!("forbidden: {expected}")) {
            Look::Ready(())
        } else {
            Look::NotYet(response)
        }
    }

    /// Whether client-side apply would be accepted.
    fn kubectl_applies(&self, object: &Value) -> bool {
        self.write("object.json", &object.to_string());
        let mut arguments = vec!["--kubeconfig=kubeconfig", "--cache-dir=cache"];
        arguments.extend(["apply", "--dry-run=server", "-f", "object.json"]);

        let output = self.run("kubectl", &arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() || error.contains(" is invalid"), "kubectl: {error}");
        output.status.success()
    }

    /// Turns the `Status` with which the server refused a request into the line that the test
    /// compares. A request with `is_mistake` is invalid on purpose.
    fn describe_refusal(&self, request: &ApplyRequest, status: &Value) -> String {
        match json::number(status, "/code") {
            Some(FORBIDDEN) => {
                format!(
                    "forbidden {}",
                    answers::strip_bracketed(text(status, "/message"), " (", ')')
                )
            }
            // The request was meant to be valid, and only a server-side apply refuses it.
            Some(UNPROCESSABLE) if !request.is_mistake && self.kubectl_applies(&request.object) => {
                ONLY_SERVER_SIDE.to_owned()
            }
            Some(UNPROCESSABLE) => {
                let fields: BTreeSet<String> = list(status, "/details/causes")
                    .iter()
                    .map(|cause| answers::normalize_field(text(cause, "/field")))
                    .collect();
                format!("invalid {}", Vec::from_iter(fields).join(" "))
            }
            _ => {
                assert!(request.is_mistake, "{}: {status}", request.title);
                MALFORMED.to_owned()
            }
        }
    }
}

impl ComparedServer for RealApiServer {
    fn create(&mut self, object: &Value) {
        let stored = self.server_side_apply(object);
        assert_eq!(stored["kind"], object["kind"], "{stored}");
    }

    fn apply(&mut self, request: &ApplyRequest) -> Result<Value, String> {
        // Record the manifest as `kubectl apply` would. If a later request is refused,
        // `kubectl_applies` needs this annotation to tell which fields that update removes.
        let mut object = request.object.clone();
        json::set(&mut object, LAST_APPLIED_POINTER, request.object.to_string().into());

        let mut reply = self.server_side_apply(&object);
        if reply["kind"] == "Status" {
            return Err(self.describe_refusal(request, &reply));
        }
        pointer::remove(&mut reply, LAST_APPLIED_POINTER);
        Ok(reply)
    }

    fn control(&mut self, object: &Value, patch: &Value) {
        let subresource = if json::has(patch, "/status") { "/status" } else { "" };
        let path = format!("{}{subresource}", object_path(object));
        let stored = self.send_json("PATCH", &path, MERGE_PATCH, patch);
        assert_eq!(stored["kind"], object["kind"], "{stored}");
    }

    fn delete(&mut self, object: &Value) {
        let reply = self.send_json("DELETE", &object_path(object), APPLY_PATCH, &Value::Null);
        assert!(reply["status"] != "Failure" || reply["code"] == NOT_FOUND, "{reply}");
    }
}

impl Drop for RealApiServer {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().rev() {
            process.kill().and_then(|()| process.wait()).expect("the server ends");
        }
    }
}

/// Returns the object's URL path, such as `/apis/apps/v1/namespaces/a/statefulsets/redis`.
fn object_path(object: &Value) -> String {
    let version = text(object, "/apiVersion");
    let root = if version == "v1" { "api" } else { "apis" };

    let key = json::key(object);
    let namespace = if key.namespace.is_empty() {
        String::new()
    } else {
        format!("/namespaces/{}", key.namespace)
    };

    let resource_and_group = admission::qualified_resource(object);
    let plural = resource_and_group.split('.').next().unwrap_or_default();
    format!("/{root}/{version}{namespace}/{plural}/{}", key.name)
}
