//! The configuration loads a module that the image's entry point loads too.

use crate::{
    manifest::json::text,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::wordings::Logged,
};

pub(super) const RULE: Rule = Rule {
    id: "module-loaded-twice",
    title: "The configuration loads a module that the image's entry point loads too",
    explanation: "The entry point of the official Redis 8 image loads the bundled modules, and \
                  Redis aborts when it loads one again. `CONFIG REWRITE` writes such lines into \
                  the config file.",
    fix: "Remove `loadmodule` for the modules of the image.",
    confirm,
    predict,
    example: Some([
        "redis.conf: loadmodule /usr/local/lib/redis/modules//rejson.so\ncontainer: {image: \
         redis:8.2}",
        "redis.conf: loadmodule /usr/local/lib/redis/modules//rejson.so\ncontainer: {image: \
         redis:8.2, command: [redis-server]}",
    ]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let crash = super::container_does_not_start::logged(context, Logged::ModuleAborts)?;
    let twice =
        predict(context.facts).pop().filter(|_| !Logged::ModuleNotOpened.is_in(&crash.why))?;
    Some(crash.at(twice.place))
}

fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let server = &facts.redis.server;
    let mut modules = server
        .config
        .settings("loadmodule")
        .iter()
        .filter_map(|setting| Some((setting.values.first()?, &setting.place)));
    let twice = modules
        .find(|(path, _)| server.id.image.loads_module(path))
        .filter(|_| starts_by_entry_point(facts));
    Vec::from_iter(twice.map(|(path, place)| {
        facts
            .warn(format!(
                "Redis would not start: it loads the module {path} twice, because the entry point \
                 of {} loads it too",
                server.id.image
            ))
            .at(place.clone())
    }))
}

/// The entry point adds the modules only if it starts the server itself, and not a shell.
fn starts_by_entry_point(facts: &Facts<'_>) -> bool {
    let server = &facts.redis.server;
    let is_direct = facts.container(server).is_some_and(|container| {
        let first = text(container.json, "/args/0");
        container.items("command").next().is_none()
            && (first.starts_with('-')
                || first.ends_with(".conf")
                || first.ends_with("redis-server"))
    });
    is_direct || facts.may_run(server, |command| command.program() == "docker-entrypoint.sh")
}
