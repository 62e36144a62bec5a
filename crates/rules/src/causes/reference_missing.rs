//! Rule: a pod refers to an object or a key that is not in the manifests.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{FactSource, LooseEnd};
use redis_conformance_verdicts::rule_ids;

pub(crate) const RULE: CauseRule = CauseRule {
    id: rule_ids::REFERENCE_MISSING,
    title: "A pod refers to an object or a key that the manifests lack",
    explanation: "A pod does not start without the Secrets, ConfigMaps, keys, claims and service \
                  account that it refers to. A running pod goes on, so a removed one shows only \
                  at its next start.",
    fix: "Add the object or the key, or correct the reference. If something else creates it, \
          accept the finding.",
    explain_loose_end,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "container: {envFrom: [{configMapRef: {name: redis-settings}}]}",
        "container: {envFrom: [{configMapRef: {name: redis-settings, optional: true}}]}",
    ]),
    ..CauseRule::FALLBACK
};

/// Names the missing object or key, and suggests a similar name if the manifests have one.
fn explain_loose_end(facts: &ManifestFacts<'_>, loose_end: &LooseEnd<'_>) -> Option<Explanation> {
    let LooseEnd::Missing { reference, similar } = loose_end else { return None };

    let key = reference.entry.as_ref().map_or_default(|key| format!("the key {key} of "));
    let suggestion = similar.map_or_default(|name| format!("; did you mean {name}?"));
    let why = format!(
        "the pod needs {key}{} {}, which no file has{suggestion}",
        reference.to.kind, reference.to.name
    );

    let source = FactSource::inferred("nothing else creates it");
    Some(facts.blame_redis(why).at(reference.place.clone()).mark_as_failure(source))
}
