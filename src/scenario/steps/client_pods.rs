//! The client pods from which requests reach applications, one for each namespace.

use crate::{
    scenario::steps::{Step, World, data::Data, stage::admission::admit_clients},
    survival::traffic::Client,
};
use std::{collections::BTreeMap, sync::Arc};

#[derive(Default)]
struct ClientPods(BTreeMap<String, Arc<Client>>);

/// A client pod in this namespace, which policies let through. Its agent is not the one that polls Redis.
pub(super) async fn client_in(world: &mut World, namespace: &str) -> Step<Arc<Client>> {
    let target = world.stage.target().await?;
    admit_clients(target.as_ref(), namespace).await?;
    let client = Data::client_or_new(world.state.get_mut::<ClientPods>().0.remove(namespace), target, namespace).await?;
    world.state.get_mut::<ClientPods>().0.insert(namespace.to_owned(), Arc::clone(&client));
    Ok(client)
}
