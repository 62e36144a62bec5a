//! Issues throw-away certificates. One CA signs all of a run, so that the pods of two versions
//! trust each other.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{LazyLock, Mutex, PoisonError},
};

// The tags of DER.
const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const IDENTIFIER: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

// The object identifiers of X.509.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 29, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 29, 19];
const EC_PUBLIC_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
const P256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
const ECDSA_WITH_SHA256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];

static CA: LazyLock<Identity> =
    LazyLock::new(|| Identity::generate("redis-conformance stand-in CA"));
static SERVER: LazyLock<Identity> =
    LazyLock::new(|| Identity::generate("redis-conformance stand-in"));
static CA_CERTIFICATE: LazyLock<String> =
    LazyLock::new(|| CA.certificate(0, BASIC_CONSTRAINTS, &der(BOOLEAN, &[0xff])));
/// By their hosts. Signatures are random, and equal manifests must get equal stand-ins.
static ISSUED: Mutex<BTreeMap<BTreeSet<String>, String>> = Mutex::new(BTreeMap::new());

/// A certificate for these hosts and for loopback, followed by that of the CA. It serves servers
/// and clients, and as a CA file.
pub(super) fn chain(hosts: &BTreeSet<String>) -> String {
    let mut names = [der(DNS_NAME, b"localhost"), der(IP_ADDRESS, &[127, 0, 0, 1])].concat();
    names.extend(hosts.iter().flat_map(|host| der(DNS_NAME, host.as_bytes())));

    let mut issued = ISSUED.lock().unwrap_or_else(PoisonError::into_inner);
    let serial = issued.len() + 1;
    issued
        .entry(hosts.clone())
        .or_insert_with(|| {
            SERVER.certificate(serial, ALTERNATIVE_NAMES, &names) + CA_CERTIFICATE.as_str()
        })
        .clone()
}

/// The key of each [`chain`].
pub(super) fn private_key() -> &'static str {
    &SERVER.private_key
}

pub(super) fn is_generated(text: &str) -> bool {
    text.starts_with("-----BEGIN")
        && (text.contains(CA_CERTIFICATE.as_str()) || text.contains(private_key()))
}

struct Identity {
    /// In DER.
    name: Vec<u8>,
    keys: EcdsaKeyPair,
    /// In PEM.
    private_key: String,
}

impl Identity {
    fn generate(name: &str) -> Self {
        let random = SystemRandom::new();
        let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &random)
            .expect("the system has random numbers");
        let keys =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, document.as_ref(), &random)
                .expect("a new key is valid");
        let common_name =
            sequence(&[der(IDENTIFIER, COMMON_NAME), der(UTF8_STRING, name.as_bytes())]);
        Self {
            name: sequence(&[der(SET, &common_name)]),
            keys,
            private_key: pem("PRIVATE KEY", document.as_ref()),
        }
    }

    /// Its certificate from the CA, with one extension that is a sequence of `items`.
    fn certificate(&self, serial: usize, extension: &[u8], items: &[u8]) -> String {
        let algorithm = sequence(&[der(IDENTIFIER, ECDSA_WITH_SHA256)]);
        let curve = sequence(&[der(IDENTIFIER, EC_PUBLIC_KEY), der(IDENTIFIER, P256)]);
        let extension =
            sequence(&[der(IDENTIFIER, extension), der(OCTET_STRING, &der(SEQUENCE, items))]);
        let signed = sequence(&[
            der(VERSION, &der(INTEGER, &[2])),
            // An integer may not begin with a zero.
            der(INTEGER, &[&[1][..], &serial.to_be_bytes()].concat()),
            algorithm.clone(),
            CA.name.clone(),
            sequence(&[der(UTC_TIME, b"200101000000Z"), der(UTC_TIME, b"491231235959Z")]),
            self.name.clone(),
            sequence(&[curve, bits(self.keys.public_key().as_ref())]),
            der(EXTENSIONS, &sequence(&[extension])),
        ]);

        let signature =
            CA.keys.sign(&SystemRandom::new(), &signed).expect("the system has random numbers");
        pem("CERTIFICATE", &sequence(&[signed, algorithm, bits(signature.as_ref())]))
    }
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let digits: Vec<u8> =
        content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    let length = match u8::try_from(content.len()) {
        Ok(short @ ..0x80) => vec![short],
        _ => [vec![0x80 | digits.len().to_le_bytes()[0]], digits].concat(),
    };
    [&[tag][..], &length, content].concat()
}

fn sequence(items: &[Vec<u8>]) -> Vec<u8> {
    der(SEQUENCE, &items.concat())
}

fn bits(bytes: &[u8]) -> Vec<u8> {
    der(BIT_STRING, &[&[0][..], bytes].concat())
}

fn pem(label: &str, bytes: &[u8]) -> String {
    let lines: Vec<String> = bytes.chunks(48).map(|line| STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}
