//! Chooses the proxy for a URL by the rules of Go's `net/http`, as Docker does.

use ipnet::IpNet;
use std::net::IpAddr;
use ureq::http::Uri;

/// Returns the address of the proxy for `url`, or `None` for a direct connection. `environment`
/// returns the value of an environment variable.
pub fn for_url(url: &str, environment: impl Fn(&str) -> Option<String>) -> Option<String> {
    let uri: Uri = url.parse().ok()?;
    let is_https = uri.scheme_str() == Some("https");
    let host = uri.host()?.trim_matches(['[', ']']).to_lowercase();
    let default_port = if is_https { 443 } else { 80 };
    let port = uri.port_u16().unwrap_or(default_port);

    let is_local =
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    let no_proxy = read_variable(&environment, "NO_PROXY").unwrap_or_default().to_lowercase();
    if is_local || no_proxy.split(',').any(|entry| exempts(entry.trim(), &host, port)) {
        return None;
    }

    let variable = if is_https { "HTTPS_PROXY" } else { "HTTP_PROXY" };
    // Go leaves the name for a SOCKS proxy to resolve, and ureq does that only for `socks5h`.
    Some(read_variable(&environment, variable)?.replacen("socks5://", "socks5h://", 1))
}

/// Reads a variable by its name in upper case, or else in lower case. An empty value is ignored.
fn read_variable(environment: &impl Fn(&str) -> Option<String>, name: &str) -> Option<String> {
    let non_empty = |name: &str| environment(name).filter(|value| !value.is_empty());
    non_empty(name).or_else(|| non_empty(&name.to_lowercase()))
}

/// Whether an entry of `NO_PROXY` matches a host and port. An entry is `*`, a network in CIDR
/// notation, or an address or domain with an optional port.
fn exempts(entry: &str, host: &str, port: u16) -> bool {
    if let Ok(network) = entry.parse::<IpNet>() {
        return host.parse::<IpAddr>().is_ok_and(|address| network.contains(&address));
    }
    if entry == "*" || entry == host {
        return true;
    }

    let without_port = entry.strip_suffix(&format!(":{port}")).unwrap_or(entry);
    let name = without_port.trim_matches(['[', ']']);
    name == host || is_subdomain(host, name)
}

/// Whether `host` is a name below `domain`, which may begin with `.` or `*.`.
fn is_subdomain(host: &str, domain: &str) -> bool {
    if domain.is_empty() || host.parse::<IpAddr>().is_ok() {
        return false;
    }
    let suffix = domain.trim_start_matches(['*', '.']);
    host.strip_suffix(suffix).is_some_and(|labels| labels.ends_with('.'))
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
        let found = for_url(url, |name| {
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
    #[case("https://[fd00::1]/v2/", "10.0.0.0/8, FD00::/8", true)]
    #[case("https://[fd00::1]/v2/", "0.0.0.0/0", false)]
    #[case("https://10.0.0.1/v2/", "10.0.0.1/33", false)]
    #[case("http://corp.example/v2/", "", true)]
    fn no_proxy_exempts_a_domain_with_its_subdomains(
        #[case] url: &str,
        #[case] exceptions: &str,
        #[case] direct: bool,
    ) {
        assert_eq!(is_direct(url, exceptions), direct);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn a_network_exempts_the_addresses_with_its_prefix(rest in 0..1u32 << 24, bit in 8..32u32, length in 8..=32u32) {
            let network = 10 << 24 | rest;
            let url = format!("https://{}/", Ipv4Addr::from(network ^ 1 << (31 - bit)));
            prop_assert_eq!(is_direct(&url, &format!("{}/{length}", Ipv4Addr::from(network))), bit >= length);
        }
    }
}
