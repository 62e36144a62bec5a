//! Limits the effect of the manifests to the run's own namespaces on an existing cluster.
//!
//! `allowed` lists the kinds and fields that may be applied. Anything else is replaced by a private
//! equivalent, left out, or refused. Each change becomes an [`Assumption`]. Only the copy that goes
//! to the cluster changes, so checks of the files still see them as written. This module does no
//! I/O.

mod allowed;
mod classes;
mod fields;
#[cfg(test)]
mod tests;

use crate::host_folders::HostFolders;
use allowed::{
    CUTS_BOTH_WAYS, Change, Effects, FOLDER_FOR_FILE, Field, HARMLESS, IS_MILDER,
    MAY_STOP_APPLICATIONS, MAY_STOP_CLIENTS, ON_KIND, ONE_NODE, OPERATOR_GROUPS, PLAIN, Treatment,
    treatment_of,
};
use classes::{ClassChoice, no_class_error};
pub(super) use classes::{Classes, DeclaredStorage, claim_specs, unclaimed_volumes};
use fields::Review;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic},
    capability::Capability,
};
use redis_conformance_manifest::{Object, ObjectKey, Workload, is_operator_resource, pointer};
use redis_conformance_target::{TargetError, Unsupported};
use std::collections::BTreeSet;

/// Prepares the objects of one scenario for an existing cluster.
pub(super) struct Guest<'a> {
    folders: &'a HostFolders,
    classes: Classes,
    /// The workloads that run a Redis or a Sentinel, and the claims that they mount.
    servers: BTreeSet<ObjectKey>,
    /// The differences between the admitted objects and the manifests.
    pub(super) assumed: Vec<Assumption>,
    /// The storage classes that claims name and that do not exist. The caller must give them names
    /// of the scenario, because the cluster may have volumes of such a class.
    pub(super) missing_classes: BTreeSet<String>,
}

impl<'a> Guest<'a> {
    pub(super) fn new(
        folders: &'a HostFolders,
        classes: Classes,
        servers: BTreeSet<ObjectKey>,
    ) -> Self {
        Self { folders, classes, servers, assumed: Vec::new(), missing_classes: BTreeSet::new() }
    }

    /// Returns the copy of an object that may be applied, or `None` if it is left out.
    ///
    /// # Errors
    /// The object has a field without a private equivalent, or needs a class that the cluster lacks.
    pub(super) fn admit(&mut self, written: &Object) -> Result<Option<Object>, TargetError> {
        let Some(mut copy) = self.admit_fields(written)? else { return Ok(None) };
        self.choose_storage_classes(&mut copy)?;
        self.choose_priority_class(&mut copy);

        // A change must not hide that the object is invalid, as a headless LoadBalancer is.
        if copy.json != written.json
            && let Some(refusal) = written.refusals().into_iter().next()
        {
            let key = written.key();
            return Err(TargetError::Refused { key, place: refusal.place, reason: refusal.reason });
        }
        Ok(Some(copy))
    }

    /// Like [`Self::admit`], for a merge patch with the `apiVersion` and `kind` of its object.
    pub(super) fn admit_patch(&mut self, patch: &Object) -> Result<Option<Object>, TargetError> {
        let Some(mut copy) = self.admit_fields(patch)? else { return Ok(None) };
        self.choose_priority_class(&mut copy);
        Ok(Some(copy))
    }

    fn admit_fields(&mut self, written: &Object) -> Result<Option<Object>, Unsupported> {
        let fields = match treatment_of(written.group(), written.kind()) {
            Some(Treatment::Applied(fields)) => fields,
            Some(Treatment::Optional(_)) => PLAIN,
            Some(Treatment::LeftOut(effects)) => return Ok(self.leave_out(written, effects)),
            None if is_of_known_operator(written) => {
                let mut copy = written.clone();
                let review = Review::of_operator_resource(&mut copy.json, written.group());
                self.record_review(written, &review)?;
                return Ok(Some(copy));
            }
            None if is_operator_resource(written) || written.is_custom_workload() => {
                return Ok(self.leave_out(written, MAY_STOP_APPLICATIONS));
            }
            None => return Ok(self.leave_out(written, HARMLESS)),
        };
        self.review(written, fields).map(Some)
    }

    fn leave_out(&mut self, object: &Object, effects: Effects) -> Option<Object> {
        let reason = "not created on an existing cluster, where it could affect other namespaces";
        self.assumed.extend(left_out(object, reason, effects));
        None
    }

    fn review(
        &mut self,
        written: &Object,
        fields: &'static [Field],
    ) -> Result<Object, Unsupported> {
        let mut copy = written.clone();
        let pod_spec = Workload::of(written).map(|workload| workload.pod_spec());
        let review = Review::of(&mut copy.json, fields, pod_spec.as_deref(), self.folders);
        self.record_review(written, &review)?;
        Ok(copy)
    }

    fn record_review(&mut self, written: &Object, review: &Review) -> Result<(), Unsupported> {
        require_no_refusal(written, review)?;

        // The fields with the same change share one remark.
        let mut groups: Vec<(Change, Vec<&str>)> = Vec::new();
        for (at, change) in &review.changed {
            match groups.iter_mut().find(|(other, _)| other == change) {
                Some((_, pointers)) => pointers.push(at),
                None => groups.push((*change, vec![at])),
            }
        }
        for (change, pointers) in groups {
            self.record_change(written, &pointers, change);
        }
        Ok(())
    }

