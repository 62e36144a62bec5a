//! The client pods from which requests reach applications, one for each namespace.

use crate::{
    scenario::steps::{Step, World, stage::admission::admit_clients},
    survival::traffic::Client,
    targets::Target,
};
use std::{collections::BTreeMap, sync::Arc};

#[derive(Default)]
struct ClientPods(BTreeMap<String, Arc<Client>>);

/// A client pod in this namespace, which policies let through. Its agent is not the one that polls
/// Redis.
pub(super) async fn client_in(world: &mut World, namespace: &str) -> Step<Arc<Client>> {
    let target = world.stage.target().await?;
    admit_clients(target.as_ref(), namespace).await?;
    let client =
        client_or_new(world.state.get_mut::<ClientPods>().0.remove(namespace), target, namespace)
            .await?;
    world.state.get_mut::<ClientPods>().0.insert(namespace.to_owned(), Arc::clone(&client));
    Ok(client)
}

/// The known client, or a new one if its pod or its connection has ended.
pub(super) async fn client_or_new(
    known: Option<Arc<Client>>,
    target: Arc<dyn Target>,
    namespace: &str,
) -> Step<Arc<Client>> {
    match known {
        Some(client) if !client.has_ended() => Ok(client),
        _ => Ok(Arc::new(Client::attach(target, namespace).await?)),
    }
}
