//! The official image starts as root, without a capability that root needs there.

use crate::{
    manifest::{Family, Source, compose::has_owner_of_image, json::text},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{Event, wordings::Logged},
};

pub(super) const RULE: Rule = Rule {
    id: "capability-dropped",
    title: "The image needs a capability that the container drops",
    explanation: "The entry point of the official images starts as root, looks through the data \
                  directory, and switches to the user 999. Without `SETUID` and `SETGID`, Valkey \
                  and Redis up to 7 exit. Redis 8 stays root, and then needs `DAC_OVERRIDE` to \
                  save.",
    fix: "Add the capabilities `CHOWN`, `DAC_OVERRIDE`, `SETGID` and `SETUID`.",
    confirm,
    check,
    doubts: Event::ALL,
    example: Some([
        "container: {securityContext: {capabilities: {drop: [ALL]}}}",
        "container: {securityContext: {capabilities: {drop: [ALL], add: [CHOWN, DAC_OVERRIDE, \
         SETGID, SETUID]}}}",
    ]),
    ..Rule::UNKNOWN
};

const FIELD: &str = "securityContext/capabilities";

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (why, _) =
        missing(context.facts).filter(|_| context.server().id == context.facts.redis.server.id)?;
    let is_refusal = |line: &&String| {
        Logged::NotPermitted.is_in(line) || line.to_lowercase().contains("operation not permitted")
    };
    let line = context.logs().flat_map(|log| &log.lines).rfind(is_refusal)?;
    Some(context.explain(why).at(context.field(FIELD)).quote(line.as_str()))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (why, exits) = missing(facts)?;
    let server = &facts.redis.server;
    let found = facts.warn_at(FIELD, why);
    let is_known_build = server.id.image.versions()[1] <= (7, 2);
    Some(match (exits, facts.is_compose(server)) {
        (false, _) => found,
        (true, true) => found.fails(Source::written_if(
            is_known_build,
            "this build of the image always switches its user",
        )),
        (true, false) => found.fails(Source::inferred("the cluster assigns no user to the pod")),
    })
}

/// What goes wrong, and whether the container exits at its first start.
fn missing(facts: &Facts<'_>) -> Option<(&'static str, bool)> {
    facts.value(FIELD)?;
    let server = &facts.redis.server;
    let image = &server.id.image;
    let container =
        facts.container(server).filter(|_| image.is_official() && starts_as_root(facts))?;
    let first = text(container.json, "/args/0");
    let is_for_server = ["", "redis-server", "valkey-server"].contains(&first)
        || first.starts_with('-')
        || first.ends_with(".conf");
    // Valkey's entry point knows the server only by its own name.
    let is_alias = image.family() == Some(Family::Valkey) && first == "redis-server";
    let by_entry_point = container.items("command").next().is_none() && is_for_server && !is_alias;
    let always_switches =
        by_entry_point && (image.family() == Some(Family::Valkey) || image.versions()[1].0 < 8);
    let can_switch = container.has_capability("SETUID") && container.has_capability("SETGID");
    if always_switches && !can_switch {
        return Some((
            "its entry point exits, because it cannot switch from root without the capabilities \
             SETUID and SETGID",
            true,
        ));
    }
    if container.has_capability("DAC_OVERRIDE") || !has_owner_of_image(facts.object()?) {
        return None;
    }
    let (append_only, saves) = facts.persistence()?;
    if always_switches {
        let has_private_folder = append_only
            && image.versions()[1].0 >= 7
            && !container.has_capability("DAC_READ_SEARCH");
        return has_private_folder.then_some((
            "at its second start its entry point exits, because root cannot read appendonlydir \
             without the capability DAC_OVERRIDE",
            false,
        ));
    }
    let is_refused =
        !can_switch && facts.redis.data.dir == "/data" && image.family() == Some(Family::Redis);
    (is_refused && (append_only || saves)).then_some((
        "Redis stays root, and cannot write to its data directory without the capability \
         DAC_OVERRIDE",
        false,
    ))
}

fn starts_as_root(facts: &Facts<'_>) -> bool {
    facts.value("securityContext/runAsUser").is_none_or(|user| *user == 0)
        && facts.value("securityContext/runAsNonRoot").is_none_or(|refuses| *refuses == false)
}
