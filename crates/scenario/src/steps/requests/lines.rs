//! Finds a field by its name in lines of text: `INFO`, `CLIENT LIST`, a `redis.conf`, or the
//! metrics of Prometheus. Gherkin checks such as `the field "role" of the answer is "master"` use
//! this.
//!
//! If the field is not found, the step may have mistyped it. So a failed search is judged, and the
//! result is a [`Truth`] that answers the question "is the field present?". `No` means that it is
//! really absent. `Vacuous` means that the step has probably mistyped it, and `Unknown` that the
//! question cannot be decided. Both carry advice on how to correct the step.

use super::{spelling, truth::Truth};
use crate::steps::words::StepCommand;
use regex::Regex;
use std::sync::LazyLock;

/// The fields that `INFO` does not always have, with their section. Spaces separate the patterns. A
/// trailing `#` stands for a number, and a trailing `*` for any text.
const OPTIONAL_FIELDS: [(&str, &str); 6] = [
    ("cmdstat_*", "Commandstats"),
    ("errorstat_*", "Errorstats"),
    ("latency_percentiles_usec_*", "Latencystats"),
    ("db#", "Keyspace"),
    (
        "slave# master_host master_port master_link_status master_link_down_since_seconds \
         master_last_io_seconds_ago master_sync_* slave_priority slave_read_only \
         slave_repl_offset min_slaves_good_slaves",
        "Replication",
    ),
    (
        "aof_base_size aof_buffer_length aof_current_size aof_delayed_fsync aof_pending_* \
         loading_*",
        "Persistence",
    ),
];
/// A metric may have a timestamp after its value, as in `up 1 1700000000`. The second number is
/// taken for one only if it is at least this large, so that `save 900 1` keeps both its numbers.
const MIN_TIMESTAMP: f64 = 1e9;

/// Matches a label of a metric, such as `code="500"`, also with single quotes or without quotes.
static LABEL: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"\s*(\w+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|([^\s,"'~]+))\s*,?"#)
        .expect("a valid pattern")
});
/// Matches a line with a name and a value.
static FIELD_LINE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"^[\w.|-]+[:={ \t]").expect("a valid pattern"));

/// Returns every value of the field. A metric has one value for each series.
pub(super) fn values<'t>(text: &'t str, name: &str) -> Vec<&'t str> {
    content_lines(text).filter_map(|line| value_in_line(line, name)).collect()
}

/// Returns the trimmed lines that are neither empty nor comments.
fn content_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn value_in_line<'l>(line: &'l str, name: &str) -> Option<&'l str> {
    leading_field_value(line, name)
        .or_else(|| metric_value(line, name))
        .or_else(|| nested_value(line, name))
        .or_else(|| assigned_value(line, name))
}

/// Reads a line such as `role:master` or `maxmemory 1gb`.
fn leading_field_value<'l>(line: &'l str, name: &str) -> Option<&'l str> {
    let value = line.strip_prefix(name)?.strip_prefix([':', ' ', '\t'])?;
    // The line may also have the form `name = value`.
    Some(bare_value(value.trim().trim_start_matches("= ")))
}

/// Reads a line such as `redis_up{job="a"} 1`. The line must have all labels that `name` has.
fn metric_value<'l>(line: &'l str, name: &str) -> Option<&'l str> {
    let wanted = MetricSeries::parse(name)?;
    if !line.starts_with(wanted.metric) {
        return None;
    }

    let series = MetricSeries::parse(line)?;
    let has_labels = wanted.labels.iter().all(|label| series.labels.contains(label));
    if series.metric != wanted.metric || !has_labels {
        return None;
    }
    series.rest.split_whitespace().next()
}

/// Reads a name such as `db0.keys` from a line such as `db0:keys=3,expires=1`.
fn nested_value<'l>(line: &'l str, name: &str) -> Option<&'l str> {
    let (outer, inner) = name.split_once('.')?;
    let assignments = line.strip_prefix(outer)?.strip_prefix(':')?;
    assigned_value(assignments, inner)
}

/// Reads assignments such as `id=3 name=web`.
fn assigned_value<'l>(text: &'l str, name: &str) -> Option<&'l str> {
    // If the text is a single assignment, such as `HOSTS=a, b`, its value is not split.
    if let Some(value) = strip_assignment(text, name)
        && !value.contains('=')
    {
        return Some(bare_value(value));
    }
    text.split([',', ' ']).find_map(|part| strip_assignment(part, name)).map(bare_value)
}

