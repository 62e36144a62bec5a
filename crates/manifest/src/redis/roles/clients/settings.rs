//! Reads the settings of one container as names and values. They come from its environment
//! variables, its command line and its mounted config files.

use crate::{
    Container, FactSource, ObjectIndex, ObjectKey, Place, embedded,
    redis::{
        job_libraries::DEPENDENCY_FILES,
        roles::{environment::Variable, mounted::MountedFile},
    },
    words,
};
use redis_conformance_base::{products, text};
use redis_conformance_shell::file_name;
use serde_json::Value;
use std::collections::HashMap;

/// Files with these endings are read as config files. Source code is not read, because the values
/// in it are only fallbacks.
const CONFIG_FILE_ENDINGS: [&str; 9] =
    [".properties", ".yaml", ".yml", ".json", ".toml", ".ini", ".env", ".conf", ".cfg"];

/// Words in a file name that show that the file is for one environment only, or is an example.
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

/// A container's environment variables by name. `None` if the manifests do not show the value.
type VariableValues<'v> = HashMap<&'v str, Option<&'v str>>;

/// An environment variable, a command-line option or an entry of a config file.
pub(crate) struct ContainerSetting {
    /// For example `REDIS_HOST`, `--redis-url` or `spring.data.redis.host`.
    pub(crate) name: String,
    /// The words of the name in lower case, without numbers.
    pub(crate) words: Vec<String>,
    /// `None` if the value is in a Secret or ConfigMap that is not in the manifests, or in an unset
    /// Compose variable.
    pub(crate) value: Option<String>,
    /// The Secret or ConfigMap that holds the value, with the key.
    pub(crate) holder: Option<(ObjectKey, String)>,
    pub(crate) place: Place,
    pub(crate) is_in_file: bool,
    /// A *bundle* is an env file, a ConfigMap or a Secret that the container imports as a whole, as
    /// with `envFrom`. These are the bundles that bring this variable. The list is empty if the
    /// container lists the variable itself.
    pub(crate) bundles: Vec<String>,
    /// Whether the manifests show that the application gets this setting (`Written`), or we only
    /// assume that it does (`Inferred`), as for a file that is merely mounted.
    pub(crate) source: FactSource,
}

impl ContainerSetting {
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
            source: FactSource::Written,
        }
    }

    /// Creates a setting for a line of a mounted file.
    fn in_file(name: &str, value: String, file: &MountedFile, line: u64) -> Self {
        let place = Place { line: file.place.line + line, ..file.place.clone() };
        Self { is_in_file: true, ..Self::new(name, Some(value), place) }
    }

    /// Whether the name has one of these words.
    pub(crate) fn has_word(&self, words: &[&str]) -> bool {
        self.words.iter().any(|word| words.contains(&word.as_str()))
    }

    /// Whether the container imports it with a whole env file, ConfigMap or Secret.
    pub(crate) fn is_bundled(&self) -> bool {
        !self.bundles.is_empty()
    }

    /// Whether the name mentions Redis or a similar server.
    pub(crate) fn has_product_name(&self) -> bool {
        self.words.iter().any(|word| products::is_any_server(word))
    }

    /// Returns the value, or `None` if it is unknown or has a placeholder.
    pub(crate) fn known_value(&self) -> Option<&str> {
        self.value.as_deref().filter(|value| !is_placeholder(value))
    }
}

/// Whether a shell, a template or a secret store replaces this text or a part of it.
pub(crate) fn is_placeholder(text: &str) -> bool {
    let marks = ["$", "{{", "%(", "ENC[", "ENC(", "vault:", "ref+"];
    let has_angle_brackets = text.contains('<') && text.contains('>');
    has_angle_brackets || marks.iter().any(|mark| text.contains(mark))
}

/// Returns all settings of a container. Variables come first, because they override files.
pub(crate) fn for_container(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
) -> Vec<ContainerSetting> {
    read(container, &index.environment(container), &index.mounted_files(container))
}

