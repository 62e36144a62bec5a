//! Collects the assumptions of a scenario, and the topics that its verdict depends on.
//!
//! An [`Assumption`] is one way in which the run differs from production. The most common one is a
//! stand-in for an image. An assumption matters only if the verdict depends on its
//! [`VerdictTopic`]. Its [`VerdictEffect`] then says what it does:
//!
//! * `None`: the verdict is unaffected.
//! * `Helps`: a pass counts, but the report names the difference as a *qualifier*.
//! * `Hinders`: the difference can explain a failure, so a failure does not count.
//! * `Decides`: neither a pass nor a failure counts.
//!
//! `base::assumption` applies these rules.

use crate::steps::{
    Circumstance, Failure, StepResult, needs_applications,
    stage::{ScenarioStage, tools, workload::RedisUnderTest},
};
use cucumber::gherkin::Step;
use redis_conformance_base::{
    assumption::{
        Assumption, AssumptionKind, ProposedVerdict, VerdictEffect, VerdictTopic,
        check_against_assumptions,
    },
    image::{ImageRef, PROTECTED_BUS_SETTING},
};
use redis_conformance_images::Programs;
use redis_conformance_manifest::{
    Container, ManifestSet, Object, ObjectIndex, ObjectKey, RemarkKind, Workload,
    compose::{BuiltImage, ComposeService},
    json::text,
    roles::{Server, Volume},
};
use redis_conformance_plan::spec::Property;
use redis_conformance_rules::push_new;
use redis_conformance_survival::run::peers;
use redis_conformance_target::Applied;
use std::collections::BTreeSet;

/// The assumptions of one scenario, and the topics that its verdict depends on so far.
#[derive(Debug, Default)]
pub(crate) struct ScenarioAssumptions {
    assumptions: Vec<Assumption>,
    topics: Vec<VerdictTopic>,
}

impl ScenarioAssumptions {
    pub(crate) fn add(&mut self, assumption: Assumption) {
        push_new(&mut self.assumptions, assumption);
    }

    pub(crate) fn extend(&mut self, assumptions: impl IntoIterator<Item = Assumption>) {
        for assumption in assumptions {
            self.add(assumption);
        }
    }

    /// Marks a topic as one that the verdict depends on.
    pub(crate) fn mark_topic(&mut self, topic: VerdictTopic) {
        push_new(&mut self.topics, topic);
    }

    /// Forgets the topics that apply only to the step that marked them. For example, the stand-in's
    /// other version may excuse the step that checks the version, but not the next one.
    pub(crate) fn begin_step(&mut self) {
        self.topics
            .retain(|topic| !matches!(topic, VerdictTopic::Version | VerdictTopic::MissingFile));
    }

    pub(crate) fn last_of_kind(&self, kind: AssumptionKind) -> Option<&Assumption> {
        self.assumptions.iter().rfind(|assumption| assumption.kind == kind)
    }

    /// Removes the assumptions of a kind, once the run has shown that they do not matter.
    pub(crate) fn withdraw(&mut self, kind: AssumptionKind) {
        self.assumptions.retain(|assumption| assumption.kind != kind);
    }
}

/// Adds an assumption, and also puts its text among the report's notes about the whole system.
pub(crate) fn announce(stage: &mut ScenarioStage, assumption: Assumption) {
    stage.case.subject.remark(RemarkKind::Deviation.remark(&assumption.text));
    stage.assumptions.add(assumption);
}

/// Returns all assumptions that the scenario has made so far.
pub(crate) fn all_assumptions(stage: &ScenarioStage) -> Vec<Assumption> {
    let mut assumptions = Vec::new();
    // If the manifests have errors that the run could repair, scenarios use a repaired copy.
    if !stage.case.subject.repaired_errors().is_empty() {
        let text = "a repaired copy of the manifests ran";
        assumptions.push(Assumption::new(
            AssumptionKind::RepairedCopy,
            VerdictEffect::Helps,
            "manifests",
            text,
        ));
    }
    if let Some(manifests) = &stage.set {
        assumptions.extend(inferred_namespace_assumption(manifests));
    }
    assumptions.extend_from_slice(&stage.assumptions.assumptions);

    let Ok(applied) = stage.applied() else { return assumptions };
    for left_out in &applied.without_program {
        if runs_server(stage, &left_out.owner) {
            let container = &left_out.container;
            let text = format!("the container {container} of {} did not run", left_out.owner);
            assumptions.push(Assumption::new(
                AssumptionKind::WithoutContainer,
                VerdictEffect::Helps,
                container,
                text,
            ));
        }
    }
    assumptions
}

