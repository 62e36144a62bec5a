//! Finds the TLS certificates and keys that servers read from Secrets or ConfigMaps, and generates
//! the missing ones where a generated certificate would work.
//!
//! The stand-in is a Secret or ConfigMap with a generated certificate. An entry is one key of a
//! Secret or ConfigMap.

use super::{references::WorkloadReference, values::words, x509};
use crate::{
    Container, ManifestSet, Object, ObjectIndex, ObjectKey, Roles, Workload,
    redis::roles::{Script, ScriptCommand, Server},
};
use std::collections::{BTreeMap, BTreeSet};

/// The Redis settings that name a PEM file, with the expected content of that file.
const PEM_FILE_SETTINGS: [(&str, PemPart); 5] = [
    ("tls-cert-file", PemPart::Certificate),
    ("tls-client-cert-file", PemPart::Certificate),
    ("tls-ca-cert-file", PemPart::Certificate),
    ("tls-key-file", PemPart::Key),
    ("tls-client-key-file", PemPart::Key),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PemPart {
    Certificate,
    Key,
}

/// An entry of a Secret or ConfigMap from which a pod with TLS reads a certificate or a key.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TlsFile {
    /// The Secret or ConfigMap.
    pub holder: ObjectKey,
    pub entry: String,
    part: PemPart,
    /// The setting that names the file, with `tls-client-key-file` counted as `tls-key-file`. It is
    /// only compared, so that a file counts as new if another setting names it. Empty if the file
    /// was recognized only by its name.
    setting: String,
}

impl TlsFile {
    /// Returns the files that a server's settings name, and those that its probes and sidecars use.
    pub fn for_server(index: &ObjectIndex<'_>, server: &Server) -> BTreeSet<Self> {
        let Some(container) = container_with_tls(index, server) else { return BTreeSet::new() };

        let mut files = BTreeSet::new();
        for (setting, expected_part) in PEM_FILE_SETTINGS {
            let Some(path) = server.config.value(setting) else { continue };
            let Some((holder, entry)) = container.source_of_file(path) else { continue };
            // The extension wins. With the mistake `tls-cert-file tls.key`, the file gets a key, so
            // that Redis fails here as it would in production.
            let part = part_by_extension(&entry).unwrap_or(expected_part);
            files.insert(Self { holder, entry, part, setting: setting.replace("-client", "") });
        }

        // Probes and sidecars may use further files, which only a name such as `ca.crt` reveals.
        for WorkloadReference { to: holder, entry, .. } in
            WorkloadReference::for_workload(index, &container.workload)
        {
            let Some(entry) = entry else { continue };
            let is_listed = files.iter().any(|file| file.holder == holder && file.entry == entry);
            if !is_listed && let Some(part) = part_by_name(&entry) {
                files.insert(Self { holder, entry, part, setting: String::new() });
            }
        }
        files
    }
}

impl ManifestSet {
    /// Returns the first object that holds a generated certificate or key.
    #[doc(hidden)]
    pub fn generated_certificate(&self) -> Option<ObjectKey> {
        let mut stand_ins = self.objects.iter().filter(|object| object.is_invented());
        stand_ins
            .find(|object| object.entries().values().any(|(text, _)| x509::is_generated(text)))
            .map(Object::key)
    }
}

/// Generates certificates and keys for the objects that are in no file. Returns the PEM texts by
/// object and entry.
pub(super) fn generate(set: &ManifestSet) -> BTreeMap<ObjectKey, BTreeMap<String, String>> {
    let index = ObjectIndex::new(set);
    let roles = Roles::from_index(&index);

    // An object gets no certificate if any server that reads it would refuse a generated one.
    let refused_holders: BTreeSet<ObjectKey> = roles
        .servers()
        .filter(|server| !accepts_stand_in(&index, server))
        .flat_map(|server| TlsFile::for_server(&index, server))
        .map(|file| file.holder)
        .collect();
    let missing_parts: BTreeSet<_> = roles
        .servers()
        .flat_map(|server| TlsFile::for_server(&index, server))
        .filter(|file| index.get(&file.holder).is_none() && !refused_holders.contains(&file.holder))
        .map(|file| (file.holder, file.entry, file.part))
        .collect();

    // One entry may hold both a certificate and its key.
    let mut generated = BTreeMap::<ObjectKey, BTreeMap<String, String>>::new();
    for (holder, entry, part) in missing_parts {
        let text = generated.entry(holder).or_default().entry(entry).or_default();
        match part {
            PemPart::Certificate => text.push_str(&x509::issue_chain(&host_names(&roles))),
            PemPart::Key => text.push_str(&x509::private_key()),
        }
    }
    generated
}

