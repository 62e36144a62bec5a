//! Picks out what any file says about a Redis server, so that a change to it is not passed over. It
//! renders nothing.

use super::untested::is_of_an_operator;
use crate::{
    base::{
        products::{mentions_redis, mentions_redis_with},
        redact::names::{CREDENTIALS, holds},
        root::{Root, Under as _},
    },
    manifest::{
        ManifestSet, Object, Roles, Workload, is_built_in,
        object::{
            files,
            json::{every_text, map},
            yaml,
        },
    },
};
use serde_json::Value;
use std::{collections::BTreeSet, path::Path, sync::Arc};

/// Hidden folders and files that deploy nothing.
const OF_TOOLS: [&str; 6] =
    [".git", ".github", ".gitlab", ".gitlab-ci.yml", ".circleci", ".redis-conformance"];
/// Kinds that install a chart or other manifests.
const RELEASES: [&str; 5] =
    ["HelmRelease", "HelmChart", "Application", "ApplicationSet", "Kustomization"];
/// Keys by which an application only finds its Redis.
const OF_CLIENTS: [&str; 12] = [
    "host", "hostname", "port", "url", "uri", "address", "db", "database", "user", "username",
    "password", "tls",
];
/// Settings by which a config file of Redis is recognised.
const SETTINGS: [&str; 8] = [
    "appendonly",
    "appendfsync",
    "dbfilename",
    "maxmemory",
    "maxmemory-policy",
    "replicaof",
    "requirepass",
    "sentinel",
];
/// Extensions of files from which other tools make manifests.
const TEMPLATES: [&str; 9] =
    ["tf", "tfvars", "jsonnet", "libsonnet", "cue", "j2", "tpl", "tmpl", "gotmpl"];

/// Whether a text may hold a declaration. It is quicker than parsing.
pub(in crate::manifest) fn may_declare(text: &str) -> bool {
    // Without a version, these are the prefixes of annotations.
    [
        "helm.toolkit.fluxcd.io/v",
        "kustomize.toolkit.fluxcd.io/v",
        "argoproj.io/v",
        "helm.cattle.io/v",
    ]
    .iter()
    .any(|group| text.contains(group))
}

/// Whether any value will do for a variable or option, as long as all its readers get the same.
pub(in crate::manifest) fn is_password(name: &str) -> bool {
    holds(name, CREDENTIALS)
}

pub(in crate::manifest) fn is_of_tools(name: &str) -> bool {
    OF_TOOLS.contains(&name)
}

pub(in crate::manifest) fn is_compose(text: &str) -> bool {
    text.contains("services:")
        && text.lines().any(|line| line.trim_start_matches('\u{feff}').starts_with("services:"))
        && ["image:", "build:", "extends:", "command:"].iter().any(|key| text.contains(key))
}

pub(in crate::manifest) fn is_redis_service(name: &str, service: &Value) -> bool {
    mentions_redis(name)
        || mentions_redis(&service["image"].to_string())
        || service["command"].to_string().contains("-server")
        || service["ports"].to_string().contains("6379")
}

fn has_settings(text: &str) -> bool {
    text.lines()
        .filter_map(|line| line.trim().split_once(' '))
        .any(|(name, _)| SETTINGS.contains(&name))
}

/// Whether a text that cannot be parsed looks like a manifest of a Redis. One that only names its
/// address does not.
pub(in crate::manifest) fn is_about_redis(path: &Path, text: &str) -> bool {
    let is_manifest = ["kind", "apiVersion"]
        .iter()
        .any(|key| text.contains(&format!("{key}:")) || text.contains(&format!("\"{key}\"")));
    let names_one = |line: &str| {
        let line = line.trim_start_matches([' ', '\t', '\u{a0}', '-', '"']);
        let is_key = ["image", "name", "app", "kind", "metadata", "{", "spec"]
            .iter()
            .any(|key| line.starts_with(key));
        is_key && mentions_redis(line) && !line.contains("REDIS_")
            || mentions_redis_with(line, "-server") && !line.starts_with('#')
    };
    let is_named = mentions_redis(&path.file_name().unwrap_or_default().to_string_lossy());
    let has_api = text.contains("apiVersion") || text.contains("metadata");
    is_manifest && has_api && (is_named || has_settings(text) || text.lines().any(names_one))
}

/// What a file says about Redis.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Concern {
    pub(crate) parts: BTreeSet<String>,
}

impl Concern {
    /// Reads the file at `name` below `top`.
    pub(crate) fn of(top: &Path, name: &Path) -> Self {
        let is_ignored = name.iter().any(|part| is_of_tools(&part.to_string_lossy()));
        files::read_text(&top.join(name), Root::CURRENT)
            .ok()
            .filter(|_| !is_ignored)
            .map(|text| Self::of_text(name, &text))
            .unwrap_or_default()
    }

