//! A Sentinel cannot write to its config file.

use crate::{
    manifest::{Edit, roles::Server},
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::wordings::Logged,
    verdicts::finding::Finding,
};
use serde_json::Value;

pub(super) const RULE: Rule = Rule {
    id: "sentinel-config-read-only",
    title: "Sentinel cannot write to its config file",
    category: Category::Sentinel,
    explanation: "A Sentinel stores its state in its config file, and exits if it cannot write to \
                  it. ConfigMaps and Secrets are mounted read-only.",
    fix: "Copy the file to a writable volume at the start, and run Sentinel from the copy.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nsentinel: {command: [redis-sentinel, \
         /conf/sentinel.conf]}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

const COPY: &str = "/tmp/sentinel.conf";

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    read_only(context.facts)
        .and(super::container_does_not_start::logged(context, Logged::ConfigNotWritable))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (server, file) = read_only(facts)?;
    let why = format!(
        "Sentinel would not start: it must write to {file}, which a ConfigMap or Secret mounts \
         read-only"
    );
    Some(
        Explanation::new(server, why)
            .at(facts.field(server, "args").or_else(|| facts.field(server, "command")))
            .fails(Facts::image_source(server)),
    )
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (server, file) = read_only(facts)?;
    let container = facts.container(server)?;
    let names_file = |word: &Value| word == file.as_str();
    container.items("command").chain(container.items("args")).find(|(_, word)| names_file(word))?;
    let mut lines = vec![
        "# Sentinel writes its state to its config file.".to_owned(),
        format!("cat {file} > {COPY}"),
    ];
    // The entry point gives up root.
    lines.extend(
        container
            .items("command")
            .next()
            .is_none()
            .then(|| format!("[ \"$(id -u)\" != 0 ] || chown 999 {COPY}")),
    );
    let script = facts.wrap(server, &lines, "", |word| {
        if names_file(word) { COPY.into() } else { word.clone() }
    })?;
    let arguments = container.items("args").filter(|(_, word)| names_file(word));
    Some(
        arguments
            .map(|(at, _)| Edit::set(container.workload.object, &at, COPY))
            .chain([script])
            .collect(),
    )
}

/// A Sentinel whose config file is a mounted one, with that file.
fn read_only<'a>(facts: &Facts<'a>) -> Option<(&'a Server, &'a String)> {
    facts.sentinels().into_iter().filter(|sentinel| !facts.is_compose(&sentinel.server)).find_map(
        |sentinel| {
            let (server, file) = (&sentinel.server, sentinel.server.config.files.first()?);
            facts
                .set
                .mounted_files(&facts.container(server)?)
                .iter()
                .any(|mounted| mounted.path == *file)
                .then_some((server, file))
        },
    )
}
