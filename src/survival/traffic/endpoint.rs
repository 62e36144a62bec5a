//! Where a Redis is and as whom one speaks to it; the password is never printed.

use super::agent::wire::{Address, Route, Tls, TlsSettings, Verify};
use redis::{ConnectionAddr, IntoConnectionInfo};
use serde::{Serialize, Serializer};
use std::{collections::BTreeMap, fmt, str::FromStr};

/// Something that no output of ours shows.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The value itself, for the one place that needs it.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for Secret {
    fn from(value: String) -> Self {
        Self(value)
    }
}

impl From<&str> for Secret {
    fn from(value: &str) -> Self {
        Self(value.to_owned())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str("***")
    }
}

/// A Redis as a client names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Endpoint {
    /// A name or an address; looked up again at each connection.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The ACL user; none is `default`.
    pub username: Option<String>,
    /// The password; none is no AUTH at all.
    pub password: Option<Secret>,
    /// The database.
    pub db: u32,
    /// Whom to trust over TLS; none is plain TCP.
    pub tls: Option<Tls>,
    /// The Sentinels that name at each connection which Redis is the master; host and port are then
    /// not used.
    pub sentinels: Option<Sentinels>,
    /// The whole login of the Sentinels; it replaces the password and TLS in [`Self::sentinels`].
    #[serde(skip)]
    pub sentinel_login: Option<Box<Endpoint>>,
    /// Makes this a cluster client; host and port are then not used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterRoute>,
    /// What is checked of the server's certificate.
    #[serde(skip)]
    pub verify: Verify,
    /// What the client presents over TLS.
    #[serde(skip)]
    pub client_certificate: Option<ClientCertificate>,
    /// `rename-command`: command → its name on this server; empty if it is disabled.
    #[serde(skip)]
    pub renamed: BTreeMap<String, Secret>,
}

/// A TLS client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The certificate chain, as PEM.
    pub chain: Secret,
    /// The private key, as PEM.
    pub key: Secret,
}

/// The way to the master of one slot of a Redis Cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ClusterRoute {
    /// Host and port of the nodes to ask.
    pub seeds: Vec<(String, u16)>,
    /// A key of the slot that the user may read.
    pub key: String,
}

/// Sentinels, any of which may be asked who is master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Sentinels {
    /// The name under which they know it: `mymaster`.
    pub master: String,
    /// Host and port of each.
    pub at: Vec<(String, u16)>,
    /// What they want to hear themselves.
    pub password: Option<Secret>,
    /// Whom to trust when asking them over TLS, each by its host; none is plain TCP.
    pub tls: Option<Tls>,
}

impl Default for Endpoint {
    /// `redis:6379`, database 0, no password.
    fn default() -> Self {
        Self {
            host: "redis".into(),
            port: 6379,
            username: None,
            password: None,
            db: 0,
            tls: None,
            sentinels: None,
            sentinel_login: None,
            cluster: None,
            verify: Verify::Full,
            client_certificate: None,
            renamed: BTreeMap::new(),
        }
    }
}

impl Endpoint {
    /// Without credentials, database 0.
    #[must_use]
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self { host: host.into(), port, ..Self::default() }
    }

    /// The same server, another database.
    #[must_use]
    pub fn database(mut self, db: u32) -> Self {
        self.db = db;
        self
    }

    /// The same credentials and database for this one server, whatever Sentinels or a cluster say.
    #[must_use]
    pub fn at(&self, host: impl Into<String>, port: u16) -> Self {
        Self {
            host: host.into(),
            port,
            sentinels: None,
            sentinel_login: None,
            cluster: None,
            ..self.clone()
        }
    }

    /// The same login at the master that these Sentinels name at each connection. A host may be a
    /// Service.
    #[must_use]
    pub fn via_sentinels(
        &self,
        master: &str,
        sentinel_login: &Self,
        at: Vec<(String, u16)>,
    ) -> Self {
        let login = sentinel_login.at("", 0).database(0);
        let sentinels = Sentinels { master: master.to_owned(), at, password: None, tls: None };
        Self {
            sentinels: Some(sentinels),
            sentinel_login: Some(Box::new(login)),
            cluster: None,
            ..self.clone()
        }
    }

    /// The same login at the cluster node that owns the slot of `key` at each connection. The user
    /// must be allowed to read `key`.
    #[must_use]
    pub fn via_cluster(&self, seeds: Vec<(String, u16)>, key: &str) -> Self {
        Self {
            cluster: Some(ClusterRoute { seeds, key: key.to_owned() }),
            ..self.at(&self.host, self.port).database(0)
        }
    }

    /// The same, whose certificate has this name and not that of the host: a pod that is reached by
    /// its address.
    #[must_use]
    pub fn certified_as(mut self, name: String) -> Self {
        if let Some(tls) = &mut self.tls {
            tls.name = Some(name);
        }
        self
    }

    /// As the agent needs it, each host by the name that `named` gives it.
    pub(super) fn address(&self, named: &dyn Fn(&str) -> String) -> Address {
        let all_named = |hosts: &[(String, u16)]| {
            hosts.iter().map(|(host, port)| (named(host), *port)).collect()
        };
        let cluster = self.cluster.as_ref().map(|cluster| Route::Cluster {
            seeds: all_named(&cluster.seeds),
            key: cluster.key.clone(),
        });
        let sentinels = self.sentinels.as_ref().map(|sentinels| {
            let simple = Self {
                password: sentinels.password.clone(),
                tls: sentinels.tls.clone(),
                ..Self::default()
            };
            let login = Box::new(self.sentinel_login.as_deref().unwrap_or(&simple).address(named));
            Route::Sentinels {
                master: sentinels.master.clone(),
                at: all_named(&sentinels.at),
                login,
            }
        });
        Address {
            host: named(&self.host),
            port: self.port,
            db: self.db,
            username: self.username.clone(),
            password: self.password.as_ref().map(|password| password.expose().to_owned()),
            tls: self.tls.clone().map(|tls| TlsSettings {
                trust: Tls { name: tls.name.as_deref().map(named), ..tls },
                verify: self.verify,
                identity: self
                    .client_certificate
                    .clone()
                    .map(|certificate| (certificate.chain.0, certificate.key.0)),
            }),
            renamed: self
                .renamed
                .iter()
                .map(|(command, name)| (command.to_ascii_uppercase(), name.0.clone()))
                .collect(),
            route: sentinels.or(cluster),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.sentinels, &self.cluster) {
            (Some(sentinels), _) => {
                write!(f, "the master {} in database {}", sentinels.master, self.db)
            }
            (None, Some(cluster)) => {
                write!(f, "the master of slot {}", super::slot_of(&cluster.key))
            }
            (None, None) => write!(f, "{}:{}/{}", self.host, self.port, self.db),
        }
    }
}

