//! Finds the certificates and keys that servers read and no file holds, if generated ones can stand
//! in for them.

use super::{references::Reference, values::words, x509};
use crate::manifest::{
    Container, Index, ManifestSet, Object, ObjectKey, Roles, Workload,
    redis::roles::{Command, Script, Server},
};
use std::collections::{BTreeMap, BTreeSet};

const SETTINGS: [(&str, PemPart); 5] = [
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

/// An entry of a Secret or ConfigMap that a pod with TLS reads.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TlsFile {
    pub(crate) holder: ObjectKey,
    pub(crate) entry: String,
    part: PemPart,
    /// The setting for a server, even if Redis uses the file as a client. Empty if only its name
    /// shows what it is.
    setting: String,
}

impl TlsFile {
    /// Those that the settings of a server name, and those of its probes and sidecars.
    pub(crate) fn all_of(set: &Index<'_>, server: &Server) -> BTreeSet<Self> {
        let mut all = BTreeSet::new();
        let Some(container) = container_with_tls(set, server) else { return all };
        for (setting, part) in SETTINGS {
            let Some((holder, entry)) =
                server.config.value(setting).and_then(|path| container.source_of_file(path))
            else {
                continue;
            };
            // A setting that names the wrong file must still fail.
            let part = part_by_ending(&entry).unwrap_or(part);
            all.insert(Self { holder, entry, part, setting: setting.replace("-client", "") });
        }

        for Reference { to, entry, .. } in Reference::all_of(set, &container.workload) {
            let Some(entry) = entry else { continue };
            if !all.iter().any(|known| known.holder == to && known.entry == entry) {
                all.extend(part_by_name(&entry).map(|part| Self {
                    holder: to,
                    entry,
                    part,
                    setting: String::new(),
                }));
            }
        }
        all
    }
}

impl ManifestSet {
    /// An object that holds a stand-in for a certificate.
    pub(crate) fn generated_certificate(&self) -> Option<ObjectKey> {
        let mut made = self.objects.iter().filter(|object| object.places.is_empty());
        made.find(|object| object.entries().values().any(|(text, _)| x509::is_generated(text)))
            .map(Object::key)
    }
}

/// The generated entries of each object that no file holds.
pub(super) fn generate(set: &ManifestSet) -> BTreeMap<ObjectKey, BTreeMap<String, String>> {
    let index = Index::of(set);
    let roles = Roles::of_index(&index);
    let refusing = roles.servers().filter(|server| !accepts_stand_in(&index, server));
    let refused: BTreeSet<ObjectKey> = refusing
        .flat_map(|server| TlsFile::all_of(&index, server))
        .map(|file| file.holder)
        .collect();
    let files = roles.servers().flat_map(|server| TlsFile::all_of(&index, server));
    let files =
        files.filter(|file| index.get(&file.holder).is_none() && !refused.contains(&file.holder));
    let parts: BTreeSet<_> = files.map(|file| (file.holder, file.entry, file.part)).collect();

    let mut all = BTreeMap::<ObjectKey, BTreeMap<String, String>>::new();
    for (holder, entry, part) in parts {
        let text = all.entry(holder).or_default().entry(entry).or_default();
        match part {
            PemPart::Certificate => text.push_str(&x509::chain(&hosts(&roles))),
            PemPart::Key => text.push_str(x509::private_key()),
        }
    }
    all
}

fn container_with_tls<'s>(set: &Index<'s>, server: &Server) -> Option<Container<'s>> {
    server.tls.as_ref()?;

    Workload::of(set.get(&server.id.workload)?)?
        .containers()
        .find(|container| container.pointer == server.id.pointer)
}

/// A pod that trusts a real CA or allows only RSA would refuse it, and that would look like a fault
/// of the manifests.
fn accepts_stand_in(set: &Index<'_>, server: &Server) -> bool {
    let Some(container) = container_with_tls(set, server) else { return false };
    let has_real_file =
        TlsFile::all_of(set, server).iter().any(|file| set.get(&file.holder).is_some());
    let needs_rsa = server
        .config
        .value("tls-ciphers")
        .is_some_and(|ciphers| ciphers.contains("RSA") && !ciphers.contains("ECDSA"));
    if has_real_file || needs_rsa || server.config.value("tls-ca-cert-dir").is_some() {
        return false;
    }

    let trusts_it = server
        .config
        .value("tls-ca-cert-file")
        .is_none_or(|path| is_in_no_file(set, &container, path));
    trusts_it
        && !Script::all_commands(set, &container)
            .iter()
            .any(|command| needs_real_ca(set, &container, command))
}

fn needs_real_ca(set: &Index<'_>, container: &Container<'_>, command: &Command) -> bool {
    let verifies = command.is_redis_cli()
        && command.has_argument("--tls")
        && !command.has_argument("--insecure");
    let trusted = command.arguments().iter().skip_while(|word| *word != "--cacert").nth(1);
    verifies && !trusted.is_some_and(|path| is_in_no_file(set, container, path))
}

fn is_in_no_file(set: &Index<'_>, container: &Container<'_>, path: &str) -> bool {
    container.source_of_file(path).is_some_and(|(holder, _)| set.get(&holder).is_none())
}

fn part_by_ending(entry: &str) -> Option<PemPart> {
    match entry.rsplit_once('.')?.1 {
        "crt" | "cert" => Some(PemPart::Certificate),
        "key" => Some(PemPart::Key),
        _ => None,
    }
}

fn part_by_name(entry: &str) -> Option<PemPart> {
    let Some(stem) = entry.strip_suffix(".pem") else { return part_by_ending(entry) };
    Some(if words(stem).iter().any(|word| word.ends_with("key")) {
        PemPart::Key
    } else {
        PemPart::Certificate
    })
}

/// The names of the Services of all servers, and of their pods.
fn hosts(roles: &Roles) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for service in roles.servers().flat_map(|server| &server.services) {
        let ObjectKey { name, namespace, .. } = &service.key;
        all.insert(name.clone());
        for domain in ["", ".svc", ".svc.cluster.local"] {
            all.extend([
                format!("{name}.{namespace}{domain}"),
                format!("*.{name}.{namespace}{domain}"),
            ]);
        }
    }
    all
}
