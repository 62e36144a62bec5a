//! What clients keep in Redis: under which keys, for how long, and in which form.

use super::{Thing, Use};
use crate::{
    scenario::steps::{Failure, Step, World, phrase::rows},
    survival::traffic::{Answer, Bytes, Value},
    systems::aikernel::steps::cache::cache_clients,
};
use cucumber::{gherkin, then, when};
use std::time::{Duration, Instant};

/// Kinds of things as the document names them and as clients do, with the setting of their
/// lifetime.
const KINDS: [(&str, &str, &str); 5] = [
    ("resources", "resource", "ResourceCacheTtlSeconds"),
    ("search results", "search", "SearchResultsTtlSeconds"),
    ("version history", "history", "VersionHistoryTtlSeconds"),
    ("lineage queries", "lineage", "LineageQueryTtlSeconds"),
    ("relationships", "relationship", "RelationshipCacheTtlSeconds"),
];
/// So many of each kind: short and long texts, two of them on either side of the document's
/// threshold.
const OF_EACH: usize = 8;
/// What every gzip file begins with.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// What clients have put into the cache.
#[derive(Debug)]
pub(super) struct Kept {
    things: Vec<One>,
    /// Before the first of them.
    began: Instant,
}

/// One of them.
#[derive(Clone, Debug)]
struct One {
    kind: &'static str,
    id: usize,
    thing: Thing,
}

fn kept(world: &World) -> Step<&Kept> {
    world
        .state
        .get::<Use>()
        .kept
        .as_ref()
        .ok_or_else(|| Failure::broken("no earlier step let clients cache anything"))
}

/// Makes the clients load 8 items of each kind, from resources to relationships, and store them in
/// Redis.
#[when("clients have requested items of every kind")]
async fn clients_have_asked(world: &mut World) -> Step {
    let services = cache_clients(world).await?;
    let (began, mut things) = (Instant::now(), Vec::new());
    for (_, kind, _) in KINDS {
        for id in 0..OF_EACH {
            // Each asks for some, and so finds none of them.
            let thing = services[id % services.len()].thing(kind, id).await?;
            things.push(One { kind, id, thing });
        }
    }
    world.state.get_mut::<Use>().kept = Some(Kept { things, began });
    Ok(())
}

/// Lists the keys in database 0. Each must have this prefix.
#[then(expr = "every key in Redis begins with {string}")]
async fn every_key_begins_with(world: &mut World, prefix: String) -> Step {
    let (keys, wanted) = (world.keys(0, "*").await?, kept(world)?.things.len());
    if keys.len() < wanted {
        return Err(Failure::violated(format!(
            "clients have cached {wanted} things, and Redis has {} keys",
            keys.len()
        )));
    }
    match keys.iter().find(|key| !key.starts_with(&prefix)) {
        Some(key) => Err(Failure::violated(format!("Redis has a key {key}"))
            .titled(&format!("a key of the cache lacks the prefix {prefix}"))
            .pointing_to(world.stage.place_of_service_setting("InstanceName"))
            .fixed_by(format!("Set `InstanceName` to `{prefix}`."))),
        None => Ok(()),
    }
}

