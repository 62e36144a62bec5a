//! Starts and reuses the client pods that send requests to applications, one for each namespace.

use crate::steps::{StepResult, World, stage::admission::admit_clients};
use redis_conformance_target::Target;
use redis_conformance_traffic::Client;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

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

/// A client for requests that go on through later steps, and so may outlive a client pod.
#[derive(Clone)]
pub(super) struct LastingClient {
    namespace: String,
    current: Arc<Mutex<Arc<Client>>>,
}

#[derive(Default)]
struct LastingClients(Vec<LastingClient>);

impl LastingClient {
    pub(super) fn new(world: &mut World, namespace: String, client: Arc<Client>) -> Self {
        let lasting = Self { namespace, current: Arc::new(Mutex::new(client)) };
        world.state.get_mut::<LastingClients>().0.push(lasting.clone());
        lasting
    }

    pub(super) fn current(&self) -> Arc<Client> {
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Forgets the client pods, which a fault has ended, and gives each lasting client a new one.
pub(super) async fn replace_all(world: &mut World) -> StepResult {
    world.state.get_mut::<ClientPods>().0.clear();
    let lasting_clients = world.state.get::<LastingClients>().0.clone();
    for lasting in lasting_clients {
        let client = client_in(world, &lasting.namespace).await?;
        *lasting.current.lock().unwrap_or_else(PoisonError::into_inner) = client;
    }
    Ok(())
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
