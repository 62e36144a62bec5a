//! Connects to a cluster's API server through a kubeconfig and one of its contexts, as kubectl does.

use super::proxy;
use anyhow::Context as _;
use kube::{
    Client, Config,
    config::{KubeConfigOptions, Kubeconfig, KubeconfigError},
};
use serde::{Deserialize, Serialize};
use std::{
    env,
    path::{Path, PathBuf},
};

/// The kubeconfig and context through which a cluster is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The path of the kubeconfig file, or several in the form of `KUBECONFIG`.
    pub kubeconfig: PathBuf,
    /// The name of the context. The file's current context is never used implicitly.
    pub context: String,
}

impl Access {
    /// Returns a client that repeats a request while the API server is throttled or unavailable.
    pub(super) async fn connect(&self) -> anyhow::Result<Client> {
        self.client(/* retries */ true).await
    }

    /// Returns a client for evictions. A budget blocks one with the status of a throttled request,
    /// and scenarios check that answer.
    pub(super) async fn connect_without_retries(&self) -> anyhow::Result<Client> {
        self.client(/* retries */ false).await
    }

    /// Returns the beginning of a kubectl command line for this cluster.
    pub(super) fn kubectl(&self) -> String {
        let Self { kubeconfig, context } = self;
        let path = kubeconfig.display();
        if self.files().len() > 1 {
            return format!("KUBECONFIG={path} kubectl --context {context}");
        }
        format!("kubectl --kubeconfig {path} --context {context}")
    }

    async fn client(&self, retries: bool) -> anyhow::Result<Client> {
        let Self { kubeconfig, context } = self;
        let path = kubeconfig.display();
        let file = self.merged_kubeconfig()?;

        let Some(named) = file.contexts.iter().find(|named| named.name == *context) else {
            let contexts: Vec<&str> = file.contexts.iter().map(|named| &*named.name).collect();
            anyhow::bail!("{path} has no context {context:?}; it has {}", contexts.join(", "));
        };
        let cluster_name = named.context.as_ref().map(|context| &context.cluster);
        let cluster = file.clusters.iter().find(|cluster| Some(&cluster.name) == cluster_name);
        let own_proxy = cluster.and_then(|named| named.cluster.as_ref()?.proxy_url.clone());

        let error_context = || format!("context {context} of {path}");
        let options =
            KubeConfigOptions { context: Some(context.clone()), ..KubeConfigOptions::default() };
        let mut config =
            Config::from_custom_kubeconfig(file, &options).await.with_context(error_context)?;
        config.default_retry = retries;
        // The library takes `HTTPS_PROXY` even for a server that `NO_PROXY` exempts.
        config.proxy_url = None;

        redis_conformance_base::tls::ensure_default_provider();
        let proxy = own_proxy.filter(|url| !url.is_empty()).or_else(|| {
            let server = config.cluster_url.to_string();
            redis_conformance_registry::proxy_for_url(&server, |name| env::var(name).ok())
        });
        match proxy {
            Some(proxy) => proxy::client(&proxy, &config).with_context(error_context),
            None => Client::try_from(config).with_context(error_context),
        }
    }

    /// Returns the files of the kubeconfig. Of several, those that do not exist are skipped.
    fn files(&self) -> Vec<PathBuf> {
        let listed = env::split_paths(&self.kubeconfig);
        let existing: Vec<PathBuf> = listed.filter(|path| path.exists()).collect();
        if self.kubeconfig.exists() || existing.is_empty() {
            return vec![self.kubeconfig.clone()];
        }
        existing
    }

    /// Reads all files. The first one that defines a name wins.
    fn merged_kubeconfig(&self) -> anyhow::Result<Kubeconfig> {
        let mut merged = Kubeconfig::default();
        for path in self.files() {
            merged = merged
                .merge(read_kubeconfig(&path)?)
                .with_context(|| format!("the kubeconfig {}", path.display()))?;
        }
        Ok(merged)
    }
}