/// Returns the rest of a text that begins with `<name>=`.
fn strip_assignment<'l>(text: &'l str, name: &str) -> Option<&'l str> {
    text.strip_prefix(name)?.strip_prefix('=')
}

/// Removes the timestamp after the value of a metric, or the quotes around a value.
fn bare_value(value: &str) -> &str {
    if let Some((number, timestamp)) = value.split_once(' ')
        && number.parse::<f64>().is_ok()
        && timestamp.parse::<f64>().is_ok_and(|timestamp| timestamp >= MIN_TIMESTAMP)
    {
        return number;
    }

    ['"', '\'']
        .into_iter()
        .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote))
        .unwrap_or(value)
}

/// A Prometheus metric with its labels, such as `redis_up{job="a"}`.
struct MetricSeries<'t> {
    metric: &'t str,
    /// The name and the value of each label.
    labels: Vec<(&'t str, &'t str)>,
    /// The text after the closing brace.
    rest: &'t str,
}

impl<'t> MetricSeries<'t> {
    /// Returns `None` if the labels cannot be read. A text without braces is all metric name.
    fn parse(text: &'t str) -> Option<Self> {
        let Some((metric, after_brace)) = text.split_once('{') else {
            return Some(Self { metric: text, labels: Vec::new(), rest: "" });
        };
        let (inside, rest) = after_brace.rsplit_once('}')?;

        // Something remains of a matcher that is not supported, such as `job=~"a.*"`.
        let has_only_labels = LABEL.replace_all(inside, "").trim().is_empty();
        if !has_only_labels {
            return None;
        }

        let mut labels = Vec::new();
        for captures in LABEL.captures_iter(inside) {
            let (_, [name, value]) = captures.extract::<2>();
            labels.push((name, value));
        }
        Some(Self { metric: metric.trim(), labels, rest })
    }
}

/// Judges a field that was not found in the text. Returns [`Truth::No`] if it is really absent, or
/// else the reason to doubt its name.
pub(super) fn judge_missing_field(text: &str, name: &str) -> Truth {
    let Some(wanted) = MetricSeries::parse(name) else {
        return Truth::unknown("write each label as name=\"value\"; no other matcher works");
    };
    let asks_for_labels = !wanted.labels.is_empty();
    if asks_for_labels && has_field(text, wanted.metric) {
        return judge_missing_series(text, &wanted);
    }

    // A name without braces is parsed as a metric without labels, so this works for any field.
    let outer = outer_name(wanted.metric);
    if has_word(text, outer) {
        return Truth::unknown(format!(
            "it has {outer} in another form; correct the name, or write: contains"
        ));
    }

    // Many commands have similar names, so `cmdstat_hget` must not be taken for a typo of
    // `cmdstat_get`. These names can be checked against the list of commands instead.
    if !outer.starts_with("cmdstat_")
        && let Some(doubt) =
            spelling::suspected_typo(outer, content_lines(text).flat_map(field_names))
    {
        return Truth::Vacuous(doubt);
    }

    if content_lines(text).any(|line| FIELD_LINE.is_match(line)) {
        Truth::No
    } else {
        Truth::vacuous("it has no fields; write: does not contain")
    }
}

fn has_field(text: &str, name: &str) -> bool {
    !values(text, name).is_empty()
}

/// Judges a metric that exists, but not with the wanted labels. `up{job="b"}` is really absent if
/// other series of `up` have the label `job`. If none has it, the label is probably mistyped.
fn judge_missing_series(text: &str, wanted: &MetricSeries<'_>) -> Truth {
    let metric = wanted.metric;
    let known_labels: Vec<&str> = content_lines(text)
        .filter_map(MetricSeries::parse)
        .filter(|series| series.metric == metric)
        .flat_map(|series| series.labels)
        .map(|(label, _)| label)
        .collect();

    match wanted.labels.iter().find(|(label, _)| !known_labels.contains(label)) {
        Some((label, _)) => {
            Truth::vacuous(format!("{metric} has no label {label}; correct the name"))
        }
        None => Truth::No,
    }
}

/// Returns `db0` for `db0.keys`.
fn outer_name(name: &str) -> &str {
    name.split('.').next().unwrap_or(name)
}

