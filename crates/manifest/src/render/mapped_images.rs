//! Matches images with the patterns of the config file's `images`, and marks the containers that it
//! maps to a Redis.

use super::compose::BuiltImage;
use crate::{Container, ManifestSet, Workload};
use redis_conformance_base::{glob::Glob, image::ImageRef};

/// Whether a pattern of the config file matches the image. The pattern may omit the registry, the
/// tag or both.
pub fn matches_pattern(image: &ImageRef, pattern: &str) -> bool {
    let pattern = Glob::stars(pattern);
    // An image that `docker compose build` makes has its own names in the config file.
    if let Some(built) = BuiltImage::from_reference(&image.to_string()) {
        return built.config_keys().iter().any(|key| pattern.matches(key));
    }

    let registry = &image.registry;
    let repository = image.short_repository();
    let default_tag = if image.digest.is_some() { "" } else { "latest" };
    let tag = image.tag.as_deref().unwrap_or(default_tag);

    let spellings = [
        format!("{repository}:{tag}"),
        format!("{registry}/{repository}:{tag}"),
        repository.to_owned(),
        format!("{registry}/{repository}"),
    ];
    spellings.iter().any(|spelling| pattern.matches(spelling))
}

/// Records in each workload which of its containers have an image that matches one of the patterns.
pub(crate) fn mark_redis_containers(set: &mut ManifestSet, patterns: &[String]) {
    let is_mapped = |container: &Container<'_>| {
        patterns.iter().any(|pattern| matches_pattern(&container.image(), pattern))
    };
    for object in &mut set.objects {
        let Some(workload) = Workload::of(object) else { continue };
        let names =
            workload.containers().filter(is_mapped).map(|it| it.name().to_owned()).collect();
        object.facts.mapped_to_redis = names;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Roles;
    use rstest::rstest;

    #[rstest]
    #[case("quay.io/oliver006/redis_exporter:v1.5", "oliver006/redis_exporter:*", true)]
    #[case("quay.io/oliver006/redis_exporter:v1.5", "quay.io/oliver006/redis_exporter", true)]
    #[case("postgres-mcp", "postgres-mcp:latest", true)]
    #[case("postgres-mcp:2", "postgres-mcp:1", false)]
    fn a_pattern_may_leave_out_registry_and_tag(
        #[case] image: &str,
        #[case] pattern: &str,
        #[case] matches: bool,
    ) {
        assert_eq!(matches_pattern(&ImageRef::parse(image), pattern), matches);
    }

    #[rstest]
    #[case("depot/store:*", &["store"])]
    #[case("depot/other", &[])]
    fn a_container_that_is_mapped_to_a_redis_is_one(#[case] pattern: &str, #[case] names: &[&str]) {
        let pod = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [
            {name: store, image: 'depot/store:2'},
            {name: tool, image: 'depot/store:2', command: [sleep, infinity]}]}}";
        let mut set = ManifestSet::parse(pod, "pod.yaml").expect("a set");
        mark_redis_containers(&mut set, &[pattern.to_owned()]);

        let roles = Roles::of(&set);
        assert_eq!(Vec::from_iter(roles.servers().map(|server| server.id.name.as_str())), names);
    }
}
