//! Checks that the user has the RBAC permissions that a run needs on an existing cluster.

use anyhow::Context as _;
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, ResourceRule, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
    SelfSubjectRulesReview, SelfSubjectRulesReviewSpec, SubjectRulesReviewStatus,
};
use kube::{Api, Client, api::PostParams};

/// The verbs that a scenario uses on the objects of its manifests.
const READ_WRITE: &[&str] = &["get", "list", "watch", "create", "patch", "delete"];
const READ: &[&str] = &["get", "list", "watch"];

/// An RBAC rule that a run needs.
struct RequiredRule {
    /// The API group, which is empty for the core group.
    group: &'static str,
    resources: &'static [&'static str],
    verbs: &'static [&'static str],
}

/// The rules for a run that creates its own namespaces. Their names are not known in advance, so a
/// ClusterRole must grant these.
const RULES_FOR_OWN_NAMESPACES: &[RequiredRule] =
    &[needs("", &["namespaces"], READ_WRITE), needs("", &["pods"], &["deletecollection"])];
/// The rules for the cluster-scoped objects that every run reads.
const CLUSTER_SCOPED_RULES: &[RequiredRule] =
    &[needs("", &["nodes"], READ), needs("storage.k8s.io", &["storageclasses"], READ)];
/// The rules that a run needs in each namespace that it uses.
const NAMESPACED_RULES: &[RequiredRule] = &[
    needs("", &["pods"], READ_WRITE),
    // To start a command, the `kube` crate sends GET (`get`), and kubectl sends POST (`create`).
    needs("", &["pods/exec"], &["get", "create"]),
    needs("", &["pods/log"], &["get"]),
    needs("", &["pods/eviction"], &["create"]),
    needs(
        "",
        &["configmaps", "persistentvolumeclaims", "secrets", "serviceaccounts", "services"],
        READ_WRITE,
    ),
    needs("", &["events"], READ),
    needs("apps", &["daemonsets", "deployments", "replicasets", "statefulsets"], READ_WRITE),
    needs("batch", &["cronjobs", "jobs"], READ_WRITE),
    needs("discovery.k8s.io", &["endpointslices"], READ),
    needs("networking.k8s.io", &["ingresses", "networkpolicies"], READ_WRITE),
    needs("policy", &["poddisruptionbudgets"], READ_WRITE),
    needs("rbac.authorization.k8s.io", &["rolebindings", "roles"], READ_WRITE),
];

/// The rule for cutting links between pods. A run also begins without it.
const PARTITION_RULES: &[RequiredRule] = &[needs("", &["pods/ephemeralcontainers"], &["patch"])];

const fn needs(
    group: &'static str,
    resources: &'static [&'static str],
    verbs: &'static [&'static str],
) -> RequiredRule {
    RequiredRule { group, resources, verbs }
}

/// The permission to use one verb on one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Right {
    group: &'static str,
    resource: &'static str,
    verb: &'static str,
}

impl std::fmt::Display for Right {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { group, resource, verb } = self;
        if group.is_empty() {
            write!(f, "{verb} {resource}")
        } else {
            write!(f, "{verb} {resource}.{group}")
        }
    }
}

/// Expands rules to one right for each resource and verb.
fn rights_in(rules: &[RequiredRule]) -> Vec<Right> {
    let mut rights = Vec::new();
    for rule in rules {
        for &resource in rule.resources {
            for &verb in rule.verbs {
                rights.push(Right { group: rule.group, resource, verb });
            }
        }
    }
    rights
}

