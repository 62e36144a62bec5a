//! Steps of the built-in system `aikernel` that make the append-only file grow, and check that
//! Redis rewrites it.

use cucumber::{then, when};
use redis_conformance_scenario::steps::{Premise, StepResult, World, data, redis::await_info};
use redis_conformance_traffic::Load;
use std::time::Duration;

// Together these writes are well over 64 MB, the size below which Redis does not rewrite the file.
const KEY_COUNT: u64 = 1000;
const WRITES_PER_KEY: u64 = 10;
const VALUE_BYTES: usize = 14_000;

/// The Redis database of the cache.
const DATABASE: u64 = 0;

const REWRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// Whether an earlier step has made the append-only file grow.
#[derive(Default)]
struct AofHasGrown(bool);

/// Writes 1000 keys ten times over, 140 MB in all, so that the append-only file grows.
#[when("the same keys are overwritten again and again")]
async fn the_same_keys_are_overwritten(world: &mut World) -> StepResult {
    for _ in 0..WRITES_PER_KEY {
        // One `SET` for each key. Redis must acknowledge all of them.
        let writes = Load::set("aikernel_{}", 0..KEY_COUNT, VALUE_BYTES);
        data::send_unrecorded_load(world, DATABASE, writes, KEY_COUNT).await?;
    }
    *world.state.get_mut::<AofHasGrown>() = AofHasGrown(true);
    Ok(())
}

/// Waits until Redis has compacted the append-only file to three quarters of what was written, or
/// less. Fix with `auto-aof-rewrite-percentage 0`: Set `auto-aof-rewrite-percentage 100`.
#[then("the append-only file is rewritten and shrinks")]
async fn the_file_is_rewritten(world: &mut World) -> StepResult {
    // If the file never grew, a pass would prove nothing.
    let &AofHasGrown(has_grown) = world.state.get::<AofHasGrown>();
    world.require_premise(Premise::AtLeastOne("overwritten key"), has_grown);

    // The first rewrite begins at 64 MB. Writes that arrive during it may stay in the file, because
    // they are too few to trigger a second rewrite.
    let written = KEY_COUNT * WRITES_PER_KEY * VALUE_BYTES as u64;
    let max_size = written * 3 / 4;
    let condition = format!(
        "an append-only file of at most {max_size} of the {written} bytes that were written"
    );
    let result =
        await_info(world, REWRITE_TIMEOUT, &condition, "aof_current_size", |size| size <= max_size)
            .await;

    let place = world.stage.place_of_setting(&["auto-aof-rewrite-percentage"]);
    result.map_err(|failure| {
        failure
            .pointing_to(place)
            .titled_if_violated("the append-only file keeps growing and is not rewritten")
    })
}
