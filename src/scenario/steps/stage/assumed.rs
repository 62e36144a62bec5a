//! Collects what a scenario assumed, and what its verdict depends on. `base::assumption` decides
//! what follows.

use crate::{
    base::assumption::{Assumption, Claim, Effect, Kind, Topic, hold},
    manifest::{
        Container, Index, Object, Workload,
        compose::BuiltImage,
        json::text,
        roles::{Server, Volume},
    },
    rules::push_new,
    scenario::steps::{
        Circumstance, Failure, Step, needs_applications,
        stage::{Stage, tools},
    },
    survival::run::peers,
    targets::{Applied, image::Programs},
    verdicts::Qualifier,
};

/// The records of one scenario, and the topics that its steps have touched.
#[derive(Debug, Default)]
pub(crate) struct Assumed {
    records: Vec<Assumption>,
    topics: Vec<Topic>,
}

impl Assumed {
    pub(crate) fn add(&mut self, record: Assumption) {
        push_new(&mut self.records, record);
    }

    pub(crate) fn extend(&mut self, records: impl IntoIterator<Item = Assumption>) {
        records.into_iter().for_each(|record| self.add(record));
    }

    pub(crate) fn touch(&mut self, topic: Topic) {
        push_new(&mut self.topics, topic);
    }

    /// Forgets the topics that last for one step.
    pub(crate) fn begin_step(&mut self) {
        self.topics.retain(|topic| !matches!(topic, Topic::Version | Topic::MissingFile));
    }

    pub(crate) fn last(&self, kind: Kind) -> Option<&Assumption> {
        self.records.iter().rfind(|record| record.kind == kind)
    }

    /// The run has shown that these records do not matter.
    pub(crate) fn withdraw(&mut self, kind: Kind) {
        self.records.retain(|record| record.kind != kind);
    }
}

/// Adds a record that reports also show as a remark.
pub(crate) fn announce(stage: &mut Stage, record: Assumption) {
    stage.case.subject.remark(&record.text);
    stage.assumed.add(record);
}

/// All records so far.
pub(crate) fn records(stage: &Stage) -> Vec<Assumption> {
    let mut all = Vec::new();
    if !stage.case.subject.repaired_errors().is_empty() {
        all.push(Assumption::new(
            Kind::RepairedCopy,
            Effect::Helps,
            "manifests",
            "a repaired copy of the manifests ran",
        ));
    }
    if let Some((namespace, place)) = stage.set.as_ref().and_then(|set| set.inferred_namespace()) {
        let of_host = || {
            format!(
                "the objects name no namespace, and ran in {namespace}, as the host name at \
                 {place} suggests"
            )
        };
        let text =
            stage.set.as_ref().and_then(|set| set.unstated_namespace()).unwrap_or_else(of_host);
        all.push(Assumption::new(
            Kind::Invented,
            Effect::Helps,
            format!("the namespace {namespace}"),
            text,
        ));
    }
    all.extend_from_slice(&stage.assumed.records);
    let (Ok(applied), Ok(roles)) = (stage.applied(), stage.roles()) else { return all };
    for without in applied
        .without_program
        .iter()
        .filter(|without| roles.servers().any(|server| server.id.workload == without.owner))
    {
        let text = format!("the container {} of {} did not run", without.container, without.owner);
        all.push(Assumption::new(Kind::WithoutContainer, Effect::Helps, &without.container, text));
    }
    all
}

/// What limits the tick of a scenario whose steps have passed. A failure means that there is no
/// tick.
pub(crate) fn hold_pass(stage: &Stage) -> Step<Vec<Qualifier>> {
    let mut topics = topics_of_steps(stage);
    topics.push(Topic::Start);
    match hold(Claim::Pass, &topics, &records(stage)) {
        Ok(named) => Ok(named.into_iter().map(Qualifier::of).collect()),
        Err(record) => Err(Failure::skipped(&record.text).due_to(Some(Circumstance::Assumption))),
    }
}

/// The same failure, which is no violation if a record can explain it.
pub(crate) fn hold_failure(stage: &Stage, failure: Failure, is_of_start: bool) -> Failure {
    let topics = if is_of_start { vec![Topic::Start] } else { topics_of_steps(stage) };
    match hold(Claim::Failure, &topics, &records(stage)) {
        Err(record) if failure.is_violation() => {
            failure.held_against(Some(record.clone())).due_to(Some(Circumstance::Assumption))
        }
        _ => failure,
    }
}

pub(crate) fn can_explain_failed_start(stage: &Stage) -> bool {
    hold(Claim::Failure, &[Topic::Start], &records(stage)).is_err()
}

fn topics_of_steps(stage: &Stage) -> Vec<Topic> {
    let case = &stage.case;
    let steps = &case.scenario.steps;
    let mut topics = stage.assumed.topics.clone();
    if case.injected().any(|event| event.spec().graceful) {
        topics.push(Topic::Stop);
    }
    if topics.contains(&Topic::Stop)
        && !stage.redis().is_ok_and(|redis| redis.role.server.config.is_on("appendonly", false))
    {
        topics.push(Topic::LastSave);
    }
    if case.injected().any(|event| event.traits().fills.is_some()) {
        topics.push(Topic::Capacity);
    }
    if case.runs_applications() || stage.has_own_code() || steps.iter().any(needs_applications) {
        topics.push(Topic::Applications);
    }
    topics
}

/// Whether programs of this machine run in place of the image, without the user having chosen them.
pub(crate) fn is_stand_in(stage: &Stage, applied: &Applied, image: &str) -> bool {
    applied.stand_ins.contains(image)
        && !Programs::is_configured(&stage.case.subject.config.images, image)
}

