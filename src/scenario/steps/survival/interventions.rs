//! Records what the run did to start a deployment, so that no guarantee gets its tick for that.

use crate::{
    base::assumption::{Assumption, Effect, Kind},
    manifest::roles::has_words,
    plan::spec::Property,
    rules,
    scenario::{
        case::{Case, DEPLOYS},
        steps::{World, stage::assumed},
    },
    survival::{
        Severity,
        check::check,
        observation::Observation,
        result::{Symptom, SymptomKind},
        run::Run,
    },
    verdicts::finding::Finding,
};

/// Requests and fields that show how a Cluster was formed.
const LAYOUT_REQUESTS: [&str; 10] = [
    "cluster check",
    "cluster info",
    "cluster nodes",
    "cluster replicas",
    "cluster shards",
    "cluster slaves",
    "cluster slots",
    "connected_slaves",
    "info replication",
    "role",
];

pub(in crate::scenario::steps) async fn record(world: &mut World, run: &Run) {
    let observation = run.observation.borrow().clone();
    let case = &world.stage.case;
    let of_stand_ins = settings_of_later_versions(world, run);
    let has_acted = world.fault.has_acted_before(world.step);
    world
        .stage
        .assumed
        .extend(assumptions(case, &observation, has_acted).into_iter().chain(of_stand_ins));

    // An event reports them among its own findings.
    let has_failure = observation.failed_job.is_some() || !observation.early_starts.is_empty();
    if !has_failure || case.tagged_event().is_some() || case.mutant.is_some() {
        return;
    }
    let mut symptoms = check(&observation).symptoms;
    let is_failed_setup = |symptom: &Symptom| {
        symptom.kind == SymptomKind::ClusterNotFormed && observation.failed_job.is_some()
    };
    symptoms.retain(|symptom| is_error_of_system(symptom) || is_failed_setup(symptom));
    for finding in world.diagnose(&run.plan, &observation, &symptoms).await.findings {
        if finding.severity == Severity::Error {
            case.subject.starts.record_error(finding, None);
        } else if rules::is_unformed_cluster(&finding) {
            // The run may be why the set-up failed. Its records decide the verdicts, and this shows
            // the log.
            case.subject
                .starts
                .record_error(Finding { severity: Severity::Warning, ..finding }, None);
        }
    }
}

/// Whether [`record`] reports it for the whole system, so that no scenario warns of it.
pub(super) fn is_error_of_system(symptom: &Symptom) -> bool {
    symptom.severity == Severity::Error
        && matches!(symptom.kind, SymptomKind::ClusterNotFormed | SymptomKind::StartedEarly { .. })
}

/// A stand-in has started with a setting on which its image would exit.
fn settings_of_later_versions(world: &World, run: &Run) -> Vec<Assumption> {
    let view = run.view();
    let mut records = Vec::new();
    for server in run
        .deployment
        .servers
        .iter()
        .filter(|server| view.members.iter().any(|one| server.runs(one) && one.answers()))
    {
        let id = &server.role.id;
        let image = run
            .plan
            .set
            .get(&id.workload)
            .and_then(|object| object.str_at(&format!("{}/image", id.pointer)))
            .unwrap_or_default();
        if assumed::is_stand_in(&world.stage, &run.plan.applied, image) {
            records.extend(assumed::of_later_settings(image, &server.role));
        }
    }
    records
}

/// `has_acted` says that a `When` step came before this start. The scenario then tests its own way
/// to deploy.
fn assumptions(case: &Case, observation: &Observation, has_acted: bool) -> Vec<Assumption> {
    let effect = |is_about_it: bool| {
        if is_about_it || case.is_tagged(DEPLOYS) { Effect::Decides } else { Effect::Helps }
    };
    let mut records = Vec::new();

    for start in &observation.early_starts {
        let text = format!(
            "{} failed at first, and the run started it again after Redis; let its script wait \
             for Redis",
            start.workload
        );
        records.push(Assumption::new(
            Kind::Invented,
            effect(false),
            "that Redis starts first",
            text,
        ));
    }

    if observation.formed_cluster {
        let text = match &observation.failed_job {
            Some((name, _)) => format!(
                "{name} did not form the Cluster, so the run did; its log is in the evidence"
            ),
            None => "the run formed the Cluster, because nothing that ran here does; add a job \
                     that forms it"
                .to_owned(),
        };
        let is_about_it =
            !case.is_generic() && (has_acted || may_be_about_forming(case, observation));
        records.push(Assumption::new(
            Kind::Invented,
            effect(is_about_it),
            "that the Cluster is formed",
            text,
        ));
    }
    records
}

/// Without a fault, a scenario checks what the start has left. After a failed set-up, that is the
/// work of the run.
fn may_be_about_forming(case: &Case, observation: &Observation) -> bool {
    let steps = &case.scenario.steps;
    if steps.have(Property::InjectsFault) {
        return false;
    }
    let mut texts = steps.iter().flat_map(|step| [&step.value].into_iter().chain(&step.docstring));
    observation.failed_job.is_some()
        || texts.any(|text| LAYOUT_REQUESTS.iter().any(|request| has_words(text, request)))
}