/// Returns the server's container, or `None` if the server does not use TLS.
fn container_with_tls<'s>(index: &ObjectIndex<'s>, server: &Server) -> Option<Container<'s>> {
    server.tls.as_ref()?;

    let workload = Workload::of(index.get(&server.id.workload)?)?;
    workload.containers().find(|container| container.pointer == server.id.pointer)
}

/// Whether the server's pod works with a generated certificate. A pod that trusts a real CA or
/// allows only RSA would refuse it, and that would look like a fault of the manifests.
fn accepts_stand_in(index: &ObjectIndex<'_>, server: &Server) -> bool {
    let Some(container) = container_with_tls(index, server) else { return false };
    let config = &server.config;

    let has_real_file =
        TlsFile::for_server(index, server).iter().any(|file| index.get(&file.holder).is_some());
    let needs_rsa = config
        .value("tls-ciphers")
        .is_some_and(|ciphers| ciphers.contains("RSA") && !ciphers.contains("ECDSA"));
    if has_real_file || needs_rsa {
        return false;
    }

    let has_real_ca_file = config
        .value("tls-ca-cert-file")
        .is_some_and(|path| !is_mounted_from_missing_object(index, &container, path));
    if has_real_ca_file || config.value("tls-ca-cert-dir").is_some() {
        return false;
    }

    let commands = Script::all_commands(index, &container);
    !commands.iter().any(|command| needs_real_ca(index, &container, command))
}

/// Whether a command is a `redis-cli` that verifies the server against a CA other than ours.
fn needs_real_ca(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    command: &ScriptCommand,
) -> bool {
    let verifies = command.is_redis_cli()
        && command.has_argument("--tls")
        && !command.has_argument("--insecure");
    let ca_file = command.arguments().iter().skip_while(|word| *word != "--cacert").nth(1);
    let trusts_generated_ca =
        ca_file.is_some_and(|path| is_mounted_from_missing_object(index, container, path));
    verifies && !trusts_generated_ca
}

/// Whether the file at this path is mounted from a Secret or ConfigMap that is not in the set.
fn is_mounted_from_missing_object(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    path: &str,
) -> bool {
    container.source_of_file(path).is_some_and(|(holder, _)| index.get(&holder).is_none())
}

fn part_by_extension(entry: &str) -> Option<PemPart> {
    let (_, extension) = entry.rsplit_once('.')?;
    match extension {
        "crt" | "cert" => Some(PemPart::Certificate),
        "key" => Some(PemPart::Key),
        _ => None,
    }
}

/// Like [`part_by_extension`], but also guesses the content of a `.pem` file from its name.
fn part_by_name(entry: &str) -> Option<PemPart> {
    let Some(stem) = entry.strip_suffix(".pem") else { return part_by_extension(entry) };
    let is_key = words(stem).iter().any(|word| word.ends_with("key"));
    Some(if is_key { PemPart::Key } else { PemPart::Certificate })
}

/// Returns the DNS names of the Services of all servers, and wildcards for their pods.
fn host_names(roles: &Roles) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for service in roles.servers().flat_map(|server| &server.services) {
        let ObjectKey { name, namespace, .. } = &service.key;
        names.insert(name.clone());
        for domain in ["", ".svc", ".svc.cluster.local"] {
            names.insert(format!("{name}.{namespace}{domain}"));
            names.insert(format!("*.{name}.{namespace}{domain}"));
        }
    }
    names
}
