//! Finds the scenarios that `gate` could run neither before nor after a change, although the change
//! edits them or what they check. Such an edit is unguarded.
//!
//! A scenario counts only if it could run with a tool, with other wording, or without a fault that
//! blocks it. A scenario that the target cannot run at all does not block the change.

use super::{
    digest::digest,
    rules::ScenarioKey,
    set::ComparedSet,
    state::{DeploymentState, without_tag},
    unread::starts_applications,
};
use redis_conformance_base::{
    capability::Capability, glob::Glob, products::mentions_redis, redact::REDACTED,
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectIndex, Roles, Workload, WorkloadReference,
    applications::ApplicationAnalysis, service_selects,
};
use redis_conformance_monitoring::{Dashboard, has_rules};
use redis_conformance_plan::spec::Property;
use redis_conformance_scenario::{
    case::Case,
    steps::phrase::{files_read_by, named_by},
};
use redis_conformance_verdicts::{Outcome, ScenarioResult, Shortfall, survival::Event};
use std::{collections::BTreeMap, path::Path};

/// A part of the manifests that a scenario checks.
enum CheckedPart {
    /// Alert rules, monitors and dashboards.
    Monitoring,
    NetworkPolicies,
    /// The images of the applications that the scenario needs, and the programs under `images:`.
    ApplicationCode,
    /// The configuration of the workloads with this image.
    Image(String),
    /// The configuration of the workload with this name, or of those behind the Service.
    Workload(String),
    /// One field of the object with this name, or the whole object if there is no JSON pointer.
    Object {
        name: String,
        pointer: Option<String>,
    },
    File(String),
    RedisConfiguration,
    /// All objects that Redis needs.
    Deployment,
}

/// Returns those results of the run `after` the change whose scenario did not get to check
/// something that the change edits. `set` is one system in both versions.
pub(super) fn find_results<'r>(
    set: &ComparedSet,
    after: &'r [ScenarioResult],
) -> Vec<&'r ScenarioResult> {
    let [Some(old), Some(new)] = &set.states else { return Vec::new() };
    let cases: BTreeMap<ScenarioKey, Case> =
        new.cases().into_iter().map(|case| (ScenarioKey::of_case(&case), case)).collect();

    let mut unguarded = Vec::new();
    for result in after {
        let Some(case) = cases.get(&ScenarioKey::of_result(result)) else { continue };
        let is_edited_itself = can_be_made_to_run(case, result)
            && set.rules.as_ref().is_some_and(|rules| rules.is_of_new_or_edited(result));
        let is_edited =
            |part: &CheckedPart| part.fingerprints(old, case) != part.fingerprints(new, case);
        if is_edited_itself || left_unchecked(case, result).iter().any(is_edited) {
            unguarded.push(result);
        }
    }
    unguarded
}

/// Whether the scenario has no verdict, for a reason that the team can remove.
fn can_be_made_to_run(case: &Case, result: &ScenarioResult) -> bool {
    match &result.outcome {
        Outcome::Unsupported { .. } => {
            result.shortfall() == Some(Shortfall::Suppliable) && !tests_upgrade(case)
        }
        Outcome::Skipped { .. } | Outcome::Broken { .. } => true,
        Outcome::Passed | Outcome::Failed { .. } => false,
    }
}

/// Returns the parts that the scenario should have checked, if it could not run. `case` is the
/// scenario with its system.
fn left_unchecked(case: &Case, result: &ScenarioResult) -> Vec<CheckedPart> {
    // Such a scenario is skipped because the manifests do not have what it is about.
    let manifests_lack_topic = result.cause.as_ref().is_some_and(|cause| cause.absent);
    let mut parts = match &result.outcome {
        Outcome::Unsupported { capability: Capability::Program(image), .. } => {
            // The target has no program for this image. Edits of Redis itself are still tested,
            // by the built-in disruptions that `gate` also runs. So of what the steps check, only
            // files, objects and the code of the applications count.
            let mut parts = checked_by_steps(case, result);
            parts.retain(|part| {
                matches!(
                    part,
                    CheckedPart::File(_)
                        | CheckedPart::Object { .. }
                        | CheckedPart::ApplicationCode
                )
            });
            parts.push(CheckedPart::Image(image.clone()));
            parts
        }
        Outcome::Unsupported { capability: Capability::NetworkPolicies, .. } => {
            vec![CheckedPart::NetworkPolicies]
        }
        // Only `verify --from` gives a scenario old manifests. The gate tests the upgrade itself.
        Outcome::Unsupported { .. } if tests_upgrade(case) => return Vec::new(),
        Outcome::Unsupported { .. } if result.shortfall() == Some(Shortfall::Suppliable) => {
            checked_by_steps(case, result)
        }
        Outcome::Broken { .. } => checked_by_steps(case, result),
        Outcome::Failed { .. } if result.is_blocked() => checked_by_steps(case, result),
        // Rewording could make a skipped scenario run, but users cannot reword a built-in one.
        Outcome::Skipped { .. } if !manifests_lack_topic && !case.is_built_in() => {
            checked_by_steps(case, result)
        }
        _ => return Vec::new(),
    };

    if case.scenario.steps.any_has(Property::ReadsMonitoring) {
        parts.push(CheckedPart::Monitoring);
    }
    parts
}

