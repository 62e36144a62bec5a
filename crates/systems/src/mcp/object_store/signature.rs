//! Signs and verifies S3 requests with AWS Signature Version 4:
//! <https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html>.
//!
//! The example MCP server signs its requests, and the example object store verifies them.

use http::{HeaderMap, Method, Uri};
use ring::{
    digest::{SHA256, digest},
    hmac::{self, HMAC_SHA256},
};
use std::fmt::Write as _;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const DATE_HEADER: &str = "x-amz-date";
const CONTENT_HASH_HEADER: &str = "x-amz-content-sha256";

/// The credentials of an S3 account.
pub(in crate::mcp) struct S3Account<'a> {
    /// The access key id.
    pub(in crate::mcp) access_key_id: &'a str,
    /// The secret access key.
    pub(in crate::mcp) secret: &'a str,
}

/// The fields of an `Authorization` header.
struct AuthorizationHeader<'a> {
    account: &'a str,
    /// For example `20260131/us-east-1/s3/aws4_request`.
    scope: &'a str,
    /// For example `host;x-amz-date`.
    signed_headers: &'a str,
    signature: &'a str,
}

impl<'a> AuthorizationHeader<'a> {
    /// Returns `None` if the header uses another algorithm, or lacks a field.
    fn parse(header: &'a str) -> Option<Self> {
        let fields = header.strip_prefix(ALGORITHM)?;
        let (account, scope) = field_value(fields, "Credential")?.split_once('/')?;
        Some(Self {
            account,
            scope,
            signed_headers: field_value(fields, "SignedHeaders")?,
            signature: field_value(fields, "Signature")?,
        })
    }
}

/// Finds a value in a list such as `a=1, b=2`.
fn field_value<'a>(fields: &'a str, name: &str) -> Option<&'a str> {
    fields.split(',').find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='))
}

impl S3Account<'_> {
    /// Whether this account has signed the request.
    pub(in crate::mcp) fn has_signed(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
    ) -> bool {
        let header = headers.get("authorization").and_then(|value| value.to_str().ok());
        let Some(claimed) = header.and_then(AuthorizationHeader::parse) else { return false };

        let expected = self.signature(method, uri, headers, claimed.signed_headers, claimed.scope);
        claimed.account == self.access_key_id && expected.as_deref() == Some(claimed.signature)
    }

    /// Adds the headers that sign a request without a body. `now` has the form `20260131T235959Z`.
    pub(in crate::mcp) fn sign(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &mut HeaderMap,
        now: &str,
    ) -> anyhow::Result<()> {
        let day = now.split('T').next().unwrap_or_default();
        let scope = format!("{day}/us-east-1/s3/aws4_request");
        headers.insert(DATE_HEADER, now.parse()?);
        headers.insert(CONTENT_HASH_HEADER, sha256_hex(b"").parse()?);

        let signed_headers = format!("host;{CONTENT_HASH_HEADER};{DATE_HEADER}");
        let signature = self
            .signature(method, uri, headers, &signed_headers, &scope)
            .ok_or_else(|| anyhow::anyhow!("the request has no host"))?;

        let credential = format!("{ALGORITHM} Credential={}/{scope}", self.access_key_id);
        let authorization =
            format!("{credential}, SignedHeaders={signed_headers}, Signature={signature}");
        headers.insert("authorization", authorization.parse()?);
        Ok(())
    }

    /// Computes the request's signature, in hex. Returns `None` if a signed header is missing.
    fn signature(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
        signed_headers: &str,
        scope: &str,
    ) -> Option<String> {
        let request = canonical_request(method, uri, headers, signed_headers)?;
        let request_hash = sha256_hex(request.as_bytes());
        let date = headers.get(DATE_HEADER)?.to_str().ok()?;
        let string_to_sign = format!("{ALGORITHM}\n{date}\n{scope}\n{request_hash}");

        let tag = hmac::sign(&self.signing_key(scope), string_to_sign.as_bytes());
        Some(hex::encode(tag.as_ref()))
    }

    /// Derives the key from the secret, with one HMAC for each part of the scope.
    fn signing_key(&self, scope: &str) -> hmac::Key {
        let mut key = hmac::Key::new(HMAC_SHA256, format!("AWS4{}", self.secret).as_bytes());
        for part in scope.split('/') {
            let tag = hmac::sign(&key, part.as_bytes());
            key = hmac::Key::new(HMAC_SHA256, tag.as_ref());
        }
        key
    }
}

