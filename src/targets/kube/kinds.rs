//! Which kinds the API server serves, under which group and version, and the way to their objects.

use kube::{
    Api, Client,
    api::PostParams,
    core::{ApiResource, DynamicObject, gvk::GroupVersion},
    discovery::{ApiCapabilities, Discovery, Scope, verbs},
};
use serde_json::Value;
use std::collections::BTreeMap;

/// A kind that is served.
#[derive(Clone)]
pub(super) struct Kind {
    client: Client,
    pub(super) resource: ApiResource,
    pub(super) namespaced: bool,
    /// Its objects can be listed and deleted, which those cannot that only answer a question.
    kept: bool,
}

impl Kind {
    /// The API of its objects in a namespace of the cluster, or of a kind that is in none.
    pub(super) fn api(&self, namespace: &str) -> Api<DynamicObject> {
        if self.namespaced {
            Api::namespaced_with(self.client.clone(), namespace, &self.resource)
        } else {
            self.everywhere()
        }
    }

    pub(super) fn everywhere(&self) -> Api<DynamicObject> {
        Api::all_with(self.client.clone(), &self.resource)
    }

    /// Makes an object; one of its name that is there already is the same.
    pub(super) async fn make(&self, namespace: &str, object: Value) -> anyhow::Result<()> {
        let object = serde_json::from_value(object)?;
        match self.api(namespace).create(&PostParams::default(), &object).await {
            Err(kube::Error::Api(status)) if status.is_already_exists() => Ok(()),
            made => Ok(made.map(drop)?),
        }
    }

    /// An object as JSON; the items of a list do not name their kind.
    pub(super) fn json(&self, object: &DynamicObject) -> Value {
        let mut json = serde_json::to_value(object).unwrap_or_default();
        json["apiVersion"] = self.resource.api_version.as_str().into();
        json["kind"] = self.resource.kind.as_str().into();
        json
    }
}

/// All of them.
#[derive(Default)]
pub(super) struct Kinds {
    /// Each in the version that its group prefers, the core group first, so that an `Event` is the
    /// usual one.
    preferred: Vec<Kind>,
    /// By `apiVersion` and name.
    by_version: BTreeMap<(String, String), Kind>,
    /// Each kind of each group once, those included whose name another group has as well:
    /// OpenShift's Role hides the one of RBAC.
    of_groups: Vec<Kind>,
    /// What is served since an operator was installed.
    later: std::sync::OnceLock<Box<Self>>,
}

impl Kinds {
    /// Asks the API server.
    pub(super) async fn discover(client: &Client) -> kube::Result<Self> {
        let discovery = Discovery::new(client.clone()).run_aggregated().await?;
        let kind = |(resource, capabilities): (ApiResource, ApiCapabilities)| Kind {
            client: client.clone(),
            namespaced: capabilities.scope == Scope::Namespaced,
            kept: [verbs::LIST, verbs::DELETE]
                .into_iter()
                .all(|verb| capabilities.supports_operation(verb)),
            resource,
        };
        let mut kinds = Self::default();
        for group in discovery.groups_alphabetical() {
            kinds.preferred.extend(group.recommended_resources().into_iter().map(kind));
            kinds.of_groups.extend(group.resources_by_stability().into_iter().map(kind));
            for served in
                group.versions().flat_map(|version| group.versioned_resources(version)).map(kind)
            {
                kinds.by_version.insert(
                    (served.resource.api_version.clone(), served.resource.kind.clone()),
                    served,
                );
            }
        }
        Ok(kinds)
    }

    pub(super) async fn discover_again(&self, client: &Client) -> kube::Result<()> {
        let kinds = Self::discover(client).await?;
        self.latest().later.get_or_init(|| Box::new(kinds));
        Ok(())
    }

    fn latest(&self) -> &Self {
        self.later.get().map_or(self, |later| later.latest())
    }

    /// The kind of that name; `None` where it is not served.
    pub(super) fn named(&self, kind: &str) -> Option<&Kind> {
        self.latest().preferred.iter().find(|served| served.resource.kind == kind)
    }

    /// Those whose objects live in namespaces, each in one version.
    pub(super) fn in_namespaces(&self) -> impl Iterator<Item = &Kind> {
        self.latest().of_groups.iter().filter(|kind| kind.namespaced && kind.kept)
    }

    /// Those whose objects live in none.
    pub(super) fn in_no_namespace(&self) -> impl Iterator<Item = &Kind> {
        self.latest().of_groups.iter().filter(|kind| !kind.namespaced && kind.kept)
    }

    /// The kind of an object; `None` where it is not served in its version.
    pub(super) fn of(&self, object: &Value) -> Option<&Kind> {
        let text = |field: &str| object[field].as_str().unwrap_or_default().to_owned();
        self.latest().by_version.get(&(text("apiVersion"), text("kind")))
    }

    /// Whether the group is served at all, in whatever version.
    pub(super) fn has_group(&self, api_version: &str) -> bool {
        let group = |version: &str| {
            version.parse::<GroupVersion>().map(|parsed| parsed.group).unwrap_or_default()
        };
        self.latest().by_version.keys().any(|(version, _)| group(version) == group(api_version))
    }
}
