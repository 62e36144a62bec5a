//! Keeps the age of a disposable cluster from deciding a verdict. It may refuse or drop a field that
//! current versions of Kubernetes enforce.

use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic},
    capability::Capability,
};
use redis_conformance_manifest::{Object, Workload};
use redis_conformance_target::{TargetError, Unsupported};
use serde_json::Value;

/// Before 1.37, the API server drops this field of a StatefulSet by default.
const MAX_UNAVAILABLE: &str = "/spec/updateStrategy/rollingUpdate/maxUnavailable";

/// Turns the refusal of an object into a limit of the target, if a later version may accept it.
pub(super) fn excuse_refusal(object: &Object, error: TargetError) -> TargetError {
    if !matches!(error, TargetError::Refused { .. }) {
        return error;
    }

    let own_restart_policy = || {
        let pointer = Workload::of(object)?.own_restart_policies().into_iter().next()?;
        let reason = "the `restartPolicy` of a container needs Kubernetes 1.35".to_owned();
        object.refusals().is_empty().then(|| (object.place_of(&pointer), reason))
    };
    let Some((place, reason)) = object.too_new().or_else(own_restart_policy) else { return error };
    let capability = Capability::Field(format!("{} at {place}", object.key()));
    Unsupported { capability, reason }.into()
}

/// Returns an assumption if the cluster has stored a StatefulSet without its `maxUnavailable`.
pub(super) fn dropped_field(object: &Object, stored: &Value) -> Option<Assumption> {
    let is_default = *object.at(MAX_UNAVAILABLE)? == 1;
    if is_default || stored.pointer(MAX_UNAVAILABLE).is_some() {
        return None;
    }

    let text = format!(
        "this cluster ignores `maxUnavailable` ({}); --target local enforces it",
        object.place_of(MAX_UNAVAILABLE)
    );
    let assumption =
        Assumption::new(AssumptionKind::Ignored, VerdictEffect::Decides, "`maxUnavailable`", text);
    Some(assumption.about(VerdictTopic::Stop))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::Place;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case(json!({ "restartPolicy": "Never" }), true)]
    #[case(json!({ "checkpointPolicy": "Always" }), true)]
    #[case(json!({ "restartPolicy": "Never", "comand": [] }), false)]
    #[case(json!({}), false)]
    fn only_what_a_later_version_may_accept_is_excused(
        #[case] mut container: Value,
        #[case] is_excused: bool,
    ) {
        container["name"] = "a".into();
        container["image"] = "redis".into();
        let spec = json!({ "containers": [container] });
        let pod =
            json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "a" }, "spec": spec });
        let pod = Object::made(pod, Place::default());

        let (key, place) = (pod.key(), Place::default());
        let error =
            excuse_refusal(&pod, TargetError::Refused { key, place, reason: String::new() });
        assert_eq!(matches!(error, TargetError::Unsupported(_)), is_excused);
    }

    #[test]
    fn a_dropped_limit_of_a_rollout_decides() {
        let strategy = json!({ "rollingUpdate": { "maxUnavailable": "100%" } });
        let written = json!({ "spec": { "updateStrategy": strategy } });
        let set = Object::made(written.clone(), Place::default());

        assert_eq!(dropped_field(&set, &written), None);
        let effect = dropped_field(&set, &json!({})).map(|assumption| assumption.effect);
        assert_eq!(effect, Some(VerdictEffect::Decides));
    }
}
