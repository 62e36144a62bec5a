//! A Redis without a password is reachable from outside the cluster.

use crate::rules::{Facts, Rule, explanation::Explanation};

pub(super) const RULE: Rule = Rule {
    id: "exposed-without-password",
    explanation: "Any client that reaches such a Redis can read and delete its data, and write files as its user.",
    fix: "Set `requirepass` from a Secret, or make the Service a `ClusterIP`.",
    check,
    example: Some(["service: {type: LoadBalancer}", "service: {type: LoadBalancer}\nredis.conf: requirepass example"]),
    ..Rule::UNKNOWN
};

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let has_login = facts.has_login() || facts.redis.server.config.setting("tls-port").is_some();
    let mut services = facts.redis.server.services.iter().filter_map(|service| facts.set.get(&service.key));
    let service = services.find(|service| !has_login && matches!(service.str_at("/spec/type"), Some("LoadBalancer" | "NodePort")))?;
    Some(facts.warn(format!("Service {} opens a Redis without a password to other machines", service.name())).about(service, "/spec/type"))
}