/// Returns an assumption if the namespace of the objects had to be guessed.
fn inferred_namespace_assumption(manifests: &ManifestSet) -> Option<Assumption> {
    let (namespace, place) = manifests.inferred_namespace()?;
    let text = manifests.unstated_namespace_message().unwrap_or_else(|| {
        format!(
            "the objects name no namespace, and ran in {namespace}, as the host name at {place} \
             suggests"
        )
    });
    Some(Assumption::new(
        AssumptionKind::Invented,
        VerdictEffect::Helps,
        format!("the namespace {namespace}"),
        text,
    ))
}

/// Whether the workload runs a Redis or a Sentinel.
fn runs_server(stage: &ScenarioStage, workload: &ObjectKey) -> bool {
    stage.roles().is_ok_and(|roles| roles.servers().any(|server| server.id.workload == *workload))
}

/// Returns the qualifiers that limit the pass of a scenario whose steps have all passed. Fails if
/// an assumption voids the pass.
pub(crate) fn check_pass_against_assumptions(stage: &ScenarioStage) -> StepResult<Vec<Assumption>> {
    let mut topics = topics_of_steps(stage);
    topics.push(VerdictTopic::Start);
    match check_against_assumptions(ProposedVerdict::Pass, &topics, &all_assumptions(stage)) {
        Ok(relevant) => Ok(relevant.into_iter().cloned().collect()),
        Err(assumption) => {
            Err(Failure::skipped(&assumption.text).due_to(Some(Circumstance::Assumption)))
        }
    }
}

/// Turns a violation into a skipped check if an assumption can explain it. Any other failure is
/// returned unchanged. If the failure is that Redis did not start, the topics of the steps do not
/// count.
pub(crate) fn check_failure_against_assumptions(
    stage: &ScenarioStage,
    failure: Failure,
    is_failed_start: bool,
) -> Failure {
    let topics = if is_failed_start { vec![VerdictTopic::Start] } else { topics_of_steps(stage) };
    match check_against_assumptions(ProposedVerdict::Failure, &topics, &all_assumptions(stage)) {
        Err(assumption) if failure.is_violation() => failure
            .skipped_if_explained_by(Some(assumption.clone()))
            .due_to(Some(Circumstance::Assumption)),
        _ => failure,
    }
}

/// Whether an assumption may be the reason that Redis does not start.
pub(crate) fn can_explain_failed_start(stage: &ScenarioStage) -> bool {
    check_against_assumptions(
        ProposedVerdict::Failure,
        &[VerdictTopic::Start],
        &all_assumptions(stage),
    )
    .is_err()
}

/// Whether Redis may have failed to start because the run kept a pod from another server.
pub(crate) async fn is_start_blocked(stage: &ScenarioStage) -> StepResult<bool> {
    Ok(network_explanation(stage, &[VerdictTopic::Start]).await?.is_some())
}

/// Returns the record by which the closed network explains a failure. What an application cannot
/// reach explains no loss of the writes that our clients have made.
pub(crate) async fn explain_by_network(
    stage: &ScenarioStage,
    failure: &Failure,
) -> StepResult<Option<Assumption>> {
    let topics = if failure.has_loss() { Vec::new() } else { topics_of_steps(stage) };
    network_explanation(stage, &topics).await
}

async fn network_explanation(
    stage: &ScenarioStage,
    topics: &[VerdictTopic],
) -> StepResult<Option<Assumption>> {
    let records = network_assumptions(stage, ProposedVerdict::Failure).await?;
    Ok(check_against_assumptions(ProposedVerdict::Failure, topics, &records).err().cloned())
}

/// Returns the differences that come from keeping the run from other servers.
pub(crate) async fn network_assumptions(
    stage: &ScenarioStage,
    verdict: ProposedVerdict,
) -> StepResult<Vec<Assumption>> {
    match &stage.unrecorded_target {
        Some(target) => Ok(target.network_assumptions(verdict).await?),
        None => Ok(Vec::new()),
    }
}

/// Returns the topics that the steps have marked, and those that follow from their faults.
fn topics_of_steps(stage: &ScenarioStage) -> Vec<VerdictTopic> {
    let case = &stage.case;
    let mut topics = stage.assumptions.topics.clone();

    if case.injected_events().any(|event| event.spec().graceful) {
        topics.push(VerdictTopic::Stop);
    }
    // Without an append-only file, the data survives a stop only if Redis saves as it ends.
    if topics.contains(&VerdictTopic::Stop) && !has_append_only_file(stage) {
        topics.push(VerdictTopic::LastSave);
    }
    // Such an event fills the memory, the volume or the data set of Redis.
    if case.injected_events().any(|event| event.traits().fills.is_some()) {
        topics.push(VerdictTopic::Capacity);
    }

    let steps = &case.scenario.steps;
    if case.runs_applications() || stage.has_own_code() || steps.iter().any(needs_applications) {
        topics.push(VerdictTopic::Applications);
    }
    topics
}

