//! Signatures of requests to S3, version 4:
//! <https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html>.

use http::{HeaderMap, Method, Uri};
use ring::{
    digest::{SHA256, digest},
    hmac::{self, HMAC_SHA256},
};
use std::fmt::Write as _;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const DATE: &str = "x-amz-date";
const CONTENT: &str = "x-amz-content-sha256";

/// An account: its name, and the secret with which it signs.
pub(in crate::systems::mcp) struct Account<'a> {
    pub(in crate::systems::mcp) name: &'a str,
    pub(in crate::systems::mcp) secret: &'a str,
}

/// What an `Authorization` header says.
struct Claim<'a> {
    account: &'a str,
    /// `20260131/us-east-1/s3/aws4_request`.
    scope: &'a str,
    /// `host;x-amz-date`.
    headers: &'a str,
    signature: &'a str,
}

impl<'a> Claim<'a> {
    fn read(header: &'a str) -> Option<Self> {
        let fields = header.strip_prefix(ALGORITHM)?;
        let field = |name: &str| {
            fields.split(',').find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='))
        };
        let (account, scope) = field("Credential")?.split_once('/')?;
        Some(Self {
            account,
            scope,
            headers: field("SignedHeaders")?,
            signature: field("Signature")?,
        })
    }
}

impl Account<'_> {
    /// Whether this account has signed the request.
    pub(in crate::systems::mcp) fn has_signed(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
    ) -> bool {
        let header = headers.get("authorization").and_then(|value| value.to_str().ok());
        let Some(claim) = header.and_then(Claim::read) else { return false };
        let signature = self.tag(method, uri, headers, claim.headers, claim.scope);
        claim.account == self.name
            && signature.is_some_and(|signature| hex(signature.as_ref()) == claim.signature)
    }

    /// Signs a request without a body; `now` is `20260131T235959Z`.
    pub(in crate::systems::mcp) fn sign(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &mut HeaderMap,
        now: &str,
    ) -> anyhow::Result<()> {
        let scope =
            format!("{}/us-east-1/s3/aws4_request", now.split('T').next().unwrap_or_default());
        headers.insert(DATE, now.parse()?);
        headers.insert(CONTENT, hex(digest(&SHA256, b"").as_ref()).parse()?);
        let signed = format!("host;{CONTENT};{DATE}");
        let signature = self
            .tag(method, uri, headers, &signed, &scope)
            .ok_or_else(|| anyhow::anyhow!("the request has no host"))?;
        let credential = format!("{ALGORITHM} Credential={}/{scope}", self.name);
        headers.insert(
            "authorization",
            format!("{credential}, SignedHeaders={signed}, Signature={}", hex(signature.as_ref()))
                .parse()?,
        );
        Ok(())
    }

    /// `None` where a header is missing that was signed.
    fn tag(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
        signed: &str,
        scope: &str,
    ) -> Option<hmac::Tag> {
        let mut query: Vec<String> = uri
            .query()
            .unwrap_or_default()
            .split('&')
            .filter(|part| !part.is_empty())
            .map(pair)
            .collect();
        query.sort();
        let mut request = format!("{method}\n{}\n{}\n", uri.path(), query.join("&"));
        for name in signed.split(';') {
            let value = headers.get(name)?.to_str().ok()?;
            let _ = writeln!(
                request,
                "{name}:{}",
                value.split_whitespace().collect::<Vec<_>>().join(" ")
            );
        }
        let content = headers.get(CONTENT)?.to_str().ok()?;
        let _ = write!(request, "\n{signed}\n{content}");
        let date = headers.get(DATE)?.to_str().ok()?;
        let text = format!(
            "{ALGORITHM}\n{date}\n{scope}\n{}",
            hex(digest(&SHA256, request.as_bytes()).as_ref())
        );
        let secret = hmac::Key::new(HMAC_SHA256, format!("AWS4{}", self.secret).as_bytes());
        let key = scope.split('/').fold(secret, |key, part| {
            hmac::Key::new(HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref())
        });
        Some(hmac::sign(&key, text.as_bytes()))
    }
}

/// A parameter without a value is signed with an empty one.
fn pair(parameter: &str) -> String {
    if parameter.contains('=') { parameter.to_owned() } else { format!("{parameter}=") }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    /// The example of the documentation: the account, and two requests with their signatures.
    const EXAMPLE: Account<'_> = Account {
        name: "AKIAIOSFODNN7EXAMPLE",
        secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
    };

    fn signed_by_example(uri: &str, signature: &str) -> (Uri, HeaderMap) {
        let mut headers = HeaderMap::new();
        let credential = format!(
            "{ALGORITHM} Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request"
        );
        for (name, value) in [
            ("host", "examplebucket.s3.amazonaws.com"),
            (CONTENT, "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"),
            (DATE, "20130524T000000Z"),
            (
                "authorization",
                &format!("{credential},SignedHeaders=host;{CONTENT};{DATE},Signature={signature}"),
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
            !Account { secret: "another", ..EXAMPLE }.has_signed(&Method::GET, &uri, &headers),
            "another secret"
        );
        assert!(
            !Account { name: "another", ..EXAMPLE }.has_signed(&Method::GET, &uri, &headers),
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
