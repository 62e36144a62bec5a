//! The address and login of a Redis. Passwords and keys are never printed.
//!
//! The connections are made by the agent. This file also converts an [`Endpoint`] to the form that
//! is sent to the agent.

use super::agent::wire::{MasterRoute, RedisAddress, Tls, TlsSettings, TlsVerification};
use redis::{ConnectionAddr, IntoConnectionInfo};
use serde::{Serialize, Serializer};
use std::{collections::BTreeMap, fmt, str::FromStr};

/// A password or key. It is printed and serialized as `***`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Returns the value in clear text. Use it only where the value itself is needed.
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

/// The address and login with which a client connects to a Redis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Endpoint {
    /// A host name or IP address. A name is looked up again for each connection.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The ACL user. `None` is the user `default`.
    pub username: Option<String>,
    /// The password. With `None`, the client sends no `AUTH`.
    pub password: Option<Secret>,
    /// The database.
    pub db: u32,
    /// The TLS settings. `None` is plain TCP.
    pub tls: Option<Tls>,
    /// The Sentinels that are asked for the master at each connection. If set, host and port are
    /// not used.
    pub sentinels: Option<Sentinels>,
    /// The complete login for the Sentinels, with user name and client certificate. If it is set,
    /// the password and the TLS settings in [`Self::sentinels`] are ignored.
    #[serde(skip)]
    pub sentinel_login: Option<Box<Endpoint>>,
    /// The route through a Redis Cluster. If set, host and port are not used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterRoute>,
    /// How strictly the server's certificate is checked.
    #[serde(skip)]
    pub verify: TlsVerification,
    /// The certificate that the client presents over TLS.
    #[serde(skip)]
    pub client_certificate: Option<ClientCertificate>,
    /// The commands that the server's `rename-command` settings rename. Each usual name maps to the
    /// name on this server, which is empty if the command is disabled.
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

/// How a client finds the master of one slot of a Redis Cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ClusterRoute {
    /// Host and port of the nodes to ask.
    pub seeds: Vec<(String, u16)>,
    /// A key that belongs to the slot. The Redis user must be allowed to read it.
    pub key: String,
}

/// A group of Sentinels. A client may ask any of them for the master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Sentinels {
    /// The name under which they monitor the master, such as `mymaster`.
    pub master: String,
    /// The host and port of each Sentinel.
    pub at: Vec<(String, u16)>,
    /// The password of the Sentinels themselves.
    pub password: Option<Secret>,
    /// The TLS settings for the Sentinels, each of which is verified by its host name. `None` is
    /// plain TCP.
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
            verify: TlsVerification::Full,
            client_certificate: None,
            renamed: BTreeMap::new(),
        }
    }
}

