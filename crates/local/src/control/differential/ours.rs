//! Wraps the API server of the local target for the differential test, which compares it with the
//! real one.
//!
//! Objects are applied in the same way as when a scenario upgrades a deployment.

use super::{
    super::{api, deletion, json, merge, store::ClusterStore},
    answers::ComparedServer,
    cases::ApplyRequest,
};
use redis_conformance_manifest::{Object, Place, Refusal};
use redis_conformance_target::strategy_patch;
use serde_json::Value;
use std::{panic::Location, time::Duration};

/// How long pods tolerate an unreachable node. This is the real server's default.
const TOLERATION: Duration = Duration::from_secs(300);

/// Our API server, without controllers.
pub(super) struct OurApiServer {
    store: ClusterStore,
    /// For each request, the refusals that it met, with the source line that gave each.
    pub(super) refusal_sites: Vec<Vec<(&'static Location<'static>, String)>>,
}

impl OurApiServer {
    pub(super) fn new() -> Self {
        Self { store: ClusterStore::new(), refusal_sites: Vec::new() }
    }

    /// Applies the object. Returns it as it is stored, or the refusal.
    fn put(&self, object: &Object) -> Result<Value, String> {
        if let Some(schema_violation) = object.misfits().into_iter().next() {
            return Err(schema_violation.reason);
        }

        // `kubectl apply` would remove an old `rollingUpdate`, which a server-side apply leaves.
        if let Some(live) = self.store.get(&json::key(&object.json))
            && let Some(patch) = strategy_patch(&live, &object.json)
        {
            let mut changed = Value::clone(&live);
            merge::patch(&mut changed, &patch);
            api::update(&self.store, &live, changed, TOLERATION)
                .map_err(|refusal| refusal.to_string())?;
        }

        api::server_side_apply(&self.store, &object.json, TOLERATION)
            .map(|stored| Value::clone(&stored))
            .map_err(|refusal| refusal.to_string())
    }
}

impl ComparedServer for OurApiServer {
    fn create(&mut self, object: &Value) {
        api::server_side_apply(&self.store, object, TOLERATION).expect("the setting is valid");
    }

    fn apply(&mut self, request: &ApplyRequest) -> Result<Value, String> {
        let object = Object::made(request.object.clone(), Place::default());
        // The `check` command validates the object as it is written, without defaults. It must not
        // refuse an object that the server accepts.
        let ((predicted, reply), sites) =
            Refusal::record_sites(|| (object.refusals(), self.put(&object)));
        self.refusal_sites.push(sites);

        if reply.is_ok()
            && let Some(refusal) = predicted.first()
        {
            return Err(format!("only `check` refuses {}", refusal.pointer));
        }
        reply
    }

    fn control(&mut self, object: &Value, patch: &Value) {
        self.store
            .update(&json::key(object), |object| merge::patch(object, patch))
            .expect("the object exists");
    }

    fn delete(&mut self, object: &Value) {
        if let Some(live) = self.store.get(&json::key(object)) {
            deletion::delete(&self.store, &live, None);
        }
    }
}
