//! The settings of one container as names and values: its variables, its arguments and its mounted
//! config files.

use crate::{
    base::products,
    manifest::{
        Container, Index, ObjectKey, Place, Source, embedded,
        redis::{
            job_libraries::DEPENDENCY_FILES,
            roles::{environment::Variable, mounted::File},
        },
        words,
    },
};
use serde_json::Value;
use std::collections::HashMap;

/// Files with these endings are read as config files. Source code only has fallbacks.
const CONFIG_FILES: [&str; 9] =
    [".properties", ".yaml", ".yml", ".json", ".toml", ".ini", ".env", ".conf", ".cfg"];
/// Words in the names of files that are for one environment, or for none.
const ENVIRONMENTS: [&str; 12] = [
    "ci",
    "dev",
    "development",
    "dist",
    "example",
    "local",
    "prod",
    "production",
    "sample",
    "staging",
    "template",
    "test",
];

pub(in crate::manifest) struct Setting {
    /// `REDIS_HOST`, `--redis-url`, `spring.data.redis.host`.
    pub(in crate::manifest) name: String,
    /// The words of the name in lower case, without numbers.
    pub(in crate::manifest) words: Vec<String>,
    /// `None` if it is in a Secret or ConfigMap that no file holds, or in an unset variable of
    /// Compose.
    pub(in crate::manifest) value: Option<String>,
    /// That Secret or ConfigMap, with the key.
    pub(in crate::manifest) holder: Option<(ObjectKey, String)>,
    pub(in crate::manifest) place: Place,
    pub(in crate::manifest) is_in_file: bool,
    /// The env files, ConfigMap or Secret of which the container takes all variables, if it is one
    /// of those.
    pub(in crate::manifest) bundles: Vec<String>,
    /// How it is known that the application gets it.
    pub(in crate::manifest) source: Source,
}

impl Setting {
    fn new(name: &str, value: Option<String>, place: Place) -> Self {
        let mut words = words(name);
        words.retain(|word| word.parse::<u32>().is_err());
        Self {
            name: name.to_owned(),
            words,
            value,
            holder: None,
            place,
            is_in_file: false,
            bundles: Vec::new(),
            source: Source::Written,
        }
    }

    pub(in crate::manifest) fn has_word(&self, words: &[&str]) -> bool {
        self.words.iter().any(|word| words.contains(&word.as_str()))
    }

    pub(in crate::manifest) fn is_bundled(&self) -> bool {
        !self.bundles.is_empty()
    }

    /// Whether a word of its name is that of Redis or of a server like it.
    pub(in crate::manifest) fn has_product_name(&self) -> bool {
        self.words.iter().any(|word| products::is_any_server(word))
    }

    /// The value, unless a part of it is filled in later.
    pub(in crate::manifest) fn known(&self) -> Option<&str> {
        self.value.as_deref().filter(|value| !is_placeholder(value))
    }
}

/// Whether a shell, a template or a secret store replaces this text or a part of it.
pub(in crate::manifest) fn is_placeholder(text: &str) -> bool {
    ["$", "{{", "%(", "ENC[", "ENC(", "vault:", "ref+"].iter().any(|mark| text.contains(mark))
        || text.contains('<') && text.contains('>')
}

/// Variables come first, because they override files.
pub(in crate::manifest) fn of(set: &Index<'_>, container: &Container<'_>) -> Vec<Setting> {
    read(container, &set.environment(container), &set.mounted_files(container))
}

/// The lines of a file of any format, as settings without a name.
pub(super) fn lines(file: &File) -> impl Iterator<Item = Setting> {
    let entries =
        if file.content.contains("targets") { entries(&file.content) } else { Vec::new() };
    let scraped: Vec<u64> = entries
        .iter()
        .filter(|(name, ..)| is_scrape_target(name))
        .map(|(.., number)| *number)
        .collect();
    file.content.lines().zip(1..).filter(move |(_, number)| !scraped.contains(number)).map(
        |(text, number)| Setting {
            is_in_file: true,
            ..Setting::new(
                "",
                Some(split_at_tags(text)),
                Place { line: file.place.line + number, ..file.place.clone() },
            )
        },
    )
}

