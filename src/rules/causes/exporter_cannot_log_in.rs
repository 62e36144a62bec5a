//! The exporter has no password for its Redis.

use crate::rules::{Facts, Rule, explanation::Explanation};

pub(super) const RULE: Rule = Rule {
    id: "exporter-cannot-log-in",
    explanation: "An exporter that cannot log in still serves metrics, but none of Redis. Alerts on memory and replication never fire.",
    fix: "Give the exporter `REDIS_PASSWORD` from the Secret that Redis uses.",
    check,
    example: Some([
        "sidecar: {name: exporter, image: oliver006/redis_exporter:v1.81.0}\nredis.conf: requirepass example",
        "sidecar: {name: exporter, image: oliver006/redis_exporter:v1.81.0, env: [{name: REDIS_PASSWORD, value: example}]}\nredis.conf: requirepass example",
    ]),
    ..Rule::UNKNOWN
};

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    facts.redis.password.as_ref()?;
    let exporter = facts.roles.exporters.iter().find(|exporter| exporter.id.workload == facts.redis.server.id.workload)?;
    let container = facts.object()?.at(&exporter.id.pointer)?.to_string().to_lowercase();
    let has_login = ["password", "envfrom", "@"].iter().any(|word| container.contains(word));
    (!has_login).then(|| {
        facts.warn("the exporter would report redis_up 0: Redis has a password, and the exporter gets none").at(exporter.id.place.clone())
    })
}