fn tests_upgrade(case: &Case) -> bool {
    case.scenario.steps.arguments(Property::InjectsEvent).any(|name| name == Event::Upgrade.name())
}

/// Infers from the steps of a scenario which parts it checks.
fn checked_by_steps(case: &Case, result: &ScenarioResult) -> Vec<CheckedPart> {
    let steps = &case.scenario.steps;
    let mut parts = Vec::new();
    for step in steps {
        parts.extend(files_read_by(step).into_iter().map(CheckedPart::File));
        // A quoted argument such as "/spec/replicas" is a JSON pointer into the named object.
        let pointer = step
            .value
            .split(['"', '\''])
            .find(|argument| argument.starts_with('/'))
            .map(str::to_owned);
        for (kind, name) in named_by(step) {
            match kind {
                "object" => parts.push(CheckedPart::Object { name, pointer: pointer.clone() }),
                // Files were added above, and a variant is compared together with each part. A
                // rule is a check of this tool, and no part of the manifests.
                "file" | "variant" | "rule" => {}
                _ => parts.push(CheckedPart::Workload(name)),
            }
        }
    }
    if steps.any_has(Property::RunsRunbook) {
        parts.push(CheckedPart::File("README.md".into()));
    }

    // A scenario that names nothing is taken to be about Redis, but only if it began. One with an
    // undefined step never begins, and may be about anything. Then only the names in its steps
    // count.
    let has_begun = !result.steps.is_empty();
    let names_nothing = parts.is_empty() && !steps.any_has(Property::ReadsMonitoring);
    let is_about_redis = steps.any_has(Property::SendsRedisCommand) || names_nothing;
    if steps.any_has(Property::InjectsFault) || steps.any_has(Property::InjectsEvent) {
        parts.push(CheckedPart::Deployment);
    } else if has_begun && is_about_redis {
        parts.push(if case.reads_only_files() {
            CheckedPart::Deployment
        } else {
            CheckedPart::RedisConfiguration
        });
    }

    // An application may need other clients of Redis that no step names, such as its worker.
    if starts_applications(case) {
        parts.push(CheckedPart::ApplicationCode);
    }
    parts
}

impl CheckedPart {
    /// Returns fingerprints (digests or whole texts) that are equal in both versions unless the
    /// change edits this part. The edit may be in the manifests, or in a variant of them that the
    /// scenario names, such as an overlay.
    fn fingerprints(&self, state: &DeploymentState, case: &Case) -> Vec<String> {
        let mut fingerprints = match self {
            Self::File(name) => {
                // `../ops/redis.conf` is matched as `ops/redis.conf`, in any folder.
                let path_suffix = name.rsplit("./").next().unwrap_or(name);
                digests_of_files(state, Path::new(path_suffix))
            }
            Self::Monitoring => digests_of_files(state, Dashboard::file_name()),
            Self::ApplicationCode => state.program_files.values().cloned().collect(),
            _ => Vec::new(),
        };

        for (kind, name) in case.scenario.steps.iter().flat_map(named_by) {
            if kind == "variant"
                && let Some(variant) = state.variants.get(&name)
            {
                fingerprints.extend(self.fingerprints_of_objects(variant, case));
            }
        }
        fingerprints.extend(self.fingerprints_of_objects(&state.rendered.manifests, case));
        fingerprints.sort();
        fingerprints
    }

