//! Converts errors of the `kube` client library into [`TargetError`]s.
//!
//! The main distinction is between a refusal, which is about the user's manifests, and a failure of
//! the cluster, which says nothing about them.

use super::names::NameTranslator;
use kube::{client::AuthError, core::Status, runtime::watcher};
use redis_conformance_manifest::{ObjectKey, Place};
use redis_conformance_target::TargetError;

/// Parts of the messages for requests that this cluster's own policies forbid. Such a rejection
/// says nothing about how the manifests would do on another cluster.
const CLUSTER_POLICY_MESSAGES: &[&str] = &[
    "exceeded quota",
    "admission webhook",
    "ValidatingAdmissionPolicy",
    "status unknown for quota",
    "violates PodSecurity",
];

const UNAUTHORIZED: u16 = 401;
const METHOD_NOT_ALLOWED: u16 = 405;
const CONFLICT: u16 = 409;
const TOO_MANY_REQUESTS: u16 = 429;

/// Returns the error for a cluster operation that failed. `doing` describes the operation, as in
/// `deleting namespace shop`.
///
/// If the cause is an answer of the API server, the error shows the server's own message instead of
/// the library's representation of it.
pub(super) fn cluster_failure(
    doing: impl Into<String>,
    cause: impl Into<anyhow::Error>,
) -> TargetError {
    TargetError::broken(doing, readable(cause.into()))
}

/// Replaces the library's errors that print a structure in Rust's debug form. The context that
/// callers have added stays.
pub(super) fn readable(error: anyhow::Error) -> anyhow::Error {
    let Some(message) = error.chain().find_map(plain_message) else { return error };

    let contexts: Vec<String> = error
        .chain()
        .take_while(|link| !link.is::<kube::Error>() && !link.is::<watcher::Error>())
        .map(ToString::to_string)
        .collect();
    let mut readable = anyhow::anyhow!(message);
    for context in contexts.into_iter().rev() {
        readable = readable.context(context);
    }
    readable
}

/// Returns the words of the API server or of a credential plugin, if the error has any.
fn plain_message(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    if let Some(kube::Error::Api(status)) = error.downcast_ref() {
        let Status { message, code, reason, .. } = &**status;
        return Some(format!("the API server says: {message} ({code} {reason})"));
    }

    // The plugin's standard output may hold a token.
    let AuthError::AuthExecRun { out, .. } = error.downcast_ref()? else { return None };
    let log = String::from_utf8_lossy(&out.stderr);
    let colon = if log.trim().is_empty() { "" } else { ": " };
    Some(format!("the kubeconfig's credential plugin failed ({}){colon}{}", out.status, log.trim()))
}

/// Returns a function for `map_err` that classifies a failed request about an object: the object is
/// missing, the object is refused, or the cluster is at fault.
pub(super) fn classify_request_error(
    key: &ObjectKey,
    place: &Place,
    names: &NameTranslator,
) -> impl FnOnce(kube::Error) -> TargetError {
    move |error| match error {
        kube::Error::Api(status) if is_object_missing(&status) => {
            TargetError::Missing(key.to_string())
        }
        error if is_denied_by_rbac(&error) => {
            let remedy = format!("let the user create, patch and delete each {}", key.kind);
            let cause = names.to_manifest_message(&readable(error.into()).to_string());
            cluster_failure(
                format!("applying {key} ({place})"),
                anyhow::anyhow!("{cause}; {remedy}"),
            )
        }
        kube::Error::Api(status) if violates_cluster_policy(&status) => cluster_failure(
            format!("applying {key} ({place}), which this cluster's own rules forbid"),
            anyhow::anyhow!(names.to_manifest_message(&status.message)),
        ),
        kube::Error::Api(status) if is_object_at_fault(&status) => TargetError::Refused {
            key: key.clone(),
            place: place.clone(),
            reason: names.to_manifest_message(&status.message),
        },
        error => cluster_failure(format!("telling the API server of {key}"), error),
    }
}

/// Whether the object itself was not found, as opposed to its namespace.
fn is_object_missing(status: &Status) -> bool {
    status.is_not_found() && !status.message.contains("namespaces")
}

/// Whether the user lacks the right to a request. The API server also hides behind "not found" that
/// the user may not bind a role which does not exist.
pub(super) fn is_denied_by_rbac(error: &kube::Error) -> bool {
    let kube::Error::Api(status) = error else { return false };
    let lacks_right = status.message.to_lowercase().contains("is forbidden: user ");
    let lacks_role = status.is_not_found() && status.message.contains("rbac.authorization.k8s.io");
    lacks_right || lacks_role
}

/// Whether [`cluster_failure`] has made this error from a request that the API server forbids.
pub(super) fn is_forbidden(error: &TargetError) -> bool {
    matches!(error, TargetError::Broken { cause, .. } if cause.to_string().ends_with("(403 Forbidden)"))
}

fn violates_cluster_policy(status: &Status) -> bool {
    CLUSTER_POLICY_MESSAGES.iter().any(|part| status.message.contains(part))
}

/// Whether the status blames the object. A server that is overloaded, is stopping or no longer
/// accepts our credentials says nothing about the object. Neither does a concurrent change.
fn is_object_at_fault(status: &Status) -> bool {
    let is_client_error = (400..500).contains(&status.code);
    is_client_error && !matches!(status.code, UNAUTHORIZED | CONFLICT | TOO_MANY_REQUESTS)
}

