//! Extracts the parts of any file that configure a Redis server, without rendering anything.
//!
//! By comparing these parts before and after a change, the `gate` command sees whether the change
//! affects Redis, even in a file that cannot be tested. This module also has the quick checks by
//! which other modules recognise files about Redis.

use super::untested::is_operator_resource;
use crate::{
    ManifestSet, Object, Roles, Workload, is_built_in,
    object::{
        files,
        json::{every_text, map},
        yaml,
    },
};
use redis_conformance_base::{
    products::{mentions_redis, mentions_redis_with_suffix},
    redact::names::{CREDENTIALS, names_secret_of_kind},
    root::{BaseFolder, OWN_FOLDER, Under as _},
};
use serde_json::{Map, Value};
use std::{collections::BTreeSet, path::Path, sync::Arc};

/// Hidden folders and files that belong to development tools and deploy nothing.
const TOOL_FILES: [&str; 6] =
    [".git", ".github", ".gitlab", ".gitlab-ci.yml", ".circleci", OWN_FOLDER];

/// The kinds of a *release*: a custom resource by which Flux, Argo CD or k3s installs a chart or
/// other manifests.
const RELEASE_KINDS: [&str; 5] =
    ["HelmRelease", "HelmChart", "Application", "ApplicationSet", "Kustomization"];

/// The API groups of those kinds. Each ends in `/v`, so that it matches an `apiVersion` such as
/// `argoproj.io/v1alpha1`, but not an annotation such as `argocd.argoproj.io/sync-wave`.
const RELEASE_API_GROUPS: [&str; 4] = [
    "helm.toolkit.fluxcd.io/v",
    "kustomize.toolkit.fluxcd.io/v",
    "argoproj.io/v",
    "helm.cattle.io/v",
];

/// The keys that only say how an application connects to its Redis.
const CONNECTION_KEYS: [&str; 12] = [
    "host", "hostname", "port", "url", "uri", "address", "db", "database", "user", "username",
    "password", "tls",
];

/// The settings by which a Redis config file is recognised.
const REDIS_SETTINGS: [&str; 8] = [
    "appendonly",
    "appendfsync",
    "dbfilename",
    "maxmemory",
    "maxmemory-policy",
    "replicaof",
    "requirepass",
    "sentinel",
];

/// The extensions of files from which other tools generate manifests.
const TEMPLATE_EXTENSIONS: [&str; 9] =
    ["tf", "tfvars", "jsonnet", "libsonnet", "cue", "j2", "tpl", "tmpl", "gotmpl"];

/// Whether a text may declare a Flux, Argo CD or k3s release. This is quicker than parsing it.
pub(crate) fn may_declare_release(text: &str) -> bool {
    RELEASE_API_GROUPS.iter().any(|group| text.contains(group))
}

/// Whether a variable or option is a credential. A test may use any value for a credential, as long
/// as all its readers get the same value.
pub(crate) fn is_password(name: &str) -> bool {
    names_secret_of_kind(name, CREDENTIALS)
}

/// Whether a file or folder belongs to a development tool, such as `.git`.
pub(crate) fn is_tool_file(name: &str) -> bool {
    TOOL_FILES.contains(&name)
}

/// Whether a text looks like a Compose file.
pub(crate) fn is_compose(text: &str) -> bool {
    text.contains("services:")
        && text.lines().any(|line| line.starts_with("services:"))
        && ["image:", "build:", "extends:", "command:"].iter().any(|key| text.contains(key))
}

/// Whether a Compose service looks like a Redis server, by its name, image, command or ports.
pub(crate) fn is_redis_service(name: &str, service: &Value) -> bool {
    mentions_redis(name)
        || mentions_redis(&service["image"].to_string())
        || service["command"].to_string().contains("-server")
        || service["ports"].to_string().contains("6379")
}

fn has_redis_settings(text: &str) -> bool {
    text.lines()
        .filter_map(|line| line.trim().split_once(' '))
        .any(|(name, _)| REDIS_SETTINGS.contains(&name))
}

