//! The image has no version.

use crate::{
    manifest::ImageRef,
    rules::{Category, Facts, Rule, explanation::Explanation},
};

pub(super) const RULE: Rule = Rule {
    id: "floating-image-tag",
    title: "The image has no version",
    category: Category::DataRisk,
    explanation: "With `latest` or `alpine`, each node runs what it pulled last. An older Redis \
                  cannot read the files of a newer one.",
    fix: "Name the version that runs now, which `INFO server` shows, in the tag of the same image.",
    check,
    example: Some(["container: {image: redis:latest}", "container: {image: redis:7.4}"]),
    ..Rule::UNKNOWN
};

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let image = &facts.redis.server.id.image;
    let has_no_number = image.is_official() && image.digest.is_none() && image.major().is_none();
    let is_floating = (image.is_latest() || has_no_number) && facts.is_persistent();
    // Compose has one host, which keeps its image until the user pulls.
    let is_started_by_hand =
        facts.object().is_some_and(|object| object.is_of_compose() && !object.runs_unattended());
    is_floating.then(|| {
        facts
            .warn_at(
                "image",
                "a restart may bring another major version, whose files the old one cannot read: \
                 the image has no version",
            )
            .hint_if(is_started_by_hand)
            .fix(fix(image))
    })
}

/// Another image has other paths, users and variables, and an older version may not read the files.
fn fix(image: &ImageRef) -> String {
    let name = format!("{}/{}", image.registry, image.repository);
    let name = name.trim_start_matches("docker.io/").trim_start_matches("library/");
    if (ImageRef { tag: Some("7".into()), ..image.clone() }).withdrawn_to().is_some() {
        return format!(
            "Pin the image that runs now by its digest, as `{name}@sha256:…`: its publisher has \
             withdrawn all version tags."
        );
    }
    let variant = image
        .tag
        .as_deref()
        .filter(|tag| *tag != "latest")
        .map(|tag| format!("-{tag}"))
        .unwrap_or_default();
    format!("Name the version that runs now, as `{name}:VERSION{variant}`. `INFO server` shows it.")
}
