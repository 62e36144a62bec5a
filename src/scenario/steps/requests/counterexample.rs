//! Changes the very setting or field that a step checks, to a value that the step refuses.

use super::{
    answer::{Answer, Kind, Origin},
    judge::judge,
    readings::of_object,
    wrong_values,
};
use crate::{
    base::redact::Redactor,
    manifest::{ManifestSet, Object, Roles, pointer, schema},
    plan::{
        mutants::{change::configure, sentinels::configure_sentinels},
        spec::Property,
    },
    scenario::steps::words::{
        Addressee, Check, Command, Comparison, Part, Reading, Subject, unescaped,
    },
};
use cucumber::gherkin::Step;

/// A change to the manifests under which one step must fail.
#[derive(Debug)]
pub(crate) struct Counterexample(Change);

#[derive(Debug)]
enum Change {
    Setting {
        name: String,
        value: String,
        is_of_sentinel: bool,
    },
    /// Of the named object, or else of each Redis container. An empty pointer is the whole object.
    Field {
        object: Option<String>,
        pointer: String,
        check: Box<Check>,
    },
}

impl Counterexample {
    /// `request` is the last step before it that sent one. `None` if the step checks no setting and
    /// no field.
    pub(crate) fn of(step: &Step, request: Option<&Step>) -> Option<Self> {
        let mut check =
            Check::of_step(&Property::implied_by(step).unwrap_or_else(|| step.value.clone()))?;
        if matches!(check.subject, Subject::Answers(_))
            && !check.comparison.is_about_status()
            && check.part == Part::Whole
        {
            check.subject = Subject::Reading(setting_asked_by(request?)?);
        }
        let object = match &check.subject {
            Subject::Reading(Reading::Setting(name, of)) => {
                return Self::of_setting(name.to_lowercase(), of, &check);
            }
            Subject::Reading(Reading::Object(name)) => Some(name.clone()),
            Subject::Reading(Reading::Container) => None,
            _ => return None,
        };
        let pointer = match check.looks_at() {
            Part::Field(name) if name.is_empty() || name.starts_with('/') => name,
            Part::Field(name) => pointer::join("", &name),
            _ => String::new(),
        };
        Some(Self(Change::Field { object, pointer, check: Box::new(check) }))
    }

    fn of_setting(name: String, of: &Addressee, check: &Check) -> Option<Self> {
        let origin = Origin { title: name.clone(), place: None, kind: Kind::Setting(name.clone()) };
        let mut values = wrong_values::of_setting(&name, &check.comparison).into_iter();
        let value = values
            .find(|value| holds(check, origin.setting(Some(value.as_str()))) == Some(false))?;
        Some(Self(Change::Setting { name, value, is_of_sentinel: *of == Addressee::EachSentinel }))
    }

    /// Whether only a running server shows the change.
    pub(crate) fn is_of_setting(&self) -> bool {
        matches!(self.0, Change::Setting { .. })
    }

    /// Whether the step only compares the name by which it has found its object.
    pub(crate) fn is_impossible(&self) -> bool {
        matches!(&self.0, Change::Field { object: Some(_), pointer, .. } if pointer == "/metadata/name")
    }

    /// The name of the setting, or the last part of the field's pointer that is no index.
    pub(crate) fn short_name(&self) -> &str {
        match &self.0 {
            Change::Setting { name, .. } => name,
            Change::Field { object: Some(name), pointer, .. } if pointer.is_empty() => name,
            Change::Field { pointer, .. } => {
                pointer.rsplit('/').find(|part| part.parse::<usize>().is_err()).unwrap_or_default()
            }
        }
    }

    /// It has no value, since that may be a password.
    pub(crate) fn describe(&self) -> String {
        match &self.0 {
            Change::Setting { name, .. } => format!("the setting {name} has another value"),
            Change::Field { object: Some(name), pointer, .. } if pointer.is_empty() => {
                format!("{name} is changed or deleted")
            }
            Change::Field { object, pointer, .. } => {
                format!(
                    "{pointer} of {} is changed or removed",
                    object.as_deref().unwrap_or("the Redis container")
                )
            }
        }
    }

    /// `false` if it has found nothing to change.
    pub(crate) fn apply(&self, set: &mut ManifestSet) -> bool {
        let mut is_changed = false;
        match &self.0 {
            Change::Setting { name, value, is_of_sentinel: true } => {
                is_changed = configure_sentinels(set, name, value);
            }
            Change::Setting { name, value, .. } => {
                for redis in Roles::of(set).redis {
                    is_changed |=
                        configure(set, &redis.server.id, &[(name.as_str(), value.as_str())]);
                }
            }
            Change::Field { object: Some(name), pointer, check } => {
                let Some(index) = set.objects.iter().position(|object| object.is_called(name))
                else {
                    return false;
                };
                if pointer.is_empty() && check.comparison == Comparison::Present {
                    set.objects.remove(index);
                    return true;
                }
                is_changed = change_field(&mut set.objects[index], pointer, check);
            }
            Change::Field { object: None, pointer, check } => {
                for id in Roles::of(set).redis.iter().map(|redis| &redis.server.id) {
                    let Some(workload) =
                        set.objects.iter_mut().find(|object| object.key() == id.workload)
                    else {
                        continue;
                    };
                    let mut check = check.as_ref().clone();
                    check.look_below(&id.pointer);
                    is_changed |=
                        change_field(workload, &format!("{}{pointer}", id.pointer), &check);
                }
            }
        }
        is_changed
    }
}

/// The setting of a `CONFIG GET`.
fn setting_asked_by(request: &Step) -> Option<Reading> {
    let command: Command =
        unescaped(Property::SendsRedisCommand.first_argument(request)?).parse().ok()?;
    Some(Reading::Setting(command.setting()?, Addressee::EachRedis))
}

/// A check that fails without the change would prove nothing, so its object stays as it is.
fn change_field(object: &mut Object, field: &str, check: &Check) -> bool {
    if holds(check, of_object(object)) != Some(true) {
        return false;
    }
    let name = field.rsplit('/').next().unwrap_or_default();
    for value in wrong_values::of_field(name, pointer::get(&object.json, field), &check.comparison)
    {
        let mut changed = object.clone();
        let is_changed = match value {
            Some(value) => pointer::set(&mut changed.json, field, value),
            None => pointer::remove(&mut changed.json, field).is_some(),
        };
        if is_changed
            && can_replace(&changed, object)
            && holds(check, of_object(&changed)) == Some(false)
        {
            *object = changed;
            return true;
        }
    }
    false
}

/// Whether it is still the same object, with fields of the right types.
fn can_replace(changed: &Object, original: &Object) -> bool {
    let fits_schema =
        |object: &Object| schema::check(object.api_version(), object.kind(), &object.json).is_ok();
    let is_same = changed.kind() == original.kind() && changed.name() == original.name();
    is_same && (fits_schema(changed) || !fits_schema(original))
}

/// `None` if the check gives no verdict on this answer.
fn holds(check: &Check, answer: Answer) -> Option<bool> {
    match judge(check, &mut [answer], 1, &Redactor::default()) {
        Ok(_) => Some(true),
        Err(failure) => failure.is_violation().then_some(false),
    }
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
            Counterexample::of(&step(StepType::Then, text), Some(&request))?.apply(&mut set);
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
