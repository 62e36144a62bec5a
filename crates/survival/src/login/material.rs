//! Gathers the passwords, certificates and renamed commands that the test's client may need to log
//! in to a Redis or Sentinel.
//!
//! They come from this tool's own config file, the manifests, the live Secrets and ConfigMaps, and
//! the container's files. "The config file" always means this tool's file here. The type [`Config`]
//! is the configuration of Redis.

use super::{
    container,
    credentials::{Credentials, distinct},
};
use k8s_openapi::api::core::v1;
use redis_conformance_base::{redact::Redactor, text};
use redis_conformance_manifest::{
    Container, ManifestSet, ObjectKey, Roles, Workload,
    roles::{Config, ContainerId, Server},
};
use redis_conformance_plan::config_file::login::ClientConfig;
use redis_conformance_target::{ContainerRef, Target, TargetError};
use redis_conformance_traffic::{ClientCertificate, Endpoint, Secret, Tls, TlsVerification};
use serde::de::DeserializeOwned;
use std::{collections::BTreeMap, env, path::Path};

const MAX_CLIENT_CERTIFICATES: usize = 12;
/// The line that starts a certificate in a PEM file.
const CERTIFICATE_HEADER: &str = "-----BEGIN CERTIFICATE-----";
/// The end of the line that starts a private key of any kind in a PEM file.
const PRIVATE_KEY_MARKER: &str = "PRIVATE KEY-----";
/// The Redis settings that name an ACL or TLS file.
const FILE_SETTINGS: [&str; 7] = [
    "aclfile",
    "tls-ca-cert-file",
    "tls-ca-cert-dir",
    "tls-cert-file",
    "tls-key-file",
    "tls-client-cert-file",
    "tls-client-key-file",
];

/// The files of a container by path, or the entries of a Secret or ConfigMap by key.
type FileContents = BTreeMap<String, String>;

/// The data from which logins to one server are built.
#[derive(Clone, Default)]
pub(super) struct LoginMaterial {
    pub(super) credentials: Credentials,
    /// The new name of each command that `rename-command` changes.
    renamed_commands: BTreeMap<String, Secret>,
    /// The certificates, as PEM, that the client trusts.
    trusted_certificates: Vec<String>,
    client_certificates: Vec<ClientCertificate>,
    /// Whether the server's certificate cannot be verified, because the pod generates its own key
    /// and the config file names no CA.
    is_unverifiable: bool,
    /// The mount points of the server's container.
    mounts: Vec<String>,
}

impl LoginMaterial {
    /// Adds an entry under `clients:` in the config file. The error says which file or variable
    /// cannot be read.
    pub(super) fn add_client(
        &mut self,
        client: &ClientConfig,
        redactor: &Redactor,
    ) -> Result<(), String> {
        let password = read_password(client)?;
        // From now on, the redactor hides this password in messages and logs.
        redactor.secret(password.as_deref().unwrap_or_default().as_bytes());
        self.credentials.add_login(client.username.as_deref(), password.as_deref());

        if let Some(ca_file) = &client.ca_file {
            self.trusted_certificates.push(read_file(ca_file)?);
        }
        if let (Some(cert_file), Some(key_file)) = (&client.cert_file, &client.key_file) {
            let chain = read_file(cert_file)?.into();
            let key = read_file(key_file)?.into();
            self.client_certificates.push(ClientCertificate { chain, key });
        }
        Ok(())
    }

    /// Adds the server's settings, and the variables, arguments and Secrets that the manifests give
    /// to its pod, to the applications and to the other servers.
    pub(super) fn add_manifests(
        &mut self,
        manifests: &ManifestSet,
        roles: &Roles,
        server: &Server,
    ) {
        // Add a login with no user and no password, because the server may need neither.
        self.credentials.add_login(None, None);
        self.credentials.add_config(&server.config);
        self.add_renames(&server.config);

        for key in related_workloads(roles, server) {
            let Some(workload) = manifests.get(key).and_then(Workload::of) else { continue };
            for container in workload.containers() {
                // The workload and the JSON pointer identify the container. The other fields are
                // copied from the server, so that `id` equals `server.id` for its own container.
                let id = ContainerId {
                    workload: key.clone(),
                    pointer: container.pointer.clone(),
                    ..server.id.clone()
                };
                self.add_container(manifests, &container, &id);
                if id == server.id {
                    self.add_mounts(&container);
                }
            }
        }
    }