    fn fingerprints_of_objects(&self, set: &ManifestSet, case: &Case) -> Vec<String> {
        let index = ObjectIndex::new(set);
        match self {
            Self::File(_) => Vec::new(),
            Self::Monitoring => monitoring_contents(set),
            Self::ApplicationCode => application_images(set, case),
            Self::NetworkPolicies => {
                set.of_kind("NetworkPolicy").map(|policy| policy.json["spec"].to_string()).collect()
            }
            Self::Image(image) => {
                configuration_digests(&index, |workload| runs_image(workload, image))
            }
            Self::Workload(name) => {
                configuration_digests(&index, |workload| answers_to(workload, name, set))
            }
            Self::Object { name, pointer } => {
                let pointer = pointer.as_deref().unwrap_or_default();
                let named = set.objects.iter().filter(|object| object.is_called(name));
                named.map(|object| object.at(pointer).unwrap_or(&object.json).to_string()).collect()
            }
            Self::RedisConfiguration => {
                let roles = Roles::of(set);
                configuration_digests(&index, |workload| runs_server(workload, &roles))
            }
            Self::Deployment => index.relevant(&Roles::of(set)).map(Object::hash).collect(),
        }
    }
}

/// Returns the digests of the files that scenarios can read and whose paths end with `name`.
fn digests_of_files(state: &DeploymentState, name: &Path) -> Vec<String> {
    let matching = state.readable_files.iter().filter(|(file, _)| file.ends_with(name));
    matching.map(|(_, hash)| hash.clone()).collect()
}

/// Returns a digest of the configuration of each selected workload.
fn configuration_digests(
    index: &ObjectIndex<'_>,
    is_selected: impl Fn(&Workload<'_>) -> bool,
) -> Vec<String> {
    let selected = index.manifests.workloads().filter(is_selected);
    selected.map(|workload| configuration_digest(&workload, index)).collect()
}

/// Whether the workload has this name, or is behind a Service that has it.
fn answers_to(workload: &Workload<'_>, name: &str, set: &ManifestSet) -> bool {
    let mut services = set.of_kind("Service").filter(|service| service.is_called(name));
    workload.object.is_called(name) || services.any(|service| service_selects(service, workload))
}

fn runs_server(workload: &Workload<'_>, roles: &Roles) -> bool {
    roles.servers().any(|server| server.id.workload == workload.object.key())
}

/// Returns the images of the applications that a step or the key `start` names. Without that key,
/// the clients of Redis count too.
fn application_images(set: &ManifestSet, case: &Case) -> Vec<String> {
    let roles = Roles::of(set);
    let clients = ApplicationAnalysis::from_set(set).client_objects(set);
    let named: Vec<(&str, String)> = case.scenario.steps.iter().flat_map(named_by).collect();

    let mut images = Vec::new();
    for workload in set.workloads().filter(|workload| !runs_server(workload, &roles)) {
        let object = workload.object;
        let is_needed = match case.allowed_to_start() {
            Some(names) => names.iter().any(|name| object.is_called(name)),
            None => clients.contains(&object.key()),
        };
        let is_named = named.iter().any(|(_, name)| answers_to(&workload, name, set));
        if is_named || is_needed {
            images
                .extend(workload.containers().map(|container| container.json["image"].to_string()));
        }
    }
    images
}

/// Returns the contents of all alert rules, monitors and dashboards.
fn monitoring_contents(set: &ManifestSet) -> Vec<String> {
    let objects = set
        .objects
        .iter()
        .filter(|object| object.group() == "monitoring.coreos.com" || has_rules(object));
    let contents = objects.map(|object| format!("{}{}", object.json["spec"], object.json["data"]));
    let dashboards =
        Dashboard::all(set).into_iter().map(|dashboard| digest((dashboard.uid, dashboard.panels)));
    contents.chain(dashboards).collect()
}

/// Whether the workload has the image with any tag, so that it is found in both versions. A
/// redacted part of the image may be any text.
fn runs_image(workload: &Workload<'_>, image: &str) -> bool {
    let name = without_tag(image);
    let pattern = Glob::stars(&name.replace(REDACTED, "*"));
    let mut images = workload.containers().filter_map(|container| container.json["image"].as_str());
    // A Redis has a program, so a name that is hidden entirely is that of an application.
    images
        .any(|own| pattern.matches(without_tag(own)) && !(name == REDACTED && mentions_redis(own)))
}

/// Returns a digest of the images, commands and variables of a workload, and of the ConfigMaps and
/// Secrets that it uses.
fn configuration_digest(workload: &Workload<'_>, index: &ObjectIndex<'_>) -> String {
    let fields = workload.containers().flat_map(|container| {
        ["image", "command", "args", "env"].map(|field| container.json[field].to_string())
    });
    let used = WorkloadReference::for_workload(index, workload)
        .into_iter()
        .filter_map(|reference| index.get(&reference.to));
    let data = used.flat_map(|object| {
        ["data", "binaryData", "stringData"].map(|field| object.json[field].to_string())
    });
    digest(fields.chain(data).collect::<Vec<_>>())
}
