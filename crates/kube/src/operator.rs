//! Installs a Kubernetes operator and its CustomResourceDefinitions for the duration of one run.
//!
//! If the cluster has an observer node, the operator runs there. That node is reserved for the
//! test's own pods, so the faults of a scenario do not reach it.

use super::{
    cluster::Cluster,
    error::{cluster_failure, readable},
    helper_pod::{scheduler_message, wait_for_namespace_setup},
    names::RUN_LABEL,
    workers::{OBSERVER_LABEL, tolerations},
};
use anyhow::{Context as _, anyhow};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, ResourceExt as _,
    api::{ListParams, LogParams},
};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::{Object, Workload, json, operator::CRD, pointer};
use redis_conformance_target::{
    RESTARTS, TargetError, permanent_obstacle, status::ContainerStatus,
};
use serde_json::{Value, json};
use std::time::Duration;

/// The label that marks the pods of an installed operator.
const OPERATOR_LABEL: &str = "redis-conformance.io/operator";
const START_TIMEOUT: Duration = Duration::from_secs(55);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How many lines are reported from the end of each container's log.
const LOG_LINES: i64 = 5;

impl Cluster {
    /// Installs an operator and waits until it is ready. Implements
    /// [`redis_conformance_scenario::case::Provider::install_operator`].
    ///
    /// Returns `None` if this run has installed the operator, now or earlier. Otherwise, returns a
    /// note for the user that says why the installation was skipped.
    pub async fn install_operator(&self, objects: &[Object]) -> anyhow::Result<Option<String>> {
        self.install_unless_present(objects).await.map_err(readable)
    }

    async fn install_unless_present(&self, objects: &[Object]) -> anyhow::Result<Option<String>> {
        let first_crd =
            crds(objects).next().context("the operator has no CustomResourceDefinition")?;

        if self.is_existing() {
            return Ok(Some(format!(
                "{} and its operator were not installed: an existing cluster uses its own",
                first_crd.key()
            )));
        }
        // The first CustomResourceDefinition shows whether the operator is installed already.
        let no_namespace = "";
        if let Some(live_crd) = self.kind(CRD)?.api(no_namespace).get_opt(first_crd.name()).await? {
            let is_from_this_run = live_crd.labels().get(RUN_LABEL) == Some(&self.run_id);
            if is_from_this_run {
                return Ok(None);
            }
            return Ok(Some(format!(
                "the cluster has {} already, so its operator was not installed",
                first_crd.key()
            )));
        }

        let namespace = self.ensure_run_namespace().await?;
        wait_for_namespace_setup(self, &namespace).await?;
        for object in objects {
            self.install_object(object, &namespace).await.map_err(|error| {
                cluster_failure(format!("installing {} ({})", object.key(), object.place), error)
            })?;
        }

        Until::within(START_TIMEOUT)
            .every(POLL_INTERVAL)
            .met("the operator's kinds", || self.poll_crds_served(objects))
            .await?;

        let workload_count = objects.iter().filter_map(Workload::of).count();
        let readiness = Until::within(START_TIMEOUT)
            .every(POLL_INTERVAL)
            .met("the operator to be ready", || self.poll_operator_ready(workload_count))
            .await;
        if let Err(error) = readiness {
            let log = self.operator_log().await?.unwrap_or_else(|| "empty".into());
            anyhow::bail!("the operator does not start: {error:#}; its log: {log}");
        }
        Ok(None)
    }

    /// Creates one object of the operator with the run's label, in the run's namespace.
    async fn install_object(&self, object: &Object, namespace: &str) -> anyhow::Result<()> {
        let kind = self
            .kinds
            .for_object(&object.json)
            .with_context(|| format!("the cluster does not serve {}", object.api_version()))?;

        let mut manifest = object.json.clone();
        manifest["metadata"]["namespace"] =
            if kind.namespaced { Value::from(namespace) } else { Value::Null };
        manifest["metadata"]["labels"][RUN_LABEL] = self.run_id.as_str().into();
        set_subject_namespaces(&mut manifest, namespace);

        if let Some(workload) = Workload::of(object) {
            self.prepare_operator_containers(workload, &mut manifest).await?;
            self.place_operator_pods(workload, &mut manifest);
            self.close_for_operator(workload, &mut manifest, namespace).await?;
        }
        kind.create_if_absent(namespace, manifest).await
    }

    /// Makes the workload's images available, and sets each container's pull policy and CPU
    /// request in `manifest`.
    async fn prepare_operator_containers(
        &self,
        workload: Workload<'_>,
        manifest: &mut Value,
    ) -> anyhow::Result<()> {
        for container in workload.containers() {
            let image = json::text(container.json, "/image");
            let default_pull_policy = "";
            // This check also loads the image into the nodes.
            let availability = self.ensure_image(image, default_pull_policy).await?;
            availability
                .map_err(|reason| anyhow!("the image {image} is not available: {reason}"))?;

            let pull_policy_pointer = format!("{}/imagePullPolicy", container.pointer);
            pointer::set(manifest, &pull_policy_pointer, json!("IfNotPresent"));
            if self.has_observer_node {
                // The observer node may also run the control plane, which reserves most of a core.
                // With its original CPU request, the operator might not fit there.
                let cpu_request_pointer = format!("{}/resources/requests/cpu", container.pointer);
                pointer::set(manifest, &cpu_request_pointer, json!("1m"));
            }
        }
        Ok(())
    }

