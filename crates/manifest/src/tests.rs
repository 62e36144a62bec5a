//! Every reader knows the same products.

use super::{
    ManifestSet, Roles,
    applications::ApplicationAnalysis,
    redis::{redis_content::is_about_redis, untested::is_operator_resource},
    render::plan::hints_at_redis,
};
use redis_conformance_base::redact::{REDACTED, Redactor};
use rstest::rstest;
use std::path::Path;

const REDIS: &str = "{apiVersion: v1, kind: Pod, metadata: {name: db, labels: {app: db}}, spec: \
                     {containers: [{name: db, image: 'redis:7'}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {selector: {app: db}, ports: [{port: \
                     6379}]}}";

fn beside_redis(object: &str) -> ManifestSet {
    ManifestSet::parse(&format!("{REDIS}\n---\n{object}"), "a.yaml").expect("a set")
}

fn pod(container: &str) -> String {
    format!(
        "{{apiVersion: v1, kind: Pod, metadata: {{name: a}}, spec: {{containers: [{{name: a, \
         {container}}}]}}}}"
    )
}

#[rstest]
fn each_fork_is_known_by_its_programs_and_images(
    #[values("redis", "valkey", "keydb", "redict")] fork: &str,
) {
    let roles = |container: String| Roles::of(&beside_redis(&pod(&container)));
    assert_eq!(roles(format!("image: a, command: [{fork}-sentinel, /a.conf]")).sentinels.len(), 1);
    assert_eq!(roles(format!("image: example/{fork}-sentinel")).sentinels.len(), 1);
    assert_eq!(roles(format!("image: example/{fork}-exporter")).exporters.len(), 1);
    assert_eq!(
        roles(format!("image: example/shop-{fork}, ports: [{{containerPort: 6379}}]")).redis.len(),
        2
    );
    assert!(is_about_redis(
        Path::new("a.yaml"),
        &format!("apiVersion: v1\nkind: Pod\ncommand: [{fork}-server")
    ));

    let pod =
        format!("{{containers: [{{name: a, image: example/{fork}-tools, command: [join]}}]}}");
    let set = beside_redis(&format!(
        "{{apiVersion: batch/v1, kind: Job, metadata: {{name: a}}, spec: {{template: {{spec: \
         {pod}}}}}}}"
    ));
    assert_eq!(set.relevant(&Roles::of(&set)).set.of_kind("Job").count(), 1);
}

#[rstest]
fn each_server_is_known_in_files_operators_and_variables(
    #[values("valkey", "redict", "dragonfly", "garnet", "kvrocks")] name: &str,
) {
    assert!(hints_at_redis(&format!("image: {name}")));

    let set = beside_redis(&format!(
        "{{apiVersion: {name}.example.org/v1, kind: Cluster, metadata: {{name: a}}}}"
    ));
    assert_eq!(set.objects.iter().filter(|object| is_operator_resource(object)).count(), 1);

    let set = beside_redis(&pod(&format!(
        "image: a, env: [{{name: {}_HOST, value: dbb}}]",
        name.to_uppercase()
    )));
    let usage = ApplicationAnalysis::from_set(&set).usage(&Roles::of(&set).redis[0], None, false);
    assert_eq!(usage.connections.len(), 1);
}

#[test]
fn a_secret_in_a_block_scalar_is_found_as_well() {
    let text = "apiVersion: v1\nkind: Secret\nmetadata: { name: s }\ndata:\n  password: |\n    \
             aHVudGVyMjJo\n    dW50ZXIyMg==\n";
    let set = ManifestSet::parse(text, "a.yaml").expect("manifests");
    assert_eq!(set.objects[0].refusals().len(), 0);
    let redactor = Redactor::default();
    redactor.object(&set.objects[0].json);
    assert_eq!(redactor.text("requirepass hunter22hunter22"), "requirepass [redacted]");
    let written = redactor.json(set.objects[0].json.clone()).to_string();
    assert!(!written.contains("aHVudGVyMjJo") && written.contains(REDACTED), "{written}");
}
