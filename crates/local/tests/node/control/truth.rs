//! Rules of a real cluster that are easily taken otherwise, each with the place in Kubernetes'
//! sources that has it.

use super::scene::{Scene, claim, key, merge, name, pod, workload};
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use std::time::Duration;

crate::tests![
    only_what_manifests_give_is_filled_into_commands,
    a_pod_reads_its_namespace_unless_it_or_its_account_opts_out,
    a_hook_that_takes_all_the_time_leaves_two_seconds,
    a_mounted_map_is_renewed_but_for_sub_paths,
    a_completed_pod_holds_its_claim,
    claims_of_a_template_have_its_labels_and_the_selector_s,
    an_empty_dir_over_its_limit_costs_the_pod,
    an_object_of_another_group_is_none_of_ours,
];

/// A pod whose container runs a line of shell, with these volumes mounted at `/<name>`.
fn shell(app: &str, line: &str, volumes: &Value, spec: Value) -> Value {
    let mounts: Vec<Value> = volumes
        .as_array()
        .into_iter()
        .flatten()
        .map(|volume| json!({ "name": volume["name"], "mountPath": format!("/{}", name_of(volume)) }))
        .collect();
    let main = json!({ "name": "redis", "image": "redis:7", "command": ["sh", "-c", line], "volumeMounts": mounts });
    let mut object = pod(app, json!({ "containers": [main], "volumes": volumes }));
    merge(&mut object["spec"], spec);
    object
}

fn name_of(volume: &Value) -> &str {
    volume["name"].as_str().unwrap_or_default()
}

/// `makeEnvironmentVariables` of the kubelet: the container's `env` and `envFrom`, and Services;
/// neither the image's variables nor the host name.
async fn only_what_manifests_give_is_filled_into_commands() -> Result<()> {
    let scene = Scene::new().await?;
    let env = json!([{ "name": "OWN", "value": "x" }]);
    scene
        .put(&[workload("Deployment", "redis", json!({ "env": env, "args": ["--dbfilename", "$(OWN)-$(HOSTNAME)-$(REDIS_VERSION).rdb"] }))])
        .await?;
    let told = scene.redis("redis", &["config", "get", "dbfilename"]).await?;
    ensure!(told.ends_with("x-$(HOSTNAME)-$(REDIS_VERSION).rdb"), "{told}");
    scene.end().await
}

/// `shouldAutomount` of the ServiceAccount admission plugin: the pod decides before its account.
async fn a_pod_reads_its_namespace_unless_it_or_its_account_opts_out() -> Result<()> {
    let scene = Scene::new().await?;
    let account = json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": "closed" }, "automountServiceAccountToken": false });
    scene.put(&[account]).await?;
    for (app, spec, has_file) in [
        ("plain", json!({}), true),
        ("pod-opts-out", json!({ "automountServiceAccountToken": false }), false),
        ("account-opts-out", json!({ "serviceAccountName": "closed" }), false),
        (
            "pod-opts-in",
            json!({ "serviceAccountName": "closed", "automountServiceAccountToken": true }),
            true,
        ),
    ] {
        scene.put(&[shell(app, "exec sleep 100", &json!([]), spec)]).await?;
        scene.ready_pod(app).await?;
        let read =
            "cat /var/run/secrets/kubernetes.io/serviceaccount/namespace 2>/dev/null || echo none";
        let told = scene.run(app, "redis", &["sh", "-c", read]).await?;
        ensure!(
            told == if has_file { key("Pod", app).namespace } else { "none".into() },
            "{app}: {told}"
        );
    }
    scene.end().await
}

/// `minimumGracePeriodInSeconds` of the kubelet.
async fn a_hook_that_takes_all_the_time_leaves_two_seconds() -> Result<()> {
    let scene = Scene::new().await?;
    let volumes = json!([{ "name": "v", "persistentVolumeClaim": { "claimName": "data" } }]);
    let line = "trap 'sleep 1; echo saved > /v/end; exit' TERM; echo up > /v/begin; while :; do sleep 0.1; done";
    let mut first = shell("first", line, &volumes, json!({ "terminationGracePeriodSeconds": 1 }));
    first["spec"]["containers"][0]["lifecycle"] =
        json!({ "preStop": { "exec": { "command": ["sleep", "5"] } } });
    first["spec"]["containers"][0]["readinessProbe"] =
        json!({ "exec": { "command": ["test", "-e", "/v/begin"] }, "periodSeconds": 1 });
    scene.put(&[claim("data", json!({})), first]).await?;
    scene.ready_pod("first").await?;
    scene.delete(&key("Pod", "first"), None).await?;
    scene.until_gone("Pod", "first", 20).await?;
    scene.put(&[shell("second", "exec sleep 100", &volumes, json!({}))]).await?;
    scene.ready_pod("second").await?;
    ensure!(scene.run("second", "redis", &["cat", "/v/end"]).await? == "saved");
    scene.end().await
}

