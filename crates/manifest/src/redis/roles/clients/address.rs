//! Parses the address of a Redis: a URL, a list of hosts, or a .NET connection string.
//!
//! The texts come from the settings of an application, and may hold placeholders that a shell or a
//! template fills in later, such as `${HOST}`.

use super::settings::is_placeholder;
use percent_encoding::percent_decode_str;
use redis_conformance_base::products;

/// The parts of an address, as a client is given it.
#[derive(Clone, Default, PartialEq)]
#[cfg_attr(test, derive(Debug))]
pub(crate) struct ParsedAddress {
    /// Each host with its port, if one is written. A host may be a placeholder.
    pub(crate) hosts: Vec<(String, Option<u16>)>,
    /// Whether the address is a URL with a scheme of Redis or Sentinel.
    pub(crate) is_url: bool,
    /// Whether the hosts are Sentinels.
    pub(crate) has_sentinels: bool,
    /// The name of the master that the Sentinels are asked for.
    pub(crate) master: Option<String>,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) database: Option<u32>,
    /// Whether the client uses TLS. `None` if the address does not say.
    pub(crate) tls: Option<bool>,
    /// Why clients cannot parse the URL.
    pub(crate) flaw: Option<&'static str>,
}

impl ParsedAddress {
    /// Parses a text that is an address as a whole. `None` if it is not one.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        // The text may be a list such as `["a:6379", "b:6379"]`.
        let text = text.trim().trim_start_matches('[').trim_end_matches(']');
        let parts: Vec<&str> =
            text.split([',', ';']).map(unquote).filter(|part| !part.is_empty()).collect();

        let mut address = Self::default();
        if parts.iter().all(|part| part.contains("://")) {
            for url in parts {
                address.read_url(url)?;
            }
        } else if parts.first()?.contains("://") {
            // Only the first part has a scheme, so this is one URL with several hosts, such as
            // `redis://a:6379,b:6379`.
            address.read_url(text)?;
        } else {
            address.read_connection_string(text)?;
        }

