//! The API server refuses a change of an existing object.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
};

pub(in crate::rules) const RULE: Rule = Rule {
    id: "update-refused",
    title: "The API server refuses a change of an existing object",
    explanation: "Some fields cannot change once an object exists, so manifests that work on a \
                  new cluster fail on yours.",
    fix: "Keep the old value, or create the object under a new name and move the data to it.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let SymptomKind::Refused { update } = context.symptom.kind else { return None };
    let refused = context.observation.upgrade.as_ref()?.refused.get(update)?;
    let (object, field) = (&refused.object, refused.field.as_deref().unwrap_or_default());
    let why = match field {
        "spec.storageClassName" if refused.depends_on_cluster => {
            format!("{object} can name only the storage class that it got by default")
        }
        _ if refused.depends_on_cluster => {
            format!("{object} can grow only if its storage class has allowVolumeExpansion")
        }
        "" => format!("the API server refuses the update of {object}: {}", refused.reason),
        field => format!(
            "the API server refuses the update of {object}: {field} cannot be changed like this"
        ),
    };
    let explanation =
        Explanation { subject: object.clone(), ..context.explain(why).at(refused.place.clone()) };
    let recreate = "run `kubectl delete --cascade=orphan` on the StatefulSet and apply it again. \
                    Its pods and claims stay.";
    let keeps_claims = !field.contains("volumeClaimTemplates")
        || field.contains(".metadata.labels")
        || field.contains(".metadata.annotations");
    Some(match object.split(' ').next() {
        _ if refused.depends_on_cluster => {
            explanation.predicted().fix("Check the class with `kubectl get pvc,storageclass`.")
        }
        _ if refused.reason.contains("spec.updateStrategy.rollingUpdate") => explanation.fix(
            "Write `rollingUpdate: null` beside the type. With server-side apply, remove the live \
             field with `kubectl patch` first.",
        ),
        // Only an immutable field of a valid object is a reason to delete it.
        _ if field.is_empty() => explanation.fix("Correct what the API server's message names."),
        Some("StatefulSet") if field.ends_with(".storage") => {
            explanation.fix(format!("Resize each existing claim first. Then {recreate}"))
        }
        Some("StatefulSet") if field.starts_with("spec.selector") => explanation.fix(format!(
            "Keep the old value, or give the running pods the new labels and then {recreate}"
        )),
        Some("StatefulSet") if keeps_claims => {
            explanation.fix(format!("Keep the old value, or {recreate}"))
        }
        Some("Job") => {
            explanation.fix("Delete the finished Job before the rollout, or give it a new name.")
        }
        Some("Deployment" | "Service" | "Pod") => explanation
            .fix("Keep the old value, or delete the object before the rollout. Keep its claim."),
        _ => explanation.endangers_data(),
    })
}
