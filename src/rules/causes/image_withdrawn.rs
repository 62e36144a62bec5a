//! The publisher has removed the image's tag.

use crate::rules::{Facts, Rule, explanation::Explanation};

pub(super) const RULE: Rule = Rule {
    id: "image-withdrawn",
    title: "The publisher has removed the image's tag",
    explanation: "Bitnami removed the version tags of its public images in September 2025. A node \
                  that has the image keeps running it, and the next pull fails.",
    fix: "Move to a maintained image. Until then, use the copy in `bitnamilegacy`, which gets no \
          updates.",
    predict,
    example: Some([
        "container: {image: bitnami/redis:7.4}",
        "container: {image: bitnamilegacy/redis:7.4}",
    ]),
    ..Rule::UNKNOWN
};

/// Any container keeps its pod from being ready, so the image of an exporter counts too.
fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let sentinels = facts
        .sentinels()
        .into_iter()
        .map(|sentinel| &sentinel.server)
        .filter(|server| server.id.workload != facts.redis.server.id.workload);
    let explain = |server| {
        let mut containers =
            facts.container(server).into_iter().chain(facts.workload(server)?.containers());
        let (copy, container) = containers
            .find_map(|container| Some((container.image().withdrawn_to()?, container)))?;
        let why = format!(
            "the next pull of {} would fail: its publisher has withdrawn all version tags",
            container.image()
        );
        let fix = format!(
            "Use `{copy}` for now; it gets no updates. Then move to a maintained image, and mind \
             its paths and variables."
        );
        Some(
            Explanation::new(server, why)
                .about(container.workload.object, &format!("{}/image", container.pointer))
                .fix(fix),
        )
    };
    [&facts.redis.server].into_iter().chain(sentinels).filter_map(explain).collect()
}
