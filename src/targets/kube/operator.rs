//! Installs an operator for one run.

use super::{
    cluster::Cluster,
    error::broken,
    names::RUN_LABEL,
    our_pod::{pods_can_be_made, unscheduled},
    workers::{OBSERVER, tolerations},
};
use crate::{
    base::wait::{Look, Until},
    manifest::{Object, Workload, json, operator::CRD, pointer},
    targets::{RESTARTS, TargetError, permanent_obstacle, status::ContainerStatus},
};
use anyhow::{Context as _, anyhow};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, ResourceExt as _,
    api::{ListParams, LogParams},
};
use serde_json::{Value, json};
use std::time::Duration;

/// The label of an operator's pods.
const OPERATOR: &str = "redis-conformance.io/operator";
const START: Duration = Duration::from_secs(55);
const POLL: Duration = Duration::from_millis(500);
const LOG_LINES: i64 = 5;

impl Cluster {
    /// See [`crate::scenario::case::Provider::install_operator`].
    pub(crate) async fn install_operator(
        &self,
        objects: &[Object],
    ) -> anyhow::Result<Option<String>> {
        let definitions = || objects.iter().filter(|object| object.kind() == CRD);
        let first = definitions().next().context("the operator has no CustomResourceDefinition")?;
        if self.given.nodes.is_none() {
            return Ok(Some(format!(
                "{} and its operator were not installed: an existing cluster uses its own",
                first.key()
            )));
        }
        if let Some(live) = self.kind(CRD)?.api("").get_opt(first.name()).await? {
            let remark = format!(
                "the cluster has {} already, so its operator was not installed",
                first.key()
            );
            return Ok((live.labels().get(RUN_LABEL) != Some(&self.run)).then_some(remark));
        }
        let namespace = self.own_namespace().await?;
        pods_can_be_made(self, &namespace).await?;
        for object in objects {
            self.install(object, &namespace).await.map_err(|error| {
                broken(format!("installing {} ({})", object.key(), object.place), error)
            })?;
        }
        let served = || async {
            self.kinds.discover_again(&self.client).await?;
            let missing = definitions()
                .find(|crd| self.kinds.named(json::text(&crd.json, "/spec/names/kind")).is_none());
            anyhow::Ok(missing.map_or(Look::Ready(()), |crd| {
                Look::NotYet(format!("{} is not served", crd.name()))
            }))
        };
        Until::within(START).every(POLL).met("the operator's kinds", served).await?;
        if let Err(error) =
            self.await_operator(objects.iter().filter_map(Workload::of).count()).await
        {
            anyhow::bail!(
                "the operator does not start: {error:#}; its log: {}",
                self.operator_log().await?.unwrap_or_else(|| "empty".into())
            );
        }
        Ok(None)
    }

    /// Creates the object with the run's label, in the run's namespace. Its pods run where no fault
    /// reaches them.
    async fn install(&self, object: &Object, namespace: &str) -> anyhow::Result<()> {
        let kind = self
            .kinds
            .of(&object.json)
            .with_context(|| format!("the cluster does not serve {}", object.api_version()))?;
        let mut json = object.json.clone();
        json["metadata"]["namespace"] = kind.namespaced.then_some(namespace).into();
        json["metadata"]["labels"][RUN_LABEL] = self.run.as_str().into();
        for subject in json.get_mut("subjects").and_then(Value::as_array_mut).into_iter().flatten()
        {
            subject["namespace"] =
                (subject["kind"] == "ServiceAccount").then_some(namespace).into();
        }
        if let Some(workload) = Workload::of(object) {
            let mut set = |at: String, value| pointer::set(&mut json, &at, value);
            for container in workload.containers() {
                let image = json::text(container.json, "/image");
                self.has_image(image, "")
                    .await?
                    .map_err(|reason| anyhow!("the image {image} is not available: {reason}"))?;
                set(format!("{}/imagePullPolicy", container.pointer), json!("IfNotPresent"));
                if self.has_observer {
                    // That node may run the control plane, which reserves most of a core.
                    set(format!("{}/resources/requests/cpu", container.pointer), json!("1m"));
                }
            }
            let pod = workload.pod_spec();
            set(
                pointer::join(
                    &format!("{}/metadata/labels", pointer::parent(&pod).unwrap_or_default()),
                    OPERATOR,
                ),
                json!("true"),
            );
            set(format!("{pod}/affinity"), Value::Null);
            set(format!("{pod}/tolerations"), tolerations(self.has_observer));
            set(
                format!("{pod}/nodeSelector"),
                self.has_observer.then(|| json!({ OBSERVER: "true" })).into(),
            );
        }
        kind.make(namespace, json).await
    }

    async fn operator_pods(&self) -> Result<Vec<Value>, TargetError> {
        let kind = self.kind("Pod")?;
        let pods = kind
            .api(&self.own_namespace().await?)
            .list(&ListParams::default().labels(OPERATOR))
            .await;
        Ok(pods
            .map_err(|error| broken("listing the operator's pods", error))?
            .iter()
            .map(|pod| kind.json(pod))
            .collect())
    }

    async fn await_operator(&self, workloads: usize) -> anyhow::Result<()> {
        let poll = || async {
            let pods = self.operator_pods().await?;
            if let Some(obstacle) = pods.iter().find_map(|pod| {
                permanent_obstacle(pod, json::text(pod, "/spec/containers/0/name"), RESTARTS)
            }) {
                anyhow::bail!(obstacle.words);
            }
            Ok(match pods.iter().find(|pod| !json::holds(pod, "Ready")) {
                Some(pod) => Look::NotYet(format!(
                    "{} {}",
                    unscheduled(pod),
                    ContainerStatus::only(pod).state
                )),
                None if pods.len() < workloads => Look::NotYet("it has no pod".into()),
                None => Look::Ready(()),
            })
        };
        Until::within(START).every(POLL).met("the operator to be ready", poll).await
    }

    /// See [`crate::scenario::case::Provider::operator_log`].
    pub(crate) async fn operator_log(&self) -> Result<Option<String>, TargetError> {
        let mut lines = Vec::new();
        for pod in self.operator_pods().await? {
            let api: Api<Pod> =
                Api::namespaced(self.client.clone(), json::text(&pod, "/metadata/namespace"));
            for container in json::list(&pod, "/spec/containers") {
                let parameters = LogParams {
                    container: Some(json::text(container, "/name").into()),
                    tail_lines: Some(LOG_LINES),
                    ..LogParams::default()
                };
                let log = api
                    .logs(json::text(&pod, "/metadata/name"), &parameters)
                    .await
                    .unwrap_or_else(|error| format!("({error})"));
                lines.extend(log.lines().map(str::to_owned));
            }
        }
        Ok((!lines.is_empty()).then(|| lines.join(" / ")))
    }
}
