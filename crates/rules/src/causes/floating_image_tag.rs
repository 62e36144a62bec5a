//! Rule: the image's tag names no version, so a restart may pull another one.

use crate::{Category, CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_base::image::ImageRef;
use redis_conformance_manifest::Object;

pub(super) const RULE: CauseRule = CauseRule {
    id: "floating-image-tag",
    title: "The image has no version",
    category: Category::DataRisk,
    explanation: "With `latest` or `alpine`, each node runs what it pulled last. An older Redis \
                  cannot read the files of a newer one.",
    fix: "Name the version that runs now, which `INFO server` shows, in the tag of the same image.",
    check,
    bad_and_good_example: Some([
        "container: {image: redis:latest}",
        "container: {image: redis:7.4}",
    ]),
    ..CauseRule::FALLBACK
};

/// Reports such a tag in the manifests, if Redis keeps files that another version would have to
/// read.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let image = &facts.redis.server.id.image;
    let has_no_number = image.is_official() && image.digest.is_none() && image.major().is_none();
    let is_floating = image.is_latest() || has_no_number;
    if !is_floating || !facts.is_persistent() {
        return None;
    }

    // Compose has one host, which keeps its image until the user pulls.
    let is_started_by_hand = facts
        .redis_workload()
        .and_then(Object::compose)
        .is_some_and(|service| !service.runs_unattended);
    let why = "a restart may bring another major version, whose files the old one cannot read: \
               the image has no version";
    Some(
        facts.blame_field("image", why).only_hint_if(is_started_by_hand).fix(pinning_advice(image)),
    )
}

/// Returns the advice to pin the version that runs now. It suggests no other image, which would
/// have other paths, users and variables, and no fixed version, which may not read the files.
fn pinning_advice(image: &ImageRef) -> String {
    let full_name = format!("{}/{}", image.registry, image.repository);
    let name = full_name.trim_start_matches("docker.io/").trim_start_matches("library/");

    // Any version tag shows whether the publisher has withdrawn them all, so the 7 is arbitrary.
    let with_any_version = ImageRef { tag: Some("7".into()), ..image.clone() };
    if with_any_version.copy_if_withdrawn().is_some() {
        return format!(
            "Pin the image that runs now by its digest, as `{name}@sha256:…`: its publisher has \
             withdrawn all version tags."
        );
    }

    let variant = match image.tag.as_deref() {
        None | Some("latest") => String::new(),
        Some(tag) => format!("-{tag}"),
    };
    format!("Name the version that runs now, as `{name}:VERSION{variant}`. `INFO server` shows it.")
}
