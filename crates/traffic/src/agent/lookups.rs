//! Keeps the addresses of a server for a moment, for the connections of a series of requests.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// A pod of a headless Service may get a new address, and its outage seems longer by this time.
const LIFETIME: Duration = Duration::from_millis(200);

struct Lookup {
    addresses: Vec<SocketAddr>,
    expires: Instant,
}

/// The latest answer for each `host:port`. In a pod, one lookup takes several queries.
#[derive(Clone, Default)]
pub(super) struct RecentLookups(Arc<Mutex<HashMap<String, Lookup>>>);

impl RecentLookups {
    /// Returns the recent addresses of the server, or else those that `look_up` finds.
    pub(super) async fn get_or(
        &self,
        server: &str,
        look_up: impl Future<Output = io::Result<Vec<SocketAddr>>>,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Some(addresses) = self.recent(server) {
            return Ok(addresses);
        }

        let found = look_up.await;
        let mut lookups = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lookups.remove(server);
        let addresses = found?;
        let lookup = Lookup { addresses: addresses.clone(), expires: Instant::now() + LIFETIME };
        lookups.insert(server.to_owned(), lookup);
        Ok(addresses)
    }

    /// Only the first caller learns that an answer has expired. The others use it until that caller
    /// has a new one.
    fn recent(&self, server: &str) -> Option<Vec<SocketAddr>> {
        let mut lookups = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let lookup = lookups.get_mut(server)?;
        if Instant::now() < lookup.expires {
            return Some(lookup.addresses.clone());
        }
        lookup.expires = Instant::now() + LIFETIME;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use redis_conformance_base::wait::pause;
    use std::future::{pending, ready};

    #[tokio::test(start_paused = true)]
    async fn an_answer_is_kept_for_its_own_server_until_it_expires() {
        let lookups = RecentLookups::default();
        let port = async |server: &str, found: u16| {
            let addresses = vec![SocketAddr::from(([127, 0, 0, 1], found))];
            lookups.get_or(server, ready(Ok(addresses))).await.expect("addresses")[0].port()
        };

        let failure = ready(Err(io::ErrorKind::NotFound.into()));
        assert!(lookups.get_or("shop", failure).await.is_err());
        assert_eq!(
            [port("shop", 1).await, port("shop", 2).await, port("cart", 3).await],
            [1, 1, 3]
        );
        pause(LIFETIME).await;
        assert_eq!(port("shop", 4).await, 4);

        pause(LIFETIME).await;
        let mut hanging = Box::pin(lookups.get_or("shop", pending()));
        assert!((&mut hanging).now_or_never().is_none());
        assert_eq!(port("shop", 5).await, 4);
    }
}
