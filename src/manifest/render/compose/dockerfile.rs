//! Recognises a service that is built on a Redis image, and finds the files that go into it. It
//! builds nothing.

use super::{
    Project,
    canonical::{as_map, scalar},
};
use crate::{
    base::{root::Under as _, trust::Trust},
    manifest::{
        ImageRef,
        object::{
            files,
            json::{list, map, text},
        },
    },
};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
};

/// An image's name is shorter, and arguments that double each other end here.
const LONGEST_VALUE: usize = 1024;
/// The fields of `build` that change the image, besides the paths of its context and its
/// Dockerfile.
const OPTIONS: [&str; 4] = ["args", "target", "dockerfile_inline", "additional_contexts"];

pub(super) struct RedisBuild {
    /// The Dockerfile, and what it copies.
    pub(super) files: BTreeSet<PathBuf>,
    /// It has `CMD` or `ENTRYPOINT`.
    pub(super) sets_command: bool,
    /// One of those names Sentinel.
    pub(super) starts_sentinel: bool,
    /// From [`digest_of_options`].
    options: String,
}

impl Project {
    /// `None` unless the service is built on a Redis image.
    pub(super) fn redis_build(&self, service: &Value) -> Option<RedisBuild> {
        let build = service.get("build")?;
        let context = self.path(text(build, "/context"));
        let file =
            files::normal(&context.join(build["dockerfile"].as_str().unwrap_or("Dockerfile")));
        let inline = build["dockerfile_inline"].as_str().map(str::to_owned);
        let instructions = instructions(&inline.or_else(|| {
            self.trust.is_inside(&file).then(|| files::read_text(&file, self.trust.root()).ok())?
        })?);
        ImageRef::parse(&base_image(&instructions, build)?).family()?;
        let copies = instructions.iter().filter(|(name, _)| name == "COPY" || name == "ADD");
        let sources =
            copies.filter_map(|(_, words)| words.split_last()).flat_map(|(_, sources)| sources);
        // A pattern stands for its folder.
        let fixed = |source: &String| {
            source
                .split('/')
                .take_while(|part| !part.contains(['*', '?', '$']))
                .collect::<PathBuf>()
        };
        let copied =
            files_below(sources.map(|source| context.join(fixed(source))).collect(), &self.trust);
        let starts = instructions.iter().filter(|(name, _)| name == "CMD" || name == "ENTRYPOINT");
        let start: Vec<&String> = starts.flat_map(|(_, words)| words).collect();
        Some(RedisBuild {
            files: copied.into_iter().chain([file]).collect(),
            sets_command: !start.is_empty(),
            starts_sentinel: start.iter().any(|word| word.contains("sentinel")),
            options: digest_of_options(build),
        })
    }
}

impl RedisBuild {
    /// A hash of its options, and of its files without their comments.
    pub(super) fn digest(&self, trust: &Trust) -> String {
        let mut hash = Sha256::new();
        hash.update(&self.options);
        // The build would report a file that cannot be read.
        for bytes in self
            .files
            .iter()
            .filter(|file| trust.is_inside(file))
            .filter_map(|file| fs::read(file.under(trust.root())).ok())
        {
            code_lines(&String::from_utf8_lossy(&bytes))
                .for_each(|line| hash.update(format!("{line}\n")));
        }
        format!("{:x}", hash.finalize())
    }
}

/// A hash of the [`OPTIONS`] of a `build`, whatever their form and order. An argument may be a
/// secret.
pub(super) fn digest_of_options(build: &Value) -> String {
    let mut hash = Sha256::new();
    for field in OPTIONS {
        let written = match as_map(build[field].clone()) {
            Value::Object(entries) => {
                entries.iter().map(|(name, value)| format!("{name}={}", scalar(value))).collect()
            }
            Value::Null => BTreeSet::new(),
            other => BTreeSet::from([scalar(&other)]),
        };
        hash.update(format!("{written:?}"));
    }
    format!("{:x}", hash.finalize())
}

fn files_below(mut open: Vec<PathBuf>, trust: &Trust) -> Vec<PathBuf> {
    let root = trust.root();
    let mut found = Vec::new();
    while let Some(path) = open.pop() {
        if trust.is_inside(&path) && !path.under(root).is_symlink() && !path.ends_with(".git") {
            open.extend(root.entries(&path).into_iter().flatten());
            found.extend(path.under(root).is_file().then(|| files::normal(&path)));
        }
    }
    found
}

fn code_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Each instruction in upper case, with its words but without flags.
fn instructions(text: &str) -> Vec<(String, Vec<String>)> {
    let joined = code_lines(text)
        .collect::<Vec<_>>()
        .join("\n")
        .replace("\\\n", " ")
        .replace(['"', '\''], "");
    let instruction = |line: &str| {
        let mut words = line
            .split([' ', '\t', '[', ']', ','])
            .filter(|word| !word.is_empty() && !word.starts_with("--"));
        Some((words.next()?.to_uppercase(), words.map(str::to_owned).collect()))
    };
    joined.lines().filter_map(instruction).collect()
}

/// The image on which the target stage, or else the last one, is built.
fn base_image(instructions: &[(String, Vec<String>)], build: &Value) -> Option<String> {
    let listed = list(build, "/args").iter().filter_map(|entry| entry.as_str()?.split_once('='));
    let given = map(build, "/args")
        .iter()
        .filter_map(|(name, value)| Some((name.as_str(), value.as_str()?)))
        .chain(listed);
    let mut arguments: BTreeMap<&str, String> =
        given.map(|(name, value)| (name, value.to_owned())).collect();
    let (mut stages, mut last) = (BTreeMap::<String, String>::new(), None);
    for (name, words) in instructions {
        if name == "ARG" && last.is_none() {
            for (name, default) in words.iter().filter_map(|word| word.split_once('=')) {
                let default = expand(default, &arguments);
                arguments.entry(name).or_insert(default);
            }
        } else if name == "FROM" {
            let named = expand(words.first()?, &arguments);
            let image = stages.get(&named.to_lowercase()).cloned().unwrap_or(named);
            stages.extend(words.get(2).map(|stage| (stage.to_lowercase(), image.clone())));
            last = Some(image);
        }
    }
    stages.remove(&text(build, "/target").to_lowercase()).or(last)
}

/// Replaces `$NAME`, `${NAME}` and `${NAME:-default}`.
fn expand(word: &str, arguments: &BTreeMap<&str, String>) -> String {
    let mut parts = word.split('$');
    let start = parts.next();
    let others = parts.flat_map(|part| {
        let bare = part.split_at(
            part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(part.len()),
        );
        let (reference, rest) =
            part.strip_prefix('{').and_then(|part| part.split_once('}')).unwrap_or(bare);
        let (name, default) = reference.split_once(":-").unwrap_or((reference, ""));
        [arguments.get(name).map_or(default, String::as_str), rest]
    });
    start.into_iter().chain(others).flat_map(str::chars).take(LONGEST_VALUE).collect()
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
        assert_eq!(base_image(&instructions(text), &build).as_deref(), Some(image));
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

    proptest! {
        #![proptest_config(crate::seeded(128))]

        #[test]
        fn comments_change_no_base(text in r"(FROM |ARG |AS |\$\{|[$}aé= \n\\]){0,16}") {
            let base = |text: &str| base_image(&instructions(text), &Value::Null);
            prop_assert_eq!(base(&text), base(&text.replace('\n', "\n# FROM b\n")));
        }
    }
}
