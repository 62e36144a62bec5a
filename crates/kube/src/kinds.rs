//! The kinds of object that the API server serves, as found by API discovery.
//!
//! Objects are handled untyped, so every request starts by looking up its kind here.

use kube::{
    Api, Client,
    api::PostParams,
    core::{ApiResource, DynamicObject, gvk::GroupVersion},
    discovery::{ApiCapabilities, Discovery, Scope, verbs},
};
use redis_conformance_manifest::is_built_in;
use serde_json::Value;
use std::{collections::BTreeMap, sync::OnceLock};

/// One kind, in one API version, with a client for its objects.
#[derive(Clone)]
pub(super) struct ServedKind {
    client: Client,
    pub(super) resource: ApiResource,
    pub(super) namespaced: bool,
    /// Whether its objects can be listed and deleted. That is false for kinds that only answer a
    /// question, such as `TokenReview`.
    is_stored: bool,
}

impl ServedKind {
    /// Returns the API for its objects in a namespace. A cluster-scoped kind ignores `namespace`.
    pub(super) fn api(&self, namespace: &str) -> Api<DynamicObject> {
        if self.namespaced {
            Api::namespaced_with(self.client.clone(), namespace, &self.resource)
        } else {
            self.cluster_wide_api()
        }
    }

    pub(super) fn cluster_wide_api(&self) -> Api<DynamicObject> {
        Api::all_with(self.client.clone(), &self.resource)
    }

    /// Creates an object. If one of that name exists, it is assumed to be the same.
    pub(super) async fn create_if_absent(
        &self,
        namespace: &str,
        object: Value,
    ) -> anyhow::Result<()> {
        let object = serde_json::from_value(object)?;
        match self.api(namespace).create(&PostParams::default(), &object).await {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.is_already_exists() => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Converts an object to JSON. It adds `apiVersion` and `kind`, which the items of a list lack.
    pub(super) fn object_json(&self, object: &DynamicObject) -> Value {
        let mut json = serde_json::to_value(object).unwrap_or_default();
        json["apiVersion"] = self.resource.api_version.as_str().into();
        json["kind"] = self.resource.kind.as_str().into();
        json
    }
}

/// All kinds that the API server serves.
#[derive(Default)]
pub(super) struct ServedKinds {
    /// Each kind in the version that its group prefers. The core group comes first, and custom
    /// groups last. So `Event` is the usual one, and `NetworkPolicy` is not that of Calico.
    preferred: Vec<ServedKind>,
    /// Every served version, by `apiVersion` and kind name.
    by_version: BTreeMap<(String, String), ServedKind>,
    /// Each kind of each group once, even if another group uses the same name. A lookup by name
    /// would miss some: OpenShift's `Role`, for example, hides the `Role` of RBAC.
    once_per_group: Vec<ServedKind>,
    /// The result of a later discovery, after an operator was installed. It replaces this one.
    newer: OnceLock<Box<Self>>,
}

impl ServedKinds {
    /// Asks the API server which kinds it serves.
    pub(super) async fn discover(client: &Client) -> kube::Result<Self> {
        let discovery = Discovery::new(client.clone()).run_aggregated().await?;

        let mut kinds = Self::default();
        for group in discovery.groups_alphabetical() {
            kinds.preferred.extend(to_kinds(client, group.recommended_resources()));
            kinds.once_per_group.extend(to_kinds(client, group.resources_by_stability()));
            for version in group.versions() {
                for kind in to_kinds(client, group.versioned_resources(version)) {
                    let key = (kind.resource.api_version.clone(), kind.resource.kind.clone());
                    kinds.by_version.insert(key, kind);
                }
            }
        }
        kinds.preferred.sort_by_key(|kind| !is_built_in(&kind.resource.api_version));
        Ok(kinds)
    }

    /// Repeats the discovery, so that later lookups find newly installed custom resources.
    pub(super) async fn discover_again(&self, client: &Client) -> kube::Result<()> {
        let kinds = Self::discover(client).await?;
        self.latest().newer.get_or_init(|| Box::new(kinds));
        Ok(())
    }

    /// Returns the result of the most recent discovery.
    fn latest(&self) -> &Self {
        match self.newer.get() {
            Some(newer) => newer.latest(),
            None => self,
        }
    }

    /// Returns the kind of this name in its preferred version, or `None` if it is not served.
    pub(super) fn named(&self, kind: &str) -> Option<&ServedKind> {
        self.latest().preferred.iter().find(|served| served.resource.kind == kind)
    }

    /// Returns the namespaced kinds that can be listed and deleted, each in one version.
    pub(super) fn namespaced(&self) -> impl Iterator<Item = &ServedKind> {
        self.latest().once_per_group.iter().filter(|kind| kind.namespaced && kind.is_stored)
    }

    /// Returns the cluster-scoped kinds that can be listed and deleted, each in one version.
    pub(super) fn cluster_scoped(&self) -> impl Iterator<Item = &ServedKind> {
        self.latest().once_per_group.iter().filter(|kind| !kind.namespaced && kind.is_stored)
    }

    /// Returns an object's kind, or `None` if it is not served in the object's `apiVersion`.
    pub(super) fn for_object(&self, object: &Value) -> Option<&ServedKind> {
        let text = |field: &str| object[field].as_str().unwrap_or_default().to_owned();
        self.latest().by_version.get(&(text("apiVersion"), text("kind")))
    }

    /// Whether the API group of `api_version` is served in any version.
    pub(super) fn has_group(&self, api_version: &str) -> bool {
        let group = api_group(api_version);
        self.latest()
            .by_version
            .keys()
            .any(|(served_version, _)| api_group(served_version) == group)
    }
}

/// Converts the entries of a discovery response.
fn to_kinds(client: &Client, resources: Vec<(ApiResource, ApiCapabilities)>) -> Vec<ServedKind> {
    let mut kinds = Vec::new();
    for (resource, capabilities) in resources {
        let namespaced = capabilities.scope == Scope::Namespaced;
        let is_stored = capabilities.supports_operation(verbs::LIST)
            && capabilities.supports_operation(verbs::DELETE);
        kinds.push(ServedKind { client: client.clone(), resource, namespaced, is_stored });
    }
    kinds
}

/// Returns `apps` for `apps/v1`, and an empty string for the core group.
fn api_group(api_version: &str) -> String {
    api_version.parse::<GroupVersion>().map_or_default(|parsed| parsed.group)
}