impl Endpoint {
    /// Creates an endpoint for database 0, without credentials.
    #[must_use]
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self { host: host.into(), port, ..Self::default() }
    }

    /// Selects another database on the same server.
    #[must_use]
    pub fn database(mut self, db: u32) -> Self {
        self.db = db;
        self
    }

    /// Returns an endpoint with the same credentials and database that connects directly to this
    /// server, without Sentinels or a cluster route.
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

    /// Returns an endpoint with the same login that asks these Sentinels for the master at each
    /// connection. A host in `addresses` may be a Service.
    #[must_use]
    pub fn via_sentinels(
        &self,
        master_name: &str,
        sentinel_login: &Self,
        addresses: Vec<(String, u16)>,
    ) -> Self {
        // Only the credentials and TLS settings of this endpoint are used. Its host and port are
        // left empty, because those of each Sentinel come from `addresses`.
        let login = sentinel_login.at("", 0).database(0);
        let sentinels =
            Sentinels { master: master_name.to_owned(), at: addresses, password: None, tls: None };
        Self {
            sentinels: Some(sentinels),
            sentinel_login: Some(Box::new(login)),
            cluster: None,
            ..self.clone()
        }
    }

    /// Returns an endpoint with the same login that finds the cluster node with the slot of `key`
    /// at each connection. The user must be allowed to read `key`.
    #[must_use]
    pub fn via_cluster(&self, seeds: Vec<(String, u16)>, key: &str) -> Self {
        // `at` drops any Sentinels. A Redis Cluster has only database 0.
        let direct = self.at(&self.host, self.port).database(0);
        Self { cluster: Some(ClusterRoute { seeds, key: key.to_owned() }), ..direct }
    }

    /// Expects this name in the server's certificate instead of the host. This is for a pod that is
    /// reached by its IP address.
    #[must_use]
    pub fn certified_as(mut self, name: String) -> Self {
        if let Some(tls) = &mut self.tls {
            tls.name = Some(name);
        }
        self
    }

    /// Converts the endpoint to the form that the agent needs. `translate_host` maps each host name
    /// to the name that it has in the client pod.
    pub(super) fn to_agent_address(&self, translate_host: &dyn Fn(&str) -> String) -> RedisAddress {
        let route = self.agent_route(translate_host);
        let renamed = self
            .renamed
            .iter()
            .map(|(command, name)| (command.to_ascii_uppercase(), name.expose().to_owned()))
            .collect();
        RedisAddress {
            host: translate_host(&self.host),
            port: self.port,
            db: self.db,
            username: self.username.clone(),
            password: self.password.as_ref().map(|password| password.expose().to_owned()),
            tls: self.agent_tls(translate_host),
            renamed,
            route,
        }
    }

    /// Returns how the agent finds the master, or `None` if it connects to the host directly.
    fn agent_route(&self, translate_host: &dyn Fn(&str) -> String) -> Option<MasterRoute> {
        if let Some(sentinels) = &self.sentinels {
            let default_login = Self {
                password: sentinels.password.clone(),
                tls: sentinels.tls.clone(),
                ..Self::default()
            };
            let login = self.sentinel_login.as_deref().unwrap_or(&default_login);
            return Some(MasterRoute::Sentinels {
                master: sentinels.master.clone(),
                login: Box::new(login.to_agent_address(translate_host)),
                at: translate_hosts(&sentinels.at, translate_host),
            });
        }

        let cluster = self.cluster.as_ref()?;
        Some(MasterRoute::Cluster {
            seeds: translate_hosts(&cluster.seeds, translate_host),
            key: cluster.key.clone(),
        })
    }

    /// Returns the TLS settings for the agent, or `None` for plain TCP.
    fn agent_tls(&self, translate_host: &dyn Fn(&str) -> String) -> Option<TlsSettings> {
        let tls = self.tls.clone()?;
        let trust = Tls { name: tls.name.as_deref().map(translate_host), ..tls };
        let certificate = self.client_certificate.clone();
        // The agent gets the chain and the key in clear text.
        let identity = certificate.map(|ClientCertificate { chain, key }| (chain.0, key.0));
        Some(TlsSettings { trust, verify: self.verify, identity })
    }
}

fn translate_hosts(
    addresses: &[(String, u16)],
    translate_host: &dyn Fn(&str) -> String,
) -> Vec<(String, u16)> {
    addresses.iter().map(|(host, port)| (translate_host(host), *port)).collect()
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

/// The error for a text that is not a Redis URL. The message does not repeat the text, because the
/// text may hold a password.
#[derive(Clone, Debug, thiserror::Error)]
#[error("not an address of the form redis://user:password@host:port/db: {0}")]
pub struct NotAnEndpoint(String);

impl FromStr for Endpoint {
    type Err = NotAnEndpoint;

    fn from_str(text: &str) -> Result<Self, NotAnEndpoint> {
        let invalid = |reason: &str| NotAnEndpoint(reason.to_owned());
        let connection_info = text
            .trim()
            .into_connection_info()
            .map_err(|error| invalid(error.detail().unwrap_or("it does not parse")))?;
        let ConnectionAddr::Tcp(host, port) = connection_info.addr() else {
            return Err(invalid(
                "only redis:// is read here: no socket, and no rediss://, which does not say whom \
                 to trust",
            ));
        };

        let settings = connection_info.redis_settings();
        let db = u32::try_from(settings.db())
            .map_err(|_| invalid("the database is no number in range"))?;
        Ok(Self {
            host: host.clone(),
            port: *port,
            username: settings.username().map(ToOwned::to_owned),
            password: settings.password().map(Secret::from),
            db,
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
            !format!(
                "{endpoint:?} {endpoint} {:?} {json}",
                endpoint.to_agent_address(&str::to_owned)
            )
            .contains("s3cret")
        );
    }
}