    /// Adds the container's variables, its arguments and the passwords that it is given.
    fn add_container(
        &mut self,
        manifests: &ManifestSet,
        container: &Container<'_>,
        id: &ContainerId,
    ) {
        // The first two loops treat every value as plain text. A variable that comes from a Secret
        // is added again by the third loop, which knows its source.
        let is_secret = false;
        for variable in manifests.environment(container) {
            let value = variable.value.as_deref().unwrap_or_default();
            self.credentials.add_value(&variable.name, value, is_secret);
        }

        let no_name = "";
        for (_pointer, word) in container.items("command").chain(container.items("args")) {
            self.credentials.add_value(no_name, word.as_str().unwrap_or_default(), is_secret);
        }

        for password in manifests.passwords_of(id) {
            if let (Some((source, name)), Some(value)) = (&password.source, &password.value) {
                self.credentials.add_value(name, value, source.kind == "Secret");
            }
        }
    }

    fn add_mounts(&mut self, container: &Container<'_>) {
        for (_, mount) in container.items("volumeMounts") {
            if let Some(path) = mount["mountPath"].as_str() {
                self.mounts.push(path.to_owned());
            }
        }
    }

    /// Adds the container's files and the namespace's Secrets and ConfigMaps.
    pub(super) async fn add_from_running_deployment(
        &mut self,
        target: &dyn Target,
        container: &ContainerRef,
        config: &Config,
        redactor: &Redactor,
    ) -> Result<(), TargetError> {
        let pod_files = self.read_pod_files(target, container, config).await;
        for (path, text) in &pod_files {
            let file_config = Config::from_text(text);
            self.credentials.add_config(&file_config);
            // A mount may hold files that Redis never reads, such as a `sentinel.conf` next to its
            // `redis.conf`. A wrong password from such a file costs only one attempt. A wrong new
            // name would make its command fail, so names come only from the files that Redis reads.
            if config_files(config).any(|used| used == path.as_str()) {
                self.add_renames(&file_config);
            }
        }

        let mut object_entries = read_secrets(target, &container.namespace).await?;
        let is_secret = true;
        for (key, value) in object_entries.iter().flatten() {
            self.credentials.add_value(key, value, is_secret);
        }
        let config_maps = list::<v1::ConfigMap>(target, &container.namespace).await?;
        object_entries.extend(config_maps.into_iter().filter_map(|config_map| config_map.data));

        self.add_certificates(&object_entries, &pod_files);
        for certificate in &self.client_certificates {
            redactor.secret(certificate.key.expose().as_bytes());
        }
        Ok(())
    }

    /// Reads the server's config files, the files that they name and the files in its mounts.
    async fn read_pod_files(
        &self,
        target: &dyn Target,
        container: &ContainerRef,
        config: &Config,
    ) -> FileContents {
        let mut paths: Vec<&str> = config_files(config).collect();
        paths.extend(named_files(config));
        paths.extend(self.mounts.iter().map(String::as_str));
        let mut contents = container::read_container_files(target, container, &paths).await;

        // The files that were just read may name more files, such as an `aclfile`.
        let configs: Vec<Config> = contents.values().map(|text| Config::from_text(text)).collect();
        let mut unread: Vec<&str> = configs.iter().flat_map(named_files).collect();
        unread.retain(|path| !contents.contains_key(*path));
        if !unread.is_empty() {
            contents.extend(container::read_container_files(target, container, &unread).await);
        }
        contents
    }

    /// Records the new command names from `rename-command`. Skips the lines that are `open`, which
    /// means that only the running container knows their value.
    fn add_renames(&mut self, config: &Config) {
        for line in config.settings("rename-command").iter().filter(|line| !line.open) {
            let mut words = line.values.iter().flat_map(|value| value.split_whitespace());
            let Some(command) = words.next() else { continue };
            // An empty name disables the command.
            let new_name = words.next().unwrap_or_default();
            self.renamed_commands.insert(command.to_ascii_uppercase(), new_name.into());
        }
    }

