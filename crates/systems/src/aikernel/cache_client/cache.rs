//! Reads items from Redis. On a miss, loads the item from the catalogue and stores it in Redis.
//!
//! This is a part of the example application of the built-in system `aikernel`. The catalogue is
//! its data source, which it generates in place of a database.
//!
//! Nothing is cached in memory. The design document of `aikernel` describes only one cache, and a
//! second one would need its own invalidation.

use super::{
    catalogue::CatalogueItem,
    invalidation::Invalidations,
    master::{MasterConnection, RedisUnavailable},
    settings::CacheClientSettings,
    statistics::Statistics,
};
use anyhow::Context as _;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use redis_conformance_plan::example_server::error_with_causes;
use std::{
    borrow::Cow,
    io::{Read as _, Write as _},
};

/// The first bytes of all gzip data. No UTF-8 text starts with them.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// The cache, shared by the HTTP handlers and the background tasks.
pub(crate) struct Cache {
    pub(crate) settings: CacheClientSettings,
    pub(crate) master: MasterConnection,
    pub(crate) invalidations: Invalidations,
    pub(crate) statistics: Statistics,
}

/// The text of an item, and whether it was a cache hit.
#[derive(Clone, Debug)]
pub(crate) struct CacheAnswer {
    pub(crate) text: String,
    pub(crate) from_cache: bool,
}

impl Cache {
    /// Creates a cache that is not connected to Redis yet.
    pub(crate) fn new(settings: CacheClientSettings) -> Self {
        Self {
            master: MasterConnection::new(settings.servers.clone()),
            invalidations: Invalidations::new(settings.invalidates),
            statistics: Statistics::new(settings.metrics.clone()),
            settings,
        }
    }

    /// Returns the Redis key of the item.
    pub(crate) fn key(&self, item: CatalogueItem) -> String {
        format!("{}{item}", self.settings.servers.instance_name)
    }

    /// Returns the text of an item. This succeeds even if Redis is unavailable.
    pub(crate) async fn get(&self, item: CatalogueItem) -> CacheAnswer {
        let cached = self.look_up(item).await;
        let is_hit = cached.is_some();
        self.statistics.count(item.kind, is_hit);
        if let Some(text) = cached {
            return CacheAnswer { text, from_cache: true };
        }

        let text = item.load();
        // The request is answered whether or not Redis stores the text.
        let _ = self.store(item, &text).await;
        CacheAnswer { text, from_cache: false }
    }

    /// Whether items are currently read from Redis. That needs a connection, and one that is old
    /// enough for other clients to have deleted the outdated items.
    pub(crate) fn is_used(&self) -> bool {
        self.master.connected_for().is_some_and(|age| self.invalidations.are_settled(age))
    }

    /// Returns the cached text of an item, or `None` on a miss or any error.
    async fn look_up(&self, item: CatalogueItem) -> Option<String> {
        if !self.is_used() {
            return None;
        }

        let value: Option<Vec<u8>> =
            self.master.query(redis::cmd("GET").arg(self.key(item))).await.ok()?;
        match decompress(&value?) {
            Ok(text) => Some(text),
            // The value is damaged or from another program. The next write replaces it.
            Err(error) => {
                let key = self.key(item);
                eprintln!(
                    "{}",
                    serde_json::json!({ "key": key, "unreadable": error_with_causes(&error) })
                );
                None
            }
        }
    }

    /// Writes the text of an item to Redis with the TTL of its kind, compressed if it is long.
    pub(crate) async fn store(
        &self,
        item: CatalogueItem,
        text: &str,
    ) -> Result<(), RedisUnavailable> {
        let defaults = &self.settings.defaults;
        let value = if defaults.compresses(text.len()) {
            Cow::Owned(compress(text.as_bytes()))
        } else {
            Cow::Borrowed(text.as_bytes())
        };

        let mut command = redis::cmd("SET");
        command
            .arg(self.key(item))
            .arg(value.as_ref())
            .arg("EX")
            .arg(defaults.time_to_live(item.kind));
        self.master.query(&command).await
    }

    /// Schedules the deletion of the cached text, because the item has changed in the catalogue.
    pub(crate) fn invalidate(&self, item: CatalogueItem) {
        self.invalidations.add(self.key(item));
    }
}

fn compress(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder
        .write_all(bytes)
        .and_then(|()| encoder.finish())
        .expect("memory takes what is written to it")
}

/// Returns the text in a stored value, which is either gzip or plain UTF-8.
fn decompress(bytes: &[u8]) -> anyhow::Result<String> {
    if !bytes.starts_with(&GZIP_MAGIC) {
        return String::from_utf8(bytes.to_vec()).context("neither text nor gzip");
    }

    let mut text = String::new();
    GzDecoder::new(bytes).read_to_string(&mut text).context("gzip that is damaged")?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_packed_is_recognised_and_unpacked() {
        let text = "words ".repeat(500);
        let packed = compress(text.as_bytes());
        assert!(packed.starts_with(&GZIP_MAGIC) && packed.len() < text.len() / 10);
        assert_eq!(decompress(&packed).expect("gzip"), text);
        assert_eq!(decompress(b"plain").expect("text"), "plain");
        assert!(decompress(&packed[..20]).is_err() && decompress(&[0xff]).is_err());
    }
}
