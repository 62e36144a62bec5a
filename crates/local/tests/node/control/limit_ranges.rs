//! A LimitRange sets defaults and bounds for the pods and claims of its own namespace.

use super::scene::{NAMESPACE, Scene, claim, pod, workload};
use anyhow::{Result, ensure};
use redis_conformance_target::TargetError;
use serde_json::{Value, json};

crate::tests![
    a_limit_range_fills_in_defaults,
    a_limit_range_refuses_what_is_out_of_range,
    a_limit_range_blocks_only_its_own_namespace_and_never_the_client,
];

fn range(item: &Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "LimitRange", "metadata": { "name": "bounds" }, "spec": { "limits": [item] } })
}

async fn a_limit_range_fills_in_defaults() -> Result<()> {
    let scene = Scene::new().await?;
    let item = json!({ "type": "Container", "max": { "cpu": 2 }, "default": { "memory": "256Mi" }, "defaultRequest": { "memory": "64Mi" } });
    scene
        .put(&[
            workload("Deployment", "redis", json!({ "resources": { "requests": { "cpu": "1" } } })),
            range(&item),
        ])
        .await?;
    let pod = scene.ready_pod("redis").await?;
    let expected = json!({ "limits": { "cpu": "2", "memory": "256Mi" }, "requests": { "cpu": "1", "memory": "64Mi" } });
    ensure!(pod["spec"]["containers"][0]["resources"] == expected, "{pod}");
    scene.end().await
}

async fn a_limit_range_refuses_what_is_out_of_range() -> Result<()> {
    let scene = Scene::new().await?;
    let resources =
        json!({ "requests": { "memory": "64Mi", "cpu": "1" }, "limits": { "memory": "256Mi" } });
    let [a, b, init] = ["a", "b", "init"]
        .map(|name| json!({ "name": name, "image": "redis:7-alpine", "resources": resources }));
    let (pod, claim) = (
        pod("redis", json!({ "containers": [a, b], "initContainers": [init] })),
        claim("data", json!({})),
    );
    for (object, item, expected) in [
        (
            &pod,
            json!({ "type": "Container", "min": { "memory": "128Mi" } }),
            "per Container is 128Mi, but request is 64Mi",
        ),
        (
            &pod,
            json!({ "type": "Container", "maxLimitRequestRatio": { "memory": 2 } }),
            "is 2, but provided ratio is 4.000000",
        ),
        (
            &pod,
            json!({ "type": "Container", "default": { "cpu": "500m" } }),
            "must be less than or equal to cpu limit",
        ),
        (
            &pod,
            json!({ "type": "Pod", "max": { "memory": "300Mi" } }),
            "per Pod is 300Mi, but limit is 512Mi",
        ),
        (&pod, json!({ "type": "Pod", "max": { "cpu": "4" } }), "No limit is specified"),
        (
            &claim,
            json!({ "type": "PersistentVolumeClaim", "max": { "storage": "512Mi" } }),
            "is 512Mi, but request is 1Gi",
        ),
    ] {
        let result = scene.put(&[object.clone(), range(&item)]).await;
        ensure!(
            matches!(&result, Err(TargetError::Refused { reason, .. }) if reason.contains(expected)),
            "{item}: {result:?}"
        );
    }
    scene.end().await
}

async fn a_limit_range_blocks_only_its_own_namespace_and_never_the_client() -> Result<()> {
    let scene = Scene::new().await?;
    let here = range(&json!({ "type": "Pod", "max": { "memory": "1Mi" } }));
    let mut elsewhere = here.clone();
    elsewhere["metadata"]["namespace"] = "default".into();
    scene.put(&[elsewhere, workload("Deployment", "redis", json!({}))]).await?;
    scene.ready_pod("redis").await?;
    scene.put(&[here, workload("StatefulSet", "late", json!({}))]).await?;
    scene
        .told(
            "late",
            "FailedCreate",
            "pods \"late-0\" is forbidden: maximum memory usage per Pod is 1Mi",
        )
        .await?;
    scene.client(NAMESPACE).await?;
    scene.end().await
}
