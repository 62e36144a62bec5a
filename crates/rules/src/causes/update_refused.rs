//! Rule: the API server refuses to update an existing object, usually for an immutable field.
//!
//! `confirm` explains a symptom that a test run has seen while it upgraded a deployment from the
//! old manifests to the new ones.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::{observation::RefusedUpdate, result::SymptomKind};

pub(crate) const RULE: CauseRule = CauseRule {
    id: "update-refused",
    title: "The API server refuses a change of an existing object",
    explanation: "Some fields cannot change once an object exists, so manifests that work on a \
                  new cluster fail on yours.",
    fix: "Keep the old value, or create the object under a new name and move the data to it.",
    confirm,
    ..CauseRule::FALLBACK
};

/// How to replace a StatefulSet without touching its pods. Several pieces of advice end with this
/// text.
const RECREATE_STATEFUL_SET: &str = "run `kubectl delete --cascade=orphan` on the StatefulSet and \
                                     apply it again. Its pods and claims stay.";

/// Explains an update that was refused during an upgrade.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let SymptomKind::Refused { update: update_index } = context.symptom.kind else { return None };
    let refused = context.observation.upgrade.as_ref()?.refused.get(update_index)?;

    let explanation = Explanation {
        subject: refused.object.clone(),
        ..context.explain(describe(refused)).at(refused.place.clone())
    };
    Some(add_advice(explanation, refused))
}

/// Returns the message of the finding: what the API server has refused.
fn describe(refused: &RefusedUpdate) -> String {
    let object = &refused.object;
    let field = refused.field.as_deref().unwrap_or_default();

    // The user's storage classes may allow an update that the test cluster refuses.
    if refused.depends_on_cluster {
        return if field == "spec.storageClassName" {
            format!("{object} can name only the storage class that it got by default")
        } else {
            format!("{object} can grow only if its storage class has allowVolumeExpansion")
        };
    }

    if field.is_empty() {
        format!("the API server refuses the update of {object}: {}", refused.reason)
    } else {
        format!(
            "the API server refuses the update of {object}: {field} cannot be changed like this"
        )
    }
}

/// Adds the advice that fits the kind of the object and the refused field.
fn add_advice(explanation: Explanation, refused: &RefusedUpdate) -> Explanation {
    if refused.depends_on_cluster {
        // The refusal on the test cluster only predicts one on the user's cluster.
        return explanation.predicted().fix("Check the class with `kubectl get pvc,storageclass`.");
    }
    if refused.reason.contains("spec.updateStrategy.rollingUpdate") {
        return explanation.fix(
            "Write `rollingUpdate: null` beside the type. With server-side apply, remove the live \
             field with `kubectl patch` first.",
        );
    }

    // Only an immutable field of a valid object is a reason to delete the object.
    let field = refused.field.as_deref().unwrap_or_default();
    if field.is_empty() {
        return explanation.fix("Correct what the API server's message names.");
    }

    // The object is known as text, such as `StatefulSet shop/redis`.
    let kind = refused.object.split(' ').next().unwrap_or_default();
    let keeps_claims = !field.contains("volumeClaimTemplates")
        || field.contains(".metadata.labels")
        || field.contains(".metadata.annotations");
    match kind {
        "StatefulSet" if field.ends_with(".storage") => explanation
            .fix(format!("Resize each existing claim first. Then {RECREATE_STATEFUL_SET}")),
        "StatefulSet" if field.starts_with("spec.selector") => explanation.fix(format!(
            "Keep the old value, or give the running pods the new labels and then \
             {RECREATE_STATEFUL_SET}"
        )),
        "StatefulSet" if keeps_claims => {
            explanation.fix(format!("Keep the old value, or {RECREATE_STATEFUL_SET}"))
        }
        "Job" => {
            explanation.fix("Delete the finished Job before the rollout, or give it a new name.")
        }
        "Deployment" | "Service" | "Pod" => explanation
            .fix("Keep the old value, or delete the object before the rollout. Keep its claim."),
        // The rule's usual advice applies, with a warning that it is unsafe for existing data.
        _ => explanation.fix_endangers_data(),
    }
}