fn has_append_only_file(stage: &ScenarioStage) -> bool {
    let is_on_by_default = false;
    stage.redis().is_ok_and(|redis| redis.role.server.config.is_on("appendonly", is_on_by_default))
}

/// Whether programs of this machine run in place of the image, without the user having chosen them.
pub(crate) fn is_stand_in(stage: &ScenarioStage, applied: &Applied, image: &str) -> bool {
    applied.stand_ins.contains(image)
        && !Programs::is_configured(&stage.case.subject.config.images, image)
}

/// Records that the user's own commands have met the servers or their files. No verdict counts then
/// if a stand-in has a later major version than its image, because options, answers and the names
/// of files differ between major versions.
pub(crate) fn record_own_commands(stage: &mut ScenarioStage) {
    let Some(image) = server_image_with_newer_stand_in(stage) else { return };
    let text = format!(
        "the stand-in for {image} has a later major version, so it cannot test your own commands; \
         run with access to the registry, or name a program under `images:` in the config file"
    );
    let assumption =
        Assumption::new(AssumptionKind::OtherVersion, VerdictEffect::Decides, image, text);
    stage.assumptions.add(assumption);
}

fn server_image_with_newer_stand_in(stage: &ScenarioStage) -> Option<String> {
    let applied = stage.applied.as_ref()?;
    let roles = stage.roles().ok()?;
    let is_of_server =
        |image: &&String| roles.servers().any(|server| server.id.image == ImageRef::parse(image));
    applied.newer_stand_ins.iter().find(is_of_server).cloned()
}

/// Returns an assumption for each setting on which the server's image would exit, while its
/// stand-in starts.
pub(crate) fn refused_setting_assumptions(image: &str, server: &Server) -> Vec<Assumption> {
    let config = &server.config;
    let known_settings = config.names().filter(|name| config.unknown(name).is_none());
    // In a line such as `sentinel resolve-hostnames yes`, the option is the first value.
    let sentinel_options = config
        .settings("sentinel")
        .iter()
        .filter_map(|line| line.values.first())
        .map(String::as_str);

    let mut assumptions = Vec::new();
    for name in known_settings.chain(sentinel_options) {
        if !server.id.image.lacks_setting(name) {
            continue;
        }
        let place = server.place_of_setting(name);
        let text = format!(
            "{image} is too old for `{name}` ({place}), and only its stand-in starts with it; \
             remove it, or use a later image"
        );
        assumptions.push(Assumption::new(
            AssumptionKind::OtherVersion,
            VerdictEffect::Decides,
            name,
            text,
        ));
    }

    if server.has_refused_cluster_bus() {
        let place = server.place_of_setting("cluster-enabled");
        let text = format!(
            "{image} refuses a Cluster without `tls-cluster yes` ({place}), and only its stand-in \
             starts; set that, or `{PROTECTED_BUS_SETTING} no`"
        );
        let kind = AssumptionKind::OtherVersion;
        assumptions.push(Assumption::new(kind, VerdictEffect::Decides, "cluster-enabled", text));
    }
    assumptions
}

