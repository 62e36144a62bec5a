//! Chooses the proxy for a URL by the rules of Go's `net/http`, as Docker does.

use std::net::IpAddr;
use ureq::http::Uri;

/// The proxy's address; `None` for a direct connection.
pub(super) fn of(url: &str, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let variable = |name: &str| {
        [name.to_owned(), name.to_lowercase()]
            .iter()
            .find_map(|name| variable(name).filter(|value| !value.is_empty()))
    };
    let uri: Uri = url.parse().ok()?;
    let (name, port) =
        if uri.scheme_str() == Some("https") { ("HTTPS_PROXY", 443) } else { ("HTTP_PROXY", 80) };
    let (host, port) =
        (uri.host()?.trim_matches(['[', ']']).to_lowercase(), uri.port_u16().unwrap_or(port));
    let is_local =
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    let exceptions = variable("NO_PROXY").unwrap_or_default().to_lowercase();
    variable(name).filter(|_| {
        !is_local && !exceptions.split(',').any(|entry| exempts(entry.trim(), &host, port))
    })
}

fn exempts(entry: &str, host: &str, port: u16) -> bool {
    if let Some((network, length)) = entry.split_once('/') {
        let is_within = || {
            let differing = match (network.parse().ok()?, host.parse().ok()?) {
                (IpAddr::V4(network), IpAddr::V4(host)) => {
                    (network.to_bits() ^ host.to_bits()).leading_zeros()
                }
                (IpAddr::V6(network), IpAddr::V6(host)) => {
                    (network.to_bits() ^ host.to_bits()).leading_zeros()
                }
                _ => return None,
            };
            Some(differing >= length.parse().ok()?)
        };
        return is_within().unwrap_or(false);
    }
    let name = entry.strip_suffix(&format!(":{port}")).unwrap_or(entry).trim_matches(['[', ']']);
    let is_below = host
        .strip_suffix(name.trim_start_matches(['*', '.']))
        .is_some_and(|rest| rest.ends_with('.'));
    entry == "*"
        || entry == host
        || name == host
        || is_below && !name.is_empty() && host.parse::<IpAddr>().is_err()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::net::Ipv4Addr;

    fn is_direct(url: &str, exceptions: &str) -> bool {
        let variables = [
            ("https_proxy", "http://proxy:3128"),
            ("ALL_PROXY", "socks5://other"),
            ("NO_PROXY", exceptions),
        ];
        let found = of(url, |name| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        });
        found.inspect(|proxy| assert_eq!(proxy, "http://proxy:3128")).is_none()
    }

    #[rstest::rstest]
    #[case("https://registry.corp.example/v2/", "a, corp.example", true)]
    #[case("https://corp.example/v2/", "corp.example", true)]
    #[case("https://corp.example/v2/", ".corp.example", false)]
    #[case("https://mycorp.example/v2/", "corp.example", false)]
    #[case("https://corp.example:5000/v2/", "corp.example:5000", true)]
    #[case("https://corp.example/v2/", "corp.example:5000", false)]
    #[case("https://corp.example/v2/", "*", true)]
    #[case("https://corp.example/v2/", "", false)]
    #[case("http://corp.example/v2/", "", true)]
    fn no_proxy_exempts_a_domain_with_its_subdomains(
        #[case] url: &str,
        #[case] exceptions: &str,
        #[case] direct: bool,
    ) {
        assert_eq!(is_direct(url, exceptions), direct);
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn a_network_exempts_the_addresses_with_its_prefix(rest in 0..1u32 << 24, bit in 8..32u32, length in 8..=32u32) {
            let network = 10 << 24 | rest;
            let url = format!("https://{}/", Ipv4Addr::from(network ^ 1 << (31 - bit)));
            prop_assert_eq!(is_direct(&url, &format!("{}/{length}", Ipv4Addr::from(network))), bit >= length);
        }
    }
}
