//! Resolves the resource types on a command line, such as `po` or `deployments.apps`.

use super::CallError;
use redis_conformance_manifest::resources;
pub(super) use redis_conformance_manifest::resources::{Resource, find_by_kind};

/// The kinds that `all` stands for.
const ALL: &[&str] =
    &["Pod", "Service", "DaemonSet", "Deployment", "ReplicaSet", "StatefulSet", "Job", "CronJob"];

/// Returns the resources of a comma-separated list such as `pods,svc` or `all`.
pub(super) fn resolve_list(list: &str) -> Result<Vec<&'static Resource>, CallError> {
    let mut resources = Vec::new();
    for word in list.split(',') {
        match word {
            "all" => resources.extend(ALL.iter().filter_map(|kind| find_by_kind(kind))),
            _ => resources.push(resolve(word)?),
        }
    }
    Ok(resources)
}

/// Returns the resource with this singular, plural or short name.
pub(super) fn resolve(word: &str) -> Result<&'static Resource, CallError> {
    resources::find_by_name(word).ok_or_else(|| {
        CallError::error(format!("the server doesn't have a resource type \"{word}\""))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("po", "Pod")]
    #[case("pods", "Pod")]
    #[case("Pod", "Pod")]
    #[case("pvc", "PersistentVolumeClaim")]
    #[case("svc", "Service")]
    #[case("deploy", "Deployment")]
    #[case("deployment.apps", "Deployment")]
    #[case("deployments.v1.apps", "Deployment")]
    #[case("sts", "StatefulSet")]
    #[case("sc", "StorageClass")]
    #[case("pdb", "PodDisruptionBudget")]
    #[case("ep", "Endpoints")]
    #[case("secret", "Secret")]
    fn a_resource_has_many_names(#[case] word: &str, #[case] kind: &str) {
        assert_eq!(resolve(word).expect("known").kind, kind);
    }

    #[test]
    fn an_unknown_resource_is_reported_as_the_server_shows_it() {
        assert_eq!(
            resolve("pdos").expect_err("unknown").to_string(),
            "error: the server doesn't have a resource type \"pdos\""
        );
        assert!(resolve("pods.apps").is_err());
        let several = resolve_list("pods,svc").expect("known");
        assert_eq!(
            several.iter().map(|resource| resource.kind).collect::<Vec<_>>(),
            ["Pod", "Service"]
        );
        assert_eq!(resolve_list("all").expect("known").len(), ALL.len());
    }
}
