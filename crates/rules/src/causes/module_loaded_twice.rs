//! Rule: the configuration loads a module that the image's entry point loads too.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{Container, json::text};
use redis_conformance_observation::wordings::Logged;

pub(super) const RULE: CauseRule = CauseRule {
    id: "module-loaded-twice",
    title: "The configuration loads a module that the image's entry point loads too",
    explanation: "The entry point of the official Redis 8 image loads the bundled modules, and \
                  Redis aborts when it loads one again. `CONFIG REWRITE` writes such lines into \
                  the config file.",
    fix: "Remove `loadmodule` for the modules of the image.",
    confirm,
    predict,
    bad_and_good_example: Some([
        "redis.conf: loadmodule /usr/local/lib/redis/modules//rejson.so\ncontainer: {image: \
         redis:8.2}",
        "redis.conf: loadmodule /usr/local/lib/redis/modules//rejson.so\ncontainer: {image: \
         redis:8.2, command: [redis-server]}",
    ]),
    ..CauseRule::FALLBACK
};

/// Explains a crash in a test run, if Redis aborted at a module that it could open.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let crash =
        super::container_does_not_start::explain_logged_crash(context, Logged::ModuleAborts)?;
    if Logged::ModuleNotOpened.is_in(&crash.why) {
        return None;
    }
    let prediction = explain_duplicate_module(context.facts)?;
    Some(crash.at(prediction.place))
}

/// Predicts that crash from the manifests alone.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    Vec::from_iter(explain_duplicate_module(facts))
}

/// Explains the first `loadmodule` line whose module the entry point loads too.
fn explain_duplicate_module(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let image = &server.id.image;
    let settings = server.config.settings("loadmodule");
    let (path, place) = settings
        .iter()
        .filter_map(|setting| Some((setting.values.first()?, &setting.place)))
        .find(|(path, _)| image.loads_module(path))?;
    if !starts_by_entry_point(facts) {
        return None;
    }

    let why = format!(
        "Redis would not start: it loads the module {path} twice, because the entry point of \
         {image} loads it too"
    );
    Some(facts.blame_redis(why).at(place.clone()))
}

/// Whether the entry point starts the server itself, and not a shell. Only then does it add the
/// modules.
fn starts_by_entry_point(facts: &ManifestFacts<'_>) -> bool {
    let server = &facts.redis.server;
    facts.container(server).is_some_and(|container| passes_server_to_entry_point(&container))
        || facts.may_run(server, |command| command.program() == "docker-entrypoint.sh")
}

/// Whether the container keeps the image's entry point, and gives it the arguments of the server.
fn passes_server_to_entry_point(container: &Container<'_>) -> bool {
    let keeps_entry_point = container.items("command").next().is_none();
    let first_argument = text(container.json, "/args/0");
    let is_for_server = first_argument.starts_with('-')
        || first_argument.ends_with(".conf")
        || first_argument.ends_with("redis-server");
    keeps_entry_point && is_for_server
}
