//! Steps that check how clients store items in Redis: their keys, their TTLs and their compression.
//!
//! A client is a pod of the built-in system `aikernel` that uses Redis as its cache. "The document"
//! is the design document of that system, which defines the clients' settings.

use super::{
    CacheClientPod, ClientActivity, ItemResponse, cache_clients, place_of_cache_client_setting,
};
use cucumber::{gherkin, then, when};
use redis_conformance_manifest::Place;
use redis_conformance_scenario::steps::{Failure, StepResult, World, phrase::table_rows};
use redis_conformance_traffic::{Answer, Bytes, Value};
use std::time::{Duration, Instant};

/// A kind of item that the system's document defines.
struct DocumentedKind {
    /// The name in the document, and in the table of a step.
    label: &'static str,
    /// The name in the clients' HTTP API.
    api_name: &'static str,
    /// The key of `appsettings.json` that sets the TTL.
    ttl_setting: &'static str,
}

const KINDS: [DocumentedKind; 5] = [
    DocumentedKind {
        label: "resources",
        api_name: "resource",
        ttl_setting: "ResourceCacheTtlSeconds",
    },
    DocumentedKind {
        label: "search results",
        api_name: "search",
        ttl_setting: "SearchResultsTtlSeconds",
    },
    DocumentedKind {
        label: "version history",
        api_name: "history",
        ttl_setting: "VersionHistoryTtlSeconds",
    },
    DocumentedKind {
        label: "lineage queries",
        api_name: "lineage",
        ttl_setting: "LineageQueryTtlSeconds",
    },
    DocumentedKind {
        label: "relationships",
        api_name: "relationship",
        ttl_setting: "RelationshipCacheTtlSeconds",
    },
];

/// How many items of each kind a step requests. They include short and long texts, and two of them
/// lie on either side of the document's threshold for compression.
const ITEMS_PER_KIND: usize = 8;
/// The Redis database of the cache.
const DATABASE: u64 = 0;
/// The first bytes of all gzip data.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// The reply to `PTTL` for a key that does not exist.
const TTL_NO_KEY: i64 = -2;

/// The items that an earlier step made the clients cache.
#[derive(Debug)]
pub(super) struct CachedItems {
    items: Vec<CachedItem>,
    /// The time just before the first item was requested.
    began: Instant,
}

#[derive(Clone, Debug)]
struct CachedItem {
    /// The name of the kind in the clients' HTTP API.
    kind: &'static str,
    id: usize,
    /// The response of the client that cached the item.
    response: ItemResponse,
}

/// Returns the items that an earlier step made the clients cache, and fails if there was no such
/// step.
fn cached_earlier(world: &World) -> StepResult<&CachedItems> {
    let cached = world.state.get::<ClientActivity>().cached_items.as_ref();
    cached.ok_or_else(|| Failure::broken("no earlier step let clients cache anything"))
}

/// Makes the clients load 8 items of each kind, from resources to relationships, and store them in
/// Redis.
#[when("clients have requested items of every kind")]
async fn clients_have_asked(world: &mut World) -> StepResult {
    let clients = cache_clients(world).await?;
    let began = Instant::now();

    let mut items = Vec::new();
    for kind in KINDS {
        for id in 0..ITEMS_PER_KIND {
            // The clients take turns. Each item is requested only once, so every request is a miss.
            let client = &clients[id % clients.len()];
            let response = client.get_item(kind.api_name, id).await?;
            items.push(CachedItem { kind: kind.api_name, id, response });
        }
    }

    world.state.get_mut::<ClientActivity>().cached_items = Some(CachedItems { items, began });
    Ok(())
}

/// Lists the keys in database 0. Each must have this prefix.
#[then(expr = "every key in Redis begins with {string}")]
async fn every_key_begins_with(world: &mut World, prefix: String) -> StepResult {
    let keys = world.keys(DATABASE, "*").await?;
    let item_count = cached_earlier(world)?.items.len();
    if keys.len() < item_count {
        return Err(Failure::violated(format!(
            "clients have cached {item_count} things, and Redis has {} keys",
            keys.len()
        )));
    }

    match keys.iter().find(|key| !key.starts_with(&prefix)) {
        Some(key) => Err(Failure::violated(format!("Redis has a key {key}"))
            .titled(&format!("a key of the cache lacks the prefix {prefix}"))
            .pointing_to(place_of_cache_client_setting(&world.stage, "InstanceName"))
            .fixed_by(format!("Set `InstanceName` to `{prefix}`."))),
        None => Ok(()),
    }
}

/// Checks how long Redis keeps each kind of item. Needs a table with the columns `what` and
/// `seconds`.
#[then("the cached items have these TTLs")]
async fn the_items_have_these_ttls(world: &mut World, step: &gherkin::Step) -> StepResult {
    let mut rows = table_rows(step)?;
    let header = rows.remove(0);
    if header[..] != ["what", "seconds"] || rows.len() != KINDS.len() {
        return Err(Failure::broken(
            "the table has a row for each kind, with the columns what and seconds",
        ));
    }

    let mut failures = Vec::new();
    for row in rows {
        let label = &row[0];
        let seconds = &row[1];
        let Some(kind) = KINDS.into_iter().find(|kind| kind.label == label.as_str()) else {
            return Err(Failure::broken(format!("clients know no {label}")));
        };
        let Ok(ttl_seconds) = seconds.parse::<u64>() else {
            return Err(Failure::broken(format!("{seconds:?} is no number of seconds")));
        };

        if let Some(failure) = find_wrong_ttl(world, &kind, ttl_seconds).await? {
            failures.push(failure);
        }
    }
    Failure::all(failures)
}

