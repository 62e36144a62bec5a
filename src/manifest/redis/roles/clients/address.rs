//! Parses the address of a Redis: a URL, a list of hosts, or a .NET connection string.

use super::settings::is_placeholder;
use crate::base::{products, redact::percent_decoded};

#[derive(Clone, Default, PartialEq)]
#[cfg_attr(test, derive(Debug))]
pub(in crate::manifest) struct Address {
    /// Each with its port, if one is written. A host may be a placeholder.
    pub(in crate::manifest) hosts: Vec<(String, Option<u16>)>,
    /// Its scheme says that it is a Redis.
    pub(in crate::manifest) is_url: bool,
    pub(in crate::manifest) has_sentinels: bool,
    pub(in crate::manifest) master: Option<String>,
    pub(in crate::manifest) user: Option<String>,
    pub(in crate::manifest) password: Option<String>,
    pub(in crate::manifest) database: Option<u32>,
    pub(in crate::manifest) tls: Option<bool>,
    /// Why clients cannot parse the URL.
    pub(in crate::manifest) flaw: Option<&'static str>,
}

impl Address {
    /// `None` if the text is no such address.
    pub(in crate::manifest) fn parse(text: &str) -> Option<Self> {
        let (text, mut address) =
            (text.trim().trim_start_matches('[').trim_end_matches(']'), Self::default());
        let parts = || {
            text.split([',', ';'])
                .map(|part| part.trim().trim_matches(['"', '\'']))
                .filter(|part| !part.is_empty())
        };
        if parts().all(|part| part.contains("://")) {
            parts().try_for_each(|url| address.read_url(url))?;
        } else if parts().next()?.contains("://") {
            address.read_url(text)?;
        } else {
            for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
                match part.split_once('=') {
                    Some((name, value)) => {
                        address.tls.get_or_insert(false);
                        address.read_option(name, value);
                    }
                    None => address
                        .hosts
                        .extend(part.split([' ', ';']).map(host).collect::<Option<Vec<_>>>()?),
                }
            }
        }
        (address.is_url || !address.hosts.is_empty()).then_some(address)
    }

    /// The hosts in any text, such as a script: words with a scheme, a port or dots. With `bare`,
    /// each word counts.
    pub(super) fn within(text: &str, bare: bool) -> impl Iterator<Item = Self> {
        let words =
            text.split(|letter: char| letter.is_whitespace() || ",;\"'=()[]{}".contains(letter));
        words
            .filter(move |word| bare || word.contains(['.', ':']))
            .filter_map(move |word| Self::of_word(word, bare))
    }

    fn of_word(word: &str, bare: bool) -> Option<Self> {
        let has_scheme = word.contains("://");
        let rest = word.split_once("://").map_or(word, |(_, rest)| rest);
        let rest = rest.rsplit_once('@').map_or(rest, |(_, rest)| rest);
        let (authority, path) = rest.split_once(['/', '?']).unwrap_or((rest, ""));
        // The port of a URL may be filled in later.
        let without_port = authority.split_once(':').filter(|_| has_scheme).map(|(name, _)| name);
        let (name, port) = [authority]
            .into_iter()
            .chain(without_port)
            .filter(|text| !is_placeholder(text))
            .find_map(host)?;
        let looks_like_a_host = has_scheme || port.is_some() || name.contains('.');
        (bare || looks_like_a_host).then(|| Self {
            hosts: vec![(name, port)],
            database: path.parse().ok(),
            ..Self::default()
        })
    }

    fn read_url(&mut self, url: &str) -> Option<()> {
        let (scheme, rest) = url.split_once("://")?;
        let scheme = scheme.to_lowercase();
        let has = |words: &[&str]| scheme.split(['+', '-']).any(|word| words.contains(&word));
        let has_tls_scheme = scheme
            .split(['+', '-'])
            .filter_map(|word| word.strip_suffix('s'))
            .any(|word| products::SCHEMES.contains(&word));
        self.is_url = has(&products::SCHEMES) || has_tls_scheme || has(&["sentinel"]);
        if has(&["socket", "unix"]) || !self.is_url && !has(&["tcp", "tls"]) {
            return None;
        }
        self.has_sentinels = has(&["sentinel"]);
        self.tls = Some(has_tls_scheme || has(&["tls", "ssl"]));
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        if login.contains(['/', '?', '#']) && !is_placeholder(login) {
            self.flaw = Some("its password has a `/`, `?` or `#` that is not percent-encoded");
        }
        let decoded = |text: &str| {
            (!text.is_empty()).then(|| String::from_utf8_lossy(&percent_decoded(text)).into_owned())
        };
        (self.user, self.password) = (decoded(user), decoded(password));
        let (rest, fragment) = rest.split_once('#').unwrap_or((rest, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        match authority.split(',').map(host).collect::<Option<Vec<_>>>() {
            Some(hosts) => self.hosts.extend(hosts),
            None => self.flaw = Some("it has no valid host and port"),
        }
        for part in path.split('/').chain([fragment]).filter(|part| !part.is_empty()) {
            match part.parse() {
                Ok(database) => self.database = self.database.or(Some(database)),
                Err(_) if self.has_sentinels => self.master = Some(part.to_owned()),
                Err(_) => {}
            }
        }
        for (name, value) in query.split('&').filter_map(|option| option.split_once('=')) {
            self.read_option(name, &decoded(value).unwrap_or_default());
        }
        Some(())
    }

    fn read_option(&mut self, name: &str, value: &str) {
        let text = Some(value.to_owned()).filter(|value| !value.is_empty());
        match name.trim().to_lowercase().replace('_', "").as_str() {
            "password" => self.password = text,
            "user" | "username" => self.user = text,
            "db" | "database" | "defaultdatabase" => self.database = value.parse().ok(),
            "ssl" | "tls" => self.tls = Some(value.eq_ignore_ascii_case("true")),
            "servicename" | "mastername" | "sentinelmasterid" => {
                (self.master, self.has_sentinels) = (text, true);
            }
            _ => {}
        }
    }
}

/// `redis` or `redis:6379`.
fn host(text: &str) -> Option<(String, Option<u16>)> {
    let text = text.trim().trim_matches(['"', '\'']);
    if is_placeholder(text) || text.starts_with('[') {
        return Some((text.to_owned(), None));
    }
    let (name, port) = match text.split_once(':') {
        Some((name, port)) => (name, Some(port.parse().ok()?)),
        None => (text, None),
    };
    let is_name = !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    is_name.then(|| (name.to_lowercase(), port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn summary(address: &Address) -> String {
        let Address { hosts, master, user, password, database, tls, .. } = address;
        let hosts: Vec<String> =
            hosts.iter().map(|(host, port)| format!("{host}:{}", port.unwrap_or(0))).collect();
        let [master, user, password] =
            [master, user, password].map(|text| text.as_deref().unwrap_or("-"));
        format!("{} {master} {user} {password} {} {tls:?}", hosts.join("+"), database.unwrap_or(0))
    }

    #[rstest::rstest]
    #[case("cache", "cache:0 - - - 0 None")]
    #[case("a:26379, b:26379", "a:26379+b:26379 - - - 0 None")]
    #[case("rediss://ann:p%40w,1@Cache:6380/2", "cache:6380 - ann p@w,1 2 Some(true)")]
    #[case("redis://cache?db=3&password=pw", "cache:0 - - pw 3 Some(false)")]
    #[case(
        "sentinel://:pw@a:26379/1;sentinel://:pw@b:26379/1",
        "a:26379+b:26379 - - pw 1 Some(false)"
    )]
    #[case(
        "redis+sentinel://:pw@a:26379,b:26379/main/4",
        "a:26379+b:26379 main - pw 4 Some(false)"
    )]
    #[case("redis-sentinel://a/0#main", "a:0 main - - 0 Some(false)")]
    #[case(
        "a:6379,b:6379,password=p;w=,ssl=True,user=ann,defaultDatabase=2,serviceName=main",
        "a:6379+b:6379 main ann p;w= 2 Some(true)"
    )]
    fn an_address_is_read(#[case] text: &str, #[case] expected: &str) {
        assert_eq!(summary(&Address::parse(text).expect("an address")), expected);
    }

    #[rstest::rstest]
    #[case("postgres://db:5432", None)]
    #[case("redis+socket:///run/redis.sock", None)]
    #[case("local:cache:6379", None)]
    #[case("redis://cache:port", Some(true))]
    #[case("redis://:a/b@cache", Some(true))]
    #[case("redis://:$(PASSWORD)@${HOST}:${PORT}", Some(false))]
    fn a_flaw_is_no_other_protocol(#[case] text: &str, #[case] has_flaw: Option<bool>) {
        assert_eq!(Address::parse(text).map(|address| address.flaw.is_some()), has_flaw);
    }

    #[rstest::rstest]
    #[case("redis://:pw@redis:6379/2", false, vec![("redis", Some(6379), Some(2))])]
    #[case("redis-0.h:6379,redis-1.h:6379,abortConnect=false", false, vec![("redis-0.h", Some(6379), None), ("redis-1.h", Some(6379), None)])]
    #[case("redis", true, vec![("redis", None, None)])]
    #[case("redis", false, vec![])]
    #[case("tcp://redis:$PORT", false, vec![("redis", None, None)])]
    #[case("redis-cli -h redis.a.svc ping", false, vec![("redis.a.svc", None, None)])]
    #[case("name: redis", false, vec![])]
    fn hosts_are_found_in_texts(
        #[case] text: &str,
        #[case] bare: bool,
        #[case] hosts: Vec<(&str, Option<u16>, Option<u32>)>,
    ) {
        let found: Vec<_> = Address::within(text, bare).collect();
        let seen: Vec<_> = found
            .iter()
            .map(|address| (address.hosts[0].0.as_str(), address.hosts[0].1, address.database))
            .collect();
        assert_eq!(seen, hosts);
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn any_encoded_password_comes_back(password in "[ -~é]{1,12}", port: u16, database: u32) {
            let encoded: String = password.bytes().map(|byte| format!("%{byte:02X}")).collect();
            let address = Address::parse(&format!("redis://:{encoded}@cache:{port}/{database}")).expect("an address");
            prop_assert_eq!((address.password, address.database, address.flaw), (Some(password), Some(database), None));
            prop_assert_eq!(address.hosts, [("cache".to_owned(), Some(port))]);
        }

        #[test]
        fn no_host_holds_a_password(text in "(redis://)?[aé:/@,;=?#% ]{0,20}") {
            prop_assert!(Address::parse(&text).iter().flat_map(|address| &address.hosts).all(|(host, _)| !host.contains([':', '@'])));
        }
    }
}
