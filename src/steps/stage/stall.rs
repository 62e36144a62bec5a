//! Notices that a cluster does not schedule a pod and gives no reason, for which the manifests are not to blame.

use crate::manifest::json::{condition, list, text};
use serde_json::Value;
use std::{
    cell::RefCell,
    time::{Duration, Instant},
};

/// A working cluster schedules a pod, or says why it cannot, in less time.
const USUAL: Duration = Duration::from_secs(20);

/// The pod that was not scheduled at the last look of a wait, and since when.
#[derive(Default)]
pub(in crate::steps) struct Stall(RefCell<Option<(String, Instant)>>);

impl Stall {
    /// Records one look.
    pub(in crate::steps) fn see(&self, pods: &[Value], events: &[Value]) {
        let name = pods.iter().find(|pod| is_unscheduled(pod, events)).map(|pod| text(pod, "/metadata/name"));
        let known = self.0.take().filter(|(known, _)| Some(known.as_str()) == name);
        self.0.replace(known.or_else(|| Some((name?.to_owned(), Instant::now()))));
    }

    /// Why a wait that fails at this moment gives no verdict; `None` where the cluster did its part.
    pub(in crate::steps) fn reason(&self, now: Instant) -> Option<String> {
        let (pod, _) = self.0.borrow().clone().filter(|(_, since)| now.duration_since(*since) >= USUAL)?;
        Some(format!("the cluster did not schedule {pod} and gave no reason: check its scheduler and its volume provisioner"))
    }
}

/// Whether the scheduler has neither placed nor refused the pod, and no warning about one of its claims says why.
fn is_unscheduled(pod: &Value, events: &[Value]) -> bool {
    let is_its_claim = |about: &Value| {
        about["kind"] == "PersistentVolumeClaim"
            && list(pod, "/spec/volumes").iter().any(|volume| volume["persistentVolumeClaim"]["claimName"] == about["name"])
    };
    pod["spec"]["schedulerName"] == "default-scheduler"
        && text(pod, "/spec/nodeName").is_empty()
        && condition(pod, "PodScheduled").is_none()
        && !events.iter().any(|event| event["type"] == "Warning" && is_its_claim(&event["involvedObject"]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pending() -> Value {
        let volumes = json!([{ "persistentVolumeClaim": { "claimName": "data" } }]);
        json!({ "metadata": { "name": "redis-0" }, "spec": { "schedulerName": "default-scheduler", "nodeName": "", "volumes": volumes }, "status": {} })
    }

    #[rstest::rstest]
    #[case::its_claim_is_refused("/spec/volumes/0/persistentVolumeClaim/claimName", json!("refused"))]
    #[case::no_node_fits("/status", json!({ "conditions": [{ "type": "PodScheduled", "status": "False" }] }))]
    #[case::it_has_a_node("/spec/nodeName", json!("a"))]
    #[case::it_names_another_scheduler("/spec/schedulerName", json!("mine"))]
    fn a_pod_that_waits_for_a_known_reason_is_no_stall(#[case] field: &str, #[case] value: Value) {
        let events = [json!({ "type": "Warning", "involvedObject": { "kind": "PersistentVolumeClaim", "name": "refused" } })];
        let mut pod = pending();
        assert!(is_unscheduled(&pod, &events));
        *pod.pointer_mut(field).expect("a field") = value;
        assert!(!is_unscheduled(&pod, &events));
    }

    #[test]
    fn a_stall_counts_from_the_first_look_and_ends_when_the_pod_waits_no_longer() {
        let (stall, before) = (Stall::default(), Instant::now());
        stall.see(&[pending()], &[]);
        let late = Instant::now() + USUAL;
        stall.see(&[pending()], &[]);
        assert_eq!(stall.reason(before + USUAL / 2), None);
        assert!(stall.reason(late).is_some_and(|reason| reason.contains("redis-0")));
        stall.see(&[], &[]);
        assert_eq!(stall.reason(late), None);
    }
}
