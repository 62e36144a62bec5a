//! Changes a setting of the Sentinels in rendered manifests, such as to plant a deliberate mistake
//! that the scenarios must notice.
//!
//! The quorum is changed wherever it is written: in a config file, a script, a list of arguments or
//! a variable.

use super::change::set_variable;
use redis_conformance_base::image::ImageFamily;
use redis_conformance_manifest::{
    ManifestSet, Roles, Workload,
    roles::{Sentinel, StartedProgram},
};
use serde_json::Value;
use std::ops::Range;

const MONITOR: &str = "sentinel monitor ";
/// The settings that a Sentinel has for each master, besides the quorum.
const PER_MASTER_SETTINGS: [&str; 3] =
    ["down-after-milliseconds", "failover-timeout", "parallel-syncs"];
/// The assumed number of pods where the manifests give none: a DaemonSet has one for each node.
const ASSUMED_PODS: u64 = 100;
/// The distance from `--sentinel` to the quorum in `--sentinel monitor NAME HOST PORT QUORUM`.
const QUORUM_OFFSET: usize = 5;

/// Gives every Sentinel this setting; `false` if there is none to take it.
pub fn configure_sentinels(set: &mut ManifestSet, name: &str, value: &str) -> bool {
    if name == "quorum" {
        return set_quorum(set, value);
    }

    let mut is_changed = false;
    for sentinel in Roles::of(set).sentinels {
        let options: Vec<&str> = if PER_MASTER_SETTINGS.contains(&name) {
            sentinel
                .monitors
                .iter()
                .flat_map(|monitor| ["--sentinel", name, monitor.name.as_str(), value])
                .collect()
        } else {
            vec!["--sentinel", name, value]
        };
        is_changed |= !options.is_empty()
            && set.add_options(&sentinel.server.id, StartedProgram::Sentinel, &options).is_some();
    }
    is_changed
}

/// Sets a quorum that the Sentinels cannot reach; `false` if no Sentinel reads it afterwards.
pub(super) fn raise_quorum(set: &mut ManifestSet) -> bool {
    let sentinels = Roles::of(set).sentinels;
    let pods: u64 =
        sentinels.iter().map(|sentinel| sentinel.server.replicas.unwrap_or(ASSUMED_PODS)).sum();
    set_quorum(set, &(pods + 1).to_string())
}

/// Sets the quorum wherever it is written; `false` if that changes nothing for any Sentinel.
fn set_quorum(set: &mut ManifestSet, quorum: &str) -> bool {
    let sentinels = Roles::of(set).sentinels;
    let containers_before = containers(set, &sentinels);

    for sentinel in &sentinels {
        let id = &sentinel.server.id;
        if id.image.family() == Some(ImageFamily::Bitnami)
            && let Some(product) = id.image.base().strip_suffix("-sentinel")
        {
            set_variable(set, id, &format!("{}_SENTINEL_QUORUM", product.to_uppercase()), quorum);
        }
    }
    for object in &mut set.objects {
        if ["ConfigMap", "Secret"].contains(&object.kind()) || Workload::of(object).is_some() {
            replace_quorum(&mut object.json, quorum);
        }
    }

    let quorums_before = quorums(&sentinels);
    if quorums(&Roles::of(set).sentinels) != quorums_before {
        return true;
    }
    // A `monitor` that is only in arguments or variables is not among the parsed quorums. In that
    // case, any change to a Sentinel's container counts.
    quorums_before.is_empty() && containers(set, &sentinels) != containers_before
}

/// Returns a copy of each Sentinel's container.
fn containers(set: &ManifestSet, sentinels: &[Sentinel]) -> Vec<Option<Value>> {
    let ids = sentinels.iter().map(|sentinel| &sentinel.server.id);
    ids.map(|id| set.get(&id.workload)?.at(&id.pointer).cloned()).collect()
}

fn quorums(sentinels: &[Sentinel]) -> Vec<Option<u32>> {
    sentinels.iter().flat_map(|sentinel| &sentinel.monitors).map(|monitor| monitor.quorum).collect()
}