    fn of_text(name: &Path, text: &str) -> Self {
        let (is_named, mut concern) = (mentions_redis(&name.to_string_lossy()), Self::default());
        let file = name.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        let extension = file.rsplit_once('.').map_or("", |(_, extension)| extension);
        let lines = || {
            text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
        };
        let has_image = || {
            lines().any(|line| {
                mentions_redis(line)
                    && ["image", "FROM ", "repository", "chart"]
                        .iter()
                        .any(|key| line.contains(key))
            })
        };
        let documents =
            files::is_manifest_name(name).then(|| yaml::read(text, &Arc::default()).ok()).flatten();
        let Some((documents, _)) = documents else {
            let is_template = files::is_manifest_name(name)
                || TEMPLATES.contains(&extension)
                || file.contains("dockerfile");
            if is_template && (has_image() || is_named && text.contains("kind:"))
                || extension == "conf" && has_settings(text)
            {
                concern.parts.insert(lines().collect::<Vec<_>>().join("\n"));
            }
            return concern;
        };
        for document in documents {
            let (kind, json) = (document.kind(), &document.json);
            if is_compose(text) {
                let services = map(json, "/services")
                    .iter()
                    .filter(|(name, service)| is_redis_service(name, service));
                concern.parts.extend(services.map(|(name, service)| {
                    let volumes = map(json, "/volumes")
                        .iter()
                        .filter(|(volume, _)| service["volumes"].to_string().contains(*volume));
                    format!("{} {name}: {service} {:?}", json["name"], volumes.collect::<Vec<_>>())
                }));
            } else if kind.is_empty() || document.at("/metadata").is_none() {
                let is_values = file.contains("values")
                    || ["helmfile", "chart.", "kustomization"]
                        .iter()
                        .any(|word| file.starts_with(word));
                let is_of_redis = is_named && file.contains("values")
                    || mentions_redis(&json["image"].to_string());
                concern.parts.extend(if is_values && is_of_redis {
                    vec![json.to_string()]
                } else if is_values {
                    below_redis(json)
                } else {
                    Vec::new()
                });
            } else if is_built_in(document.api_version()) {
                concern.parts.extend(is_of_redis(&document).then(|| json.to_string()));
            } else {
                let parts = if is_of_an_operator(&document) {
                    vec![json["spec"].to_string()]
                } else if RELEASES.contains(&kind) {
                    release(&document)
                } else {
                    Vec::new()
                };
                concern.parts.extend(parts.iter().map(|part| format!("{} {part}", document.key())));
            }
        }
        concern
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }
}

/// Whether a file, or one below a folder, says something about a Redis server.
pub(crate) fn has_redis_below(path: &Path, root: &Root) -> bool {
    let files = files::walk(&Path::new(".").join(path), root)
        .map_or_else(|_| vec![path.to_owned()], |tree| tree.files);
    let (top, is_archive) = (
        files::normal(path).with_file_name(""),
        path.extension().is_some_and(|extension| extension == "tgz"),
    );
    let folder = Path::new(".").join(&top).under(root);
    is_archive
        || files.iter().any(|file| {
            !Concern::of(&folder, files::normal(file).strip_prefix(&top).unwrap_or(file)).is_empty()
        })
}

fn is_of_redis(object: &Object) -> bool {
    let mut texts = Vec::new();
    every_text(&object.json["data"], &mut texts);
    match object.kind() {
        "ConfigMap" => texts.into_iter().any(has_settings),
        "PersistentVolumeClaim" | "PodDisruptionBudget" | "NetworkPolicy" => {
            mentions_redis(object.name())
        }
        "Service" => mentions_redis(&object.json["spec"]["selector"].to_string()),
        _ => Workload::of(object).is_some_and(|workload| {
            // A patch has no image.
            let is_patch = mentions_redis(object.name())
                && workload.containers().all(|container| container.json["image"].is_null());
            is_patch
                || Roles::of(&ManifestSet { objects: vec![object.clone()], remarks: Vec::new() })
                    .servers()
                    .next()
                    .is_some()
        }),
    }
}

/// All of a release of Redis, or else the values of a Redis within it. A release of a folder is
/// tested as that folder.
fn release(object: &Object) -> Vec<String> {
    let spec = &object.json["spec"];
    let is_folder = spec["path"].is_string() && spec["patches"].is_null()
        || spec["source"]["path"].is_string() && spec["source"]["helm"].is_null();
    let is_redis = mentions_redis(object.name())
        || mentions_redis(&format!("{}{}", spec["chart"], spec["source"]["chart"]));
    if is_redis && !is_folder { vec![spec.to_string()] } else { below_redis(spec) }
}

