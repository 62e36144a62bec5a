//! The event `upgrade`.

use super::{Destroys, Needs, Spec, Traits};
use crate::survival::{Error, Result, run::Run};

pub(super) const SPEC: Spec = Spec {
    name: "upgrade",
    help: "The old manifests (`--from`) run and get data. The new ones are applied over them, then rolled back.",
    compose: Some("up with the change"),
    traits: Traits::NONE,
    needs: Needs::OldManifests,
    destroys: Destroys::Pod,
    graceful: true,
    disruptive: false,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    let plan = run.next.take().ok_or_else(|| Error::Undecided("this step needs: Given Redis runs with only what it needs".into()))?;
    run.add_samples().await?;
    let redis: Vec<_> = run.view().members.into_iter().filter(|member| !member.is_sentinel).collect();
    run.begin_fault(&redis, "gets the new manifests");
    run.upgrade(plan).await
}
