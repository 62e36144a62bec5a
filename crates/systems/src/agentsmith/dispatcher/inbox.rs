//! Waits for jobs that other programs push onto a Redis list. This is a part of the dispatcher, the
//! example application of the built-in system `agentsmith`.

use super::{jobs::Jobs, settings::DispatcherSettings};
use redis::{AsyncConnectionConfig, Client};
use redis_conformance_plan::example_server::{error_with_causes, ticker};
use std::{sync::Arc, time::Duration};

/// How long one `BLPOP` waits for an entry.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Runs a short job for each entry of the list `inbox`.
///
/// Retries until the first connection succeeds. After a later error, it connects again only if the
/// environment variable `LISTEN_AGAIN` is true.
pub(super) async fn listen(jobs: Arc<Jobs>, settings: DispatcherSettings) {
    let mut tick = ticker(RETRY_INTERVAL);
    let mut has_listened = false;
    while settings.listen_again || !has_listened {
        tick.tick().await;
        let Err(error) = take_jobs(&jobs, &settings, &mut has_listened).await;
        eprintln!("{}", serde_json::json!({ "inbox": error_with_causes(&error) }));
    }
}

/// Connects to Redis, sets `has_listened`, and submits jobs from the list until an error occurs.
async fn take_jobs(
    jobs: &Arc<Jobs>,
    settings: &DispatcherSettings,
    has_listened: &mut bool,
) -> anyhow::Result<!> {
    let config = AsyncConnectionConfig::new().set_response_timeout(Some(2 * BLOCK_TIMEOUT));
    let mut connection = Client::open(settings.redis_url.as_str())?
        .get_multiplexed_async_connection_with_config(&config)
        .await?;
    *has_listened = true;

    loop {
        let entry: redis::Value = redis::cmd("BLPOP")
            .arg("inbox")
            .arg(BLOCK_TIMEOUT.as_secs())
            .query_async(&mut connection)
            .await?;
        if entry != redis::Value::Nil {
            let steps = 1;
            jobs.submit(steps, Duration::ZERO).await?;
        }
    }
}
