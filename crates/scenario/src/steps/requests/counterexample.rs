//! Builds a "counterexample" to a Gherkin step: a change to the manifests under which the step must
//! fail.
//!
//! It changes the setting or field that the step checks to a value that the step rejects. A run
//! with that change shows whether the step can fail at all.

use super::{
    answer::{AnswerKind, AnswerSource, RequestAnswer},
    judge::judge,
    readings::answer_for_object,
    wrong_values,
};
use crate::steps::{
    StepResult,
    words::{
        Addressee, AnswerPart, CheckComparison, CheckSubject, Reading, StepCheck, StepCommand,
        unescaped,
    },
};
use cucumber::gherkin::Step;
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::{ManifestSet, Object, Roles, pointer, schema};
use redis_conformance_plan::{
    mutants::{change::configure, sentinels::configure_sentinels},
    spec::Property,
};

/// A change to the manifests under which one step must fail.
#[derive(Debug)]
pub(crate) struct Counterexample(ManifestChange);

#[derive(Debug)]
enum ManifestChange {
    Setting {
        name: String,
        value: String,
        is_of_sentinel: bool,
    },
    Field {
        /// The name of the object. `None` stands for each Redis container.
        object: Option<String>,
        /// An empty pointer is the whole object or container.
        pointer: String,
        check: Box<StepCheck>,
    },
}

impl Counterexample {
    /// Returns the counterexample to a step, or `None` if the step checks no setting and no field.
    /// `request` is the last earlier step that sent a request.
    pub(crate) fn for_step(step: &Step, request: Option<&Step>) -> Option<Self> {
        // Some steps imply a general check, which then takes their place. For example, a step that
        // compares `maxmemory` with the memory limit implies that `maxmemory` is present.
        let text = Property::implied_by(step).unwrap_or_else(|| step.value.clone());
        let mut check = StepCheck::from_step_text(&text)?;

        // Checking the answer to `CONFIG GET` is the same as checking the setting.
        let checks_whole_answer =
            matches!(check.subject, CheckSubject::Answers(_)) && check.part == AnswerPart::Whole;
        if checks_whole_answer && !check.comparison.is_about_status() {
            check.subject = CheckSubject::Reading(setting_asked_by(request?)?);
        }

        let object = match &check.subject {
            CheckSubject::Reading(Reading::Setting(name, addressee)) => {
                return Self::for_setting(name.to_lowercase(), addressee, &check);
            }
            CheckSubject::Reading(Reading::Object(name)) => Some(name.clone()),
            CheckSubject::Reading(Reading::Container) => None,
            _ => return None,
        };
        // A step gives a field as a JSON pointer, such as `/image`, or as a bare name.
        let pointer = match check.compared_part() {
            AnswerPart::Field(name) if name.is_empty() || name.starts_with('/') => name,
            AnswerPart::Field(name) => pointer::join("", &name),
            _ => String::new(),
        };
        Some(Self(ManifestChange::Field { object, pointer, check: Box::new(check) }))
    }

    /// Picks the first candidate value of the setting for which the check fails.
    fn for_setting(name: String, addressee: &Addressee, check: &StepCheck) -> Option<Self> {
        let source = AnswerSource {
            title: name.clone(),
            place: None,
            kind: AnswerKind::Setting(name.clone()),
        };
        let value = wrong_values::for_setting(&name, &check.comparison)
            .into_iter()
            .find(|value| is_violated(check, source.setting_answer(Some(value.as_str()))))?;

        let is_of_sentinel = *addressee == Addressee::EachSentinel;
        Some(Self(ManifestChange::Setting { name, value, is_of_sentinel }))
    }

    /// Whether this changes a setting of Redis or Sentinel. Only a running server shows such a
    /// change.
    pub(crate) fn changes_setting(&self) -> bool {
        matches!(self.0, ManifestChange::Setting { .. })
    }

    /// Whether no change can make the step fail, because it only compares the name by which it has
    /// found its object.
    pub(crate) fn is_impossible(&self) -> bool {
        match &self.0 {
            ManifestChange::Field { object: Some(_), pointer, .. } => pointer == "/metadata/name",
            _ => false,
        }
    }

    /// Returns one word for what is changed: the name of the setting, of the whole object, or of
    /// the field. An index is no name, so the field `/spec/ports/0` gives `ports`.
    pub(crate) fn short_name(&self) -> &str {
        match &self.0 {
            ManifestChange::Setting { name, .. } => name,
            ManifestChange::Field { object: Some(name), pointer, .. } if pointer.is_empty() => name,
            ManifestChange::Field { pointer, .. } => {
                pointer.rsplit('/').find(|part| part.parse::<usize>().is_err()).unwrap_or_default()
            }
        }
    }