/// Returns each wanted line of a file as a setting without a name, so that a file of any format can
/// be searched for addresses. It leaves out the scrape targets of Prometheus.
pub(super) fn lines(file: &MountedFile, is_wanted: impl Fn(&str) -> bool) -> Vec<ContainerSetting> {
    let skipped_lines = scrape_target_lines(&file.content);
    file.content
        .lines()
        .zip(1..)
        .filter(|(text, line_number)| is_wanted(text) && !skipped_lines.contains(line_number))
        .map(|(text, line_number)| {
            ContainerSetting::in_file("", split_at_tags(text), file, line_number)
        })
        .collect()
}

fn scrape_target_lines(text: &str) -> Vec<u64> {
    // Most files have no targets, and need not be parsed.
    if !text.contains("targets") {
        return Vec::new();
    }
    entries(text)
        .iter()
        .filter(|entry| is_scrape_target(&entry.key))
        .map(|entry| entry.line)
        .collect()
}

/// Whether a key lists the targets that Prometheus scrapes, in its config or in a file for service
/// discovery. Prometheus is never a client of Redis.
fn is_scrape_target(key: &str) -> bool {
    key == "targets"
        || key.split('.').any(|part| part == "scrape_configs" || part == "static_configs")
}

/// Replaces the brackets of XML tags with spaces, so that `redis` in `<host>redis</host>` is a word
/// of its own.
fn split_at_tags(line: &str) -> String {
    if line.contains("</") { line.replace(['<', '>'], " ") } else { line.to_owned() }
}

/// Returns the settings from a container's variables, command line and files, in that order.
pub(super) fn read(
    container: &Container<'_>,
    environment: &[Variable],
    files: &[MountedFile],
) -> Vec<ContainerSetting> {
    let variables: VariableValues<'_> = environment
        .iter()
        .map(|variable| (variable.name.as_str(), variable.value.as_deref()))
        .collect();

    let mut settings: Vec<ContainerSetting> = environment
        .iter()
        .map(|variable| variable_setting(container, variable, &variables))
        .collect();
    settings.extend(command_line_settings(container, &variables));

    let in_files = file_settings(files, container, &settings, &variables);
    settings.extend(in_files);
    settings
}

fn variable_setting(
    container: &Container<'_>,
    variable: &Variable,
    variables: &VariableValues<'_>,
) -> ContainerSetting {
    let object = container.workload.object;
    let value = match variable.value.as_deref() {
        // Each `$(NAME)` that Kubernetes can expand is expanded already. One that is left reaches
        // the application as it is, and must not be expanded here.
        Some(value) if value.contains("$(") => Some(value.to_owned()),
        Some(value) => Some(expand_variables(value, variables)),
        None => None,
    };
    // A value is incomplete if it refers to an unset Compose variable. It then counts as unknown,
    // unless it is a URL: `redis://:${PASSWORD}@cache/1` still shows which Redis is used, and for
    // what.
    let service = object.compose();
    let is_incomplete = service.is_some_and(|it| it.has_incomplete_variable(&variable.name));
    let value = value.filter(|value| value.contains("://") || !is_incomplete);

    let bundles = match &variable.source {
        // The value is in a ConfigMap or Secret, but `env` does not list it, so `envFrom` brings
        // it.
        Some((holder, _)) if !is_listed_in_env(container, &variable.name) => {
            vec![holder.to_string()]
        }
        _ => {
            let files =
                service.into_iter().flat_map(|it| it.variables.env_files_of(&variable.name));
            files.map(ToString::to_string).collect()
        }
    };
    ContainerSetting {
        holder: variable.source.clone(),
        bundles,
        ..ContainerSetting::new(&variable.name, value, variable.place.clone())
    }
}

fn is_listed_in_env(container: &Container<'_>, name: &str) -> bool {
    let Some(env) = container.json["env"].as_array() else { return false };
    env.iter().any(|entry| entry["name"] == name)
}

