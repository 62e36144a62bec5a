//! Issues throw-away X.509 certificates. One CA signs all certificates of a run, so that the pods
//! of two versions trust each other.
//!
//! The certificates are written directly in DER, in which each value is a tag, a length and its
//! content.
//!
//! The certificates go into stand-ins for Secrets.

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

/// DER's encoding of `true`. As the first basic constraint, it marks a certificate as a CA.
const TRUE: u8 = 0xff;
/// X.509 counts its versions from 0.
const VERSION_3: u8 = 2;
/// Marks a length that has more than one byte. The other bits count the bytes that follow.
const LONG_LENGTH: u8 = 0x80;
/// In Base64, these give the 64 characters of a PEM line.
const BYTES_PER_PEM_LINE: usize = 48;

static CA: LazyLock<Identity> =
    LazyLock::new(|| Identity::generate("redis-conformance stand-in CA"));
static SERVER: LazyLock<Identity> =
    LazyLock::new(|| Identity::generate("redis-conformance stand-in"));
/// The CA's own certificate in PEM, with the serial number 0 and the constraint that marks it as a
/// CA.
static CA_CERTIFICATE: LazyLock<String> =
    LazyLock::new(|| CA.certificate(0, BASIC_CONSTRAINTS, &der(BOOLEAN, &[TRUE])));

/// The chains issued so far, by their hosts. They are kept because signatures are random, and equal
/// manifests must get equal stand-ins.
static ISSUED: Mutex<BTreeMap<BTreeSet<String>, String>> = Mutex::new(BTreeMap::new());

/// Returns a PEM certificate for these hosts and for loopback, followed by the CA certificate. The
/// result works for servers, for clients and as a CA file.
pub(super) fn issue_chain(hosts: &BTreeSet<String>) -> String {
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

/// Returns the PEM private key that belongs to every issued chain.
pub(super) fn private_key() -> &'static str {
    &SERVER.private_key
}

/// Whether a text holds a certificate chain or the private key of this run.
pub(super) fn is_generated(text: &str) -> bool {
    text.starts_with("-----BEGIN")
        && (text.contains(CA_CERTIFICATE.as_str()) || text.contains(private_key()))
}

/// The subject of a certificate, with its key pair.
struct Identity {
    /// The distinguished name, in DER.
    name: Vec<u8>,
    keys: EcdsaKeyPair,
    /// The private key, in PEM.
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

    /// Returns a PEM certificate for this identity, signed by the CA. It has one extension, whose
    /// value is the sequence of `extension_items`.
    fn certificate(&self, serial: usize, extension_id: &[u8], extension_items: &[u8]) -> String {
        let version = der(VERSION, &der(INTEGER, &[VERSION_3]));
        // DER forbids leading zero bytes in an integer. A small `serial` has many, so a 1 is put in
        // front.
        let serial_number = der(INTEGER, &[&[1][..], &serial.to_be_bytes()].concat());
        let algorithm = sequence(&[der(IDENTIFIER, ECDSA_WITH_SHA256)]);
        // From the start of 2020 to the end of 2049.
        let validity =
            sequence(&[der(UTC_TIME, b"200101000000Z"), der(UTC_TIME, b"491231235959Z")]);
        let key_type = sequence(&[der(IDENTIFIER, EC_PUBLIC_KEY), der(IDENTIFIER, P256)]);
        let public_key = sequence(&[key_type, bit_string(self.keys.public_key().as_ref())]);
        let extension_value = der(OCTET_STRING, &der(SEQUENCE, extension_items));
        let extension = sequence(&[der(IDENTIFIER, extension_id), extension_value]);

        let issuer = CA.name.clone();
        let subject = self.name.clone();
        let to_be_signed = sequence(&[
            version,
            serial_number,
            algorithm.clone(),
            issuer,
            validity,
            subject,
            public_key,
            der(EXTENSIONS, &sequence(&[extension])),
        ]);
        let signature = CA
            .keys
            .sign(&SystemRandom::new(), &to_be_signed)
            .expect("the system has random numbers");
        pem("CERTIFICATE", &sequence(&[to_be_signed, algorithm, bit_string(signature.as_ref())]))
    }
}

/// Encodes one value as its tag, its length and its content.
fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut encoded = vec![tag];
    match u8::try_from(content.len()) {
        Ok(length) if length < LONG_LENGTH => encoded.push(length),
        _ => {
            let length_bytes: Vec<u8> =
                content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
            // This converts the count to a `u8`. It is at most 8, so its lowest byte is all of it.
            let byte_count = length_bytes.len().to_le_bytes()[0];
            encoded.push(LONG_LENGTH | byte_count);
            encoded.extend(length_bytes);
        }
    }
    encoded.extend_from_slice(content);
    encoded
}

fn sequence(items: &[Vec<u8>]) -> Vec<u8> {
    der(SEQUENCE, &items.concat())
}

fn bit_string(bytes: &[u8]) -> Vec<u8> {
    // The first byte counts the unused bits at the end.
    der(BIT_STRING, &[&[0][..], bytes].concat())
}

fn pem(label: &str, bytes: &[u8]) -> String {
    let lines: Vec<String> =
        bytes.chunks(BYTES_PER_PEM_LINE).map(|line| STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}
