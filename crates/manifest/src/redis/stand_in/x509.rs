//! Issues throw-away X.509 certificates. One CA signs all certificates of a run, so that the pods
//! of two versions trust each other.
//!
//! The certificates go into stand-ins for Secrets.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{LazyLock, Mutex, PoisonError},
};

static CA: LazyLock<CertifiedIssuer<'_, KeyPair>> = LazyLock::new(|| {
    let mut params = certificate_params("redis-conformance stand-in CA", Vec::new());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, new_key()).expect("a new key signs")
});
static SERVER_KEY: LazyLock<KeyPair> = LazyLock::new(new_key);

/// The chains issued so far, by their hosts. They are kept because signatures are random, and equal
/// manifests must get equal stand-ins.
static ISSUED: Mutex<BTreeMap<BTreeSet<String>, String>> = Mutex::new(BTreeMap::new());

/// Returns a PEM certificate for these hosts and for loopback, followed by the CA certificate. The
/// result works for servers, for clients and as a CA file.
pub(super) fn issue_chain(hosts: &BTreeSet<String>) -> String {
    let mut issued = ISSUED.lock().unwrap_or_else(PoisonError::into_inner);
    let serial = issued.len() as u64 + 1;
    issued.entry(hosts.clone()).or_insert_with(|| sign(hosts, serial) + &CA.pem()).clone()
}

/// Returns the PEM private key that belongs to every issued chain.
pub(super) fn private_key() -> String {
    SERVER_KEY.serialize_pem()
}

/// Whether a text holds a certificate chain or the private key of this run.
pub(super) fn is_generated(text: &str) -> bool {
    text.starts_with("-----BEGIN") && (text.contains(&CA.pem()) || text.contains(&private_key()))
}

fn sign(hosts: &BTreeSet<String>, serial: u64) -> String {
    let mut names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
    // A certificate cannot hold other names, and the API server refuses a Service that has one.
    names.extend(hosts.iter().filter(|host| host.is_ascii()).cloned());

    let mut params = certificate_params("redis-conformance stand-in", names);
    params.serial_number = Some(serial.into());
    params.signed_by(&*SERVER_KEY, &CA).expect("a new key signs").pem()
}

fn certificate_params(common_name: &str, hosts: Vec<String>) -> CertificateParams {
    let mut params = CertificateParams::new(hosts).expect("the names are ASCII");
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = date_time_ymd(2020, 1, 1);
    params.not_after = date_time_ymd(2049, 12, 31);
    params
}

/// Generates an ECDSA key on the curve P-256.
fn new_key() -> KeyPair {
    KeyPair::generate().expect("the system has random numbers")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_hosts_get_the_same_chain_whatever_their_names_are() {
        let hosts = BTreeSet::from(["*.redis.shop".to_owned(), "müll.shop".to_owned()]);
        let chain = issue_chain(&hosts);

        assert_ne!(chain, issue_chain(&BTreeSet::new()));
        assert_eq!(chain, issue_chain(&hosts));
        assert!(is_generated(&chain) && is_generated(&private_key()));
        assert!(!is_generated(&new_key().serialize_pem()));
    }
}