/// A record for each setting on which the image of a server would exit, and with which a stand-in
/// starts.
pub(crate) fn of_later_settings(image: &str, server: &Server) -> Vec<Assumption> {
    let config = &server.config;
    let settings = config.names().filter(|name| config.unknown(name).is_none());
    let sentinel_options = config
        .settings("sentinel")
        .iter()
        .filter_map(|line| line.values.first())
        .map(String::as_str);

    let mut records = Vec::new();
    for name in settings.chain(sentinel_options).filter(|name| server.id.image.lacks_setting(name))
    {
        let place = server.place_of_setting(name);
        let text = format!(
            "{image} is too old for `{name}` ({place}), and only its stand-in starts with it; \
             remove it, or use a later image"
        );
        records.push(Assumption::new(Kind::OtherVersion, Effect::Decides, name, text));
    }
    records
}

/// The records that follow from applying these objects.
pub(crate) fn of_applied(stage: &Stage, applied: &Applied, objects: &[Object]) -> Vec<Assumption> {
    let mut records = applied.assumed.clone();
    for container in
        objects.iter().filter_map(Workload::of).flat_map(|workload| workload.containers())
    {
        records.extend(of_image(stage, applied, &container));
    }
    for object in objects.iter().filter(|object| {
        applied.without_program.iter().all(|without| without.owner != object.key())
    }) {
        for record in object.ignored_fields_of_application() {
            if record.effect == Effect::Decides && record.topic == Topic::Any {
                records.push(
                    Assumption { effect: Effect::Hinders, ..record.clone() }
                        .about(Topic::Applications),
                );
            }
            records.push(record.in_application());
        }
    }
    let (Ok(set), Ok(roles), Ok(redis)) = (stage.set(), stage.roles(), stage.redis()) else {
        return records;
    };
    let servers = if stage.case.tagged_event().is_some() {
        peers(&roles, &redis.role).into_iter().map(|(server, _)| server).collect()
    } else {
        Vec::from_iter(roles.servers())
    };
    for container in
        objects.iter().filter_map(Workload::of).flat_map(|workload| workload.containers())
    {
        if is_stand_in(stage, applied, text(container.json, "/image")) {
            let is_of_server =
                servers.iter().any(|server| server.id.workload == container.workload.object.key());
            records.extend(tools::record(&set, &container, is_of_server));
        }
    }
    for object in objects
        .iter()
        .filter(|object| servers.iter().any(|server| server.id.workload == object.key()))
    {
        records.extend(object.ignored_fields());
    }
    if let Ok(written) = stage.written() {
        let index = Index::of(&written);
        records
            .extend(servers.iter().flat_map(|server| roles.assumed_empty_volumes(&index, server)));
    }
    let id = &redis.role.server.id;
    let Some(container) = objects
        .iter()
        .find(|object| object.key() == id.workload)
        .and_then(|object| object.at(&id.pointer))
    else {
        return records;
    };
    let image = text(container, "/image");
    let needs_volume_of_image = container["securityContext"]["readOnlyRootFilesystem"] == true
        && redis.role.data.volume == Volume::Container;
    if needs_volume_of_image
        && id.image.declares_data_volume().is_none()
        && is_stand_in(stage, applied, image)
    {
        let text = format!(
            "the root is read-only, and the run assumes that {image} declares /data as a volume; \
             mount a volume there"
        );
        records.push(Assumption::new(
            Kind::StandIn,
            Effect::Helps,
            "the volume of the image",
            text,
        ));
    }
    records
}

fn of_image(stage: &Stage, applied: &Applied, container: &Container<'_>) -> Option<Assumption> {
    let image = text(container.json, "/image");
    let service = container.workload.object;
    if is_stand_in(stage, applied, image) && service.is_built() {
        return Some(without_dockerfile(stage, service, image));
    }
    if is_stand_in(stage, applied, image) {
        return Some(Assumption::new(
            Kind::StandIn,
            Effect::None,
            image,
            format!("programs of this machine ran in place of {image}"),
        ));
    }
    let is_server = || {
        stage
            .roles()
            .is_ok_and(|roles| roles.servers().any(|server| server.id.image == container.image()))
    };
    if !applied.stand_ins.contains(image) {
        let is_built = service.is_built() || BuiltImage::of(image).is_some();
        if !is_built || applied.without_program.iter().any(|without| without.owner == service.key())
        {
            return None;
        }
        let name = BuiltImage::of(image).map_or_else(|| image.to_owned(), |built| built.name());
        let text = format!(
            "the image {name} may be older than its sources; run `docker compose build` after \
             each change"
        );
        let record = Assumption::new(
            Kind::Caveat,
            Effect::Helps,
            format!("with {name} as last built"),
            text,
        );
        return Some(if is_server() { record } else { record.about(Topic::Applications) });
    }
    let effect = if is_server() { Effect::None } else { Effect::Helps };
    let text = format!("a program of `images:` in the config file ran in place of {image}");
    Some(Assumption::new(Kind::OwnProgram, effect, image, text).about(Topic::Applications))
}

/// The record for a built Compose service whose `image` has the name of one with a stand-in.
fn without_dockerfile(stage: &Stage, service: &Object, image: &str) -> Assumption {
    let name = service.written_name();
    let phrase = format!("without the Dockerfile of {name}");
    let text = format!(
        "a stand-in for {image} ran {phrase}; run `docker compose build {name}`, and let the run \
         use Docker's images"
    );
    if stage
        .roles()
        .is_ok_and(|roles| roles.servers().any(|server| server.id.workload == service.key()))
    {
        return Assumption::new(Kind::StandIn, Effect::Decides, image, text);
    }
    Assumption::new(Kind::Caveat, Effect::Helps, phrase, text).about(Topic::Applications)
}
