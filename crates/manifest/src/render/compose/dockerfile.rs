//! Reads a Dockerfile to recognise a service that is built on a Redis image, and to find the files
//! that go into that image. It builds nothing.

use super::{
    Project,
    canonical::{as_map, scalar},
};
use crate::object::{
    files,
    json::{list, map, text},
};
use redis_conformance_base::{image::ImageRef, root::Under as _, trust::Trust};
use redis_conformance_shell::leading_name;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, iter,
    path::PathBuf,
};

/// An expanded value is cut after this many characters. The name of an image is shorter, and the
/// limit stops build arguments that double each other from growing without bound.
const LONGEST_VALUE: usize = 1024;
/// The fields of `build` that change the image, besides the paths of its context and its
/// Dockerfile.
const OPTIONS: [&str; 4] = ["args", "target", "dockerfile_inline", "additional_contexts"];

/// The `build` of a service whose base image is Redis.
pub(super) struct RedisBuild {
    /// The Dockerfile, and the files that it copies.
    pub(super) files: BTreeSet<PathBuf>,
    /// Whether the Dockerfile has `CMD` or `ENTRYPOINT`.
    pub(super) sets_command: bool,
    /// Whether its `CMD` or `ENTRYPOINT` mentions Sentinel.
    pub(super) starts_sentinel: bool,
    /// A hash of the build's [`OPTIONS`], such as its `args`.
    options_digest: String,
}

/// One instruction of a Dockerfile.
struct DockerInstruction {
    /// In upper case, such as `FROM`.
    name: String,
    /// The words after the name, without quotes and flags.
    words: Vec<String>,
}

impl Project {
    /// Reads the `build` of a service. `None` unless the service is built on a Redis image.
    pub(super) fn redis_build(&self, service: &Value) -> Option<RedisBuild> {
        let build = service.get("build")?;
        let context = self.path(text(build, "/context"));
        let dockerfile = files::normalize_path(
            &context.join(build["dockerfile"].as_str().unwrap_or("Dockerfile")),
        );
        let content = match build["dockerfile_inline"].as_str() {
            Some(inline) => inline.to_owned(),
            None if self.trust.is_inside_repository(&dockerfile) => {
                files::read_searchable(&dockerfile, self.trust.root()).ok()?
            }
            None => return None,
        };

        let instructions = parse_instructions(&content);
        // Only the images of Redis and Valkey that we know have a family.
        let is_redis = ImageRef::parse(&base_image(&instructions, build)?).family().is_some();
        if !is_redis {
            return None;
        }

        let copied_paths =
            paths_read_by_dockerfile(&content).iter().map(|path| context.join(path)).collect();
        let mut command_words: Vec<&String> = Vec::new();
        for DockerInstruction { name, words } in &instructions {
            if matches!(name.as_str(), "CMD" | "ENTRYPOINT") {
                command_words.extend(words);
            }
        }

        Some(RedisBuild {
            files: files_below(copied_paths, &self.trust).into_iter().chain([dockerfile]).collect(),
            sets_command: !command_words.is_empty(),
            starts_sentinel: command_words.iter().any(|word| word.contains("sentinel")),
            options_digest: digest_of_options(build),
        })
    }
}

impl RedisBuild {
    /// Returns a hash of the build options, and of the files without their comments.
    pub(super) fn digest(&self, trust: &Trust) -> String {
        let mut hash = Sha256::new();
        hash.update(&self.options_digest);
        for file in self.files.iter().filter(|file| trust.is_inside_repository(file)) {
            // A file that cannot be read is skipped. Reporting it is left to `docker build`.
            let Ok(bytes) = fs::read(file.under(trust.root())) else { continue };
            for line in code_lines(&String::from_utf8_lossy(&bytes)) {
                hash.update(format!("{line}\n"));
            }
        }
        hex::encode(hash.finalize())
    }
}

