//! kube-apiserver with etcd, on loopback and without controllers.

use super::{
    super::{
        admission,
        json::{self, list, text},
    },
    answers::{self, MALFORMED, ONLY_SERVER_SIDE, Server},
    cases::{Cases, Request},
};
use crate::base::wait::{Look, TimedOut, Until};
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

const PROGRAMS: &str = "/usr/local/lib/kube-apiserver/bin";
const LAST_APPLIED: &str =
    "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration";
const APPLY: &str = "application/apply-patch+yaml";

/// etcd listens on sockets in its folder.
const ETCD: &str = "--data-dir=data --listen-client-urls=unix://client:0 \
                    --advertise-client-urls=unix://client:0 --enable-grpc-gateway=false \
                    --listen-peer-urls=unix://peer:0 --initial-advertise-peer-urls=unix://peer:0 \
                    --initial-cluster=default=unix://peer:0";
const API_SERVER: &str = "--etcd-servers=unix://client:0 --bind-address=127.0.0.1 --advertise-address=127.0.0.1 \
     --endpoint-reconciler-type=none --cert-dir=. --token-auth-file=users.csv \
     --service-cluster-ip-range=10.96.0.0/12 --allow-privileged --service-account-issuer=test \
     --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key";

pub(super) struct Real {
    processes: Vec<Child>,
    folder: TempDir,
    url: String,
    bearer: String,
}

impl Real {
    /// A new server with the settings of all cases in force.
    pub(super) async fn start(cases: &Cases) -> Self {
        let port = TcpListener::bind("127.0.0.1:0")
            .and_then(|listener| listener.local_addr())
            .expect("a free port")
            .port();
        let (folder, bearer) = (TempDir::new().expect("a folder"), super::super::random::uid());
        let mut real = Self {
            processes: Vec::new(),
            folder,
            url: format!("https://127.0.0.1:{port}"),
            bearer,
        };
        let kubeconfig = json!({ "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{ "name": "test", "cluster": { "server": real.url, "certificate-authority": "apiserver.crt" } }],
            "users": [{ "name": "test", "user": { "token": real.bearer } }],
            "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }] });
        real.write("kubeconfig", &kubeconfig.to_string());
        real.write("users.csv", &format!("{},test,1,system:masters\n", real.bearer));
        let key = real.run(
            "openssl",
            &["ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", "accounts.key"],
        );
        assert!(key.status.success(), "{key:?}");
        real.spawn("etcd", ETCD);
        real.spawn("kube-apiserver", &format!("{API_SERVER} --secure-port={port}"));
        real.wait_for("ok", "GET", "/readyz", &Value::Null).await;

        // Admission reads quotas from a cache. This one is counted last, so all are in force once
        // it is.
        let metadata = json!({ "name": "last", "namespace": "last" });
        let quota = json!({ "apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata, "spec": { "hard": { "secrets": "0" } } });
        real.create(
            &json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "last" } }),
        );
        real.create(&quota);
        answers::prepare(&mut real, cases);
        answers::start_counting(&mut real, &quota);
        let trial = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata });
        real.wait_for(
            "exceeded quota",
            "PATCH",
            &format!("{}?fieldManager=test&dryRun=All", path(&trial)),
            &trial,
        )
        .await;
        real
    }

    /// `v1.34.3`.
    pub(super) fn version(&self) -> String {
        text(&self.ask("GET", "/version", APPLY, &Value::Null), "/gitVersion").to_owned()
    }

    fn write(&self, name: &str, content: &str) {
        fs::write(self.folder.path().join(name), content).expect("the folder is writable");
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Output {
        let output = Command::new(program).args(arguments).current_dir(self.folder.path()).output();
        output.unwrap_or_else(|error| panic!("{program}: {error}; run: ci/bootstrap --all"))
    }

    /// The process ends with the test's thread, even if that is killed.
    fn spawn(&mut self, program: &str, arguments: &str) {
        let file = Path::new(PROGRAMS).join(program);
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

    /// The body of the response, or curl's error.
    fn send(&self, method: &str, path: &str, content_type: &str, body: &Value) -> String {
        let (login, content_type) = (
            format!("Authorization: Bearer {}", self.bearer),
            format!("Content-Type: {content_type}"),
        );
        let (url, data) = (format!("{}{path}", self.url), body.to_string());
        let mut arguments = vec![
            "-q",
            "-sS",
            "--noproxy",
            "*",
            "--cacert",
            "apiserver.crt",
            "-X",
            method,
            "-H",
            login.as_str(),
            url.as_str(),
        ];
        if !body.is_null() {
            arguments.extend(["-H", content_type.as_str(), "--data-binary", data.as_str()]);
        }
        let output = self.run("curl", &arguments);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }

    fn ask(&self, method: &str, path: &str, content_type: &str, body: &Value) -> Value {
        let response = self.send(method, path, content_type, body);
        serde_json::from_str(&response)
            .unwrap_or_else(|error| panic!("{method} {path}: {error}: {response}"))
    }

    fn put(&self, object: &Value) -> Value {
        self.ask("PATCH", &format!("{}?fieldManager=test&force=true", path(object)), APPLY, object)
    }

    async fn wait_for(&self, words: &str, method: &str, path: &str, body: &Value) {
        let look = || async {
            let response = self.send(method, path, APPLY, body);
            let is_there = response == words || response.contains(&format!("forbidden: {words}"));
            Ok::<_, TimedOut>(if is_there { Look::Ready(()) } else { Look::NotYet(response) })
        };
        if let Err(error) = Until::within(Duration::from_secs(300))
            .every(Duration::from_millis(200))
            .met(path, look)
            .await
        {
            let logs = ["etcd.log", "kube-apiserver.log"]
                .map(|name| fs::read_to_string(self.folder.path().join(name)).expect("a log"));
            panic!("{error}\n{}", logs.concat());
        }
    }

    /// Whether client-side apply would be accepted.
    fn kubectl_applies(&self, object: &Value) -> bool {
        self.write("object.json", &object.to_string());
        let output = self.run(
            "kubectl",
            &[
                "--kubeconfig=kubeconfig",
                "--cache-dir=cache",
                "apply",
                "--dry-run=server",
                "-f",
                "object.json",
            ],
        );
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() || error.contains(" is invalid"), "kubectl: {error}");
        output.status.success()
    }
}

