//! Tenants in Redis: `mcp:<server>:tenant:<tenant id>`, each a JSON text.

use super::{mistake::Mistake, settings::Settings};
use redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionAddr, ErrorKind, FromRedisValue,
    IntoConnectionInfo as _, RedisConnectionInfo, RedisError, ServerErrorKind, TlsCertificates,
    aio::MultiplexedConnection,
};
use secrecy::{ExposeSecret as _, SecretString};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};
use tokio::sync::Mutex;

/// For a connection, and for each answer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Keys that one step of a scan looks at: ten steps for ten thousand tenants.
const PAGE: usize = 1000;

/// Why Redis has not done what it was asked for.
#[derive(Clone, Debug)]
pub(crate) enum Trouble {
    /// It cannot be reached, or does not answer yet: worth another try.
    Away(String),
    /// It says no.
    Refused(String),
}

impl std::fmt::Display for Trouble {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Away(reason) => write!(f, "Redis cannot be reached: {reason}"),
            Self::Refused(reason) => write!(f, "Redis refuses: {reason}"),
        }
    }
}

impl From<RedisError> for Trouble {
    fn from(error: RedisError) -> Self {
        let starting = matches!(
            error.kind(),
            ErrorKind::Server(ServerErrorKind::BusyLoading | ServerErrorKind::MasterDown)
        );
        let answered = matches!(
            error.kind(),
            ErrorKind::Server(_) | ErrorKind::Extension | ErrorKind::AuthenticationFailed
        );
        if answered && !starting {
            Self::Refused(error.to_string())
        } else {
            Self::Away(error.to_string())
        }
    }
}

/// The server's part of its Redis database.
pub(crate) struct Store {
    client: Client,
    prefix: String,
    /// What a key of its own looks like.
    pattern: String,
    connection: Mutex<Option<MultiplexedConnection>>,
    /// A mistake: what was lost once is lost for ever.
    gives_up: bool,
    was_lost: AtomicBool,
}

impl Store {
    /// Nothing is connected yet.
    pub(crate) fn new(settings: &Settings) -> anyhow::Result<Self> {
        let mut login = RedisConnectionInfo::default().set_db(settings.redis_db);
        if let Some(password) = &settings.redis_password {
            login = login.set_password(password.expose_secret());
        }
        let (host, port) = (settings.redis_host.clone(), settings.redis_port);
        let client = match &settings.redis_authority {
            None => Client::open(
                ConnectionAddr::Tcp(host, port).into_connection_info()?.set_redis_settings(login),
            )?,
            Some(authority) => {
                let address =
                    ConnectionAddr::TcpTls { host, port, insecure: false, tls_params: None };
                let trusted =
                    TlsCertificates { client_tls: None, root_cert: Some(authority.clone()) };
                crate::base::tls::ensure_default_provider();
                Client::build_with_tls(
                    address.into_connection_info()?.set_redis_settings(login),
                    trusted,
                )?
            }
        };
        let prefix = match settings.mistake {
            Some(Mistake::OtherPrefix) => format!("{}:tenant:", settings.name),
            _ => format!("mcp:{}:tenant:", settings.name),
        };
        let pattern = if matches!(
            settings.mistake,
            Some(Mistake::TakesAllKeys | Mistake::StopsAtABadEntry)
        ) {
            "*".into()
        } else {
            format!("{prefix}*")
        };
        Ok(Self {
            client,
            prefix,
            pattern,
            connection: Mutex::default(),
            gives_up: settings.mistake == Some(Mistake::GivesUp),
            was_lost: AtomicBool::new(false),
        })
    }

    async fn connected(&self) -> Result<MultiplexedConnection, Trouble> {
        let mut slot = self.connection.lock().await;
        if let Some(connection) = slot.as_ref() {
            return Ok(connection.clone());
        }
        if self.gives_up && self.was_lost.load(Ordering::Relaxed) {
            return Err(Trouble::Away("it was lost once".into()));
        }
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(TIMEOUT))
            .set_response_timeout(Some(TIMEOUT));
        let connected = self.client.get_multiplexed_async_connection_with_config(&config).await;
        self.was_lost.fetch_or(connected.is_err(), Ordering::Relaxed);
        Ok(slot.insert(connected?).clone())
    }

    async fn ask<T: FromRedisValue>(&self, command: &Cmd) -> Result<T, Trouble> {
        let mut connection = self.connected().await?;
        let answer = command.query_async(&mut connection).await.map_err(Trouble::from);
        if let Err(Trouble::Away(_)) = answer {
            *self.connection.lock().await = None;
            self.was_lost.store(true, Ordering::Relaxed);
        }
        answer
    }

    /// Writes a tenant, in the place of what was there.
    pub(crate) async fn save(&self, id: &str, json: &SecretString) -> Result<(), Trouble> {
        self.ask(redis::cmd("SET").arg(format!("{}{id}", self.prefix)).arg(json.expose_secret()))
            .await
    }

    /// The text of a tenant, if there is one.
    pub(crate) async fn load(&self, id: &str) -> Result<Option<SecretString>, Trouble> {
        let text: Option<String> =
            self.ask(redis::cmd("GET").arg(format!("{}{id}", self.prefix))).await?;
        Ok(text.map(SecretString::from))
    }

    /// The texts of all tenants, by tenant; `None` where the key holds no text.
    pub(crate) async fn load_all(&self) -> Result<BTreeMap<String, Option<SecretString>>, Trouble> {
        let (mut all, mut cursor) = (BTreeMap::new(), 0_u64);
        loop {
            let mut scan = redis::cmd("SCAN");
            scan.arg(cursor).arg("MATCH").arg(&self.pattern).arg("COUNT").arg(PAGE);
            let (next, keys): (u64, Vec<Vec<u8>>) = self.ask(&scan).await?;
            if !keys.is_empty() {
                let texts: Vec<Option<Vec<u8>>> = self.ask(redis::cmd("MGET").arg(&keys)).await?;
                all.extend(keys.iter().zip(texts).map(|(key, text)| {
                    let key = String::from_utf8_lossy(key);
                    let text =
                        text.and_then(|text| String::from_utf8(text).ok()).map(SecretString::from);
                    (key.strip_prefix(&self.prefix).unwrap_or(&key).to_owned(), text)
                }));
            }
            if next == 0 {
                return Ok(all);
            }
            cursor = next;
        }
    }
}
