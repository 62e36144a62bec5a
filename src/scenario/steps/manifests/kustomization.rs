//! Steps about a kustomization's own text, and about its resources where a tree has another layout.

use crate::{
    manifest::{ManifestSet, Place},
    scenario::steps::{Failure, Step, World, phrase::rows},
};
use cucumber::{gherkin, then};

/// Compares `resources` in the `kustomization.yaml` of this folder with the table below the step.
#[then(expr = "the kustomization {string} lists")]
async fn the_kustomization_lists(world: &mut World, step: &gherkin::Step, folder: String) -> Step {
    let rows = rows(step)?;
    let expected: Vec<&str> = rows[1..].iter().map(|row| row[0].trim_start_matches("./")).collect();
    let file = format!("{folder}/kustomization.yaml");
    if !world.stage.case.subject.system.tree.join(&file).is_file() {
        return nine_by_role(world, expected.len());
    }
    let (path, text) = world.stage.tree_file(&file).await?;
    let set = ManifestSet::parse(&text, &path).map_err(|error| Failure::from(&error))?;
    let resources = set.objects.iter().flat_map(|file| file.items_at("/resources"));
    let listed: Vec<&str> =
        resources.filter_map(|(_, name)| Some(name.as_str()?.trim_start_matches("./"))).collect();
    let place = set
        .objects
        .first()
        .map_or_else(|| Place::of_file(&path), |file| file.place_of("/resources"));
    let missing: Vec<&str> =
        expected.iter().copied().filter(|name| !listed.contains(name)).collect();
    let more: Vec<&str> = listed.into_iter().filter(|name| !expected.contains(name)).collect();
    let mut failures = Vec::new();
    if !missing.is_empty() {
        let failure = Failure::violated_at(
            place.clone(),
            format!("the kustomization does not list {}", missing.join(", ")),
        )
        .titled("the kustomization does not list an expected file");
        failures.push(failure.fixed_by(format!("Add {} to `resources`.", missing.join(", "))));
    }
    // The built-in document says what must be listed, and does not forbid more. A team's table is
    // the whole list of its own file.
    if !more.is_empty() && !world.stage.case.is_built_in() {
        let failure = Failure::violated_at(
            place,
            format!("the kustomization lists {} as well", more.join(", ")),
        )
        .titled("the kustomization lists more files than expected");
        failures.push(failure.fixed_by(format!("Remove {} from `resources`.", more.join(", "))));
    }
    Failure::all(failures)
}

/// In a tree without the document's layout its nine resources are found by what they are.
fn nine_by_role(world: &mut World, expected: usize) -> Step {
    let (set, redis) = (world.stage.written()?, world.stage.redis()?);
    let namespace = redis.workload.namespace.clone();
    let of_kind = |kind: &str| {
        set.of_kind(kind)
            .filter(|object| object.namespace() == namespace || object.name() == namespace)
            .count()
    };
    // A workload with a wrong address still counts. Another guarantee is about its address.
    let beside = set
        .workloads()
        .filter(|workload| workload.lasts() && workload.object.namespace() == namespace);
    let others = beside.filter(|workload| workload.object.key() != redis.workload).count();
    let found = [
        ("the namespace", of_kind("Namespace") > 0),
        ("Redis", true),
        ("a Service of Redis", !redis.role.server.services.is_empty()),
        ("a workload beside Redis", others > 0),
        ("a second Service", of_kind("Service") > 1),
        ("a ServiceAccount", of_kind("ServiceAccount") > 0),
        ("a Role", of_kind("Role") > 0),
        ("a RoleBinding", of_kind("RoleBinding") > 0),
        ("a ConfigMap", of_kind("ConfigMap") > 0),
    ];
    if found.len() != expected {
        return Err(Failure::broken(format!(
            "the document lists {expected} resources, and {} are known by what they are",
            found.len()
        )));
    }
    let missing: Vec<&str> =
        found.iter().filter(|(_, there)| !there).map(|(name, _)| *name).collect();
    if !missing.is_empty() {
        let place = Place::of_file(&world.stage.case.subject.system.manifests);
        return Err(Failure::violated_at(
            place,
            format!("the manifests lack {}", missing.join(", ")),
        )
        .titled(&format!("the manifests lack {} of the expected parts", missing.len()))
        .titled(&format!("the manifests lack {}", missing.join(", ")))
        .fixed_by(format!("Add {}.", missing.join(", "))));
    }
    world.stage.note(
        "the tree has another layout: the document's nine resources were found by what they are",
    );
    Ok(())
}