/// Checks the user's rights in the namespace of `--namespace`, or else in the whole cluster.
///
/// One request lists the user's rules. The API server is asked about a single right only if that
/// list cannot decide it.
///
/// # Errors
/// The cluster does not answer, or rights are missing. The error lists them.
pub(super) async fn check(client: &Client, fixed_namespace: Option<&str>) -> anyhow::Result<()> {
    // The request must name a namespace. Without `--namespace`, the rules in `default` are taken to
    // hold in the whole cluster.
    let review = review_rules(client, fixed_namespace.unwrap_or("default")).await?;

    let mut missing = Vec::new();
    for (right, namespace) in required_rights(fixed_namespace) {
        // With `--namespace`, the review says nothing about cluster-wide rights. For example, a
        // Role in that namespace may list `nodes`, but a Role cannot grant access to them.
        let review_applies = namespace == fixed_namespace;
        if review_applies && grants(&review.resource_rules, right) {
            continue;
        }

        // The API server sets `incomplete` if it cannot list all of the user's rules.
        let is_undecided = review.incomplete || !review_applies;
        if is_undecided && review_access(client, right, namespace).await? {
            continue;
        }

        missing.push(match namespace {
            Some(namespace) => format!("  {right} in namespace {namespace}"),
            None => format!("  {right}"),
        });
    }

    let role_file = match fixed_namespace {
        Some(_) => "docs/namespace-role.yaml",
        None => "docs/cluster-role.yaml",
    };
    anyhow::ensure!(
        missing.is_empty(),
        "this user lacks rights that a run needs; {role_file} gives all of them:\n{}",
        missing.join("\n")
    );
    Ok(())
}