/// Reads `name=value`, `--name value` and Java's `-Dname=value` from the command line. An option
/// without a value is `true`. Any other word is a value without a name.
fn command_line_settings(
    container: &Container<'_>,
    variables: &VariableValues<'_>,
) -> Vec<ContainerSetting> {
    let mut settings = Vec::new();
    let mut arguments = command_line_words(container, variables).into_iter().peekable();
    while let Some((word, place)) = arguments.next() {
        let (name, value) = match word.split_once('=') {
            // With a colon before it, the `=` is part of a URL, as in `redis://cache?db=1`.
            Some((name, value)) if !name.contains(':') => {
                (name, value.trim_matches(['"', '\'']).to_owned())
            }
            _ if word.starts_with('-') => {
                let operand = arguments.next_if(|(next, _)| !next.starts_with('-'));
                (word.as_str(), operand.map_or_else(|| "true".to_owned(), |(next, _)| next))
            }
            _ => ("", word.clone()),
        };
        let name = name.strip_prefix("-D").unwrap_or(name);
        settings.push(ContainerSetting::new(name, Some(value), place));
    }
    settings
}

/// Splits `command` and `args` at whitespace, with variables expanded and quotes removed.
fn command_line_words(
    container: &Container<'_>,
    variables: &VariableValues<'_>,
) -> Vec<(String, Place)> {
    let mut arguments = Vec::new();
    for (pointer, item) in container.items("command").chain(container.items("args")) {
        let text = expand_variables(item.as_str().unwrap_or_default(), variables);
        let place = container.workload.object.place_of(&pointer);
        for word in text.split_whitespace() {
            arguments.push((word.trim_matches(['"', '\'', ';']).to_owned(), place.clone()));
        }
    }
    arguments
}

/// Returns the settings in the mounted files. `direct_settings` are the container's variables and
/// arguments.
///
/// A mount does not prove that the application reads a file. A variable or an argument that names
/// the file does.
fn file_settings(
    files: &[MountedFile],
    container: &Container<'_>,
    direct_settings: &[ContainerSetting],
    variables: &VariableValues<'_>,
) -> Vec<ContainerSetting> {
    let direct_values: Vec<&str> =
        direct_settings.iter().filter_map(|setting| setting.value.as_deref()).collect();

    let mut settings = Vec::new();
    for file in files {
        let name = file_name(&file.path);
        // Source code has no entries, and is left out before anything reads it as a whole.
        if !is_config_file(name) && file.content.trim().contains('\n') {
            continue;
        }

        let is_named = direct_values.iter().any(|value| refers_to_file(value, &file.path));
        // A Compose service often mounts its whole source tree. Files such as `compose.yaml` or
        // `.env.example` then appear in the container, although the application does not read them.
        let is_unrelated = is_in_mounted_host_folder(container, file)
            && (is_for_a_tool(name, &file.content)
                || is_for_other_environment(name, &direct_values));
        if is_unrelated && !is_named {
            continue;
        }

        let source =
            FactSource::written_if(is_named, format!("the application reads {}", file.path));
        for entry in file_entries(name, &file.content) {
            if is_scrape_target(&entry.key) {
                continue;
            }
            let value = expand_variables(&entry.value, variables);
            let setting = ContainerSetting::in_file(&entry.key, value, file, entry.line);
            settings.push(ContainerSetting { source: source.clone(), ..setting });
        }
    }
    settings
}

/// Whether a value names the file at this path. A file name with a dot, such as `app.yaml`, matches
/// in any folder. One without, such as `config`, needs the whole path.
fn refers_to_file(value: &str, path: &str) -> bool {
    let name = file_name(path);
    value == path || (name.contains('.') && file_name(value) == name)
}