/// Whether a key lists what Prometheus scrapes, in its config or in a file for discovery. It never
/// speaks to Redis as a client.
fn is_scrape_target(key: &str) -> bool {
    key == "targets"
        || key.split('.').any(|part| part == "scrape_configs" || part == "static_configs")
}

/// A tag of XML ends a word.
fn split_at_tags(line: &str) -> String {
    if line.contains("</") { line.replace(['<', '>'], " ") } else { line.to_owned() }
}

pub(super) fn read(
    container: &Container<'_>,
    environment: &[Variable],
    files: &[File],
) -> Vec<Setting> {
    let known: HashMap<&str, Option<&str>> =
        environment.iter().map(|one| (one.name.as_str(), one.value.as_deref())).collect();
    let mut settings = Vec::new();
    for variable in environment {
        // Kubernetes has filled in `$(NAME)` where it can.
        let value = variable.value.as_deref().map(|value| {
            if value.contains("$(") { value.to_owned() } else { expanded(value, &known) }
        });
        // The rest of a URL still shows which Redis is used, and for what.
        let value = value.filter(|value| {
            value.contains("://") || !container.workload.object.lacks_part_of(&variable.name)
        });
        let is_listed = || {
            container.json["env"]
                .as_array()
                .into_iter()
                .flatten()
                .any(|entry| entry["name"] == variable.name.as_str())
        };
        let bundles = match &variable.source {
            Some((key, _)) if !is_listed() => vec![key.to_string()],
            _ => container.workload.object.env_files_of(&variable.name),
        };
        settings.push(Setting {
            holder: variable.source.clone(),
            bundles,
            ..Setting::new(&variable.name, value, variable.place.clone())
        });
    }
    let mut arguments = Vec::new();
    for (pointer, text) in ["command", "args"].into_iter().flat_map(|field| container.items(field))
    {
        let (text, place) = (
            expanded(text.as_str().unwrap_or_default(), &known),
            container.workload.object.place_of(&pointer),
        );
        arguments.extend(
            text.split_whitespace()
                .map(|word| (word.trim_matches(['"', '\'', ';']).to_owned(), place.clone())),
        );
    }
    let mut arguments = arguments.into_iter().peekable();
    while let Some((word, place)) = arguments.next() {
        let (name, value) = match word.split_once('=') {
            Some((name, value)) if !name.contains(':') => {
                (name, Some(value.trim_matches(['"', '\'']).to_owned()))
            }
            _ if word.starts_with('-') => (
                word.as_str(),
                arguments.next_if(|(next, _)| !next.starts_with('-')).map(|(next, _)| next),
            ),
            _ => ("", Some(word.clone())),
        };
        settings.push(Setting::new(
            name.strip_prefix("-D").unwrap_or(name),
            value.or_else(|| Some("true".into())),
            place,
        ));
    }
    let in_files = of_files(files, container, &settings, &known);
    settings.extend(in_files);
    settings
}

