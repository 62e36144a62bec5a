//! The image has no version.

use crate::rules::{Category, Facts, Rule, explanation::Explanation};

pub(super) const RULE: Rule = Rule {
    id: "floating-image-tag",
    category: Category::DataRisk,
    explanation: "With `latest` or `alpine`, each node runs what it pulled last. An older Redis cannot read the files of a newer one.",
    fix: "Name a version, such as `redis:7.4`. Check first which one runs: `INFO server`.",
    check,
    example: Some(["container: {image: redis:latest}", "container: {image: redis:7.4}"]),
    ..Rule::UNKNOWN
};

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let image = &facts.redis.server.id.image;
    let has_no_number = image.is_official() && image.digest.is_none() && image.major().is_none();
    let is_floating = (image.is_latest() || has_no_number) && facts.is_persistent();
    // Compose has one host, which keeps its image until the user pulls.
    let is_started_by_hand = facts.object().is_some_and(|object| object.is_of_compose() && !object.runs_unattended());
    is_floating.then(|| {
        facts
            .warn_at("image", "a restart may bring another major version, whose files the old one cannot read: the image has no version")
            .hint_if(is_started_by_hand)
    })
}