/// Returns the assumptions that follow from applying these objects. `applied` is the target's
/// report on them.
pub(crate) fn assumptions_for_applied(
    stage: &ScenarioStage,
    applied: &Applied,
    objects: &[Object],
) -> Vec<Assumption> {
    let mut assumptions = applied.assumed.clone();
    for container in all_containers(objects) {
        assumptions.extend(image_assumption(stage, applied, &container));
    }
    assumptions.extend(ignored_application_fields(applied, objects));
    if leaves_applications_idle(stage) {
        for assumption in &mut assumptions {
            let is_about_application = assumption.topic == VerdictTopic::Applications;
            if is_about_application && assumption.effect == VerdictEffect::Helps {
                assumption.effect = VerdictEffect::None;
            }
        }
    }

    // The remaining assumptions need a Redis under test.
    let Ok(manifests) = stage.set() else { return assumptions };
    let Ok(roles) = stage.roles() else { return assumptions };
    let Ok(redis) = stage.redis() else { return assumptions };
    // A generic scenario, whose tags name an event such as a deleted pod, tests one Redis. Only
    // that Redis and its replicas and Sentinels count as servers there.
    let servers: Vec<&Server> = if stage.case.tagged_event().is_some() {
        peers(&roles, &redis.role).into_iter().map(|(server, _is_sentinel)| server).collect()
    } else {
        roles.servers().collect()
    };
    let is_server =
        |object: &Object| servers.iter().any(|server| server.id.workload == object.key());

    for container in all_containers(objects) {
        if is_stand_in(stage, applied, text(container.json, "/image")) {
            assumptions.extend(tools::stand_in_assumption(
                &manifests,
                &container,
                is_server(container.workload.object),
            ));
        }
    }
    for object in objects {
        if is_server(object) {
            assumptions.extend(object.compose().map_or_default(ComposeService::ignored_fields));
        }
    }
    // The written manifests are the user's own, without the objects that the run has generated.
    if let Ok(written_manifests) = stage.written_manifests() {
        let index = ObjectIndex::new(&written_manifests);
        for server in &servers {
            assumptions.extend(roles.assumed_empty_volumes(&index, server));
        }
    }
    assumptions.extend(image_volume_assumption(stage, applied, objects, &redis));
    assumptions
}

/// Whether the steps at most start and stop applications. None gets a request or any work then, and
/// a tick that named one would read as if it had been tested.
fn leaves_applications_idle(stage: &ScenarioStage) -> bool {
    let steps = &stage.case.scenario.steps;
    steps_declare_all_work(stage)
        && steps.iter().any(only_starts_or_stops)
        && !steps.iter().any(may_give_work)
}

/// Removes the qualifiers that name the program of an application which got no request, if requests
/// to Services are all the work that the steps give.
pub(crate) fn remove_idle_programs(
    stage: &ScenarioStage,
    requested_workloads: &BTreeSet<ObjectKey>,
    qualifiers: &mut Vec<Assumption>,
) {
    let Ok(manifests) = stage.set() else { return };
    let mut work = stage.case.scenario.steps.iter().filter(|step| may_give_work(step));
    let has_only_requests = work.all(|step| Property::Names(3, "Service").applies_to(step));
    if requested_workloads.is_empty() || !has_only_requests || !steps_declare_all_work(stage) {
        return;
    }

    let requested_images: BTreeSet<&str> = all_containers(&manifests.objects)
        .filter(|container| requested_workloads.contains(&container.workload.object.key()))
        .map(|container| text(container.json, "/image"))
        .collect();
    qualifiers.retain(|qualifier| {
        qualifier.kind != AssumptionKind::OwnProgram
            || requested_images.contains(qualifier.subject.as_str())
    });
}

/// The steps of a built-in system find their applications, and declare no work.
fn steps_declare_all_work(stage: &ScenarioStage) -> bool {
    !stage.case.is_built_in() && !stage.case.runs_applications() && !stage.has_own_code()
}

fn only_starts_or_stops(step: &Step) -> bool {
    Property::Names(1, "workload").applies_to(step)
}

fn may_give_work(step: &Step) -> bool {
    use Property::{ChecksListener, MayWrite, RunsDocString, RunsRunbook, SendsRequest};
    let is_active = [SendsRequest, MayWrite, ChecksListener, RunsRunbook, RunsDocString]
        .iter()
        .any(|property| property.applies_to(step));
    is_active || (needs_applications(step) && !only_starts_or_stops(step))
}

fn all_containers(objects: &[Object]) -> impl Iterator<Item = Container<'_>> {
    objects.iter().filter_map(Workload::of).flat_map(|workload| workload.containers())
}

/// Returns the assumptions for the Compose fields that the run ignores in the applications it
/// started.
fn ignored_application_fields(applied: &Applied, objects: &[Object]) -> Vec<Assumption> {
    let mut assumptions = Vec::new();
    for object in objects {
        if applied.without_program.iter().any(|left_out| left_out.owner == object.key()) {
            continue;
        }
        for assumption in
            object.compose().map_or_default(ComposeService::ignored_fields_of_application)
        {
            // On a Redis, such a field would void every verdict. On an application, it only gets a
            // second assumption, which can explain a failure that involves applications.
            let would_void_every_verdict = assumption.effect == VerdictEffect::Decides
                && assumption.topic == VerdictTopic::Any;
            if would_void_every_verdict {
                let hindering = Assumption { effect: VerdictEffect::Hinders, ..assumption.clone() };
                assumptions.push(hindering.about(VerdictTopic::Applications));
            }
            // `in_application` weakens the assumption, so that it voids no verdict about Redis.
            assumptions.push(assumption.in_application());
        }
    }
    assumptions
}