    /// Labels the workload's pods in `manifest`, and schedules them on the observer node if there
    /// is one. Faults do not reach them there.
    fn place_operator_pods(&self, workload: Workload<'_>, manifest: &mut Value) {
        let pod_spec = workload.pod_spec();
        let template = pointer::parent(&pod_spec).unwrap_or_default();
        let label = pointer::join(&format!("{template}/metadata/labels"), OPERATOR_LABEL);
        pointer::set(manifest, &label, json!("true"));

        let node_selector =
            if self.has_observer_node { json!({ OBSERVER_LABEL: "true" }) } else { Value::Null };
        pointer::set(manifest, &format!("{pod_spec}/affinity"), Value::Null);
        pointer::set(
            manifest,
            &format!("{pod_spec}/tolerations"),
            tolerations(self.has_observer_node),
        );
        pointer::set(manifest, &format!("{pod_spec}/nodeSelector"), node_selector);
    }

    /// Checks whether the API server serves the kinds of all CustomResourceDefinitions in
    /// `objects`.
    async fn poll_crds_served(&self, objects: &[Object]) -> anyhow::Result<Look<()>> {
        self.kinds.discover_again(&self.client).await?;
        for crd in crds(objects) {
            let group = json::text(&crd.json, "/spec/group");
            let kind = json::text(&crd.json, "/spec/names/kind");
            let mut served = self.kinds.namespaced().chain(self.kinds.cluster_scoped());
            if !served.any(|other| other.resource.group == group && other.resource.kind == kind) {
                return Ok(Look::NotYet(format!("{} is not served", crd.name())));
            }
        }
        Ok(Look::Ready(()))
    }

    /// Checks whether the operator has at least as many pods as workloads, and all are ready. Fails
    /// if a pod can never become ready.
    async fn poll_operator_ready(&self, workload_count: usize) -> anyhow::Result<Look<()>> {
        let pods = self.operator_pods().await?;
        for pod in &pods {
            let main_container = json::text(pod, "/spec/containers/0/name");
            // An obstacle is a problem that waiting will not fix, such as a missing image, or a
            // container that still crashes after `RESTARTS` restarts.
            if let Some(obstacle) = permanent_obstacle(pod, main_container, RESTARTS) {
                anyhow::bail!(obstacle.words);
            }
        }

        let is_ready = |pod: &Value| json::holds(pod, "Ready");
        let unready_pod = pods.iter().find(|pod| !is_ready(pod));
        if let Some(pod) = unready_pod {
            let state = ContainerStatus::first_main(pod).state;
            return Ok(Look::NotYet(format!("{} {state}", scheduler_message(pod))));
        }
        if pods.len() < workload_count {
            return Ok(Look::NotYet("it has no pod".into()));
        }
        Ok(Look::Ready(()))
    }

    /// Lists the operator's pods in the run's namespace, and creates that namespace if it is
    /// missing.
    async fn operator_pods(&self) -> Result<Vec<Value>, TargetError> {
        let kind = self.kind("Pod")?;
        let namespace = self.ensure_run_namespace().await?;
        let pods = kind
            .api(&namespace)
            .list(&ListParams::default().labels(OPERATOR_LABEL))
            .await
            .map_err(|error| cluster_failure("listing the operator's pods", error))?;
        Ok(pods.iter().map(|pod| kind.object_json(pod)).collect())
    }

    /// Returns the last log lines of all operator containers as one line, or `None` if there are
    /// none. Implements [`redis_conformance_scenario::case::Provider::operator_log`].
    pub async fn operator_log(&self) -> Result<Option<String>, TargetError> {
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
                    .unwrap_or_else(|error| format!("({})", readable(error.into())));
                lines.extend(log.lines().map(str::to_owned));
            }
        }

        Ok((!lines.is_empty()).then(|| lines.join(" / ")))
    }
}

fn crds(objects: &[Object]) -> impl Iterator<Item = &Object> {
    objects.iter().filter(|object| object.kind() == CRD)
}

/// Moves the service accounts among the subjects of a role binding to `namespace`. Other subjects
/// get no namespace.
fn set_subject_namespaces(manifest: &mut Value, namespace: &str) {
    let Some(subjects) = manifest.get_mut("subjects").and_then(Value::as_array_mut) else {
        return;
    };
    for subject in subjects {
        let is_service_account = subject["kind"] == "ServiceAccount";
        subject["namespace"] =
            if is_service_account { Value::from(namespace) } else { Value::Null };
    }
}
