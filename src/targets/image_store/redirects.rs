//! Follows the redirects of a registry and of its token service.

use super::{
    ImageError,
    connection::{Connection, Method},
};
use ureq::{
    Body,
    http::{Response, header},
};

/// More than any registry needs between a blob's address and the blob.
const REDIRECTS: usize = 8;

/// The answer at the end of all redirects, with its address. `authorization` gives the login for
/// each address.
pub(super) fn follow<'a>(
    connection: &Connection,
    method: Method,
    url: &str,
    accept: &str,
    authorization: impl Fn(&str) -> Option<&'a str>,
) -> Result<(Response<Body>, String), ImageError> {
    let mut url = url.to_owned();
    for _ in 0..=REDIRECTS {
        let answer = connection.ask(method, &url, accept, authorization(&url))?;
        if !answer.status().is_redirection() {
            return Ok((answer, url));
        }
        let place = answer.headers().get(header::LOCATION).and_then(|place| place.to_str().ok());
        url = place.and_then(|place| beside(&url, place)).ok_or_else(|| {
            connection.unreachable("it redirects to an address that cannot be used")
        })?;
    }
    Err(connection.unreachable("it redirects in a circle"))
}

/// The address that `place` means in an answer of `url`; never from HTTPS to HTTP.
fn beside(url: &str, place: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    match place {
        _ if place.starts_with("https://")
            || (place.starts_with("http://") && scheme == "http") =>
        {
            Some(place.to_owned())
        }
        _ if place.starts_with("//") => Some(format!("{scheme}:{place}")),
        _ if place.starts_with('/') => {
            Some(format!("{scheme}://{}{place}", rest.split('/').next()?))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("/c?d", Some("https://a:1/c?d"))]
    #[case("//b/c", Some("https://b/c"))]
    #[case("https://b/c", Some("https://b/c"))]
    #[case("http://b/c", None)]
    #[case("file:///etc/passwd", None)]
    fn a_redirect_never_gives_up_encryption(#[case] place: &str, #[case] expected: Option<&str>) {
        assert_eq!(beside("https://a:1/v2/x", place).as_deref(), expected);
    }
}
