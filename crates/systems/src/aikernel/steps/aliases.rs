//! Steps of the built-in system `aikernel` that are aliases of the general steps that write keys.
//! They use the key prefix of its cache.

use cucumber::given;
use redis_conformance_scenario::steps::{StepResult, World, data};
use redis_conformance_survival::run;
use redis_conformance_traffic::WorkloadKind;

/// String values in database 0, under keys that begin with `aikernel_`.
const CACHE_KEYS: run::ClientData =
    run::ClientData { kind: WorkloadKind::Strings, keys: &[(0, "aikernel_")] };

/// Same as `clients have written keys`, with names that begin with `aikernel_`.
#[given("clients have written to the cache")]
async fn clients_have_written_to_the_cache(world: &mut World) -> StepResult {
    data::write_data(world, CACHE_KEYS).await
}

/// Same as `clients keep writing keys`, with names that begin with `aikernel_`.
#[given("clients keep writing to the cache")]
async fn clients_keep_writing_to_the_cache(world: &mut World) -> StepResult {
    data::keep_writing(world, CACHE_KEYS).await
}
