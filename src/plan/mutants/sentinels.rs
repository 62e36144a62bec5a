//! Changes a setting of Sentinels. The quorum is changed wherever it is written: in a config file,
//! a script, a list of arguments or a variable.

use super::change::set_variable;
use crate::manifest::{
    Family, ManifestSet, Roles, Workload,
    roles::{Runs, Sentinel},
};
use serde_json::Value;
use std::ops::Range;

const MONITOR: &str = "sentinel monitor ";
/// The settings that a Sentinel has for each master, besides the quorum.
const OF_A_MASTER: [&str; 3] = ["down-after-milliseconds", "failover-timeout", "parallel-syncs"];

/// Gives every Sentinel this setting; `false` if there is none to take it.
pub(crate) fn configure_sentinels(set: &mut ManifestSet, name: &str, value: &str) -> bool {
    if name == "quorum" {
        return set_quorum(set, value);
    }
    let mut is_changed = false;
    for sentinel in Roles::of(set).sentinels {
        let options: Vec<&str> = if OF_A_MASTER.contains(&name) {
            sentinel
                .monitors
                .iter()
                .flat_map(|monitor| ["--sentinel", name, monitor.name.as_str(), value])
                .collect()
        } else {
            vec!["--sentinel", name, value]
        };
        is_changed |= !options.is_empty()
            && set.add_options(&sentinel.server.id, Runs::Sentinel, &options).is_some();
    }
    is_changed
}

/// Sets a quorum that the Sentinels cannot reach; `false` if no Sentinel reads it afterwards.
pub(super) fn raise_quorum(set: &mut ManifestSet) -> bool {
    let sentinels = Roles::of(set).sentinels;
    // A DaemonSet has one for each node.
    let pods: u64 = sentinels.iter().map(|sentinel| sentinel.server.replicas.unwrap_or(100)).sum();
    set_quorum(set, &(pods + 1).to_string())
}

fn set_quorum(set: &mut ManifestSet, quorum: &str) -> bool {
    let sentinels = Roles::of(set).sentinels;
    let containers = |set: &ManifestSet| -> Vec<Option<Value>> {
        sentinels
            .iter()
            .map(|sentinel| {
                set.get(&sentinel.server.id.workload)?.at(&sentinel.server.id.pointer).cloned()
            })
            .collect()
    };
    let unchanged = containers(set);
    for id in sentinels
        .iter()
        .map(|sentinel| &sentinel.server.id)
        .filter(|id| id.image.family() == Some(Family::Bitnami))
    {
        if let Some(product) = id.image.base().strip_suffix("-sentinel") {
            set_variable(set, id, &format!("{}_SENTINEL_QUORUM", product.to_uppercase()), quorum);
        }
    }
    for object in &mut set.objects {
        if ["ConfigMap", "Secret"].contains(&object.kind()) || Workload::of(object).is_some() {
            replace_in(&mut object.json, quorum);
        }
    }
    let quorums = |sentinels: &[Sentinel]| -> Vec<Option<u32>> {
        sentinels
            .iter()
            .flat_map(|sentinel| &sentinel.monitors)
            .map(|monitor| monitor.quorum)
            .collect()
    };
    let (before, after) = (quorums(&sentinels), quorums(&Roles::of(set).sentinels));
    // The roles show no monitor that only arguments or variables name.
    after != before || before.is_empty() && containers(set) != unchanged
}

fn replace_in(value: &mut Value, quorum: &str) {
    match value {
        Value::String(text) => {
            let starts: Vec<usize> = text
                .to_ascii_lowercase()
                .match_indices(MONITOR)
                .map(|(at, _)| at + MONITOR.len())
                .collect();
            for start in starts.into_iter().rev() {
                if let Some(found) = quorum_in(&text[start..]) {
                    text.replace_range(start + found.start..start + found.end, quorum);
                }
            }
        }
        Value::Array(words) => {
            let monitor =
                words.windows(2).position(|pair| pair[0] == "--sentinel" && pair[1] == "monitor");
            if let Some(word) = monitor.and_then(|at| words.get_mut(at + 5)) {
                *word = quorum.into();
            }
            words.iter_mut().for_each(|word| replace_in(word, quorum));
        }
        Value::Object(fields) => fields.values_mut().for_each(|field| replace_in(field, quorum)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Where the quorum stands in a text that begins with `NAME HOST PORT QUORUM`.
fn quorum_in(text: &str) -> Option<Range<usize>> {
    let line = text.lines().next()?;
    let mut words = Vec::new();
    let mut at = 0;
    for _ in 0..4 {
        at += line[at..].find(|letter| letter != ' ')?;
        words.push(at + usize::from(line[at..].starts_with(['"', '\''])));
        at += length(&line[at..], |letter| letter != ' ');
    }
    // A script may also search for such a line.
    let is_number = |start: usize| {
        line[start..].starts_with(|letter: char| letter == '$' || letter.is_ascii_digit())
    };
    let (port, quorum) = (words[2], words[3]);
    let end = quorum
        + length(&line[quorum..], |letter| letter.is_ascii_alphanumeric() || "$_".contains(letter));
    (is_number(port) && is_number(quorum)).then_some(quorum..end)
}

/// The length of the first word. What a shell expands, such as `$(hostname -i)` or `${QUORUM:-2}`,
/// is a part of it.
fn length(text: &str, is_of_word: fn(char) -> bool) -> usize {
    let mut depth = 0;
    for (at, letter) in text.char_indices() {
        match letter {
            '(' | '{' => depth += 1,
            ')' | '}' if depth > 0 => depth -= 1,
            _ if depth == 0 && !is_of_word(letter) => return at,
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
        replace_in(&mut before, "4");
        assert_eq!(before, after);
    }
}