fn read_kubeconfig(path: &Path) -> anyhow::Result<Kubeconfig> {
    Kubeconfig::read_from(path).map_err(|error| {
        let reason = match error {
            KubeconfigError::ReadConfig(cause, _) => cause.to_string(),
            // The further lines quote the file, which holds credentials.
            other => other.to_string().lines().next().unwrap_or_default().to_owned(),
        };
        anyhow::anyhow!("the kubeconfig {} cannot be read: {reason}", path.display())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::readable;
    use rstest::rstest;
    use serde_json::{Value, json};
    use tokio::{
        io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
        net::TcpListener,
        task::JoinHandle,
    };

    /// Starts a server that gives these answers on one connection, and returns the requests.
    async fn server(statuses: &'static [u16]) -> (String, JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let requests = tokio::spawn(async move {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut requests = String::new();
            for status in statuses {
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    assert_ne!(stream.read_line(&mut head).await.unwrap(), 0, "after {requests}");
                }
                let body = if head.starts_with("CONNECT") { "" } else { "{}" };
                let length = body.len();
                let answer =
                    format!("HTTP/1.1 {status} A\r\ncontent-length: {length}\r\n\r\n{body}");
                stream.write_all(answer.as_bytes()).await.unwrap();
                requests.push_str(&head);
            }
            requests
        });
        (address, requests)
    }

    /// Writes the context, and its cluster and user, to two files, beside one that does not exist.
    fn access(folder: &Path, cluster: &Value, user: &Value) -> Access {
        let context = json!({ "name": "staging", "context": { "cluster": "c", "user": "u" } });
        let files = [
            json!({ "contexts": [context] }),
            json!({ "clusters": [{ "name": "c", "cluster": cluster }], "users": [{ "name": "u", "user": user }] }),
        ];
        let paths = ["first", "second", "absent"].map(|name| folder.join(name));
        for (path, content) in paths.iter().zip(files) {
            std::fs::write(path, content.to_string()).unwrap();
        }
        Access { kubeconfig: env::join_paths(paths).unwrap().into(), context: "staging".into() }
    }

    async fn get(client: Client) -> kube::Result<String> {
        client.request_text(http::Request::get("/version").body(Vec::new()).unwrap()).await
    }

    #[rstest]
    #[case::throttled(true, &[429, 503, 200], true)]
    #[case::eviction(false, &[429], false)]
    #[tokio::test]
    async fn a_throttled_request_is_repeated_on_the_cluster_of_merged_files(
        #[case] retries: bool,
        #[case] statuses: &'static [u16],
        #[case] succeeds: bool,
    ) {
        let folder = tempfile::tempdir().unwrap();
        let (address, requests) = server(statuses).await;
        let cluster = json!({ "server": format!("http://{address}") });
        let client = access(folder.path(), &cluster, &json!({})).client(retries).await.unwrap();
        assert_eq!(get(client).await.is_ok(), succeeds);
        assert_eq!(requests.await.unwrap().matches("GET /version").count(), statuses.len());
    }

    #[tokio::test]
    async fn a_proxy_gets_its_own_login_and_tunnels_that_of_the_user() {
        let folder = tempfile::tempdir().unwrap();
        let (address, requests) = server(&[200, 429, 200]).await;
        let cluster = json!({ "server": "http://api.invalid:6443", "proxy-url": format!("http://a:b%40@{address}") });
        let access = access(folder.path(), &cluster, &json!({ "token": "t" }));
        assert_eq!(get(access.connect().await.unwrap()).await.unwrap(), "{}");

        let requests = requests.await.unwrap();
        let (to_proxy, to_server) = requests.split_once("\r\n\r\n").unwrap();
        assert!(to_proxy.starts_with("CONNECT api.invalid:6443"), "{to_proxy}");
        assert!(to_proxy.contains("Basic YTpiQA==") && !to_proxy.contains("Bearer"), "{to_proxy}");
        assert!(to_server.contains("Bearer t") && !to_server.contains("Basic"), "{to_server}");
    }

    #[tokio::test]
    async fn a_failing_credential_plugin_is_quoted() {
        let folder = tempfile::tempdir().unwrap();
        let plugin = json!({
            "apiVersion": "client.authentication.k8s.io/v1",
            "interactiveMode": "Never",
            "command": "sh",
            "args": ["-c", "echo log in first >&2; exit 7"],
        });
        let cluster = json!({ "server": "http://api.invalid" });
        let error = access(folder.path(), &cluster, &json!({ "exec": plugin })).connect().await;
        let message = format!("{:#}", readable(error.err().unwrap()));
        assert!(message.ends_with("plugin failed (exit status: 7): log in first"), "{message}");
    }
}