/// Returns a function for `map_err` that classifies a failed eviction: the pod is missing, a
/// PodDisruptionBudget blocks the eviction, or the cluster is at fault.
pub(super) fn classify_eviction_error(
    pod: &ObjectKey,
    names: &NameTranslator,
) -> impl FnOnce(kube::Error) -> TargetError {
    move |error| match error {
        kube::Error::Api(status) if status.is_not_found() => TargetError::Missing(pod.to_string()),
        kube::Error::Api(status) if is_blocked_by_budget(&status) => {
            let reason = names.to_manifest_message(&message_with_causes(&status));
            // `Kept` means that the eviction was blocked, so the pod stays.
            TargetError::Kept { pod: pod.clone(), reason }
        }
        error => cluster_failure(format!("evicting {pod}"), error),
    }
}

fn message_with_causes(status: &Status) -> String {
    let mut messages = vec![status.message.as_str()];
    if let Some(details) = &status.details {
        messages.extend(details.causes.iter().map(|cause| cause.message.as_str()));
    }
    messages.join(" ")
}

/// Whether a PodDisruptionBudget blocked an eviction.
///
/// One budget gives 429 with the budget as the cause, and two budgets give 500. The code alone is
/// not enough, because an overloaded server answers 429 too.
pub(super) fn is_blocked_by_budget(status: &Status) -> bool {
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    causes.any(|cause| cause.reason == "DisruptionBudget")
        || status.message.contains("PodDisruptionBudget")
}

/// Treats a request as successful if it failed because the object no longer exists. A conflict
/// counts too: a deletion by uid gets it when another object has taken the name.
pub(super) fn ignore_if_gone<T>(response: kube::Result<T>) -> kube::Result<()> {
    match response {
        Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => Ok(()),
        other => other.map(drop),
    }
}

/// Whether a failure to list a kind shows that none of its objects are ours.
///
/// A user who may not list such objects has not created any, and a kind that was removed took its
/// objects with it.
pub(super) fn rules_out_our_objects(error: &kube::Error) -> bool {
    let kube::Error::Api(status) = error else { return false };
    status.is_forbidden() || status.is_not_found() || status.code == METHOD_NOT_ALLOWED
}

#[cfg(test)]
mod tests {
    use super::*;
    use kube::core::Status;
    use rstest::rstest;

    #[test]
    fn what_the_server_answers_is_reported_in_its_own_words() {
        let words = "pods \"a\" is forbidden: exceeded quota: small";
        let error = kube::Error::Api(Status::failure(words, "Forbidden").with_code(403).boxed());
        let shown = format!("{:#}", anyhow::Error::from(cluster_failure("making a pod", error)));
        assert_eq!(shown, format!("making a pod: the API server says: {words} (403 Forbidden)"));
        let error = kube::Error::Api(Status::failure(words, "Forbidden").with_code(403).boxed());
        let within = anyhow::Error::from(error).context("deleting each Pod of run r");
        let shown = format!("{:#}", anyhow::Error::from(cluster_failure("clearing", within)));
        assert_eq!(
            shown,
            format!(
                "clearing: deleting each Pod of run r: the API server says: {words} (403 \
                 Forbidden)"
            )
        );
    }

    #[test]
    fn a_denied_watch_is_reported_in_the_words_of_the_server() {
        let denied = kube::Error::Api(Status::failure("no", "Forbidden").with_code(403).boxed());
        let shown = format!("{:#}", readable(watcher::Error::InitialListFailed(denied).into()));
        assert_eq!(shown, "the API server says: no (403 Forbidden)");
    }

    #[rstest]
    #[case::the_object_is_wrong(
        422,
        "Invalid",
        "Deployment.apps \"a\" is invalid: spec.replicas: must be positive",
        "refused"
    )]
    #[case::a_quota(
        403,
        "Forbidden",
        "pods \"a\" is forbidden: exceeded quota: small, requested: pods=1",
        "broken"
    )]
    #[case::a_webhook(
        400,
        "BadRequest",
        "admission webhook \"no.example\" denied the request: no",
        "broken"
    )]
    #[case::it_is_not_there(404, "NotFound", "deployments.apps \"a\" not found", "missing")]
    #[case::a_right_is_lacking(
        403,
        "Forbidden",
        "deployments.apps \"a\" is forbidden: User \"u\" cannot patch resource",
        "broken"
    )]
    #[case::we_are_not_known(401, "Unauthorized", "Unauthorized", "broken")]
    #[case::somebody_changed_it_meanwhile(
        409,
        "Conflict",
        "the object has been modified",
        "broken"
    )]
    #[case::a_quota_that_is_not_counted_yet(
        403,
        "Forbidden",
        "pods \"a\" is forbidden: status unknown for quota: small",
        "broken"
    )]
    #[case::the_server_is_busy(429, "TooManyRequests", "slow down", "broken")]
    #[case::the_server_is_ill(500, "InternalError", "etcd is gone", "broken")]
    fn an_answer_is_about_the_object_the_cluster_or_the_server(
        #[case] code: u16,
        #[case] reason: &str,
        #[case] words: &str,
        #[case] is: &str,
    ) {
        let key = ObjectKey { kind: "Deployment".into(), namespace: "n".into(), name: "a".into() };
        let error = kube::Error::Api(Status::failure(words, reason).with_code(code).boxed());
        let found = match classify_request_error(
            &key,
            &Place::default(),
            &NameTranslator::new("r", 1),
        )(error)
        {
            TargetError::Refused { reason, .. } if reason == words => "refused",
            TargetError::Missing(_) => "missing",
            TargetError::Broken { cause, .. } if format!("{cause:#}").contains(words) => "broken",
            other => panic!("{other:?}"),
        };
        assert_eq!(found, is);
    }
}