impl Server for Real {
    fn create(&mut self, object: &Value) {
        let stored = self.put(object);
        assert_eq!(stored["kind"], object["kind"], "{stored}");
    }

    fn apply(&mut self, request: &Request) -> Result<Value, String> {
        // kubectl takes from this annotation which fields an update removes.
        let mut object = request.object.clone();
        json::set(&mut object, LAST_APPLIED, request.object.to_string().into());
        let mut reply = self.put(&object);
        if reply["kind"] != "Status" {
            crate::manifest::pointer::remove(&mut reply, LAST_APPLIED);
            return Ok(reply);
        }
        let fields: BTreeSet<String> = list(&reply, "/details/causes")
            .iter()
            .map(|cause| answers::field(text(cause, "/field")))
            .collect();
        Err(match json::number(&reply, "/code") {
            Some(403) => {
                format!("forbidden {}", answers::without(text(&reply, "/message"), " (", ')'))
            }
            Some(422) if !request.is_mistake && self.kubectl_applies(&request.object) => {
                ONLY_SERVER_SIDE.to_owned()
            }
            Some(422) => format!("invalid {}", Vec::from_iter(fields).join(" ")),
            _ => {
                assert!(request.is_mistake, "{}: {reply}", request.title);
                MALFORMED.to_owned()
            }
        })
    }

    fn control(&mut self, object: &Value, patch: &Value) {
        let part = if json::has(patch, "/status") { "/status" } else { "" };
        let stored = self.ask(
            "PATCH",
            &format!("{}{part}", path(object)),
            "application/merge-patch+json",
            patch,
        );
        assert_eq!(stored["kind"], object["kind"], "{stored}");
    }

    fn delete(&mut self, object: &Value) {
        let reply = self.ask("DELETE", &path(object), APPLY, &Value::Null);
        assert!(reply["status"] != "Failure" || reply["code"] == 404, "{reply}");
    }
}

impl Drop for Real {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().rev() {
            process.kill().and_then(|()| process.wait()).expect("the server ends");
        }
    }
}

fn path(object: &Value) -> String {
    let (version, key, resource) =
        (text(object, "/apiVersion"), json::key(object), admission::resource(object));
    let root = if version == "v1" { "api" } else { "apis" };
    let namespace = if key.namespace.is_empty() {
        String::new()
    } else {
        format!("/namespaces/{}", key.namespace)
    };
    format!(
        "/{root}/{version}{namespace}/{}/{}",
        resource.split('.').next().unwrap_or_default(),
        key.name
    )
}