/// Whether a text that cannot be parsed looks like the manifest of a Redis. A manifest that only
/// has the address of a Redis does not count.
pub(crate) fn is_about_redis(path: &Path, text: &str) -> bool {
    let has_type = has_key(text, "kind") || has_key(text, "apiVersion");
    let has_api_fields = text.contains("apiVersion") || text.contains("metadata");
    if !has_type || !has_api_fields {
        return false;
    }

    let file_name = path.file_name().unwrap_or_default().to_string_lossy();
    mentions_redis(&file_name) || has_redis_settings(text) || text.lines().any(names_redis_server)
}

/// Whether the text has this key, in YAML's or JSON's notation.
fn has_key(text: &str, key: &str) -> bool {
    text.contains(&format!("{key}:")) || text.contains(&format!("\"{key}\""))
}

/// Whether a line of a manifest has Redis as an image, name or label, or starts a server.
fn names_redis_server(line: &str) -> bool {
    let line = line.trim_start_matches([' ', '\t', '\u{a0}', '-', '"']);
    // `{` covers a manifest in flow style, or a line of a template.
    let is_identifying_field = ["image", "name", "app", "kind", "metadata", "{", "spec"]
        .iter()
        .any(|key| line.starts_with(key));
    // `name: REDIS_HOST` is the variable of a client, and does not name a server.
    let is_variable = line.contains("REDIS_");
    if is_identifying_field && mentions_redis(line) && !is_variable {
        return true;
    }

    mentions_redis_with_suffix(line, "-server") && !line.starts_with('#')
}

/// The parts of a file that configure a Redis server. They are only meant to be compared.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RedisContent {
    pub parts: BTreeSet<String>,
}

impl RedisContent {
    /// Reads the file at `path` below the folder `top`. The result is empty if the file cannot be
    /// read or belongs to a development tool.
    pub fn read(top: &Path, path: &Path) -> Self {
        if path.iter().any(|part| is_tool_file(&part.to_string_lossy())) {
            return Self::default();
        }

        let file = top.join(path);
        if let Ok(text) = files::read_searchable(&file, BaseFolder::CURRENT) {
            return Self::from_text(path, &text);
        }
        // The file may only be too large to be parsed.
        match files::read_excerpt(&file, BaseFolder::CURRENT) {
            Ok(excerpt) if is_about_redis(path, &excerpt) => Self { parts: [excerpt].into() },
            _ => Self::default(),
        }
    }

    fn from_text(path: &Path, text: &str) -> Self {
        let mut parts = BTreeSet::new();
        if files::is_manifest_name(path)
            && let Ok((documents, _)) = yaml::read(text, &Arc::default())
        {
            for document in &documents {
                parts.extend(document_parts(document, path, text));
            }
        } else if is_unparsed_redis_file(path, text) {
            let lines: Vec<&str> = significant_lines(text).collect();
            parts.insert(lines.join("\n"));
        }
        Self { parts }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }
}

/// Whether a file, or any file below a folder, configures a Redis server. A chart archive is
/// assumed to do so.
pub fn has_redis_below(path: &Path, root: &BaseFolder) -> bool {
    let candidates = match files::walk(&Path::new(".").join(path), root) {
        Ok(tree) => tree.files,
        // The path is no folder that can be listed, so it is tried as a single file.
        Err(_) => vec![path.to_owned()],
    };
    if path.extension().is_some_and(|extension| extension == "tgz") {
        return true;
    }

    // A file's path is evidence too, as in `redis/values.yaml`. Reading each file relative to the
    // parent of `path` lets the name of `path` count, but not the folders above it.
    let parent = files::normalize_path(path).with_file_name("");
    let parent_folder = Path::new(".").join(&parent).under(root);
    for file in &candidates {
        let normalized = files::normalize_path(file);
        let relative = normalized.strip_prefix(&parent).unwrap_or(file);
        if !RedisContent::read(&parent_folder, relative).is_empty() {
            return true;
        }
    }
    false
}

fn lowercase_file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().to_lowercase()
}

