//! Gathers what a login may need from the config file, the manifests, the live Secrets and the
//! container's files.

use super::{
    container,
    credentials::{Credentials, distinct},
};
use crate::{
    base::redact::Redactor,
    config_file::login::ClientConfig,
    manifest::{
        ManifestSet, Roles, Workload,
        roles::{Config, ContainerId, Server},
    },
    survival::traffic::{ClientCertificate, Endpoint, Secret, Tls, Verify},
    targets::{ContainerRef, Target, TargetError},
};
use k8s_openapi::api::core::v1;
use serde::de::DeserializeOwned;
use std::{collections::BTreeMap, env, fs, path::Path};

const MAX_CLIENT_CERTIFICATES: usize = 12;
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----";
const PRIVATE_KEY: &str = "PRIVATE KEY-----";
const FILE_SETTINGS: [&str; 7] = [
    "aclfile",
    "tls-ca-cert-file",
    "tls-ca-cert-dir",
    "tls-cert-file",
    "tls-key-file",
    "tls-client-cert-file",
    "tls-client-key-file",
];

/// Name → content.
type Files = BTreeMap<String, String>;

/// Everything that logins to one server are made from.
#[derive(Clone, Default)]
pub(super) struct Material {
    pub(super) credentials: Credentials,
    renamed: BTreeMap<String, Secret>,
    trusted: Vec<String>,
    client_certificates: Vec<ClientCertificate>,
    /// The pod makes its own key, and the config file names no CA.
    is_unverifiable: bool,
    /// The container's mount points.
    mounts: Vec<String>,
}

impl Material {
    /// Adds an entry of the config file; the error says what cannot be read.
    pub(super) fn add_client(
        &mut self,
        client: &ClientConfig,
        redactor: &Redactor,
    ) -> Result<(), String> {
        let read = |path: &Path| {
            fs::read_to_string(path)
                .map_err(|error| format!("{} cannot be read: {error}", path.display()))
        };
        let password = match &client.password_env {
            Some(name) => Some(
                env::var(name)
                    .map_err(|_| format!("the environment variable {name} is not set"))?,
            ),
            None => client
                .password_file
                .as_deref()
                .map(read)
                .transpose()?
                .map(|text| text.trim_end_matches(['\r', '\n']).to_owned()),
        };
        redactor.secret(password.as_deref().unwrap_or_default().as_bytes());
        self.credentials.add_login(client.username.as_deref(), password.as_deref());
        self.trusted.extend(client.ca_file.as_deref().map(read).transpose()?);
        if let (Some(chain), Some(key)) = (&client.cert_file, &client.key_file) {
            self.client_certificates
                .push(ClientCertificate { chain: read(chain)?.into(), key: read(key)?.into() });
        }
        Ok(())
    }

    /// Adds the server's settings, and what its pod, the applications and the other servers are
    /// given.
    pub(super) fn add_manifests(&mut self, set: &ManifestSet, roles: &Roles, server: &Server) {
        self.credentials.add_login(None, None);
        self.credentials.add_config(&server.config);
        self.add_renames(&server.config);
        let peers = roles
            .servers()
            .map(|peer| &peer.id)
            .filter(|id| id.workload.namespace == server.id.workload.namespace);
        let ids = std::iter::once(&server.id)
            .chain(roles.clients.iter().map(|client| &client.id))
            .chain(peers);
        for key in distinct(ids.map(|id| &id.workload), usize::MAX) {
            for container in
                set.get(key).and_then(Workload::of).iter().flat_map(Workload::containers)
            {
                for variable in set.environment(&container) {
                    self.credentials.add_value(
                        &variable.name,
                        variable.value.as_deref().unwrap_or_default(),
                        false,
                    );
                }
                for (_, word) in container.items("command").chain(container.items("args")) {
                    self.credentials.add_value("", word.as_str().unwrap_or_default(), false);
                }
                let id = ContainerId {
                    workload: key.clone(),
                    pointer: container.pointer.clone(),
                    ..server.id.clone()
                };
                for password in set.passwords_of(&id) {
                    if let (Some((source, name)), Some(value)) = (&password.source, &password.value)
                    {
                        self.credentials.add_value(name, value, source.kind == "Secret");
                    }
                }
                if id == server.id {
                    self.mounts.extend(
                        container
                            .items("volumeMounts")
                            .filter_map(|(_, mount)| mount["mountPath"].as_str().map(Into::into)),
                    );
                }
            }
        }
    }

