//! The password is not in a Secret.

use crate::{
    manifest::{json::every_text, roles::Password},
    rules::{Facts, Rule, explanation::Explanation},
};

pub(super) const RULE: Rule = Rule {
    id: "password-outside-secret",
    title: "The password is not in a Secret",
    explanation: "Everyone who may read workloads and ConfigMaps, or the repository, can read the \
                  password.",
    fix: "Move the password to a Secret and pass it as a variable or a file.",
    check,
    example: Some([
        "redis.conf: requirepass example",
        "container: {args: [--requirepass, $(PASSWORD)], env: [{name: PASSWORD, valueFrom: \
         {secretKeyRef: {name: redis, key: password}}}]}",
    ]),
    ..Rule::UNKNOWN
};

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_literal = |password: &&Password| {
        password.value.as_ref().is_some_and(|value| !value.starts_with("${"))
    };
    let password = facts
        .redis
        .password
        .as_ref()
        .filter(is_literal)
        .filter(|_| !facts.is_compose(&facts.redis.server))?;
    let is_in_secret = password.source.as_ref().is_some_and(|(key, _)| key.kind == "Secret")
        || facts.set.of_kind("Secret", &facts.redis.server.id.workload.namespace).iter().any(
            |secret| {
                secret.json["data"]
                    .as_object()
                    .into_iter()
                    .chain(secret.json["stringData"].as_object())
                    .flatten()
                    .any(|(key, _)| key.ends_with(".conf"))
            },
        );
    if is_in_secret {
        return None;
    }
    // A script may put the value of a Secret into a template.
    let (workload, value) = (&facts.redis.server.id.workload, password.value.as_deref()?);
    let mut texts = Vec::new();
    let maps = facts.set.of_kind("ConfigMap", &workload.namespace);
    maps.iter()
        .copied()
        .chain(facts.set.get(workload))
        .for_each(|object| every_text(&object.json, &mut texts));
    texts.iter().any(|text| text.contains(value)).then(|| {
        facts
            .warn(
                "the password is in the workload or a ConfigMap, which more users can read than a \
                 Secret",
            )
            .at(password.place.clone())
    })
}