/// Whether the text has this word outside of comments, in upper or lower case.
fn has_word(text: &str, wanted: &str) -> bool {
    content_lines(text)
        .flat_map(|line| line.split(is_word_separator))
        .any(|word| word.eq_ignore_ascii_case(wanted))
}

fn is_word_separator(letter: char) -> bool {
    !letter.is_alphanumeric() && !"_-".contains(letter)
}

/// Returns the first word of a line, and each name before a `=`.
fn field_names(line: &str) -> impl Iterator<Item = &str> {
    let first_word = line.split([':', '=', '{', ' ', '\t']).take(1);
    let assigned_names =
        line.split([' ', ',']).filter_map(|part| part.split_once('=')).map(|(name, _)| name);
    first_word.chain(assigned_names)
}

/// Returns the section of `INFO` that an optional field belongs to, or `None` for any other name.
pub(super) fn section_of(name: &str) -> Option<&'static str> {
    let name = outer_name(name);
    if let Some(command) = name.strip_prefix("cmdstat_") {
        // A field for a command that does not exist, such as `cmdstat_gett`, is a typo.
        let without_subcommand = command.split('|').next().unwrap_or(command);
        if !StepCommand::is_known_name(without_subcommand) {
            return None;
        }
    }

    for (patterns, section) in OPTIONAL_FIELDS {
        if patterns.split(' ').any(|pattern| matches_pattern(pattern, name)) {
            return Some(section);
        }
    }
    None
}

/// Whether a name matches one pattern of [`OPTIONAL_FIELDS`].
fn matches_pattern(pattern: &str, name: &str) -> bool {
    let prefix = pattern.trim_end_matches(['*', '#']);
    match name.strip_prefix(prefix) {
        Some(number) if pattern.ends_with('#') => number.parse::<u32>().is_ok(),
        Some(rest) => rest.is_empty() || pattern.ends_with('*'),
        None => false,
    }
}

/// Judges a field that was not found in a reply to `INFO`. Only one of the [`OPTIONAL_FIELDS`] can
/// be really absent, and only if the reply has its section. For any other name, the step is wrong.
pub(super) fn judge_missing_info_field(text: &str, name: &str) -> Truth {
    // The general advice for a mistyped name comes first. But a reply without any field, such as
    // that to `INFO keyspace` without keys, is normal, and is judged by its section below.
    let has_content = content_lines(text).next().is_some();
    match judge_missing_field(text, name) {
        Truth::Unknown(doubt) => return Truth::Unknown(doubt),
        Truth::Vacuous(doubt) if has_content => return Truth::Unknown(doubt),
        _ => {}
    }

    match section_of(name) {
        Some(section) if text.contains(&format!("# {section}")) => Truth::No,
        Some(section) => Truth::unknown(format!(
            "this reply cannot have {name}; send \"INFO {}\"",
            section.to_lowercase()
        )),
        None => Truth::unknown(format!(
            "this reply has no field {name}; correct the name, or send \"INFO everything\""
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rstest::rstest;

    const TEXT: &str = "# role of it\r\nrole:master\r\nrole_of:x\r\ndb0:keys=3,expires=1\r\
                        \nup{db=\"0\",job=\"a\"} 1 170\nup{db=\"1\",job=\"a\"} 0\nid=7 \
                        name=web\nsave 900 1";

    #[rstest]
    #[case("role", &["master"])]
    #[case("db0.expires", &["1"])]
    #[case("up", &["1", "0"])]
    #[case("up{db=\"1\"}", &["0"])]
    #[case("up{job=a, db='1'}", &["0"])]
    #[case("name", &["web"])]
    #[case("save", &["900 1"])]
    #[case("rol", &[])]
    #[case("/role", &[])]
    fn a_name_is_found_in_text(#[case] name: &str, #[case] expected: &[&str]) {
        assert_eq!(values(TEXT, name), expected);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn each_field_of_info_has_its_own_value(fields in prop::collection::btree_map("[ab_]{1,4}", "[a-c0-9.]{0,5}", 1..8)) {
            let info = fields.iter().map(|(name, value)| format!("{name}:{value}")).collect::<Vec<_>>().join("\r\n");
            for (name, value) in &fields {
                prop_assert_eq!(values(&info, name), [value.as_str()]);
            }
        }
    }
}