/// Returns an assumption if Redis can write its data only to a volume that its image declares, and
/// the run cannot tell whether the real image declares one.
fn image_volume_assumption(
    stage: &ScenarioStage,
    applied: &Applied,
    objects: &[Object],
    redis: &RedisUnderTest,
) -> Option<Assumption> {
    let container_id = &redis.role.server.id;
    let workload = objects.iter().find(|object| object.key() == container_id.workload)?;
    let container = workload.at(&container_id.pointer)?;
    let image = text(container, "/image");

    let has_read_only_root = container["securityContext"]["readOnlyRootFilesystem"] == true;
    let needs_image_volume = has_read_only_root && redis.role.data.volume == Volume::Container;
    let is_assumed = needs_image_volume
        && container_id.image.declares_data_volume().is_none()
        && is_stand_in(stage, applied, image);
    if !is_assumed {
        return None;
    }

    let text = format!(
        "the root is read-only, and the run assumes that {image} declares /data as a volume; mount \
         a volume there"
    );
    Some(Assumption::new(
        AssumptionKind::StandIn,
        VerdictEffect::Helps,
        "the volume of the image",
        text,
    ))
}

/// Returns an assumption if something else ran in place of the container's image, or if the image
/// is built locally and may be stale.
fn image_assumption(
    stage: &ScenarioStage,
    applied: &Applied,
    container: &Container<'_>,
) -> Option<Assumption> {
    let image = text(container.json, "/image");
    let service = container.workload.object;

    if is_stand_in(stage, applied, image) {
        if service.compose().is_some_and(ComposeService::is_built) {
            return Some(skipped_dockerfile_assumption(stage, service, image));
        }
        let text = format!("programs of this machine ran in place of {image}");
        return Some(Assumption::new(AssumptionKind::StandIn, VerdictEffect::None, image, text));
    }

    // `stand_ins` lists every replaced image, also those for which the user has chosen a program.
    // Only the latter get here.
    if applied.stand_ins.contains(image) {
        let effect = if has_server_image(stage, container) {
            VerdictEffect::None
        } else {
            VerdictEffect::Helps
        };
        let text = format!("a program of `images:` in the config file ran in place of {image}");
        let assumption = Assumption::new(AssumptionKind::OwnProgram, effect, image, text);
        return Some(assumption.about(VerdictTopic::Applications));
    }

    let is_built = service.compose().is_some_and(ComposeService::is_built)
        || BuiltImage::from_reference(image).is_some();
    if !is_built {
        return None;
    }
    let is_left_out =
        applied.without_program.iter().any(|left_out| left_out.owner == service.key());
    if is_left_out {
        return None;
    }
    let assumption = stale_image_assumption(image);
    if has_server_image(stage, container) {
        Some(assumption)
    } else {
        Some(assumption.about(VerdictTopic::Applications))
    }
}

/// Whether a Redis or a Sentinel uses the same image as this container.
fn has_server_image(stage: &ScenarioStage, container: &Container<'_>) -> bool {
    let Ok(roles) = stage.roles() else { return false };
    roles.servers().any(|server| server.id.image == container.image())
}

/// Returns the assumption for a locally built image, which may be older than its sources.
fn stale_image_assumption(image: &str) -> Assumption {
    let name = match BuiltImage::from_reference(image) {
        Some(built) => built.docker_name(),
        None => image.to_owned(),
    };
    let text = format!(
        "the image {name} may be older than its sources; run `docker compose build` after each \
         change"
    );
    Assumption::new(
        AssumptionKind::Caveat,
        VerdictEffect::Helps,
        format!("with {name} as last built"),
        text,
    )
}

/// Returns the assumption for a Compose service that has a `build` and also an `image` with a
/// stand-in, such as `image: redis:7`. The stand-in ran, and the Dockerfile was not used.
fn skipped_dockerfile_assumption(
    stage: &ScenarioStage,
    service: &Object,
    image: &str,
) -> Assumption {
    let name = service.written_name();
    let qualifier = format!("without the Dockerfile of {name}");
    let text = format!(
        "a stand-in for {image} ran {qualifier}; run `docker compose build {name}`, and let the \
         run use Docker's images"
    );
    if runs_server(stage, &service.key()) {
        return Assumption::new(AssumptionKind::StandIn, VerdictEffect::Decides, image, text);
    }
    Assumption::new(AssumptionKind::Caveat, VerdictEffect::Helps, qualifier, text)
        .about(VerdictTopic::Applications)
}