/// Replaces the quorum in all texts and argument lists inside `value`.
fn replace_quorum(value: &mut Value, quorum: &str) {
    match value {
        Value::String(text) => replace_quorum_in_text(text, quorum),
        Value::Array(words) => {
            let monitor =
                words.windows(2).position(|pair| pair[0] == "--sentinel" && pair[1] == "monitor");
            if let Some(word) = monitor.and_then(|start| words.get_mut(start + QUORUM_OFFSET)) {
                *word = quorum.into();
            }
            for word in words {
                replace_quorum(word, quorum);
            }
        }
        Value::Object(fields) => {
            for field in fields.values_mut() {
                replace_quorum(field, quorum);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn replace_quorum_in_text(text: &mut String, quorum: &str) {
    let lowercase = text.to_ascii_lowercase();
    // From the end, so that a replacement does not move the matches that remain.
    for (index, _) in lowercase.rmatch_indices(MONITOR) {
        let start = index + MONITOR.len();
        if let Some(range) = quorum_in(&text[start..]) {
            text.replace_range(start + range.start..start + range.end, quorum);
        }
    }
}

/// Returns the range of the quorum in a text that begins with `NAME HOST PORT QUORUM`.
fn quorum_in(text: &str) -> Option<Range<usize>> {
    let line = text.lines().next()?;

    // Where each of the four words begins, after an opening quote.
    let mut word_starts = [0; 4];
    let mut offset = 0;
    for start in &mut word_starts {
        offset += line[offset..].find(|letter| letter != ' ')?;
        *start = offset + usize::from(line[offset..].starts_with(['"', '\'']));
        offset += word_length(&line[offset..], |letter| letter != ' ');
    }
    let [_name, _host, port_start, quorum_start] = word_starts;

    // A script may also search for such a line, as with `grep`. That is no setting.
    if !starts_with_number_or_variable(&line[port_start..])
        || !starts_with_number_or_variable(&line[quorum_start..])
    {
        return None;
    }

    let quorum_length = word_length(&line[quorum_start..], |letter| {
        letter.is_ascii_alphanumeric() || "$_".contains(letter)
    });
    Some(quorum_start..quorum_start + quorum_length)
}

fn starts_with_number_or_variable(text: &str) -> bool {
    text.starts_with(|letter: char| letter == '$' || letter.is_ascii_digit())
}

/// Returns the length of the first word, which consists of the characters that `is_word_char`
/// accepts. A shell expansion, such as `$(hostname -i)` or `${QUORUM:-2}`, is a part of the word.
fn word_length(text: &str, is_word_char: fn(char) -> bool) -> usize {
    let mut depth = 0;
    for (offset, letter) in text.char_indices() {
        match letter {
            '(' | '{' => depth += 1,
            ')' | '}' if depth > 0 => depth -= 1,
            _ if depth == 0 && !is_word_char(letter) => return offset,
            _ => {}
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// `[…]` marks what is replaced.
    #[rstest::rstest]
    #[case("port 26379\nSENTINEL monitor main kv-0.kv 6379 [2]\nsentinel auth-pass main 2")]
    #[case(
        "echo \"sentinel monitor m $(getent hosts a | cut -f 1) ${PORT} [${QUORUM:-2}]\" > /s.conf"
    )]
    #[case("printf 'sentinel monitor m %s 6379 [2]\\n' $host")]
    #[case("sentinel monitor a x 6379 [$((N / 2 + 1))]\nsentinel monitor b y 6379 \"[$Q]\"")]
    #[case("exec redis-server /s.conf --sentinel monitor m  redis 6379 [2]; exit")]
    #[case("sed -n 's/^sentinel monitor m \\([^ ]*\\) .*/\\1/p' \"$file\"")]
    #[case("grep 'sentinel monitor ' $file | awk '{print $4}'")]
    #[case("sentinel monitor m redis 6379\nport 1")]
    fn only_the_quorum_is_replaced(#[case] marked: &str) {
        let (mut before, mut after) = (String::new(), String::new());
        for (index, part) in marked.replace("[^ ]", "\0").split(['[', ']']).enumerate() {
            before.push_str(part);
            after.push_str(if index % 2 == 1 { "4" } else { part });
        }
        let [mut before, after] = [before, after].map(|text| json!(text.replace('\0', "[^ ]")));
        replace_quorum(&mut before, "4");
        assert_eq!(before, after);
    }
}
