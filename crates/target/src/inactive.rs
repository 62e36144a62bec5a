//! Records the objects that a target accepts although they have no effect there, and words the
//! remarks about them.

use crate::Applied;
use redis_conformance_base::assumption::{Assumption, AssumptionKind};
use redis_conformance_manifest::{Object, ObjectKey, Place, Remark, RemarkKind};
use std::{collections::BTreeMap, fmt};

/// The subject of the assumption that memory limits are only polled.
pub const POLLED_LIMIT: &str = "memory limit";
/// The subject of the assumption that an image was pulled although Docker may have it.
pub const DOCKER_STORE: &str = "images of Docker";

/// Why an object has no effect on a target.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum InactiveReason {
    NoRbac,
    NoMonitoring,
    NoIngress,
    NoSchedule,
    NoIssuer,
    OneRuntime,
    NoArgoCd,
    NoCustomResources,
    NoAutoscaling,
    /// The target does not serve this `apiVersion`.
    UnknownApi(String),
    /// The run is confined to this existing namespace.
    ExistingNamespace(String),
}

impl fmt::Display for InactiveReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoRbac => {
                "no API server can be reached from pods here, so rights are not enforced"
            }
            Self::NoMonitoring => "nothing scrapes or alerts here",
            Self::NoIngress => "nothing comes in from outside the cluster here",
            Self::NoSchedule => "its schedule starts no jobs",
            Self::NoIssuer => "no certificate is issued here; a Secret it should make is missing",
            Self::OneRuntime => "there is one runtime here",
            Self::NoArgoCd => "Argo CD does not run here",
            Self::NoCustomResources => "its objects are not known here",
            Self::NoAutoscaling => {
                "nothing is scaled by load here; its workload keeps the written number of pods, \
                 within its limits"
            }
            Self::UnknownApi(version) => {
                return write!(f, "{version} is not known here, so that it is left out");
            }
            Self::ExistingNamespace(name) => {
                return write!(f, "it is not made, nor its labels: the run has namespace {name}");
            }
        })
    }
}

/// An object that has no effect on a target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InactiveObject {
    pub key: ObjectKey,
    place: Place,
    reason: InactiveReason,
}

impl InactiveObject {
    /// Returns the remark about this object alone.
    pub fn remark(&self) -> String {
        format!("{} at {}: {}", self.key, self.place, self.reason)
    }
}

impl Applied {
    /// Records that an object has no effect, with an assumption and a remark of its own.
    #[doc(hidden)]
    pub fn add_inactive(&mut self, object: &Object, reason: InactiveReason) {
        let inactive = InactiveObject { key: object.key(), place: object.place.clone(), reason };
        self.add_reported_assumption(Assumption::harmless(
            AssumptionKind::Ignored,
            object.report_name(),
            inactive.remark(),
        ));
        self.inactive.push(inactive);
    }

    /// Returns the remarks that are not about one of the inactive objects. The assumption that a
    /// remark was made from gives its kind.
    #[doc(hidden)]
    pub fn other_remarks(&self) -> impl Iterator<Item = Remark> {
        let of_objects: Vec<String> = self.inactive.iter().map(InactiveObject::remark).collect();
        self.remarks.iter().filter(move |text| !of_objects.contains(text)).map(|text| {
            let assumption = self.assumed.iter().find(|assumption| assumption.text == *text);
            assumption.map_or(RemarkKind::Note, remark_kind).remark(text)
        })
    }
}

fn remark_kind(assumption: &Assumption) -> RemarkKind {
    use AssumptionKind::{Ignored, Invented, OtherVersion, StandIn};
    match (assumption.kind, assumption.subject.as_str()) {
        // Without a cgroup, polling stands in for real memory limits.
        (Ignored, POLLED_LIMIT) => RemarkKind::StandIn,
        (StandIn | OtherVersion | Invented, _) | (Ignored, DOCKER_STORE) => RemarkKind::Deviation,
        _ => RemarkKind::Note,
    }
}

/// The inactive objects of all deployments of a system. An object counts once.
#[derive(Debug, Default)]
pub struct InactiveObjects(BTreeMap<InactiveReason, BTreeMap<ObjectKey, InactiveObject>>);

impl InactiveObjects {
    pub fn add(&mut self, object: InactiveObject) {
        let same_reason = self.0.entry(object.reason.clone()).or_default();
        same_reason.entry(object.key.clone()).or_insert(object);
    }

    /// Returns one remark for each reason. It names the first object and counts the others.
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        for (reason, objects) in &self.0 {
            let Some(first) = objects.values().next() else { continue };
            remarks.push(match objects.len() - 1 {
                0 => first.remark(),
                others => format!("{} at {} and {others} more: {reason}", first.key, first.place),
            });
        }
        remarks
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::ManifestSet;

    #[test]
    fn objects_with_one_reason_get_one_remark_however_often_they_are_applied() {
        let yaml = ["Role", "RoleBinding", "ClusterRole", "Ingress"]
            .map(|kind| format!("{{apiVersion: a/v1, kind: {kind}, metadata: {{name: a}}}}\n"))
            .join("---\n");
        let set = ManifestSet::parse(&yaml, "a.yaml").expect("manifests");
        let mut applied = Applied { remarks: vec!["another".into()], ..Applied::default() };
        for object in &set.objects {
            let is_ingress = object.kind() == "Ingress";
            let reason =
                if is_ingress { InactiveReason::NoIngress } else { InactiveReason::NoRbac };
            applied.add_inactive(object, reason);
        }

        let mut all = InactiveObjects::default();
        for object in applied.inactive.iter().chain(&applied.inactive) {
            all.add(object.clone());
        }

        let [rbac, ingress] = &all.remarks()[..] else { panic!("{all:?}") };
        assert!(rbac.contains(" and 2 more: no API server"), "{rbac}");
        assert_eq!(*ingress, applied.inactive[3].remark());
        assert_eq!(applied.other_remarks().collect::<Vec<_>>(), [Remark::from("another")]);
        assert_eq!(applied.assumed.len(), 4);
    }
}