/// A mount does not show that a file is read. A variable or an argument that names the file does.
fn of_files(
    files: &[File],
    container: &Container<'_>,
    given: &[Setting],
    known: &HashMap<&str, Option<&str>>,
) -> Vec<Setting> {
    let (mut settings, values) =
        (Vec::new(), || given.iter().filter_map(|setting| setting.value.as_deref()));
    for file in files {
        let name = file.path.rsplit('/').next().unwrap_or_default();
        let is_named = name.contains('.')
            && values().any(|value| value.rsplit('/').next() == Some(name))
            || values().any(|value| value == file.path);
        // A folder of the host brings whatever else is in it.
        let is_incidental = container.workload.object.is_of_compose()
            && container
                .items("volumeMounts")
                .all(|(_, mount)| mount["mountPath"] != file.path.as_str());
        let is_other_environment = |word: &String| {
            ENVIRONMENTS.contains(&word.as_str())
                && values().all(|value| !value.eq_ignore_ascii_case(word))
        };
        if !is_named
            && is_incidental
            && (is_for_a_tool(name, &file.content) || words(name).iter().any(is_other_environment))
        {
            continue;
        }
        let entries = if CONFIG_FILES.iter().any(|end| name.ends_with(end)) {
            entries(&file.content)
        } else {
            Vec::from_iter(
                (!file.content.trim().contains('\n'))
                    .then(|| (name.to_owned(), file.content.trim().to_owned(), 0)),
            )
        };
        let source = Source::written_if(is_named, format!("the application reads {}", file.path));
        settings.extend(entries.into_iter().filter(|(name, ..)| !is_scrape_target(name)).map(
            |(name, value, line)| Setting {
                is_in_file: true,
                source: source.clone(),
                ..Setting::new(
                    &name,
                    Some(expanded(&value, known)),
                    Place { line: file.place.line + line, ..file.place.clone() },
                )
            },
        ));
    }
    settings
}

/// Whether a file of a source tree says how to build or deploy the application.
fn is_for_a_tool(name: &str, content: &str) -> bool {
    DEPENDENCY_FILES.contains(&name)
        || words(name)
            .iter()
            .any(|word| ["compose", "lock", "values", "conformance"].contains(&word.as_str()))
        || content.lines().any(|line| {
            line.starts_with("apiVersion:")
                || line.starts_with("services:") && content.contains(" image:")
        })
}

/// Each `key: value` and `key=value` with its line. A key includes the keys and the `[section]`
/// above it.
fn entries(text: &str) -> Vec<(String, String, u64)> {
    let (mut entries, mut above) = (Vec::new(), Vec::<(usize, &str)>::new());
    for (line, number) in text.lines().zip(1..) {
        let content = line.trim_start_matches([' ', '\t', '-', '\u{feff}']);
        let depth = line.len() - content.len() + 1;
        let content =
            content.split(" #").next().unwrap_or_default().trim_end_matches([' ', '\r', ',']);
        if content.is_empty() || content.starts_with(['#', ';']) || content.starts_with("//") {
            continue;
        }
        if let Some(section) = content.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            above = vec![(0, section)];
            continue;
        }
        above.retain(|(other, _)| *other < depth);
        let end = content.char_indices().find(|(at, sign)| {
            *sign == '='
                || *sign == ':' && content[at + 1..].chars().next().is_none_or(|next| next == ' ')
        });
        let end = end.filter(|_| flow_mapping(content).is_none());
        let (key, value) =
            end.map_or(("", content), |(at, _)| (&content[..at], &content[at + 1..]));
        let [key, value] = [key.trim_start_matches("export "), value]
            .map(|text| text.trim().trim_matches(['"', '\'']));
        if ["", "{", "["].contains(&value)
            && !content.contains('=')
            && !content.ends_with(['"', '\''])
        {
            above.push((depth, key));
        } else {
            let keys = above.iter().map(|(_, key)| *key).chain([key]).filter(|key| !key.is_empty());
            let name = keys.collect::<Vec<_>>().join(".");
            let value = flow_mapping(value).unwrap_or_else(|| value.into());
            entries.extend(
                scalars(&name, &value).into_iter().map(|(name, text)| (name, text, number)),
            );
        }
    }
    entries
}

/// A mapping of YAML or JSON on one line: `{host: cache, port: 6379}`. A placeholder in braces is
/// none.
fn flow_mapping(text: &str) -> Option<Value> {
    let is_mapping = text.starts_with('{')
        && text.ends_with('}')
        && (text.contains(": ") || text.contains("\":"));
    if is_mapping && !text.contains("{{") { embedded(text) } else { None }
}

