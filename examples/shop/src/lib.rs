//! The code under test: shopping baskets in Redis.

use redis::{
    AsyncConnectionConfig, AsyncTypedCommands as _, Client, RedisResult, aio::MultiplexedConnection,
};
use std::time::Duration;

/// By default, `redis` waits half a second for a reply. A failover takes longer.
const TIMEOUT: Duration = Duration::from_secs(60);

pub struct Baskets(pub Client);

impl Baskets {
    pub async fn add(&self, customer: &str, item: &str) -> RedisResult<()> {
        self.connect().await?.rpush(format!("basket:{customer}"), item).await?;
        Ok(())
    }

    pub async fn of(&self, customer: &str) -> RedisResult<Vec<String>> {
        self.connect().await?.lrange(format!("basket:{customer}"), 0, -1).await
    }

    /// A restart or a failover closes a connection, so each call opens its own.
    async fn connect(&self) -> RedisResult<MultiplexedConnection> {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(TIMEOUT))
            .set_response_timeout(Some(TIMEOUT));
        self.0.get_multiplexed_async_connection_with_config(&config).await
    }
}