/// Whether Compose mounts the file only as part of a host folder, which may hold anything.
fn is_in_mounted_host_folder(container: &Container<'_>, file: &MountedFile) -> bool {
    container.workload.object.platform().mounts_host_files
        && container
            .items("volumeMounts")
            .all(|(_, mount)| mount["mountPath"] != file.path.as_str())
}

/// Whether the file is for an environment that the container does not select. For example,
/// `application-dev.yaml` is, unless a variable or an argument has the value `dev`. `values` are
/// the values of all those variables and arguments.
fn is_for_other_environment(name: &str, values: &[&str]) -> bool {
    let is_selected = |word: &str| values.iter().any(|value| value.eq_ignore_ascii_case(word));
    words(name).iter().any(|word| ENVIRONMENTS.contains(&word.as_str()) && !is_selected(word))
}

/// Whether a file of a source tree says how to build or deploy the application.
fn is_for_a_tool(name: &str, content: &str) -> bool {
    let tool_words = ["compose", "lock", "values", "conformance"];
    let has_tool_name = DEPENDENCY_FILES.contains(&name)
        || words(name).iter().any(|word| tool_words.contains(&word.as_str()));
    if has_tool_name {
        return true;
    }

    let is_manifest = content.lines().any(|line| line.starts_with("apiVersion:"));
    let is_compose_file =
        content.contains(" image:") && content.lines().any(|line| line.starts_with("services:"));
    is_manifest || is_compose_file
}

/// A value in a config file.
#[derive(Debug)]
pub(crate) struct ConfigEntry {
    /// The `[section]`, the parent keys and the key itself, joined with dots.
    pub(crate) key: String,
    pub(crate) value: String,
    /// Counted from 1. It is 0 if the value is the whole file.
    line: u64,
}

fn is_config_file(name: &str) -> bool {
    CONFIG_FILE_ENDINGS.iter().any(|ending| name.ends_with(ending))
}

/// Returns the entries of a config file. Any other file is a single entry, whose key is the file
/// name.
fn file_entries(name: &str, content: &str) -> Vec<ConfigEntry> {
    if is_config_file(name) {
        return entries(content);
    }
    vec![ConfigEntry { key: name.to_owned(), value: content.trim().to_owned(), line: 0 }]
}

/// Returns each `key: value` and `key=value` of a text. This one loose reader serves YAML, JSON,
/// TOML, INI, properties and env files.
pub(crate) fn entries(text: &str) -> Vec<ConfigEntry> {
    let text = text::searchable(text.as_bytes());
    let mut entries = Vec::new();
    // The section and the keys that enclose the current line, each with its depth. Only a section
    // has depth 0.
    let mut parents: Vec<(usize, &str)> = Vec::new();

    for (line, line_number) in text.lines().zip(1..) {
        let unindented = line.trim_start_matches([' ', '\t', '-']);
        // The depth is the indentation plus one, so that every key is deeper than its section.
        let depth = line.len() - unindented.len() + 1;
        let uncommented = unindented.split(" #").next().unwrap_or_default();
        let content = uncommented.trim_end_matches([' ', '\r', ',']);
        let is_comment = content.starts_with(['#', ';']) || content.starts_with("//");
        if content.is_empty() || is_comment {
            continue;
        }

        if let Some(section) = content.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            parents = vec![(0, section)];
            continue;
        }

        parents.retain(|(parent_depth, _)| *parent_depth < depth);
        let (key, value) = split_key_and_value(content);
        // `key=` and `key: ""` set an empty value, while `key:` begins a nested block.
        let is_explicit_value = content.contains('=') || content.ends_with(['"', '\'']);
        let opens_block = ["", "{", "["].contains(&value) && !is_explicit_value;
        if opens_block {
            parents.push((depth, key));
            continue;
        }

        let mut path: Vec<&str> = parents.iter().map(|(_, parent)| *parent).collect();
        path.push(key);
        path.retain(|part| !part.is_empty());
        // `redis: {host: cache, port: 6379}` gives two entries: `redis.host` and `redis.port`.
        let parsed_value = flow_mapping(value).unwrap_or_else(|| value.into());
        for (key, value) in scalars(&path.join("."), &parsed_value) {
            entries.push(ConfigEntry { key, value, line: line_number });
        }
    }
    entries
}