/// Each scalar within a value, under `name` and the keys that lead to it.
fn scalars(name: &str, value: &Value) -> Vec<(String, String)> {
    match value {
        Value::Object(map) => map
            .iter()
            .flat_map(|(key, inner)| {
                scalars(format!("{name}.{key}").trim_start_matches('.'), inner)
            })
            .collect(),
        Value::Array(items) => items.iter().flat_map(|item| scalars(name, item)).collect(),
        Value::String(text) => vec![(name.to_owned(), text.clone())],
        Value::Null => Vec::new(),
        Value::Bool(_) | Value::Number(_) => vec![(name.to_owned(), value.to_string())],
    }
}

/// Fills in `$NAME`, `$(NAME)`, `${NAME}` and `${NAME:default}`. What the manifests do not decide
/// stays as it is.
fn expanded(text: &str, known: &HashMap<&str, Option<&str>>) -> String {
    let mut parts = text.split('$');
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let enclosed = [('{', '}'), ('(', ')')]
            .into_iter()
            .find_map(|(open, close)| part.strip_prefix(open)?.split_once(close));
        let end = part
            .find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
            .unwrap_or(part.len());
        let (inner, rest) = enclosed.unwrap_or_else(|| part.split_at(end));
        let (name, default) = inner
            .split_once(':')
            .map_or((inner, None), |(name, default)| (name, Some(default.trim_start_matches('-'))));
        match known.get(name).copied().unwrap_or(default) {
            Some(value) => result.extend([value, rest]),
            None => result.extend(["$", part]),
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[rstest::rstest]
    #[case::properties("# a\nspring.redis.host=cache\r\n", "spring.redis.host", "cache")]
    #[case::yaml(
        "spring:\n  db:\n    host: db\n  redis:\n    host: 'cache' # main",
        "spring.redis.host",
        "cache"
    )]
    #[case::json(
        "{\n  \"Redis\": {\n    \"Url\": \"redis://cache:1\",\n  }\n}",
        "Redis.Url",
        "redis://cache:1"
    )]
    #[case::flow_style("app:\n  redis: {port: 6379, host: cache}", "app.redis.host", "cache")]
    #[case::json_on_one_line(
        r#"{"db":1,"redis":{"urls":["redis://cache"]}}"#,
        "redis.urls",
        "redis://cache"
    )]
    #[case::template("host: {{ cache | default: a }}", "host", "{{ cache | default: a }}")]
    #[case::toml("[db]\nhost = \"db\"\n[redis]\nhost = \"cache\"", "redis.host", "cache")]
    #[case::list("redis:\n  nodes:\n  - cache:6379", "redis.nodes", "cache:6379")]
    #[case::env_file(
        "\u{feff}export REDIS_URL=redis://cache?db=1",
        "REDIS_URL",
        "redis://cache?db=1"
    )]
    fn a_config_file_has_keys(#[case] text: &str, #[case] key: &str, #[case] value: &str) {
        assert!(
            entries(text).iter().any(|entry| (entry.0.as_str(), entry.1.as_str()) == (key, value)),
            "{:?}",
            entries(text)
        );
    }

    #[test]
    fn only_what_the_manifests_decide_is_filled_in() {
        let known = [("A", Some("a")), ("SECRET", None)].into();
        assert_eq!(
            expanded("$A/${A}/$(A)/${B:b}/${B:-b}/$B/${SECRET:x}", &known),
            "a/a/a/b/b/$B/${SECRET:x}"
        );
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn a_text_without_commas_has_at_most_one_entry_a_line(text in "[a é:=\\[\\]{}$()\"#\n-]{0,60}") {
            prop_assert!(entries(&text).len() <= text.lines().count());
            prop_assert_eq!(expanded(&text.replace(':', ""), &HashMap::new()), text.replace(':', ""));
        }
    }
}
