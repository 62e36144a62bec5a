//! Follows the HTTP redirects of an image registry and of its token service.

use super::{
    ImageError,
    connection::{Method, RegistryConnection},
};
use ureq::{
    Body,
    http::{Response, header},
};

/// More redirects than any registry needs to reach a blob.
const MAX_REDIRECTS: usize = 8;

/// The response at the end of all redirects.
pub(super) struct FinalResponse {
    pub(super) response: Response<Body>,
    /// The URL that sent the response.
    pub(super) url: String,
}

/// Sends a request and follows its redirects. `authorization_for` returns the `Authorization`
/// header for each URL, so that the caller decides which hosts get the login.
pub(super) fn follow_redirects<'a>(
    connection: &RegistryConnection,
    method: Method,
    url: &str,
    accept: &str,
    authorization_for: impl Fn(&str) -> Option<&'a str>,
) -> Result<FinalResponse, ImageError> {
    let mut url = url.to_owned();
    for _ in 0..=MAX_REDIRECTS {
        let response = connection.send(method, &url, accept, authorization_for(&url))?;
        if !response.status().is_redirection() {
            return Ok(FinalResponse { response, url });
        }

        let location =
            response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok());
        let Some(next_url) = location.and_then(|location| resolve_location(&url, location)) else {
            return Err(
                connection.unreachable_error("it redirects to an address that cannot be used")
            );
        };
        url = next_url;
    }
    Err(connection.unreachable_error("it redirects in a circle"))
}

/// Returns the absolute URL for the `Location` header in a response from `url`. `None` for a
/// relative path, for other schemes, and for a redirect from HTTPS to HTTP.
fn resolve_location(url: &str, location: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let stays_on_http = scheme == "http" && location.starts_with("http://");

    if location.starts_with("https://") || stays_on_http {
        Some(location.to_owned())
    } else if location.starts_with("//") {
        Some(format!("{scheme}:{location}"))
    } else if location.starts_with('/') {
        let host = rest.split('/').next()?;
        Some(format!("{scheme}://{host}{location}"))
    } else {
        None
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
        assert_eq!(resolve_location("https://a:1/v2/x", place).as_deref(), expected);
    }
}
