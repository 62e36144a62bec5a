//! Turns the Git remote of a checkout into an address that a CI job can clone. `build.rs` uses it,
//! so that no credentials are compiled into the program.

/// Returns the web address of the repository, without credentials. `None` if the remote is a local
/// folder or is not understood.
pub(super) fn public_url(remote: &str) -> Option<String> {
    let (scheme, (authority, path)) = match remote.split_once("://") {
        Some((scheme, rest)) => (scheme, rest.split_once('/')?),
        None => ("ssh", remote.split_once(':')?),
    };
    let host = authority.rsplit('@').next()?;
    if host.is_empty() || host.contains('/') {
        return None;
    }

    let url = match scheme {
        "http" | "https" => format!("{scheme}://{host}/{path}"),
        // A host without a dot is an alias of the SSH configuration.
        "ssh" if host.contains('.') => format!("https://{}/{path}", host.split(':').next()?),
        _ => return None,
    };
    let has_only_safe_characters =
        url.chars().all(|letter| letter.is_ascii_alphanumeric() || ":/._-~%".contains(letter));
    has_only_safe_characters.then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("https://ann:token@git.example:8443/a/b.git", Some("https://git.example:8443/a/b.git"))]
    #[case("git@git.example:a/b.git", Some("https://git.example/a/b.git"))]
    #[case("ssh://git@git.example:2222/a/b", Some("https://git.example/a/b"))]
    #[case("https://git.example/a?token=x", None)]
    #[case("work:a/b", None)]
    #[case("file:///home/ann/b", None)]
    #[case("../a:b", None)]
    fn only_a_remote_on_a_server_has_an_address(
        #[case] remote: &str,
        #[case] expected: Option<&str>,
    ) {
        assert_eq!(public_url(remote).as_deref(), expected);
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn no_part_of_a_login_is_kept(scheme in "(https://|ssh://|)", login in "[X:/@.%]{1,12}") {
            let url = public_url(&format!("{scheme}{login}@git.example/a/b"));
            assert!(!url.unwrap_or_default().contains('X'));
        }
    }
}