/// The kubelet's atomic writer; a file that is mounted by `subPath` stays as it was.
async fn a_mounted_map_is_renewed_but_for_sub_paths() -> Result<()> {
    let scene = Scene::with(|options| options.upkeep = Duration::from_millis(50)).await?;
    let map = |value: &str| json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "config" }, "data": { "key": value } });
    let line = "until grep -q new /v/key; do sleep 0.1; done; cat /one > /tmp/one; touch /tmp/seen; exec sleep 100";
    let mut object = shell(
        "redis",
        line,
        &json!([{ "name": "v", "configMap": { "name": "config" } }]),
        json!({}),
    );
    let mounts = object
        .pointer_mut("/spec/containers/0/volumeMounts")
        .and_then(Value::as_array_mut)
        .expect("mounts");
    mounts.push(json!({ "name": "v", "mountPath": "/one", "subPath": "key" }));
    object["spec"]["containers"][0]["readinessProbe"] =
        json!({ "exec": { "command": ["test", "-e", "/tmp/seen"] }, "periodSeconds": 1 });
    scene.put(&[map("old"), object]).await?;
    scene.until("Pod", "redis", 30, |pod| pod["status"]["phase"] == "Running").await?;
    scene.put(&[map("new")]).await?;
    scene.ready_pod("redis").await?;
    ensure!(scene.run("redis", "redis", &["cat", "/tmp/one"]).await? == "old");
    scene.end().await
}

/// `podUsesPVC` of the controller that protects claims asks for a node, and not for a phase.
async fn a_completed_pod_holds_its_claim() -> Result<()> {
    let scene = Scene::new().await?;
    let volumes = json!([{ "name": "v", "persistentVolumeClaim": { "claimName": "data" } }]);
    scene
        .put(&[
            claim("data", json!({})),
            shell("job", "true", &volumes, json!({ "restartPolicy": "Never" })),
        ])
        .await?;
    scene.until("Pod", "job", 30, |pod| pod["status"]["phase"] == "Succeeded").await?;
    scene.delete(&key("PersistentVolumeClaim", "data"), None).await?;
    // A look at everything has passed once this pod runs.
    scene.put(&[workload("Deployment", "redis", json!({}))]).await?;
    scene.ready_pod("redis").await?;
    ensure!(
        !scene.object("PersistentVolumeClaim", "data").await?["metadata"]["deletionTimestamp"]
            .is_null()
    );
    scene.delete(&key("Pod", "job"), None).await?;
    scene.until_gone("PersistentVolumeClaim", "data", 10).await?;
    scene.end().await
}

/// `getPersistentVolumeClaims` of the StatefulSet controller.
async fn claims_of_a_template_have_its_labels_and_the_selector_s() -> Result<()> {
    let scene = Scene::new().await?;
    let mut set = workload(
        "StatefulSet",
        "redis",
        json!({ "volumeMounts": [{ "name": "data", "mountPath": "/data" }] }),
    );
    let mut template = claim("data", json!({}));
    template["metadata"]["labels"] = json!({ "tier": "cache" });
    set["spec"]["volumeClaimTemplates"] = json!([template]);
    scene.put(&[set]).await?;
    scene.ready_pod("redis").await?;
    let labels =
        scene.object("PersistentVolumeClaim", "data-redis-0").await?["metadata"]["labels"].clone();
    ensure!(labels == json!({ "tier": "cache", "app": "redis" }), "{labels}");
    scene.end().await
}

/// `emptyDirLimitEviction` of the kubelet.
async fn an_empty_dir_over_its_limit_costs_the_pod() -> Result<()> {
    let scene = Scene::with(|options| options.upkeep = Duration::from_millis(200)).await?;
    let volumes = json!([{ "name": "v", "emptyDir": { "sizeLimit": "1Mi" } }]);
    scene
        .put(&[shell(
            "redis",
            "head -c 3000000 /dev/zero > /v/file; exec sleep 100",
            &volumes,
            json!({}),
        )])
        .await?;
    let gone = scene.until("Pod", "redis", 30, |pod| pod["status"]["phase"] == "Failed").await?;
    ensure!(gone["status"]["reason"] == "Evicted", "{gone}");
    ensure!(
        gone["status"]["message"] == "Usage of EmptyDir volume \"v\" exceeds the limit \"1Mi\". ",
        "{gone}"
    );
    scene.end().await
}

/// Knative has a `Service` of its own.
async fn an_object_of_another_group_is_none_of_ours() -> Result<()> {
    let scene = Scene::new().await?;
    let other = json!({ "apiVersion": "serving.knative.dev/v1", "kind": "Service", "metadata": { "name": "redis" }, "spec": { "template": {} } });
    let applied = scene.put(&[other]).await?;
    ensure!(
        applied
            .remarks
            .iter()
            .any(|remark| remark.contains("serving.knative.dev/v1 is not known here")),
        "{:?}",
        applied.remarks
    );
    ensure!(scene.get(&key("Service", "redis")).await?.is_none());
    ensure!(scene.list("Service", None).await?.iter().all(|service| name(service) != "redis"));
    scene.end().await
}