    /// Adds the container's files and the namespace's Secrets and ConfigMaps.
    pub(super) async fn add_live(
        &mut self,
        target: &dyn Target,
        container: &ContainerRef,
        config: &Config,
        redactor: &Redactor,
    ) -> Result<(), TargetError> {
        let in_use: Vec<&str> = config
            .files
            .iter()
            .chain(config.missing.iter().map(|(path, _)| path))
            .map(String::as_str)
            .collect();
        let paths: Vec<&str> = in_use
            .iter()
            .copied()
            .chain(named_files(config))
            .chain(self.mounts.iter().map(String::as_str))
            .collect();
        let mut files = container::files(target, container, &paths).await;
        let configs: Vec<Config> = files.values().map(|text| Config::of_text(text)).collect();
        let unread: Vec<&str> = configs
            .iter()
            .flat_map(named_files)
            .filter(|path| !files.contains_key(*path))
            .collect();
        if !unread.is_empty() {
            files.extend(container::files(target, container, &unread).await);
        }
        for (path, text) in &files {
            let config = Config::of_text(text);
            self.credentials.add_config(&config);
            // A password from a file that Redis never reads costs one attempt, but a rename from it
            // would break the command.
            if in_use.contains(&path.as_str()) {
                self.add_renames(&config);
            }
        }
        let mut stored: Vec<Files> = Vec::new();
        for secret in list::<v1::Secret>(target, &container.namespace).await? {
            if secret.type_.as_deref() != Some("kubernetes.io/service-account-token") {
                let data = secret
                    .data
                    .into_iter()
                    .flatten()
                    .filter_map(|(key, bytes)| Some((key, String::from_utf8(bytes.0).ok()?)));
                stored.push(data.chain(secret.string_data.into_iter().flatten()).collect());
            }
        }
        for (key, value) in stored.iter().flatten() {
            self.credentials.add_value(key, value, true);
        }
        stored.extend(
            list::<v1::ConfigMap>(target, &container.namespace)
                .await?
                .into_iter()
                .filter_map(|map| map.data),
        );
        self.add_certificates(&stored, &files);
        for certificate in &self.client_certificates {
            redactor.secret(certificate.key.expose().as_bytes());
        }
        Ok(())
    }

    fn add_renames(&mut self, config: &Config) {
        for line in config.settings("rename-command").iter().filter(|line| !line.open) {
            let mut words = line.values.iter().flat_map(|value| value.split_whitespace());
            self.renamed.extend(words.next().map(|command| {
                (command.to_ascii_uppercase(), words.next().unwrap_or_default().into())
            }));
        }
    }

    fn add_certificates(&mut self, stored: &[Files], in_pod: &Files) {
        let is_stored =
            |text: &str| stored.iter().flatten().any(|(_, other)| other.trim() == text.trim());
        self.is_unverifiable = self.trusted.is_empty()
            && in_pod.values().any(|text| text.contains(PRIVATE_KEY) && !is_stored(text));
        let mut pairs = Vec::new();
        for files in stored.iter().chain([in_pod]) {
            for (name, text) in files.iter().filter(|(_, text)| text.contains(CERTIFICATE)) {
                // A file may hold the key too, and trusted certificates are not treated as secret.
                let bodies =
                    text.split(CERTIFICATE).skip(1).filter_map(|rest| rest.split_once("-----"));
                self.trusted.extend(
                    bodies.map(|(body, _)| format!("{CERTIFICATE}{body}-----END CERTIFICATE-----")),
                );
                for (key_name, key) in files.iter().filter(|(_, text)| text.contains(PRIVATE_KEY)) {
                    let rank = (
                        stem(name) != stem(key_name),
                        !name.contains("client"),
                        stem(name).ends_with("ca"),
                    );
                    pairs.push((
                        rank,
                        ClientCertificate { chain: text.as_str().into(), key: key.as_str().into() },
                    ));
                }
            }
        }
        pairs.sort_by_key(|(rank, _)| *rank);
        self.client_certificates.extend(pairs.into_iter().map(|(_, certificate)| certificate));
    }

    /// An endpoint without TLS or credentials.
    pub(super) fn plain(&self, host: &str, port: u16) -> Endpoint {
        Endpoint { renamed: self.renamed.clone(), ..Endpoint::new(host, port) }
    }

    /// Endpoints with TLS: one for each client certificate, then one without.
    pub(super) fn over_tls(&self, host: &str, port: u16) -> Vec<Endpoint> {
        let tls = Tls {
            authority: distinct(self.trusted.iter().map(String::as_str), usize::MAX).join("\n"),
            name: None,
        };
        let verify = if self.is_unverifiable { Verify::Nothing } else { Verify::Ca };
        let certificates =
            distinct(self.client_certificates.iter().cloned().map(Some), MAX_CLIENT_CERTIFICATES)
                .into_iter()
                .chain([None]);
        certificates
            .map(|client_certificate| Endpoint {
                tls: Some(tls.clone()),
                verify,
                client_certificate,
                ..self.plain(host, port)
            })
            .collect()
    }
}

/// The ACL, TLS and included files that a configuration names.
fn named_files(config: &Config) -> impl Iterator<Item = &str> {
    FILE_SETTINGS
        .iter()
        .filter_map(|name| config.value(name))
        .chain(config.missing.iter().map(|(path, _)| path.as_str()))
}

/// What the file names of a certificate and its key share: `client` for `client.crt` and
/// `client-key.pem`.
fn stem(name: &str) -> &str {
    ["pem", "crt", "cert", "key"]
        .iter()
        .fold(name, |name, end| name.trim_end_matches(end).trim_end_matches(['.', '-', '_']))
}

async fn list<T: k8s_openapi::Resource + DeserializeOwned>(
    target: &dyn Target,
    namespace: &str,
) -> Result<Vec<T>, TargetError> {
    let objects = target.list(T::KIND, Some(namespace)).await?;
    // A malformed object offers no login. The parser's error is left out because it may quote a
    // secret.
    let read = |object| {
        serde_json::from_value(object)
            .inspect_err(|_| tracing::debug!(kind = T::KIND, "a malformed object"))
            .ok()
    };
    Ok(objects.into_iter().filter_map(read).collect())
}
