//! Rule: the publisher has removed the image's tag.

use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::roles::Server;

pub(super) const RULE: CauseRule = CauseRule {
    id: "image-withdrawn",
    title: "The publisher has removed the image's tag",
    explanation: "Bitnami removed the version tags of its public images in September 2025. A node \
                  that has the image keeps running it, and the next pull fails.",
    fix: "Move to a maintained image. Until then, use the copy in `bitnamilegacy`, which gets no \
          updates.",
    predict,
    bad_and_good_example: Some([
        "container: {image: bitnami/redis:7.4}",
        "container: {image: bitnamilegacy/redis:7.4}",
    ]),
    ..CauseRule::FALLBACK
};

/// Looks for withdrawn images in the manifests: in the pod of Redis, and in those of the Sentinels
/// that have a workload of their own.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let redis = &facts.redis.server;
    let mut explanations = Vec::from_iter(explain_withdrawn_image(facts, redis));
    for sentinel in facts.sentinels() {
        if sentinel.server.id.workload != redis.id.workload {
            explanations.extend(explain_withdrawn_image(facts, &sentinel.server));
        }
    }
    explanations
}

/// Explains the first withdrawn image in the server's pod, beginning with the server's own. Any
/// container can keep its pod from being ready, so the image of an exporter counts too.
fn explain_withdrawn_image(facts: &ManifestFacts<'_>, server: &Server) -> Option<Explanation> {
    let mut containers = Vec::from_iter(facts.container(server));
    containers.extend(facts.workload(server)?.containers());
    let (container, legacy_copy) = containers
        .iter()
        .find_map(|container| Some((container, container.image().copy_if_withdrawn()?)))?;

    let why = format!(
        "the next pull of {} would fail: its publisher has withdrawn all version tags",
        container.image()
    );
    let fix = format!(
        "Use `{legacy_copy}` for now; it gets no updates. Then move to a maintained image, and \
         mind its paths and variables."
    );
    let image_pointer = format!("{}/image", container.pointer);
    Some(
        Explanation::new(server, why)
            .blame_object(container.workload.object, &image_pointer)
            .fix(fix),
    )
}
