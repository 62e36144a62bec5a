//! Steps about the rewrite of the append-only file.

use crate::{
    scenario::steps::{Premise, Step, World, data, redis::await_info},
    survival::traffic::Load,
};
use cucumber::{then, when};
use std::time::Duration;

/// Keys that are overwritten, how often, and the bytes of a value: together well over the 64 MB
/// below which nothing is rewritten.
const KEYS: u64 = 1000;
const TIMES: u64 = 10;
const VALUE: usize = 14_000;

/// Whether an earlier step has made the file grow.
#[derive(Default)]
struct HasGrown(bool);

/// Writes 1000 keys ten times over, 140 MB in all, so that the append-only file grows.
#[when("the same keys are overwritten again and again")]
async fn the_same_keys_are_overwritten(world: &mut World) -> Step {
    for _ in 0..TIMES {
        data::load(world, 0, Load::set("aikernel_{}", 0..KEYS, VALUE), KEYS).await?;
    }
    world.state.get_mut::<HasGrown>().0 = true;
    Ok(())
}

/// Waits until Redis has compacted the append-only file to three quarters of what was written, or
/// less. Fix with `auto-aof-rewrite-percentage 0`: Set `auto-aof-rewrite-percentage 100`.
#[then("the append-only file is rewritten and shrinks")]
async fn the_file_is_rewritten(world: &mut World) -> Step {
    world.premise(Premise::AtLeastOne("overwritten key"), world.state.get::<HasGrown>().0);
    let written = KEYS * TIMES * VALUE as u64;
    // What is written during the first rewrite, which begins at 64 MB, may be there still: less
    // than a second one is worth.
    let most = written * 3 / 4;
    let what =
        format!("an append-only file of at most {most} of the {written} bytes that were written");
    let rewritten =
        await_info(world, Duration::from_secs(20), &what, "aof_current_size", |size| size <= most)
            .await;
    let place = world.stage.place_of_setting(&["auto-aof-rewrite-percentage"]);
    rewritten.map_err(|failure| {
        failure
            .pointing_to(place)
            .titled_if_violated("the append-only file keeps growing and is not rewritten")
    })
}