    /// Trusts every certificate in the Secrets and ConfigMaps (`object_entries`) and in the pod.
    /// Also pairs each certificate with each key from the same source, as a possible client
    /// certificate.
    fn add_certificates(&mut self, object_entries: &[FileContents], pod_files: &FileContents) {
        // A key that is in the pod but in no Secret or ConfigMap was made there, for example by an
        // init container. So far, the only trusted certificates are those of the config file.
        let pod_generates_key = pod_files.values().any(|text| {
            text.contains(PRIVATE_KEY_MARKER) && !is_in_secret_or_config_map(text, object_entries)
        });
        self.is_unverifiable = self.trusted_certificates.is_empty() && pod_generates_key;

        let mut ranked_pairs = Vec::new();
        for source in object_entries.iter().chain([pod_files]) {
            for (certificate_name, chain) in
                source.iter().filter(|(_, text)| text.contains(CERTIFICATE_HEADER))
            {
                self.trusted_certificates.extend(certificates_in(chain));

                for (key_name, key) in
                    source.iter().filter(|(_, text)| text.contains(PRIVATE_KEY_MARKER))
                {
                    let pair = ClientCertificate {
                        chain: chain.as_str().into(),
                        key: key.as_str().into(),
                    };
                    ranked_pairs.push((CertificateRank::new(certificate_name, key_name), pair));
                }
            }
        }

        ranked_pairs.sort_by_key(|(rank, _)| *rank);
        self.client_certificates.extend(ranked_pairs.into_iter().map(|(_, pair)| pair));
    }

    /// Returns an endpoint without TLS or credentials.
    pub(super) fn plain_endpoint(&self, host: &str, port: u16) -> Endpoint {
        Endpoint { renamed: self.renamed_commands.clone(), ..Endpoint::new(host, port) }
    }

    /// Returns endpoints with TLS: one for each client certificate, then one without.
    pub(super) fn tls_endpoints(&self, host: &str, port: u16) -> Vec<Endpoint> {
        let trusted = distinct(self.trusted_certificates.iter().map(String::as_str), usize::MAX);
        let without_certificate = Endpoint {
            tls: Some(Tls { authority: trusted.join("\n"), name: None }),
            verify: if self.is_unverifiable {
                TlsVerification::Nothing
            } else {
                TlsVerification::Ca
            },
            client_certificate: None,
            ..self.plain_endpoint(host, port)
        };

        let mut endpoints = Vec::new();
        for certificate in distinct(&self.client_certificates, MAX_CLIENT_CERTIFICATES) {
            let client_certificate = Some(certificate.clone());
            endpoints.push(Endpoint { client_certificate, ..without_certificate.clone() });
        }
        endpoints.push(without_certificate);
        endpoints
    }
}

/// Orders pairs of a certificate and a key by their file names, so that the pair that is most
/// likely a working client certificate comes first.
///
/// Each field is a drawback, and `false` sorts before `true`. Earlier fields weigh more. So
/// `client.crt` with `client.key` comes first, and `ca.crt` with `tls.key` last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct CertificateRank {
    names_differ: bool,
    is_not_for_client: bool,
    is_ca: bool,
}

impl CertificateRank {
    fn new(certificate_name: &str, key_name: &str) -> Self {
        Self {
            names_differ: stem(certificate_name) != stem(key_name),
            is_not_for_client: !certificate_name.contains("client"),
            is_ca: stem(certificate_name).ends_with("ca"),
        }
    }
}

/// Returns the part that the file names of a certificate and its key share: `client` for
/// `client.crt` and `client-key.pem`.
fn stem(mut name: &str) -> &str {
    for suffix in ["pem", "crt", "cert", "key"] {
        name = name.trim_end_matches(suffix).trim_end_matches(['.', '-', '_']);
    }
    name
}