/// Whether the user may add an ephemeral container to pods, in a namespace or in the whole cluster.
pub(crate) async fn may_add_ephemeral_containers(
    client: &Client,
    namespace: Option<&str>,
) -> anyhow::Result<bool> {
    for right in rights_in(PARTITION_RULES) {
        if !review_access(client, right, namespace).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns each right that a run needs, with its namespace. `None` means the whole cluster.
fn required_rights(fixed_namespace: Option<&str>) -> Vec<(Right, Option<&str>)> {
    let mut cluster_wide = Vec::new();
    if fixed_namespace.is_none() {
        cluster_wide.extend(rights_in(RULES_FOR_OWN_NAMESPACES));
    }
    cluster_wide.extend(rights_in(CLUSTER_SCOPED_RULES));

    let mut required = Vec::new();
    required.extend(cluster_wide.into_iter().map(|right| (right, None)));
    required.extend(rights_in(NAMESPACED_RULES).into_iter().map(|right| (right, fixed_namespace)));
    required
}

/// Whether one of the rules grants the right for all objects, and not just for named ones.
fn grants(rules: &[ResourceRule], right: Right) -> bool {
    let mut for_all_objects =
        rules.iter().filter(|rule| rule.resource_names.as_ref().is_none_or(Vec::is_empty));
    for_all_objects.any(|rule| {
        covers(&rule.verbs, right.verb)
            && covers(rule.api_groups.as_deref().unwrap_or_default(), right.group)
            && covers(rule.resources.as_deref().unwrap_or_default(), right.resource)
    })
}

/// Whether a list in a rule contains `wanted` or the wildcard.
fn covers(list: &[String], wanted: &str) -> bool {
    list.iter().any(|item| item == "*" || item == wanted)
}

/// Asks the API server for the rules that apply to the user in a namespace.
async fn review_rules(
    client: &Client,
    namespace: &str,
) -> anyhow::Result<SubjectRulesReviewStatus> {
    let request = SelfSubjectRulesReview {
        spec: SelfSubjectRulesReviewSpec { namespace: Some(namespace.to_owned()) },
        ..SelfSubjectRulesReview::default()
    };

    let response = Api::<SelfSubjectRulesReview>::all(client.clone())
        .create(&PostParams::default(), &request)
        .await
        .context("the cluster does not tell which rights this user has")?;
    Ok(response.status.unwrap_or_default())
}

/// Asks the API server whether the user has one right, in a namespace or in the whole cluster.
async fn review_access(
    client: &Client,
    right: Right,
    namespace: Option<&str>,
) -> anyhow::Result<bool> {
    let (resource, subresource) = right.resource.split_once('/').unwrap_or((right.resource, ""));
    let attributes = ResourceAttributes {
        namespace: namespace.map(ToOwned::to_owned),
        group: Some(right.group.to_owned()),
        resource: Some(resource.to_owned()),
        subresource: if subresource.is_empty() { None } else { Some(subresource.to_owned()) },
        verb: Some(right.verb.to_owned()),
        ..ResourceAttributes::default()
    };
    let request = SelfSubjectAccessReview {
        spec: SelfSubjectAccessReviewSpec {
            resource_attributes: Some(attributes),
            ..SelfSubjectAccessReviewSpec::default()
        },
        ..SelfSubjectAccessReview::default()
    };

    let response = Api::<SelfSubjectAccessReview>::all(client.clone())
        .create(&PostParams::default(), &request)
        .await
        .with_context(|| format!("the cluster does not tell whether this user may {right}"))?;
    Ok(response.status.is_some_and(|status| status.allowed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::ManifestSet;
    use rstest::rstest;

    /// The rule for keeping claims away from unclaimed volumes. A run also begins without it.
    const VOLUME_RULES: &[RequiredRule] = &[needs("", &["persistentvolumes"], &["list"])];

    /// The rule for reading a namespace's range of users. A run also begins without it.
    const USER_RANGE_RULES: &[RequiredRule] = &[needs("", &["namespaces"], &["get"])];

    /// The rule for finding the API server, which a role gives for the one object `kubernetes`.
    const API_SERVER_RULES: &[RequiredRule] =
        &[needs("discovery.k8s.io", &["endpointslices"], &["get"])];

    fn rule(groups: &[&str], resources: &[&str], verbs: &[&str]) -> ResourceRule {
        let owned = |list: &[&str]| list.iter().map(|&item| item.to_owned()).collect::<Vec<_>>();
        ResourceRule {
            api_groups: Some(owned(groups)),
            resources: Some(owned(resources)),
            verbs: owned(verbs),
            resource_names: None,
        }
    }

    #[test]
    fn a_right_is_given_by_name_or_by_star_and_not_for_single_objects() {
        let right = Right { group: "apps", resource: "deployments", verb: "patch" };
        assert!(grants(&[rule(&["apps"], &["deployments"], &["get", "patch"])], right));
        assert!(grants(&[rule(&["*"], &["*"], &["*"])], right));
        assert!(!grants(&[rule(&[""], &["deployments"], &["patch"])], right), "another group");
        assert!(!grants(&[rule(&["apps"], &["deployments"], &["get"])], right), "another verb");
        let one = ResourceRule {
            resource_names: Some(vec!["redis".into()]),
            ..rule(&["apps"], &["deployments"], &["*"])
        };
        assert!(!grants(&[one], right), "one object only");
    }

    #[rstest]
    #[case::anywhere(include_str!("../../../../docs/cluster-role.yaml"), "ClusterRole", &[RULES_FOR_OWN_NAMESPACES, CLUSTER_SCOPED_RULES, NAMESPACED_RULES, PARTITION_RULES, VOLUME_RULES])]
    #[case::in_the_namespace(include_str!("../../../../docs/namespace-role.yaml"), "Role", &[NAMESPACED_RULES, PARTITION_RULES, USER_RANGE_RULES])]
    #[case::around_it(include_str!("../../../../docs/namespace-role.yaml"), "ClusterRole", &[CLUSTER_SCOPED_RULES, VOLUME_RULES, API_SERVER_RULES])]
    fn the_roles_that_we_hand_out_give_what_is_needed_and_no_more(
        #[case] text: &str,
        #[case] kind: &str,
        #[case] needed: &[&'static [RequiredRule]],
    ) {
        let set = ManifestSet::parse(text, "a role").expect("a manifest");
        let role = set.objects.iter().find(|object| object.kind() == kind).expect("a role");
        let mut rules: Vec<ResourceRule> =
            serde_json::from_value(role.json["rules"].clone()).expect("rules");
        for rule in &mut rules {
            rule.resource_names.take_if(|names| *names == ["kubernetes"]);
        }
        let needed: Vec<Right> = needed.iter().copied().flat_map(rights_in).collect();
        let lacking: Vec<String> = needed
            .iter()
            .filter(|right| !grants(&rules, **right))
            .map(ToString::to_string)
            .collect();
        assert!(lacking.is_empty(), "{lacking:?}");
        let count: usize = rules
            .iter()
            .map(|rule| rule.resources.iter().flatten().count() * rule.verbs.len())
            .sum();
        assert_eq!(count, needed.len());
    }
}