    /// Describes the change without its value, which may be a password.
    pub(crate) fn describe(&self) -> String {
        match &self.0 {
            ManifestChange::Setting { name, .. } => format!("the setting {name} has another value"),
            ManifestChange::Field { object: Some(name), pointer, .. } if pointer.is_empty() => {
                format!("{name} is changed or deleted")
            }
            ManifestChange::Field { object, pointer, .. } => {
                let owner = object.as_deref().unwrap_or("the Redis container");
                format!("{pointer} of {owner} is changed or removed")
            }
        }
    }

    /// Changes the manifests. Returns `false` if there was nothing to change.
    pub(crate) fn apply(&self, manifests: &mut ManifestSet) -> bool {
        match &self.0 {
            ManifestChange::Setting { name, value, is_of_sentinel: true } => {
                configure_sentinels(manifests, name, value)
            }
            ManifestChange::Setting { name, value, is_of_sentinel: false } => {
                configure_each_redis(manifests, name, value)
            }
            ManifestChange::Field { object: Some(name), pointer, check } => {
                change_object(manifests, name, pointer, check)
            }
            ManifestChange::Field { object: None, pointer, check } => {
                change_redis_containers(manifests, pointer, check)
            }
        }
    }
}

/// Returns the setting that a step reads with `CONFIG GET`, or `None` for any other step.
fn setting_asked_by(request: &Step) -> Option<Reading> {
    let line = Property::SendsRedisCommand.first_argument(request)?;
    let command: StepCommand = unescaped(line).parse().ok()?;
    Some(Reading::Setting(command.setting()?, Addressee::EachRedis))
}

fn configure_each_redis(manifests: &mut ManifestSet, name: &str, value: &str) -> bool {
    let mut is_changed = false;
    for redis in Roles::of(manifests).redis {
        is_changed |= configure(manifests, &redis.server.id, &[(name, value)]);
    }
    is_changed
}

/// Changes a field of the named object. If the check only asks for the object to be present, the
/// object is deleted.
fn change_object(
    manifests: &mut ManifestSet,
    name: &str,
    field_pointer: &str,
    check: &StepCheck,
) -> bool {
    let Some(index) = manifests.objects.iter().position(|object| object.is_called(name)) else {
        return false;
    };
    if field_pointer.is_empty() && check.comparison == CheckComparison::Present {
        manifests.objects.remove(index);
        return true;
    }
    change_field(&mut manifests.objects[index], field_pointer, check)
}

/// Changes a field in each Redis container. `field` is a pointer within the container.
fn change_redis_containers(
    manifests: &mut ManifestSet,
    field_pointer: &str,
    check: &StepCheck,
) -> bool {
    let mut is_changed = false;
    for redis in Roles::of(manifests).redis {
        let id = &redis.server.id;
        let Some(workload) =
            manifests.objects.iter_mut().find(|object| object.key() == id.workload)
        else {
            continue;
        };

        let mut check = check.clone();
        check.prefix_pointer(&id.pointer);
        is_changed |= change_field(workload, &format!("{}{field_pointer}", id.pointer), &check);
    }
    is_changed
}

/// Changes or removes the field so that the check fails. Returns whether it found such a change.
fn change_field(object: &mut Object, field_pointer: &str, check: &StepCheck) -> bool {
    // The check must pass before the change. Otherwise its failure afterwards would prove nothing.
    if !passes(check, answer_for_object(object)) {
        return false;
    }

    let name = field_pointer.rsplit('/').next().unwrap_or_default();
    let current = pointer::get(&object.json, field_pointer);
    let candidates = wrong_values::for_field(name, current, &check.comparison);
    for candidate in candidates {
        let mut changed = object.clone();
        let is_changed = match candidate {
            Some(value) => pointer::set(&mut changed.json, field_pointer, value),
            None => pointer::remove(&mut changed.json, field_pointer).is_some(),
        };

        let is_valid = is_changed && can_replace(&changed, object);
        if is_valid && is_violated(check, answer_for_object(&changed)) {
            *object = changed;
            return true;
        }
    }
    false
}

