//! Finds the scenarios that run in neither version, although the change edits what they check.
//!
//! Only a gap that a tool or another wording would close counts. What the target cannot do blocks
//! nothing.

use super::{
    digest::digest,
    rules::is_result_of,
    set::Set,
    state::{State, without_tag},
};
use crate::{
    manifest::{Index, ManifestSet, Object, Reference, Roles, Workload, leads_to},
    plan::spec::Property,
    scenario::{
        case::Case,
        monitoring::{Dashboard, has_rules},
        steps::phrase::{files_read_by, named_by},
    },
    targets::Capability,
    verdicts::{Outcome, ScenarioResult},
};
use std::path::Path;

/// A part of the manifests that a scenario checks.
enum Checked {
    /// Alert rules, monitors and dashboards.
    Monitoring,
    NetworkPolicies,
    /// The configuration of the workloads with this image.
    Image(String),
    /// The configuration of the workload with this name, or of those behind the Service.
    Workload(String),
    /// The whole object if there is no JSON pointer.
    Object {
        name: String,
        pointer: Option<String>,
    },
    File(String),
    RedisConfiguration,
    /// All that Redis needs.
    Deployment,
}

/// Those of the results of the changed manifests that have no verdict on something that the change
/// edits.
pub(super) fn results<'r>(set: &Set, after: &'r [ScenarioResult]) -> Vec<&'r ScenarioResult> {
    let [Some(old), Some(new)] = &set.states else { return Vec::new() };
    let mut unguarded = Vec::new();
    for case in new.cases() {
        for result in
            after.iter().filter(|result| is_result_of(result, &case.guarantee, &case.scenario))
        {
            if left_unchecked(&case, result)
                .iter()
                .any(|part| part.digests(old, &case) != part.digests(new, &case))
            {
                unguarded.push(result);
            }
        }
    }
    unguarded
}

fn left_unchecked(case: &Case, result: &ScenarioResult) -> Vec<Checked> {
    let is_absent = result.cause.as_ref().is_some_and(|cause| cause.absent);
    let mut parts = match &result.outcome {
        Outcome::Unsupported { capability: Capability::Program(image), .. } => {
            // The events test Redis itself.
            let named = checked_by_steps(case, result)
                .into_iter()
                .filter(|part| matches!(part, Checked::File(_) | Checked::Object { .. }));
            named.chain([Checked::Image(image.clone())]).collect()
        }
        Outcome::Unsupported { capability: Capability::NetworkPolicies, .. } => {
            vec![Checked::NetworkPolicies]
        }
        Outcome::Broken { .. } => checked_by_steps(case, result),
        // A team cannot reword a built-in scenario.
        Outcome::Skipped { .. } if !is_absent && !case.is_built_in() => {
            checked_by_steps(case, result)
        }
        _ => return Vec::new(),
    };
    if case.scenario.steps.have(Property::ReadsMonitoring) {
        parts.push(Checked::Monitoring);
    }
    parts
}

fn checked_by_steps(case: &Case, result: &ScenarioResult) -> Vec<Checked> {
    let steps = &case.scenario.steps;
    let mut parts = Vec::new();
    for step in steps {
        parts.extend(files_read_by(step).into_iter().map(Checked::File));
        let pointer = step
            .value
            .split(['"', '\''])
            .find(|argument| argument.starts_with('/'))
            .map(str::to_owned);
        for (kind, name) in named_by(step) {
            match kind {
                "object" => parts.push(Checked::Object { name, pointer: pointer.clone() }),
                "file" | "variant" | "rule" => {}
                _ => parts.push(Checked::Workload(name)),
            }
        }
    }
    if steps.have(Property::RunsRunbook) {
        parts.push(Checked::File("README.md".into()));
    }

    // With an undefined step nothing runs, and only its names show what the scenario is about.
    let has_begun = !result.steps.is_empty();
    let asks_redis = steps.have(Property::SendsRedisCommand)
        || parts.is_empty() && !steps.have(Property::ReadsMonitoring);
    if steps.have(Property::InjectsFault) || steps.have(Property::InjectsEvent) {
        parts.push(Checked::Deployment);
    } else if has_begun && asks_redis {
        parts.push(if case.reads_only_files() {
            Checked::Deployment
        } else {
            Checked::RedisConfiguration
        });
    }
    parts
}