/// Writes the request in the normal form that is signed. Returns `None` if a header is missing.
fn canonical_request(
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
    signed_headers: &str,
) -> Option<String> {
    let mut request = format!("{method}\n{}\n{}\n", uri.path(), canonical_query(uri));

    for name in signed_headers.split(';') {
        let value = headers.get(name)?.to_str().ok()?;
        let words: Vec<&str> = value.split_whitespace().collect();
        let _ = writeln!(request, "{name}:{}", words.join(" "));
    }

    let content_hash = headers.get(CONTENT_HASH_HEADER)?.to_str().ok()?;
    let _ = write!(request, "\n{signed_headers}\n{content_hash}");
    Some(request)
}

/// Returns the query with its parameters sorted.
fn canonical_query(uri: &Uri) -> String {
    let query = uri.query().unwrap_or_default();
    let mut parameters: Vec<String> =
        query.split('&').filter(|part| !part.is_empty()).map(canonical_parameter).collect();
    parameters.sort();
    parameters.join("&")
}

/// Returns a query parameter as it is signed. A parameter without a value gets an empty one.
fn canonical_parameter(parameter: &str) -> String {
    if parameter.contains('=') { parameter.to_owned() } else { format!("{parameter}=") }
}

fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes).as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    /// The example of the documentation: the account, and two requests with their signatures.
    const EXAMPLE: S3Account<'_> = S3Account {
        access_key_id: "AKIAIOSFODNN7EXAMPLE",
        secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
    };

    fn signed_by_example(uri: &str, signature: &str) -> (Uri, HeaderMap) {
        let mut headers = HeaderMap::new();
        let credential = format!(
            "{ALGORITHM} Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request"
        );
        for (name, value) in [
            ("host", "examplebucket.s3.amazonaws.com"),
            (
                CONTENT_HASH_HEADER,
                "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
            ),
            (DATE_HEADER, "20130524T000000Z"),
            (
                "authorization",
                &format!(
                    "{credential},SignedHeaders=host;{CONTENT_HASH_HEADER};{DATE_HEADER},Signature={signature}"
                ),
            ),
        ] {
            headers.insert(name, value.parse().expect("a value"));
        }
        (uri.parse().expect("an address"), headers)
    }

    #[rstest]
    #[case("/?lifecycle", "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543")]
    #[case(
        "/?prefix=J&max-keys=2",
        "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"
    )]
    fn a_request_is_signed_as_the_documentation_shows(#[case] uri: &str, #[case] signature: &str) {
        let (uri, headers) = signed_by_example(uri, signature);
        assert!(EXAMPLE.has_signed(&Method::GET, &uri, &headers));
        assert!(!EXAMPLE.has_signed(&Method::PUT, &uri, &headers), "another request");
        assert!(
            !S3Account { secret: "another", ..EXAMPLE }.has_signed(&Method::GET, &uri, &headers),
            "another secret"
        );
        assert!(
            !S3Account { access_key_id: "another", ..EXAMPLE }.has_signed(
                &Method::GET,
                &uri,
                &headers
            ),
            "another account"
        );
        assert!(!EXAMPLE.has_signed(&Method::GET, &uri, &HeaderMap::new()), "no signature");
    }

    #[test]
    fn what_this_client_signs_is_what_the_documentation_shows() -> anyhow::Result<()> {
        let expected = "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7";
        let (uri, example) = signed_by_example("/?max-keys=2&prefix=J", expected);
        let mut headers = HeaderMap::from_iter([(http::header::HOST, example["host"].clone())]);
        EXAMPLE.sign(&Method::GET, &uri, &mut headers, "20130524T000000Z")?;
        assert!(headers["authorization"].to_str()?.ends_with(expected));
        Ok(())
    }
}
