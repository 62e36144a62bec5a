//! Stores the example server's tenants in Redis. Each tenant is a JSON string under the key
//! `mcp:<server>:tenant:<tenant id>`.
//!
//! An `InjectedBug` is a deliberate bug that a test switches on, to show that a scenario catches
//! it.

use super::{mistake::InjectedBug, settings::McpServerSettings};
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

/// The timeout for connecting, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The `COUNT` of each `SCAN`: ten calls for ten thousand tenants.
const SCAN_COUNT: usize = 1000;

/// Why a Redis command failed.
#[derive(Clone, Debug)]
pub(crate) enum TenantStoreError {
    /// Redis cannot be reached, or is not ready yet. A retry may succeed.
    Unreachable(String),
    /// Redis answered with an error.
    Refused(String),
}

impl std::fmt::Display for TenantStoreError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unreachable(reason) => write!(f, "Redis cannot be reached: {reason}"),
            Self::Refused(reason) => write!(f, "Redis refuses: {reason}"),
        }
    }
}

impl From<RedisError> for TenantStoreError {
    fn from(error: RedisError) -> Self {
        let is_starting = matches!(
            error.kind(),
            ErrorKind::Server(ServerErrorKind::BusyLoading | ServerErrorKind::MasterDown)
        );
        let has_answered = matches!(
            error.kind(),
            ErrorKind::Server(_) | ErrorKind::Extension | ErrorKind::AuthenticationFailed
        );

        if has_answered && !is_starting {
            Self::Refused(error.to_string())
        } else {
            Self::Unreachable(error.to_string())
        }
    }
}

/// Reads and writes one server's tenants in its Redis database.
pub(crate) struct TenantStore {
    client: Client,
    /// A tenant's key is this prefix followed by its id.
    prefix: String,
    /// The `MATCH` pattern for the keys to load.
    pattern: String,
    /// `None` before the first command, and after the connection was lost.
    connection: Mutex<Option<MultiplexedConnection>>,
    /// Whether the store refuses to connect again after a failure. This is the deliberate bug
    /// [`InjectedBug::GivesUp`].
    never_reconnects: bool,
    /// Whether a connection has ever failed.
    has_lost_connection: AtomicBool,
}

impl TenantStore {
    /// Creates the store. It connects to Redis at the first command.
    pub(crate) fn new(settings: &McpServerSettings) -> anyhow::Result<Self> {
        let client = redis_client(settings)?;

        let prefix = match settings.injected_bug {
            Some(InjectedBug::OtherPrefix) => format!("{}:tenant:", settings.name),
            _ => format!("mcp:{}:tenant:", settings.name),
        };
        let pattern = match settings.injected_bug {
            Some(InjectedBug::TakesAllKeys | InjectedBug::StopsAtABadEntry) => "*".to_owned(),
            _ => format!("{prefix}*"),
        };

        Ok(Self {
            client,
            prefix,
            pattern,
            connection: Mutex::default(),
            never_reconnects: settings.injected_bug == Some(InjectedBug::GivesUp),
            has_lost_connection: AtomicBool::new(false),
        })
    }

    /// Returns the open connection, or makes a new one.
    async fn connect(&self) -> Result<MultiplexedConnection, TenantStoreError> {
        let mut cached = self.connection.lock().await;
        if let Some(connection) = cached.as_ref() {
            return Ok(connection.clone());
        }
        if self.never_reconnects && self.has_lost_connection.load(Ordering::Relaxed) {
            return Err(TenantStoreError::Unreachable("it was lost once".into()));
        }

        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(TIMEOUT))
            .set_response_timeout(Some(TIMEOUT));
        let result = self.client.get_multiplexed_async_connection_with_config(&config).await;
        if result.is_err() {
            self.has_lost_connection.store(true, Ordering::Relaxed);
        }

        let connection = result?;
        *cached = Some(connection.clone());
        Ok(connection)
    }

    /// Runs a command. If Redis cannot be reached, the next command connects again.
    async fn query<T: FromRedisValue>(&self, command: &Cmd) -> Result<T, TenantStoreError> {
        let mut connection = self.connect().await?;
        let reply = command.query_async(&mut connection).await.map_err(TenantStoreError::from);
        if let Err(TenantStoreError::Unreachable(_)) = reply {
            *self.connection.lock().await = None;
            self.has_lost_connection.store(true, Ordering::Relaxed);
        }
        reply
    }

    fn key(&self, id: &str) -> String {
        format!("{}{id}", self.prefix)
    }

    /// Writes a tenant's JSON, replacing any earlier value.
    pub(crate) async fn save(&self, id: &str, json: &SecretString) -> Result<(), TenantStoreError> {
        self.query(redis::cmd("SET").arg(self.key(id)).arg(json.expose_secret())).await
    }

    /// Returns a tenant's JSON, or `None` if its key does not exist.
    pub(crate) async fn load(&self, id: &str) -> Result<Option<SecretString>, TenantStoreError> {
        let json: Option<String> = self.query(redis::cmd("GET").arg(self.key(id))).await?;
        Ok(json.map(SecretString::from))
    }

    /// Returns the JSON of all tenants by id. A value is `None` if its key holds no UTF-8 string.
    pub(crate) async fn load_all(
        &self,
    ) -> Result<BTreeMap<String, Option<SecretString>>, TenantStoreError> {
        let mut tenants = BTreeMap::new();
        let mut cursor = 0_u64;
        loop {
            let mut scan = redis::cmd("SCAN");
            scan.arg(cursor).arg("MATCH").arg(&self.pattern).arg("COUNT").arg(SCAN_COUNT);
            let (next_cursor, keys): (u64, Vec<Vec<u8>>) = self.query(&scan).await?;

            if !keys.is_empty() {
                let values: Vec<Option<Vec<u8>>> =
                    self.query(redis::cmd("MGET").arg(&keys)).await?;
                for (key, value) in keys.iter().zip(values) {
                    let key = String::from_utf8_lossy(key);
                    // A key can lack the prefix only if an injected bug has widened the pattern.
                    let id = key.strip_prefix(&self.prefix).unwrap_or(&key);
                    let json = value.and_then(|bytes| String::from_utf8(bytes).ok());
                    tenants.insert(id.to_owned(), json.map(SecretString::from));
                }
            }

            if next_cursor == 0 {
                return Ok(tenants);
            }
            cursor = next_cursor;
        }
    }
}

/// Builds the Redis client. It uses TLS if the settings have a CA certificate.
fn redis_client(settings: &McpServerSettings) -> anyhow::Result<Client> {
    let mut redis_settings = RedisConnectionInfo::default().set_db(settings.redis_db);
    if let Some(password) = &settings.redis_password {
        redis_settings = redis_settings.set_password(password.expose_secret());
    }
    let host = settings.redis_host.clone();
    let port = settings.redis_port;

    let Some(ca_certificate) = &settings.redis_ca_certificate else {
        let address = ConnectionAddr::Tcp(host, port);
        let connection_info = address.into_connection_info()?.set_redis_settings(redis_settings);
        return Ok(Client::open(connection_info)?);
    };

    let address = ConnectionAddr::TcpTls { host, port, insecure: false, tls_params: None };
    let certificates =
        TlsCertificates { client_tls: None, root_cert: Some(ca_certificate.clone()) };
    redis_conformance_base::tls::ensure_default_provider();
    let connection_info = address.into_connection_info()?.set_redis_settings(redis_settings);
    Ok(Client::build_with_tls(connection_info, certificates)?)
}