/// Returns the trimmed lines that are neither empty nor comments.
fn significant_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Whether a file that is not read as YAML is a Redis config file, or a template or Dockerfile for
/// a Redis.
fn is_unparsed_redis_file(path: &Path, text: &str) -> bool {
    let file_name = lowercase_file_name(path);
    let extension = file_name.rsplit_once('.').map_or("", |(_, extension)| extension);
    if extension == "conf" && has_redis_settings(text) {
        return true;
    }

    let is_template = files::is_manifest_name(path)
        || TEMPLATE_EXTENSIONS.contains(&extension)
        || file_name.contains("dockerfile");
    // helm-docs makes `README.md` from `README.md.gotmpl`.
    let is_documentation = file_name.split('.').skip(1).any(|part| part == "md");
    if !is_template || is_documentation {
        return false;
    }

    let is_redis_manifest = mentions_redis(&path.to_string_lossy()) && text.contains("kind:");
    is_redis_manifest || significant_lines(text).any(names_redis_image_or_chart)
}

fn names_redis_image_or_chart(line: &str) -> bool {
    mentions_redis(line)
        && ["image", "FROM ", "repository", "chart"].iter().any(|key| line.contains(key))
}

/// Returns the parts of one YAML document that configure a Redis. `path` and `text` are those of
/// its file.
fn document_parts(document: &Object, path: &Path, text: &str) -> Vec<String> {
    let is_kubernetes_object = !document.kind().is_empty() && document.at("/metadata").is_some();
    if is_compose(text) {
        compose_parts(&document.json)
    } else if !is_kubernetes_object {
        values_parts(&document.json, path)
    } else if !is_built_in(document.api_version()) {
        custom_resource_parts(document)
    } else if belongs_to_redis(document) {
        vec![document.json.to_string()]
    } else {
        Vec::new()
    }
}

/// Returns each Redis service of a Compose file, with the project's name and the service's volumes.
fn compose_parts(project: &Value) -> Vec<String> {
    let mut parts = Vec::new();
    for (name, service) in map(project, "/services") {
        if !is_redis_service(name, service) {
            continue;
        }

        let mounts = service["volumes"].to_string();
        let volumes: Vec<_> = map(project, "/volumes")
            .iter()
            .filter(|(volume, _)| mounts.contains(*volume))
            .collect();
        parts.push(format!("{} {name}: {service} {volumes:?}", project["name"]));
    }
    parts
}

/// Returns the Redis parts of Helm values, a helmfile, a `Chart.yaml` or a kustomization. Other
/// files have none.
fn values_parts(values: &Value, path: &Path) -> Vec<String> {
    let file_name = lowercase_file_name(path);
    let is_values_file = file_name.contains("values");
    let is_tool_config =
        ["helmfile", "chart.", "kustomization"].iter().any(|prefix| file_name.starts_with(prefix));
    if !is_values_file && !is_tool_config {
        return Vec::new();
    }

    let is_named_for_redis = is_values_file && mentions_redis(&path.to_string_lossy());
    if is_named_for_redis || mentions_redis(&values["image"].to_string()) {
        vec![values.to_string()]
    } else {
        nested_redis_values(values)
    }
}

/// Returns the Redis parts of an operator's resource or of a release, each with the object's key.
fn custom_resource_parts(resource: &Object) -> Vec<String> {
    let parts = if is_operator_resource(resource) {
        vec![resource.json["spec"].to_string()]
    } else if RELEASE_KINDS.contains(&resource.kind()) {
        release_parts(resource)
    } else {
        Vec::new()
    };
    parts.iter().map(|part| format!("{} {part}", resource.key())).collect()
}

/// Whether an object of a built-in kind seems to be a part of a Redis.
fn belongs_to_redis(object: &Object) -> bool {
    match object.kind() {
        "ConfigMap" => {
            let mut texts = Vec::new();
            every_text(&object.json["data"], &mut texts);
            texts.into_iter().any(has_redis_settings)
        }
        "PersistentVolumeClaim" | "PodDisruptionBudget" | "NetworkPolicy" => {
            mentions_redis(object.name())
        }
        "Service" => mentions_redis(&object.json["spec"]["selector"].to_string()),
        _ => is_redis_workload(object),
    }
}