/// Returns the key and the value of a line, without quotes. The key is empty if there is none.
fn split_key_and_value(line: &str) -> (&str, &str) {
    match find_separator(line) {
        // If the whole line is a mapping such as `{host: cache}`, the separator belongs to that.
        Some(offset) if flow_mapping(line).is_none() => {
            let key = line[..offset].trim_start_matches("export ");
            (unquote(key), unquote(&line[offset + 1..]))
        }
        _ => ("", unquote(line)),
    }
}

/// Returns the offset of the first `=`, or of the first `:` before a space or the end of the line.
fn find_separator(line: &str) -> Option<usize> {
    line.match_indices(['=', ':']).map(|(offset, _)| offset).find(|offset| {
        let rest = &line[*offset..];
        rest.starts_with('=') || rest.starts_with(": ") || rest == ":"
    })
}

fn unquote(text: &str) -> &str {
    text.trim().trim_matches(['"', '\''])
}

/// Parses a YAML or JSON mapping on one line, such as `{host: cache, port: 6379}`. Returns `None`
/// for any other text, including a placeholder in braces.
fn flow_mapping(text: &str) -> Option<Value> {
    let is_in_braces = text.starts_with('{') && text.ends_with('}');
    let has_key = text.contains(": ") || text.contains("\":");
    let is_template = text.contains("{{");
    if is_in_braces && has_key && !is_template { embedded(text) } else { None }
}

/// Returns each scalar within a value. Its key is `name`, followed by the keys that lead to it.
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

/// Expands `$NAME`, `$(NAME)`, `${NAME}` and `${NAME:default}`. A reference stays as it is if the
/// manifests do not decide its value.
fn expand_variables(text: &str, variables: &VariableValues<'_>) -> String {
    let mut parts = text.split('$');
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (reference, rest) = split_reference(part);
        let (name, default) = match reference.split_once(':') {
            Some((name, default)) => (name, Some(default.trim_start_matches('-'))),
            None => (reference, None),
        };
        // The default applies only to a variable that is not defined. One that is defined with an
        // unknown value gives `None`.
        let known_value = variables.get(name).copied().unwrap_or(default);
        match known_value {
            Some(value) => result.extend([value, rest]),
            None => result.extend(["$", part]),
        }
    }
    result
}

/// Splits the text after a `$` into the reference, without its brackets, and the rest.
fn split_reference(text: &str) -> (&str, &str) {
    for (open, close) in [('{', '}'), ('(', ')')] {
        if let Some(parts) = text.strip_prefix(open).and_then(|rest| rest.split_once(close)) {
            return parts;
        }
    }

    let name_length = text
        .find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
        .unwrap_or(text.len());
    text.split_at(name_length)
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
            entries(text)
                .iter()
                .any(|entry| (entry.key.as_str(), entry.value.as_str()) == (key, value)),
            "{:?}",
            entries(text)
        );
    }

    #[test]
    fn only_what_the_manifests_decide_is_filled_in() {
        let known = [("A", Some("a")), ("SECRET", None)].into();
        assert_eq!(
            expand_variables("$A/${A}/$(A)/${B:b}/${B:-b}/$B/${SECRET:x}", &known),
            "a/a/a/b/b/$B/${SECRET:x}"
        );
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn a_text_without_commas_has_at_most_one_entry_a_line(text in "[a é:=\\[\\]{}$()\"#\n-]{0,60}") {
            prop_assert!(entries(&text).len() <= text.lines().count());
            prop_assert_eq!(expand_variables(&text.replace(':', ""), &HashMap::new()), text.replace(':', ""));
        }
    }
}
