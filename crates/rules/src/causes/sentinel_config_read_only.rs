//! Rule: a Sentinel exits because its config file is mounted read-only.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{Edit, roles::Server};
use redis_conformance_observation::wordings::Logged;
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "sentinel-config-read-only",
    title: "Sentinel cannot write to its config file",
    category: Category::Sentinel,
    explanation: "A Sentinel stores its state in its config file, and exits if it cannot write to \
                  it. ConfigMaps and Secrets are mounted read-only.",
    fix: "Copy the file to a writable volume at the start, and run Sentinel from the copy.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nsentinel: {command: [redis-sentinel, \
         /conf/sentinel.conf]}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Where the repair puts a writable copy of the config file.
const WRITABLE_COPY: &str = "/tmp/sentinel.conf";

/// Explains a Sentinel that crashed because it could not write to its config file.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    // The rule applies only if a ConfigMap or Secret provides the file.
    find_read_only_config(context.facts)?;
    super::container_does_not_start::explain_logged_crash(context, Logged::ConfigNotWritable)
}

/// Warns if a Sentinel starts directly from a mounted config file.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let (server, path) = find_read_only_config(facts)?;
    let why = format!(
        "Sentinel would not start: it must write to {path}, which a ConfigMap or Secret mounts \
         read-only"
    );
    let place =
        facts.place_of_field(server, "args").or_else(|| facts.place_of_field(server, "command"));
    Some(
        Explanation::new(server, why)
            .at(place)
            .mark_as_failure(ManifestFacts::image_source(server)),
    )
}

/// Copies the config file when the container starts, and runs Sentinel from the copy.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (server, path) = find_read_only_config(facts)?;
    let container = facts.container(server)?;
    let mut command_line = container.items("command").chain(container.items("args"));
    if !command_line.any(|(_, word)| word == path) {
        return None;
    }

    let mut script = vec![
        "# Sentinel writes its state to its config file.".to_owned(),
        format!("cat {path} > {WRITABLE_COPY}"),
    ];
    // The image's entrypoint gives up root, so its user must own the copy.
    let uses_image_entrypoint = container.items("command").next().is_none();
    if uses_image_entrypoint {
        script.push(format!("[ \"$(id -u)\" != 0 ] || chown 999 {WRITABLE_COPY}"));
    }
    let extra_arguments = "";
    let command_edit = facts.wrap_in_script(server, &script, extra_arguments, |word| {
        if word == path { WRITABLE_COPY.into() } else { word.clone() }
    })?;

    let mut edits = Vec::new();
    for (pointer, word) in container.items("args") {
        if word == path {
            edits.push(Edit::set(container.workload.object, &pointer, WRITABLE_COPY));
        }
    }
    edits.push(command_edit);
    Some(edits)
}

/// Returns the first Sentinel whose config file comes from a ConfigMap or Secret, and the file's
/// path.
fn find_read_only_config<'a>(facts: &ManifestFacts<'a>) -> Option<(&'a Server, &'a str)> {
    for sentinel in facts.sentinels() {
        let server = &sentinel.server;
        if facts.platform(server).mounts_host_files {
            continue;
        }

        let Some(path) = server.config.files.first() else { continue };
        let Some(container) = facts.container(server) else { continue };
        if facts.objects.mounted_files(&container).iter().any(|file| file.path == *path) {
            return Some((server, path.as_str()));
        }
    }
    None
}
