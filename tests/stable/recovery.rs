//! The clock of `Redis is ready within` keeps its start.

use crate::shop;
use std::fs;

/// The liveness probe needs more than 12 s to restart a frozen Redis.
const POD: &str = "apiVersion: v1
kind: Pod
metadata: {name: redis}
spec:
  terminationGracePeriodSeconds: 13
  containers:
    - name: redis
      image: redis:7
      livenessProbe: {exec: {command: [redis-cli, ping]}, periodSeconds: 2, timeoutSeconds: 2}
";

const FEATURE: &str = "Feature: Probes
@P-1
Rule: The restart has a limit of its own
Scenario: two checks share the outage
Given Redis runs
When Redis is frozen
Then the container is restarted within the time that its liveness probe and grace period allow
And Redis is ready within 12 seconds

@P-2
Rule: A wait is no check
Scenario: the outage passes within a When
Given Redis runs
When Redis is frozen
And 15 seconds have passed
Then Redis is ready within 12 seconds
";

#[test]
fn time_that_a_check_has_bounded_does_not_count_until_redis_is_ready() {
    let folder = tempfile::tempdir().expect("a folder");
    let write =
        |name: &str, text: &str| fs::write(folder.path().join(name), text).expect("written");
    write("shop.feature", FEATURE);
    write("shop.yaml", POD);
    write(
        "redis-conformance.yaml",
        "systems: {shop: {features: shop.feature, manifests: shop.yaml}}",
    );
    let report = shop::run(folder.path(), "redis-conformance verify shop --format json").json();

    let [bounded, waited] = [0, 1].map(|index| &report["guarantees"][index]);
    assert_eq!(bounded["standing"], "holds", "{bounded}");
    assert_eq!(waited["standing"], "violated", "{waited}");
    assert!(waited.to_string().contains("the time counts from the fault"), "{waited}");
}