/// The values below keys such as `redis:`, and the entries that name a Redis chart.
pub(in crate::manifest) fn below_redis(value: &Value) -> Vec<String> {
    match value {
        Value::Object(fields)
            if ["chart", "name"].iter().any(|key| {
                fields.get(*key).and_then(Value::as_str).is_some_and(is_chart_or_value)
            }) =>
        {
            vec![value.to_string()]
        }
        Value::Object(fields) => {
            let of_field = |(key, value): (&String, &Value)| match value {
                Value::Object(below)
                    if mentions_redis(key) && !key.to_lowercase().starts_with("external") =>
                {
                    below
                        .iter()
                        .filter(|(key, _)| !OF_CLIENTS.contains(&key.as_str()))
                        .map(|(name, value)| format!("{key}.{name}: {value}"))
                        .collect()
                }
                Value::String(text) if key == "values" => {
                    yaml::embedded(text).as_ref().map(below_redis).unwrap_or_default()
                }
                value => below_redis(value),
            };
            fields.iter().flat_map(of_field).collect()
        }
        Value::Array(items) => items.iter().flat_map(below_redis).collect(),
        _ => Vec::new(),
    }
}

/// `bitnami/redis` or `redis.persistence.enabled`, but not a variable such as `REDIS_URL`.
fn is_chart_or_value(name: &str) -> bool {
    mentions_redis(name) && !name.contains(|letter: char| letter.is_uppercase() || letter == '_')
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, sample::select};

    const RELEASE: &str = "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, metadata: \
                           {name: a}, spec: {chart: {spec: {chart: CHART}}, values: VALUES}}";

    #[rstest::rstest]
    #[case::a_release_of_redis("r.yaml", &RELEASE.replace("CHART", "redis").replace("VALUES", "{persistence: X}"), true)]
    #[case::a_redis_within_a_release("r.yaml", &RELEASE.replace("CHART", "shop").replace("VALUES", "{redis: {enabled: X}}"), true)]
    #[case::the_rest_of_that_release("r.yaml", &RELEASE.replace("CHART", "shop").replace("VALUES", "{tag: X, redis: {enabled: 1}}"), false)]
    #[case::the_address_of_a_client("r.yaml", &RELEASE.replace("CHART", "shop").replace("VALUES", "{redis: {host: X}}"), false)]
    #[case::a_variable("values.yaml", "env: [{name: REDIS_URL, value: X}]", false)]
    #[case::an_operator(
        "r.yaml",
        "{apiVersion: a.io/v1, kind: RedisFailover, metadata: {name: a}, spec: {replicas: X}}",
        true
    )]
    #[case::an_alert(
        "r.yaml",
        "{apiVersion: a.io/v1, kind: PrometheusRule, metadata: {name: redis}, spec: {for: X}}",
        false
    )]
    #[case::values("redis/values-prod.yaml", "persistence: X", true)]
    #[case::a_config_file("r.conf", "appendonly yes\nsave X 1\n", true)]
    #[case::its_comment("r.conf", "appendonly yes\n# X\n", false)]
    #[case::a_template("r.yaml", "image: redis:{{ .tag }\nargs: [X", true)]
    #[case::an_image("Dockerfile", "FROM redis:7\nCMD X\n", true)]
    #[case::an_application("cache.py", "import redis\nimage = X\n", false)]
    #[case::its_settings("application.yml", "spring: {redis: {timeout: X}}", false)]
    #[case::symfony("services.yaml", "services:\n  Redis: {class: X}\n", false)]
    #[case::another_service(
        "compose.yaml",
        "services:\n  db: {image: redis}\n  web: {image: X}\n",
        false
    )]
    fn a_change_may_concern_redis(#[case] name: &str, #[case] text: &str, #[case] concerns: bool) {
        let of = |value| Concern::of_text(Path::new(name), &text.replace('X', value));
        assert_eq!(of("1") != of("2"), concerns, "{:?}", of("1"));
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn a_comment_changes_no_concern(
            name in select(&["r.yaml", "redis/values.yaml", "r.conf", "Dockerfile"][..]),
            lines in prop::collection::vec(select(&["kind: Pod", "metadata: {name: redis}", "image: redis", "redis:", "  a: [", "appendonly no"][..]), 0..6),
        ) {
            let text = lines.join("\n") + "\n";
            prop_assert_eq!(Concern::of_text(Path::new(name), &text), Concern::of_text(Path::new(name), &format!("# note\n{text}")));
        }
    }
}
