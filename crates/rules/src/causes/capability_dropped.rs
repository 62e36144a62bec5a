//! Rule: the official image starts as root, and the container drops a capability that root needs.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_base::image::{ImageFamily, ImageRef};
use redis_conformance_manifest::{
    Container, FactSource, compose::data_directory_has_image_owner, json::text,
};
use redis_conformance_observation::{events::Event, wordings::Logged};

pub(super) const RULE: CauseRule = CauseRule {
    id: "capability-dropped",
    title: "The image needs a capability that the container drops",
    explanation: "The entry point of the official images starts as root, looks through the data \
                  directory, and switches to the user 999. Without `SETUID` and `SETGID`, Valkey \
                  and Redis up to 7 exit. Redis 8 stays root, and then needs `DAC_OVERRIDE` to \
                  save.",
    fix: "Add the capabilities `CHOWN`, `DAC_OVERRIDE`, `SETGID` and `SETUID`.",
    confirm,
    check,
    doubtful_events: Event::ALL,
    bad_and_good_example: Some([
        "container: {securityContext: {capabilities: {drop: [ALL]}}}",
        "container: {securityContext: {capabilities: {drop: [ALL], add: [CHOWN, DAC_OVERRIDE, \
         SETGID, SETUID]}}}",
    ]),
    ..CauseRule::FALLBACK
};

const CAPABILITIES_FIELD: &str = "securityContext/capabilities";

/// The consequence of a missing capability.
struct CapabilityProblem {
    why: &'static str,
    exits_at_first_start: bool,
}

/// Explains a failure of Redis in a test run, if it lacks a capability and logs a permission error.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let problem = find_problem(context.facts)?;
    if context.server().id != context.facts.redis.server.id {
        return None;
    }

    let line = context.logs().flat_map(|log| &log.lines).rfind(|line| is_permission_error(line))?;
    Some(
        context
            .explain(problem.why)
            .at(context.place_of_field(CAPABILITIES_FIELD))
            .quote(line.as_str()),
    )
}

fn is_permission_error(line: &str) -> bool {
    Logged::NotPermitted.is_in(line) || line.to_lowercase().contains("operation not permitted")
}

/// Predicts the problem from the manifests alone. It counts as a failure only if the container
/// exits at its first start.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let problem = find_problem(facts)?;
    let explanation = facts.blame_field(CAPABILITIES_FIELD, problem.why);
    if !problem.exits_at_first_start {
        return Some(explanation);
    }

    let server = &facts.redis.server;
    let certainty = if facts.redis_workload()?.is_of_compose() {
        // A tag such as `7` stands for a range of versions.
        let [_oldest_version, newest_version] = server.id.image.versions();
        let is_known_to_switch_user = newest_version <= (7, 2);
        FactSource::written_if(
            is_known_to_switch_user,
            "this build of the image always switches its user",
        )
    } else {
        FactSource::inferred("the cluster assigns no user to the pod")
    };
    Some(explanation.mark_as_failure(certainty))
}

/// Returns the problem that the container's capabilities cause in an official image, if any.
fn find_problem(facts: &ManifestFacts<'_>) -> Option<CapabilityProblem> {
    facts.field_value(CAPABILITIES_FIELD)?;
    let server = &facts.redis.server;
    let image = &server.id.image;
    let container = facts.container(server)?;
    if !image.is_official() || !starts_as_root(facts) {
        return None;
    }

    let [_oldest_version, (newest_major, _minor)] = image.versions();
    let always_switches_user = entry_point_starts_server(&container, image)
        && (image.family() == Some(ImageFamily::Valkey) || newest_major < 8);
    let can_switch_user = container.has_capability("SETUID") && container.has_capability("SETGID");
    if always_switches_user && !can_switch_user {
        let why = "its entry point exits, because it cannot switch from root without the \
                   capabilities SETUID and SETGID";
        return Some(CapabilityProblem { why, exits_at_first_start: true });
    }

    // The other problems arise when the data directory belongs to the image's user. Without
    // `DAC_OVERRIDE`, root must obey the permissions of that directory.
    if container.has_capability("DAC_OVERRIDE")
        || !data_directory_has_image_owner(facts.redis_workload()?)
    {
        return None;
    }
    let (append_only, saves_snapshots) = facts.persistence()?;
    if always_switches_user {
        let has_append_only_folder = append_only && newest_major >= 7;
        if !has_append_only_folder || container.has_capability("DAC_READ_SEARCH") {
            return None;
        }
        let why = "at its second start its entry point exits, because root cannot read \
                   appendonlydir without the capability DAC_OVERRIDE";
        return Some(CapabilityProblem { why, exits_at_first_start: false });
    }

    let stays_root = !can_switch_user && image.family() == Some(ImageFamily::Redis);
    let writes_to_data = facts.redis.data.dir == "/data" && (append_only || saves_snapshots);
    if !stays_root || !writes_to_data {
        return None;
    }
    let why = "Redis stays root, and cannot write to its data directory without the capability \
               DAC_OVERRIDE";
    Some(CapabilityProblem { why, exits_at_first_start: false })
}

/// Whether the image's entry point runs, and recognises its arguments as those of the server.
fn entry_point_starts_server(container: &Container<'_>, image: &ImageRef) -> bool {
    let replaces_entry_point = container.items("command").next().is_some();
    let first_argument = text(container.json, "/args/0");
    let is_for_server = ["", "redis-server", "valkey-server"].contains(&first_argument)
        || first_argument.starts_with('-')
        || first_argument.ends_with(".conf");
    // Valkey's entry point recognises `valkey-server`, but not its alias `redis-server`.
    let is_alias = image.family() == Some(ImageFamily::Valkey) && first_argument == "redis-server";
    !replaces_entry_point && is_for_server && !is_alias
}

fn starts_as_root(facts: &ManifestFacts<'_>) -> bool {
    facts.field_value("securityContext/runAsUser").is_none_or(|user| *user == 0)
        && facts
            .field_value("securityContext/runAsNonRoot")
            .is_none_or(|non_root| *non_root == false)
}