/// Checks how long Redis keeps each kind of item. Needs a table with the columns `what` and
/// `seconds`.
#[then("the cached items have these TTLs")]
async fn the_items_have_these_ttls(world: &mut World, step: &gherkin::Step) -> Step {
    let mut rows = rows(step)?;
    let header = rows.remove(0);
    if header[..] != ["what", "seconds"] || rows.len() != KINDS.len() {
        return Err(Failure::broken(
            "the table has a row for each kind, with the columns what and seconds",
        ));
    }
    let mut failures = Vec::new();
    for row in rows {
        let known = KINDS.iter().find(|(words, ..)| *words == row[0]);
        let (_, kind, setting) =
            known.ok_or_else(|| Failure::broken(format!("clients know no {}", row[0])))?;
        let wanted = Duration::from_secs(
            row[1]
                .parse()
                .map_err(|_| Failure::broken(format!("{:?} is no number of seconds", row[1])))?,
        );
        let keys: Vec<String> = kept(world)?
            .things
            .iter()
            .filter(|one| one.kind == *kind)
            .map(|one| one.thing.key.clone())
            .collect();
        for key in keys {
            let left = world.in_database(0, &["PTTL", &key]).await?.as_i64().unwrap_or(-2);
            let passed = kept(world)?.began.elapsed();
            let is_as_wanted = u64::try_from(left).is_ok_and(|left| {
                (wanted.saturating_sub(passed)..=wanted).contains(&Duration::from_millis(left))
            });
            if !is_as_wanted {
                let words = format!(
                    "{key} is kept for {left} ms more, {:.1} s after it was cached for {} s",
                    passed.as_secs_f64(),
                    wanted.as_secs()
                );
                let failure = Failure::violated(words)
                    .titled(&format!(
                        "a cached item does not have the TTL of {} s",
                        wanted.as_secs()
                    ))
                    .pointing_to(world.stage.place_of_service_setting(setting));
                failures
                    .push(failure.fixed_by(format!("Set `{setting}` to {}.", wanted.as_secs())));
                // One key stands for its kind.
                break;
            }
        }
    }
    Failure::all(failures)
}

/// Texts up to this size must be stored as plain text and longer ones as gzip. Another client must
/// be able to read both.
#[then(
    expr = "values of up to {int} bytes are stored as plain text, and longer ones are compressed"
)]
async fn texts_can_be_read(world: &mut World, threshold: usize) -> Step {
    let (endpoint, client, services) =
        (world.endpoint(0).await?, world.client().await?, cache_clients(world).await?);
    let things = kept(world)?.things.clone();
    let place = world.stage.place_of_service_setting("CompressionThresholdBytes");
    let (mut plain, mut saved, mut long) = (0, 0, 0);
    for One { kind, id, thing } in &things {
        let reply = client.command(&endpoint, &["GET", &thing.key]).await?;
        let Answer::Value(Value::Bytes(Bytes(value))) = &reply.answer else {
            return Err(Failure::violated(format!("GET {} answers {reply}", thing.key)));
        };
        let length = thing.text.len();
        let wrong = if length <= threshold {
            plain += 1;
            (value != thing.text.as_bytes()).then_some("cannot be read in Redis")
        } else {
            long += length;
            saved += length.saturating_sub(value.len());
            (!value.starts_with(&GZIP) || value.len() >= length)
                .then_some("is not compressed in Redis")
        };
        if let Some(wrong) = wrong {
            let failure =
                Failure::violated(format!("{}, a text of {length} bytes, {wrong}", thing.key))
                    .titled(&format!("a cached text of {length} bytes {wrong}"))
                    .pointing_to(place);
            // A short text was compressed, so compression is on.
            return Err(if length <= threshold {
                failure.fixed_by(format!("Raise `CompressionThresholdBytes` to {threshold}."))
            } else {
                failure.fixed_by(format!(
                    "Compress every text above {threshold} bytes: see `EnableCompression` and \
                     `CompressionThresholdBytes`."
                ))
            });
        }
        // Another client gets the same.
        let other = &services[(id + 1) % services.len()];
        let again = other.thing(kind, *id).await?;
        if !again.from_cache || again.text != thing.text {
            return Err(Failure::violated(format!(
                "{other} does not get {} from the cache as it was put there",
                thing.key
            )));
        }
    }
    if plain == 0 || long == 0 {
        return Err(Failure::broken(format!(
            "of {} texts {plain} have up to {threshold} bytes",
            things.len()
        )));
    }
    world.stage.note(format!(
        "{plain} of {} texts are stored as they are; compression saves {} percent of the others",
        things.len(),
        saved * 100 / long
    ));
    Ok(())
}