    fn choose_storage_classes(&mut self, object: &mut Object) -> Result<(), Unsupported> {
        if is_operator_resource(object)
            && let Some(reason) = self.classes.risk_for_operator(&object.json)
        {
            return Err(no_class_error(object, "/spec", &reason));
        }

        for spec in claim_specs(object) {
            let Some(claim) = object.json.pointer_mut(&spec) else { continue };
            let choice = self.classes.fit_claim(claim);
            match choice.map_err(|reason| no_class_error(object, &spec, &reason))? {
                ClassChoice::AsWritten => {}
                ClassChoice::Missing(class) => self.missing_classes.extend([class]),
                ClassChoice::Replaced { class, had_volume, was_shared, changes_driver } => {
                    // A new volume may outlast more than the manifests' own, such as a folder.
                    // Another driver may also refuse what the first allows, such as `chown`.
                    let effects = match (changes_driver, had_volume) {
                        (true, _) => CUTS_BOTH_WAYS,
                        (false, true) => IS_MILDER,
                        (false, false) => HARMLESS,
                    };
                    let instead = format!("the cluster's class {class} stands in for it");
                    self.record(object, &format!("{spec}/storageClassName"), &instead, effects);
                    if was_shared {
                        self.record_change(object, &[&format!("{spec}/accessModes")], ONE_NODE);
                    }
                }
            }
        }
        Ok(())
    }

    fn choose_priority_class(&mut self, object: &mut Object) {
        let Some(spec) = Workload::of(object).map(|workload| workload.pod_spec()) else { return };
        if let Some(pod) = object.json.pointer_mut(&spec)
            && let Some(instead) = self.classes.fit_priority(pod)
        {
            self.record(object, &format!("{spec}/priorityClassName"), &instead, HARMLESS);
        }
    }

    /// Records a change to one field that costs no verdict.
    fn record(&mut self, object: &Object, at: &str, instead: &str, effects: Effects) {
        let (subject, text) = describe(object, &[at], instead);
        self.assumed.extend(assumptions(&subject, &text, effects, ON_KIND));
    }

    /// Records one change to the fields at these JSON pointers.
    fn record_change(&mut self, object: &Object, pointers: &[&str], change: Change) {
        self.assumed.extend(records_of_change(object, pointers, change, &self.servers));
    }
}

/// Returns the records for `hostPath` sources that may be files and have become folders. That also
/// happens on kind.
pub(super) fn folders_for_files(
    object: &Object,
    pointers: &[&str],
    servers: &BTreeSet<ObjectKey>,
) -> Vec<Assumption> {
    records_of_change(object, pointers, FOLDER_FOR_FILE, servers)
}

fn records_of_change(
    object: &Object,
    pointers: &[&str],
    change: Change,
    servers: &BTreeSet<ObjectKey>,
) -> Vec<Assumption> {
    // A change to an application cannot explain what a running Redis does.
    let has_owner = Workload::of(object).is_some() || object.kind() == "PersistentVolumeClaim";
    let is_of_application = has_owner && !servers.contains(&object.key());
    let effects = if is_of_application && hinders(change.effects) {
        MAY_STOP_CLIENTS
    } else {
        change.effects
    };

    let (subject, text) = describe(object, pointers, change.instead);
    assumptions(&subject, &text, effects, change.remedy)
}

/// Returns the subject and the text of the record for a change to these fields.
fn describe(object: &Object, pointers: &[&str], instead: &str) -> (String, String) {
    let mut names: Vec<String> = pointers.iter().map(|at| field_name(at)).collect();
    names.sort();
    names.dedup();
    let names = names.join(", ");

    let place = object.place_of(pointers.first().copied().unwrap_or_default());
    let subject = format!("{names} of {}", object.report_name());
    (subject, format!("{} at {place}: {names}: {instead}", object.key()))
}

/// Returns the records for an object that the user's role may not create, or `None` if the run
/// cannot go on without it.
pub(super) fn without_permission(object: &Object) -> Option<Vec<Assumption>> {
    let Some(Treatment::Optional(effects)) = treatment_of(object.group(), object.kind()) else {
        return None;
    };
    Some(left_out(object, "left out, because this user may not create it", effects))
}

fn is_of_known_operator(object: &Object) -> bool {
    is_operator_resource(object) && OPERATOR_GROUPS.split(' ').any(|group| group == object.group())
}

fn left_out(object: &Object, reason: &str, effects: Effects) -> Vec<Assumption> {
    let text = format!("{} at {}: {reason}", object.key(), object.place);
    assumptions(&object.report_name(), &text, effects, ON_KIND)
}

fn hinders(effects: Effects) -> bool {
    effects.iter().any(|(effect, _)| *effect == VerdictEffect::Hinders)
}

fn assumptions(subject: &str, text: &str, effects: Effects, remedy: &str) -> Vec<Assumption> {
    let text = if hinders(effects) { format!("{text}; {remedy}") } else { text.to_owned() };
    let record = |&(effect, topic): &(VerdictEffect, VerdictTopic)| {
        Assumption::new(AssumptionKind::Ignored, effect, subject, &text).about(topic)
    };
    effects.iter().map(record).collect()
}

fn require_no_refusal(object: &Object, review: &Review) -> Result<(), Unsupported> {
    let Some(at) = review.refused.first() else { return Ok(()) };
    let field = format!("{} of {} at {}", field_name(at), object.key(), object.place_of(at));
    let reason = "an existing cluster gets only the fields that are known to stay inside the run's \
                  namespaces; test a copy without it, or use --target kind";
    Err(Unsupported { capability: Capability::Field(field), reason: reason.into() })
}

/// Returns the last field of a JSON pointer, with its index if it is a list: `initContainers[0]`.
fn field_name(at: &str) -> String {
    let (parent, last) = at.rsplit_once('/').unwrap_or_default();
    if last.parse::<usize>().is_ok() {
        return format!("{}[{last}]", field_name(parent));
    }
    pointer::unescape(last)
}