impl Checked {
    /// Equal in both versions unless the change edits this part, in the manifests or in a variant
    /// that the scenario names.
    fn digests(&self, state: &State, case: &Case) -> Vec<String> {
        let files = |name: &Path| {
            state
                .files
                .iter()
                .filter(|(file, _)| file.ends_with(name))
                .map(|(_, hash)| hash.clone())
                .collect()
        };
        let mut all: Vec<String> = match self {
            Self::File(name) => files(Path::new(name.rsplit("./").next().unwrap_or(name))),
            Self::Monitoring => files(Dashboard::file_name()),
            _ => Vec::new(),
        };

        let named =
            case.scenario.steps.iter().flat_map(named_by).filter(|(kind, _)| *kind == "variant");
        for set in
            named.filter_map(|(_, name)| state.variants.get(&name)).chain([&state.rendered.set])
        {
            all.extend(self.digests_of_objects(set));
        }
        all.sort();
        all
    }

    fn digests_of_objects(&self, set: &ManifestSet) -> Vec<String> {
        let index = Index::of(set);
        let configurations = |is_checked: &dyn Fn(&Workload<'_>) -> bool| {
            set.workloads()
                .filter(|workload| is_checked(workload))
                .map(|workload| configuration(&workload, &index))
                .collect()
        };
        match self {
            Self::File(_) => Vec::new(),
            Self::Monitoring => monitoring(set),
            Self::NetworkPolicies => {
                set.of_kind("NetworkPolicy").map(|policy| policy.json["spec"].to_string()).collect()
            }
            Self::Image(image) => configurations(&|workload| runs_image(workload, image)),
            Self::Workload(name) => {
                let services: Vec<&Object> =
                    set.of_kind("Service").filter(|service| service.is_called(name)).collect();
                configurations(&|workload| {
                    workload.object.is_called(name)
                        || services.iter().any(|service| leads_to(service, workload))
                })
            }
            Self::Object { name, pointer } => {
                let objects = set.objects.iter().filter(|object| object.is_called(name));
                objects
                    .map(|object| {
                        object
                            .at(pointer.as_deref().unwrap_or_default())
                            .unwrap_or(&object.json)
                            .to_string()
                    })
                    .collect()
            }
            Self::RedisConfiguration => {
                let roles = Roles::of(set);
                configurations(&|workload| {
                    roles.servers().any(|server| server.id.workload == workload.object.key())
                })
            }
            Self::Deployment => index.relevant(&Roles::of(set)).map(Object::hash).collect(),
        }
    }
}

fn monitoring(set: &ManifestSet) -> Vec<String> {
    let objects = set
        .objects
        .iter()
        .filter(|object| object.group() == "monitoring.coreos.com" || has_rules(object));
    let contents = objects.map(|object| format!("{}{}", object.json["spec"], object.json["data"]));
    let dashboards = Dashboard::all(set)
        .into_iter()
        .map(|dashboard| format!("{}{:?}", dashboard.uid, dashboard.panels));
    contents.chain(dashboards).collect()
}

/// With any tag, so that a release of an application is no edit.
fn runs_image(workload: &Workload<'_>, image: &str) -> bool {
    let mut images = workload.containers().filter_map(|container| container.json["image"].as_str());
    images.any(|own| without_tag(own) == without_tag(image))
}

/// The commands and variables of a workload, and the ConfigMaps and Secrets that it uses.
fn configuration(workload: &Workload<'_>, index: &Index<'_>) -> String {
    let fields = workload.containers().flat_map(|container| {
        ["command", "args", "env"].map(|field| container.json[field].to_string())
    });
    let used = Reference::all_of(index, workload)
        .into_iter()
        .filter_map(|reference| index.get(&reference.to));
    let data =
        used.flat_map(|object| ["data", "stringData"].map(|field| object.json[field].to_string()));
    digest(fields.chain(data).collect::<Vec<_>>())
}