/// Cuts the certificates out of a PEM file. The file may hold the key too, which must be left out
/// because trusted certificates are not treated as secret.
fn certificates_in(pem: &str) -> Vec<String> {
    let mut certificates = Vec::new();
    for section in pem.split(CERTIFICATE_HEADER).skip(1) {
        if let Some((body, _)) = section.split_once("-----") {
            certificates.push(format!("{CERTIFICATE_HEADER}{body}-----END CERTIFICATE-----"));
        }
    }
    certificates
}

/// Whether a Secret or ConfigMap has an entry with this text.
fn is_in_secret_or_config_map(text: &str, object_entries: &[FileContents]) -> bool {
    object_entries.iter().flatten().any(|(_, entry)| entry.trim() == text.trim())
}

/// Reads the password that the config file names. A variable takes precedence over a file.
fn read_password(client: &ClientConfig) -> Result<Option<String>, String> {
    if let Some(name) = &client.password_env {
        let password =
            env::var(name).map_err(|_| format!("the environment variable {name} is not set"))?;
        return Ok(Some(password));
    }

    let Some(path) = &client.password_file else { return Ok(None) };
    Ok(Some(read_file(path)?.trim_end_matches(['\r', '\n']).to_owned()))
}

fn read_file(path: &Path) -> Result<String, String> {
    text::read(path).map_err(|error| format!("{} cannot be read: {error}", path.display()))
}

/// Returns the workloads that may be given the server's password: its own, those of the
/// applications, and those of the other servers in its namespace.
fn related_workloads<'r>(roles: &'r Roles, server: &'r Server) -> Vec<&'r ObjectKey> {
    let own = &server.id.workload;
    let servers = roles.servers().map(|peer| &peer.id.workload);

    let mut workloads = vec![own];
    workloads.extend(roles.clients.iter().map(|client| &client.id.workload));
    workloads.extend(servers.filter(|workload| workload.namespace == own.namespace));
    distinct(workloads, usize::MAX)
}

/// Returns the config files that Redis reads, including those that the manifests do not hold.
fn config_files(config: &Config) -> impl Iterator<Item = &str> {
    config.files.iter().map(String::as_str).chain(missing_files(config))
}

/// Returns the ACL, TLS and included files that a configuration names.
fn named_files(config: &Config) -> impl Iterator<Item = &str> {
    FILE_SETTINGS.iter().filter_map(|name| config.value(name)).chain(missing_files(config))
}

/// Returns the files that Redis is asked to read, and that the manifests do not contain.
fn missing_files(config: &Config) -> impl Iterator<Item = &str> {
    config.missing.iter().map(|(path, _)| path.as_str())
}

/// Returns the text entries of each Secret in the namespace, except for service account tokens.
async fn read_secrets(
    target: &dyn Target,
    namespace: &str,
) -> Result<Vec<FileContents>, TargetError> {
    let mut secrets = list::<v1::Secret>(target, namespace).await?;
    secrets.retain(|secret| secret.type_.as_deref() != Some("kubernetes.io/service-account-token"));
    Ok(secrets.into_iter().map(text_entries).collect())
}

fn text_entries(secret: v1::Secret) -> FileContents {
    let mut entries = FileContents::new();
    for (key, value) in secret.data.unwrap_or_default() {
        if let Ok(text) = String::from_utf8(value.0) {
            entries.insert(key, text);
        }
    }
    entries.extend(secret.string_data.unwrap_or_default());
    entries
}

/// Lists and parses the namespace's objects of one kind.
async fn list<T: k8s_openapi::Resource + DeserializeOwned>(
    target: &dyn Target,
    namespace: &str,
) -> Result<Vec<T>, TargetError> {
    let objects = target.list(T::KIND, Some(namespace)).await?;

    let mut parsed = Vec::new();
    for object in objects {
        match serde_json::from_value(object) {
            Ok(object) => parsed.push(object),
            // A malformed object offers no login. The parser's error is left out because it may
            // quote a secret.
            Err(_) => tracing::debug!(kind = T::KIND, "a malformed object"),
        }
    }
    Ok(parsed)
}
