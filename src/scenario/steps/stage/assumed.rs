//! Collects the assumptions of a scenario, and the topics that its verdict depends on.
//!
//! An assumption, or "record", is one way in which the run differs from production, such as a
//! stand-in for an image. `base::assumption` decides whether it qualifies or voids the verdict.

use crate::{
    base::assumption::{
        Assumption, AssumptionKind, ProposedVerdict, VerdictEffect, VerdictTopic,
        check_against_assumptions,
    },
    manifest::{
        Container, ManifestSet, Object, ObjectIndex, ObjectKey, Workload,
        compose::BuiltImage,
        json::text,
        roles::{Server, Volume},
    },
    rules::push_new,
    scenario::steps::{
        Circumstance, Failure, StepResult, needs_applications,
        stage::{ScenarioStage, tools, workload::RedisUnderTest},
    },
    survival::run::peers,
    targets::{Applied, image::Programs},
    verdicts::Qualifier,
};

/// The records of one scenario, and the topics that its steps have touched.
#[derive(Debug, Default)]
pub(crate) struct ScenarioAssumptions {
    records: Vec<Assumption>,
    topics: Vec<VerdictTopic>,
}

impl ScenarioAssumptions {
    pub(crate) fn add(&mut self, record: Assumption) {
        push_new(&mut self.records, record);
    }

    pub(crate) fn extend(&mut self, records: impl IntoIterator<Item = Assumption>) {
        for record in records {
            self.add(record);
        }
    }

    /// Marks a topic as one that the verdict depends on.
    pub(crate) fn touch(&mut self, topic: VerdictTopic) {
        push_new(&mut self.topics, topic);
    }

    /// Forgets the topics that last for one step.
    pub(crate) fn begin_step(&mut self) {
        self.topics
            .retain(|topic| !matches!(topic, VerdictTopic::Version | VerdictTopic::MissingFile));
    }

    pub(crate) fn last(&self, kind: AssumptionKind) -> Option<&Assumption> {
        self.records.iter().rfind(|record| record.kind == kind)
    }

    /// Removes the records of a kind, once the run has shown that they do not matter.
    pub(crate) fn withdraw(&mut self, kind: AssumptionKind) {
        self.records.retain(|record| record.kind != kind);
    }
}

/// Adds a record that reports also show as a remark.
pub(crate) fn announce(stage: &mut ScenarioStage, record: Assumption) {
    stage.case.subject.remark(&record.text);
    stage.assumed.add(record);
}

/// Returns all assumptions that the scenario has made so far.
pub(crate) fn records(stage: &ScenarioStage) -> Vec<Assumption> {
    let mut records = Vec::new();
    if !stage.case.subject.repaired_errors().is_empty() {
        let text = "a repaired copy of the manifests ran";
        records.push(Assumption::new(
            AssumptionKind::RepairedCopy,
            VerdictEffect::Helps,
            "manifests",
            text,
        ));
    }
    if let Some(set) = &stage.set {
        records.extend(inferred_namespace_record(set));
    }
    records.extend_from_slice(&stage.assumed.records);

    let Ok(applied) = stage.applied() else { return records };
    for left_out in &applied.without_program {
        if runs_server(stage, &left_out.owner) {
            let container = &left_out.container;
            let text = format!("the container {container} of {} did not run", left_out.owner);
            records.push(Assumption::new(
                AssumptionKind::WithoutContainer,
                VerdictEffect::Helps,
                container,
                text,
            ));
        }
    }
    records
}

