//! The manifests cannot be read or applied.

use crate::{
    manifest::{
        BuildRepair, Container, Edit, Index, Object, ObjectKey, Refusal, Source, Workload,
        json::every_text, leads_to,
    },
    rules::{Category, Facts, Rule, explanation::Explanation},
    verdicts::{
        finding::{Finding, Fix},
        rule_ids,
    },
};
use serde_json::Value;
use std::collections::BTreeSet;

pub(super) const RULE: Rule = Rule {
    id: rule_ids::MANIFESTS_DO_NOT_START,
    title: "The files cannot be deployed as they are",
    category: Category::Start,
    explanation: "Nothing could run: the YAML is invalid, or the API server refuses an object. \
                  The finding quotes the error.",
    check,
    example: Some([
        "container: {ports: [{name: redis-server-port, containerPort: 6379}]}",
        "container: {ports: [{name: redis-server, containerPort: 6379}]}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

const LONGEST_PORT_NAME: usize = 15;
const LONGEST_LABEL: usize = 63;

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (workload, mut names) =
        (facts.object().filter(|object| object.obstacle().is_none())?, Vec::new());
    // The API server takes such a template, and refuses each of its pods.
    let is_padded = |container: &Container<'_>| {
        container.json["image"].as_str().is_some_and(|image| image.trim() != image)
    };
    if let Some(container) =
        Workload::of(workload).and_then(|workload| workload.containers().find(is_padded))
    {
        let why = "the API server refuses its pods: the image must not have leading or trailing \
                   whitespace";
        return Some(
            facts
                .warn(why)
                .at(workload.place_of(&format!("{}/image", container.pointer)))
                .fails(Source::Written),
        );
    }
    every_text(&workload.json["spec"], &mut names);
    let used = names
        .into_iter()
        .collect::<BTreeSet<_>>()
        .into_iter()
        .filter_map(|name| facts.set.named("Secret", workload.namespace(), name));
    let mut objects = [workload].into_iter().chain(used).chain(services(facts.set, workload));
    let (object, refusal) =
        objects.find_map(|object| Some((object, object.refusals().into_iter().next()?)))?;
    let what =
        if object.kind() == workload.kind() { "it".into() } else { object.key().to_string() };
    Some(
        facts
            .warn(format!("the API server refuses {what}: {}", refusal.reason))
            .at(refusal.place)
            .fails(Source::Written),
    )
}

/// The Services that select its pods. Those of a Compose service are in no file.
fn services<'s>(set: &'s Index<'s>, object: &'s Object) -> Vec<&'s Object> {
    let Some(workload) = Workload::of(object).filter(|_| !object.is_of_compose()) else {
        return Vec::new();
    };
    set.selectors("Service", &workload).filter(|service| leads_to(service, &workload)).collect()
}

/// The error for a refused object, if it is a Service of this workload that any cluster would
/// refuse.
pub(crate) fn refused_service(
    set: &Index<'_>,
    workload: &ObjectKey,
    refused: &ObjectKey,
) -> Option<Finding> {
    let service =
        services(set, set.get(workload)?).into_iter().find(|service| service.key() == *refused)?;
    let Refusal { place, reason, .. } = service.refusals().into_iter().next()?;
    Some(super::failed_start(
        workload.to_string(),
        format!("The API server refuses {refused}: {reason}."),
        Some(place),
    ))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let needed: Vec<&Object> = facts.set.relevant(facts.roles).collect();
    let mut edits = Vec::new();
    for object in &needed {
        for refusal in object.refusals() {
            let Some(value) = accepted(object, &refusal) else { continue };
            // Selectors, Services and probes refer to labels and ports by their text.
            let is_name = value.is_string()
                && (refusal.pointer.contains("/ports/") || refusal.pointer.contains("abels/"));
            for other in needed.iter().filter(|_| is_name) {
                let refers = |at: &&String| {
                    ["/targetPort", "/port"].iter().any(|end| at.ends_with(end))
                        || at.contains("/selector/")
                };
                let same = other
                    .places
                    .keys()
                    .filter(refers)
                    .filter(|at| other.at(at) == object.at(&refusal.pointer));
                edits.extend(same.map(|at| Edit::set(other, at, value.clone())));
            }
            edits.push(Edit::set(object, &refusal.pointer, value));
        }
    }
    Some(edits)
}

/// The nearest value that the API server takes.
fn accepted(object: &Object, refusal: &Refusal) -> Option<Value> {
    let (at, value) = (&refusal.pointer, object.at(&refusal.pointer)?);
    let Some(text) = value.as_str() else {
        return (at.ends_with("/value") || at.contains("abels/") || at.contains("/args/"))
            .then(|| value.to_string().into());
    };
    let tidy = |allowed: &str, longest| {
        let words = text
            .split(|letter: char| !letter.is_ascii_alphanumeric() && !allowed.contains(letter))
            .filter(|word| !word.is_empty());
        let joined: String = words.collect::<Vec<_>>().join("-").chars().take(longest).collect();
        joined.trim_matches(|letter: char| !letter.is_ascii_alphanumeric()).to_owned()
    };
    if let Some((_, supported)) = refusal.reason.split_once("supported values: ") {
        return supported
            .split('"')
            .skip(1)
            .step_by(2)
            .min_by_key(|name| strsim::levenshtein(name, text))
            .map(Into::into);
    }
    if at.contains("abels/") || at.contains("/selector/") {
        return Some(tidy("._", LONGEST_LABEL).into());
    }
    let is_port_name =
        at.contains("/ports/") && (at.ends_with("/name") || at.ends_with("/targetPort"));
    text.parse::<i64>()
        .ok()
        .map(Into::into)
        .or_else(|| is_port_name.then(|| tidy("", LONGEST_PORT_NAME).to_lowercase().into()))
}

/// The error for manifests that build only in a repaired copy.
pub(crate) fn repaired_build(
    BuildRepair { error, place, change, risk, .. }: &BuildRepair,
) -> Finding {
    let fix = Fix::advice(
        risk.map_or_else(|| change.clone(), |risk| format!("{change} {risk}")),
        risk.is_none(),
    );
    repaired_in_copy(Finding {
        fix: Some(fix),
        ..super::failed_start(place.file.display().to_string(), error.clone(), Some(place.clone()))
    })
}

/// The same error, after which the run goes on with a repaired copy.
pub(crate) fn repaired_in_copy(error: Finding) -> Finding {
    let text = format!(
        "{}. The other results are from a repaired copy; your files are unchanged.",
        error.text.trim_end_matches('.')
    );
    Finding { text, events: Vec::new(), repaired_in_copy: true, ..error }
}