/// Returns a failure for the first cached item of this kind that was not given `ttl_seconds` to
/// live. The other items of the kind are then not reported.
async fn find_wrong_ttl(
    world: &mut World,
    kind: &DocumentedKind,
    ttl_seconds: u64,
) -> StepResult<Option<Failure>> {
    let cached = cached_earlier(world)?;
    let began = cached.began;
    let keys: Vec<String> = cached
        .items
        .iter()
        .filter(|item| item.kind == kind.api_name)
        .map(|item| item.response.key.clone())
        .collect();

    for key in keys {
        let reply = world.command_in_database(DATABASE, &["PTTL", &key]).await?;
        let left_ms = reply.as_i64().unwrap_or(TTL_NO_KEY);
        let elapsed = began.elapsed();
        if fits_ttl(left_ms, Duration::from_secs(ttl_seconds), elapsed) {
            continue;
        }

        let message = format!(
            "{key} is kept for {left_ms} ms more, {:.1} s after it was cached for {ttl_seconds} s",
            elapsed.as_secs_f64()
        );
        let failure = Failure::violated(message)
            .titled(&format!("a cached item does not have the TTL of {ttl_seconds} s"))
            .pointing_to(place_of_cache_client_setting(&world.stage, kind.ttl_setting))
            .fixed_by(format!("Set `{}` to {ttl_seconds}.", kind.ttl_setting));
        return Ok(Some(failure));
    }
    Ok(None)
}

/// Whether a reply to `PTTL` fits a key that was written with `ttl` at most `elapsed` ago.
fn fits_ttl(left_ms: i64, ttl: Duration, elapsed: Duration) -> bool {
    // A negative reply means that the key is missing or never expires.
    let Ok(left_ms) = u64::try_from(left_ms) else { return false };
    (ttl.saturating_sub(elapsed)..=ttl).contains(&Duration::from_millis(left_ms))
}

/// Texts up to this size must be stored as plain text and longer ones as gzip. Another client must
/// be able to read both.
#[then(
    expr = "values of up to {int} bytes are stored as plain text, and longer ones are compressed"
)]
async fn texts_can_be_read(world: &mut World, threshold: usize) -> StepResult {
    let endpoint = world.endpoint(DATABASE).await?;
    let redis_client = world.get_or_start_client().await?;
    let clients = cache_clients(world).await?;
    let items = cached_earlier(world)?.items.clone();
    let place = place_of_cache_client_setting(&world.stage, "CompressionThresholdBytes");

    let mut plain_count = 0;
    let mut long_text_bytes = 0;
    let mut saved_bytes = 0;
    for item in &items {
        let ItemResponse { key, text, .. } = &item.response;
        let reply = redis_client.command(&endpoint, &["GET", key]).await?;
        let Answer::Value(Value::Bytes(Bytes(stored))) = &reply.answer else {
            return Err(Failure::violated(format!("GET {key} answers {reply}")));
        };
        check_stored_form(&item.response, stored, threshold, place.as_ref())?;
        check_other_client_reads(item, &clients).await?;

        if text.len() <= threshold {
            plain_count += 1;
        } else {
            long_text_bytes += text.len();
            saved_bytes += text.len().saturating_sub(stored.len());
        }
    }

    // The check proves nothing unless there were both short and long texts.
    let item_count = items.len();
    if plain_count == 0 || long_text_bytes == 0 {
        return Err(Failure::broken(format!(
            "of {item_count} texts {plain_count} have up to {threshold} bytes"
        )));
    }

    let saved_percent = saved_bytes * 100 / long_text_bytes;
    world.stage.note(format!(
        "{plain_count} of {item_count} texts are stored as they are; compression saves \
         {saved_percent} percent of the others"
    ));
    Ok(())
}

/// Checks that Redis holds a text of up to `threshold` bytes unchanged, and a longer one as gzip
/// data that is smaller than the text. A failure points to `place`.
fn check_stored_form(
    response: &ItemResponse,
    stored: &[u8],
    threshold: usize,
    place: Option<&Place>,
) -> StepResult {
    let length = response.text.len();
    let is_short = length <= threshold;
    let is_unchanged = stored == response.text.as_bytes();
    let is_compressed = stored.starts_with(&GZIP_MAGIC) && stored.len() < length;

    let (problem, fix) = if is_short && !is_unchanged {
        // Compression is evidently on, so only its threshold can be wrong.
        let fix = format!("Raise `CompressionThresholdBytes` to {threshold}.");
        ("cannot be read in Redis", fix)
    } else if !is_short && !is_compressed {
        let fix = format!(
            "Compress every text above {threshold} bytes: see `EnableCompression` and \
             `CompressionThresholdBytes`."
        );
        ("is not compressed in Redis", fix)
    } else {
        return Ok(());
    };

    Err(Failure::violated(format!("{}, a text of {length} bytes, {problem}", response.key))
        .titled(&format!("a cached text of {length} bytes {problem}"))
        .pointing_to(place.cloned())
        .fixed_by(fix))
}

/// Checks that another client than the one that cached the item gets the same text from the cache.
/// It asks the next client in the list.
async fn check_other_client_reads(item: &CachedItem, clients: &[CacheClientPod]) -> StepResult {
    let other = &clients[(item.id + 1) % clients.len()];
    let response = other.get_item(item.kind, item.id).await?;
    if !response.from_cache || response.text != item.response.text {
        return Err(Failure::violated(format!(
            "{other} does not get {} from the cache as it was put there",
            item.response.key
        )));
    }
    Ok(())
}