        if address.is_url || !address.hosts.is_empty() { Some(address) } else { None }
    }

    /// Finds the addresses in any text, such as a script. A word counts if it has a scheme, a port
    /// or a dot. With `accepts_bare_names`, every word that is a valid host name counts.
    pub(super) fn find_in_text(text: &str, accepts_bare_names: bool) -> impl Iterator<Item = Self> {
        text.split(|letter: char| letter.is_whitespace() || ",;\"'=()[]{}".contains(letter))
            .filter(move |word| accepts_bare_names || word.contains(['.', ':']))
            .filter_map(move |word| Self::from_word(word, accepts_bare_names))
    }

    /// Reads one word as a host, or as a URL with a single host. `None` if it is neither.
    fn from_word(word: &str, accepts_bare_names: bool) -> Option<Self> {
        let has_scheme = word.contains("://");
        let after_scheme = word.split_once("://").map_or(word, |(_, rest)| rest);
        let after_login = after_scheme.rsplit_once('@').map_or(after_scheme, |(_, rest)| rest);
        let (host_and_port, path) = after_login.split_once(['/', '?']).unwrap_or((after_login, ""));

        let (name, port) = match parse_literal_host(host_and_port) {
            Some(host) => host,
            // In `redis://cache:$PORT`, the port is a placeholder but the host is still known.
            None if has_scheme => {
                let (name, _) = host_and_port.split_once(':')?;
                parse_literal_host(name)?
            }
            None => return None,
        };

        let looks_like_a_host = has_scheme || port.is_some() || name.contains('.');
        if !accepts_bare_names && !looks_like_a_host {
            return None;
        }
        Some(Self { hosts: vec![(name, port)], database: path.parse().ok(), ..Self::default() })
    }

    /// Reads hosts and options, such as `a:6379,b:6379,password=x`. `None` if a host is invalid.
    fn read_connection_string(&mut self, text: &str) -> Option<()> {
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            if let Some((name, value)) = part.split_once('=') {
                // A text with options is a .NET connection string. There, TLS is off unless an
                // option such as `ssl=true` turns it on.
                self.tls.get_or_insert(false);
                self.read_option(name, value);
            } else {
                for host in part.split([' ', ';']) {
                    self.hosts.push(parse_host(host)?);
                }
            }
        }
        Some(())
    }

    /// Reads `SCHEME://LOGIN@HOSTS/PATH?QUERY#FRAGMENT` into `self`. Returns `None` if the scheme
    /// cannot lead to a Redis, as with `http`.
    fn read_url(&mut self, url: &str) -> Option<()> {
        let (scheme, rest) = url.split_once("://")?;
        self.read_scheme(scheme)?;

        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        self.read_login(login);

        let (rest, fragment) = rest.split_once('#').unwrap_or((rest, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (hosts, path) = rest.split_once('/').unwrap_or((rest, ""));
        match hosts.split(',').map(parse_host).collect::<Option<Vec<_>>>() {
            Some(hosts) => self.hosts.extend(hosts),
            None => self.flaw = Some("it has no valid host and port"),
        }

        // The first number is the database. For Sentinels, any other word is the master's name, as
        // in `redis+sentinel://host/mymaster/0` or `redis-sentinel://host/0#mymaster`.
        for part in path.split('/').chain([fragment]).filter(|part| !part.is_empty()) {
            match part.parse() {
                Ok(database) => self.database = self.database.or(Some(database)),
                Err(_) if self.has_sentinels => self.master = Some(part.to_owned()),
                Err(_) => {}
            }
        }

        for (name, value) in query.split('&').filter_map(|option| option.split_once('=')) {
            self.read_option(name, &decode(value));
        }
        Some(())
    }

    /// Reads a scheme such as `rediss` or `redis+sentinel`. `None` for a Unix socket, or for a
    /// protocol other than Redis, TCP and TLS.
    fn read_scheme(&mut self, scheme: &str) -> Option<()> {
        let scheme = scheme.to_lowercase();
        let words: Vec<&str> = scheme.split(['+', '-']).collect();
        let has_any = |wanted: &[&str]| words.iter().any(|word| wanted.contains(word));

        // `rediss` is `redis` with TLS.
        let is_redis_with_tls = words
            .iter()
            .filter_map(|word| word.strip_suffix('s'))
            .any(|word| products::SCHEMES.contains(&word));
        let is_sentinel = has_any(&["sentinel"]);
        let is_redis = has_any(&products::SCHEMES) || is_redis_with_tls || is_sentinel;

        let may_lead_to_redis = is_redis || has_any(&["tcp", "tls"]);
        if !may_lead_to_redis || has_any(&["socket", "unix"]) {
            return None;
        }

        self.is_url = is_redis;
        self.has_sentinels = is_sentinel;
        self.tls = Some(is_redis_with_tls || has_any(&["tls", "ssl"]));
        Some(())
    }

    /// Reads the `USER:PASSWORD` or `PASSWORD` of a URL.
    fn read_login(&mut self, login: &str) {
        if login.contains(['/', '?', '#']) && !is_placeholder(login) {
            self.flaw = Some("its password has a `/`, `?` or `#` that is not percent-encoded");
        }

        let (user, password) = login.split_once(':').unwrap_or(("", login));
        self.user = non_empty(user).map(decode);
        self.password = non_empty(password).map(decode);
    }

    /// Reads an option of a connection string, or a parameter of a URL's query.
    fn read_option(&mut self, name: &str, value: &str) {
        let text = non_empty(value).map(str::to_owned);
        match name.trim().to_lowercase().replace('_', "").as_str() {
            "password" => self.password = text,
            "user" | "username" => self.user = text,
            "db" | "database" | "defaultdatabase" => self.database = value.parse().ok(),
            "ssl" | "tls" => self.tls = Some(value.eq_ignore_ascii_case("true")),
            "servicename" | "mastername" | "sentinelmasterid" => {
                self.master = text;
                self.has_sentinels = true;
            }
            _ => {}
        }
    }
}

/// Parses `redis` or `redis:6379`. A placeholder or an IPv6 address in brackets is returned whole.
fn parse_host(text: &str) -> Option<(String, Option<u16>)> {
    let text = unquote(text);
    if is_placeholder(text) || text.starts_with('[') {
        return Some((text.to_owned(), None));
    }

    let (name, port) = match text.split_once(':') {
        Some((name, port)) => (name, Some(port.parse().ok()?)),
        None => (text, None),
    };
    let is_valid_name = !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if is_valid_name { Some((name.to_lowercase(), port)) } else { None }
}

/// Like [`parse_host`], but rejects a placeholder.
fn parse_literal_host(text: &str) -> Option<(String, Option<u16>)> {
    if is_placeholder(text) { None } else { parse_host(text) }
}

fn unquote(text: &str) -> &str {
    text.trim().trim_matches(['"', '\''])
}

fn non_empty(text: &str) -> Option<&str> {
    if text.is_empty() { None } else { Some(text) }
}

fn decode(percent_encoded: &str) -> String {
    percent_decode_str(percent_encoded).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn summary(address: &ParsedAddress) -> String {
        let ParsedAddress { hosts, master, user, password, database, tls, .. } = address;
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
        assert_eq!(summary(&ParsedAddress::parse(text).expect("an address")), expected);
    }

    #[rstest::rstest]
    #[case("postgres://db:5432", None)]
    #[case("redis+socket:///run/redis.sock", None)]
    #[case("local:cache:6379", None)]
    #[case("redis://cache:port", Some(true))]
    #[case("redis://:a/b@cache", Some(true))]
    #[case("redis://:$(PASSWORD)@${HOST}:${PORT}", Some(false))]
    fn a_flaw_is_no_other_protocol(#[case] text: &str, #[case] has_flaw: Option<bool>) {
        assert_eq!(ParsedAddress::parse(text).map(|address| address.flaw.is_some()), has_flaw);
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
        let found: Vec<_> = ParsedAddress::find_in_text(text, bare).collect();
        let seen: Vec<_> = found
            .iter()
            .map(|address| (address.hosts[0].0.as_str(), address.hosts[0].1, address.database))
            .collect();
        assert_eq!(seen, hosts);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn any_encoded_password_comes_back(password in "[ -~é]{1,12}", port: u16, database: u32) {
            let encoded: String = password.bytes().map(|byte| format!("%{byte:02X}")).collect();
            let address = ParsedAddress::parse(&format!("redis://:{encoded}@cache:{port}/{database}")).expect("an address");
            prop_assert_eq!((address.password, address.database, address.flaw), (Some(password), Some(database), None));
            prop_assert_eq!(address.hosts, [("cache".to_owned(), Some(port))]);
        }

        #[test]
        fn no_host_holds_a_password(text in "(redis://)?[aé:/@,;=?#% ]{0,20}") {
            prop_assert!(ParsedAddress::parse(&text).iter().flat_map(|address| &address.hosts).all(|(host, _)| !host.contains([':', '@'])));
        }
    }
}