/// Returns a record if the namespace of the objects had to be guessed.
fn inferred_namespace_record(set: &ManifestSet) -> Option<Assumption> {
    let (namespace, place) = set.inferred_namespace()?;
    let text = set.unstated_namespace_message().unwrap_or_else(|| {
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
pub(crate) fn check_pass_against_assumptions(stage: &ScenarioStage) -> StepResult<Vec<Qualifier>> {
    let mut topics = topics_of_steps(stage);
    topics.push(VerdictTopic::Start);
    match check_against_assumptions(ProposedVerdict::Pass, &topics, &records(stage)) {
        Ok(relevant) => Ok(relevant.into_iter().map(Qualifier::from_assumption).collect()),
        Err(record) => Err(Failure::skipped(&record.text).due_to(Some(Circumstance::Assumption))),
    }
}

/// Returns the failure, downgraded from a violation if an assumption can explain it.
pub(crate) fn check_failure_against_assumptions(
    stage: &ScenarioStage,
    failure: Failure,
    is_failed_start: bool,
) -> Failure {
    let topics = if is_failed_start { vec![VerdictTopic::Start] } else { topics_of_steps(stage) };
    match check_against_assumptions(ProposedVerdict::Failure, &topics, &records(stage)) {
        Err(record) if failure.is_violation() => {
            failure.held_against(Some(record.clone())).due_to(Some(Circumstance::Assumption))
        }
        _ => failure,
    }
}

/// Whether an assumption may be the reason that Redis does not start.
pub(crate) fn can_explain_failed_start(stage: &ScenarioStage) -> bool {
    check_against_assumptions(ProposedVerdict::Failure, &[VerdictTopic::Start], &records(stage))
        .is_err()
}

/// Returns the topics that the steps have marked, and those that follow from their faults.
fn topics_of_steps(stage: &ScenarioStage) -> Vec<VerdictTopic> {
    let case = &stage.case;
    let mut topics = stage.assumed.topics.clone();

    if case.injected_events().any(|event| event.spec().graceful) {
        topics.push(VerdictTopic::Stop);
    }
    if topics.contains(&VerdictTopic::Stop) && !has_append_only_file(stage) {
        topics.push(VerdictTopic::LastSave);
    }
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
    stage.redis().is_ok_and(|redis| redis.role.server.config.is_on("appendonly", false))
}

/// Whether programs of this machine run in place of the image, without the user having chosen them.
pub(crate) fn is_stand_in(stage: &ScenarioStage, applied: &Applied, image: &str) -> bool {
    applied.stand_ins.contains(image)
        && !Programs::is_configured(&stage.case.subject.config.images, image)
}

/// Returns a record for each setting that is too new for the server's image. The image would exit
/// on such a setting, while its stand-in starts.
pub(crate) fn too_new_setting_records(image: &str, server: &Server) -> Vec<Assumption> {
    let config = &server.config;
    let settings = config.names().filter(|name| config.unknown(name).is_none());
    let sentinel_options = config
        .settings("sentinel")
        .iter()
        .filter_map(|line| line.values.first())
        .map(String::as_str);

    let mut records = Vec::new();
    for name in settings.chain(sentinel_options) {
        if !server.id.image.lacks_setting(name) {
            continue;
        }
        let place = server.place_of_setting(name);
        let text = format!(
            "{image} is too old for `{name}` ({place}), and only its stand-in starts with it; \
             remove it, or use a later image"
        );
        records.push(Assumption::new(
            AssumptionKind::OtherVersion,
            VerdictEffect::Decides,
            name,
            text,
        ));
    }
    records
}

/// Returns the records that follow from applying these objects.
pub(crate) fn records_for_applied(
    stage: &ScenarioStage,
    applied: &Applied,
    objects: &[Object],
) -> Vec<Assumption> {
    let mut records = applied.assumed.clone();
    for container in all_containers(objects) {
        records.extend(image_record(stage, applied, &container));
    }
    records.extend(ignored_application_fields(applied, objects));

    // The remaining records need a Redis under test.
    let Ok(set) = stage.set() else { return records };
    let Ok(roles) = stage.roles() else { return records };
    let Ok(redis) = stage.redis() else { return records };
    let servers: Vec<&Server> = if stage.case.tagged_event().is_some() {
        peers(&roles, &redis.role).into_iter().map(|(server, _)| server).collect()
    } else {
        roles.servers().collect()
    };
    let is_server =
        |object: &Object| servers.iter().any(|server| server.id.workload == object.key());

    for container in all_containers(objects) {
        if is_stand_in(stage, applied, text(container.json, "/image")) {
            records.extend(tools::record(&set, &container, is_server(container.workload.object)));
        }
    }
    for object in objects {
        if is_server(object) {
            records.extend(object.ignored_fields());
        }
    }
    if let Ok(written) = stage.written() {
        let index = ObjectIndex::new(&written);
        for server in &servers {
            records.extend(roles.assumed_empty_volumes(&index, server));
        }
    }
    records.extend(image_volume_record(stage, applied, objects, &redis));
    records
}

fn all_containers(objects: &[Object]) -> impl Iterator<Item = Container<'_>> {
    objects.iter().filter_map(Workload::of).flat_map(|workload| workload.containers())
}

/// Returns the records for the Compose fields that the run ignores in the applications it started.
fn ignored_application_fields(applied: &Applied, objects: &[Object]) -> Vec<Assumption> {
    let mut records = Vec::new();
    for object in objects {
        if applied.without_program.iter().any(|left_out| left_out.owner == object.key()) {
            continue;
        }
        for record in object.ignored_fields_of_application() {
            if record.effect == VerdictEffect::Decides && record.topic == VerdictTopic::Any {
                let hindering = Assumption { effect: VerdictEffect::Hinders, ..record.clone() };
                records.push(hindering.about(VerdictTopic::Applications));
            }
            records.push(record.in_application());
        }
    }
    records
}

/// Returns a record if Redis can write its data only to a volume that its image declares, and the
/// run cannot tell whether the real image declares one.
fn image_volume_record(
    stage: &ScenarioStage,
    applied: &Applied,
    objects: &[Object],
    redis: &RedisUnderTest,
) -> Option<Assumption> {
    let id = &redis.role.server.id;
    let workload = objects.iter().find(|object| object.key() == id.workload)?;
    let container = workload.at(&id.pointer)?;
    let image = text(container, "/image");

    let has_read_only_root = container["securityContext"]["readOnlyRootFilesystem"] == true;
    let needs_image_volume = has_read_only_root && redis.role.data.volume == Volume::Container;
    let is_assumed = needs_image_volume
        && id.image.declares_data_volume().is_none()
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

/// Returns a record if something else ran in place of the container's image, or if the image is
/// built locally and may be stale.
fn image_record(
    stage: &ScenarioStage,
    applied: &Applied,
    container: &Container<'_>,
) -> Option<Assumption> {
    let image = text(container.json, "/image");
    let service = container.workload.object;

    if is_stand_in(stage, applied, image) {
        if service.is_built() {
            return Some(skipped_dockerfile_record(stage, service, image));
        }
        let text = format!("programs of this machine ran in place of {image}");
        return Some(Assumption::new(AssumptionKind::StandIn, VerdictEffect::None, image, text));
    }

    if applied.stand_ins.contains(image) {
        let effect = if has_server_image(stage, container) {
            VerdictEffect::None
        } else {
            VerdictEffect::Helps
        };
        let text = format!("a program of `images:` in the config file ran in place of {image}");
        let record = Assumption::new(AssumptionKind::OwnProgram, effect, image, text);
        return Some(record.about(VerdictTopic::Applications));
    }

    let is_built = service.is_built() || BuiltImage::from_reference(image).is_some();
    if !is_built || applied.without_program.iter().any(|left_out| left_out.owner == service.key()) {
        return None;
    }
    let record = stale_image_record(image);
    if has_server_image(stage, container) {
        Some(record)
    } else {
        Some(record.about(VerdictTopic::Applications))
    }
}

/// Whether a Redis or a Sentinel uses the same image as this container.
fn has_server_image(stage: &ScenarioStage, container: &Container<'_>) -> bool {
    let Ok(roles) = stage.roles() else { return false };
    roles.servers().any(|server| server.id.image == container.image())
}

/// Returns the record for a locally built image, which may be older than its sources.
fn stale_image_record(image: &str) -> Assumption {
    let name = match BuiltImage::from_reference(image) {
        Some(built) => built.name(),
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

/// Returns the record for a Compose service with a `build`, whose `image` is named like an image
/// that has a stand-in. The stand-in ran, and the Dockerfile was not used.
fn skipped_dockerfile_record(stage: &ScenarioStage, service: &Object, image: &str) -> Assumption {
    let name = service.written_name();
    let phrase = format!("without the Dockerfile of {name}");
    let text = format!(
        "a stand-in for {image} ran {phrase}; run `docker compose build {name}`, and let the run \
         use Docker's images"
    );
    if runs_server(stage, &service.key()) {
        return Assumption::new(AssumptionKind::StandIn, VerdictEffect::Decides, image, text);
    }
    Assumption::new(AssumptionKind::Caveat, VerdictEffect::Helps, phrase, text)
        .about(VerdictTopic::Applications)
}
