//! The step that checks the `resources` of a `kustomization.yaml`. If the folder with the manifests
//! (the "tree") has no such file, the step looks for the expected kinds of objects instead.
//!
//! The step comes either from a user's own feature or from a built-in system.

use crate::{
    case::Subject,
    steps::{Failure, StepResult, World, phrase::table_rows},
};
use cucumber::{gherkin, then};
use redis_conformance_base::assumption::Assumption;
use redis_conformance_manifest::{ManifestSet, Place, inputs::files_below, is_kustomization_file};

/// Compares `resources` in the `kustomization.yaml` of this folder with the table below the step.
#[then(expr = "the kustomization {string} lists")]
async fn the_kustomization_lists(
    world: &mut World,
    step: &gherkin::Step,
    folder: String,
) -> StepResult {
    let rows = table_rows(step)?;
    let rows_below_header = &rows[1..];
    let expected: Vec<&str> =
        rows_below_header.iter().map(|row| row[0].trim_start_matches("./")).collect();
    let file = format!("{folder}/kustomization.yaml");
    if !world.stage.case.subject.system.tree.join(&file).is_file() {
        return check_resources_by_role(world, expected.len());
    }

    let (path, text) = world.stage.read_system_file(&file).await?;
    let set = ManifestSet::parse(&text, &path).map_err(|error| Failure::from(&error))?;
    let listed = listed_resources(&set);
    let place = match set.objects.first() {
        Some(kustomization) => kustomization.place_of("/resources"),
        None => Place::of_file(&path),
    };

    let missing: Vec<&str> =
        expected.iter().copied().filter(|name| !listed.contains(name)).collect();
    let extra: Vec<&str> = listed.into_iter().filter(|name| !expected.contains(name)).collect();

    let mut failures = Vec::new();
    if !missing.is_empty() {
        let failure = Failure::violated_at(
            place.clone(),
            format!("the kustomization does not list {}", missing.join(", ")),
        )
        .titled("the kustomization does not list an expected file");
        failures.push(failure.fixed_by(format!("Add {} to `resources`.", missing.join(", "))));
    }
    // The document of a built-in system says what must be listed, and does not forbid more. In a
    // user's own feature, the table is the whole list.
    if !extra.is_empty() && !world.stage.case.is_built_in() {
        let failure = Failure::violated_at(
            place,
            format!("the kustomization lists {} as well", extra.join(", ")),
        )
        .titled("the kustomization lists more files than expected");
        failures.push(failure.fixed_by(format!("Remove {} from `resources`.", extra.join(", "))));
    }
    Failure::all(failures)
}

/// Returns the entries of `resources`, without a leading `./`.
fn listed_resources(set: &ManifestSet) -> Vec<&str> {
    set.objects
        .iter()
        .flat_map(|kustomization| kustomization.items_at("/resources"))
        .filter_map(|(_, entry)| entry.as_str())
        .map(|name| name.trim_start_matches("./"))
        .collect()
}

/// Checks that the manifests have the nine resources that the document lists. It finds them by
/// their kind or role, because the tree has another layout than the document describes.
fn check_resources_by_role(world: &mut World, expected_count: usize) -> StepResult {
    let set = world.stage.written_manifests()?;
    let redis = world.stage.redis()?;
    let namespace = redis.workload.namespace.as_str();
    let count = |kind: &str| count_in_namespace(&set, kind, namespace);

    // Any other long-running workload counts, even with a wrong address for Redis. Another
    // guarantee checks that address.
    let has_other_workload = set
        .workloads()
        .filter(|workload| workload.lasts() && workload.object.namespace() == namespace)
        .any(|workload| workload.object.key() != redis.workload);
    let resources = [
        ("the namespace", count("Namespace") > 0),
        ("Redis", true),
        ("a Service of Redis", !redis.role.server.services.is_empty()),
        ("a workload beside Redis", has_other_workload),
        ("a second Service", count("Service") > 1),
        ("a ServiceAccount", count("ServiceAccount") > 0),
        ("a Role", count("Role") > 0),
        ("a RoleBinding", count("RoleBinding") > 0),
        ("a ConfigMap", count("ConfigMap") > 0),
    ];
    if resources.len() != expected_count {
        return Err(Failure::broken(format!(
            "the document lists {expected_count} resources, and {} are known by what they are",
            resources.len()
        )));
    }

    let missing: Vec<&str> =
        resources.iter().filter(|(_, is_present)| !is_present).map(|(name, _)| *name).collect();
    if !missing.is_empty() {
        let place = Place::of_file(&world.stage.case.subject.system.manifests);
        let names = missing.join(", ");
        let message = format!("the manifests lack {names}");
        // `titled` ignores a title that is too long, so the short one is set first as a fallback.
        return Err(Failure::violated_at(place, &message)
            .titled(&format!("the manifests lack {} of the expected parts", missing.len()))
            .titled(&message)
            .fixed_by(format!("Add {names}.")));
    }

    world.stage.note(
        "the tree has another layout: the document's nine resources were found by what they are",
    );
    if !has_kustomization(&world.stage.case.subject) {
        let why = "was not tried: the manifests have no kustomization";
        world.stage.assumptions.add(Assumption::left_out("apply -k".into(), why));
    }
    Ok(())
}

fn has_kustomization(subject: &Subject) -> bool {
    let root = subject.options.root();
    files_below(&subject.system.tree, root).iter().any(|file| is_kustomization_file(file))
}

/// Counts the objects of a kind that are in the namespace or, like the Namespace, have its name.
fn count_in_namespace(set: &ManifestSet, kind: &str, namespace: &str) -> usize {
    set.of_kind(kind)
        .filter(|object| object.namespace() == namespace || object.name() == namespace)
        .count()
}
