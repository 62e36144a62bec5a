//! Starts and reuses the client pods that send requests to applications, one for each namespace.

use crate::steps::{StepResult, World, stage::admission::admit_clients};
use redis_conformance_target::Target;
use redis_conformance_traffic::Client;
use std::{collections::BTreeMap, sync::Arc};

/// The client pods of a scenario, by namespace.
#[derive(Default)]
struct ClientPods(BTreeMap<String, Arc<Client>>);

/// Returns a client pod in this namespace that NetworkPolicies let through. It has an agent of its
/// own, separate from the one that polls Redis.
pub(super) async fn client_in(world: &mut World, namespace: &str) -> StepResult<Arc<Client>> {
    let target = world.stage.target().await?;
    admit_clients(target.as_ref(), namespace).await?;

    let existing = world.state.get_mut::<ClientPods>().0.remove(namespace);
    let client = client_or_new(existing, target, namespace).await?;
    world.state.get_mut::<ClientPods>().0.insert(namespace.to_owned(), Arc::clone(&client));
    Ok(client)
}

/// Returns the existing client, or a new one if there is none or its pod or connection has ended.
pub(super) async fn client_or_new(
    existing: Option<Arc<Client>>,
    target: Arc<dyn Target>,
    namespace: &str,
) -> StepResult<Arc<Client>> {
    match existing {
        Some(client) if !client.has_ended() => Ok(client),
        _ => Ok(Arc::new(Client::attach(target, namespace).await?)),
    }
}
