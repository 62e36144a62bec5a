//! Records how the test run helped a deployment to start.
//!
//! The run may restart a workload that started before Redis, or form a Redis Cluster itself. Each
//! such intervention becomes an [`Assumption`]. So no guarantee passes unnoticed because of work
//! that the manifests did not do.

use crate::{
    case::{Case, DEPLOYS_TAG},
    steps::{World, stage::assumed},
};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect};
use redis_conformance_manifest::roles::has_words;
use redis_conformance_observation::{
    check::check,
    observation::EventObservation,
    result::{Severity, Symptom, SymptomKind},
};
use redis_conformance_plan::spec::Property;
use redis_conformance_rules as rules;
use redis_conformance_survival::run::SurvivalRun;
use redis_conformance_verdicts::finding::Finding;

/// Redis commands and `INFO` fields that show how a Cluster was formed.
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

/// Records the interventions of the run's start as assumptions, and reports the errors that made
/// them necessary.
pub(in crate::steps) async fn record(world: &mut World, run: &SurvivalRun) {
    let observation = run.observation();
    let case = &world.stage.case;

    let stand_in_assumptions = settings_of_later_versions(world, run);
    let follows_when_step = world.fault_timeline.has_when_or_fault_before(world.step_index);
    let mut assumptions = start_assumptions(case, &observation, follows_when_step);
    assumptions.extend(stand_in_assumptions);
    world.stage.assumptions.extend(assumptions);

    // The scenario of an event reports the errors of the start among its own findings. A mutant is
    // a deliberately broken copy of the manifests, so its errors are not those of the system.
    let has_failure = observation.failed_job.is_some() || !observation.early_starts.is_empty();
    let should_report_here = case.tagged_event().is_none() && case.mutant.is_none();
    if has_failure && should_report_here {
        record_start_errors(world, run, &observation).await;
    }
}

/// Diagnoses a failed set-up job or a workload that started too early, and reports the findings for
/// the whole system.
async fn record_start_errors(world: &World, run: &SurvivalRun, observation: &EventObservation) {
    let mut symptoms = check(observation).symptoms;
    symptoms.retain(|symptom| {
        let is_failed_setup =
            symptom.kind == SymptomKind::ClusterNotFormed && observation.failed_job.is_some();
        is_system_wide_error(symptom) || is_failed_setup
    });

    let start_history = &world.stage.case.subject.start_history;
    for finding in world.diagnose(&run.plan, observation, &symptoms).await.findings {
        if finding.severity == Severity::Error {
            start_history.record_error(finding, None);
        } else if rules::is_unformed_cluster(&finding) {
            // The job that forms the Cluster has failed, but perhaps only because this run differs
            // from production. So it is only a warning, which shows the job's log. The assumptions
            // decide what that means for the verdicts.
            start_history.record_error(Finding { severity: Severity::Warning, ..finding }, None);
        }
    }
}

/// Whether [`record`] reports the symptom for the whole system, so that no scenario warns of it.
pub(super) fn is_system_wide_error(symptom: &Symptom) -> bool {
    symptom.severity == Severity::Error
        && matches!(symptom.kind, SymptomKind::ClusterNotFormed | SymptomKind::StartedEarly { .. })
}

/// Returns an assumption for each setting that a running stand-in accepts, but on which the real
/// image would exit. For example, a stand-in with Redis 7 accepts `appenddirname`, and the image
/// `redis:6` does not.
fn settings_of_later_versions(world: &World, run: &SurvivalRun) -> Vec<Assumption> {
    let view = run.view();
    let mut assumptions = Vec::new();

    for server in &run.deployment.servers {
        let is_running = view.members.iter().any(|member| server.runs(member) && member.answers());
        if !is_running {
            continue;
        }

        let id = &server.role.id;
        let workload = run.plan.set.get(&id.workload);
        let image_pointer = format!("{}/image", id.pointer);
        let image = workload.and_then(|object| object.str_at(&image_pointer)).unwrap_or_default();
        if assumed::is_stand_in(&world.stage, &run.plan.applied, image) {
            assumptions.extend(assumed::refused_setting_assumptions(image, &server.role));
        }
    }
    assumptions
}

/// Returns an assumption for each workload that the run restarted, and one if it formed the
/// Cluster.
///
/// `follows_when_step` says that a `When` step came before this start, such as one that runs the
/// user's install commands. The scenario then tests its own way to deploy.
fn start_assumptions(
    case: &Case,
    observation: &EventObservation,
    follows_when_step: bool,
) -> Vec<Assumption> {
    // If the scenario tests the very work that the run did, the assumption `Decides`: neither a
    // pass nor a failure counts. Otherwise it `Helps`: a pass counts, and the report names the
    // assumption.
    let tests_deploying = case.is_tagged(DEPLOYS_TAG);
    let mut assumptions = Vec::new();

    for early_start in &observation.early_starts {
        let text = format!(
            "{} failed at first, and the run started it again after Redis; let its script wait \
             for Redis",
            early_start.workload
        );
        let effect = if tests_deploying { VerdictEffect::Decides } else { VerdictEffect::Helps };
        assumptions.push(Assumption::new(
            AssumptionKind::Invented,
            effect,
            "that Redis starts first",
            text,
        ));
    }

    if observation.formed_cluster {
        let text = match &observation.failed_job {
            Some((name, _log)) => format!(
                "{name} did not form the Cluster, so the run did; its log is in the evidence"
            ),
            None => "the run formed the Cluster, because nothing that ran here does; add a job \
                     that forms it"
                .to_owned(),
        };
        // A generic scenario applies to any manifests, so it is never about how this Cluster forms.
        let tests_cluster_forming =
            !case.is_generic() && (follows_when_step || may_be_about_forming(case, observation));
        let effect = if tests_cluster_forming || tests_deploying {
            VerdictEffect::Decides
        } else {
            VerdictEffect::Helps
        };
        assumptions.push(Assumption::new(
            AssumptionKind::Invented,
            effect,
            "that the Cluster is formed",
            text,
        ));
    }
    assumptions
}

/// Whether the scenario may check how the Cluster was formed.
///
/// A scenario with a fault is about the recovery instead. One without a fault checks the state
/// after the start. That state is suspect as a whole if the set-up job failed, and otherwise only
/// if a step asks for the layout, as with `CLUSTER NODES`.
fn may_be_about_forming(case: &Case, observation: &EventObservation) -> bool {
    let steps = &case.scenario.steps;
    if steps.any_has(Property::InjectsFault) {
        return false;
    }
    if observation.failed_job.is_some() {
        return true;
    }

    steps.iter().any(|step| {
        asks_for_layout(&step.value) || step.docstring.as_deref().is_some_and(asks_for_layout)
    })
}

fn asks_for_layout(text: &str) -> bool {
    LAYOUT_REQUESTS.iter().any(|request| has_words(text, request))
}