/// A text that is no address of a Redis; the text itself is not repeated, since it may hold a
/// password.
#[derive(Clone, Debug, thiserror::Error)]
#[error("not an address of the form redis://user:password@host:port/db: {0}")]
pub struct NotAnEndpoint(String);

impl FromStr for Endpoint {
    type Err = NotAnEndpoint;

    fn from_str(text: &str) -> Result<Self, NotAnEndpoint> {
        let not = |why: &str| NotAnEndpoint(why.to_owned());
        let info = text
            .trim()
            .into_connection_info()
            .map_err(|error| not(error.detail().unwrap_or("it does not parse")))?;
        let ConnectionAddr::Tcp(host, port) = info.addr() else {
            return Err(not("only redis:// is read here: no socket, and no rediss://, which \
                            does not say whom to trust"));
        };
        let redis = info.redis_settings();
        Ok(Self {
            host: host.clone(),
            port: *port,
            username: redis.username().map(ToOwned::to_owned),
            password: redis.password().map(Secret::from),
            db: u32::try_from(redis.db()).map_err(|_| not("the database is no number in range"))?,
            ..Self::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("redis://redis:6379", Endpoint::default())]
    #[case("redis://redis", Endpoint::default())]
    #[case("redis://10.0.0.1:7000/2", Endpoint::new("10.0.0.1", 7000).database(2))]
    #[case("redis://:p%2F%2B%3D@redis:6379", Endpoint { password: Some("p/+=".into()), ..Endpoint::default() })]
    #[case("redis://ann:pw@redis/1", Endpoint { username: Some("ann".into()), password: Some("pw".into()), db: 1, ..Endpoint::default() })]
    fn an_address_is_read(#[case] text: &str, #[case] expected: Endpoint) {
        assert_eq!(text.parse::<Endpoint>().expect("an address"), expected);
    }

    #[rstest]
    #[case("redis:6379")]
    #[case("http://redis:6379")]
    #[case("unix:///tmp/redis.sock")]
    #[case("rediss://redis:6379")]
    #[case("redis://:s3cret@redis:6379/none")]
    #[case("")]
    fn anything_else_is_refused_without_repeating_it(#[case] text: &str) {
        let error = text.parse::<Endpoint>().expect_err("no address");
        assert!(!format!("{error} {error:?}").contains("s3cret"));
    }

    #[test]
    fn a_password_is_printed_nowhere() {
        let client_certificate =
            Some(ClientCertificate { chain: "s3cret".into(), key: "s3cret".into() });
        let renamed = [("CONFIG".into(), "s3cret".into())].into();
        let login = Endpoint {
            password: Some("s3cret".into()),
            client_certificate,
            renamed,
            ..Endpoint::default()
        };
        let endpoint = login.via_sentinels("mymaster", &login, Vec::new());
        let json = serde_json::to_string(&endpoint).expect("JSON");
        assert!(
            !format!("{endpoint:?} {endpoint} {:?} {json}", endpoint.address(&str::to_owned))
                .contains("s3cret")
        );
    }
}