/// Returns a hash of the [`OPTIONS`] of a `build`, whatever their form and order. Only a hash is
/// kept, because a build argument may be a secret.
pub(super) fn digest_of_options(build: &Value) -> String {
    let mut hash = Sha256::new();
    for field in OPTIONS {
        let values = match as_map(build[field].clone()) {
            Value::Object(entries) => {
                entries.iter().map(|(name, value)| format!("{name}={}", scalar(value))).collect()
            }
            Value::Null => BTreeSet::new(),
            other => BTreeSet::from([scalar(&other)]),
        };
        hash.update(Value::from_iter(values).to_string());
    }
    hex::encode(hash.finalize())
}

/// Returns the paths of its context that a Dockerfile copies or mounts. An empty path stands for
/// the whole context.
pub fn paths_read_by_dockerfile(dockerfile: &str) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for word in code_lines(dockerfile).flat_map(str::split_whitespace) {
        let Some(mount) = word.strip_prefix("--mount=") else { continue };
        let option = |name: &str| mount.split(',').find_map(|part| part.strip_prefix(name));
        let is_of_context =
            option("type=").is_none_or(|kind| kind == "bind") && option("from=").is_none();
        if is_of_context {
            paths.push(fixed_part(option("source=").or(option("src=")).unwrap_or_default()));
        }
    }

    for DockerInstruction { name, words } in parse_instructions(dockerfile) {
        if let ("COPY" | "ADD", [sources @ .., _destination]) = (name.as_str(), words.as_slice()) {
            paths.extend(sources.iter().map(|source| fixed_part(source)));
        }
    }
    paths
}

/// Cuts the source of a `COPY` before its first wildcard or variable, so that a pattern stands for
/// its folder: `conf/*.conf` gives `conf`.
fn fixed_part(source: &str) -> PathBuf {
    source.split('/').take_while(|part| !part.contains(['*', '?', '$'])).collect()
}

/// Returns all files at or below these paths, except in `.git` and behind symbolic links.
fn files_below(mut pending: Vec<PathBuf>, trust: &Trust) -> Vec<PathBuf> {
    let root = trust.root();
    let mut all_files = Vec::new();
    while let Some(path) = pending.pop() {
        if !trust.is_inside_repository(&path)
            || path.under(root).is_symlink()
            || path.ends_with(".git")
        {
            continue;
        }
        pending.extend(root.entries(&path).unwrap_or_default());
        if path.under(root).is_file() {
            all_files.push(files::normalize_path(&path));
        }
    }
    all_files
}

/// Returns the trimmed lines that are neither blank nor comments.
fn code_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn parse_instructions(dockerfile: &str) -> Vec<DockerInstruction> {
    let code = code_lines(dockerfile).collect::<Vec<_>>().join("\n");
    let without_continuations = code.replace("\\\n", " ");
    let without_quotes = without_continuations.replace(['"', '\''], "");
    without_quotes.lines().filter_map(parse_instruction).collect()
}

/// Parses a line in either the shell form or the JSON form, such as `CMD [a, b]`.
fn parse_instruction(line: &str) -> Option<DockerInstruction> {
    let mut words = line
        .split([' ', '\t', '[', ']', ','])
        .filter(|word| !word.is_empty() && !word.starts_with("--"));
    let name = words.next()?.to_uppercase();
    Some(DockerInstruction { name, words: words.map(str::to_owned).collect() })
}

/// Returns the image on which the target stage is built, or else that of the last stage.
fn base_image(instructions: &[DockerInstruction], build: &Value) -> Option<String> {
    let mut arguments = build_arguments(build);
    let mut images_by_stage: BTreeMap<String, String> = BTreeMap::new();
    let mut last_image = None;
    for DockerInstruction { name, words } in instructions {
        // `FROM` sees only the arguments that are declared before the first stage.
        let is_before_first_stage = last_image.is_none();
        if name == "ARG" && is_before_first_stage {
            for (argument, default) in words.iter().filter_map(|word| word.split_once('=')) {
                let default = expand(default, &arguments);
                arguments.entry(argument).or_insert(default);
            }
        } else if name == "FROM" {
            // The base is an image or an earlier stage.
            let base = expand(words.first()?, &arguments);
            let image = images_by_stage.get(&base.to_lowercase()).cloned().unwrap_or(base);
            if let [_base, _as, stage, ..] = words.as_slice() {
                images_by_stage.insert(stage.to_lowercase(), image.clone());
            }
            last_image = Some(image);
        }
    }
    images_by_stage.remove(&text(build, "/target").to_lowercase()).or(last_image)
}