/// Whether the change keeps the object's kind and name, and does not break its schema.
fn can_replace(changed: &Object, original: &Object) -> bool {
    let fits_schema =
        |object: &Object| schema::check(object.api_version(), object.kind(), &object.json).is_ok();
    let is_same = changed.kind() == original.kind() && changed.name() == original.name();
    // If the original does not fit its schema, the changed object need not fit it either.
    is_same && (fits_schema(changed) || !fits_schema(original))
}

fn passes(check: &StepCheck, answer: RequestAnswer) -> bool {
    judge_answer(check, answer).is_ok()
}

/// Whether the check finds this answer wrong. A check that cannot decide neither passes nor is
/// violated.
fn is_violated(check: &StepCheck, answer: RequestAnswer) -> bool {
    judge_answer(check, answer).is_err_and(|failure| failure.is_violation())
}

fn judge_answer(check: &StepCheck, answer: RequestAnswer) -> StepResult<String> {
    let answers_per_round = 1;
    judge(check, &mut [answer], answers_per_round, &Redactor::default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use cucumber::gherkin::StepType;
    use rstest::rstest;
    use serde_json::{Value, json};

    const POD: &str = "{apiVersion: v1, kind: Pod, metadata: {name: kv}, spec: {containers: \
                       [{name: kv, image: 'redis:7', args: [--appendonly, 'yes'], resources: \
                       {limits: {memory: 1Gi}}, readinessProbe: {tcpSocket: {port: 6379}}}]}}";

    fn step(ty: StepType, text: &str) -> Step {
        Step::builder().keyword(String::new()).ty(ty).value(text.into()).build()
    }

    /// The container under the counterexample to this step.
    fn container(text: &str) -> Option<Value> {
        let request = step(StepType::When, "\"CONFIG GET hz\" is sent to the master");
        let mut set = ManifestSet::parse(POD, "a.yaml").expect("manifests");
        let is_changed =
            Counterexample::for_step(&step(StepType::Then, text), Some(&request))?.apply(&mut set);
        is_changed.then(|| set.objects[0].json["spec"]["containers"][0].clone())
    }

    #[rstest]
    #[case("maxmemory", "is 16 MB", "10000000")]
    #[case("maxmemory", "is at most 1gb", "2000000000")]
    #[case("maxmemory", "is present", "0")]
    #[case("timeout", "is at least 5 minutes", "200")]
    #[case("appendfsync", "is 'always'", "everysec")]
    #[case("lazyfree-lazy-eviction", "is not 'no'", "no")]
    #[case("maxmemory-policy", "contains 'allkeys'", "noeviction")]
    #[case("save", "is ''", "3600 1")]
    fn a_setting_gets_a_value_that_redis_takes(
        #[case] name: &str,
        #[case] comparison: &str,
        #[case] value: &str,
    ) {
        let changed = container(&format!("the setting '{name}' of each Redis {comparison}"))
            .expect("a change");
        assert_eq!(changed["args"], json!(["--appendonly", "yes", format!("--{name}"), value]));
    }

    #[rstest]
    #[case("the field '/resources/limits/memory' of the Redis container is at most 1Gi", "/resources/limits/memory", json!("2000000000"))]
    #[case(
        "the field '/readinessProbe' of the Redis container is present",
        "/readinessProbe",
        Value::Null
    )]
    #[case("the field '/readinessProbe/periodSeconds' of the Redis container is at most 10", "/readinessProbe/periodSeconds", json!(20))]
    #[case("the field '/securityContext/privileged' of the Redis container is absent", "/securityContext/privileged", json!(true))]
    #[case("the field '/spec/containers/0/image' of the object 'Pod/kv' does not contain 'latest'", "/image", json!("redis:7-latest"))]
    #[case("its image is \"redis:7\"", "/image", json!("redis:7-other"))]
    #[case("the answer is 10", "/args/3", json!("9"))]
    fn the_checked_field_is_changed(
        #[case] text: &str,
        #[case] field: &str,
        #[case] expected: Value,
    ) {
        assert_eq!(
            container(text).expect("a change").pointer(field).unwrap_or(&Value::Null),
            &expected
        );
    }

    #[rstest]
    #[case::fails_already("the field '/image' of the Redis container is 'redis:8'")]
    #[case::takes_any_number("the setting 'hz' of Redis is at least 0")]
    #[case::another_object("the object 'Pod/kv' has 'kv' at '/metadata/name'")]
    #[case::no_field("the log of Redis contains 'Ready'")]
    fn some_checks_have_no_counterexample(#[case] text: &str) {
        assert_eq!(container(text), None);
    }
}
