//! Starts clients that keep sending requests to an application. `survival/traffic.rs` judges them.

use crate::steps::{Failure, StepResult, World, data};
use redis_conformance_survival::run::clients::{
    ApplicationClient, RequestPlan, WritingClient as _,
};
use redis_conformance_traffic::application::{NumberedRequest, UnfitReadBack, numbered};
use std::rc::Rc;

/// Each call has a session of its own, which takes four HTTP requests.
pub const TOOL_CALLS_PER_SECOND: u32 = 10;

/// Starts a client that sends until a step stops it, and waits for its first successes.
pub async fn keep_sending(
    world: &mut World,
    plan: RequestPlan,
) -> StepResult<Rc<ApplicationClient>> {
    let run = world.await_steady_run().await?;
    run.clients.redis.start(&run).await?;

    let client = Rc::new(ApplicationClient::new(plan));
    run.clients.add(Rc::clone(&client));
    client.start(&run).await?;
    data::record_background_writes(world);
    Ok(client)
}

/// Sets the request that reads the client's writes back. Fails unless it can both find a write and
/// miss one.
pub async fn read_back_by(client: &ApplicationClient, read: NumberedRequest) -> StepResult {
    let title = read.title.clone();
    match client.read_back_by(read).await? {
        None => Ok(()),
        Some(UnfitReadBack::FindsNothing(missing)) => Err(Failure::broken(format!(
            "the read finds no write, even before a fault: {} got {}, and {} got {}; both steps \
             need ${{n}}, and each request must store something of its own",
            missing.write.key,
            missing.write.answer(),
            numbered(&title, missing.write.number),
            missing.response
        ))),
        Some(UnfitReadBack::MissesNothing { number, response }) => Err(Failure::broken(format!(
            "the read could not show a loss: request {number} was never sent, and {} got \
             {response}; expect a text with ${{n}} that only a stored write has",
            numbered(&title, number)
        ))),
    }
}