/// Returns the `args` of a `build`, which are either a map or a list of `name=value`.
fn build_arguments(build: &Value) -> BTreeMap<&str, String> {
    let from_map = map(build, "/args")
        .iter()
        .filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)));
    let from_list = list(build, "/args").iter().filter_map(|entry| entry.as_str()?.split_once('='));
    from_map.chain(from_list).map(|(name, value)| (name, value.to_owned())).collect()
}

/// Replaces `$NAME`, `${NAME}` and `${NAME:-default}` in a word.
fn expand(word: &str, arguments: &BTreeMap<&str, String>) -> String {
    let mut parts = word.split('$');
    let start = parts.next().unwrap_or_default();
    let expanded = parts.flat_map(|part| expand_variable(part, arguments));
    iter::once(start).chain(expanded).flat_map(str::chars).take(LONGEST_VALUE).collect()
}

/// Takes the text after a `$`, and returns the variable's value followed by the remaining text.
fn expand_variable<'a>(text: &'a str, arguments: &'a BTreeMap<&str, String>) -> [&'a str; 2] {
    let braced = text.strip_prefix('{').and_then(|inner| inner.split_once('}'));
    let (variable, rest) = braced.unwrap_or(text.split_at(leading_name(text).len()));

    let (name, default) = variable.split_once(":-").unwrap_or((variable, ""));
    [arguments.get(name).map_or(default, String::as_str), rest]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case("from --platform=a \\\n  redis:7", json!({}), "redis:7")]
    #[case("FROM redis AS tools\nFROM alpine", json!({}), "alpine")]
    #[case("FROM redis AS tools\nFROM alpine", json!({"target": "tools"}), "redis")]
    #[case("FROM redis as Base\nFROM base", json!({}), "redis")]
    #[case("ARG A=\"redis\"\nFROM $A:${B:-7}", json!({}), "redis:7")]
    #[case("ARG A=alpine\nFROM ${A}", json!({"args": {"A": "redis"}}), "redis")]
    fn the_base_is_that_of_the_stage_that_is_built(
        #[case] text: &str,
        #[case] build: Value,
        #[case] image: &str,
    ) {
        assert_eq!(base_image(&parse_instructions(text), &build).as_deref(), Some(image));
    }

    #[rstest::rstest]
    #[case(json!({"args": ["B=b", "A=1"], "labels": ["a=b"]}), true)]
    #[case(json!({"args": {"A": 2, "B": "b"}}), false)]
    #[case(json!({"args": {"A": 1, "B": "b"}, "target": "debug"}), false)]
    #[case(json!({"args": {"A": 1, "B": "b"}, "dockerfile_inline": "FROM redis"}), false)]
    fn only_options_that_change_the_image_count(#[case] build: Value, #[case] is_same: bool) {
        let before = digest_of_options(&json!({"args": {"A": 1, "B": "b"}}));
        assert_eq!(digest_of_options(&build) == before, is_same);
    }

    #[rstest::rstest]
    #[case("COPY a.conf conf/*.acl /etc/", &["a.conf", "conf"])]
    #[case("RUN --mount=type=bind,source=conf,target=/c cp /c/a /etc", &["conf"])]
    #[case("RUN --mount=target=/c cp /c/a /etc", &[""])]
    #[case("RUN --mount=type=cache,target=/c --mount=from=tools,target=/t true", &[])]
    fn copies_and_mounts_read_the_context(#[case] text: &str, #[case] paths: &[&str]) {
        let expected: Vec<PathBuf> = paths.iter().map(PathBuf::from).collect();
        assert_eq!(paths_read_by_dockerfile(text), expected);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn comments_change_no_base(text in r"(FROM |ARG |AS |\$\{|[$}aé= \n\\]){0,16}") {
            let base = |text: &str| base_image(&parse_instructions(text), &Value::Null);
            prop_assert_eq!(base(&text), base(&text.replace('\n', "\n# FROM b\n")));
        }
    }
}