/// Whether the object runs a Redis server, or is a patch for a workload that is named for Redis.
fn is_redis_workload(object: &Object) -> bool {
    let Some(workload) = Workload::of(object) else { return false };

    // A Kustomize patch lists only the fields that it changes, so it usually has no image by which
    // Redis could be recognised.
    let is_patch = workload.containers().all(|container| container.json["image"].is_null());
    if is_patch && mentions_redis(object.name()) {
        return true;
    }

    let set = ManifestSet::of(vec![object.clone()]);
    Roles::of(&set).servers().next().is_some()
}

/// Returns the whole spec of a Redis release, or else the Redis values inside the release.
fn release_parts(release: &Object) -> Vec<String> {
    let spec = &release.json["spec"];

    // A release that only points to a folder, without patches or Helm values, adds nothing to the
    // files in it. It is tested as that folder.
    let is_flux_folder = spec["path"].is_string() && spec["patches"].is_null();
    let is_argo_folder = spec["source"]["path"].is_string() && spec["source"]["helm"].is_null();
    let is_folder = is_flux_folder || is_argo_folder;

    let charts = format!("{}{}", spec["chart"], spec["source"]["chart"]);
    let is_redis = mentions_redis(release.name()) || mentions_redis(&charts);
    if is_redis && !is_folder { vec![spec.to_string()] } else { nested_redis_values(spec) }
}

/// Returns the values below keys such as `redis:`, and the entries that name a Redis chart.
pub(crate) fn nested_redis_values(value: &Value) -> Vec<String> {
    match value {
        Value::Object(fields) if is_redis_entry(fields) => vec![value.to_string()],
        Value::Object(fields) => {
            fields.iter().flat_map(|(key, value)| redis_values_in_field(key, value)).collect()
        }
        Value::Array(items) => items.iter().flat_map(nested_redis_values).collect(),
        _ => Vec::new(),
    }
}

fn redis_values_in_field(key: &str, value: &Value) -> Vec<String> {
    match value {
        Value::Object(settings) if is_bundled_redis_key(key) => settings
            .iter()
            .filter(|(name, _)| !CONNECTION_KEYS.contains(&name.as_str()))
            .map(|(name, value)| format!("{key}.{name}: {value}"))
            .collect(),
        // A release may hold its values as a string of YAML.
        Value::String(text) if key == "values" => {
            yaml::embedded(text).as_ref().map_or_default(nested_redis_values)
        }
        _ => nested_redis_values(value),
    }
}

/// Whether a key of Helm values configures a Redis that the chart installs itself, such as `redis`.
/// `externalRedis` only says how to reach one elsewhere.
fn is_bundled_redis_key(key: &str) -> bool {
    mentions_redis(key) && !key.to_lowercase().starts_with("external")
}

/// Whether the `chart` or `name` of a map names a Redis chart or one of its values.
fn is_redis_entry(fields: &Map<String, Value>) -> bool {
    let mut names = ["chart", "name"].into_iter().filter_map(|key| fields.get(key)?.as_str());
    names.any(is_redis_chart_or_value)
}

/// Whether the name is like `bitnami/redis` or `redis.persistence.enabled`, and is not a variable
/// such as `REDIS_URL`.
fn is_redis_chart_or_value(name: &str) -> bool {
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
        let of = |value| RedisContent::from_text(Path::new(name), &text.replace('X', value));
        assert_eq!(of("1") != of("2"), concerns, "{:?}", of("1"));
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn a_comment_changes_no_concern(
            name in select(&["r.yaml", "redis/values.yaml", "r.conf", "Dockerfile"][..]),
            lines in prop::collection::vec(select(&["kind: Pod", "metadata: {name: redis}", "image: redis", "redis:", "  a: [", "appendonly no"][..]), 0..6),
        ) {
            let text = lines.join("\n") + "\n";
            prop_assert_eq!(RedisContent::from_text(Path::new(name), &text), RedisContent::from_text(Path::new(name), &format!("# note\n{text}")));
        }
    }
}
