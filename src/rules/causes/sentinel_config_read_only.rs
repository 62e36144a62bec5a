//! A Sentinel cannot write to its config file.

use crate::{
    manifest::{Edit, roles::Server},
    rules::{Facts, Rule, explanation::Explanation},
    verdict::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "sentinel-config-read-only",
    explanation: "A Sentinel stores its state in its config file, and exits if it cannot write to it. ConfigMaps and Secrets are \
        mounted read-only.",
    fix: "Copy the file to a writable volume at the start, and run Sentinel from the copy.",
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nsentinel: {command: [redis-sentinel, /conf/sentinel.conf]}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

const COPY: &str = "/tmp/sentinel.conf";

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (server, file) = read_only(facts)?;
    let why = format!("Sentinel would not start: it must write to {file}, which a ConfigMap or Secret mounts read-only");
    Some(Explanation::new(server, why).at(facts.field(server, "args").or_else(|| facts.field(server, "command"))))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (server, file) = read_only(facts)?;
    let container = facts.container(server)?;
    let (argument, _) = container.items("command").chain(container.items("args")).find(|(_, word)| *word == file)?;
    let script = format!("cat {file} > {COPY} && exec \"$@\"");
    Some(vec![facts.wrap(server, &script)?, Edit::set(container.workload.object, &argument, COPY)])
}

/// A Sentinel whose config file is a mounted one, with that file.
fn read_only<'a>(facts: &Facts<'a>) -> Option<(&'a Server, &'a String)> {
    facts.sentinels().into_iter().filter(|sentinel| !facts.is_compose(&sentinel.server)).find_map(|sentinel| {
        let (server, file) = (&sentinel.server, sentinel.server.config.files.first()?);
        facts.set.mounted_files(&facts.container(server)?).iter().any(|mounted| mounted.path == *file).then_some((server, file))
    })
}
