//! Rule: the Redis password is written in the workload or a ConfigMap instead of a Secret.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{Object, json::every_text, roles::Password};

pub(super) const RULE: CauseRule = CauseRule {
    id: "password-outside-secret",
    title: "The password is not in a Secret",
    explanation: "Everyone who may read workloads and ConfigMaps, or the repository, can read the \
                  password.",
    fix: "Move the password to a Secret and pass it as a variable or a file.",
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "redis.conf: requirepass example",
        "container: {args: [--requirepass, $(PASSWORD)], env: [{name: PASSWORD, valueFrom: \
         {secretKeyRef: {name: redis, key: password}}}]}",
    ]),
    ..CauseRule::FALLBACK
};

/// Warns if the password is written literally in the Redis workload or in a ConfigMap.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let password = facts.redis.password.as_ref()?;
    let value = password.value.as_deref()?;
    let is_placeholder = value.starts_with("${");
    if is_placeholder
        || !facts.platform(&facts.redis.server).has_secrets
        || may_be_in_secret(facts, password)
    {
        return None;
    }

    // A script may put the value of a Secret into a template, so look for the value itself.
    if !is_in_workload_or_config_map(facts, value) {
        return None;
    }

    let why = "the password is in the workload or a ConfigMap, which more users can read than a \
               Secret";
    Some(facts.blame_redis(why).at(password.place.clone()))
}

/// Whether the password comes from a Secret, or a Secret in the namespace holds a config file.
fn may_be_in_secret(facts: &ManifestFacts<'_>, password: &Password) -> bool {
    if password.source.as_ref().is_some_and(|(object, _key)| object.kind == "Secret") {
        return true;
    }

    let namespace = &facts.redis.server.id.workload.namespace;
    facts.objects.of_kind("Secret", namespace).iter().any(|secret| holds_config_file(secret))
}

fn holds_config_file(secret: &Object) -> bool {
    ["data", "stringData"]
        .into_iter()
        .filter_map(|field| secret.json[field].as_object())
        .flatten()
        .any(|(key, _)| key.ends_with(".conf"))
}

/// Whether the value appears in the Redis workload or in a ConfigMap of its namespace.
fn is_in_workload_or_config_map(facts: &ManifestFacts<'_>, value: &str) -> bool {
    let workload = &facts.redis.server.id.workload;
    let mut texts = Vec::new();
    for config_map in facts.objects.of_kind("ConfigMap", &workload.namespace) {
        every_text(&config_map.json, &mut texts);
    }
    if let Some(object) = facts.objects.get(workload) {
        every_text(&object.json, &mut texts);
    }

    texts.iter().any(|text| text.contains(value))
}
